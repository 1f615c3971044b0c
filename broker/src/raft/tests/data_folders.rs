//! Nodes whose data directory is not the one that the cluster knows, or is an old copy of it.

use std::pin::pin;
use std::slice;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::disk::sim::SimDisk;
use chronik_base::io::rng::Rng;

use super::testing::{Process, TestCluster};
use super::{set, three_voters};
use crate::metadata::controller::register_node;
use crate::metadata::testing::node;
use crate::metadata::{Image, Membership as _, MetadataPlane as _, Outcome, VotingRole};
use crate::raft::bootstrap::rejoin;
use crate::raft::member_list::MemberList;
use crate::raft::storage::RaftWalStorage;
use crate::raft::{LocalNode, RaftNode};

/// Far longer than anything takes here.
pub(super) const TOO_LONG: Duration = Duration::from_secs(20);

pub(super) const LATER: NodeId = NodeId::new(7);

/// Three initial voters, and a learner that joined later. All of them know the others' roles.
pub(super) async fn three_and_a_learner() -> (TestCluster, Vec<Process>, Process) {
    let (cluster, processes) = three_voters().await;
    let learner = cluster
        .start(TestCluster::node(LATER.get(), 107), SimDisk::new())
        .await
        .expect("admitted");
    for process in processes.iter().chain([&learner]) {
        let is_complete = |image: &Image| {
            image.members().all_vote((0..3).map(NodeId::new))
                && image.voting_role(LATER) == Some(VotingRole::Learner)
        };
        let mut images = process.node.subscribe();
        let complete = images.wait_for(|image| is_complete(image)).await;
        complete.expect("the node runs");
    }
    (cluster, processes, learner)
}

pub(super) async fn start_with_copies(
    cluster: &TestCluster,
    copies: &[(LocalNode, SimDisk)],
) -> Vec<Process> {
    let starting = copies
        .iter()
        .map(|(local, disk)| cluster.start(local.clone(), disk.kill()));
    let started = futures::future::join_all(starting).await;
    started
        .into_iter()
        .map(|started| started.expect("it has metadata"))
        .collect()
}

pub(super) async fn propose(node: &RaftNode, value: &str) {
    assert_eq!(node.propose(set(value)).await, Ok(Outcome::Done));
}

#[tokio::test(start_paused = true)]
async fn an_old_folder_waits_for_the_end_of_a_stranger_with_its_nodes_id_and_is_let_in_again() {
    let (cluster, processes, learner) = three_and_a_learner().await;
    let local = learner.local.clone();
    let disk = learner.kill().await;
    let stranger = LocalNode {
        address: "elsewhere:9391".to_owned(),
        ..TestCluster::node(LATER.get(), 999)
    };
    let stranger = cluster
        .start(stranger, SimDisk::new())
        .await
        .expect("the first is gone");
    stranger.node.barrier().await.expect("a leader answers");
    let back = cluster.start(local, disk).await.expect("it has metadata");
    let rng = Rng::seeded(1);
    let mut joining = pin!(rejoin(&back.node, &cluster.peers, &cluster.network, &rng));
    let refused = tokio::time::timeout(TOO_LONG, &mut joining).await;
    assert!(refused.is_err(), "{refused:?}: the stranger is alive");
    stranger.kill().await;
    tokio::time::timeout(TOO_LONG, joining)
        .await
        .expect("in time")
        .expect("admitted again");
    back.node.barrier().await.expect("a leader answers");
    assert_eq!(
        processes[0]
            .node
            .image()
            .member(LATER)
            .expect("a member")
            .directory
            .as_u128(),
        107
    );
}

#[tokio::test(start_paused = true)]
async fn a_voter_with_an_old_copy_of_its_folder_ends_and_catches_up_at_its_next_start() {
    let (cluster, mut processes, _learner) = three_and_a_learner().await;
    let leads = |process: &Process| process.node.leadership().borrow().is_some();
    let process = processes.remove(
        processes
            .iter()
            .position(|process| !leads(process))
            .expect("two follow"),
    );
    let (local, disk) = (process.local.clone(), process.kill().await);
    let copy = disk.kill();
    let process = cluster
        .start(local.clone(), disk.kill())
        .await
        .expect("it has metadata");
    propose(&process.node, "after the copy").await;
    process.kill().await;
    let mut old = cluster
        .start(local.clone(), copy)
        .await
        .expect("it has metadata");
    let failed = tokio::time::timeout(TOO_LONG, old.failure.wait_for(Option::is_some)).await;
    let why = failed.expect("in time").expect("the node runs").clone();
    assert!(
        why.as_ref()
            .is_some_and(|why| why.contains("old copy") && why.contains("next start")),
        "{why:?}"
    );
    let healed = cluster
        .start(local, old.end().await)
        .await
        .expect("admitted");
    healed.node.barrier().await.expect("a leader answers");
    propose(&healed.node, "again").await;
    healed.kill().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_knows_more_than_the_old_copies_that_lead_ends_and_says_why() {
    let (cluster, processes, learner) = three_and_a_learner().await;
    let mut copies = Vec::new();
    for process in processes {
        copies.push((process.local.clone(), process.kill().await));
    }
    let later = start_with_copies(&cluster, &copies).await;
    for value in ["after", "the", "copies"] {
        propose(&learner.node, value).await;
    }
    let (local, disk) = (learner.local.clone(), learner.kill().await);
    for process in later {
        process.kill().await;
    }
    let restored = start_with_copies(&cluster, &copies).await;
    propose(&restored[0].node, "otherwise").await;
    let mut newer = cluster.start(local, disk).await.expect("it has metadata");
    let failed = tokio::time::timeout(TOO_LONG, newer.failure.wait_for(Option::is_some)).await;
    let why = failed.expect("in time").expect("the node runs").clone();
    assert!(
        why.as_ref()
            .is_some_and(|why| why.contains("old copy") && why.contains("committed")),
        "{why:?}"
    );
    let (dir, data_dir) = ("/data/wal/__meta".as_ref(), "/data".as_ref());
    RaftWalStorage::check(&newer.end().await, dir, data_dir, false).expect("its copy stays in use");
}

/// Two of three voters run, after all have stopped. The first is an old copy, and the second lacks the
/// last committed entry, whose index is returned. Only a registration after the copy reveals it.
async fn old_copy_and_voter_behind(
    registers: bool,
    stops_cleanly: bool,
) -> (TestCluster, Vec<Process>, (LocalNode, SimDisk), u64) {
    let (mut cluster, mut processes) = three_voters().await;
    cluster.stops_cleanly = stops_cleanly;
    let process = processes.remove(2);
    let old = (process.local.clone(), process.kill().await.kill());
    let process = start_with_copies(&cluster, slice::from_ref(&old))
        .await
        .remove(0);
    process.node.barrier().await.expect("a leader answers");
    if registers {
        register_node(&*process.node, node(2), false)
            .await
            .expect("registered");
    }
    let behind = processes.remove(1);
    // A record has the commit index of the entries before it.
    propose(&behind.node, "on three nodes").await;
    let behind = (behind.local.clone(), behind.kill().await);
    propose(&process.node, "on two nodes").await;
    let index = process.node.image().index();
    process.kill().await;
    let complete = processes.remove(0);
    let complete = (complete.local.clone(), complete.kill().await);
    let running = start_with_copies(&cluster, &[old, behind]).await;
    (cluster, running, complete, index)
}

#[tokio::test(start_paused = true)]
async fn an_old_copy_leaves_the_first_election_to_the_other_voters() {
    let (cluster, running, complete, index) = old_copy_and_voter_behind(true, false).await;
    running[1].node.barrier().await.expect_err("no leader");
    let _complete = start_with_copies(&cluster, &[complete]).await;
    assert!(running[0].node.barrier().await.expect("a leader answers") > index);
}

#[tokio::test(start_paused = true)]
async fn copies_that_were_made_in_turn_elect_the_newest_at_once() {
    for newest in 0..3 {
        let (mut cluster, mut processes) = three_voters().await;
        cluster.stops_cleanly = true;
        processes.rotate_left((newest + 1) % 3);
        let mut copies = Vec::new();
        for _ in 0..3 {
            let process = processes.remove(0);
            propose(&process.node, "before the copy").await;
            propose(&process.node, "commits the last").await;
            let copy = (process.local.clone(), process.kill().await.kill());
            processes.extend(start_with_copies(&cluster, slice::from_ref(&copy)).await);
            let registered = register_node(&*processes[2].node, node(copy.0.node.get()), false);
            registered.await.expect("registered");
            copies.push(copy);
        }
        for process in processes {
            process.kill().await;
        }
        let running = start_with_copies(&cluster, &copies).await;
        running[0].node.barrier().await.expect("a leader answers");
        assert_eq!(running[0].node.leader(), Some(NodeId::new(newest as i32)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_from_the_last_run_elects_only_the_most_complete_log() {
    for millis in [0, 300, 1000, 3000] {
        let (cluster, mut running, complete, index) = old_copy_and_voter_behind(false, false).await;
        let mut leadership = running[1].node.leadership();
        let elected = leadership.wait_for(Option::is_some);
        let is_elected = tokio::time::timeout(Duration::from_millis(millis), elected)
            .await
            .is_ok();
        assert!(!is_elected, "within {millis} ms");
        running.extend(start_with_copies(&cluster, &[complete]).await);
        let latest = running[1].node.barrier().await.expect("a leader answers");
        assert!(latest > index, "after {millis} ms");
        assert_eq!(running[1].node.leader(), Some(running[2].local.node));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_may_be_an_old_copy_votes_if_the_others_stay_away() {
    // A clean shutdown and the last registration show that the directory is current, so it does not wait.
    for (registers, stops_cleanly, seconds) in
        [(true, false, 40), (false, false, 7), (false, true, 3)]
    {
        let (_cluster, running, ..) = old_copy_and_voter_behind(registers, stops_cleanly).await;
        let mut leadership = running[1].node.leadership();
        let elected = leadership.wait_for(Option::is_some);
        let elected = tokio::time::timeout(Duration::from_secs(seconds), elected).await;
        elected.expect("in time").expect("the node runs");
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_was_promoted_votes_again_when_its_disk_was_replaced() {
    let (cluster, processes, learner) = three_and_a_learner().await;
    processes[0].promote(LATER).await;
    learner.kill().await;
    let back = cluster
        .start(TestCluster::node(LATER.get(), 999), SimDisk::new())
        .await
        .expect("admitted after a while");
    let mut images = back.node.subscribe();
    let votes = images.wait_for(|image| image.voting_role(LATER) == Some(VotingRole::Voter));
    tokio::time::timeout(TOO_LONG, votes)
        .await
        .expect("in time")
        .expect("the node runs");
}

#[tokio::test(start_paused = true)]
async fn a_newer_member_list_is_accepted_once() {
    let (_, processes, _learner) = three_and_a_learner().await;
    let node = &processes[0].node;
    let image = node.image();
    let newer = MemberList {
        index: image.index() + 1000,
        ..MemberList::from(image.as_ref())
    };
    let mut received = node.known_members.subscribe_to_received();
    node.known_members.accept(newer.clone());
    assert!(received.has_changed().expect("the node runs"));
    received.mark_unchanged();
    node.known_members.accept(newer);
    assert!(
        !received.has_changed().expect("the node runs"),
        "it is not newer than the one before"
    );
}
