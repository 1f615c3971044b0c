//! Threads for work that would block a network thread, and with it all connections on that thread:
//! reads that wait for the disk, the decompression of large batches, and the hashing of passwords.
//! The number of concurrent jobs of each kind is limited.

use std::any::Any;
use std::sync::Arc;

use chronik_base::io::blocking;
use tokio::sync::Semaphore;

/// The number of concurrent disk reads, enough to keep an NVMe disk busy. Each read has reserved
/// its memory before.
const MAX_DISK_READS: usize = 8;

/// One pool for each kind of work, so that none delays another.
#[derive(Debug)]
pub struct OffloadPools {
    /// Reads that may wait for the disk.
    pub disk: OffloadPool,
    /// Long computations.
    pub cpu: OffloadPool,
    /// The hashing of passwords. Any unauthenticated client can cause it, so it gets only half of the cores.
    pub passwords: OffloadPool,
}

impl Default for OffloadPools {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        Self {
            disk: OffloadPool::new(MAX_DISK_READS),
            cpu: OffloadPool::new(cores),
            passwords: OffloadPool::new((cores / 2).max(1)),
        }
    }
}

type JobOutput = Box<dyn Any + Send>;

/// Runs a limited number of jobs at once. Further jobs wait without occupying a thread.
#[derive(Debug)]
pub struct OffloadPool(Arc<Semaphore>);

impl OffloadPool {
    fn new(max_jobs: usize) -> Self {
        Self(Arc::new(Semaphore::new(max_jobs)))
    }

    /// Runs a job on a thread that it may block. If the future is dropped, a job that has not
    /// started never runs, and one that has started is completed.
    pub async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let output = self.run_boxed(Box::new(|| Box::new(job()))).await;
        *output.downcast().expect("the job returns a `T`")
    }

    /// Not generic, so that the runtime's code for a task is not compiled for each kind of job.
    async fn run_boxed(&self, job: Box<dyn FnOnce() -> JobOutput + Send>) -> JobOutput {
        let permit = Arc::clone(&self.0)
            .acquire_owned()
            .await
            .expect("the semaphore is never closed");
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
        assert_eq!(pool.0.available_permits(), 1);
    }
}
