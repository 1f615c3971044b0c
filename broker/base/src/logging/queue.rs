//! Passes log lines to a thread that writes them. Standard error may be a file on a disk that hangs,
//! or a full pipe, and that must not stop the threads that log.
//!
//! A thread waits until its line is written, so that no line is lost when the process ends. If that
//! takes too long, no thread waits until the output has caught up.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// Further lines are dropped, and counted.
const MAX_QUEUED_BYTES: usize = 8 << 20;

#[derive(Default)]
struct QueueState {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// The numbers of lines that were ever queued, and written.
    queued: u64,
    written: u64,
    /// The number of lines that were dropped and not reported yet.
    dropped: u64,
    is_behind: bool,
}

pub(super) struct LineQueue {
    state: Mutex<QueueState>,
    has_lines: Condvar,
    has_written: Condvar,
    max_wait: Duration,
}

impl LineQueue {
    /// Starts the thread, which runs until the process ends. It calls `report_dropped` with the number
    /// of dropped lines when it has caught up.
    pub(super) fn start(
        mut output: impl Write + Send + 'static,
        max_wait: Duration,
        report_dropped: impl Fn(u64) + Send + 'static,
    ) -> Arc<Self> {
        let queue = Arc::new(Self {
            state: Mutex::default(),
            has_lines: Condvar::new(),
            has_written: Condvar::new(),
            max_wait,
        });
        let shared = queue.clone();
        let thread = std::thread::Builder::new().name("log".to_owned());
        let spawned = thread.spawn(move || {
            loop {
                // If the log can't be written, there is no other place to report that.
                let _ = output.write_all(&shared.next_line());
                match shared.finish_line() {
                    0 => {}
                    dropped => report_dropped(dropped),
                }
            }
        });
        spawned.expect("a starting process can create a thread");
        queue
    }

    fn next_line(&self) -> Vec<u8> {
        let mut state = self.state.lock();
        loop {
            if let Some(line) = state.lines.pop_front() {
                state.bytes -= line.len();
                return line;
            }
            self.has_lines.wait(&mut state);
        }
    }

    /// Returns the number of dropped lines that must be reported now.
    fn finish_line(&self) -> u64 {
        let mut state = self.state.lock();
        state.written += 1;
        self.has_written.notify_all();
        if !state.lines.is_empty() {
            return 0;
        }
        // This thread logs the report, and must not wait for itself.
        state.is_behind = state.dropped > 0;
        std::mem::take(&mut state.dropped)
    }

    pub(super) fn line(&self) -> Line<'_> {
        Line {
            queue: self,
            bytes: Vec::new(),
        }
    }

    fn push(&self, line: Vec<u8>) {
        let mut state = self.state.lock();
        if state.bytes >= MAX_QUEUED_BYTES {
            state.dropped += 1;
            return;
        }
        state.bytes += line.len();
        state.lines.push_back(line);
        state.queued += 1;
        self.has_lines.notify_one();
        let number = state.queued;
        let is_pending = |state: &mut QueueState| state.written < number && !state.is_behind;
        self.has_written
            .wait_while_for(&mut state, is_pending, self.max_wait);
        state.is_behind |= state.written < number;
    }

    /// Waits until all lines are written, but `timeout` at most.
    pub(super) fn drain(&self, timeout: Duration) {
        let is_pending = |state: &mut QueueState| state.written < state.queued;
        self.has_written
            .wait_while_for(&mut self.state.lock(), is_pending, timeout);
    }
}

/// Collects the parts of a line, and queues it when it is dropped.
pub(super) struct Line<'a> {
    queue: &'a LineQueue,
    bytes: Vec<u8>,
}

impl Drop for Line<'_> {
    fn drop(&mut self) {
        self.queue.push(std::mem::take(&mut self.bytes));
    }
}

impl Write for Line<'_> {
    fn write(&mut self, part: &[u8]) -> io::Result<usize> {
        self.bytes.write(part)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const LONG: Duration = Duration::from_mins(1);

    /// Blocks in each write while the channel is full.
    struct Pipe(mpsc::SyncSender<Vec<u8>>);

    impl Write for Pipe {
        fn write(&mut self, line: &[u8]) -> io::Result<usize> {
            self.0.send(line.to_vec()).map_err(io::Error::other)?;
            Ok(line.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_line_is_written_when_the_call_returns() {
        let (pipe, lines) = mpsc::sync_channel(1);
        let queue = LineQueue::start(Pipe(pipe), LONG, |_| {});
        for line in [b"a", b"b"] {
            queue.line().write_all(line).expect("it is memory");
            assert_eq!(lines.try_recv(), Ok(line.to_vec()));
        }
    }

    #[test]
    fn a_blocked_output_stops_no_thread_and_what_is_dropped_is_counted() {
        let (pipe, lines) = mpsc::sync_channel(0);
        let (report, reports) = mpsc::channel();
        let queue = LineQueue::start(Pipe(pipe), Duration::from_millis(1), move |dropped| {
            report.send(dropped).expect("the test waits for it");
        });
        let count = 20;
        for number in 0..count {
            queue.push(vec![number; MAX_QUEUED_BYTES / 8]);
        }
        let kept = queue.state.lock().queued;
        assert!((8..=9).contains(&kept), "{kept}");
        let numbers = (0..kept).map(|_| lines.recv_timeout(LONG).expect("it is written")[0]);
        let numbers: Vec<u8> = numbers.collect();
        assert!(numbers.is_sorted() && numbers[0] == 0, "{numbers:?}");
        assert_eq!(reports.recv_timeout(LONG), Ok(u64::from(count) - kept));
    }
}
