//! Leaders, new nodes, and `rebalance: Continuous`, from the spec to the brokers and back to the status.

use serde_json::json;

use super::Fixture;
use super::brokers::LEADERS;
use crate::admin::proto::HoldReason;
use crate::lifecycle::MAX_ELECTIONS;
use crate::reconcile::tests::change_spec;
use crate::reconcile::tests::reconciler::condition;

fn leaders(fixture: &Fixture) -> Vec<u32> {
    fixture
        .brokers()
        .nodes
        .iter()
        .map(|it| it.leaders)
        .collect()
}

#[tokio::test]
async fn each_node_of_a_roll_gets_its_leaders_back_before_the_next_one_stops() {
    let fixture = Fixture::start(json!({})).await;
    change_spec(&fixture.server, &json!({ "image": "chronik:2" }));
    fixture.roll().await;
    let expected = ["stop 2", "elect", "stop 1", "elect", "stop 0", "elect"];
    assert_eq!(fixture.brokers().changes, expected);
    assert_eq!(leaders(&fixture), [LEADERS; 3]);
    fixture.assert_no_writes().await;
}

#[tokio::test]
async fn a_roll_goes_on_if_leaders_cannot_return() {
    let fixture = Fixture::start(json!({})).await;
    fixture.brokers().refuses_elections = true;
    let mut pod = fixture
        .server
        .get("pods", "events-main-2")
        .expect("the pod");
    pod["metadata"]["annotations"]["chronik.io/restart"] = json!("true");
    fixture.server.put("pods", pod);
    fixture.roll().await;
    let changes = fixture.brokers().changes.clone();
    assert_eq!(changes[0], "stop 2");
    assert_eq!(changes[1..], ["elect"; MAX_ELECTIONS as usize]);
    assert_eq!(fixture.condition("Ready"), "True Serving");
    assert!(
        fixture
            .events()
            .contains(&"Roll: a restart was requested.".to_owned())
    );
    fixture.assert_no_writes().await;
}

#[tokio::test]
async fn leaders_stay_where_they_are_if_the_spec_turns_automatic_elections_off() {
    let fixture =
        Fixture::start(json!({ "config": { "auto.leader.rebalance.enable": false } })).await;
    change_spec(&fixture.server, &json!({ "image": "chronik:2" }));
    fixture.roll().await;
    assert_eq!(fixture.brokers().changes, ["stop 2", "stop 1", "stop 0"]);
}

fn empty_last_node(fixture: &Fixture) {
    let node = &mut fixture.brokers().nodes[2];
    (node.replicas, node.leaders, node.preferred_leaders) = (0, 0, 0);
}

#[tokio::test]
async fn empty_nodes_are_named_and_get_replicas_and_leaders_once_the_spec_asks_for_it() {
    let fixture = Fixture::start(json!({})).await;
    empty_last_node(&fixture);
    fixture.operator.settle().await;
    assert_eq!(fixture.condition("Balanced"), "False EmptyNodes");
    assert_eq!(
        condition(&fixture.server, "Balanced")["message"],
        "There are no partitions on node 2. Run `chronik cluster fill 2` in a pod, or set spec.rebalance to OnScale \
         or Continuous."
    );
    assert_eq!(fixture.condition("Ready"), "True Serving");
    fixture.assert_no_writes().await;

    fixture.change(json!({ "rebalance": "OnScale" })).await;
    assert_eq!(fixture.brokers().changes, ["fill [2]", "elect"]);
    assert_eq!(leaders(&fixture), [LEADERS; 3]);
    assert!(
        !fixture.status()["conditions"]
            .to_string()
            .contains("Balanced")
    );
}

/// A new version of the operator must not move the data of a cluster that was converged.
#[tokio::test]
async fn a_node_that_is_found_empty_under_on_scale_is_only_named() {
    let fixture = Fixture::start(json!({ "rebalance": "OnScale" })).await;
    empty_last_node(&fixture);
    fixture.operator.settle().await;
    assert_eq!(fixture.condition("Balanced"), "False NotFilled");
    fixture.assert_no_writes().await;
    assert_eq!(fixture.brokers().changes, [""; 0]);
}

#[tokio::test]
async fn checks_of_the_load_cause_no_writes_and_are_a_minute_apart() {
    let mut fixture = Fixture::start(json!({ "rebalance": "Continuous" })).await;
    assert_eq!(fixture.condition("Balanced"), "True WithinTolerance");
    fixture.operator.reconcile().await;
    assert_eq!(fixture.brokers().checks, 1);
    fixture.restart_operator();
    fixture.assert_no_writes().await;
    assert_eq!(fixture.brokers().checks, 6);

    fixture.brokers().hold = Some(HoldReason::Measuring);
    fixture.let_a_minute_pass().await;
    fixture.operator.settle().await;
    assert_eq!(fixture.condition("Balanced"), "Unknown Measuring");
    fixture.assert_no_writes().await;
}

/// A cluster that has begun a rebalance of two moves.
async fn rebalancing() -> Fixture {
    let fixture = Fixture::start(json!({})).await;
    fixture.brokers().moves_needed = 2;
    fixture.change(json!({ "rebalance": "Continuous" })).await;
    assert_eq!(fixture.condition("Balanced"), "False Rebalancing");
    fixture
}

#[tokio::test]
async fn a_rebalance_is_reported_from_start_to_end_by_whichever_operator_runs() {
    let mut fixture = rebalancing().await;
    let expected = |state: &str, progress: &str, bytes: i64| json!({ "id": 1, "state": state, "progress": progress, "bytesLeft": bytes, "plan": "2 moves, by check 1" });
    assert_eq!(
        fixture.status()["rebalance"],
        expected("Running", "0/2", 2000)
    );
    assert_eq!(fixture.condition("Ready"), "True Serving");
    for status in [expected("Running", "1/2", 1000), expected("Done", "2/2", 0)] {
        fixture.restart_operator();
        fixture.brokers().finish_move();
        fixture.operator.settle().await;
        assert_eq!(fixture.status()["rebalance"], status);
    }
    assert_eq!(fixture.condition("Balanced"), "True WithinTolerance");
    assert_eq!(fixture.brokers().changes, ["start"]);
    let events = [
        "Rebalance: 2 moves, by check 1.",
        "Rebalance done, with 2/2 moves.",
    ];
    assert_eq!(fixture.events()[2..], events);
    fixture.assert_no_writes().await;
}

#[tokio::test]
async fn a_new_limit_applies_to_the_rebalance_in_progress_and_another_mode_cancels_it() {
    let fixture = rebalancing().await;
    fixture
        .change(json!({ "balancing": { "maxMoves": 1 } }))
        .await;
    fixture.assert_no_writes().await;
    fixture.change(json!({ "rebalance": "OnScale" })).await;
    assert_eq!(fixture.brokers().changes, ["start", "limit to 1", "cancel"]);
    assert_eq!(fixture.status()["rebalance"]["state"], "Cancelled");

    // This one is a person's.
    fixture.brokers().begin_rebalance(10, false);
    fixture.assert_no_writes().await;
}

#[tokio::test]
async fn a_roll_cancels_the_rebalance_and_another_begins_after_it() {
    let fixture = rebalancing().await;
    change_spec(&fixture.server, &json!({ "image": "chronik:2" }));
    fixture.roll().await;
    let roll = ["stop 2", "elect", "stop 1", "elect", "stop 0", "elect"];
    let expected = [&["start", "cancel"][..], &roll, &["start"]].concat();
    assert_eq!(fixture.brokers().changes, expected);
}
