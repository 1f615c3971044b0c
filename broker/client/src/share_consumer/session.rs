//! A member's share session with one leader: it builds the requests, and counts their epochs.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use chronik_protocol::message;
use kafka_wire::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_wire::share_fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_wire::{ShareAcknowledgeRequest, ShareFetchRequest};
use kafka_wire_core::Uuid;

/// The epoch of a request that closes its session, which releases the member's records.
const FINAL_EPOCH: i32 = -1;
/// The types of acknowledgements.
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;

/// A partition by its topic's id and its index.
pub(super) type PartitionId = (Uuid, i32);

/// The offsets of one partition that a member has acquired.
#[derive(Debug)]
pub(super) struct Acquisition {
    pub(super) id: PartitionId,
    pub(super) ranges: Vec<RangeInclusive<i64>>,
}

/// The default is a session that the next fetch opens.
#[derive(Debug, Default)]
pub(super) struct ShareSession {
    next_epoch: i32,
    partitions: BTreeSet<PartitionId>,
}

impl ShareSession {
    fn take_epoch(&mut self) -> i32 {
        let next = self.next_epoch.checked_add(1).unwrap_or(1);
        std::mem::replace(&mut self.next_epoch, next)
    }

    /// The request for these partitions, without the member and the limits.
    pub(super) fn fetch(&mut self, partitions: BTreeSet<PartitionId>) -> ShareFetchRequest {
        let topics =
            by_topic(partitions.difference(&self.partitions)).map(|(topic_id, indexes)| {
                let partition = |partition_index| message!(FetchPartition { partition_index });
                message!(FetchTopic {
                    topic_id,
                    partitions: indexes.into_iter().map(partition).collect()
                })
            });
        let forgotten =
            by_topic(self.partitions.difference(&partitions)).map(|(topic_id, partitions)| {
                message!(ForgottenTopic {
                    topic_id,
                    partitions
                })
            });
        let (topics, forgotten_topics_data) = (topics.collect(), forgotten.collect());
        self.partitions = partitions;
        message!(ShareFetchRequest {
            share_session_epoch: self.take_epoch(),
            topics,
            forgotten_topics_data,
        })
    }

    /// The request that accepts the offsets before each position and releases the others, without
    /// the member.
    pub(super) fn acknowledge(
        &mut self,
        acquired: impl Iterator<Item = (Acquisition, i64)>,
    ) -> ShareAcknowledgeRequest {
        let mut topics: BTreeMap<Uuid, Vec<AcknowledgePartition>> = BTreeMap::new();
        for (Acquisition { id, ranges }, position) in acquired {
            let parts = ranges.into_iter().flat_map(|range| {
                let (first, last) = range.into_inner();
                [
                    (first, last.min(position.saturating_sub(1)), ACCEPT),
                    (first.max(position), last, RELEASE),
                ]
            });
            let batches = parts.filter(|(first, last, _)| first <= last).map(
                |(first_offset, last_offset, kind)| {
                    message!(AcknowledgementBatch {
                        first_offset,
                        last_offset,
                        acknowledge_types: vec![kind]
                    })
                },
            );
            topics
                .entry(id.0)
                .or_default()
                .push(message!(AcknowledgePartition {
                    partition_index: id.1,
                    acknowledgement_batches: batches.collect(),
                }));
        }
        let topic = |(topic_id, partitions)| {
            message!(AcknowledgeTopic {
                topic_id,
                partitions
            })
        };
        message!(ShareAcknowledgeRequest {
            share_session_epoch: self.take_epoch(),
            topics: topics.into_iter().map(topic).collect(),
        })
    }

    /// The request that ends a session, without the member.
    pub(super) fn close() -> ShareAcknowledgeRequest {
        message!(ShareAcknowledgeRequest {
            share_session_epoch: FINAL_EPOCH
        })
    }
}

fn by_topic<'a>(
    partitions: impl Iterator<Item = &'a PartitionId>,
) -> std::collections::btree_map::IntoIter<Uuid, Vec<i32>> {
    let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
    for (topic, index) in partitions {
        topics.entry(*topic).or_default().push(*index);
    }
    topics.into_iter()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetch_names_only_the_partitions_that_have_changed() {
        let (mut session, topic) = (ShareSession::default(), Uuid::default());
        let first = session.fetch([(topic, 0), (topic, 1)].into());
        assert_eq!(
            (first.share_session_epoch, first.topics[0].partitions.len()),
            (0, 2)
        );
        let second = session.fetch([(topic, 1), (topic, 2)].into());
        let added: Vec<_> = second.topics[0]
            .partitions
            .iter()
            .map(|it| it.partition_index)
            .collect();
        assert_eq!((second.share_session_epoch, added), (1, vec![2]));
        assert_eq!(second.forgotten_topics_data[0].partitions, [0]);
    }

    #[test]
    fn each_acquired_offset_is_accepted_if_it_is_before_the_position_and_released_otherwise() {
        for position in 0..12 {
            let acquisition = Acquisition {
                id: PartitionId::default(),
                ranges: vec![2..=4, 7..=7, 8..=9],
            };
            let request =
                ShareSession::default().acknowledge([(acquisition, position)].into_iter());
            let batches = request.topics[0].partitions[0]
                .acknowledgement_batches
                .iter();
            let acknowledged = batches.flat_map(|it| {
                (it.first_offset..=it.last_offset).map(|offset| (offset, it.acknowledge_types[0]))
            });
            let expected = [2, 3, 4, 7, 8, 9]
                .map(|offset| (offset, if offset < position { ACCEPT } else { RELEASE }));
            assert_eq!(acknowledged.collect::<Vec<_>>(), expected);
        }
    }
}
