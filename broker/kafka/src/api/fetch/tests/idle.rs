//! Consumers that follow a few busy partitions among idle ones.

use std::collections::BTreeMap;

use chronik_base::testing::short_or_long;
use proptest::prelude::*;

use super::*;

const PARTITIONS: i32 = 6;

/// A consumer of topic `t`, on one connection.
struct Consumer {
    context: RequestContext,
    /// What it fetches, in its order.
    wanted: Vec<FetchPartition>,
    session: Option<ClientSession>,
}

#[derive(Default)]
struct ClientSession {
    id: i32,
    epoch: i32,
    sent: Vec<FetchPartition>,
}

impl Consumer {
    /// It has read two batches of each partition. Partition 0 has got a third, and the others are idle.
    async fn following(broker: &TestBroker, has_session: bool) -> Self {
        let mut consumer = Self {
            context: broker.context::<kafka_wire::FetchRequest>(12),
            wanted: (0..PARTITIONS)
                .map(|index| partition("t", index, 6))
                .collect(),
            session: has_session.then(ClientSession::default),
        };
        consumer.fetch(0).await;
        append(broker, "t", 0, 3);
        broker.node.flush();
        assert_eq!(with_records(&consumer.fetch(0).await), [0]);
        consumer
    }

    /// Fetches once, and moves past the records.
    async fn fetch(&mut self, max_wait_ms: i32) -> Vec<PartitionData> {
        let mut request = request(max_wait_ms, self.wanted.clone());
        if let Some(session) = &mut self.session {
            (request.session_id, request.session_epoch) = (session.id, session.epoch);
            request.partitions.retain(|it| !session.sent.contains(it));
            let is_wanted = |index| self.wanted.iter().any(|it| it.index == index);
            let forgotten = session.sent.iter().filter(|it| !is_wanted(it.index));
            request.forgotten = forgotten.map(|it| (it.topic.clone(), it.index)).collect();
            session.sent.clone_from(&self.wanted);
        }
        let response = handle(&self.context, request).await;
        assert_eq!(response.error, None);
        if let Some(session) = &mut self.session {
            (session.id, session.epoch) = (response.session_id, session.epoch + 1);
        }
        let response: Vec<_> = response.partitions.into_iter().map(|it| it.1).collect();
        for data in &response {
            let wanted = self.wanted.iter_mut().find(|it| it.index == data.index);
            let wanted = wanted.expect("only what was asked for is answered");
            if !data.records.is_empty() {
                wanted.fetch_offset = data.high_watermark;
            }
        }
        response
    }
}

fn with_records(response: &[PartitionData]) -> Vec<i32> {
    let with_records = response.iter().filter(|data| !data.records.is_empty());
    with_records.map(|data| data.index).collect()
}

fn log_start(response: &[PartitionData], index: i32) -> Option<i64> {
    let data = response.iter().find(|data| data.index == index);
    data.map(|data| data.log_start_offset)
}

fn delete_records(broker: &TestBroker, index: i32, to: i64) {
    let partition = broker.node.partitions.by_name("t", index);
    let deleted = partition
        .expect("it was created")
        .delete_records(Offset::new(to));
    deleted.expect("the records are committed");
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_ends_with_records_in_an_idle_partition() {
    for has_session in [false, true] {
        let broker = with_data(PARTITIONS as usize);
        let mut consumer = Consumer::following(&broker, has_session).await;
        let started = Instant::now();
        // The consumer runs in a task of its own, so that only a wake-up ends its wait.
        let poll = tokio::spawn(async move { consumer.fetch(60_000).await });
        tokio::task::yield_now().await;
        assert!(!poll.is_finished());
        append(&broker, "t", 4, 3);
        broker.node.flush();
        let response = poll.await.expect("it does not panic");
        assert_eq!(started.elapsed(), Duration::ZERO);
        assert_eq!(with_records(&response), [4]);
        let indexes: Vec<_> = response.iter().map(|data| data.index).collect();
        assert_eq!(
            indexes,
            if has_session {
                vec![4]
            } else {
                (0..PARTITIONS).collect()
            }
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_ends_when_the_topic_of_an_idle_partition_is_deleted() {
    for has_session in [false, true] {
        let broker = TestBroker::running();
        broker.node.create("t", 1);
        let id = broker.node.create("idle", 1);
        let context = broker.context::<kafka_wire::FetchRequest>(12);
        let both = |offset| vec![partition("t", 0, offset), partition("idle", 0, 0)];
        let session_epoch = if has_session { 0 } else { -1 };
        let opened = handle(
            &context,
            FetchRequest {
                session_epoch,
                ..request(0, both(0))
            },
        )
        .await;
        let next = |epoch, max_wait_ms, offset| FetchRequest {
            session_id: opened.session_id,
            session_epoch: if has_session { epoch } else { -1 },
            ..request(
                max_wait_ms,
                both(offset)[..if has_session { 1 } else { 2 }].to_vec(),
            )
        };
        append(&broker, "t", 0, 3);
        broker.node.wal.sync_all().expect("it is flushed");
        handle(&context, next(1, 0, 0)).await;
        let mut poll = Box::pin(handle(&context, next(2, 60_000, 3)));
        assert!((&mut poll).now_or_never().is_none());
        broker
            .node
            .command(chronik_core::metadata::Command::DeleteTopic(id));
        let response = poll.now_or_never().expect("there is something to report");
        let (_, last) = response.partitions.last().expect("the error");
        assert_eq!(last.error, ErrorCode::UnknownTopicOrPartition);
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_ends_with_a_new_epoch_of_an_idle_partition() {
    for has_session in [false, true] {
        let broker = with_data(PARTITIONS as usize);
        let mut consumer = Consumer::following(&broker, has_session).await;
        consumer.wanted[4].current_leader_epoch = 0;
        append(&broker, "t", 0, 3);
        broker.node.flush();
        consumer.fetch(0).await;
        let mut poll = Box::pin(consumer.fetch(60_000));
        assert!((&mut poll).now_or_never().is_none());
        let partition = broker
            .node
            .partitions
            .by_name("t", 4)
            .expect("it was created");
        lead(&partition, &registration(1, &[0], &[0]));
        let response = poll.now_or_never().expect("there is something to report");
        let failed = response.iter().filter(|it| it.error != ErrorCode::None);
        let failed: Vec<_> = failed.map(|it| (it.index, it.error)).collect();
        assert_eq!(failed, [(4, ErrorCode::FencedLeaderEpoch)]);
    }
}

#[tokio::test(start_paused = true)]
async fn idle_partitions_are_skipped_for_a_limited_time() {
    for has_session in [false, true] {
        let broker = with_data(PARTITIONS as usize);
        let mut consumer = Consumer::following(&broker, has_session).await;
        delete_records(&broker, 3, 2);
        for is_expired in [false, true] {
            append(&broker, "t", 0, 3);
            broker.node.flush();
            let is_reported = log_start(&consumer.fetch(0).await, 3) == Some(2);
            assert_eq!(is_reported, is_expired);
            tokio::time::advance(MAX_IDLE_AGE).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_skipped_in_an_empty_response_or_after_a_change_of_the_metadata() {
    for (has_session, is_empty) in [(false, false), (false, true), (true, false), (true, true)] {
        let broker = with_data(PARTITIONS as usize);
        let mut consumer = Consumer::following(&broker, has_session).await;
        delete_records(&broker, 3, 2);
        if !is_empty {
            broker.node.create("other", 1);
            append(&broker, "t", 0, 3);
            broker.node.flush();
        }
        assert_eq!(log_start(&consumer.fetch(0).await, 3), Some(2));
    }
}

#[tokio::test(start_paused = true)]
async fn a_skipped_partition_counts_in_the_metrics() {
    for has_session in [false, true] {
        let broker = with_data(PARTITIONS as usize);
        let mut consumer = Consumer::following(&broker, has_session).await;
        append(&broker, "t", 1, 3);
        broker.node.flush();
        consumer.fetch(0).await;
        let requests = broker.broker.logs.traffic()[0]
            .1
            .get(TopicCounter::FetchRequests);
        assert_eq!(requests, 3 * PARTITIONS as u64);
    }
}

#[derive(Debug, Clone)]
enum Step {
    Append(i32),
    /// With records for this partition during its wait.
    Fetch(Option<i32>),
    Seek(i32, i64),
    /// Pauses a partition, or resumes it at offset 6.
    Toggle(i32),
    Rotate,
    Wait(u64),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let index = || 0..PARTITIONS;
    let step = prop_oneof![
        6 => index().prop_map(Step::Append),
        8 => prop::option::of(index()).prop_map(Step::Fetch),
        1 => (index(), 0..12_i64).prop_map(|(index, offset)| Step::Seek(index, offset)),
        2 => index().prop_map(Step::Toggle),
        1 => Just(Step::Rotate),
        1 => (0..200_u64).prop_map(Step::Wait),
    ];
    prop::collection::vec(step, 1..80)
}

/// Compares each response with that for a new connection, for which nothing is skipped.
async fn check_responses(has_session: bool, steps: Vec<Step>) {
    let broker = with_data(PARTITIONS as usize);
    let mut consumer = Consumer::following(&broker, has_session).await;
    let append = |index| {
        append(&broker, "t", index, 3);
        broker.node.flush();
    };
    for step in steps {
        let wanted = &mut consumer.wanted;
        let find = |index| {
            wanted
                .iter()
                .position(|it: &FetchPartition| it.index == index)
        };
        match step {
            Step::Append(index) => append(index),
            Step::Seek(index, offset) => {
                if let Some(at) = find(index) {
                    wanted[at].fetch_offset = offset;
                }
            }
            Step::Toggle(index) => match find(index) {
                None => wanted.push(partition("t", index, 6)),
                Some(at) if wanted.len() > 1 => drop(wanted.remove(at)),
                Some(_) => {}
            },
            Step::Rotate => wanted.rotate_left(1),
            Step::Wait(ms) => tokio::time::advance(Duration::from_millis(ms)).await,
            Step::Fetch(late) => {
                let late = late.filter(|index| find(*index).is_some());
                let wanted = wanted.clone();
                let mut poll = Box::pin(consumer.fetch(if late.is_some() { 60_000 } else { 0 }));
                let response = (&mut poll).now_or_never().unwrap_or_else(|| {
                    append(late.expect("only a long poll waits"));
                    poll.now_or_never().expect("there are records")
                });
                let expected = fetched(&broker, 12, request(0, wanted)).await;
                if has_session {
                    let news = |all: Vec<PartitionData>| -> BTreeMap<_, _> {
                        let is_news =
                            |it: &PartitionData| it.size() > 0 || it.error != ErrorCode::None;
                        all.into_iter()
                            .filter(is_news)
                            .map(|it| (it.index, it))
                            .collect()
                    };
                    assert_eq!(news(response), news(expected));
                } else {
                    assert_eq!(response, expected);
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(short_or_long(32, 100)))]

    #[test]
    fn skipping_idle_partitions_changes_no_response(has_session in any::<bool>(), steps in steps()) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().expect("a runtime");
        // The cooperative budget would end a poll that has nothing to wait for.
        runtime.block_on(tokio::task::unconstrained(check_responses(has_session, steps)));
    }
}
