//! DescribeProducers (KIP-664): the producers that a replica knows, with their open transactions.
//! Followers answer too.

use std::collections::HashSet;

use chronik_base::ids::{Offset, TopicPartition};
use chronik_base::security::acl::AclOperation;
use chronik_protocol::message;
use kafka_wire::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use kafka_wire::{DescribeProducersRequest, DescribeProducersResponse};

use crate::RequestContext;
use crate::authorization::denial;
use crate::common::errors::{ApiError, error_fields};
use crate::common::replica_lookup::find_replica_by_name;
use crate::common::topics::check_name;

pub async fn handle(
    context: &RequestContext,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let mut described = HashSet::new();
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partition_indexes.iter().filter_map(|index| {
            let ((error_code, error_message), active_producers) =
                match describe(context, &topic.name, *index, &mut described) {
                    Ok(producers) => (error_fields(&Ok(())), producers?),
                    Err(error) => (error_fields(&Err(error)), Vec::new()),
                };
            Some(message!(PartitionResponse {
                partition_index: *index,
                error_code,
                error_message,
                active_producers,
            }))
        });
        message!(TopicResponse {
            name: topic.name.clone(),
            partitions: partitions.collect()
        })
    });
    message!(DescribeProducersResponse {
        topics: topics.collect()
    })
}

/// `None` if the partition was described before. Otherwise a short request could ask for a huge
/// response.
fn describe(
    context: &RequestContext,
    topic: &str,
    index: i32,
    described: &mut HashSet<TopicPartition>,
) -> Result<Option<Vec<ProducerState>>, ApiError> {
    check_name(topic)?;
    context
        .access()
        .authorize_topic(AclOperation::Read, topic)
        .map_err(denial)?;
    let partition = find_replica_by_name(&context.broker, topic, index)
        .map_err(|code| ApiError::new(code, "This node does not have the partition."))?;
    if !described.insert(partition.id()) {
        return Ok(None);
    }
    let producers = partition.log().producers().into_iter().map(|state| {
        message!(ProducerState {
            producer_id: state.producer_id.get(),
            producer_epoch: i32::from(state.epoch.get()),
            last_sequence: state.last_sequence,
            last_timestamp: state.last_timestamp_ms,
            coordinator_epoch: state.coordinator_epoch,
            current_txn_start_offset: state.transaction_start.map_or(-1, Offset::get),
        })
    });
    Ok(Some(producers.collect()))
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::{ProducerEpoch, ProducerId};
    use chronik_base::record::{BatchBuilder, Compression};
    use chronik_core::stream::{Acks, testing};
    use chronik_protocol::{ErrorCode, StrBytes};
    use kafka_wire::describe_producers_request::TopicRequest;

    use super::*;
    use crate::testing::TestBroker;

    #[tokio::test]
    async fn each_partition_is_described_once_or_has_an_error() {
        let broker = TestBroker::start();
        let batch = BatchBuilder::new(Compression::None)
            .idempotent(ProducerId::new(7), ProducerEpoch::new(2), 0)
            .record(1000, None, None)
            .record(1000, None, None);
        testing::append(&broker.node.partition("t"), batch.build(), Acks::Leader)
            .expect("appended");
        let topics = [("t", vec![0, 0, 9]), ("u", vec![0]), ("a/b", vec![0])].map(
            |(name, partition_indexes)| {
                message!(TopicRequest {
                    name: StrBytes::from(name),
                    partition_indexes
                })
            },
        );
        let request = message!(DescribeProducersRequest {
            topics: topics.to_vec()
        });
        let response = handle(&broker.context::<DescribeProducersRequest>(0), request).await;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        assert!(
            partitions
                .clone()
                .all(|it| it.error_message.is_some() == (it.error_code != 0))
        );
        let errors: Vec<i16> = partitions.map(|it| it.error_code).collect();
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        assert_eq!(
            errors,
            [0, unknown, unknown, ErrorCode::InvalidTopicException.code()]
        );
        let expected = message!(ProducerState {
            producer_id: 7,
            producer_epoch: 2,
            last_sequence: 1,
            last_timestamp: 1000,
            coordinator_epoch: -1,
            current_txn_start_offset: -1,
        });
        assert_eq!(
            response.topics[0].partitions[0].active_producers,
            [expected]
        );
    }
}
