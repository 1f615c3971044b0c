//! What a compaction knows of producers: which transactions were aborted, and which batches a
//! replica needs to learn the producers' sequences and epochs from the compacted log.

use std::collections::{BTreeMap, HashMap};

use chronik_base::ids::Offset;
use chronik_base::record::batch::BatchHeader;

use super::plan::CompactionPlan;
use crate::log::producer_state::ProducerStateManager;

pub(super) struct ProducerHistory<'a> {
    state: &'a ProducerStateManager,
    /// Batches from here on may still be truncated.
    committed_end: Offset,
    /// The first offsets of aborted transactions, by producer id and the marker's offset.
    aborted: BTreeMap<(i64, Offset), Offset>,
    /// The offset of each producer's last batch with a sequence in the dirty part of the log.
    last_batches: HashMap<i64, Offset>,
    /// Likewise of its last marker.
    last_markers: HashMap<i64, Offset>,
}

impl<'a> ProducerHistory<'a> {
    pub(super) fn new(plan: &'a CompactionPlan) -> Self {
        // Copied first, because appends wait while an index is read.
        let entries = plan
            .aborted
            .iter()
            .flat_map(|index| index.read(<[_]>::to_vec));
        Self {
            state: &plan.producers,
            committed_end: plan.committed_end,
            aborted: entries
                .map(|it| ((it.producer_id.get(), it.last), it.first))
                .collect(),
            last_batches: HashMap::new(),
            last_markers: HashMap::new(),
        }
    }

    /// Notes the next batch of the dirty part.
    pub(super) fn add(&mut self, header: &BatchHeader) {
        if !self.state.knows(header.producer_id) {
            return;
        }
        if header.is_control() {
            self.last_markers.insert(header.producer_id, header.base());
        } else if header.base_sequence >= 0 {
            self.last_batches.insert(header.producer_id, header.base());
        }
    }

    pub(super) fn is_aborted(&self, header: &BatchHeader) -> bool {
        let next_abort = self
            .aborted
            .range((header.producer_id, header.base())..)
            .next();
        header.is_transactional()
            && next_abort.is_some_and(|((id, _), first)| {
                *id == header.producer_id && *first <= header.base()
            })
    }

    /// Whether a batch may have its producer's last committed sequence.
    pub(super) fn may_be_last_batch(&self, header: &BatchHeader) -> bool {
        !has_later(&self.last_batches, header)
            && self.state.is_newest_of_producer(header, self.committed_end)
    }

    /// Whether a marker may be the last one of a producer that has not expired
    /// (rule marker-retention). It has the epochs that fence earlier producers and coordinators.
    pub(super) fn may_be_last_marker(&self, header: &BatchHeader) -> bool {
        !has_later(&self.last_markers, header) && self.state.knows(header.producer_id)
    }
}

fn has_later(last_offsets: &HashMap<i64, Offset>, header: &BatchHeader) -> bool {
    last_offsets
        .get(&header.producer_id)
        .is_some_and(|last| *last > header.base())
}
