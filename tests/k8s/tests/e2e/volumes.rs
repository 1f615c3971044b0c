//! A running cluster gets a second volume for each node.

use std::collections::BTreeSet;
use std::time::Duration;

use chronik_k8s_tests::cluster::cluster_spec;
use chronik_k8s_tests::{Cluster, Operator, PodWatch, wait_until};
use serde_json::json;

const NODES: usize = 3;
const PARTITIONS: usize = 6;
const FIRST_DIRECTORY: &str = "/var/lib/chronik/data";
const SECOND_DIRECTORY: &str = "/var/lib/chronik-volumes/second";
/// How long a follower may take to write a segment.
const WRITE_TIMEOUT: Duration = Duration::from_mins(1);

/// Lines `KEY:VALUE`, with enough keys to reach every partition.
fn records(topic: &str) -> BTreeSet<String> {
    (0..100).map(|key| format!("{key}:{topic}")).collect()
}

/// Creates a topic with a replica of each partition on each node, and writes its [`records`].
fn create_and_fill(cluster: &Cluster, topic: &str) {
    let partitions = PARTITIONS.to_string();
    let options = ["--partitions", &partitions, "--replication-factor", "3"];
    cluster.chronik(&[&["topic", "create", topic][..], &options].concat());
    let pod = cluster.pod(0);
    let exec = ["exec", "-i", &pod, "-c", "chronik", "--", "/chronik"];
    let produce = ["produce", topic, "--key-separator", ":"];
    let input: String = records(topic).into_iter().map(|it| it + "\n").collect();
    cluster
        .namespace
        .try_kubectl(&[&exec[..], &produce].concat(), &input)
        .expect("chronik produce");
}

fn read(cluster: &Cluster, topic: &str) -> BTreeSet<String> {
    let options = ["--from-beginning", "--exit-at-end", "--format", "%k:%v"];
    let output = cluster.chronik(&[&["consume", topic][..], &options].concat());
    output.lines().map(str::to_owned).collect()
}

/// Whether a data directory of a node has a partition of the topic. The image has no `ls`, so this asks
/// `chronik dump` for the first segments.
fn has_partition(cluster: &Cluster, node: usize, directory: &str, topic: &str) -> bool {
    let pod = cluster.pod(node);
    (0..PARTITIONS).any(|partition| {
        let segment = format!("{directory}/wal/{topic}/{partition}/{:020}.log", 0);
        let dump = [
            "exec", &pod, "-c", "chronik", "--", "/chronik", "dump", &segment,
        ];
        cluster.namespace.try_kubectl(&dump, "").success
    })
}

/// The roll begins with a pod that the StatefulSet controller does not create again, so this also tests the
/// pods that the operator creates.
#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn a_second_volume_gets_new_partitions_and_the_first_keeps_its_records() {
    let operator = Operator::install();
    let mut spec = cluster_spec(3);
    let cluster = Cluster::start(&operator.cluster_namespace(), "two-volumes", &spec);
    let watch = PodWatch::start(&cluster, NODES);
    create_and_fill(&cluster, "old");
    let pods = cluster.pod_uids();

    spec["pools"][0]["storage"]["additionalVolumes"] = json!([{ "name": "second", "size": "1Gi" }]);
    cluster.apply_and_wait(&spec);
    cluster.assert_all_pods_replaced(&pods);
    watch.assert_one_down_at_a_time();
    assert_eq!(cluster.volume_claims().len(), 2 * NODES);

    create_and_fill(&cluster, "new");
    for node in 0..NODES {
        let what = format!("a partition on the second volume of node {node}");
        wait_until(&what, WRITE_TIMEOUT, || {
            has_partition(&cluster, node, SECOND_DIRECTORY, "new")
        });
        assert!(
            has_partition(&cluster, node, FIRST_DIRECTORY, "old"),
            "node {node}"
        );
    }
    for topic in ["old", "new"] {
        assert_eq!(read(&cluster, topic), records(topic));
    }
}
