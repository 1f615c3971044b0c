//! Two of three voters are lost, and the steps of the manual bring the cluster back.

use std::collections::BTreeSet;
use std::ops::Range;

use chronik_k8s_tests::cluster::{CHANGE_TIMEOUT, cluster_spec};
use chronik_k8s_tests::kube::is_condition_true;
use chronik_k8s_tests::operator::image;
use chronik_k8s_tests::{Cluster, Operator, wait_for, wait_until};

const MANUAL: &str = include_str!("../../../../docs/kubernetes/volumes.md");
const RECOVERY_POD: &str = "recover-quorum";
/// The nodes that the manual's pod and its annotation name.
const SURVIVOR: usize = 2;
const OLD_VOTER: usize = 1;

/// The manual's section with the steps.
fn steps() -> &'static str {
    let mut sections = MANUAL.split("\n## ");
    sections
        .find(|it| it.starts_with("Losing most voters"))
        .expect("the manual has the section")
}

/// Runs the command of the manual that has this text.
fn run_command(cluster: &Cluster, text: &str) {
    let mut commands = steps()
        .lines()
        .filter_map(|it| it.trim().strip_prefix("$ kubectl "));
    let command = commands
        .find(|it| it.contains(text))
        .expect("the manual has the command");
    let command = command.replace("NAME", &cluster.name).replace('\'', "");
    cluster
        .namespace
        .kubectl(&command.split(' ').collect::<Vec<_>>());
}

/// Runs the pod of the manual with this flag, and returns its log.
fn run_recovery_pod(cluster: &Cluster, flag: &str) -> String {
    let blocks = steps().split("```yaml\n").skip(1);
    let mut blocks = blocks.filter_map(|it| it.split("```").next());
    let pod = blocks.find(|it| it.contains(RECOVERY_POD));
    let pod = (pod.expect("the manual has the pod"))
        .replace("NAME", &cluster.name)
        .replace("IMAGE", &image("chronik"))
        .replace("--dry-run", flag);
    let namespace = &cluster.namespace;
    namespace.apply(&pod);
    let has_succeeded = wait_for("the end of the command", CHANGE_TIMEOUT, || {
        let phase = namespace.get("pod", RECOVERY_POD)?["status"]["phase"].take();
        (phase == "Succeeded" || phase == "Failed").then(|| phase == "Succeeded")
    });
    let log = namespace.kubectl(&["logs", RECOVERY_POD]);
    assert!(has_succeeded, "{log}");
    namespace.kubectl(&["delete", "pod", RECOVERY_POD]);
    log
}

fn run_on_survivor(cluster: &Cluster, command: &str, input: &str) -> String {
    let exec = format!(
        "exec -i {} -c chronik -- /chronik {command}",
        cluster.pod(SURVIVOR)
    );
    let arguments: Vec<_> = exec.split(' ').collect();
    cluster
        .namespace
        .try_kubectl(&arguments, input)
        .expect(command)
}

fn records(keys: Range<u32>) -> BTreeSet<String> {
    keys.map(|key| format!("{key}:value\n")).collect()
}

fn produce(cluster: &Cluster, keys: Range<u32>) {
    let input = String::from_iter(records(keys));
    run_on_survivor(cluster, "produce t --key-separator :", &input);
}

/// The records that the group has not read yet.
fn consume(cluster: &Cluster, group: &str) -> BTreeSet<String> {
    let command =
        format!("consume t --group {group} --format %k:%v --from-beginning --exit-at-end");
    let read = run_on_survivor(cluster, &command, "");
    read.split_inclusive('\n').map(str::to_owned).collect()
}

fn wait_for_readiness(cluster: &Cluster, node: usize, is_ready: bool) {
    let name = cluster.pod(node);
    wait_until(
        &format!("Ready={is_ready} of {name}"),
        CHANGE_TIMEOUT,
        || {
            let pod = cluster.namespace.get("pod", &name);
            pod.is_some_and(|it| is_condition_true(&it, "Ready") == is_ready)
        },
    );
}

/// Node 0 loses its volume. [`OLD_VOTER`] only seems to: its broker can't start until its pod is replaced.
fn lose_two_voters(cluster: &Cluster) {
    let namespace = &cluster.namespace;
    let broken = format!("chronik={}-broken", image("chronik"));
    namespace.kubectl(&["set", "image", "pod", &cluster.pod(OLD_VOTER), &broken]);
    wait_for_readiness(cluster, OLD_VOTER, false);
    let pod = cluster.pod(0);
    namespace.kubectl(&["delete", &format!("pvc/data-{pod}"), &format!("pod/{pod}")]);
    wait_until("node 0 to run with an empty volume", CHANGE_TIMEOUT, || {
        let log = namespace.try_kubectl(&["logs", &pod, "-c", "chronik"], "");
        log.stdout.contains("waiting to become part of the cluster")
    });
    cluster.wait_for_resource("the reason NoLeader", CHANGE_TIMEOUT, |resource| {
        let mut conditions = resource["status"]["conditions"]
            .as_array()
            .into_iter()
            .flatten();
        conditions.any(|it| it["type"] == "Ready" && it["reason"] == "NoLeader")
    });
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn the_survivor_of_three_brings_the_cluster_back_with_all_its_records() {
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let cluster = Cluster::start(&namespace, "survivor", &cluster_spec(3));
    cluster.chronik(&["topic", "create", "t", "--partitions", "3"]);
    produce(&cluster, 0..50);
    assert_eq!(consume(&cluster, "g"), records(0..50));
    produce(&cluster, 50..100);
    lose_two_voters(&cluster);

    run_command(&cluster, r#""suspend":true"#);
    wait_until("the end of all pods", CHANGE_TIMEOUT, || {
        cluster.pods().is_empty()
    });
    let plan = run_recovery_pod(&cluster, "--dry-run");
    assert!(plan.contains("lost nodes:   0, 1"), "{plan}");
    let done = run_recovery_pod(&cluster, "--yes");
    assert!(done.contains("node 2 is the only voter"), "{done}");

    run_command(&cluster, r#""suspend":false"#);
    wait_for_readiness(&cluster, SURVIVOR, true);
    // The survivor alone is below the default minimum.
    cluster.chronik(&["topic", "config", "t", "--set", "min.insync.replicas=1"]);
    produce(&cluster, 100..150);
    assert_eq!(consume(&cluster, "g"), records(50..150));

    let old_voter = cluster.pod(OLD_VOTER);
    wait_until("the lost voter to stop", CHANGE_TIMEOUT, || {
        let log = namespace.try_kubectl(&["logs", &old_voter, "-c", "chronik"], "");
        log.stdout.contains("recovered without this node")
    });
    run_command(&cluster, "replace-volume");
    let resource = cluster.wait_until_settled();
    assert_eq!(resource["status"]["ready"], "3/3");

    let voters = cluster.chronik(&["cluster", "voters"]);
    let votes = |line: &&str| matches!(line.split_whitespace().nth(1), Some("leader" | "voter"));
    assert_eq!(voters.lines().filter(votes).count(), 3, "{voters}");
    let topic = cluster.chronik_json(&["topic", "describe", "t"]);
    for partition in topic["partitions"].as_array().expect("a list") {
        let in_sync = partition["isr"].as_array().map(Vec::len);
        assert_eq!(in_sync, Some(3), "{topic}");
    }
    assert_eq!(consume(&cluster, "new"), records(0..150));
}
