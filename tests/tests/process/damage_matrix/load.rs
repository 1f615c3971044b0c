//! The clients of a case, and what the cluster has acknowledged to them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_tests::SeededRng;
use chronik_tests::clients::{client_config, create_producer};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::Message;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};

use super::case::{Case, ClockOf, Topic};
use super::supervised::{NODES, Supervised};

/// How long a client's call blocks before the nodes are looked after again.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// Ten records of this size fill more than a segment.
const LARGE_VALUE_BYTES: usize = 120_000;
const KEYS: usize = 12;
const COMPACT: &str = "cleanup.policy=compact";

/// Clients that notice a new leader soon.
const CLIENT_SETTINGS: [(&str, &str); 4] = [
    ("reconnect.backoff.max.ms", "200"),
    ("retry.backoff.max.ms", "200"),
    ("topic.metadata.refresh.interval.ms", "500"),
    // librdkafka looks for the successor of a coordinator only when a connection opens or closes.
    ("connections.max.idle.ms", "3000"),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// Also outside of a transaction.
    Committed,
    Aborted,
    Open,
}

struct Written {
    key: String,
    value: Vec<u8>,
    outcome: Outcome,
}

/// The acknowledged records of a topic.
pub(super) struct Ledger {
    topic: String,
    is_compacted: bool,
    records: BTreeMap<i64, Written>,
}

impl Ledger {
    /// Creates the topic.
    fn create(cluster: &Supervised, topic: String, settings: &[&str]) -> Self {
        let mut create = vec!["topic", "create", &topic, "-p", "1", "-r", "3"];
        create.extend(settings.iter().flat_map(|setting| ["--config", setting]));
        cluster.nodes[0].run(&create).expect_success();
        Self {
            topic,
            is_compacted: settings.contains(&COMPACT),
            records: BTreeMap::new(),
        }
    }

    /// Checks a record that was read.
    pub(super) fn check(
        &self,
        offset: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Result<(), String> {
        match self.records.get(&offset) {
            Some(it) if key == Some(it.key.as_bytes()) && value == Some(&it.value[..]) => Ok(()),
            Some(_) => Err(format!("offset {offset} has wrong bytes")),
            None => Err(format!("offset {offset} has an unexpected record")),
        }
    }

    /// The offsets that a reader may get.
    fn visible(&self, only_committed: bool) -> impl Iterator<Item = (&i64, &Written)> {
        let records = self.records.iter();
        records
            .take_while(move |(_, it)| !only_committed || it.outcome != Outcome::Open)
            .filter(move |(_, it)| !only_committed || it.outcome == Outcome::Committed)
    }

    /// The offsets that a reader must get.
    pub(super) fn required(&self, only_committed: bool) -> impl Iterator<Item = i64> {
        let is_replaced = |offset: i64, key: &str| {
            self.is_compacted && self.records.range(offset + 1..).any(|it| it.1.key == key)
        };
        self.visible(only_committed)
            .filter(move |(offset, it)| !is_replaced(**offset, &it.key))
            .map(|(offset, _)| *offset)
    }

    fn write(
        &mut self,
        cluster: &mut Supervised,
        producer: &FutureProducer,
        value: Vec<u8>,
        outcome: Outcome,
    ) {
        let key = format!("key {}", self.records.len() % KEYS);
        let record = FutureRecord::to(&self.topic).partition(0);
        let sent = producer.send_result(record.key(&key).payload(&value));
        let mut delivery = sent.map_err(|(why, _)| why).expect("the producer works");
        let timer = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build();
        let timer = timer.expect("a runtime needs nothing but memory");
        let delivered = cluster.wait_for(|_| {
            let waiting = async { tokio::time::timeout(CALL_TIMEOUT, &mut delivery).await };
            let delivered = timer.block_on(waiting);
            delivered.map_err(|_| format!("{} accepts no write", self.topic))
        });
        let delivered = delivered.expect("the producer exists");
        let offset = delivered
            .map_err(|(why, _)| why)
            .expect("it is written")
            .offset;
        let last = self.records.last_key_value().map_or(-1, |(last, _)| *last);
        assert!(
            offset > last,
            "{}: a record is acknowledged at offset {offset}, after one at {last}",
            self.topic
        );
        let written = Written {
            key,
            value,
            outcome,
        };
        self.records.insert(offset, written);
    }

    /// Starts a consumer that checks no checksums.
    fn start_consumer(&self, cluster: &Supervised, only_committed: bool) -> BaseConsumer {
        let isolation = if only_committed {
            "read_committed"
        } else {
            "read_uncommitted"
        };
        let settings = [
            ("isolation.level", isolation),
            ("check.crcs", "false"),
            ("enable.partition.eof", "true"),
            ("auto.offset.reset", "earliest"),
            ("fetch.wait.max.ms", "10"),
            ("fetch.error.backoff.ms", "100"),
        ];
        let consumer = create_consumer(cluster, "readers", &settings);
        let from_start = partition_at(&self.topic, Offset::Offset(0));
        consumer.assign(&from_start).expect("it is valid");
        consumer
    }

    /// Reads the topic. Errors may delay the consumer, but it must never get a wrong record, or skip one.
    fn consume(&self, cluster: &mut Supervised, consumer: &BaseConsumer, only_committed: bool) {
        let topic = &self.topic;
        let visible: BTreeSet<i64> = self.visible(only_committed).map(|it| *it.0).collect();
        let mut missing: BTreeSet<i64> = self.required(only_committed).collect();
        let mut last_error = None;
        cluster.wait_for(|_| {
            while let Some(polled) = consumer.poll(Duration::from_millis(50)) {
                let record = match polled {
                    Ok(record) => record,
                    Err(KafkaError::PartitionEOF(_)) if missing.is_empty() => return Ok(()),
                    Err(error) => {
                        last_error = Some(error);
                        break;
                    }
                };
                let offset = record.offset();
                if let Err(why) = self.check(offset, record.key(), record.payload()) {
                    panic!("a consumer of {topic}: {why}");
                }
                assert!(
                    visible.contains(&offset),
                    "a consumer of {topic} gets offset {offset}, which is not committed"
                );
                missing.remove(&offset);
                if let Some(skipped) = missing.range(..offset).next() {
                    panic!("a consumer of {topic} skips offset {skipped}");
                }
            }
            Err(format!(
                "a consumer of {topic} lacks {} records from offset {:?} on: {last_error:?}",
                missing.len(),
                missing.first()
            ))
        });
    }
}

fn create_consumer(cluster: &Supervised, group: &str, settings: &[(&str, &str)]) -> BaseConsumer {
    let mut config = client_config(&cluster.nodes);
    config
        .set("group.id", group)
        .set("enable.auto.commit", "false");
    for (name, value) in CLIENT_SETTINGS.iter().chain(settings) {
        config.set(*name, *value);
    }
    config.create().expect("the settings are valid")
}

fn partition_at(topic: &str, offset: Offset) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(topic, 0, offset)
        .expect("it is valid");
    list
}

/// Resumes a call of a transactional producer until it has a result.
fn complete(cluster: &mut Supervised, what: &str, call: impl Fn() -> KafkaResult<()>) {
    cluster.wait_for(|_| match call() {
        Err(KafkaError::Transaction(why)) if !why.is_retriable() => panic!("{what}: {why}"),
        other => other.map_err(|why| format!("{what}: {why}")),
    });
}

fn small_value(rng: &mut SeededRng) -> Vec<u8> {
    let len = 1 + rng.below(600);
    rng.bytes(len)
}

pub(super) struct Load {
    seed: u64,
    ledgers: BTreeMap<Topic, Ledger>,
    /// The topic of `write_probe`.
    probe: Option<String>,
    producer: FutureProducer,
    transactional: FutureProducer,
    group: BaseConsumer,
    /// What the group has committed for the plain topic.
    group_offset: i64,
}

impl Load {
    pub(super) fn create(cluster: &mut Supervised, case: Case) -> Self {
        let seed = case.seed;
        let mut ledgers = BTreeMap::new();
        let mut create_topic = |topic: Topic, settings: &[&str]| {
            let name = format!("{topic:?}-{seed}").to_lowercase();
            ledgers.insert(topic, Ledger::create(cluster, name, settings));
        };
        let timestamps = match case.wrong_clock {
            Some((ClockOf::FirstLeader, _)) => "message.timestamp.type=LogAppendTime",
            _ => "message.timestamp.type=CreateTime",
        };
        create_topic(Topic::Plain, &[timestamps]);
        create_topic(Topic::Compacted, &[COMPACT]);
        if case.has_store {
            // With only the active segment left, an older copy ends before the other replicas begin.
            let local = if case.target.needs_sealed_segment() {
                "local.retention.bytes=1048576"
            } else {
                "local.retention.bytes=1"
            };
            create_topic(
                Topic::Tiered,
                &["remote.storage.enable=true", local, timestamps],
            );
        }
        let id = format!("case-{seed}");
        let settings = [&CLIENT_SETTINGS[..], &[("linger.ms", "0")]].concat();
        let transactions = [
            ("transactional.id", id.as_str()),
            ("transaction.timeout.ms", "600000"),
        ];
        let load = Self {
            seed,
            ledgers,
            probe: None,
            producer: create_producer(&cluster.nodes, &settings),
            transactional: create_producer(
                &cluster.nodes,
                &[&settings[..], &transactions].concat(),
            ),
            group: create_consumer(cluster, &id, &[]),
            group_offset: 0,
        };
        let initialize = || load.transactional.init_transactions(CALL_TIMEOUT);
        complete(cluster, "initializing transactions", initialize);
        load
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = Topic> {
        let own = self.ledgers.keys().copied();
        own.chain([Topic::GroupOffsets, Topic::TransactionState])
    }

    pub(super) fn topic_name(&self, topic: Topic) -> String {
        match topic {
            Topic::GroupOffsets => "__consumer_offsets",
            Topic::TransactionState => "__transaction_state",
            _ => &self.ledgers[&topic].topic,
        }
        .to_owned()
    }

    pub(super) fn ledger(&self, topic: Topic) -> Option<&Ledger> {
        self.ledgers.get(&topic)
    }

    /// The size of all values that compaction has to keep.
    pub(super) fn required_bytes(&self) -> usize {
        let ledgers = self.ledgers.values();
        let records = ledgers.flat_map(|it| it.required(false).map(|offset| &it.records[&offset]));
        records.map(|it| it.value.len()).sum()
    }

    /// Writes to a new topic whose segment goes by its size, so it shows when retention has run.
    /// Returns its name.
    pub(super) fn write_probe(&mut self, cluster: &mut Supervised) -> String {
        let name = format!("probe-{}", self.seed);
        let mut ledger = Ledger::create(cluster, name.clone(), &["retention.bytes=0"]);
        ledger.write(cluster, &self.producer, vec![1], Outcome::Committed);
        self.probe = Some(ledger.topic);
        name
    }

    /// Writes more than a segment to each topic, ends transactions in both ways, and commits an offset.
    pub(super) fn write_history(&mut self, cluster: &mut Supervised, rng: &mut SeededRng) {
        for round in 0..10 {
            for ledger in self.ledgers.values_mut() {
                let value = rng.bytes(LARGE_VALUE_BYTES / 100).repeat(100);
                ledger.write(cluster, &self.producer, value, Outcome::Committed);
            }
            self.write_a_little(cluster, rng);
            if round % 3 == 0 {
                self.leave_transaction_open(cluster, rng);
                self.end_transaction(cluster, round == 3);
            }
        }
        let plain = &self.ledgers[&Topic::Plain];
        self.group_offset = plain.records.len() as i64;
        let offsets = partition_at(&plain.topic, Offset::Offset(self.group_offset));
        cluster.wait_for(|_| {
            let committed = self.group.commit(&offsets, CommitMode::Sync);
            committed.map_err(|why| format!("committing an offset: {why}"))
        });
    }

    pub(super) fn write_a_little(&mut self, cluster: &mut Supervised, rng: &mut SeededRng) {
        for ledger in self.ledgers.values_mut() {
            ledger.write(
                cluster,
                &self.producer,
                small_value(rng),
                Outcome::Committed,
            );
        }
    }

    pub(super) fn leave_transaction_open(&mut self, cluster: &mut Supervised, rng: &mut SeededRng) {
        let producer = &self.transactional;
        producer.begin_transaction().expect("none is open");
        for ledger in self.ledgers.values_mut().filter(|it| !it.is_compacted) {
            ledger.write(cluster, producer, small_value(rng), Outcome::Open);
        }
        self.write_a_little(cluster, rng);
    }

    pub(super) fn end_open_transaction(&mut self, cluster: &mut Supervised, rng: &mut SeededRng) {
        self.end_transaction(cluster, rng.below(2) == 0);
    }

    fn end_transaction(&mut self, cluster: &mut Supervised, commits: bool) {
        let producer = &self.transactional;
        let outcome = if commits {
            complete(cluster, "committing", || {
                producer.commit_transaction(CALL_TIMEOUT)
            });
            Outcome::Committed
        } else {
            complete(cluster, "aborting", || {
                producer.abort_transaction(CALL_TIMEOUT)
            });
            Outcome::Aborted
        };
        let ledgers = self.ledgers.values_mut();
        let records = ledgers.flat_map(|it| it.records.values_mut());
        for record in records.filter(|it| it.outcome == Outcome::Open) {
            record.outcome = outcome;
        }
    }

    pub(super) fn check_records(&self, cluster: &mut Supervised) {
        let all = self.ledgers.values().map(|it| (it, false));
        let transactional = self.ledgers.values().filter(|it| !it.is_compacted);
        // A consumer takes longer to start and to close than to read, so all do that at once.
        let consumers: Vec<_> = all
            .chain(transactional.map(|it| (it, true)))
            .map(|(it, committed)| (it, it.start_consumer(cluster, committed), committed))
            .collect();
        std::thread::scope(|scope| {
            for (ledger, consumer, only_committed) in consumers {
                ledger.consume(cluster, &consumer, only_committed);
                scope.spawn(|| drop(consumer));
            }
        });
    }

    pub(super) fn check_group_offset(&self, cluster: &mut Supervised) {
        let committed = cluster.wait_for(|_| {
            let asked = partition_at(&self.topic_name(Topic::Plain), Offset::Invalid);
            let answer = self.group.committed_offsets(asked, CALL_TIMEOUT);
            let offset = answer.and_then(|list| {
                let partition = &list.elements()[0];
                partition.error().map(|()| partition.offset())
            });
            offset.map_err(|why| format!("fetching the group's offset: {why}"))
        });
        assert_eq!(committed, Offset::Offset(self.group_offset), "of the group");
    }

    /// The leader of a topic whose replicas are all in sync.
    pub(super) fn leader(&self, cluster: &mut Supervised, topic: &str) -> usize {
        cluster.wait_for(|_| {
            let metadata = self
                .producer
                .client()
                .fetch_metadata(Some(topic), CALL_TIMEOUT);
            let metadata = metadata.map_err(|why| format!("describing {topic}: {why}"))?;
            let partition = metadata
                .topics()
                .first()
                .and_then(|it| it.partitions().first());
            let partition = partition.ok_or_else(|| format!("{topic} has no partition"))?;
            let (leader, isr) = (partition.leader(), partition.isr());
            let in_sync = usize::try_from(leader).ok().filter(|_| isr.len() == NODES);
            in_sync.ok_or_else(|| format!("{topic} has the leader {leader} and the ISR {isr:?}"))
        })
    }

    pub(super) fn wait_until_in_sync(&self, cluster: &mut Supervised) {
        for topic in self.topics() {
            self.leader(cluster, &self.topic_name(topic));
        }
    }

    pub(super) fn delete_topics(self, cluster: &Supervised) {
        let topics = self.ledgers.values().map(|it| &it.topic);
        let topics: Vec<String> = topics.chain(&self.probe).cloned().collect();
        // A producer would create them again.
        drop(self);
        for topic in topics {
            cluster.nodes[0]
                .run(&["topic", "delete", &topic])
                .expect_success();
        }
    }
}
