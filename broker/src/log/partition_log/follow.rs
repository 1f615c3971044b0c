//! Appending as a follower: the batches as their leader has stored them.
//!
//! If the leader has compacted its log, offsets are missing between the batches. The follower fills
//! such gaps with empty batches. So the offsets of every log are contiguous until the log is
//! compacted itself, and recovery after a crash relies on that.

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::record::batch::{
    BatchHeader, HEADER_BYTES, LENGTH_OVERHEAD, NO_TIMESTAMP, sequence_after,
};

use super::Log;
use crate::log::context::LogCounters;
use crate::log::error::AppendError;
use crate::log::segment::scan::ScannedBatch;
use crate::log::state::{AppendSize, LogState, PlacedBatch};
use crate::wal::{Admission, Append};

/// Maximal number of empty batches for one gap. Each spans up to 2³¹ offsets, so this is enough for
/// a hundred days of a million records a second, all of them removed by compaction.
const MAX_EMPTY_BATCHES: u64 = 1 << 12;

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
        let marker = ScannedBatch {
            position: 0,
            header,
            bytes: &batch,
        }
        .transaction_marker();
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
        self.append_stored(&mut state, PlacedBatch { header, marker }, batch, admission);
        Ok(state.log_end())
    }

    /// Fills the log with empty batches up to `to`. Returns before they are durable.
    pub fn fill_to(&self, to: Offset, epoch: LeaderEpoch) -> Result<(), AppendError> {
        let mut state = self.state.lock();
        self.check_appendable(&mut state, epoch)?;
        self.fill_gap(&mut state, to, epoch, NO_TIMESTAMP)
    }

    /// Moves the log start forward to the leader's, but not past the high watermark.
    pub fn advance_log_start(&self, to: Offset) {
        let mut state = self.state.lock();
        if !state.is_closed() {
            let to = to.min(state.high_watermark());
            state.advance_log_start(to);
        }
    }

    fn corrupt(&self, what: &str) -> AppendError {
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
        if missing > MAX_EMPTY_BATCHES * i32::MAX as u64 {
            return Err(self.corrupt(&format!("{missing} offsets are missing before {to}")));
        }
        while state.log_end() < to {
            let span = to.since(state.log_end()).min(i32::MAX as u64);
            let (header, bytes) = empty_batch(state.log_end(), span, epoch, timestamp);
            let batch = PlacedBatch {
                header,
                marker: None,
            };
            // The batches are so small that they may exceed the limit of the WAL's queue.
            self.append_stored(state, batch, bytes, Admission::unbounded());
        }
        Ok(())
    }

    fn append_stored(
        &self,
        state: &mut LogState,
        batch: PlacedBatch,
        data: Bytes,
        admission: Admission,
    ) {
        let config = self.config.load();
        let header = batch.header;
        let size = AppendSize {
            bytes: data.len(),
            end: header.end(),
            max_timestamp: header.max_timestamp,
        };
        self.roll_if_needed(state, size, &config);
        let now_ms = self.context.clock.wall_ms();
        let write = state.append(std::iter::once(batch), config.index_interval_bytes, now_ms);
        self.context.wal.append(
            &write.file,
            Append {
                position: u64::from(write.position),
                data,
                token: write.token,
                admission,
            },
        );
    }
}

/// Returns the part of an empty batch from the offset `from` on. `None` if the batch has records,
/// or if `from` is not within it.
///
/// The leader calls this before it sends a batch to a follower whose log ends within it. Needed because an
/// empty batch may span more offsets in one log than in another, where
/// compaction has kept a record among them.
pub fn trim_empty_batch(batch: &[u8], from: Offset) -> Option<Bytes> {
    let mut header = BatchHeader::read_stored(batch).ok()?;
    if header.count != 0 || from <= header.base() || from >= header.end() {
        return None;
    }
    let skipped = i32::try_from(from.since(header.base()))
        .expect("less than the batch's span, because the offset is within it");
    header.base_offset = from.get();
    header.last_offset_delta -= skipped;
    if header.base_sequence >= 0 {
        header.base_sequence = sequence_after(header.base_sequence, skipped);
    }
    let mut bytes = batch.to_vec();
    header.write(&mut bytes);
    Some(bytes.into())
}

/// A batch without records, like those that compaction leaves (KIP-98).
fn empty_batch(
    base: Offset,
    span: u64,
    epoch: LeaderEpoch,
    timestamp: i64,
) -> (BatchHeader, Bytes) {
    let header = BatchHeader {
        base_offset: base.get(),
        length: (HEADER_BYTES - LENGTH_OVERHEAD) as i32,
        leader_epoch: epoch.get(),
        crc: 0,
        attributes: 0,
        last_offset_delta: (span - 1) as i32,
        base_timestamp: timestamp,
        max_timestamp: timestamp,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        count: 0,
    };
    let mut bytes = vec![0; HEADER_BYTES];
    header.write(&mut bytes);
    let header = BatchHeader::read(&bytes).expect("a whole header because it was just written");
    (header, bytes.into())
}
