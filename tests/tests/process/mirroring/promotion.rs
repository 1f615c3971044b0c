//! The planned ways to take over: `promote` and `reverse`.

use std::time::Duration;

use chronik_tests::WAIT_TIMEOUT;
use chronik_tests::clients::create_transactional_producer;
use chronik_tests::write_load::{self, ACKS_PER_PARTITION, WriteLoad, WriteLoadOptions};
use rdkafka::producer::Producer;
use serde_json::{Value, json};

use super::site::{Site, deliver, expect_same_logs};

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn mirror_rule_21_promote_names_a_live_writer_an_open_transaction_and_a_recreated_topic() {
    let (old, new) = (Site::start("old", 1), Site::start("new", 1));
    let light_load = WriteLoadOptions {
        replication_factor: 1,
        pause: Duration::from_millis(5),
        ..WriteLoadOptions::default()
    };
    let writers = WriteLoad::start_with(&old.cluster, light_load).await;
    old.cluster[0].produce("renewed", "first life\n");
    old.cluster[0].create_topic("payments", 1, 1);
    let producer = create_transactional_producer(&old.cluster, "payer");
    producer.begin_transaction().unwrap();
    deliver(&producer, "payments", "paid").await;
    new.copy(&old, "");
    old.run("topic delete renewed", "").expect_success();
    old.cluster[0].produce("renewed", "second life\n");

    let refused = new.mirror("promote", "--topic renewed --timeout 2s");
    assert_eq!(refused.code, 1, "{refused:?}");
    let names_it = |line: &str| line.contains("renewed") && line.contains("created");
    assert!(refused.stdout.lines().any(names_it), "{refused:?}");
    let error = refused.stderr.lines().last().unwrap();
    assert!(
        error.contains("nothing was promoted") && !names_it(error),
        "{error}"
    );
    assert_eq!(new.cluster[0].consume_all("renewed"), "first life\n");

    let topics = "--topic load --topic payments --output json";
    let refused = new.mirror("promote", &format!("{topics} --timeout 7s"));
    assert_eq!(refused.code, 1, "{refused:?}");
    let report: Value = serde_json::from_str(&refused.stdout).unwrap();
    for (subject, cause) in [("load", "writ"), ("payments", "transaction")] {
        let obstacles = report["obstacles"].as_array().unwrap();
        let mut obstacles = obstacles.iter().filter_map(Value::as_str);
        let is_named = obstacles.any(|it| it.contains(subject) && it.contains(cause));
        assert!(is_named, "{subject}: {report}");
    }
    new.expect_refused_write("payments");

    producer.commit_transaction(WAIT_TIMEOUT).unwrap();
    writers.stop_and_verify(&old.cluster).await;
    let report = new.mirror("promote", topics).json();
    assert_eq!(report["topics"], json!(["load", "payments"]));
    expect_same_logs(&old, &new, write_load::TOPIC).await;
    new.cluster[0].produce("payments", "local\n");
    let consume = "consume payments --from-beginning --exit-at-end --read-committed";
    assert_eq!(new.run(consume, "").expect_success(), "paid\nlocal\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn mirror_rule_23_producers_that_are_forwarded_write_on_through_a_promotion() {
    let (old, mut new) = (Site::start("old", 1), Site::start("new", 3));
    old.cluster[0].create_topic(write_load::TOPIC, write_load::PARTITIONS, 1);
    new.copy(&old, "--forward-produce");
    // Many records are in flight when the promotion begins, and their retries must keep the order.
    let writers = WriteLoad::start_writers(&new.cluster, WriteLoadOptions::default());
    writers
        .wait_for_acks_per_partition(ACKS_PER_PARTITION)
        .await;

    new.mirror("promote", "--all").expect_success();
    let forwarded = old.cluster[0].consume_all(write_load::TOPIC);
    let at_least = ACKS_PER_PARTITION as usize * write_load::PARTITIONS as usize;
    assert!(forwarded.lines().count() >= at_least);
    writers
        .wait_for_acks_per_partition(ACKS_PER_PARTITION)
        .await;
    writers.stop_and_verify(&new.cluster).await;

    let (there, here) = (old.logs("load").await, new.logs("load").await);
    for (partition, log) in &there {
        let continued = &here[partition];
        assert!(continued.starts_with(log) && continued.len() > log.len());
    }
    assert_eq!(new.describe()["phase"], "ended");
    new.cluster.stop_and_compare_replicas(write_load::TOPIC);
}

#[test]
fn mirror_rule_24_a_topic_with_another_id_holds_up_a_reversal_only_until_it_is_promoted() {
    let (east, west) = (Site::start("east", 1), Site::start("west", 1));
    west.cluster[0].produce("orders", "a\n");
    west.cluster[0].produce("other", "b\n");
    east.copy(&west, "");
    west.point_at(&east, "");
    let flags = format!("--all --source-grpc {}", west.cluster.admin_addresses());
    east.mirror("reverse", &flags).expect_success();
    west.mirror("alter", "--exclude-topics other")
        .expect_success();
    west.run("topic delete other", "").expect_success();
    west.mirror("alter", "--exclude-topics none")
        .expect_success();
    west.wait_for_item("topics", "other", |it| it["has_source_id"] == false);
    let flags = format!("--all --source-grpc {}", east.cluster.admin_addresses());
    let refused = west.mirror("reverse", &flags);
    assert!(refused.stderr.contains("promote it instead"), "{refused:?}");

    west.catch_up();
    west.mirror("promote", "--topic other").expect_success();
    let refused = west.mirror("reverse", &flags);
    assert!(refused.stderr.contains("delete it there"), "{refused:?}");
    east.run("topic delete other", "").expect_success();
    west.mirror("reverse", &flags).expect_success();
    east.wait_for_item("topics", "other", |it| it["has_source_id"] == true);
    east.catch_up();
    assert_eq!(east.cluster[0].consume_all("other"), "b\n");
    // As after an interruption.
    west.mirror("reverse", &flags).expect_success();
}

#[tokio::test]
async fn mirror_rule_24_reverse_swaps_the_roles_and_can_be_repeated() {
    let (east, west) = (Site::start("east", 1), Site::start("west", 1));
    east.cluster[0].produce("orders", "a\nb\n");
    let consume = "consume orders --group billing --from-beginning --max-messages 1";
    assert_eq!(east.run(consume, "").expect_success(), "a\n");
    let quota = "quota set --user ann producer_byte_rate=1000000";
    east.run(quota, "").expect_success();
    west.copy(&east, "--quotas");
    let flags = format!("--all --source-grpc {}", east.cluster.admin_addresses());

    let without_way_back = west.mirror("reverse", &flags);
    assert_eq!(without_way_back.code, 1, "{without_way_back:?}");
    assert!(without_way_back.stderr.contains("dr.properties"));
    east.cluster[0].produce("orders", "c\n");

    east.point_at(&west, "");
    let reversed = west.mirror("reverse", &flags).expect_success();
    assert!(
        reversed.starts_with("promoted topic orders\n"),
        "{reversed}"
    );
    west.mirror("reverse", &flags).expect_success();
    west.cluster[0].produce("orders", "d\n");
    assert_eq!(west.run(consume, "").expect_success(), "b\n");

    east.expect_refused_write("orders");
    east.catch_up();
    assert_eq!(east.cluster[0].consume_all("orders"), "a\nb\nc\nd\n");
    expect_same_logs(&east, &west, "orders").await;
    chronik_tests::wait_until("the group's offset to come back", || {
        let offsets = east.run("group reset billing --to-current --export", "");
        offsets.stdout == "orders,0,2\n"
    });
    chronik_tests::wait_until("east's own quota to follow west", || {
        east.describe()["quotas"] == 1
    });

    let shown_lag = |site: &Site| {
        let list = ["mirror", "list", "--admin", &site.cluster.admin_addresses()];
        let table = chronik_tests::run_chronik(&list).expect_success();
        table.split_whitespace().rev().nth(1).unwrap().to_owned()
    };
    assert_eq!([shown_lag(&east), shown_lag(&west)], ["0", "-"]);
}
