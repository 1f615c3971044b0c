//! Volumes grow, and lost volumes are replaced when a person asks for it.

use super::fixture::*;
use crate::lifecycle::{ClaimPhase, ClusterState, PodState, PoolState, Step, VolumeState, decide};

#[test]
fn volumes_grow_first_whatever_the_health_and_the_template_follows() {
    let mut state = settled(3).outdated_all();
    state.metadata = None;
    state.pools[0].volumes[0].size = "2Gi".to_owned();
    let Some(Step::GrowClaims { claims, size, .. }) = step(&state) else {
        panic!("the claims grow")
    };
    assert_eq!((claims.len(), size.as_str()), (3, "2Gi"));
    for id in 0..3 {
        state.claim_mut(id).size = "2048Mi".to_owned();
    }
    assert_eq!(
        step(&state),
        Some(Step::RecreateStatefulSet {
            pool: "main".to_owned()
        })
    );
    state.pools[0].volumes[0].template_size = Some("2Gi".to_owned());
    assert_eq!(step(&state), None);
}

#[test]
fn volumes_that_cannot_grow_are_a_problem_and_hold_nothing_else_up() {
    let mut state = settled(3).outdated_all();
    state.pools[0].volumes[0].size = "2Gi".to_owned();
    state.pools[0].volumes[0].growth_obstacle = Some("exceeded quota: storage.".to_owned());
    let decision = decide(&state);
    let problem = &decision.problems[0];
    assert_eq!(problem.reason, "VolumeCannotGrow");
    let why = "can't get the size 2Gi: exceeded quota: storage. Allow it, restore the former size, or add a pool";
    assert!(problem.message.contains(why), "{}", problem.message);
    assert_eq!(decision.step, Some(Step::PrepareStop(2)));
}

#[test]
fn a_removed_pool_is_drained_and_does_not_grow() {
    let mut state = settled(3);
    let old = PoolState {
        name: "old".to_owned(),
        desired_replicas: 0,
        first_node_id: 100,
        current_replicas: Some(1),
        volumes: vec![VolumeState {
            size: "2Gi".to_owned(),
            ..volume("data")
        }],
        ..state.pools[0].clone()
    };
    state.pools.push(old);
    state.nodes.insert(100, node("old", 0, 100));
    state.metadata_mut().members.insert(100, member(false));
    assert_eq!(step(&state), Some(Step::Drain(100)));
}

#[test]
fn the_retained_volume_of_a_removed_node_does_not_grow() {
    let mut state = settled(3);
    state.pools[0].volumes[0].size = "2Gi".to_owned();
    let mut removed = node("main", 3, 3);
    removed.pod = None;
    state.nodes.insert(3, removed);
    let Some(Step::GrowClaims { claims, .. }) = step(&state) else {
        panic!("the claims grow")
    };
    let names: Vec<&str> = claims.iter().map(|claim| claim.name.as_str()).collect();
    assert_eq!(names, ["data-c-main-0", "data-c-main-1", "data-c-main-2"]);
}

#[test]
fn a_claim_grows_once_it_has_a_volume() {
    let mut state = settled(3);
    state.pools[0].volumes[0].size = "2Gi".to_owned();
    state.pools[0].volumes[0].template_size = Some("2Gi".to_owned());
    for id in 0..2 {
        state.claim_mut(id).size = "2Gi".to_owned();
    }
    state.claim_mut(2).phase = ClaimPhase::Pending;
    assert_eq!(step(&state), None, "the API server refuses it");
    state.claim_mut(2).phase = ClaimPhase::Bound;
    assert!(matches!(step(&state), Some(Step::GrowClaims { claims, .. }) if claims.len() == 1));
}

#[test]
fn a_stateful_set_is_not_created_again_before_its_drains_are_cancelled() {
    let mut state = settled(5);
    state.pools[0].volumes[0].template_size = Some("512Mi".to_owned());
    state.pools[0].surplus_from = Some(3);
    state.member_mut(4).draining = true;
    assert_eq!(
        step(&state),
        Some(Step::CancelDrain(4)),
        "the note about surplus nodes would be lost with the StatefulSet"
    );
    state.member_mut(4).draining = false;
    assert_eq!(decide(&state).surplus_from.get("main"), None);
    state.pools[0].surplus_from = None;
    assert!(matches!(
        step(&state),
        Some(Step::RecreateStatefulSet { .. })
    ));
}

#[test]
fn a_lost_volume_of_a_dead_node_is_given_up_only_on_demand() {
    let mut state = settled(3);
    state.pod_mut(1).running = false;
    state.pod_mut(1).ready = false;
    state.member_mut(1).fenced = true;
    assert_eq!(step(&state), None);
    state.mark_volume(1);
    assert!(
        matches!(step(&state), Some(Step::DeleteClaim(claim)) if claim.name == "data-c-main-1")
    );
    state.claim_mut(1).terminating = true;
    assert_eq!(evicted_pods(step(&state)), ["c-main-1"]);
    state.nodes.get_mut(&1).expect("node 1").pod = None;
    assert_eq!(step(&state), None);
}

#[test]
fn a_lost_volume_of_a_node_that_serves_is_given_up_after_a_granted_stop() {
    let mut state = settled(3);
    state.claim_mut(1).replace_volume = true;
    assert_eq!(step(&state), Some(Step::PrepareStop(1)));
    let mut state = state.granted(1);
    assert!(matches!(step(&state), Some(Step::DeleteClaim(_))));
    state.claim_mut(1).terminating = true;
    assert_eq!(evicted_pods(step(&state)), ["c-main-1"]);
}

#[test]
fn a_lost_volume_of_a_node_that_runs_and_takes_no_part_goes_before_its_pod() {
    let mut state = settled(3);
    state.pod_mut(1).ready = false;
    state.mark_volume(1);
    state.member_mut(1).fenced = true;
    state.member_mut(2).fenced = true;
    assert_eq!(step(&state), None, "another node is down");
    state.member_mut(2).fenced = false;
    assert!(matches!(step(&state), Some(Step::DeleteClaim(_))));
    state.claim_mut(1).terminating = true;
    assert_eq!(evicted_pods(step(&state)), ["c-main-1"]);
}

#[test]
fn lost_volumes_do_not_wait_for_each_other() {
    for running in [false, true] {
        let mut state = settled(5);
        for id in 3..5 {
            state.pod_mut(id).running = running;
            state.pod_mut(id).ready = false;
            state.mark_volume(id);
            state.member_mut(id).fenced = true;
        }
        let deleted_claim = |state: &ClusterState| match step(state) {
            Some(Step::DeleteClaim(claim)) => claim.name,
            other => panic!("{other:?}"),
        };
        assert_eq!(deleted_claim(&state), "data-c-main-3");
        state.claim_mut(3).terminating = true;
        assert_eq!(evicted_pods(step(&state)), ["c-main-3"]);
        state.pod_mut(3).terminating = true;
        if !running {
            assert_eq!(deleted_claim(&state), "data-c-main-4");
        }
        state.member_mut(0).fenced = true;
        assert_eq!(step(&state), None, "node 0 may hold the last copy");
    }
}

#[test]
fn a_volume_is_kept_while_others_are_down() {
    let mut state = settled(3);
    state.pod_mut(1).running = false;
    state.mark_volume(1);
    state.member_mut(2).fenced = true;
    let decision = decide(&state);
    assert_eq!(decision.step, None);
    assert_eq!(decision.problems[0].reason, "VolumeNeeded");
}

#[test]
fn full_disks_are_reported() {
    let mut state = settled(3);
    state.member_mut(1).disk_full = true;
    let message = |state: &ClusterState| {
        let problems = decide(state).problems;
        let [problem] = problems.as_slice() else {
            panic!("{problems:?}")
        };
        assert_eq!(problem.reason, "DiskFull");
        problem.message.clone()
    };
    assert!(message(&state).starts_with("The disk of node 1 is full, and it accepts no records"));
    state.member_mut(2).disk_full = true;
    assert!(message(&state).starts_with("The disks of the nodes 1, 2 are full"));
    state.member_mut(1).fenced = true;
    assert!(message(&state).contains("node 2"), "the other one is down");
}

#[test]
fn a_size_that_was_raised_by_mistake_can_be_taken_back_until_a_volume_has_grown() {
    let mut state = settled(3);
    state.pools[0].volumes[0].size = "100Gi".to_owned();
    state.pools[0].volumes[0].growth_obstacle = Some("exceeded quota".to_owned());
    assert_eq!(decide(&state).problems[0].reason, "VolumeCannotGrow");
    state.pools[0].volumes[0].size = "1Gi".to_owned();
    assert_eq!(decide(&state).problems, []);

    // The storage can't enlarge the volumes. Kubernetes accepts a lower request as long as they are smaller.
    state.pools[0].volumes[0].growth_obstacle = None;
    state.pools[0].volumes[0].template_size = Some("100Gi".to_owned());
    state.pools[0].volumes[0].size = "2Gi".to_owned();
    for id in 0..3 {
        state.claim_mut(id).size = "100Gi".to_owned();
    }
    assert!(
        matches!(step(&state), Some(Step::GrowClaims { claims, size, .. }) if claims.len() == 3 && size == "2Gi")
    );

    for id in 0..3 {
        state.claim_mut(id).capacity = Some("100Gi".to_owned());
    }
    let decision = decide(&state);
    assert_eq!(decision.step, None);
    let problem = &decision.problems[0];
    assert_eq!(problem.reason, "VolumeCannotShrink");
    assert!(
        problem.message.contains("data-c-main-0 has 100Gi"),
        "{problem:?}"
    );
    // A person has enlarged one claim, and the spec has never changed.
    state.pools[0].volumes[0].template_size = Some("2Gi".to_owned());
    assert_eq!(decide(&state).problems, []);
}

#[test]
fn volumes_have_grown_when_their_capacity_says_so() {
    let mut state = settled(3);
    state.pools[0].volumes[0].size = "2Gi".to_owned();
    state.pools[0].volumes[0].template_size = Some("2Gi".to_owned());
    for id in 0..3 {
        state.claim_mut(id).size = "2Gi".to_owned();
    }
    state.claim_mut(1).capacity = Some("2Gi".to_owned());
    let operation = decide(&state).operation.expect("the volumes grow");
    assert_eq!(operation.progress, Some((1, 3)));
    assert!(
        operation
            .step
            .starts_with("Waiting for the growth of 2 volumes of pool main to 2Gi"),
        "{operation:?}"
    );
    assert_eq!(
        step(&state.clone().outdated_all()),
        Some(Step::PrepareStop(2)),
        "some storage needs a restart to finish"
    );
    for id in 0..3 {
        state.claim_mut(id).capacity = Some("2Gi".to_owned());
    }
    assert_eq!(decide(&state).operation, None);
}

#[test]
fn a_mark_on_a_pod_is_copied_to_the_claim_before_anything_else_happens_to_the_pod() {
    type Change = fn(&mut PodState);
    let cases: [(&str, Change); 4] = [
        ("it is outdated and does not run", |pod| {
            pod.running = false;
            pod.template_hash = Some(OLD.to_owned());
        }),
        ("it is outdated", |pod| {
            pod.template_hash = Some(OLD.to_owned());
        }),
        ("it is terminating", |pod| pod.terminating = true),
        ("it serves", |_| {}),
    ];
    for (what, change) in cases {
        for has_leader in [true, false] {
            let mut state = settled(3);
            state.metadata = state.metadata.filter(|_| has_leader);
            change(state.pod_mut(1));
            state.pod_mut(1).replace_volume = true;
            assert!(
                matches!(step(&state), Some(Step::MarkClaim(claim)) if claim.name == "data-c-main-1"),
                "{what}"
            );
            // Somebody deletes the pod.
            state.mark_volume(1);
            let new = node("main", 1, 1).pod;
            state.nodes.get_mut(&1).expect("node 1").pod = new;
            state.pod_mut(1).running = false;
            state.pod_mut(1).ready = false;
            let deletes = matches!(step(&state), Some(Step::DeleteClaim(_)));
            assert_eq!(deletes, has_leader, "{what}");
        }
    }
}

#[test]
fn a_lost_volume_is_replaced_although_its_pod_is_stuck_once_the_machine_is_gone() {
    let mut state = settled(3);
    state.member_mut(1).fenced = true;
    let stuck = state.pod_mut(1);
    (stuck.ready, stuck.terminating) = (false, true);
    state.mark_volume(1);
    assert_eq!(
        step(&state),
        None,
        "the machine may still write to the volume"
    );
    let stuck = state.pod_mut(1);
    (stuck.running, stuck.machine_lost) = (false, true);
    state.member_mut(2).fenced = true;
    assert_eq!(step(&state), None, "node 2 may hold the last copy");
    state.member_mut(2).fenced = false;
    assert!(
        matches!(step(&state), Some(Step::DeleteClaim(claim)) if claim.name == "data-c-main-1")
    );
    state.claim_mut(1).terminating = true;
    let decision = decide(&state);
    assert_eq!(decision.step, None, "Kubernetes removes the pod");
    assert!(
        message(&decision).contains("removes pod c-main-1"),
        "{decision:?}"
    );
}

/// A new cluster whose storage class does not exist.
fn without_volumes() -> ClusterState {
    let mut state = settled(3);
    (state.metadata, state.formed) = (None, false);
    for id in 0..3 {
        let pod = state.pod_mut(id);
        (pod.running, pod.ready, pod.unschedulable, pod.report) = (false, false, true, None);
        state.claim_mut(id).phase = ClaimPhase::Pending;
    }
    state
}

#[test]
fn claims_that_never_had_a_volume_get_another_storage_class() {
    let mut state = without_volumes();
    assert_eq!(step(&state), None);
    state.pools[0].volumes[0].template_storage_class = Some("missing".to_owned());
    let recreated = Step::RecreateStatefulSet {
        pool: "main".to_owned(),
    };
    assert_eq!(step(&state), Some(recreated));
    state.pools[0].volumes[0].template_storage_class = None;
    for id in 0..3 {
        state.claim_mut(id).outdated = true;
    }
    let Some(Step::DeleteClaim(claim)) = step(&state) else {
        panic!("the claim is replaced")
    };
    assert_eq!(claim.name, "data-c-main-0");
    assert!(claim.resource_version.is_some(), "it may have got a volume");
    state.nodes.get_mut(&0).expect("node 0").claim = None;
    assert_eq!(evicted_pods(step(&state)), ["c-main-0"]);
}

#[test]
fn a_storage_class_is_fixed_once_there_is_a_volume() {
    for phase in [ClaimPhase::Bound, ClaimPhase::Other] {
        let mut state = without_volumes();
        state.pools[0].volumes[0].storage_class = Some("fast".to_owned());
        state.claim_mut(2).phase = phase;
        let decision = decide(&state);
        assert_eq!(decision.step, None);
        let problem = &decision.problems[0];
        assert_eq!(problem.reason, "StorageClassCannotChange");
        assert!(problem.message.contains("data-c-main-2"), "{problem:?}");
        // The spec names the default class, which the volume has already.
        state.claim_mut(2).storage_class = Some("fast".to_owned());
        assert!(matches!(
            step(&state),
            Some(Step::RecreateStatefulSet { .. })
        ));
    }
}
