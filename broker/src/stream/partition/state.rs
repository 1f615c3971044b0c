//! The role of a replica in the newest leader epoch, and the state that changes with it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, NodeId, Offset, PartitionEpoch, TopicPartition};

use super::integrity::IntegrityState;
use super::mirror_state::MirrorState;
use super::role::Prerequisite;
use crate::log::LogOffsets;
use crate::stream::PartitionError;
use crate::stream::append_subscribers::AppendSubscribers;
use crate::stream::follower_session::KnownLeader;
use crate::stream::isr::Isr;
use crate::stream::isr_planner::{IsrInputs, IsrPlanner};
use crate::stream::replication::{
    AckSink, FollowerOffsets, LeaderOffsets, NotLeading, RejectReason, SessionId,
};
use crate::stream::waiters::{AckQueue, DataQueue};

/// Everything about a replica that a commit round may change.
pub(super) struct ReplicaState {
    /// The newest leader epoch in the metadata; `None` before the first registration.
    pub(super) epoch: Option<LeaderEpoch>,
    pub(super) role: Role,
    /// One past the last record on disk, as far as the log has reported it.
    pub(super) flushed_end: Offset,
    pub(super) high_watermark: Offset,
    /// The end of the records that this process has acknowledged with acks=1.
    pub(super) acked_end: Offset,
    /// The end of the records from before this replica was opened, of which that is not known.
    pub(super) recovered_end: Offset,
    /// How often the log lost appends that it had accepted, because the disk was full.
    pub(super) lost_appends: u64,
    /// Appends with acks=1. Empty unless this node leads.
    pub(super) awaiting_flush: AckQueue,
    /// Appends with acks=all. Empty unless this node leads.
    pub(super) awaiting_commit: AckQueue,
    pub(super) readers: DataQueue,
    /// `None` unless the registration has the marks of mirroring.
    pub(super) mirror: Option<Box<MirrorState>>,
    pub(super) integrity: IntegrityState,
}

/// [`super::role::choose_role`] chooses it.
pub(super) enum Role {
    Leader(Box<LeaderRole>),
    /// This node is elected, and does not lead yet.
    LeaderElect(Prerequisite),
    Follower(FollowerRole),
    /// The partition has no leader, or this replica is not registered yet.
    Offline,
    /// The replica is deleted or suspended. This role never ends.
    Closed,
}

/// State of a replica that leads its partition.
pub(super) struct LeaderRole {
    /// The log end at the start of this leader epoch.
    pub(super) epoch_start: Offset,
    /// The first epoch since which this node has led without interruption. Appends since then may
    /// still be acknowledged.
    pub(super) leads_since: LeaderEpoch,
    /// The registration that `isr` and `elr` come from.
    pub(super) partition_epoch: PartitionEpoch,
    pub(super) isr: Isr,
    pub(super) elr: Vec<NodeId>,
    pub(super) isr_planner: IsrPlanner,
    /// `None` until the partition has another replica.
    pub(super) subscribers: Option<Arc<AppendSubscribers>>,
    /// A follower whose session would have begun within a batch, and the base offset of that batch. The next
    /// session starts there, because a follower needs whole batches.
    pub(super) split_batch: Option<(NodeId, Offset)>,
    /// The followers that have truncated their logs for this leader, and so have only its batches.
    /// Empty unless the registration has the marks of mirroring.
    pub(super) resumed_followers: Vec<NodeId>,
}

/// State of a replica that follows another node.
pub(super) struct FollowerRole {
    pub(super) leader: NodeId,
    /// The session in which records are accepted now.
    pub(super) streaming: Option<StreamingSession>,
}

/// A session whose records this replica accepts and acknowledges.
#[derive(Clone)]
pub(super) struct StreamingSession {
    pub(super) id: SessionId,
    pub(super) acks: Weak<dyn AckSink>,
    /// The leader's offsets. They may be higher than what is flushed here.
    pub(super) leader_offsets: LeaderOffsets,
    /// Whether the leader has sent them.
    pub(super) has_leader_offsets: bool,
    /// Where the leader's log ended when the session began. Offset 0 if it has not said so.
    pub(super) leader_end: Offset,
    /// This replica's log start, as the leader knows it.
    pub(super) acked_log_start: Offset,
}

impl ReplicaState {
    pub(super) fn new(offsets: &LogOffsets) -> Self {
        Self {
            epoch: None,
            role: Role::Offline,
            flushed_end: offsets.flushed_end,
            high_watermark: offsets.high_watermark,
            acked_end: Offset::FIRST,
            recovered_end: offsets.flushed_end,
            lost_appends: 0,
            awaiting_flush: AckQueue::default(),
            awaiting_commit: AckQueue::default(),
            readers: DataQueue::default(),
            mirror: None,
            integrity: IntegrityState::default(),
        }
    }

    /// Panics if an invariant is broken, in debug builds. `log` has the present offsets of the log.
    /// Must not be called during a truncation.
    pub(super) fn validate(&self, node: NodeId, log: &LogOffsets) {
        if !cfg!(debug_assertions) {
            return;
        }
        assert!(
            self.high_watermark <= self.flushed_end && self.flushed_end <= log.flushed_end,
            "only durable records are committed or acknowledged: {} <= {} in {log:?}",
            self.high_watermark,
            self.flushed_end
        );
        assert!(
            self.high_watermark <= log.high_watermark,
            "the log has each high watermark first: {} in {log:?}",
            self.high_watermark
        );
        let has_waiters = !self.awaiting_flush.is_empty() || !self.awaiting_commit.is_empty();
        #[cfg(any(test, feature = "testing"))]
        let has_waiters = has_waiters
            && !crate::planted_bugs::is_planted(
                crate::planted_bugs::PlantedBug::WaiterSurvivesEpoch,
            );
        assert!(
            !has_waiters || self.leader().is_some(),
            "appends wait only at a leader (rule 9)"
        );
        assert!(
            self.epoch.is_some() || matches!(self.role, Role::Offline | Role::Closed),
            "only a registration gives a role"
        );
        let reset = self.mirror.as_ref().and_then(|it| it.marks.reset);
        match &self.role {
            Role::Leader(leader) => {
                assert!(Some(leader.leads_since) <= self.epoch);
                assert!(leader.isr.is_member(node), "a leader is in its ISR");
                assert!(reset.is_none(), "a reset comes before the leadership");
                assert!(
                    self.integrity.is_settled(),
                    "a leader's log is the one that counts: {:?}",
                    self.integrity
                );
            }
            Role::LeaderElect(prerequisite) => assert!(
                reset.is_none_or(|it| *prerequisite == Prerequisite::MirrorReset(it)),
                "a reset comes first"
            ),
            Role::Follower(follower) => {
                assert_ne!(follower.leader, node, "no replica follows itself");
                let session = follower.streaming.as_ref();
                assert!(
                    session.is_none_or(|it| Some(it.id.epoch) == self.epoch),
                    "a session ends with its epoch (rule 4)"
                );
            }
            Role::Offline | Role::Closed => {}
        }
    }

    /// Takes over the offsets of a log that was truncated, or has begun again.
    pub(super) fn set_offsets(&mut self, log: &LogOffsets) {
        (self.flushed_end, self.high_watermark) = (log.flushed_end, log.high_watermark);
        self.acked_end = self.acked_end.min(log.flushed_end);
        self.recovered_end = self.recovered_end.min(log.flushed_end);
    }

    pub(super) fn is_closed(&self) -> bool {
        matches!(self.role, Role::Closed)
    }

    /// The epoch in which this node is elected, and what it waits for.
    pub(super) fn prerequisite(&self) -> Option<(LeaderEpoch, Prerequisite)> {
        match self.role {
            Role::LeaderElect(prerequisite) => Some((self.epoch?, prerequisite)),
            _ => None,
        }
    }

    /// The leader epoch, if this node leads in it.
    pub(super) fn led_epoch(&self) -> Option<LeaderEpoch> {
        self.leader().and(self.epoch)
    }

    pub(super) fn leader(&self) -> Option<&LeaderRole> {
        match &self.role {
            Role::Leader(leader) => Some(leader),
            _ => None,
        }
    }

    pub(super) fn leader_mut(&mut self) -> Option<&mut LeaderRole> {
        match &mut self.role {
            Role::Leader(leader) => Some(leader),
            _ => None,
        }
    }

    /// The leader's state, if this node still leads in `epoch`.
    pub(super) fn leader_in(&mut self, epoch: LeaderEpoch) -> Result<&mut LeaderRole, NotLeading> {
        if self.epoch != Some(epoch) {
            return Err(NotLeading);
        }
        self.leader_mut().ok_or(NotLeading)
    }

    /// The leader's state, if this node still leads in `epoch` and `follower` is a replica.
    pub(super) fn leader_for(
        &mut self,
        epoch: LeaderEpoch,
        follower: NodeId,
    ) -> Result<&mut LeaderRole, NotLeading> {
        let leader = self.leader_in(epoch)?;
        if leader.isr_planner.has_follower(follower) {
            Ok(leader)
        } else {
            Err(NotLeading)
        }
    }

    /// The leader's ISR planner and its inputs; `None` if this node does not lead.
    pub(super) fn isr_planner(
        &mut self,
        log_end: Offset,
        lag_max: Duration,
    ) -> Option<(&mut IsrPlanner, IsrInputs<'_>)> {
        let (flushed_end, high_watermark) = (self.flushed_end, self.high_watermark);
        let leader = self.leader_mut()?;
        let inputs = IsrInputs {
            isr: &leader.isr,
            log_end,
            flushed_end,
            high_watermark,
            epoch_start: leader.epoch_start,
            lag_max,
        };
        Some((&mut leader.isr_planner, inputs))
    }

    pub(super) fn follower_mut(&mut self) -> Option<&mut FollowerRole> {
        match &mut self.role {
            Role::Follower(follower) => Some(follower),
            _ => None,
        }
    }

    /// The leader that frames must come from.
    pub(super) fn known_leader(&self) -> KnownLeader {
        KnownLeader {
            epoch: self.epoch,
            leader: match &self.role {
                Role::Follower(follower) => Some(follower.leader),
                _ => None,
            },
        }
    }

    /// Returns the leader epoch if it is the one that a client knows. `None` or a negative epoch
    /// matches any.
    pub(super) fn check_epoch(
        &self,
        client_epoch: Option<i32>,
    ) -> Result<LeaderEpoch, PartitionError> {
        let known = self.epoch.ok_or(PartitionError::NotLeader)?;
        match client_epoch.filter(|epoch| *epoch >= 0) {
            Some(epoch) if epoch < known.get() => Err(PartitionError::FencedLeaderEpoch),
            Some(epoch) if epoch > known.get() => Err(PartitionError::UnknownLeaderEpoch),
            _ => Ok(known),
        }
    }
}

impl LeaderRole {
    /// Whether this epoch accepts no more appends, and has to end (rule 18).
    pub(super) fn is_sealed(&self) -> bool {
        let subscribers = self.subscribers.as_deref();
        subscribers.is_some_and(AppendSubscribers::is_sealed)
    }
}

impl StreamingSession {
    /// Acknowledges to the leader what is on this replica's disk.
    pub(super) fn acknowledge(&self, partition: TopicPartition, flushed_end: Offset) {
        if let Some(acks) = self.acks.upgrade() {
            let offsets = FollowerOffsets {
                log_start: self.acked_log_start,
                flushed_end,
            };
            acks.flushed(partition, self.id, offsets);
        }
    }

    /// Tells the leader that this replica has ended the session.
    pub(super) fn reject(&self, partition: TopicPartition, reason: RejectReason) {
        if let Some(acks) = self.acks.upgrade() {
            acks.rejected(partition, self.id, reason);
        }
    }
}
