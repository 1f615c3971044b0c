use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use chronik_base::record::Compression;
use chronik_protocol::message;
use futures::FutureExt;
use kafka_wire::fetch_request::FetchPartition;
use kafka_wire::fetch_response::FetchableTopicResponse;
use kafka_wire::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_wire::{
    FetchRequest, KafkaRequest, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest,
};
use kafka_wire_core::StrBytes;

use super::super::mock_broker::{MockBroker, MockRequest, Reaction};
use super::*;
use crate::records::{ProducerRecord, encode};

/// A consumer of the first partitions of topic `t`, each from offset 0.
fn consumer(partitions: i32) -> Consumer {
    let mut consumer = Consumer::new(NetworkClient::unconnected());
    consumer.assign(
        (0..partitions)
            .map(|index| (partition(index), 0_i64))
            .collect(),
    );
    consumer
}

fn partition(index: i32) -> TopicPartition {
    ("t".to_owned(), index)
}

fn data(partition_index: i32, error: ErrorCode, records: Option<Bytes>) -> PartitionData {
    message!(PartitionData {
        partition_index,
        error_code: error.code(),
        records
    })
}

fn response(partitions: Vec<PartitionData>) -> FetchResponse {
    let topic = message!(FetchableTopicResponse {
        topic: StrBytes::from("t"),
        partitions
    });
    message!(FetchResponse {
        responses: vec![topic]
    })
}

/// The records of a response are returned at once, even if other partitions of the response need
/// another request first.
#[test]
fn records_do_not_wait_for_partitions_that_are_reset() {
    let mut consumer = consumer(3);
    let records = encode(&[ProducerRecord::default()], Compression::None, None);
    let fetched = consumer
        .handle_response(response(vec![
            data(0, ErrorCode::None, Some(records)),
            data(1, ErrorCode::OffsetOutOfRange, None),
            data(2, ErrorCode::NotLeaderOrFollower, None),
        ]))
        .expect("no error is fatal");
    assert_eq!(fetched.len(), 1);
    assert_eq!(
        (&fetched[0].partition, fetched[0].records.len()),
        (&partition(0), 1)
    );
    assert_eq!(consumer.positions()[&partition(0)], 1);
    assert_eq!(
        (consumer.out_of_range, consumer.backoff),
        (vec![partition(1)], true)
    );
}

/// A corrupt batch hides no record before it, neither in its partition nor in another.
#[test]
fn records_before_a_corrupt_batch_are_returned_before_the_error() {
    let mut consumer = consumer(2);
    let intact = encode(&[ProducerRecord::default()], Compression::None, None);
    let mut corrupt = intact.to_vec();
    *corrupt.last_mut().expect("a batch has bytes") ^= 1;
    corrupt[..8].copy_from_slice(&1_i64.to_be_bytes());
    let fetched = consumer
        .handle_response(response(vec![
            data(
                0,
                ErrorCode::None,
                Some([&intact[..], &corrupt].concat().into()),
            ),
            data(1, ErrorCode::None, Some(intact)),
        ]))
        .expect("there are records");
    let summary: Vec<_> = fetched
        .iter()
        .map(|it| (it.partition.1, it.records.len(), it.next_offset))
        .collect();
    assert_eq!(summary, [(0, 1, 1), (1, 1, 1)]);
    let next = consumer
        .poll()
        .now_or_never()
        .expect("the error is returned without a request");
    let error = next.expect_err("a batch is corrupt").to_string();
    assert!(
        error.contains("t-0") && error.contains("offset 1"),
        "{error}"
    );
}

/// A response has room for a few busy partitions. The others must get their turn.
#[test]
fn each_request_begins_with_another_partition() {
    let mut consumer = consumer(4);
    // Two partitions each, on two leaders that answer in turn.
    consumer.leaders = (0..4).map(|index| (partition(index), index / 2)).collect();
    let mut requests = |pending: i32| -> Vec<Vec<i32>> {
        consumer.pending_leaders = vec![pending];
        let requests = consumer.next_requests();
        let partitions = requests.iter().map(|(_, it)| &it.topics[0].partitions);
        let order = |it: &Vec<FetchPartition>| it.iter().map(|it| it.partition).collect();
        partitions.map(order).collect()
    };
    assert_eq!(requests(1), [[0, 1]]);
    assert_eq!(requests(0), [[2, 3]]);
    assert_eq!(requests(1), [[1, 0]]);
    assert_eq!(requests(0), [[3, 2]]);
    assert_eq!(requests(1), [[0, 1]]);
}

/// Records that a broker has lost are reported, not fetched again and again.
#[tokio::test(start_paused = true)]
async fn records_that_the_broker_cannot_read_are_an_error_unless_it_repairs_them_soon() {
    let mut consumer = consumer(1);
    let mut answer = |error| consumer.handle_response(response(vec![data(0, error, None)]));
    for error in [ErrorCode::KafkaStorageError, ErrorCode::None] {
        answer(error).expect("it is retried");
        tokio::time::advance(STORAGE_ERROR_TIMEOUT).await;
    }
    answer(ErrorCode::KafkaStorageError).expect("it is retried again");
    tokio::time::advance(STORAGE_ERROR_TIMEOUT).await;
    for error in [ErrorCode::KafkaStorageError, ErrorCode::CorruptMessage] {
        let error = answer(error).expect_err("the error is returned");
        assert!(error.to_string().contains("t-0"));
    }
}

/// A command that waits for new records continues once a broker answers again. One that has to reach
/// the end of a topic must fail instead.
#[tokio::test(start_paused = true)]
async fn an_outage_is_an_error_only_if_the_caller_wants_it() {
    let mut consumer = consumer(1);
    let started = Instant::now();
    let polled = consumer.poll().await.expect("an outage is no error");
    assert!(polled.is_empty() && started.elapsed() >= RETRY_TIMEOUT);
    consumer.fail_if_unavailable();
    let error = consumer.poll().await.expect_err("no broker answers");
    assert!(matches!(error, ClientError::Connect { .. }), "{error}");
}

/// A broker whose log begins and ends at offset 10. It answers only the first Fetch request.
fn log_without_records() -> impl Fn(&MockRequest) -> Reaction {
    let has_fetched = AtomicBool::new(false);
    move |request| {
        if request.api == MetadataRequest::API_KEY {
            request.respond_with_metadata()
        } else if request.api == ListOffsetsRequest::API_KEY {
            let end = message!(ListOffsetsPartitionResponse { offset: 10 });
            let topic = message!(ListOffsetsTopicResponse {
                name: StrBytes::from("t"),
                partitions: vec![end]
            });
            let topics = vec![topic];
            request.respond::<ListOffsetsRequest>(&message!(ListOffsetsResponse { topics }))
        } else if has_fetched.swap(true, Ordering::Relaxed) {
            Reaction::Hang
        } else {
            let out_of_range = data(0, ErrorCode::OffsetOutOfRange, None);
            request.respond::<FetchRequest>(&response(vec![out_of_range]))
        }
    }
}

/// A group has to commit the new position, even if the command ends before the next response.
#[tokio::test]
async fn a_new_position_is_returned_without_waiting_for_records() {
    let broker = MockBroker::start(log_without_records()).await;
    let client = NetworkClient::connect(&broker.address()).await;
    let client = client.expect("the mock broker accepts connections");
    let mut consumer = Consumer::new(client);
    consumer.assign([(partition(0), 5_i64)].into());
    let fetched = consumer.poll().await.expect("the position is reset");
    assert!(fetched.is_empty());
    let reset = consumer.poll().await.expect("the position is reset");
    let positions: Vec<_> = reset
        .iter()
        .map(|it| (&it.partition, it.next_offset))
        .collect();
    assert_eq!(positions, [(&partition(0), 10)]);
}

#[test]
fn each_topic_and_each_of_its_partitions_gets_to_be_first() {
    let mut consumer = consumer(0);
    let all =
        [("a", 0), ("a", 1), ("b", 0), ("b", 1)].map(|(name, index)| (name.to_owned(), index));
    consumer.assign(all.iter().map(|it| (it.clone(), 0_i64)).collect());
    consumer.leaders = all.iter().map(|it| (it.clone(), 1)).collect();
    let first = |_| {
        let topic = consumer.next_requests().remove(0).1.topics.remove(0);
        (topic.topic.into_string(), topic.partitions[0].partition)
    };
    assert_eq!((0..4).map(first).collect::<BTreeSet<_>>(), all.into());
}

#[test]
fn a_partition_is_read_up_to_its_end_and_not_fetched_again() {
    let mut consumer = consumer(2);
    consumer.leaders = [(partition(0), 1), (partition(1), 1)].into();
    consumer.stop_at([(partition(0), 2), (partition(1), 1)].into());
    let five = encode(&vec![ProducerRecord::default(); 5], Compression::None, None);
    let mut fetch = |index| {
        let fetched = response(vec![data(index, ErrorCode::None, Some(five.clone()))]);
        let fetched = consumer.handle_response(fetched).expect("it is valid");
        let requests = consumer.next_requests();
        let next = requests.first().map(|it| it.1.topics[0].partitions.len());
        let (records, offset) = (fetched[0].records.len(), fetched[0].next_offset);
        (records, offset, next, consumer.is_at_end())
    };
    assert_eq!(fetch(0), (2, 2, Some(1), false));
    assert_eq!(fetch(1), (1, 1, None, true));
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_stays_open_is_noticed_once() {
    let mut consumer = consumer(1);
    consumer.set_isolation(IsolationLevel::ReadCommitted);
    let mut noticed = Vec::new();
    for second in 0..10 {
        let mut blocked = data(0, ErrorCode::None, None);
        (blocked.last_stable_offset, blocked.high_watermark) = (0, 3);
        let handled = consumer.handle_response(response(vec![blocked]));
        handled.expect("it is valid");
        noticed.extend(consumer.take_notices().into_values().map(|it| (second, it)));
        tokio::time::advance(Duration::from_secs(1)).await;
    }
    assert_eq!(noticed, [(3, Notice::OpenTransaction { offset: 0 })]);
}

/// A response with a batch of `count` records.
fn batch(offset: i64, epoch: i32, count: usize) -> FetchResponse {
    let records = vec![ProducerRecord::default(); count];
    let mut batch = encode(&records, Compression::None, None).to_vec();
    batch[..8].copy_from_slice(&offset.to_be_bytes());
    batch[12..16].copy_from_slice(&epoch.to_be_bytes());
    response(vec![data(0, ErrorCode::None, Some(batch.into()))])
}

fn diverging(epoch: i32, end_offset: i64) -> FetchResponse {
    let mut data = data(0, ErrorCode::None, None);
    (data.diverging_epoch.epoch, data.diverging_epoch.end_offset) = (epoch, end_offset);
    response(vec![data])
}

/// The offset and the epoch of the next fetch.
fn next_fetch(consumer: &mut Consumer) -> (i64, i32) {
    consumer.leaders = [(partition(0), 1)].into();
    let request = consumer.next_requests().remove(0).1;
    let fetch = &request.topics[0].partitions[0];
    (fetch.fetch_offset, fetch.last_fetched_epoch)
}

#[test]
fn records_that_replace_truncated_ones_are_read() {
    let mut consumer = consumer(1);
    consumer.handle_response(batch(0, 2, 5)).unwrap();
    consumer.handle_response(batch(5, 3, 5)).unwrap();
    assert_eq!(next_fetch(&mut consumer), (10, 3));
    let printed = consumer.with_epochs(&[(partition(0), 4)].into());
    assert_eq!(printed[&partition(0)], Position::new(4, 2));
    let moved = consumer.handle_response(diverging(2, 3)).unwrap();
    assert_eq!((moved.len(), moved[0].next_offset), (1, 3));
    assert_eq!(next_fetch(&mut consumer), (3, 2));
    let notice = Notice::Truncated { from: 10, to: 3 };
    assert_eq!(consumer.take_notices(), [(partition(0), notice)].into());
}

#[test]
fn a_stored_position_is_checked_although_it_is_at_the_end() {
    let mut consumer = consumer(0);
    consumer.stop_at([(partition(0), 8)].into());
    consumer.resume(
        Positions::new(),
        [(partition(0), Position::new(8, 1))].into(),
    );
    assert!(!consumer.is_at_end());
    assert_eq!(next_fetch(&mut consumer), (8, 1));
    consumer.handle_response(diverging(1, 6)).unwrap();
    let fetched = consumer.handle_response(batch(6, 2, 2)).unwrap();
    assert_eq!(fetched[0].records.len(), 2);
    assert!(consumer.is_at_end());
}

/// The end may never be reached again, and the records so far are no longer the partition's.
#[test]
fn a_truncation_on_the_way_to_an_end_is_an_error() {
    let mut consumer = consumer(1);
    consumer.stop_at([(partition(0), 8)].into());
    consumer.handle_response(batch(0, 1, 5)).unwrap();
    consumer.handle_response(diverging(1, 2)).unwrap();
    let error = consumer.poll().now_or_never().unwrap().unwrap_err();
    assert!(error.to_string().contains("was truncated"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_an_open_transaction_before_an_end_is_limited() {
    for has_limit in [false, true] {
        let mut consumer = consumer(1);
        consumer.set_isolation(IsolationLevel::ReadCommitted);
        if has_limit {
            consumer.fail_if_unavailable();
        }
        let mut blocked = data(0, ErrorCode::None, None);
        (blocked.last_stable_offset, blocked.high_watermark) = (0, 3);
        for is_late in [false, true] {
            consumer
                .handle_response(response(vec![blocked.clone()]))
                .unwrap();
            assert_eq!(consumer.pending_error.is_some(), has_limit && is_late);
            tokio::time::advance(OPEN_TRANSACTION_TIMEOUT).await;
        }
    }
}
