//! Acknowledgements: a member says what became of the records that it holds.

use std::time::Duration;

use chronik_coordinator::share_state::{ArchiveCause, RecordState};

use super::{DeliveryLimits, InFlightRecords, Transition};
use crate::share_partition::ShareError;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// There is no record at this offset.
    Gap,
    Accept,
    /// The record is to be delivered again.
    Release,
    Reject,
    /// The member needs more time (KIP-1222).
    Renew,
}

impl AcknowledgeType {
    /// All types, in the order of their numbers on the wire.
    pub const ALL: [Self; 5] = [
        Self::Gap,
        Self::Accept,
        Self::Release,
        Self::Reject,
        Self::Renew,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Gap => "gap",
            Self::Accept => "accept",
            Self::Release => "release",
            Self::Reject => "reject",
            Self::Renew => "renew",
        }
    }
}

/// Consecutive offsets that are acknowledged alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acknowledgement {
    pub first_offset: i64,
    pub last_offset: i64,
    pub kind: AcknowledgeType,
}

impl InFlightRecords {
    /// Applies all acknowledgements, or none. They must be ordered. Offsets below the start offset
    /// are ignored. Returns whether there is something to write.
    pub(in crate::share_partition) fn acknowledge(
        &mut self,
        member: &str,
        acknowledgements: &[Acknowledgement],
        limits: &DeliveryLimits,
        now: Duration,
    ) -> Result<bool, ShareError> {
        let done = acknowledgements.partition_point(|it| it.last_offset < self.start_offset);
        let acknowledgements = &acknowledgements[done..];
        for acknowledgement in acknowledgements {
            self.check(member, acknowledgement, limits)?;
        }
        if !acknowledgements.is_sorted_by(|one, next| one.last_offset < next.first_offset) {
            // The first acknowledgement of an offset ends its delivery.
            return Err(ShareError::NotAcquired);
        }
        let end_as = |state| Some(Transition::Queued(state));
        for it in acknowledgements {
            self.update(it.first_offset, it.last_offset, |batch| match it.kind {
                AcknowledgeType::Accept => batch.transition = end_as(RecordState::Acknowledged),
                AcknowledgeType::Gap => batch.transition = end_as(RecordState::Archived),
                AcknowledgeType::Reject => {
                    batch.transition = end_as(limits.given_up(ArchiveCause::Rejected));
                }
                AcknowledgeType::Release => batch.release(limits),
                AcknowledgeType::Renew => {
                    let lock = batch.lock.as_mut().expect("the member holds the record");
                    lock.expires_at = now + limits.lock_duration;
                }
            });
        }
        Ok(acknowledgements
            .iter()
            .any(|it| it.kind != AcknowledgeType::Renew))
    }

    fn check(
        &self,
        member: &str,
        acknowledgement: &Acknowledgement,
        limits: &DeliveryLimits,
    ) -> Result<(), ShareError> {
        if self.batches.is_empty() {
            return Err(ShareError::NotAcquired);
        }
        if acknowledgement.last_offset >= self.end_offset() {
            return Err(ShareError::BeyondAcquired);
        }
        let holds_all = self
            .batches_from(acknowledgement.first_offset)
            .take_while(|(offset, _)| *offset <= acknowledgement.last_offset)
            .all(|(_, batch)| batch.held_lock().is_some_and(|it| &*it.member == member));
        if !holds_all {
            return Err(ShareError::NotAcquired);
        }
        if acknowledgement.kind == AcknowledgeType::Renew && !limits.may_renew {
            return Err(ShareError::RenewDisabled);
        }
        Ok(())
    }
}
