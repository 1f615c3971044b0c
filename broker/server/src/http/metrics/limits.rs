//! The limits for what clients make the node hold, and their use.

use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use chronik_kafka::Broker;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

use super::encode::{encode_counter, encode_gauge_family};

#[derive(Debug)]
pub(super) struct LimitsCollector(Weak<Broker>);

impl LimitsCollector {
    pub(super) fn new(broker: &Arc<Broker>) -> Self {
        Self(Arc::downgrade(broker))
    }
}

impl Collector for LimitsCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        // The broker is gone only while the node stops.
        let Some(broker) = self.0.upgrade() else {
            return Ok(());
        };
        let limits = [
            broker.logs.producer_limit(),
            &broker.groups.limit,
            &broker.transactions.limit,
        ];
        let sizes = broker.settings.pool_sizes(&broker.metadata.image());
        let replicas = broker.partitions.all().len() as u64;
        let all = (limits.iter())
            .map(|it| (it.kind().name(), it.used(), it.max()))
            .chain([("replicas", replicas, sizes.limits.replicas.into())]);
        let encoder = &mut encoder;
        let used = all
            .clone()
            .map(|(name, used, _)| ([("limit", name)], used as f64));
        encode_gauge_family(
            encoder,
            ("chronik_limit_used", "What the node holds of a limit"),
            used,
        )?;
        let max = all.map(|(name, _, max)| ([("limit", name)], max as f64));
        encode_gauge_family(encoder, ("chronik_limit_max", "The size of a limit"), max)?;
        let evicted = broker
            .logs
            .counters()
            .producers_evicted
            .load(Ordering::Relaxed);
        let evictions = (
            "chronik_producer_states_evicted",
            "Producers of which a partition has kept only the last batches, to save memory",
        );
        encode_counter(encoder, evictions, evicted as f64)?;
        let (name, help) = (
            "chronik_limit_refusals",
            "Requests and batches that a limit has refused",
        );
        let mut refusals = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for limit in limits {
            let labels = [("limit", limit.kind().name())];
            let mut sample = refusals.encode_family(&labels)?;
            sample.encode_counter::<NoLabelSet, _, u64>(&limit.refusals(), None)?;
        }
        Ok(())
    }
}
