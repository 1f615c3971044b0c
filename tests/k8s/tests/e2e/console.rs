//! The web console, through `kubectl chronik console`.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use chronik_k8s_tests::cluster::{CHANGE_TIMEOUT, cluster_spec};
use chronik_k8s_tests::tool::{plugin, run};
use chronik_k8s_tests::{Cluster, Operator, wait_until};
use serde_json::json;

/// The plugin and its kubectl, which are a process group of their own.
struct PortForward(Child);

impl Drop for PortForward {
    fn drop(&mut self) {
        let group = format!("-{}", self.0.id());
        run("sh", &["-c", "kill -TERM \"$0\"", &group], "");
        self.0.wait().expect("it was started");
    }
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn the_console_stays_reachable_through_the_plugin_while_its_pod_is_replaced() {
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let mut spec = cluster_spec(1);
    spec["config"] = json!({});
    spec["console"] = json!({ "listener": "kafka" });
    let cluster = Cluster::start(&namespace, "console", &spec);
    cluster.chronik(&["topic", "create", "orders"]);

    let mut command = Command::new(plugin());
    command.args([
        "--namespace",
        namespace.name(),
        "console",
        "console",
        "--port",
        "0",
    ]);
    let child = command.stdout(Stdio::piped()).process_group(0).spawn();
    let mut forward = PortForward(child.expect("the plugin starts"));
    let mut lines = BufReader::new(forward.0.stdout.take().expect("it is piped")).lines();
    let url = lines.next().expect("a URL").expect("text");
    let topics = format!("{url}/api/v1/topics");
    let lists_the_topic = || {
        let page = run(
            "curl",
            &["--silent", "--max-time", "10", "--noproxy", "*", &topics],
            "",
        );
        page.stdout.contains("\"orders\"")
    };
    assert!(lists_the_topic());

    let pods = cluster.pod_uids();
    spec["console"]["url"] = json!("https://kafka.example.com");
    cluster.apply_and_wait(&spec);
    cluster.assert_all_pods_replaced(&pods);
    assert!(namespace.get("service", "console-console").is_some());
    wait_until("the console answers again", CHANGE_TIMEOUT, lists_the_topic);
    cluster.delete();
}
