//! Tests of consumer groups, through their shard. The group is `g`, and topic `t` has 4 partitions.

mod heartbeats;
mod migration;
mod model;
mod offsets;

use std::collections::BTreeSet;

use bytes::BytesMut;
use chronik_base::ids::PartitionIndex;
use chronik_core::metadata::Command;
use chronik_core::metadata::testing::ids;
use chronik_protocol::message;
use kafka_wire::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, consumer_protocol_assignment,
    consumer_protocol_subscription,
};
use kafka_wire_core::{ApiVersion, DecodeLimits};

use super::*;
use crate::group::consumer::{
    ConsumerGroupDescription, ConsumerHeartbeatRequest, ConsumerHeartbeatResponse,
};
use crate::group::records::Assignment;

const CONSUMER_SESSION_TIMEOUT: Duration = Duration::from_secs(45);
const REVOCATION_TIMEOUT: Duration = Duration::from_secs(20);
const MOMENT: Duration = Duration::from_millis(1);
const ALL: &[i32] = &[0, 1, 2, 3];

fn topic_t() -> TopicId {
    Cluster::topic_id(1)
}

fn of_t(partitions: &[i32]) -> Assignment {
    let topic = (topic_t(), partitions.iter().copied().collect());
    (!partitions.is_empty())
        .then_some(topic)
        .into_iter()
        .collect()
}

fn indexes(assignment: Assignment) -> Vec<i32> {
    assignment.into_values().flatten().collect()
}

/// A heartbeat that changes nothing.
fn alive(member: &str, epoch: i32) -> ConsumerHeartbeatRequest {
    ConsumerHeartbeatRequest {
        group: "g".into(),
        member_id: member.into(),
        epoch,
        ..ConsumerHeartbeatRequest::default()
    }
}

/// A heartbeat with all fields.
fn full(member: &str, epoch: i32, owned: &[i32]) -> ConsumerHeartbeatRequest {
    ConsumerHeartbeatRequest {
        rebalance_timeout_ms: Some(REVOCATION_TIMEOUT.as_millis() as i32),
        topics: Some(BTreeSet::from(["t".into()])),
        owned: Some(of_t(owned)),
        ..alive(member, epoch)
    }
}

fn as_static(request: ConsumerHeartbeatRequest) -> ConsumerHeartbeatRequest {
    ConsumerHeartbeatRequest {
        instance_id: Some("i".into()),
        ..request
    }
}

/// The JoinGroup request of a consumer that keeps these partitions.
fn classic_join(member: &str, owned: &[i32]) -> JoinRequest {
    let owned = message!(consumer_protocol_subscription::TopicPartition {
        topic: "t".into(),
        partitions: owned.to_vec()
    });
    let subscription = message!(ConsumerProtocolSubscription {
        topics: vec!["t".into()],
        owned_partitions: vec![owned]
    });
    let mut bytes = BytesMut::new();
    kafka_wire::encode_consumer_protocol_subscription(
        &mut bytes,
        &subscription,
        ApiVersion::new(3),
    )
    .expect("valid");
    JoinRequest {
        protocols: vec![("range".into(), bytes.freeze())],
        ..join("g", member)
    }
}

fn classic_assignment(partitions: &[i32]) -> Bytes {
    let topic = message!(consumer_protocol_assignment::TopicPartition {
        topic: "t".into(),
        partitions: partitions.to_vec()
    });
    let assignment = message!(ConsumerProtocolAssignment {
        assigned_partitions: vec![topic]
    });
    let mut bytes = BytesMut::new();
    kafka_wire::encode_consumer_protocol_assignment(&mut bytes, &assignment, ApiVersion::new(0))
        .expect("valid");
    bytes.freeze()
}

fn synced_partitions(response: SyncResponse) -> Vec<i32> {
    assert_eq!(response.error, ErrorCode::None);
    let (_, assignment) = kafka_wire::decode_consumer_protocol_assignment(
        response.assignment,
        DecodeLimits::default(),
    )
    .expect("valid");
    assignment
        .assigned_partitions
        .into_iter()
        .flat_map(|topic| topic.partitions)
        .collect()
}

impl Harness {
    /// A shard that assigns at once, unless the settings say otherwise.
    fn for_consumers(settings: &[(&'static str, &str)]) -> Self {
        let settings = [&[("group.consumer.assignment.interval.ms", "0")], settings].concat();
        let mut harness = Self::with_settings(GroupOptions::default(), &settings);
        harness.create_topic("t", 1, ALL.len());
        harness
    }

    /// Member `a` has all partitions at epoch 2, and is asked to revoke 2 and 3. Member `b` waits for
    /// them at epoch 3.
    fn revoking() -> Self {
        let mut h = Self::for_consumers(&[]);
        assert_eq!(h.step(full("a", 0, &[])), Ok((2, ALL.to_vec())));
        assert_eq!(h.step(full("b", 0, &[])), Ok((3, vec![])));
        assert_eq!(h.step(alive("a", 2)), Ok((2, vec![0, 1])));
        h
    }

    fn create_topic(&mut self, name: &str, id: u128, partitions: usize) {
        self.cluster
            .create(name, id, &vec![&[0][..]; partitions], 1);
        self.shard.on_new_image(self.cluster.image(), self.now);
    }

    fn change_metadata(&mut self, command: Command) {
        self.cluster.done(command);
        self.shard.on_new_image(self.cluster.image(), self.now);
    }

    fn add_partition(&mut self, index: i32) {
        self.change_metadata(Command::CreatePartitions {
            topic: topic_t(),
            existing: PartitionIndex::new(index),
            assignment: vec![ids(&[0])],
        });
    }

    fn consumer_heartbeat(
        &mut self,
        request: ConsumerHeartbeatRequest,
    ) -> Result<ConsumerHeartbeatResponse, ErrorCode> {
        request
            .validate(1, &self.settings.static_broker_config())
            .and_then(|()| {
                response(
                    self.send_and_flush(|reply| GroupRequest::ConsumerHeartbeat(request, reply)),
                )
            })
            .map_err(|error| error.code)
    }

    /// Sends a heartbeat, and returns the epoch and the partitions of the response.
    fn step(&mut self, request: ConsumerHeartbeatRequest) -> Result<(i32, Vec<i32>), ErrorCode> {
        let response = self.consumer_heartbeat(request)?;
        Ok((
            response.epoch,
            indexes(response.assignment.unwrap_or_default()),
        ))
    }

    fn consumer_group(&mut self) -> Option<ConsumerGroupDescription> {
        response(self.send_and_flush(|reply| GroupRequest::ConsumerDescribe("g".into(), reply)))
            .ok()
    }

    fn type_and_state(&mut self) -> Option<(GroupType, &'static str)> {
        let mut listed = response(self.send(GroupRequest::List));
        listed.pop().map(|group| (group.group_type, group.state))
    }

    fn commit_partition(
        &mut self,
        member: &str,
        epoch: i32,
        partition: i32,
    ) -> Result<(), ErrorCode> {
        let mut request = commit("g", epoch, member, "t", 7, self.now);
        request.supports_member_epoch = true;
        request.offsets[0].0.partition = partition;
        request.offsets[0].1.topic_id = Some(topic_t());
        response(self.send_and_flush(|reply| GroupRequest::CommitOffsets(request, reply)))
    }

    /// Removes records that have a later one with the same key, if `removes` says so.
    fn compact_log(&mut self, mut removes: impl FnMut() -> bool) {
        let mut later_keys = BTreeSet::new();
        self.log.reverse();
        self.log
            .retain(|record| later_keys.insert(record.key()) || !removes());
        self.log.reverse();
    }
}
