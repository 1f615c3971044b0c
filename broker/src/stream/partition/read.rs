//! Reads by clients, and waits for more data.

use std::sync::Weak;

use chronik_base::ids::Offset;

use super::Partition;
use crate::log::{FetchIsolation, LogOffsets, LogReadRequest, ReadBatches, ReadError};
use crate::stream::{DataWaiter, PartitionError};

/// A read by a client or a coordinator.
#[derive(Debug, Clone, Copy)]
pub struct ReadRequest {
    /// The offsets that bound the read. A client's response reports the same ones.
    pub offsets: LogOffsets,
    /// The first offset to read, as the client sent it.
    pub from: i64,
    pub max_bytes: usize,
    /// Whether to return the first batch even if it is larger than `max_bytes`.
    pub at_least_one: bool,
    /// Whether to read up to the last stable offset instead of the high watermark.
    pub read_committed: bool,
    /// Whether the read may wait for the disk.
    pub may_block: bool,
    /// See [`LogReadRequest::min_region_bytes`].
    pub min_region_bytes: Option<usize>,
}

impl Partition {
    pub fn offsets(&self) -> LogOffsets {
        self.log.offsets()
    }

    /// The offsets for a client that asks for the latest one (rule 12). A new leader does not know
    /// the high watermark before everything that it found at the start of its epoch is committed.
    pub fn latest_offsets(&self) -> Result<LogOffsets, PartitionError> {
        let epoch_start = {
            let state = self.state.lock();
            state.leader().ok_or(PartitionError::NotLeader)?.epoch_start
        };
        let offsets = self.log.offsets();
        if offsets.high_watermark < epoch_start {
            return Err(PartitionError::OffsetNotAvailable);
        }
        Ok(offsets)
    }

    /// Reads committed records. Fails with [`ReadError::WouldBlock`] if the request may not block and
    /// the records are not in memory.
    ///
    /// As in Kafka, a read between the high watermark and the log end returns no records, and one
    /// beyond the log end is an error. A mirror may still get such records (mirroring rule 16).
    pub fn read(&self, request: &ReadRequest) -> Result<ReadBatches, PartitionError> {
        if request.from > request.offsets.log_end.get() && self.is_mirror() {
            return Ok(ReadBatches::default());
        }
        let Some((from, upto)) = request.readable_range()? else {
            return Ok(ReadBatches::default());
        };
        let isolation = if request.read_committed {
            FetchIsolation::TxnCommitted
        } else {
            FetchIsolation::HighWatermark
        };
        Ok(self.log.read(LogReadRequest {
            from,
            upto,
            max_bytes: request.max_bytes,
            at_least_one: request.at_least_one,
            isolation,
            may_block: request.may_block,
            min_region_bytes: request.min_region_bytes,
        })?)
    }

    /// Notifies the waiter once, when there is more to read than what is below `seen`, or when the
    /// leader changes; possibly before this returns.
    pub fn when_readable(&self, seen: Offset, read_committed: bool, waiter: Weak<dyn DataWaiter>) {
        {
            let mut state = self.state.lock();
            // After the deletion there will be nothing to wait for.
            if !state.is_closed() {
                let bound = if read_committed {
                    self.log.offsets().last_stable
                } else {
                    state.high_watermark
                };
                if bound <= seen {
                    state.readers.push(seen, read_committed, waiter);
                    return;
                }
            }
        }
        if let Some(waiter) = waiter.upgrade() {
            waiter.changed();
        }
    }
}

impl ReadRequest {
    /// The offsets to read, from the first to one past the last; `None` if there is nothing to read
    /// yet.
    fn readable_range(&self) -> Result<Option<(Offset, Offset)>, ReadError> {
        let offsets = &self.offsets;
        let out_of_range = || ReadError::OutOfRange {
            offset: self.from,
            start: offsets.log_start,
            end: offsets.high_watermark,
        };
        let from = Offset::try_from(self.from).map_err(|_| out_of_range())?;
        if from < offsets.log_start || from > offsets.log_end {
            return Err(out_of_range());
        }
        let upto = if self.read_committed {
            offsets.last_stable
        } else {
            offsets.high_watermark
        };
        let may_return_data = self.max_bytes > 0 || self.at_least_one;
        Ok((from < upto && may_return_data).then_some((from, upto)))
    }
}
