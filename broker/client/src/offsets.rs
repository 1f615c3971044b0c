//! The start and end offsets of partitions, and offsets by timestamp.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use chronik_protocol::message;
use kafka_wire::ListOffsetsRequest;
use kafka_wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire_core::StrBytes;

use super::error::check;
use super::retry::retry;
use super::{BrokerConnection, ClientError, NetworkClient};

/// A partition by its topic's name and its index, unlike `ids::TopicPartition`, which has the
/// topic's id.
pub type TopicPartition = (String, i32);

/// Where a consumer is in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    pub offset: i64,
    /// The leader epoch of the log at this offset, if it is known. It tells the offset from the same one
    /// after a truncation.
    pub epoch: Option<i32>,
}

pub type Positions = BTreeMap<TopicPartition, Position>;

impl Position {
    /// From the fields of a response, where a negative epoch is unknown.
    pub(crate) fn new(offset: i64, epoch: i32) -> Self {
        let epoch = (epoch >= 0).then_some(epoch);
        Self { offset, epoch }
    }
}

impl From<i64> for Position {
    fn from(offset: i64) -> Self {
        Self {
            offset,
            epoch: None,
        }
    }
}

pub fn without_epochs(positions: &Positions) -> BTreeMap<TopicPartition, i64> {
    let positions = positions.iter();
    positions.map(|(id, it)| (id.clone(), it.offset)).collect()
}

/// Which offset of a partition to list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The offset of the first record.
    Earliest,
    /// The offset after the last record.
    Latest,
    /// The offset of the first record at or after a time, in milliseconds since the Unix epoch. If
    /// there is none, the offset after the last record.
    Timestamp(i64),
    /// The first offset on the leader's disk. Those before it are only in the object store.
    EarliestLocal,
    /// The last offset of a tiered topic that is in the object store; −1 if there is none.
    LatestTiered,
}

impl OffsetSpec {
    /// The timestamp of ListOffsets, whose negative values are special.
    fn timestamp(self) -> i64 {
        match self {
            Self::Earliest => -2,
            Self::Latest => -1,
            Self::Timestamp(ms) => ms,
            Self::EarliestLocal => -4,
            Self::LatestTiered => -5,
        }
    }
}

/// Which records of transactions a consumer sees. The numbers are those of the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IsolationLevel {
    ReadUncommitted = 0,
    /// A partition ends before its first open transaction, and aborted records are skipped.
    ReadCommitted = 1,
}

/// Lists the offset of each partition, including the records of open transactions.
pub async fn list_offsets(
    client: &Arc<NetworkClient>,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
    list_visible_offsets(client, partitions, spec, IsolationLevel::ReadUncommitted).await
}

/// Lists the offset of each partition, as a consumer with this isolation level sees it.
pub async fn list_visible_offsets(
    client: &Arc<NetworkClient>,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    isolation: IsolationLevel,
) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
    let positions = list_positions(client, partitions, spec, isolation).await?;
    Ok(without_epochs(&positions))
}

/// Like `list_visible_offsets`, with the leader epochs.
pub(crate) async fn list_positions(
    client: &Arc<NetworkClient>,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    isolation: IsolationLevel,
) -> Result<Positions, ClientError> {
    let list = |spec| {
        retry(client, move || {
            send_list_offsets(client, partitions, spec, isolation, Leaderless::Fail)
        })
    };
    if matches!(spec, OffsetSpec::Earliest | OffsetSpec::Latest) {
        return list(spec).await;
    }
    // A broker answers −1 if no record is as new as the timestamp. An end that is listed after that
    // answer could be behind such a record.
    let mut positions = list(OffsetSpec::Latest).await?;
    let found = list(spec).await?.into_iter();
    positions.extend(found.filter(|(_, it)| it.offset >= 0));
    Ok(positions)
}

/// Like `list_offsets`, but leaves out partitions without a leader.
pub async fn list_offsets_of_led(
    client: &Arc<NetworkClient>,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
    retry(client, || {
        send_list_offsets(
            client,
            partitions,
            spec,
            IsolationLevel::ReadUncommitted,
            Leaderless::Skip,
        )
    })
    .await
    .map(|it| without_epochs(&it))
}

/// Lists the last stable offsets, and leaves out partitions without a leader.
pub async fn list_stable_offsets_of_led(
    client: &Arc<NetworkClient>,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
    let (spec, isolation) = (OffsetSpec::Latest, IsolationLevel::ReadCommitted);
    retry(client, || {
        send_list_offsets(client, partitions, spec, isolation, Leaderless::Skip)
    })
    .await
    .map(|it| without_epochs(&it))
}

/// What to do about partitions without a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Leaderless {
    Fail,
    Skip,
}

/// Sends one request to each leader.
async fn send_list_offsets(
    client: &Arc<NetworkClient>,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    isolation: IsolationLevel,
    leaderless: Leaderless,
) -> Result<Positions, ClientError> {
    let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
    let mut leaders: HashMap<&str, HashMap<i32, i32>> = HashMap::new();
    for (topic, partition) in partitions {
        if !leaders.contains_key(topic.as_str()) {
            let metadata = client.topic(topic).await?;
            let topic_leaders = metadata
                .partitions
                .iter()
                .filter_map(|p| p.leader.map(|leader| (p.index, leader)))
                .collect();
            leaders.insert(topic, topic_leaders);
        }
        let Some(leader) = leaders[topic.as_str()].get(partition) else {
            if leaderless == Leaderless::Skip {
                continue;
            }
            return Err(ClientError::NoLeader {
                topic: topic.clone(),
                partition: *partition,
            });
        };
        by_leader
            .entry(*leader)
            .or_default()
            .entry(topic)
            .or_default()
            .push(*partition);
    }
    let mut offsets = BTreeMap::new();
    for (leader, topics) in by_leader {
        let mut request = list_offsets_request(&topics, spec);
        request.isolation_level = isolation as i8;
        let response = client.broker(leader).await?.send(&request).await?;
        for topic in response.topics {
            for partition in topic.partitions {
                let name = topic.name.as_str();
                check(
                    || format!("list offsets of {name}-{}", partition.partition_index),
                    partition.error_code,
                    None,
                )?;
                let id = (name.to_owned(), partition.partition_index);
                offsets.insert(id, Position::new(partition.offset, partition.leader_epoch));
            }
        }
    }
    Ok(offsets)
}

/// Lists the latest offsets of partitions that one broker leads. Leaves out those for which the
/// broker returns an error, for example because another one leads them now.
pub async fn list_latest_offsets_of_leader(
    leader: &BrokerConnection,
    partitions: &BTreeMap<&str, Vec<i32>>,
) -> Result<Vec<(TopicPartition, i64)>, ClientError> {
    let request = list_offsets_request(partitions, OffsetSpec::Latest);
    let response = leader.send(&request).await?;
    let mut offsets = Vec::new();
    for topic in response.topics {
        let listed = topic.partitions.iter().filter(|it| it.error_code == 0);
        offsets.extend(listed.map(|it| ((topic.name.to_string(), it.partition_index), it.offset)));
    }
    Ok(offsets)
}

/// The request for partitions by their topic.
fn list_offsets_request(
    partitions: &BTreeMap<&str, Vec<i32>>,
    spec: OffsetSpec,
) -> ListOffsetsRequest {
    let partition = |index: &i32| {
        message!(ListOffsetsPartition {
            partition_index: *index,
            timestamp: spec.timestamp()
        })
    };
    let topics = partitions.iter().map(|(name, indexes)| {
        message!(ListOffsetsTopic {
            name: StrBytes::from(*name),
            partitions: indexes.iter().map(partition).collect()
        })
    });
    message!(ListOffsetsRequest {
        replica_id: -1,
        topics: topics.collect()
    })
}
