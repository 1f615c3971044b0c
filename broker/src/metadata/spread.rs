//! The placement rule: a partition is in as many racks as possible. That is the smaller of the number
//! of its replicas, and of the racks that have a node which is not drained. Everything that chooses
//! nodes for replicas asks [`Racks`].
//!
//! Nodes without a rack count together as one more rack when replicas are placed. But no partition
//! has to be there, because they may well be in the same place as the others.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ids::NodeId;

use super::image::Image;

/// The number of the rack of the nodes that have none.
const NO_RACK: usize = 0;

/// The rack of each node, as a number.
#[derive(Debug, Clone)]
pub struct Racks {
    by_id: BTreeMap<i32, usize>,
    by_position: Vec<usize>,
    /// The number of racks that a partition can be in.
    usable: usize,
}

/// How a planner names a node: by its id, or by its position among the nodes given to [`Racks::new`].
pub trait NodeKey: Copy + Eq {
    /// `None` if the node is not registered.
    fn rack_in(self, racks: &Racks) -> Option<usize>;
}

impl NodeKey for i32 {
    fn rack_in(self, racks: &Racks) -> Option<usize> {
        racks.by_id.get(&self).copied()
    }
}

impl NodeKey for NodeId {
    fn rack_in(self, racks: &Racks) -> Option<usize> {
        self.get().rack_in(racks)
    }
}

impl NodeKey for usize {
    fn rack_in(self, racks: &Racks) -> Option<usize> {
        racks.by_position.get(self).copied()
    }
}

/// What speaks against a new replica on a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Standing {
    /// It is stopped, or about to stop. A placement outlasts that.
    pub is_away: bool,
    /// It could not hold the replica even while it runs, for example because its disk is full.
    pub is_avoided: bool,
}

impl Standing {
    pub fn is_ready(self) -> bool {
        self == Self::default()
    }
}

/// How well a node suits a partition, the best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fit {
    NewRack,
    /// The node is away, but would give the partition a further rack.
    NewRackLater,
    /// This and the following have the number of the other replicas in the node's rack.
    UsedRack(usize),
    Avoided(usize),
    Away(usize),
    AwayAndAvoided(usize),
}

impl Racks {
    /// From the id and the rack of each node, and whether it may get replicas.
    pub fn new<'a>(nodes: impl Iterator<Item = (i32, Option<&'a str>, bool)>) -> Self {
        let (mut by_id, mut by_position) = (BTreeMap::new(), Vec::new());
        let (mut numbers, mut usable) = (BTreeMap::new(), BTreeSet::new());
        for (id, name, takes_replicas) in nodes {
            let next = NO_RACK + 1 + numbers.len();
            let rack = name.map_or(NO_RACK, |name| *numbers.entry(name).or_insert(next));
            by_id.insert(id, rack);
            by_position.push(rack);
            usable.extend(name.filter(|_| takes_replicas));
        }
        Self {
            by_id,
            by_position,
            usable: usable.len(),
        }
    }

    /// The racks of nodes that are stopped count, because those will return.
    pub fn of(image: &Image) -> Self {
        Self::new(image.nodes().map(|node| {
            let takes_replicas = image.drain(node.id).is_none();
            (node.id.get(), node.rack.as_deref(), takes_replicas)
        }))
    }

    /// The number of racks that these replicas are in.
    pub fn count<N: NodeKey>(&self, replicas: &[N]) -> usize {
        let is_first_in_rack = |(place, node): &(usize, &N)| {
            node.rack_in(self).is_some() && self.sharing(**node, &replicas[..*place]) == 0
        };
        replicas.iter().enumerate().filter(is_first_in_rack).count()
    }

    /// Whether these replicas are in as many racks as possible.
    pub fn is_spread<N: NodeKey>(&self, replicas: &[N]) -> bool {
        let possible = self.usable.min(replicas.len());
        possible <= 1 || self.count(replicas) >= possible
    }

    /// How many of the replicas are on other nodes in the rack of this one.
    pub fn sharing<N: NodeKey>(&self, node: N, replicas: &[N]) -> usize {
        let rack = node.rack_in(self);
        let shares = |other: &&N| **other != node && other.rack_in(self) == rack;
        replicas.iter().filter(shares).count()
    }

    /// Whether the node has a rack, and none of the replicas is in it.
    pub fn adds_rack<N: NodeKey>(&self, node: N, replicas: &[N]) -> bool {
        node.rack_in(self).is_some_and(|rack| {
            rack != NO_RACK && replicas.iter().all(|it| it.rack_in(self) != Some(rack))
        })
    }

    /// Whether the partition would be in as many racks without this replica. A repair replaces such a
    /// replica with one on a node that [adds a rack](Self::adds_rack).
    pub fn can_spare<N: NodeKey>(&self, node: N, replicas: &[N]) -> bool {
        node.rack_in(self).is_none() || self.sharing(node, replicas) > 0
    }

    /// Whether a replica that moves enters a rack with no more of the other replicas than the one it
    /// leaves.
    pub fn keeps_spread<N: NodeKey>(&self, replicas: &[N], from: N, to: N) -> bool {
        from.rack_in(self).is_none_or(|left| {
            Some(left) == to.rack_in(self)
                || self.sharing(to, replicas) <= self.sharing(from, replicas)
        })
    }

    /// How well a node suits a partition whose other replicas are `others`.
    pub fn fit<N: NodeKey>(&self, node: N, standing: Standing, others: &[N]) -> Fit {
        let sharing = self.sharing(node, others);
        match (standing.is_away, standing.is_avoided) {
            (false, false) if sharing == 0 => Fit::NewRack,
            (true, false) if self.adds_rack(node, others) => Fit::NewRackLater,
            (false, false) => Fit::UsedRack(sharing),
            (false, true) => Fit::Avoided(sharing),
            (true, false) => Fit::Away(sharing),
            (true, true) => Fit::AwayAndAvoided(sharing),
        }
    }
}

impl Image {
    /// The number of partitions that are in fewer racks than they could be. One that is being
    /// reassigned is judged by its target.
    pub fn partitions_not_spread(&self) -> usize {
        let racks = Racks::of(self);
        if racks.usable <= 1 {
            return 0;
        }
        let partitions = self.topics().flat_map(|topic| &topic.partitions);
        partitions
            .filter(|partition| !racks.is_spread(partition.target()))
            .count()
    }
}
