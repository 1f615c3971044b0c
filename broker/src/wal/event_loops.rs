//! Event loops: threads with a single-threaded runtime each, for tasks that append and wait for the
//! flush. They run the client connections, and the transaction coordinator.
//!
//! A multi-threaded runtime wakes a second thread for each task that is woken, before the first one
//! has looked for work. Here a wake-up costs one context switch, and the memory of a task stays on
//! one core. An event loop also commits small rounds itself (`inline_commit`).

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use chronik_base::io::blocking;
use tokio::runtime::{Builder, Handle};
use tokio_util::sync::CancellationToken;

use super::inline_commit::run_event_loop;

const STACK_BYTES: usize = 1 << 20;

struct EventLoop {
    handle: Handle,
    /// Each assignment to this thread holds a clone, so the reference count is their number.
    assignments: Arc<()>,
    thread: JoinHandle<()>,
}

/// Counts a task as running on its thread until it is dropped.
#[derive(Debug)]
pub struct ThreadAssignment {
    _count: Arc<()>,
}

/// A group of event loops. Dropping it cancels their tasks. It does not wait for the threads, because
/// one may be stuck in a round on a failed disk.
pub struct EventLoops {
    threads: Vec<EventLoop>,
    stop: CancellationToken,
}

impl EventLoops {
    /// Starts one thread for each core, but `max_threads` at most.
    pub fn start(name: &str, max_threads: usize) -> io::Result<Self> {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let count = cores.min(max_threads);
        let mut threads = Self {
            threads: Vec::with_capacity(count),
            stop: CancellationToken::new(),
        };
        for number in 0..count {
            let runtime = Arc::new(Builder::new_current_thread().enable_all().build()?);
            let handle = runtime.handle().clone();
            let stop = threads.stop.clone();
            let thread = std::thread::Builder::new()
                .name(format!("{name}-{number}"))
                .stack_size(STACK_BYTES)
                .spawn(move || run_event_loop(&runtime, &stop))?;
            threads.threads.push(EventLoop {
                handle,
                assignments: Arc::new(()),
                thread,
            });
        }
        Ok(threads)
    }

    pub fn runtimes(&self) -> Vec<Handle> {
        let threads = self.threads.iter();
        threads.map(|thread| thread.handle.clone()).collect()
    }

    /// The runtime of the thread with the fewest assignments.
    pub fn least_loaded(&self) -> (&Handle, ThreadAssignment) {
        let thread = self
            .threads
            .iter()
            .min_by_key(|thread| Arc::strong_count(&thread.assignments))
            .expect("there is at least one thread");
        (
            &thread.handle,
            ThreadAssignment {
                _count: Arc::clone(&thread.assignments),
            },
        )
    }

    /// Stops the threads, and waits until they have ended.
    pub async fn stop(mut self) {
        self.stop.cancel();
        for event_loop in std::mem::take(&mut self.threads) {
            if let Err(panic) = blocking(move || event_loop.thread.join()).await {
                std::panic::resume_unwind(panic);
            }
        }
    }
}

impl Drop for EventLoops {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_spread_over_the_threads() {
        let threads =
            EventLoops::start("kafka", usize::MAX).expect("the test's machine has threads");
        let count = threads.threads.len();
        let assignments: Vec<_> = (0..3 * count).map(|_| threads.least_loaded().1).collect();
        for thread in &threads.threads {
            assert_eq!(Arc::strong_count(&thread.assignments), 1 + 3);
        }
        drop(assignments);
        for thread in &threads.threads {
            assert_eq!(Arc::strong_count(&thread.assignments), 1);
        }
    }

    #[test]
    fn a_task_runs_on_its_thread() {
        let threads =
            EventLoops::start("kafka", usize::MAX).expect("the test's machine has threads");
        let (handle, _assignment) = threads.least_loaded();
        let (sender, receiver) = std::sync::mpsc::channel();
        handle.spawn(async move { sender.send(std::thread::current().name().map(str::to_owned)) });
        let name = receiver
            .recv()
            .expect("the task runs")
            .expect("the thread has a name");
        assert!(name.starts_with("kafka-"), "{name}");
    }
}
