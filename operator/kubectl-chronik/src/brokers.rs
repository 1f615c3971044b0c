//! The pods of a cluster: prints their logs, and runs `chronik` in one of them. Most commands do the
//! latter, because the admin service requires a certificate and the pod has one. `status`
//! and `bundle` list the pods.

use jiff::Timestamp;
use serde_json::Value;

use crate::kubectl::{Kubectl, selector};

pub(crate) struct BrokerPod {
    pub(crate) name: String,
    /// `None` if the resource's status does not list the pod, and its spec lacks the pod's pool.
    pub(crate) node_id: Option<i64>,
    pub(crate) is_ready: bool,
    pub(crate) has_console: bool,
    /// When it was created or deleted, or its readiness changed.
    pub(crate) changed_at: Option<Timestamp>,
}

/// The pods of a cluster, which may have none. Ready pods come first.
pub(crate) fn pods_of(
    kubectl: &Kubectl,
    cluster: &str,
    resource: &Value,
) -> Result<Vec<BrokerPod>, String> {
    let list = kubectl.json(&["get", "pods", "-l", &selector(cluster)])?;
    Ok(sorted_pods(resource, &list))
}

/// The pods in the status of a cluster's resource.
pub(crate) fn reported_pods(resource: &Value) -> Vec<BrokerPod> {
    let nodes = resource["status"]["nodes"].as_array().into_iter().flatten();
    let pod = |node: &Value| {
        Some(BrokerPod {
            name: node["pod"].as_str()?.to_owned(),
            node_id: node["nodeId"].as_i64(),
            is_ready: node["ready"] == true,
            has_console: false,
            changed_at: None,
        })
    };
    nodes.filter_map(pod).collect()
}

/// The pods of a cluster. Ready pods come first. It is an error if there are none.
pub(crate) fn pods(kubectl: &Kubectl, cluster: &str) -> Result<Vec<BrokerPod>, String> {
    let resource = kubectl.cluster(cluster)?;
    let pods = pods_of(kubectl, cluster, &resource)?;
    if pods.is_empty() && resource["spec"]["suspend"] == true {
        return Err(format!(
            "the cluster {cluster} is suspended: to start its nodes, set spec.suspend to false"
        ));
    }
    if pods.is_empty() {
        return Err(format!("the cluster {cluster} has no pods"));
    }
    Ok(pods)
}

fn is_ready(pod: &Value) -> bool {
    let conditions = pod["status"]["conditions"].as_array();
    let is_true = |it: &Value| it["type"] == "Ready" && it["status"] == "True";
    let is_terminating = !pod["metadata"]["deletionTimestamp"].is_null();
    !is_terminating && conditions.is_some_and(|all| all.iter().any(is_true))
}

fn has_console(pod: &Value) -> bool {
    let containers = pod["spec"]["containers"].as_array().into_iter().flatten();
    let mut variables = containers.filter_map(|it| it["env"].as_array()).flatten();
    variables.any(|it| it["name"] == "CHRONIK_CONSOLE_ADDR")
}

fn changed_at(pod: &Value) -> Option<Timestamp> {
    let conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
    let readiness = conditions
        .filter(|it| it["type"] == "Ready")
        .map(|it| &it["lastTransitionTime"]);
    let metadata = &pod["metadata"];
    let times = readiness.chain([
        &metadata["creationTimestamp"],
        &metadata["deletionTimestamp"],
    ]);
    times.filter_map(|it| it.as_str()?.parse().ok()).max()
}

/// The id that follows from the spec, for a pod that is too new for the status.
fn node_id_in_spec(resource: &Value, pod: &Value) -> Option<i64> {
    let metadata = &pod["metadata"];
    let mut pools = resource["spec"]["pools"].as_array()?.iter();
    let pool = pools.find(|it| it["name"] == metadata["labels"]["chronik.io/pool"])?;
    let (_, ordinal) = metadata["name"].as_str()?.rsplit_once('-')?;
    pool["firstNodeId"]
        .as_i64()?
        .checked_add(ordinal.parse().ok()?)
}

fn sorted_pods(resource: &Value, list: &Value) -> Vec<BrokerPod> {
    let nodes = resource["status"]["nodes"].as_array();
    let node_id = |name: &str| nodes?.iter().find(|node| node["pod"] == name)?["nodeId"].as_i64();
    let items = list["items"].as_array().into_iter().flatten();
    let mut pods: Vec<_> = items
        .filter_map(|pod| {
            let name = pod["metadata"]["name"].as_str()?;
            Some(BrokerPod {
                name: name.to_owned(),
                node_id: node_id(name).or_else(|| node_id_in_spec(resource, pod)),
                is_ready: is_ready(pod),
                has_console: has_console(pod),
                changed_at: changed_at(pod),
            })
        })
        .collect();
    pods.sort_by_key(|pod| {
        (
            !pod.is_ready,
            pod.node_id.unwrap_or(i64::MAX),
            pod.name.clone(),
        )
    });
    pods
}

/// Runs `chronik` with these arguments in a ready pod.
pub(crate) fn run_chronik(
    kubectl: &Kubectl,
    cluster: &str,
    arguments: &[&str],
) -> Result<(), String> {
    let pods = pods(kubectl, cluster)?;
    let pod = pods
        .iter()
        .find(|pod| pod.is_ready)
        .ok_or_else(|| format!("no pod is ready: see `kubectl chronik status {cluster}`"))?;
    kubectl.run(&chronik_in_pod(&pod.name, arguments))
}

/// The arguments of kubectl that run `chronik` with `arguments` in a pod.
pub(crate) fn chronik_in_pod<'a>(pod: &'a str, arguments: &[&'a str]) -> Vec<&'a str> {
    [&["exec", pod, "-c", "chronik", "--", "/chronik"], arguments].concat()
}

pub(crate) fn logs(
    kubectl: &Kubectl,
    cluster: &str,
    node: Option<i32>,
    follow: bool,
    since: Option<&str>,
) -> Result<(), String> {
    let mut arguments = vec!["logs", "-c", "chronik"];
    if follow {
        arguments.push("--follow");
    }
    if let Some(since) = since {
        arguments.extend(["--since", since]);
    }
    let pods = pods(kubectl, cluster)?;
    if let Some(node) = node {
        let pod = pods
            .iter()
            .find(|pod| pod.node_id == Some(i64::from(node)))
            .ok_or_else(|| format!("the cluster {cluster} has no pod for node {node}"))?;
        arguments.push(&pod.name);
        return kubectl.run(&arguments);
    }
    let selector = selector(cluster);
    // kubectl refuses to follow more than five pods by default.
    let max_requests = pods.len().to_string();
    // Pods that have not started yet have no logs.
    arguments.extend([
        "--ignore-errors",
        "-l",
        &selector,
        "--prefix",
        "--max-log-requests",
        &max_requests,
        "--tail",
        "-1",
    ]);
    kubectl.run(&arguments)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn pods_that_are_ready_come_first_in_the_order_of_their_ids() {
        let pod = |name: &str, ready: &str| json!({ "metadata": { "name": name }, "status": { "conditions": [{ "type": "Ready", "status": ready }] } });
        let resource = json!({ "status": { "nodes": [{ "nodeId": 10, "pod": "c" }, { "nodeId": 2, "pod": "b" }] } });
        let list = json!({ "items": [pod("a", "False"), pod("c", "True"), pod("b", "True")] });
        let names: Vec<_> = sorted_pods(&resource, &list)
            .into_iter()
            .map(|pod| (pod.name, pod.node_id))
            .collect();
        assert_eq!(
            names,
            [
                ("b".to_owned(), Some(2)),
                ("c".to_owned(), Some(10)),
                ("a".to_owned(), None)
            ]
        );
    }
}
