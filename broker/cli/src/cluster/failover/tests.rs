//! Fake nodes follow a script that advances with their requests, so that no outcome depends on timing.

use std::future::{Ready, ready};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Router;
use axum::routing::post;
use chronik_base::io::grpc;
use chronik_base::io::net::Network as _;
use chronik_base::io::net::real::RealNetwork;
use chronik_base::timeouts::TimeoutScale;
use chronik_mirror::proto::{DescribeMirrorsRequest, DescribeMirrorsResponse};
use serde_json::{Value, json};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::server::{Grpc, UnaryService};
use tonic_prost::ProstCodec;

use super::*;
use crate::admin_service::AdminArgs;
use crate::cluster::{reassign, status};
use chronik_server::admin::proto::{
    DescribeNodeRequest, DescribeNodeResponse, ListReassignmentsRequest, ListReassignmentsResponse,
    ListUnhealthyPartitionsRequest, ListUnhealthyPartitionsResponse, RaftGroup,
};

const LEADER: i32 = 2;
/// The requests of `cluster status`: for the connection, the cluster, its partitions, moves and mirrors.
const STATUS_REQUESTS: usize = 5;

/// The leader that a node knows when it gets its request with this number, or why the request fails.
type Script = Arc<dyn Fn(usize) -> Result<Option<i32>, Status> + Send + Sync>;

struct FakeNode {
    address: String,
    requests: Arc<AtomicUsize>,
    server: tokio::task::JoinHandle<Result<(), tonic::transport::Error>>,
    running: DropGuard,
}

struct Method<F>(F);

impl<I, O, F: Fn(I) -> Result<O, Status>> UnaryService<I> for Method<F> {
    type Response = O;
    type Future = Ready<Result<tonic::Response<O>, Status>>;

    fn call(&mut self, request: tonic::Request<I>) -> Self::Future {
        ready(self.0(request.into_inner()).map(tonic::Response::new))
    }
}

struct Calls {
    script: Script,
    requests: Arc<AtomicUsize>,
}

impl Calls {
    /// Serves a method. `answer` gets the leader that the node knows.
    fn route<I, O>(
        &self,
        path: &str,
        answer: impl Fn(I, Option<i32>) -> O + Clone + Send + Sync + 'static,
    ) -> Router
    where
        I: prost::Message + Default + 'static,
        O: prost::Message + 'static,
    {
        let (script, requests) = (self.script.clone(), self.requests.clone());
        let method = move |request: I| {
            let leader = script(requests.fetch_add(1, Ordering::SeqCst))?;
            Ok(answer(request, leader))
        };
        let handler = move |request: axum::extract::Request| async move {
            let mut grpc = Grpc::new(ProstCodec::<O, I>::default());
            grpc.unary(Method(method), request).await
        };
        Router::new().route(path, post(handler))
    }

    fn router(&self, id: i32) -> Router {
        let admin = |method: &str| format!("/chronik.admin.v1.Admin/{method}");
        let node = |_: DescribeNodeRequest, leader| DescribeNodeResponse {
            leader,
            ..Default::default()
        };
        let cluster = move |_: DescribeClusterRequest, leader| DescribeClusterResponse {
            answered_by: id,
            raft: Some(RaftGroup {
                leader,
                ..Default::default()
            }),
            ..Default::default()
        };
        let partitions =
            |_: ListUnhealthyPartitionsRequest, _| ListUnhealthyPartitionsResponse::default();
        let moves = |_: ListReassignmentsRequest, _| ListReassignmentsResponse::default();
        let mirrors = |_: DescribeMirrorsRequest, _| DescribeMirrorsResponse {
            fenced_topics: vec!["orders".to_owned()],
            ..Default::default()
        };
        self.route(&admin("DescribeNode"), node)
            .merge(self.route(&admin("DescribeCluster"), cluster))
            .merge(self.route(&admin("ListUnhealthyPartitions"), partitions))
            .merge(self.route(&admin("ListReassignments"), moves))
            .merge(self.route("/chronik.mirror.v1.Mirrors/DescribeMirrors", mirrors))
    }
}

impl FakeNode {
    async fn start(
        id: i32,
        script: impl Fn(usize) -> Result<Option<i32>, Status> + Send + Sync + 'static,
    ) -> Self {
        let calls = Calls {
            script: Arc::new(script),
            requests: Arc::default(),
        };
        let listener = RealNetwork.listen("127.0.0.1:0").await;
        let listener = listener.expect("a free port");
        let stop = CancellationToken::new();
        Self {
            address: listener.local_addr().to_string(),
            server: tokio::spawn(grpc::serve(
                listener,
                calls.router(id).into(),
                TimeoutScale::default(),
                stop.clone(),
            )),
            requests: calls.requests,
            running: stop.drop_guard(),
        }
    }

    async fn healthy(id: i32) -> Self {
        Self::start(id, |_| Ok(Some(LEADER))).await
    }

    /// It learns of the leader after two descriptions of the cluster at least.
    async fn electing(id: i32) -> Self {
        Self::start(id, |request| Ok((request > 5).then_some(LEADER))).await
    }

    async fn stopping_after(id: i32, requests: usize) -> Self {
        Self::start(id, move |request| {
            let answer = (request < requests).then_some(Some(LEADER));
            answer.ok_or_else(|| Status::unavailable("this node is stopping"))
        })
        .await
    }

    /// Closes its port and its connections.
    async fn exit(self) {
        drop(self.running);
        let served = self.server.await.expect("the server does not panic");
        served.expect("the server stops");
    }
}

async fn connect(addresses: &[&str]) -> AdminConnection {
    let args = AdminArgs::new(addresses.join(","), None);
    args.connect().await.expect("a node answers")
}

async fn status_json(connection: &AdminConnection) -> Value {
    json!(status::fetch(connection).await.expect("a status"))
}

#[tokio::test]
async fn a_healthy_node_is_asked_once() {
    let (first, second) = (FakeNode::healthy(0).await, FakeNode::healthy(1).await);
    let status = status_json(&connect(&[&first.address, &second.address]).await).await;
    assert_eq!(status["answered_by"], 0);
    let requests = [first, second].map(|it| it.requests.load(Ordering::SeqCst));
    assert_eq!(requests, [STATUS_REQUESTS, 0]);
}

#[tokio::test]
async fn an_election_is_waited_out() {
    let node = FakeNode::electing(0).await;
    let status = status_json(&connect(&[&node.address]).await).await;
    assert_eq!(status["metadata"]["leader"], LEADER);

    let node = FakeNode::electing(0).await;
    let cluster = describe_after_election(&connect(&[&node.address]).await).await;
    assert!(has_leader(&cluster.expect("a description")));

    let node = FakeNode::electing(0).await;
    let moves = reassign::fetch(&connect(&[&node.address]).await).await;
    assert!(has_leader(&moves.expect("the moves").1));
}

#[tokio::test]
async fn another_node_answers_if_the_first_stops_between_any_two_requests() {
    let other = FakeNode::healthy(1).await;
    for requests in 1..STATUS_REQUESTS {
        let first = FakeNode::stopping_after(0, requests).await;
        let status = status_json(&connect(&[&first.address, &other.address]).await).await;
        assert_eq!(status["answered_by"], 1, "after {requests} requests");
        assert_eq!(status["fenced_topics"], json!(["orders"]));
    }
}

#[tokio::test]
async fn another_node_answers_if_the_first_has_exited() {
    let (first, other) = (FakeNode::healthy(0).await, FakeNode::healthy(1).await);
    let connection = connect(&[&first.address, &other.address]).await;
    first.exit().await;
    assert_eq!(status_json(&connection).await["answered_by"], 1);
}

#[tokio::test]
async fn a_node_that_is_cut_off_or_hangs_does_not_hide_the_leader() {
    let cut_off = FakeNode::start(0, |_| Ok(None)).await;
    let hanging = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let hanging_address = hanging.local_addr().expect("an address").to_string();
    let other = FakeNode::healthy(2).await;
    let connection = connect(&[&cut_off.address, &hanging_address, &other.address]).await;
    assert_eq!(status_json(&connection).await["answered_by"], 2);
}

#[tokio::test]
async fn without_a_majority_the_answer_is_what_a_remaining_node_knows() {
    let stopping = FakeNode::stopping_after(0, 1).await;
    let remaining = FakeNode::start(1, |_| Ok(None)).await;
    for addresses in [
        [stopping.address.as_str(), &remaining.address],
        [&remaining.address, &stopping.address],
    ] {
        let connection = connect(&addresses).await;
        let cluster = read_within(
            ELECTION_POLL_INTERVAL * 2,
            &connection,
            describe,
            has_leader,
        )
        .await;
        let cluster = cluster.expect("a description");
        assert_eq!((cluster.answered_by, has_leader(&cluster)), (1, false));
    }
}

#[tokio::test]
async fn a_refusal_is_not_repeated() {
    let node = FakeNode::start(0, |request| match request {
        0 => Ok(Some(LEADER)),
        _ => Err(Status::permission_denied("not allowed")),
    })
    .await;
    let refused = describe_after_election(&connect(&[&node.address]).await).await;
    assert_eq!(refused.expect_err("refused").to_string(), "not allowed");
    assert_eq!(node.requests.load(Ordering::SeqCst), 2);
}
