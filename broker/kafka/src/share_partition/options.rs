//! The settings of a share group that the leaders of partitions apply.

use std::time::Duration;

use chronik_config::{OffsetReset, Settings};
use chronik_core::metadata::{Feature, Image};

use super::DeliveryLimits;

/// The `share.version` from which groups have dead-letter queues.
const DEAD_LETTERS_LEVEL: i16 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareOptions {
    pub limits: DeliveryLimits,
    pub offset_reset: OffsetReset,
    pub read_committed: bool,
}

impl ShareOptions {
    pub fn of(settings: &Settings, image: &Image, group: &str) -> Self {
        let config = settings.group(image, group);
        Self {
            limits: DeliveryLimits {
                lock_duration: Duration::from_millis(config.share_record_lock_duration_ms as u64),
                delivery_count: config.share_delivery_count_limit as i16,
                in_flight_records: config.share_partition_max_record_locks.into(),
                may_renew: config.share_renew_acknowledge_enable,
                has_dead_letter_queue: !config.errors_deadletterqueue_topic_name.is_empty()
                    && image.feature_level(Feature::Share) >= DEAD_LETTERS_LEVEL,
            },
            // Earlier versions stored durations without checking them.
            offset_reset: OffsetReset::parse(&config.share_auto_offset_reset)
                .unwrap_or(OffsetReset::Latest),
            read_committed: config.share_isolation_level == "read_committed",
        }
    }
}
