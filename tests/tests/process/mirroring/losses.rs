//! What a copy keeps, and what the commands say about all that it lacks.

use chronik_tests::clients::{create_consumer, receive_records};
use chronik_tests::wait_until;
use rdkafka::consumer::Consumer;

use super::site::Site;

impl Site {
    pub(super) fn done(&self, command: &str) -> String {
        self.run(command, "").expect_success()
    }

    /// Waits until a whole check of the retention has begun and ended. The topic `clock` keeps nothing.
    fn pass_retention_check(&self) {
        for _ in 0..2 {
            self.cluster[0].produce("clock", "tick\n");
            wait_until("a check of the retention", || {
                let consume = "consume clock --from-beginning --exit-at-end";
                let consumed = self.run(consume, "");
                consumed.code == 0 && consumed.stdout.is_empty()
            });
        }
    }

    fn offsets_of(&self, group: &str) -> String {
        let export = format!("group reset {group} --to-current --export");
        self.run(&export, "").stdout
    }
}

#[track_caller]
pub(super) fn expect_line(text: &str, parts: &[&str]) {
    let has_all = |line: &str| parts.iter().all(|it| line.contains(it));
    assert!(text.lines().any(has_all), "no line has {parts:?}:\n{text}");
}

/// The source keeps the records of `t`, although its settings would let them expire.
fn with_expired_records() -> (Site, Site) {
    const INTERVAL: &str = "log.retention.check.interval.ms";
    let old = Site::start_with("old", 1, |node| node.set(INTERVAL, "3600000"));
    let new = Site::start_with("new", 1, |node| node.set(INTERVAL, "100"));
    new.done("topic create clock --config retention.ms=1");
    // The source has started earlier, so its only check is over too.
    new.pass_retention_check();
    old.done("topic create t --config retention.ms=1");
    old.cluster[0].produce("t", "a\nb\n");
    new.copy(&old, "");
    (old, new)
}

#[test]
fn mirror_rule_9_a_copy_keeps_all_that_the_source_keeps() {
    let (old, new) = with_expired_records();
    new.pass_retention_check();
    assert_eq!(new.cluster[0].consume_all("t"), "a\nb\n");

    old.done("topic delete-records t --before-offset 1");
    wait_until("the log start to follow", || {
        let described = new.mirror("describe", "--partitions --output json").json();
        described["topics"][0]["partitions"][0]["start_offset"] == 1
    });
    new.mirror("promote", "--all").expect_success();
    new.pass_retention_check();
    assert_eq!(new.cluster[0].consume_all("t"), "");
}

#[test]
fn a_lag_near_the_retention_of_the_source_is_a_warning() {
    let (mut old, new) = with_expired_records();
    old.cluster[0].kill();
    wait_until("the warning of a lag near the retention", || {
        let metrics = new.cluster[0].metrics();
        let mut lines = metrics.lines();
        lines.any(|it| it.starts_with("chronik_mirror_near_retention_partitions{mirror=\"dr\"} 1"))
    });
}

#[test]
fn mirror_rule_12_the_last_copy_of_a_deleted_topic_does_not_expire() {
    let (old, new) = with_expired_records();
    old.done("topic delete t");
    new.wait_for_item("topics", "t", |it| it["state"] == "failed");
    new.pass_retention_check();
    assert_eq!(new.cluster[0].consume_all("t"), "a\nb\n");

    let plan = new.mirror("failover", "--topic t --dry-run");
    expect_line(&plan.expect_success(), &["retention of t", "retention.ms"]);
    new.done("topic config t --set retention.ms=-1");
    let done = new.mirror("failover", "--topic t --yes").expect_success();
    assert!(!done.contains("retention"), "{done}");
    new.pass_retention_check();
    assert_eq!(new.cluster[0].consume_all("t"), "a\nb\n");
}

#[test]
fn mirror_rule_12_the_last_copy_of_a_recreated_topic_does_not_expire() {
    let (old, new) = with_expired_records();
    old.done("topic delete t");
    old.cluster[0].produce("t", "second life\n");
    new.wait_for_item("topics", "t", |it| it["state"] == "failed");
    new.pass_retention_check();
    assert_eq!(new.cluster[0].consume_all("t"), "a\nb\n");

    let done = new.mirror("failover", "--topic t --yes").expect_success();
    expect_line(&done, &["retention of t", "here now"]);
}

#[test]
fn mirror_rule_13_a_new_default_does_not_compact_a_copy_whose_source_is_lost() {
    let settings = [
        ("log.retention.check.interval.ms", "100"),
        ("log.cleaner.backoff.ms", "100"),
    ];
    let mut old = Site::start("old", 1);
    let mut new = Site::start_with("new", 1, |node| node.set_all(&settings));
    let create = |site: &Site, topic: &str| {
        let configs = "--config segment.ms=100 --config min.cleanable.dirty.ratio=0";
        site.done(&format!("topic create {topic} {configs}"));
    };
    let write = |site: &Site, topic: &str, value: &str| {
        let record = format!("{{\"key\":\"k\",\"value\":\"{value}\"}}\n");
        let produce = format!("produce {topic} --input json");
        site.run(&produce, &record).expect_success();
    };
    create(&old, "t");
    for value in ["a", "b", "c"] {
        write(&old, "t", value);
    }
    new.point_at(&old, "");
    new.mirror("create", "--topics t --wait").expect_success();
    old.cluster[0].kill();
    new.cluster[0].change_setting("log.cleanup.policy", "compact");
    new.cluster.restart(0);

    create(&new, "local");
    for value in ["first", "second"] {
        write(&new, "local", value);
        wait_until("a topic with the default to be compacted", || {
            write(&new, "local", "later");
            !new.cluster[0].consume_all("local").contains(value)
        });
    }
    assert_eq!(new.cluster[0].consume_all("t"), "a\nb\nc\n");
    let described = new.done("topic describe t");
    expect_line(&described, &["cleanup.policy=delete"]);
}

#[test]
fn mirror_rule_21_a_log_that_starts_above_the_sources_is_promoted_only_with_a_flag() {
    let (old, new) = (Site::start("old", 1), Site::start("new", 1));
    old.cluster[0].produce("t", "a\nb\nc\n");
    new.copy(&old, "");
    new.mirror("failover", "--all --yes").expect_success();
    new.done("topic delete-records t --before-offset 2");
    new.copy(&old, "--fail-back");

    let lack = ["topic t", "0 to 1 of partition 0"];
    for flags in ["--all", "--all --dry-run"] {
        let refused = new.mirror("promote", flags);
        assert_eq!(refused.code, 1, "{refused:?}");
        expect_line(&refused.stdout, &[lack[0], lack[1], "--accept-loss"]);
    }
    wait_until("the description to name the offsets", || {
        new.describe()["findings"].to_string().contains(lack[1])
    });
    let status = new.cluster.administer(&["status"]).stdout;
    expect_line(&status, &["mirror dr: not all is copied"]);
    let accepted = new.mirror("promote", "--all --accept-loss");
    expect_line(&accepted.stderr, &lack);
    expect_line(&accepted.expect_success(), &lack);
}

#[test]
fn mirror_rule_13_a_topic_gets_the_replicas_of_the_source_or_a_warning() {
    let old = Site::start("old", 3);
    old.cluster[0].create_topic("t", 1, 2);
    let new = Site::start_with("new", 3, |node| node.set("default.replication.factor", "1"));
    new.copy(&old, "");
    let described = new.run("topic describe t --output json", "").json();
    let replicas = described["partitions"][0]["replicas"].as_array();
    assert_eq!(replicas.map(Vec::len), Some(2), "{described}");
    drop(new);

    let small = Site::start("small", 1);
    small.point_at(&old, "");
    let warning = ["t (1 of 2)", "chronik topic reassign"];
    expect_line(
        &small.mirror("check", "--topics t").expect_success(),
        &warning,
    );
    expect_line(
        &small.mirror("create", "--topics t --wait").stderr,
        &warning,
    );
    expect_line(&small.mirror("promote", "--all").expect_success(), &warning);
}

#[tokio::test]
async fn mirror_rule_21_a_group_whose_offsets_are_not_copied_is_an_obstacle() {
    let (old, new) = (Site::start("old", 1), Site::start("new", 1));
    old.cluster[0].produce("t", "a\nb\nc\n");
    old.done("group reset billing -t t --to-offset 1");
    new.cluster[0].produce("local", "x\n");
    let member = create_consumer(&new.cluster, "billing");
    member.subscribe(&["local"]).unwrap();
    receive_records(&member, 1).await;
    new.copy(&old, "");

    let obstacle = ["group billing", "members here", "--group"];
    for flags in ["--all --timeout 10s", "--all --dry-run"] {
        let refused = new.mirror("promote", flags);
        assert_eq!(refused.code, 1, "{refused:?}");
        expect_line(&refused.stdout, &obstacle);
    }
    let checked = new.mirror("check", "").expect_success();
    expect_line(&checked, &["warning", "billing", "members here"]);
    new.mirror("promote", "--group billing").expect_success();
    let promoted = new.mirror("promote", "--all").expect_success();
    expect_line(&promoted, &["lack offsets", "billing"]);
}

#[tokio::test]
async fn mirror_rule_21_promote_names_groups_that_are_active_at_the_source_or_not_included() {
    let (old, new) = (Site::start("old", 1), Site::start("new", 1));
    old.cluster[0].produce("t", "a\n");
    old.cluster[0].produce("other", "a\n");
    old.done("group reset left-out -t t --to-offset 1");
    old.done("group reset unrelated -t other --to-offset 1");
    let member = create_consumer(&old.cluster, "forgotten");
    member.subscribe(&["t"]).unwrap();
    receive_records(&member, 1).await;
    new.point_at(&old, "");
    let create = "--topics t --groups forgotten --wait";
    new.mirror("create", create).expect_success();
    new.wait_for_item("groups", "forgotten", |it| it["active_at_source"] == true);

    let dry_run = new.mirror("promote", "--all --dry-run").expect_success();
    let promoted = new.mirror("promote", "--all");
    for text in [dry_run, promoted.stderr.clone(), promoted.expect_success()] {
        expect_line(&text, &["members at the source", "forgotten"]);
        expect_line(&text, &["does not include", "left-out"]);
        assert!(!text.contains("unrelated"), "{text}");
    }
}

#[test]
fn mirror_rule_25_a_group_that_goes_back_is_mirrored_again_and_a_trial_run_is_named() {
    let (old, new) = (Site::start("old", 1), Site::start("new", 1));
    old.cluster[0].produce("t", "a\nb\nc\nd\n");
    for group in ["back", "trial"] {
        old.done(&format!("group reset {group} -t t --to-offset 1"));
    }
    new.copy(&old, "");
    for group in ["back", "trial"] {
        let consume = format!("consume t --group {group} --max-messages 1");
        assert_eq!(new.done(&consume), "b\n");
    }
    old.done("group reset back -t t --to-offset 2");
    assert_eq!(old.done("consume t --group back --max-messages 1"), "c\n");

    wait_until("the offset to follow again", || {
        new.offsets_of("back") == "t,0,3\n"
    });
    let trial = new.wait_for_item("groups", "trial", |it| it["reason"].is_string());
    assert_eq!(
        trial["reason"],
        "t-0: it has offset 2 here, and 1 at the source"
    );
    let promoted = new.mirror("promote", "--all").expect_success();
    expect_line(&promoted, &["read further here", ": trial;"]);
    assert_eq!(new.offsets_of("trial"), "t,0,2\n");
}

#[test]
fn mirror_rule_21_a_promoted_group_that_runs_only_at_the_source_is_a_warning_and_an_obstacle() {
    let (old, new) = (Site::start("old", 1), Site::start("new", 1));
    old.cluster[0].produce("t", "a\nb\nc\n");
    old.done("group reset billing -t t --to-offset 1");
    new.copy(&old, "");
    new.wait_for_item("groups", "billing", |it| it["in_sync"] == true);
    new.mirror("promote", "--group billing").expect_success();
    old.done("group reset billing -t t --to-offset 3");

    wait_until("the description to warn of the group", || {
        let findings = new.describe()["findings"].to_string();
        findings.contains("group billing") && findings.contains("delete the group here")
    });
    for flags in ["--all --timeout 2s", "--all --dry-run"] {
        let refused = new.mirror("promote", flags);
        assert_eq!(refused.code, 1, "{refused:?}");
        expect_line(&refused.stdout, &["group billing", "--accept-loss"]);
    }
    let accepted = new.mirror("promote", "--all --accept-loss");
    expect_line(&accepted.expect_success(), &["lack offsets", "billing"]);
    assert_eq!(new.offsets_of("billing"), "t,0,1\n");
}

#[test]
fn mirror_rule_14_the_settings_of_a_group_are_copied() {
    let (old, new) = (Site::start("old", 1), Site::start("new", 1));
    old.cluster[0].produce("t", "a\n");
    old.done("group reset jobs -t t --to-offset 0 --share");
    old.done("group config jobs --set share.isolation.level=read_committed");
    new.done("group config jobs --set share.delivery.count.limit=3");
    new.copy(&old, "");

    let promoted = new.mirror("promote", "--all").expect_success();
    let settings = new.done("group config jobs");
    expect_line(&settings, &["share.isolation.level", "read_committed"]);
    expect_line(&settings, &["share.delivery.count.limit", "3"]);
    expect_line(
        &promoted,
        &["jobs", "share.delivery.count.limit is set here"],
    );
}

#[test]
fn mirror_rule_9_the_description_lists_missed_offsets() {
    let (old, new) = (Site::start("old", 1), Site::start("new", 1));
    old.cluster[0].produce("t", "a\n");
    new.copy(&old, "");
    new.mirror("pause", "").expect_success();
    for record in ["b\n", "c\n"] {
        old.cluster[0].produce("t", record);
    }
    old.done("topic delete-records t --before-offset 2");
    new.mirror("resume", "").expect_success();
    new.catch_up();
    let described = new.mirror("describe", "").expect_success();
    expect_line(&described, &["missed 1 offset"]);
    let plan = new.mirror("promote", "--all --dry-run").expect_success();
    expect_line(&plan, &["before they were copied: 1 of t"]);
}

#[test]
fn a_mirror_whose_pattern_matches_no_topic_gets_warnings() {
    let (old, new) = (Site::start("old", 1), Site::start("new", 1));
    old.cluster[0].produce("a", "record\n");
    new.point_at(&old, "");
    let created = new.mirror("create", "--topics a,b --wait --timeout 1m");
    expect_line(&created.stderr, &["topics: none", "a|b"]);
    expect_line(&created.stderr, &["warning", "no topics"]);
    assert!(
        created.code == 0 && !created.stderr.contains("caught up"),
        "{created:?}"
    );
    for flags in ["--all --dry-run", "--all"] {
        let promoted = new.mirror("promote", flags).expect_success();
        expect_line(&promoted, &["note", "no topics"]);
    }
}

#[test]
fn commands_tell_the_truth_about_a_paused_topic_and_one_that_the_source_has_deleted() {
    let (old, new) = (Site::start("old", 1), Site::start("new", 1));
    for topic in ["held", "gone"] {
        old.cluster[0].produce(topic, "a\nb\n");
    }
    new.copy(&old, "");
    let refused = new.run("topic delete-records held --before-offset 1", "");
    expect_line(&refused.stderr, &["mirror topic"]);
    assert!(!refused.stderr.contains("deleted already"), "{refused:?}");

    new.mirror("pause", "--topic held").expect_success();
    let plan = new.mirror("failover", "--topic held --dry-run");
    expect_line(&plan.expect_success(), &["not copied: unknown in 1 topic"]);

    old.done("topic delete gone");
    new.wait_for_item("topics", "gone", |it| it["state"] == "failed");
    for flags in ["--all --dry-run", "--all"] {
        let refused = new.mirror("promote", flags);
        expect_line(&refused.stderr, &["2 obstacles"]);
    }
}
