use kafka_wire::{FetchRequest, KafkaRequest};

use super::super::mock_broker::{MockBroker, MockRequest, NODE_ID, Reaction};
use super::*;

/// The newest Fetch version with topic names.
const FETCH_VERSION: i16 = 12;

/// Answers Metadata requests, and hangs after any other.
fn answer_metadata_only(request: &MockRequest) -> Reaction {
    if request.api == MetadataRequest::API_KEY {
        request.respond_with_metadata()
    } else {
        Reaction::Hang
    }
}

async fn connect(bootstrap_servers: &str) -> Arc<NetworkClient> {
    let connected = NetworkClient::connect(bootstrap_servers).await;
    connected.expect("a mock broker accepts connections")
}

/// Otherwise a producer would take a second connection to the same node for a new leader, and send
/// its records again.
#[tokio::test]
async fn tasks_that_connect_at_the_same_time_get_the_same_connection() {
    let broker = MockBroker::start(answer_metadata_only).await;
    let client = connect(&broker.address()).await;
    // Now the client knows the node's address, so that both calls begin with the connection.
    client.metadata(None).await.expect("answered");
    let (one, other) = tokio::join!(client.leader(NODE_ID), client.leader(NODE_ID));
    let (one, other) = (one.expect("connected"), other.expect("connected"));
    assert!(Arc::ptr_eq(&one, &other) && !one.is_closed());
}

/// On a slow link the response to a Fetch request can take longer than the timeout of a Metadata
/// request.
#[tokio::test]
async fn metadata_does_not_wait_for_records() {
    let broker = MockBroker::start(answer_metadata_only).await;
    let client = connect(&broker.address()).await;
    let leader = client.leader(NODE_ID).await.expect("connected");
    let fetch = FetchRequest::default();
    tokio::select! {
        biased;
        fetched = leader.send_up_to(FETCH_VERSION, &fetch) => panic!("unexpected: {fetched:?}"),
        metadata = client.metadata(None) => assert_eq!(metadata.expect("answered").brokers.len(), 1),
    }
}

#[tokio::test]
async fn a_server_whose_connection_has_failed_is_tried_last() {
    let failing = MockBroker::start(|_| Reaction::CloseConnection).await;
    let working = MockBroker::start(answer_metadata_only).await;
    let client = connect(&format!("{},{}", failing.address(), working.address())).await;
    client
        .metadata(None)
        .await
        .expect_err("the connection is closed");
    let next = client.any_broker().await.expect("connected");
    assert_eq!(next.address(), working.address());
}
