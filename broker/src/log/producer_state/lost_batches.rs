//! What the producer state tells about batches that are given up.

use std::cmp::Reverse;
use std::ops::Range;

use chronik_base::ids::{Offset, ProducerEpoch, ProducerId};

use super::ProducerStateManager;

impl ProducerStateManager {
    pub(crate) fn epoch(&self, producer: ProducerId) -> Option<ProducerEpoch> {
        self.entries.get(&producer.get())?.epoch.try_into().ok()
    }

    /// The first offset of the producer's open transaction.
    pub(crate) fn transaction_start(&self, producer: ProducerId) -> Option<Offset> {
        let start = self.entries.get(&producer.get())?.transaction_start;
        start.map(Offset::new)
    }

    /// The producers with an open transaction, each with an offset of its last batch.
    pub(crate) fn last_batches_of_open(
        &self,
    ) -> impl Iterator<Item = (ProducerId, ProducerEpoch, Offset)> {
        self.open.iter().filter_map(|(first, id)| {
            let last = self.entries.get(id)?.batches.last();
            let offset = Offset::new(last.map_or(*first, |it| it.last_offset));
            let producer = ProducerId::try_from(*id).ok()?;
            Some((producer, self.epoch(producer)?, offset))
        })
    }

    /// The last sequence of each producer whose last batch is within these offsets, the latest first.
    pub(crate) fn last_sequences_within(
        &self,
        offsets: &Range<Offset>,
    ) -> impl Iterator<Item = (ProducerId, ProducerEpoch, i32)> {
        let entries = self.entries.iter();
        let last = entries.filter_map(|(id, it)| Some((*id, *it.batches.last()?)));
        let within = last.filter(|(_, batch)| offsets.contains(&Offset::new(batch.last_offset)));
        let mut within: Vec<_> = within.collect();
        within.sort_by_key(|(_, batch)| Reverse(batch.last_offset));
        within.into_iter().filter_map(|(id, batch)| {
            let producer = ProducerId::try_from(id).ok()?;
            Some((producer, self.epoch(producer)?, batch.last_sequence))
        })
    }
}
