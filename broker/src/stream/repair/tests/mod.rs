//! Damaged replicas, with their repair tasks and a metadata plane.

mod cluster;
mod crashes;
mod elections;
mod losses;
mod random;
mod store;

use std::path::{Path, PathBuf};

use bytes::Bytes;
use chronik_base::ids::{NodeId, Offset, ProducerEpoch, ProducerId};
use chronik_base::io::disk::sim::Damage;
use chronik_base::record::{BatchBuilder, Compression, EndTransactionMarker, TransactionResult};
use cluster::{Cluster, FOLDER, Stop};

use crate::log::{CleanupPolicy, LogConfig, LogError, ReadError, Scrubber};
use crate::metadata::testing::ids;
use crate::metadata::{Command, Outcome};
use crate::stream::testing::stored_batch;
use crate::wal::Admission;

/// The size of the batches of `numbered`, and how many of them a segment has.
const BATCH_BYTES: u64 = 100;
const PER_SEGMENT: i64 = 10;

fn plain() -> LogConfig {
    LogConfig {
        segment_bytes: BATCH_BYTES as u32 * PER_SEGMENT as u32,
        index_interval_bytes: 250,
        file_delete_delay_ms: 0,
        ..LogConfig::default()
    }
}

fn compacted() -> LogConfig {
    LogConfig {
        cleanup_policy: CleanupPolicy {
            delete: false,
            compact: true,
        },
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: 0,
        ..plain()
    }
}

fn numbered(numbers: std::ops::Range<i64>) -> Vec<Bytes> {
    let batch = |number| {
        let value = format!("{number:032}");
        let batch = BatchBuilder::new(Compression::None).record(1000, None, Some(value.as_bytes()));
        batch.build()
    };
    let batches: Vec<_> = numbers.map(batch).collect();
    assert!(batches.iter().all(|it| it.len() as u64 == BATCH_BYTES));
    batches
}

fn marker(producer: i64, result: TransactionResult) -> Bytes {
    let marker = EndTransactionMarker {
        result,
        coordinator_epoch: 0,
    };
    BatchBuilder::transaction_marker(
        1000,
        ProducerId::new(producer),
        ProducerEpoch::FIRST,
        marker,
    )
    .build()
}

fn segment(base: i64) -> PathBuf {
    Path::new(FOLDER).join(format!("{base:020}.log"))
}

/// Flips a bit of this byte of the batch at an offset.
fn flip(cluster: &Cluster, at: usize, offset: i64, byte: u64, bit: u64) {
    let position = (offset % PER_SEGMENT) as u64 * BATCH_BYTES + byte;
    let damage = Damage::FlipBit(position * 8 + bit);
    cluster.damage(at, &segment(offset - offset % PER_SEGMENT), &damage);
}

fn offsets(cluster: &Cluster, at: usize, from: i64) -> (Vec<i64>, Option<ReadError>) {
    let (records, error) = cluster.consume(at, from);
    (records.iter().map(|it| it.offset).collect(), error)
}

async fn with_30_records(nodes: usize) -> Cluster {
    let cluster = Cluster::start(nodes, plain()).await;
    cluster.append(&numbered(0..30));
    cluster
}

/// Waits for the repairs, and checks that each replica has the 30 records.
async fn assert_heals(cluster: &Cluster) {
    cluster.until("repair", Cluster::is_intact).await;
    for at in 0..cluster.disks.len() {
        let (records, error) = cluster.consume(at, 0);
        assert!(error.is_none(), "node {at}: {error:?}");
        let expected = (0..30).map(|it| (it, Some(format!("{it:032}").into_bytes())));
        assert!(
            records
                .into_iter()
                .map(|it| (it.offset, it.value))
                .eq(expected),
            "node {at}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn rule_22_no_flipped_bit_of_a_batch_is_served_and_each_is_repaired() {
    let cluster = with_30_records(3).await;
    let (intact, _) = cluster.consume(1, 0);
    // The first, a middle and the last batch of a sealed segment, and the last one of the log.
    for offset in [10, 14, 19, 29] {
        for byte in (0..62).chain([99]) {
            flip(&cluster, 0, offset, byte, (byte + offset as u64) % 8);
            let (records, error) = cluster.consume(0, 0);
            assert!(error.is_some(), "byte {byte} of batch {offset}");
            assert_eq!(
                records,
                intact[..offset as usize],
                "byte {byte} of batch {offset}"
            );
            assert_heals(&cluster).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_log_keeps_its_offsets_when_files_are_short_or_missing() {
    let cases = [
        (segment(20), Damage::CutTo(500)),
        (segment(20), Damage::CutTo(0)),
        (segment(10), Damage::CutTo(950)),
        (segment(0), Damage::Delete),
        (segment(10), Damage::Delete),
        (segment(20), Damage::Delete),
        (FOLDER.into(), Damage::Delete),
    ];
    for (path, damage) in cases {
        let mut cluster = with_30_records(3).await;
        for at in 0..3 {
            cluster.stop(at, Stop::Clean);
        }
        cluster.damage(0, &path, &damage);
        cluster.restart(0);
        let offsets = cluster.log(0).offsets();
        let range = (offsets.log_start.get(), offsets.log_end.get());
        assert_eq!(range, (0, 30), "{path:?}: {damage:?}");
        // Rule 21: it has not served when it leaves the ISR.
        assert_eq!(cluster.serving(), None);
        let has_left = |it: &Cluster| it.registration().isr == ids(&[1, 2]);
        cluster.until("report", has_left).await;
        assert_eq!(cluster.registration().leader, Some(NodeId::new(1)));
        cluster.restart(1);
        cluster.restart(2);
        assert_heals(&cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn rule_22_three_replicas_that_are_damaged_in_different_places_become_whole() {
    let cluster = with_30_records(3).await;
    cluster.damage(0, &segment(10), &Damage::Zero(0..600));
    cluster.damage(1, &segment(10), &Damage::Zero(300..1000));
    cluster.damage(2, &segment(10), &Damage::Zero(0..300));
    cluster.damage(2, &segment(10), &Damage::Zero(600..1000));
    for at in 0..3 {
        cluster.scrub(at);
    }
    assert_heals(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn a_raised_epoch_in_the_last_batch_does_not_block_appends() {
    for nodes in [1, 3] {
        let mut cluster = with_30_records(nodes).await;
        cluster.stop(0, Stop::Clean);
        // So that the start takes the epochs from the batches.
        for file in ["data/log-checkpoint", "data/log-checkpoint.copy"] {
            cluster.damage(0, Path::new(file), &Damage::Delete);
        }
        flip(&cluster, 0, 29, 14, 0);
        cluster.restart(0);
        if nodes == 1 {
            let is_reported = |it: &Cluster| !it.registration().damaged.is_empty();
            cluster.until("report", is_reported).await;
            cluster.until("leader", |it| it.serving().is_some()).await;
            cluster.append(&numbered(30..31));
            assert_eq!(offsets(&cluster, 0, 0).0, (0..29).collect::<Vec<_>>());
            assert_eq!(offsets(&cluster, 0, 30).0, [30]);
        } else {
            cluster.until("leader", |it| it.serving().is_some()).await;
            let has_its_epoch = |it: &Cluster| {
                let [own, other] = [0, 1].map(|at| it.log(at).epoch_at(Offset::new(29)));
                own == other
            };
            cluster.until("epoch", has_its_epoch).await;
            assert_heals(&cluster).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn rule_22_only_the_damaged_segment_is_copied() {
    let cluster = with_30_records(3).await;
    flip(&cluster, 2, 19, 80, 1);
    cluster.scrub(2);
    assert_heals(&cluster).await;
    assert_eq!(cluster.copied_bytes(), BATCH_BYTES);
}

#[tokio::test(start_paused = true)]
async fn a_segment_that_is_deleted_while_it_is_open_is_written_again() {
    let mut cluster = with_30_records(1).await;
    cluster.damage(0, &segment(20), &Damage::Delete);
    cluster.scrub(0);
    assert_heals(&cluster).await;
    let found = &cluster.logs(0).counters().holes_found;
    assert_eq!(found.load(std::sync::atomic::Ordering::Relaxed), 1);
    cluster.stop(0, Stop::Clean);
    cluster.restart(0);
    assert_heals(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn a_directory_that_is_deleted_while_its_segments_are_open_is_written_again() {
    let cluster = with_30_records(2).await;
    cluster.logs(0).close().expect("checkpointed");
    cluster.damage(0, FOLDER.as_ref(), &Damage::Delete);
    assert_eq!(offsets(&cluster, 0, 5).0, (5..30).collect::<Vec<_>>());
    cluster.scrub(0);
    assert_heals(&cluster).await;
    assert_eq!(cluster.segments(0), cluster.segments(1));
}

#[tokio::test(start_paused = true)]
async fn a_log_in_the_directory_of_another_topic_is_set_aside() {
    use chronik_base::io::disk::Disk as _;
    let mut cluster = with_30_records(2).await;
    cluster.stop(1, Stop::Clean);
    let folder = Path::new(FOLDER).parent().expect("the topic's");
    let renamed = cluster.disks[1].rename(folder, &folder.with_file_name("other"));
    renamed.expect("no faults");
    cluster.restart(1);
    let log = cluster.log(1);
    assert_eq!((&**log.topic(), log.offsets().log_end.get()), ("t", 0));
    assert_eq!(log.end_state(), crate::log::EndState::MayLackEnd);
}

#[tokio::test(start_paused = true)]
async fn a_log_that_begins_again_at_offset_0_writes_the_checkpoint_only_if_it_had_records() {
    use chronik_base::io::disk::sim::Operation;
    let mut cluster = Cluster::start(2, plain()).await;
    let restart = |cluster: &Cluster| {
        let start = crate::log::LocalStart::at(Offset::FIRST);
        cluster
            .log(1)
            .truncate_fully_and_start_at(start, crate::log::TruncationReason::Recopy)
    };
    cluster.append(&numbered(0..30));
    cluster.logs(1).close().expect("checkpointed");
    restart(&cluster).expect("no faults");
    cluster.stop(1, Stop::Crash);
    cluster.restart(1);
    assert_eq!(cluster.log(1).offsets().log_end, Offset::FIRST);

    cluster.logs(1).close().expect("checkpointed");
    cluster.disks[1].fail(Operation::Create, "log-checkpoint", 1, 5);
    restart(&cluster).expect("the checkpoint is left alone");
}

#[tokio::test(start_paused = true)]
async fn rule_21_a_report_that_is_committed_after_the_repair_is_withdrawn() {
    let cluster = with_30_records(3).await;
    assert!(!cluster.run(|it| !it.is_intact()).await);
    let node = NodeId::new(1);
    let damage = crate::metadata::Damage {
        holes: Vec::from_iter(Some(Offset::new(3)..Offset::new(4))),
        ..Default::default()
    };
    cluster.command(Command::ReportDamage {
        node,
        epoch: cluster.plane_image().node(node).expect("registered").epoch,
        replicas: vec![(cluster.id, damage)],
    });
    let is_reported = |it: &Cluster| it.registration().damaged_replica(node).is_some();
    assert!(is_reported(&cluster));
    cluster.until("withdrawal", |it| !is_reported(it)).await;
}

#[tokio::test(start_paused = true)]
async fn rule_21_a_caller_can_wait_until_the_metadata_has_the_outcome_of_a_repair() {
    for (nodes, is_lost) in [(3, false), (1, true)] {
        let cluster = with_30_records(nodes).await;
        // Also when there is nothing to report.
        cluster.until_reported(0).await;
        flip(&cluster, 0, 14, 80, 1);
        cluster.scrub(0);
        let has_ended = |it: &Cluster| !it.log(0).is_damaged() || it.log(0).is_unrepairable();
        cluster.until("end of the repair", has_ended).await;
        cluster.until_reported(0).await;
        let damaged = cluster.registration().damaged;
        let reported = damaged.first().map(|it| it.damage.is_unrepairable);
        assert_eq!(reported, is_lost.then_some(true), "{damaged:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn without_an_intact_copy_the_other_records_are_served_until_the_loss_is_accepted() {
    for nodes in [1, 3] {
        let mut cluster = with_30_records(nodes).await;
        for at in 0..nodes {
            flip(&cluster, at, 14, 80, 1);
            cluster.scrub(at);
        }
        let is_known = |it: &Cluster| {
            let damaged = it.registration().damaged;
            damaged.len() == nodes && damaged.iter().all(|it| it.damage.is_unrepairable)
        };
        cluster.until("report", is_known).await;
        // The metadata remembers the hole, which a start does not read.
        cluster.stop(0, Stop::Clean);
        cluster.restart(0);
        cluster
            .until("survey", |it| it.log(0).is_unrepairable() && is_known(it))
            .await;
        cluster.until("leader", |it| it.serving().is_some()).await;
        let hole = Offset::new(14)..Offset::new(15);
        assert_eq!(
            cluster.registration().damaged[0].damage.holes,
            std::slice::from_ref(&hole)
        );
        let (before, error) = offsets(&cluster, 0, 0);
        assert_eq!(before, (0..14).collect::<Vec<_>>());
        assert!(
            matches!(&error, Some(ReadError::Log(LogError::Damaged { offsets, is_lost: true, .. })) if *offsets == hole),
            "{error:?}"
        );
        assert_eq!(offsets(&cluster, 0, 15).0, (15..30).collect::<Vec<_>>());

        assert_eq!(
            cluster.command(Command::AcceptLoss(cluster.id, None)),
            Outcome::Done
        );
        cluster.until("repair", Cluster::is_intact).await;
        for at in 0..nodes {
            assert_eq!(
                offsets(&cluster, at, 0).0,
                (0..14).chain(15..30).collect::<Vec<_>>()
            );
        }
        let kept = (0..nodes).flat_map(|at| cluster.disks[at].files(Path::new("data/damaged")));
        assert_ne!(kept.count(), 0, "the damaged bytes are set aside");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_abort_marker_leaves_its_transaction_aborted() {
    let cluster = Cluster::start(1, plain()).await;
    let batch = |sequence| {
        let batch = BatchBuilder::new(Compression::None);
        let batch = batch.transactional(ProducerId::new(7), ProducerEpoch::FIRST, sequence);
        batch.record(1000, None, Some(&[0; 32])).build()
    };
    let [abort, commit] =
        [TransactionResult::Abort, TransactionResult::Commit].map(|it| marker(7, it));
    cluster.append(&[batch(0), abort, batch(1), commit]);
    flip(&cluster, 0, 1, 70, 0);
    cluster.scrub(0);
    cluster
        .until("report", |it| !it.registration().damaged.is_empty())
        .await;
    cluster.command(Command::AcceptLoss(cluster.id, None));
    cluster.until("repair", Cluster::is_intact).await;
    assert_eq!(offsets(&cluster, 0, 0).0, [2]);
}

/// Gives one replica a valid batch with other records at offset 14.
async fn with_a_wrong_batch(nodes: usize, wrong: usize) -> Cluster {
    let cluster = Cluster::start(nodes, plain()).await;
    cluster.append(&numbered(0..14));
    for at in 0..nodes {
        cluster.append_to(&[at], &numbered(if at == wrong { 99..100 } else { 14..15 }));
    }
    cluster.append(&numbered(15..30));
    (0..nodes).for_each(|at| cluster.scrub(at));
    let found = |it: &Cluster| it.mismatches(wrong) > 0;
    cluster.until("mismatch", found).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn rule_25_a_replica_that_differs_from_two_others_takes_their_records() {
    for wrong in 0..3 {
        let cluster = with_a_wrong_batch(3, wrong).await;
        assert_heals(&cluster).await;
        assert!((0..3).all(|at| cluster.mismatches(at) == u64::from(at == wrong)));
        let set_aside = cluster.disks[wrong].files(Path::new("data/damaged/logs"));
        assert_eq!(set_aside.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn rule_25_two_replicas_that_differ_both_keep_their_records() {
    let cluster = with_a_wrong_batch(2, 0).await;
    assert!(!cluster.run(|it| !it.is_intact()).await);
    assert_eq!(cluster.mismatches(1), 1);
    assert_ne!(cluster.consume(0, 0).0, cluster.consume(1, 0).0);
}

#[tokio::test(start_paused = true)]
async fn an_accepted_loss_spares_the_records_of_a_replica_that_is_slow_to_answer() {
    let mut cluster = with_30_records(2).await;
    cluster.damage(0, &segment(10), &Damage::Zero(0..1000));
    // The records between these can't be copied before the loss is accepted.
    flip(&cluster, 1, 10, 80, 1);
    flip(&cluster, 1, 19, 80, 1);
    (0..2).for_each(|at| cluster.scrub(at));
    let is_known = |it: &Cluster| {
        let damaged = it.registration().damaged;
        damaged.len() == 2 && damaged.iter().all(|it| it.damage.is_unrepairable)
    };
    cluster.until("report", is_known).await;
    cluster.stop(1, Stop::Clean);
    cluster.command(Command::AcceptLoss(cluster.id, None));
    cluster.run(|_| false).await;
    cluster.restart(1);
    cluster.until("repair", Cluster::is_intact).await;
    let expected: Vec<_> = (0..10).chain(11..19).chain(20..30).collect();
    assert_eq!(offsets(&cluster, 0, 0).0, expected);
}

#[tokio::test(start_paused = true)]
async fn rule_22_holes_that_overlap_shrink_to_the_records_that_no_replica_has() {
    let cluster = with_30_records(3).await;
    cluster.damage(0, &segment(10), &Damage::Zero(0..1000));
    cluster.damage(1, &segment(10), &Damage::CutTo(750));
    cluster.damage(2, &segment(10), &Damage::Zero(0..800));
    (0..3).for_each(|at| cluster.scrub(at));
    let lost = Vec::from_iter(Some(Offset::new(17)..Offset::new(18)));
    let is_known = |it: &Cluster| {
        let damaged = it.registration().damaged;
        let is_lost = |it: &crate::metadata::Damage| it.is_unrepairable && it.holes == lost;
        damaged.len() == 3 && damaged.iter().all(|it| is_lost(&it.damage))
    };
    cluster.until("report", is_known).await;
    for at in 0..3 {
        assert_eq!(offsets(&cluster, at, 0).0, (0..17).collect::<Vec<_>>());
        assert_eq!(offsets(&cluster, at, 18).0, (18..30).collect::<Vec<_>>());
    }
}

#[tokio::test(start_paused = true)]
async fn a_hole_without_another_copy_ends_when_the_disk_returns_the_right_bytes_again() {
    let cluster = with_30_records(1).await;
    flip(&cluster, 0, 14, 80, 1);
    cluster.scrub(0);
    cluster
        .until("verdict", |it| it.log(0).is_unrepairable())
        .await;
    flip(&cluster, 0, 14, 80, 1);
    assert_heals(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn a_scrub_goes_on_after_its_log_was_truncated() {
    let cluster = with_30_records(1).await;
    let mut scrubber = Scrubber::new(cluster.logs(0).clone());
    scrubber.begin_pass();
    scrubber.step(700).expect("scrubbed");
    cluster
        .log(0)
        .truncate_to(Offset::new(20), crate::log::TruncationReason::Recopy)
        .expect("no faults");
    for _ in 0..10 {
        scrubber.step(700).expect("scrubbed");
    }
    assert!(!scrubber.is_running());
}

fn keyed(number: i64, key: i64) -> Bytes {
    let (key, value) = (format!("{key:02}"), format!("{number:030}"));
    let batch = BatchBuilder::new(Compression::None);
    batch
        .record(1000, Some(key.as_bytes()), Some(value.as_bytes()))
        .build()
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_lost_compacted_log_with_gaps_between_its_segments_is_repaired() {
    let mut cluster = Cluster::start(2, compacted()).await;
    // The last two records of each segment are superseded.
    let key = |number| if number % PER_SEGMENT < 8 { number } else { 99 };
    let batches: Vec<_> = (0..41).map(|it| keyed(it, key(it))).collect();
    cluster.append(&batches);
    (0..2).for_each(|at| cluster.compact(at));
    cluster.stop(0, Stop::Clean);
    cluster.damage(0, FOLDER.as_ref(), &Damage::Delete);
    cluster.restart(0);
    cluster.until("repair", Cluster::is_intact).await;
    assert_eq!(cluster.consume(0, 0).0, cluster.consume(1, 0).0);
    assert!(cluster.consume(0, 0).0.len() < batches.len());
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_gap_of_a_later_epoch_is_repaired_with_the_records_that_were_there() {
    let cluster = Cluster::start(2, compacted()).await;
    let append = |at, previous, offset, epoch| {
        let batch = stored_batch(&keyed(offset, offset), offset, epoch);
        let log = cluster.log(at);
        (log.append_as_follower(Offset::new(previous), batch, Admission::unbounded()))
            .expect("appended");
        cluster.logs(at).wal().sync_all().expect("synced");
    };
    // Node 0 has copied a log from which compaction had removed the offsets 1 and 2.
    append(0, 0, 0, 5);
    append(0, 1, 3, 6);
    (0..4).for_each(|it| append(1, it, it, 5 + (it / 3) as i32));
    cluster.damage(0, &segment(0), &Damage::Zero(116..130));
    cluster.scrub(0);
    cluster.until("repair", Cluster::is_intact).await;
    let (records, error) = cluster.consume(0, 0);
    assert!(
        error.is_none() && records.last().is_some_and(|it| it.offset == 3),
        "{error:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_lost_segment_is_noticed_also_if_the_checkpoint_is_lost_with_it() {
    for base in [0, 10] {
        let mut cluster = with_30_records(2).await;
        cluster.stop(0, Stop::Clean);
        cluster.damage(0, "data/log-checkpoint".as_ref(), &Damage::Delete);
        cluster.damage(0, &segment(base), &Damage::Delete);
        cluster.restart(0);
        assert_heals(&cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_segment_that_is_lost_right_after_its_compaction_is_noticed() {
    let mut cluster = Cluster::start(2, compacted()).await;
    let batches: Vec<_> = (0..41).map(|it| keyed(it, it % 35)).collect();
    cluster.append(&batches);
    cluster.compact(1);
    cluster.logs(0).close().expect("checkpointed");
    cluster.logs(0).compact_due().expect("compacted");
    cluster.stop(0, Stop::Crash);
    cluster.damage(0, &segment(0), &Damage::Delete);
    cluster.restart(0);
    cluster.until("repair", Cluster::is_intact).await;
    assert_eq!(cluster.consume(0, 0).0, cluster.consume(1, 0).0);
}

#[tokio::test(start_paused = true)]
async fn the_checkpoint_has_its_copy_as_soon_as_the_cluster_version_allows_it() {
    let cluster = Cluster::start(1, plain()).await;
    let files = cluster.disks[0].files(Path::new("data"));
    assert!(files.iter().any(|it| it.0.ends_with("log-checkpoint.copy")));
}
