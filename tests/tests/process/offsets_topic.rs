//! The replication of `__consumer_offsets`, which decides how many failures consumer groups
//! survive.

use chronik_tests::{Cluster, Node, wait_until};

const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Consumes this many records of topic `t` as a member of group `g`.
fn consume(node: &Node, count: &str) -> String {
    let command = [
        "consume",
        "t",
        "--group",
        "g",
        "--from-beginning",
        "--max-messages",
        count,
    ];
    node.run(&command).expect_success()
}

#[test]
fn topics_and_consumer_groups_survive_the_first_node_of_a_cluster_that_has_grown() {
    let settings = [("offsets.topic.num.partitions", "3")];
    let mut cluster = Cluster::start(1, &settings);
    cluster[0].produce("t", "a\nb\nc\n");
    assert_eq!(consume(&cluster[0], "1"), "a\n");
    let replica_counts = |cluster: &Cluster| -> Option<Vec<usize>> {
        let partitions = cluster.describe_topic(0, OFFSETS_TOPIC)?;
        Some(partitions.iter().map(|it| it.in_sync.len()).collect())
    };
    assert_eq!(replica_counts(&cluster), Some(vec![1; 3]));
    for _ in 0..2 {
        let id = cluster.add_node(&settings).to_string();
        cluster
            .administer(&["voters", "promote", &id])
            .expect_success();
    }
    wait_until("three replicas of each partition", || {
        replica_counts(&cluster) == Some(vec![3; 3])
    });
    cluster.wait_for_partitions(0, "t", "three replicas", |it| it.in_sync.len() == 3);
    cluster[0].kill();
    assert_eq!(consume(&cluster[1], "2"), "b\nc\n");
}
