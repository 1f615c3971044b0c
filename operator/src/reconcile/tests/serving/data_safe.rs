//! The condition `DataSafe` with topics that have one replica.

use serde_json::json;

use super::Fixture;
use crate::admin::proto::UnreplicatedTopics;
use crate::reconcile::tests::reconciler::condition;

async fn start() -> Fixture {
    let fixture = Fixture::start(json!({})).await;
    assert_eq!(fixture.condition("DataSafe"), "True InSync");
    let names = ["a", "b", "c", "d"].map(str::to_owned).into();
    fixture.brokers().unreplicated_topics = Some(UnreplicatedTopics { names, total: 9 });
    fixture.operator.settle().await;
    fixture
}

fn message(fixture: &Fixture) -> String {
    condition(&fixture.server, "DataSafe")["message"].to_string()
}

#[tokio::test]
async fn topics_with_one_replica_are_named_and_hold_up_nothing() {
    let fixture = start().await;
    assert_eq!(fixture.condition("DataSafe"), "False SingleReplica");
    let names = "9 topics with one replica would not survive the loss of a volume: a, b, c and 6 more. \
                 Run `chronik topic reassign TOPIC -r 3`";
    assert!(message(&fixture).contains(names), "{}", message(&fixture));
    assert_eq!(fixture.condition("Ready"), "True Serving");
    let budget = fixture.server.get("poddisruptionbudgets", "events-nodes");
    assert_eq!(budget.expect("a budget")["spec"]["minAvailable"], 2);
    fixture.assert_no_writes().await;

    fixture.change(json!({ "image": "chronik:2" })).await;
    assert_eq!(fixture.roll().await.last().map(String::as_str), Some("3/3"));

    fixture.brokers().nodes[1].out_of_sync = 1;
    fixture.operator.settle().await;
    assert_eq!(fixture.condition("DataSafe"), "False UnderReplicated");
    assert!(message(&fixture).contains(names));
}

#[tokio::test]
async fn a_single_node_is_not_told_to_add_replicas() {
    let fixture = start().await;
    fixture.brokers().nodes.truncate(1);
    fixture.operator.reconcile().await;
    assert_eq!(fixture.condition("DataSafe"), "False SingleNode");
    assert!(!message(&fixture).contains("reassign"));
}
