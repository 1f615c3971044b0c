//! The metrics of a node, collected for each request to `/metrics`. `docs/reference/metrics.md`
//! describes all of them, and a process test compares that page with a running node.

mod clock;
mod cluster;
mod damage;
mod data_dirs;
mod deletions;
mod encode;
mod format;
mod groups;
mod mirrors;
mod object_storage;
mod pools;
mod process;
mod rebalance;
mod series_encoder;
mod share_groups;
mod storage;
mod topics;
mod traffic;
mod transactions;

use std::sync::{Arc, Weak};

use chronik_kafka::Broker;
use chronik_kafka::metrics::ListenerMetrics;
pub use format::ExpositionFormat;
use groups::{CoordinatedGroups, GroupsCollector, LatestGroups};
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;
use series_encoder::MAX_SERIES;
use transactions::TransactionsCollector;

use crate::latest_offsets::LatestOffsets;
use crate::node::Planes;

/// All metrics of a running node.
pub struct NodeMetrics {
    registry: Registry,
    broker: Weak<Broker>,
    latest_offsets: LatestOffsets,
    latest_groups: LatestGroups,
    transactions: TransactionsCollector,
}

impl NodeMetrics {
    pub fn new(broker: &Arc<Broker>, planes: &Planes, listener: &Arc<ListenerMetrics>) -> Self {
        let latest_groups = LatestGroups::default();
        let mut registry = Registry::default();
        listener.register(registry.sub_registry_with_prefix("chronik"));
        broker
            .audit
            .register(registry.sub_registry_with_prefix("chronik"));
        let throttling = &broker.throttler.metrics;
        throttling.register(registry.sub_registry_with_prefix("chronik"));
        planes
            .link_metrics
            .register(registry.sub_registry_with_prefix("chronik"));
        registry.register_collector(Box::new(cluster::ClusterCollector::new(broker)));
        registry.register_collector(Box::new(topics::TopicsCollector::new(
            broker,
            &latest_groups,
            MAX_SERIES,
        )));
        registry.register_collector(Box::new(traffic::TrafficCollector {
            listener: Arc::clone(listener),
            logs: Arc::clone(&broker.logs),
            links: planes.link_metrics.clone(),
        }));
        registry.register_collector(Box::new(GroupsCollector::new(&latest_groups)));
        registry.register_collector(Box::new(storage::LogsCollector::new(&broker.logs)));
        registry.register_collector(Box::new(deletions::DeletionsCollector));
        registry.register_collector(Box::new(storage::WalCollector::new(&broker.logs)));
        registry.register_collector(Box::new(data_dirs::DataDirsCollector(broker.logs.clone())));
        registry.register_collector(Box::new(storage::DiskCollector::new(
            planes.disk_watchdogs(),
        )));
        registry.register_collector(Box::new(storage::RaftCollector::new(&planes.raft)));
        registry.register_collector(Box::new(clock::ClockCollector(planes.clock.clone())));
        if let Some(storage) = planes.object_storage.clone() {
            registry.register_collector(Box::new(object_storage::ObjectStorageCollector(storage)));
        }
        registry.register_collector(Box::new(mirrors::MirrorsCollector {
            mirroring: planes.mirroring.clone(),
            metadata: broker.metadata.clone(),
        }));
        let transactions = TransactionsCollector::default();
        registry.register_collector(Box::new(transactions.clone()));
        registry.register_collector(Box::new(pools::PoolsCollector::new(broker)));
        registry.register_collector(Box::new(process::ProcessCollector));
        Self {
            registry,
            broker: Arc::downgrade(broker),
            latest_offsets: LatestOffsets::default(),
            latest_groups,
            transactions,
        }
    }

    /// Returns the current values of all metrics.
    pub async fn encode(&self, format: ExpositionFormat) -> Result<String, std::fmt::Error> {
        // Collectors are not async, so the coordinators are asked before they run. The broker
        // is gone only while the node stops.
        let groups = match self.broker.upgrade() {
            Some(broker) => {
                self.transactions
                    .update(broker.transactions.metrics().await);
                CoordinatedGroups::describe(&broker, &self.latest_offsets).await
            }
            None => CoordinatedGroups::default(),
        };
        self.latest_groups.store(Arc::new(groups));
        let mut open_metrics = String::new();
        text::encode(&mut open_metrics, &self.registry)?;
        Ok(match format {
            ExpositionFormat::OpenMetrics => open_metrics,
            ExpositionFormat::PrometheusText => format::to_prometheus_text(&open_metrics),
        })
    }
}

#[cfg(test)]
mod tests {
    /// Returns the names in the first column of the page's tables.
    fn documented_names(page: &str) -> Vec<&str> {
        page.lines()
            .filter_map(|line| line.strip_prefix("| `")?.split('`').next())
            .collect()
    }

    #[test]
    fn docs_reference_metrics_md_lists_each_metric_once() {
        let page = chronik_base::testing::manual_page("reference/metrics.md");
        let mut names = documented_names(&page);
        assert!(names.len() > 30, "{names:?}");
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
    }
}
