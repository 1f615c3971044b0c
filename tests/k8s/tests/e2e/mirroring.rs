//! One `ChronikMirror` moves a cluster through a listener that requires TLS and SCRAM, with its ACLs and quotas.

use std::ops::Range;

use chronik_k8s_tests::cluster::{CHANGE_TIMEOUT, cluster_spec};
use chronik_k8s_tests::kube::is_condition_true;
use chronik_k8s_tests::tool::{ToolOutput, path};
use chronik_k8s_tests::{Cluster, Namespace, Operator, wait_for, wait_until};
use serde_json::{Value, json};

/// The names in the sample.
const SOURCE: &str = "old";
const DESTINATION: &str = "events";
const MIRROR: &str = "old";
const USER: &str = "mirror";

/// The test does everything on port 9092. On port 9093 clients log in, and need ACLs.
fn start(namespace: &Namespace, name: &str, nodes: i32) -> Cluster {
    let mut spec = cluster_spec(nodes);
    spec["listeners"] = json!([
        { "name": "kafka", "port": 9092 },
        { "name": "users", "port": 9093, "tls": true, "authentication": { "type": "ScramSha512" } },
    ]);
    spec["authorization"] = json!({ "superUsers": ["ANONYMOUS"] });
    spec["config"] = json!({
        "default.replication.factor": nodes,
        "offsets.topic.replication.factor": nodes,
        "offsets.topic.num.partitions": 4,
    });
    Cluster::start(namespace, name, &spec)
}

fn apply(cluster: &Cluster, kind: &str, name: &str, mut spec: Value) {
    spec["cluster"] = json!(cluster.name);
    let resource = json!({ "apiVersion": "chronik.io/v1alpha1", "kind": kind, "metadata": { "name": name }, "spec": spec });
    cluster.namespace.apply(&resource.to_string());
}

/// Waits until a resource's status is about its newest spec, and meets a condition. Returns the status.
fn wait_for_status(
    namespace: &Namespace,
    (kind, name): (&str, &str),
    what: &str,
    condition: impl Fn(&Value) -> bool,
) -> Value {
    let mut last = Value::Null;
    wait_for(&format!("{what}: {kind} {name}"), CHANGE_TIMEOUT, || {
        let mut resource = namespace.get(kind, name)?;
        let status = resource["status"].take();
        if status != last {
            eprintln!("{kind} {name}: {status}");
            last = status.clone();
        }
        let is_current = status["observedGeneration"] == resource["metadata"]["generation"];
        (is_current && condition(&status)).then_some(status)
    })
}

fn wait_for_reason(namespace: &Namespace, resource: (&str, &str), reason: &str) -> Value {
    wait_for_status(namespace, resource, reason, |status| {
        status["conditions"][0]["reason"] == reason
    })
}

/// Its characters need escapes both in JAAS and in a properties file.
fn put_password(namespace: &Namespace, version: u8) {
    let password = format!("{version} \\n \"ä\" = ${{x}};#'\\");
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": USER }, "stringData": { "password": password },
    });
    namespace.apply(&secret.to_string());
}

fn kafka(cluster: &Cluster, command: &[&str]) -> String {
    cluster.chronik(&[command, &["--bootstrap", &cluster.bootstrap()]].concat())
}

fn lines(numbers: Range<usize>) -> String {
    let lines: Vec<_> = numbers.map(|it| format!("order {it}\n")).collect();
    lines.concat()
}

fn produce(cluster: &Cluster, numbers: Range<usize>) -> ToolOutput {
    let (pod, bootstrap) = (cluster.pod(0), cluster.bootstrap());
    let exec = ["exec", "--stdin", &pod, "-c", "chronik", "--", "/chronik"];
    let produce = [&exec[..], &["produce", "orders", "--bootstrap", &bootstrap]].concat();
    cluster.namespace.try_kubectl(&produce, &lines(numbers))
}

fn consume_in_group(cluster: &Cluster, records: usize) -> String {
    let consume = ["consume", "orders", "--group", "billing"];
    let options = ["--from-beginning", "--max-messages", &records.to_string()];
    kafka(cluster, &[&consume[..], &options].concat())
}

fn wait_for_records(cluster: &Cluster, records: usize) {
    wait_until("the copied records", CHANGE_TIMEOUT, || {
        let consume = ["consume", "orders", "--from-beginning", "--exit-at-end"];
        kafka(cluster, &consume) == lines(0..records)
    });
}

/// Creates a topic with 100 records, of which a group has read 40, and the users `mirror`, `shop` and `audit`.
fn fill(source: &Cluster) {
    let namespace = &source.namespace;
    let acl = |kind, name, operations: &[&str]| json!({ "resource": { "type": kind, "name": name }, "operations": operations });
    put_password(namespace, 1);
    let password = json!({ "valueFrom": { "secretKeyRef": { "name": USER, "key": "password" } } });
    // The permissions that the guide names.
    let mirror = json!({
        "authentication": { "type": "scram-sha-512", "password": password },
        "authorization": { "acls": [
            acl("topic", "*", &["Read", "Describe", "DescribeConfigs"]),
            acl("group", "*", &["Describe", "DescribeConfigs"]),
            { "resource": { "type": "cluster" }, "operations": ["Describe", "DescribeConfigs"] },
        ] },
    });
    apply(source, "ChronikUser", USER, mirror);
    for (name, rate) in [("shop", 1_234_567), ("audit", 7_654_321)] {
        let user = json!({
            "authorization": { "acls": [acl("topic", "orders", &["Read"])] },
            "quotas": { "consumerByteRate": rate },
        });
        apply(source, "ChronikUser", name, user);
    }
    let topic = json!({ "topicName": "orders", "partitions": 1 });
    apply(source, "ChronikTopic", "old-orders", topic);
    wait_for_reason(namespace, ("chroniktopic", "old-orders"), "Applied");
    for user in [USER, "shop", "audit"] {
        wait_for_reason(namespace, ("chronikuser", user), "Applied");
    }
    produce(source, 0..100).expect("producing");
    assert_eq!(consume_in_group(source, 40), lines(0..40));
}

fn sample(source: &Cluster) -> Value {
    let text = std::fs::read_to_string(path("deploy/samples/mirror.yaml"));
    let mut sample: Value = serde_yaml::from_str(&text.expect("the sample exists")).expect("YAML");
    let address = source.bootstrap().replace(":9092", ":9093");
    sample["spec"]["source"]["bootstrapServers"] = json!(address);
    sample["spec"].take()
}

fn assert_mistakes_are_refused(namespace: &Namespace) {
    let all = json!({ "all": true });
    let login = |login: Value| json!({ "source": { "authentication": login } });
    for (spec, message) in [
        (json!({ "cluster": "other" }), "cluster can't change"),
        (json!({ "promote": {} }), "Set either topics"),
        (json!({ "adopt": all, "failover": all }), "Remove adopt"),
        (json!({ "paused": true, "promote": all }), "A paused mirror"),
        (login(json!({ "username": null })), "need username"),
        (login(json!({ "type": "tls" })), "needs certificateAndKey"),
        (login(json!({ "scope": "a" })), "Only the type oauth"),
    ] {
        let patch = json!({ "spec": spec }).to_string();
        let command = ["patch", "chm", MIRROR, "--type=merge", "--patch", &patch];
        let output = namespace.try_kubectl(&command, "");
        assert!(output.stderr.contains(message), "{patch}: {output:?}");
    }
}

#[test]
#[ignore = "needs Kubernetes: make e2e-long"]
fn a_mirror_moves_a_source_with_tls_scram_acls_and_quotas_and_is_promoted() {
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let source = start(&namespace, SOURCE, 1);
    let destination = start(&namespace, DESTINATION, 3);
    let pods = destination.pod_uids();
    fill(&source);

    let (mirror, mut spec) = (("chronikmirror", MIRROR), sample(&source));
    let (topic, user) = (("chroniktopic", "orders"), ("chronikuser", "new-audit"));
    apply(&destination, "ChronikMirror", MIRROR, spec.clone());
    apply(&destination, "ChronikTopic", topic.1, json!({}));
    let audit = json!({ "userName": "audit" });
    apply(&destination, "ChronikUser", user.1, audit);
    wait_for_reason(&namespace, mirror, "PasswordSourceUnlabelled");
    wait_for_reason(&namespace, topic, "AwaitingMirror");
    wait_for_reason(&namespace, user, "Applied");
    namespace.kubectl(&["label", "secret", USER, "chronik.io/password-source=true"]);
    wait_for_status(&namespace, mirror, "a complete copy", |status| {
        status["conditions"][0]["reason"] == "Mirroring"
            && status["topics"][0]["lagRecords"] == 0
            && status["groups"][0]["state"] == "InSync"
            && status["quotas"] == 1
    });
    wait_for_reason(&namespace, topic, "AwaitingPromotion");
    wait_for_records(&destination, 100);
    assert!(!produce(&destination, 0..1).success, "it is read-only");
    for list in ["acl", "quota"].map(|it| kafka(&destination, &[it, "list"])) {
        assert!(list.contains("shop") && !list.contains("audit"), "{list}");
    }
    let described = destination.plugin(&["mirrors", MIRROR]);
    assert!(described.contains("orders"), "{described}");
    assert_mistakes_are_refused(&namespace);

    // The restart ends the connections that have logged in with the former password.
    put_password(&namespace, 2);
    let rotate = "chronik.io/rotate-credentials=2";
    namespace.kubectl(&["annotate", "chronikuser", USER, rotate]);
    let file = || namespace.get("secret", "events-chronikmirrors");
    let former = file();
    wait_until("the new password", CHANGE_TIMEOUT, || file() != former);
    namespace.kubectl(&["delete", "pod", &source.pod(0)]);
    wait_until("the source to be back", CHANGE_TIMEOUT, || {
        let pod = namespace.get("pod", &source.pod(0));
        pod.is_some_and(|it| is_condition_true(&it, "Ready"))
    });
    produce(&source, 100..200).expect("producing");
    wait_for_records(&destination, 200);

    spec["promote"] = json!({ "all": true });
    apply(&destination, "ChronikMirror", MIRROR, spec);
    let status = wait_for_reason(&namespace, mirror, "Ended");
    assert_eq!(status["topics"][0]["state"], "Promoted");
    let id = |resource| wait_for_reason(&namespace, resource, "Applied")["topicId"].take();
    assert_eq!(id(topic), id(("chroniktopic", "old-orders")));
    produce(&destination, 200..210).expect("producing");
    assert_eq!(consume_in_group(&destination, 170), lines(40..210));

    namespace.kubectl(&["delete", "chronikmirror", MIRROR]);
    wait_until("the end of the credentials", CHANGE_TIMEOUT, || {
        file().is_some_and(|it| it["data"].is_null())
    });
    assert_eq!(destination.pod_uids(), pods, "no node was restarted");
    namespace.kubectl(&["delete", "chronikusers,chroniktopics", "--all"]);
    namespace.kubectl(&["delete", "secret", USER]);
}
