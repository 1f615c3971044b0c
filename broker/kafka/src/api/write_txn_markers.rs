//! WriteTxnMarkers (KIP-98, KIP-664): ends a transaction in partitions that this node leads.
//! Administrators abort hanging transactions with it. The coordinators use gRPC instead.

use chronik_base::record::{TransactionResult, TransactionVersion};
use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_coordinator::runtime::TransactionMarker;
use chronik_coordinator::transaction::{ClaimedProducer, MarkerTarget};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_wire::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_wire::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use crate::common::replica_lookup::find_replica_by_name;
use crate::{Broker, RequestContext};

/// Responds once the markers are committed.
pub async fn handle(
    context: &RequestContext,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let access = context.access();
    let allowed = if access.allows(AclOperation::Alter, Resource::Cluster) {
        Ok(())
    } else {
        access.authorize_cluster(AclOperation::ClusterAction)
    };
    let mut markers = Vec::new();
    for marker in request.markers.iter().filter(|it| !it.topics.is_empty()) {
        let mut topics = Vec::new();
        for topic in &marker.topics {
            topics.push(write_topic(&context.broker, allowed, marker, topic).await);
        }
        markers.push(message!(WritableTxnMarkerResult {
            producer_id: marker.producer_id,
            topics
        }));
    }
    message!(WriteTxnMarkersResponse { markers })
}

async fn write_topic(
    broker: &Broker,
    allowed: Result<(), ErrorCode>,
    marker: &WritableTxnMarker,
    topic: &WritableTxnMarkerTopic,
) -> WritableTxnMarkerTopicResult {
    let mut partitions = Vec::new();
    for &partition_index in &topic.partition_indexes {
        let (Ok(error) | Err(error)) = match allowed {
            Ok(()) => write(broker, marker, &topic.name, partition_index).await,
            Err(error) => Err(error),
        };
        partitions.push(message!(WritableTxnMarkerPartitionResult {
            partition_index,
            error_code: error.code()
        }));
    }
    message!(WritableTxnMarkerTopicResult {
        name: topic.name.clone(),
        partitions
    })
}

/// Returns the error code of the append, or the reason why there was none.
async fn write(
    broker: &Broker,
    marker: &WritableTxnMarker,
    topic: &str,
    index: i32,
) -> Result<ErrorCode, ErrorCode> {
    let partition = find_replica_by_name(broker, topic, index)?;
    let target = MarkerTarget {
        id: partition.id(),
        leader_epoch: partition
            .led_epoch()
            .ok_or(ErrorCode::NotLeaderOrFollower)?,
    };
    let producer = ClaimedProducer {
        id: marker.producer_id,
        epoch: marker.producer_epoch,
    };
    let marker = TransactionMarker {
        producer: producer.valid().ok_or(ErrorCode::InvalidRequest)?,
        result: TransactionResult::from_is_commit(marker.transaction_result),
        coordinator_epoch: marker.coordinator_epoch,
        version: TransactionVersion::from_level(marker.transaction_version.into()),
    };
    Ok(broker.transactions.append_markers(marker, &[target]).await[0])
}
