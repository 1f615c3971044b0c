//! Fetch, ListOffsets and OffsetForLeaderEpoch of a mirror partition.

use chronik_protocol::fetch::{FetchPartition, FetchRequest, PartitionData};
use chronik_protocol::fields::TopicRef;
use chronik_protocol::{ErrorCode, StrBytes, message};
use futures::FutureExt as _;
use kafka_wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_wire::{ListOffsetsRequest, OffsetForLeaderEpochRequest};

use super::*;
use crate::api::{fetch, list_offsets, offset_for_leader_epoch};

async fn fetched(broker: &TestBroker, offset: i64, epoch: i32, max_wait_ms: i32) -> PartitionData {
    let request = FetchRequest {
        replica_id: -1,
        max_wait_ms,
        min_bytes: 1,
        max_bytes: 1 << 20,
        read_committed: false,
        session_id: 0,
        session_epoch: -1,
        partitions: vec![FetchPartition {
            topic: TopicRef::Name("t".into()),
            index: 0,
            current_leader_epoch: -1,
            fetch_offset: offset,
            last_fetched_epoch: epoch,
            max_bytes: 1 << 20,
        }],
        forgotten: Vec::new(),
        rack_id: StrBytes::default(),
    };
    let context = broker.context::<kafka_wire::FetchRequest>(12);
    fetch::handle(&context, request)
        .await
        .partitions
        .remove(0)
        .1
}

/// Returns the offset and its epoch.
async fn latest(broker: &TestBroker, replica_id: i32) -> (i64, i32) {
    let partition = message!(ListOffsetsPartition { timestamp: -1 });
    let topic = message!(ListOffsetsTopic {
        name: "t".into(),
        partitions: vec![partition]
    });
    let request = message!(ListOffsetsRequest {
        replica_id,
        topics: vec![topic]
    });
    let response = list_offsets::handle(&broker.context::<ListOffsetsRequest>(7), request).await;
    let found = &response.topics[0].partitions[0];
    assert_eq!(found.error_code, 0);
    (found.offset, found.leader_epoch)
}

async fn epoch_end(broker: &TestBroker, leader_epoch: i32) -> i64 {
    let partition = message!(OffsetForLeaderPartition { leader_epoch });
    let topic = message!(OffsetForLeaderTopic {
        topic: "t".into(),
        partitions: vec![partition]
    });
    let request = message!(OffsetForLeaderEpochRequest {
        topics: vec![topic]
    });
    let context = broker.context::<OffsetForLeaderEpochRequest>(4);
    let response = offset_for_leader_epoch::handle(&context, request).await;
    response.topics[0].partitions[0].end_offset
}

#[tokio::test]
async fn mirror_rule_16_a_reader_that_is_ahead_waits() {
    let broker = start(false);
    copy(&broker, 5);
    for epoch in [-1, 3, 4] {
        let data = fetched(&broker, 8, epoch, 0).await;
        assert_eq!((data.error, data.diverging_epoch), (ErrorCode::None, None));
        assert!(data.records.is_empty());
    }
    assert!(epoch_end(&broker, 3).await >= 8 && epoch_end(&broker, 4).await >= 8);
    let mut waiting = Box::pin(fetched(&broker, 8, 3, 60_000));
    assert!(waiting.as_mut().now_or_never().is_none());
    copy(&broker, 5);
    assert!(!waiting.await.records.is_empty());

    fail_over(&broker);
    assert_eq!(
        fetched(&broker, 20, -1, 0).await.error,
        ErrorCode::OffsetOutOfRange
    );
    assert_eq!(
        fetched(&broker, 20, 3, 0).await.diverging_epoch,
        Some((3, 10))
    );
    assert_eq!(epoch_end(&broker, 3).await, 10);
}

#[tokio::test]
async fn mirror_rule_4_the_end_of_a_mirror_partition_has_the_epoch_of_the_source() {
    let broker = start(false);
    copy(&broker, 5);
    assert_eq!(latest(&broker, -1).await, (5, 3));
}

#[tokio::test]
async fn mirror_rule_21_replica_id_minus_2_gets_the_end_of_the_log() {
    let broker = TestBroker::start();
    let partition = broker.node.partition("t");
    chronik_core::stream::testing::append(&partition, batch(5), chronik_core::stream::Acks::Leader)
        .expect("it is taken");
    assert_eq!(
        (latest(&broker, -1).await.0, latest(&broker, -2).await.0),
        (0, 5)
    );
}
