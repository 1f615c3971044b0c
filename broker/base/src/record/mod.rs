//! Kafka's record format, version 2 (KIP-98): record batches, as they are stored in logs and sent
//! in Produce requests and Fetch responses.
//!
//! - [`BatchBuilder`] makes a batch.
//! - [`batch::BatchHeader`] reads a batch's header and checks it.
//! - [`compression::decompress`] and [`records::Records`] read its records.

pub mod batch;
mod builder;
pub mod compression;
mod control;
pub mod records;

pub use batch::TimestampType;
pub use builder::BatchBuilder;
pub use compression::{Compression, CompressionLevels};
pub use control::{EndTransactionMarker, TransactionResult, TransactionVersion};

/// An invalid record of a refused batch, as reported to the producer (KIP-467).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordError {
    /// The record's index in the batch.
    pub index: i32,
    /// What is wrong with it.
    pub message: String,
}
