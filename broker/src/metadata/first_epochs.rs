//! A topic that takes the name of a deleted one begins above that one's leader epochs.
//!
//! Clients know a partition by its name. librdkafka ignores metadata with a lower epoch than it has seen, and
//! consumers notice that their records are gone only if the epoch has risen (KIP-320).

use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, TopicPartition};

use super::image::{Image, MAX_DELETED_TOPICS};
use super::restore::LEADER_EPOCH_JUMP;
use super::topology::Topic;

/// What is remembered of the name of a deleted topic, until a topic has it again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DeletedName {
    /// The first epoch of the next topic with this name.
    pub next_epoch: LeaderEpoch,
    /// Counts the deletions, because the oldest names are forgotten first. Raft indexes begin again after a
    /// restore.
    pub order: u64,
}

impl Image {
    pub(super) fn remember_name(&mut self, deleted: &Topic) {
        let last = deleted.partitions.iter().map(|it| it.leader_epoch).max();
        // There must be room for the next topic's own elections, and for a restore.
        let Some(last) = last.filter(|it| it.get() < i32::MAX - 2 * LEADER_EPOCH_JUMP) else {
            return;
        };
        let newest = self.deleted_names.values().map(|it| it.order).max();
        let name = DeletedName {
            next_epoch: last.next(),
            order: newest.map_or(0, |it| it + 1),
        };
        self.deleted_names.insert(Arc::clone(&deleted.name), name);
        if self.deleted_names.len() > MAX_DELETED_TOPICS {
            let oldest = self.deleted_names.iter().min_by_key(|(_, it)| it.order);
            let oldest = Arc::clone(oldest.expect("there are too many").0);
            self.deleted_names.remove(&oldest);
        }
    }

    /// The epoch in which a new topic with this name begins.
    pub(super) fn first_epoch_for(&self, name: &str) -> LeaderEpoch {
        #[cfg(any(test, feature = "testing"))]
        if crate::planted_bugs::is_planted(crate::planted_bugs::PlantedBug::EpochsBeginAgain) {
            return LeaderEpoch::FIRST;
        }
        let deleted = self.deleted_names.get(name);
        deleted.map_or(LeaderEpoch::FIRST, |it| it.next_epoch)
    }

    /// The last leader epoch in which a partition may have begun to reuse offsets: the first one of a topic that
    /// was created again or restored, or that of an unclean election. A position from an earlier epoch may be
    /// beyond records that its consumer has never seen.
    pub fn divergence_epoch(&self, id: TopicPartition) -> Option<LeaderEpoch> {
        let topic = self.topic_by_id(id.topic)?;
        let partition = topic.partitions.get(id.partition.get() as usize)?;
        let first = Some(topic.first_epoch).filter(|it| *it > LeaderEpoch::FIRST);
        first.max(partition.unclean_epoch)
    }
}
