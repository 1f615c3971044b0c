//! The log start and the local start. They only move here, and only for a reason that holds.

use chronik_base::ids::Offset;

use super::LogState;
use crate::log::deletion::{self, LOCAL_RETENTION, StartReason};
use crate::log::segment::{Segment, total_size};

impl LogState {
    /// Moves the log start to the one in the metadata, as far as this replica has come.
    pub(super) fn follow_remote_log_start(&mut self) {
        if let Some(remote) = self.remote {
            let to = remote.log_start.min(self.high_watermark);
            self.advance_log_start(to, StartReason::Metadata);
        }
    }

    /// Moves the log start forward. `to` must not be above the high watermark.
    pub(crate) fn advance_log_start(&mut self, to: Offset, reason: StartReason) {
        if to <= self.log_start {
            return;
        }
        assert!(
            to <= self.high_watermark,
            "only committed records are deleted"
        );
        let holds = match reason {
            StartReason::Retention => self.is_segment_base(to),
            StartReason::Metadata => self.remote.is_some_and(|it| to <= it.log_start),
            StartReason::TieringDisabled => to == self.local_start,
            // The offset is the request.
            StartReason::DeleteRecords | StartReason::Leader | StartReason::MirrorSource => true,
        };
        assert!(holds, "{reason:?} does not allow the log start {to}");
        let bytes = self.bytes_freed_by(to);
        deletion::record(&self.name, reason.name(), self.log_start..to, bytes);
        self.log_start = to;
        self.local_start = self.local_start.max(to);
        self.epoch_before_start = self.epochs.epoch_at(Offset::new(to.get() - 1));
        self.epochs.truncate_from_start(to);
        // A snapshot from before the first segment cannot be used, so a new one is needed.
        self.producers_version += 1;
    }

    /// Moves the local start forward, to the base of a segment. Does nothing unless the records below
    /// are uploaded: the metadata may have given the uploads up since the caller looked.
    pub(crate) fn advance_local_start(&mut self, to: Offset) {
        if to <= self.local_start || to > self.upload_start() {
            return;
        }
        assert!(
            to <= self.high_watermark,
            "only committed records are uploaded"
        );
        let bytes = self.bytes_freed_by(to);
        deletion::record(&self.name, LOCAL_RETENTION, self.local_start..to, bytes);
        self.local_start = to;
        // As for the log start.
        self.producers_version += 1;
        self.segments_version += 1;
    }

    fn is_segment_base(&self, offset: Offset) -> bool {
        (self.segments.binary_search_by_key(&offset, Segment::base)).is_ok()
    }

    /// The size of the segments whose last records go when the local start moves to `to`.
    fn bytes_freed_by(&self, to: Offset) -> u64 {
        let segments = self.segments.iter().take_while(|it| it.end() <= to);
        total_size(segments.filter(|it| it.end() > self.local_start))
    }
}
