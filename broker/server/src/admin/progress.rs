//! The progress of drains and reassignments. The metadata image has the partitions that are left,
//! [`ReplicaSizes`] the bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_base::ids::{NodeId, TopicPartition};
use chronik_core::metadata::controller::drain_planner::{DrainBlocker, drain_blocker};
use chronik_core::metadata::{Image, PartitionRegistration, Topic};

use super::proto::{self, DrainState};
use super::replica_sizes::ReplicaSizes;

/// How many partitions are named for each reason that blocks a drain. The others are counted.
const MAX_NAMED_PARTITIONS: usize = 3;
/// The time over which a transfer rate is averaged.
const RATE_WINDOW: Duration = Duration::from_secs(10);

/// All partitions of all topics.
pub(super) fn partitions(
    image: &Image,
) -> impl Iterator<Item = (&Topic, TopicPartition, &PartitionRegistration)> {
    image.topics().flat_map(|topic| {
        topic
            .indexed()
            .map(move |(id, partition)| (topic.as_ref(), id, partition.as_ref()))
    })
}

/// The partitions that are being reassigned, or that a drain will reassign.
pub fn moving_partitions(
    image: &Image,
) -> impl Iterator<Item = (&Topic, TopicPartition, &PartitionRegistration)> {
    let drained: BTreeSet<NodeId> = image.drains().map(|(node, _)| node).collect();
    partitions(image).filter(move |(_, _, partition)| {
        partition.reassignment.is_some()
            || partition
                .replicas
                .iter()
                .any(|replica| drained.contains(replica))
    })
}

/// The nodes that have, or will have, a replica of a moving partition.
pub fn nodes_of_moving_partitions(image: &Image) -> BTreeSet<NodeId> {
    moving_partitions(image)
        .flat_map(|(_, _, partition)| partition.replicas.iter().copied())
        .collect()
}

/// The reassignments in progress, either of `topics` or, if that is empty, of all topics.
pub fn reassignments(
    image: &Image,
    sizes: &ReplicaSizes,
    topics: &[String],
) -> Vec<proto::Reassignment> {
    let requested: BTreeSet<&str> = topics.iter().map(String::as_str).collect();
    let is_requested = |topic: &Topic| requested.is_empty() || requested.contains(&*topic.name);
    let ids = |nodes: &mut dyn Iterator<Item = NodeId>| nodes.map(NodeId::get).collect();
    partitions(image)
        .filter(|(topic, _, partition)| partition.reassignment.is_some() && is_requested(topic))
        .map(|(topic, id, partition)| proto::Reassignment {
            topic: topic.name.to_string(),
            partition: id.partition.get(),
            replicas: ids(&mut partition.replicas.iter().copied()),
            adding: ids(&mut partition.adding()),
            removing: ids(&mut partition.removing()),
            bytes_left: sizes.bytes_left(&id, partition),
        })
        .collect()
}

/// The progress of a node's drain, or `None` if the node is not being drained.
pub fn drain(image: &Image, sizes: &ReplicaSizes, node: NodeId) -> Option<proto::Drain> {
    let plan = image.drain(node)?;
    let mut moving = 0;
    let mut left = 0;
    let mut bytes_left = Some(0_u64);
    let mut blocked: BTreeMap<DrainBlocker, Vec<String>> = BTreeMap::new();
    for (topic, id, partition) in partitions(image).filter(|(_, _, it)| it.replicas.contains(&node))
    {
        left += 1;
        let bytes = if partition.removing().any(|it| it == node) {
            moving += 1;
            sizes.bytes_left(&id, partition)
        } else {
            sizes.leader_bytes(&id, partition)
        };
        bytes_left = bytes_left
            .zip(bytes)
            .map(|(sum, bytes)| sum.saturating_add(bytes));
        if let Some(blocker) = drain_blocker(image, partition) {
            blocked
                .entry(blocker)
                .or_default()
                .push(format!("{}-{}", topic.name, id.partition));
        }
    }
    let state = if left == 0 {
        DrainState::Done
    } else {
        DrainState::Moving
    };
    Some(proto::Drain {
        node: node.get(),
        state: state.into(),
        // The node may have got more partitions since the drain began.
        partitions_total: plan.partitions.max(left),
        partitions_left: left,
        partitions_moving: moving,
        bytes_left,
        bytes_per_second: None,
        blocked: explain_blockers(&blocked),
    })
}

/// A drain that was cancelled, or whose node was removed.
pub fn ended_drain(node: NodeId) -> proto::Drain {
    proto::Drain {
        node: node.get(),
        state: DrainState::Ended.into(),
        ..Default::default()
    }
}

/// Says what blocks a drain, and which partitions.
fn explain_blockers(blocked: &BTreeMap<DrainBlocker, Vec<String>>) -> String {
    let explain = |(blocker, partitions): (&DrainBlocker, &Vec<String>)| {
        let named = partitions
            .iter()
            .take(MAX_NAMED_PARTITIONS)
            .map(String::as_str)
            .collect::<Vec<_>>()
            .join(", ");
        match partitions.len().saturating_sub(MAX_NAMED_PARTITIONS) {
            0 => format!("{blocker}: {named}"),
            more => format!("{blocker}: {named} and {more} more"),
        }
    };
    blocked.iter().map(explain).collect::<Vec<_>>().join("; ")
}

/// Measures how fast the added replicas of reassignments grow, averaged over ten seconds.
#[derive(Debug, Default)]
pub struct TransferRate {
    /// The last known size of each replica in the last sample. `None` if its node has not answered
    /// since the first sample.
    sizes: BTreeMap<(TopicPartition, NodeId), Option<u64>>,
    /// The time of each sample, and the bytes that were received between the first sample and it.
    samples: Vec<(Duration, u64)>,
}

impl TransferRate {
    /// Adds a sample of the replica sizes, which are `None` for nodes that did not answer. `now`
    /// must not decrease. Returns the rate in bytes per second, which needs at least two samples.
    pub fn sample(
        &mut self,
        now: Duration,
        mut sizes: BTreeMap<(TopicPartition, NodeId), Option<u64>>,
    ) -> Option<u64> {
        // A replica that was not in the last sample is new, so all its bytes count. Before the first
        // sample nothing is known, so none count.
        let size_of_new = (!self.samples.is_empty()).then_some(0);
        let mut total = self.samples.last().map_or(0, |&(_, bytes)| bytes);
        for (replica, size) in &mut sizes {
            let known = self.sizes.get(replica).copied().unwrap_or(size_of_new);
            if let (Some(bytes), Some(before)) = (*size, known) {
                total = total.saturating_add(bytes.saturating_sub(before));
            }
            *size = size.or(known);
        }
        self.sizes = sizes;
        self.samples.push((now, total));
        // The newest of the samples outside the window stays, so that the whole window is covered.
        let outdated = self
            .samples
            .iter()
            .filter(|(at, _)| now.saturating_sub(*at) >= RATE_WINDOW)
            .count();
        self.samples.drain(..outdated.saturating_sub(1));
        let &(from, bytes) = self.samples.first()?;
        let elapsed = now.saturating_sub(from).as_millis() as u64;
        (elapsed > 0).then(|| ((u128::from(total - bytes) * 1000) / u128::from(elapsed)) as u64)
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::{PartitionIndex, TopicId};
    use uuid::Uuid;

    use super::*;

    /// The rate after each sample. The samples are one second apart, and have the sizes of one
    /// partition's replicas on nodes 1, 2, ….
    fn rates(samples: &[&[Option<u64>]]) -> Vec<Option<u64>> {
        let partition = TopicPartition {
            topic: TopicId::from_uuid(Uuid::from_u128(7)).expect("not zero"),
            partition: PartitionIndex::new(0),
        };
        let mut rate = TransferRate::default();
        let sample = |(second, sizes): (u64, &&[Option<u64>])| {
            let replicas = (1..).map(|node| (partition, NodeId::new(node)));
            let sizes = replicas.zip(sizes.iter().copied()).collect();
            rate.sample(Duration::from_secs(second), sizes)
        };
        (0..).zip(samples).map(sample).collect()
    }

    #[test]
    fn after_a_missing_answer_only_the_new_bytes_count() {
        let rates = rates(&[
            &[Some(5000), Some(7000)],
            &[Some(5100), Some(7100)],
            &[Some(5200), None],
            &[Some(5300), Some(7300)],
        ]);
        assert_eq!(rates, [None, Some(200), Some(150), Some(200)]);
    }

    #[test]
    fn bytes_from_before_the_first_answer_do_not_count() {
        let rates = rates(&[
            &[Some(5000), None],
            &[Some(5100), None],
            &[Some(5200), Some(7200)],
            &[Some(5300), Some(7500)],
        ]);
        assert_eq!(rates, [None, Some(100), Some(100), Some(200)]);
    }

    #[test]
    fn all_bytes_of_replicas_that_are_added_later_count() {
        let rates = rates(&[&[], &[Some(100), None], &[Some(100), Some(300)]]);
        assert_eq!(rates, [None, Some(100), Some(200)]);
    }
}
