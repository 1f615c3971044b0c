//! The members of a share group and their partitions (KIP-932, rule share-state). Partitions are
//! shared, so a member gets its target at once and revokes nothing.
//!
//! - `heartbeat`: members join, leave and get partitions
//! - `assignor` computes the targets
//! - `state_partitions` decides which state the share coordinator has to create and delete

mod assignor;
mod heartbeat;
mod state_partitions;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_protocol::ErrorCode;

pub use self::assignor::SIMPLE_ASSIGNOR;
pub use self::heartbeat::{ShareHeartbeatRequest, ShareHeartbeatResponse};
pub use self::state_partitions::{STATE_CHANGE_TIMEOUT, StateChange, StateRequest};
use super::memory;
use super::modern::{
    Committer, GroupType, INITIAL_GROUP_EPOCH, ModernContext, ModernGroup, ModernTimer,
    RecordEffect, ReplayedGroup,
};
use super::records::share::{
    NamedPartitions, ShareAssignment, ShareGroupMetadata, ShareGroupRecord, ShareMemberMetadata,
    StatePartitions,
};
use super::records::{Assignment, CommittedOffset, CoordinatorRecord, OffsetKey, TargetMetadata};

/// The answer to the deletion of a group whose share state has to be deleted first.
pub const HAS_SHARE_STATE: ErrorCode = ErrorCode::OperationNotAttempted;

const NO_METADATA: ShareGroupMetadata = ShareGroupMetadata {
    epoch: INITIAL_GROUP_EPOCH,
    metadata_hash: 0,
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroup {
    id: Arc<str>,
    metadata: ShareGroupMetadata,
    members: BTreeMap<Arc<str>, ShareMemberMetadata>,
    assignments: BTreeMap<Arc<str>, ShareAssignment>,
    target_metadata: TargetMetadata,
    targets: BTreeMap<Arc<str>, Assignment>,
    state_partitions: StatePartitions,
    /// The end of the [`StateChange`] that is under way. Not stored.
    state_change_deadline: Option<Duration>,
    /// Whether that change replaces the state of partitions. Not stored.
    is_resetting: bool,
    /// The revision of an image for which the epoch and the share state are up to date. Not stored.
    checked_image: Option<u64>,
}

#[derive(Debug)]
pub struct ShareGroupDescription {
    pub state: &'static str,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub members: Vec<(Arc<str>, ShareMemberMetadata, ShareAssignment)>,
    pub initialized: NamedPartitions,
}

impl ShareGroup {
    pub fn describe(&self) -> ShareGroupDescription {
        let members = self.members.iter().map(|(id, member)| {
            let assignment = self.assignments.get(id).cloned().unwrap_or_default();
            (id.clone(), member.clone(), assignment)
        });
        ShareGroupDescription {
            state: self.state_name(),
            epoch: self.metadata.epoch,
            assignment_epoch: self.target_metadata.epoch,
            members: members.collect(),
            initialized: self.state_partitions.initialized.clone(),
        }
    }

    fn record(&self, record: ShareGroupRecord) -> CoordinatorRecord {
        CoordinatorRecord::Share {
            group: self.id.clone(),
            record,
        }
    }

    fn write(&mut self, cx: &mut ModernContext<'_>, record: ShareGroupRecord) {
        cx.records.push(self.record(record.clone()));
        self.apply(record);
    }

    fn subscribed_topics(&self) -> BTreeSet<&str> {
        let topics = self.members.values().flat_map(|member| &member.topics);
        topics.map(|topic| &**topic).collect()
    }
}

/// The member's own record is the last, so a member that is removed in part still times out.
fn member_tombstones(member: &Arc<str>) -> [ShareGroupRecord; 3] {
    [
        ShareGroupRecord::Current(member.clone(), None),
        ShareGroupRecord::Target(member.clone(), None),
        ShareGroupRecord::Member(member.clone(), None),
    ]
}

impl ModernGroup for ShareGroup {
    fn memory_bytes(&self) -> usize {
        let member = |(id, it): (&Arc<str>, &ShareMemberMetadata)| {
            memory::MEMBER_BYTES
                + memory::texts([id, &it.client_id].into_iter().chain(&it.rack_id))
                + memory::texts(&it.topics)
        };
        let target = |it| 2 * memory::assignment(it, size_of::<i64>());
        let state = &self.state_partitions;
        let topics = state
            .initializing
            .values()
            .chain(state.initialized.values());
        memory::MEMBER_BYTES
            + self.members.iter().map(member).sum::<usize>()
            + self.targets.values().map(target).sum::<usize>()
            + topics.map(|(_, it)| it.len()).sum::<usize>() * memory::SHARE_PARTITION_BYTES
    }

    fn group_type(&self) -> GroupType {
        Self::TYPE
    }

    fn state_name(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else {
            "Stable"
        }
    }

    fn member_count(&self) -> usize {
        self.members.len()
    }

    fn on_loaded(&mut self, cx: &mut ModernContext<'_>) {
        for member in self.members.keys() {
            heartbeat::renew_session(cx, member);
        }
        if !self.state_partitions.deleting.is_empty() {
            // The former coordinator may still be deleting, and would delete new state too.
            self.state_change_deadline = Some(cx.now.monotonic + STATE_CHANGE_TIMEOUT);
        }
    }

    fn on_timer(&mut self, cx: &mut ModernContext<'_>, timer: ModernTimer) {
        if let ModernTimer::Session(member) = timer
            && self.members.contains_key(&member)
        {
            self.remove_member(cx, &member);
        }
    }

    fn tombstones(&self) -> Vec<CoordinatorRecord> {
        let of_group = [
            ShareGroupRecord::TargetMetadata(None),
            ShareGroupRecord::StatePartitions(None),
            ShareGroupRecord::Metadata(None),
        ];
        let of_members = self.members.keys().flat_map(member_tombstones);
        of_members
            .chain(of_group)
            .map(|it| self.record(it))
            .collect()
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        self.members.values().any(|it| it.topics.contains(topic))
    }

    fn validate_commit(
        &self,
        _committer: &Committer<'_>,
        _offsets: &[(OffsetKey, CommittedOffset)],
    ) -> Result<(), ErrorCode> {
        Err(ErrorCode::GroupIdNotFound)
    }

    /// The group has no committed offsets, which is not an error.
    fn validate_fetch(&self, _member_id: Option<&str>, _epoch: i32) -> Result<(), ErrorCode> {
        Ok(())
    }

    fn validate_deletion(&self) -> Result<(), ErrorCode> {
        if !self.members.is_empty() {
            Err(ErrorCode::NonEmptyGroup)
        } else if self.state_partitions == StatePartitions::default() {
            Ok(())
        } else {
            Err(HAS_SHARE_STATE)
        }
    }
}

impl ReplayedGroup for ShareGroup {
    type Record = ShareGroupRecord;
    const TYPE: GroupType = GroupType::Share;

    fn new(id: Arc<str>) -> Self {
        Self {
            id,
            metadata: NO_METADATA,
            members: BTreeMap::new(),
            assignments: BTreeMap::new(),
            target_metadata: TargetMetadata::INITIAL,
            targets: BTreeMap::new(),
            state_partitions: StatePartitions::default(),
            state_change_deadline: None,
            is_resetting: false,
            checked_image: None,
        }
    }

    fn apply(&mut self, record: ShareGroupRecord) {
        fn set<T>(map: &mut BTreeMap<Arc<str>, T>, member: Arc<str>, value: Option<T>) {
            match value {
                Some(value) => map.insert(member, value),
                None => map.remove(&member),
            };
        }
        match record {
            ShareGroupRecord::Member(id, value) => set(&mut self.members, id, value),
            ShareGroupRecord::Target(id, value) => set(&mut self.targets, id, value),
            ShareGroupRecord::Current(id, value) => set(&mut self.assignments, id, value),
            ShareGroupRecord::Metadata(value) => self.metadata = value.unwrap_or(NO_METADATA),
            ShareGroupRecord::TargetMetadata(value) => {
                self.target_metadata = value.unwrap_or(TargetMetadata::INITIAL);
            }
            ShareGroupRecord::StatePartitions(value) => {
                self.state_partitions = value.unwrap_or_default();
            }
        }
    }

    fn effect(record: &ShareGroupRecord) -> RecordEffect {
        match record {
            ShareGroupRecord::Metadata(None) => RecordEffect::GroupTombstone,
            ShareGroupRecord::Member(_, None)
            | ShareGroupRecord::Target(_, None)
            | ShareGroupRecord::Current(_, None)
            | ShareGroupRecord::TargetMetadata(None)
            | ShareGroupRecord::StatePartitions(None) => RecordEffect::Tombstone,
            _ => RecordEffect::Value,
        }
    }
}
