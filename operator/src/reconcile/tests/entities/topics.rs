//! Topics, and what is the same for users: the ledger, obstacles of the cluster, and the lease.

use std::time::Duration;

use serde_json::{Value, json};

use super::brokers::{CLUSTER_ID, Topic};
use crate::crd::ChronikTopic;
use crate::names;

type Fixture = super::Fixture<ChronikTopic>;

const LEDGER: &str = "events-chroniktopics";

fn deleted_with_resource() -> Value {
    json!({ "deletionPolicy": "Delete" })
}

fn topics(fixture: &Fixture) -> Vec<String> {
    fixture.brokers.metadata().topics.keys().cloned().collect()
}

#[tokio::test]
async fn only_settings_from_the_spec_are_reset() {
    let mut fixture = Fixture::start().await;
    let mut existing = Topic::default();
    existing.configs.insert("segment.ms".into(), "1".into());
    fixture
        .brokers
        .metadata()
        .topics
        .insert("Orders".into(), existing.clone());
    let spec =
        json!({ "topicName": "Orders", "partitions": 3, "config": { "retention.ms": 5000 } });
    fixture.apply("orders", spec).await;
    assert_eq!(fixture.ready("orders"), "True Applied");
    assert_eq!(fixture.status("orders")["partitions"], 3);
    assert_eq!(
        fixture.brokers.metadata().topics["Orders"].configs["retention.ms"],
        "5000"
    );

    fixture.restart().await;
    fixture.apply("orders", json!({ "config": null })).await;
    assert_eq!(
        fixture.brokers.metadata().topics["Orders"].configs,
        existing.configs
    );
}

#[tokio::test]
async fn a_refused_spec_changes_no_setting_even_when_it_is_taken_back() {
    for (value, reason) in [
        (json!("forever"), "False Refused"),
        (json!({ "days": 7 }), "False InvalidConfig"),
        (json!(7), "False InvalidConfig"),
    ] {
        let mut fixture = Fixture::start().await;
        let own = json!({ "config": { "segment.ms": 60_000 } });
        fixture.apply("orders", own).await;
        for topic in fixture.brokers.metadata().topics.values_mut() {
            topic.configs.insert("retention.ms".into(), "-1".into());
        }
        let before = fixture.brokers.metadata().topics.clone();
        let refused = json!({ "config": { "segment.ms": null, "retention.ms": value } });
        fixture.apply("orders", refused).await;
        assert_eq!(fixture.ready("orders"), reason);
        assert_eq!(fixture.brokers.metadata().topics, before);

        fixture.restart().await;
        let former = json!({ "config": { "segment.ms": 60_000, "retention.ms": null } });
        fixture.apply("orders", former).await;
        assert_eq!(fixture.ready("orders"), "True Applied");
        assert_eq!(fixture.brokers.metadata().topics, before, "{value}");
    }
}

#[tokio::test]
async fn a_check_repairs_the_topic_and_writes_only_an_event_about_that() {
    let mut fixture = Fixture::start().await;
    fixture
        .apply("orders", json!({ "config": { "retention.ms": 5000 } }))
        .await;
    let before = fixture.brokers.metadata().topics.clone();
    for topic in fixture.brokers.metadata().topics.values_mut() {
        topic.configs.clear();
    }
    let (writes, requests) = (fixture.server.writes(), fixture.brokers.metadata().requests);
    fixture.settle().await;
    assert_eq!(
        fixture.brokers.metadata().requests,
        requests,
        "no check is due"
    );

    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(30)).await;
    tokio::time::resume();
    fixture.settle().await;
    assert_eq!(fixture.brokers.metadata().topics, before);
    fixture.check().await;
    assert_eq!(fixture.server.writes()[writes.len()..], ["POST events/"]);
    assert!(fixture.warnings("orders")[0].starts_with("DriftCorrected: The topic differed"));
}

#[tokio::test]
async fn a_change_of_the_resource_is_no_drift() {
    let mut fixture = Fixture::start().await;
    for partitions in 1..3 {
        fixture
            .apply("orders", json!({ "partitions": partitions }))
            .await;
    }
    assert_eq!(fixture.warnings("orders"), [""; 0]);
}

#[tokio::test]
async fn a_topic_that_another_tool_has_deleted_is_reported() {
    let other = Topic {
        id: "other".to_owned(),
        partitions: 1,
        ..Topic::default()
    };
    for (replacement, how) in [
        (None, "created it again, empty"),
        (Some(other), "Another tool has created it"),
    ] {
        let mut fixture = Fixture::start().await;
        fixture.apply("orders", json!({})).await;
        let id = fixture.brokers.metadata().topics["orders"].id.clone();
        fixture.brokers.metadata().topics = replacement
            .map(|it| ("orders".to_owned(), it))
            .into_iter()
            .collect();
        fixture.check().await;
        fixture.check().await;
        let [warning] = &fixture.warnings("orders")[..] else {
            panic!("{:?}", fixture.warnings("orders"));
        };
        assert!(
            warning.starts_with("TopicRecreated: ")
                && warning.contains(&id)
                && warning.contains(how),
            "{warning}"
        );
    }
}

#[tokio::test]
async fn the_policy_is_followed_for_resources_that_were_deleted_while_the_operator_was_down() {
    let mut fixture = Fixture::start().await;
    fixture.apply("kept", json!({})).await;
    fixture.apply("deleted", deleted_with_resource()).await;
    fixture.delete("kept");
    fixture.delete("deleted");
    fixture.restart().await;
    fixture.settle().await;
    assert_eq!(topics(&fixture), ["kept"]);
    let ledger = fixture.server.get("configmaps", LEDGER).expect("a ledger");
    assert_eq!(ledger["data"]["ledger.json"], "{}");
}

#[tokio::test]
async fn a_topic_is_kept_if_its_policy_was_changed_just_before_the_deletion() {
    let mut fixture = Fixture::start().await;
    fixture.apply("orders", deleted_with_resource()).await;
    fixture.apply("other", json!({})).await;
    let mut outdated = fixture.resources();
    outdated.truncate(1);
    fixture.put("orders", json!({ "spec": { "deletionPolicy": "Retain" } }));
    // The watch has delivered only the first deletion.
    fixture.delete("other");
    fixture.delete("orders");
    let last = fixture.memory.deleted.pop();
    fixture.reconcile(outdated).await;
    fixture.memory.deleted.extend(last);
    fixture.settle().await;
    assert_eq!(topics(&fixture), ["orders", "other"]);
}

#[tokio::test]
async fn no_topic_is_deleted_whose_resource_is_unreadable_or_missing_in_the_cache() {
    let mut fixture = Fixture::start().await;
    fixture.apply("orders", deleted_with_resource()).await;
    fixture.reconcile(Vec::new()).await;
    fixture.apply("orders", json!({ "futureField": 1 })).await;
    assert_eq!(fixture.ready("orders"), "False Unreadable");
    assert_eq!(topics(&fixture), ["orders"]);
}

#[tokio::test]
async fn a_refused_resource_holds_up_no_other_and_deletes_nothing() {
    let mut fixture = Fixture::start().await;
    fixture.apply("orders", json!({ "partitions": 6 })).await;
    fixture.delete("orders");
    fixture.settle().await;
    let spec = json!({ "partitions": 3, "deletionPolicy": "Delete" });
    fixture.put("orders", json!({ "spec": spec }));
    fixture.apply("payments", json!({})).await;
    assert_eq!(fixture.ready("orders"), "False Refused");
    assert_eq!(fixture.server.list("events").len(), 1);
    fixture.delete("orders");
    fixture.settle().await;
    assert_eq!(topics(&fixture), ["orders", "payments"]);
}

#[tokio::test]
async fn a_second_resource_for_a_topic_waits_until_the_first_is_gone() {
    let mut fixture = Fixture::start().await;
    fixture.apply("orders", deleted_with_resource()).await;
    fixture
        .apply("copy", json!({ "topicName": "orders", "partitions": 2 }))
        .await;
    assert_eq!(fixture.ready("copy"), "False Conflict");
    assert_eq!(fixture.brokers.metadata().topics["orders"].partitions, 1);
    let id = fixture.status("orders")["topicId"].take();
    fixture.delete("orders");
    fixture.settle().await;
    assert_eq!(fixture.ready("copy"), "True Applied");
    assert_eq!(fixture.status("copy")["topicId"], id);
    let [conflict, takeover] = &fixture.warnings("copy")[..] else {
        panic!("{:?}", fixture.warnings("copy"));
    };
    assert!(
        conflict.contains(
            "Delete copy to keep the topic as it is. If you delete orders, copy takes over"
        ),
        "{conflict}"
    );
    assert!(
        takeover.starts_with("TakenOver: ") && takeover.contains("ChronikTopic orders"),
        "{takeover}"
    );
    for warning in [conflict, takeover] {
        assert!(
            warning.contains("can delete records, and its deletionPolicy applies"),
            "{warning}"
        );
    }
}

#[tokio::test]
async fn changes_wait_while_the_cluster_may_not_be_changed() {
    let pause = |value| json!({ "metadata": { "annotations": { "chronik.io/pause-reconciliation": value } } });
    let suspend = |value| json!({ "spec": { "suspend": value } });
    let metadata =
        |field: &str, value: Value| json!({ "status": { "metadata": { field: value } } });
    for (reason, begin, end) in [
        ("ClusterPaused", pause("true"), pause("false")),
        ("ClusterSuspended", suspend(true), suspend(false)),
        (
            "ClusterNotReady",
            metadata("leader", Value::Null),
            metadata("leader", json!(0)),
        ),
        (
            "ClusterVersionTooLow",
            metadata("clusterVersion", json!(2)),
            metadata("clusterVersion", json!(3)),
        ),
    ] {
        let mut fixture = Fixture::start().await;
        for name in ["deleted", "retained", "unchanged"] {
            fixture.apply(name, deleted_with_resource()).await;
        }
        fixture.change("chronikclusters", "events", begin);
        let requests = fixture.brokers.metadata().requests;
        fixture.delete("deleted");
        fixture.apply("new", json!({})).await;
        fixture
            .apply("retained", json!({ "deletionPolicy": "Retain" }))
            .await;
        assert_eq!(fixture.ready("new"), format!("False {reason}"));
        assert_eq!(fixture.ready("unchanged"), "True Applied");
        assert_eq!(fixture.brokers.metadata().requests, requests, "{reason}");

        fixture.delete("retained");
        fixture.restart().await;
        fixture.change("chronikclusters", "events", end);
        fixture.settle().await;
        assert_eq!(
            topics(&fixture),
            ["new", "retained", "unchanged"],
            "{reason}"
        );
    }
}

#[tokio::test]
async fn the_ledger_lasts_as_long_as_the_volumes() {
    let mut fixture = Fixture::start().await;
    let claim = json!({
        "name": "data-events-main-0", "labels": names::labels("events"), "annotations": { names::CLUSTER_ID: CLUSTER_ID },
    });
    fixture
        .server
        .put("persistentvolumeclaims", json!({ "metadata": claim }));
    fixture.apply("orders", json!({})).await;
    fixture.server.delete("chronikclusters", "events");
    fixture.settle().await;
    assert_eq!(fixture.ready("orders"), "False ClusterNotFound");
    assert!(fixture.server.get("configmaps", LEDGER).is_some());
    fixture
        .server
        .delete("persistentvolumeclaims", "data-events-main-0");
    fixture.settle().await;
    assert_eq!(fixture.server.get("configmaps", LEDGER), None);
}

#[tokio::test]
async fn the_ledger_of_another_cluster_with_the_same_name_removes_nothing() {
    let mut fixture = Fixture::start().await;
    fixture.apply("orders", deleted_with_resource()).await;
    fixture.delete("orders");
    fixture.change(
        "chronikclusters",
        "events",
        json!({ "status": { "clusterId": "c2" } }),
    );
    fixture.settle().await;
    assert_eq!(topics(&fixture), ["orders"]);
}

#[tokio::test]
async fn nothing_is_changed_that_the_ledger_cannot_list() {
    let mut fixture = Fixture::start().await;
    fixture.apply("orders", json!({})).await;
    fixture.server.protect("configmaps", LEDGER);
    fixture.put("payments", json!({}));
    fixture.reconcile(fixture.resources()).await;
    assert_eq!(fixture.ready("payments"), "False ObjectRefused");

    fixture.server.delete("configmaps", LEDGER);
    fixture
        .server
        .put("configmaps", json!({ "metadata": { "name": LEDGER } }));
    fixture.settle().await;
    assert_eq!(fixture.ready("payments"), "False ForeignObject");
    assert_eq!(topics(&fixture), ["orders"]);
}

#[tokio::test]
async fn an_operator_with_a_former_epoch_changes_nothing_and_checks_its_lease() {
    let mut fixture = Fixture::start().await;
    fixture.apply("orders", json!({})).await;
    fixture.brokers.metadata().epoch += 1;
    fixture.put("payments", json!({}));
    fixture.reconcile(fixture.resources()).await;
    assert_eq!(topics(&fixture), ["orders"]);
    let context = fixture.reconciler.context();
    assert!(futures::FutureExt::now_or_never(context.lease_lost.notified()).is_some());
}

#[tokio::test]
async fn resources_that_are_not_ready_are_counted_until_they_are_deleted() {
    let server = super::ApiServer::new();
    let operator = super::Operator::start(&server);
    let topic = json!({ "metadata": { "name": "orders" }, "spec": { "cluster": "missing" } });
    let line = r#"chronik_operator_resources_not_ready{namespace="default",chronik_cluster="missing",kind="ChronikTopic"} 1"#;
    let await_metric = async |is_present: bool| {
        let changed = async {
            while operator.has_metric(line) != is_present {
                tokio::task::yield_now().await;
            }
        };
        let changed = tokio::time::timeout(Duration::from_mins(1), changed).await;
        changed.expect("the metric follows the resource");
    };
    server.put("chroniktopics", topic);
    await_metric(true).await;
    server.delete("chroniktopics", "orders");
    await_metric(false).await;
}

#[tokio::test]
async fn partitions_that_another_tool_has_added_hold_up_no_other_change() {
    let mut fixture = Fixture::start().await;
    fixture.apply("orders", json!({ "partitions": 2 })).await;
    for topic in fixture.brokers.metadata().topics.values_mut() {
        topic.partitions = 4;
    }
    fixture
        .apply("orders", json!({ "config": { "retention.ms": 5000 } }))
        .await;
    assert_eq!(
        fixture.brokers.metadata().topics["orders"].configs["retention.ms"],
        "5000"
    );
    assert_eq!(fixture.status("orders")["partitions"], 4);
    assert_eq!(fixture.ready("orders"), "True MorePartitions");
    assert!(fixture.warnings("orders")[0].contains("4 partitions instead of 2"));
    fixture.apply("orders", json!({ "partitions": 4 })).await;
    assert_eq!(fixture.ready("orders"), "True Applied");
}

#[tokio::test]
async fn the_setting_for_old_record_formats_is_ignored_and_named() {
    let mut fixture = Fixture::start().await;
    let config = json!({ "message.format.version": "2.8", "retention.ms": 5000 });
    fixture.apply("orders", json!({ "config": config })).await;
    let applied = fixture.brokers.metadata().topics["orders"].configs.clone();
    assert_eq!(json!(applied), json!({ "retention.ms": "5000" }));
    assert_eq!(fixture.ready("orders"), "True Applied");
    let message = fixture.status("orders")["conditions"][0]["message"].to_string();
    assert!(
        message.contains("ignored") && message.contains("message.format.version"),
        "{message}"
    );
}
