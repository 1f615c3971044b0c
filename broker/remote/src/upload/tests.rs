use std::collections::BTreeSet;
use std::time::Duration;

use chronik_base::ids::{NodeId, ProducerId};
use chronik_base::record::{BatchBuilder, Compression, TransactionResult};
use chronik_base::testing::short_or_long;
use chronik_core::log::{CleanupPolicy, LogManagerOptions, LogOffsets};
use chronik_core::metadata::testing::node;
use chronik_core::metadata::{Command, MetadataPlane as _, Move, RemoteLog, Timeline};
use chronik_core::stream::ReadRequest;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::keys;
use crate::ownership::NotOwner;
use crate::store::Operation;
use crate::store::sim::Faults;
use crate::test_leader::{
    LeaderSetup, TestLeader, append, append_in_transaction, end_transaction, local, pass, records,
};

const MINUTE: Duration = Duration::from_mins(1);

fn start(setup: LeaderSetup) -> (TestLeader, Arc<Partition>) {
    let leader = setup.start();
    let partition = leader.node.partition("orders");
    (leader, partition)
}

fn requests(leader: &TestLeader) -> (u64, u64) {
    let count = |operation| leader.bucket.requests(operation);
    (count(Operation::Put), count(Operation::Get))
}

/// Takes a backup, after which the remote log must be the local one.
async fn assert_backs_up(leader: &TestLeader, partition: &Partition) {
    assert_eq!(leader.back_up(partition).await, None);
    assert!(
        leader
            .uploaded(partition)
            .await
            .ends_with(&local(partition).0)
    );
    assert_eq!(
        leader.record(partition).end,
        partition.offsets().last_stable
    );
}

async fn object_sizes(leader: &TestLeader, partition: &Partition) -> Vec<u64> {
    let objects = leader.manifest(partition).await.objects;
    objects.iter().map(|object| object.bytes() / 1000).collect()
}

#[tokio::test(start_paused = true)]
async fn rule_2_full_objects_go_by_themselves_and_the_rest_when_a_backup_asks() {
    let (leader, partition) = start(LeaderSetup::default());
    append(&partition, records(1000), 9).await;
    pass(MINUTE).await;
    assert_eq!(requests(&leader), (0, 0));
    assert_eq!(leader.uploader.stats().pending_bytes, 9000);

    append(&partition, records(1000), 16).await;
    pass(MINUTE).await;
    assert_eq!(object_sizes(&leader, &partition).await, [10, 10]);
    assert_backs_up(&leader, &partition).await;
    assert_eq!(object_sizes(&leader, &partition).await, [10, 10, 5]);
    let stats = leader.uploader.stats();
    assert_eq!(
        (stats.pending_bytes, stats.uploads, stats.objects),
        (0, 2, 3)
    );
    assert_eq!(leader.record(&partition).last_epoch, partition.led_epoch());
}

#[tokio::test(start_paused = true)]
async fn rule_2_a_small_last_object_is_replaced_by_a_longer_one() {
    let (leader, partition) = start(LeaderSetup::default());
    for expected in [&[1][..], &[2], &[3], &[3, 1], &[3, 2]] {
        append(&partition, records(1000), 1).await;
        assert_backs_up(&leader, &partition).await;
        assert_eq!(object_sizes(&leader, &partition).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn rule_2_idle_and_empty_partitions_cause_no_request_and_no_command() {
    let (leader, partition) = start(LeaderSetup::default());
    let empty = leader.node.partition("empty");
    append(&partition, records(1000), 3).await;
    assert_backs_up(&leader, &partition).await;
    let before = (requests(&leader), leader.node.plane.image().index());
    for _ in 0..3 {
        pass(MINUTE).await;
        for partition in [&partition, &empty] {
            let progress = leader
                .uploader
                .request(&partition.id(), LeaderEpoch::FIRST, None);
            assert_eq!(progress.behind, None);
        }
    }
    assert_eq!(
        (requests(&leader), leader.node.plane.image().index()),
        before
    );
    pass(MINUTE).await;
    let state = leader.uploader.state.lock();
    let idle = state.leaderships.values().filter(|it| it.is_idle());
    assert_eq!(
        idle.count(),
        2,
        "a check only compares their high watermark"
    );
}

#[tokio::test(start_paused = true)]
async fn rule_2_a_reassignment_of_a_tiered_topic_begins_an_upload() {
    let (leader, partition) = start(LeaderSetup::tiered());
    append(&partition, records(1000), 2).await;
    pass(MINUTE).await;
    assert_eq!(leader.record(&partition), RemoteLog::EMPTY);
    leader.node.command(Command::RegisterNode {
        node: node(1),
        acked_may_be_lost: false,
    });
    leader.node.command(Command::BeginReassignment(vec![Move {
        partition: partition.id(),
        target: vec![NodeId::new(0), NodeId::new(1)],
        partition_epoch: None,
    }]));
    pass(MINUTE).await;
    assert_eq!(leader.record(&partition).end.get(), 4);
}

#[tokio::test(start_paused = true)]
async fn rule_1_nothing_above_the_last_stable_offset_is_uploaded() {
    let (leader, partition) = start(LeaderSetup::default());
    append_in_transaction(&partition, 7).await;
    append_in_transaction(&partition, 8).await;
    end_transaction(&partition, 7, TransactionResult::Abort).await;
    append(&partition, records(1000), 30).await;
    assert_eq!(
        leader.back_up(&partition).await,
        Some(UploadDelay::OpenTransaction)
    );
    let manifest = leader.manifest(&partition).await.manifest;
    assert_eq!(manifest.end.get(), 2);
    let open = manifest
        .open
        .iter()
        .map(|it| (it.producer_id, it.is_aborted));
    assert_eq!(open.collect::<Vec<_>>(), [(ProducerId::new(7), true)]);

    end_transaction(&partition, 8, TransactionResult::Commit).await;
    assert_backs_up(&leader, &partition).await;
    assert_eq!(leader.manifest(&partition).await.manifest.open, []);
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_is_larger_than_an_object_or_the_memory_is_an_object_of_its_own() {
    let (leader, partition) = start(LeaderSetup::default());
    for bytes in [4000, 30_000, 150_000, 4000] {
        let batch = BatchBuilder::new(Compression::None).record(1, None, Some(&vec![0; bytes]));
        append(&partition, batch, 1).await;
    }
    assert_backs_up(&leader, &partition).await;
    assert_eq!(object_sizes(&leader, &partition).await, [4, 30, 150, 4]);
    assert_eq!(leader.uploader.stats().memory_bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn rule_4_many_partitions_and_a_backlog_share_one_command_a_second() {
    let mut setup = LeaderSetup::default();
    setup.options.max_uploads = 4;
    let (leader, backlog) = start(setup);
    leader.node.create("many", 40);
    append(&backlog, records(1000), 1000).await;
    let partitions = leader.node.partitions.all();
    for partition in &partitions {
        append(partition, records(1000), 1).await;
    }
    leader.bucket.set_faults(Faults {
        min_delay: Duration::from_millis(20),
        max_delay: Duration::from_millis(20),
        ..Faults::default()
    });
    let index = leader.node.plane.image().index();
    for partition in &partitions {
        leader
            .uploader
            .request(&partition.id(), LeaderEpoch::FIRST, None);
    }
    let behind = || {
        let is_behind = |it: &&Arc<Partition>| leader.record(it).end < it.offsets().log_end;
        partitions.iter().filter(is_behind).count()
    };
    pass(Duration::from_millis(1500)).await;
    assert_eq!(behind(), 1, "the backlog keeps no other partition waiting");
    pass(Duration::from_secs(3)).await;
    assert_eq!(behind(), 0, "100 objects");
    assert!(leader.node.plane.image().index() - index <= 5);
    assert_backs_up(&leader, &backlog).await;
}

#[tokio::test(start_paused = true)]
async fn uploads_keep_to_the_copy_quota() {
    let (leader, partition) = start(LeaderSetup {
        settings: vec![("remote.log.manager.copy.max.bytes.per.second", "5000")],
        ..LeaderSetup::default()
    });
    append(&partition, records(1000), 110).await;
    let start = Instant::now();
    assert_backs_up(&leader, &partition).await;
    assert!(
        (20..23).contains(&start.elapsed().as_secs()),
        "{:?}",
        start.elapsed()
    );
}

#[tokio::test(start_paused = true)]
async fn rule_17_uploads_back_off_while_the_store_fails_and_then_catch_up() {
    let (leader, partition) = start(LeaderSetup::default());
    leader.bucket.set_faults(Faults {
        error_rate: 1.0,
        ..Faults::default()
    });
    append(&partition, records(1000), 5).await;
    let behind = leader.back_up(&partition).await;
    assert!(
        matches!(&behind, Some(UploadDelay::Failed(why)) if why.contains("logs/")),
        "{behind:?}"
    );
    pass(4 * MINUTE).await;
    let failures = leader.uploader.stats().failures;
    assert!((20..45).contains(&failures), "{failures}");
    assert!(
        leader
            .uploader
            .last_error()
            .is_some_and(|it| it.starts_with("orders-0: "))
    );

    leader.bucket.set_faults(Faults::default());
    pass(MINUTE).await;
    assert_eq!(leader.uploaded(&partition).await, local(&partition).0);
    assert_eq!(leader.uploader.last_error(), None);
}

#[tokio::test(start_paused = true)]
async fn rule_21_nothing_is_written_without_the_ownership() {
    let (leader, partition) = start(LeaderSetup::default());
    leader
        .ownership
        .send_replace(Err(NotOwner::ReadOnly))
        .unwrap();
    append(&partition, records(1000), 25).await;
    assert_eq!(
        leader.back_up(&partition).await,
        Some(UploadDelay::NotOwner)
    );
    assert_eq!(requests(&leader), (0, 0));
    leader
        .ownership
        .send_replace(Ok(Timeline::FIRST))
        .unwrap_err();
    assert_backs_up(&leader, &partition).await;
}

#[tokio::test(start_paused = true)]
async fn rule_18_a_leader_of_an_older_epoch_does_not_answer_a_backup() {
    let (leader, partition) = start(LeaderSetup::default());
    let newer = partition.led_epoch().unwrap().next();
    let progress = leader.uploader.request(&partition.id(), newer, None);
    assert_eq!(progress.behind, Some(UploadDelay::NotLeader));
}

#[tokio::test(start_paused = true)]
async fn rule_13_a_backup_commits_the_log_start_and_drops_expired_objects() {
    let (leader, partition) = start(LeaderSetup::default());
    append(&partition, records(1000), 80).await;
    assert_backs_up(&leader, &partition).await;
    // Within the first object, within a page and a batch, and at the end.
    for (log_start, start, puts) in [(4, 0, 0), (25, 20, 1), (160, 160, 1)] {
        let before = requests(&leader).0;
        partition.delete_records(Offset::new(log_start)).unwrap();
        assert_backs_up(&leader, &partition).await;
        let record = leader.record(&partition);
        assert_eq!(record.log_start.get(), log_start);
        assert_eq!(
            leader.manifest(&partition).await.manifest.start.get(),
            start
        );
        assert_eq!(record.bytes, (160 - start as u64) * 500);
        assert_eq!(requests(&leader).0 - before, puts);
    }
    // Records that were deleted before their upload are left out.
    append(&partition, records(1000), 5).await;
    partition.delete_records(Offset::new(165)).unwrap();
    assert_backs_up(&leader, &partition).await;
    assert_eq!(object_sizes(&leader, &partition).await, [3]);
}

#[tokio::test(start_paused = true)]
async fn a_log_whose_manifest_is_lost_is_uploaded_anew() {
    let (leader, partition) = start(LeaderSetup::default());
    append(&partition, records(1000), 25).await;
    assert_backs_up(&leader, &partition).await;
    let lost = leader.manifest(&partition).await.id;
    leader
        .bucket
        .remove(&keys::log_object(partition.id(), lost));
    append(&partition, records(1000), 1).await;
    assert_backs_up(&leader, &partition).await;
    assert_eq!(leader.uploaded(&partition).await, local(&partition).0);
}

/// Changes the settings of all topics.
fn configure(leader: &TestLeader, partition: &Partition, change: impl FnOnce(&mut LogConfig)) {
    let mut config = LogConfig::clone(&partition.log().config());
    change(&mut config);
    let config = Arc::new(config);
    leader.node.settings.log.lock().clone_from(&config);
    partition.log().set_config(config);
}

#[tokio::test(start_paused = true)]
async fn rule_16_uploads_stop_when_copying_is_disabled_and_the_remote_log_goes_with_the_tiering() {
    let (leader, partition) = start(LeaderSetup {
        settings: vec![("chronik.backup.enable", "false")],
        ..LeaderSetup::tiered()
    });
    append(&partition, records(1000), 5).await;
    assert_backs_up(&leader, &partition).await;
    let before = leader.record(&partition);

    configure(&leader, &partition, |it| it.tiering.is_copy_disabled = true);
    append(&partition, records(1000), 25).await;
    assert_eq!(
        leader.back_up(&partition).await,
        Some(UploadDelay::Disabled)
    );
    assert_eq!(leader.record(&partition), before);

    configure(&leader, &partition, |it| it.tiering = Default::default());
    assert_eq!(leader.back_up(&partition).await, None);
    assert_eq!(leader.record(&partition), RemoteLog::EMPTY);

    configure(&leader, &partition, |it| it.tiering.is_tiered = true);
    assert_backs_up(&leader, &partition).await;
    assert_eq!(leader.uploaded(&partition).await, local(&partition).0);
}

#[tokio::test(start_paused = true)]
async fn rule_16_the_remote_log_of_an_idle_partition_goes_when_the_ownership_is_back() {
    let (leader, partition) = start(LeaderSetup {
        settings: vec![("chronik.backup.enable", "false")],
        ..LeaderSetup::tiered()
    });
    append(&partition, records(1000), 5).await;
    assert_backs_up(&leader, &partition).await;
    pass(MINUTE).await;
    let ownership = &leader.ownership;
    ownership.send_replace(Err(NotOwner::Unchecked)).unwrap();
    configure(&leader, &partition, |it| it.tiering.is_tiered = false);
    pass(MINUTE).await;
    assert!(leader.record(&partition).manifest.is_some());

    ownership.send_replace(Ok(Timeline::FIRST)).unwrap_err();
    pass(MINUTE).await;
    assert_eq!(leader.record(&partition), RemoteLog::EMPTY);
}

fn compacted(rewrite_interval: Duration) -> LeaderSetup {
    let mut setup = LeaderSetup::default();
    setup.options.rewrite_interval = rewrite_interval;
    setup.log.segment_bytes = 4500;
    setup.log.min_cleanable_dirty_ratio = 0.0;
    setup.log.cleanup_policy = CleanupPolicy {
        delete: false,
        compact: true,
    };
    setup
}

/// Compacts all sealed segments, which needs a checkpoint after them.
fn compact(leader: &TestLeader, partition: &Partition) {
    let before = partition.log().size_bytes();
    let settings = &leader.uploader.resources.context.settings;
    leader.node.logs.set_options(LogManagerOptions {
        cleaner_backoff_ms: 0,
        ..settings.log_manager_options(&leader.node.plane.image())
    });
    leader.node.logs.close().unwrap();
    leader.node.logs.compact_due().unwrap();
    assert!(partition.log().size_bytes() < before);
}

#[tokio::test(start_paused = true)]
async fn rule_15_a_compacted_log_is_uploaded_anew_when_the_remote_log_is_twice_as_large() {
    let (leader, partition) = start(compacted(Duration::from_hours(24)));
    append(&partition, records(1000), 30).await;
    assert_backs_up(&leader, &partition).await;
    pass(MINUTE).await;
    assert_eq!(leader.record(&partition).bytes, 30_000);

    compact(&leader, &partition);
    assert_eq!(leader.back_up(&partition).await, None);
    pass(MINUTE).await;
    assert_eq!(leader.uploaded(&partition).await, local(&partition).0);
    assert_eq!(leader.record(&partition).bytes, 3000);
    assert_eq!(leader.record(&partition).end.get(), 60);
}

#[tokio::test(start_paused = true)]
async fn rule_15_a_compacted_log_is_uploaded_anew_after_the_interval_only_if_it_has_changed() {
    let (leader, partition) = start(compacted(Duration::ZERO));
    append(&partition, records(1000), 2).await;
    for key in 0..20_u8 {
        let batch = BatchBuilder::new(Compression::None).record(1, Some(&[key]), Some(&[0; 930]));
        append(&partition, batch, 1).await;
    }
    for (compacts, uploads) in [(false, 1), (false, 1), (true, 2), (false, 2)] {
        if compacts {
            compact(&leader, &partition);
        }
        assert_eq!(leader.back_up(&partition).await, None);
        pass(MINUTE).await;
        assert_eq!(leader.uploader.stats().uploads, uploads);
        assert_eq!(leader.uploaded(&partition).await, local(&partition).0);
    }
}

#[tokio::test(start_paused = true)]
async fn rule_15_a_log_that_has_lost_a_tombstone_before_its_upload_is_uploaded_anew() {
    let (leader, partition) = start(compacted(Duration::from_hours(24)));
    configure(&leader, &partition, |it| it.delete_retention_ms = 0);
    let keyed = |key: u8, value: Option<&[u8]>| {
        BatchBuilder::new(Compression::None).record(1, Some(&[key]), value)
    };
    for key in 0..5 {
        append(&partition, keyed(key, Some(&[0; 930])), 1).await;
    }
    assert_backs_up(&leader, &partition).await;

    leader
        .ownership
        .send_replace(Err(NotOwner::Unchecked))
        .unwrap();
    append(&partition, keyed(0, None), 1).await;
    for _ in 0..2 {
        append(&partition, records(1000), 8).await;
        compact(&leader, &partition);
    }
    assert!(partition.log().purged_end() > leader.record(&partition).end);
    leader
        .ownership
        .send_replace(Ok(Timeline::FIRST))
        .unwrap_err();
    assert_eq!(leader.back_up(&partition).await, None);
    assert_eq!(leader.uploaded(&partition).await, local(&partition).0);
}

#[tokio::test(start_paused = true)]
async fn rule_15_rewrites_that_are_due_together_keep_no_backup_waiting() {
    let mut setup = compacted(Duration::ZERO);
    setup.options.max_uploads = 2;
    let leader = setup.start();
    leader.node.create("many", 6);
    let many = leader.node.partitions.all();
    for partition in &many {
        append(partition, records(1000), 8).await;
        assert_backs_up(&leader, partition).await;
    }
    compact(&leader, &many[0]);
    let other = leader.node.partition("other");
    append(&other, records(1000), 1).await;
    let delay = Duration::from_secs(5);
    leader.bucket.set_faults(Faults {
        min_delay: delay,
        max_delay: delay,
        ..Faults::default()
    });
    for partition in &many {
        assert_eq!(leader.back_up(partition).await, None);
    }
    pass(Duration::from_secs(2)).await;
    let start = Instant::now();
    assert_backs_up(&leader, &other).await;
    assert!(start.elapsed() < 2 * delay, "{:?}", start.elapsed());
    pass(2 * MINUTE).await;
    assert!(many.iter().all(|it| leader.record(it).bytes < 8000));
}

/// Each object lists the aborted transactions with records in it, as the log does.
async fn assert_objects_know_their_transactions(leader: &TestLeader, partition: &Partition) {
    let store = leader.bucket.snapshot().store();
    let mut listed = BTreeSet::new();
    for object in leader.manifest(partition).await.objects {
        let index = crate::manifest::load_index(&store, partition.id(), &object)
            .await
            .unwrap();
        let request = ReadRequest {
            offsets: LogOffsets {
                last_stable: index.end,
                ..partition.offsets()
            },
            from: index.start.get(),
            max_bytes: 1 << 20,
            at_least_one: true,
            read_committed: true,
            may_block: true,
            min_region_bytes: None,
        };
        let expected = BTreeSet::from_iter(partition.read(&request).unwrap().aborted);
        let found = BTreeSet::from_iter(index.aborted_between(index.start, index.end));
        // It may leave out one of which it has only the marker.
        assert!(found.is_subset(&expected), "{found:?} {expected:?}");
        assert!(expected.difference(&found).all(|it| it.1 < index.start));
        listed.extend(found);
    }
    assert_eq!(listed, BTreeSet::from_iter(local(partition).1));
}

#[tokio::test(start_paused = true)]
async fn rule_3_no_fault_of_the_store_damages_a_remote_log_or_leaves_an_object_above_its_manifest()
{
    for seed in 0..short_or_long(4, 300) {
        println!("seed {seed}");
        let mut rng = StdRng::seed_from_u64(seed);
        let (leader, partition) = start(LeaderSetup::default());
        leader.bucket.set_faults(Faults {
            min_delay: Duration::ZERO,
            max_delay: Duration::from_millis(300),
            error_rate: 0.15,
            lost_reply_rate: 0.1,
            late_rate: 0.1,
            max_lateness: Duration::from_secs(20),
            damage_rate: 0.1,
        });
        append(&partition, records(1000), 1).await;
        for _ in 0..40 {
            let (producer, is_commit) = (rng.random_range(1..4), rng.random());
            match rng.random_range(0..8) {
                0 => append(&partition, records(1000), rng.random_range(1..25)).await,
                1 | 2 => append_in_transaction(&partition, producer).await,
                3..=5 => {
                    let result = TransactionResult::from_is_commit(is_commit);
                    end_transaction(&partition, producer, result).await;
                }
                _ => drop(
                    leader
                        .uploader
                        .request(&partition.id(), LeaderEpoch::FIRST, None),
                ),
            }
            pass(Duration::from_millis(rng.random_range(0..3000))).await;
        }
        for producer in 1..4 {
            end_transaction(&partition, producer, TransactionResult::Abort).await;
        }
        leader.bucket.set_faults(Faults::default());
        pass(10 * MINUTE).await;
        assert_backs_up(&leader, &partition).await;
        assert_eq!(leader.uploaded(&partition).await, local(&partition).0);
        assert_objects_know_their_transactions(&leader, &partition).await;
        leader.bucket.settle();
        let manifest = keys::log_object(partition.id(), leader.manifest(&partition).await.id);
        assert_eq!(leader.bucket.keys(keys::LOGS).last(), Some(&manifest));
        assert_eq!(leader.uploader.stats().memory_bytes, 0);
    }
}
