//! Records leave a remote log when Raft commits a higher log start or other records in their place, or
//! forgets the log. Their objects stay for as long as a backup needs them.

use chronik_base::deletion::{self, Amount};
use chronik_base::ids::Offset;
use chronik_core::log::{LogConfig, LogOffsets};
use chronik_core::metadata::topic_names::{SCHEMAS_TOPIC, TRANSACTION_STATE_TOPIC};
use chronik_core::metadata::{Image, Refused, RemoteChange, RemoteLog};
use chronik_core::stream::Partition;

use super::{
    DIVERGED_LOG, LOST_MANIFEST, PREFIX_GIVEN_UP, REMOTE_LOG_START, REMOTE_RETENTION, UPLOADS_OFF,
};

/// Why a leader shortens its remote log, with the evidence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordReason {
    /// The records have expired by these limits of a tiered topic.
    Retention { ms: Option<u64>, bytes: Option<u64> },
    /// The leader's own log has deleted them.
    LeaderLogStart,
    /// The leader's log has other, later records from this offset on, and its upload replaces the old ones.
    Diverged { from: Offset },
    /// The topic is neither tiered nor backed up, so the remote log is dropped.
    UploadsOff { is_backup_enabled: bool },
    /// A leader that may be missing its newest records can't read the remote log, so it re-uploads its own.
    LostManifest { is_loss_accepted: bool },
}

/// The leader's log, as a reason is checked against it.
pub(super) struct LeaderLog<'a> {
    pub(super) topic: &'a str,
    pub(super) config: &'a LogConfig,
    pub(super) offsets: LogOffsets,
}

impl RecordReason {
    fn name(self) -> &'static str {
        match self {
            Self::Retention { .. } => REMOTE_RETENTION,
            Self::LeaderLogStart => REMOTE_LOG_START,
            Self::Diverged { .. } => DIVERGED_LOG,
            Self::UploadsOff { .. } => UPLOADS_OFF,
            Self::LostManifest { .. } => LOST_MANIFEST,
        }
    }

    pub(super) fn allows(
        self,
        change: RemoteChange,
        log: &LeaderLog<'_>,
        remote: &RemoteLog,
    ) -> bool {
        let (config, offsets, log_start) = (log.config, log.offsets, log_start_of(change));
        let is_drop = matches!(change, RemoteChange::Drop { .. });
        let is_deleted_locally = log_start <= offsets.log_start.max(remote.log_start)
            // A remote log has no gap, and the records in between are nowhere.
            || (remote.end < offsets.local_start && log_start <= offsets.local_start);
        match self {
            Self::Retention { ms, bytes } => {
                let has_limits = config.tiering.is_tiered
                    && config.cleanup_policy.delete
                    && (ms, bytes) == (config.retention_ms, config.retention_bytes)
                    && (ms.is_some() || bytes.is_some());
                let is_committed = log_start <= offsets.high_watermark.max(remote.end);
                !is_drop && (log_start <= offsets.log_start || (has_limits && is_committed))
            }
            Self::LeaderLogStart => !is_drop && is_deleted_locally,
            Self::Diverged { from } => {
                let is_later = matches!(change, RemoteChange::Upload { log, .. } if log.last_epoch > remote.uploader_epoch());
                is_later && is_deleted_locally && from < remote.end
            }
            Self::LostManifest { is_loss_accepted } => {
                is_drop && is_deleted_locally && is_loss_accepted && !config.tiering.is_tiered
            }
            Self::UploadsOff { is_backup_enabled } => {
                let is_backed_up = log.topic == SCHEMAS_TOPIC
                    || (is_backup_enabled && log.topic != TRANSACTION_STATE_TOPIC);
                is_drop && is_deleted_locally && !config.tiering.is_tiered && !is_backed_up
            }
        }
    }
}

fn log_start_of(change: RemoteChange) -> Offset {
    match change {
        RemoteChange::Upload { log, .. } => log.log_start,
        RemoteChange::LogStart(log_start) | RemoteChange::Drop { log_start, .. } => log_start,
        RemoteChange::Recovered => Offset::FIRST,
    }
}

/// Runs `commit`, which commits `change`, unless that deletes records of `remote` without a good reason.
pub(crate) async fn delete_records(
    partition: &Partition,
    remote: &RemoteLog,
    (change, reason): (RemoteChange, RecordReason),
    commit: impl Future<Output = Result<(), Refused>>,
) -> Result<(), Refused> {
    let (log_start, is_drop) = (
        log_start_of(change),
        matches!(change, RemoteChange::Drop { .. }),
    );
    let deleted = match reason {
        RecordReason::Diverged { from } => from.max(remote.log_start)..remote.end,
        _ if is_drop => remote.log_start..remote.end,
        _ => remote.log_start..log_start.min(remote.end),
    };
    if log_start <= remote.log_start && !is_drop && deleted.is_empty() {
        return commit.await;
    }
    let log = LeaderLog {
        topic: partition.topic(),
        config: &partition.log().config(),
        offsets: partition.offsets(),
    };
    let (topic, index, name) = (log.topic, partition.index(), reason.name());
    if !reason.allows(change, &log, remote) {
        // The settings or the leader may have changed since the decision.
        tracing::warn!(%topic, partition = %index, %log_start, ?reason, "uploaded records are kept, because the reason for their deletion does not hold");
        return Err(Refused::InvalidRemoteLog);
    }
    commit.await?;
    let is_everything = deleted == (remote.log_start..remote.end);
    let amount = Amount {
        items: deleted.end.max(deleted.start).since(deleted.start),
        bytes: if is_everything { remote.bytes } else { 0 },
    };
    deletion::count(name, amount);
    tracing::info!(%topic, partition = %index, reason = name, first_offset = %deleted.start, offsets = amount.items, %log_start, "deleted records from the remote log");
    Ok(())
}

/// Remote logs that an administrator gives up. The metadata decides about these: it has the request, or
/// refuses the command while a topic has records that only the store has.
#[derive(Clone, Copy)]
pub(crate) enum GivenUp<'a> {
    /// The restore skips this log because its manifest is lost (`chronik backup skip-lost --whole-partitions`).
    LostManifest(&'a RemoteLog),
    /// All logs are re-uploaded (`chronik backup reset` and `reclaim`).
    Prefix { before: &'a Image, after: &'a Image },
}

pub(crate) fn count_given_up(given_up: GivenUp<'_>) {
    let (reason, logs) = match given_up {
        GivenUp::LostManifest(log) => (LOST_MANIFEST, vec![log]),
        GivenUp::Prefix { before, after } => {
            let is_gone = |id| {
                after
                    .remote_log(&id)
                    .is_some_and(|it| it.manifest.is_none())
            };
            let logs = before.remote_logs().filter(|(id, _)| is_gone(*id));
            (PREFIX_GIVEN_UP, logs.map(|(_, log)| log).collect())
        }
    };
    let amount = Amount {
        items: logs.iter().map(|it| it.offset_count()).sum(),
        bytes: logs.iter().map(|it| it.bytes).sum(),
    };
    if amount.items > 0 {
        deletion::count(reason, amount);
        let (offsets, bytes) = (amount.items, amount.bytes);
        tracing::warn!(reason, offsets, bytes, "gave up remote logs, as requested");
    }
}
