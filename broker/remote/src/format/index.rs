//! The index of an object and its transactions: two neighbouring parts, which one request reads.

use chronik_base::ids::{Offset, ProducerId, TopicPartition};

use super::part::{Reader, Writer};
use super::{Extent, FormatError, OpenTransaction};

const INDEX: [u8; 4] = *b"INDX";
const TRANSACTIONS: [u8; 4] = *b"TXNS";
const VERSION: u16 = 1;

const BLOCK_BYTES: usize = 24;
const ABORTED_BYTES: usize = 24;
const OPEN_BYTES: usize = 19;

/// Whole batches that are downloaded and checked together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Block {
    /// The end of the block before it. The first batch begins later if compaction has left a gap, and
    /// earlier if the log started within it.
    pub start: Offset,
    /// The end of the last batch.
    pub end: Offset,
    pub extent: Extent,
    /// The largest timestamp of the batches, ms.
    pub max_timestamp: i64,
    /// CRC-32C. A batch's own one omits its offset and its leader epoch.
    pub crc: u32,
}

impl Block {
    /// Checks that these are the block's bytes.
    pub fn verify(&self, bytes: &[u8]) -> Result<(), FormatError> {
        if bytes.len() == self.extent.len as usize && crc_fast::crc32_iscsi(bytes) == self.crc {
            return Ok(());
        }
        Err(FormatError::new(format!(
            "the block at position {} (offsets {} to {}) has a wrong checksum",
            self.extent.position,
            self.start,
            self.end.get() - 1
        )))
    }
}

/// An aborted transaction that overlaps an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: ProducerId,
    /// The offset of its first record, which may be in an earlier object.
    pub first: Offset,
    /// The offset of its marker, or the object's end if the marker comes later.
    pub last: Offset,
}

/// What an object says of its batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectIndex {
    pub partition: TopicPartition,
    pub start: Offset,
    pub end: Offset,
    /// At least one. They cover `start..end`, and the object from position 0 up to the index.
    pub blocks: Vec<Block>,
    /// In the order of `last`.
    pub aborted: Vec<AbortedTransaction>,
    /// The transactions whose marker is at or after `end`.
    pub open: Vec<OpenTransaction>,
}

impl ObjectIndex {
    pub fn encode(&self) -> Vec<u8> {
        let mut index = Writer::new(INDEX, VERSION);
        index.partition(self.partition);
        index.offset(self.start);
        index.count(self.blocks.len());
        for block in &self.blocks {
            index.offset(block.end);
            index.u32(block.extent.len);
            index.i64(block.max_timestamp);
            index.u32(block.crc);
        }
        let mut transactions = Writer::new(TRANSACTIONS, VERSION);
        transactions.count(self.aborted.len());
        for aborted in &self.aborted {
            transactions.i64(aborted.producer_id.get());
            transactions.offset(aborted.first);
            transactions.offset(aborted.last);
        }
        write_open_transactions(&mut transactions, &self.open);
        [index.finish(), transactions.finish()].concat()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        let (mut reader, rest) = Reader::new(bytes, INDEX, "index", VERSION)?;
        let (partition, start) = (reader.partition()?, reader.offset()?);
        let blocks = read_blocks(&mut reader, start)?;
        let last = blocks.last().ok_or_else(|| reader.error("has no block"))?;
        let end = last.end;
        reader.finish()?;

        let mut reader = Reader::whole(rest, TRANSACTIONS, "list of transactions", VERSION)?;
        let aborted = read_aborted(&mut reader)?;
        let open = read_open_transactions(&mut reader)?;
        reader.finish()?;
        Ok(Self {
            partition,
            start,
            end,
            blocks,
            aborted,
            open,
        })
    }

    /// The size of all blocks.
    pub fn bytes(&self) -> u64 {
        self.blocks.last().map_or(0, |block| block.extent.end())
    }

    /// Producer id and first offset of the aborted transactions that overlap `from..upto`, as a
    /// response to a Fetch lists them.
    pub fn aborted_between(&self, from: Offset, upto: Offset) -> Vec<(ProducerId, Offset)> {
        let ended = self.aborted.partition_point(|aborted| aborted.last < from);
        let overlapping = self.aborted[ended..].iter().filter(|it| it.first < upto);
        overlapping.map(|it| (it.producer_id, it.first)).collect()
    }
}

fn read_blocks(reader: &mut Reader<'_>, mut start: Offset) -> Result<Vec<Block>, FormatError> {
    let count = reader.count(BLOCK_BYTES)?;
    let (mut blocks, mut position) = (Vec::with_capacity(count), 0);
    for _ in 0..count {
        let (end, len) = (reader.offset_after(start)?, reader.u32()?);
        reader.check(len > 0, "has an empty block")?;
        let block = Block {
            start,
            end,
            extent: Extent { position, len },
            max_timestamp: reader.i64()?,
            crc: reader.u32()?,
        };
        (start, position) = (end, block.extent.end());
        blocks.push(block);
    }
    Ok(blocks)
}

fn read_aborted(reader: &mut Reader<'_>) -> Result<Vec<AbortedTransaction>, FormatError> {
    let count = reader.count(ABORTED_BYTES)?;
    let mut aborted = Vec::with_capacity(count);
    for _ in 0..count {
        let (producer_id, first) = (reader.id(Reader::i64)?, reader.offset()?);
        aborted.push(AbortedTransaction {
            producer_id,
            first,
            last: reader.offset_after(first)?,
        });
    }
    reader.check(aborted.is_sorted_by_key(|it| it.last), "is out of order")?;
    Ok(aborted)
}

pub(crate) fn write_open_transactions(writer: &mut Writer, open: &[OpenTransaction]) {
    writer.count(open.len());
    for transaction in open {
        writer.i64(transaction.producer_id.get());
        writer.i16(transaction.producer_epoch.get());
        writer.offset(transaction.first);
        writer.u8(transaction.is_aborted.into());
    }
}

pub(crate) fn read_open_transactions(
    reader: &mut Reader<'_>,
) -> Result<Vec<OpenTransaction>, FormatError> {
    let count = reader.count(OPEN_BYTES)?;
    let mut open = Vec::with_capacity(count);
    for _ in 0..count {
        let (producer_id, producer_epoch) = (reader.id(Reader::i64)?, reader.id(Reader::i16)?);
        let (first, outcome) = (reader.offset()?, reader.u8()?);
        reader.check(outcome <= 1, "has a transaction with an unknown outcome")?;
        open.push(OpenTransaction {
            producer_id,
            producer_epoch,
            first,
            is_aborted: outcome == 1,
        });
    }
    Ok(open)
}
