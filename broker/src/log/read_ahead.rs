//! Which readers of a log are sequential, and how far the disk is read ahead of them.
//! `partition_log/read_ahead.rs` does the reading, and decision 20 has the reasons.
//!
//! A read that may wait for the disk begins a *stream*, and a read that begins where the last one
//! of a stream ended continues it. A stream that has read enough, and has to wait again, gets a
//! *window*: so many bytes after its position are kept in the page cache.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use chronik_base::ids::Offset;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// The size of one load. The other sizes are multiples of it.
const STEP_BYTES: u64 = 1 << 20;
const MIN_WINDOW_STEPS: u64 = 2;
const MAX_WINDOW_STEPS: u64 = 8;
/// Number of streams that are loaded in the background at the same time.
const MAX_LOADS: usize = 4;
const MAX_STREAMS_PER_LOG: usize = 64;
/// A stream without a read for this long has ended.
pub(super) const IDLE_MS: u64 = 10_000;

/// The memory and the threads that the streams of all logs share.
pub(super) struct ReadAheadPool {
    memory: Mutex<WindowMemory>,
    /// One permit for each load in the background.
    pub threads: Semaphore,
}

struct WindowMemory {
    step_bytes: u64,
    limit_bytes: u64,
    /// The sum and the number of all windows.
    used_bytes: u64,
    windows: u64,
}

impl ReadAheadPool {
    /// All windows together get `limit_bytes`.
    pub(super) fn new(limit_bytes: u64) -> Self {
        Self {
            memory: Mutex::new(WindowMemory {
                step_bytes: STEP_BYTES,
                limit_bytes,
                used_bytes: 0,
                windows: 0,
            }),
            threads: Semaphore::new(MAX_LOADS),
        }
    }

    /// Windows that exceed a lower limit shrink with their next read.
    pub(super) fn set_limit(&self, limit_bytes: u64) {
        self.memory.lock().limit_bytes = limit_bytes;
    }

    pub(super) fn step_bytes(&self) -> u64 {
        self.memory.lock().step_bytes
    }

    #[cfg(test)]
    pub(super) fn set_sizes(&self, step_bytes: u64, limit_bytes: u64) {
        let mut memory = self.memory.lock();
        (memory.step_bytes, memory.limit_bytes) = (step_bytes, limit_bytes);
    }

    #[cfg(test)]
    pub(super) fn used_bytes(&self) -> u64 {
        self.memory.lock().used_bytes
    }
}

/// A part of the pool's memory.
struct Window {
    pool: Arc<ReadAheadPool>,
    bytes: u64,
}

impl Window {
    /// The smallest window, if there is room for it.
    fn reserve(pool: &Arc<ReadAheadPool>) -> Option<Self> {
        let mut memory = pool.memory.lock();
        let bytes = MIN_WINDOW_STEPS * memory.step_bytes;
        if memory.used_bytes + bytes > memory.limit_bytes {
            return None;
        }
        memory.used_bytes += bytes;
        memory.windows += 1;
        let pool = Arc::clone(pool);
        Some(Self { pool, bytes })
    }

    /// Grows or shrinks towards `wanted` bytes. The share of a window leaves room for one more, so
    /// that the first streams don't keep later ones out.
    fn resize(&mut self, wanted: u64) {
        let mut memory = self.pool.memory.lock();
        let others = memory.used_bytes - self.bytes;
        let share = memory.limit_bytes / (memory.windows + 1);
        let step = memory.step_bytes;
        self.bytes = wanted
            .min(share)
            .min(memory.limit_bytes.saturating_sub(others))
            .clamp(MIN_WINDOW_STEPS * step, MAX_WINDOW_STEPS * step);
        memory.used_bytes = others + self.bytes;
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        let mut memory = self.pool.memory.lock();
        memory.used_bytes -= self.bytes;
        memory.windows -= 1;
    }
}

/// A place in the files of a log. Compaction and truncation may outdate it, and then the wrong
/// bytes are loaded. No read depends on it for its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogPosition {
    /// The segment's base offset.
    pub segment: Offset,
    pub bytes: u32,
}

/// A read that has returned batches.
#[derive(Debug, Clone, Copy)]
pub(super) struct CompletedRead {
    pub from: Offset,
    /// The offset and the position after the last batch.
    pub end: Offset,
    pub position: LogPosition,
    pub bytes: usize,
    pub may_block: bool,
}

/// How far a stream with a window was read and loaded.
#[derive(Debug, Clone, Copy)]
pub(super) struct Progress {
    pub read: LogPosition,
    pub loaded: LogPosition,
    pub window_bytes: u64,
    /// Whether `loaded` has reached the end of the log. What is appended later is in memory.
    pub is_complete: bool,
    /// Whether a load in the background runs, or waits for a thread.
    pub is_scheduled: bool,
}

/// What the reader of a stream shares with the loads in the background.
pub(super) struct ReadAhead {
    /// Never held while the disk is used.
    pub progress: Mutex<Progress>,
    /// Held during a load, so that the loads of a stream are in order.
    pub loading: Mutex<()>,
    /// Number of reads that wait for a load.
    pub waiting_reads: AtomicUsize,
}

impl ReadAhead {
    pub(super) fn is_awaited(&self) -> bool {
        self.waiting_reads.load(Ordering::Relaxed) > 0
    }
}

struct Stream {
    /// The offsets of the last read. A Fetch may read them again.
    from: Offset,
    end: Offset,
    read_bytes: u64,
    read_ms: u64,
    ahead: Option<(Window, Arc<ReadAhead>)>,
}

impl Drop for Stream {
    fn drop(&mut self) {
        if let Some((_, ahead)) = &self.ahead {
            ahead.progress.lock().is_complete = true;
        }
    }
}

/// The streams of one log.
#[derive(Default)]
pub(super) struct ReadStreams(Vec<Stream>);

impl ReadStreams {
    fn find(&self, from: Offset) -> Option<usize> {
        let continued = self.0.iter().position(|it| it.end == from);
        continued.or_else(|| {
            self.0
                .iter()
                .position(|it| (it.from..it.end).contains(&from))
        })
    }

    /// The read-ahead of the stream that a read from this offset continues.
    pub(super) fn read_ahead(&self, from: Offset) -> Option<Arc<ReadAhead>> {
        let (_, ahead) = self.0[self.find(from)?].ahead.as_ref()?;
        Some(Arc::clone(ahead))
    }

    /// Notes a read, and returns the read-ahead of its stream. `now_ms` is only called for reads
    /// that belong to a stream.
    pub(super) fn note(
        &mut self,
        read: CompletedRead,
        pool: &Arc<ReadAheadPool>,
        now_ms: impl FnOnce() -> u64,
    ) -> Option<Arc<ReadAhead>> {
        let Some(at) = self.find(read.from) else {
            if read.may_block {
                self.begin(read, now_ms());
            }
            return None;
        };
        let stream = &mut self.0[at];
        let is_continued = read.from == stream.end;
        if is_continued {
            stream.read_bytes += read.bytes as u64;
        }
        (stream.from, stream.end, stream.read_ms) = (read.from, read.end, now_ms());
        // One Fetch of the usual size may take two reads, and is no sign of a sequential reader.
        if stream.ahead.is_none()
            && read.may_block
            && is_continued
            && stream.read_bytes >= pool.step_bytes() * 3 / 2
        {
            stream.ahead = Window::reserve(pool).map(|it| (it, new_read_ahead(read.position)));
        }
        let (window, ahead) = stream.ahead.as_mut()?;
        window.resize(stream.read_bytes);
        let mut progress = ahead.progress.lock();
        if progress.is_complete && read.position >= progress.loaded {
            drop(progress);
            self.0.swap_remove(at);
            return None;
        }
        progress.read = read.position;
        progress.loaded = progress.loaded.max(read.position);
        progress.window_bytes = window.bytes;
        Some(Arc::clone(ahead))
    }

    /// If there are too many streams, the oldest one without a window makes room.
    fn begin(&mut self, read: CompletedRead, now_ms: u64) {
        let stream = Stream {
            from: read.from,
            end: read.end,
            read_bytes: read.bytes as u64,
            read_ms: now_ms,
            ahead: None,
        };
        if self.0.len() < MAX_STREAMS_PER_LOG {
            self.0.push(stream);
            return;
        }
        let without_window = self.0.iter_mut().filter(|it| it.ahead.is_none());
        if let Some(oldest) = without_window.min_by_key(|it| it.read_ms) {
            *oldest = stream;
        }
    }

    pub(super) fn forget_idle(&mut self, now_ms: u64) {
        self.0.retain(|it| now_ms < it.read_ms + IDLE_MS);
        if self.0.is_empty() {
            self.0.shrink_to_fit();
        }
    }
}

fn new_read_ahead(position: LogPosition) -> Arc<ReadAhead> {
    Arc::new(ReadAhead {
        progress: Mutex::new(Progress {
            read: position,
            loaded: position,
            window_bytes: 0,
            is_complete: false,
            is_scheduled: false,
        }),
        loading: Mutex::default(),
        waiting_reads: AtomicUsize::new(0),
    })
}
