//! The authorizer in real processes: its settings, its audit log, and ACLs that outlast a node.

use chronik_tests::raw_connection::{RawConnection, encode_string};
use chronik_tests::{Cluster, Node, wait_for, wait_until};
use serde_json::Value;

const CREATE_ACLS: i16 = 30;
const SETTINGS: [(&str, &str); 2] = [
    (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ),
    ("allow.everyone.if.no.acl.found", "true"),
];
const READ: u8 = 3;
const WRITE: u8 = 4;
const ACL: &str = "ALLOW User:ANONYMOUS from * to READ TOPIC:LITERAL:orders";

/// Allows anonymous clients an operation on the topic `orders`.
fn allow(node: &Node, operation: u8) {
    let (topic, literal, allow) = (2, 3, 3);
    let body = [
        &1_i32.to_be_bytes()[..],
        &[topic],
        &encode_string("orders"),
        &[literal],
        &encode_string("User:ANONYMOUS"),
        &encode_string("*"),
        &[operation, allow],
    ];
    let response = RawConnection::open(node).request(CREATE_ACLS, 1, &body.concat());
    // After the throttle time and the number of results.
    assert_eq!(response[8..10], [0, 0], "{response:?}");
}

fn may_produce(node: &Node) -> bool {
    node.run_with_input(&["produce", "orders"], "record\n").code == 0
}

fn log_line(node: &Node, message: &str) -> Value {
    wait_for(message, || node.log_lines_containing(message).pop())
}

#[test]
fn an_acl_closes_its_topic_outlasts_a_crash_and_is_audited() {
    let mut node = Node::start_with(&SETTINGS);
    node.produce("orders", "first\n");
    allow(&node, READ);
    assert_eq!(log_line(&node, "created an ACL")["acl"], ACL);
    node.kill();
    node.start();

    assert!(!may_produce(&node));
    assert_eq!(node.consume_all("orders"), "first\n");
    let line = log_line(&node, "denied an operation");
    for (field, value) in [
        ("target", "audit"),
        ("principal", "User:ANONYMOUS"),
        ("api", "Produce"),
        ("operation", "WRITE"),
        ("resource", "orders"),
        ("rule", "no ACL allows it"),
    ] {
        assert_eq!(line[field], value, "{line}");
    }
    let denials =
        r#"chronik_kafka_authorization_denials_total{resource_type="TOPIC",operation="WRITE"} 1"#;
    assert!(node.metrics().lines().any(|line| line == denials));

    let (status, _) = node.http("PUT", "/log-level", "info,audit=debug");
    assert!((200..300).contains(&status), "{status}");
    node.consume_all("orders");
    let fetch = log_line(&node, r#""api":"Fetch""#);
    assert_eq!(
        (&fetch["message"], &fetch["rule"]),
        (&"allowed an operation".into(), &ACL.into())
    );
}

#[test]
fn an_acl_that_one_node_creates_holds_on_all() {
    let cluster = Cluster::start(3, &SETTINGS);
    let nodes: Vec<&Node> = cluster.nodes().collect();
    nodes[0].create_topic("orders", 1, 3);
    wait_until("an open topic", || may_produce(nodes[0]));
    // At least one of the two nodes forwards its command, and at least one does not lead the topic.
    allow(nodes[1], READ);
    wait_until("a closed topic", || !may_produce(nodes[0]));
    allow(nodes[2], WRITE);
    wait_until("the right to write", || may_produce(nodes[0]));
}
