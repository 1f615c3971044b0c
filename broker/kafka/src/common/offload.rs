//! Threads for work that would block a network thread, and with it all connections on that thread:
//! reads that wait for the disk, the decompression of large batches, long responses, and the hashing of
//! passwords. The number of concurrent jobs of each kind is limited.

use std::any::Any;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::io::blocking;
use chronik_config::PoolSizes;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use super::listing::ListingPermits;

/// A read that takes this long waits for a disk that hangs. It no longer counts for the pool's
/// limit, so that the other disks can still be read.
const HUNG_TIME: Duration = Duration::from_secs(2);
/// At most so many hung reads don't count. No further ones begin once their directory is offline.
const MAX_HUNG_READS: usize = 128;

/// One pool for each kind of work, so that none delays another.
#[derive(Debug)]
pub struct OffloadPools {
    /// Reads that may wait for the disk. Each has reserved its memory before.
    pub disk: OffloadPool,
    /// Long computations.
    pub cpu: OffloadPool,
    /// Long responses that are being built in `cpu`, or wait for their memory. They leave half of its
    /// threads to Produce.
    pub(crate) long_responses: Semaphore,
    /// Other responses that may be long. They are built on the network threads.
    pub(crate) listings: ListingPermits,
    /// The hashing of passwords.
    pub passwords: OffloadPool,
}

impl OffloadPools {
    pub fn new(sizes: &PoolSizes) -> Self {
        Self {
            disk: OffloadPool::new(sizes.disk_read_threads, MAX_HUNG_READS),
            cpu: OffloadPool::new(sizes.compute_threads, 0),
            long_responses: Semaphore::new((sizes.compute_threads / 2).max(1)),
            listings: ListingPermits::default(),
            passwords: OffloadPool::new(sizes.password_threads, 0),
        }
    }
}

type JobOutput = Box<dyn Any + Send>;

#[derive(Debug)]
struct RunningJob {
    started: Instant,
    permit: Mutex<OwnedSemaphorePermit>,
}

/// Runs a limited number of jobs at once. Further jobs wait without occupying a thread.
#[derive(Debug)]
pub struct OffloadPool {
    permits: Arc<Semaphore>,
    max_jobs: AtomicUsize,
    /// The permits beyond `max_jobs`, after the pool has shrunk. Jobs discard them as they get them.
    surplus: AtomicUsize,
    /// The jobs that hold one of `permits`, and some that have ended.
    running: Mutex<Vec<Weak<RunningJob>>>,
    /// A hung job gets one of these in exchange for its permit.
    hung_permits: Arc<Semaphore>,
}

impl OffloadPool {
    pub(crate) fn new(max_jobs: usize, max_hung_jobs: usize) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(max_jobs)),
            max_jobs: AtomicUsize::new(max_jobs),
            surplus: AtomicUsize::new(0),
            running: Mutex::default(),
            hung_permits: Arc::new(Semaphore::new(max_hung_jobs)),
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
            match surplus.try_update(Ordering::Relaxed, Ordering::Relaxed, take_one) {
                Ok(_) => permit.forget(),
                Err(_) => return permit,
            }
        }
    }

    /// Waits until a job may start. It counts until the result is dropped.
    async fn begin_job(&self) -> Arc<RunningJob> {
        let mut acquiring = pin!(self.acquire());
        let permit = loop {
            match timeout(HUNG_TIME / 4, &mut acquiring).await {
                Ok(permit) => break permit,
                Err(_) => self.set_hung_jobs_aside(),
            }
        };
        let job = Arc::new(RunningJob {
            started: Instant::now(),
            permit: Mutex::new(permit),
        });
        let mut running = self.running.lock();
        running.retain(|job| job.strong_count() > 0);
        running.push(Arc::downgrade(&job));
        job
    }

    fn set_hung_jobs_aside(&self) {
        self.running.lock().retain(|job| {
            if let Some(job) = job.upgrade()
                && job.started.elapsed() >= HUNG_TIME
                && let Ok(permit) = Arc::clone(&self.hung_permits).try_acquire_owned()
            {
                *job.permit.lock() = permit;
                return false;
            }
            true
        });
    }

    /// Runs a job on a thread that it may block. If the future is dropped, a job that has not
    /// started never runs, and one that has started is completed.
    pub async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let output = self.run_boxed(Box::new(|| Box::new(job()))).await;
        *output.downcast().expect("the job returns a `T`")
    }

    /// Not generic, so that the runtime's code for a task is not compiled for each kind of job.
    async fn run_boxed(&self, job: Box<dyn FnOnce() -> JobOutput + Send>) -> JobOutput {
        let running = self.begin_job().await;
        blocking(move || {
            let result = job();
            drop(running);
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
        let pool = OffloadPool::new(1, 0);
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

    #[tokio::test(start_paused = true)]
    async fn hung_jobs_make_room_for_others_up_to_a_limit() {
        let pool = OffloadPool::new(1, 2);
        let start = Instant::now();
        let first = pool.begin_job().await;
        let _second = pool.begin_job().await;
        let _third = pool.begin_job().await;
        assert_eq!(start.elapsed(), 2 * HUNG_TIME);
        assert!(timeout(100 * HUNG_TIME, pool.begin_job()).await.is_err());
        drop(first);
        drop(pool.begin_job().await);
        assert_eq!(pool.permits.available_permits(), 1);
    }

    #[test]
    fn a_new_size_applies_to_the_next_jobs_also_while_the_pool_is_busy() {
        let pool = OffloadPool::new(4, 0);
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
