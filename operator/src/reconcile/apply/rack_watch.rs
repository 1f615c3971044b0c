//! Annotates pods with their racks as soon as they are scheduled.
//!
//! A broker waits for its rack when it starts. A reconciliation also waits for brokers, so it would
//! delay the start, or come too late.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::Api;
use serde_json::json;

use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::memory::ClusterMemory;
use crate::reconcile::common::patch;
use crate::reconcile::observe::racks;

/// Runs until it is dropped. Reconciliations report failures, and annotate the pods that are left.
pub async fn annotate_scheduled_pods(context: Arc<Context>) {
    let mut memory = ClusterMemory::default();
    let lacks_rack = |pod: &Pod| {
        pod.metadata.deletion_timestamp.is_none() && !pod.annotations().contains_key(names::RACK)
    };
    loop {
        context.stores.pods_changed.notified().await;
        for pod in context.stores.pods.state_filter(lacks_rack) {
            let Some(machine) = pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref()) else {
                continue;
            };
            let Some(rack) = racks::rack_annotation(&context, &mut memory, machine).await else {
                continue;
            };
            let (name, namespace) = (pod.name_any(), pod.namespace().unwrap_or_default());
            let api: Api<Pod> = Api::namespaced(context.client.clone(), &namespace);
            let annotation = json!({ "metadata": { "annotations": { names::RACK: rack } } });
            if let Err(why) = patch::merge(&api, &name, pod.uid().as_deref(), annotation).await {
                tracing::debug!(%why, name, namespace, "failed to annotate a pod with its rack");
            }
        }
    }
}
