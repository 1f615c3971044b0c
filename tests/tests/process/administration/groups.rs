//! Offsets and lag of groups.

use std::collections::BTreeMap;

use chronik_client::units::Time;
use chronik_client::{NetworkClient, admin};
use chronik_tests::secured::SecuredCluster;
use chronik_tests::{Node, wait_until};

use super::{
    assert_fails, assert_notes, create_timed_topic, find, json, numbers, offsets, produce,
};

fn committed(cluster: &SecuredCluster, group: &str) -> Vec<i64> {
    let described = json(cluster, &format!("group describe {group}"));
    numbers(&described["offsets"], "offset")
}

pub(super) fn a_reset_takes_times_and_refuses_seconds(cluster: &SecuredCluster) {
    let ms = create_timed_topic(cluster, "timed");
    let time = Time::from_ms(ms).unwrap();
    let reset = |flags: &str| cluster.run(&format!("group reset clock -t timed {flags}"));

    assert_notes(
        reset(&format!("--to-timestamp {ms}")),
        &format!("the time is {time}"),
    );
    assert_fails(
        reset(&format!("--to-timestamp {}", ms / 1000)),
        2,
        "looks like seconds",
    );
    assert_fails(reset("--by-duration 3600000"), 2, "must be a duration");
    assert_eq!(committed(cluster, "clock"), [30]);

    let planned = |flags: &str| {
        numbers(
            &reset(&format!("{flags} --dry-run --output json")).json(),
            "to",
        )
    };
    assert_eq!(planned(&format!("--to-datetime {time}")), [30]);
    assert_eq!(planned("--by-duration PT1H"), [0]);
    assert_eq!(planned("--to-timestamp -1h"), [0]);
    assert_eq!(committed(cluster, "clock"), [30]);
    let future = assert_notes(
        reset("--to-datetime 2999-01-01"),
        "timed-0: the end: no record is that new",
    );
    assert!(future.ends_with(" 60\n"), "{future}");
}

pub(super) fn partitions_are_reset_singly_and_from_a_file(cluster: &SecuredCluster) {
    cluster.create_topic("parts", 3);
    produce(cluster, "parts");
    let reset = |flags: &str| cluster.run(&format!("group reset readers {flags}"));
    reset("--topic parts --to-offset 1").expect_success();
    reset("--topic parts:0,2 --shift-by 2").expect_success();
    assert_fails(
        reset("--topic parts:3 --to-latest"),
        1,
        "no partition 3; the last is 2",
    );
    let exported = reset("--to-current --export").expect_success();
    assert_eq!(exported, "parts,0,3\nparts,1,1\nparts,2,3\n");

    reset("--to-latest --export").expect_success();
    assert_eq!(
        find(&json(cluster, "group list --lag"), "group", "readers")["lag"],
        23
    );
    let listed = cluster.run("group list --lag").expect_success();
    let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    let lines: Vec<String> = listed.lines().map(words).collect();
    assert_eq!(lines[0], "GROUP STATE PROTOCOL TYPE LAG");
    assert!(
        lines.contains(&"readers Empty - classic 23".to_owned()),
        "{listed}"
    );
    let described = cluster.run("group describe readers").expect_success();
    assert!(
        described.ends_with("\n\nMEMBER  CLIENT  HOST  ASSIGNMENT\n"),
        "{described}"
    );
    assert_eq!(json(cluster, "group describe readers")["total_lag"], 23);
    let listed = cluster.run("group list").expect_success();
    assert!(
        listed
            .lines()
            .any(|it| words(it) == "readers Empty classic"),
        "{listed}"
    );

    reset("--to-latest").expect_success();
    let ends = offsets(cluster, "parts", "end_offset");
    let from = |text: &str| {
        reset(&format!(
            "--from-file {}",
            cluster.files.write("parts.csv", text)
        ))
    };
    assert_fails(from("parts,0,1\nparts,1,x\n"), 2, "parts.csv: line 2");
    assert_fails(from("parts,0,1\nprats,1,1\n"), 1, "did you mean parts?");
    assert_eq!(committed(cluster, "readers"), ends);
    from(&format!("\u{feff}{}", exported.replace('\n', "\r\n"))).expect_success();

    cluster
        .run("group delete-offsets readers -t parts --dry-run")
        .expect_success();
    let would = cluster
        .run("group delete readers --dry-run")
        .expect_success();
    assert_eq!(would, "would delete group readers\n");
    let deleted = json(cluster, "group delete-offsets readers -t parts:1");
    assert_eq!(numbers(&deleted, "offset"), [1]);
    assert_eq!(committed(cluster, "readers"), [3, 3]);
}

pub(super) fn a_share_group_is_reset_and_loses_its_offsets(cluster: &SecuredCluster) {
    cluster.create_topic("jobs", 2);
    produce(cluster, "jobs");
    cluster
        .run("group reset queue --share -t jobs --to-earliest")
        .expect_success();
    let file = cluster
        .files
        .write("jobs.csv", "queue,jobs,1,4\nother,jobs,0,2\n");
    cluster
        .run(&format!("group reset queue --from-file {file}"))
        .expect_success();
    assert_eq!(committed(cluster, "queue"), [0, 4]);
    wait_until("the lag of the share group", || {
        let listed = find(&json(cluster, "group list --lag"), "group", "queue");
        listed["type"] == "share" && listed["lag"] == 26
    });

    assert_fails(
        cluster.run("group delete-offsets queue -t jobs:1"),
        1,
        "only for whole topics",
    );
    cluster
        .run("group delete-offsets queue -t jobs")
        .expect_success();
    assert!(committed(cluster, "queue").is_empty());
}

pub(super) fn a_mistyped_group_is_pointed_out(cluster: &SecuredCluster) {
    cluster.create_topic("typos", 1);
    let reset = |group: &str| cluster.run(&format!("group reset {group} -t typos --to-earliest"));
    assert_notes(reset("shipping"), "created group shipping\n");
    let suggestion = "; did you mean shipping?";
    assert_fails(cluster.run("group describe shiping"), 1, suggestion);
    assert_fails(
        cluster.run("group delete-offsets shiping -t typos"),
        1,
        suggestion,
    );
    assert_notes(
        reset("shiping"),
        &format!("created group shiping{suggestion}"),
    );
    assert_fails(reset("shipping --share"), 1, "is not a share group");
    assert_fails(cluster.run("consume tpyos"), 1, "did you mean typos?");
}

#[tokio::test]
async fn the_lag_of_many_groups_takes_as_few_requests_as_that_of_one() {
    let node = Node::start_with(&[("offsets.topic.num.partitions", "2")]);
    let client = NetworkClient::connect(&node.bootstrap()).await.unwrap();
    let requests = || -> u64 {
        let metrics = node.metrics();
        let counts = metrics.lines().filter_map(|line| {
            let labelled = line.strip_prefix("kafka_network_requestmetrics_requests_total{")?;
            labelled.rsplit(' ').next()?.parse::<u64>().ok()
        });
        counts.sum()
    };
    let mut needed = Vec::new();
    for (topics, groups) in [(0..1, 1), (1..4, 31)] {
        for topic in topics.map(|number| format!("t{number}")) {
            node.produce(&topic, "a\nb\nc\n");
            let offsets = BTreeMap::from([((topic.clone(), 0), 1_i64)]);
            for group in 0..groups.min(10) {
                let group = format!("{topic}-{group}");
                admin::commit_offsets(&client, &group, None, &offsets)
                    .await
                    .unwrap();
            }
        }
        let before = requests();
        let listed = node
            .run(&["group", "list", "--lag", "--output", "json"])
            .json();
        needed.push(requests() - before);
        assert_eq!(numbers(&listed, "lag"), vec![2; groups]);
    }
    // A request may be counted after its response, and so in the wrong round.
    assert!(
        needed.iter().all(|count| (5..12).contains(count)),
        "{needed:?}"
    );
}
