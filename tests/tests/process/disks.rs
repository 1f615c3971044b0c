//! Real file systems on devices that hang, are slow, or lose power. Needs root; see `tests/disk`.

use std::io::ErrorKind;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use chronik_tests::volume::{DiskFault, Volume};
use chronik_tests::write_load::{
    ACKS_BETWEEN_FAULTS, PARTITIONS, TOPIC, WriteLoad, WriteLoadOptions,
};
use chronik_tests::{
    Cluster, NO_REBALANCE_DELAY, Node, NodeBuilder, SeededRng, env_number, wait_until,
};

use crate::limits::metric;
use crate::partial_outages::{SHORT_RECOVERY, wait_until_degraded};

const ALL_NODES: [usize; 3] = [0, 1, 2];
/// Longer than any wait of a test, so that no timeout of a leader or a client ends a stall.
const NEVER_MS: &str = "300000";
const PATIENT_PRODUCER: &[(&str, &str)] = &[
    ("request.timeout.ms", NEVER_MS),
    ("socket.timeout.ms", NEVER_MS),
];
/// The writers of a cluster wait for each record. So the last of these was sent after the wait began.
const ACKS_PER_PARTITION: u64 = 3;
const STALLED: &str = "the disk has stalled";

/// Three nodes with a volume each, and a load.
async fn start_cluster(volumes: &[Volume], settings: &[(&str, &str)]) -> (Cluster, WriteLoad) {
    let mut cluster = Cluster::build(3, |id, node| {
        node.data_dir(&volumes[id].data_dir())
            .set("replica.lag.time.max.ms", NEVER_MS)
            .set("offsets.topic.num.partitions", "1")
            .set_all(settings)
    });
    cluster.start_all();
    let options = WriteLoadOptions {
        pause: Duration::from_millis(5),
        settings: PATIENT_PRODUCER,
        ..WriteLoadOptions::default()
    };
    let load = WriteLoad::start_with(&cluster, options).await;
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    (cluster, load)
}

fn three_volumes() -> Option<Vec<Volume>> {
    let file_systems = ["ext4", "xfs", "ext4"];
    file_systems.into_iter().map(Volume::new).collect()
}

/// Makes one node the leader of all partitions.
pub(crate) fn move_leaders_to(cluster: &Cluster, leader: usize) {
    let replicas = ALL_NODES.map(|step| (leader + step) % 3);
    let moves: Vec<_> = (0..PARTITIONS)
        .map(|partition| (TOPIC, partition, &replicas[..]))
        .collect();
    cluster.start_reassignment(&moves);
    cluster.wait_for_partitions(leader, TOPIC, "the new order", |it| it.replicas == replicas);
    cluster.administer(&["elect"]).expect_success();
    cluster.wait_for_partitions(leader, TOPIC, "the leader", |it| it.leader == Some(leader));
}

fn wait_until_stall_is_reported(node: &Node) {
    wait_until("the node to be not ready", || {
        let (status, reason) = node.http("GET", "/readyz", "");
        status == 503 && reason.starts_with(STALLED)
    });
    assert_eq!(node.http("GET", "/livez", "").0, 200);
    assert!(node.metrics().contains("\nchronik_disk_stalled 1"));
    wait_until("the line in the log", || {
        let lines = node.log_lines_containing(STALLED);
        let data_dir = node.data_dir().to_string_lossy();
        let mut paths = lines.iter().filter_map(|line| line["path"].as_str());
        paths.any(|path| path.starts_with(&*data_dir))
    });
}

pub(crate) fn wait_until_clients_are_refused(node: &Node) {
    wait_until("the port for clients to close", || {
        TcpStream::connect(node.bootstrap())
            .is_err_and(|it| it.kind() == ErrorKind::ConnectionRefused)
    });
}

/// The kernel keeps the threads that wait for the disk.
fn wait_until_main_thread_ends(node: &Node) {
    let status = format!("/proc/{}/status", node.pid());
    wait_until("the end of the main thread", || {
        std::fs::read_to_string(&status).is_ok_and(|it| it.contains("(zombie)"))
    });
}

fn wait_until_ready(node: &Node) {
    wait_until("the node to be ready", || {
        node.http("GET", "/readyz", "").0 == 200
    });
    assert!(node.metrics().contains("\nchronik_disk_stalled 0"));
}

/// Hangs a disk, and waits until each partition acknowledges more records than were under way.
/// `leader` and `hung` count from the controller.
async fn writes_resume_with_a_hung_disk(leader: usize, hung: usize) {
    let Some(volumes) = three_volumes() else {
        return;
    };
    let (cluster, load) = start_cluster(&volumes, &[SHORT_RECOVERY]).await;
    let controller = cluster.raft_leader(&ALL_NODES);
    let [leader, hung, healthy] = [leader, hung, hung + 1].map(|step| (controller + step) % 3);
    move_leaders_to(&cluster, leader);
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;

    let (hang, since) = (volumes[hung].hang(), Instant::now());
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    println!("writes resumed after {:.1?}", since.elapsed());
    wait_until_stall_is_reported(&cluster[hung]);
    cluster.wait_for_partitions(healthy, TOPIC, "ISRs without the node", |it| {
        it.is_led_by_other_than(hung) && !it.in_sync.contains(&hung)
    });
    wait_until_clients_are_refused(&cluster[hung]);
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;

    drop(hang);
    wait_until_ready(&cluster[hung]);
    cluster.wait_until_in_sync(healthy, TOPIC);
    // The node that has come back must have everything.
    move_leaders_to(&cluster, hung);
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    load.stop_and_verify(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_resume_while_the_disk_of_a_leader_hangs() {
    writes_resume_with_a_hung_disk(1, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_resume_while_the_disk_of_a_follower_hangs() {
    writes_resume_with_a_hung_disk(1, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_resume_while_the_disk_of_the_controller_hangs() {
    writes_resume_with_a_hung_disk(0, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_disk_hangs_gives_up_after_sigterm() {
    let Some(volumes) = three_volumes() else {
        return;
    };
    let (mut cluster, load) = start_cluster(&volumes, &[SHORT_RECOVERY]).await;
    let hang = volumes[1].hang();
    wait_until("the node to send its clients away", || {
        let lines = cluster[1].log_lines_containing("closing all client connections");
        !lines.is_empty()
    });
    cluster[1].signal("TERM");
    wait_until_main_thread_ends(&cluster[1]);
    wait_until_clients_are_refused(&cluster[1]);
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    drop(hang);
    assert_eq!(cluster[1].wait_for_exit().code(), Some(1));
    cluster[1].start();
    cluster.wait_until_in_sync(0, TOPIC);
    load.stop_and_verify(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_health_checks_a_slow_disk_and_a_stall_of_all_disks_move_no_leader() {
    let Some(volumes) = three_volumes() else {
        return;
    };
    let (cluster, load) = start_cluster(&volumes, &[("chronik.health.enable", "false")]).await;
    let leaders = || {
        let partitions = cluster.wait_until_in_sync(0, TOPIC);
        partitions.iter().map(|it| it.leader).collect::<Vec<_>>()
    };
    let fencings = || {
        let lines = cluster
            .nodes()
            .map(|it| it.log_lines_containing("fenced a node"));
        lines.flatten().collect::<Vec<_>>()
    };
    let before = (leaders(), fencings());
    let time = Duration::from_secs(env_number("CHRONIK_STALL_SECONDS", 6));

    let slow = volumes[cluster.raft_leader(&ALL_NODES)].slow_down(Duration::from_millis(250));
    load.run_for(time).await;
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    drop(slow);

    let hangs: Vec<_> = volumes.iter().map(Volume::hang).collect();
    load.run_for(time).await;
    wait_until_stall_is_reported(&cluster[cluster.partition_leader(0, TOPIC, 0)]);
    DiskFault::end_together(hangs);
    cluster.nodes().for_each(wait_until_ready);
    load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
    assert_eq!((leaders(), fencings()), before);
    load.stop_and_verify(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_write_waits_for_a_slow_disk_although_its_node_leads_and_is_the_controller() {
    let Some(volumes) = three_volumes() else {
        return;
    };
    // With a recovery time as short as one sync, the node could return between two of them.
    let (cluster, load) = start_cluster(&volumes, &[]).await;
    let sick = cluster.raft_leader(&ALL_NODES);
    move_leaders_to(&cluster, sick);
    // No single operation takes long enough to prove anything, and the time is spent in direct writes, not in syncs.
    let slow = volumes[sick].slow_down(Duration::from_millis(300));
    wait_until_degraded(&cluster, sick, "its syncs take");
    cluster.raft_leader(&[(sick + 1) % 3, (sick + 2) % 3]);
    load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
    drop(slow);
    cluster.wait_until_in_sync(sick, TOPIC);
    move_leaders_to(&cluster, sick);
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    load.stop_and_verify(&cluster).await;
}

async fn start_single_node(volume: &Volume, min_record_bytes: usize) -> (Node, WriteLoad) {
    let node = NodeBuilder::default()
        .data_dir(&volume.data_dir())
        .set_all(&[NO_REBALANCE_DELAY, ("offsets.topic.num.partitions", "1")])
        .start();
    let options = WriteLoadOptions {
        replication_factor: 1,
        min_record_bytes,
        budget_bytes: usize::MAX,
        ..WriteLoadOptions::default()
    };
    let load = WriteLoad::start_with(&node, options).await;
    load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
    (node, load)
}

/// The volume has no write cache, so the journal waits in its direct writes, and its fsyncs take no time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_histogram_of_fsyncs_shows_a_slow_disk() {
    let Some(volume) = Volume::new("ext4") else {
        return;
    };
    let (node, load) = start_single_node(&volume, 0).await;
    let count_slow = || {
        // In this order, a fast fsync between the two pages can't count as slow.
        let all = metric(&node, "chronik_wal_fsync_seconds_count");
        all.saturating_sub(metric(
            &node,
            "chronik_wal_fsync_seconds_bucket{le=\"0.05\"}",
        ))
    };
    let before = count_slow();
    let slow = volume.slow_down(Duration::from_millis(60));
    wait_until("ten slow fsyncs", || count_slow() >= before + 10);
    drop(slow);
    load.stop_and_verify(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_keeps_its_partitions_and_resumes_with_its_disk() {
    let Some(volume) = Volume::new("xfs") else {
        return;
    };
    let (node, load) = start_single_node(&volume, 0).await;
    let hang = volume.hang();
    wait_until_stall_is_reported(&node);
    let topic = node.run(&["topic", "describe", TOPIC, "--output", "json"]);
    assert_eq!(topic.json()["partitions"][0]["leader"], 0);
    drop(hang);
    load.wait_for_acks_per_partition(ACKS_BETWEEN_FAULTS).await;
    wait_until_ready(&node);
    assert!(node.log_lines_containing("fenced").is_empty());
    load.stop_and_verify(&node).await;
}

/// It is never fenced, so only the shutdown closes its port.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_that_gives_up_on_its_disk_refuses_clients() {
    let Some(volume) = Volume::new("ext4") else {
        return;
    };
    let (mut node, load) = start_single_node(&volume, 0).await;
    let hang = volume.hang();
    wait_until_stall_is_reported(&node);
    node.signal("TERM");
    wait_until("the shutdown", || {
        !node.log_lines_containing("stopping").is_empty()
    });
    node.signal("TERM");
    wait_until_main_thread_ends(&node);
    wait_until_clients_are_refused(&node);
    drop(hang);
    assert_eq!(node.wait_for_exit().code(), Some(1));
    node.start();
    load.stop_and_verify(&node).await;
}

async fn acknowledged_records_survive_power_cuts(file_system: &str) {
    let Some(volume) = Volume::new(file_system) else {
        return;
    };
    let mut rng = SeededRng::new(env_number("CHRONIK_SEED", 1));
    let (mut node, load) = start_single_node(&volume, 1_000).await;
    for _ in 0..env_number("CHRONIK_POWER_CUTS", 2) {
        load.wait_for_acks(ACKS_BETWEEN_FAULTS + rng.below(4_000) as u64)
            .await;
        let unsynced = volume.data_dir().with_file_name("unsynced");
        std::fs::write(&unsynced, "a").expect("the volume is mounted");
        volume.cut_power(&mut node);
        assert_eq!(
            std::fs::read_to_string(&unsynced).unwrap_or_default(),
            "",
            "the page cache is lost"
        );
        // Otherwise the next write would replace a file, and file systems flush that by themselves.
        if unsynced.exists() {
            std::fs::remove_file(&unsynced).expect("the volume is mounted");
        }
        node.start();
    }
    load.wait_for_acks(ACKS_BETWEEN_FAULTS).await;
    load.stop_and_verify(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_records_survive_power_cuts_on_ext4() {
    acknowledged_records_survive_power_cuts("ext4").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_records_survive_power_cuts_on_xfs() {
    acknowledged_records_survive_power_cuts("xfs").await;
}
