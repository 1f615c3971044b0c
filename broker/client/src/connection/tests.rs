use std::sync::atomic::AtomicUsize;

use chronik_protocol::message;
use futures::FutureExt;
use kafka_wire::{ProduceRequest, ProduceResponse};

use super::super::mock_broker::{MockBroker, Reaction};
use super::*;

/// The newest Produce version with topic names.
const PRODUCE_VERSION: i16 = 12;

/// Otherwise `produce --acks 0` would end while its last records are still in the write queue.
#[tokio::test]
async fn a_request_without_a_response_is_sent_only_when_it_is_written() {
    let broker = MockBroker::start(|_| Reaction::Hang).await;
    let connection =
        BrokerConnection::open(&broker.address(), Arc::default(), Arc::new(|_| ())).await;
    let connection = connection.expect("the mock broker accepts connections");
    let request = ProduceRequest::default();
    let mut sending = Box::pin(connection.send_without_response(PRODUCE_VERSION, &request));
    let outcome = sending.as_mut().now_or_never();
    assert!(outcome.is_none(), "the writing task has not run yet");
    sending.await.expect("the request is written");
}

#[tokio::test]
async fn a_connection_ends_at_the_timeout_of_a_request_that_its_caller_has_dropped() {
    let broker = MockBroker::start(|_| Reaction::Hang).await;
    let connection =
        BrokerConnection::open(&broker.address(), Arc::default(), Arc::new(|_| ())).await;
    let connection = connection.expect("the mock broker accepts connections");
    tokio::time::pause();
    let request = ProduceRequest::default();
    let sending = connection.send_up_to(PRODUCE_VERSION, &request);
    let outcome = tokio::time::timeout(Duration::from_secs(30), sending).await;
    assert!(outcome.is_err() && !connection.is_closed());
    tokio::time::advance(Duration::from_secs(10)).await;
    assert!(connection.is_closed());
}

/// The broker hangs after it has named a throttle time that is longer than any timeout.
#[tokio::test]
async fn a_throttle_time_is_reported_waited_for_and_not_part_of_the_timeout() {
    const THROTTLE_TIME: Duration = Duration::from_mins(2);
    let requests = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&requests);
    let broker = MockBroker::start(move |request| {
        if counted.fetch_add(1, Ordering::Relaxed) > 0 {
            return Reaction::Hang;
        }
        request.respond::<ProduceRequest>(&message!(ProduceResponse {
            throttle_time_ms: THROTTLE_TIME.as_millis() as i32
        }))
    })
    .await;
    let notices = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let noted = Arc::clone(&notices);
    let on_delay = Arc::new(move |why: &ClientError| noted.lock().push(why.to_string()));
    let connection = BrokerConnection::open(&broker.address(), Arc::default(), on_delay).await;
    let connection = connection.expect("the mock broker accepts connections");
    let request = ProduceRequest::default();
    let first = connection.send_up_to(PRODUCE_VERSION, &request).await;
    first.expect("the first request is answered");

    tokio::time::pause();
    let mut second = Box::pin(connection.send_up_to(PRODUCE_VERSION, &request));
    let early = tokio::time::timeout(THROTTLE_TIME / 2, &mut second).await;
    assert!(early.is_err(), "the request has not timed out");
    assert_eq!(requests.load(Ordering::Relaxed), 1, "it is held back");
    let throttled = format!(
        "throttled by a quota for 120 s at {} (producer_byte_rate or request_percentage)",
        broker.address()
    );
    assert_eq!(*notices.lock(), [throttled]);
    let error = second.await.expect_err("the broker hangs");
    assert!(matches!(error, ClientError::TimedOut { .. }), "{error}");
}
