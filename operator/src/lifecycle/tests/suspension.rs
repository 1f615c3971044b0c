//! A suspended cluster, and its start.

use super::fixture::*;
use crate::lifecycle::{ClusterState, Fill, Step, decide, max_unavailable};

/// All nodes have stopped, and their StatefulSet has a note of its former size.
fn stopped(nodes: i32) -> ClusterState {
    let mut state = settled(nodes);
    state.metadata = None;
    state.pools[0].stopped = true;
    for node in state.nodes.values_mut() {
        node.pod = None;
    }
    state
}

#[test]
fn all_nodes_stop_at_once_and_their_number_is_noted() {
    let mut state = settled(5);
    state.suspended = true;
    // A scale-down and a roll are under way.
    state.pools[0].desired_replicas = 3;
    state.pools[0].surplus_from = Some(3);
    state.member_mut(4).draining = true;
    let mut state = state.outdated_all().granted(1);
    let decision = decide(&state);
    assert_eq!(decision.replicas["main"], 0);
    assert_eq!(decision.former_sizes["main"], 5);
    assert_eq!(decision.surplus_from["main"], 3);
    assert_eq!(decision.step, None);
    assert_eq!(message(&decision), "Stopping all nodes: 5 pods left");

    state.nodes.get_mut(&0).expect("node 0").pod = None;
    let operation = decide(&state).operation.expect("a stop is under way");
    assert_eq!(
        (operation.kind, operation.progress),
        ("Suspend", Some((1, 5)))
    );
}

#[test]
fn nothing_is_left_to_do_once_all_have_stopped() {
    let mut state = stopped(3);
    state.suspended = true;
    let decision = decide(&state);
    assert_eq!((&decision.step, &decision.operation), (&None, &None));
    assert_eq!(decision.problems, []);
    assert_eq!(decision.former_sizes["main"], 3);
    assert_eq!(
        (decision.max_unavailable, max_unavailable(&state)),
        (1, 1),
        "the machines can be drained"
    );
}

/// A volume growth deletes the StatefulSet for a moment.
#[test]
fn without_a_stateful_set_the_pods_show_the_size() {
    let mut state = settled(5);
    state.suspended = true;
    state.pools[0].desired_replicas = 3;
    state.pools[0].current_replicas = None;
    assert_eq!(decide(&state).former_sizes["main"], 5);
}

#[test]
fn all_nodes_that_have_data_come_back_whatever_the_spec_says_now() {
    for (desired, size, surplus_from) in
        [(5, 5, None), (7, 7, None), (3, 5, Some(3)), (0, 5, Some(0))]
    {
        let mut state = stopped(5);
        state.pools[0].desired_replicas = desired;
        let decision = decide(&state);
        assert_eq!(decision.replicas["main"], size, "the spec has {desired}");
        assert_eq!(decision.surplus_from.get("main").copied(), surplus_from);
        assert!(decision.former_sizes.is_empty());
        assert_eq!(decision.step, None);
        let operation = decision.operation.expect("a start is under way");
        assert_eq!(operation.kind, "Resume");
    }
}

#[test]
fn nodes_that_were_added_while_all_were_stopped_get_their_share_of_partitions() {
    let mut state = stopped(3);
    state.rebalances = true;
    state.pools[0].desired_replicas = 5;
    let fill = Fill {
        from: 3,
        begun: false,
    };
    assert_eq!(decide(&state).fill["main"], fill);
}

/// If the spec asked for fewer nodes in that moment, the others would be forgotten.
#[test]
fn a_stateful_set_is_not_recreated_before_its_last_pod_is_there() {
    let mut state = stopped(3);
    state.pools[0].stopped = false;
    state.pools[0].volumes[0].template_size = Some("512Mi".to_owned());
    assert_eq!(step(&state), None);
    state.nodes.insert(2, node("main", 2, 2));
    let pool = "main".to_owned();
    assert_eq!(step(&state), Some(Step::RecreateStatefulSet { pool }));
}
