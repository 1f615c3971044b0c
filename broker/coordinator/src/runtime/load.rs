//! Reads the log of a partition into an empty shard, or record by record.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::io::blocking;
use chronik_base::io::clock::Clock;
use chronik_config::COORDINATOR_LOAD_BYTES;
#[cfg(any(test, feature = "testing"))]
use chronik_core::planted_bugs::{PlantedBug, is_planted};
use chronik_core::stream::{DataWaiter, Partition, PartitionError, ReadRequest};
use tokio::sync::{Notify, Semaphore};

use super::batch::{self, BatchReadError, LogEntry};
use super::shard::{CoordinatorShard, LogRecord};
use super::timers::CurrentTime;
use crate::record_codec::CoordinatorRecordError;

/// How often a wait for the high watermark reads the end of the log again. The end goes back without
/// a notification if a full disk refuses an append.
const LOG_END_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The reason for which a partition could not be loaded.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error("reading at offset {offset}: {source}")]
    Partition { offset: i64, source: PartitionError },
    #[error("the batches from offset {offset}: {source}")]
    Batches { offset: i64, source: BatchReadError },
    #[error("this node no longer leads the partition")]
    Resigned,
}

/// Replays the whole log once it is committed (rule commit-first). Returns the number of records.
/// Holds one of `buffers` while it has records in memory.
pub(super) async fn load<S: CoordinatorShard>(
    shard: &mut S,
    partition: &Arc<Partition>,
    epoch: LeaderEpoch,
    clock: &dyn Clock,
    buffers: &Semaphore,
) -> Result<u64, LoadError> {
    let end = committed_log_end(partition, epoch).await?;
    let mut offset = partition.offsets().log_start.get();
    let mut record_count = 0;
    while offset < end.get() {
        let _buffer = buffers.acquire().await.expect("it is never closed");
        let request = read_request(partition, offset);
        #[cfg(any(test, feature = "testing"))]
        let mut request = request;
        #[cfg(any(test, feature = "testing"))]
        if is_planted(PlantedBug::LoadAboveHighWatermark) {
            request.offsets.high_watermark = end;
        }
        let reader = Arc::clone(partition);
        let batches = blocking(move || reader.read(&request)).await;
        let batches = batches.map_err(|source| LoadError::Partition { offset, source })?;
        let mut next = None;
        for bytes in &batches.data {
            let now = CurrentTime::of(clock);
            let read = batch::read_batches(partition.topic(), bytes, |entry| {
                record_count += 1;
                match entry {
                    LogEntry::Record(record, position) => shard.replay(record, position, now),
                    LogEntry::Marker(producer, result) => shard.replay_marker(producer, result),
                }
            });
            next = read
                .map_err(|source| LoadError::Batches { offset, source })?
                .or(next);
        }
        // If nothing was read, compaction has removed all records up to the end.
        offset = next.unwrap_or(end.get());
    }
    Ok(record_count)
}

/// A record that is not parsed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawRecord {
    pub key: Bytes,
    /// `None` for a tombstone.
    pub value: Option<Bytes>,
}

impl LogRecord for RawRecord {
    fn key(&self) -> Bytes {
        self.key.clone()
    }

    fn value(&self) -> Option<Bytes> {
        self.value.clone()
    }

    fn parse(key: Bytes, value: Option<Bytes>) -> Result<Self, CoordinatorRecordError> {
        Ok(Self { key, value })
    }
}

/// Reads some committed records from `from` on, each with its offset, for a state that follows its log.
/// Returns also the offset at which to go on. Blocks on the disk.
pub fn read_raw_records(
    partition: &Partition,
    from: i64,
) -> Result<(Vec<(i64, RawRecord)>, i64), LoadError> {
    let request = read_request(partition, from.max(partition.offsets().log_start.get()));
    let offset = request.from;
    let batches = partition
        .read(&request)
        .map_err(|source| LoadError::Partition { offset, source })?;
    let (mut records, mut next) = (Vec::new(), None);
    for bytes in &batches.data {
        let read = batch::read_batches(partition.topic(), bytes, |entry| match entry {
            LogEntry::Record(record, position) if position.offset.get() >= offset => {
                records.push((position.offset.get(), record));
            }
            LogEntry::Record(..) | LogEntry::Marker(..) => {}
        });
        next = read
            .map_err(|source| LoadError::Batches { offset, source })?
            .or(next);
    }
    // If nothing was read, compaction has removed all records up to the high watermark.
    Ok((
        records,
        next.unwrap_or(request.offsets.high_watermark.get()),
    ))
}

fn read_request(partition: &Partition, from: i64) -> ReadRequest {
    ReadRequest {
        offsets: partition.offsets(),
        from,
        max_bytes: COORDINATOR_LOAD_BYTES,
        at_least_one: true,
        read_committed: false,
        may_block: true,
        min_region_bytes: None,
    }
}

/// Waits until all records of the log are committed, and returns its end. The wait lasts as long as
/// the leadership, because no other state than that of the whole log is right.
pub async fn committed_log_end(
    partition: &Partition,
    epoch: LeaderEpoch,
) -> Result<Offset, LoadError> {
    struct Wake(Notify);
    impl DataWaiter for Wake {
        fn changed(&self) {
            self.0.notify_one();
        }
    }
    loop {
        let offsets = partition.offsets();
        if partition.led_epoch() != Some(epoch) {
            return Err(LoadError::Resigned);
        }
        #[cfg(any(test, feature = "testing"))]
        if is_planted(PlantedBug::LoadAboveHighWatermark) {
            return Ok(offsets.log_end);
        }
        if offsets.high_watermark >= offsets.log_end {
            return Ok(offsets.log_end);
        }
        let wake = Arc::new(Wake(Notify::new()));
        let waiter: Arc<dyn DataWaiter> = wake.clone();
        partition.when_readable(offsets.high_watermark, false, Arc::downgrade(&waiter));
        tokio::select! {
            biased;
            () = wake.0.notified() => {}
            () = tokio::time::sleep(LOG_END_CHECK_INTERVAL) => {}
        }
    }
}
