//! Reads partitions until there are enough records for a response, or until the timeout.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_core::log::LogOffsets;
use chronik_core::stream::{DataWaiter, Partition, PartitionError, ReadRequest};
use chronik_protocol::fetch::{FetchPartition, FetchedPartitions, PartitionData};
use chronik_protocol::response_memory::{MAX_READ_BYTES, ResponseMemory, ResponseReservation};
use chronik_protocol::{Chunk, ErrorCode};
use tokio::time::{Instant, timeout_at};

use super::preferred_replica::RackAwareReplicaSelector;
use super::targets::{FetchTarget, FetchTargets};
use crate::common::errors::{ReadFailure, ToErrorCode, log_storage_error};
use crate::common::partition_reads::{ChangeNotifier, ERROR_DELAY, PartitionRead, PartitionReader};
use crate::session::IdlePartitions;

/// Records of at least this size are sent from their file. Fewer are cheaper to copy, because a
/// write to the socket can then carry several partitions.
const MIN_REGION_BYTES: usize = 128 << 10;

pub(super) struct FetchParams {
    pub(super) max_wait: Duration,
    /// A response without records waits at least so long for downloads from the object store.
    pub(super) download_wait: Duration,
    /// The response is delayed until there are this many bytes.
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    pub(super) read_committed: bool,
    /// Whether the client can only fetch from leaders.
    pub(super) leader_only: bool,
}

/// A Fetch request that may wait for records.
pub(super) struct DelayedFetch<'a> {
    pub(super) targets: FetchTargets<'a>,
    /// The other partitions of the consumer. They become targets when they change.
    pub(super) idle: &'a mut IdlePartitions,
    pub(super) params: FetchParams,
    pub(super) replica_selector: Option<RackAwareReplicaSelector<'a>>,
    pub(super) memory: &'a ResponseMemory,
    pub(super) reader: PartitionReader<'a>,
}

/// The records of a partition that were too few for a response. They were counted and dropped,
/// because they would occupy response memory for the whole wait. The response reads them again.
#[derive(Clone, Copy)]
struct CountedRecords {
    bytes: usize,
    /// The offset after the last of them.
    end: i64,
}

/// The result of reading all partitions once.
pub(super) struct ReadResult {
    pub(super) partitions: FetchedPartitions,
    /// The bytes of all records, including those that were counted before.
    pub(super) bytes: usize,
    pub(super) reservation: ResponseReservation,
    /// The records of each target up to now.
    counted: Vec<CountedRecords>,
    /// For each target, the offset that must become readable before it is worth reading again.
    next_offsets: Vec<Offset>,
    /// The bytes read since the task last yielded to other connections.
    bytes_since_yield: usize,
    /// Whether a batch did not fit into the memory that was left. The other partitions are not read
    /// then, because most of these reads would be wasted.
    is_out_of_memory: bool,
    /// Whether there is something to report at once, such as an error or a diverging log.
    respond_now: bool,
    /// The targets whose next records are being downloaded, by their index, with the offset of these.
    downloads: Vec<(usize, Offset)>,
    /// Whether a download has failed.
    has_remote_error: bool,
}

impl ReadResult {
    /// How long after its arrival a request with this result is answered at the latest.
    fn max_wait(&self, params: &FetchParams) -> Duration {
        if self.has_remote_error {
            params.max_wait.min(ERROR_DELAY)
        } else if self.bytes == 0 && !self.downloads.is_empty() {
            params.max_wait.max(params.download_wait)
        } else {
            params.max_wait
        }
    }
}

impl DelayedFetch<'_> {
    /// Reads until there are `min_bytes`, until there is something to report at once, or until the
    /// deadline.
    pub(super) async fn run(&mut self, started: Instant) -> ReadResult {
        let min_bytes = self.params.min_bytes.min(self.params.max_bytes);
        let (mut counted, mut has_lost_partition) = (Vec::new(), false);
        loop {
            let is_complete = counted
                .iter()
                .all(|records: &CountedRecords| records.bytes == 0);
            let mut result = self.read_all(counted).await;
            let deadline = started + result.max_wait(&self.params);
            if result.bytes >= min_bytes
                || result.respond_now
                || has_lost_partition
                || (self.targets.found.is_empty() && self.idle.is_empty())
                || Instant::now() >= deadline
            {
                let skips_news = result.bytes == 0 && !self.idle.is_empty();
                if is_complete && !skips_news {
                    return result;
                }
                // Frees its memory before more is reserved.
                drop(result);
                if skips_news {
                    self.targets.add(self.idle.take_all());
                }
                return self.read_all(Vec::new()).await;
            }
            let notifier = self.watch_targets(&result);
            counted = std::mem::take(&mut result.counted);
            let empty = Some(result).filter(|result| result.bytes == 0 && self.idle.is_empty());
            let changed = async {
                tokio::select! {
                    biased;
                    () = self.idle.changed() => {}
                    () = notifier.notified() => {}
                }
            };
            if timeout_at(deadline, changed).await.is_err()
                && let Some(result) = empty
            {
                return result;
            }
            has_lost_partition = !self.targets.add(self.idle.take_changed(Instant::now()));
        }
    }

    /// Returns what is notified when one of the targets is worth reading again.
    fn watch_targets(&self, result: &ReadResult) -> Arc<ChangeNotifier> {
        let notifier = Arc::new(ChangeNotifier::default());
        for (target, offset) in self.targets.found.iter().zip(&result.next_offsets) {
            if let Ok(partition) = &target.replica {
                let waiter: Weak<ChangeNotifier> = Arc::downgrade(&notifier);
                partition.when_readable(*offset, self.params.read_committed, waiter);
                // The leader may have changed since the read.
                if check_epoch(partition, &target.requested.fetch, &self.params).is_err() {
                    notifier.changed();
                }
            }
        }
        for &(index, offset) in &result.downloads {
            if let Ok(partition) = &self.targets.found[index].replica {
                self.reader.when_downloaded(partition, offset, &notifier);
            }
        }
        notifier
    }

    /// Reads the records after those that were counted, from all targets in their order. The
    /// first partition with records returns at least one batch, even if it exceeds the
    /// limits.
    async fn read_all(&self, mut counted: Vec<CountedRecords>) -> ReadResult {
        let targets = &self.targets.found;
        counted.extend(
            targets[counted.len()..]
                .iter()
                .map(|target| CountedRecords {
                    bytes: 0,
                    end: target.requested.fetch.fetch_offset,
                }),
        );
        let mut result = ReadResult {
            partitions: Vec::with_capacity(targets.len()),
            bytes: counted.iter().map(|it| it.bytes).sum(),
            reservation: self.memory.reservation(),
            counted,
            next_offsets: Vec::with_capacity(targets.len()),
            bytes_since_yield: 0,
            is_out_of_memory: false,
            respond_now: false,
            downloads: Vec::new(),
            has_remote_error: false,
        };
        for (index, FetchTarget { requested, replica }) in targets.iter().enumerate() {
            let fetch = &requested.fetch;
            let mut is_remote_error = false;
            let read = match replica {
                Ok(partition) => self
                    .read_partition(partition, fetch, index, &mut result)
                    .await
                    .map_err(|error| {
                        log_storage_error(partition, &error);
                        is_remote_error = matches!(error, ReadFailure::Remote(_));
                        error.error_code()
                    }),
                Err(error) => Err(*error),
            };
            let (data, next_offset) = read.unwrap_or_else(|error| {
                // The response may wait after a failed download, and new records don't change that.
                let never = Offset::new(i64::MAX);
                (PartitionData::without_records(fetch.index, error), never)
            });
            result.has_remote_error |= is_remote_error;
            result.respond_now |= (data.error != ErrorCode::None && !is_remote_error)
                || data.diverging_epoch.is_some()
                || data.preferred_read_replica.is_some();
            result.next_offsets.push(next_offset);
            result.partitions.push((fetch.topic.clone(), data));
        }
        // Records that are there don't wait for those in the object store.
        result.respond_now |= result.bytes > 0 && !result.downloads.is_empty();
        result.reservation.release_unused();
        result
    }

    /// Reads a partition in steps of at most `MAX_READ_BYTES`. `index` is that of its target.
    /// Returns its data and the offset that must become readable before it is worth reading again.
    async fn read_partition(
        &self,
        partition: &Arc<Partition>,
        fetch: &FetchPartition,
        index: usize,
        result: &mut ReadResult,
    ) -> Result<(PartitionData, Offset), ReadFailure> {
        let committed = self.params.read_committed;
        let (mut data, offsets, end) = check_partition(partition, fetch, &self.params)?;
        let next_offset = Offset::try_from(fetch.fetch_offset).map_or(end, |from| from.max(end));
        if data.diverging_epoch.is_some() {
            return Ok((data, next_offset));
        }
        data.preferred_read_replica = self
            .replica_selector
            .as_ref()
            .and_then(|selector| selector.preferred_replica(partition, fetch.fetch_offset));
        if data.preferred_read_replica.is_some() {
            return Ok((data, next_offset));
        }
        data.aborted = committed.then(Vec::new);
        let CountedRecords {
            bytes: counted_bytes,
            end: mut from,
        } = result.counted[index];
        let partition_limit = fetch.max_bytes.max(0) as usize;
        let mut remaining = self
            .params
            .max_bytes
            .saturating_sub(result.bytes)
            .min(partition_limit.saturating_sub(counted_bytes));
        loop {
            // Without records to read, no memory is needed. The read still reports errors.
            let has_records = (offsets.log_start.get()..end.get()).contains(&from);
            let at_least_one = result.bytes == 0;
            let has_room = remaining > 0 && !result.is_out_of_memory;
            let reserved = if has_records && (has_room || at_least_one) {
                result.reservation.reserve(remaining.max(1)).await
            } else {
                0
            };
            let request = ReadRequest {
                offsets,
                from,
                max_bytes: reserved.min(remaining),
                at_least_one,
                read_committed: committed,
                may_block: false,
                min_region_bytes: Some(MIN_REGION_BYTES),
            };
            let batches = match self.reader.read(partition, request).await {
                Ok(PartitionRead::Batches(batches)) => batches,
                Ok(PartitionRead::Downloading(offset)) => {
                    result.downloads.push((index, offset));
                    break;
                }
                // The records that were read before the error are valid. The next fetch reports it.
                Err(_) if !data.records.is_empty() => break,
                Err(error) => return Err(error),
            };
            let copied_bytes: usize = batches.data.iter().map(Bytes::len).sum();
            if !result.reservation.add_read(copied_bytes) {
                // Only the first batch can be larger than its reservation.
                drop(batches);
                result.reservation.wait_for(copied_bytes).await;
                continue;
            }
            let mut bytes = copied_bytes;
            data.records
                .extend(batches.data.into_iter().map(Chunk::Memory));
            if let Some(region) = batches.region {
                result.reservation.add_region(region.len());
                bytes += region.len();
                data.records.push(Chunk::File(region));
            }
            result.bytes += bytes;
            result.counted[index].bytes += bytes;
            result.bytes_since_yield += bytes;
            remaining = remaining.saturating_sub(bytes);
            if let Some(aborted) = &mut data.aborted {
                aborted.extend(batches.aborted);
            }
            if result.bytes_since_yield >= MAX_READ_BYTES / 2 {
                result.bytes_since_yield = 0;
                tokio::task::yield_now().await;
            }
            let Some(next) = batches.end else {
                result.is_out_of_memory |=
                    has_records && result.bytes > 0 && reserved < remaining.min(MAX_READ_BYTES);
                break;
            };
            from = next.get();
            result.counted[index].end = from;
            if remaining == 0 || next >= end {
                break;
            }
        }
        // There is more, but it does not fit, or is not downloaded yet. So there is no point in waiting
        // for `min_bytes`, or the wait would be one for the store.
        result.respond_now |= result.bytes > 0 && from < end.get();
        if let Some(aborted) = data.aborted.as_mut().filter(|_| data.records.len() > 1) {
            aborted.sort_unstable_by_key(|(producer, first)| (first.get(), producer.get()));
            aborted.dedup();
        }
        Ok((data, next_offset))
    }
}

/// Checks whether this replica may answer, and the leader epoch in the client's metadata.
pub(super) fn check_epoch(
    partition: &Partition,
    fetch: &FetchPartition,
    params: &FetchParams,
) -> Result<LeaderEpoch, PartitionError> {
    let epoch = Some(fetch.current_leader_epoch);
    if params.leader_only {
        partition.check_leader(epoch)
    } else {
        partition.check_replica(epoch)
    }
}

/// Checks the leader epochs of the client. Returns the data of the partition without records, the
/// offsets of the log, and the end of the records that can be read.
fn check_partition(
    partition: &Partition,
    fetch: &FetchPartition,
    params: &FetchParams,
) -> Result<(PartitionData, LogOffsets, Offset), PartitionError> {
    check_epoch(partition, fetch, params)?;
    let offsets = partition.offsets();
    let end = if params.read_committed {
        offsets.last_stable
    } else {
        offsets.high_watermark
    };
    let mut data = PartitionData {
        high_watermark: offsets.high_watermark.get(),
        last_stable_offset: offsets.last_stable.get(),
        log_start_offset: offsets.log_start.get(),
        ..PartitionData::without_records(fetch.index, ErrorCode::None)
    };
    if fetch.fetch_offset >= end.get() && !partition.receives_records() {
        return Err(PartitionError::NotLeader);
    }
    // Only the leader knows that an offset does not exist. A follower may still be copying the log, and a
    // consumer that took its word would reset its position.
    let is_missing = fetch.fetch_offset < offsets.log_start.get()
        || (fetch.fetch_offset > offsets.log_end.get() && !partition.is_mirror());
    if is_missing {
        partition.check_leader(None)?;
    }
    if let Ok(last_epoch) = LeaderEpoch::try_from(fetch.last_fetched_epoch) {
        let diverging = partition.diverging_epoch(last_epoch, fetch.fetch_offset)?;
        data.diverging_epoch = diverging.map(|(epoch, end)| (epoch.get(), end.get()));
    }
    Ok((data, offsets, end))
}
