//! Requests between nodes over real connections, with and without mutual TLS.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::grpc;
use chronik_base::io::net::Network as _;
use chronik_base::io::net::real::RealNetwork;
use chronik_base::io::net::tls::TlsNetwork;
use chronik_base::io::net::tls::testing::Authority;
use chronik_base::timeouts::TimeoutScale;
use chronik_core::metadata::testing::node;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::{Code, Status};
use uuid::Uuid;

use super::super::nodes::OtherNodes;
use super::super::proto::*;
use super::super::{CallerAuthenticator, ClaimedIdentity, GrpcNodes};
use super::fixture::{Cluster, id};

#[tokio::test]
async fn nodes_ask_each_other_over_the_network() {
    let cluster = Cluster::of(2).await;
    cluster.topic(&[&[0]], 10).await;
    cluster.drain(0).await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    let served = admin_server::AdminServer::new(cluster.services[0].clone());
    let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
    let server = tokio::spawn(
        tonic::transport::Server::builder()
            .add_service(served)
            .serve_with_incoming(incoming),
    );
    let nodes = GrpcNodes::new(
        Arc::new(RealNetwork),
        "c",
        ClaimedIdentity::node(id(1), None),
    );
    assert_eq!(
        nodes.raft(id(0), &address).await.expect("answered").leader,
        Some(0)
    );
    let replicas = nodes
        .replicas(id(0), &address)
        .await
        .expect("answered")
        .replicas;
    assert_eq!(
        replicas,
        [Replica {
            topic: "t".to_owned(),
            partition: 0,
            bytes: 10
        }]
    );
    server.abort();
    assert!(server.await.expect_err("stopped").is_cancelled());
    let unserved = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a free port");
    let address = unserved.local_addr().expect("bound").to_string();
    drop(unserved);
    let gone = tokio::time::timeout(Duration::from_secs(20), nodes.raft(id(0), &address))
        .await
        .expect("it does not wait long for a dead node");
    assert_eq!(
        gone.err().map(|status| status.code()),
        Some(Code::Unavailable)
    );
}

/// The network of a process that has this node's certificate.
async fn network(authority: &Authority, node: i32) -> (Arc<TlsNetwork>, TempDir) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    authority.issue(dir.path(), &[&format!("chronik://c/node/{node}")]);
    let network = TlsNetwork::open(Arc::new(RealNetwork), dir.path())
        .await
        .expect("the certificate is valid");
    (Arc::new(network), dir)
}

/// The messages of an error and its causes.
fn causes(status: &Status) -> String {
    let first: &dyn std::error::Error = status;
    let each: Vec<String> = std::iter::successors(Some(first), |cause| cause.source())
        .map(ToString::to_string)
        .collect();
    each.join("; ")
}

#[tokio::test]
async fn with_tls_a_node_accepts_only_callers_and_servers_with_the_expected_certificate() {
    let (authority, cluster, stop) = (
        Authority::new(),
        Cluster::of(2).await,
        CancellationToken::new(),
    );
    let ((zero, _zero), (one, _one)) = (network(&authority, 0).await, network(&authority, 1).await);
    let listener = zero.listen("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().to_string();
    let authenticator = CallerAuthenticator::new("c", cluster.plane.clone());
    let service =
        admin_server::AdminServer::with_interceptor(cluster.services[0].clone(), authenticator);
    let server = tokio::spawn(grpc::serve(
        listener,
        Routes::new(service),
        TimeoutScale::default(),
        stop.clone(),
    ));

    let nodes = |cluster: &str, node, directory| {
        GrpcNodes::new(
            one.clone(),
            cluster,
            ClaimedIdentity::node(id(node), directory),
        )
    };
    let own = nodes("c", 1, Some(node(1).directory));
    assert_eq!(
        own.raft(id(0), &address)
            .await
            .expect("both certificates are right")
            .leader,
        Some(0)
    );
    let wrong_node = own
        .raft(id(2), &address)
        .await
        .expect_err("node 2 is not at this address");
    let why = "answers with the certificate of node 0 of c, not of node 2 of c";
    assert!(causes(&wrong_node).contains(why), "{}", causes(&wrong_node));
    assert_eq!(wrong_node.code(), Code::Unavailable);
    let wrong_cluster = nodes("d", 1, None)
        .raft(id(0), &address)
        .await
        .expect_err("another cluster's node 0");
    assert!(
        causes(&wrong_cluster).contains("not of node 0 of d"),
        "{}",
        causes(&wrong_cluster)
    );
    let wrong_claim = nodes("c", 0, None)
        .raft(id(0), &address)
        .await
        .expect_err("the certificate is node 1's");
    assert_eq!(wrong_claim.code(), Code::Unauthenticated, "{wrong_claim}");
    let wrong_directory = nodes("c", 1, Some(Uuid::from_u128(1)))
        .raft(id(0), &address)
        .await
        .expect_err("another directory");
    assert_eq!(
        wrong_directory.code(),
        Code::PermissionDenied,
        "{wrong_directory}"
    );
    stop.cancel();
    server
        .await
        .expect("it does not panic")
        .expect("it ends in order");
}
