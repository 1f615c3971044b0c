//! Dead-letter queues on one broker. The expected records are those that Apache Kafka 4.4 writes.

use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};
use chronik_base::record::records::Records;
use chronik_base::record::{BatchBuilder, Compression};
use chronik_coordinator::peers::proto::dead_letters_server::DeadLetters as _;
use chronik_coordinator::peers::{encode_partition, proto};
use chronik_core::metadata::MetadataPlane as _;
use chronik_core::stream::testing::{lead_with, read, value_batch};

use super::*;
use crate::share_partition::{DeadLetterCounters, DeadLetterService};

const REJECT: i8 = 3;
const TOPIC_NAME: &str = "errors.deadletterqueue.topic.name";
const COPY: &str = "errors.deadletterqueue.copy.record.enable";
const ENABLE: &str = "errors.deadletterqueue.group.enable";
const REJECTED: &str = "Offset rejected by client.";
const EXCEEDED: &str = "Offset delivery count exceeded the threshold.";

#[derive(Debug, PartialEq, Eq)]
struct Letter {
    key: Option<String>,
    value: Option<String>,
    headers: Vec<String>,
}

impl Letter {
    fn new(offset: i64, deliveries: i16, message: &str) -> Self {
        Self {
            key: None,
            value: None,
            headers: vec![
                "__dlq.errors.topic=t".to_owned(),
                "__dlq.errors.partition=0".to_owned(),
                format!("__dlq.errors.offset={offset}"),
                "__dlq.errors.group=g".to_owned(),
                format!("__dlq.errors.delivery.count={deliveries}"),
                format!("__dlq.errors.message={message}"),
            ],
        }
    }

    fn rejected(offset: i64, value: Option<&str>) -> Self {
        Self {
            value: value.map(str::to_owned),
            ..Self::new(offset, 1, REJECTED)
        }
    }
}

impl Queue {
    async fn naming_a_dead_letter_topic() -> Self {
        let queue = Self::starting_at(Some(0)).await;
        queue.configure(TOPIC_NAME, "dlq.t");
        queue
    }

    fn set(&self, resource: ConfigResource, name: &str, value: &str) {
        let changes = vec![(name.to_owned(), Some(value.to_owned()))];
        self.test
            .node
            .command(Command::SetConfigs { resource, changes });
    }

    fn set_for_topic(&self, name: &str, value: &str) {
        self.set(ConfigResource::Topic("dlq.t".into()), name, value);
    }

    fn create_dead_letter_topic(&self) -> Arc<Partition> {
        let partition = self.test.node.partition("dlq.t");
        self.set_for_topic(ENABLE, "true");
        partition
    }

    fn counters(&self) -> DeadLetterCounters {
        self.test.broker.shares.metrics().dead_letters
    }

    /// Unlike `flushing`, this lets a paused clock advance.
    async fn until(&self, condition: impl AsyncFn() -> bool) {
        let mut ticks = tokio::time::interval(Duration::from_millis(10));
        let poll = async {
            while !condition().await {
                ticks.tick().await;
                self.test.node.flush();
            }
        };
        let polled = tokio::time::timeout(Duration::from_mins(1), poll).await;
        polled.expect("it ends in time");
    }

    /// Waits until an attempt has failed that began after this call.
    async fn until_a_failure(&self) {
        let before = self.counters().failures;
        self.until(async || self.counters().failures > before + 1)
            .await;
    }

    async fn until_start(&self, offset: i64) {
        self.until(async || self.start_and_lag().await.is_some_and(|it| it.0 >= offset))
            .await;
    }

    /// Those in the dead-letter topic once the group's start offset has reached `start`.
    async fn letters_at(&self, start: i64) -> Vec<Letter> {
        self.until_start(start).await;
        let partition = self.test.broker.partitions.by_name("dlq.t", 0);
        let read = read(&partition.expect("the topic exists"), 0).expect("it is readable");
        let (data, mut at, mut letters) = (read.data.concat(), 0, Vec::new());
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        while at < data.len() {
            let header = BatchHeader::read_stored(&data[at..]).expect("it is intact");
            for record in Records::new(&data[at + HEADER_BYTES..at + header.size()], header.count) {
                let record = record.expect("it is intact");
                let headers = record.headers().map(|(name, value)| {
                    format!("{}={}", text(name), text(value.unwrap_or_default()))
                });
                letters.push(Letter {
                    key: record.key.map(text),
                    value: record.value.map(text),
                    headers: headers.collect(),
                });
            }
            at += header.size();
        }
        letters
    }

    /// Acquires all records, and acknowledges them.
    async fn process(&self, types: &[i8]) {
        assert_eq!(self.fetch("a").await, [(0, types.len() as i64 - 1, 1)]);
        assert_eq!(self.acknowledge("a", 0, types).await, 0);
    }
}

const REJECT_ONE: [i8; 6] = [ACCEPT, REJECT, ACCEPT, ACCEPT, ACCEPT, ACCEPT];

#[tokio::test]
async fn each_way_of_giving_up_a_record_writes_a_dead_letter() {
    for end_of_last_delivery in ["release", "expiry", "disconnect"] {
        let queue = Queue::naming_a_dead_letter_topic().await;
        queue.create_dead_letter_topic();
        queue.configure("share.delivery.count.limit", "2");
        queue
            .process(&[REJECT, RELEASE, 0, ACCEPT, ACCEPT, ACCEPT])
            .await;
        if end_of_last_delivery == "expiry" {
            queue.configure("share.record.lock.duration.ms", "1000");
        }
        assert_eq!(queue.fetch("b").await, [(1, 1, 2)]);
        match end_of_last_delivery {
            "release" => assert_eq!(queue.acknowledge("b", 1, &[RELEASE]).await, 0),
            "disconnect" => {
                let peer = queue.test.context::<ShareFetchRequest>(2).session.peer;
                queue.test.broker.connection_closed(peer);
            }
            _ => {}
        }
        assert_eq!(
            queue.letters_at(6).await,
            [Letter::new(0, 1, REJECTED), Letter::new(1, 2, EXCEEDED)],
            "{end_of_last_delivery}"
        );
        let counters = DeadLetterCounters {
            written: 2,
            ..DeadLetterCounters::default()
        };
        assert_eq!(queue.counters(), counters);
    }
}

#[tokio::test]
async fn a_copy_has_the_key_and_the_value_but_not_the_headers() {
    let queue = Queue::naming_a_dead_letter_topic().await;
    queue.create_dead_letter_topic();
    queue.configure(COPY, "true");
    let headers = [(&b"own"[..], Some(&b"header"[..]))];
    let records = BatchBuilder::new(Compression::Gzip)
        .record_with_headers(1, Some(b"k"), Some(b"v"), headers.into_iter())
        .record(1, Some(b"tombstone"), None);
    queue.produce(records.build());
    queue
        .process(&[&REJECT_ONE[..], &[REJECT; 2]].concat())
        .await;
    let with_key = |key: &str, letter| Letter {
        key: Some(key.to_owned()),
        ..letter
    };
    assert_eq!(
        queue.letters_at(8).await,
        [
            Letter::rejected(1, Some("value")),
            with_key("k", Letter::rejected(6, Some("v"))),
            with_key("tombstone", Letter::rejected(7, None)),
        ]
    );
}

#[tokio::test]
async fn a_record_that_is_deleted_or_too_large_gets_only_the_headers() {
    let queue = Queue::naming_a_dead_letter_topic().await;
    queue.configure(COPY, "true");
    let (fits, too_large) = ("x".repeat(600), "x".repeat(900));
    queue.produce(value_batch([fits.clone(), too_large, fits.clone()]));
    queue
        .process(&[&REJECT_ONE[..], &[REJECT; 3]].concat())
        .await;
    let deleted = queue.partition.delete_records(Offset::new(3));
    deleted.expect("the node leads");
    queue
        .until(async || queue.partition.offsets().log_start.get() == 3)
        .await;
    queue.create_dead_letter_topic();
    queue.set_for_topic("max.message.bytes", "1000");
    let expected = [(1, None), (6, Some(&*fits)), (7, None), (8, Some(&*fits))];
    assert_eq!(
        queue.letters_at(9).await,
        expected.map(|(offset, value)| Letter::rejected(offset, value))
    );
    let counters = queue.counters();
    assert_eq!((counters.written, counters.without_copy), (2, 2));
}

#[tokio::test(start_paused = true)]
async fn records_wait_until_their_topic_exists_is_enabled_has_the_prefix_and_enough_replicas() {
    const PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
    let queue = Queue::naming_a_dead_letter_topic().await;
    queue.process(&REJECT_ONE).await;
    queue.until_a_failure().await;
    let partition = queue.test.node.partition("dlq.t");
    queue.until_a_failure().await;
    queue.set(ConfigResource::BrokerDefault, PREFIX, "dead.");
    queue.set_for_topic(ENABLE, "true");
    queue.until_a_failure().await;
    queue.set(ConfigResource::BrokerDefault, PREFIX, "");
    lead_with(&partition, &registration(1, &[0, 1], &[0]), 2);
    queue.until_a_failure().await;

    assert_eq!(partition.offsets().log_end, Offset::FIRST);
    assert_eq!(queue.start_and_lag().await, Some((1, 1)));
    assert_eq!(
        queue.test.broker.shares.metrics().partitions[0].archiving,
        1
    );
    queue.produce(batch(1));
    assert_eq!(queue.fetch("b").await, [(6, 6, 1)], "other records go on");
    lead(&partition, &registration(2, &[0], &[0]));
    assert_eq!(queue.letters_at(6).await, [Letter::rejected(1, None)]);
}

#[tokio::test(start_paused = true)]
async fn the_next_leader_writes_the_dead_letters_although_no_member_fetches() {
    let queue = Queue::naming_a_dead_letter_topic().await;
    queue.configure("share.delivery.count.limit", "2");
    queue
        .process(&[RELEASE, RELEASE, ACCEPT, ACCEPT, ACCEPT, ACCEPT])
        .await;
    assert_eq!(queue.fetch("b").await, [(0, 1, 2)]);
    assert_eq!(queue.acknowledge("b", 0, &[REJECT, RELEASE]).await, 0);
    lead(&queue.partition, &registration(1, &[0], &[0]));
    queue.until_a_failure().await;
    queue.create_dead_letter_topic();
    assert_eq!(
        queue.letters_at(6).await,
        [Letter::new(0, 2, REJECTED), Letter::new(1, 2, EXCEEDED)]
    );
}

#[tokio::test(start_paused = true)]
async fn the_topic_is_created_if_the_cluster_allows_it_and_its_name_has_the_prefix() {
    let queue = Queue::starting_at(Some(0)).await;
    let auto_create = "errors.deadletterqueue.auto.create.topics.enable";
    queue.set(ConfigResource::BrokerDefault, auto_create, "true");
    queue.configure(TOPIC_NAME, "other");
    queue.process(&REJECT_ONE).await;
    queue.until_a_failure().await;
    queue.configure(TOPIC_NAME, "dlq.t");
    let plane = &queue.test.node.plane;
    queue
        .until(async || plane.image().topic("dlq.t").is_some())
        .await;
    let image = plane.image();
    assert!(image.topic("other").is_none());
    let resource = ConfigResource::Topic("dlq.t".into());
    assert_eq!(
        image.configs(&resource).collect::<Vec<_>>(),
        [(ENABLE, "true"), ("message.timestamp.type", "CreateTime")]
    );
    let applied = queue.test.node.partitions.apply(&image);
    applied.expect("the image can be applied");
    assert_eq!(queue.letters_at(6).await, [Letter::rejected(1, None)]);
}

#[tokio::test(start_paused = true)]
async fn waiting_records_are_archived_when_the_group_no_longer_names_a_topic() {
    let queue = Queue::naming_a_dead_letter_topic().await;
    queue.process(&REJECT_ONE).await;
    queue.until_a_failure().await;
    queue.configure(TOPIC_NAME, "");
    queue.until_start(6).await;
    assert_eq!(queue.counters().dropped, 1);
}

#[tokio::test]
async fn share_version_1_has_no_dead_letters() {
    let queue = Queue::naming_a_dead_letter_topic().await;
    queue.create_dead_letter_topic();
    queue.test.node.command(downgrade(Feature::Share, 1));
    queue.process(&REJECT_ONE).await;
    assert_eq!(queue.start_and_lag().await, Some((6, 0)));
    assert_eq!(queue.letters_at(6).await, []);
}

#[tokio::test]
async fn a_record_is_copied_from_the_object_store() {
    let store = SimStore::new(1);
    let test = TestBroker::with_store(store.store(), SETTINGS);
    enable_tiering(&test);
    let queue = Queue::on(test, Some(0)).await;
    queue.configure(TOPIC_NAME, "dlq.t");
    queue.configure(COPY, "true");
    queue.process(&REJECT_ONE).await;
    for _ in 0..3 {
        queue.produce(batch(20));
    }
    move_to_store(&queue.test, &store, &queue.partition);
    assert!(queue.partition.offsets().local_start.get() > 1);
    queue.create_dead_letter_topic();
    assert_eq!(
        queue.letters_at(6).await,
        [Letter::rejected(1, Some("value"))]
    );
}

#[tokio::test]
async fn another_node_can_append_only_to_dead_letter_topics() {
    let queue = Queue::starting_at(Some(0)).await;
    let service = DeadLetterService::new(&queue.test.broker.shares);
    let refused = ErrorCode::InvalidTopicException;
    for (partition, expected) in [
        (Arc::clone(&queue.partition), refused),
        (queue.test.node.partition("dlq.not-enabled"), refused),
        (queue.create_dead_letter_topic(), ErrorCode::None),
    ] {
        let before = partition.offsets().log_end;
        let request = tonic::Request::new(proto::AppendDeadLettersRequest {
            partition: Some(encode_partition(&partition.id())),
            batch: batch(1),
        });
        let response = queue.flushing(service.append(request)).await;
        let response = response.expect("the request is well formed").into_inner();
        assert_eq!(response.error, i32::from(expected.code()));
        let appended = partition.offsets().high_watermark.since(before);
        assert_eq!(appended, u64::from(expected == ErrorCode::None));
    }
}
