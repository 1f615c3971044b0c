//! The Fetch requests to one broker. In an incremental session (KIP-227) they name only what has
//! changed, so idle partitions cost no traffic, and the broker takes turns among the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
use chronik_protocol::{StrBytes, Uuid, message};
use kafka_wire::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_wire::{FetchRequest, FetchResponse};

/// The last version with topic names. It is also the first with the last fetched epoch.
pub(super) const FETCH_BY_NAME: i16 = 12;

const NO_SESSION: i32 = -1;
const NEW_SESSION: i32 = 0;

/// A topic as a request and its response name it: one of the two is empty.
pub(super) type TopicKey = (StrBytes, Uuid);

pub(super) fn topic_key(name: &str, source_id: Option<TopicId>, version: i16) -> TopicKey {
    match source_id.filter(|_| version > FETCH_BY_NAME) {
        Some(id) => (StrBytes::default(), Uuid::from_bytes(id.to_bytes())),
        None => (name.into(), Uuid::default()),
    }
}

/// Adds a partition to the end of a request.
pub(super) fn push_partition(request: &mut FetchRequest, key: TopicKey, partition: FetchPartition) {
    match request.topics.last_mut() {
        Some(last) if last.topic == key.0 && last.topic_id == key.1 => {
            last.partitions.push(partition);
        }
        _ => request.topics.push(message!(FetchTopic {
            topic: key.0,
            topic_id: key.1,
            partitions: vec![partition]
        })),
    }
}

/// Where a partition is fetched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Position {
    /// The check that the position goes back to.
    pub(super) attempt: u64,
    pub(super) source_epoch: Option<LeaderEpoch>,
    pub(super) offset: Offset,
    pub(super) last_epoch: Option<LeaderEpoch>,
}

pub(super) struct WantedPartition<'a> {
    pub(super) id: TopicPartition,
    pub(super) name: &'a Arc<str>,
    pub(super) source_id: Option<TopicId>,
    pub(super) position: Position,
    /// Those with the lowest number come first in a full request.
    pub(super) turn: u64,
}

#[derive(Debug, Default)]
pub(super) struct FetchSession {
    id: i32,
    /// That of the next request, if the broker has a session. Otherwise 0.
    epoch: i32,
    version: i16,
    /// The partitions of the last request, including those that it did not repeat.
    partitions: BTreeMap<TopicPartition, (Position, TopicKey)>,
    /// The local ids of their topics.
    topics: BTreeMap<TopicKey, TopicId>,
}

impl FetchSession {
    /// The version of the last request.
    pub(super) fn version(&self) -> i16 {
        self.version
    }

    /// Makes the next request a full one, which also replaces the broker's session.
    pub(super) fn reset(&mut self) {
        self.epoch = NEW_SESSION;
    }

    /// The next request, without its limits. `wanted` is ordered by id.
    pub(super) fn request(
        &mut self,
        mut wanted: Vec<WantedPartition<'_>>,
        newest_version: i16,
        partition_max_bytes: i32,
        wants_session: bool,
    ) -> FetchRequest {
        let has_ids = wanted.iter().all(|it| it.source_id.is_some());
        let version = newest_version.min(if has_ids { i16::MAX } else { FETCH_BY_NAME });
        // The broker would not repeat what it has told the earlier attempt.
        let has_begun_again = |wanted: &WantedPartition<'_>| {
            let sent = self.partitions.get(&wanted.id);
            sent.is_some_and(|(sent, _)| sent.attempt != wanted.position.attempt)
        };
        if version != self.version || !wants_session || wanted.iter().any(has_begun_again) {
            self.reset();
        }
        self.version = version;
        let mut request = message!(FetchRequest {
            session_id: self.id,
            session_epoch: if wants_session {
                self.epoch
            } else {
                NO_SESSION
            },
        });
        if self.epoch == NEW_SESSION {
            self.partitions.clear();
            self.topics.clear();
            wanted.sort_by_key(|it| it.turn);
        } else {
            request.forgotten_topics_data = self.forget_all_but(&wanted);
        }
        for wanted in wanted {
            let (id, position) = (wanted.id, wanted.position);
            if (self.partitions.get(&id)).is_some_and(|(sent, _)| *sent == position) {
                continue;
            }
            let key = topic_key(wanted.name, wanted.source_id, version);
            let last_epoch = position.last_epoch.filter(|_| version >= FETCH_BY_NAME);
            let partition = message!(FetchPartition {
                partition: id.partition.get(),
                current_leader_epoch: position.source_epoch.map_or(-1, LeaderEpoch::get),
                fetch_offset: position.offset.get(),
                last_fetched_epoch: last_epoch.map_or(-1, LeaderEpoch::get),
                partition_max_bytes,
            });
            push_partition(&mut request, key.clone(), partition);
            self.topics.insert(key.clone(), id.topic);
            self.partitions.insert(id, (position, key));
        }
        request
    }

    fn forget_all_but(&mut self, wanted: &[WantedPartition<'_>]) -> Vec<ForgottenTopic> {
        let mut forgotten: BTreeMap<TopicKey, Vec<i32>> = BTreeMap::new();
        self.partitions.retain(|id, (_, key)| {
            let is_wanted = wanted.binary_search_by_key(id, |it| it.id).is_ok();
            if !is_wanted {
                let partitions = forgotten.entry(key.clone()).or_default();
                partitions.push(id.partition.get());
            }
            is_wanted
        });
        let topic = |((topic, topic_id), partitions)| {
            message!(ForgottenTopic {
                topic,
                topic_id,
                partitions
            })
        };
        forgotten.into_iter().map(topic).collect()
    }

    /// Follows a response without an error.
    pub(super) fn answered(&mut self, response: &FetchResponse) {
        self.id = response.session_id;
        // A throttled response has no partitions, but the broker may take them for reported.
        self.epoch = if self.id == 0 || response.throttle_time_ms > 0 {
            NEW_SESSION
        } else {
            self.epoch.checked_add(1).unwrap_or(1)
        };
    }

    /// The local id of a partition in a response, and where it was fetched.
    pub(super) fn find(&self, key: &TopicKey, index: i32) -> Option<(TopicPartition, Position)> {
        let id = TopicPartition {
            topic: *self.topics.get(key)?,
            partition: PartitionIndex::try_from(index).ok()?,
        };
        Some((id, self.partitions.get(&id)?.0))
    }

    /// The partitions that the last response is about, even if it does not name them.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (TopicPartition, Position)> {
        self.partitions.iter().map(|(id, sent)| (*id, sent.0))
    }
}

#[cfg(test)]
mod tests {
    use kafka_wire_core::{ApiVersion, KafkaEncode};

    use super::*;

    /// The request for partitions of one topic, each with its attempt and its offset.
    fn request(
        session: &mut FetchSession,
        partitions: &[(i32, u64, i64)],
        version: i16,
        has_id: bool,
    ) -> FetchRequest {
        let (name, topic) = (Arc::from("t"), TopicId::from_bytes([1; 16]).unwrap());
        let wanted = partitions
            .iter()
            .map(|&(index, attempt, offset)| WantedPartition {
                id: TopicPartition {
                    topic,
                    partition: PartitionIndex::new(index),
                },
                name: &name,
                source_id: TopicId::from_bytes([u8::from(has_id) * 2; 16]),
                position: Position {
                    attempt,
                    source_epoch: Some(LeaderEpoch::new(3)),
                    offset: Offset::new(offset),
                    last_epoch: Some(LeaderEpoch::new(2)),
                },
                turn: offset as u64,
            });
        let request = session.request(wanted.collect(), version, 100, partitions.len() > 1);
        let encoded = request.encode_to_bytes(ApiVersion::new(session.version()));
        encoded.expect("the version has all fields of the request");
        let session_id = if partitions.len() > 1 { 7 } else { 0 };
        session.answered(&message!(FetchResponse { session_id }));
        request
    }

    /// The epoch, the named partitions, and the forgotten ones.
    fn summary(request: &FetchRequest) -> (i32, Vec<i32>, Vec<i32>) {
        let named = request.topics.iter().flat_map(|it| &it.partitions);
        let forgotten = request.forgotten_topics_data.iter();
        (
            request.session_epoch,
            named.map(|it| it.partition).collect(),
            forgotten.flat_map(|it| it.partitions.clone()).collect(),
        )
    }

    #[test]
    fn a_session_repeats_only_what_has_changed_in_each_version() {
        for version in 10..=18 {
            let mut session = FetchSession::default();
            let mut next = |it: &[_]| summary(&request(&mut session, it, version, true));
            let first = [(0, 1, 9), (1, 1, 5), (2, 1, 7)];
            assert_eq!(next(&first), (0, vec![1, 2, 0], vec![]));
            assert_eq!(next(&first), (1, vec![], vec![]));
            let moved = [(0, 1, 9), (2, 1, 8), (3, 1, 0)];
            assert_eq!(next(&moved), (2, vec![2, 3], vec![1]));
            let checked_again = [(0, 2, 9), (2, 1, 8)];
            assert_eq!(next(&checked_again), (0, vec![2, 0], vec![]));
            assert_eq!(next(&[(0, 2, 9)]), (NO_SESSION, vec![0], vec![]));
        }
    }

    #[test]
    fn mirror_rule_3_a_topic_is_fetched_by_the_id_that_it_has_at_the_source() {
        let by_id = (StrBytes::default(), Uuid::from_bytes([2; 16]));
        let by_name = (StrBytes::from("t"), Uuid::default());
        for (version, has_id, key) in [
            (17, true, &by_id),
            (12, true, &by_name),
            (17, false, &by_name),
        ] {
            let mut session = FetchSession::default();
            let topic = request(&mut session, &[(0, 1, 0)], version, has_id)
                .topics
                .remove(0);
            assert_eq!(&(topic.topic, topic.topic_id), key);
            assert_eq!(session.find(key, 0).unwrap().0.topic.to_bytes(), [1; 16]);
        }
    }
}
