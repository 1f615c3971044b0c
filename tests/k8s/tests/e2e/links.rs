//! The links between nodes: each port refuses callers without a certificate of the cluster, and the
//! certificate authority can be replaced under load.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chronik_k8s_tests::cluster::cluster_spec;
use chronik_k8s_tests::port_probe::{Access, ProbeResult};
use chronik_k8s_tests::{ClientPod, Cluster, LoadPod, Namespace, Operator, wait_until};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, Issuer, KeyPair, SanType,
    SigningKey,
};
use serde_json::json;

/// A certificate and its private key, both as PEM.
struct Credentials {
    certificate: String,
    key: String,
}

impl Credentials {
    fn issue(authority: &Issuer<'_, impl SigningKey>, uri: &str) -> Self {
        let mut params = CertificateParams::default();
        params.subject_alt_names = vec![SanType::URI(uri.try_into().expect("a URI is ASCII"))];
        let key =
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key can be generated");
        let certificate = params
            .signed_by(&key, authority)
            .expect("a certificate can be signed");
        Self {
            certificate: certificate.pem(),
            key: key.serialize_pem(),
        }
    }

    /// Issues a certificate of a new authority, which no node trusts.
    fn issue_untrusted(uri: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key =
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key can be generated");
        let authority =
            CertifiedIssuer::self_signed(params, key).expect("a certificate can be signed");
        Self::issue(&authority, uri)
    }

    /// The credentials of a cluster's pod, from the Secret of its pool.
    fn of_pod(cluster: &Cluster, ordinal: usize) -> Self {
        let secret = read_secret(&cluster.namespace, &format!("{}-main-tls", cluster.name));
        let pod = cluster.pod(ordinal);
        Self {
            certificate: secret[&format!("{pod}.crt")].clone(),
            key: secret[&format!("{pod}.key")].clone(),
        }
    }
}

/// The decoded entries of a Secret.
fn read_secret(namespace: &Namespace, name: &str) -> BTreeMap<String, String> {
    let secret = namespace.get("secret", name).expect("the Secret exists");
    let data: BTreeMap<String, String> =
        serde_json::from_value(secret["data"].clone()).expect("a Secret has texts");
    data.into_iter()
        .map(|(key, value)| {
            let value = STANDARD.decode(value).expect("a Secret is base64");
            (key, String::from_utf8(value).expect("PEM is text"))
        })
        .collect()
}

fn assert_accepted(result: &ProbeResult) {
    for (service, access) in result.services() {
        assert_eq!(*access, Access::Accepted, "{service}");
    }
}

/// Asserts that each service refuses the caller for a reason that has all these words.
fn assert_refused(result: &ProbeResult, caller: &str, reason_words: &[&str]) {
    for (service, access) in result.services() {
        let Access::Refused(reason) = access else {
            panic!("{service} accepts {caller}");
        };
        for word in reason_words {
            assert!(reason.contains(word), "{service}, {caller}: {reason}");
        }
    }
}

/// A pod probes the ports of node 0, and identifies itself as node 1. Only its certificate differs
/// between the probes.
#[test]
#[ignore = "needs Kubernetes: make e2e"]
fn each_port_accepts_only_the_certificate_of_the_node_that_the_caller_claims_to_be() {
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let ours = Cluster::start(&namespace, "ours", &cluster_spec(3));
    let theirs = Cluster::start(&namespace, "theirs", &cluster_spec(1));
    // A network that enforces the cluster's NetworkPolicy would keep the probes from the ports.
    let open_ports = json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": { "name": "probes" },
        "spec": { "podSelector": {}, "ingress": [{}] },
    });
    namespace.apply(&open_ports.to_string());
    let cluster_id = ours.resource()["status"]["clusterId"]
        .as_str()
        .expect("the cluster has an id")
        .to_owned();
    let host = format!("{}.ours-nodes.{}.svc", ours.pod(0), namespace.name());
    let (wal, grpc) = (format!("{host}:9291"), format!("{host}:9391"));
    let node_0 = ["--wal", &wal, "--grpc", &grpc, "--to", "0"];
    let caller = ["--cluster", &cluster_id, "--node", "1"];
    let probe = |pod_name: &str, tls_secret: Option<&str>, options: &[&str]| {
        let pod = ClientPod {
            namespace: &namespace,
            name: pod_name,
            tls_secret,
        };
        let result = pod.probe_ports(&[&node_0[..], &caller, options].concat());
        println!("{pod_name}: {result:?}");
        result
    };

    let result = probe("probe-operator", Some("ours-operator-tls"), &["--operator"]);
    assert_eq!(result.admin, Access::Accepted);
    assert!(
        result.wal != Access::Accepted && result.raft != Access::Accepted,
        "the operator may use only the admin service: {result:?}"
    );
    let node_1 = result
        .nodes
        .iter()
        .find(|node| node.node == 1)
        .expect("node 1 is registered");
    let epoch = node_1.epoch.to_string();
    let registration = ["--directory", &node_1.directory, "--epoch", &epoch];

    let probe_with = |name: &str, credentials: &Credentials| {
        let secret = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": { "name": name },
            "stringData": { "tls.crt": credentials.certificate, "tls.key": credentials.key },
        });
        namespace.apply(&secret.to_string());
        let result = probe(name, Some(name), &registration);
        namespace.kubectl(&["delete", "secret", name]);
        result
    };
    assert_accepted(&probe_with("probe-node-1", &Credentials::of_pod(&ours, 1)));
    let plaintext = [&registration[..], &["--plaintext"]].concat();
    assert_refused(
        &probe("probe-plaintext", None, &plaintext),
        "a caller without TLS",
        &[],
    );
    assert_refused(
        &probe("probe-no-certificate", None, &registration),
        "a caller without a certificate",
        &[],
    );
    let node_1_uri = format!("chronik://{cluster_id}/node/1");
    assert_refused(
        &probe_with(
            "probe-untrusted",
            &Credentials::issue_untrusted(&node_1_uri),
        ),
        "a certificate of an unknown authority",
        &[],
    );
    assert_refused(
        &probe_with("probe-theirs", &Credentials::of_pod(&theirs, 0)),
        "a certificate of another cluster's authority",
        &[],
    );
    let authority = read_secret(&namespace, "ours-authority");
    let key = KeyPair::from_pem(&authority["ca.key"]).expect("the authority has a key");
    let authority = Issuer::from_ca_cert_pem(&authority["ca.crt"], key)
        .expect("the authority has a certificate");
    assert_refused(
        &probe_with(
            "probe-elsewhere",
            &Credentials::issue(&authority, "chronik://elsewhere/node/1"),
        ),
        "a certificate of this authority for another cluster",
        &["certificate"],
    );
    assert_refused(
        &probe_with("probe-node-2", &Credentials::of_pod(&ours, 2)),
        "the certificate of another node",
        &["certificate", "node"],
    );
    // The right certificate is still accepted, so the refusals had no other reason.
    assert_accepted(&probe_with(
        "probe-node-1-again",
        &Credentials::of_pod(&ours, 1),
    ));
    drop(theirs);
}

/// While nodes get certificates of the new authority, one after the other, they trust both.
#[test]
#[ignore = "needs Kubernetes, and ten minutes: make e2e-long"]
fn the_certificate_authority_can_be_replaced_under_load() {
    if std::env::var_os("CHRONIK_E2E_LONG").is_none() {
        chronik_tests::skip("it takes ten minutes (make e2e-long)");
        return;
    }
    let operator = Operator::install();
    let namespace = operator.cluster_namespace();
    let cluster = Cluster::start(&namespace, "rotated", &cluster_spec(3));
    let pods = cluster.pod_uids();
    let load = LoadPod::start(&cluster, 3);
    let read_authority = || read_secret(&namespace, "rotated-authority");
    let old_certificate = read_authority()["ca.crt"].clone();
    namespace.kubectl(&[
        "annotate",
        "secret",
        "rotated-authority",
        "chronik.io/rotate-authority=1",
    ]);
    let timeout = Duration::from_mins(10);
    wait_until("the old authority to be untrusted", timeout, || {
        let authority = read_authority();
        authority["ca.crt"] != old_certificate && !authority.contains_key("former.crt")
    });
    // A node that starts now trusts only the new authority.
    namespace.kubectl(&["delete", "pod", &cluster.pod(2)]);
    cluster.wait_until_settled();
    load.wait_for_acks(1000);
    load.stop_and_verify();
    assert_eq!(
        cluster.pod_uids()[..2],
        pods[..2],
        "new certificates restart no node"
    );
}
