//! Annotates each pod with the addresses of its external listeners. The broker reads the annotation from
//! a downward API volume, and advertises them without a restart. Further annotations make the kubelet
//! update the files of Secrets at once.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::Api;
use serde_json::json;

use crate::build::{self, DesiredCluster};
use crate::certificates::listeners::ListenerFiles;
use crate::crd::Listener;
use crate::lifecycle::Problem;
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::ReconcileError;
use crate::reconcile::common::patch::{self, PatchFailures};
use crate::reconcile::observe::addresses::{Addresses, annotated};
use crate::reconcile::observe::dereference::ObservedObjects;
use crate::reconcile::secrets::stored::stored_files;

/// Whether a pod has a listener as the spec describes it.
fn serves(pod: &Pod, listener: &Listener) -> bool {
    pod.labels().get(&names::listener_label(&listener.name)) == Some(&build::profile(listener))
}

pub(crate) async fn annotate(
    context: &Context,
    observed: &ObservedObjects,
    desired: &DesiredCluster,
    addresses: &Addresses,
    now: Timestamp,
) -> Result<Option<Problem>, ReconcileError> {
    let files = stored_files(observed)?;
    let mut failures = PatchFailures::default();
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &observed.namespace);
    let listeners = desired.listeners();
    let certificates = certificates_hash(&files);
    let mirrors = context
        .stores
        .mirrors_version(&observed.namespace, &observed.name)
        .unwrap_or_default();
    let pods = observed.pods.iter();
    for pod in pods.filter(|pod| pod.metadata.deletion_timestamp.is_none()) {
        let name = pod.name_any();
        let entry = |listener: &Listener| {
            let found = addresses
                .get(&listener.name)
                .and_then(|it| it.nodes.get(&name));
            // Clients give up if a certificate lacks the name that they connect to.
            let usable = found
                .filter(|it| !listener.tls || files.is_valid_for(&listener.name, &it.host, now));
            let address = usable.cloned().or_else(|| annotated(pod, listener))?;
            Some(format!("{}://{address}", build::broker_name(listener)))
        };
        let served = listeners.external().filter(|it| serves(pod, it));
        let advertised = served.filter_map(entry).collect::<Vec<_>>().join(",");
        let mut changes = BTreeMap::from([
            (names::ADVERTISED_LISTENERS, advertised.as_str()),
            (names::LISTENER_CERTIFICATES, certificates.as_str()),
            (names::MIRROR_SOURCES, mirrors.as_str()),
        ]);
        changes
            .retain(|key, value| pod.annotations().get(*key).map_or("", String::as_str) != *value);
        if !changes.is_empty() {
            let fields = json!({ "metadata": { "annotations": changes } });
            let changed = patch::merge(&api, &name, pod.uid().as_deref(), fields).await;
            failures.record(&name, changed);
        }
    }
    Ok(failures.into_problem("pods"))
}

/// Empty without certificates.
fn certificates_hash(files: &ListenerFiles) -> String {
    let certificates: Vec<_> = files.certificates().map(String::from_utf8_lossy).collect();
    if certificates.is_empty() {
        return String::new();
    }
    build::hash(&json!(certificates))
}
