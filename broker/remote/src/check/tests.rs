//! Tests of checks, and of the uploads that replace what they find lost (rules 25 and 26).

use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, Offset, PartitionIndex};
use chronik_base::io::rng::Rng;
use chronik_base::record::TransactionResult;
use chronik_config::RestoreMode;
use chronik_core::metadata::testing::{Cluster, ids};
use chronik_core::metadata::{
    MAX_REMOTE_COMMITS, MetadataPlane as _, NewTopic, RestoreCommand, Timeline,
};
use chronik_core::stream::Partition;
use uuid::Uuid;

use super::*;
use crate::backup::testing::{OPTIONS, TestController};
use crate::backup::{self, Backup, KeptBackup};
use crate::keys;
use crate::restore::{ReclaimRequest, RestoreRequest, first_image, reclaim};
use crate::store::sim::Faults;
use crate::store::{ErrorKind, Operation};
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
    assert_heals_with_the_same_index(7).await;
}

#[tokio::test(start_paused = true)]
async fn rule_26_a_healed_object_names_an_open_transaction_that_has_no_batch_in_it() {
    assert_heals_with_the_same_index(8).await;
}

/// The first batch is of this producer, and the others are of producer 7.
async fn assert_heals_with_the_same_index(first: i64) {
    let cluster = TestCluster::start(LeaderSetup::default(), QUICK).await;
    let (leader, partition) = (&cluster.leader, &cluster.leader.node.partition("orders"));
    cluster.next_check().await;
    append_in_transaction(partition, first).await;
    for _ in 1..30 {
        append_in_transaction(partition, 7).await;
    }
    for producer in 7..=first {
        end_transaction(partition, producer, TransactionResult::Abort).await;
    }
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
async fn rule_26_a_tiered_log_keeps_its_segments_while_a_check_cannot_name_all_partitions() {
    let (cluster, partition) = start(tiered(10), QUICK).await;
    let mut check = cluster.next_check().await;
    let object = cluster.leader.manifest(&partition).await.id;
    for (partitions, local_start) in [(MAX_REMOTE_COMMITS, 0), (MAX_REMOTE_COMMITS - 1, 120)] {
        let lost = (0..MAX_REMOTE_COMMITS).map(|number| LostObject {
            partition: TopicPartition {
                topic: Cluster::topic_id(9999),
                partition: PartitionIndex::new(number.min(partitions - 1) as i32),
            },
            object,
            start: Offset::FIRST,
            earlier: None,
        });
        check.lost = lost.collect();
        let command = Command::RecordBackupCheck(check.clone());
        cluster.leader.node.command(command);
        pass(Duration::from_secs(2)).await;
        assert_eq!(cluster.offload(&partition), local_start);
    }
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
async fn rule_25_an_unchanged_object_is_read_once_in_a_week_of_checks() {
    let config = chronik_config::BackupConfig {
        is_enabled: true,
        interval: QUICK.interval,
        retention: QUICK.retention,
        deletion_interval: QUICK.deletion_interval,
        check_bytes: QUICK.check_bytes,
    };
    let options = BackupOptions::new(&config);
    let (cluster, partition) = start(LeaderSetup::default(), options).await;
    append(&partition, records(1000), 2000).await;
    cluster.back_up().await;
    for _ in 0..2 {
        cluster.next_check().await;
    }
    let store = &cluster.backups.context().store;
    let before = store.stats(Operation::Get).bytes;
    let bytes = cluster.leader.record(&partition).bytes;
    for _ in 0..24 {
        assert!(cluster.next_check().await.is_whole());
    }
    let read = store.stats(Operation::Get).bytes - before;
    assert!(read < bytes, "{read} bytes in a day, of {bytes}");
    for _ in 24..7 * 24 {
        cluster.next_check().await;
    }
    let read = store.stats(Operation::Get).bytes - before;
    assert!(read >= bytes, "{read} bytes in a week, of {bytes}");
}

#[tokio::test(start_paused = true)]
async fn rule_25_a_flipped_bit_in_an_old_object_is_found_when_its_slice_is_read() {
    let options = BackupOptions {
        check_slices: 24,
        ..QUICK
    };
    let (cluster, partition) = start(tiered(10), options).await;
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

#[tokio::test(start_paused = true)]
async fn rule_25_the_loss_of_an_object_that_only_the_last_backup_of_a_deleted_topic_needs_is_found()
{
    // A check may download one object. The sixth needs six checks.
    let options = BackupOptions {
        retention: Duration::from_hours(1),
        check_bytes: 512 << 10,
        ..QUICK
    };
    for (kind, minutes_before, checks) in [(Harm::Delete, 15, 1), (Harm::Flip, 0, 8)] {
        let cluster = TestCluster::start(LeaderSetup::default(), options.clone()).await;
        let (node, partition) = (
            &cluster.leader.node,
            cluster.leader.node.partition("orders"),
        );
        cluster.next_check().await;
        append(&partition, records(1000), 70).await;
        pass(Duration::from_secs(25)).await;
        let objects = object_keys(&cluster, &partition).await;
        let last = node.plane.image().last_backup().unwrap().id;
        node.command(Command::DeleteTopic(partition.id().topic));
        pass(Duration::from_mins(minutes_before)).await;
        harm(&cluster, &objects[5], kind);
        for _ in 1..checks {
            cluster.next_check().await;
        }
        let check = cluster.next_check().await;
        assert!(check.is_whole(), "{kind:?}");
        assert!(check.damaged.contains(&last), "{kind:?}: {check:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn rule_25_the_records_of_a_deleted_topic_are_checked_although_new_ones_exceed_the_budget() {
    let options = BackupOptions {
        check_bytes: 512 << 10,
        ..QUICK
    };
    let cluster = TestCluster::start(LeaderSetup::default(), options).await;
    let node = &cluster.leader.node;
    let (deleted, busy) = (node.partition("orders"), node.partition("busy"));
    cluster.next_check().await;
    append(&deleted, records(1000), 20).await;
    pass(Duration::from_secs(25)).await;
    let objects = object_keys(&cluster, &deleted).await;
    let last = node.plane.image().last_backup().unwrap().id;
    node.command(Command::DeleteTopic(deleted.id().topic));
    harm(&cluster, &objects[0], Harm::Flip);
    // So each later backup has an object of its own too.
    for _ in 0..6 {
        append(&busy, records(1000), 10).await;
        pass(Duration::from_secs(5)).await;
    }
    let check = cluster.next_check().await;
    assert!(check.damaged.contains(&last), "{check:?}");
}

#[tokio::test(start_paused = true)]
async fn rule_26_the_manifest_after_a_lost_one_names_no_object_that_the_lost_one_had_replaced() {
    for is_local in [true, false] {
        let (cluster, partition) = start(tiered(2), QUICK).await;
        // The second is a small object across the border of two segments, and the third replaces it.
        for batches in [9, 2, 1] {
            append(&partition, records(1000), batches).await;
            cluster.back_up().await;
        }
        let (whole, lost) = (
            local(&partition).0,
            cluster.leader.manifest(&partition).await,
        );
        if !is_local {
            assert_eq!(cluster.offload(&partition), 160);
        }
        harm(
            &cluster,
            &keys::log_object(partition.id(), lost.id),
            Harm::Delete,
        );
        assert_eq!(cluster.next_check().await.lost[0].start.get(), 162);
        let backup = cluster.back_up().await;
        assert_eq!(cluster.problems(&backup).await, [""; 0]);
        assert_eq!(cluster.leader.uploaded(&partition).await, whole);
        let mut older = cluster.leader.manifest(&partition).await.named();
        older.retain(|id| *id < lost.id);
        assert!(older.is_subset(&lost.named()), "{is_local}");
    }
}

#[tokio::test(start_paused = true)]
async fn rule_25_an_object_that_cannot_be_read_hides_no_loss_and_keeps_backups_unverified() {
    for kind in [ErrorKind::Denied, ErrorKind::Transient] {
        let (cluster, partition) = start(LeaderSetup::default(), QUICK).await;
        let (bucket, objects) = (
            &cluster.leader.bucket,
            object_keys(&cluster, &partition).await,
        );
        bucket.set_unreadable(&objects[1..2], kind);
        harm(&cluster, &objects[3], Harm::Delete);
        assert_eq!(lost_keys(&cluster.next_check().await), objects[3..4]);

        pass(Duration::from_mins(5)).await;
        let check = cluster.next_check().await;
        assert!(!check.is_whole() && check.lost.is_empty(), "{check:?}");
        assert!(!check.damaged.contains(&check.backup));
        assert!(cluster.checks.last_error().unwrap().contains(&objects[1]));

        bucket.set_unreadable(&[], kind);
        assert!(cluster.next_check().await.is_whole());
        assert_eq!(cluster.checks.last_error(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn rule_25_an_earlier_backup_that_needs_an_unreadable_object_is_not_verified() {
    let (cluster, partition) = start(LeaderSetup::default(), QUICK).await;
    let (bucket, objects) = (
        &cluster.leader.bucket,
        object_keys(&cluster, &partition).await,
    );
    bucket.set_unreadable(&objects[..1], ErrorKind::Denied);
    let verified = cluster.next_check().await.verified.unwrap().id;
    let verified = backup::read(&bucket.store(), verified).await.unwrap();
    assert_eq!(verified.header.bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn rule_25_no_backup_is_verified_while_too_many_objects_of_a_slice_cannot_be_read() {
    let options = BackupOptions {
        check_slices: 2,
        ..QUICK
    };
    let (cluster, partition) = start(LeaderSetup::default(), options).await;
    for _ in 0..4 {
        append(&partition, records(1000), 100).await;
        cluster.back_up().await;
    }
    // After these, only the slices download the objects.
    cluster.next_check().await;
    assert!(cluster.next_check().await.is_whole());
    let mut objects = object_keys(&cluster, &partition).await;
    objects.pop().expect("the last has the manifest");
    let leader = &cluster.leader;
    leader.bucket.set_unreadable(&objects, ErrorKind::Transient);
    let verified = || leader.node.plane.image().backup_check().unwrap().verified;
    pass(Duration::from_mins(3)).await;
    let before = verified();
    pass(Duration::from_mins(5)).await;
    assert_eq!(verified(), before);
    assert!(cluster.checks.last_error().is_some());

    leader.bucket.set_unreadable(&[], ErrorKind::Transient);
    pass(Duration::from_mins(3)).await;
    assert!(cluster.next_check().await.is_whole());
}

#[tokio::test(start_paused = true)]
async fn rule_25_a_lost_object_stays_recorded_while_it_cannot_be_read() {
    let (cluster, partition) = start(tiered(10), QUICK).await;
    cluster.offload(&partition);
    let lost = &object_keys(&cluster, &partition).await[..1];
    harm(&cluster, &lost[0], Harm::Flip);
    assert_eq!(lost_keys(&cluster.next_check().await), lost);
    cluster
        .leader
        .bucket
        .set_unreadable(lost, ErrorKind::Denied);
    assert_eq!(lost_keys(&cluster.next_check().await), lost);
}

#[tokio::test(start_paused = true)]
async fn rule_25_a_check_that_is_repeated_early_gets_no_slice_and_no_new_budget() {
    let mut progress = Progress::default();
    assert!(progress.begin(0, &QUICK, 0).is_some());
    progress.budget = Budget::new(1);
    assert!(progress.begin(0, &QUICK, 0).is_none());
    assert_eq!(progress.budget, Budget::new(1));
    pass(QUICK.deletion_interval).await;
    assert!(progress.begin(0, &QUICK, 0).is_some());
    assert_eq!(progress.budget, Budget::new(QUICK.check_bytes / 2));
}

/// Begins to restore the partition as the topic `again`.
fn restore_topic(cluster: &TestCluster, origin: &Partition) {
    let leader = &cluster.leader;
    leader.node.command(Command::Restore(RestoreCommand::Topic {
        topic: NewTopic {
            name: "again".to_owned(),
            id: Cluster::topic_id(9999),
            assignment: vec![ids(&[0])],
            configs: Vec::new(),
        },
        leader_epoch: LeaderEpoch::new(5),
        logs: vec![(origin.id(), leader.record(origin))],
    }));
}

#[tokio::test(start_paused = true)]
async fn rule_25_a_backup_needs_the_origin_of_a_restored_topic_and_is_whole_after_a_skip() {
    let (cluster, origin) = start(LeaderSetup::default(), QUICK).await;
    let (node, lost) = (
        &cluster.leader.node,
        &object_keys(&cluster, &origin).await[2..4],
    );
    for key in lost {
        harm(&cluster, key, Harm::Delete);
    }
    restore_topic(&cluster, &origin);
    node.command(Command::DeleteTopic(origin.id().topic));
    pass(Duration::from_mins(2)).await;
    assert_eq!(lost_keys(&cluster.next_check().await), lost);
    let incomplete = cluster.backups.now(None).await.unwrap();
    assert_eq!(cluster.problems(&incomplete.backup).await, lost);

    let skip = RestoreCommand::SkipLost(Cluster::topic_id(9999));
    node.command(Command::Restore(skip));
    pass(Duration::from_mins(5)).await;
    let check = cluster.next_check().await;
    assert!(check.is_whole(), "{check:?}");
    let again = node.partitions.by_name("again", 0).unwrap();
    assert_eq!(cluster.leader.uploaded(&again).await, local(&again).0);
}

#[tokio::test(start_paused = true)]
async fn rule_26_objects_that_a_download_has_skipped_are_replaced() {
    let (cluster, origin) = start(LeaderSetup::default(), QUICK).await;
    let (node, bucket) = (&cluster.leader.node, &cluster.leader.bucket);
    // So the download has read nothing when the copy is committed.
    bucket.set_faults(Faults {
        min_delay: Duration::from_millis(100),
        max_delay: Duration::from_millis(200),
        ..Faults::default()
    });
    restore_topic(&cluster, &origin);
    let mut images = node.plane.subscribe();
    drop(images.wait_for(|it| !it.has_origins()).await);
    let again = node.partitions.by_name("again", 0).unwrap();
    // One empty batch then stands for both objects.
    for key in &object_keys(&cluster, &again).await[2..4] {
        harm(&cluster, key, Harm::Delete);
    }
    bucket.set_faults(Faults::default());
    node.command(Command::Restore(RestoreCommand::SkipLost(again.id().topic)));
    pass(Duration::from_mins(5)).await;
    let check = cluster.next_check().await;
    assert!(check.is_whole(), "{check:?}");
    assert_eq!(cluster.leader.uploaded(&again).await, local(&again).0);
}

#[tokio::test(start_paused = true)]
async fn rule_25_the_last_verified_backup_stays_if_all_backups_lack_an_object() {
    let (cluster, partition) = start(tiered(10), QUICK).await;
    cluster.offload(&partition);
    pass(QUICK.retention * 2).await;
    let verified = cluster.next_check().await.newest_whole().unwrap().id;
    harm(
        &cluster,
        &object_keys(&cluster, &partition).await[0],
        Harm::Delete,
    );
    pass(QUICK.retention * 3).await;
    assert_eq!(cluster.next_check().await.newest_whole(), None);
    let kept = backup::kept(&cluster.leader.bucket.store()).await.unwrap();
    assert!(kept.contains(&verified));
}

#[tokio::test(start_paused = true)]
async fn rule_25_the_first_backup_after_a_reclaim_is_checked_at_once() {
    let mut source = TestController::start(OPTIONS).await;
    let checks = Checks::new(source.backups.clone());
    source.tasks.spawn(async move { checks.run().await });
    pass(Duration::from_secs(10)).await;
    let request = RestoreRequest::of_latest(RestoreMode::TakeOver);
    let image = first_image(&source.store, &request, &Rng::seeded(2)).await;
    assert!(image.is_ok() && source.leaders.plane.image().backup_check().is_some());

    let request = ReclaimRequest {
        force: true,
        accept_loss: false,
    };
    let reclaimed = reclaim(source.backups.context(), request, Uuid::from_u128(7)).await;
    source.back_up().await;
    pass(Duration::from_secs(10)).await;
    let image = source.leaders.plane.image();
    let checked = image.backup_check().map(|it| it.backup.timeline);
    assert_eq!(checked, Some(reclaimed.unwrap()));
}

#[tokio::test(start_paused = true)]
async fn rule_25_after_a_reclaim_the_backup_of_the_other_cluster_is_not_the_verified_one() {
    let mut source = TestController::start(OPTIONS).await;
    let id = source.leaders.create("t", &[0]);
    source.leaders.append(id, 1);
    let own = source.back_up().await.backup.header.id;
    source.leaders.append(id, 1);
    source.leaders.upload(id);

    let request = RestoreRequest::of_latest(RestoreMode::TakeOver);
    let image = first_image(&source.store, &request, &Rng::seeded(2)).await;
    let mut other = Backup::new(Timeline::FIRST.next(), image.unwrap(), 0);
    other.header.kept = vec![KeptBackup {
        id: own,
        time_ms: 0,
    }];
    let bytes = other.encode().unwrap().concat();
    source
        .sim
        .insert(&keys::backup(other.header.id), bytes.into());
    let request = ReclaimRequest {
        force: true,
        accept_loss: false,
    };
    let reclaimed = reclaim(source.backups.context(), request, Uuid::from_u128(7)).await;
    assert_eq!(reclaimed.map(Timeline::get), Ok(3));

    assert!(source.sim.remove(&source.sim.keys(keys::LOGS)[1]));
    assert!(source.back_up().await.backup.header.keeps(other.header.id));
    let checks = Checks::new(source.backups.clone());
    source.tasks.spawn(async move { checks.run().await });
    pass(Duration::from_secs(10)).await;
    let image = source.leaders.plane.image();
    let verified = image.backup_check().unwrap().verified;
    assert_eq!(verified.map(|it| it.id), Some(own));
}
