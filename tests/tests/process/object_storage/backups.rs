//! `chronik backup`, the state of backups, and the deletion of expired objects.

use std::collections::BTreeSet;
use std::time::Duration;

use chronik_base::testing::short_or_long;
use chronik_tests::metrics_reference::assert_documented;
use chronik_tests::object_store::TestStore;
use chronik_tests::write_load::{ACKS_PER_PARTITION, Victim, WriteLoad, WriteLoadOptions};
use chronik_tests::{
    Cluster, CommandOutput, NO_REBALANCE_DELAY, Node, SeededRng, env_number, run_chronik, wait_for,
    wait_until,
};
use serde_json::{Value, json};
use tokio::task::block_in_place;

use super::{QUICK, lines};

/// Runs a command of `chronik backup` that needs only the store.
pub(super) fn on_store(store: &TestStore, arguments: &[&str]) -> CommandOutput {
    let flags = store.flags();
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    run_chronik(&[&["backup"], arguments, &flags].concat())
}

fn on_node(node: &Node, arguments: &[&str]) -> CommandOutput {
    let admin = node.grpc_address();
    run_chronik(&[arguments, &["--admin", &admin]].concat())
}

fn back_up(node: &Node) -> Value {
    on_node(node, &["backup", "now", "--output", "json"]).json()
}

fn storage_status(node: &Node) -> Value {
    on_node(node, &["cluster", "status", "--output", "json"]).json()["object_storage"].take()
}

fn dump(store: &TestStore, key: &str, flags: &[&str]) -> CommandOutput {
    let path = store.path().join(key);
    run_chronik(&[&["dump", path.to_str().expect("it is text")], flags].concat())
}

fn items(list: &Value) -> &[Value] {
    list.as_array().expect("a list")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

#[track_caller]
fn assert_fails(output: &CommandOutput, code: i32, reason: &str) {
    assert!(
        output.code == code && output.stderr.contains(reason),
        "{output:?}"
    );
}

#[test]
fn backups_are_taken_listed_dumped_and_verified() {
    let store = TestStore::directory();
    assert_fails(&on_store(&store, &["verify"]), 1, "has no backups");
    assert_eq!(
        on_store(&store, &["list", "--output", "json"]).json(),
        json!([])
    );
    let mut node = Node::start_with(&store.settings_with(&[
        ("chronik.remote.object.bytes", "65536"),
        ("offsets.topic.num.partitions", "1"),
        NO_REBALANCE_DELAY,
    ]));
    node.create_topic("orders", 1, 1);
    for part in 0..3 {
        node.produce("orders", &lines(part * 50..(part + 1) * 50, 1000));
    }
    let consume = "consume orders --group g --from-beginning --max-messages 1";
    node.run(&consume.split(' ').collect::<Vec<_>>())
        .expect_success();
    let backup = back_up(&node);
    let name = text(&backup["name"]);
    assert_eq!(backup["behind"], json!([]));
    assert_eq!(backup["group_offsets_time_ms"], backup["time_ms"]);
    wait_until("the line of the audit log", || {
        !node.log_lines_containing("requested a backup").is_empty()
    });
    let too_long = on_node(&node, &["backup", "now", "--timeout", "2h"]);
    assert_fails(&too_long, 2, "from 1 ms to 1 hour");
    assert_fails(&on_node(&node, &["backup", "reset"]), 1, store.url());
    the_status_and_the_metrics_show(&node, &backup);
    the_status_shows_a_failed_request_until_the_store_is_back(&node, &store);
    node.stop();

    let listed = on_store(&store, &["list", "--output", "json"]).json();
    let last = items(&listed).last().expect("there is one");
    assert_eq!([&last["name"], &last["topics"]], [&json!(name), &json!(2)]);
    let table = on_store(&store, &["list"]).expect_success();
    assert!(
        table.starts_with("NAME ") && table.ends_with("complete\n"),
        "{table}"
    );
    assert_fails(
        &on_store(&store, &["verify", "yesterday"]),
        2,
        "neither `latest` nor",
    );
    assert_fails(
        &on_store(&store, &["verify", "9-9"]),
        1,
        "has no backup 000009-",
    );
    assert_fails(
        &run_chronik(&["backup", "list"]),
        2,
        "no object store is named",
    );

    let objects = dumps_show_the_objects_of_orders(&store, name);
    verification_names_the_damage(&store, name, &objects);
}

fn the_status_and_the_metrics_show(node: &Node, backup: &Value) {
    let status = storage_status(node);
    assert_eq!(status["health"], "healthy", "{status}");
    assert_eq!(status["last_complete_backup"]["name"], backup["name"]);
    assert!(status["remote_bytes"].as_u64() > Some(150_000), "{status}");
    let shown = on_node(node, &["cluster", "status"]).expect_success();
    assert!(
        shown.contains("backups: healthy, every 5m, kept for 7d"),
        "{shown}"
    );

    let metrics = node.metrics();
    assert_documented(&metrics, &["chronik_backup_", "chronik_remote_"]);
    let value = |name: &str| -> f64 {
        let mut values = metrics.lines();
        let value = values.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.expect(name).parse().expect("a number")
    };
    assert_eq!(value("chronik_remote_owner") as u64, 1);
    assert_eq!(
        json!(value("chronik_remote_log_bytes") as u64),
        status["remote_bytes"]
    );
    assert!(value("chronik_remote_transferred_bytes_total{operation=\"put\"}") > 150_000.0);
}

fn the_status_shows_a_failed_request_until_the_store_is_back(node: &Node, store: &TestStore) {
    let away = store.path().with_extension("away");
    std::fs::rename(store.path(), &away).expect("the directory is ours");
    let failed = on_node(node, &["backup", "now"]);
    let status = storage_status(node);
    std::fs::rename(&away, store.path()).expect("the directory is ours");
    assert_fails(&failed, 1, "does not exist");
    assert_eq!(status["health"], "failing", "{status}");
    assert!(status.to_string().contains("does not exist"), "{status}");
    wait_until("healthy backups", || {
        storage_status(node)["health"] == "healthy"
    });
}

#[test]
fn records_do_not_count_as_uploaded_to_the_empty_directory_of_an_unmounted_volume() {
    let store = TestStore::directory();
    let node = Node::start_with(&store.settings_with(&[("chronik.remote.object.bytes", "65536")]));
    node.create_topic("orders", 1, 1);
    back_up(&node);
    let volume = store.path().with_extension("away");
    std::fs::rename(store.path(), &volume).expect("the directory is ours");
    std::fs::create_dir(store.path()).expect("the directory is ours");
    node.produce("orders", &lines(0..100, 1000));
    let status = wait_for("an upload, or its failure", || {
        let status = storage_status(&node);
        (status["health"] != "healthy" || status["remote_bytes"].as_u64() > Some(0))
            .then_some(status)
    });
    std::fs::remove_dir_all(store.path()).expect("the directory is ours");
    std::fs::rename(&volume, store.path()).expect("the directory is ours");
    assert_eq!(status["remote_bytes"], 0, "{status}");
    assert!(status.to_string().contains("mount its volume"), "{status}");

    wait_until("healthy backups", || {
        storage_status(&node)["health"] == "healthy"
    });
    back_up(&node);
    on_store(&store, &["verify", "latest"]).expect_success();
    assert!(storage_status(&node)["remote_bytes"].as_u64() > Some(100_000));
}

/// Returns the keys of the objects, oldest first.
fn dumps_show_the_objects_of_orders(store: &TestStore, name: &str) -> Vec<String> {
    let backup = dump(store, &format!("backups/{name}"), &["--output", "json"]).json();
    let [offsets, orders] = items(&backup["partitions"]) else {
        panic!("{backup}");
    };
    assert!(offsets["end"].as_i64() > Some(0), "{offsets}");
    assert_eq!(
        [&orders["topic"], &orders["end"]],
        [&json!("orders"), &json!(150)]
    );
    let manifest = text(&orders["manifest"]);
    let shown = dump(store, manifest, &["--records"]).expect_success();
    assert!(
        shown.contains("149 at ") && shown.contains("lists object logs/"),
        "{shown}"
    );
    let object = dump(store, manifest, &["--output", "json"]).json();
    assert_eq!(object["index"]["end"], 150);
    let keys = items(&object["entries"]).iter();
    keys.map(|it| text(&it["key"]).to_owned()).collect()
}

fn verification_names_the_damage(store: &TestStore, name: &str, objects: &[String]) {
    let whole = on_store(store, &["verify", name, "--records"]).expect_success();
    assert!(whole.ends_with(": no problems\n"), "{whole}");
    let flip = |key: &str, position: usize| {
        let mut bytes = store.read(key);
        bytes[position] ^= 1;
        store.write(key, &bytes);
    };
    assert!(objects.len() >= 3, "{objects:?}");
    store.remove(&objects[0]);
    flip(&objects[1], 500);
    let problems = |flags: &[&str]| {
        let output = on_store(store, &[&["verify", "--output", "json"], flags].concat());
        assert_fails(&output, 1, "has missing or damaged objects");
        assert!(output.stderr.contains("upload again"), "{output:?}");
        let report: Value = serde_json::from_str(&output.stdout).expect("it is JSON");
        let problems = items(&report["problems"]).iter();
        problems
            .map(|it| json!([it["topic"], it["problem"], it["key"]]))
            .collect::<Vec<_>>()
    };
    let missing = json!(["orders", "missing", objects[0]]);
    let damaged = json!(["orders", "damaged", objects[1]]);
    assert_eq!(problems(&[]), std::slice::from_ref(&missing));
    assert_eq!(problems(&["--records"]), [missing, damaged]);
    assert_fails(&dump(store, &objects[1], &[]), 1, "checksum");

    let key = format!("backups/{name}");
    flip(&key, 40);
    let reason = format!("{key} is damaged: its header has a wrong checksum");
    assert_fails(&on_store(store, &["verify"]), 1, &reason);
    assert_fails(&dump(store, &key, &[]), 1, &reason);
    let listed = on_store(store, &["list"]);
    assert_fails(&listed, 1, &reason);
    assert!(listed.stdout.ends_with("unreadable\n"), "{listed:?}");
}

#[test]
fn a_node_without_a_store_says_so() {
    let node = Node::start_default();
    assert_fails(
        &on_node(&node, &["backup", "now"]),
        1,
        "set chronik.remote.url",
    );
    assert_eq!(storage_status(&node), Value::Null);
}

/// The keys that the newest backup needs; `None` if it expires meanwhile.
fn named_keys(store: &TestStore) -> Option<BTreeSet<String>> {
    let as_json = |key: &str| dump(store, key, &["--output", "json"]).json_if_success();
    let backup = as_json(store.keys("backups/").last()?)?;
    let manifests = items(&backup["partitions"]).iter();
    let manifests = manifests.filter_map(|it| Some(it["manifest"].as_str()?.to_owned()));
    let mut lists: Vec<String> = manifests.collect();
    let mut named = BTreeSet::new();
    while let Some(key) = lists.pop() {
        for entry in items(&as_json(&key)?["entries"]) {
            let key = text(&entry["key"]).to_owned();
            if entry["kind"] == "page" {
                lists.push(key);
            } else {
                named.insert(key);
            }
        }
        named.insert(key);
    }
    Some(named)
}

/// `CHRONIK_KILL_ROUNDS` sets the number of kills.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_unreferenced_object_remains_after_leader_kills_and_a_topic_deletion() {
    let store = TestStore::directory();
    let more = [
        ("chronik.backup.retention.ms", "1500"),
        ("offsets.topic.num.partitions", "1"),
    ];
    let settings = [QUICK, &more].concat();
    let mut cluster = Cluster::start(3, &store.settings_with(&settings));
    cluster[0].create_topic("doomed", 1, 1);
    cluster[0].produce("doomed", "a\n");
    let doomed = wait_for("the first upload", || store.keys("logs/").pop());
    let options = WriteLoadOptions {
        pause: Duration::from_millis(2),
        ..WriteLoadOptions::default()
    };
    let load = WriteLoad::start_with(&cluster, options).await;
    let kills = env_number("CHRONIK_KILL_ROUNDS", short_or_long(2, 20));
    let mut rng = SeededRng::new(kills);
    for round in 0..kills {
        load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
        block_in_place(|| {
            let kinds = [Victim::RaftLeader, Victim::PartitionLeader];
            let victim = kinds[round as usize % 2].choose(&cluster, &mut rng);
            // A new object is not committed yet, so the kill is likely to leave an orphan.
            let before = store.keys("logs/");
            wait_until("an upload", || {
                store.keys("logs/").iter().any(|it| !before.contains(it))
            });
            cluster[victim].kill();
            cluster[victim].start();
        });
    }
    load.stop_and_verify(&cluster).await;
    block_in_place(|| {
        a_follower_reports_an_incomplete_backup(&mut cluster);
        cluster[0]
            .run(&["topic", "delete", "doomed"])
            .expect_success();
        back_up(&cluster[0]);
        let named = wait_for("the deletion of all unreferenced objects", || {
            named_keys(&store).filter(|named| named.iter().eq(&store.keys("logs/")))
        });
        assert!(!named.contains(&doomed), "{doomed} is in {named:?}");
        // The backups of the idle cluster write no records.
        back_up(&cluster[0]);
        assert!(named.iter().eq(&store.keys("logs/")));
        for id in 0..cluster.node_count() {
            cluster[id].kill();
        }
        let verified = on_store(&store, &["verify", "--records"]).expect_success();
        println!("{kills} kills, {} objects remain; {verified}", named.len());
    });
}

/// Kills the only replica of `doomed`, and leaves it down.
fn a_follower_reports_an_incomplete_backup(cluster: &mut Cluster) {
    let victim = cluster.partition_leader(0, "doomed", 0);
    cluster[victim].kill();
    let others: Vec<usize> = (0..3).filter(|id| *id != victim).collect();
    cluster.wait_for_partitions(others[0], "doomed", "no leader", |it| it.leader.is_none());
    let controller = cluster.raft_leader(&others);
    let follower = &cluster[others[0] + others[1] - controller];
    let output = on_node(follower, &["backup", "now", "--timeout", "1s"]);
    assert_fails(&output, 1, "the backup is incomplete");
    let mut rows = output.stdout.lines();
    assert!(
        rows.any(|row| row.starts_with("doomed ") && row.ends_with("it has no leader")),
        "{output:?}"
    );
    wait_until("the status to show it", || {
        storage_status(follower)["health"] == "incomplete"
    });
    cluster[victim].start();
}

#[test]
fn a_lost_pack_and_a_damaged_object_are_noticed_and_replaced() {
    let store = TestStore::directory();
    let mut node = Node::start_with(&store.settings_with(QUICK));
    node.create_topic("large", 1, 1);
    node.create_topic("many", 100, 1);
    node.produce("large", &lines(0..1000, 1000));
    let keyed: String = (0..1000).map(|it: u32| it.to_string() + ":v\n").collect();
    node.run_with_input(&["produce", "many", "--key-separator", ":"], &keyed)
        .expect_success();
    back_up(&node);
    node.stop();
    let pack = store.keys("logs/packs/").pop().expect("there is a pack");
    let shown = dump(&store, &pack, &["--records"]).expect_success();
    assert!(shown.contains("lists object logs/packs/"), "{shown}");
    let is_large = |key: &String| store.read(key).len() > 100_000 && !key.contains("packs");
    let object = store.keys("logs/").into_iter().find(is_large);
    store.write(&object.expect("it is uploaded"), b"short");
    store.remove(&pack);

    node.start();
    wait_until("a whole backup after the damaged ones", || {
        let status = storage_status(&node);
        let damaged = items(&status["damaged_backups"]).last().map(text);
        let verified = status["last_verified_backup"]["name"].as_str();
        status["health"] == "healthy" && damaged.is_some() && verified > damaged
    });
    node.stop();
    on_store(&store, &["verify", "--records"]).expect_success();
    let restore = [("chronik.restore.backup", "latest"), ("cluster_id", "new")];
    let restored = Node::start_with(&store.settings_with(&restore));
    assert_eq!(restored.consume_all("large"), lines(0..1000, 1000));
    assert_eq!(restored.consume_all("many").lines().count(), 1000);
}
