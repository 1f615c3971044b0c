//! When a checkpoint and a producer snapshot are worth writing. Both only shorten the recovery after
//! a crash, so they may cost a small part of what was appended. Decision 5 has the reasons.

/// The interval between checkpoints that cost little.
pub(super) const MIN_INTERVAL_MS: u64 = 5_000;
/// The interval between checkpoints that cost most.
const MAX_INTERVAL_MS: u64 = 60_000;
/// What checkpoints may write in a second without any appends.
const BASE_BYTES_PER_SECOND: u64 = 64 << 10;
/// Beyond that they may write one byte for so many appended ones.
const APPENDED_BYTES_PER_BYTE: u64 = 16;
/// The cost of a log with appends: the last block of its segment is synced.
const BYTES_PER_GROWN_LOG: u64 = 4 << 10;

/// A snapshot is due when its log has grown by so many times its size, and by what it may have to
/// replay.
const GROWTH_FACTOR: u64 = 4;
/// What the logs of a data directory together may have to replay, within the limits for each.
const REPLAY_BYTES: u64 = 256 << 20;
/// Many logs may replay more, up to this for each and `MANY_LOGS_REPLAY_BYTES` together. A snapshot
/// changes its directory, and commits wait while the kernel writes hundreds of those.
const MANY_LOGS_REPLAY_BYTES_PER_LOG: u64 = 1 << 20;
const MANY_LOGS_REPLAY_BYTES: u64 = 1 << 30;
const MIN_REPLAY_BYTES_PER_LOG: u64 = 256 << 10;
const MAX_REPLAY_BYTES_PER_LOG: u64 = 16 << 20;
/// A log that grows slowly gets a snapshot after this time, because the idle time of producers
/// whose batches are replayed begins again.
pub(super) const MAX_SNAPSHOT_AGE_MS: u64 = 15 * 60_000;
/// Snapshots that are only due by age are spread over this time, if there are many.
const SPREAD_MS: u64 = 5 * 60_000;
pub(super) const MIN_SNAPSHOTS_BY_AGE: u64 = 16;

/// What has changed since the last checkpoint.
#[derive(Debug, Clone, Copy)]
pub(super) struct CheckpointLag {
    pub elapsed_ms: u64,
    /// The size of the checkpoint file, which is written as a whole.
    pub file_bytes: u64,
    pub grown_logs: u64,
    pub appended_bytes: u64,
}

impl CheckpointLag {
    pub(super) fn is_due(self) -> bool {
        let cost = self.file_bytes + self.grown_logs * BYTES_PER_GROWN_LOG;
        let allowance = self.elapsed_ms.saturating_mul(BASE_BYTES_PER_SECOND) / 1000
            + self.appended_bytes / APPENDED_BYTES_PER_BYTE;
        self.elapsed_ms >= MAX_INTERVAL_MS || cost <= allowance
    }
}

/// How far a log's producer state is ahead of its snapshot.
#[derive(Debug, Clone, Copy)]
pub(super) struct SnapshotLag {
    /// The size that a new snapshot would have.
    pub snapshot_bytes: u64,
    pub appended_bytes: u64,
    /// The time since the snapshot was up to date. `None` if there is none, or if that was before
    /// the start of the node.
    pub age_ms: Option<u64>,
}

/// Chooses the logs that get a producer snapshot in one checkpoint.
#[derive(Debug)]
pub(super) struct SnapshotPolicy {
    min_growth_bytes: u64,
    /// How many more snapshots may be written only because of their age.
    remaining_by_age: u64,
}

impl SnapshotPolicy {
    /// For so many logs, whose last checkpoint was `elapsed_ms` ago.
    pub(super) fn new(logs: usize, elapsed_ms: u64) -> Self {
        let logs = logs.max(1) as u64;
        Self {
            min_growth_bytes: (REPLAY_BYTES / logs)
                .max(MANY_LOGS_REPLAY_BYTES_PER_LOG.min(MANY_LOGS_REPLAY_BYTES / logs))
                .clamp(MIN_REPLAY_BYTES_PER_LOG, MAX_REPLAY_BYTES_PER_LOG),
            remaining_by_age: (logs * elapsed_ms.min(MAX_INTERVAL_MS) / SPREAD_MS)
                .max(MIN_SNAPSHOTS_BY_AGE),
        }
    }

    /// Whether a log gets a snapshot now.
    pub(super) fn admit(&mut self, lag: SnapshotLag) -> bool {
        if lag.appended_bytes
            >= self
                .min_growth_bytes
                .max(GROWTH_FACTOR * lag.snapshot_bytes)
        {
            return true;
        }
        let is_old = lag.age_ms.is_none_or(|ms| ms >= MAX_SNAPSHOT_AGE_MS);
        let is_admitted = is_old && self.remaining_by_age > 0;
        self.remaining_by_age -= u64::from(is_admitted);
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_follows_the_cost() {
        let interval_s = |logs: u64, grown_logs, bytes_per_second: u64| {
            (5..).step_by(5).find(|seconds| {
                CheckpointLag {
                    elapsed_ms: seconds * 1000,
                    file_bytes: logs * 120,
                    grown_logs,
                    appended_bytes: seconds * bytes_per_second,
                }
                .is_due()
            })
        };
        assert_eq!(interval_s(50, 50, 100), Some(5));
        assert_eq!(interval_s(10_000, 1, 100), Some(20));
        assert_eq!(interval_s(2000, 2000, 170_000), Some(60));
        assert_eq!(interval_s(2000, 2000, 50 << 20), Some(5));
    }

    #[test]
    fn a_snapshot_is_due_when_the_log_has_grown_by_several_times_its_size() {
        let is_due = |logs, snapshot_bytes, appended_bytes| {
            SnapshotPolicy::new(logs, 5000).admit(SnapshotLag {
                snapshot_bytes,
                appended_bytes,
                age_ms: Some(0),
            })
        };
        assert!(!is_due(12, 100, 15 << 20) && is_due(12, 100, 16 << 20));
        assert!(!is_due(128, 100, (2 << 20) - 1) && is_due(128, 100, 2 << 20));
        assert!(!is_due(1000, 100, 1023 << 10) && is_due(1000, 100, 1 << 20));
        assert!(!is_due(2048, 100, 511 << 10) && is_due(2048, 100, 512 << 10));
        assert!(!is_due(10_000, 100, 255 << 10) && is_due(10_000, 100, 256 << 10));
        assert!(!is_due(12, 10 << 20, 39 << 20) && is_due(12, 10 << 20, 40 << 20));
    }
}
