//! Metrics of the controller and of the replicas on this node. The names are those of the JMX
//! exporter, so that existing dashboards work.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_core::metadata::controller::rebuild_planner::RebuildStatus;
use chronik_core::metadata::{Degradation, Image};
use chronik_core::stream::{IsrCounters, Partition, ShrinkReason, TopicSettings as _};
use chronik_kafka::Broker;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::damage::encode_damage;
use super::encode::{encode_by_reason, encode_counter, encode_gauge, encode_gauge_family};
use super::rebalance::encode_rebalance;
use super::rebuild::encode_rebuild;

/// Collects values from the metadata image and from this node's replicas.
pub(super) struct ClusterCollector(Weak<Broker>);

impl ClusterCollector {
    pub(super) fn new(broker: &Arc<Broker>) -> Self {
        Self(Arc::downgrade(broker))
    }
}

impl fmt::Debug for ClusterCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterCollector")
    }
}

impl Collector for ClusterCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        // The broker is gone only while the node stops.
        let Some(broker) = self.0.upgrade() else {
            return Ok(());
        };
        let image = broker.metadata.image();
        encode_controller(&broker, &image, &mut encoder)?;
        let not_spread = (
            "chronik_partitions_not_spread",
            "Partitions in the cluster that are in fewer racks than they could be",
        );
        encode_gauge(
            &mut encoder,
            not_spread,
            image.partitions_not_spread() as f64,
        )?;
        encode_rebalance(&image, &mut encoder)?;
        let options = broker.settings.broker(&image).rebuild_options();
        encode_rebuild(RebuildStatus::of(&image, &options).as_ref(), &mut encoder)?;
        encode_damage(&image, &mut encoder)?;
        encode_degradation(image.degradation(broker.node), &mut encoder)?;
        encode_isr_changes(broker.partitions.isr_counters(), &mut encoder)?;
        encode_replicas(&broker, &image, &mut encoder)
    }
}

/// Encodes the metrics of the whole cluster, which in Kafka the controller reports.
fn encode_controller(
    broker: &Broker,
    image: &Image,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let is_controller = broker.metadata.leader() == Some(broker.node);
    let partitions = || image.topics().flat_map(|topic| &topic.partitions);
    let offline = partitions()
        .filter(|partition| partition.leader.is_none())
        .count();
    let not_led_by_preferred = partitions()
        .filter(|partition| !partition.is_led_by_preferred())
        .count();
    let active_brokers = image.nodes().filter(|node| !node.fenced).count();
    let metrics = [
        (
            "activecontrollercount",
            "1 if this node is the active controller, otherwise 0",
            usize::from(is_controller),
        ),
        (
            "activebrokercount",
            "Registered brokers that are not fenced",
            active_brokers,
        ),
        (
            "fencedbrokercount",
            "Registered brokers that are fenced",
            image.nodes().filter(|node| node.fenced).count(),
        ),
        (
            "globaltopiccount",
            "Topics in the cluster",
            image.topic_count(),
        ),
        (
            "globalpartitioncount",
            "Partitions in the cluster",
            partitions().count(),
        ),
        (
            "offlinepartitionscount",
            "Partitions in the cluster without a leader",
            offline,
        ),
        (
            "preferredreplicaimbalancecount",
            "Partitions in the cluster that their preferred replica does not lead",
            not_led_by_preferred,
        ),
    ];
    for (name, help, value) in metrics {
        encode_gauge(
            encoder,
            (&format!("kafka_controller_kafkacontroller_{name}"), help),
            value as f64,
        )?;
    }
    // Dashboards expect this once for the whole cluster, because there it comes from kafka_exporter.
    if is_controller {
        let brokers = (
            "kafka_brokers",
            "Brokers in the cluster that are not fenced",
        );
        encode_gauge(encoder, brokers, active_brokers as f64)?;
    }
    Ok(())
}

/// Every cause has a series, so that one that ends goes to 0 instead of disappearing.
fn encode_degradation(
    own: Option<&Degradation>,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let degraded = (
        "chronik_node_degraded",
        "1 while this node is degraded for this cause, otherwise 0",
    );
    let values = Degradation::NAMES.map(|cause| {
        let is_cause = own.is_some_and(|it| it.name() == cause);
        ([("cause", cause)], f64::from(u8::from(is_cause)))
    });
    encode_gauge_family(encoder, degraded, values.into_iter())
}

fn encode_isr_changes(counters: &IsrCounters, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let shrinks = (
        "kafka_server_replicamanager_isrshrinks",
        "Followers that have left the ISR of a partition that this node leads",
    );
    let totals = ShrinkReason::ALL.map(|reason| (reason.name(), counters.shrinks(reason)));
    encode_by_reason(encoder, shrinks, totals.into_iter())?;
    let expands = (
        "kafka_server_replicamanager_isrexpands",
        "Followers that have joined the ISR of a partition that this node leads",
    );
    encode_counter(encoder, expands, counters.expands() as f64)
}

/// The time that a coordinator gets to abort a transaction, before that counts as late. As in Kafka.
const ABORT_GRACE: Duration = Duration::from_mins(5);

/// Encodes the numbers of replicas on this node, which Kafka's `ReplicaManager` reports.
fn encode_replicas(
    broker: &Broker,
    image: &Image,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let replicas = broker.partitions.all();
    let registration = |replica: &Arc<Partition>| image.partition(&replica.id());
    let led_replicas = || {
        replicas
            .iter()
            .filter(|replica| replica.led_epoch().is_some())
    };
    let under_replicated = led_replicas()
        .filter_map(registration)
        .filter(|it| it.isr.len() < it.replicas.len())
        .count();
    let is_under_min_isr = |replica: &&Arc<Partition>| {
        let min_insync = broker.settings.min_insync_replicas(image, replica.topic());
        registration(replica).is_some_and(|it| it.isr.len() < it.minimum_for_clients(min_insync))
    };
    let max_timeout_ms = broker.settings.broker(image).transaction_max_timeout_ms;
    let late_after = Duration::from_millis(max_timeout_ms as u64) + ABORT_GRACE;
    let metrics = [
        ("partitioncount", "Replicas on this node", replicas.len()),
        (
            "leadercount",
            "Partitions that this node leads",
            led_replicas().count(),
        ),
        (
            "underreplicatedpartitions",
            "Partitions that this node leads and that have replicas outside of the ISR",
            under_replicated,
        ),
        (
            "underminisrpartitioncount",
            "Partitions that this node leads and that reject acks=all because of min.insync.replicas",
            led_replicas().filter(is_under_min_isr).count(),
        ),
        (
            "partitionswithlatetransactionscount",
            "Partitions that this node leads and that have an open transaction that should have timed out",
            led_replicas()
                .filter(|it| it.log().has_late_transaction(late_after))
                .count(),
        ),
    ];
    for (name, help, value) in metrics {
        encode_gauge(
            encoder,
            (&format!("kafka_server_replicamanager_{name}"), help),
            value as f64,
        )?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::testing::{ids, node};
    use chronik_core::metadata::{Command, ConfigResource, MetadataPlane, NewTopic, Outcome};
    use chronik_kafka::testing::TestBroker;
    use futures::FutureExt;
    use prometheus_client::encoding::text::encode;
    use prometheus_client::registry::Registry;

    use super::*;

    fn metrics_page(broker: &TestBroker) -> String {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(ClusterCollector::new(&broker.broker)));
        let mut text = String::new();
        encode(&mut text, &registry).expect("writing to memory cannot fail");
        text
    }

    /// Returns the reported number of partitions under their minimum ISR.
    fn under_min_isr_count(broker: &TestBroker) -> String {
        let text = metrics_page(broker);
        let line = text.lines().find_map(|line| {
            line.strip_prefix("kafka_server_replicamanager_underminisrpartitioncount ")
        });
        line.expect("the metric is reported").to_owned()
    }

    #[tokio::test]
    async fn partitions_under_min_isr_are_those_that_reject_acks_all() {
        let broker = TestBroker::start();
        let changes = vec![("min.insync.replicas".to_owned(), Some("2".to_owned()))];
        broker.node.command(Command::SetConfigs {
            resource: ConfigResource::BrokerDefault,
            changes,
        });
        broker.node.create("single", 1);
        assert_eq!(
            under_min_isr_count(&broker),
            "0.0",
            "a partition with one replica needs only that one"
        );
        let register = Command::RegisterNode {
            node: node(1),
            acked_may_be_lost: false,
        };
        let Some(Ok(Outcome::Registered(epoch))) =
            broker.node.plane.propose(register).now_or_never()
        else {
            panic!("the test's metadata plane registers a new node at once")
        };
        let id = chronik_base::ids::TopicId::from_bytes([9; 16]).expect("not zero");
        let topic = NewTopic {
            name: "double".to_owned(),
            id,
            assignment: vec![ids(&[0, 1])],
            configs: vec![],
        };
        broker.node.command(Command::CreateTopic(topic));
        assert_eq!(under_min_isr_count(&broker), "0.0");
        broker.node.command(Command::FenceNode {
            node: ids(&[1])[0],
            epoch,
        });
        assert_eq!(under_min_isr_count(&broker), "1.0");
    }

    #[tokio::test]
    async fn a_node_reports_the_cause_of_its_degradation() {
        let broker = TestBroker::start();
        let causes_with = |value: &str| {
            let page = metrics_page(&broker);
            let mut causes = Degradation::NAMES.to_vec();
            causes.retain(|cause| {
                page.contains(&format!(
                    "chronik_node_degraded{{cause=\"{cause}\"}} {value}"
                ))
            });
            causes
        };
        assert_eq!(causes_with("0"), Degradation::NAMES);
        broker.node.command(Command::DegradeNode {
            node: broker.broker.node,
            cause: Degradation::Maintenance,
        });
        assert_eq!(causes_with("1"), ["maintenance"]);
    }
}
