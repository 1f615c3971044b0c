//! Control records, which tell consumers how a transaction ended (KIP-98).

use super::batch::BatchHeader;
use super::records::{Record, Records};

/// How a transaction ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionResult {
    /// Consumers with `isolation.level=read_committed` never see its records.
    Abort,
    Commit,
}

impl TransactionResult {
    pub fn from_is_commit(is_commit: bool) -> Self {
        if is_commit { Self::Commit } else { Self::Abort }
    }

    /// The type of the control record.
    pub fn control_type(self) -> i16 {
        match self {
            Self::Abort => 0,
            Self::Commit => 1,
        }
    }

    /// `None` if it is another type of control record.
    pub fn from_control_type(control_type: i16) -> Option<Self> {
        [Self::Abort, Self::Commit]
            .into_iter()
            .find(|result| result.control_type() == control_type)
    }
}

/// The protocol of a transaction (`transaction.version`, KIP-890).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionVersion {
    /// A producer keeps its epoch from one transaction to the next.
    V1,
    /// Each transaction has its own epoch, and its markers have the next one.
    V2,
}

impl TransactionVersion {
    /// Levels 0 and 1 differ only in the coordinator's records.
    pub fn from_level(level: i16) -> Self {
        if level >= 2 { Self::V2 } else { Self::V1 }
    }

    pub fn level(self) -> i16 {
        match self {
            Self::V1 => 1,
            Self::V2 => 2,
        }
    }
}

/// The control record that ends a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndTransactionMarker {
    pub result: TransactionResult,
    /// The epoch of the transaction coordinator that wrote the marker.
    pub coordinator_epoch: i32,
}

impl EndTransactionMarker {
    /// Reads the marker of a control batch. `payload` is what follows the header.
    pub fn from_batch(header: &BatchHeader, payload: &[u8]) -> Option<Self> {
        if !header.is_control() {
            return None;
        }
        Self::from_record(&Records::new(payload, header.count).next()?.ok()?)
    }

    /// Reads a control record; `None` if it is not the end of a transaction.
    pub fn from_record(record: &Record<'_>) -> Option<Self> {
        // Both key and value begin with a version of two bytes.
        let control_type = i16::from_be_bytes(*record.key?.get(2..)?.first_chunk()?);
        let coordinator_epoch = i32::from_be_bytes(*record.value?.get(2..)?.first_chunk()?);
        Some(Self {
            result: TransactionResult::from_control_type(control_type)?,
            coordinator_epoch,
        })
    }

    /// The key and the value of the control record.
    pub(super) fn encode(self) -> ([u8; 4], [u8; 6]) {
        let mut key = [0; 4];
        key[2..].copy_from_slice(&self.result.control_type().to_be_bytes());
        let mut value = [0; 6];
        value[2..].copy_from_slice(&self.coordinator_epoch.to_be_bytes());
        (key, value)
    }
}
