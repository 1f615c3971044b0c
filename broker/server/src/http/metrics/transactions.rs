//! Metrics of the transactions that this node coordinates.

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use chronik_coordinator::transaction::TransactionMetrics;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::encode_gauge;

/// The transactions as they were at the current request.
#[derive(Debug, Clone, Default)]
pub(super) struct TransactionsCollector(Arc<ArcSwap<TransactionMetrics>>);

impl TransactionsCollector {
    pub(super) fn update(&self, metrics: TransactionMetrics) {
        self.0.store(Arc::new(metrics));
    }
}

impl Collector for TransactionsCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let metrics = self.0.load();
        for (name, help, value) in [
            (
                "chronik_transactional_ids",
                "Transactional ids that this node coordinates",
                metrics.transactional_ids as f64,
            ),
            (
                "chronik_transactions_open",
                "Transactions of this coordinator that are ongoing or wait for markers",
                metrics.open as f64,
            ),
            (
                "chronik_transaction_oldest_open_seconds",
                "Age of the oldest open transaction of this coordinator",
                metrics.oldest_open_age.as_secs_f64(),
            ),
            (
                "chronik_transaction_markers_pending",
                "Markers of this coordinator that are not committed yet",
                metrics.pending_markers as f64,
            ),
        ] {
            encode_gauge(&mut encoder, (name, help), value)?;
        }
        Ok(())
    }
}
