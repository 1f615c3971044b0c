//! What brokers get from a person's Secrets: only good certificates, and only the intended CAs.

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    date_time_ymd,
};
use serde_json::{Value, json};

use super::listeners::{
    assign_load_balancers, change, encoded, internal, names_of, outside, secret_data,
};
use super::reconciler::{Reconciler, condition};
use super::{ApiServer, change_spec, cluster, create_pods};
use crate::certificates::SecretData;

const INTERNAL_HOSTS: [&str; 2] = ["events-bootstrap.default.svc", "*.Events-Nodes.default.svc"];

fn entries<const N: usize>(entries: [(&str, String); N]) -> SecretData {
    entries
        .map(|(name, text)| (name.to_owned(), text.into_bytes()))
        .into()
}

fn pair(hosts: &[&str], change: impl FnOnce(&mut CertificateParams)) -> SecretData {
    let hosts: Vec<String> = hosts.iter().map(|it| (*it).to_owned()).collect();
    let mut params = CertificateParams::new(hosts).expect("host names");
    change(&mut params);
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
    let certificate = params.self_signed(&key).expect("a certificate");
    entries([
        ("tls.crt", certificate.pem()),
        ("tls.key", key.serialize_pem()),
    ])
}

fn good(hosts: &[&str]) -> SecretData {
    pair(hosts, |_| {})
}

/// A cluster whose spec names the Secret `own`.
pub(super) struct Fixture {
    pub(super) server: ApiServer,
    pub(super) operator: Reconciler,
}

impl Fixture {
    pub(super) async fn start(spec: &Value, own: &SecretData) -> Self {
        let server = ApiServer::new();
        server.put("chronikclusters", cluster("events", spec));
        let fixture = Self {
            operator: Reconciler::new(&server),
            server,
        };
        fixture.put(own).await;
        if !fixture.server.list("statefulsets").is_empty() {
            create_pods(&fixture.server, "events-main");
            fixture.operator.settle().await;
        }
        fixture
    }

    pub(super) async fn put(&self, data: &SecretData) {
        let secret = json!({ "metadata": { "name": "own" }, "data": encoded(data) });
        self.server.put("secrets", secret);
        self.operator.settle().await;
    }

    async fn annotate(&self, name: &str, value: &str) {
        change(&self.server, "secrets", "own", |it| {
            it["metadata"]["annotations"][name] = json!(value);
        });
        self.operator.settle().await;
    }

    fn copy(&self, entry: &str) -> Vec<u8> {
        secret_data(&self.server, "events-listeners")[entry].clone()
    }

    #[track_caller]
    pub(super) fn assert_stalled(&self, reason: &str, part: &str) {
        let stalled = condition(&self.server, "Stalled");
        let message = stalled["message"].as_str().expect("a message");
        assert!(
            stalled["reason"] == reason && message.contains(part),
            "{part}: {stalled}"
        );
    }
}

fn with_own_certificate() -> Value {
    json!({ "listeners": [{ "name": "kafka", "tls": true, "certificate": { "secretName": "own" } }] })
}

#[tokio::test]
async fn a_bad_certificate_does_not_replace_the_last_good_one() {
    let first = good(&INTERNAL_HOSTS);
    let fixture = Fixture::start(&with_own_certificate(), &first).await;
    let with_entry = |name: &str, value: Vec<u8>| {
        let mut data = good(&INTERNAL_HOSTS);
        data.insert(name.to_owned(), value);
        data
    };
    let cut = b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    for (data, why) in [
        (
            with_entry("tls.key", first["tls.key"].clone()),
            "does not belong",
        ),
        (
            with_entry("tls.key", b"secret".to_vec()),
            "no unencrypted private key",
        ),
        (
            with_entry("tls.crt", [&first["tls.crt"][..], &cut[..]].concat()),
            "is damaged",
        ),
        (
            pair(&INTERNAL_HOSTS, |it| {
                it.not_after = date_time_ymd(2020, 1, 1);
            }),
            "expired at 2020-01-01",
        ),
        (
            pair(&INTERNAL_HOSTS, |it| {
                it.not_before = date_time_ymd(3000, 1, 1);
            }),
            "not valid before 3000",
        ),
        (
            pair(&INTERNAL_HOSTS, |it| {
                it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
            }),
            "lacks serverAuth",
        ),
        (
            good(&INTERNAL_HOSTS[1..]),
            "not valid for events-bootstrap.default.svc (",
        ),
        (
            good(&["*.default.svc"]),
            "not valid for events-main-0.events-nodes.default.svc, ",
        ),
    ] {
        fixture.put(&data).await;
        fixture.assert_stalled("CertificateUnusable", why);
        assert_eq!(
            condition(&fixture.server, "ListenersReady")["reason"],
            "CertificateUnusable"
        );
        assert_eq!(fixture.copy("kafka.crt"), first["tls.crt"], "{why}");
        assert_eq!(fixture.copy("kafka.key"), first["tls.key"], "{why}");
    }
    let next = good(&INTERNAL_HOSTS);
    fixture.put(&next).await;
    assert_eq!(fixture.copy("kafka.crt"), next["tls.crt"]);
    assert_eq!(
        condition(&fixture.server, "ListenersReady")["status"],
        "True"
    );
}

#[tokio::test]
async fn a_certificate_for_other_names_is_used_only_on_request() {
    let other = good(&["example.com"]);
    let fixture = Fixture::start(&with_own_certificate(), &other).await;
    fixture.assert_stalled("CertificateUnusable", "chronik.io/check-names=false");
    assert_eq!(names_of(&fixture.server, "statefulsets"), [""; 0]);
    fixture.annotate("chronik.io/check-names", "false").await;
    assert_eq!(fixture.copy("kafka.crt"), other["tls.crt"]);
    assert_eq!(condition(&fixture.server, "Stalled")["status"], "False");
}

#[tokio::test]
async fn an_address_that_the_certificate_lacks_is_reported_and_does_not_end_its_renewals() {
    let mut listener = outside("LoadBalancer", true);
    listener["certificate"] = json!({ "secretName": "own" });
    let hosts = ["192.0.2.0", "192.0.2.1", "192.0.2.3"];
    let fixture = Fixture::start(
        &json!({ "listeners": [internal(), listener] }),
        &good(&hosts),
    )
    .await;
    assign_load_balancers(&fixture.server, "192.0.2.");
    let renewed = good(&hosts);
    fixture.put(&renewed).await;
    fixture.assert_stalled("CertificateUnusable", "not valid for 192.0.2.2 (");
    assert_eq!(fixture.copy("outside.crt"), renewed["tls.crt"]);
    fixture.put(&good(&hosts[1..])).await;
    assert_eq!(fixture.copy("outside.crt"), renewed["tls.crt"]);

    fixture.server.delete("secrets", "events-listeners");
    fixture.put(&renewed).await;
    assert_eq!(
        fixture.copy("outside.crt"),
        renewed["tls.crt"],
        "pods need one to start"
    );
}

#[tokio::test]
async fn pods_get_no_listener_whose_certificate_was_refused() {
    let spec = |listener: Value| json!({ "listeners": [internal(), listener] });
    let fixture = Fixture::start(
        &spec(outside("LoadBalancer", false)),
        &good(&["example.com"]),
    )
    .await;
    assign_load_balancers(&fixture.server, "192.0.2.");
    fixture.operator.settle().await;
    let before = fixture.server.list("statefulsets");
    let mut listener = outside("LoadBalancer", true);
    listener["certificate"] = json!({ "secretName": "own" });
    change_spec(&fixture.server, &spec(listener));
    fixture.operator.settle().await;
    fixture.assert_stalled("CertificateUnusable", "not valid for 192.0.2.0, ");
    assert_eq!(fixture.server.list("statefulsets"), before);
}

/// The certificates of a root, of a CA below it, and of one below that. Also the last one's Secret, as
/// cert-manager writes it.
pub(super) fn company() -> ([String; 3], SecretData) {
    let (mut above, mut last_key) = (None::<Issuer<'_, KeyPair>>, String::new());
    let [root, division, kafka] = ["root", "division", "kafka"].map(|name| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
        let certificate = match &above {
            Some(issuer) => params.signed_by(&key, issuer),
            None => params.self_signed(&key),
        };
        last_key = key.serialize_pem();
        above = Some(Issuer::new(params, key));
        certificate.expect("a certificate").pem()
    });
    let secret = entries([
        ("ca.crt", root.clone()),
        ("tls.crt", format!("{kafka}{division}")),
        ("tls.key", last_key),
    ]);
    ([root, division, kafka], secret)
}

fn with_own_authority() -> Value {
    let listener = json!({ "name": "kafka", "tls": true, "authentication": { "type": "Tls" } });
    json!({ "listeners": [listener], "clientsCa": { "secretName": "own" } })
}

#[tokio::test]
async fn listeners_trust_an_intermediate_authority_without_those_above_it() {
    let ([root, division, kafka], mut secret) = company();
    let fixture = Fixture::start(&with_own_authority(), &secret).await;
    assert_eq!(fixture.copy("clients_ca.crt"), kafka.as_bytes());
    assert_eq!(condition(&fixture.server, "Stalled")["status"], "False");

    fixture.annotate("chronik.io/trust", "everybody").await;
    fixture.assert_stalled("CertificateUnusable", "must be issuer or all");
    secret.insert(
        "tls.crt".to_owned(),
        format!("{kafka}{}", &division[..99]).into(),
    );
    fixture.put(&secret).await;
    fixture.assert_stalled("CertificateUnusable", "is damaged");
    assert_eq!(fixture.copy("clients_ca.crt"), kafka.as_bytes());

    fixture.put(&entries([("ca.crt", root.clone())])).await;
    assert_eq!(fixture.copy("clients_ca.crt"), root.as_bytes());
}

#[tokio::test]
async fn authorities_that_are_trusted_already_stay_until_a_person_decides() {
    let ([root, division, kafka], secret) = company();
    let fixture = Fixture::start(&with_own_authority(), &secret).await;
    // As release 0.2 has copied them.
    let all = format!("{root}{kafka}{division}").into_bytes();
    let mut files = secret_data(&fixture.server, "events-listeners");
    files.insert("clients_ca.crt".to_owned(), all.clone());
    change(&fixture.server, "secrets", "events-listeners", |it| {
        it["data"] = encoded(&files);
    });
    fixture.operator.settle().await;
    fixture.assert_stalled(
        "ClientsCaAmbiguous",
        r#"still trust "CN=division", "CN=root"."#,
    );
    assert_eq!(fixture.copy("clients_ca.crt"), all);

    for (trust, expected) in [("issuer", kafka.into_bytes()), ("all", all)] {
        fixture.annotate("chronik.io/trust", trust).await;
        assert_eq!(fixture.copy("clients_ca.crt"), expected);
        assert_eq!(condition(&fixture.server, "Stalled")["status"], "False");
    }
}
