//! Nothing in a log expires by time while its node does not know the time.

use super::compaction::keyed;
use super::*;

const DAY_MS: i64 = 86_400_000;
const YEAR_MS: i64 = 365 * DAY_MS;

/// Does the background work three times, a year apart.
fn maintain_for_years(node: &Node, is_suspended: bool) {
    (node.clock.is_expiry_suspended).store(is_suspended, Ordering::Relaxed);
    for _ in 0..3 {
        node.clock.advance(YEAR_MS);
        node.maintain();
    }
}

fn filled(node: &Node, config: LogConfig) -> Arc<Log> {
    let log = node.log(config);
    for sequence in 0..60 {
        append_flushed(node, &log, idempotent_batch(sequence));
    }
    log
}

#[test]
fn records_and_producers_outlast_a_suspension() {
    let node = Node::start(SimDisk::new());
    let log = filled(&node, small_segments());
    let state = || (log.offsets().log_start.get(), log.producers().len());
    maintain_for_years(&node, true);
    assert_eq!(state(), (0, 1));
    let summaries = log.segment_summaries();
    assert!(summaries.iter().all(|it| it.newest_age_ms == 0));
    maintain_for_years(&node, false);
    assert_eq!(state(), (60, 0));
}

#[test]
fn a_check_that_a_suspension_has_spoiled_is_repeated_when_that_ends() {
    let node = Node::start(SimDisk::new());
    node.manager.set_options(LogManagerOptions {
        retention_check_interval_ms: u64::MAX,
        ..manager_options()
    });
    let log = filled(&node, small_segments());
    node.clock.advance(YEAR_MS);
    for (is_suspended, log_start) in [(true, 0), (false, 60)] {
        maintain_for_years(&node, is_suspended);
        assert_eq!(log.offsets().log_start, offset(log_start));
    }
}

#[test]
fn retention_by_size_goes_on_during_a_suspension() {
    let node = Node::start(SimDisk::new());
    let config = LogConfig {
        retention_bytes: Some(1),
        ..small_segments()
    };
    let log = filled(&node, config);
    maintain_for_years(&node, true);
    assert!((1..60).contains(&log.offsets().log_start.get()));
}

#[test]
fn uploaded_segments_outlast_a_suspension() {
    let node = Node::start(SimDisk::new());
    node.set_remote_policy(owner());
    let mut config = tiered();
    config.tiering.local_retention_bytes = None;
    config.tiering.local_retention_ms = Some(1000);
    let log = filled(&node, config);
    upload_to(&log, 60);
    maintain_for_years(&node, true);
    assert_eq!(log.offsets().local_start, offset(0));
    maintain_for_years(&node, false);
    assert_eq!(log.offsets().local_start, offset(60));
}

#[test]
fn compaction_goes_on_during_a_suspension_and_keeps_tombstones() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        min_cleanable_dirty_ratio: 0.0,
        ..compacted()
    });
    append_flushed(&node, &log, keyed(0, Some(1)));
    append_flushed(&node, &log, keyed(0, None));
    for (is_suspended, first_offset) in [(true, 1), (true, 1), (true, 1), (false, 5)] {
        append_flushed(&node, &log, keyed(9, Some(0)));
        maintain_for_years(&node, is_suspended);
        assert_eq!(read_all(&log)[0].offset, first_offset);
    }
}

#[test]
fn producers_do_not_expire_for_a_clock_that_was_ahead_at_the_start() {
    let node = Node::start(SimDisk::new());
    node.use_format(4);
    drop(filled(&node, small_segments()));
    node.maintain();
    node.manager.close().expect("closed");
    node.wal.shutdown().expect("shut down");
    let node = Node::start_at(node.disk.kill(), true, wal_options(), START_MS + YEAR_MS);
    let node = node.expect("starts");
    node.clock.expiry_lag_ms.store(YEAR_MS, Ordering::Relaxed);
    let log = node.log(small_segments());
    node.maintain();
    assert_eq!(log.producers().len(), 1);
    node.clock.advance(DAY_MS);
    node.maintain();
    assert_eq!(log.producers(), []);
}
