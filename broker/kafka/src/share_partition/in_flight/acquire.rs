//! Decides which of the records that were read from the log a member gets.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use chronik_protocol::share_fetch::AcquiredRecords;

use super::{AcquisitionLock, DeliveryLimits, InFlightBatch, InFlightRecords};

/// How far a batch may reach beyond the limit of in-flight records before it is cut. With this
/// bound the state of a partition fits into one record, even if every offset has its own state.
const MAX_RECORDS_BEYOND_LIMIT: i64 = 20_000;

/// The consumer's `share.acquire.mode` (KIP-1206).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcquireMode {
    /// Batches are acquired whole, even beyond the requested number of records.
    BatchOptimized,
    /// No more than the requested number of records is acquired.
    RecordLimit,
}

/// A record batch of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogBatch {
    pub first_offset: i64,
    pub last_offset: i64,
    /// False for a transaction marker, and for aborted records that the group must not see.
    pub is_deliverable: bool,
}

/// What a member asks for.
#[derive(Debug, Clone)]
pub struct AcquireRequest {
    pub member: Arc<str>,
    pub mode: AcquireMode,
    pub max_records: i64,
    /// The preferred number of records in one range of the response.
    pub batch_size: i64,
}

/// What one fetch has acquired from one partition, in one or more reads.
#[derive(Debug, Default)]
pub struct Acquisition {
    pub ranges: Vec<AcquiredRecords>,
    /// The number of offsets in `ranges`.
    pub count: i64,
    /// Whether the fetch gets no more records of this partition.
    pub is_complete: bool,
    /// The most records to deliver, if they have failed often before.
    throttle: Option<i64>,
}

impl Acquisition {
    /// The number of records of `batch` that may be added.
    ///
    /// One record that crashes its consumer must not take its neighbours to the delivery limit.
    /// So, as in Kafka, from half of the limit on records are delivered apart from others, half as
    /// many each time. The last delivery of a record has no other.
    fn room_for(&mut self, batch: &InFlightBatch, limits: &DeliveryLimits) -> i64 {
        let threshold = ((limits.delivery_count + 1) / 2).max(2);
        let deliveries = batch.delivery_count;
        if self.count == 0 && deliveries >= threshold {
            let halvings = (deliveries - threshold + 1).min(62);
            self.throttle = Some(if deliveries >= limits.delivery_count - 1 {
                1
            } else {
                (batch.first_delivery_size >> halvings).max(1)
            });
        }
        let last = self.ranges.last();
        match self.throttle {
            Some(most) if last.is_none_or(|it| it.delivery_count - 1 == deliveries) => {
                most - self.count
            }
            None if deliveries < threshold => i64::MAX,
            Some(_) | None => 0,
        }
    }

    fn add(&mut self, records: AcquiredRecords, request: &AcquireRequest) {
        self.count += records.count();
        match self.ranges.last_mut() {
            Some(last)
                if last.last_offset + 1 == records.first_offset
                    && last.delivery_count == records.delivery_count
                    && (request.mode == AcquireMode::RecordLimit
                        || last.count() < request.batch_size) =>
            {
                last.last_offset = records.last_offset;
            }
            _ => self.ranges.push(records),
        }
    }
}

impl InFlightRecords {
    /// The first offset from `from` on that can be acquired, if the log has it.
    pub(in crate::share_partition) fn next_fetch_offset(
        &self,
        from: i64,
        limits: &DeliveryLimits,
    ) -> Option<i64> {
        let in_flight = self.batches_from(from).find(|(_, it)| it.is_available());
        let new = self.end_offset().max(from);
        (in_flight.map(|(offset, _)| offset)).or((new < self.limit_offset(limits)).then_some(new))
    }

    fn limit_offset(&self, limits: &DeliveryLimits) -> i64 {
        self.start_offset.saturating_add(limits.in_flight_records)
    }

    /// Acquires records of `batches`, which are what the log has from the offset `from` on.
    pub(in crate::share_partition) fn acquire(
        &mut self,
        from: i64,
        batches: &[LogBatch],
        request: &AcquireRequest,
        limits: &DeliveryLimits,
        now: Duration,
        acquisition: &mut Acquisition,
    ) {
        let mut next = from;
        for batch in batches {
            // Compaction leaves gaps between batches.
            self.skip(next, batch.first_offset - 1);
            let first = next.max(batch.first_offset);
            next = batch.last_offset + 1;
            if !batch.is_deliverable {
                self.skip(first, batch.last_offset);
                continue;
            }
            let flow = self.select(first, batch.last_offset, request, limits, acquisition);
            if flow.is_break() || acquisition.count >= request.max_records {
                acquisition.is_complete = true;
                break;
            }
        }
        for range in &acquisition.ranges {
            self.update(range.first_offset.max(from), range.last_offset, |batch| {
                debug_assert!(batch.is_available(), "only available records are selected");
                if batch.delivery_count == 0 {
                    batch.first_delivery_size = range.count();
                }
                batch.delivery_count = range.delivery_count;
                batch.lock = Some(AcquisitionLock {
                    member: Arc::clone(&request.member),
                    expires_at: now + limits.lock_duration,
                });
            });
        }
    }

    /// Adds the available offsets of one batch of the log to the acquisition. Breaks at a limit.
    fn select(
        &self,
        first: i64,
        last: i64,
        request: &AcquireRequest,
        limits: &DeliveryLimits,
        acquisition: &mut Acquisition,
    ) -> ControlFlow<()> {
        let end = self.end_offset();
        let new = InFlightBatch::undelivered(last);
        let available = (self.batches_from(first).chain([(end.max(first), &new)]))
            .take_while(|(offset, _)| *offset <= last)
            .filter(|(_, batch)| batch.is_available());
        for (offset, batch) in available {
            let offered = batch.last_offset.min(last) - offset + 1;
            let mut count = offered.min(acquisition.room_for(batch, limits));
            if request.mode == AcquireMode::RecordLimit {
                count = count.min(request.max_records - acquisition.count);
            }
            if offset >= end {
                let room = self.limit_offset(limits) - offset;
                count = count.min(match request.mode {
                    AcquireMode::BatchOptimized if room > 0 => room + MAX_RECORDS_BEYOND_LIMIT,
                    AcquireMode::BatchOptimized | AcquireMode::RecordLimit => room,
                });
            }
            if count > 0 {
                let records = AcquiredRecords {
                    first_offset: offset,
                    last_offset: offset + count - 1,
                    delivery_count: batch.delivery_count.saturating_add(1),
                };
                acquisition.add(records, request);
            }
            if count < offered {
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }
}
