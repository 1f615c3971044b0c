//! Starting and stopping a single node: which settings and directories are refused, what survives a
//! restart, and what the HTTP port shows.

use std::io::Write;
use std::path::Path;

use chronik_tests::command::ANY_PORTS;
use chronik_tests::metrics_reference::assert_shows;
use chronik_tests::raw_connection::{
    RawConnection, api_key, encode_bytes, encode_request, encode_string, exceed_connection_limit,
};
use chronik_tests::{CommandOutput, Node, NodeBuilder, run_chronik};

/// Runs `chronik start` in this directory, for a start that is refused.
fn start_in(data_dir: &Path, options: &[&str]) -> CommandOutput {
    let data_dir = data_dir.to_str().unwrap();
    let start = ["start", "--data-dir", data_dir];
    run_chronik(&[&start[..], &ANY_PORTS, options].concat())
}

/// Asserts that the start was refused with exit code 2 and one error, which has this text.
fn assert_refused(output: &CommandOutput, text: &str) {
    assert_eq!(output.code, 2, "{output:?}");
    let errors: Vec<&str> = output
        .stderr
        .lines()
        .filter(|line| line.starts_with("chronik: "))
        .collect();
    assert!(
        errors.len() == 1 && errors[0].contains(text),
        "expected one error with {text}: {output:?}"
    );
}

/// A node must check its settings before it writes anything.
fn assert_nothing_was_written(data_dir: &Path) {
    assert!(!data_dir.join("node.json").exists());
}

#[test]
fn invalid_settings_are_refused_and_named() {
    let data_dir = tempfile::TempDir::new().unwrap();
    for (options, name) in [
        (["--set", "log.retention.mss=1"], "log.retention.mss"),
        (["--set", "num.partitions=many"], "num.partitions"),
        (["--node-id", "-1"], "node_id"),
        (
            ["--config", "/nowhere/chronik.yaml"],
            "/nowhere/chronik.yaml",
        ),
        (["--log", "a=loud"], "a=loud"),
    ] {
        assert_refused(&start_in(data_dir.path(), &options), name);
    }
    assert_nothing_was_written(data_dir.path());
}

#[test]
fn contradictory_settings_are_refused_and_both_are_named() {
    let data_dir = tempfile::TempDir::new().unwrap();
    for (setting, other) in [
        ("log.dirs=/elsewhere", "data_dir="),
        (
            "listeners=PLAINTEXT://127.0.0.1:1",
            "kafka_addr=127.0.0.1:0",
        ),
    ] {
        let refused = start_in(data_dir.path(), &["--set", setting]);
        assert_refused(&refused, setting);
        assert_refused(&refused, other);
    }
    let advertised = [
        "--advertised-addr",
        "a:1",
        "--set",
        "advertised.listeners=PLAINTEXT://b:1",
    ];
    assert_refused(
        &start_in(data_dir.path(), &advertised),
        "advertised.listeners=PLAINTEXT://b:1",
    );
    assert_nothing_was_written(data_dir.path());
}

#[test]
fn settings_are_read_from_a_yaml_file() {
    let data_dir = tempfile::TempDir::new().unwrap();
    let file = data_dir.path().join("chronik.yaml");
    std::fs::write(&file, "num.partitions: 0\n").unwrap();
    let refused = start_in(data_dir.path(), &["--config", file.to_str().unwrap()]);
    assert_refused(&refused, "num.partitions");
}

#[test]
fn a_folder_that_is_in_use_or_of_a_newer_version_or_of_another_node_is_refused() {
    let mut node = Node::start_default();
    let data_dir = node.data_dir().to_owned();
    assert_refused(&start_in(&data_dir, &[]), "in use");
    node.stop();
    let path = data_dir.join("node.json");
    let identity = std::fs::read_to_string(&path).unwrap();
    let mut newer: serde_json::Value = serde_json::from_str(&identity).unwrap();
    newer["format_version"] = 1_000.into();
    // With the checksum of the old contents the file would be damaged.
    newer.as_object_mut().unwrap().remove("checksum");
    std::fs::write(&path, newer.to_string()).unwrap();
    assert_refused(&start_in(&data_dir, &[]), "newer version");
    std::fs::write(&path, identity).unwrap();
    assert_refused(&start_in(&data_dir, &["--node-id", "7"]), "node 0");
}

/// A supervisor may start the next process before the last one has ended.
#[test]
fn a_start_waits_until_the_last_process_has_released_the_folder() {
    let mut node = Node::start_default();
    node.signal("TERM");
    let mut next = NodeBuilder::default().data_dir(node.data_dir()).start();
    node.stop();
    next.stop();
}

#[test]
fn a_port_in_use_is_refused_with_its_setting_and_no_folder_is_created() {
    let node = Node::start_default();
    let temp_dir = tempfile::TempDir::new().unwrap();
    let data_dir = temp_dir.path().join("data");
    let used_address = node.bootstrap();
    for setting in ["kafka_addr", "http_addr", "grpc_addr", "wal_receiver_addr"] {
        let refused = start_in(&data_dir, &["--set", &format!("{setting}={used_address}")]);
        assert_refused(&refused, &used_address);
        assert_refused(&refused, setting);
        assert!(!data_dir.exists(), "{setting}: the directory was created");
    }
}

#[test]
fn topics_settings_records_and_offsets_survive_a_stop_and_a_kill() {
    let mut node = Node::start_default();
    node.run(&[
        "topic",
        "create",
        "kept",
        "--partitions",
        "3",
        "--config",
        "retention.ms=9000000",
    ])
    .expect_success();
    let mut produced = String::new();
    for round in 0..3 {
        let lines = format!("{round}a\n{round}b\n");
        node.produce("kept", &lines);
        produced += &lines;
        let consume = [
            "consume",
            "kept",
            "--group",
            "keeper",
            "--from-beginning",
            "--max-messages",
            "2",
        ];
        let consumed = node.run(&consume).expect_success();
        assert_eq!(consumed.lines().count(), 2);
        let clean_shutdown = node.data_dir().join("clean-shutdown");
        if round % 2 == 0 {
            node.stop();
            assert!(clean_shutdown.exists());
        } else {
            node.kill();
            assert!(!clean_shutdown.exists());
        }
        node.start();
        let topic = node
            .run(&["topic", "describe", "kept", "--output", "json"])
            .json();
        assert_eq!(topic["settings"][0]["value"], "9000000");
        let all = node.consume_all("kept");
        let mut lines: Vec<&str> = all.lines().collect();
        lines.sort_unstable();
        assert_eq!(lines, produced.lines().collect::<Vec<_>>());
        let group = node
            .run(&["group", "describe", "keeper", "--output", "json"])
            .json();
        let partitions = group["offsets"].as_array().unwrap();
        let committed: i64 = partitions
            .iter()
            .map(|partition| partition["offset"].as_i64().unwrap())
            .sum();
        assert_eq!(committed, 2 * (round + 1));
    }
}

/// A member that waits for others must not delay the stop. It gets the error NOT_COORDINATOR, so
/// that it joins on another node.
#[test]
fn a_stop_answers_members_that_wait_for_a_rebalance() {
    let mut node = Node::start_with(&[
        ("group.initial.rebalance.delay.ms", "600000"),
        ("offsets.topic.num.partitions", "1"),
    ]);
    let mut member = RawConnection::open(&node);
    let mut observer = RawConnection::open(&node);
    // Creates the topic with the group's state.
    observer.request(api_key::FIND_COORDINATOR, 0, &encode_string("g"));
    let groups = [&1_i32.to_be_bytes()[..], &encode_string("g")].concat();
    let mut describe_group = || observer.request(api_key::DESCRIBE_GROUPS, 0, &groups);
    // Wait until the coordinator has loaded the group.
    while describe_group()[4..6] != [0, 0] {}
    let protocols = [
        &1_i32.to_be_bytes()[..],
        &encode_string("range"),
        &encode_bytes(b""),
    ]
    .concat();
    let join = [
        encode_string("g"),
        10_000_i32.to_be_bytes().to_vec(),
        encode_string(""),
        encode_string("consumer"),
        protocols,
    ]
    .concat();
    member.send(&encode_request(api_key::JOIN_GROUP, 0, &join));
    while !String::from_utf8_lossy(&describe_group()).contains("PreparingRebalance") {}
    node.stop();
    assert_eq!(
        member.receive_response()[..2],
        16_i16.to_be_bytes(),
        "NOT_COORDINATOR"
    );
}

#[test]
fn an_incomplete_http_request_does_not_delay_a_stop() {
    let mut node = Node::start_default();
    let mut incomplete = node.connect_http();
    incomplete.write_all(b"GET /livez HTT").expect("it is sent");
    // When a later request is answered, the node has read the incomplete one.
    assert_eq!(node.http("GET", "/livez", "").0, 200);
    node.stop();
}

#[test]
fn the_http_port_shows_health_and_changes_the_log_level() {
    let node = Node::start_default();
    assert_eq!(node.http("GET", "/livez", ""), (200, "alive\n".to_owned()));
    assert_eq!(node.http("GET", "/readyz", ""), (200, "ready\n".to_owned()));
    assert_eq!(node.http("GET", "/nothing", "").0, 404);
    assert_eq!(
        node.http("PUT", "/log-level", "debug"),
        (200, "debug\n".to_owned())
    );
    assert_eq!(node.http("PUT", "/log-level", "a=loud").0, 400);
    assert_eq!(node.http("GET", "/log-level", "").1, "debug\n");
}

#[test]
fn every_metric_is_documented_and_every_documented_metric_exists() {
    const MAX_CONNECTIONS: usize = 10;
    let node = Node::start_with(&[
        ("offsets.topic.num.partitions", "2"),
        ("max.connections.per.ip", &MAX_CONNECTIONS.to_string()),
    ]);
    // Some metrics appear with the first event that they count.
    node.produce("measured", "a\nb\n");
    node.run(&[
        "consume",
        "measured",
        "--group",
        "g",
        "--from-beginning",
        "--max-messages",
        "1",
    ])
    .expect_success();
    exceed_connection_limit(&node, MAX_CONNECTIONS);
    let metrics = node.metrics();
    assert_shows(&metrics, &[""], |metric| {
        let elsewhere = [
            // A single node has no links. The tests in cluster.rs check their metrics.
            "chronik_replication_",
            // Only a node with an object store has these. See object_storage/backups.rs.
            "chronik_backup_",
            "chronik_remote_",
            // Only a cluster with a mirror has these. See the tests of the alerts in tests/k8s.
            "chronik_mirror_",
        ];
        // Only listeners with TLS or SASL have this label. See listeners.rs and sasl.rs.
        !metric.labels.starts_with("`listener`")
            && !elsewhere.iter().any(|it| metric.name.starts_with(it))
    });
    for sample in [
        "kafka_consumergroup_lag{consumergroup=\"g\",topic=\"measured\",partition=\"0\"} 1",
        "kafka_topic_partition_current_offset{topic=\"measured\",partition=\"0\"} 2",
    ] {
        assert!(metrics.contains(sample), "{sample} is missing: {metrics}");
    }
    assert!(metrics.ends_with("# EOF\n"));
}
