//! What the metadata knows of damaged replicas (rules 21 to 24).

use std::ops::Range;

use chronik_base::ids::{NodeId, Offset};

use super::topology::PartitionRegistration;

/// The most ranges that a report names. The last one then includes all further ones.
pub const MAX_DAMAGED_RANGES: usize = 16;

/// What a node says of one of its replicas. The default is an intact one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Damage {
    /// The offsets that cannot be read, in order.
    pub holes: Vec<Range<Offset>>,
    /// Whether no other replica has some of them.
    pub is_unrepairable: bool,
    /// Whether the log may lack acknowledged records at its end.
    pub may_lack_end: bool,
    /// Committed records that this replica has and its leader lacks. It does not follow that leader.
    pub conflict: Option<Range<Offset>>,
}

impl Damage {
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }

    /// Whether an administrator who has seen `earlier` knows of all this.
    pub(super) fn is_within(&self, earlier: &Self) -> bool {
        let is_known = |hole: &Range<Offset>| {
            let mut known = earlier.holes.iter();
            known.any(|known| known.start <= hole.start && hole.end <= known.end)
        };
        self.holes.iter().all(is_known)
            && self.may_lack_end <= earlier.may_lack_end
            && self.conflict.is_some() <= earlier.conflict.is_some()
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DamagedReplica {
    pub node: NodeId,
    pub damage: Damage,
    /// Whether an administrator has allowed to give up what no replica has.
    pub is_loss_accepted: bool,
}

impl PartitionRegistration {
    pub fn damaged_replica(&self, node: NodeId) -> Option<&DamagedReplica> {
        self.damaged.iter().find(|it| it.node == node)
    }

    pub(super) fn has_holes(&self, node: NodeId) -> bool {
        self.damaged_replica(node)
            .is_some_and(|it| !it.damage.holes.is_empty())
    }

    pub fn may_lack_end(&self, node: NodeId) -> bool {
        self.damaged_replica(node)
            .is_some_and(|it| it.damage.may_lack_end)
    }

    /// Whether a replica has found no copy of records that it can't read, and has to keep their offsets.
    pub fn is_unrepairable(&self, node: NodeId) -> bool {
        let damaged = self.damaged_replica(node);
        damaged.is_some_and(|it| it.damage.is_unrepairable && !it.is_loss_accepted)
    }

    /// Whether a follower has committed records that the leader lacks.
    pub fn has_conflict(&self) -> bool {
        self.damaged.iter().any(|it| it.damage.conflict.is_some())
    }

    /// Whether damage keeps a replica from joining the ISR. One with holes may join a leader that has
    /// some too, so that writes go on if no copy is intact.
    pub fn is_too_damaged_to_join(&self, node: NodeId) -> bool {
        let is_leader_intact = self.leader.is_some_and(|leader| !self.has_holes(leader));
        !self.isr.contains(&node)
            && (self.may_lack_end(node) || (self.has_holes(node) && is_leader_intact))
    }
}
