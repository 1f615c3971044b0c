//! Limits downloads to `remote.log.manager.fetch.max.bytes.per.second`.

use tokio::time::Instant;

/// A token bucket that holds the bytes of one second. A download may overdraw it, so a rate of less
/// than a block a second still lets readers advance.
#[derive(Debug, Default)]
pub(super) struct FetchQuota {
    /// Negative after a download has overdrawn it. In bytes and not as a time, so that a higher rate
    /// takes effect at once.
    credit_bytes: f64,
    refilled: Option<Instant>,
}

impl FetchQuota {
    pub(super) fn refill(&mut self, bytes_per_second: u64, now: Instant) {
        let rate = bytes_per_second as f64;
        let before = self.refilled.replace(now);
        let seconds = before.map_or(1.0, |before| (now - before).as_secs_f64());
        self.credit_bytes = (self.credit_bytes + rate * seconds).min(rate);
    }

    pub(super) fn allows_download(&self) -> bool {
        self.credit_bytes > 0.0
    }

    pub(super) fn charge(&mut self, bytes: usize) {
        self.credit_bytes -= bytes as f64;
    }
}
