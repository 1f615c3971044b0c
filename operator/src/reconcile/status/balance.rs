//! The condition `Balanced` and the last rebalance in the status: pure.
//!
//! The brokers' measurements change all the time. None of them is in the status, so that a balanced
//! cluster causes no writes.

use super::conditions::NewCondition;
use super::results::ReconcileResults;
use crate::admin::proto::{self, HoldReason, RebalanceState};
use crate::crd::{BALANCED, ChronikCluster, Rebalance, RebalanceStatus};
use crate::reconcile::common::reasons::EMPTY_NODES;
use crate::text::nodes;

/// The rebalance to show: the one in progress or the last one, if it ran under `Continuous`.
pub(super) fn rebalance_status(
    cluster: &ChronikCluster,
    results: &ReconcileResults,
) -> Option<RebalanceStatus> {
    let before = cluster.status.as_ref().and_then(|it| it.rebalance.clone());
    let is_continuous = cluster.spec.rebalance == Rebalance::Continuous;
    let started = started(results);
    let Some(latest) = latest(results) else {
        return before;
    };
    let id = latest.id as i64;
    let plan = started.filter(|(it, _)| it.id == latest.id).map(|it| it.1);
    let known = before.as_ref().filter(|it| it.id == id);
    let is_running = latest.state() == RebalanceState::Running;
    if known.is_none() && plan.is_none() && !(is_continuous && is_running) {
        return before.filter(|it| !it.is_running());
    }
    let state = match latest.state() {
        RebalanceState::Running => RebalanceStatus::RUNNING,
        RebalanceState::Cancelled => "Cancelled",
        RebalanceState::Expired => "Expired",
        RebalanceState::Done | RebalanceState::Unspecified => "Done",
    };
    Some(RebalanceStatus {
        id,
        state: state.to_owned(),
        progress: format!("{}/{}", latest.moves_done, latest.moves_total),
        bytes_left: latest.bytes_left as i64,
        plan: plan
            .map(str::to_owned)
            .or_else(|| known.and_then(|it| it.plan.clone())),
    })
}

/// The rebalance that the last check began, and what its plan does.
fn started(results: &ReconcileResults) -> Option<(&proto::Rebalance, &str)> {
    let response = results.balance_check.as_ref()?.answer.as_ref().ok()?;
    let plan = response.plan.as_ref().filter(|_| response.started)?;
    Some((response.rebalance.as_ref()?, &plan.summary))
}

/// The newest rebalance. The cluster was described before this reconciliation may have begun one.
fn latest(results: &ReconcileResults) -> Option<&proto::Rebalance> {
    let described = results.responses.cluster.as_ref()?.rebalance.as_ref();
    let started = started(results).map(|it| it.0);
    // Of two with the same id, this takes the last.
    started.into_iter().chain(described).max_by_key(|it| it.id)
}

/// `None` if the operator is not asked to balance the load, and no node is empty.
pub(super) fn balanced_condition(
    cluster: &ChronikCluster,
    results: &ReconcileResults,
) -> Option<NewCondition> {
    match cluster.spec.rebalance {
        Rebalance::Continuous => Some(load_condition(results)),
        Rebalance::Manual | Rebalance::OnScale => empty_nodes_condition(cluster, results),
    }
}

fn empty_nodes_condition(
    cluster: &ChronikCluster,
    results: &ReconcileResults,
) -> Option<NewCondition> {
    let state = results.state.as_ref();
    let empty = state
        .filter(|_| results.decision.fill.is_empty())?
        .empty_nodes();
    if empty.is_empty() {
        return None;
    }
    let (reason, mode) = match cluster.spec.rebalance {
        Rebalance::Manual => (EMPTY_NODES, "OnScale or Continuous"),
        _ => ("NotFilled", "Continuous"),
    };
    let ids: Vec<String> = empty.iter().map(i32::to_string).collect();
    let message = format!(
        "There are no partitions on {}. Run `chronik cluster fill {}` in a pod, or set spec.rebalance to {mode}.",
        nodes(&empty),
        ids.join(" ")
    );
    Some(NewCondition::new(BALANCED, false, reason, message))
}

fn load_condition(results: &ReconcileResults) -> NewCondition {
    if let Some(running) = latest(results).filter(|it| it.state() == RebalanceState::Running) {
        let hold = running.hold.as_ref().map(|it| hold_text(it.reason()).1);
        let message = format!(
            "Moving partitions: {} of {} moves are done.{}",
            running.moves_done,
            running.moves_total,
            hold.map_or_default(|it| format!(" {it}"))
        );
        return NewCondition::new(BALANCED, false, "Rebalancing", message);
    }
    let plan = match results.balance_check.as_ref().map(|it| &it.answer) {
        Some(Err(why)) => {
            let message = format!("The brokers did not check their load: {why}");
            return NewCondition::unknown(BALANCED, "CheckFailed", &message);
        }
        Some(Ok(response)) if !response.started => response.plan.as_ref(),
        Some(Ok(_)) | None => None,
    };
    let Some(plan) = plan else {
        let message = "The load is checked once a minute, while the cluster is healthy and no operation is under way.";
        return NewCondition::unknown(BALANCED, "NotChecked", message);
    };
    if let Some(hold) = &plan.hold {
        let (reason, message) = hold_text(hold.reason());
        return NewCondition::unknown(BALANCED, reason, message);
    }
    if plan.balanced {
        let message = "Disk use, traffic and leaders of all nodes are within the tolerance.";
        return NewCondition::new(BALANCED, true, "WithinTolerance", message);
    }
    let message = "The load is uneven, a disk is above its limit, or replicas share a zone, but no move would help. \
                   `kubectl chronik rebalance NAME --dry-run` shows the load of each node.";
    NewCondition::new(BALANCED, false, "NoUsefulMove", message)
}

/// The reason and the message for a hold. The brokers' own message may have a countdown.
fn hold_text(reason: HoldReason) -> (&'static str, &'static str) {
    match reason {
        HoldReason::Unhealthy => (
            "Unhealthy",
            "No move begins until all nodes and replicas are back.",
        ),
        HoldReason::Rolling => ("Rolling", "No move begins while a node restarts."),
        HoldReason::Moving => (
            "OtherMoves",
            "No move begins until other reassignments have ended.",
        ),
        HoldReason::Measuring => (
            "Measuring",
            "No move begins until all nodes have measured their traffic.",
        ),
        HoldReason::ClusterVersion => (
            "ClusterVersionTooLow",
            "These brokers can't balance their load. Set spec.image to a newer version.",
        ),
        HoldReason::Unspecified => ("OnHold", "The brokers begin no move now."),
    }
}
