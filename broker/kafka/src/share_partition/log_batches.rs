//! Splits what was read from a log into batches, and finds those that consumers must not get.

use std::collections::BTreeSet;

use bytes::Bytes;
use chronik_base::record::batch::{BatchError, BatchHeader};
use chronik_core::log::ReadBatches;

use super::LogBatch;

/// Returns the batches of a read, and the bytes of each. Share consumers learn nothing about
/// transactions, so it is the broker that leaves out the records in `read.aborted`.
pub fn split_batches(read: ReadBatches) -> Result<(Vec<LogBatch>, Vec<Bytes>), BatchError> {
    let mut aborted = read.aborted;
    aborted.sort_unstable_by_key(|(_, first)| *first);
    let mut aborted = aborted.into_iter().peekable();
    // The producers whose current transaction ends with an abort.
    let mut aborting = BTreeSet::new();
    let (mut batches, mut bytes) = (Vec::new(), Vec::new());
    for mut data in read.data {
        while !data.is_empty() {
            let header = BatchHeader::read_stored(&data)?;
            while let Some((producer, _)) = aborted.next_if(|(_, first)| *first < header.end()) {
                aborting.insert(producer.get());
            }
            if header.is_control() {
                aborting.remove(&header.producer_id);
            }
            let is_aborted = header.is_transactional() && aborting.contains(&header.producer_id);
            batches.push(LogBatch {
                first_offset: header.base_offset,
                last_offset: header.last_offset(),
                is_deliverable: header.count > 0 && !header.is_control() && !is_aborted,
            });
            bytes.push(data.split_to(header.size()));
        }
    }
    Ok((batches, bytes))
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
    use chronik_base::record::batch::set_offset_and_epoch;
    use chronik_base::record::{
        BatchBuilder, Compression, EndTransactionMarker, TransactionResult,
    };

    use super::*;

    #[test]
    fn markers_and_aborted_records_are_not_deliverable() {
        let (one, other, epoch) = (ProducerId::new(1), ProducerId::new(2), ProducerEpoch::FIRST);
        let record = |producer| {
            BatchBuilder::new(Compression::None)
                .transactional(producer, epoch, 0)
                .record(0, None, None)
        };
        let marker = |result| {
            let marker = EndTransactionMarker {
                result,
                coordinator_epoch: 0,
            };
            BatchBuilder::transaction_marker(0, one, epoch, marker)
        };
        let log = [
            record(one),
            marker(TransactionResult::Commit),
            record(one),
            record(other),
            record(one),
            marker(TransactionResult::Abort),
            record(one),
        ];
        let data = (0..).zip(log).flat_map(|(offset, batch)| {
            let mut bytes = batch.build_vec();
            set_offset_and_epoch(&mut bytes, Offset::new(offset), LeaderEpoch::FIRST);
            bytes
        });
        let read = ReadBatches {
            data: vec![data.collect()],
            aborted: vec![(one, Offset::new(2))],
            end: Some(Offset::new(7)),
            region: None,
        };
        let (batches, _) = split_batches(read).expect("the batches are valid");
        let deliverable = batches.iter().filter(|batch| batch.is_deliverable);
        assert_eq!(
            deliverable.map(|it| it.first_offset).collect::<Vec<_>>(),
            [0, 3, 6]
        );
    }
}
