//! Partitions are spread over the racks when they are created, and by each command that repairs that.
//! A node keeps its rack, and follows its rack file.

use std::collections::BTreeSet;

use chronik_tests::{Cluster, wait_for, wait_until};
use serde_json::Value;

/// A voter for each letter, in the rack of that name.
fn start_in_racks(racks: &str) -> Cluster {
    let mut cluster = Cluster::build(racks.len(), |id, node| {
        node.set("broker.rack", &racks[id..=id])
            .set("chronik.load.window.ms", "1000")
    });
    cluster.start_all();
    cluster
}

fn add_in_rack(cluster: &mut Cluster, rack: &str) {
    cluster.add_node(&[("broker.rack", rack), ("chronik.load.window.ms", "1000")]);
}

/// Waits until the topic is in sync with three replicas. Returns the racks of its partitions, such as
/// `aab`, without repetitions.
fn placements(cluster: &Cluster, topic: &str) -> Vec<String> {
    let partitions = cluster.wait_for_partitions(0, topic, "three replicas in sync", |it| {
        it.replicas.len() == 3 && it.in_sync.len() == 3
    });
    let racks = partitions.iter().map(|partition| {
        let racks = partition.replicas.iter();
        let mut racks: Vec<&str> = racks
            .map(|id| cluster[*id].setting("broker.rack"))
            .collect();
        racks.sort_unstable();
        racks.concat()
    });
    racks.collect::<BTreeSet<_>>().into_iter().collect()
}

fn status(cluster: &Cluster) -> Value {
    wait_for("the status", || cluster.status_from(0))
}

/// Twelve partitions with a record on three nodes in rack a. Node 3 in b and node 4 in c are new.
fn grown_out_of_one_rack() -> Cluster {
    let mut cluster = start_in_racks("aaa");
    cluster[0].create_topic("t", 12, 3);
    cluster[0].produce("t", "kept\n");
    add_in_rack(&mut cluster, "b");
    add_in_rack(&mut cluster, "c");
    wait_until("node 0 to know all nodes", || {
        status(&cluster)["nodes"][4].is_object()
    });
    cluster
}

/// Node 0 may learn of the moves after the command that has begun them.
fn assert_repaired(cluster: &Cluster) {
    wait_until("all partitions to be spread", || {
        placements(cluster, "t") == ["abc"]
    });
    assert_eq!(status(cluster)["not_spread"], 0);
    assert_eq!(cluster[0].consume_all("t"), "kept\n");
}

#[test]
fn a_topic_that_is_created_during_a_restart_survives_the_loss_of_a_rack() {
    // Rack a has one of the three voters.
    let mut cluster = start_in_racks("abc");
    add_in_rack(&mut cluster, "a");
    cluster[2].stop();
    wait_until("node 2 to be fenced", || {
        let status = status(&cluster);
        status["nodes"][2]["fenced"] == true && status["nodes"][3].is_object()
    });
    cluster[0].create_topic("t", 12, 3);
    cluster[0].produce("t", "before\n");
    cluster[2].start();
    assert_eq!(placements(&cluster, "t"), ["abc"]);

    cluster[0].kill();
    cluster[3].kill();
    cluster.wait_for_partitions(1, "t", "rack a to leave the ISRs", |it| {
        it.in_sync.len() == 2
    });
    cluster[1].produce("t", "after\n");
    let records = cluster[1].consume_all("t");
    assert_eq!(
        BTreeSet::from_iter(records.lines()),
        ["after", "before"].into()
    );
}

#[test]
fn a_fill_spreads_partitions_over_new_racks() {
    let cluster = grown_out_of_one_rack();
    cluster.administer(&["fill", "3", "4"]).expect_success();
    assert_repaired(&cluster);
}

#[test]
fn partitions_in_too_few_racks_are_reported_until_a_rebalance_spreads_them() {
    let cluster = grown_out_of_one_rack();
    let text = cluster.administer(&["status"]).expect_success();
    let advice = "12 partitions in fewer racks than possible: `chronik cluster rebalance` or `fill` repairs that";
    assert!(text.contains(advice), "{text}");
    assert!(
        cluster[0]
            .metrics()
            .contains("\nchronik_partitions_not_spread 12")
    );

    // The machine's disk may be nearly full.
    let rebalance = ["rebalance", "--disk-limit=100", "--output=json"];
    let plan = wait_for("the nodes to measure their traffic", || {
        let report = cluster.administer(&[&rebalance[..], &["--dry-run"]].concat());
        report
            .json_if_success()
            .filter(|it| it["plan"]["hold"].is_null())
    });
    assert_eq!(plan["plan"]["moves"][0]["kind"], "spread", "{plan}");
    cluster.administer(&rebalance).expect_success();
    assert_repaired(&cluster);
    assert!(
        cluster[0]
            .metrics()
            .contains("\nchronik_partitions_not_spread 0")
    );
}

#[test]
fn topic_reassign_spreads_a_topic_but_not_to_a_drained_node() {
    let cluster = grown_out_of_one_rack();
    let wait_for_drain = |is_draining: bool| {
        wait_until("node 4 to know of its drain", || {
            (cluster.status_from(4)).is_some_and(|it| it["nodes"][4]["draining"] == is_draining)
        });
    };
    cluster.administer(&["drain", "4"]).expect_success();
    wait_for_drain(true);
    let reassign = ["topic", "reassign", "t", "--output=json"];
    let moves = cluster[0]
        .run(&[&reassign[..], &["--dry-run"]].concat())
        .json();
    let moves = moves.as_array().expect("a list");
    assert_eq!(moves.len(), 12);
    for planned in moves {
        let to = planned["to"].as_array().expect("a list");
        assert!(
            to.contains(&3.into()) && !to.contains(&4.into()),
            "{planned}"
        );
    }

    cluster.administer(&["undrain", "4"]).expect_success();
    wait_for_drain(false);
    cluster[0].run(&reassign).expect_success();
    assert_repaired(&cluster);
    let again = cluster[0].run(&["topic", "reassign", "t"]);
    let said = format!("{}{}", again.stdout, again.stderr);
    assert!(said.contains("no replica needs to move"), "{said}");
}

/// A cluster of one node, whose rack is in this file.
fn start_with_rack_file(text: &str) -> (Cluster, tempfile::NamedTempFile) {
    let file = tempfile::NamedTempFile::new().expect("a temporary file can be created");
    write(&file, text);
    let path = file.path().to_string_lossy().into_owned();
    (Cluster::start(1, &[("broker_rack_file", &path)]), file)
}

fn write(file: &tempfile::NamedTempFile, text: &str) {
    std::fs::write(file, text).expect("the file can be written");
}

fn rack(cluster: &Cluster) -> Value {
    status(cluster)["nodes"][0]["rack"].take()
}

#[test]
fn a_node_whose_rack_file_is_empty_keeps_its_rack() {
    let (mut cluster, file) = start_with_rack_file("a");
    write(&file, "");
    cluster.restart(0);
    assert_eq!(rack(&cluster), "a");
}

#[test]
fn a_running_node_follows_its_rack_file() {
    let (cluster, file) = start_with_rack_file(" ");
    for (text, expected) in [
        ("a\n", Value::from("a")),
        ("b", "b".into()),
        (" ", Value::Null),
    ] {
        write(&file, text);
        wait_until("the rack to change", || rack(&cluster) == expected);
    }
}

#[test]
fn a_rack_that_is_removed_from_the_configuration_is_gone() {
    let mut cluster = Cluster::start(1, &[("broker.rack", "a")]);
    assert_eq!(rack(&cluster), "a");
    cluster[0].remove_setting("broker.rack");
    cluster.restart(0);
    assert_eq!(rack(&cluster), Value::Null);
}

#[test]
fn the_status_names_a_rack_with_most_voters_until_their_votes_have_moved() {
    let cluster = grown_out_of_one_rack();
    let text = || cluster.administer(&["status"]).expect_success();
    assert!(text().contains("rack a has 3 of 3 voters"), "{}", text());
    for (new, old) in [("3", "1"), ("4", "2")] {
        assert!(
            text().contains("so its loss stops the cluster"),
            "{}",
            text()
        );
        cluster
            .administer(&["voters", "promote", new])
            .expect_success();
        cluster
            .administer(&["voters", "demote", old])
            .expect_success();
    }
    wait_until("the votes to be spread", || {
        !text().contains("its loss stops")
    });
}
