//! DeleteRecords (KIP-107). The leader moves its log start, and its followers take it over with the
//! leader's offsets. The low watermark shows how far all replicas have deleted.

use chronik_base::ids::{NodeId, Offset};
use tokio::sync::futures::Notified;

use super::Partition;
use crate::stream::PartitionError;

impl Partition {
    /// Deletes the records below `to`, which may not be beyond the high watermark. Returns the new
    /// log start. The followers' log starts may be lower for a while (see `low_watermark`).
    ///
    /// Does not block: the files are removed later.
    pub fn delete_records(&self, to: Offset) -> Result<Offset, PartitionError> {
        let gate = self.append_gate.read();
        if self.led_epoch().is_none() {
            return Err(PartitionError::NotLeader);
        }
        if self.is_mirror() {
            return Err(PartitionError::MirrorTopic);
        }
        let log_start = self.log.delete_records(to)?;
        drop(gate);
        self.send_leader_offsets(&self.state.lock());
        Ok(log_start)
    }

    /// The lowest log start of all replicas that are alive.
    pub fn low_watermark(
        &self,
        is_alive: impl Fn(NodeId) -> bool,
    ) -> Result<Offset, PartitionError> {
        let state = self.state.lock();
        let leader = state.leader().ok_or(PartitionError::NotLeader)?;
        let log_start = self.log.offsets().log_start;
        Ok(leader.isr.low_watermark(self.node, log_start, is_alive))
    }

    /// Resolves when `low_watermark` may have changed since this call, except because a node died
    /// or came back.
    pub fn low_watermark_moves(&self) -> Notified<'_> {
        self.low_watermark_moves.notified()
    }
}
