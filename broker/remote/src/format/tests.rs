use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use chronik_base::record::{BatchBuilder, Compression, EndTransactionMarker, TransactionResult};
use chronik_base::testing::short_or_long;
use proptest::prelude::*;

use super::part::{Reader, Writer};
use super::*;
use crate::testing::{self, partition, stored};
use crate::upload::UploadOptions;

/// A batch of producer 0 is in no transaction. For the others, an outcome ends the transaction.
type Step = (i64, Option<bool>, usize);

/// A log in which all transactions have ended.
#[derive(Debug, Default)]
struct ModelLog {
    batches: Vec<Bytes>,
    end: i64,
    /// Producer, first offset, marker's offset, and whether it was aborted.
    transactions: Vec<(ProducerId, Offset, Offset, bool)>,
    open: BTreeMap<ProducerId, Offset>,
}

impl ModelLog {
    fn new(steps: &[Step]) -> Self {
        let mut log = Self::default();
        for &(producer, outcome, records) in steps {
            let id = ProducerId::new(producer);
            match outcome.filter(|_| producer > 0) {
                Some(is_aborted) => log.end_transaction(id, is_aborted),
                None => log.add_records(id, records),
            }
        }
        for id in log.open.clone().into_keys() {
            log.end_transaction(id, id.get() % 2 == 0);
        }
        log
    }

    fn push(&mut self, builder: BatchBuilder) {
        let (count, offset) = (builder.count() as i64, Offset::new(self.end));
        self.batches
            .push(stored(builder.build(), offset, LeaderEpoch::new(3)));
        self.end += count;
    }

    fn add_records(&mut self, id: ProducerId, records: usize) {
        let mut builder = BatchBuilder::new(Compression::None);
        if id.get() > 0 {
            builder = builder.transactional(id, ProducerEpoch::new(2), 0);
            self.open.entry(id).or_insert(Offset::new(self.end));
        }
        for _ in 0..records {
            builder = builder.record(self.end * 7 % 100, None, Some(b"a value"));
        }
        self.push(builder);
    }

    fn end_transaction(&mut self, id: ProducerId, is_aborted: bool) {
        if let Some(first) = self.open.remove(&id) {
            self.transactions
                .push((id, first, Offset::new(self.end), is_aborted));
        }
        let marker = EndTransactionMarker {
            result: TransactionResult::from_is_commit(!is_aborted),
            coordinator_epoch: 0,
        };
        self.push(BatchBuilder::transaction_marker(
            0,
            id,
            ProducerEpoch::new(2),
            marker,
        ));
    }

    /// What a log lists for a `read_committed` read.
    fn aborted(&self, from: Offset, upto: Offset) -> Vec<(ProducerId, Offset)> {
        let listed = self
            .transactions
            .iter()
            .filter(|it| it.3 && it.2 >= from && it.1 < upto);
        let mut listed: Vec<_> = listed.map(|it| (it.0, it.1)).collect();
        listed.sort_unstable();
        listed
    }

    fn objects(&self, object_bytes: usize, block_bytes: usize) -> Vec<Object> {
        let sizes = UploadOptions {
            object_bytes,
            block_bytes,
            ..UploadOptions::default()
        };
        let aborted = self.aborted(Offset::FIRST, Offset::new(self.end));
        testing::objects(partition(), &self.batches, &aborted, &sizes)
    }
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let outcomes = prop::option::weighted(0.35, any::<bool>());
    prop::collection::vec((0..4_i64, outcomes, 1..6_usize), 1..40)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(short_or_long(48, 2000)))]

    #[test]
    fn objects_have_the_batches_unchanged_in_blocks_that_cover_their_offsets(
        steps in steps(), object_bytes in 1..1500_usize, block_bytes in 1..500_usize,
    ) {
        let log = ModelLog::new(&steps);
        let (mut data, mut end) = (Vec::new(), Offset::FIRST);
        for object in log.objects(object_bytes, block_bytes) {
            prop_assert_eq!(&ObjectIndex::decode(&object.index.encode()).unwrap(), &object.index);
            for block in &object.index.blocks {
                let bytes = &object.data[block.extent.position as usize..block.extent.end() as usize];
                prop_assert_eq!(block.verify(bytes), Ok(()));
                let headers: Vec<_> = batches(bytes).map(|batch| batch.unwrap().0).collect();
                prop_assert!(bytes.len() <= block_bytes || headers.len() == 1);
                prop_assert_eq!((block.start, headers[0].base()), (end, end));
                end = headers[headers.len() - 1].end();
                prop_assert_eq!(block.end, end);
                let newest = headers.iter().map(|header| header.max_timestamp).max();
                prop_assert_eq!(Some(block.max_timestamp), newest);
                data.extend_from_slice(bytes);
            }
        }
        prop_assert_eq!(data, log.batches.concat());
    }

    #[test]
    fn rule_1_an_object_alone_answers_a_read_committed_fetch_like_the_log(
        steps in steps(), object_bytes in 1..1500_usize,
    ) {
        let log = ModelLog::new(&steps);
        for Object { index, .. } in log.objects(object_bytes, 1) {
            for from in index.blocks.iter().map(|block| block.start) {
                for upto in index.blocks.iter().map(|block| block.end).filter(|end| *end > from) {
                    let mut listed = index.aborted_between(from, upto);
                    listed.sort_unstable();
                    prop_assert_eq!(listed, log.aborted(from, upto));
                }
            }
            let open = log.transactions.iter().filter(|it| it.1 < index.end && it.2 >= index.end);
            let mut open: Vec<_> = open.map(|it| (it.0, it.1, it.3)).collect();
            open.sort_unstable();
            let listed = index.open.iter().map(|it| (it.producer_id, it.first, it.is_aborted));
            prop_assert_eq!(listed.collect::<Vec<_>>(), open);
        }
    }

    #[test]
    fn rule_5_any_flipped_bit_or_lost_end_is_found(steps in steps(), at in any::<prop::sample::Index>(), bit in 0..8) {
        let object = ModelLog::new(&steps).objects(usize::MAX, usize::MAX).remove(0);
        let flipped = |bytes: &[u8]| {
            let mut bytes = bytes.to_vec();
            *at.get_mut(&mut bytes) ^= 1_u8 << bit;
            bytes
        };
        let (index, block) = (object.index.encode(), object.index.blocks[0]);
        prop_assert!(ObjectIndex::decode(&flipped(&index)).is_err());
        prop_assert!(ObjectIndex::decode(&index[..at.index(index.len())]).is_err());
        prop_assert!(block.verify(&flipped(&object.data)).is_err());
        prop_assert!(block.verify(&object.data[..at.index(object.data.len())]).is_err());
        prop_assert!(Footer::decode(&flipped(&Footer::default().encode())).is_err());
    }
}

fn three_records(offset: i64) -> Bytes {
    let batch = chronik_core::stream::testing::batch(3);
    stored(batch, Offset::new(offset), LeaderEpoch::FIRST)
}

/// Adds a batch to an object that begins at offset 11.
fn add_at_11(log_start: i64, batch: Bytes) -> Result<Object, FormatError> {
    let (start, log_start) = (Offset::new(11), Offset::new(log_start));
    let mut transactions = TransactionTracker::default();
    let mut builder = ObjectBuilder::new(partition(), start, log_start, 100, &mut transactions);
    builder.add(&[batch], &[])?;
    Ok(builder.finish().expect("a batch was added"))
}

#[test]
fn rule_5_a_damaged_batch_is_not_uploaded() {
    let mut batch = three_records(11).to_vec();
    *batch.last_mut().unwrap() ^= 1;
    let error = add_at_11(0, batch.into()).unwrap_err();
    assert!(error.to_string().contains("CRC"), "{error}");
}

#[test]
fn only_the_first_batch_of_a_log_may_begin_below_its_object() {
    let index = add_at_11(11, three_records(10)).unwrap().index;
    assert_eq!((index.start.get(), index.end.get()), (11, 13));
    let error = add_at_11(0, three_records(10)).unwrap_err();
    assert!(error.to_string().contains("10 to 12 overlaps"), "{error}");
    assert!(add_at_11(11, three_records(8)).is_err());
}

#[test]
fn an_empty_batch_is_cut_at_the_remote_end() {
    let mut bytes = three_records(10)[..61].to_vec();
    let mut header = BatchHeader::read(&bytes).unwrap();
    header.count = 0;
    header.write(&mut bytes);
    let object = add_at_11(0, bytes.into()).unwrap();
    let (header, _) = batches(&object.data).next().unwrap().unwrap();
    assert_eq!((header.base_offset, header.last_offset()), (11, 12));
}

#[test]
fn a_part_of_a_newer_release_is_told_from_a_damaged_one() {
    let part = Writer::new(*b"TEST", 2).finish();
    let error = Reader::whole(&part, *b"TEST", "index", 1).unwrap_err();
    assert!(error.is_newer());
    let message = "the index has version 2, which this release of Chronik cannot read";
    assert_eq!(error.to_string(), message);
    let mut damaged = Writer::new(*b"TEST", 1).finish();
    damaged[4] = 2;
    let error = Reader::whole(&damaged, *b"TEST", "index", 1).unwrap_err();
    assert_eq!(error, FormatError::new("the index has a wrong checksum"));
}

#[test]
fn a_count_beyond_the_end_of_a_part_allocates_nothing() {
    let mut writer = Writer::new(*b"INDX", 1);
    writer.partition(partition());
    writer.offset(Offset::FIRST);
    writer.u32(u32::MAX);
    let error = ObjectIndex::decode(&writer.finish()).unwrap_err();
    assert_eq!(error.to_string(), "the index is incomplete");
}
