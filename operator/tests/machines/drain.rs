//! Machines are drained through the Eviction API, as `kubectl drain` does.

use std::time::Instant;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use kube::api::PostParams;
use serde_json::{Value, json};

use super::{MachineTest, VolumeAccess, ids, is_ready};

/// Two more zones than nodes, so that two machines are free.
const ZONES: [&str; 5] = ["north", "south", "west", "north", "south"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Kubernetes and the programs of this build: tests/k8s/run"]
async fn two_drains_at_once_never_take_a_second_replica() {
    let Some(test) = MachineTest::start(&ZONES, 3, VolumeAccess::AllMachines).await else {
        return;
    };
    let load = test.start_load().await;
    test.await_settled().await;
    let machines = [test.machine_of(0).await, test.machine_of(1).await];
    for machine in &machines {
        test.machines.cordon(machine).await;
    }
    let mut drains: [Drain; 2] = tokio::join!(drain(&test, 0), drain(&test, 1)).into();
    drains.sort_by_key(|it| it.evicted_at);
    let [first, second] = &drains;
    let is_back = |pod: &Pod| {
        let machine = pod.spec.as_ref().and_then(|it| it.node_name.as_ref());
        is_ready(pod) && machine.is_some_and(|it| !machines.contains(it))
    };
    assert!(
        second.other_pod.as_ref().is_some_and(is_back),
        "node {} was evicted before the other one was back",
        second.node
    );
    // The first status may have waited for an election, and been overtaken by the second eviction.
    first.assert_only_one_is_missing(&[first.node, second.node]);
    second.assert_only_one_is_missing(&[second.node]);
    for (node, machine) in (0..2).zip(&machines) {
        test.await_moved(node, machine).await;
    }
    test.await_settled().await;
    load.verify().await;
    test.end().await;
}

/// A pod is ready before its replicas have caught up, and only the operator knows when they have.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Kubernetes and the programs of this build: tests/k8s/run"]
async fn without_an_operator_only_one_pod_can_be_evicted() {
    let Some(mut test) = MachineTest::start(&ZONES, 3, VolumeAccess::AllMachines).await else {
        return;
    };
    await_budget(&test, "events-nodes", 3, 1).await;
    test.stop_operator().await;
    let before = test.pod(0).await.uid();
    assert!(evict(&test, 0).await);
    let pods = test.namespace.api::<Pod>();
    test.until("the evicted pod is back", async || {
        let pod = pods.get_opt(&test.environment.pod(0)).await;
        let pod = pod.expect("the API server answers");
        pod.is_some_and(|pod| pod.uid() != before && is_ready(&pod))
    })
    .await;
    await_budget(&test, "events-nodes", 2, 0).await;
    await_budget(&test, "events-unsynced", 1, 0).await;
    for node in 0..3 {
        assert!(!evict(&test, node).await, "node {node} was evicted");
    }

    test.start_operator();
    await_budget(&test, "events-nodes", 3, 1).await;
    await_budget(&test, "events-unsynced", 0, 0).await;
    assert!(evict(&test, 1).await);
    test.end().await;
}

/// The eviction of a node's pod, and what was seen after it.
struct Drain {
    node: u8,
    evicted_at: Instant,
    /// The pod of the other node that is drained.
    other_pod: Option<Pod>,
    status: Value,
}

impl Drain {
    /// Each partition may lack one replica in its ISR, and only on these nodes.
    fn assert_only_one_is_missing(&self, nodes: &[u8]) {
        for partition in self.status["unhealthy"].as_array().expect("partitions") {
            let (mut missing, isr) = (ids(partition, "replicas"), ids(partition, "isr"));
            missing.retain(|it| !isr.contains(it));
            assert!(
                missing.len() <= 1 && missing.iter().all(|it| nodes.contains(it)),
                "a node was evicted too early; after the eviction of node {}: {partition}",
                self.node
            );
        }
    }
}

/// Evicts the pod of node 0 or 1 as soon as that is allowed.
async fn drain(test: &MachineTest, node: u8) -> Drain {
    test.until("the pod is evicted", async || evict(test, node).await)
        .await;
    let evicted_at = Instant::now();
    let (pods, other) = (test.namespace.api::<Pod>(), test.environment.pod(1 - node));
    let (other_pod, status) = tokio::join!(pods.get_opt(&other), test.status());
    Drain {
        node,
        evicted_at,
        other_pod: other_pod.expect("the API server answers"),
        status,
    }
}

/// Asks Kubernetes to evict a node's pod. Returns whether the disruption budget allows it.
async fn evict(test: &MachineTest, node: u8) -> bool {
    let name = test.environment.pod(node);
    let eviction = json!({
        "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": name },
    });
    let pods = test.namespace.api::<Pod>();
    let evicted: Result<Value, kube::Error> = pods
        .create_subresource("eviction", &name, &PostParams::default(), &eviction)
        .await;
    match evicted {
        Ok(_) => true,
        Err(kube::Error::Api(status)) if status.code == 429 => false,
        Err(why) => panic!("the eviction of {name} failed: {why}"),
    }
}

/// Waits until Kubernetes has counted the healthy pods of a budget.
async fn await_budget(test: &MachineTest, name: &str, healthy: i32, allowed: i32) {
    let counted = |budget: Option<&PodDisruptionBudget>| {
        let status = budget.and_then(|it| it.status.as_ref());
        status.is_some_and(|it| (it.current_healthy, it.disruptions_allowed) == (healthy, allowed))
    };
    let what = format!("at {healthy} healthy pods and {allowed} allowed evictions");
    test.namespace.wait(name, &what, counted).await;
}
