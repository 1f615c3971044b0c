//! Delays clients that exceed their quotas. `security::quota` has the rules.
//!
//! The [`Throttler`] gives each request a [`RequestThrottle`], which records what the request uses
//! and computes its throttle time. The response is sent at once, with that time (KIP-219). The
//! connection takes the time from its session, and starts no request for that long.

mod metrics;
mod request;
mod responses;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use chronik_base::io::clock::Clock;
use chronik_base::security::quota::{
    ClientQuotas, EffectiveQuota, MeterTable, QuotaKey, QuotaWindow,
};
use chronik_config::BrokerConfig;
use chronik_core::metadata::{Image, MetadataPlane};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

pub use self::metrics::ThrottleMetrics;
pub use self::request::RequestThrottle;
pub(super) use self::responses::ThrottledResponse;
use crate::request_handler::ApiRequest;
use crate::session::{ClientMeters, MeteredQuota};

/// Applies the quotas of the cluster to the clients of this node.
pub struct Throttler {
    latest: ArcSwap<QuotaSnapshot>,
    meters: Mutex<MeterTable>,
    /// `quota.window.*`.
    rate_window: QuotaWindow,
    /// `controller.quota.window.*`.
    mutation_window: QuotaWindow,
    /// Meters count from here, by the same clock as the timers of connections.
    start: Instant,
    /// Measures the time that handlers take.
    clock: Arc<dyn Clock>,
    pub metrics: ThrottleMetrics,
}

/// The quotas of one metadata image.
struct QuotaSnapshot {
    quotas: Arc<ClientQuotas>,
    /// Has seen that image. Asking it for a newer one takes no lock.
    images: watch::Receiver<Arc<Image>>,
}

impl QuotaSnapshot {
    fn new(mut images: watch::Receiver<Arc<Image>>) -> Arc<Self> {
        let quotas = Arc::clone(images.borrow_and_update().client_quotas());
        Arc::new(Self { quotas, images })
    }
}

impl Throttler {
    pub fn new(
        metadata: &dyn MetadataPlane,
        settings: &BrokerConfig,
        clock: Arc<dyn Clock>,
    ) -> Arc<Self> {
        Arc::new(Self {
            latest: ArcSwap::new(QuotaSnapshot::new(metadata.subscribe())),
            meters: Mutex::default(),
            rate_window: QuotaWindow::new(
                settings.quota_window_num,
                settings.quota_window_size_seconds,
            ),
            mutation_window: QuotaWindow::new(
                settings.controller_quota_window_num,
                settings.controller_quota_window_size_seconds,
            ),
            start: Instant::now(),
            clock,
            metrics: ThrottleMetrics::default(),
        })
    }

    /// Finds the quotas of a request. While the cluster has none, this takes no lock, reads no clock
    /// and allocates nothing.
    pub(super) fn begin(self: &Arc<Self>, request: &ApiRequest) -> RequestThrottle {
        let snapshot = self.snapshot();
        if snapshot.quotas.is_empty() {
            return RequestThrottle::default();
        }
        let mut cached = request.session.throttle.client.lock();
        let is_current = |client: &&Arc<ClientMeters>| {
            Arc::ptr_eq(&client.quotas, &snapshot.quotas) && client.client_id == request.client_id
        };
        let client = match cached.as_ref().filter(is_current) {
            Some(client) => client,
            None => cached.insert(Arc::new(self.client_meters(&snapshot.quotas, request))),
        };
        if client.meters.is_empty() {
            return RequestThrottle::default();
        }
        RequestThrottle::new(self, client, request)
    }

    /// Counts a new connection against the quota of its address. If the quota is used up, returns how
    /// long to hold the connection before closing it. The pause keeps clients from retrying at once.
    pub(super) fn admit_connection(&self, ip: IpAddr) -> Result<(), Duration> {
        let snapshot = self.snapshot();
        if snapshot.quotas.is_empty() {
            return Ok(());
        }
        let Some(quota) = snapshot.quotas.of_ip(ip) else {
            return Ok(());
        };
        let (quota, now) = (self.metered(&quota), self.now());
        let mut meter = quota.lock(now);
        let pause = meter.throttle_time(now).min(self.rate_window.sample_length);
        if pause.is_zero() {
            meter.record(1.0, now);
            return Ok(());
        }
        self.metrics.throttled(quota.key, pause);
        Err(pause)
    }

    /// The quotas of the newest image. If two threads store snapshots in the wrong order, the next
    /// call finds the older one outdated.
    fn snapshot(&self) -> Guard<Arc<QuotaSnapshot>> {
        let snapshot = self.latest.load();
        // An error means that the metadata plane has stopped, so nothing changes any more.
        if !snapshot.images.has_changed().unwrap_or(false) {
            return snapshot;
        }
        let newest = QuotaSnapshot::new(snapshot.images.clone());
        self.latest.store(Arc::clone(&newest));
        Guard::from_inner(newest)
    }

    fn client_meters(&self, quotas: &Arc<ClientQuotas>, request: &ApiRequest) -> ClientMeters {
        let user = request.session.principal.name().into();
        let client_id = request.client_id.as_str().into();
        let meters = QuotaKey::VALUES
            .into_iter()
            .filter_map(|key| quotas.of_client(key, &user, &client_id))
            .map(|quota| self.metered(&quota));
        ClientMeters {
            quotas: Arc::clone(quotas),
            client_id: request.client_id.clone(),
            meters: meters.collect(),
        }
    }

    fn metered(&self, quota: &EffectiveQuota) -> MeteredQuota {
        let window = match quota.key {
            QuotaKey::ControllerMutationRate => self.mutation_window,
            _ => self.rate_window,
        };
        MeteredQuota {
            key: quota.key,
            limit: quota.limit.get(),
            meter: self.meters.lock().meter(quota, window, self.now()),
        }
    }

    fn now(&self) -> Duration {
        self.start.elapsed()
    }
}
