//! Settings of topics, brokers and groups, and quotas.

use chronik_tests::secured::SecuredCluster;
use chronik_tests::{run_chronik, wait_until};
use serde_json::json;

use super::{assert_fails, assert_notes, find, json};

pub(super) fn settings_take_units_and_get_suggestions(cluster: &SecuredCluster) {
    let suggestion = "; did you mean cleanup.policy?";
    assert_fails(
        cluster.run("topic create units -c cleanup.polcy=compact"),
        1,
        suggestion,
    );
    cluster
        .run("topic create units -c retention.ms=7d")
        .expect_success();
    let config = |flags: &str| cluster.run(&format!("topic config units {flags}"));
    assert_fails(config("--set cleanup.polcy=compact"), 1, suggestion);
    assert_fails(config("--unset cleanup.polcy"), 1, suggestion);
    assert_fails(config("--set retention.bytes=1G"), 2, "ambiguous");
    config("--set retention.bytes=10GiB").expect_success();
    let would = assert_notes(config("--set retention.ms=3600 --dry-run"), "after 3s600ms");
    assert_eq!(would, "would change topic units: retention.ms=3600\n");

    let (bootstrap, file) = (cluster.cluster[0].bootstrap(), &cluster.admin);
    for flag in ["--bootstrap-server", "-b"] {
        let describe = ["topic", "describe", "units", "--output", "json"];
        let described =
            run_chronik(&[&describe[..], &[flag, &bootstrap, "--command-config", file]].concat());
        assert_eq!(
            described.json()["settings"],
            json!([
                {"name": "retention.bytes", "value": "10737418240", "default": false},
                {"name": "retention.ms", "value": "604800000", "default": false},
            ])
        );
    }
}

pub(super) fn brokers_and_groups_are_configured(cluster: &SecuredCluster) {
    const NAME: &str = "log.cleaner.backoff.ms";
    let value = |command: &str, name| find(&json(cluster, command), "name", name)["value"].take();
    cluster
        .run(&format!("broker config --set {NAME}=20s"))
        .expect_success();
    cluster
        .run(&format!("broker config 2 --set {NAME}=1m"))
        .expect_success();
    assert_eq!(value("broker config", NAME), "20000");
    assert_eq!(value("broker config 2", NAME), "60000");
    wait_until("the default at another node", || {
        value("broker config 1", NAME) == "20000"
    });
    cluster
        .run(&format!("broker config 2 --unset {NAME}"))
        .expect_success();
    let shown = cluster.run("broker config 2").expect_success();
    let line = shown.lines().find(|it| it.starts_with(NAME)).unwrap();
    assert!(
        line.contains(" 20000 ") && line.ends_with("set for all brokers"),
        "{line}"
    );
    assert_fails(
        cluster.run("broker config 7"),
        1,
        "these nodes are: [0, 1, 2]",
    );
    assert_fails(
        cluster.run("broker config --set log.retension.ms=1d"),
        1,
        "did you mean log.retention.ms?",
    );

    let reset = "share.auto.offset.reset";
    cluster
        .run(&format!("group config tuned --set {reset}=earliest"))
        .expect_success();
    assert_eq!(value("group config tuned", reset), "earliest");
    cluster
        .run(&format!("group config tuned --unset {reset}"))
        .expect_success();
    assert_eq!(value("group config tuned", reset), "latest");
}

pub(super) fn quotas_are_set_listed_and_removed(cluster: &SecuredCluster) {
    let quota = |rest: &str| cluster.run(&format!("quota {rest}"));
    let set = quota("set --user batch producer_byte_rate=1MiB request_percentage=12.5");
    assert_notes(set, "there is no user batch yet");
    quota("set --user batch --default-client-id consumer_byte_rate=5kB/s").expect_success();
    quota("set --ip 192.0.2.7 connection_creation_rate=10").expect_success();
    quota("unset --user batch request_percentage").expect_success();
    quota("unset --user batch producer_byte_rate --dry-run").expect_success();
    assert_eq!(
        json(cluster, "quota list --user batch"),
        json!([
            {"entity": {"user": "batch"}, "quota": "producer_byte_rate", "value": 1_048_576.0},
            {"entity": {"user": "batch", "client-id": null}, "quota": "consumer_byte_rate", "value": 5000.0},
        ])
    );
    let listed = quota("list").expect_success();
    for part in ["1MiB/s", "<default>", "192.0.2.7"] {
        assert!(listed.contains(part), "{listed}");
    }
    assert_notes(quota("list --default-ip"), "no such quotas are set");
    for (rest, why) in [
        ("--user User:batch producer_byte_rate=1", "so write batch"),
        ("--user * producer_byte_rate=1", "--default-user"),
        (
            "--user batch producer_bytes_rate=1",
            "did you mean producer_byte_rate?",
        ),
        ("--user batch producer_byte_rate=0", "greater than 0"),
        ("--ip 192.0.2.7 producer_byte_rate=1", "addresses have only"),
        ("producer_byte_rate=1", "give --user"),
    ] {
        assert_fails(quota(&format!("set {rest}")), 2, why);
    }
}
