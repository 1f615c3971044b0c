//! Changes of the members. A test named `trap_…` covers a behaviour of raft-rs that is easy to get
//! wrong.

use std::collections::BTreeMap;

use chronik_base::ids::NodeId;
use proptest::prelude::*;
use raft::eraftpb::{EntryType, Message};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use uuid::Uuid;

use super::NOW;
use super::group::{Group, admit, member};
use crate::metadata::{Command, Outcome, RaftRole, VotingRole, codec};
use crate::raft::core::election::ELECTION_TICKS;
use crate::raft::raft_id::RaftId;

#[test]
fn trap_a_newcomer_is_not_sent_a_snapshot_that_does_not_name_it() {
    let mut group = Group::with_one_voter();
    group.join(1, false);
    let ticks = group.tick_until("the learner has the state", |group| {
        group.cores[&1].image().voting_role(NodeId::new(1)) == Some(VotingRole::Learner)
    });
    assert!(ticks < 20, "{ticks} ticks");
    assert_eq!(group.cores[&1].status().role, RaftRole::Learner);
    for _ in 0..50 {
        group.tick_all();
    }
    assert_eq!(
        group.voters(),
        [0],
        "a learner that is not to vote stays one"
    );
}

#[test]
fn trap_the_first_voter_that_comes_back_empty_is_not_told_that_it_is_the_only_one() {
    let mut group = Group::with_voters(3);
    group.cores.remove(&0);
    group.cut_off.insert(0);
    let (node, directory) = member(0);
    assert_eq!(
        group.decide(Command::RemoveMember { node, directory }),
        Outcome::Done
    );
    group.tick_until("it is removed", |group| {
        group.image().voting_role(NodeId::new(0)).is_none()
    });
    group.cut_off.remove(&0);
    group.join(0, true);
    for _ in 0..200 {
        for node in 0..3 {
            group.cores.get_mut(&node).expect("running").tick();
            group.process(node);
        }
        while !group.network.is_empty() {
            let message = group.network.remove(0);
            group.deliver(message);
            let image = group.cores[&0].image();
            let voters: Vec<_> = image
                .voting_roles()
                .filter(|(_, role)| *role == VotingRole::Voter)
                .map(|(node, _)| node)
                .collect();
            assert_ne!(voters, [NodeId::new(0)], "it would lead a group of its own");
        }
    }
    assert_eq!(group.voters(), [0, 1, 2]);
}

#[test]
fn trap_learners_first_then_promotion_one_at_a_time() {
    let mut group = Group::with_one_voter();
    for node in 1..5 {
        group.join(node, true);
    }
    let mut newest = 0;
    group.tick_until("all vote", |group| group.voters().len() == 5);
    for core in group.cores.values() {
        let image = core.image();
        assert!(image.members().joining.is_empty());
        newest = newest.max(image.index());
    }
    assert!(
        group
            .cores
            .values()
            .all(|core| core.image().index() == newest),
        "all have the same entries"
    );
}

#[test]
fn trap_a_learner_that_raft_only_probes_is_promoted_all_the_same() {
    let mut group = Group::with_one_voter();
    group.join(1, true);
    group.tick_until("it votes", |group| {
        group
            .cores
            .get_mut(&0)
            .expect("running")
            .report_unreachable(NodeId::new(1));
        group.voters().len() == 2
    });
}

#[test]
fn trap_a_learner_does_not_believe_in_a_silent_leader_for_ever() {
    let mut group = Group::with_one_voter();
    group.join(1, false);
    group.tick_until("it hears its leader", |group| {
        group.cores[&1].leader() == Some(NodeId::new(0))
    });
    group.cores.remove(&0);
    for _ in 0..2 * ELECTION_TICKS {
        group.tick_all();
    }
    assert_eq!(group.cores[&1].leader(), None);
}

#[test]
fn trap_a_conf_change_that_raft_refuses_becomes_an_empty_entry_and_hangs_nobody() {
    use raft::eraftpb::{ConfChange, ConfChangeType};
    let mut group = Group::with_voters(3);
    let leader = group.leader();
    let core = group.cores.get_mut(&leader).expect("running");
    let change = |node: u64| ConfChange {
        change_type: ConfChangeType::AddLearnerNode,
        node_id: node,
        ..ConfChange::default()
    };
    core.propose_conf_change_for_test(change(8));
    core.propose_conf_change_for_test(change(9));
    group.process(leader);
    group.deliver_all();
    let role = |group: &mut Group, node| group.image().voting_role(NodeId::new(node));
    assert_eq!(role(&mut group, 7), Some(VotingRole::Learner));
    assert_eq!(
        role(&mut group, 8),
        None,
        "refused while the first was not applied"
    );
    assert_eq!(
        group.decide(admit(3, false)),
        Outcome::Done,
        "the group continues"
    );
    group.tick_until("added", |group| {
        group.image().voting_role(NodeId::new(3)) == Some(VotingRole::Learner)
    });
}

#[test]
fn a_voter_that_is_removed_while_another_is_down_stays_until_it_is_back() {
    let mut group = Group::with_voters(3);
    let leader = group.leader();
    let others: Vec<i32> = (0..3).filter(|node| *node != leader).collect();
    group.cut_off.insert(others[0]);
    for _ in 0..4 * ELECTION_TICKS {
        group.tick_all();
    }
    let (node, directory) = member(others[1]);
    assert_eq!(
        group.decide(Command::RemoveMember { node, directory }),
        Outcome::Done
    );
    for _ in 0..4 * ELECTION_TICKS {
        group.tick_all();
    }
    assert_eq!(
        group.voters().len(),
        3,
        "two of three could not lose another"
    );
    group.cut_off.clear();
    group.tick_until("removed", |group| group.voters().len() == 2);
    assert!(group.image().member(node).is_none());
}

#[test]
fn a_leader_that_is_removed_hands_over_first() {
    let mut group = Group::with_voters(3);
    let old = group.leader();
    let (node, directory) = member(old);
    assert_eq!(
        group.decide(Command::RemoveMember { node, directory }),
        Outcome::Done
    );
    group.tick_until("removed", |group| group.image().member(node).is_none());
    assert_ne!(group.leader(), old);
    assert_eq!(group.voters().len(), 2);
}

/// A leader dies when only one voter has received the change that demotes or removes this same
/// voter, which becomes the next leader. Returns the voter, too.
fn lead_until_own_demotion(command: fn(NodeId, Uuid) -> Command) -> (Group, i32) {
    let mut group = Group::with_voters(5);
    let (old, number) = (group.leader(), group.next_number());
    let successor = (0..5).find(|node| *node != old).expect("four follow");
    let (node, directory) = member(successor);
    let core = group.cores.get_mut(&old).expect("running");
    core.propose(
        number,
        codec::encode(&command(node, directory)),
        number,
        NOW,
    )
    .expect("it leads");
    group.process(old);
    let changes = |message: &Message| {
        message
            .entries
            .iter()
            .any(|it| it.entry_type != EntryType::EntryNormal)
    };
    while !group.network.iter().any(changes) {
        let message = group.network.remove(0);
        group.deliver(message);
    }
    group
        .network
        .retain(|message| changes(message) && message.to == RaftId::of(node).0);
    group.deliver_all();
    group.cores.remove(&old);
    for node in group.cores.keys().copied().collect::<Vec<_>>() {
        group
            .cores
            .get_mut(&node)
            .expect("running")
            .on_peer_death(NodeId::new(old));
        group.process(node);
    }
    for round in 0.. {
        if group.network.is_empty() {
            break;
        }
        // When it applies the change, it has sent entries of its own that are not committed.
        let core = group.cores.get_mut(&successor).expect("running");
        if round < 100 {
            let (stranger, directory) = member(9);
            let refused = Command::RemoveMember {
                node: stranger,
                directory,
            };
            let _ = core.propose(1000 + round, codec::encode(&refused), 0, NOW);
        }
        let message = group.network.remove(0);
        group.deliver(message);
    }
    assert_ne!(
        group.cores[&successor].image().voting_role(node),
        Some(VotingRole::Voter),
        "it has applied the change"
    );
    (group, successor)
}

#[test]
fn trap_a_leader_that_applies_its_own_demotion_steps_down() {
    let demote = |node, directory| Command::SetMemberVote {
        node,
        directory,
        vote: false,
    };
    for command in [demote, |node, directory| Command::RemoveMember {
        node,
        directory,
    }] {
        let (mut group, successor) = lead_until_own_demotion(command);
        group.tick_until("a voter leads", |group| {
            group
                .cores
                .iter()
                .any(|(node, core)| *node != successor && core.leading_term().is_some())
        });
        assert_eq!(group.cores[&successor].leading_term(), None);
        assert!(!group.voters().contains(&successor));
    }
}

#[test]
fn a_wiped_voter_is_removed_before_it_learns_and_votes_again() {
    let mut group = Group::with_voters(3);
    group.leader();
    let wiped = (0..3)
        .rev()
        .find(|node| group.cores[node].leading_term().is_none())
        .expect("two follow");
    group.cores.remove(&wiped);
    let (node, directory) = member(wiped);
    assert_eq!(
        group.decide(Command::RemoveMember { node, directory }),
        Outcome::Done
    );
    group.tick_until("removed", |group| group.image().member(node).is_none());
    group.join(wiped, true);
    group.tick_until("it votes again", |group| group.voters().len() == 3);
    group.tick_until("it has the state", |group| {
        let index = group.image().index();
        group.cores[&wiped].image().index() == index
    });
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8, ..ProptestConfig::default() })]

    /// Members are added, removed, promoted and demoted while messages are lost and reordered. A
    /// term never has two leaders, and in the end all members have the same state.
    #[test]
    fn the_members_change_whatever_the_network_does(seed: u64) {
        let mut random = StdRng::seed_from_u64(seed);
        let mut group = Group::with_voters(3);
        let mut leaders: BTreeMap<u64, i32> = BTreeMap::new();
        for round in 0..60 {
            group.cut_off.clear();
            if random.random_range(0..3) == 0 {
                group.cut_off.insert(random.random_range(0..5));
            }
            let node = random.random_range(0..5);
            let (id, directory) = member(node);
            let command = match random.random_range(0..4) {
                0 => admit(node, true),
                1 if node > 2 => Command::RemoveMember { node: id, directory },
                2 => Command::SetMemberVote { node: id, directory, vote: false },
                _ => Command::SetMemberVote { node: id, directory, vote: true },
            };
            for node in group.cores.keys().copied().collect::<Vec<_>>() {
                let core = group.cores.get_mut(&node).expect("running");
                let _ = core.propose(1000 + round, codec::encode(&command), 0, NOW);
                group.process(node);
            }
            for _ in 0..random.random_range(5..30) {
                for node in group.cores.keys().copied().collect::<Vec<_>>() {
                    group.cores.get_mut(&node).expect("running").tick();
                    group.process(node);
                    if let Some(term) = group.cores[&node].leading_term() {
                        prop_assert_eq!(*leaders.entry(term).or_insert(node), node, "two leaders in term {}", term);
                    }
                }
                while !group.network.is_empty() && random.random_range(0..30) > 0 {
                    let message = group.network.swap_remove(random.random_range(0..group.network.len()));
                    group.deliver(message);
                }
            }
        }
        group.cut_off.clear();
        let index = group.image().index();
        group.tick_until("all members have the same state", |group| {
            let image = group.image();
            let members = group.cores.iter().filter(|(node, _)| image.voting_role(NodeId::new(**node)).is_some());
            image.index() >= index && members.clone().all(|(_, core)| core.image() == image)
        });
    }
}
