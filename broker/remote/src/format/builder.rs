//! Makes an object of a log's batches.

use bytes::Bytes;
use chronik_base::ids::{Offset, ProducerId, TopicPartition};
use chronik_base::record::batch::{BatchHeader, NO_TIMESTAMP};
use chronik_core::log::trim_empty_batch;

use super::{Block, Extent, FormatError, ObjectIndex, TransactionTracker, batches};

/// The batches of an object, and their index.
#[derive(Debug, Clone)]
pub struct Object {
    pub data: Bytes,
    pub index: ObjectIndex,
}

/// Collects the batches of one object.
#[derive(Debug)]
pub struct ObjectBuilder<'a> {
    partition: TopicPartition,
    start: Offset,
    /// Whether `start` is the log start, which may be within a batch.
    starts_log: bool,
    block_bytes: usize,
    data: Vec<u8>,
    /// Their CRCs are set at the end.
    blocks: Vec<Block>,
    transactions: &'a mut TransactionTracker,
}

impl<'a> ObjectBuilder<'a> {
    /// Begins an object at `start`, which is at or after the log start. A block has at most
    /// `block_bytes`, or else one batch.
    pub fn new(
        partition: TopicPartition,
        start: Offset,
        log_start: Offset,
        block_bytes: usize,
        transactions: &'a mut TransactionTracker,
    ) -> Self {
        Self {
            partition,
            start,
            starts_log: start == log_start,
            block_bytes,
            data: Vec::new(),
            blocks: Vec::new(),
            transactions,
        }
    }

    /// Allocates the memory for so many bytes of batches. A buffer that grows exists twice meanwhile.
    pub fn reserve(&mut self, bytes: usize) {
        self.data.reserve_exact(bytes);
    }

    /// The size of the batches so far.
    pub fn bytes(&self) -> usize {
        self.data.len()
    }

    /// The end of the batches so far.
    pub fn end(&self) -> Offset {
        self.blocks.last().map_or(self.start, |block| block.end)
    }

    /// Adds the result of a `read_committed` read at [`Self::end`]: whole batches, and the aborted
    /// transactions that overlap them. Checks the CRC of each batch (rule 5), and their order.
    pub fn add(
        &mut self,
        read: &[Bytes],
        aborted: &[(ProducerId, Offset)],
    ) -> Result<(), FormatError> {
        self.transactions.announce(aborted);
        for batch in read.iter().flat_map(|bytes| batches(bytes)) {
            let (header, batch) = batch?;
            let is_first_of_log = self.starts_log && self.blocks.is_empty();
            if header.base() >= self.end() || (is_first_of_log && header.end() > self.end()) {
                self.add_batch(&header, batch);
            } else if let Some(rest) = trim_empty_batch(batch, self.end()) {
                // The replica that uploaded the offsets before had other empty batches.
                let header = BatchHeader::read(&rest).expect("the batch was just written");
                self.add_batch(&header, &rest);
            } else {
                return Err(FormatError::new(format!(
                    "the batch with the offsets {} to {} overlaps the one before it",
                    header.base_offset,
                    header.last_offset()
                )));
            }
        }
        Ok(())
    }

    fn add_batch(&mut self, header: &BatchHeader, batch: &[u8]) {
        let has_room = |block: &Block| block.extent.len as usize + batch.len() <= self.block_bytes;
        if !self.blocks.last().is_some_and(has_room) {
            self.blocks.push(Block {
                start: self.end(),
                end: self.end(),
                extent: Extent::of(&[], self.data.len() as u64),
                max_timestamp: NO_TIMESTAMP,
                crc: 0,
            });
        }
        let block = self.blocks.last_mut().expect("a block has room");
        block.end = header.end();
        block.extent.len += batch.len() as u32;
        block.max_timestamp = block.max_timestamp.max(header.max_timestamp);
        self.data.extend_from_slice(batch);
        self.transactions.add(header, batch);
    }

    /// Returns the object; `None` if it has no batch.
    pub fn finish(mut self) -> Option<Object> {
        let end = self.blocks.last()?.end;
        for block in &mut self.blocks {
            let range = block.extent.position as usize..block.extent.end() as usize;
            block.crc = crc_fast::crc32_iscsi(&self.data[range]);
        }
        let index = ObjectIndex {
            partition: self.partition,
            start: self.start,
            end,
            blocks: self.blocks,
            aborted: self.transactions.end_object(end),
            open: self.transactions.open(),
        };
        Some(Object {
            data: self.data.into(),
            index,
        })
    }
}
