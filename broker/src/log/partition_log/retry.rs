//! Tells a retry from the batch of another producer with the same id (mirroring rule 19).

use bytes::Bytes;
use chronik_base::record::batch::BatchHeader;

use super::Log;
use crate::log::error::ReadError;
use crate::log::segment::scan::ScannedBatch;
use crate::log::types::{FetchIsolation, LogAppendInfo, LogReadRequest};
use crate::log::validation::has_same_records;

impl Log {
    /// Whether a client's batch has the records of `original`, which `append` has returned for it
    /// because of its sequences. The original must be flushed. May wait for the disk.
    ///
    /// If this disk has none of the original's records any more, only the largest timestamps are
    /// compared.
    pub fn is_retry_of(&self, original: &LogAppendInfo, batch: &[u8]) -> Result<bool, ReadError> {
        let sent = whole_batch(batch).expect("a whole batch, because `append` has validated it");
        let stored = self.read_original(original)?;
        // Compaction may have left an empty batch, which may reach over several former ones.
        let stored = stored.as_deref().and_then(whole_batch);
        let Some(stored) = stored.filter(|it| it.header.count > 0) else {
            return Ok(original.log_append_time_ms == Some(sent.header.max_timestamp));
        };
        let limit = self.config.load().decompressed_size_limit();
        let is_same_kind = stored.header.is_transactional() == sent.header.is_transactional();
        Ok(is_same_kind && has_same_records(&stored, &sent, limit))
    }

    fn read_original(&self, original: &LogAppendInfo) -> Result<Option<Bytes>, ReadError> {
        let read = self.read(LogReadRequest {
            from: original.base_offset,
            upto: original.end_offset,
            max_bytes: 1,
            at_least_one: true,
            isolation: FetchIsolation::LogEnd,
            may_block: true,
            min_region_bytes: None,
        });
        match read {
            Ok(read) => Ok(read.data.into_iter().next()),
            Err(ReadError::OutOfRange { .. } | ReadError::Remote { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn whole_batch(bytes: &[u8]) -> Option<ScannedBatch<'_>> {
    let header = BatchHeader::read(bytes).ok()?;
    Some(ScannedBatch {
        position: 0,
        header,
        bytes: bytes.get(..header.size())?,
    })
}
