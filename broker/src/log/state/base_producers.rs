//! The producer state at the bases of a tiered log's segments. Any base may become the local start,
//! and computing the state there would mean reading much of the segment before it again.

use chronik_base::ids::Offset;

use super::LogState;
use crate::log::producer_state::ProducerStateManager;

/// The most states that wait for their snapshots. Those at older bases are computed when needed.
const MAX_WAITING: usize = 16;

impl LogState {
    /// Keeps the present state, which is that at the base of the empty active segment.
    pub(crate) fn keep_base_producers(&mut self) {
        if self.producers.is_empty() || self.unreplayed_from.is_some() {
            return;
        }
        if self.base_producers.len() == MAX_WAITING {
            self.base_producers.remove(0);
        }
        self.base_producers
            .push((self.log_end, self.producers.clone()));
    }

    /// Takes the states at committed offsets, oldest first.
    pub(crate) fn take_base_producers(&mut self) -> Vec<(Offset, ProducerStateManager)> {
        let end = self.high_watermark;
        let committed = self.base_producers.extract_if(.., |(base, _)| *base <= end);
        committed.collect()
    }

    pub(crate) fn forget_base_producers(&mut self) {
        self.base_producers = Vec::new();
    }

    /// Forgets the states at segments that the log no longer has, after its end has moved back.
    pub(super) fn truncate_base_producers(&mut self) {
        let newest = self.active().base();
        self.base_producers.retain(|(base, _)| *base <= newest);
    }
}
