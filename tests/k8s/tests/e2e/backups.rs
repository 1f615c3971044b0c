//! A running cluster gets an object store, is deleted with its volumes, and is restored from the bucket.
//! Other restores run beside their source.

use std::time::Instant;

use chronik_k8s_tests::cluster::{CHANGE_TIMEOUT, cluster_spec};
use chronik_k8s_tests::kube::is_condition_true;
use chronik_k8s_tests::store_pod::{ACCESS_KEY, SECRET_KEY, StorePod};
use chronik_k8s_tests::{ClientPod, Cluster, Namespace, Operator, wait_until};
use serde_json::{Value, json};

const NAME: &str = "saved";
const KEYS: &str = "store-keys";
/// The Secret with the settings of the application, which logs in as `shop`.
const CLIENT: &str = "shop-client";
const RECORDS: usize = 100;
const CONSUMED: usize = 40;

/// Everybody may do everything on port 9092. On port 9093 clients log in, and need ACLs.
fn spec() -> Value {
    let mut spec = cluster_spec(3);
    spec["listeners"] = json!([
        { "name": "kafka", "port": 9092 },
        { "name": "users", "port": 9093, "authentication": { "type": "ScramSha512" } },
    ]);
    spec["authorization"] = json!({ "superUsers": ["ANONYMOUS"] });
    spec
}

fn put_secret(namespace: &Namespace, name: &str, entries: &Value) {
    let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name }, "stringData": entries });
    namespace.apply(&secret.to_string());
}

fn put_keys(namespace: &Namespace, secret_key: &str) {
    let keys = json!({ "access-key-id": ACCESS_KEY, "secret-access-key": secret_key });
    put_secret(namespace, KEYS, &keys);
}

/// Applies a user or a topic, and returns it when it is ready.
fn apply(namespace: &Namespace, kind: &str, name: &str, mut spec: Value) -> Value {
    spec["cluster"] = json!(NAME);
    let resource = json!({ "apiVersion": "chronik.io/v1alpha1", "kind": kind, "metadata": { "name": name }, "spec": spec });
    namespace.apply(&resource.to_string());
    namespace.kubectl(&[
        "wait",
        "--for=condition=Ready",
        "--timeout=120s",
        kind,
        name,
    ]);
    namespace.get(kind, name).expect("it was applied")
}

/// Creates the topic `orders` with records, and the user `shop`. Returns the topic's id.
fn fill(cluster: &Cluster) -> Value {
    let namespace = &cluster.namespace;
    let topic = json!({ "partitions": 1, "replicas": 3, "deletionPolicy": "Delete", "config": { "retention.ms": 7_654_321 } });
    let mut topic = apply(namespace, "ChronikTopic", "orders", topic);
    let acl =
        |kind, name| json!({ "resource": { "type": kind, "name": name }, "operations": ["Read"] });
    let user = json!({
        "authentication": { "type": "scram-sha-512" },
        "authorization": { "acls": [acl("topic", "orders"), acl("group", "billing")] },
    });
    apply(namespace, "ChronikUser", "shop", user);
    let template = r#"go-template={{index .data "sasl.jaas.config" | base64decode}}"#;
    let login = namespace.kubectl(&["get", "secret", "shop", "-o", template]);
    let settings = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={login}\n"
    );
    put_secret(namespace, CLIENT, &json!({ "client.properties": settings }));

    let (pod, bootstrap) = (cluster.pod(0), cluster.bootstrap());
    let exec = ["exec", "--stdin", &pod, "-c", "chronik", "--", "/chronik"];
    let produce = [&exec[..], &["produce", "orders", "--bootstrap", &bootstrap]].concat();
    namespace
        .try_kubectl(&produce, &lines(0..RECORDS))
        .expect("producing");
    topic["status"]["topicId"].take()
}

fn lines(numbers: std::ops::Range<usize>) -> String {
    numbers
        .map(|it| format!("order {it}\n"))
        .collect::<Vec<_>>()
        .concat()
}

/// What the application reads, from where its group has stopped.
fn consume(cluster: &Cluster, records: usize) -> String {
    let pod = ClientPod {
        namespace: &cluster.namespace,
        name: "consumer",
        tls_secret: Some(CLIENT),
    };
    let (bootstrap, records) = (
        cluster.bootstrap().replace(":9092", ":9093"),
        records.to_string(),
    );
    let consume = [
        "consume",
        "orders",
        "--group",
        "billing",
        "--from-beginning",
        "--max-messages",
        &records,
    ];
    let login = [
        "--command-config",
        "/tls/client.properties",
        "--bootstrap",
        &bootstrap,
    ];
    pod.run_chronik(&[&consume[..], &login].concat())
}

/// What the brokers say about the topic's records and settings, and about users and ACLs.
fn content(cluster: &Cluster) -> [String; 4] {
    let bootstrap = cluster.bootstrap();
    [
        &["consume", "orders", "--from-beginning", "--exit-at-end"][..],
        &["topic", "config", "orders"],
        &["user", "list"],
        &["acl", "list"],
    ]
    .map(|command| cluster.chronik(&[command, &["--bootstrap", &bootstrap]].concat()))
}

fn wait_for_backups(cluster: &Cluster, reason: &str) -> Value {
    cluster.wait_for_resource(reason, CHANGE_TIMEOUT, |resource| {
        let mut conditions = resource["status"]["conditions"]
            .as_array()
            .into_iter()
            .flatten();
        conditions.any(|it| it["type"] == "BackupHealthy" && it["reason"] == reason)
    })
}

/// Turns the store on with a wrong key, and corrects it in the Secret.
fn begin_backups(cluster: &Cluster, spec: &Value) {
    put_keys(&cluster.namespace, "wrong");
    cluster.apply_and_wait(spec);
    let failing = wait_for_backups(cluster, "BackupFailing");
    assert!(is_condition_true(&failing, "Ready"), "{failing:#}");
    let pods = cluster.pod_uids();
    put_keys(&cluster.namespace, SECRET_KEY);
    // A change of a pod makes the kubelet update its files at once.
    let annotate = [
        "annotate",
        "pods",
        "-l",
        &cluster.selector(),
        "example.org/keys=new",
    ];
    cluster.namespace.kubectl(&annotate);
    let working = wait_for_backups(cluster, "BackedUp");
    assert!(working["status"]["lastBackupTime"].is_string());
    assert_eq!(cluster.pod_uids(), pods, "new keys restart no node");
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn a_cluster_is_restored_from_its_bucket_after_it_was_deleted_with_its_volumes() {
    if !StorePod::is_available() {
        chronik_tests::skip("needs weed (SeaweedFS)");
        return;
    }
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let store = StorePod::start(&namespace);
    let mut spec = spec();
    let source = Cluster::start(&namespace, NAME, &spec);
    let topic_id = fill(&source);
    spec["objectStorage"] = store.spec("prod", KEYS);
    spec["backup"] = json!({ "interval": "30s" });
    begin_backups(&source, &spec);

    assert_eq!(consume(&source, CONSUMED), lines(0..CONSUMED));
    source.plugin(&["backup"]);
    source.plugin(&["backup", "--verify"]);
    assert!(source.plugin(&["status"]).contains("last backup"));
    let before = content(&source);
    assert_eq!(before[0], lines(0..RECORDS));
    let source_id = source.resource()["status"]["clusterId"].take();

    source.delete();
    wait_until("the end of the volumes", CHANGE_TIMEOUT, || {
        source.volume_claims().is_empty()
    });
    drop(source);
    // From here on, only the backup has the user and the topic.
    namespace.kubectl(&["delete", "chronikuser/shop", "chroniktopic/orders"]);

    spec["restore"] = json!({ "backup": "latest" });
    let started = Instant::now();
    let restored = Cluster::start(&namespace, NAME, &spec);
    println!("the restore took {:?}", started.elapsed());
    let status = wait_for_backups(&restored, "BackedUp")["status"].take();
    assert_ne!(status["clusterId"], source_id);
    let name = status["restoredFrom"].as_str().expect("the backup's name");
    assert!(restored.plugin(&["backup", "--list"]).contains(name));

    // The first resources give the cluster its ledgers.
    apply(&namespace, "ChronikUser", "other", json!({}));
    apply(&namespace, "ChronikTopic", "other", json!({}));
    wait_until("the event about the restored user", CHANGE_TIMEOUT, || {
        restored.events().concat().contains("\"shop\"")
    });
    assert_eq!(content(&restored), before);
    assert_eq!(
        consume(&restored, RECORDS - CONSUMED),
        lines(CONSUMED..RECORDS)
    );
    let adopted = apply(
        &namespace,
        "ChronikTopic",
        "orders",
        json!({ "partitions": 1, "replicas": 3 }),
    );
    assert_eq!(adopted["status"]["topicId"], topic_id);

    namespace.kubectl(&[
        "delete",
        "chronikuser/other",
        "chroniktopic/other",
        "chroniktopic/orders",
    ]);
    namespace.kubectl(&["delete", "secret", KEYS, CLIENT]);
}

/// A cluster of one node with backups in this prefix.
fn single_node(store: &StorePod, prefix: &str) -> Value {
    let mut spec = cluster_spec(1);
    spec["config"] = json!({ "offsets.topic.num.partitions": "1" });
    spec["objectStorage"] = store.spec(prefix, KEYS);
    spec["backup"] = json!({ "interval": "30s" });
    spec
}

fn read_all(cluster: &Cluster, topic: &str) -> String {
    cluster.chronik(&["consume", topic, "--from-beginning", "--exit-at-end"])
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn restores_beside_a_running_cluster_take_its_prefix_only_on_request() {
    if !StorePod::is_available() {
        chronik_tests::skip("needs weed (SeaweedFS)");
        return;
    }
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let store = StorePod::start(&namespace);
    put_keys(&namespace, SECRET_KEY);
    let live_spec = single_node(&store, "live");
    let live = Cluster::start(&namespace, "live", &live_spec);
    live.chronik(&["topic", "create", "orders", "--partitions", "1"]);
    let pod = live.pod(0);
    let exec = ["exec", "--stdin", &pod, "-c", "chronik", "--", "/chronik"];
    let produce = [&exec[..], &["produce", "orders"]].concat();
    let orders = lines(0..RECORDS);
    namespace.try_kubectl(&produce, &orders).expect("producing");
    live.plugin(&["backup"]);

    let mut spec = live_spec.clone();
    spec["restore"] = json!({ "backup": "latest" });
    let refused = Cluster {
        namespace: namespace.clone(),
        name: "refused".to_owned(),
    };
    refused.apply(&spec);
    refused.wait_for_resource("the refusal", CHANGE_TIMEOUT, |resource| {
        let conditions = resource["status"]["conditions"].to_string();
        conditions.contains("RestoreFailed") && conditions.contains("in use by")
    });
    drop(refused);

    let mut copy_spec = single_node(&store, "copy");
    let without_restore = copy_spec.clone();
    copy_spec["restore"] = json!({ "backup": "latest", "url": live_spec["objectStorage"]["url"] });
    let copy = Cluster::start(&namespace, "copy", &copy_spec);
    wait_for_backups(&copy, "BackedUp");
    copy.plugin(&["backup", "--verify"]);
    let pods = copy.pod_uids();
    copy.apply_and_wait(&without_restore);
    assert_eq!(copy.pod_uids(), pods, "the removal restarts no node");
    assert_eq!(read_all(&copy, "orders"), orders);
    drop(copy);

    // The prefix is still its own.
    live.plugin(&["backup"]);
    live.chronik(&["topic", "delete", "orders"]);
    live.chronik(&["backup", "restore", "orders", "--as", "orders-restored"]);
    assert_eq!(read_all(&live, "orders-restored"), orders);
    live.plugin(&["backup"]);

    spec["restore"]["takeOver"] = json!(true);
    let successor = Cluster::start(&namespace, "successor", &spec);
    assert_eq!(read_all(&successor, "orders-restored"), orders);
    wait_for_backups(&live, "NotOwner");
    drop(successor);
    live.chronik(&["backup", "reclaim"]);
    wait_for_backups(&live, "BackedUp");

    drop(live);
    namespace.kubectl(&["delete", "secret", KEYS]);
}
