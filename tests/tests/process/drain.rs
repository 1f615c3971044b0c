//! Replicas and Raft voters move between nodes while producers write and nodes are killed: drains,
//! throttled reassignments, nodes that are added.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use chronik_tests::cluster::PartitionState;
use chronik_tests::command::chronik_binary;
use chronik_tests::write_load::{
    ACKS_PER_PARTITION, PARTITIONS, TOPIC, WriteLoad, WriteLoadOptions,
};
use chronik_tests::{Cluster, wait_until};
use serde_json::Value;
use tokio::task::block_in_place;

/// The node that is drained.
const DRAINED: usize = 4;

fn large_records(min_record_bytes: usize, pause_ms: u64) -> WriteLoadOptions {
    WriteLoadOptions {
        min_record_bytes,
        pause: Duration::from_millis(pause_ms),
        ..WriteLoadOptions::default()
    }
}

fn has_replicas(partitions: &[PartitionState], node: usize) -> bool {
    partitions.iter().any(|it| it.replicas.contains(&node))
}

/// The number of replicas that `chronik cluster nodes` shows for a node; `None` if it fails.
fn replica_count(cluster: &Cluster, node: usize) -> Option<u64> {
    let nodes = cluster
        .administer(&["nodes", "--output", "json"])
        .json_if_success()?;
    let mut nodes = nodes.as_array()?.iter();
    nodes.find(|it| it["node"] == node)?["replicas"].as_u64()
}

/// Moves the partitions so that the node to be drained has a replica of each.
fn move_replicas_to_drained_node(cluster: &Cluster) {
    cluster[0]
        .run(&["topic", "reassign", TOPIC, "--to", "2,3,4"])
        .expect_success();
    let partitions = cluster.wait_until_in_sync(0, TOPIC);
    let is_on_node = |it: &PartitionState| it.replicas.contains(&DRAINED);
    assert!(partitions.iter().all(is_on_node), "{partitions:?}");
}

/// Limits the bytes per second of reassignments; `none` removes the limit.
fn set_throttle(cluster: &Cluster, bytes_per_second: &str) {
    cluster
        .administer(&["reassign", "throttle", bytes_per_second])
        .expect_success();
}

/// The reassignments in progress; `None` if the command fails.
fn list_reassignments(cluster: &Cluster) -> Option<Vec<Value>> {
    let listed = cluster.administer(&["reassign", "list", "--output", "json"]);
    listed.json_if_success()?.as_array().cloned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_finishes_though_the_raft_leader_and_the_drained_node_are_killed() {
    let mut cluster = Cluster::start(5, &[]);
    let load = WriteLoad::start_with(&cluster, large_records(4 << 10, 2)).await;
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    block_in_place(|| {
        move_replicas_to_drained_node(&cluster);
        // Slow enough for the nodes to be killed during the drain.
        set_throttle(&cluster, "65536");
    });
    load.wait_for_acks_per_partition(800).await;
    let drain = Command::new(chronik_binary())
        .args(["cluster", "drain", &DRAINED.to_string()])
        .args(["--output", "json", "--admin", &cluster.admin_addresses()])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("chronik can be started");
    let raft_leader = block_in_place(|| {
        wait_until("the first reassignment of the drain", || {
            list_reassignments(&cluster).is_some_and(|moves| !moves.is_empty())
        });
        let raft_leader = cluster.raft_leader(&[0, 1, 2, 3, 4]);
        cluster[raft_leader].kill();
        raft_leader
    });
    load.wait_for_acks_per_partition(1).await;
    block_in_place(|| {
        cluster[raft_leader].start();
        if raft_leader != DRAINED {
            cluster[DRAINED].kill();
        }
    });
    load.wait_for_acks_per_partition(1).await;
    block_in_place(|| {
        cluster.start_all();
        set_throttle(&cluster, "none");
        let output = drain.wait_with_output().expect("the drain is our child");
        assert!(output.status.success(), "{output:?}");
        let result: Value = serde_json::from_slice(&output.stdout).expect("the output is JSON");
        assert_eq!(result["state"], "done", "{result}");
        let partitions = cluster.wait_until_in_sync(0, TOPIC);
        assert!(!has_replicas(&partitions, DRAINED), "{partitions:?}");
        wait_until("the drained node to have no replicas", || {
            replica_count(&cluster, DRAINED) == Some(0)
        });
    });
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

/// The progress bar appears after two seconds, and only on a terminal.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_shows_a_progress_bar_on_a_terminal() {
    let cluster = Cluster::start(5, &[]);
    let load = WriteLoad::start_with(&cluster, large_records(16 << 10, 2)).await;
    load.wait_for_acks_per_partition(400).await;
    block_in_place(|| {
        move_replicas_to_drained_node(&cluster);
        set_throttle(&cluster, "1048576");
        // `script` runs the command on a terminal.
        let command = format!(
            "{} cluster drain {DRAINED} --admin {}",
            chronik_binary().display(),
            cluster.admin_addresses()
        );
        let started = Command::new("script")
            .args(["--quiet", "--flush", "--command", &command, "/dev/null"])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn();
        let Ok(mut drain) = started else {
            return chronik_tests::skip("needs script from util-linux");
        };
        let stdout = drain.stdout.take().expect("stdout was piped");
        // Each update of the bar begins with a carriage return.
        let mut updates = BufReader::new(stdout).split(b'\r').map_while(Result::ok);
        let progress = format!("/{PARTITIONS} partitions");
        assert!(
            updates.any(|update| String::from_utf8_lossy(&update).contains(&progress)),
            "the drain ended without a progress bar"
        );
        set_throttle(&cluster, "none");
        updates.for_each(drop);
        let status = drain.wait().expect("the drain is our child");
        assert!(status.success(), "{status}");
    });
    load.stop_and_verify(&cluster).await;
}

/// The throttle limits only replicas that are not in sync yet: producers are not slowed down.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reassignment_can_be_throttled_and_cancelled() {
    const BYTES_PER_SECOND: u64 = 1 << 20;
    let mut cluster = Cluster::start(5, &[]);
    let load = WriteLoad::start_with(&cluster, large_records(32 << 10, 1)).await;
    // 12 MiB in each partition. The live lane, which has no throttle, may send the last 4 MiB.
    load.wait_for_acks_per_partition(400).await;
    let before = block_in_place(|| {
        let before = cluster.wait_until_in_sync(0, TOPIC);
        set_throttle(&cluster, &BYTES_PER_SECOND.to_string());
        let replicas = &before[0].replicas;
        let new_replica = (0..5)
            .find(|id| !replicas.contains(id))
            .expect("three of five nodes have a replica");
        cluster.start_reassignment(&[(TOPIC, 0, &[replicas[0], replicas[1], new_replica])]);
        let moves = list_reassignments(&cluster).expect("the nodes are running");
        assert_eq!(moves.len(), 1, "{moves:?}");
        before
    });
    load.run_for(Duration::from_secs(3)).await;
    block_in_place(|| {
        let moves = list_reassignments(&cluster).expect("the nodes are running");
        let bytes_left = moves[0]["bytes_left"].as_u64();
        assert!(bytes_left > Some(BYTES_PER_SECOND), "{moves:?}");
        cluster.administer(&["reassign", "cancel"]).expect_success();
        let after = cluster.wait_until_in_sync(0, TOPIC);
        let replicas = |it: &PartitionState| it.replicas.iter().copied().collect::<BTreeSet<_>>();
        assert_eq!(replicas(&after[0]), replicas(&before[0]));
    });
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

/// Waits until a node has one of these roles in the Raft group.
fn wait_for_raft_role(cluster: &Cluster, node: usize, roles: &[&str]) {
    let role = || {
        let listed = cluster.administer(&["voters", "list", "--output", "json"]);
        let group = listed.json_if_success()?;
        let mut members = group["members"].as_array()?.iter();
        let member = members.find(|it| it["node"] == node)?;
        member["role"].as_str().map(ToOwned::to_owned)
    };
    wait_until(&format!("node {node} to be {}", roles.join(" or ")), || {
        role().is_some_and(|role| roles.contains(&role.as_str()))
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_added_can_replace_the_replicas_and_the_vote_of_another() {
    let mut cluster = Cluster::start(3, &[]);
    let load = WriteLoad::start(&cluster).await;
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    block_in_place(|| {
        assert_eq!(cluster.add_node(&[]), 3);
        wait_for_raft_role(&cluster, 3, &["learner"]);
        cluster
            .administer(&["voters", "promote", "3"])
            .expect_success();
        wait_for_raft_role(&cluster, 3, &["voter", "leader"]);
        cluster
            .administer(&["voters", "demote", "0"])
            .expect_success();
        wait_for_raft_role(&cluster, 0, &["learner"]);
        cluster.administer(&["drain", "0"]).expect_success();
        let partitions = cluster.wait_until_in_sync(1, TOPIC);
        assert!(!has_replicas(&partitions, 0), "{partitions:?}");
        cluster[0].stop();
    });
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    block_in_place(|| {
        // Without the vote of node 3 there would be no majority now.
        cluster[1].kill();
        cluster.wait_for_partitions(2, TOPIC, "other leaders than node 1", |it| {
            it.is_led_by_other_than(1)
        });
        cluster[1].start();
        cluster.wait_until_in_sync(1, TOPIC);
        cluster[0].start();
    });
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_five_voters_works_without_two_of_them() {
    let mut cluster = Cluster::start(5, &[]);
    let load = WriteLoad::start(&cluster).await;
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    block_in_place(|| {
        let raft_leader = cluster.raft_leader(&[0, 1, 2, 3, 4]);
        let killed = [raft_leader, (raft_leader + 1) % 5];
        let running: Vec<usize> = (0..5).filter(|id| !killed.contains(id)).collect();
        // All replicas move to the nodes that keep running, so that only votes are lost.
        let replicas: Vec<String> = running.iter().map(ToString::to_string).collect();
        cluster[0]
            .run(&["topic", "reassign", TOPIC, "--to", &replicas.join(",")])
            .expect_success();
        for id in killed {
            cluster[id].kill();
        }
        // Creating a topic needs a majority of the voters.
        wait_until("a new topic", || {
            let create = ["topic", "create", "new", "--if-not-exists"];
            cluster[running[0]].run(&create).code == 0
        });
    });
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    block_in_place(|| cluster.start_all());
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}
