//! The sizes of the node's pools of threads and memory, and the resources that they follow.

use std::fmt;
use std::sync::{Arc, Weak};

use chronik_kafka::Broker;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::{encode_gauge, encode_gauge_family};

#[derive(Debug)]
pub(super) struct PoolsCollector(Weak<Broker>);

impl PoolsCollector {
    pub(super) fn new(broker: &Arc<Broker>) -> Self {
        Self(Arc::downgrade(broker))
    }
}

impl Collector for PoolsCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        // The broker is gone only while the node stops.
        let Some(broker) = self.0.upgrade() else {
            return Ok(());
        };
        let sizes = broker.settings.pool_sizes(&broker.metadata.image());
        let encoder = &mut encoder;
        let cores = ("chronik_usable_cores", "Cores that the pools are sized for");
        encode_gauge(encoder, cores, sizes.resources.cores as f64)?;
        let memory = (
            "chronik_usable_memory_bytes",
            "Memory that the pools are sized for",
        );
        encode_gauge(encoder, memory, sizes.resources.memory_bytes as f64)?;
        let sample = |(name, size): (&'static str, usize)| ([("pool", name)], size as f64);
        let threads = (
            "chronik_pool_max_threads",
            "Maximum number of threads that work for a pool",
        );
        encode_gauge_family(encoder, threads, sizes.threads().into_iter().map(sample))?;
        let bytes = ("chronik_pool_max_bytes", "Size of a pool of memory");
        let remote = (sizes.remote_bytes > 0).then_some(("remote", sizes.remote_bytes));
        let pools = sizes.bytes().into_iter().chain(remote);
        encode_gauge_family(encoder, bytes, pools.map(sample))
    }
}
