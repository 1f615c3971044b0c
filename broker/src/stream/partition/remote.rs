//! How a replica follows the metadata's record of its uploads.

use chronik_base::ids::Offset;

use super::Partition;
use super::high_watermark::DueWaiters;
use crate::log::RemoteBounds;

impl Partition {
    /// Applies the partition's record in a new image. That may move the log start.
    pub(in crate::stream) fn set_remote_bounds(&self, bounds: Option<RemoteBounds>) {
        let log_start = self.log.offsets().log_start;
        self.log.set_remote_bounds(bounds);
        self.announce_log_start(log_start);
    }

    /// If the log start is no longer `before`, tells the other side of the replication, because
    /// DeleteRecords waits for it.
    pub(super) fn announce_log_start(&self, before: Offset) {
        if self.log.offsets().log_start == before {
            return;
        }
        let mut due = DueWaiters::default();
        let (session, flushed_end) = {
            let mut state = self.state.lock();
            self.send_leader_offsets(&state);
            (
                self.advance_follower(&mut state, &mut due),
                state.flushed_end,
            )
        };
        due.notify();
        self.low_watermark_moves.notify_waiters();
        if let Some(session) = session {
            session.acknowledge(self.id, flushed_end);
        }
    }

    /// The offset below which a tiered topic needs no record on the disks. `None` if the topic is not
    /// tiered, or has no record in the metadata.
    pub(super) fn tiered_end(&self) -> Option<Offset> {
        let bounds = self.log.remote_bounds()?;
        let is_tiered = self.log.config().tiering.is_tiered;
        is_tiered.then(|| bounds.end.max(bounds.log_start))
    }
}
