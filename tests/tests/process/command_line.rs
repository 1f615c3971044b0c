//! The client commands of `chronik` against a real node: their effects, output formats, error
//! messages and exit codes.

use std::path::Path;

use chronik_tests::{Node, run_chronik, wait_until};
use serde_json::json;

fn join_lines(lines: impl Iterator<Item = String>) -> String {
    lines.fold(String::new(), |text, line| text + &line + "\n")
}

#[test]
fn topics_are_created_listed_described_changed_and_deleted() {
    let node = Node::start_default();
    let created = node
        .run(&[
            "topic",
            "create",
            "orders",
            "--partitions",
            "3",
            "--config",
            "retention.ms=60000",
        ])
        .expect_success();
    assert_eq!(
        created,
        "created topic orders: 3 partitions, 1 replica each\n"
    );
    let duplicate = node.run(&["topic", "create", "orders"]);
    assert_eq!(duplicate.code, 1, "{duplicate:?}");
    assert!(duplicate.stderr.contains("orders"), "{duplicate:?}");
    let unchanged = node
        .run(&["topic", "create", "orders", "--if-not-exists"])
        .expect_success();
    assert_eq!(unchanged, "unchanged topic orders: it exists already\n");

    let listed = node.run(&["topic", "list", "--output", "json"]).json();
    assert_eq!(listed[0]["name"], "orders");
    assert_eq!(listed[0]["partitions"], 3);
    assert!(
        node.run(&["topic", "list"])
            .expect_success()
            .starts_with("TOPIC")
    );

    let described = node
        .run(&["topic", "describe", "orders", "--output", "json"])
        .json();
    assert_eq!(described["partitions"].as_array().map(Vec::len), Some(3));
    assert_eq!(
        described["settings"],
        json!([{"name": "retention.ms", "value": "60000", "default": false}])
    );

    let changed = node.run(&[
        "topic",
        "config",
        "orders",
        "--set",
        "cleanup.policy=compact",
        "--unset",
        "retention.ms",
    ]);
    assert_eq!(
        changed.expect_success(),
        "changed topic orders: cleanup.policy=compact, retention.ms back to its default\n"
    );
    let described = node
        .run(&["topic", "describe", "orders", "--output", "json"])
        .json();
    assert_eq!(described["settings"][0]["name"], "cleanup.policy");

    let deleted = node
        .run(&["topic", "delete", "orders", "--output", "json"])
        .json();
    assert_eq!(
        deleted,
        json!([{"outcome": "deleted", "kind": "topic", "name": "orders"}])
    );
    assert_eq!(
        node.run(&["topic", "list", "--output", "json"]).json(),
        json!([])
    );
    assert_eq!(node.run(&["topic", "describe", "orders"]).code, 1);
}

/// The producer must learn the leaders of all partitions at once, not with a request for each.
#[test]
fn a_topic_of_ten_thousand_partitions_accepts_records_as_soon_as_it_is_created() {
    let node = Node::start_default();
    let created = node
        .run(&["topic", "create", "wide", "--partitions", "10000"])
        .expect_success();
    assert_eq!(
        created,
        "created topic wide: 10000 partitions, 1 replica each\n"
    );
    let text = join_lines((0..1_000).map(|n| format!("{n}:{n}")));
    let produced = node
        .run_with_input(&["produce", "wide", "--key-separator", ":"], &text)
        .expect_success();
    assert_eq!(produced, "produced 1000 records to topic wide\n");
    assert_eq!(node.consume_all("wide").lines().count(), 1_000);
}

#[test]
fn consumed_lines_equal_produced_lines_with_each_compression() {
    let node = Node::start_default();
    let text = join_lines((0..2_000).map(|n| format!("key{}\tvalue {n} – äöü", n % 7)));
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let topic = format!("lines-{codec}");
        node.run_with_input(
            &[
                "produce",
                &topic,
                "--key-separator",
                "\t",
                "--compression",
                codec,
            ],
            &text,
        )
        .expect_success();
        let out = node
            .run(&[
                "consume",
                &topic,
                "--from-beginning",
                "--exit-at-end",
                "--format",
                r"%k\t%v",
            ])
            .expect_success();
        assert!(out == text, "{codec}");
    }
}

#[test]
fn records_of_a_key_stay_in_one_partition_and_in_order() {
    let node = Node::start_default();
    node.create_topic("keyed", 4, 1);
    let text = join_lines((0..1_000).map(|n| format!("{}:{n}", n % 13)));
    for acks in ["all", "1"] {
        node.run_with_input(
            &["produce", "keyed", "--key-separator", ":", "--acks", acks],
            &text,
        )
        .expect_success();
    }
    let out = node
        .run(&[
            "consume",
            "keyed",
            "--from-beginning",
            "--exit-at-end",
            "--format",
            "%p %k %v",
        ])
        .expect_success();
    assert_eq!(out.lines().count(), 2_000);
    for key in 0..13 {
        let key = key.to_string();
        let records = out
            .lines()
            .map(|line| line.split(' ').collect::<Vec<_>>())
            .filter(|parts| parts[1] == key);
        let (partitions, values): (Vec<_>, Vec<i32>) = records
            .map(|parts| (parts[0], parts[2].parse::<i32>().unwrap()))
            .unzip();
        assert!(
            partitions.windows(2).all(|pair| pair[0] == pair[1]),
            "key {key} is in several partitions: {partitions:?}"
        );
        // The same lines were produced twice.
        let (first, second) = values.split_at(values.len() / 2);
        assert_eq!(first, second);
        assert!(first.is_sorted(), "{first:?}");
    }
}

/// The command may end before the broker has stored them.
#[test]
fn all_records_arrive_without_acknowledgements() {
    let node = Node::start_default();
    let text = join_lines((0..20_000).map(|n| format!("{n:0200}")));
    node.run_with_input(&["produce", "t", "--acks", "0"], &text)
        .expect_success();
    wait_until("all records", || node.consume_all("t") == text);
}

/// The limit applies to a batch, not to a record.
#[test]
fn a_topic_with_a_small_message_limit_accepts_many_records_at_once() {
    let node = Node::start_default();
    let create = ["topic", "create", "t", "--config"];
    node.run(&[&create[..], &["max.message.bytes=20000"]].concat())
        .expect_success();
    let text = join_lines((0..1_000).map(|n| format!("{n:01000}")));
    node.produce("t", &text);
    assert!(node.consume_all("t") == text);
}

#[test]
fn consume_ends_after_a_number_of_records_or_a_time_or_at_the_end() {
    let node = Node::start_default();
    node.produce("few", "a\nb\nc\n");
    let two = node
        .run(&[
            "consume",
            "few",
            "--from-beginning",
            "--max-messages",
            "2",
            "--output",
            "json",
        ])
        .expect_success();
    let records: Vec<serde_json::Value> = two
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(
        records
            .iter()
            .map(|record| record["value"].as_str().unwrap())
            .collect::<Vec<_>>(),
        ["a", "b"]
    );
    assert_eq!(
        node.run(&["consume", "few", "--timeout-ms", "300"])
            .expect_success(),
        ""
    );
    let formatted = node
        .run(&[
            "consume",
            "few",
            "--from-beginning",
            "--exit-at-end",
            "--format",
            "%t/%p@%o=%v",
        ])
        .expect_success();
    assert_eq!(formatted, "few/0@0=a\nfew/0@1=b\nfew/0@2=c\n");
}

#[test]
fn a_group_continues_after_its_committed_offset_and_can_be_reset_and_deleted() {
    let node = Node::start_default();
    node.produce("grouped", "1\n2\n3\n4\n");
    let consume = [
        "consume",
        "grouped",
        "--group",
        "readers",
        "--from-beginning",
        "--max-messages",
        "3",
    ];
    assert_eq!(node.run(&consume).expect_success(), "1\n2\n3\n");
    let groups = node.run(&["group", "list", "--output", "json"]).json();
    assert_eq!(groups[0]["group"], "readers");
    let described = node
        .run(&["group", "describe", "readers", "--output", "json"])
        .json();
    assert_eq!(described["state"], "Empty");
    assert_eq!(described["offsets"][0]["offset"], 3);
    assert_eq!(described["offsets"][0]["lag"], 1);
    let rest = ["consume", "grouped", "--group", "readers", "--exit-at-end"];
    assert_eq!(node.run(&rest).expect_success(), "4\n");

    let moved = node
        .run(&[
            "group",
            "reset",
            "readers",
            "--shift-by",
            "-2",
            "--dry-run",
            "--output",
            "json",
        ])
        .json();
    assert_eq!(
        moved,
        json!([{"topic": "grouped", "partition": 0, "from": 4, "to": 2}])
    );
    let beyond_the_end = node
        .run(&[
            "group",
            "reset",
            "readers",
            "--to-offset",
            "99",
            "--dry-run",
        ])
        .expect_success();
    assert!(
        beyond_the_end.contains("WOULD MOVE TO") && beyond_the_end.contains("99 is after the end"),
        "{beyond_the_end}"
    );
    node.run(&["group", "reset", "readers", "--to-offset", "1"])
        .expect_success();
    assert_eq!(node.run(&rest).expect_success(), "2\n3\n4\n");
    assert_eq!(
        node.run(&["group", "delete", "readers"]).expect_success(),
        "deleted group readers\n"
    );
    assert_eq!(node.run(&["group", "describe", "readers"]).code, 1);
}

#[test]
fn cluster_status_shows_the_node_and_its_partitions() {
    let node = Node::start_default();
    node.create_topic("t", 2, 1);
    let admin = node.grpc_address();
    let status = node
        .run(&["cluster", "--admin", &admin, "status", "--output", "json"])
        .json();
    assert_eq!(status["nodes"][0]["leaders"], 2);
    assert_eq!(
        (
            &status["partitions"],
            &status["offline"],
            &status["under_minimum"]
        ),
        (&json!(2), &json!(0), &json!(0))
    );
    assert_eq!(status["nodes"][0]["address"], node.bootstrap());
    let id = &status["nodes"][0]["node"];
    assert_eq!(
        (&status["answered_by"], &status["metadata"]["leader"]),
        (id, id)
    );
    assert_eq!(status["metadata"]["members"][0]["role"], "leader");
    let shown = node
        .run(&["cluster", "--admin", &admin, "status"])
        .expect_success();
    assert!(
        shown.contains("1 node, 1 topic, 2 partitions\nall partitions are in sync\n"),
        "{shown}"
    );
    assert!(
        shown.contains("1 topic with one replica would not"),
        "{shown}"
    );
}

#[test]
fn segments_and_the_journal_can_be_dumped() {
    let mut node = Node::start_default();
    node.produce("dumped", "a\nb\n");
    node.stop();
    let segment = node
        .data_dir()
        .join("wal/dumped/0/00000000000000000000.log");
    let dump = run_chronik(&[
        "dump",
        "--records",
        "--output",
        "json",
        segment.to_str().unwrap(),
    ])
    .json();
    let records: i64 = dump["batches"]
        .as_array()
        .unwrap()
        .iter()
        .map(|batch| batch["records"].as_i64().unwrap())
        .sum();
    assert_eq!(records, 2);
    assert_eq!(dump["batches"][0]["content"][0]["value"], "a");
    let index = segment.with_extension("index");
    if index.exists() {
        run_chronik(&["dump", "--output", "json", index.to_str().unwrap()]).json();
    }
    let journal = std::fs::read_dir(node.data_dir().join("wal/__commit")).unwrap();
    let journal: Vec<_> = journal.map(|entry| entry.unwrap().path()).collect();
    assert!(!journal.is_empty(), "there is no journal");
    for file in journal {
        run_chronik(&["dump", file.to_str().unwrap()]).expect_success();
    }
    let metadata = node.data_dir().join("wal/__meta/00000000000000000000.log");
    let refused = run_chronik(&["dump", metadata.to_str().unwrap()]);
    assert_eq!(refused.code, 2, "{refused:?}");
    assert!(
        refused.stderr.contains(metadata.to_str().unwrap()) && refused.stderr.contains("Raft log"),
        "{refused:?}"
    );
    std::fs::write(&segment, [7; 100]).unwrap();
    let damaged = run_chronik(&["dump", segment.to_str().unwrap()]);
    assert_eq!(damaged.code, 1, "{damaged:?}");
    assert!(
        damaged.stderr.contains(segment.to_str().unwrap()),
        "the error names the file: {damaged:?}"
    );
}

#[test]
fn bench_reports_records_and_latencies() {
    let node = Node::start_default();
    let produced = node
        .run(&[
            "bench",
            "produce",
            "bench",
            "--records",
            "5000",
            "--size",
            "100",
            "--output",
            "json",
        ])
        .json();
    assert_eq!(produced["records"], 5000);
    assert!(produced["latency_ms"]["p99"].as_f64().unwrap() > 0.0);
    let large = node.run(&[
        "bench",
        "produce",
        "bench",
        "--records",
        "1",
        "--size",
        "20000000",
    ]);
    assert_eq!(large.code, 1, "{large:?}");
    assert!(large.stderr.contains("max.message.bytes"), "{large:?}");
    assert_eq!(
        node.run(&["bench", "produce", "bench", "--size", "99999999999"])
            .code,
        2
    );
    let consumed = node
        .run(&["bench", "consume", "bench", "--output", "json"])
        .json();
    assert_eq!(consumed["records"], 5000);
}

/// One line, which says how to list what exists.
#[test]
fn every_command_reports_a_missing_topic_or_group_with_the_same_error() {
    let node = Node::start_default();
    let error = |what: &str, list: &str| {
        format!(
            "chronik: {what} (see: chronik {list} --bootstrap {})\n",
            node.bootstrap()
        )
    };
    let no_topic = &error("topic nope: there is no such topic", "topic list");
    let no_group = &error("group nope: there is no such group", "group list");
    for (arguments, error) in [
        (&["topic", "describe", "nope"][..], no_topic),
        (&["topic", "config", "nope"], no_topic),
        (
            &["topic", "config", "nope", "--set", "retention.ms=1"],
            no_topic,
        ),
        (&["topic", "delete", "nope"], no_topic),
        (&["consume", "nope"], no_topic),
        (&["consume", "nope", "--exit-at-end"], no_topic),
        (
            &["consume", "nope", "--group", "g", "--exit-at-end"],
            no_topic,
        ),
        (&["consume", "nope", "--group", "g"], no_topic),
        (
            &["group", "reset", "g", "--to-earliest", "--topic", "nope"],
            no_topic,
        ),
        (&["group", "describe", "nope"], no_group),
        (&["group", "delete", "nope"], no_group),
    ] {
        let failed = node.run(arguments);
        assert_eq!((failed.code, &failed.stderr), (1, error), "{arguments:?}");
    }
}

#[test]
fn errors_name_the_invalid_value_and_what_is_valid() {
    let node = Node::start_default();
    let produced = node.run_with_input(&["produce", "t"], "a\nb\n");
    assert_eq!(produced.expect_success(), "produced 2 records to topic t\n");
    for (arguments, parts) in [
        (
            &["topic", "config", "t", "--set", "retention.ms=soon"][..],
            &["retention.ms", "soon", "whole number"][..],
        ),
        (
            &["topic", "create", "u", "--config", "preallocate=maybe"],
            &["preallocate", "maybe", "true or false"],
        ),
        (
            &["topic", "config", "t", "--unset", "retention"],
            &["no setting retention", "topic config t"],
        ),
        (&["topic", "create", "a b"], &["a b"]),
        (
            &["consume", "t", "--partition", "7"],
            &["no partition 7", "last is 0"],
        ),
        (
            &["group", "reset", "none", "--to-earliest"],
            &["none", "--topic"],
        ),
    ] {
        let failed = node.run(arguments);
        assert_eq!(failed.code, 1, "{arguments:?}: {failed:?}");
        assert_eq!(failed.stderr.lines().count(), 1, "{failed:?}");
        for part in parts {
            assert!(
                failed.stderr.contains(part),
                "{part} is missing: {failed:?}"
            );
        }
    }
}

#[test]
fn a_command_that_reaches_no_broker_says_which_option_to_check() {
    // No process listens on port 1.
    let failed = run_chronik(&["topic", "list", "--bootstrap", "127.0.0.1:1"]);
    assert_eq!(failed.code, 1);
    assert!(
        failed.stderr.contains("127.0.0.1:1") && failed.stderr.contains("--bootstrap"),
        "{failed:?}"
    );
    assert_eq!(failed.stderr.lines().count(), 1, "{failed:?}");
}

#[test]
fn usage_errors_exit_with_code_2_and_help_with_code_0() {
    assert_eq!(run_chronik(&["topic", "create"]).code, 2);
    assert_eq!(run_chronik(&["nonsense"]).code, 2);
    assert_eq!(run_chronik(&["consume", "t", "--format", "%x"]).code, 2);
    for addresses in [
        "localhost",
        ":9092",
        "localhost:kafka",
        "localhost:9092,other",
        ",",
        "http://localhost:9092",
    ] {
        let failed = run_chronik(&["topic", "list", "--bootstrap", addresses]);
        assert_eq!(failed.code, 2, "{failed:?}");
        assert!(failed.stderr.contains("HOST:PORT"), "{failed:?}");
    }
    assert_eq!(run_chronik(&["--help"]).code, 0);
    let help = run_chronik(&["dev", "--help"]).expect_success();
    assert!(help.contains("gRPC"), "the other ports: {help}");
    assert!(
        run_chronik(&["completions", "bash"])
            .expect_success()
            .contains("chronik")
    );
    assert_eq!(
        run_chronik(&["version", "--output", "json"]).json()["version"],
        env!("CARGO_PKG_VERSION")
    );
}

#[test]
fn manual_pages_are_written_for_all_commands() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let pages = folder.path().join("man1");
    let write_to = |path: &Path| run_chronik(&["man", path.to_str().expect("a UTF-8 path")]);
    write_to(&pages).expect_success();
    let page = std::fs::read_to_string(pages.join("chronik-topic-create.1")).expect("a page");
    assert!(page.contains(r"\-\-partitions"), "{page}");

    let failed = write_to(&pages.join("chronik.1"));
    assert_eq!(failed.code, 1, "{failed:?}");
    assert!(
        failed.stderr.contains("can't write manual pages to"),
        "{failed:?}"
    );
}

#[test]
fn a_reassignment_with_an_invalid_partition_starts_none_and_an_election_may_have_nothing_to_do() {
    let node = Node::start_default();
    node.run(&["topic", "create", "t"]).expect_success();
    let admin = node.grpc_address();
    let administer =
        |arguments: &[&str]| run_chronik(&[&["cluster", "--admin", &admin], arguments].concat());
    let id = administer(&["nodes", "--output", "json"]).json()[0]["node"].clone();
    let partition = |topic: &str| json!({ "topic": topic, "partition": 0, "replicas": [id] });
    let plan = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(
        plan.path(),
        json!({ "partitions": [partition("t"), partition("nope")] }).to_string(),
    )
    .unwrap();
    let refused = administer(&["reassign", "start", plan.path().to_str().unwrap()]);
    assert!(
        refused.code == 1 && refused.stdout.contains("valid, not started"),
        "{refused:?}"
    );
    assert!(
        administer(&["elect", "t:0"])
            .expect_success()
            .contains("led by its preferred node")
    );
    assert_eq!(
        administer(&["elect"]).expect_success(),
        "there was nothing to do\n"
    );
}
