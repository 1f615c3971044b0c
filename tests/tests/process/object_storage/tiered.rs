//! Tiered topics as consumers and new replicas meet them.
//!
//! With `CHRONIK_LONG`, the large partition has `CHRONIK_TIERED_MIB` (5,120) MiB, which is about the disk
//! that the test needs. It prints its figures.

use std::collections::BTreeMap;
use std::time::Instant;

use chronik_base::testing::short_or_long;
use chronik_client::NetworkClient;
use chronik_client::offsets::{OffsetSpec, list_offsets};
use chronik_tests::clients::{client_config, create_transactional_producer};
use chronik_tests::console::{CONSOLE, ConsoleClient};
use chronik_tests::object_store::TestStore;
use chronik_tests::{Cluster, Node, SeededRng, WAIT_TIMEOUT, env_number, wait_for, wait_until};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::producer::{FutureRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};

use super::{create_tiered_topic, lines, local_bytes};

const MIB: u64 = 1 << 20;
const VALUE_BYTES: usize = 16 << 10;
/// The special timestamp of ListOffsets.
const MAX_TIMESTAMP: i64 = -3;
/// A segment takes several objects. Nothing is deleted from the store during a test.
const SMALL_OBJECTS: &[(&str, &str)] = &[
    ("chronik.backup.interval.ms", "500"),
    ("chronik.remote.object.bytes", "262144"),
];

/// The records of two topics with the same offsets, timestamps and transactions: `tiered` has large
/// values, and `plain` none.
struct Workload {
    transactions: usize,
    records_each: usize,
    /// After those of the transactions' markers, so that lookups by time find records.
    first_timestamp: i64,
    noise: Vec<u8>,
}

impl Workload {
    fn new(bytes: u64, transaction_bytes: u64) -> Self {
        let now = std::time::UNIX_EPOCH.elapsed().unwrap();
        Self {
            transactions: (bytes / transaction_bytes) as usize,
            records_each: transaction_bytes as usize / VALUE_BYTES,
            first_timestamp: now.as_millis() as i64 + 86_400_000,
            noise: SeededRng::new(1).bytes(VALUE_BYTES + 65_521),
        }
    }

    fn is_aborted(transaction: usize) -> bool {
        transaction % 3 == 1
    }

    /// Each transaction ends with a marker.
    fn offsets(&self, transaction: usize) -> std::ops::Range<usize> {
        let first = transaction * (self.records_each + 1);
        first..first + self.records_each
    }

    fn value(&self, offset: usize) -> &[u8] {
        &self.noise[offset * 31 % 65_521..][..VALUE_BYTES]
    }

    /// They mostly grow. The largest is in the second transaction from the middle.
    fn timestamp(&self, offset: usize) -> i64 {
        let is_largest = offset == self.offsets(self.transactions / 2 + 1).start + 3;
        let jitter = SeededRng::new(offset as u64).below(500);
        let after = if is_largest { 1 << 30 } else { 10 * offset };
        self.first_timestamp + (after + jitter) as i64
    }

    /// Returns the most that the tiered topic had on the disk after a transaction.
    fn produce(&self, node: &Node, max_local_bytes: u64) -> u64 {
        let producer = create_transactional_producer(node, "writer");
        let mut peak = 0;
        for transaction in 0..self.transactions {
            producer.begin_transaction().unwrap();
            for offset in self.offsets(transaction) {
                for (topic, value) in [("tiered", self.value(offset)), ("plain", &[])] {
                    let record = FutureRecord::<(), _>::to(topic).payload(value);
                    let record = record.timestamp(self.timestamp(offset));
                    // The flush and the end of the transaction report errors.
                    drop(
                        producer
                            .send_result(record)
                            .map_err(|(why, _)| why)
                            .unwrap(),
                    );
                }
            }
            producer.flush(WAIT_TIMEOUT).unwrap();
            if Self::is_aborted(transaction) {
                producer.abort_transaction(WAIT_TIMEOUT).unwrap();
            } else {
                producer.commit_transaction(WAIT_TIMEOUT).unwrap();
            }
            peak = peak.max(local_bytes(node, "tiered"));
            // The store shares the disk with the node, and is slower than a producer.
            wait_until("uploads to keep up", || {
                local_bytes(node, "tiered") < max_local_bytes
            });
        }
        peak
    }

    /// Reads with librdkafka, for which `OFFSET_OUT_OF_RANGE` is an error here.
    fn assert_is_read_back(&self, cluster: &Cluster) {
        let consumer: BaseConsumer = client_config(cluster)
            .set("group.id", "unused")
            .set("enable.auto.commit", "false")
            .set("auto.offset.reset", "error")
            .set("isolation.level", "read_committed")
            .set("fetch.queue.backoff.ms", "5")
            .create()
            .unwrap();
        let mut partitions = TopicPartitionList::new();
        partitions
            .add_partition_offset("tiered", 0, Offset::Offset(0))
            .unwrap();
        consumer.assign(&partitions).unwrap();
        let committed = (0..self.transactions).filter(|it| !Self::is_aborted(*it));
        for offset in committed.flat_map(|transaction| self.offsets(transaction)) {
            let record = consumer.poll(WAIT_TIMEOUT).expect("a record").unwrap();
            let timestamp = record.timestamp().to_millis();
            assert_eq!(
                (record.offset(), timestamp),
                (offset as i64, Some(self.timestamp(offset)))
            );
            assert!(record.payload() == Some(self.value(offset)), "{offset}");
        }
    }

    /// Returns the number of lookups.
    fn assert_lookups_agree(&self, node: &Node) -> usize {
        let mut rng = SeededRng::new(2);
        let end = self.offsets(self.transactions).start;
        let mut times = vec![0, MAX_TIMESTAMP, i64::MAX];
        times.extend((0..short_or_long(20, 200)).map(|_| self.timestamp(rng.below(end))));
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let client = NetworkClient::connect(&node.bootstrap()).await.unwrap();
            let both = ["plain", "tiered"].map(|topic| (topic.to_owned(), 0));
            for time in &times {
                let found = list_offsets(&client, &both, OffsetSpec::Timestamp(*time)).await;
                let found: BTreeMap<_, _> = found.unwrap();
                assert_eq!(found[&both[0]], found[&both[1]], "at {time}");
            }
        });
        times.len()
    }
}

/// The log start, the local start and the remote end of a topic's first partition.
fn tiers(node: &Node, topic: &str) -> [Option<u64>; 3] {
    let described = node.run(&["topic", "describe", topic, "--output", "json"]);
    let partition = &described.json()["partitions"][0];
    ["start_offset", "local_start_offset", "remote_end_offset"].map(|it| partition[it].as_u64())
}

#[test]
fn a_partition_larger_than_its_disk_is_read_searched_and_moved() {
    let [bytes, segment_bytes, retention_bytes, max_bytes] = short_or_long(
        [7 * MIB, MIB, MIB, 3 * MIB],
        [env_number("CHRONIK_TIERED_MIB", 5120), 32, 128, 300].map(|it| it * MIB),
    );
    let store = TestStore::directory();
    let settings = store.settings_with(short_or_long(SMALL_OBJECTS, &[]));
    let mut cluster = Cluster::start(1, &settings);
    let future = ("message.timestamp.after.max.ms", "9223372036854775807");
    let (segment, retention) = (segment_bytes.to_string(), retention_bytes.to_string());
    let sizes = [
        ("segment.bytes", &*segment),
        ("local.retention.bytes", &retention),
        future,
    ];
    create_tiered_topic(&cluster[0], "tiered", 1, 1, &sizes);
    let plain = [("remote.storage.enable", "false"), future];
    create_tiered_topic(&cluster[0], "plain", 1, 1, &plain);

    let (workload, started) = (
        Workload::new(bytes, short_or_long(MIB, 24 * MIB)),
        Instant::now(),
    );
    let peak = workload.produce(&cluster[0], 1024 * MIB);
    let on_disk = wait_for("old segments to leave the disk", || {
        Some(local_bytes(&cluster[0], "tiered")).filter(|it| *it <= retention_bytes + segment_bytes)
    });
    assert!(on_disk < max_bytes);
    let [start, local_start, remote_end] = tiers(&cluster[0], "tiered");
    assert!(start == Some(0) && start < local_start && local_start <= remote_end);
    assert_eq!(tiers(&cluster[0], "plain"), [Some(0), None, None]);
    println!(
        "wrote {} MiB in {:.1?}; the partition has {} MiB on the disk, and had up to {} MiB",
        bytes / MIB,
        started.elapsed(),
        on_disk / MIB,
        peak / MIB
    );

    let started = Instant::now();
    let lookups = workload.assert_lookups_agree(&cluster[0]);
    println!(
        "{lookups} lookups by time agree, in {:.1?}",
        started.elapsed()
    );

    let new = cluster.add_node(&settings);
    let started = Instant::now();
    cluster.start_reassignment(&[("tiered", 0, &[0, new])]);
    cluster.wait_for_partitions(0, "tiered", "the new replica", |it| it.in_sync.len() == 2);
    let (elapsed, copied) = (started.elapsed(), local_bytes(&cluster[new], "tiered"));
    assert!(copied < max_bytes);
    println!(
        "a new replica was in sync after {elapsed:.1?}, with {} MiB",
        copied / MIB
    );

    // It never had the old records, their transactions or their leader epochs.
    cluster.start_reassignment(&[("tiered", 0, &[new])]);
    cluster.wait_for_partitions(new, "tiered", "it to lead", |it| it.leader == Some(new));
    let started = Instant::now();
    workload.assert_is_read_back(&cluster);
    println!("read back with read_committed in {:.1?}", started.elapsed());
    workload.assert_lookups_agree(&cluster[new]);
}

const LINE_BYTES: usize = 1000;
const LINES: usize = 3000;

/// The cases share a node and a topic.
#[test]
fn lost_objects_are_named_and_tiering_can_be_turned_off() {
    let store = TestStore::directory();
    let mut settings = store.settings_with(SMALL_OBJECTS);
    // So short that a fetch ends before its download.
    settings.extend([CONSOLE, ("remote.fetch.max.wait.ms", "1")]);
    let mut node = Node::start_with(&settings);
    create_tiered_topic(&node, "t", 1, 1, &[]);
    let text = lines(0..LINES, LINE_BYTES);
    for part in 0..LINES / 500 {
        node.produce("t", &lines(part * 500..(part + 1) * 500, LINE_BYTES));
    }
    wait_until("two segments to leave the disk", || {
        tiers(&node, "t")[1] > Some(1500)
    });
    // From the newer records to the older ones, so that read-ahead has cached none of them.
    a_lost_object_stops_a_consumer(&node, &store, 1200, |key, _, _| store.remove(key));
    a_lost_object_stops_a_consumer(&node, &store, 600, |key, mut bytes, record_at| {
        bytes[record_at] ^= 1;
        store.write(key, &bytes);
    });
    the_console_waits_for_a_download(&node);
    // A restart must not take the local start for the log start.
    node.kill();
    node.start();
    assert!(node.consume_all("t") == text);
    turning_it_off_keeps_the_local_records(&node);
}

fn the_console_waits_for_a_download(node: &Node) {
    let console = ConsoleClient::new(node);
    let found = console.get("/record/download?topic=t&partition=0&offset=7");
    assert_eq!(found.status, 200, "{found:?}");
    assert_eq!(found.body, lines(7..8, LINE_BYTES).trim_end());
}

/// Damages the object with a record that was not read yet, and repairs it.
fn a_lost_object_stops_a_consumer(
    node: &Node,
    store: &TestStore,
    number: usize,
    damage: impl Fn(&str, Vec<u8>, usize),
) {
    let line = lines(number..number + 1, LINE_BYTES);
    let start = &line.as_bytes()[..32];
    // Earlier objects with the record have been replaced.
    let with_record = |key: String| {
        let bytes = store.read(&key);
        let at = bytes.windows(start.len()).position(|it| it == start)?;
        Some((key, bytes, at))
    };
    let found = store.keys("logs/").into_iter().rev().find_map(with_record);
    let (key, bytes, record_at) = found.expect("the record was uploaded");
    damage(&key, bytes.clone(), record_at);
    let offset = format!("--offset={number}");
    let consume = || node.run(&["consume", "t", "--partition=0", &offset, "--max-messages=1"]);
    let failed = consume();
    assert!(failed.code != 0 && failed.stdout.is_empty(), "{failed:?}");
    assert!(failed.stderr.contains("object store"), "{failed:?}");
    wait_until("the log to name the object", || {
        let lines = node.log_lines_containing("failed to read from the object store");
        lines.iter().any(|it| it.to_string().contains(&key))
    });
    store.write(&key, &bytes);
    wait_until("the record to be readable", || consume().stdout == line);
}

fn turning_it_off_keeps_the_local_records(node: &Node) {
    let off = [
        "topic",
        "config",
        "t",
        "--set",
        "remote.storage.enable=false",
    ];
    let refused = node.run(&off);
    assert!(
        refused.stderr.contains("remote.log.delete.on.disable"),
        "{refused:?}"
    );
    node.run(&[&off[..], &["--set", "remote.log.delete.on.disable=true"]].concat())
        .expect_success();
    let start = wait_for("the log start to move", || {
        tiers(node, "t")[0].filter(|start| *start > 1500)
    });
    node.produce("t", &lines(LINES..LINES + 1, LINE_BYTES));
    assert!(node.consume_all("t") == lines(start as usize..LINES + 1, LINE_BYTES));
}
