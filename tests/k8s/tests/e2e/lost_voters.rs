//! Two of three voters are lost, and the steps of the manual bring the cluster back.

use std::collections::BTreeSet;

use chronik_k8s_tests::cluster::{CHANGE_TIMEOUT, cluster_spec};
use chronik_k8s_tests::{Cluster, Operator, wait_for, wait_until};

const MANUAL: &str = include_str!("../../../../docs/kubernetes/volumes.md");
const RECOVERY_POD: &str = "recover-quorum";

fn set_suspended(cluster: &Cluster, is_suspended: bool) {
    let patch = format!(r#"{{"spec":{{"suspend":{is_suspended}}}}}"#);
    let command = ["patch", "chronikcluster", &cluster.name, "--type=merge"];
    cluster
        .namespace
        .kubectl(&[&command[..], &["-p", &patch]].concat());
}

/// Runs the pod of the manual with this flag, and returns its log.
fn run_recovery_pod(cluster: &Cluster, image: &str, flag: &str) -> String {
    let blocks = MANUAL.split("```yaml\n").skip(1);
    let mut blocks = blocks.filter_map(|it| it.split("```").next());
    let pod = blocks.find(|it| it.contains(RECOVERY_POD));
    let pod = (pod.expect("the manual has the pod"))
        .replace("NAME", &cluster.name)
        .replace("IMAGE", image)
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

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn the_survivor_of_three_brings_the_cluster_back_with_all_its_records() {
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let cluster = Cluster::start(&namespace, "survivor", &cluster_spec(3));
    cluster.chronik(&["topic", "create", "t", "--partitions", "3"]);
    let records: BTreeSet<_> = (0..100).map(|key| format!("{key}:value")).collect();
    let input: String = records.iter().flat_map(|it| [it.as_str(), "\n"]).collect();
    let exec = ["exec", "-i", &cluster.pod(0), "-c", "chronik", "--"];
    let produce = ["/chronik", "produce", "t", "--key-separator", ":"];
    namespace
        .try_kubectl(&[&exec[..], &produce].concat(), &input)
        .expect("chronik produce");
    let image = cluster.pods()[0]["spec"]["containers"][0]["image"].take();
    let image = image.as_str().expect("a container has an image");

    set_suspended(&cluster, true);
    wait_until("the end of all pods", CHANGE_TIMEOUT, || {
        cluster.pods().is_empty()
    });
    // The volume of node 0 is gone. That of node 1 is believed to be, and comes back.
    namespace.kubectl(&["delete", "pvc", &format!("data-{}", cluster.pod(0))]);
    let plan = run_recovery_pod(&cluster, image, "--dry-run");
    assert!(plan.contains("lost nodes:   0, 1"), "{plan}");
    let done = run_recovery_pod(&cluster, image, "--yes");
    assert!(done.contains("node 2 is the only voter"), "{done}");
    set_suspended(&cluster, false);

    let old_voter = cluster.pod(1);
    wait_until("the lost voter to stop", CHANGE_TIMEOUT, || {
        let log = namespace.try_kubectl(&["logs", &old_voter, "-c", "chronik"], "");
        log.stdout.contains("recovered without this node")
    });
    let mark = "chronik.io/replace-volume=true";
    namespace.kubectl(&["annotate", "pod", &old_voter, mark]);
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
    let consume = ["consume", "t", "--group", "g", "--format", "%k:%v"];
    let read = cluster.chronik(&[&consume[..], &["--from-beginning", "--exit-at-end"]].concat());
    assert_eq!(
        read.lines().map(str::to_owned).collect::<BTreeSet<_>>(),
        records
    );
}
