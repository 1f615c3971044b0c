use std::sync::atomic::{AtomicBool, Ordering};

use kafka_wire::api_versions_response::ApiVersion as ApiVersionRange;
use kafka_wire::metadata_response::MetadataResponseBroker;
use kafka_wire::{
    ApiVersionsRequest, ApiVersionsResponse, FetchRequest, FindCoordinatorResponse, KafkaRequest,
};
use kafka_wire_core::ApiVersion;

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

/// Answers with the versions of Kafka 2.1.
fn answer_as_old_kafka(request: &MockRequest) -> Reaction {
    if request.api == MetadataRequest::API_KEY {
        return request.respond_with_metadata();
    }
    if request.api == FindCoordinatorRequest::API_KEY {
        let broker = request.metadata().brokers.remove(0);
        return request.respond::<FindCoordinatorRequest>(&message!(FindCoordinatorResponse {
            node_id: broker.node_id,
            host: broker.host,
            port: broker.port,
        }));
    }
    let mut response = ApiVersionsResponse::default();
    let mut request = request.clone();
    if request.version.value() > 2 {
        request.version = ApiVersion::new(0);
        response.error_code = ErrorCode::UnsupportedVersion.code();
    } else {
        let newest = [
            (MetadataRequest::API_KEY, 7),
            (FindCoordinatorRequest::API_KEY, 2),
        ];
        response.api_keys = Vec::from(newest.map(|(key, max_version)| {
            message!(ApiVersionRange {
                api_key: key.value(),
                max_version
            })
        }));
    }
    request.respond::<ApiVersionsRequest>(&response)
}

#[tokio::test]
async fn kafka_2_1_names_its_versions_its_topics_and_a_coordinator() {
    let broker = MockBroker::start_raw(None, answer_as_old_kafka).await;
    let client = connect(&broker.address()).await;
    assert!(client.topic("t").await.expect("answered").id.is_zero());
    let coordinator = client.coordinator("g").await.expect("found");
    assert_eq!(coordinator.address(), broker.address());
    assert_eq!(coordinator.version_of::<MetadataRequest>().ok(), Some(7));
}

fn metadata_of_cluster(request: &MockRequest, id: &str) -> MetadataResponse {
    let mut metadata = request.metadata();
    metadata.cluster_id = Some(StrBytes::from(id));
    metadata
}

fn pinned(bootstrap_servers: &str, id: &str) -> Arc<NetworkClient> {
    NetworkClient::named("test", bootstrap_servers, ClientSecurity::default()).pinned_to(id.into())
}

#[tokio::test]
async fn mirror_rule_18_a_pinned_client_checks_the_cluster_of_each_new_connection() {
    let has_moved = Arc::new(AtomicBool::new(false));
    let moved = Arc::clone(&has_moved);
    let broker = MockBroker::start(move |request| {
        let id = ["old", "new"][usize::from(moved.load(Ordering::Relaxed))];
        request.respond::<MetadataRequest>(&metadata_of_cluster(request, id))
    })
    .await;
    let client = pinned(&broker.address(), "old");
    client.own_connection(NODE_ID).await.expect("connected");
    has_moved.store(true, Ordering::Relaxed);
    client.reconnect();
    let errors = [
        client.own_connection(NODE_ID).await.err(),
        client.metadata(None).await.err(),
    ];
    for error in errors {
        assert!(
            matches!(&error, Some(ClientError::WrongCluster { found, .. }) if found == "new"),
            "{error:?}"
        );
    }
}

#[tokio::test]
async fn a_pinned_client_uses_the_other_brokers_if_its_bootstrap_server_is_of_no_use() {
    let other = MockBroker::start(|request| {
        request.respond::<MetadataRequest>(&metadata_of_cluster(request, "old"))
    })
    .await;
    let address: std::net::SocketAddr = other.address().parse().expect("an address");
    let has_moved = Arc::new(AtomicBool::new(false));
    let moved = Arc::clone(&has_moved);
    let bootstrap = MockBroker::start(move |request| {
        let id = ["old", "new"][usize::from(moved.load(Ordering::Relaxed))];
        let mut metadata = metadata_of_cluster(request, id);
        metadata.brokers.push(message!(MetadataResponseBroker {
            node_id: NODE_ID + 1,
            host: StrBytes::from(address.ip().to_string()),
            port: i32::from(address.port()),
        }));
        request.respond::<MetadataRequest>(&metadata)
    })
    .await;
    let client = pinned(&bootstrap.address(), "old");
    client.metadata(None).await.expect("answered");
    has_moved.store(true, Ordering::Relaxed);
    client.reconnect();
    let next = client.any_broker().await.expect("connected");
    assert_eq!(next.address(), other.address());
}
