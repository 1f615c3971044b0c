//! Changes of the Raft voters by administrators, so that there are always enough voters.
//!
//! An administrator who read the number of voters from the metadata could use an old image. And a
//! change without a response can still take effect at any time. So the changes are tracked here,
//! and one with an unknown outcome counts as if the node were no voter.

use std::collections::BTreeMap;

use chronik_base::ids::NodeId;

/// The minimum number of voters. With three, the others are a majority after one lost its disk.
const MIN_VOTERS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum VoteState {
    Voter,
    Learner,
    /// A change is in progress, or got no response.
    Changing,
}

/// The last known state of each node.
pub(super) struct VoterChanges(BTreeMap<NodeId, VoteState>);

/// A change that makes a node a voter or a learner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct VoterChange {
    pub(super) node: NodeId,
    pub(super) vote: bool,
}

impl VoterChanges {
    /// At the start, the first nodes are voters.
    pub(super) fn new(nodes: i32, voters: i32) -> Self {
        let state = |id| {
            if id < voters {
                VoteState::Voter
            } else {
                VoteState::Learner
            }
        };
        Self((0..nodes).map(|id| (NodeId::new(id), state(id))).collect())
    }

    /// Starts to make a voter a learner, or a learner a voter. `None` if the node is changing
    /// already, or if there would be too few voters.
    pub(super) fn start_change(&mut self, node: NodeId) -> Option<VoterChange> {
        let is_voter = |state: &&VoteState| **state == VoteState::Voter;
        let voters = self.0.values().filter(is_voter).count();
        let state = self.0.get_mut(&node)?;
        let vote = match *state {
            VoteState::Voter if voters > MIN_VOTERS => false,
            VoteState::Learner => true,
            VoteState::Voter | VoteState::Changing => return None,
        };
        *state = VoteState::Changing;
        Some(VoterChange { node, vote })
    }

    /// Records the response to a change.
    pub(super) fn complete_change(&mut self, change: VoterChange, is_applied: bool) {
        let state = if change.vote == is_applied {
            VoteState::Voter
        } else {
            VoteState::Learner
        };
        self.0.insert(change.node, state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: i32) -> NodeId {
        NodeId::new(id)
    }

    #[test]
    fn changes_in_progress_leave_at_least_three_voters() {
        let mut voters = VoterChanges::new(5, 5);
        let first = voters.start_change(node(3)).expect("there are five voters");
        assert_eq!(
            first,
            VoterChange {
                node: node(3),
                vote: false
            }
        );
        assert_eq!(voters.start_change(node(3)), None, "one change at a time");
        let second = voters
            .start_change(node(1))
            .expect("there are at least four voters");
        assert_eq!(voters.start_change(node(2)), None, "maybe three voters");
        voters.complete_change(first, true);
        assert_eq!(voters.start_change(node(2)), None, "maybe three voters");
        voters.complete_change(second, false);
        assert!(voters.start_change(node(2)).is_some(), "four voters");
        assert_eq!(
            voters.start_change(node(3)),
            Some(VoterChange {
                node: node(3),
                vote: true
            })
        );
    }

    #[test]
    fn three_voters_stay_voters() {
        let mut voters = VoterChanges::new(4, 3);
        assert_eq!(voters.start_change(node(0)), None);
        let change = voters.start_change(node(3)).expect("it is a learner");
        assert_eq!(voters.start_change(node(0)), None, "maybe three voters");
        voters.complete_change(change, true);
        assert_eq!(
            voters.start_change(node(0)),
            Some(VoterChange {
                node: node(0),
                vote: false
            })
        );
    }
}
