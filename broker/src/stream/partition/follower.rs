//! The follower's side of replication: it obeys the newest session of its leader, and acknowledges
//! what is on its disk.

use std::sync::Weak;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, NodeId, Offset};
use parking_lot::MutexGuard;

use super::Partition;
use super::high_watermark::DueWaiters;
use super::state::StreamingSession;
use crate::log::{AppendError, LeaderEpochCache, LocalStart, LogError, TruncationReason};
use crate::stream::follower_session::FollowerSession;
use crate::stream::replication::{
    AckSink, FollowerState, LeaderOffsets, RejectReason, RemotePrefix, ReplicatedBatch,
    ResumePoint, SessionId,
};
use crate::wal::Admission;

/// Appends hold the session's lock for a shorter time than this.
const SESSION_LOCK_TIMEOUT: Duration = Duration::from_millis(10);

impl Partition {
    /// Opens a session, which ends the one before. Returns what this replica's log contains.
    pub(in crate::stream) fn open_session(
        &self,
        from: NodeId,
        id: SessionId,
        acks: Weak<dyn AckSink>,
    ) -> Result<FollowerState, RejectReason> {
        // A truncation for an earlier session may hold the lock for long. The other partitions of the
        // link must not wait for it.
        let Some(mut session) = self.session.try_lock_for(SESSION_LOCK_TIMEOUT) else {
            return Err(RejectReason::NotYetKnown);
        };
        let mut state = self.state.lock();
        session.open(state.known_leader(), from, id, acks)?;
        if let Some(follower) = state.follower_mut() {
            follower.streaming = None;
        }
        let has_source_epochs = state
            .mirror
            .as_ref()
            .is_some_and(|it| it.has_source_epochs());
        drop(state);
        let offsets = self.log.offsets();
        let epochs = self
            .log
            .epochs_below(offsets.flushed_end)
            .entries()
            .to_vec();
        Ok(FollowerState {
            epochs,
            local_start: offsets.local_start,
            flushed_end: offsets.flushed_end,
            high_watermark: has_source_epochs.then_some(offsets.high_watermark),
            // With a remote end, the cluster version is high enough for this.
            starts_at_remote_end: self.tiered_end().is_some()
                && self.log.config().tiering.starts_at_remote_end,
        })
    }

    /// Truncates the log to the resume point, syncs it, and acknowledges what is left. Blocks on
    /// the disk.
    pub(in crate::stream) fn resume_session(
        &self,
        id: SessionId,
        resume_point: &ResumePoint,
    ) -> Result<(), RejectReason> {
        let mut session = self.session.lock();
        let known_leader = self.state.lock().known_leader();
        let acks = session.begin_truncation(known_leader, id)?;
        let reason = self.defend_committed_records(resume_point)?;
        let later =
            (resume_point.leader_log).and_then(|it| self.later_history(&resume_point.epochs, it));
        if later.is_some_and(|it| self.mark_stale_records(&it)) {
            // The next session compares the corrected history.
            return Err(RejectReason::NotYetKnown);
        }
        let unproven =
            (self.proven_end(resume_point)).map(|it| (it, TruncationReason::Uncommitted));
        let recopied = || Some((self.take_recopy_request()?, TruncationReason::Recopy));
        if let Some((end, reason)) = unproven.or_else(recopied) {
            // The next session resumes there.
            let truncated = self.log.truncate_to(end, reason);
            self.log_changed();
            truncated.map_err(|error| FollowerLogError::from(error).reject_reason())?;
            return Err(RejectReason::NotYetKnown);
        }
        if self.awaits_report(resume_point) {
            return Err(RejectReason::NotYetKnown);
        }
        let reason = (self.keep_unreplicated(resume_point, reason))
            .map_err(|error| FollowerLogError::from(error).reject_reason())?;
        let offsets = self.log.offsets();
        // Records below either log's start were deleted on purpose, so none of them is lost here.
        let first_needed = offsets.local_start.max(resume_point.start_at);
        if first_needed < offsets.high_watermark {
            tracing::warn!(
                topic = %self.topic, partition = %self.index(), high_watermark = %offsets.high_watermark,
                to = %resume_point.truncate_to, "the log is truncated below its high watermark, because it differs from the leader's"
            );
        }
        let truncated = match &resume_point.remote_prefix {
            Some(prefix) => {
                let start = self.local_start(resume_point, prefix)?;
                self.log
                    .truncate_fully_and_start_at(start, reason)
                    .map_err(FollowerLogError::from)
            }
            None => self.truncate(id, resume_point, reason),
        };
        self.log_changed();
        truncated.map_err(FollowerLogError::reject_reason)?;
        let offsets = self.log.offsets();
        if offsets.log_end != resume_point.start_at {
            return Err(RejectReason::NotContiguous {
                at: offsets.log_end,
                got: resume_point.start_at,
            });
        }
        // Epochs never decrease in the leader's log. The next session compares the corrected history.
        let mut epochs = resume_point.epochs.iter();
        if let Some(next) = epochs.rfind(|it| it.start <= resume_point.start_at)
            && !self.state.lock().is_mirror()
            && self.check_last_epoch(next.epoch)
        {
            return Err(RejectReason::NotYetKnown);
        }
        session.begin_streaming(id, resume_point.start_at);
        let (streaming, flushed_end) = {
            let mut state = self.state.lock();
            let offsets = self.log.offsets();
            state.set_offsets(&offsets);
            if let Some(mirror) = state.mirror.as_mut().filter(|it| it.has_source_epochs()) {
                mirror.leader_epochs.clone_from(&resume_point.epochs);
            }
            let streaming = StreamingSession {
                id,
                acks,
                leader_offsets: LeaderOffsets {
                    high_watermark: Offset::FIRST,
                    log_start: Offset::FIRST,
                },
                has_leader_offsets: false,
                leader_end: resume_point.leader_log.map_or(Offset::FIRST, |it| it.end),
                acked_log_start: offsets.log_start,
            };
            // The role cannot have changed: that takes the lock of the session.
            if let Some(follower) = state.follower_mut() {
                follower.streaming = Some(streaming.clone());
            }
            (streaming, offsets.flushed_end)
        };
        streaming.acknowledge(self.id, flushed_end);
        Ok(())
    }

    /// Checks what the leader has sent for a restart above the log start (rule 19).
    fn local_start(
        &self,
        resume_point: &ResumePoint,
        prefix: &RemotePrefix,
    ) -> Result<LocalStart, RejectReason> {
        let offset = resume_point.start_at;
        // By an older image, this replica would take its local start for the log start, or send its
        // consumers to a store that seems to lack the records.
        if self.tiered_end().is_none_or(|end| end < offset) {
            return Err(RejectReason::NotYetKnown);
        }
        let epochs = LeaderEpochCache::from_entries(resume_point.epochs.clone());
        let producers = self.log.decode_producers_at(offset, &prefix.producers);
        let (Some(epochs), Some(producers), true) = (epochs, producers, prefix.log_start < offset)
        else {
            return Err(RejectReason::Corrupt(format!(
                "the leader's state at offset {offset} is not valid"
            )));
        };
        tracing::info!(topic = %self.topic, partition = %self.index(), log_start = %prefix.log_start, local_start = %offset, "the replica copies only the end of the log, because the object store has the rest");
        Ok(LocalStart {
            log_start: prefix.log_start,
            offset,
            epochs,
            producers,
        })
    }

    /// Makes the log end at `resume_point.start_at`.
    fn truncate(
        &self,
        id: SessionId,
        resume_point: &ResumePoint,
        reason: TruncationReason,
    ) -> Result<(), FollowerLogError> {
        let before = self.log.offsets();
        let (truncate_to, start_at) = (resume_point.truncate_to, resume_point.start_at);
        if truncate_to < start_at || truncate_to < before.local_start {
            // This log ends before the leader's begins, or shares nothing with it: it starts over
            // (rule 4).
            // Even a log without records can have an open transaction, whose marker it may never get.
            let has_producers = !self.log.producers().is_empty();
            if before.log_start != start_at || before.log_end != start_at || has_producers {
                self.log
                    .truncate_fully_and_start_at(LocalStart::at(start_at), reason)?;
                return Ok(());
            }
        }
        self.log
            .truncate_to(truncate_to.max(before.local_start), reason)?;
        let (is_mirror, is_stale) = {
            let state = self.state.lock();
            (state.is_mirror(), state.is_stale(self.node))
        };
        // After a reset the leader may have records in the hole. The next session begins before it.
        if before.log_end >= start_at && self.log.offsets().log_end < start_at && !is_stale {
            // Compaction has removed the records just below `start_at`. An empty batch fills the
            // hole.
            let newest = self
                .log
                .epochs_below(start_at)
                .newest()
                .map(|newest| newest.epoch);
            // The source of a mirror has lower epochs than its sessions.
            let fallback = if is_mirror {
                LeaderEpoch::FIRST
            } else {
                id.epoch
            };
            let epoch = newest
                .or_else(|| epoch_before(resume_point))
                .unwrap_or(fallback);
            self.log.fill_to(start_at, epoch)?;
        }
        Ok(())
    }

    /// Locks the session for a frame of `id`. A newer session may hold the lock for long, while it
    /// truncates the log. The frame is outdated then, and the links on this thread must not wait.
    fn lock_streaming_session(
        &self,
        id: SessionId,
    ) -> Result<MutexGuard<'_, FollowerSession>, RejectReason> {
        let is_streaming = || {
            let mut state = self.state.lock();
            let streaming = state.follower_mut().and_then(|it| it.streaming.as_ref());
            streaming.is_some_and(|streaming| streaming.id == id)
        };
        loop {
            if let Some(session) = self.session.try_lock_for(SESSION_LOCK_TIMEOUT) {
                return Ok(session);
            }
            if !is_streaming() {
                return Err(RejectReason::Stale);
            }
        }
    }

    /// Whether the leader's high watermark has reached `end`. Then no producer waits until this
    /// replica has the records before it.
    pub(in crate::stream) fn has_leader_committed(&self, end: Offset) -> bool {
        let mut state = self.state.lock();
        let streaming = state.follower_mut().and_then(|it| it.streaming.as_ref());
        streaming.is_some_and(|it| end <= it.leader_offsets.high_watermark)
    }

    /// Appends one batch of the leader.
    pub(in crate::stream) fn append_from_leader(
        &self,
        id: SessionId,
        batch: ReplicatedBatch,
        admission: Admission,
    ) -> Result<(), RejectReason> {
        let mut session = self.lock_streaming_session(id)?;
        let (known_leader, is_streaming) = {
            let mut state = self.state.lock();
            let is_streaming = state
                .follower_mut()
                .is_some_and(|follower| follower.streaming.is_some());
            (state.known_leader(), is_streaming)
        };
        let next = session.next_offset(known_leader, id)?;
        let appended = if !is_streaming {
            // The disk was full, and records that this replica had accepted are lost.
            Err(RejectReason::DiskFull)
        } else if batch.previous != next || batch.end <= next {
            Err(RejectReason::NotContiguous {
                at: next,
                got: batch.previous,
            })
        } else {
            let filled = if batch.base > next {
                self.fill_with_leader_epochs(next, batch.base)
            } else {
                Ok(next)
            };
            filled
                .and_then(|end| self.log.append_as_follower(end, batch.bytes, admission))
                .map_err(|error| FollowerLogError::from(error).reject_reason())
        };
        if let Ok(end) = appended {
            session.appended(end);
            #[cfg(any(test, feature = "testing"))]
            if crate::planted_bugs::is_planted(crate::planted_bugs::PlantedBug::AckBeforeFlush)
                && let Some(follower) = self.state.lock().follower_mut()
                && let Some(streaming) = follower.streaming.clone()
            {
                streaming.acknowledge(self.id, end);
            }
        } else {
            session.close();
            if let Some(follower) = self.state.lock().follower_mut() {
                follower.streaming = None;
            }
        }
        appended.map(|_| ())
    }

    /// Takes over the leader's high watermark and log start. If this moves the log start, an
    /// acknowledgement with the new one is sent at once, because DeleteRecords waits for it.
    pub(in crate::stream) fn update_leader_offsets(
        &self,
        id: SessionId,
        offsets: LeaderOffsets,
    ) -> Result<(), RejectReason> {
        self.follow_log_start_without_session(id, offsets.log_start);
        let session = self.lock_streaming_session(id)?;
        let mut state = self.state.lock();
        session.next_offset(state.known_leader(), id)?;
        let mut due = DueWaiters::default();
        let mut acked_log_start = None;
        if let Some(streaming) = state
            .follower_mut()
            .and_then(|follower| follower.streaming.as_mut())
        {
            let known = &mut streaming.leader_offsets;
            known.high_watermark = known.high_watermark.max(offsets.high_watermark);
            known.log_start = known.log_start.max(offsets.log_start);
            streaming.has_leader_offsets = true;
            acked_log_start = Some(streaming.acked_log_start);
        }
        let streaming = self.advance_follower(&mut state, &mut due);
        let flushed_end = state.flushed_end;
        drop(state);
        drop(session);
        due.notify();
        if let Some(streaming) =
            streaming.filter(|streaming| Some(streaming.acked_log_start) != acked_log_start)
        {
            streaming.acknowledge(self.id, flushed_end);
        }
        Ok(())
    }
}

/// The epoch for an empty batch that ends at `start_at`, in a log without older epochs. It must not
/// be newer than that of any record which the leader sends later: so it is the epoch of the
/// leader's last record before `start_at`, or else of its first.
fn epoch_before(resume_point: &ResumePoint) -> Option<LeaderEpoch> {
    let before = resume_point
        .epochs
        .iter()
        .rev()
        .find(|entry| entry.start < resume_point.start_at);
    before
        .or(resume_point.epochs.first())
        .map(|entry| entry.epoch)
}

/// Why a follower's log could not be changed.
#[derive(Debug, thiserror::Error)]
enum FollowerLogError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Append(#[from] AppendError),
}

impl FollowerLogError {
    fn reject_reason(self) -> RejectReason {
        match self {
            Self::Append(AppendError::DiskFull) => RejectReason::DiskFull,
            Self::Append(AppendError::Closed) => RejectReason::UnknownPartition,
            Self::Append(error) => RejectReason::Corrupt(error.to_string()),
            Self::Log(error) if error.is_retriable() => RejectReason::DiskFull,
            Self::Log(error) => {
                tracing::error!(%error, "cannot truncate a log to what its leader has");
                RejectReason::Storage(error.to_string())
            }
        }
    }
}
