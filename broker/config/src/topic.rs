//! The definitions of topic settings. Names, types and defaults are Kafka's, except for the names that
//! begin with `chronik.` or `confluent.`.

use std::sync::LazyLock;

use super::definition::Validator::{Any, AtLeast, Between, GzipLevel, OneOf, ThrottledReplicas};
use super::definition::{ConfigDefinition, settings, settings_without_effect, sorted};
use super::schema_validation::{STRATEGIES, TOPIC_NAME_STRATEGY};

/// The lower bound of `segment.bytes`.
const MIN_SEGMENT_BYTES: i32 = 1 << 20;

settings! {
    /// The effective settings of a topic.
    TopicConfig, WITH_EFFECT {
        chronik_deletion_protection: bool = Boolean "chronik.deletion.protection", Some("false"), Any, ClusterWide,
            "Whether the topic is [protected against deletion](../operate/topic-rules.md#protection-against-deletion). Kafka has no such setting.";
        cleanup_policy: Vec<String> = List "cleanup.policy", Some("delete"), OneOf(&["compact", "delete"]), ClusterWide,
            "What happens to old segments: `delete`, `compact` or both.";
        compression_gzip_level: i32 = Int "compression.gzip.level", Some("-1"), GzipLevel, ClusterWide,
            "Compression level for gzip: 1 to 9, or -1 for the default level.";
        compression_lz4_level: i32 = Int "compression.lz4.level", Some("9"), Between(1, 17), ClusterWide,
            "Compression level for lz4: 1 to 17. As in Kafka, 9 selects the fast compressor; every other level compresses more and is slower.";
        compression_type: String = String "compression.type", Some("producer"), OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), ClusterWide,
            "Compression of stored batches. `producer` keeps the compression that the producer chose.";
        compression_zstd_level: i32 = Int "compression.zstd.level", Some("3"), Between(-131_072, 22), ClusterWide,
            "Compression level for zstd: -131072 to 22.";
        confluent_key_schema_validation: bool = Boolean "confluent.key.schema.validation", Some("false"), Any, ClusterWide,
            "Whether records are [refused](../use/schema-validation.md) unless their key is null or names a schema of the topic. Kafka has no such setting.";
        confluent_key_subject_name_strategy: String = String "confluent.key.subject.name.strategy", Some(TOPIC_NAME_STRATEGY), OneOf(STRATEGIES), ClusterWide,
            "The [subject](../use/schema-validation.md#subjects) under which the schema of a key must be registered. Kafka has no such setting.";
        confluent_value_schema_validation: bool = Boolean "confluent.value.schema.validation", Some("false"), Any, ClusterWide,
            "Whether records are [refused](../use/schema-validation.md) unless their value is null or names a schema of the topic. Kafka has no such setting.";
        confluent_value_subject_name_strategy: String = String "confluent.value.subject.name.strategy", Some(TOPIC_NAME_STRATEGY), OneOf(STRATEGIES), ClusterWide,
            "The [subject](../use/schema-validation.md#subjects) under which the schema of a value must be registered. Kafka has no such setting.";
        delete_retention_ms: i64 = Long "delete.retention.ms", Some("86400000"), AtLeast(0), ClusterWide,
            "Time for which tombstones are kept in a compacted topic, in ms.";
        errors_deadletterqueue_group_enable: bool = Boolean "errors.deadletterqueue.group.enable", Some("false"), Any, ClusterWide,
            "Whether share groups may use the topic as their [dead-letter topic](../use/share-groups.md#dead-letter-queues).";
        file_delete_delay_ms: i64 = Long "file.delete.delay.ms", Some("60000"), AtLeast(0), ClusterWide,
            "Time between the deletion of a segment and the removal of its file, in ms.";
        follower_replication_throttled_replicas: Vec<String> = List "follower.replication.throttled.replicas", Some(""), ThrottledReplicas, ClusterWide,
            "Replicas that are throttled as followers while they are not in sync: `*`, or a list of `partition:broker`. `kafka-reassign-partitions --throttle` sets it.";
        index_interval_bytes: i32 = Int "index.interval.bytes", Some("4096"), AtLeast(0), ClusterWide,
            "Bytes of log between two entries of the offset index.";
        leader_replication_throttled_replicas: Vec<String> = List "leader.replication.throttled.replicas", Some(""), ThrottledReplicas, ClusterWide,
            "Replicas that are throttled as leaders when they send to followers that are not in sync: `*`, or a list of `partition:broker`.";
        local_retention_bytes: i64 = Long "local.retention.bytes", Some("-2"), AtLeast(-2), ClusterWide,
            "Size of a tiered partition on each disk above which segments that are uploaded are removed, in bytes. -2 means `retention.bytes`.";
        local_retention_ms: i64 = Long "local.retention.ms", Some("-2"), AtLeast(-2), ClusterWide,
            "Time after which segments of a tiered topic that are uploaded are removed from the disks, in ms. -2 means `retention.ms`.";
        max_compaction_lag_ms: i64 = Long "max.compaction.lag.ms", Some("9223372036854775807"), AtLeast(1), ClusterWide,
            "Maximum time for which a record can stay uncompacted, in ms.";
        max_message_bytes: i32 = Int "max.message.bytes", Some("1048588"), AtLeast(0), ClusterWide,
            "Maximum size of a record batch, in bytes.";
        message_timestamp_after_max_ms: i64 = Long "message.timestamp.after.max.ms", Some("3600000"), AtLeast(0), ClusterWide,
            "Maximum time by which a record's timestamp can be later than the broker's clock, in ms.";
        message_timestamp_before_max_ms: i64 = Long "message.timestamp.before.max.ms", Some("9223372036854775807"), AtLeast(0), ClusterWide,
            "Maximum time by which a record's timestamp can be earlier than the broker's clock, in ms.";
        message_timestamp_type: String = String "message.timestamp.type", Some("CreateTime"), OneOf(&["CreateTime", "LogAppendTime"]), ClusterWide,
            "Timestamp of records: `CreateTime` is set by the producer, `LogAppendTime` by the broker.";
        min_cleanable_dirty_ratio: f64 = Double "min.cleanable.dirty.ratio", Some("0.5"), Between(0, 1), ClusterWide,
            "Minimum ratio of uncompacted bytes to all bytes before the log is compacted.";
        min_compaction_lag_ms: i64 = Long "min.compaction.lag.ms", Some("0"), AtLeast(0), ClusterWide,
            "Minimum time for which a record stays uncompacted, in ms.";
        min_insync_replicas: i32 = Int "min.insync.replicas", Some("2"), AtLeast(1), ClusterWide,
            "Minimum number of in-sync replicas for a write with acks=all. Unless it is set, it is 1 with fewer than three replicas.";
        remote_log_copy_disable: bool = Boolean "remote.log.copy.disable", Some("false"), Any, ClusterWide,
            "Stops the uploads of a tiered topic, also those for backups. What is in the store stays readable.";
        remote_log_delete_on_disable: bool = Boolean "remote.log.delete.on.disable", Some("false"), Any, ClusterWide,
            "Allows turning `remote.storage.enable` off, which deletes the records that are only in the store.";
        remote_storage_enable: bool = Boolean "remote.storage.enable", Some("false"), Any, ClusterWide,
            "Whether the topic is [tiered](../operate/tiered-storage.md): the disks keep its newest records, and older ones are read from the object store.";
        retention_bytes: i64 = Long "retention.bytes", Some("-1"), Any, ClusterWide,
            "Maximum size of a partition before its oldest segments are deleted, in bytes. -1 means no limit.";
        retention_ms: i64 = Long "retention.ms", Some("604800000"), AtLeast(-1), ClusterWide,
            "Time after which old segments are deleted, in ms. -1 means no limit.";
        segment_bytes: i32 = Int "segment.bytes", Some("1073741824"), AtLeast(MIN_SEGMENT_BYTES as i64), ClusterWide,
            "Maximum size of a segment, in bytes.";
        segment_jitter_ms: i64 = Long "segment.jitter.ms", Some("0"), AtLeast(0), ClusterWide,
            "Maximum time by which a new segment is created before `segment.ms`, in ms. The time differs between partitions, so that they do not all create a segment at once.";
        segment_ms: i64 = Long "segment.ms", Some("604800000"), AtLeast(1), ClusterWide,
            "Maximum time before a new segment is created, in ms.";
        unclean_leader_election_enable: bool = Boolean "unclean.leader.election.enable", Some("false"), Any, ClusterWide,
            "Whether a replica that is not in the ISR can become leader if no other replica is available. This can lose messages.";
    }
}

/// Topic settings of Apache Kafka 4.4 that have no effect in Chronik.
const WITHOUT_EFFECT: &[ConfigDefinition] = settings_without_effect! {
    Long "flush.messages", Some("9223372036854775807"), AtLeast(1), ClusterWide;
    Long "flush.ms", Some("9223372036854775807"), AtLeast(0), ClusterWide;
    Int "max.decompressed.message.bytes", Some("2147483639"), Between(1, 2_147_483_639), ClusterWide;
    Boolean "preallocate", Some("false"), Any, ClusterWide;
    Long "remote.copy.lag.bytes", Some("-1"), AtLeast(-1), ClusterWide;
    Long "remote.copy.lag.ms", Some("0"), AtLeast(-1), ClusterWide;
    Int "segment.index.bytes", Some("10485760"), AtLeast(4), ClusterWide;
};

static ALL: LazyLock<Vec<ConfigDefinition>> =
    LazyLock::new(|| sorted(&[WITH_EFFECT, WITHOUT_EFFECT]));

/// Returns all topic settings, sorted by name.
pub fn topic_definitions() -> &'static [ConfigDefinition] {
    &ALL
}

pub fn topic_definition(name: &str) -> Option<&'static ConfigDefinition> {
    ALL.binary_search_by_key(&name, |definition| definition.name)
        .ok()
        .map(|index| &ALL[index])
}

/// Returns the broker setting that applies to a topic without a value of its own.
pub fn broker_synonym(name: &str) -> Option<&'static str> {
    Some(match name {
        "chronik.deletion.protection" => "chronik.topic.deletion.protection",
        "cleanup.policy" => "log.cleanup.policy",
        "compression.gzip.level" => "compression.gzip.level",
        "compression.lz4.level" => "compression.lz4.level",
        "compression.type" => "compression.type",
        "compression.zstd.level" => "compression.zstd.level",
        "delete.retention.ms" => "log.cleaner.delete.retention.ms",
        "file.delete.delay.ms" => "log.segment.delete.delay.ms",
        "flush.messages" => "log.flush.interval.messages",
        "flush.ms" => "log.flush.interval.ms",
        "index.interval.bytes" => "log.index.interval.bytes",
        "local.retention.bytes" => "log.local.retention.bytes",
        "local.retention.ms" => "log.local.retention.ms",
        "max.compaction.lag.ms" => "log.cleaner.max.compaction.lag.ms",
        "max.decompressed.message.bytes" => "max.decompressed.message.bytes",
        "max.message.bytes" => "message.max.bytes",
        "message.timestamp.after.max.ms" => "log.message.timestamp.after.max.ms",
        "message.timestamp.before.max.ms" => "log.message.timestamp.before.max.ms",
        "message.timestamp.type" => "log.message.timestamp.type",
        "min.cleanable.dirty.ratio" => "log.cleaner.min.cleanable.ratio",
        "min.compaction.lag.ms" => "log.cleaner.min.compaction.lag.ms",
        "min.insync.replicas" => "min.insync.replicas",
        "preallocate" => "log.preallocate",
        "remote.copy.lag.bytes" => "log.remote.copy.lag.bytes",
        "remote.copy.lag.ms" => "log.remote.copy.lag.ms",
        "retention.bytes" => "log.retention.bytes",
        "retention.ms" => "log.retention.ms",
        "segment.bytes" => "log.segment.bytes",
        "segment.index.bytes" => "log.index.size.max.bytes",
        "segment.jitter.ms" => "log.roll.jitter.ms",
        "segment.ms" => "log.roll.ms",
        "unclean.leader.election.enable" => "unclean.leader.election.enable",
        _ => return None,
    })
}

/// The `segment.bytes` of an internal topic, whose broker setting allows any size, as in Kafka. A
/// smaller segment could not hold the record of a large group.
pub fn usable_segment_bytes(bytes: i32) -> i32 {
    bytes.max(MIN_SEGMENT_BYTES)
}
