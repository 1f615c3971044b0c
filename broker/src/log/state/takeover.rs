//! Where the records that a mirror has copied end, and whether their transactions are settled
//! (mirroring rule 22).

use chronik_base::ids::{LeaderEpoch, Offset};

use super::LogState;
use crate::log::producer_state::ProducerReset;

/// The promotion or failover of the partition that this log's node leads.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogTakeover {
    /// Lower epochs are the source's.
    pub epoch: LeaderEpoch,
    pub reset: Option<ProducerReset>,
    /// Whether its records are in the log. A full disk may take them back.
    pub is_written: bool,
}

impl LogState {
    pub(crate) fn set_is_mirror(&mut self, is_mirror: bool) {
        self.is_mirror = is_mirror;
    }

    pub(crate) fn set_takeover(&mut self, takeover: Option<LogTakeover>) {
        self.takeover = takeover.map(Box::new);
    }

    /// The takeover, if its records have to be written before any other.
    pub(crate) fn unwritten_takeover(&self) -> Option<LogTakeover> {
        let takeover = self.takeover.as_deref();
        takeover.filter(|it| !it.is_written).copied()
    }

    pub(crate) fn set_takeover_written(&mut self, is_written: bool) {
        if let Some(takeover) = &mut self.takeover {
            takeover.is_written = is_written;
        }
    }

    /// Where the epochs from `epoch` on begin. `None` if that is below the log start.
    pub(crate) fn copied_end(&self, epoch: LeaderEpoch) -> Option<Offset> {
        let entries = self.epochs.entries();
        let start = entries.iter().find(|it| it.epoch >= epoch)?.start;
        let is_known = start > self.log_start
            || self
                .epoch_before_start
                .map_or(start == self.log_end, |before| before < epoch);
        is_known.then_some(start)
    }
}
