//! The cache of blocks: what is in it, what is on its way, and who waits for it. There is no I/O
//! here. `schedule` turns the state into jobs, and their outcomes come back.
//!
//! The cache is keyed by offsets, not by objects. The records below a replica's local start never
//! change within a leader epoch, so an entry stays valid when an upload replaces its object or the manifest.

mod patience;
mod schedule;
mod slot;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use chronik_base::ids::{LeaderEpoch, Offset, TopicPartition};
use chronik_core::stream::DataWaiter;
use tokio::sync::Notify;
use tokio::time::Instant;

use self::patience::Patience;
pub(super) use self::schedule::Job;
pub(super) use self::slot::{Location, Priority};
use self::slot::{ReadAhead, Slot, SlotState};
use super::chunk::{CacheHit, Chunk, ChunkPin, NotifyOnDrop};
use super::memory::MemoryPool;
use super::quota::FetchQuota;
use super::read_ahead::SequentialReaders;
use super::{ReadOptions, ReadStats, RemoteReadError};

/// A chunk counts as at least this part of the memory, which bounds their number.
const MAX_CHUNKS: usize = 2048;
/// Beyond so many slots, fetches get no more until some are free.
const MAX_SLOTS: usize = MAX_CHUNKS + 4096;
/// Responses may refer to one of so many bytes, and get copies beyond that. Clients that don't read
/// their responses can therefore not keep others from downloading.
const PINNED_DIVISOR: usize = 4;
/// Read-ahead may hold one of so many bytes.
const READ_AHEAD_DIVISOR: usize = 2;

/// A partition in one leader epoch. The reset of a mirror partition begins an epoch, in which other
/// records may have the same offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogKey {
    pub(super) partition: TopicPartition,
    /// `None` if the topic was deleted.
    pub(super) epoch: Option<LeaderEpoch>,
}

/// The offset that a reader needs next.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadCursor {
    pub(super) log: LogKey,
    pub(super) offset: Offset,
    /// Nothing is cached from here on.
    pub(super) local_start: Offset,
    pub(super) priority: Priority,
}

pub(super) struct BlockCache {
    options: ReadOptions,
    /// By their ids, which grow. So this is also the order of the queue.
    slots: BTreeMap<u64, Slot>,
    /// The ids by the first offsets. The slots of a log don't overlap.
    ids: BTreeMap<(LogKey, Offset), u64>,
    next_id: u64,
    memory: Arc<MemoryPool>,
    /// The part of `memory` that responses refer to.
    pinned: Arc<MemoryPool>,
    readers: SequentialReaders,
    quota: FetchQuota,
    patience: Patience,
    /// The running jobs of each kind.
    locating: usize,
    downloading: usize,
    /// Since when the queue has been waiting for memory without getting any.
    starved_since: Option<Instant>,
    /// Whether the next download is the oldest one with a waiter, or the oldest of all.
    is_turn_of_waiters: bool,
    /// Says that `next_jobs` may have some.
    has_work: Arc<Notify>,
    pub(super) stats: ReadStats,
}

impl BlockCache {
    pub(super) fn new(options: ReadOptions, has_work: Arc<Notify>) -> Self {
        Self {
            slots: BTreeMap::new(),
            ids: BTreeMap::new(),
            next_id: 0,
            memory: MemoryPool::new(options.memory_bytes),
            pinned: MemoryPool::new(options.memory_bytes / PINNED_DIVISOR),
            readers: SequentialReaders::default(),
            quota: FetchQuota::default(),
            patience: Patience::new(),
            locating: 0,
            downloading: 0,
            starved_since: None,
            is_turn_of_waiters: true,
            has_work,
            stats: ReadStats::default(),
            options,
        }
    }

    pub(super) fn memory(&self) -> &MemoryPool {
        &self.memory
    }

    pub(super) fn queued_downloads(&self) -> usize {
        self.slots.values().filter(|slot| slot.is_queued()).count()
    }

    /// Returns the chunk with an offset, or asks for it.
    pub(super) fn get(
        &mut self,
        cursor: &ReadCursor,
        now: Instant,
    ) -> Result<Option<CacheHit>, RemoteReadError> {
        let mut found = self.find(cursor.log, cursor.offset);
        if let Some(id) = found.filter(|id| self.slots[id].needs_retry(now)) {
            self.remove(id);
            found = None;
        }
        let Some(id) = found else {
            if cursor.priority == Priority::Lookup || !self.is_full() {
                self.stats.cache_misses += 1;
                self.patience.note_miss(cursor.log, cursor.offset);
                self.insert(Slot::new(cursor, None, now));
            }
            return Ok(None);
        };
        let slot = self.slots.get_mut(&id).expect("it was just found");
        let was_read_ahead = slot.priority == Priority::ReadAhead;
        slot.touch(cursor.priority, now);
        match &mut slot.state {
            SlotState::Ready(ready) => {
                self.stats.cache_hits += 1;
                ready.is_awaited = false;
                let mut pin = ready.pin.upgrade();
                if pin.is_none() && self.pinned.has_room(slot.bytes) {
                    let new = Arc::new(ChunkPin {
                        chunk: Arc::clone(&ready.chunk),
                        _pinned: self.pinned.lease(slot.bytes),
                        _on_return: NotifyOnDrop(Arc::clone(&self.has_work)),
                    });
                    ready.pin = Arc::downgrade(&new);
                    pin = Some(new);
                }
                Ok(Some(CacheHit {
                    slot: id,
                    chunk: Arc::clone(&ready.chunk),
                    end: slot.offsets.end.min(cursor.local_start),
                    pin,
                }))
            }
            SlotState::Failed { error, reported } => {
                reported.get_or_insert(now);
                Err(error.clone())
            }
            _ => {
                self.stats.cache_misses += u64::from(was_read_ahead);
                Ok(None)
            }
        }
    }

    /// Ends the use of a hit. A chunk that is consumed makes room for others when they need it.
    pub(super) fn release(&mut self, hit: CacheHit, is_consumed: bool) {
        let id = hit.slot;
        drop(hit);
        if is_consumed
            && let Some(SlotState::Ready(ready)) = self.slots.get_mut(&id).map(|it| &mut it.state)
        {
            ready.is_consumed = true;
            if self.starved_since.is_some() {
                self.has_work.notify_one();
            }
        }
    }

    pub(super) fn when_ready(&mut self, log: LogKey, offset: Offset, waiter: Weak<dyn DataWaiter>) {
        let is_full = self.is_full();
        let found = self.find(log, offset);
        match found.and_then(|id| self.slots.get_mut(&id)) {
            Some(slot) if slot.is_pending() => slot.add_waiter(waiter),
            // Another read would get no slot either. The fetch ends at its timeout, and is repeated.
            None if is_full => {}
            _ => {
                if let Some(waiter) = waiter.upgrade() {
                    waiter.changed();
                }
            }
        }
    }

    /// Notes a read of `bytes` from the offset of `cursor` up to `end`. If it is sequential, asks for
    /// what follows.
    pub(super) fn read_ahead(
        &mut self,
        cursor: &ReadCursor,
        end: Offset,
        bytes: usize,
        now: Instant,
    ) {
        self.stats.read_bytes += bytes as u64;
        let (log, total_bytes) = (cursor.log, self.max_read_ahead_bytes());
        let window = self
            .readers
            .window_after(log.partition, cursor.offset..end, bytes, total_bytes, now)
            .min(self.options.read_ahead_bytes);
        // A quarter of a download is about one block.
        if window < self.options.download_bytes.div_ceil(4) || self.starved_since.is_some() {
            return;
        }
        let mut ahead = ReadAhead {
            bytes: window,
            // So that one download runs while the reader consumes another.
            download_bytes: self.options.download_bytes.min(window / 2),
        };
        let mut next = end;
        while let Some(slot) = self.find(log, next).map(|id| &self.slots[&id]) {
            if !slot.is_located() || ahead.bytes == 0 {
                return;
            }
            if slot.offsets.start >= end {
                ahead.bytes = ahead.bytes.saturating_sub(slot.bytes);
            }
            next = slot.offsets.end;
        }
        let cursor = ReadCursor {
            offset: next,
            ..*cursor
        };
        self.insert_read_ahead(&cursor, ahead, now);
    }

    fn insert_read_ahead(&mut self, cursor: &ReadCursor, ahead: ReadAhead, now: Instant) {
        if ahead.bytes >= ahead.download_bytes.max(1)
            && cursor.offset < cursor.local_start
            && !self.is_full()
            && self.find(cursor.log, cursor.offset).is_none()
        {
            let cursor = ReadCursor {
                priority: Priority::ReadAhead,
                ..*cursor
            };
            self.insert(Slot::new(&cursor, Some(ahead), now));
        }
    }

    /// Takes the outcome of [`Job::Locate`].
    pub(super) fn located(&mut self, id: u64, outcome: Result<Location, RemoteReadError>) {
        self.locating -= 1;
        // The slot may have been merged into another one.
        let Some(mut slot) = self.take(id) else {
            return;
        };
        match outcome {
            Ok(mut location) => {
                self.widen(&mut slot, &mut location);
                let min_bytes = self.memory.capacity() / MAX_CHUNKS;
                slot.bytes = location.memory_bytes().max(min_bytes);
                slot.state = SlotState::Queued(location);
            }
            Err(error) => slot.fail(error),
        }
        self.put(id, slot);
    }

    /// Gives a slot the offsets of its blocks, as far as no other download has them. It takes over
    /// the readers that have asked for any of these meanwhile.
    fn widen(&mut self, slot: &mut Slot, location: &mut Location) {
        let (log, wanted) = (slot.log, slot.offsets.start);
        let mut offsets = location.offsets.clone();
        offsets.end = offsets.end.min(slot.local_start);
        let before = self.ids.range(..(log, wanted)).rev();
        let mut before = before
            .map(|(_, id)| &self.slots[id])
            .take_while(|it| it.log == log && it.offsets.end > offsets.start);
        if let Some(other) = before.find(|it| !it.is_unlocated()) {
            offsets.start = other.offsets.end;
        }
        let mut merged = Vec::new();
        let within = (log, offsets.start)..(log, offsets.end);
        for ((_, start), id) in self.ids.range(within) {
            if !self.slots[id].is_unlocated() {
                offsets.end = *start;
                break;
            }
            merged.push(*id);
        }
        for id in merged {
            slot.merge(self.take(id).expect("it was just found"));
        }
        location.blocks.retain(|block| block.start < offsets.end);
        slot.offsets = offsets;
    }

    /// Takes the outcome of [`Job::Download`].
    pub(super) fn downloaded(
        &mut self,
        id: u64,
        outcome: Result<Chunk, RemoteReadError>,
        now: Instant,
    ) {
        self.downloading -= 1;
        let slot = self.slots.get_mut(&id);
        let slot = slot.expect("a slot stays during its download");
        match outcome {
            Ok(chunk) => slot.complete(chunk, now),
            Err(error) => slot.fail(error),
        }
    }

    /// Ends a [`Job::Download`] whose object has been replaced or deleted. Its readers ask again, and
    /// the present manifest tells where the records are.
    pub(super) fn outdated(&mut self, id: u64) {
        self.downloading -= 1;
        self.remove(id);
    }

    fn max_read_ahead_bytes(&self) -> usize {
        self.memory.capacity() / READ_AHEAD_DIVISOR
    }

    fn is_full(&self) -> bool {
        self.slots.len() >= MAX_SLOTS
    }

    /// The id of the slot that has an offset.
    fn find(&self, log: LogKey, offset: Offset) -> Option<u64> {
        let (_, id) = self.ids.range(..=(log, offset)).next_back()?;
        let slot = &self.slots[id];
        (slot.log == log && offset < slot.offsets.end).then_some(*id)
    }

    fn insert(&mut self, slot: Slot) {
        self.next_id += 1;
        self.put(self.next_id, slot);
        self.has_work.notify_one();
    }

    fn put(&mut self, id: u64, slot: Slot) {
        let other = self.ids.insert((slot.log, slot.offsets.start), id);
        assert!(
            other.is_none() && !slot.offsets.is_empty(),
            "slots have offsets, and don't overlap"
        );
        self.slots.insert(id, slot);
    }

    fn take(&mut self, id: u64) -> Option<Slot> {
        let slot = self.slots.remove(&id)?;
        self.ids.remove(&(slot.log, slot.offsets.start));
        Some(slot)
    }

    fn remove(&mut self, id: u64) {
        if let Some(mut slot) = self.take(id) {
            slot.wake_waiters();
        }
    }
}
