//! The metrics of the Kafka listener: requests, connections and logins.

mod authentication;

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chronik_protocol::memory_pool::PoolUsage;
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue, LabelValueEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

use self::authentication::AuthenticationMetrics;
use crate::api_spec::{APIS, ApiSpec};

/// The upper bounds of the latency histogram in seconds, from a cached read to a long poll.
const LATENCY_BUCKETS: [f64; 14] = [
    0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 30.0,
];

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ApiLabels {
    api: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReasonLabels {
    reason: ReasonLabel,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ListenerLabels {
    listener: String,
}

/// Why a connection was closed or rejected. `CloseReason` has the details.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ReasonLabel {
    Client,
    /// The connection failed.
    Network,
    /// Idle for `connections.max.idle.ms`.
    Idle,
    /// The client sent a request, or read its responses, too slowly.
    Slow,
    /// The client sent an invalid or unsupported request.
    BadRequest,
    /// The TLS handshake failed.
    Tls,
    /// A SASL login failed.
    Authentication,
    /// The client did not authenticate again in time.
    SessionExpired,
    /// A request without a response failed.
    Handler,
    Shutdown,
    /// The cluster version was raised.
    Upgrade,
    /// The node serves no clients while its disk is stalled.
    DiskStalled,
    /// `max.connections.per.ip`.
    MaxConnectionsPerIp,
    /// The quota `connection_creation_rate`.
    ConnectionCreationRate,
}

impl EncodeLabelValue for ReasonLabel {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> Result<(), fmt::Error> {
        let name = match self {
            Self::Client => "client",
            Self::Network => "network",
            Self::Idle => "idle",
            Self::Slow => "slow",
            Self::BadRequest => "bad_request",
            Self::Tls => "tls",
            Self::Authentication => "authentication",
            Self::SessionExpired => "session_expired",
            Self::Handler => "handler",
            Self::Shutdown => "shutdown",
            Self::Upgrade => "upgrade",
            Self::DiskStalled => "disk_stalled",
            Self::MaxConnectionsPerIp => "max_connections_per_ip",
            Self::ConnectionCreationRate => "connection_creation_rate",
        };
        EncodeLabelValue::encode(&name, encoder)
    }
}

type RequestMemoryUsage = Box<dyn Fn() -> [PoolUsage; 2] + Send + Sync>;

/// The metrics of the Kafka listener.
pub struct ListenerMetrics {
    latency: Family<ApiLabels, Histogram, fn() -> Histogram>,
    /// The histograms in `latency` by API key, which is faster than a lookup by label. Filled on
    /// first use.
    latency_by_key: Vec<OnceLock<Histogram>>,
    /// The number of requests by API key.
    requests_by_key: Vec<AtomicU64>,
    closed: Family<ReasonLabels, Counter>,
    rejected: Family<ReasonLabels, Counter>,
    certificate_expiry: Family<ListenerLabels, Gauge>,
    /// Set when the listener starts.
    pub(super) request_memory: OnceLock<RequestMemoryUsage>,
    pub(super) authentication: AuthenticationMetrics,
    /// Open connections.
    pub connections: Gauge,
    /// The most connections that may be open.
    pub max_connections: Gauge,
    /// Connections with unsent responses in their sockets, or waiting for room there.
    pub blocked_connections: Gauge,
    /// Accepted connections.
    pub accepted: Counter,
    /// Bytes read from clients.
    pub received_bytes: Counter,
    /// Bytes written to clients.
    pub sent_bytes: Counter,
}

impl Default for ListenerMetrics {
    fn default() -> Self {
        let keys = APIS.iter().map(|api| api.key as usize);
        let key_count = keys.max().map_or(0, |key| key + 1);
        Self {
            latency: Family::new_with_constructor(|| Histogram::new(LATENCY_BUCKETS)),
            latency_by_key: (0..key_count).map(|_| OnceLock::new()).collect(),
            requests_by_key: (0..key_count).map(|_| AtomicU64::new(0)).collect(),
            closed: Family::default(),
            rejected: Family::default(),
            certificate_expiry: Family::default(),
            request_memory: OnceLock::new(),
            authentication: AuthenticationMetrics::default(),
            connections: Gauge::default(),
            max_connections: Gauge::default(),
            blocked_connections: Gauge::default(),
            accepted: Counter::default(),
            received_bytes: Counter::<u64, AtomicU64>::default(),
            sent_bytes: Counter::<u64, AtomicU64>::default(),
        }
    }
}

impl ListenerMetrics {
    pub fn register(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("kafka");
        registry.register_with_unit(
            "request_latency",
            "Time from the last byte of a request to its response, including the wait for earlier requests",
            Unit::Seconds,
            self.latency.clone(),
        );
        registry.register(
            "connections",
            "Open client connections",
            self.connections.clone(),
        );
        registry.register(
            "max_connections",
            "Client connections that the settings, the memory and the limit of open files allow",
            self.max_connections.clone(),
        );
        registry.register(
            "connections_blocked",
            "Connections whose client has yet to read a response, of which more than 16 KiB are unsent",
            self.blocked_connections.clone(),
        );
        registry.register(
            "connections_accepted",
            "Accepted client connections",
            self.accepted.clone(),
        );
        registry.register(
            "connections_rejected",
            "Rejected client connections, by limit",
            self.rejected.clone(),
        );
        registry.register(
            "connections_closed",
            "Closed client connections, by reason",
            self.closed.clone(),
        );
        registry.register_with_unit(
            "certificate_expiry_timestamp",
            "When the TLS certificate of a listener expires, as Unix time",
            Unit::Seconds,
            self.certificate_expiry.clone(),
        );
        self.authentication.register(registry);
        registry.register_with_unit(
            "received",
            "Bytes read from clients",
            Unit::Bytes,
            self.received_bytes.clone(),
        );
        registry.register_with_unit(
            "sent",
            "Bytes written to clients",
            Unit::Bytes,
            self.sent_bytes.clone(),
        );
    }

    /// Counts a request that was answered, or that needs no response.
    pub fn request_finished(&self, api: &'static ApiSpec, latency: Duration) {
        let histogram = self.latency_by_key[api.key as usize].get_or_init(|| {
            self.latency
                .get_or_create(&ApiLabels { api: api.name() })
                .clone()
        });
        histogram.observe(latency.as_secs_f64());
        self.requests_by_key[api.key as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// The number of finished requests of each API, by the API's name.
    pub fn requests(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let count = |api: &ApiSpec| self.requests_by_key[api.key as usize].load(Ordering::Relaxed);
        APIS.iter().map(move |api| (api.name(), count(api)))
    }

    /// The use of the memory for normal requests, and of that for large ones.
    pub fn request_memory(&self) -> [PoolUsage; 2] {
        let usage = self.request_memory.get();
        usage.map_or_default(|usage| usage())
    }

    pub fn set_certificate_expiry(&self, listener: &str, unix_seconds: i64) {
        let listener = listener.to_owned();
        let labels = ListenerLabels { listener };
        self.certificate_expiry
            .get_or_create(&labels)
            .set(unix_seconds);
    }

    pub fn connection_closed(&self, reason: ReasonLabel) {
        self.closed.get_or_create(&ReasonLabels { reason }).inc();
    }

    pub fn connection_rejected(&self, reason: ReasonLabel) {
        self.rejected.get_or_create(&ReasonLabels { reason }).inc();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_appear_under_their_documented_names() {
        let metrics = ListenerMetrics::default();
        let mut registry = Registry::with_prefix("chronik");
        metrics.register(&mut registry);
        metrics.request_finished(&APIS[0], Duration::from_millis(3));
        assert_eq!(metrics.requests().next(), Some((APIS[0].name(), 1)));
        metrics.connection_rejected(ReasonLabel::MaxConnectionsPerIp);
        metrics.connection_closed(ReasonLabel::Slow);
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        let api = APIS[0].name();
        for line in [
            &format!("chronik_kafka_request_latency_seconds_count{{api=\"{api}\"}} 1"),
            "chronik_kafka_connections 0",
            "chronik_kafka_connections_rejected_total{reason=\"max_connections_per_ip\"} 1",
            "chronik_kafka_connections_closed_total{reason=\"slow\"} 1",
            "chronik_kafka_received_bytes_total 0",
        ] {
            assert!(text.contains(line), "{line} in\n{text}");
        }
    }
}
