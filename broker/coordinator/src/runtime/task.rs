//! Runs a shard on a partition, as long as this node leads the partition.
//!
//! A task loads the partition's log into the shard. Then it passes requests, the time and the
//! results of writes to the shard, and appends the shard's writes to the log. There is one append
//! at a time. Writes that arrive meanwhile share the next one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::LeaderEpoch;
use chronik_base::io::clock::Clock;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_core::metadata::MetadataPlane;
#[cfg(any(test, feature = "testing"))]
use chronik_core::planted_bugs::{PlantedBug, is_planted};
use chronik_core::stream::Partition;
use chronik_protocol::ErrorCode;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::sleep;

use super::batch::WriteQueue;
use super::load::{LoadError, load};
use super::load_report::LoadReporter;
use super::reply::Reply;
use super::shard::{CoordinatorShard, WriteKind};
use super::timers::CurrentTime;
use super::write_error::WriteError;

static APPENDS_FAILED: RateLimitedLog = RateLimitedLog::new("failed appends of coordinators");
static LOAD_FAILED: RateLimitedLog = RateLimitedLog::new("failed loads of coordinators");

/// The pause before a shard is loaded again after an error.
const LOAD_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The pause before applied records are offered again to a partition that could not take them.
const APPEND_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Maximum number of requests in a shard's queue. Connections wait while it is full.
const MAX_QUEUED_REQUESTS: usize = 1024;
/// Maximum number of requests that are handled before the timers are checked again.
const MAX_REQUESTS_PER_ROUND: usize = 256;
/// The time from a change of a shard until its memory is counted.
const MEASURE_DELAY: Duration = Duration::from_secs(5);

pub(super) type ShardFactory<S> = Arc<dyn Fn(&Arc<Partition>, LeaderEpoch) -> S + Send + Sync>;

/// Sends requests to a shard. The shard's task ends when the last handle is dropped.
pub struct ShardHandle<R> {
    requests: mpsc::Sender<R>,
    is_loaded: Arc<AtomicBool>,
}

impl<R> Clone for ShardHandle<R> {
    fn clone(&self) -> Self {
        Self {
            requests: self.requests.clone(),
            is_loaded: Arc::clone(&self.is_loaded),
        }
    }
}

impl<R> ShardHandle<R> {
    /// Sends a request and waits for the response. This consumes the handle, because a request that
    /// waits must not keep the task of a former leadership alive.
    pub async fn request<T>(self, request: impl FnOnce(Reply<T>) -> R) -> Result<T, ErrorCode> {
        let Self {
            requests,
            is_loaded,
        } = self;
        if !is_loaded.load(Ordering::Acquire) && !requests.is_closed() {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        let (reply, response) = oneshot::channel();
        requests
            .send(request(reply))
            .await
            .map_err(|_| ErrorCode::NotCoordinator)?;
        drop(requests);
        response.await.map_err(|_| ErrorCode::NotCoordinator)
    }
}

/// An append that did not succeed.
#[derive(Clone, Copy)]
struct AppendFailure {
    error: WriteError,
    /// Whether the shard's state may differ from the log now.
    needs_reload: bool,
}

/// The task of one shard in one leadership of this node.
pub(super) struct ShardTask<S> {
    pub(super) partition: Arc<Partition>,
    /// The leader epoch of the leadership. Appends in any other epoch fail.
    pub(super) epoch: LeaderEpoch,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) metadata: Arc<dyn MetadataPlane>,
    pub(super) new_shard: ShardFactory<S>,
    pub(super) load_buffers: Arc<Semaphore>,
}

impl<S: CoordinatorShard> ShardTask<S> {
    /// Returns the handle of the shard, and the task that the caller has to spawn.
    pub(super) fn start(
        self,
        reporter: Arc<LoadReporter>,
    ) -> (ShardHandle<S::Request>, impl Future<Output = ()> + Send) {
        let (sender, mut requests) = mpsc::channel(MAX_QUEUED_REQUESTS);
        let handle = ShardHandle {
            requests: sender,
            is_loaded: Arc::default(),
        };
        let is_loaded = Arc::clone(&handle.is_loaded);
        let mut report = reporter.begin();
        let task = async move {
            loop {
                let loaded = tokio::select! {
                    biased;
                    () = all_handles_dropped(&mut requests) => None,
                    loaded = self.load_with_retries() => loaded,
                };
                let Some((shard, records)) = loaded else {
                    return;
                };
                report.complete(records);
                is_loaded.store(true, Ordering::Release);
                self.serve(shard, &mut requests).await;
                is_loaded.store(false, Ordering::Release);
                report = reporter.begin();
                // A write that the load causes may fail again.
                sleep(APPEND_RETRY_DELAY).await;
            }
        };
        (handle, task)
    }

    fn now(&self) -> CurrentTime {
        CurrentTime::of(&*self.clock)
    }

    /// Returns the loaded shard and the number of its records. Tries again as long as this node
    /// leads the partition, because a disk may fail for a moment only.
    async fn load_with_retries(&self) -> Option<(S, u64)> {
        loop {
            let mut shard = (self.new_shard)(&self.partition, self.epoch);
            match load(
                &mut shard,
                &self.partition,
                self.epoch,
                &*self.clock,
                &self.load_buffers,
            )
            .await
            {
                Ok(records) => return Some((shard, records)),
                Err(LoadError::Resigned) => return None,
                Err(error) => {
                    if let Some(line) = LOAD_FAILED.line() {
                        let (topic, partition) = (self.partition.topic(), self.partition.index());
                        tracing::error!(%partition, %error, left_out = line.left_out(), "a partition of {topic} cannot be loaded yet");
                    }
                    sleep(LOAD_RETRY_DELAY).await;
                }
            }
        }
    }

    /// Runs a loaded shard until all handles are dropped, or until it has to be loaded again.
    async fn serve(&self, mut shard: S, requests: &mut mpsc::Receiver<S::Request>) {
        let mut images = self.metadata.subscribe();
        let image = images.borrow_and_update().clone();
        shard.on_loaded(image, self.now());
        shard.measure_memory();
        let mut measure_at = None;
        let mut queue = WriteQueue::default();
        let mut tasks = FuturesUnordered::new();
        let mut append = None;
        let mut received = Vec::new();
        loop {
            queue.extend(shard.take_writes());
            tasks.extend(shard.take_tasks());
            if append.is_none() && !queue.is_empty() {
                let limit = self.partition.log().config().max_message_bytes as usize;
                let batch = queue.next_batch(limit, self.clock.wall_ms());
                append = Some(Box::pin(async move {
                    (
                        self.append(batch.bytes, batch.kind).await,
                        batch.completions,
                    )
                }));
            }
            let time_to_deadline = (shard.next_deadline().into_iter())
                .chain(measure_at)
                .min()
                .map(|deadline| deadline.saturating_sub(self.clock.monotonic()));
            tokio::select! {
                biased;
                (result, completions) = async { append.as_mut().expect("checked by the guard").await }, if append.is_some() => {
                    append = None;
                    for completion in completions {
                        shard.complete_write(completion, result.map_err(|failure| failure.error), self.now());
                    }
                    if result.is_err_and(|failure| failure.needs_reload) {
                        return;
                    }
                }
                Some(result) = tasks.next() => shard.handle(result, self.now()),
                count = requests.recv_many(&mut received, MAX_REQUESTS_PER_ROUND) => if count == 0 { return },
                Ok(()) = images.changed() => images.mark_changed(),
                () = sleep(time_to_deadline.unwrap_or_default()), if time_to_deadline.is_some() => {}
            }
            let new_image = {
                let image = images.borrow_and_update();
                image.has_changed().then(|| Arc::clone(&image))
            };
            if let Some(image) = new_image {
                shard.on_new_image(image, self.now());
            }
            for request in received.drain(..) {
                let accepted = if queue.is_full() {
                    S::reject_write(request, ErrorCode::CoordinatorNotAvailable)
                } else {
                    Some(request)
                };
                if let Some(request) = accepted {
                    shard.handle(request, self.now());
                }
            }
            let now = self.now();
            shard.fire_timers(now);
            if *measure_at.get_or_insert(now.monotonic + MEASURE_DELAY) <= now.monotonic {
                measure_at = None;
                shard.measure_memory();
            }
        }
    }

    /// Appends a batch and waits until it is committed. Without a batch, the writes have only waited
    /// for the previous append.
    ///
    /// Applied records wait for the partition as long as this node leads it. A reload would not make
    /// the partition available, and the clients have timeouts of their own.
    async fn append(&self, batch: Option<Bytes>, kind: WriteKind) -> Result<(), AppendFailure> {
        let Some(mut batch) = batch else {
            return Ok(());
        };
        let is_applied = kind == WriteKind::Applied;
        loop {
            let log_end = self.partition.offsets().log_end;
            let retry = is_applied.then(|| batch.clone());
            let origin = kind.origin();
            let Err(cause) = self
                .partition
                .append_and_wait(batch, self.epoch, origin)
                .await
            else {
                return Ok(());
            };
            if let Some(line) = APPENDS_FAILED.line() {
                let (topic, partition) = (self.partition.topic(), self.partition.index());
                tracing::warn!(%partition, error = %cause, left_out = line.left_out(), "could not append to {topic}");
            }
            let error = WriteError::from(&cause);
            let may_be_in_log = self.partition.offsets().log_end != log_end;
            #[cfg(any(test, feature = "testing"))]
            let may_be_in_log = may_be_in_log && !is_planted(PlantedBug::AcceptedRecordForgotten);
            match retry {
                Some(retry) if error == WriteError::Unavailable && !may_be_in_log => batch = retry,
                _ => {
                    let needs_reload = is_applied || may_be_in_log;
                    return Err(AppendFailure {
                        error,
                        needs_reload,
                    });
                }
            }
            sleep(APPEND_RETRY_DELAY).await;
        }
    }
}

/// Resolves when all handles of a shard are dropped. Requests that were queued before a reload are
/// discarded, so their clients get NOT_COORDINATOR.
async fn all_handles_dropped<R>(requests: &mut mpsc::Receiver<R>) {
    while requests.recv().await.is_some() {}
}
