//! A compacted segment is replaced by its older version of the same length, whose batches are all valid.

use std::io::IoSlice;

use chronik_base::io::disk::{Disk, OpenMode};

use super::*;
use crate::log::files::{read_small, segment_path};
use crate::log::offline_check::check_logs;

fn config() -> LogConfig {
    LogConfig {
        min_cleanable_dirty_ratio: 0.0,
        index_interval_bytes: 0,
        ..compacted()
    }
}

/// Appends a record of the same size for each key, and seals the segment.
fn write_segment(node: &Node, log: &Log, keys: &str) {
    for key in keys.bytes() {
        let timestamp = START_MS + log.offsets().log_end.get();
        let record =
            BatchBuilder::new(Compression::None).record(timestamp, Some(&[key]), Some(b"v"));
        append_flushed(node, log, record.build());
    }
    log.roll(&mut log.state());
    node.wal.sync_all().expect("synced");
    node.manager.checkpoint(false).expect("checkpointed");
}

/// The first segment should have the offsets 6 and 7, but has 2 and 3.
fn with_older_version() -> (Node, Arc<Log>) {
    let node = Node::start(SimDisk::new());
    let (log, path) = (node.log(config()), segment_path(folder(), Offset::FIRST));
    let versions = [(); 2].map(|()| {
        write_segment(&node, &log, "abab");
        compact(&log, None).expect("compacted");
        read_small(&node.disk, &path, 1000)
            .expect("read")
            .expect("there")
    });
    assert!(versions[0].len() == versions[1].len() && versions[0] != versions[1]);
    write_segment(&node, &log, "c");
    let file = node.disk.open(&path, OpenMode::Write).expect("there");
    (file.write_all_at(&[IoSlice::new(&versions[0])], 0)).expect("written");
    file.sync_all().expect("synced");
    (node, log)
}

fn assert_first_segment_is_a_hole(log: &Log) {
    log.survey_suspects().expect("surveyed");
    assert_eq!(
        log.damage().ranges,
        Vec::from_iter(Some(offset(0)..offset(8)))
    );
}

#[test]
fn a_consumer_does_not_pass_over_the_missing_records() {
    let (node, _) = with_older_version();
    let node = node.restart();
    let log = node.log(config());
    assert!(read(&log, offset(4), offset(9), 1000).is_err());
    assert_first_segment_is_a_hole(&log);
}

#[test]
fn a_scrub_finds_it() {
    let (_node, log) = with_older_version();
    log.scrub(Offset::FIRST, 1000).expect("scrubbed");
    assert_first_segment_is_a_hole(&log);
}

#[test]
fn compaction_does_not_make_it_last() {
    let (_node, log) = with_older_version();
    compact(&log, None).expect("the log is skipped");
    assert_first_segment_is_a_hole(&log);
}

#[test]
fn the_check_of_a_stopped_node_finds_it() {
    let (node, _) = with_older_version();
    let disk: Arc<dyn Disk> = Arc::new(node.disk.kill());
    let report = check_logs(&disk, Path::new("data"), false, &mut |_, _| {});
    let mut findings = report.findings.iter();
    assert!(findings.any(|it| it.what.contains("another version")));
}

/// The first segment has the offsets 0 and 1, and ends at 4. The node has restarted since.
fn with_end_in_a_gap() -> (Node, Arc<Log>) {
    let node = Node::start(SimDisk::new());
    let log = node.log(config());
    write_segment(&node, &log, "adbbb");
    compact(&log, None).expect("compacted");
    log.truncate_to(offset(4), TruncationReason::Recopy)
        .expect("truncated");
    assert_eq!(log.offsets().log_end, offset(4));
    assert_eq!((values(&log).len(), log.is_damaged()), (2, false));
    write_segment(&node, &log, "");
    write_segment(&node, &log, "c");
    let node = node.restart();
    let log = node.log(config());
    write_segment(&node, &log, "c");
    (node, log)
}

#[test]
fn a_segment_that_was_truncated_within_a_gap_is_intact_and_is_compacted() {
    let (_node, log) = with_end_in_a_gap();
    compact(&log, None).expect("the log is skipped");
    assert!(log.is_damaged(), "it is suspect");
    log.survey_suspects().expect("surveyed");
    compact(&log, None).expect("compacted");
    assert_eq!((values(&log).len(), log.is_damaged()), (3, false));
}
