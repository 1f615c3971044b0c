//! What the status and the events tell the person on call.

use serde_json::json;

use super::Fixture;
use crate::reconcile::tests::change_spec;

#[tokio::test]
async fn a_first_start_is_one_operation_and_no_recovery() {
    let fixture = Fixture::start(json!({})).await;
    assert_eq!(
        fixture.events(),
        ["Form: the cluster is new.", "Form done."]
    );
}

#[tokio::test]
async fn each_roll_says_why_it_began_and_that_it_ended_and_its_progress_only_grows() {
    let fixture = Fixture::start(json!({})).await;
    let pool = |field: &str, value| {
        let mut pool = json!({ "name": "main", "replicas": 3, "firstNodeId": 0, "storage": { "size": "1Gi" } });
        pool[field] = value;
        json!({ "pools": [pool] })
    };
    for (change, cause) in [
        (
            json!({ "image": "chronik:2", "config": { "num.partitions": 3 } }),
            "spec.config, spec.image",
        ),
        (
            json!({ "listeners": [{ "name": "kafka", "port": 9093 }] }),
            "spec.listeners",
        ),
        (
            pool("template", json!({ "labels": { "a": "b" } })),
            "spec.pools[main].template",
        ),
        (
            pool("resources", json!({ "requests": { "cpu": "2" } })),
            "spec.pools[main].resources",
        ),
    ] {
        let before = fixture.events().len();
        change_spec(&fixture.server, &change);
        assert_eq!(
            fixture.roll().await,
            ["0/3", "1/3", "2/3", "3/3"],
            "{cause}"
        );
        assert_eq!(fixture.events()[before], format!("Roll: {cause} changed."));
    }
    let ends = fixture.server.list("events").into_iter();
    let ends: Vec<_> = ends.filter(|it| it["reason"] == "RollDone").collect();
    assert_eq!((ends.len(), &ends[0]["series"]["count"]), (1, &json!(4)));
    assert!(!fixture.events().concat().contains("Recover"));
}

#[tokio::test]
async fn offline_partitions_are_named_and_each_new_message_is_a_new_event() {
    let fixture = Fixture::start(json!({})).await;
    for offline in [vec![7], (0..30).collect(), vec![]] {
        fixture.brokers().offline.clone_from(&offline);
        fixture.operator.settle().await;
        let names: Vec<String> = offline
            .iter()
            .take(20)
            .map(|it| format!("orders:{it}"))
            .collect();
        let expected = json!((!names.is_empty()).then_some(names));
        assert_eq!(fixture.status()["offlinePartitions"], expected);
    }
    let events = fixture.events();
    let starts = [
        "No leader for orders:7:",
        "No leader for orders:0, orders:1, orders:2 and 27 more:",
        "The problem PartitionsOffline is solved.",
    ];
    assert_eq!(events.len(), 2 + starts.len(), "{events:?}");
    for (event, start) in events[2..].iter().zip(starts) {
        assert!(event.starts_with(start), "{event}");
    }
}

#[tokio::test]
async fn an_operation_that_a_wrong_spec_interrupts_is_not_called_done() {
    let fixture = Fixture::start(json!({})).await;
    fixture.change(json!({ "image": "chronik:2" })).await;
    assert_eq!(fixture.status()["operation"]["cause"], "spec.image changed");
    let renumbered =
        json!({ "name": "main", "replicas": 3, "firstNodeId": 10, "storage": { "size": "1Gi" } });
    fixture.change(json!({ "pools": [renumbered] })).await;
    assert!(fixture.condition("Stalled").starts_with("True"));
    assert!(!fixture.events().contains(&"Roll done.".to_owned()));
}
