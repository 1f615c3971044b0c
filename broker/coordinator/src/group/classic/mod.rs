//! A group with the classic protocol: clients join, the leader assigns, and all members start over
//! when one joins or leaves. The rules are those of Kafka's `ClassicGroup` (4.4).
//!
//! The group is a state machine without I/O. Requests, timers and the results of writes go in;
//! responses, records for the log and timers come out.
//!
//! In reading order:
//! - [`join`]: JoinGroup requests
//! - [`rebalance`]: the wait for all members, and the start of the next generation
//! - [`sync`]: SyncGroup requests, and the assignments
//! - [`membership`]: heartbeats, expired sessions and LeaveGroup
//! - [`static_member`]: members that return after a restart without a rebalance
//! - [`record`]: the group as it is stored in the log
//! - [`migration`]: a group of another type takes over

mod describe;
mod join;
mod member;
mod membership;
mod migration;
mod rebalance;
mod record;
mod static_member;
mod subscription;
mod sync;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_protocol::ErrorCode;
use uuid::Uuid;

pub use self::describe::{GroupDescription, MemberDescription};
pub use self::join::{JoinRequest, JoinResponse, JoinedMember};
use self::member::ClassicGroupMember;
pub use self::member::millis;
pub use self::membership::{HeartbeatRequest, LeaveRequest, LeaveResponse, LeavingMember};
use self::static_member::StaticMemberReplacement;
pub use self::sync::{SyncRequest, SyncResponse};
use super::memory;
use super::modern::Committer;
use super::options::GroupOptions;
use super::records::{CommittedOffset, CoordinatorRecord};
use super::timers::{GroupTimer, GroupTimers};
use crate::runtime::{CurrentTime, WriteError};

static EMPTY_GROUP_NOT_WRITTEN: RateLimitedLog =
    RateLimitedLog::new("failed writes of empty groups");

/// The input and output of a group's methods, apart from their arguments and results.
pub(crate) struct GroupContext<'a> {
    pub now: CurrentTime,
    pub options: &'a GroupOptions,
    pub timers: &'a mut GroupTimers,
    pub writes: &'a mut Vec<GroupWrite>,
    /// Returns the random part of a new member id.
    pub new_id: &'a mut (dyn FnMut() -> Uuid + Send),
    pub completed_rebalances: &'a mut u64,
}

impl GroupContext<'_> {
    fn set_timer(&mut self, timer: GroupTimer, after: Duration) {
        self.timers.set(timer, self.now.monotonic + after);
    }
}

/// The group's record, and what the group does once it is written.
#[derive(Debug)]
pub(crate) struct GroupWrite {
    pub record: CoordinatorRecord,
    pub completion: GroupWriteCompletion,
}

/// What a group does once its record is durable and replicated, or the write has failed.
#[derive(Debug)]
pub enum GroupWriteCompletion {
    /// The last member has left. There is nothing to do.
    EmptyGroup,
    /// The leader has sent the assignments of a generation.
    Assignments {
        generation: i32,
        assignments: HashMap<Arc<str>, Bytes>,
    },
    /// A static member has returned with a new member id.
    StaticMember(StaticMemberReplacement),
}

/// The states of Kafka's `ClassicGroupState`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum ClassicGroupState {
    /// There are no members. The group may still have offsets.
    Empty,
    /// The group waits for its members to join.
    PreparingRebalance,
    /// The group waits for the leader's assignments.
    CompletingRebalance,
    /// All members can get their assignment.
    Stable,
    /// The group is being deleted.
    Dead,
}

impl ClassicGroupState {
    /// The name of the state in responses and metrics.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
            Self::Dead => "Dead",
        }
    }
}

#[derive(Debug)]
pub(crate) struct ClassicGroup {
    id: Arc<str>,
    state: ClassicGroupState,
    /// The state from which the group entered `PreparingRebalance`.
    state_before_rebalance: ClassicGroupState,
    /// When the group entered its state, in ms since the epoch. `None` if an old version of Kafka
    /// wrote the group's record.
    state_timestamp_ms: Option<i64>,
    generation: i32,
    /// `consumer`, `connect` or another type. It stays when all members leave.
    protocol_type: Option<Arc<str>>,
    protocol: Option<Arc<str>>,
    leader: Option<Arc<str>>,
    members: BTreeMap<Arc<str>, ClassicGroupMember>,
    /// The member id of each `group.instance.id` (KIP-345).
    static_members: HashMap<Arc<str>, Arc<str>>,
    /// The member ids that were sent to new clients, which have not joined with them yet (KIP-394).
    pending_joins: BTreeSet<Arc<str>>,
    /// The members of this generation that have not sent SyncGroup yet.
    pending_syncs: BTreeSet<Arc<str>>,
    /// Whether a member joined during the initial rebalance delay. This extends the delay.
    new_member_added: bool,
    /// The topics that the members subscribe to. `None` if they are unknown, because a member does
    /// not use the consumer protocol.
    subscribed_topics: Option<BTreeSet<Arc<str>>>,
    /// Whether the log may have a record of the group.
    may_be_persisted: bool,
    /// The last generation whose members may have positions from before a partition has diverged.
    outdated_generation: Option<i32>,
}

impl ClassicGroup {
    pub(crate) fn new(id: Arc<str>, now: CurrentTime) -> Self {
        Self {
            id,
            state: ClassicGroupState::Empty,
            state_before_rebalance: ClassicGroupState::Empty,
            state_timestamp_ms: Some(now.wall_ms),
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            static_members: HashMap::new(),
            pending_joins: BTreeSet::new(),
            pending_syncs: BTreeSet::new(),
            new_member_added: false,
            subscribed_topics: None,
            may_be_persisted: false,
            outdated_generation: None,
        }
    }

    pub(crate) fn has_member(&self, id: &str) -> bool {
        self.members.contains_key(id)
    }

    /// An estimate of the memory of its members.
    pub(crate) fn memory_bytes(&self) -> usize {
        let member = |it: &ClassicGroupMember| {
            memory::MEMBER_BYTES
                + memory::texts([&it.id, &it.client_id].into_iter().chain(&it.instance_id))
                + memory::protocols(&it.protocols)
                + it.assignment.len()
        };
        self.members.values().map(member).sum::<usize>()
            + self.pending_joins.len() * memory::MAP_BYTES
            + memory::texts(self.pending_joins.iter().chain(&self.protocol_type))
            + memory::texts(self.subscribed_topics.iter().flatten())
    }

    /// Starts the sessions of the members that were loaded from the log. If `group.max.size` was
    /// reduced, and the group is too large now, it rebalances. So does a group without a leader,
    /// which was a consumer group in the middle of a change.
    pub(crate) fn on_loaded(&mut self, cx: &mut GroupContext<'_>) {
        let members: Vec<_> = self.members.keys().cloned().collect();
        for member in &members {
            self.renew_session(cx, member);
        }
        if members.len() > cx.options.max_size || (self.leader.is_none() && !members.is_empty()) {
            self.prepare_rebalance(cx);
        }
    }

    pub(crate) fn on_timer(&mut self, cx: &mut GroupContext<'_>, timer: GroupTimer) {
        match timer {
            GroupTimer::Session { member, .. } => self.on_session_timeout(cx, &member),
            GroupTimer::Join { .. } => self.complete_join(cx),
            GroupTimer::InitialJoin { remaining, .. } => {
                self.on_initial_join_timeout(cx, remaining);
            }
            GroupTimer::Sync { generation, .. } => self.on_sync_timeout(cx, generation),
            GroupTimer::Modern(..) | GroupTimer::OffsetExpiration => {
                unreachable!("this timer belongs to no classic group")
            }
        }
    }

    /// Handles the result of a write that this group made.
    pub(crate) fn complete_write(
        &mut self,
        cx: &mut GroupContext<'_>,
        completion: GroupWriteCompletion,
        result: Result<(), WriteError>,
    ) {
        match completion {
            GroupWriteCompletion::EmptyGroup => {
                if let Err(error) = result
                    && let Some(line) = EMPTY_GROUP_NOT_WRITTEN.line()
                {
                    let left_out = line.left_out();
                    tracing::warn!(left_out, "could not write empty group {}: {error}", self.id);
                }
            }
            GroupWriteCompletion::Assignments {
                generation,
                assignments,
            } => self.complete_assignments(cx, generation, assignments, result),
            GroupWriteCompletion::StaticMember(replacement) => {
                self.complete_static_member_replacement(cx, replacement, result);
            }
        }
    }

    pub(crate) fn id(&self) -> &Arc<str> {
        &self.id
    }

    pub(crate) fn state(&self) -> ClassicGroupState {
        self.state
    }

    pub(crate) fn protocol_type(&self) -> Option<&Arc<str>> {
        self.protocol_type.as_ref()
    }

    pub(crate) fn member_count(&self) -> usize {
        self.members.len()
    }

    /// Whether the group could be removed if it has no offsets.
    pub(crate) fn is_unused(&self) -> bool {
        self.state == ClassicGroupState::Empty && self.pending_joins.is_empty()
    }

    /// Whether the log may have a record of the group. Then the group can be removed only with a
    /// tombstone.
    pub(crate) fn may_be_persisted(&self) -> bool {
        self.may_be_persisted
    }

    /// From now on, clients that join are rejected.
    pub(crate) fn begin_deletion(&mut self, cx: &mut GroupContext<'_>) {
        assert_eq!(
            self.state,
            ClassicGroupState::Empty,
            "only empty groups are deleted"
        );
        self.transition_to(cx, ClassicGroupState::Dead);
        for member in std::mem::take(&mut self.pending_joins) {
            cx.timers.cancel_session(&self.id, &member);
        }
    }

    /// Makes the group usable again, because its deletion could not be written.
    pub(crate) fn abort_deletion(&mut self, cx: &mut GroupContext<'_>) {
        assert_eq!(
            self.state,
            ClassicGroupState::Dead,
            "the group is being deleted"
        );
        self.transition_to(cx, ClassicGroupState::Empty);
    }

    /// Whether a member subscribes to a topic, or may subscribe to it because its subscription is
    /// unknown.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.subscribed_topics {
            Some(topics) => topics.contains(topic),
            None => self.uses_consumer_protocol(),
        }
    }

    /// Whether the members are consumers, and not for example workers of Kafka Connect.
    pub(crate) fn uses_consumer_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some("consumer")
    }

    /// When the retention time of a committed offset began, in ms since the epoch (KIP-211). `None`
    /// while the group uses the offset.
    pub(crate) fn offset_retained_since_ms(
        &self,
        topic: &str,
        offset: &CommittedOffset,
    ) -> Option<i64> {
        let commit_timestamp_ms = offset.commit_timestamp_ms;
        if self.protocol_type.is_none() {
            // A consumer without group membership committed the offset.
            return Some(commit_timestamp_ms);
        }
        match self.state {
            ClassicGroupState::Empty => {
                Some(self.state_timestamp_ms.unwrap_or(commit_timestamp_ms))
            }
            ClassicGroupState::Stable => {
                let has_known_subscriptions =
                    self.uses_consumer_protocol() && self.subscribed_topics.is_some();
                (has_known_subscriptions && !self.is_subscribed_to(topic))
                    .then_some(commit_timestamp_ms)
            }
            ClassicGroupState::PreparingRebalance
            | ClassicGroupState::CompletingRebalance
            | ClassicGroupState::Dead => None,
        }
    }

    fn transition_to(&mut self, cx: &GroupContext<'_>, state: ClassicGroupState) {
        use ClassicGroupState::{CompletingRebalance, Dead, Empty, PreparingRebalance, Stable};
        let valid_previous_states: &[ClassicGroupState] = match state {
            Empty => &[PreparingRebalance, Dead],
            PreparingRebalance => &[Empty, CompletingRebalance, Stable],
            CompletingRebalance => &[PreparingRebalance],
            Stable => &[CompletingRebalance],
            Dead => &[Empty],
        };
        assert!(
            valid_previous_states.contains(&self.state),
            "group {} cannot change from {:?} to {state:?}",
            self.id,
            self.state
        );
        if state == PreparingRebalance {
            self.state_before_rebalance = self.state;
        }
        self.state = state;
        self.state_timestamp_ms = Some(cx.now.wall_ms);
    }

    /// Checks that a request comes from a current member. If it has an instance id, the member must
    /// be the newest one with this instance id.
    fn validate_member(&self, member: &str, instance: Option<&str>) -> Result<(), ErrorCode> {
        if let Some(instance) = instance {
            match self.static_members.get(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(current) if **current != *member => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.members.contains_key(member) {
            Ok(())
        } else {
            Err(ErrorCode::UnknownMemberId)
        }
    }

    fn is_leader(&self, member: &str) -> bool {
        self.leader.as_deref() == Some(member)
    }

    /// The maximum duration of a rebalance: the largest rebalance timeout of the members.
    fn rebalance_timeout(&self) -> Duration {
        self.members
            .values()
            .map(|member| member.rebalance_timeout)
            .max()
            .unwrap_or_default()
    }

    /// Starts the session timeout of a member again.
    fn renew_session(&self, cx: &mut GroupContext<'_>, member: &Arc<str>) {
        let member = self
            .members
            .get(member)
            .expect("only sessions of members are renewed");
        cx.set_timer(
            GroupTimer::Session {
                group: self.id.clone(),
                member: member.id.clone(),
            },
            member.session_timeout,
        );
    }

    /// Removes a member, or a pending member id. The member's waiting requests get
    /// UNKNOWN_MEMBER_ID, so that it joins again if it is alive.
    fn remove_member(&mut self, cx: &mut GroupContext<'_>, member: &Arc<str>) {
        cx.timers.cancel_session(&self.id, member);
        self.pending_joins.remove(member);
        self.pending_syncs.remove(member);
        let Some(mut removed) = self.members.remove(member) else {
            return;
        };
        let error = ErrorCode::UnknownMemberId;
        removed.respond_to_join(JoinResponse::with_error(error, "".into()));
        removed.respond_to_sync(SyncResponse::with_error(error));
        if let Some(instance) = &removed.instance_id {
            self.static_members.remove(instance);
        }
        if self.is_leader(member) {
            self.leader = self.members.keys().next().cloned();
        }
    }

    /// Checks whether a client may commit offsets (rule offset-fencing).
    pub(crate) fn validate_commit(&self, committer: &Committer<'_>) -> Result<(), ErrorCode> {
        let generation = committer.epoch;
        if self.state == ClassicGroupState::Dead {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        if generation < 0 && self.state == ClassicGroupState::Empty {
            return Ok(());
        }
        if committer.is_anonymous() {
            // Only members may commit offsets of a group that has members. Producers from before
            // KIP-447 cannot name one.
            return committer
                .is_transactional
                .then_some(())
                .ok_or(ErrorCode::UnknownMemberId);
        }
        self.validate_member(committer.member_id, committer.instance_id)?;
        if generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        if self.state == ClassicGroupState::CompletingRebalance && !committer.is_transactional {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// Renews the session of a member that has committed offsets, because this shows that it is
    /// alive.
    pub(crate) fn renew_session_after_commit(&self, cx: &mut GroupContext<'_>, member: &str) {
        if matches!(
            self.state,
            ClassicGroupState::Stable | ClassicGroupState::PreparingRebalance
        ) && let Some((id, _)) = self.members.get_key_value(member)
        {
            let id = id.clone();
            self.renew_session(cx, &id);
        }
    }
}
