//! Tests of a URL that leads to another place for a while (rule 28).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_core::metadata::{MetadataPlane as _, Timeline};
use futures::future::try_join_all;
use uuid::Uuid;

use super::TimelineObject;
use crate::backup::BackupOptions;
use crate::backup::testing::{OPTIONS, TestController};
use crate::keys;
use crate::store::sim::{Faults, SimStore};
use crate::store::{ErrorKind, Operation, StoreError};
use crate::test_cluster::{QUICK, TestCluster};
use crate::test_leader::{LeaderSetup, append, pass, records};

/// No regular check of the ownership falls into a test.
const RARE: BackupOptions = BackupOptions {
    interval: Duration::from_hours(1),
    deletion_interval: Duration::from_hours(1),
    retention: Duration::from_hours(24),
    ..QUICK
};

/// An empty place, another cluster's store, and a copy of this store that stays as it is now.
fn other_places(own: &SimStore) -> [SimStore; 3] {
    let foreign = SimStore::new(2);
    let object = TimelineObject {
        timeline: Timeline::FIRST,
        id: Uuid::from_u128(7),
        claim: Uuid::from_u128(7),
        cluster_id: "other".to_owned(),
        restored_from: None,
    };
    foreign.insert(&keys::timeline(Timeline::FIRST), object.encode().into());
    [SimStore::new(3), foreign, own.snapshot()]
}

fn kind<T>(result: Result<T, StoreError>) -> Option<ErrorKind> {
    result.err().map(|error| error.kind)
}

#[tokio::test(start_paused = true)]
async fn rule_28_nothing_counts_as_uploaded_while_the_url_leads_elsewhere() {
    let setups = [
        LeaderSetup::default,
        LeaderSetup::packed,
        LeaderSetup::tiered,
    ];
    for (setup, place) in setups
        .iter()
        .flat_map(|it| [0, 1, 2].map(|place| (it, place)))
    {
        let cluster = TestCluster::start(setup(), RARE).await;
        let (leader, bucket) = (&cluster.leader, &cluster.leader.bucket);
        // One has a manifest, which seems to be lost. The other reads nothing before its first put.
        let partitions = ["old", "new"].map(|topic| leader.node.partition(topic));
        cluster.back_up().await;
        let elsewhere = &other_places(bucket)[place];
        append(&partitions[0], records(1000), 1).await;
        cluster.back_up().await;
        pass(Duration::from_secs(5)).await;
        let uploaded = || partitions.each_ref().map(|it| leader.record(it));
        let (before, keys_elsewhere) = (uploaded(), elsewhere.keys(""));

        bucket.swap_objects(elsewhere);
        for partition in &partitions {
            append(partition, records(1000), 1).await;
        }
        for partition in &partitions {
            assert!(leader.back_up(partition).await.is_some(), "place {place}");
        }
        assert_eq!(uploaded(), before);
        let ownership = &cluster.backups.context().ownership;
        assert!(ownership.state().is_err_and(|it| it.is_stopped()));
        bucket.swap_objects(elsewhere);

        assert_eq!(elsewhere.keys(""), keys_elsewhere);
        pass(Duration::from_secs(16)).await;
        assert_eq!(ownership.state(), Ok(Timeline::FIRST));
        cluster.assert_backs_up(&partitions).await;
    }
}

#[tokio::test(start_paused = true)]
async fn rule_28_a_tiered_topic_keeps_the_segments_that_went_elsewhere() {
    let mut setup = LeaderSetup::tiered();
    (setup.log.segment_bytes, setup.log.segment_ms) = (10_000, i64::MAX);
    setup.log.tiering.local_retention_bytes = Some(1);
    let cluster = TestCluster::start(setup, RARE).await;
    let (partition, empty) = (cluster.leader.node.partition("t"), SimStore::new(2));
    cluster.back_up().await;
    cluster.leader.bucket.swap_objects(&empty);
    append(&partition, records(1000), 30).await;
    pass(Duration::from_secs(13)).await;
    assert_eq!(cluster.offload(&partition), 0);
    cluster.leader.bucket.swap_objects(&empty);
    cluster.assert_backs_up(&[Arc::clone(&partition)]).await;
    assert!(cluster.offload(&partition) > 0);
}

#[tokio::test(start_paused = true)]
async fn rule_28_another_place_is_no_proof_that_objects_are_missing_and_loses_none() {
    for place in 0..3 {
        let controller = TestController::start(OPTIONS).await;
        let (sim, store) = (&controller.sim, &controller.backups.context().store);
        let elsewhere = &other_places(sim)[place];
        let last = keys::backup(controller.back_up().await.backup.header.id);
        let namesake = ["backups/namesake".to_owned()];
        elsewhere.insert(&namesake[0], Bytes::new());
        assert_eq!(
            kind(store.get("logs/a", 1).await),
            Some(ErrorKind::NotFound)
        );

        sim.swap_objects(elsewhere);
        let wrong = Some(ErrorKind::WrongStore);
        assert_eq!(kind(store.list_page(keys::BACKUPS, None).await), wrong);
        assert_eq!(kind(store.get_range(&last, 0..1).await), wrong);
        assert_eq!(kind(store.delete(&namesake).await), wrong);
        assert!(sim.object(&namesake[0]).is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn rule_28_a_put_fails_if_the_store_was_away_only_during_it() {
    let controller = TestController::start(OPTIONS).await;
    let (sim, store) = (&controller.sim, &controller.backups.context().store);
    store.list_page(keys::LOGS, None).await.unwrap();
    let delay = Duration::from_secs(4);
    sim.set_faults(Faults {
        min_delay: delay,
        max_delay: delay,
        ..Faults::default()
    });
    let empty = SimStore::new(2);
    let away = async {
        for wait in [delay / 4, delay / 2] {
            pass(wait).await;
            sim.swap_objects(&empty);
        }
    };
    let (put, ()) = tokio::join!(store.put("logs/a", vec!["a".into()]), away);
    assert_eq!(empty.keys(""), ["logs/a"]);
    assert_eq!(kind(put), Some(ErrorKind::WrongStore));
}

#[tokio::test(start_paused = true)]
async fn rule_28_a_backup_that_went_elsewhere_is_not_recorded() {
    let controller = TestController::start(OPTIONS).await;
    let (sim, plane) = (&controller.sim, &controller.leaders.plane);
    let (before, puts) = (plane.image(), sim.requests(Operation::Put));
    let delay = Duration::from_millis(10);
    sim.set_faults(Faults {
        min_delay: delay,
        max_delay: delay,
        ..Faults::default()
    });
    let empty = SimStore::new(2);
    let away = async {
        while sim.requests(Operation::Put) == puts {
            pass(Duration::from_millis(1)).await;
        }
        sim.swap_objects(&empty);
    };
    let (taken, ()) = tokio::join!(controller.backups.now(None), away);
    assert_eq!(sim.keys(keys::BACKUPS).len(), 1);
    assert!(taken.is_err());
    assert_eq!(plane.image().last_backup(), before.last_backup());
}

#[tokio::test(start_paused = true)]
async fn rule_28_requests_at_the_same_time_share_one_verification() {
    let controller = TestController::start(OPTIONS).await;
    let (sim, store) = (&controller.sim, &controller.backups.context().store);
    store.list_page(keys::LOGS, None).await.unwrap();
    let before = Operation::ALL.map(|it| sim.requests(it));
    let keys: Vec<_> = (0..64).map(|number| format!("logs/{number}")).collect();
    let puts = keys.iter().map(|key| store.put(key, vec!["a".into()]));
    try_join_all(puts).await.unwrap();
    let requests = Operation::ALL.map(|it| sim.requests(it) - before[it as usize]);
    assert_eq!(requests, [64, 1, 0, 0]);
}
