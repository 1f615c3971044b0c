//! Reads the batches of an upload from the log, one object after the other.

use std::sync::Arc;

use chronik_base::ids::Offset;
use chronik_core::log::{FetchIsolation, Log, LogPin, LogReadRequest, ReadBatches};

use super::error::UploadError;
use super::plan::{Plan, Replacement};
use crate::format::{Object, ObjectBuilder, OpenTransaction, TransactionTracker};

/// The most that is read at once, unless a batch is larger.
const READ_BYTES: usize = 512 << 10;
/// What the size of the remaining batches may be above its estimate, besides an eighth of it.
const ESTIMATE_SLACK_BYTES: u64 = 16 << 10;

/// The result of an attempt to read an object.
pub(super) enum ObjectRead {
    Object(Object),
    /// The first batch has so many bytes, which is more than the limit.
    LargeBatch(usize),
}

/// The part of a log that an upload has not read yet.
pub(super) struct LogSource {
    log: Arc<Log>,
    plan: Plan,
    block_bytes: usize,
    position: Offset,
    transactions: TransactionTracker,
    /// Keeps compaction away while a whole log is read. Otherwise a record could be uploaded, and the
    /// tombstone that deletes it be purged before its turn.
    pin: Option<LogPin>,
}

impl LogSource {
    /// `open` are the transactions that are open where the plan begins.
    pub(super) fn new(
        log: Arc<Log>,
        plan: Plan,
        open: Vec<OpenTransaction>,
        block_bytes: usize,
    ) -> Self {
        Self {
            log,
            plan,
            block_bytes,
            position: plan.from,
            transactions: TransactionTracker::new(open),
            pin: None,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.position >= self.plan.upto
    }

    /// The size that the next object will probably not exceed.
    pub(super) fn next_bytes(&self, object_bytes: usize) -> usize {
        let after = self.log.bytes_from(self.plan.upto);
        let left = self.log.bytes_from(self.position).saturating_sub(after);
        (left + left / 8 + ESTIMATE_SLACK_BYTES).min(object_bytes as u64) as usize
    }

    /// The memory that `read` needs besides the object, for this limit.
    pub(super) fn buffer_bytes(limit: usize) -> usize {
        limit.min(READ_BYTES)
    }

    /// Reads the next object, of at most `limit` bytes. Blocks.
    pub(super) fn read(&mut self, limit: usize) -> Result<ObjectRead, UploadError> {
        if self.plan.replaces == Replacement::WholeLog && self.pin.is_none() {
            self.pin = Some(self.log.pin());
        }
        let (log, plan) = (&self.log, self.plan);
        let mut builder = ObjectBuilder::new(
            log.id(),
            self.position,
            plan.log_start,
            self.block_bytes,
            &mut self.transactions,
        );
        builder.reserve(limit);
        while builder.end() < plan.upto && builder.bytes() < limit {
            let (offset, room) = (builder.end(), limit - builder.bytes());
            let read = read_batches(log, offset, plan.upto, Self::buffer_bytes(room))?;
            let bytes: usize = read.data.iter().map(bytes::Bytes::len).sum();
            if bytes > room && builder.bytes() == 0 {
                return Ok(ObjectRead::LargeBatch(bytes));
            }
            // Nothing is read if compaction keeps replacing the segment. That is no gap.
            if bytes > room || bytes == 0 {
                break;
            }
            builder
                .add(&read.data, &read.aborted)
                .map_err(|source| UploadError::DamagedLog { offset, source })?;
        }
        // A tiered log is not compacted, and may not have what a whole upload needs.
        if self.pin.is_none() && log.purged_end() > plan.from && !log.config().tiering.is_tiered {
            return Err(UploadError::Purged);
        }
        let object = builder
            .finish()
            .ok_or(UploadError::NoBatch(self.position))?;
        self.position = object.index.end;
        Ok(ObjectRead::Object(object))
    }
}

fn read_batches(
    log: &Log,
    offset: Offset,
    upto: Offset,
    max_bytes: usize,
) -> Result<ReadBatches, UploadError> {
    log.read(LogReadRequest {
        from: offset,
        upto,
        max_bytes,
        at_least_one: true,
        isolation: FetchIsolation::TxnCommitted,
        may_block: true,
        min_region_bytes: None,
    })
    .map_err(|source| UploadError::Read { offset, source })
}
