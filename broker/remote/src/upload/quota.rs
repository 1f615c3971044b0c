//! Limits the rate of a node's uploads (`remote.log.manager.copy.max.bytes.per.second`, KIP-956).

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How soon a waiting upload notices a new rate.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// An object may begin when the bytes of those before it are paid off.
#[derive(Debug, Default)]
pub(super) struct CopyQuota {
    /// Held while waiting, so that objects begin in the order in which they came.
    queue: tokio::sync::Mutex<()>,
    debt: Mutex<Debt>,
}

#[derive(Debug, Default)]
struct Debt {
    bytes: f64,
    /// When `bytes` was last reduced.
    paid_at: Option<Instant>,
}

impl CopyQuota {
    /// Waits for the turn of an object of about this size. `rate` returns the bytes per second.
    pub(super) async fn take(&self, bytes: usize, rate: impl Fn() -> f64) {
        let _turn = self.queue.lock().await;
        loop {
            let (rate, now) = (rate().max(1.0), Instant::now());
            let owed = {
                let mut debt = self.debt.lock();
                let elapsed = now - debt.paid_at.replace(now).unwrap_or(now);
                debt.bytes = (debt.bytes - elapsed.as_secs_f64() * rate).max(0.0);
                // Timers count in milliseconds.
                if debt.bytes <= rate / 1000.0 {
                    debt.bytes += bytes as f64;
                    return;
                }
                debt.bytes / rate
            };
            let delay = Duration::from_secs_f64(owed.min(RECHECK_INTERVAL.as_secs_f64()));
            tokio::time::sleep(delay).await;
        }
    }

    /// Replaces the size that `take` was given with the real one.
    pub(super) fn correct(&self, taken: usize, real: usize) {
        self.debt.lock().bytes += real as f64 - taken as f64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn objects_begin_at_the_rate_and_only_their_real_size_counts() {
        let (quota, start) = (CopyQuota::default(), Instant::now());
        for _ in 0..11 {
            quota.take(4000, || 1000.0).await;
            quota.correct(4000, 500);
        }
        assert_eq!(start.elapsed().as_secs_f64().round() as u64, 5);
    }

    #[tokio::test(start_paused = true)]
    async fn a_higher_rate_applies_to_an_object_that_waits() {
        let (quota, start) = (CopyQuota::default(), Instant::now());
        let rate = || match start.elapsed().as_secs() {
            0..10 => 1.0,
            _ => i64::MAX as f64,
        };
        quota.take(1 << 30, rate).await;
        quota.take(1 << 30, rate).await;
        assert_eq!(start.elapsed().as_secs(), 10);
    }
}
