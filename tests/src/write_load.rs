//! Writers that run while a test causes faults, and the check that every acknowledged record is
//! stored once and in order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rdkafka::consumer::Consumer;
use rdkafka::producer::{FutureProducer, FutureRecord};

use crate::clients::{
    BootstrapServers, create_consumer, create_producer, create_topic, receive_records,
};
use crate::{Cluster, SeededRng, WAIT_TIMEOUT};

/// The topic of the load.
pub const TOPIC: &str = "load";
pub const PARTITIONS: i32 = 4;
/// How many acknowledged records tests wait for between two faults, so that each fault hits a busy
/// cluster: in all partitions, or in each.
pub const ACKS_BETWEEN_FAULTS: u64 = 200;
pub const ACKS_PER_PARTITION: u64 = 50;
/// The most records that one writer has sent and that are not acknowledged yet.
const MAX_IN_FLIGHT: usize = 64;
/// A smaller record counts as this many bytes for a writer's budget, because it takes as long to verify.
const MIN_RECORD_COST: usize = 1 << 10;
/// The rate of a writer that has used up its budget.
const SLOW_BYTES_PER_SECOND: f64 = (1 << 20) as f64;

/// How a [`WriteLoad`] writes.
#[derive(Debug, Clone, Copy)]
pub struct WriteLoadOptions {
    pub replication_factor: i32,
    pub min_record_bytes: usize,
    /// How long each writer waits after each record.
    pub pause: Duration,
    /// The bytes after which a writer slows down. Without a limit, a faster broker makes a test slower,
    /// because there is more to verify. `make test-long` has none.
    pub budget_bytes: usize,
    /// The settings of the producer.
    pub settings: &'static [(&'static str, &'static str)],
}

impl Default for WriteLoadOptions {
    /// Three replicas, and small records as fast as they are acknowledged.
    fn default() -> Self {
        Self {
            replication_factor: 3,
            min_record_bytes: 0,
            pause: Duration::ZERO,
            budget_bytes: match std::env::var_os("CHRONIK_LONG") {
                None => 16 << 20,
                Some(_) => usize::MAX,
            },
            settings: &[
                ("linger.ms", "1"),
                ("socket.timeout.ms", "5000"),
                ("topic.metadata.refresh.interval.ms", "200"),
            ],
        }
    }
}

/// Idempotent writers with acks=all, one for each partition of [`TOPIC`]. Each writes the numbers
/// 0, 1, 2, … The test fails if a writer gets an error that the producer can't retry.
#[derive(Debug)]
pub struct WriteLoad {
    stop: Arc<AtomicBool>,
    /// Acknowledged records of each partition.
    acked: Arc<[AtomicU64]>,
    writers: Vec<tokio::task::JoinHandle<Vec<Option<i64>>>>,
}

impl WriteLoad {
    /// Creates the topic and starts the writers.
    pub async fn start(servers: &impl BootstrapServers) -> Self {
        Self::start_with(servers, WriteLoadOptions::default()).await
    }

    pub async fn start_with(servers: &impl BootstrapServers, options: WriteLoadOptions) -> Self {
        let factor = options.replication_factor;
        // With two replicas, the default would let one disk acknowledge.
        let min_insync = (factor == 2).then_some(("min.insync.replicas", "2"));
        create_topic(servers, TOPIC, PARTITIONS, factor, min_insync.as_slice()).await;
        Self::start_writers(servers, options)
    }

    /// Starts the writers on a topic that exists, and is empty.
    pub fn start_writers(servers: &impl BootstrapServers, options: WriteLoadOptions) -> Self {
        let producer = create_producer(servers, options.settings);
        let stop = Arc::new(AtomicBool::new(false));
        let acked: Arc<[AtomicU64]> = (0..PARTITIONS).map(|_| AtomicU64::new(0)).collect();
        let writer = |partition| Writer {
            producer: producer.clone(),
            partition,
            options,
            stop: stop.clone(),
            acked: acked.clone(),
        };
        let writers = (0..PARTITIONS)
            .map(|partition| tokio::spawn(writer(partition).write()))
            .collect();
        Self {
            stop,
            acked,
            writers,
        }
    }

    /// The records of one partition that are acknowledged so far.
    fn acked(&self, partition: usize) -> u64 {
        self.acked[partition].load(Ordering::Relaxed)
    }

    fn acked_by_partition(&self) -> Vec<u64> {
        (0..self.acked.len())
            .map(|partition| self.acked(partition))
            .collect()
    }

    /// Waits until this many more records are acknowledged.
    pub async fn wait_for_acks(&self, count: u64) {
        let acked = || self.acked_by_partition().iter().sum::<u64>();
        let goal = acked() + count;
        wait_until("acknowledged records", || acked() >= goal).await;
    }

    /// Waits until this many more records are acknowledged in each partition. The timeout is for each
    /// [`ACKS_PER_PARTITION`] of them, so that a slow machine does not count as a stall.
    pub async fn wait_for_acks_per_partition(&self, count: u64) {
        let before = self.acked_by_partition();
        let mut goal = 0;
        while goal < count {
            goal = count.min(goal + ACKS_PER_PARTITION);
            wait_until("acknowledged records in each partition", || {
                let now = self.acked_by_partition();
                now.iter()
                    .zip(&before)
                    .all(|(now, before)| *now >= before + goal)
            })
            .await;
        }
    }

    /// Waits for the next acknowledgement in a partition, and returns how long it took.
    pub async fn time_to_next_ack(&self, partition: usize) -> Duration {
        let (before, started) = (self.acked(partition), Instant::now());
        wait_until("the next acknowledgement", || {
            self.acked(partition) > before
        })
        .await;
        started.elapsed()
    }

    /// Lets the writers write for this long.
    pub async fn run_for(&self, time: Duration) {
        let started = Instant::now();
        wait_until("the time to pass", || started.elapsed() >= time).await;
    }

    /// Stops the writers, reads the topic, and asserts that it has every acknowledged record once,
    /// in order, and at the offset of its acknowledgement. Returns how many records were
    /// acknowledged without an offset (see [`Writer::write`]).
    pub async fn stop_and_verify(self, servers: &impl BootstrapServers) -> usize {
        self.stop.store(true, Ordering::Relaxed);
        let mut acked_offsets = BTreeMap::new();
        for (partition, writer) in (0..PARTITIONS).zip(self.writers) {
            acked_offsets.insert(partition, writer.await.expect("a writer does not panic"));
        }
        let consumer = create_consumer(servers, "load-verifier");
        consumer.subscribe(&[TOPIC]).expect("the topic exists");
        let total = acked_offsets.values().map(Vec::len).sum();
        let mut stored: BTreeMap<i32, Vec<(i64, String)>> = BTreeMap::new();
        for record in receive_records(&consumer, total).await {
            let number = record.value.trim_end().to_owned();
            let partition = stored.entry(record.partition).or_default();
            partition.push((record.offset, number));
        }
        for (partition, offsets) in &acked_offsets {
            let records = stored.remove(partition).unwrap_or_default();
            let numbers = (0..offsets.len()).map(|number| number.to_string());
            assert!(
                records.iter().map(|(_, number)| number.clone()).eq(numbers),
                "partition {partition} does not have the acknowledged records once and in order"
            );
            let has_acked_offset = |(acked, (offset, _)): (&Option<i64>, &(i64, String))| {
                acked.is_none_or(|acked| acked == *offset)
            };
            assert!(
                offsets.iter().zip(&records).all(has_acked_offset),
                "partition {partition} has records at other offsets than acknowledged"
            );
        }
        let offsets = acked_offsets.values().flatten();
        offsets.filter(|offset| offset.is_none()).count()
    }
}

/// As [`crate::wait_until`], without blocking the thread, which the writers need.
async fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let met = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, met)
        .await
        .unwrap_or_else(|_| panic!("timed out after {WAIT_TIMEOUT:?} waiting for {what}"));
}

/// Writes one partition.
struct Writer {
    producer: FutureProducer,
    partition: i32,
    options: WriteLoadOptions,
    stop: Arc<AtomicBool>,
    acked: Arc<[AtomicU64]>,
}

impl Writer {
    /// How long to wait after each record, once this many are written.
    fn pause_after(&self, records: usize) -> Duration {
        let cost = self.options.min_record_bytes.max(MIN_RECORD_COST);
        if records * cost < self.options.budget_bytes {
            return self.options.pause;
        }
        Duration::from_secs_f64(cost as f64 / SLOW_BYTES_PER_SECOND).max(self.options.pause)
    }

    /// Writes until `stop` is set. Returns the offset of each record, in order. If the response
    /// with a record's offset is lost, librdkafka takes the record as acknowledged when a later one
    /// is; then it knows no offset, and the result has `None`.
    async fn write(self) -> Vec<Option<i64>> {
        let mut in_flight = VecDeque::new();
        let mut offsets = Vec::new();
        let mut next_number = 0;
        let partition = usize::try_from(self.partition).expect("partitions begin at 0");
        loop {
            let pause = self.pause_after(next_number);
            let max_in_flight = if pause.is_zero() { MAX_IN_FLIGHT } else { 1 };
            while in_flight.len() < max_in_flight && !self.stop.load(Ordering::Relaxed) {
                let width = self.options.min_record_bytes;
                let payload = format!("{next_number:<width$}");
                let record = FutureRecord::<(), _>::to(TOPIC)
                    .partition(self.partition)
                    .payload(&payload);
                let delivery = self.producer.send_result(record);
                in_flight.push_back(delivery.expect("the producer's queue has room"));
                next_number += 1;
                if !pause.is_zero() {
                    tokio::time::sleep(pause).await;
                }
            }
            let Some(oldest) = in_flight.pop_front() else {
                return offsets;
            };
            let delivery = oldest
                .await
                .expect("the producer is running")
                .expect("each record is acknowledged in the end");
            offsets.push((delivery.offset >= 0).then_some(delivery.offset));
            self.acked[partition].fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Which node a fault hits.
#[derive(Debug, Clone, Copy)]
pub enum Victim {
    PartitionLeader,
    RaftLeader,
    Random,
}

impl Victim {
    pub const ALL: [Self; 3] = [Self::PartitionLeader, Self::RaftLeader, Self::Random];

    /// Chooses a node of this kind. All nodes must be running.
    pub fn choose(self, cluster: &Cluster, rng: &mut SeededRng) -> usize {
        match self {
            Self::PartitionLeader => {
                cluster.partition_leader(0, TOPIC, rng.below(PARTITIONS as usize))
            }
            Self::RaftLeader => {
                let all: Vec<usize> = (0..cluster.node_count()).collect();
                cluster.raft_leader(&all)
            }
            Self::Random => rng.below(cluster.node_count()),
        }
    }
}
