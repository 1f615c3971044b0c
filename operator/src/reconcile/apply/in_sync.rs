//! Labels the pods that started before all replicas were in sync. The disruption budget counts only these
//! as available, so an evicted pod does not make room for the next eviction until its replicas have
//! caught up. That holds while no operator runs, too, because a new pod has no label.
//!
//! Also labels the pod that the budgets leave out.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::Api;
use serde_json::json;

use crate::lifecycle::{self, ClusterState, Problem};
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::patch::{self, PatchFailures};
use crate::reconcile::observe::dereference::ObservedObjects;

/// Labels all pods that serve if all data is in sync now, and otherwise the one that may be evicted.
pub(crate) async fn label_pods(
    context: &Context,
    observed: &ObservedObjects,
    state: &ClusterState,
) -> Option<Problem> {
    let mut failures = PatchFailures::default();
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &observed.namespace);
    let evictable = lifecycle::evictable_pod(state).map(|pod| pod.uid);
    for pod in &observed.pods {
        let (name, uid) = (pod.name_any(), pod.uid());
        let value = evictable.as_ref().filter(|_| evictable == uid);
        if pod.labels().get(names::EVICTABLE) != value {
            let label = json!({ "metadata": { "labels": { names::EVICTABLE: value } } });
            let changed = patch::merge(&api, &name, uid.as_deref(), label).await;
            failures.record(&name, changed);
        }
    }
    if lifecycle::max_unavailable(state) > 0 {
        let pods = state.nodes.values().filter_map(|node| node.pod.as_ref());
        for pod in pods.filter(|pod| pod.ready && !pod.terminating && !pod.in_sync) {
            let label = json!({ "metadata": { "labels": { names::IN_SYNC: "true" } } });
            let changed = patch::merge(&api, &pod.name, Some(&pod.uid), label).await;
            failures.record(&pod.name, changed);
        }
    }
    failures.into_problem("pods")
}
