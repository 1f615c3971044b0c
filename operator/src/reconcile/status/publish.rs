//! The end of a reconciliation: writes the status, publishes events, and decides when to reconcile
//! again.

use std::time::Duration;

use jiff::Timestamp;
use kube::api::{Api, Patch, PatchParams};
use kube::runtime::controller::Action;
use kube::{Resource, ResourceExt};
use serde_json::json;

use super::compute::{StatusInputs, cluster_status};
use super::results::ReconcileResults;
use super::{pod_problems, transitions};
use crate::crd::{ChronikCluster, ChronikClusterStatus, ClusterObject, RebalanceStatus};
use crate::lifecycle::Step;
use crate::names;
use crate::reconcile::apply::claim_metadata;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::{ErrorContext, ReconcileError};
use crate::reconcile::common::memory::{ClusterMemory, deadline};
use crate::reconcile::observe::dereference::ObservedObjects;

/// How often a settled cluster is reconciled. Watches report changes in Kubernetes at once, but
/// changes in the brokers are only found by asking them.
const SETTLED_INTERVAL: Duration = Duration::from_secs(20);
/// How often a cluster is reconciled while an operation is under way.
const OPERATION_INTERVAL: Duration = Duration::from_secs(1);
/// How often a cluster is reconciled during a rebalance. It may take hours, and the operator only watches.
const REBALANCE_INTERVAL: Duration = Duration::from_secs(5);

/// How many unavoidably unavailable partitions the status lists.
const MAX_UNAVOIDABLE: usize = 20;

pub(crate) async fn publish_results(
    context: &Context,
    observed: &ObservedObjects,
    mut results: ReconcileResults,
    memory: &mut ClusterMemory,
    now: Timestamp,
) -> Result<Action, ReconcileError> {
    let problems = &mut results.decision.problems;
    problems.extend(pod_problems::problems(context, observed, memory, now).await);
    results.recent_problem = memory
        .seen_problems
        .take_recent(problems, &observed.cluster, now);
    let stalled = deadline::exceeded(
        &mut memory.progress,
        results.decision.operation.as_ref(),
        &observed.cluster,
        now,
    );
    results.decision.problems.extend(stalled);
    // This happens whatever else is wrong, because Argo CD deletes volume claims that lack the
    // labels.
    let unlabelled = claim_metadata::label(context, &observed.claims).await;
    results.decision.problems.extend(unlabelled);

    results.balance_check.clone_from(&memory.balance_check);
    results.spread_repair.clone_from(&memory.spread_repair);
    let unavoidable = unavoidable_partitions(&results, memory).await;
    let status = cluster_status(&StatusInputs {
        cluster: &observed.cluster,
        results: &results,
        unavoidable,
        default_image: &context.settings.default_image,
        now,
    });
    if observed.cluster.status.as_ref() != Some(&status) {
        write_status(context, &observed.cluster, &status).await?;
        transitions::report(context, &observed.cluster, &status, results.has_decided).await;
    }
    let decision = &results.decision;
    let is_ready = status
        .conditions
        .first()
        .is_some_and(|ready| ready.status == "True");
    let is_suspended = results.state.as_ref().is_some_and(|it| it.suspended);
    let is_settled = (is_ready || is_suspended) && decision.operation.is_none();
    let awaits_person = decision.step.is_none() && !decision.problems.is_empty();
    let rebalance = status.rebalance.as_ref();
    Ok(Action::requeue(if !is_settled && !awaits_person {
        OPERATION_INTERVAL
    } else if rebalance.is_some_and(RebalanceStatus::is_running) {
        REBALANCE_INTERVAL
    } else {
        SETTLED_INTERVAL
    }))
}

/// The partitions that become unavailable while the current node is stopped. No order of stops
/// could avoid that, because no other replica can take over.
async fn unavoidable_partitions(results: &ReconcileResults, memory: &ClusterMemory) -> Vec<String> {
    let cluster = results.responses.cluster.as_ref();
    let granted = cluster.and_then(|cluster| cluster.stop);
    let next = results.decision.step.as_ref().and_then(Step::takes_down);
    // The responses already have the answer for the node that had the stop grant.
    let response = match (next, &memory.connections) {
        (Some(node), Some(connections)) if granted.is_none_or(|grant| grant.node != node) => {
            connections.can_stop(node).await
        }
        _ => None,
    };
    let response = response.as_ref().or(results.responses.can_stop.as_ref());
    response
        .into_iter()
        .flat_map(|response| &response.unavoidable)
        .take(MAX_UNAVOIDABLE)
        .map(|it| format!("{}-{}", it.topic, it.partition))
        .collect()
}

/// Fails if the resource has changed since it was read.
pub(crate) async fn write_status(
    context: &Context,
    cluster: &ChronikCluster,
    status: &ChronikClusterStatus,
) -> Result<(), ReconcileError> {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let api: Api<ClusterObject> = Api::namespaced(context.client.clone(), &namespace);
    let object = json!({
        "apiVersion": ChronikCluster::api_version(&()),
        "kind": ChronikCluster::kind(&()),
        "metadata": { "name": name, "resourceVersion": cluster.metadata.resource_version },
        "status": status,
    });
    let params = PatchParams::apply(names::MANAGER).force();
    api.patch_status(&name, &params, &Patch::Apply(&object))
        .await
        .map(drop)
        .attempt(|| format!("write the status of {name}"))
}
