//! Changes and failures of a cluster under load, while the operator is killed. No producer gets an
//! error, no record is lost or duplicated, and the operator never takes down two nodes at once.

use std::time::Duration;

use chronik_k8s_tests::cluster::{CHANGE_TIMEOUT, cluster_spec};
use chronik_k8s_tests::kube::is_condition_true;
use chronik_k8s_tests::load_pod::LoadPods;
use chronik_k8s_tests::operator::image;
use chronik_k8s_tests::{
    Cluster, Operator, OperatorKiller, PodWatch, broker_process, wait_for, wait_until,
};
use serde_json::Value;

/// Records that must be acknowledged between two changes.
const ACKS_BETWEEN_CHANGES: u64 = 600;

/// Starts a cluster of three nodes and a load, runs `change`, and checks everything that the first
/// lines of this file promise.
fn change_under_load(name: &str, change: impl FnOnce(&Cluster, &LoadPods<'_>)) {
    let operator = Operator::install();
    let cluster = Cluster::start(&operator.cluster_namespace(), name, &cluster_spec(3));
    let watch = PodWatch::start(&cluster, 3);
    let loads = LoadPods::start(&cluster);
    let killer = OperatorKiller::start(&operator, &cluster, name);
    change(&cluster, &loads);
    println!(
        "{name}: the operator was killed {} times, nodes went down {} times",
        killer.stop(),
        watch.outages()
    );
    operator.wait_until_ready();
    cluster.wait_until_settled();
    loads.wait_for_acks(ACKS_BETWEEN_CHANGES);
    loads.stop_and_verify();
    watch.assert_one_down_at_a_time();
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn a_new_image_restarts_each_node() {
    change_under_load("image-roll", |cluster, _| {
        let pods = cluster.pod_uids();
        let next_image = image("chronik") + "-next";
        let mut spec = cluster_spec(3);
        spec["image"] = next_image.clone().into();
        cluster.apply_and_wait(&spec);
        for pod in cluster.pods() {
            let mut containers = pod["spec"]["containers"].as_array().into_iter().flatten();
            assert!(
                containers.any(|container| container["image"] == next_image.as_str()),
                "{pod}"
            );
        }
        cluster.assert_all_pods_replaced(&pods);
        cluster.assert_preferred_leaders("load-3");
    });
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn a_dynamic_setting_restarts_no_node_and_any_other_setting_restarts_each() {
    change_under_load("config-roll", |cluster, loads| {
        let pods = cluster.pod_uids();
        let mut spec = cluster_spec(3);
        spec["config"]["message.max.bytes"] = "2000000".into();
        cluster.apply_and_wait(&spec);
        wait_until("the setting to be in effect", CHANGE_TIMEOUT, || {
            cluster.chronik(&["topic", "create", "sized", "--if-not-exists"]);
            let settings = cluster.chronik(&["topic", "config", "sized"]);
            settings.contains("2000000")
        });
        assert_eq!(
            cluster.pod_uids(),
            pods,
            "a dynamic setting restarts no node"
        );
        loads.wait_for_acks(ACKS_BETWEEN_CHANGES);
        spec["config"]["num.partitions"] = "3".into();
        cluster.apply_and_wait(&spec);
        cluster.assert_all_pods_replaced(&pods);
    });
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn a_cluster_can_grow_from_three_to_five_nodes_and_shrink_again() {
    change_under_load("scaled", |cluster, loads| {
        let resource = cluster.apply_and_wait(&cluster_spec(5));
        assert_eq!(resource["status"]["ready"], "5/5");
        assert_eq!(cluster.pod_uids().len(), 5);
        // The nodes that will be removed get replicas, so that they have to be drained.
        cluster.chronik(&["topic", "reassign", "load-3", "--to", "2,3,4"]);
        loads.wait_for_acks(ACKS_BETWEEN_CHANGES);
        let resource = cluster.apply_and_wait(&cluster_spec(3));
        assert_eq!(resource["status"]["ready"], "3/3");
        assert_eq!(cluster.pod_uids().len(), 3);
        assert_eq!(
            cluster.volume_claims().len(),
            3,
            "with the policy Delete the volumes of removed nodes are deleted"
        );
        let nodes = cluster.chronik_json(&["cluster", "nodes"]);
        assert_eq!(nodes.as_array().map(Vec::len), Some(3), "{nodes}");
    });
}

/// The number of replicas on each node.
fn replica_counts(cluster: &Cluster) -> Vec<u64> {
    let nodes = cluster.chronik_json(&["cluster", "nodes"]);
    let nodes = nodes.as_array().expect("the nodes are a list");
    nodes
        .iter()
        .map(|node| node["replicas"].as_u64().expect("a number"))
        .collect()
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn nodes_that_are_added_get_their_share_of_the_replicas() {
    change_under_load("filled", |cluster, loads| {
        let create = ["topic", "create", "even"];
        let options = ["--partitions", "10", "--replication-factor", "3"];
        cluster.chronik(&[&create[..], &options].concat());
        let before = replica_counts(cluster);
        let mut spec = cluster_spec(5);
        spec["rebalance"] = "OnScale".into();
        let resource = cluster.apply_and_wait(&spec);
        assert_eq!(resource["status"]["ready"], "5/5");
        let after = replica_counts(cluster);
        println!("replicas on each node: before {before:?}, after {after:?}");
        assert_eq!(after.iter().sum::<u64>(), before.iter().sum::<u64>());
        let (fewest, most) = (after.iter().min(), after.iter().max());
        assert!(
            after.len() == 5 && most <= fewest.map(|fewest| fewest + 1).as_ref(),
            "{after:?}"
        );
        cluster.assert_preferred_leaders("even");
        loads.wait_for_acks(ACKS_BETWEEN_CHANGES);
    });
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn volumes_can_grow_without_a_restart() {
    change_under_load("grown", |cluster, _| {
        let pods = cluster.pod_uids();
        let mut spec = cluster_spec(3);
        spec["pools"][0]["storage"]["size"] = "2Gi".into();
        cluster.apply_and_wait(&spec);
        for name in cluster.volume_claims() {
            wait_until("a larger volume", CHANGE_TIMEOUT, || {
                let claim = cluster.namespace.get("persistentvolumeclaim", &name);
                claim.is_some_and(|claim| claim["status"]["capacity"]["storage"] == "2Gi")
            });
        }
        let sets = cluster.namespace.list("statefulsets", &cluster.selector());
        let template = &sets[0]["spec"]["volumeClaimTemplates"][0];
        let size = &template["spec"]["resources"]["requests"]["storage"];
        assert_eq!(
            *size, "2Gi",
            "pods that are created later get large volumes"
        );
        assert_eq!(cluster.pod_uids(), pods);
    });
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn deleted_pods_come_back() {
    change_under_load("pod-deletes", |cluster, loads| {
        for ordinal in 0..3 {
            let pod = cluster.pod(ordinal);
            cluster
                .namespace
                .kubectl(&["delete", "pod", &pod, "--wait=false"]);
            loads.wait_for_acks(ACKS_BETWEEN_CHANGES);
            cluster.wait_until_settled();
        }
    });
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn killed_brokers_come_back() {
    change_under_load("killed", |cluster, loads| {
        for (_, pod_uid) in cluster.pod_uids() {
            let find_broker = || broker_process::find(&pod_uid, "/chronik", "start");
            let Some(killed) = find_broker() else {
                chronik_tests::skip("the brokers run on another machine");
                return;
            };
            broker_process::kill(killed);
            wait_for(
                "a new process of the broker",
                Duration::from_mins(1),
                || find_broker().filter(|pid| *pid != killed),
            );
            loads.wait_for_acks(ACKS_BETWEEN_CHANGES);
            cluster.wait_until_settled();
        }
    });
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn an_image_that_does_not_start_stops_the_rolling_restart_at_the_first_node() {
    change_under_load("broken-image", |cluster, loads| {
        let broken_image = image("chronik") + "-broken";
        let mut spec = cluster_spec(3);
        spec["image"] = broken_image.clone().into();
        cluster.apply(&spec);
        let broken_pods = || {
            let pods = cluster.pods();
            let image = |pod: &Value| pod["spec"]["containers"][0]["image"].clone();
            let broken = pods
                .iter()
                .filter(|pod| image(pod) == broken_image.as_str());
            broken.count()
        };
        wait_until("a pod with the broken image", CHANGE_TIMEOUT, || {
            broken_pods() > 0
        });
        cluster.wait_for_resource("the condition Stalled", CHANGE_TIMEOUT, |resource| {
            is_condition_true(resource, "Stalled")
        });
        loads.wait_for_acks(ACKS_BETWEEN_CHANGES * 5);
        assert_eq!(broken_pods(), 1, "the rolling restart has stopped");
        cluster.apply_and_wait(&cluster_spec(3));
        assert_eq!(broken_pods(), 0, "the corrected spec replaces the pod");
    });
}
