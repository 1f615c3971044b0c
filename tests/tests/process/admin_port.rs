//! Topics and groups of a secured cluster are described through the admin port, without a login.

use chronik_tests::secured::{SecuredCluster, as_operator};
use chronik_tests::wait_until;

#[test]
fn the_admin_port_shows_what_a_super_user_sees_and_changes_nothing() {
    let secured = SecuredCluster::start(&[]);
    secured.create_topic("orders", 3);
    let produced = secured.run_as(&secured.admin, "produce orders", "a\nb\nc\n");
    produced.expect_success();
    let consume = "consume orders --from-beginning --group shop --max-messages 1";
    secured.run(consume).expect_success();

    // Each node leads one partition, and only one is the group's coordinator.
    for node in secured.cluster.nodes() {
        for command in [
            "topic list",
            "topic describe orders --size",
            "group list --lag",
            "group describe shop",
        ] {
            wait_until(command, || {
                as_operator(node, command, "").expect_success()
                    == secured.run(command).expect_success()
            });
        }
    }
    let node = &secured.cluster[1];
    let group = as_operator(node, "group describe shop --output json", "").json();
    let offsets = group["offsets"].as_array().expect("a list");
    let lags = offsets.iter().filter_map(|it| it["lag"].as_i64());
    assert!(lags.count() > 0, "{group}");

    let missing = as_operator(node, "topic describe missing", "");
    assert!(
        missing.code == 1 && missing.stderr.contains("missing"),
        "{missing:?}"
    );
    for command in ["consume orders", "topic delete orders", "group delete shop"] {
        assert_eq!(
            as_operator(node, command, "").code,
            2,
            "{command} has no --admin"
        );
    }
    assert!(
        !secured
            .run("topic list")
            .expect_success()
            .contains("missing")
    );
}
