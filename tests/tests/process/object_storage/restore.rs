//! Restores into new clusters, and clusters that must leave a prefix alone.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use chronik_base::testing::short_or_long;
use chronik_tests::object_store::TestStore;
use chronik_tests::secured::as_operator;
use chronik_tests::{Cluster, Node, NodeBuilder, env_number, wait_until};
use serde_json::Value;

use super::{QUICK, create_tiered_topic, lines, local_bytes};

pub(super) const LATEST: (&str, &str) = ("chronik.restore.backup", "latest");
pub(super) const READ_ONLY: (&str, &str) = ("chronik.restore.read.only", "true");
pub(super) const TAKE_OVER: (&str, &str) = ("chronik.restore.take.over", "true");
pub(super) const FEW_OFFSET_PARTITIONS: (&str, &str) = ("offsets.topic.num.partitions", "3");

pub(super) fn builder(store: &TestStore, settings: &[(&str, &str)]) -> NodeBuilder {
    NodeBuilder::default().set_all(&store.settings_with(settings))
}

/// Spaces separate the command's arguments.
pub(super) fn run(node: &Node, command: &str) -> String {
    node.run(&command.split(' ').collect::<Vec<_>>())
        .expect_success()
}

pub(super) fn json(node: &Node, command: &str) -> Value {
    serde_json::from_str(&run(node, &format!("{command} --output json"))).expect("JSON")
}

pub(super) fn back_up(node: &Node) {
    as_operator(node, "backup now", "").expect_success();
}

/// What users have made, apart from records.
pub(super) fn definitions(node: &Node) -> Vec<Value> {
    let settings = [
        "topic list",
        "topic config orders",
        "topic config prices",
        "group config billing",
        "quota list",
    ];
    let access = ["acl list", "user list"];
    let access = access.map(|it| as_operator(node, &format!("{it} --output json"), "").json());
    settings
        .map(|it| json(node, it))
        .into_iter()
        .chain(access)
        .collect()
}

/// Each record with its partition, offset and timestamp, sorted.
pub(super) fn records(node: &Node, topic: &str) -> Vec<String> {
    let flags = "--from-beginning --exit-at-end --read-committed --format %p/%o/%T/%k/%v";
    let text = run(node, &format!("consume {topic} {flags}"));
    let mut records: Vec<String> = text.lines().map(str::to_owned).collect();
    records.sort_unstable();
    records
}

/// The keys spread the records over all partitions.
pub(super) fn produce_with_keys(node: &Node, topic: &str, text: &str) {
    node.run_with_input(&["produce", topic, "--key-separator", " "], text)
        .expect_success();
}

/// The committed offset and the end offset of each partition.
pub(super) fn group_offsets(node: &Node, group: &str) -> Vec<(i64, i64)> {
    let described = json(node, &format!("group describe {group}"));
    let rows = described["offsets"].as_array().expect("a list");
    let number = |row: &Value, name| row[name].as_i64().expect("the partition has a leader");
    rows.iter()
        .map(|row| (number(row, "offset"), number(row, "end_offset")))
        .collect()
}

pub(super) fn wait_for_log_line(node: &Node, text: &str) {
    wait_until(text, || !node.log_lines_containing(text).is_empty());
}

pub(super) fn define_everything(node: &Node) {
    run(node, "topic create orders --partitions 100");
    run(
        node,
        "topic create prices --partitions 2 --replication-factor 2 --config cleanup.policy=compact",
    );
    run(
        node,
        "group config billing --set consumer.session.timeout.ms=50000",
    );
    run(node, "quota set -u alice producer_byte_rate=1048576");
    for command in [
        "user create alice",
        "acl add --principal User:alice --producer --topic orders",
    ] {
        as_operator(node, command, "secret").expect_success();
    }
}

/// Backs up while records are written, and a group commits their offsets at once.
fn back_up_under_load(node: &Node) {
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for round in (0..1000).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                let first = 10_000_000 + 20 * round;
                produce_with_keys(node, "orders", &lines(first..first + 20, 100));
                run(node, "group reset billing -t orders --to-latest");
            }
        });
        let backup = as_operator(node, "backup now", "");
        is_done.store(true, Ordering::Relaxed);
        backup.expect_success();
    });
}

/// Only the long variant uses S3, whose server needs 20 s to start.
#[test]
fn a_cluster_that_has_lost_all_its_disks_is_restored() {
    let open_store: fn() -> _ = short_or_long(|| Some(TestStore::directory()), TestStore::s3);
    let Some(store) = open_store() else { return };
    let settings = store.settings_with(&[FEW_OFFSET_PARTITIONS]);
    let source = Cluster::start(3, &settings);
    define_everything(&source[0]);
    let (count, bytes_each) = short_or_long((2000, 100), (500_000, 1000));
    let count = env_number("CHRONIK_RESTORE_RECORDS", count) as usize;
    produce_with_keys(&source[0], "orders", &lines(0..count, bytes_each));
    produce_with_keys(&source[0], "prices", &lines(0..100, 100));
    run(&source[0], "group reset billing -t orders --to-latest");
    let defined = definitions(&source[0]);
    let [orders, prices] = ["orders", "prices"].map(|topic| records(&source[0], topic));
    let committed = group_offsets(&source[0], "billing");
    back_up_under_load(&source[0]);
    let all_orders = records(&source[0], "orders");
    drop(source);

    let start = Instant::now();
    let mut restored = Cluster::build(3, |_, node| {
        node.set_all(&settings)
            .set_all(&[LATEST, ("cluster_id", "restored")])
    });
    restored.start_all();
    restored.wait_until_in_sync(0, "orders");
    println!(
        "100 partitions with {} MB are restored and in sync after {:.1?}",
        count * bytes_each / 1_000_000,
        start.elapsed()
    );

    assert_eq!(definitions(&restored[2]), defined);
    assert_eq!(records(&restored[1], "prices"), prices);
    let found = records(&restored[1], "orders");
    let is_within =
        |part: &[String], whole: &[String]| part.iter().all(|it| whole.binary_search(it).is_ok());
    assert!(
        orders.len() == count && is_within(&orders, &found),
        "a record from before the backup is missing"
    );
    assert!(
        is_within(&found, &all_orders),
        "a record differs from the source's"
    );
    let offsets = group_offsets(&restored[0], "billing");
    assert_eq!(offsets.len(), 100);
    for ((offset, end), (earlier, _)) in offsets.into_iter().zip(committed) {
        assert!(
            (earlier..=end).contains(&offset),
            "{offset} is not within {earlier}..={end}"
        );
    }

    // The new cluster takes writes, and backs them up in its own timeline.
    produce_with_keys(&restored[0], "orders", &lines(0..300, 100));
    back_up(&restored[0]);
    assert_eq!(
        store.keys("backups/").last().map(|key| &key[..14]),
        Some("backups/000002")
    );
}

#[test]
fn a_restore_onto_one_node_stops_the_source_and_later_nodes_get_the_missing_replicas() {
    let store = TestStore::directory();
    let source = Cluster::start(3, &store.settings_with(QUICK));
    source[0].create_topic("plain", 2, 2);
    create_tiered_topic(&source[0], "tiered", 1, 2, &[]);
    let (plain, tiered) = (lines(0..100, 100), lines(0..300, 10_000));
    produce_with_keys(&source[0], "plain", &plain);
    source[0].produce("tiered", &tiered);
    let plain = records(&source[0], "plain");
    back_up(&source[0]);

    let settings = store.settings_with(&[LATEST, TAKE_OVER, ("cluster_id", "restored")]);
    let mut restored = Cluster::start(1, &settings);
    assert_eq!(records(&restored[0], "plain"), plain);
    assert!(restored[0].consume_all("tiered") == tiered);
    assert_eq!(
        local_bytes(&restored[0], "tiered"),
        0,
        "nothing was downloaded to the disk"
    );

    for node in source.nodes() {
        wait_for_log_line(node, "cluster restored was restored from");
    }
    source[0].create_topic("late", 1, 1);
    source[0].produce("late", &tiered);
    let refused = as_operator(&source[0], "backup now", "");
    assert!(
        refused.stderr.contains("has taken it over with timeline 2"),
        "{refused:?}"
    );
    let keys = store.keys("logs/");
    let topics: BTreeSet<_> = keys.iter().map(|key| key.split('/').nth(1)).collect();
    assert_eq!(topics.len(), 2, "the new topic was uploaded");
    drop(source);

    // A node that joins, or has metadata, ignores the setting.
    restored[0].produce("tiered", "after\n");
    restored.add_node(&settings);
    for topic in ["plain", "tiered"] {
        restored.wait_for_partitions(0, topic, "two replicas are in sync", |it| {
            it.in_sync.len() == 2
        });
    }
    restored.restart(0);
    assert!(restored[0].consume_all("tiered") == tiered + "after\n");
    assert_eq!(store.keys("timelines/").len(), 2);
}

#[test]
fn a_restore_says_that_a_backup_has_only_the_tiered_topics() {
    let store = TestStore::directory();
    let source = builder(&store, &[("chronik.backup.enable", "false")]).start();
    back_up(&source);
    drop(source);
    let restored = builder(&store, &[LATEST, TAKE_OVER, ("cluster_id", "restored")]).start();
    wait_for_log_line(&restored, "the backup has no offsets of groups");
}

#[test]
fn neither_a_second_cluster_nor_a_read_only_or_failed_restore_changes_a_used_prefix() {
    let store = TestStore::directory();
    let same_id = ("cluster_id", "source");
    let refusal = builder(&store, &[LATEST]).build().refusal();
    assert!(refusal.contains("has no backup"), "{refusal}");

    let mut source = builder(&store, &[same_id]).start();
    create_tiered_topic(&source, "t", 1, 1, &[]);
    let text = lines(0..300, 10_000);
    source.produce("t", &text);
    back_up(&source);
    source.kill();
    let objects = store.objects("");

    // The second cluster even has the first one's id, and would delete its backups at once.
    let eager = [QUICK, &[("chronik.backup.retention.ms", "100")]].concat();
    let second = builder(&store, &eager).set_all(&[same_id]).start();
    let refusal = builder(&store, &[LATEST, same_id]).build().refusal();
    assert!(refusal.contains("set another cluster_id"), "{refusal}");
    let read_only = builder(&store, &eager)
        .set_all(&[LATEST, READ_ONLY])
        .start();
    create_tiered_topic(&second, "t", 1, 1, &[]);
    for (node, reason) in [
        (&second, "in use by another cluster"),
        (&read_only, "read-only restore"),
    ] {
        node.produce("t", &text);
        wait_for_log_line(node, reason);
        let refused = as_operator(node, "backup now", "");
        assert!(refused.stderr.contains(reason), "{refused:?}");
        assert!(
            local_bytes(node, "t") >= text.len() as u64,
            "a segment was removed"
        );
    }
    assert!(second.consume_all("t") == text);
    assert!(read_only.consume_all("t") == text.repeat(2));
    run(&read_only, "topic delete t");
    drop((second, read_only));
    assert_eq!(store.objects(""), objects);
    println!(
        "a second cluster and a read-only restore have left all {} objects as they were",
        objects.len()
    );

    source.start();
    wait_for_log_line(&source, "owns the object store");
    back_up(&source);
}
