//! How writes move from one cluster to another: the fence at the source (mirroring rule 20), and the
//! takeover at the destination (mirroring rule 22).

use chronik_base::record::batch::BatchHeader;

use super::Partition;
use super::append::AppendRequest;
use crate::log::{AppendError, AppendOrigin, Verification};
use crate::metadata::mirror::{MirrorMarks, WriteFence};
use crate::stream::PartitionError;

impl Partition {
    /// Set while the topic is being promoted in another cluster.
    pub fn write_fence(&self) -> Option<WriteFence> {
        self.state.lock().mirror.as_ref()?.marks.fence
    }

    /// Whether the log has a transaction without a marker, or whose marker is not committed.
    pub fn has_open_transaction(&self) -> bool {
        self.log.has_unstable_transaction()
    }

    /// Whether this node leads a fenced partition, and each replica that can be elected has exactly its
    /// log. Until then a follower may have batches of an earlier leader, which its election would commit.
    pub fn has_settled(&self) -> bool {
        let state = self.state.lock();
        let is_followed = state.leader().is_some_and(|it| self.is_followed_by_isr(it));
        // A full disk may have delayed the records of an earlier takeover.
        is_followed
            && !self.log.owes_takeover()
            && state.high_watermark == self.log.offsets().log_end
    }

    /// Aborts the source's open transactions, if this node leads after a takeover and has not done so.
    /// The caller holds `append_gate`.
    pub(super) fn finish_takeover(&self) {
        let epoch = {
            let state = self.state.lock();
            let marks = state.mirror.as_ref().map(|mirror| &mirror.marks);
            let is_taken_over = marks.is_some_and(|it| !it.is_mirror && it.takeover.is_some());
            state.led_epoch().filter(|_| is_taken_over)
        };
        // The next append or tick tries again. Any other error means that the log is being deleted.
        if epoch.is_some_and(|epoch| self.log.finish_takeover(epoch) == Err(AppendError::DiskFull))
        {
            self.on_disk_full(&mut self.state.lock());
        }
    }
}

/// Checks whether a partition with these marks takes an append. Returns true if the append may only
/// join or end an open transaction. The request is then changed so that the log refuses it otherwise.
pub(super) fn check_marks(
    marks: &MirrorMarks,
    request: &mut AppendRequest,
) -> Result<bool, PartitionError> {
    if marks.is_mirror {
        return Err(PartitionError::MirrorTopic);
    }
    let Some(fence) = marks.fence else {
        return Ok(false);
    };
    if let AppendOrigin::Marker(version) = request.origin {
        // Any other marker would move the log's end after a promotion has verified it. Its coordinator
        // repeats it, so it still fences its producer if the fence is lifted.
        let is_closed = fence == WriteFence::Closed;
        if is_closed {
            request.origin = AppendOrigin::EndingMarker(version);
        }
        return Ok(is_closed);
    }
    if !BatchHeader::read(&request.records).is_ok_and(|header| header.is_transactional()) {
        return Err(PartitionError::WritesFenced);
    }
    if fence == WriteFence::Draining {
        return Ok(false);
    }
    if let AppendOrigin::TransactionalClient { verification, .. }
    | AppendOrigin::TransactionalCoordinator(verification) = &mut request.origin
    {
        *verification = Verification::NotAsked;
    }
    Ok(true)
}
