//! An S3 server that refuses, is down, or is slow. Clients notice none of that, unless they need a record
//! that is only there.
//!
//! With `CHRONIK_LONG`, three nodes get each fault for `CHRONIK_OUTAGE_SECONDS` (300), and the test prints
//! the latency of writes during it, and in as much time before it.

use std::time::{Duration, Instant};

use chronik_base::testing::short_or_long;
use chronik_tests::clients::{client_config, create_producer, receive_records};
use chronik_tests::object_store::TestStore;
use chronik_tests::{Cluster, Node, NodeBuilder, WAIT_TIMEOUT, env_number, wait_until};
use futures::{StreamExt as _, TryStreamExt as _};
use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::message::{BorrowedMessage, Message};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{Offset, TopicPartitionList};
use tokio::task::block_in_place;

use super::{QUICK, create_tiered_topic, lines, local_bytes};

const RECORD_BYTES: usize = 2048;
/// The records of a topic that is read during a fault: 3 segments.
const OLD_RECORDS: usize = 1500;
/// The most that stays on a disk when all is uploaded.
const TAIL_BYTES: u64 = 2 << 20;

/// The cases share one server, because it takes seconds to start.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_serves_its_clients_whatever_the_store_does() {
    let Some(store) = TestStore::s3() else { return };
    a_missing_bucket_is_reported(&store);
    let cluster = a_wrong_key_is_reported_until_it_is_replaced(&store);
    an_outage_fails_no_write_and_skips_no_record(&store, &cluster).await;
}

fn assert_is_ready_and_says(node: &Node, parts: &[&str]) {
    wait_until("the node to name the cause", || {
        let lines = node.log_lines_containing(parts[0]);
        let mut lines = lines.iter().map(ToString::to_string);
        lines.any(|line| parts.iter().all(|part| line.contains(part)))
    });
    node.produce("plain", "a\n");
    assert_eq!(node.consume_all("plain"), "a\n");
    assert_eq!(node.http("GET", "/readyz", "").0, 200);
}

fn a_missing_bucket_is_reported(store: &TestStore) {
    let node = Node::start_with(&store.settings_with(&[("chronik.remote.url", "s3://missing")]));
    assert_is_ready_and_says(&node, &["s3://missing", "create the bucket"]);
}

/// Returns the cluster, and the directory of its keys.
fn a_wrong_key_is_reported_until_it_is_replaced(store: &TestStore) -> (Cluster, tempfile::TempDir) {
    let keys = tempfile::tempdir().unwrap();
    let write = |name, content| std::fs::write(keys.path().join(name), content).unwrap();
    let mut settings = store.settings_with(short_or_long(
        QUICK,
        &[
            ("chronik.backup.interval.ms", "10000"),
            ("log.retention.check.interval.ms", "1000"),
            ("log.segment.delete.delay.ms", "0"),
        ],
    ));
    settings.push(("chronik.remote.keys.dir", keys.path().to_str().unwrap()));
    let refusal = NodeBuilder::default().set_all(&settings).build().refusal();
    assert!(refusal.contains("access-key-id is missing"), "{refusal}");

    write("access-key-id", "test");
    write("secret-access-key", "hunter2");
    let cluster = Cluster::start(short_or_long(1, 3), &settings);
    assert_is_ready_and_says(&cluster[0], &[store.url(), "SignatureDoesNotMatch"]);
    assert_eq!(store.keys(""), [""; 0]);

    write("secret-access-key", "test-secret");
    wait_until("a backup", || !store.keys("backups/").is_empty());
    for secret in ["hunter2", "test-secret"] {
        assert!(cluster[0].log_lines_containing(secret).is_empty());
    }
    (cluster, keys)
}

async fn an_outage_fails_no_write_and_skips_no_record(
    store: &TestStore,
    (cluster, _keys): &(Cluster, tempfile::TempDir),
) {
    let (node, proxy) = (&cluster[0], store.proxy());
    let old = lines(0..OLD_RECORDS, RECORD_BYTES);
    for topic in ["live", "down", "slow"] {
        create_tiered_topic(node, topic, 1, cluster.node_count() as i32, &[]);
    }
    for topic in ["down", "slow"] {
        node.produce(topic, &old);
    }
    let mut writer = Writer::new(cluster);
    for (fault, delay) in [("down", 0), ("slow", 2)] {
        wait_until_uploaded(cluster, fault);
        let before = writer.write_while(|| false).await;

        proxy.set_down(fault == "down");
        proxy.set_delay(Duration::from_secs(delay));
        let read_failures = || metric(cluster, "chronik_remote_read_failures_total");
        let (requests, failures) = (proxy.requests("GET"), read_failures());
        let consumer = consumer_from_the_beginning(cluster, fault);
        let reader = tokio::spawn(async move {
            // `receive_records` would not wait for as long as the fault may last.
            let value = |message: BorrowedMessage<'_>| message.payload().map(<[u8]>::to_vec);
            let values = consumer.stream().take(OLD_RECORDS).map_ok(value);
            values.try_collect::<Vec<_>>().await
        });
        let during = writer.write_while(|| match fault {
            "down" => read_failures() == failures,
            _ => proxy.requests("GET") == requests,
        });
        let during = during.await;
        assert!(fault != "down" || !reader.is_finished());
        assert_eq!(node.http("GET", "/readyz", "").0, 200);

        proxy.set_down(false);
        proxy.set_delay(Duration::ZERO);
        let ended = Instant::now();
        let values = tokio::time::timeout(WAIT_TIMEOUT, reader).await.unwrap();
        let values = values.unwrap().expect("the consumer reports no error");
        assert!(values.iter().flatten().eq(old.lines().map(str::as_bytes)));
        wait_until_uploaded(cluster, "live");
        println!(
            "store {fault}: p99 of writes {before:.2?} before, {during:.2?} during ({:+.1} %); caught up in {:.1?}",
            (during.as_secs_f64() / before.as_secs_f64() - 1.0) * 100.0,
            ended.elapsed()
        );
    }
    let consumer = consumer_from_the_beginning(cluster, "live");
    for number in 0..writer.written {
        let record = &receive_records(&consumer, 1).await[0];
        assert_eq!(record.value.trim_end(), number.to_string());
    }
}

fn wait_until_uploaded(cluster: &Cluster, topic: &str) {
    wait_until("the uploads to catch up", || {
        let is_small = |node| local_bytes(node, topic) <= TAIL_BYTES;
        metric(cluster, "chronik_remote_pending_bytes") == 0 && cluster.nodes().all(is_small)
    });
}

/// The sum over all nodes.
fn metric(cluster: &Cluster, name: &str) -> u64 {
    let value = |node: &Node| {
        let page = node.metrics();
        let mut samples = page.lines().filter_map(|line| line.split_once(' '));
        let (_, value) = samples.find(|(other, _)| *other == name).expect(name);
        value.parse::<f64>().unwrap() as u64
    };
    cluster.nodes().map(value).sum()
}

/// `OFFSET_OUT_OF_RANGE` is an error for it.
fn consumer_from_the_beginning(cluster: &Cluster, topic: &str) -> StreamConsumer {
    let consumer: StreamConsumer = client_config(cluster)
        .set("group.id", "unused")
        .set("enable.auto.commit", "false")
        .set("auto.offset.reset", "error")
        .create()
        .unwrap();
    let mut partitions = TopicPartitionList::new();
    partitions
        .add_partition_offset(topic, 0, Offset::Offset(0))
        .unwrap();
    consumer.assign(&partitions).unwrap();
    consumer
}

/// Writes numbers to the topic `live`, 500 a second. It does not retry, so each error fails the test.
struct Writer {
    producer: FutureProducer,
    written: usize,
}

impl Writer {
    fn new(cluster: &Cluster) -> Self {
        let settings = [
            ("enable.idempotence", "false"),
            ("acks", "all"),
            ("retries", "0"),
            ("linger.ms", "0"),
        ];
        Self {
            producer: create_producer(cluster, &settings),
            written: 0,
        }
    }

    /// Writes for the time of a phase, and then as long as the condition holds. Returns the p99.
    async fn write_while(&mut self, condition: impl Fn() -> bool) -> Duration {
        let count = short_or_long(200, 500 * env_number("CHRONIK_OUTAGE_SECONDS", 300));
        let mut latencies = self.write(count).await;
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while block_in_place(&condition) {
            assert!(Instant::now() < deadline, "no reader has met the fault");
            latencies.extend(self.write(20).await);
        }
        latencies.sort_unstable();
        latencies[latencies.len() * 99 / 100]
    }

    /// A slow write does not hold back the next ones, which would hide their latency.
    async fn write(&mut self, count: u64) -> Vec<Duration> {
        let mut pace = tokio::time::interval(Duration::from_millis(2));
        let mut writes = tokio::task::JoinSet::new();
        for _ in 0..count {
            pace.tick().await;
            let payload = format!("{:<RECORD_BYTES$}", self.written);
            let record = FutureRecord::<(), _>::to("live").payload(&payload);
            let (started, delivery) = (Instant::now(), self.producer.send_result(record).unwrap());
            writes.spawn(async move {
                let delivery = tokio::time::timeout(WAIT_TIMEOUT, delivery).await;
                delivery.unwrap().unwrap().expect("no write fails");
                started.elapsed()
            });
            self.written += 1;
        }
        writes.join_all().await
    }
}
