//! Appends to a log: from the moment when they get their offsets, until they are durable or
//! refused.

use std::sync::Arc;

use chronik_base::ids::Offset;
use chronik_base::record::EndTransactionMarker;
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};

use super::{AppendState, LogState};
use crate::log::producer_state::{ProducerReset, ProducerUndo};
use crate::wal::WalFile;

/// An empty queue of pending appends gives memory back if it has more room than this.
const KEPT_PENDING_CAPACITY: usize = 64;

/// An append that is not durable yet.
pub(super) struct PendingAppend {
    token: u64,
    /// Base offset of the segment.
    segment: Offset,
    base: Offset,
    end: Offset,
    /// Position of the first byte in the segment.
    position: u32,
    /// Position after the last byte in the segment.
    end_position: u32,
    /// The segment's largest timestamp before the append, ms.
    max_timestamp_before: i64,
    /// When the batch before was appended, ms.
    appended_ms_before: i64,
    /// The producer states before each batch, oldest first.
    producer_undos: Vec<ProducerUndo>,
}

/// A batch whose offsets and leader epoch are set.
pub(crate) struct PlacedBatch {
    pub header: BatchHeader,
    pub marker: Option<EndTransactionMarker>,
    pub reset: Option<ProducerReset>,
}

impl PlacedBatch {
    /// Reads the control record of a whole batch, if it has one.
    pub(crate) fn read(header: BatchHeader, batch: &[u8]) -> Self {
        Self {
            header,
            marker: EndTransactionMarker::from_batch(&header, &batch[HEADER_BYTES..]),
            reset: ProducerReset::from_batch(&header, batch),
        }
    }
}

/// Where the WAL has to write an append.
pub(crate) struct WalWrite {
    pub file: Arc<WalFile>,
    pub position: u32,
    pub token: u64,
}

/// What decides whether an append needs a new segment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AppendSize {
    pub bytes: usize,
    /// One past the last record.
    pub end: Offset,
    /// In ms.
    pub max_timestamp: i64,
}

impl LogState {
    /// Whether an append needs a new segment: because the active one would get too large, because
    /// the offsets are too far from its base, or because its records would span more than
    /// `max_segment_ms`.
    pub(crate) fn needs_roll(
        &self,
        append: AppendSize,
        segment_bytes: u32,
        max_segment_ms: i64,
    ) -> bool {
        let active = self.active();
        if active.size() == 0 {
            return false;
        }
        let first_timestamp = active.first_timestamp();
        u64::from(active.size()) + append.bytes as u64 > u64::from(segment_bytes)
            || append.end.since(active.base()) > i32::MAX as u64
            || (first_timestamp >= 0
                && append.max_timestamp.saturating_sub(first_timestamp) > max_segment_ms)
    }

    /// Appends consecutive batches of one leader epoch to the active segment. The caller must queue
    /// the returned write before it releases the lock, because the WAL keeps the order of its
    /// queue.
    pub(crate) fn append(
        &mut self,
        batches: impl Iterator<Item = PlacedBatch>,
        index_interval_bytes: u32,
        now_ms: i64,
    ) -> WalWrite {
        let base = self.log_end;
        let active = self
            .segments
            .last_mut()
            .expect("a log has at least one segment");
        let position = active.size();
        let max_timestamp_before = active.max_timestamp();
        let appended_ms_before = active.appended_ms();
        let mut producer_undos = Vec::new();
        for PlacedBatch {
            header,
            marker,
            reset,
        } in batches
        {
            self.epochs.assign(header.stored_epoch(), base);
            active.grow_and_index(&header, index_interval_bytes);
            self.log_end = header.end();
            if let Some(reset) = reset {
                producer_undos.extend(self.producers.reset(reset, header.base()));
                self.producers_version += 1;
            }
            if let Some(aborted) = self.producers.aborted_by(&header, marker) {
                active.aborted_mut().push(aborted);
                self.may_have_aborted = true;
            }
            if let Some(undo) = self.producers.apply(&header, marker) {
                // Most appends have one batch, and a first push would make room for four.
                if producer_undos.is_empty() {
                    producer_undos.reserve_exact(1);
                }
                producer_undos.push(undo);
                self.producers_version += 1;
            }
        }
        active.set_appended_ms(now_ms);
        self.appended_bytes += u64::from(active.size() - position);
        let token = self.next_token;
        self.next_token += 1;
        self.pending.push_back(PendingAppend {
            token,
            segment: active.base(),
            base,
            end: self.log_end,
            position,
            end_position: active.size(),
            max_timestamp_before,
            appended_ms_before,
            producer_undos,
        });
        let file = Arc::clone(active.file().wal_file());
        self.count_producers();
        WalWrite {
            file,
            position,
            token,
        }
    }

    /// Records that a segment is durable up to a token. `advance_flushed_end` makes use of it.
    pub(crate) fn segment_flushed(&mut self, base: Offset, token: u64) {
        if let Some(segment) = self.segment_at_mut(base) {
            segment.set_flushed_token(token);
        }
    }

    /// Moves the durable end forward, in log order: the WAL may report a later segment first.
    /// Returns the new end if it has moved.
    pub(crate) fn advance_flushed_end(&mut self) -> Option<Offset> {
        let before = self.flushed_end;
        while let Some(pending) = self.pending.front() {
            let (token, end, end_position) = (pending.token, pending.end, pending.end_position);
            let base = pending.segment;
            let Some(segment) = self.segment_at_mut(base) else {
                break;
            };
            if segment.flushed_token() < token {
                break;
            }
            segment.set_flushed_size(end_position);
            self.flushed_end = end;
            self.pending.pop_front();
        }
        if self.pending.is_empty() && self.pending.capacity() > KEPT_PENDING_CAPACITY {
            self.pending.shrink_to_fit();
        }
        (self.flushed_end > before).then_some(self.flushed_end)
    }

    /// Takes a refused append back, and all after it. Returns the new end of the log and the number
    /// of appends; `None` if they were taken back before.
    pub(crate) fn refuse(&mut self, segment: Offset, token: u64) -> Option<(Offset, usize)> {
        let at = self
            .pending
            .iter()
            .position(|pending| pending.token == token && pending.segment == segment)?;
        let refused: Vec<PendingAppend> = self.pending.drain(at..).collect();
        let first = refused.first().expect("at least the append with the token");
        let new_end = first.base;
        assert!(
            new_end >= self.flushed_end,
            "a durable append is never refused"
        );

        let kept = self.segments.partition_point(|it| it.base() <= segment);
        let orphans = self.segments.drain(kept..);
        self.orphans.extend(orphans.map(|it| Arc::clone(it.file())));
        let active = self.active_mut();
        assert_eq!(
            active.base(),
            segment,
            "a segment with a pending append is not removed"
        );
        active.roll_back(
            first.position,
            new_end,
            first.max_timestamp_before,
            first.appended_ms_before,
        );
        self.log_end = new_end;
        self.truncate_base_producers();
        // The newest epoch stays, even without records: this broker still leads in it.
        let newest = self.epochs.newest();
        self.epochs.truncate_from_end(new_end);
        if let Some(newest) = newest {
            self.epochs.assign(newest.epoch, newest.start.min(new_end));
        }
        let count = refused.len();
        let newest_first = refused
            .into_iter()
            .rev()
            .flat_map(|pending| pending.producer_undos.into_iter().rev());
        self.producers.undo(newest_first, new_end);
        self.count_producers();
        self.producers_version += 1;
        self.set_takeover_written(false);
        if !self.is_closed() {
            self.append_state = AppendState::Refused;
        }
        self.segments_version += 1;
        self.debug_validate();
        Some((new_end, count))
    }

    /// Accepts appends again after a full disk, if all orphaned segments were removed. Returns the
    /// file that must be resumed in the WAL.
    pub(crate) fn reopen(&mut self) -> Option<Arc<WalFile>> {
        if self.append_state != AppendState::Refused || !self.orphans.is_empty() {
            return None;
        }
        self.append_state = AppendState::Open;
        Some(Arc::clone(self.active().file().wal_file()))
    }
}
