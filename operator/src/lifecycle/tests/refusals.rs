//! A refused step is reported, and holds up only what depends on it.

use super::fixture::*;
use crate::lifecycle::{ClusterState, ConfigChanges, Decision, Problem, Step, decide};

/// The decision after the next step was refused.
fn refuse(state: &mut ClusterState, reason: &'static str) -> Decision {
    let step = step(state).expect("there is a step to refuse");
    let message = format!("{reason} says why");
    state
        .refused_steps
        .push((step, Problem { reason, message }));
    decide(state)
}

fn reasons(decision: &Decision) -> Vec<&str> {
    decision.problems.iter().map(|it| it.reason).collect()
}

fn with_changed_setting(mut state: ClusterState) -> ClusterState {
    state.config_changes = Some(ConfigChanges {
        values: [("log.retention.ms".to_owned(), "soon".to_owned())].into(),
        ..ConfigChanges::default()
    });
    state
}

#[test]
fn the_first_settings_are_a_part_of_the_first_start() {
    let mut state = with_changed_setting(settled(3));
    state.previous_operation = Some("Form".to_owned());
    let decision = decide(&state);
    assert!(matches!(decision.step, Some(Step::SetConfigs { .. })));
    assert_eq!(decision.operation.expect("an operation").kind, "Form");
}

#[test]
fn a_refused_setting_holds_up_no_scaling() {
    let mut state = with_changed_setting(settled(5));
    state.pools[0].desired_replicas = 4;
    let decision = refuse(&mut state, "ConfigRefused");
    assert_eq!(decision.step, Some(Step::Drain(4)));
    assert_eq!(reasons(&decision), ["ConfigRefused"]);
    state.member_mut(4).draining = true;
    let decision = decide(&state);
    assert_eq!(decision.step, None);
    assert_eq!(
        message(&decision),
        "Draining node 4: 5 replicas left to move"
    );
    assert_eq!(reasons(&decision), ["ConfigRefused"]);
}

#[test]
fn a_changed_setting_is_tried_again_at_once() {
    let mut state = with_changed_setting(settled(3));
    assert_eq!(refuse(&mut state, "ConfigRefused").step, None);
    let changes = state.config_changes.as_mut().expect("a setting changes");
    changes
        .values
        .insert("log.retention.ms".to_owned(), "1".to_owned());
    let decision = decide(&state);
    assert!(matches!(decision.step, Some(Step::SetConfigs { .. })));
    assert_eq!(decision.problems, []);
}

/// The new version of the brokers may know it.
#[test]
fn a_setting_that_is_refused_during_a_roll_is_no_problem_yet() {
    let mut state = with_changed_setting(settled(3).outdated_all());
    state.metadata_mut().under_replicated = 1;
    let decision = refuse(&mut state, "ConfigRefused");
    assert_eq!((decision.step.as_ref(), reasons(&decision)), (None, vec![]));
    let text = message(&decision);
    assert!(text.starts_with("Waiting until all replicas"), "{text}");
    assert!(text.ends_with(". ConfigRefused says why"), "{text}");
}

#[test]
fn a_refused_drain_holds_up_neither_other_pools_nor_later_steps() {
    let mut state = settled(5);
    state.pools[0].desired_replicas = 3;
    let mut other = state.pools[0].clone();
    (other.name, other.first_node_id) = ("other".to_owned(), 10);
    (other.desired_replicas, other.current_replicas) = (0, Some(1));
    state.pools.push(other);
    state.nodes.insert(10, node("other", 0, 10));
    state.metadata_mut().members.insert(10, member(false));
    let decision = refuse(&mut state, "DrainRefused");
    assert_eq!(
        decision.step,
        Some(Step::Drain(10)),
        "node 3 can't go before node 4"
    );
    state.member_mut(10).draining = true;
    // A voter is missing.
    *state.member_mut(2) = member(false);
    let decision = decide(&state);
    assert_eq!(decision.step, Some(Step::Promote(2)));
    assert_eq!(reasons(&decision), ["DrainRefused"]);
}

#[test]
fn a_refused_drain_of_a_dead_node_holds_up_no_other() {
    let mut state = settled(5);
    state.pools[0].desired_replicas = 3;
    for id in [3, 4] {
        state.pod_mut(id).ready = false;
        state.member_mut(id).fenced = true;
    }
    let decision = refuse(&mut state, "DrainRefused");
    assert_eq!(decision.step, Some(Step::Drain(3)));
    let decision = refuse(&mut state, "DrainRefused");
    assert_eq!(decision.step, None);
    assert_eq!(
        reasons(&decision),
        ["DrainRefused"],
        "the message is the same"
    );
}

#[test]
fn refused_growth_holds_up_no_other_step() {
    let mut state = settled(5);
    state.pools[0].volumes[0].size = "2Gi".to_owned();
    state.pools[0].desired_replicas = 4;
    let decision = refuse(&mut state, "VolumeCannotGrow");
    assert_eq!(decision.step, Some(Step::Drain(4)));
    assert_eq!(reasons(&decision), ["VolumeCannotGrow"]);
}
