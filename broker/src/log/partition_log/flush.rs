//! Reports of the WAL: appends that are durable, and appends that were refused because the disk was
//! full.

use chronik_base::ids::Offset;
use chronik_base::io::rate_limited_log::RateLimitedLog;

use super::Log;
use crate::log::context::LogCounters;
use crate::log::segment::SegmentListener;
use crate::wal::Refusal;

/// Limits the log lines about refused appends.
static REFUSED: RateLimitedLog = RateLimitedLog::new("refused appends");

impl SegmentListener for Log {
    fn segment_flushed(&self, base: Offset, token: u64) {
        let flushed_end = {
            let mut state = self.state.lock();
            state.segment_flushed(base, token);
            if self.metadata_file.is_durable() {
                state.advance_flushed_end()
            } else {
                None
            }
        };
        self.report_flushed(flushed_end);
    }

    fn segment_refused(&self, base: Offset, token: u64, why: &Refusal) {
        let from = {
            let mut state = self.state.lock();
            let Some((from, appends)) = state.refuse(base, token) else {
                return;
            };
            LogCounters::add(&self.context.counters.appends_refused, appends as u64);
            // Under the lock, because the observer, which sends new records to followers, must hear of it
            // before the next append. The listener is called without the lock.
            if let Some(observer) = state.observer() {
                observer.refused(from);
            }
            from
        };
        if let Some(line) = REFUSED.line() {
            tracing::warn!(log = %self.name, %from, %why, left_out = line.left_out(), "appends were refused");
        }
        if let Some(listener) = self.listener() {
            listener.refused(from);
        }
    }

    fn metadata_file_flushed(&self) {
        let flushed_end = self.state.lock().advance_flushed_end();
        self.report_flushed(flushed_end);
    }
}

impl Log {
    fn report_flushed(&self, flushed_end: Option<Offset>) {
        if let (Some(end), Some(listener)) = (flushed_end, self.listener()) {
            listener.flushed(end);
        }
    }
}
