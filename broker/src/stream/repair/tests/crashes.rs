//! Damage that a start finds after a crash, where the checkpoint does not know the batches.

use chronik_base::ids::{LeaderEpoch, NodeId, Offset};
use chronik_base::io::disk::sim::Damage;
use chronik_base::record::{BatchBuilder, Compression};

use super::cluster::{Cluster, Stop};
use super::{assert_heals, flip, numbered, offsets, plain, segment, with_30_records};
use crate::log::TruncationReason;
use crate::metadata::Command;
use crate::stream::testing::stored_batch;
use crate::wal::Admission;

/// Afterwards the journal no longer has the records.
fn crash_twice(cluster: &mut Cluster, at: usize) {
    cluster.stop(at, Stop::Crash);
    cluster.restart(at);
    cluster.stop(at, Stop::Crash);
}

#[tokio::test(start_paused = true)]
async fn rule_22_after_a_crash_a_flipped_bit_beyond_the_checkpoint_does_not_end_the_log() {
    let mut cluster = with_30_records(3).await;
    for (at, offset) in [5, 19, 25].into_iter().enumerate() {
        crash_twice(&mut cluster, at);
        flip(&cluster, at, offset, 80, 0);
    }
    (0..3).for_each(|at| cluster.restart(at));
    assert_heals(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn the_zeros_of_a_base_offset_are_no_sign_of_a_torn_write() {
    let mut cluster = Cluster::start(1, plain()).await;
    // The batch after it begins two bytes before the end of a sector.
    let larger = BatchBuilder::new(Compression::None).record(1000, None, Some(&[1; 42]));
    cluster.append(&[numbered(0..4), vec![larger.build()], numbered(5..8)].concat());
    crash_twice(&mut cluster, 0);
    cluster.damage(0, &segment(0), &Damage::FlipBit((510 + 80) * 8));
    cluster.restart(0);
    assert_eq!(cluster.log(0).offsets().log_end, Offset::new(8));
}

#[tokio::test(start_paused = true)]
async fn no_flipped_bit_in_the_last_header_of_a_sealed_segment_ends_the_log() {
    for byte in 0..61 {
        let mut cluster = with_30_records(1).await;
        crash_twice(&mut cluster, 0);
        flip(&cluster, 0, 19, byte, 2);
        cluster.restart(0);
        assert_eq!(
            cluster.log(0).offsets().log_end,
            Offset::new(30),
            "byte {byte}"
        );
    }
}

/// Appends three batches of each epoch to the replica on a node.
pub(super) fn append_epochs(cluster: &Cluster, at: usize, epochs: &[i32]) {
    let log = cluster.log(at);
    for epoch in epochs.iter().flat_map(|epoch| [*epoch; 3]) {
        let end = log.offsets().log_end;
        let batch = stored_batch(&numbered(0..1)[0], end.get(), epoch);
        (log.append_as_follower(end, batch, Admission::unbounded())).expect("appended");
    }
    cluster.logs(at).wal().sync_all().expect("synced");
}

fn fence(cluster: &Cluster, id: i32) {
    let node = NodeId::new(id);
    let epoch = cluster.plane_image().node(node).expect("registered").epoch;
    cluster.command(Command::FenceNode { node, epoch });
}

/// Replaces the first segment and the checkpoint of node 0 with older copies.
pub(super) fn restore_first_segment(cluster: &Cluster, older: &Damage) {
    for name in ["data/log-checkpoint", "data/log-checkpoint.copy"] {
        cluster.damage(0, name.as_ref(), older);
    }
    cluster.damage(0, &segment(0), older);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_batch_that_begins_an_epoch_is_not_taken_for_one_of_the_epoch_before() {
    let mut cluster = Cluster::start(2, plain()).await;
    append_epochs(&cluster, 1, &[5, 6]);
    crash_twice(&mut cluster, 1);
    flip(&cluster, 1, 3, 80, 0);
    cluster.restart(1);
    let epoch = cluster.log(1).epoch_at(Offset::new(3));
    assert_eq!(epoch, Some(LeaderEpoch::new(6)));
}

#[tokio::test(start_paused = true)]
async fn the_last_batch_of_a_segment_keeps_the_epoch_of_its_header_too() {
    let mut cluster = Cluster::start(2, plain()).await;
    append_epochs(&cluster, 1, &[5, 5, 5, 6]);
    crash_twice(&mut cluster, 1);
    flip(&cluster, 1, 9, 80, 0);
    cluster.restart(1);
    let epoch = cluster.log(1).epoch_at(Offset::new(9));
    assert_eq!(epoch, Some(LeaderEpoch::new(6)));
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_hole_of_an_unknown_epoch_is_not_filled_with_the_records_of_a_deposed_leader() {
    for is_copy_away in [false, true] {
        let mut cluster = Cluster::start(3, plain()).await;
        append_epochs(&cluster, 0, &[5, 5]);
        (1..3).for_each(|at| append_epochs(&cluster, at, &[5, 6]));
        crash_twice(&mut cluster, 1);
        // Without its magic byte the header tells nothing.
        flip(&cluster, 1, 3, 16, 0);
        let is_repaired = |it: &Cluster| !it.log(1).is_damaged();
        if is_copy_away {
            cluster.stop(2, Stop::Clean);
            cluster.restart(1);
            assert!(!cluster.run(is_repaired).await);
            cluster.restart(2);
        } else {
            cluster.restart(1);
        }
        cluster.until("repair", is_repaired).await;
        let epoch = cluster.log(1).epoch_at(Offset::new(3));
        assert_eq!(epoch, Some(LeaderEpoch::new(6)));
    }
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_hole_before_one_of_a_newer_epoch_gets_no_records_of_a_deposed_leader() {
    let mut cluster = Cluster::start(3, plain()).await;
    append_epochs(&cluster, 0, &[5; 4]);
    (1..3).for_each(|at| append_epochs(&cluster, at, &[5, 5, 5, 6]));
    crash_twice(&mut cluster, 1);
    flip(&cluster, 1, 9, 16, 0);
    flip(&cluster, 1, 10, 80, 0);
    cluster.restart(1);
    cluster.until("repair", |it| !it.log(1).is_damaged()).await;
    let epoch = cluster.log(1).epoch_at(Offset::new(9));
    assert_eq!(epoch, Some(LeaderEpoch::new(6)));
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_segment_whose_batches_do_not_fit_those_of_the_copy_is_replaced() {
    let cluster = Cluster::start(2, plain()).await;
    let pair = BatchBuilder::new(Compression::None).record(1000, None, None);
    let pair = pair.record(1000, None, None).build();
    cluster.append_to(&[0], &[numbered(0..3), vec![pair], numbered(5..8)].concat());
    cluster.append_to(&[1], &numbered(0..8));
    flip(&cluster, 1, 4, 80, 0);
    cluster.scrub(1);
    cluster.until("repair", Cluster::is_intact).await;
    assert_eq!(cluster.consume(1, 0).0, cluster.consume(0, 0).0);
}

#[tokio::test(start_paused = true)]
async fn rule_22_a_leader_whose_batches_do_not_fit_the_only_copy_serves_its_other_records() {
    let mut cluster = Cluster::start(2, plain()).await;
    let pair = BatchBuilder::new(Compression::None).record(1000, None, None);
    let pair = pair.record(1000, None, None).build();
    cluster.append_to(&[0], &numbered(0..8));
    cluster.append_to(&[1], &[numbered(0..3), vec![pair], numbered(5..8)].concat());
    fence(&cluster, 1);
    crash_twice(&mut cluster, 0);
    flip(&cluster, 0, 4, 80, 0);
    cluster.restart(0);
    cluster.until("leader", |it| it.serving() == Some(0)).await;
    assert!(cluster.log(0).is_unrepairable());
    assert_eq!(offsets(&cluster, 0, 5).0, [5, 6, 7]);
}

#[tokio::test(start_paused = true)]
async fn rule_23_truncated_records_that_return_with_an_old_segment_are_repaired_before_they_are_served()
 {
    // The old segment is full, or leaves a hole.
    for old_epochs in [&[1, 1, 1, 1][..], &[1, 1, 1]] {
        let mut cluster = Cluster::start(2, plain()).await;
        append_epochs(&cluster, 0, old_epochs);
        let older = Damage::Restore(cluster.disks[0].copy());
        let truncated = (cluster.log(0)).truncate_to(Offset::new(6), TruncationReason::Recopy);
        truncated.expect("the disk works");
        append_epochs(&cluster, 0, &[2; 5]);
        append_epochs(&cluster, 1, &[1, 1, 2, 2, 2, 2, 2]);
        cluster.log(1).advance_high_watermark(Offset::new(21));
        // So that node 0 leads again.
        fence(&cluster, 1);
        cluster.stop(0, Stop::Clean);
        restore_first_segment(&cluster, &older);
        cluster.restart(0);
        assert_eq!(
            cluster.log(0).epoch_at(Offset::new(6)),
            Some(LeaderEpoch::new(1))
        );
        cluster.until("repair", Cluster::is_intact).await;
        assert_eq!(cluster.consume(0, 0).0, cluster.consume(1, 0).0);
    }
}

#[tokio::test(start_paused = true)]
async fn rule_23_committed_records_are_kept_although_another_replica_has_a_later_epoch_there() {
    let mut cluster = Cluster::start(2, plain()).await;
    append_epochs(&cluster, 0, &[1, 1, 3]);
    append_epochs(&cluster, 1, &[1, 2, 3]);
    let (committed, _) = cluster.consume(0, 0);
    cluster.logs(0).close().expect("checkpointed");
    cluster.stop(0, Stop::Crash);
    cluster.restart(0);
    cluster.until("leader", Cluster::is_intact).await;
    assert_eq!(cluster.consume(0, 0).0, committed);
}

#[tokio::test(start_paused = true)]
async fn rule_22_an_uncommitted_end_is_repaired_from_the_leader_while_a_replica_is_away() {
    let mut cluster = Cluster::start(3, plain()).await;
    let epoch = cluster.registration().leader_epoch.get();
    (0..3).for_each(|at| append_epochs(&cluster, at, &[epoch]));
    (1..3).for_each(|at| cluster.stop(at, Stop::Clean));
    cluster.damage(1, &segment(0), &Damage::CutTo(150));
    cluster.restart(1);
    assert!(cluster.log(1).is_damaged());
    cluster.until("repair", |it| !it.log(1).is_damaged()).await;
}

#[tokio::test(start_paused = true)]
async fn a_raised_epoch_in_the_last_batch_does_not_keep_a_follower_from_appending() {
    let mut cluster = with_30_records(2).await;
    crash_twice(&mut cluster, 1);
    flip(&cluster, 1, 29, 14, 0);
    cluster.restart(1);
    cluster.append(&numbered(30..31));
}

#[tokio::test(start_paused = true)]
async fn a_segment_that_is_lost_right_after_its_truncation_is_noticed() {
    let mut cluster = with_30_records(2).await;
    cluster.logs(1).close().expect("checkpointed");
    cluster
        .log(1)
        .truncate_to(Offset::new(25), crate::log::TruncationReason::Recopy)
        .expect("no faults");
    cluster.stop(1, Stop::Crash);
    cluster.damage(1, &segment(20), &Damage::Delete);
    cluster.restart(1);
    let lost = Offset::new(20)..Offset::new(25);
    assert_eq!(cluster.log(1).damage().ranges, std::slice::from_ref(&lost));
}
