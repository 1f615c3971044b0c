//! The offsets that groups have committed in one topic, from a copy of `__consumer_offsets`.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::{Offset, ProducerId, TopicId};
use chronik_base::record::TransactionResult;

use super::OFFSETS_TOPIC;
use super::records::CoordinatorRecord;
use crate::runtime::{BatchReadError, LogEntry, read_batches};

/// For a group and a partition: where the commit is in the log, and its offset.
type Commits = BTreeMap<(Arc<str>, i32), (Offset, i64)>;

/// Replays one partition of the offsets. Transactions that are open at its end don't count.
#[derive(Debug)]
pub struct TopicOffsets {
    name: Arc<str>,
    id: TopicId,
    committed: Commits,
    in_transactions: BTreeMap<ProducerId, Commits>,
}

impl TopicOffsets {
    pub fn new(name: Arc<str>, id: TopicId) -> Self {
        Self {
            name,
            id,
            committed: Commits::new(),
            in_transactions: BTreeMap::new(),
        }
    }

    /// Takes the next batches.
    pub fn replay(&mut self, batches: &[u8]) -> Result<(), BatchReadError> {
        read_batches(OFFSETS_TOPIC, batches, |entry| self.apply(entry)).map(drop)
    }

    fn apply(&mut self, entry: LogEntry<CoordinatorRecord>) {
        match entry {
            LogEntry::Record(
                CoordinatorRecord::Offset {
                    group,
                    topic,
                    partition,
                    value,
                },
                at,
            ) if topic == self.name => {
                let key = (group, partition);
                // An earlier topic may have had the name.
                match value.filter(|it| it.topic_id.is_none_or(|id| id == self.id)) {
                    Some(value) => {
                        let commits = match at.transaction {
                            Some(producer) => self.in_transactions.entry(producer).or_default(),
                            None => &mut self.committed,
                        };
                        commits.insert(key, (at.offset, value.offset));
                    }
                    None => {
                        for commits in self
                            .in_transactions
                            .values_mut()
                            .chain([&mut self.committed])
                        {
                            commits.remove(&key);
                        }
                    }
                }
            }
            LogEntry::Record(..) => {}
            LogEntry::Marker(producer, result) => {
                let commits = self.in_transactions.remove(&producer);
                let commits = commits.filter(|_| result == TransactionResult::Commit);
                for (key, commit) in commits.into_iter().flatten() {
                    // The later record wins, not the later marker.
                    let present = self.committed.entry(key).or_insert(commit);
                    *present = commit.max(*present);
                }
            }
        }
    }

    /// Each group, partition and offset.
    pub fn into_offsets(self) -> impl Iterator<Item = (Arc<str>, i32, i64)> {
        let commits = self.committed.into_iter();
        commits.map(|((group, partition), (_, offset))| (group, partition, offset))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::{CommittedOffset, OffsetKey};
    use crate::runtime::RecordPosition;

    #[test]
    fn only_committed_offsets_of_this_very_topic_count() {
        let [id, earlier] = [1, 2].map(|it| TopicId::from_bytes([it; 16]).expect("not zero"));
        let mut offsets = TopicOffsets::new("t".into(), id);
        let commits = [
            ("plain", "t", Some(id), Some(1), None),
            ("plain", "t", None, Some(2), None),
            ("plain", "other", None, Some(3), None),
            ("earlier topic", "t", Some(earlier), Some(4), None),
            ("deleted", "t", Some(id), Some(5), None),
            ("deleted", "t", None, None, None),
            ("committed", "t", Some(id), Some(6), Some(1)),
            ("overtaken", "t", Some(id), Some(8), Some(1)),
            ("overtaken", "t", Some(id), Some(7), None),
            ("aborted", "t", Some(id), Some(9), Some(2)),
            ("open", "t", Some(id), Some(10), Some(3)),
        ];
        for (at, (group, topic, topic_id, offset, producer)) in (0..).zip(commits) {
            let key = OffsetKey {
                topic: topic.into(),
                partition: 0,
            };
            let value = offset.map(|offset| CommittedOffset {
                topic_id,
                ..CommittedOffset::at(offset)
            });
            let position = RecordPosition {
                offset: Offset::new(at),
                transaction: producer.map(ProducerId::new),
            };
            offsets.apply(LogEntry::Record(key.record(&group.into(), value), position));
        }
        offsets.apply(LogEntry::Marker(
            ProducerId::new(1),
            TransactionResult::Commit,
        ));
        offsets.apply(LogEntry::Marker(
            ProducerId::new(2),
            TransactionResult::Abort,
        ));
        let expected = [("committed", 6), ("overtaken", 7), ("plain", 2)];
        let expected = expected.map(|(group, offset)| (group.into(), 0, offset));
        assert_eq!(offsets.into_offsets().collect::<Vec<_>>(), expected);
    }
}
