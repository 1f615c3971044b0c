//! When a rebalance by load begins, and when it is cancelled.

use super::fixture::*;
use crate::crd::Balancing;
use crate::lifecycle::{ClusterState, RunningRebalance, Step, decide};

fn continuous() -> ClusterState {
    let mut state = settled(3);
    state.balancing.options = Some(Balancing::default());
    state.balancing.is_check_due = true;
    state
}

#[test]
fn nothing_is_balanced_while_the_cluster_is_unhealthy_or_changing() {
    type Change = fn(&mut ClusterState);
    let start = Some(Step::StartRebalance(Balancing::default()));
    assert_eq!(step(&continuous()), start);
    assert_eq!(decide(&continuous()).operation, None);
    let cases: [(&str, Change); 9] = [
        ("replicas lag", |it| it.metadata_mut().under_replicated = 1),
        ("a partition is offline", |it| it.metadata_mut().offline = 1),
        ("a node is fenced", |it| it.member_mut(1).fenced = true),
        ("a pod is not ready", |it| it.pod_mut(1).ready = false),
        ("a pod is outdated", |it| it.pod_mut(1).template_hash = None),
        ("another node may stop", |it| *it = it.clone().granted(100)),
        ("a node is being added", |it| {
            it.pools[0].desired_replicas = 4;
        }),
        ("there is no Raft leader", |it| it.metadata = None),
        ("it is suspended", |it| it.suspended = true),
    ];
    for (what, change) in cases {
        let mut state = continuous();
        change(&mut state);
        assert_ne!(step(&state), start, "{what}");
    }
    let mut full = continuous();
    full.member_mut(1).disk_full = true;
    assert_eq!(step(&full), start, "a full disk needs the moves most");
}

#[test]
fn a_roll_cancels_a_persons_rebalance_only_with_continuous_balancing() {
    let mut state = continuous().outdated_all();
    state.metadata_mut().rebalance = Some(RunningRebalance::default());
    assert_eq!(step(&state), Some(Step::CancelRebalance));
    state.balancing.options = None;
    assert_eq!(step(&state), Some(Step::PrepareStop(2)));
}
