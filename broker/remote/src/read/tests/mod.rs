//! Reads from a simulated store. The partitions keep their whole logs, so each read has a local one to
//! be compared with.

mod equivalence;
mod failures;
mod limits;

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use chronik_base::io::simulated;
use chronik_base::record::{BatchBuilder, Compression};
use chronik_core::metadata::{Command, ConfigResource};
use chronik_core::stream::testing::{TestNode, append};
use chronik_core::stream::{Acks, Partition, ReadRequest};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::testing::{Layout, upload_log};
use super::timestamps::BlockWaiter;
use super::*;
use crate::store::sim::{Faults, SimStore};
use crate::store::{Backend, Failure, Operation, Page, StoreOptions};

/// The size of the batches of `Fixture::uniform_log`.
const BATCH_BYTES: usize = 1024;
const BLOCK_BYTES: usize = 4 * BATCH_BYTES;
const UNIFORM: Layout = Layout {
    block_bytes: BLOCK_BYTES,
    object_bytes: 16 * BLOCK_BYTES,
    manifest_entries: 512,
};
const LATENCY: Duration = Duration::from_millis(50);

/// Options with room for so many blocks of a uniform log.
fn room_for(blocks: usize) -> ReadOptions {
    ReadOptions {
        memory_bytes: blocks * (BLOCK_BYTES + 64) * 8 / 7 + 8,
        read_ahead_bytes: 16 * BLOCK_BYTES,
        download_bytes: 4 * BLOCK_BYTES,
        max_downloads: 32,
    }
}

/// Counts the bytes that a store has handed out, for as long as anything refers to them. So the bound
/// on memory is checked without the cache's own accounting.
struct MeteredStore {
    store: SimStore,
    meter: Arc<Meter>,
}

#[derive(Default)]
struct Meter {
    bytes: AtomicUsize,
    peak: AtomicUsize,
}

struct MeteredBytes {
    bytes: Bytes,
    len: usize,
    meter: Arc<Meter>,
}

impl AsRef<[u8]> for MeteredBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for MeteredBytes {
    fn drop(&mut self) {
        self.meter.bytes.fetch_sub(self.len, Ordering::Relaxed);
    }
}

#[async_trait]
impl Backend for MeteredStore {
    fn name(&self) -> &str {
        self.store.name()
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Failure> {
        let len = (range.end - range.start) as usize;
        let total = self.meter.bytes.fetch_add(len, Ordering::Relaxed) + len;
        self.meter.peak.fetch_max(total, Ordering::Relaxed);
        let mut metered = MeteredBytes {
            bytes: Bytes::new(),
            len,
            meter: Arc::clone(&self.meter),
        };
        metered.bytes = self.store.get_range(key, range).await?;
        Ok(Bytes::from_owner(metered))
    }

    async fn put(&self, _: &str, _: Vec<Bytes>) -> Result<(), Failure> {
        unreachable!("reads only get ranges")
    }

    async fn get(&self, _: &str, _: u64) -> Result<Bytes, Failure> {
        unreachable!("reads only get ranges")
    }

    async fn list(&self, _: &str, _: &str, _: usize) -> Result<Page, Failure> {
        unreachable!("reads only get ranges")
    }

    async fn delete(&self, _: &[String]) -> Result<(), Failure> {
        unreachable!("reads only get ranges")
    }
}

struct Fixture {
    node: TestNode,
    store: SimStore,
    meter: Arc<Meter>,
}

impl Fixture {
    fn new() -> Self {
        simulated::set(Some(Box::new(|| Duration::ZERO)));
        let store = SimStore::new(1);
        store.set_faults(Faults {
            min_delay: LATENCY,
            max_delay: LATENCY,
            ..Faults::default()
        });
        Self {
            node: TestNode::stepped(),
            store,
            meter: Arc::default(),
        }
    }

    /// Starts a reader with an empty cache.
    fn reader(&self, options: ReadOptions) -> Arc<RemoteReader> {
        let backend = MeteredStore {
            store: self.store.clone(),
            meter: Arc::clone(&self.meter),
        };
        let store = Store::new(Arc::new(backend), StoreOptions::default());
        let config = chronik_config::load(None, [], []).expect("the defaults are valid");
        let settings = Arc::new(Settings::new(config));
        let reader = RemoteReader::new(store, self.node.plane.clone(), settings, options);
        tokio::spawn(Arc::clone(&reader).run(CancellationToken::new()));
        reader
    }

    /// Uploads a new topic whose batches have one record each, with its offset as its timestamp. Returns
    /// the keys of the objects too.
    fn uniform_log(&self, topic: &str, blocks: usize) -> (Arc<Partition>, Vec<String>) {
        let partition = self.node.partition(topic);
        for offset in 0..(blocks * BLOCK_BYTES / BATCH_BYTES) as i64 {
            let value = [offset as u8; BATCH_BYTES - 70];
            let batch = BatchBuilder::new(Compression::None).record(offset, None, Some(&value));
            assert_eq!(batch.bytes(), BATCH_BYTES);
            append(&partition, batch.build(), Acks::Leader).expect("the node leads");
        }
        self.node.flush();
        let keys = upload_log(&self.node, &self.store, &partition, UNIFORM);
        (partition, keys)
    }

    fn gets(&self) -> u64 {
        self.store.requests(Operation::Get)
    }

    fn set_quota(&self, bytes_per_second: usize) {
        let name = "remote.log.manager.fetch.max.bytes.per.second".to_owned();
        self.node.command(Command::SetConfigs {
            resource: ConfigResource::BrokerDefault,
            changes: vec![(name, Some(bytes_per_second.to_string()))],
        });
    }
}

/// A read of one batch, as if the whole log had left the disk.
fn request(partition: &Partition, from: i64) -> RemoteReadRequest {
    let end = partition.offsets().last_stable;
    RemoteReadRequest {
        partition: partition.id(),
        from: Offset::new(from),
        upto: end,
        local_start: end,
        max_bytes: 1,
        at_least_one: true,
        read_committed: true,
    }
}

/// Reads as fetches do: each waits for half a second at most, and then the next one comes.
async fn fetch(
    reader: &RemoteReader,
    request: &RemoteReadRequest,
) -> Result<ReadBatches, RemoteReadError> {
    for _ in 0..10_000 {
        match reader.read(request)? {
            RemoteRead::Batches(read) => return Ok(read),
            RemoteRead::Local => panic!("the log has no gaps"),
            RemoteRead::Downloading(offset) => {
                let waiter = Arc::new(BlockWaiter::default());
                let weak: Weak<BlockWaiter> = Arc::downgrade(&waiter);
                reader.when_ready(request.partition, offset, weak);
                let _ended = timeout(Duration::from_millis(500), waiter.0.notified()).await;
            }
        }
    }
    panic!("the read makes no progress: {request:?}");
}

fn read_locally(partition: &Partition, request: &RemoteReadRequest) -> ReadBatches {
    let mut offsets = partition.offsets();
    offsets.last_stable = request.upto.min(request.local_start);
    offsets.high_watermark = offsets.last_stable;
    let read = partition.read(&ReadRequest {
        offsets,
        from: request.from.get(),
        max_bytes: request.max_bytes,
        at_least_one: request.at_least_one,
        read_committed: request.read_committed,
        may_block: true,
        min_region_bytes: None,
    });
    read.expect("the log is local")
}

/// Reads the offsets of a uniform log batch by batch, and checks them.
async fn consume(reader: &RemoteReader, partition: &Partition, offsets: Range<i64>) {
    for offset in offsets {
        let read = fetch(reader, &request(partition, offset)).await;
        let read = read.expect("the store works");
        assert_eq!(read.end, Some(Offset::new(offset + 1)));
        assert_eq!(read.data[0][BATCH_BYTES - 2], offset as u8);
    }
}

fn whole(partition: &Partition) -> SearchRange {
    let offsets = partition.offsets();
    SearchRange {
        partition: partition.id(),
        from: offsets.log_start,
        upto: offsets.last_stable,
        local_start: offsets.last_stable,
    }
}
