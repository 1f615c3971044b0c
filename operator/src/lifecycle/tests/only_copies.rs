//! A marked volume with the only copy of partitions is kept, and partitions that are lost are reported.

use super::fixture::*;
use crate::admin::proto::{DescribeClusterResponse, IsSafeToStopResponse, Node, Partition};
use crate::admin::{only_copies, stayed_active};
use crate::lifecycle::{ClusterState, LeaderlessPartition, OnlyCopies, Step, decide};

fn single() -> OnlyCopies {
    OnlyCopies::Partitions {
        names: vec!["single:0".to_owned()],
        total: 1,
    }
}

/// Node 2 serves, and its volume is marked and held.
fn held() -> ClusterState {
    let mut state = settled(3);
    state.mark_volume(2);
    state.metadata_mut().only_copies.insert(2, single());
    state.claim_mut(2).held = true;
    state
}

fn stop_broker(state: &mut ClusterState) {
    (state.pod_mut(2).running, state.pod_mut(2).ready) = (false, false);
    state.member_mut(2).fenced = true;
}

fn reasons(state: &ClusterState) -> Vec<&'static str> {
    decide(state).problems.iter().map(|it| it.reason).collect()
}

#[test]
fn the_volume_of_a_node_that_serves_only_copies_is_kept_and_they_are_named() {
    let decision = decide(&held());
    assert_eq!(decision.step, None);
    assert_eq!(reasons(&held()), ["VolumeNeeded"]);
    for part in [
        "node 2",
        "1 partition (single:0)",
        "chronik.io/accept-data-loss=true",
    ] {
        assert!(decision.problems[0].message.contains(part), "{decision:?}");
    }
    assert_eq!(step(&held().granted(2)), Some(Step::CancelStop(2)));
}

#[test]
fn a_restart_does_not_make_a_needed_volume_a_lost_one() {
    let mut state = held().outdated_all();
    state.claim_mut(2).replace_volume = false;
    state.claim_mut(2).held = false;
    assert!(matches!(
        step(&state),
        Some(Step::HoldClaim { held: true, .. })
    ));

    let mut state = held().outdated_all().granted(2);
    assert_eq!(evicted_pods(step(&state)), ["c-main-2"], "a roll goes on");
    state = held();
    stop_broker(&mut state);
    assert_eq!(
        (step(&state), reasons(&state)),
        (None, vec!["VolumeNeeded"])
    );
    state.pod_mut(2).running = true;
    assert_eq!(step(&state), None, "it has not registered yet");
}

#[test]
fn a_volume_is_replaced_once_its_partitions_are_elsewhere_or_their_loss_is_accepted() {
    let mut state = held();
    state
        .metadata_mut()
        .only_copies
        .insert(2, OnlyCopies::Nothing);
    assert!(matches!(
        step(&state),
        Some(Step::HoldClaim { held: false, .. })
    ));
    state.claim_mut(2).held = false;
    assert_eq!(step(&state), Some(Step::PrepareStop(2)));

    let mut state = held().granted(2);
    state.pod_mut(2).accepts_data_loss = true;
    assert!(matches!(step(&state), Some(Step::DeleteClaim(_))));
    let mut state = held();
    stop_broker(&mut state);
    state.claim_mut(2).accepts_data_loss = true;
    assert!(matches!(step(&state), Some(Step::DeleteClaim(_))));
}

#[test]
fn the_hold_ends_with_the_mark() {
    let mut state = settled(3);
    state.claim_mut(2).held = true;
    assert!(matches!(
        step(&state),
        Some(Step::HoldClaim { held: false, .. })
    ));
}

#[test]
fn a_volume_waits_for_lagging_replicas_and_for_an_answer_without_a_problem() {
    let (mut lagging, mut unanswered) = (held(), held());
    lagging.metadata_mut().under_replicated = 1;
    unanswered
        .metadata_mut()
        .only_copies
        .insert(2, OnlyCopies::Unknown);
    for state in [lagging, unanswered] {
        let decision = decide(&state);
        assert_eq!((&decision.step, decision.problems.len()), (&None, 0));
        assert!(message(&decision).starts_with("Waiting to replace the volume of node 2"));
    }
}

#[test]
fn brokers_of_earlier_releases_name_only_copies_among_the_unavoidable_partitions() {
    let mut answer = IsSafeToStopResponse {
        unavoidable: vec![Partition {
            topic: "single".to_owned(),
            partition: 0,
        }],
        ..IsSafeToStopResponse::default()
    };
    assert_eq!(only_copies(Some(&answer)), single());
    answer.only_copies_total = Some(0);
    assert_eq!(only_copies(Some(&answer)), OnlyCopies::Nothing);
    assert_eq!(only_copies(None), OnlyCopies::Unknown);
}

#[test]
fn an_empty_answer_counts_only_if_the_node_was_active_before_and_after_it() {
    let cluster = |id, epoch, fenced| DescribeClusterResponse {
        nodes: vec![Node {
            id,
            epoch,
            fenced,
            ..Node::default()
        }],
        ..DescribeClusterResponse::default()
    };
    let active = cluster(2, 7, false);
    assert!(stayed_active(2, Some(&active), Some(&active)));
    let (fenced, restarted, absent) = (
        cluster(2, 7, true),
        cluster(2, 8, false),
        cluster(1, 7, false),
    );
    for other in [Some(&fenced), Some(&restarted), Some(&absent), None] {
        assert!(!stayed_active(2, Some(&active), other), "{other:?}");
        assert!(!stayed_active(2, other, Some(&active)), "{other:?}");
    }
    assert!(!stayed_active(2, Some(&fenced), Some(&fenced)));
}

#[test]
fn a_partition_that_cannot_get_a_leader_is_reported_with_the_cure() {
    let mut state = settled(3);
    state.metadata_mut().offline = 1;
    let name = "single:0".to_owned();
    state.metadata_mut().leaderless = vec![LeaderlessPartition {
        name,
        replicas: vec![2],
    }];
    assert_eq!(reasons(&state), ["PartitionsOffline"]);
    let message = &decide(&state).problems[0].message;
    assert!(
        message.contains("`chronik cluster elect --unclean single:0`"),
        "{message}"
    );
    stop_broker(&mut state);
    assert_eq!(reasons(&state), [""; 0], "its node may return");
}
