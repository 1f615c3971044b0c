//! A failover, and the way back. `CHRONIK_MIRROR_PARTITIONS` sets the number of partitions.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Instant;

use chronik_tests::clients::{create_producer, create_transactional_producer};
use chronik_tests::{WAIT_TIMEOUT, env_number, run_chronik, wait_until};
use futures::future::join_all;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use serde_json::Value;
use tempfile::TempDir;

use super::site::{Site, deliver, expect_same_logs};

const TOPIC: &str = "orders";

#[tokio::test]
async fn mirror_rules_22_and_24_failing_back_gives_identical_logs_and_saves_divergent_records() {
    let partitions = env_number("CHRONIK_MIRROR_PARTITIONS", 6) as i32;
    let (mut east, mut west) = (Site::start("east", 3), Site::start("west", 3));
    east.cluster[0].create_topic(TOPIC, partitions, 3);
    east.cluster.wait_until_in_sync(0, TOPIC);
    import_into_each(&east, partitions, "copied");
    west.copy(&east, "");
    west.cluster.wait_until_in_sync(0, TOPIC);

    west.mirror("pause", "").expect_success();
    for node in west.cluster.nodes() {
        let list = ["mirror", "list", "--admin", &node.grpc_address()];
        wait_until("each node to know of the pause", || {
            run_chronik(&list).stdout.contains("paused")
        });
    }
    import_into_each(&east, partitions, "lost");
    write_transactions(&east).await;
    (0..3).for_each(|node| east.cluster[node].kill());
    west.mirror("resume", "").expect_success();

    let unconfirmed = west.mirror("failover", "--all");
    assert_eq!(unconfirmed.code, 2, "{unconfirmed:?}");
    assert!(unconfirmed.stderr.contains("confirm it with --yes"));
    west.expect_refused_write(TOPIC);
    let producer = create_producer(&west.cluster, &[("enable.idempotence", "false")]);
    let metadata = producer.client().fetch_metadata(Some(TOPIC), WAIT_TIMEOUT);
    metadata.unwrap();
    let started = Instant::now();
    west.mirror("failover", "--all --yes").expect_success();
    write_to_each(&producer, partitions, "after").await;
    println!(
        "failover of {partitions} partitions: each has acknowledged a write after {:?}",
        started.elapsed()
    );

    east.cluster.start_all();
    east.point_at(&west, "");
    let flags = "--topics .* --groups .* --fail-back --wait --timeout 1m";
    let diverged = east.mirror("create", flags);
    assert!(
        diverged.stdout.contains("adopted topic orders\n"),
        "{diverged:?}"
    );
    assert_eq!(diverged.code, 1, "{diverged:?}");
    assert!(diverged.stderr.contains("has failed"), "{diverged:?}");
    recover(&east, partitions as usize);

    east.catch_up();
    expect_same_logs(&east, &west, TOPIC).await;
    let records = east.cluster[0].consume_all(TOPIC);
    let count = |value| records.lines().filter(|line| *line == value).count();
    let all = partitions as usize;
    assert_eq!(
        (count("copied"), count("after"), count("lost")),
        (all, all, 0)
    );
    if partitions < 100 {
        // It runs a process for each replica.
        east.cluster.stop_and_compare_replicas(TOPIC);
        west.cluster.stop_and_compare_replicas(TOPIC);
    }
}

#[test]
fn mirror_rule_8_a_value_that_a_divergent_record_has_superseded_comes_back() {
    let settings = [
        ("log.cleanup.policy", "compact"),
        ("log.roll.ms", "100"),
        ("log.retention.check.interval.ms", "100"),
        ("log.cleaner.backoff.ms", "100"),
        ("log.cleaner.min.cleanable.ratio", "0"),
    ];
    let east = Site::start_with("east", 1, |node| node.set_all(&settings));
    let west = Site::start("west", 1);
    let write = |site: &Site, key: &str, value: &str| {
        let record = format!("{{\"key\":\"{key}\",\"value\":\"{value}\"}}\n");
        site.run(&format!("produce {TOPIC} --input json"), &record)
    };
    east.cluster[0].create_topic(TOPIC, 1, 1);
    write(&east, "a", "copied").expect_success();
    west.copy(&east, "");
    west.mirror("failover", "--all --yes").expect_success();
    wait_until("west to take a write", || {
        write(&west, "b", "after").code == 0
    });
    write(&east, "a", "lost").expect_success();
    wait_until("the older value to be compacted away", || {
        write(&east, "c", "lost").expect_success();
        !east.cluster[0].consume_all(TOPIC).contains("copied")
    });

    east.point_at(&west, "");
    let diverged = east.mirror("create", "--topics .* --fail-back --wait --timeout 1m");
    assert!(diverged.stderr.contains("has failed"), "{diverged:?}");
    let dir = TempDir::new().unwrap();
    let flags = format!("--truncate --yes --save-to {}", dir.path().display());
    east.mirror("recover", &flags).expect_success();
    east.catch_up();
    assert_eq!(east.cluster[0].consume_all(TOPIC), "copied\nafter\n");
}

#[tokio::test]
async fn mirror_rule_24_a_failover_is_undone_by_following_the_old_source_again() {
    let (east, west) = (Site::start("east", 1), Site::start("west", 1));
    east.cluster[0].create_topic(TOPIC, 1, 1);
    import_into_each(&east, 1, "copied");
    west.copy(&east, "");
    west.mirror("failover", "--all --yes").expect_success();
    wait_until("west to take a write", || {
        west.run(&format!("produce {TOPIC}"), "drill\n").code == 0
    });
    import_into_each(&east, 1, "later");

    // Without the flag neither cluster would follow the other.
    east.point_at(&west, "");
    for (site, advice) in [(&west, "with --fail-back"), (&east, "mirror adopt")] {
        let idle = site.mirror("create", "--topics .* --wait --timeout 20s");
        assert!(idle.code == 1 && idle.stderr.contains(advice), "{idle:?}");
    }

    let diverged = west.mirror("create", "--topics .* --fail-back --wait --timeout 20s");
    assert!(diverged.stderr.contains("has failed"), "{diverged:?}");
    let dir = TempDir::new().unwrap();
    let flags = format!("--truncate --yes --save-to {}", dir.path().display());
    west.mirror("recover", &flags).expect_success();
    west.catch_up();
    assert_eq!(west.cluster[0].consume_all(TOPIC), "copied\nlater\n");
    expect_same_logs(&east, &west, TOPIC).await;
}

fn import_into_each(site: &Site, partitions: i32, value: &str) {
    let mut records = String::new();
    for partition in 0..partitions {
        writeln!(records, r#"{{"partition":{partition},"value":"{value}"}}"#).unwrap();
    }
    let import = format!("produce {TOPIC} --input json --keep-partitions");
    site.run(&import, &records).expect_success();
}

/// In partition 0, behind a transaction that stays open: an aborted and a committed one, and a plain record.
async fn write_transactions(site: &Site) {
    let open = create_transactional_producer(&site.cluster, "open");
    open.begin_transaction().unwrap();
    deliver(&open, TOPIC, "open").await;
    let producer = create_transactional_producer(&site.cluster, "ended");
    producer.begin_transaction().unwrap();
    deliver(&producer, TOPIC, "aborted").await;
    producer.abort_transaction(WAIT_TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    deliver(&producer, TOPIC, "committed").await;
    producer.commit_transaction(WAIT_TIMEOUT).unwrap();
    // A transaction begins only after the markers of the one before it.
    producer.begin_transaction().unwrap();
    deliver(&producer, TOPIC, "open too").await;
    let produce = format!("produce {TOPIC} --partition 0");
    site.run(&produce, "plain\n").expect_success();
}

/// A leader that has not learned of the failover yet refuses its record, which is then sent again.
async fn write_to_each(producer: &FutureProducer, partitions: i32, value: &str) {
    let write = async |partition| loop {
        let record = FutureRecord::<(), _>::to(TOPIC).partition(partition);
        let delivery = producer.send_result(record.payload(value)).unwrap();
        if delivery.await.unwrap().is_ok() {
            break;
        }
    };
    let all = tokio::time::timeout(WAIT_TIMEOUT, join_all((0..partitions).map(write)));
    all.await.expect("each partition accepts a write");
}

fn recover(east: &Site, partitions: usize) {
    let listed = east.mirror("recover", "--output json").json();
    let diverged = listed["partitions"].as_array().unwrap();
    assert_eq!(diverged.len(), partitions, "{listed}");
    assert!(diverged.iter().all(|it| it["diverged_at"] == 1), "{listed}");
    let advice = east.mirror("recover", "--topic orders").stderr;
    assert!(
        advice.contains("recover dr --topic orders --truncate"),
        "{advice}"
    );

    let dir = TempDir::new().unwrap();
    let truncate = |dir: &Path| {
        let flags = format!("--truncate --yes --save-to {}", dir.display());
        east.mirror("recover", &flags)
    };
    let earlier = dir.path().join("orders.jsonl");
    std::fs::write(&earlier, "an earlier export").unwrap();
    let refused = truncate(dir.path());
    assert_eq!(refused.code, 1, "{refused:?}");
    assert!(refused.stderr.contains("is not overwritten"), "{refused:?}");
    assert_eq!(std::fs::read(earlier).unwrap(), b"an earlier export");
    assert_eq!(east.mirror("recover", "--output json").json(), listed);

    let saved = dir.path().join("new/saved");
    truncate(&saved).expect_success();
    let uncommitted = std::fs::read_to_string(saved.join("uncommitted/orders.jsonl")).unwrap();
    let value = |line| serde_json::from_str::<Value>(line).unwrap()["value"].take();
    let values: Vec<Value> = uncommitted.lines().map(value).collect();
    assert_eq!(values, ["open", "aborted", "open too"]);

    let committed = std::fs::read_to_string(saved.join("orders.jsonl")).unwrap();
    let elsewhere = chronik_tests::Node::start_default();
    let import = ["produce", "saved", "--input", "json"];
    elsewhere
        .run_with_input(&import, &committed)
        .expect_success();
    let expected = format!(
        "lost\ncommitted\nplain\n{}",
        "lost\n".repeat(partitions - 1)
    );
    assert_eq!(elsewhere.consume_all("saved"), expected);
}
