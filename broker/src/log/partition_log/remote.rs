//! What uploads, and the recovery from the object store, need of a log. It knows no store itself.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::BytesMut;
use chronik_base::ids::{LeaderEpoch, Offset, ProducerId};
use chronik_base::record::{BatchBuilder, EndTransactionMarker, TransactionResult, batch};

use super::Log;
use crate::log::deletion;
use crate::log::error::{AppendError, LogError};
use crate::log::producer_state::ProducerReset;
use crate::log::segment::index::IndexTarget;
use crate::log::segment::{ReadSource, Segment, total_size};
use crate::log::state::LogState;
use crate::log::types::{OpenTransaction, ProducerState, RemoteBounds, SegmentSummary};
use crate::wal::Admission;

/// Keeps compaction away from a log, so that its reads show one state of it.
pub struct LogPin(Arc<Log>);

impl Drop for LogPin {
    fn drop(&mut self) {
        self.0.pins.fetch_sub(1, Ordering::AcqRel);
    }
}

impl LogState {
    /// The store has this log's records below this offset. That is the remote end, unless the epochs show
    /// that the log has other records than those that were uploaded.
    pub(super) fn uploaded_end(&self) -> Offset {
        let end = self.upload_start();
        let shared_end = end.min(self.flushed_end());
        let uploaded = self.remote().and_then(|it| it.last_epoch);
        if uploaded.is_none() || shared_end <= self.local_start() {
            return end;
        }
        let own = self.epochs().epoch_at(Offset::new(shared_end.get() - 1));
        if own == uploaded || (shared_end < end && own < uploaded) {
            end
        } else {
            self.local_start()
        }
    }
}

impl Log {
    /// Counts the uploaded records that the metadata has forgotten, because this node has no object store.
    pub fn note_given_up_uploads(&self, offsets: u64, bytes: u64) {
        deletion::record_given_up_uploads(self.name(), offsets, bytes);
    }

    /// The store has this log's records below this offset.
    pub fn uploaded_end(&self) -> Offset {
        self.state.lock().uploaded_end()
    }

    /// `None` if the metadata has no record of uploads.
    pub fn remote_bounds(&self) -> Option<RemoteBounds> {
        self.state.lock().remote()
    }

    /// Takes over what the metadata says. The log start follows as far as the high watermark allows.
    pub fn set_remote_bounds(&self, bounds: Option<RemoteBounds>) {
        self.state.lock().set_remote(bounds);
    }

    /// About the size of the local batches from `offset` on, and 0 only if there are none. It is up to
    /// `index.interval.bytes` too high, or an estimate if the index is not in memory. Does not block.
    pub fn bytes_from(&self, offset: Offset) -> u64 {
        let (first, offset, bytes) = {
            let state = self.state.lock();
            let offset = offset.max(state.local_start());
            let segments = state.segments_from(offset);
            if offset >= segments[0].end() {
                return 0;
            }
            let bytes = total_size(segments.iter());
            (segments[0].clone(), offset, bytes)
        };
        bytes - self.bytes_before(&first, offset)
    }

    /// Less than the segment's size, unless that is 0. `offset` is below the segment's end.
    fn bytes_before(&self, segment: &Segment, offset: Offset) -> u64 {
        if offset <= segment.base() {
            return 0;
        }
        let relative = offset.since(segment.base());
        let entry = segment.file().find(
            &*self.context.disk,
            ReadSource::PageCache,
            IndexTarget::Offset(relative as u32),
            segment.flushed_size(),
            self.config.load().index_interval_bytes,
        );
        let size = u64::from(segment.size());
        // This search fails only if it would have to wait. The next read reports any damage.
        let estimate = size * relative / segment.end().since(segment.base());
        let bytes = entry.map_or(estimate, |entry| entry.position.into());
        bytes.min(size.saturating_sub(1))
    }

    /// The segments from the local start on. Their ages are 0 while nothing may expire.
    pub fn segment_summaries(&self) -> Vec<SegmentSummary> {
        let now_ms = self.context.clock.expiry_ms();
        let summary = |segment: &Segment| SegmentSummary {
            base: segment.base(),
            end: segment.end(),
            bytes: segment.size().into(),
            newest_age_ms: now_ms.map_or(0, |ms| segment.newest_age_ms(ms)),
            appended_age_ms: now_ms.map_or(0, |ms| segment.appended_age_ms(ms)),
        };
        let state = self.state.lock();
        let segments = state.segments_from(state.local_start());
        segments.iter().map(summary).collect()
    }

    /// Below this offset the log may lack tombstones or markers. So its batches below must not be added
    /// to older ones that were uploaded before.
    pub fn purged_end(&self) -> Offset {
        self.state.lock().purge().end()
    }

    /// Ends a running compaction, and allows none while the pin exists. Blocks.
    pub fn pin(self: &Arc<Self>) -> LogPin {
        self.pins.fetch_add(1, Ordering::AcqRel);
        let pin = LogPin(Arc::clone(self));
        drop(self.lock_maintenance_urgently());
        pin
    }

    /// A number that changes when compaction changes the log.
    pub fn compactions(&self) -> u64 {
        self.state.lock().compactions()
    }

    /// The producers whose open transaction began below `end`.
    pub(crate) fn transactions_open_below(&self, end: Offset) -> Vec<ProducerState> {
        let mut producers = self.producers();
        producers.retain(|it| it.transaction_start.is_some_and(|first| first < end));
        producers
    }

    /// Appends a marker for each open transaction that began below `end`. It aborts those that `known`
    /// lists as aborted, and commits the others. There must be no other appends. Returns the log's end.
    pub(crate) fn end_transactions_below(
        &self,
        end: Offset,
        known: &[OpenTransaction],
        epoch: LeaderEpoch,
    ) -> Result<Offset, AppendError> {
        let mut log_end = self.offsets().log_end;
        for producer in self.transactions_open_below(end) {
            // Not by its first offset, which compaction may have changed.
            let is_aborted = known
                .iter()
                .any(|it| it.producer_id == producer.producer_id && it.is_aborted);
            let marker = EndTransactionMarker {
                result: TransactionResult::from_is_commit(!is_aborted),
                // Fences no coordinator that could write to this partition before.
                coordinator_epoch: producer.coordinator_epoch.max(0),
            };
            let now_ms = self.context.clock.wall_ms();
            let builder = BatchBuilder::transaction_marker(
                now_ms,
                producer.producer_id,
                producer.epoch,
                marker,
            );
            let mut bytes = BytesMut::from(builder.build());
            batch::set_offset_and_epoch(&mut bytes, log_end, epoch);
            log_end = self.append_as_follower(log_end, bytes.freeze(), Admission::unbounded())?;
        }
        Ok(log_end)
    }

    /// Appends a control record that makes all replicas forget the producers, if there are any. No transaction
    /// may be open, and there must be no other appends. Returns the log's end.
    pub(crate) fn forget_producers(&self, epoch: LeaderEpoch) -> Result<Offset, AppendError> {
        let log_end = self.offsets().log_end;
        let has_evicted = self.state.lock().producers().evicted_batches() > 0;
        if self.producers().is_empty() && !has_evicted {
            return Ok(log_end);
        }
        let below = ProducerId::new(i64::MAX);
        let mut bytes = ProducerReset { below }.to_batch(self.context.clock.wall_ms());
        batch::set_offset_and_epoch(&mut bytes, log_end, epoch);
        self.append_as_follower(log_end, bytes.into(), Admission::unbounded())
    }

    /// Waits until all appends are durable or refused. Blocks.
    pub(crate) fn flush(&self) -> Result<(), LogError> {
        let segments = self.state.lock().segments().to_vec();
        for segment in segments.iter().filter(|it| it.flushed_size() < it.size()) {
            self.context.wal.retire(segment.file().wal_file())?;
        }
        Ok(())
    }
}
