use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::io::rng::Rng;
use chronik_core::metadata::testing::{Cluster, InMemoryMetadata, LeaderlessMetadata};
use chronik_core::metadata::{
    BackupId, BackupRecord, ClusterVersion, Command, ConfigResource, MetadataPlane, State,
    Timeline, TimelineCommand,
};
use uuid::Uuid;

use super::{NotOwner, Ownership, OwnershipOptions, OwnershipState, ResetError, TimelineObject};
use crate::keys;
use crate::store::sim::{Faults, SimStore};

const INTERVAL: Duration = Duration::from_mins(5);
const FIRST: OwnershipState = Ok(Timeline::FIRST);

/// One node's view. Different seeds give different tokens.
fn node(store: &SimStore, metadata: Arc<dyn MetadataPlane>, seed: u64) -> Arc<Ownership> {
    let options = OwnershipOptions::new(INTERVAL);
    Ownership::new(store.store(), metadata, Rng::seeded(seed), options)
}

async fn owner() -> (SimStore, Arc<InMemoryMetadata>, Arc<Ownership>) {
    let mut cluster = Cluster::of(1);
    cluster.create("t", 1, &[&[0]], 1);
    let (store, metadata) = (SimStore::new(1), InMemoryMetadata::with_state(cluster.0));
    let ownership = node(&store, metadata.clone(), 1);
    assert_eq!(ownership.check().await, FIRST);
    (store, metadata, ownership)
}

/// Puts an object as the backup of the present image, and records it.
async fn back_up(store: &SimStore, metadata: &InMemoryMetadata) -> String {
    let (timeline, index) = (Timeline::FIRST, metadata.image().index());
    let id = BackupId { timeline, index };
    store.insert(&keys::backup(id), Bytes::new());
    let record = BackupRecord {
        id,
        time_ms: 0,
        partitions_behind: 0,
    };
    metadata
        .propose(Command::RecordBackup(record))
        .await
        .expect("in memory");
    keys::backup(id)
}

fn label(state: OwnershipState) -> &'static str {
    state.map_or_else(|reason| reason.label(), |_| "owner")
}

/// Runs the node until its state is of this kind.
async fn run_until(ownership: &Ownership, wanted: &str) {
    let mut states = ownership.subscribe();
    tokio::select! {
        biased;
        _ = states.wait_for(|state| label(state.clone()) == wanted) => {}
        () = ownership.run() => unreachable!("it never returns"),
        () = tokio::time::sleep(20 * INTERVAL) => panic!("{:?} is not {wanted}", ownership.state()),
    }
}

fn of_a_restore() -> TimelineObject {
    let timeline = Timeline::FIRST;
    TimelineObject {
        timeline: timeline.next(),
        id: Uuid::from_u128(1),
        claim: Uuid::from_u128(2),
        cluster_id: "restored".to_owned(),
        restored_from: Some(BackupId { timeline, index: 9 }),
    }
}

#[tokio::test(start_paused = true)]
async fn rule_21_of_two_clusters_with_one_id_that_race_for_a_prefix_exactly_one_gets_it() {
    for seed in 0..100 {
        let store = SimStore::new(seed);
        store.set_faults(Faults {
            max_delay: Duration::from_millis(200),
            error_rate: 0.1,
            lost_reply_rate: 0.3,
            late_rate: 0.3,
            max_lateness: Duration::from_secs(5),
            damage_rate: 0.1,
            ..Faults::default()
        });
        let clusters = [InMemoryMetadata::new(), InMemoryMetadata::new()];
        let rng = Rng::seeded(seed);
        let start = |index: usize| node(&store, clusters[index % 2].clone(), rng.u64());
        // Two nodes of each cluster crash at any point, and start again.
        for _ in 0..4 {
            let nodes = [0, 1, 2, 3].map(start);
            let running = futures::future::join_all(nodes.iter().map(|it| it.run()));
            let lifetime = Duration::from_millis(rng.below(1500));
            assert!(tokio::time::timeout(lifetime, running).await.is_err());
            let owners = clusters
                .iter()
                .filter_map(|it| it.image().writable_timeline());
            assert!(owners.count() <= 1, "seed {seed}");
        }
        store.set_faults(Faults::default());
        let mut labels = [label(start(0).check().await), label(start(1).check().await)];
        labels.sort_unstable();
        assert_eq!(labels, ["owner", "prefix_in_use"], "seed {seed}");
        store.settle();
        assert_eq!(store.changes().len(), 1, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_prefix_with_objects_but_without_a_timeline_is_not_claimed() {
    for key in ["logs/a", "backups/a"] {
        let store = SimStore::new(1);
        store.insert(key, Bytes::new());
        let state = node(&store, InMemoryMetadata::new(), 1).check().await;
        assert_eq!(label(state), "prefix_in_use");
        assert_eq!(store.keys(""), [key]);
    }
}

#[tokio::test(start_paused = true)]
async fn of_nodes_with_different_stores_only_one_becomes_the_owner() {
    let metadata = InMemoryMetadata::new();
    let begin = TimelineCommand::Begin {
        token: Uuid::from_u128(1),
        replaces: None,
    };
    metadata
        .propose(Command::Timeline(begin))
        .await
        .expect("in memory");
    let stores = [SimStore::new(1), SimStore::new(2)];
    // Its put succeeds, but its confirmation is not committed.
    let slow = node(
        &stores[0],
        Arc::new(LeaderlessMetadata(metadata.clone())),
        1,
    );
    assert_eq!(label(slow.check().await), "unreachable");
    assert_eq!(stores[0].keys("").len(), 1);
    assert_eq!(node(&stores[1], metadata, 2).check().await, FIRST);
    assert_eq!(label(slow.check().await), "prefix_in_use");
}

#[tokio::test(start_paused = true)]
async fn nothing_is_written_until_the_cluster_version_is_raised() {
    let (store, metadata) = (
        SimStore::new(1),
        InMemoryMetadata::at(ClusterVersion::SECURITY),
    );
    let ownership = node(&store, metadata.clone(), 1);
    let start = tokio::time::Instant::now();
    let raise = async {
        let mut states = ownership.subscribe();
        let waiting = states.wait_for(|it| *it == Err(NotOwner::ClusterVersionTooOld));
        waiting.await.expect("the node exists");
        assert_eq!(store.changes().len(), 0);
        let raised = metadata.propose(Command::SetClusterVersion(ClusterVersion::OPERATIONS));
        raised.await.expect("in memory");
    };
    tokio::join!(run_until(&ownership, "owner"), raise);
    assert!(
        start.elapsed() < INTERVAL,
        "the node does not wait for its next check"
    );
}

#[tokio::test(start_paused = true)]
async fn rule_21_a_restore_stops_the_source_also_while_the_store_is_down() {
    let (store, _, ownership) = owner().await;
    let object = of_a_restore();
    store.insert(&keys::timeline(object.timeline), object.encode().into());
    run_until(&ownership, "superseded").await;
    store.set_down(true);
    assert_eq!(label(ownership.check().await), "unreachable");
    let reason = ownership.state().expect_err("superseded").to_string();
    assert!(
        reason.contains("cluster restored was restored from"),
        "{reason}"
    );
}

#[tokio::test(start_paused = true)]
async fn rule_17_a_short_outage_changes_nothing_and_a_long_one_ends_when_the_store_is_back() {
    let (store, _, ownership) = owner().await;
    store.set_down(true);
    assert_eq!(label(ownership.check().await), "unreachable");
    assert_eq!(ownership.state(), FIRST);
    run_until(&ownership, "unreachable").await;
    store.set_down(false);
    run_until(&ownership, "owner").await;
}

#[tokio::test(start_paused = true)]
async fn a_store_that_has_lost_objects_is_not_trusted_until_they_are_back() {
    let (store, metadata, ownership) = owner().await;
    back_up(&store, &metadata).await;
    for key in [
        keys::timeline(Timeline::FIRST),
        back_up(&store, &metadata).await,
    ] {
        let bytes = store.object(&key).expect("written");
        store.remove(&key);
        let reason = ownership.check().await.expect_err("an object is gone");
        assert!(
            reason.is_stopped() && reason.to_string().contains(&key),
            "{reason}"
        );
        assert_eq!(store.object(&key), None, "the node does not claim it again");
        store.insert(&key, bytes);
        assert_eq!(ownership.check().await, FIRST);
    }
    store.insert(
        &keys::timeline(Timeline::FIRST),
        Bytes::from_static(b"damaged"),
    );
    assert_eq!(label(ownership.check().await), "damaged");
}

#[tokio::test(start_paused = true)]
async fn rule_21_a_cluster_on_an_old_copy_of_its_directories_stops_for_good() {
    let (store, metadata, _) = owner().await;
    let copy = InMemoryMetadata::with_state(State::new((*metadata.image()).clone()));
    for _ in 0..3 {
        back_up(&store, &metadata).await;
    }
    assert_eq!(
        node(&store, copy.clone(), 2).check().await,
        Err(NotOwner::Diverged)
    );
    for _ in 0..10 {
        copy.propose(Command::SetThrottle(None))
            .await
            .expect("in memory");
    }
    assert_eq!(node(&store, copy, 3).check().await, Err(NotOwner::Diverged));
}

#[tokio::test(start_paused = true)]
async fn a_reset_needs_an_empty_prefix_and_no_tiered_topic() {
    let (old, metadata, in_old) = owner().await;
    back_up(&old, &metadata).await;
    assert!(matches!(
        in_old.reset().await,
        Err(ResetError::NotEmpty { .. })
    ));

    let new = SimStore::new(2);
    let in_new = node(&new, metadata.clone(), 2);
    assert_eq!(label(in_new.check().await), "missing");
    let tiered = |value: &str| Command::SetConfigs {
        resource: ConfigResource::Topic("t".into()),
        changes: vec![("remote.storage.enable".to_owned(), Some(value.to_owned()))],
    };
    metadata.propose(tiered("true")).await.expect("in memory");
    assert_eq!(
        in_new.reset().await,
        Err(ResetError::Tiered("t".to_owned()))
    );
    assert_eq!(new.keys("").len(), 0);
    metadata.propose(tiered("false")).await.expect("in memory");
    assert_eq!(in_new.reset().await, Ok(Timeline::FIRST.next()));
    assert_eq!(label(in_old.check().await), "prefix_in_use");
}

#[test]
fn the_object_keeps_its_encoding_and_any_damage_is_noticed() {
    let bytes = of_a_restore().encode();
    insta::assert_snapshot!(bytes.escape_ascii().to_string());
    assert_eq!(TimelineObject::decode(&bytes), Ok(of_a_restore()));
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 1;
        assert!(TimelineObject::decode(&damaged).is_err(), "byte {at}");
        assert!(TimelineObject::decode(&bytes[..at]).is_err(), "{at} bytes");
    }
}

/// The metadata of the only survivor of a quorum recovery.
fn recovered(metadata: &InMemoryMetadata, id: u128) -> Arc<InMemoryMetadata> {
    let mut cluster = Cluster(State::new((*metadata.image()).clone()));
    let survivor = chronik_core::metadata::testing::node(0);
    cluster.done(Command::AdmitMember {
        node: survivor.id,
        directory: survivor.directory,
        address: String::new(),
        vote: true,
    });
    let (lost, id) = (std::collections::BTreeSet::new(), Uuid::from_u128(id));
    let recovery = cluster.0.recover_quorum(survivor.id, &lost, id);
    recovery.expect("the epochs are low");
    InMemoryMetadata::with_state(cluster.0)
}

#[tokio::test(start_paused = true)]
async fn rule_21_a_quorum_recovery_takes_the_prefix_from_the_lost_voters_once() {
    let (store, metadata, lost) = owner().await;
    back_up(&store, &metadata).await;
    // The second has the metadata from before the claim was recorded, as after a crash.
    let survivors = [recovered(&metadata, 7), recovered(&metadata, 7)];
    let recovered_twice = recovered(&survivors[0], 8);
    back_up(&store, &metadata).await;
    let second = Timeline::FIRST.next();
    for (seed, survivor) in (2..).zip(survivors) {
        assert_eq!(
            node(&store, survivor.clone(), seed).check().await,
            Ok(second)
        );
        assert!(survivor.image().last_backup().is_some());
    }
    assert_eq!(label(lost.check().await), "superseded");
    let third = node(&store, recovered_twice, 4).check().await;
    assert_eq!(third, Ok(second.next()));
}

#[tokio::test(start_paused = true)]
async fn rule_21_a_survivor_whose_backups_have_expired_uploads_anew() {
    let (store, metadata, _) = owner().await;
    let expired = back_up(&store, &metadata).await;
    let survivor = recovered(&metadata, 7);
    back_up(&store, &metadata).await;
    store.store().delete(&[expired]).await.expect("no faults");
    assert_eq!(
        label(node(&store, survivor.clone(), 2).check().await),
        "owner"
    );
    assert_eq!(survivor.image().last_backup(), None);
}

#[tokio::test(start_paused = true)]
async fn rule_21_a_quorum_recovery_leaves_the_prefix_to_a_cluster_that_was_restored_meanwhile() {
    let (store, metadata, _) = owner().await;
    let restore = of_a_restore();
    store.insert(&keys::timeline(restore.timeline), restore.encode().into());
    let survivor = node(&store, recovered(&metadata, 7), 2);
    assert_eq!(label(survivor.check().await), "superseded");
}
