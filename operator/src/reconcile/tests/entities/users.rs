//! Users, and their Secrets.

use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use p12_keystore::{KeyStore, Pkcs12ImportPolicy};
use serde_json::{Value, json};

use super::brokers::CLUSTER_ID;
use crate::certificates::{CaPurpose, ClusterCa, SecretData, keystore};
use crate::crd::ChronikUser;
use crate::names;
use crate::user::secret;

type Fixture = super::Fixture<ChronikUser>;

/// A user with a password, an ACL and a quota.
fn spec() -> Value {
    let rule = json!({ "resource": { "type": "topic", "name": "orders" }, "operations": ["Read"] });
    json!({
        "authentication": { "type": "scram-sha-512" },
        "authorization": { "acls": [rule] },
        "quotas": { "producerByteRate": 1000 },
    })
}

pub(super) fn password_from(secret: &str) -> Value {
    let source = json!({ "valueFrom": { "secretKeyRef": { "name": secret, "key": "password" } } });
    json!({ "authentication": { "type": "scram-sha-512", "password": source } })
}

fn entries(fixture: &Fixture) -> SecretData {
    let object = fixture.server.get("secrets", "app").expect("a Secret");
    secret::entries(&serde_json::from_value::<Secret>(object).expect("a Secret"))
}

fn keys(fixture: &Fixture) -> Vec<String> {
    entries(fixture).into_keys().collect()
}

/// The password of the user `app`, which must be the same in its Secret and in the brokers.
fn password(fixture: &Fixture) -> String {
    let password = fixture.brokers.metadata().passwords["app"].clone();
    assert_eq!(entries(fixture)["password"], password.as_bytes());
    password
}

pub(super) fn put_secret(fixture: &Fixture, name: &str, entries: &SecretData) {
    let data = entries.iter();
    let data = data.map(|(key, value)| (key.clone(), json!(ByteString(value.clone()))));
    let data = Value::Object(data.collect());
    fixture.server.put(
        "secrets",
        json!({ "metadata": { "name": name }, "data": data }),
    );
}

pub(super) fn put_password(fixture: &Fixture, name: &str, password: &str) {
    put_unlabelled_password(fixture, name, password);
    let labels = json!({ names::PASSWORD_SOURCE: "true" });
    fixture.change("secrets", name, json!({ "metadata": { "labels": labels } }));
}

pub(super) fn put_unlabelled_password(fixture: &Fixture, name: &str, password: &str) {
    put_secret(
        fixture,
        name,
        &[("password".to_owned(), password.into())].into(),
    );
}

pub(super) fn put_authority(fixture: &Fixture) {
    let ca = ClusterCa::load_or_create(CaPurpose::Clients, None, "c", Timestamp::now(), false);
    put_secret(
        fixture,
        "events-clients-authority",
        ca.expect("an authority").data(),
    );
}

pub(super) fn rotate(fixture: &Fixture, value: &str) {
    fixture.put(
        "app",
        json!({ "metadata": { "annotations": { secret::ROTATE: value } } }),
    );
}

#[tokio::test]
async fn a_restarted_operator_repairs_the_user_and_writes_only_an_event_about_that() {
    let mut fixture = Fixture::start().await;
    fixture.apply("app", spec()).await;
    assert_eq!(fixture.ready("app"), "True AclsNotEnforced");
    assert_eq!(keys(&fixture), ["password", "sasl.jaas.config"]);
    let (before, writes) = (password(&fixture), fixture.server.writes());
    assert_eq!(before.len(), 32);

    fixture.brokers.metadata().passwords.clear();
    fixture.brokers.metadata().acls.clear();
    fixture.restart().await;
    fixture.settle().await;
    assert_eq!(password(&fixture), before);
    fixture.check().await;
    assert_eq!(fixture.server.writes()[writes.len()..], ["POST events/"]);
    let warning = &fixture.warnings("app")[0];
    assert!(
        warning.starts_with("DriftCorrected: ") && warning.contains("the ACLs and the password."),
        "{warning}"
    );
    let metadata = fixture.brokers.metadata();
    assert_eq!(metadata.acls.len(), 1);
    assert_eq!(
        json!(metadata.quotas),
        json!({ "app": { "producer_byte_rate": 1000.0 } })
    );
}

#[tokio::test]
async fn a_group_has_acls_apart_from_users_with_similar_names() {
    let mut fixture = Fixture::start().await;
    for (resource, field, name) in [
        ("a", "groupName", "sales"),
        ("b", "userName", "sales"),
        ("c", "userName", "Group:sales"),
    ] {
        let spec = json!({ field: name, "authorization": spec()["authorization"] });
        fixture.apply(resource, spec).await;
        assert_eq!(fixture.ready(resource), "True AclsNotEnforced");
    }
    let principals = |fixture: &Fixture| {
        let acls = fixture.brokers.metadata().acls.clone();
        let mut principals: Vec<_> = acls.into_iter().map(|it| it.principal).collect();
        principals.sort();
        principals
    };
    assert_eq!(
        principals(&fixture),
        ["Group:sales", "User:Group:sales", "User:sales"]
    );
    fixture.delete("a");
    fixture.restart().await;
    fixture.settle().await;
    assert_eq!(principals(&fixture), ["User:Group:sales", "User:sales"]);
}

#[tokio::test]
async fn a_user_that_was_deleted_while_the_operator_was_down_is_removed() {
    let mut fixture = Fixture::start().await;
    fixture.apply("app", spec()).await;
    fixture
        .brokers
        .metadata()
        .passwords
        .insert("admin".into(), "own".into());
    fixture
        .apply("admin", json!({ "quotas": { "requestPercentage": 50 } }))
        .await;
    fixture.delete("app");
    fixture.delete("admin");
    fixture.restart().await;
    fixture.settle().await;
    assert_eq!(fixture.server.get("secrets", "app"), None);
    let metadata = fixture.brokers.metadata();
    assert_eq!((metadata.acls.len(), metadata.quotas.len()), (0, 0));
    assert_eq!(
        json!(metadata.passwords),
        json!({ "admin": "own" }),
        "the operator has not set it"
    );
}

#[tokio::test]
async fn a_password_is_replaced_once_for_each_request_and_if_its_secret_is_deleted() {
    let mut fixture = Fixture::start().await;
    fixture.apply("app", spec()).await;
    let first = password(&fixture);
    rotate(&fixture, "1");
    fixture.settle().await;
    let second = password(&fixture);
    assert_ne!(second, first);
    fixture.restart().await;
    fixture.settle().await;
    assert_eq!(password(&fixture), second);
    fixture.server.delete("secrets", "app");
    fixture.settle().await;
    assert_ne!(password(&fixture), second);
    assert_eq!(fixture.warnings("app"), [""; 0], "a rotation is no drift");
}

#[tokio::test]
async fn the_brokers_get_no_password_that_the_secret_lacks() {
    let mut fixture = Fixture::start().await;
    fixture.apply("app", spec()).await;
    let before = password(&fixture);
    fixture.server.protect("secrets", "app");
    rotate(&fixture, "1");
    fixture.apply("app", json!({ "authorization": null })).await;
    assert_eq!(fixture.ready("app"), "False ObjectRefused");
    assert_eq!(password(&fixture), before);
    assert_eq!(
        fixture.brokers.metadata().acls,
        [],
        "rights are revoked anyway"
    );
}

#[tokio::test]
async fn a_spec_with_a_refused_acl_gives_no_login_and_can_still_take_one_away() {
    let spec = |host: &str| {
        let resource = json!({ "type": "topic", "name": "salaries" });
        let rule =
            json!({ "type": "deny", "resource": resource, "operations": ["Read"], "host": host });
        json!({ "authentication": { "type": "scram-sha-512" }, "authorization": { "acls": [rule] } })
    };
    let mut fixture = Fixture::start().await;
    let has_login = |fixture: &Fixture| fixture.brokers.metadata().passwords.contains_key("app");
    fixture.apply("app", spec("nowhere")).await;
    assert_eq!(fixture.ready("app"), "False Refused");
    assert!(!has_login(&fixture));
    assert_eq!(fixture.server.get("secrets", "app"), None);

    fixture.apply("app", spec("*")).await;
    fixture.apply("app", spec("nowhere")).await;
    assert!(has_login(&fixture));
    fixture
        .apply("app", json!({ "authentication": null }))
        .await;
    assert!(!has_login(&fixture));
}

#[tokio::test]
async fn a_password_follows_the_secret_that_it_is_from() {
    let mut fixture = Fixture::start().await;
    fixture.apply("app", password_from("vault")).await;
    assert_eq!(fixture.ready("app"), "False PasswordNotFound");
    for given in ["first", "second"] {
        put_password(&fixture, "vault", given);
        fixture.restart().await;
        fixture.settle().await;
        assert_eq!(password(&fixture), given);
    }
    fixture
        .apply("app", json!({ "authentication": { "password": null } }))
        .await;
    assert_eq!(password(&fixture), "second");
}

#[tokio::test]
async fn the_key_of_an_authority_is_no_password() {
    let mut fixture = Fixture::start().await;
    put_authority(&fixture);
    let mut spec = password_from("events-clients-authority");
    spec["authentication"]["password"]["valueFrom"]["secretKeyRef"]["key"] = "ca.key".into();
    fixture.apply("app", spec).await;
    assert_eq!(fixture.ready("app"), "False InvalidPassword");
    assert!(fixture.server.get("secrets", "app").is_none());
}

#[tokio::test]
async fn a_secret_that_the_operator_has_not_made_is_never_changed() {
    let mut fixture = Fixture::start().await;
    put_unlabelled_password(&fixture, "app", "theirs");
    let before = fixture.server.get("secrets", "app");
    fixture.apply("app", spec()).await;
    assert_eq!(fixture.ready("app"), "False ForeignObject");
    assert_eq!(fixture.brokers.metadata().passwords.len(), 0);
    fixture.apply("app", password_from("app")).await;
    assert_eq!(password(&fixture), "theirs");
    fixture
        .apply("app", json!({ "authentication": null }))
        .await;
    assert_eq!(fixture.brokers.metadata().passwords.len(), 0);
    fixture.delete("app");
    fixture.settle().await;
    assert_eq!(fixture.server.get("secrets", "app"), before);
}

#[tokio::test]
async fn a_restored_secret_keeps_its_password_and_gets_an_owner() {
    let mut fixture = Fixture::start().await;
    fixture.apply("app", spec()).await;
    let before = password(&fixture);
    fixture.server.delete_only("chronikusers", "app");
    fixture.apply("app", spec()).await;
    assert_eq!(password(&fixture), before);
    fixture.delete("app");
    assert_eq!(fixture.server.get("secrets", "app"), None);
}

#[tokio::test]
async fn another_type_of_authentication_leaves_nothing_of_the_former() {
    let mut fixture = Fixture::start().await;
    fixture.apply("app", spec()).await;
    fixture
        .apply(
            "app",
            json!({ "authentication": { "type": "tls", "pkcs12": true } }),
        )
        .await;
    assert_eq!(fixture.ready("app"), "False NoClientsAuthority");
    put_authority(&fixture);
    fixture.restart().await;
    fixture.settle().await;
    assert_eq!(fixture.status("app")["username"], "CN=app");
    assert_eq!(
        keys(&fixture),
        [
            "ca.crt",
            "user.crt",
            "user.key",
            "user.p12",
            "user.password"
        ]
    );
    assert_eq!(fixture.brokers.metadata().passwords.len(), 0);
    let acls = fixture.brokers.metadata().acls.clone();
    let principals: Vec<_> = acls.iter().map(|it| &it.principal).collect();
    assert_eq!(principals, ["User:CN=app"]);

    let before = entries(&fixture);
    rotate(&fixture, "1");
    fixture.settle().await;
    assert!(entries(&fixture)["user.key"] != before["user.key"]);

    let external = json!({ "type": "tls-external", "pkcs12": null });
    fixture
        .apply("app", json!({ "authentication": external }))
        .await;
    assert_eq!(fixture.server.get("secrets", "app"), None);
    assert_eq!(fixture.status("app").get("secret"), None);
}

#[tokio::test]
async fn a_second_resource_for_a_user_changes_nothing() {
    let mut fixture = Fixture::start().await;
    fixture.apply("app", spec()).await;
    let before = password(&fixture);
    let authentication = json!({ "type": "scram-sha-512" });
    fixture
        .apply(
            "another",
            json!({ "userName": "app", "authentication": authentication }),
        )
        .await;
    assert_eq!(fixture.ready("another"), "False Conflict");
    assert_eq!(fixture.server.get("secrets", "another"), None);
    fixture.delete("another");
    fixture.settle().await;
    assert_eq!(password(&fixture), before);
    assert_eq!(fixture.brokers.metadata().acls.len(), 1);
}

#[tokio::test]
async fn labels_from_the_template_come_and_go_and_those_of_others_stay() {
    let mut fixture = Fixture::start().await;
    let template =
        |labels| json!({ "template": { "secret": { "metadata": { "labels": labels } } } });
    let labels = |fixture: &Fixture| {
        let labels =
            fixture.server.get("secrets", "app").expect("a Secret")["metadata"]["labels"].take();
        ["team", "backup"].map(|label| labels.get(label).is_some())
    };
    fixture.apply("app", spec()).await;
    fixture.change(
        "secrets",
        "app",
        json!({ "metadata": { "labels": { "backup": "daily" } } }),
    );
    fixture
        .apply("app", template(json!({ "team": "shop" })))
        .await;
    assert_eq!(labels(&fixture), [true, true]);
    fixture.apply("app", template(Value::Null)).await;
    assert_eq!(labels(&fixture), [false, true]);
}

#[tokio::test]
async fn nothing_is_copied_from_a_secret_without_the_label() {
    let mut fixture = Fixture::start().await;
    put_unlabelled_password(&fixture, "database", "theirs");
    fixture.apply("app", password_from("database")).await;
    assert_eq!(fixture.ready("app"), "False PasswordSourceUnlabelled");
    assert_eq!(fixture.server.get("secrets", "app"), None);
    assert_eq!(fixture.brokers.metadata().passwords.len(), 0);
    let advice = "`kubectl label secret database chronik.io/password-source=true`";
    assert!(fixture.warnings("app")[0].contains(advice));
}

#[tokio::test]
async fn a_password_that_was_copied_before_the_label_was_needed_keeps_working() {
    let mut fixture = Fixture::start().await;
    put_password(&fixture, "vault", "first");
    fixture.apply("app", password_from("vault")).await;
    for (given, ready, warnings) in [("first", "True", 1), ("second", "False", 2)] {
        put_unlabelled_password(&fixture, "vault", given);
        fixture.check().await;
        assert_eq!(
            fixture.ready("app"),
            format!("{ready} PasswordSourceUnlabelled")
        );
        assert_eq!(fixture.warnings("app").len(), warnings);
        assert_eq!(password(&fixture), "first");
    }
    put_password(&fixture, "vault", "second");
    fixture.check().await;
    assert_eq!(
        (fixture.ready("app"), password(&fixture)),
        ("True Applied".into(), "second".into())
    );
}

const SAVED: &str = "events-chronikusers";

/// Deletes the user and its cluster, and creates the cluster again, as `kubectl delete -f` and `apply -f` do.
async fn create_cluster_again(fixture: &mut Fixture) {
    let mut cluster = fixture
        .server
        .get("chronikclusters", "events")
        .expect("it exists");
    fixture.server.delete("chronikclusters", "events");
    fixture.delete("app");
    fixture.settle().await;
    assert_eq!(fixture.server.get("secrets", "app"), None);
    cluster["metadata"]["uid"].take();
    fixture.server.put("chronikclusters", cluster);
    fixture.restart().await;
}

fn put_claim(fixture: &Fixture) {
    let claim = json!({
        "name": "data", "labels": names::labels("events"), "annotations": { names::CLUSTER_ID: CLUSTER_ID },
    });
    fixture
        .server
        .put("persistentvolumeclaims", json!({ "metadata": claim }));
}

#[tokio::test]
async fn a_user_that_is_applied_later_than_its_cluster_keeps_its_password() {
    let mut fixture = Fixture::start().await;
    put_claim(&fixture);
    fixture.apply("app", spec()).await;
    let before = password(&fixture);
    create_cluster_again(&mut fixture).await;
    let ledger = |fixture: &Fixture| {
        fixture
            .server
            .get("configmaps", SAVED)
            .map(|it| it["data"].clone())
    };
    let with_user = ledger(&fixture);
    fixture.settle().await;
    assert_ne!(ledger(&fixture), with_user, "the user was removed");
    fixture.apply("app", spec()).await;
    assert_eq!(password(&fixture), before);
}

#[tokio::test]
async fn generated_passwords_last_as_long_as_the_volumes() {
    let with_keystore = json!({ "authentication": { "type": "tls", "pkcs12": true } });
    for (spec, entry) in [(spec(), "password"), (with_keystore, "user.password")] {
        let mut fixture = Fixture::start().await;
        put_claim(&fixture);
        put_authority(&fixture);
        fixture.apply("app", spec.clone()).await;
        // Release 0.2 has saved none.
        fixture.server.delete("secrets", SAVED);
        fixture.check().await;
        let before = entries(&fixture)[entry].clone();

        create_cluster_again(&mut fixture).await;
        fixture.apply("app", spec.clone()).await;
        assert_eq!(entries(&fixture)[entry], before);

        fixture.delete("app");
        fixture.apply("app", spec).await;
        assert_ne!(
            entries(&fixture)[entry],
            before,
            "only the user was deleted"
        );
        fixture.delete("app");
        fixture.settle().await;
        assert_eq!(
            fixture.server.get("secrets", SAVED).expect("it stays")["data"],
            json!({})
        );
        fixture.server.delete("persistentvolumeclaims", "data");
        assert_eq!(fixture.server.get("secrets", SAVED), None);
    }
}

#[tokio::test]
async fn a_rotation_is_followed_although_the_cluster_was_created_again() {
    let mut fixture = Fixture::start().await;
    fixture.apply("app", spec()).await;
    let before = password(&fixture);
    create_cluster_again(&mut fixture).await;
    rotate(&fixture, "1");
    fixture.apply("app", spec()).await;
    assert_ne!(password(&fixture), before);
}

#[tokio::test]
async fn passwords_are_not_saved_in_a_secret_of_somebody_else() {
    let mut fixture = Fixture::start().await;
    put_unlabelled_password(&fixture, SAVED, "theirs");
    let before = fixture.server.get("secrets", SAVED);
    fixture.apply("app", spec()).await;
    assert_eq!(fixture.ready("app"), "False ForeignObject");
    assert_eq!(password(&fixture).len(), 32, "the user can log in");
    assert_eq!(fixture.server.get("secrets", SAVED), before);
}

#[tokio::test]
async fn a_password_with_a_line_break_is_used_as_it_is_and_reported() {
    let mut fixture = Fixture::start().await;
    for (given, part) in [
        ("secret\n", "ends with a line break"),
        ("secret\r\n", "ends with a line break"),
        ("\u{feff}secret", "byte order mark"),
        ("secret ", "white space"),
    ] {
        put_password(&fixture, "vault", given);
        fixture.put("app", json!({ "spec": password_from("vault") }));
        fixture.check().await;
        assert_eq!(password(&fixture), given);
        assert_eq!(fixture.ready("app"), "True PasswordHasWhitespace");
        let message = fixture.status("app")["conditions"][0]["message"].to_string();
        assert!(message.contains(part), "{message}");
    }
    put_password(&fixture, "vault", "top secret");
    fixture.check().await;
    assert_eq!(fixture.ready("app"), "True Applied");
}

#[tokio::test]
async fn users_that_a_restore_lacks_are_removed_with_the_ledger_and_reported_without() {
    for has_ledger in [true, false] {
        let mut fixture = Fixture::start().await;
        for name in ["app", "former"] {
            fixture.apply(name, spec()).await;
        }
        let mut certified = spec();
        certified["authentication"]["type"] = json!("tls-external");
        fixture.apply("certified", certified).await;
        assert_eq!(fixture.warnings("events"), [""; 0]);
        let mut ledger = fixture.server.get("configmaps", SAVED).expect("a ledger");
        fixture.server.delete("configmaps", SAVED);
        for name in ["former", "certified"] {
            fixture.delete(name);
        }
        if has_ledger {
            ledger["metadata"]["uid"].take();
            ledger["metadata"]["ownerReferences"] = json!([]);
            fixture.server.put("configmaps", ledger);
        }
        fixture.check().await;
        fixture.check().await;
        let warnings = fixture.warnings("events");
        assert_eq!(
            fixture.brokers.metadata().passwords.contains_key("former"),
            !has_ledger
        );
        assert_eq!(warnings.len(), usize::from(!has_ledger), "{warnings:?}");
        for warning in warnings {
            assert!(warning.starts_with("UnmanagedUsers: "), "{warning}");
            assert!(
                warning.contains(r#": "CN=certified", "former"."#),
                "{warning}"
            );
        }
    }
}

#[tokio::test]
async fn a_keystore_is_kept_until_its_certificate_or_its_password_changes() {
    let mut fixture = Fixture::start().await;
    put_authority(&fixture);
    fixture
        .apply(
            "app",
            json!({ "authentication": { "type": "tls", "pkcs12": true } }),
        )
        .await;
    let first = entries(&fixture);
    // Release 0.2 wrote no checksum.
    let annotations = json!({ keystore::CHECKSUM: null });
    fixture.change(
        "secrets",
        "app",
        json!({ "metadata": { "annotations": annotations } }),
    );
    fixture.check().await;
    assert!(entries(&fixture) == first);

    let chosen = json!({ "user.password": ByteString(b"chosen".to_vec()) });
    fixture.change("secrets", "app", json!({ "data": chosen }));
    fixture.settle().await;
    let second = entries(&fixture);
    assert!(second["user.crt"] == first["user.crt"]);
    let opened = KeyStore::from_pkcs12(&second["user.p12"], "chosen", Pkcs12ImportPolicy::Strict);
    assert!(
        opened
            .expect("it has the new password")
            .entry("app")
            .is_some()
    );

    fixture
        .apply("app", json!({ "authentication": { "validityDays": 7 } }))
        .await;
    for entry in ["user.crt", "user.p12"] {
        assert!(entries(&fixture)[entry] != second[entry], "{entry}");
    }
}
