//! Clients with quotas, on real connections to a broker. The clock is paused, so these tests do not
//! wait.

mod addresses;
mod fetch;
mod mutations;
mod produce;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use chronik_base::security::Principal;
use chronik_core::metadata::ListenerId;
use chronik_core::stream::testing::{append, value_batch};
use chronik_core::stream::{Acks, Partition};
use chronik_protocol::message;
use kafka_wire::create_partitions_request::CreatePartitionsTopic;
use kafka_wire::create_topics_request::CreatableTopic;
use kafka_wire::fetch_request::{FetchPartition, FetchTopic};
use kafka_wire::metadata_request::MetadataRequestTopic;
use kafka_wire::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_wire::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, FetchRequest, FetchResponse,
    KafkaRequest, MetadataRequest, ProduceRequest, RequestResponsePair, ShareFetchRequest,
    StreamsGroupDescribeRequest,
};
use kafka_wire_core::{ApiVersion, DecodeLimits, KafkaDecode, KafkaEncode};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::close_reason::{CloseReason, ListenerEvent};
use crate::metrics::ListenerMetrics;
use crate::network::connection::Connection;
use crate::network::limits::ConnectionLimits;
use crate::network::listener_context::ListenerContext;
use crate::network::request_memory::RequestMemory;
use crate::session::Session;
use crate::testing::{TestBroker, encoded};
use crate::{Broker, api_spec};

const SECOND: Duration = Duration::from_secs(1);
const ALICE: (&str, Option<&str>) = ("user", Some("alice"));

/// A broker with the topic `t`.
struct Server {
    test: TestBroker,
    partition: Arc<Partition>,
    listener: Arc<ListenerContext<Arc<Broker>>>,
}

impl Server {
    fn start() -> Self {
        let test = TestBroker::start();
        let limits = ConnectionLimits {
            max_idle: Some(20 * SECOND),
            receive_timeout: 5 * SECOND,
            ..ConnectionLimits::default()
        };
        let listener = Arc::new(ListenerContext {
            handler: Arc::clone(&test.broker),
            memory: RequestMemory::new(&limits),
            limits,
            metrics: Arc::new(ListenerMetrics::default()),
            close_signal: Default::default(),
        });
        Self {
            partition: test.node.partition("t"),
            test,
            listener,
        }
    }

    /// Gives the user `alice` a quota.
    fn with_quota(key: &str, value: f64) -> Self {
        let server = Self::start();
        server.test.set_quota(&[ALICE], key, Some(value));
        server
    }

    fn connect(&self, user: &str, id: &'static str) -> Client<'_> {
        let (stream, server) = tokio::io::duplex(1 << 20);
        let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 9));
        let session = Session::new(ListenerId::UNNAMED, peer, Principal::user(user));
        let connection = Connection::new(Arc::clone(&self.listener), server, Arc::new(session));
        Client {
            server: self,
            id,
            stream,
            connection: tokio::spawn(async move { connection.serve().await.0 }),
        }
    }

    /// Appends batches of one record.
    fn fill(&self, batches: usize, bytes: usize) {
        for _ in 0..batches {
            append(&self.partition, batch_of(bytes), Acks::Leader).expect("the node leads");
        }
        self.test.node.flush();
    }

    /// The number of records in `t`.
    fn records(&self) -> i64 {
        self.test.node.flush();
        self.partition.offsets().high_watermark.get()
    }
}

struct Client<'a> {
    server: &'a Server,
    id: &'static str,
    stream: DuplexStream,
    connection: JoinHandle<CloseReason>,
}

impl Client<'_> {
    async fn send<R: KafkaRequest + KafkaEncode>(&mut self, version: i16, request: &R) {
        let api = api_spec::find(R::API_KEY.value()).expect("the API is served");
        let mut frame = Vec::new();
        frame.put_i16(api.key);
        frame.put_i16(version);
        frame.put_i32(7);
        frame.put_i16(self.id.len() as i16);
        frame.put_slice(self.id.as_bytes());
        frame.put_bytes(0, api.is_flexible(version).into());
        frame.put_slice(&encoded(request, version));
        self.stream.write_u32(frame.len() as u32).await.unwrap();
        self.stream.write_all(&frame).await.unwrap();
    }

    /// Sends a request and receives its response. The WAL is flushed every 10 ms meanwhile.
    async fn call<R>(&mut self, version: i16, request: &R) -> R::Response
    where
        R: RequestResponsePair + KafkaEncode,
    {
        self.send(version, request).await;
        let receive = async {
            let mut frame = vec![0; self.stream.read_u32().await.unwrap() as usize];
            self.stream.read_exact(&mut frame).await.unwrap();
            Bytes::from(frame)
        };
        let flush = async {
            loop {
                sleep(Duration::from_millis(10)).await;
                self.server.test.node.flush();
            }
        };
        let frame = tokio::select! {
            biased;
            frame = timeout(600 * SECOND, receive) => frame.expect("the response arrives"),
            () = flush => unreachable!("it has no end"),
        };
        let api = api_spec::find(R::API_KEY.value()).expect("the API is served");
        let body = frame.slice(4 + api.response_header_version(version) as usize..);
        R::Response::decode_from_bytes(body, ApiVersion::new(version), DecodeLimits::default())
            .expect("it can be decoded")
    }

    /// Produces a request of `bytes`. Returns the throttle time.
    async fn produce(&mut self, bytes: usize) -> i32 {
        let response = self.call(9, &produce(bytes, 1)).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        response.throttle_time_ms
    }

    /// The whole seconds until the connection answers another request.
    async fn muted_seconds(&mut self) -> u64 {
        let since = Instant::now();
        self.call(9, &metadata(&[])).await;
        since.elapsed().as_secs_f64().round() as u64
    }

    /// Returns the error code of each topic, and the throttle time.
    async fn create(&mut self, version: i16, topics: &[(&str, i32)]) -> (Vec<i16>, i32) {
        let response = self.call(version, &create_topics(topics)).await;
        let codes = response.topics.iter().map(|topic| topic.error_code);
        (codes.collect(), response.throttle_time_ms)
    }
}

/// A batch of exactly `bytes`, with one record.
fn batch_of(bytes: usize) -> Bytes {
    let with_value = |len: usize| value_batch(["v".repeat(len)]);
    let batch = with_value(2 * bytes - with_value(bytes).len());
    assert_eq!(batch.len(), bytes);
    batch
}

/// A request of version 9 whose body has `bytes`.
fn produce(bytes: usize, acks: i16) -> ProduceRequest {
    let with_batch = |len: usize| {
        let partition_data = vec![message!(PartitionProduceData {
            records: Some(batch_of(len))
        })];
        let topic_data = vec![message!(TopicProduceData {
            name: "t".into(),
            partition_data
        })];
        message!(ProduceRequest { acks, topic_data })
    };
    with_batch(2 * bytes - encoded(&with_batch(bytes), 9).len())
}

/// A request without a session.
fn fetch(fetch_offset: i64) -> FetchRequest {
    let partitions = vec![message!(FetchPartition {
        fetch_offset,
        partition_max_bytes: 1 << 20
    })];
    let topics = vec![message!(FetchTopic {
        topic: "t".into(),
        partitions
    })];
    message!(FetchRequest {
        max_bytes: 50 << 20,
        min_bytes: 1,
        topics
    })
}

fn fetched_bytes(response: &FetchResponse) -> usize {
    assert_eq!(response.error_code, 0);
    let partitions = response.responses.iter().flat_map(|it| &it.partitions);
    partitions.flat_map(|it| &it.records).map(Bytes::len).sum()
}

fn metadata(names: &[&str]) -> MetadataRequest {
    let topic = |name: &&str| {
        message!(MetadataRequestTopic {
            name: Some((*name).into())
        })
    };
    message!(MetadataRequest {
        topics: Some(names.iter().map(topic).collect()),
        allow_auto_topic_creation: true,
    })
}

fn create_topics(topics: &[(&str, i32)]) -> CreateTopicsRequest {
    let topic = |&(name, num_partitions): &(&str, i32)| {
        message!(CreatableTopic {
            name: name.into(),
            num_partitions,
            replication_factor: 1
        })
    };
    // The test node does not apply proposals of handlers, so the response comes at the timeout.
    message!(CreateTopicsRequest {
        topics: topics.iter().map(topic).collect(),
        timeout_ms: 100
    })
}

#[tokio::test(start_paused = true)]
async fn every_kind_of_response_has_the_throttle_time_of_the_request_quota() {
    // Any handler exceeds this.
    let server = Server::with_quota("request_percentage", 1e-12);
    let mut client = server.connect("alice", "app");
    let times = [
        client.produce(1000).await,
        client.call(12, &fetch(0)).await.throttle_time_ms,
        client.call(9, &metadata(&[])).await.throttle_time_ms,
        (client.call(1, &ShareFetchRequest::default()).await).throttle_time_ms,
        (client
            .call(0, &StreamsGroupDescribeRequest::default())
            .await)
            .throttle_time_ms,
    ];
    assert_eq!(times, [1000; 5]);
    assert_eq!(client.muted_seconds().await, 1);
    let old = client.call(1, &metadata(&[])).await;
    assert_eq!(old.throttle_time_ms, 0, "version 1 lacks the field");
    assert_eq!(client.muted_seconds().await, 1);

    let mut client = server.connect("alice", "app");
    client.send(9, &produce(1000, 0)).await;
    assert_eq!(client.muted_seconds().await, 0, "acks=0 is exempt");
}

#[tokio::test(start_paused = true)]
async fn a_throttled_connection_is_neither_idle_nor_slow() {
    let server = Server::with_quota("producer_byte_rate", 100.0);
    let mut client = server.connect("alice", "app");
    assert_eq!(client.produce(7000).await, 60_000);
    let since = Instant::now();
    // The beginning of a request.
    client.stream.write_u32(100).await.unwrap();
    let reason = client.connection.await.unwrap();
    assert!(matches!(reason, CloseReason::SlowRequest), "{reason}");
    assert_eq!(since.elapsed().as_secs_f64().round() as u64, 60 + 5);

    let mut client = server.connect("alice", "app");
    let throttle_time = Duration::from_millis(client.produce(7000).await as u64);
    let since = Instant::now();
    let reason = client.connection.await.unwrap();
    assert!(matches!(reason, CloseReason::Idle), "{reason}");
    assert!(since.elapsed().abs_diff(throttle_time + 20 * SECOND) < SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_throttled_connection_ends_at_once_with_its_client_or_the_node() {
    let server = Server::with_quota("producer_byte_rate", 100.0);
    let mut leaving = server.connect("alice", "app");
    let mut staying = server.connect("alice", "app");
    assert!(leaving.produce(7000).await > 0 && staying.produce(7000).await > 0);
    staying.send(9, &produce(1000, 1)).await;
    let since = Instant::now();
    drop(leaving.stream);
    let reason = leaving.connection.await.unwrap();
    assert!(matches!(reason, CloseReason::ClosedByClient), "{reason}");
    let close_signal = server.listener.close_signal.load_full();
    close_signal.trigger(ListenerEvent::Shutdown);
    let reason = staying.connection.await.unwrap();
    assert!(matches!(reason, CloseReason::Listener(_)), "{reason}");
    assert_eq!(since.elapsed(), Duration::ZERO);
}
