//! An upgrade from the first release to the version under test, under load.

use std::time::Duration;

use chronik_k8s_tests::cluster::cluster_spec;
use chronik_k8s_tests::load_pod::LoadPods;
use chronik_k8s_tests::operator::{Release, image};
use chronik_k8s_tests::{Cluster, Operator, PodWatch};
use serde_json::Value;

/// The first release has a bug: before it restarts a node, its operator waits for ever for another
/// leader of partitions that have only one replica. The upgrade has to finish such a restart.
#[test]
#[ignore = "needs Kubernetes and the images of the first release: make e2e-long"]
fn a_cluster_of_the_first_release_upgrades_under_load_though_its_rolling_restart_is_stuck() {
    let Some(release) = Release::find("e72c373") else {
        chronik_tests::skip("tests/k8s/released was not run (CHRONIK_E2E_RELEASED)");
        return;
    };
    let operator = Operator::install_release(&release);
    let namespace = operator.cluster_namespace();
    let cluster = Cluster::start(&namespace, "released", &cluster_spec(3));
    let loads = LoadPods::start(&cluster);

    let mut spec = cluster_spec(3);
    spec["config"]["num.partitions"] = "3".into();
    let old_pods = cluster.pod_uids();
    cluster.apply(&spec);
    let is_stuck = |resource: &Value| {
        let step = resource["status"]["operation"]["step"].as_str();
        // Of the six partitions with one replica, two are on this node.
        step.is_some_and(|step| step.starts_with("moves 2 partition leaders away"))
    };
    let timeout = Duration::from_mins(1);
    cluster.wait_for_resource("a stuck rolling restart", timeout, is_stuck);
    loads.wait_for_acks(3000);
    assert!(is_stuck(&cluster.resource()), "{}", cluster.resource());
    assert_eq!(cluster.pod_uids(), old_pods, "a node was restarted");

    let watch = PodWatch::start(&cluster, 3);
    operator.upgrade(&[]);
    operator.wait_until_ready();
    cluster.wait_until_settled();
    cluster.assert_all_pods_replaced(&old_pods);

    let restarted_pods = cluster.pod_uids();
    spec["image"] = image("chronik").into();
    let resource = cluster.apply_and_wait(&spec);
    assert_eq!(resource["status"]["ready"], "3/3");
    cluster.assert_all_pods_replaced(&restarted_pods);
    cluster.wait_for_resource("cluster version 7", timeout, |resource| {
        resource["status"]["metadata"]["clusterVersion"] == 7
    });
    loads.wait_for_acks(600);
    loads.stop_and_verify();
    watch.assert_one_down_at_a_time();
}
