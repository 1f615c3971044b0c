//! The disruption budgets let go of the only node that lags.

use serde_json::{Value, json};

use super::Fixture;
use crate::names;
use crate::reconcile::tests::listeners::change;
use crate::reconcile::tests::reconciler::condition;

const BUDGETS: &str = "poddisruptionbudgets";

fn selects(budget: &Value, pod: &Value) -> bool {
    let expressions = budget["spec"]["selector"]["matchExpressions"].as_array();
    expressions.expect("expressions").iter().all(|it| {
        let label = &pod["metadata"]["labels"][it["key"].as_str().expect("a key")];
        match it["operator"].as_str() {
            Some("Exists") => !label.is_null(),
            Some("DoesNotExist") => label.is_null(),
            Some("NotIn") => !it["values"].as_array().expect("values").contains(label),
            other => panic!("{other:?}"),
        }
    })
}

impl Fixture {
    /// The nodes whose eviction Kubernetes would allow.
    fn evictable(&self) -> Vec<usize> {
        let (pods, budgets) = (self.server.list("pods"), self.server.list(BUDGETS));
        let is_ready = |pod: &Value| pod["status"]["conditions"][0]["status"] == "True";
        let allows = |budget: &Value, pod: &Value| {
            if !is_ready(pod) && budget["spec"]["unhealthyPodEvictionPolicy"] == "AlwaysAllow" {
                return true;
            }
            let others = pods.iter().filter(|it| *it != pod && selects(budget, it));
            let healthy = others.filter(|it| is_ready(it)).count();
            let needed = budget["spec"]["minAvailable"].as_u64();
            needed.is_some_and(|needed| healthy as u64 >= needed)
        };
        let is_free = |pod| {
            budgets
                .iter()
                .all(|it| !selects(it, pod) || allows(it, pod))
        };
        (0..pods.len()).filter(|it| is_free(&pods[*it])).collect()
    }

    fn make_unready(&self, node: i32) {
        change(&self.server, "pods", &format!("events-main-{node}"), |it| {
            it["status"]["conditions"][0]["status"] = json!("False");
        });
    }

    async fn let_lag(&self, nodes: &[i32]) {
        for node in &mut self.brokers().nodes {
            node.out_of_sync = u32::from(nodes.contains(&node.id));
        }
        for _ in 0..3 {
            self.operator.reconcile().await;
        }
    }
}

#[tokio::test]
async fn only_the_pod_that_lags_can_be_evicted_until_another_one_lags() {
    let fixture = Fixture::start(json!({})).await;
    let before = fixture.server.list("pods");
    assert_eq!(fixture.evictable(), [0, 1, 2]);
    fixture.let_lag(&[2]).await;
    assert_eq!(fixture.evictable(), [2]);
    let message = condition(&fixture.server, "DataSafe")["message"].to_string();
    let note = "Only node 2 lags, so pod events-main-2 can be evicted, and no other.";
    assert!(message.contains(note), "{message}");
    fixture.assert_no_writes().await;

    fixture.let_lag(&[1, 2]).await;
    assert_eq!(fixture.evictable(), [0; 0]);
    fixture.let_lag(&[1]).await;
    assert_eq!(fixture.evictable(), [1]);
    fixture.let_lag(&[]).await;
    assert_eq!(fixture.evictable(), [0, 1, 2]);
    for (pod, before) in fixture.server.list("pods").iter().zip(before) {
        for field in ["uid", "labels"] {
            assert_eq!(pod["metadata"][field], before["metadata"][field]);
        }
    }
}

#[tokio::test]
async fn the_successor_of_an_evicted_pod_is_protected_without_an_operator() {
    let fixture = Fixture::start(json!({})).await;
    change(&fixture.server, "pods", "events-main-2", |pod| {
        let labels = pod["metadata"]["labels"].as_object_mut();
        labels.expect("labels").remove(names::IN_SYNC);
    });
    fixture.let_lag(&[2]).await;
    assert_eq!(fixture.evictable(), [2], "though it was never in sync");
    fixture.server.delete("pods", "events-main-2");
    fixture.start_pods(&[2]);
    assert_eq!(fixture.evictable(), [0; 0]);
}

#[tokio::test]
async fn a_refused_write_does_not_keep_a_pod_evictable() {
    for (plural, name) in [(BUDGETS, "events-nodes"), ("pods", "events-main-2")] {
        let fixture = Fixture::start(json!({})).await;
        fixture.let_lag(&[2]).await;
        assert_eq!(fixture.evictable(), [2]);
        fixture.server.protect(plural, name);
        fixture.let_lag(&[1, 2]).await;
        assert_eq!(fixture.evictable(), [0; 0], "{name} can't be changed");
        assert!(fixture.condition("Stalled").starts_with("True"));
    }
}

/// The last node that runs is cut off from the others, so its pod is not ready either.
#[tokio::test]
async fn the_last_surviving_pod_cannot_be_evicted_with_or_without_an_operator() {
    let fixture = Fixture::start(json!({})).await;
    for node in 0..3 {
        fixture.make_unready(node);
    }
    assert_eq!(fixture.evictable(), [0; 0]);
    change(&fixture.server, "pods", "events-main-0", |it| {
        it["status"]["podIP"] = Value::Null;
    });
    fixture.operator.settle().await;
    assert_eq!(fixture.condition("Ready"), "False NoLeader");
    assert_eq!(fixture.evictable(), [0; 0]);
}

#[tokio::test]
async fn the_only_pod_that_is_not_ready_keeps_no_machine_from_being_drained() {
    let fixture = Fixture::start(json!({})).await;
    fixture.make_unready(2);
    fixture.let_lag(&[2]).await;
    assert_eq!(fixture.evictable(), [2]);
    fixture.make_unready(1);
    fixture.let_lag(&[1, 2]).await;
    assert_eq!(fixture.evictable(), [0; 0]);
}
