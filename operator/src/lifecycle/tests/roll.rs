//! Rolls, broken images, lost quorums, wrong identities, upgrades.

use super::fixture::*;
use crate::lifecycle::{ClusterState, ConfigChanges, Decision, PodState, Step, StopGrant, decide};

#[test]
fn what_is_as_it_should_be_is_left_alone() {
    let expected = Decision {
        replicas: [("main".to_owned(), 3)].into(),
        max_unavailable: 1,
        ..Decision::default()
    };
    assert_eq!(decide(&settled(3)), expected);
}

#[test]
fn a_roll_asks_for_a_stop_of_the_last_node_first_and_of_the_raft_leader_last() {
    let mut state = settled(3).outdated_all();
    state.metadata_mut().leader = 2;
    assert_eq!(step(&state), Some(Step::PrepareStop(1)));
    state.pod_mut(1).template_hash = Some(NEW.to_owned());
    assert_eq!(step(&state), Some(Step::PrepareStop(0)));
    state.pod_mut(0).template_hash = Some(NEW.to_owned());
    assert_eq!(step(&state), Some(Step::PrepareStop(2)));
}

#[test]
fn a_granted_stop_evicts_unless_something_has_changed_since() {
    let granted = settled(3).outdated_all().granted(2);
    assert_eq!(evicted_pods(step(&granted)), ["c-main-2"]);
    let mut unsafe_now = granted.clone();
    let obstacle = Some("the metadata would lose its quorum".to_owned());
    unsafe_now.metadata_mut().stop_grant = Some(StopGrant { node: 2, obstacle });
    let decision = decide(&unsafe_now);
    assert_eq!(
        (decision.step.as_ref(), headline(&decision)),
        (
            None,
            "Waiting until node 2 can stop: the metadata would lose its quorum"
        )
    );
    let mut lagging = granted;
    lagging.metadata_mut().under_replicated = 1;
    lagging.member_mut(1).out_of_sync = 1;
    assert_eq!(step(&lagging), None);
}

#[test]
fn a_spec_that_is_taken_back_gives_the_grant_back() {
    let mut state = settled(3).granted(2);
    assert_eq!(step(&state), Some(Step::CancelStop(2)));
    state.config_changes = Some(ConfigChanges {
        reset: ["num.partitions".to_owned()].into(),
        ..ConfigChanges::default()
    });
    assert!(
        matches!(step(&state), Some(Step::SetConfigs { .. })),
        "brokers without CancelStop keep the grant for a while, and nothing else waits for that"
    );
    state.pod_mut(1).template_hash = Some(OLD.to_owned());
    assert_eq!(
        step(&state),
        Some(Step::CancelStop(2)),
        "only one node can have the grant, and another one needs it"
    );
    state.pod_mut(2).ready = false;
    state.config_changes = None;
    let decision = decide(&state);
    assert_eq!(
        (decision.step.as_ref(), headline(&decision)),
        (None, "Waiting until node 2 is ready"),
        "node 2 has already stopped"
    );
}

#[test]
fn the_grant_of_a_node_that_no_pool_has_holds_up_nothing_but_a_roll() {
    let state = settled(3).granted(100);
    assert_eq!(decide(&state).operation, None);
    let decision = decide(&state.outdated_all());
    assert_eq!(decision.step, None);
    assert!(
        message(&decision).ends_with("at most five minutes"),
        "{}",
        message(&decision)
    );
}

#[test]
fn a_node_that_is_itself_the_one_that_lags_is_replaced() {
    let mut state = settled(3).outdated_all();
    state.metadata_mut().under_replicated = 4;
    state.member_mut(1).out_of_sync = 4;
    assert_eq!(
        step(&state),
        Some(Step::PrepareStop(1)),
        "its replicas may need the new spec"
    );
    assert_eq!(evicted_pods(step(&state.clone().granted(1))), ["c-main-1"]);
    state.member_mut(2).out_of_sync = 1;
    assert_eq!(step(&state), None);
    assert_eq!(step(&state.granted(1)), None);
}

#[test]
fn a_granted_raft_leader_hands_over_first() {
    assert_eq!(
        step(&settled(3).outdated_all().granted(0)),
        Some(Step::TransferRaftLeadership)
    );
    let alone = settled(1).outdated_all().granted(0);
    assert_eq!(
        evicted_pods(step(&alone)),
        ["c-main-0"],
        "there is no other voter to take over"
    );
}

#[test]
fn the_next_node_waits_until_the_one_before_is_back_in_every_isr() {
    type Change = fn(&mut ClusterState);
    let cases: [(&str, Change); 6] = [
        ("its pod is gone", |it| {
            it.nodes.get_mut(&2).expect("node 2").pod = None;
        }),
        ("its pod is terminating", |it| {
            it.pod_mut(2).terminating = true;
        }),
        ("its pod is not ready", |it| it.pod_mut(2).ready = false),
        ("it is fenced", |it| {
            it.member_mut(2).fenced = true;
        }),
        ("its replicas lag", |it| {
            it.metadata_mut().under_replicated = 1;
        }),
        ("it is not ready, and still has its grant", |it| {
            it.pod_mut(2).ready = false;
            *it = it.clone().granted(2);
        }),
    ];
    for (what, change) in cases {
        let mut state = settled(3).outdated_all();
        state.pod_mut(2).template_hash = Some(NEW.to_owned());
        assert_eq!(step(&state), Some(Step::PrepareStop(1)));
        change(&mut state);
        let decision = decide(&state);
        assert_eq!(decision.step, None, "{what}");
        assert_eq!(
            decision.operation.as_ref().map(|it| it.kind),
            Some("Roll"),
            "{what}"
        );
    }
}

#[test]
fn a_node_that_goes_down_after_the_grant_stops_the_eviction() {
    let mut state = settled(3).outdated_all().granted(2);
    state.pod_mut(1).ready = false;
    assert_eq!(step(&state), None);
}

#[test]
fn a_broken_image_stops_the_roll_at_one_pod_and_the_corrected_spec_heals_it_at_once() {
    let mut state = settled(3).outdated_all();
    let broken = state.pod_mut(2);
    *broken = PodState {
        running: false,
        ready: false,
        template_hash: Some(NEW.to_owned()),
        ..broken.clone()
    };
    state.pod_mut(2).start_error = Some("ErrImagePull".to_owned());
    state.member_mut(2).fenced = true;
    assert_eq!(decide(&state).problems[0].reason, "PodCannotStart");
    assert_eq!(
        step(&state),
        None,
        "the cluster serves without it; nothing else is touched"
    );
    "newer".clone_into(&mut state.pools[0].template_hash);
    assert_eq!(evicted_pods(step(&state)), ["c-main-2"]);
}

#[test]
fn outdated_pods_without_a_broker_are_replaced_together_whatever_else_is_the_matter() {
    let mut state = settled(3).outdated_all();
    state.metadata = None;
    state.formed = false;
    for id in 0..3 {
        state.pod_mut(id).running = false;
        state.pod_mut(id).ready = false;
    }
    assert_eq!(
        evicted_pods(step(&state)),
        ["c-main-0", "c-main-1", "c-main-2"]
    );
    let Some(Step::ReplaceDead(pods)) = step(&state) else {
        panic!("they are replaced")
    };
    assert!(
        pods.iter().all(|pod| pod.resource_version.is_some()),
        "a pod that has changed since may run a broker by now"
    );
}

#[test]
fn without_a_leader_unready_outdated_pods_are_replaced_one_by_one() {
    let mut state = settled(3).outdated_all();
    state.metadata = None;
    state.pod_mut(1).ready = false;
    state.pod_mut(2).ready = false;
    assert_eq!(evicted_pods(step(&state)), ["c-main-1"]);
    state.pod_mut(1).terminating = true;
    assert_eq!(step(&state), None, "the previous pod is still terminating");
    state.pod_mut(1).terminating = false;
    state.pod_mut(1).template_hash = Some(NEW.to_owned());
    assert_eq!(
        evicted_pods(step(&state)),
        ["c-main-2"],
        "the previous pod runs again; without a quorum it can't be ready"
    );
    state.pod_mut(2).template_hash = Some(NEW.to_owned());
    assert_eq!(
        step(&state),
        None,
        "a ready pod is not touched without a leader"
    );
}

#[test]
fn an_outdated_pod_that_takes_no_part_needs_no_grant() {
    let mut state = settled(3);
    state.pod_mut(2).template_hash = Some(OLD.to_owned());
    state.pod_mut(2).ready = false;
    state.member_mut(2).fenced = true;
    assert_eq!(evicted_pods(step(&state)), ["c-main-2"]);
    state.pod_mut(1).ready = false;
    assert_eq!(
        step(&state),
        None,
        "another node is down, so the roll waits"
    );
}

#[test]
fn outdated_pods_that_take_no_part_are_replaced_one_by_one_though_several_are_down() {
    let mut state = settled(3).outdated_all();
    for id in 1..3 {
        // A broker stays ready while it runs, even if it is fenced.
        state.member_mut(id).fenced = true;
    }
    state.metadata_mut().under_replicated = 5;
    assert_eq!(evicted_pods(step(&state)), ["c-main-1"]);
    state.pod_mut(1).template_hash = Some(NEW.to_owned());
    assert_eq!(step(&state), None, "the previous node is not back yet");
}

#[test]
fn a_wrong_identity_stops_every_disruption_and_is_shown() {
    for (id, cluster) in [(7, "c"), (1, "other")] {
        let mut state = settled(3).outdated_all();
        let report = state
            .pod_mut(1)
            .report
            .as_mut()
            .expect("the broker reports");
        report.node_id = id;
        cluster.clone_into(&mut report.cluster_id);
        state.pools[0].desired_replicas = 2;
        let decision = decide(&state);
        assert_eq!(decision.step, None);
        assert_eq!(decision.max_unavailable, 0);
        assert_eq!(decision.problems.len(), 1);
        assert!(
            decision.problems[0]
                .message
                .contains("should run node 1 of cluster c"),
            "{:?}",
            decision.problems
        );
    }
}

#[test]
fn clusters_of_all_earlier_versions_are_raised_in_one_step() {
    for version in [1, 2] {
        let mut state = settled(3);
        state.metadata.as_mut().expect("a leader").cluster_version = version;
        for id in 0..3 {
            let report = state.pod_mut(id).report.as_mut();
            report.expect("the broker reports").supported_version = 3;
        }
        assert_eq!(step(&state), Some(Step::SetClusterVersion(3)));
    }
}

#[test]
fn the_cluster_version_is_raised_once_every_node_runs_it() {
    let mut state = settled(3);
    for id in 0..2 {
        state
            .pod_mut(id)
            .report
            .as_mut()
            .expect("the broker reports")
            .supported_version = 3;
    }
    assert_eq!(step(&state), None, "node 2 supports version 1 only");
    state
        .pod_mut(2)
        .report
        .as_mut()
        .expect("the broker reports")
        .supported_version = 2;
    assert_eq!(step(&state), Some(Step::SetClusterVersion(2)));
    state.pod_mut(2).template_hash = Some(OLD.to_owned());
    assert_eq!(
        step(&state),
        Some(Step::PrepareStop(2)),
        "not in the middle of a roll"
    );
    state.pod_mut(2).template_hash = Some(NEW.to_owned());
    state.pod_mut(2).report = None;
    assert_eq!(step(&state), None, "not while a broker does not answer");
}

#[test]
fn dynamic_settings_change_without_a_restart_and_after_a_roll() {
    let mut state = settled(3);
    let values: std::collections::BTreeMap<_, _> =
        [("min.insync.replicas".to_owned(), "2".to_owned())].into();
    state.config_changes = Some(ConfigChanges {
        values: values.clone(),
        ..ConfigChanges::default()
    });
    assert_eq!(
        step(&state),
        Some(Step::SetConfigs {
            values,
            reset: [].into()
        })
    );
    assert_eq!(
        step(&state.clone().outdated_all()),
        Some(Step::PrepareStop(2)),
        "the new version may know more settings"
    );
    state.config_changes = Some(ConfigChanges::default());
    assert_eq!(step(&state), None);
}

#[test]
fn others_may_take_a_pod_down_only_while_all_data_is_safe() {
    let budget = |change: fn(&mut ClusterState)| {
        let mut state = settled(3);
        change(&mut state);
        decide(&state).max_unavailable
    };
    assert_eq!(budget(|_| {}), 1);
    assert_eq!(budget(|it| it.metadata_mut().under_replicated = 1), 0);
    assert_eq!(budget(|it| it.metadata_mut().offline = 1), 0);
    assert_eq!(budget(|it| it.member_mut(1).fenced = true), 0);
    assert_eq!(budget(|it| it.metadata = None), 0);
}

/// The budget refuses the eviction of every pod then.
#[test]
fn a_pod_is_deleted_while_the_budget_does_not_count_another_one() {
    let mut state = settled(3).outdated_all().granted(2);
    assert!(matches!(step(&state), Some(Step::Evict(_))));
    state.pod_mut(1).in_sync = false;
    assert!(matches!(step(&state), Some(Step::DeletePod(_))));
}
