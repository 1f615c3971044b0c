//! A mirror obeys the rules for topics of its own cluster.

use chronik_tests::wait_until;

use super::site::Site;
use crate::topic_rules::{assert_refused, set_rules};

#[test]
fn a_mirror_copies_nothing_that_breaks_a_rule_and_says_why() {
    let (old, new) = (Site::start("old", 1), Site::start("new", 1));
    for command in [
        "topic create wide -p 3",
        "topic create t -p 1 -c chronik.deletion.protection=true",
    ] {
        old.run(command, "").expect_success();
    }
    set_rules(
        &new.cluster[0],
        &["max.partitions=2", "max.retention.ms=7d"],
    );
    new.point_at(&old, "");
    assert_refused(&new.mirror("check", "--topics .*"), "rules.max.partitions");
    new.mirror("create", "--topics t --wait --timeout 1m")
        .expect_success();

    old.run("topic add-partitions t --total 3", "")
        .expect_success();
    wait_until("the reason for the partitions", || {
        new.describe().to_string().contains("rules.max.partitions")
    });
    set_rules(&new.cluster[0], &["max.partitions=3"]);
    wait_until("the partitions", || {
        (new.cluster.describe_topic(0, "t")).is_some_and(|it| it.len() == 3)
    });

    old.run("topic config t --set retention.ms=-1", "")
        .expect_success();
    // With a further topic, the mirror copies all settings at once.
    new.mirror("alter", "--topics .*").expect_success();
    wait_until("the reason for the settings", || {
        new.describe()
            .to_string()
            .contains("rules.max.retention.ms")
    });
    new.mirror("failover", "--all --yes").expect_success();
    assert_refused(&new.run("topic delete t", ""), "is protected");
}
