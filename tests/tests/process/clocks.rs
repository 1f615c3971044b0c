//! The clock of one node is wrong by days. No record expires early, and the status says why.

use chronik_tests::fake_clock::FakeClock;
use chronik_tests::{Cluster, Node, wait_until};

const RECORDS: usize = 60;
/// Its records go at each check of the retention, by their size.
const PROBE: &str = "probe";

/// A cluster in which each node has a clock of its own, and leads a partition of each topic.
fn start(node_count: usize, topics: &[(&str, &str)]) -> Option<(Cluster, Vec<FakeClock>)> {
    let clocks = (0..node_count).map(|_| FakeClock::new_or_skip());
    let clocks: Vec<_> = clocks.collect::<Option<_>>()?;
    let mut cluster = Cluster::build(node_count, |id, node| {
        clocks[id].install(node.set("log.retention.check.interval.ms", "100"))
    });
    cluster.start_all();
    let count = node_count.to_string();
    for (topic, setting) in topics.iter().chain([&(PROBE, "retention.bytes=0")]) {
        let create = [
            "topic", "create", topic, "-p", &count, "-r", &count, "-c", setting,
        ];
        cluster[0].run(&create).expect_success();
        cluster.wait_until_in_sync(0, topic);
    }
    Some((cluster, clocks))
}

/// Writes so many records to each partition.
fn produce(cluster: &Cluster, topic: &str, count: usize) {
    for partition in 0..cluster.node_count() {
        let arguments = ["produce", topic, "--partition", &partition.to_string()];
        (cluster[0].run_with_input(&arguments, &"record\n".repeat(count))).expect_success();
    }
}

fn record_count(node: &Node, topic: &str) -> usize {
    node.consume_all(topic).lines().count()
}

/// Waits until each leader has applied retention.
fn wait_for_retention(cluster: &Cluster) {
    produce(cluster, PROBE, 1);
    wait_until("a check of the retention", || {
        record_count(&cluster[0], PROBE) == 0
    });
}

fn wait_for_doubt(cluster: &Cluster, node: usize, line: Option<&str>) {
    wait_until("the verdict on the clock", || {
        let status = cluster.administer(&["status"]).expect_success();
        let metric = format!("\nchronik_clock_doubted {}", u8::from(line.is_some()));
        cluster[node].metrics().contains(&metric)
            && match line {
                Some(line) => status.contains(&format!("the clock of node {node} is {line}")),
                None => !status.contains("the clock of"),
            }
    });
}

#[test]
fn a_clock_that_is_ahead_deletes_nothing_on_a_follower_a_leader_or_the_controller() {
    let Some((mut cluster, clocks)) = start(3, &[("t", "retention.ms=604800000")]) else {
        return;
    };
    produce(&cluster, "t", RECORDS / 3);
    let controller = cluster.raft_leader(&[0]);
    for (wrong, restarts) in [(controller, false), ((controller + 1) % 3, true)] {
        clocks[wrong].set_days_ahead(8);
        if restarts {
            cluster.restart(wrong);
            cluster.wait_until_in_sync(0, "t");
        }
        wait_for_retention(&cluster);
        assert_eq!(record_count(&cluster[0], "t"), RECORDS);
        wait_for_doubt(&cluster, wrong, Some("8 days ahead of that of most nodes"));
        clocks[wrong].set_days_ahead(0);
        wait_for_doubt(&cluster, wrong, None);
    }
    // The other replicas lead in turn.
    for node in 0..3 {
        cluster.wait_until_in_sync(0, "t");
        cluster.restart(node);
        assert_eq!(record_count(&cluster[node], "t"), RECORDS);
    }
}

#[test]
fn a_clock_that_is_behind_writes_no_records_that_expire_when_it_is_set() {
    let topic = ("t", "message.timestamp.type=LogAppendTime");
    let Some((cluster, clocks)) = start(3, &[topic]) else {
        return;
    };
    clocks[1].set_days_ahead(-365);
    produce(&cluster, "t", RECORDS / 3);
    wait_for_retention(&cluster);
    clocks[1].set_days_ahead(0);
    wait_for_retention(&cluster);
    assert_eq!(record_count(&cluster[0], "t"), RECORDS);
}

#[test]
fn a_single_node_distrusts_a_jump_also_across_a_restart_and_still_applies_retention() {
    let topics = [("t", "retention.ms=604800000"), ("brief", "retention.ms=1")];
    let Some((mut cluster, clocks)) = start(1, &topics) else {
        return;
    };
    produce(&cluster, "t", RECORDS);
    clocks[0].set_days_ahead(30);
    produce(&cluster, "brief", 1);
    wait_until("retention by the earlier time", || {
        record_count(&cluster[0], "brief") == 0
    });
    for restarts in [false, true] {
        if restarts {
            cluster.restart(0);
        }
        wait_for_retention(&cluster);
        assert_eq!(record_count(&cluster[0], "t"), RECORDS);
        wait_for_doubt(
            &cluster,
            0,
            Some("30 days ahead of the last time that it knew"),
        );
    }
    clocks[0].set_days_ahead(0);
    wait_for_doubt(&cluster, 0, None);
}
