//! Tests of checks, and of the uploads that replace what they find lost (rules 25 and 26).

use std::time::Duration;

use chronik_base::record::TransactionResult;
use chronik_core::metadata::MetadataPlane as _;
use chronik_core::stream::Partition;

use super::*;
use crate::backup::BackupOptions;
use crate::keys;
use crate::store::Operation;
use crate::store::sim::Faults;
use crate::test_cluster::{QUICK, TestCluster};
use crate::test_leader::{
    LeaderSetup, append, append_in_transaction, end_transaction, local, pass, records,
};

#[derive(Debug, Clone, Copy)]
enum Harm {
    Delete,
    Flip,
    Cut,
}

fn harm(cluster: &TestCluster, key: &str, harm: Harm) {
    let bucket = &cluster.leader.bucket;
    match harm {
        Harm::Delete => assert!(bucket.remove(key)),
        Harm::Flip => cluster.damage(key, 30),
        Harm::Cut => bucket.insert(key, bucket.object(key).unwrap().slice(..20)),
    }
}

/// Segments of 10 batches, of which local retention keeps about `local_batches`.
fn tiered(local_batches: u64) -> LeaderSetup {
    let mut setup = LeaderSetup::tiered();
    (setup.log.segment_bytes, setup.log.segment_ms) = (10_000, i64::MAX);
    setup.log.tiering.local_retention_bytes = Some(local_batches * 1000);
    setup.log.tiering.local_retention_ms = None;
    setup
}

/// A partition with seven objects in as many backups. Pages list the first four.
async fn start(setup: LeaderSetup, options: BackupOptions) -> (TestCluster, Arc<Partition>) {
    let cluster = TestCluster::start(setup, options).await;
    let partition = cluster.leader.node.partition("orders");
    cluster.next_check().await;
    for _ in 0..7 {
        append(&partition, records(1000), 10).await;
        cluster.back_up().await;
    }
    (cluster, partition)
}

async fn object_keys(cluster: &TestCluster, partition: &Partition) -> Vec<String> {
    let objects = cluster.leader.manifest(partition).await.objects;
    let key = |it: &ObjectEntry| keys::log_object(partition.id(), it.id);
    objects.iter().map(key).collect()
}

fn lost_keys(check: &BackupCheck) -> Vec<String> {
    let key = |it: &LostObject| keys::log_object(it.partition, it.object);
    check.lost.iter().map(key).collect()
}

#[tokio::test(start_paused = true)]
async fn rule_26_each_lost_object_is_found_by_the_next_check_and_the_next_backup_is_whole() {
    for kind in [Harm::Delete, Harm::Flip, Harm::Cut] {
        // Seven objects with records, the last with the manifest, and two pages.
        for number in 0..9 {
            let (cluster, partition) = start(LeaderSetup::default(), QUICK).await;
            let all = cluster.leader.bucket.keys(keys::LOGS);
            assert_eq!(all.len(), 9);
            harm(&cluster, &all[number], kind);
            let check = cluster.next_check().await;
            assert_eq!(lost_keys(&check), all[number..=number], "{kind:?}");
            assert!(!check.is_whole() && check.damaged.contains(&check.backup));

            let backup = cluster.back_up().await;
            assert_eq!(
                cluster.problems(&backup).await,
                [""; 0],
                "{kind:?} {number}"
            );
            let uploaded = cluster.leader.uploaded(&partition).await;
            assert_eq!(uploaded, local(&partition).0);
            let check = cluster.next_check().await;
            assert!(check.is_whole() && check.lost.is_empty(), "{check:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn rule_26_only_the_lost_object_is_uploaded_again_with_its_transactions() {
    let cluster = TestCluster::start(LeaderSetup::default(), QUICK).await;
    let (leader, partition) = (&cluster.leader, &cluster.leader.node.partition("orders"));
    cluster.next_check().await;
    for _ in 0..30 {
        append_in_transaction(partition, 7).await;
    }
    end_transaction(partition, 7, TransactionResult::Abort).await;
    cluster.back_up().await;
    let index = async || {
        let (store, objects) = (
            leader.bucket.store(),
            leader.manifest(partition).await.objects,
        );
        crate::manifest::load_index(&store, partition.id(), &objects[1]).await
    };
    let (before, index_before) = (object_keys(&cluster, partition).await, index().await);
    harm(&cluster, &before[1], Harm::Delete);
    assert!(!cluster.next_check().await.is_whole());
    cluster.back_up().await;
    let after = object_keys(&cluster, partition).await;
    let is_same: Vec<_> = before.iter().zip(&after).map(|it| it.0 == it.1).collect();
    assert_eq!(is_same, [true, false, true, true]);
    assert_eq!(index().await, index_before);
}

#[tokio::test(start_paused = true)]
async fn rule_26_a_tiered_log_keeps_its_segments_until_it_has_replaced_a_lost_object() {
    let (cluster, partition) = start(tiered(10), QUICK).await;
    let whole = local(&partition).0;
    harm(
        &cluster,
        &object_keys(&cluster, &partition).await[2],
        Harm::Delete,
    );
    let ownership = &cluster.leader.ownership;
    let owner = ownership.send_replace(Err(crate::ownership::NotOwner::Unchecked));
    assert_eq!(cluster.next_check().await.lost.len(), 1);
    pass(Duration::from_secs(2)).await;
    assert_eq!(cluster.offload(&partition), 0);

    ownership.send_replace(owner).unwrap_err();
    pass(QUICK.deletion_interval).await;
    assert!(cluster.next_check().await.is_whole());
    assert_eq!(cluster.offload(&partition), 120);
    assert_eq!(cluster.leader.uploaded(&partition).await, whole);
}

#[tokio::test(start_paused = true)]
async fn rule_26_a_tiered_log_whose_manifest_is_lost_continues_that_of_an_earlier_backup() {
    let (cluster, partition) = start(tiered(20), QUICK).await;
    let mut whole = local(&partition).0;
    assert_eq!(cluster.offload(&partition), 100);
    harm(
        &cluster,
        &object_keys(&cluster, &partition).await[6],
        Harm::Delete,
    );
    append(&partition, records(1000), 1).await;
    whole.extend(&local(&partition).0[20_000..]);
    let check = cluster.next_check().await;
    assert_eq!(check.lost[0].start.get(), 120);
    pass(Duration::from_mins(1)).await;
    let backup = cluster.back_up().await;
    assert_eq!(cluster.problems(&backup).await, [""; 0]);
    assert_eq!(cluster.leader.uploaded(&partition).await, whole);
}

#[tokio::test(start_paused = true)]
async fn rule_25_a_loss_that_no_disk_can_repair_stays_reported_and_the_last_good_backup_stays() {
    let (cluster, partition) = start(tiered(10), QUICK).await;
    assert_eq!(cluster.offload(&partition), 120);
    let key = &object_keys(&cluster, &partition).await[5];
    let object = cluster.leader.bucket.object(key).unwrap();
    harm(&cluster, key, Harm::Flip);
    pass(QUICK.retention * 3).await;
    let check = cluster.next_check().await;
    assert_eq!(lost_keys(&check), std::slice::from_ref(key));
    let store = cluster.leader.bucket.store();
    let verified = check.verified.expect("earlier backups lack the object").id;
    assert!(backup::kept(&store).await.unwrap().contains(&verified));
    let good = backup::read(&store, verified).await.unwrap();
    assert_eq!(cluster.problems(&good).await, [""; 0]);
    assert_eq!(good.header.bytes, 50_000);

    cluster.leader.bucket.insert(key, object);
    assert!(cluster.next_check().await.is_whole());
    pass(QUICK.interval * 2).await;
    assert!(!backup::kept(&store).await.unwrap().contains(&verified));
}

#[tokio::test(start_paused = true)]
async fn rule_25_a_flipped_bit_in_an_old_object_is_found_within_24_checks() {
    let (cluster, partition) = start(tiered(10), QUICK).await;
    assert!(cluster.next_check().await.is_whole());
    cluster.offload(&partition);
    let old = &object_keys(&cluster, &partition).await[..6];
    for key in old {
        harm(&cluster, key, Harm::Flip);
    }
    pass((QUICK.deletion_interval + QUICK.interval) * 24).await;
    assert_eq!(lost_keys(&cluster.next_check().await), old);
}

#[tokio::test(start_paused = true)]
async fn rule_25_without_downloads_a_check_reads_only_the_lists_and_still_finds_a_missing_object() {
    let options = BackupOptions {
        check_bytes: 0,
        ..QUICK
    };
    let (cluster, partition) = start(LeaderSetup::default(), options).await;
    let store = &cluster.backups.context().store;
    let before = store.stats(Operation::Get).bytes;
    assert!(cluster.next_check().await.is_whole());
    let bytes = store.stats(Operation::Get).bytes - before;
    assert!(bytes < 20_000, "{bytes} of 70,000");
    let key = &object_keys(&cluster, &partition).await[0];
    harm(&cluster, key, Harm::Delete);
    assert_eq!(
        lost_keys(&cluster.next_check().await),
        std::slice::from_ref(key)
    );
}

#[tokio::test(start_paused = true)]
async fn rule_25_earlier_backups_that_are_missing_or_damaged_are_named_until_they_expire() {
    let options = BackupOptions {
        retention: Duration::from_mins(20),
        ..QUICK
    };
    let (cluster, _) = start(LeaderSetup::default(), options).await;
    let kept = backup::kept(&cluster.leader.bucket.store()).await.unwrap();
    harm(&cluster, &keys::backup(kept[1]), Harm::Flip);
    harm(&cluster, &keys::backup(kept[4]), Harm::Delete);
    pass(Duration::from_mins(5)).await;
    let check = cluster.next_check().await;
    assert!(check.is_whole());
    assert_eq!(check.damaged, [kept[1], kept[4]]);
    pass(Duration::from_mins(20)).await;
    assert_eq!(cluster.next_check().await.damaged, []);
}

#[tokio::test(start_paused = true)]
async fn rule_25_an_outage_is_no_loss() {
    let (cluster, _) = start(LeaderSetup::default(), QUICK).await;
    let check = cluster.next_check().await;
    pass(QUICK.interval * 2).await;
    cluster.leader.bucket.set_faults(Faults {
        error_rate: 1.0,
        ..Faults::default()
    });
    pass(QUICK.retention * 3).await;
    assert!(cluster.checks.last_error().is_some() && cluster.checks.failures() > 0);
    assert_eq!(
        cluster.leader.node.plane.image().backup_check(),
        Some(&check)
    );
    cluster.leader.bucket.set_faults(Faults::default());
    assert!(cluster.next_check().await.is_whole());
    assert_eq!(cluster.checks.last_error(), None);
}
