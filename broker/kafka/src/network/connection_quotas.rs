//! Limits the number of open connections, in total and for each address, and the rate of new ones.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::security::quota::{Meter, parse_ip};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::limits::ConnectionLimits;
use crate::Broker;
use crate::metrics::ListenerMetrics;

/// How long to wait for the addresses of a name in `max.connections.per.ip.overrides`.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The limit that a connection exceeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum QuotaExceeded {
    #[error(
        "max.connections, whose default follows the memory, or the limit of open files, is reached"
    )]
    MaxConnections,
    #[error("max.connections.per.ip is reached")]
    MaxConnectionsPerIp,
}

/// Counts open connections.
#[derive(Debug)]
pub struct ConnectionQuotas {
    open: Mutex<OpenConnections>,
    /// Notified when another connection may fit.
    changed: Notify,
}

#[derive(Debug)]
struct OpenConnections {
    max: usize,
    max_per_ip: usize,
    /// The addresses that have another limit than `max_per_ip`.
    overrides: HashMap<IpAddr, usize>,
    creation_rate: Option<CreationRate>,
    total: usize,
    by_ip: HashMap<IpAddr, usize>,
}

/// Measures new connections against `max.connection.creation.rate`.
#[derive(Debug)]
struct CreationRate {
    max: u32,
    meter: Meter,
    start: Instant,
    /// The longest pause after a connection: one sample, as in Kafka.
    max_pause: Duration,
    /// When the next connection may be accepted.
    resume_at: Instant,
}

impl CreationRate {
    fn new(limits: &ConnectionLimits) -> Option<Self> {
        let (max, start) = (limits.max_creation_rate?, Instant::now());
        Some(Self {
            max,
            // A rate of 0 leaves one connection for each sample, so that it can be changed again.
            meter: Meter::new(
                limits.creation_window,
                f64::from(max).max(f64::MIN_POSITIVE),
            ),
            start,
            max_pause: limits.creation_window.sample_length,
            resume_at: start,
        })
    }

    fn record(&mut self) {
        let now = self.start.elapsed();
        self.meter.record(1.0, now);
        self.resume_at = self.start + now + self.meter.throttle_time(now).min(self.max_pause);
    }
}

impl ConnectionQuotas {
    pub fn new(limits: &ConnectionLimits) -> Arc<Self> {
        Arc::new(Self {
            open: Mutex::new(OpenConnections {
                max: limits.max_connections,
                max_per_ip: limits.max_connections_per_ip,
                overrides: HashMap::new(),
                creation_rate: CreationRate::new(limits),
                total: 0,
                by_ip: HashMap::new(),
            }),
            changed: Notify::new(),
        })
    }

    /// Changes the limits. Open connections stay open, even if they exceed the new limits.
    pub fn set_limits(&self, limits: &ConnectionLimits) {
        {
            let mut open = self.open.lock();
            open.max = limits.max_connections;
            open.max_per_ip = limits.max_connections_per_ip;
            if open.creation_rate.as_ref().map(|rate| rate.max) != limits.max_creation_rate {
                open.creation_rate = CreationRate::new(limits);
            }
        }
        self.changed.notify_one();
    }

    /// Applies the current settings of the broker, and each later change of them.
    /// `max_connections` is the number of connections for which there are file descriptors.
    pub async fn follow_settings(
        &self,
        broker: &Broker,
        max_connections: usize,
        metrics: &ListenerMetrics,
    ) -> Infallible {
        let mut images = broker.metadata.subscribe();
        let mut hosts = Vec::new();
        loop {
            let image = Arc::clone(&images.borrow_and_update());
            let limits = ConnectionLimits::from_settings(&broker.settings.broker(&image));
            let by_memory = broker.settings.pool_sizes(&image).limits.connections;
            let limits = limits.with_max_connections(max_connections.min(by_memory));
            let max = i64::try_from(limits.max_connections).unwrap_or(i64::MAX);
            metrics.max_connections.set(max);
            self.set_limits(&limits);
            if limits.max_connections_by_host != hosts {
                hosts = limits.max_connections_by_host;
                let overrides = resolve_overrides(&hosts).await;
                self.open.lock().overrides = overrides;
            }
            if images.changed().await.is_err() {
                // The metadata plane has stopped, so there are no more changes.
                std::future::pending::<Infallible>().await;
            }
        }
    }

    /// Counts a connection as open until the returned slot is dropped. An address that has too many
    /// connections is rejected even if there is no room for others either.
    pub fn acquire(self: &Arc<Self>, ip: IpAddr) -> Result<ConnectionSlot, QuotaExceeded> {
        let mut open = self.open.lock();
        let from_ip = open.by_ip.get(&ip).copied().unwrap_or(0);
        if from_ip >= open.overrides.get(&ip).copied().unwrap_or(open.max_per_ip) {
            return Err(QuotaExceeded::MaxConnectionsPerIp);
        }
        if open.total >= open.max {
            return Err(QuotaExceeded::MaxConnections);
        }
        open.total += 1;
        open.by_ip.insert(ip, from_ip + 1);
        Ok(ConnectionSlot {
            quotas: Arc::clone(self),
            ip,
        })
    }

    /// Counts a connection that is served for `max.connection.creation.rate`. Rejected ones don't
    /// count, so an address that exceeds its own limits does not delay the others.
    pub(crate) fn record_creation(&self) {
        if let Some(rate) = &mut self.open.lock().creation_rate {
            rate.record();
        }
    }

    /// The time until which `max.connection.creation.rate` allows no new connection, if it is exceeded.
    pub(crate) fn paused_until(&self) -> Option<Instant> {
        let resume_at = self.open.lock().creation_rate.as_ref()?.resume_at;
        (resume_at > Instant::now()).then_some(resume_at)
    }

    /// Waits until a connection was closed or the limits were changed, since the last call. Only
    /// one task may wait.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }
}

/// The limit for each address of the hosts. A name that cannot be resolved is logged and left out.
async fn resolve_overrides(hosts: &[(String, usize)]) -> HashMap<IpAddr, usize> {
    let lookups = hosts.iter().map(|(host, _)| resolve(host));
    let mut overrides = HashMap::new();
    for ((host, max), found) in hosts.iter().zip(futures::future::join_all(lookups).await) {
        match found {
            Ok(addresses) => overrides.extend(addresses.into_iter().map(|ip| (ip, *max))),
            Err(error) => {
                tracing::warn!(host, %error, "failed to resolve a host of max.connections.per.ip.overrides");
            }
        }
    }
    overrides
}

async fn resolve(host: &str) -> std::io::Result<Vec<IpAddr>> {
    if let Some(ip) = parse_ip(host) {
        return Ok(vec![ip]);
    }
    let found = tokio::time::timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host((host, 0))).await??;
    Ok(found.map(|addr| addr.ip().to_canonical()).collect())
}

/// An open connection, as counted by `ConnectionQuotas`.
#[derive(Debug)]
pub struct ConnectionSlot {
    quotas: Arc<ConnectionQuotas>,
    ip: IpAddr,
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        {
            let mut open = self.quotas.open.lock();
            open.total -= 1;
            match open.by_ip.get_mut(&self.ip) {
                Some(count) if *count > 1 => *count -= 1,
                _ => {
                    open.by_ip.remove(&self.ip);
                }
            }
        }
        self.quotas.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::{Command, ConfigResource};
    use futures::FutureExt;

    use super::*;
    use crate::testing::TestBroker;

    #[test]
    fn connections_are_counted_in_total_and_by_address() {
        let quotas = ConnectionQuotas::new(&ConnectionLimits {
            max_connections: 3,
            max_connections_per_ip: 2,
            ..ConnectionLimits::default()
        });
        let (a, b) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        let first = quotas.acquire(a).unwrap();
        let _second = quotas.acquire(a).unwrap();
        assert_eq!(
            quotas.acquire(a).unwrap_err(),
            QuotaExceeded::MaxConnectionsPerIp
        );
        let third = quotas.acquire(b).unwrap();
        assert_eq!(
            quotas.acquire(b).unwrap_err(),
            QuotaExceeded::MaxConnections
        );
        drop((first, third));
        assert!(quotas.acquire(a).is_ok());
        assert_eq!(
            quotas.open.lock().by_ip.len(),
            1,
            "an address without connections is removed"
        );
    }

    #[tokio::test]
    async fn an_override_replaces_the_limit_of_its_address() {
        let test = TestBroker::with(&[
            ("max.connections.per.ip", "1"),
            ("max.connections.per.ip.overrides", "10.0.0.1:3,[::1]:0"),
        ]);
        let quotas = ConnectionQuotas::new(&ConnectionLimits::default());
        assert!(
            quotas
                .follow_settings(&test.broker, 99, &ListenerMetrics::default())
                .now_or_never()
                .is_none()
        );
        for (ip, expected) in [("10.0.0.1", 3), ("::1", 0), ("10.0.0.2", 1)] {
            let slots: Vec<_> = (0..9)
                .flat_map(|_| quotas.acquire(ip.parse().unwrap()))
                .collect();
            assert_eq!(slots.len(), expected, "{ip}");
        }
        let resolved = resolve_overrides(&[("localhost".to_owned(), 7)]).await;
        assert_eq!(resolved.get(&IpAddr::from([127, 0, 0, 1])), Some(&7));
    }

    #[tokio::test(start_paused = true)]
    async fn connections_are_accepted_at_the_creation_rate() {
        for (rate, expected) in [(20, 1200..=1422), (0, 60..=60)] {
            let limits = ConnectionLimits {
                max_creation_rate: Some(rate),
                ..ConnectionLimits::default()
            };
            let quotas = ConnectionQuotas::new(&limits);
            let (end, mut accepted) = (Instant::now() + Duration::from_mins(1), 0);
            while Instant::now() < end {
                // Each metadata change sets the limits again.
                quotas.set_limits(&limits);
                quotas.record_creation();
                accepted += 1;
                if let Some(until) = quotas.paused_until() {
                    tokio::time::sleep_until(until).await;
                }
            }
            assert!(expected.contains(&accepted), "{accepted} at {rate}/s");
        }
    }

    #[tokio::test]
    async fn changed_settings_apply_at_once() {
        let test = TestBroker::with(&[("max.connections", "1")]);
        let quotas = ConnectionQuotas::new(&ConnectionLimits::default());
        let metrics = ListenerMetrics::default();
        let mut following = Box::pin(quotas.follow_settings(&test.broker, 3, &metrics));
        let mut limits = |changes: &[(&str, &str)]| {
            for (name, value) in changes {
                test.node.command(Command::SetConfigs {
                    resource: ConfigResource::BrokerDefault,
                    changes: vec![((*name).to_owned(), Some((*value).to_owned()))],
                });
            }
            assert!(following.as_mut().now_or_never().is_none());
            let open = quotas.open.lock();
            (open.max, open.max_per_ip)
        };
        let unlimited = i32::MAX as usize;
        assert_eq!(limits(&[]), (1, unlimited));
        assert_eq!(limits(&[("max.connections", "2")]), (2, unlimited));
        assert_eq!(limits(&[("max.connections.per.ip", "1")]), (2, 1));
        assert_eq!(
            limits(&[("max.connections", "9")]),
            (3, 1),
            "the process can have three"
        );
    }
}
