//! An entry of the cache, from the first request for it until its eviction.

use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::ids::Offset;
use chronik_core::stream::DataWaiter;
use tokio::time::Instant;

use super::{LogKey, ReadCursor};
use crate::format::{AbortedTransaction, Block};
use crate::manifest::ObjectEntry;
use crate::read::RemoteReadError;
use crate::read::chunk::{Chunk, ChunkPin};

/// How long a chunk is held for a reader that has not consumed it. A consumer comes back only when
/// it has processed its last records.
const HOLD_TIME: Duration = Duration::from_secs(30);
/// The same for a chunk that no reader has reached yet.
const READ_AHEAD_HOLD_TIME: Duration = Duration::from_secs(10);
/// A slot that was not used for so long is removed. So an idle node gives the memory back.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);
/// For so long after a reader has learnt of a failure, all get the same error without a request.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Why a slot is wanted, the weakest reason first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::read) enum Priority {
    /// It is downloaded only if that is possible at once.
    ReadAhead,
    Fetch,
    /// A search by time. It has a timeout, so it waits neither for fetches nor for their quota.
    Lookup,
}

/// What is still to be read ahead, beginning with a slot.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadAhead {
    pub(super) bytes: usize,
    /// The most for one slot.
    pub(super) download_bytes: usize,
}

/// Where the blocks of a slot are in the store.
#[derive(Debug)]
pub(in crate::read) struct Location {
    /// The offset that was looked for.
    pub(in crate::read) wanted: Offset,
    pub(in crate::read) object: ObjectEntry,
    /// There are none if compaction has left no batch at the end of the object.
    pub(in crate::read) blocks: Vec<Block>,
    pub(in crate::read) offsets: Range<Offset>,
    /// The number of aborted transactions that overlap the offsets. They are not kept here, because
    /// a download that waits has no memory yet.
    pub(in crate::read) aborted: usize,
}

impl Location {
    pub(in crate::read) fn block_bytes(&self) -> usize {
        self.blocks.iter().map(|it| it.extent.len as usize).sum()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.block_bytes()
            + self.blocks.len() * size_of::<Block>()
            + self.aborted * size_of::<AbortedTransaction>()
    }
}

pub(super) enum SlotState {
    /// Only one offset is known, not the block that has it.
    New,
    /// The manifest and the index are being read.
    Locating,
    Queued(Location),
    Downloading,
    Ready(ReadyChunk),
    Failed {
        error: RemoteReadError,
        /// When the first reader got the error.
        reported: Option<Instant>,
    },
}

pub(super) struct ReadyChunk {
    pub(super) chunk: Arc<Chunk>,
    pub(super) pin: Weak<ChunkPin>,
    /// When it arrived; after read-ahead, when its reader did.
    pub(super) since: Instant,
    /// Whether a reader has reached its end.
    pub(super) is_consumed: bool,
    /// Whether a request has waited for it, and none has read it since.
    pub(super) is_awaited: bool,
}

pub(super) struct Slot {
    pub(super) log: LogKey,
    pub(super) offsets: Range<Offset>,
    pub(super) local_start: Offset,
    pub(super) priority: Priority,
    pub(super) read_ahead: Option<ReadAhead>,
    pub(super) state: SlotState,
    /// The memory that its chunk takes; 0 until it is located.
    pub(super) bytes: usize,
    pub(super) last_use: Instant,
    waiters: Vec<Weak<dyn DataWaiter>>,
}

impl Slot {
    pub(super) fn new(cursor: &ReadCursor, read_ahead: Option<ReadAhead>, now: Instant) -> Self {
        Self {
            log: cursor.log,
            offsets: cursor.offset..cursor.offset.next(),
            local_start: cursor.local_start,
            priority: cursor.priority,
            read_ahead,
            state: SlotState::New,
            bytes: 0,
            last_use: now,
            waiters: Vec::new(),
        }
    }

    pub(super) fn touch(&mut self, priority: Priority, now: Instant) {
        if let (Priority::ReadAhead, SlotState::Ready(ready)) = (self.priority, &mut self.state) {
            ready.since = now;
        }
        self.priority = self.priority.max(priority);
        self.last_use = now;
    }

    /// Takes over the readers of a slot that has turned out to be in the same blocks.
    pub(super) fn merge(&mut self, other: Self) {
        self.priority = self.priority.max(other.priority);
        self.last_use = self.last_use.max(other.last_use);
        self.waiters.extend(other.waiters);
    }

    pub(super) fn complete(&mut self, chunk: Chunk, now: Instant) {
        self.state = SlotState::Ready(ReadyChunk {
            chunk: Arc::new(chunk),
            pin: Weak::new(),
            since: now,
            is_consumed: false,
            is_awaited: self.has_waiter(),
        });
        self.last_use = now;
        self.wake_waiters();
    }

    pub(super) fn fail(&mut self, error: RemoteReadError) {
        // Of several blocks only one may be damaged. Readers must get the others, so they ask for one
        // at a time.
        if self.read_ahead.is_some() {
            self.priority = Priority::ReadAhead;
        }
        self.state = SlotState::Failed {
            error,
            reported: None,
        };
        self.wake_waiters();
    }

    pub(super) fn add_waiter(&mut self, waiter: Weak<dyn DataWaiter>) {
        self.waiters.retain(|it| it.strong_count() > 0);
        self.waiters.push(waiter);
    }

    pub(super) fn wake_waiters(&mut self) {
        let waiters = std::mem::take(&mut self.waiters);
        for waiter in waiters.iter().filter_map(Weak::upgrade) {
            waiter.changed();
        }
    }

    /// Whether a request can't be answered without it.
    pub(super) fn has_waiter(&self) -> bool {
        self.waiters.iter().any(|it| it.strong_count() > 0)
    }

    pub(super) fn is_unlocated(&self) -> bool {
        matches!(self.state, SlotState::New | SlotState::Locating)
    }

    /// Whether it has its final offsets and has not failed.
    pub(super) fn is_located(&self) -> bool {
        !self.is_unlocated() && !self.has_failed()
    }

    pub(super) fn is_queued(&self) -> bool {
        matches!(self.state, SlotState::Queued(_))
    }

    pub(super) fn has_failed(&self) -> bool {
        matches!(self.state, SlotState::Failed { .. })
    }

    pub(super) fn is_pending(&self) -> bool {
        !matches!(self.state, SlotState::Ready(_) | SlotState::Failed { .. })
    }

    /// Whether it has failed, and a reader should now cause a new attempt.
    pub(super) fn needs_retry(&self, now: Instant) -> bool {
        let SlotState::Failed { reported, .. } = self.state else {
            return false;
        };
        self.priority == Priority::ReadAhead || reported.is_some_and(|at| now >= at + RETRY_DELAY)
    }

    /// Whether it has memory that a reader is expected to come for.
    pub(super) fn is_held(&self, now: Instant) -> bool {
        let hold_time = match self.priority {
            Priority::ReadAhead => READ_AHEAD_HOLD_TIME,
            Priority::Fetch | Priority::Lookup => HOLD_TIME,
        };
        match &self.state {
            SlotState::Downloading => true,
            SlotState::Ready(ready) => !ready.is_consumed && now < ready.since + hold_time,
            _ => false,
        }
    }

    /// Its chunk, if removing the slot would free the memory.
    pub(super) fn unused_chunk(&self) -> Option<&ReadyChunk> {
        match &self.state {
            SlotState::Ready(ready) if Arc::strong_count(&ready.chunk) == 1 => Some(ready),
            _ => None,
        }
    }

    pub(super) fn has_expired(&self, now: Instant) -> bool {
        now >= self.last_use + IDLE_TIMEOUT
            && !matches!(self.state, SlotState::Downloading)
            && !self.has_waiter()
    }
}
