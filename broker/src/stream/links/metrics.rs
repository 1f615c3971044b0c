//! Metrics of links, described in `docs/reference/metrics.md`.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::net::PacketCounter;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use tokio::time::Instant;

use super::frame::Lane;
use super::packet_loss::PacketLossMeter;
use crate::metadata::heartbeat::PacketLosses;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct LinkLabels {
    /// The id of the node at the other end.
    peer: i32,
    lane: &'static str,
    /// `follower` for a link to a follower, `leader` for a link from a leader.
    peer_is: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PeerLabels {
    peer: i32,
}

#[derive(Debug, Clone)]
struct AckLatencies(Family<PeerLabels, Histogram>);

impl Default for AckLatencies {
    /// From 1 ms to 4 s.
    fn default() -> Self {
        Self(Family::new_with_constructor(|| {
            Histogram::new(exponential_buckets(0.001, 4.0, 7))
        }))
    }
}

/// The metrics of all links of this node.
#[derive(Debug, Clone, Default)]
pub struct LinkMetrics {
    up: Family<LinkLabels, Gauge>,
    closed: Family<LinkLabels, Counter>,
    sent_bytes: Family<LinkLabels, Counter>,
    received_bytes: Family<LinkLabels, Counter>,
    sessions: Family<LinkLabels, Counter>,
    rejects: Family<LinkLabels, Counter>,
    overflows: Family<LinkLabels, Counter>,
    batches: Family<LinkLabels, Counter>,
    batch_bytes: Family<LinkLabels, Counter>,
    partitions: Family<LinkLabels, Gauge>,
    in_flight: Family<LinkLabels, Gauge>,
    queued_bytes: Family<LinkLabels, Gauge>,
    ack_latencies: AckLatencies,
    delivered_packets: Family<PeerLabels, Counter>,
    lost_packets: Family<PeerLabels, Counter>,
    packet_loss: PacketLossMeter,
    /// The bytes of all batches that were sent to followers.
    replication_bytes_out: Counter,
    /// The links that are up and not overdue.
    responsive: Gauge,
}

impl LinkMetrics {
    /// Whether any leader or follower is connected, and was heard from within the shortest timeout of a link.
    pub fn has_links(&self) -> bool {
        self.responsive.get() > 0
    }

    /// The bytes of all batches that this node has sent to followers.
    pub fn replication_bytes_out(&self) -> u64 {
        self.replication_bytes_out.get()
    }

    pub fn register(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("replication");
        registry.register(
            "links_up",
            "Established WAL streaming connections",
            self.up.clone(),
        );
        registry.register(
            "links_closed",
            "WAL streaming connections that have ended",
            self.closed.clone(),
        );
        registry.register_with_unit(
            "sent",
            "Bytes written to the connection",
            Unit::Bytes,
            self.sent_bytes.clone(),
        );
        registry.register_with_unit(
            "received",
            "Bytes read from the connection",
            Unit::Bytes,
            self.received_bytes.clone(),
        );
        registry.register(
            "sessions",
            "Replication sessions opened with the follower",
            self.sessions.clone(),
        );
        registry.register(
            "rejects",
            "Replication sessions rejected by the follower",
            self.rejects.clone(),
        );
        registry.register(
            "overflows",
            "Partitions moved to the catch-up lane because the live queue was full",
            self.overflows.clone(),
        );
        registry.register(
            "batches",
            "Record batches sent to the follower",
            self.batches.clone(),
        );
        registry.register_with_unit(
            "batch",
            "Bytes of record batches sent to the follower",
            Unit::Bytes,
            self.batch_bytes.clone(),
        );
        registry.register(
            "partitions",
            "Partitions replicated over the lane",
            self.partitions.clone(),
        );
        registry.register(
            "in_flight_records",
            "Records sent and not yet acknowledged",
            self.in_flight.clone(),
        );
        registry.register_with_unit(
            "queued",
            "Bytes of appended records not yet sent",
            Unit::Bytes,
            self.queued_bytes.clone(),
        );
        registry.register_with_unit(
            "ack_latency",
            "Time from sending a batch until the follower has flushed it, for one batch at a time",
            Unit::Seconds,
            self.ack_latencies.0.clone(),
        );
        registry.register(
            "delivered_packets",
            "TCP segments that have reached the peer",
            self.delivered_packets.clone(),
        );
        registry.register(
            "lost_packets",
            "TCP segments that had to be sent to the peer again",
            self.lost_packets.clone(),
        );
    }

    /// Counts the packets of a link until it is closed.
    pub(super) fn count_packets(&self, peer: NodeId, counter: Option<Arc<dyn PacketCounter>>) {
        if let Some(counter) = counter {
            // The series exist from the start of the link, and not only from the first measurement.
            for family in [&self.delivered_packets, &self.lost_packets] {
                family
                    .get_or_create(&PeerLabels { peer: peer.get() })
                    .inc_by(0);
            }
            self.packet_loss.add(peer, counter);
        }
    }

    /// Must be called a few times a second.
    pub(in crate::stream) fn measure_packet_loss(&self, now: Instant) -> PacketLosses {
        self.packet_loss.measure(now, |peer, packets| {
            let labels = PeerLabels { peer: peer.get() };
            self.delivered_packets
                .get_or_create(&labels)
                .inc_by(packets.delivered);
            self.lost_packets
                .get_or_create(&labels)
                .inc_by(packets.lost);
        })
    }

    /// Counts a new link to a follower as up, until the result is dropped.
    pub(super) fn link_to_follower(&self, peer: NodeId, lane: Lane) -> LinkCounters {
        self.open_link(LinkLabels {
            peer: peer.get(),
            lane: lane.name(),
            peer_is: "follower",
        })
    }

    /// Counts a new link from a leader as up, until the result is dropped.
    pub(super) fn link_from_leader(&self, peer: NodeId, lane: Lane) -> LinkCounters {
        self.open_link(LinkLabels {
            peer: peer.get(),
            lane: lane.name(),
            peer_is: "leader",
        })
    }

    /// The number of established links to a follower that have the labels of this lane.
    #[cfg(test)]
    pub(super) fn links_up_to(&self, peer: NodeId, lane: Lane) -> i64 {
        let labels = LinkLabels {
            peer: peer.get(),
            lane: lane.name(),
            peer_is: "follower",
        };
        self.up.get_or_create(&labels).get()
    }

    fn open_link(&self, labels: LinkLabels) -> LinkCounters {
        let up = self.up.get_or_create_owned(&labels);
        up.inc();
        self.responsive.inc();
        LinkCounters {
            up,
            responsive: self.responsive.clone(),
            is_overdue: false,
            closed: self.closed.get_or_create_owned(&labels),
            sent_bytes: self.sent_bytes.get_or_create_owned(&labels),
            received_bytes: self.received_bytes.get_or_create_owned(&labels),
            sessions: self.sessions.get_or_create_owned(&labels),
            rejects: self.rejects.get_or_create_owned(&labels),
            overflows: self.overflows.get_or_create_owned(&labels),
            batches: self.batches.get_or_create_owned(&labels),
            batch_bytes: self.batch_bytes.get_or_create_owned(&labels),
            partitions: self.partitions.get_or_create_owned(&labels),
            in_flight: self.in_flight.get_or_create_owned(&labels),
            queued_bytes: self.queued_bytes.get_or_create_owned(&labels),
            replication_bytes_out: self.replication_bytes_out.clone(),
            ack_latency: (labels.peer_is == "follower").then(|| {
                self.ack_latencies
                    .0
                    .get_or_create_owned(&PeerLabels { peer: labels.peer })
            }),
            reported: [0; 3],
        }
    }
}

/// What the sessions on a link have counted since the last report.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct SessionCounts {
    pub(super) sessions: u64,
    pub(super) batches: u64,
    pub(super) batch_bytes: u64,
    pub(super) rejects: u64,
    pub(super) overflows: u64,
    pub(super) ack_latency: Option<Duration>,
}

/// The metrics of one established link.
#[derive(Debug)]
pub(super) struct LinkCounters {
    up: Gauge,
    responsive: Gauge,
    is_overdue: bool,
    closed: Counter,
    sent_bytes: Counter,
    received_bytes: Counter,
    sessions: Counter,
    rejects: Counter,
    overflows: Counter,
    batches: Counter,
    batch_bytes: Counter,
    partitions: Gauge,
    in_flight: Gauge,
    queued_bytes: Gauge,
    replication_bytes_out: Counter,
    /// `None` on the follower.
    ack_latency: Option<Histogram>,
    /// This link's share of `partitions`, `in_flight` and `queued_bytes`. The gauges are sums over
    /// the live lanes to a follower.
    reported: [i64; 3],
}

impl LinkCounters {
    pub(super) fn add_bytes(&self, sent: u64, received: u64) {
        self.sent_bytes.inc_by(sent);
        self.received_bytes.inc_by(received);
    }

    /// See [`super::liveness::Liveness::is_overdue`].
    pub(super) fn set_overdue(&mut self, is_overdue: bool) {
        if std::mem::replace(&mut self.is_overdue, is_overdue) != is_overdue {
            self.responsive.inc_by(if is_overdue { -1 } else { 1 });
        }
    }

    pub(super) fn add_session_counts(&self, counts: SessionCounts) {
        if counts == SessionCounts::default() {
            return;
        }
        self.sessions.inc_by(counts.sessions);
        self.rejects.inc_by(counts.rejects);
        self.overflows.inc_by(counts.overflows);
        self.batches.inc_by(counts.batches);
        self.batch_bytes.inc_by(counts.batch_bytes);
        self.replication_bytes_out.inc_by(counts.batch_bytes);
        if let (Some(histogram), Some(latency)) = (&self.ack_latency, counts.ack_latency) {
            histogram.observe(latency.as_secs_f64());
        }
    }

    pub(super) fn set_gauges(&mut self, partitions: usize, in_flight: u64, queued_bytes: usize) {
        let gauges = [&self.partitions, &self.in_flight, &self.queued_bytes];
        let values = [partitions as i64, in_flight as i64, queued_bytes as i64];
        for ((gauge, value), reported) in gauges.into_iter().zip(values).zip(&mut self.reported) {
            if value != *reported {
                gauge.inc_by(value - std::mem::replace(reported, value));
            }
        }
    }
}

impl Drop for LinkCounters {
    fn drop(&mut self) {
        self.up.dec();
        self.set_overdue(true);
        self.closed.inc();
        self.set_gauges(0, 0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_appear_under_their_documented_names() {
        let metrics = LinkMetrics::default();
        let mut registry = Registry::with_prefix("chronik");
        metrics.register(&mut registry);
        let mut link = metrics.link_to_follower(NodeId::new(2), Lane::Live(0));
        drop(metrics.link_from_leader(NodeId::new(3), Lane::CatchUp));
        link.add_bytes(10, 20);
        link.set_gauges(1, 2, 3);
        let mut second_lane = metrics.link_to_follower(NodeId::new(2), Lane::Live(1));
        second_lane.set_gauges(4, 5, 6);
        assert_eq!(link.queued_bytes.get(), 9);
        drop(second_lane);
        for batch_bytes in [30, 40] {
            link.add_session_counts(SessionCounts {
                batch_bytes,
                ack_latency: Some(Duration::from_millis(250)),
                ..SessionCounts::default()
            });
        }
        assert_eq!(metrics.replication_bytes_out(), 70);
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        let to_follower = "{peer=\"2\",lane=\"live\",peer_is=\"follower\"}";
        let from_leader = "{peer=\"3\",lane=\"catch_up\",peer_is=\"leader\"}";
        for line in [
            format!("chronik_replication_links_up{to_follower} 1"),
            format!("chronik_replication_links_up{from_leader} 0"),
            format!("chronik_replication_links_closed_total{from_leader} 1"),
            format!("chronik_replication_sent_bytes_total{to_follower} 10"),
            format!("chronik_replication_received_bytes_total{to_follower} 20"),
            format!("chronik_replication_batch_bytes_total{to_follower} 70"),
            format!("chronik_replication_queued_bytes{to_follower} 3"),
            "chronik_replication_ack_latency_seconds_sum{peer=\"2\"} 0.5".to_owned(),
        ] {
            assert!(text.contains(&line), "{line} in\n{text}");
        }
        let page = chronik_base::testing::manual_page("reference/metrics.md");
        let names = text
            .lines()
            .filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
        for name in names {
            assert!(
                page.contains(&format!("`{name}")),
                "{name} is not documented"
            );
        }
    }
}
