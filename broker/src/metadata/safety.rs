//! Checks whether a node can be stopped safely. Depends only on the image.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::ids::{NodeId, TopicPartition};

use super::election;
use super::image::Image;
use super::membership::{TargetRole, VotingRole};
use super::replication::MinInsync;
use super::topology::{Node, PartitionRegistration, Topic};

/// The effect of a stop on the quorum of the Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuorumSafety {
    /// The remaining voters are a quorum.
    Kept,
    /// The remaining voters are not a quorum, because some are not alive or not voters yet. The
    /// stop becomes safe once they are.
    Lost,
    /// The group has too few voters, so it loses its quorum whichever of them stops.
    Unavoidable,
}

/// The effects of stopping a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StopSafety {
    /// Partitions whose ISR would fall below the minimum now, but not if the stop waits until their
    /// replicas are in sync. Also those with a replica that may need the node for its repair.
    pub blocking: Vec<TopicPartition>,
    /// Partitions that become unavailable whenever the node stops, because they have one replica,
    /// or no more than `min.insync.replicas`. A stop does not wait for them.
    pub unavoidable: Vec<TopicPartition>,
    pub quorum: QuorumSafety,
}

impl StopSafety {
    /// Whether the stop does no harm that waiting could prevent.
    pub fn is_safe(&self) -> bool {
        self.blocking.is_empty() && self.quorum != QuorumSafety::Lost
    }
}

/// The effect of a stop on one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PartitionSafety {
    /// Enough replicas remain in sync, or the node is not in the ISR.
    Kept,
    /// See [`StopSafety::blocking`].
    Blocking,
    /// See [`StopSafety::unavoidable`].
    Unavoidable,
}

fn partition_without(
    image: &Image,
    min_insync: MinInsync,
    partition: &PartitionRegistration,
    node: NodeId,
) -> PartitionSafety {
    let stays = |member: &&NodeId| {
        **member != node && image.node(**member).is_some_and(|other| !other.stopping)
    };
    let minimum = partition.minimum_isr(min_insync);
    // It may have the only intact copy, or be the replica whose answer a leader waits for.
    let may_be_needed = partition.damaged.iter().any(|other| {
        let is_waiting = (!other.damage.holes.is_empty() && !other.damage.is_unrepairable)
            || (other.damage.may_lack_end && partition.leader == Some(other.node));
        is_waiting && other.node != node && image.active_epoch(other.node).is_some()
    });
    if may_be_needed && partition.replicas.contains(&node) {
        PartitionSafety::Blocking
    } else if !partition.isr.contains(&node) {
        PartitionSafety::Kept
    } else if partition.replicas.len() <= minimum {
        PartitionSafety::Unavoidable
    } else if partition.isr.iter().filter(stays).count() < minimum {
        PartitionSafety::Blocking
    } else {
        PartitionSafety::Kept
    }
}

/// The effects of stopping `node` now. Nodes that are already stopping count as stopped.
pub fn is_safe_to_stop(image: &Image, node: NodeId) -> StopSafety {
    let mut safety = StopSafety {
        blocking: Vec::new(),
        unavoidable: Vec::new(),
        quorum: quorum_without(image, node),
    };
    for topic in image.topics() {
        let min_insync = image.min_insync_replicas(&topic.name);
        for (id, partition) in topic.indexed() {
            match partition_without(image, min_insync, partition, node) {
                PartitionSafety::Kept => {}
                PartitionSafety::Blocking => safety.blocking.push(id),
                PartitionSafety::Unavoidable => safety.unavoidable.push(id),
            }
        }
    }
    safety
}

/// How many partitions still keep `node` from stopping after its stop was granted. These are the
/// partitions that it leads and that another replica could lead, or that would become unavailable
/// although waiting could prevent it. A partition that can't have another leader, for example
/// because it has one replica, does not count.
pub fn leaders_left(image: &Image, node: NodeId) -> usize {
    let in_topic = |topic: &Arc<Topic>| {
        let min_insync = image.min_insync_replicas(&topic.name);
        let waited_for = |partition: &&Arc<PartitionRegistration>| {
            partition.leader == Some(node)
                && (election::would_change_leader(partition, |other| image.candidate(other))
                    || partition_without(image, min_insync, partition, node)
                        == PartitionSafety::Blocking)
        };
        topic.partitions.iter().filter(waited_for).count()
    };
    image.topics().map(in_topic).sum()
}

fn quorum_without(image: &Image, node: NodeId) -> QuorumSafety {
    let voters: BTreeSet<NodeId> = image
        .voting_roles()
        .filter(|&(_, role)| role == VotingRole::Voter)
        .map(|(voter, _)| voter)
        .collect();
    if !voters.contains(&node) {
        return QuorumSafety::Kept;
    }
    let wanted = image
        .all_members()
        .filter(|member| member.target == TargetRole::Voter)
        .count();
    // Every node with a gRPC address is a member of the Raft group. One that is not a member lost
    // its disk and will be admitted again soon.
    let is_returning = |other: &&Node| other.grpc.is_some() && image.member(other.id).is_none();
    let returning = image.nodes().filter(is_returning).count();
    let majority = voters.len() / 2 + 1;
    let spare_one = |voters: usize| voters > voters / 2 + 1;
    let works = |voter: &&NodeId| {
        image
            .node(**voter)
            .is_some_and(|other| !other.fenced && !other.stopping)
    };
    if !spare_one(voters.len()) {
        // A voter whose disk was replaced is a learner at first. Once it votes, there are enough
        // voters.
        if spare_one(wanted + returning) {
            QuorumSafety::Lost
        } else {
            QuorumSafety::Unavoidable
        }
    } else if voters
        .iter()
        .filter(|voter| **voter != node)
        .filter(works)
        .count()
        < majority
    {
        QuorumSafety::Lost
    } else {
        QuorumSafety::Kept
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::PartitionIndex;

    use super::*;
    use crate::metadata::testing::{Cluster, node};
    use crate::metadata::{Command, Endpoint};

    fn partitions(indexes: &[i32]) -> Vec<TopicPartition> {
        let topic = Cluster::topic_id(1);
        indexes
            .iter()
            .map(|&index| TopicPartition {
                topic,
                partition: PartitionIndex::new(index),
            })
            .collect()
    }

    fn admit(node: i32) -> Command {
        Command::AdmitMember {
            node: NodeId::new(node),
            directory: uuid::Uuid::from_u128(node as u128),
            address: format!("n{node}:9391"),
            vote: true,
        }
    }

    #[test]
    fn a_stop_is_safe_while_the_minimum_stays_in_sync() {
        let mut cluster = Cluster::of(3);
        cluster.create("t", 1, &[&[0, 1, 2]], 2);
        assert!(is_safe_to_stop(&cluster.image(), NodeId::new(0)).is_safe());
        cluster.set_isr("t", &[0, 1]);
        let safety = is_safe_to_stop(&cluster.image(), NodeId::new(0));
        assert_eq!(
            (safety.is_safe(), safety.blocking),
            (false, partitions(&[0]))
        );
        assert!(
            is_safe_to_stop(&cluster.image(), NodeId::new(2)).is_safe(),
            "it is not in sync: nothing is lost"
        );
    }

    #[test]
    fn what_no_order_keeps_available_is_named_and_does_not_block() {
        let mut cluster = Cluster::of(3);
        cluster.create("t", 1, &[&[0], &[0, 1, 2], &[0, 1]], 2);
        let safety = is_safe_to_stop(&cluster.image(), NodeId::new(0));
        assert!(safety.is_safe());
        assert_eq!(safety.unavoidable, partitions(&[0, 2]));
    }

    #[test]
    fn only_leaders_that_can_move_are_left_to_wait_for() {
        let mut cluster = Cluster::of(4);
        cluster.create("single", 1, &[&[0], &[0]], 1);
        cluster.create("minimal", 2, &[&[0, 1]], 2);
        cluster.create("t", 3, &[&[0, 1, 2]], 1);
        cluster.begin_stop(0);
        let left = |cluster: &Cluster| leaders_left(&cluster.image(), NodeId::new(0));
        let leader = |cluster: &Cluster, topic| cluster.partition(topic).leader;
        assert_eq!(leader(&cluster, "single"), Some(NodeId::new(0)));
        assert_eq!(leader(&cluster, "t"), Some(NodeId::new(1)));
        assert_eq!(left(&cluster), 0);

        // Without the other replicas the node leads again, and has the only copy in sync.
        cluster.fence(1);
        cluster.fence(2);
        assert_eq!(leader(&cluster, "t"), Some(NodeId::new(0)));
        assert_eq!(left(&cluster), 1, "a stop can wait for the other replicas");
        assert!(!is_safe_to_stop(&cluster.image(), NodeId::new(0)).is_safe());

        // One replica is back in sync and can lead.
        cluster.unfence(1);
        cluster.set_isr("t", &[0, 1]);
        assert_eq!(left(&cluster), 1);
        cluster.begin_stop(0);
        assert_eq!(
            (leader(&cluster, "t"), left(&cluster)),
            (Some(NodeId::new(1)), 0)
        );
    }

    #[test]
    fn a_node_that_is_stopping_counts_as_gone() {
        let mut cluster = Cluster::of(3);
        cluster.create("t", 1, &[&[0, 1, 2]], 2);
        cluster.begin_stop(1);
        assert!(!is_safe_to_stop(&cluster.image(), NodeId::new(0)).is_safe());
        assert!(
            is_safe_to_stop(&cluster.image(), NodeId::new(1)).is_safe(),
            "its own stop does not count twice"
        );
    }

    #[test]
    fn the_quorum_of_the_metadata_plane_counts_too() {
        let mut cluster = Cluster::of(3);
        let quorum = |cluster: &Cluster| is_safe_to_stop(&cluster.image(), NodeId::new(0)).quorum;
        assert_eq!(
            quorum(&cluster),
            QuorumSafety::Kept,
            "a node that does not vote"
        );
        cluster.set_voters(&[0, 1, 2]);
        assert_eq!(quorum(&cluster), QuorumSafety::Kept);
        cluster.fence(1);
        assert_eq!(quorum(&cluster), QuorumSafety::Lost);
        assert!(!is_safe_to_stop(&cluster.image(), NodeId::new(0)).is_safe());
        cluster.set_voters(&[0, 1]);
        assert_eq!(
            quorum(&cluster),
            QuorumSafety::Unavoidable,
            "two voters can spare none"
        );
        assert!(is_safe_to_stop(&cluster.image(), NodeId::new(0)).is_safe());
        (0..2).for_each(|node| cluster.done(admit(node)));
        assert_eq!(
            quorum(&cluster),
            QuorumSafety::Unavoidable,
            "there are to be two"
        );
        cluster.done(admit(2));
        assert_eq!(
            quorum(&cluster),
            QuorumSafety::Lost,
            "a third one is to vote, and learns yet"
        );
    }

    #[test]
    fn a_wiped_voter_is_waited_for_until_it_is_let_in_again() {
        let mut cluster = Cluster::of(0);
        for id in 0..3 {
            let grpc = Some(Endpoint {
                host: format!("n{id}"),
                port: 9391,
            });
            cluster.register(Node { grpc, ..node(id) }, false);
            cluster.done(admit(id));
        }
        let quorum = |cluster: &Cluster| is_safe_to_stop(&cluster.image(), NodeId::new(0)).quorum;
        let wiped = NodeId::new(2);
        cluster.set_voters(&[0, 1, 2]);
        cluster.fence(2);
        cluster.done(Command::RemoveMember {
            node: wiped,
            directory: uuid::Uuid::from_u128(2),
        });
        cluster.set_voters(&[0, 1]);
        assert_eq!(cluster.image().member(wiped), None);
        assert_eq!(quorum(&cluster), QuorumSafety::Lost);
        cluster.done(Command::UnregisterNode {
            node: wiped,
            only_if_empty: true,
        });
        assert_eq!(
            quorum(&cluster),
            QuorumSafety::Unavoidable,
            "it was removed on purpose: there are to be two"
        );
    }
}
