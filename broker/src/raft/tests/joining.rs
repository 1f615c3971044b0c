//! How new and wiped nodes become members.

use std::time::Duration;

use chronik_base::io::disk::sim::SimDisk;

use super::testing::{ALL_NODES, TestCluster};
use super::{id, leader_of, set, start_all, three_voters};
use crate::metadata::{
    Command, Membership as _, MetadataPlane as _, Outcome, PeerStatus, RaftRole, Refused,
    VotingRole,
};
use crate::raft::core::TICK;
use crate::raft::node::admission::JoinDecision;
use crate::raft::peers::MemberId;
use crate::raft::{BootstrapError, BootstrapPeers, LocalNode};

#[tokio::test(start_paused = true)]
async fn the_first_listed_forms_the_cluster_and_all_become_voters() {
    let (_, processes) = three_voters().await;
    for process in &processes {
        let index = process.node.barrier().await.expect("a leader answers");
        let image = process.node.image();
        assert!(image.index() >= index);
        assert_eq!(
            image
                .all_members()
                .map(|member| member.directory.as_u128())
                .collect::<Vec<_>>(),
            [100, 101, 102]
        );
        assert!(image.members().all_vote((0..3).map(id)));
    }
    let status = processes[leader_of(&processes)].node.status();
    assert_eq!((status.role, status.peers.len()), (RaftRole::Leader, 3));
}

#[tokio::test(start_paused = true)]
async fn a_wiped_voter_comes_back_as_another_member_and_votes_once_it_has_caught_up() {
    let (cluster, mut processes) = three_voters().await;
    let at = (leader_of(&processes) + 1) % 3;
    let wiped = processes.remove(at);
    let node = wiped.local.node;
    wiped.kill().await;
    let back = cluster
        .start(TestCluster::node(node.get(), 999), SimDisk::new())
        .await
        .expect("admitted after a while");
    let mut images = back.node.subscribe();
    images
        .wait_for(|image| image.members().voters.len() == 3)
        .await
        .expect("the node runs");
    let image = processes[0].node.image();
    assert_eq!(
        image.member(node).expect("a member").directory.as_u128(),
        999
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_that_missed_that_another_was_wiped_hears_it_as_its_leader() {
    let (cluster, mut processes) = three_voters().await;
    let at = (leader_of(&processes) + 1) % 3;
    let wiped = processes.remove(at);
    let node = wiped.local.node;
    wiped.kill().await;
    let leader = processes.remove(leader_of(&processes));
    // With five voters, three are enough to admit the wiped node while another one is away.
    let mut later = Vec::new();
    for other in [3, 4] {
        later.push(
            cluster
                .start(
                    TestCluster::node(other, 100 + other as u128),
                    SimDisk::new(),
                )
                .await
                .expect("admitted"),
        );
        leader.promote(id(other)).await;
    }
    let away = processes.remove(0);
    away.node.barrier().await.expect("it knows the others");
    let local = away.local.clone();
    let disk = away.kill().await;
    let back = cluster
        .start(TestCluster::node(node.get(), 999), SimDisk::new())
        .await
        .expect("admitted after a while");
    back.node
        .subscribe()
        .wait_for(|image| image.voting_role(node) == Some(VotingRole::Voter))
        .await
        .expect("the node runs");
    leader
        .node
        .transfer_leadership(node)
        .await
        .expect("it votes");
    back.node
        .leadership()
        .wait_for(Option::is_some)
        .await
        .expect("the node runs");
    let returned = cluster.start(local, disk).await.expect("it has metadata");
    let heard = tokio::time::timeout(Duration::from_secs(20), returned.node.barrier()).await;
    heard.expect("in time").expect("the leader answers");
    assert_eq!(later[0].node.propose(set("after")).await, Ok(Outcome::Done));
}

#[tokio::test(start_paused = true)]
async fn a_second_process_with_a_nodes_id_is_refused_and_told_so() {
    let (cluster, processes) = three_voters().await;
    let second = LocalNode {
        address: "elsewhere:9391".to_owned(),
        ..TestCluster::node(2, 999)
    };
    let refused = cluster
        .start(second, SimDisk::new())
        .await
        .err()
        .expect("the first is alive");
    assert!(
        matches!(refused, BootstrapError::NodeIdInUse { node, .. } if node == id(2)),
        "{refused}"
    );
    assert_eq!(
        processes[0]
            .node
            .image()
            .member(id(2))
            .expect("a member")
            .directory
            .as_u128(),
        102
    );
}

#[tokio::test(start_paused = true)]
async fn later_nodes_find_the_cluster_by_seeds_and_learn() {
    let (cluster, processes) = three_voters().await;
    let cluster = TestCluster {
        peers: BootstrapPeers {
            initial_voters: Vec::new(),
            seeds: cluster.peers.seeds.clone(),
        },
        ..cluster
    };
    let learner = cluster
        .start(TestCluster::node(7, 107), SimDisk::new())
        .await
        .expect("admitted");
    let mut images = learner.node.subscribe();
    images
        .wait_for(|image| image.members().learners.len() == 1)
        .await
        .expect("the node runs");
    assert_eq!(learner.node.propose(set("learnt")).await, Ok(Outcome::Done));
    processes[0].promote(id(7)).await;
    assert_eq!(processes[0].node.image().members().voters.len(), 4);
    learner.demote(id(7)).await;
    learner.remove(id(2)).await;
    assert!(processes[0].node.barrier().await.is_ok());
    assert_eq!(processes[0].node.image().members().voters.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_seed_that_is_a_name_of_all_nodes_leads_to_each_of_them() {
    let (cluster, _processes) = three_voters().await;
    let seeds = vec![ALL_NODES.to_owned()];
    let cluster = TestCluster {
        peers: BootstrapPeers {
            initial_voters: Vec::new(),
            seeds,
        },
        ..cluster
    };
    let joined = tokio::time::timeout(
        Duration::from_secs(5),
        cluster.start(TestCluster::node(7, 107), SimDisk::new()),
    )
    .await;
    let learner = joined
        .expect("although the name leads to the node itself first")
        .expect("admitted");
    let mut images = learner.node.subscribe();
    images
        .wait_for(|image| image.members().learners.len() == 1)
        .await
        .expect("the node runs");
    assert_eq!(learner.node.propose(set("learnt")).await, Ok(Outcome::Done));
}

#[tokio::test(start_paused = true)]
async fn a_node_of_another_cluster_is_not_admitted() {
    let (cluster, processes) = three_voters().await;
    let stranger = LocalNode {
        cluster_id: "cluster-2".to_owned(),
        ..TestCluster::node(8, 108)
    };
    let cluster = TestCluster {
        peers: BootstrapPeers {
            initial_voters: Vec::new(),
            seeds: cluster.peers.seeds.clone(),
        },
        ..cluster
    };
    let joined = tokio::time::timeout(
        Duration::from_secs(5),
        cluster.start(stranger, SimDisk::new()),
    )
    .await;
    assert!(joined.is_err(), "it waits for its own cluster");
    assert!(processes[0].node.image().member(id(8)).is_none());
}

#[tokio::test(start_paused = true)]
async fn the_only_initial_voter_forms_no_cluster_before_every_seed_has_answered() {
    // Node 1 is a seed.
    let cluster = TestCluster::with_voters(1);
    let alone = tokio::time::timeout(
        Duration::from_secs(20),
        cluster.start(TestCluster::node(0, 100), SimDisk::new()),
    )
    .await;
    assert!(
        alone.is_err(),
        "node 1 may know a cluster that node 0 was part of before it lost its data"
    );
    let both = [0, 1]
        .map(|node| cluster.start(TestCluster::node(node, 100 + node as u128), SimDisk::new()));
    for started in futures::future::join_all(both).await {
        let node = started.expect("both are new").node;
        node.barrier().await.expect("node 0 leads");
        assert_eq!(
            node.image()
                .member(id(0))
                .expect("it formed the cluster")
                .directory
                .as_u128(),
            100
        );
    }
}

#[tokio::test(start_paused = true)]
async fn initial_voters_that_are_all_empty_wait_for_no_node_that_is_yet_to_come() {
    let mut cluster = TestCluster::with_voters(3);
    cluster.peers.seeds.push("node4:9391".to_owned());
    let nodes: Vec<LocalNode> = (0..3)
        .map(|node| TestCluster::node(node, 100 + node as u128))
        .collect();
    tokio::time::timeout(Duration::from_secs(20), start_all(&cluster, &nodes))
        .await
        .expect("they form a cluster");
}

#[tokio::test(start_paused = true)]
async fn a_wiped_voter_that_can_not_be_removed_is_told_why() {
    let (_, mut processes) = three_voters().await;
    let leader = processes.remove(leader_of(&processes));
    let wiped = processes.remove(0);
    let node = wiped.local.node;
    wiped.kill().await;
    // While the leader still counts it as active, the next voter would be demoted at once, and the
    // group would lose its majority.
    let silent =
        |peer: &PeerStatus| peer.node == node && peer.since_contact > Some(Duration::from_secs(2));
    while !leader.node.status().peers.iter().any(silent) {
        tokio::time::sleep(TICK).await;
    }
    for other in [&processes[0].local, &leader.local] {
        let command = Command::SetMemberVote {
            node: other.node,
            directory: other.directory,
            vote: false,
        };
        assert_eq!(leader.node.propose(command).await, Ok(Outcome::Done));
    }
    let back = MemberId {
        node,
        directory: uuid::Uuid::from_u128(999),
    };
    let answer = leader
        .node
        .admit(back, "elsewhere:9391".to_owned(), true)
        .await;
    assert_eq!(
        answer,
        Ok(JoinDecision::Refused(Refused::LastVoter)),
        "it is the only member that is to vote"
    );
}
