//! Writes that never reach the disk, or only in part, must not cost what was durable or acknowledged.

use chronik_base::io::disk::{Disk, OpenMode};

use super::local_start::{commit, open};
use super::*;

#[test]
fn a_batch_whose_sync_has_failed_is_not_taken_from_the_page_cache() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig::default());
    append_flushed(&node, &log, batch(&["a"]));
    let node = node.restart();
    let log = node.log(LogConfig::default());
    node.disk.fail_writeback(".log", 1);
    let large = "x".repeat(2 * wal_options().direct_sync_bytes);
    append(&log, batch(&[&large]), 0).expect("appended");
    node.wal.sync_all().expect_err("the direct sync fails");

    let node = Node::start(node.disk.kill());
    let log = node.log(LogConfig::default());
    assert_eq!(log.offsets().log_end, offset(1));
    append_flushed(&node, &log, batch(&["b"]));
    node.manager.checkpoint(false).expect("checkpointed");
    assert_eq!(values(&node.crash(1).log(LogConfig::default())), ["a", "b"]);
}

#[test]
fn a_power_loss_after_a_truncation_to_the_local_start_keeps_the_producers() {
    const PRODUCERS: i64 = 28;
    let first_batch = |producer: i64| {
        let builder = BatchBuilder::new(Compression::None);
        let builder = builder.idempotent(ProducerId::new(producer), ProducerEpoch::FIRST, 0);
        builder.record(START_MS, None, Some(b"x")).build()
    };
    for (point, seed) in (1..=6).flat_map(|point| (0..4).map(move |seed| (point, seed))) {
        let node = Node::start(SimDisk::new());
        let log = open(&node, tiered());
        for producer in 0..PRODUCERS + 2 {
            append(&log, first_batch(producer), 0).expect("appended");
        }
        node.wal.sync_all().expect("synced");
        log.advance_high_watermark(offset(PRODUCERS));
        upload_to(&log, PRODUCERS);
        node.maintain();
        assert_eq!(log.offsets().local_start, offset(PRODUCERS));
        node.manager.checkpoint(true).expect("checkpointed");
        // The idle times in a snapshot that is written now differ in each of its sectors.
        node.clock.advance(60_000);
        log.truncate_to(offset(PRODUCERS), TruncationReason::Recopy)
            .expect("truncated");
        commit(&node, &log);
        let snapshot = crate::log::files::snapshot_path(folder(), offset(PRODUCERS));
        let file = node.disk.open(&snapshot, OpenMode::Read).expect("there");
        assert!(file.len().expect("a length") > 1024);

        node.disk.crash_at(point);
        let checkpointed = node.manager.checkpoint(true);
        assert!(checkpointed.is_ok() || node.disk.has_crashed());
        let node = node.crash(seed);
        let producers = open(&node, tiered()).producers().len();
        assert_eq!(producers, PRODUCERS as usize, "point {point}, seed {seed}");
    }
}
