//! Counts what a compaction reads and writes, and slows it down to
//! `log.cleaner.io.max.bytes.per.second`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::log::context::LogCounters;
use crate::log::partition_log::Log;

/// A compaction pauses after so many bytes, so that the disk sees an even load.
const STEP_BYTES: u64 = 1 << 20;

/// The throttle of one running compaction. All that run get equal parts of the rate.
pub(super) struct Throttle<'a> {
    log: &'a Log,
    /// Read and written since the last pause.
    bytes: u64,
    /// When the last pause ended, on the monotonic clock.
    since: Duration,
}

impl<'a> Throttle<'a> {
    pub(super) fn new(log: &'a Log) -> Self {
        let context = log.context();
        context.running_compactions.fetch_add(1, Ordering::Relaxed);
        Self {
            log,
            bytes: 0,
            since: context.clock.monotonic(),
        }
    }

    pub(super) fn add_read(&mut self, bytes: usize) {
        let counters = &self.log.context().counters;
        LogCounters::add(&counters.compaction_bytes_read, bytes as u64);
        self.add(bytes);
    }

    pub(super) fn add(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
        if self.bytes >= STEP_BYTES {
            self.pause();
        }
    }

    /// Sleeps until the bytes since the last pause are within the rate. Ends early if the
    /// compaction must end, or if the rate is changed.
    pub(super) fn pause(&mut self) {
        let context = self.log.context();
        let bytes = std::mem::take(&mut self.bytes);
        if let Some(rate) = context.compaction_rate() {
            let running = context.running_compactions.load(Ordering::Relaxed);
            let needed = Duration::from_secs_f64((bytes * running) as f64 / rate as f64);
            let taken = context.clock.monotonic().saturating_sub(self.since);
            context
                .shutdown
                .sleep_while(needed.saturating_sub(taken), || {
                    !self.log.is_needed_urgently() && context.compaction_rate() == Some(rate)
                });
        }
        self.since = context.clock.monotonic();
    }
}

impl Drop for Throttle<'_> {
    fn drop(&mut self) {
        let running = &self.log.context().running_compactions;
        running.fetch_sub(1, Ordering::Relaxed);
    }
}
