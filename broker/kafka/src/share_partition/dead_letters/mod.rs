//! The dead-letter queues of share groups (KIP-1191, rule dead-letters). The leader of a share
//! partition builds the dead letters, and the leader of the dead-letter topic's partition appends them.
//!
//! In reading order:
//! - [`DeadLetterWriter`] makes one attempt to write a batch, within the node's memory for them
//! - `topic`: which topics may take dead letters
//! - `batch`: what a dead letter contains
//! - `append` takes a batch to the log
//! - `service`: the calls of other nodes, and the reminders for leaders that no member fetches from

mod append;
mod batch;
mod service;
mod topic;

use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_config::check::CheckError;
use chronik_coordinator::CoordinatorContext;
use chronik_core::stream::{Partition, ReadRequest};
use chronik_protocol::ErrorCode;
use chronik_protocol::response_memory::MAX_READ_BYTES;
use chronik_remote::read::RemoteReader;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use self::batch::{BatchPlan, DamagedBatch, DeadLetterBatch, Originals};
pub use self::service::DeadLetterService;
use super::DeadLetterCounters;
use super::in_flight::ArchivingRecords;
use crate::common::errors::{ReadFailure, log_storage_error};
use crate::common::offload::OffloadPool;
use crate::common::partition_reads::{ChangeNotifier, PartitionRead, PartitionReader};

static NOT_COPIED: RateLimitedLog = RateLimitedLog::new("dead letters without a copy");
static DROPPED: RateLimitedLog = RateLimitedLog::new("dead letters that were not written");

/// The memory for the batches that a node has built, until they are committed. A larger batch takes
/// all of it.
const UNCOMMITTED_BYTES: usize = 8 << 20;
/// The limit of a batch, whatever its topic allows. It is the default limit of a client's request.
const MAX_BATCH_BYTES: usize = 100 << 20;
/// One builds a batch, and the other checks one that is appended.
const THREADS: usize = 2;
const MAX_HUNG_READS: usize = 8;
/// Each partition on a disk that hangs keeps the copies from other disks waiting for so long.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const ATTEMPT_TIMEOUT: Duration = Duration::from_mins(1);

/// Why dead letters were not written. The first field is the name of the dead-letter topic.
#[derive(Debug, thiserror::Error)]
pub(super) enum DeadLetterError {
    #[error(transparent)]
    InvalidName(#[from] CheckError),
    #[error(
        "the name {0} does not begin with errors.deadletterqueue.topic.name.prefix, which is {1:?}"
    )]
    WrongPrefix(Box<str>, String),
    #[error("only the schema registry writes to {0}")]
    KeptByRegistry(Box<str>),
    #[error("the topic {0} does not have errors.deadletterqueue.group.enable=true")]
    NotEnabled(Box<str>),
    #[error("the topic {0} does not exist")]
    Missing(Box<str>),
    #[error("the topic {0} can't be created: {1}")]
    NotCreated(Box<str>, String),
    #[error("partition {1} of {0} has no leader")]
    NoLeader(Box<str>, usize),
    #[error("the leader of {0} has not taken them: {1}")]
    NotAppended(Box<str>, String),
    #[error("the records to copy can't be read: {0}")]
    Unreadable(#[from] ReadFailure),
    #[error("the records to copy are damaged: {0}")]
    Damaged(#[from] DamagedBatch),
    #[error("this new leader does not know yet that the records to copy are committed")]
    NotCommitted,
    #[error("{0} has timed out")]
    TimedOut(&'static str),
}

/// Writes the dead letters of all share partitions of a node.
pub(super) struct DeadLetterWriter {
    node: CoordinatorContext,
    remote: Option<Arc<RemoteReader>>,
    threads: OffloadPool,
    /// Held from the read of the originals until their batch has its part of `uncommitted`.
    building: tokio::sync::Mutex<()>,
    /// The same for batches without copies, which therefore wait for no disk.
    building_headers: tokio::sync::Mutex<()>,
    /// One permit for each byte.
    uncommitted: Semaphore,
    counters: Mutex<DeadLetterCounters>,
}

impl DeadLetterWriter {
    pub(super) fn new(node: &CoordinatorContext, remote: Option<Arc<RemoteReader>>) -> Self {
        Self {
            node: node.clone(),
            remote,
            threads: OffloadPool::new(THREADS, MAX_HUNG_READS),
            building: tokio::sync::Mutex::default(),
            building_headers: tokio::sync::Mutex::default(),
            uncommitted: Semaphore::new(UNCOMMITTED_BYTES),
            counters: Mutex::default(),
        }
    }

    pub(super) fn counters(&self) -> DeadLetterCounters {
        *self.counters.lock()
    }

    /// Writes dead letters for at least the first of `records`, which are ordered and of `source`.
    /// Returns the offset below which they need none any more. After an error, they may be written or
    /// not.
    pub(super) async fn write(
        &self,
        group: &Arc<str>,
        source: &Arc<Partition>,
        records: &[ArchivingRecords],
    ) -> Result<i64, DeadLetterError> {
        // Boxed, so that the many share partitions without dead letters have small tasks.
        let attempt = Box::pin(timeout(
            ATTEMPT_TIMEOUT,
            self.attempt(group, source, records),
        ));
        let written = (attempt.await).unwrap_or(Err(DeadLetterError::TimedOut("the attempt")));
        written.inspect_err(|_| self.counters.lock().failures += 1)
    }

    async fn attempt(
        &self,
        group: &Arc<str>,
        source: &Arc<Partition>,
        records: &[ArchivingRecords],
    ) -> Result<i64, DeadLetterError> {
        let config = self.node.settings.group(&self.node.metadata.image(), group);
        let name = config.errors_deadletterqueue_topic_name.as_str();
        if name.is_empty() {
            self.count_dropped(group, source, records);
            return Ok(i64::MAX);
        }
        let destination = topic::find(&self.node, name, source.index()).await?;
        let mut plan = BatchPlan {
            group: Arc::clone(group),
            topic: Arc::clone(source.topic()),
            partition: source.index(),
            records: records.to_vec(),
            timestamp_ms: self.node.clock.wall_ms(),
            max_records: records.iter().map(count).sum::<u64>() as usize,
            max_bytes: destination.max_message_bytes.min(MAX_BATCH_BYTES),
        };
        let is_copy_wanted = config.errors_deadletterqueue_copy_record_enable;
        let mut copy_from = is_copy_wanted.then_some(source);
        loop {
            let (batch, _memory) = self.build(&plan, copy_from).await?;
            let appended = self.append(&destination, batch.bytes.clone()).await;
            let Err(refusal) = appended else {
                self.count_written(&plan, &batch, is_copy_wanted);
                return Ok(batch.end_offset);
            };
            // A topic can also refuse what it has compressed itself, or what exceeds a segment.
            let is_too_large = matches!(
                refusal.code,
                ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge
            );
            if is_too_large && batch.count > 1 {
                plan.max_records = batch.count / 2;
            } else if is_too_large && batch.without_copy.is_empty() {
                (plan.max_records, copy_from) = (1, None);
            } else {
                return Err(DeadLetterError::NotAppended(name.into(), refusal.message));
            }
        }
    }

    /// Returns a batch with its memory.
    async fn build(
        &self,
        plan: &BatchPlan,
        copy_from: Option<&Arc<Partition>>,
    ) -> Result<(DeadLetterBatch, SemaphorePermit<'_>), DeadLetterError> {
        let (_building, originals) = loop {
            let Some(source) = copy_from else {
                break (
                    self.building_headers.lock().await,
                    Originals::none(i64::MAX),
                );
            };
            let building = self.building.lock().await;
            let downloaded = Arc::new(ChangeNotifier::default());
            let read = timeout(READ_TIMEOUT, self.read(plan, source, &downloaded)).await;
            if let Some(originals) = read.unwrap_or(Err(DeadLetterError::TimedOut("the read")))? {
                break (building, originals);
            }
            drop(building);
            downloaded.notified().await;
        };
        let plan = plan.clone();
        let batch = self.threads.run(move || plan.build(&originals)).await?;
        let bytes = batch.bytes.len().min(UNCOMMITTED_BYTES);
        let memory = self.uncommitted.acquire_many(bytes as u32).await;
        Ok((batch, memory.expect("the semaphore is never closed")))
    }

    /// Reads from the first record of the plan on. `None` if that has to be downloaded first.
    async fn read(
        &self,
        plan: &BatchPlan,
        source: &Arc<Partition>,
        downloaded: &Arc<ChangeNotifier>,
    ) -> Result<Option<Originals>, DeadLetterError> {
        let (from, offsets) = (plan.records[0].first_offset, source.offsets());
        if from < offsets.log_start.get() {
            return Ok(Some(Originals::none(offsets.log_start.get())));
        }
        if from >= offsets.log_end.get() {
            // An unclean election has lost them.
            return Ok(Some(Originals::none(i64::MAX)));
        }
        let high_watermark = offsets.high_watermark;
        if from >= high_watermark.get() {
            return Err(DeadLetterError::NotCommitted);
        }
        let request = ReadRequest {
            offsets,
            from,
            max_bytes: if plan.max_records == 1 {
                1
            } else {
                MAX_READ_BYTES
            },
            at_least_one: true,
            read_committed: false,
            may_block: false,
            min_region_bytes: None,
        };
        let reader = PartitionReader::with(&self.threads, self.remote.as_deref());
        let read = reader.read(source, request).await;
        match read.inspect_err(|error| log_storage_error(source, error))? {
            PartitionRead::Batches(read) => Ok(Some(Originals {
                data: read.data,
                end_offset: read.end.unwrap_or(high_watermark).get().max(from + 1),
                max_decompressed_bytes: source.log().config().decompressed_size_limit(),
            })),
            PartitionRead::Downloading(offset) => {
                reader.when_downloaded(source, offset, downloaded);
                Ok(None)
            }
        }
    }

    fn count_written(&self, plan: &BatchPlan, batch: &DeadLetterBatch, is_copy_wanted: bool) {
        let missing: &[i64] = if is_copy_wanted {
            &batch.without_copy
        } else {
            &[]
        };
        {
            let mut counters = self.counters.lock();
            counters.written += (batch.count - missing.len()) as u64;
            counters.without_copy += missing.len() as u64;
        }
        if let Some(first_offset) = missing.first()
            && let Some(line) = NOT_COPIED.line()
        {
            let (group, topic, partition) = (&plan.group, &plan.topic, plan.partition);
            tracing::warn!(?group, %topic, %partition, first_offset, records = missing.len(), left_out = line.left_out(), "dead letters have only headers, because their records are deleted or too large");
        }
    }

    fn count_dropped(&self, group: &str, source: &Partition, records: &[ArchivingRecords]) {
        let (first_offset, records) = (
            records[0].first_offset,
            records.iter().map(count).sum::<u64>(),
        );
        self.counters.lock().dropped += records;
        if let Some(line) = DROPPED.line() {
            let (topic, partition) = (source.topic(), source.index());
            tracing::warn!(?group, %topic, %partition, first_offset, records, left_out = line.left_out(), "records get no dead letters, because their share group no longer has a dead-letter topic");
        }
    }
}

fn count(records: &ArchivingRecords) -> u64 {
    (records.last_offset - records.first_offset + 1) as u64
}
