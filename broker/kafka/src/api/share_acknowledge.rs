//! ShareAcknowledge: a member of a share group acknowledges records, or closes its share session.

use chronik_protocol::message;
use chronik_protocol::share_fetch::TopicIdPartition;
use chronik_protocol::{ErrorCode, StrBytes, Uuid};
use kafka_wire::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use kafka_wire::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};

use crate::RequestContext;
use crate::common::errors::{ApiError, error_fields};
use crate::common::share_requests::{Acknowledgements, ShareMember, read_acknowledgements};
use crate::share_partition::FINAL_EPOCH;

pub async fn handle(
    context: &RequestContext,
    request: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    acknowledge(context, request).await.unwrap_or_else(|error| {
        message!(ShareAcknowledgeResponse {
            error_code: error.code()
        })
    })
}

async fn acknowledge(
    context: &RequestContext,
    request: ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, ErrorCode> {
    let shares = &context.broker.shares;
    let member = ShareMember::new(
        context,
        request.group_id.as_deref(),
        request.member_id.as_deref(),
    )?;
    shares
        .sessions()
        .advance(&member.key, request.share_session_epoch)?;
    let mut acknowledgements = Acknowledgements::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let id = TopicIdPartition {
                topic: topic.topic_id.to_bytes(),
                index: partition.partition_index,
            };
            let batches = (partition.acknowledgement_batches.iter())
                .map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
            acknowledgements.insert(id, read_acknowledgements(batches, request.is_renew_ack));
        }
    }
    let written = member.acknowledge(acknowledgements);
    if request.share_session_epoch == FINAL_EPOCH {
        shares.close_session(&member.key);
    }
    drop(request);
    Ok(response(&member, &written.await))
}

fn response(
    member: &ShareMember<'_>,
    outcomes: &[(TopicIdPartition, Result<(), ApiError>)],
) -> ShareAcknowledgeResponse {
    let mut endpoints = Vec::new();
    let mut partition = |(id, outcome): &(TopicIdPartition, Result<(), ApiError>)| {
        let (error_code, error_message) = error_fields(outcome);
        let leader = (outcome.as_ref().err())
            .and_then(|error| member.new_leader(*id, error, &mut endpoints));
        message!(PartitionData {
            partition_index: id.index,
            error_code,
            error_message,
            current_leader: message!(LeaderIdAndEpoch {
                leader_id: leader.map_or(0, |it| it.leader_id),
                leader_epoch: leader.map_or(0, |it| it.leader_epoch),
            }),
        })
    };
    let topics = outcomes.chunk_by(|one, other| one.0.topic == other.0.topic);
    let responses = topics
        .map(|topic| {
            message!(ShareAcknowledgeTopicResponse {
                topic_id: Uuid::from_bytes(topic[0].0.topic),
                partitions: topic.iter().map(&mut partition).collect(),
            })
        })
        .collect();
    let endpoints = endpoints.iter().map(|node| {
        message!(NodeEndpoint {
            node_id: node.node_id,
            host: node.host.as_str().into(),
            port: node.port.into(),
            rack: node.rack.as_deref().map(StrBytes::from),
        })
    });
    message!(ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: member.lock_timeout_ms(),
        responses,
        node_endpoints: endpoints.collect(),
    })
}
