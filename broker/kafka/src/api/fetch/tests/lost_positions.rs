//! Consumers whose positions are out of range.

use chronik_protocol::message;
use kafka_wire::ListOffsetsRequest;
use kafka_wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use super::*;
use crate::api::list_offsets;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// A connection of a client.
struct Consumer(RequestContext);

impl Consumer {
    fn new(broker: &TestBroker, client_id: &str) -> Self {
        let mut context = broker.context::<kafka_wire::FetchRequest>(11);
        context.client_id = client_id.into();
        Self(context)
    }

    async fn fetch(&self, offset: i64) -> ErrorCode {
        let response = handle(&self.0, request(0, vec![partition("t", 0, offset)])).await;
        response.partitions[0].1.error
    }

    async fn look_up(&self, timestamp: i64) -> i64 {
        let partitions = vec![message!(ListOffsetsPartition {
            current_leader_epoch: -1,
            timestamp
        })];
        let request = message!(ListOffsetsRequest {
            replica_id: -1,
            topics: vec![message!(ListOffsetsTopic {
                name: "t".into(),
                partitions
            })]
        });
        list_offsets::handle(&self.0, request).await.topics[0].partitions[0].offset
    }
}

fn replica(broker: &TestBroker) -> Arc<Partition> {
    let replica = broker.node.partitions.by_name("t", 0);
    replica.expect("it was created")
}

/// Has the offsets 3 to 5.
fn with_deleted_records() -> TestBroker {
    let broker = with_data(1);
    let deleted = replica(&broker).delete_records(Offset::new(3));
    deleted.expect("it leads");
    broker
}

#[tokio::test]
async fn a_reset_to_the_latest_offset_continues_at_the_first_record_that_is_left() {
    let broker = with_deleted_records();
    let (consumer, other) = (Consumer::new(&broker, "a"), Consumer::new(&broker, "b"));
    assert_eq!(consumer.fetch(1).await, ErrorCode::OffsetOutOfRange);
    assert_eq!(other.look_up(LATEST).await, 6);
    assert_eq!(consumer.look_up(LATEST).await, 3);
    assert_eq!(consumer.look_up(LATEST).await, 6, "only the reset");
}

#[tokio::test]
async fn lookups_on_another_connection_get_the_reset_until_the_consumer_fetches() {
    let broker = with_deleted_records();
    let [one, other, lookups] = [(); 3].map(|()| Consumer::new(&broker, "kafkajs"));
    one.fetch(1).await;
    other.fetch(2).await;
    for consumer in [&one, &other] {
        for _ in 0..2 {
            assert_eq!(lookups.look_up(LATEST).await, 3);
        }
        assert_eq!(consumer.fetch(3).await, ErrorCode::None);
    }
    assert_eq!(lookups.look_up(LATEST).await, 6);
}

#[tokio::test]
async fn instances_of_librdkafka_are_told_apart_by_their_connections() {
    let broker = with_deleted_records();
    let [one, other] = [(); 2].map(|()| Consumer::new(&broker, "rdkafka"));
    (one.0.session.is_librdkafka).store(true, std::sync::atomic::Ordering::Relaxed);
    one.fetch(1).await;
    assert_eq!(other.look_up(LATEST).await, 6);
    assert_eq!(one.look_up(LATEST).await, 3);
}

#[tokio::test]
async fn a_consumer_that_finds_a_position_by_itself_gets_the_latest_offset() {
    let broker = with_deleted_records();
    let consumer = Consumer::new(&broker, "a");
    consumer.fetch(1).await;
    assert_eq!(consumer.look_up(EARLIEST).await, 3);
    assert_eq!(consumer.look_up(LATEST).await, 6);
    consumer.fetch(1).await;
    assert_eq!(consumer.fetch(4).await, ErrorCode::None);
    assert_eq!(consumer.look_up(LATEST).await, 6);
    assert_eq!(consumer.fetch(999).await, ErrorCode::OffsetOutOfRange);
    assert_eq!(
        consumer.look_up(LATEST).await,
        6,
        "it has sought past the end"
    );
}

#[tokio::test]
async fn a_consumer_beyond_the_end_of_a_new_topic_continues_at_its_start() {
    let broker = with_data(1);
    broker.delete_topic(replica(&broker).id().topic);
    broker.node.create("t", 1);
    append(&broker, "t", 0, 3);
    broker.node.flush();
    let consumer = Consumer::new(&broker, "a");
    assert_eq!(consumer.fetch(6).await, ErrorCode::OffsetOutOfRange);
    assert_eq!(consumer.look_up(LATEST).await, 0);
}

#[tokio::test]
async fn only_the_leader_says_that_an_offset_is_out_of_range() {
    for leader in [None, Some(chronik_base::ids::NodeId::new(1))] {
        let broker = with_deleted_records();
        let mut registration = registration(1, &[0, 1], &[1]);
        registration.leader = leader;
        chronik_core::stream::testing::follow(&replica(&broker), &registration);
        let consumer = Consumer::new(&broker, "a");
        assert_eq!(consumer.fetch(3).await, ErrorCode::None);
        for offset in [1, 7] {
            assert_eq!(consumer.fetch(offset).await, ErrorCode::NotLeaderOrFollower);
        }
    }
}
