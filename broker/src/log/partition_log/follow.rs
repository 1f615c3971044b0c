//! Appending as a follower: the batches as their leader has stored them.
//!
//! If the leader has compacted its log, offsets are missing between the batches. The follower fills
//! such gaps with empty batches. So the offsets of every log are contiguous until the log is
//! compacted itself, and recovery after a crash relies on that.

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::record::batch::{BatchHeader, NO_TIMESTAMP};

use super::Log;
use crate::log::context::LogCounters;
use crate::log::deletion::StartReason;
use crate::log::empty_batch::{MAX_GAP, empty_batches};
use crate::log::error::AppendError;
use crate::log::state::{AppendSize, LogState, PlacedBatch};
use crate::wal::{Admission, Append};

impl Log {
    /// Appends one batch of the leader, unchanged. The log must end at `previous`; between
    /// `previous` and the batch there may be a gap, left by compaction. Returns the log's new end,
    /// before the batch is durable.
    pub fn append_as_follower(
        &self,
        previous: Offset,
        batch: Bytes,
        admission: Admission,
    ) -> Result<Offset, AppendError> {
        let header =
            BatchHeader::read_stored(&batch).map_err(|error| self.corrupt(&error.to_string()))?;
        if header.size() != batch.len() {
            return Err(self.corrupt("the batch is followed by other bytes"));
        }
        if header.base() < previous {
            return Err(self.corrupt("the batch overlaps the one before it"));
        }
        if self.is_offline() || self.context.wal.is_full() {
            return Err(AppendError::DiskFull);
        }
        let mut state = self.state.lock();
        let epoch = header.stored_epoch();
        self.check_appendable(&mut state, epoch)?;
        if state.log_end() != previous {
            return Err(self.corrupt(&format!(
                "the batch follows offset {previous}, but the log ends at {}",
                state.log_end()
            )));
        }
        self.fill_gap(&mut state, header.base(), epoch, header.max_timestamp)?;
        let counters = &self.context.counters;
        LogCounters::add(&counters.replication_bytes_in, batch.len() as u64);
        self.append_stored(&mut state, header, batch, admission);
        Ok(state.log_end())
    }

    /// Fills the log with empty batches up to `to`. Returns before they are durable.
    pub fn fill_to(&self, to: Offset, epoch: LeaderEpoch) -> Result<(), AppendError> {
        let mut state = self.state.lock();
        self.check_appendable(&mut state, epoch)?;
        self.fill_gap(&mut state, to, epoch, NO_TIMESTAMP)
    }

    /// Moves the log start forward to that of another copy, but not past the high watermark.
    pub fn advance_log_start(&self, to: Offset, reason: StartReason) {
        let mut state = self.state.lock();
        if !state.is_closed() {
            let to = to.min(state.high_watermark());
            state.advance_log_start(to, reason);
        }
    }

    pub(super) fn corrupt(&self, what: &str) -> AppendError {
        AppendError::Corrupt(format!("{what}, in {}", self.name))
    }

    fn fill_gap(
        &self,
        state: &mut LogState,
        to: Offset,
        epoch: LeaderEpoch,
        timestamp: i64,
    ) -> Result<(), AppendError> {
        let missing = to.since(state.log_end());
        if missing > MAX_GAP {
            return Err(self.corrupt(&format!("{missing} offsets are missing before {to}")));
        }
        for (header, bytes) in empty_batches(state.log_end()..to, epoch, timestamp) {
            // The batches are so small that they may exceed the limit of the WAL's queue.
            self.append_stored(state, header, bytes, Admission::unbounded());
        }
        Ok(())
    }

    fn append_stored(
        &self,
        state: &mut LogState,
        header: BatchHeader,
        data: Bytes,
        admission: Admission,
    ) {
        let config = self.config.load();
        let size = AppendSize {
            bytes: data.len(),
            end: header.end(),
            max_timestamp: header.max_timestamp,
        };
        self.roll_if_needed(state, size, &config);
        let now_ms = self.context.clock.wall_ms();
        let batch = PlacedBatch::read(header, &data);
        let write = state.append(std::iter::once(batch), config.index_interval_bytes, now_ms);
        if header.has_gaps() {
            // The leader may have purged a tombstone or a marker among the missing records.
            state.purge_mut().record_purge(header.end());
        }
        self.context.wal.append(
            &write.file,
            Append {
                owns_data: false,
                position: u64::from(write.position),
                data,
                token: write.token,
                admission,
            },
        );
    }
}
