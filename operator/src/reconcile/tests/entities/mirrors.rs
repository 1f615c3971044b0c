//! Mirrors, and the topics that wait for them.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::mirror_service::TOPIC;
use super::resource;
use crate::admin::mirror_proto::{Mirror, MirrorPhase, MirrorTopic, PromotionState, TopicState};
use crate::crd::{ChronikMirror, ChronikTopic};
use crate::names;
use crate::reconcile::entities::Entity;

type Fixture = super::Fixture<ChronikMirror>;

const SECRET: &str = "events-chronikmirrors";
const LEDGER: &str = "events-chronikmirrors";

fn password_secret(password: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": { "name": "login", "labels": { names::PASSWORD_SOURCE: "true" } },
        "data": { "password": STANDARD.encode(password) },
    })
}

fn set_version<E: Entity>(fixture: &super::Fixture<E>, version: i32) {
    let status = json!({ "status": { "metadata": { "clusterVersion": version } } });
    fixture.change("chronikclusters", "events", status);
}

fn put_mirror(fixture: &Fixture) {
    let password = json!({ "secretName": "login", "password": "password" });
    let login = json!({ "type": "scram-sha-512", "username": "m", "passwordSecret": password });
    let source = json!({ "bootstrapServers": "old:9092", "authentication": login });
    let spec = json!({ "source": source, "topics": { "include": [".*"] } });
    fixture.put("old", json!({ "spec": spec }));
}

/// A cluster with the resource `old`, which was not reconciled yet.
async fn prepare() -> Fixture {
    let fixture = Fixture::start().await;
    set_version(&fixture, 4);
    fixture.server.put("secrets", password_secret("first"));
    put_mirror(&fixture);
    fixture
}

async fn start() -> Fixture {
    let mut fixture = prepare().await;
    fixture.settle().await;
    assert_eq!(fixture.ready("old"), "True Mirroring");
    assert_eq!(take_calls(&fixture), ["create"]);
    fixture
}

fn take_calls(fixture: &Fixture) -> Vec<&'static str> {
    std::mem::take(&mut fixture.brokers.metadata().mirroring.calls)
}

fn change_mirror(fixture: &Fixture, change: impl FnOnce(&mut Mirror)) {
    let mut metadata = fixture.brokers.metadata();
    change(metadata.mirroring.mirror.as_mut().expect("a mirror"));
}

fn end_promotion(mirror: &mut Mirror, state: PromotionState) {
    let promotion = mirror.promotion.as_mut().expect("a promotion");
    promotion.set_state(state);
}

fn file(fixture: &Fixture) -> Option<String> {
    let secret = fixture.server.get("secrets", SECRET)?;
    let bytes = STANDARD.decode(secret["data"]["old.properties"].as_str()?);
    Some(String::from_utf8(bytes.expect("base64")).expect("text"))
}

/// Moves a time in the ledger far into the past.
fn backdate(fixture: &Fixture, field: &str) {
    let map = fixture.server.get("configmaps", LEDGER).expect("a ledger");
    let text = map["data"]["ledger.json"].as_str().expect("text");
    let mut ledger: Value = serde_json::from_str(text).expect("JSON");
    *ledger["old"].pointer_mut(field).expect("a time") = json!(0);
    let data = json!({ "data": { "ledger.json": ledger.to_string() } });
    fixture.change("configmaps", LEDGER, data);
}

async fn advance(seconds: u64) {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(seconds)).await;
    tokio::time::resume();
}

#[tokio::test]
async fn an_idle_mirror_causes_no_writes_and_a_lagging_one_few() {
    let mut fixture = start().await;
    let topics = json!([{ "name": TOPIC, "state": "Mirroring", "lagRecords": 7 }]);
    assert_eq!(fixture.status("old")["topics"], topics);
    let writes = fixture.server.writes();
    fixture.check().await;
    assert_eq!(fixture.server.writes(), writes);
    assert_eq!(take_calls(&fixture), [""; 0]);

    change_mirror(&fixture, |it| it.topics[0].set_state(TopicState::Failed));
    fixture.check().await;
    assert_eq!(fixture.ready("old"), "False TopicsFailed");
    change_mirror(&fixture, |it| it.topics[0].lag_records = Some(8));
    for (seconds, lag) in [(6, 7), (24, 8)] {
        advance(seconds).await;
        fixture.settle().await;
        assert_eq!(fixture.status("old")["lagRecords"], lag);
    }
    assert_eq!(fixture.warnings("old").len(), 1);
}

#[tokio::test]
async fn mirror_rule_18_a_password_is_only_in_the_secret_and_follows_its_source() {
    let mut fixture = start().await;
    fixture.server.put("secrets", password_secret("second"));
    fixture.check().await;
    assert!(file(&fixture).expect("a file").contains("\"second\""));
    for plural in ["configmaps", "chronikmirrors", "events"] {
        let objects = json!(fixture.server.list(plural)).to_string();
        assert!(!objects.contains("second"), "{objects}");
    }

    // A Secret of another namespace does not count.
    fixture.server.delete("secrets", "login");
    let other = password_secret("third");
    fixture.server.put_in("other", "secrets", other);
    fixture.apply("old", json!({ "paused": true })).await;
    assert_eq!(fixture.ready("old"), "False SecretNotFound");
    assert!(file(&fixture).expect("a file").contains("\"second\""));
    assert_eq!(take_calls(&fixture), ["pause"]);
}

#[tokio::test]
async fn a_missing_file_is_progress_while_kubelets_may_still_deliver_it() {
    let mut fixture = prepare().await;
    fixture.brokers.metadata().mirroring.lacks_file = true;
    fixture.settle().await;
    assert_eq!(fixture.ready("old"), "False DeliveringSource");
    assert_eq!(fixture.warnings("old"), [""; 0]);

    backdate(&fixture, "/sourceWrittenAt");
    fixture.check().await;
    assert_eq!(fixture.ready("old"), "False SourceUnavailable");
    fixture.brokers.metadata().mirroring.lacks_file = false;
    fixture.check().await;
    assert_eq!(fixture.ready("old"), "True Mirroring");
}

#[tokio::test]
async fn a_mirror_waits_for_the_cluster_version_and_for_pods_with_its_volume() {
    let mut fixture = prepare().await;
    set_version(&fixture, 3);
    fixture.settle().await;
    assert_eq!(fixture.ready("old"), "False ClusterVersionTooLow");
    assert_eq!(file(&fixture), None, "the Secret would restart the nodes");

    let metadata = json!({ "name": "events-main-0", "labels": names::labels("events") });
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": { "containers": [] } });
    fixture.server.put("pods", pod);
    set_version(&fixture, 4);
    fixture.check().await;
    assert_eq!(fixture.ready("old"), "False RestartingNodes");
    assert!(file(&fixture).is_some());

    let own = json!({ "name": "chronik-mirrors", "emptyDir": {} });
    let sources = json!({ "name": "chronik-mirrors-2", "secret": { "secretName": SECRET } });
    for (volumes, ready) in [
        (json!([own]), "False RestartingNodes"),
        (json!([own, sources]), "True Mirroring"),
    ] {
        let fields = json!({ "spec": { "volumes": volumes } });
        fixture.change("pods", "events-main-0", fields);
        fixture.check().await;
        assert_eq!(fixture.ready("old"), ready);
    }
}

#[tokio::test]
async fn a_mirror_names_the_pool_that_mounts_another_volume_at_the_path_of_the_sources() {
    let mut fixture = prepare().await;
    let mount_at = |fixture: &Fixture, path: &str| {
        let cluster = fixture.server.get("chronikclusters", "events");
        let mut pools = cluster.expect("the cluster exists")["spec"]["pools"].take();
        pools[0]["template"] = json!({
            "volumes": [{ "name": "own", "emptyDir": {} }],
            "volumeMounts": [{ "name": "own", "mountPath": path }],
        });
        let fields = json!({ "spec": { "pools": pools } });
        fixture.change("chronikclusters", "events", fields);
    };
    mount_at(&fixture, "/etc/chronik/mirrors");
    fixture.settle().await;
    assert_eq!(fixture.ready("old"), "False InvalidConfig");
    let warning = &fixture.warnings("old")[0];
    assert!(
        warning.contains("spec.pools[main].template.volumeMounts"),
        "{warning}"
    );
    assert_eq!(file(&fixture), None, "the Secret would restart the nodes");

    mount_at(&fixture, "/etc/chronik/mirrors-own");
    fixture.check().await;
    assert_eq!(fixture.ready("old"), "True Mirroring");
}

#[tokio::test]
async fn a_new_mirror_copies_groups_acls_and_the_minimum_isr_and_an_earlier_one_stays() {
    let copied = |fixture: &Fixture| {
        let mirror = fixture.brokers.metadata().mirroring.mirror.clone();
        let spec = mirror.and_then(|it| it.spec).expect("a spec");
        let groups = spec.groups.unwrap_or_default().include.join(" ");
        (groups, spec.acls, spec.min_insync_replicas)
    };
    let (all, none) = (".*".to_owned(), String::new());
    let mut fixture = start().await;
    assert_eq!(copied(&fixture), (all.clone(), true, false));
    set_version(&fixture, 7);
    fixture.check().await;
    assert_eq!(copied(&fixture), (all, true, true));
    let without = json!({ "groups": { "include": [] }, "acls": false, "minInsyncReplicas": false });
    fixture.apply("old", without).await;
    assert_eq!(copied(&fixture), (none.clone(), false, false));

    let map = fixture.server.get("configmaps", LEDGER).expect("a ledger");
    let text = map["data"]["ledger.json"].as_str().expect("text");
    let mut ledger: Value = serde_json::from_str(text).expect("JSON");
    let entry = ledger["old"].as_object_mut().expect("an entry");
    assert_eq!(entry.remove("hasSafeDefaults"), Some(json!(true)));
    let data = json!({ "data": { "ledger.json": ledger.to_string() } });
    fixture.change("configmaps", LEDGER, data);
    let unset = json!({ "groups": null, "acls": null, "minInsyncReplicas": null });
    fixture.apply("old", unset).await;
    fixture.check().await;
    assert_eq!(copied(&fixture), (none, false, false));
}

#[tokio::test]
async fn mirror_rule_17_principals_with_a_resource_are_skipped() {
    let mut fixture = start().await;
    fixture.apply("old", json!({ "acls": false })).await;
    assert_eq!(take_calls(&fixture), ["alter"]);
    fixture.apply("old", json!({ "acls": true })).await;
    let users = json!({ "CN=app": { "resource": "app" }, "shop": { "resource": "shop" } });
    let ledger = json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": { "name": "events-chronikusers", "labels": names::entity_labels("events") },
        "data": { "ledger.json": users.to_string() },
    });
    fixture.server.put("configmaps", ledger);
    fixture.settle().await;
    assert_eq!(take_calls(&fixture), ["alter", "alter"]);
    assert_eq!(fixture.warnings("old"), [""; 0]);
    change_mirror(&fixture, |mirror| {
        let spec = mirror.spec.as_mut().expect("a spec");
        assert_eq!(spec.skipped_principals, ["User:CN=app", "User:shop"]);
        spec.acls = false;
        mirror.set_phase(MirrorPhase::Paused);
    });
    fixture.check().await;
    assert_eq!(take_calls(&fixture), ["alter", "resume"]);
    assert!(fixture.warnings("old")[0].starts_with("DriftCorrected"));
}

#[tokio::test]
async fn mirror_rule_12_a_topic_waits_for_a_new_mirror_and_for_its_promotion() {
    let mut fixture = super::Fixture::<ChronikTopic>::start().await;
    set_version(&fixture, 4);
    let mirror = resource::<ChronikMirror>("old");
    fixture.server.put("chronikmirrors", mirror);
    fixture.apply(TOPIC, json!({})).await;
    assert_eq!(fixture.ready(TOPIC), "False AwaitingMirror");

    let running = json!({ "status": { "phase": "Running" } });
    fixture.change("chronikmirrors", "old", running);
    for (state, ready) in [
        (TopicState::Mirroring, "False AwaitingPromotion"),
        (TopicState::Stopped, "True Applied"),
    ] {
        assert_eq!(fixture.brokers.metadata().topics.len(), 0);
        fixture.brokers.metadata().mirroring.mirror = Some(Mirror {
            topics: vec![MirrorTopic {
                name: TOPIC.to_owned(),
                state: state.into(),
                ..MirrorTopic::default()
            }],
            ..Mirror::default()
        });
        fixture.check().await;
        assert_eq!(fixture.ready(TOPIC), ready);
    }
    assert_eq!(fixture.warnings(TOPIC), [""; 0]);
}

#[tokio::test]
async fn mirror_rule_21_a_refused_promotion_is_repeated_only_after_a_pause_and_without_obstacles() {
    let mut fixture = start().await;
    fixture.brokers.metadata().mirroring.obstacles = vec!["orders-0 is written to".to_owned()];
    let promote = json!({ "promote": { "topics": [TOPIC] } });
    fixture.apply("old", promote).await;
    fixture.check().await;
    assert_eq!(fixture.ready("old"), "False Promoting");
    assert_eq!(take_calls(&fixture), ["promote"]);

    change_mirror(&fixture, |it| end_promotion(it, PromotionState::Refused));
    fixture.check().await;
    backdate(&fixture, "/attempts/at");
    fixture.check().await;
    assert_eq!(take_calls(&fixture), [""; 0]);
    assert_eq!(fixture.ready("old"), "False PromotionRefused");
    assert!(fixture.warnings("old")[0].contains("orders-0 is written to"));

    fixture.brokers.metadata().mirroring.obstacles.clear();
    fixture.check().await;
    assert_eq!(take_calls(&fixture), ["promote"]);
    change_mirror(&fixture, |it| end_promotion(it, PromotionState::Refused));
    fixture.check().await;
    assert_eq!(take_calls(&fixture), [""; 0]);

    let again = json!({ "promote": { "attempt": 2 } });
    fixture.apply("old", again).await;
    change_mirror(&fixture, |mirror| {
        end_promotion(mirror, PromotionState::Promoted);
        mirror.topics[0].set_state(TopicState::Stopped);
    });
    fixture.check().await;
    assert_eq!(fixture.ready("old"), "True Mirroring");
    fixture.apply("old", json!({ "promote": null })).await;
    assert_eq!(take_calls(&fixture), ["promote"]);
    assert_eq!(fixture.status("old")["topics"][0]["state"], "Promoted");
    let events = fixture.server.list("events");
    assert!(events.iter().any(|it| it["reason"] == "Promoted"));
}

#[tokio::test]
async fn mirror_rule_21_a_promotion_that_is_refused_for_a_log_start_can_accept_the_loss() {
    let mut fixture = start().await;
    let lack = "topic orders: it lacks offsets that the source still has";
    fixture.brokers.metadata().mirroring.obstacles = vec![lack.to_owned()];
    let promote = json!({ "promote": { "all": true } });
    fixture.apply("old", promote).await;
    change_mirror(&fixture, |it| end_promotion(it, PromotionState::Refused));
    fixture.check().await;
    assert_eq!(take_calls(&fixture), ["promote"]);
    assert_eq!(fixture.ready("old"), "False PromotionRefused");
    assert!(fixture.warnings("old")[0].contains(lack));

    let accept = json!({ "promote": { "acceptLoss": true } });
    fixture.apply("old", accept).await;
    assert_eq!(take_calls(&fixture), ["promote with a loss"]);
}

#[tokio::test]
async fn mirror_rule_24_an_adoption_that_deletes_records_waits_until_the_loss_is_accepted() {
    let mut fixture = start().await;
    fixture.brokers.metadata().mirroring.has_last_copy = true;
    let adopt = json!({ "adopt": { "all": true } });
    fixture.apply("old", adopt).await;
    assert_eq!(fixture.ready("old"), "False Refused");
    assert_eq!(take_calls(&fixture), [""; 0]);

    let accept = json!({ "adopt": { "acceptLoss": true } });
    fixture.apply("old", accept).await;
    assert_eq!(take_calls(&fixture), ["adopt"]);
    assert_eq!(fixture.ready("old"), "True Mirroring");
}

#[tokio::test]
async fn mirror_rule_22_a_failover_needs_no_source_and_only_a_new_resource_begins_again() {
    let mut fixture = start().await;
    fixture.server.delete("secrets", "login");
    let failover = json!({ "failover": { "all": true } });
    fixture.apply("old", failover).await;
    assert_eq!(fixture.ready("old"), "True Ended");
    assert!(fixture.warnings("old")[0].contains("At least 7 records"));

    fixture.server.put("secrets", password_secret("first"));
    fixture.apply("old", json!({ "failover": null })).await;
    fixture.check().await;
    assert_eq!(take_calls(&fixture), ["failover"]);

    fixture.delete("old");
    put_mirror(&fixture);
    let adopt = json!({ "adopt": { "all": true } });
    fixture.apply("old", adopt).await;
    fixture.check().await;
    assert_eq!(take_calls(&fixture), ["create", "adopt"]);
    assert_eq!(fixture.ready("old"), "True Mirroring");
}

#[tokio::test]
async fn other_patterns_resume_the_topics_that_they_include() {
    let mut fixture = start().await;
    let topics = json!({ "topics": { "exclude": ["tmp"] } });
    fixture.apply("old", topics).await;
    fixture.check().await;
    assert_eq!(take_calls(&fixture), ["alter", "resume"]);
}

#[tokio::test]
async fn no_mirror_is_created_only_to_be_failed_over() {
    let mut fixture = prepare().await;
    let failover = json!({ "failover": { "topics": [TOPIC] } });
    fixture.apply("old", failover).await;
    assert_eq!(fixture.ready("old"), "False NothingToFailOver");
    assert_eq!(take_calls(&fixture), [""; 0]);
}

#[tokio::test]
async fn a_deleted_resource_takes_its_mirror_and_its_file_along_and_leaves_the_secret() {
    let mut fixture = start().await;
    fixture.delete("old");
    fixture.check().await;
    assert_eq!(take_calls(&fixture), ["delete"]);
    assert_eq!(file(&fixture), None);
    assert!(fixture.server.get("secrets", SECRET).is_some());
    assert!(fixture.warnings("events")[0].contains("stay read-only: orders"));
}
