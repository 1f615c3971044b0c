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
mod limits;
mod mirrors;
mod object_storage;
mod page;
mod pools;
mod process;
mod rebalance;
mod rebuild;
mod series_encoder;
mod share_groups;
mod storage;
mod topics;
mod traffic;
mod transactions;

use std::sync::{Arc, Weak};
use std::{fmt, io};

use chronik_kafka::Broker;
use chronik_kafka::metrics::ListenerMetrics;
pub use format::{ExpositionFormat, accepts_gzip};
use groups::{CoordinatedGroups, GroupsCollector};
use page::{MAX_UNREAD_BYTES, PageWriter};
pub use page::{Page, PageError};
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;
pub use series_encoder::Detail;
use series_encoder::MAX_SERIES;
use tokio::sync::{Mutex, Semaphore, oneshot};
use transactions::TransactionsCollector;

use crate::latest_offsets::LatestOffsets;
use crate::node::Planes;

/// All metrics of a running node.
pub struct NodeMetrics {
    registry: Arc<Registry>,
    broker: Weak<Broker>,
    latest_offsets: LatestOffsets,
    transactions: TransactionsCollector,
    /// Held while a page is made, so that many requests need no more memory and threads than one.
    turn: Arc<Mutex<()>>,
    unread_bytes: Arc<Semaphore>,
}

impl NodeMetrics {
    pub fn new(broker: &Arc<Broker>, planes: &Planes, listener: &Arc<ListenerMetrics>) -> Self {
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
        registry.register_collector(Box::new(traffic::TrafficCollector {
            listener: Arc::clone(listener),
            logs: Arc::clone(&broker.logs),
            links: planes.link_metrics.clone(),
        }));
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
        registry.register_collector(Box::new(pools::PoolsCollector::new(broker, listener)));
        registry.register_collector(Box::new(limits::LimitsCollector::new(broker)));
        registry.register_collector(Box::new(process::ProcessCollector));
        Self {
            registry: Arc::new(registry),
            broker: Arc::downgrade(broker),
            latest_offsets: LatestOffsets::default(),
            transactions,
            turn: Arc::default(),
            unread_bytes: Arc::new(Semaphore::new(MAX_UNREAD_BYTES)),
        }
    }

    /// Returns the current values of all metrics.
    pub async fn page(&self, format: ExpositionFormat, detail: Detail) -> Result<Page, PageError> {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        let registries = [
            Arc::clone(&self.registry),
            Arc::new(self.collect(detail).await),
        ];
        let unread_bytes = Arc::clone(&self.unread_bytes);
        let (answer, answered) = oneshot::channel();
        // A large page takes too long for the runtime's threads. Those for blocking work may all wait
        // for a stalled disk, which this page is to report.
        let thread = std::thread::Builder::new().name("metrics".to_owned());
        let runtime = tokio::runtime::Handle::current();
        thread.spawn(move || {
            let _entered = runtime.enter();
            let mut writer = PageWriter::new(format);
            let encoded = encode_all(&mut writer, &registries).map_err(io::Error::other);
            drop((registries, turn));
            let page = encoded
                .map_err(PageError::from)
                .and_then(|()| writer.finish(&unread_bytes));
            // The client may be gone.
            drop(answer.send(page));
        })?;
        answered.await.map_err(io::Error::other)?
    }

    /// The collectors of one request. They are not async, so the coordinators are asked before they run.
    async fn collect(&self, detail: Detail) -> Registry {
        let mut registry = Registry::default();
        // The broker is gone only while the node stops.
        let Some(broker) = self.broker.upgrade() else {
            return registry;
        };
        self.transactions
            .update(broker.transactions.metrics().await);
        let groups = CoordinatedGroups::describe(&broker, &self.latest_offsets, detail).await;
        let groups = Arc::new(groups);
        registry.register_collector(Box::new(GroupsCollector(Arc::clone(&groups))));
        registry.register_collector(Box::new(topics::TopicsCollector {
            broker,
            groups,
            detail,
            max_series: MAX_SERIES,
        }));
        registry
    }
}

fn encode_all(writer: &mut PageWriter, registries: &[Arc<Registry>]) -> fmt::Result {
    for registry in registries {
        text::encode_registry(writer, registry)?;
    }
    text::encode_eof(writer)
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
