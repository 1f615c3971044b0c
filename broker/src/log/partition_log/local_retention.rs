//! Local retention of a tiered topic (KIP-405): segments that the object store has leave the disk,
//! and the local start moves away from the log start.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use chronik_base::ids::Offset;

use super::retention::{expired_segments, removable_segments};
use super::{LocalStart, Log};
use crate::log::deletion::StartReason;
use crate::log::error::{LogError, ReadError};
use crate::log::producer_state::ProducerStateManager;
use crate::log::segment::Segment;
use crate::log::state::{AppendState, LogState, MaintenanceState};

impl Log {
    /// Moves the local start by age and size, but not past the remote end. Returns whether there are
    /// segments below it, which `remove_old_segments` can remove. Blocks.
    pub(crate) fn apply_local_retention(&self) -> Result<bool, LogError> {
        if !self.config.load().tiering.is_tiered {
            return Ok(false);
        }
        let Some(mut maintenance) = self.maintenance.try_lock() else {
            return Ok(false);
        };
        // The directory of a deleted log is gone, or belongs to a new topic of the same name.
        if self.state.lock().is_closed() {
            return Ok(false);
        }
        let next = self.next_local_start();
        let base_producers = self.state.lock().take_base_producers();
        for (base, producers) in base_producers {
            maintenance
                .snapshots
                .store_at_base(&self.context, &self.folder, base, &producers)?;
        }
        if let Some(offset) = next {
            self.move_local_start(&mut maintenance, offset)?;
        }
        let state = self.state.lock();
        Ok(!state.is_closed() && removable_segments(&state, state.local_start()) > 0)
    }

    /// Stops local retention while the store has lost records that this log has, or lets it go on.
    pub fn set_last_copy(&self, is_last_copy: bool) {
        self.is_last_copy.store(is_last_copy, Ordering::Relaxed);
    }

    /// Whether local retention has expired records that are not uploaded.
    pub fn local_retention_waits(&self) -> bool {
        let state = self.state.lock();
        let expired = self.locally_expired(&state);
        let last = state.segments()[..expired].last();
        last.is_some_and(|segment| segment.end() > state.upload_start())
    }

    /// The number of segments, from the oldest on, that local retention has expired.
    fn locally_expired(&self, state: &LogState) -> usize {
        let tiering = self.config.load().tiering;
        if !tiering.is_tiered || tiering.is_copy_disabled || state.is_closed() {
            return 0;
        }
        let (max_bytes, max_age_ms) = (tiering.local_retention_bytes, tiering.local_retention_ms);
        // No record is lost here, so one with a timestamp in the future need not keep its segment.
        let age_at = |it: &Segment, ms| it.newest_age_ms(ms).max(it.appended_age_ms(ms));
        let now_ms = self.context.clock.expiry_ms();
        let age_ms = |it: &Segment| now_ms.map_or(0, |ms| age_at(it, ms));
        expired_segments(state, max_bytes, max_age_ms, age_ms)
    }

    /// The base of the first segment that has to stay, if that is above the local start. Adds a new
    /// segment if none has to.
    fn next_local_start(&self) -> Option<Offset> {
        let is_last_copy = self.is_last_copy.load(Ordering::Relaxed);
        if is_last_copy || !self.context.remote_policy().may_remove {
            return None;
        }
        let mut state = self.state.lock();
        let limit = state.uploaded_end().min(state.high_watermark());
        let expired = &state.segments()[..self.locally_expired(&state)];
        let uploaded = expired.partition_point(|segment| segment.end() <= limit);
        if uploaded == state.segments().len() && state.append_state() == AppendState::Open {
            self.roll(&mut state);
        }
        // The next base is above the end of a segment if compaction has left a gap.
        let bases = state.segments().iter().map(Segment::base);
        let start = bases.take(uploaded + 1).rfind(|base| *base <= limit)?;
        (start > state.local_start()).then_some(start)
    }

    fn move_local_start(
        &self,
        maintenance: &mut MaintenanceState,
        offset: Offset,
    ) -> Result<(), LogError> {
        let producers = self.committed_producers_at(offset, maintenance)?;
        let (log_start, epochs) = {
            let state = self.state.lock();
            (state.log_start().min(offset), state.epochs().below(offset))
        };
        let start = LocalStart {
            log_start,
            offset,
            epochs,
            producers,
        };
        self.create_empty_segment_file(offset)?;
        self.store_local_start(maintenance, &start)?;
        let mut state = self.state.lock();
        // With tiering turned off meanwhile, these segments are all that is left of their records.
        if self.config.load().tiering.is_tiered {
            state.advance_local_start(offset);
        }
        Ok(())
    }

    /// When tiering is turned off, the log consists of its local records (KIP-950). To be called after
    /// each change of the settings, and after a restart of the log.
    pub(super) fn forget_remote_records_unless_tiered(&self, state: &mut LogState) {
        if self.config.load().tiering.is_tiered {
            return;
        }
        state.forget_base_producers();
        if state.has_remote_records() {
            let start = state.local_start();
            tracing::info!(log = %self.name, log_start = %start, "the topic is no longer tiered, so the log starts at its first local record");
            state.advance_log_start(start, StartReason::TieringDisabled);
        }
    }

    /// The producer state at a committed offset, for a follower that begins there. Ends a running
    /// compaction. Blocks, for as long as it takes to read a segment.
    pub fn encode_producers_at(&self, offset: Offset) -> Result<Bytes, ReadError> {
        let maintenance = self.lock_maintenance_urgently();
        let (start, end) = {
            let state = self.state.lock();
            if state.is_closed() {
                return Err(ReadError::Closed);
            }
            (state.local_start(), state.high_watermark())
        };
        if !(start..=end).contains(&offset) {
            let offset = offset.get();
            return Err(ReadError::OutOfRange { offset, start, end });
        }
        let producers = self.committed_producers_at(offset, &maintenance)?;
        let (bytes, left_out) = producers.encode_for_follower(self.context.monotonic_ms());
        if left_out > 0 {
            tracing::warn!(log = %self.name, left_out, "a new replica does not get the state of the producers that have been idle longest, because there are too many");
        }
        Ok(bytes.into())
    }

    /// Decodes the result of a leader's `encode_producers_at`; `None` if it is damaged.
    pub fn decode_producers_at(
        &self,
        offset: Offset,
        bytes: &[u8],
    ) -> Option<ProducerStateManager> {
        ProducerStateManager::decode_from_leader(bytes, offset, self.context.monotonic_ms())
    }

    /// Computes the producer state at an offset from the snapshot before it, so this also works for
    /// segments from before the topic was tiered.
    fn committed_producers_at(
        &self,
        offset: Offset,
        maintenance: &MaintenanceState,
    ) -> Result<ProducerStateManager, LogError> {
        let segments = self.state.lock().segments().to_vec();
        let (mut producers, skipped) = match self.producers_at(offset, maintenance, &segments) {
            // The store has these records. Their damage must not keep them on this disk for good.
            Err(error) if error.is_unreadable() => {
                self.note_failure(&error);
                (ProducerStateManager::default(), Some(offset))
            }
            other => other?,
        };
        if skipped.is_some() {
            tracing::error!(log = %self.name, %offset, "the state of the producers at an offset is lost, so a replica that begins there may not recognize their retries");
            producers = ProducerStateManager::default();
        }
        let now_ms = self.context.monotonic_ms();
        producers.remove_expired(self.state.lock().producers(), now_ms);
        Ok(producers)
    }
}
