//! A consumer group (KIP-848, rules single-owner, offset-fencing, heartbeat-epochs, replay-order
//! and group-migration). The coordinator computes a target assignment, and leads each member there
//! by the responses to its heartbeats. No member waits for a rebalance.
//!
//! In reading order:
//! - [`heartbeat`]: ConsumerGroupHeartbeat requests
//! - [`membership`]: members join, change and leave
//! - [`subscriptions`] and [`regex`]: the topics that they subscribe to
//! - [`target`] and [`assignor`]: the group epoch and the target assignment
//! - [`reconciliation`]: a member's steps towards its target
//! - [`classic_members`], [`consumer_protocol`] and [`migration`]: members with the classic protocol

mod assignor;
mod classic_members;
mod consumer_protocol;
mod counts;
mod describe;
mod heartbeat;
mod membership;
mod migration;
mod reconciliation;
mod regex;
mod subscriptions;
mod target;

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::TopicId;
use chronik_config::BrokerConfig;
use chronik_protocol::ErrorCode;

use self::counts::Counts;
pub use self::describe::{ConsumerGroupDescription, ConsumerMemberDescription};
pub use self::heartbeat::{ConsumerHeartbeatRequest, ConsumerHeartbeatResponse};
use self::regex::RegexMatcher;
pub use self::regex::TopicFilter;
use self::subscriptions::Subscriptions;
use super::memory;
use super::modern::{
    Committer, GroupType, INITIAL_GROUP_EPOCH, Membership, ModernContext, ModernGroup,
    ModernMember, ModernTimer, RecordEffect, ReplayedGroup,
};
use super::records::consumer::{
    ConsumerGroupMetadata, ConsumerGroupRecord as Record, ConsumerMemberMetadata, CurrentAssignment,
};
use super::records::{
    Assignment, CommittedOffset, CoordinatorRecord, MemberState, OffsetKey, TargetMetadata,
};

const INITIAL_METADATA: ConsumerGroupMetadata = ConsumerGroupMetadata {
    epoch: INITIAL_GROUP_EPOCH,
    metadata_hash: 0,
};

/// A topic and the index of one of its partitions.
type PartitionId = (TopicId, i32);

fn partitions_of(assignment: &Assignment) -> impl Iterator<Item = PartitionId> {
    assignment
        .iter()
        .flat_map(|(topic, indexes)| indexes.iter().map(|index| (*topic, *index)))
}

fn assignment_of<'a>(partitions: impl IntoIterator<Item = &'a PartitionId>) -> Assignment {
    let mut assignment = Assignment::new();
    for (topic, index) in partitions {
        assignment.entry(*topic).or_default().insert(*index);
    }
    assignment
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Member {
    metadata: ConsumerMemberMetadata,
    current: CurrentAssignment,
    /// From its latest heartbeat. It is not in the log.
    topic_filter: Option<TopicFilter>,
}

impl Member {
    /// The error for a request about offsets that has the wrong epoch.
    fn stale_epoch_error(&self) -> ErrorCode {
        if self.is_classic() {
            ErrorCode::IllegalGeneration
        } else {
            ErrorCode::StaleMemberEpoch
        }
    }
}

#[derive(Debug)]
pub(crate) struct ConsumerGroup {
    id: Arc<str>,
    metadata: ConsumerGroupMetadata,
    members: BTreeMap<Arc<str>, Member>,
    target_metadata: TargetMetadata,
    /// The target assignment of each member.
    targets: BTreeMap<Arc<str>, Assignment>,
    subscriptions: Subscriptions,
    /// The number of owners of each partition. It exceeds 1 only while a compacted log is loaded.
    owners: Counts<PartitionId>,
    /// The compiled regular expressions. They are not in the log.
    matchers: BTreeMap<Arc<str>, RegexMatcher>,
    /// The revision of the last image that the subscribed topics were looked up in.
    checked_image: Option<u64>,
}

impl ConsumerGroup {
    /// Applies a record, and queues it for the log.
    fn write(&mut self, cx: &mut ModernContext<'_>, record: Record) {
        cx.records.push(self.log_record(record.clone()));
        self.apply(record);
    }

    fn log_record(&self, record: Record) -> CoordinatorRecord {
        CoordinatorRecord::Consumer {
            group: self.id.clone(),
            record,
        }
    }

    fn fits_into_batch(&self, cx: &ModernContext<'_>, record: Record) -> bool {
        self.log_record(record).size() <= cx.max_write_bytes
    }

    fn target_of(&self, member: &str) -> &Assignment {
        static NOTHING: Assignment = Assignment::new();
        self.targets.get(member).unwrap_or(&NOTHING)
    }

    fn is_target_outdated(&self) -> bool {
        self.target_metadata.epoch < self.metadata.epoch
    }

    /// Whether each member has its target assignment.
    fn is_reconciled(&self) -> bool {
        self.members.values().all(|Member { current, .. }| {
            current.state == MemberState::Stable && current.epoch == self.target_metadata.epoch
        })
    }

    fn set_current(&mut self, member: Arc<str>, current: CurrentAssignment) {
        let member = self.members.entry(member).or_default();
        self.owners.remove(member.current.owned());
        self.owners.add(current.owned());
        member.current = current;
    }
}

fn member_tombstones(member: &Arc<str>) -> [Record; 3] {
    [
        Record::Current(member.clone(), None),
        Record::Target(member.clone(), None),
        Record::Member(member.clone(), None),
    ]
}

impl ModernMember for Member {
    fn instance_id(&self) -> Option<&str> {
        self.metadata.instance_id.as_deref()
    }

    fn epoch(&self) -> i32 {
        self.current.epoch
    }

    fn is_classic(&self) -> bool {
        self.metadata.classic.is_some()
    }
}

impl Membership for ConsumerGroup {
    type Member = Member;

    fn members(&self) -> &BTreeMap<Arc<str>, Member> {
        &self.members
    }

    fn max_size(broker: &BrokerConfig) -> i32 {
        broker.group_consumer_max_size
    }
}

impl ReplayedGroup for ConsumerGroup {
    type Record = Record;
    const TYPE: GroupType = GroupType::Consumer;

    fn new(id: Arc<str>) -> Self {
        Self {
            id,
            metadata: INITIAL_METADATA,
            members: BTreeMap::new(),
            target_metadata: TargetMetadata::INITIAL,
            targets: BTreeMap::new(),
            subscriptions: Subscriptions::default(),
            owners: Counts::default(),
            matchers: BTreeMap::new(),
            checked_image: None,
        }
    }

    fn apply(&mut self, record: Record) {
        match record {
            Record::Metadata(value) => self.metadata = value.unwrap_or(INITIAL_METADATA),
            Record::Member(id, Some(metadata)) => {
                let member = self.members.entry(id).or_default();
                self.subscriptions.remove(&member.metadata);
                self.subscriptions.add(&metadata);
                member.metadata = *metadata;
            }
            Record::Member(id, None) => {
                if let Some(member) = self.members.remove(&id) {
                    self.subscriptions.remove(&member.metadata);
                    self.owners.remove(member.current.owned());
                }
            }
            Record::TargetMetadata(value) => {
                self.target_metadata = value.unwrap_or(TargetMetadata::INITIAL);
            }
            Record::Target(id, Some(target)) => drop(self.targets.insert(id, target)),
            Record::Target(id, None) => drop(self.targets.remove(&id)),
            Record::Current(id, current) => {
                if current.is_some() || self.members.contains_key(&id) {
                    self.set_current(id, current.unwrap_or_default());
                }
            }
            Record::Regex(regex, value) => self
                .subscriptions
                .set_resolved(regex, value.map(|value| value.topics)),
        }
    }

    fn effect(record: &Record) -> RecordEffect {
        match record {
            Record::Metadata(None) => RecordEffect::GroupTombstone,
            Record::Member(_, None)
            | Record::TargetMetadata(None)
            | Record::Target(_, None)
            | Record::Current(_, None)
            | Record::Regex(_, None) => RecordEffect::Tombstone,
            _ => RecordEffect::Value,
        }
    }
}

impl ModernGroup for ConsumerGroup {
    fn memory_bytes(&self) -> usize {
        let member = |(id, member): (&Arc<str>, &Member)| {
            let (it, current) = (&member.metadata, &member.current);
            let optional = it.instance_id.iter().chain(&it.rack_id);
            let owned = current.assigned.len() + current.pending_revocation.len();
            2 * memory::MEMBER_BYTES
                + memory::texts([id, &it.client_id, &it.regex].into_iter().chain(optional))
                + 2 * memory::texts(&it.topics)
                + (it.classic.as_ref()).map_or(0, |it| memory::protocols(&it.protocols))
                + owned * memory::ENTRY_BYTES
        };
        // A partition of a target is counted as owned already, which it soon is.
        let target = |it| memory::assignment(it, 2 * memory::ENTRY_BYTES);
        let resolved = self.subscriptions.resolved.values();
        memory::MEMBER_BYTES
            + self.members.iter().map(member).sum::<usize>()
            + self.targets.values().map(target).sum::<usize>()
            + resolved.map(memory::texts).sum::<usize>()
            + self.matchers.len() * memory::MATCHER_BYTES
    }

    fn group_type(&self) -> GroupType {
        Self::TYPE
    }

    fn state_name(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if self.is_target_outdated() {
            "Assigning"
        } else if self.is_reconciled() {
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
            self.renew_session(cx, id);
            self.update_revocation_timer(cx, id);
        }
    }

    fn on_timer(&mut self, cx: &mut ModernContext<'_>, timer: ModernTimer) {
        let (ModernTimer::Session(member) | ModernTimer::Rebalance(member)) = &timer else {
            return;
        };
        if self.members.contains_key(member) {
            tracing::debug!(group = %self.id, ?timer, "a member has timed out");
            self.remove_member(cx, member);
            self.raise_epoch(cx);
        }
    }

    fn tombstones(&self) -> Vec<CoordinatorRecord> {
        let without_member = self
            .targets
            .keys()
            .filter(|id| !self.members.contains_key(*id));
        let members = self
            .members
            .keys()
            .chain(without_member)
            .flat_map(member_tombstones);
        let regexes = self
            .subscriptions
            .resolved
            .keys()
            .map(|regex| Record::Regex(regex.clone(), None));
        members
            .chain(regexes)
            .chain([Record::TargetMetadata(None), Record::Metadata(None)])
            .map(|record| self.log_record(record))
            .collect()
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscriptions.topics.contains(topic)
    }

    fn validate_commit(
        &self,
        committer: &Committer<'_>,
        offsets: &[(OffsetKey, CommittedOffset)],
    ) -> Result<(), ErrorCode> {
        let Some(member) = self.committing_member(committer)? else {
            return Ok(());
        };
        let (epoch, current) = (committer.epoch, &member.current);
        let owned_since = |(key, value): &(OffsetKey, CommittedOffset)| {
            let partition = (value.topic_id?, key.partition);
            let assigned = current.assigned.get(&partition);
            assigned.or_else(|| current.pending_revocation.get(&partition))
        };
        let was_owned = |offset| owned_since(offset).is_some_and(|since| *since <= epoch);
        if epoch == current.epoch || (epoch < current.epoch && offsets.iter().all(was_owned)) {
            Ok(())
        } else {
            Err(member.stale_epoch_error())
        }
    }

    fn member_lacks(&self, member_id: &str, topic: TopicId, partition: i32) -> bool {
        self.members.get(member_id).is_some_and(|member| {
            let (current, id) = (&member.current, (topic, partition));
            !current.assigned.contains_key(&id) && !current.pending_revocation.contains_key(&id)
        })
    }

    fn validate_fetch(&self, member_id: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        match member_id.and_then(|id| self.members.get(id)) {
            None => Err(ErrorCode::UnknownMemberId),
            Some(member) if member.current.epoch == epoch => Ok(()),
            Some(member) => Err(member.stale_epoch_error()),
        }
    }
}
