//! The Secrets of listeners with TLS: their authorities, the certificate that applications trust, and
//! the files that brokers read.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::api::Api;

use super::addresses::Addresses;
use super::context::Context;
use super::dereference::ObservedObjects;
use super::error::Attempt;
use super::secrets::{authority, cached, data, read};
use super::{ReconcileError, advertised};
use crate::build::{self, DesiredCluster, Kind, Object};
use crate::certificates::listeners::{CLIENTS_CA, ListenerFiles, Source};
use crate::certificates::{CA, CaPurpose, ClusterCa, SecretData, clients};
use crate::crd::{AuthenticationType, Listener};
use crate::lifecycle::Problem;
use crate::names;

/// The domain of most Kubernetes clusters. The operator's own addresses don't need it.
const CLUSTER_DOMAIN: &str = "cluster.local";

/// The files as the API server has stored them.
pub(super) fn stored_files(observed: &ObservedObjects) -> Result<ListenerFiles, ReconcileError> {
    let secret = cached(observed, &names::listeners_secret(&observed.name))?;
    Ok(ListenerFiles::new(
        data(secret.as_ref()).unwrap_or_default(),
    ))
}

/// Secrets in the spec that can't be used, and of which there is no earlier copy. Brokers would not
/// start without them.
pub(super) async fn missing_certificates(
    context: &Context,
    observed: &ObservedObjects,
    desired: &DesiredCluster,
) -> Result<Vec<Problem>, ReconcileError> {
    let mut files = stored_files(observed)?;
    let own = names::clients_authority_secret(&observed.name);
    let mut problems = Vec::new();
    for (listener, source) in wanted_sources(observed, desired, &Addresses::new()) {
        if let Source::Copied(name) = source
            && name != own
            && !files.has(&listener)
        {
            problems.extend(copy(context, observed, &mut files, &listener, &name).await?);
        }
    }
    Ok(problems)
}

/// The Secrets that should exist, and the problems with those that the spec names.
///
/// Files stay and are renewed while a pod has their listener, whatever the spec says. An authority
/// stays as long as the cluster, because applications have its certificates.
pub(super) async fn listener_secrets(
    context: &Context,
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    addresses: &Addresses,
    now: Timestamp,
) -> Result<(Vec<Object>, Vec<Problem>), ReconcileError> {
    let files_name = names::listeners_secret(&observed.name);
    let wanted = wanted_sources(observed, desired, addresses);
    let is_used = |it: &str| wanted.contains_key(it) || desired.existing.needs_certificate(it);
    let mut files = ListenerFiles::default();
    if !wanted.is_empty() || desired.existing.has_tls() {
        let secret = read(context, observed, &files_name).await?;
        files = ListenerFiles::new(data(secret.as_ref()).unwrap_or_default());
        files.retain(is_used);
    }
    let mut sources: BTreeMap<String, Source> = files.sources().collect();
    sources.extend(wanted);

    let secret =
        |name: &str, data: &SecretData| build::secret(desired, name, BTreeMap::new(), data);
    let load = async |purpose, name: &str, is_needed: bool| {
        let exists = observed
            .objects
            .contains_key(&(Kind::Secret, name.to_owned()));
        if !is_needed && !exists {
            return Ok(None);
        }
        let loaded = authority(context, observed, purpose, name, &desired.cluster_id, now);
        loaded.await.map(Some)
    };
    let listeners_name = names::listeners_authority_secret(&observed.name);
    let issues = sources.values().any(|it| matches!(it, Source::Issued(_)));
    let listeners_ca = load(CaPurpose::Listeners, &listeners_name, issues).await?;
    let clients_name = names::clients_authority_secret(&observed.name);
    let trusts_own = sources.get(CLIENTS_CA) == Some(&Source::Copied(clients_name.clone()));
    let clients_ca = load(CaPurpose::Clients, &clients_name, trusts_own).await?;

    let mut problems = Vec::new();
    for (listener, source) in &sources {
        match source {
            Source::Issued(hosts) => {
                let ca = listeners_ca
                    .as_ref()
                    .expect("it was loaded for this source");
                files.issue(listener, ca, hosts, now)?;
            }
            Source::Copied(name) if *name == clients_name => {
                let copied = files.copy(listener, name, clients_ca.as_ref().map(ClusterCa::data));
                problems.extend(copied.err().map(|why| unusable(listener, name, &why)));
            }
            Source::Copied(name) => {
                problems.extend(copy(context, observed, &mut files, listener, name).await?);
            }
        }
    }
    let mut secrets = Vec::new();
    if let Some(ca) = &listeners_ca {
        let public = SecretData::from([(CA.to_owned(), ca.trust_bundle())]);
        secrets.push(secret(&listeners_name, ca.data()));
        secrets.push(secret(&names::cluster_ca_secret(&observed.name), &public));
    }
    secrets.extend(clients_ca.map(|ca| secret(&clients_name, ca.data())));
    if !sources.is_empty() {
        secrets.push(secret(&files_name, files.data()));
    }
    Ok((secrets, problems))
}

/// The certificates that the spec asks for, by listener.
fn wanted_sources(
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    addresses: &Addresses,
) -> BTreeMap<String, Source> {
    let mut sources = BTreeMap::new();
    for listener in desired.listeners().all.iter().filter(|it| it.tls) {
        let source = match &listener.certificate {
            Some(secret) => Source::Copied(secret.secret_name.clone()),
            None => Source::Issued(hosts(observed, listener, addresses)),
        };
        sources.insert(listener.name.clone(), source);
        if listener.authentication_type() == Some(AuthenticationType::Tls) {
            let secret = clients::secret_name(&observed.name, &desired.spec);
            sources.insert(CLIENTS_CA.to_owned(), Source::Copied(secret));
        }
    }
    sources
}

/// All names under which clients reach a listener.
fn hosts(
    observed: &ObservedObjects,
    listener: &Listener,
    addresses: &Addresses,
) -> BTreeSet<String> {
    let ObservedObjects {
        name, namespace, ..
    } = observed;
    let service = if listener.is_external() {
        names::listener_service(name, &listener.name, None)
    } else {
        names::bootstrap_service(name)
    };
    let mut hosts = BTreeSet::from([format!("{service}.{namespace}")]);
    for host in [
        format!("{service}.{namespace}.svc"),
        names::pod_host(name, namespace, "*"),
    ] {
        hosts.extend([format!("{host}.{CLUSTER_DOMAIN}"), host]);
    }
    hosts.insert(service);
    if let Some(found) = addresses.get(&listener.name) {
        let found = found.bootstrap.iter().chain(found.nodes.values());
        hosts.extend(found.map(|it| it.host.clone()));
    }
    // A node advertises its former address until the certificate has the new one.
    let advertised = observed
        .pods
        .iter()
        .filter_map(|pod| advertised::annotated(pod, listener));
    hosts.extend(advertised.map(|it| it.host));
    hosts
}

/// Copies from a person's Secret, which is in no cache.
async fn copy(
    context: &Context,
    observed: &ObservedObjects,
    files: &mut ListenerFiles,
    listener: &str,
    name: &str,
) -> Result<Option<Problem>, ReconcileError> {
    let api: Api<Secret> = Api::namespaced(context.client.clone(), &observed.namespace);
    let found = api.get_opt(name).await;
    let found = found.attempt(|| format!("look for the Secret {name}"))?;
    let found = found.map(|secret| data(Some(&secret)).unwrap_or_default());
    let copied = files.copy(listener, name, found.as_ref());
    Ok(copied.err().map(|why| unusable(listener, name, &why)))
}

fn unusable(listener: &str, secret: &str, why: &impl std::fmt::Display) -> Problem {
    let purpose = if listener == CLIENTS_CA {
        "spec.clientsCa".to_owned()
    } else {
        format!("listener {listener}")
    };
    Problem {
        reason: "CertificateUnusable",
        message: format!(
            "Secret {secret} can't be used for {purpose}: {why}. Correct the Secret or the spec. Until then the nodes keep \
             the certificates that they have."
        ),
    }
}
