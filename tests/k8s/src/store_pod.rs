//! An S3 server in a pod, SeaweedFS. `tests/k8s/store-image` builds its image.

use std::time::Duration;

use serde_json::{Value, json};

use crate::kube::{Namespace, wait_until};
use crate::operator::image;
use crate::tool::is_installed;

/// The name of the pod, of its Service and of its Secret.
const NAME: &str = "store";
const PORT: u16 = 8333;
const BUCKET: &str = "backups";
const START_TIMEOUT: Duration = Duration::from_mins(3);

pub const ACCESS_KEY: &str = "test";
pub const SECRET_KEY: &str = "test-secret";

/// A server with an empty bucket. It is deleted when it is dropped, unless the test has failed.
#[derive(Debug)]
pub struct StorePod {
    namespace: Namespace,
}

impl StorePod {
    /// Whether this machine has the program from which the image is built.
    pub fn is_available() -> bool {
        is_installed("weed")
    }

    pub fn start(namespace: &Namespace) -> Self {
        let store = Self {
            namespace: namespace.clone(),
        };
        store.delete();
        let identities = json!({ "identities": [{
            "name": "brokers", "actions": ["Read", "Write", "List"],
            "credentials": [{ "accessKey": ACCESS_KEY, "secretKey": SECRET_KEY }],
        }] });
        let metadata = json!({ "name": NAME, "labels": { "app": NAME } });
        let objects = json!({ "apiVersion": "v1", "kind": "List", "items": [
            { "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": { "s3.json": identities.to_string() } },
            { "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": { "selector": { "app": NAME }, "ports": [{ "port": PORT }] } },
            { "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": pod_spec() },
        ] });
        namespace.apply(&objects.to_string());
        let timeout = format!("--timeout={}s", START_TIMEOUT.as_secs());
        namespace.kubectl(&["wait", "--for=condition=Ready", "pod", NAME, &timeout]);
        wait_until("the bucket", START_TIMEOUT, || {
            store.shell(&format!("s3.bucket.create -name {BUCKET}"));
            store.shell("s3.bucket.list").contains(BUCKET)
        });
        store
    }

    /// The value of `spec.objectStorage` for a prefix, with the keys in this Secret.
    pub fn spec(&self, prefix: &str, secret: &str) -> Value {
        json!({
            "url": format!("s3://{BUCKET}/{prefix}"),
            "endpoint": format!("http://{NAME}.{}.svc:{PORT}", self.namespace.name()),
            "credentials": "Keys",
            "secretName": secret,
        })
    }

    fn shell(&self, command: &str) -> String {
        let shell = ["/weed", "shell", "-master=127.0.0.1:9333"];
        let exec = [&["exec", "--stdin", NAME, "--"][..], &shell].concat();
        let output = self.namespace.try_kubectl(&exec, &format!("{command}\n"));
        output.stdout
    }

    fn delete(&self) {
        let delete = ["delete", "pod,service,secret", NAME, "--ignore-not-found"];
        self.namespace.kubectl(&delete);
    }
}

/// Only the S3 port is open to other pods.
fn pod_spec() -> Value {
    json!({
        "enableServiceLinks": false,
        "automountServiceAccountToken": false,
        "terminationGracePeriodSeconds": 1,
        "securityContext": {
            "runAsNonRoot": true, "runAsUser": 65532, "fsGroup": 65532, "seccompProfile": { "type": "RuntimeDefault" },
        },
        "containers": [{
            "name": NAME,
            "image": image("chronik-store"),
            "args": [
                "server", "-dir=/tmp", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
                "-master.volumeSizeLimitMB=64", "-volume.max=100", "-volume.preStopSeconds=0",
                "-s3", "-s3.ip.bind=0.0.0.0", format!("-s3.port={PORT}"), "-s3.port.iceberg=0", "-s3.config=/config/s3.json",
            ],
            "readinessProbe": { "tcpSocket": { "port": PORT }, "periodSeconds": 1 },
            "volumeMounts": [{ "name": "data", "mountPath": "/tmp" }, { "name": "config", "mountPath": "/config" }],
            "securityContext": {
                "allowPrivilegeEscalation": false,
                "readOnlyRootFilesystem": true,
                "capabilities": { "drop": ["ALL"] },
            },
        }],
        "volumes": [{ "name": "data", "emptyDir": {} }, { "name": "config", "secret": { "secretName": NAME } }],
    })
}

impl Drop for StorePod {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.delete();
        }
    }
}
