//! The sizes of the node's pools of threads and memory, their use, and the resources that they follow.

use std::fmt;
use std::sync::{Arc, Weak};

use chronik_kafka::Broker;
use chronik_kafka::metrics::ListenerMetrics;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::{encode_counter_family, encode_gauge, encode_gauge_family};

pub(super) struct PoolsCollector {
    broker: Weak<Broker>,
    listener: Arc<ListenerMetrics>,
}

impl fmt::Debug for PoolsCollector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("PoolsCollector")
            .finish_non_exhaustive()
    }
}

impl PoolsCollector {
    pub(super) fn new(broker: &Arc<Broker>, listener: &Arc<ListenerMetrics>) -> Self {
        Self {
            broker: Arc::downgrade(broker),
            listener: Arc::clone(listener),
        }
    }
}

impl Collector for PoolsCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        // The broker is gone only while the node stops.
        let Some(broker) = self.broker.upgrade() else {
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
        encode_gauge_family(encoder, bytes, pools.map(sample))?;

        let [request, large_request] = self.listener.request_memory();
        let usage = [
            ("request", request),
            ("large_request", large_request),
            ("response", broker.response_memory.usage()),
        ];
        let usage = usage.map(|(name, usage)| ([("pool", name)], usage));
        let used = (
            "chronik_pool_used_bytes",
            "Reserved part of a pool of memory",
        );
        let values = usage.iter().map(|(pool, it)| (*pool, it.used_bytes as f64));
        encode_gauge_family(encoder, used, values)?;
        let waiting = (
            "chronik_pool_waiting",
            "Requests or responses that wait for a pool of memory",
        );
        let values = usage.iter().map(|(pool, it)| (*pool, it.waiting as f64));
        encode_gauge_family(encoder, waiting, values)?;
        let waits = (
            "chronik_pool_waits",
            "Requests or responses that had to wait for a pool of memory",
        );
        let values = usage.iter().map(|(pool, it)| (*pool, it.waits as f64));
        encode_counter_family(encoder, waits, values)?;
        let time = ("chronik_pool_wait_seconds", "Time that they have waited");
        let values = usage
            .iter()
            .map(|(pool, it)| (*pool, it.wait_time.as_secs_f64()));
        encode_counter_family(encoder, time, values)
    }
}
