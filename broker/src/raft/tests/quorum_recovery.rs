//! A survivor becomes the only voter, and the lost voters come back after all.

use std::path::Path;
use std::slice;

use chronik_base::io::disk::Disk as _;
use chronik_base::io::disk::sim::SimDisk;
use chronik_base::io::rng::Rng;
use uuid::Uuid;

use super::data_folders::{LATER, TOO_LONG, propose, start_with_copies, three_and_a_learner};
use super::testing::{Process, TestCluster};
use super::{id, start_all, three_voters, wait_until_all_vote};
use crate::metadata::{ConfigResource, Image, Membership as _, MetadataPlane as _};
use crate::raft::quorum_recovery::{QuorumRecoveryError, RecoveryPlan};
use crate::raft::storage::RaftWalStorage;
use crate::raft::{BootstrapError, LocalNode, RaftError, bootstrap};

type Stopped = (LocalNode, SimDisk);

fn dirs() -> (&'static Path, &'static Path) {
    ("/data/wal/__meta".as_ref(), "/data".as_ref())
}

async fn kill_all(processes: Vec<Process>) -> Vec<Stopped> {
    let mut stopped = Vec::new();
    for process in processes {
        stopped.push((process.local.clone(), process.kill().await));
    }
    stopped
}

fn plan(
    (local, disk): &Stopped,
    lost: Option<&[i32]>,
) -> Result<Option<RecoveryPlan>, QuorumRecoveryError> {
    let lost = lost.map(|it| it.iter().copied().map(id).collect());
    let recovery = Uuid::from_u128(!local.directory.as_u128());
    RecoveryPlan::read(disk, dirs(), false, local.member_id(), lost, recovery)
}

async fn recover(cluster: &TestCluster, survivor: &Stopped, lost: Option<&[i32]>) -> Process {
    let plan = plan(survivor, lost).expect("intact").expect("one of three");
    plan.write(&survivor.1, dirs().0).expect("no faults");
    let mut started = start_with_copies(cluster, slice::from_ref(survivor)).await;
    started.remove(0)
}

fn value(image: &Image) -> Option<&str> {
    image.config(&ConfigResource::BrokerDefault, "name")
}

async fn wait_for_value(process: &Process, wanted: &str) {
    let mut images = process.node.subscribe();
    let has_it = images.wait_for(|image| value(image) == Some(wanted));
    let waited = tokio::time::timeout(TOO_LONG, has_it).await;
    waited.expect("in time").expect("the node runs");
}

async fn failure(process: &mut Process) -> String {
    let failed = tokio::time::timeout(TOO_LONG, process.failure.wait_for(Option::is_some)).await;
    let why = failed.expect("in time").expect("the node runs").clone();
    why.expect("it has failed")
}

#[tokio::test(start_paused = true)]
async fn the_last_entry_counts_and_wiped_initial_voters_join_instead_of_forming_a_group() {
    let (cluster, processes) = three_voters().await;
    // No later record says that it is committed.
    propose(&processes[2].node, "last").await;
    let stopped = kill_all(processes).await;
    let survivor = recover(&cluster, &stopped[2], None).await;
    assert_eq!(value(&survivor.node.image()), Some("last"));
    propose(&survivor.node, "alone").await;
    let start = |node| cluster.start(TestCluster::node(node, 200 + node as u128), SimDisk::new());
    let (first, second) = tokio::join!(start(0), start(1));
    let replacements = [first, second].map(|it| it.expect("admitted"));
    for process in &replacements {
        wait_until_all_vote(process, 3).await;
    }
    survivor.kill().await;
    propose(&replacements[0].node, "without the survivor").await;
}

#[tokio::test(start_paused = true)]
async fn lost_voters_with_a_leader_of_their_own_end_for_good_and_their_learner_changes_sides() {
    let (cluster, mut processes, mut learner) = three_and_a_learner().await;
    let stopped = kill_all(processes.split_off(2)).await;
    propose(&learner.node, "without the survivor").await;
    learner.node.barrier().await.expect("a leader answers");
    let survivor = recover(&cluster, &stopped[0], None).await;
    for mut process in processes {
        let why = failure(&mut process).await;
        assert!(why.contains("recovered without this node"), "{why}");
        let (dir, data_dir) = dirs();
        let checked = RaftWalStorage::check(&process.end().await, dir, data_dir, false);
        assert!(
            matches!(checked, Err(RaftError::Excluded(_))),
            "{checked:?}"
        );
    }
    assert!(
        failure(&mut learner)
            .await
            .contains("start this node again")
    );
    let learner = (learner.local.clone(), learner.end().await);
    let learner = start_with_copies(&cluster, &[learner]).await.remove(0);
    assert_eq!(value(&learner.node.image()), None);
    propose(&survivor.node, "recovered").await;
    wait_for_value(&learner, "recovered").await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_voter_is_not_readmitted_with_damaged_metadata() {
    let (cluster, processes) = three_voters().await;
    let stopped = kill_all(processes).await;
    let _survivor = recover(&cluster, &stopped[2], None).await;
    let (local, disk) = stopped[0].clone();
    disk.remove_dir_all(dirs().0).expect("no faults");
    let refused = cluster.start(local, disk).await.err();
    assert_eq!(refused, Some(BootstrapError::Excluded));
}

#[tokio::test(start_paused = true)]
async fn a_recovered_node_with_damaged_metadata_does_not_ask_the_lost_voters_for_theirs() {
    let (cluster, mut processes) = three_voters().await;
    let local = processes[2].local.clone();
    processes.remove(2).kill().await;
    let rng = Rng::seeded(1);
    for (known_index, is_readmitted) in [(1_000_000_000_005, false), (5, true)] {
        let asked = bootstrap::recover(&local, known_index, &cluster.peers, &cluster.network, &rng);
        let answer = tokio::time::timeout(TOO_LONG, asked).await;
        assert_eq!(answer.is_ok_and(|it| it.is_ok()), is_readmitted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_learner_can_be_the_survivor_and_a_surviving_voter_gets_its_vote_back() {
    let (cluster, mut processes, learner) = three_and_a_learner().await;
    processes.push(learner);
    let stopped = kill_all(processes).await;
    let survivor = recover(&cluster, &stopped[3], Some(&[0, 1])).await;
    let voter = start_with_copies(&cluster, &stopped[2..3]).await.remove(0);
    wait_until_all_vote(&voter, 2).await;
    assert!(voter.node.members().all_vote([id(2), LATER]));
    propose(&survivor.node, "on both").await;
}

#[tokio::test(start_paused = true)]
async fn two_survivors_that_were_both_recovered_leave_each_other_alone() {
    let (cluster, processes) = three_voters().await;
    let stopped = kill_all(processes).await;
    let one = recover(&cluster, &stopped[1], Some(&[0])).await;
    let other = recover(&cluster, &stopped[2], Some(&[0])).await;
    propose(&one.node, "one").await;
    propose(&other.node, "other").await;
    let mut images = other.node.subscribe();
    let changed = images.wait_for(|image| value(image) != Some("other"));
    assert!(tokio::time::timeout(TOO_LONG, changed).await.is_err());
    assert_eq!(value(&one.node.image()), Some("one"));
    for process in [one, other] {
        assert_eq!(process.node.members().voters.len(), 1);
        process.kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_recovery_is_atomic_and_repeatable_and_refuses_wrong_nodes() {
    let cluster = TestCluster::with_voters(3);
    let nodes = [0, 1, 2].map(|node| TestCluster::node(node, 100 + node as u128));
    let stopped = kill_all(start_all(&cluster, &nodes).await).await;
    let refusal = |lost| plan(&stopped[2], Some(lost)).expect_err("refused");
    assert!(matches!(
        refusal(&[0, 2]),
        QuorumRecoveryError::SurvivorLost(_)
    ));
    assert!(matches!(
        refusal(&[0, 9]),
        QuorumRecoveryError::UnknownNode(_)
    ));
    let planned = plan(&stopped[2], None)
        .expect("intact")
        .expect("one of three");
    let (local, disk) = &stopped[2];
    for point in 1.. {
        let crashing = disk.kill();
        crashing.crash_at(point);
        if planned.write(&crashing, dirs().0).is_ok() {
            break;
        }
        let after = plan(&(local.clone(), crashing.crash(point)), None).expect("intact");
        let last_entry = after.map(|it| it.last_entry);
        assert!(
            last_entry.is_none_or(|it| it == planned.last_entry),
            "{point}"
        );
    }
    let disk = disk.kill();
    planned.write(&disk, dirs().0).expect("no faults");
    for seed in 0..10 {
        let repeated = plan(&(local.clone(), disk.crash(seed)), Some(&[0, 1]));
        assert!(repeated.expect("intact").is_none(), "seed {seed}");
    }
}
