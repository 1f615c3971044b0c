//! Nodes get their leaders back in a roll, and at the end of an operation.

use super::fixture::*;
use crate::lifecycle::{ClusterState, Step, decide};

/// A cluster in an operation of this kind, whose node 2 leads none of its partitions.
fn without_leaders(kind: Option<&str>) -> ClusterState {
    let mut state = settled(3);
    state.previous_operation = kind.map(str::to_owned);
    state.member_mut(2).leaders = 0;
    state
}

#[test]
fn the_next_node_stops_once_the_one_before_leads_again_or_has_had_its_chances() {
    let mut state = without_leaders(None).outdated_all();
    assert_eq!(
        step(&state),
        Some(Step::PrepareStop(2)),
        "it would lose them again"
    );
    state.pod_mut(2).template_hash = Some(NEW.to_owned());
    assert_eq!(step(&state), Some(Step::ElectLeaders));
    assert_eq!(message(&decide(&state)), "Moving leaders back to node 2");
    state.elections_left = 0;
    assert_eq!(step(&state), Some(Step::PrepareStop(1)));
}

#[test]
fn a_roll_ends_when_its_last_node_is_in_sync_and_leads_again() {
    let mut state = without_leaders(Some("Roll"));
    state.member_mut(2).out_of_sync = 4;
    let operation = decide(&state).operation.expect("the roll goes on");
    assert_eq!(
        (operation.kind, operation.progress, operation.to_copy),
        ("Roll", Some((3, 3)), Some(4))
    );
    assert_eq!(step(&state), None);
    state.member_mut(2).out_of_sync = 0;
    assert_eq!(step(&state), Some(Step::ElectLeaders));
    state.member_mut(2).leaders = 1;
    assert_eq!(decide(&state).operation, None);
}

#[test]
fn a_roll_does_not_wait_for_a_partition_without_a_leader() {
    let mut state = settled(3);
    state.previous_operation = Some("Roll".to_owned());
    state.metadata_mut().offline = 1;
    let member = state.member_mut(0);
    (member.leaders, member.out_of_sync) = (0, 1);
    assert!(decide(&state).operation.is_none());
}

#[test]
fn the_last_node_of_a_roll_holds_up_no_other_change_while_it_lags() {
    let lagging = |replicas| {
        let mut state = settled(replicas);
        state.previous_operation = Some("Roll".to_owned());
        state.metadata_mut().under_replicated = 1;
        let member = state.member_mut(0);
        (member.leaders, member.out_of_sync) = (0, 1);
        state
    };
    let mut smaller = lagging(4);
    smaller.pools[0].desired_replicas = 3;
    assert_eq!(step(&smaller), Some(Step::Drain(3)));

    let mut upgraded = lagging(3);
    let version = upgraded.metadata_mut().cluster_version + 1;
    for id in 0..3 {
        let report = upgraded.pod_mut(id).report.as_mut();
        report.expect("the broker reports").supported_version = version;
    }
    assert_eq!(step(&upgraded), Some(Step::SetClusterVersion(version)));
    // The node still gets its leaders back.
    upgraded.metadata_mut().cluster_version = version;
    upgraded.previous_operation = Some("Upgrade".to_owned());
    assert_eq!(
        headline(&decide(&upgraded)),
        "Waiting until all replicas on node 0 are in sync"
    );
    upgraded.metadata_mut().under_replicated = 0;
    upgraded.member_mut(0).out_of_sync = 0;
    assert_eq!(step(&upgraded), Some(Step::ElectLeaders));
}

#[test]
fn a_roll_does_not_wait_for_a_node_that_cannot_catch_up() {
    let changes: [fn(&mut ClusterState); 4] = [
        |it| it.member_mut(2).disk_full = true,
        |it| it.member_mut(2).offline_replicas = 1,
        |it| it.member_mut(2).adding = 1,
        |it| it.member_mut(2).draining = true,
    ];
    for change in changes {
        let mut state = without_leaders(Some("Roll"));
        state.member_mut(2).out_of_sync = 1;
        change(&mut state);
        let kind = decide(&state).operation.map(|it| it.kind);
        assert_ne!(kind, Some("Roll"), "{:?}", state.member(2));
    }
}

#[test]
fn only_the_end_of_the_operators_own_work_causes_an_election() {
    for (kind, expected) in [
        (Some("ScaleUp"), Some(Step::ElectLeaders)),
        (Some("Resume"), Some(Step::ElectLeaders)),
        (Some("Recover"), None),
        (None, None),
    ] {
        assert_eq!(step(&without_leaders(kind)), expected, "{kind:?}");
    }
}
