//! Settings that count the age of records: when a segment is sealed, compacted and deleted.

use chronik_base::io::disk::{Disk, OpenMode};
use chronik_base::record::batch::NO_TIMESTAMP;

use super::*;
use crate::log::files;

/// Less than `START_MS`, because negative timestamps count as missing.
const LONG_MS: i64 = 500_000;

/// A record with the key `k`.
fn record_at(timestamp_ms: i64, value: &str) -> Bytes {
    BatchBuilder::new(Compression::None)
        .record(timestamp_ms, Some(b"k"), Some(value.as_bytes()))
        .build()
}

fn append_at(node: &Node, log: &Log, timestamp_ms: i64, values: &[&str]) {
    for value in values {
        append_flushed(node, log, record_at(timestamp_ms, value));
    }
}

fn maintain_after(node: &Node, ms: i64) {
    node.clock.advance(ms);
    node.maintain();
}

/// Settings under which a log is compacted whenever a segment is sealed.
fn eager() -> LogConfig {
    LogConfig {
        min_cleanable_dirty_ratio: 0.0,
        ..compacted()
    }
}

#[test]
fn an_idle_log_is_compacted_after_max_compaction_lag_ms() {
    let lag_ms = 60_000;
    let config = LogConfig {
        max_compaction_lag_ms: lag_ms as u64,
        ..compacted()
    };
    for timestamp_ms in [START_MS, NO_TIMESTAMP] {
        let node = Node::start(SimDisk::new());
        let log = node.log(config.clone());
        append_at(&node, &log, timestamp_ms, &["forget me", "new"]);
        maintain_after(&node, lag_ms);
        assert_eq!(values(&log), ["forget me", "new"]);
        maintain_after(&node, 10_000);
        assert_eq!(values(&log), ["new"], "timestamp {timestamp_ms}");
    }
}

/// A restart doesn't make a record younger.
#[test]
fn max_compaction_lag_ms_counts_from_the_timestamp_of_a_record() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        max_compaction_lag_ms: LONG_MS as u64,
        ..compacted()
    });
    append_at(&node, &log, START_MS - LONG_MS, &["forget me", "new"]);
    maintain_after(&node, 10_000);
    assert_eq!(values(&log), ["new"]);
}

#[test]
fn an_append_begins_a_segment_after_max_compaction_lag_ms_only_in_a_compacted_topic() {
    for (config, segments) in [(compacted(), 2), (small_segments(), 1)] {
        let node = Node::start(SimDisk::new());
        let log = node.log(LogConfig {
            max_compaction_lag_ms: 1000,
            ..config
        });
        append_at(&node, &log, START_MS, &["a"]);
        append_at(&node, &log, START_MS + 1001, &["b"]);
        assert_eq!(log.segment_count(), segments);
    }
}

#[test]
fn every_dirty_segment_counts_for_max_compaction_lag_ms() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        segment_bytes: 100,
        max_compaction_lag_ms: 60_000,
        min_cleanable_dirty_ratio: 1.0,
        ..compacted()
    });
    append_at(&node, &log, START_MS + 100_000, &["a"]);
    append_at(&node, &log, START_MS, &["b"]);
    append_at(&node, &log, START_MS + 100_000, &["c"]);
    maintain_after(&node, 60_000);
    assert_eq!(values(&log), ["a", "b", "c"]);
    maintain_after(&node, 10_000);
    assert_eq!(values(&log), ["c"]);
}

#[test]
fn a_log_is_compacted_when_more_of_it_is_dirty_than_min_cleanable_dirty_ratio() {
    for (ratio, expected) in [(1.0, vec!["a", "b"]), (0.99, vec!["b"])] {
        let node = Node::start(SimDisk::new());
        let log = node.log(LogConfig {
            segment_ms: 1000,
            min_cleanable_dirty_ratio: ratio,
            ..compacted()
        });
        append_at(&node, &log, START_MS, &["a", "b"]);
        maintain_after(&node, 10_000);
        assert_eq!(values(&log), expected, "ratio {ratio}");
    }
}

#[test]
fn records_without_timestamps_stay_uncompacted_for_min_compaction_lag_ms() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        segment_ms: 1000,
        min_compaction_lag_ms: 60_000,
        ..eager()
    });
    append_at(&node, &log, NO_TIMESTAMP, &["a", "b"]);
    maintain_after(&node, 10_000);
    assert_eq!(values(&log), ["a", "b"]);
    maintain_after(&node, 60_000);
    assert_eq!(values(&log), ["b"]);
}

#[test]
fn min_compaction_lag_ms_counts_only_for_segments_that_were_never_compacted() {
    let node = Node::start(SimDisk::new());
    let config = LogConfig {
        segment_ms: 1000,
        ..eager()
    };
    let log = node.log(config.clone());
    let in_an_hour = START_MS + 3_600_000;
    append_at(&node, &log, in_an_hour, &["a", "b"]);
    maintain_after(&node, 10_000);
    assert_eq!(values(&log), ["b"]);
    log.set_config(Arc::new(LogConfig {
        min_compaction_lag_ms: 60_000,
        ..config
    }));
    append_at(&node, &log, START_MS - LONG_MS, &["c", "d"]);
    maintain_after(&node, 10_000);
    assert_eq!(values(&log), ["d"]);
}

#[test]
fn records_without_timestamps_expire_after_retention_ms() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        retention_ms: Some(60_000),
        ..small_segments()
    });
    append_at(&node, &log, NO_TIMESTAMP, &["a"]);
    node.clock.advance(40_000);
    append_at(&node, &log, NO_TIMESTAMP, &["b"]);
    maintain_after(&node, 60_000);
    assert_eq!(values(&log), ["a", "b"]);
    maintain_after(&node, 1);
    assert_eq!(values(&log), [""; 0]);
}

/// After a restart the first metadata image may take a while, and only it has the settings.
#[test]
fn nothing_expires_before_the_settings_of_its_topic_are_known() {
    let node = Node::start(SimDisk::new());
    let config = LogConfig {
        retention_ms: None,
        ..small_segments()
    };
    let log = node.log(config.clone());
    let expected: Vec<String> = (0..50).map(|number| format!("value {number}")).collect();
    for value in &expected {
        append_flushed(&node, &log, batch(&[value]));
    }
    assert!(log.segment_count() > 1);
    drop(log);
    let node = node.restart();
    for _ in 0..2 {
        maintain_after(&node, 8 * 24 * 60 * 60 * 1000);
    }
    let log = node.manager.get(&id(1, 0)).expect("it was opened");
    assert_eq!(log.offsets().log_start, offset(0));
    assert_eq!(values(&node.log(config)), expected);
}

/// After a restart only the file knows when the records were written.
#[test]
fn records_without_timestamps_are_as_old_as_their_file() {
    let node = Node::start(SimDisk::new());
    let config = LogConfig {
        retention_ms: Some(LONG_MS as u64),
        segment_ms: 1000,
        cleanup_policy: CleanupPolicy {
            delete: true,
            compact: true,
        },
        ..eager()
    };
    let log = node.log(config.clone());
    append_at(&node, &log, NO_TIMESTAMP, &["a", "b"]);
    node.clock.advance(LONG_MS);
    node.maintain();
    assert_eq!(values(&log), ["b"], "compacted into a new file");
    node.manager.close().expect("closed");
    node.wal.shutdown().expect("shut down");

    let disk = node.disk.kill();
    let path = files::segment_path(folder(), offset(0));
    let file = disk.open(&path, OpenMode::Write).expect("there");
    assert_eq!(file.modified_ms().expect("read"), START_MS);
    // The clock of the next node begins at `START_MS` again.
    file.set_modified_ms(START_MS - LONG_MS).expect("set");
    let node = Node::try_start(disk, true).expect("starts");
    let log = node.log(config);
    node.maintain();
    assert_eq!(values(&log), ["b"]);
    maintain_after(&node, 1);
    assert_eq!(values(&log), [""; 0]);
}

#[test]
fn logs_begin_new_segments_at_different_times_within_segment_jitter_ms() {
    let node = Node::start(SimDisk::new());
    let config = Arc::new(LogConfig {
        segment_ms: 100_000,
        segment_jitter_ms: 60_000,
        ..small_segments()
    });
    let logs: Vec<_> = (0..20)
        .map(|partition| {
            let id = id(1, partition);
            let log = node
                .manager
                .open_or_create("topic", id, Arc::clone(&config));
            let log = log.expect("made");
            append_at(&node, &log, START_MS, &["a"]);
            log
        })
        .collect();
    let count_rolled = || logs.iter().filter(|log| log.segment_count() > 1).count();
    maintain_after(&node, 40_000);
    assert_eq!(count_rolled(), 0);
    maintain_after(&node, 30_000);
    assert!((1..20).contains(&count_rolled()), "{} logs", count_rolled());
    maintain_after(&node, 30_001);
    assert_eq!(count_rolled(), 20);
}
