//! Arbitrary batches of producers, checkpoints without snapshots, truncations and crashes. The
//! producer state and the aborted transactions are always those that all batches lead to.

use chronik_base::record::{EndTransactionMarker, TransactionResult};
use chronik_base::testing::short_or_long;
use proptest::prelude::*;

use super::*;
use crate::log::checkpoint_policy::MAX_SNAPSHOT_AGE_MS;
use crate::log::producer_state::ProducerStateManager;

#[derive(Debug, Clone, Copy)]
enum Step {
    Plain,
    /// Producers from 2 on are transactional.
    Record(i64),
    Marker(i64, bool),
    Checkpoint,
    /// Lets the snapshot get old.
    Wait,
    /// Removes so many batches, if they are above the log start.
    Truncate(usize),
    /// Deletes the older half of the records, and the segments that they leave empty.
    DeleteRecords,
    Crash(u64),
    CrashInCheckpoint(u64),
    Kill,
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => Just(Step::Plain),
        14 => (0..4i64).prop_map(Step::Record),
        5 => (2..4i64, any::<bool>()).prop_map(|(id, commits)| Step::Marker(id, commits)),
        8 => Just(Step::Checkpoint),
        1 => Just(Step::Wait),
        1 => (1..6usize).prop_map(Step::Truncate),
        1 => Just(Step::DeleteRecords),
        2 => any::<u64>().prop_map(Step::Crash),
        2 => (1..50u64).prop_map(Step::CrashInCheckpoint),
        1 => Just(Step::Kill),
        1 => Just(Step::Restart),
    ]
}

struct Model {
    config: LogConfig,
    /// One for each offset.
    batches: Vec<(BatchHeader, Option<EndTransactionMarker>)>,
    /// The highest log start that was ever set. Nothing below it is truncated.
    committed: usize,
}

impl Model {
    fn append(&mut self, log: &Log, batch: BatchBuilder, marker: Option<EndTransactionMarker>) {
        let batch = batch.build();
        let mut header = BatchHeader::read(&batch).expect("a batch");
        let appended = match marker {
            None => append(log, batch, 0),
            Some(_) => append_from(AppendOrigin::Coordinator, log, batch, 0),
        };
        header.base_offset = appended.expect("appended").base_offset.get();
        assert_eq!(header.base_offset as usize, self.batches.len());
        self.batches.push((header, marker));
    }

    fn record(&self, id: i64) -> BatchBuilder {
        let is_own = |header: &BatchHeader| header.producer_id == id && !header.is_control();
        let sequence = self.batches.iter().filter(|it| is_own(&it.0)).count() as i32;
        let builder = BatchBuilder::new(Compression::None);
        let builder = if id < 2 {
            builder.idempotent(ProducerId::new(id), ProducerEpoch::FIRST, sequence)
        } else {
            builder.transactional(ProducerId::new(id), ProducerEpoch::FIRST, sequence)
        };
        builder.record(START_MS, None, Some(b"x"))
    }

    fn check(&mut self, log: &Log) {
        let offsets = log.offsets();
        self.batches.truncate(offsets.log_end.get() as usize);
        let (mut producers, mut aborted) = (ProducerStateManager::default(), Vec::new());
        for (header, marker) in &self.batches {
            aborted.extend(producers.aborted_by(header, *marker));
            producers.apply(header, *marker);
        }
        assert_eq!(log.producers(), producers.describe());
        let state = log.state();
        aborted.retain(|it| it.last >= state.segments()[0].base());
        let indexes = state
            .segments()
            .iter()
            .map(crate::log::segment::Segment::aborted);
        let found: Vec<_> = indexes.flat_map(|it| it.read(<[_]>::to_vec)).collect();
        assert_eq!(found, aborted);
    }

    fn run(&mut self, node: Node, step: Step) -> Node {
        node.use_format(4);
        let log = node.log(self.config.clone());
        match step {
            Step::Plain => {
                let batch = BatchBuilder::new(Compression::None).record(START_MS, None, None);
                self.append(&log, batch, None);
            }
            Step::Record(id) => self.append(&log, self.record(id), None),
            Step::Marker(id, commits) => {
                let results = [TransactionResult::Abort, TransactionResult::Commit];
                let marker = EndTransactionMarker {
                    result: results[usize::from(commits)],
                    coordinator_epoch: 0,
                };
                let (id, epoch) = (ProducerId::new(id), ProducerEpoch::FIRST);
                let batch = BatchBuilder::transaction_marker(START_MS, id, epoch, marker);
                self.append(&log, batch, Some(marker));
            }
            Step::Checkpoint => node.manager.checkpoint(false).expect("checkpointed"),
            Step::Wait => node.clock.advance(MAX_SNAPSHOT_AGE_MS as i64),
            // A truncation below the last snapshot forgets producers whose batches are deleted.
            Step::Truncate(count) if self.committed == 0 => {
                let to = self.batches.len().saturating_sub(count);
                log.truncate_to(offset(to as i64), TruncationReason::Recopy)
                    .expect("truncated");
            }
            Step::Truncate(_) => {}
            Step::DeleteRecords => {
                node.wal.sync_all().expect("synced");
                self.committed = self.committed.max(self.batches.len() / 2);
                log.advance_high_watermark(offset(self.committed as i64));
                log.advance_log_start(offset(self.committed as i64), StartReason::Leader);
                node.maintain();
            }
            Step::Crash(seed) => return node.crash(seed),
            Step::CrashInCheckpoint(point) => {
                node.wal.sync_all().expect("synced");
                node.disk.crash_at(point);
                assert!(node.manager.checkpoint(false).is_ok() || node.disk.has_crashed());
                return node.crash(point);
            }
            Step::Kill => return Node::start(node.disk.kill()),
            Step::Restart => return node.restart(),
        }
        node
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(short_or_long(24, 64)))]
    #[test]
    fn the_producer_state_is_that_of_all_batches(
        steps in prop::collection::vec(step(), 1..120),
        segment_bytes in prop::sample::select(vec![700, 100_000]),
    ) {
        let config = LogConfig { segment_bytes, ..small_segments() };
        let mut model = Model { config, batches: Vec::new(), committed: 0 };
        let mut node = Node::start(SimDisk::new());
        for step in steps {
            node = model.run(node, step);
            model.check(&node.log(model.config.clone()));
        }
    }
}
