//! Reads and acquires records, and waits until there are some, or until the timeout.

use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::Offset;
use chronik_core::log::{LogOffsets, ReadBatches, ReadError};
use chronik_core::stream::{Partition, PartitionError, ReadRequest};
use chronik_protocol::ErrorCode;
use chronik_protocol::response_memory::{MAX_READ_BYTES, ResponseReservation};
use chronik_protocol::share_fetch::TopicIdPartition;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::Broker;
use crate::common::errors::{ApiError, ReadFailure, ToErrorCode, log_storage_error};
use crate::common::partition_reads::{ChangeNotifier, ERROR_DELAY, PartitionRead, PartitionReader};
use crate::share_partition::{AcquireRequest, Acquisition, SharePartition, split_batches};

/// What a read takes beyond the estimated size of the wanted records.
const EXTRA_READ_BYTES: usize = 32 << 10;

pub(super) struct ShareFetchParams {
    /// A response without records waits at least so long for downloads from the object store.
    pub download_wait: Duration,
    pub min_bytes: usize,
    pub max_bytes: usize,
    pub read_committed: bool,
    pub acquire: AcquireRequest,
}

/// A partition of the session, and what the fetch got from it.
pub(super) struct ShareFetchTarget {
    pub id: TopicIdPartition,
    partition: Arc<SharePartition>,
    pub records: Vec<Bytes>,
    pub acquisition: Acquisition,
    pub error: Option<ApiError>,
    /// The offsets that were counted towards `min_bytes`, and their bytes.
    counted: (Range<i64>, usize),
}

impl ShareFetchTarget {
    pub(super) fn new(id: TopicIdPartition, partition: Arc<SharePartition>) -> Self {
        Self {
            id,
            partition,
            records: Vec::new(),
            acquisition: Acquisition::default(),
            error: None,
            counted: (0..0, 0),
        }
    }

    pub(super) fn topic(&self) -> &Arc<str> {
        self.partition.replica().topic()
    }

    /// Acquires records of a read that began at `from`, and keeps the batches that have any.
    /// Returns their bytes.
    fn acquire(
        &mut self,
        from: i64,
        read: ReadBatches,
        request: &AcquireRequest,
    ) -> Result<usize, ApiError> {
        let (batches, data) = split_batches(read)
            .map_err(|error| ApiError::new(ErrorCode::CorruptMessage, error.to_string()))?;
        self.partition
            .acquire(from, &batches, request, &mut self.acquisition);
        let ranges = &self.acquisition.ranges;
        let mut kept = 0;
        for (batch, bytes) in batches.iter().zip(data) {
            let next = ranges.partition_point(|range| range.last_offset < batch.first_offset);
            if ranges
                .get(next)
                .is_some_and(|range| range.first_offset <= batch.last_offset)
            {
                kept += bytes.len();
                self.records.push(bytes);
            }
        }
        self.partition.replica().log().count_bytes_out(kept as u64);
        Ok(kept)
    }
}

/// A ShareFetch request that may wait for records.
pub(super) struct DelayedShareFetch<'a> {
    broker: &'a Broker,
    /// `max_records` is reduced by what earlier partitions have delivered.
    params: ShareFetchParams,
    reservation: ResponseReservation,
    /// The bytes of the records in the response.
    bytes: usize,
    /// The partitions whose next records are being downloaded, with the offset of these.
    downloads: Vec<(Arc<Partition>, Offset)>,
}

impl<'a> DelayedShareFetch<'a> {
    pub(super) fn new(broker: &'a Broker, params: ShareFetchParams) -> Self {
        Self {
            broker,
            params,
            reservation: broker.response_memory.reservation(),
            bytes: 0,
            downloads: Vec::new(),
        }
    }

    /// Runs until a target has records or an error. Returns the memory of the records.
    pub(super) async fn run(
        mut self,
        targets: &mut [ShareFetchTarget],
        deadline: Instant,
    ) -> Option<ResponseReservation> {
        let download_deadline = deadline.max(Instant::now() + self.params.download_wait);
        let mut is_due = targets.is_empty() || Instant::now() >= deadline;
        loop {
            // Before the attempt, so that no change is missed.
            let notifier = Arc::new(ChangeNotifier::default());
            for ShareFetchTarget { partition, .. } in targets.iter() {
                let waiter: Weak<ChangeNotifier> = Arc::downgrade(&notifier);
                partition.when_available(waiter.clone());
                let end = self.readable_end(&partition.replica().offsets());
                partition
                    .replica()
                    .when_readable(end, self.params.read_committed, waiter);
            }
            self.downloads.clear();
            // An error shows again when records are acquired.
            if is_due || self.has_min_bytes(targets).await != Ok(false) {
                for target in targets.iter_mut() {
                    target.acquisition = Acquisition::default();
                    target.error = self.acquire(target).await.err();
                    self.params.acquire.max_records -= target.acquisition.count;
                }
            }
            self.reservation.release_unused();
            let awaits_download = !self.downloads.is_empty() && Instant::now() < download_deadline;
            if (is_due && !awaits_download) || self.bytes > 0 {
                return (self.bytes > 0).then_some(self.reservation);
            }
            let error = targets.iter().find_map(|it| Some(it.error.as_ref()?.code));
            if let Some(error) = error {
                if error != ErrorCode::NotLeaderOrFollower {
                    sleep_until(deadline.min(Instant::now() + ERROR_DELAY)).await;
                }
                return None;
            }
            for (partition, offset) in &self.downloads {
                PartitionReader::new(self.broker).when_downloaded(partition, *offset, &notifier);
            }
            let wait_until = if is_due { download_deadline } else { deadline };
            is_due = timeout_at(wait_until, notifier.notified()).await.is_err()
                || Instant::now() >= deadline;
        }
    }

    fn readable_end(&self, offsets: &LogOffsets) -> Offset {
        if self.params.read_committed {
            offsets.last_stable
        } else {
            offsets.high_watermark
        }
    }

    /// The first offset from `from` on that can be read and acquired.
    fn next_offset(&self, partition: &SharePartition, from: i64) -> Result<Option<i64>, ApiError> {
        let end = self.readable_end(&partition.replica().offsets());
        Ok(partition
            .next_fetch_offset(from)?
            .filter(|next| *next < end.get()))
    }

    /// Whether the logs have `min_bytes` after their first available records. Nothing is acquired
    /// before that, because the locks would run during the wait.
    async fn has_min_bytes(&mut self, targets: &mut [ShareFetchTarget]) -> Result<bool, ApiError> {
        let mut missing = self.params.min_bytes;
        if missing <= 1 {
            return Ok(true);
        }
        for ShareFetchTarget {
            partition,
            counted: (offsets, bytes),
            ..
        } in targets
        {
            let Some(first) = self.next_offset(partition, 0)? else {
                continue;
            };
            if offsets.start != first {
                (*offsets, *bytes) = (first..first, 0);
            }
            while *bytes < missing {
                let reserved = self.reservation.reserve(missing - *bytes).await;
                let read = self.read(partition, offsets.end, reserved).await?;
                let Some(end) = read.end else { break };
                offsets.end = end.get();
                *bytes += size(&read);
            }
            missing = missing.saturating_sub(*bytes);
        }
        // As for Fetch, records that are there don't wait for those in the object store.
        Ok(missing == 0 || !self.downloads.is_empty())
    }

    /// Acquires records of one partition, in reads of at most `MAX_READ_BYTES`.
    async fn acquire(&mut self, target: &mut ShareFetchTarget) -> Result<(), ApiError> {
        let partition = Arc::clone(&target.partition);
        let mut next = 0;
        // The reservation for a first batch that is larger than a read.
        let mut oversize = 0;
        while self.next_offset(&partition, next)?.is_some() {
            let wanted = self.params.acquire.max_records - target.acquisition.count;
            if wanted <= 0 || target.acquisition.is_complete || self.bytes >= self.params.max_bytes
            {
                break;
            }
            // Memory first: a fetch that holds the lock must not wait for those that want it.
            let reserved = self
                .reservation
                .reserve(self.params.max_bytes - self.bytes)
                .await;
            let mut record_bytes = partition.fetch_lock.lock().await;
            let Some(from) = self.next_offset(&partition, next)? else {
                break;
            };
            let estimate =
                record_bytes.map_or(reserved, |it| it * wanted as usize + EXTRA_READ_BYTES);
            let read = self.read(&partition, from, reserved.min(estimate)).await?;
            let (Some(end), bytes) = (read.end, size(&read)) else {
                break;
            };
            if bytes > reserved.max(oversize) {
                drop((record_bytes, read));
                self.reservation.wait_for(bytes).await;
                oversize = bytes;
                continue;
            }
            next = end.get();
            *record_bytes = Some(bytes.div_ceil((next - from).max(1) as usize));
            let kept = target.acquire(from, read, &self.params.acquire)?;
            drop(record_bytes);
            if kept > 0 {
                self.bytes += kept;
                // The batches keep the buffer of the whole read.
                let is_reserved = self.reservation.add_read(bytes);
                debug_assert!(is_reserved, "the read is no larger than its reservation");
            }
        }
        Ok(())
    }

    async fn read(
        &mut self,
        partition: &SharePartition,
        from: i64,
        max_bytes: usize,
    ) -> Result<ReadBatches, ApiError> {
        let replica = partition.replica();
        let request = ReadRequest {
            offsets: replica.offsets(),
            from,
            max_bytes,
            at_least_one: self.bytes == 0,
            read_committed: self.params.read_committed,
            may_block: false,
            min_region_bytes: None,
        };
        let reader = PartitionReader::new(self.broker);
        match reader.read(replica, request).await {
            Ok(PartitionRead::Downloading(offset)) => {
                self.downloads.push((Arc::clone(replica), offset));
                Ok(ReadBatches::default())
            }
            Ok(PartitionRead::Batches(read)) => {
                if size(&read) >= MAX_READ_BYTES / 2 {
                    tokio::task::yield_now().await;
                }
                Ok(read)
            }
            // The log start has just moved. The next attempt skips to it.
            Err(ReadFailure::Local(PartitionError::Read(ReadError::OutOfRange { .. }))) => {
                Ok(ReadBatches::default())
            }
            Err(error) => {
                log_storage_error(replica, &error);
                Err(ApiError::without_message(error.error_code()))
            }
        }
    }
}

fn size(read: &ReadBatches) -> usize {
    read.data.iter().map(Bytes::len).sum()
}
