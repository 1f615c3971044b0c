//! Which batch may begin a transaction in a partition (rule txn-verification, KIP-890).
//!
//! The leader sets a guard and asks the coordinator. The transaction may end before the answer
//! arrives. Its marker removes the guard, so the late batch is refused. Otherwise it would begin a
//! transaction that nothing ends.

use std::collections::BTreeMap;

use chronik_base::ids::ProducerId;
use chronik_base::record::batch::BatchHeader;

use crate::log::error::AppendError;
use crate::log::types::{AppendOrigin, Verification};
#[cfg(any(test, feature = "testing"))]
use crate::planted_bugs::{PlantedBug, is_planted};

/// The most guards of a partition. Any client can have one set, with a made-up producer id.
const MAX_GUARDS: usize = 4096;

/// A guard is kept for at least so long, which is longer than clients retry a batch by default.
const GUARD_LIFETIME_MS: u64 = 600_000;

#[derive(Debug)]
struct GuardEntry {
    number: u64,
    /// Of all batches that were to be verified. If the verification of the first batch fails, the
    /// second must not overtake it. The partition may know no other sequence of the producer.
    lowest_sequence: i32,
    /// Of the monotonic clock.
    set_ms: u64,
}

/// The guards that a partition's leader has set. They are only in memory.
#[derive(Debug, Default)]
pub(crate) struct VerificationGuards {
    /// By producer id and epoch.
    entries: BTreeMap<(i64, i16), GuardEntry>,
    next_number: u64,
    /// Guards with lower numbers are gone, whether or not their transactions have ended.
    first_valid: u64,
}

impl VerificationGuards {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Sets a guard, unless one is set. Returns its number.
    pub(crate) fn set(
        &mut self,
        producer_id: ProducerId,
        epoch: i16,
        base_sequence: i32,
        now_ms: u64,
    ) -> u64 {
        if self.entries.len() >= MAX_GUARDS {
            self.expire_below(self.next_number - MAX_GUARDS as u64 / 2);
        }
        let entry = self
            .entries
            .entry((producer_id.get(), epoch))
            .or_insert_with(|| {
                self.next_number += 1;
                GuardEntry {
                    number: self.next_number - 1,
                    lowest_sequence: base_sequence,
                    set_ms: now_ms,
                }
            });
        entry.lowest_sequence = entry.lowest_sequence.min(base_sequence);
        entry.number
    }

    /// Checks a batch that would begin a transaction. Returns the highest sequence that it may
    /// begin with.
    pub(super) fn check(
        &self,
        producer_id: ProducerId,
        epoch: i16,
        verification: Verification,
    ) -> Result<i32, AppendError> {
        let number = match verification {
            Verification::Guard(guard) => guard.number,
            Verification::NotAsked => return Err(AppendError::NotInTransaction(producer_id)),
            Verification::Disabled => return Ok(i32::MAX),
        };
        match self.entries.get(&(producer_id.get(), epoch)) {
            Some(entry) if entry.number == number => Ok(entry.lowest_sequence),
            _ if number < self.first_valid => Err(AppendError::VerificationExpired),
            _ => Err(AppendError::NotInTransaction(producer_id)),
        }
    }

    /// Removes the guards of the transaction that a marker ends, and of earlier ones.
    ///
    /// A marker of version 2 has the epoch of the next transaction, whose guard stays. Its first
    /// batch often arrives before the marker, because EndTxn does not wait for markers.
    pub(crate) fn end_transaction(&mut self, marker: &BatchHeader, origin: AppendOrigin) {
        #[cfg(any(test, feature = "testing"))]
        if is_planted(PlantedBug::GuardSurvivesMarker) {
            return;
        }
        let last_epoch = if origin.is_version_2() {
            marker.producer_epoch.saturating_sub(1)
        } else {
            i16::MAX
        };
        let ended = (marker.producer_id, i16::MIN)..=(marker.producer_id, last_epoch);
        while let Some((&key, _)) = self.entries.range(ended.clone()).next() {
            self.entries.remove(&key);
        }
    }

    /// Removes old guards. No marker comes for a batch that the coordinator has refused.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        let is_old = |entry: &&GuardEntry| now_ms.saturating_sub(entry.set_ms) >= GUARD_LIFETIME_MS;
        let old = self.entries.values().filter(is_old);
        if let Some(newest) = old.map(|entry| entry.number).max() {
            self.expire_below(newest + 1);
        }
    }

    /// Removes all guards, because another leader may have written markers since they were set.
    pub(crate) fn expire_all(&mut self) {
        self.expire_below(self.next_number);
    }

    fn expire_below(&mut self, number: u64) {
        self.first_valid = number;
        self.entries.retain(|_, entry| entry.number >= number);
    }
}
