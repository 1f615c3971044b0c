//! Whole Raft nodes: one alone, and clusters on a network in memory or on real TCP.

use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::disk::sim::SimDisk;
use testing::{Process, TestCluster};

use crate::metadata::{Command, ConfigResource, Membership as _, MetadataPlane as _};
use crate::raft::LocalNode;

mod damage;
mod data_folders;
mod joining;
mod quorum_recovery;
mod rejoining;
mod replication;
mod single_node;
pub(super) mod testing;
mod versions;

fn id(node: i32) -> NodeId {
    NodeId::new(node)
}

fn set(value: &str) -> Command {
    let changes = vec![("name".to_owned(), Some(value.to_owned()))];
    Command::SetConfigs {
        resource: ConfigResource::BrokerDefault,
        changes,
    }
}

/// Starts all nodes at the same time, and waits until all are voters.
async fn start_all(cluster: &TestCluster, nodes: &[LocalNode]) -> Vec<Process> {
    let starting = nodes
        .iter()
        .map(|node| cluster.start(node.clone(), SimDisk::new()));
    let processes: Vec<Process> = futures::future::join_all(starting)
        .await
        .into_iter()
        .map(|started| started.expect("it starts"))
        .collect();
    for process in &processes {
        wait_until_all_vote(process, nodes.len()).await;
    }
    processes
}

async fn wait_until_all_vote(process: &Process, count: usize) {
    let mut images = process.node.subscribe();
    let waited = images.wait_for(|image| image.members().voters.len() == count);
    tokio::time::timeout(Duration::from_secs(20), waited)
        .await
        .expect("in time")
        .expect("the node runs");
}

async fn three_voters() -> (TestCluster, Vec<Process>) {
    let cluster = TestCluster::with_voters(3);
    let nodes: Vec<LocalNode> = (0..3)
        .map(|node| TestCluster::node(node, 100 + node as u128))
        .collect();
    let processes = start_all(&cluster, &nodes).await;
    (cluster, processes)
}

/// The position of the leader in `processes`.
fn leader_of(processes: &[Process]) -> usize {
    let leads = |process: &Process| process.node.leadership().borrow().is_some();
    processes.iter().position(leads).expect("one leads")
}
