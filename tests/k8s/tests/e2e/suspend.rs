//! A cluster is scaled with `kubectl scale`, stopped, and started again, while an idempotent producer runs.
//! No record is lost or duplicated.

use chronik_k8s_tests::cluster::{CHANGE_TIMEOUT, cluster_spec};
use chronik_k8s_tests::load_pod::LoadPods;
use chronik_k8s_tests::{Cluster, Operator, OperatorKiller, wait_until};
use serde_json::Value;

/// Records that must be acknowledged between two changes.
const ACKS_BETWEEN_CHANGES: u64 = 600;

/// The spec of a cluster whose number of nodes is in the field that `kubectl scale` changes.
fn scalable_spec(nodes: i32) -> Value {
    let mut spec = cluster_spec(nodes);
    spec["replicas"] = spec["pools"][0]["replicas"].take();
    let pool = spec["pools"][0].as_object_mut().expect("a pool");
    pool.remove("replicas");
    spec
}

fn is_suspended(resource: &Value) -> bool {
    let conditions = resource["status"]["conditions"].as_array();
    let mut conditions = conditions.into_iter().flatten();
    resource["status"]["observedGeneration"] == resource["metadata"]["generation"]
        && conditions.any(|it| it["type"] == "Ready" && it["reason"] == "Suspended")
}

fn scale(cluster: &Cluster, nodes: i32) -> Result<String, String> {
    let replicas = format!("--replicas={nodes}");
    let arguments = ["scale", "chronikcluster", &cluster.name, &replicas];
    let output = cluster.namespace.try_kubectl(&arguments, "");
    if output.success {
        Ok(output.stdout)
    } else {
        Err(output.stderr)
    }
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn a_cluster_is_scaled_stopped_and_started_again_with_all_its_records() {
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let cluster = Cluster::start(&namespace, "suspended", &cluster_spec(3));
    let refused = scale(&cluster, 5).expect_err("every pool has its own replicas");
    assert!(refused.contains("every pool has its own"), "{refused}");
    let pods = cluster.pod_uids();
    cluster.apply_and_wait(&scalable_spec(3));
    assert_eq!(
        cluster.pod_uids(),
        pods,
        "the field moves without a restart"
    );

    let loads = LoadPods::start(&cluster);
    scale(&cluster, 5).expect("kubectl scale");
    let resource = cluster.wait_until_settled();
    assert_eq!(resource["status"]["ready"], "5/5");
    assert_eq!(resource["status"]["replicas"], 5);
    // The last nodes have data when the cluster is stopped, and the spec asks for their removal.
    cluster.chronik(&["topic", "reassign", "load-3", "--to", "2,3,4"]);
    loads.wait_for_acks(ACKS_BETWEEN_CHANGES);
    cluster.wait_until_settled();

    let volumes = cluster.volume_claims();
    let killer = OperatorKiller::start(&operator, &cluster, "suspended");
    let mut spec = scalable_spec(3);
    spec["suspend"] = true.into();
    cluster.apply(&spec);
    cluster.wait_for_resource("a suspended cluster", CHANGE_TIMEOUT, is_suspended);
    wait_until("the end of all pods", CHANGE_TIMEOUT, || {
        cluster.pods().is_empty()
    });
    assert_eq!(cluster.volume_claims(), volumes);

    // The producers have waited meanwhile.
    let resource = cluster.apply_and_wait(&scalable_spec(3));
    println!("the operator was killed {} times", killer.stop());
    operator.wait_until_ready();
    assert_eq!(resource["status"]["ready"], "3/3");
    assert_eq!(cluster.pod_uids().len(), 3);
    loads.wait_for_acks(ACKS_BETWEEN_CHANGES);
    loads.stop_and_verify();
}
