//! Tests Fetch with a real log and WAL. The test decides when the WAL is flushed.

mod idle;
mod lost_positions;

use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::io::simulated;
use chronik_base::record::{BatchBuilder, Compression};
use chronik_core::stream::Acks;
use chronik_core::stream::testing::{batch, lead, registration};
use chronik_protocol::fields::TopicRef;
use chronik_protocol::response_memory::{MAX_READ_BYTES, SHORT_RESPONSE_BYTES};
use chronik_protocol::{Chunk, StrBytes, Uuid};
use futures::FutureExt;

use super::*;
use crate::testing::{TestBroker, wire_id};

fn partition(topic: &str, index: i32, fetch_offset: i64) -> FetchPartition {
    FetchPartition {
        topic: TopicRef::Name(StrBytes::from(topic)),
        index,
        current_leader_epoch: -1,
        fetch_offset,
        last_fetched_epoch: -1,
        max_bytes: 1 << 20,
    }
}

fn request(max_wait_ms: i32, partitions: Vec<FetchPartition>) -> FetchRequest {
    FetchRequest {
        replica_id: -1,
        max_wait_ms,
        min_bytes: 1,
        max_bytes: 1 << 20,
        read_committed: false,
        session_id: 0,
        session_epoch: -1,
        partitions,
        forgotten: Vec::new(),
        rack_id: StrBytes::default(),
    }
}

fn append(broker: &TestBroker, topic: &str, index: i32, records: usize) {
    let partition = broker
        .node
        .partitions
        .by_name(topic, index)
        .expect("it was created");
    chronik_core::stream::testing::append(&partition, batch(records), Acks::Leader)
        .expect("it is taken");
}

async fn fetched(broker: &TestBroker, version: i16, request: FetchRequest) -> Vec<PartitionData> {
    let response = handle(
        &broker.context::<kafka_wire::FetchRequest>(version),
        request,
    )
    .await;
    assert_eq!(response.error, None);
    response
        .partitions
        .into_iter()
        .map(|(_, data)| data)
        .collect()
}

async fn errors(broker: &TestBroker, version: i16, request: FetchRequest) -> Vec<ErrorCode> {
    fetched(broker, version, request)
        .await
        .iter()
        .map(|data| data.error)
        .collect()
}

/// Creates topic `t`. Each partition has two flushed batches of three records.
fn with_data(partitions: usize) -> TestBroker {
    let broker = TestBroker::start();
    broker.node.create("t", partitions);
    for index in 0..partitions as i32 {
        append(&broker, "t", index, 3);
        append(&broker, "t", index, 3);
    }
    broker.node.flush();
    broker
}

#[tokio::test]
async fn a_replica_whose_log_found_no_room_answers_with_a_storage_error() {
    let broker = TestBroker::start();
    broker.node.create("t", 1);
    broker.node.no_room_for("late");
    broker.node.create("late", 1);
    let requested = request(0, vec![partition("late", 0, 0), partition("t", 0, 0)]);
    assert_eq!(
        errors(&broker, 12, requested).await,
        [ErrorCode::KafkaStorageError, ErrorCode::None]
    );
}

/// A read that waits for the disk must not block the other connections of a network thread.
#[tokio::test]
async fn reads_from_the_disk_do_not_block_the_network_thread() {
    let broker = with_data(2);
    broker.node.disk.set_cold(true);
    // A real thread could finish the read before the request is polled. This runs it as a task.
    simulated::set(Some(Box::new(|| std::time::Duration::ZERO)));
    let mut cold = Box::pin(fetched(
        &broker,
        12,
        request(0, vec![partition("t", 0, 0), partition("t", 1, 3)]),
    ));
    assert!(
        cold.as_mut().now_or_never().is_none(),
        "the network thread is not blocked"
    );
    assert_eq!(sizes(&cold.await), [2, 1]);
    simulated::set(None);
    broker.node.disk.set_cold(false);
    let warm = fetched(&broker, 12, request(0, vec![partition("t", 0, 0)])).now_or_never();
    assert_eq!(
        sizes(&warm.expect("what is in memory is read at once")),
        [2]
    );
}

fn sizes(data: &[PartitionData]) -> Vec<usize> {
    let one = batch(3).len();
    data.iter().map(|data| data.size() / one).collect()
}

#[tokio::test]
async fn whole_batches_are_read_from_the_one_that_holds_the_offset() {
    let broker = with_data(1);
    for (from, batches) in [(0, 2), (2, 2), (3, 1), (5, 1)] {
        let data = fetched(&broker, 12, request(0, vec![partition("t", 0, from)])).await;
        assert_eq!(sizes(&data), [batches], "from {from}");
        assert_eq!(
            (
                data[0].high_watermark,
                data[0].last_stable_offset,
                data[0].log_start_offset
            ),
            (6, 6, 0)
        );
        assert_eq!(data[0].aborted, None);
    }
}

#[tokio::test]
async fn read_committed_lists_aborted_transactions_even_when_there_are_none() {
    let broker = with_data(1);
    let committed = FetchRequest {
        read_committed: true,
        ..request(0, vec![partition("t", 0, 0)])
    };
    let data = fetched(&broker, 12, committed).await;
    assert_eq!((sizes(&data), &data[0].aborted), (vec![2], &Some(vec![])));
}

#[tokio::test]
async fn only_what_is_committed_is_read() {
    let broker = with_data(1);
    append(&broker, "t", 0, 3);
    let data = fetched(&broker, 12, request(0, vec![partition("t", 0, 0)])).await;
    assert_eq!((sizes(&data), data[0].high_watermark), (vec![2], 6));
    let data = fetched(&broker, 12, request(0, vec![partition("t", 0, 8)])).await;
    assert_eq!(
        (sizes(&data), data[0].error),
        (vec![0], ErrorCode::None),
        "not yet there, but not out of range"
    );
}

#[tokio::test]
async fn the_first_partition_with_data_gives_a_batch_whatever_the_limits() {
    let broker = with_data(3);
    append(&broker, "t", 1, 3);
    let tiny = |index, from| FetchPartition {
        max_bytes: 1,
        ..partition("t", index, from)
    };
    let all = vec![tiny(0, 6), tiny(1, 0), tiny(2, 0)];
    let data = fetched(
        &broker,
        12,
        FetchRequest {
            max_bytes: 1,
            ..request(0, all)
        },
    )
    .await;
    assert_eq!(sizes(&data), [0, 1, 0]);
}

#[tokio::test]
async fn the_requests_limit_is_shared_in_the_order_of_the_partitions() {
    let broker = with_data(3);
    let all = (0..3).map(|index| partition("t", index, 0)).collect();
    let limit = batch(3).len() as i32 * 3;
    let data = fetched(
        &broker,
        12,
        FetchRequest {
            max_bytes: limit,
            ..request(0, all)
        },
    )
    .await;
    assert_eq!(sizes(&data), [2, 1, 0]);
}

#[tokio::test]
async fn offsets_outside_the_log_are_errors() {
    let broker = with_data(1);
    let log = Arc::clone(
        broker
            .node
            .partitions
            .by_name("t", 0)
            .expect("it was created")
            .log(),
    );
    log.delete_records(Offset::new(3))
        .expect("they are committed");
    for from in [0, 2, 7, -5] {
        let data = fetched(&broker, 12, request(1000, vec![partition("t", 0, from)])).await;
        assert_eq!(
            data[0],
            PartitionData::without_records(0, ErrorCode::OffsetOutOfRange),
            "from {from}"
        );
    }
}

#[tokio::test]
async fn a_long_poll_ends_with_the_flush_of_new_data() {
    let broker = with_data(1);
    let context = broker.context::<kafka_wire::FetchRequest>(12);
    let mut poll = Box::pin(handle(
        &context,
        request(60_000, vec![partition("t", 0, 6)]),
    ));
    assert!(
        (&mut poll).now_or_never().is_none(),
        "there is nothing to read"
    );
    append(&broker, "t", 0, 3);
    assert!(
        (&mut poll).now_or_never().is_none(),
        "appended is not committed"
    );
    broker.node.flush();
    let response = poll.now_or_never().expect("there is something to read");
    assert_eq!(sizes(&[response.partitions[0].1.clone()]), [1]);
}

#[tokio::test]
async fn a_long_poll_waits_for_as_many_bytes_as_are_wanted() {
    let broker = with_data(1);
    let context = broker.context::<kafka_wire::FetchRequest>(12);
    let wanted = FetchRequest {
        min_bytes: batch(3).len() as i32 * 2,
        ..request(60_000, vec![partition("t", 0, 6)])
    };
    let mut poll = Box::pin(handle(&context, wanted));
    for done in [false, true] {
        assert!((&mut poll).now_or_never().is_none());
        append(&broker, "t", 0, 3);
        broker.node.flush();
        if done {
            break;
        }
    }
    let response = poll.now_or_never().expect("there is enough to read");
    assert_eq!(sizes(&[response.partitions[0].1.clone()]), [2]);
}

#[tokio::test]
async fn a_long_poll_ends_with_its_time() {
    let broker = with_data(1);
    let data = fetched(&broker, 12, request(20, vec![partition("t", 0, 6)])).await;
    assert_eq!((sizes(&data), data[0].high_watermark), (vec![0], 6));
}

#[tokio::test]
async fn a_long_poll_ends_with_the_leadership() {
    let broker = with_data(1);
    let context = broker.context::<kafka_wire::FetchRequest>(16);
    let known_leader = FetchPartition {
        current_leader_epoch: 0,
        ..partition("t", 0, 6)
    };
    let mut poll = Box::pin(handle(&context, request(60_000, vec![known_leader])));
    assert!((&mut poll).now_or_never().is_none());
    let epoch = chronik_core::stream::testing::broker_epoch(&broker.node.plane);
    broker
        .node
        .command(chronik_core::metadata::Command::FenceNode {
            node: chronik_core::stream::testing::NODE,
            epoch,
        });
    let response = poll.now_or_never().expect("the leader has changed");
    let (_, data) = &response.partitions[0];
    assert_eq!(data.error, ErrorCode::FencedLeaderEpoch);
    assert_eq!(
        data.current_leader
            .map(|leader| (leader.leader_id, leader.leader_epoch)),
        Some((-1, 1))
    );
}

#[tokio::test]
async fn what_nobody_has_is_answered_last_and_does_not_end_the_wait_for_others() {
    let broker = with_data(1);
    let both = vec![
        partition("u", 0, 0),
        partition("t", 0, 6),
        partition("t", 9, 0),
    ];
    let context = broker.context::<kafka_wire::FetchRequest>(12);
    let mut poll = Box::pin(handle(&context, request(60_000, both)));
    assert!((&mut poll).now_or_never().is_none());
    append(&broker, "t", 0, 3);
    broker.node.flush();
    let response = poll.now_or_never().expect("there is something to read");
    let found: Vec<_> = response
        .partitions
        .iter()
        .map(|(_, data)| (data.index, data.error))
        .collect();
    let unknown = ErrorCode::UnknownTopicOrPartition;
    assert_eq!(found, [(0, ErrorCode::None), (0, unknown), (9, unknown)]);
    assert_eq!(response.partitions[1].1.aborted, Some(vec![]));
}

#[tokio::test]
async fn nothing_to_wait_for_is_answered_at_once() {
    let broker = with_data(1);
    let context = broker.context::<kafka_wire::FetchRequest>(12);
    for partitions in [vec![], vec![partition("u", 0, 0)]] {
        let response = handle(&context, request(60_000, partitions)).now_or_never();
        assert_eq!(response.expect("it does not wait").session_id, 0);
    }
}

#[tokio::test]
async fn topics_by_id_are_found_or_unknown() {
    let broker = TestBroker::start();
    let id = broker.node.create("t", 1);
    let by_id = |id: Uuid, index| FetchPartition {
        topic: TopicRef::Id(id),
        ..partition("", index, 0)
    };
    let ask = vec![
        by_id(wire_id(id), 0),
        by_id(wire_id(id), 4),
        by_id(Uuid::ZERO, 0),
        by_id(Uuid::from_bytes([5; 16]), 0),
    ];
    let found = errors(&broker, 13, request(0, ask)).await;
    let unknown = ErrorCode::UnknownTopicId;
    assert_eq!(
        found,
        [
            ErrorCode::None,
            ErrorCode::UnknownTopicOrPartition,
            unknown,
            unknown
        ]
    );
}

#[tokio::test]
async fn clients_are_held_to_the_epoch_they_know() {
    let broker = with_data(1);
    let replica = broker
        .node
        .partitions
        .by_name("t", 0)
        .expect("it was created");
    lead(&replica, &registration(3, &[0], &[0]));
    for (epoch, error) in [
        (2, ErrorCode::FencedLeaderEpoch),
        (3, ErrorCode::None),
        (4, ErrorCode::UnknownLeaderEpoch),
        (-1, ErrorCode::None),
    ] {
        let requested = FetchPartition {
            current_leader_epoch: epoch,
            ..partition("t", 0, 0)
        };
        assert_eq!(
            errors(&broker, 12, request(0, vec![requested])).await,
            [error],
            "epoch {epoch}"
        );
    }
}

#[tokio::test]
async fn a_client_whose_log_parted_from_the_leaders_is_told_where() {
    let broker = with_data(1);
    let replica = broker
        .node
        .partitions
        .by_name("t", 0)
        .expect("it was created");
    lead(&replica, &registration(3, &[0], &[0]));
    append(&broker, "t", 0, 3);
    broker.node.flush();
    let requested = |last_fetched_epoch, from| FetchPartition {
        last_fetched_epoch,
        ..partition("t", 0, from)
    };
    let data = fetched(&broker, 12, request(60_000, vec![requested(0, 8)])).await;
    assert_eq!(data[0].diverging_epoch, Some((0, 6)), "epoch 0 ended at 6");
    assert_eq!((data[0].size(), data[0].high_watermark), (0, 9));
    let data = fetched(&broker, 12, request(0, vec![requested(0, 6)])).await;
    assert_eq!(
        (data[0].diverging_epoch, data[0].size()),
        (None, batch(3).len())
    );
    let data = fetched(&broker, 12, request(0, vec![requested(2, 6)])).await;
    assert_eq!(
        data[0].diverging_epoch,
        Some((0, 6)),
        "there was no epoch 2, and 0 is the one before"
    );
}

#[tokio::test]
async fn a_broker_that_fetches_is_no_replica_here() {
    let broker = with_data(1);
    let follower = FetchRequest {
        replica_id: 1,
        ..request(60_000, vec![partition("t", 0, 0)])
    };
    assert_eq!(
        errors(&broker, 12, follower).await,
        [ErrorCode::NotLeaderOrFollower]
    );
}

#[tokio::test]
async fn a_session_is_opened_continued_and_refused() {
    let broker = with_data(2);
    let context = broker.context::<kafka_wire::FetchRequest>(12);
    let both = vec![partition("t", 0, 6), partition("t", 1, 6)];
    let opened = handle(
        &context,
        FetchRequest {
            session_epoch: 0,
            ..request(0, both)
        },
    )
    .await;
    assert_eq!(opened.partitions.len(), 2);
    let session_id = opened.session_id;
    assert!(session_id > 0);
    let next = |session_epoch| FetchRequest {
        session_id,
        session_epoch,
        ..request(0, vec![])
    };
    assert_eq!(
        handle(&context, next(1)).await.partitions.len(),
        0,
        "nothing has changed"
    );
    append(&broker, "t", 1, 3);
    broker.node.flush();
    let news = handle(&context, next(2)).await;
    assert_eq!(
        news.partitions
            .iter()
            .map(|(_, data)| data.index)
            .collect::<Vec<_>>(),
        [1]
    );
    let refused = handle(&context, next(9)).await;
    assert_eq!(
        (refused.error, refused.session_id),
        (Some(ErrorCode::InvalidFetchSessionEpoch), 0)
    );
}

#[tokio::test]
async fn idle_polls_leave_nothing_behind() {
    let broker = with_data(1);
    let context = broker.context::<kafka_wire::FetchRequest>(12);
    for _ in 0..100 {
        let mut poll = Box::pin(handle(
            &context,
            request(60_000, vec![partition("t", 0, 6)]),
        ));
        assert!((&mut poll).now_or_never().is_none());
    }
    append(&broker, "t", 0, 3);
    broker.node.flush();
    let data = fetched(&broker, 12, request(0, vec![partition("t", 0, 6)])).await;
    assert_eq!(sizes(&data), [1]);
    assert!(data[0].size() > 0);
}

/// Creates topic `large` with flushed batches of one record. Each batch has slightly less than half
/// of `MAX_READ_BYTES`. Returns the size of a batch.
fn with_large_batches(broker: &TestBroker, batches: usize) -> usize {
    broker.node.create("large", 1);
    let partition = broker
        .node
        .partitions
        .by_name("large", 0)
        .expect("it was created");
    let record = vec![7; MAX_READ_BYTES / 2 - 1000];
    let large = BatchBuilder::new(Compression::None)
        .record(1000, None, Some(&record))
        .build();
    for _ in 0..batches {
        chronik_core::stream::testing::append(&partition, large.clone(), Acks::Leader)
            .expect("it is taken");
        broker.node.flush();
    }
    large.len()
}

fn of_any_size(from: i64) -> FetchRequest {
    let all = FetchPartition {
        max_bytes: i32::MAX,
        ..partition("large", 0, from)
    };
    FetchRequest {
        max_bytes: i32::MAX,
        ..request(0, vec![all])
    }
}

/// Returns the base offsets of the batches.
fn base_offsets(data: &PartitionData) -> Vec<i64> {
    let mut bytes: &[u8] = &Chunk::concat(&data.records);
    let mut offsets = Vec::new();
    while let Some((head, _)) = bytes.split_first_chunk::<12>() {
        offsets.push(i64::from_be_bytes(
            head[..8].try_into().expect("eight bytes"),
        ));
        let length = i32::from_be_bytes(head[8..].try_into().expect("four bytes"));
        bytes = &bytes[12 + length as usize..];
    }
    offsets
}

#[tokio::test]
async fn long_reads_are_split_without_a_gap() {
    let broker = TestBroker::start();
    let size = with_large_batches(&broker, 7);
    let memory = &broker.broker.response_memory;
    let before = memory.available();
    let response = handle(
        &broker.context::<kafka_wire::FetchRequest>(12),
        of_any_size(1),
    )
    .await;
    let data = &response.partitions[0].1;
    assert_eq!(base_offsets(data), (1..7).collect::<Vec<i64>>());
    let regions = data
        .records
        .iter()
        .filter(|it| matches!(it, Chunk::File(_)));
    let region_bytes: usize = regions.map(Chunk::len).sum();
    assert!(region_bytes > 0);
    assert_eq!(
        (before - memory.available(), memory.region_bytes()),
        (6 * size - region_bytes, region_bytes),
        "only the records that were copied are reserved"
    );
    drop(response);
    assert_eq!((memory.available(), memory.region_bytes()), (before, 0));
}

const LITTLE_MEMORY: usize = 8 << 20;

fn with_little_memory() -> TestBroker {
    TestBroker::with(&[("chronik.response.memory.bytes", &LITTLE_MEMORY.to_string())])
}

/// With many unsent records, responses get shorter. The next fetch continues after the last record.
#[tokio::test]
async fn with_little_memory_responses_are_shorter_and_the_next_fetch_continues() {
    let broker = with_little_memory();
    with_large_batches(&broker, 7);
    let context = broker.context::<kafka_wire::FetchRequest>(12);
    let mut unsent = Vec::new();
    for _ in 0..10 {
        unsent.push(handle(&context, of_any_size(0)).await);
    }
    let mut offsets = Vec::new();
    while offsets.len() < 7 {
        let data = fetched(&broker, 12, of_any_size(offsets.len() as i64)).await;
        let read = base_offsets(&data[0]);
        assert!(
            !read.is_empty() && read.len() < 7,
            "a response has some records, but not all: {read:?}"
        );
        offsets.extend(read);
    }
    assert_eq!(offsets, (0..7).collect::<Vec<i64>>());
}

#[tokio::test]
async fn a_short_response_ends_at_the_first_batch_that_does_not_fit() {
    let broker = with_data(2);
    with_large_batches(&broker, 1);
    let mut unsent = broker.broker.response_memory.reservation();
    unsent.wait_for(usize::MAX).await;
    let (first, last) = (partition("t", 0, 0), partition("t", 1, 0));
    let small = request(0, vec![first.clone(), last.clone()]);
    assert_eq!(sizes(&fetched(&broker, 12, small).await), [2, 2]);
    let mixed = request(0, vec![first, partition("large", 0, 0), last]);
    assert_eq!(sizes(&fetched(&broker, 12, mixed).await), [2, 0, 0]);
}

/// Their batches are too small to be sent from the file, and too large for a short response.
#[tokio::test]
async fn a_small_fetch_passes_consumers_that_hold_all_memory_or_wait_for_it() {
    let broker = with_little_memory();
    broker.node.create("t", 2);
    append(&broker, "t", 0, 3);
    let record = vec![7; SHORT_RESPONSE_BYTES * 3 / 2];
    let large = BatchBuilder::new(Compression::None)
        .record(1000, None, Some(&record))
        .build();
    let replica = broker.node.partitions.by_name("t", 1);
    let replica = replica.expect("it was created");
    chronik_core::stream::testing::append(&replica, large.clone(), Acks::Leader)
        .expect("it is taken");
    broker.node.flush();

    let context = broker.context::<kafka_wire::FetchRequest>(12);
    let (mut unsent, mut waiting) = (Vec::new(), Vec::new());
    for _ in 0..200 {
        let fetch = handle(&context, request(0, vec![partition("t", 1, 0)]));
        // The runtime would make a task yield after so many steps.
        let mut fetch = Box::pin(tokio::task::unconstrained(fetch));
        match fetch.as_mut().now_or_never() {
            Some(response) => unsent.push(response),
            None => waiting.push(fetch),
        }
    }
    assert!(unsent.len() * large.len() <= LITTLE_MEMORY && !waiting.is_empty());
    let small = fetched(&broker, 12, request(0, vec![partition("t", 0, 0)])).now_or_never();
    assert_eq!(sizes(&small.expect("it does not wait")), [1]);

    drop(unsent);
    for fetch in waiting {
        assert_eq!(fetch.await.partitions[0].1.size(), large.len());
    }
    assert_eq!(broker.broker.response_memory.available(), LITTLE_MEMORY);
}

/// Adds a follower in rack `b` that has flushed the records up to `end`. The leader is node 0 in
/// rack `a`.
fn with_follower(broker: &TestBroker, end: i64) {
    use chronik_base::ids::{BrokerEpoch, NodeId};
    use chronik_core::metadata::Command;
    use chronik_core::metadata::testing::node;
    use chronik_core::stream::replication::{FollowerOffsets, LeaderReplicas, LedPartition};
    let follower = chronik_core::metadata::Node {
        rack: Some("b".to_owned()),
        ..node(1)
    };
    broker.node.command(Command::RegisterNode {
        node: follower,
        acked_may_be_lost: false,
    });
    let partition = broker
        .node
        .partitions
        .by_name("t", 0)
        .expect("it was created");
    lead(&partition, &registration(1, &[0, 1], &[0, 1]));
    broker.node.flush();
    let led = LedPartition {
        partition: partition.id(),
        epoch: LeaderEpoch::new(1),
    };
    broker.node.partitions.on_follower_ack(
        led,
        NodeId::new(1),
        BrokerEpoch::new(5),
        FollowerOffsets::flushed_to(Offset::new(end)),
    );
}

#[tokio::test]
async fn a_leader_names_the_follower_in_the_consumers_rack_if_it_has_the_offset() {
    const RACK_AWARE: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    for (selector, rack, version, from, preferred) in [
        (RACK_AWARE, "b", 12, 3, Some(1)),
        (RACK_AWARE, "b", 12, 4, None),
        (RACK_AWARE, "c", 12, 3, None),
        (RACK_AWARE, "", 12, 3, None),
        ("", "b", 12, 3, None),
    ] {
        let broker = TestBroker::with(&[("replica.selector.class", selector)]);
        broker.node.create("t", 1);
        append(&broker, "t", 0, 3);
        append(&broker, "t", 0, 3);
        with_follower(&broker, 3);
        let requested = FetchRequest {
            rack_id: rack.into(),
            ..request(0, vec![partition("t", 0, from)])
        };
        let data = fetched(&broker, version, requested).await;
        assert_eq!(data[0].error, ErrorCode::None);
        let found = data[0]
            .preferred_read_replica
            .map(chronik_base::ids::NodeId::get);
        assert_eq!(found, preferred, "{selector:?} {rack:?} from {from}");
    }
}

#[tokio::test]
async fn followers_answer_clients_that_know_of_it() {
    let broker = with_data(1);
    let replica = broker
        .node
        .partitions
        .by_name("t", 0)
        .expect("it was created");
    let led_by_1 = chronik_core::metadata::PartitionRegistration {
        leader: Some(chronik_base::ids::NodeId::new(1)),
        ..registration(1, &[0, 1], &[0, 1])
    };
    chronik_core::stream::testing::follow(&replica, &led_by_1);
    let data = fetched(&broker, 11, request(0, vec![partition("t", 0, 0)])).await;
    assert_eq!((sizes(&data), data[0].high_watermark), (vec![2], 6));
    assert_eq!(
        errors(&broker, 10, request(0, vec![partition("t", 0, 0)])).await,
        [ErrorCode::NotLeaderOrFollower]
    );
    let newer = FetchPartition {
        current_leader_epoch: 2,
        ..partition("t", 0, 0)
    };
    assert_eq!(
        errors(&broker, 12, request(0, vec![newer])).await,
        [ErrorCode::UnknownLeaderEpoch]
    );
    assert_eq!(
        errors(&broker, 11, request(60_000, vec![partition("t", 0, 6)])).await,
        [ErrorCode::NotLeaderOrFollower],
        "it receives nothing from its leader, so a consumer would never get a record"
    );
}

/// As in Kafka. Otherwise a consumer that is behind would get one response per `max_wait_ms`.
#[tokio::test]
async fn a_fetch_does_not_wait_for_bytes_that_do_not_fit() {
    let broker = with_data(1);
    let limit = batch(3).len() * 3 / 2;
    let fetch = FetchRequest {
        min_bytes: limit as i32,
        ..request(
            60_000,
            vec![FetchPartition {
                max_bytes: limit as i32,
                ..partition("t", 0, 0)
            }],
        )
    };
    let context = broker.context::<kafka_wire::FetchRequest>(12);
    let response = handle(&context, fetch).now_or_never();
    let response = response.expect("more records are readable, but do not fit");
    assert_eq!(sizes(&[response.partitions[0].1.clone()]), [1]);
}

/// The records are counted as they arrive, and not read again until there are enough.
#[tokio::test]
async fn a_long_poll_counts_records_that_arrive_one_by_one() {
    let broker = with_data(2);
    let context = broker.context::<kafka_wire::FetchRequest>(12);
    let one = batch(3).len() as i32;
    let both = || vec![partition("t", 0, 6), partition("t", 1, 3)];
    let wanted = |min_bytes, partitions| FetchRequest {
        min_bytes,
        ..request(60_000, partitions)
    };
    // Partition 1 has one batch from the beginning.
    let mut poll = Box::pin(handle(&context, wanted(4 * one, both())));
    for index in [0, 1, 0] {
        assert!((&mut poll).now_or_never().is_none());
        append(&broker, "t", index, 3);
        broker.node.flush();
    }
    let response = poll.now_or_never().expect("there is enough to read");
    let data: Vec<_> = response.partitions.into_iter().map(|it| it.1).collect();
    assert_eq!(sizes(&data), [2, 2]);

    // The limit of a partition holds for the sum, too.
    let limited = both().into_iter().map(|it| FetchPartition {
        fetch_offset: 9,
        max_bytes: one * 3 / 2,
        ..it
    });
    let mut poll = Box::pin(handle(&context, wanted(4 * one, limited.collect())));
    assert!((&mut poll).now_or_never().is_none());
    append(&broker, "t", 0, 3);
    broker.node.flush();
    let response = poll.now_or_never().expect("more records do not fit");
    let data: Vec<_> = response.partitions.into_iter().map(|it| it.1).collect();
    assert_eq!(sizes(&data), [1, 0]);
}

/// As in Kafka, consumers can read committed records until there is a leader again.
#[tokio::test]
async fn replicas_answer_while_there_is_no_leader() {
    let broker = with_data(1);
    let replica = broker.node.partitions.by_name("t", 0);
    let replica = replica.expect("it was created");
    let without_leader = chronik_core::metadata::PartitionRegistration {
        leader: None,
        ..registration(1, &[0, 1], &[0, 1])
    };
    chronik_core::stream::testing::follow(&replica, &without_leader);
    let data = fetched(&broker, 11, request(0, vec![partition("t", 0, 0)])).await;
    assert_eq!((sizes(&data), data[0].high_watermark), (vec![2], 6));
    assert_eq!(
        errors(&broker, 10, request(60_000, vec![partition("t", 0, 0)])).await,
        [ErrorCode::NotLeaderOrFollower]
    );
    let context = broker.context::<kafka_wire::FetchRequest>(11);
    let wait = request(60_000, vec![partition("t", 0, 6)]);
    assert!(
        handle(&context, wait).now_or_never().is_none(),
        "it waits for the next leader"
    );
}

#[tokio::test]
async fn a_response_counts_for_the_topic_once_however_often_the_records_were_read() {
    let broker = with_data(1);
    let all = fetched(&broker, 12, request(0, vec![partition("t", 0, 0)])).await;
    // The second batch does not suffice, so it is read again at the timeout.
    let patient = FetchRequest {
        min_bytes: 1 << 19,
        ..request(1, vec![partition("t", 0, 3)])
    };
    let second = fetched(&broker, 12, patient).await;
    let beyond = errors(&broker, 12, request(0, vec![partition("t", 0, 99)])).await;
    assert_eq!(beyond, [ErrorCode::OffsetOutOfRange]);
    let traffic = broker.broker.logs.traffic();
    let [(_, traffic)] = &traffic[..] else {
        panic!("there is one topic: {traffic:?}")
    };
    let sent = all[0].size() + second[0].size();
    assert_eq!(sent, 3 * batch(3).len());
    assert_eq!(traffic.get(TopicCounter::BytesOut), sent as u64);
    assert_eq!(traffic.get(TopicCounter::FetchRequests), 3);
    assert_eq!(traffic.get(TopicCounter::FailedFetchRequests), 0);
}
