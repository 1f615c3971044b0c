//! [`Log`]: the log of one partition on this node.
//!
//! The lock of its [`LogState`] is short: appends and reads take it, and no I/O happens while it is
//! held. The lock of its [`MaintenanceState`] is held by everything that changes files other than
//! by appending.

mod append;
mod capture;
mod damage;
mod discarded;
mod flush;
mod follow;
mod local_retention;
mod lookup;
mod metadata_file;
mod mirror;
mod read;
mod read_ahead;
mod region;
mod remote;
mod restart;
mod retention;
mod retry;
mod scrub;
mod stale_records;
mod takeover;
mod truncate;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use chronik_base::ids::{LeaderEpoch, Offset, TopicPartition};
pub use lookup::find_record;
pub(crate) use metadata_file::PartitionMetadataFile;
pub use mirror::MirrorAppend;
use parking_lot::{Mutex, MutexGuard, RwLock};
pub use remote::LogPin;
pub use restart::LocalStart;
pub use stale_records::OtherHistory;

use super::broker_topic_stats::{BrokerTopicMetrics, ClientBytes, TopicCounter};
use super::config::{LogConfig, SchemaValidation};
use super::context::{LogContext, LogCounters};
use super::deletion::StartReason;
use super::error::ReadError;
use super::health::EndState;
use super::leader_epochs::LeaderEpochCache;
use super::read_ahead::ReadStreams;
use super::segment::{Segment, SegmentFile, SegmentListener, SegmentListenerCell, total_size};
use super::state::{AppendSize, LogState, MaintenanceState, PurgeState};
use super::types::{AppendObserver, LogListener, LogOffsets, ProducerState};
use crate::wal::{Admission, WalFile};

/// The log of a partition (Kafka: `UnifiedLog`). All methods may be called from any thread.
pub struct Log {
    id: TopicPartition,
    topic: Arc<str>,
    topic_metrics: Arc<BrokerTopicMetrics>,
    client_bytes: Arc<ClientBytes>,
    /// `topic-partition`, for messages.
    name: Box<str>,
    folder: PathBuf,
    context: Arc<LogContext>,
    config: ArcSwap<LogConfig>,
    state: Mutex<LogState>,
    metadata_file: PartitionMetadataFile,
    listener: RwLock<Option<Weak<dyn LogListener>>>,
    segment_listener: Arc<SegmentListenerCell>,
    maintenance: Mutex<MaintenanceState>,
    /// Number of callers that wait for the `maintenance` lock, and that a compaction must not
    /// delay. A running compaction ends when it sees one.
    urgent_waiters: AtomicUsize,
    /// Number of [`LogPin`]s.
    pins: AtomicUsize,
    /// See [`Self::set_last_copy`].
    is_last_copy: AtomicBool,
    /// Never held while the disk is used.
    read_streams: Mutex<ReadStreams>,
    /// Sums up the damage of the segments, so that asking takes no lock.
    is_damaged: AtomicBool,
    is_unrepairable: AtomicBool,
    end_state: Mutex<EndState>,
    weak_self: Weak<Self>,
}

/// What a [`Log`] is made of after recovery.
pub(crate) struct LogParts {
    pub state: LogState,
    pub maintenance: MaintenanceState,
    pub metadata_file: PartitionMetadataFile,
    /// The cell that all files of the log report to.
    pub segment_listener: Arc<SegmentListenerCell>,
}

impl Log {
    pub(in crate::log) fn new(
        context: Arc<LogContext>,
        topic: &str,
        id: TopicPartition,
        folder: PathBuf,
        config: Arc<LogConfig>,
        parts: LogParts,
    ) -> Arc<Self> {
        let end_state = *context.end_state.lock();
        let holes = parts.state.segments().iter().flat_map(Segment::holes);
        LogCounters::add(&context.counters.holes_found, holes.count() as u64);
        let name = format!("{topic}-{}", id.partition);
        let state = (parts.state.named(&name))
            .limited_by(context.producer_limit(), context.evicted_batches());
        let log = Arc::new_cyclic(|weak_self| Self {
            id,
            topic: topic.into(),
            topic_metrics: context.topic_stats.topic(topic),
            client_bytes: Arc::default(),
            name: name.as_str().into(),
            folder,
            context,
            config: ArcSwap::new(config),
            state: Mutex::new(state),
            metadata_file: parts.metadata_file,
            listener: RwLock::new(None),
            segment_listener: Arc::clone(&parts.segment_listener),
            maintenance: Mutex::new(parts.maintenance),
            urgent_waiters: AtomicUsize::new(0),
            pins: AtomicUsize::new(0),
            is_last_copy: AtomicBool::default(),
            read_streams: Mutex::default(),
            is_damaged: AtomicBool::default(),
            is_unrepairable: AtomicBool::default(),
            end_state: Mutex::default(),
            weak_self: weak_self.clone(),
        });
        let weak: Weak<Self> = Arc::downgrade(&log);
        parts
            .segment_listener
            .set(weak as Weak<dyn SegmentListener>);
        log.update_damage();
        log.set_end_state(if log.is_damaged() {
            end_state.max(EndState::Unverified)
        } else {
            end_state
        });
        log
    }

    pub fn id(&self) -> TopicPartition {
        self.id
    }

    /// The topic's name.
    pub fn topic(&self) -> &Arc<str> {
        &self.topic
    }

    /// The counters of the topic's traffic on this node.
    pub fn topic_metrics(&self) -> &Arc<BrokerTopicMetrics> {
        &self.topic_metrics
    }

    pub(crate) fn client_bytes(&self) -> &Arc<ClientBytes> {
        &self.client_bytes
    }

    /// Counts bytes that are sent to a consumer, for the topic's metrics and for balancing.
    pub fn count_bytes_out(&self, bytes: u64) {
        self.topic_metrics.add(TopicCounter::BytesOut, bytes);
        self.client_bytes.add_out(bytes);
    }

    /// `topic-partition`, for messages.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(in crate::log) fn context(&self) -> &Arc<LogContext> {
        &self.context
    }

    /// Whether the log's data directory has failed or stalled.
    pub fn is_offline(&self) -> bool {
        self.context.status.is_offline()
    }

    /// Resolves once the log's data directory is offline.
    pub async fn until_offline(&self) {
        self.context.status.offline().await;
    }

    /// Waits until the WAL of the log's data directory has room for `bytes`, or until the directory
    /// is offline. The append is refused then.
    pub async fn admit(&self, bytes: usize) -> Admission {
        tokio::select! {
            biased;
            admission = self.context.wal.admit(bytes) => admission,
            () = self.context.status.offline() => Admission::unbounded(),
        }
    }

    /// Like [`Self::admit`], for a follower's append that no acknowledgement to a client waits for.
    pub async fn admit_catch_up(&self, bytes: usize) -> Admission {
        tokio::select! {
            biased;
            admission = self.context.wal.admit_catch_up(bytes) => admission,
            () = self.context.status.offline() => Admission::unbounded(),
        }
    }

    /// Locks the state. No I/O may happen while the lock is held.
    pub(crate) fn state(&self) -> MutexGuard<'_, LogState> {
        self.state.lock()
    }

    /// Sets the listener for the log's progress. It replaces the previous one.
    pub fn set_listener(&self, listener: Weak<dyn LogListener>) {
        *self.listener.write() = Some(listener);
    }

    fn listener(&self) -> Option<Arc<dyn LogListener>> {
        self.listener.read().as_ref().and_then(Weak::upgrade)
    }

    /// Sets or removes the observer of appends.
    pub fn set_append_observer(&self, observer: Option<Arc<dyn AppendObserver>>) {
        self.state.lock().set_observer(observer);
    }

    pub fn set_config(&self, config: Arc<LogConfig>) {
        if config.cleanup_policy.compact {
            self.state.lock().purge_mut().assume_compacted();
        }
        self.config.store(config);
        self.forget_remote_records_unless_tiered(&mut self.state.lock());
    }

    pub fn config(&self) -> Arc<LogConfig> {
        self.config.load_full()
    }

    /// Cheaper than [`Self::config`], because Produce asks for each batch.
    pub fn schema_validation(&self) -> Option<Arc<SchemaValidation>> {
        self.config.load().schema_validation.clone()
    }

    pub fn offsets(&self) -> LogOffsets {
        self.state.lock().offsets()
    }

    /// The offsets, and the leader epoch of the last batch at the same moment.
    pub(crate) fn offsets_and_last_epoch(&self) -> (LogOffsets, Option<LeaderEpoch>) {
        let state = self.state.lock();
        let offsets = state.offsets();
        let last = Offset::try_from(offsets.log_end.get() - 1).ok();
        (offsets, last.and_then(|last| state.epochs().epoch_at(last)))
    }

    /// Moves the high watermark forward, but not past the last durable record.
    pub fn advance_high_watermark(&self, to: Offset) {
        self.state.lock().advance_high_watermark(to);
    }

    /// Reads or changes what followers need of the tombstones and markers, under the log's lock.
    pub fn with_purge_state<T>(&self, work: impl FnOnce(&mut PurgeState) -> T) -> T {
        work(self.state.lock().purge_mut())
    }

    /// The leader epochs that begin below `end`.
    pub fn epochs_below(&self, end: Offset) -> LeaderEpochCache {
        self.state.lock().epochs().below(end)
    }

    /// The leader epoch of a record.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let state = self.state.lock();
        if offset < state.log_end() {
            state.epochs().epoch_at(offset)
        } else {
            None
        }
    }

    /// The largest known epoch that is not newer than `epoch`, and its end offset (KIP-101,
    /// KIP-279). `None` if there is no such epoch.
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let state = self.state.lock();
        state.epochs().end_offset_for(epoch, state.log_end())
    }

    /// Records that this broker leads from the log's end on. Appends in older epochs are refused
    /// from now on.
    pub fn begin_epoch(&self, epoch: LeaderEpoch) {
        self.state.lock().begin_epoch(epoch);
    }

    /// Moves the log start to `to`, which may be at most the high watermark (DeleteRecords). A
    /// background task removes segments that are below it. Returns the log start.
    pub fn delete_records(&self, to: Offset) -> Result<Offset, ReadError> {
        let mut state = self.state.lock();
        if state.is_closed() {
            return Err(ReadError::Closed);
        }
        if to > state.high_watermark() {
            return Err(ReadError::OutOfRange {
                offset: to.get(),
                start: state.log_start(),
                end: state.high_watermark(),
            });
        }
        state.advance_log_start(to, StartReason::DeleteRecords);
        Ok(state.log_start())
    }

    /// The size of the segments on this disk.
    pub fn size_bytes(&self) -> u64 {
        let state = self.state.lock();
        total_size(state.segments())
    }

    #[cfg(test)]
    pub(in crate::log) fn segment_count(&self) -> usize {
        self.state.lock().segments().len()
    }

    /// The state of the partition's producers, by producer id.
    pub fn producers(&self) -> Vec<ProducerState> {
        self.state.lock().producers().describe()
    }

    /// Whether a transaction is open, or its marker is not committed yet.
    pub(crate) fn has_unstable_transaction(&self) -> bool {
        let state = self.state.lock();
        let first = state.producers().first_unstable(state.high_watermark());
        first.is_some()
    }

    /// Whether a transaction is open that has got no batch for longer than `limit`. The time is
    /// counted from the first retention check after the batch.
    pub fn has_late_transaction(&self, limit: Duration) -> bool {
        let since = self.state.lock().producers().open_and_idle_since();
        let now_ms = self.context.monotonic_ms();
        since.is_some_and(|ms| now_ms.saturating_sub(ms) > limit.as_millis() as i64)
    }

    /// Locks the maintenance state. Blocks, for as long as a compaction takes.
    pub(crate) fn lock_maintenance(&self) -> MutexGuard<'_, MaintenanceState> {
        self.maintenance.lock()
    }

    /// Like `lock_maintenance`, but ends a running compaction, so that the lock is soon free.
    pub(crate) fn lock_maintenance_urgently(&self) -> MutexGuard<'_, MaintenanceState> {
        self.urgent_waiters.fetch_add(1, Ordering::AcqRel);
        self.context.shutdown.recheck_sleepers();
        let maintenance = self.maintenance.lock();
        self.urgent_waiters.fetch_sub(1, Ordering::AcqRel);
        maintenance
    }

    #[cfg(test)]
    pub(crate) fn is_in_maintenance(&self) -> bool {
        self.maintenance.is_locked()
    }

    /// Whether a running compaction must end, because its log is needed for something else.
    pub(crate) fn is_needed_urgently(&self) -> bool {
        self.urgent_waiters.load(Ordering::Acquire) != 0
            || self.pins.load(Ordering::Acquire) != 0
            || self.state.lock().is_closed()
    }

    /// Adds a new segment if an append does not fit into the active one.
    fn roll_if_needed(&self, state: &mut LogState, append: AppendSize, config: &LogConfig) {
        if state.needs_roll(append, config.segment_bytes, self.max_segment_ms(config)) {
            self.roll(state);
        }
    }

    /// The age at which the active segment is sealed. It is shorter by a part of
    /// `segment.jitter.ms` that differs between logs, so that not all begin a new segment at once.
    fn max_segment_ms(&self, config: &LogConfig) -> i64 {
        let max_segment_ms = config.max_segment_ms();
        let max_jitter_ms = config.segment_jitter_ms.min(max_segment_ms);
        if max_jitter_ms <= 0 {
            return max_segment_ms;
        }
        let mut hasher = DefaultHasher::new();
        self.id.hash(&mut hasher);
        max_segment_ms - (hasher.finish() % max_jitter_ms as u64) as i64
    }

    /// Adds a new segment at the log's end.
    pub(in crate::log) fn roll(&self, state: &mut LogState) {
        state.roll(
            self.new_segment_file(state.log_end()),
            self.context.clock.wall_ms(),
        );
        if self.config.load().tiering.is_tiered {
            state.keep_base_producers();
        }
        LogCounters::add(&self.context.counters.segments_rolled, 1);
    }

    fn new_segment_file(&self, base: Offset) -> Arc<SegmentFile> {
        SegmentFile::create(
            &self.context.wal,
            &self.folder,
            base,
            Arc::clone(&self.segment_listener),
        )
    }

    /// Opens a compacted segment, whose file may still have its swap name.
    pub(crate) fn open_segment_file(&self, path: PathBuf, base: Offset) -> Arc<SegmentFile> {
        SegmentFile::open_at(
            &self.context.wal,
            path,
            base,
            Arc::clone(&self.segment_listener),
        )
    }

    /// Replaces neighbouring segments with a compacted one, which lacks tombstones or markers below
    /// `purged_end`. No read can see the segment before the purge is known.
    pub(crate) fn replace_segments(
        &self,
        replaced: &[Offset],
        compacted: Segment,
        purged_end: Option<Offset>,
    ) {
        let mut state = self.state.lock();
        if let Some(end) = purged_end {
            state.purge_mut().record_purge(end);
        }
        if !state.is_closed() {
            state.replace_segments(replaced, compacted);
        }
    }

    /// All files that are written through the WAL.
    pub(crate) fn wal_files(&self) -> Vec<Arc<WalFile>> {
        let state = self.state.lock();
        let segments = state.segments().iter().map(Segment::file);
        segments
            .chain(state.orphans())
            .map(|file| file.wal_file())
            .chain([self.metadata_file.wal_file()])
            .cloned()
            .collect()
    }
}
