//! The ACLs of the groups in a token.

use chronik_tests::console::ConsoleClient;
use chronik_tests::raw_connection::{
    RawConnection, api_key, encode_bytes, encode_string, fetch_body, read_i16,
};
use chronik_tests::registry::{REGISTRY, RegistryClient};
use chronik_tests::{Cluster, Node, wait_for, wait_until};
use serde_json::json;

use super::mock::MockProvider;
use super::{GROUPS_CLAIM, add_acls, grant_orders, topic_status};

const SASL_HANDSHAKE: i16 = 17;
const SASL_AUTHENTICATE: i16 = 36;
const UNKNOWN_TOPIC: i16 = 3;
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
const DENY_GUESTS: &str = "Group:guests --topic orders --operation all --deny";

/// Returns whether the token is accepted.
fn log_in(connection: &mut RawConnection, token: &str) -> bool {
    connection.request(SASL_HANDSHAKE, 1, &encode_string("OAUTHBEARER"));
    let message = format!("n,,\x01auth=Bearer {token}\x01\x01");
    let response = connection.request(SASL_AUTHENTICATE, 1, &encode_bytes(message.as_bytes()));
    read_i16(&response, 0) == 0 && !String::from_utf8_lossy(&response).contains("invalid_token")
}

fn may_read(connection: &mut RawConnection) -> bool {
    let response = connection.request(api_key::FETCH, 4, &fetch_body("orders"));
    // Before it are the throttle time, the topic count, the topic, the partition count and the partition.
    match read_i16(&response, 4 + 4 + (2 + "orders".len()) + 4 + 4) {
        UNKNOWN_TOPIC => true,
        TOPIC_AUTHORIZATION_FAILED => false,
        other => panic!("error {other}"),
    }
}

#[test]
fn a_connection_has_the_rights_of_its_latest_token() {
    let provider = MockProvider::start();
    let node =
        Node::start_with(&provider.settings(&[GROUPS_CLAIM, ("super.users", "Group:admins")]));
    grant_orders(&node, "Group:sales");
    add_acls(&node, &[DENY_GUESTS]);
    for logins in [
        [(json!(["sales"]), true), (json!([]), false)],
        [(json!(null), false), (json!(["other", "sales"]), true)],
        [(json!("sales"), true), (json!(["sales", "guests"]), false)],
        [
            (json!(["admins", "guests"]), true),
            (json!(["Sales"]), false),
        ],
    ] {
        let mut connection = RawConnection::open(&node);
        for (groups, expected) in logins {
            assert!(log_in(
                &mut connection,
                &provider.token(&json!({"groups": groups}))
            ));
            assert_eq!(may_read(&mut connection), expected, "{groups}");
        }
    }
    let denials = node.log_lines_containing("denied an operation");
    let names_the_groups =
        |line: String| line.contains("Group:sales") && line.contains("Group:guests");
    assert!(
        denials
            .iter()
            .map(ToString::to_string)
            .any(names_the_groups),
        "{denials:?}"
    );
    let too_many = json!({"groups": (0..257).map(|it| it.to_string()).collect::<Vec<_>>()});
    assert!(!log_in(
        &mut RawConnection::open(&node),
        &provider.token(&too_many)
    ));
    wait_for("the cause", || {
        node.log_lines_containing("too many groups: 257").pop()
    });
}

/// One node leads the topic, and one the registry. The others forward the requests.
#[test]
fn the_console_and_the_registry_forward_the_groups() {
    let provider = MockProvider::start();
    let cluster = Cluster::start(
        3,
        &provider.settings(&[GROUPS_CLAIM, REGISTRY[0], REGISTRY[1]]),
    );
    cluster.administer(&["upgrade"]).expect_success();
    add_acls(&cluster[0], &[DENY_GUESTS]);
    grant_orders(&cluster[0], "Group:sales");
    let clients = |node, groups: &[&str]| {
        let bearer = format!("Bearer {}", provider.token(&json!({"groups": groups})));
        let mut registry = RegistryClient::new(node);
        registry.headers = format!("authorization: {bearer}\r\n");
        (
            ConsoleClient::new(node).with("authorization", &bearer),
            registry,
        )
    };
    let (creator, _) = clients(&cluster[0], &["sales"]);
    wait_until("the ACLs", || topic_status(&creator, "orders") == 404);
    let created = creator.post(
        "/topic/create",
        "topic=orders&partitions=1&replication_factor=1",
    );
    assert_eq!(created.status, 303, "{created:?}");
    for (node, field) in cluster.nodes().zip(["a", "b", "c"]) {
        let (member, registry) = clients(node, &["sales"]);
        wait_until("a record", || {
            member
                .post("/record/produce", "topic=orders&value=v")
                .status
                == 303
        });
        wait_until("a schema", || {
            registry.register("orders-value", field).is_ok()
        });
        assert_eq!(
            member.get("/api/v1/schema?subject=orders-value").status,
            200
        );
        for groups in [&[][..], &["sales", "guests"]] {
            let (stranger, registry) = clients(node, groups);
            assert_eq!(
                stranger
                    .post("/record/produce", "topic=orders&value=v")
                    .status,
                403
            );
            assert_eq!(registry.register("orders-value", "d"), Err(40301));
        }
    }
}
