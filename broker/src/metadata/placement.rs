//! Places the replicas of new partitions: round robin over the racks, and over the nodes within
//! each rack.
//!
//! The same nodes and the same `start` always give the same placement. The proposer of a command
//! calls this, and `apply` checks the result.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::NodeId;

use super::degradation::MIN_COPIES;
use super::heartbeat::FullDisks;
use super::image::Image;
use super::replication::MIN_INSYNC_REPLICAS;
use super::spread::{Fit, Racks, Standing};
use super::topology::Node;

/// The most partitions that one request can create.
pub const MAX_NEW_PARTITIONS: i64 = 10_000;

/// The reason for which replicas can't be placed. The messages are the same as Apache Kafka's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    #[error(
        "The target replication factor of {replication_factor} cannot be reached because only {nodes} broker(s) are \
         registered."
    )]
    TooFewNodes {
        replication_factor: usize,
        nodes: usize,
    },
    #[error("All brokers are currently fenced.")]
    AllFenced,
    #[error("Invalid replication factor 0: the replication factor must be positive.")]
    NoReplicas,
}

/// The number of replicas of new partitions, and how many of them must be in sync for `acks=all`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replication {
    pub factor: usize,
    pub min_insync: usize,
}

impl Replication {
    /// For a topic whose settings are in the image.
    pub fn of_topic(image: &Image, topic: &Arc<str>, factor: usize) -> Self {
        let min_insync = image.min_insync_replicas(topic).value(factor);
        Self { factor, min_insync }
    }

    /// For a topic that will have these settings, by name.
    pub fn of_new_topic<'a>(
        image: &Image,
        mut settings: impl Iterator<Item = (&'a str, &'a str)>,
        factor: usize,
    ) -> Self {
        let own = settings.find(|(name, _)| *name == MIN_INSYNC_REPLICAS);
        let min_insync = image.min_insync_replicas_with(own.map(|(_, value)| value));
        let min_insync = min_insync.value(factor);
        Self { factor, min_insync }
    }

    /// For partitions that need only their leader.
    pub fn without_minimum(factor: usize) -> Self {
        let min_insync = 1;
        Self { factor, min_insync }
    }
}

/// Places the replicas of new partitions on the nodes of a cluster, as [`place`] does.
///
/// Nodes that await addresses get their share, because the placement outlasts that wait, and another
/// replica leads meanwhile. Only a partition without such a replica is placed around them.
pub fn place_in(
    image: &Image,
    full_disks: &FullDisks,
    partitions: usize,
    replication: Replication,
    start: usize,
) -> Result<Vec<Vec<NodeId>>, PlacementError> {
    let mut avoided = full_disks.clone();
    let nodes = image.nodes_for_replicas().count().max(1);
    let share = (partitions * replication.factor).div_ceil(nodes);
    avoided.extend(image.nodes_without_room(share as u64));
    // With more replicas, an ISR can do without a degraded node.
    if replication.factor <= MIN_COPIES {
        avoided.extend(image.degraded_nodes().map(|(node, _)| node));
    }
    let ring = Ring::new(image.nodes_for_replicas(), |node| standing(node, &avoided));
    let mut placed = ring.place(partitions, replication, start)?;
    if image.awaiting_addresses.is_empty() {
        return Ok(placed);
    }
    let without_addresses = |node: &Node| {
        let mut standing = standing(node, &avoided);
        standing.is_away |= image.awaits_addresses(node.id);
        standing
    };
    let can_lead =
        |node: &NodeId| (image.node(*node)).is_some_and(|it| without_addresses(it).is_ready());
    let ring = Ring::new(image.nodes_for_replicas(), without_addresses);
    let around = ring.place(partitions, replication, start)?;
    for (replicas, around) in placed.iter_mut().zip(around) {
        if !replicas.iter().any(can_lead) && around.iter().any(can_lead) {
            *replicas = around;
        }
    }
    Ok(placed)
}

/// Places the replicas of `partitions` new partitions on these nodes.
///
/// Leaders are spread evenly over the nodes that are alive. Followers go to racks without a replica
/// first, also to nodes that are fenced or stopping, as long as enough others are left for `acks=all`.
/// Otherwise such nodes, and those whose disks are full, get replicas only if there are too few others.
/// Fenced nodes never lead, the others only if no other node is alive.
///
/// `start` rotates the order of the nodes. Choose it at random, so that small topics don't all start
/// at the same node.
pub fn place<'a>(
    nodes: impl Iterator<Item = &'a Node>,
    full_disks: &FullDisks,
    partitions: usize,
    replication_factor: usize,
    start: usize,
) -> Result<Vec<Vec<NodeId>>, PlacementError> {
    let replication = Replication::without_minimum(replication_factor);
    Ring::new(nodes, |node| standing(node, full_disks)).place(partitions, replication, start)
}

fn standing(node: &Node, avoided: &FullDisks) -> Standing {
    Standing {
        is_away: node.fenced || node.stopping,
        is_avoided: avoided.contains(&node.id),
    }
}

/// The nodes in the order in which they get replicas.
struct Ring<'a> {
    /// Those that can lead come first, and then the reserve.
    nodes: Vec<(&'a Node, Standing)>,
    leaders: usize,
    racks: Racks,
}

impl<'a> Ring<'a> {
    fn new(nodes: impl Iterator<Item = &'a Node>, standing: impl Fn(&Node) -> Standing) -> Self {
        let (leaders, reserve): (Vec<&Node>, Vec<&Node>) =
            nodes.partition(|node| standing(node).is_ready());
        // A node that is stopping, or has a full disk, is better than none.
        let (leaders, reserve): (Vec<&Node>, Vec<&Node>) = if leaders.is_empty() {
            reserve.into_iter().partition(|node| !node.fenced)
        } else {
            (leaders, reserve)
        };
        let (leaders, reserve) = (interleave_racks(&leaders), interleave_racks(&reserve));
        let all = leaders.iter().chain(&reserve);
        let ready = leaders.iter().map(|node| (*node, Standing::default()));
        let others = reserve.iter().map(|node| (*node, standing(node)));
        Self {
            nodes: ready.chain(others).collect(),
            leaders: leaders.len(),
            racks: Racks::new(all.map(|node| (node.id.get(), node.rack.as_deref(), true))),
        }
    }

    fn place(
        &self,
        partitions: usize,
        replication: Replication,
        start: usize,
    ) -> Result<Vec<Vec<NodeId>>, PlacementError> {
        if replication.factor == 0 {
            return Err(PlacementError::NoReplicas);
        }
        if self.leaders == 0 {
            return Err(PlacementError::AllFenced);
        }
        if replication.factor > self.nodes.len() {
            return Err(PlacementError::TooFewNodes {
                replication_factor: replication.factor,
                nodes: self.nodes.len(),
            });
        }
        let positions = (start % self.leaders..).take(partitions);
        Ok(positions
            .map(|position| self.replicas_at(position, replication))
            .collect())
    }

    /// The leader is the next node in the ring. With each lap of the ring the followers shift by one,
    /// so that the partitions of one leader have different followers. The reserve takes turns, too.
    fn replicas_at(&self, position: usize, replication: Replication) -> Vec<NodeId> {
        let (leaders, reserve) = (self.leaders, self.nodes.len() - self.leaders);
        let (lap, others) = (position / leaders, leaders - 1);
        let followers = (0..others).map(|step| (position + 1 + (lap + step) % others) % leaders);
        let reserve = (0..reserve).map(|step| leaders + (position + step) % reserve);
        let mut left: Vec<usize> = followers.chain(reserve).collect();
        let mut chosen = vec![position % leaders];
        let mut may_be_away = replication.factor.saturating_sub(replication.min_insync);
        while chosen.len() < replication.factor {
            let fit = |node: usize| match self.racks.fit(node, self.nodes[node].1, &chosen) {
                Fit::NewRackLater if may_be_away == 0 => Fit::Away(0),
                fit => fit,
            };
            // Otherwise a node that is alive is better than one that is not, whatever else it lacks.
            let rank = |node: usize| {
                let fit = fit(node);
                (self.nodes[node].0.fenced && fit != Fit::NewRackLater, fit)
            };
            let best = (left.iter().position(|node| fit(*node) == Fit::NewRack))
                .or_else(|| (0..left.len()).min_by_key(|place| rank(left[*place])));
            let node = left.remove(best.expect("there are as many nodes as replicas"));
            may_be_away = may_be_away.saturating_sub(usize::from(node >= leaders));
            chosen.push(node);
        }
        chosen.iter().map(|node| self.nodes[*node].0.id).collect()
    }
}

/// Orders the nodes so that neighbours are in different racks where possible, by taking one node of
/// each rack in turn.
fn interleave_racks<'a>(nodes: &[&'a Node]) -> Vec<&'a Node> {
    let mut racks: BTreeMap<Option<&str>, Vec<&'a Node>> = BTreeMap::new();
    for &node in nodes {
        racks.entry(node.rack.as_deref()).or_default().push(node);
    }
    for members in racks.values_mut() {
        members.sort_by_key(|node| node.id);
    }
    let longest = racks.values().map(Vec::len).max().unwrap_or(0);
    (0..longest)
        .flat_map(|turn| {
            racks
                .values()
                .filter_map(move |members| members.get(turn).copied())
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::metadata::testing::node;

    fn ids(placement: &[Vec<NodeId>]) -> Vec<Vec<i32>> {
        placement
            .iter()
            .map(|replicas| replicas.iter().map(|node| node.get()).collect())
            .collect()
    }

    fn racked(racks: &[&str]) -> Vec<Node> {
        let with_rack = |(id, rack): (usize, &&str)| Node {
            rack: Some((*rack).to_owned()),
            ..node(id as i32)
        };
        racks.iter().enumerate().map(with_rack).collect()
    }

    #[test]
    fn fenced_nodes_of_a_rack_without_a_replica_come_first_and_in_turn() {
        let mut nodes = racked(&["a", "b", "a", "c", "c"]);
        for node in &mut nodes[2..] {
            node.fenced = true;
        }
        let placed = place(nodes.iter(), &FullDisks::default(), 4, 3, 0).expect("enough nodes");
        let third: BTreeSet<i32> = placed.iter().map(|replicas| replicas[2].get()).collect();
        assert_eq!(third, BTreeSet::from([3, 4]));
    }

    #[test]
    fn leaders_go_round_and_followers_shift_with_each_lap() {
        let nodes: Vec<Node> = (0..3).map(node).collect();
        let placement = place(nodes.iter(), &FullDisks::new(), 6, 2, 0).expect("enough nodes");
        assert_eq!(
            ids(&placement),
            [[0, 1], [1, 2], [2, 0], [0, 2], [1, 0], [2, 1]]
        );
        let turned = place(nodes.iter(), &FullDisks::new(), 2, 1, 2).expect("enough nodes");
        assert_eq!(ids(&turned), [[2], [0]]);
    }

    #[test]
    fn fenced_nodes_hold_replicas_only_when_they_must_and_never_lead() {
        let nodes = [
            node(0),
            Node {
                fenced: true,
                ..node(1)
            },
        ];
        assert_eq!(
            ids(&place(nodes.iter(), &FullDisks::new(), 2, 1, 0).expect("one is alive")),
            [[0], [0]]
        );
        assert_eq!(
            ids(&place(nodes.iter(), &FullDisks::new(), 2, 2, 1).expect("two are registered")),
            [[0, 1], [0, 1]]
        );
    }

    #[test]
    fn a_stopping_node_is_taken_only_when_no_other_is_alive() {
        let stopping = Node {
            stopping: true,
            ..node(1)
        };
        assert_eq!(
            ids(&place(
                [node(0), stopping.clone()].iter(),
                &FullDisks::new(),
                2,
                1,
                0
            )
            .expect("one stays")),
            [[0], [0]]
        );
        let fenced = Node {
            fenced: true,
            ..node(0)
        };
        assert_eq!(
            ids(
                &place([fenced, stopping].iter(), &FullDisks::new(), 1, 1, 0)
                    .expect("one is alive")
            ),
            [[1]]
        );
    }

    #[test]
    fn a_node_with_a_full_disk_gets_replicas_only_if_there_are_too_few_others() {
        let nodes = racked(&["a", "b", "c", "c"]);
        let full_disks: FullDisks = [NodeId::new(1)].into();
        let placed = |replicas| {
            let placement = place(nodes.iter(), &full_disks, 12, replicas, 0);
            placement.expect("enough nodes")
        };
        let is_on_it = |replicas: &Vec<NodeId>| replicas.contains(&NodeId::new(1));
        assert!(!placed(3).iter().any(is_on_it));
        assert!(
            placed(4)
                .iter()
                .all(|replicas| is_on_it(replicas) && replicas[0] != NodeId::new(1))
        );
        let all: FullDisks = nodes.iter().map(|node| node.id).collect();
        assert!(
            place(nodes.iter(), &all, 12, 3, 0).is_ok(),
            "better than none"
        );
        let dead = Node {
            fenced: true,
            ..node(0)
        };
        let nodes = [dead, node(1), node(2)];
        let placed = place(nodes.iter(), &full_disks, 1, 2, 0).expect("enough nodes");
        assert_eq!(ids(&placed), [[2, 1]], "node 0 is dead");
    }

    #[test]
    fn what_cannot_be_placed_is_an_error_that_says_why() {
        let error = place([node(0)].iter(), &FullDisks::new(), 1, 3, 0).expect_err("one node");
        let text = "The target replication factor of 3 cannot be reached because only 1 broker(s) are registered.";
        assert_eq!(error.to_string(), text);
        assert_eq!(
            place([node(0)].iter(), &FullDisks::new(), 1, 0, 0),
            Err(PlacementError::NoReplicas)
        );
        let fenced = Node {
            fenced: true,
            ..node(0)
        };
        assert_eq!(
            place([fenced].iter(), &FullDisks::new(), 1, 1, 0),
            Err(PlacementError::AllFenced)
        );
    }

    #[test]
    fn racks_each_hold_one_replica_before_any_holds_two() {
        let nodes = racked(&["a", "a", "a", "b", "c"]);
        for replicas in place(nodes.iter(), &FullDisks::new(), 20, 3, 0).expect("enough nodes") {
            let racks: BTreeSet<_> = replicas
                .iter()
                .map(|id| &nodes[id.get() as usize].rack)
                .collect();
            assert_eq!(racks.len(), 3, "{replicas:?}");
        }
    }

    proptest! {
        #[test]
        fn replicas_are_distinct_and_leaders_even(count in 1_usize..9, partitions in 1_usize..60, start: usize) {
            let nodes: Vec<Node> = (0..count as i32).map(node).collect();
            let replication_factor = 1 + start % count;
            let placement = place(nodes.iter(), &FullDisks::new(), partitions, replication_factor, start).expect("enough nodes");
            prop_assert_eq!(placement.len(), partitions);
            let mut leads = vec![0_usize; count];
            for replicas in &placement {
                let distinct: BTreeSet<_> = replicas.iter().collect();
                prop_assert_eq!(distinct.len(), replication_factor);
                leads[replicas[0].get() as usize] += 1;
            }
            let (least, most) = (leads.iter().min().copied(), leads.iter().max().copied());
            prop_assert!(most <= least.map(|least| least + 1));
        }
    }
}
