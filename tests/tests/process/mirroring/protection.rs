//! With default flags, a mirror brings along what protects the source's topics.

use chronik_tests::secured::as_operator;
use chronik_tests::{CommandOutput, NodeBuilder, wait_until};

use super::copy::AUTHORIZER;
use super::site::Site;

/// All clients are anonymous, and may use what has no ACLs.
fn with_authorizer(node: NodeBuilder) -> NodeBuilder {
    node.set("authorizer.class.name", AUTHORIZER)
        .set("allow.everyone.if.no.acl.found", "true")
}

fn allow(site: &Site, principal: &str, rights: &str) {
    let command = format!("acl add --principal User:{principal} {rights}");
    as_operator(&site.cluster[0], &command, "").expect_success();
}

/// A source whose topic `orders` has an ACL, and whose topic `open` has none.
fn source() -> Site {
    let old = Site::start_with("old", 1, with_authorizer);
    let create = "topic create orders --partitions 1 --config min.insync.replicas=2";
    old.run(create, "").expect_success();
    old.cluster[0].produce("orders", "a\nb\n");
    old.cluster[0].produce("open", "c\n");
    allow(&old, "ANONYMOUS", "--topic orders --operation all");
    old
}

#[track_caller]
fn assert_refused(output: &CommandOutput, parts: &[&str]) {
    let text = format!("{}{}", output.stdout, output.stderr);
    let is_explained = parts.iter().all(|part| text.contains(part));
    assert!(output.code == 1 && is_explained, "{output:?}");
}

#[test]
fn mirror_rules_13_to_20_a_move_with_default_flags_keeps_groups_acls_and_the_minimum_and_fences() {
    let (old, new) = (source(), Site::start_with("new", 1, with_authorizer));
    let consume = "consume orders --group billing --max-messages 1";
    let first = old.run(&format!("{consume} --from-beginning"), "");
    assert_eq!(first.expect_success(), "a\n");
    new.point_at(&old, "");
    new.mirror("create", "--topics .* --wait").expect_success();

    let promoted = new.mirror("promote", "--all").expect_success();
    let settings = new.run("topic describe orders", "").expect_success();
    assert!(settings.contains("  min.insync.replicas=2\n"), "{settings}");
    let acls = new.run("acl list", "").expect_success();
    assert!(
        acls.contains("orders") && !acls.to_lowercase().contains("deny"),
        "{acls}"
    );
    assert_eq!(new.run(consume, "").expect_success(), "b\n");
    new.cluster[0].produce("orders", "here\n");

    assert_eq!(old.run("produce orders", "late\n").code, 1);
    assert!(
        promoted.contains("deny everyone Write on orders\n"),
        "{promoted}"
    );
    assert!(promoted.contains("not fenced for open,"), "{promoted}");
    assert_eq!(old.cluster[0].consume_all("open"), "c\n");
}

#[test]
fn mirror_rule_20_only_a_promotion_that_would_succeed_fences_and_one_that_may_not_says_so() {
    let (old, new) = (source(), Site::start_with("new", 1, with_authorizer));
    new.point_at(&old, "");
    new.mirror("create", "--topics orders --wait")
        .expect_success();
    std::thread::scope(|scope| {
        let promotion = scope.spawn(|| new.mirror("promote", "--all --timeout 2s"));
        while !promotion.is_finished() {
            old.cluster[0].produce("orders", "live\n");
        }
        assert_refused(&promotion.join().unwrap(), &["nothing was promoted"]);
    });

    allow(&old, "ANONYMOUS", "--cluster --operation describe");
    let promoted = new.mirror("promote", "--all").expect_success();
    assert!(promoted.contains("not fenced for orders,"), "{promoted}");
    assert!(promoted.contains("needs ALTER on cluster"), "{promoted}");
    old.cluster[0].produce("orders", "late\n");
}

#[test]
fn mirror_rule_17_topics_with_acls_are_neither_copied_nor_promoted_without_an_authorizer() {
    let (old, new) = (source(), Site::start("new", 1));
    new.point_at(&old, "");
    let ways_on = ["authorizer.class.name", "--acls=false"];
    for command in ["check", "create"] {
        assert_refused(&new.mirror(command, "--topics .*"), &ways_on);
    }
    assert_refused(&new.mirror("describe", ""), &["no mirror"]);

    new.mirror("create", "--topics open --wait")
        .expect_success();
    new.mirror("alter", "--topics .*").expect_success();
    wait_until("the finding about orders", || {
        let findings = new.describe()["findings"].to_string();
        findings.contains("topic orders") && findings.contains(ways_on[0])
    });
    assert!(
        !new.run("topic list", "")
            .expect_success()
            .contains("orders")
    );
    allow(&old, "ANONYMOUS", "--topic open --operation all");
    assert_refused(&new.mirror("promote", "--topic open"), &ways_on);

    new.mirror("alter", "--acls=false").expect_success();
    new.wait_for_item("topics", "orders", |_| true);
    new.catch_up();
    assert_eq!(new.cluster[0].consume_all("orders"), "a\nb\n");
}

#[test]
fn mirror_rule_17_defaults_neither_miss_hidden_acls_and_groups_nor_change_access_to_other_topics() {
    let (old, new) = (source(), Site::start_with("new", 1, with_authorizer));
    new.point_at(&old, "");
    new.cluster[0].produce("own", "d\n");
    allow(&old, "alice", "--topic own --operation read");
    let refused = new.mirror("create", "--topics orders");
    assert_refused(&refused, &["would also apply to own", "User:alice"]);
    for flags in ["--acls", "--skip-principal User:alice"] {
        let flags = format!("--topics orders {flags}");
        new.mirror("check", &flags).expect_success();
    }

    allow(&old, "alice", "--cluster --operation describe");
    allow(&old, "alice", "--group * --operation describe");
    let refused = new.mirror("create", "--topics orders");
    assert_refused(&refused, &["ACLs can't be read", "--acls=false"]);
    let refused = new.mirror("create", "--topics orders --acls=false");
    assert_refused(&refused, &["hides the others", "--groups"]);
    new.mirror("create", "--topics orders --acls=false --groups= --wait")
        .expect_success();
}
