//! Runs the self-checking load ([`crate::load`]) in a pod.

use std::time::Duration;

use serde_json::json;

use crate::Cluster;
use crate::kube::{is_condition_true, wait_for, wait_until};
use crate::load::Report;
use crate::operator::image;

/// How long the pod may take to be ready, to report, or to get the expected acknowledgements. A client
/// that has lost a broker needs some time to find the next one.
const ACK_TIMEOUT: Duration = Duration::from_mins(1);

/// A running load.
#[derive(Debug)]
pub struct LoadPod<'a> {
    cluster: &'a Cluster,
    name: String,
}

impl<'a> LoadPod<'a> {
    /// Starts a load on a new topic with this replication factor: `load-1`, `load-2` or `load-3`.
    pub fn start(cluster: &'a Cluster, replication_factor: i32) -> Self {
        Self::start_on(cluster, replication_factor, None, 300)
    }

    /// Like [`Self::start`]. The machine may be cordoned. `rate` is in records per second.
    pub fn start_on(
        cluster: &'a Cluster,
        replication_factor: i32,
        machine: Option<&str>,
        rate: u64,
    ) -> Self {
        let topic = format!("load-{replication_factor}");
        let name = format!("{}-{topic}", cluster.name);
        let pod = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": { "name": name },
            "spec": {
                "nodeName": machine,
                "restartPolicy": "Never",
                "enableServiceLinks": false,
                "automountServiceAccountToken": false,
                "terminationGracePeriodSeconds": 1,
                "securityContext": { "runAsNonRoot": true, "runAsUser": 65532, "seccompProfile": { "type": "RuntimeDefault" } },
                "containers": [{
                    "name": "load",
                    "image": image("chronik-load"),
                    "args": [
                        "run", "--bootstrap", cluster.bootstrap(), "--topic", topic,
                        "--replicas", replication_factor.to_string(), "--rate", rate.to_string(),
                    ],
                    "securityContext": {
                        "allowPrivilegeEscalation": false,
                        "readOnlyRootFilesystem": true,
                        "capabilities": { "drop": ["ALL"] },
                    },
                }],
            },
        });
        cluster
            .namespace
            .try_kubectl(&["delete", "pod", &name, "--ignore-not-found"], "");
        cluster.namespace.apply(&pod.to_string());
        let load = Self { cluster, name };
        wait_until("the pod of the load to be ready", ACK_TIMEOUT, || {
            let pod = cluster.namespace.get("pod", &load.name);
            pod.is_some_and(|pod| is_condition_true(&pod, "Ready"))
        });
        load.wait_for_acks(rate);
        load
    }

    /// Sends a command to the load; `None` if there is no report.
    fn request(&self, command: &str) -> Option<Report> {
        let output = self
            .cluster
            .namespace
            .exec(&self.name, &["/chronik-load", command]);
        if !output.success {
            let log = self
                .cluster
                .namespace
                .try_kubectl(&["logs", &self.name], "");
            eprintln!("the load did not respond: {}{}", output.stderr, log.stdout);
            return None;
        }
        serde_json::from_str(&output.stdout).ok()
    }

    /// The progress so far. Asserts that no error has occurred.
    fn progress(&self) -> Report {
        let report = wait_for("a report of the load", ACK_TIMEOUT, || {
            self.request("progress")
        });
        assert!(report.is_clean(), "{report:?}");
        report
    }

    /// Waits until this many more records are acknowledged, and asserts that no error has occurred.
    pub fn wait_for_acks(&self, count: u64) {
        let goal = self.progress().acked + count;
        wait_until("acknowledged records", ACK_TIMEOUT, || {
            self.progress().acked >= goal
        });
    }

    /// Stops the load, and asserts that no write failed and that the topic has every acknowledged
    /// record once.
    pub fn stop_and_verify(self) {
        let report = self.request("stop").expect("the load ends with a report");
        println!("{}: {report:?}", self.name);
        assert!(report.is_clean(), "{report:?}");
        assert!(
            report.acked > 0 && report.read > 0 && report.lost == Some(0),
            "{report:?}"
        );
        self.cluster
            .namespace
            .kubectl(&["delete", "pod", &self.name, "--wait=false"]);
    }
}

/// Loads on topics with one, two and three replicas. With one, which is Kafka's default, a producer
/// has to wait while the node restarts.
#[derive(Debug)]
pub struct LoadPods<'a>([LoadPod<'a>; 3]);

impl<'a> LoadPods<'a> {
    pub fn start(cluster: &'a Cluster) -> Self {
        let loads = [1, 2, 3].map(|factor| LoadPod::start(cluster, factor));
        cluster.wait_until_settled();
        Self(loads)
    }

    /// Waits for acknowledged records of the topic with three replicas, which must never be
    /// interrupted for long.
    pub fn wait_for_acks(&self, count: u64) {
        self.0[2].wait_for_acks(count);
    }

    pub fn stop_and_verify(self) {
        self.0.into_iter().for_each(LoadPod::stop_and_verify);
    }
}
