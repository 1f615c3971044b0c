//! The settings of the group coordinator, with the names and defaults of Kafka.

use std::time::Duration;

use chronik_config::Settings;
pub use chronik_core::metadata::topic_names::OFFSETS_TOPIC;

use crate::internal_topic::{InternalTopic, segment_bytes};

/// Kafka has the same constant.
const NEW_MEMBER_JOIN_TIMEOUT: Duration = Duration::from_mins(5);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupOptions {
    /// `group.initial.rebalance.delay.ms`: how long a group that was empty waits for more members.
    pub initial_rebalance_delay: Duration,
    /// `group.min.session.timeout.ms`.
    pub min_session_timeout: Duration,
    /// `group.max.session.timeout.ms`.
    pub max_session_timeout: Duration,
    /// `group.max.size`: the maximum number of members.
    pub max_size: usize,
    /// How long a new member can wait for the response to its first JoinGroup.
    pub new_member_join_timeout: Duration,
    /// `offset.metadata.max.bytes`: the maximum length of the metadata of one offset, in UTF-16
    /// code units as in Kafka.
    pub offset_metadata_max: usize,
    /// `offsets.commit.timeout.ms`: how long a request waits until its write is replicated.
    pub commit_timeout: Duration,
    /// `offsets.retention.minutes`.
    pub offsets_retention: Duration,
    /// `offsets.retention.check.interval.ms`.
    pub offsets_retention_check_interval: Duration,
}

impl GroupOptions {
    /// Reads the options from the settings. They cannot change while the broker runs.
    pub fn of(settings: &Settings) -> Self {
        let broker = settings.static_broker_config();
        let millis = |ms: i64| Duration::from_millis(u64::try_from(ms).unwrap_or(0));
        Self {
            initial_rebalance_delay: millis(broker.group_initial_rebalance_delay_ms.into()),
            min_session_timeout: millis(broker.group_min_session_timeout_ms.into()),
            max_session_timeout: millis(broker.group_max_session_timeout_ms.into()),
            max_size: broker.group_max_size as usize,
            offset_metadata_max: usize::try_from(broker.offset_metadata_max_bytes).unwrap_or(0),
            commit_timeout: millis(broker.offsets_commit_timeout_ms.into()),
            offsets_retention: millis(i64::from(broker.offsets_retention_minutes) * 60_000),
            offsets_retention_check_interval: millis(broker.offsets_retention_check_interval_ms),
            new_member_join_timeout: NEW_MEMBER_JOIN_TIMEOUT,
        }
    }
}

pub(super) fn offsets_topic(settings: &Settings) -> InternalTopic {
    let broker = settings.static_broker_config();
    InternalTopic::new(
        settings,
        OFFSETS_TOPIC,
        broker.offsets_topic_num_partitions,
        (
            "offsets.topic.replication.factor",
            broker.offsets_topic_replication_factor,
        ),
        vec![
            ("cleanup.policy", "compact".to_owned()),
            ("compression.type", "producer".to_owned()),
            segment_bytes(
                "offsets.topic.segment.bytes",
                broker.offsets_topic_segment_bytes,
            ),
        ],
    )
}

/// Kafka's defaults. `chronik_config` has the defaults of a broker.
#[cfg(test)]
impl Default for GroupOptions {
    fn default() -> Self {
        Self {
            initial_rebalance_delay: Duration::from_secs(3),
            min_session_timeout: Duration::from_secs(6),
            max_session_timeout: Duration::from_mins(30),
            max_size: i32::MAX as usize,
            new_member_join_timeout: NEW_MEMBER_JOIN_TIMEOUT,
            offset_metadata_max: 4096,
            commit_timeout: Duration::from_secs(5),
            offsets_retention: Duration::from_hours(7 * 24),
            offsets_retention_check_interval: Duration::from_mins(10),
        }
    }
}
