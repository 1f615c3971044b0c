//! The leader epochs of a log's records (KIP-101).

use std::ops::Range;

use chronik_base::ids::{LeaderEpoch, Offset};

use super::codec::{Reader, Writer};

/// Encoded size of an entry.
pub(super) const EPOCH_BYTES: usize = 12;

/// A leader epoch and its first offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEntry {
    pub epoch: LeaderEpoch,
    pub start: Offset,
}

/// The leader epochs of a log, oldest first. Both epochs and offsets only grow.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LeaderEpochCache {
    entries: Vec<EpochEntry>,
}

impl LeaderEpochCache {
    /// Restores stored entries; `None` if they are out of order.
    pub fn from_entries(entries: Vec<EpochEntry>) -> Option<Self> {
        let ordered = entries
            .windows(2)
            .all(|pair| pair[0].epoch < pair[1].epoch && pair[0].start <= pair[1].start);
        ordered.then_some(Self { entries })
    }

    pub(super) fn encode(&self, writer: &mut Writer) {
        writer.u32(self.entries.len() as u32);
        for entry in &self.entries {
            writer.i32(entry.epoch.get());
            writer.i64(entry.start.get());
        }
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        let mut entries = Vec::new();
        for _ in 0..reader.count(EPOCH_BYTES)? {
            entries.push(EpochEntry {
                epoch: LeaderEpoch::try_from(reader.i32()?).ok()?,
                start: Offset::try_from(reader.i64()?).ok()?,
            });
        }
        Self::from_entries(entries)
    }

    pub fn entries(&self) -> &[EpochEntry] {
        &self.entries
    }

    /// Records that `epoch` begins at `start`. Removes epochs that begin there or later, because
    /// they have no records. Does nothing if `epoch` is not newer than all known ones.
    pub fn assign(&mut self, epoch: LeaderEpoch, start: Offset) {
        if self.newest().is_some_and(|newest| newest.epoch >= epoch) {
            return;
        }
        self.entries.retain(|entry| entry.start < start);
        self.entries.push(EpochEntry { epoch, start });
    }

    /// The newest epoch, whether it has records or not.
    pub fn newest(&self) -> Option<EpochEntry> {
        self.entries.last().copied()
    }

    /// The epoch of the record at `offset`.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.entries.partition_point(|entry| entry.start <= offset);
        after.checked_sub(1).map(|at| self.entries[at].epoch)
    }

    /// The epoch of the record at `offset`, and the offsets of that epoch. The newest one has no end.
    pub fn span_at(&self, offset: Offset) -> Option<(LeaderEpoch, Range<Offset>)> {
        let after = self.entries.partition_point(|entry| entry.start <= offset);
        let entry = self.entries[after.checked_sub(1)?];
        let next = self.entries.get(after).map(|next| next.start);
        Some((
            entry.epoch,
            entry.start..next.unwrap_or(Offset::new(i64::MAX)),
        ))
    }

    /// Records that a repair has brought a batch of `epoch`. The history may have been rebuilt without
    /// it, or may have the epoch of a later batch for a gap that it was in. Later epochs then begin
    /// after the batch. Its own epoch is not added if it contradicts an older one.
    pub fn insert(&mut self, epoch: LeaderEpoch, Range { start, end }: Range<Offset>) {
        let later = self.entries.partition_point(|entry| entry.epoch <= epoch);
        // Of the later epochs that begin up to the batch's end, only the last keeps any offsets.
        let overlapping = self.entries[later..].partition_point(|entry| entry.start <= end);
        if overlapping > 0 {
            self.entries.drain(later..later + overlapping - 1);
            self.entries[later].start = end;
        }
        // The log start has moved to a hole that was counted to the epoch before.
        if (self.entries.first()).is_some_and(|it| it.start == start && it.epoch < epoch) {
            self.entries.remove(0);
        }
        let at = self.entries.partition_point(|entry| entry.epoch < epoch);
        let follows = self.entries[..at].last().is_none_or(|it| it.start < start);
        match self.entries.get_mut(at) {
            Some(next) if next.start <= start || !follows => {}
            Some(next) if next.epoch == epoch => next.start = start,
            _ if follows => self.entries.insert(at, EpochEntry { epoch, start }),
            _ => {}
        }
    }

    /// The offset up to which this log, which ends at `end`, equals another one: the end of the newest
    /// epoch that both have. Offset 0 if they share no epoch.
    pub fn common_end(&self, end: Offset, other: &[EpochEntry], mut other_end: Offset) -> Offset {
        for entry in other.iter().rev() {
            let is_shared = self.entries.iter().any(|it| it.epoch == entry.epoch);
            if let Some((_, end)) = self.end_offset_for(entry.epoch, end).filter(|_| is_shared) {
                return other_end.min(end);
            }
            other_end = other_end.min(entry.start);
        }
        Offset::FIRST
    }

    /// The parts of these offsets for which another history has a later epoch, in order.
    pub fn earlier_than(&self, other: &[EpochEntry], offsets: Range<Offset>) -> Vec<Range<Offset>> {
        let ends = other.iter().skip(1).map(|it| it.start).chain([offsets.end]);
        let spans = other.iter().zip(ends).map(|(entry, end)| {
            let reached = self.entries.partition_point(|it| it.epoch < entry.epoch);
            let reached_at = self.entries.get(reached).map_or(end, |it| it.start);
            entry.start.max(offsets.start)..end.min(reached_at).min(offsets.end)
        });
        spans.filter(|it| !it.is_empty()).collect()
    }

    /// Takes the epochs of another history for these offsets, where they are later. Those that follow are
    /// raised as far as their order demands.
    pub fn raise(&mut self, other: &[EpochEntry], offsets: Range<Offset>) {
        let taken = other.iter().filter(|it| it.start < offsets.end);
        let taken = taken.map(|it| EpochEntry {
            start: it.start.max(offsets.start),
            ..*it
        });
        let mut all: Vec<_> = self.entries.drain(..).chain(taken).collect();
        all.sort_by_key(|it| (it.start, it.epoch));
        for entry in all {
            self.assign(entry.epoch, entry.start);
        }
    }

    /// The largest known epoch that is not newer than `epoch`, and its end offset (KIP-101,
    /// KIP-279). An epoch older than all known ones ends where the first known one begins. `None`
    /// if `epoch` is newer than all.
    pub fn end_offset_for(
        &self,
        epoch: LeaderEpoch,
        log_end: Offset,
    ) -> Option<(LeaderEpoch, Offset)> {
        if self.newest()?.epoch == epoch {
            return Some((epoch, log_end));
        }
        let above = self.entries.partition_point(|entry| entry.epoch <= epoch);
        let end = self.entries.get(above)?.start;
        let found = above
            .checked_sub(1)
            .map_or(epoch, |at| self.entries[at].epoch);
        Some((found, end))
    }

    /// Only the epochs that begin below `end`.
    #[must_use]
    pub fn below(&self, end: Offset) -> Self {
        Self {
            entries: self
                .entries
                .iter()
                .copied()
                .filter(|entry| entry.start < end)
                .collect(),
        }
    }

    /// Removes epochs that begin at or after the log's new end.
    pub fn truncate_from_end(&mut self, log_end: Offset) {
        self.entries.retain(|entry| entry.start < log_end);
    }

    /// Removes epochs that end at or before the log's new start. The epoch of the first remaining
    /// record begins there now.
    pub fn truncate_from_start(&mut self, log_start: Offset) {
        let after = self
            .entries
            .partition_point(|entry| entry.start <= log_start);
        if let Some(holding) = after.checked_sub(1) {
            self.entries.drain(..holding);
            self.entries[0].start = log_start;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cache(entries: &[(i32, i64)]) -> LeaderEpochCache {
        let mut cache = LeaderEpochCache::default();
        for &(epoch, start) in entries {
            cache.assign(LeaderEpoch::new(epoch), Offset::new(start));
        }
        cache
    }

    fn end(cache: &LeaderEpochCache, epoch: i32) -> Option<(i32, i64)> {
        cache
            .end_offset_for(LeaderEpoch::new(epoch), Offset::new(90))
            .map(|(epoch, end)| (epoch.get(), end.get()))
    }

    #[test]
    fn a_history_is_raised_where_another_has_later_epochs() {
        let range = |start, end| Offset::new(start)..Offset::new(end);
        let other = cache(&[(0, 0), (2, 10), (3, 20), (5, 30)]);
        let mut own = cache(&[(0, 0), (1, 10), (3, 25), (4, 28), (5, 40), (6, 60)]);
        let earlier = own.earlier_than(other.entries(), range(12, 35));
        assert_eq!(earlier, [range(12, 20), range(20, 25), range(30, 35)]);
        own.raise(other.entries(), range(12, 35));
        let raised = [(0, 0), (1, 10), (2, 12), (3, 20), (4, 28), (5, 30), (6, 60)];
        assert_eq!(own, cache(&raised));
        assert!(own.earlier_than(other.entries(), range(12, 90)).is_empty());
    }

    #[test]
    fn a_repaired_batch_at_the_log_start_replaces_an_older_epoch() {
        let mut history = cache(&[(0, 0), (1, 68)]);
        history.truncate_from_start(Offset::new(65));
        history.insert(LeaderEpoch::new(1), Offset::new(65)..Offset::new(68));
        assert_eq!(history.entries(), cache(&[(1, 65)]).entries());
    }

    #[test]
    fn a_repaired_batch_removes_an_epoch_whose_offsets_it_takes() {
        let mut history = cache(&[(1, 0), (2, 10), (3, 20)]);
        history.insert(LeaderEpoch::new(1), Offset::new(10)..Offset::new(20));
        assert_eq!(history, cache(&[(1, 0), (3, 20)]));
    }

    /// Tries every history of five epochs and five offsets with every batch.
    #[test]
    fn any_repaired_batch_keeps_the_order_and_the_later_epochs_behind_it() {
        let members = |set: u8| (0..5).filter(move |bit| set >> bit & 1 == 1);
        let pairs = |count: u8| (0..count).flat_map(move |a| (0..count).map(move |b| (a, b)));
        for (epochs, starts) in pairs(32) {
            let entries = members(epochs).zip(members(starts).map(i64::from));
            let before = cache(&entries.collect::<Vec<_>>());
            for (start, end) in pairs(6).filter(|(start, end)| start < end) {
                for epoch in (0..5).map(LeaderEpoch::new) {
                    let offsets = Offset::new(start.into())..Offset::new(end.into());
                    let mut after = before.clone();
                    after.insert(epoch, offsets.clone());
                    let grows =
                        (after.entries).is_sorted_by(|a, b| a.epoch < b.epoch && a.start < b.start);
                    let keeps_later_epochs = (end..6).all(|offset| {
                        let offset = Offset::new(offset.into());
                        let known = before.epoch_at(offset);
                        known <= Some(epoch) || after.epoch_at(offset) == known
                    });
                    assert!(
                        grows && keeps_later_epochs,
                        "{epoch:?} at {offsets:?} turns {before:?} into {after:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn an_epoch_ends_where_the_next_known_one_begins() {
        let cache = cache(&[(2, 10), (4, 30), (7, 50)]);
        let ends: Vec<_> = (1..=8).map(|epoch| end(&cache, epoch)).collect();
        let known = |epoch, end| Some((epoch, end));
        let expected = [
            known(1, 10),
            known(2, 30),
            known(2, 30),
            known(4, 50),
            known(4, 50),
            known(4, 50),
            known(7, 90),
            None,
        ];
        assert_eq!(ends, expected);
    }

    #[test]
    fn an_empty_cache_has_no_epoch() {
        assert_eq!(end(&cache(&[]), 0), None);
    }

    #[test]
    fn an_epoch_without_records_is_replaced() {
        let cache = cache(&[(1, 0), (2, 10), (3, 10)]);
        assert_eq!(
            cache
                .entries()
                .iter()
                .map(|entry| entry.epoch.get())
                .collect::<Vec<_>>(),
            [1, 3]
        );
    }

    #[test]
    fn truncation_drops_epochs_at_or_past_the_end() {
        let mut cache = cache(&[(1, 0), (2, 10), (3, 20)]);
        cache.truncate_from_end(Offset::new(20));
        assert_eq!(cache.newest().map(|entry| entry.epoch.get()), Some(2));
    }

    #[test]
    fn a_later_start_keeps_the_epoch_that_holds_it() {
        let mut cache = cache(&[(1, 0), (2, 10), (3, 20)]);
        cache.truncate_from_start(Offset::new(15));
        assert_eq!(cache.epoch_at(Offset::new(15)), Some(LeaderEpoch::new(2)));
        assert_eq!(cache.epoch_at(Offset::new(14)), None);
    }
}
