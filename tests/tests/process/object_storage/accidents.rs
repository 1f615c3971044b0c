//! The store as the last copy: of records that were deleted by mistake, and of damaged compacted topics.

use std::path::Path;

use chronik_tests::object_store::TestStore;
use chronik_tests::secured::as_operator;
use chronik_tests::{Node, wait_for, wait_until};
use serde_json::Value;

use super::QUICK;
use super::backups::on_store;
use super::restore::{FEW_OFFSET_PARTITIONS, builder};
use crate::topic_rules::{assert_refused, set_rules};

/// The names of the kept backups, oldest first, with the sizes of their records.
fn backups(store: &TestStore) -> Vec<(String, u64)> {
    let listed = on_store(store, &["list", "--output", "json"]).json();
    let describe = |it: &Value| Some((it["name"].as_str()?.to_owned(), it["bytes"].as_u64()?));
    let listed = listed.as_array().expect("a list").iter();
    listed.filter_map(describe).collect()
}

fn wait_for_backup(store: &TestStore, condition: impl Fn(&str, u64) -> bool) -> (String, u64) {
    wait_for("a scheduled backup", || {
        backups(store).pop().filter(|it| condition(&it.0, it.1))
    })
}

#[test]
fn the_last_backup_before_a_topic_was_emptied_stays_and_a_restore_points_to_it() {
    let store = TestStore::directory();
    let settings = [
        ("chronik.backup.interval.ms", "300"),
        ("chronik.backup.deletion.interval.ms", "3000"),
    ];
    let node = builder(&store, &settings).start();
    node.create_topic("t", 1, 1);
    wait_until("the first backup", || !store.keys("backups/").is_empty());
    node.produce("t", "a\nb\nc\n");
    wait_for_backup(&store, |_, bytes| bytes > 0);
    let deleted = node.run(&["topic", "delete-records", "t", "--all"]);
    deleted.expect_success();
    let (empty, _) = wait_for_backup(&store, |_, bytes| bytes == 0);
    let (mut last, _) = wait_for_backup(&store, |name, _| name != empty);
    // By then they are thinned out.
    for _ in 0..11 {
        last = wait_for_backup(&store, |name, _| name != last).0;
    }

    let restored = as_operator(&node, "backup restore t --as empty", "");
    let (name, _) = (backups(&store).into_iter().rfind(|it| it.1 > 0)).expect("one has them");
    let hint = format!("has 0 offsets in this backup, but 3 in the earlier backup {name}");
    assert!(
        restored.code == 0 && restored.stderr.contains(&hint),
        "{restored:?}"
    );
    assert!(
        restored.stderr.contains("delete topic empty"),
        "{restored:?}"
    );
    let command = format!("backup restore t --as again --backup {name}");
    as_operator(&node, &command, "").expect_success();
    assert_eq!(node.consume_all("again"), "a\nb\nc\n");
}

fn flip_bit_of(folder: &Path, text: &[u8]) {
    let path = folder.join("00000000000000000000.log");
    let mut bytes = std::fs::read(&path).expect("the segment exists");
    let position = bytes.windows(text.len()).position(|it| it == text);
    bytes[position.expect("the segment has the text")] ^= 1;
    std::fs::write(&path, bytes).expect("the directory belongs to the test");
}

fn create_compacted(node: &Node, more: &[&str]) {
    let command = ["topic", "create", "t", "--config=cleanup.policy=compact"];
    node.run(&[&command, more].concat()).expect_success();
}

fn put(node: &Node, lines: &str) {
    let command = ["produce", "t", "--key-separator", ":"];
    node.run_with_input(&command, lines).expect_success();
}

#[test]
fn a_compacted_topic_and_the_offsets_of_groups_are_repaired_from_the_store() {
    let store = TestStore::directory();
    let one_partition = ("offsets.topic.num.partitions", "1");
    let mut node = builder(&store, QUICK).set_all(&[one_partition]).start();
    create_compacted(&node, &[]);
    for line in ["a:first\n", "b:second\n", "c:third\n"] {
        put(&node, line);
    }
    for offset in ["1", "2"] {
        let command = [
            "group",
            "reset",
            "billing",
            "--topic=t",
            "--to-offset",
            offset,
        ];
        node.run(&command).expect_success();
    }
    as_operator(&node, "backup now", "").expect_success();
    node.stop();
    flip_bit_of(&node.data_dir().join("wal/t/0"), b"second");
    flip_bit_of(
        &node.data_dir().join("wal/__consumer_offsets/0"),
        b"billing",
    );
    node.start();

    as_operator(&node, "cluster scrub", "").expect_success();
    assert_eq!(node.consume_all("t"), "first\nsecond\nthird\n");
    let rest = node.run(&["consume", "t", "--group=billing", "--max-messages=1"]);
    assert_eq!(rest.expect_success(), "third\n");
}

#[test]
fn the_status_names_the_backup_if_a_repair_from_it_could_bring_deleted_keys_back() {
    let store = TestStore::directory();
    let settings = [FEW_OFFSET_PARTITIONS, ("log.cleaner.backoff.ms", "100")];
    let mut node = builder(&store, &settings).start();
    create_compacted(
        &node,
        &[
            "--config=segment.ms=1",
            "--config=min.cleanable.dirty.ratio=0",
        ],
    );
    put(&node, "a:stale\nb:kept\n");
    let backup = as_operator(&node, "backup now --output json", "").json();
    let name = backup["name"].as_str().expect("a name");
    // Without a store, compaction does not wait for uploads.
    node.stop();
    let url = node.setting("chronik.remote.url").to_owned();
    node.change_setting("chronik.remote.url", "");
    node.change_setting("remote.log.storage.system.enable", "false");
    node.start();
    let folder = node.data_dir().join("wal/t/0");
    wait_until("a compaction", || {
        put(&node, "a:new\n");
        !node.consume_all("t").contains("stale")
    });
    node.stop();
    flip_bit_of(&folder, b"kept");
    node.change_setting("chronik.remote.url", &url);
    node.start();

    assert_eq!(as_operator(&node, "cluster scrub", "").code, 1);
    wait_until("the backup in the status", || {
        let status = as_operator(&node, "cluster status", "").stdout;
        status.contains(&format!("only in backup {name}"))
    });
    let plan = as_operator(&node, "cluster accept-loss t:0 --dry-run", "").expect_success();
    assert!(
        plan.contains(&format!("backup restore t --as NEW --backup {name}")),
        "{plan}"
    );
}

#[test]
fn a_restored_topic_obeys_the_rules_for_topics() {
    let store = TestStore::directory();
    let node = builder(&store, &[]).start();
    node.create_topic("t", 1, 1);
    node.produce("t", "a\n");
    wait_until("a backup", || {
        as_operator(&node, "backup now", "").code == 0
    });
    set_rules(&node, &["max.retention.ms=1d"]);
    let restore = |flags| as_operator(&node, &format!("backup restore t --as copy{flags}"), "");
    assert_refused(&restore(""), "rules.max.retention.ms");
    restore(" --config retention.ms=86400000").expect_success();
}
