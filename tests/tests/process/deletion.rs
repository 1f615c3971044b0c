//! Topics are deleted while producers write to them. The node and other topics are not affected. Deleted
//! records never return.

use chronik_tests::{Cluster, Node};

const TOPICS: usize = 20;

#[test]
fn topics_can_be_deleted_while_they_are_written() {
    let mut node = Node::start_default();
    node.produce("other", "before\n");
    let lines = (1..=300)
        .map(|line| line.to_string())
        .collect::<Vec<_>>()
        .join("\n");
    std::thread::scope(|scope| {
        for topic in (0..TOPICS).map(|number| format!("t{number}")) {
            node.create_topic(&topic, 20, 1);
            let (node, lines, name) = (&node, &lines, topic.clone());
            // The outcome is not checked: if the topic is deleted first, this fails or creates the
            // topic again.
            scope.spawn(move || node.run_with_input(&["produce", &name], lines));
            node.run(&["topic", "delete", &topic]).expect_success();
        }
    });
    node.produce("other", "after\n");
    assert_eq!(node.consume_all("other"), "before\nafter\n");
    node.stop();
    node.start();
    assert_eq!(node.consume_all("other"), "before\nafter\n");
}

/// Creates topic `t` with three replicas, and the records `a` to `d`.
fn cluster_with_records() -> Cluster {
    let cluster = Cluster::start(3, &[]);
    cluster[0].create_topic("t", 1, 3);
    cluster[0].produce("t", "a\nb\nc\nd\n");
    cluster.wait_until_in_sync(0, "t");
    cluster
}

fn delete_first_three(node: &Node) {
    let delete = ["topic", "delete-records", "t", "--before-offset", "3"];
    node.run(&delete).expect_success();
}

#[test]
fn deleted_records_do_not_return_after_a_crash_of_all_nodes() {
    let mut cluster = cluster_with_records();
    delete_first_three(&cluster[0]);
    (0..3).for_each(|id| cluster[id].kill());
    cluster.start_all();
    cluster.wait_until_in_sync(0, "t");
    assert_eq!(cluster[0].consume_all("t"), "d\n");
}

#[test]
fn deleted_records_do_not_return_with_a_replica_that_was_away() {
    let mut cluster = cluster_with_records();
    // So that the replica stays eligible.
    let all_in_sync = ["topic", "config", "t", "--set", "min.insync.replicas=3"];
    cluster[0].run(&all_in_sync).expect_success();
    let leader = cluster.partition_leader(0, "t", 0);
    let (away, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.start_reassignment(&[("t", 0, &[leader, away])]);
    cluster.wait_for_partitions(leader, "t", "two replicas", |it| it.replicas.len() == 2);
    cluster[away].stop();
    delete_first_three(&cluster[leader]);
    cluster[leader].stop();
    cluster[away].start();
    cluster.wait_for_partitions(other, "t", "the election", |it| it.leader == Some(away));
    assert_eq!(cluster[away].consume_all("t"), "d\n");
}
