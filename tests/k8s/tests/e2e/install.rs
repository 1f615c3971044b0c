//! The operator is installed with helm, upgraded, uninstalled and installed again. Clusters keep
//! running.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use chronik_k8s_tests::cluster::{CHANGE_TIMEOUT, cluster_spec};
use chronik_k8s_tests::kube::{is_condition_true, kubectl};
use chronik_k8s_tests::operator::{Release, image, image_tag};
use chronik_k8s_tests::tool::path;
use chronik_k8s_tests::{ClientPod, Cluster, Operator, PodWatch, api_server, wait_until};
use serde_json::json;

use crate::admission;

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn a_new_cluster_accepts_clients_within_a_minute_and_survives_the_loss_of_a_volume() {
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let cluster = Cluster {
        namespace: namespace.clone(),
        name: "small".to_owned(),
    };
    let started = Instant::now();
    namespace.kubectl(&["apply", "-f", &path("deploy/samples/small.yaml")]);
    namespace.kubectl(&[
        "wait",
        "--for=condition=Ready",
        "--timeout=60s",
        "chronikcluster/small",
    ]);
    println!("the cluster was ready after {:?}", started.elapsed());

    let listed = namespace.kubectl(&["get", "chronikclusters"]);
    println!("{listed}");
    assert!(
        listed.contains("READY") && listed.contains("3/3"),
        "{listed}"
    );

    let bootstrap = cluster.bootstrap();
    let run_client = |name: &str, arguments: &[&str]| {
        let pod = ClientPod {
            namespace: &namespace,
            name,
            tls_secret: None,
        };
        pod.run_chronik(&[arguments, &["--bootstrap", &bootstrap]].concat())
    };
    run_client(
        "creates",
        &["topic", "create", "greetings", "--partitions", "3"],
    );
    produce_with_kubectl_run(&cluster, "greetings", "hello from a pod\n");
    let consumed = run_client(
        "consumes",
        &["consume", "greetings", "--from-beginning", "--exit-at-end"],
    );
    assert_eq!(consumed.trim_end(), "hello from a pod");
    run_client(
        "consumes-in-a-group",
        &[
            "consume",
            "greetings",
            "--from-beginning",
            "--group",
            "readers",
            "--max-messages",
            "1",
        ],
    );
    assert_easy_to_operate(&cluster);
    admission::assert_refused_pods_stop_no_broker(&cluster);
    assert_an_erased_volume_loses_no_record(&cluster);
}

/// The cluster is that of the README, and the topic has the default replicas.
fn assert_an_erased_volume_loses_no_record(cluster: &Cluster) {
    let namespace = &cluster.namespace;
    cluster.chronik(&["topic", "create", "kept", "--partitions", "6"]);
    // The keys reach every partition, and each node leads some.
    let records: BTreeSet<String> = (0..100).map(|key| format!("{key}:value\n")).collect();
    let exec = format!(
        "exec -i {} -c chronik -- /chronik produce kept --key-separator :",
        cluster.pod(0)
    );
    let input: String = records.iter().map(String::as_str).collect();
    let produced = namespace.try_kubectl(&exec.split(' ').collect::<Vec<_>>(), &input);
    produced.expect("chronik produce");

    let pod = cluster.pod(1);
    let claim = format!("data-{pod}");
    let volume = || {
        Some(
            namespace.get("pvc", &claim)?["spec"]["volumeName"]
                .as_str()?
                .to_owned(),
        )
    };
    let erased = volume().expect("the claim has a volume");
    namespace.kubectl(&["delete", &format!("pvc/{claim}"), &format!("pod/{pod}")]);
    wait_until(
        "the node to serve from an empty volume",
        CHANGE_TIMEOUT,
        || {
            let is_ready = |pod| is_condition_true(&pod, "Ready");
            volume().is_some_and(|it| it != erased)
                && namespace.get("pod", &pod).is_some_and(is_ready)
        },
    );
    assert!(is_condition_true(&cluster.wait_until_settled(), "DataSafe"));
    let options = ["--from-beginning", "--exit-at-end", "--format", "%k:%v"];
    let read = cluster.chronik(&[&["consume", "kept"][..], &options].concat());
    let read: BTreeSet<String> = read.split_inclusive('\n').map(str::to_owned).collect();
    assert_eq!(read, records);
}

/// What only a real API server shows: the rules of the schema, aggregated roles, and events.
fn assert_easy_to_operate(cluster: &Cluster) {
    let namespace = &cluster.namespace;
    let resource = format!("chronikcluster/{}", cluster.name);
    namespace.kubectl(&["scale", &resource, "--replicas=4", "--dry-run=server"]);
    let patch = |config: serde_json::Value, dry_run: &str| {
        let patch = json!({ "spec": { "config": config } }).to_string();
        namespace.kubectl(&["patch", &resource, "--type=merge", "-p", &patch, dry_run]);
    };
    patch(
        json!({ "auto.create.topics.enable": false }),
        "--dry-run=server",
    );
    patch(json!({ "log.retention.ms": 3_600_000 }), "--dry-run=none");
    cluster.wait_until_settled();
    assert!(
        cluster
            .chronik(&["topic", "config", "greetings"])
            .contains(" 3600000")
    );

    for role in ["view", "edit", "admin"] {
        let role = namespace.kubectl(&["get", "clusterrole", role, "-o", "json"]);
        assert!(role.contains("chronikclusters"), "{role}");
    }
    let events = cluster.events();
    assert!(
        events.contains(&"Form: the cluster is new.".to_owned()),
        "{events:?}"
    );
    assert!(!events.concat().contains("Recover"), "{events:?}");
}

/// Runs `chronik produce` with `kubectl run`, which gives it the lines as standard input.
fn produce_with_kubectl_run(cluster: &Cluster, topic: &str, lines: &str) {
    let image = image("chronik");
    let overrides = json!({
        "spec": {
            "securityContext": {
                "runAsNonRoot": true, "runAsUser": 65532, "seccompProfile": { "type": "RuntimeDefault" },
            },
            "containers": [{
                "name": "produces",
                "image": image,
                "stdin": true,
                "stdinOnce": true,
                "args": ["produce", topic, "--bootstrap", cluster.bootstrap()],
                "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
            }],
        },
    });
    let run = [
        "run",
        "produces",
        "--image",
        &image,
        "--restart=Never",
        "-i",
        "--rm",
        "--quiet",
        "--overrides",
        &overrides.to_string(),
    ];
    cluster
        .namespace
        .try_kubectl(&run, lines)
        .expect("kubectl run");
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn clusters_keep_running_without_the_operator_and_a_new_installation_manages_them() {
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let cluster = Cluster::start(&namespace, "orphaned", &cluster_spec(3));
    let pods = cluster.pod_uids();
    operator.uninstall();
    wait_until("the operator's end", Duration::from_mins(1), || {
        operator.pods().is_empty()
    });
    let create = ["topic", "create", "without-operator"];
    cluster.chronik(&[&create[..], &["--replication-factor", "3"]].concat());
    assert_eq!(cluster.pod_uids(), pods, "a pod was replaced");

    let operator = Operator::install();
    operator.wait_until_ready();
    cluster.wait_until_settled();
    assert_eq!(cluster.pod_uids(), pods, "a pod was replaced");
    // A setting that nodes read when they start. The new operator has to restart them.
    let mut spec = cluster_spec(3);
    spec["config"]["num.partitions"] = "7".into();
    let resource = cluster.apply_and_wait(&spec);
    assert_eq!(resource["status"]["ready"], "3/3");
    assert_ne!(cluster.pod_uids(), pods, "no pod was replaced");
}

/// The number of writes to the API server during this time.
fn writes_during(time: Duration) -> BTreeMap<String, u64> {
    let before = api_server::count_writes();
    std::thread::sleep(time);
    api_server::writes_between(&before, &api_server::count_writes())
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn an_upgrade_of_the_operator_restarts_no_node_and_a_settled_cluster_causes_no_writes() {
    api_server::count_operator_events();
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let cluster = Cluster::start(&namespace, "upgraded", &cluster_spec(3));
    assert_upgrade_changes_nothing(&operator, &cluster, &image("chronik"));
}

#[test]
#[ignore = "needs Kubernetes and the images of f23af196: make e2e-long"]
fn an_upgrade_of_the_operator_from_the_previous_release_restarts_no_node_either() {
    assert_upgrade_from(Release::find("f23af196"), "0.2.0");
}

#[test]
#[ignore = "needs Kubernetes and the images of 70d79aa5: make e2e-long"]
fn an_upgrade_of_the_operator_from_the_previous_release_70d79aa5_restarts_no_node() {
    assert_upgrade_from(Release::find("70d79aa5"), "0.3.0");
}

#[test]
#[ignore = "needs Kubernetes and the images of 5f773487: make e2e-long"]
fn an_upgrade_of_the_operator_from_the_previous_release_5f773487_restarts_no_node() {
    assert_upgrade_from(Release::find("5f773487"), "0.4.0");
}

fn assert_upgrade_from(release: Option<Release>, version_of_crds: &str) {
    let Some(release) = release else {
        chronik_tests::skip("tests/k8s/released was not run (CHRONIK_E2E_RELEASED)");
        return;
    };
    api_server::count_operator_events();
    let operator = Operator::install_release(&release);
    let mut spec = cluster_spec(3);
    let secure = json!({ "name": "secure", "port": 9093, "tls": true, "authentication": { "type": "ScramSha512" } });
    spec["listeners"] = json!([{ "name": "kafka" }, secure]);
    spec["console"] = json!({ "listener": "secure", "url": "https://kafka.example.com/" });
    let cluster = Cluster::start(&operator.cluster_namespace(), "previous", &spec);
    assert_eq!(crd_version(), version_of_crds);
    assert_upgrade_changes_nothing(&operator, &cluster, &format!("chronik:{}", release.commit));
    assert_eq!(crd_version(), env!("CARGO_PKG_VERSION"));
}

fn crd_version() -> String {
    let version = r"--output=jsonpath={.metadata.annotations.chronik\.io/version}";
    kubectl(&["get", "crd", "chronikclusters.chronik.io", version], "").expect("kubectl get crd")
}

/// Upgrades the operator and its default image.
fn assert_upgrade_changes_nothing(operator: &Operator, cluster: &Cluster, broker_image: &str) {
    let pods = cluster.pod_uids();
    let watch = PodWatch::start(cluster, 3);
    let next_operator = format!("image.tag={}-next", image_tag());
    let next_broker = format!("brokerImage.tag={}-next", image_tag());
    operator.upgrade(&[&next_operator, &next_broker]);
    operator.wait_until_ready();
    let timeout = Duration::from_mins(1);
    let resource = cluster.wait_for_resource("the available upgrade", timeout, |resource| {
        Cluster::is_settled(resource) && !resource["status"]["upgradeAvailable"].is_null()
    });
    assert_eq!(
        resource["status"]["image"], broker_image,
        "the cluster keeps its image"
    );

    wait_until("the writes of the upgrade to end", timeout, || {
        writes_during(Duration::from_secs(5)).is_empty()
    });
    assert!(
        api_server::count_writes().contains_key(api_server::OPERATOR_EVENTS),
        "the events about the new cluster were not counted"
    );
    let writes = writes_during(Duration::from_mins(1));
    assert!(writes.is_empty(), "writes within a minute: {writes:?}");

    assert_eq!(cluster.pod_uids(), pods, "a pod was replaced");
    assert_eq!(watch.outages(), 0);
    assert!(is_condition_true(&cluster.resource(), "Ready"));
    operator.upgrade(&[]);
}
