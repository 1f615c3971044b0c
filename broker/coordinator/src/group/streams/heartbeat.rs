//! Handles a heartbeat. All checks come before the first record, so an error changes nothing.

use std::sync::Arc;

use chronik_protocol::ErrorCode;

use super::membership::extend_session;
use super::reconciliation::reconcile;
use super::topology::ConfiguredTopology;
use super::{
    CurrentTasks, Record, Status, StatusCode, StreamsGroup, StreamsHeartbeat,
    StreamsHeartbeatResult, TaskId, TaskOffsets, Topology, short_list,
};
use crate::group::classic::millis;
use crate::group::modern::{
    GroupError, JOIN_EPOCH, Membership, ModernContext, ModernTimer, STATIC_LEAVE_EPOCH,
};

fn too_large(code: ErrorCode, what: &str) -> GroupError {
    GroupError::new(
        code,
        format!("The {what} exceeds max.message.bytes of __consumer_offsets."),
    )
}

impl StreamsGroup {
    pub fn heartbeat(
        &mut self,
        cx: &mut ModernContext<'_>,
        request: &StreamsHeartbeat,
    ) -> Result<StreamsHeartbeatResult, GroupError> {
        if request.epoch < JOIN_EPOCH {
            return self.leave(cx, request);
        }
        let replaced = if request.is_join() {
            self.check_join(cx, request)?
        } else {
            self.check_epoch(request)?;
            None
        };
        let topology = self.check_topology(cx, request)?;
        let cache = self.configure(&topology, cx.image)?;
        let configured = cache.configured.clone();
        self.check_owned_tasks(request, &configured)?;
        self.check_sizes(cx, request, replaced.as_ref(), &configured)?;

        let id = &request.member_id;
        self.start_initial_delay(cx);
        if self.topology.is_none() {
            self.write(cx, Record::Topology(Some(topology.clone())));
        }
        let has_member_changed = self.needs_new_target(request, replaced.as_ref());
        self.update_epoch(cx, cache, has_member_changed);
        if let Some(replaced) = replaced {
            self.replace_member(cx, &replaced, id);
        }
        self.update_member(cx, request);
        self.note_offsets(request, &configured);
        self.note_shutdown(request);
        let delay = self.update_target(cx);
        let must_send_tasks = self.reconcile_member(cx, request);
        extend_session(cx, id);

        let statuses = [
            self.stale_topology_status(id, &topology),
            delay,
            configured.problem.clone(),
            self.shutdown_status(),
            self.missing_tags_status(cx, id),
        ];
        let current = &self.members[id].current;
        let must_send_endpoints = request.endpoint_epoch != self.endpoint_epoch;
        Ok(StreamsHeartbeatResult {
            epoch: current.epoch,
            heartbeat_interval_ms: cx.config.streams_heartbeat_interval_ms,
            statuses: statuses.into_iter().flatten().collect(),
            tasks: must_send_tasks.then(|| current.assigned.clone()),
            endpoint_epoch: self.endpoint_epoch,
            endpoints: must_send_endpoints.then(|| self.endpoints(&topology, &configured)),
            missing_topics: configured.missing_topics.clone(),
        })
    }

    fn leave(
        &mut self,
        cx: &mut ModernContext<'_>,
        request: &StreamsHeartbeat,
    ) -> Result<StreamsHeartbeatResult, GroupError> {
        self.requester(&request.member_id, request.instance_id.as_deref())?;
        self.note_shutdown(request);
        if request.epoch == STATIC_LEAVE_EPOCH {
            self.suspend_member(cx, &request.member_id);
        } else {
            self.remove_member(cx, &request.member_id, "it left");
        }
        Ok(StreamsHeartbeatResult {
            epoch: request.epoch,
            ..StreamsHeartbeatResult::default()
        })
    }

    /// Returns the topology of the group, which its first member brings.
    fn check_topology(
        &self,
        cx: &ModernContext<'_>,
        request: &StreamsHeartbeat,
    ) -> Result<Arc<Topology>, GroupError> {
        match (&self.topology, &request.topology) {
            (Some(own), Some(sent)) if sent.epoch >= own.epoch && sent != own => {
                Err(GroupError::new(
                    ErrorCode::InvalidRequest,
                    "The group has another topology, which cannot be updated. Delete the group, or use another application.id.",
                ))
            }
            (None, sent @ Some(_)) if !self.fits(cx, Record::Topology(sent.clone()), 0) => {
                Err(too_large(ErrorCode::StreamsInvalidTopology, "topology"))
            }
            (Some(topology), _) | (None, Some(topology)) => Ok(topology.clone()),
            // The record could not be read at the load. The member brings it when it joins again.
            (None, None) => Err(ErrorCode::FencedMemberEpoch.into()),
        }
    }

    /// Each record of the member must fit into a batch, even if it gets all tasks.
    fn check_sizes(
        &self,
        cx: &ModernContext<'_>,
        request: &StreamsHeartbeat,
        replaced: Option<&Arc<str>>,
        configured: &ConfiguredTopology,
    ) -> Result<(), GroupError> {
        let id = &request.member_id;
        let old = self.members.get(replaced.unwrap_or(id));
        let metadata = request.update(old.map_or_default(|it| it.metadata.clone()));
        if !self.fits(cx, Record::Member(id.clone(), Some(metadata)), 0) {
            return Err(too_large(ErrorCode::InvalidRequest, "member's metadata"));
        }
        let without_tasks = Record::Current(id.clone(), Some(CurrentTasks::default()));
        if !self.fits(
            cx,
            without_tasks,
            CurrentTasks::max_task_bytes(&configured.tasks),
        ) {
            return Err(too_large(
                ErrorCode::StreamsInvalidTopology,
                "list of tasks",
            ));
        }
        Ok(())
    }

    fn fits(&self, cx: &ModernContext<'_>, record: Record, more_bytes: usize) -> bool {
        self.log_record(record).size() + more_bytes <= cx.max_write_bytes
    }

    /// A member may list a task that it got before a topic was replaced by a smaller one.
    fn check_owned_tasks(
        &self,
        request: &StreamsHeartbeat,
        configured: &ConfiguredTopology,
    ) -> Result<(), GroupError> {
        let mut owned = request.owned.iter().flatten().map(|(task, _)| task);
        match owned.find(|task| !configured.has_task(task) && !self.holders.contains_key(task)) {
            Some(TaskId {
                subtopology,
                partition,
            }) if configured.problem.is_none() => Err(GroupError::new(
                ErrorCode::InvalidRequest,
                format!("The topology has no task {subtopology}_{partition}."),
            )),
            _ => Ok(()),
        }
    }

    /// The first member waits for others, so that it does not restore the state of all tasks.
    fn start_initial_delay(&mut self, cx: &mut ModernContext<'_>) {
        let delay = millis(cx.config.streams_initial_rebalance_delay_ms);
        if self.members.is_empty() && !self.is_delayed && !delay.is_zero() {
            self.is_delayed = true;
            cx.set_timer(ModernTimer::InitialDelay, delay);
        }
    }

    /// Keeps the offsets of tasks that exist, which bounds their memory.
    fn note_offsets(&mut self, request: &StreamsHeartbeat, configured: &ConfiguredTopology) {
        let update = |kept: &mut TaskOffsets, reported: Option<&TaskOffsets>| {
            if let Some(reported) = reported {
                kept.clone_from(reported);
                kept.retain(|task, _| configured.has_task(task));
            }
        };
        if let Some(member) = self.members.get_mut(&request.member_id) {
            update(&mut member.offsets, request.offsets.as_ref());
            update(&mut member.end_offsets, request.end_offsets.as_ref());
        }
    }

    fn note_shutdown(&mut self, request: &StreamsHeartbeat) {
        if request.shutdown_application && self.shutdown_requested_by.is_none() {
            tracing::warn!(group = %self.id, member = %request.member_id, "a member asked its streams application to shut down");
            self.shutdown_requested_by = Some(request.member_id.clone());
        }
    }

    /// Returns whether the member must be told its tasks.
    fn reconcile_member(&mut self, cx: &mut ModernContext<'_>, request: &StreamsHeartbeat) -> bool {
        let (id, owned) = (&request.member_id, request.owned.as_ref());
        let member = &self.members[id];
        // After a lost answer, a member lists the tasks that it had before.
        let mut must_send =
            request.is_join() || owned.is_some_and(|owned| *owned != member.current.assigned);
        let is_blocked = |task: &TaskId, role| self.is_blocked(id, task, role);
        if let Some(next) = reconcile(
            &member.current,
            self.target.epoch,
            &member.target,
            owned,
            is_blocked,
        ) {
            must_send |= next.assigned != member.current.assigned;
            self.write(cx, Record::Current(id.clone(), Some(next)));
            self.update_rebalance_timer(cx, id);
        }
        must_send
    }

    fn stale_topology_status(&self, member_id: &str, topology: &Topology) -> Option<Status> {
        let (epoch, newest) = (
            self.members[member_id].metadata.topology_epoch,
            topology.epoch,
        );
        (epoch < newest).then(|| {
            StatusCode::StaleTopology.with(format!(
                "The member has topology epoch {epoch}, the group has {newest}."
            ))
        })
    }

    fn shutdown_status(&self) -> Option<Status> {
        let member = self.shutdown_requested_by.as_ref()?;
        Some(StatusCode::ShutdownApplication.with(format!(
            "Member {member} failed and asked the whole application to shut down."
        )))
    }

    fn missing_tags_status(&self, cx: &ModernContext<'_>, member_id: &str) -> Option<Status> {
        let tags = &self.members[member_id].metadata.client_tags;
        let required = cx.config.streams_rack_aware_assignment_tags.iter();
        let missing = short_list(required.filter(|tag| !tags.contains_key(tag.as_str())));
        (!missing.is_empty()).then(|| {
            StatusCode::MissingClientTags.with(format!(
                "Client tags are missing: {missing}. Set each with client.tag.NAME."
            ))
        })
    }
}
