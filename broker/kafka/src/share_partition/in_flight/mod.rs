//! The records of a share partition between its start offset and the last one that was delivered
//! (rule share-state). A state machine without I/O.
//!
//! Acquiring a record takes effect at once and is not stored. Every other change is a *transition*:
//! it is queued, written to the share coordinator, and only then takes effect. If the write fails,
//! the transition is undone. Meanwhile nothing else can happen to the record.
//!
//! A group with a dead-letter queue gives up a record in two transitions: to `Archiving`, and to
//! `Archived` once the dead-letter topic has it (rule dead-letters).

mod acknowledge;
mod acquire;
mod archiving;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::Offset;
use chronik_coordinator::share_state::{ArchiveCause, RecordState, ShareState, StateBatch};
#[cfg(any(test, feature = "testing"))]
use chronik_core::planted_bugs::{PlantedBug, is_planted};

pub use self::acknowledge::{AcknowledgeType, Acknowledgement};
pub use self::acquire::{AcquireMode, AcquireRequest, Acquisition, LogBatch};
pub(super) use self::archiving::ArchivingRecords;

/// The settings of a share group that limit deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeliveryLimits {
    pub lock_duration: Duration,
    /// A record that is released after this many deliveries is archived.
    pub delivery_count: i16,
    /// No new batch is acquired that begins this many offsets after the start offset, or more.
    pub in_flight_records: i64,
    pub may_renew: bool,
    pub has_dead_letter_queue: bool,
}

impl DeliveryLimits {
    /// The next state of a record that the group gives up.
    fn given_up(&self, cause: ArchiveCause) -> RecordState {
        if self.has_dead_letter_queue {
            RecordState::Archiving(cause)
        } else {
            RecordState::Archived
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct AcquisitionLock {
    member: Arc<str>,
    expires_at: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Transition {
    Queued(RecordState),
    Writing(RecordState),
}

/// Consecutive offsets with the same history.
#[derive(Debug, Clone, PartialEq, Eq)]
struct InFlightBatch {
    last_offset: i64,
    /// The durable state. It is `Available` while a member holds the lock.
    state: RecordState,
    delivery_count: i16,
    /// The number of records that were delivered together with these at first.
    first_delivery_size: i64,
    lock: Option<AcquisitionLock>,
    transition: Option<Transition>,
}

impl InFlightBatch {
    fn undelivered(last_offset: i64) -> Self {
        Self {
            last_offset,
            state: RecordState::Available,
            delivery_count: 0,
            first_delivery_size: 0,
            lock: None,
            transition: None,
        }
    }

    fn is_available(&self) -> bool {
        self.state == RecordState::Available && self.lock.is_none() && self.transition.is_none()
    }

    /// The lock, unless the delivery is ending already.
    fn held_lock(&self) -> Option<&AcquisitionLock> {
        self.lock.as_ref().filter(|_| self.transition.is_none())
    }

    fn release(&mut self, limits: &DeliveryLimits) {
        let next = if self.delivery_count >= limits.delivery_count {
            limits.given_up(ArchiveCause::DeliveryLimit)
        } else {
            RecordState::Available
        };
        self.transition = Some(Transition::Queued(next));
    }
}

/// The in-flight records of a share partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct InFlightRecords {
    start_offset: i64,
    /// By first offset. They cover the offsets from `start_offset` on without a gap.
    batches: BTreeMap<i64, InFlightBatch>,
}

impl InFlightRecords {
    /// Continues from a durable state. Records that were acquired are available again.
    pub(super) fn load(start_offset: i64, stored: &[StateBatch]) -> Self {
        let mut records = Self {
            start_offset,
            batches: BTreeMap::new(),
        };
        for stored in stored {
            records.update(stored.first_offset, stored.last_offset, |batch| {
                batch.state = stored.state;
                batch.delivery_count = stored.delivery_count;
                batch.first_delivery_size = stored.last_offset - stored.first_offset + 1;
            });
        }
        records
    }

    pub(super) fn start_offset(&self) -> i64 {
        self.start_offset
    }

    /// One past the last in-flight record.
    pub(super) fn end_offset(&self) -> i64 {
        let last = self.batches.last_key_value();
        last.map_or(self.start_offset, |(_, batch)| batch.last_offset + 1)
    }

    /// The number of records that members hold.
    pub(super) fn acquired_count(&self) -> i64 {
        self.count(|batch| batch.lock.is_some())
    }

    /// The number of offsets below the high watermark that are not done with.
    pub(super) fn lag(&self, high_watermark: i64) -> i64 {
        (high_watermark - self.start_offset - self.count(|batch| batch.state.is_terminal())).max(0)
    }

    fn count(&self, is_counted: impl Fn(&InFlightBatch) -> bool) -> i64 {
        let counted = self.batches.iter().filter(|(_, batch)| is_counted(batch));
        counted.map(|(first, it)| it.last_offset - first + 1).sum()
    }

    /// The batches with offsets from `offset` on, each with the first such offset.
    fn batches_from(&self, offset: i64) -> impl Iterator<Item = (i64, &InFlightBatch)> {
        let floor = self.batches.range(..=offset).next_back();
        self.batches
            .range(floor.map_or(offset, |(first, _)| *first)..)
            .filter(move |(_, batch)| batch.last_offset >= offset)
            .map(move |(first, batch)| (offset.max(*first), batch))
    }

    /// Changes the offsets `first..=last`. Those beyond the end become in-flight records.
    fn update(&mut self, first: i64, last: i64, change: impl FnMut(&mut InFlightBatch)) {
        if first > last {
            return;
        }
        let end = self.end_offset();
        if last >= end {
            self.batches.insert(end, InFlightBatch::undelivered(last));
        }
        self.split_at(first);
        self.split_at(last + 1);
        let batches = self.batches.range_mut(first..=last);
        batches.map(|(_, batch)| batch).for_each(change);
    }

    fn split_at(&mut self, offset: i64) {
        if let Some((_, batch)) = self.batches.range_mut(..offset).next_back()
            && batch.last_offset >= offset
        {
            let rest = batch.clone();
            batch.last_offset = offset - 1;
            self.batches.insert(offset, rest);
        }
    }

    /// Archives the available offsets in `first..=last`, because the log has nothing to deliver
    /// there.
    pub(super) fn skip(&mut self, first: i64, last: i64) {
        self.update(first, last, |batch| {
            if batch.is_available() {
                batch.transition = Some(Transition::Queued(RecordState::Archived));
            }
        });
    }

    /// Lets the locks of a member expire. They stay expired if a transition is undone.
    pub(super) fn release_member(&mut self, member: &str, limits: &DeliveryLimits) {
        for batch in self.batches.values_mut() {
            if let Some(lock) = batch.lock.as_mut().filter(|lock| &*lock.member == member) {
                lock.expires_at = Duration::ZERO;
                if batch.transition.is_none() {
                    batch.release(limits);
                }
            }
        }
    }

    /// Releases the records whose locks have expired. Returns their number.
    pub(super) fn expire_locks(&mut self, now: Duration, limits: &DeliveryLimits) -> i64 {
        let mut expired = 0;
        for (first, batch) in &mut self.batches {
            if batch.held_lock().is_some_and(|lock| lock.expires_at <= now) {
                batch.release(limits);
                expired += batch.last_offset - first + 1;
            }
        }
        expired
    }

    pub(super) fn next_expiry(&self) -> Option<Duration> {
        let locks = self.batches.values().filter_map(InFlightBatch::held_lock);
        locks.map(|lock| lock.expires_at).min()
    }

    /// Takes all queued transitions as one change of the durable state, or `None` if there is
    /// nothing to write. [`Self::finish_write`] must follow before the next call.
    pub(super) fn start_write(&mut self) -> Option<ShareState> {
        let mut change = ShareState::default();
        let mut start_offset = self.start_offset;
        for (&first_offset, batch) in &mut self.batches {
            let next = batch.transition.map(|transition| match transition {
                Transition::Queued(next) => next,
                Transition::Writing(_) => unreachable!("one write is under way at most"),
            });
            batch.transition = next.map(Transition::Writing);
            let is_done = next.unwrap_or(batch.state).is_terminal();
            #[cfg(any(test, feature = "testing"))]
            let is_done = is_done
                || (batch.held_lock().is_some() && is_planted(PlantedBug::StartPassesHeldRecords));
            if first_offset == start_offset && is_done {
                start_offset = batch.last_offset + 1;
            } else if let Some(state) = next {
                change.push(StateBatch {
                    first_offset,
                    last_offset: batch.last_offset,
                    state,
                    delivery_count: batch.delivery_count,
                });
            }
        }
        change.start_offset = Offset::try_from(start_offset).ok();
        (start_offset > self.start_offset || !change.batches.is_empty()).then_some(change)
    }

    /// Completes the transitions of the write, or undoes them.
    pub(super) fn finish_write(&mut self, is_committed: bool) {
        for batch in self.batches.values_mut() {
            if let Some(Transition::Writing(next)) = batch.transition {
                batch.transition = None;
                if is_committed {
                    batch.state = next;
                    batch.lock = None;
                } else if batch.state.is_archiving() {
                    // Its dead letter can't be undone, and is not to be written again.
                    batch.transition = Some(Transition::Queued(next));
                }
            }
        }
        while is_committed
            && let Some(first) = self.batches.first_entry()
            && first.get().state.is_terminal()
        {
            self.start_offset = first.remove().last_offset + 1;
        }
    }
}
