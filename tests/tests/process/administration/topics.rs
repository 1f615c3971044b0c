//! Partitions, records and sizes of topics.

use chronik_tests::secured::SecuredCluster;
use chronik_tests::wait_until;
use serde_json::json;

use super::{
    assert_fails, assert_notes, create_timed_topic, find, json, numbers, offsets, produce,
};

pub(super) fn partitions_are_added(cluster: &SecuredCluster) {
    cluster
        .run("topic create growing -p 2 -r 3")
        .expect_success();
    let add = |flags: &str| cluster.run(&format!("topic add-partitions growing {flags}"));
    let would = add("--total 9 --dry-run").expect_success();
    assert_eq!(
        would,
        "would change topic growing: from 2 to 9 partitions\n"
    );
    let added = assert_notes(add("-n 1"), "new records of a key");
    assert_eq!(added, "changed topic growing: from 2 to 3 partitions\n");
    assert!(add("--total 3").expect_success().starts_with("unchanged"));
    assert_fails(add("--total 2"), 1, "add partitions to topic growing");

    let would = cluster
        .run("topic delete growing --dry-run")
        .expect_success();
    assert_eq!(would, "would delete topic growing\n");
    assert_eq!(
        find(&json(cluster, "topic list"), "name", "growing")["partitions"],
        3
    );
}

pub(super) fn records_are_deleted(cluster: &SecuredCluster) {
    let ms = create_timed_topic(cluster, "aging");
    cluster.create_topic("wide", 3);
    produce(cluster, "wide");
    cluster
        .run("topic create kept -c cleanup.policy=compact")
        .expect_success();
    let delete = |flags: &str| cluster.run(&format!("topic delete-records {flags}"));
    let from = |entries: &[(&str, i32, i64)]| {
        let entry =
            |it: &(&str, i32, i64)| json!({"topic": it.0, "partition": it.1, "offset": it.2});
        let file =
            json!({"version": 1, "partitions": entries.iter().map(entry).collect::<Vec<_>>()});
        delete(&format!(
            "--from-file {}",
            cluster.files.write("aging.json", &file.to_string())
        ))
    };

    assert_fails(delete("wide --before-offset 1"), 2, "such as wide:0");
    assert_fails(
        delete("aging --before-timestamp 2999-01-01"),
        2,
        "in the future",
    );
    assert_fails(
        from(&[("aging", 0, 5), ("wide", 1, 99)]),
        1,
        "99 is after its end",
    );
    assert_fails(from(&[("aging", 0, 5), ("kept", 0, -1)]), 1, "is compacted");
    assert_eq!(
        numbers(&delete("aging --all --dry-run --output json").json(), "to"),
        [60]
    );
    assert_eq!(offsets(cluster, "aging", "start_offset"), [0]);

    assert_notes(
        delete(&format!("aging --before-timestamp {ms}")),
        "the time is",
    );
    let rest = cluster.run("consume aging --from-beginning --exit-at-end");
    assert_eq!(rest.expect_success().lines().count(), 30);
    delete("wide:0,1 --before-offset 2").expect_success();
    from(&[("wide", 1, 1), ("wide", 2, -1)]).expect_success();
    let ends = offsets(cluster, "wide", "end_offset");
    assert_eq!(offsets(cluster, "wide", "start_offset"), [2, 2, ends[2]]);
}

pub(super) fn sizes_are_shown_and_a_replica_changes_its_directory(cluster: &SecuredCluster) {
    cluster.create_topic("sized", 1);
    produce(cluster, "sized");
    let size = json(cluster, "topic describe sized --size")["partitions"][0]["size"].take();
    let bytes = size["bytes"].as_i64().unwrap();
    assert!(bytes > 30 * "value".len() as i64, "{size}");
    wait_until("the sizes of three replicas", || {
        let listed = find(&json(cluster, "topic list --size"), "name", "sized");
        listed["size"] == json!({"bytes": bytes, "disk_bytes": 3 * bytes})
    });

    let empty_dirs = || {
        let dirs = json(cluster, "broker log-dirs 0 -t sized");
        let empty = dirs
            .as_array()
            .unwrap()
            .iter()
            .filter(|it| it["replicas"] == json!([]));
        empty
            .map(|it| it["path"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    let target = empty_dirs().remove(0);
    let move_to = |dir: &str| cluster.run(&format!("broker move-replica 0 sized:0 {dir}"));
    assert_fails(move_to("/none"), 1, "no such data directory");
    move_to(&target).expect_success();
    wait_until(
        "the replica to leave its directory",
        || matches!(&empty_dirs()[..], [dir] if *dir != target),
    );

    let plan =
        r#"{"partitions":[{"topic":"sized","partition":0,"replicas":[0],"log_dirs":["/d"]}]}"#;
    let plan = cluster.files.write("sized.json", plan);
    let checked = cluster
        .cluster
        .administer(&["reassign", "start", &plan, "--dry-run"]);
    assert_notes(checked, "the log_dirs of sized:0 are ignored");
}

pub(super) fn internal_topics_are_protected(cluster: &SecuredCluster) {
    let produce = || cluster.run_as(&cluster.admin, "produce __transaction_state", "a\n");
    assert_fails(produce(), 1, "internal topic");
    // The search for a coordinator creates the topic.
    assert_fails(
        cluster.run("transaction describe none"),
        1,
        "no such transactional id",
    );
    assert_fails(produce(), 1, "internal topic");
    assert_fails(cluster.run("group describe none"), 1, "no such group");
    assert_fails(
        cluster.run("topic add-partitions __consumer_offsets -n 1"),
        1,
        "internal topic",
    );
    assert_fails(
        cluster.run("topic delete-records __transaction_state --all"),
        1,
        "internal topic",
    );
}
