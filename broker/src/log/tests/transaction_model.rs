//! Arbitrary transactions, truncations, compactions and crashes. A `read_committed` consumer of the
//! log, or of a follower's copy, always sees what a simple model says.

use std::collections::BTreeSet;

use chronik_base::io::disk::Disk;
use chronik_base::record::{EndTransactionMarker, TransactionResult};
use chronik_base::testing::short_or_long;
use proptest::prelude::*;

use super::transactions::files_with_suffix;
use super::*;

/// A batch with one offset.
#[derive(Debug, Clone, Copy)]
enum Entry {
    Record { producer: i64, key: u8 },
    Marker { producer: i64, commits: bool },
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Append(Entry),
    /// Moves the high watermark to so many batches before the end.
    Replicate(usize),
    /// Removes so many batches, if they are not committed.
    Truncate(usize),
    /// Deletes half of the stable records.
    DeleteRecords,
    Checkpoint,
    /// Retention and compaction, so many days later. Producers expire after one.
    Maintain(i64),
    Crash(u64),
    /// A power loss at this operation of `Maintain`.
    CrashInMaintenance(u64),
    /// A restart without the newest file that has this suffix.
    Lose(&'static str),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        16 => (0..3i64, 0..3u8).prop_map(|(producer, key)| Step::Append(Entry::Record { producer, key })),
        12 => (0..3i64, any::<bool>()).prop_map(|(producer, commits)| Step::Append(Entry::Marker { producer, commits })),
        4 => (0..4usize).prop_map(Step::Replicate),
        2 => (1..6usize).prop_map(Step::Truncate),
        1 => Just(Step::DeleteRecords),
        2 => Just(Step::Checkpoint),
        5 => (0..2i64).prop_map(Step::Maintain),
        1 => any::<u64>().prop_map(Step::Crash),
        1 => (1..60u64).prop_map(Step::CrashInMaintenance),
        2 => prop::sample::select(vec![".txnindex", ".snapshot"]).prop_map(Step::Lose),
    ]
}

fn open(node: &Node) -> Arc<Log> {
    node.log(LogConfig {
        segment_bytes: 400,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: 0,
        ..compacted()
    })
}

fn append_entry(log: &Log, entry: Entry) {
    let epoch = ProducerEpoch::FIRST;
    let (origin, batch) = match entry {
        Entry::Record { producer, key } => (
            AppendOrigin::TransactionalCoordinator(Verification::Disabled),
            BatchBuilder::new(Compression::None)
                .transactional(ProducerId::new(producer), epoch, -1)
                .record(START_MS, Some(&[key]), Some(b"x")),
        ),
        Entry::Marker { producer, commits } => {
            let result = if commits {
                TransactionResult::Commit
            } else {
                TransactionResult::Abort
            };
            let marker = EndTransactionMarker {
                result,
                coordinator_epoch: 0,
            };
            (
                AppendOrigin::Marker(TransactionVersion::V1),
                BatchBuilder::transaction_marker(
                    START_MS,
                    ProducerId::new(producer),
                    epoch,
                    marker,
                ),
            )
        }
    };
    append_from(origin, log, batch.build(), 0).expect("appended");
}

/// The offsets of the records that a consumer keeps. Like Kafka's, it skips a producer's records from
/// the start of a listed transaction to the producer's next marker.
fn consume(log: &Log, max_bytes: usize) -> BTreeSet<usize> {
    let mut request = LogReadRequest {
        from: log.offsets().log_start,
        upto: log.offsets().last_stable,
        max_bytes,
        at_least_one: true,
        isolation: FetchIsolation::TxnCommitted,
        may_block: true,
        min_region_bytes: None,
    };
    let mut kept = BTreeSet::new();
    loop {
        let mut read = log.read(request).expect("readable");
        let Some(end) = read.end else { return kept };
        let mut rest = &read.data[0][..];
        while !rest.is_empty() {
            let header = BatchHeader::read_stored(rest).expect("a whole batch");
            let has_begun = |(id, first): &(ProducerId, Offset)| {
                id.get() == header.producer_id && *first <= header.base()
            };
            if header.is_control() {
                read.aborted.retain(|aborted| !has_begun(aborted));
            } else if header.count > 0 && !read.aborted.iter().any(has_begun) {
                kept.insert(header.base_offset as usize);
            }
            rest = &rest[header.size()..];
        }
        request.from = end;
    }
}

#[derive(Default)]
struct Model {
    entries: Vec<Entry>,
    high_watermark: usize,
    /// With it most checkpoints have no producer snapshot.
    writes_format_4: bool,
}

impl Model {
    /// Whether a record's transaction was committed. `None` without a marker below the high
    /// watermark.
    fn outcome(&self, at: usize, of: i64) -> Option<bool> {
        self.entries[at..self.high_watermark]
            .iter()
            .find_map(|entry| match *entry {
                Entry::Marker { producer, commits } if producer == of => Some(commits),
                _ => None,
            })
    }

    fn check(&self, log: &Log) {
        log.advance_high_watermark(offset(self.high_watermark as i64));
        let mut last_stable = self.high_watermark;
        let mut committed = BTreeSet::new();
        let mut newest_of_key = [None; 3];
        for at in log.offsets().log_start.get() as usize..self.high_watermark {
            let Entry::Record { producer, key } = self.entries[at] else {
                continue;
            };
            let Some(commits) = self.outcome(at, producer) else {
                last_stable = at;
                break;
            };
            if commits {
                committed.insert(at);
                newest_of_key[usize::from(key)] = Some(at);
            }
        }
        assert_eq!(log.offsets().last_stable, offset(last_stable as i64));
        let kept = consume(log, 1);
        assert_eq!(kept, consume(log, 1000));
        assert!(kept.is_subset(&committed), "{kept:?} of {committed:?}");
        for at in newest_of_key.iter().flatten() {
            assert!(kept.contains(at), "{at} is not in {kept:?}");
        }
    }

    fn run(&mut self, node: Node, step: Step) -> Node {
        let log = open(&node);
        if self.writes_format_4 {
            node.use_format(4);
        }
        // Half of the compactions have room for two keys only, and so end within a segment.
        node.manager.set_options(LogManagerOptions {
            cleaner_dedupe_bytes: [90, 1 << 20][self.entries.len() % 2],
            ..manager_options()
        });
        let before_end = |count| {
            self.entries
                .len()
                .saturating_sub(count)
                .max(self.high_watermark)
        };
        match step {
            Step::Append(entry) => {
                append_entry(&log, entry);
                self.entries.push(entry);
            }
            Step::Replicate(count) => {
                node.wal.sync_all().expect("synced");
                self.high_watermark = before_end(count);
            }
            Step::Truncate(count) => log
                .truncate_to(offset(before_end(count) as i64), TruncationReason::Recopy)
                .expect("cut"),
            Step::DeleteRecords => {
                log.advance_log_start(
                    offset(log.offsets().last_stable.get() / 2),
                    StartReason::Leader,
                );
            }
            Step::Checkpoint => node.manager.checkpoint(false).expect("checkpointed"),
            Step::Maintain(days) => {
                node.clock.advance(5000 + days * 86_400_000);
                node.maintain();
            }
            Step::Crash(seed) => return node.crash(seed),
            Step::CrashInMaintenance(point) => {
                node.wal.sync_all().expect("synced");
                node.clock.advance(5000);
                node.disk.crash_at(point);
                let outcome = node
                    .manager
                    .maintain()
                    .and_then(|()| node.manager.compact_due());
                assert!(outcome.is_ok() || node.disk.has_crashed());
                return node.crash(point);
            }
            Step::Lose(suffix) => {
                node.manager.close().expect("closed");
                node.wal.shutdown().expect("shut down");
                let disk = node.disk.kill();
                if let Some(path) = files_with_suffix(&disk, suffix).iter().max() {
                    disk.remove_file(path).expect("removed");
                }
                return Node::try_start(disk, true).expect("starts");
            }
        }
        node
    }

    /// Checks a new follower that has copied the log.
    fn check_copy(&self, leader: &Log) {
        let node = Node::start(SimDisk::new());
        let log = open(&node);
        let (mut from, end) = (leader.offsets().log_start, leader.offsets().flushed_end);
        log.truncate_fully_and_start_at(LocalStart::at(from), TruncationReason::Recopy)
            .expect("started");
        while let Some(batch) = read(leader, from, end, 1).expect("readable").data.pop() {
            from = log
                .append_as_follower(from, batch, Admission::unbounded())
                .expect("appended");
        }
        node.wal.sync_all().expect("synced");
        self.check(&log);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(short_or_long(16, 48)))]
    #[test]
    fn a_consumer_sees_only_committed_transactions(
        steps in prop::collection::vec(step(), 1..200),
        writes_format_4 in any::<bool>(),
    ) {
        let mut model = Model { writes_format_4, ..Model::default() };
        let mut node = Node::start(SimDisk::new());
        for step in steps {
            node = model.run(node, step);
            let log = open(&node);
            model.entries.truncate(log.offsets().log_end.get() as usize);
            model.check(&log);
        }
        node.wal.sync_all().expect("synced");
        model.check_copy(&open(&node));
    }
}
