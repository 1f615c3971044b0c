//! How a replica applies changes of the metadata: its role, the ISR, its topic's settings.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_base::ids::{LeaderEpoch, NodeId};
use chronik_base::io::rate_limited_log::RateLimitedLog;

use super::Partition;
use super::high_watermark::DueWaiters;
use super::role::{Doubts, NextRole, choose_role};
use super::state::{FollowerRole, LeaderRole, ReplicaState, Role, StreamingSession};
use crate::log::LogConfig;
use crate::metadata::{MinInsync, PartitionRegistration, RemoteLog};
use crate::stream::ShrinkReason;
use crate::stream::append_subscribers::AppendSubscribers;
use crate::stream::isr::Isr;
use crate::stream::isr_planner::IsrPlanner;
use crate::stream::replication::LedPartition;

static JOINS: RateLimitedLog = RateLimitedLog::new("followers that have joined an ISR");
static DEPARTURES: RateLimitedLog = RateLimitedLog::new("followers that have left an ISR");

impl Partition {
    /// Applies changed settings of the topic. `replicas` are the registration and `min.insync.replicas`.
    pub(in crate::stream) fn configure(
        &self,
        config: Arc<LogConfig>,
        replicas: Option<(&PartitionRegistration, MinInsync)>,
    ) {
        let log_start = self.log.offsets().log_start;
        self.log.set_config(config);
        self.announce_log_start(log_start);
        let due = {
            let mut state = self.state.lock();
            if let Some((leader, (registration, min_insync))) = state.leader_mut().zip(replicas) {
                leader.isr.set_minimum(registration.minimum_isr(min_insync));
                (leader.isr).set_minimum_for_clients(registration.minimum_for_clients(min_insync));
            }
            self.advance_leader(&mut state)
        };
        due.notify();
    }

    /// Applies a registration. `is_elected` says whether it makes this node the leader. Returns the
    /// leader epoch if this node begins to lead in it.
    ///
    /// `remote` and `min_insync`, which is `min.insync.replicas`, are from the image of the
    /// registration: an ISR is held to the minimum under which it was committed.
    ///
    /// Waits while this replica truncates its log for an earlier leader. If its data directory goes
    /// offline meanwhile, the replica is suspended instead.
    pub(in crate::stream) fn register(
        &self,
        registration: &PartitionRegistration,
        remote: Option<&RemoteLog>,
        is_elected: bool,
        min_insync: MinInsync,
    ) -> Option<LeaderEpoch> {
        let epoch = registration.leader_epoch;
        let minimum_isr = registration.minimum_isr(min_insync);
        let mut due = DueWaiters::default();
        let Some(session) = self.lock_session() else {
            self.suspend();
            return None;
        };
        let gate = self.append_gate.write();
        let mut state = self.state.lock();
        if state.is_closed() {
            return None;
        }
        debug_assert!(
            state.epoch.is_none_or(|known| known <= epoch),
            "leader epochs never decrease"
        );
        let was_mirror = self
            .is_mirror
            .swap(registration.is_mirror(), Ordering::AcqRel);
        if was_mirror != registration.is_mirror() {
            self.log.set_is_mirror(!was_mirror);
        }
        state.set_mirror_marks(registration.mirror.as_deref());
        let is_new_leader = is_elected && state.led_epoch() != Some(epoch);
        self.register_integrity(&mut state, registration, is_new_leader);
        let doubts = if is_new_leader {
            self.doubts(&mut state, registration, remote)
        } else {
            Doubts::default()
        };
        let role = choose_role(self.node, registration, is_elected, doubts);
        match role {
            NextRole::Leader if is_new_leader => {
                self.trust_log(&mut state, remote);
                self.begin_leading(&mut state, registration, minimum_isr, was_mirror, &mut due);
            }
            NextRole::Leader => self.update_isr(&mut state, registration, minimum_isr),
            NextRole::LeaderElect(prerequisite) => {
                self.stand_by(&mut state, epoch, &mut due);
                state.role = Role::LeaderElect(prerequisite);
            }
            NextRole::Follower(leader) => {
                let streaming = self.stand_by(&mut state, epoch, &mut due);
                state.role = Role::Follower(FollowerRole { leader, streaming });
            }
            NextRole::Offline => drop(self.stand_by(&mut state, epoch, &mut due)),
        }
        if let Some(leader) = state.leader_mut() {
            (leader.isr).set_minimum_for_clients(registration.minimum_for_clients(min_insync));
        }
        due.append(self.advance_leader(&mut state));
        state.validate(self.node, &self.log.offsets());
        drop(state);
        let begins_to_lead = is_new_leader && role == NextRole::Leader;
        if begins_to_lead {
            // The source of a mirror decides about its offsets.
            let is_alone = registration.replicas.len() == 1 && !registration.is_mirror();
            if let Err(error) = self.log.settle_discarded(epoch, is_alone) {
                tracing::warn!(topic = %self.topic, partition = %self.index(), %error, "the offsets are only skipped with the next append");
            }
        }
        if begins_to_lead && registration.mirror.is_some() {
            self.finish_takeover();
        }
        drop(gate);
        drop(session);
        due.notify();
        self.low_watermark_moves.notify_waiters();
        begins_to_lead.then_some(epoch)
    }

    fn begin_leading(
        &self,
        state: &mut ReplicaState,
        registration: &PartitionRegistration,
        minimum_isr: usize,
        was_mirror: bool,
        due: &mut DueWaiters,
    ) {
        let epoch = registration.leader_epoch;
        let mut isr_planner = IsrPlanner::new(
            self.node,
            &registration.replicas,
            self.signals.timeout_scale,
        );
        let is_mirror = state.is_mirror();
        // The epoch of a mirror is raised in steps of any size (mirroring rule 5).
        let continues = was_mirror == is_mirror
            && (is_mirror || state.epoch.is_some_and(|led| led.next() == epoch));
        let mut resumed_followers = Vec::new();
        let leads_since = match self.end_role(state, due) {
            // No other node has led in between, so the log is still the same, and the waiters stay.
            // Such an epoch follows a reassignment, or a sealed epoch.
            Role::Leader(leader) if continues => {
                self.record_isr_changes(&leader, &registration.isr);
                if leader.is_sealed() {
                    // The disk still counts as full, and followers that lag get no more time.
                    isr_planner = leader.isr_planner;
                    isr_planner.commit(&registration.replicas);
                } else if state.flushed_end == self.log.offsets().log_end {
                    // The disk cannot refuse anything that they were sent.
                    resumed_followers = leader.resumed_followers;
                }
                leader.leads_since
            }
            _ => {
                fail_waiters(state, due);
                self.release_purge_holds();
                epoch
            }
        };
        if is_mirror {
            // The log's epochs are the source's (mirroring rule 4).
            self.log.forget_empty_epochs();
        } else {
            self.log.begin_epoch(epoch);
            if let Some(takeover) = registration.mirror.as_ref().and_then(|it| it.takeover) {
                self.log
                    .require_takeover(takeover.epoch, takeover.clears_producers_below);
            }
        }
        let offsets = self.log.offsets();
        let mut isr = Isr::new(&registration.replicas, &registration.isr, minimum_isr);
        isr.flushed(self.node, offsets.flushed_end);
        state.epoch = Some(epoch);
        state.set_offsets(&offsets);
        state.role = Role::Leader(Box::new(LeaderRole {
            epoch_start: offsets.log_end,
            leads_since,
            partition_epoch: registration.partition_epoch,
            isr,
            elr: registration.elr.clone(),
            isr_planner,
            subscribers: self.stream_appends(registration),
            split_batch: None,
            resumed_followers,
        }));
    }

    /// Applies a newer registration of the epoch in which this node leads already.
    fn update_isr(
        &self,
        state: &mut ReplicaState,
        registration: &PartitionRegistration,
        minimum_isr: usize,
    ) {
        let Some(leader) = state.leader_mut() else {
            return;
        };
        leader.isr.set_minimum(minimum_isr);
        if leader.partition_epoch == registration.partition_epoch {
            // Not the outcome of an open proposal (rule 6).
            return;
        }
        leader.partition_epoch = registration.partition_epoch;
        leader.elr.clone_from(&registration.elr);
        self.record_isr_changes(leader, &registration.isr);
        leader.isr.commit(&registration.replicas, &registration.isr);
        leader.isr_planner.commit(&registration.replicas);
        self.check_isr_if_sealed(leader);
        match &leader.subscribers {
            Some(subscribers) => subscribers.retain_replicas(&registration.replicas),
            None => leader.subscribers = self.stream_appends(registration),
        }
    }

    /// Logs and counts the followers that join or leave with a new ISR.
    fn record_isr_changes(&self, leader: &LeaderRole, isr: &[NodeId]) {
        let (topic, partition, counters) = (&self.topic, self.index(), &self.signals.isr_counters);
        for follower in leader.isr.replicas() {
            match (leader.isr.is_member(follower), isr.contains(&follower)) {
                (false, true) => {
                    counters.count_expand();
                    if let Some(line) = JOINS.line() {
                        tracing::info!(%topic, %partition, %follower, in_sync = isr.len(), left_out = line.left_out(), "a follower has joined the ISR");
                    }
                }
                (true, false) => {
                    let reason = leader.isr_planner.shrink_reason(follower);
                    counters.count_shrink(reason);
                    // The controller or the follower logs the cause, once for all partitions.
                    if reason != ShrinkReason::Metadata
                        && let Some(line) = DEPARTURES.line()
                    {
                        tracing::warn!(%topic, %partition, %follower, reason = reason.name(), in_sync = isr.len(), left_out = line.left_out(), "a follower has left the ISR");
                    }
                }
                _ => {}
            }
        }
    }

    /// Enters an epoch in which this node does not lead, or not yet, and leaves the replica offline.
    /// Returns the session that it had in that epoch as a follower.
    fn stand_by(
        &self,
        state: &mut ReplicaState,
        epoch: LeaderEpoch,
        due: &mut DueWaiters,
    ) -> Option<StreamingSession> {
        let is_same_epoch = state.epoch.replace(epoch) == Some(epoch);
        let before = self.end_role(state, due);
        fail_waiters(state, due);
        self.release_purge_holds();
        match before {
            Role::Follower(follower) if is_same_epoch => follower.streaming,
            _ => None,
        }
    }

    /// Sends what is appended from now on to the followers, if the partition has any. The caller
    /// keeps appends out.
    fn stream_appends(
        &self,
        registration: &PartitionRegistration,
    ) -> Option<Arc<AppendSubscribers>> {
        if registration.replicas.len() <= 1 {
            return None;
        }
        let led = LedPartition {
            partition: self.id,
            epoch: registration.leader_epoch,
        };
        let offsets = self.log.offsets();
        let subscribers = Arc::new(AppendSubscribers::new(
            led,
            offsets.flushed_end,
            offsets.log_end,
            self.signals.version.clone(),
        ));
        self.log
            .set_append_observer(Some(Arc::clone(&subscribers) as _));
        Some(subscribers)
    }

    /// Ends this replica's role for good, because the replica is deleted.
    pub(in crate::stream) fn close(&self) {
        self.close_role();
    }

    /// Like `close`. Returns the role that the replica had.
    pub(super) fn close_role(&self) -> Role {
        let mut due = DueWaiters::default();
        let mut session = self.lock_session();
        if let Some(session) = &mut session {
            session.close();
        }
        let gate = self.append_gate.write();
        let role = {
            let mut state = self.state.lock();
            let role = self.end_role(&mut state, &mut due);
            fail_waiters(&mut state, &mut due);
            state.role = Role::Closed;
            role
        };
        drop(gate);
        drop(session);
        due.notify();
        self.low_watermark_moves.notify_waiters();
        role
    }

    /// Leaves the replica offline and returns the role that it had. Readers are notified, because
    /// the leader may change.
    fn end_role(&self, state: &mut ReplicaState, due: &mut DueWaiters) -> Role {
        let role = std::mem::replace(&mut state.role, Role::Offline);
        if let Role::Leader(leader) = &role
            && leader.subscribers.is_some()
        {
            self.log.set_append_observer(None);
        }
        state.readers.take_all(&mut due.readers);
        role
    }
}

/// Fails the appends that wait for an acknowledgement (rule 9). The next leader may give their
/// offsets to other records, and those must not acknowledge them.
fn fail_waiters(state: &mut ReplicaState, due: &mut DueWaiters) {
    #[cfg(any(test, feature = "testing"))]
    if crate::planted_bugs::is_planted(crate::planted_bugs::PlantedBug::WaiterSurvivesEpoch) {
        return;
    }
    state.awaiting_flush.take_all(&mut due.not_leader);
    state.awaiting_commit.take_all(&mut due.not_leader);
}
