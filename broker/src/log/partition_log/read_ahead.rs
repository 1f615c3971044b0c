//! Loads the segments into the page cache ahead of sequential readers.
//!
//! The kernel reads a file in large folios only while nothing else touches the part that is not
//! cached: even a probe that does not wait adds single pages, and its readahead starts over. So the
//! loads of a stream are strictly in order, and its reader stays away from what is not loaded yet.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_base::io::blocking;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use parking_lot::MutexGuard;
use tokio::runtime::Handle;

use super::Log;
use super::read::INDEX_GAP_BYTES;
use crate::log::error::ReadError;
use crate::log::read_ahead::{CompletedRead, LogPosition, ReadAhead};
use crate::log::segment::{ReadSource, Segment, SegmentFile};
use crate::log::types::LogReadRequest;
use crate::wal::IoClass;

static FAILED: RateLimitedLog = RateLimitedLog::new("failed read-ahead");

impl Log {
    /// If a read continues a stream, waits until its bytes are loaded, or loads them.
    pub(super) fn wait_for_read_ahead(&self, request: LogReadRequest) -> Result<(), ReadError> {
        let Some(ahead) = self.read_streams.lock().read_ahead(request.from) else {
            return Ok(());
        };
        let progress = *ahead.progress.lock();
        let bytes = (request.max_bytes as u64).min(progress.window_bytes);
        let needed = self.position_after(progress.read, bytes + INDEX_GAP_BYTES as u64);
        if progress.is_complete || progress.loaded >= needed {
            return Ok(());
        }
        if !request.may_block {
            return Err(ReadError::WouldBlock);
        }
        ahead.waiting_reads.fetch_add(1, Ordering::Relaxed);
        while self.load_step(&ahead, needed) {}
        ahead.waiting_reads.fetch_sub(1, Ordering::Relaxed);
        Ok(())
    }

    /// Notes a read. If a quarter of its stream's window is not loaded, fills the window in the
    /// background. That needs a runtime; without one the reads load what they need.
    pub(super) fn read_ahead_after(&self, read: CompletedRead) {
        let pool = &self.context.read_ahead;
        let now_ms = || self.context.monotonic_ms() as u64;
        let Some(ahead) = self.read_streams.lock().note(read, pool, now_ms) else {
            return;
        };
        let progress = *ahead.progress.lock();
        if progress.is_complete
            || progress.is_scheduled
            || progress.loaded >= self.position_after(progress.read, progress.window_bytes / 4 * 3)
        {
            return;
        }
        let (Ok(runtime), Some(log)) = (Handle::try_current(), self.weak_self.upgrade()) else {
            return;
        };
        if !std::mem::replace(&mut ahead.progress.lock().is_scheduled, true) {
            runtime.spawn(log.fill_window(ahead));
        }
    }

    /// Frees the windows of readers that have stopped. `now_ms` is of the monotonic clock.
    pub(crate) fn forget_idle_readers(&self, now_ms: u64) {
        self.read_streams.lock().forget_idle(now_ms);
    }

    /// Loads at most one window, so that the streams take turns.
    async fn fill_window(self: Arc<Self>, ahead: Arc<ReadAhead>) {
        let pool = Arc::clone(&self.context.read_ahead);
        let permit = pool.threads.acquire().await;
        let _permit = permit.expect("the semaphore is never closed");
        blocking(move || {
            let progress = *ahead.progress.lock();
            let end = self.position_after(progress.read, progress.window_bytes);
            while !self.context.shutdown.is_shutting_down() && self.load_step(&ahead, end) {}
            ahead.progress.lock().is_scheduled = false;
        })
        .await;
    }

    /// Loads the next bytes of a stream, unless it is loaded up to `end`. Returns whether there may be
    /// more to load. Blocks.
    fn load_step(&self, ahead: &ReadAhead, end: LogPosition) -> bool {
        let is_needed = || {
            let progress = ahead.progress.lock();
            (!progress.is_complete && progress.loaded < end).then_some(progress.loaded)
        };
        if is_needed().is_none() {
            return false;
        }
        let loading = ahead.loading.lock();
        let Some(from) = is_needed() else {
            return false;
        };
        let Some((segment, position, is_last)) = self.next_to_load(from) else {
            ahead.progress.lock().is_complete = true;
            return false;
        };
        let step_bytes = self.context.read_ahead.step_bytes() as u32;
        let stop = segment
            .flushed_size()
            .min(position.saturating_add(step_bytes));
        let range = position.into()..stop.into();
        let outcome = self.load(segment.file(), range, ahead.is_awaited());
        let mut progress = ahead.progress.lock();
        progress.loaded = progress.loaded.max(LogPosition {
            segment: segment.base(),
            bytes: stop,
        });
        progress.is_complete |= outcome.is_err() || (is_last && stop == segment.flushed_size());
        drop(progress);
        // A read that waits goes first.
        MutexGuard::unlock_fair(loading);
        // The segment may have been removed. If the error lasts, the read of these bytes reports it.
        if let Err(error) = outcome
            && let Some(line) = FAILED.line()
        {
            let (path, left_out) = (segment.file().path().display(), line.left_out());
            tracing::debug!(%path, %error, left_out, "the read-ahead of a reader ends");
        }
        true
    }

    /// A load without a copy asks the kernel for 64 KiB at a time, and its readahead then keeps too few
    /// bytes in flight for a volume with a long latency. So while a read waits for the disk
    /// (`is_awaited`), the bytes are read with one large call, at the price of a copy.
    fn load(&self, file: &SegmentFile, range: Range<u64>, is_awaited: bool) -> io::Result<()> {
        let (handle, scheduler) = (file.wal_file().handle()?, self.context.wal.scheduler());
        let bytes = (range.end - range.start) as usize;
        if scheduler.step().is_some() {
            scheduler.load(IoClass::Read, &*handle, range)
        } else if is_awaited {
            let mut buffer = vec![0; bytes];
            let read = ReadSource::Disk.fill(&*handle, &mut buffer, range.start);
            read.map(drop)
        } else {
            handle.load(range.start, bytes)
        }
    }

    /// The segment with the first durable byte at or after `from`, the position of that byte, and
    /// whether it is the active segment.
    fn next_to_load(&self, from: LogPosition) -> Option<(Segment, u32, bool)> {
        let state = self.state.lock();
        let (segment, position) = unread_parts(state.segments(), from).next()?;
        let is_last = segment.base() == state.active().base();
        (!state.is_closed()).then(|| (segment.clone(), position, is_last))
    }

    /// The position so many bytes after `from`, or the end of what is durable.
    fn position_after(&self, from: LogPosition, mut bytes: u64) -> LogPosition {
        let state = self.state.lock();
        let mut end = from;
        for (segment, position) in unread_parts(state.segments(), from) {
            let taken = bytes.min(u64::from(segment.flushed_size() - position));
            end = LogPosition {
                segment: segment.base(),
                bytes: position + taken as u32,
            };
            bytes -= taken;
            if bytes == 0 {
                break;
            }
        }
        end
    }
}

/// The segments that have durable bytes at or after `from`, each with the position of the first.
fn unread_parts(segments: &[Segment], from: LogPosition) -> impl Iterator<Item = (&Segment, u32)> {
    let first = segments.partition_point(|it| it.base() < from.segment);
    segments[first..].iter().filter_map(move |segment| {
        let is_first = segment.base() == from.segment;
        let position = if is_first { from.bytes } else { 0 };
        (position < segment.flushed_size()).then_some((segment, position))
    })
}
