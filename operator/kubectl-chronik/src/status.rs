//! The command `status`: prints the status of a `ChronikCluster`.

use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use crate::brokers::{self, BrokerPod};
use crate::kubectl::Kubectl;

/// An operator that runs reports the change of a pod within this time, even if brokers are slow to answer.
const REPORT_DELAY: SignedDuration = SignedDuration::from_secs(30);

pub(crate) fn show(kubectl: &Kubectl, cluster: Option<&str>) -> Result<(), String> {
    let Some(name) = cluster else {
        return kubectl.run(&["get", "chronikclusters.chronik.io"]);
    };
    let resource = kubectl.cluster(name)?;
    // Without an operator the resource's status is outdated. It is all that people without access to pods
    // can see.
    let pods = brokers::pods_of(kubectl, name, &resource)
        .unwrap_or_else(|_| brokers::reported_pods(&resource));
    print!("{}", format_status(&resource, &pods, Timestamp::now()));
    Ok(())
}

/// A field's value without quotes, or `-` if the field is missing.
fn field(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// The number of ready pods, and of all that the spec asks for.
fn readiness(resource: &Value, pods: &[BrokerPod]) -> String {
    let spec = &resource["spec"];
    let pools = spec["pools"].as_array().into_iter().flatten();
    // One pool may leave its number of nodes to the field that autoscalers change.
    let replicas = |pool: &Value| pool["replicas"].as_i64().or(spec["replicas"].as_i64());
    let desired: i64 = pools.filter_map(replicas).sum();
    let ready = pods.iter().filter(|pod| pod.is_ready).count();
    format!("{ready}/{desired}")
}

/// The items of a list, without quotes.
fn fields(list: &Value) -> Vec<String> {
    list.as_array().into_iter().flatten().map(field).collect()
}

/// Whether the operator has reported the present spec, and all changes of pods but the latest.
fn is_current(resource: &Value, pods: &[BrokerPod], now: Timestamp) -> bool {
    let status = &resource["status"];
    let nodes = status["nodes"].as_array();
    let is_known = |pod: &BrokerPod| {
        let is_same = |node: &Value| node["pod"] == *pod.name && node["ready"] == pod.is_ready;
        let is_recent = pod
            .changed_at
            .is_some_and(|at| now.duration_since(at) < REPORT_DELAY);
        is_recent || nodes.is_some_and(|nodes| nodes.iter().any(is_same))
    };
    status["observedGeneration"] == resource["metadata"]["generation"] && pods.iter().all(is_known)
}

fn format_status(resource: &Value, pods: &[BrokerPod], now: Timestamp) -> String {
    let (metadata, status) = (&resource["metadata"], &resource["status"]);
    let mut lines = vec![format!(
        "{}/{}  {} ready  version {}",
        field(&metadata["namespace"]),
        field(&metadata["name"]),
        readiness(resource, pods),
        field(&status["version"])
    )];
    if metadata["annotations"]["chronik.io/pause-reconciliation"] == "true" {
        lines.push("The cluster is paused, so the operator reports no changes.".to_owned());
    } else if !is_current(resource, pods, now) {
        lines.push(
            "The operator has not reported the latest changes yet. Is it running?".to_owned(),
        );
    }
    lines.extend(
        aligned(&summary(status, now))
            .iter()
            .map(|it| format!("  {it}")),
    );
    lines.push(String::new());
    lines.extend(aligned(&node_table(status, pods)));
    lines.join("\n") + "\n"
}

/// Lines whose columns are as wide as their widest cell.
fn aligned<const COLUMNS: usize>(rows: &[[String; COLUMNS]]) -> Vec<String> {
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths: [usize; COLUMNS] = std::array::from_fn(|column| width(column).unwrap_or(0));
    let line = |row: &[String; COLUMNS]| {
        let cells = row
            .iter()
            .zip(widths)
            .map(|(cell, width)| format!("{cell:width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// The names and values of everything but the nodes.
fn summary(status: &Value, now: Timestamp) -> Vec<[String; 2]> {
    let mut rows = Vec::new();
    let mut add = |name: &str, value: String| {
        if !value.is_empty() {
            rows.push([name.to_owned(), value]);
        }
    };
    let listeners = status["listeners"].as_array().filter(|it| it.len() > 1);
    add("bootstrap", field(&status["bootstrapServers"]));
    for listener in listeners.into_iter().flatten() {
        let address = listener["bootstrapServers"]
            .as_str()
            .unwrap_or("no address yet");
        add(
            &format!("listener {}", field(&listener["name"])),
            address.to_owned(),
        );
    }
    add("cluster id", field(&status["clusterId"]));
    let metadata = &status["metadata"];
    let (leader, term) = (field(&metadata["leader"]), field(&metadata["term"]));
    let voters = fields(&metadata["voters"]).join(",");
    add(
        "metadata",
        format!("leader {leader}, term {term}, voters {voters}"),
    );
    let operation = &status["operation"];
    if !operation.is_null() {
        let progress = operation["progress"].as_str().map(|it| format!(" ({it})"));
        let (kind, step) = (field(&operation["kind"]), field(&operation["step"]));
        add(
            "operation",
            format!("{kind}: {step}{}", progress.unwrap_or_default()),
        );
        add(
            "cause",
            operation["cause"].as_str().unwrap_or_default().to_owned(),
        );
        add("unavailable", fields(&operation["unavoidable"]).join(", "));
    }
    add("offline", fields(&status["offlinePartitions"]).join(", "));
    let rebalance = &status["rebalance"];
    if rebalance["state"] == "Running" {
        let mebibytes = rebalance["bytesLeft"]
            .as_u64()
            .unwrap_or(0)
            .div_ceil(1 << 20);
        let moves = field(&rebalance["progress"]);
        add(
            "rebalance",
            format!("{moves} moves, {mebibytes} MiB left to copy"),
        );
    }
    add("last backup", last_backup(status, now).unwrap_or_default());
    add(
        "restored from",
        status["restoredFrom"]
            .as_str()
            .unwrap_or_default()
            .to_owned(),
    );
    if let Some(image) = status["upgradeAvailable"].as_str() {
        add(
            "upgrade",
            format!("{image} is available: set spec.image to it"),
        );
    }
    for condition in status["conditions"].as_array().into_iter().flatten() {
        let (value, message) = (field(&condition["status"]), field(&condition["message"]));
        // The manual's tables are looked up by the reason.
        let reason = condition["reason"].as_str();
        let reason = reason.map_or_else(String::new, |it| format!(" ({it})"));
        let text = format!("{value:<8} {message}{reason}");
        add(&field(&condition["type"]), text);
    }
    rows
}

/// When the last complete backup began, and how long ago that is.
fn last_backup(status: &Value, now: Timestamp) -> Option<String> {
    let time: Timestamp = status["lastBackupTime"].as_str()?.parse().ok()?;
    let age = SignedDuration::from_secs(now.duration_since(time).as_secs().max(0));
    Some(format!("{time} ({age:#} ago)"))
}

fn node_table(status: &Value, pods: &[BrokerPod]) -> Vec<[String; 7]> {
    let headings = [
        "NODE",
        "POD",
        "READY",
        "VOTER",
        "VERSION",
        "LEADERS",
        "OUT OF SYNC",
    ];
    let mut pods: Vec<&BrokerPod> = pods.iter().collect();
    pods.sort_by_key(|pod| (pod.node_id.unwrap_or(i64::MAX), &pod.name));
    let row = |pod: &BrokerPod| {
        let mut nodes = status["nodes"].as_array().into_iter().flatten();
        let node = nodes.find(|node| node["pod"] == *pod.name);
        let node = node.unwrap_or(&Value::Null);
        [
            field(&pod.node_id.into()),
            pod.name.clone(),
            pod.is_ready.to_string(),
            field(&node["voter"]),
            field(&node["version"]),
            field(&node["leaders"]),
            field(&node["underReplicated"]),
        ]
    };
    std::iter::once(headings.map(str::to_owned))
        .chain(pods.into_iter().map(row))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_status_tells_what_is_under_way_and_what_needs_attention() {
        let pod = |ordinal| BrokerPod {
            name: format!("events-main-{ordinal}"),
            node_id: Some(ordinal),
            is_ready: true,
            has_console: false,
            changed_at: None,
        };
        let resource = json!({
            "metadata": { "name": "events", "namespace": "kafka", "generation": 3 },
            "spec": { "pools": [{ "replicas": 2 }, { "replicas": 1 }] },
            "status": {
                "observedGeneration": 2,
                "version": "0.1.0",
                "bootstrapServers": "events-bootstrap.kafka.svc:9092",
                "metadata": { "leader": 1, "term": 4, "voters": [0, 1, 2] },
                "operation": { "kind": "Roll", "step": "waits until node 2 is back", "progress": "1/3", "unavoidable": ["single-0"] },
                "conditions": [{ "type": "Ready", "status": "False", "message": "2 of 3 nodes are ready." }],
                "nodes": [{ "nodeId": 0, "pod": "events-main-0", "ready": true, "voter": true, "version": "0.1.0", "leaders": 5, "underReplicated": 0 }],
            },
        });
        let shown = format_status(&resource, &[pod(0), pod(1)], Timestamp::UNIX_EPOCH);
        for expected in [
            "kafka/events  2/3 ready",
            "has not reported the latest changes",
            "leader 1, term 4, voters 0,1,2",
            "Roll: waits until node 2 is back (1/3)",
            "single-0",
            "2 of 3 nodes are ready.",
            "events-main-0",
        ] {
            assert!(shown.contains(expected), "{expected} is missing:\n{shown}");
        }
    }

    #[test]
    fn the_last_backup_is_shown_with_its_age() {
        let status = json!({ "lastBackupTime": "2026-01-01T00:00:00Z", "restoredFrom": "1-42" });
        let now = "2026-01-01T00:03:20.5Z".parse().expect("a time");
        let shown = format_status(&json!({ "status": status }), &[], now);
        assert!(
            shown.contains("last backup    2026-01-01T00:00:00Z (3m 20s ago)"),
            "{shown}"
        );
        assert!(shown.contains("restored from  1-42"), "{shown}");
        assert!(!format_status(&json!({}), &[], now).contains("backup"));
    }

    #[test]
    fn a_cluster_without_a_status_is_shown_too() {
        let resource = json!({ "metadata": { "name": "new", "namespace": "a" } });
        assert!(format_status(&resource, &[], Timestamp::UNIX_EPOCH).contains("a/new  0/0 ready"));
    }
}
