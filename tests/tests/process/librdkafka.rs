//! librdkafka as a client: compression, consumer groups, administration.

use std::collections::BTreeSet;
use std::time::Duration;

use chronik_tests::clients::{
    create_admin_client, create_consumer, create_producer, create_topic, receive_records,
};
use chronik_tests::{NO_REBALANCE_DELAY, Node, WAIT_TIMEOUT};
use rdkafka::admin::{AdminOptions, NewPartitions, ResourceSpecifier};
use rdkafka::consumer::{CommitMode, Consumer, StreamConsumer};
use rdkafka::producer::FutureRecord;

/// Produces `value 0`, `value 1`, … with ten different keys.
async fn produce(node: &Node, topic: &str, compression: &str, count: usize) {
    let settings = [("compression.type", compression), ("linger.ms", "5")];
    let producer = create_producer(node, &settings);
    let deliveries = (0..count).map(|n| {
        let producer = producer.clone();
        let (topic, key, value) = (topic.to_owned(), (n % 10).to_string(), format!("value {n}"));
        async move {
            let record = FutureRecord::to(&topic).key(&key).payload(&value);
            producer.send(record, WAIT_TIMEOUT).await
        }
    });
    for delivery in futures::future::join_all(deliveries).await {
        delivery.expect("each record is acknowledged");
    }
}

#[tokio::test]
async fn records_can_be_read_back_with_each_compression() {
    let node = Node::start_with(&[NO_REBALANCE_DELAY]);
    for compression in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let topic = format!("compressed-{compression}");
        create_topic(&node, &topic, 2, 1, &[]).await;
        produce(&node, &topic, compression, 500).await;
        let consumer = create_consumer(&node, &format!("group-{compression}"));
        consumer.subscribe(&[&topic]).unwrap();
        let values: BTreeSet<String> = receive_records(&consumer, 500)
            .await
            .into_iter()
            .map(|record| record.value)
            .collect();
        assert_eq!(values, (0..500).map(|n| format!("value {n}")).collect());
    }
}

#[tokio::test]
async fn members_of_a_group_share_its_partitions_and_take_over_those_of_a_member_that_leaves() {
    let node = Node::start_with(&[NO_REBALANCE_DELAY]);
    create_topic(&node, "shared", 4, 1, &[]).await;
    let first = create_consumer(&node, "group");
    let second = create_consumer(&node, "group");
    first.subscribe(&["shared"]).unwrap();
    second.subscribe(&["shared"]).unwrap();
    wait_for_assignment(&[&first, &second], 2).await;
    produce(&node, "shared", "none", 200).await;
    let (by_first, by_second) = tokio::join!(count_until_idle(&first), count_until_idle(&second));
    assert_eq!(by_first + by_second, 200);
    first.commit_consumer_state(CommitMode::Sync).unwrap();
    second.commit_consumer_state(CommitMode::Sync).unwrap();
    drop(first);
    wait_for_assignment(&[&second], 4).await;
    produce(&node, "shared", "none", 100).await;
    let records = receive_records(&second, 100).await;
    let partitions: BTreeSet<i32> = records.iter().map(|record| record.partition).collect();
    assert!(
        partitions.len() > 2,
        "the second member reads the first one's partitions, too: {partitions:?}"
    );
}

/// Waits until each member has this many partitions. The topic must be empty, because records that
/// arrive meanwhile are dropped.
async fn wait_for_assignment(members: &[&StreamConsumer], partitions: usize) {
    let is_assigned = |member: &&StreamConsumer| {
        let assignment = member.assignment();
        assignment.is_ok_and(|assignment| assignment.count() == partitions)
    };
    let assigned = async {
        while !members.iter().all(is_assigned) {
            // librdkafka takes part in a rebalance only while it is polled.
            let polls = members.iter().map(|member| Box::pin(member.recv()));
            let poll = futures::future::select_all(polls);
            if let Ok((received, _, _)) =
                tokio::time::timeout(Duration::from_millis(50), poll).await
            {
                received.expect("the consumer reports no error");
            }
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, assigned)
        .await
        .expect("the partitions are assigned in time");
}

/// Counts records until none arrives for a second.
async fn count_until_idle(consumer: &StreamConsumer) -> usize {
    let mut count = 0;
    while tokio::time::timeout(Duration::from_secs(1), consumer.recv())
        .await
        .is_ok()
    {
        count += 1;
    }
    count
}

#[tokio::test]
async fn topics_can_be_grown_described_and_deleted() {
    let node = Node::start_with(&[NO_REBALANCE_DELAY]);
    create_topic(&node, "managed", 1, 1, &[("cleanup.policy", "compact")]).await;
    let admin = create_admin_client(&node);
    let options = AdminOptions::new();
    let grown = admin
        .create_partitions([&NewPartitions::new("managed", 3)], &options)
        .await
        .unwrap();
    assert!(grown[0].is_ok(), "{grown:?}");
    let metadata = admin
        .inner()
        .fetch_metadata(Some("managed"), WAIT_TIMEOUT)
        .unwrap();
    assert_eq!(metadata.topics()[0].partitions().len(), 3);
    let configs = admin
        .describe_configs([&ResourceSpecifier::Topic("managed")], &options)
        .await
        .unwrap();
    let config = configs.into_iter().next().unwrap().unwrap();
    let cleanup_policy = config.get("cleanup.policy").expect("the topic has it");
    assert_eq!(cleanup_policy.value.as_deref(), Some("compact"));
    let deleted = admin.delete_topics(&["managed"], &options).await.unwrap();
    assert!(deleted[0].is_ok(), "{deleted:?}");
    let missing = admin.delete_topics(&["managed"], &options).await.unwrap();
    assert!(missing[0].is_err(), "{missing:?}");
}
