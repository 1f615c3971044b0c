//! Every kind of load at once on a cluster: producers, consumers, members that join and leave,
//! topics that are created and deleted, leaders that move. No client gets an error, and no write
//! waits until its timeout.
//!
//! By default the test takes some seconds. The full test is `CHRONIK_MIXED_SECONDS=3600`.
//! `CHRONIK_MIXED_RATE` sets the records per second of each producer.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chronik_tests::clients::{create_admin_client, create_consumer, create_producer, create_topic};
use chronik_tests::{Cluster, WAIT_TIMEOUT, env_number, wait_until};
use rdkafka::admin::AdminOptions;
use rdkafka::consumer::{CommitMode, Consumer};
use rdkafka::producer::FutureRecord;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::{Instant, MissedTickBehavior};

const TOPIC: &str = "mixed";
const PARTITIONS: i32 = 6;
/// The bucket of the latency histogram that must have all Produce requests. A write that waits in
/// vain for a replica takes 30 s.
const LATENCY_BUCKET: &str = "le=\"5.0\"";

#[derive(Default)]
struct Counts {
    acked: AtomicU64,
    consumed: AtomicU64,
    topics: AtomicU64,
    leader_moves: AtomicU64,
}

fn increment(counter: &AtomicU64) -> u64 {
    counter.fetch_add(1, Ordering::Relaxed)
}

/// Produces at a steady rate with this `acks` setting.
async fn produce(
    cluster: Arc<Cluster>,
    acks: &'static str,
    records_per_second: u64,
    end: Instant,
    counts: Arc<Counts>,
) {
    let idempotent = if acks == "all" { "true" } else { "false" };
    let settings = [
        ("enable.idempotence", idempotent),
        ("acks", acks),
        ("message.timeout.ms", "60000"),
        ("linger.ms", "1"),
    ];
    let producer = create_producer(&*cluster, &settings);
    let rate = u32::try_from(records_per_second).expect("the rate is a small number");
    let mut interval = tokio::time::interval(Duration::from_secs(1) / rate);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut in_flight = JoinSet::new();
    let mut next = 0;
    while Instant::now() < end {
        interval.tick().await;
        let payload = vec![b'x'; 256];
        let record = FutureRecord::<(), _>::to(TOPIC)
            .partition(next % PARTITIONS)
            .payload(&payload);
        let delivery = producer
            .send_result(record)
            .expect("the producer's queue has room");
        let counts = counts.clone();
        in_flight.spawn(async move {
            delivery
                .await
                .expect("the producer is running")
                .expect("the record is acknowledged");
            increment(&counts.acked);
        });
        while let Some(result) = in_flight.try_join_next() {
            result.expect("each record is acknowledged");
        }
        next += 1;
    }
    while let Some(result) = in_flight.join_next().await {
        result.expect("each record is acknowledged");
    }
}

/// Consumes as a member of a group, and commits offsets.
async fn consume(cluster: Arc<Cluster>, end: Instant, counts: Arc<Counts>) {
    let consumer = create_consumer(&*cluster, "mixed");
    consumer.subscribe(&[TOPIC]).expect("the topic exists");
    let mut consumed = 0_u64;
    while let Ok(message) = tokio::time::timeout_at(end, consumer.recv()).await {
        let message = message.expect("the consumer reports no error");
        consumed += 1;
        increment(&counts.consumed);
        if consumed.is_multiple_of(100) {
            consumer
                .commit_message(&message, CommitMode::Async)
                .expect("the commit is queued");
        }
    }
}

/// Joins the group and leaves it again, every 20 s.
async fn join_and_leave_group(cluster: Arc<Cluster>, end: Instant, counts: Arc<Counts>) {
    while Instant::now() < end {
        let leave = end.min(Instant::now() + Duration::from_secs(20));
        consume(cluster.clone(), leave, counts.clone()).await;
    }
}

async fn create_and_delete_topics(cluster: Arc<Cluster>, end: Instant, counts: Arc<Counts>) {
    let admin = create_admin_client(&*cluster);
    let options = AdminOptions::new().operation_timeout(Some(WAIT_TIMEOUT));
    let mut interval = tokio::time::interval(Duration::from_secs(5));
    while Instant::now() < end {
        interval.tick().await;
        let name = format!("temporary-{}", increment(&counts.topics));
        create_topic(&*cluster, &name, 3, 3, &[]).await;
        let results = admin
            .delete_topics(&[&name], &options)
            .await
            .expect("the request is answered");
        for result in results {
            result.expect("the topic is deleted");
        }
    }
}

/// Makes the next replica of each partition its preferred leader, and moves the Raft leader.
async fn move_leaders(cluster: Arc<Cluster>, end: Instant, counts: Arc<Counts>) {
    let mut interval = tokio::time::interval(Duration::from_secs(10));
    while Instant::now() < end {
        interval.tick().await;
        block_in_place(|| {
            let mut partitions = cluster
                .describe_topic(0, TOPIC)
                .expect("the topic can be described");
            for state in &mut partitions {
                state.replicas.rotate_left(1);
            }
            let moves: Vec<_> = partitions
                .iter()
                .map(|it| (TOPIC, it.partition, &it.replicas[..]))
                .collect();
            cluster.start_reassignment(&moves);
            wait_until("the preferred leaders", || {
                let elected = cluster.administer(&["elect"]);
                let partitions = cluster.describe_topic(0, TOPIC);
                elected.code == 0
                    && partitions.is_some_and(|partitions| {
                        partitions
                            .iter()
                            .all(|it| it.leader == it.replicas.first().copied())
                    })
            });
            cluster.administer(&["voters", "transfer"]).expect_success();
        });
        increment(&counts.leader_moves);
    }
}

/// The sum over all Produce requests in one series of the latency histogram.
fn produce_requests(metrics: &str, series: &str, label: &str) -> f64 {
    let prefix = format!("chronik_kafka_request_latency_seconds_{series}{{");
    metrics
        .lines()
        .filter(|line| line.starts_with(&prefix))
        .filter(|line| line.contains("api=\"Produce\"") && line.contains(label))
        .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
        .sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_client_gets_an_error_or_a_timeout_under_mixed_load() {
    let seconds = env_number("CHRONIK_MIXED_SECONDS", 8);
    let rate = env_number("CHRONIK_MIXED_RATE", 50);
    let cluster = Arc::new(Cluster::start(3, &[]));
    create_topic(&*cluster, TOPIC, PARTITIONS, 3, &[]).await;
    let counts = Arc::new(Counts::default());
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut tasks = JoinSet::new();
    for acks in ["0", "1", "all"] {
        tasks.spawn(produce(cluster.clone(), acks, rate, end, counts.clone()));
    }
    tasks.spawn(consume(cluster.clone(), end, counts.clone()));
    tasks.spawn(join_and_leave_group(cluster.clone(), end, counts.clone()));
    tasks.spawn(create_and_delete_topics(
        cluster.clone(),
        end,
        counts.clone(),
    ));
    tasks.spawn(move_leaders(cluster.clone(), end, counts.clone()));
    while let Some(result) = tasks.join_next().await {
        result.expect("no client gets an error");
    }
    let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    println!(
        "{seconds} s: {} records acknowledged, {} consumed, {} topics created and deleted, \
         leaders moved {} times",
        count(&counts.acked),
        count(&counts.consumed),
        count(&counts.topics),
        count(&counts.leader_moves)
    );
    assert!(
        count(&counts.acked) > seconds && count(&counts.consumed) > 0,
        "there was too little load"
    );
    for (id, node) in cluster.nodes().enumerate() {
        let metrics = node.metrics();
        let all = produce_requests(&metrics, "count", "");
        let in_time = produce_requests(&metrics, "bucket", LATENCY_BUCKET);
        assert!(all > 0.0, "node {id} has no Produce requests:\n{metrics}");
        assert!(
            (all - in_time).abs() < 0.5,
            "node {id} answered only {in_time} of {all} Produce requests in time"
        );
    }
    block_in_place(|| cluster.wait_until_in_sync(0, TOPIC));
}
