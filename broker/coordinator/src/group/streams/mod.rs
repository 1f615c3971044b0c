//! Streams groups (KIP-1071, rule streams-tasks): the coordinator assigns the tasks of a Kafka
//! Streams application to its threads.
//!
//! This file has the state and how records change it. [`heartbeat`] handles a [`request`] in these
//! steps: [`membership`] finds the member, [`topology`] counts the tasks, [`target`] has the
//! [`assignor`] divide them, and [`reconciliation`] hands them over.

mod assignor;
mod describe;
mod heartbeat;
mod membership;
mod reconciliation;
mod request;
mod status;
mod target;
#[cfg(test)]
mod tests;
mod topology;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_config::BrokerConfig;
use chronik_protocol::ErrorCode;

pub use self::assignor::{ASSIGNOR_NAME, TaskOffsets};
pub use self::describe::{EndpointPartitions, StreamsGroupDescription};
pub use self::request::{StreamsHeartbeat, StreamsHeartbeatResult};
pub use self::status::{Status, StatusCode, short_list};
use self::target::TopologyCache;
pub use self::topology::invalid_topology;
use super::memory;
use super::modern::{
    Committer, GroupType, INITIAL_GROUP_EPOCH, Membership, ModernContext, ModernGroup,
    ModernMember, ModernTimer, RecordEffect, ReplayedGroup,
};
use super::records::streams::StreamsGroupRecord as Record;
pub use super::records::streams::{
    CopartitionGroup, Endpoint, KeyValues, Subtopology, TaskId, TaskRole, Tasks, TopicInfo,
    Topology, by_subtopology,
};
use super::records::streams::{CurrentTasks, StreamsGroupMetadata, StreamsMemberMetadata};
use super::records::{CommittedOffset, CoordinatorRecord, MemberState, OffsetKey, TargetMetadata};

#[derive(Debug)]
pub struct StreamsGroup {
    id: Arc<str>,
    metadata: StreamsGroupMetadata,
    topology: Option<Arc<Topology>>,
    members: BTreeMap<Arc<str>, StreamsMember>,
    target: TargetMetadata,
    /// The members that have each task or are revoking it, in any role.
    holders: BTreeMap<TaskId, BTreeSet<Arc<str>>>,
    // The records have no place for the following fields, so a new coordinator starts without them.
    cache: Option<TopologyCache>,
    /// Whether the first assignment still waits for more members.
    is_delayed: bool,
    /// The member that asked the whole application to shut down.
    shutdown_requested_by: Option<Arc<str>>,
    /// Changes whenever the partitions of the endpoints do.
    endpoint_epoch: i32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StreamsMember {
    pub metadata: StreamsMemberMetadata,
    pub target: Tasks,
    pub current: CurrentTasks,
    /// How far the member's state reaches, as it last reported. Not stored.
    pub offsets: TaskOffsets,
    /// How far the changelogs of its tasks reach, as it last reported. Not stored.
    pub end_offsets: TaskOffsets,
}

impl StreamsGroup {
    fn write(&mut self, cx: &mut ModernContext<'_>, record: Record) {
        cx.records.push(self.log_record(record.clone()));
        self.apply(record);
    }

    fn log_record(&self, record: Record) -> CoordinatorRecord {
        CoordinatorRecord::Streams {
            group: self.id.clone(),
            record,
        }
    }

    fn subtopologies(&self) -> impl Iterator<Item = (&Arc<str>, &Subtopology)> {
        self.topology
            .iter()
            .flat_map(|topology| &topology.subtopologies)
    }

    /// Whether another member must give up a task before this one can have it. Two threads of a
    /// process cannot open the same state, whatever their roles are.
    fn is_blocked(&self, member_id: &str, task: &TaskId, role: TaskRole) -> bool {
        let process_id = &self.members[member_id].metadata.process_id;
        let holders = self.holders.get(task).into_iter().flatten();
        holders.filter(|id| &***id != member_id).any(|id| {
            let other = &self.members[id];
            other.metadata.process_id == *process_id
                || (role == TaskRole::Active && other.current.active_since.contains_key(task))
        })
    }

    /// Does nothing if there is no such member.
    fn set_current(&mut self, member_id: &Arc<str>, current: CurrentTasks) {
        let Some(member) = self.members.get_mut(member_id) else {
            return;
        };
        for task in member
            .current
            .assigned
            .keys()
            .chain(member.current.revoking.keys())
        {
            if let Some(holders) = self.holders.get_mut(task) {
                holders.remove(member_id);
                if holders.is_empty() {
                    self.holders.remove(task);
                }
            }
        }
        for task in current.assigned.keys().chain(current.revoking.keys()) {
            self.holders
                .entry(task.clone())
                .or_default()
                .insert(member_id.clone());
        }
        let moves_partitions =
            member.metadata.endpoint.is_some() && member.current.assigned != current.assigned;
        member.current = current;
        self.note_endpoints(moves_partitions);
    }

    fn note_endpoints(&mut self, have_changed: bool) {
        self.endpoint_epoch = self.endpoint_epoch.wrapping_add(have_changed.into()) & i32::MAX;
    }
}

impl ModernMember for StreamsMember {
    fn instance_id(&self) -> Option<&str> {
        self.metadata.instance_id.as_deref()
    }

    fn epoch(&self) -> i32 {
        self.current.epoch
    }

    fn is_classic(&self) -> bool {
        false
    }
}

impl Membership for StreamsGroup {
    type Member = StreamsMember;

    fn members(&self) -> &BTreeMap<Arc<str>, StreamsMember> {
        &self.members
    }

    fn max_size(broker: &BrokerConfig) -> i32 {
        broker.group_streams_max_size
    }
}

impl ReplayedGroup for StreamsGroup {
    type Record = Record;
    const TYPE: GroupType = GroupType::Streams;

    fn new(id: Arc<str>) -> Self {
        Self {
            id,
            metadata: StreamsGroupMetadata {
                epoch: INITIAL_GROUP_EPOCH,
                ..StreamsGroupMetadata::default()
            },
            topology: None,
            members: BTreeMap::new(),
            target: TargetMetadata::INITIAL,
            holders: BTreeMap::new(),
            cache: None,
            is_delayed: false,
            shutdown_requested_by: None,
            endpoint_epoch: 0,
        }
    }

    /// After compaction, any record of a member can be its first (rule replay-order).
    fn apply(&mut self, record: Record) {
        match record {
            Record::Group(metadata) => self.metadata = metadata.unwrap_or_default(),
            Record::Topology(topology) => self.topology = topology,
            Record::TargetMetadata(target) => {
                self.target = target.unwrap_or(TargetMetadata::INITIAL);
            }
            Record::Member(id, Some(metadata)) => {
                let member = self.members.entry(id).or_default();
                let has_new_endpoint = member.metadata.endpoint != metadata.endpoint;
                member.metadata = metadata;
                self.note_endpoints(has_new_endpoint);
            }
            Record::Member(id, None) => {
                self.set_current(&id, CurrentTasks::default());
                let removed = self.members.remove(&id);
                self.note_endpoints(removed.is_some_and(|it| it.metadata.endpoint.is_some()));
            }
            Record::Target(id, Some(tasks)) => self.members.entry(id).or_default().target = tasks,
            Record::Target(id, None) => {
                self.members
                    .entry(id)
                    .and_modify(|member| member.target.clear());
            }
            Record::Current(id, Some(current)) => {
                self.members.entry(id.clone()).or_default();
                self.set_current(&id, current);
            }
            Record::Current(id, None) => self.set_current(&id, CurrentTasks::default()),
        }
    }

    fn effect(record: &Record) -> RecordEffect {
        match record {
            Record::Group(None) => RecordEffect::GroupTombstone,
            Record::Topology(None)
            | Record::TargetMetadata(None)
            | Record::Member(_, None)
            | Record::Target(_, None)
            | Record::Current(_, None) => RecordEffect::Tombstone,
            _ => RecordEffect::Value,
        }
    }
}

impl ModernGroup for StreamsGroup {
    fn memory_bytes(&self) -> usize {
        let member = |(id, member): (&Arc<str>, &StreamsMember)| {
            let (it, current) = (&member.metadata, &member.current);
            let optional = it.instance_id.iter().chain(&it.rack_id);
            let tasks = member.target.len() + 2 * current.assigned.len() + current.revoking.len();
            3 * memory::MEMBER_BYTES
                + memory::texts(
                    [id, &it.client_id, &it.process_id]
                        .into_iter()
                        .chain(optional),
                )
                + memory::texts(it.client_tags.keys().chain(it.client_tags.values()))
                + (tasks + member.offsets.len() + member.end_offsets.len()) * memory::ENTRY_BYTES
        };
        let topology = self.topology.as_deref().map_or(0, |it| {
            let names = it.topic_names().map(|name| memory::MAP_BYTES + name.len());
            it.subtopologies.len() * memory::MAP_BYTES + names.sum::<usize>()
        });
        memory::MEMBER_BYTES
            + self.members.iter().map(member).sum::<usize>()
            + self.holders.len() * memory::MAP_BYTES
            + topology
    }

    fn group_type(&self) -> GroupType {
        Self::TYPE
    }

    fn state_name(&self) -> &'static str {
        let is_reconciled = |member: &StreamsMember| {
            member.current.state == MemberState::Stable && member.current.epoch == self.target.epoch
        };
        if self.members.is_empty() {
            "Empty"
        } else if self.metadata.validated_topology_epoch.is_none() {
            "NotReady"
        } else if self.metadata.epoch > self.target.epoch {
            "Assigning"
        } else if self.members.values().all(is_reconciled) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    fn member_count(&self) -> usize {
        self.members.len()
    }

    fn on_loaded(&mut self, cx: &mut ModernContext<'_>) {
        for id in self.members.keys() {
            membership::extend_session(cx, id);
            self.update_rebalance_timer(cx, id);
        }
        // Members know an epoch of the former coordinator, which this one must not count to again.
        self.endpoint_epoch = (cx.now.wall_ms as i32) & i32::MAX;
    }

    fn on_timer(&mut self, cx: &mut ModernContext<'_>, timer: ModernTimer) {
        match timer {
            ModernTimer::Session(id) => self.remove_member(cx, &id, "its session timed out"),
            ModernTimer::Rebalance(id) => {
                self.remove_member(cx, &id, "it did not revoke its tasks in time");
            }
            ModernTimer::InitialDelay => {
                self.is_delayed = false;
                self.update_target(cx);
            }
        }
    }

    fn tombstones(&self) -> Vec<CoordinatorRecord> {
        let members = self.members.keys().flat_map(membership::tombstones);
        let own = [
            Record::TargetMetadata(None),
            Record::Topology(None),
            Record::Group(None),
        ];
        members
            .chain(own)
            .map(|record| self.log_record(record))
            .collect()
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        let mut inputs = self.subtopologies().flat_map(|(_, it)| it.input_topics());
        !self.members.is_empty() && inputs.any(|input| &**input == topic)
    }

    /// Rule offset-fencing. A partition belongs to the member that runs its task.
    fn validate_commit(
        &self,
        committer: &Committer<'_>,
        offsets: &[(OffsetKey, CommittedOffset)],
    ) -> Result<(), ErrorCode> {
        let Some(member) = self.committing_member(committer)? else {
            return Ok(());
        };
        if committer.epoch == member.current.epoch {
            return Ok(());
        }
        let readers: BTreeMap<_, _> = self
            .subtopologies()
            .flat_map(|(id, it)| it.input_topics().map(move |topic| (topic, id)))
            .collect();
        let owned_since = |key: &OffsetKey| {
            let task = TaskId {
                subtopology: Arc::clone(readers.get(&key.topic)?),
                partition: key.partition,
            };
            member.current.active_since.get(&task).copied()
        };
        let was_owned = |key| owned_since(key).is_some_and(|since| since <= committer.epoch);
        if committer.epoch < member.current.epoch && offsets.iter().all(|(key, _)| was_owned(key)) {
            Ok(())
        } else {
            Err(ErrorCode::StaleMemberEpoch)
        }
    }

    fn validate_fetch(&self, member_id: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        match member_id.and_then(|id| self.members.get(id)) {
            None => Err(ErrorCode::UnknownMemberId),
            Some(member) if member.current.epoch == epoch => Ok(()),
            Some(_) => Err(ErrorCode::StaleMemberEpoch),
        }
    }
}
