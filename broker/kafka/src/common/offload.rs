//! Threads for work that would block a network thread, and with it all connections on that thread:
//! reads that wait for the disk, the decompression of large batches, and the hashing of passwords.
//! The number of concurrent jobs of each kind is limited.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use chronik_base::io::blocking;
use chronik_config::PoolSizes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// One pool for each kind of work, so that none delays another.
#[derive(Debug)]
pub struct OffloadPools {
    /// Reads that may wait for the disk. Each has reserved its memory before.
    pub disk: OffloadPool,
    /// Long computations.
    pub cpu: OffloadPool,
    /// The hashing of passwords.
    pub passwords: OffloadPool,
}

impl OffloadPools {
    pub fn new(sizes: &PoolSizes) -> Self {
        Self {
            disk: OffloadPool::new(sizes.disk_read_threads),
            cpu: OffloadPool::new(sizes.compute_threads),
            passwords: OffloadPool::new(sizes.password_threads),
        }
    }
}

type JobOutput = Box<dyn Any + Send>;

/// Runs a limited number of jobs at once. Further jobs wait without occupying a thread.
#[derive(Debug)]
pub struct OffloadPool {
    permits: Arc<Semaphore>,
    max_jobs: AtomicUsize,
    /// The permits beyond `max_jobs`, after the pool has shrunk. Jobs discard them as they get them.
    surplus: AtomicUsize,
}

impl OffloadPool {
    fn new(max_jobs: usize) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(max_jobs)),
            max_jobs: AtomicUsize::new(max_jobs),
            surplus: AtomicUsize::new(0),
        }
    }

    /// Changes the number of concurrent jobs. Those that have started are completed.
    pub fn resize(&self, max_jobs: usize) {
        let before = self.max_jobs.swap(max_jobs, Ordering::Relaxed);
        self.permits.add_permits(max_jobs.saturating_sub(before));
        self.surplus
            .fetch_add(before.saturating_sub(max_jobs), Ordering::Relaxed);
    }

    async fn acquire(&self) -> OwnedSemaphorePermit {
        loop {
            let permit = Arc::clone(&self.permits).acquire_owned().await;
            let permit = permit.expect("the semaphore is never closed");
            let take_one = |surplus: usize| surplus.checked_sub(1);
            let surplus = &self.surplus;
            match surplus.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take_one) {
                Ok(_) => permit.forget(),
                Err(_) => return permit,
            }
        }
    }

    /// Runs a job on a thread that it may block. If the future is dropped, a job that has not
    /// started never runs, and one that has started is completed.
    pub async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let output = self.run_boxed(Box::new(|| Box::new(job()))).await;
        *output.downcast().expect("the job returns a `T`")
    }

    /// Not generic, so that the runtime's code for a task is not compiled for each kind of job.
    async fn run_boxed(&self, job: Box<dyn FnOnce() -> JobOutput + Send>) -> JobOutput {
        let permit = self.acquire().await;
        blocking(move || {
            let result = job();
            drop(permit);
            result
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn jobs_run_on_other_threads_and_their_number_is_limited() {
        let pool = OffloadPool::new(1);
        let (release, released) = mpsc::channel::<()>();
        let mut first = Box::pin(pool.run(move || released.recv().is_ok()));
        assert!(
            first.as_mut().now_or_never().is_none(),
            "it runs on another thread"
        );
        let mut second = Box::pin(pool.run(|| 2));
        assert!(
            second.as_mut().now_or_never().is_none(),
            "it waits for the first"
        );
        let cancelled = pool.run(|| unreachable!("it was cancelled"));
        drop(Box::pin(cancelled));
        release.send(()).expect("the job waits for it");
        assert!(first.await);
        assert_eq!(second.await, 2);
        assert_eq!(pool.permits.available_permits(), 1);
    }

    #[test]
    fn a_new_size_applies_to_the_next_jobs_also_while_the_pool_is_busy() {
        let pool = OffloadPool::new(4);
        let start_all = || std::iter::from_fn(|| pool.acquire().now_or_never()).collect::<Vec<_>>();
        let mut running = start_all();
        assert_eq!(running.len(), 4);
        pool.resize(2);
        running.truncate(2);
        assert_eq!(start_all().len(), 0);
        running.clear();
        assert_eq!(start_all().len(), 2);
        pool.resize(1);
        pool.resize(5);
        assert_eq!(start_all().len(), 5);
    }
}
