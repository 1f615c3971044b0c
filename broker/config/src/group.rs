//! Settings of groups, and of client-metrics subscriptions (KIP-714). The latter are stored and
//! shown, but have no effect.

use std::sync::LazyLock;

use super::definition::Validator::{Any, AtLeast, Between, OneOf, ShareOffsetReset};
use super::definition::{ConfigDefinition, settings, settings_without_effect, sorted};

settings! {
    /// The effective settings of a consumer, share or streams group.
    GroupConfig, WITH_EFFECT {
        consumer_assignment_interval_ms: i32 = Int "consumer.assignment.interval.ms", Some("1000"), AtLeast(0), ClusterWide,
            "Minimum time between two assignments of a consumer group.";
        consumer_heartbeat_interval_ms: i32 = Int "consumer.heartbeat.interval.ms", Some("5000"), AtLeast(1), ClusterWide,
            "Time between two heartbeats of a member of a consumer group.";
        consumer_session_timeout_ms: i32 = Int "consumer.session.timeout.ms", Some("45000"), AtLeast(1), ClusterWide,
            "A member of a consumer group is removed after this time without a heartbeat.";
        errors_deadletterqueue_copy_record_enable: bool = Boolean "errors.deadletterqueue.copy.record.enable", Some("false"), Any, ClusterWide,
            "Whether a dead letter has the key and the value of its record. Otherwise it has only headers that name the record.";
        errors_deadletterqueue_topic_name: String = String "errors.deadletterqueue.topic.name", Some(""), Any, ClusterWide,
            "The [dead-letter topic](../use/share-groups.md#dead-letter-queues) of a share group. Empty means none.";
        share_assignment_interval_ms: i32 = Int "share.assignment.interval.ms", Some("1000"), AtLeast(0), ClusterWide,
            "Minimum time between two assignments of a share group.";
        share_auto_offset_reset: String = String "share.auto.offset.reset", Some("latest"), ShareOffsetReset, ClusterWide,
            "Where a share group starts in a partition that it has not read yet.";
        share_delivery_count_limit: i32 = Int "share.delivery.count.limit", Some("5"), AtLeast(2), ClusterWide,
            "How often a record is delivered before it is archived.";
        share_heartbeat_interval_ms: i32 = Int "share.heartbeat.interval.ms", Some("5000"), AtLeast(1), ClusterWide,
            "Time between two heartbeats of a member of a share group.";
        share_isolation_level: String = String "share.isolation.level", Some("read_uncommitted"), OneOf(&["read_committed", "read_uncommitted"]), ClusterWide,
            "Whether a share group gets records of open and aborted transactions.";
        share_partition_max_record_locks: i32 = Int "share.partition.max.record.locks", Some("2000"), AtLeast(100), ClusterWide,
            "Maximum number of records in flight in one partition.";
        share_record_lock_duration_ms: i32 = Int "share.record.lock.duration.ms", Some("30000"), AtLeast(1000), ClusterWide,
            "How long a member holds a record that it has acquired.";
        share_renew_acknowledge_enable: bool = Boolean "share.renew.acknowledge.enable", Some("true"), Any, ClusterWide,
            "Whether members can renew the locks of their records.";
        share_session_timeout_ms: i32 = Int "share.session.timeout.ms", Some("45000"), AtLeast(1), ClusterWide,
            "A member of a share group is removed after this time without a heartbeat.";
        streams_assignment_interval_ms: i32 = Int "streams.assignment.interval.ms", Some("1000"), AtLeast(0), ClusterWide,
            "Minimum time between two assignments of a streams group.";
        streams_assignor_name: Option<String> = String "streams.assignor.name", None, OneOf(&["sticky"]), ClusterWide,
            "The task assignor of a streams group.";
        streams_heartbeat_interval_ms: i32 = Int "streams.heartbeat.interval.ms", Some("5000"), AtLeast(1), ClusterWide,
            "Time between two heartbeats of a member of a streams group.";
        streams_initial_rebalance_delay_ms: i32 = Int "streams.initial.rebalance.delay.ms", Some("3000"), AtLeast(0), ClusterWide,
            "How long a streams group that was empty waits for more members.";
        streams_num_standby_replicas: i32 = Int "streams.num.standby.replicas", Some("0"), AtLeast(0), ClusterWide,
            "Number of standby tasks for each stateful task.";
        streams_rack_aware_assignment_tags: Vec<String> = List "streams.rack.aware.assignment.tags", Some(""), Any, ClusterWide,
            "Client tags that members of a streams group are warned about if they lack them. The assignor does not use them.";
        streams_session_timeout_ms: i32 = Int "streams.session.timeout.ms", Some("45000"), AtLeast(1), ClusterWide,
            "A member of a streams group is removed after this time without a heartbeat.";
    }
}

static ALL: LazyLock<Vec<ConfigDefinition>> = LazyLock::new(|| sorted(&[WITH_EFFECT]));

/// All group settings, sorted by name.
pub fn group_definitions() -> &'static [ConfigDefinition] {
    &ALL
}

pub fn group_definition(name: &str) -> Option<&'static ConfigDefinition> {
    ALL.iter().find(|definition| definition.name == name)
}

/// All settings of a client-metrics subscription, sorted by name.
pub const CLIENT_METRICS_DEFINITIONS: &[ConfigDefinition] = settings_without_effect! {
    Int "interval.ms", Some("300000"), Between(100, 3_600_000), ClusterWide;
    List "match", Some(""), Any, ClusterWide;
    List "metrics", Some(""), Any, ClusterWide;
};

/// Returns the broker setting that applies to a group without a value of its own.
pub fn group_synonym(name: &str) -> Option<&'static str> {
    Some(match name {
        "consumer.assignment.interval.ms" => "group.consumer.assignment.interval.ms",
        "consumer.heartbeat.interval.ms" => "group.consumer.heartbeat.interval.ms",
        "consumer.session.timeout.ms" => "group.consumer.session.timeout.ms",
        "errors.deadletterqueue.copy.record.enable" => "errors.deadletterqueue.copy.record.enable",
        "errors.deadletterqueue.topic.name" => "errors.deadletterqueue.topic.name",
        "share.assignment.interval.ms" => "group.share.assignment.interval.ms",
        "share.auto.offset.reset" => "share.auto.offset.reset",
        "share.delivery.count.limit" => "group.share.delivery.count.limit",
        "share.heartbeat.interval.ms" => "group.share.heartbeat.interval.ms",
        "share.isolation.level" => "share.isolation.level",
        "share.partition.max.record.locks" => "group.share.partition.max.record.locks",
        "share.record.lock.duration.ms" => "group.share.record.lock.duration.ms",
        "share.renew.acknowledge.enable" => "share.renew.acknowledge.enable",
        "share.session.timeout.ms" => "group.share.session.timeout.ms",
        "streams.assignment.interval.ms" => "group.streams.assignment.interval.ms",
        "streams.assignor.name" => "group.streams.assignors",
        "streams.heartbeat.interval.ms" => "group.streams.heartbeat.interval.ms",
        "streams.initial.rebalance.delay.ms" => "group.streams.initial.rebalance.delay.ms",
        "streams.num.standby.replicas" => "group.streams.num.standby.replicas",
        "streams.rack.aware.assignment.tags" => "group.streams.rack.aware.assignment.tags",
        "streams.session.timeout.ms" => "group.streams.session.timeout.ms",
        _ => return None,
    })
}
