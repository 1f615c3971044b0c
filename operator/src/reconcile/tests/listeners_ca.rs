//! The CA of listeners: the Secret that applications trust, and a person's CA as the issuer.

use std::sync::Arc;

use p12_keystore::{KeyStore, Pkcs12ImportPolicy};
use rustls::RootCertStore;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use serde_json::{Value, json};

use super::listeners::{change, names_of, secret_data, start};
use super::provided::{Fixture, company};
use super::reconciler::condition;
use super::{ApiServer, change_spec};
use crate::certificates::SecretData;

const TRUST: &str = "events-cluster-ca-cert";

fn spec(listeners_ca: &Value) -> Value {
    json!({ "listeners": [{ "name": "kafka", "tls": true }], "listenersCa": listeners_ca })
}

/// Asserts that a client with the published CA accepts the listener.
fn assert_trusted(server: &ApiServer) {
    let parse = |pem: &[u8]| -> Vec<CertificateDer<'static>> {
        CertificateDer::pem_slice_iter(pem)
            .map(|it| it.expect("PEM"))
            .collect()
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(parse(&secret_data(server, TRUST)["ca.crt"]));
    #[expect(deprecated, reason = "the operator shares the broker's choice of ring")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build();
    let chain = parse(&secret_data(server, "events-listeners")["kafka.crt"]);
    let name = "events-bootstrap.default.svc".try_into().expect("a name");
    let verified = verifier.expect("a CA").verify_server_cert(
        &chain[0],
        &chain[1..],
        &name,
        &[],
        UnixTime::now(),
    );
    verified.expect("the chain is complete");
}

#[tokio::test]
async fn the_truststore_has_all_trusted_cas_and_is_written_only_when_they_change() {
    let (server, operator) = start(&spec(&Value::Null)).await;
    let certificates = |data: &SecretData| {
        let password = String::from_utf8_lossy(&data["ca.password"]);
        let opened = KeyStore::from_pkcs12(&data["ca.p12"], &password, Pkcs12ImportPolicy::Strict);
        opened.expect("the password fits").entries_len()
    };
    let first = secret_data(&server, TRUST);
    assert_eq!(
        first.keys().collect::<Vec<_>>(),
        ["ca.crt", "ca.p12", "ca.password"]
    );
    assert_eq!(certificates(&first), 1);
    change_spec(
        &server,
        &json!({ "inheritedMetadata": { "labels": { "team": "a" } } }),
    );
    operator.settle().await;
    assert!(secret_data(&server, TRUST) == first);

    change(&server, "secrets", "events-listeners-authority", |it| {
        it["metadata"]["annotations"]["chronik.io/rotate-authority"] = json!("1");
    });
    operator.settle().await;
    assert_eq!(certificates(&secret_data(&server, TRUST)), 2);
    server.delete("secrets", TRUST);
    operator.settle().await;
    assert_eq!(
        secret_data(&server, TRUST)["ca.password"],
        first["ca.password"]
    );
}

#[tokio::test]
async fn a_persons_ca_issues_the_certificates_until_the_spec_says_otherwise() {
    let ([root, ..], secret) = company();
    let fixture = Fixture::start(&spec(&json!({ "secretName": "own" })), &secret).await;
    let server = &fixture.server;
    assert_eq!(secret_data(server, TRUST)["ca.crt"], root.as_bytes());
    assert_trusted(server);
    assert_eq!(server.get("secrets", "events-listeners-authority"), None);
    let stored = || [TRUST, "events-listeners"].map(|it| secret_data(server, it));
    let before = stored();

    let (_, other) = company();
    let mut wrong_key = other.clone();
    wrong_key.insert("tls.key".to_owned(), secret["tls.key"].clone());
    for (data, part) in [
        (wrong_key, "does not belong"),
        (SecretData::new(), "no certificate of a CA"),
    ] {
        fixture.put(&data).await;
        fixture.assert_stalled("CertificateUnusable", part);
        assert!(stored() == before);
    }
    fixture.put(&other).await;
    assert_eq!(condition(server, "Stalled")["status"], "False");
    assert!(stored() != before);
    assert_trusted(server);

    let before = stored();
    change_spec(server, &json!({ "future": true }));
    fixture.operator.settle().await;
    assert!(stored() == before, "although the resource can't be read");

    change(server, "chronikclusters", "events", |it| {
        let spec = it["spec"].as_object_mut().expect("a spec");
        spec.retain(|field, _| field != "future" && field != "listenersCa");
    });
    fixture.operator.settle().await;
    let own = secret_data(server, "events-listeners-authority");
    assert_eq!(secret_data(server, TRUST)["ca.crt"], own["ca.crt"]);
    assert_trusted(server);
}

#[tokio::test]
async fn no_node_starts_before_a_persons_ca_can_issue_its_certificate() {
    let (_, mut secret) = company();
    secret.remove("tls.key");
    let fixture = Fixture::start(&spec(&json!({ "secretName": "own" })), &secret).await;
    fixture.assert_stalled("CertificateUnusable", "spec.listenersCa");
    assert_eq!(names_of(&fixture.server, "statefulsets"), [""; 0]);
}
