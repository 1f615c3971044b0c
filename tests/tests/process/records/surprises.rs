//! The commands say so if they write or print other records than their user expects.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use chronik_client::units::Time;
use chronik_tests::clients::create_transactional_producer;
use chronik_tests::command::chronik_binary;
use chronik_tests::raw_connection::{RawConnection, encode_string};
use chronik_tests::{Node, WAIT_TIMEOUT, send_signal, wait_until};
use rdkafka::producer::{FutureRecord, Producer};

use super::{expect, run};

const ALTER_CLIENT_QUOTAS: i16 = 49;

#[test]
fn seconds_are_not_taken_for_milliseconds_and_the_time_is_shown() {
    let node = Node::start_default();
    node.produce("t", "a\n");
    let from = |time: &str| {
        run(
            &node,
            &format!("consume t --exit-at-end --from-timestamp {time}"),
            "",
        )
    };
    let seconds = (Time::now().ms() / 1000 + 60).to_string();
    assert_eq!(expect(from(&seconds), 2, &["looks like seconds"]), "");
    let shown = "reading from 2020-01-01T05:00:00Z";
    assert_eq!(
        expect(from("2020-01-01T06:00:00+01:00"), 0, &[shown]),
        "a\n"
    );
    assert_eq!(from("1h").expect_success(), "a\n");
    assert_eq!(from("0").expect_success(), "a\n");
}

#[test]
fn open_and_aborted_transactions_are_pointed_out() {
    let node = Node::start_with(&[("transaction.state.log.num.partitions", "1")]);
    node.create_topic("t", 1, 1);
    let producer = create_transactional_producer(&node, "app");
    producer.begin_transaction().expect("none is open");
    let record = FutureRecord::<str, str>::to("t").payload("open");
    drop(producer.send_result(record).expect("the queue has room"));
    producer.flush(WAIT_TIMEOUT).expect("it is written");
    node.produce("t", "a\nb\n");
    let committed = "consume t --read-committed --from-beginning --exit-at-end";
    let note = "t-0 has stopped at offset 0, before an open transaction with the id app";
    assert_eq!(expect(run(&node, committed, ""), 0, &[note]), "");

    producer.abort_transaction(WAIT_TIMEOUT).expect("aborted");
    wait_until("the marker", || {
        run(&node, committed, "").stdout == "a\nb\n"
    });
    assert_eq!(run(&node, committed, "").stderr, "");
    let export = "consume t --from-beginning --exit-at-end --output json --read-uncommitted";
    expect(
        run(&node, export, ""),
        0,
        &["records of aborted transactions"],
    );
    // The last offset is the marker's.
    assert_eq!(
        run(&node, "consume t --last 1 -e", "").expect_success(),
        "b\n"
    );
}

#[test]
fn an_export_has_no_aborted_records_and_waits_for_an_open_transaction() {
    let node = Node::start_with(&[("transaction.state.log.num.partitions", "1")]);
    node.create_topic("t", 1, 1);
    let producer = create_transactional_producer(&node, "app");
    let begin = |value: &str| {
        producer.begin_transaction().expect("none is open");
        let record = FutureRecord::<str, str>::to("t").payload(value);
        drop(producer.send_result(record).expect("the queue has room"));
        producer.flush(WAIT_TIMEOUT).expect("it is written");
    };
    begin("aborted");
    producer.abort_transaction(WAIT_TIMEOUT).expect("aborted");
    begin("open");
    node.produce("t", "plain\n");
    let mut export = Command::new(chronik_binary())
        .args(["consume", "t", "--from-beginning", "-e", "--output", "json"])
        .args(["--bootstrap", &node.bootstrap()])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("chronik can be started");
    let mut notes = BufReader::new(export.stderr.take().expect("stderr was piped")).lines();
    let note = notes.next().expect("there is a note").expect("it is text");
    assert!(note.contains("t-0 waits at offset 2"), "{note}");
    producer
        .commit_transaction(WAIT_TIMEOUT)
        .expect("committed");
    let output = export.wait_with_output().expect("it is our child");
    assert!(output.status.success(), "{output:?}");
    let exported = String::from_utf8(output.stdout).expect("it is text");
    run(&node, "produce copy --input json", &exported).expect_success();
    assert_eq!(node.consume_all("copy"), "open\nplain\n");
}

#[test]
fn records_that_have_expired_already_are_refused() {
    let node = Node::start_default();
    let old = format!(
        r#"{{"timestamp":{},"value":"old"}}"#,
        Time::now().ms() - 8 * 86_400_000
    );
    let records = format!("{{\"value\":\"new\"}}\n{old}\n");
    let texts = [
        "line 2",
        "retention.ms (7d)",
        "expired",
        "written: only record 1",
    ];
    expect(run(&node, "produce t --input json", &records), 1, &texts);
    let texts = ["expired", "nothing was written"];
    expect(run(&node, "produce t --timestamp 8d", "old\n"), 1, &texts);
    assert_eq!(node.consume_all("t"), "new\n");

    run(&node, "produce t --input json --timestamp now", &old).expect_success();
    run(&node, "topic config t --set retention.ms=9d", "").expect_success();
    run(&node, "produce t --input json", &old).expect_success();
    assert_eq!(node.consume_all("t"), "new\nold\nold\n");
}

#[test]
fn an_input_that_would_be_misread_is_refused_with_the_cause() {
    let node = Node::start_default();
    for (command, input, code, cause) in [
        ("produce t", "a\rb\r", 1, "carriage return"),
        (
            "produce t",
            "a\0\n\0b\0\n\0",
            1,
            "UTF-16 without a byte-order mark",
        ),
        (
            "produce t --input json",
            "{\0}\0",
            1,
            "UTF-16 without a byte-order mark",
        ),
        (
            "group reset g --from-file /dev/stdin",
            "t\0,\0",
            2,
            "UTF-16",
        ),
        ("user create u", "secret \n", 2, "white space"),
    ] {
        expect(run(&node, command, input), code, &[cause]);
    }
    assert_eq!(node.consume_all("t"), "");
}

#[test]
fn a_reserved_topic_name_is_called_that() {
    let node = Node::start_default();
    for command in ["produce __meta", "consume __commit", "topic create __meta"] {
        expect(run(&node, command, ""), 1, &["the name is reserved"]);
    }
}

/// Sets a quota, in bytes per second, for clients without a login.
fn set_quota(node: &Node, name: &str, value: f64) {
    let (one, remove, validate_only) = (1_i32.to_be_bytes(), 0, 0);
    let body = [
        &one[..],
        &one,
        &encode_string("user"),
        &encode_string("ANONYMOUS"),
        &one,
        &encode_string(name),
        &value.to_be_bytes(),
        &[remove, validate_only],
    ];
    let response = RawConnection::open(node).request(ALTER_CLIENT_QUOTAS, 0, &body.concat());
    assert_eq!(response[8..10], [0, 0], "{response:?}");
}

#[test]
fn a_quota_is_named_and_not_taken_for_a_sick_node_or_the_end_of_the_records() {
    let node = Node::start_default();
    node.create_topic("t", 1, 1);
    set_quota(&node, "producer_byte_rate", 5000.0);
    set_quota(&node, "consumer_byte_rate", 5000.0);
    // The first line exceeds the burst of ten seconds by four.
    let large = "a".repeat(70_000) + "\n";
    let produced = run(&node, "produce t", &large);
    expect(
        produced,
        0,
        &["throttled by a quota for", "producer_byte_rate"],
    );
    node.produce("t", "b\n");
    let consume = "consume t --from-beginning --exit-at-end --timeout-ms 3000";
    let consumed = run(&node, consume, "");
    assert!(
        !consumed.stderr.contains("still trying"),
        "{}",
        consumed.stderr
    );
    let texts = ["throttled by a quota for", "consumer_byte_rate"];
    assert!(expect(consumed, 0, &texts) == large + "b\n");
}

#[test]
fn a_topic_is_not_created_without_a_word() {
    let node = Node::start_default();
    node.create_topic("orders", 1, 1);
    let note = "topic ordrs did not exist, and was created with 1 partition; did you mean orders?";
    let report = expect(run(&node, "produce ordrs", "x\n"), 0, &[note]);
    assert_eq!(report, "produced 1 record to topic ordrs\n");
    assert_eq!(run(&node, "produce ordrs", "x\n").stderr, "");
    assert_eq!(
        run(&node, "produce new --output json", "").json()["created"],
        true
    );
    expect(
        run(&node, "bench produce bnch --records 1", ""),
        0,
        &["was created"],
    );
}

#[test]
fn a_refused_line_is_named_with_the_cause_and_the_lines_that_were_written() {
    let node = Node::start_default();
    run(
        &node,
        "topic create compacted --config cleanup.policy=compact",
        "",
    )
    .expect_success();
    let cause = "line 1: the topic is compacted, so each line needs a key: --key-separator";
    expect(
        run(&node, "produce compacted", "x\n"),
        1,
        &[cause, "nothing was written"],
    );

    let lines = format!("a\n{}\nb\n", "x".repeat(2_000_000));
    let cause =
        "line 2: the record takes 2000074 bytes, and the topic's max.message.bytes is 1048588";
    expect(
        run(&node, "produce t", &lines),
        1,
        &[cause, "written: only line 1"],
    );
    assert_eq!(node.consume_all("t"), "a\n");
}

#[test]
fn an_interrupted_export_is_a_failure() {
    let node = Node::start_default();
    // More than a pipe holds.
    node.produce("t", &"record\n".repeat(50_000));
    let mut process = Command::new(chronik_binary())
        .args(["consume", "t", "--from-beginning", "--exit-at-end"])
        .args(["--bootstrap", &node.bootstrap()])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("chronik can be started");
    let mut stdout = BufReader::new(process.stdout.take().expect("stdout was piped"));
    stdout
        .read_line(&mut String::new())
        .expect("a record arrives");
    send_signal(process.id(), "TERM");
    let output = process.wait_with_output().expect("it is our child");
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("incomplete"));
}

#[test]
fn bench_consume_counts_no_more_records_than_it_is_asked_for() {
    let node = Node::start_default();
    node.produce("t", &"record\n".repeat(100));
    let report = run(&node, "bench consume t --records 7 --output json", "").json();
    assert_eq!([&report["records"], &report["bytes"]], [7, 42]);
}

#[test]
fn a_batch_size_above_all_limits_is_reduced_to_that_of_the_topic() {
    let node = Node::start_default();
    let command =
        "bench produce t --records 30 --size 100KiB --batch-bytes 1000000000 --output json";
    assert_eq!(run(&node, command, "").json()["records"], 30);
}
