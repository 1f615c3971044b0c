//! Event loops: threads with a single-threaded runtime each, for tasks that append and wait for the
//! flush. They run the client connections, and the transaction coordinator.
//!
//! A multi-threaded runtime wakes a second thread for each task that is woken, before the first one
//! has looked for work. Here a wake-up costs one context switch, and the memory of a task stays on
//! one core. An event loop also commits small rounds itself (`inline_commit`).

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use chronik_base::io::{blocking, share_blocking_threads};
use tokio::runtime::{Builder, Handle};
use tokio_util::sync::CancellationToken;

use super::inline_commit::run_event_loop;

const STACK_BYTES: usize = 1 << 20;
/// A shared thread gets this many assignments more than the others. So a few connections all run on
/// it, and many use all threads.
const SHARED_HEAD_START: usize = 4;

struct EventLoop {
    handle: Handle,
    /// Each assignment to this thread holds a clone, so the reference count is their number.
    assignments: Arc<()>,
    /// `None` if the thread belongs to another group.
    thread: Option<JoinHandle<()>>,
}

/// Counts a task as running on its thread until it is dropped.
#[derive(Debug)]
pub struct ThreadAssignment {
    _count: Arc<()>,
}

/// A group of event loops. Dropping it cancels their tasks. It does not wait for the threads, because
/// one may be stuck in a round on a failed disk.
pub struct EventLoops {
    name: String,
    threads: Vec<EventLoop>,
    /// So many of the first threads get new assignments.
    active: usize,
    /// The runtime that has started the group. It runs the blocking work of all its threads.
    parent: Option<Handle>,
    stop: CancellationToken,
}

impl EventLoops {
    /// Starts `count` threads, at least one.
    pub fn start(name: &str, count: usize) -> io::Result<Self> {
        Self::start_sharing(name, count, None)
    }

    /// Like `start`, but the first of the threads is the event loop `shared` of another group, which
    /// must stop later. Tasks on the same thread wake each other without a context switch, and share
    /// their commit rounds.
    pub fn start_sharing(name: &str, count: usize, shared: Option<Handle>) -> io::Result<Self> {
        let shared = shared.map(|handle| EventLoop {
            handle,
            assignments: Arc::new(()),
            thread: None,
        });
        let mut loops = Self {
            name: name.to_owned(),
            threads: shared.into_iter().collect(),
            active: 0,
            parent: Handle::try_current().ok(),
            stop: CancellationToken::new(),
        };
        loops.resize(count)?;
        Ok(loops)
    }

    /// Changes the number of threads that get new assignments. Tasks can't move, so surplus threads
    /// finish theirs, and then sleep until they are needed again. If a thread can't be started, the
    /// number stays as it was.
    pub fn resize(&mut self, count: usize) -> io::Result<()> {
        assert!(count > 0, "a group has at least one thread");
        for number in self.threads.len()..count {
            let runtime = Arc::new(Builder::new_current_thread().enable_all().build()?);
            let handle = runtime.handle().clone();
            let (parent, stop) = (self.parent.clone(), self.stop.clone());
            let thread = std::thread::Builder::new()
                .name(format!("{}-{number}", self.name))
                .stack_size(STACK_BYTES)
                .spawn(move || {
                    if let Some(parent) = parent {
                        share_blocking_threads(parent);
                    }
                    run_event_loop(&runtime, &stop);
                })?;
            self.threads.push(EventLoop {
                handle,
                assignments: Arc::new(()),
                thread: Some(thread),
            });
        }
        self.active = count;
        Ok(())
    }

    pub fn runtimes(&self) -> Vec<Handle> {
        let threads = self.threads[..self.active].iter();
        threads.map(|thread| thread.handle.clone()).collect()
    }

    /// The runtime of the thread with the fewest assignments.
    pub fn least_loaded(&self) -> (&Handle, ThreadAssignment) {
        let thread = self.threads[..self.active]
            .iter()
            .min_by_key(|it| {
                let handicap = it.thread.as_ref().map_or(0, |_| SHARED_HEAD_START);
                Arc::strong_count(&it.assignments) + handicap
            })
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
        let loops = std::mem::take(&mut self.threads);
        for thread in loops.into_iter().filter_map(|it| it.thread) {
            if let Err(panic) = blocking(move || thread.join()).await {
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
        let threads = EventLoops::start("kafka", 4).expect("the test's machine has threads");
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
    fn only_as_many_threads_as_were_last_asked_for_get_assignments() {
        let mut loops = EventLoops::start("kafka", 1).expect("the test's machine has threads");
        let mut assignments = Vec::new();
        for (count, expected) in [(3, [2, 2, 2]), (1, [8, 2, 2]), (2, [8, 8, 2])] {
            loops.resize(count).expect("the test's machine has threads");
            assignments.extend((0..6).map(|_| loops.least_loaded().1));
            let threads = loops.threads.iter();
            let loads = threads.map(|thread| Arc::strong_count(&thread.assignments) - 1);
            assert_eq!(loads.collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn all_threads_share_the_blocking_threads_of_the_runtime_that_started_them() {
        let mut parent = Builder::new_current_thread();
        let parent = parent.max_blocking_threads(1).build().expect("built");
        parent.block_on(async {
            let loops = EventLoops::start("kafka", 3).expect("the test's machine has threads");
            let thread_id = || std::thread::current().id();
            let shared = blocking(thread_id).await;
            for runtime in loops.runtimes() {
                let used = runtime.spawn(blocking(thread_id)).await;
                assert_eq!(used.expect("the task runs"), shared);
            }
        });
    }

    #[tokio::test]
    async fn a_shared_thread_gets_the_first_assignments_and_outlives_the_group() {
        let links = EventLoops::start("links", 1).expect("the test's machine has threads");
        let loops = EventLoops::start_sharing("kafka", 2, links.runtimes().pop());
        let loops = loops.expect("the test's machine has threads");
        let mut assignments = Vec::new();
        for (count, expected) in [(4, [4, 0]), (6, [7, 3])] {
            assignments.extend((0..count).map(|_| loops.least_loaded().1));
            let threads = loops.threads.iter();
            let loads = threads.map(|thread| Arc::strong_count(&thread.assignments) - 1);
            assert_eq!(loads.collect::<Vec<_>>(), expected);
        }
        let first = loops.runtimes().remove(0);
        loops.stop().await;
        let name = first.spawn(async { std::thread::current().name().map(str::to_owned) });
        let name = name.await.expect("the thread still runs");
        assert_eq!(name.as_deref(), Some("links-0"));
    }

    #[test]
    fn a_task_runs_on_its_thread() {
        let threads = EventLoops::start("kafka", 4).expect("the test's machine has threads");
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
