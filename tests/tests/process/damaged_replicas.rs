//! One of three replicas is damaged. No record is lost, and the replicas become the same again.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use chronik_tests::clients::create_transactional_producer;
use chronik_tests::object_store::TestStore;
use chronik_tests::{Cluster, Node, WAIT_TIMEOUT, run_chronik, wait_until};
use rdkafka::producer::{FutureRecord, Producer as _};

/// A segment has ten such records.
const VALUE_BYTES: usize = 100_000;
const SMALL_SEGMENTS: (&str, &str) = ("log.segment.bytes", "1048576");

fn line(number: usize) -> String {
    format!("{number:02}{}\n", "x".repeat(VALUE_BYTES))
}

/// Each record is in a batch of its own.
fn produce(node: &Node, numbers: std::ops::Range<usize>) {
    for number in numbers {
        node.produce("t", &line(number));
    }
}

fn assert_has_all_records(node: &Node) {
    let consumed = node.consume_all("t");
    let numbers: Vec<_> = consumed.lines().map(|line| &line[..2]).collect();
    assert!(
        consumed == (0..30).map(line).collect::<String>(),
        "{numbers:?}"
    );
}

fn start(settings: &[(&str, &str)]) -> Cluster {
    let cluster = Cluster::start(3, &[&[SMALL_SEGMENTS], settings].concat());
    cluster[0].create_topic("t", 1, 3);
    cluster.wait_until_in_sync(0, "t");
    cluster
}

/// Stops the leader last, so that it is the only member of the ISR. Returns it.
fn stop_all(cluster: &mut Cluster) -> usize {
    let leader = cluster.partition_leader(0, "t", 0);
    for id in (0..3).filter(|id| *id != leader).chain([leader]) {
        cluster[id].stop();
    }
    leader
}

fn partition_dir(node: &Node) -> PathBuf {
    node.data_dir().join("wal/t/0")
}

fn segment(node: &Node, base: usize) -> PathBuf {
    partition_dir(node).join(format!("{base:020}.log"))
}

/// Flips bits of one byte of the batch at an offset.
fn flip(node: &Node, offset: usize, byte: usize, bits: u8) {
    let path = segment(node, offset - offset % 10);
    let bytes = fs::read(&path).unwrap();
    let position = bytes.len() / 10 * (offset % 10) + byte;
    let file = OpenOptions::new().write(true).open(&path).unwrap();
    file.write_all_at(&[bytes[position] ^ bits], position as u64)
        .unwrap();
}

fn assert_heals(mut cluster: Cluster, damaged: usize) {
    cluster.start_all();
    assert_has_all_records(&cluster[damaged]);
    wait_until("the same segments on all nodes", || {
        [0, 10, 20].iter().all(|base| {
            let files: Vec<_> = cluster
                .nodes()
                .map(|it| fs::read(segment(it, *base)).ok())
                .collect();
            files.iter().all(|file| file.is_some() && *file == files[0])
        })
    });
    cluster.wait_until_in_sync(damaged, "t");
    assert_has_all_records(&cluster[damaged]);
    cluster.stop_and_compare_replicas("t");
}

fn assert_survives_on_the_last_leader(damage: impl Fn(&Node)) {
    for min_insync in ["1", "2"] {
        let mut cluster = start(&[("min.insync.replicas", min_insync)]);
        produce(&cluster[0], 0..30);
        let leader = stop_all(&mut cluster);
        damage(&cluster[leader]);
        // The follower that stopped last may be eligible too. If it led, nothing would read the damage.
        let early = [leader, usize::from(leader == 0)];
        for id in early {
            cluster[id].spawn();
        }
        for id in early {
            cluster[id].wait_until_ready();
        }
        assert_heals(cluster, leader);
    }
}

#[test]
fn the_last_leader_has_a_segment_that_is_cut_short() {
    assert_survives_on_the_last_leader(|node| {
        let file = OpenOptions::new()
            .write(true)
            .open(segment(node, 20))
            .unwrap();
        file.set_len(file.metadata().unwrap().len() / 2).unwrap();
    });
}

#[test]
fn the_last_leader_has_lost_the_directory_of_its_replica() {
    assert_survives_on_the_last_leader(|node| fs::remove_dir_all(partition_dir(node)).unwrap());
}

#[test]
fn the_last_leader_has_lost_its_first_segment() {
    assert_survives_on_the_last_leader(|node| fs::remove_file(segment(node, 0)).unwrap());
}

#[test]
fn the_last_leader_has_lost_a_segment_in_the_middle() {
    assert_survives_on_the_last_leader(|node| fs::remove_file(segment(node, 10)).unwrap());
}

#[test]
fn the_last_leader_has_a_flipped_bit_in_a_base_offset() {
    assert_survives_on_the_last_leader(|node| flip(node, 9, 7, 0x10));
}

#[test]
fn the_last_leader_has_a_flipped_bit_in_a_value() {
    assert_survives_on_the_last_leader(|node| flip(node, 15, 500, 1));
}

pub(crate) fn copy_dir(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").arg(from).arg(to).status();
    assert!(copied.unwrap().success());
}

#[test]
fn the_last_leader_has_an_old_copy_of_its_data_directory() {
    let mut cluster = start(&[]);
    produce(&cluster[0], 0..15);
    stop_all(&mut cluster);
    // More than one replica may be eligible, so another one may lead after the start.
    let backup = tempfile::tempdir().unwrap();
    let copy = |id: usize| backup.path().join(id.to_string());
    for (id, node) in cluster.nodes().enumerate() {
        copy_dir(node.data_dir(), &copy(id));
    }
    cluster.start_all();
    cluster.wait_until_in_sync(0, "t");
    produce(&cluster[0], 15..30);
    let leader = stop_all(&mut cluster);
    fs::remove_dir_all(cluster[leader].data_dir()).unwrap();
    copy_dir(&copy(leader), cluster[leader].data_dir());
    assert_heals(cluster, leader);
}

#[test]
fn the_scrubber_finds_what_nobody_reads_on_all_three_nodes() {
    let mut cluster = start(&[("chronik.scrub.interval.ms", "1000")]);
    produce(&cluster[0], 0..30);
    stop_all(&mut cluster);
    let intact = fs::read(segment(&cluster[0], 10)).unwrap();
    for (id, node) in cluster.nodes().enumerate() {
        flip(node, 12 + id, 500, 1);
    }
    cluster.start_all();
    wait_until("the repairs", || {
        (cluster.nodes()).all(|node| fs::read(segment(node, 10)).is_ok_and(|it| it == intact))
    });
    assert_heals(cluster, 0);
}

#[test]
fn a_single_node_is_repaired_from_its_backup() {
    let store = TestStore::directory();
    let mut node = Node::start_with(&store.settings_with(&[SMALL_SEGMENTS]));
    node.create_topic("t", 1, 1);
    produce(&node, 0..30);
    run_chronik(&["backup", "now", "--admin", &node.grpc_address()]).expect_success();
    node.stop();
    fs::remove_file(segment(&node, 10)).unwrap();
    flip(&node, 25, 500, 1);
    node.start();
    assert_has_all_records(&node);
}

#[test]
fn an_accepted_loss_spares_what_the_backup_has() {
    let store = TestStore::directory();
    let settings = [SMALL_SEGMENTS, ("chronik.backup.interval.ms", "3600000")];
    let mut node = Node::start_with(&store.settings_with(&settings));
    node.create_topic("t", 1, 1);
    produce(&node, 0..15);
    run_chronik(&["backup", "now", "--admin", &node.grpc_address()]).expect_success();
    produce(&node, 15..17);
    node.kill();
    node.start();
    node.stop();
    fs::remove_file(segment(&node, 10)).unwrap();
    node.start();
    wait_until("the verdict", || node.metrics().contains("no_intact_copy"));
    let admin = node.grpc_address();
    run_chronik(&["cluster", "accept-loss", "t:0", "--yes", "--admin", &admin]).expect_success();
    wait_until("the repair", || {
        !node.metrics().contains("chronik_replica_damage{")
    });
    assert!(node.consume_all("t") == (0..15).map(line).collect::<String>());
}

#[test]
fn aborted_records_stay_aborted_in_a_repair_from_the_backup() {
    let store = TestStore::directory();
    let settings = [("transaction.state.log.num.partitions", "1")];
    let mut node = Node::start_with(&store.settings_with(&settings));
    node.create_topic("t", 1, 1);
    let producer = create_transactional_producer(&node, "app");
    producer.begin_transaction().unwrap();
    let record = FutureRecord::<str, str>::to("t").payload("aborted");
    drop(producer.send_result(record).unwrap());
    producer.flush(WAIT_TIMEOUT).unwrap();
    producer.abort_transaction(WAIT_TIMEOUT).unwrap();
    node.produce("t", "a\n");
    let committed = |node: &Node| {
        let flags = ["--read-committed", "--from-beginning", "--exit-at-end"];
        node.run(&[&["consume", "t"][..], &flags].concat())
            .expect_success()
    };
    wait_until("the marker", || committed(&node) == "a\n");
    run_chronik(&["backup", "now", "--admin", &node.grpc_address()]).expect_success();
    node.stop();
    fs::remove_dir_all(partition_dir(&node)).unwrap();
    node.start();
    assert_eq!(committed(&node), "a\n");
}

#[test]
fn a_snapshot_of_a_running_node_is_known_as_an_old_copy() {
    let mut cluster = start(&[]);
    produce(&cluster[0], 0..15);
    let backup = tempfile::tempdir().unwrap();
    let (copy, data_dir) = (backup.path().join("copy"), cluster[0].data_dir().to_owned());
    cluster[0].kill();
    copy_dir(&data_dir, &copy);
    cluster[0].start();
    produce(&cluster[0], 15..30);
    stop_all(&mut cluster);
    fs::remove_dir_all(&data_dir).unwrap();
    copy_dir(&copy, &data_dir);
    cluster.start_all();
    let warnings = cluster[0].log_lines_containing("the data directory is an old copy");
    assert_eq!(warnings.len(), 1);
    assert_heals(cluster, 0);
}
