//! The leader's side of replication: what followers are sent, and what their acknowledgements
//! change.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset};

use super::Partition;
use super::log_start::remove_for_refill;
use super::purge_holds::advance_purge_hold;
use super::state::{LeaderRole, ReplicaState};
use crate::log::{FetchIsolation, LogReadRequest, trim_empty_batch};
use crate::metadata::{AlterPartition, Image, Node};
use crate::stream::append_subscribers::{AppendSubscribers, split_batches};
use crate::stream::replication::{
    AppendSubscriber, FollowerOffsets, FollowerState, LeaderOffsets, LedPartition, LogChunk,
    LogExtent, NotLeading, RejectReason, RemotePrefix, ReplicatedBatch, ResumePoint,
};
use crate::stream::resume_point::{LeaderLog, resume_point};

impl Partition {
    /// This partition, if this node leads it and `follower` may open a session.
    pub(in crate::stream) fn led_partition_for(&self, follower: NodeId) -> Option<LedPartition> {
        let state = self.state.lock();
        let epoch = state.led_epoch()?;
        let leader = state.leader()?;
        let may_subscribe = leader.isr_planner.has_follower(follower)
            && leader
                .subscribers
                .as_deref()
                .is_some_and(AppendSubscribers::is_ready);
        may_subscribe.then_some(LedPartition {
            partition: self.id,
            epoch,
        })
    }

    /// Returns where a follower's new session resumes. The follower's acknowledgements from earlier
    /// sessions no longer count.
    pub(in crate::stream) fn resume_point(
        &self,
        epoch: LeaderEpoch,
        follower: NodeId,
        follower_state: &FollowerState,
    ) -> Result<ResumePoint, NotLeading> {
        let mut state = self.state.lock();
        let high_watermark = state.high_watermark;
        let log_start = self.log.offsets().log_start;
        let is_or_was_mirror = state.mirror.is_some();
        let mirror_limit = state.mirror_limit(follower, follower_state, log_start);
        let leader = state.leader_for(epoch, follower)?;
        if !leader
            .subscribers
            .as_deref()
            .is_some_and(AppendSubscribers::is_ready)
        {
            return Err(NotLeading);
        }
        self.log
            .with_purge_state(|purge| advance_purge_hold(purge, leader, follower));
        leader.isr.reset(follower);
        let offsets = self.log.offsets();
        let split_batch = leader.split_batch.take();
        let batch_at_log_start = split_batch
            .map(|(_, base)| base)
            .filter(|base| *base < offsets.log_start && offsets.log_start == offsets.local_start);
        // Its log ends with a hole, whose records were of another epoch than it assumes.
        let batch_limit = split_batch
            .filter(|(node, base)| *node == follower && *base >= offsets.local_start)
            .map(|(_, base)| base);
        // A remote end at the log start may be within a batch.
        let remote_end = self
            .tiered_end()
            .map(|end| end.min(self.log.uploaded_end()));
        let remote_end = remote_end.filter(|end| *end > offsets.log_start);
        let purged_end = self.log.with_purge_state(|purge| purge.end());
        let leader_log = LeaderLog {
            has_exact_epochs: self.signals.reports_damage()
                && !is_or_was_mirror
                && !self.log.config().cleanup_policy.compact
                && purged_end == Offset::FIRST,
            epochs: self.log.epochs_below(offsets.log_end),
            start: batch_at_log_start.unwrap_or(offsets.local_start),
            remote_end,
            high_watermark,
            end: offsets.log_end,
        };
        let has_records = follower_state.flushed_end > follower_state.local_start;
        // An eligible replica has all committed records, unless its files were replaced with older ones.
        let is_old_copy = self.signals.reports_damage()
            && !is_or_was_mirror
            && follower_state.flushed_end < high_watermark;
        // A follower that has lost its records may begin within a batch, and has nothing to keep.
        let is_eligible = (leader.isr.is_member(follower) || leader.elr.contains(&follower))
            && !is_old_copy
            && (has_records || split_batch.is_none_or(|(node, _)| node != follower));
        let limited = mirror_limit
            .into_iter()
            .chain(batch_limit)
            .min()
            .filter(|_| !is_eligible)
            .map(|limit| FollowerState {
                flushed_end: follower_state.flushed_end.min(limit),
                ..follower_state.clone()
            });
        let follower_state = limited.as_ref().unwrap_or(follower_state);
        let mut point = resume_point(&leader_log, follower_state, is_eligible);
        let new_start = leader_log.start_for(follower_state);
        let needs_refill = self.needs_refill(follower_state.local_start);
        if !self.begin_purge_hold(leader, follower, &point, new_start, needs_refill) {
            let has_records = follower_state.flushed_end > follower_state.local_start;
            if has_records && !self.is_log_verified(&mut state) {
                return Err(NotLeading);
            }
            if point.truncate_to > follower_state.local_start {
                tracing::warn!(
                    topic = %self.topic, partition = %self.index(), %follower, log_end = %point.truncate_to,
                    "a follower copies the whole partition again, because it lacks old records, or tombstones or transaction markers that compaction may have removed"
                );
            }
            (point.truncate_to, point.start_at) = (Offset::FIRST, new_start);
        }
        if point.start_at > point.truncate_to.max(offsets.log_start) {
            point.remote_prefix = Some(RemotePrefix {
                log_start: offsets.log_start,
                producers: Bytes::new(),
            });
        } else if self.signals.reports_damage() {
            point.leader_log = Some(LogExtent {
                purged_end,
                end: offsets.log_end,
            });
        }
        Ok(point)
    }

    /// The state of the producers for a follower that begins at `at`. Blocks on the disk.
    pub(in crate::stream) fn read_producers(
        &self,
        epoch: LeaderEpoch,
        at: Offset,
    ) -> Result<Bytes, NotLeading> {
        self.while_leading(epoch, || {
            self.log.encode_producers_at(at).map_err(|error| {
                tracing::warn!(topic = %self.topic, partition = %self.index(), %at, %error, "cannot read the state of the producers for a follower");
                NotLeading
            })
        })
    }

    pub(in crate::stream) fn subscribe(
        &self,
        epoch: LeaderEpoch,
        follower: NodeId,
        subscriber: Arc<dyn AppendSubscriber>,
    ) -> Result<Offset, NotLeading> {
        let mut state = self.state.lock();
        let leader = state.leader_for(epoch, follower)?;
        leader
            .subscribers
            .as_ref()
            .and_then(|subscribers| subscribers.subscribe(follower, subscriber))
            .ok_or(NotLeading)
    }

    pub(in crate::stream) fn unsubscribe(
        &self,
        epoch: LeaderEpoch,
        subscriber: &dyn AppendSubscriber,
    ) {
        if let Ok(leader) = self.state.lock().leader_in(epoch)
            && let Some(subscribers) = &leader.subscribers
        {
            subscribers.unsubscribe(subscriber);
        }
    }

    /// Reads records for a follower that has to catch up. Blocks on the disk.
    pub(in crate::stream) fn read_records(
        &self,
        epoch: LeaderEpoch,
        follower: NodeId,
        from: Offset,
        max_bytes: usize,
    ) -> Result<LogChunk, NotLeading> {
        let (read, flushed_end) = self.while_leading(epoch, || {
            let flushed_end = self.log.offsets().flushed_end;
            let request = LogReadRequest {
                from,
                upto: flushed_end,
                max_bytes,
                at_least_one: true,
                isolation: FetchIsolation::LogEnd,
                may_block: true,
                min_region_bytes: None,
            };
            match self.log.read(request) {
                Ok(read) => Ok((read, flushed_end)),
                Err(error) => {
                    tracing::warn!(topic = %self.topic, partition = %self.index(), %from, %error, "cannot read the log for a follower");
                    Err(NotLeading)
                }
            }
        })?;
        self.check_purge_hold(epoch, follower, from)?;
        let mut batches = Vec::new();
        let mut previous = from;
        for data in read.data {
            for batch in split_batches(previous, data) {
                let base = batch.base;
                let Some(batch) = trim_to_follower(batch) else {
                    tracing::debug!(topic = %self.topic, partition = %self.index(), %from, %base, "a follower's log ends within a batch of this log; its next session starts with that batch");
                    if let Ok(leader) = self.state.lock().leader_in(epoch) {
                        leader.split_batch = Some((follower, base));
                    }
                    return Err(NotLeading);
                };
                previous = batch.end;
                batches.push(batch);
            }
        }
        let is_last = batches.is_empty() || previous >= flushed_end;
        Ok(LogChunk { batches, is_last })
    }

    /// Returns the result of `read`, unless this node has stopped leading meanwhile. Then the log may
    /// have been truncated during the read, and have got records of the next leader. In a session of
    /// this epoch, a follower might append them after records that the next leader does not have.
    pub(super) fn while_leading<T>(
        &self,
        epoch: LeaderEpoch,
        read: impl FnOnce() -> Result<T, NotLeading>,
    ) -> Result<T, NotLeading> {
        let is_leading = || self.led_epoch() == Some(epoch);
        if !is_leading() {
            return Err(NotLeading);
        }
        let result = read()?;
        if is_leading() {
            Ok(result)
        } else {
            Err(NotLeading)
        }
    }

    pub(in crate::stream) fn leader_offsets(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<LeaderOffsets, NotLeading> {
        let mut state = self.state.lock();
        state.leader_in(epoch)?;
        Ok(self.current_offsets(&state))
    }

    fn current_offsets(&self, state: &ReplicaState) -> LeaderOffsets {
        LeaderOffsets {
            high_watermark: state.high_watermark,
            log_start: self.log.offsets().log_start,
        }
    }

    /// Sends the high watermark and the log start to the followers.
    pub(super) fn send_leader_offsets(&self, state: &ReplicaState) {
        if let Some(subscribers) = state
            .leader()
            .and_then(|leader| leader.subscribers.as_ref())
        {
            subscribers.send_offsets(self.current_offsets(state));
        }
    }

    /// Records what a follower has on its disk. `follower_epoch` is its broker epoch.
    pub(in crate::stream) fn on_follower_ack(
        &self,
        epoch: LeaderEpoch,
        follower: NodeId,
        follower_epoch: BrokerEpoch,
        offsets: FollowerOffsets,
    ) {
        let (due, has_start_moved) = {
            let mut state = self.state.lock();
            let has_marks = state.mirror.is_some();
            let Ok(leader) = state.leader_for(epoch, follower) else {
                return;
            };
            if has_marks && !leader.resumed_followers.contains(&follower) {
                leader.resumed_followers.push(follower);
            }
            // A follower has no more than it was sent, or could read from the leader's disk. It may
            // be ahead of the leader's own flush. That must count in full, because the follower will
            // not acknowledge it again.
            let log = self.log.offsets();
            let sent_end = leader.subscribers.as_ref().map(|it| it.sent_end());
            let most = sent_end.map_or(log.flushed_end, |sent| sent.max(log.flushed_end));
            let end = offsets.flushed_end.min(most);
            if leader
                .isr_planner
                .on_follower_ack(follower, follower_epoch, end, log.flushed_end)
            {
                leader.isr.reset(follower);
            }
            leader.isr.flushed(follower, end);
            let has_start_moved = leader.isr.set_log_start(follower, offsets.log_start);
            if let Some((planner, inputs)) = state.isr_planner(log.log_end, Duration::MAX)
                && (planner.should_join_now(follower, inputs) || planner.is_leader_full())
            {
                self.signals.request_isr_check(self.id);
            }
            (self.advance_leader(&mut state), has_start_moved)
        };
        due.notify();
        if has_start_moved {
            self.low_watermark_moves.notify_waiters();
        }
    }

    /// The leader's disk is full, so another replica should lead.
    pub(super) fn on_disk_full(&self, state: &mut ReplicaState) {
        if let Some(leader) = state.leader_mut() {
            leader.isr_planner.set_leader_is_full(true);
            self.signals.request_isr_check(self.id);
        }
    }

    /// A proposal has ended and the epoch has not. If that is sealed, producers wait for the next
    /// proposal.
    pub(super) fn check_isr_if_sealed(&self, leader: &LeaderRole) {
        if leader.is_sealed() {
            self.signals.request_isr_check(self.id);
        }
    }

    /// A follower's session ended, either with its connection or with a reason.
    pub(in crate::stream) fn on_session_end(
        &self,
        epoch: LeaderEpoch,
        follower: NodeId,
        reason: Option<&RejectReason>,
    ) {
        if reason != Some(&RejectReason::DiskFull) {
            return;
        }
        if let Ok(leader) = self.state.lock().leader_for(epoch, follower) {
            // Not the log end: the leader's own disk may refuse what is not flushed yet, and then
            // the follower could never reach it.
            let flushed_end = self.log.offsets().flushed_end;
            leader
                .isr_planner
                .on_follower_disk_full(follower, flushed_end);
            self.signals.request_isr_check(self.id);
        }
    }

    /// See [`crate::stream::replication::LeaderReplicas::on_link_failure`].
    pub(in crate::stream) fn on_link_failure(
        &self,
        epoch: LeaderEpoch,
        follower: NodeId,
        follower_epoch: BrokerEpoch,
    ) {
        if let Ok(leader) = self.state.lock().leader_for(epoch, follower) {
            leader.isr_planner.on_link_failure(follower, follower_epoch);
            self.signals.note_failed_link(follower);
        }
    }

    /// Adds the followers that have made no progress since their link failed, if the ISR has them or needs them.
    pub(in crate::stream) fn add_awaited_followers(&self, nodes: &mut impl Extend<NodeId>) {
        if let Some(leader) = self.state.lock().leader() {
            let failed = leader.isr_planner.followers_with_failed_link();
            nodes.extend(
                failed.filter(|node| leader.isr.is_member(*node) || !leader.isr.has_minimum()),
            );
        }
    }

    /// The in-sync followers whose log contains `offset`, each with how far it has flushed. Empty if
    /// this node does not lead. The log of a former leader may start later than this one.
    ///
    /// A follower outside the ISR may receive nothing more, and a consumer that reads from it would
    /// wait forever.
    pub fn followers_with(&self, offset: Offset) -> Vec<(NodeId, Offset)> {
        let state = self.state.lock();
        let Some(leader) = state.leader() else {
            return Vec::new();
        };
        leader
            .isr
            .replicas()
            .filter(|node| *node != self.node && leader.isr.is_member(*node))
            .filter(|node| {
                let log_start = leader.isr.log_start(*node);
                log_start.is_some_and(|start| start <= offset)
            })
            .filter_map(|node| Some((node, leader.isr.flushed_end(node)?)))
            .filter(|(_, end)| *end >= offset)
            .collect()
    }

    /// Each follower with the end of what it has flushed, if it has acknowledged anything in this
    /// epoch. Empty if this node does not lead.
    pub fn follower_positions(&self) -> Vec<(NodeId, Option<Offset>)> {
        let state = self.state.lock();
        let Some(leader) = state.leader() else {
            return Vec::new();
        };
        let followers = leader.isr.replicas().filter(|node| *node != self.node);
        followers
            .map(|node| (node, leader.isr.flushed_end(node)))
            .collect()
    }

    /// Checks which followers lag. Also sends the leader's offsets to them, because retention moves
    /// the log start without a notification.
    pub(in crate::stream) fn tick(&self, now: Duration, lag_max: Duration) {
        let mut state = self.state.lock();
        if state.mirror.is_some() {
            drop(state);
            let _gate = self.append_gate.read();
            self.finish_takeover();
            state = self.state.lock();
        }
        if state
            .leader()
            .is_none_or(|leader| leader.subscribers.is_none())
        {
            return;
        }
        let planner = state.isr_planner(self.log.offsets().log_end, lag_max);
        let awaited = planner.and_then(|(planner, inputs)| {
            planner.tick(now, inputs);
            planner.follower_to_await(now, inputs)
        });
        let is_released = (state.leader_mut()).is_some_and(|it| it.isr.await_follower(awaited));
        let due = is_released.then(|| self.advance_leader(&mut state));
        self.update_purge_holds(&state, now, lag_max);
        self.send_leader_offsets(&state);
        drop(state);
        if let Some(due) = due {
            due.notify();
        }
    }

    /// The change of the ISR that this leader wants now, if any. From here on the change is an open
    /// proposal.
    pub(in crate::stream) fn propose_isr(
        &self,
        now: Duration,
        lag_max: Duration,
        image: &Image,
        leader_broker_epoch: BrokerEpoch,
    ) -> Option<AlterPartition> {
        let mut state = self.state.lock();
        let leader_epoch = state.led_epoch()?;
        let registration = image.partition(&self.id);
        let is_excluded = |node| {
            registration
                .is_some_and(|it| it.offline.contains(&node) || it.is_too_damaged_to_join(node))
        };
        let alive = |node| {
            image
                .node(node)
                .filter(|node: &&Node| !node.fenced && !is_excluded(node.id))
                .map(|node| node.epoch)
        };
        let log_end = self.log.offsets().log_end;
        let is_sealed = state.leader()?.is_sealed();
        let to_refill = self.follower_to_refill(state.leader()?);
        let (planner, inputs) = state.isr_planner(log_end, lag_max)?;
        let move_needs =
            |node| registration.is_some_and(|it| it.move_needs(node, inputs.isr.minimum()));
        planner.set_health(
            |node| image.is_degraded(node) && !move_needs(node) && alive(node).is_some(),
            |node| image.node(node).is_some_and(|it| it.stopping),
        );
        let without_refilled = to_refill.and_then(|follower| {
            let mut isr = planner.wanted_isr(now, inputs, alive)?;
            remove_for_refill(&mut isr, follower, inputs.isr.minimum()).then_some(isr)
        });
        let ends_leader_epoch = is_sealed || without_refilled.is_some();
        let isr = if let Some(isr) = without_refilled {
            isr
        } else if is_sealed {
            planner.wanted_isr(now, inputs, alive)?
        } else {
            planner.next_proposal(now, inputs, alive)?
        };
        let members: Vec<NodeId> = isr.iter().map(|(node, _)| *node).collect();
        planner.explain_proposal(&members, now, inputs);
        let leader = state.leader_mut()?;
        leader.isr_planner.open_proposal(leader.partition_epoch);
        leader.isr.propose(&members);
        Some(AlterPartition {
            partition: self.id,
            leader: self.node,
            leader_broker_epoch,
            leader_epoch,
            partition_epoch: leader.partition_epoch,
            isr,
            ends_leader_epoch,
        })
    }

    /// Whether the outcome of a proposal is still unknown here.
    pub(in crate::stream) fn is_proposal_open(&self, proposal: &AlterPartition) -> bool {
        self.state
            .lock()
            .leader_in(proposal.leader_epoch)
            .is_ok_and(|leader| {
                leader
                    .isr_planner
                    .is_proposal_open(proposal.partition_epoch)
            })
    }

    /// Ends a proposal that never took effect: it was refused, and this node has applied the image
    /// that the refusal refers to (rule 6).
    pub(in crate::stream) fn withdraw_proposal(&self, proposal: &AlterPartition) {
        let due = {
            let mut state = self.state.lock();
            let Ok(leader) = state.leader_in(proposal.leader_epoch) else {
                return;
            };
            if !leader
                .isr_planner
                .is_proposal_open(proposal.partition_epoch)
            {
                return;
            }
            leader
                .isr_planner
                .withdraw_proposal(proposal.partition_epoch);
            leader.isr.propose(&[]);
            self.check_isr_if_sealed(leader);
            self.advance_leader(&mut state)
        };
        due.notify();
    }
}

/// Makes a batch begin where the follower's log ends. `None` if that is impossible, because the
/// follower's log ends within a batch that has records.
///
/// Both logs have the same batches, except for the empty ones that fill the holes of compaction. So
/// a follower's log may end within an empty batch of its leader.
fn trim_to_follower(batch: ReplicatedBatch) -> Option<ReplicatedBatch> {
    if batch.base >= batch.previous {
        return Some(batch);
    }
    let bytes = trim_empty_batch(&batch.bytes, batch.previous)?;
    Some(ReplicatedBatch {
        base: batch.previous,
        bytes,
        ..batch
    })
}
