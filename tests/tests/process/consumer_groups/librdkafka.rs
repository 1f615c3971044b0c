//! librdkafka's consumers of both protocols in one group.

use std::time::Duration;

use chronik_tests::clients::create_producer;
use chronik_tests::{NO_REBALANCE_DELAY, Node, wait_until};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::producer::FutureRecord;
use rdkafka::{ClientConfig, Message};

use super::{GROUP, TOPIC};

const PARTITIONS: usize = 4;

fn subscribe(node: &Node, topic: &str, settings: &[(&str, &str)]) -> BaseConsumer {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", node.bootstrap())
        .set("group.id", GROUP)
        .set("auto.offset.reset", "earliest")
        .set("fetch.wait.max.ms", "50")
        .set("enable.auto.commit", "false");
    for (name, value) in settings {
        config.set(*name, *value);
    }
    let consumer: BaseConsumer = config.create().expect("the settings are valid");
    consumer.subscribe(&[topic]).expect("the topic is valid");
    consumer
}

/// Waits until the consumers share the partitions evenly. Then writes one record to each partition,
/// and checks that they receive these records and no older ones.
fn consume_round(node: &Node, consumers: &[&BaseConsumer], group_type: &str, offset: i64) {
    wait_until("an even assignment", || {
        for consumer in consumers {
            assert!(
                !matches!(consumer.poll(Duration::ZERO), Some(Ok(_))),
                "a committed record came again"
            );
        }
        let has_share = |it: &&BaseConsumer| {
            it.assignment()
                .is_ok_and(|list| list.count() == PARTITIONS / consumers.len())
        };
        let described = || {
            node.run(&["group", "describe", GROUP, "--output", "json"])
                .json_if_success()
        };
        consumers.iter().all(has_share)
            && described().is_some_and(|it| it["type"] == group_type && it["state"] == "Stable")
    });
    let producer = create_producer(node, &[("enable.idempotence", "false")]);
    for partition in 0..PARTITIONS as i32 {
        let record = FutureRecord::<(), _>::to(TOPIC)
            .partition(partition)
            .payload("x");
        producer.send_result(record).expect("the queue has room");
    }
    let mut received = Vec::new();
    wait_until("a record of each partition", || {
        for consumer in consumers {
            if let Some(Ok(record)) = consumer.poll(Duration::ZERO) {
                assert_eq!(record.offset(), offset);
                consumer
                    .commit_message(&record, CommitMode::Sync)
                    .expect("an owner can commit");
                received.push(record.partition());
            }
        }
        received.len() >= PARTITIONS
    });
    received.sort_unstable();
    assert_eq!(received, [0, 1, 2, 3]);
}

#[test]
fn a_group_changes_its_protocol_and_back_and_each_record_is_read_once() {
    let node = Node::start_with(&[
        NO_REBALANCE_DELAY,
        ("offsets.topic.num.partitions", "1"),
        ("group.consumer.heartbeat.interval.ms", "200"),
    ]);
    node.create_topic(TOPIC, PARTITIONS as i32, 1);
    let classic = subscribe(
        &node,
        TOPIC,
        &[
            ("partition.assignment.strategy", "cooperative-sticky"),
            ("heartbeat.interval.ms", "200"),
        ],
    );
    consume_round(&node, &[&classic], "classic", 0);

    let by_regex = subscribe(&node, "^t.*", &[("group.protocol", "consumer")]);
    consume_round(&node, &[&classic, &by_regex], "consumer", 1);
    let text = node.run(&["group", "describe", GROUP]).expect_success();
    for expected in [
        "assignor uniform",
        " /127.0.0.1 ",
        "TARGET",
        "classic\n",
        "consumer\n",
    ] {
        assert!(text.contains(expected), "{text}");
    }

    drop(by_regex);
    consume_round(&node, &[&classic], "classic", 2);
}
