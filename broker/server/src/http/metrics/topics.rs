//! Metrics of topics and partitions, with the names of kafka_exporter.

use std::fmt;
use std::sync::Arc;

use chronik_core::log::LogOffsets;
use chronik_core::metadata::{Image, PartitionRegistration};
use chronik_core::stream::Partition;
use chronik_kafka::Broker;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet};

use super::groups::{CoordinatedGroups, encode_groups};
use super::series_encoder::{Detail, PartitionLabelSet, SeriesEncoder};
use super::share_groups::{encode_share_partitions, encode_share_totals};
use super::traffic::encode_topic_traffic;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, EncodeLabelSet)]
pub(super) struct TopicLabels {
    pub(super) topic: Arc<str>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, EncodeLabelSet)]
struct PartitionLabels {
    topic: Arc<str>,
    partition: i32,
}

impl PartitionLabelSet for PartitionLabels {
    type OfTopic = TopicLabels;

    fn without_partition(self) -> TopicLabels {
        TopicLabels { topic: self.topic }
    }
}

/// A partition that this node reports.
struct ReportedPartition {
    labels: PartitionLabels,
    registration: Arc<PartitionRegistration>,
    /// `None` if this node does not lead the partition.
    offsets: Option<LogOffsets>,
}

/// Collects everything that has a series for each topic, partition or group.
pub(super) struct TopicsCollector {
    pub(super) broker: Arc<Broker>,
    pub(super) groups: Arc<CoordinatedGroups>,
    pub(super) detail: Detail,
    pub(super) max_series: usize,
}

impl fmt::Debug for TopicsCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TopicsCollector")
    }
}

impl Collector for TopicsCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let broker = &self.broker;
        let shares = broker.shares.metrics();
        encode_share_totals(&shares, &mut encoder)?;
        let mut encoder = SeriesEncoder::new(encoder, self.detail, self.max_series);
        encode_partitions(broker, &mut encoder)?;
        encode_topic_traffic(&broker.logs.traffic(), &mut encoder)?;
        encode_groups(&self.groups, &mut encoder)?;
        encode_share_partitions(&shares, &mut encoder)?;
        encoder.finish()
    }
}

/// Encodes the state of partitions.
fn encode_partitions(broker: &Broker, encoder: &mut SeriesEncoder<'_>) -> fmt::Result {
    let image = broker.metadata.image();
    let partition_counts = image.topics().map(|topic| {
        let labels = TopicLabels {
            topic: Arc::clone(&topic.name),
        };
        (labels, topic.partitions.len() as f64)
    });
    encoder.encode_gauges(
        (
            "kafka_topic_partitions",
            "Number of partitions of the topic",
        ),
        partition_counts,
    )?;
    let partitions = reported_partitions(broker, &image);
    encode_offsets(&partitions, encoder)?;
    encode_registrations(&partitions, encoder)?;
    encode_sizes(broker, encoder)
}

/// The partitions that this node leads, ordered by topic and index. The controller also reports
/// those without a leader. So each partition is reported by one node, and sums are right.
fn reported_partitions(broker: &Broker, image: &Image) -> Vec<ReportedPartition> {
    let is_controller = broker.metadata.leader() == Some(broker.node);
    let mut reported = Vec::new();
    for topic in image.topics() {
        for (index, registration) in (0_i32..).zip(&topic.partitions) {
            let is_reported = match registration.leader {
                Some(leader) => leader == broker.node,
                None => is_controller,
            };
            if !is_reported {
                continue;
            }
            let replica = broker.partitions.by_name(&topic.name, index);
            let led_replica = replica.filter(|replica| replica.led_epoch().is_some());
            reported.push(ReportedPartition {
                labels: PartitionLabels {
                    topic: Arc::clone(&topic.name),
                    partition: index,
                },
                registration: Arc::clone(registration),
                offsets: led_replica.map(|replica| replica.offsets()),
            });
        }
    }
    reported
}

fn encode_offsets(
    partitions: &[ReportedPartition],
    encoder: &mut SeriesEncoder<'_>,
) -> fmt::Result {
    let offsets = || {
        partitions
            .iter()
            .filter_map(|partition| Some((partition.labels.clone(), partition.offsets?)))
    };
    encoder.encode_partition_gauges(
        (
            "kafka_topic_partition_current_offset",
            "High watermark of the partition",
        ),
        offsets().map(|(labels, offsets)| (labels, offsets.high_watermark.get() as f64)),
    )?;
    encoder.encode_partition_gauges(
        (
            "kafka_topic_partition_oldest_offset",
            "First available offset of the partition",
        ),
        offsets().map(|(labels, offsets)| (labels, offsets.log_start.get() as f64)),
    )
}

/// Encodes what the metadata says about partitions.
fn encode_registrations(
    partitions: &[ReportedPartition],
    encoder: &mut SeriesEncoder<'_>,
) -> fmt::Result {
    type Value = fn(&PartitionRegistration) -> f64;
    let metrics: [(&str, &str, Value); 5] = [
        (
            "leader",
            "Id of the node that leads the partition, or -1",
            |it| it.leader.map_or(-1.0, |leader| f64::from(leader.get())),
        ),
        ("replicas", "Replicas of the partition", |it| {
            it.replicas.len() as f64
        }),
        (
            "in_sync_replica",
            "In-sync replicas of the partition",
            |it| it.isr.len() as f64,
        ),
        (
            "leader_is_preferred",
            "1 if the preferred replica leads the partition, otherwise 0",
            |it| f64::from(u8::from(it.is_led_by_preferred())),
        ),
        (
            "under_replicated_partition",
            "1 if the partition has replicas outside of the ISR, otherwise 0",
            |it| f64::from(u8::from(it.isr.len() < it.replicas.len())),
        ),
    ];
    for (name, help, value) in metrics {
        // A sum of ids means nothing.
        if name == "leader" && encoder.detail() == Detail::Topic {
            continue;
        }
        let values = partitions
            .iter()
            .map(|partition| (partition.labels.clone(), value(&partition.registration)));
        encoder
            .encode_partition_gauges((&format!("kafka_topic_partition_{name}"), help), values)?;
    }
    Ok(())
}

fn encode_sizes(broker: &Broker, encoder: &mut SeriesEncoder<'_>) -> fmt::Result {
    let labels = |replica: &Partition| PartitionLabels {
        topic: Arc::clone(replica.topic()),
        partition: replica.index().get(),
    };
    let mut replicas = broker.partitions.all();
    replicas.sort_by_cached_key(|replica| labels(replica));
    let sizes = replicas
        .iter()
        .map(|replica| (labels(replica), replica.log().size_bytes() as f64));
    encoder.encode_partition_gauges(
        (
            "kafka_log_log_size",
            "Size of the partition's replica on this node in bytes",
        ),
        sizes,
    )
}

#[cfg(test)]
pub(super) mod tests {
    use chronik_core::log::TopicCounter;
    use chronik_core::metadata::testing::{Cluster, ids, node};
    use chronik_core::metadata::{Command, MetadataPlane, NewTopic};
    use chronik_kafka::testing::TestBroker;
    use prometheus_client::encoding::text::encode;
    use prometheus_client::registry::Registry;

    use super::*;
    use crate::http::metrics::series_encoder::MAX_SERIES;

    /// Returns the page of a node that coordinates these groups.
    pub(in crate::http::metrics) fn page(
        broker: &TestBroker,
        groups: CoordinatedGroups,
        max_series: usize,
    ) -> String {
        let collector = TopicsCollector {
            broker: Arc::clone(&broker.broker),
            groups: Arc::new(groups),
            detail: Detail::Partition,
            max_series,
        };
        let mut registry = Registry::default();
        registry.register_collector(Box::new(collector));
        let mut page = String::new();
        encode(&mut page, &registry).expect("writing to memory cannot fail");
        page
    }

    /// The values of all series that have this label, by the rest of their name.
    fn series_with<'a>(page: &'a str, label: &str) -> Vec<(&'a str, &'a str)> {
        let samples = page.lines().filter(|line| line.contains(label));
        samples
            .map(|line| {
                let (series, value) = line.rsplit_once(' ').expect("a sample has a value");
                let (name, _) = series.split_once('{').expect("it has a label");
                (name, value)
            })
            .collect()
    }

    #[tokio::test]
    async fn a_partition_is_reported_by_its_leader_and_without_one_by_the_controller() {
        let broker = TestBroker::start();
        broker.node.command(Command::RegisterNode {
            node: node(1),
            acked_may_be_lost: false,
        });
        broker.node.command(Command::CreateTopic(NewTopic {
            name: "t".to_owned(),
            id: Cluster::topic_id(7),
            assignment: vec![ids(&[0, 1]), ids(&[1])],
            configs: vec![],
        }));
        let states = |partition| {
            let page = page(&broker, CoordinatedGroups::default(), MAX_SERIES);
            let series = series_with(&page, &format!("{{topic=\"t\",partition=\"{partition}\"}}"));
            let mut states: Vec<(String, String)> = series
                .into_iter()
                .filter_map(|(name, value)| {
                    let name = name.strip_prefix("kafka_topic_partition_")?;
                    Some((name.to_owned(), value.to_owned()))
                })
                .collect();
            states.sort();
            states
        };
        let expected = |states: &[(&str, &str)]| -> Vec<(String, String)> {
            let owned = states
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            owned.collect()
        };
        assert_eq!(
            states(0),
            expected(&[
                ("current_offset", "0.0"),
                ("in_sync_replica", "2.0"),
                ("leader", "0.0"),
                ("leader_is_preferred", "1.0"),
                ("oldest_offset", "0.0"),
                ("replicas", "2.0"),
                ("under_replicated_partition", "0.0"),
            ])
        );
        assert_eq!(states(1), [], "node 1 leads it");
        let epoch = broker
            .node
            .plane
            .image()
            .node(ids(&[1])[0])
            .map(|it| it.epoch);
        broker.node.command(Command::FenceNode {
            node: ids(&[1])[0],
            epoch: epoch.expect("it is registered"),
        });
        assert_eq!(
            states(1),
            expected(&[
                ("in_sync_replica", "0.0"),
                ("leader", "-1.0"),
                ("leader_is_preferred", "0.0"),
                ("replicas", "1.0"),
                ("under_replicated_partition", "1.0"),
            ])
        );
    }

    #[tokio::test]
    async fn series_beyond_the_limit_are_left_out_and_counted() {
        let broker = TestBroker::start();
        for topic in ["c", "a", "b"] {
            broker.node.create(topic, 1);
            let partition = broker.node.partitions.by_name(topic, 0);
            let log = partition.expect("it was created").log().clone();
            log.topic_metrics().add(TopicCounter::BytesIn, 10);
        }
        let page = |max_series| page(&broker, CoordinatedGroups::default(), max_series);
        let (whole, limited) = (page(3), page(2));
        assert!(whole.contains("\nchronik_metrics_omitted_series 0.0\n"));
        let omitted = series_with(&whole, "topic=\"c\"").len();
        assert!(omitted > 0);
        assert!(
            limited.contains(&format!("\nchronik_metrics_omitted_series {omitted}.0\n")),
            "{limited}"
        );
        assert_eq!(series_with(&limited, "topic=\"c\""), []);
        for topic in ["topic=\"a\"", "topic=\"b\""] {
            assert_eq!(series_with(&limited, topic), series_with(&whole, topic));
        }
    }
}
