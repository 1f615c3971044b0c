//! The status of a cluster.

use jiff::Timestamp;
use serde_json::json;

use crate::crd::{ChronikCluster, DATA_SAFE, DeletionPolicy, RECONCILING};
use crate::decode::decode;
use crate::lifecycle::{
    BalancingState, ClusterMetadata, ClusterState, Decision, MAX_ELECTIONS, Operation, Problem,
};
use crate::reconcile::status::compute::{StatusInputs, cluster_status};
use crate::reconcile::status::conditions::conditions;
use crate::reconcile::status::results::ReconcileResults;
use crate::reconcile::validate::identity::ClusterIdentity;

/// A cluster with a Raft leader, and without nodes or partitions.
fn empty_state() -> ClusterState {
    let metadata = ClusterMetadata {
        leader: 0,
        cluster_version: 1,
        members: [].into(),
        degraded: [].into(),
        stop_grant: None,
        stop_check: None,
        under_replicated: 0,
        offline: 0,
        leaderless: Vec::new(),
        damaged: 0,
        recovering: 0,
        only_copies: [].into(),
        rebalance: None,
    };
    ClusterState {
        cluster_id: String::new(),
        pools: vec![],
        nodes: [].into(),
        other_claims: [].into(),
        metadata: Some(metadata),
        config_changes: None,
        refused_steps: Vec::new(),
        desired_voters: 3,
        deletion_policy: DeletionPolicy::Retain,
        replaces_lost_volumes: false,
        rebalances: false,
        filled: [].into(),
        fills_empty_nodes: false,
        balancing: BalancingState::default(),
        elections_left: MAX_ELECTIONS,
        previous_operation: None,
        formed: true,
        suspended: false,
    }
}

/// `status.image` of a cluster that was created with the image `1`.
fn image(spec_image: Option<&str>, operation: Option<Operation>) -> Option<String> {
    let cluster =
        json!({ "metadata": { "name": "events" }, "spec": { "pools": [], "image": spec_image } });
    let identity = ClusterIdentity {
        cluster_id: String::new(),
        image: Some("1".to_owned()),
        initial_voters: vec![],
    };
    let results = ReconcileResults {
        identity: Some(identity),
        state: Some(empty_state()),
        decision: Decision {
            operation,
            ..Decision::default()
        },
        ..ReconcileResults::default()
    };
    cluster_status(&StatusInputs {
        cluster: &decode(&cluster).expect("a cluster"),
        results: &results,
        unavoidable: vec![],
        default_image: "1",
        now: Timestamp::UNIX_EPOCH,
    })
    .image
}

#[test]
fn an_image_from_the_spec_is_kept_once_all_nodes_run_it() {
    assert_eq!(image(None, None).as_deref(), Some("1"));
    let roll = Some(Operation::default());
    assert_eq!(
        image(Some("2"), roll).as_deref(),
        Some("1"),
        "a bad image can still be taken back"
    );
    assert_eq!(image(Some("2"), None).as_deref(), Some("2"));
}

#[test]
fn reconciling_names_an_operation_that_is_stalled() {
    let cluster = json!({ "metadata": { "name": "events" }, "spec": { "pools": [] } });
    let cluster: ChronikCluster = decode(&cluster).expect("a cluster");
    let problem = Problem {
        reason: "ProgressDeadlineExceeded",
        message: "No progress for 10 minutes".to_owned(),
    };
    let operation = Operation {
        kind: "Roll",
        step: "Evicting events-main-1".to_owned(),
        ..Operation::default()
    };
    let results = ReconcileResults {
        decision: Decision {
            problems: vec![problem],
            operation: Some(operation),
            ..Decision::default()
        },
        ..ReconcileResults::default()
    };
    let inputs = StatusInputs {
        cluster: &cluster,
        results: &results,
        unavoidable: vec![],
        default_image: "",
        now: Timestamp::UNIX_EPOCH,
    };
    let conditions = cluster_status(&inputs).conditions;
    let reconciling = conditions.iter().find(|it| it.type_ == RECONCILING);
    let reconciling = reconciling.expect("the condition exists");
    assert_eq!(
        (reconciling.status.as_str(), reconciling.message.as_str()),
        ("False", "Evicting events-main-1")
    );
}

#[test]
fn data_safe_names_a_degraded_node() {
    let mut state = empty_state();
    let metadata = state.metadata.as_mut().expect("there is a leader");
    metadata.under_replicated = 4;
    metadata.degraded = [(2, "it is in maintenance".to_owned())].into();
    let results = ReconcileResults {
        state: Some(state),
        ..ReconcileResults::default()
    };
    let all = conditions(&results, 3, 3);
    let data_safe = all.iter().find(|it| it.kind == DATA_SAFE);
    assert_eq!(
        data_safe.expect("the condition exists").message,
        "4 partitions without all replicas in sync. Node 2 is degraded: it is in maintenance."
    );
}
