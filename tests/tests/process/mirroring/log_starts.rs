//! Fail-backs and reversals between clusters whose logs start at different offsets.

use std::time::{SystemTime, UNIX_EPOCH};

use chronik_tests::{CommandOutput, Release, wait_until};
use serde_json::Value;

use super::losses::expect_line;
use super::site::Site;

const FIRST_TWO: &str = "0 to 1 of partition 0";

impl Site {
    /// Copies the source, and fails over.
    fn take_over(&self, source: &Self) {
        self.copy(source, "");
        self.mirror("failover", "--all --yes").expect_success();
        source.point_at(self, "");
    }

    fn reverse(&self, source: &Self, flags: &str) -> CommandOutput {
        let address = source.cluster.admin_addresses();
        self.mirror("reverse", &format!("--all --source-grpc {address} {flags}"))
    }

    /// A fence raises it, and so does its end.
    fn leader_epoch(&self) -> Value {
        let mut described = self.run("topic describe t --output json", "").json();
        described["partitions"][0]["leader_epoch"].take()
    }

    fn wait_for_records(&self, expected: &str) {
        wait_until(&format!("t to have only {expected:?}"), || {
            let consumed = self.run("consume t --from-beginning --exit-at-end", "");
            consumed.code == 0 && consumed.stdout == expected
        });
    }
}

/// West has failed over, and both have the three records of `t`.
fn after_failover() -> (Site, Site) {
    let (east, west) = (Site::start("east", 1), Site::start("west", 1));
    east.cluster[0].produce("t", "a\nb\nc\n");
    west.take_over(&east);
    (east, west)
}

#[test]
fn mirror_rule_24_a_fail_back_deletes_the_last_copy_of_records_only_with_a_flag() {
    let (east, west) = after_failover();
    west.done("topic delete-records t --before-offset 2");
    for (command, flags) in [("create", "--topics .* --fail-back"), ("adopt", "--all")] {
        let refused = east.mirror(command, flags);
        assert_eq!(refused.code, 1, "{refused:?}");
        expect_line(&refused.stderr, &["topic t", FIRST_TWO, "--accept-loss"]);
    }
    assert_eq!(east.cluster[0].consume_all("t"), "a\nb\nc\n");

    let accepted = east.mirror("create", "--topics .* --fail-back --accept-loss");
    expect_line(&accepted.stderr, &["topic t", FIRST_TWO]);
    expect_line(&accepted.expect_success(), &["adopted topic t"]);
    east.wait_for_records("c\n");
}

#[test]
fn mirror_rule_24_a_fail_back_does_not_take_over_an_outdated_retention() {
    let (east, west) = after_failover();
    let keep_all = "topic config t --set retention.ms=-1";
    east.done(keep_all);
    let refused = east.mirror("create", "--topics .* --fail-back");
    assert_eq!(refused.code, 1, "{refused:?}");
    expect_line(&refused.stderr, &["topic t", "retention.ms"]);

    west.done(keep_all);
    east.mirror("adopt", "--all").expect_success();
    east.expect_refused_write("t");
}

#[test]
fn mirror_rules_21_and_24_records_that_are_past_the_retention_need_no_flag() {
    let (east, west) = (Site::start("east", 1), Site::start("west", 1));
    east.done("topic create t");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let old_ms = now.as_millis() - 7_200_000;
    // The second record keeps the segment from expiring.
    let records = format!("{{\"timestamp\":{old_ms},\"value\":\"old\"}}\n{{\"value\":\"new\"}}\n");
    east.run("produce t --input json", &records)
        .expect_success();
    east.done("topic config t --set retention.ms=3600000");
    west.take_over(&east);
    east.done("topic delete-records t --before-offset 1");
    east.copy(&west, "--fail-back");

    let reversed = east.reverse(&west, "").expect_success();
    expect_line(&reversed, &["older records of t", "past its retention"]);
    let deleted = ["former source", "past the retention", "0 to 0"];
    expect_line(&reversed, &deleted);
    west.wait_for_records("new\n");
}

#[test]
fn mirror_rule_24_a_reversal_ends_without_a_flag_if_records_are_past_the_retention_by_size() {
    let (east, west) = (Site::start("east", 1), Site::start("west", 1));
    // The only segment stays, because less than this would be left without it.
    east.done("topic create t --config retention.bytes=1");
    east.cluster[0].produce("t", "a\nb\nc\n");
    west.take_over(&east);
    east.done("topic delete-records t --before-offset 2");
    east.copy(&west, "--fail-back");

    let reversed = east.reverse(&west, "").expect_success();
    expect_line(&reversed, &["older records of t", "past its retention"]);
    expect_line(&reversed, &["former source", FIRST_TWO]);
    west.wait_for_records("c\n");
}

#[test]
fn mirror_rule_21_records_without_timestamps_are_not_past_the_retention() {
    let (east, west) = (Site::start("east", 1), Site::start("west", 1));
    let records = "{\"timestamp\":-1,\"value\":\"a\"}\n".repeat(3);
    east.done("topic create t --config retention.ms=3600000");
    east.run("produce t --input json", &records)
        .expect_success();
    west.take_over(&east);
    east.done("topic delete-records t --before-offset 2");
    east.copy(&west, "--fail-back");

    let refused = east.mirror("promote", "--all --dry-run");
    assert_eq!(refused.code, 1, "{refused:?}");
    expect_line(&refused.stdout, &["topic t", FIRST_TWO, "--accept-loss"]);
}

#[test]
fn mirror_rule_21_a_known_loss_is_refused_before_writers_are_stopped_or_waited_for() {
    let (east, west) = after_failover();
    east.done("topic delete-records t --before-offset 2");
    east.copy(&west, "--fail-back");
    let epoch = west.leader_epoch();
    // The log's end has to stand still for longer than this timeout.
    for refused in [
        east.mirror("promote", "--all --timeout 3s"),
        east.reverse(&west, ""),
    ] {
        assert_eq!(refused.code, 1, "{refused:?}");
        expect_line(&refused.stdout, &["topic t", FIRST_TWO, "--accept-loss"]);
    }
    assert!(epoch.is_number() && west.leader_epoch() == epoch);

    let accepted = east.reverse(&west, "--accept-loss");
    expect_line(&accepted.stderr, &["topic t", FIRST_TWO]);
    expect_line(&accepted.expect_success(), &["former source", FIRST_TWO]);
    west.wait_for_records("c\n");
}

#[test]
fn mirror_rule_21_what_needs_cluster_version_5_says_so_and_stops_no_writer() {
    let Some(earlier) = Release::V0_3Preview.binary() else {
        return;
    };
    let (east, west) = (Site::start("east", 1), Site::formed_by("west", &earlier));
    east.cluster[0].produce("t", "a\n");
    west.copy(&east, "");
    east.point_at(&west, "");
    let epoch = east.leader_epoch();
    for refused in [
        west.mirror("promote", "--all --accept-loss"),
        west.reverse(&east, "--accept-loss"),
    ] {
        assert_eq!(refused.code, 1, "{refused:?}");
        expect_line(&refused.stdout, &["needs cluster version 5"]);
    }
    assert!(epoch.is_number() && east.leader_epoch() == epoch);
    let plan = west.mirror("failover", "--all --dry-run").expect_success();
    expect_line(&plan, &["retention of t", "needs cluster version 5"]);
}
