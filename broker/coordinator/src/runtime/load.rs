//! Reads the log of a partition into an empty shard.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::io::blocking;
use chronik_base::io::clock::Clock;
use chronik_config::COORDINATOR_LOAD_BYTES;
#[cfg(any(test, feature = "testing"))]
use chronik_core::planted_bugs::{PlantedBug, is_planted};
use chronik_core::stream::{DataWaiter, Partition, PartitionError, ReadRequest};
use tokio::sync::{Notify, Semaphore};

use super::batch::{self, BatchReadError, LogEntry};
use super::shard::CoordinatorShard;
use super::timers::CurrentTime;

/// How often a wait for the high watermark reads the end of the log again. The end goes back without
/// a notification if a full disk refuses an append.
const LOG_END_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The reason for which a partition could not be loaded.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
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
        let request = ReadRequest {
            offsets: partition.offsets(),
            from: offset,
            max_bytes: COORDINATOR_LOAD_BYTES,
            at_least_one: true,
            read_committed: false,
            may_block: true,
            min_region_bytes: None,
        };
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

/// Waits until all records of the log are committed, and returns its end. The wait lasts as long as
/// the leadership, because no other state than that of the whole log is right.
async fn committed_log_end(partition: &Partition, epoch: LeaderEpoch) -> Result<Offset, LoadError> {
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
