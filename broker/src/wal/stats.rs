//! Counters of the WAL.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

/// Upper bounds of the buckets in the fsync histogram, in µs. One more bucket counts slower fsyncs.
pub const FSYNC_BUCKETS_US: [u64; 13] = [
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000,
];

/// Counters since the WAL was opened, for /metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WalStats {
    /// Commit rounds.
    pub rounds: u64,
    /// Rounds that began before the one before was reported.
    pub overlapping_rounds: u64,
    /// Rounds that an event loop began instead of the commit thread.
    pub inline_rounds: u64,
    /// Those of them that took so long that the commit thread ran the event loop's tasks.
    pub stalled_inline_rounds: u64,
    /// Appends committed.
    pub appends: u64,
    /// Bytes written to the journal, padding included.
    pub journalled_bytes: u64,
    /// Bytes of appends that were synced in their own file instead of being journalled.
    pub directly_synced_bytes: u64,
    /// Refusals because the disk was full or no file descriptor was left. One refusal stands for
    /// all appends to a file until it is resumed.
    pub refused: u64,
    /// Background passes that synced files.
    pub sync_passes: u64,
    /// Those of them that did not wait for their turns, although there were commits.
    pub urgent_sync_passes: u64,
    /// Steps of background I/O that were paced.
    pub paced_steps: u64,
    /// Number of rounds of the journal and of direct syncs per bucket of [`FSYNC_BUCKETS_US`], not cumulative.
    pub fsyncs: [u64; FSYNC_BUCKETS_US.len() + 1],
    /// Their total duration in µs.
    pub fsync_us: u64,
    /// Bytes that are admitted and not yet committed.
    pub queue_bytes: u64,
    /// Whether the disk is too slow to write everything twice, so that busy files bypass the journal.
    pub is_bandwidth_short: bool,
}

#[derive(Debug, Default)]
pub(super) struct WalCounters {
    pub(super) rounds: AtomicU64,
    pub(super) overlapping_rounds: AtomicU64,
    pub(super) is_bandwidth_short: AtomicBool,
    pub(super) inline_rounds: AtomicU64,
    pub(super) stalled_inline_rounds: AtomicU64,
    pub(super) appends: AtomicU64,
    pub(super) journalled_bytes: AtomicU64,
    pub(super) directly_synced_bytes: AtomicU64,
    pub(super) refused: AtomicU64,
    pub(super) sync_passes: AtomicU64,
    pub(super) urgent_sync_passes: AtomicU64,
    fsyncs: [AtomicU64; FSYNC_BUCKETS_US.len() + 1],
    fsync_us: AtomicU64,
}

pub(super) fn add(counter: &AtomicU64, more: u64) {
    counter.fetch_add(more, Ordering::Relaxed);
}

impl WalCounters {
    /// Runs a sync that an acknowledgement waits for, and records its time.
    pub(super) fn time_fsync(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let start = Instant::now();
        sync()?;
        let us = start.elapsed().as_micros() as u64;
        add(
            &self.fsyncs[FSYNC_BUCKETS_US.partition_point(|bound| *bound < us)],
            1,
        );
        add(&self.fsync_us, us);
        Ok(())
    }

    pub(super) fn read(&self, queue_bytes: u64, paced_steps: u64) -> WalStats {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        WalStats {
            rounds: get(&self.rounds),
            overlapping_rounds: get(&self.overlapping_rounds),
            is_bandwidth_short: self.is_bandwidth_short.load(Ordering::Relaxed),
            inline_rounds: get(&self.inline_rounds),
            stalled_inline_rounds: get(&self.stalled_inline_rounds),
            appends: get(&self.appends),
            journalled_bytes: get(&self.journalled_bytes),
            directly_synced_bytes: get(&self.directly_synced_bytes),
            refused: get(&self.refused),
            sync_passes: get(&self.sync_passes),
            urgent_sync_passes: get(&self.urgent_sync_passes),
            paced_steps,
            fsyncs: std::array::from_fn(|bucket| get(&self.fsyncs[bucket])),
            fsync_us: get(&self.fsync_us),
            queue_bytes,
        }
    }
}
