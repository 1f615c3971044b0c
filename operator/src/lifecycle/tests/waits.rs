//! No operation waits for what may never happen, and each wait says how a person can end it.

use super::fixture::*;
use crate::lifecycle::{ClusterState, ConfigChanges, Step, decide};

#[test]
fn a_pod_that_never_started_keeps_no_ready_pod_from_being_replaced() {
    let mut state = settled(4).outdated_all().granted(2);
    state.metadata_mut().members.remove(&3);
    let pending = state.pod_mut(3);
    (pending.running, pending.ready) = (false, false);
    pending.template_hash = Some(NEW.to_owned());
    let decision = decide(&state);
    assert_eq!(decision.max_unavailable, 1);
    assert!(
        matches!(&decision.step, Some(Step::DeletePod(pod)) if pod.node == 2),
        "the disruption budget refuses the eviction: {decision:?}"
    );
}

#[test]
fn a_dead_surplus_node_is_removed_in_the_middle_of_a_roll() {
    let mut state = settled(4).outdated_all();
    state.pools[0].desired_replicas = 3;
    state.pod_mut(3).template_hash = Some(NEW.to_owned());
    state.pod_mut(3).ready = false;
    state.member_mut(3).fenced = true;
    for state in [&state, &state.clone().granted(1), &state.clone().granted(3)] {
        assert_eq!(step(state), Some(Step::Drain(3)));
    }
    state.member_mut(3).draining = true;
    let decision = decide(&state);
    assert_eq!(
        (decision.step.as_ref(), headline(&decision)),
        (None, "Waiting until node 3 is ready")
    );
    state.member_mut(3).replicas = 0;
    assert_eq!(step(&state), Some(Step::PrepareStop(2)));
}

#[test]
fn settings_change_while_a_roll_waits() {
    let mut state = settled(3).outdated_all();
    state.metadata_mut().under_replicated = 1;
    assert_eq!(step(&state), None);
    // A disk is full, so its replicas lag.
    state.config_changes = Some(ConfigChanges {
        values: [("log.retention.bytes".to_owned(), "1".to_owned())].into(),
        ..ConfigChanges::default()
    });
    let decision = decide(&state);
    assert!(matches!(decision.step, Some(Step::SetConfigs { .. })));
    assert_eq!(
        message(&decision),
        "Waiting until all replicas of 1 partition are in sync. Changing log.retention.bytes"
    );
    assert_eq!(decision.operation.map(|it| it.kind), Some("Roll"));
}

#[test]
fn without_a_leader_a_pod_that_fits_on_no_machine_is_not_waited_for() {
    let mut state = settled(3);
    state.metadata = None;
    state.pod_mut(1).template_hash = Some(OLD.to_owned());
    state.pod_mut(1).ready = false;
    let pending = state.pod_mut(2);
    (pending.running, pending.ready) = (false, false);
    assert_eq!(step(&state), None, "node 2 is starting");
    state.pod_mut(2).unschedulable = true;
    assert_eq!(evicted_pods(step(&state)), ["c-main-1"]);
}

#[test]
fn outdated_pods_that_are_never_ready_are_replaced_one_after_the_other() {
    let mut state = settled(3).outdated_all();
    for id in 0..3 {
        state.pod_mut(id).ready = false;
    }
    assert_eq!(step(&state), Some(Step::PrepareStop(2)));
    assert_eq!(evicted_pods(step(&state.clone().granted(2))), ["c-main-2"]);
    state.pod_mut(2).template_hash = Some(NEW.to_owned());
    assert_eq!(step(&state), None, "the previous node is not back yet");
    state.pod_mut(2).ready = true;
    assert_eq!(step(&state), Some(Step::PrepareStop(1)));
    state.pod_mut(0).ready = true;
    assert_eq!(
        step(&state.clone().granted(0)),
        None,
        "no ready node stops while another one is not ready"
    );
}

/// The message of a state in which the operator only waits.
fn wait_message(state: &ClusterState) -> String {
    let decision = decide(state);
    assert_eq!(decision.step, None);
    message(&decision).to_owned()
}

fn wait_headline(state: &ClusterState) -> String {
    let decision = decide(state);
    assert_eq!(decision.step, None);
    headline(&decision).to_owned()
}

#[test]
fn the_wait_for_a_node_names_the_cause_and_where_to_go_on() {
    type Change = fn(&mut ClusterState);
    let cases: [(Change, &str); 6] = [
        (
            |it| it.nodes.get_mut(&2).expect("node 2").pod = None,
            "It has no pod. If that lasts, `kubectl describe statefulset`",
        ),
        (
            |it| it.pod_mut(2).terminating = true,
            "Pod c-main-2 is terminating. If that lasts, `kubectl describe pod c-main-2`",
        ),
        (
            |it| (it.pod_mut(2).running, it.pod_mut(2).unschedulable) = (false, true),
            "Pod c-main-2 fits on no machine. `kubectl describe pod c-main-2`",
        ),
        (
            |it| it.pod_mut(2).running = false,
            "Pod c-main-2 is starting. If that lasts, `kubectl describe pod c-main-2`",
        ),
        (
            |it| it.pod_mut(2).ready = false,
            "pod c-main-2 is not ready. If that lasts, `kubectl describe pod c-main-2`",
        ),
        (
            |it| it.member_mut(2).fenced = true,
            "does not hear from its broker. If that lasts, check the network",
        ),
    ];
    for (change, advice) in cases {
        let mut state = settled(3);
        change(&mut state);
        let message = wait_message(&state);
        assert!(message.contains(advice), "{message}");
    }
}

#[test]
fn the_wait_for_replicas_names_the_nodes_that_lag_and_why() {
    let mut state = settled(3).outdated_all();
    state.metadata_mut().under_replicated = 2;
    (
        state.member_mut(1).out_of_sync,
        state.member_mut(2).out_of_sync,
    ) = (1, 1);
    assert!(wait_message(&state).contains("being copied to nodes 1, 2"));
    state.member_mut(2).disk_full = true;
    assert!(wait_message(&state).contains("The disk of node 2 is full"));
}

#[test]
fn partitions_that_have_lost_their_only_replica_are_explained() {
    let mut state = settled(3).outdated_all();
    state.metadata_mut().under_replicated = 2;
    assert!(!wait_message(&state).contains("leader"));
    state.metadata_mut().offline = 1;
    let message = wait_message(&state);
    assert!(message.contains("no leader of 1 partition."), "{message}");
    let command = "chronik cluster elect --unclean TOPIC:PARTITION";
    assert!(message.contains(command), "{message}");
}

#[test]
fn a_wait_names_the_node_that_is_waited_for() {
    let mut state = settled(3);
    for id in 1..3 {
        state.pod_mut(id).ready = false;
        state.member_mut(id).fenced = true;
    }
    state.pod_mut(1).template_hash = Some(OLD.to_owned());
    assert_eq!(wait_headline(&state), "Waiting until node 2 is ready");
}

#[test]
fn a_marked_pod_on_a_lost_machine_says_what_keeps_it() {
    let mut state = settled(3);
    let lost = state.pod_mut(1);
    (lost.running, lost.ready, lost.terminating) = (false, false, true);
    assert_eq!(wait_headline(&state), "Waiting until node 1 is ready");
    state.mark_volume(1);
    let message = wait_message(&state);
    assert!(message.contains("delete the machine's Node"), "{message}");
}

#[test]
fn a_dead_surplus_node_is_drained_though_a_roll_waits_for_another_one() {
    let mut state = settled(5).outdated_all();
    state.pools[0].desired_replicas = 4;
    for id in [1, 4] {
        state.pod_mut(id).ready = false;
        state.pod_mut(id).template_hash = Some(NEW.to_owned());
        state.member_mut(id).fenced = true;
    }
    assert_eq!(step(&state), Some(Step::Drain(4)));
    assert_eq!(step(&state.clone().granted(2)), Some(Step::Drain(4)));
    state.member_mut(4).draining = true;
    assert_eq!(wait_headline(&state), "Waiting until node 1 is ready");
}

#[test]
fn no_pod_is_stopped_that_kubernetes_would_not_create_again() {
    let mut state = settled(3).outdated_all();
    let refusal = crate::lifecycle::Problem {
        reason: "PodRefused",
        message: "no PriorityClass with name high was found".to_owned(),
    };
    state.pools[0].pod_refusal = Some(refusal.clone());
    let decision = decide(&state);
    assert_eq!((decision.step, decision.max_unavailable), (None, 0));
    assert_eq!(decision.problems, std::slice::from_ref(&refusal));
    assert_eq!(step(&state.clone().granted(2)), Some(Step::CancelStop(2)));

    let mut leaderless = state.clone();
    leaderless.metadata = None;
    leaderless.pod_mut(1).ready = false;
    let decision = decide(&leaderless);
    assert_eq!((decision.step, decision.problems), (None, vec![refusal]));

    // Another pool is rolled, unless it has to wait for a node of this one.
    let mut other = settled(1).pools.remove(0);
    (other.name, other.first_node_id) = ("other".to_owned(), 10);
    state.pools.push(other);
    state.nodes.insert(10, super::fixture::node("other", 0, 10));
    let member = super::fixture::member(false);
    state.metadata_mut().members.insert(10, member);
    let mut state = state.outdated_all();
    assert_eq!(step(&state), Some(Step::PrepareStop(10)));
    state.pod_mut(1).ready = false;
    assert_eq!(step(&state), None);
}
