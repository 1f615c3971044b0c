//! A pool of threads that wait for the disk. They start when they are needed, and end when they are
//! not.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use chronik_base::io::rate_limited_log::RateLimitedLog;
use parking_lot::{Condvar, Mutex};

const STACK_BYTES: usize = 512 << 10;

/// One thread ends whenever the pool has had one to spare for this long. The last one stays.
/// A limit on each thread's idle time would end none under a light load, because they take turns.
const KEEP_ALIVE: Duration = Duration::from_secs(2);

static NOT_STARTED: RateLimitedLog = RateLimitedLog::new("failures to start a thread of the WAL");

/// Runs a task, and gives it back to the committer.
pub(super) type TaskRunner<T> = Arc<dyn Fn(T) + Send + Sync>;

struct PoolState<T> {
    tasks: VecDeque<T>,
    threads: usize,
    idle_threads: usize,
    /// When a task last took the only idle thread or found none, or when a thread last ended.
    spare_since: Instant,
    is_closed: bool,
}

struct SharedPool<T> {
    state: Mutex<PoolState<T>>,
    wake: Condvar,
    keep_alive: Duration,
}

/// Its threads end when it is dropped, after their current task.
pub(super) struct IoThreads<T> {
    name: &'static str,
    max_threads: usize,
    stack_bytes: usize,
    shared: Arc<SharedPool<T>>,
    runner: TaskRunner<T>,
}

impl<T: Send + 'static> IoThreads<T> {
    pub(super) fn new(name: &'static str, max_threads: usize, runner: TaskRunner<T>) -> Self {
        Self::with_keep_alive(name, max_threads, runner, KEEP_ALIVE)
    }

    fn with_keep_alive(
        name: &'static str,
        max_threads: usize,
        runner: TaskRunner<T>,
        keep_alive: Duration,
    ) -> Self {
        let state = PoolState {
            tasks: VecDeque::new(),
            threads: 0,
            idle_threads: 0,
            spare_since: Instant::now(),
            is_closed: false,
        };
        Self {
            name,
            max_threads,
            stack_bytes: STACK_BYTES,
            shared: Arc::new(SharedPool {
                state: Mutex::new(state),
                wake: Condvar::new(),
                keep_alive,
            }),
            runner,
        }
    }

    /// Runs a task on one of the threads. Returns the thread if it has started one.
    /// Fails if there is no thread, and none can be started.
    pub(super) fn submit(&mut self, task: T) -> io::Result<Option<JoinHandle<()>>> {
        let mut state = self.shared.state.lock();
        state.tasks.push_back(task);
        if state.tasks.len() >= state.idle_threads {
            state.spare_since = Instant::now();
        }
        let (has_thread, threads) = (state.tasks.len() <= state.idle_threads, state.threads);
        drop(state);
        self.shared.wake.notify_one();
        if has_thread || threads == self.max_threads {
            return Ok(None);
        }
        let (shared, runner) = (self.shared.clone(), self.runner.clone());
        let started = std::thread::Builder::new()
            .name(format!("{}-{threads}", self.name))
            .stack_size(self.stack_bytes)
            .spawn(move || {
                while let Some(task) = shared.next_task() {
                    runner(task);
                }
            });
        match started {
            Err(error) if threads > 0 => {
                if let Some(line) = NOT_STARTED.line() {
                    tracing::warn!(%error, pool = self.name, threads, left_out = line.left_out(), "the WAL can't start more threads");
                }
                Ok(None)
            }
            Err(error) => Err(error),
            Ok(thread) => {
                // Counted only now, so that the last thread never ends for one that did not start.
                self.shared.state.lock().threads += 1;
                self.shared.wake.notify_one();
                Ok(Some(thread))
            }
        }
    }
}

impl<T> Drop for IoThreads<T> {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        state.is_closed = true;
        let dropped = std::mem::take(&mut state.tasks);
        drop(state);
        self.shared.wake.notify_all();
        drop(dropped);
    }
}

impl<T> SharedPool<T> {
    /// Returns `None` if the calling thread is to end.
    fn next_task(&self) -> Option<T> {
        let mut state = self.state.lock();
        while state.tasks.is_empty() && !state.is_closed {
            let end = (state.threads > 1).then(|| state.spare_since + self.keep_alive);
            if end.is_some_and(|end| end <= Instant::now()) {
                state.threads -= 1;
                state.spare_since = Instant::now();
                return None;
            }
            state.idle_threads += 1;
            match end {
                Some(end) => _ = self.wake.wait_until(&mut state, end),
                None => self.wake.wait(&mut state),
            }
            state.idle_threads -= 1;
        }
        state.tasks.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, mpsc};

    use super::*;

    const THREADS: usize = 8;
    const LIMIT: Duration = Duration::from_mins(1);

    type Task = Box<dyn FnOnce() + Send>;

    /// Runs `tasks` tasks that wait for each other, and returns the threads that it has started.
    fn run_together(pool: &mut IoThreads<Task>, tasks: usize) -> Vec<JoinHandle<()>> {
        let (barrier, (done, results)) = (Arc::new(Barrier::new(tasks)), mpsc::channel());
        let submit = |_| {
            let (barrier, done) = (barrier.clone(), done.clone());
            let task = move || done.send(barrier.wait()).expect("the test waits");
            pool.submit(Box::new(task)).expect("a thread starts")
        };
        let started = (0..tasks).filter_map(submit).collect();
        for _ in 0..tasks {
            results.recv_timeout(LIMIT).expect("each task has a thread");
        }
        started
    }

    #[test]
    fn spare_threads_end_under_a_light_load_and_without_one_and_start_again() {
        let runner = Arc::new(|task: Task| task());
        let mut pool = IoThreads::with_keep_alive("t", THREADS, runner, Duration::from_millis(20));
        let running = |all: &[JoinHandle<()>]| all.iter().filter(|it| !it.is_finished()).count();
        let (start, mut threads) = (Instant::now(), Vec::new());
        for _ in 0..2 {
            threads.extend(run_together(&mut pool, THREADS));
            while running(&threads) > THREADS / 2 {
                threads.extend(run_together(&mut pool, 1));
                assert!(start.elapsed() < LIMIT, "too few end under a light load");
            }
            while running(&threads) > 1 {
                std::thread::yield_now();
                assert!(start.elapsed() < LIMIT, "too few end without a load");
            }
            assert_eq!(pool.shared.state.lock().threads, 1);
        }
    }

    #[test]
    fn a_thread_that_failed_to_start_does_not_limit_the_pool() {
        let mut pool = IoThreads::new("t", THREADS, Arc::new(|task: Task| task()));
        let (finish, finished) = mpsc::channel();
        let busy = Box::new(move || finished.recv().expect("the test ends it"));
        assert!(pool.submit(busy).expect("a thread starts").is_some());
        // No system has the address space for this stack.
        pool.stack_bytes = 1 << 60;
        let queued = pool.submit(Box::new(|| ())).expect("it has a thread");
        assert!(queued.is_none());
        finish.send(()).expect("the task waits");
        pool.stack_bytes = STACK_BYTES;
        run_together(&mut pool, THREADS);
    }
}
