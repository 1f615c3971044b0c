//! An S3 server that refuses, is down, or is slow. Clients notice none of that, unless they need a record
//! that is only there.
//!
//! With `CHRONIK_LONG`, two clusters of three nodes get one fault each, at the same time, for
//! `CHRONIK_OUTAGE_SECONDS` (300). The test prints the latency of writes during it, and in a fifth of that
//! time before and after it.

use std::time::{Duration, Instant};

use chronik_base::testing::short_or_long;
use chronik_tests::clients::{client_config, create_producer, receive_records};
use chronik_tests::object_store::TestStore;
use chronik_tests::{Cluster, Node, NodeBuilder, WAIT_TIMEOUT, env_number, wait_until};
use futures::future::join_all;
use futures::{StreamExt as _, TryStreamExt as _};
use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::error::KafkaResult;
use rdkafka::message::{BorrowedMessage, Message};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{Offset, TopicPartitionList};
use tokio::task::{JoinHandle, block_in_place};

use super::{QUICK, create_tiered_topic, lines, local_bytes};

const RECORD_BYTES: usize = 2048;
/// The records of a topic that is read during a fault: 3 segments.
const OLD_RECORDS: usize = 1500;
/// The most that stays on a disk when all is uploaded.
const TAIL_BYTES: u64 = 2 << 20;
const WRITES_PER_SECOND: u64 = 500;

/// The cases share one server, because it takes seconds to start.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_serves_its_clients_whatever_the_store_does() {
    let Some(store) = TestStore::s3() else { return };
    a_missing_bucket_is_reported(&store);
    let (cluster, _keys) = a_wrong_key_is_reported_until_it_is_replaced(&store);
    let down = Case::new(Fault::Down, &store, &cluster);
    if short_or_long(true, false) {
        faults_fail_no_write_and_skip_no_record(&mut [down]).await;
        let slow = Case::new(Fault::Slow, &store, &cluster);
        faults_fail_no_write_and_skip_no_record(&mut [slow]).await;
    } else {
        let other_store = TestStore::s3().expect("the first one has started");
        let other_cluster = Cluster::start(3, &node_settings(&other_store));
        let slow = Case::new(Fault::Slow, &other_store, &other_cluster);
        faults_fail_no_write_and_skip_no_record(&mut [down, slow]).await;
    }
}

fn node_settings(store: &TestStore) -> Vec<(&str, &str)> {
    store.settings_with(short_or_long(
        QUICK,
        &[
            ("chronik.backup.interval.ms", "10000"),
            ("log.retention.check.interval.ms", "1000"),
            ("log.segment.delete.delay.ms", "0"),
        ],
    ))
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
    let mut settings = node_settings(store);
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

/// The cases go through each phase together, so that none catches up while another one is measured.
async fn faults_fail_no_write_and_skip_no_record(cases: &mut [Case<'_>]) {
    let count = WRITES_PER_SECOND * env_number("CHRONIK_OUTAGE_SECONDS", 300);
    let (baseline, count) = short_or_long((100, 200), (count / 5, count));
    let before = join_all(cases.iter_mut().map(|it| it.writer.write(baseline))).await;
    let faults = join_all(cases.iter_mut().map(|it| it.write_during_fault(count))).await;

    let ended = Instant::now();
    for case in &*cases {
        case.store.proxy().set_down(false);
        case.store.proxy().set_delay(Duration::ZERO);
    }
    let mut during = Vec::new();
    for (case, (latencies, reader)) in cases.iter().zip(faults) {
        let values = tokio::time::timeout(WAIT_TIMEOUT, reader).await.unwrap();
        let values = values.unwrap().expect("the consumer reports no error");
        let old = lines(0..OLD_RECORDS, RECORD_BYTES);
        assert!(values.iter().flatten().eq(old.lines().map(str::as_bytes)));
        wait_until_uploaded(case.cluster, &case.writer.topic);
        during.push(latencies);
    }
    let caught_up = ended.elapsed();
    let after = join_all(cases.iter_mut().map(|it| it.writer.write(baseline))).await;

    for (number, case) in cases.iter().enumerate() {
        let (before, after) = (before[number].as_slice(), after[number].as_slice());
        let (usual, faulty) = (p99(&[before, after].concat()), p99(&during[number]));
        println!(
            "store {:?}: {} writes, none failed; p99 {:.2?} before, {faulty:.2?} during, {:.2?} after; {:+.1} % \
             against the {usual:.2?} of before and after; caught up within {caught_up:.1?}",
            case.fault,
            during[number].len(),
            p99(before),
            p99(after),
            (faulty.as_secs_f64() / usual.as_secs_f64() - 1.0) * 100.0,
        );
    }
    join_all(cases.iter().map(Case::assert_all_writes_are_read)).await;
}

fn p99(latencies: &[Duration]) -> Duration {
    let mut sorted = latencies.to_vec();
    sorted.sort_unstable();
    sorted[sorted.len() * 99 / 100]
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Down,
    /// Each request waits for 2 s.
    Slow,
}

/// A consumer's task, which returns the values of the old records.
type Reader = JoinHandle<KafkaResult<Vec<Option<Vec<u8>>>>>;

/// A fault of a cluster's store, with a topic that is read from the store meanwhile and one that is written.
struct Case<'a> {
    fault: Fault,
    store: &'a TestStore,
    cluster: &'a Cluster,
    old_topic: String,
    writer: Writer,
}

impl<'a> Case<'a> {
    fn new(fault: Fault, store: &'a TestStore, cluster: &'a Cluster) -> Self {
        let (old_topic, live_topic) = (format!("old-{fault:?}"), format!("live-{fault:?}"));
        for topic in [&old_topic, &live_topic] {
            create_tiered_topic(&cluster[0], topic, 1, cluster.node_count() as i32, &[]);
        }
        cluster[0].produce(&old_topic, &lines(0..OLD_RECORDS, RECORD_BYTES));
        wait_until_uploaded(cluster, &old_topic);
        Self {
            fault,
            store,
            cluster,
            old_topic,
            writer: Writer::new(cluster, live_topic),
        }
    }

    /// Begins the fault, and writes `count` records, or more until the reader has met the fault. Returns
    /// their latencies, while the fault lasts.
    async fn write_during_fault(&mut self, count: u64) -> (Vec<Duration>, Reader) {
        let (cluster, proxy) = (self.cluster, self.store.proxy());
        let reads = match self.fault {
            Fault::Down => {
                proxy.set_down(true);
                "chronik_remote_read_failures_total"
            }
            Fault::Slow => {
                proxy.set_delay(Duration::from_secs(2));
                "chronik_remote_cache_misses_total"
            }
        };
        let (reads_before, requests_before) = (metric(cluster, reads), proxy.requests("GET"));
        let consumer = consumer_from_the_beginning(cluster, &self.old_topic);
        let reader: Reader = tokio::spawn(async move {
            // `receive_records` would not wait for as long as the fault may last.
            let value = |message: BorrowedMessage<'_>| message.payload().map(<[u8]>::to_vec);
            let values = consumer.stream().take(OLD_RECORDS).map_ok(value);
            values.try_collect::<Vec<_>>().await
        });
        let mut latencies = self.writer.write(count).await;
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while block_in_place(|| metric(cluster, reads)) == reads_before
            || proxy.requests("GET") == requests_before
        {
            assert!(Instant::now() < deadline, "no reader has met the fault");
            latencies.extend(self.writer.write(20).await);
        }
        assert!(self.fault != Fault::Down || !reader.is_finished());
        assert_eq!(cluster[0].http("GET", "/readyz", "").0, 200);
        (latencies, reader)
    }

    async fn assert_all_writes_are_read(&self) {
        let consumer = consumer_from_the_beginning(self.cluster, &self.writer.topic);
        for number in 0..self.writer.written {
            let record = &receive_records(&consumer, 1).await[0];
            assert_eq!(record.value.trim_end(), number.to_string());
        }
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

/// Writes numbers to a topic. It does not retry, so each error fails the test.
struct Writer {
    producer: FutureProducer,
    topic: String,
    written: usize,
}

impl Writer {
    fn new(cluster: &Cluster, topic: String) -> Self {
        let settings = [
            ("enable.idempotence", "false"),
            ("acks", "all"),
            ("retries", "0"),
            ("linger.ms", "0"),
        ];
        Self {
            producer: create_producer(cluster, &settings),
            topic,
            written: 0,
        }
    }

    /// Returns the latencies. A slow write does not hold back the next ones, which would hide theirs.
    async fn write(&mut self, count: u64) -> Vec<Duration> {
        let mut pace = tokio::time::interval(Duration::from_millis(1000 / WRITES_PER_SECOND));
        let mut writes = tokio::task::JoinSet::new();
        for _ in 0..count {
            pace.tick().await;
            let payload = format!("{:<RECORD_BYTES$}", self.written);
            let record = FutureRecord::<(), _>::to(&self.topic).payload(&payload);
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
