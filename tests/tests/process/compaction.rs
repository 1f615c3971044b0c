//! Compaction in a node with little memory, and the segments of the internal topics.
//!
//! By default the segment is small. The full test is
//! `CHRONIK_COMPACTION_MIB=1024 CHRONIK_MEMORY_LIMIT_MIB=512`.

use std::collections::VecDeque;
use std::time::Instant;

use chronik_tests::clients::{create_admin_client, create_producer, create_topic};
use chronik_tests::memory_cgroup::MemoryCgroup;
use chronik_tests::write_load::{ACKS_BETWEEN_FAULTS, WriteLoad, WriteLoadOptions};
use chronik_tests::{NO_REBALANCE_DELAY, Node, WAIT_TIMEOUT, env_number, wait_for};
use rdkafka::admin::{AdminOptions, ResourceSpecifier};
use rdkafka::producer::FutureRecord;

const TOPIC: &str = "table";
/// A record takes so many bytes in the log, with a key of 10 and a value of 80.
const RECORD_BYTES: u64 = 100;
const MAX_IN_FLIGHT: usize = 50_000;

/// Produces a record for each key, whose value is the key too.
async fn produce(node: &Node, cgroup: &MemoryCgroup, keys: impl Iterator<Item = u64>) {
    let producer = create_producer(node, &[("linger.ms", "50"), ("batch.size", "100000")]);
    let (mut keys, mut in_flight) = (keys.fuse(), VecDeque::new());
    loop {
        for key in keys.by_ref().take(MAX_IN_FLIGHT - in_flight.len()) {
            let (key, value) = (format!("{key:010}"), format!("{key:<80}"));
            let delivery = producer.send_result(FutureRecord::to(TOPIC).key(&key).payload(&value));
            in_flight.push_back(delivery.expect("the producer's queue has room"));
        }
        let Some(oldest) = in_flight.pop_front() else {
            return;
        };
        let Ok(delivery) = tokio::time::timeout(WAIT_TIMEOUT, oldest).await else {
            cgroup.assert_nothing_was_killed();
            panic!("a record was not acknowledged");
        };
        delivery
            .expect("the producer is running")
            .expect("each record is acknowledged");
    }
}

/// The bytes that compaction has read, and those of the segments that it has replaced.
fn compacted_bytes(node: &Node) -> [u64; 2] {
    let page = node.metrics();
    ["read", "written"].map(|kind| {
        let name = format!("chronik_log_compaction_{kind}_bytes_total ");
        let value = page.lines().find_map(|line| line.strip_prefix(&name));
        let bytes: Option<f64> = value.and_then(|it| it.parse().ok());
        bytes.expect("a counter") as u64
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_memory_limit_compacts_a_segment_of_distinct_keys_under_load() {
    let segment_bytes = env_number("CHRONIK_COMPACTION_MIB", 4) << 20;
    let Some(cgroup) = MemoryCgroup::new(env_number("CHRONIK_MEMORY_LIMIT_MIB", 256)) else {
        return;
    };
    // The default for a segment of 1 GiB. It has room for about a third of the keys.
    let dedupe_bytes = (segment_bytes / 8).to_string();
    let node = cgroup
        .node()
        .set("log.cleaner.dedupe.buffer.size", &dedupe_bytes)
        .set("log.cleaner.backoff.ms", "100")
        .set_all(&[NO_REBALANCE_DELAY])
        .start();
    let settings = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", &segment_bytes.to_string()),
    ];
    create_topic(&node, TOPIC, 1, 1, &settings).await;
    // Key 0 comes again near the end of the segment, so that the last pass rewrites all of it.
    let tenth = segment_bytes / RECORD_BYTES / 10;
    produce(&node, &cgroup, (0..9 * tenth).chain([0])).await;
    let options = WriteLoadOptions {
        replication_factor: 1,
        min_record_bytes: 1000,
        budget_bytes: usize::MAX,
        ..WriteLoadOptions::default()
    };
    let load = WriteLoad::start_with(&node, options).await;
    produce(&node, &cgroup, 9 * tenth..11 * tenth).await;

    let started = Instant::now();
    let mut progress = [0, 0];
    while progress[1] == 0 {
        progress = wait_for("compaction to go on", || {
            cgroup.assert_nothing_was_killed();
            Some(compacted_bytes(&node)).filter(|now| *now != progress)
        });
        load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
    }
    let [read, written] = compacted_bytes(&node).map(|bytes| bytes >> 20);
    let (time, peak) = (started.elapsed(), node.peak_resident_bytes() >> 20);
    println!("{read} MiB read, {written} written in {time:.1?}; {peak} MiB resident at the peak");
    let first = node.run(&["consume", TOPIC, "--from-beginning", "--max-messages", "1"]);
    assert_eq!(first.expect_success().trim_end(), "1");
    load.stop_and_verify(&node).await;
    cgroup.assert_nothing_was_killed();
}

#[tokio::test]
async fn internal_topics_get_the_smallest_segments_if_their_settings_ask_for_less() {
    let settings = [
        "offsets.topic.segment.bytes",
        "share.coordinator.state.topic.segment.bytes",
        "transaction.state.log.segment.bytes",
    ];
    let values = settings.map(|name| (name, "200000"));
    let node = Node::start_with(&[&values[..], &[NO_REBALANCE_DELAY]].concat());
    node.produce("t", "a\n");
    let consume = ["consume", "t", "--group", "g", "--from-beginning"];
    node.run(&[&consume[..], &["--max-messages", "1"]].concat())
        .expect_success();
    let topic = ResourceSpecifier::Topic("__consumer_offsets");
    let described = create_admin_client(&node)
        .describe_configs([&topic], &AdminOptions::new())
        .await
        .expect("the request is answered");
    let configs = described[0].as_ref().expect("the topic exists");
    let entry = configs.get("segment.bytes").expect("a topic setting");
    assert_eq!(entry.value.as_deref(), Some("1048576"));
    for name in settings {
        let lines = node.log_lines_containing(name);
        assert!(lines.iter().any(|line| line["level"] == "WARN"), "{name}");
    }
}
