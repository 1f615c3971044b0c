//! Tests of one replica of a mirror partition, and of a partition that is fenced for a mirror.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use chronik_base::record::{
    BatchBuilder, Compression, EndTransactionMarker, TransactionResult, TransactionVersion,
};
use futures::FutureExt;

use super::{Acks, AppendRequest, Partition};
use crate::log::{AppendOrigin, Verification};
use crate::metadata::mirror::{
    LogReset, MirrorChange, MirrorCommand, MirrorMarks, PartitionChange, PartitionChangeKind,
    Takeover, WriteFence,
};
use crate::metadata::testing::mirror::{change_mirror, create_mirror, new_mirror_topic};
use crate::metadata::{Command, MetadataPlane as _, PartitionRegistration};
use crate::stream::testing::{
    TestNode, append, append_mirrored, batch, follow, lead, lead_with, read, registration,
    stored_batch,
};
use crate::stream::{PartitionError, finish_mirror_resets};
use crate::wal::Admission;

fn with_marks(epoch: i32, marks: MirrorMarks) -> PartitionRegistration {
    PartitionRegistration {
        mirror: Some(Box::new(marks)),
        ..registration(epoch, &[0], &[0])
    }
}

fn mirroring(epoch: i32) -> PartitionRegistration {
    let marks = MirrorMarks {
        is_mirror: true,
        ..MirrorMarks::default()
    };
    with_marks(epoch, marks)
}

fn taken_over(epoch: i32) -> PartitionRegistration {
    let takeover = Takeover {
        epoch: LeaderEpoch::new(epoch),
        clears_producers_below: None,
    };
    let marks = MirrorMarks {
        takeover: Some(takeover),
        ..MirrorMarks::default()
    };
    with_marks(epoch, marks)
}

fn fenced(epoch: i32, fence: WriteFence) -> PartitionRegistration {
    let marks = MirrorMarks {
        fence: Some(fence),
        ..MirrorMarks::default()
    };
    with_marks(epoch, marks)
}

fn pair(base: i64, epoch: i32) -> Bytes {
    stored_batch(&batch(2), base, epoch)
}

/// A mirror in leader epoch 20. The offsets 0 to 3 have epoch 2, and the offsets 4 and 5 epoch 5.
fn mirror(node: &TestNode) -> Arc<Partition> {
    let partition = node.partition("t");
    lead(&partition, &mirroring(20));
    append_mirrored(&partition, &[pair(0, 2), pair(2, 2), pair(4, 5)]).expect("appended");
    node.flush();
    partition
}

fn transactional(producer: i64, sequence: i32) -> Bytes {
    BatchBuilder::new(Compression::None)
        .transactional(ProducerId::new(producer), ProducerEpoch::FIRST, sequence)
        .record(1000, None, None)
        .build()
}

fn append_from(
    partition: &Partition,
    origin: AppendOrigin,
    records: Bytes,
) -> Result<(), PartitionError> {
    let request = AppendRequest {
        records,
        acks: Acks::All,
        origin,
        admission: Admission::unbounded(),
        may_block: true,
    };
    partition.append(request).map(drop)
}

fn append_marker(partition: &Partition, producer: i64) -> Result<(), PartitionError> {
    let marker = EndTransactionMarker {
        result: TransactionResult::Commit,
        coordinator_epoch: 0,
    };
    let id = ProducerId::new(producer);
    let batch = BatchBuilder::transaction_marker(1000, id, ProducerEpoch::FIRST, marker);
    let origin = AppendOrigin::Marker(TransactionVersion::V1);
    append_from(partition, origin, batch.build())
}

/// Whether a consumer with this position is told of a truncation, or gets no answer.
fn sees_truncation(partition: &Partition, epoch: i32, position: i64) -> bool {
    let epoch = LeaderEpoch::new(epoch);
    let end = partition.end_offset_for_epoch(epoch);
    let is_truncated = end.is_none_or(|(_, end)| end.get() < position);
    let diverges = !matches!(partition.diverging_epoch(epoch, position), Ok(None));
    assert_eq!(is_truncated, diverges, "{epoch} {position}");
    is_truncated
}

#[test]
fn mirror_rule_4_the_local_epoch_fences_the_appends_and_stays_out_of_the_log() {
    let node = TestNode::stepped();
    let partition = mirror(&node);
    lead(&partition, &mirroring(31));
    let (old, end) = (LeaderEpoch::new(20), Offset::new(6));
    let late = partition.append_mirrored(old, end, pair(6, 5), Admission::unbounded());
    assert!(matches!(late, Err(PartitionError::FencedLeaderEpoch)));
    append_mirrored(&partition, &[pair(6, 5)]).expect("appended");
    let position = partition.mirror_position().expect("it leads");
    let epochs = (position.leader_epoch.get(), position.last_epoch);
    assert_eq!(epochs, (31, Some(LeaderEpoch::new(5))));
    assert_eq!(partition.epoch_for_offset(position.log_end), epochs.1);
}

#[test]
fn mirror_rule_4_a_consumer_from_the_source_sees_only_a_truncation_that_happened() {
    let node = TestNode::stepped();
    let partition = mirror(&node);
    // Epochs 1, 3 and 7 have no records.
    for (epoch, position) in [(1, 0), (2, 4), (3, 4), (5, 6), (7, 6), (5, 90), (9, 90)] {
        assert!(!sees_truncation(&partition, epoch, position));
    }
    assert!(sees_truncation(&partition, 2, 5));
    lead(&partition, &taken_over(10_020));
    append(&partition, batch(9), Acks::All).expect("appended");
    for (epoch, position) in [(1, 0), (3, 4), (5, 6), (7, 6), (10_020, 15)] {
        assert!(!sees_truncation(&partition, epoch, position));
    }
    assert!(sees_truncation(&partition, 5, 7), "a failover has lost it");
    let end = partition.end_offset_for_epoch(LeaderEpoch::new(7));
    let expected = (LeaderEpoch::new(5), Offset::new(6));
    assert_eq!(end, Some(expected), "a fail-back needs the shared epoch");
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_8_a_leader_serves_nothing_until_the_metadata_knows_of_its_reset() {
    let node = TestNode::running();
    node.command(create_mirror("m", "t"));
    let topics = MirrorChange::CreateTopics(vec![new_mirror_topic("t", 1, &[&[0]])]);
    node.command(change_mirror(&node.plane.image(), "m", topics));
    let partition = node.partitions.by_name("t", 0).expect("it was created");
    tokio::spawn(finish_mirror_resets(
        Arc::clone(&node.partitions),
        Arc::clone(&node.plane) as _,
    ));
    append_mirrored(&partition, &[pair(0, 2), pair(2, 2), pair(4, 5)]).expect("appended");
    partition
        .wait_mirrored(Offset::new(6))
        .await
        .expect("committed");
    let [truncate, restart] = [LogReset::TruncateTo, LogReset::RestartAt];
    for (reset, offset, start) in [(truncate, 2, 0), (restart, 50, 50), (truncate, 40, 40)] {
        let change = PartitionChange {
            partition: partition.id(),
            leader_epoch: partition.led_epoch().expect("it leads"),
            kind: PartitionChangeKind::Reset {
                reset: reset(Offset::new(offset)),
                missed_offsets: 0,
            },
        };
        node.command(Command::Mirror(MirrorCommand::ChangePartitions(vec![
            change,
        ])));
        assert!(partition.mirror_position().is_err() && partition.check_replica(None).is_err());
        let mut images = node.plane.subscribe();
        let finished = images.wait_for(|image| {
            let registration = image.partition(&partition.id()).expect("it exists");
            registration.pending_reset().is_none()
        });
        let image = Arc::clone(&finished.await.expect("the plane runs"));
        node.partitions.apply(&image).expect("applied");
        let position = partition.mirror_position().expect("it leads");
        assert_eq!(position.log_start.get(), start);
        assert_eq!(position.log_end.get(), offset);
        assert_eq!(position.high_watermark, position.log_end);
        assert_eq!(sees_truncation(&partition, 5, 6), offset == 2);
    }
}

#[test]
fn mirror_rule_9_the_log_start_follows_up_to_the_high_watermark() {
    let node = TestNode::stepped();
    let partition = mirror(&node);
    append_mirrored(&partition, &[pair(6, 5)]).expect("appended");
    for (to, expected) in [(3, 3), (1, 3), (8, 6)] {
        let followed = partition.follow_log_start(LeaderEpoch::new(20), Offset::new(to));
        followed.expect("it leads");
        assert_eq!(partition.offsets().log_start.get(), expected);
    }
}

#[test]
fn mirror_rule_12_clients_and_coordinators_cannot_change_a_mirror() {
    let node = TestNode::stepped();
    let partition = mirror(&node);
    for outcome in [
        append(&partition, batch(1), Acks::Leader).map(drop),
        append_marker(&partition, 1),
        partition.delete_records(Offset::new(2)).map(drop),
    ] {
        assert!(matches!(outcome, Err(PartitionError::MirrorTopic)));
    }
}

#[test]
fn mirror_rule_14_a_log_matches_the_source_only_in_the_epoch_of_its_check() {
    let node = TestNode::stepped();
    let partition = mirror(&node);
    let set = |epoch, matches| partition.set_matches_source(LeaderEpoch::new(epoch), matches);
    assert_eq!(partition.matched_high_watermark(), None);
    for matches in [true, false, true] {
        set(20, matches).expect("it leads");
        let expected = matches.then_some(Offset::new(6));
        assert_eq!(partition.matched_high_watermark(), expected);
    }
    lead(&partition, &taken_over(10_020));
    assert_eq!(partition.matched_high_watermark(), None);
    lead(&partition, &mirroring(10_021));
    set(20, true).expect_err("the check is from before the fail-back");
    assert_eq!(partition.matched_high_watermark(), None);
}

#[test]
fn mirror_rule_16_a_reader_that_is_ahead_waits_until_the_takeover() {
    let node = TestNode::stepped();
    let partition = mirror(&node);
    assert_eq!(read(&partition, 90).expect("no error").end, None);
    lead(&partition, &taken_over(10_020));
    assert!(read(&partition, 90).is_err());
}

#[test]
fn mirror_rule_20_a_fence_lets_transactions_end_and_nothing_else_write() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    let fence = |epoch, fence| lead(&partition, &fenced(epoch, fence));
    let write = |producer, sequence| {
        let origin = AppendOrigin::TransactionalClient {
            verification: Verification::Disabled,
            version: TransactionVersion::V1,
        };
        append_from(&partition, origin, transactional(producer, sequence))
    };
    let is_fenced = |outcome| matches!(outcome, Err(PartitionError::WritesFenced));
    fence(1, WriteFence::Draining);
    assert!(is_fenced(append(&partition, batch(1), Acks::All).map(drop)));
    write(1, 0).expect("its transaction has begun in another partition");
    fence(2, WriteFence::Closed);
    assert!(is_fenced(write(2, 0)));
    write(1, 1).expect("its transaction is open");
    append_marker(&partition, 1).expect("it ends an open transaction");
    assert!(is_fenced(write(1, 2)));
    assert!(partition.has_open_transaction(), "until it is committed");
    node.flush();
    assert!(!partition.has_open_transaction());
    lead(&partition, &registration(3, &[0], &[0]));
    append(&partition, batch(1), Acks::All).expect("the fence is lifted");
}

#[test]
fn mirror_rule_20_a_marker_that_ends_nothing_waits_until_a_closed_fence_is_lifted() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    lead(&partition, &fenced(1, WriteFence::Draining));
    append_marker(&partition, 1).expect("the fence is not closed");
    lead(&partition, &fenced(2, WriteFence::Closed));
    // A marker that is repeated, and one of a transaction that has written nothing here.
    for producer in [1, 2] {
        let outcome = append_marker(&partition, producer);
        assert!(matches!(outcome, Err(PartitionError::WritesFenced)));
    }
    assert_eq!(partition.offsets().log_end.get(), 1);
    lead(&partition, &registration(3, &[0], &[0]));
    append_marker(&partition, 2).expect("the fence is lifted");
    assert_eq!(partition.offsets().log_end.get(), 2);
}

#[test]
fn mirror_rule_20_a_fenced_log_settles_when_no_election_can_change_it() {
    let node = TestNode::stepped();
    let partition = node.partition("t");
    append(&partition, batch(1), Acks::Leader).expect("appended");
    lead(&partition, &fenced(1, WriteFence::Closed));
    assert!(!partition.has_settled(), "a batch is not committed");
    node.flush();
    assert!(partition.has_settled());
    let (log, epoch) = (partition.log(), LeaderEpoch::new(1));
    log.require_takeover(epoch, None);
    assert!(!partition.has_settled(), "a takeover may append records");
    log.finish_takeover(epoch).expect("there is room");
    let with_follower = |epoch, isr| PartitionRegistration {
        mirror: fenced(epoch, WriteFence::Closed).mirror,
        ..registration(epoch, &[0, 1], isr)
    };
    lead(&partition, &with_follower(2, &[0, 1]));
    assert!(!partition.has_settled(), "the follower may have more");
    lead_with(&partition, &with_follower(3, &[0]), 2);
    assert!(!partition.has_settled(), "it may still be elected");
    lead(&partition, &with_follower(4, &[0]));
    assert!(partition.has_settled());
}

#[test]
fn mirror_rule_22_the_election_itself_aborts_the_open_transactions() {
    let node = TestNode::stepped();
    let partition = mirror(&node);
    append_mirrored(&partition, &[stored_batch(&transactional(1, 0), 6, 5)]).expect("appended");
    lead(&partition, &taken_over(10_020));
    let late = append_mirrored(&partition, &[pair(7, 5)]);
    assert!(matches!(late, Err(PartitionError::NotLeader)));
    node.flush();
    assert_eq!(partition.offsets().last_stable.get(), 8);
}

#[test]
fn mirror_rule_23_a_wait_survives_a_raised_epoch_and_nothing_else() {
    let node = TestNode::stepped();
    let partition = mirror(&node);
    let mut waiting = pin!(partition.wait_mirrored(Offset::new(8)));
    assert!(waiting.as_mut().now_or_never().is_none());
    lead(&partition, &mirroring(40));
    append_mirrored(&partition, &[pair(6, 5)]).expect("appended");
    assert!(waiting.as_mut().now_or_never().is_none(), "not committed");
    node.flush();
    assert!(matches!(waiting.now_or_never(), Some(Ok(()))));

    let mut waiting = pin!(partition.wait_mirrored(Offset::new(10)));
    assert!(waiting.as_mut().now_or_never().is_none());
    follow(&partition, &mirroring(41));
    lead(&partition, &mirroring(42));
    assert!(matches!(waiting.now_or_never(), Some(Err(_))));

    let mut waiting = pin!(partition.wait_mirrored(Offset::new(10)));
    assert!(waiting.as_mut().now_or_never().is_none());
    lead(&partition, &taken_over(10_042));
    append(&partition, batch(5), Acks::All).expect("appended");
    node.flush();
    assert!(matches!(waiting.now_or_never(), Some(Err(_))));
}
