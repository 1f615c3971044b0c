use futures::FutureExt;
use kafka_wire::ProduceRequest;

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
