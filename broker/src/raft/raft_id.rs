//! Node ids as raft-rs counts them.

use chronik_base::ids::NodeId;
use raft::eraftpb::ConfState;

use crate::metadata::VotingRole;

/// A node's id in raft-rs: the node id plus one, because raft-rs uses 0 for "no node". It is never
/// seen outside of `raft/`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RaftId(pub(super) u64);

impl RaftId {
    pub(super) fn of(node: NodeId) -> Self {
        Self(node.get() as u64 + 1)
    }

    /// `None` for raft-rs's "no node", and for an id that no node can have.
    pub(super) fn node(self) -> Option<NodeId> {
        self.0
            .checked_sub(1)
            .and_then(|id| i32::try_from(id).ok())
            .and_then(|id| NodeId::try_from(id).ok())
    }
}

/// Each member's role in a Raft configuration.
pub(super) fn voting_roles(configuration: &ConfState) -> Vec<(NodeId, VotingRole)> {
    let with_role = |ids: &[u64], role| {
        ids.iter()
            .filter_map(move |&id| Some((RaftId(id).node()?, role)))
            .collect::<Vec<_>>()
    };
    [
        with_role(&configuration.learners, VotingRole::Learner),
        with_role(&configuration.voters, VotingRole::Voter),
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_raft_id_is_the_node_id_plus_one_because_zero_means_no_node() {
        assert_eq!(RaftId::of(NodeId::new(0)), RaftId(1));
        assert_eq!(
            RaftId::of(NodeId::new(i32::MAX)).node(),
            Some(NodeId::new(i32::MAX))
        );
        assert_eq!(RaftId(0).node(), None);
        assert_eq!(RaftId(u64::MAX).node(), None);
    }
}
