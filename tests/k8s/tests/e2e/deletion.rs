//! Deleting a cluster keeps all of its data or none, as its deletion policy says. Deleting its
//! namespace does not take long, and keeps the data too.

use std::time::Duration;

use chronik_k8s_tests::cluster::cluster_spec;
use chronik_k8s_tests::tool::run;
use chronik_k8s_tests::{Cluster, Operator, wait_until};
use serde_json::Value;

const MANUAL: &str = include_str!("../../../../docs/kubernetes/volumes.md");
/// How long Kubernetes may take to delete the objects of a cluster.
const DELETION_TIMEOUT: Duration = Duration::from_mins(1);

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn with_the_policy_retain_a_new_cluster_of_the_same_name_has_the_data() {
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let mut spec = cluster_spec(3);
    spec["deletionPolicy"] = "Retain".into();
    let mut spec_with_retention = spec.clone();
    spec_with_retention["config"]["log.retention.ms"] = "7654321".into();
    let cluster = Cluster::start(&namespace, "retained", &spec_with_retention);
    let cluster_id = cluster.resource()["status"]["clusterId"].clone();
    let create = ["topic", "create", "kept"];
    let options = ["--partitions", "6", "--replication-factor", "3"];
    cluster.chronik(&[&create[..], &options].concat());
    cluster.chronik(&["bench", "produce", "kept", "--records", "1000"]);
    let before = cluster.chronik_json(&["topic", "describe", "kept"]);
    cluster.delete();
    assert_eq!(cluster.volume_claims().len(), 3, "the volumes are kept");
    for name in cluster.volume_claims() {
        let claim = cluster.namespace.get("persistentvolumeclaim", &name);
        let metadata = &claim.expect("the claim exists")["metadata"];
        // The claim has no owner now, and still the label `app.kubernetes.io/instance`. Without
        // this annotation Argo CD would delete it as an object that was removed from its
        // repository.
        assert_eq!(
            metadata["annotations"]["argocd.argoproj.io/sync-options"],
            "Prune=false,Delete=false"
        );
    }
    let stateful_sets = cluster.namespace.list("statefulsets", &cluster.selector());
    assert!(stateful_sets.is_empty(), "only the volumes are kept");

    let cluster = Cluster::start(&namespace, "retained", &spec);
    assert_eq!(cluster.resource()["status"]["clusterId"], cluster_id);
    let settings = cluster.chronik(&["topic", "config", "kept"]);
    assert!(
        !settings.contains("7654321"),
        "a setting of the deleted resource is still in effect: {settings}"
    );
    let offsets = |topic: &Value| -> Vec<(i64, i64)> {
        let partitions = topic["partitions"].as_array().into_iter().flatten();
        let offset = |partition: &Value, name: &str| partition[name].as_i64().unwrap_or(-1);
        partitions
            .map(|it| (offset(it, "start_offset"), offset(it, "end_offset")))
            .collect()
    };
    let after = cluster.chronik_json(&["topic", "describe", "kept"]);
    let records: i64 = offsets(&before).iter().map(|(_, end)| end).sum();
    assert!(records >= 1000, "{before}");
    assert_eq!(offsets(&after), offsets(&before));
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn with_the_policy_delete_no_object_is_left() {
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let cluster = Cluster::start(&namespace, "deleted", &cluster_spec(3));
    cluster.delete();
    for kind in [
        "statefulsets",
        "services",
        "configmaps",
        "secrets",
        "serviceaccounts",
        "poddisruptionbudgets",
        "networkpolicies",
        "persistentvolumeclaims",
    ] {
        wait_until(&format!("the end of all {kind}"), DELETION_TIMEOUT, || {
            namespace.list(kind, &cluster.selector()).is_empty()
        });
    }
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn a_namespace_is_deleted_within_half_a_minute_and_the_manual_brings_its_data_back() {
    let operator = Operator::install();
    let namespace = operator.deletable_namespace();
    let mut spec = cluster_spec(3);
    spec["deletionPolicy"] = "Retain".into();
    let cluster = Cluster::start(&namespace, "doomed", &spec);
    cluster.chronik(&["topic", "create", "kept"]);
    cluster.chronik(&["bench", "produce", "kept", "--records", "100"]);
    let time = namespace.delete();
    println!("deleting the namespace took {time:?}");
    // The cluster is deleted already. Dropping it would try to delete it again.
    std::mem::forget(cluster);
    assert!(time < Duration::from_secs(30), "it took {time:?}");

    let namespace = operator.deletable_namespace();
    // The operator's Role went with the namespace.
    operator.upgrade(&[]);
    let (_, section) = MANUAL
        .split_once("### After the deletion of a namespace")
        .expect("the section");
    let script = section
        .split("```")
        .nth(1)
        .and_then(|it| it.strip_prefix("sh\n"));
    let script = script.expect("the section has a script");
    let script = script
        .replace("NAMESPACE", namespace.name())
        .replace("NAME", "doomed");
    run("sh", &["-ec", &script], "").expect("the manual's script");
    let cluster = Cluster::start(&namespace, "doomed", &spec);
    let topic = cluster.chronik_json(&["topic", "describe", "kept"]);
    assert_eq!(topic["partitions"][0]["end_offset"], 100, "{topic}");
}
