//! A node that requires SASL, with librdkafka as its client.

use std::time::Instant;

use chronik_base::security::jwt::testing::TestIssuer;
use chronik_tests::clients::create_producer;
use chronik_tests::console::{CONSOLE, ConsoleClient};
use chronik_tests::metrics_reference::assert_documented;
use chronik_tests::raw_connection::{RawConnection, encode_bytes, encode_string};
use chronik_tests::{Node, WAIT_TIMEOUT, run_chronik, run_chronik_with_input, wait_for};
use rdkafka::producer::FutureRecord;
use serde_json::{Value, json};

const SASL_HANDSHAKE: i16 = 17;
const SASL_AUTHENTICATE: i16 = 36;

/// A node whose sessions last two seconds. Its user is alice, with the password "right".
fn start() -> Node {
    let node = Node::start_with(&[
        ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("connections.max.reauth.ms", "2000"),
    ]);
    let create = ["user", "create", "alice", "--admin", &node.grpc_address()];
    run_chronik_with_input(&create, "right\n").expect_success();
    node
}

fn log_line(node: &Node, text: &str) -> Value {
    wait_for(text, || node.log_lines_containing(text).pop())
}

fn renewals(node: &Node) -> u64 {
    let series = r#"chronik_kafka_reauthentications_total{listener="PLAINTEXT",mechanism="PLAIN",result="success"} "#;
    let metrics = node.metrics();
    let count = metrics.lines().find_map(|line| line.strip_prefix(series));
    count.map_or(0, |count| count.parse().unwrap())
}

#[test]
fn a_node_starts_without_the_keys_for_tokens_and_reports_that() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}/missing.json", dir.path().display());
    let node = Node::start_with(&[
        ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT"),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", &url),
        ("sasl.oauthbearer.expected.issuer", "issuer"),
        ("sasl.oauthbearer.expected.audience", "kafka"),
    ]);
    assert_eq!(log_line(&node, "failed to load the keys")["url"], url);
    let metrics = node.metrics();
    for name in ["authentications", "reauthentications", "jwks_downloads"] {
        let name = format!("chronik_kafka_{name}");
        assert!(
            metrics.contains(&format!("# TYPE {name} counter")),
            "{name}"
        );
        assert_documented(&metrics, &[&name]);
    }
}

#[test]
fn an_unverified_email_address_is_refused_for_clients_and_in_the_console() {
    let (dir, issuer) = (tempfile::tempdir().unwrap(), TestIssuer::new("k"));
    let write = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let keys = format!("file://{}", write("keys.json", &issuer.jwks()));
    let node = Node::start_with(&[
        CONSOLE,
        ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT"),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", &keys),
        ("sasl.oauthbearer.expected.issuer", "issuer"),
        ("sasl.oauthbearer.expected.audience", "kafka"),
        ("sasl.oauthbearer.sub.claim.name", "email"),
    ]);
    for (flag, is_accepted) in [
        (json!(true), true),
        (Value::Null, true),
        (json!(false), false),
        (json!("false"), false),
    ] {
        let claims = json!({"email": "admin@example.org", "email_verified": flag});
        let token = issuer.token("1", i32::MAX.into(), claims);
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
             sasl.oauthbearer.token.endpoint.url=file://{}\n",
            write("token", &token)
        );
        let config = write("client.properties", &properties);
        let listed = node.run(&["topic", "list", "--command-config", &config]);
        let browser = ConsoleClient::new(&node).with("authorization", &format!("Bearer {token}"));
        let status = browser.get("/api/v1/topics").status;
        let expected = if is_accepted { (0, 200) } else { (1, 401) };
        assert_eq!((listed.code, status), expected, "{flag}: {listed:?}");
    }
    log_line(&node, "the provider has not verified the user name");
}

#[tokio::test]
async fn a_producer_renews_its_session_until_its_user_is_deleted() {
    let node = start();
    let login = [
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.username", "alice"),
        ("sasl.password", "right"),
        ("message.timeout.ms", "60000"),
    ];
    let producer = create_producer(&node, &login);
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while renewals(&node) < 2 {
        assert!(Instant::now() < deadline, "the session was not renewed");
        let record = FutureRecord::<(), _>::to("t").payload("value");
        producer.send(record, WAIT_TIMEOUT).await.unwrap();
    }
    run_chronik(&["user", "delete", "alice", "--admin", &node.grpc_address()]).expect_success();
    let line = log_line(&node, "authentication failed: unknown user");
    assert_eq!(line["user"], "alice");
}

#[test]
fn the_log_has_the_cause_of_a_failed_login_but_not_the_password() {
    let node = start();
    let forged = format!("a\nb{}", "c".repeat(5000));
    for (user, cause) in [
        ("alice", "wrong password"),
        (forged.as_str(), "unknown user"),
    ] {
        let mut connection = RawConnection::open(&node);
        connection.request(SASL_HANDSHAKE, 1, &encode_string("PLAIN"));
        let token = encode_bytes(format!("\0{user}\0hunter2").as_bytes());
        let response = connection.request(SASL_AUTHENTICATE, 1, &token);
        assert!(String::from_utf8_lossy(&response).contains("Invalid username or password"));
        assert!(connection.is_closed());
        let line = log_line(&node, &format!("authentication failed: {cause}"));
        let logged = line["user"].as_str().unwrap();
        assert!(logged.len() < 600 && user.starts_with(logged.trim_end_matches('…')));
        assert_eq!(line["mechanism"], "PLAIN");
        assert!(line["peer"].as_str().unwrap().starts_with(node.host()));
    }
    assert!(node.log_lines_containing("hunter2").is_empty());
}
