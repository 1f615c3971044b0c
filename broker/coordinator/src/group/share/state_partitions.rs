//! Keeps track of the group's state in the share coordinator.
//!
//! The group records its intention, the share coordinator changes the state, and the group records
//! the result. So no partition is assigned without state, and no state is left behind when the
//! group is deleted. One such change is under way at a time. If it fails, the next one completes it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_base::ids::{Offset, PartitionIndex, TopicId, TopicPartition};
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_core::metadata::{Image, Topic};
use chronik_protocol::ErrorCode;

use super::ShareGroup;
use crate::group::modern::{GroupError, ModernContext};
use crate::group::records::share::{NamedPartitions, ShareGroupRecord, StatePartitions};

static TOO_MANY_PARTITIONS: RateLimitedLog =
    RateLimitedLog::new("share groups with too many partitions");

pub const STATE_CHANGE_TIMEOUT: Duration = Duration::from_secs(20);

/// `None` leaves the choice to `share.auto.offset.reset`.
type StartOffsets = BTreeMap<TopicPartition, Option<Offset>>;

/// What an administrator can ask of a group without members.
#[derive(Debug)]
pub enum StateRequest {
    Reset(StartOffsets),
    DeleteTopics(BTreeSet<TopicId>),
    DeleteAll,
}

/// Work for the share coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateChange {
    /// The work must stop then, on the monotonic clock, because the group may start other work.
    pub deadline: Duration,
    /// These come first.
    pub deletions: Vec<TopicPartition>,
    pub initializations: StartOffsets,
    /// Whether the initializations replace existing state.
    pub is_reset: bool,
}

fn partitions_of(topic: &Topic) -> impl Iterator<Item = TopicPartition> {
    let indexes = (0..topic.partitions.len() as i32).map(PartitionIndex::new);
    indexes.map(|partition| TopicPartition {
        topic: topic.id,
        partition,
    })
}

fn contains(topics: &NamedPartitions, id: &TopicPartition) -> bool {
    topics
        .get(&id.topic)
        .is_some_and(|(_, indexes)| indexes.contains(&id.partition.get()))
}

/// Does nothing if the topic has been deleted.
fn insert(topics: &mut NamedPartitions, id: &TopicPartition, image: &Image) {
    if let Some(topic) = image.topic_by_id(id.topic) {
        let (_, indexes) = topics
            .entry(id.topic)
            .or_insert_with(|| (topic.name.clone(), BTreeSet::new()));
        indexes.insert(id.partition.get());
    }
}

impl StatePartitions {
    fn mark_deleting(&mut self, is_deleted: impl Fn(&TopicId) -> bool) {
        for topics in [&mut self.initializing, &mut self.initialized] {
            let deleted = topics.extract_if(.., |id, _| is_deleted(id));
            self.deleting
                .extend(deleted.map(|(id, (name, _))| (id, name)));
        }
    }
}

impl ShareGroup {
    pub(super) fn is_changing_state(&self, cx: &ModernContext<'_>) -> bool {
        self.state_change_deadline
            .is_some_and(|at| cx.now.monotonic < at)
    }

    /// Starts to initialize the subscribed partitions without state.
    pub(super) fn initialize_missing_state(
        &mut self,
        cx: &mut ModernContext<'_>,
    ) -> Option<StateChange> {
        self.checked_image = None;
        if self.is_changing_state(cx) {
            return None;
        }
        let initialized = &self.state_partitions.initialized;
        let names: BTreeSet<_> = initialized.values().map(|(name, _)| name).collect();
        let missing: StartOffsets = (self.subscribed_topics().into_iter())
            .filter_map(|name| cx.image.topic(name))
            .flat_map(|topic| partitions_of(topic))
            .filter(|id| !contains(initialized, id))
            // The group must not miss the first records of a partition that is added to its topic, or
            // of a topic that takes the name of its topic.
            .map(|id| {
                let name = cx.image.topic_by_id(id.topic).map(|it| &it.name);
                let is_known = name.is_some_and(|name| names.contains(name));
                (id, is_known.then_some(Offset::FIRST))
            })
            .collect();
        if !missing.is_empty() {
            match self.start_state_change(cx, self.state_partitions.clone(), missing) {
                Ok(change) => return Some(change),
                Err(error) => {
                    if let Some(line) = TOO_MANY_PARTITIONS.line() {
                        tracing::warn!(group = ?self.id, error = error.message, left_out = line.left_out(), "new partitions of a share group are not assigned");
                    }
                }
            }
        }
        self.checked_image = Some(cx.image.revision());
        None
    }

    pub fn request_state_change(
        &mut self,
        cx: &mut ModernContext<'_>,
        request: StateRequest,
    ) -> Result<StateChange, GroupError> {
        if !self.members.is_empty() {
            return Err(GroupError::new(
                ErrorCode::NonEmptyGroup,
                "The group is not empty.",
            ));
        }
        if self.is_changing_state(cx) {
            // Clients retry the request after this error.
            let message = "Another change of the group's offsets is under way.";
            return Err(GroupError::new(
                ErrorCode::CoordinatorLoadInProgress,
                message,
            ));
        }
        let (mut next, mut resets) = (self.state_partitions.clone(), StartOffsets::new());
        match request {
            StateRequest::Reset(offsets) => resets = offsets,
            StateRequest::DeleteTopics(topics) => next.mark_deleting(|id| topics.contains(id)),
            StateRequest::DeleteAll => next.mark_deleting(|_| true),
        }
        let change = self.start_state_change(cx, next, resets)?;
        self.is_resetting = !change.initializations.is_empty();
        Ok(StateChange {
            is_reset: true,
            ..change
        })
    }

    fn start_state_change(
        &mut self,
        cx: &mut ModernContext<'_>,
        mut next: StatePartitions,
        initializations: StartOffsets,
    ) -> Result<StateChange, GroupError> {
        // The share coordinator drops the state of deleted topics by itself.
        let deleted: BTreeSet<_> = cx.image.deleted_topics().collect();
        next.initializing.retain(|id, _| !deleted.contains(id));
        // The name stays until the members have the topic that takes it.
        let (subscribed, known) = (self.subscribed_topics(), &self.state_partitions.initialized);
        next.initialized.retain(|id, (name, _)| {
            let successor = cx.image.topic(name);
            !deleted.contains(id)
                || (subscribed.contains(&**name)
                    && successor.is_none_or(|it| !known.contains_key(&it.id)))
        });
        for id in initializations
            .keys()
            .filter(|id| !contains(&next.initialized, id))
        {
            insert(&mut next.initializing, id, cx.image);
        }
        let deleting = next
            .deleting
            .keys()
            .filter_map(|id| cx.image.topic_by_id(*id));
        let deletions = deleting.flat_map(|topic| partitions_of(topic)).collect();
        let record = ShareGroupRecord::StatePartitions(Some(next));
        // With this margin, every assignment of these partitions fits too.
        if self.record(record.clone()).size() > cx.max_write_bytes / 2 {
            let message = "The partitions of the group do not fit into max.message.bytes of __consumer_offsets.";
            return Err(GroupError::new(ErrorCode::InvalidRequest, message));
        }
        self.write(cx, record);
        let deadline = cx.now.monotonic + STATE_CHANGE_TIMEOUT;
        self.state_change_deadline = Some(deadline);
        self.is_resetting = false;
        Ok(StateChange {
            deadline,
            deletions,
            initializations,
            is_reset: false,
        })
    }

    /// Records the end of a change. Fails if the group has been loaded again or has given it up.
    pub fn finish_state_change(
        &mut self,
        cx: &mut ModernContext<'_>,
        change: &StateChange,
        has_succeeded: bool,
    ) -> Result<(), GroupError> {
        if self.state_change_deadline != Some(change.deadline) {
            return Err(ErrorCode::CoordinatorNotAvailable.into());
        }
        self.state_change_deadline = None;
        if has_succeeded {
            let mut next = self.state_partitions.clone();
            next.deleting.clear();
            for id in change.initializations.keys() {
                insert(&mut next.initialized, id, cx.image);
                if let Some((_, indexes)) = next.initializing.get_mut(&id.topic) {
                    indexes.remove(&id.partition.get());
                }
            }
            next.initializing
                .retain(|_, (_, indexes)| !indexes.is_empty());
            self.write(cx, ShareGroupRecord::StatePartitions(Some(next)));
        }
        Ok(())
    }
}
