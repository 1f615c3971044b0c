//! Metrics of the disk, of the logs, of the message WAL, and of the Raft log.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_core::log::LogDirs;
use chronik_core::metadata::DiskState;
use chronik_core::raft::RaftNode;
use chronik_core::raft::stats::COMMIT_BUCKETS_US;
use chronik_core::wal::{FSYNC_BUCKETS_US, WalStats};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::{encode_counter, encode_duration_histogram, encode_gauge};
use crate::node::DiskWatchdog;

/// The worst of the disks of all data directories.
pub(super) struct DiskCollector(Vec<Arc<DiskWatchdog>>);

impl DiskCollector {
    pub(super) fn new(disks: Vec<Arc<DiskWatchdog>>) -> Self {
        Self(disks)
    }
}

impl fmt::Debug for DiskCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DiskCollector")
    }
}

impl Collector for DiskCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let encoder = &mut encoder;
        let oldest = (
            "chronik_disk_oldest_operation_seconds",
            "Time for which the oldest running disk operation has been waiting",
        );
        let age = self
            .0
            .iter()
            .filter_map(|disk| Some(disk.oldest_operation()?.age))
            .max();
        encode_gauge(encoder, oldest, age.unwrap_or_default().as_secs_f64())?;
        let stalled = (
            "chronik_disk_stalled",
            "1 while a disk operation takes longer than chronik.disk.stall.timeout.ms, otherwise 0",
        );
        let is_stalled = self.0.iter().any(|disk| disk.state() == DiskState::Stalled);
        encode_gauge(encoder, stalled, f64::from(u8::from(is_stalled)))?;
        let stalls = ("chronik_disk_stalls", "Times that the disk has stalled");
        let count: u64 = self.0.iter().map(|disk| disk.stalls()).sum();
        encode_counter(encoder, stalls, count as f64)
    }
}

pub(super) struct LogsCollector(Arc<LogDirs>);

impl LogsCollector {
    pub(super) fn new(logs: &Arc<LogDirs>) -> Self {
        Self(logs.clone())
    }
}

impl fmt::Debug for LogsCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LogsCollector")
    }
}

impl Collector for LogsCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let logs = self.0.counters();
        let counters = [
            (
                "chronik_log_segments_rolled",
                "New log segments",
                &logs.segments_rolled,
            ),
            (
                "chronik_log_segments_deleted",
                "Log segments deleted by retention or DeleteRecords",
                &logs.segments_deleted,
            ),
            (
                "chronik_log_compaction_read_bytes",
                "Bytes read by compaction",
                &logs.compaction_bytes_read,
            ),
            (
                "chronik_log_compaction_written_bytes",
                "Bytes written by compaction",
                &logs.compaction_bytes_written,
            ),
            (
                "chronik_log_appends_refused",
                "Appends that were queued and then taken back, because the disk was full or no file descriptor was free",
                &logs.appends_refused,
            ),
            (
                "chronik_log_holes_found",
                "Damaged parts of segments that were found",
                &logs.holes_found,
            ),
            (
                "chronik_log_replica_mismatches",
                "Ranges in which scrubbing found valid batches that differ from those of another replica",
                &logs.replica_mismatches,
            ),
            (
                "chronik_log_repair_bytes",
                "Bytes that repairs have copied from other replicas",
                &logs.repair_bytes,
            ),
            (
                "chronik_log_scrubbed_bytes",
                "Bytes of segments that scrubbing has checked",
                &logs.scrubbed_bytes,
            ),
        ];
        for (name, help, value) in counters {
            encode_counter(
                &mut encoder,
                (name, help),
                value.load(Ordering::Relaxed) as f64,
            )?;
        }
        Ok(())
    }
}

/// The sums over the WALs of all data directories.
pub(super) struct WalCollector(Arc<LogDirs>);

impl WalCollector {
    pub(super) fn new(logs: &Arc<LogDirs>) -> Self {
        Self(logs.clone())
    }
}

impl fmt::Debug for WalCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WalCollector")
    }
}

impl Collector for WalCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let opened = self.0.dirs().iter().filter_map(|dir| dir.logs());
        let stats: Vec<WalStats> = opened.map(|logs| logs.wal().stats()).collect();
        let sum = |value: &dyn Fn(&WalStats) -> u64| stats.iter().map(value).sum::<u64>();
        let encoder = &mut encoder;
        let counters = [
            (
                "chronik_wal_commits",
                "Commit rounds of the message WAL, each with one fsync of the journal",
                sum(&|it| it.rounds),
            ),
            (
                "chronik_wal_overlapping_commits",
                "Commit rounds that began while an earlier one was waiting for the disk",
                sum(&|it| it.overlapping_rounds),
            ),
            (
                "chronik_wal_inline_commits",
                "Commit rounds that ran on the thread that had received the records",
                sum(&|it| it.inline_rounds),
            ),
            (
                "chronik_wal_stalled_inline_commits",
                "Inline commits that took so long that another thread served the waiting connections",
                sum(&|it| it.stalled_inline_rounds),
            ),
            (
                "chronik_wal_appends",
                "Appends committed by the message WAL",
                sum(&|it| it.appends),
            ),
            (
                "chronik_wal_journal_bytes",
                "Bytes written to the journal, including padding",
                sum(&|it| it.journalled_bytes),
            ),
            (
                "chronik_wal_direct_sync_bytes",
                "Bytes synced in their segment instead of being written to the journal",
                sum(&|it| it.directly_synced_bytes),
            ),
            (
                "chronik_wal_refused_appends",
                "Times that the WAL began to refuse appends to a segment, because the disk was full or no file descriptor was free",
                sum(&|it| it.refused),
            ),
            (
                "chronik_wal_background_syncs",
                "Background passes that synced segments",
                sum(&|it| it.sync_passes),
            ),
            (
                "chronik_wal_urgent_background_syncs",
                "Background passes that were not paced, because the journal or open files ran low, or in a flood",
                sum(&|it| it.urgent_sync_passes),
            ),
            (
                "chronik_wal_paced_steps",
                "Steps of background I/O that took turns, because there were commits",
                sum(&|it| it.paced_steps),
            ),
        ];
        for (name, help, value) in counters {
            encode_counter(encoder, (name, help), value as f64)?;
        }
        let queue = (
            "chronik_wal_queue_bytes",
            "Bytes that wait to be committed by the message WAL",
        );
        encode_gauge(encoder, queue, sum(&|it| it.queue_bytes) as f64)?;
        let full = (
            "chronik_wal_disk_full",
            "1 while appends are rejected because the disk is full, otherwise 0",
        );
        let is_full = self.0.dirs().iter().any(|dir| dir.is_full());
        encode_gauge(encoder, full, f64::from(u8::from(is_full)))?;
        let short = (
            "chronik_wal_bandwidth_short",
            "1 while busy partitions bypass the journal because the disk is too slow to write their records twice, otherwise 0",
        );
        encode_gauge(
            encoder,
            short,
            f64::from(u8::from(stats.iter().any(|it| it.is_bandwidth_short))),
        )?;
        let fsyncs = (
            "chronik_wal_fsync_seconds",
            "Duration of a write and fsync of the journal, or of an fsync of a segment that bypasses it, in seconds",
        );
        encode_duration_histogram(
            encoder,
            fsyncs,
            &FSYNC_BUCKETS_US,
            &(0..=FSYNC_BUCKETS_US.len())
                .map(|bucket| sum(&|it| it.fsyncs[bucket]))
                .collect::<Vec<_>>(),
            sum(&|it| it.fsync_us),
        )
    }
}

pub(super) struct RaftCollector(Arc<RaftNode>);

impl RaftCollector {
    pub(super) fn new(raft: &Arc<RaftNode>) -> Self {
        Self(raft.clone())
    }
}

impl fmt::Debug for RaftCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RaftCollector")
    }
}

impl Collector for RaftCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let stats = self.0.stats();
        let encoder = &mut encoder;
        encode_gauge(
            encoder,
            ("chronik_raft_term", "Current Raft term"),
            stats.term() as f64,
        )?;
        let applied = (
            "chronik_raft_applied_index",
            "Index of the last Raft log entry that this node has applied",
        );
        encode_gauge(encoder, applied, stats.applied() as f64)?;
        encode_counter(
            encoder,
            (
                "chronik_raft_snapshots",
                "Snapshots of the metadata that this node has written",
            ),
            stats.snapshots() as f64,
        )?;
        encode_counter(
            encoder,
            (
                "kafka_controller_controllerstats_uncleanleaderelections",
                "Unclean elections of partition leaders while this node was the controller",
            ),
            stats.unclean_elections() as f64,
        )?;
        let commits = (
            "chronik_raft_commit_seconds",
            "Time from the proposal of a metadata command until it is applied, in seconds",
        );
        encode_duration_histogram(
            encoder,
            commits,
            &COMMIT_BUCKETS_US,
            &stats.commit_buckets(),
            stats.commit_us(),
        )
    }
}
