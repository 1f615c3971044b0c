//! Dead machines are named, and the local volumes of those that are gone are replaced if that is safe.

use super::fixture::*;
use crate::lifecycle::{
    ClaimPhase, ClaimState, ClusterState, LeaderlessPartition, Machine, MachineState, Step, decide,
};

const SECOND: &str = "volume-b";

fn machine(id: i32, state: MachineState) -> Machine {
    let name = format!("m{id}");
    Machine { name, state }
}

/// Makes the pod of a node pending. Its volume is local to a machine in this state.
fn strand(state: &mut ClusterState, id: i32, of_machine: MachineState) {
    let pod = state.pod_mut(id);
    (pod.running, pod.ready, pod.unschedulable, pod.report) = (false, false, true, None);
    state.claim_mut(id).machine = Some(machine(id, of_machine));
    let member = state.member_mut(id);
    (member.fenced, member.out_of_sync) = (true, 5);
    state.metadata_mut().under_replicated = 5;
}

fn power_off(state: &mut ClusterState, id: i32) {
    let since = "noon".to_owned();
    let pod = state.pod_mut(id);
    pod.ready = false;
    pod.machine = Some(machine(id, MachineState::Unreachable { since }));
    state.member_mut(id).fenced = true;
}

/// A cluster with `spec.replaceLostVolumes`, in which the machines of some nodes are gone.
fn healing(nodes: i32, lost: &[i32]) -> ClusterState {
    let mut state = settled(nodes);
    state.replaces_lost_volumes = true;
    for id in lost {
        strand(&mut state, *id, MachineState::Gone);
    }
    state
}

fn take_offline(state: &mut ClusterState, replica: i32) {
    let metadata = state.metadata_mut();
    metadata.offline = 1;
    metadata.leaderless = vec![LeaderlessPartition {
        name: "single:0".to_owned(),
        replicas: vec![replica],
    }];
}

fn deleted_claim(state: &ClusterState) -> Option<String> {
    match step(state)? {
        Step::DeleteClaim(claim) => Some(claim.name),
        _ => None,
    }
}

/// The reason and the message of the problem that the status shows.
fn shown(state: &ClusterState) -> String {
    let problems = decide(state).problems;
    let problem = problems.first().expect("a problem");
    format!("{}: {}", problem.reason, problem.message)
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in {text:?}");
    }
}

#[test]
fn a_dead_machine_is_named_before_what_it_blocks_and_hides_no_decision_about_data() {
    let dead =
        "Machine m1 has been unreachable since noon. If it is off, delete its Node or taint it";
    let mut state = settled(5).outdated_all();
    power_off(&mut state, 1);
    state.pod_mut(1).terminating = true;
    state.member_mut(0).disk_full = true;
    assert_has(&shown(&state), &["MachineDown: ", dead]);
    assert_has(message(&decide(&state)), &["node 1 is ready: machine m1"]);
    take_offline(&mut state, 1);
    power_off(&mut state, 3);
    assert_has(&shown(&state), &[dead, "(single:0)", "Also down: m3."]);

    state.mark_volume(1);
    state.claim_mut(1).held = true;
    assert_has(
        &shown(&state),
        &["VolumeNeeded: ", "accept-data-loss", dead],
    );
}

#[test]
fn each_guard_keeps_the_volume_and_is_named() {
    type Change = fn(&mut ClusterState);
    assert_eq!(
        deleted_claim(&healing(3, &[2])).as_deref(),
        Some("data-c-main-2")
    );
    let lasting: [(&str, Change); 4] = [
        ("VolumeLost: ", |it| it.replaces_lost_volumes = false),
        ("take over 1 partition (single:0)", |it| take_offline(it, 2)),
        ("only intact copy", |it| it.metadata_mut().damaged = 1),
        ("are away (nodes 2, 4)", |it| {
            strand(it, 4, MachineState::Gone);
        }),
    ];
    for (cause, change) in lasting {
        let mut state = healing(6, &[2]);
        change(&mut state);
        assert_eq!(step(&state), None, "{cause}");
        assert_has(&shown(&state), &[cause, "m2", "replace-volume=true"]);
    }
    let passing: [(&str, Change); 6] = [
        ("time to return", |it| {
            strand(it, 2, MachineState::Missing);
        }),
        ("removed pod c-main-2", |it| it.pod_mut(2).running = true),
        ("the brokers confirm", |it| it.member_mut(2).fenced = false),
        ("the brokers confirm", |it| it.metadata_mut().offline = 1),
        ("node 4 is back", |it| it.pod_mut(4).ready = false),
        ("node 4 are in sync", |it| it.member_mut(4).out_of_sync = 1),
    ];
    for (cause, change) in passing {
        let mut state = healing(6, &[2]);
        change(&mut state);
        let decision = decide(&state);
        assert_eq!(
            (&decision.step, decision.problems.len()),
            (&None, 0),
            "{cause}"
        );
        assert_has(message(&decision), &[cause, "machine m2 is gone"]);
        state.pod_mut(0).template_hash = Some(OLD.to_owned());
        assert_has(message(&decide(&state)), &[cause]);
    }
}

#[test]
fn the_annotation_is_advised_only_with_all_that_it_takes_to_work() {
    for (nodes, does_it_work) in [(3, false), (1, true)] {
        let mut state = healing(nodes, &[0]);
        state.metadata = None;
        assert_eq!(step(&state), None);
        let shown = shown(&state);
        assert_has(&shown, &["VolumeNeeded: ", "no Raft leader", "m0"]);
        assert_eq!(shown.contains("annotate"), does_it_work, "{shown}");
        state.mark_volume(0);
        assert_eq!(deleted_claim(&state).is_some(), does_it_work);
    }

    let mut state = healing(6, &[2, 4]);
    assert_has(&shown(&state), &["pod c-main-2", "(node 4) is back or"]);
    state.mark_volume(2);
    assert_eq!(deleted_claim(&state), None);
    state.mark_volume(4);
    assert!(deleted_claim(&state).is_some());
}

#[test]
fn the_offline_partition_of_another_node_keeps_no_volume() {
    let mut state = healing(3, &[2]);
    take_offline(&mut state, 1);
    assert!(deleted_claim(&state).is_some());
}

#[test]
fn two_lost_volumes_of_a_large_cluster_are_replaced_one_after_the_other() {
    let mut state = healing(7, &[4, 5]);
    assert_eq!(deleted_claim(&state).as_deref(), Some("data-c-main-4"));
    state.claim_mut(4).terminating = true;
    assert_eq!(evicted_pods(step(&state)), ["c-main-4"]);
    state.nodes.insert(4, node("main", 4, 4));
    assert_eq!(step(&state), None, "node 4 has not registered");
    state.member_mut(4).fenced = false;
    assert_eq!(step(&state), None, "node 4 copies its replicas");
    state.member_mut(4).out_of_sync = 0;
    assert_eq!(deleted_claim(&state).as_deref(), Some("data-c-main-5"));
}

/// The claims of a pending pod go at once, and the StatefulSet controller may create them again at any time.
#[test]
fn all_volumes_of_a_pending_pod_are_replaced_once() {
    for is_marked in [true, false] {
        let mut state = healing(3, &[2]);
        if is_marked {
            state.replaces_lost_volumes = false;
            state.mark_volume(2);
        }
        let set_second = |state: &mut ClusterState, phase: Option<ClaimPhase>| {
            let second = |phase| ClaimState {
                phase,
                ..claim(SECOND, "c-main-2")
            };
            let claims = phase.map(|it| (SECOND.to_owned(), second(it)));
            state.nodes.get_mut(&2).expect("node 2").additional_claims =
                claims.into_iter().collect();
        };
        state.pod_mut(2).volumes.insert(SECOND.to_owned());
        set_second(&mut state, Some(ClaimPhase::Bound));
        assert_eq!(deleted_claim(&state).as_deref(), Some("volume-b-c-main-2"));
        for phase in [None, Some(ClaimPhase::Pending)] {
            set_second(&mut state, phase);
            assert_eq!(
                deleted_claim(&state).as_deref(),
                Some("data-c-main-2"),
                "{phase:?}"
            );
        }
        state.nodes.get_mut(&2).expect("node 2").claim = None;
        assert_eq!(evicted_pods(step(&state)), ["c-main-2"]);
    }
}

#[test]
fn a_first_volume_that_is_not_local_outlasts_a_lost_additional_one() {
    let mut state = healing(3, &[2]);
    let mut second = claim(SECOND, "c-main-2");
    second.machine = state.claim_mut(2).machine.take();
    state.pod_mut(2).volumes.insert(SECOND.to_owned());
    let node = state.nodes.get_mut(&2).expect("node 2");
    node.additional_claims.insert(SECOND.to_owned(), second);
    assert_eq!(deleted_claim(&state).as_deref(), Some("volume-b-c-main-2"));
    let node = state.nodes.get_mut(&2).expect("node 2");
    node.additional_claims.clear();
    assert_eq!(evicted_pods(step(&state)), ["c-main-2"]);
}

#[test]
fn a_marked_volume_on_a_drained_machine_is_kept_until_its_copies_are_known() {
    let drained = |nodes: i32| {
        let mut state = settled(nodes);
        strand(&mut state, nodes - 1, MachineState::Cordoned);
        state.mark_volume(nodes - 1);
        state
    };
    assert!(deleted_claim(&drained(3)).is_some());
    let (mut unfenced, mut damaged, mut alone) = (drained(3), drained(3), drained(1));
    unfenced.member_mut(2).fenced = false;
    damaged.metadata_mut().damaged = 1;
    alone.metadata = None;
    for (mut state, id, is_lasting) in [(unfenced, 2, false), (damaged, 2, true), (alone, 0, true)]
    {
        assert!(matches!(
            step(&state),
            Some(Step::HoldClaim { held: true, .. })
        ));
        state.claim_mut(id).held = true;
        let decision = decide(&state);
        assert_eq!(decision.step, None);
        let is_needed = decision
            .problems
            .iter()
            .any(|it| it.reason == "VolumeNeeded");
        assert_eq!(is_needed, is_lasting, "{decision:?}");
        state.pod_mut(id).accepts_data_loss = true;
        assert!(deleted_claim(&state).is_some());
    }
}
