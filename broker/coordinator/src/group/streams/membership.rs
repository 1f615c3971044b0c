//! Who is a member: epochs, static members, leaving and timeouts (rule heartbeat-epochs).

use std::sync::Arc;

use chronik_protocol::ErrorCode;

use super::{CurrentTasks, Record, StreamsGroup, StreamsHeartbeat, TaskId, TaskRole, Tasks};
use crate::group::classic::millis;
use crate::group::modern::{
    GroupError, JOIN_EPOCH, Membership, ModernContext, ModernTimer, STATIC_LEAVE_EPOCH,
};
use crate::group::records::{MemberState, TargetMetadata};

pub(super) fn tombstones(member_id: &Arc<str>) -> [Record; 3] {
    [
        Record::Current(member_id.clone(), None),
        Record::Target(member_id.clone(), None),
        Record::Member(member_id.clone(), None),
    ]
}

pub(super) fn extend_session(cx: &mut ModernContext<'_>, member_id: &Arc<str>) {
    let timeout = millis(cx.config.streams_session_timeout_ms);
    cx.set_timer(ModernTimer::Session(member_id.clone()), timeout);
}

impl StreamsGroup {
    /// Checks that the sender may join. Returns the static member whose place it takes.
    pub(super) fn check_join(
        &self,
        cx: &ModernContext<'_>,
        request: &StreamsHeartbeat,
    ) -> Result<Option<Arc<str>>, GroupError> {
        let (id, instance) = (&request.member_id, request.instance_id.as_deref());
        self.check_room(cx, id, instance)?;
        let replaced = self.replaced_member(id, instance)?;
        if replaced.as_ref().is_some_and(|other| other != id) && self.members.contains_key(id) {
            let message = "A member cannot take the instance id of another one.";
            return Err(GroupError::new(ErrorCode::InvalidRequest, message));
        }
        Ok(replaced)
    }

    /// The previous epoch is accepted from a member that has missed our last answer.
    pub(super) fn check_epoch(&self, request: &StreamsHeartbeat) -> Result<(), GroupError> {
        let member = self.requester(&request.member_id, request.instance_id.as_deref())?;
        let current = &member.current;
        // The missed answer may have made a standby task active.
        let is_assigned = |(task, role): (&TaskId, &TaskRole)| {
            current
                .assigned
                .get(task)
                .is_some_and(|assigned| assigned == role || *role == TaskRole::Standby)
        };
        let has_missed_answer = request.epoch < current.epoch
            && request.epoch == current.previous_epoch
            && request
                .owned
                .as_ref()
                .is_some_and(|owned| owned.iter().all(is_assigned));
        if request.epoch == current.epoch || has_missed_answer {
            return Ok(());
        }
        let message = format!(
            "The member's epoch is {}, not {}. It must give up its tasks and join again.",
            current.epoch, request.epoch
        );
        Err(GroupError::new(ErrorCode::FencedMemberEpoch, message))
    }

    /// Gives all that a static member had to the member that it has become by a restart.
    pub(super) fn replace_member(
        &mut self,
        cx: &mut ModernContext<'_>,
        old_id: &Arc<str>,
        new_id: &Arc<str>,
    ) {
        let old = self.members[old_id].clone();
        self.delete_member(cx, old_id);
        let current = CurrentTasks {
            epoch: JOIN_EPOCH,
            previous_epoch: JOIN_EPOCH,
            ..old.current
        };
        self.write(cx, Record::Member(new_id.clone(), Some(old.metadata)));
        self.write(cx, Record::Target(new_id.clone(), Some(old.target)));
        self.write(cx, Record::Current(new_id.clone(), Some(current)));
    }

    /// Whether a heartbeat adds a member, or changes it in a way that needs a new target.
    pub(super) fn needs_new_target(
        &self,
        request: &StreamsHeartbeat,
        replaced: Option<&Arc<str>>,
    ) -> bool {
        let Some(member) = self.members.get(replaced.unwrap_or(&request.member_id)) else {
            return true;
        };
        let (old, new) = (&member.metadata, request.update(member.metadata.clone()));
        if request.instance_id.is_none() {
            return *old != new;
        }
        // A static member may come back with another address, without a rebalance.
        old.topology_epoch != new.topology_epoch
            || old.rack_id != new.rack_id
            || old.process_id != new.process_id
            || old.client_tags != new.client_tags
    }

    /// Stores what a heartbeat says about its member.
    pub(super) fn update_member(&mut self, cx: &mut ModernContext<'_>, request: &StreamsHeartbeat) {
        let id = &request.member_id;
        let old = self.members.get(id).map(|member| member.metadata.clone());
        let new = request.update(old.clone().unwrap_or_default());
        if old.as_ref() == Some(&new) {
            return;
        }
        self.write(cx, Record::Member(id.clone(), Some(new.clone())));
        let Some(old) = old else {
            tracing::info!(group = %self.id, member = %id, "a member joined a streams group");
            return;
        };
        if request.is_join() && old.process_id != new.process_id {
            self.drop_blocked_tasks(cx, id);
        }
    }

    /// A member that comes back in another process must not bring a task that this process has.
    fn drop_blocked_tasks(&mut self, cx: &mut ModernContext<'_>, id: &Arc<str>) {
        let mut current = self.members[id].current.clone();
        current
            .assigned
            .retain(|task, role| !self.is_blocked(id, task, *role));
        self.write_without_revocations(
            cx,
            id,
            CurrentTasks {
                state: MemberState::Unreleased,
                ..current
            },
        );
    }

    /// Stores the assignment of a member that runs no task, and so has nothing to revoke.
    fn write_without_revocations(
        &mut self,
        cx: &mut ModernContext<'_>,
        id: &Arc<str>,
        mut current: CurrentTasks,
    ) {
        current.revoking = Tasks::new();
        current
            .active_since
            .retain(|task, _| current.assigned.get(task) == Some(&TaskRole::Active));
        self.write(cx, Record::Current(id.clone(), Some(current)));
        self.update_rebalance_timer(cx, id);
    }

    /// Keeps the tasks of a static member until it is back, or until its session times out.
    pub(super) fn suspend_member(&mut self, cx: &mut ModernContext<'_>, id: &Arc<str>) {
        let mut current = self.members[id].current.clone();
        current.epoch = STATIC_LEAVE_EPOCH;
        // Its successor has these tasks from its first epoch on.
        for since in current.active_since.values_mut() {
            *since = JOIN_EPOCH;
        }
        self.write_without_revocations(cx, id, current);
    }

    /// Frees the tasks of a member. Does nothing if it is gone.
    pub(super) fn remove_member(
        &mut self,
        cx: &mut ModernContext<'_>,
        id: &Arc<str>,
        reason: &str,
    ) {
        if !self.members.contains_key(id) {
            return;
        }
        tracing::info!(group = %self.id, member = %id, reason, "removed a member of a streams group");
        self.raise_epoch(cx, self.metadata.clone());
        self.delete_member(cx, id);
        if self.members.is_empty() {
            let target = TargetMetadata {
                epoch: self.metadata.epoch,
                timestamp_ms: 0,
            };
            self.write(cx, Record::TargetMetadata(Some(target)));
            self.shutdown_requested_by = None;
        }
    }

    fn delete_member(&mut self, cx: &mut ModernContext<'_>, id: &Arc<str>) {
        for tombstone in tombstones(id) {
            self.write(cx, tombstone);
        }
        cx.cancel_timer(ModernTimer::Session(id.clone()));
        cx.cancel_timer(ModernTimer::Rebalance(id.clone()));
    }

    /// The timer runs while the member has tasks to revoke.
    pub(super) fn update_rebalance_timer(&self, cx: &mut ModernContext<'_>, id: &Arc<str>) {
        let (member, timer) = (&self.members[id], ModernTimer::Rebalance(id.clone()));
        if member.current.revoking.is_empty() {
            cx.cancel_timer(timer);
        } else {
            cx.set_timer(timer, millis(member.metadata.rebalance_timeout_ms));
        }
    }
}
