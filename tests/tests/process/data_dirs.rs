//! Nodes with several data directories: placement, moves, and disks that fail, hang or are replaced.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use chronik_tests::raw_connection::{RawConnection, encode_string};
use chronik_tests::volume::Volume;
use chronik_tests::write_load::{
    ACKS_BETWEEN_FAULTS, ACKS_PER_PARTITION, PARTITIONS, TOPIC, WriteLoad, WriteLoadOptions,
};
use chronik_tests::{
    Cluster, NO_REBALANCE_DELAY, Node, NodeBuilder, env_number, wait_for, wait_until,
};
use tempfile::TempDir;

const ALTER_REPLICA_LOG_DIRS: i16 = 34;
const DESCRIBE_LOG_DIRS: i16 = 35;
const INCREMENTAL_ALTER_CONFIGS: i16 = 44;
const KAFKA_STORAGE_ERROR: i16 = 56;
const LOG_DIR_NOT_FOUND: i16 = 57;
const OFFLINE_COUNT: &str = "\nkafka_log_logmanager_offlinelogdirectorycount";
const ONE: [u8; 4] = 1_i32.to_be_bytes();

fn with_dirs(node: NodeBuilder, dirs: &[PathBuf]) -> NodeBuilder {
    node.data_dir(&dirs[0])
        .set("log.dirs", &list(dirs))
        .set_all(&[NO_REBALANCE_DELAY, ("offsets.topic.num.partitions", "1")])
}

fn list(dirs: &[PathBuf]) -> String {
    let dirs: Vec<_> = dirs.iter().map(|dir| dir.to_string_lossy()).collect();
    dirs.join(",")
}

fn two_dirs(root: &TempDir, node: usize) -> [PathBuf; 2] {
    ["a", "b"].map(|name| root.path().join(format!("{node}{name}")))
}

/// A directory in `DescribeLogDirs`, with the partitions of the load's topic.
#[derive(Debug, Default)]
struct Described {
    error: i16,
    current: Vec<i32>,
    future: Vec<i32>,
}

fn read_string(bytes: &mut Bytes) -> String {
    let length = bytes.get_u16().into();
    String::from_utf8(bytes.split_to(length).to_vec()).expect("UTF-8")
}

fn describe(node: &Node, dir: &Path) -> Described {
    let all_topics = (-1_i32).to_be_bytes();
    let mut response =
        Bytes::from(RawConnection::open(node).request(DESCRIBE_LOG_DIRS, 1, &all_topics));
    response.advance(4);
    for _ in 0..response.get_i32() {
        let mut described = Described {
            error: response.get_i16(),
            ..Described::default()
        };
        let path = read_string(&mut response);
        for _ in 0..response.get_i32() {
            let topic = read_string(&mut response);
            for _ in 0..response.get_i32() {
                let partition = response.get_i32();
                response.advance(16);
                match (topic == TOPIC, response.get_u8()) {
                    (false, _) => {}
                    (true, 0) => described.current.push(partition),
                    (true, _) => described.future.push(partition),
                }
            }
        }
        if Path::new(&path) == dir {
            return described;
        }
    }
    panic!("{} is not described", dir.display());
}

/// Asks for a partition of the load's topic to be moved. Returns the error code.
fn request_move(node: &Node, partition: i32, dir: &Path) -> i16 {
    let (dir, topic) = (encode_string(&dir.to_string_lossy()), encode_string(TOPIC));
    let request = [&ONE[..], &dir, &ONE, &topic, &ONE, &partition.to_be_bytes()].concat();
    let response = RawConnection::open(node).request(ALTER_REPLICA_LOG_DIRS, 1, &request);
    (&response[response.len() - 2..]).get_i16()
}

fn request_moves(node: &Node, dir: &Path) {
    for partition in 0..PARTITIONS {
        assert_eq!(request_move(node, partition, dir), 0);
    }
}

fn move_all(node: &Node, dir: &Path) {
    request_moves(node, dir);
    wait_until("the moves to end", || {
        describe(node, dir).current.len() == PARTITIONS as usize
    });
}

fn throttle_moves(node: &Node, bytes_per_second: u64) {
    let name = encode_string("replica.alter.log.dirs.io.max.bytes.per.second");
    let (broker, value) = (
        encode_string("0"),
        encode_string(&bytes_per_second.to_string()),
    );
    let request = [&ONE[..], &[4], &broker, &ONE, &name, &[0], &value, &[0]].concat();
    let response = RawConnection::open(node).request(INCREMENTAL_ALTER_CONFIGS, 0, &request);
    assert_eq!(response[8..10], [0, 0]);
}

async fn load_on_one_node(node: &Node) -> WriteLoad {
    let options = WriteLoadOptions {
        replication_factor: 1,
        ..WriteLoadOptions::default()
    };
    let load = WriteLoad::start_with(node, options).await;
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    load
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_are_spread_and_move_under_load_and_kills() {
    let root = TempDir::new().unwrap();
    let dirs = two_dirs(&root, 0);
    let mut node = with_dirs(NodeBuilder::default(), &dirs).start();
    let load = load_on_one_node(&node).await;
    assert_eq!(
        dirs.each_ref()
            .map(|dir| describe(&node, dir).current.len()),
        [2, 2]
    );
    assert_eq!(request_move(&node, 0, root.path()), LOG_DIR_NOT_FOUND);

    throttle_moves(&node, 1);
    request_moves(&node, &dirs[1]);
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    assert_eq!(
        describe(&node, &dirs[1]).future,
        describe(&node, &dirs[0]).current
    );
    assert_eq!(describe(&node, &dirs[1]).future.len(), 2);
    throttle_moves(&node, 1 << 40);
    move_all(&node, &dirs[1]);

    for round in 0..env_number("CHRONIK_KILL_ROUNDS", 3) as usize {
        request_moves(&node, &dirs[round % 2]);
        load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
        node.kill();
        node.start();
    }
    move_all(&node, &dirs[1]);
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    assert_eq!(load.stop_and_verify(&node).await, 0);
}

#[test]
fn the_only_replica_waits_for_its_directory_and_is_never_replaced_silently() {
    let root = TempDir::new().unwrap();
    let (dirs, away) = (two_dirs(&root, 0), root.path().join("away"));
    let mut node = with_dirs(NodeBuilder::default(), &dirs).start();
    node.create_topic(TOPIC, 1, 1);
    node.produce(TOPIC, "kept\n");
    assert_eq!(request_move(&node, 0, &dirs[1]), 0);
    wait_until("the move", || describe(&node, &dirs[1]).current == [0]);
    node.produce(TOPIC, "also kept\n");
    let has_leader = |node: &Node| {
        let topic = node.run(&["topic", "describe", TOPIC, "--output", "json"]);
        topic.json()["partitions"][0]["leader"] == 0
    };

    node.stop();
    let identity = std::fs::read_to_string(dirs[0].join("node.json")).unwrap();
    assert!(
        identity.contains("\"format_version\": 7"),
        "older releases refuse it"
    );
    std::fs::rename(&dirs[1], &away).unwrap();
    node.start();
    assert_eq!(describe(&node, &dirs[1]).error, KAFKA_STORAGE_ERROR);
    assert!(!has_leader(&node) && describe(&node, &dirs[0]).current.is_empty());

    node.stop();
    node.change_setting("log.dirs", &list(&dirs[..1]));
    node.start();
    assert!(!has_leader(&node) && describe(&node, &dirs[0]).current.is_empty());

    node.stop();
    node.change_setting("log.dirs", &list(&[dirs[0].clone(), away]));
    node.start();
    assert_eq!(node.consume_all(TOPIC), "kept\nalso kept\n");

    node.stop();
    node.change_setting("log.dirs", &list(&dirs[..1]));
    node.start();
    let (admin, partition) = (node.grpc_address(), format!("{TOPIC}:0"));
    chronik_tests::run_chronik(&[
        "cluster",
        "elect",
        "--unclean",
        &partition,
        "--admin",
        &admin,
    ])
    .expect_success();
    node.produce(TOPIC, "new\n");
    assert_eq!(node.consume_all(TOPIC), "new\n");
}

/// Three nodes under load. Node 0 has these directories, and its replicas are in the second.
async fn start_cluster(dirs: &[PathBuf]) -> (Cluster, WriteLoad) {
    let mut cluster = Cluster::build(3, |id, node| {
        // Longer than any wait of a test, so that no follower leaves an ISR by its lag.
        let node = node.set("replica.lag.time.max.ms", "300000");
        if id == 0 {
            with_dirs(node, dirs)
        } else {
            node.set("offsets.topic.num.partitions", "1")
        }
    });
    cluster.start_all();
    let options = WriteLoadOptions {
        pause: Duration::from_millis(2),
        ..WriteLoadOptions::default()
    };
    let load = WriteLoad::start_with(&cluster, options).await;
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    move_all(&cluster[0], &dirs[1]);
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    (cluster, load)
}

/// Waits until the others have taken over from the second directory of node 0, which keeps serving.
async fn wait_until_offline(cluster: &Cluster, load: &WriteLoad, dir: &Path) {
    cluster.wait_for_partitions(1, TOPIC, "ISRs without node 0", |it| {
        it.is_led_by_other_than(0) && !it.in_sync.contains(&0)
    });
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    // A node whose disk hangs is degraded first, so it has left the ISRs before that.
    wait_for("the offline replicas in the status", || {
        let status = cluster.status_from(0)?;
        (status["nodes"][0]["offline_replicas"] == PARTITIONS).then_some(())
    });
    let node = &cluster[0];
    assert_eq!(describe(node, dir).error, KAFKA_STORAGE_ERROR);
    assert!(node.metrics().contains(&format!("{OFFLINE_COUNT} 1")));
    let (status, text) = node.http("GET", "/readyz", "");
    assert!(
        status == 200 && text.contains(&*dir.to_string_lossy()),
        "{text}"
    );
    node.create_topic("other", 3, 3);
    node.produce("other", "a\n");
    cluster.wait_until_in_sync(0, "other");
}

/// Reads everything from node 0, which must have caught up.
async fn verify_on_node_0(cluster: &Cluster, load: WriteLoad) {
    cluster.wait_until_in_sync(1, TOPIC);
    assert!(cluster[0].metrics().contains(&format!("{OFFLINE_COUNT} 0")));
    let moves: Vec<_> = (0..PARTITIONS)
        .map(|partition| (TOPIC, partition, &[0, 1, 2][..]))
        .collect();
    cluster.start_reassignment(&moves);
    cluster.wait_for_partitions(0, TOPIC, "the new order", |it| it.replicas == [0, 1, 2]);
    cluster.administer(&["elect"]).expect_success();
    cluster.wait_for_partitions(0, TOPIC, "the leader", |it| it.leader == Some(0));
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    load.stop_and_verify(cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_outlives_a_directory_and_copies_its_replicas_to_the_replacement() {
    let root = TempDir::new().unwrap();
    let dirs = two_dirs(&root, 0);
    let (mut cluster, load) = start_cluster(&dirs).await;
    std::fs::rename(&dirs[1], root.path().join("away")).unwrap();
    wait_until_offline(&cluster, &load, &dirs[1]).await;
    cluster[0].stop();
    std::fs::create_dir_all(&dirs[1]).unwrap();
    cluster[0].start();
    verify_on_node_0(&cluster, load).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_is_offline_while_its_disk_hangs() {
    let Some(volume) = Volume::new("ext4") else {
        return;
    };
    let root = TempDir::new().unwrap();
    let dirs = [root.path().join("a"), volume.data_dir()];
    let (cluster, load) = start_cluster(&dirs).await;
    let hang = volume.hang();
    wait_until_offline(&cluster, &load, &dirs[1]).await;
    drop(hang);
    verify_on_node_0(&cluster, load).await;
    assert!(
        cluster[0]
            .log_lines_containing("has fenced this node")
            .is_empty()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_records_survive_power_cuts_of_either_disk_during_moves() {
    let volumes: Option<Vec<_>> = ["ext4", "xfs"].into_iter().map(Volume::new).collect();
    let Some(volumes) = volumes else {
        return;
    };
    let dirs: Vec<_> = volumes.iter().map(Volume::data_dir).collect();
    let mut node = with_dirs(NodeBuilder::default(), &dirs).start();
    let load = load_on_one_node(&node).await;
    for round in 0..env_number("CHRONIK_POWER_CUTS", 2) as usize {
        request_moves(&node, &dirs[1 - round / 2 % 2]);
        load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
        volumes[1 - round % 2].cut_power(&mut node);
        node.start();
    }
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    load.stop_and_verify(&node).await;
}
