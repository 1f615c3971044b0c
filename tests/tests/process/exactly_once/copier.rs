//! A copier with librdkafka, which speaks version 1 of transactions. `tests/java/Copier.java` does the
//! same with version 2.

use std::collections::HashMap;
use std::sync::mpsc::{self, TryRecvError};
use std::thread::JoinHandle;
use std::time::Duration;

use chronik_tests::clients::{client_config, create_transactional_producer};
use chronik_tests::{Cluster, WAIT_TIMEOUT, wait_for};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::{BorrowedMessage, Message};
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};

const ABORT_EVERY: u64 = 5;
const MAX_RECORDS: usize = 500;

/// Copies a topic in transactions, partition by partition, and aborts some of them on purpose.
pub(crate) struct Copier {
    /// The thread ends when this is dropped.
    running: mpsc::Sender<()>,
    thread: JoinHandle<()>,
}

impl Copier {
    pub(crate) fn start(cluster: &Cluster, input: &str, output: &'static str) -> Self {
        let producer = create_transactional_producer(cluster, output);
        let consumer = create_reader(cluster, input, output);
        let (running, stopped) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let mut number = 0;
            while stopped.try_recv() == Err(TryRecvError::Empty) {
                let records = poll(&consumer);
                if records.is_empty() {
                    continue;
                }
                let commits = number % ABORT_EVERY != 0;
                number += 1;
                match copy(&consumer, &producer, &records, output, commits) {
                    Ok(()) if commits => continue,
                    Ok(()) => {}
                    Err(why) => eprintln!("{output} aborts: {why}"),
                }
                retry(|| producer.abort_transaction(WAIT_TIMEOUT)).expect("no error is fatal");
                rewind(&consumer);
            }
        });
        Self { running, thread }
    }

    pub(crate) fn stop(self) {
        drop(self.running);
        self.thread.join().expect("the copier has not failed");
    }
}

/// A `read_committed` consumer of a whole topic.
pub(crate) fn create_reader(cluster: &Cluster, topic: &str, group: &str) -> BaseConsumer {
    let consumer: BaseConsumer = client_config(cluster)
        .set("group.id", group)
        .set("isolation.level", "read_committed")
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.commit", "false")
        .set("fetch.wait.max.ms", "100")
        .set("fetch.error.backoff.ms", "100")
        .set("reconnect.backoff.max.ms", "200")
        .create()
        .expect("the settings are valid");
    consumer.subscribe(&[topic]).expect("the name is valid");
    consumer
}

/// The records that have arrived. librdkafka recovers by itself from the errors between them, which
/// tell of lost connections.
pub(crate) fn poll(consumer: &BaseConsumer) -> Vec<BorrowedMessage<'_>> {
    let first = consumer.poll(Duration::from_millis(50));
    let rest = std::iter::from_fn(|| consumer.poll(Duration::ZERO));
    first
        .into_iter()
        .chain(rest)
        .take(MAX_RECORDS)
        .flatten()
        .collect()
}

fn copy(
    consumer: &BaseConsumer,
    producer: &FutureProducer,
    records: &[BorrowedMessage<'_>],
    output: &str,
    commits: bool,
) -> KafkaResult<()> {
    producer.begin_transaction()?;
    let mut positions = HashMap::new();
    for record in records {
        let copy = FutureRecord::to(output)
            .partition(record.partition())
            .key(record.key().unwrap_or_default())
            .payload(record.payload().unwrap_or_default());
        // The commit fails if a record was not delivered.
        drop(producer.send_result(copy).map_err(|(why, _)| why)?);
        positions.insert(
            (record.topic().to_owned(), record.partition()),
            Offset::Offset(record.offset() + 1),
        );
    }
    let positions = TopicPartitionList::from_topic_map(&positions)?;
    let group = consumer.group_metadata().expect("it has a group");
    retry(|| producer.send_offsets_to_transaction(&positions, &group, WAIT_TIMEOUT))?;
    if commits {
        retry(|| producer.commit_transaction(WAIT_TIMEOUT))
    } else {
        producer.flush(WAIT_TIMEOUT)
    }
}

/// Repeats a call as long as librdkafka asks for that.
fn retry(call: impl Fn() -> KafkaResult<()>) -> KafkaResult<()> {
    wait_for("a step of a transaction", || match call() {
        Err(KafkaError::Transaction(why)) if why.is_retriable() => None,
        outcome => Some(outcome),
    })
}

/// Asks the group where to continue, so that wrong committed offsets show in the output.
fn rewind(consumer: &BaseConsumer) {
    let committed = wait_for("committed offsets", || {
        let list = consumer.committed(Duration::from_secs(5)).ok()?;
        let is_complete = list.elements().iter().all(|it| it.error().is_ok());
        is_complete.then_some(list)
    });
    for position in committed.elements() {
        let offset = match position.offset() {
            Offset::Invalid => Offset::Offset(0),
            offset => offset,
        };
        consumer
            .seek(position.topic(), position.partition(), offset, WAIT_TIMEOUT)
            .expect("the partition is assigned");
    }
}
