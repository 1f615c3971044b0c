//! OffsetForLeaderEpoch (KIP-101, KIP-320): returns the end offset of a leader epoch, so that
//! clients can detect that their log diverges from the leader's.

use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_wire::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use kafka_wire::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use crate::RequestContext;
use crate::common::errors::ToErrorCode;
use crate::common::replica_lookup::find_replica_by_name;

pub async fn handle(
    context: &RequestContext,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let access = context.access();
    let is_broker = access.allows(AclOperation::ClusterAction, Resource::Cluster);
    let topics = request.topics.iter().map(|topic| {
        let allowed = if is_broker {
            Ok(())
        } else {
            access.authorize_topic(AclOperation::Describe, &topic.topic)
        };
        let partitions = topic.partitions.iter().map(|requested| {
            let end = allowed.and_then(|()| epoch_end_offset(context, &topic.topic, requested));
            let (error, end) = match end {
                Ok(end) => (ErrorCode::None, end),
                Err(error) => (error, None),
            };
            message!(EpochEndOffset {
                error_code: error.code(),
                partition: requested.partition,
                leader_epoch: end.map_or(-1, |(epoch, _)| epoch.get()),
                end_offset: end.map_or(-1, |(_, end)| end.get()),
            })
        });
        message!(OffsetForLeaderTopicResult {
            topic: topic.topic.clone(),
            partitions: partitions.collect()
        })
    });
    message!(OffsetForLeaderEpochResponse {
        topics: topics.collect()
    })
}

/// Returns the largest epoch in the log up to the requested one, with its end offset. Returns
/// `None` if the requested epoch is newer than the log.
fn epoch_end_offset(
    context: &RequestContext,
    topic: &str,
    requested: &OffsetForLeaderPartition,
) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
    let partition = find_replica_by_name(&context.broker, topic, requested.partition)?;
    partition
        .check_leader(Some(requested.current_leader_epoch))
        .map_err(|error| error.error_code())?;
    let epoch = LeaderEpoch::try_from(requested.leader_epoch).ok();
    Ok(epoch.and_then(|epoch| partition.end_offset_for_epoch(epoch)))
}

#[cfg(test)]
mod tests {
    use chronik_core::stream::Acks;
    use chronik_core::stream::testing::{batch, lead, registration};
    use chronik_protocol::StrBytes;
    use kafka_wire::offset_for_leader_epoch_request::OffsetForLeaderTopic;

    use super::*;
    use crate::testing::TestBroker;

    #[tokio::test]
    async fn the_end_of_the_epoch_at_or_below_the_one_asked_for_is_told() {
        let broker = TestBroker::start();
        let partition = broker.node.partition("t");
        for epoch in [0, 3] {
            lead(&partition, &registration(epoch, &[0], &[0]));
            chronik_core::stream::testing::append(&partition, batch(5), Acks::Leader)
                .expect("it is taken");
        }
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        for (topic, current, requested, found) in [
            ("t", -1, 0, (0, 0, 5)),
            ("t", -1, 2, (0, 0, 5)),
            ("t", 3, 3, (0, 3, 10)),
            ("t", -1, 9, (0, -1, -1)),
            ("t", -1, -1, (0, -1, -1)),
            ("t", 2, 0, (ErrorCode::FencedLeaderEpoch.code(), -1, -1)),
            ("t", 99, 0, (ErrorCode::UnknownLeaderEpoch.code(), -1, -1)),
            ("u", -1, 0, (unknown, -1, -1)),
        ] {
            let partition = message!(OffsetForLeaderPartition {
                partition: 0,
                current_leader_epoch: current,
                leader_epoch: requested
            });
            let topic = message!(OffsetForLeaderTopic {
                topic: StrBytes::from(topic),
                partitions: vec![partition]
            });
            let request = message!(OffsetForLeaderEpochRequest {
                replica_id: -2,
                topics: vec![topic]
            });
            let response = handle(&broker.context::<OffsetForLeaderEpochRequest>(4), request).await;
            let end = &response.topics[0].partitions[0];
            assert_eq!(
                (end.error_code, end.leader_epoch, end.end_offset),
                found,
                "epoch {requested}"
            );
        }
    }
}
