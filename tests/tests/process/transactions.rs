//! Transactions as an operator sees them: with `chronik` and with `kafka-transactions`.

use std::collections::BTreeSet;
use std::sync::mpsc;

use chronik_base::ids::{ProducerEpoch, ProducerId};
use chronik_base::record::{BatchBuilder, Compression};
use chronik_tests::clients::{client_config, create_producer, create_transactional_producer};
use chronik_tests::raw_connection::{RawConnection, api_key};
use chronik_tests::{
    Cluster, CommandOutput, Node, WAIT_TIMEOUT, java, run_chronik, wait_for, wait_until,
};
use futures::FutureExt;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};
use serde_json::{Value, json};

const NO_VERIFICATION: (&str, &str) = ("transaction.partition.verification.enable", "false");
const HANGING_PRODUCER: i64 = 987_654;

/// A node with the topic `t`.
fn start_node(settings: &[(&str, &str)]) -> Node {
    let few = [
        ("transaction.state.log.num.partitions", "2"),
        ("offsets.topic.num.partitions", "2"),
        // The record of a hanging transaction is dated 1970.
        ("log.retention.ms", "-1"),
    ];
    let node = Node::start_with(&[settings, &few].concat());
    node.create_topic("t", 1, 1);
    node
}

fn run(node: &Node, line: &str) -> CommandOutput {
    node.run(&line.split(' ').collect::<Vec<_>>())
}

fn transaction(node: &Node, line: &str) -> Value {
    run(node, &format!("transaction {line} --output json")).json()
}

fn uncommitted(node: &Node) -> String {
    run(node, "consume t --from-beginning -e --read-uncommitted").expect_success()
}

/// Waits, because markers are written after the producer has its answer.
fn expect_committed(node: &Node, lines: &str) {
    wait_until(&format!("the committed records to be {lines:?}"), || {
        run(
            node,
            "consume t --from-beginning --exit-at-end --read-committed",
        )
        .expect_success()
            == lines
    });
}

fn begin_with(producer: &FutureProducer, value: &str) {
    producer.begin_transaction().expect("none is open");
    deliver(producer, FutureRecord::to("t").payload(value));
}

fn deliver(producer: &FutureProducer, record: FutureRecord<'_, str, str>) {
    let mut delivery = producer.send_result(record).expect("the queue has room");
    let outcome = wait_for("the delivery", || (&mut delivery).now_or_never());
    outcome
        .expect("the producer exists")
        .expect("it is written");
}

/// Sends a transactional batch that no coordinator knows of.
fn begin_hanging_transaction(node: &Node) {
    let batch = BatchBuilder::new(Compression::None)
        .transactional(ProducerId::new(HANGING_PRODUCER), ProducerEpoch::FIRST, 0)
        .record(1000, None, Some(b"hangs"))
        .build();
    let (transactional_id, acks, timeout) =
        (b"\0\x01x", (-1_i16).to_be_bytes(), 60_000_i32.to_be_bytes());
    let (one_topic, one_partition) = (b"\0\0\0\x01\0\x01t", b"\0\0\0\x01\0\0\0\0");
    let size = (batch.len() as u32).to_be_bytes();
    let body: [&[u8]; 7] = [
        transactional_id,
        &acks,
        &timeout,
        one_topic,
        one_partition,
        &size,
        &batch,
    ];
    RawConnection::open(node).request(api_key::PRODUCE, 3, &body.concat());
    assert_eq!(uncommitted(node), "hangs\n");
}

#[test]
fn an_open_transaction_holds_consumers_back_until_it_is_aborted() {
    let mut node = start_node(&[]);
    assert_eq!(transaction(&node, "list"), json!([]));
    let producer = create_transactional_producer(&node, "app");
    begin_with(&producer, "aborted");
    producer.abort_transaction(WAIT_TIMEOUT).expect("aborted");
    begin_with(&producer, "committed");
    producer
        .commit_transaction(WAIT_TIMEOUT)
        .expect("committed");
    begin_with(&producer, "open");
    node.produce("t", "plain\n");
    node.kill();
    node.start();
    assert_eq!(uncommitted(&node), "aborted\ncommitted\nopen\nplain\n");
    expect_committed(&node, "committed\n");

    let described = transaction(&node, "describe app");
    assert_eq!(described["state"], "Ongoing");
    assert_eq!(described["partitions"], json!({ "t": [0] }));
    assert_eq!(
        transaction(&node, "list --open")[0]["producer_id"],
        described["producer_id"]
    );
    assert_eq!(transaction(&node, "find-hanging"), json!([]));
    let refused = run(
        &node,
        "transaction abort --topic t --partition 0 --start-offset 4",
    );
    assert!(
        refused.stderr.contains("no hanging transaction"),
        "{refused:?}"
    );
    let unknown = run(&node, "transaction abort other");
    assert!(
        unknown.stderr.contains("no such transactional id"),
        "{unknown:?}"
    );

    let planned = transaction(&node, "abort app --dry-run");
    assert_eq!(planned[0]["outcome"], "would fence");
    assert_eq!(transaction(&node, "abort app")[0]["outcome"], "fenced");
    expect_committed(&node, "committed\nplain\n");
    assert!(producer.commit_transaction(WAIT_TIMEOUT).is_err());
    assert_eq!(transaction(&node, "abort app")[0]["outcome"], "unchanged");
    assert_eq!(transaction(&node, "list --open"), json!([]));

    node.stop();
    let dump = |extension| {
        let path = node
            .data_dir()
            .join(format!("wal/t/0/{:020}.{extension}", 0));
        run_chronik(&["dump", "--output=json", &path.to_string_lossy()]).json()
    };
    assert_eq!(dump("log")["batches"][1]["marker"]["result"], "abort");
    assert_eq!(dump("txnindex")[1]["first_offset"], 4);
}

#[test]
fn a_group_can_be_described_while_a_transaction_has_its_offsets() {
    let node = start_node(&[]);
    let producer = create_transactional_producer(&node, "app");
    let consumer: BaseConsumer = client_config(&node)
        .set("group.id", "g")
        .create()
        .expect("valid");
    let group = consumer.group_metadata().expect("it has a group");
    let send_offset = |offset| {
        let mut offsets = TopicPartitionList::new();
        offsets
            .add_partition_offset("t", 0, Offset::Offset(offset))
            .expect("valid");
        producer.begin_transaction().expect("none is open");
        producer
            .send_offsets_to_transaction(&offsets, &group, WAIT_TIMEOUT)
            .expect("accepted");
    };
    send_offset(111_111);
    producer
        .commit_transaction(WAIT_TIMEOUT)
        .expect("committed");
    send_offset(222_222);
    let described = run(&node, "group describe g").expect_success();
    assert!(described.contains("111111"), "{described}");
}

#[test]
fn a_topic_shows_the_transaction_that_holds_its_last_stable_offset() {
    let node = start_node(&[]);
    let producer = create_transactional_producer(&node, "slow");
    begin_with(&producer, "open");
    node.produce("t", "a\nb\n");
    let partition = || run(&node, "topic describe t --output json").json()["partitions"][0].take();
    let held = partition();
    assert_eq!([&held["last_stable_offset"], &held["end_offset"]], [0, 3]);
    let listed = transaction(&node, "list");
    assert_eq!(
        held["open_transaction"],
        json!({"producer_id": listed[0]["producer_id"], "transactional_id": "slow"})
    );
    let described = run(&node, "topic describe t");
    let note = &described.stderr;
    assert!(
        note.contains("at offset 0") && note.ends_with("id slow\n"),
        "{note}"
    );
    // For a script, END is still the last column, and the last line is a partition.
    let text = described.expect_success();
    assert!(text.contains(" END\n") && text.ends_with(" 3\n"), "{text}");
    assert_eq!(
        run(&node, "transaction find-hanging").stderr,
        "chronik: no transaction hangs\n"
    );

    producer
        .commit_transaction(WAIT_TIMEOUT)
        .expect("committed");
    wait_until("the marker", || partition()["last_stable_offset"] == 4);
    assert_eq!(run(&node, "topic describe t").stderr, "");
}

/// librdkafka would wait without a timeout for a coordinator that Metadata no longer lists.
#[test]
fn librdkafka_sends_offsets_after_the_node_of_the_groups_coordinator_was_killed() {
    let mut cluster = Cluster::start(
        3,
        &[
            ("transaction.state.log.num.partitions", "1"),
            ("offsets.topic.num.partitions", "1"),
        ],
    );
    cluster[0].create_topic("t", 1, 3);
    let producer = create_producer(&cluster, &[("transactional.id", "app")]);
    producer.init_transactions(WAIT_TIMEOUT).expect("answered");
    let consumer: BaseConsumer = client_config(&cluster)
        .set("group.id", "g")
        .create()
        .expect("valid");
    let send_offset = move |producer: &FutureProducer| {
        let group = consumer.group_metadata().expect("it has a group");
        let mut offsets = TopicPartitionList::new();
        offsets
            .add_partition_offset("t", 0, Offset::Offset(1))
            .expect("valid");
        producer.send_offsets_to_transaction(&offsets, &group, WAIT_TIMEOUT)?;
        producer.commit_transaction(WAIT_TIMEOUT)
    };
    begin_with(&producer, "before");
    send_offset(&producer).expect("committed");
    for topic in ["t", "__consumer_offsets", "__transaction_state"] {
        cluster.wait_until_in_sync(0, topic);
    }

    let killed = cluster.partition_leader(0, "__consumer_offsets", 0);
    cluster[killed].kill();
    for other in (0..3).filter(|node| *node != killed) {
        wait_until("another coordinator", || {
            let partitions = cluster.describe_topic(other, "__consumer_offsets");
            partitions.is_some_and(|it| it[0].is_led_by_other_than(killed))
        });
    }
    begin_with(&producer, "after");
    let metadata = producer.client().fetch_metadata(Some("t"), WAIT_TIMEOUT);
    let brokers = metadata.expect("answered").brokers().len();
    let (sender, outcome) = mpsc::channel();
    std::thread::spawn(move || sender.send(send_offset(&producer)));
    let outcome = outcome.recv_timeout(WAIT_TIMEOUT);
    outcome.expect("it does not hang").expect("committed");
    assert_eq!(brokers, 3, "the killed node is still listed");
}

#[test]
fn clients_neither_create_nor_write_to_internal_topics() {
    let node = start_node(&[]);
    for topic in [
        "__transaction_state",
        "__consumer_offsets",
        "__share_group_state",
    ] {
        let created = node.run(&["topic", "create", topic]);
        assert!(created.stderr.contains("internal topic"), "{created:?}");
    }
    drop(create_transactional_producer(&node, "app"));
    let described = run(&node, "topic describe __transaction_state --output json").json();
    assert_eq!(described["partitions"].as_array().map(Vec::len), Some(2));
    let produced = node.run_with_input(&["produce", "__transaction_state"], "record\n");
    assert!(produced.stderr.contains("internal topic"), "{produced:?}");
}

#[test]
fn a_hanging_transaction_is_found_and_aborted() {
    let node = start_node(&[NO_VERIFICATION]);
    begin_hanging_transaction(&node);
    node.produce("t", "plain\n");
    expect_committed(&node, "");
    let hanging = json!({ "topic": "t", "partition": 0, "start_offset": 0, "producer_id": HANGING_PRODUCER, "producer_epoch": 0 });
    assert_eq!(transaction(&node, "find-hanging"), json!([hanging]));
    assert_eq!(run(&node, "transaction find-hanging --topic none").code, 1);
    let abort = "abort --topic t --partition 0 --start-offset 0";
    let planned = transaction(&node, &format!("{abort} --dry-run"));
    assert_eq!(planned[0]["outcome"], "would abort");
    transaction(&node, abort);
    expect_committed(&node, "plain\n");
    assert_eq!(transaction(&node, "find-hanging --topic t"), json!([]));
}

#[test]
fn kafkas_tool_lists_describes_and_ends_transactions() {
    if !java::is_installed_or_skip() {
        return;
    }
    let node = start_node(&[NO_VERIFICATION]);
    begin_hanging_transaction(&node);
    let producer = create_transactional_producer(&node, "app");
    begin_with(&producer, "open");
    node.produce("t", "plain\n");
    for (line, expected) in [
        ("list", "Ongoing"),
        ("describe --transactional-id app", "t-0"),
        ("find-hanging --topic t", &HANGING_PRODUCER.to_string()),
        ("abort --topic t --partition 0 --start-offset 0", ""),
        ("forceTerminateTransaction --transactionalId app", ""),
    ] {
        let output = java::kafka_tool("kafka-transactions")
            .args(["--bootstrap-server", &node.bootstrap()])
            .args(line.split(' '))
            .output()
            .expect("the tool starts");
        let is_expected = String::from_utf8_lossy(&output.stdout).contains(expected);
        assert!(output.status.success() && is_expected, "{line}: {output:?}");
    }
    expect_committed(&node, "plain\n");
}

/// Sends a record to `t`, and waits for the acknowledgement.
fn send_keyed(producer: &FutureProducer, key: &str, value: Option<&str>) {
    let mut record = FutureRecord::<str, str>::to("t").key(key);
    record.payload = value;
    deliver(producer, record);
}

#[test]
fn a_replica_that_was_away_for_longer_than_delete_retention_has_the_same_keys() {
    let mut cluster = Cluster::start(
        3,
        &[
            ("transaction.state.log.num.partitions", "1"),
            ("replica.lag.time.max.ms", "3000"),
            ("log.cleanup.policy", "compact"),
            ("log.roll.ms", "100"),
            ("log.retention.check.interval.ms", "100"),
            ("log.cleaner.backoff.ms", "100"),
            ("log.cleaner.min.cleanable.ratio", "0"),
            ("log.cleaner.delete.retention.ms", "100"),
        ],
    );
    cluster[0].create_topic("t", 1, 3);
    let plain = create_producer(&cluster, &[]);
    let aborts = create_transactional_producer(&cluster, "aborts");
    let commits = create_transactional_producer(&cluster, "commits");
    send_keyed(&plain, "deleted", Some("old"));
    for (producer, key) in [(&aborts, "aborted"), (&commits, "replaced")] {
        producer.begin_transaction().expect("none is open");
        send_keyed(producer, key, Some("old"));
    }
    let leader = cluster.wait_until_in_sync(0, "t")[0]
        .leader
        .expect("it has one");
    let absent = (leader + 1) % 3;
    cluster[absent].stop();

    aborts.abort_transaction(WAIT_TIMEOUT).expect("aborted");
    commits.commit_transaction(WAIT_TIMEOUT).expect("committed");
    // The last marker of a producer is never purged.
    for producer in [&aborts, &commits] {
        producer.begin_transaction().expect("none is open");
        send_keyed(producer, "replaced", Some("new"));
        producer
            .commit_transaction(WAIT_TIMEOUT)
            .expect("committed");
    }
    send_keyed(&plain, "deleted", None);
    let committed = |node: &Node| {
        let command = "consume t --from-beginning --exit-at-end --read-committed --format %k=%v";
        let lines = run(node, command).expect_success();
        lines.lines().map(str::to_owned).collect::<BTreeSet<_>>()
    };
    let expected = BTreeSet::from(["later=x", "replaced=new"].map(str::to_owned));
    wait_until("the tombstone to be purged", || {
        send_keyed(&plain, "later", Some("x"));
        committed(&cluster[leader]) == expected
    });

    cluster[absent].start();
    cluster.wait_until_in_sync(leader, "t");
    cluster.start_reassignment(&[("t", 0, &[absent])]);
    cluster.wait_for_partitions(absent, "t", "the replica to lead", |it| {
        it.leader == Some(absent)
    });
    assert_eq!(committed(&cluster[absent]), expected);
}
