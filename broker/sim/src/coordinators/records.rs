//! The few fields of the coordinators' records that the checker needs. They are read by Kafka's
//! formats and not with the coordinators' code, which is under test.

use bytes::Buf as _;
use chronik_base::record::TransactionResult;

use super::checker::{ProducerIdAndEpoch, WriteId};
use crate::batches::Record;

/// A group, and the index of a partition for which it has an offset.
pub(super) type OffsetKey = (String, i32);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TransactionState {
    Ongoing,
    Prepare(TransactionResult),
    /// Empty or complete.
    Idle,
}

/// The start offset in a record of `__share_group_state`; −1 if it has none.
pub(super) struct StoredStartOffset {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) is_snapshot: bool,
}

impl Record {
    /// Reads a record of `__share_group_state`. `None` for a tombstone.
    pub(super) fn share_start_offset(&self) -> Option<StoredStartOffset> {
        let is_snapshot = (&self.key[..]).get_i16() == 0;
        // The version, and the epochs of the snapshot, maybe of the state, and of the leader.
        let mut value = self.value.get(if is_snapshot { 14 } else { 10 }..)?;
        Some(StoredStartOffset {
            partition: i32::from_be_bytes(*self.key.last_chunk()?),
            offset: value.get_i64(),
            is_snapshot,
        })
    }

    /// Reads a record of a producer.
    pub(super) fn write(&self) -> WriteId {
        (&self.value[..]).get_i64()
    }

    /// Reads a record of `__consumer_offsets`. `None` if it does not commit an offset.
    pub(crate) fn offset_commit(&self) -> Option<(OffsetKey, WriteId)> {
        let (mut key, mut value) = (&self.key[..], self.value.get(2..)?);
        if key.get_i16() > 1 {
            return None;
        }
        let (group, _topic) = (string(&mut key), string(&mut key));
        Some(((group, key.get_i32()), value.get_i64()))
    }

    /// Reads a record of `__transaction_state`. `None` for a tombstone.
    pub(super) fn transaction_state(&self) -> Option<(ProducerIdAndEpoch, TransactionState)> {
        let mut value = self.value.get(2..)?;
        let producer = (value.get_i64(), value.get_i16());
        let _timeout_ms = value.get_i32();
        let state = match value.get_i8() {
            1 => TransactionState::Ongoing,
            2 => TransactionState::Prepare(TransactionResult::Commit),
            3 => TransactionState::Prepare(TransactionResult::Abort),
            _ => TransactionState::Idle,
        };
        Some((producer, state))
    }
}

fn string(input: &mut &[u8]) -> String {
    let length = input.get_u16().into();
    String::from_utf8_lossy(&input.copy_to_bytes(length)).into_owned()
}
