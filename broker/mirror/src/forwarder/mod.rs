//! Passes the batches of producers on to a mirror's source (mirroring rule 23).
//!
//! `rules` decides which batches may be forwarded, and what the source's errors mean for their
//! producers. Each mirror has a `sender` while it has batches, which keeps them in a `queue` for each
//! partition. A batch is acknowledged when the fetcher has brought it back, and it is committed here.

mod queue;
mod route;
mod rules;
mod sender;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::Offset;
use chronik_base::io::backoff::Backoff;
use chronik_base::io::propagate_panic;
use chronik_base::record::batch::BatchHeader;
use chronik_core::metadata::mirror::Takeover;
#[cfg(any(test, feature = "testing"))]
use chronik_core::planted_bugs::{PlantedBug, is_planted};
use chronik_core::stream::Partition;
use chronik_protocol::ErrorCode;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use self::queue::Batch;
use self::sender::{Sender, Submission};
use crate::MirrorContext;
use crate::fetcher::local_batch;

/// What a batch counts for in the queue besides its bytes.
const BATCH_OVERHEAD_BYTES: usize = 512;

#[derive(Debug, Clone)]
pub struct ForwarderOptions {
    /// The most bytes that wait for the sources of a node. Producers of more are told to retry.
    pub queue_bytes: usize,
    /// A request takes no further batch once it has this size.
    pub request_bytes: usize,
    /// The most requests to one broker that have no response yet.
    pub max_in_flight: usize,
    /// The time limit of connecting, and of a request to the source.
    pub request_timeout: Duration,
    /// A batch waits no longer for its acknowledgement, whatever its producer allows.
    pub max_timeout: Duration,
    /// How long a lookup of the leaders waits for one broker before it asks another.
    pub metadata_timeout: Duration,
    /// How often the leaders are looked up while batches wait.
    pub metadata_interval: Duration,
    pub backoff: Backoff,
    /// After this time without a batch, the connections are closed.
    pub idle_timeout: Duration,
}

impl Default for ForwarderOptions {
    fn default() -> Self {
        Self {
            queue_bytes: 32 << 20,
            request_bytes: 4 << 20,
            max_in_flight: 5,
            request_timeout: Duration::from_secs(20),
            max_timeout: Duration::from_mins(1),
            metadata_timeout: Duration::from_secs(2),
            metadata_interval: Duration::from_secs(3),
            backoff: Backoff {
                min: Duration::from_millis(50),
                max: Duration::from_millis(500),
            },
            idle_timeout: Duration::from_mins(1),
        }
    }
}

/// A batch that the source has appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ForwardedBatch {
    pub base_offset: Offset,
    /// `None` unless the source has set the timestamps.
    pub log_append_time_ms: Option<i64>,
}

/// The error for a batch that was not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForwardError {
    pub code: ErrorCode,
    pub message: String,
}

/// Counts since the node started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ForwarderTotals {
    /// Of the batches that the sources have appended.
    pub bytes: u64,
    pub records: u64,
    /// The batches whose producers got an error, which they may have retried.
    pub errors: u64,
}

/// What the senders of a node share.
struct Shared {
    context: MirrorContext,
    options: ForwarderOptions,
    /// The way to each mirror's sender. `Forwarder::room` limits what is on it.
    senders: Mutex<BTreeMap<Arc<str>, mpsc::UnboundedSender<Submission>>>,
    totals: Mutex<ForwarderTotals>,
}

pub struct Forwarder {
    shared: Arc<Shared>,
    /// A permit for each byte that may be queued.
    room: Arc<Semaphore>,
    /// The senders end with the forwarder.
    tasks: Mutex<JoinSet<()>>,
}

/// A queued batch, as its producer waits for it.
struct PendingBatch {
    header: BatchHeader,
    /// How the partition was before the batch was sent.
    log_end: Offset,
    takeover: Option<Takeover>,
    appended: oneshot::Receiver<Result<ForwardedBatch, ForwardError>>,
}

impl Forwarder {
    pub fn new(context: MirrorContext, options: ForwarderOptions) -> Arc<Self> {
        Arc::new(Self {
            room: Arc::new(Semaphore::new(options.queue_bytes)),
            shared: Arc::new(Shared {
                context,
                options,
                senders: Mutex::default(),
                totals: Mutex::default(),
            }),
            tasks: Mutex::default(),
        })
    }

    /// Queues one batch before it returns, so batches keep the order of the calls. The batch is sent
    /// even if the result is dropped.
    pub fn forward(
        &self,
        partition: Arc<Partition>,
        records: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<ForwardedBatch, ForwardError>> {
        let shared = Arc::clone(&self.shared);
        let deadline = Instant::now() + timeout.min(shared.options.max_timeout);
        let pending = self.submit(&partition, &records, deadline);
        Box::pin(async move {
            let acknowledged = async { pending?.acknowledged(&partition, &shared, deadline).await };
            let outcome = acknowledged.await;
            outcome.inspect_err(|_| shared.totals.lock().errors += 1)
        })
    }

    pub fn totals(&self) -> ForwarderTotals {
        *self.shared.totals.lock()
    }

    fn submit(
        &self,
        partition: &Arc<Partition>,
        records: &Bytes,
        deadline: Instant,
    ) -> Result<PendingBatch, ForwardError> {
        let Shared {
            context, options, ..
        } = &*self.shared;
        let image = context.metadata.image();
        let header = rules::check_batch(records, image.ambiguous_producer_ids())?;
        let (topic, position) = rules::check_partition(&image, partition)?;
        let bytes = (records.len() + BATCH_OVERHEAD_BYTES).min(options.queue_bytes);
        let room =
            Arc::clone(&self.room).try_acquire_many_owned(bytes.try_into().unwrap_or(u32::MAX));
        let full = |_| rules::not_sent("too many batches wait for the mirror's source");
        let (reply, appended) = oneshot::channel();
        let batch = Batch {
            _room: room.map_err(full)?,
            // A slice would keep the whole buffer of its connection.
            records: Bytes::copy_from_slice(records),
            header,
            deadline,
            reply,
        };
        let submission = Submission {
            partition: Arc::clone(partition),
            source_id: topic.source_id,
            batch,
        };
        // A sender removes itself under this lock, and only when its channel is empty.
        let mut senders = self.shared.senders.lock();
        let sender = senders.entry(Arc::clone(&topic.mirror));
        let sender = sender.or_insert_with(|| self.start_sender(&topic.mirror));
        let stopped = |_| rules::not_sent("the node is stopping");
        sender.send(submission).map_err(stopped)?;
        Ok(PendingBatch {
            header,
            log_end: position.log_end,
            takeover: rules::takeover(&image, partition),
            appended,
        })
    }

    fn start_sender(&self, mirror: &Arc<str>) -> mpsc::UnboundedSender<Submission> {
        let (submit, submissions) = mpsc::unbounded_channel();
        let mut tasks = self.tasks.lock();
        while let Some(ended) = tasks.try_join_next() {
            propagate_panic(ended);
        }
        tasks.spawn(Sender::new(Arc::clone(&self.shared), Arc::clone(mirror)).run(submissions));
        submit
    }
}

impl PendingBatch {
    async fn acknowledged(
        self,
        partition: &Partition,
        shared: &Shared,
        deadline: Instant,
    ) -> Result<ForwardedBatch, ForwardError> {
        let appended = timeout_at(deadline, self.appended).await;
        let appended =
            appended.map_err(|_| rules::timed_out("the mirror's source has not answered"))?;
        let forwarded = appended.map_err(|_| rules::maybe_appended("the node is stopping"))??;
        #[cfg(any(test, feature = "testing"))]
        if is_planted(PlantedBug::ForwardAckedEarly) {
            return Ok(forwarded);
        }
        let end = rules::end_of(&self.header, forwarded.base_offset)?;
        let mirrored = timeout_at(deadline, partition.wait_mirrored(end)).await;
        let late = |_| rules::timed_out("the batch has not come back from the mirror's source");
        mirrored.map_err(late)?.map_err(|_| rules::not_leader())?;
        // Otherwise the offsets may be those of records that were written here.
        if rules::takeover(&shared.context.metadata.image(), partition) != self.takeover {
            return Err(rules::not_leader());
        }
        // Usually a repeated batch. But the source may have lost records, or have a new topic.
        if forwarded.base_offset < self.log_end {
            let stored = local_batch(partition.log(), forwarded.base_offset).await;
            let stored = stored.map_err(|why| rules::maybe_appended(&why.to_string()))?;
            rules::check_repeated(&self.header, stored.as_ref())?;
        }
        Ok(forwarded)
    }
}
