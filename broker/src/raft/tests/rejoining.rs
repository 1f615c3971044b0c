//! How members that moved, or were removed, find their cluster again.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::io::disk::sim::SimDisk;
use chronik_base::io::rng::Rng;

use super::testing::{MemoryNetwork, Process, TestCluster};
use super::{id, leader_of, start_all, three_voters};
use crate::metadata::{Membership as _, MetadataPlane as _, VotingRole};
use crate::raft::bootstrap::rejoin;
use crate::raft::{BootstrapError, BootstrapPeers, LocalNode};

/// Starts a learner, and waits until it has caught up.
async fn start_learner(cluster: &TestCluster) -> Process {
    let learner = cluster
        .start(TestCluster::node(7, 107), SimDisk::new())
        .await
        .expect("admitted");
    let mut images = learner.node.subscribe();
    images
        .wait_for(|image| image.voting_role(id(7)) == Some(VotingRole::Learner))
        .await
        .expect("the node runs");
    learner.node.barrier().await.expect("a leader answers");
    learner
}

#[tokio::test(start_paused = true)]
async fn a_member_that_was_removed_while_it_was_down_is_let_in_again_with_its_old_folder() {
    let (cluster, processes) = three_voters().await;
    let learner = start_learner(&cluster).await;
    let local = learner.local.clone();
    let disk = learner.kill().await;
    processes[0].remove(id(7)).await;
    let back = cluster.start(local, disk).await.expect("it has metadata");
    let joined = async {
        rejoin(
            &back.node,
            &cluster.peers,
            &cluster.network,
            &Rng::seeded(1),
        )
        .await
        .expect("admitted again");
        back.node.barrier().await.expect("a leader answers");
    };
    tokio::time::timeout(Duration::from_secs(10), joined)
        .await
        .expect("in time");
    assert_eq!(
        processes[0]
            .node
            .image()
            .member(id(7))
            .expect("a member")
            .directory
            .as_u128(),
        107
    );
}

#[tokio::test(start_paused = true)]
async fn a_running_node_that_was_removed_ends_and_says_why() {
    let (cluster, processes) = three_voters().await;
    let mut learner = start_learner(&cluster).await;
    processes[0].remove(id(7)).await;
    let failed = tokio::time::timeout(
        Duration::from_secs(10),
        learner.failure.wait_for(Option::is_some),
    )
    .await;
    let why = failed.expect("in time").expect("the node runs").clone();
    assert!(
        why.as_ref()
            .is_some_and(|why| why.contains("node 7") && why.contains("removed")),
        "{why:?}"
    );
}

/// The node at another address.
fn moved(node: &LocalNode) -> LocalNode {
    LocalNode {
        address: format!("moved{}:9391", node.node),
        ..node.clone()
    }
}

#[tokio::test(start_paused = true)]
async fn voters_that_all_moved_while_they_were_down_find_each_other() {
    let (cluster, processes) = three_voters().await;
    let mut nodes = Vec::new();
    for process in processes {
        nodes.push((moved(&process.local), process.kill().await));
    }
    let initial_voters = nodes
        .iter()
        .map(|(local, _)| (local.node, local.address.clone()))
        .collect();
    let cluster = TestCluster {
        peers: BootstrapPeers {
            initial_voters,
            seeds: Vec::new(),
        },
        ..cluster
    };
    let starting = nodes.into_iter().map(|(local, disk)| async {
        let process = cluster.start(local, disk).await.expect("it has metadata");
        rejoin(
            &process.node,
            &cluster.peers,
            &cluster.network,
            &Rng::seeded(1),
        )
        .await
        .expect("it is still the member");
        process
    });
    let started =
        tokio::time::timeout(Duration::from_secs(20), futures::future::join_all(starting)).await;
    for process in started.expect("in time") {
        let all = |image: &crate::metadata::Image| {
            image
                .all_members()
                .all(|member| member.address.starts_with("moved"))
        };
        let mut images = process.node.subscribe();
        let shown =
            tokio::time::timeout(Duration::from_secs(10), images.wait_for(|image| all(image)))
                .await;
        shown.expect("in time").expect("the node runs");
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_of_all_nodes_that_move_finds_the_others_where_they_were() {
    let (cluster, mut processes) = three_voters().await;
    let initial_voters = processes
        .iter()
        .map(|process| (process.local.node, moved(&process.local).address))
        .collect();
    let process = processes.remove((leader_of(&processes) + 1) % 3);
    let local = moved(&process.local);
    let disk = process.kill().await;
    let cluster = TestCluster {
        peers: BootstrapPeers {
            initial_voters,
            seeds: Vec::new(),
        },
        ..cluster
    };
    let first = cluster.start(local, disk).await.expect("it has metadata");
    let rng = Rng::seeded(1);
    let rejoined = tokio::time::timeout(
        Duration::from_secs(10),
        rejoin(&first.node, &cluster.peers, &cluster.network, &rng),
    );
    rejoined
        .await
        .expect("in time")
        .expect("it is still the member");
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_raft_driver_has_ended_does_not_wait_for_its_cluster() {
    let (cluster, processes) = three_voters().await;
    let mut disks = Vec::new();
    for process in processes {
        disks.push((process.local.clone(), process.kill().await));
    }
    let (local, disk) = disks.remove(0);
    let process = cluster
        .start(moved(&local), disk)
        .await
        .expect("it has metadata");
    process.node.shutdown();
    let rng = Rng::seeded(1);
    let rejoined = rejoin(&process.node, &cluster.peers, &cluster.network, &rng);
    let ended = tokio::time::timeout(Duration::from_mins(1), rejoined).await;
    assert_eq!(ended.expect("in time"), Err(BootstrapError::Ended));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_moved_tells_the_cluster_its_new_address() {
    let (cluster, mut processes) = three_voters().await;
    let at = (leader_of(&processes) + 1) % 3;
    let process = processes.remove(at);
    let local = LocalNode {
        address: "moved:9391".to_owned(),
        ..process.local.clone()
    };
    let disk = process.kill().await;
    let moved = cluster
        .start(local.clone(), disk)
        .await
        .expect("it has metadata");
    rejoin(
        &moved.node,
        &cluster.peers,
        &cluster.network,
        &Rng::seeded(1),
    )
    .await
    .expect("it is still the member");
    let mut images = moved.node.subscribe();
    let shown = images.wait_for(|image| {
        image
            .member(local.node)
            .is_some_and(|member| member.address == local.address)
    });
    tokio::time::timeout(Duration::from_secs(10), shown)
        .await
        .expect("in time")
        .expect("the node runs");
}

#[tokio::test(start_paused = true)]
async fn the_probes_of_a_node_without_a_leader_do_not_grow_with_the_cluster() {
    const LEARNERS: usize = 17;
    const SECONDS: usize = 12;
    let network = Arc::new(MemoryNetwork::default());
    let cluster = TestCluster {
        network: network.clone(),
        ..TestCluster::with_voters(3)
    };
    let node = |node: usize| TestCluster::node(node as i32, 100 + node as u128);
    let voters = start_all(&cluster, &[node(0), node(1), node(2)]).await;
    let (cluster, rng) = (&cluster, &Rng::seeded(1));
    let rejoin = |process: &Process| {
        let node = Arc::clone(&process.node);
        async move { rejoin(&node, &cluster.peers, &cluster.network, rng).await }
    };
    let learners = (3..3 + LEARNERS).map(|id| async move {
        let learner = cluster.start(node(id), SimDisk::new()).await;
        let learner = learner.expect("admitted");
        rejoin(&learner).await.expect("it hears the leader");
        learner.node.barrier().await.expect("a leader answers");
        learner
    });
    let learners = futures::future::join_all(learners).await;
    for voter in voters {
        voter.kill().await;
    }
    tokio::time::sleep(Duration::from_secs(3)).await;

    // Each waits for a leader in both ways, as a node does that starts.
    let before = network.connections.load(Ordering::Relaxed);
    let waiting = futures::future::join_all(learners.iter().map(rejoin));
    let waited = tokio::time::timeout(Duration::from_secs(SECONDS as u64), waiting).await;
    assert!(waited.is_err());
    let probes = network.connections.load(Ordering::Relaxed) - before;
    let per_node = probes / LEARNERS;
    assert!((LEARNERS..=8 * SECONDS).contains(&per_node), "{per_node}");
}
