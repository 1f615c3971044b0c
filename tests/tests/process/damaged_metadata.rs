//! A node's metadata and small files are damaged by hand. In a cluster it heals itself.

use std::fs;
use std::path::{Path, PathBuf};

use chronik_tests::command::ANY_PORTS;
use chronik_tests::{Cluster, Node, run_chronik, wait_until};

const TOPIC: &str = "t";
const LOG: &str = "wal/__meta/00000000000000000000.log";

fn start_cluster() -> Cluster {
    let cluster = Cluster::start(3, &[]);
    cluster[0].create_topic(TOPIC, 1, 3);
    cluster[0].produce(TOPIC, "a\n");
    cluster.wait_until_in_sync(0, TOPIC);
    cluster
}

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

fn flip_last_bit(path: &Path) {
    edit(path, |bytes| *bytes.last_mut().unwrap() ^= 1);
}

fn snapshot(data_dir: &Path) -> PathBuf {
    let entries = fs::read_dir(data_dir.join("wal/__meta")).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let snapshots = paths.filter(|path| path.extension().is_some_and(|it| it == "snapshot"));
    snapshots.max().unwrap()
}

fn assert_healed(node: &Node) {
    wait_until("the node's report", || {
        !node
            .log_lines_containing("got the lost metadata back")
            .is_empty()
    });
}

#[test]
fn each_node_in_turn_heals_its_metadata_and_keeps_its_identity() {
    let mut cluster = start_cluster();
    let faults: [fn(&Path); 4] = [
        |dir| flip_last_bit(&dir.join(LOG)),
        |dir| flip_last_bit(&snapshot(dir)),
        |dir| fs::remove_dir_all(dir.join("wal/__meta")).unwrap(),
        |dir| {
            fs::write(dir.join(LOG), "").unwrap();
            fs::remove_file(dir.join("node.json")).unwrap();
            fs::write(dir.join("clean-shutdown"), [0; 4]).unwrap();
        },
    ];
    let directory_id = |dir: &Path| {
        let identity = fs::read(dir.join("node.json")).unwrap();
        serde_json::from_slice::<serde_json::Value>(&identity).unwrap()["directory_id"].clone()
    };
    for (round, fault) in faults.into_iter().enumerate() {
        let node = &mut cluster[round % 3];
        if round % 2 == 0 {
            node.kill();
        } else {
            node.stop();
        }
        let id = directory_id(node.data_dir());
        fault(node.data_dir());
        node.start();
        assert_healed(node);
        assert_eq!(directory_id(node.data_dir()), id);
        cluster.wait_until_in_sync(round % 3, TOPIC);
    }
    assert!(cluster[0].data_dir().join("damaged/__meta/2").exists());
    assert_eq!(cluster[0].consume_all(TOPIC), "a\n");
    cluster.stop_and_compare_replicas(TOPIC);
}

#[test]
fn a_node_with_an_older_log_waits_for_the_others_and_keeps_its_only_replicas() {
    let mut cluster = start_cluster();
    let log = cluster[0].data_dir().join(LOG);
    let older = fs::read(&log).unwrap();
    cluster[0].create_topic("single", 3, 1);
    cluster[0].produce("single", "b\n");
    for id in 0..3 {
        cluster[id].kill();
    }
    fs::write(&log, &older).unwrap();
    cluster[0].spawn();
    cluster[1].spawn();
    wait_until("the reason", || {
        let lines = cluster[0].log_lines_containing("a majority of the voters without it");
        !lines.is_empty()
    });
    assert_eq!(fs::read(&log).unwrap(), older);
    cluster[2].start();
    cluster[1].wait_until_ready();
    cluster[0].wait_until_ready();
    assert_healed(&cluster[0]);
    cluster.wait_until_in_sync(0, "single");
    assert_eq!(cluster[0].consume_all("single"), "b\n");
}

#[test]
fn a_standalone_node_refuses_an_older_log_until_it_is_told_to_accept_it() {
    let mut node = Node::start_default();
    let log = node.data_dir().join(LOG);
    let older = fs::read(&log).unwrap();
    node.create_topic(TOPIC, 1, 1);
    node.kill();
    fs::write(&log, older).unwrap();
    let start = ["start", "--data-dir", node.data_dir().to_str().unwrap()];
    let refused = run_chronik(&[&start[..], &ANY_PORTS].concat());
    assert!(
        refused.code == 2 && refused.stderr.contains("metadata-end (delete that file"),
        "{refused:?}"
    );
    assert!(!node.data_dir().join("damaged").exists());
    fs::remove_file(node.data_dir().join("metadata-end")).unwrap();
    node.start();
}

#[test]
fn new_producers_lose_nothing_after_older_metadata_is_accepted() {
    let mut node = Node::start_default();
    node.create_topic(TOPIC, 1, 1);
    node.produce(TOPIC, "first\n");
    node.kill();
    let log = node.data_dir().join(LOG);
    let older = fs::read(&log).unwrap();
    node.start();
    node.produce(TOPIC, "before\n");
    node.kill();
    fs::write(&log, older).unwrap();
    fs::remove_file(node.data_dir().join("metadata-end")).unwrap();
    node.start();
    node.produce(TOPIC, "after\n");
    assert_eq!(node.consume_all(TOPIC), "first\nbefore\nafter\n");
}

#[test]
fn the_scrub_command_finds_and_repairs_damaged_metadata() {
    let mut node = Node::start_default();
    node.create_topic(TOPIC, 1, 1);
    node.produce(TOPIC, "a\n");
    flip_last_bit(&snapshot(node.data_dir()));
    let scrubbed = run_chronik(&["cluster", "scrub", "--admin", &node.grpc_address()]);
    let printed = scrubbed.expect_success();
    assert!(printed.contains("found and repaired 1"), "{printed}");
    node.kill();
    node.start();
    assert_eq!(node.consume_all(TOPIC), "a\n");
}

#[test]
fn copies_that_were_made_of_one_node_after_the_other_start_with_all_their_records() {
    let mut cluster = start_cluster();
    let copy_of = |node: &Node| node.data_dir().with_extension("copy");
    for id in 0..3 {
        cluster[id].produce(TOPIC, &format!("{id}\n"));
        cluster[id].stop();
        let mut copy = std::process::Command::new("cp");
        copy.arg("-a").arg(cluster[id].data_dir());
        assert!(copy.arg(copy_of(&cluster[id])).status().unwrap().success());
        cluster[id].start();
        cluster.wait_until_in_sync(id, TOPIC);
    }
    for id in 0..3 {
        cluster[id].kill();
        fs::remove_dir_all(cluster[id].data_dir()).unwrap();
        fs::rename(copy_of(&cluster[id]), cluster[id].data_dir()).unwrap();
    }
    cluster.start_all();
    assert_eq!(cluster.raft_leader(&[0, 1, 2]), 2);
    cluster.wait_until_in_sync(2, TOPIC);
    assert_eq!(cluster[2].consume_all(TOPIC), "a\n0\n1\n2\n");
}
