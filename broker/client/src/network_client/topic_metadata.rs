//! The topics of a Metadata response.

use kafka_wire::metadata_response::MetadataResponseTopic;
use kafka_wire_core::{StrBytes, Uuid};

/// A partition in a Metadata response.
#[derive(Debug, Clone)]
pub struct PartitionMetadata {
    pub index: i32,
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    /// The preferred leader is first.
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
}

/// A topic in a Metadata response.
#[derive(Debug, Clone)]
pub struct TopicMetadata {
    pub name: String,
    pub id: Uuid,
    /// Whether the broker created the topic for its own use.
    pub internal: bool,
    /// The partitions, ordered by index.
    pub partitions: Vec<PartitionMetadata>,
}

impl From<MetadataResponseTopic> for TopicMetadata {
    fn from(topic: MetadataResponseTopic) -> Self {
        let mut partitions: Vec<_> = topic
            .partitions
            .into_iter()
            .map(|partition| PartitionMetadata {
                index: partition.partition_index,
                leader: (partition.leader_id >= 0).then_some(partition.leader_id),
                leader_epoch: partition.leader_epoch,
                replicas: partition.replica_nodes,
                isr: partition.isr_nodes,
            })
            .collect();
        partitions.sort_by_key(|partition| partition.index);
        Self {
            name: topic.name.map_or_default(StrBytes::into_string),
            id: topic.topic_id,
            internal: topic.is_internal,
            partitions,
        }
    }
}
