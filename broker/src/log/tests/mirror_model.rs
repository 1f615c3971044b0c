//! A mirror copies a random source log in random responses, and crashes in between. It ends with the
//! source's batches, and with the producers that a follower of the source would have.

use chronik_base::record::{EndTransactionMarker, TransactionResult};
use proptest::prelude::*;

use super::follower::{flush, follow, stored};
use super::mirror::{batches_of, commit, copy};
use super::*;

#[derive(Debug, Clone)]
struct SourceBatch {
    /// The offsets before it that compaction has removed.
    gap: i64,
    /// The elections within that gap, or before the batch.
    elections: i32,
    producer: i64,
    kind: u8,
    records: i32,
}

#[derive(Debug, Clone)]
struct Fetch {
    max_bytes: usize,
    is_flushed: bool,
    has_checkpoint: bool,
    crash: Option<u64>,
}

fn source_batches() -> impl Strategy<Value = Vec<SourceBatch>> {
    let rarely = |most: i32| prop_oneof![3 => Just(0), 1 => 1..most];
    let fields = (rarely(20), rarely(3), 0..3_i64, 0..6_u8, 1..12);
    let batch = fields.prop_map(|(gap, elections, producer, kind, records)| SourceBatch {
        gap: gap.into(),
        elections,
        producer,
        kind,
        records,
    });
    prop::collection::vec(batch, 1..25)
}

fn fetches() -> impl Strategy<Value = Vec<Fetch>> {
    let crash = prop::option::weighted(0.25, any::<u64>());
    let fields = (0..2500_usize, any::<bool>(), any::<bool>(), crash);
    let fetch = fields.prop_map(|(max_bytes, is_flushed, has_checkpoint, crash)| Fetch {
        max_bytes,
        is_flushed,
        has_checkpoint,
        crash,
    });
    prop::collection::vec(fetch, 0..10)
}

fn encode(batches: &[SourceBatch]) -> Vec<(BatchHeader, Bytes)> {
    let (mut end, mut epoch) = (0, 0);
    let encode = |batch: &SourceBatch| {
        let (base, id) = (end + batch.gap, ProducerId::new(batch.producer));
        let plain = BatchBuilder::new(Compression::None);
        let mut builder = match batch.kind {
            0 => BatchBuilder::new(Compression::Lz4),
            1 => plain.idempotent(id.next().next().next(), ProducerEpoch::FIRST, base as i32),
            2 | 3 => plain.transactional(id, ProducerEpoch::FIRST, base as i32),
            kind => {
                let marker = EndTransactionMarker {
                    result: TransactionResult::from_is_commit(kind == 4),
                    coordinator_epoch: batch.records,
                };
                BatchBuilder::transaction_marker(START_MS, id, ProducerEpoch::FIRST, marker)
            }
        };
        for _ in (0..batch.records).filter(|_| batch.kind < 4) {
            builder = builder.record(START_MS, Some(b"key"), Some(&[1; 20]));
        }
        epoch += batch.elections;
        let bytes = stored(&builder.build(), base, epoch);
        let header = BatchHeader::read_stored(&bytes).expect("valid");
        end = header.end().get();
        (header, bytes)
    };
    batches.iter().map(encode).collect()
}

/// What the source sends for an offset. Its last batch may be incomplete.
fn response(source: &[(BatchHeader, Bytes)], from: Offset, max_bytes: usize) -> Bytes {
    let later = source.iter().filter(|it| it.0.end() > from);
    later.flat_map(|it| it.1.clone()).take(max_bytes).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn mirror_rules_2_4_6_a_mirror_has_the_batches_and_the_producers_of_its_source(
        batches in source_batches(),
        fetches in fetches(),
    ) {
        let source = encode(&batches);
        let mut node = Node::start(SimDisk::new());
        let mut log = node.log(small_segments());
        for fetch in fetches {
            let records = response(&source, log.offsets().log_end, fetch.max_bytes);
            prop_assert_eq!(copy(&log, &[records]).stop, None);
            if fetch.is_flushed {
                commit(&node, &log);
            }
            if fetch.has_checkpoint {
                node.maintain();
            }
            if let Some(seed) = fetch.crash {
                let flushed_end = log.offsets().flushed_end;
                drop(log);
                node = node.crash(seed);
                log = node.log(small_segments());
                prop_assert!(log.offsets().log_end >= flushed_end);
            }
        }
        copy(&log, &[response(&source, log.offsets().log_end, usize::MAX)]);
        commit(&node, &log);
        let mut copied = batches_of(&log);
        copied.retain(|it| it.0.count > 0);
        prop_assert_eq!(&copied, &source);

        // A consumer may be anywhere up to the next batch, in any epoch up to that of this batch.
        let mut previous = 0;
        for (header, _) in &source {
            for epoch in (previous..header.leader_epoch).map(LeaderEpoch::new) {
                let end = log.end_offset_for_epoch(epoch).map(|(_, end)| end);
                prop_assert_eq!(end, Some(header.base()));
            }
            previous = header.leader_epoch;
        }

        let other = Node::start(SimDisk::new());
        let follower = other.log(small_segments());
        for (_, bytes) in source {
            follow(&follower, follower.offsets().log_end.get(), bytes).expect("it continues");
        }
        flush(&other);
        let end = log.offsets().log_end;
        follower.advance_high_watermark(end);
        prop_assert_eq!(log.offsets(), follower.offsets());
        prop_assert_eq!(log.producers(), follower.producers());
        let aborted = |log: &Log| log.state().aborted_transactions(Offset::FIRST, end);
        prop_assert_eq!(aborted(&log), aborted(&follower));
    }
}
