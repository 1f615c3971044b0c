//! The header of a record batch: reading and checking it, and the fields that a leader changes in
//! place.

use super::Compression;
use crate::ids::{LeaderEpoch, Offset, ProducerId};

/// `message.timestamp.type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimestampType {
    /// Timestamps are set by the producer.
    CreateTime,
    /// Timestamps are set by the leader, when it appends the batch.
    LogAppendTime,
}

/// Size of a batch's header.
pub const HEADER_BYTES: usize = 61;
/// The size of a batch minus the value of its length field, which does not count the base offset
/// and itself.
pub const LENGTH_OVERHEAD: usize = 12;
/// Number of bytes up to the magic byte, including it.
pub const BYTES_TO_MAGIC: usize = 17;
/// The magic byte of this format, the only one that Kafka 4 accepts.
pub const MAGIC: i8 = 2;
/// The value of timestamp fields without a timestamp.
pub const NO_TIMESTAMP: i64 = -1;

const EPOCH_AT: usize = 12;
/// Position of the magic byte.
pub const MAGIC_AT: usize = 16;
const CRC_AT: usize = 17;
/// Position of the attributes, where the bytes begin that the CRC covers.
pub const ATTRIBUTES_AT: usize = 21;
const MAX_TIMESTAMP_AT: usize = 35;
const BASE_TIMESTAMP_AT: usize = 27;
const COUNT_AT: usize = 57;

const CODEC_MASK: i16 = 0x07;
const LOG_APPEND_TIME: i16 = 0x08;
const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;
const DELETE_HORIZON: i16 = 0x40;

/// Why a batch is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The batch is incomplete.
    #[error("the batch has {needed} bytes, but only {available} are there")]
    Truncated { needed: usize, available: usize },
    /// The length field is too small for a batch.
    #[error("invalid batch length {0}")]
    Length(i32),
    /// The batch has another format.
    #[error("magic {0} is not supported")]
    Magic(i8),
    #[error("unknown compression codec {0}")]
    Codec(i16),
    /// The batch does not match its CRC.
    #[error("the stored CRC is {stored}, the computed one {computed}")]
    Crc { stored: u32, computed: u32 },
    /// A field has a value that a stored batch cannot have.
    #[error("the {0} is out of range")]
    Field(&'static str),
}

/// The header of a record batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record, which compaction may have removed.
    pub base_offset: i64,
    /// Size of the batch after this field.
    pub length: i32,
    /// The epoch in which the batch was appended; −1 if it comes from a producer.
    pub leader_epoch: i32,
    /// CRC-32C of everything from the attributes on.
    pub crc: u32,
    /// Flags. Use the methods to read them.
    pub attributes: i16,
    /// Offset of the last record minus the base offset.
    pub last_offset_delta: i32,
    /// The timestamp that records' deltas refer to, ms. Also the delete horizon, if there is one.
    pub base_timestamp: i64,
    /// Largest timestamp, ms.
    pub max_timestamp: i64,
    /// −1 if the producer is not idempotent.
    pub producer_id: i64,
    /// −1 if the producer is not idempotent.
    pub producer_epoch: i16,
    /// −1 if the producer is not idempotent.
    pub base_sequence: i32,
    /// Number of records. Compaction may have removed some, or all.
    pub count: i32,
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes[at..at + N]
        .try_into()
        .expect("N bytes because the range is N long")
}

/// The size of the batch at the front of `bytes`, from its length field. `None` if `bytes` ends
/// before it.
pub fn next_batch_size(bytes: &[u8]) -> Option<Result<usize, BatchError>> {
    let length = i32::from_be_bytes(*bytes.get(8..)?.first_chunk::<4>()?);
    if length < (HEADER_BYTES - LENGTH_OVERHEAD) as i32 {
        return Some(Err(BatchError::Length(length)));
    }
    Some(Ok(length as usize + LENGTH_OVERHEAD))
}

impl BatchHeader {
    /// Reads the header at the front of `bytes`, which need not hold the whole batch. Checks the
    /// magic, length and codec, but not the CRC.
    pub fn read(bytes: &[u8]) -> Result<Self, BatchError> {
        if bytes.len() < HEADER_BYTES {
            return Err(BatchError::Truncated {
                needed: HEADER_BYTES,
                available: bytes.len(),
            });
        }
        let magic = bytes[MAGIC_AT] as i8;
        if magic != MAGIC {
            return Err(BatchError::Magic(magic));
        }
        let header = Self {
            base_offset: i64::from_be_bytes(array(bytes, 0)),
            length: i32::from_be_bytes(array(bytes, 8)),
            leader_epoch: i32::from_be_bytes(array(bytes, EPOCH_AT)),
            crc: u32::from_be_bytes(array(bytes, CRC_AT)),
            attributes: i16::from_be_bytes(array(bytes, ATTRIBUTES_AT)),
            last_offset_delta: i32::from_be_bytes(array(bytes, 23)),
            base_timestamp: i64::from_be_bytes(array(bytes, BASE_TIMESTAMP_AT)),
            max_timestamp: i64::from_be_bytes(array(bytes, MAX_TIMESTAMP_AT)),
            producer_id: i64::from_be_bytes(array(bytes, 43)),
            producer_epoch: i16::from_be_bytes(array(bytes, 51)),
            base_sequence: i32::from_be_bytes(array(bytes, 53)),
            count: i32::from_be_bytes(array(bytes, COUNT_AT)),
        };
        if header.length < (HEADER_BYTES - LENGTH_OVERHEAD) as i32 {
            return Err(BatchError::Length(header.length));
        }
        if Compression::from_id(header.attributes & CODEC_MASK).is_none() {
            return Err(BatchError::Codec(header.attributes & CODEC_MASK));
        }
        Ok(header)
    }

    /// Reads the header of a stored batch, which has an offset and a leader epoch. Checks also that
    /// the batch is complete, and its CRC. `bytes` may continue after the batch.
    pub fn read_stored(bytes: &[u8]) -> Result<Self, BatchError> {
        let header = Self::read(bytes)?;
        if bytes.len() < header.size() {
            return Err(BatchError::Truncated {
                needed: header.size(),
                available: bytes.len(),
            });
        }
        header.check_crc(&bytes[..header.size()])?;
        if header.base_offset < 0 {
            return Err(BatchError::Field("base offset"));
        }
        if header.last_offset_delta < 0
            || header
                .base_offset
                .checked_add(i64::from(header.last_offset_delta) + 1)
                .is_none()
        {
            return Err(BatchError::Field("last offset delta"));
        }
        if header.leader_epoch < 0 {
            return Err(BatchError::Field("leader epoch"));
        }
        Ok(header)
    }

    /// Checks the CRC of the whole batch.
    pub fn check_crc(&self, batch: &[u8]) -> Result<(), BatchError> {
        let computed = crc_fast::crc32_iscsi(&batch[ATTRIBUTES_AT..]);
        if computed == self.crc {
            Ok(())
        } else {
            Err(BatchError::Crc {
                stored: self.crc,
                computed,
            })
        }
    }

    /// The size of the whole batch, bytes.
    pub fn size(&self) -> usize {
        self.length as usize + LENGTH_OVERHEAD
    }

    /// Offset of the first record.
    ///
    /// # Panics
    /// If the header was not read by `read_stored`.
    pub fn base(&self) -> Offset {
        Offset::new(self.base_offset)
    }

    /// Offset of the last record.
    pub fn last_offset(&self) -> i64 {
        self.base_offset
            .wrapping_add(i64::from(self.last_offset_delta))
    }

    /// One past the last record.
    ///
    /// # Panics
    /// If the header was not read by `read_stored`.
    pub fn end(&self) -> Offset {
        Offset::new(self.last_offset() + 1)
    }

    /// The epoch in which the batch was appended; `None` if it comes from a producer.
    pub fn epoch(&self) -> Option<LeaderEpoch> {
        LeaderEpoch::try_from(self.leader_epoch).ok()
    }

    /// The epoch in which the batch was appended.
    ///
    /// # Panics
    /// If the header was not read by `read_stored`.
    pub fn stored_epoch(&self) -> LeaderEpoch {
        LeaderEpoch::new(self.leader_epoch)
    }

    /// The idempotent producer's id.
    pub fn producer(&self) -> Option<ProducerId> {
        ProducerId::try_from(self.producer_id).ok()
    }

    /// The last record's sequence number.
    pub fn last_sequence(&self) -> i32 {
        sequence_after(self.base_sequence, self.last_offset_delta)
    }

    pub fn compression(&self) -> Compression {
        Compression::from_id(self.attributes & CODEC_MASK)
            .expect("a known codec because `read` checked it")
    }

    pub fn timestamp_type(&self) -> TimestampType {
        if self.attributes & LOG_APPEND_TIME == 0 {
            TimestampType::CreateTime
        } else {
            TimestampType::LogAppendTime
        }
    }

    /// Whether the batch belongs to a transaction.
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL != 0
    }

    /// Whether some of the batch's offsets have no record, because compaction has removed it.
    pub fn has_gaps(&self) -> bool {
        self.count <= self.last_offset_delta
    }

    /// Whether the batch has control records, which are not for applications.
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL != 0
    }

    /// The time after which compaction may remove the batch's tombstones and markers, ms (KIP-534).
    /// Set by the first compaction that finds them.
    pub fn delete_horizon_ms(&self) -> Option<i64> {
        (self.attributes & DELETE_HORIZON != 0).then_some(self.base_timestamp)
    }

    /// The timestamp of a record with this delta, ms.
    pub fn record_timestamp(&self, delta: i64) -> i64 {
        match self.timestamp_type() {
            TimestampType::LogAppendTime => self.max_timestamp,
            TimestampType::CreateTime => self.base_timestamp.wrapping_add(delta),
        }
    }

    /// Writes the header over the front of a whole batch, with the right length and CRC.
    pub fn write(&self, batch: &mut [u8]) {
        let length = (batch.len() - LENGTH_OVERHEAD) as i32;
        batch[0..8].copy_from_slice(&self.base_offset.to_be_bytes());
        batch[8..12].copy_from_slice(&length.to_be_bytes());
        batch[12..16].copy_from_slice(&self.leader_epoch.to_be_bytes());
        batch[MAGIC_AT] = MAGIC as u8;
        batch[21..23].copy_from_slice(&self.attributes.to_be_bytes());
        batch[23..27].copy_from_slice(&self.last_offset_delta.to_be_bytes());
        batch[27..35].copy_from_slice(&self.base_timestamp.to_be_bytes());
        batch[35..43].copy_from_slice(&self.max_timestamp.to_be_bytes());
        batch[43..51].copy_from_slice(&self.producer_id.to_be_bytes());
        batch[51..53].copy_from_slice(&self.producer_epoch.to_be_bytes());
        batch[53..57].copy_from_slice(&self.base_sequence.to_be_bytes());
        batch[57..61].copy_from_slice(&self.count.to_be_bytes());
        write_crc(batch);
    }

    pub(super) fn encode_attributes(
        compression: Compression,
        timestamp_type: TimestampType,
        transactional: bool,
        control: bool,
    ) -> i16 {
        let mut attributes = compression.id();
        if timestamp_type == TimestampType::LogAppendTime {
            attributes |= LOG_APPEND_TIME;
        }
        if transactional {
            attributes |= TRANSACTIONAL;
        }
        if control {
            attributes |= CONTROL;
        }
        attributes
    }
}

/// Adds `count` to a sequence number. After `i32::MAX` comes 0.
pub fn sequence_after(sequence: i32, count: i32) -> i32 {
    ((i64::from(sequence) + i64::from(count)) & i64::from(i32::MAX)) as i32
}

fn write_crc(batch: &mut [u8]) {
    let crc = crc_fast::crc32_iscsi(&batch[ATTRIBUTES_AT..]);
    batch[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
}

/// Sets the fields that a leader decides. The CRC does not cover them.
pub fn set_offset_and_epoch(batch: &mut [u8], base_offset: Offset, epoch: LeaderEpoch) {
    batch[0..8].copy_from_slice(&base_offset.get().to_be_bytes());
    batch[EPOCH_AT..EPOCH_AT + 4].copy_from_slice(&epoch.get().to_be_bytes());
}

/// Sets the timestamp type and the largest timestamp, and updates the CRC.
pub fn set_max_timestamp(batch: &mut [u8], timestamp_type: TimestampType, max_timestamp: i64) {
    let mut attributes = i16::from_be_bytes(array(batch, ATTRIBUTES_AT));
    match timestamp_type {
        TimestampType::CreateTime => attributes &= !LOG_APPEND_TIME,
        TimestampType::LogAppendTime => attributes |= LOG_APPEND_TIME,
    }
    batch[ATTRIBUTES_AT..ATTRIBUTES_AT + 2].copy_from_slice(&attributes.to_be_bytes());
    batch[MAX_TIMESTAMP_AT..MAX_TIMESTAMP_AT + 8].copy_from_slice(&max_timestamp.to_be_bytes());
    write_crc(batch);
}

/// Sets the codec to [`Compression::None`].
pub fn without_compression(attributes: i16) -> i16 {
    attributes & !CODEC_MASK
}

/// Adds the flag that the base timestamp is the delete horizon.
pub fn with_delete_horizon(attributes: i16) -> i16 {
    attributes | DELETE_HORIZON
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::BatchBuilder;

    #[test]
    fn the_crc_does_not_cover_the_fields_that_a_leader_sets() {
        let mut batch = BatchBuilder::new(Compression::None)
            .record(5, Some(b"k"), Some(b"v"))
            .build()
            .to_vec();
        set_offset_and_epoch(&mut batch, Offset::new(77), LeaderEpoch::new(3));
        let header = BatchHeader::read_stored(&batch).expect("still valid");
        assert_eq!(
            (header.base_offset, header.leader_epoch, header.end().get()),
            (77, 3, 78)
        );
    }

    #[test]
    fn setting_the_append_time_updates_the_crc() {
        let mut batch = BatchBuilder::new(Compression::None)
            .record(5, None, Some(b"v"))
            .build()
            .to_vec();
        set_offset_and_epoch(&mut batch, Offset::FIRST, LeaderEpoch::FIRST);
        set_max_timestamp(&mut batch, TimestampType::LogAppendTime, 99);
        let header = BatchHeader::read_stored(&batch).expect("still valid");
        assert_eq!(header.timestamp_type(), TimestampType::LogAppendTime);
        assert_eq!((header.max_timestamp, header.record_timestamp(0)), (99, 99));
    }

    #[test]
    fn sequences_wrap_to_zero() {
        assert_eq!(sequence_after(i32::MAX, 1), 0);
        assert_eq!(sequence_after(i32::MAX - 1, 3), 1);
        assert_eq!(sequence_after(4, 0), 4);
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..200)) {
            let _ = BatchHeader::read(&bytes);
            let _ = BatchHeader::read_stored(&bytes);
            let _ = next_batch_size(&bytes);
        }
    }
}
