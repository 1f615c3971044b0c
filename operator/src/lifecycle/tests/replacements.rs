//! One change of the spec adds and removes nodes.

use super::fixture::*;
use crate::lifecycle::{ClusterMember, ClusterState, PoolState, Problem, Step, causes, decide};

/// A cluster whose pool of three nodes is to keep `left`. The others are replaced by a pool with ids from `first`.
fn replacing(left: i32, first: i32) -> ClusterState {
    let mut state = settled(3);
    state.pools[0].desired_replicas = left;
    state.pools.push(PoolState {
        name: "new".to_owned(),
        first_node_id: first,
        desired_replicas: 3 - left,
        current_replicas: Some(0),
        ..state.pools[0].clone()
    });
    state
}

fn join(state: &mut ClusterState, ordinal: i32) {
    let id = 100 + ordinal;
    state.pools[1].current_replicas = Some(ordinal + 1);
    state.nodes.insert(id, node("new", ordinal, id));
    let empty = ClusterMember {
        replicas: 0,
        ..member(false)
    };
    state.metadata_mut().members.insert(id, empty);
}

fn drains(state: &ClusterState) -> bool {
    matches!(step(state), Some(Step::Drain(_)))
}

#[test]
fn the_drain_of_a_pool_begins_when_its_replacement_has_joined() {
    let mut state = replacing(0, 100);
    let decision = decide(&state);
    assert_eq!(decision.step, None);
    let waiting = "Waiting for 3 nodes to join before node 2 is drained. Node 100 does not serve";
    assert!(message(&decision).starts_with(waiting), "{decision:?}");
    for ordinal in 0..3 {
        assert!(!drains(&state), "only {ordinal} have joined");
        join(&mut state, ordinal);
    }
    assert!(drains(&state));
    state.pod_mut(102).awaits_addresses = true;
    assert!(!drains(&state), "clients could not reach leaders there");
    state.pod_mut(102).awaits_addresses = false;
    state.member_mut(102).fenced = true;
    assert!(!drains(&state), "it has failed again");
    state.member_mut(1).fenced = true;
    assert_eq!(step(&state), Some(Step::Drain(1)), "a dead node can't wait");
}

#[test]
fn a_pool_that_needs_the_id_of_the_voter_that_it_replaces_is_told_to_take_other_ids() {
    let mut state = replacing(2, 2);
    assert_eq!(step(&state), Some(Step::Drain(2)), "it frees the id");
    let mut refused = state.clone();
    let (reason, message) = ("DrainRefused", "too few nodes".to_owned());
    let refusal = (Step::Drain(2), Problem { reason, message });
    refused.refused_steps.push(refusal);
    (state.member_mut(2).draining, state.member_mut(2).replicas) = (true, 0);
    for (state, what) in [(state, "vote"), (refused, "replicas")] {
        let decision = decide(&state);
        let problem = decision.problems.first().expect("only a person can help");
        assert_eq!(problem.reason, "NodeIdsOverlap");
        for part in [&format!("the {what} of node 2"), "Replace pool new with"] {
            assert!(problem.message.contains(part), "{problem:?}");
        }
    }
}

/// Voter 2 is dead and drained. Node 100 replaces it.
fn with_a_dead_voter() -> ClusterState {
    let mut state = replacing(2, 100);
    join(&mut state, 0);
    state.pod_mut(2).ready = false;
    let dead = state.member_mut(2);
    (dead.fenced, dead.draining, dead.replicas) = (true, true, 0);
    state
}

#[test]
fn the_corrected_template_reaches_the_replacement_of_a_dead_voter() {
    let mut state = with_a_dead_voter();
    state.pod_mut(100).template_hash = Some(OLD.to_owned());
    state.pod_mut(100).ready = false;
    assert_eq!(step(&state), Some(Step::PrepareStop(100)));
    assert_eq!(evicted_pods(step(&state.clone().granted(100))), ["c-new-0"]);
    state.member_mut(100).fenced = true;
    assert_eq!(evicted_pods(step(&state)), ["c-new-0"]);
}

#[test]
fn no_voter_is_restarted_while_the_quorum_needs_it_in_place_of_a_dead_one() {
    let mut state = with_a_dead_voter();
    state.pod_mut(100).ready = false;
    state.pod_mut(1).template_hash = Some(OLD.to_owned());
    state.metadata_mut().members.remove(&100);
    state.pod_mut(1).ready = false;
    assert_eq!(step(&state), None);
    assert_eq!(step(&state.clone().granted(1)), None);
    state.member_mut(1).fenced = true;
    assert_eq!(step(&state), None);
}

#[test]
fn a_dead_surplus_voter_is_replaced_while_a_roll_waits_for_another_node() {
    let mut state = with_a_dead_voter();
    state.pools[1].desired_replicas = 2;
    join(&mut state, 1);
    state.pod_mut(100).ready = false;
    state.member_mut(100).fenced = true;
    state.pod_mut(0).template_hash = Some(OLD.to_owned());
    assert_eq!(step(&state), Some(Step::Promote(101)));
    *state.member_mut(101) = member(true);
    assert_eq!(step(&state), Some(Step::Demote(2)));
}

#[test]
fn a_promotion_is_taken_back_if_the_node_dies_and_another_one_can_vote() {
    let mut state = with_a_dead_voter();
    (
        state.member_mut(100).wants_vote,
        state.member_mut(100).fenced,
    ) = (true, true);
    assert_eq!(step(&state), None);
    state.pools[1].desired_replicas = 2;
    join(&mut state, 1);
    assert_eq!(step(&state), Some(Step::Demote(100)));
}

#[test]
fn a_node_that_lacks_the_metadata_neither_gets_a_vote_nor_counts_for_the_quorum() {
    let mut state = with_a_dead_voter();
    state.member_mut(100).lacks_metadata = true;
    let decision = decide(&state);
    assert_eq!(decision.step, None);
    let why = "Node 100 has to catch up with the metadata";
    assert!(message(&decision).contains(why), "{decision:?}");
    let command = "`chronik cluster voters`";
    assert!(message(&decision).contains(command), "{decision:?}");

    state.pod_mut(2).ready = true;
    state.member_mut(2).fenced = false;
    (
        state.member_mut(100).votes,
        state.member_mut(100).wants_vote,
    ) = (true, true);
    let decision = decide(&state);
    assert_eq!(decision.step, None, "voter 2 is alive");
    assert!(message(&decision).contains(why), "{decision:?}");
    state.member_mut(100).lacks_metadata = false;
    assert_eq!(step(&state), Some(Step::Demote(2)));
}

#[test]
fn nobody_is_told_to_delete_a_pod_that_would_not_come_back() {
    let mut state = with_a_dead_voter();
    state.pod_mut(1).template_hash = Some(OLD.to_owned());
    state.pod_mut(1).ready = false;
    let advises_deletion =
        |state: &ClusterState| causes::of_node(state, 1).contains("`kubectl delete pod c-main-1`");
    assert!(advises_deletion(&state));
    let mut refused = state.clone();
    let (reason, message) = ("PodRefused", String::new());
    refused.pools[0].pod_refusal = Some(Problem { reason, message });
    assert!(!advises_deletion(&refused));
}
