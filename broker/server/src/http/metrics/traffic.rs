//! Metrics of requests and of the bytes that they move, with the names of the JMX exporter.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_core::log::{LogDirs, TopicCounter, TopicTotals};
use chronik_core::stream::links::LinkMetrics;
use chronik_kafka::metrics::ListenerMetrics;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, NoLabelSet};
use prometheus_client::metrics::MetricType;

use super::encode::encode_counter;
use super::series_encoder::SeriesEncoder;
use super::topics::TopicLabels;

/// Collects the requests of clients, and the replication between nodes.
pub(super) struct TrafficCollector {
    pub(super) listener: Arc<ListenerMetrics>,
    pub(super) logs: Arc<LogDirs>,
    pub(super) links: LinkMetrics,
}

impl fmt::Debug for TrafficCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TrafficCollector")
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    request: &'static str,
}

impl Collector for TrafficCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut requests = encoder.encode_descriptor(
            "kafka_network_requestmetrics_requests",
            "Finished requests by API",
            None,
            MetricType::Counter,
        )?;
        for (request, count) in self.listener.requests() {
            // Kafka counts the fetches of consumers under both names. Its followers fetch, too.
            let names: &[_] = match request {
                "Fetch" => &["Fetch", "FetchConsumer"],
                _ => &[request],
            };
            for request in names {
                requests
                    .encode_family(&RequestLabels { request })?
                    .encode_counter::<NoLabelSet, _, f64>(&count, None)?;
            }
        }
        let bytes_in = self.logs.counters();
        let bytes_in = bytes_in.replication_bytes_in.load(Ordering::Relaxed);
        let bytes_out = self.links.replication_bytes_out();
        for (name, help, bytes) in [
            ("in", "Bytes received from partition leaders", bytes_in),
            ("out", "Bytes sent to followers", bytes_out),
        ] {
            let name = format!("kafka_server_brokertopicmetrics_replicationbytes{name}");
            encode_counter(&mut encoder, (&name, help), bytes as f64)?;
        }
        Ok(())
    }
}

/// Encodes the traffic of clients by topic.
pub(super) fn encode_topic_traffic(
    traffic: &[(Arc<str>, TopicTotals)],
    encoder: &mut SeriesEncoder<'_>,
) -> fmt::Result {
    let metrics = [
        (
            "messagesin",
            "Records appended as the leader",
            TopicCounter::MessagesIn,
        ),
        (
            "bytesin",
            "Bytes appended as the leader",
            TopicCounter::BytesIn,
        ),
        (
            "bytesout",
            "Bytes of records sent to consumers",
            TopicCounter::BytesOut,
        ),
        (
            "totalproducerequests",
            "Produce requests, counted for each of their partitions",
            TopicCounter::ProduceRequests,
        ),
        (
            "failedproducerequests",
            "Rejected Produce requests, counted for each of their partitions",
            TopicCounter::FailedProduceRequests,
        ),
        (
            "totalfetchrequests",
            "Fetch requests, counted for each of their partitions",
            TopicCounter::FetchRequests,
        ),
        (
            "failedfetchrequests",
            "Failed Fetch requests, counted for each of their partitions",
            TopicCounter::FailedFetchRequests,
        ),
    ];
    for (name, help, counter) in metrics {
        let by_topic = traffic.iter().map(|(topic, totals)| {
            let topic = Arc::clone(topic);
            (TopicLabels { topic }, totals.get(counter) as f64)
        });
        encoder.encode_counters(
            (&format!("kafka_server_brokertopicmetrics_{name}"), help),
            by_topic,
        )?;
    }
    Ok(())
}
