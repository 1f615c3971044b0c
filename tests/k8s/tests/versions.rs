//! Real API servers of the oldest and the newest supported Kubernetes accept the definitions, what the charts
//! render, and all samples. Their limits for the cost of validation rules differ. Needs no cluster.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use chronik_k8s_tests::tool::{ToolOutput, is_installed, path, run};
use chronik_k8s_tests::wait_until;
use chronik_tests::cluster::free_ports;
use chronik_tests::skip;
use serde::Deserialize;
use serde_json::{Value, json};
use tempfile::TempDir;

/// `.ci/install-tools` installs this version, and the newest one.
const OLDEST: &str = "1.31";
/// Generous, for busy machines.
const START_TIMEOUT: Duration = Duration::from_mins(3);
const TOKEN: &str = "test";
/// The groups of kinds that other projects define.
const FOREIGN_GROUPS: [&str; 2] = ["keda.sh/", "monitoring.coreos.com/"];

/// A process that is killed when it is dropped.
struct Server {
    child: Child,
    log: PathBuf,
}

impl Server {
    fn start(program: &Path, directory: &Path, arguments: &[String]) -> Self {
        let name = program.file_name().expect("a program has a name");
        let log = directory.join(name).with_extension("log");
        let mut command = Command::new(program);
        command.args(arguments).current_dir(directory);
        command.stderr(File::create(&log).expect("a log file"));
        let child = command.spawn().expect("the program starts");
        Self { child, log }
    }

    fn assert_running(&mut self) {
        if let Some(status) = self.child.try_wait().expect("it is our child") {
            let log = fs::read_to_string(&self.log).expect("the log exists");
            panic!("{}: {status}\n{log}", self.log.display());
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.child.kill().expect("it is our child");
        self.child.wait().expect("it is our child");
    }
}

/// An API server with its etcd, both on 127.0.0.1.
struct ApiServer {
    servers: [Server; 2],
    directory: TempDir,
}

impl ApiServer {
    /// Reports that the test is skipped if a program is missing.
    fn start(version: &str) -> Option<Self> {
        let home = std::env::home_dir().unwrap_or_default();
        let cache = std::env::var_os("XDG_CACHE_HOME").map_or(home.join(".cache"), PathBuf::from);
        let programs = cache.join(format!("chronik/kubernetes-{version}/bin"));
        let [etcd, api_server] = ["etcd", "kube-apiserver"].map(|it| programs.join(it));
        if !(etcd.is_file() && api_server.is_file()) {
            skip("kube-apiserver and etcd are not installed: run .ci/install-tools");
            return None;
        }
        if !(is_installed("kubectl") && is_installed("helm")) {
            skip("kubectl or helm is not installed");
            return None;
        }
        let directory = TempDir::new().expect("a directory");
        let ports = free_ports(3);
        let (clients, peers, port) = (ports[0], ports[1], ports[2]);
        write_credentials(directory.path(), port);
        let of_etcd = [
            format!("--listen-client-urls=http://127.0.0.1:{clients}"),
            format!("--advertise-client-urls=http://127.0.0.1:{clients}"),
            format!("--listen-peer-urls=http://127.0.0.1:{peers}"),
        ];
        let of_api_server = [
            &format!("--etcd-servers=http://127.0.0.1:{clients}"),
            &format!("--secure-port={port}"),
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            // A Service can't have a loopback address as its endpoint.
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.0.0.0/16",
            "--cert-dir=.",
            "--token-auth-file=tokens",
            "--service-account-issuer=test",
            "--service-account-key-file=accounts.pub",
            "--service-account-signing-key-file=accounts.key",
        ]
        .map(str::to_owned);
        let servers = [
            Server::start(&api_server, directory.path(), &of_api_server),
            Server::start(&etcd, directory.path(), &of_etcd),
        ];
        let mut this = Self { servers, directory };
        wait_until("the API server to be ready", START_TIMEOUT, || {
            this.servers.iter_mut().for_each(Server::assert_running);
            this.kubectl(&["get", "namespace", "default"], "").success
        });
        Some(this)
    }

    fn kubectl(&self, arguments: &[&str], input: &str) -> ToolOutput {
        let directory = self.directory.path().display();
        let kubeconfig = format!("--kubeconfig={directory}/kubeconfig");
        let cache = format!("--cache-dir={directory}/cache");
        let own = [kubeconfig.as_str(), cache.as_str()];
        run("kubectl", &[&own, arguments].concat(), input)
    }

    fn apply(&self, objects: &[Value], options: &[&str]) -> ToolOutput {
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": objects });
        let apply = ["apply", "--server-side", "--force-conflicts", "-f", "-"];
        self.kubectl(&[&apply, options].concat(), &list.to_string())
    }

    /// Asserts that the objects are accepted. They are not stored, because several have the same name.
    fn assert_accepts(&self, what: &str, manifests: &str) {
        let documents = serde_yaml::Deserializer::from_str(manifests);
        let objects = documents.map(|it| Value::deserialize(it).expect("YAML"));
        let is_known = |object: &Value| {
            let version = object["apiVersion"].as_str();
            version.is_some_and(|it| !FOREIGN_GROUPS.iter().any(|group| it.starts_with(group)))
        };
        let objects: Vec<Value> = objects.filter(is_known).collect();
        if !objects.is_empty() {
            let options = ["--dry-run=server", "--warnings-as-errors"];
            self.apply(&objects, &options).expect(what);
        }
    }
}

fn write_credentials(directory: &Path, port: u16) {
    let key = rcgen::KeyPair::generate().expect("a key");
    let server = format!("https://127.0.0.1:{port}");
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{ "name": "test", "cluster": { "server": server, "certificate-authority": "apiserver.crt" } }],
        "users": [{ "name": "test", "user": { "token": TOKEN } }],
        "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "test" } }],
    });
    for (name, content) in [
        ("accounts.key", key.serialize_pem()),
        ("accounts.pub", key.public_key_pem()),
        ("tokens", format!("{TOKEN},test,1,system:masters\n")),
        ("kubeconfig", kubeconfig.to_string()),
    ] {
        fs::write(directory.join(name), content).expect("the file can be written");
    }
}

fn read(file: &str) -> String {
    fs::read_to_string(path(file)).expect("the file exists")
}

/// The manifest that a text gives to kubectl in its first here-document.
fn here_document(file: &str) -> String {
    let text = read(file);
    let manifest = text.split("EOF\n").nth(1);
    manifest.expect("a here-document").to_owned()
}

fn assert_installs(server: &ApiServer) {
    let apply = ["apply", "--server-side", "-k", &path("deploy/operator")];
    server.kubectl(&apply, "").expect("deploy/operator");
    let wait = ["wait", "--for=condition=Established", "crd", "--all"];
    let wait = [&wait[..], &["--timeout=2m"]].concat();
    server.kubectl(&wait, "").expect("the definitions");
    // The values of the operator's chart name them.
    for namespace in ["orders", "shop"] {
        let create = ["create", "namespace", namespace];
        server.kubectl(&create, "").expect("a namespace");
    }
    for name in ["operator", "cluster"] {
        let chart = path(&format!("charts/chronik-{name}"));
        let values = format!(
            "--values={}",
            path(&format!("tests/k8s/tests/values/{name}.yaml"))
        );
        for options in [&["--include-crds"], &[values.as_str()]] {
            let template = ["template", "chronik", &chart, "--namespace=default"];
            let rendered = run("helm", &[&template[..], options].concat(), "");
            server.assert_accepts(&chart, &rendered.expect("helm template"));
        }
    }
    for sample in fs::read_dir(path("deploy/samples")).expect("a folder") {
        let file = sample.expect("a file").path();
        let text = fs::read_to_string(&file).expect("text");
        server.assert_accepts(&file.to_string_lossy(), &text);
    }
    for file in ["README.md", "charts/chronik-operator/templates/NOTES.txt"] {
        server.assert_accepts(file, &here_document(file));
    }
}

/// What a rule does depends on the version too, so those for impossible values run on both.
fn assert_refuses_impossible_values(server: &ApiServer) {
    let apply = |replicas: u8, size: &str, config: &Value| {
        let pool = json!({ "name": "main", "firstNodeId": 0, "storage": { "size": size } });
        let spec = json!({ "replicas": replicas, "pools": [pool], "config": config });
        let cluster = json!({
            "apiVersion": "chronik.io/v1alpha1", "kind": "ChronikCluster", "metadata": { "name": "c" }, "spec": spec,
        });
        server.apply(&[cluster], &[])
    };
    let assert_refusals = || {
        for (size, config, why) in [
            ("16Mi", json!({ "num.partitions": 1 }), "at least 256Mi"),
            (
                "1Gi",
                json!({ "default.replication.factor": 4 }),
                "more than the cluster has nodes",
            ),
            (
                "1Gi",
                json!({ "min.insync.replicas": "4" }),
                "more than the cluster has nodes",
            ),
            (
                "1Gi",
                json!({ "log.retention.ms": 7 }),
                "less than a second",
            ),
            (
                "1Gi",
                json!({ "log.retention.ms": "0" }),
                "less than a second",
            ),
        ] {
            let refused = apply(3, size, &config);
            assert!(
                !refused.success && refused.stderr.contains(why),
                "{size} {config}: {refused:?}"
            );
        }
    };
    assert_refusals();
    for retention in [
        json!(-1),
        json!("-1"),
        json!(1000),
        json!(6.048e10),
        json!("60480000000"),
    ] {
        let config = json!({ "min.insync.replicas": "3", "log.retention.ms": retention });
        apply(3, "256Mi", &config).expect("possible values");
    }
    assert_refusals();
    let config = json!({ "default.replication.factor": "5" });
    apply(5, "1Gi", &config).expect("as many replicas as nodes");
    apply(4, "1Gi", &config).expect("a value that stays keeps no cluster from changing");
}

fn assert_supported(version: &str) {
    if let Some(server) = ApiServer::start(version) {
        assert_installs(&server);
        assert_refuses_impossible_values(&server);
    }
}

#[test]
fn the_oldest_kubernetes_accepts_all_manifests() {
    for chart in ["operator", "cluster"] {
        let promise = format!("kubeVersion: \">={OLDEST}.0-0\"");
        assert!(read(&format!("charts/chronik-{chart}/Chart.yaml")).contains(&promise));
    }
    assert_supported(OLDEST);
}

#[test]
fn the_newest_kubernetes_accepts_all_manifests() {
    assert_supported("newest");
}
