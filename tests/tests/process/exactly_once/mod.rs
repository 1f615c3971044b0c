//! Applications with transactions on three nodes, of which one after the other is killed: each input
//! counts once.
//!
//! Each node is killed once. `CHRONIK_EXACTLY_ONCE_SECONDS` makes the run longer, and
//! `CHRONIK_KILL_INTERVAL_SECONDS` is the least time from one kill to the next.

mod copier;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use chronik_tests::clients::create_producer;
use chronik_tests::java::{self, JavaProgram};
use chronik_tests::{Cluster, SeededRng, WAIT_TIMEOUT, env_number};
use copier::{Copier, create_reader, poll};
use rdkafka::consumer::BaseConsumer;
use rdkafka::message::Message;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};

const INPUT: &str = "input";
const OUTPUT: &str = "output";
const WORDS: usize = 20;
/// About 250 records a second.
const RECORDS_PER_STEP: usize = 10;
const STEP: Duration = Duration::from_millis(40);
/// No more input is sent while so many records have not reached the output.
const MAX_BACKLOG: u64 = 500;
/// On a busy machine a JVM alone may take a minute to start.
const PROGRESS_TIMEOUT: Duration = Duration::from_mins(5);

fn start_cluster(topics: &[&str]) -> Cluster {
    let cluster = Cluster::start(
        3,
        &[
            ("offsets.topic.num.partitions", "3"),
            ("transaction.state.log.num.partitions", "3"),
            ("group.streams.initial.rebalance.delay.ms", "500"),
            ("group.streams.min.heartbeat.interval.ms", "500"),
            ("group.streams.heartbeat.interval.ms", "500"),
        ],
    );
    for topic in topics {
        cluster[0].create_topic(topic, 3, 3);
    }
    cluster
}

/// How often each word has occurred.
#[derive(Debug, Default, PartialEq, Eq)]
struct Counts(BTreeMap<String, u64>);

impl Counts {
    fn add(&mut self, word: &str) -> u64 {
        let count = self.0.entry(word.to_owned()).or_default();
        *count += 1;
        *count
    }

    /// The values of each word in the output must be 1, 2, 3, …
    fn add_output(&mut self, word: &str, value: &str) {
        assert_eq!(
            value,
            self.add(word).to_string(),
            "the next count of {word}"
        );
    }

    fn total(&self) -> u64 {
        self.0.values().sum()
    }
}

/// Writes the input of an application, and checks its output.
struct Load {
    producer: FutureProducer,
    reader: BaseConsumer,
    /// Makes the value of an input record from its key, which is a word, and that word's count.
    input_value: fn(&str, u64) -> String,
    rng: SeededRng,
    sent: Counts,
    received: Counts,
}

impl Load {
    fn new(cluster: &Cluster, input_value: fn(&str, u64) -> String) -> Self {
        Self {
            producer: create_producer(cluster, &[]),
            reader: create_reader(cluster, OUTPUT, "checker"),
            input_value,
            rng: SeededRng::new(env_number("CHRONIK_SEED", 1)),
            sent: Counts::default(),
            received: Counts::default(),
        }
    }

    fn send(&mut self) {
        for _ in 0..RECORDS_PER_STEP {
            let word = format!("word-{}", self.rng.below(WORDS));
            let value = (self.input_value)(&word, self.sent.add(&word));
            let record = FutureRecord::to(INPUT).key(&word).payload(&value);
            // A record that is not delivered is missing in the output.
            drop(
                self.producer
                    .send_result(record)
                    .expect("the queue has room"),
            );
        }
    }

    fn receive(&mut self) {
        for record in poll(&self.reader) {
            let text = |bytes| String::from_utf8_lossy(Option::unwrap_or_default(bytes));
            self.received
                .add_output(&text(record.key()), &text(record.payload()));
        }
    }

    fn run_until(&mut self, what: &str, condition: impl Fn(&Self) -> bool) {
        let mut last_step = Instant::now();
        let deadline = last_step + PROGRESS_TIMEOUT;
        while !condition(self) {
            assert!(Instant::now() < deadline, "timed out waiting for {what}");
            if last_step.elapsed() >= STEP
                && self.sent.total() < self.received.total() + MAX_BACKLOG
            {
                last_step = Instant::now();
                self.send();
            }
            self.receive();
        }
    }

    /// Runs until input that is sent from now on has reached the output.
    fn run_until_progress(&mut self) {
        let sent = self.sent.total();
        self.run_until("new output", |load| load.received.total() > sent);
    }

    fn run_with_kills(&mut self, cluster: &mut Cluster) {
        let seconds = |variable| Duration::from_secs(env_number(variable, 0));
        self.run_until_progress();
        let end = Instant::now() + seconds("CHRONIK_EXACTLY_ONCE_SECONDS");
        let mut kills = 0;
        while kills < cluster.node_count() || Instant::now() < end {
            let next_kill = Instant::now() + seconds("CHRONIK_KILL_INTERVAL_SECONDS");
            let node = kills % cluster.node_count();
            cluster[node].kill();
            kills += 1;
            self.run_until_progress();
            cluster[node].start();
            self.run_until("replicas in sync", |_| {
                Instant::now() >= next_kill && is_in_sync(cluster)
            });
        }
        self.producer
            .flush(WAIT_TIMEOUT)
            .expect("the input is written");
        let deadline = Instant::now() + PROGRESS_TIMEOUT;
        while self.received.total() < self.sent.total() && Instant::now() < deadline {
            self.receive();
        }
        assert_eq!(self.received, self.sent);
        println!("{} records, {kills} kills", self.sent.total());
    }

    /// Reads the output again after the application has ended, because duplicates may come last.
    fn verify(self, cluster: &Cluster) {
        let consume = [
            "consume",
            OUTPUT,
            "--read-committed",
            "--from-beginning",
            "--exit-at-end",
            "--format=%k %v",
        ];
        let mut counts = Counts::default();
        for line in cluster[0].run(&consume).expect_success().lines() {
            let (word, value) = line.split_once(' ').expect("a key and a value");
            counts.add_output(word, value);
        }
        assert_eq!(counts, self.sent);
        let hanging = cluster[0].run(&["transaction", "find-hanging", "--output=json"]);
        assert_eq!(hanging.json(), serde_json::json!([]));
    }
}

fn is_in_sync(cluster: &Cluster) -> bool {
    let none = "\nkafka_server_replicamanager_underreplicatedpartitions 0";
    cluster.nodes().all(|node| node.metrics().contains(none))
}

/// The copier in the middle is Java's, if that can run.
#[test]
fn a_chain_of_three_copiers_delivers_each_record_once() {
    let has_java = java::prepare_or_skip();
    let mut cluster = start_cluster(&[INPUT, "first", "second", OUTPUT]);
    let java =
        has_java.then(|| JavaProgram::start("Copier", &[&cluster.bootstrap(), "first", "second"]));
    let mut copiers = vec![
        Copier::start(&cluster, INPUT, "first"),
        Copier::start(&cluster, "second", OUTPUT),
    ];
    if !has_java {
        copiers.push(Copier::start(&cluster, "first", "second"));
    }
    let mut load = Load::new(&cluster, |_, count| count.to_string());
    load.run_with_kills(&mut cluster);
    copiers.into_iter().for_each(Copier::stop);
    if let Some(java) = java {
        java.stop();
    }
    load.verify(&cluster);
}

/// Runs Kafka Streams with this `group.protocol`.
fn count_words(group_protocol: &str) {
    if !java::prepare_or_skip() {
        return;
    }
    let mut cluster = start_cluster(&[INPUT, OUTPUT]);
    let state = tempfile::tempdir().expect("a temporary directory can be created");
    let streams = JavaProgram::start(
        "WordCount",
        &[
            &cluster.bootstrap(),
            INPUT,
            OUTPUT,
            &state.path().to_string_lossy(),
            group_protocol,
        ],
    );
    let mut load = Load::new(&cluster, |word, _| word.to_owned());
    load.run_with_kills(&mut cluster);
    streams.stop();
    load.verify(&cluster);
}

#[test]
fn kafka_streams_counts_each_word_once() {
    count_words("classic");
}

#[test]
fn kafka_streams_counts_each_word_once_in_a_streams_group() {
    count_words("streams");
}
