//! `rebalance: Continuous` under load, while the operator and the controller are killed.

use chronik_k8s_tests::cluster::{CHANGE_TIMEOUT, cluster_spec};
use chronik_k8s_tests::kube::is_condition_true;
use chronik_k8s_tests::load_pod::LoadPod;
use chronik_k8s_tests::{Cluster, Operator, broker_process};
use serde_json::{Value, json};

/// Topics of one partition and 2 MiB each. With the throttle, copying them takes long enough for the kills.
const TOPICS: usize = 12;
const THROTTLE_BYTES_PER_SECOND: u64 = 512 << 10;

/// Puts all data on the nodes 0 and 1, and all its leaders on node 0.
fn skew(cluster: &Cluster) {
    let records = format!("{}\n", "x".repeat(1023)).repeat(2048);
    let pod = cluster.pod(0);
    for number in 0..TOPICS {
        let topic = format!("bulk-{number}");
        let options = ["--partitions", "1", "--replication-factor", "2"];
        cluster.chronik(&[&["topic", "create", &topic][..], &options].concat());
        cluster.chronik(&["topic", "reassign", &topic, "--to", "0,1"]);
        let produce = [
            "exec", "-i", &pod, "-c", "chronik", "--", "/chronik", "produce", &topic,
        ];
        cluster
            .namespace
            .try_kubectl(&produce, &records)
            .expect("chronik produce");
    }
}

/// Kills the Raft leader. On another machine, its pod is deleted instead.
fn kill_controller(cluster: &Cluster, resource: &Value) {
    let leader = resource["status"]["metadata"]["leader"]
        .as_u64()
        .expect("a leader");
    let (pod, uid) = &cluster.pod_uids()[leader as usize];
    match broker_process::find(uid, "/chronik", "start") {
        Some(process) => broker_process::kill(process),
        None => drop(
            cluster
                .namespace
                .kubectl(&["delete", "pod", pod, "--wait=false"]),
        ),
    }
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn an_uneven_load_is_balanced_although_the_operator_and_the_controller_are_killed() {
    let operator = Operator::install();
    let mut spec = cluster_spec(4);
    spec["config"]["chronik.load.window.ms"] = json!(5000);
    let cluster = Cluster::start(&operator.cluster_namespace(), "balanced", &spec);
    let load = LoadPod::start(&cluster, 3);
    skew(&cluster);
    cluster.wait_until_settled();

    spec["rebalance"] = json!("Continuous");
    // The volumes share a disk, which may be nearly full.
    spec["balancing"] = json!({
        "diskLimitPercent": 100, "minDiskBytes": 4 << 20, "maxMoves": 1,
        "throttleBytesPerSecond": THROTTLE_BYTES_PER_SECOND,
    });
    cluster.apply(&spec);
    let rebalance = |resource: &Value| resource["status"]["rebalance"].clone();
    let running = cluster.wait_for_resource("a rebalance", CHANGE_TIMEOUT, |it| {
        rebalance(it)["state"] == "Running" && rebalance(it)["bytesLeft"] != 0
    });
    assert!(is_condition_true(&running, "Ready"), "{running}");
    operator.kill();
    kill_controller(&cluster, &running);

    let id = rebalance(&running)["id"].as_i64();
    let ended = cluster.wait_for_resource("the end of the rebalance", CHANGE_TIMEOUT, |it| {
        rebalance(it)["state"] != "Running" || rebalance(it)["id"].as_i64() > id
    });
    assert!(
        rebalance(&ended)["state"] == "Done" || rebalance(&ended)["id"].as_i64() > id,
        "{ended}"
    );
    cluster.wait_for_resource("a balanced cluster", CHANGE_TIMEOUT, |it| {
        Cluster::is_settled(it) && is_condition_true(it, "Balanced")
    });
    let on_last_node = (0..TOPICS).filter(|number| {
        let topic = cluster.chronik_json(&["topic", "describe", &format!("bulk-{number}")]);
        let partition = &topic["partitions"][0];
        assert_eq!(partition["end_offset"], 2048, "{topic}");
        partition["replicas"]
            .as_array()
            .is_some_and(|it| it.contains(&json!(3)))
    });
    assert!(on_last_node.count() >= TOPICS / 4);
    assert!(
        cluster
            .events()
            .iter()
            .any(|it| it.starts_with("Rebalance: "))
    );
    println!("{}", cluster.plugin(&["rebalance", "--dry-run"]));
    load.wait_for_acks(600);
    load.stop_and_verify();
}
