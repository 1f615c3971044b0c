//! Requests about groups and their members.

use std::sync::Arc;

use chronik_protocol::ErrorCode;

use super::group::Group;
use super::writes::{LogWrite, WriteCompletion, delete_offsets, split_deletion};
use super::{GroupCoordinatorShard, GroupEntry, ListedGroup};
use crate::group::classic::{
    ClassicGroup, GroupDescription, HeartbeatRequest, JoinRequest, JoinResponse, LeaveRequest,
    LeaveResponse, SyncRequest, SyncResponse,
};
use crate::group::modern::{GroupError, GroupType};
use crate::group::records::CoordinatorRecord;
use crate::runtime::{CurrentTime, Reply, WriteKind, respond};

impl GroupCoordinatorShard {
    pub(super) fn join(
        &mut self,
        request: JoinRequest,
        reply: Reply<JoinResponse>,
        now: CurrentTime,
    ) {
        let id = request.group.clone();
        let instance = request.instance_id.as_deref().unwrap_or_default();
        let identity = [&*request.client_host, &*request.client_id, instance];
        if let Err(error) = self.admit_join(&id, &identity, now) {
            return respond(
                reply,
                JoinResponse::with_error(error.code, request.member_id),
            );
        }
        let has_protocol = !request.protocol_type.is_empty() && !request.protocols.is_empty();
        let is_unused = self
            .groups
            .get(&id)
            .is_none_or(|entry| entry.group.is_unused());
        match self.type_of(&id) {
            None | Some(GroupType::Classic) => {}
            Some(_) if is_unused && has_protocol => {
                if request.member_id.is_empty() {
                    self.delete_modern(&id, now);
                }
            }
            Some(GroupType::Consumer) => {
                return self.classic_request_to_consumer_group(
                    &id,
                    now,
                    reply,
                    |group, cx| group.classic_join(cx, &request),
                    |error| JoinResponse::with_error(error, "".into()),
                );
            }
            Some(_) => {
                let error = ErrorCode::InconsistentGroupProtocol;
                return respond(reply, JoinResponse::with_error(error, "".into()));
            }
        }
        if !request.member_id.is_empty() && self.type_of(&id) != Some(GroupType::Classic) {
            let error = ErrorCode::UnknownMemberId;
            respond(reply, JoinResponse::with_error(error, request.member_id));
            return;
        }
        self.get_or_create(&id, now);
        self.with_classic_group(&id, now, |group, cx| group.join(cx, request, reply));
        self.remove_if_unused(&id);
    }

    pub(super) fn sync(
        &mut self,
        request: SyncRequest,
        reply: Reply<SyncResponse>,
        now: CurrentTime,
    ) {
        let id = request.group.clone();
        match self.type_of(&id) {
            Some(GroupType::Classic) => {
                self.with_classic_group(&id, now, |group, cx| group.sync(cx, request, reply));
            }
            Some(GroupType::Consumer) => self.classic_request_to_consumer_group(
                &id,
                now,
                reply,
                |group, cx| group.classic_sync(cx, &request),
                SyncResponse::with_error,
            ),
            _ => respond(reply, SyncResponse::with_error(ErrorCode::UnknownMemberId)),
        }
    }

    pub(super) fn heartbeat(
        &mut self,
        request: &HeartbeatRequest,
        reply: Reply<ErrorCode>,
        now: CurrentTime,
    ) {
        let id = &request.group;
        if self.type_of(id) == Some(GroupType::Consumer) {
            return self.classic_request_to_consumer_group(
                id,
                now,
                reply,
                |group, cx| group.classic_heartbeat(cx, request),
                |error| error,
            );
        }
        let error = self.with_classic_group(id, now, |group, cx| group.heartbeat(cx, request));
        respond(reply, error.unwrap_or(ErrorCode::UnknownMemberId));
    }

    pub(super) fn leave(
        &mut self,
        request: LeaveRequest,
        reply: Reply<LeaveResponse>,
        now: CurrentTime,
    ) {
        let LeaveRequest { group: id, members } = request;
        if self.type_of(&id) == Some(GroupType::Consumer) {
            return self.classic_request_to_consumer_group(
                &id,
                now,
                reply,
                |group, cx| Ok(group.classic_leave(cx, members)),
                LeaveResponse::with_error,
            );
        }
        if self.type_of(&id) != Some(GroupType::Classic) {
            respond(
                reply,
                LeaveResponse::all(members, ErrorCode::UnknownMemberId),
            );
            return;
        }
        let writes_before = self.writes.len();
        let response = self
            .with_classic_group(&id, now, |group, cx| group.leave(cx, members))
            .expect("checked above");
        if self.writes.len() == writes_before {
            respond(reply, response);
        } else {
            // The last member left. The response waits until the empty group is durable.
            self.writes.push(LogWrite {
                kind: WriteKind::Deferred,
                records: Vec::new(),
                completion: WriteCompletion::Leave { response, reply },
            });
        }
        self.remove_if_unused(&id);
    }

    pub(super) fn type_of(&self, id: &str) -> Option<GroupType> {
        self.groups.get(id).map(|entry| entry.group.group_type())
    }

    pub(super) fn describe(&self, id: &Arc<str>) -> Result<GroupDescription, GroupError> {
        match self.existing(id).map(|entry| &entry.group) {
            Some(Group::Classic(group)) => Ok(group.describe()),
            Some(Group::Modern(_)) => Err(GroupError::wrong_type(id, GroupType::Classic)),
            None => Err(GroupError::not_found(id)),
        }
    }

    pub(super) fn list(&self) -> Vec<ListedGroup> {
        let listed = |(id, entry): (&Arc<str>, &GroupEntry)| ListedGroup {
            group: id.clone(),
            group_type: entry.group.group_type(),
            protocol_type: entry.group.protocol_type(),
            state: entry.group.state_name(),
        };
        self.groups
            .iter()
            .filter(|(_, entry)| !entry.group.is_being_deleted())
            .map(listed)
            .collect()
    }

    /// The entry of a group that is not being deleted.
    pub(super) fn existing(&self, group: &Arc<str>) -> Option<&GroupEntry> {
        self.groups
            .get(group)
            .filter(|entry| !entry.group.is_being_deleted())
    }

    pub(super) fn delete_group(
        &mut self,
        group: &Arc<str>,
        reply: Reply<ErrorCode>,
        now: CurrentTime,
    ) {
        match self
            .existing(group)
            .map(|entry| entry.group.validate_deletion())
        {
            None => respond(reply, ErrorCode::GroupIdNotFound),
            Some(Ok(())) => self.write_group_deletion(group, Some(reply), now),
            Some(Err(error)) => respond(reply, error),
        }
    }

    /// Writes the deletion of an empty group and of all its offsets.
    pub(super) fn write_group_deletion(
        &mut self,
        id: &Arc<str>,
        reply: Option<Reply<ErrorCode>>,
        now: CurrentTime,
    ) {
        self.delete_modern(id, now);
        self.with_classic_group(id, now, ClassicGroup::begin_deletion);
        let entry = &self.groups[id];
        let mut parts = split_deletion(id, entry.offsets.keys());
        let keys = parts.pop().unwrap_or_default();
        let mut records: Vec<_> = keys.iter().map(|key| key.record(id, None)).collect();
        records.extend(entry.group.tombstones());
        if self.mirrored.mark(id).is_some() {
            let group = id.clone();
            records.push(CoordinatorRecord::Mirror { group, value: None });
        }
        for keys in parts {
            delete_offsets(&mut self.writes, id, keys);
        }
        self.writes.push(LogWrite {
            kind: WriteKind::Deferred,
            records,
            completion: WriteCompletion::GroupDeletion {
                group: id.clone(),
                keys,
                reply,
            },
        });
    }
}
