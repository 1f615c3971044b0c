//! Access to a namespace of the Kubernetes cluster, through kubectl.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::tool::{ToolOutput, run};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A wait with a longer timeout polls less often, because each `kubectl` takes CPU time from the cluster.
const LONG_TIMEOUT: Duration = Duration::from_mins(5);
const LONG_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Calls `poll` until it returns a value. Panics after the timeout; `what` names in the message
/// what did not come.
pub fn wait_for<T>(what: &str, timeout: Duration, mut poll: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + timeout;
    loop {
        if let Some(value) = poll() {
            return value;
        }
        assert!(
            Instant::now() < deadline,
            "timed out after {timeout:?} waiting for {what}"
        );
        std::thread::sleep(if timeout > LONG_TIMEOUT {
            LONG_POLL_INTERVAL
        } else {
            POLL_INTERVAL
        });
    }
}

/// Calls `condition` until it returns true. Panics after the timeout.
pub fn wait_until(what: &str, timeout: Duration, mut condition: impl FnMut() -> bool) {
    wait_for(what, timeout, || condition().then_some(()));
}

pub fn kubectl(arguments: &[&str], input: &str) -> ToolOutput {
    run("kubectl", arguments, input)
}

/// A namespace that the tests own.
#[derive(Debug, Clone)]
pub struct Namespace {
    name: String,
}

impl Namespace {
    /// Creates the namespace if it does not exist. Pods in it have to follow the restricted pod
    /// security standard.
    pub fn create(name: &str) -> Self {
        let object = json!({
            "apiVersion": "v1",
            "kind": "Namespace",
            "metadata": {
                "name": name,
                "labels": { "pod-security.kubernetes.io/enforce": "restricted" },
            },
        });
        kubectl(&["apply", "--server-side", "-f", "-"], &object.to_string())
            .expect("creating a namespace");
        Self {
            name: name.to_owned(),
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Runs kubectl in the namespace. It may fail.
    pub fn try_kubectl(&self, arguments: &[&str], input: &str) -> ToolOutput {
        kubectl(&[&["--namespace", &self.name], arguments].concat(), input)
    }

    /// Runs kubectl in the namespace, asserts that it succeeds, and returns its output.
    pub fn kubectl(&self, arguments: &[&str]) -> String {
        self.try_kubectl(arguments, "").expect(&arguments.join(" "))
    }

    /// Applies objects, given as JSON or YAML.
    pub fn apply(&self, objects: &str) {
        self.try_kubectl(&["apply", "-f", "-"], objects)
            .expect("kubectl apply");
    }

    /// An object; `None` if it does not exist.
    pub fn get(&self, kind: &str, name: &str) -> Option<Value> {
        let output = self.try_kubectl(&["get", kind, name, "-o", "json"], "");
        output
            .success
            .then(|| serde_json::from_str(&output.stdout).expect("kubectl writes JSON"))
    }

    /// The objects of a kind that have these labels.
    pub fn list(&self, kind: &str, selector: &str) -> Vec<Value> {
        let output = self.kubectl(&["get", kind, "-l", selector, "-o", "json"]);
        let mut list: Value = serde_json::from_str(&output).expect("kubectl writes JSON");
        list["items"].as_array_mut().map_or_default(std::mem::take)
    }

    /// Runs a command in a pod.
    pub fn exec(&self, pod: &str, command: &[&str]) -> ToolOutput {
        self.try_kubectl(&[&["exec", pod, "--"], command].concat(), "")
    }

    /// Deletes the namespace with all its objects. Returns how long that took.
    pub fn delete(self) -> Duration {
        let started = Instant::now();
        kubectl(
            &["delete", "namespace", &self.name, "--timeout", "120s"],
            "",
        )
        .expect("deleting a namespace");
        started.elapsed()
    }
}

/// Whether a condition of an object has the status `True`.
pub fn is_condition_true(object: &Value, condition_type: &str) -> bool {
    let mut conditions = object["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten();
    conditions.any(|it| it["type"] == condition_type && it["status"] == "True")
}
