//! The authorizer, through the table of APIs and with real logs and coordinators.

mod acls;
mod every_api;
mod groups;
mod listeners;
mod records;
mod requests;
mod topics;

use std::fmt::Debug;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::security::Principal;
use chronik_base::security::acl::testing::acl;
use chronik_base::security::acl::{AclBinding, AclBindingFilter};
use chronik_coordinator::share_state::SHARE_STATE_TOPIC;
use chronik_coordinator::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use chronik_core::metadata::{Command, ListenerId};
use chronik_core::stream::Acks;
use chronik_core::stream::testing::{append, batch};
use chronik_protocol::{StrBytes, Uuid};
use kafka_wire::RequestResponsePair;

use crate::api_spec::{self, ApiSpec};
use crate::request_handler::{ApiRequest, ApiRequestHandler as _, ApiResponse, StartedRequest};
use crate::session::Session;
use crate::testing::{TestBroker, decoded, encoded, wire_id};

const TOPIC_DENIED: i16 = 29;
const GROUP_DENIED: i16 = 30;
const CLUSTER_DENIED: i16 = 31;
const TRANSACTIONAL_ID_DENIED: i16 = 53;

/// A broker with an authorizer, and the topic `t` with three records.
struct Fixture {
    test: TestBroker,
    topic_id: Uuid,
}

/// A connection of a user.
struct Client<'a> {
    test: &'a TestBroker,
    session: Arc<Session>,
}

impl Fixture {
    async fn start() -> Self {
        let test = TestBroker::with(&[
            (
                "authorizer.class.name",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            ),
            ("super.users", "User:admin"),
            ("group.consumer.assignment.interval.ms", "0"),
            ("group.streams.initial.rebalance.delay.ms", "0"),
            ("offsets.commit.timeout.ms", "60000"),
            ("share.coordinator.write.timeout.ms", "60000"),
        ]);
        for topic in [OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, SHARE_STATE_TOPIC] {
            test.node.create(topic, 1);
        }
        let topic_id = wire_id(test.node.create("t", 1));
        let fixture = Self { test, topic_id };
        fixture.append();
        let broker = &fixture.test.broker;
        let loaded = async {
            while broker.groups.list().await.is_err() || broker.transactions.list().await.is_err() {
                tokio::task::yield_now().await;
            }
        };
        in_time(&fixture.test, loaded).await;
        fixture
    }

    fn append(&self) {
        let partition = self.test.node.partitions.by_name("t", 0).unwrap();
        append(&partition, batch(3), Acks::All).unwrap();
        self.test.node.flush();
    }

    fn connect(&self, user: &str) -> Client<'_> {
        Client::new(&self.test, user, ListenerId::UNNAMED)
    }

    /// Creates ACLs for alice. Each is `OPERATION RESOURCE_TYPE NAME`.
    fn allow(&self, rights: &[&str]) {
        self.test.node.command(Command::AlterAcls {
            delete: Vec::new(),
            create: rights.iter().copied().map(alice_may).collect(),
        });
    }

    fn revoke(&self, right: &str) {
        self.test.node.command(Command::AlterAcls {
            delete: vec![AclBindingFilter::exactly(&alice_may(right))],
            create: Vec::new(),
        });
    }
}

fn alice_may(right: &str) -> AclBinding {
    acl(&format!("allow alice * {right}"))
}

/// Runs `work`, and meanwhile flushes the WAL and applies new metadata, as a node does.
async fn in_time<T>(test: &TestBroker, work: impl Future<Output = T>) -> T {
    let mut images = test.broker.metadata.subscribe();
    let apply = async {
        while images.changed().await.is_ok() {
            let image = Arc::clone(&images.borrow());
            // Removing a replica waits for the WAL, which only this thread flushes.
            if image.topic("t").is_some() && image.node(test.broker.node).is_some() {
                test.node.partitions.apply(&image).unwrap();
            }
        }
    };
    let work = tokio::time::timeout(Duration::from_mins(1), work);
    tokio::select! {
        biased;
        () = apply => unreachable!("the broker keeps its metadata plane"),
        outcome = test.flushed(work) => outcome.expect("it ends in time"),
    }
}

impl<'a> Client<'a> {
    fn new(test: &'a TestBroker, user: &str, listener: ListenerId) -> Self {
        let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 9));
        let session = Arc::new(Session::new(listener, peer, Principal::user(user)));
        Self { test, session }
    }

    async fn send(&self, api: &'static ApiSpec, version: i16, body: Bytes) -> ApiResponse {
        let started = self.test.broker.start(ApiRequest {
            api,
            version,
            client_id: StrBytes::default(),
            session: Arc::clone(&self.session),
            body,
        });
        let response = async {
            match started.expect("the request is valid") {
                StartedRequest::Pipelined(response) => response.await,
                StartedRequest::Deferred(response) => response.await.await,
                StartedRequest::Serial(response) | StartedRequest::Cancellable(response) => {
                    response.await
                }
            }
        };
        in_time(self.test, response).await
    }

    async fn call<Q: RequestResponsePair>(&self, version: i16, request: Q) -> Q::Response {
        let api = api_spec::find(Q::API_KEY.value()).expect("the API is served");
        match self.send(api, version, encoded(&request, version)).await {
            ApiResponse::Send(body) => decoded(&body, version),
            other => panic!("{api:?} ended with {other:?}"),
        }
    }

    /// The errors in the response to a request.
    async fn errors<Q>(&self, version: i16, request: Q) -> Vec<i16>
    where
        Q: RequestResponsePair<Response: Debug>,
    {
        errors(&self.call(version, request).await)
    }
}

/// All error codes in a response but 0, at any depth.
fn errors(response: &impl Debug) -> Vec<i16> {
    let text = format!("{response:?}");
    let codes = text.split("error_code: ").skip(1).map(|rest| {
        let number = rest.split([',', ' ']).next().unwrap();
        number.parse::<i16>().unwrap()
    });
    codes.filter(|code| *code != 0).collect()
}
