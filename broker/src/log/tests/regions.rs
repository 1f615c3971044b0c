//! Tests of reads that return a region of a file instead of a copy.

use std::sync::mpsc;

use chronik_base::io::disk::sim::Damage;
use chronik_base::io::disk::{Disk as _, OpenMode};
use proptest::prelude::*;

use super::*;
use crate::log::LogListener;

fn request(from: i64, upto: i64, max_bytes: usize, min_region_bytes: usize) -> LogReadRequest {
    LogReadRequest {
        from: offset(from),
        upto: offset(upto),
        max_bytes,
        at_least_one: true,
        isolation: FetchIsolation::HighWatermark,
        may_block: false,
        min_region_bytes: Some(min_region_bytes),
    }
}

/// A log of 200 batches with one record, whose index is partly in its file.
fn long_log(node: &Node) -> Arc<Log> {
    let log = node.log(LogConfig {
        index_interval_bytes: 100,
        ..LogConfig::default()
    });
    for _ in 0..200 {
        append_flushed(node, &log, batch(&[&"v".repeat(100)]));
    }
    node.maintain();
    log
}

#[test]
fn a_large_read_from_the_page_cache_is_a_region() {
    let node = Node::start(SimDisk::new());
    let log = long_log(&node);
    let one = batch(&[&"v".repeat(100)]).len();
    let read = log.read(request(3, 200, 50 * one + 1, 1000)).expect("read");
    assert_eq!(read.region.map(|region| region.len()), Some(50 * one));
    assert_eq!((read.data.len(), read.end), (0, Some(offset(53))));

    let few = log.read(request(3, 5, 50 * one, 1000)).expect("read");
    assert_eq!((few.region, few.data.concat().len()), (None, 2 * one));

    node.disk.set_cold(true);
    let cold = log.read(request(3, 200, 50 * one, 1000));
    assert!(matches!(cold, Err(ReadError::WouldBlock)), "{cold:?}");
}

#[test]
fn a_region_has_no_damaged_batch() {
    let node = Node::start(SimDisk::new());
    let log = long_log(&node);
    let one = batch(&[&"v".repeat(100)]).len();
    let intact = read(&log, offset(3), offset(30), 50 * one).expect("read");
    node.wal.sync_all().expect("synced");
    let path = crate::log::files::segment_path(folder(), Offset::FIRST);
    let in_a_value = Damage::FlipBit(8 * (31 * one as u64 - 10));
    node.disk.damage(&path, &in_a_value).expect("there");
    let request = |from| LogReadRequest {
        may_block: true,
        ..request(from, 200, 50 * one, 1000)
    };
    let before = log.read(request(3)).expect("read");
    assert_eq!((before.region, before.data), (None, intact.data));
    assert!(log.is_damaged() && log.read(request(30)).is_err());
}

#[test]
fn a_large_read_from_the_disk_is_loaded_into_the_page_cache_and_is_a_region() {
    let node = Node::start(SimDisk::new());
    let log = long_log(&node);
    let one = batch(&[&"v".repeat(100)]).len();
    let cached = request(3, 200, 50 * one, 1000);
    let expected = log.read(cached).expect("read").region.expect("a region");
    let path = crate::log::files::segment_path(folder(), Offset::FIRST);
    let file = node.disk.open(&path, OpenMode::Read).expect("there");
    file.evict_before(u64::MAX).expect("evicted");
    assert!(matches!(log.read(cached), Err(ReadError::WouldBlock)));

    let blocking = LogReadRequest {
        may_block: true,
        ..cached
    };
    let read = log.read(blocking).expect("read");
    let region = read.region.expect("a region");
    assert!(log.read(cached).is_ok(), "it is in the page cache");
    assert_eq!(region.read(usize::MAX).ok(), expected.read(usize::MAX).ok());
    assert_eq!(read.end, Some(offset(53)));

    // The kernel may evict the pages at once. Then the batches are copied.
    node.disk.set_cold(true);
    let copy = log.read(blocking).expect("read");
    assert_eq!((copy.region, copy.end), (None, Some(offset(53))));
}

#[test]
fn a_leader_keeps_its_records_in_the_page_cache_and_a_follower_only_the_newest() {
    let (leader, follower) = (Node::start(SimDisk::new()), Node::start(SimDisk::new()));
    let (original, copy) = (long_log(&leader), follower.log(LogConfig::default()));
    let path = crate::log::files::segment_path(folder(), Offset::FIRST);
    let is_cached = |node: &Node, from_end: u64| {
        // The sync pass runs after all writeback jobs.
        node.wal.sync_all().expect("synced");
        let file = node.disk.open(&path, OpenMode::Read).expect("there");
        let position = file.len().expect("a length") - from_end;
        file.read_cached_at(&mut [0], position).is_ok()
    };
    assert!(is_cached(&leader, 20_000));
    let replicate = |offsets: std::ops::Range<i64>| {
        for from in offsets {
            let batch = read(&original, offset(from), offset(from + 1), 1000).expect("read");
            copy.append_as_follower(offset(from), batch.data[0].clone(), Admission::unbounded())
                .expect("appended");
            follower.wal.sync_all().expect("synced");
        }
    };
    replicate(0..100);
    assert!(!is_cached(&follower, 12_000) && is_cached(&follower, 2000));

    // A consumer that fetches from the follower ends that.
    read(&copy, offset(99), offset(100), 1000).expect("read");
    replicate(100..200);
    assert!(is_cached(&follower, 12_000));
}

#[test]
fn a_region_fails_after_a_truncation_even_if_the_file_has_grown_again() {
    let node = Node::start(SimDisk::new());
    let log = long_log(&node);
    let read = log.read(request(0, 200, 1 << 20, 1000)).expect("read");
    let region = read.region.expect("a region");
    log.truncate_to(offset(100), TruncationReason::Recopy)
        .expect("truncated");
    for _ in 0..100 {
        append_flushed(&node, &log, batch(&[&"w".repeat(100)]));
    }
    let error = region
        .read(usize::MAX)
        .expect_err("these are other records");
    assert!(error.to_string().contains("was truncated"), "{error}");
}

#[test]
fn a_read_after_a_truncation_does_not_trust_the_end_of_an_earlier_region() {
    let node = Node::start(SimDisk::new());
    let log = long_log(&node);
    let earlier = log.read(request(0, 150, 1 << 20, 1000)).expect("read");
    assert!(earlier.region.is_some());
    log.truncate_to(offset(100), TruncationReason::Recopy)
        .expect("truncated");
    for _ in 0..300 {
        append_flushed(&node, &log, batch(&["short"]));
    }
    let read = read(&log, offset(150), offset(151), 1 << 20).expect("read");
    let header = BatchHeader::read(&read.data.concat()).expect("a batch");
    assert_eq!(header.base_offset, 150);
}

#[test]
fn regions_get_a_quarter_of_the_open_files_and_further_reads_are_copied() {
    let node = Node::start(SimDisk::new());
    let log = long_log(&node);
    let read = || log.read(request(0, 200, 1 << 20, 1000)).expect("read");
    let mut held: Vec<_> = (0..wal_options().open_files / 4).map(|_| read()).collect();
    assert!(held.iter().all(|read| read.region.is_some()));
    assert_eq!((read().region, read().data.len()), (None, 1));
    held.pop();
    assert!(read().region.is_some());
}

#[test]
fn the_batches_before_the_lost_end_of_a_file_are_read() {
    let node = Node::start(SimDisk::new());
    let log = long_log(&node);
    let path = crate::log::files::segment_path(folder(), Offset::FIRST);
    let file = node.disk.open(&path, OpenMode::Write).expect("there");
    let one = batch(&[&"v".repeat(100)]).len() as u64;
    file.set_len(100 * one).expect("cut");
    let read = log.read(request(0, 200, 1 << 20, 1000)).expect("read");
    assert_eq!(read.end, Some(offset(100)));
}

/// A log whose first segment is compacted during the next read of it. Its offsets 0 to 49 go, and
/// the others are left with the same size (`is_even`), or each with another.
fn compacted_during_the_next_read(node: &Node, is_even: bool) -> Arc<Log> {
    let log = node.log(LogConfig {
        segment_bytes: 1 << 20,
        segment_ms: 1000,
        ..compacted()
    });
    for number in 0..200_u8 {
        let key = if number < 50 { 50 } else { number };
        let value = vec![b'v'; if is_even { 100 } else { number.into() }];
        let timestamp = START_MS + i64::from(number);
        let batch =
            BatchBuilder::new(Compression::None).record(timestamp, Some(&[key]), Some(&value));
        append_flushed(node, &log, batch.build());
    }
    node.clock.advance(10_000);
    node.manager.maintain().expect("maintained");
    let compacted = Arc::clone(&log);
    node.disk.before_next_read(".log", move || {
        compact(&compacted, None).expect("compacted");
    });
    log
}

#[test]
fn a_read_does_not_mix_a_segment_with_the_one_that_replaces_it() {
    for is_even in [false, true] {
        for (from, min_region_bytes) in [(0, Some(1000)), (100, Some(1000)), (100, None)] {
            let node = Node::start(SimDisk::new());
            let log = compacted_during_the_next_read(&node, is_even);
            let read = log.read(LogReadRequest {
                may_block: true,
                min_region_bytes,
                ..request(from, 200, 5000, 0)
            });
            let read = read.expect("read");
            let bytes = match read.region {
                Some(region) => region.read(usize::MAX).expect("read").to_vec(),
                None => read.data.concat(),
            };
            let (mut rest, mut next) = (&bytes[..], offset(from.max(50)));
            while !rest.is_empty() {
                let header = BatchHeader::read_stored(rest).expect("a whole batch");
                assert_eq!(header.base(), next, "from {from}, {min_region_bytes:?}");
                (rest, next) = (&rest[header.size()..], header.end());
            }
            assert_eq!(read.end, Some(next));
        }
        let node = Node::start(SimDisk::new());
        let log = compacted_during_the_next_read(&node, is_even);
        let found = log.offset_for_timestamp(START_MS + 100, offset(200));
        assert_eq!(found.expect("read").map(|it| it.offset), Some(offset(100)));
    }
}

/// Reports the flushed end of a log.
struct Forward(mpsc::Sender<Offset>);

impl LogListener for Forward {
    fn flushed(&self, end: Offset) {
        self.0.send(end).expect("the test waits");
    }

    fn refused(&self, _: Offset) {}

    fn is_leader(&self) -> bool {
        true
    }
}

#[test]
fn a_region_ends_before_the_deferred_writes() {
    let node = Node::start(SimDisk::new());
    let log = long_log(&node);
    let (flushed, is_flushed) = mpsc::channel();
    let listener = Arc::new(Forward(flushed));
    log.set_listener(Arc::downgrade(&listener) as _);
    append(&log, batch(&["deferred"]), 0).expect("appended");
    assert_eq!(is_flushed.recv(), Ok(offset(201)));

    let first = log.read(request(0, 201, 1 << 20, 1000)).expect("read");
    assert!(first.region.is_some());
    assert_eq!(first.end, Some(offset(200)));
    let rest = log.read(request(200, 201, 1 << 20, 1)).expect("read");
    assert_eq!((rest.region, rest.end), (None, Some(offset(201))));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// With gaps from compaction, too.
    #[test]
    fn a_region_has_the_bytes_that_a_copy_would_have(
        batches in prop::collection::vec((1..4_usize, 0..400_usize, 0..60_u8), 1..150),
        index_interval_bytes in prop::sample::select(vec![1_u32, 300, 4096, 1 << 30]),
        segment_bytes in 3000..40_000_u32,
        is_compacted in any::<bool>(),
        reads in prop::collection::vec((0.0..1.0_f64, 0.0..1.2_f64, 0..30_000_usize, 1..2000_usize), 60),
        may_block in any::<bool>(),
    ) {
        let node = Node::start(SimDisk::new());
        let base = if is_compacted { compacted() } else { small_segments() };
        let log = node.log(LogConfig { segment_bytes, index_interval_bytes, ..base });
        for (records, value_bytes, key) in batches {
            let mut builder = BatchBuilder::new(Compression::None);
            for _ in 0..records {
                builder.push(START_MS, Some(&[key]), Some(&vec![key; value_bytes]), std::iter::empty());
            }
            append_flushed(&node, &log, builder.build());
        }
        node.maintain();
        let end = log.offsets().flushed_end.get() as f64;
        for (from, upto, max_bytes, min_region_bytes) in reads {
            let (from, upto) = ((from * end) as i64, (upto * end) as i64);
            // This read also loads the index.
            let copy = read(&log, offset(from), offset(upto), max_bytes).expect("read");
            let request = LogReadRequest { may_block, ..request(from, upto, max_bytes, min_region_bytes) };
            let read = log.read(request).expect("read");
            let Some(region) = read.region else {
                prop_assert_eq!(read.data, copy.data);
                continue;
            };
            let (sent, copied) = (region.read(usize::MAX).expect("read"), copy.data.concat());
            prop_assert!((min_region_bytes..=max_bytes).contains(&sent.len()));
            // A copy may end earlier, because it is taken from a buffer of a fixed size.
            prop_assert!(sent.starts_with(&copied) && !copied.is_empty());
            // The next read continues exactly after the region.
            let next = read.end.expect("a region has an end");
            prop_assert!(next <= offset(upto));
            let whole = super::read(&log, offset(from), offset(upto), 1 << 20).expect("read").data.concat();
            prop_assert!(whole.starts_with(&sent));
            if whole.len() > sent.len() {
                let rest = super::read(&log, next, offset(upto), 1 << 20).expect("read").data.concat();
                prop_assert_eq!(&whole[sent.len()..], &rest[..]);
                let header = BatchHeader::read(&rest).expect("a batch");
                prop_assert!(sent.len() + header.size() > max_bytes, "no more fits");
            }
        }
    }
}
