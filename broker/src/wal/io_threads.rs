//! A pool of threads that wait for the disk. They start when they are first needed.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use parking_lot::{Condvar, Mutex};

use super::messages::IoTask;

const STACK_BYTES: usize = 512 << 10;

/// Runs a task, and gives it back to the committer.
pub(super) type TaskRunner = Arc<dyn Fn(IoTask) + Send + Sync>;

#[derive(Default)]
struct PoolState {
    tasks: VecDeque<IoTask>,
    idle_threads: usize,
    is_closed: bool,
}

#[derive(Default)]
struct SharedPool {
    state: Mutex<PoolState>,
    wake: Condvar,
}

/// Its threads end when it is dropped, after their current task.
pub(super) struct IoThreads {
    name: &'static str,
    max_threads: usize,
    threads: usize,
    shared: Arc<SharedPool>,
    runner: TaskRunner,
}

impl IoThreads {
    pub(super) fn new(name: &'static str, max_threads: usize, runner: TaskRunner) -> Self {
        Self {
            name,
            max_threads,
            threads: 0,
            shared: Arc::default(),
            runner,
        }
    }

    /// Runs a task on one of the threads. Returns the thread if it has started one.
    /// Fails if there is no thread, and none can be started.
    pub(super) fn submit(&mut self, task: IoTask) -> io::Result<Option<JoinHandle<()>>> {
        let mut state = self.shared.state.lock();
        state.tasks.push_back(task);
        let has_thread = state.tasks.len() <= state.idle_threads;
        drop(state);
        self.shared.wake.notify_one();
        if has_thread || self.threads == self.max_threads {
            return Ok(None);
        }
        let (shared, runner) = (self.shared.clone(), self.runner.clone());
        let started = std::thread::Builder::new()
            .name(format!("{}-{}", self.name, self.threads))
            .stack_size(STACK_BYTES)
            .spawn(move || {
                while let Some(task) = shared.next_task() {
                    runner(task);
                }
            });
        match started {
            Err(error) if self.threads > 0 => {
                tracing::warn!(%error, pool = self.name, threads = self.threads, "the WAL can't start more threads");
                self.max_threads = self.threads;
                Ok(None)
            }
            started => {
                self.threads += 1;
                started.map(Some)
            }
        }
    }
}

impl Drop for IoThreads {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        state.is_closed = true;
        let dropped = std::mem::take(&mut state.tasks);
        drop(state);
        self.shared.wake.notify_all();
        drop(dropped);
    }
}

impl SharedPool {
    fn next_task(&self) -> Option<IoTask> {
        let mut state = self.state.lock();
        while state.tasks.is_empty() && !state.is_closed {
            state.idle_threads += 1;
            self.wake.wait(&mut state);
            state.idle_threads -= 1;
        }
        state.tasks.pop_front()
    }
}
