//! The commands of `chronik` against real nodes with TLS, SASL and the authorizer.

use chronik_tests::certificates::CertificateAuthority;
use chronik_tests::command::{CommandOutput, run_chronik_with_env};
use chronik_tests::secured::{SecurityFiles, as_client, as_operator};
use chronik_tests::{Cluster, Node, NodeBuilder, wait_until};
use serde_json::json;

/// Asserts that the command ended without retries, with this exit code and reason.
#[track_caller]
fn assert_fails(output: &CommandOutput, code: i32, why: &str) {
    assert!(
        output.code == code && output.stderr.contains(why) && output.stderr.lines().count() == 1,
        "{why}: {output:?}"
    );
}

#[test]
fn users_are_created_listed_changed_and_deleted() {
    let files = SecurityFiles::new();
    let node = files.secure(NodeBuilder::default()).start();
    let admin = files.create_admin(&node);
    let as_admin = |command: &str, input: &str| as_client(&node, &admin, command, input);
    let log_in = |mechanism, password| {
        as_client(
            &node,
            &files.login(mechanism, "a=l,ice", password),
            "topic list",
            "",
        )
    };

    let password = files.write("password", "\u{feff}first wörd\r\n");
    as_admin(
        &format!("user create a=l,ice --password-file {password}"),
        "",
    )
    .expect_success();
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] {
        log_in(mechanism, "first wörd").expect_success();
        assert_fails(
            &log_in(mechanism, "wrong"),
            1,
            "the password of user a=l,ice",
        );
    }
    assert_fails(&as_admin("user create a=l,ice", "x"), 1, "exists already");
    let unchanged = as_admin("user create a=l,ice --if-not-exists", "x").expect_success();
    assert_eq!(unchanged, "unchanged user a=l,ice\n");
    assert_fails(&as_admin("user create bob", ""), 2, "it is empty");
    assert_fails(&as_admin("user set-password bob", "x"), 1, "no such user");

    let change = "user set-password a=l,ice --mechanism scram-sha-256 --iterations 5000";
    as_admin(change, "second").expect_success();
    log_in("SCRAM-SHA-256", "second").expect_success();
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] {
        assert_fails(&log_in(mechanism, "first wörd"), 1, "can't log in");
    }
    let listed = as_admin("user list --output json", "").json();
    let credentials = json!([{"mechanism": "SCRAM-SHA-256", "iterations": 5000}]);
    assert_eq!(
        listed[0],
        json!({"name": "a=l,ice", "credentials": credentials})
    );
    assert_eq!(
        as_operator(&node, "user list --output json", "").json(),
        listed
    );

    let deleted = as_admin("user delete bob a=l,ice", "");
    assert_fails(&deleted, 1, "user bob: there is no such user");
    assert_eq!(deleted.stdout, "deleted user a=l,ice\n");
    assert_fails(&log_in("SCRAM-SHA-256", "second"), 1, "can't log in");
    as_operator(&node, "user delete admin", "").expect_success();
    assert_fails(&as_admin("user list", ""), 1, "can't log in");
}

#[test]
fn acls_decide_what_a_user_can_do() {
    let files = SecurityFiles::new();
    let node = files.secure(NodeBuilder::default()).start();
    let admin = files.create_admin(&node);
    let as_admin = |command: &str| as_client(&node, &admin, command, "");
    as_operator(&node, "user create alice", "pw").expect_success();
    let alice = files.login("SCRAM-SHA-256", "alice", "pw");
    let as_alice = |command: &str| as_client(&node, &alice, command, "one\n");
    as_admin("topic create orders").expect_success();
    let consume = "consume orders --group billing --from-beginning --exit-at-end";

    assert_fails(
        &as_alice("produce orders"),
        1,
        "not authorized for the topic",
    );
    for command in [
        "acl list",
        "user list",
        "acl add --principal User:alice --cluster --operation all",
    ] {
        assert_fails(&as_alice(command), 1, "not authorized for the cluster");
    }
    let added = as_admin("acl add --principal User:alice --producer --topic ord --prefixed");
    assert!(
        added
            .expect_success()
            .starts_with("added 3 ACLs:\nPRINCIPAL")
    );
    as_alice("produce orders").expect_success();
    assert_fails(
        &as_alice("consume orders --from-beginning --exit-at-end"),
        1,
        "not authorized for the topic",
    );
    assert_fails(&as_alice(consume), 1, "not authorized for the group");
    let consumer = "--principal User:alice --consumer --topic orders --group billing";
    as_operator(&node, &format!("acl add {consumer}"), "").expect_success();
    assert_eq!(as_alice(consume).expect_success(), "one\n");

    as_admin("acl add --principal User:* --deny --operation write --topic * --host 127.0.0.1")
        .expect_success();
    assert_fails(
        &as_alice("produce orders"),
        1,
        "not authorized for the topic",
    );
    let denied = json!([{
        "principal": "User:*", "permission_type": "DENY", "operation": "WRITE",
        "resource_type": "TOPIC", "pattern_type": "LITERAL", "name": "*", "host": "127.0.0.1",
    }]);
    assert_eq!(
        as_admin("acl list --deny --topic orders --output json").json(),
        denied
    );
    let all = as_admin("acl list --output json").json();
    assert_eq!(all.as_array().unwrap().len(), 7);
    assert_eq!(as_operator(&node, "acl list --output json", "").json(), all);

    assert_fails(&as_admin("acl remove --yes"), 2, "--principal");
    assert_fails(
        &as_admin("acl remove --principal User:alice"),
        2,
        "6 ACLs; confirm it with --yes",
    );
    as_admin("acl remove --principal User:alice --yes").expect_success();
    assert_eq!(as_admin("acl list --output json").json(), denied);
    assert_fails(&as_alice(consume), 1, "not authorized");
    let removed = as_operator(&node, "acl remove --topic * --deny --yes --output json", "");
    assert_eq!(removed.json(), denied);
    assert_eq!(as_admin("acl list --output json").json(), json!([]));
}

#[test]
fn a_wrong_protocol_says_what_to_change() {
    let files = SecurityFiles::new();
    let secured = files.secure(NodeBuilder::default()).start();
    let open = Node::start_default();
    let admin = files.create_admin(&secured);
    let list = |node: &Node, content: &str| {
        as_client(node, &files.write("client", content), "topic list", "")
    };
    let tls = format!(
        "security.protocol=ssl\nssl.ca.location={}\n",
        files.path("ca.crt").display()
    );
    let login = "sasl.mechanisms=PLAIN\nsasl.username=admin\nsasl.password=root\n";
    let other_authority = files.write("other.crt", &CertificateAuthority::new().pem());

    assert_fails(&secured.run(&["topic", "list"]), 1, "requires TLS");
    assert_fails(&list(&secured, &tls), 1, "requires a login");
    assert_fails(
        &list(&secured, &format!("{tls}ssl.ca.location={other_authority}")),
        1,
        "not trusted",
    );
    assert_fails(&as_client(&open, &admin, "topic list", ""), 1, "has no TLS");
    assert_fails(
        &list(&open, &format!("security.protocol=sasl_plaintext\n{login}")),
        1,
        "has no SASL",
    );
    assert_fails(
        &list(
            &secured,
            "security.protocol=SASL_SSL\nssl.ca.location=/none",
        ),
        2,
        "/none",
    );
    assert_fails(&open.run(&["acl", "list"]), 1, "no authorizer");

    // A file of librdkafka, named by the variable, with the address in it.
    let content = format!(
        "{tls}{login}security.protocol=sasl_ssl\nbootstrap.servers={}",
        secured.bootstrap()
    );
    let path = files.write("client", &content);
    let variable = [("CHRONIK_COMMAND_CONFIG", &*path)];
    let created = run_chronik_with_env(&variable, &["topic", "create", "t"]).expect_success();
    assert!(created.starts_with("created topic t"), "{created}");
    for command in ["status", "nodes"] {
        run_chronik_with_env(
            &variable,
            &["cluster", command, "--admin", &secured.grpc_address()],
        )
        .expect_success();
    }
}

#[test]
fn a_command_outlives_its_session() {
    let files = SecurityFiles::new();
    let node = files
        .secure(NodeBuilder::default())
        .set("connections.max.reauth.ms", "3000")
        .start();
    let admin = files.create_admin(&node);
    as_client(&node, &admin, "topic create t", "").expect_success();
    let bench = as_client(
        &node,
        &admin,
        "bench produce t --records 600 --rate 100",
        "",
    );
    bench.expect_success();
    let metrics = node.metrics();
    let renewals: Vec<&str> = metrics
        .lines()
        .filter(|line| line.contains("reauthentications_total{") && !line.ends_with(" 0"))
        .collect();
    assert!(
        renewals.len() == 1 && renewals[0].contains("success"),
        "{renewals:?}"
    );
}

#[test]
fn the_lag_of_a_group_is_known_although_nodes_have_no_login() {
    let files = SecurityFiles::new();
    let mut cluster = Cluster::build(3, |_, node| files.secure(node));
    cluster.start_all();
    cluster.administer(&["upgrade"]).expect_success();
    let admin = files.create_admin(&cluster[0]);
    for node in cluster.nodes() {
        wait_until("each node knows the user", || {
            as_client(node, &admin, "user list", "").code == 0
        });
    }
    // Each node leads one partition, and has no replica of the others.
    as_client(
        &cluster[0],
        &admin,
        "topic create t --partitions 3 --replication-factor 1",
        "",
    )
    .expect_success();
    cluster.nodes().for_each(|node| {
        wait_until("each node knows the topic", || {
            as_client(node, &admin, "topic describe t", "").code == 0
        });
    });
    as_client(
        &cluster[0],
        &admin,
        "group reset g --topic t --to-earliest",
        "",
    )
    .expect_success();
    wait_until("the lag of all partitions", || {
        let is_lag = |line: &&str| line.starts_with("kafka_consumergroup_lag{");
        cluster
            .nodes()
            .any(|node| node.metrics().lines().filter(is_lag).count() == 3)
    });
}
