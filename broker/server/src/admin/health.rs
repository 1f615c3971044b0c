//! Unhealthy partitions: offline, without an intact copy, below their minimum ISR, or under-replicated. Also the
//! topics that have only one copy.

use std::cmp::Reverse;

use chronik_base::ids::NodeId;
use chronik_core::metadata::{Image, MinInsync, PartitionRegistration};

use super::damage::lacks_intact_copy;
use super::proto::{self, PartitionHealth};

/// The maximum number of partitions in a response. The others are only counted.
const MAX_LISTED_PARTITIONS: usize = 1000;
/// The same for topics.
const MAX_LISTED_TOPICS: usize = 100;

/// The problems of a partition. Several can be true at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the problems are independent"
)]
struct PartitionProblems {
    /// The number of in-sync replicas that acks=all needs.
    minimum: usize,
    under_replicated: bool,
    under_minimum: bool,
    offline: bool,
    no_intact_copy: bool,
}

impl PartitionProblems {
    fn of(partition: &PartitionRegistration, min_insync: MinInsync) -> Self {
        let minimum = partition.minimum_for_clients(min_insync);
        Self {
            minimum,
            under_replicated: partition.isr.len() < established_replicas(partition),
            under_minimum: partition.isr.len() < minimum,
            offline: partition.leader.is_none(),
            no_intact_copy: lacks_intact_copy(partition),
        }
    }

    /// The worst problem, or `None` for a healthy partition.
    fn worst(self) -> Option<PartitionHealth> {
        match self {
            Self { offline: true, .. } => Some(PartitionHealth::Offline),
            Self {
                no_intact_copy: true,
                ..
            } => Some(PartitionHealth::NoIntactCopy),
            Self {
                under_minimum: true,
                ..
            } => Some(PartitionHealth::UnderMinimum),
            Self {
                under_replicated: true,
                ..
            } => Some(PartitionHealth::UnderReplicated),
            _ => None,
        }
    }
}

/// The number of replicas, without those that a reassignment adds while they are not in sync.
fn established_replicas(partition: &PartitionRegistration) -> usize {
    let copying = partition.adding();
    let copying = copying.filter(|node| !partition.isr.contains(node));
    partition.replicas.len() - copying.count()
}

/// The topics with a partition that has only one replica, or will have after its reassignment.
pub fn unreplicated_topics(image: &Image) -> Option<proto::UnreplicatedTopics> {
    let has_one_copy =
        |it: &PartitionRegistration| established_replicas(it).min(it.target().len()) < 2;
    let topics = image.topics();
    let topics = topics.filter(|topic| topic.partitions.iter().any(|it| has_one_copy(it)));
    let mut names: Vec<&str> = topics.map(|topic| &*topic.name).collect();
    names.sort_unstable();
    let listed = names.iter().take(MAX_LISTED_TOPICS);
    (!names.is_empty()).then(|| proto::UnreplicatedTopics {
        names: listed.map(|name| (*name).to_owned()).collect(),
        total: names.len() as u32,
    })
}

/// Counts all partitions, and those with each problem.
pub fn partition_counts(image: &Image) -> proto::PartitionCounts {
    let mut counts = proto::PartitionCounts {
        topics: image.topic_count() as u32,
        not_spread: image.partitions_not_spread() as u32,
        ..Default::default()
    };
    for topic in image.topics() {
        let min_insync = image.min_insync_replicas(&topic.name);
        for partition in &topic.partitions {
            let problems = PartitionProblems::of(partition, min_insync);
            counts.partitions += 1;
            counts.under_replicated += u32::from(problems.under_replicated);
            counts.under_minimum += u32::from(problems.under_minimum);
            counts.at_minimum += u32::from(partition.isr.len() == problems.minimum);
            counts.offline += u32::from(problems.offline);
            counts.damaged += u32::from(!partition.damaged.is_empty());
            counts.without_intact_copy += u32::from(problems.no_intact_copy);
            counts.reassigning += u32::from(partition.reassignment.is_some());
            counts.not_preferred +=
                u32::from(partition.leader.is_some() && !partition.is_led_by_preferred());
        }
    }
    counts
}

/// Lists the unhealthy partitions, the worst first.
pub fn unhealthy_partitions(image: &Image) -> proto::ListUnhealthyPartitionsResponse {
    let mut partitions = Vec::new();
    for topic in image.topics() {
        let min_insync = image.min_insync_replicas(&topic.name);
        for (id, partition) in topic.indexed() {
            let problems = PartitionProblems::of(partition, min_insync);
            let Some(worst) = problems.worst() else {
                continue;
            };
            partitions.push(proto::UnhealthyPartition {
                topic: topic.name.to_string(),
                partition: id.partition.get(),
                health: worst.into(),
                leader: partition.leader.map(NodeId::get),
                replicas: partition.replicas.iter().map(|node| node.get()).collect(),
                in_sync: partition.isr.iter().map(|node| node.get()).collect(),
                minimum: problems.minimum as u32,
            });
        }
    }
    // The sort is stable, so partitions with the same problem stay in the order of their topics.
    partitions.sort_by_key(|partition| (partition.leader.is_some(), Reverse(partition.health)));
    let total = partitions.len() as u32;
    partitions.truncate(MAX_LISTED_PARTITIONS);
    proto::ListUnhealthyPartitionsResponse { partitions, total }
}
