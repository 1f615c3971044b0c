//! Runs the jobs of the cache: finds the blocks with an offset, and downloads them.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{Offset, TopicPartition};
use chronik_base::io::propagate_panic;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_core::metadata::{ManifestLocation, ObjectId, RemoteLog};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::cache::{Job, Location};
use super::chunk::Chunk;
use super::memory::Lease;
use super::{RemoteReadError, RemoteReader};
use crate::format::{AbortedTransaction, ObjectIndex};
use crate::keys;
use crate::manifest::{self, Manifest, ObjectEntry, ObjectError, PageEntry};

static FAILURES: RateLimitedLog = RateLimitedLog::new("failed reads from the object store");

/// The outcome of a job. It goes to the cache under the same lock as the next decision, so that
/// nobody sees a download in the queue that can start at once.
enum Outcome {
    Located(u64, Result<Location, RemoteReadError>),
    Downloaded(u64, usize, Result<Chunk, RemoteReadError>),
    /// The object is gone, and the partition no longer needs it.
    Outdated(u64),
}

/// An entry of the first level of a manifest.
#[derive(Debug, Clone, Copy)]
pub(super) enum ManifestEntry {
    Page(PageEntry),
    Object(ObjectEntry),
}

impl ManifestEntry {
    /// All entries, in the order of their offsets.
    pub(super) fn all(manifest: &Manifest) -> impl Iterator<Item = Self> {
        let pages = manifest.pages.iter().copied().map(Self::Page);
        pages.chain(manifest.objects.iter().copied().map(Self::Object))
    }

    pub(super) fn offsets(&self) -> Range<Offset> {
        match self {
            Self::Page(page) => page.start..page.end,
            Self::Object(object) => object.start..object.end,
        }
    }

    pub(super) fn max_timestamp(&self) -> i64 {
        match self {
            Self::Page(page) => page.max_timestamp,
            Self::Object(object) => object.max_timestamp,
        }
    }
}

impl RemoteReader {
    /// Downloads what reads ask for, until `stop`. Its tasks run on the current runtime, and end when
    /// the future is dropped.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        let mut tasks = JoinSet::new();
        let mut outcome = None;
        loop {
            let settings = self.settings.broker(&self.metadata.image());
            let quota = settings.remote_log_manager_fetch_max_bytes_per_second;
            let (jobs, interval) = self.schedule(outcome.take(), quota.max(1) as u64);
            for job in jobs {
                let reader = Arc::clone(&self);
                tasks.spawn(async move { reader.run_job(job).await });
            }
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                Some(ended) = tasks.join_next() => outcome = propagate_panic(ended),
                () = self.has_work.notified() => {}
                () = sleep(interval.unwrap_or_default()), if interval.is_some() => {}
            }
        }
    }

    fn schedule(&self, outcome: Option<Outcome>, quota: u64) -> (Vec<Job>, Option<Duration>) {
        let mut cache = self.cache.lock();
        let now = Instant::now();
        match outcome {
            Some(Outcome::Located(slot, location)) => cache.located(slot, location),
            Some(Outcome::Downloaded(slot, bytes, chunk)) => {
                cache.stats.downloaded_bytes += if chunk.is_ok() { bytes as u64 } else { 0 };
                cache.downloaded(slot, chunk, now);
            }
            Some(Outcome::Outdated(slot)) => cache.outdated(slot),
            None => {}
        }
        cache.next_jobs(quota, now)
    }

    async fn run_job(&self, job: Job) -> Outcome {
        match job {
            Job::Locate {
                slot,
                partition,
                offset,
                max_bytes,
            } => {
                let locate = |at| self.locate(partition, at, offset, max_bytes);
                Outcome::Located(slot, self.with_manifest(partition, offset, locate).await)
            }
            Job::Download {
                slot,
                partition,
                location,
                memory,
            } => {
                let (object, offset) = (location.object.id, location.wanted);
                let bytes = location.block_bytes();
                match self.download(partition, location, memory).await {
                    Err(error)
                        if error.is_lost() && self.has_moved(partition, offset, object).await =>
                    {
                        Outcome::Outdated(slot)
                    }
                    chunk => {
                        let chunk = chunk.map_err(|it| self.report(partition, offset, it.into()));
                        Outcome::Downloaded(slot, bytes, chunk)
                    }
                }
            }
        }
    }

    /// Whether an offset has been deleted, or is in another object now.
    async fn has_moved(&self, partition: TopicPartition, offset: Offset, from: ObjectId) -> bool {
        let locate = |at| self.locate(partition, at, offset, 0);
        match self.with_manifest(partition, offset, locate).await {
            Ok(location) => location.object.id != from,
            Err(error) => matches!(error, RemoteReadError::Deleted { .. }),
        }
    }

    /// Runs a search from `offset` on in the partition's manifest. If it misses an object, and there is a
    /// newer manifest by then, it begins again with that, until it misses the same object twice.
    pub(super) async fn with_manifest<T, Search>(
        &self,
        partition: TopicPartition,
        offset: Offset,
        search: impl Fn(ManifestLocation) -> Search,
    ) -> Result<T, RemoteReadError>
    where
        Search: Future<Output = Result<T, RemoteReadError>>,
    {
        let present = || {
            let log = self.metadata.image().remote_log(&partition).copied();
            log.unwrap_or(RemoteLog::EMPTY)
        };
        let mut last_error = None;
        loop {
            let log = present();
            if offset < log.log_start {
                let log_start = log.log_start;
                return Err(RemoteReadError::Deleted { log_start });
            }
            let Some(at) = log.manifest.filter(|_| offset < log.end) else {
                return Err(self.report(partition, offset, RemoteReadError::NoObject(offset)));
            };
            match search(at).await {
                Err(RemoteReadError::Object(error))
                    if error.is_lost()
                        && present() != log
                        && last_error.as_ref() != Some(&error) =>
                {
                    last_error = Some(error);
                }
                outcome => return outcome.map_err(|error| self.report(partition, offset, error)),
            }
        }
    }

    /// Logs and counts a failure, unless the topic was deleted. Clients only get an error code.
    pub(super) fn report(
        &self,
        partition: TopicPartition,
        offset: Offset,
        error: RemoteReadError,
    ) -> RemoteReadError {
        let image = self.metadata.image();
        let Some(topic) = image.topic_by_id(partition.topic) else {
            return error;
        };
        let is_lost = matches!(&error, RemoteReadError::Object(error) if error.is_lost());
        {
            let stats = &mut self.cache.lock().stats;
            stats.failed_reads += 1;
            stats.damaged_downloads += u64::from(is_lost);
        }
        if let Some(line) = FAILURES.line() {
            tracing::error!(
                topic = %topic.name,
                partition = %partition.partition,
                %offset,
                %error,
                left_out = line.left_out(),
                "failed to read from the object store"
            );
        }
        error
    }

    async fn locate(
        &self,
        partition: TopicPartition,
        at: ManifestLocation,
        offset: Offset,
        max_bytes: usize,
    ) -> Result<Location, RemoteReadError> {
        let indexes = &self.indexes;
        let find = |manifest: &Manifest| {
            ManifestEntry::all(manifest).find(|entry| entry.offsets().contains(&offset))
        };
        let object = match indexes.with_manifest(partition, at, find).await? {
            Some(ManifestEntry::Page(page)) => {
                let find = |objects: &[ObjectEntry]| {
                    let mut objects = objects.iter().copied();
                    objects.find(|it| (it.start..it.end).contains(&offset))
                };
                indexes.with_page(partition, &page, find).await?
            }
            Some(ManifestEntry::Object(object)) => Some(object),
            None => None,
        };
        let object = object.ok_or(RemoteReadError::NoObject(offset))?;
        let select = |index: &ObjectIndex| {
            let rest = &index.blocks[index.blocks.partition_point(|it| it.end <= offset)..];
            let mut bytes = 0;
            let fitting = rest.iter().take_while(|block| {
                bytes += block.extent.len as usize;
                bytes <= max_bytes
            });
            let blocks = &rest[..fitting.count().max(1).min(rest.len())];
            let offsets = match (blocks.first(), blocks.last()) {
                (Some(first), Some(last)) => first.start.min(offset)..last.end,
                _ => offset..object.end,
            };
            Location {
                wanted: offset,
                object,
                blocks: blocks.to_vec(),
                aborted: aborted_within(index, &offsets).count(),
                offsets,
            }
        };
        Ok(indexes.with_index(partition, &object, select).await?)
    }

    async fn download(
        &self,
        partition: TopicPartition,
        location: Location,
        memory: Lease,
    ) -> Result<Chunk, ObjectError> {
        let Location { object, blocks, .. } = location;
        let mut aborted = Vec::with_capacity(location.aborted);
        if location.aborted > 0 {
            let copy =
                |index: &ObjectIndex| aborted.extend(aborted_within(index, &location.offsets));
            self.indexes.with_index(partition, &object, copy).await?;
        }
        let bytes = manifest::load_blocks(&self.store, partition, object.id, &blocks).await?;
        Chunk::new(bytes, blocks, aborted, memory).map_err(|cause| ObjectError::Damaged {
            store: self.store.name().into(),
            key: keys::log_object(partition, object.id),
            cause,
        })
    }
}

fn aborted_within<'a>(
    index: &'a ObjectIndex,
    offsets: &'a Range<Offset>,
) -> impl Iterator<Item = AbortedTransaction> + 'a {
    let aborted = index.aborted.iter().copied();
    aborted.filter(|it| it.last >= offsets.start && it.first < offsets.end)
}
