//! `spec.rebalance: Continuous`: lets the brokers balance their load while no other operation runs.
//!
//! A rebalance is part of the cluster's metadata, and the controller executes it. The operator only
//! starts and cancels it, so neither its death nor that of the controller loses anything. It is not an
//! operation: the cluster matches its spec meanwhile, and stays `Ready`. The same holds for the moves
//! that spread partitions over the zones under `OnScale`.

use super::decision::{Decision, Step};
use super::is_healthy;
use super::state::ClusterState;
use crate::crd::Balancing;

/// What decides about moves outside of operations.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BalancingState {
    /// The options in the spec. `None` unless it asks for continuous balancing.
    pub options: Option<Balancing>,
    /// Whether it is time to ask the brokers again. They must measure all nodes to answer.
    pub is_check_due: bool,
    /// The nodes that can take replicas which share a zone. Empty unless it is time to ask for that.
    pub spread_over: Vec<i32>,
}

/// A rebalance in progress.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RunningRebalance {
    /// Whether an operator began it, and not a person.
    pub by_operator: bool,
    pub throttle_bytes_per_second: u64,
    pub max_moves: u32,
}

impl RunningRebalance {
    /// Whether it keeps the limits that the options name.
    fn follows(&self, options: &Balancing) -> bool {
        let throttle = options.throttle_bytes_per_second.map(i64::unsigned_abs);
        let max_moves = options.max_moves.map(i32::unsigned_abs);
        throttle.is_none_or(|it| it == self.throttle_bytes_per_second)
            && max_moves.is_none_or(|it| it == self.max_moves)
    }
}

/// Adds the step that starts or cancels a rebalance, or spreads partitions, to a decision.
pub(super) fn add_step(state: &ClusterState, decision: &mut Decision) {
    let Some(metadata) = &state.metadata else {
        return;
    };
    let is_idle = decision.operation.is_none() && metadata.stop_grant.is_none();
    let Some(options) = state.balancing.options else {
        // A manually started rebalance is not cancelled.
        if decision.step.is_none() && metadata.rebalance.is_some_and(|it| it.by_operator) {
            decision.step = Some(Step::CancelRebalance);
        }
        if decision.step.is_none() && is_idle && metadata.rebalance.is_none() {
            decision.step = repair_spread(state);
        }
        return;
    };
    match (metadata.rebalance, &decision.step) {
        // Its copies would compete with these, and its plan does not know the nodes that come or go.
        (Some(_), Some(Step::PrepareStop(_) | Step::Drain(_) | Step::Fill(_))) => {
            decision.step = Some(Step::CancelRebalance);
            if let Some(operation) = &mut decision.operation {
                "Cancelling the rebalance in progress".clone_into(&mut operation.step);
            }
        }
        (running, None)
            if is_idle
                && is_healthy(state)
                && state.balancing.is_check_due
                && running.is_none_or(|running| !running.follows(&options)) =>
        {
            decision.step = Some(Step::StartRebalance(options));
        }
        _ => {}
    }
}

/// Waits for the addresses of all nodes, because the brokers refuse one that clients can't reach yet.
fn repair_spread(state: &ClusterState) -> Option<Step> {
    let is_reachable = |id: &i32| {
        let pod = state.nodes.get(id).and_then(|node| node.pod.as_ref());
        pod.is_some_and(|pod| !pod.awaits_addresses)
    };
    let mut nodes = state.balancing.spread_over.clone();
    nodes.retain(|id| state.is_desired(*id));
    let is_possible = !nodes.is_empty() && nodes.iter().all(is_reachable) && is_healthy(state);
    is_possible.then_some(Step::RepairSpread(nodes))
}
