//! Kafka Streams with `group.protocol=streams`. `java/StreamsGroup.java` has the application and the
//! checks: standby tasks, interactive queries, committed offsets and the shutdown of all instances.

use chronik_tests::java::{JavaProgram, prepare_or_skip};
use chronik_tests::{Cluster, wait_until};

const OFFSETS_TOPIC: &str = "__consumer_offsets";

#[test]
fn an_application_grows_and_shrinks_after_its_coordinator_was_killed() {
    if !prepare_or_skip() {
        return;
    }
    let settings = [
        ("offsets.topic.num.partitions", "1"),
        ("group.streams.num.standby.replicas", "1"),
        ("group.streams.initial.rebalance.delay.ms", "100"),
        ("group.streams.assignment.interval.ms", "100"),
        ("group.streams.min.heartbeat.interval.ms", "200"),
        ("group.streams.heartbeat.interval.ms", "200"),
    ];
    let mut cluster = Cluster::start(3, &settings);
    let folder = tempfile::tempdir().expect("a directory");
    let path = folder.path().to_str().expect("the path is UTF-8");
    let mut application = JavaProgram::start("StreamsGroup", &[&cluster.bootstrap(), path]);
    let mut wait_for_step = |step: &str| {
        wait_until(step, || {
            assert!(application.is_running());
            folder.path().join(step).exists()
        });
    };
    wait_for_step("one on 2 instances");
    wait_for_step("a stable group");
    let group = cluster[0]
        .run(&["group", "describe", "latest", "--output=json"])
        .json();
    assert_eq!(group["type"], "streams");
    let members = group["members"].as_array().expect("a list").iter();
    let inputs = members.filter_map(|member| member["target"]["values"].as_array());
    assert_eq!(inputs.flatten().count(), 4, "{group}");

    cluster.wait_until_in_sync(0, OFFSETS_TOPIC);
    let coordinator = cluster.partition_leader(0, OFFSETS_TOPIC, 0);
    cluster[coordinator].kill();
    std::fs::write(folder.path().join("go on"), "").expect("the directory is writable");
    wait_for_step("two on 3 instances");
    wait_for_step("two on 2 instances");
    wait_for_step("committed offsets");
    wait_for_step("the shutdown");
    application.stop();
}
