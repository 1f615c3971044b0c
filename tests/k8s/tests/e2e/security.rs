//! The production sample with a NodePort listener: applications in another namespace and outside of
//! Kubernetes connect with TLS and SCRAM, and certificates are renewed while they do.
//!
//! The machine that runs the test must reach the node ports of the Kubernetes nodes.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_k8s_tests::tool::path;
use chronik_k8s_tests::{ClientPod, Cluster, Namespace, Operator, wait_for, wait_until};
use chronik_tests::command::{chronik_binary, remove_test_variables};
use chronik_tests::{CommandOutput, run_chronik_with_input};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use serde::Deserialize;
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_mins(1);
/// The topic and the user of the sample.
const TOPIC: &str = "orders";
const USER: &str = "shop";
/// A user without any ACL.
const GUEST: &str = "guest";

/// Applies the sample, small enough for one machine, and waits until everything is ready.
fn start(namespace: &Namespace) -> Cluster {
    let sample = std::fs::read_to_string(path("deploy/samples/production.yaml"));
    let sample = sample.expect("the sample exists");
    let mut objects: Vec<Value> = serde_yaml::Deserializer::from_str(&sample)
        .map(|document| Value::deserialize(document).expect("the sample is YAML"))
        .collect();
    let mut spec = objects.remove(0)["spec"].take();
    spec["pools"] = json!([{ "name": "main", "firstNodeId": 0, "storage": { "size": "1Gi" } }]);
    spec["deletionPolicy"] = json!("Delete");
    spec["config"]["offsets.topic.num.partitions"] = json!("4");
    let listeners = spec["listeners"].as_array_mut().expect("listeners");
    listeners.push(json!({
        "name": "outside", "port": 9094, "type": "NodePort", "tls": true,
        "authentication": { "type": "ScramSha512" },
    }));
    objects.push(json!({
        "apiVersion": "chronik.io/v1alpha1", "kind": "ChronikUser", "metadata": { "name": GUEST },
        "spec": { "cluster": "events", "authentication": { "type": "scram-sha-512" } },
    }));
    let cluster = Cluster::start(namespace, "events", &spec);
    namespace.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": objects }).to_string());
    on_users_and_topic(
        namespace,
        &["wait", "--for=condition=Ready", "--timeout=60s"],
    );
    cluster
}

fn on_users_and_topic(namespace: &Namespace, command: &[&str]) {
    let resources = [
        format!("chroniktopic/{TOPIC}"),
        format!("chronikuser/{USER}"),
        format!("chronikuser/{GUEST}"),
    ];
    let resources = resources.each_ref().map(String::as_str);
    namespace.kubectl(&[command, &resources].concat());
}

fn secret_entry(namespace: &Namespace, secret: &str, entry: &str) -> Option<String> {
    let secret = namespace.get("secret", secret)?;
    let bytes = STANDARD.decode(secret["data"][entry].as_str()?);
    Some(String::from_utf8(bytes.expect("base64")).expect("text"))
}

fn authority(cluster: &Cluster) -> String {
    secret_entry(&cluster.namespace, "events-cluster-ca-cert", "ca.crt").expect("it is published")
}

/// The settings of a client, from the user's Secret. `authority` is the path of the cluster's CA.
fn properties(cluster: &Cluster, user: &str, authority: &str) -> String {
    let login = secret_entry(&cluster.namespace, user, "sasl.jaas.config");
    let login = login.expect("the user has a Secret");
    format!(
        "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={login}\n\
         ssl.truststore.type=PEM\nssl.truststore.location={authority}\n"
    )
}

fn bootstrap_servers(cluster: &Cluster, listener: &str) -> String {
    let resource = cluster.resource();
    let listeners = resource["status"]["listeners"].as_array();
    let found = listeners.and_then(|all| all.iter().find(|it| it["name"] == listener));
    let servers = found.and_then(|it| it["bootstrapServers"].as_str());
    servers.expect("the listener has an address").to_owned()
}

/// An application on this machine, which connects through the node ports.
struct OutsideClient {
    folder: PathBuf,
    options: [String; 4],
}

impl OutsideClient {
    fn new(cluster: &Cluster, user: &str) -> Self {
        let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("security-{user}"));
        std::fs::create_dir_all(&folder).expect("a folder");
        let write = |name: &str, content: String| {
            let file = folder.join(name);
            std::fs::write(&file, content).expect("a file");
            file.to_string_lossy().into_owned()
        };
        let authority = write("ca.crt", authority(cluster));
        let options = [
            "--command-config".to_owned(),
            write("client.properties", properties(cluster, user, &authority)),
            "--bootstrap".to_owned(),
            bootstrap_servers(cluster, "outside"),
        ];
        Self { folder, options }
    }

    fn run(&self, arguments: &[&str], input: &str) -> CommandOutput {
        let options = self.options.each_ref().map(String::as_str);
        run_chronik_with_input(&[arguments, &options].concat(), input)
    }

    /// Starts a producer, which keeps its connections until its input ends.
    fn start_producer(&self) -> Child {
        let mut command = Command::new(chronik_binary());
        remove_test_variables(&mut command);
        command.args(["produce", TOPIC]).args(&self.options);
        command.stdin(Stdio::piped()).stderr(Stdio::piped());
        command.spawn().expect("chronik can be started")
    }
}

impl Drop for OutsideClient {
    fn drop(&mut self) {
        if let Err(why) = std::fs::remove_dir_all(&self.folder) {
            eprintln!("{} is not removed: {why}", self.folder.display());
        }
    }
}

/// Reads the whole topic in a pod of another namespace, which has copies of the two Secrets' entries.
fn consume_in(namespace: &Namespace, cluster: &Cluster) -> Vec<String> {
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "kafka" },
        "stringData": { "ca.crt": authority(cluster), "client.properties": properties(cluster, USER, "/tls/ca.crt") },
    });
    namespace.apply(&secret.to_string());
    let pod = ClientPod {
        namespace,
        name: "consumer",
        tls_secret: Some("kafka"),
    };
    let bootstrap = bootstrap_servers(cluster, "kafka");
    let consume = ["consume", TOPIC, "--from-beginning", "--exit-at-end"];
    let options = [
        "--command-config",
        "/tls/client.properties",
        "--bootstrap",
        &bootstrap,
    ];
    let output = pod.run_chronik(&[consume, options].concat());
    output.lines().map(str::to_owned).collect()
}

/// The addresses that the nodes advertise for the listener `outside`.
fn node_addresses(cluster: &Cluster) -> Vec<String> {
    let address = |pod: &Value| {
        let advertised = pod["metadata"]["annotations"]["chronik.io/advertised-listeners"].as_str();
        let address = advertised.and_then(|it| it.strip_prefix("OUTSIDE://"));
        address.expect("the pod has an address").to_owned()
    };
    cluster.pods().iter().map(address).collect()
}

/// The certificate that a new connection gets. It must be valid for the address.
fn served_certificate(address: &str, authority: &str) -> CertificateDer<'static> {
    let mut roots = RootCertStore::empty();
    let trusted = CertificateDer::from_pem_slice(authority.as_bytes());
    roots.add(trusted.expect("PEM")).expect("a CA");
    let config = ClientConfig::builder_with_provider(Arc::new(
        chronik_base::io::net::tls::crypto_provider(),
    ))
    .with_safe_default_protocol_versions()
    .expect("the provider supports them")
    .with_root_certificates(roots)
    .with_no_client_auth();
    let (host, _) = address.rsplit_once(':').expect("a host and a port");
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).expect("a host");
    let mut tls = ClientConnection::new(Arc::new(config), name).expect("a client");
    let mut socket = TcpStream::connect(address).expect("the node port is open");
    socket.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    tls.complete_io(&mut socket)
        .expect("the handshake succeeds");
    tls.peer_certificates().expect("a certificate")[0].clone()
}

/// Has the certificates issued again, and calls `load` until all nodes serve the new one.
fn renew_certificates(cluster: &Cluster, mut load: impl FnMut()) {
    let (authority, addresses) = (authority(cluster), node_addresses(cluster));
    assert_eq!(addresses.len(), 3);
    let stored = || {
        let pem = secret_entry(&cluster.namespace, "events-listeners", "outside.crt")?;
        Some(CertificateDer::from_pem_slice(pem.as_bytes()).expect("PEM"))
    };
    let is_served = |certificate: &CertificateDer<'_>| {
        let mut addresses = addresses.iter();
        addresses.all(|it| served_certificate(it, &authority) == *certificate)
    };
    let former = stored().expect("the listener has a certificate");
    assert!(is_served(&former));
    load();
    cluster
        .namespace
        .kubectl(&["delete", "secret", "events-listeners"]);
    let renewed = wait_for("a new certificate", TIMEOUT, || {
        load();
        stored().filter(|it| *it != former)
    });
    wait_until(
        "all nodes to serve the new certificate",
        2 * TIMEOUT,
        || {
            load();
            is_served(&renewed)
        },
    );
    load();
}

#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn applications_inside_and_outside_use_tls_and_scram_while_certificates_are_renewed() {
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let cluster = start(&namespace);
    let pods = cluster.pod_uids();
    let client = OutsideClient::new(&cluster, USER);
    // The brokers read the pods' annotations a moment after the operator has written them.
    wait_until("the addresses of all nodes", TIMEOUT, || {
        let consume = ["consume", TOPIC, "--from-beginning", "--exit-at-end"];
        client.run(&consume, "").code == 0
    });

    let refused = OutsideClient::new(&cluster, GUEST).run(&["produce", TOPIC], "forbidden\n");
    assert!(
        refused.code != 0 && refused.stderr.contains("not authorized"),
        "{refused:?}"
    );

    let mut producer = client.start_producer();
    let mut input = producer.stdin.take().expect("it was piped");
    let mut written = Vec::new();
    renew_certificates(&cluster, || {
        let [old, new] = ["old", "new"].map(|it| format!("{it} connection {}", written.len()));
        writeln!(input, "{old}").expect("the producer runs");
        client
            .run(&["produce", TOPIC], &format!("{new}\n"))
            .expect_success();
        written.extend([old, new]);
    });
    drop(input);
    let status = wait_for("the end of the producer", TIMEOUT, || {
        producer.try_wait().expect("it is our child")
    });
    let mut errors = String::new();
    let stderr = producer.stderr.as_mut().expect("it was piped");
    stderr.read_to_string(&mut errors).expect("text");
    assert!(status.success(), "{status}: {errors}");

    let applications = Namespace::create("chronik-e2e-applications");
    let mut read = consume_in(&applications, &cluster);
    read.sort();
    written.sort();
    assert_eq!(read, written);
    assert_eq!(cluster.pod_uids(), pods, "no node was restarted");

    // The person on call has no user.
    let consume = [
        "consume",
        TOPIC,
        "--from-beginning",
        "--group",
        "shop-a",
        "--max-messages",
        "1",
    ];
    client.run(&consume, "").expect_success();
    assert!(cluster.plugin(&["topics"]).contains(TOPIC));
    assert!(cluster.plugin(&["groups"]).contains("shop-a"));
    assert!(cluster.plugin(&["groups", "shop-a"]).contains("LAG"));

    on_users_and_topic(&namespace, &["delete"]);
    applications.delete();
}
