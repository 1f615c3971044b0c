//! No batch of an idempotent producer overtakes an earlier one.

use chronik_core::stream::testing::{changed, lead_with};

use super::connection::{Connection, NOT_ENOUGH_REPLICAS};
use super::*;

const REFUSED: (i16, i64) = (NOT_ENOUGH_REPLICAS, -1);

fn record(sequence: i32) -> Vec<(i32, Bytes)> {
    let batch = BatchBuilder::new(Compression::None).record(1000, None, None);
    let batch = batch.idempotent(ProducerId::new(1 << 41), ProducerEpoch::FIRST, sequence);
    vec![(0, batch.build())]
}

async fn send(connection: &Connection<'_>, sequence: i32) -> (i16, i64) {
    connection.send_all(record(sequence)).await[0]
}

async fn assert_stored_in_order(connection: &Connection<'_>, sequences: std::ops::Range<i32>) {
    for sequence in sequences {
        assert_eq!(send(connection, sequence).await, (0, sequence.into()));
    }
}

#[tokio::test]
async fn no_batch_overtakes_one_that_is_refused_again_and_again() {
    // The log does not know the producer, and then does.
    for first in [0, 2] {
        let broker = TestBroker::start();
        let (partition, connection) = (broker.node.partition("t"), Connection::to(&broker));
        assert_stored_in_order(&connection, 0..first).await;
        let mut shrunk = registration(1, &[0, 1], &[0]);
        for _ in 0..3 {
            shrunk = changed(shrunk);
            lead_with(&partition, &shrunk, 2);
            assert_eq!(send(&connection, first).await, REFUSED);
            lead_with(&partition, &shrunk, 1);
            assert_eq!(send(&connection, first + 1).await, REFUSED);
            assert_eq!(send(&connection, first + 2).await, REFUSED);
        }
        assert_stored_in_order(&connection, first..first + 3).await;
    }
}

#[tokio::test]
async fn no_batch_overtakes_one_that_came_before_its_topic() {
    let broker = TestBroker::start();
    let connection = Connection::to(&broker);
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(send(&connection, 0).await, (unknown, -1));
    broker.node.create("t", 1);
    assert_eq!(send(&connection, 1).await, REFUSED);
    assert_stored_in_order(&connection, 0..2).await;
}

#[tokio::test]
async fn no_batch_overtakes_one_that_came_before_the_leadership_on_any_connection() {
    let broker = TestBroker::start();
    let partition = broker.node.partition("t");
    let (connection, other) = (Connection::to(&broker), Connection::to(&broker));
    let not_leader = (ErrorCode::NotLeaderOrFollower.code(), -1);
    for epoch in [1, 3] {
        follow(&partition, &registration(epoch, &[0, 1], &[1]));
        assert_eq!(send(&connection, 0).await, not_leader);
        lead(&partition, &registration(epoch + 1, &[0], &[0]));
        assert_eq!(send(&connection, 1).await, not_leader);
        assert_eq!(send(&other, 1).await, REFUSED);
    }
    assert_stored_in_order(&connection, 0..2).await;
}

#[tokio::test]
async fn a_producer_that_the_partition_has_forgotten_goes_on_after_one_retry() {
    let broker = TestBroker::start();
    broker.node.create("t", 1);
    let connection = Connection::to(&broker);
    let response = connection.responses(record(70)).await.remove(0);
    let message = response.error_message.expect("it names the cause");
    assert!(message.contains("does not know this producer"), "{message}");
    assert_eq!(send(&connection, 71).await, REFUSED);
    assert_eq!(send(&connection, 70).await, (0, 0));
    assert_eq!(send(&connection, 71).await, (0, 1));
}
