//! Nodes whose files are damaged, while they are stopped and while they run.

use std::io::IoSlice;
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use chronik_base::io::disk::sim::SimDisk;
use chronik_base::io::disk::{Disk as _, OpenMode};

use super::testing::{Process, TestCluster};
use super::{id, leader_of, set, start_all, three_voters};
use crate::metadata::{Membership as _, MetadataPlane as _, Outcome, VotingRole};
use crate::raft::{BootstrapError, FileCheck, LocalNode};

/// Far longer than anything takes here.
const TOO_LONG: Duration = Duration::from_secs(20);
const DIR: &str = "/data/wal/__meta";

/// Changes a byte in the first file with this extension.
fn flip(disk: &SimDisk, extension: &str) {
    let entries = disk.list(Path::new(DIR)).expect("no faults");
    let entry = entries.iter().find(|it| it.name.ends_with(extension));
    let path = Path::new(DIR).join(&entry.expect("there is one").name);
    let file = disk.open(&path, OpenMode::Write).expect("no faults");
    let mut byte = [0];
    file.read_exact_at(&mut byte, 13).expect("no faults");
    file.write_all_at(&[IoSlice::new(&[byte[0] ^ 1])], 13)
        .expect("no faults");
}

const FAULTS: [fn(&SimDisk); 3] = [
    |disk| flip(disk, ".log"),
    |disk| flip(disk, ".snapshot"),
    |disk| disk.remove_dir_all(Path::new(DIR)).expect("no faults"),
];

async fn stop(process: Process) -> (LocalNode, SimDisk) {
    (process.local.clone(), process.kill().await)
}

async fn propose(process: &Process, value: &str) {
    // A snapshot that arrives would leave the outcome unknown.
    process.node.barrier().await.expect("a leader answers");
    assert_eq!(process.node.propose(set(value)).await, Ok(Outcome::Done));
}

#[tokio::test(start_paused = true)]
async fn each_voter_in_turn_gets_its_metadata_back_and_stays_the_same_member() {
    let (cluster, mut processes) = three_voters().await;
    let members = processes[0].node.image().members();
    for fault in FAULTS {
        for takes_leader in [true, false] {
            let victim = (leader_of(&processes) + usize::from(!takes_leader)) % 3;
            let (local, disk) = stop(processes.remove(victim)).await;
            fault(&disk);
            let healed = tokio::time::timeout(TOO_LONG, cluster.start(local, disk)).await;
            let healed = healed.expect("in time").expect("admitted");
            propose(&healed, "healed").await;
            assert_eq!(healed.node.image().members(), members);
            processes.push(healed);
        }
    }
    for process in processes {
        process.kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_has_lost_a_committed_entry_waits_for_the_other_one_that_has_it() {
    let (cluster, mut processes) = three_voters().await;
    let behind = stop(processes.remove(2)).await;
    propose(&processes[0], "on two nodes").await;
    let index = processes[0].node.image().index();
    let complete = stop(processes.remove(1)).await;
    let (first, disk) = stop(processes.remove(0)).await;
    flip(&disk, ".log");
    let behind = cluster.start(behind.0, behind.1).await.expect("intact");
    let changes = disk.fault_points();
    let mut healing = pin!(cluster.start(first, disk.clone()));
    assert!(tokio::time::timeout(TOO_LONG, &mut healing).await.is_err());
    assert_eq!((behind.node.leader(), disk.fault_points()), (None, changes));
    let _complete = cluster.start(complete.0, complete.1).await.expect("intact");
    let healed = tokio::time::timeout(TOO_LONG, healing).await;
    let healed = healed.expect("in time").expect("admitted");
    assert!(healed.node.barrier().await.expect("a leader answers") > index);
}

#[tokio::test(start_paused = true)]
async fn the_first_voter_forms_no_new_cluster_with_nodes_that_are_empty() {
    let (cluster, mut processes) = three_voters().await;
    let (first, disk) = stop(processes.remove(0)).await;
    for process in processes {
        process.kill().await;
    }
    disk.remove_dir_all(Path::new(DIR)).expect("no faults");
    let empty = |node| cluster.start(TestCluster::node(node, 900), SimDisk::new());
    tokio::select! {
        refused = cluster.start(first, disk) => assert_eq!(refused.err(), Some(BootstrapError::OnlyVoter)),
        _ = futures::future::join(empty(1), empty(2)) => panic!("there is no cluster to join"),
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_is_refused_and_a_learner_is_healed() {
    let mut cluster = TestCluster::with_voters(1);
    let seeds = cluster.peers.seeds.split_off(1);
    let voter = start_all(&cluster, &[TestCluster::node(0, 100)])
        .await
        .remove(0);
    let learner = cluster
        .start(TestCluster::node(1, 101), SimDisk::new())
        .await;
    let learner = learner.expect("admitted");
    propose(&learner, "before").await;
    let (local, disk) = stop(learner).await;
    flip(&disk, ".log");
    let learner = cluster.start(local, disk).await.expect("admitted");
    propose(&learner, "after").await;
    assert_eq!(
        learner.node.image().voting_role(id(1)),
        Some(VotingRole::Learner)
    );
    let (local, disk) = stop(voter).await;
    flip(&disk, ".log");
    for seeds in [Vec::new(), seeds] {
        cluster.peers.seeds = seeds;
        let changes = disk.fault_points();
        let refused =
            tokio::time::timeout(TOO_LONG, cluster.start(local.clone(), disk.clone())).await;
        assert_eq!(
            refused.expect("in time").err(),
            Some(BootstrapError::OnlyVoter)
        );
        assert_eq!(disk.fault_points(), changes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_node_writes_its_damaged_files_again() {
    let mut cluster = TestCluster::with_voters(1);
    cluster.peers.seeds.clear();
    let mut process = start_all(&cluster, &[TestCluster::node(0, 100)])
        .await
        .remove(0);
    for fault in FAULTS {
        propose(&process, "before").await;
        fault(&process.disk);
        let check = process.node.verify_files().await;
        assert!(matches!(check, Some(FileCheck::Repaired(_))), "{check:?}");
        propose(&process, "after").await;
        let check = process.node.verify_files().await;
        assert!(matches!(check, Some(FileCheck::Intact)), "{check:?}");
        let index = process.node.image().index();
        let (local, disk) = stop(process).await;
        process = cluster.start(local, disk.crash(1)).await.expect("intact");
        assert_eq!(
            process.node.image().index(),
            index + 1,
            "with the new leader's entry"
        );
    }
    flip(&process.disk, ".log");
    process.disk.set_capacity(Some(process.disk.used()));
    let check = process.node.verify_files().await;
    assert!(matches!(check, Some(FileCheck::Unfinished(_))), "{check:?}");
    process.kill().await;
}
