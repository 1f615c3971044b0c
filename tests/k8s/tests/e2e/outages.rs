//! Machines and zones are replaced, die, and are cut off. There is no manual intervention. The test
//! only deletes the Node of a dead machine, as a cloud controller would.

use std::time::{Duration, Instant};

use chronik_k8s_tests::cluster::cluster_spec;
use chronik_k8s_tests::kube::is_condition_true;
use chronik_k8s_tests::machines::Machines;
use chronik_k8s_tests::tool::path;
use chronik_k8s_tests::{Cluster, LoadPod, Namespace, Operator, wait_until};
use serde::Deserialize as _;
use serde_json::{Value, json};

const NO_MACHINES: &str = "CHRONIK_LAB names no Kubernetes cluster that can get further machines";
/// Kubernetes alone needs a minute to notice a silent machine, and another to delete its pods.
const TIMEOUT: Duration = Duration::from_mins(6);
/// Records per second. Six brokers and seven kubelets may share two cores.
const RATE: u64 = 60;

/// The production sample with small volumes and requests. The load has no TLS, so it gets a listener.
fn start_sample(namespace: &Namespace, name: &str, storage_class: &str) -> Cluster {
    let sample = std::fs::read_to_string(path("deploy/samples/production.yaml"));
    let sample = sample.expect("the sample exists");
    let sample = sample.replace(": events\n", &format!(": {name}\n"));
    let first = serde_yaml::Deserializer::from_str(&sample).next();
    let resource = Value::deserialize(first.expect("the sample has a cluster"));
    let mut spec = resource.expect("the sample is YAML")["spec"].take();
    spec["pools"][0]["storage"] = json!({ "size": "1Gi", "storageClassName": storage_class });
    spec["pools"][0]["resources"] = json!({ "limits": { "memory": "512Mi" } });
    spec["deletionPolicy"] = json!("Delete");
    spec["replaceLostVolumesAfter"] = json!("1m");
    spec["config"]["offsets.topic.num.partitions"] = json!("4");
    spec["authorization"]["superUsers"] = json!(["User:ANONYMOUS"]);
    let listeners = spec["listeners"].as_array_mut().expect("listeners");
    listeners.insert(0, json!({ "name": "load", "port": 9092 }));
    Cluster::start(namespace, name, &spec)
}

fn machine_of(pod: &Value) -> String {
    let name = pod["spec"]["nodeName"].as_str();
    name.unwrap_or_default().to_owned()
}

/// Waits until each zone has a broker, and each partition of the load three replicas in sync.
fn wait_for_redundancy(cluster: &Cluster, machines: &Machines) {
    let is_in_sync = || {
        let describe = [
            "/chronik", "topic", "describe", "load-3", "--output", "json",
        ];
        let output = cluster.namespace.exec(&cluster.pod(0), &describe);
        let topic: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
        let has_three = |partition: &Value| partition["isr"].as_array().map(Vec::len) == Some(3);
        let partitions = topic["partitions"].as_array();
        partitions.is_some_and(|all| all.iter().all(has_three))
    };
    let is_in_each_zone = || {
        let mut pods = cluster.pods();
        pods.retain(|it| {
            is_condition_true(it, "Ready") && it["metadata"]["deletionTimestamp"].is_null()
        });
        let has_pod = |machine: &String| pods.iter().any(|pod| machine_of(pod) == *machine);
        let mut zones = machines.zones.iter();
        zones.all(|zone| machines.in_zone(zone).iter().any(has_pod))
    };
    cluster.wait_for_resource("full redundancy", TIMEOUT, |resource| {
        Cluster::is_settled(resource)
            && is_condition_true(resource, "ZoneRedundant")
            && is_in_each_zone()
            && is_in_sync()
    });
}

/// Waits until the status of a cluster names the machine of one of its brokers as unreachable.
fn wait_until_named(cluster: &Cluster, down: &[String]) {
    cluster.wait_for_resource("the name of the silent machine", TIMEOUT, |resource| {
        let status = resource["status"].to_string();
        let is_named = |name: &String| status.contains(&format!("{name} has been unreachable"));
        down.iter().any(is_named)
    });
}

/// One cluster has zonal volumes, and one local ones. They share the machines, which halves the time.
#[test]
#[ignore = "needs Kubernetes with further machines: make e2e-long"]
fn the_production_sample_survives_new_machines_a_dead_one_and_each_zone_cut_off() {
    let operator = Operator::install();
    let Some(mut machines) = Machines::add(2) else {
        return chronik_tests::skip(NO_MACHINES);
    };
    operator.restart();
    let namespace = operator.cluster_namespace();
    let clusters = [("zonal", "zonal"), ("local", "standard")]
        .map(|(name, class)| start_sample(&namespace, name, class));
    let start_load = |cluster| LoadPod::start_on(cluster, 3, Some(&machines.first), RATE);
    let loads = clusters.each_ref().map(start_load);
    let recover = |what: &str, since: Instant, machines: &Machines| {
        for (cluster, load) in clusters.iter().zip(&loads) {
            wait_for_redundancy(cluster, machines);
            load.wait_for_acks(RATE);
            println!(
                "{}: redundant {:.0?} after {what}",
                cluster.name,
                since.elapsed()
            );
        }
    };
    recover("the start of the load", Instant::now(), &machines);

    for old in machines.names() {
        machines.add_to(&machines.zone_of(&old));
        let since = Instant::now();
        machines.drain(&old);
        machines.remove(&old);
        recover(&format!("the drain of {old}"), since, &machines);
    }

    let mut lost = Vec::new();
    for cluster in &clusters {
        // The clusters may share the machine. Then the first death was one for both.
        let dead = machine_of(&cluster.pods()[0]);
        if lost.contains(&cluster.name) {
            continue;
        }
        let is_hit = |it: &&Cluster| it.pods().iter().any(|pod| machine_of(pod) == dead);
        lost.extend(clusters.iter().filter(is_hit).map(|it| it.name.clone()));
        machines.power_off(&dead);
        wait_until_named(cluster, std::slice::from_ref(&dead));
        let (zone, since) = (machines.zone_of(&dead), Instant::now());
        machines.remove(&dead);
        recover(
            &format!("the deletion of the Node {dead}"),
            since,
            &machines,
        );
        machines.add_to(&zone);
    }

    for zone in &machines.zones {
        let cut = machines.in_zone(zone);
        let claims = clusters.each_ref().map(claim_uids);
        for name in &cut {
            machines.cut(name);
        }
        for (cluster, load) in clusters.iter().zip(&loads) {
            wait_until_named(cluster, &cut);
            load.wait_for_acks(10 * RATE);
        }
        let since = Instant::now();
        for name in &cut {
            machines.heal(name);
        }
        recover(&format!("the return of {zone}"), since, &machines);
        assert_eq!(
            clusters.each_ref().map(claim_uids),
            claims,
            "a volume was replaced"
        );
    }
    loads.into_iter().for_each(LoadPod::stop_and_verify);
}

fn claim_uids(cluster: &Cluster) -> Vec<Value> {
    let claims = cluster
        .namespace
        .list("persistentvolumeclaims", &cluster.selector());
    claims
        .iter()
        .map(|it| it["metadata"]["uid"].clone())
        .collect()
}

#[test]
#[ignore = "needs Kubernetes with further machines: make e2e-long"]
fn the_operator_works_again_within_90_seconds_after_its_machine_has_died() {
    let operator = Operator::install();
    // On the first machine, so that only the operator is hit.
    let cluster = Cluster::start(&operator.cluster_namespace(), "bystander", &cluster_spec(3));
    let Some(mut machines) = Machines::add(1) else {
        return chronik_tests::skip(NO_MACHINES);
    };
    operator.restart();
    let change_setting = |retention_ms: &str, timeout| {
        let mut spec = cluster_spec(3);
        spec["config"]["log.retention.ms"] = json!(retention_ms);
        cluster.apply(&spec);
        cluster.wait_for_resource("the new setting", timeout, Cluster::is_settled);
        assert!(
            cluster
                .chronik(&["broker", "config"])
                .contains(retention_ms)
        );
    };
    change_setting("7200000", TIMEOUT);

    let dead = machine_of(&operator.leader());
    let since = Instant::now();
    machines.power_off(&dead);
    change_setting(
        "10800000",
        Duration::from_secs(90).saturating_sub(since.elapsed()),
    );
    println!("the operator worked again after {:.0?}", since.elapsed());
    wait_until("two pods on other machines", TIMEOUT, || {
        let is_running = |pod: &&Value| machine_of(pod) != dead && is_condition_true(pod, "Ready");
        operator.pods().iter().filter(is_running).count() == 2
    });
    println!("it had a standby again after {:.0?}", since.elapsed());
    machines.remove(&dead);
}
