//! How the leader of a mirror partition drops committed records (mirroring rules 8 and 9).
//!
//! It has no role until the metadata says that it has done so. The mark survives crashes and elections,
//! and a reset can be repeated.

use std::sync::Arc;

use chronik_base::ids::LeaderEpoch;
use chronik_base::io::blocking;

use super::Partition;
use crate::log::{LogError, TruncationReason};
use crate::metadata::mirror::LogReset;
use crate::stream::PartitionError;

impl Partition {
    /// The leader epoch in which this node has to reset its log before it leads.
    pub(in crate::stream) fn reset_epoch(&self) -> Option<LeaderEpoch> {
        let state = self.state.lock();
        state.due_reset().and(state.epoch)
    }

    /// Performs the reset of this epoch, durably.
    pub(in crate::stream) async fn reset_log(
        self: &Arc<Self>,
        epoch: LeaderEpoch,
    ) -> Result<(), PartitionError> {
        let partition = Arc::clone(self);
        tokio::select! {
            biased;
            // The reset may never end.
            () = self.log.until_offline() => Err(LogError::DirOffline(self.log.folder().to_owned()).into()),
            reset = blocking(move || partition.reset_log_now(epoch)) => reset,
        }
    }

    /// Like `reset_log`, but blocks.
    pub(in crate::stream) fn reset_log_now(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<(), PartitionError> {
        let _session = self.session.lock();
        let reset = {
            let state = self.state.lock();
            state.due_reset().filter(|_| state.epoch == Some(epoch))
        };
        let (before, last_epoch) = self.log.offsets_and_last_epoch();
        match reset.ok_or(PartitionError::NotLeader)? {
            LogReset::TruncateTo(to) if to > before.log_start && to >= before.local_start => {
                self.log.truncate_to(to, TruncationReason::MirrorReset)?;
            }
            LogReset::TruncateTo(start) | LogReset::RestartAt(start) => {
                self.log.restart_mirror_at(start)?;
            }
        }
        let after = self.log.offsets();
        if before.log_end > before.log_start && after != before {
            tracing::warn!(
                topic = %self.topic, partition = %self.index(), old_start = %before.log_start, old_end = %before.log_end,
                log_start = %after.log_start, log_end = %after.log_end, "the log of a mirror partition was reset to continue that of its source"
            );
        }
        self.log_changed();
        let mut state = self.state.lock();
        if let Some(mirror) = state
            .mirror
            .as_mut()
            .filter(|_| after.log_end < before.log_end)
        {
            mirror.truncation = last_epoch.map(|epoch| (epoch, after.log_end));
        }
        Ok(())
    }
}
