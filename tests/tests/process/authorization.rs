//! The authorizer in real processes: its settings, its audit log, and ACLs that outlast a node.

use chronik_tests::raw_connection::{RawConnection, encode_string};
use chronik_tests::{Cluster, Node, run_chronik_with_input, wait_for, wait_until};
use serde_json::Value;

const CREATE_ACLS: i16 = 30;
const ALTER_CLIENT_QUOTAS: i16 = 49;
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

/// Sets or removes the quota `producer_byte_rate` of the user `alice`.
fn alter_quota(node: &Node, remove: bool) {
    let (one, validate_only) = (1_i32.to_be_bytes(), 0);
    let body = [
        &one[..],
        &one,
        &encode_string("user"),
        &encode_string("alice"),
        &one,
        &encode_string("producer_byte_rate"),
        &1000_f64.to_be_bytes(),
        &[u8::from(remove), validate_only],
    ];
    let response = RawConnection::open(node).request(ALTER_CLIENT_QUOTAS, 0, &body.concat());
    assert_eq!(response[8..10], [0, 0], "{response:?}");
}

#[test]
fn credentials_acls_and_quotas_are_audited_on_both_ports() {
    let node = Node::start_with(&SETTINGS);
    let admin = format!("--admin={}", node.grpc_address());
    for (port, flags) in [("kafka", &[][..]), ("admin", &[&*admin])] {
        for (command, message) in [
            ("user create alice", "set a credential"),
            ("user delete alice", "deleted a credential"),
            (
                "acl add --principal User:alice --producer --topic t",
                "created an ACL",
            ),
            ("acl remove --principal User:alice --yes", "deleted an ACL"),
        ] {
            let arguments: Vec<&str> = command.split(' ').chain(flags.iter().copied()).collect();
            let output = if flags.is_empty() {
                node.run_with_input(&arguments, "top-secret\n")
            } else {
                run_chronik_with_input(&arguments, "top-secret\n")
            };
            output.expect_success();
            let line = wait_for(message, || {
                let mut lines = node.log_lines_containing(message).into_iter();
                lines.find(|line| line["port"] == port)
            });
            assert_eq!(line["target"], "audit");
            assert_eq!(line["principal"], "User:ANONYMOUS");
            assert_eq!(line["host"], "127.0.0.1");
            assert!(line.to_string().contains("alice"), "{line}");
        }
    }
    for (remove, message) in [(false, "set a quota"), (true, "removed a quota")] {
        alter_quota(&node, remove);
        assert_eq!(log_line(&node, message)["entity"], "user=alice");
    }
    assert!(node.log_lines_containing("top-secret").is_empty());
}

#[test]
fn a_change_of_the_log_level_is_audited_and_does_not_turn_the_audit_log_off() {
    let node = Node::start_with(&SETTINGS);
    for filter in ["error", "audit=off"] {
        assert_eq!(node.http("PUT", "/log-level", filter).0, 200);
        let line = log_line(&node, &format!(r#""filter":"{filter}""#));
        assert_eq!(line["message"], "log level changed");
        let peer = line["peer"].as_str();
        assert!(
            peer.is_some_and(|it| it.starts_with("127.0.0.1:")),
            "{line}"
        );
    }
    allow(&node, READ);
    assert_eq!(log_line(&node, "created an ACL")["acl"], ACL);
}

#[test]
fn the_manuals_command_locks_a_client_out_and_warns_that_it_closes_open_resources() {
    let page = chronik_base::testing::manual_page("secure/security.md").replace("\\\n", "");
    let command = page
        .lines()
        .find(|line| line.starts_with("$ chronik acl add") && line.contains("--deny"));
    let command = command.expect("the manual has it").replace('\'', "");
    let node = Node::start_with(&SETTINGS);
    node.produce("orders", "first\n");
    let added = node.run(&command.split_whitespace().skip(2).collect::<Vec<_>>());
    assert!(
        added.stderr.contains("allow.everyone.if.no.acl.found"),
        "{added:?}"
    );
    assert!(added.expect_success().starts_with("added 4 ACLs"));
    assert!(!may_produce(&node), "another principal is locked out too");
}
