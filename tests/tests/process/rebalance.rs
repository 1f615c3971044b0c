//! Five nodes under a skewed load are balanced while clients write and read, stay still afterwards,
//! and finish a rebalance whose caller and controller are killed.

use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use chronik_base::testing::short_or_long;
use chronik_tests::clients::{create_consumer, create_producer, create_topic};
use chronik_tests::command::{chronik_binary, remove_test_variables};
use chronik_tests::{Cluster, Node, wait_for, wait_until};
use futures::future::join_all;
use rdkafka::consumer::Consumer;
use rdkafka::producer::FutureRecord;
use rdkafka::{Message, Offset, TopicPartitionList};
use serde_json::Value;
use tokio::task::{JoinHandle, block_in_place};
use tokio::time::MissedTickBehavior;

const TOPIC: &str = "skewed";
const PARTITIONS: i32 = 30;
/// The first partitions get ten times the bytes of the others, so 71 % of all.
const HOT_PARTITIONS: i32 = 6;
const ROUND_INTERVAL: Duration = Duration::from_millis(200);
const NODES: [usize; 5] = [0, 1, 2, 3, 4];
/// The load is light, and the machine's disk may be nearly full.
const GOALS: [&str; 3] = ["--min-disk=1", "--min-traffic=1", "--disk-limit=100"];

/// One round more or less in a window is the noise of the rates.
fn rounds_per_window() -> u32 {
    short_or_long(30, 100)
}

/// In each round, a producer writes the round's number to each partition. A consumer checks that each
/// partition has the numbers once and in order.
struct SkewedLoad {
    counts: Arc<Counts>,
    producer: JoinHandle<()>,
    consumer: JoinHandle<()>,
}

#[derive(Default)]
struct Counts {
    stop: AtomicBool,
    rounds: AtomicU64,
    consumed: AtomicU64,
    consumer_errors: AtomicU64,
}

impl SkewedLoad {
    fn start(cluster: &Cluster) -> Self {
        let counts = Arc::new(Counts::default());
        Self {
            producer: tokio::spawn(Self::produce(cluster, Arc::clone(&counts))),
            consumer: tokio::spawn(Self::consume(cluster, Arc::clone(&counts))),
            counts,
        }
    }

    fn produce(cluster: &Cluster, counts: Arc<Counts>) -> impl Future<Output = ()> + use<> {
        let producer = create_producer(cluster, &[]);
        async move {
            let mut rounds = tokio::time::interval(ROUND_INTERVAL);
            rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
            while !counts.stop.load(Ordering::Relaxed) {
                rounds.tick().await;
                let round = counts.rounds.load(Ordering::Relaxed);
                let deliveries = (0..PARTITIONS).map(|partition| {
                    let width = if partition < HOT_PARTITIONS {
                        3000
                    } else {
                        230
                    };
                    let payload = format!("{round:<width$}");
                    let record = FutureRecord::<(), _>::to(TOPIC).partition(partition);
                    let delivery = producer.send_result(record.payload(&payload));
                    delivery.expect("the producer's queue has room")
                });
                for delivery in join_all(deliveries).await {
                    let delivery = delivery.expect("the producer is running");
                    delivery.expect("the producer sees no error");
                }
                counts.rounds.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    fn consume(cluster: &Cluster, counts: Arc<Counts>) -> impl Future<Output = ()> + use<> {
        let consumer = create_consumer(cluster, "reader");
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition_range(TOPIC, 0, PARTITIONS - 1);
        (partitions.set_all_offsets(Offset::Beginning)).expect("the offset is valid");
        consumer.assign(&partitions).expect("the list is valid");
        async move {
            let mut next_rounds = [0_u64; PARTITIONS as usize];
            loop {
                let Ok(record) = consumer.recv().await else {
                    counts.consumer_errors.fetch_add(1, Ordering::Relaxed);
                    continue;
                };
                let round = String::from_utf8_lossy(record.payload().unwrap_or_default());
                let next = &mut next_rounds[record.partition() as usize];
                assert_eq!(
                    round.trim_end(),
                    record.offset().to_string(),
                    "the log is wrong"
                );
                assert_eq!(
                    round.trim_end(),
                    next.to_string(),
                    "the consumer has jumped"
                );
                *next += 1;
                counts.consumed.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// Waits until so many more rounds are written and read.
    fn wait_for_rounds(&self, rounds: u64) {
        let goal = self.counts.rounds.load(Ordering::Relaxed) + rounds;
        wait_until("records to be written", || {
            let is_written = self.counts.rounds.load(Ordering::Relaxed) >= goal;
            assert!(
                is_written || !self.producer.is_finished(),
                "the producer failed"
            );
            is_written
        });
        wait_until("records to be read", || {
            assert!(!self.consumer.is_finished(), "the consumer failed");
            self.counts.consumed.load(Ordering::Relaxed) >= goal * PARTITIONS as u64
        });
    }

    /// Waits until the nodes' rates are those of the present load.
    fn wait_for_window(&self) {
        for _ in 0..rounds_per_window() / 10 {
            self.wait_for_rounds(10);
        }
    }

    async fn stop_and_verify(mut self) {
        self.counts.stop.store(true, Ordering::Relaxed);
        (&mut self.producer)
            .await
            .expect("the producer has not failed");
        block_in_place(|| self.wait_for_rounds(0));
        self.consumer.abort();
        assert!(self.consumer.await.is_err_and(|end| end.is_cancelled()));
    }
}

/// Puts all replicas on the first three nodes.
fn skew(cluster: &Cluster) {
    let command = ["topic", "reassign", TOPIC, "--to", "0,1,2"];
    cluster[0].run(&command).expect_success();
}

/// The output of `chronik cluster rebalance`; `None` if it fails.
fn rebalance(cluster: &Cluster, flags: &[&str]) -> Option<Value> {
    let command = [&["rebalance", "--output", "json"], flags].concat();
    cluster.administer(&command).json_if_success()
}

fn start(cluster: &Cluster, flags: &[&str]) -> Value {
    let flags = [&GOALS, flags].concat();
    wait_for("a rebalance to be allowed", || rebalance(cluster, &flags))
}

fn wait_for_status(cluster: &Cluster, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
    wait_for(what, || {
        Some(rebalance(cluster, &["--status"])?["rebalance"].take()).filter(&condition)
    })
}

/// The sum of all series whose names have one of these beginnings.
fn metric_sum(node: &Node, prefixes: &[&str]) -> f64 {
    let metrics = node.metrics();
    let lines = metrics.lines();
    let lines = lines.filter(|line| prefixes.iter().any(|prefix| line.starts_with(prefix)));
    let value = |line: &str| line.rsplit(' ').next()?.parse::<f64>().ok();
    lines.map(|line| value(line).expect("it has a value")).sum()
}

/// All bytes that each node has sent and received, by metrics that the planner does not use.
fn traffic(cluster: &Cluster) -> [f64; 5] {
    let counters = [
        "kafka_server_brokertopicmetrics_bytes",
        "kafka_server_brokertopicmetrics_replicationbytes",
    ];
    NODES.map(|node| metric_sum(&cluster[node], &counters))
}

fn assert_within_15_percent(what: &str, loads: [f64; 5]) {
    let mean = loads.iter().sum::<f64>() / 5.0;
    let percent = loads.map(|load| 100.0 * (load / mean - 1.0));
    println!("{what}: {percent:+.1?} % from the mean of {mean:.0} bytes");
    assert!(percent.iter().all(|it| it.abs() <= 15.0), "{what}");
}

fn the_nodes_are_balanced_and_then_stay_still(cluster: &Cluster, load: &SkewedLoad) {
    load.wait_for_window();
    let placement = cluster.describe_topic(0, TOPIC);
    let dry_run = [&["rebalance", "--dry-run"], GOALS.as_slice()].concat();
    let shown = cluster.administer(&dry_run).expect_success();
    println!("{shown}");
    assert!(shown.contains("0 B -> "), "{shown}");
    assert_eq!(cluster.describe_topic(0, TOPIC), placement);

    let done = start(cluster, &[])["rebalance"].take();
    assert_eq!(done["state"], "done", "{done}");
    assert_eq!(done["moves_done"], done["moves_total"], "{done}");
    // The clients have found the new leaders, and made up for their pauses.
    load.wait_for_window();
    let (placement, traffic_before) = (cluster.describe_topic(0, TOPIC), traffic(cluster));
    // In the short variant's window, one pause of the machine changes the rates by more than the default.
    let tolerance = short_or_long("--tolerance=25%", "--tolerance=10%");
    let (since, mut requests) = (Instant::now(), 0);
    while since.elapsed() < Duration::from_secs(short_or_long(3, 600)) {
        let answer = start(cluster, &["--detach", tolerance]);
        assert!(answer["rebalance"].is_null(), "{answer}");
        requests += 1;
        load.wait_for_rounds(short_or_long(3, 25));
    }
    println!(
        "{requests} requests in {:.0?} moved nothing",
        since.elapsed()
    );
    assert_eq!(cluster.describe_topic(0, TOPIC), placement);
    let traffic_after = traffic(cluster);
    assert_within_15_percent(
        "traffic",
        NODES.map(|it| traffic_after[it] - traffic_before[it]),
    );
    let disk_use = |node| metric_sum(&cluster[node], &["kafka_log_log_size"]);
    assert_within_15_percent("disk use", NODES.map(disk_use));
    assert_eq!(load.counts.consumer_errors.load(Ordering::Relaxed), 0);
}

const SLOWLY: [&str; 2] = ["--throttle=50KB", "--max-moves=1"];

fn a_cancelled_rebalance_leaves_nothing_behind(cluster: &Cluster) {
    start(cluster, &[&["--detach"], SLOWLY.as_slice()].concat());
    wait_for_status(cluster, "a copy", |it| it["moves_in_progress"] == 1);
    assert!(metric_sum(&cluster[0], &["chronik_rebalance_moves_left"]) > 0.0);
    let cancelled = rebalance(cluster, &["--cancel"]).expect("it is cancelled");
    assert_eq!(cancelled["rebalance"]["state"], "cancelled");
    let status = cluster.status_from(0).expect("the node answers");
    assert_eq!(status["reassigning"], 0, "{status}");
    assert!(status["throttle_bytes_per_second"].is_null(), "{status}");
}

fn a_rebalance_ends_though_its_caller_and_the_controller_are_killed(cluster: &mut Cluster) {
    let mut caller = Command::new(chronik_binary());
    remove_test_variables(&mut caller);
    let mut caller = caller
        .args([
            "cluster",
            "rebalance",
            "--admin",
            &cluster.admin_addresses(),
        ])
        .args(GOALS.iter().chain(&SLOWLY))
        .stdout(Stdio::null())
        .spawn()
        .expect("chronik can be started");
    let begun = wait_for_status(cluster, "a copy", |it| it["moves_in_progress"] == 1);
    caller.kill().expect("the command is our child");
    caller.wait().expect("the command is our child");
    let controller = cluster.raft_leader(&NODES);
    cluster[controller].kill();
    wait_for_status(cluster, "the hold", |it| {
        it["hold"]["reason"] == "unhealthy"
    });
    cluster[controller].start();
    start(cluster, &["--detach", "--throttle=50MiB", "--max-moves=10"]);
    let ended = wait_for_status(cluster, "the end", |it| it["state"] != "running");
    assert_eq!(
        (&ended["id"], &ended["state"]),
        (&begun["id"], &"done".into())
    );
    assert_eq!(ended["moves_done"], ended["moves_total"], "{ended}");
}

/// `--bootstrap` is enough to find the cluster, and an address where nobody answers is an error.
fn the_admin_service_is_found_through_a_kafka_address(cluster: &mut Cluster) {
    let through = |address: &str| {
        chronik_tests::run_chronik(&["cluster", "status", "--output=json", "--bootstrap", address])
    };
    let address = cluster[4].bootstrap();
    assert_eq!(
        through(&address).json()["cluster_id"],
        chronik_tests::cluster::CLUSTER_ID
    );
    cluster[4].kill();
    let refused = through(&address);
    assert_eq!(refused.code, 1, "{refused:?}");
    assert!(
        refused.stderr.contains("can't find the admin service"),
        "{refused:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_nodes_under_a_skewed_load_are_balanced() {
    let window_ms = (ROUND_INTERVAL * rounds_per_window())
        .as_millis()
        .to_string();
    let settings = [
        ("chronik.load.window.ms", window_ms.as_str()),
        ("offsets.topic.num.partitions", "5"),
    ];
    let mut cluster = Cluster::start(NODES.len(), &settings);
    create_topic(&cluster, TOPIC, PARTITIONS, 2, &[]).await;
    block_in_place(|| skew(&cluster));
    let load = SkewedLoad::start(&cluster);
    block_in_place(|| {
        the_nodes_are_balanced_and_then_stay_still(&cluster, &load);
        skew(&cluster);
        a_cancelled_rebalance_leaves_nothing_behind(&cluster);
        a_rebalance_ends_though_its_caller_and_the_controller_are_killed(&mut cluster);
    });
    load.stop_and_verify().await;
    block_in_place(|| the_admin_service_is_found_through_a_kafka_address(&mut cluster));
}
