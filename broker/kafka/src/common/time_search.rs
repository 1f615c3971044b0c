//! Finds records by time in a whole partition: first in the object store, then on the disk. Serves
//! ListOffsets, and share groups that start at an age.

use std::sync::Arc;

use chronik_base::ids::Offset;
use chronik_base::io::blocking;
use chronik_base::record::batch::NO_TIMESTAMP;
use chronik_core::log::{ReadError, TimestampOffset};
use chronik_core::stream::{Partition, PartitionError};
use chronik_remote::read::{RemoteReader, SearchRange};

use super::errors::ReadFailure;

/// A search among the records below `upto`.
pub(crate) struct TimeSearch<'a> {
    pub(crate) partition: &'a Partition,
    pub(crate) remote: Option<&'a RemoteReader>,
    pub(crate) upto: Offset,
}

impl TimeSearch<'_> {
    /// The first record whose timestamp is not smaller than `timestamp_ms`.
    pub(crate) async fn offset_for_timestamp(
        &self,
        timestamp_ms: i64,
    ) -> Result<Option<TimestampOffset>, ReadFailure> {
        let mut searched = Offset::FIRST;
        loop {
            while let Some((remote, range)) = self.remote_range(searched)? {
                match remote.offset_for_timestamp(range, timestamp_ms).await? {
                    None => searched = range.local_start,
                    // It was deleted during the search.
                    Some(found) if found.offset < self.partition.offsets().log_start => {}
                    found => return Ok(found),
                }
            }
            let (log, upto) = (Arc::clone(self.partition.log()), self.upto);
            let found = blocking(move || log.offset_for_timestamp(timestamp_ms, upto)).await;
            // Otherwise local retention has removed records before they were searched.
            if self.remote_range(searched)?.is_none() {
                return Ok(found.map_err(PartitionError::from)?);
            }
        }
    }

    /// The first record that has the largest timestamp.
    pub(crate) async fn offset_of_max_timestamp(
        &self,
    ) -> Result<Option<TimestampOffset>, ReadFailure> {
        // The disk first, so that the store has whatever leaves the disk meanwhile.
        let (log, upto) = (Arc::clone(self.partition.log()), self.upto);
        let local = blocking(move || log.offset_of_max_timestamp(upto)).await;
        let local = local.map_err(PartitionError::from)?;
        let Some((remote, range)) = self.remote_range(Offset::FIRST)? else {
            return Ok(local);
        };
        let largest = remote.max_timestamp(range).await?;
        if largest == NO_TIMESTAMP || local.is_some_and(|it| it.timestamp_ms > largest) {
            return Ok(local);
        }
        self.offset_for_timestamp(largest).await
    }

    /// The offsets from `searched` on that are only in the store, if there are any.
    fn remote_range(
        &self,
        searched: Offset,
    ) -> Result<Option<(&RemoteReader, SearchRange)>, ReadFailure> {
        let offsets = self.partition.offsets();
        let (from, local_start) = (searched.max(offsets.log_start), offsets.local_start);
        if from >= local_start {
            return Ok(None);
        }
        let remote = self.remote.ok_or(ReadError::Remote {
            offset: from,
            local_start,
        })?;
        let range = SearchRange {
            partition: self.partition.id(),
            from,
            upto: self.upto,
            local_start,
        };
        Ok(Some((remote, range)))
    }
}
