//! One replica: its role, how far its records are committed, and the requests that wait for that.
//!
//! Locks are always taken in this order:
//!
//! 1. `session` is held while this replica processes a frame of its leader, also while it truncates
//!    its log. This node also takes it to become the leader, so it never leads while it applies an
//!    earlier leader's frame. A recovery or a reset holds it while it changes the log.
//! 2. `append_gate` is held shared from the check that this node leads until the append is queued,
//!    and exclusively while the role changes. So no append can follow the end of its epoch.
//! 3. `state` is held for moments only, among others by a commit round.
//! 4. The locks of the log and of `AppendSubscribers` come last.
//!
//! Waiters are notified after all locks are released.

mod append;
mod continuation;
mod delete_records;
mod epochs;
mod follower;
mod high_watermark;
mod integrity;
mod leader;
mod log_start;
mod mirror;
mod mirror_reset;
mod mirror_state;
mod purge_holds;
mod read;
mod recovery;
mod registration;
mod remote;
mod role;
mod state;
mod suspension;
mod takeover;
mod unreplicated;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use chronik_base::ids::{LeaderEpoch, NodeId, PartitionIndex, TopicPartition};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

pub use self::append::{Acks, AppendReceipt, AppendRequest};
pub use self::mirror::MirrorPosition;
pub use self::read::ReadRequest;
pub use self::recovery::{LogRecovery, RecoveryCause};
pub(super) use self::role::Prerequisite;
use self::state::{ReplicaState, Role};
use super::PartitionError;
use super::follower_session::FollowerSession;
use super::signals::ReplicaSignals;
use crate::log::Log;

/// One replica on this node.
pub struct Partition {
    id: TopicPartition,
    topic: Arc<str>,
    node: NodeId,
    log: Arc<Log>,
    session: Mutex<FollowerSession>,
    append_gate: RwLock<()>,
    state: Mutex<ReplicaState>,
    /// A copy of what `state` says, because each Produce request asks.
    is_mirror: AtomicBool,
    /// Wakes the replication links and the ISR maintenance.
    signals: Arc<ReplicaSignals>,
    /// Notified when the low watermark may have changed: the lowest log start of all alive replicas.
    low_watermark_moves: Notify,
}

impl Partition {
    /// A replica without a role. `register` assigns one.
    pub(super) fn new(
        id: TopicPartition,
        topic: Arc<str>,
        node: NodeId,
        log: Arc<Log>,
        signals: Arc<ReplicaSignals>,
    ) -> Arc<Self> {
        let partition = Arc::new(Self {
            id,
            topic,
            node,
            session: Mutex::default(),
            append_gate: RwLock::default(),
            state: Mutex::new(ReplicaState::new(&log.offsets())),
            is_mirror: AtomicBool::new(false),
            signals,
            low_watermark_moves: Notify::new(),
            log,
        });
        let listener: Weak<Self> = Arc::downgrade(&partition);
        partition.log.set_listener(listener);
        partition
    }

    pub fn id(&self) -> TopicPartition {
        self.id
    }

    /// The partition's number in its topic.
    pub fn index(&self) -> PartitionIndex {
        self.id.partition
    }

    /// The topic's name.
    pub fn topic(&self) -> &Arc<str> {
        &self.topic
    }

    pub fn log(&self) -> &Arc<Log> {
        &self.log
    }

    /// The leader epoch, if this node leads the partition.
    pub fn led_epoch(&self) -> Option<LeaderEpoch> {
        self.state.lock().led_epoch()
    }

    /// Checks that this node leads the partition, and that the client knows the current leader
    /// epoch. `None` or a negative epoch matches any.
    pub fn check_leader(&self, client_epoch: Option<i32>) -> Result<LeaderEpoch, PartitionError> {
        let state = self.state.lock();
        let epoch = state.check_epoch(client_epoch)?;
        state
            .leader()
            .map(|_| epoch)
            .ok_or(PartitionError::NotLeader)
    }

    /// The epoch in which this node is elected, and what it has to do before it leads.
    pub(super) fn prerequisite(&self) -> Option<(LeaderEpoch, Prerequisite)> {
        self.state.lock().prerequisite()
    }

    /// The epoch in which this node waits for this to lead.
    pub(super) fn epoch_awaiting(&self, prerequisite: Prerequisite) -> Option<LeaderEpoch> {
        let (epoch, awaited) = self.prerequisite()?;
        (awaited == prerequisite).then_some(epoch)
    }

    /// To be called with the lock of the session, after a change of the log that was no append.
    fn log_changed(&self) {
        let mut state = self.state.lock();
        let offsets = self.log.offsets();
        state.set_offsets(&offsets);
        state.validate(self.node, &offsets);
    }

    /// Whether a consumer at the end of this log should wait here for more records. False for a
    /// follower without a streaming session, for example because its disk is full: another replica
    /// may have more. True without a leader, because then no replica gets any.
    pub fn receives_records(&self) -> bool {
        match &self.state.lock().role {
            Role::Follower(follower) => follower.streaming.is_some(),
            _ => true,
        }
    }

    /// Like `check_leader`, for a consumer that may also read from followers (KIP-392). As in Kafka,
    /// they can be read while the partition has no leader, because committed records never change.
    pub fn check_replica(&self, client_epoch: Option<i32>) -> Result<LeaderEpoch, PartitionError> {
        let state = self.state.lock();
        let epoch = state.check_epoch(client_epoch)?;
        match state.role {
            Role::Leader(_) => Ok(epoch),
            // Its last stable offset and its aborted transactions may be wrong.
            _ if self.signals.reports_damage() && self.needs_replay() => {
                Err(PartitionError::NotLeader)
            }
            // A reset is the exception to that (mirroring rule 8).
            Role::Follower(_) | Role::Offline if !state.is_stale(self.node) => Ok(epoch),
            _ => Err(PartitionError::NotLeader),
        }
    }
}

#[cfg(test)]
mod mirror_tests;
#[cfg(test)]
mod tests;
