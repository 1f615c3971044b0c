//! The first records of a partition after its promotion or failover (mirroring rules 19 and 22).

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, ProducerId};
use chronik_base::record::batch::{BatchHeader, set_offset_and_epoch};

use super::Log;
use crate::log::error::AppendError;
use crate::log::producer_state::ProducerReset;
use crate::log::state::{LogState, LogTakeover};
use crate::wal::Admission;

impl Log {
    /// Tells a new leader's log that the epochs below `epoch` are those of another cluster. From now on
    /// it accepts no append before it has aborted their open transactions, and has cleared the state of
    /// their producers below `clears_producers_below`.
    pub(crate) fn require_takeover(
        &self,
        epoch: LeaderEpoch,
        clears_producers_below: Option<ProducerId>,
    ) {
        self.state.lock().set_takeover(Some(LogTakeover {
            epoch,
            reset: clears_producers_below.map(|below| ProducerReset { below }),
            is_written: false,
        }));
    }

    /// Appends the records of the takeover in the leader's epoch, unless the log has them. Returns
    /// before they are durable.
    pub(crate) fn finish_takeover(&self, epoch: LeaderEpoch) -> Result<(), AppendError> {
        // A full disk is no error if there is nothing to write.
        let is_needed = !self.takeover_batches(&mut self.state.lock()).is_empty();
        if is_needed {
            let mut state = self.lock_as_leader(epoch)?;
            self.write_takeover(&mut state, epoch);
        }
        Ok(())
    }

    /// Whether `finish_takeover` may still append something.
    pub(crate) fn owes_takeover(&self) -> bool {
        self.state.lock().unwritten_takeover().is_some()
    }

    /// Like `finish_takeover`, for a log that accepts appends.
    pub(super) fn write_takeover(&self, state: &mut LogState, epoch: LeaderEpoch) {
        let batches = self.takeover_batches(state);
        if batches.is_empty() {
            return;
        }
        tracing::info!(log = %self.name, offset = %state.log_end(), control_records = batches.len(), "aborting the source's open transactions, or clearing the state of its producers");
        for mut batch in batches {
            set_offset_and_epoch(&mut batch, state.log_end(), epoch);
            let header = BatchHeader::read(&batch).expect("a whole batch, which was just built");
            // So small that they may exceed the limit of the WAL's queue.
            self.append_placed(state, &[header], Bytes::from(batch), Admission::unbounded());
        }
        state.set_takeover_written(true);
    }

    /// The batches of the takeover that the log lacks. If there are none, it is marked as written.
    fn takeover_batches(&self, state: &mut LogState) -> Vec<Vec<u8>> {
        let Some(takeover) = state.unwritten_takeover() else {
            return Vec::new();
        };
        let (producers, now_ms) = (state.producers(), self.context.clock.wall_ms());
        let batches = state
            .copied_end(takeover.epoch)
            .map_or_else(Vec::new, |end| {
                producers.takeover_batches(end, state.log_end(), takeover.reset, now_ms)
            });
        state.set_takeover_written(batches.is_empty());
        batches
    }
}
