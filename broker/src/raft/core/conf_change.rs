//! Which change of Raft's configuration the leader proposes next, so that the members get the roles
//! that they are to have.
//!
//! Changes are made one at a time: members that leave go first, new members are added as learners,
//! and learners that have caught up are promoted. A change is only made if the voters that were
//! heard of recently are a majority afterwards. So removing one voter while another one is down
//! cannot cost the quorum.

use std::collections::BTreeMap;

use chronik_base::ids::NodeId;

use crate::metadata::{Member, TargetRole, VotingRole};

/// A change of Raft's configuration, or the step that must come before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MembershipChange {
    /// Add a new member as a learner, or demote a voter.
    MakeLearner(NodeId),
    /// Promote a learner.
    MakeVoter(NodeId),
    Remove(NodeId),
    /// Transfer the leadership to this voter, because the leader itself is to lose its vote.
    TransferLeadership(NodeId),
}

/// The leader's view of a member in Raft's configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct MemberProgress {
    /// Whether it was heard of recently.
    pub(super) is_active: bool,
    /// Whether it has nearly all of the leader's log.
    pub(super) is_caught_up: bool,
    /// The index up to which its log equals the leader's.
    pub(super) matched: u64,
}

/// The next change, if one is needed and can be made now. `members` has the roles that are wanted,
/// `roles` the current ones. `progress` has an entry for each node in `roles`.
pub(super) fn next_change(
    leader: NodeId,
    members: &[&Member],
    roles: &BTreeMap<NodeId, VotingRole>,
    progress: &BTreeMap<NodeId, MemberProgress>,
) -> Option<MembershipChange> {
    let is_active = |node: &NodeId| {
        progress
            .get(node)
            .is_some_and(|progress| progress.is_active)
    };
    let voters = || {
        roles
            .iter()
            .filter(|(_, role)| **role == VotingRole::Voter)
            .map(|(node, _)| *node)
    };
    let has_quorum_without = |removed: NodeId| {
        let rest = || voters().filter(move |&voter| voter != removed);
        rest().filter(is_active).count() * 2 > rest().count()
    };
    let next_leader = || {
        let others = voters().filter(|voter| *voter != leader).filter(is_active);
        let remains_voter = |voter: &NodeId| {
            members
                .iter()
                .any(|member| member.node == *voter && member.target == TargetRole::Voter)
        };
        others
            .filter(remains_voter)
            .max_by_key(|voter| progress.get(voter).map(|progress| progress.matched))
    };
    let change_of = |member: &Member| {
        let node = member.node;
        match (roles.get(&node), member.target) {
            (Some(VotingRole::Voter), TargetRole::Removed | TargetRole::Learner)
                if node == leader =>
            {
                next_leader().map(MembershipChange::TransferLeadership)
            }
            (Some(VotingRole::Voter), TargetRole::Removed) => {
                has_quorum_without(node).then_some(MembershipChange::Remove(node))
            }
            (Some(VotingRole::Voter), TargetRole::Learner) => {
                has_quorum_without(node).then_some(MembershipChange::MakeLearner(node))
            }
            (Some(VotingRole::Learner), TargetRole::Removed) => {
                Some(MembershipChange::Remove(node))
            }
            (Some(VotingRole::Learner), TargetRole::Voter) => {
                let is_ready = progress
                    .get(&node)
                    .is_some_and(|progress| progress.is_active && progress.is_caught_up);
                let active_voters = voters().filter(is_active).count() + 1;
                let has_quorum_with = active_voters * 2 > voters().count() + 1;
                (is_ready && has_quorum_with).then_some(MembershipChange::MakeVoter(node))
            }
            (None, TargetRole::Learner | TargetRole::Voter) => {
                Some(MembershipChange::MakeLearner(node))
            }
            (Some(VotingRole::Learner), TargetRole::Learner)
            | (Some(VotingRole::Voter), TargetRole::Voter)
            | (None, TargetRole::Removed) => None,
        }
    };
    // Members that leave go first: a wiped voter counts in the quorum until it is removed.
    let leaving = members
        .iter()
        .filter(|member| member.target == TargetRole::Removed)
        .find_map(|member| change_of(member));
    leaving.or_else(|| members.iter().find_map(|member| change_of(member)))
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    const LEADER: NodeId = NodeId::new(0);

    fn member(node: i32, target: TargetRole) -> Member {
        Member {
            node: NodeId::new(node),
            directory: Uuid::from_u128(node as u128),
            address: String::new(),
            target,
        }
    }

    /// Node, wanted role, current role, whether it is active and caught up.
    type Row = (i32, TargetRole, Option<VotingRole>, bool);

    fn next(rows: &[Row]) -> Option<MembershipChange> {
        let members: Vec<Member> = rows
            .iter()
            .map(|&(node, target, ..)| member(node, target))
            .collect();
        let roles = rows
            .iter()
            .filter_map(|&(node, _, role, _)| Some((NodeId::new(node), role?)))
            .collect();
        let progress = rows
            .iter()
            .map(|&(node, _, _, up)| {
                (
                    NodeId::new(node),
                    MemberProgress {
                        is_active: up,
                        is_caught_up: up,
                        matched: u64::from(up) * node as u64,
                    },
                )
            })
            .collect();
        next_change(
            LEADER,
            &members.iter().collect::<Vec<_>>(),
            &roles,
            &progress,
        )
    }

    const VOTER: Option<VotingRole> = Some(VotingRole::Voter);
    const LEARNER: Option<VotingRole> = Some(VotingRole::Learner);

    #[test]
    fn a_new_member_is_a_learner_first_and_votes_once_it_has_caught_up() {
        let founder = (0, TargetRole::Voter, VOTER, true);
        assert_eq!(next(&[founder]), None);
        assert_eq!(
            next(&[founder, (1, TargetRole::Voter, None, false)]),
            Some(MembershipChange::MakeLearner(NodeId::new(1)))
        );
        assert_eq!(
            next(&[founder, (1, TargetRole::Voter, LEARNER, false)]),
            None,
            "it has not caught up"
        );
        assert_eq!(
            next(&[founder, (1, TargetRole::Voter, LEARNER, true)]),
            Some(MembershipChange::MakeVoter(NodeId::new(1)))
        );
        assert_eq!(
            next(&[founder, (1, TargetRole::Learner, LEARNER, true)]),
            None,
            "it is to stay a learner"
        );
        assert_eq!(next(&[founder, (1, TargetRole::Voter, VOTER, true)]), None);
    }

    #[test]
    fn members_that_leave_are_removed_before_others_are_added() {
        let rows = [
            (0, TargetRole::Voter, VOTER, true),
            (1, TargetRole::Voter, VOTER, true),
            (2, TargetRole::Removed, VOTER, false),
            (3, TargetRole::Voter, None, false),
        ];
        assert_eq!(next(&rows), Some(MembershipChange::Remove(NodeId::new(2))));
        let learner = [
            (0, TargetRole::Voter, VOTER, true),
            (1, TargetRole::Removed, LEARNER, false),
        ];
        assert_eq!(
            next(&learner),
            Some(MembershipChange::Remove(NodeId::new(1)))
        );
    }

    #[test]
    fn a_voter_stays_while_the_rest_would_have_no_majority() {
        let rows = |target, up| {
            [
                (0, TargetRole::Voter, VOTER, true),
                (1, target, VOTER, true),
                (2, TargetRole::Voter, VOTER, up),
            ]
        };
        for target in [TargetRole::Removed, TargetRole::Learner] {
            assert_eq!(next(&rows(target, false)), None, "node 2 is down");
        }
        assert_eq!(
            next(&rows(TargetRole::Removed, true)),
            Some(MembershipChange::Remove(NodeId::new(1)))
        );
        assert_eq!(
            next(&rows(TargetRole::Learner, true)),
            Some(MembershipChange::MakeLearner(NodeId::new(1)))
        );
    }

    #[test]
    fn a_promotion_waits_while_it_would_cost_the_majority() {
        let rows = [
            (0, TargetRole::Voter, VOTER, true),
            (1, TargetRole::Voter, VOTER, true),
            (2, TargetRole::Voter, VOTER, false),
            (3, TargetRole::Voter, VOTER, false),
            (4, TargetRole::Voter, LEARNER, true),
        ];
        assert_eq!(
            next(&rows),
            Some(MembershipChange::MakeVoter(NodeId::new(4))),
            "it restores the majority"
        );
        let rows = [
            (0, TargetRole::Voter, VOTER, true),
            (1, TargetRole::Voter, VOTER, false),
            (2, TargetRole::Voter, VOTER, false),
            (3, TargetRole::Voter, LEARNER, true),
        ];
        assert_eq!(next(&rows), None);
    }

    #[test]
    fn a_leader_that_is_to_leave_transfers_to_the_most_current_voter() {
        let rows = [
            (0, TargetRole::Removed, VOTER, true),
            (1, TargetRole::Voter, VOTER, true),
            (2, TargetRole::Voter, VOTER, true),
            (3, TargetRole::Learner, VOTER, true),
        ];
        assert_eq!(
            next(&rows),
            Some(MembershipChange::TransferLeadership(NodeId::new(2)))
        );
        assert_eq!(
            next(&[
                (0, TargetRole::Removed, VOTER, true),
                (1, TargetRole::Voter, VOTER, false)
            ]),
            None
        );
    }
}
