//! Runs a client command in a pod of its own.

use std::time::Duration;

use serde_json::{Value, json};

use crate::kube::{Namespace, wait_for};
use crate::operator::image;
use crate::port_probe::ProbeResult;

/// How long a command may take, including the start of its pod.
const COMMAND_TIMEOUT: Duration = Duration::from_mins(1);

/// A pod that runs one command.
#[derive(Debug)]
pub struct ClientPod<'a> {
    pub namespace: &'a Namespace,
    /// The name of the pod.
    pub name: &'a str,
    /// A Secret with TLS credentials, mounted at `/tls`.
    pub tls_secret: Option<&'a str>,
}

impl ClientPod<'_> {
    /// Runs `chronik` with these arguments, asserts that it succeeds, and returns its output.
    pub fn run_chronik(&self, arguments: &[&str]) -> String {
        self.run("chronik", arguments, &json!([]))
    }

    /// Runs `tests/java/BoundApplication.java` with the Secret, and returns its output. `host_aliases` are
    /// those of the pod.
    pub fn run_java_application(&self, topic: &str, host_aliases: &Value) -> String {
        self.run("chronik-clients", &["/tls", topic], host_aliases)
    }

    /// Runs `chronik-load probe-ports` with these arguments and the credentials of the Secret.
    pub fn probe_ports(&self, arguments: &[&str]) -> ProbeResult {
        let mut command = [&["probe-ports"], arguments].concat();
        if self.tls_secret.is_some() {
            command.extend(["--tls-dir", "/tls"]);
        }
        let output = self.run("chronik-load", &command, &json!([]));
        serde_json::from_str(&output).unwrap_or_else(|why| panic!("{}: {why}: {output}", self.name))
    }

    /// Runs a program in the image of the same name.
    fn run(&self, program: &str, arguments: &[&str], host_aliases: &Value) -> String {
        self.namespace
            .try_kubectl(&["delete", "pod", self.name, "--ignore-not-found"], "");
        self.create(program, arguments, host_aliases);
        let phase = wait_for(
            &format!("the end of pod {}", self.name),
            COMMAND_TIMEOUT,
            || {
                let pod = self.namespace.get("pod", self.name)?;
                let phase = pod["status"]["phase"].as_str()?.to_owned();
                ["Succeeded", "Failed"]
                    .contains(&phase.as_str())
                    .then_some(phase)
            },
        );
        let output = self.namespace.kubectl(&["logs", self.name]);
        self.namespace
            .kubectl(&["delete", "pod", self.name, "--wait=false"]);
        assert_eq!(phase, "Succeeded", "{program} {arguments:?}: {output}");
        output
    }

    fn create(&self, program: &str, arguments: &[&str], host_aliases: &Value) {
        let (mut volumes, mut mounts) = (json!([]), json!([]));
        if let Some(secret) = self.tls_secret {
            volumes = json!([{ "name": "tls", "secret": { "secretName": secret } }]);
            mounts = json!([{ "name": "tls", "mountPath": "/tls", "readOnly": true }]);
        }
        let pod = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": { "name": self.name },
            "spec": {
                "restartPolicy": "Never",
                "hostAliases": host_aliases,
                "enableServiceLinks": false,
                "automountServiceAccountToken": false,
                "securityContext": {
                    "runAsNonRoot": true, "runAsUser": 65532, "fsGroup": 65532, "seccompProfile": { "type": "RuntimeDefault" },
                },
                "containers": [{
                    "name": "client",
                    "image": image(program),
                    "args": arguments,
                    "volumeMounts": mounts,
                    "securityContext": {
                        "allowPrivilegeEscalation": false,
                        "readOnlyRootFilesystem": true,
                        "capabilities": { "drop": ["ALL"] },
                    },
                }],
                "volumes": volumes,
            },
        });
        self.namespace.apply(&pod.to_string());
    }
}
