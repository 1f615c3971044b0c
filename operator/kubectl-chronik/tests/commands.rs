//! Runs the plugin with a stand-in for kubectl, which prints prepared objects and records its
//! arguments.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Output};

use serde_json::{Value, json};
use tempfile::TempDir;

const KUBECTL: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
echo "$*" >> calls
case "$*" in
    "get pods --all-namespaces"*) exec cat operators.json ;;
esac
case "$1 $2" in
    "get chronikusers.chronik.io" | "get chroniktopics.chronik.io" | "get chronikmirrors.chronik.io") cat entities.json ;;
    "logs "*) echo "the log of $2" ;;
    "get chronikclusters.chronik.io") cat cluster.json ;;
    "get pods") cat pods.json ;;
    "port-forward "*)
        echo "Forwarding from 127.0.0.1:40000 -> 9591"
        mv next-pods.json pods.json || echo '{}' > pods.json ;;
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

    /// Replaces the list of objects in a file of the stand-in.
    fn set_items(&self, file: &str, items: Value) {
        let list = json!({ "items": items }).to_string();
        fs::write(self.path(file), list).expect("the folder is writable");
    }

    fn status(&self) -> String {
        String::from_utf8(self.chronik(&["status", "events"]).stdout).expect("text")
    }

    /// The files in a new bundle.
    fn bundle(&self) -> BTreeMap<String, String> {
        let output = self.chronik(&["bundle", "events", "-o", "bundle"]);
        assert!(output.status.success(), "{output:?}");
        let file = fs::File::open(self.path("bundle")).expect("it was written");
        let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(file));
        let mut files = BTreeMap::new();
        for entry in archive.entries().expect("an archive") {
            let (mut entry, mut text) = (entry.expect("an entry"), String::new());
            entry.read_to_string(&mut text).expect("text");
            let path = entry.path().expect("a path").display().to_string();
            files.insert(path.replace("events-bundle/", ""), text);
        }
        files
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
fn backups_are_taken_listed_and_verified_in_a_ready_pod() {
    let kubectl = Kubectl::new(
        &cluster(),
        &[("events-main-0", false), ("events-main-1", true)],
    );
    for (options, command) in [
        (&[][..], "backup now"),
        (
            &["--list", "--", "--output", "json"],
            "backup list --output json",
        ),
        (&["--verify", "--", "1-42"], "backup verify 1-42"),
        (&["--status"], "cluster status"),
    ] {
        let output = kubectl.chronik(&[&["backup", "events"], options].concat());
        assert!(output.status.success(), "{output:?}");
        let calls = fs::read_to_string(kubectl.path("calls")).expect("the calls");
        let expected = format!("exec events-main-1 -c chronik -- /chronik {command}");
        assert_eq!(calls.lines().last(), Some(expected.as_str()));
    }
    let both = kubectl.chronik(&["backup", "events", "--list", "--verify"]);
    assert!(!both.status.success());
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

#[test]
fn the_status_has_all_listeners_and_offline_partitions_in_straight_columns() {
    let mut cluster = cluster();
    let status = &mut cluster["status"];
    status["bootstrapServers"] = json!("a:1");
    status["listeners"] = json!([{ "name": "kafka", "bootstrapServers": "a:1" }, { "name": "np" }]);
    status["offlinePartitions"] = json!(["orders:1", "orders:7"]);
    status["operation"] =
        json!({ "kind": "Roll", "step": "Waiting", "cause": "spec.image changed" });
    status["rebalance"] = json!({ "state": "Running", "progress": "1/4", "bytesLeft": 3 << 20 });
    status["conditions"] = json!([
        { "type": "Ready", "status": "False", "reason": "NodesDown", "message": "No." },
        { "type": "ListenersReady", "status": "True", "message": "Yes." },
    ]);
    let expected = "\
default/events  1/3 ready  version -
  bootstrap       a:1
  listener kafka  a:1
  listener np     no address yet
  cluster id      -
  metadata        leader -, term -, voters
  operation       Roll: Waiting
  cause           spec.image changed
  offline         orders:1, orders:7
  rebalance       1/4 moves, 3 MiB left to copy
  Ready           False    No. (NodesDown)
  ListenersReady  True     Yes.

NODE  POD            READY  VOTER  VERSION  LEADERS  OUT OF SYNC
0     events-main-0  true   -      -        -        -
";
    assert_eq!(
        Kubectl::new(&cluster, &[("events-main-0", true)]).status(),
        expected
    );
}

#[test]
fn a_pod_that_has_just_restarted_has_its_id_and_raises_no_doubt_about_the_operator() {
    let mut cluster = cluster();
    cluster["spec"]["pools"][0]["firstNodeId"] = json!(10);
    let kubectl = Kubectl::new(&cluster, &[]);
    let status_with_pod_of = |created: jiff::Timestamp| {
        let labels = json!({ "chronik.io/pool": "main" });
        let metadata = json!({ "name": "events-main-2", "labels": labels, "creationTimestamp": created.to_string() });
        kubectl.set_items("pods.json", json!([{ "metadata": metadata }]));
        kubectl.status()
    };
    // The clock of the API server is ahead, so the test may take its time.
    let text = status_with_pod_of(jiff::Timestamp::now() + jiff::SignedDuration::from_hours(1));
    assert!(
        text.contains("\n12    events-main-2") && !text.contains("Is it running?"),
        "{text}"
    );
    assert!(status_with_pod_of(jiff::Timestamp::UNIX_EPOCH).contains("Is it running?"));
}

#[test]
fn a_bundle_has_the_log_of_the_operator_and_the_users_and_topics_of_its_cluster() {
    let kubectl = Kubectl::new(&cluster(), &[("events-main-0", true)]);
    let entity = |cluster: &str| json!({ "spec": { "cluster": cluster } });
    kubectl.set_items("entities.json", json!([entity("events"), entity("other")]));
    kubectl.set_items(
        "operators.json",
        json!([{ "metadata": { "name": "op", "namespace": "system" } }]),
    );
    let files = kubectl.bundle();
    assert_eq!(files["operator/op.log"], "the log of op\n");
    for name in ["users.json", "topics.json", "mirrors.json"] {
        let resources: Value = serde_json::from_str(&files[name]).expect("JSON");
        assert_eq!(resources, json!([entity("events")]));
    }
    assert!(!files.contains_key("missing.txt"));

    kubectl.set_items("operators.json", json!([]));
    assert!(kubectl.bundle()["missing.txt"].contains("--operator-namespace"));
}

#[test]
fn topics_groups_and_rebalances_use_the_admin_port_of_a_ready_pod() {
    let kubectl = Kubectl::new(
        &cluster(),
        &[("events-main-0", false), ("events-main-1", true)],
    );
    for (command, expected) in [
        ("topics events", "topic list --output table --admin"),
        (
            "topics events orders -o json",
            "topic describe --output json --admin -- orders",
        ),
        ("groups events", "group list --lag --output table --admin"),
        (
            "groups events -- -g",
            "group describe --output table --admin -- -g",
        ),
        ("mirrors events", "mirror list --output table"),
        (
            "mirrors events old -o json",
            "mirror describe --output json -- old",
        ),
        ("rebalance events --dry-run", "cluster rebalance --dry-run"),
        (
            "rebalance events -- --max-moves 2",
            "cluster rebalance --max-moves 2",
        ),
    ] {
        let output = kubectl.chronik(&command.split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{output:?}");
        let calls = fs::read_to_string(kubectl.path("calls")).expect("the calls");
        let expected = format!("exec events-main-1 -c chronik -- /chronik {expected}");
        assert_eq!(calls.lines().last(), Some(expected.as_str()));
    }
}

#[test]
fn the_console_moves_to_another_pod_on_the_same_port() {
    let mut resource = cluster();
    let kubectl = Kubectl::new(&resource, &[]);
    let refusal = kubectl.chronik(&["console", "events"]).stderr;
    assert!(String::from_utf8_lossy(&refusal).contains("kubectl patch chronikcluster events"));

    resource["spec"]["console"] = json!({ "listener": "kafka" });
    let kubectl = Kubectl::new(&resource, &[]);
    let pod = |name: &str, variable: &str| {
        json!({
            "metadata": { "name": name },
            "spec": { "containers": [{ "env": [{ "name": variable }] }] },
            "status": { "conditions": [{ "type": "Ready", "status": "True" }] },
        })
    };
    let [first, second] =
        ["events-main-1", "events-main-2"].map(|it| pod(it, "CHRONIK_CONSOLE_ADDR"));
    let outdated = pod("events-main-0", "POD_NAME");
    kubectl.set_items("pods.json", json!([outdated, first, second]));
    kubectl.set_items("next-pods.json", json!([outdated, second]));
    let output = kubectl.chronik(&["console", "events", "--port", "0"]);
    assert_eq!(output.stdout, b"http://localhost:40000\n");
    assert!(String::from_utf8_lossy(&output.stderr).contains("has no pods"));
    let calls = fs::read_to_string(kubectl.path("calls")).expect("the calls");
    let forwards = calls.lines();
    let forwards = forwards.filter_map(|it| it.strip_prefix("port-forward --address 127.0.0.1 "));
    assert_eq!(
        forwards.collect::<Vec<_>>(),
        ["events-main-1 0:9591", "events-main-2 40000:9591"]
    );
}
