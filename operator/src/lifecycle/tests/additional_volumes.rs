//! Nodes with several volumes.

use super::fixture::*;
use crate::crd::DeletionPolicy;
use crate::lifecycle::{
    ClaimPhase, ClaimState, ClusterState, OnlyCopies, Problem, Step, VolumeObstacle, decide,
};

const SECOND: &str = "volume-b";

/// The StatefulSet has a second claim template, and these nodes have that volume.
fn with_second_volume(replicas: i32, nodes: &[i32]) -> ClusterState {
    let mut state = settled(replicas).outdated_all();
    state.pools[0].volumes.push(volume(SECOND));
    state.pools[0].template_volumes.insert(SECOND.to_owned());
    for id in nodes {
        let pod = state.pod_mut(*id);
        pod.volumes.insert(SECOND.to_owned());
        pod.template_hash = Some(NEW.to_owned());
        add_claim(&mut state, *id);
    }
    state
}

fn add_claim(state: &mut ClusterState, id: i32) {
    let claims = &mut state.nodes.get_mut(&id).expect("a node").additional_claims;
    claims.insert(SECOND.to_owned(), claim(SECOND, &format!("c-main-{id}")));
}

fn second_claim(state: &mut ClusterState, id: i32) -> &mut ClaimState {
    let node = state.nodes.get_mut(&id).expect("a node");
    node.additional_claims.get_mut(SECOND).expect("a claim")
}

fn remove_pod(state: &mut ClusterState, id: i32) {
    state.nodes.get_mut(&id).expect("a node").pod = None;
}

fn deleted_claim(state: &ClusterState) -> String {
    match step(state) {
        Some(Step::DeleteClaim(claim)) => claim.name,
        other => panic!("{other:?}"),
    }
}

fn recreation() -> Step {
    Step::RecreateStatefulSet {
        pool: "main".to_owned(),
    }
}

fn creation(ordinal: i32) -> Step {
    Step::CreatePod {
        pool: "main".to_owned(),
        ordinal,
    }
}

#[test]
fn a_new_volume_gets_a_claim_template_unless_that_would_change_what_may_not_change() {
    let mut state = settled(3);
    state.pools[0].volumes.push(volume(SECOND));
    assert_eq!(step(&state), Some(recreation()));
    let mut other_class = state.clone();
    other_class.pools[0].volumes[0].storage_class = Some("fast".to_owned());
    assert_eq!(step(&other_class), None);
    state.pools[0].volumes[0].size = "512Mi".to_owned();
    assert_eq!(step(&state), None);
}

#[test]
fn the_operator_creates_only_the_pods_that_the_controller_does_not_get_to() {
    for (replaced, missing, expected) in [
        (&[][..], 2, Some(creation(2))),
        (&[][..], 0, None),
        (&[0, 2][..], 1, None),
        (&[1, 2][..], 2, Some(creation(2))),
        (&[0, 1, 2][..], 2, None),
    ] {
        let mut state = with_second_volume(3, replaced);
        remove_pod(&mut state, missing);
        assert_eq!(step(&state), expected, "{replaced:?} {missing}");
    }
    let mut state = with_second_volume(3, &[2]);
    let pod = state.pod_mut(2);
    (pod.running, pod.ready, pod.ended) = (false, false, true);
    assert_eq!(evicted_pods(step(&state)), ["c-main-2"]);
    remove_pod(&mut state, 2);
    second_claim(&mut state, 2).terminating = true;
    assert_eq!(step(&state), None, "the pod would keep the claim");
}

#[test]
fn a_volume_whose_claim_is_refused_stops_the_roll_and_can_be_taken_back() {
    let mut state = with_second_volume(3, &[]);
    remove_pod(&mut state, 2);
    let problem = Problem {
        reason: "FailedCreate",
        message: "exceeded quota".to_owned(),
    };
    state.refused_steps.push((creation(2), problem.clone()));
    let decision = decide(&state);
    assert_eq!((decision.step, decision.problems), (None, vec![problem]));
    state.pools[0].volumes.pop();
    assert_eq!(step(&state), Some(recreation()));
}

#[test]
fn a_claim_that_never_had_a_volume_is_replaced_without_a_restart_if_its_pod_lacks_it() {
    let mut state = with_second_volume(3, &[]);
    add_claim(&mut state, 0);
    second_claim(&mut state, 0).phase = ClaimPhase::Pending;
    state.pools[0].volumes[1].template_storage_class = Some("missing".to_owned());
    assert_eq!(
        step(&state),
        Some(recreation()),
        "the first volumes are not in the way"
    );
    state.pools[0].volumes[1].template_storage_class = None;
    second_claim(&mut state, 0).outdated = true;
    assert_eq!(deleted_claim(&state), "volume-b-c-main-0");
    second_claim(&mut state, 0).terminating = true;
    assert_eq!(step(&state), Some(Step::PrepareStop(2)));
}

#[test]
fn each_volume_grows_by_itself() {
    let mut state = with_second_volume(2, &[0, 1]);
    state.pools[0].volumes[0].size = "3Gi".to_owned();
    state.pools[0].volumes[0].growth_obstacle = Some("exceeded quota".to_owned());
    state.pools[0].volumes[1].size = "2Gi".to_owned();
    let Some(Step::GrowClaims { claims, size, .. }) = step(&state) else {
        panic!("the claims grow")
    };
    let names: Vec<&str> = claims.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(names, ["volume-b-c-main-0", "volume-b-c-main-1"]);
    assert_eq!(size, "2Gi");
    for id in 0..2 {
        second_claim(&mut state, id).size = "2Gi".to_owned();
    }
    assert_eq!(step(&state), None, "the first template would get 3Gi");
    state.pools[0].volumes[0].size = "1Gi".to_owned();
    assert_eq!(step(&state), Some(recreation()));
    state.pools[0].volumes[1].template_size = Some("2Gi".to_owned());
    let decision = decide(&state);
    let waiting = "Waiting for the growth of 2 volumes of pool main (additional volume b) to 2Gi";
    assert!(message(&decision).starts_with(waiting), "{decision:?}");
}

#[test]
fn a_mark_on_an_additional_claim_replaces_only_that_volume() {
    let mut state = with_second_volume(3, &[0, 1, 2]);
    second_claim(&mut state, 1).replace_volume = true;
    assert_eq!(step(&state), Some(Step::PrepareStop(1)));
    let mut state = state.granted(1);
    assert_eq!(deleted_claim(&state), "volume-b-c-main-1");
    second_claim(&mut state, 1).terminating = true;
    assert_eq!(evicted_pods(step(&state)), ["c-main-1"]);
}

#[test]
fn a_mark_on_the_first_claim_replaces_all_volumes_once() {
    let mut state = with_second_volume(3, &[0, 1, 2]).granted(1);
    state.mark_volume(1);
    assert_eq!(deleted_claim(&state), "volume-b-c-main-1");
    second_claim(&mut state, 1).terminating = true;
    assert_eq!(deleted_claim(&state), "data-c-main-1");
    state.claim_mut(1).terminating = true;
    assert_eq!(evicted_pods(step(&state)), ["c-main-1"]);
    // The controller has created the second claim again, and the cache still has the pod.
    add_claim(&mut state, 1);
    assert_eq!(evicted_pods(step(&state)), ["c-main-1"]);
}

#[test]
fn a_claim_that_the_pod_lacks_is_lost_only_by_its_own_mark() {
    let mut state = with_second_volume(3, &[0, 2]).granted(1);
    add_claim(&mut state, 1);
    state.mark_volume(1);
    assert_eq!(deleted_claim(&state), "data-c-main-1");
    second_claim(&mut state, 1).replace_volume = true;
    assert_eq!(deleted_claim(&state), "volume-b-c-main-1");
}

#[test]
fn a_marked_additional_volume_is_kept_while_its_node_has_only_copies() {
    let mut state = with_second_volume(3, &[0, 1, 2]);
    second_claim(&mut state, 1).replace_volume = true;
    let copies = OnlyCopies::Partitions {
        names: vec!["single:0".to_owned()],
        total: 1,
    };
    state.metadata_mut().only_copies.insert(1, copies);
    assert!(matches!(
        step(&state),
        Some(Step::HoldClaim { held: true, .. })
    ));
    state.claim_mut(1).held = true;
    let decision = decide(&state);
    assert_eq!(
        (decision.step, decision.problems[0].reason),
        (None, "VolumeNeeded")
    );
    second_claim(&mut state, 1).accepts_data_loss = true;
    assert_eq!(step(&state), Some(Step::PrepareStop(1)));
}

#[test]
fn the_deletion_policy_applies_to_all_volumes_of_a_removed_node() {
    let mut state = with_second_volume(4, &[0, 1, 2, 3]);
    (
        state.pools[0].desired_replicas,
        state.pools[0].current_replicas,
    ) = (3, Some(3));
    remove_pod(&mut state, 3);
    state.metadata_mut().members.remove(&3);
    assert_eq!(step(&state), None);
    state.deletion_policy = DeletionPolicy::Delete;
    assert_eq!(deleted_claim(&state), "volume-b-c-main-3");
    second_claim(&mut state, 3).terminating = true;
    assert_eq!(deleted_claim(&state), "data-c-main-3");
    state.nodes.get_mut(&3).expect("node 3").claim = None;
    assert_eq!(
        headline(&decide(&state)),
        "Waiting until the volume of node 3 is deleted"
    );
}

#[test]
fn brokers_that_know_one_directory_are_a_problem_unless_they_are_being_upgraded() {
    let mut state = settled(3);
    state.pools[0].volume_obstacle = Some(VolumeObstacle::ClusterVersion);
    let problem = decide(&state).problems.remove(0);
    assert_eq!(problem.reason, "ClusterVersionTooLow");
    assert!(problem.message.contains("Set spec.image"), "{problem:?}");
    assert_eq!(decide(&state.clone().outdated_all()).problems, []);
    for id in 0..3 {
        state
            .pod_mut(id)
            .report
            .as_mut()
            .expect("a report")
            .supported_version = 4;
    }
    assert_eq!(step(&state), Some(Step::SetClusterVersion(4)));
    // The status does not have the version yet, so the cluster must not look settled.
    state.metadata_mut().cluster_version = 4;
    let decision = decide(&state);
    assert_eq!(decision.problems, []);
    assert_eq!(decision.operation.map(|it| it.kind), Some("VolumeChange"));
}

#[test]
fn a_failed_volume_is_a_problem_until_it_is_marked_for_replacement() {
    let mut state = settled(3);
    state.member_mut(1).offline_replicas = 2;
    let problems = decide(&state).problems;
    assert_eq!((problems.len(), problems[0].reason), (1, "VolumeOffline"));
    for part in [
        "node 1 ",
        "2 replicas",
        "pod c-main-1",
        "chronik.io/replace-volume=true",
    ] {
        assert!(
            problems[0].message.contains(part),
            "{}",
            problems[0].message
        );
    }
    state.mark_volume(1);
    assert_eq!(decide(&state).problems, []);
}
