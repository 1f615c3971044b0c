//! Shrinking the state of producers before they expire, because the node holds too many.
//!
//! An evicted producer keeps only its last batches, in a sorted array. That is enough to recognize its
//! retries and to check its next sequence, and takes a tenth of the memory if it has written once. Its
//! next batch brings it back.

use std::cmp::Reverse;
use std::sync::Arc;

use super::{BatchMetadata, ProducerStateEntry, ProducerStateManager, idle_ms};

/// A node keeps so many batches of evicted producers for each producer that its limit allows.
pub(crate) const EVICTED_BATCHES_PER_PRODUCER: u64 = 8;
/// The most of one log, so that an eviction blocks its appends for milliseconds only.
const MAX_EVICTED_BATCHES: usize = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct EvictedBatch {
    pub producer_id: i64,
    pub epoch: i16,
    /// Like that of [`ProducerStateEntry`], but in seconds.
    pub idle_since_s: i32,
    pub batch: BatchMetadata,
}

impl EvictedBatch {
    pub(super) fn idle_since(&self) -> i64 {
        i64::from(self.idle_since_s) * 1000
    }

    /// Rounds down, so that a producer's earlier batches never expire after its later ones.
    pub(super) fn seconds(ms: i64) -> i32 {
        ms.div_euclid(1000).clamp(i32::MIN.into(), i32::MAX.into()) as i32
    }
}

/// The last batches of evicted producers. Those of a producer that is back are outdated, and stay until
/// it is evicted again, because its new batches may be refused by the disk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct EvictedProducers {
    /// By producer id and offset. Shared, because checkpoints and compactions copy the state.
    batches: Option<Arc<Vec<EvictedBatch>>>,
}

impl EvictedProducers {
    pub(super) fn batches(&self) -> &[EvictedBatch] {
        self.batches.as_deref().map_or(&[], Vec::as_slice)
    }

    /// The state with which a producer comes back.
    pub(super) fn get(&self, producer_id: i64) -> Option<ProducerStateEntry> {
        let all = self.batches();
        let from = &all[all.partition_point(|it| it.producer_id < producer_id)..];
        let own = &from[..from.partition_point(|it| it.producer_id == producer_id)];
        let last = own.last()?;
        Some(ProducerStateEntry {
            last_timestamp: last.batch.timestamp,
            idle_since: Some(last.idle_since()),
            batches: own.iter().map(|it| it.batch).collect(),
            ..ProducerStateEntry::new(last.epoch)
        })
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&EvictedBatch) -> bool) {
        if !self.batches().iter().all(&keeps) {
            let kept = self.batches().iter().copied().filter(keeps);
            *self = Self::from_sorted(kept.collect());
        }
    }

    pub(super) fn from_sorted(mut batches: Vec<EvictedBatch>) -> Self {
        batches.shrink_to_fit();
        Self {
            batches: (!batches.is_empty()).then(|| Arc::new(batches)),
        }
    }

    fn insert(&mut self, mut producers: Vec<(i64, ProducerStateEntry)>, now_ms: i64) {
        if producers.is_empty() {
            return;
        }
        producers.sort_unstable_by_key(|(id, _)| *id);
        let is_outdated = |it: &EvictedBatch| {
            (producers.binary_search_by_key(&it.producer_id, |(id, _)| *id)).is_ok()
        };
        let mut batches = self.batches.take().map_or_default(Arc::unwrap_or_clone);
        batches.retain(|it| !is_outdated(it));
        batches.reserve_exact(producers.iter().map(|(_, it)| it.batches.len()).sum());
        for (producer_id, producer) in &producers {
            batches.extend(producer.batches.iter().map(|batch| EvictedBatch {
                producer_id: *producer_id,
                epoch: producer.epoch,
                idle_since_s: EvictedBatch::seconds(producer.idle_since.unwrap_or(now_ms)),
                batch: *batch,
            }));
        }
        // Merges the two sorted parts.
        batches.sort_by_key(|it| it.producer_id);
        *self = Self::from_sorted(batches);
    }

    /// Keeps the `count` batches with the highest offsets. Returns the number of the others.
    fn keep_newest(&mut self, count: usize) -> usize {
        let excess = self.batches().len().saturating_sub(count);
        if excess > 0 {
            let offsets = self.batches().iter().map(|it| it.batch.last_offset);
            let mut offsets: Vec<i64> = offsets.collect();
            let (_, &mut newest_dropped, _) = offsets.select_nth_unstable(excess - 1);
            self.retain(|it| it.batch.last_offset > newest_dropped);
        }
        excess
    }
}

impl ProducerStateManager {
    /// The number of producers that are not evicted.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn evicted_batches(&self) -> usize {
        self.evicted.batches().len()
    }

    /// Evicts the producers that have been idle for `min_idle_ms` and have no open transaction.
    pub(crate) fn evict_idle(&mut self, now_ms: i64, min_idle_ms: u64) {
        self.evict_if(now_ms, |_, producer| {
            idle_ms(now_ms, *producer.idle_since.get_or_insert(now_ms)) >= min_idle_ms
        });
    }

    /// Evicts all but the `count` producers that wrote last, and those with an open transaction.
    pub(crate) fn evict_beyond(&mut self, count: usize, now_ms: i64) {
        if self.entries.len() > count {
            let oldest = self.remove_oldest(count.max(self.open.len()));
            self.evicted.insert(oldest, now_ms);
        }
    }

    /// Forgets all but the `count` newest batches of evicted producers. Returns the number of the others.
    pub(crate) fn forget_evicted_beyond(&mut self, count: usize) -> usize {
        self.evicted.keep_newest(count.min(MAX_EVICTED_BATCHES))
    }

    /// Evicts those of the selected producers that have no open transaction.
    pub(super) fn evict_if(
        &mut self,
        now_ms: i64,
        mut selects: impl FnMut(i64, &mut ProducerStateEntry) -> bool,
    ) {
        let selected = (self.entries)
            .extract_if(|id, it| selects(*id, it) && it.transaction_start.is_none())
            .collect();
        self.evicted.insert(selected, now_ms);
        self.release_memory();
    }

    /// Keeps `count` producers: those with open transactions, then those that wrote last. Returns the
    /// others.
    pub(super) fn remove_oldest(&mut self, count: usize) -> Vec<(i64, ProducerStateEntry)> {
        let rank = |(id, producer): (&i64, &ProducerStateEntry)| {
            let last_offset = producer.batches.last().map(|batch| batch.last_offset);
            Reverse((producer.transaction_start.is_some(), last_offset, *id))
        };
        let mut ranked: Vec<_> = self.entries.iter().map(rank).collect();
        ranked.sort_unstable();
        let oldest = ranked.iter().skip(count);
        let oldest = oldest.filter_map(|Reverse((.., id))| self.entries.remove_entry(id));
        let oldest = oldest.collect();
        self.index_open_transactions();
        self.release_memory();
        oldest
    }

    /// Shrinks the table if most of it is empty.
    pub(super) fn release_memory(&mut self) {
        if self.entries.capacity() > 2 * self.entries.len() {
            self.entries.shrink_to_fit();
        }
    }
}
