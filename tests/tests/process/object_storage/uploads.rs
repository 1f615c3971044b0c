//! What a node uploads, and what it doesn't.

use chronik_tests::object_store::TestStore;
use chronik_tests::{Node, NodeBuilder, env_number, wait_until};

use super::{create_tiered_topic, lines};

/// Waits for a backup that began after this call.
fn wait_for_a_backup(store: &TestStore) {
    let before = store.keys("backups/").len();
    wait_until("two more backups", || {
        store.keys("backups/").len() >= before + 2
    });
}

/// No object is deleted during the test, so each PUT adds a key. `CHRONIK_IDLE_PARTITIONS` sets the size.
#[test]
fn idle_partitions_cause_no_put() {
    let partitions = env_number("CHRONIK_IDLE_PARTITIONS", 20) as usize;
    let store = TestStore::directory();
    let mut node = Node::start_with(&store.settings_with(&[("chronik.backup.interval.ms", "200")]));
    node.create_topic("empty", partitions as i32, 1);
    node.create_topic("plain", 1, 1);
    create_tiered_topic(&node, "tiered", 1, 1, &[("local.retention.bytes", "-2")]);
    let compacted = [
        "topic",
        "create",
        "compacted",
        "--config=cleanup.policy=compact",
    ];
    node.run(&compacted).expect_success();
    node.produce("plain", &lines(0..10, 100));
    node.produce("tiered", &lines(0..10, 100));
    node.run_with_input(&["produce", "compacted", "--key", "k"], "v\n")
        .expect_success();
    wait_for_a_backup(&store);
    let uploaded = store.keys("logs/");
    let mut uploaded_partitions: Vec<_> = uploaded
        .iter()
        .map(|key| key.rsplit_once('/').unwrap().0)
        .collect();
    uploaded_partitions.dedup();
    assert_eq!(uploaded_partitions.len(), 3, "{uploaded:?}");

    wait_for_a_backup(&store);
    assert_eq!(store.keys("logs/"), uploaded);
    // Nor does a new leader epoch.
    node.stop();
    node.start();
    wait_for_a_backup(&store);
    assert_eq!(store.keys("logs/"), uploaded);

    node.produce("plain", "more\n");
    wait_for_a_backup(&store);
    assert_eq!(store.keys("logs/").len(), uploaded.len() + 1);
}

#[test]
fn a_node_without_a_store_refuses_to_start_while_a_topic_is_tiered() {
    let (store, data) = (TestStore::directory(), tempfile::tempdir().unwrap());
    let builder = || NodeBuilder::default().data_dir(data.path());
    let mut node = builder().set_all(&store.settings()).start();
    create_tiered_topic(&node, "orders", 1, 1, &[]);
    node.produce("orders", "a\n");
    node.stop();
    let refusal = builder().build().refusal();
    let cause =
        "chronik.remote.url is not set, but the topic orders has records in an object store";
    assert!(refusal.contains(cause), "{refusal}");

    node.start();
    let untier = [
        "topic",
        "config",
        "orders",
        "--set=remote.storage.enable=false",
        "--set=remote.log.delete.on.disable=true",
    ];
    node.run(&untier).expect_success();
    node.stop();
    assert_eq!(builder().start().consume_all("orders"), "a\n");
}
