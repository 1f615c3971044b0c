//! Appending as the leader of a mirror partition: the source's batches, with their offsets and their
//! leader epochs (mirroring rules 2, 4 and 6).
//!
//! The producers' state accepts whatever the source has, as that of a follower does.

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::record::batch::NO_TIMESTAMP;
use parking_lot::MutexGuard;

use super::{LocalStart, Log};
use crate::log::deletion::TruncationReason;
use crate::log::empty_batch::{MAX_GAP, empty_batches};
use crate::log::error::{AppendError, LogError};
use crate::log::state::LogState;
use crate::log::validation::{MirrorRules, MirrorStop, check_mirrored};
use crate::wal::Admission;

/// What a mirror partition has made of a Fetch response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MirrorAppend {
    /// The log's new end.
    pub end: Offset,
    /// The size of the source's batches that were appended.
    pub bytes: usize,
    pub stop: Option<MirrorStop>,
}

impl Log {
    /// Like `admit`, but all mirrors together get at most half of the WAL's queue (mirroring rule 11).
    pub async fn admit_mirrored(&self, bytes: usize) -> Admission {
        tokio::select! {
            biased;
            admission = self.context.wal.admit_mirrored(bytes) => admission,
            () = self.context.status.offline() => Admission::unbounded(),
        }
    }

    /// When the last batch was appended, ms; `None` if there is none. If that was before the log was
    /// opened, this reads the time of a file.
    pub fn last_append_ms(&self) -> Option<i64> {
        let (segment, has_appended) = {
            let state = self.state.lock();
            let segment = state.segments().iter().rfind(|it| it.size() > 0)?;
            (segment.clone(), state.appended_bytes() > 0)
        };
        if has_appended {
            return Some(segment.appended_ms());
        }
        Some(segment.file().modified_ms().unwrap_or_else(|error| {
            tracing::warn!(log = %self.name, %error, "the log counts as written when it was opened");
            segment.appended_ms()
        }))
    }

    /// Appends all batches of a Fetch response that it can. Returns before they are durable. Fails with
    /// [`AppendError::Closed`] if the log does not end at `expected_end`.
    ///
    /// A batch may have any size that Kafka's format allows, which is 2 GiB. One that is larger than
    /// `segment.bytes` gets a segment of its own.
    pub(crate) fn append_mirrored(
        &self,
        leader_epoch: LeaderEpoch,
        expected_end: Offset,
        records: &Bytes,
        admission: Admission,
    ) -> Result<MirrorAppend, AppendError> {
        let last_epoch = self.lock_mirror(leader_epoch, expected_end)?.last_epoch();
        let config = self.config.load();
        let rules = MirrorRules {
            config: &config,
            log_end: expected_end,
            last_epoch: last_epoch.unwrap_or(LeaderEpoch::FIRST),
            leader_epoch,
        };
        // Without the lock, because this computes the CRCs.
        let (runs, stop) = check_mirrored(records, &rules);
        let mut state = self.lock_mirror(leader_epoch, expected_end)?;
        let (mut admission, mut bytes, count) = (Some(admission), 0, runs.len());
        for (index, run) in runs.into_iter().enumerate() {
            let first = run.headers[0];
            if first.base() > state.log_end() {
                let epoch = state.last_epoch().unwrap_or(first.stored_epoch());
                self.fill_mirrored_gap(&mut state, first.base(), epoch, first.max_timestamp);
            }
            bytes += run.data.len();
            let records = run.headers.iter().map(|it| it.count as u64).sum();
            self.count_appended(run.data.len(), records);
            // The WAL has room again when the last batch is durable.
            let admission = admission.take_if(|_| index + 1 == count);
            let admission = admission.unwrap_or_else(Admission::unbounded);
            self.append_placed(&mut state, &run.headers, run.data, admission);
        }
        Ok(MirrorAppend {
            end: state.log_end(),
            bytes,
            stop,
        })
    }

    /// Fills the log with empty batches up to `to`. Fails like `append_mirrored`.
    pub(crate) fn fill_mirrored(
        &self,
        leader_epoch: LeaderEpoch,
        expected_end: Offset,
        to: Offset,
    ) -> Result<(), AppendError> {
        if to.since(expected_end) > MAX_GAP {
            return Err(self.corrupt(&format!("no log has a gap from {expected_end} to {to}")));
        }
        let mut state = self.lock_mirror(leader_epoch, expected_end)?;
        let epoch = state.last_epoch().unwrap_or(LeaderEpoch::FIRST);
        self.fill_mirrored_gap(&mut state, to, epoch, NO_TIMESTAMP);
        Ok(())
    }

    /// Drops all records, and begins again at `start`, as all other replicas will. Durable when this
    /// returns. Blocks.
    pub(crate) fn restart_mirror_at(&self, start: Offset) -> Result<(), LogError> {
        self.truncate_fully_and_start_at(LocalStart::at(start), TruncationReason::MirrorReset)?;
        self.state.lock().accept_any_epoch();
        Ok(())
    }

    /// In a mirror, an open transaction whose batches all are deleted holds no consumer back.
    pub(crate) fn set_is_mirror(&self, is_mirror: bool) {
        self.state.lock().set_is_mirror(is_mirror);
    }

    /// Removes the leader epochs that have no records, because the source's next one may be lower.
    pub(crate) fn forget_empty_epochs(&self) {
        self.state.lock().forget_empty_epochs();
    }

    fn lock_mirror(
        &self,
        leader_epoch: LeaderEpoch,
        expected_end: Offset,
    ) -> Result<MutexGuard<'_, LogState>, AppendError> {
        let mut state = self.lock_as_leader(leader_epoch)?;
        if state.log_end() != expected_end {
            return Err(AppendError::Closed);
        }
        #[cfg(any(test, feature = "testing"))]
        if crate::planted_bugs::is_planted(crate::planted_bugs::PlantedBug::MirrorBeginsEpoch) {
            state.begin_epoch(leader_epoch);
            return Ok(state);
        }
        // A full disk leaves the epoch of the batches that it has refused.
        state.forget_empty_epochs();
        Ok(state)
    }

    /// This is no purge (rule 17 of the replication): the log never had the missing records, so no
    /// follower lacks anything that it has.
    fn fill_mirrored_gap(
        &self,
        state: &mut LogState,
        to: Offset,
        epoch: LeaderEpoch,
        timestamp: i64,
    ) {
        for (header, bytes) in empty_batches(state.log_end()..to, epoch, timestamp) {
            // So small that they may exceed the limit of the WAL's queue.
            self.append_placed(state, &[header], bytes, Admission::unbounded());
        }
    }
}
