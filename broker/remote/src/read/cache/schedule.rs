//! Decides which download begins next, and which chunks make room for it.
//!
//! With more readers than fit, a plain LRU cache would evict blocks before their readers have got
//! them. Here a chunk is *held* until a reader has reached its end, and downloads queue for the memory
//! of chunks that are not held. So each block is downloaded once. Only requests that wait take memory
//! from readers that are slow or gone: that of a chunk which was unused for the time that `patience`
//! allows, or of any if the queue has got none for [`MIN_HOLD_TIME`].

use std::time::Duration;

use chronik_base::ids::{Offset, TopicPartition};
use tokio::time::Instant;

use super::slot::{Location, Priority, ReadAhead, Slot, SlotState};
use super::{BlockCache, ReadCursor};
use crate::read::memory::Lease;

/// How long the queue waits before held chunks are evicted, and how long each is held at least.
const MIN_HOLD_TIME: Duration = Duration::from_secs(1);
/// How often a queue is checked again. Time ends holds, and refills the quota.
const QUEUE_INTERVAL: Duration = Duration::from_millis(50);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);

/// Which held chunks a download may evict.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HeldChunks {
    Kept,
    EvictedIfUnused,
    Evicted,
}

/// I/O for the slot with this id.
#[derive(Debug)]
pub(in crate::read) enum Job {
    /// Finds the block with an offset, and those after it that fit into `max_bytes`.
    Locate {
        slot: u64,
        partition: TopicPartition,
        offset: Offset,
        max_bytes: usize,
    },
    Download {
        slot: u64,
        partition: TopicPartition,
        location: Location,
        memory: Lease,
    },
}

impl BlockCache {
    /// Returns the jobs to start now, and the time after which to ask again even if nothing happens.
    pub(in crate::read) fn next_jobs(
        &mut self,
        quota_bytes_per_second: u64,
        now: Instant,
    ) -> (Vec<Job>, Option<Duration>) {
        self.expire(now);
        self.quota.refill(quota_bytes_per_second, now);
        let mut jobs = Vec::new();
        let has_queue = self.start_demanded(&mut jobs, now);
        self.start_read_ahead(&mut jobs, has_queue, now);
        self.start_locating(&mut jobs);
        let is_idle = self.slots.is_empty() && self.readers.is_empty();
        let interval = if has_queue {
            QUEUE_INTERVAL.min(self.patience.time())
        } else {
            EXPIRY_INTERVAL
        };
        (jobs, (!is_idle).then_some(interval))
    }

    fn expire(&mut self, now: Instant) {
        self.readers.expire(now);
        let is_full = self.is_full();
        for id in self.ids_where(|it| it.has_expired(now) || (is_full && it.has_failed())) {
            self.remove(id);
        }
    }

    fn ids_where(&self, condition: impl Fn(&Slot) -> bool) -> Vec<u64> {
        let matching = self.slots.iter().filter(|(_, slot)| condition(slot));
        matching.map(|(id, _)| *id).collect()
    }

    /// Starts the downloads that readers have asked for. Returns whether some must still wait.
    fn start_demanded(&mut self, jobs: &mut Vec<Job>, now: Instant) -> bool {
        let is_starved = self
            .starved_since
            .is_some_and(|it| now >= it + MIN_HOLD_TIME);
        let mut prefers_waiter = is_starved || self.is_turn_of_waiters;
        while let Some(id) = self.next_in_queue(prefers_waiter) {
            let slot = &self.slots[&id];
            if !self.may_download(slot.priority) {
                self.starved_since = None;
                return true;
            }
            let held = match (slot.has_waiter(), is_starved) {
                (false, _) => HeldChunks::Kept,
                (true, false) => HeldChunks::EvictedIfUnused,
                (true, true) => HeldChunks::Evicted,
            };
            if !self.make_room(slot.bytes, held, now) {
                if !std::mem::replace(&mut prefers_waiter, true) {
                    continue;
                }
                self.starved_since.get_or_insert(now);
                return true;
            }
            self.starved_since = None;
            self.is_turn_of_waiters = !prefers_waiter;
            prefers_waiter = is_starved || self.is_turn_of_waiters;
            jobs.push(self.start_download(id, now));
        }
        self.starved_since = None;
        false
    }

    /// Downloads with a waiter take turns with the others. Otherwise a slow consumer of very many
    /// partitions would delay all, or one that is busy with local partitions would get nothing.
    fn next_in_queue(&self, prefers_waiter: bool) -> Option<u64> {
        let queue = self.slots.iter();
        let queue = queue.filter(|(_, it)| it.is_queued() && it.priority > Priority::ReadAhead);
        let rank = |slot: &Slot| {
            if slot.priority == Priority::Lookup && slot.has_waiter() {
                0
            } else if prefers_waiter && slot.has_waiter() {
                1
            } else {
                2
            }
        };
        let first = queue.min_by_key(|(_, slot)| rank(slot));
        first.map(|(id, _)| *id)
    }

    fn may_download(&self, priority: Priority) -> bool {
        self.downloading < self.options.max_downloads
            && (priority == Priority::Lookup || self.quota.allows_download())
    }

    /// Read-ahead never queues. If it can't start now, a later read asks for it again.
    fn start_read_ahead(&mut self, jobs: &mut Vec<Job>, has_queue: bool, now: Instant) {
        let is_read_ahead = |slot: &Slot| slot.priority == Priority::ReadAhead;
        for id in self.ids_where(|it| it.is_queued() && is_read_ahead(it)) {
            let bytes = self.slots[&id].bytes;
            let held = self.slots.values();
            let held = held.filter(|it| is_read_ahead(it) && it.is_held(now));
            let held_bytes: usize = held.map(|it| it.bytes).sum();
            if !has_queue
                && held_bytes + bytes <= self.max_read_ahead_bytes()
                && self.may_download(Priority::ReadAhead)
                && self.make_room(bytes, HeldChunks::Kept, now)
            {
                jobs.push(self.start_download(id, now));
            } else {
                self.remove(id);
            }
        }
    }

    /// Evicts the least recently used chunks until `bytes` fit. Returns false if they don't.
    fn make_room(&mut self, bytes: usize, held: HeldChunks, now: Instant) -> bool {
        while !self.memory.has_room(bytes) {
            let candidates = self.slots.iter().filter_map(|(id, slot)| {
                let ready = slot.unused_chunk()?;
                let is_held = slot.is_held(now);
                let is_unused = !ready.is_awaited && now >= slot.last_use + self.patience.time();
                let may_go = !is_held
                    || (held != HeldChunks::Kept && is_unused)
                    || (held == HeldChunks::Evicted && now >= ready.since + MIN_HOLD_TIME);
                may_go.then_some((is_held, slot.last_use, *id))
            });
            let Some((is_held, _, id)) = candidates.min() else {
                // A batch can be larger than the cache. It must be readable all the same.
                let is_oversize = bytes > self.memory.capacity() - self.pinned.capacity();
                return is_oversize && self.memory.used() <= self.pinned.used();
            };
            if is_held {
                let slot = &self.slots[&id];
                self.patience.note_eviction(slot.log, slot.offsets.clone());
            }
            self.remove(id);
        }
        true
    }

    fn start_download(&mut self, id: u64, now: Instant) -> Job {
        let slot = self.slots.get_mut(&id).expect("it is in the queue");
        let SlotState::Queued(location) =
            std::mem::replace(&mut slot.state, SlotState::Downloading)
        else {
            unreachable!("it is in the queue")
        };
        self.downloading += 1;
        self.quota.charge(location.block_bytes());
        let job = Job::Download {
            slot: id,
            partition: slot.log.partition,
            location,
            memory: self.memory.lease(slot.bytes),
        };
        if let Some(ahead) = slot.read_ahead {
            let next = ReadCursor {
                log: slot.log,
                offset: slot.offsets.end,
                local_start: slot.local_start,
                priority: Priority::ReadAhead,
            };
            let bytes = ahead.bytes.saturating_sub(slot.bytes);
            self.insert_read_ahead(&next, ReadAhead { bytes, ..ahead }, now);
        }
        job
    }

    fn start_locating(&mut self, jobs: &mut Vec<Job>) {
        let mut new = self.ids_where(|it| matches!(it.state, SlotState::New));
        new.sort_by_key(|id| std::cmp::Reverse(self.slots[id].priority));
        new.truncate(self.options.max_downloads.saturating_sub(self.locating));
        for id in new {
            let slot = self.slots.get_mut(&id).expect("it was just found");
            slot.state = SlotState::Locating;
            self.locating += 1;
            jobs.push(Job::Locate {
                slot: id,
                partition: slot.log.partition,
                offset: slot.offsets.start,
                max_bytes: slot.read_ahead.map_or(0, |it| it.download_bytes),
            });
        }
    }
}
