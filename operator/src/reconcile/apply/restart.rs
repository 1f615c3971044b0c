//! Restarts of nodes that a person asks for. The request is an annotation of each pod, so it is in
//! no manifest, and it ends with the pod.
//!
//! `kubectl chronik roll` annotates the pods. `kubectl rollout restart` changes the template of a
//! StatefulSet, which the operator turns into the same annotations.

use std::collections::BTreeSet;
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::Api;
use serde_json::json;

use crate::lifecycle::{ClusterState, Problem};
use crate::names;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::patch::{self, PatchFailures};
use crate::reconcile::observe::dereference::ObservedObjects;

/// Annotation of a pod, set by a person: replace the pod.
pub(crate) const RESTART: &str = "chronik.io/restart";
/// The annotation that `kubectl rollout restart` sets in a template, to the current time.
pub(crate) const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";
/// Earlier versions ignored `kubectl rollout restart`, and the annotation stayed in the template. An
/// upgrade of the operator must not restart these pods.
const MAX_AGE: SignedDuration = SignedDuration::from_hours(1);

fn is_requested(pod: &Pod) -> bool {
    let annotation = pod.annotations().get(RESTART);
    annotation.is_some_and(|value| value == "true")
}

/// Makes the pods outdated whose restart was requested.
pub(crate) fn mark_outdated(observed: &ObservedObjects, state: &mut ClusterState) {
    let requested = observed.pods.iter().filter(|pod| is_requested(pod));
    let requested: BTreeSet<String> = requested.filter_map(|pod| pod.uid()).collect();
    for node in state.nodes.values_mut() {
        if let Some(pod) = node.pod.as_mut().filter(|pod| requested.contains(&pod.uid)) {
            // This is the hash of no template.
            pod.template_hash = None;
        }
    }
}

/// Turns requests of `kubectl rollout restart` into annotations of the pods.
pub(crate) async fn accept_rollouts(
    context: &Context,
    observed: &ObservedObjects,
    now: Timestamp,
) -> Option<Problem> {
    let mut failures = PatchFailures::default();
    for (pool, set) in &observed.stateful_sets {
        let Some(request) = rollout_request(observed, pool, set, now) else {
            continue;
        };
        let api: Api<Pod> = Api::namespaced(context.client.clone(), &observed.namespace);
        let is_older = |pod: &&Arc<Pod>| {
            pod.labels().get(names::POOL) == Some(pool)
                && pod.annotations().get(RESTARTED_AT) != Some(request)
                && !is_requested(pod)
        };
        let mut is_complete = true;
        for pod in observed.pods.iter().filter(is_older) {
            let name = pod.name_any();
            let fields = json!({ "metadata": { "annotations": { RESTART: "true" } } });
            let changed = patch::merge(&api, &name, pod.uid().as_deref(), fields).await;
            is_complete &= changed.is_ok();
            failures.record(&name, changed);
        }
        if is_complete {
            let name = set.name_any();
            let api: Api<StatefulSet> =
                Api::namespaced(context.client.clone(), &observed.namespace);
            let annotations = json!({ "annotations": { RESTARTED_AT: null } });
            let fields = json!({ "spec": { "template": { "metadata": annotations } } });
            let changed = patch::merge(&api, &name, set.uid().as_deref(), fields).await;
            failures.record(&name, changed);
        }
    }
    failures.into_problem("pods")
}

/// The annotation of `kubectl rollout restart`, unless it is old or comes from the spec.
fn rollout_request<'a>(
    observed: &ObservedObjects,
    pool: &str,
    set: &'a StatefulSet,
    now: Timestamp,
) -> Option<&'a String> {
    let template = set.spec.as_ref()?.template.metadata.as_ref()?;
    let request = template.annotations.as_ref()?.get(RESTARTED_AT)?;
    let spec = observed
        .cluster
        .spec
        .pools
        .iter()
        .find(|it| it.name == pool);
    let in_spec = spec
        .and_then(|pool| pool.template.as_ref())
        .and_then(|template| template.annotations.get(RESTARTED_AT));
    let requested_at: Timestamp = request.parse().ok()?;
    let is_recent = now.duration_since(requested_at).abs() < MAX_AGE;
    (in_spec != Some(request) && is_recent).then_some(request)
}
