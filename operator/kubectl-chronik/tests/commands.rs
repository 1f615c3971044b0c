//! Runs the plugin with a stand-in for kubectl, which prints prepared objects and records its
//! arguments.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Output};

use serde_json::{Value, json};
use tempfile::TempDir;

const KUBECTL: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
echo "$*" >> calls
case "$1 $2" in
    "get chronikclusters.chronik.io") cat cluster.json ;;
    "get pods") cat pods.json ;;
    "annotate pods") cat annotated ;;
esac
"#;

struct Kubectl(TempDir);

impl Kubectl {
    /// `pods`: the name of each pod, and whether it is ready.
    fn new(cluster: &Value, pods: &[(&str, bool)]) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let pod = |(name, ready): &(&str, bool)| {
            let ready = if *ready { "True" } else { "False" };
            let conditions = [json!({ "type": "Ready", "status": ready })];
            json!({ "metadata": { "name": name }, "status": { "conditions": conditions } })
        };
        let pods: Vec<Value> = pods.iter().map(pod).collect();
        let write = |name: &str, text: String| {
            fs::write(folder.path().join(name), text).expect("the folder is writable");
        };
        write("cluster.json", cluster.to_string());
        write("pods.json", json!({ "items": pods }).to_string());
        write("annotated", "pod annotated\n".repeat(pods.len()));
        write("kubectl", KUBECTL.to_owned());
        let program = folder.path().join("kubectl");
        fs::set_permissions(program, fs::Permissions::from_mode(0o755)).expect("it is ours");
        Self(folder)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Runs `kubectl chronik` in the directory of the stand-in.
    fn chronik(&self, arguments: &[&str]) -> Output {
        let path = std::env::var("PATH").expect("a search path");
        Command::new(env!("CARGO_BIN_EXE_kubectl-chronik"))
            .args(arguments)
            .env("PATH", format!("{}:{path}", self.0.path().display()))
            .current_dir(self.0.path())
            .output()
            .expect("the plugin runs")
    }
}

fn cluster() -> Value {
    let node = |id: i32| json!({ "nodeId": id, "pod": format!("events-main-{id}"), "ready": true });
    json!({
        "metadata": { "name": "events", "namespace": "default", "generation": 1 },
        "spec": { "pools": [{ "name": "main", "replicas": 3 }] },
        "status": { "observedGeneration": 1, "ready": "3/3", "nodes": [node(0), node(1)] },
    })
}

/// Flux and `kubectl apply` undo changes of the resource.
#[test]
fn a_restart_changes_only_pods() {
    let kubectl = Kubectl::new(&cluster(), &[("events-main-0", true)]);
    assert!(kubectl.chronik(&["roll", "events"]).status.success());
    assert!(
        kubectl
            .chronik(&["roll", "events", "--pool", "main"])
            .status
            .success()
    );
    let unknown = kubectl.chronik(&["roll", "events", "--pool", "other"]);
    assert!(!unknown.status.success());
    let calls = fs::read_to_string(kubectl.path("calls")).expect("the calls");
    let changes: Vec<&str> = calls.lines().filter(|it| !it.starts_with("get ")).collect();
    let selector = "app.kubernetes.io/name=chronik,app.kubernetes.io/instance=events";
    let annotate =
        |selector: &str| format!("annotate pods -l {selector} --overwrite chronik.io/restart=true");
    assert_eq!(
        changes,
        [
            annotate(selector),
            annotate(&format!("{selector},chronik.io/pool=main"))
        ]
    );
}

#[test]
fn a_suspended_cluster_says_how_to_start_it() {
    let mut cluster = cluster();
    cluster["spec"] = json!({ "pools": [{ "name": "main" }], "replicas": 3, "suspend": true });
    cluster["status"]["nodes"] = json!([]);
    let kubectl = Kubectl::new(&cluster, &[]);
    let status = kubectl.chronik(&["status", "events"]);
    let text = String::from_utf8(status.stdout).expect("text");
    assert!(text.starts_with("default/events  0/3 ready"), "{text}");
    let nodes = kubectl.chronik(&["nodes", "events"]);
    let error = String::from_utf8(nodes.stderr).expect("text");
    assert!(
        !nodes.status.success() && error.contains("set spec.suspend to false"),
        "{error}"
    );
}

#[test]
fn a_restart_without_pods_fails() {
    let output = Kubectl::new(&cluster(), &[]).chronik(&["roll", "events"]);
    let error = String::from_utf8(output.stderr).expect("text");
    assert!(error.contains("no pods to restart"), "{error}");
    assert!(!output.status.success());
}

#[test]
fn bundles_are_written_as_often_as_wanted() {
    let kubectl = Kubectl::new(&cluster(), &[("events-main-0", true)]);
    let first = kubectl.path("events-bundle.tar.gz");
    assert!(kubectl.chronik(&["bundle", "events"]).status.success());
    let content = fs::read(&first).expect("the first bundle");
    for arguments in [
        ["bundle", "events"].as_slice(),
        &["bundle", "events", "-o", "named"],
    ] {
        for _ in 0..2 {
            let output = kubectl.chronik(arguments);
            assert!(output.status.success(), "{output:?}");
        }
    }
    assert_eq!(fs::read(&first).expect("it stays"), content);
    for name in ["events-bundle-2.tar.gz", "events-bundle-3.tar.gz", "named"] {
        assert!(kubectl.path(name).exists(), "{name}");
    }
}

#[test]
fn pods_are_shown_as_they_are_although_no_operator_runs() {
    let pods = [
        ("events-main-0", true),
        ("events-main-1", false),
        ("events-main-2", false),
    ];
    let kubectl = Kubectl::new(&cluster(), &pods);
    let output = kubectl.chronik(&["status", "events"]);
    let text = String::from_utf8(output.stdout).expect("text");
    let is_ready = |pod: &str| {
        let line = text.lines().find(|line| line.contains(pod));
        line.unwrap_or_else(|| panic!("{pod} is missing: {text}"))
            .contains(" true ")
    };
    assert_eq!(
        pods.map(|(pod, _)| is_ready(pod)),
        pods.map(|(_, ready)| ready)
    );
    assert!(text.starts_with("default/events  1/3 ready"), "{text}");
    assert!(text.contains("Is it running?"), "{text}");
}
