//! Finds the replicas and leaders of the partitions that a request names.

use std::sync::Arc;

use chronik_base::ids::{NodeId, PartitionIndex, TopicId, TopicPartition};
use chronik_core::metadata::{Image, ListenerId, PartitionRegistration, Topic};
use chronik_core::stream::Partition;
use chronik_protocol::fields::{CurrentLeader, NodeEndpoint, TopicRef};
use chronik_protocol::{ErrorCode, Uuid};

use crate::Broker;

/// Finds the replica on this node.
pub(crate) fn find_replica(
    broker: &Broker,
    topic: &TopicRef,
    index: i32,
) -> Result<Arc<Partition>, ErrorCode> {
    let replica = match topic {
        TopicRef::Name(name) => broker.partitions.by_name(name, index),
        TopicRef::Id(id) => {
            partition_id(id, index).and_then(|partition| broker.partitions.get(&partition))
        }
    };
    replica.ok_or_else(|| {
        let image = broker.metadata.image();
        match (find_topic(&image, topic), topic) {
            (None, TopicRef::Id(_)) => ErrorCode::UnknownTopicId,
            (topic, _) => missing_replica_error(broker, topic, index),
        }
    })
}

/// Finds the replica on this node.
pub(crate) fn find_replica_by_name(
    broker: &Broker,
    topic: &str,
    index: i32,
) -> Result<Arc<Partition>, ErrorCode> {
    broker.partitions.by_name(topic, index).ok_or_else(|| {
        let image = broker.metadata.image();
        missing_replica_error(broker, image.topic(topic), index)
    })
}

fn partition_id(topic: &Uuid, index: i32) -> Option<TopicPartition> {
    Some(TopicPartition {
        topic: TopicId::from_bytes(topic.to_bytes())?,
        partition: PartitionIndex::try_from(index).ok()?,
    })
}

fn find_topic<'a>(image: &'a Image, topic: &TopicRef) -> Option<&'a Arc<Topic>> {
    match topic {
        TopicRef::Name(name) => image.topic(name),
        TopicRef::Id(id) => image.topic_by_id(TopicId::from_bytes(id.to_bytes())?),
    }
}

/// The error for a partition without a replica on this node. The partition may not exist, the replica
/// may be offline, or only other nodes have replicas.
fn missing_replica_error(broker: &Broker, topic: Option<&Arc<Topic>>, index: i32) -> ErrorCode {
    let Some(topic) = topic.filter(|topic| registration(topic, index).is_some()) else {
        return ErrorCode::UnknownTopicOrPartition;
    };
    let partition = TopicPartition {
        topic: topic.id,
        partition: PartitionIndex::new(index),
    };
    if broker.partitions.is_offline(&partition) {
        ErrorCode::KafkaStorageError
    } else {
        ErrorCode::NotLeaderOrFollower
    }
}

fn registration(topic: &Topic, index: i32) -> Option<&Arc<PartitionRegistration>> {
    topic.partitions.get(usize::try_from(index).ok()?)
}

/// The leader of a partition according to the metadata image (KIP-951). Adds the address of that
/// node to `endpoints`, unless it is there already or the node lacks the listener.
pub(crate) fn current_leader(
    image: &Image,
    listener: &ListenerId,
    topic: &TopicRef,
    index: i32,
    endpoints: &mut Vec<NodeEndpoint>,
) -> CurrentLeader {
    let topic = find_topic(image, topic);
    let Some(registration) = topic.and_then(|topic| registration(topic, index)) else {
        return CurrentLeader {
            leader_id: -1,
            leader_epoch: -1,
        };
    };
    let leader = registration.leader.and_then(|leader| image.node(leader));
    if let Some(node) =
        leader.filter(|node| endpoints.iter().all(|known| known.node_id != node.id.get()))
        && let Some((host, port)) = image.client_address(node, listener)
    {
        endpoints.push(NodeEndpoint {
            node_id: node.id.get(),
            host: host.to_owned(),
            port,
            rack: node.rack.clone(),
        });
    }
    CurrentLeader {
        leader_id: registration.leader.map_or(-1, NodeId::get),
        leader_epoch: registration.leader_epoch.get(),
    }
}
