//! Keeps the groups of a node within `chronik.group.memory.bytes`.
//!
//! A request that can add to a group is admitted first, and the group is measured before and after
//! it. What happens later, like the end of a session, is found when the runtime has the whole shard
//! measured. Nothing is removed to make room, because offsets exist nowhere else.

use std::sync::Arc;

use chronik_base::limit::{Client, Growth, LimitReached};
use chronik_protocol::ErrorCode;

use super::group::Group;
use super::{CommitOffsetsRequest, GroupCoordinatorShard, GroupRequest, ShareGroupRequest};
use crate::group::classic::{JoinResponse, SyncResponse};
use crate::group::group_offsets::GroupOffsets;
use crate::group::memory;
use crate::group::modern::{GroupError, JOIN_EPOCH};
use crate::runtime::{CoordinatorShard as _, CurrentTime, respond};

/// How a request adds to a group.
struct GroupGrowth {
    group: Arc<str>,
    growth: Growth,
    /// What a commit adds. It is not measured, because its offsets reach the group later.
    offset_bytes: Option<usize>,
}

impl GroupCoordinatorShard {
    pub(super) fn handle_within_limit(
        &mut self,
        client: &Client,
        request: GroupRequest,
        now: CurrentTime,
    ) {
        let Some((limit, added)) = self.charge.limit().cloned().zip(self.growth(&request)) else {
            return self.handle(request, now);
        };
        if let Err(reached) = limit.admit(client, added.growth, now.monotonic) {
            return refuse(request, reached);
        }
        let measure = |shard: &Self| shard.group_bytes(&added.group);
        let before = added.offset_bytes.map_or_else(|| measure(self), |_| 0) as u64;
        self.handle(request, now);
        let after = added.offset_bytes.unwrap_or_else(|| measure(self)) as u64;
        self.charge.replace(before, after);
        limit.record(client, after.saturating_sub(before), now.monotonic);
    }

    /// Counts all that the shard holds.
    pub(super) fn measure(&mut self) {
        let groups = self.groups.iter();
        let bytes = groups.map(|(id, it)| size_of_group(id, &it.group) + it.offsets.memory_bytes());
        self.charge.set(bytes.sum::<usize>() as u64);
    }

    /// Without its offsets.
    fn group_bytes(&self, id: &str) -> usize {
        let entry = self.groups.get(id);
        entry.map_or(0, |it| size_of_group(id, &it.group))
    }

    /// `None` if the request adds nothing, like most heartbeats and commits.
    fn growth(&self, request: &GroupRequest) -> Option<GroupGrowth> {
        let (group, is_join, may_grow) = match request {
            GroupRequest::CommitOffsets(commit, _) => return self.growth_by_commit(commit, false),
            GroupRequest::CommitTransactionalOffsets(commit, ..) => {
                return self.growth_by_commit(commit, true);
            }
            GroupRequest::Join(join, _) => {
                let is_pending = match self.groups.get(&join.group).map(|it| &it.group) {
                    Some(Group::Classic(group)) => !group.has_member(&join.member_id),
                    _ => false,
                };
                (&join.group, join.member_id.is_empty() || is_pending, true)
            }
            GroupRequest::Sync(sync, _) => (&sync.group, false, !sync.assignments.is_empty()),
            GroupRequest::ConsumerHeartbeat(it, _) => {
                let has_subscription = it.topics.is_some() || it.regex.is_some();
                (
                    &it.group,
                    it.epoch == JOIN_EPOCH,
                    it.epoch > 0 && has_subscription,
                )
            }
            GroupRequest::Share(group, ShareGroupRequest::Heartbeat(it, _)) => (
                group,
                it.epoch == JOIN_EPOCH,
                it.epoch > 0 && it.topics.is_some(),
            ),
            GroupRequest::StreamsHeartbeat(it, _) => {
                let has_tags = it.client_tags.is_some();
                (
                    &it.group_id,
                    it.epoch == JOIN_EPOCH,
                    it.epoch > 0 && has_tags,
                )
            }
            _ => return None,
        };
        let growth = match (self.groups.contains_key(group), is_join) {
            (false, true) => Growth::New,
            (true, true) => Growth::Part,
            (true, false) if may_grow => Growth::Change,
            (_, false) => return None,
        };
        Some(GroupGrowth {
            group: Arc::clone(group),
            growth,
            offset_bytes: None,
        })
    }

    /// An open transaction has its own copy of its offsets. That is left to [`Self::measure`], because most
    /// transactions end before.
    fn growth_by_commit(
        &self,
        commit: &CommitOffsetsRequest,
        is_transactional: bool,
    ) -> Option<GroupGrowth> {
        let known = self.groups.get(&commit.group).map(|entry| &entry.offsets);
        let (mut offset_bytes, mut has_new_key) = (0, false);
        for (key, value) in &commit.offsets {
            if let Some(old) = known.and_then(|it| it.get(key)) {
                offset_bytes += value.metadata.len().saturating_sub(old.metadata.len());
            } else if !known.is_some_and(|it| it.may_contain(key)) {
                offset_bytes += memory::offset(key, value);
                has_new_key = true;
            }
        }
        let growth = match known {
            None => Growth::New,
            Some(_) if offset_bytes == 0 && !is_transactional => return None,
            Some(_) if has_new_key => Growth::Part,
            Some(_) => Growth::Change,
        };
        if known.is_none_or(GroupOffsets::is_empty) {
            offset_bytes += memory::OFFSET_MAP_BYTES + memory::GROUP_BYTES + commit.group.len();
        }
        Some(GroupGrowth {
            group: Arc::clone(&commit.group),
            growth,
            offset_bytes: Some(offset_bytes),
        })
    }
}

fn size_of_group(id: &str, group: &Group) -> usize {
    let own = match group {
        Group::Classic(group) => group.memory_bytes(),
        Group::Modern(group) => group.memory_bytes(),
    };
    memory::GROUP_BYTES + id.len() + own
}

/// Clients pass these errors on to the application, instead of trying again without a word.
fn refuse(request: GroupRequest, reached: LimitReached) {
    let code = ErrorCode::GroupMaxSizeReached;
    let error = GroupError::new(code, format!("Refused, because {reached}."));
    match request {
        GroupRequest::Join(join, reply) => {
            respond(reply, JoinResponse::with_error(code, join.member_id));
        }
        GroupRequest::Sync(_, reply) => respond(reply, SyncResponse::with_error(code)),
        GroupRequest::ConsumerHeartbeat(_, reply) => respond(reply, Err(error)),
        GroupRequest::StreamsHeartbeat(_, reply) => respond(reply, Err(error)),
        GroupRequest::Share(_, ShareGroupRequest::Heartbeat(_, reply)) => {
            respond(reply, Err(error));
        }
        GroupRequest::CommitOffsets(_, reply)
        | GroupRequest::CommitTransactionalOffsets(_, _, reply) => {
            respond(reply, Err(ErrorCode::PolicyViolation));
        }
        _ => unreachable!("no other request has a growth"),
    }
}
