//! The pod of the only node that lags can be evicted.

use super::fixture::*;
use crate::admin::proto::{IsSafeToStopResponse, Partition};
use crate::admin::stop_check;
use crate::lifecycle::{ClusterState, Problem, StopGrant, decide, eviction_note};

fn safe() -> IsSafeToStopResponse {
    IsSafeToStopResponse {
        safe: true,
        only_copies_total: Some(0),
        ..IsSafeToStopResponse::default()
    }
}

/// The replicas of node 2 lag, and the brokers give this answer about its stop.
fn lagging(answer: &IsSafeToStopResponse) -> ClusterState {
    let mut state = settled(3);
    state.member_mut(2).out_of_sync = 4;
    state.metadata_mut().under_replicated = 4;
    state.metadata_mut().stop_check = Some(stop_check(2, answer));
    state
}

#[test]
fn only_the_node_that_lags_can_be_evicted_even_if_it_is_fenced_or_was_never_in_sync() {
    let mut state = lagging(&safe());
    for _ in 0..2 {
        let decision = decide(&state);
        let evictable = decision.evictable.map(|pod| pod.node);
        assert_eq!((decision.max_unavailable, evictable), (0, Some(2)));
        state.member_mut(2).fenced = true;
        state.pod_mut(2).in_sync = false;
    }
}

#[test]
fn the_node_that_lags_stays_when_anything_else_is_wrong() {
    type Change = fn(&mut ClusterState);
    let cases: [(&str, Change); 9] = [
        ("another node lags", |it| it.member_mut(1).out_of_sync = 1),
        ("another node is fenced", |it| {
            it.member_mut(1).fenced = true;
        }),
        ("another pod goes", |it| it.pod_mut(1).terminating = true),
        ("another voter is behind", |it| {
            it.member_mut(1).lacks_metadata = true;
        }),
        ("another node may stop", |it| {
            let (node, obstacle) = (1, None);
            it.metadata_mut().stop_grant = Some(StopGrant { node, obstacle });
        }),
        ("a partition is offline", |it| it.metadata_mut().offline = 1),
        ("there is no answer", |it| {
            it.metadata_mut().stop_check = None;
        }),
        ("there is no leader", |it| it.metadata = None),
        ("its pod would be refused", |it| {
            let (reason, message) = ("PodRefused", String::new());
            it.pools[0].pod_refusal = Some(Problem { reason, message });
        }),
    ];
    for (what, change) in cases {
        let mut state = lagging(&safe());
        change(&mut state);
        assert_eq!(decide(&state).evictable, None, "{what}");
    }
}

#[test]
fn the_brokers_can_object_and_the_status_says_why() {
    let blocked = IsSafeToStopResponse {
        safe: false,
        reasons: vec!["1 partition would have fewer in-sync replicas".to_owned()],
        ..safe()
    };
    let only_copy = IsSafeToStopResponse {
        only_copies: vec![Partition {
            topic: "single".to_owned(),
            partition: 0,
        }],
        only_copies_total: Some(1),
        ..safe()
    };
    for (answer, why) in [
        (blocked, "can't be evicted: 1 partition would have fewer"),
        (only_copy, "the only copy of 1 partition (single:0)"),
    ] {
        let state = lagging(&answer);
        assert_eq!(decide(&state).evictable, None);
        let note = eviction_note(&state).expect("only one node lags");
        assert!(note.contains(why), "{note}");
    }
}

#[test]
fn the_status_offers_to_delete_the_pod_only_if_it_would_come_back() {
    let mut state = lagging(&safe());
    state.member_mut(1).lacks_metadata = true;
    let note = eviction_note(&state).expect("only one node lags");
    assert!(note.ends_with("delete the pod."), "{note}");
    let (reason, message) = ("PodRefused", String::new());
    state.pools[0].pod_refusal = Some(Problem { reason, message });
    let note = eviction_note(&state).expect("only one node lags");
    assert!(note.ends_with("its pod might not come back."), "{note}");
}

#[test]
fn a_pod_that_is_not_ready_is_let_go_only_if_the_others_have_its_data() {
    let evictable = |state: &ClusterState| decide(state).evictable.map(|pod| pod.node);
    let mut state = lagging(&safe());
    state.pod_mut(2).ready = false;
    assert_eq!(evictable(&state), Some(2));
    let rebuilding = state.member_mut(1);
    (rebuilding.out_of_sync, rebuilding.adding) = (2, 2);
    assert_eq!(evictable(&state), Some(2));
    state.metadata_mut().offline = 1;
    assert_eq!(evictable(&state), None);

    let mut never_joined = settled(4);
    never_joined.metadata_mut().members.remove(&3);
    never_joined.pod_mut(3).ready = false;
    assert_eq!(evictable(&never_joined), Some(3));
    never_joined.metadata = None;
    assert_eq!(evictable(&never_joined), None);
}
