//! Test doubles for both ends of links.

mod followers;
mod leaders;
mod network;

use bytes::Bytes;
use chronik_base::ids::{
    BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, TopicPartition,
};
pub(crate) use followers::{FakeFollowers, FollowerLog};
pub(crate) use leaders::{FakeLeaders, LeaderEvent};
pub(crate) use network::MemoryNetwork;
use uuid::Uuid;

use super::frame::{BrokerIdentity, PartitionSession};
use super::handshake::{BrokerRegistration, BrokerRegistry};
use crate::stream::replication::{LedPartition, ReplicatedBatch, SessionId};

pub(crate) const CLUSTER: &str = "test-cluster";
/// The epoch of all partitions here.
const LEADER_EPOCH: LeaderEpoch = LeaderEpoch::new(3);

/// A broker whose directory id is its node id.
pub(crate) fn identity(node: i32, epoch: i64) -> BrokerIdentity {
    BrokerIdentity {
        node: NodeId::new(node),
        directory: Uuid::from_u128(node as u128),
        epoch: BrokerEpoch::new(epoch),
    }
}

/// A registry of these brokers, without addresses.
pub(crate) fn registry(brokers: &[BrokerIdentity]) -> BrokerRegistry {
    let registration = |broker: &BrokerIdentity| BrokerRegistration {
        directory: broker.directory,
        epoch: broker.epoch,
        wal_address: None,
    };
    brokers
        .iter()
        .map(|broker| (broker.node, registration(broker)))
        .collect()
}

/// A partition of the only topic.
pub(crate) fn partition(index: i32) -> TopicPartition {
    let topic = TopicId::from_uuid(Uuid::from_u128(0x70)).expect("it is not nil");
    TopicPartition {
        topic,
        partition: PartitionIndex::new(index),
    }
}

pub(crate) fn led_partition(index: i32) -> LedPartition {
    LedPartition {
        partition: partition(index),
        epoch: LEADER_EPOCH,
    }
}

pub(crate) fn session(index: i32, number: u64) -> PartitionSession {
    PartitionSession {
        partition: partition(index),
        id: SessionId {
            epoch: LEADER_EPOCH,
            number,
        },
    }
}

/// A record batch that directly follows the one before.
pub(crate) fn batch(base: i64, end: i64) -> ReplicatedBatch {
    let bytes = Bytes::from(format!("records {base} to {end}"));
    ReplicatedBatch {
        previous: Offset::new(base),
        base: Offset::new(base),
        end: Offset::new(end),
        bytes,
    }
}

/// A batch of one record.
pub(crate) fn large_batch(base: i64, bytes: usize) -> ReplicatedBatch {
    ReplicatedBatch {
        bytes: vec![base as u8; bytes].into(),
        ..batch(base, base + 1)
    }
}
