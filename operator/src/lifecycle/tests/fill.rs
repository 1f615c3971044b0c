//! New nodes get their share of partitions, once.

use std::collections::BTreeSet;

use super::fixture::*;
use crate::lifecycle::{ClusterState, Fill, PoolState, Step, decide};

/// A cluster of three nodes whose spec now asks for five, with `rebalance: OnScale`.
fn growing() -> ClusterState {
    let mut state = settled(3);
    state.rebalances = true;
    state.pools[0].desired_replicas = 5;
    state
}

/// The same cluster a moment later: the StatefulSet has its new size and annotation, and the new
/// nodes have joined.
fn grown() -> ClusterState {
    let mut state = settled(5);
    state.rebalances = true;
    state.pools[0].fill = Some(not_begun(3));
    state
}

/// New nodes from an ordinal on, whose moves are not planned yet.
fn not_begun(from: i32) -> Fill {
    Fill { from, begun: false }
}

/// New nodes from an ordinal on, whose moves are planned.
fn begun(from: i32) -> Fill {
    Fill { from, begun: true }
}

/// The new nodes of the pool `main`, as the annotation should say.
fn pending(state: &ClusterState) -> Option<Fill> {
    decide(state).fill.get("main").copied()
}

#[test]
fn what_is_to_be_filled_is_noted_with_the_new_size() {
    let decision = decide(&growing());
    assert_eq!(
        (decision.replicas["main"], decision.fill["main"]),
        (5, not_begun(3))
    );
    let mut manual = growing();
    manual.rebalances = false;
    assert_eq!(pending(&manual), None);
    let mut forming = growing();
    forming.formed = false;
    assert_eq!(
        pending(&forming),
        None,
        "a cluster that is being created has nothing to move"
    );
    let mut alone = growing();
    alone.metadata = None;
    assert_eq!(pending(&alone), Some(not_begun(3)));
}

#[test]
fn nodes_that_were_there_are_not_taken_for_new_while_the_cluster_can_not_say() {
    for current in [None, Some(1)] {
        let mut state = settled(3);
        state.rebalances = true;
        state.metadata = None;
        state.pools[0].current_replicas = current;
        assert_eq!(
            pending(&state),
            None,
            "a StatefulSet of {current:?} replicas is made whole again"
        );
        state.pools[0].desired_replicas = 5;
        assert_eq!(pending(&state), Some(not_begun(3)), "{current:?}");
    }
}

#[test]
fn all_nodes_that_were_added_are_filled_at_once_when_the_last_one_serves() {
    let mut state = grown();
    assert_eq!(step(&state), Some(Step::Fill(vec![3, 4])));
    state.pod_mut(4).ready = false;
    assert_eq!(step(&state), None);
    state.metadata_mut().members.remove(&4);
    let decision = decide(&state);
    assert_eq!(
        (decision.step.as_ref(), headline(&decision)),
        (None, "Waiting for 1 node to join")
    );
    assert_eq!(decision.fill["main"], not_begun(3));
}

#[test]
fn it_is_told_until_the_moves_are_done_and_then_forgotten() {
    let mut state = grown();
    state.filled = BTreeSet::from([3, 4]);
    state.member_mut(3).adding = 7;
    let decision = decide(&state);
    assert_eq!(
        (decision.step.as_ref(), decision.fill["main"]),
        (None, begun(3))
    );
    assert_eq!(
        message(&decision),
        "Moving partitions to nodes 3, 4: 7 replicas left to copy"
    );
    // Another operator finds the annotation.
    state.filled.clear();
    state.pools[0].fill = Some(begun(3));
    assert_eq!(step(&state), None);
    state.member_mut(3).adding = 0;
    state.member_mut(0).adding = 2;
    let decision = decide(&state);
    assert_eq!(
        (decision.step, decision.operation, decision.fill.is_empty()),
        (None, None, true)
    );
}

#[test]
fn what_is_left_of_an_upgrade_or_a_removal_does_not_wait_for_it() {
    let mut state = grown();
    state.pools[0].fill = Some(begun(3));
    state.member_mut(3).adding = 7;
    for id in 0..5 {
        state
            .pod_mut(id)
            .report
            .as_mut()
            .expect("the broker reports")
            .supported_version += 1;
    }
    assert!(
        matches!(step(&state), Some(Step::SetClusterVersion(_))),
        "{:?}",
        step(&state)
    );
}

#[test]
fn a_node_was_filled_until_that_is_noted() {
    let mut state = grown();
    let needs_fill = |state: &ClusterState| {
        (0..5)
            .filter(|id| state.needs_fill(*id))
            .collect::<Vec<_>>()
    };
    assert_eq!(needs_fill(&state), [3, 4]);
    state.pools[0].fill = Some(begun(3));
    assert_eq!(needs_fill(&state), [0; 0]);
}

#[test]
fn without_a_note_nothing_moves() {
    let mut state = settled(5);
    state.rebalances = true;
    state.member_mut(3).replicas = 0;
    let decision = decide(&state);
    assert_eq!((decision.step, decision.fill.is_empty()), (None, true));
    state.pools[0].current_replicas = Some(3);
    assert_eq!(
        pending(&state),
        None,
        "somebody made the StatefulSet smaller, but its nodes joined long ago"
    );
}

#[test]
fn with_another_choice_the_note_goes() {
    let mut state = grown();
    state.rebalances = false;
    let decision = decide(&state);
    assert_eq!((decision.step, decision.fill.is_empty()), (None, true));
}

#[test]
fn a_drain_takes_over_when_it_is_made_smaller_again() {
    let mut state = grown();
    state.pools[0].fill = Some(begun(3));
    state.member_mut(3).adding = 7;
    state.pools[0].desired_replicas = 3;
    let decision = decide(&state);
    assert_eq!(
        (decision.step, decision.fill.is_empty()),
        (Some(Step::Drain(4)), true)
    );
    // One of the two nodes stays, so its moves continue.
    state.pools[0].desired_replicas = 4;
    let decision = decide(&state);
    assert_eq!(
        (decision.step, decision.fill["main"]),
        (Some(Step::Drain(4)), begun(3))
    );
}

#[test]
fn more_nodes_meanwhile_are_filled_with_the_others() {
    let mut state = grown();
    state.filled = BTreeSet::from([3, 4]);
    state.pools[0].fill = Some(begun(3));
    state.pools[0].desired_replicas = 6;
    assert_eq!(pending(&state), Some(not_begun(3)));
    state.pools[0].current_replicas = Some(6);
    state.pools[0].fill = pending(&state);
    state.nodes.insert(5, node("main", 5, 5));
    state.metadata_mut().members.insert(5, member(false));
    state.pools[0].fill = Some(not_begun(3));
    assert_eq!(step(&state), Some(Step::Fill(vec![3, 4, 5])));
}

#[test]
fn nodes_whose_drain_was_cancelled_are_filled_and_those_that_somebody_drains_are_not() {
    let mut state = grown();
    state.pools[0].fill = None;
    state.pools[0].surplus_from = Some(3);
    state.member_mut(3).draining = true;
    let decision = decide(&state);
    assert_eq!(
        (decision.step, decision.fill["main"]),
        (Some(Step::CancelDrain(3)), not_begun(3))
    );
    let mut state = grown();
    state.member_mut(4).draining = true;
    assert_eq!(step(&state), Some(Step::Fill(vec![3])));
    state.member_mut(3).draining = true;
    let decision = decide(&state);
    assert_eq!((decision.step, decision.fill.is_empty()), (None, true));
}

#[test]
fn a_pool_that_is_added_is_filled() {
    let mut state = settled(3);
    state.rebalances = true;
    let new = PoolState {
        name: "new".to_owned(),
        first_node_id: 100,
        current_replicas: None,
        desired_replicas: 1,
        ..state.pools[0].clone()
    };
    state.pools.push(new);
    assert_eq!(decide(&state).fill["new"], not_begun(0));
    state.pools[1].current_replicas = Some(1);
    state.pools[1].fill = Some(not_begun(0));
    state.nodes.insert(100, node("new", 0, 100));
    state.metadata_mut().members.insert(100, member(false));
    assert_eq!(step(&state), Some(Step::Fill(vec![100])));
}

#[test]
fn a_stateful_set_with_a_note_is_not_made_anew() {
    let mut state = grown();
    state.pools[0].volumes[0].template_size = Some("512Mi".to_owned());
    assert_eq!(step(&state), Some(Step::Fill(vec![3, 4])));
    state.pools[0].fill = None;
    assert_eq!(
        step(&state),
        Some(Step::RecreateStatefulSet {
            pool: "main".to_owned()
        })
    );
}

#[test]
fn nothing_moves_to_new_nodes_before_they_have_their_addresses() {
    let mut state = grown();
    state.pod_mut(4).awaits_addresses = true;
    let decision = decide(&state);
    assert_eq!(decision.step, None);
    assert!(message(&decision).starts_with("Waiting until node 4 has addresses"));
    assert_eq!(pending(&state), Some(not_begun(3)));
    state.pod_mut(4).awaits_addresses = false;
    assert_eq!(step(&state), Some(Step::Fill(vec![3, 4])));
}
