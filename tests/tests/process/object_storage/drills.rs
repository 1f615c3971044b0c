//! Restores beside a cluster that runs: drills, a takeover by mistake, and single topics.

use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use chronik_tests::object_store::TestStore;
use chronik_tests::secured::as_operator;
use chronik_tests::{Cluster, Node, NodeBuilder, run_chronik, wait_until};
use serde_json::Value;
use tempfile::TempDir;

use super::restore::{
    FEW_OFFSET_PARTITIONS, LATEST, READ_ONLY, TAKE_OVER, back_up, builder, group_offsets,
    produce_with_keys, records, run, wait_for_log_line,
};
use super::{QUICK, create_tiered_topic, lines};

const DRILL: (&str, &str) = ("cluster_id", "drill");
/// It deletes nothing in the store during a test.
const LIVE: &[(&str, &str)] = &[
    ("chronik.backup.interval.ms", "500"),
    ("chronik.remote.object.bytes", "262144"),
    ("log.retention.check.interval.ms", "200"),
    ("log.retention.ms", "-1"),
    FEW_OFFSET_PARTITIONS,
];

/// A node that deletes records and objects as soon as it may.
fn eager(store: &TestStore) -> NodeBuilder {
    let settings = [("chronik.backup.retention.ms", "100"), LATEST, DRILL];
    builder(store, QUICK).set_all(&settings)
}

fn produce_old_records(node: &Node, topic: &str, text: &str) {
    let command = ["produce", topic, "--timestamp", "2020-01-01T00:00:00Z"];
    node.run_with_input(&command, text).expect_success();
}

fn verify_latest(store: &TestStore) {
    verify(store, "latest");
}

fn verify(store: &TestStore, name: &str) {
    let flags = store.flags();
    let command = ["backup", "verify", name, "--records"].into_iter();
    let command: Vec<&str> = command.chain(flags.iter().map(String::as_str)).collect();
    run_chronik(&command).expect_success();
}

/// Ends the load also if an assertion fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// `restrict` gives a drill its rights to the live `store`. One drill copies the backup to `own`.
fn run_drills(store: &TestStore, own: &TestStore, restrict: impl Fn(NodeBuilder) -> NodeBuilder) {
    let live = builder(store, LIVE).start();
    live.create_topic("packed", 100, 1);
    produce_with_keys(&live, "packed", &lines(0..1000, 10));
    let packed = records(&live, "packed");
    live.create_topic("load", 2, 1);
    live.create_topic("old", 1, 1);
    create_tiered_topic(&live, "tiered", 1, 1, &[]);
    let (old, tiered) = (lines(0..1000, 100), lines(0..300, 10_000));
    produce_old_records(&live, "old", &old);
    produce_old_records(&live, "tiered", &tiered);
    produce_with_keys(&live, "load", &lines(0..20, 100));
    let (is_done, rounds) = (AtomicBool::new(false), AtomicUsize::new(1));
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&is_done);
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                let first = 20 * rounds.fetch_add(1, Ordering::Relaxed);
                produce_with_keys(&live, "load", &lines(first..first + 20, 100));
            }
        });
        let wait_for_backups = |store: &TestStore| {
            for _ in 0..3 {
                let last = store.keys("backups/").pop();
                wait_until("a backup", || store.keys("backups/").pop() > last);
            }
        };
        let before = records(&live, "load");
        back_up(&live);
        let objects = [store.objects("logs/"), store.objects("backups/")].concat();
        assert!(!store.keys("logs/packs/").is_empty());

        let copying = eager(own).set("chronik.restore.url", store.url());
        for (drill, backs_up) in [(eager(store).set_all(&[READ_ONLY]), false), (copying, true)] {
            let drill = restrict(drill).start();
            wait_for_backups(if backs_up { own } else { store });
            assert!(records(&drill, "packed") == packed);
            assert!(drill.consume_all("old") == old, "old records are gone");
            assert!(drill.consume_all("tiered") == tiered);
            let (found, all) = (records(&drill, "load"), records(&live, "load"));
            assert!(before.iter().all(|it| found.binary_search(it).is_ok()));
            assert!(found.iter().all(|it| all.binary_search(it).is_ok()));
            produce_with_keys(&drill, "load", &lines(0..20, 100));
            run(&drill, "topic delete tiered");
            wait_for_backups(if backs_up { own } else { store });
        }
        verify_latest(own);
        let refusal = restrict(eager(store)).build().refusal();
        assert!(refusal.contains("a cluster that still runs"), "{refusal}");

        let after = store.objects("");
        assert!(objects.iter().all(|it| after.contains(it)), "one is gone");
        for (key, _) in after {
            // A restored cluster has another timeline, or leader epochs from 100,000 on.
            let name = key.rsplit('/').next().expect("a name");
            let first = if key.starts_with("logs/") {
                "000001-00000"
            } else {
                "000001"
            };
            assert!(name.starts_with(first), "{key}");
        }
    });
    back_up(&live);
    verify_latest(store);
    assert!(live.consume_all("tiered") == tiered);
}

#[test]
fn drills_that_may_write_have_every_record_and_leave_a_live_cluster_alone() {
    let (store, own) = (TestStore::directory(), TestStore::directory());
    run_drills(&store, &own, |drill| drill);
}

#[test]
fn drills_need_only_the_right_to_read() {
    let probe = Command::new("unshare").args(["--mount", "true"]).output();
    if !probe.is_ok_and(|it| it.status.success()) {
        return chronik_tests::skip("needs the right to create a mount namespace");
    }
    let (store, own) = (TestStore::directory(), TestStore::directory());
    run_drills(&store, &own, |drill| {
        let script = r#"mount --bind -o ro "$0" "$0" && exec "$@""#;
        let path = store.path().to_str().expect("a temporary path is text");
        drill.command_prefix(&["unshare", "--mount", "sh", "-c", script, path])
    });
}

#[test]
fn drills_need_only_s3_keys_that_may_read_the_live_bucket() {
    let Some(store) = TestStore::s3() else { return };
    let own = store.for_drills();
    let mut keys = own.settings();
    keys.retain(|(name, _)| *name == "chronik.remote.keys.dir");
    run_drills(&store, &own, |drill| drill.set_all(&keys));

    let takeover = builder(&store, &[LATEST, DRILL, TAKE_OVER]).set_all(&keys);
    let refusal = takeover.build().refusal();
    assert!(refusal.contains("cannot put"), "{refusal}");
}

#[test]
fn a_restore_that_is_restarted_again_and_again_does_not_wait_for_an_outage() {
    let (store, dir) = (TestStore::directory(), TempDir::new().expect("a directory"));
    let live = builder(&store, LIVE).start();
    back_up(&live);
    let refusal = || eager(&store).data_dir(dir.path()).build().refusal();
    for _ in 0..3 {
        let refusal = refusal();
        assert!(refusal.contains("a cluster that still runs"), "{refusal}");
    }
    drop(live);
    let refusal = refusal();
    assert!(refusal.contains("no longer takes it"), "{refusal}");
}

#[test]
fn a_restore_that_cannot_tell_whether_its_source_runs_does_not_wait_for_an_outage() {
    let (store, dir) = (TestStore::directory(), TempDir::new().expect("a directory"));
    let hourly = ("chronik.backup.interval.ms", "3600000");
    let source = builder(&store, &[hourly]).start();
    back_up(&source);
    drop(source);
    // A cluster of version 4 writes none.
    for key in store.keys("alive/") {
        store.remove(&key);
    }
    let drill = || builder(&store, &[hourly, LATEST, DRILL]).data_dir(dir.path());
    for _ in 0..3 {
        let refusal = drill().build().refusal();
        assert!(refusal.contains("may still run"), "{refusal}");
    }
    let refusal = drill().build().refusal();
    assert!(refusal.contains("no longer takes it"), "{refusal}");
}

#[test]
fn a_cluster_takes_its_prefix_back_from_a_drill() {
    let store = TestStore::directory();
    let live = builder(&store, LIVE).start();
    live.create_topic("t", 1, 1);
    live.produce("t", "before\n");
    back_up(&live);
    let takes_over = ("chronik.restore.read.only", "false");
    let drill = builder(&store, LIVE)
        .set_all(&[LATEST, DRILL, takes_over])
        .start();
    drill.produce("t", "of the drill\n");
    back_up(&drill);
    wait_for_log_line(&live, "has taken it over");
    live.produce("t", "after\n");

    let refused = as_operator(&live, "backup reclaim", "");
    assert!(refused.stderr.contains("still writes"), "{refused:?}");
    let answer = as_operator(&live, "backup reclaim --force", "").expect_success();
    assert!(
        answer.starts_with("the cluster owns its prefix\n"),
        "{answer}"
    );
    wait_for_log_line(&drill, "has taken it over with timeline 3");
    let restored = builder(&store, &[LATEST, READ_ONLY, DRILL]).start();
    assert_eq!(restored.consume_all("t"), "before\nafter\n");
}

#[test]
fn one_command_brings_a_deleted_topic_back_with_its_offsets() {
    let (store, dir) = (TestStore::directory(), TempDir::new().expect("a directory"));
    let settings = store.settings_with(LIVE);
    let cluster = Cluster::start(3, &settings);
    let node = &cluster[0];
    node.create_topic("orders", 3, 2);
    create_tiered_topic(node, "tiered", 1, 2, &[]);
    produce_with_keys(node, "orders", &lines(0..100, 100));
    run(node, "group reset billing -t orders --to-latest");
    produce_with_keys(node, "orders", &lines(100..200, 100));
    node.produce("tiered", &lines(0..300, 10_000));
    let [orders, tiered] = ["orders", "tiered"].map(|topic| records(node, topic));
    let committed = group_offsets(node, "billing");
    back_up(node);
    run(node, "topic delete orders");
    node.create_topic("orders", 1, 1);
    back_up(node);

    let refused = as_operator(node, "backup restore orders", "");
    assert!(refused.stderr.contains("--as"), "{refused:?}");
    let file = dir.path().join("offsets.csv").display().to_string();
    let command = format!("backup restore orders --as again --group-offsets {file}");
    as_operator(node, &command, "").expect_success();
    assert_eq!(records(node, "again"), orders);
    let refused = as_operator(node, &command, "");
    assert!(refused.stderr.contains(&file), "{refused:?}");
    run(node, &format!("group reset billing --from-file {file}"));
    cluster.wait_until_in_sync(0, "again");
    // Each partition ends with the control record that clears the state of its producers.
    let mut expected: Vec<_> = committed.iter().map(|(at, end)| (*at, end + 1)).collect();
    // The group is at the start of the new `orders`.
    expected.push((0, 0));
    wait_until("the commit of those records", || {
        group_offsets(node, "billing") == expected
    });

    let command = "backup restore orders --as newest --backup latest";
    as_operator(node, command, "").expect_success();
    assert_eq!(records(node, "newest"), [""; 0]);
    run(node, "topic delete orders");
    let refused = as_operator(node, "backup restore orders", "");
    assert!(refused.stderr.contains("several deleted"), "{refused:?}");

    run(node, "topic delete tiered");
    as_operator(node, "backup restore tiered", "").expect_success();
    assert!(records(node, "tiered") == tiered);
    produce_with_keys(node, "again", &lines(0..10, 100));
    back_up(node);
    verify_latest(&store);
}

#[test]
fn a_restore_waits_at_a_lost_object_until_it_may_skip_it() {
    let store = TestStore::directory();
    let source = builder(&store, &[("chronik.remote.object.bytes", "1048576")]).start();
    source.create_topic("t", 1, 1);
    for round in 0..3 {
        source.produce("t", &lines(100 * round..100 * (round + 1), 20_000));
        back_up(&source);
    }
    let all = records(&source, "t");
    drop(source);
    let (key, _) = store.objects("logs/").remove(1);
    store.remove(&key);

    let restored = builder(&store, &[LATEST, READ_ONLY, DRILL]).start();
    wait_for_log_line(&restored, &key);
    let refused = as_operator(&restored, "backup skip-lost t", "");
    assert!(refused.stderr.contains("--yes"), "{refused:?}");
    as_operator(&restored, "backup skip-lost t --yes", "").expect_success();
    let report = "leaves out lost records";
    wait_for_log_line(&restored, report);
    let line = restored.log_lines_containing(report).remove(0);
    let offset = |name| line[name].as_i64().expect("an offset");
    let lost = offset("first")..=offset("last");
    let is_kept = |record: &String| {
        let offset = record.split('/').nth(1).and_then(|it| it.parse().ok());
        !lost.contains(&offset.expect("an offset"))
    };
    let expected: Vec<String> = all.into_iter().filter(is_kept).collect();
    assert!((200..300).contains(&expected.len()), "{lost:?}");
    assert!(records(&restored, "t") == expected);
    let count = format!("gives up {} offsets", 300 - expected.len());
    assert!(refused.stderr.contains(&count), "{refused:?}");
}

#[test]
fn a_topic_from_a_damaged_backup_gets_a_warning_and_leaves_the_next_backup_whole() {
    let store = TestStore::directory();
    let settings = [
        ("chronik.backup.interval.ms", "500"),
        ("chronik.backup.deletion.interval.ms", "1000"),
    ];
    let mut node = builder(&store, &settings).start();
    node.create_topic("t", 1, 1);
    node.produce("t", "a\nb\n");
    let backup = as_operator(&node, "backup now --output json", "").json();
    let name = backup["name"].as_str().expect("a name");
    // The first check of a controller reads a small backup whole.
    node.stop();
    for key in store.keys("logs/") {
        let mut bytes = store.read(&key);
        bytes[30] ^= 1;
        store.write(&key, &bytes);
    }
    node.start();
    wait_until("a check to find the damage", || {
        let status = as_operator(&node, "cluster status --output json", "");
        let status: Value = serde_json::from_str(&status.stdout).expect("JSON");
        let damaged = status["object_storage"]["damaged_backups"].as_array();
        damaged.is_some_and(|all| all.iter().any(|it| it == name))
    });

    let command = format!("backup restore t --as again --backup {name}");
    let stuck = as_operator(&node, &command, "");
    assert!(
        stuck.stderr.contains(&format!("backup {name} is damaged")),
        "{stuck:?}"
    );
    assert!(stuck.stderr.contains("delete topic again"), "{stuck:?}");
    let answer = as_operator(&node, "backup skip-lost again --yes", "").expect_success();
    assert!(answer.contains("gives up 2 offsets"), "{answer}");
    wait_for_log_line(&node, "the log continues the one in the object store");
    let next = as_operator(&node, "backup now --output json", "").json();
    verify(&store, next["name"].as_str().expect("a name"));
}

#[test]
fn a_lost_pack_costs_whole_partitions_only_with_a_further_flag() {
    let store = TestStore::directory();
    let source = builder(&store, &[]).start();
    source.create_topic("t", 100, 1);
    produce_with_keys(&source, "t", &lines(0..1000, 10));
    back_up(&source);
    let all = records(&source, "t");
    drop(source);
    let pack = store.keys("logs/packs/").pop().expect("there is a pack");
    store.remove(&pack);

    let restored = builder(&store, &[LATEST, READ_ONLY, DRILL]).start();
    wait_for_log_line(&restored, "--whole-partitions");
    let answer = as_operator(&restored, "backup skip-lost t --yes", "").expect_success();
    assert!(answer.contains("still waits"), "{answer}");
    let command = "backup skip-lost t --whole-partitions";
    let refused = as_operator(&restored, command, "");
    assert!(refused.stderr.contains("without any record"), "{refused:?}");
    let report = "leaves out lost records";
    assert!(restored.log_lines_containing(report).is_empty());

    let answer = as_operator(&restored, &format!("{command} --yes"), "").expect_success();
    wait_until("all partitions to load", || {
        let status = as_operator(&restored, "cluster status --output json", "");
        let status: Value = serde_json::from_str(&status.stdout).expect("JSON");
        status["object_storage"]["recovering_partitions"] == 0
    });
    let found = records(&restored, "t");
    assert!(found.len() < all.len());
    let count = format!("gives up {} offset", all.len() - found.len());
    assert!(answer.contains(&count), "{answer}");
    assert!(found.iter().all(|it| all.binary_search(it).is_ok()));
    wait_until("the log to name each lost record", || {
        let lines = restored.log_lines_containing(report);
        let offset = |line: &Value, name: &str| line[name].as_i64().expect("an offset");
        let lost = lines
            .iter()
            .map(|it| offset(it, "last") - offset(it, "first") + 1);
        lost.sum::<i64>() as usize == all.len() - found.len()
    });
}
