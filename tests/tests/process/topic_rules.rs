//! The rules for topics and the protection against deletion, through the ways by which people change topics.
//! `mirroring` and `object_storage` have those of mirrors and restores.

use chronik_tests::clients::{create_admin_client, create_producer};
use chronik_tests::console::{CONSOLE, ConsoleClient};
use chronik_tests::{Cluster, CommandOutput, Node, WAIT_TIMEOUT, wait_until};
use rdkafka::admin::{AdminOptions, AlterConfig, NewTopic, ResourceSpecifier, TopicReplication};
use rdkafka::error::RDKafkaErrorCode::PolicyViolation;
use rdkafka::producer::Producer as _;

const PROTECTION: &str = "chronik.deletion.protection";

fn run(node: &Node, command: &str) -> CommandOutput {
    node.run(&command.split(' ').collect::<Vec<_>>())
}

#[track_caller]
pub(crate) fn assert_refused(output: &CommandOutput, reason: &str) {
    let has_reason = output.stderr.contains(reason) || output.stdout.contains(reason);
    assert!(output.code == 1 && has_reason, "{reason}: {output:?}");
}

/// Sets rules, which are named without their prefix.
pub(crate) fn set_rules(node: &Node, rules: &[&str]) {
    let flags = rules
        .iter()
        .map(|it| format!("--set chronik.topic.rules.{it}"));
    let flags = flags.collect::<Vec<_>>().join(" ");
    run(node, &format!("broker config {flags}")).expect_success();
}

#[test]
fn commands_obey_the_rules_and_an_older_topic_can_approach_them() {
    let cluster = Cluster::start(3, &[("offsets.topic.num.partitions", "5")]);
    let node = &cluster[0];
    run(node, "topic create old -p 5 -r 2 -c retention.ms=-1").expect_success();
    set_rules(
        node,
        &["min.replicas=3", "max.partitions=4", "max.retention.ms=7d"],
    );
    run(node, "topic create new -p 3").expect_success();
    for (command, reason) in [
        (
            "topic create t -r 2",
            "the replication factor is 2, but must be at least 3",
        ),
        (
            "topic create t -p 5",
            "the number of partitions is 5, but must be at most 4",
        ),
        (
            "topic create t -c retention.ms=8d",
            "rules.max.retention.ms",
        ),
        (
            "topic add-partitions new --total 5 --dry-run",
            "rules.max.partitions",
        ),
        ("topic add-partitions old --total 6", "rules.max.partitions"),
        (
            "topic config new --set retention.ms=-1",
            "retention.ms is unlimited",
        ),
        (
            "topic reassign old --replication-factor 1",
            "rules.min.replicas",
        ),
        (
            "broker config --set log.retention.ms=-1",
            "Topics with these defaults",
        ),
    ] {
        assert_refused(&run(node, command), reason);
    }
    let plan = tempfile::NamedTempFile::new().unwrap();
    let moves = r#"{"version":1,"partitions":[{"topic":"new","partition":0,"replicas":[0,1]}]}"#;
    std::fs::write(plan.path(), moves).unwrap();
    let path = plan.path().to_str().unwrap();
    assert_refused(
        &cluster.administer(&["reassign", "start", path]),
        "POLICY_VIOLATION",
    );

    node.produce("old", "a\n");
    for command in [
        // The group needs an internal topic with too many partitions.
        "consume old --group g --from-beginning --max-messages 1",
        "topic add-partitions new --total 4",
        "topic config old --set segment.ms=1d",
        "topic config old --set retention.ms=30d",
        "topic reassign old --replication-factor 3",
    ] {
        run(node, command).expect_success();
    }
    // Each node has the rules.
    wait_until("the rules on another node", || {
        let output = run(&cluster[2], "topic add-partitions new --total 9 --dry-run");
        output.stderr.contains("rules.max.partitions")
    });
    set_rules(node, &["exempt=tmp.*"]);
    run(node, "topic create tmp.a -p 5 -r 1").expect_success();
}

#[tokio::test]
async fn clients_get_policy_violation() {
    let node = Node::start_with(&[CONSOLE, ("num.partitions", "3")]);
    node.create_topic("t", 1, 1);
    set_rules(&node, &["max.partitions=2", "min.retention.ms=1h"]);
    let admin = create_admin_client(&node);
    for validate_only in [true, false] {
        let options = AdminOptions::new().validate_only(validate_only);
        let manual = TopicReplication::Variable(&[&[0], &[0], &[0]]);
        let topics = [
            NewTopic::new("manual", 3, manual),
            NewTopic::new("default", -1, TopicReplication::Fixed(-1)),
        ];
        let results = admin.create_topics(&topics, &options).await.unwrap();
        let expected = ["manual", "default"].map(|it| Err((it.to_owned(), PolicyViolation)));
        assert_eq!(results, expected);
    }

    // The client does not pass on the error of a resource.
    let short = AlterConfig::new(ResourceSpecifier::Topic("t")).set("retention.ms", "1234");
    drop(admin.alter_configs([&short], &AdminOptions::new()).await);
    assert!(
        !run(&node, "topic config t")
            .expect_success()
            .contains("1234")
    );

    let producer = create_producer(&node, &[]);
    let metadata = producer
        .client()
        .fetch_metadata(Some("automatic"), WAIT_TIMEOUT);
    let error = metadata.unwrap().topics()[0].error();
    assert_eq!(error.map(Into::into), Some(PolicyViolation));

    let form = "topic=web&partitions=3&replication_factor=1";
    let response = ConsoleClient::new(&node).post("/api/v1/topic/create", form);
    assert!(
        response.status >= 400 && response.body.contains("rules.max.partitions"),
        "{response:?}"
    );
    let listed = run(&node, "topic list --output json").json();
    assert_eq!(listed.as_array().map(Vec::len), Some(1), "{listed}");
}

#[tokio::test]
async fn a_protected_topic_is_deleted_only_after_its_protection_has_ended() {
    let mut node = Node::start_with(&[CONSOLE]);
    run(&node, &format!("topic create t -c {PROTECTION}=true")).expect_success();
    node.produce("t", "a\n");
    node.stop();
    node.start();
    let admin = create_admin_client(&node);
    // This request replaces all settings.
    let replaced = AlterConfig::new(ResourceSpecifier::Topic("t")).set("segment.ms", "7777777");
    admin
        .alter_configs([&replaced], &AdminOptions::new())
        .await
        .unwrap();
    let described = run(&node, "topic config t --output json").expect_success();
    assert!(described.contains("7777777"), "{described}");

    let deleted = admin.delete_topics(&["t"], &AdminOptions::new()).await;
    assert_eq!(deleted.unwrap(), [Err(("t".to_owned(), PolicyViolation))]);
    assert_refused(&run(&node, "topic delete t"), PROTECTION);
    assert_refused(&run(&node, "topic delete t --dry-run"), PROTECTION);
    let response = ConsoleClient::new(&node).post("/api/v1/topic/delete", "topic=t&confirm=t");
    assert!(
        response.status >= 400 && response.body.contains(PROTECTION),
        "{response:?}"
    );
    assert_eq!(node.consume_all("t"), "a\n");

    run(
        &node,
        "broker config --set chronik.topic.deletion.protection=true",
    )
    .expect_success();
    run(&node, &format!("topic config t --unset {PROTECTION}")).expect_success();
    assert_refused(&run(&node, "topic delete t"), PROTECTION);
    run(&node, &format!("topic config t --set {PROTECTION}=false")).expect_success();
    run(&node, "topic delete t").expect_success();
}
