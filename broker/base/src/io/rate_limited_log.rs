//! Rate limits for log lines that clients or a full disk could cause in any number. Lines above the
//! limit are counted instead of written.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// Maximum number of lines of one kind in each [`WINDOW`].
const MAX_LINES: u32 = 10;
/// Duration after which the limit starts again.
const WINDOW: Duration = Duration::from_secs(10);

/// Interval between two checks for kinds whose window has ended.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Kinds with suppressed lines whose number was not logged yet.
static SUPPRESSED: Mutex<Vec<&'static RateLimitedLog>> = Mutex::new(Vec::new());

/// The rate limit for one kind of log line. Call [`Self::line`] before writing such a line.
#[derive(Debug)]
pub struct RateLimitedLog {
    kind: &'static str,
    state: Mutex<WindowState>,
}

#[derive(Debug)]
struct WindowState {
    /// Start of the current window.
    window_start: Option<Instant>,
    written: u32,
    suppressed: u64,
    /// Whether the kind is in `SUPPRESSED`.
    is_listed: bool,
}

impl WindowState {
    fn window_has_ended(&self, now: Instant) -> bool {
        self.window_start
            .is_none_or(|window_start| now.saturating_duration_since(window_start) >= WINDOW)
    }
}

impl RateLimitedLog {
    /// `kind` describes the lines in the message about their number.
    pub const fn new(kind: &'static str) -> Self {
        Self {
            kind,
            state: Mutex::new(WindowState {
                window_start: None,
                written: 0,
                suppressed: 0,
                is_listed: false,
            }),
        }
    }

    /// Permission to write a line; `None` if it must be suppressed.
    pub fn line(&'static self) -> Option<Line> {
        let line = self.line_at(Instant::now());
        if line.is_none() && !std::mem::replace(&mut self.state.lock().is_listed, true) {
            SUPPRESSED.lock().push(self);
        }
        line
    }

    fn line_at(&self, now: Instant) -> Option<Line> {
        let mut state = self.state.lock();
        if state.window_has_ended(now) {
            state.window_start = Some(now);
            state.written = 0;
        }
        if state.written == MAX_LINES {
            state.suppressed += 1;
            return None;
        }
        state.written += 1;
        Some(Line {
            left_out: std::mem::take(&mut state.suppressed),
        })
    }

    /// The number of suppressed lines that was not logged yet, once the window has ended; `None`
    /// before.
    fn take_suppressed_at(&self, now: Instant) -> Option<u64> {
        let mut state = self.state.lock();
        if !state.window_has_ended(now) {
            return None;
        }
        state.is_listed = false;
        Some(std::mem::take(&mut state.suppressed))
    }
}

/// Logs how many lines were suppressed, for each kind whose window has ended without a later line
/// that says so. Runs until `stop`.
pub async fn report_suppressed_lines(stop: CancellationToken) {
    while stop
        .run_until_cancelled(tokio::time::sleep(CHECK_INTERVAL))
        .await
        .is_some()
    {
        let now = Instant::now();
        SUPPRESSED.lock().retain(|log| {
            let Some(left_out) = log.take_suppressed_at(now) else {
                return true;
            };
            if left_out > 0 {
                tracing::warn!(
                    left_out,
                    "{}: suppressed more lines like the ones before",
                    log.kind
                );
            }
            false
        });
    }
}

/// Permission to write one log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Line {
    left_out: u64,
}

impl Line {
    /// The number of lines of this kind that were suppressed since the last one, as a field of the
    /// log line. `None`, and so no field, if there were none.
    pub fn left_out(self) -> Option<u64> {
        (self.left_out > 0).then_some(self.left_out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_some_lines_a_window_and_a_count_of_the_others() {
        let (log, start) = (RateLimitedLog::new("kind"), Instant::now());
        let asked = |ms: u64| {
            log.line_at(start + Duration::from_millis(ms))
                .map(Line::left_out)
        };
        for ms in 0..10 {
            assert_eq!(asked(ms), Some(None), "the first are written");
        }
        for ms in 10..9_999 {
            assert_eq!(asked(ms), None);
        }
        assert_eq!(
            asked(10_000),
            Some(Some(9_989)),
            "each is written or counted"
        );
        assert_eq!(asked(10_001), Some(None), "and counted once");
    }

    #[test]
    fn a_flood_that_has_ended_is_counted_once() {
        let (log, start) = (RateLimitedLog::new("kind"), Instant::now());
        let at = |ms: u64| start + Duration::from_millis(ms);
        for ms in 0..110 {
            log.line_at(at(ms));
        }
        assert_eq!(log.take_suppressed_at(at(9_999)), None, "it may go on");
        assert_eq!(log.take_suppressed_at(at(10_000)), Some(100));
        assert_eq!(log.take_suppressed_at(at(10_001)), Some(0));
        assert_eq!(log.line_at(at(10_002)), Some(Line { left_out: 0 }));
    }

    #[test]
    fn what_happens_seldom_is_always_written() {
        let (log, start) = (RateLimitedLog::new("kind"), Instant::now());
        for seconds in 0..1000 {
            assert_eq!(
                log.line_at(start + Duration::from_secs(2 * seconds)),
                Some(Line { left_out: 0 })
            );
        }
    }
}
