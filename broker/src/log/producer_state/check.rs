//! The leader's checks of a batch against the state of its producer. Followers and recovery make
//! none.

use chronik_base::ids::{Offset, ProducerId};
use chronik_base::record::EndTransactionMarker;
use chronik_base::record::batch::BatchHeader;

use super::{BatchMetadata, ProducerStateEntry, ProducerStateManager, VerificationGuards};
use crate::log::error::AppendError;
use crate::log::types::AppendOrigin;

/// Whether a valid batch is already in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BatchCheck {
    New,
    /// The batch is new, unless its producer has an earlier one that the log lacks (rule first-batch).
    PossibleGap,
    /// The batch is a retry of one at these offsets.
    Duplicate {
        base: Offset,
        /// One past the last record.
        end: Offset,
        /// The largest timestamp, ms.
        timestamp_ms: i64,
    },
}

impl ProducerStateManager {
    /// Checks a batch's epoch, its transaction and its sequence, in this order
    /// (rule txn-verification).
    pub(crate) fn check(
        &self,
        header: &BatchHeader,
        marker: Option<EndTransactionMarker>,
        origin: AppendOrigin,
        guards: &VerificationGuards,
    ) -> Result<BatchCheck, AppendError> {
        let Some(producer_id) = header.producer() else {
            return Ok(BatchCheck::New);
        };
        let known = self.get(producer_id.get());
        let known = known.as_deref();
        if header.is_control() {
            if let (Some(known), Some(marker)) = (known, marker) {
                check_marker(known, header.producer_epoch, marker, origin)?;
            }
            if matches!(origin, AppendOrigin::EndingMarker(_))
                && known.is_none_or(|it| it.transaction_start.is_none())
            {
                return Err(AppendError::NotInTransaction(producer_id));
            }
            return Ok(BatchCheck::New);
        }
        if origin.is_client()
            && let Some(duplicate) = known.and_then(|known| find_duplicate(known, header))
        {
            return Ok(duplicate);
        }
        let epoch = header.producer_epoch;
        let is_open = has_open_transaction(known, epoch)?;
        let highest_sequence = if header.is_transactional() && !is_open {
            guards.check(producer_id, epoch, origin.verification())?
        } else {
            i32::MAX
        };
        if origin.is_client() {
            let expected = match known {
                Some(known) => known.next_sequence(epoch),
                // Rule txn-sequences.
                None if origin.is_version_2() => 0,
                None => header.base_sequence.min(highest_sequence),
            };
            if header.base_sequence != expected {
                let got = header.base_sequence;
                return Err(AppendError::OutOfOrderSequence { expected, got });
            }
            if known.is_none() && expected > 0 {
                return Ok(BatchCheck::PossibleGap);
            }
        }
        if !header.is_transactional() && known.is_some_and(|it| it.transaction_start.is_some()) {
            return Err(AppendError::InvalidTransactionState(producer_id));
        }
        Ok(BatchCheck::New)
    }

    /// Whether a transaction of this epoch is open. Fails if the epoch is fenced.
    pub(crate) fn has_open_transaction(
        &self,
        producer_id: ProducerId,
        epoch: i16,
    ) -> Result<bool, AppendError> {
        has_open_transaction(self.get(producer_id.get()).as_deref(), epoch)
    }
}

fn has_open_transaction(
    known: Option<&ProducerStateEntry>,
    epoch: i16,
) -> Result<bool, AppendError> {
    match known {
        Some(known) if epoch < known.epoch => Err(fenced(known, epoch)),
        Some(known) => Ok(epoch == known.epoch && known.transaction_start.is_some()),
        None => Ok(false),
    }
}

fn fenced(known: &ProducerStateEntry, epoch: i16) -> AppendError {
    AppendError::InvalidProducerEpoch {
        current: known.epoch,
        got: epoch,
    }
}

/// A marker may be repeated, but must not end a later transaction (rule marker-fencing).
fn check_marker(
    known: &ProducerStateEntry,
    epoch: i16,
    marker: EndTransactionMarker,
    origin: AppendOrigin,
) -> Result<(), AppendError> {
    // In version 2 a marker ends the transaction of the epoch before its own.
    if has_open_transaction(Some(known), epoch)? && origin.is_version_2() {
        return Err(fenced(known, epoch));
    }
    if marker.coordinator_epoch < known.coordinator_epoch {
        return Err(AppendError::CoordinatorFenced {
            current: known.coordinator_epoch,
            got: marker.coordinator_epoch,
        });
    }
    Ok(())
}

fn find_duplicate(known: &ProducerStateEntry, header: &BatchHeader) -> Option<BatchCheck> {
    if known.epoch != header.producer_epoch {
        return None;
    }
    let same = |batch: &&BatchMetadata| {
        batch.base_sequence() == header.base_sequence
            && batch.last_sequence == header.last_sequence()
    };
    let is_next = header.base_sequence == known.next_sequence(known.epoch);
    let earlier = if is_next {
        &[]
    } else {
        known.failovers.batches()
    };
    // A batch may be known twice. A leader whose log began after it has accepted its retry as new.
    let batch = earlier.iter().chain(&known.batches).rfind(same)?;
    Some(BatchCheck::Duplicate {
        base: Offset::new(batch.last_offset - i64::from(batch.offset_delta)),
        end: Offset::new(batch.last_offset + 1),
        timestamp_ms: batch.timestamp,
    })
}
