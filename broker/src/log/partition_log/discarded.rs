//! A replica without others skips the offsets of the batches that its start has dropped (rule skip-discarded).

use chronik_base::ids::LeaderEpoch;
use chronik_base::record::batch::NO_TIMESTAMP;

use super::Log;
use crate::log::empty_batch::empty_batches;
use crate::log::error::AppendError;
use crate::log::state::LogState;
use crate::wal::Admission;

impl Log {
    /// To be called when this node begins to lead. If it `is_alone`, empty batches take the offsets before any
    /// other append, also if this fails. Returns before they are durable.
    pub(crate) fn settle_discarded(
        &self,
        epoch: LeaderEpoch,
        is_alone: bool,
    ) -> Result<(), AppendError> {
        let Some(offsets) = self.state.lock().settle_discarded(is_alone) else {
            return Ok(());
        };
        tracing::warn!(
            log = %self.name, first_offset = %offsets.start, last_offset = offsets.end.get() - 1,
            "the last write before the crash is incomplete or damaged, and no other replica has it: \
             its records are lost if they were acknowledged, and its offsets are skipped"
        );
        self.skip_discarded(&mut *self.lock_as_leader(epoch)?, epoch);
        Ok(())
    }

    /// Fills the skipped offsets, unless the log has them.
    pub(super) fn skip_discarded(&self, state: &mut LogState, epoch: LeaderEpoch) {
        let (log_end, skipped_end) = (state.log_end(), state.skipped_end());
        if log_end < skipped_end {
            for (header, bytes) in empty_batches(log_end..skipped_end, epoch, NO_TIMESTAMP) {
                // So small that they may exceed the limit of the WAL's queue.
                self.append_placed(state, &[header], bytes, Admission::unbounded());
            }
        }
    }
}
