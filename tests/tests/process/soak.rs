//! Many clients for a long time: the memory of a node is bounded and does not grow.
//!
//! By default there are a few clients for some seconds. The full test is
//! `CHRONIK_SOAK_CLIENTS=1000 CHRONIK_SOAK_SECONDS=600`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chronik_client::NetworkClient;
use chronik_client::consumer::Consumer;
use chronik_client::producer::{DeliveryCallback, Producer, ProducerOptions};
use chronik_client::records::ProducerRecord;
use chronik_tests::{Node, env_number};
use tokio::task::JoinSet;
use tokio::time::Instant;

const TOPIC: &str = "soak";
const PARTITIONS: usize = 50;
/// The most memory that a node may use with 1,000 producers and 1,000 consumers.
const MAX_MEMORY_MIB: f64 = 512.0;
/// How often the memory is measured during the test.
const MEMORY_SAMPLES: u32 = 30;
/// How long each producer waits between two records.
const PRODUCE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
struct RecordCounts {
    acked: AtomicU64,
    consumed: AtomicU64,
}

async fn produce(bootstrap: String, end: Instant, counts: Arc<RecordCounts>) {
    let client = NetworkClient::connect(&bootstrap)
        .await
        .expect("the node accepts clients");
    let on_delivery: DeliveryCallback = Arc::new(move |delivery| {
        let records = delivery.queued_at.len() as u64;
        counts.acked.fetch_add(records, Ordering::Relaxed);
    });
    let producer = Producer::open(client, TOPIC, ProducerOptions::default(), on_delivery)
        .await
        .expect("the topic exists");
    let mut interval = tokio::time::interval(PRODUCE_INTERVAL);
    while Instant::now() < end {
        interval.tick().await;
        let record = ProducerRecord {
            value: Some(vec![7; 256].into()),
            ..ProducerRecord::default()
        };
        producer.send(record).await.expect("the record is queued");
    }
    producer
        .close()
        .await
        .expect("all records are acknowledged");
}

async fn consume(bootstrap: String, partition: i32, end: Instant, counts: Arc<RecordCounts>) {
    let client = NetworkClient::connect(&bootstrap)
        .await
        .expect("the node accepts clients");
    let mut consumer = Consumer::new(client);
    consumer.assign(BTreeMap::from([((TOPIC.to_owned(), partition), 0_i64)]));
    while let Ok(polled) = tokio::time::timeout_at(end, consumer.poll()).await {
        let records: usize = polled
            .expect("a fetch succeeds")
            .iter()
            .map(|polled| polled.records.len())
            .sum();
        counts.consumed.fetch_add(records as u64, Ordering::Relaxed);
    }
}

fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted[sorted.len() / 2]
}

/// With transparent huge pages the kernel turns single used pages into huge ones. A node's memory
/// would grow for hours without any allocation.
#[test]
fn a_node_uses_no_transparent_huge_pages() {
    if !cfg!(target_os = "linux") {
        return chronik_tests::skip("only Linux has transparent huge pages");
    }
    let node = Node::start_default();
    assert_eq!(node.process_status("THP_enabled:"), "0");
}

#[test]
fn the_metrics_tell_memory_in_use_from_freed_memory() {
    const PARTITIONS: u64 = 1000;
    /// Much less than the state of a partition.
    const MIN_BYTES_PER_PARTITION: u64 = 1000;
    if !cfg!(all(target_os = "linux", target_env = "gnu")) {
        return chronik_tests::skip("needs glibc's allocator");
    }
    let node = Node::start_default();
    let used = || crate::limits::metric(&node, "chronik_heap_used_bytes");
    let more = used() + PARTITIONS * MIN_BYTES_PER_PARTITION;
    node.create_topic("many", PARTITIONS as i32, 1);
    chronik_tests::wait_until("the partitions count as used", || used() > more);
    let less = used() - PARTITIONS * MIN_BYTES_PER_PARTITION;
    node.run(&["topic", "delete", "many"]).expect_success();
    chronik_tests::wait_until("their memory counts as free", || used() < less);
    assert!(crate::limits::metric(&node, "chronik_heap_free_bytes") > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_is_bounded_and_does_not_grow() {
    let clients = env_number("CHRONIK_SOAK_CLIENTS", 20);
    let seconds = env_number("CHRONIK_SOAK_SECONDS", 6);
    let node = Node::start_default();
    node.create_topic(TOPIC, PARTITIONS as i32, 1);
    let counts = Arc::new(RecordCounts::default());
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut tasks = JoinSet::new();
    for client in 0..clients {
        tasks.spawn(produce(node.bootstrap(), end, counts.clone()));
        let partition = i32::try_from(client as usize % PARTITIONS).expect("few partitions");
        tasks.spawn(consume(node.bootstrap(), partition, end, counts.clone()));
    }
    let mut samples = Vec::new();
    let mut interval = tokio::time::interval(Duration::from_secs(seconds) / MEMORY_SAMPLES);
    while Instant::now() < end {
        interval.tick().await;
        samples.push(mebibytes(node.resident_bytes()));
    }
    while let Some(result) = tasks.join_next().await {
        result.expect("no client gets an error");
    }
    // The first third is ignored, because caches fill up in it.
    let third = samples.len() / 3;
    let before = median(&samples[third..2 * third]);
    let after = median(&samples[2 * third..]);
    let peak = mebibytes(node.peak_resident_bytes());
    println!("resident memory in MiB: {samples:.0?}");
    println!(
        "{clients} producers and consumers, {seconds} s: {} records acknowledged, {} consumed, \
         {before:.1} MiB in the second third, {after:.1} in the last, {peak:.1} at the peak",
        counts.acked.load(Ordering::Relaxed),
        counts.consumed.load(Ordering::Relaxed),
    );
    assert!(counts.consumed.load(Ordering::Relaxed) > 0);
    assert!(peak < MAX_MEMORY_MIB, "the peak was {peak} MiB");
    assert!(
        after < before * 1.1 + 8.0,
        "memory grew from {before} to {after} MiB"
    );
}
