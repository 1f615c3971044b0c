//! The status says whether the cluster survives the loss of a zone, and the operator spreads partitions.

use serde_json::json;

use super::Fixture;
use crate::names;
use crate::reconcile::tests::listeners::change;
use crate::reconcile::tests::reconciler::condition;

const ZONE_REDUNDANT: &str = "ZoneRedundant";

impl Fixture {
    /// A cluster that is ready, and whose three nodes are voters.
    async fn with_three_voters() -> Self {
        let fixture = Self::start(json!({})).await;
        fixture.brokers().voters = 3;
        fixture.change(json!({ "metadataVoters": 3 })).await;
        fixture
    }

    async fn place(&self, zones: [&str; 3]) {
        for (node, zone) in zones.into_iter().enumerate() {
            self.brokers().nodes[node].rack = Some(zone.to_owned());
            change(&self.server, "pods", &format!("events-main-{node}"), |it| {
                it["metadata"]["annotations"][names::RACK] = json!(zone);
            });
        }
        self.operator.settle().await;
    }

    /// A cluster in three zones with this `spec.rebalance`.
    async fn in_three_zones(rebalance: &str) -> Self {
        let fixture = Self::with_three_voters().await;
        fixture.place(["north", "south", "west"]).await;
        fixture.change(json!({ "rebalance": rebalance })).await;
        assert_eq!(fixture.condition(ZONE_REDUNDANT), "True VotersSpread");
        fixture
    }

    /// Asserts that the condition is `False` once the operator has settled.
    async fn assert_at_risk(&self, reason: &str, text: &str) {
        self.operator.settle().await;
        assert_eq!(self.condition(ZONE_REDUNDANT), format!("False {reason}"));
        let message = condition(&self.server, ZONE_REDUNDANT)["message"].to_string();
        assert!(message.contains(text), "{message}");
    }

    /// The reason of each warning, and how often it was repeated.
    fn warnings(&self) -> Vec<String> {
        let events = self.server.list("events").into_iter();
        let warnings = events.filter(|it| it["type"] == "Warning");
        warnings
            .map(|it| format!("{} {}", it["reason"], it["series"]["count"]))
            .collect()
    }
}

#[tokio::test]
async fn voters_in_one_zone_cause_one_warning_and_the_cluster_stays_ready() {
    let fixture = Fixture::with_three_voters().await;
    fixture.place(["north"; 3]).await;
    assert_eq!(fixture.condition(ZONE_REDUNDANT), "False VotersShareZone");
    assert_eq!(fixture.condition("Ready"), "True Serving");
    fixture.assert_no_writes().await;

    fixture.server.delete("pods", "events-main-2");
    fixture.operator.settle().await;
    assert_eq!(fixture.condition(ZONE_REDUNDANT), "False VotersShareZone");
    fixture.start_pods(&[2]);
    fixture.place(["north"; 3]).await;
    assert_eq!(fixture.warnings(), [r#""VotersShareZone" null"#]);
}

#[tokio::test]
async fn a_majority_of_the_voters_must_be_outside_each_zone() {
    let fixture = Fixture::with_three_voters().await;
    fixture.place(["north", "south", "west"]).await;
    assert_eq!(fixture.condition(ZONE_REDUNDANT), "True VotersSpread");
    assert_eq!(fixture.warnings(), [""; 0]);
    fixture.place(["north", "south", "south"]).await;
    assert_eq!(fixture.condition(ZONE_REDUNDANT), "False VotersShareZone");
    let events = fixture.events().concat();
    assert!(
        events.contains("Zone south has 2 of the 3 voters"),
        "{events}"
    );
}

#[tokio::test]
async fn nothing_is_said_without_zones_or_about_a_single_voter() {
    let single = Fixture::start(json!({})).await;
    single.place(["north"; 3]).await;
    for fixture in [single, Fixture::with_three_voters().await] {
        assert!(!fixture.status().to_string().contains(ZONE_REDUNDANT));
    }
}

const SHARED: &str = "PartitionsShareZone";
const FILL: &str = "fill [0, 1, 2]";

#[tokio::test]
async fn partitions_that_share_a_zone_are_reported_with_the_step_that_repairs_them() {
    let fixture = Fixture::in_three_zones("Manual").await;
    fixture.brokers().not_spread = 4;
    fixture
        .assert_at_risk(SHARED, "replicas of 4 partitions")
        .await;
    fixture
        .assert_at_risk(SHARED, "`kubectl chronik rebalance NAME`")
        .await;
    assert_eq!(fixture.condition("Ready"), "True Serving");
    assert_eq!(fixture.warnings(), [r#""PartitionsShareZone" null"#]);
    fixture.assert_no_writes().await;

    fixture.change(json!({ "rebalance": "Continuous" })).await;
    fixture
        .assert_at_risk(SHARED, "rebalances repair that")
        .await;
    assert_eq!(fixture.brokers().checks, 1);
    assert_eq!(
        fixture.brokers().changes,
        [""; 0],
        "no fill ignores the limits"
    );
}

#[tokio::test]
async fn on_scale_spreads_partitions_whenever_some_share_a_zone_and_the_cluster_is_healthy() {
    let fixture = Fixture::in_three_zones("OnScale").await;
    for round in 1..=2 {
        fixture.brokers().not_spread = 4;
        fixture.brokers().offline = vec![7];
        fixture
            .assert_at_risk(SHARED, "all replicas are in sync")
            .await;
        assert_eq!(fixture.brokers().changes, vec![FILL; round - 1]);

        fixture.brokers().offline.clear();
        fixture
            .assert_at_risk(SHARED, "Replicas are being moved")
            .await;
        assert_eq!(fixture.condition("Ready"), "True Serving");
        fixture.assert_no_writes().await;

        fixture.brokers().reassigning = 0;
        fixture.operator.settle().await;
        assert_eq!(fixture.condition(ZONE_REDUNDANT), "True VotersSpread");
        assert_eq!(fixture.brokers().changes, vec![FILL; round]);
    }
}

#[tokio::test]
async fn an_impossible_repair_is_asked_for_again_only_when_the_nodes_change() {
    let mut fixture = Fixture::in_three_zones("OnScale").await;
    fixture.brokers().not_spread = 4;
    fixture.brokers().cannot_spread = true;
    fixture.brokers().nodes[2].disk_full = true;
    fixture.assert_at_risk(SHARED, "did not repair that").await;
    fixture.assert_no_writes().await;
    assert_eq!(fixture.brokers().changes, ["fill [0, 1]"]);

    let writes = fixture.server.writes();
    fixture.restart_operator();
    fixture.operator.settle().await;
    assert_eq!(fixture.server.writes(), writes, "the next operator agrees");

    fixture.brokers().cannot_spread = false;
    fixture.brokers().nodes[2].disk_full = false;
    fixture
        .assert_at_risk(SHARED, "Replicas are being moved")
        .await;
    assert_eq!(fixture.brokers().changes[2..], [FILL]);
}

#[tokio::test]
async fn a_repair_that_fails_is_repeated_after_a_minute() {
    let fixture = Fixture::in_three_zones("OnScale").await;
    fixture.brokers().not_spread = 4;
    fixture.brokers().fill_error = "stale".to_owned();
    fixture
        .assert_at_risk(SHARED, "4 of 4 partitions have changed")
        .await;
    fixture.operator.reconcile().await;
    assert_eq!(fixture.brokers().changes, [FILL]);
    fixture.brokers().fill_error.clear();
    fixture.let_a_minute_pass().await;
    fixture
        .assert_at_risk(SHARED, "Replicas are being moved")
        .await;
    assert_eq!(fixture.brokers().changes, [FILL; 2]);
}

#[tokio::test]
async fn a_node_that_does_not_know_its_zone_is_named_and_neither_restarted_nor_filled() {
    let fixture = Fixture::in_three_zones("OnScale").await;
    fixture.brokers().nodes[1].rack = None;
    fixture.brokers().not_spread = 4;
    for text in [
        "Node 1 is in zone south, but has registered no rack",
        "so restart it: `kubectl annotate pod events-main-1 chronik.io/restart=true`",
    ] {
        fixture.assert_at_risk("RackMismatch", text).await;
    }
    fixture.assert_no_writes().await;

    fixture.brokers().cluster_version = 6;
    fixture.brokers().nodes[1].rack = Some("north".to_owned());
    fixture
        .assert_at_risk("RackMismatch", "registered the rack north")
        .await;
    fixture
        .assert_at_risk("RackMismatch", "when the kubelet has updated")
        .await;
    assert_eq!(fixture.brokers().changes, [""; 0]);

    fixture.brokers().nodes[1].rack = Some("south".to_owned());
    fixture
        .assert_at_risk(SHARED, "Replicas are being moved")
        .await;
    assert_eq!(
        fixture.warnings(),
        [r#""RackMismatch" null"#, r#""PartitionsShareZone" null"#]
    );
}
