//! The health of the cluster in one sentence.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::components::Level;
use crate::facts::{Cluster, DiskState, Node, NodeStatus};
use crate::format::count;

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Health {
    pub level: Level,
    pub summary: String,
}

impl Health {
    /// Names the first cause and the worst effect. `statuses` lacks the nodes that did not answer.
    pub(crate) fn new(cluster: &Cluster, statuses: &BTreeMap<i32, NodeStatus>) -> Self {
        let problems: Vec<_> = [cause(cluster, statuses), effect(cluster)]
            .into_iter()
            .flatten()
            .collect();
        let level = problems.iter().map(|(level, _)| *level).max();
        let parts: Vec<_> = problems.into_iter().map(|(_, text)| text).collect();
        let mut summary = match (level, cluster.nodes.len()) {
            (Some(_), _) => parts.join("; "),
            (None, 1) => "The node is healthy".to_owned(),
            (None, nodes) => format!("All {nodes} nodes are healthy"),
        };
        if let Some(first) = summary.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        Self {
            level: level.unwrap_or(Level::Good),
            summary,
        }
    }
}

fn cause(cluster: &Cluster, statuses: &BTreeMap<i32, NodeStatus>) -> Option<(Level, String)> {
    let nodes = |is_meant: &dyn Fn(&Node) -> bool, one: &str, several: &str| {
        let ids: Vec<_> = cluster
            .nodes
            .iter()
            .filter(|it| is_meant(it))
            .map(|it| it.id)
            .collect();
        let text = match ids[..] {
            [] => return None,
            [id] => format!("node {id} {one}"),
            [first, second] => format!("nodes {first} and {second} {several}"),
            _ => format!("{} nodes {several}", ids.len()),
        };
        Some((Level::Warning, text))
    };
    let disk = |status: &NodeStatus| {
        let problem = status.disks.iter().find_map(|disk| match disk.state {
            DiskState::Online => None,
            DiskState::Full => Some("is full"),
            DiskState::Stalled => Some("is stalled"),
            DiskState::Failed => Some("has failed"),
        })?;
        Some((
            Level::Bad,
            format!("a disk of node {} {problem}", status.node),
        ))
    };
    let degraded = |node: &Node| {
        let why = node.degraded_because()?;
        Some((
            Level::Warning,
            format!("node {} is degraded: {why}", node.id),
        ))
    };
    nodes(&|it| it.fenced, "is down", "are down")
        .or_else(|| {
            nodes(
                &|it| !statuses.contains_key(&it.id),
                "does not answer",
                "do not answer",
            )
        })
        .or_else(|| statuses.values().find_map(disk))
        .or_else(|| cluster.nodes.iter().find_map(degraded))
        .or_else(|| {
            nodes(
                &Node::is_in_maintenance,
                "is in maintenance",
                "are in maintenance",
            )
        })
}

fn effect(cluster: &Cluster) -> Option<(Level, String)> {
    if cluster.controller.is_none() {
        return Some((Level::Bad, "the cluster has no controller".to_owned()));
    }
    let partitions = cluster.partitions;
    let effects = [
        (partitions.offline, Level::Bad, "offline"),
        (
            partitions.without_intact_copy,
            Level::Bad,
            "damaged, with no intact copy",
        ),
        (
            partitions.recovering,
            Level::Bad,
            "loading from the object store",
        ),
        (
            partitions.under_min_isr,
            Level::Bad,
            "below min.insync.replicas",
        ),
        (partitions.damaged, Level::Warning, "damaged on a node"),
        (
            partitions.under_replicated,
            Level::Warning,
            "under-replicated",
        ),
    ];
    let (number, level, state) = effects.into_iter().find(|(number, ..)| *number > 0)?;
    let verb = if number == 1 { "is" } else { "are" };
    Some((
        level,
        format!("{} {verb} {state}", count(number, "partition")),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::{Degradation, PartitionCounts, RaftRole, Traffic};

    #[test]
    fn the_sentence_has_the_cause_and_the_worst_effect() {
        let node = |id, fenced| Node {
            id,
            fenced,
            ..Node::default()
        };
        let mut cluster = Cluster {
            controller: Some(1),
            nodes: vec![node(1, false), node(2, true)],
            partitions: PartitionCounts {
                under_replicated: 41,
                ..PartitionCounts::default()
            },
            ..Cluster::default()
        };
        let health = |cluster: &Cluster| {
            let health = Health::new(cluster, &BTreeMap::new());
            (health.level, health.summary)
        };
        let expected = "Node 2 is down; 41 partitions are under-replicated";
        assert_eq!(health(&cluster), (Level::Warning, expected.to_owned()));
        cluster.partitions.recovering = 2;
        let expected = "Node 2 is down; 2 partitions are loading from the object store";
        assert_eq!(health(&cluster), (Level::Bad, expected.to_owned()));
        cluster.partitions.without_intact_copy = 1;
        let expected = "Node 2 is down; 1 partition is damaged, with no intact copy";
        assert_eq!(health(&cluster), (Level::Bad, expected.to_owned()));
        cluster.partitions.offline = 1;
        assert_eq!(
            health(&cluster),
            (
                Level::Bad,
                "Node 2 is down; 1 partition is offline".to_owned()
            )
        );
        cluster.nodes[1].fenced = false;
        cluster.controller = None;
        assert_eq!(
            health(&cluster).1,
            "Nodes 1 and 2 do not answer; the cluster has no controller"
        );
    }

    #[test]
    fn a_degraded_node_is_named_before_one_in_maintenance() {
        let node = |id, is_maintenance| Node {
            id,
            degradation: Some(Degradation {
                is_maintenance,
                description: "its disk is slow".to_owned(),
            }),
            ..Node::default()
        };
        let status = |node| NodeStatus {
            node,
            started_at_ms: 0,
            raft_role: RaftRole::Follower,
            raft_term: 1,
            raft_applied: 1,
            disks: Vec::new(),
            size_bytes: 0,
            connections: 0,
            traffic: Traffic::default(),
            produce_p99_ms: None,
        };
        let statuses = BTreeMap::from([(1, status(1)), (2, status(2))]);
        let mut cluster = Cluster {
            controller: Some(1),
            nodes: vec![node(1, true), node(2, false)],
            ..Cluster::default()
        };
        let summary = |cluster: &Cluster| Health::new(cluster, &statuses).summary;
        assert_eq!(summary(&cluster), "Node 2 is degraded: its disk is slow");
        cluster.nodes[1].degradation = None;
        assert_eq!(summary(&cluster), "Node 1 is in maintenance");
    }
}
