//! Changes of the voters.

use proptest::prelude::*;

use super::fixture::*;
use crate::cases::cases;
use crate::lifecycle::{ClusterMember, ClusterState, PoolState, Problem, Step, decide};

#[test]
fn voters_are_added_one_at_a_time() {
    let mut state = settled(5);
    state.desired_voters = 5;
    assert_eq!(step(&state), Some(Step::Promote(3)));
    state.member_mut(3).wants_vote = true;
    assert_eq!(step(&state), None, "the previous change is under way");
    state.member_mut(3).votes = true;
    assert_eq!(step(&state), Some(Step::Promote(4)));
}

#[test]
fn surplus_voters_lose_their_votes_the_leader_last() {
    let mut state = settled(5);
    for id in 0..5 {
        *state.member_mut(id) = member(true);
    }
    state.desired_voters = 3;
    state.metadata_mut().leader = 4;
    assert_eq!(step(&state), Some(Step::Demote(3)));
}

#[test]
fn nothing_changes_while_a_node_is_down_or_stopping() {
    let mut state = settled(5);
    state.desired_voters = 5;
    state.member_mut(1).fenced = true;
    assert_eq!(step(&state), None);
    let mut state = settled(5).granted(1);
    state.desired_voters = 5;
    assert_eq!(step(&state), Some(Step::CancelStop(1)));
}

#[test]
fn the_last_voter_keeps_its_vote() {
    let mut state = settled(1);
    state.member_mut(0).draining = true;
    assert_eq!(step(&state), None);
}

/// Takes steps until there is none, and returns them. All must be changes of the voters.
fn change_voters(state: &mut ClusterState) -> Vec<Step> {
    let mut steps = Vec::new();
    while let Some(next) = step(state) {
        let (id, votes) = match next {
            Step::Promote(id) => (id, true),
            Step::Demote(id) => (id, false),
            other => panic!("{other:?}"),
        };
        let member = state.member_mut(id);
        (member.votes, member.wants_vote) = (votes, votes);
        steps.push(next);
    }
    steps
}

#[test]
fn each_voter_of_a_replaced_pool_stays_until_a_new_node_votes() {
    let mut state = settled(3);
    state.pools.push(PoolState {
        name: "new".to_owned(),
        first_node_id: 100,
        ..state.pools[0].clone()
    });
    state.pools[0].desired_replicas = 0;
    let refusal = Problem {
        reason: "DrainRefused",
        message: "too few nodes".to_owned(),
    };
    state.refused_steps.push((Step::Drain(2), refusal));
    for (ordinal, old) in [(0, 2), (1, 1), (2, 0)] {
        assert_eq!(change_voters(&mut state), []);
        let waiting = format!("Waiting for {} node", 3 - ordinal);
        assert!(message(&decide(&state)).starts_with(&waiting));
        let new = 100 + ordinal;
        state.nodes.insert(new, node("new", ordinal, new));
        state.metadata_mut().members.insert(new, member(false));
        assert_eq!(
            change_voters(&mut state),
            [Step::Promote(new), Step::Demote(old)]
        );
    }
}

#[test]
fn a_surplus_voter_goes_before_one_that_a_person_drains() {
    let mut state = settled(4);
    state.pools[0].desired_replicas = 3;
    *state.member_mut(3) = member(true);
    state.metadata_mut().leader = 3;
    for id in [1, 3] {
        state.member_mut(id).draining = true;
    }
    assert_eq!(change_voters(&mut state), [Step::Demote(3)]);
}

/// A cluster of four nodes whose spec asks for three. Node 3 is a voter instead of node 2, and dead.
fn with_a_dead_surplus_voter() -> ClusterState {
    let mut state = settled(4);
    state.pools[0].desired_replicas = 3;
    *state.member_mut(2) = member(false);
    *state.member_mut(3) = ClusterMember {
        fenced: true,
        draining: true,
        replicas: 0,
        ..member(true)
    };
    state.pod_mut(3).ready = false;
    state
}

#[test]
fn a_dead_surplus_voter_is_replaced_by_another_one() {
    let mut state = with_a_dead_surplus_voter();
    assert_eq!(step(&state), Some(Step::Promote(2)));
    *state.member_mut(2) = member(true);
    assert_eq!(step(&state), Some(Step::Demote(3)));
    assert_eq!(sizes(&state)["main"], 4);
    *state.member_mut(3) = ClusterMember {
        votes: false,
        wants_vote: false,
        ..*state.member_mut(3)
    };
    assert_eq!(sizes(&state)["main"], 3);
}

#[test]
fn a_dead_surplus_voter_does_not_hold_up_the_repair_of_its_replacement() {
    let mut state = with_a_dead_surplus_voter();
    state.metadata_mut().members.remove(&2);
    state.pod_mut(2).ready = false;
    assert_eq!(step(&state), None);
    state.pod_mut(2).template_hash = Some(OLD.to_owned());
    assert_eq!(evicted_pods(step(&state)), ["c-main-2"]);
}

#[test]
fn the_wait_for_a_new_voter_names_a_drain_that_prevents_it() {
    let mut state = with_a_dead_surplus_voter();
    state.member_mut(3).fenced = false;
    state.pod_mut(3).ready = true;
    state.member_mut(2).draining = true;
    let decision = decide(&state);
    assert_eq!(decision.step, None);
    assert!(
        message(&decision).contains("Cancel the drain of node 2"),
        "{decision:?}"
    );
}

#[test]
fn of_several_surplus_voters_a_dead_one_goes_first() {
    let mut state = with_a_dead_surplus_voter();
    *state.member_mut(2) = member(true);
    state.nodes.insert(4, node("main", 4, 4));
    let leaving = ClusterMember {
        draining: true,
        ..member(true)
    };
    state.metadata_mut().members.insert(4, leaving);
    state.pools[0].current_replicas = Some(5);
    assert_eq!(step(&state), Some(Step::Demote(3)));
}

#[test]
fn a_surplus_node_that_died_before_it_became_a_voter_is_not_waited_for() {
    let mut state = with_a_dead_surplus_voter();
    state.member_mut(3).votes = false;
    assert_eq!(step(&state), Some(Step::Demote(3)));
}

#[test]
fn a_surplus_voter_without_pod_and_volume_leaves_even_while_others_are_down() {
    let mut state = settled(4);
    (
        state.pools[0].desired_replicas,
        state.pools[0].current_replicas,
    ) = (3, Some(3));
    let lost = state.nodes.get_mut(&3).expect("node 3");
    (lost.pod, lost.claim) = (None, None);
    let lost = state.member_mut(3);
    *lost = member(true);
    (lost.fenced, lost.draining, lost.replicas) = (true, true, 0);
    let decision = decide(&state);
    assert_eq!(
        (decision.step, decision.problems.as_slice()),
        (Some(Step::Demote(3)), [].as_slice())
    );
    state.member_mut(1).fenced = true;
    assert_eq!(step(&state), Some(Step::Demote(3)), "two of three run then");
    // A node that is not a voter is removed by the operator.
    state.member_mut(1).fenced = false;
    let lost = state.member_mut(3);
    (lost.votes, lost.wants_vote) = (false, false);
    let decision = decide(&state);
    assert_eq!(
        (decision.step, decision.problems.as_slice()),
        (Some(Step::Remove(3)), [].as_slice())
    );
}

/// A cluster of six nodes with three voters, and the zones of its nodes.
fn in_zones(zones: [&str; 6], voters: [i32; 3]) -> ClusterState {
    let mut state = settled(6);
    for (id, zone) in (0..).zip(zones) {
        state.pod_mut(id).zone = Some(zone.to_owned());
        *state.member_mut(id) = member(voters.contains(&id));
    }
    state
}

#[test]
fn new_voters_come_from_the_zones_with_the_fewest() {
    let mut state = in_zones(["a", "a", "b", "b", "c", "c"], [0, 2, 5]);
    *state.member_mut(2) = member(false);
    assert_eq!(step(&state), Some(Step::Promote(2)));
    state.desired_voters = 5;
    *state.member_mut(2) = member(true);
    assert_eq!(step(&state), Some(Step::Promote(1)));
}

#[test]
fn voters_move_to_other_zones_until_they_are_spread() {
    let mut state = in_zones(["a", "a", "a", "b", "c", "c"], [0, 1, 2]);
    let steps = change_voters(&mut state);
    let expected = [
        Step::Promote(3),
        Step::Demote(2),
        Step::Promote(4),
        Step::Demote(1),
    ];
    assert_eq!(steps, expected, "the Raft leader keeps its vote");
}

proptest! {
    #![proptest_config(cases(400, 4000))]

    #[test]
    fn no_demotion_leaves_fewer_voters_than_the_spec_asks_for(
        members in prop::array::uniform6((any::<bool>(), prop::bool::weighted(0.2), prop::bool::weighted(0.1))),
        desired_replicas in 0..=6_i32,
        desired_voters in prop::sample::select(&[1_usize, 3, 5][..]),
    ) {
        let mut state = settled(6);
        state.pools[0].desired_replicas = desired_replicas;
        state.desired_voters = desired_voters;
        for (id, (votes, draining, fenced)) in (0..).zip(members) {
            let draining = draining || id >= desired_replicas;
            *state.member_mut(id) = ClusterMember { fenced, draining, ..member(votes) };
        }
        let mut voters = members.iter().filter(|(votes, ..)| *votes).count();
        for step in change_voters(&mut state) {
            if matches!(step, Step::Promote(_)) {
                voters += 1;
            } else {
                voters -= 1;
                prop_assert!(voters >= desired_voters, "{step:?} leaves {voters}");
            }
        }
    }
}
