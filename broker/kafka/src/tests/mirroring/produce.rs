//! Produce to mirror topics and to fenced topics.

use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::{Offset, ProducerEpoch, ProducerId};
use chronik_base::record::{BatchBuilder, Compression};
use chronik_core::metadata::mirror::WriteFence;
use chronik_core::metadata::testing::Cluster;
use chronik_protocol::{ErrorCode, message};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use kafka_wire::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_wire::produce_response::PartitionProduceResponse;
use kafka_wire::{ProduceRequest, ProduceResponse};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::*;
use crate::api::produce::{DelayedProduce, handle};
use crate::forwarding::{ForwardError, ForwardedBatch, ProduceForwarder};
use crate::request_handler::{ApiResponse, StartedRequest};
use crate::testing::{decoded, encoded};

const VERSION: i16 = 9;

type Outcome = Result<ForwardedBatch, ForwardError>;

/// Keeps the batches, until the test decides about them.
#[derive(Default)]
struct ManualForwarder(Mutex<Vec<(Bytes, oneshot::Sender<Outcome>)>>);

impl ProduceForwarder for ManualForwarder {
    fn forward(
        &self,
        _: Arc<Partition>,
        records: Bytes,
        _: Duration,
    ) -> BoxFuture<'static, Outcome> {
        let (sender, outcome) = oneshot::channel();
        self.0.lock().push((records, sender));
        outcome
            .map(|it| it.expect("the test keeps the sender"))
            .boxed()
    }
}

fn with_forwarder(forwards_produce: bool) -> (TestBroker, Arc<ManualForwarder>) {
    let (mut test, forwarder) = (start(forwards_produce), Arc::<ManualForwarder>::default());
    let broker = Arc::get_mut(&mut test.broker).expect("no request has begun");
    broker.forwarder = Some(forwarder.clone());
    (test, forwarder)
}

fn send(broker: &TestBroker, acks: i16, batches: &[(&str, Bytes)]) -> DelayedProduce {
    let topic = |(name, records): &(&str, Bytes)| {
        message!(TopicProduceData {
            name: (*name).into(),
            partition_data: vec![message!(PartitionProduceData {
                records: Some(records.clone())
            })]
        })
    };
    let request = message!(ProduceRequest {
        acks,
        timeout_ms: 5000,
        transactional_id: Some("id".into()),
        topic_data: batches.iter().map(topic).collect()
    });
    let context = broker.context::<ProduceRequest>(VERSION);
    match handle(context, encoded(&request, VERSION)) {
        Ok(StartedRequest::Pipelined(pending)) => pending,
        _ => panic!("the next request of the connection can start"),
    }
}

fn partitions(response: Option<ApiResponse>) -> Vec<PartitionProduceResponse> {
    let Some(ApiResponse::Send(body)) = response else {
        panic!("there is a response")
    };
    let response: ProduceResponse = decoded(&body, VERSION);
    let topics = response.responses.into_iter();
    topics.flat_map(|it| it.partition_responses).collect()
}

#[track_caller]
fn assert_answer(broker: &TestBroker, records: Bytes, error: ErrorCode, text: &str) {
    let pending = send(broker, -1, &[("t", records)]);
    broker.node.flush();
    let response = partitions(pending.now_or_never()).remove(0);
    let message = response.error_message.as_deref().unwrap_or_default();
    assert_eq!(response.error_code, error.code(), "{message}");
    assert!(message.contains(text), "{message}");
}

fn transactional_batch() -> Bytes {
    BatchBuilder::new(Compression::None)
        .transactional(ProducerId::new(1), ProducerEpoch::FIRST, 0)
        .record(0, None, Some(b"x"))
        .build()
}

fn begin_promotion(broker: &TestBroker) {
    let promotion = MirrorChange::BeginPromotion {
        topics: vec![Cluster::topic_id(1)],
        deadline_ms: 0,
        ends_mirror: false,
        fences_with_acl: false,
        fences_at_end: false,
        accepts_loss: false,
    };
    change(broker, promotion);
}

#[tokio::test]
async fn mirror_rule_12_produce_is_refused_until_the_topic_is_taken_over() {
    let (broker, forwarder) = with_forwarder(false);
    for records in [batch(1), transactional_batch()] {
        assert_answer(
            &broker,
            records,
            ErrorCode::PolicyViolation,
            "chronik mirror promote m",
        );
    }
    begin_promotion(&broker);
    assert_answer(
        &broker,
        batch(1),
        ErrorCode::NotLeaderOrFollower,
        "being promoted",
    );
    // Only the image has the failover.
    let (plane, topics, at_ms) = (&broker.node.plane, None, 0);
    let command = change_mirror(
        &plane.image(),
        "m",
        MirrorChange::FailOver { topics, at_ms },
    );
    plane.propose(command).await.expect("applied");
    assert_answer(
        &broker,
        batch(1),
        ErrorCode::NotLeaderOrFollower,
        "being promoted",
    );
    broker
        .node
        .partitions
        .apply(&plane.image())
        .expect("applied");
    assert_answer(&broker, batch(1), ErrorCode::None, "");
    assert!(forwarder.0.lock().is_empty());
}

#[tokio::test]
async fn mirror_rule_23_batches_are_forwarded_in_order_and_answered_when_they_are_back() {
    let (broker, forwarder) = with_forwarder(true);
    broker.node.create("local", 1);
    let mut first = send(&broker, 1, &[("t", batch(1)), ("local", batch(1))]);
    let second = send(&broker, -1, &[("t", batch(2))]);
    let unanswered = send(&broker, 0, &[("t", batch(3))]).now_or_never();
    assert!(matches!(unanswered, Some(ApiResponse::NoOp)));
    broker.node.flush();
    assert!((&mut first).now_or_never().is_none());
    let (batches, mut senders): (Vec<_>, Vec<_>) = forwarder.0.lock().drain(..).unzip();
    assert_eq!(batches, [batch(1), batch(2), batch(3)]);

    let acknowledged = ForwardedBatch {
        base_offset: Offset::new(41),
        log_append_time_ms: Some(7),
    };
    senders.remove(0).send(Ok(acknowledged)).expect("it waits");
    let responses = partitions(first.now_or_never());
    let fields =
        |it: &PartitionProduceResponse| (it.error_code, it.base_offset, it.log_append_time_ms);
    assert_eq!(
        responses.iter().map(fields).collect::<Vec<_>>(),
        [(0, 41, 7), (0, 0, -1)]
    );

    let (code, message) = (ErrorCode::MessageTooLarge, "too large".to_owned());
    senders
        .remove(0)
        .send(Err(ForwardError { code, message }))
        .expect("it waits");
    let response = partitions(second.now_or_never()).remove(0);
    assert_eq!(response.error_code, code.code());
    assert_eq!(response.error_message.as_deref(), Some("too large"));
    assert_eq!(partition(&broker).offsets().log_end, Offset::FIRST);
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_23_a_batch_that_does_not_come_back_times_out() {
    let (broker, _forwarder) = with_forwarder(true);
    let response = send(&broker, -1, &[("t", batch(1))]).await;
    assert_eq!(
        partitions(Some(response))[0].error_code,
        ErrorCode::RequestTimedOut.code()
    );
}

#[tokio::test]
async fn mirror_rule_23_only_what_can_come_back_is_forwarded() {
    let (broker, forwarder) = with_forwarder(true);
    assert_answer(
        &broker,
        transactional_batch(),
        ErrorCode::PolicyViolation,
        "Transactions",
    );
    change(&broker, MirrorChange::SetPaused(true));
    assert_answer(&broker, batch(1), ErrorCode::NotEnoughReplicas, "paused");
    change(&broker, MirrorChange::SetPaused(false));
    begin_promotion(&broker);
    assert_answer(
        &broker,
        batch(1),
        ErrorCode::NotLeaderOrFollower,
        "being promoted",
    );
    assert!(forwarder.0.lock().is_empty());
}

#[tokio::test]
async fn mirror_rule_20_producers_retry_while_writes_are_fenced() {
    let broker = TestBroker::start();
    let topic = broker.node.create("t", 1);
    for (fence, error, text) in [
        (
            Some(WriteFence::Draining),
            ErrorCode::NotEnoughReplicas,
            "fenced",
        ),
        (
            Some(WriteFence::Closed),
            ErrorCode::NotEnoughReplicas,
            "fenced",
        ),
        (None, ErrorCode::None, ""),
    ] {
        let topics = vec![topic];
        broker
            .node
            .command(Command::Mirror(MirrorCommand::Fence { topics, fence }));
        assert_answer(&broker, batch(1), error, text);
    }
}
