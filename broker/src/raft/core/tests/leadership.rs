//! Elections, ReadIndex requests, and that a run can be reproduced. A test named `trap_…` covers a
//! behaviour of raft-rs that is easy to get wrong.

use chronik_base::ids::NodeId;
use proptest::prelude::*;
use raft::eraftpb::{Message, MessageType};
use rand::SeedableRng as _;
use rand::rngs::StdRng;

use super::group::{Group, admit};
use crate::raft::core::election::ELECTION_TICKS;
use crate::raft::error::RaftError;

#[test]
fn trap_with_check_quorum_candidates_are_ignored_unless_the_leaders_death_was_verified() {
    let ticks_to_new_leader = |others_know: bool| {
        let mut group = Group::with_voters(3);
        let dead = group.leader();
        let term = group.cores[&dead].term();
        group.cores.remove(&dead);
        for node in group.cores.keys().copied().collect::<Vec<_>>() {
            if others_know {
                group
                    .cores
                    .get_mut(&node)
                    .expect("running")
                    .on_peer_death(NodeId::new(dead));
                group.process(node);
            }
        }
        group.deliver_all();
        let ticks = group.tick_until("a new leader", |group| {
            group
                .cores
                .values()
                .any(|core| core.leading_term().is_some_and(|led| led > term))
        });
        assert!(group.cores.values().all(|core| core.term() <= term + 2));
        ticks
    };
    assert!(
        ticks_to_new_leader(false) >= ELECTION_TICKS,
        "the lease must expire"
    );
    let informed = ticks_to_new_leader(true);
    assert!(informed <= 4, "{informed} ticks");
}

#[test]
fn suspecting_a_leader_that_others_hear_costs_no_election() {
    let mut group = Group::with_voters(3);
    let leader = group.leader();
    let term = group.cores[&leader].term();
    let mistaken = (0..3).find(|node| *node != leader).expect("there");
    group
        .cores
        .get_mut(&mistaken)
        .expect("running")
        .on_peer_death(NodeId::new(leader));
    for _ in 0..3 * ELECTION_TICKS {
        group.process(mistaken);
        group.tick_all();
    }
    assert_eq!(
        (group.leader(), group.cores[&leader].term()),
        (leader, term),
        "pre-votes do not disturb the leader"
    );
    assert_eq!(group.cores[&mistaken].leader(), Some(NodeId::new(leader)));
}

#[test]
fn trap_read_contexts_are_unique_and_a_read_sees_what_was_decided_before() {
    let mut group = Group::with_voters(3);
    let leader = group.leader();
    let follower = (0..3).find(|node| *node != leader).expect("there");
    group.cut_off.insert(follower);
    group.decide(admit(9, false));
    let index = group.cores[&leader].image().index();
    let lost = group
        .cores
        .get_mut(&follower)
        .expect("running")
        .read_index();
    group.process(follower);
    group.deliver_all();
    group.cut_off.clear();
    let read = group
        .cores
        .get_mut(&follower)
        .expect("running")
        .read_index();
    assert_ne!(lost, read);
    group.process(follower);
    group.tick_until("the read", |group| group.reads.contains(&(follower, read)));
    assert!(group.cores[&follower].image().index() >= index);
}

#[test]
fn a_leader_without_a_quorum_answers_no_read_and_steps_down() {
    let mut group = Group::with_voters(3);
    let leader = group.leader();
    group.cut_off.insert(leader);
    let read = group.cores.get_mut(&leader).expect("running").read_index();
    for _ in 0..3 * ELECTION_TICKS {
        group.process(leader);
        group.tick_all();
    }
    assert!(!group.reads.contains(&(leader, read)));
    assert_eq!(group.cores[&leader].leading_term(), None, "check_quorum");
}

#[test]
fn trap_a_node_that_was_cut_off_comes_back_without_disturbing_the_term() {
    let mut group = Group::with_voters(3);
    let leader = group.leader();
    let away = (0..3).find(|node| *node != leader).expect("there");
    group.cut_off.insert(away);
    for _ in 0..10 * ELECTION_TICKS {
        group.tick_all();
    }
    let term = group.cores[&leader].term();
    assert_eq!(
        group.cores[&away].term(),
        term,
        "pre_vote: it campaigns without a term of its own"
    );
    group.cut_off.clear();
    group.tick_until("it follows again", |group| {
        group.cores[&away].leader() == Some(NodeId::new(leader))
    });
    assert_eq!(group.cores[&leader].term(), term);
}

#[test]
fn a_heartbeat_that_proves_data_loss_is_an_error_and_does_not_reach_raft() {
    let mut group = Group::with_voters(3);
    let leader = group.leader();
    let core = group.cores.get_mut(&leader).expect("running");
    let term = core.term();
    let heartbeat = Message {
        msg_type: MessageType::MsgHeartbeat,
        from: 9,
        to: leader as u64 + 1,
        term: term + 1,
        commit: 1 << 40,
        ..Message::default()
    };
    assert!(matches!(
        core.step(heartbeat),
        Err(RaftError::OldCopy { .. })
    ));
    assert_eq!(core.term(), term);
}

/// All messages of a run whose faults are drawn from `seed`.
fn trace(seed: u64) -> Vec<String> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut group = Group::with_voters(3);
    let mut trace = Vec::new();
    for _ in 0..200 {
        if random.random_range(0..20) == 0 {
            group.cut_off.clear();
            group.cut_off.insert(random.random_range(0..3));
        }
        for node in 0..3 {
            group.cores.get_mut(&node).expect("running").tick();
            group.process(node);
        }
        while !group.network.is_empty() && random.random_range(0..8) > 0 {
            let message = group
                .network
                .swap_remove(random.random_range(0..group.network.len()));
            trace.push(format!("{message:?}"));
            group.deliver(message);
        }
    }
    trace
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8, ..ProptestConfig::default() })]

    #[test]
    fn a_seed_repeats_a_run_message_by_message(seed: u64) {
        prop_assert_eq!(trace(seed), trace(seed));
    }
}
