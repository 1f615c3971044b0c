//! Data directories that are moved with two passes of `rsync -a`: one while the node runs, and one after
//! it has ended. Without `--delete`, the copy keeps the files that the node has removed in between.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};

use chronik_tests::{Cluster, Node, run_chronik, wait_until};
use tempfile::TempDir;

const KEYS: usize = 200;
const SETTINGS: [(&str, &str); 2] = [
    ("log.cleaner.backoff.ms", "100"),
    ("log.cleaner.min.cleanable.ratio", "0.01"),
];

/// Copies the files that `to` lacks. The node may remove some meanwhile.
fn add_missing_files(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            add_missing_files(&from, &to);
        } else if !to.exists() && entry.file_name() != "ballast" {
            match fs::copy(&from, &to) {
                Err(error) if error.kind() != ErrorKind::NotFound => panic!("{error}"),
                _ => {}
            }
        }
    }
}

fn segments(data_dir: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(data_dir.join("wal/t/0")).unwrap();
    let names = entries.map(|entry| PathBuf::from(entry.unwrap().file_name()));
    names
        .filter(|name| name.extension() == Some("log".as_ref()))
        .collect()
}

fn set_topic(node: &Node, setting: &str) {
    node.run(&["topic", "config", "t", "--set", setting])
        .expect_success();
}

fn produce_keys(node: &Node, keys: Range<usize>) {
    let lines: Vec<_> = keys.map(|key| format!("{key}:{key}")).collect();
    let produce = ["produce", "t", "--key-separator", ":"];
    node.run_with_input(&produce, &lines.join("\n"))
        .expect_success();
}

/// Writes half of the keys twice, into several segments, and returns the first passes. After those the
/// segments are merged, and the other keys follow them.
fn merge_segments_after_first_pass(nodes: &[&Node]) -> Vec<TempDir> {
    nodes[0].create_topic("t", 1, nodes.len() as i32);
    set_topic(nodes[0], "segment.ms=1");
    for round in 0..10 {
        produce_keys(nodes[0], round % 5 * KEYS / 10..(round % 5 + 1) * KEYS / 10);
    }
    let first_passes: Vec<_> = nodes.iter().map(|_| TempDir::new().unwrap()).collect();
    for (node, copy) in nodes.iter().zip(&first_passes) {
        wait_until("the segments", || segments(node.data_dir()).len() >= 10);
        add_missing_files(node.data_dir(), copy.path());
    }
    set_topic(nodes[0], "cleanup.policy=compact");
    for node in nodes {
        wait_until("a compaction", || segments(node.data_dir()).len() <= 3);
    }
    set_topic(nodes[0], "min.compaction.lag.ms=3600000");
    produce_keys(nodes[0], KEYS / 2..KEYS);
    first_passes
}

fn assert_has_all_keys(node: &Node) {
    let values = node.consume_all("t");
    assert_eq!(values.lines().collect::<BTreeSet<_>>().len(), KEYS);
}

#[test]
fn leftover_segments_cost_a_single_node_no_record_and_verify_names_them() {
    for is_killed in [false, true] {
        let mut node = Node::start_with(&SETTINGS);
        let first_pass = merge_segments_after_first_pass(&[&node]).remove(0);
        if is_killed {
            node.kill();
        } else {
            node.stop();
        }
        let own = segments(node.data_dir());
        add_missing_files(first_pass.path(), node.data_dir());
        let verified = run_chronik(&["verify", node.data_dir().to_str().unwrap()]);
        node.start();
        assert_has_all_keys(&node);

        let verified = verified.expect_success();
        let set_aside = fs::read_dir(node.data_dir().join("damaged/logs")).unwrap();
        assert_eq!(verified.matches("leftover").count(), set_aside.count());
        assert!(segments(first_pass.path()).difference(&own).count() > 0);
        let counted = r#"chronik_deleted_bytes_total{reason="leftover"} 0"#;
        let metrics = node.metrics();
        assert!(metrics.contains(counted.trim_end_matches('0')) && !metrics.contains(counted));
    }
}

#[test]
fn leftover_segments_cost_three_replicas_that_move_together_no_record() {
    let mut cluster = Cluster::start(3, &SETTINGS);
    let first_passes = merge_segments_after_first_pass(&cluster.nodes().collect::<Vec<_>>());
    for (id, first_pass) in first_passes.iter().enumerate() {
        cluster[id].kill();
        add_missing_files(first_pass.path(), cluster[id].data_dir());
    }
    cluster.start_all();
    cluster.wait_until_in_sync(0, "t");
    assert_has_all_keys(&cluster[0]);
}

#[test]
fn the_mark_of_an_earlier_clean_shutdown_does_not_hide_a_crash() {
    let mut node = Node::start_default();
    node.create_topic("t", 1, 1);
    node.produce("t", "a\n");
    node.stop();
    let first_pass = TempDir::new().unwrap();
    add_missing_files(node.data_dir(), first_pass.path());
    node.start();
    node.produce("t", "b\n");
    node.kill();
    add_missing_files(first_pass.path(), node.data_dir());
    node.start();
    assert_eq!(node.consume_all("t"), "a\nb\n");
    assert_eq!(
        node.log_lines_containing("does not count as clean").len(),
        1
    );
}
