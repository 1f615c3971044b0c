//! The group's record in the topic `__consumer_offsets`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;

use super::{
    ClassicGroup, ClassicGroupMember, ClassicGroupState, GroupContext, GroupWrite,
    GroupWriteCompletion,
};
use crate::group::records::{CoordinatorRecord, GroupMetadataValue};

impl ClassicGroup {
    /// Restores a group from its record. It is stable if it has members, and otherwise empty.
    pub(crate) fn from_record(id: Arc<str>, record: GroupMetadataValue) -> Self {
        let protocol_type = Some(record.protocol_type).filter(|name| !name.is_empty());
        let protocol = record.protocol.unwrap_or_else(|| "".into());
        let members: BTreeMap<Arc<str>, ClassicGroupMember> = record
            .members
            .into_iter()
            .map(|member| {
                let id = member.member_id.clone();
                (
                    id,
                    ClassicGroupMember::from_record(member, protocol.clone()),
                )
            })
            .collect();
        // From the finished members, because a record of another program may name one twice.
        let static_members = members
            .iter()
            .filter_map(|(id, member)| Some((member.instance_id.clone()?, id.clone())))
            .collect();
        let state = if members.is_empty() {
            ClassicGroupState::Empty
        } else {
            ClassicGroupState::Stable
        };
        let mut group = Self {
            id,
            state,
            state_before_rebalance: state,
            state_timestamp_ms: record.state_timestamp_ms,
            generation: record.generation,
            protocol_type,
            protocol: (state == ClassicGroupState::Stable).then_some(protocol),
            leader: record.leader,
            members,
            static_members,
            pending_joins: BTreeSet::new(),
            pending_syncs: BTreeSet::new(),
            new_member_added: false,
            subscribed_topics: None,
            may_be_persisted: true,
            outdated_generation: None,
        };
        group.subscribed_topics = group.compute_subscribed_topics();
        group
    }

    /// The record that deletes the group, if the log may have one to delete.
    pub(crate) fn tombstone(&self) -> Option<CoordinatorRecord> {
        self.may_be_persisted.then(|| CoordinatorRecord::Group {
            group: self.id.clone(),
            value: None,
        })
    }

    /// Queues a record that [`Self::to_record`] has made. `completion` is what the group does after
    /// the write.
    pub(super) fn write_record(
        &mut self,
        cx: &mut GroupContext<'_>,
        record: CoordinatorRecord,
        completion: GroupWriteCompletion,
    ) {
        self.may_be_persisted = true;
        cx.writes.push(GroupWrite { record, completion });
    }

    /// The group's record. `assignments` are new assignments, which the members get only after the
    /// record is written. Without them, the members keep theirs.
    pub(super) fn to_record(
        &self,
        assignments: Option<&HashMap<Arc<str>, Bytes>>,
    ) -> CoordinatorRecord {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members = self.members.values().map(|member| {
            let assignment = match assignments {
                Some(assignments) => assignments.get(&member.id).cloned().unwrap_or_default(),
                None => member.assignment.clone(),
            };
            member.to_record(protocol, assignment)
        });
        let value = GroupMetadataValue {
            protocol_type: self.protocol_type.clone().unwrap_or_else(|| "".into()),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            state_timestamp_ms: self.state_timestamp_ms,
            members: members.collect(),
        };
        CoordinatorRecord::Group {
            group: self.id.clone(),
            value: Some(value),
        }
    }
}
