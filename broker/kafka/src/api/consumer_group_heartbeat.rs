//! ConsumerGroupHeartbeat (KIP-848, KIP-1082): a member joins a consumer group, stays in it or
//! leaves it, and gets its partitions.

use chronik_base::ids::TopicId;
use chronik_base::security::acl::AclOperation;
use chronik_coordinator::group::{
    self, ConsumerHeartbeatRequest, ConsumerHeartbeatResponse, GroupError, GroupRequest, GroupType,
};
use chronik_core::metadata::Feature;
use chronik_protocol::message;
use chronik_protocol::{StrBytes, Uuid};
use kafka_wire::consumer_group_heartbeat_request::TopicPartitions as OwnedPartitions;
use kafka_wire::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_wire::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use crate::RequestContext;
use crate::common::group_requests::{
    check_enabled, client_host, client_id, owned, owned_option, wire, wire_error,
};

/// Stands for a rebalance timeout that has not changed.
const SAME_TIMEOUT: i32 = -1;

/// Responds once the state of the group that the response shows is committed.
pub async fn handle(
    context: &RequestContext,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    match heartbeat(context, &request).await {
        Ok(response) => message!(ConsumerGroupHeartbeatResponse {
            member_id: Some(wire(&response.member_id)),
            member_epoch: response.epoch,
            heartbeat_interval_ms: response.heartbeat_interval_ms,
            assignment: response.assignment.map(wire_assignment),
        }),
        Err(error) => {
            let (error_code, error_message) = wire_error(error);
            message!(ConsumerGroupHeartbeatResponse {
                error_code,
                error_message
            })
        }
    }
}

async fn heartbeat(
    context: &RequestContext,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerHeartbeatResponse, GroupError> {
    let broker = &context.broker;
    check_enabled(broker, GroupType::Consumer, Feature::Group)?;
    let access = context.access();
    access.authorize_group(AclOperation::Read, &request.group_id)?;
    let names = request.subscribed_topic_names.iter().flatten();
    access.authorize_topics(AclOperation::Describe, names.map(StrBytes::as_str))?;
    let topics = request.subscribed_topic_names.as_ref();
    let heartbeat = ConsumerHeartbeatRequest {
        group: owned(&request.group_id),
        member_id: owned(&request.member_id),
        epoch: request.member_epoch,
        instance_id: owned_option(request.instance_id.as_ref()),
        rack_id: owned_option(request.rack_id.as_ref()),
        client_id: client_id(&context.client_id),
        client_host: client_host(context.session.peer.ip()),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|ms| *ms != SAME_TIMEOUT),
        topics: topics.map(|names| names.iter().map(owned).collect()),
        regex: owned_option(request.subscribed_topic_regex.as_ref()),
        topic_filter: access.topic_filter(),
        assignor: owned_option(request.server_assignor.as_ref()),
        owned: request.topic_partitions.as_deref().map(owned_partitions),
    };
    heartbeat.validate(
        context.version,
        &broker.settings.broker(&broker.metadata.image()),
    )?;
    let heartbeat =
        |reply| GroupRequest::ConsumerHeartbeat(heartbeat, reply).limited(context.client());
    broker
        .groups
        .request_with_timeout(&request.group_id, heartbeat)
        .await?
}

fn owned_partitions(topics: &[OwnedPartitions]) -> group::Assignment {
    let mut owned = group::Assignment::new();
    for topic in topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        if let Some(id) = TopicId::from_bytes(topic.topic_id.to_bytes()) {
            owned.entry(id).or_default().extend(&topic.partitions);
        }
    }
    owned
}

fn wire_assignment(assignment: group::Assignment) -> Assignment {
    let topics = assignment.into_iter().map(|(id, partitions)| {
        message!(TopicPartitions {
            topic_id: Uuid::from_bytes(id.to_bytes()),
            partitions: partitions.into_iter().collect()
        })
    });
    message!(Assignment {
        topic_partitions: topics.collect()
    })
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::testing::downgrade;
    use chronik_protocol::ErrorCode;

    use super::*;
    use crate::testing::TestBroker;

    async fn error_for_empty_request(context: &RequestContext) -> i16 {
        handle(context, ConsumerGroupHeartbeatRequest::default())
            .await
            .error_code
    }

    #[tokio::test]
    async fn the_feature_and_the_setting_each_disable_the_protocol() {
        let unsupported = ErrorCode::UnsupportedVersion.code();
        let broker = TestBroker::start();
        let context = broker.context::<ConsumerGroupHeartbeatRequest>(1);
        assert_eq!(
            error_for_empty_request(&context).await,
            ErrorCode::InvalidRequest.code()
        );
        context
            .broker
            .metadata
            .propose(downgrade(Feature::Group, 0))
            .await
            .expect("committed");
        assert_eq!(error_for_empty_request(&context).await, unsupported);

        let broker = TestBroker::with(&[("group.coordinator.rebalance.protocols", "classic")]);
        let context = broker.context::<ConsumerGroupHeartbeatRequest>(1);
        assert_eq!(error_for_empty_request(&context).await, unsupported);
    }
}
