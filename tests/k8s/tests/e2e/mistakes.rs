//! Mistakes in a cluster's spec, under load. Each can be undone, and other clusters are not
//! affected.

use std::time::Duration;

use chronik_k8s_tests::cluster::{CHANGE_TIMEOUT, cluster_spec};
use chronik_k8s_tests::kube::kubectl;
use chronik_k8s_tests::load_pod::LoadPods;
use chronik_k8s_tests::{Cluster, Operator, wait_until};
use serde_json::{Value, json};

/// The name of the CustomResourceDefinition.
const DEFINITION: &str = "chronikclusters.chronik.io";

/// Each change begins a rolling restart, and is undone while the first node may stop.
#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn a_setting_can_be_changed_back_while_a_node_is_about_to_restart() {
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let cluster = Cluster::start(&namespace, "taken-back", &cluster_spec(3));
    let loads = LoadPods::start(&cluster);
    for partitions in ["2", "3", "4"] {
        let mut spec = cluster_spec(3);
        spec["config"]["num.partitions"] = partitions.into();
        cluster.apply(&spec);
        cluster.wait_for_resource("a rolling restart", CHANGE_TIMEOUT, |resource| {
            resource["status"]["operation"]["kind"] == "Roll"
        });
        cluster.apply_and_wait(&cluster_spec(3));
    }
    loads.stop_and_verify();
}

/// The operator does not know a value in a cluster's spec, as if a newer CustomResourceDefinition
/// were installed.
#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn a_cluster_that_the_operator_can_not_read_does_not_affect_other_clusters() {
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let cluster = Cluster::start(&namespace, "readable", &cluster_spec(3));
    let loads = LoadPods::start(&cluster);

    // Add the value `Archive` to those that the definition allows for the deletion policy.
    let policies =
        "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/deletionPolicy/enum";
    let operations =
        json!([{ "op": "add", "path": format!("{policies}/-"), "value": "Archive" }]).to_string();
    let patch = ["patch", "crd", DEFINITION, "--type=json", "-p", &operations];
    kubectl(&patch, "").expect("changing the definition");
    let mut unreadable_spec = cluster_spec(1);
    unreadable_spec["deletionPolicy"] = "Archive".into();
    let unreadable = json!({
        "apiVersion": "chronik.io/v1alpha1",
        "kind": "ChronikCluster",
        "metadata": { "name": "newer" },
        "spec": unreadable_spec,
    });
    let timeout = Duration::from_secs(30);
    wait_until("the new definition to be in effect", timeout, || {
        let apply = ["apply", "-f", "-"];
        namespace
            .try_kubectl(&apply, &unreadable.to_string())
            .success
    });

    wait_until("an event with the reason", CHANGE_TIMEOUT, || {
        let events = namespace.kubectl(&["events", "--for", "chronikcluster/newer"]);
        events.contains("Archive")
    });
    // The cluster must not affect others either if it exists when the operator starts.
    operator.kill();
    operator.wait_until_ready();
    let mut spec = cluster_spec(3);
    spec["config"]["num.partitions"] = "3".into();
    let pods = cluster.pod_uids();
    cluster.apply_and_wait(&spec);
    cluster.assert_all_pods_replaced(&pods);

    // With a value that the operator knows, the cluster starts.
    let mut readable_spec = cluster_spec(1);
    readable_spec["metadataVoters"] = 1.into();
    Cluster::start(&namespace, "newer", &readable_spec).delete();
    // Installs the original definition again.
    operator.upgrade(&[]);
    loads.stop_and_verify();
}

/// A pool is removed from the spec, and its StatefulSet is deleted by hand, before its node is
/// drained. Then the pool is added again.
#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn a_pool_that_was_deleted_by_hand_can_be_added_again_with_its_data() {
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let mut one_pool = cluster_spec(3);
    one_pool["deletionPolicy"] = "Retain".into();
    let mut two_pools = one_pool.clone();
    let second = json!({ "name": "second", "replicas": 1, "firstNodeId": 100, "storage": { "size": "1Gi" } });
    two_pools["pools"]
        .as_array_mut()
        .expect("the pools are a list")
        .push(second);
    let cluster = Cluster::start(&namespace, "two-pools", &two_pools);
    let loads = LoadPods::start(&cluster);
    cluster.chronik(&["topic", "create", "kept", "--replication-factor", "1"]);
    cluster.chronik(&["topic", "reassign", "kept", "--to", "100"]);
    cluster.chronik(&["bench", "produce", "kept", "--records", "1000"]);
    cluster.wait_until_settled();

    operator.scale(0);
    let second_set = format!("{}-second", cluster.name);
    namespace.kubectl(&["delete", "statefulset", &second_set, "--timeout=60s"]);
    one_pool["config"]["message.max.bytes"] = "2000000".into();
    cluster.apply(&one_pool);
    operator.scale(2);
    operator.wait_until_ready();
    cluster.wait_for_resource("a status of the new spec", CHANGE_TIMEOUT, |resource| {
        resource["status"]["observedGeneration"] == resource["metadata"]["generation"]
    });
    loads.wait_for_acks(3000);
    let main_set = namespace
        .get("statefulset", &format!("{}-main", cluster.name))
        .expect("the other pool has a StatefulSet");
    assert_eq!(
        main_set["spec"]["replicas"], 3,
        "the other pool is unchanged"
    );

    let resource = cluster.apply_and_wait(&two_pools);
    assert_eq!(resource["status"]["ready"], "4/4");
    let topic = cluster.chronik_json(&["topic", "describe", "kept"]);
    assert_eq!(topic["partitions"][0]["end_offset"], 1000, "{topic}");
    loads.stop_and_verify();
}

/// Replaces the only pool with one whose pods are unschedulable, then removes the bad node selector.
#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn the_voters_of_a_replaced_pool_stay_until_the_new_nodes_have_joined() {
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let cluster = Cluster::start(&namespace, "replaced", &cluster_spec(3));
    let loads = LoadPods::start(&cluster);
    let mut corrected = cluster_spec(3);
    corrected["pools"][0]["name"] = "new".into();
    corrected["pools"][0]["firstNodeId"] = 100.into();
    let mut mistaken = corrected.clone();
    mistaken["pools"][0]["template"] = json!({ "nodeSelector": { "pool": "missing" } });
    let assert_three_voters = |resource: &Value| {
        let metadata = &resource["status"]["metadata"];
        // Without a Raft leader the operator can't know the voters.
        let voters = metadata["voters"].as_array().map_or(0, Vec::len);
        assert!(metadata["leader"].is_null() || voters >= 3, "{metadata}");
    };

    cluster.apply(&mistaken);
    cluster.wait_for_resource("a wait for the new nodes", CHANGE_TIMEOUT, |resource| {
        assert_three_voters(resource);
        let step = resource["status"]["operation"]["step"].as_str();
        step.is_some_and(|it| it.contains("to join before node 2 is drained"))
    });
    loads.wait_for_acks(3000);

    cluster.apply(&corrected);
    let resource = cluster.wait_for_resource("the new pool alone", CHANGE_TIMEOUT, |resource| {
        assert_three_voters(resource);
        Cluster::is_settled(resource)
    });
    assert_eq!(
        resource["status"]["metadata"]["voters"],
        json!([100, 101, 102])
    );
    assert_eq!(cluster.pods().len(), 3);
    loads.stop_and_verify();
}
