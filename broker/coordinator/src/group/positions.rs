//! Whether a committed offset still means what it meant (rule same-records in `docs/internals/groups.md`).
//!
//! A partition *diverges* when its offsets get other records: its topic is created again or restored, or an
//! unclean election truncates it. A group that was beyond that point would skip the new records.

use chronik_base::ids::{LeaderEpoch, TopicPartition};
use chronik_core::metadata::{Capability, Image};

use super::records::{CommitEpochs, CommittedOffset, OffsetKey};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Position {
    Valid,
    /// Its topic is deleted, and no other has the name. Clients don't see it.
    Hidden,
    /// The partition has none of the records that the group has read.
    Void,
    /// It is valid up to the end of this epoch, which the partition's leader knows.
    UpToEndOf(TopicPartition, LeaderEpoch),
}

impl OffsetKey {
    /// The partition that has this name now.
    pub(super) fn partition_in(&self, image: &Image) -> Option<TopicPartition> {
        let id = TopicPartition {
            topic: image.topic(&self.topic)?.id,
            partition: self.partition.try_into().ok()?,
        };
        image.partition(&id).map(|_| id)
    }
}

/// Nodes of earlier releases can't be asked for the end of an epoch.
fn divergence_epoch(image: &Image, id: TopicPartition) -> Option<LeaderEpoch> {
    let epoch = image.divergence_epoch(id);
    epoch.filter(|_| image.supports(Capability::FirstEpochs))
}

impl CommittedOffset {
    /// A leader epoch in which the group had this position.
    fn position_epoch(&self) -> Option<LeaderEpoch> {
        let of_client = self.leader_epoch.try_into().ok();
        self.epochs.map(|it| it.position).or(of_client)
    }

    pub(super) fn position(&self, image: &Image, key: &OffsetKey) -> Position {
        let Some(id) = key.partition_in(image) else {
            return self.topic_id.map_or(Position::Valid, |_| Position::Hidden);
        };
        let original = image.topic_by_id(id.topic).and_then(|it| it.restored_from);
        // Such as the topic that producers have created between a deletion and the restore.
        let is_foreign = (self.topic_id).is_some_and(|it| it != id.topic && Some(it) != original);
        match self.position_epoch() {
            Some(epoch) if !is_foreign && Some(epoch) < divergence_epoch(image, id) => {
                Position::UpToEndOf(id, epoch)
            }
            _ if self.topic_id.is_some_and(|it| it != id.topic) => Position::Void,
            _ => Position::Valid,
        }
    }

    /// The same commit for this partition, but no further than `end`. It has no leader epoch if it moves,
    /// because some clients commit whichever epoch they have fetched.
    pub(super) fn rewound(mut self, id: TopicPartition, end: i64) -> Self {
        if end < self.offset {
            (self.offset, self.leader_epoch) = (end, -1);
        }
        (self.topic_id, self.epochs) = (Some(id.topic), None);
        self
    }

    /// Notes in a new commit from which leader epoch its position is. `stored` is the offset that it replaces.
    /// `is_from_before` says that the committer got the partition before it last diverged.
    pub(super) fn note_epochs(
        &mut self,
        image: &Image,
        key: &OffsetKey,
        stored: Option<&Self>,
        is_from_before: bool,
    ) {
        let Some((id, partition)) = key
            .partition_in(image)
            .filter(|id| Some(id.topic) == self.topic_id)
            .and_then(|id| Some((id, image.partition(&id)?)))
        else {
            return;
        };
        let (commit, divergence) = (partition.leader_epoch, divergence_epoch(image, id));
        // Without an epoch, the client can't have noticed, whatever it has read since.
        let outdated = stored.filter(|stored| {
            is_from_before
                && stored.leader_epoch.min(self.leader_epoch) < 0
                && stored.position(image, key) != Position::Valid
        });
        let position = if let Some(stored) = outdated {
            (self.topic_id, self.leader_epoch) = (stored.topic_id, -1);
            // KafkaJS commits −1 when it is out of range, which would send it to the end.
            if self.offset < 0 {
                self.offset = stored.offset;
            }
            stored.position_epoch()
        } else {
            Some(self.old_epoch(stored, divergence).unwrap_or(commit))
        };
        self.epochs = position.map(|position| CommitEpochs { commit, position });
    }

    /// The client's epoch, if that shows a position from before the divergence.
    fn old_epoch(
        &self,
        stored: Option<&Self>,
        divergence: Option<LeaderEpoch>,
    ) -> Option<LeaderEpoch> {
        let epoch = LeaderEpoch::try_from(self.leader_epoch).ok()?;
        if Some(epoch) >= divergence {
            return None;
        }
        // Sarama, for one, never updates its epoch. A position that has moved since the divergence is a new one.
        let repeated = stored.filter(|it| it.leader_epoch == self.leader_epoch);
        match repeated.and_then(|it| Some((it.offset, it.epochs?))) {
            Some((offset, epochs)) if Some(epochs.commit) >= divergence => {
                (offset == self.offset).then_some(epochs.position)
            }
            _ => Some(epoch),
        }
    }
}
