//! Moves a position that has lost its meaning. The consumer never passes a record that it has not
//! returned: if it can't tell where its records end, it begins again at the partition's first.

use super::{Consumer, Notice, PartitionRecords};
use crate::offsets::{OffsetSpec, TopicPartition, list_offsets};
use crate::{ClientError, TopicMetadata};

impl Consumer {
    /// Continues at the first record of the partitions whose position is out of range.
    pub(super) async fn reset_positions(&mut self) -> Result<(), ClientError> {
        let firsts = list_offsets(&self.client, &self.out_of_range, OffsetSpec::Earliest).await?;
        // The list is emptied only now, so that it stays complete if this future is dropped.
        self.out_of_range.clear();
        for (partition, to) in firsts {
            self.epochs.remove(&partition);
            let Some(&from) = self.positions.get(&partition) else {
                continue;
            };
            if to < from {
                self.rewind(partition, from, to);
            } else if to > from {
                self.move_to(partition, to, Notice::Reset { from, to });
            }
        }
        Ok(())
    }

    /// The leader's log parts from what was read, at the `end` of `epoch` or before.
    pub(super) fn truncate(&mut self, partition: TopicPartition, from: i64, epoch: i32, end: i64) {
        let history = self.epochs.entry(partition.clone()).or_default();
        let to = history.truncate(from, epoch, end);
        if to < from {
            self.rewind(partition, from, to);
        }
    }

    fn rewind(&mut self, partition: TopicPartition, from: i64, to: i64) {
        // The ends are those of a log that is gone, unless it was gone before they were listed.
        if self.ends.is_some() && !self.unchecked.contains(&partition) {
            self.pending_error.get_or_insert(ClientError::invalid(
                format!("read {}-{}", partition.0, partition.1),
                "it was truncated or created again meanwhile, so the output is incomplete",
            ));
        }
        self.move_to(partition, to, Notice::Truncated { from, to });
    }

    /// Notes a topic's id, and begins again if it has a new one.
    pub(super) fn check_identity(&mut self, name: &str, topic: &TopicMetadata) {
        let count = topic.partitions.len();
        let known = self.topics.insert(name.to_owned(), (topic.id, count));
        let Some((_, old_count)) = known.filter(|(id, _)| *id != topic.id && !id.is_zero()) else {
            return;
        };
        self.forget_leaders();
        self.out_of_range.retain(|(topic, _)| topic != name);
        let assigned = self.positions.keys().filter(|(topic, _)| topic == name);
        for partition in Vec::from_iter(assigned.cloned()) {
            self.epochs.remove(&partition);
            self.move_to(partition, 0, Notice::Recreated);
        }
        let consequence = if count != old_count {
            "it has another number of partitions now; read it again from its beginning"
        } else if self.ends.is_some() {
            "the output is incomplete"
        } else {
            return;
        };
        self.pending_error.get_or_insert(ClientError::invalid(
            format!("read topic {name}"),
            &format!("it was deleted and created again meanwhile, and {consequence}"),
        ));
    }

    /// The next poll returns the new position without records, so that a group commits it even if the
    /// command ends before the next response.
    fn move_to(&mut self, partition: TopicPartition, next_offset: i64, notice: Notice) {
        self.positions.insert(partition.clone(), next_offset);
        self.notices.insert(partition.clone(), notice);
        self.moved.push(PartitionRecords {
            partition,
            records: Vec::new(),
            next_offset,
        });
    }
}
