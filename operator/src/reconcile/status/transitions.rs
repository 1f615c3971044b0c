//! The events that tell how the status of a cluster has changed. A status that stays causes none.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::Resource;
use kube::runtime::events::EventType;

use super::backups::READ_ONLY;
use crate::crd::{
    BACKUP_HEALTHY, ChronikCluster, ChronikClusterStatus, OperationStatus, RebalanceStatus,
    STALLED, ZONE_REDUNDANT,
};
use crate::reconcile::common::context::Context;
use crate::reconcile::common::events;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Transition {
    pub(crate) type_: EventType,
    pub(crate) reason: String,
    pub(crate) note: String,
}

fn normal(reason: impl Into<String>, note: String) -> Transition {
    Transition {
        type_: EventType::Normal,
        reason: reason.into(),
        note,
    }
}

/// Publishes the events between the status of `cluster` and a new one. See [`between`].
pub(crate) async fn report(
    context: &Context,
    cluster: &ChronikCluster,
    status: &ChronikClusterStatus,
    has_decided: bool,
) {
    let before = cluster.status.clone().unwrap_or_default();
    let regarding = cluster.object_ref(&());
    let mut transitions = between(&before, status, has_decided);
    if cluster.spec.restore.is_some() {
        transitions.extend(restore(&before, status));
    }
    for it in transitions {
        events::publish(context, &regarding, it.type_, &it.reason, &it.note).await;
    }
}

/// `has_decided` is false if a problem kept the operator from looking for work. The new status then has no
/// operation, although the former one is not done.
pub(crate) fn between(
    before: &ChronikClusterStatus,
    after: &ChronikClusterStatus,
    has_decided: bool,
) -> Vec<Transition> {
    let mut events = Vec::from_iter(problem(stalled(before), stalled(after)));
    events.extend(rebalance(
        before.rebalance.as_ref(),
        after.rebalance.as_ref(),
    ));
    events.extend(backups(before, after));
    events.extend(zones(before, after));
    if has_decided {
        events.extend(operation(
            before.operation.as_ref(),
            after.operation.as_ref(),
        ));
    }
    events
}

fn stalled(status: &ChronikClusterStatus) -> Option<&Condition> {
    let mut conditions = status.conditions.iter();
    conditions.find(|it| it.type_ == STALLED && it.status == "True")
}

fn problem(before: Option<&Condition>, after: Option<&Condition>) -> Option<Transition> {
    let Some(after) = after else {
        let note = format!("The problem {} is solved.", before?.reason);
        return Some(normal("Solved", note));
    };
    let is_known =
        before.is_some_and(|it| (&it.reason, &it.message) == (&after.reason, &after.message));
    (!is_known).then(|| Transition {
        type_: EventType::Warning,
        reason: after.reason.clone(),
        note: after.message.clone(),
    })
}

/// A warning when backups fail for a new reason, and a note when they work after that.
fn backups(before: &ChronikClusterStatus, after: &ChronikClusterStatus) -> Option<Transition> {
    let condition = |status: &ChronikClusterStatus| {
        let mut conditions = status.conditions.iter();
        conditions.find(|it| it.type_ == BACKUP_HEALTHY).cloned()
    };
    let (former, present) = (condition(before), condition(after)?);
    if former
        .as_ref()
        .is_some_and(|it| it.reason == present.reason)
    {
        return None;
    }
    match present.status.as_str() {
        "False" if present.reason != READ_ONLY => Some(Transition {
            type_: EventType::Warning,
            reason: present.reason,
            note: present.message,
        }),
        // A short loss of the Raft leader is no news about backups.
        "True"
            if before.last_backup_time.is_none()
                || former.is_some_and(|it| it.status == "False") =>
        {
            Some(normal(BACKUP_HEALTHY, present.message))
        }
        _ => None,
    }
}

/// A warning when the cluster is found not to survive the loss of a zone, or for another reason than before.
fn zones(before: &ChronikClusterStatus, after: &ChronikClusterStatus) -> Option<Transition> {
    let is_at_risk = |it: &&Condition| it.type_ == ZONE_REDUNDANT && it.status == "False";
    let present = after.conditions.iter().find(is_at_risk)?;
    let former = before.conditions.iter().find(is_at_risk);
    former
        .is_none_or(|it| it.reason != present.reason)
        .then(|| Transition {
            type_: EventType::Warning,
            reason: present.reason.clone(),
            note: present.message.clone(),
        })
}

/// What became of `spec.restore`, when the cluster has its first Raft leader.
fn restore(before: &ChronikClusterStatus, after: &ChronikClusterStatus) -> Option<Transition> {
    if before.metadata.is_some() || after.metadata.is_none() {
        return None;
    }
    Some(match &after.restored_from {
        Some(backup) => normal("Restored", format!("The cluster has the metadata of the backup {backup}.")),
        None => Transition {
            type_: EventType::Warning,
            reason: "RestoreIgnored".to_owned(),
            note: "No backup was restored, because the volumes have the data of an earlier cluster of this name. To \
                   restore one, create a ChronikCluster with another name."
                .to_owned(),
        },
    })
}

fn operation(before: Option<&OperationStatus>, after: Option<&OperationStatus>) -> Vec<Transition> {
    if before.map(|it| (&it.kind, &it.cause)) == after.map(|it| (&it.kind, &it.cause)) {
        return Vec::new();
    }
    let ended = before.filter(|before| after.is_none_or(|after| after.kind != before.kind));
    let ended = ended.map(|OperationStatus { kind, progress, .. }| {
        let counts = progress.as_ref().and_then(|it| it.split_once('/'));
        let is_complete = counts.is_some_and(|(done, total)| done == total);
        match after {
            // It may go on after the other one.
            Some(next) if !is_complete => {
                normal(kind, format!("{kind} is followed by {}.", next.kind))
            }
            _ => normal(format!("{kind}Done"), format!("{kind} done.")),
        }
    });
    let began = after.map(|it| {
        let why = it.cause.as_ref().unwrap_or(&it.step);
        normal(&it.kind, format!("{}: {why}.", it.kind))
    });
    ended.into_iter().chain(began).collect()
}

fn rebalance(before: Option<&RebalanceStatus>, after: Option<&RebalanceStatus>) -> Vec<Transition> {
    let Some(after) = after else {
        return Vec::new();
    };
    let mut events = Vec::new();
    // The next one may begin in the reconciliation that finds this one ended.
    if before.is_some_and(|it| it.id != after.id && it.is_running()) {
        events.push(normal("RebalanceEnded", "Rebalance ended.".to_owned()));
    }
    let before = before.filter(|it| it.id == after.id);
    if before.is_none() {
        let plan = after.plan.as_deref().unwrap_or("the load is uneven");
        let note = format!("Rebalance: {}.", plan.trim_end_matches('.'));
        events.push(normal("Rebalance", note));
    }
    if !after.is_running() && before.is_none_or(RebalanceStatus::is_running) {
        let (state, progress) = (&after.state, &after.progress);
        let note = format!("Rebalance {}, with {progress} moves.", state.to_lowercase());
        events.push(normal(format!("Rebalance{state}"), note));
    }
    events
}
