//! Decides what the operator does next with a cluster. Pure: a function of the observed and the
//! desired state.
//!
//! Nothing is remembered between two decisions, so the operator may crash after any step. It takes
//! at most one step at a time. Reading order: [`state`], [`decide`], then the parts in the order in
//! which [`decide`] asks them.

mod additional_volumes;
mod balancing;
mod causes;
mod decision;
mod evictions;
mod fill;
pub mod kinds;
mod leaders;
mod lost_machines;
mod lost_volumes;
mod machines;
mod problems;
mod recommendation;
mod replacements;
mod replicas;
mod restore;
mod roll;
mod scale;
mod settings;
mod state;
mod storage;
mod suspension;
#[cfg(test)]
mod tests;
mod version;
mod voters;
mod wait;

pub use additional_volumes::LOG_DIRS_VERSION;
pub use balancing::{BalancingState, RunningRebalance};
pub use decision::{ClaimRef, Decision, Operation, PodRef, Problem, Step};
pub use evictions::{StopCheck, evictable_pod, eviction_note, max_unavailable, only_lagging_node};
pub use leaders::MAX_ELECTIONS;
pub use lost_machines::is_outage;
pub use machines::{
    MACHINE_CORDONED, MACHINE_DOWN, Machine, MachineState, VOLUME_LOST, lost_machine,
};
pub use problems::{POD_CANNOT_START, VOLUME_OFFLINE, volumes_cannot_grow};
pub use state::{
    BrokerReport, ClaimPhase, ClaimState, ClusterMember, ClusterMetadata, ClusterState,
    ConfigChanges, Fill, LeaderlessPartition, NodeState, OnlyCopies, PodState, PoolState,
    StopGrant, VolumeObstacle, VolumeState,
};

use recommendation::{Activity, Recommendation};

/// Decides the sizes of the StatefulSets, the one step to take now, and what to report.
pub fn decide(state: &ClusterState) -> Decision {
    if state.suspended {
        return suspension::suspend(state);
    }
    let sizes = replicas::sizes(state);
    let mut decision = Decision {
        replicas: sizes.replicas,
        surplus_from: sizes.surplus_from,
        fill: fill::pending(state),
        problems: problems::wrong_identities(state),
        ..Decision::default()
    };
    let identities_match = decision.problems.is_empty();
    // It comes before a refused drain, of which it is the cause.
    decision.problems.extend(replacements::circular_wait(state));
    // Growing a volume disturbs no broker, so it is allowed even if a pod runs the wrong node.
    let mut next = suspension::resume(state)
        .or_else(|| storage::change_storage_classes(state))
        .or_else(|| storage::grow_volumes(state))
        .or_else(|| additional_volumes::change_templates(state));
    if identities_match {
        next = next
            .or_else(|| lost_volumes::hold_claims(state))
            .or_else(|| lost_volumes::mark_claims(state))
            .or_else(|| storage::replace_pending_claims(state))
            .or_else(|| additional_volumes::create_missing_pods(state))
            .or_else(|| roll::report_refused_pods(state))
            .or_else(|| roll::replace_dead_pods(state))
            .or_else(|| roll::restore_raft_leader(state))
            .or_else(|| lost_volumes::replace_lost_volumes(state))
            .or_else(|| lost_machines::replace_volumes(state))
            .or_else(|| scale::cancel_drains(state))
            .or_else(|| scale::drain_dead_nodes(state))
            .or_else(|| voters::replace_dead(state))
            .or_else(|| roll::replace_outdated_pods(state))
            .or_else(|| settings::update(state))
            .or_else(|| restore::await_partitions(state))
            .or_else(|| scale::remove_drained_nodes(state))
            .or_else(|| scale::drain_surplus_nodes(state))
            .or_else(|| voters::change(state))
            .or_else(|| scale::await_pod_removal(state))
            .or_else(|| scale::await_new_nodes(state))
            .or_else(|| version::raise(state))
            .or_else(|| storage::delete_unused_volumes(state))
            .or_else(|| scale::delete_empty_pools(state))
            .or_else(|| fill::fill_new_nodes(state, &decision.fill))
            .or_else(|| roll::cancel_unneeded_stop(state))
            .or_else(|| lost_volumes::await_other_copies(state))
            .or_else(|| wait::report_drained_nodes(state));
        // Any other operation may be the upgrade that the volumes wait for.
        if next == Recommendation::Nothing {
            next =
                leaders::end_operation(state).or_else(|| additional_volumes::await_version(state));
        }
    }
    if let Some(Activity {
        operation,
        step,
        problems,
        ..
    }) = next.into_activity()
    {
        decision.operation = Some(operation);
        decision.step = step;
        decision.problems.extend(problems);
    }
    if identities_match {
        settings::update_during_wait(state, &mut decision);
        balancing::add_step(state, &mut decision);
    }
    decision.problems.extend(problems::lost_partitions(state));
    decision
        .problems
        .extend(lost_volumes::needed_volumes(state));
    decision
        .problems
        .extend(additional_volumes::volumes_in_use(state));
    decision.problems.extend(problems::pod_cannot_start(state));
    decision.problems.extend(sizes.problems);
    decision.problems.extend(problems::full_disks(state));
    decision.problems.extend(problems::offline_volumes(state));
    decision.problems.extend(problems::node_without_pool(state));
    machines::add_problems(state, &mut decision.problems);
    decision.evictable = evictable_pod(state);
    decision.max_unavailable = max_unavailable(state);
    if decision.max_unavailable == 0 || is_pod_unavailable(state) {
        delete_instead_of_evicting(&mut decision.step);
    }
    decision
}

/// Whether a StatefulSet lacks a pod that is ready and was in sync. The disruption budget counts such a pod
/// as disrupted, even if its node has never joined the cluster.
fn is_pod_unavailable(state: &ClusterState) -> bool {
    let is_available = |pool: &PoolState, ordinal: i32| {
        let node = state.nodes.get(&pool.node_id(ordinal));
        node.filter(|node| node.pool == pool.name)
            .and_then(|node| node.pod.as_ref())
            .is_some_and(|pod| pod.ready && pod.in_sync && !pod.terminating)
    };
    state.pools.iter().any(|pool| {
        (0..pool.current_replicas.unwrap_or(0)).any(|ordinal| !is_available(pool, ordinal))
    })
}

/// While replicas are missing or a pod is not ready, the disruption budgets refuse evictions. That must not
/// keep the operator from replacing a pod that may stop: its own replicas may be the missing ones.
fn delete_instead_of_evicting(step: &mut Option<Step>) {
    if let Some(Step::Evict(pod)) = step {
        *step = Some(Step::DeletePod(pod.clone()));
    }
}

/// Whether the cluster has no use for the data of a volume that it has replaced.
pub fn has_all_copies(state: &ClusterState) -> bool {
    let is_complete = |it: &ClusterMetadata| it.damaged == 0 && it.recovering == 0;
    is_healthy(state) && state.metadata.as_ref().is_some_and(is_complete)
}

/// Whether every node serves and every partition has all its replicas in sync.
fn is_healthy(state: &ClusterState) -> bool {
    let in_sync =
        |metadata: &ClusterMetadata| metadata.under_replicated == 0 && metadata.offline == 0;
    state.metadata.as_ref().is_some_and(in_sync) && state.down().is_empty()
}
