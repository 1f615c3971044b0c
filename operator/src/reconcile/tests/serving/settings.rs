//! `spec.config` of running brokers. A spec that they refuse changes nothing.

use serde_json::{Value, json};

use super::Fixture;
use crate::reconcile::tests::cluster;
use crate::reconcile::tests::listeners::change;
use crate::reconcile::tests::reconciler::condition;

const MINIMUM: &str = "min.insync.replicas";
const RETENTION: &str = "log.retention.ms";

fn durable() -> Value {
    json!({ MINIMUM: "2", RETENTION: "-1" })
}

async fn start(config: Value) -> Fixture {
    let fixture = Fixture::start(json!({ "config": config })).await;
    fixture.brokers().cluster_version = 7;
    fixture
}

impl Fixture {
    fn settings(&self) -> Value {
        json!(self.brokers().settings)
    }

    /// All that a spec can change, apart from the status.
    fn effects(&self) -> Value {
        let kinds = [
            "statefulsets",
            "configmaps",
            "persistentvolumeclaims",
            "pods",
            "services",
        ];
        let changes = self.brokers().changes.clone();
        json!([
            kinds.map(|it| self.server.list(it)),
            self.settings(),
            changes
        ])
    }
}

#[tokio::test]
async fn a_refused_spec_changes_nothing_until_it_is_corrected() {
    let mut smaller = cluster("events", &json!({}))["spec"]["pools"].take();
    smaller[0]["replicas"] = json!(2);
    for (config, why) in [
        (
            json!({ "min.insync.replica": "2", RETENTION: "-1" }),
            "min.insync.replica",
        ),
        (
            json!({ MINIMUM: "2", "log.retentoin.ms": "-1" }),
            "log.retentoin.ms",
        ),
        (json!({ "num.partitions": "many" }), "many"),
        (
            json!({ "num.partitions": "3", RETENTION: "forever" }),
            "forever",
        ),
    ] {
        let fixture = start(durable()).await;
        let (before, pools) = (
            fixture.effects(),
            cluster("events", &json!({}))["spec"]["pools"].take(),
        );
        let spec = json!({ "config": config, "pools": smaller, "deletionPolicy": "Delete" });
        fixture.change(spec).await;
        assert_eq!(fixture.condition("Stalled"), "True ConfigRefused");
        let message = condition(&fixture.server, "Stalled")["message"].to_string();
        assert!(message.contains(why), "{message}");
        assert_eq!(fixture.settings(), durable(), "{why}");
        assert_eq!(fixture.effects(), before, "{why}");
        fixture.assert_no_writes().await;

        fixture
            .change(json!({ "config": { MINIMUM: "3" }, "pools": pools }))
            .await;
        assert_eq!(fixture.condition("Ready"), "True Serving");
        assert_eq!(fixture.settings(), json!({ MINIMUM: "3" }));
    }
}

#[tokio::test]
async fn brokers_that_check_no_file_refuse_a_name_that_they_do_not_list() {
    let fixture = start(durable()).await;
    fixture.brokers().accepts_any_file = true;
    fixture
        .change(json!({ "config": { "log.retentoin.ms": "-1" } }))
        .await;
    assert_eq!(fixture.condition("Stalled"), "True ConfigRefused");
    assert_eq!(fixture.settings(), durable());
    fixture
        .change(json!({ "config": { "chronik.durability": "flush" } }))
        .await;
    assert_eq!(
        fixture.status()["operation"]["kind"],
        "Roll",
        "they list only Kafka's settings"
    );
}

#[tokio::test]
async fn a_refusal_outlasts_the_operator_while_no_broker_answers() {
    let mut fixture = start(durable()).await;
    let file = fixture.server.list("configmaps");
    fixture
        .change(json!({ "config": { "num.partitons": "3" } }))
        .await;
    change(&fixture.server, "pods", "events-main-0", |it| {
        it["status"] = json!({});
    });
    fixture.restart_operator();
    fixture.operator.settle().await;
    assert_eq!(fixture.server.list("configmaps"), file);
    assert_eq!(fixture.condition("Stalled"), "True ConfigRefused");
}

#[tokio::test]
async fn a_refusal_outlasts_a_change_of_another_field_while_no_broker_answers() {
    let fixture = start(durable()).await;
    let file = fixture.server.list("configmaps");
    fixture
        .change(json!({ "config": { "num.partitons": "3" } }))
        .await;
    change(&fixture.server, "pods", "events-main-0", |it| {
        it["status"] = json!({});
    });
    let spec = json!({ "config": { "num.partitons": "3" }, "deletionPolicy": "Delete" });
    fixture.change(spec).await;
    assert_eq!(fixture.server.list("configmaps"), file);
    assert_eq!(fixture.condition("Stalled"), "True ConfigRefused");
}

/// The new image may know the name, so the roll begins. It stops at the first node if not.
#[tokio::test]
async fn an_unknown_name_beside_a_new_image_resets_nothing_while_the_roll_waits() {
    let fixture = start(durable()).await;
    fixture.brokers().nodes[1].out_of_sync = 1;
    fixture.brokers().nodes[2].out_of_sync = 1;
    let spec = json!({ "image": "chronik:2", "config": { "log.retentoin.ms": "-1" } });
    fixture.change(spec).await;
    assert_eq!(fixture.status()["operation"]["kind"], "Roll");
    assert_eq!(fixture.settings(), durable());
}

#[tokio::test]
async fn taking_a_refused_value_back_keeps_the_one_of_another_tool() {
    for accepts_any_file in [false, true] {
        let fixture = start(json!({})).await;
        fixture.brokers().accepts_any_file = accepts_any_file;
        fixture
            .brokers()
            .settings
            .insert(RETENTION.into(), "-1".into());
        fixture
            .change(json!({ "config": { RETENTION: "forever" } }))
            .await;
        assert_eq!(fixture.condition("Stalled"), "True ConfigRefused");
        fixture.change(json!({ "config": {} })).await;
        assert_eq!(fixture.settings(), json!({ RETENTION: "-1" }));
    }
}

#[tokio::test]
async fn a_removed_minimum_stays_until_the_cluster_version_has_a_safe_default() {
    let mut fixture = start(durable()).await;
    fixture.brokers().cluster_version = 6;
    fixture.change(json!({ "config": {} })).await;
    assert_eq!(fixture.settings(), json!({ MINIMUM: "2" }));
    assert_eq!(fixture.condition("Ready"), "True Serving");
    fixture.restart_operator();
    fixture.brokers().cluster_version = 7;
    fixture.operator.settle().await;
    assert_eq!(fixture.settings(), json!({}));
}

/// Raising the cluster version to 7 removes a stored minimum of 1.
#[tokio::test]
async fn a_minimum_in_the_spec_is_set_again_when_the_brokers_have_dropped_it() {
    let fixture = start(json!({ MINIMUM: "1" })).await;
    fixture.brokers().settings.clear();
    fixture.operator.settle().await;
    assert_eq!(fixture.settings(), json!({ MINIMUM: "1" }));
}
