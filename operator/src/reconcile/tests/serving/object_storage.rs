//! Turning an object store on and off, and what the status says about backups and restores.

use serde_json::{Value, json};

use super::Fixture;
use super::brokers::FakeCluster;
use crate::admin::proto::{self, BackupHealth};
use crate::names;
use crate::reconcile::tests::change_spec;
use crate::reconcile::tests::reconciler::condition;

const URL: &str = "file:///store";
/// 2026-01-01, and a fraction of a second.
const NEW_YEAR_MS: i64 = 1_767_225_600_123;

fn store(url: &str) -> Value {
    json!({ "objectStorage": { "url": url } })
}

fn storage(brokers: &mut FakeCluster) -> &mut proto::ObjectStorage {
    (brokers.object_storage).get_or_insert_with(|| proto::ObjectStorage {
        url: URL.to_owned(),
        health: BackupHealth::NoBackup.into(),
        backup_enabled: true,
        ..proto::ObjectStorage::default()
    })
}

fn back_up(brokers: &mut FakeCluster) {
    let storage = storage(brokers);
    let former = storage.last_complete_backup.as_ref();
    storage.last_complete_backup = Some(proto::Backup {
        time_ms: former.map_or(NEW_YEAR_MS, |it| it.time_ms + 300_000),
        ..proto::Backup::default()
    });
    storage.set_health(BackupHealth::Healthy);
}

fn pods_with_store(fixture: &Fixture) -> usize {
    let pods = fixture.server.list("pods").into_iter();
    pods.filter(|it| it.to_string().contains("CHRONIK_REMOTE_URL"))
        .count()
}

#[tokio::test]
async fn a_running_cluster_gets_its_store_by_a_roll_and_then_causes_one_write_for_each_backup() {
    let fixture = Fixture::start(json!({})).await;
    assert!(!fixture.status().to_string().contains("ackup"));
    fixture.change(store(URL)).await;
    assert_eq!(fixture.condition("BackupHealthy"), "Unknown PodsOutdated");
    assert_eq!(
        fixture.status()["operation"]["cause"],
        "spec.objectStorage changed"
    );
    fixture.roll().await;
    assert_eq!(pods_with_store(&fixture), 3);
    storage(&mut fixture.brokers());
    fixture.operator.settle().await;
    assert_eq!(fixture.condition("BackupHealthy"), "Unknown NoBackup");
    assert_eq!(fixture.condition("Ready"), "True Serving");

    back_up(&mut fixture.brokers());
    fixture.operator.settle().await;
    assert_eq!(fixture.condition("BackupHealthy"), "True BackedUp");
    assert_eq!(fixture.status()["lastBackupTime"], "2026-01-01T00:00:00Z");
    storage(&mut fixture.brokers()).pending_bytes = 4711;
    fixture.assert_no_writes().await;

    let writes = fixture.server.writes().len();
    back_up(&mut fixture.brokers());
    fixture.operator.settle().await;
    assert_eq!(fixture.status()["lastBackupTime"], "2026-01-01T00:05:00Z");
    assert_eq!(fixture.server.writes().len(), writes + 1);

    fixture
        .change(json!({ "backup": { "interval": "1m" } }))
        .await;
    assert_eq!(
        fixture.status()["operation"]["cause"],
        "spec.backup changed"
    );
}

#[tokio::test]
async fn failing_backups_are_reported_once_and_the_cluster_stays_ready() {
    let fixture = Fixture::form(store(URL), back_up).await;
    let before = fixture.events().len();
    for (health, reason) in [
        (BackupHealth::Failing, "BackupFailing"),
        (BackupHealth::Incomplete, "BackupIncomplete"),
        (BackupHealth::Late, "BackupLate"),
        (BackupHealth::NotOwner, "NotOwner"),
    ] {
        storage(&mut fixture.brokers()).set_health(health);
        storage(&mut fixture.brokers()).message = format!("cause of {reason}");
        fixture.operator.settle().await;
        assert_eq!(
            fixture.condition("BackupHealthy"),
            format!("False {reason}")
        );
        let message = condition(&fixture.server, "BackupHealthy")["message"].to_string();
        assert!(
            message.contains(&format!("cause of {reason}.")),
            "{message}"
        );
        assert_eq!(fixture.condition("Ready"), "True Serving");
        assert_eq!(fixture.status()["lastBackupTime"], "2026-01-01T00:00:00Z");
        storage(&mut fixture.brokers()).message = "another object".to_owned();
        fixture.assert_no_writes().await;
    }
    back_up(&mut fixture.brokers());
    fixture.operator.settle().await;
    assert_eq!(fixture.condition("BackupHealthy"), "True BackedUp");
    let events = fixture.events();
    assert!(
        events[before + 3].contains("cause of NotOwner"),
        "{events:?}"
    );
}

#[tokio::test]
async fn the_store_waits_for_the_cluster_version_and_an_old_image_is_reported() {
    let fixture = Fixture::form(json!({}), |it| it.cluster_version = 3).await;
    fixture.change(store(URL)).await;
    assert_eq!(fixture.condition("Stalled"), "True ClusterVersionTooLow");
    assert_eq!(
        fixture.condition("BackupHealthy"),
        "False ClusterVersionTooLow"
    );
    assert_eq!(fixture.brokers().changes, [""; 0], "no node was stopped");

    fixture.change(json!({ "image": "chronik:2" })).await;
    assert_eq!(fixture.condition("Stalled"), "False Nothing");
    fixture.roll().await;
    assert_eq!(pods_with_store(&fixture), 0);
    fixture.brokers().cluster_version = 4;
    fixture.operator.settle().await;
    fixture.roll().await;
    assert_eq!(pods_with_store(&fixture), 3);
}

#[tokio::test]
async fn tiered_topics_keep_their_store() {
    let mut fixture = Fixture::form(store(URL), |it| storage(it).tiered_topics = 2).await;
    let sets = fixture.server.list("statefulsets");
    for change in [store("file:///other"), json!({ "objectStorage": null })] {
        fixture.change(change).await;
        assert_eq!(fixture.condition("Stalled"), "True StoreInUse");
        let message = condition(&fixture.server, "Stalled")["message"].to_string();
        assert!(
            message.contains("2 tiered topics are only in file:///store"),
            "{message}"
        );
    }
    let mut pod = fixture
        .server
        .get("pods", "events-main-0")
        .expect("the pod");
    pod["status"]["podIP"] = Value::Null;
    fixture.server.put("pods", pod);
    fixture.restart_operator();
    fixture.operator.settle().await;
    assert_eq!(
        fixture.condition("Stalled"),
        "True StoreInUse",
        "also without a leader"
    );
    assert_eq!(fixture.server.list("statefulsets"), sets);
    assert_eq!(fixture.brokers().changes, [""; 0]);

    fixture.start_pods(&[0]);
    storage(&mut fixture.brokers()).tiered_topics = 0;
    fixture.roll().await;
    assert_eq!(pods_with_store(&fixture), 0);
    assert!(!fixture.status().to_string().contains("ackup"));
}

#[tokio::test]
async fn tiered_topics_follow_a_copy_of_their_store() {
    let fixture = Fixture::form(store(URL), |it| storage(it).tiered_topics = 1).await;
    let mut cluster = (fixture.server.get("chronikclusters", "events")).expect("it exists");
    cluster["metadata"]["annotations"] = json!({ names::STORE_COPIED_TO: "file:///copy/" });
    fixture.server.put("chronikclusters", cluster);
    fixture.change(store("file:///other")).await;
    assert_eq!(fixture.condition("Stalled"), "True StoreInUse");
    change_spec(&fixture.server, &store("file:///copy"));
    assert_eq!(fixture.roll().await, ["0/3", "1/3", "2/3", "3/3"]);
}

fn restoring() -> Value {
    json!({ "objectStorage": { "url": URL }, "restore": { "backup": "latest" } })
}

#[tokio::test]
async fn a_restored_cluster_is_ready_when_its_partitions_are_loaded() {
    let fixture = Fixture::form(restoring(), |it| {
        storage(it).restored_from = Some("1-42".to_owned());
        storage(it).recovering_partitions = 7;
    })
    .await;
    assert_eq!(fixture.condition("Ready"), "False Restore");
    assert_eq!(fixture.condition("Stalled"), "False Nothing");
    let status = fixture.status();
    assert_eq!(
        status["operation"]["step"],
        "Loading 7 partitions from the object store"
    );
    assert_eq!(status["restoredFrom"], "1-42");

    storage(&mut fixture.brokers()).recovering_partitions = 0;
    fixture.operator.settle().await;
    assert_eq!(fixture.condition("Ready"), "True Serving");
    assert_eq!(
        fixture.events(),
        [
            "Form: the cluster is restored from the backup latest.",
            "The cluster has the metadata of the backup 1-42.",
            "Form is followed by Restore.",
            "Restore: the object store has records that leaders lack.",
            "Restore done.",
        ]
    );
    assert_eq!(fixture.brokers().changes, [""; 0], "no node was stopped");
}

#[tokio::test]
async fn a_restore_over_volumes_with_data_is_reported_as_ignored() {
    let fixture = Fixture::form(restoring(), back_up).await;
    let events = fixture.server.list("events");
    let ignored = events.iter().filter(|it| it["reason"] == "RestoreIgnored");
    assert_eq!(
        ignored.map(|it| &it["type"]).collect::<Vec<_>>(),
        ["Warning"]
    );
}
