//! The Secrets with the certificates of a cluster: reads them, and decides what they should
//! contain.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;
use kube::api::Api;

use super::ReconcileError;
use super::addresses::Addresses;
use super::apply::apply_all;
use super::context::Context;
use super::dereference::{ObservedObjects, belongs_to};
use super::error::Attempt;
use super::listener_secrets::listener_secrets;
use crate::admin::Credentials;
use crate::build::{self, DesiredCluster, DesiredPool, Kind, Object};
use crate::certificates::{self, CaPurpose, ClusterCa, ROTATE_ANNOTATION, SecretData};
use crate::lifecycle::Problem;
use crate::names;

/// The certificates that belong to the whole cluster.
pub(super) struct ClusterCertificates {
    pub(super) authorities: ClusterCa,
    pub(super) credentials: Credentials,
    /// The Secret of the authority, then that of the operator's certificate.
    pub(super) secrets: Vec<Object>,
}

/// Reads a Secret from the cache.
pub(super) fn cached(
    observed: &ObservedObjects,
    name: &str,
) -> Result<Option<Secret>, ReconcileError> {
    let Some(object) = observed.objects.get(&(Kind::Secret, name.to_owned())) else {
        return Ok(None);
    };
    let unreadable = |source| ReconcileError::Unreadable {
        object: format!("Secret {name}"),
        source,
    };
    let value = serde_json::to_value(object.as_ref()).map_err(unreadable)?;
    serde_json::from_value(value).map(Some).map_err(unreadable)
}

/// Reads a Secret from the cache. If it is not there, the API server is asked, because an outdated
/// cache must not lead to a new authority.
pub(super) async fn read(
    context: &Context,
    observed: &ObservedObjects,
    name: &str,
) -> Result<Option<Secret>, ReconcileError> {
    if let Some(secret) = cached(observed, name)? {
        return Ok(Some(secret));
    }
    let api: Api<Secret> = Api::namespaced(context.client.clone(), &observed.namespace);
    let found = api
        .get_opt(name)
        .await
        .attempt(|| format!("look for the Secret {name}"))?;
    Ok(found.filter(|secret| belongs_to(secret, &observed.name, &observed.uid)))
}

pub(super) fn data(secret: Option<&Secret>) -> Option<SecretData> {
    let data = secret?.data.as_ref()?;
    Some(
        data.iter()
            .map(|(key, value)| (key.clone(), value.0.clone()))
            .collect(),
    )
}

/// The value of the annotation that asks for a new authority, unless that request was followed
/// already.
fn rotation_request(secret: &Secret, current: &SecretData) -> Option<String> {
    let requested = secret.annotations().get(ROTATE_ANNOTATION)?;
    let done = current
        .get(ROTATED)
        .map(|done| String::from_utf8_lossy(done).into_owned());
    (done.as_ref() != Some(requested)).then(|| requested.clone())
}

/// The key in the authority's Secret with the value of the last request that was followed.
const ROTATED: &str = "rotated";

/// Reads the authority in the Secret `name`. Creates it, or continues its rotation, where needed.
pub(super) async fn authority(
    context: &Context,
    observed: &ObservedObjects,
    purpose: CaPurpose,
    name: &str,
    cluster_id: &str,
    now: Timestamp,
) -> Result<ClusterCa, ReconcileError> {
    let secret = read(context, observed, name).await?;
    let current = data(secret.as_ref());
    let rotation = secret
        .as_ref()
        .zip(current.as_ref())
        .and_then(|(secret, current)| rotation_request(secret, current));
    let mut ca = ClusterCa::load_or_create(
        purpose,
        current.as_ref(),
        cluster_id,
        now,
        rotation.is_some(),
    )?;
    if let Some(requested) = rotation {
        // A rotation that is already under way fulfils the request, too.
        ca.note(ROTATED, requested.into_bytes());
    }
    Ok(ca)
}

/// Creates or renews the authority and the operator's certificate where needed.
pub(super) async fn cluster_certificates(
    context: &Context,
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    now: Timestamp,
) -> Result<ClusterCertificates, ReconcileError> {
    let authority_name = names::authority_secret(&observed.name);
    let (purpose, id) = (CaPurpose::Nodes, &desired.cluster_id);
    let authorities = authority(context, observed, purpose, &authority_name, id, now).await?;
    let operator_name = names::operator_secret(&observed.name);
    let current = data(read(context, observed, &operator_name).await?.as_ref());
    let operator = certificates::operator_certificate(
        &authorities,
        &desired.cluster_id,
        current.as_ref(),
        now,
    )?;
    let credentials = Credentials {
        cluster_id: desired.cluster_id.clone(),
        authorities: operator[certificates::CA].clone(),
        certificate: operator[certificates::CERTIFICATE].clone(),
        key: operator[certificates::KEY].clone(),
    };
    let secrets = vec![
        build::secret(
            desired,
            &authority_name,
            BTreeMap::new(),
            authorities.data(),
        ),
        build::secret(desired, &operator_name, BTreeMap::new(), &operator),
    ];
    Ok(ClusterCertificates {
        authorities,
        credentials,
        secrets,
    })
}

/// The pods of a pool.
pub(super) struct PoolPods {
    pool: String,
    first_node_id: i32,
    replicas: i32,
    /// The value of the annotation [`names::POOL_SPEC`].
    spec: String,
}

/// The pods that should exist.
pub(super) fn desired_pods(desired: &DesiredCluster) -> Vec<PoolPods> {
    let pods = |pool: &DesiredPool| PoolPods {
        pool: pool.pool.name.clone(),
        first_node_id: pool.pool.first_node_id,
        // Pods of a suspended cluster keep their certificates.
        replicas: pool.former_size.unwrap_or(pool.replicas),
        spec: build::pool_spec(&pool.pool),
    };
    desired.pools.iter().map(pods).collect()
}

/// The pods of the existing StatefulSets, whatever the spec says. Only the node ids are read from a
/// pool's former spec, because the rest may be unreadable.
fn present_pods(observed: &ObservedObjects) -> Vec<PoolPods> {
    let pods = |pool: &String| {
        let recorded = observed.recorded_spec(pool)?;
        let spec: serde_json::Value = serde_json::from_str(recorded).ok()?;
        Some(PoolPods {
            pool: pool.clone(),
            first_node_id: i32::try_from(spec["firstNodeId"].as_i64()?).ok()?,
            replicas: observed.replicas(pool)?,
            spec: recorded.clone(),
        })
    };
    observed.stateful_sets.keys().filter_map(pods).collect()
}

/// The id of the cluster that the existing StatefulSets belong to.
pub(super) fn present_cluster_id(observed: &ObservedObjects) -> Option<String> {
    observed.stateful_sets.values().find_map(|set| {
        let claims = set.spec.as_ref()?.volume_claim_templates.as_ref()?;
        claims
            .first()?
            .annotations()
            .get(names::CLUSTER_ID)
            .cloned()
    })
}

/// Renews the certificates of a cluster that is not changed otherwise because of a problem. Creates
/// none for a cluster that has none yet.
pub(super) async fn renew(
    context: &Context,
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    addresses: &Addresses,
    now: Timestamp,
) -> Result<Vec<Problem>, ReconcileError> {
    let current = |name: &str| observed.objects.get(&(Kind::Secret, name.to_owned()));
    if current(&names::authority_secret(&observed.name)).is_none() {
        return Ok(Vec::new());
    }
    let ClusterCertificates {
        authorities,
        mut secrets,
        ..
    } = cluster_certificates(context, observed, desired, now).await?;
    let pods = present_pods(observed);
    secrets.extend(pool_secrets(context, observed, desired, &pods, &authorities, now).await?);
    let (of_listeners, mut problems) =
        listener_secrets(context, observed, desired, addresses, now).await?;
    secrets.extend(of_listeners);
    // A cluster with a problem is the one that people delete and create again, so new owners can't wait.
    // Without pools the resource was not read, and its deletion policy is unknown.
    let lacks_owners = |live: &[OwnerReference], secret: &Object| {
        let owners = secret.value["metadata"]["ownerReferences"].as_array();
        !desired.spec.pools.is_empty() && owners.is_some_and(|it| it.len() > live.len().max(1))
    };
    secrets.retain(|secret| {
        current(&secret.name).is_none_or(|live| {
            live.data["data"] != secret.value["data"]
                || lacks_owners(live.owner_references(), secret)
        })
    });
    problems.extend(apply_all(context, observed, &secrets).await?);
    Ok(problems)
}

/// The Secrets of the pools, each with a certificate for every pod of the pool.
pub(super) async fn pool_secrets(
    context: &Context,
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    pools: &[PoolPods],
    authorities: &ClusterCa,
    now: Timestamp,
) -> Result<Vec<Object>, ReconcileError> {
    let mut secrets = Vec::new();
    for pool in pools {
        let name = names::pool_secret(&observed.name, &pool.pool);
        let current = data(read(context, observed, &name).await?.as_ref());
        let pods: Vec<(String, i32)> = (0..pool.replicas)
            .map(|ordinal| {
                (
                    names::pod(&observed.name, &pool.pool, ordinal),
                    pool.first_node_id + ordinal,
                )
            })
            .collect();
        let certificates = certificates::node_certificates(
            authorities,
            &desired.cluster_id,
            &pods,
            current.as_ref(),
            now,
        )?;
        let annotations = BTreeMap::from([(names::POOL_SPEC.to_owned(), pool.spec.clone())]);
        secrets.push(build::secret(desired, &name, annotations, &certificates));
    }
    Ok(secrets)
}

/// The operator's credentials as they are, for a cluster that must not be changed because of a
/// problem.
pub(super) fn present_credentials(
    observed: &ObservedObjects,
    cluster_id: &str,
) -> Option<Credentials> {
    let object = observed
        .objects
        .get(&(Kind::Secret, names::operator_secret(&observed.name)))?;
    let secret: Secret =
        serde_json::from_value(serde_json::to_value(object.as_ref()).ok()?).ok()?;
    let current: BTreeMap<String, Vec<u8>> = data(Some(&secret))?;
    Some(Credentials {
        cluster_id: cluster_id.to_owned(),
        authorities: current.get(certificates::CA)?.clone(),
        certificate: current.get(certificates::CERTIFICATE)?.clone(),
        key: current.get(certificates::KEY)?.clone(),
    })
}
