//! A source's Metadata response, checked.

use std::collections::BTreeMap;

use chronik_base::ids::{LeaderEpoch, TopicId};
use chronik_core::metadata::mirror::{EPOCH_MARGIN, MAX_RAISED_EPOCH};
use chronik_protocol::ErrorCode;
use kafka_wire::MetadataResponse;
use kafka_wire::metadata_response::MetadataResponseTopic;

const MAX_LEADER_EPOCH: i32 = MAX_RAISED_EPOCH.get() - EPOCH_MARGIN;
/// Each broker may be asked at the same time.
const MAX_BROKERS: usize = 1000;

#[derive(Debug, Clone, Default)]
pub(crate) struct SourceCluster {
    pub(crate) brokers: Vec<i32>,
    pub(crate) topics: BTreeMap<String, SourceTopic>,
    /// The topics that were listed with an error, and its code.
    pub(crate) errors: BTreeMap<String, i16>,
}

#[derive(Debug, Clone)]
pub(crate) struct SourceTopic {
    /// `None` before Kafka 2.8.
    pub(crate) id: Option<TopicId>,
    pub(crate) is_internal: bool,
    /// Of the partition with the fewest, because one that is being moved has more for a while.
    pub(crate) replicas: usize,
    /// By index. There is at least one.
    pub(crate) partitions: Vec<SourcePartition>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct SourcePartition {
    pub(crate) leader: Option<i32>,
    pub(crate) leader_epoch: Option<LeaderEpoch>,
}

impl SourceCluster {
    /// Whether the broker has said that there is no such topic. A topic that the mirror's user may not
    /// describe has another error.
    pub(crate) fn lacks(&self, topic: &str) -> bool {
        self.errors.get(topic) == Some(&ErrorCode::UnknownTopicOrPartition.code())
    }

    pub(crate) fn denies(&self, topic: &str) -> bool {
        self.errors.get(topic) == Some(&ErrorCode::TopicAuthorizationFailed.code())
    }
}

impl SourceTopic {
    /// Whether this can be the topic that had this id and number of partitions.
    pub(crate) fn continues(&self, id: Option<TopicId>, partitions: usize) -> bool {
        let has_other_id = self.id.zip(id).is_some_and(|(now, before)| now != before);
        !has_other_id && self.partitions.len() >= partitions
    }

    fn read(mut topic: MetadataResponseTopic) -> Result<Self, i16> {
        if topic.error_code != 0 {
            return Err(topic.error_code);
        }
        if topic.partitions.is_empty() {
            return Err(ErrorCode::LeaderNotAvailable.code());
        }
        topic.partitions.sort_by_key(|it| it.partition_index);
        let partitions = topic.partitions.iter().zip(0..).map(|(partition, index)| {
            if partition.partition_index != index || partition.leader_epoch > MAX_LEADER_EPOCH {
                return Err(ErrorCode::UnknownServerError.code());
            }
            Ok(SourcePartition {
                leader: (partition.leader_id >= 0).then_some(partition.leader_id),
                leader_epoch: partition.leader_epoch.try_into().ok(),
            })
        });
        let replicas = topic.partitions.iter().map(|it| it.replica_nodes.len());
        Ok(Self {
            id: TopicId::from_bytes(*topic.topic_id.as_bytes()),
            is_internal: topic.is_internal,
            replicas: replicas.min().unwrap_or_default(),
            partitions: partitions.collect::<Result<_, _>>()?,
        })
    }
}

impl From<MetadataResponse> for SourceCluster {
    fn from(response: MetadataResponse) -> Self {
        let mut brokers: Vec<i32> = response.brokers.iter().map(|it| it.node_id).collect();
        brokers.sort_unstable();
        brokers.dedup();
        brokers.truncate(MAX_BROKERS);
        let mut cluster = Self {
            brokers,
            ..Self::default()
        };
        for topic in response.topics {
            let Some(name) = topic.name.as_ref().map(ToString::to_string) else {
                continue;
            };
            match SourceTopic::read(topic) {
                Ok(topic) => drop(cluster.topics.insert(name, topic)),
                Err(code) => drop(cluster.errors.insert(name, code)),
            }
        }
        cluster
    }
}

#[cfg(test)]
mod tests {
    use chronik_protocol::message;
    use kafka_wire::metadata_response::MetadataResponsePartition;

    use super::*;

    #[test]
    fn a_topic_with_impossible_partitions_is_an_error_and_no_deletion() {
        let topic = |name: &str, partitions: &[(i32, i32)]| {
            let partitions = partitions.iter().map(|&(partition_index, leader_epoch)| {
                message!(MetadataResponsePartition {
                    partition_index,
                    leader_epoch
                })
            });
            message!(MetadataResponseTopic {
                name: Some(name.into()),
                partitions: partitions.collect()
            })
        };
        let cluster = SourceCluster::from(message!(MetadataResponse {
            topics: vec![
                topic("good", &[(1, -1), (0, 7)]),
                topic("gap", &[(0, 0), (2, 0)]),
                topic("overflow", &[(0, i32::MAX)]),
                topic("empty", &[]),
            ]
        }));
        let epochs = cluster.topics["good"]
            .partitions
            .iter()
            .map(|it| it.leader_epoch);
        assert!(epochs.eq([Some(LeaderEpoch::new(7)), None]));
        assert!(cluster.errors.keys().eq(["empty", "gap", "overflow"]));
        assert!(cluster.errors.keys().all(|name| !cluster.lacks(name)));
    }
}
