//! Tests of whole logs on a simulated disk. This file has what they share.

mod background;
mod basics;
mod checkpoint_cost;
mod checkpoints;
mod cleaner;
mod clocks;
mod compaction;
mod compaction_passes;
mod deletion;
mod dirs;
mod discarded;
mod follower;
mod full_disk;
mod leftovers;
mod local_start;
mod local_start_model;
mod mirror;
mod mirror_model;
mod model;
mod older_versions;
mod producer_limit;
mod producer_model;
mod producers;
mod purge;
mod read_ahead;
mod record_age;
mod recovery;
mod regions;
mod retries;
mod scrubber;
mod takeover;
mod transaction_model;
mod transactions;
mod unsynced;
mod uploads;
mod validation;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{
    LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicId, TopicPartition,
};
use chronik_base::io::clock::Clock;
use chronik_base::io::disk::sim::SimDisk;
use chronik_base::record::batch::BatchHeader;
use chronik_base::record::records::Records;
use chronik_base::record::{BatchBuilder, Compression, TransactionVersion};

use super::compaction::compact_log;
use super::{
    AppendError, AppendOrigin, CleanupPolicy, FetchIsolation, LocalStart, Log, LogAppendInfo,
    LogAppendRequest, LogConfig, LogError, LogManager, LogManagerOptions, LogReadRequest,
    Offloadable, ReadBatches, ReadError, RemoteBounds, RemotePolicy, RemovalReason, StartReason,
    TieringConfig, TruncationReason, Verification,
};
use crate::wal::{Admission, Durability, GroupCommitWal, WalError, WalOptions};

/// The time at the start of a test, ms.
pub(super) const START_MS: i64 = 1_000_000;

/// A clock that moves only when a test calls `advance`.
pub(super) struct TestClock {
    wall_ms: AtomicI64,
    /// The wall time at which the monotonic clock was 0.
    origin_ms: i64,
    pub(super) is_expiry_suspended: AtomicBool,
    /// How far the time for expiry is behind the wall clock.
    pub(super) expiry_lag_ms: AtomicI64,
}

impl TestClock {
    pub(super) fn advance(&self, ms: i64) {
        self.wall_ms.fetch_add(ms, Ordering::Relaxed);
    }
}

impl Clock for TestClock {
    fn wall_ms(&self) -> i64 {
        self.wall_ms.load(Ordering::Relaxed)
    }

    fn expiry_ms(&self) -> Option<i64> {
        let now_ms = self.wall_ms() - self.expiry_lag_ms.load(Ordering::Relaxed);
        (!self.is_expiry_suspended.load(Ordering::Relaxed)).then_some(now_ms)
    }

    fn monotonic(&self) -> Duration {
        Duration::from_millis((self.wall_ms() - self.origin_ms) as u64)
    }
}

/// A running node.
pub(super) struct Node {
    pub disk: SimDisk,
    pub wal: Arc<GroupCommitWal>,
    pub manager: Arc<LogManager>,
    pub clock: Arc<TestClock>,
}

const EIO: i32 = 5;

pub(super) fn wal_options() -> WalOptions {
    WalOptions {
        journal_file_bytes: 1 << 16,
        journal_files: 3,
        queue_bytes: 1 << 22,
        direct_sync_bytes: 1 << 14,
        writeback_bytes: 1 << 10,
        deferred_bytes: 64 << 10,
        reserve_bytes: 0,
        open_files: 16,
        durability: Durability::Fsync,
        inline_commit_time: Duration::ZERO,
        round_threads: 1,
        was_clean_shutdown: false,
    }
}

pub(super) fn manager_options() -> LogManagerOptions {
    LogManagerOptions {
        retention_check_interval_ms: 0,
        cleaner_backoff_ms: 0,
        cleaner_dedupe_bytes: 1 << 20,
        cleaner_threads: 1,
        recovery_threads: 8,
        read_ahead_bytes: 64 << 20,
        is_internal_topic: crate::metadata::topic_names::is_internal,
        cleaner_io_bytes_per_second: None,
        producer_id_expiration_ms: 86_400_000,
        max_producer_states: u64::MAX,
        producer_eviction_idle_ms: u64::MAX,
    }
}

impl Node {
    pub(super) fn start(disk: SimDisk) -> Self {
        Self::try_start(disk, false).expect("starts")
    }

    pub(super) fn try_start(disk: SimDisk, clean: bool) -> Result<Self, String> {
        Self::start_with(disk, clean, wal_options())
    }

    pub(super) fn start_with(
        disk: SimDisk,
        clean: bool,
        options: WalOptions,
    ) -> Result<Self, String> {
        Self::start_at(disk, clean, options, START_MS)
    }

    pub(super) fn start_at(
        disk: SimDisk,
        clean: bool,
        options: WalOptions,
        now_ms: i64,
    ) -> Result<Self, String> {
        Self::start_with_all(disk, clean, (options, manager_options()), now_ms)
    }

    pub(super) fn start_with_all(
        disk: SimDisk,
        clean: bool,
        (options, manager_options): (WalOptions, LogManagerOptions),
        now_ms: i64,
    ) -> Result<Self, String> {
        let clock = Arc::new(TestClock {
            wall_ms: AtomicI64::new(now_ms),
            origin_ms: now_ms - START_MS,
            is_expiry_suspended: AtomicBool::default(),
            expiry_lag_ms: AtomicI64::default(),
        });
        let disk = disk.with_clock(Some(Arc::clone(&clock) as _));
        let io: Arc<dyn chronik_base::io::disk::Disk> = Arc::new(disk.clone());
        let folder = PathBuf::from("data/wal/__commit");
        let wal = GroupCommitWal::open_with(
            Arc::clone(&io),
            folder,
            options,
            crate::wal::WalRunMode::Threads,
            Box::new(|_| {}),
        )
        .map_err(|error| error.to_string())?;
        let data = PathBuf::from("data");
        let manager = LogManager::open(
            io,
            data,
            Arc::clone(&wal),
            Arc::clone(&clock) as _,
            manager_options,
            clean,
            Arc::default(),
        )
        .map_err(|error| error.to_string())?;
        Ok(Self {
            disk,
            wal,
            manager,
            clock,
        })
    }

    pub(super) fn log(&self, config: LogConfig) -> Arc<Log> {
        self.manager
            .open_or_create("topic", id(1, 0), Arc::new(config))
            .expect("made")
    }

    pub(super) fn use_format(&self, number: u32) {
        self.manager.raise_format(number);
        self.manager.set_has_topic_settings();
    }

    pub(super) fn set_remote_policy(&self, policy: RemotePolicy) {
        *self.manager.context().status.node.remote_policy.lock() = policy;
    }

    /// Does all background work once.
    pub(super) fn maintain(&self) {
        self.manager.maintain().expect("maintained");
        self.manager.compact_due().expect("compacted");
    }

    /// The same node after a power loss.
    pub(super) fn crash(self, seed: u64) -> Self {
        let disk = self.disk.crash(seed);
        Self::start(disk)
    }

    /// The same node after a clean shutdown.
    pub(super) fn restart(self) -> Self {
        self.manager.close().expect("closed");
        self.wal.shutdown().expect("shut down");
        let disk = self.disk.kill();
        Self::try_start(disk, true).expect("starts")
    }
}

pub(super) fn id(topic: u8, partition: i32) -> TopicPartition {
    let topic = TopicId::from_bytes([topic; 16]).expect("not zero");
    TopicPartition {
        topic,
        partition: PartitionIndex::new(partition),
    }
}

/// Settings with small segments, so that a test needs few records for several of them.
pub(super) fn small_segments() -> LogConfig {
    LogConfig {
        segment_bytes: 2000,
        index_interval_bytes: 100,
        file_delete_delay_ms: 0,
        ..LogConfig::default()
    }
}

/// Settings of a compacted topic.
pub(super) fn compacted() -> LogConfig {
    LogConfig {
        cleanup_policy: CleanupPolicy {
            delete: false,
            compact: true,
        },
        ..small_segments()
    }
}

/// Settings of a tiered topic whose sealed segments may leave the disk once they are uploaded.
pub(super) fn tiered() -> LogConfig {
    LogConfig {
        segment_bytes: 500,
        tiering: TieringConfig {
            is_tiered: true,
            local_retention_bytes: Some(1),
            ..TieringConfig::default()
        },
        ..small_segments()
    }
}

/// The policy of a node that owns its store, and backs all topics up.
pub(super) fn owner() -> RemotePolicy {
    RemotePolicy {
        may_remove: true,
        is_backed_up: |_| true,
        ..RemotePolicy::default()
    }
}

/// Tells the log that the records below `end` are uploaded.
pub(super) fn upload_to(log: &Log, end: i64) {
    log.set_remote_bounds(Some(RemoteBounds {
        log_start: Offset::FIRST,
        end: offset(end),
        last_epoch: None,
    }));
}

pub(super) fn batch(values: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    for value in values {
        builder.push(
            START_MS,
            Some(b"k"),
            Some(value.as_bytes()),
            std::iter::empty(),
        );
    }
    builder.build()
}

/// A batch of one record, from an idempotent producer.
pub(super) fn idempotent_batch(sequence: i32) -> Bytes {
    let builder = BatchBuilder::new(Compression::None).idempotent(
        ProducerId::new(7),
        ProducerEpoch::FIRST,
        sequence,
    );
    builder.record(START_MS, None, Some(b"x")).build()
}

pub(super) fn append(log: &Log, records: Bytes, epoch: i32) -> Result<LogAppendInfo, AppendError> {
    let origin = match BatchHeader::read(&records) {
        Ok(header) if header.is_transactional() => AppendOrigin::TransactionalClient {
            verification: Verification::Disabled,
            version: TransactionVersion::V1,
        },
        _ => AppendOrigin::Client,
    };
    append_from(origin, log, records, epoch)
}

pub(super) fn append_from(
    origin: AppendOrigin,
    log: &Log,
    records: Bytes,
    epoch: i32,
) -> Result<LogAppendInfo, AppendError> {
    log.append(
        LogAppendRequest {
            records,
            leader_epoch: LeaderEpoch::new(epoch),
            origin,
            admission: Admission::unbounded(),
            may_block: true,
        },
        None,
    )
    .map(Offloadable::expect_done)
}

/// Reads at least one batch, as a consumer does.
pub(super) fn read(
    log: &Log,
    from: Offset,
    upto: Offset,
    max_bytes: usize,
) -> Result<ReadBatches, ReadError> {
    log.read(LogReadRequest {
        from,
        upto,
        max_bytes,
        at_least_one: true,
        isolation: FetchIsolation::HighWatermark,
        may_block: true,
        min_region_bytes: None,
    })
}

pub(super) fn compact(log: &Log, io_bytes_per_second: Option<u64>) -> Result<(), LogError> {
    log.context().set_compaction_rate(io_bytes_per_second);
    compact_log(log, Some(START_MS), START_MS, 1 << 20).map(drop)
}

/// Appends and waits until it is durable and committed.
pub(super) fn append_flushed(node: &Node, log: &Log, records: Bytes) -> LogAppendInfo {
    let appended = append(log, records, 0).expect("appended");
    node.wal.sync_all().expect("synced");
    log.advance_high_watermark(log.offsets().flushed_end);
    appended
}

/// A record as a consumer reads it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ReadRecord {
    pub offset: i64,
    pub epoch: i32,
    pub key: Option<String>,
    pub value: Option<String>,
}

/// Reads all records from the log start on, in small pieces.
pub(super) fn read_all(log: &Log) -> Vec<ReadRecord> {
    let offsets = log.offsets();
    let mut seen = Vec::new();
    let mut from = offsets.log_start;
    while from < offsets.flushed_end {
        let read = read(log, from, offsets.flushed_end, 300).expect("readable");
        if read.data.is_empty() {
            break;
        }
        for bytes in read.data {
            let mut left = &bytes[..];
            while !left.is_empty() {
                let header = BatchHeader::read_stored(left).expect("a whole batch");
                seen.extend(
                    records_of(&header, &left[..header.size()])
                        .into_iter()
                        .filter(|it| it.offset >= from.get()),
                );
                from = header.end();
                left = &left[header.size()..];
            }
        }
    }
    seen
}

fn records_of(header: &BatchHeader, bytes: &[u8]) -> Vec<ReadRecord> {
    let mut unpacked = Vec::new();
    let payload = &bytes[chronik_base::record::batch::HEADER_BYTES..];
    chronik_base::record::compression::decompress(
        header.compression(),
        payload,
        1 << 20,
        &mut unpacked,
    )
    .expect("unpacks");
    let text =
        |field: Option<&[u8]>| field.map(|field| String::from_utf8_lossy(field).into_owned());
    Records::new(&unpacked, header.count)
        .map(|record| {
            let record = record.expect("well formed");
            ReadRecord {
                offset: header.base_offset + i64::from(record.offset_delta),
                epoch: header.leader_epoch,
                key: text(record.key),
                value: text(record.value),
            }
        })
        .collect()
}

pub(super) fn values(log: &Log) -> Vec<String> {
    read_all(log)
        .into_iter()
        .map(|seen| seen.value.unwrap_or_default())
        .collect()
}

pub(super) fn offset(offset: i64) -> Offset {
    Offset::new(offset)
}

pub(super) fn folder() -> &'static Path {
    Path::new("data/wal/topic/0")
}
