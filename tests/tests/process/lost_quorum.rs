//! Most voters are gone for good, and the steps of `docs/operate/failures.md` bring the cluster back.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use chronik_tests::clients::create_transactional_producer;
use chronik_tests::object_store::TestStore;
use chronik_tests::{
    Cluster, CommandOutput, Node, Release, WAIT_TIMEOUT, run_chronik, test_releases_since,
    wait_for, wait_until,
};
use rdkafka::producer::{FutureProducer, FutureRecord, Producer as _};
use serde_json::json;

use crate::default_replication::assert_too_few_replicas;

const TOPIC: &str = "t";
const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "2"),
    ("transaction.state.log.num.partitions", "2"),
    ("chronik.backup.interval.ms", "500"),
];

fn recover_quorum(node: &Node, flags: &[&str]) -> CommandOutput {
    let dir = node.data_dir().to_str().unwrap();
    run_chronik(&[&["recover-quorum", dir], flags].concat())
}

/// Lets the survivor take writes before the replacements are there.
fn accept_one_copy(node: &Node) {
    node.run(&["topic", "config", TOPIC, "--set", "min.insync.replicas=1"])
        .expect_success();
}

fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    found
}

fn has_record(node: &Node, value: &str) -> bool {
    let segment = format!("wal/{TOPIC}/0/{:020}.log", 0);
    let bytes = fs::read(node.data_dir().join(segment)).unwrap();
    bytes.windows(value.len()).any(|it| it == value.as_bytes())
}

/// Where a node's data directory is while the node has another one.
fn shelf(node: &Node) -> PathBuf {
    node.data_dir().with_extension("old")
}

fn commit_transaction(producer: &FutureProducer, value: &str) {
    producer.begin_transaction().unwrap();
    let record = FutureRecord::<(), _>::to(TOPIC).payload(value);
    drop(producer.send_result(record).unwrap());
    producer.commit_transaction(WAIT_TIMEOUT).unwrap();
}

fn consume_in_group(node: &Node) -> String {
    let consume = ["consume", TOPIC, "--group", "g", "--from-beginning"];
    node.run(&[&consume[..], &["--exit-at-end"]].concat())
        .expect_success()
}

fn wait_for_voters(cluster: &Cluster, asked: usize, count: usize) {
    let admin = cluster[asked].grpc_address();
    wait_until("the voters", || {
        let listed = run_chronik(&["cluster", "voters", "--admin", &admin]);
        let is_voter =
            |line: &&str| matches!(line.split_whitespace().nth(1), Some("leader" | "voter"));
        listed.stdout.lines().filter(is_voter).count() == count
    });
}

/// Returns the exit code.
fn wait_for_exclusion(node: &mut Node) -> Option<i32> {
    let (status, log) = wait_for("the lost voter to stop", || node.take_exit());
    let log = log.join("\n");
    assert!(log.contains("recovered without this node"), "{log}");
    status.code()
}

/// Creates a topic of one partition that commits only with all these replicas.
fn create_topic_on(cluster: &Cluster, topic: &str, replicas: &[usize]) {
    let factor = format!("--replication-factor={}", replicas.len());
    let minimum = format!("--config=min.insync.replicas={}", replicas.len());
    cluster[0]
        .run(&[
            "topic",
            "create",
            topic,
            "--partitions=1",
            &factor,
            &minimum,
        ])
        .expect_success();
    cluster.start_reassignment(&[(topic, 0, replicas)]);
    cluster.wait_for_partitions(0, topic, "the replicas", |it| {
        it.replicas == replicas && it.in_sync.len() == replicas.len()
    });
}

#[test]
fn the_survivor_of_three_serves_all_its_records_and_the_cluster_grows_again() {
    let mut cluster = Cluster::start(3, SETTINGS);
    create_topic_on(&cluster, TOPIC, &[0, 1, 2]);
    create_topic_on(&cluster, "gone", &[1]);
    cluster[0].produce(TOPIC, "read\n");
    assert_eq!(consume_in_group(&cluster[0]), "read\n");
    commit_transaction(&create_transactional_producer(&cluster, "x"), "before");
    cluster.administer(&["elect"]);
    cluster.wait_for_partitions(2, TOPIC, "the leader", |it| it.leader == Some(0));
    for topic in ["__consumer_offsets", "__transaction_state"] {
        cluster.wait_until_in_sync(2, topic);
    }
    // Nothing is committed without node 1.
    cluster[1].kill();
    let produce = ["produce", TOPIC, "--acks", "1"];
    let produced = cluster[0].run_with_input(&produce, "uncommitted\n");
    produced.expect_success();
    wait_until("the copy", || has_record(&cluster[2], "uncommitted"));
    cluster[0].kill();

    let in_use = recover_quorum(&cluster[2], &["--yes"]);
    assert!(
        in_use.code == 2 && in_use.stderr.contains("stop its node"),
        "{in_use:?}"
    );
    cluster[2].kill();
    let meta = cluster[2].data_dir().join("wal/__meta");
    let before = files(&meta);
    let plan = recover_quorum(&cluster[2], &["--dry-run", "--output", "json"]).json();
    assert_eq!(plan["lost_nodes"], json!([0, 1]));
    let gone = json!({ "topic": "gone", "partition": 0, "risk": "no_replica", "leader": null });
    assert_eq!(plan["partitions_at_risk"], json!([gone]));
    let unconfirmed = recover_quorum(&cluster[2], &[]);
    assert!(
        unconfirmed.code == 2 && unconfirmed.stderr.contains("--yes"),
        "{unconfirmed:?}"
    );
    assert!(files(&meta) == before);
    println!(
        "{}",
        recover_quorum(&cluster[2], &["--yes"]).expect_success()
    );
    let repeated = recover_quorum(&cluster[2], &["--yes"]).expect_success();
    assert!(repeated.contains("already"), "{repeated}");

    cluster[2].start();
    assert_eq!(consume_in_group(&cluster[2]), "before\nuncommitted\n");
    assert_too_few_replicas(&cluster[2], TOPIC);
    accept_one_copy(&cluster[2]);
    commit_transaction(&create_transactional_producer(&cluster[2], "x"), "after");
    let all = "read\nbefore\nuncommitted\nafter\n";
    assert_eq!(cluster[2].consume_all(TOPIC), all);

    // One lost voter comes back, and then both.
    cluster[0].spawn();
    assert_eq!(wait_for_exclusion(&mut cluster[0]), Some(1));
    let kept = files(&cluster[0].data_dir().join("wal").join(TOPIC));
    cluster[0].spawn();
    cluster[1].spawn();
    assert_eq!(wait_for_exclusion(&mut cluster[0]), Some(2));
    wait_for_exclusion(&mut cluster[1]);
    assert!(files(&cluster[0].data_dir().join("wal").join(TOPIC)) == kept);
    assert!(has_record(&cluster[0], "uncommitted"));

    // They keep their settings, in which node 0 is the one that forms the cluster.
    for id in [0, 1] {
        fs::rename(cluster[id].data_dir(), shelf(&cluster[id])).unwrap();
    }
    cluster.start_all();
    wait_for_voters(&cluster, 0, 3);
    let partitions = cluster.wait_until_in_sync(0, TOPIC);
    assert_eq!(partitions[0].replicas, [0, 1, 2]);
    cluster.wait_until_in_sync(0, "__consumer_offsets");
    cluster[2].stop();
    assert_eq!(consume_in_group(&cluster[0]), "after\n");
    assert_eq!(cluster[0].consume_all(TOPIC), all);
    cluster[2].start();
    cluster.stop_and_compare_replicas(TOPIC);
}

#[test]
fn a_learner_comes_along_and_keeps_what_the_recovered_metadata_does_not_know() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.add_node(&[]);
    create_topic_on(&cluster, TOPIC, &[3, 0]);
    create_topic_on(&cluster, "moved", &[0]);
    cluster[0].produce(TOPIC, "on the learner\n");
    cluster[0].produce("moved", "last copy\n");
    cluster.wait_for_partitions(2, "moved", "the topic", |it| it.replicas == [0]);
    cluster[2].stop();
    cluster.start_reassignment(&[("moved", 0, &[3])]);
    cluster.wait_for_partitions(3, "moved", "the move", |it| it.replicas == [3]);
    cluster[0].kill();
    cluster[1].kill();

    let printed = recover_quorum(&cluster[2], &["--yes"]).expect_success();
    assert!(
        printed.contains("offline until node 3 is back"),
        "{printed}"
    );
    cluster[2].start();
    let (_, log) = wait_for("the learner to stop", || cluster[3].take_exit());
    assert!(log.join("\n").contains("start this node again"), "{log:?}");
    cluster[3].start();
    assert_eq!(cluster[2].consume_all(TOPIC), "on the learner\n");
    let stray = files(&cluster[3].data_dir().join("stray/moved"));
    let has_it = |bytes: &Vec<u8>| bytes.windows(9).any(|it| it == b"last copy");
    assert!(stray.values().any(has_it));

    // The ids of the lost nodes are retired instead of reused.
    cluster[2]
        .run(&["topic", "delete", "moved"])
        .expect_success();
    for id in ["0", "1"] {
        cluster.administer(&["drain", id]).expect_success();
        cluster.administer(&["remove", id]).expect_success();
    }
    let partitions = cluster.wait_until_in_sync(2, TOPIC);
    assert_eq!(partitions[0].replicas, [3, 2]);
}

/// The lost voters come back while the survivor is down, and serve clients as a cluster of their own.
fn lost_voters_run_on_their_own(binary: Option<&Path>) {
    let store = TestStore::directory();
    let settings = store.settings_with(SETTINGS);
    let mut cluster = Cluster::build(3, |_, node| node.set_all(&settings));
    for id in 0..3 {
        cluster[id].change_binary(binary.map(Path::to_owned));
    }
    cluster.start_all();
    cluster[0].create_topic(TOPIC, 1, 3);
    cluster[0].produce(TOPIC, "before\n");
    cluster.wait_until_in_sync(2, TOPIC);
    wait_until("an upload", || !store.keys("logs/").is_empty());
    for id in 0..3 {
        cluster[id].kill();
    }
    cluster[2].change_binary(None);
    recover_quorum(&cluster[2], &["--yes"]).expect_success();
    cluster[2].start();
    accept_one_copy(&cluster[2]);
    cluster[2].produce(TOPIC, "recovered\n");
    wait_until("a backup", || !store.keys("backups/000002").is_empty());
    cluster[2].stop();

    let objects = store.keys("");
    cluster[0].spawn();
    cluster[1].start();
    cluster[0].wait_until_ready();
    cluster[0].produce(TOPIC, "astray\nfar astray\n");
    for id in [0, 1] {
        wait_until("the loss of the store", || {
            let lines = cluster[id].log_lines_containing("has taken it over");
            !lines.is_empty()
        });
    }
    assert_eq!(store.keys(""), objects);

    cluster[2].start();
    for id in [0, 1] {
        if binary.is_some() {
            wait_until("the refusal", || {
                let lines = cluster[id].log_lines_containing("recovered without node");
                !lines.is_empty()
            });
        } else {
            wait_for_exclusion(&mut cluster[id]);
        }
    }
    cluster[2].produce(TOPIC, "after\n");
    assert_eq!(cluster[2].consume_all(TOPIC), "before\nrecovered\nafter\n");
    let admin = cluster[2].grpc_address();
    run_chronik(&["backup", "now", "--admin", &admin]).expect_success();
    let flags = store.flags();
    let flags: Vec<_> = flags.iter().map(String::as_str).collect();
    run_chronik(&[&["backup", "verify"], &flags[..]].concat()).expect_success();
}

#[test]
fn lost_voters_with_a_leader_of_their_own_harm_neither_the_survivor_nor_its_backups() {
    lost_voters_run_on_their_own(None);
}

test_releases_since!(
    V0_3Preview,
    lost_voters_of_a_release_harm_neither_the_survivor_nor_its_backups
);
fn lost_voters_of_a_release_harm_neither_the_survivor_nor_its_backups(_: Release, earlier: &Path) {
    lost_voters_run_on_their_own(Some(earlier));
}
