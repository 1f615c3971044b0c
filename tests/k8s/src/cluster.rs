//! A `ChronikCluster` under test.

use std::time::Duration;

use serde_json::{Value, json};

use crate::kube::{Namespace, is_condition_true, wait_for, wait_until};
use crate::tool::run;

/// How long a change may take that moves or restarts every node.
pub const CHANGE_TIMEOUT: Duration = Duration::from_mins(4);

/// A cluster. When it is dropped, it is deleted with its volumes, unless the test has failed.
#[derive(Debug)]
pub struct Cluster {
    pub namespace: Namespace,
    pub name: String,
}

/// The spec of a small cluster with one pool of nodes.
pub fn cluster_spec(nodes: i32) -> Value {
    json!({
        "pools": [{ "name": "main", "replicas": nodes, "firstNodeId": 0, "storage": { "size": "1Gi" } }],
        "metadataVoters": if nodes < 3 { 1 } else { 3 },
        "config": { "offsets.topic.num.partitions": "4" },
        "deletionPolicy": "Delete",
    })
}

impl Cluster {
    /// Creates a cluster and waits until it is settled.
    pub fn start(namespace: &Namespace, name: &str, spec: &Value) -> Self {
        let cluster = Self {
            namespace: namespace.clone(),
            name: name.to_owned(),
        };
        cluster.apply(spec);
        cluster.wait_until_settled();
        cluster
    }

    /// Applies a spec without waiting for its effect.
    pub fn apply(&self, spec: &Value) {
        let object = json!({
            "apiVersion": "chronik.io/v1alpha1",
            "kind": "ChronikCluster",
            "metadata": { "name": self.name },
            "spec": spec,
        });
        self.namespace.apply(&object.to_string());
    }

    /// Applies a spec and waits until the cluster is settled. Returns the resource.
    pub fn apply_and_wait(&self, spec: &Value) -> Value {
        self.apply(spec);
        self.wait_until_settled()
    }

    /// The `ChronikCluster` resource; `null` if it does not exist.
    pub fn resource(&self) -> Value {
        self.namespace
            .get("chronikcluster", &self.name)
            .unwrap_or_default()
    }

    /// Whether the cluster is as the newest spec says, and the operator has nothing left to do.
    pub fn is_settled(resource: &Value) -> bool {
        // These reasons of `DataSafe` mean that all replicas are in sync. Many tests have a topic with one.
        let is_in_sync = |it: &Value| {
            let reasons = ["InSync", "SingleReplica", "SingleNode"];
            it["type"] == "DataSafe" && reasons.iter().any(|reason| it["reason"] == *reason)
        };
        let conditions = resource["status"]["conditions"].as_array();
        resource["status"]["observedGeneration"] == resource["metadata"]["generation"]
            && is_condition_true(resource, "Ready")
            && !is_condition_true(resource, "Reconciling")
            && conditions.is_some_and(|all| all.iter().any(is_in_sync))
            && resource["status"]["operation"].is_null()
    }

    /// Waits until the cluster [is settled](Self::is_settled), and returns its resource.
    pub fn wait_until_settled(&self) -> Value {
        self.wait_for_resource("a settled cluster", CHANGE_TIMEOUT, Self::is_settled)
    }

    /// Waits until the resource meets the condition, and returns it. Prints its status if that
    /// takes too long.
    pub fn wait_for_resource(
        &self,
        what: &str,
        timeout: Duration,
        mut condition: impl FnMut(&Value) -> bool,
    ) -> Value {
        let mut last = Value::Null;
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            wait_for(&format!("{what}: {}", self.name), timeout, || {
                last = self.resource();
                condition(&last).then(|| last.clone())
            })
        }));
        result.unwrap_or_else(|panic| {
            eprintln!("{}: {:#}", self.name, last["status"]);
            std::panic::resume_unwind(panic)
        })
    }

    /// The labels that all objects of the cluster have.
    pub fn selector(&self) -> String {
        format!(
            "app.kubernetes.io/name=chronik,app.kubernetes.io/instance={}",
            self.name
        )
    }

    pub fn pods(&self) -> Vec<Value> {
        self.namespace.list("pods", &self.selector())
    }

    /// The name of a pod. In these clusters its ordinal is also the node id.
    pub fn pod(&self, ordinal: usize) -> String {
        format!("{}-main-{ordinal}", self.name)
    }

    /// The names and UIDs of the pods, sorted by name. A pod that was replaced has a new UID.
    pub fn pod_uids(&self) -> Vec<(String, String)> {
        let field = |pod: &Value, name: &str| {
            let value = pod["metadata"][name].as_str();
            value.unwrap_or_default().to_owned()
        };
        let mut uids: Vec<_> = self
            .pods()
            .iter()
            .map(|pod| (field(pod, "name"), field(pod, "uid")))
            .collect();
        uids.sort();
        uids
    }

    /// Asserts that each pod was replaced since `before`, a result of [`pod_uids`](Self::pod_uids).
    pub fn assert_all_pods_replaced(&self, before: &[(String, String)]) {
        let after = self.pod_uids();
        assert!(
            before.iter().all(|pod| !after.contains(pod)),
            "a pod was not replaced: before {before:?}, after {after:?}"
        );
    }

    /// The names of the volume claims.
    pub fn volume_claims(&self) -> Vec<String> {
        let claims = self
            .namespace
            .list("persistentvolumeclaims", &self.selector());
        claims
            .iter()
            .filter_map(|claim| claim["metadata"]["name"].as_str().map(str::to_owned))
            .collect()
    }

    /// The bootstrap address for clients inside Kubernetes.
    pub fn bootstrap(&self) -> String {
        format!("{}-bootstrap.{}.svc:9092", self.name, self.namespace.name())
    }

    /// Runs `chronik` in the pod of node 0, and returns its output.
    pub fn chronik(&self, arguments: &[&str]) -> String {
        let pod = self.pod(0);
        let exec = ["exec", &pod, "-c", "chronik", "--", "/chronik"];
        self.namespace.kubectl(&[&exec[..], arguments].concat())
    }

    /// Runs `chronik … --output json` in the pod of node 0.
    pub fn chronik_json(&self, arguments: &[&str]) -> Value {
        let output = self.chronik(&[arguments, &["--output", "json"]].concat());
        serde_json::from_str(&output).unwrap_or_else(|why| panic!("{why}: {output}"))
    }

    /// Runs `kubectl chronik COMMAND CLUSTER ARGUMENTS…` of this build, and returns its output.
    pub fn plugin(&self, arguments: &[&str]) -> String {
        let cluster = [
            "--namespace",
            self.namespace.name(),
            arguments[0],
            &self.name,
        ];
        run(
            &crate::tool::plugin(),
            &[&cluster[..], &arguments[1..]].concat(),
            "",
        )
        .expect("kubectl chronik")
    }

    /// The messages of the events about the resource.
    pub fn events(&self) -> Vec<String> {
        let uid = self.resource()["metadata"]["uid"].take();
        let selector = format!("involvedObject.uid={}", uid.as_str().expect("it exists"));
        let messages = r#"jsonpath={range .items[*]}{.message}{"\n"}{end}"#;
        let get = [
            "get",
            "events",
            "--field-selector",
            &selector,
            "-o",
            messages,
        ];
        self.namespace
            .kubectl(&get)
            .lines()
            .map(str::to_owned)
            .collect()
    }

    /// Asserts that each partition of a topic is led by its preferred leader.
    pub fn assert_preferred_leaders(&self, topic: &str) {
        let topic = self.chronik_json(&["topic", "describe", topic]);
        for partition in topic["partitions"].as_array().expect("a list") {
            assert_eq!(partition["leader"], partition["replicas"][0], "{topic}");
        }
    }

    /// Deletes the cluster and waits until its pods are gone. Its deletion policy decides what
    /// happens to its volumes.
    pub fn delete(&self) {
        let delete = ["delete", "chronikcluster", &self.name];
        let options = ["--ignore-not-found", "--timeout", "60s"];
        self.namespace.kubectl(&[delete, options].concat());
        wait_until("the end of the cluster's pods", CHANGE_TIMEOUT, || {
            self.pods().is_empty()
        });
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "cluster {} in {} is not deleted, because the test has failed",
                self.name,
                self.namespace.name()
            );
            return;
        }
        self.delete();
        let claims = self.volume_claims();
        if !claims.is_empty() {
            let names: Vec<&str> = claims.iter().map(String::as_str).collect();
            let delete = ["delete", "persistentvolumeclaims", "--wait=false"];
            self.namespace
                .try_kubectl(&[&delete[..], &names].concat(), "");
        }
        let retained = format!(
            "chronik.io/namespace={},chronik.io/cluster={}",
            self.namespace.name(),
            self.name
        );
        for volume in self.namespace.list("persistentvolumes", &retained) {
            let name = volume["metadata"]["name"].as_str().expect("a name");
            // Without the labels, a later cluster of this name does not find it while it is being deleted.
            let patch = json!({
                "metadata": { "labels": { "chronik.io/cluster": null } },
                "spec": { "persistentVolumeReclaimPolicy": "Delete" },
            });
            self.namespace
                .kubectl(&["patch", "persistentvolume", name, "-p", &patch.to_string()]);
        }
    }
}
