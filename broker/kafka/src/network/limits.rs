//! The limits for client connections.

use std::time::Duration;

use chronik_base::security::quota::QuotaWindow;
use chronik_config::{BrokerConfig, parse_connection_overrides};

/// The most bytes that a socket takes beyond those that it can send at once.
pub(super) const UNSENT_SOCKET_BYTES: usize = 256 << 10;

/// The limits for the connections of a listener. The defaults are Kafka's, where Kafka has the
/// setting.
#[derive(Debug, Clone)]
pub struct ConnectionLimits {
    /// `max.connections`.
    pub max_connections: usize,
    /// The file descriptors that all connections may use. See `OpenSockets`.
    pub max_descriptors: usize,
    /// `max.connections.per.ip`.
    pub max_connections_per_ip: usize,
    /// `max.connections.per.ip.overrides`: names or addresses with their own limits.
    pub max_connections_by_host: Vec<(String, usize)>,
    /// `max.connection.creation.rate`, per second. `None` means no limit.
    pub max_creation_rate: Option<u32>,
    /// The window over which that rate is measured.
    pub creation_window: QuotaWindow,
    /// The most connections whose clients have not authenticated yet.
    pub max_pending_connections: usize,
    /// `connections.max.idle.ms`: a connection without requests is closed after this time, and so
    /// is one whose client does not read its responses. `None` disables it.
    pub max_idle: Option<Duration>,
    /// `socket.request.max.bytes`: the longest request.
    pub max_request_bytes: usize,
    /// `queued.max.request.bytes`: the memory for all requests that are being received or handled.
    pub max_queued_bytes: usize,
    /// The same for large requests, which have their own memory (see `RequestMemory`).
    pub max_queued_large_bytes: usize,
    /// While so many clients have not read their responses, no further socket is filled.
    pub max_filled_sockets: usize,
    /// The longest pause within a request. A client may send as slowly as it needs to.
    pub receive_timeout: Duration,
    /// While other requests wait for the memory of a partially received one, it must arrive within
    /// this time plus the time that `min_bytes_per_second` allows for what has arrived.
    pub contended_receive_grace: Duration,
    /// The slowest transfer that is accepted while other requests wait for the memory.
    pub min_bytes_per_second: usize,
    /// Replaces `max_idle` for a client that reads nothing while other responses wait for the
    /// memory of its responses. A client may read as slowly as it needs to.
    pub contended_read_timeout: Duration,
    /// How long a listener that shuts down waits for running requests.
    pub shutdown_grace: Duration,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        Self {
            max_connections: usize::MAX,
            max_descriptors: usize::MAX,
            max_connections_per_ip: usize::MAX,
            max_connections_by_host: Vec::new(),
            max_creation_rate: None,
            creation_window: QuotaWindow::new(11, 1),
            max_pending_connections: 4096,
            max_idle: Some(Duration::from_mins(10)),
            max_request_bytes: 100 << 20,
            max_queued_bytes: 128 << 20,
            max_queued_large_bytes: 100 << 20,
            max_filled_sockets: usize::MAX,
            receive_timeout: Duration::from_secs(30),
            contended_receive_grace: Duration::from_secs(1),
            min_bytes_per_second: 64 << 10,
            contended_read_timeout: Duration::from_secs(5),
            shutdown_grace: Duration::from_secs(2),
        }
    }
}

impl ConnectionLimits {
    /// The limits that the settings of the node define.
    pub fn from_settings(settings: &BrokerConfig) -> Self {
        Self {
            max_connections: usize::try_from(settings.max_connections).unwrap_or(0),
            max_connections_per_ip: usize::try_from(settings.max_connections_per_ip).unwrap_or(0),
            max_connections_by_host: parse_connection_overrides(
                &settings.max_connections_per_ip_overrides,
            )
            .expect("the setting's validator has parsed it"),
            max_creation_rate: (settings.max_connection_creation_rate < i32::MAX)
                .then_some(settings.max_connection_creation_rate.unsigned_abs()),
            creation_window: QuotaWindow::new(
                settings.quota_window_num,
                settings.quota_window_size_seconds,
            ),
            max_idle: u64::try_from(settings.connections_max_idle_ms)
                .ok()
                .map(Duration::from_millis),
            max_request_bytes: usize::try_from(settings.socket_request_max_bytes).unwrap_or(0),
            ..Self::default()
        }
    }

    /// Lowers `max_connections` to `connections`, the number that file descriptors allow.
    #[must_use]
    pub fn with_max_connections(self, connections: usize) -> Self {
        Self {
            max_connections: self.max_connections.min(connections),
            ..self
        }
    }

    /// The longest time for receiving a request while others wait for its memory. `received` is the
    /// number of bytes that have arrived.
    pub fn contended_receive_time(&self, received: usize) -> Duration {
        let slowest_transfer = Duration::from_millis(
            (received as u64).saturating_mul(1000) / self.min_bytes_per_second as u64,
        );
        self.contended_receive_grace + slowest_transfer
    }
}
