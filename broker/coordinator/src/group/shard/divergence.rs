//! What a shard does about offsets whose partitions have diverged (rule same-records).

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_core::metadata::{Image, TopicChange};

use super::group::Group;
use super::writes::delete_offsets;
use super::{GroupCoordinatorShard, GroupEntry};
use crate::group::classic::ClassicGroup;
use crate::group::positions::Position;
use crate::group::records::{CommittedOffset, OffsetKey};
use crate::runtime::CurrentTime;

impl GroupEntry {
    /// The offset of a partition, as far as the image can tell it.
    pub(super) fn visible_offset(&self, image: &Image, key: &OffsetKey) -> Option<CommittedOffset> {
        let Some(value) = self.offsets.get(key) else {
            // The topic that has taken the name may have more partitions.
            let id = key.partition_in(image)?;
            let (_, sibling) = (self.offsets.of_topic(&key.topic))
                .find(|(_, it)| it.topic_id.is_some_and(|it| it != id.topic))?;
            return Some(CommittedOffset {
                offset: 0,
                leader_epoch: -1,
                metadata: "".into(),
                ..sibling.clone().rewound(id, 0)
            });
        };
        match value.position(image, key) {
            Position::Valid | Position::UpToEndOf(..) => Some(value.clone()),
            Position::Hidden => None,
            Position::Void => Some(CommittedOffset {
                leader_epoch: -1,
                ..value.clone().rewound(key.partition_in(image)?, 0)
            }),
        }
    }

    /// Whether members that know no leader epochs may be at an outdated position in this topic.
    fn has_outdated_members(&self, image: &Image, topic: &Arc<str>) -> bool {
        let is_outdated = |(key, value): (&OffsetKey, &CommittedOffset)| {
            let position = value.position(image, key);
            value.leader_epoch < 0 && matches!(position, Position::Void | Position::UpToEndOf(..))
        };
        matches!(self.group, Group::Classic(_))
            && self.group.member_count() > 0
            && self.offsets.of_topic(topic).any(is_outdated)
            && self.group.is_subscribed_to(topic)
    }
}

impl GroupCoordinatorShard {
    /// Handles the differences between `before` and the shard's image.
    pub(super) fn on_topics_changed(&mut self, before: &Image, now: CurrentTime) {
        let (mut deleted, mut diverged) = (Vec::new(), BTreeSet::new());
        for change in self.image.changed_topics(before) {
            match change {
                TopicChange::Deleted(topic) => deleted.push(Arc::clone(&topic.name)),
                TopicChange::Created(topic) => diverged.extend([Arc::clone(&topic.name)]),
                TopicChange::Changed { before: old, after } => {
                    let mut changed = after.changed_since(old).map(|(id, _)| id);
                    if changed
                        .any(|id| self.image.divergence_epoch(id) > before.divergence_epoch(id))
                    {
                        diverged.insert(Arc::clone(&after.name));
                    }
                }
            }
        }
        self.delete_offsets_without_topic_id(&deleted);
        self.rebalance_outdated(&diverged, now);
    }

    /// Nothing would tell these from offsets in the next topic with the name. The records of those with an
    /// expiration time have no place for the id.
    fn delete_offsets_without_topic_id(&mut self, topics: &[Arc<str>]) {
        if topics.is_empty() {
            return;
        }
        for (id, entry) in &self.groups {
            let lacks_id =
                |it: &CommittedOffset| it.topic_id.is_none() || it.expire_timestamp_ms.is_some();
            let mut keys = entry.offsets.keys_with(lacks_id);
            keys.retain(|key| topics.contains(&key.topic));
            delete_offsets(&mut self.writes, id, keys);
        }
    }

    /// Makes members without leader epochs fetch their offsets in these topics again.
    pub(super) fn rebalance_outdated(&mut self, topics: &BTreeSet<Arc<str>>, now: CurrentTime) {
        if topics.is_empty() {
            return;
        }
        let is_outdated = |entry: &GroupEntry| {
            (entry.offsets.topics().filter(|it| topics.contains(*it)))
                .any(|topic| entry.has_outdated_members(&self.image, topic))
        };
        let outdated = self.groups.iter().filter(|(_, entry)| is_outdated(entry));
        for id in outdated.map(|(id, _)| Arc::clone(id)).collect::<Vec<_>>() {
            self.with_classic_group(&id, now, ClassicGroup::give_up_positions);
        }
    }
}
