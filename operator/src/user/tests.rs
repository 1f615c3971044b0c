//! The requests, the credentials and the Secret of a user.

use std::process::Command;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Secret;
use serde_json::{Value, json};

use super::credentials::{self, JAAS_CONFIG};
use super::secret::{self, Ownership};
use super::{name, permissions};
use crate::certificates::clients::{ClientsCa, USER_CERTIFICATE, USER_KEY};
use crate::certificates::keystore::{self, KEYSTORE, KEYSTORE_PASSWORD, TRUSTSTORE};
use crate::certificates::{CA, CaPurpose, ClusterCa, SecretData};
use crate::crd::ChronikUser;

fn user(mut spec: Value) -> ChronikUser {
    spec["cluster"] = json!("events");
    let object = json!({ "metadata": { "name": "app", "uid": "1" }, "spec": spec });
    serde_json::from_value(object).expect("a user")
}

fn authority() -> ClientsCa {
    let ca = ClusterCa::load_or_create(CaPurpose::Clients, None, "c", Timestamp::now(), false);
    ClientsCa::read(ca.expect("an authority").data()).expect("it has a certificate")
}

fn with_keystore(authority: &ClientsCa, current: &SecretData, now: Timestamp) -> SecretData {
    let user = user(json!({ "authentication": { "type": "tls", "pkcs12": true } }));
    credentials::certificate_entries(&user, authority, current, now).expect("a certificate")
}

#[test]
fn a_user_with_a_certificate_is_named_by_its_subject() {
    let of = |kind: &str| name(&user(json!({ "authentication": { "type": kind } })));
    let names = ["scram-sha-512", "tls", "tls-external"].map(of);
    assert_eq!(names, ["app", "CN=app", "CN=app"]);
    assert_eq!(name(&user(json!({ "userName": "CN=a,O=b" }))), "CN=a,O=b");
}

#[test]
fn each_operation_of_a_rule_is_an_acl() {
    let rules = json!([
        { "resource": { "type": "topic", "name": "orders" }, "operations": ["Read", "DescribeConfigs"] },
        { "resource": { "type": "transactionalId", "name": "app-", "patternType": "prefix" }, "operations": ["Write"] },
        { "resource": { "type": "cluster" }, "operations": ["All"], "type": "deny", "host": "::1" },
    ]);
    let rules: Vec<_> = serde_json::from_value(rules).expect("rules");
    let request = permissions::acls_request("CN=app", &rules, 7);
    let acls = request.create.into_iter().map(|it| {
        let resource = [it.resource_type, it.pattern_type, it.name].join(" ");
        [
            it.permission_type,
            it.principal,
            it.host,
            it.operation,
            resource,
        ]
        .join(" ")
    });
    assert_eq!(
        acls.collect::<Vec<_>>(),
        [
            "ALLOW User:CN=app * READ TOPIC LITERAL orders",
            "ALLOW User:CN=app * DESCRIBE_CONFIGS TOPIC LITERAL orders",
            "ALLOW User:CN=app * WRITE TRANSACTIONAL_ID PREFIXED app-",
            "DENY User:CN=app ::1 ALL CLUSTER LITERAL kafka-cluster",
        ]
    );
    assert_eq!(request.delete[0].principal(), "User:CN=app");
}

#[test]
fn the_jaas_configuration_quotes_the_password() {
    let entries = credentials::password_entries(&user(json!({})), "a\"b\\c\n");
    assert_eq!(
        String::from_utf8_lossy(&entries[JAAS_CONFIG]),
        r#"org.apache.kafka.common.security.scram.ScramLoginModule required username="app" password="a\"b\\c\n";"#
    );
}

#[test]
fn a_renewal_replaces_the_keystore_and_keeps_its_password() {
    let (authority, now) = (authority(), Timestamp::now());
    let first = with_keystore(&authority, &SecretData::new(), now);
    let after = |days: i64| now + SignedDuration::from_hours(24 * days);
    assert!(with_keystore(&authority, &first, after(200)) == first);
    let renewed = with_keystore(&authority, &first, after(300));
    for entry in [USER_CERTIFICATE, USER_KEY, KEYSTORE] {
        assert!(renewed[entry] != first[entry], "{entry}");
    }
    assert!(renewed[KEYSTORE_PASSWORD] == first[KEYSTORE_PASSWORD]);
}

#[test]
fn openssl_and_java_read_the_keystore_and_the_truststore() {
    let mut entries = with_keystore(&authority(), &SecretData::new(), Timestamp::now());
    let password = String::from_utf8_lossy(&entries[KEYSTORE_PASSWORD]).into_owned();
    keystore::add_truststore(&mut entries, &SecretData::new(), &password).expect("a CA");
    let text = |entry: &str| String::from_utf8_lossy(&entries[entry]).into_owned();
    let folder = tempfile::tempdir().expect("a folder");
    for file in [KEYSTORE, TRUSTSTORE] {
        std::fs::write(folder.path().join(file), &entries[file]).expect("written");
    }
    let run = |command: &str| {
        let mut words = command.split(' ');
        let mut command = Command::new(words.next()?);
        command.args(words).current_dir(folder.path());
        let Ok(output) = command.env("PASSWORD", text(KEYSTORE_PASSWORD)).output() else {
            let program = command.get_program().display();
            chronik_test_support::skip(&format!("{program} is not installed"));
            return None;
        };
        assert!(output.status.success(), "{output:?}");
        Some(String::from_utf8_lossy(&output.stdout).into_owned())
    };
    if let Some(pem) = run("openssl pkcs12 -in user.p12 -passin env:PASSWORD -nodes") {
        assert!(pem.contains(&text(USER_CERTIFICATE)) && pem.contains(&text(USER_KEY)));
    }
    if let Some(pem) = run("openssl pkcs12 -in ca.p12 -passin env:PASSWORD") {
        assert!(pem.contains(&text(CA)), "{pem}");
    }
    if let Some(list) = run("keytool -list -keystore ca.p12 -storepass:env PASSWORD") {
        assert!(list.contains("trustedCertEntry"), "{list}");
    }
    // A certificate request needs the private key.
    if let Some(pem) = run("keytool -certreq -alias app -keystore user.p12 -storepass:env PASSWORD")
    {
        assert!(pem.contains("CERTIFICATE REQUEST"), "{pem}");
    }
}

#[test]
fn only_a_secret_that_the_operator_has_made_is_the_users() {
    let ownership = |made_for: Option<&str>, owner: Option<(&str, &str)>| {
        let owner = owner.map(
            |(kind, uid)| json!({ "apiVersion": "v1", "kind": kind, "name": "app", "uid": uid }),
        );
        let metadata = json!({
            "annotations": made_for.map(|name| json!({ "chronik.io/user": name })),
            "ownerReferences": Vec::from_iter(owner),
        });
        let secret: Secret =
            serde_json::from_value(json!({ "metadata": metadata })).expect("a Secret");
        secret::ownership(&secret, &user(json!({})))
    };
    let app = Some("app");
    assert_eq!(ownership(app, Some(("ChronikUser", "1"))), Ownership::Own);
    assert_eq!(ownership(app, None), Ownership::Own);
    assert_eq!(
        ownership(app, Some(("ChronikUser", "0"))),
        Ownership::Leaving
    );
    assert_eq!(
        ownership(app, Some(("SealedSecret", "2"))),
        Ownership::Foreign
    );
    assert_eq!(ownership(Some("other"), None), Ownership::Foreign);
    assert_eq!(ownership(None, None), Ownership::Foreign);
}
