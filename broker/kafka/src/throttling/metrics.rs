//! The metrics of throttled requests.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use chronik_base::security::quota::QuotaKey;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::{Registry, Unit};

/// Users and client ids are not used as labels, because clients could then create any number of series.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct QuotaLabels {
    quota: &'static str,
}

/// How often and how long clients were throttled, by quota.
#[derive(Debug, Default)]
pub struct ThrottleMetrics {
    requests: Family<QuotaLabels, Counter>,
    seconds: Family<QuotaLabels, Counter<f64, AtomicU64>>,
}

impl ThrottleMetrics {
    pub fn register(&self, registry: &mut Registry) {
        // A series that starts at 0 lets Prometheus see its first increase.
        for key in QuotaKey::VALUES {
            self.add(key, 0, Duration::ZERO);
        }
        let registry = registry.sub_registry_with_prefix("kafka");
        registry.register(
            "throttled_requests",
            "Requests and new connections that exceeded a quota, by quota",
            self.requests.clone(),
        );
        registry.register_with_unit(
            "throttle_time",
            "Time that connections had to wait because of a quota, by quota",
            Unit::Seconds,
            self.seconds.clone(),
        );
    }

    pub(super) fn throttled(&self, key: QuotaKey, time: Duration) {
        self.add(key, 1, time);
    }

    fn add(&self, key: QuotaKey, requests: u64, time: Duration) {
        let labels = QuotaLabels { quota: key.name() };
        self.requests.get_or_create(&labels).inc_by(requests);
        let seconds = self.seconds.get_or_create(&labels);
        seconds.inc_by(time.as_secs_f64());
    }
}
