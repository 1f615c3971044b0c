//! The quotas that apply to a connection, and its throttle time. [`crate::throttling`] sets them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use chronik_base::security::quota::{ClientQuotas, Meter, QuotaKey, SharedMeter};
use chronik_protocol::StrBytes;
use parking_lot::{Mutex, MutexGuard};

/// A quota with its meter.
#[derive(Debug)]
pub(crate) struct MeteredQuota {
    pub(crate) key: QuotaKey,
    pub(crate) limit: f64,
    pub(crate) meter: SharedMeter,
}

impl MeteredQuota {
    /// Locks the meter and sets its limit, because the meter may be older than the quota.
    pub(crate) fn lock(&self, now: Duration) -> MutexGuard<'_, Meter> {
        let mut meter = self.meter.lock();
        meter.set_limit(self.limit, now);
        meter
    }
}

/// The quotas of one user with one client id.
#[derive(Debug)]
pub(crate) struct ClientMeters {
    /// The quotas of the cluster in which they were found.
    pub(crate) quotas: Arc<ClientQuotas>,
    pub(crate) client_id: StrBytes,
    pub(crate) meters: Vec<MeteredQuota>,
}

/// The quotas of a connection. Only the connection's task uses the atomics.
#[derive(Debug, Default)]
pub(crate) struct ConnectionThrottle {
    /// Those of the last request.
    pub(crate) client: Mutex<Option<Arc<ClientMeters>>>,
    /// A throttle time that the connection has not taken yet, in ms.
    pub(crate) pending_ms: AtomicU32,
    /// Whether `consumer_byte_rate` has throttled the last fetch.
    pub(crate) fetch_was_throttled: AtomicBool,
}

impl ConnectionThrottle {
    /// Whether a request was throttled, and the connection has not begun to wait yet.
    pub(crate) fn is_pending(&self) -> bool {
        self.pending_ms.load(Ordering::Relaxed) > 0
    }

    /// Takes the time for which the connection must not start a request.
    pub(crate) fn take_pending(&self) -> Option<Duration> {
        self.is_pending()
            .then(|| Duration::from_millis(self.pending_ms.swap(0, Ordering::Relaxed).into()))
    }
}
