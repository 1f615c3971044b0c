//! The consumer's Fetch requests.

use std::collections::BTreeMap;

use chronik_protocol::message;
use futures::FutureExt;
use kafka_wire::fetch_request::{FetchPartition, FetchTopic};
use kafka_wire::{FetchRequest, FetchResponse};
use kafka_wire_core::{StrBytes, Uuid};

use super::Consumer;
use crate::{BrokerConnection, ClientError};

/// The newest Fetch version with topic names. Newer versions have topic ids.
const NEWEST_VERSION_WITH_NAMES: i16 = 12;
/// The first Fetch version with the epoch of the last record that was read.
const FIRST_VERSION_WITH_EPOCH: i16 = 12;
/// How long a broker may wait for new records, in ms.
const MAX_WAIT_MS: i32 = 500;
/// The approximate size of a response, in bytes. Even on a slow link it has to arrive before the
/// request's timeout.
const MAX_BYTES: i32 = 4 << 20;
/// The approximate size of one partition in a response, in bytes.
const PARTITION_MAX_BYTES: i32 = 1 << 20;

impl Consumer {
    /// Sends a Fetch request to each leader that has none in flight.
    pub(super) fn send_fetches(&mut self) {
        for (leader, request) in self.next_requests() {
            let client = self.client.clone();
            let fetch = async move {
                let response = match client.leader(leader).await {
                    Ok(connection) => send_fetch(&connection, request).await,
                    Err(why) => Err(why),
                };
                (leader, response)
            };
            self.pending_leaders.push(leader);
            self.in_flight.push(fetch.boxed());
        }
    }

    /// The next request to each leader that has none in flight. A leader reads the partitions in the
    /// order of the request until the response is full. So each request begins with another one.
    /// Otherwise busy partitions could keep the consumer from the ones after them.
    pub(super) fn next_requests(&mut self) -> Vec<(i32, FetchRequest)> {
        let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<FetchPartition>>> = BTreeMap::new();
        for (partition, offset) in self.unfinished() {
            let Some(leader) = self
                .leaders
                .get(partition)
                .filter(|leader| !self.pending_leaders.contains(leader))
            else {
                continue;
            };
            let (topic, index) = partition;
            let fetch = message!(FetchPartition {
                partition: *index,
                fetch_offset: *offset,
                last_fetched_epoch: self.epoch_at(partition, *offset).unwrap_or(-1),
                partition_max_bytes: PARTITION_MAX_BYTES,
            });
            by_leader
                .entry(*leader)
                .or_default()
                .entry(topic.as_str())
                .or_default()
                .push(fetch);
        }
        let mut requests = Vec::with_capacity(by_leader.len());
        for (leader, topics) in by_leader {
            let count = self.request_counts.get(&leader).copied().unwrap_or(0);
            let mut topics: Vec<_> = topics.into_iter().collect();
            let (round, first_topic) = (count / topics.len(), count % topics.len());
            topics.rotate_left(first_topic);
            let topic = |(name, mut partitions): (&str, Vec<FetchPartition>)| {
                let first = round % partitions.len();
                partitions.rotate_left(first);
                message!(FetchTopic {
                    topic: StrBytes::from(name),
                    topic_id: self.topics.get(name).map_or_default(|(id, _)| *id),
                    partitions
                })
            };
            // A consumer that is at its end only waits for the check.
            let mut unchecked = self.unchecked.iter();
            let is_check = unchecked.any(|it| self.leaders.get(it) == Some(&leader));
            let request = message!(FetchRequest {
                max_wait_ms: if is_check { 0 } else { MAX_WAIT_MS },
                min_bytes: 1,
                max_bytes: MAX_BYTES,
                isolation_level: self.isolation as i8,
                session_epoch: -1,
                topics: topics.into_iter().map(topic).collect::<Vec<_>>(),
            });
            requests.push((leader, request));
        }
        for (leader, _) in &requests {
            *self.request_counts.entry(*leader).or_default() += 1;
        }
        requests
    }
}

/// Names the topics by their ids if possible, so that a position is never used in another topic of the
/// same name.
async fn send_fetch(
    leader: &BrokerConnection,
    mut request: FetchRequest,
) -> Result<FetchResponse, ClientError> {
    let mut version = leader.version_of::<FetchRequest>()?;
    if request.topics.iter().any(|it| it.topic_id.is_zero()) {
        version = version.min(NEWEST_VERSION_WITH_NAMES);
    }
    for topic in &mut request.topics {
        if version > NEWEST_VERSION_WITH_NAMES {
            topic.topic = StrBytes::default();
        } else {
            topic.topic_id = Uuid::default();
        }
        if version < FIRST_VERSION_WITH_EPOCH {
            for partition in &mut topic.partitions {
                partition.last_fetched_epoch = -1;
            }
        }
    }
    leader.send_up_to(version, &request).await
}
