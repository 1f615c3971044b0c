//! What a replica does so that damage does not spread: it waits before it leads with a log that may
//! lack records, and keeps committed records that its leader lacks (rules continue-store, report-damage,
//! compare-first and keep-committed).

use std::ops::Range;

use chronik_base::ids::{LeaderEpoch, Offset, PartitionEpoch};
use chronik_base::io::rate_limited_log::RateLimitedLog;

use super::Partition;
use super::continuation::Continuation;
use super::role::Doubts;
use super::state::ReplicaState;
use crate::log::{EndState, EpochEntry, LogError, OtherHistory, TruncationReason};
use crate::metadata::{Damage, MAX_DAMAGED_RANGES, PartitionRegistration, RemoteLog};
use crate::stream::replication::{LogExtent, RejectReason, ResumePoint};
use crate::stream::resume_point::lacks_record;

static FAILURES: RateLimitedLog = RateLimitedLog::new("failed searches for stale records");

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct IntegrityState {
    /// The leader epoch in which no other replica had more.
    compared_epoch: Option<LeaderEpoch>,
    /// The leader epoch in which the log was found to lack uploaded records. Only the end of its recovery
    /// ends that doubt, because a log that is being downloaded may look whole.
    behind_epoch: Option<LeaderEpoch>,
    /// The leader epoch in which the recovery from the object store has ended.
    recovered_epoch: Option<LeaderEpoch>,
    /// A copy of what the log says, because each commit round of a follower asks.
    is_end_verified: bool,
    /// Whether the registration says that the log may lack records at its end.
    has_reported_may_lack_end: bool,
    /// Whether the whole log is being read, because a follower is to drop its own.
    is_verifying: bool,
    /// The registration's.
    unclean_epoch: Option<LeaderEpoch>,
    /// Whether the log was damaged when it was opened.
    was_damaged: bool,
    /// Whether records have been found to be stale since then.
    has_marked_stale: bool,
    /// Committed records that the leader lacks.
    conflict: Option<Range<Offset>>,
    /// The registration's.
    partition_epoch: Option<PartitionEpoch>,
    /// From where the next session copies the log again. It holds only for this registration.
    recopy_from: Option<Offset>,
}

impl IntegrityState {
    /// Whether nothing is left to find out about the log.
    pub(super) fn is_settled(&self) -> bool {
        self.is_end_verified && self.conflict.is_none()
    }
}

impl Partition {
    /// Whether there is a sign that the log lacks acknowledged records at its end.
    pub(in crate::stream) fn may_lack_end(&self) -> bool {
        self.log.end_state() == EndState::MayLackEnd
    }

    /// Takes a registration. `is_new_leader` says whether it elects this node in an epoch in which it
    /// does not lead yet.
    pub(super) fn register_integrity(
        &self,
        state: &mut ReplicaState,
        registration: &PartitionRegistration,
        is_new_leader: bool,
    ) {
        if state.epoch.is_none() {
            self.recall_damage(registration);
            state.integrity.was_damaged = self.log.is_damaged();
            state.integrity.is_end_verified = self.log.end_state() == EndState::Verified;
        }
        if registration.damaged_replica(self.node).is_some() {
            // A report that timed out may be committed after the repair, and must be withdrawn.
            self.log.request_attention();
        }
        // A mirror has the epochs of another cluster.
        if (is_new_leader || state.epoch.is_none()) && registration.mirror.is_none() {
            self.check_last_epoch(registration.leader_epoch);
        }
        let partition_epoch = Some(registration.partition_epoch);
        if std::mem::replace(&mut state.integrity.partition_epoch, partition_epoch)
            != partition_epoch
        {
            state.integrity.recopy_from = None;
        }
        state.integrity.unclean_epoch = registration.unclean_epoch;
        state.integrity.has_reported_may_lack_end = registration.may_lack_end(self.node);
    }

    /// What keeps this node from leading in the epoch in which it is elected.
    pub(super) fn doubts(
        &self,
        state: &mut ReplicaState,
        registration: &PartitionRegistration,
        remote: Option<&RemoteLog>,
    ) -> Doubts {
        if registration.pending_reset().is_some() || registration.recovery.is_some() {
            // Both change the log first.
            return Doubts::default();
        }
        let (integrity, epoch) = (&mut state.integrity, Some(registration.leader_epoch));
        let is_recovered = integrity.recovered_epoch == epoch;
        if !is_recovered
            && integrity.behind_epoch != epoch
            && let Some(remote) = remote.filter(|it| self.lacks_uploads(registration, it))
        {
            tracing::warn!(
                topic = %self.topic, partition = %self.index(), log_end = %self.log.offsets().log_end, remote_end = %remote.next_offset(),
                "the elected replica has lost records, which it gets from another replica or from the object store before it leads"
            );
            // Those after the remote end may be lost as well.
            self.log.set_end_state(EndState::MayLackEnd);
            (integrity.behind_epoch, integrity.is_end_verified) = (epoch, false);
        }
        // Before cluster version 5 the other nodes may be unable to answer.
        let has_checks = self.signals.reports_damage();
        Doubts {
            needs_comparison: has_checks
                && registration.replicas.len() > 1
                && (!integrity.is_end_verified || registration.has_conflict())
                && integrity.compared_epoch != epoch
                && registration.unclean_epoch != epoch,
            needs_replay: has_checks && self.needs_replay(),
            lacks_uploads: integrity.behind_epoch == epoch && !is_recovered,
        }
    }

    pub(super) fn needs_replay(&self) -> bool {
        self.log.is_damaged() && self.log.damage().needs_replay
    }

    /// Whether the uploads show that the log lacks committed records.
    fn lacks_uploads(&self, registration: &PartitionRegistration, remote: &RemoteLog) -> bool {
        #[cfg(any(test, feature = "testing"))]
        if crate::planted_bugs::is_planted(crate::planted_bugs::PlantedBug::LeaderIgnoresStore) {
            return false;
        }
        // The source of a mirror ends its transactions, or else the takeover does.
        let ends_own_transactions = || {
            let marks = registration.mirror.as_deref();
            let takeover = marks.and_then(|it| it.takeover).map(|it| it.epoch);
            !registration.is_mirror() && self.log.offsets_and_last_epoch().1 >= takeover
        };
        match self.continuation(remote, false) {
            Continuation::Behind => true,
            Continuation::Diverged => false,
            Continuation::Continues => {
                self.log.end_state() != EndState::Verified
                    && ends_own_transactions()
                    && self.lacks_markers(remote)
            }
        }
    }

    /// This node begins to lead, so its log is the one that counts.
    pub(super) fn trust_log(&self, state: &mut ReplicaState, remote: Option<&RemoteLog>) {
        if self.needs_replay() {
            self.log.skip_replay();
        }
        let (topic, partition) = (&self.topic, self.index());
        let log_end = self.log.offsets().log_end;
        if self.may_lack_end() {
            tracing::error!(
                %topic, %partition, %log_end,
                "the replica leads although acknowledged records may be missing at its end: no other replica has more"
            );
        }
        // Only committed records are deleted. After a crash the log may have forgotten both.
        self.log
            .advance_high_watermark(remote.map_or(Offset::FIRST, |it| it.log_start));
        if let Some(remote) = remote
            && self.continuation(remote, false) == Continuation::Diverged
        {
            tracing::error!(
                %topic, %partition, %log_end, remote_end = %remote.end,
                "the log has newer records at offsets that were uploaded before. It keeps them; earlier backups have the older ones"
            );
        }
        self.set_end_verified(state);
        self.set_conflict(state, None);
    }

    /// See [`crate::log::Log::check_last_epoch`].
    pub(super) fn check_last_epoch(&self, epoch: LeaderEpoch) -> bool {
        self.log.check_last_epoch(epoch).unwrap_or_else(|error| {
            tracing::warn!(topic = %self.topic, partition = %self.index(), %error, "cannot check the epoch of the last batch");
            false
        })
    }

    /// Another replica's history, if this log is not verified yet and has earlier epochs within it.
    ///
    /// Below its purged end, a history may have a later epoch for a gap than the true one. That part counts
    /// only after damage, and only once, because a repair may bring the same records back.
    pub(in crate::stream) fn later_history(
        &self,
        epochs: &[EpochEntry],
        log: LogExtent,
    ) -> Option<OtherHistory> {
        let state = self.state.lock();
        let integrity = &state.integrity;
        if integrity.is_end_verified || state.mirror.is_some() {
            return None;
        }
        let is_suspect =
            (integrity.was_damaged || self.may_lack_end()) && !integrity.has_marked_stale;
        drop(state);
        let start = if is_suspect {
            Offset::FIRST
        } else {
            log.purged_end
        };
        let other = OtherHistory {
            epochs: epochs.to_vec(),
            offsets: start..log.end,
        };
        Some(other).filter(|it| !self.log.offsets_of_earlier_epochs(it).is_empty())
    }

    /// See [`crate::log::Log::mark_stale_records`]. Returns whether the comparison has to be repeated, because
    /// the log has new damage or could not be read. The caller holds the lock of the session. Blocks.
    pub(super) fn mark_stale_records(&self, other: &OtherHistory) -> bool {
        let (topic, partition) = (&self.topic, self.index());
        match self.log.mark_stale_records(other) {
            Ok(None) => false,
            Ok(Some(first_offset)) => {
                tracing::error!(%topic, %partition, %first_offset, "records that a later leader has replaced are back, as with an old copy of a segment; they are repaired");
                self.state.lock().integrity.has_marked_stale = true;
                true
            }
            Err(error) => {
                if let Some(line) = FAILURES.line() {
                    tracing::warn!(%topic, %partition, %error, left_out = line.left_out(), "cannot compare the epochs of records with those of another replica");
                }
                true
            }
        }
    }

    /// Like `mark_stale_records`, for a replica that is elected and may begin to lead at any time.
    pub(in crate::stream) fn mark_stale_records_unless_leading(
        &self,
        other: &OtherHistory,
    ) -> bool {
        let _session = self.session.lock();
        self.led_epoch().is_none() && self.mark_stale_records(other)
    }

    /// The metadata remembers damage across restarts.
    fn recall_damage(&self, registration: &PartitionRegistration) {
        let Some(reported) = registration.damaged_replica(self.node) else {
            return;
        };
        for hole in &reported.damage.holes {
            self.log.suspect_offsets(hole);
        }
        if reported.damage.may_lack_end {
            self.log.set_end_state(EndState::MayLackEnd);
        }
    }

    /// This replica leads, or has all that its leader has committed.
    pub(super) fn set_end_verified(&self, state: &mut ReplicaState) {
        if !std::mem::replace(&mut state.integrity.is_end_verified, true) {
            self.log.set_end_state(EndState::Verified);
        }
    }

    /// Whether a follower may drop its log and copy this one. The first call has all of this one read, and
    /// repaired, because the follower may have the last intact copy of a record.
    pub(super) fn is_log_verified(&self, state: &mut ReplicaState) -> bool {
        if !self.signals.reports_damage() {
            return true;
        }
        if !state.integrity.is_verifying {
            let offsets = self.log.offsets();
            self.log
                .suspect_offsets(&(offsets.local_start..offsets.log_end));
        }
        state.integrity.is_verifying = self.log.is_damaged();
        !state.integrity.is_verifying
    }

    fn set_conflict(&self, state: &mut ReplicaState, conflict: Option<Range<Offset>>) -> bool {
        let is_changed = state.integrity.conflict != conflict;
        if is_changed {
            state.integrity.conflict = conflict;
            self.log.request_attention();
        }
        is_changed
    }

    /// Rule keep-committed: refuses a session whose leader lacks records that are committed here.
    /// Otherwise returns why the log may be truncated to the resume point.
    pub(super) fn defend_committed_records(
        &self,
        point: &ResumePoint,
    ) -> Result<TruncationReason, RejectReason> {
        let mut state = self.state.lock();
        let offsets = self.log.offsets();
        let lost = offsets.local_start.max(point.start_at)..offsets.high_watermark;
        // A mirror's log has the source's epochs, and a reset drops committed records on purpose.
        let has_own_epochs = !state.is_mirror() && !state.is_stale(self.node);
        let takeover = state.mirror.as_ref().and_then(|it| it.marks.takeover);
        let first_defended = (state.integrity.unclean_epoch).max(takeover.map(|it| it.epoch));
        let last = (!lost.is_empty()).then(|| Offset::new(lost.end.get() - 1));
        let reason = match last.map(|last| (last, self.log.epoch_at(last))) {
            None => Some(TruncationReason::Uncommitted),
            Some(_) if !has_own_epochs => Some(TruncationReason::MirrorReset),
            Some((_, epoch)) if epoch < first_defended => Some(TruncationReason::UncleanElection),
            Some((last, Some(epoch))) if lacks_record(point, last, epoch) => {
                (!self.signals.reports_damage()).then_some(TruncationReason::UndefendedRecords)
            }
            Some(_) => Some(TruncationReason::Recopy),
        };
        let is_new = self.set_conflict(&mut state, reason.is_none().then(|| lost.clone()));
        if let Some(reason) = reason {
            return Ok(reason);
        }
        let why = format!(
            "the leader lacks the committed offsets {} to {}",
            lost.start,
            lost.end.get() - 1
        );
        if is_new {
            tracing::error!(topic = %self.topic, partition = %self.index(), "{why}, so this replica keeps them and does not follow");
        }
        Err(RejectReason::Storage(why))
    }

    /// Where a log that may be an old copy has to end, if its leader would let it keep more. The leader
    /// trusts an eligible follower beyond what their epochs prove, but an old copy may have records that
    /// the replica has replaced since. Without another sign of that, the leader's epochs have to show it.
    pub(super) fn proven_end(&self, point: &ResumePoint) -> Option<Offset> {
        let state = self.state.lock();
        if state.is_mirror() || (state.integrity.is_end_verified && !self.may_lack_end()) {
            return None;
        }
        let was_mirror = state.mirror.is_some();
        drop(state);
        let (offsets, leader) = (self.log.offsets(), point.leader_log?);
        let own = self.log.epochs_below(offsets.flushed_end);
        let shared = own.common_end(offsets.flushed_end, &point.epochs, leader.end);
        let end = shared.max(offsets.high_watermark);
        let exact = end.max(leader.purged_end)..point.truncate_to;
        let is_replaced = !was_mirror && !own.earlier_than(&point.epochs, exact).is_empty();
        (end < point.truncate_to && (is_replaced || self.may_lack_end())).then_some(end)
    }

    /// Whether this replica follows a leader that has all its committed records.
    pub(in crate::stream) fn is_streaming(&self) -> bool {
        let mut state = self.state.lock();
        (state.follower_mut()).is_some_and(|it| it.streaming.is_some())
    }

    /// Ends the session, so that the next one copies the log again from an offset. It must be a new session that
    /// truncates, because the leader counts on what this one has acknowledged. Blocks.
    pub(in crate::stream) fn request_recopy(&self, from: Offset, epoch: PartitionEpoch) {
        let mut session = self.session.lock();
        let mut state = self.state.lock();
        if state.integrity.partition_epoch == Some(epoch)
            && let Some(streaming) = state.follower_mut().and_then(|it| it.streaming.take())
        {
            state.integrity.recopy_from = Some(from);
            drop(state);
            session.close();
            streaming.reject(self.id, RejectReason::NotYetKnown);
        }
    }

    pub(super) fn take_recopy_request(&self) -> Option<Offset> {
        self.state.lock().integrity.recopy_from.take()
    }

    /// Whether a log that may be an old copy lacks tombstones that its leader has purged. The leader exempts
    /// an eligible follower from rule 17, so the session waits until the report has ended that.
    pub(super) fn awaits_report(&self, point: &ResumePoint) -> bool {
        let is_behind_purge = point
            .leader_log
            .is_some_and(|it| point.truncate_to < it.purged_end);
        is_behind_purge
            && point.truncate_to > self.log.offsets().local_start
            && self.may_lack_end()
            && self.signals.reports_damage()
            && !self.state.lock().integrity.has_reported_may_lack_end
    }

    /// What the metadata should say of this replica.
    pub(in crate::stream) fn damage(&self) -> Damage {
        let mut holes = self.log.damage().ranges;
        if let Some(end) = holes
            .get(MAX_DAMAGED_RANGES..)
            .and_then(<[_]>::last)
            .map(|it| it.end)
        {
            holes.truncate(MAX_DAMAGED_RANGES);
            holes[MAX_DAMAGED_RANGES - 1].end = end;
        }
        Damage {
            is_unrepairable: !holes.is_empty() && self.log.is_unrepairable(),
            holes,
            may_lack_end: self.may_lack_end(),
            conflict: self.state.lock().integrity.conflict.clone(),
        }
    }

    /// No other replica has more, so the next registration of this epoch needs no comparison.
    pub(in crate::stream) fn pass_comparison(&self, epoch: LeaderEpoch) {
        self.state.lock().integrity.compared_epoch = Some(epoch);
    }

    /// The log has all that the object store can give it, so the next registration of this epoch needs no
    /// recovery.
    pub(in crate::stream) fn pass_recovery(&self, epoch: LeaderEpoch) {
        let integrity = &mut self.state.lock().integrity;
        integrity.recovered_epoch = integrity.recovered_epoch.max(Some(epoch));
    }

    /// The newest leader epoch that this replica knows. `None` if its records must not be copied,
    /// because a reset of its mirror has replaced them.
    pub(in crate::stream) fn epoch_for_peers(&self) -> Option<LeaderEpoch> {
        let state = self.state.lock();
        let is_outdated =
            state.is_closed() || state.is_stale(self.node) || state.due_reset().is_some();
        state.epoch.filter(|_| !is_outdated)
    }

    /// See [`crate::log::Log::replay_repaired`]. A leader's log never needs that. Blocks.
    pub(in crate::stream) fn replay_repaired(&self) -> Result<(), LogError> {
        let mut session = self.session.lock();
        // The frames of a session would wait for the lock, and with them those of other partitions.
        session.close();
        if let Some(follower) = self.state.lock().follower_mut() {
            follower.streaming = None;
        }
        let replayed = self.log.replay_repaired();
        self.state.lock().validate(self.node, &self.log.offsets());
        replayed
    }
}
