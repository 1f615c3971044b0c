//! The log of a mirror partition: the source's batches, with their offsets and leader epochs.

use chronik_base::record::batch::{HEADER_BYTES, LENGTH_OVERHEAD};
use futures::FutureExt;

use super::follower::{epochs, flush, stored};
use super::*;
use crate::log::empty_batch::{MAX_GAP, empty_batches};
use crate::log::{MirrorAppend, MirrorStop};

/// The leader epoch of the mirror itself.
pub(super) const LOCAL_EPOCH: LeaderEpoch = LeaderEpoch::new(50);

/// Appends the batches of one response.
pub(super) fn copy(log: &Log, batches: &[Bytes]) -> MirrorAppend {
    let (end, records) = (log.offsets().log_end, batches.concat().into());
    log.append_mirrored(LOCAL_EPOCH, end, &records, Admission::unbounded())
        .expect("the log accepts appends")
}

/// Makes everything durable and committed.
pub(super) fn commit(node: &Node, log: &Log) {
    flush(node);
    log.advance_high_watermark(log.offsets().flushed_end);
}

/// The durable batches from the log start on.
pub(super) fn batches_of(log: &Log) -> Vec<(BatchHeader, Bytes)> {
    let offsets = log.offsets();
    let (mut from, mut batches) = (offsets.log_start, Vec::new());
    while from < offsets.flushed_end {
        let read = read(log, from, offsets.flushed_end, 1).expect("readable");
        from = read.end.expect("there is a batch");
        let bytes = Bytes::from(read.data.concat());
        batches.push((BatchHeader::read_stored(&bytes).expect("valid"), bytes));
    }
    batches
}

/// A batch of two records.
fn pair(base: i64, epoch: i32) -> Bytes {
    stored(&batch(&["a", "b"]), base, epoch)
}

fn with_header(batch: &[u8], change: impl FnOnce(&mut BatchHeader)) -> Bytes {
    let mut header = BatchHeader::read(batch).expect("a whole batch");
    change(&mut header);
    let mut bytes = batch.to_vec();
    header.write(&mut bytes);
    bytes.into()
}

/// A message of format 1 without key and value.
fn old_message(offset: i64) -> Bytes {
    let mut bytes = [&offset.to_be_bytes()[..], &22_i32.to_be_bytes()].concat();
    bytes.resize(LENGTH_OVERHEAD + 22, 0);
    bytes[16] = 1;
    bytes.into()
}

fn new_log() -> (Node, Arc<Log>) {
    let node = Node::start(SimDisk::new());
    let log = node.log(small_segments());
    (node, log)
}

#[test]
fn mirror_rule_2_no_topic_setting_refuses_or_changes_a_batch() {
    let node = Node::start(SimDisk::new());
    let config = || LogConfig {
        max_message_bytes: 100,
        timestamp_type: chronik_base::record::TimestampType::LogAppendTime,
        compression: crate::log::TopicCompression::Always(Compression::Gzip),
        ..compacted()
    };
    // Larger than a segment, than the journal and than the WAL's queue. It has no key.
    let value = vec![7; wal_options().queue_bytes + 1];
    let huge = BatchBuilder::new(Compression::None).record(-5, None, Some(&value));
    let batches = [pair(0, 1), stored(&huge.build(), 2, 1), pair(3, 1)];
    let log = node.log(config());
    let appended = copy(&log, &batches);
    let bytes = batches.iter().map(Bytes::len).sum();
    assert_eq!(
        (appended.end, appended.bytes, appended.stop),
        (offset(5), bytes, None)
    );
    assert_eq!(log.segment_count(), 3);
    flush(&node);
    let node = node.crash(1);
    let kept = batches_of(&node.log(config()));
    assert!(kept.iter().map(|it| &it.1).eq(&batches));
}

#[test]
fn mirror_rule_2_a_negative_or_falling_epoch_is_raised() {
    let (node, log) = new_log();
    let without_epoch = |base| with_header(&pair(base, 0), |it| it.leader_epoch = -1);
    copy(&log, &[without_epoch(0), pair(2, 7), pair(4, 3)]);
    copy(&log, &[without_epoch(6)]);
    commit(&node, &log);
    log.delete_records(offset(8)).expect("committed");
    copy(&log, &[pair(8, 2)]);
    flush(&node);
    // The log start is in no checkpoint, so recovery reads all batches.
    let node = node.crash(1);
    let log = node.log(small_segments());
    assert_eq!(epochs(&log), [(0, 0), (7, 2)]);
    assert_eq!(log.offsets().log_end, offset(10));
}

#[test]
fn mirror_rule_2_the_batches_before_a_damaged_one_are_appended() {
    let mut flipped = pair(2, 1).to_vec();
    flipped[HEADER_BYTES] ^= 1;
    let changed = |change: fn(&mut BatchHeader)| with_header(&pair(2, 1), change);
    for (what, damaged) in [
        ("a wrong CRC", flipped.into()),
        ("no batch", Bytes::from(vec![0xff; 100])),
        ("zeroes", Bytes::from(vec![0; 100])),
        ("a negative offset", changed(|it| it.base_offset = -2)),
        ("an overflow", changed(|it| it.base_offset = i64::MAX)),
        ("no offsets", changed(|it| it.last_offset_delta = -1)),
        ("too many records", changed(|it| it.count = 3)),
        ("an unknown codec", changed(|it| it.attributes = 7)),
        ("offsets that go back", pair(0, 1)),
    ] {
        let (_node, log) = new_log();
        let appended = copy(&log, &[pair(0, 1), damaged, pair(4, 1)]);
        let expected = (offset(2), Some(MirrorStop::Corrupt(offset(2))));
        assert_eq!((appended.end, appended.stop), expected, "{what}");
    }
}

#[test]
fn mirror_rule_2_a_response_may_begin_below_the_end_and_end_within_a_batch() {
    let (_node, log) = new_log();
    for cut in [5, 30, 70] {
        let appended = copy(&log, &[pair(0, 1), pair(2, 1).slice(..cut)]);
        assert_eq!((appended.end, appended.stop), (offset(2), None));
    }
    let overlap = Some(MirrorStop::Overlap(offset(1)));
    assert_eq!(copy(&log, &[pair(1, 1)]).stop, overlap);
    let mut empty = empty_batches(offset(1)..offset(6), LeaderEpoch::new(1), START_MS);
    let empty = empty.next().expect("one batch").1;
    let appended = copy(&log, &[empty, pair(6, 1)]);
    assert_eq!((appended.end, appended.stop), (offset(8), None));
    let late = log.append_mirrored(LOCAL_EPOCH, offset(6), &pair(6, 1), Admission::unbounded());
    assert_eq!(late, Err(AppendError::Closed));
}

#[test]
fn mirror_rule_5_a_batch_waits_until_the_local_epoch_has_reached_its_own() {
    let (_node, log) = new_log();
    let appended = copy(&log, &[pair(0, 50), pair(5, 51), pair(7, 51)]);
    let stop = Some(MirrorStop::NeedsEpoch(LeaderEpoch::new(51)));
    assert_eq!((appended.end, appended.stop), (offset(2), stop));
}

#[test]
fn mirror_rule_6_a_gap_gets_the_epoch_before_it_and_is_no_purge() {
    let (node, log) = new_log();
    copy(&log, &[pair(4, 2), pair(10, 5)]);
    log.fill_mirrored(LOCAL_EPOCH, offset(12), offset(20))
        .expect("filled");
    copy(&log, &[pair(25, 6)]);
    assert_eq!(log.purged_end(), Offset::FIRST);
    flush(&node);
    let node = node.crash(1);
    let log = node.log(small_segments());
    assert_eq!(epochs(&log), [(0, 0), (2, 4), (5, 10), (6, 25)]);
    let offsets: Vec<_> = read_all(&log).iter().map(|it| it.offset).collect();
    assert_eq!(offsets, [4, 5, 10, 11, 25, 26]);
}

#[test]
fn mirror_rule_6_the_gaps_of_one_response_are_bounded() {
    let (_node, log) = new_log();
    let far = MAX_GAP as i64 + 3;
    let appended = copy(&log, &[pair(0, 1), pair(far, 1)]);
    assert_eq!((appended.end, appended.stop), (offset(2), None));
    let stop = copy(&log, &[pair(far, 1)]).stop;
    assert_eq!(stop, Some(MirrorStop::Corrupt(offset(2))));
    let filled = log.fill_mirrored(LOCAL_EPOCH, offset(2), offset(far));
    assert!(matches!(filled, Err(AppendError::Corrupt(_))));
    let base = 2 * i64::from(i32::MAX) + 9;
    assert_eq!(copy(&log, &[pair(base, 1)]).end, offset(base + 2));
}

#[test]
fn mirror_rule_6_the_time_of_the_last_append_survives_a_restart() {
    let (node, log) = new_log();
    assert_eq!(log.last_append_ms(), None);
    copy(&log, &[pair(0, 1)]);
    let disk = node.restart().disk.kill();
    let node = Node::start_at(disk, false, wal_options(), 9 * START_MS).expect("starts");
    let log = node.log(small_segments());
    assert_eq!(log.last_append_ms(), Some(START_MS));
    copy(&log, &[pair(2, 1)]);
    assert_eq!(log.last_append_ms(), Some(9 * START_MS));
}

#[test]
fn mirror_rule_9_a_gap_after_a_restart_is_older_than_every_consumer() {
    let (_node, log) = new_log();
    copy(&log, &[pair(0, 3)]);
    log.restart_mirror_at(offset(100)).expect("restarted");
    copy(&log, &[pair(110, 7)]);
    let end = log.end_offset_for_epoch(LeaderEpoch::new(5));
    assert_eq!(end, Some((LeaderEpoch::FIRST, offset(110))));
}

#[test]
fn mirror_rule_10_an_old_message_format_stops_the_copy() {
    let (_node, log) = new_log();
    let appended = copy(&log, &[pair(0, 1), old_message(3), pair(4, 1)]);
    let stop = Some(MirrorStop::OldFormat(offset(3)));
    assert_eq!((appended.end, appended.stop), (offset(2), stop));
    let appended = copy(&log, &[old_message(1), pair(2, 1)]);
    assert_eq!((appended.end, appended.stop), (offset(4), None));
}

#[test]
fn mirror_rule_11_mirrors_leave_half_of_the_queue_to_clients() {
    let (_node, log) = new_log();
    let half = wal_options().queue_bytes / 2;
    let mirrored = log.admit_mirrored(usize::MAX).now_or_never();
    assert!(mirrored.is_some() && log.admit_mirrored(1).now_or_never().is_none());
    assert!(log.admit(half).now_or_never().is_some());
    assert!(log.admit(half + 1).now_or_never().is_none());
    drop(mirrored);
    assert!(log.admit_mirrored(half).now_or_never().is_some());
}

#[test]
fn mirror_rule_19_the_last_five_batches_of_a_producer_are_recognised_despite_gaps() {
    let (node, log) = new_log();
    let sequences = [7, 20, 21, 22, 23, 24];
    let batches = (0..).zip(sequences);
    let batches = batches.map(|(base, sequence)| stored(&idempotent_batch(sequence), base, 1));
    copy(&log, &batches.collect::<Vec<_>>());
    flush(&node);
    let node = node.crash(1);
    let log = node.log(small_segments());
    for (base, sequence) in (1..).zip(20..=25) {
        let appended = append(&log, idempotent_batch(sequence), 60).expect("accepted");
        let expected = (offset(base), sequence < 25);
        assert_eq!((appended.base_offset, appended.duplicate), expected);
    }
}
