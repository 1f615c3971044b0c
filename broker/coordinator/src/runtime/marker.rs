//! The end of a transaction, as the coordinators write it to a partition.

use bytes::Bytes;
use chronik_base::ids::{ProducerEpoch, ProducerId};
use chronik_base::record::{
    BatchBuilder, EndTransactionMarker, TransactionResult, TransactionVersion,
};

/// One instance of a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionMarker {
    pub producer: Producer,
    pub result: TransactionResult,
    /// The leader epoch of the transaction's partition of `__transaction_state`.
    pub coordinator_epoch: i32,
    pub version: TransactionVersion,
}

impl TransactionMarker {
    pub fn batch(&self, now_ms: i64) -> Bytes {
        let record = EndTransactionMarker {
            result: self.result,
            coordinator_epoch: self.coordinator_epoch,
        };
        BatchBuilder::transaction_marker(now_ms, self.producer.id, self.producer.epoch, record)
            .build()
    }
}
