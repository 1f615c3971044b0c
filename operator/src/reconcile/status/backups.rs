//! The condition `BackupHealthy`, and what else the status says about the object store: pure.
//!
//! Ages and sizes change all the time. None of them is in the status, so that only a new backup or a new
//! problem causes a write.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::conditions::NewCondition;
use super::results::ReconcileResults;
use crate::admin::proto::{self, BackupHealth};
use crate::build::{DesiredCluster, OBJECT_STORAGE_VERSION};
use crate::crd::{BACKUP_HEALTHY, ChronikCluster, ChronikClusterSpec};
use crate::lifecycle::{ClusterState, Decision, POD_CANNOT_START, Problem};
use crate::reconcile::common::reasons::{RESTORE_FAILED, VERSION_TOO_LOW};

/// The reason of the condition in a cluster that takes no backups on purpose.
pub(super) const READ_ONLY: &str = "ReadOnly";

fn reported(results: &ReconcileResults) -> Option<&proto::ObjectStorage> {
    results.responses.cluster.as_ref()?.object_storage.as_ref()
}

/// When the last complete backup began. Without an answer of the brokers, the last known time stays.
pub(super) fn last_backup_time(
    cluster: &ChronikCluster,
    results: &ReconcileResults,
) -> Option<Time> {
    cluster.spec.object_storage.as_ref()?;
    let Some(storage) = reported(results) else {
        return cluster.status.as_ref()?.last_backup_time.clone();
    };
    // The API server keeps whole seconds. With a fraction, the status would always seem to differ.
    let seconds = storage.last_complete_backup.as_ref()?.time_ms / 1000;
    Timestamp::from_second(seconds).ok().map(Time)
}

pub(super) fn restored_from(
    cluster: &ChronikCluster,
    results: &ReconcileResults,
) -> Option<String> {
    let present = reported(results).and_then(|it| it.restored_from.clone());
    present.or_else(|| cluster.status.as_ref()?.restored_from.clone())
}

/// `None` without `spec.objectStorage`.
pub(super) fn backup_condition(
    cluster: &ChronikCluster,
    results: &ReconcileResults,
) -> Option<NewCondition> {
    cluster.spec.object_storage.as_ref()?;
    let unknown = |reason, message| Some(NewCondition::unknown(BACKUP_HEALTHY, reason, message));
    let known = |is_true, reason, message| {
        Some(NewCondition::new(BACKUP_HEALTHY, is_true, reason, message))
    };
    let Some(described) = &results.responses.cluster else {
        if cluster.spec.suspend {
            return unknown("Suspended", "The nodes are stopped, and take no backups.");
        }
        return unknown("NoLeader", "There is no Raft leader to report on backups.");
    };
    if i64::from(described.cluster_version) < i64::from(OBJECT_STORAGE_VERSION) {
        let message = "Backups begin when all nodes run a release after 0.2.";
        return known(false, VERSION_TOO_LOW, message);
    }
    let storage = described.object_storage.as_ref();
    let has_store = |it: &&proto::ObjectStorage| {
        !it.url.is_empty() && it.nodes.iter().all(|node| !node.url.is_empty())
    };
    let Some(storage) = storage.filter(has_store) else {
        let message = "Backups begin when all nodes have restarted with spec.objectStorage.";
        return unknown("PodsOutdated", message);
    };
    let reason = match storage.health() {
        BackupHealth::Healthy if storage.backup_enabled => {
            return known(true, "BackedUp", "The last backup is recent and complete.");
        }
        BackupHealth::Healthy => {
            let message = "Backups have only the metadata and the tiered topics, because spec.backup.enabled is false.";
            return known(true, "TieredTopicsOnly", message);
        }
        BackupHealth::NoBackup => {
            return unknown("NoBackup", "Waiting for a new backup and its check.");
        }
        BackupHealth::ReadOnly => {
            let message = "The cluster was restored read-only, and takes no backups.";
            return known(false, READ_ONLY, message);
        }
        BackupHealth::Late => "BackupLate",
        BackupHealth::Incomplete => "BackupIncomplete",
        BackupHealth::NotOwner => "NotOwner",
        BackupHealth::ClusterVersion => VERSION_TOO_LOW,
        // A later release may have further states.
        BackupHealth::Failing | BackupHealth::Unspecified => "BackupFailing",
    };
    let message = first_message(cluster, reason).unwrap_or_else(|| {
        let why = storage.message.trim_end_matches('.');
        format!("The brokers reported: {why}. `kubectl chronik backup NAME --status` shows the present state.")
    });
    Some(NewCondition::new(BACKUP_HEALTHY, false, reason, message))
}

/// The message that the status has for this reason and this spec. It stays, because the brokers' message
/// names another age or object each time.
fn first_message(cluster: &ChronikCluster, reason: &str) -> Option<String> {
    let status = cluster.status.as_ref()?;
    let mut conditions = status.conditions.iter();
    let former = conditions.find(|it| it.type_ == BACKUP_HEALTHY && it.reason == reason)?;
    (status.observed_generation == cluster.metadata.generation).then(|| former.message.clone())
}

/// The problem that the store waits for a cluster version that the brokers don't support. If they did, an
/// operation would be raising it.
pub(crate) fn outdated_image(
    desired: &DesiredCluster,
    state: &ClusterState,
    decision: &Decision,
) -> Option<Problem> {
    let version = state.metadata.as_ref()?.cluster_version;
    let is_stuck = desired.store_awaits_version()
        && decision.operation.is_none()
        && i64::from(version) < i64::from(OBJECT_STORAGE_VERSION);
    is_stuck.then(|| Problem {
        reason: VERSION_TOO_LOW,
        message: format!(
            "spec.objectStorage needs cluster version {OBJECT_STORAGE_VERSION}, and the cluster has version {version}, so \
             there are no backups. Set spec.image to a release after 0.2."
        ),
    })
}

/// Adds advice to the problem that a pod can't start, if the store or the restore may be its cause.
pub(crate) fn explain_failed_start(
    spec: &ChronikClusterSpec,
    state: &ClusterState,
    problems: &mut [Problem],
) {
    let Some(problem) = problems.iter_mut().find(|it| it.reason == POD_CANNOT_START) else {
        return;
    };
    // Brokers of 0.2 exit with this message, and with no code of its own. Their text can't change any more.
    if (problem.message).contains("unknown environment variable CHRONIK_REMOTE_") {
        problem.message += " For spec.objectStorage, spec.image must be a release after 0.2.";
    } else if spec.restore.is_some() && !state.formed {
        problem.reason = RESTORE_FAILED;
        problem.message += " Nothing is restored yet. To restore another backup, or in another way, delete the ChronikCluster, and create it again.";
    }
}
