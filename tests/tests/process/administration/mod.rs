//! The administrative commands against three nodes with TLS, SCRAM and ACLs.
//!
//! The cases share one cluster, and run at the same time. Each has topics, groups and users of its
//! own, and a thread with its name.

mod groups;
mod manual;
mod permissions;
mod settings;
mod topics;

use std::fmt::Write as _;
use std::thread;

use chronik_tests::CommandOutput;
use chronik_tests::secured::SecuredCluster;
use serde_json::Value;
use tempfile::TempDir;

macro_rules! cases {
    ($($case:path),* $(,)?) => {
        [$((stringify!($case), $case as fn(&SecuredCluster))),*]
    };
}

#[test]
fn each_daily_job_works_on_a_secured_cluster() {
    let disks = TempDir::new().unwrap();
    let (first, second) = (disks.path().join("disk1"), disks.path().join("disk2"));
    let cluster = SecuredCluster::start_with(|id, node| match id {
        0 => node.data_dir(&first).set(
            "log.dirs",
            &format!("{},{}", first.display(), second.display()),
        ),
        _ => node,
    });
    let cases = cases![
        groups::a_reset_takes_times_and_refuses_seconds,
        groups::partitions_are_reset_singly_and_from_a_file,
        groups::a_share_group_is_reset_and_loses_its_offsets,
        groups::a_mistyped_group_is_pointed_out,
        permissions::a_denial_names_the_permission,
        permissions::a_change_is_not_applied_in_part,
        permissions::acls_and_users_have_notes_and_dry_runs,
        settings::settings_take_units_and_get_suggestions,
        settings::brokers_and_groups_are_configured,
        settings::quotas_are_set_listed_and_removed,
        topics::partitions_are_added,
        topics::records_are_deleted,
        topics::sizes_are_shown_and_a_replica_changes_its_directory,
        topics::internal_topics_are_protected,
    ];
    thread::scope(|scope| {
        for (name, case) in cases {
            let (thread, cluster) = (thread::Builder::new().name(name.to_owned()), &cluster);
            thread.spawn_scoped(scope, move || case(cluster)).unwrap();
        }
    });
    manual::the_examples_for_kafkas_tools_work(&cluster, &second);
}

/// Asserts that the command failed with this exit code, and that its error has this text.
#[track_caller]
fn assert_fails(output: CommandOutput, code: i32, why: &str) {
    assert!(
        output.code == code && output.stderr.contains(why),
        "{why}: {output:?}"
    );
}

/// Asserts that the command succeeded, and that it has this note. Returns its standard output.
#[track_caller]
fn assert_notes(output: CommandOutput, note: &str) -> String {
    assert!(output.stderr.contains(note), "{note}: {output:?}");
    output.expect_success()
}

fn json(cluster: &SecuredCluster, command: &str) -> Value {
    cluster.run(&format!("{command} --output json")).json()
}

/// A number of each object in a list.
fn numbers(list: &Value, field: &str) -> Vec<i64> {
    let objects = list.as_array().unwrap_or_else(|| panic!("{list}")).iter();
    objects.map(|it| it[field].as_i64().unwrap()).collect()
}

/// The object of a list whose field has this text.
fn find(list: &Value, field: &str, text: &str) -> Value {
    let found = list.as_array().unwrap().iter().find(|it| it[field] == text);
    found.unwrap_or_else(|| panic!("{text}: {list}")).clone()
}

/// The start or end offsets of a topic.
fn offsets(cluster: &SecuredCluster, topic: &str, field: &str) -> Vec<i64> {
    numbers(
        &json(cluster, &format!("topic describe {topic}"))["partitions"],
        field,
    )
}

/// Produces 30 records with different keys, so that each of up to three partitions gets several.
fn produce(cluster: &SecuredCluster, topic: &str) {
    let mut lines = String::new();
    for key in 0..30 {
        writeln!(lines, "{key}:value").unwrap();
    }
    let command = format!("produce {topic} --key-separator :");
    cluster
        .run_as(&cluster.admin, &command, &lines)
        .expect_success();
}

/// Creates a topic of one partition with 60 records. Returns the time of offset 30 in ms, which is
/// after those before it.
fn create_timed_topic(cluster: &SecuredCluster, topic: &str) -> i64 {
    cluster.create_topic(topic, 1);
    produce(cluster, topic);
    produce(cluster, topic);
    let consume = format!("consume {topic} --from-beginning --exit-at-end --output json");
    let records = cluster.run(&consume).expect_success();
    let record: Value = serde_json::from_str(records.lines().nth(30).unwrap()).unwrap();
    record["timestamp"].as_i64().unwrap()
}
