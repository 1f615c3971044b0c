//! The file for a source, the record, and the status.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::{Value, json};

use super::record::{MirrorRecord, PromotionTiming};
use super::source::{SourceProblem, SourceSecret, properties, secret_names};
use super::status::fields;
use crate::admin::mirror_proto::{
    Finding, Mirror, MirrorGroup, MirrorPhase, MirrorTopic, Promotion, PromotionState, TopicState,
};
use crate::crd::{ChronikMirrorSpec, MirrorSource};

static CERTIFICATE: LazyLock<String> = LazyLock::new(|| {
    let issued = rcgen::generate_simple_self_signed(["old".to_owned()]);
    issued.expect("a certificate").cert.pem()
});
const KEY: &str = "-----BEGIN PRIVATE KEY-----\nBBBB\n-----END PRIVATE KEY-----\n";

/// The file for a source with these fields. The Secret `open` has the label, and `closed` has the same entries.
fn file(mut fields: Value) -> Result<String, SourceProblem> {
    fields["bootstrapServers"] = json!("old:9093");
    let source: MirrorSource = serde_json::from_value(fields).expect("a source");
    let both = [KEY, &CERTIFICATE].concat();
    let entries = [
        ("password", " a\\b\"c\nä=${x} "),
        ("user.crt", &CERTIFICATE),
        ("user.key", KEY),
        ("both.pem", &both),
    ];
    let secret = |name: &String| SourceSecret {
        entries: entries.map(|(k, v)| (k.to_owned(), v.into())).into(),
        is_password_source: name == "open",
    };
    let names = secret_names(&source).into_iter();
    let names = names.filter(|it| *it != "missing");
    let secrets: BTreeMap<_, _> = names.map(|it| (it.clone(), secret(it))).collect();
    properties(&source, &secrets)
}

fn login(kind: &str, secret: &str, entry: &str) -> Value {
    let password = json!({ "secretName": secret, "password": entry });
    json!({ "authentication": { "type": kind, "username": "m\"e", "passwordSecret": password } })
}

fn client_certificate(secret: &str) -> Value {
    let pair = json!({ "secretName": secret, "certificate": "user.crt", "key": "user.key" });
    json!({ "tls": {}, "authentication": { "type": "tls", "certificateAndKey": pair } })
}

fn oauth(secret: &str, url: &str) -> Value {
    json!({ "authentication": {
        "type": "oauth", "tokenEndpointUri": url, "clientId": "id", "scope": "kafka",
        "clientSecret": { "secretName": secret, "key": "password" },
        "tlsTrustedCertificates": [{ "secretName": "closed", "certificate": "user.crt" }],
    } })
}

#[test]
fn mirror_rule_18_a_password_is_escaped_for_jaas_and_then_for_the_file() {
    let mut source = login("scram-sha-512", "open", "password");
    let trusted = json!({ "secretName": "closed", "certificate": "both.pem" });
    source["tls"] = json!({ "trustedCertificates": [trusted] });
    assert_eq!(
        file(source).expect("a file").lines().collect::<Vec<_>>(),
        [
            "bootstrap.servers=old:9093",
            "security.protocol=SASL_SSL",
            "ssl.truststore.type=PEM",
            &format!(
                "ssl.truststore.certificates={}",
                CERTIFICATE.replace('\n', r"\n")
            ),
            "sasl.mechanism=SCRAM-SHA-512",
            r#"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="m\\"e" password=" a\\\\b\\"c\\n\u00e4=${x} ";"#,
        ]
    );
}

#[test]
fn each_kind_of_login_has_its_settings() {
    for (source, parts) in [
        (json!({}), &["protocol=PLAINTEXT\n"][..]),
        (json!({ "tls": {} }), &["protocol=SSL\n"]),
        (
            login("plain", "open", "password"),
            &["=SASL_PLAINTEXT\n", "=PLAIN\n", "PlainLoginModule"],
        ),
        (
            login("scram-sha-256", "open", "password"),
            &["=SCRAM-SHA-256\n"],
        ),
        (
            client_certificate("open"),
            &["=SSL\n", "chain=-----BEGIN CERT", "key=-----BEGIN PRIVATE"],
        ),
        (
            oauth("open", "https://login/token"),
            &[
                "=OAUTHBEARER\n",
                "endpoint.url=https://login/token\n",
                r#" clientId="id" clientSecret=" a"#,
                r#" scope="kafka" "#,
                r#" ssl.truststore.certificates="-----BEGIN CERTIFICATE-----\\nMII"#,
            ],
        ),
    ] {
        let file = file(source).expect("a file");
        assert!(parts.iter().all(|it| file.contains(it)), "{file}");
    }
}

#[test]
fn credentials_need_the_label_and_no_key_is_sent_as_a_password() {
    let unlabelled = "PasswordSourceUnlabelled";
    let no_certificate = json!({ "secretName": "closed", "certificate": "password" });
    for (source, reason) in [
        (login("plain", "closed", "password"), unlabelled),
        (client_certificate("closed"), unlabelled),
        (oauth("closed", "https://login"), unlabelled),
        (oauth("open", "file:///token"), "InvalidSource"),
        (login("plain", "missing", "password"), "SecretNotFound"),
        (login("plain", "open", "other"), "SecretUnusable"),
        (login("plain", "open", "user.key"), "SecretUnusable"),
        (login("plain", "open", "both.pem"), "SecretUnusable"),
        (
            json!({ "tls": { "trustedCertificates": [no_certificate] } }),
            "SecretUnusable",
        ),
    ] {
        assert_eq!(file(source).map_err(|it| it.reason), Err(reason));
    }
}

fn spec(mut fields: Value) -> ChronikMirrorSpec {
    fields["cluster"] = json!("events");
    fields["source"] = json!({ "bootstrapServers": "old:9092" });
    fields["topics"] = json!({ "include": [".*"] });
    serde_json::from_value(fields).expect("a spec")
}

fn with_promotion(state: PromotionState) -> Mirror {
    Mirror {
        phase: MirrorPhase::Running.into(),
        promotion: Some(Promotion {
            state: state.into(),
            ..Promotion::default()
        }),
        ..Mirror::default()
    }
}

#[test]
fn mirror_rule_21_the_pause_after_a_refused_promotion_doubles_until_the_spec_changes() {
    let first = spec(json!({ "promote": { "all": true } }));
    let promote = first.promote.as_ref().expect("it was set");
    let (mut record, refused) = (
        MirrorRecord::default(),
        with_promotion(PromotionState::Refused),
    );
    let turn = |record: &MirrorRecord, now| record.promotion_timing(promote, &refused, now);
    assert_eq!(turn(&record, 0), PromotionTiming::Now);
    for pause in [60, 120, 240, 480, 960, 1920, 3840, 3840] {
        record.began_promotion(promote, 0);
        record.follow(None, &first);
        assert_eq!(turn(&record, 60 + pause - 1), PromotionTiming::Later);
        assert_eq!(turn(&record, 60 + pause), PromotionTiming::IfUnobstructed);
    }
    let cancelled = with_promotion(PromotionState::Cancelled);
    let later = record.promotion_timing(promote, &cancelled, i64::MAX);
    assert_eq!(later, PromotionTiming::Later);

    let second = spec(json!({ "promote": { "all": true, "attempt": 2 } }));
    record.follow(None, &second);
    assert_eq!(turn(&record, 0), PromotionTiming::Now);
}

#[test]
fn mirror_rule_24_a_failover_that_stays_in_the_spec_does_not_undo_a_fail_back() {
    for failover in [json!({ "all": true }), json!({ "topics": ["orders"] })] {
        let (with, without) = (spec(json!({ "failover": failover })), spec(json!({})));
        let mut record = MirrorRecord::default();
        assert!(record.failover(&with).is_some());
        record.complete_failover(&with);
        record.follow(None, &with);
        record.observe(&with, &with_promotion(PromotionState::Promoted));
        assert_eq!(record.failover(&with), None);

        record.follow(None, &without);
        record.follow(None, &with);
        assert!(record.failover(&with).is_some());
    }
}

fn topic(name: &str, state: TopicState, lag: Option<u64>) -> MirrorTopic {
    MirrorTopic {
        name: name.to_owned(),
        state: state.into(),
        lag_records: lag,
        lag_ms: lag,
        ..MirrorTopic::default()
    }
}

#[test]
fn the_lag_is_rounded_up_and_unknown_if_that_of_a_copied_topic_is() {
    let lag = |lags: &[Option<u64>]| {
        let copied = lags.iter().map(|it| topic("a", TopicState::Mirroring, *it));
        let mirror = Mirror {
            topics: copied
                .chain([topic("b", TopicState::Stopped, None)])
                .collect(),
            ..Mirror::default()
        };
        let status = fields(&mirror);
        json!([status["lagRecords"], status["lagSeconds"]])
    };
    assert_eq!(lag(&[Some(0), Some(99)]), json!([99, 0]));
    assert_eq!(lag(&[Some(12_000), Some(1)]), json!([13_000, 12]));
    assert_eq!(lag(&[Some(u64::MAX), Some(1)])[0], i64::MAX);
    assert_eq!(lag(&[Some(1), None]), json!([null, null]));
    assert_eq!(fields(&Mirror::default())["lagRecords"], Value::Null);
}

#[test]
fn a_status_is_bounded_and_has_the_failures_first() {
    let long = "\u{1b}ä".repeat(1000);
    let mut mirror = with_promotion(PromotionState::Refused);
    for index in 0..1000 {
        let name = format!("{index}{long}");
        mirror.topics.push(MirrorTopic {
            reason: long.clone(),
            ..topic(&name, TopicState::Paused, None)
        });
        mirror.groups.push(MirrorGroup {
            name,
            reason: long.clone(),
            ..MirrorGroup::default()
        });
        mirror.findings.push(Finding {
            message: long.clone(),
            ..Finding::default()
        });
    }
    mirror.promotion.as_mut().expect("it was set").obstacles = vec![long; 1000];
    mirror.topics.push(topic("z", TopicState::Failed, None));
    let status = fields(&mirror);
    assert_eq!(status["topicCount"], 1001);
    assert_eq!(
        status["topics"][0],
        json!({ "name": "z", "state": "Failed" })
    );
    let text = status.to_string();
    assert!(text.len() < 256 << 10, "{} bytes", text.len());
    assert!(!text.contains("\\u001b"));
}
