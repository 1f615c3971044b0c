//! The settings of the transaction coordinator. They cannot change while the broker runs.

use std::time::Duration;

use chronik_config::Settings;
pub use chronik_core::metadata::topic_names::TRANSACTION_STATE_TOPIC;

use crate::internal_topic::{InternalTopic, segment_bytes};

/// How long a request waits until its record or its markers are committed.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy)]
pub(super) struct TransactionOptions {
    /// `transaction.max.timeout.ms`.
    pub max_timeout_ms: i32,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`.
    pub timeout_check_interval: Duration,
    /// `transactional.id.expiration.ms`.
    pub id_expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expiration_check_interval: Duration,
    /// `add.partitions.to.txn.retry.backoff.max.ms`: how long the request of a partition's leader
    /// waits for the markers of the previous transaction.
    pub leader_max_wait: Duration,
}

impl TransactionOptions {
    pub(super) fn of(settings: &Settings) -> Self {
        let broker = settings.static_broker_config();
        let millis = |ms: i32| Duration::from_millis(ms as u64);
        Self {
            max_timeout_ms: broker.transaction_max_timeout_ms,
            timeout_check_interval: millis(broker.transaction_timeout_check_interval_ms),
            id_expiration_ms: broker.transactional_id_expiration_ms.into(),
            expiration_check_interval: millis(broker.transaction_expiration_check_interval_ms),
            leader_max_wait: millis(broker.add_partitions_to_txn_retry_backoff_max_ms),
        }
    }
}

pub(super) fn state_topic(settings: &Settings) -> InternalTopic {
    let broker = settings.static_broker_config();
    InternalTopic::new(
        settings,
        TRANSACTION_STATE_TOPIC,
        broker.transaction_state_log_num_partitions,
        (
            "transaction.state.log.replication.factor",
            broker.transaction_state_log_replication_factor,
        ),
        vec![
            ("cleanup.policy", "compact".to_owned()),
            ("compression.type", "uncompressed".to_owned()),
            // With a lower limit from the brokers, an open transaction might not be able to end.
            ("max.message.bytes", "1048588".to_owned()),
            (
                "min.insync.replicas",
                broker.transaction_state_log_min_isr.to_string(),
            ),
            segment_bytes(
                "transaction.state.log.segment.bytes",
                broker.transaction_state_log_segment_bytes,
            ),
            ("unclean.leader.election.enable", "false".to_owned()),
        ],
    )
}
