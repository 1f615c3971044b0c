//! The replicas and the minimum ISR of topics in clusters without settings for them.

use std::path::Path;

use chronik_tests::clients::{create_admin_client, create_producer};
use chronik_tests::{Cluster, Node, Release, test_releases_since, wait_until};
use rdkafka::admin::{AdminOptions, ResourceSpecifier};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::FutureRecord;

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    runtime.unwrap().block_on(future)
}

fn replica_counts(cluster: &Cluster, topic: &str) -> Vec<usize> {
    let partitions = cluster.describe_topic(0, topic).expect("the topic exists");
    partitions.iter().map(|it| it.replicas.len()).collect()
}

fn assert_minimum(node: &Node, topic: &str, minimum: &str) {
    let (admin, options) = (create_admin_client(node), AdminOptions::new());
    wait_until("the minimum ISR", || {
        let resource = ResourceSpecifier::Topic(topic);
        let described = admin.describe_configs([&resource], &options);
        let settings = block_on(described).ok().and_then(|mut it| it.pop()?.ok());
        settings.is_some_and(|it| {
            it.get("min.insync.replicas")
                .and_then(|it| it.value.as_deref())
                == Some(minimum)
        })
    });
}

/// Asserts that partition 0 refuses a write with acks=all.
pub(crate) fn assert_too_few_replicas(node: &Node, topic: &str) {
    let producer = create_producer(node, &[("enable.idempotence", "false"), ("retries", "0")]);
    wait_until("the leader's answer", || {
        let record = FutureRecord::<(), _>::to(topic)
            .partition(0)
            .payload("refused");
        let delivery = block_on(producer.send_result(record).unwrap()).unwrap();
        let (error, _) = delivery.expect_err("one disk has acknowledged it");
        error == KafkaError::MessageProduction(RDKafkaErrorCode::NotEnoughReplicas)
    });
}

#[test]
fn acknowledged_records_survive_the_loss_of_any_disk() {
    let mut cluster = Cluster::build(3, |_, node| node);
    for id in 0..3 {
        cluster[id].spawn();
    }
    // The others may not be ready yet.
    cluster[0].wait_until_ready();
    cluster[0].produce("automatic", "a\n");
    cluster[1].wait_until_ready();
    cluster[2].wait_until_ready();
    assert_eq!(replica_counts(&cluster, "automatic"), [3]);
    assert_minimum(&cluster[0], "automatic", "2");

    let leader = cluster.partition_leader(0, "automatic", 0);
    let other = (leader + 1) % 3;
    cluster[leader].kill();
    std::fs::remove_dir_all(cluster[leader].data_dir()).unwrap();
    assert_eq!(cluster[other].consume_all("automatic"), "a\n");

    cluster.wait_for_partitions(other, "automatic", "the failover", |it| {
        it.in_sync.len() == 2
    });
    cluster[other]
        .run(&["topic", "create", "late"])
        .expect_success();
    cluster[other].produce("late", "b\n");
    cluster[leader].start();
    assert_eq!(cluster.wait_until_in_sync(0, "late")[0].in_sync.len(), 3);
}

#[test]
fn one_disk_does_not_acknowledge_for_three_replicas() {
    // The quorum outlives two learners, so the ISR can shrink.
    let mut cluster = Cluster::start(1, &[]);
    cluster.add_nodes(2, &[]);
    cluster[0].create_topic("t", 1, 3);
    cluster.wait_until_in_sync(0, "t");
    cluster[1].stop();
    cluster[2].stop();
    cluster.wait_for_partitions(0, "t", "the ISR", |it| it.in_sync == [0]);
    assert_too_few_replicas(&cluster[0], "t");
}

#[test]
fn an_explicit_setting_wins() {
    let settings = [
        ("default.replication.factor", "1"),
        ("min.insync.replicas", "1"),
    ];
    let mut cluster = Cluster::start(1, &settings);
    cluster[0].produce("t", "a\n");
    cluster.add_nodes(2, &settings);
    assert_eq!(replica_counts(&cluster, "t"), [1]);
    cluster[0].create_topic("wide", 1, 3);
    assert_minimum(&cluster[0], "wide", "1");
}

test_releases_since!(
    V0_4,
    an_upgraded_cluster_gets_the_defaults_unless_it_has_its_own
);
fn an_upgraded_cluster_gets_the_defaults_unless_it_has_its_own(_: Release, earlier: &Path) {
    for (settings, minimum) in [(&[][..], "2"), (&[("min.insync.replicas", "1")], "1")] {
        let mut cluster = Cluster::build(3, |_, node| node.set_all(settings));
        for id in 0..3 {
            cluster[id].change_binary(Some(earlier.to_owned()));
        }
        cluster.start_all();
        cluster[0].create_topic("old", 1, 3);
        for id in 0..3 {
            cluster[id].change_binary(None);
            cluster.restart(id);
        }
        assert_minimum(&cluster[0], "old", "1");
        cluster.administer(&["upgrade"]).expect_success();
        // Their next start shows that the value is not one on the way.
        cluster.restart(0);
        assert_minimum(&cluster[0], "old", minimum);
        cluster[0].produce("new", "a\n");
        assert_eq!(replica_counts(&cluster, "new"), [3]);
    }
}
