//! Reads of the records that a replica no longer has on its disk (rules 9 to 12).
//!
//! A read never waits. It returns what is in the cache, and otherwise asks for a download, which
//! goes on without it. So a fetch can ask for all its partitions, and answer with the first.
//!
//! In reading order:
//! - [`RemoteReader`] is what the Kafka APIs call
//! - `cache` decides what is downloaded and evicted, and when, without I/O
//! - `read_ahead` recognises sequential readers, and `quota` limits the rate
//! - `chunk` has downloaded blocks, and takes batches out of them
//! - `downloads` runs the jobs of the cache
//! - `indexes` loads and keeps manifests and indexes
//! - `memory` counts the bytes of all these
//! - `timestamps` looks records up by time
//! - `piece` reads for the repair of a replica, without the cache

mod cache;
mod chunk;
mod downloads;
mod indexes;
mod memory;
mod piece;
mod quota;
mod read_ahead;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod timestamps;

use std::sync::{Arc, Weak};

use bytes::Bytes;
use chronik_base::ids::{Offset, TopicPartition};
use chronik_config::Settings;
use chronik_core::log::ReadBatches;
use chronik_core::metadata::MetadataPlane;
use chronik_core::stream::DataWaiter;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use self::cache::{BlockCache, LogKey, Priority, ReadCursor};
use self::indexes::IndexCache;
use self::timestamps::BlockWaiter;
pub use self::timestamps::SearchRange;
use crate::manifest::ObjectError;
use crate::store::Store;

/// One of so many bytes is for manifests and indexes. They have their own memory, so that blocks
/// never evict what is needed to find the next ones.
const INDEX_DIVISOR: usize = 8;

/// The limits of remote reads.
#[derive(Debug, Clone)]
pub struct ReadOptions {
    /// For manifests, indexes and blocks, including those that are being downloaded, and those that
    /// responses refer to. It is exceeded only by a block or an index that does not fit by itself.
    pub memory_bytes: usize,
    /// The most that is read ahead of one sequential reader.
    pub read_ahead_bytes: usize,
    /// The most that one request of read-ahead asks for.
    pub download_bytes: usize,
    /// The most requests for blocks at once. As many may run for manifests and indexes.
    pub max_downloads: usize,
}

impl Default for ReadOptions {
    fn default() -> Self {
        Self {
            memory_bytes: 128 << 20,
            read_ahead_bytes: 16 << 20,
            download_bytes: 4 << 20,
            max_downloads: 32,
        }
    }
}

/// A read of consecutive batches below the local start.
#[derive(Debug, Clone, Copy)]
pub struct RemoteReadRequest {
    pub partition: TopicPartition,
    /// The read begins with the batch that holds this offset.
    pub from: Offset,
    /// Only batches that end at or below this offset are read.
    pub upto: Offset,
    /// Where the replica's own log begins.
    pub local_start: Offset,
    pub max_bytes: usize,
    /// Whether the first batch is returned even if it is larger than `max_bytes`.
    pub at_least_one: bool,
    /// Whether aborted transactions are listed.
    pub read_committed: bool,
}

/// The outcome of a read.
#[derive(Debug)]
pub enum RemoteRead {
    /// There are none if the first one exceeds the limits of the request.
    Batches(ReadBatches),
    /// The block with this offset is not there yet. See [`RemoteReader::when_ready`].
    Downloading(Offset),
    /// The next batch is in the local log, because compaction has left none before it.
    Local,
}

/// Why records could not be read from the store.
#[derive(Debug, Clone, thiserror::Error)]
pub enum RemoteReadError {
    /// The store has failed, or an object is missing or damaged.
    #[error(transparent)]
    Object(#[from] ObjectError),
    /// Retention or DeleteRecords has passed the offset. This is no failure.
    #[error("the log now starts at offset {log_start}")]
    Deleted { log_start: Offset },
    /// Usually the metadata of this node is behind, or the topic was deleted.
    #[error("the metadata names no object with offset {0}")]
    NoObject(Offset),
    /// The batch has the right checksum, but its records can't be decoded.
    #[error("the batch at offset {offset} is corrupt: {cause}")]
    CorruptBatch { offset: i64, cause: String },
}

/// What remote reads have done since the node started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReadStats {
    /// Reads that found their block in the cache.
    pub cache_hits: u64,
    /// Reads that asked for a download, or joined one that was reading ahead.
    pub cache_misses: u64,
    /// The bytes of blocks.
    pub downloaded_bytes: u64,
    /// The bytes of batches that reads have returned.
    pub read_bytes: u64,
    /// Those of `failed_reads` whose object is missing, or was damaged at each attempt.
    pub damaged_downloads: u64,
    /// Downloads that were given up.
    pub failed_reads: u64,
    pub memory_bytes: u64,
    pub peak_memory_bytes: u64,
    pub memory_limit_bytes: u64,
    /// Downloads that wait for memory, for other downloads or for the quota.
    pub queued_downloads: u64,
}

/// Reads the remote logs of all partitions of a node. [`Self::run`] must be running.
pub struct RemoteReader {
    store: Store,
    metadata: Arc<dyn MetadataPlane>,
    settings: Arc<Settings>,
    cache: Mutex<BlockCache>,
    indexes: IndexCache,
    /// Wakes [`Self::run`].
    has_work: Arc<Notify>,
}

impl RemoteReader {
    pub fn new(
        store: Store,
        metadata: Arc<dyn MetadataPlane>,
        settings: Arc<Settings>,
        options: ReadOptions,
    ) -> Arc<Self> {
        let index_bytes = options.memory_bytes / INDEX_DIVISOR;
        let has_work = Arc::new(Notify::new());
        let options = ReadOptions {
            memory_bytes: options.memory_bytes - index_bytes,
            ..options
        };
        Arc::new(Self {
            indexes: IndexCache::new(store.clone(), index_bytes),
            cache: Mutex::new(BlockCache::new(options, Arc::clone(&has_work))),
            store,
            metadata,
            settings,
            has_work,
        })
    }

    /// Reads from the cache, and asks for what is missing. Even a request without room for a batch
    /// does so, because the next one will need it.
    pub fn read(&self, request: &RemoteReadRequest) -> Result<RemoteRead, RemoteReadError> {
        let now = Instant::now();
        let mut cursor = ReadCursor {
            log: self.log_key(request.partition),
            offset: request.from,
            local_start: request.local_start,
            priority: Priority::Fetch,
        };
        while cursor.offset < request.local_start {
            let mut cache = self.cache.lock();
            let Some(hit) = cache.get(&cursor, now)? else {
                cache.read_ahead(&cursor, cursor.offset, 0, now);
                return Ok(RemoteRead::Downloading(cursor.offset));
            };
            drop(cache);
            let Some(read) = hit.read(cursor.offset, request) else {
                cursor.offset = hit.end;
                self.cache.lock().release(hit, true);
                continue;
            };
            let bytes = read.data.iter().map(Bytes::len).sum();
            let mut cache = self.cache.lock();
            let is_consumed = read.end.is_some_and(|end| hit.is_consumed_at(end));
            cache.release(hit, is_consumed);
            if let Some(end) = read.end {
                cache.read_ahead(&cursor, end, bytes, now);
            }
            return Ok(RemoteRead::Batches(read));
        }
        Ok(RemoteRead::Local)
    }

    /// Like `read`, but waits for the downloads. These end, with an error at the latest.
    pub async fn read_waiting(
        &self,
        request: &RemoteReadRequest,
    ) -> Result<ReadBatches, RemoteReadError> {
        let waiter = Arc::new(BlockWaiter::default());
        loop {
            match self.read(request)? {
                RemoteRead::Batches(read) => return Ok(read),
                RemoteRead::Local => return Ok(ReadBatches::default()),
                RemoteRead::Downloading(offset) => {
                    let weak: Weak<BlockWaiter> = Arc::downgrade(&waiter);
                    self.when_ready(request.partition, offset, weak);
                    waiter.0.notified().await;
                }
            }
        }
    }

    /// Notifies the waiter once, when a read that got [`RemoteRead::Downloading`] is worth repeating;
    /// possibly before this returns. Downloads with a waiter go first when memory is short.
    pub fn when_ready(
        &self,
        partition: TopicPartition,
        offset: Offset,
        waiter: Weak<dyn DataWaiter>,
    ) {
        let log = self.log_key(partition);
        self.cache.lock().when_ready(log, offset, waiter);
    }

    fn log_key(&self, partition: TopicPartition) -> LogKey {
        let image = self.metadata.image();
        let epoch = image.partition(&partition).map(|it| it.leader_epoch);
        LogKey { partition, epoch }
    }

    pub fn stats(&self) -> ReadStats {
        let cache = self.cache.lock();
        let pools = [cache.memory(), self.indexes.memory()];
        ReadStats {
            memory_bytes: pools.iter().map(|it| it.used() as u64).sum(),
            peak_memory_bytes: pools.iter().map(|it| it.peak() as u64).sum(),
            memory_limit_bytes: pools.iter().map(|it| it.capacity() as u64).sum(),
            queued_downloads: cache.queued_downloads() as u64,
            ..cache.stats
        }
    }
}

#[cfg(test)]
mod tests;
