//! Membership in a consumer group with the classic protocol: join, sync, heartbeat, commit, leave.
//! In Apache Kafka this is the `ConsumerCoordinator`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::consumer_protocol_assignment::TopicPartition as AssignedTopic;
use kafka_wire::join_group_request::JoinGroupRequestProtocol;
use kafka_wire::leave_group_request::MemberIdentity;
use kafka_wire::sync_group_request::SyncGroupRequestAssignment;
use kafka_wire::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest, decode_consumer_protocol_assignment,
    decode_consumer_protocol_subscription, encode_consumer_protocol_assignment,
    encode_consumer_protocol_subscription,
};
use kafka_wire_core::{ApiVersion, DecodeLimits, StrBytes};

use super::assignor::{Assignment, assign_ranges};
use super::error::check;
use super::offsets::Positions;
use super::retry::{RETRY_PAUSE, retry};
use super::{ClientError, NetworkClient, admin};

/// The group removes a member that sends no heartbeat for this time.
const SESSION_TIMEOUT_MS: i32 = 10_000;
/// How long members may take to join again in a rebalance.
const REBALANCE_TIMEOUT_MS: i32 = 30_000;
/// How often to call `GroupMember::heartbeat`.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
/// The version of subscriptions and assignments. It is the oldest, which every member understands.
const CONSUMER_PROTOCOL_VERSION: ApiVersion = ApiVersion::new(0);
const ASSIGNOR: &str = "range";

/// A member of a group. It subscribes to a fixed list of topics.
pub struct GroupMember {
    client: Arc<NetworkClient>,
    group: String,
    topics: Vec<String>,
    /// Empty until the group has assigned an id.
    member_id: StrBytes,
    generation: i32,
}

impl GroupMember {
    /// Creates a member that has not joined yet.
    pub fn new(client: Arc<NetworkClient>, group: &str, topics: Vec<String>) -> Self {
        Self {
            client,
            group: group.to_owned(),
            topics,
            member_id: StrBytes::default(),
            generation: -1,
        }
    }

    /// Joins the group, or joins it again in a rebalance. Returns this member's partitions.
    pub async fn join(&mut self) -> Result<Assignment, ClientError> {
        loop {
            match self.join_once().await {
                Ok(assignment) => return Ok(assignment),
                Err(why) if why.is(ErrorCode::UnknownMemberId) => {
                    self.member_id = StrBytes::default();
                }
                Err(why) if is_rebalance(&why) || why.is_retriable() => {
                    self.client.record_retry(&why);
                }
                Err(why) => {
                    return Err(why.needs(AclOperation::Read, ResourceType::Group, &self.group));
                }
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn join_once(&mut self) -> Result<Assignment, ClientError> {
        let mut metadata = BytesMut::new();
        let subscription = message!(ConsumerProtocolSubscription {
            topics: self
                .topics
                .iter()
                .map(|it| StrBytes::from(it.as_str()))
                .collect()
        });
        encode_consumer_protocol_subscription(&mut metadata, &subscription, CONSUMER_PROTOCOL_VERSION)
            .expect("a subscription is encodable, because the names of its topics were accepted by the broker");
        let protocol = message!(JoinGroupRequestProtocol {
            name: StrBytes::from(ASSIGNOR),
            metadata: metadata.freeze()
        });
        let mut request = message!(JoinGroupRequest {
            group_id: StrBytes::from(self.group.as_str()),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            member_id: self.member_id.clone(),
            protocol_type: StrBytes::from("consumer"),
            protocols: vec![protocol],
        });
        let coordinator = self.client.coordinator(&self.group).await?;
        let mut joined = coordinator.send(&request).await?;
        if joined.error_code == ErrorCode::MemberIdRequired.code() {
            // The id is stored before the next await. If this future is dropped, the member can
            // still leave, or join again, with the same id.
            self.member_id = joined.member_id;
            request.member_id = self.member_id.clone();
            joined = coordinator.send(&request).await?;
        }
        check(
            || format!("join group {}", self.group),
            joined.error_code,
            None,
        )?;
        self.member_id = joined.member_id.clone();
        self.generation = joined.generation_id;
        self.sync(joined).await
    }

    async fn sync(&self, joined: JoinGroupResponse) -> Result<Assignment, ClientError> {
        let is_leader = joined.leader == joined.member_id && !joined.skip_assignment;
        let assignments = if is_leader {
            self.assign(&joined).await?
        } else {
            Vec::new()
        };
        let request = message!(SyncGroupRequest {
            group_id: StrBytes::from(self.group.as_str()),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            protocol_type: Some(StrBytes::from("consumer")),
            protocol_name: Some(StrBytes::from(ASSIGNOR)),
            assignments,
        });
        let response = self
            .client
            .coordinator(&self.group)
            .await?
            .send(&request)
            .await?;
        check(
            || format!("join group {}", self.group),
            response.error_code,
            None,
        )?;
        Ok(decode_assignment(response.assignment))
    }

    /// Assigns partitions to all members, as the group's leader.
    async fn assign(
        &self,
        joined: &JoinGroupResponse,
    ) -> Result<Vec<SyncGroupRequestAssignment>, ClientError> {
        let subscriptions: BTreeMap<String, Vec<String>> = joined
            .members
            .iter()
            .map(|member| {
                (
                    member.member_id.as_str().to_owned(),
                    decode_subscription(member.metadata.clone()),
                )
            })
            .collect();
        let mut partition_counts = BTreeMap::new();
        for topic in subscriptions.values().flatten() {
            if !partition_counts.contains_key(topic) {
                let count = self.partition_count(topic).await?;
                partition_counts.insert(topic.clone(), count);
            }
        }
        let assigned = assign_ranges(&subscriptions, &partition_counts);
        Ok(assigned
            .into_iter()
            .map(|(member, topics)| encode_assignment(&member, topics))
            .collect())
    }

    /// The number of partitions of a topic. It is 0 if the topic does not exist and only other
    /// members subscribe to it. Like Kafka's consumers, a leader assigns the other topics then.
    async fn partition_count(&self, topic: &str) -> Result<i32, ClientError> {
        retry(&self.client, || async {
            match self.client.topic(topic).await {
                Err(why)
                    if !self.topics.iter().any(|it| it == topic)
                        && why.is(ErrorCode::UnknownTopicOrPartition) =>
                {
                    Ok(0)
                }
                found => Ok(found?.partitions.len() as i32),
            }
        })
        .await
    }

    /// Sends a heartbeat. Returns `false` if the member must join again.
    pub async fn heartbeat(&self) -> Result<bool, ClientError> {
        let request = message!(HeartbeatRequest {
            group_id: StrBytes::from(self.group.as_str()),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
        });
        let attempt = async {
            let coordinator = self.client.coordinator(&self.group).await?;
            let response = coordinator.send(&request).await?;
            check(
                || format!("heartbeat to group {}", self.group),
                response.error_code,
                None,
            )
        };
        match attempt.await {
            Ok(()) => Ok(true),
            Err(why) if is_rebalance(&why) || why.is(ErrorCode::UnknownMemberId) => Ok(false),
            // The next heartbeat is the retry. After an outage that lasted longer than the session, the
            // group answers it with an unknown member id.
            Err(why) if why.is_retriable() => Ok(true),
            Err(why) => Err(why),
        }
    }

    /// The group's committed offsets of these partitions. Partitions without one are missing.
    pub async fn committed(&self, assignment: &Assignment) -> Result<Positions, ClientError> {
        retry(&self.client, || {
            admin::committed_positions(&self.client, &self.group, Some(assignment))
        })
        .await
    }

    /// Commits offsets. Returns `false` if the group is rebalancing, because the partitions may
    /// belong to other members then.
    pub async fn commit(&self, offsets: &Positions) -> Result<bool, ClientError> {
        if offsets.is_empty() {
            return Ok(true);
        }
        let member = Some((self.generation, self.member_id.clone()));
        match retry(&self.client, || {
            admin::commit_offsets(&self.client, &self.group, member.clone(), offsets)
        })
        .await
        {
            Ok(()) => Ok(true),
            Err(why) if is_rebalance(&why) || why.is(ErrorCode::UnknownMemberId) => Ok(false),
            Err(why) => Err(why),
        }
    }

    /// Leaves the group, so that the other members need not wait for the session timeout. Does
    /// nothing if the group has not assigned an id yet.
    pub async fn leave(&self) -> Result<(), ClientError> {
        if self.member_id.is_empty() {
            return Ok(());
        }
        let request = message!(LeaveGroupRequest {
            group_id: StrBytes::from(self.group.as_str()),
            members: vec![message!(MemberIdentity {
                member_id: self.member_id.clone()
            })],
        });
        retry(&self.client, || async {
            let coordinator = self.client.coordinator(&self.group).await?;
            let response = coordinator.send(&request).await?;
            check(
                || format!("leave group {}", self.group),
                response.error_code,
                None,
            )
        })
        .await
    }
}

fn is_rebalance(why: &ClientError) -> bool {
    [ErrorCode::RebalanceInProgress, ErrorCode::IllegalGeneration]
        .iter()
        .any(|code| why.is(*code))
}

/// Decodes the topics of a subscription. Like other clients, this treats a malformed subscription
/// as an empty one.
fn decode_subscription(metadata: Bytes) -> Vec<String> {
    let subscription = decode_consumer_protocol_subscription(metadata, DecodeLimits::default());
    subscription.map_or_else(
        |_| Vec::new(),
        |(_, subscription)| {
            subscription
                .topics
                .into_iter()
                .map(StrBytes::into_string)
                .collect()
        },
    )
}

/// Decodes a member's partitions. An empty or malformed assignment has none.
pub fn decode_assignment(assignment: Bytes) -> Assignment {
    let decoded = decode_consumer_protocol_assignment(assignment, DecodeLimits::default());
    let topics = decoded.map_or_else(
        |_| Vec::new(),
        |(_, assignment)| assignment.assigned_partitions,
    );
    topics
        .into_iter()
        .map(|topic| (topic.topic.into_string(), topic.partitions))
        .collect()
}

pub fn encode_assignment(member: &str, topics: Assignment) -> SyncGroupRequestAssignment {
    let topic = |(name, partitions)| {
        message!(AssignedTopic {
            topic: StrBytes::from(String::as_str(&name)),
            partitions
        })
    };
    let assigned = message!(ConsumerProtocolAssignment {
        assigned_partitions: topics.into_iter().map(topic).collect::<Vec<_>>()
    });
    let mut assignment = BytesMut::new();
    encode_consumer_protocol_assignment(&mut assignment, &assigned, CONSUMER_PROTOCOL_VERSION)
        .expect("an assignment is encodable, because its topics are names that the broker gave");
    message!(SyncGroupRequestAssignment {
        member_id: StrBytes::from(member),
        assignment: assignment.freeze()
    })
}

#[cfg(test)]
mod tests {
    use kafka_wire::join_group_response::JoinGroupResponseMember;
    use kafka_wire::metadata_response::MetadataResponseTopic;
    use kafka_wire::{MetadataRequest, MetadataResponse};

    use super::super::mock_broker::{MockBroker, MockRequest, Reaction};
    use super::*;

    /// Responds to a Metadata request for one topic, which does not exist.
    fn respond_without_topic(request: &MockRequest) -> Reaction {
        let topic = message!(MetadataResponseTopic {
            error_code: ErrorCode::UnknownTopicOrPartition.code()
        });
        let topics = vec![topic];
        request.respond::<MetadataRequest>(&message!(MetadataResponse { topics }))
    }

    #[tokio::test]
    async fn a_deleted_topic_of_another_member_does_not_keep_the_group_from_its_partitions() {
        let broker = MockBroker::start(respond_without_topic).await;
        let client = NetworkClient::connect(&broker.address()).await;
        let client = client.expect("the mock broker accepts connections");
        let leader = GroupMember::new(client, "g", vec!["t".to_owned()]);
        let member = message!(JoinGroupResponseMember {
            member_id: StrBytes::from("other"),
            // Version 0, and one topic, `gone`.
            metadata: Bytes::from_static(b"\0\0\0\0\0\x01\0\x04gone\xff\xff\xff\xff"),
        });
        let joined = message!(JoinGroupResponse {
            members: vec![member]
        });
        let assignments = leader
            .assign(&joined)
            .await
            .expect("there is an assignment");
        assert_eq!(assignments.len(), 1);
        let assigned = decode_assignment(assignments[0].assignment.clone());
        assert!(assigned.is_empty(), "{assigned:?}");
    }

    /// Otherwise `consume --group` would end in an outage that `consume` survives.
    #[tokio::test(start_paused = true)]
    async fn a_heartbeat_that_no_broker_answers_is_repeated_later() {
        let member = GroupMember::new(NetworkClient::unconnected(), "g", vec!["t".to_owned()]);
        let is_member = member.heartbeat().await.expect("an outage is no error");
        assert!(is_member);
    }
}
