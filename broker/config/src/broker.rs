//! The definitions of broker settings. Names, types and defaults are Kafka's, except for those that
//! begin with `chronik.`.

use std::sync::LazyLock;

use chronik_core::metadata::replication_quota;

use super::broker_without_effect::WITHOUT_EFFECT;
use super::definition::Validator::{
    Any, AtLeast, Between, ConnectionOverrides, GzipLevel, OneOf, OneOfIgnoringCase,
};
use super::definition::{ConfigDefinition, UpdateMode, settings, sorted};
use super::security_settings::SECURITY_DEFINITIONS;
use super::value::ConfigType;

settings! {
    /// The effective settings of this broker.
    BrokerConfig, WITH_EFFECT {
        add_partitions_to_txn_retry_backoff_max_ms: i32 = Int "add.partitions.to.txn.retry.backoff.max.ms", Some("100"), AtLeast(0), ReadOnly,
            "Time that the first batch of a transaction waits until the producer's previous transaction has ended, in ms.";
        advertised_listeners: Option<Vec<String>> = List "advertised.listeners", None, Any, ReadOnly,
            "Addresses that clients use to connect to this broker. The same as `advertised_addr`.";
        authorizer_class_name: String = String "authorizer.class.name", Some(""), Any, ReadOnly,
            "`org.apache.kafka.metadata.authorizer.StandardAuthorizer` checks each request against the ACLs. Without it, every client may do everything.";
        auto_create_topics_enable: bool = Boolean "auto.create.topics.enable", Some("true"), Any, ReadOnly,
            "Whether a topic is created when a client requests metadata for a topic that does not exist.";
        auto_leader_rebalance_enable: bool = Boolean "auto.leader.rebalance.enable", Some("true"), Any, ReadOnly,
            "Whether the controller regularly moves leadership back to the preferred replicas.";
        broker_id: i32 = Int "broker.id", Some("-1"), Any, ReadOnly,
            "Id of this broker. The same as `node_id`.";
        broker_rack: Option<String> = String "broker.rack", None, Any, ReadOnly,
            "Rack (availability zone) of this broker. Replicas of a partition are spread over racks.";
        chronik_group_memory_bytes: Option<i64> = Long "chronik.group.memory.bytes", None, AtLeast(1), ClusterWide,
            "[Limit](../operate/limits.md) for the groups, members and offsets that a node coordinates, in bytes. The default is an eighth of its memory. Kafka has no such setting.";
        chronik_health_enable: bool = Boolean "chronik.health.enable", Some("true"), Any, ClusterWide,
            "Whether the controller [degrades](../operate/failures.md#a-degraded-node) a node that slows down applications, and a node that is cut off stops acknowledging acks=1 and sends its clients away. Kafka has no such setting.";
        chronik_max_producer_states: Option<i64> = Long "chronik.max.producer.states", None, AtLeast(1), ClusterWide,
            "[Limit](../operate/limits.md) for the pairs of a producer and a partition on a node. The default is one for each 4 KiB of its memory. Kafka has no such setting.";
        chronik_max_replicas: Option<i32> = Int "chronik.max.replicas", None, AtLeast(1), ClusterWide,
            "[Limit](../operate/limits.md) for the replicas on a node. The default is one for each 20 KiB of its memory. Kafka has no such setting.";
        chronik_mirror_throttled_rate: Option<i64> = Long "chronik.mirror.throttled.rate", None, AtLeast(1), ClusterWide,
            "Rate at which each node copies from the sources of [mirrors](../operate/mirroring.md), in bytes per second. Kafka has no such setting.";
        chronik_producer_eviction_idle_ms: i32 = Int "chronik.producer.eviction.idle.ms", Some("300000"), AtLeast(1), ClusterWide,
            "How long a producer must have been idle before a node that is near `chronik.max.producer.states` may [evict](../operate/limits.md#producers) it, in ms. Kafka has no such setting.";
        chronik_rebuild_after_ms: i64 = Long "chronik.rebuild.after.ms", Some("-1"), AtLeast(-1), ClusterWide,
            "How long a node must be away before the controller [rebuilds](../operate/rebuilds.md) its replicas on other nodes, in ms. -1 turns that off. Kafka has no such setting.";
        chronik_rebuild_disk_limit_percent: i32 = Int "chronik.rebuild.disk.limit.percent", Some("85"), Between(1, 100), ClusterWide,
            "How full a [rebuild](../operate/rebuilds.md) may make the disks of a node, in percent. Kafka has no such setting.";
        chronik_schema_registry_enable: bool = Boolean "chronik.schema.registry.enable", Some("false"), Any, ClusterWide,
            "Whether the nodes run the [schema registry](../use/schema-registry.md), which they serve at `schema_registry_addr`. While it is on, clients can only read the topic `_schemas`. Kafka has no such setting.";
        chronik_topic_deletion_protection: bool = Boolean "chronik.topic.deletion.protection", Some("false"), Any, ClusterWide,
            "Whether topics are [protected against deletion](../operate/topic-rules.md#protection-against-deletion) unless they set `chronik.deletion.protection` themselves. Kafka has no such setting.";
        chronik_topic_rules_exempt: Vec<String> = List "chronik.topic.rules.exempt", Some(""), Any, ClusterWide,
            "Topics to which the [rules](../operate/topic-rules.md) do not apply. A name may begin or end with `*`. Kafka has no such setting.";
        chronik_topic_rules_max_partitions: Option<i32> = Int "chronik.topic.rules.max.partitions", None, AtLeast(1), ClusterWide,
            "[Rule for topics](../operate/topic-rules.md): the most partitions. Kafka has no such setting.";
        chronik_topic_rules_max_retention_bytes: Option<i64> = Long "chronik.topic.rules.max.retention.bytes", None, AtLeast(1), ClusterWide,
            "[Rule for topics](../operate/topic-rules.md): the highest `retention.bytes`. It also forbids -1. Kafka has no such setting.";
        chronik_topic_rules_max_retention_ms: Option<i64> = Long "chronik.topic.rules.max.retention.ms", None, AtLeast(1), ClusterWide,
            "[Rule for topics](../operate/topic-rules.md): the highest `retention.ms`. It also forbids -1. Kafka has no such setting.";
        chronik_topic_rules_min_insync_replicas: Option<i32> = Int "chronik.topic.rules.min.insync.replicas", None, AtLeast(1), ClusterWide,
            "[Rule for topics](../operate/topic-rules.md): the lowest `min.insync.replicas`. A topic also needs as many replicas. Kafka has no such setting.";
        chronik_topic_rules_min_replicas: Option<i32> = Int "chronik.topic.rules.min.replicas", None, AtLeast(1), ClusterWide,
            "[Rule for topics](../operate/topic-rules.md): the lowest replication factor. Kafka has no such setting.";
        chronik_topic_rules_min_retention_bytes: Option<i64> = Long "chronik.topic.rules.min.retention.bytes", None, AtLeast(1), ClusterWide,
            "[Rule for topics](../operate/topic-rules.md): the lowest `retention.bytes`. Kafka has no such setting.";
        chronik_topic_rules_min_retention_ms: Option<i64> = Long "chronik.topic.rules.min.retention.ms", None, AtLeast(1), ClusterWide,
            "[Rule for topics](../operate/topic-rules.md): the lowest `retention.ms`. Kafka has no such setting.";
        chronik_transaction_memory_bytes: Option<i64> = Long "chronik.transaction.memory.bytes", None, AtLeast(1), ClusterWide,
            "[Limit](../operate/limits.md) for the transactional ids that a node coordinates, in bytes. The default is a sixteenth of its memory. Kafka has no such setting.";
        compression_gzip_level: i32 = Int "compression.gzip.level", Some("-1"), GzipLevel, ClusterWide,
            "Compression level for gzip: 1 to 9, or -1 for the default level.";
        compression_lz4_level: i32 = Int "compression.lz4.level", Some("9"), Between(1, 17), ClusterWide,
            "Compression level for lz4: 1 to 17. As in Kafka, 9 selects the fast compressor; every other level compresses more and is slower.";
        compression_type: String = String "compression.type", Some("producer"), OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), ClusterWide,
            "Compression of stored batches. `producer` keeps the compression that the producer chose.";
        compression_zstd_level: i32 = Int "compression.zstd.level", Some("3"), Between(-131_072, 22), ClusterWide,
            "Compression level for zstd: -131072 to 22.";
        connections_max_idle_ms: i64 = Long "connections.max.idle.ms", Some("600000"), Any, ReadOnly,
            "Time after which an idle connection is closed, in ms.";
        controller_listener_names: Option<Vec<String>> = List "controller.listener.names", None, Any, ReadOnly,
            "Listeners that are not opened. Kafka's controllers use them; Chronik's nodes use `grpc_addr`.";
        controller_quota_window_num: i32 = Int "controller.quota.window.num", Some("11"), AtLeast(1), ReadOnly,
            "Number of samples of `controller_mutation_rate` that a client may use at once.";
        controller_quota_window_size_seconds: i32 = Int "controller.quota.window.size.seconds", Some("1"), AtLeast(1), ReadOnly,
            "Length of a sample of `controller_mutation_rate`, in seconds.";
        default_replication_factor: i32 = Int "default.replication.factor", Some("3"), Any, ReadOnly,
            "Replication factor of topics that are created automatically or without a replication factor. Unless it is set, a smaller cluster gives them a replica on each node, and the others when nodes join.";
        delete_topic_enable: bool = Boolean "delete.topic.enable", Some("true"), Any, ReadOnly,
            "Whether topics can be deleted.";
        errors_deadletterqueue_auto_create_topics_enable: bool = Boolean "errors.deadletterqueue.auto.create.topics.enable", Some("false"), Any, ClusterWide,
            "Whether the [dead-letter topic](../use/share-groups.md#dead-letter-queues) of a share group is created when it is first needed.";
        errors_deadletterqueue_topic_name_prefix: String = String "errors.deadletterqueue.topic.name.prefix", Some("dlq."), Any, ClusterWide,
            "What the names of dead-letter topics must begin with. Empty allows all names.";
        fetch_max_bytes: i32 = Int "fetch.max.bytes", Some("57671680"), AtLeast(1024), ReadOnly,
            "Maximum size of a fetch response, in bytes.";
        follower_fetch_last_tiered_offset_enable: bool = Boolean "follower.fetch.last.tiered.offset.enable", Some("false"), Any, ClusterWide,
            "Whether a new replica of a tiered topic copies only what is not uploaded yet (KIP-1023). Otherwise it copies all that is on the leader's disk.";
        group_consumer_assignment_interval_ms: i32 = Int "group.consumer.assignment.interval.ms", Some("1000"), AtLeast(0), ClusterWide,
            "Minimum time between two assignments of a consumer group.";
        group_consumer_assignors: Vec<String> = List "group.consumer.assignors", Some("uniform,range"), Any, ReadOnly,
            "The assignors that members of consumer groups can choose: `uniform`, `range` or both. The first is the default.";
        group_consumer_heartbeat_interval_ms: i32 = Int "group.consumer.heartbeat.interval.ms", Some("5000"), AtLeast(1), ReadOnly,
            "Time between two heartbeats of a member of a consumer group.";
        group_consumer_max_assignment_interval_ms: i32 = Int "group.consumer.max.assignment.interval.ms", Some("15000"), AtLeast(0), ReadOnly,
            "Highest `consumer.assignment.interval.ms` that a group can set.";
        group_consumer_max_heartbeat_interval_ms: i32 = Int "group.consumer.max.heartbeat.interval.ms", Some("15000"), AtLeast(1), ReadOnly,
            "Highest `consumer.heartbeat.interval.ms` that a group can set.";
        group_consumer_max_session_timeout_ms: i32 = Int "group.consumer.max.session.timeout.ms", Some("60000"), AtLeast(1), ReadOnly,
            "Highest `consumer.session.timeout.ms` that a group can set.";
        group_consumer_max_size: i32 = Int "group.consumer.max.size", Some("2147483647"), AtLeast(1), ReadOnly,
            "Maximum number of members in a consumer group.";
        group_consumer_migration_policy: String = String "group.consumer.migration.policy", Some("bidirectional"), OneOfIgnoringCase(&["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"]), ReadOnly,
            "Whether a group with members can change from classic to consumer (upgrade), and back (downgrade).";
        group_consumer_min_assignment_interval_ms: i32 = Int "group.consumer.min.assignment.interval.ms", Some("0"), AtLeast(0), ReadOnly,
            "Lowest `consumer.assignment.interval.ms` that a group can set.";
        group_consumer_min_heartbeat_interval_ms: i32 = Int "group.consumer.min.heartbeat.interval.ms", Some("5000"), AtLeast(1), ReadOnly,
            "Lowest `consumer.heartbeat.interval.ms` that a group can set.";
        group_consumer_min_session_timeout_ms: i32 = Int "group.consumer.min.session.timeout.ms", Some("45000"), AtLeast(1), ReadOnly,
            "Lowest `consumer.session.timeout.ms` that a group can set.";
        group_consumer_session_timeout_ms: i32 = Int "group.consumer.session.timeout.ms", Some("45000"), AtLeast(1), ReadOnly,
            "A member of a consumer group is removed after this time without a heartbeat.";
        group_coordinator_rebalance_protocols: Vec<String> = List "group.coordinator.rebalance.protocols", Some("classic,consumer,streams"), OneOf(&["consumer", "classic", "share", "streams"]), ReadOnly,
            "The enabled group protocols. Leave out `consumer` or `streams` to refuse such groups.";
        group_initial_rebalance_delay_ms: i32 = Int "group.initial.rebalance.delay.ms", Some("3000"), Any, ReadOnly,
            "Time that the group coordinator waits for more members to join a new group before the first rebalance, in ms.";
        group_max_session_timeout_ms: i32 = Int "group.max.session.timeout.ms", Some("1800000"), Any, ReadOnly,
            "Maximum session timeout that a group member can request, in ms.";
        group_max_size: i32 = Int "group.max.size", Some("2147483647"), AtLeast(1), ReadOnly,
            "Maximum number of members in a classic group.";
        group_min_session_timeout_ms: i32 = Int "group.min.session.timeout.ms", Some("6000"), Any, ReadOnly,
            "Minimum session timeout that a group member can request, in ms.";
        group_share_assignment_interval_ms: i32 = Int "group.share.assignment.interval.ms", Some("1000"), AtLeast(0), ClusterWide,
            "Minimum time between two assignments of a share group.";
        group_share_delivery_count_limit: i32 = Int "group.share.delivery.count.limit", Some("5"), Between(2, 10), ReadOnly,
            "How often a share group delivers a record before it archives it.";
        group_share_heartbeat_interval_ms: i32 = Int "group.share.heartbeat.interval.ms", Some("5000"), AtLeast(1), ReadOnly,
            "Time between two heartbeats of a member of a share group.";
        group_share_max_assignment_interval_ms: i32 = Int "group.share.max.assignment.interval.ms", Some("15000"), AtLeast(0), ReadOnly,
            "Highest `share.assignment.interval.ms` that a group can set.";
        group_share_max_delivery_count_limit: i32 = Int "group.share.max.delivery.count.limit", Some("10"), Between(5, 25), ReadOnly,
            "Highest `share.delivery.count.limit` that a group can set.";
        group_share_max_heartbeat_interval_ms: i32 = Int "group.share.max.heartbeat.interval.ms", Some("15000"), AtLeast(1), ReadOnly,
            "Highest `share.heartbeat.interval.ms` that a group can set.";
        group_share_max_partition_max_record_locks: i32 = Int "group.share.max.partition.max.record.locks", Some("4000"), Between(2000, 10_000), ReadOnly,
            "Highest `share.partition.max.record.locks` that a group can set.";
        group_share_max_record_lock_duration_ms: i32 = Int "group.share.max.record.lock.duration.ms", Some("60000"), Between(30_000, 3_600_000), ReadOnly,
            "Highest `share.record.lock.duration.ms` that a group can set.";
        group_share_max_session_timeout_ms: i32 = Int "group.share.max.session.timeout.ms", Some("60000"), AtLeast(1), ReadOnly,
            "Highest `share.session.timeout.ms` that a group can set.";
        group_share_max_share_sessions: i32 = Int "group.share.max.share.sessions", Some("2000"), AtLeast(1), ReadOnly,
            "Maximum number of share sessions on a node. A member has one on each node that it fetches from.";
        group_share_max_size: i32 = Int "group.share.max.size", Some("200"), Between(1, 1000), ReadOnly,
            "Maximum number of members in a share group.";
        group_share_min_assignment_interval_ms: i32 = Int "group.share.min.assignment.interval.ms", Some("0"), AtLeast(0), ReadOnly,
            "Lowest `share.assignment.interval.ms` that a group can set.";
        group_share_min_delivery_count_limit: i32 = Int "group.share.min.delivery.count.limit", Some("2"), Between(2, 5), ReadOnly,
            "Lowest `share.delivery.count.limit` that a group can set.";
        group_share_min_heartbeat_interval_ms: i32 = Int "group.share.min.heartbeat.interval.ms", Some("5000"), AtLeast(1), ReadOnly,
            "Lowest `share.heartbeat.interval.ms` that a group can set.";
        group_share_min_partition_max_record_locks: i32 = Int "group.share.min.partition.max.record.locks", Some("100"), Between(100, 2000), ReadOnly,
            "Lowest `share.partition.max.record.locks` that a group can set.";
        group_share_min_record_lock_duration_ms: i32 = Int "group.share.min.record.lock.duration.ms", Some("15000"), Between(1000, 30_000), ReadOnly,
            "Lowest `share.record.lock.duration.ms` that a group can set.";
        group_share_min_session_timeout_ms: i32 = Int "group.share.min.session.timeout.ms", Some("45000"), AtLeast(1), ReadOnly,
            "Lowest `share.session.timeout.ms` that a group can set.";
        group_share_partition_max_record_locks: i32 = Int "group.share.partition.max.record.locks", Some("2000"), Between(100, 10_000), ReadOnly,
            "Maximum number of records that a share group has in flight in one partition.";
        group_share_record_lock_duration_ms: i32 = Int "group.share.record.lock.duration.ms", Some("30000"), Between(1000, 3_600_000), ReadOnly,
            "How long a member of a share group holds a record that it has acquired.";
        group_share_session_timeout_ms: i32 = Int "group.share.session.timeout.ms", Some("45000"), AtLeast(1), ReadOnly,
            "A member of a share group is removed after this time without a heartbeat.";
        group_streams_assignment_interval_ms: i32 = Int "group.streams.assignment.interval.ms", Some("1000"), AtLeast(0), ClusterWide,
            "Minimum time between two assignments of a streams group.";
        group_streams_heartbeat_interval_ms: i32 = Int "group.streams.heartbeat.interval.ms", Some("5000"), AtLeast(1), ReadOnly,
            "Time between two heartbeats of a member of a streams group.";
        group_streams_initial_rebalance_delay_ms: i32 = Int "group.streams.initial.rebalance.delay.ms", Some("3000"), AtLeast(0), ReadOnly,
            "How long a streams group that was empty waits for more members.";
        group_streams_max_assignment_interval_ms: i32 = Int "group.streams.max.assignment.interval.ms", Some("15000"), AtLeast(0), ReadOnly,
            "Highest `streams.assignment.interval.ms` that a group can set.";
        group_streams_max_heartbeat_interval_ms: i32 = Int "group.streams.max.heartbeat.interval.ms", Some("15000"), AtLeast(1), ReadOnly,
            "Highest `streams.heartbeat.interval.ms` that a group can set.";
        group_streams_max_session_timeout_ms: i32 = Int "group.streams.max.session.timeout.ms", Some("60000"), AtLeast(1), ReadOnly,
            "Highest `streams.session.timeout.ms` that a group can set.";
        group_streams_max_size: i32 = Int "group.streams.max.size", Some("2147483647"), AtLeast(1), ReadOnly,
            "Maximum number of members in a streams group.";
        group_streams_max_standby_replicas: i32 = Int "group.streams.max.standby.replicas", Some("2"), AtLeast(0), ReadOnly,
            "Highest `streams.num.standby.replicas` that a group can set.";
        group_streams_min_assignment_interval_ms: i32 = Int "group.streams.min.assignment.interval.ms", Some("0"), AtLeast(0), ReadOnly,
            "Lowest `streams.assignment.interval.ms` that a group can set.";
        group_streams_min_heartbeat_interval_ms: i32 = Int "group.streams.min.heartbeat.interval.ms", Some("5000"), AtLeast(1), ReadOnly,
            "Lowest `streams.heartbeat.interval.ms` that a group can set.";
        group_streams_min_session_timeout_ms: i32 = Int "group.streams.min.session.timeout.ms", Some("45000"), AtLeast(1), ReadOnly,
            "Lowest `streams.session.timeout.ms` that a group can set.";
        group_streams_num_standby_replicas: i32 = Int "group.streams.num.standby.replicas", Some("0"), AtLeast(0), ReadOnly,
            "Number of standby tasks for each stateful task.";
        group_streams_rack_aware_assignment_tags: Vec<String> = List "group.streams.rack.aware.assignment.tags", Some(""), Any, ReadOnly,
            "Client tags that members of a streams group are warned about if they lack them. The assignor does not use them.";
        group_streams_session_timeout_ms: i32 = Int "group.streams.session.timeout.ms", Some("45000"), AtLeast(1), ReadOnly,
            "A member of a streams group is removed after this time without a heartbeat.";
        listener_security_protocol_map: String = String "listener.security.protocol.map", Some("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"), Any, ReadOnly,
            "The protocol of each listener, `NAME:PROTOCOL,…`. A listener that has the name of a protocol needs no entry.";
        listeners: Vec<String> = List "listeners", Some("PLAINTEXT://:9092"), Any, ReadOnly,
            "Addresses on which the broker accepts Kafka clients. The same as `kafka_addr`.";
        leader_imbalance_check_interval_seconds: i64 = Long "leader.imbalance.check.interval.seconds", Some("300"), AtLeast(1), ReadOnly,
            "Interval at which the controller checks for partitions that are not led by their preferred replica, in seconds.";
        log_cleaner_backoff_ms: i64 = Long "log.cleaner.backoff.ms", Some("15000"), AtLeast(0), ClusterWide,
            "Time that the log cleaner sleeps when there are no logs to compact, in ms.";
        log_cleaner_dedupe_buffer_size: i64 = Long "log.cleaner.dedupe.buffer.size", Some("134217728"), Any, ClusterWide,
            "Memory that all threads of the log cleaner together use to find duplicate keys, in bytes: 30 for each key. An eighth is for the internal topics. At most a quarter of the node's memory is used, or an eighth if it is not set.";
        log_cleaner_delete_retention_ms: i64 = Long "log.cleaner.delete.retention.ms", Some("86400000"), AtLeast(0), ClusterWide,
            "Time for which a compacted topic keeps tombstones, in ms. Default of `delete.retention.ms`.";
        log_cleaner_io_max_bytes_per_second: f64 = Double "log.cleaner.io.max.bytes.per.second", Some("1.7976931348623157E308"), Any, ClusterWide,
            "Maximum I/O rate of the log cleaner, reads and writes together, in bytes per second.";
        log_cleaner_max_compaction_lag_ms: i64 = Long "log.cleaner.max.compaction.lag.ms", Some("9223372036854775807"), AtLeast(1), ClusterWide,
            "Maximum time for which a record can stay uncompacted, in ms. Default of `max.compaction.lag.ms`.";
        log_cleaner_min_cleanable_ratio: f64 = Double "log.cleaner.min.cleanable.ratio", Some("0.5"), Between(0, 1), ClusterWide,
            "Minimum ratio of uncompacted bytes to all bytes before a log is compacted. Default of `min.cleanable.dirty.ratio`.";
        log_cleaner_min_compaction_lag_ms: i64 = Long "log.cleaner.min.compaction.lag.ms", Some("0"), AtLeast(0), ClusterWide,
            "Minimum time for which a record stays uncompacted, in ms. Default of `min.compaction.lag.ms`.";
        log_cleaner_threads: i32 = Int "log.cleaner.threads", Some("1"), AtLeast(0), ClusterWide,
            "Number of logs that are compacted at the same time, from 1 to 64. 0 is refused. The internal topics have one more thread.";
        log_cleanup_policy: Vec<String> = List "log.cleanup.policy", Some("delete"), OneOf(&["compact", "delete"]), ClusterWide,
            "What happens to old segments: `delete`, `compact` or both. Default of `cleanup.policy`.";
        log_dir: Vec<String> = List "log.dir", Some("/tmp/kafka-logs"), Any, ReadOnly,
            "The same as `log.dirs`.";
        log_dirs: Option<Vec<String>> = List "log.dirs", None, Any, ReadOnly,
            "The data directories, one for each disk. On a new node the first one also gets the metadata. `data_dir` names a single one.";
        log_index_interval_bytes: i32 = Int "log.index.interval.bytes", Some("4096"), AtLeast(0), ClusterWide,
            "Bytes of log between two entries of the offset index.";
        log_local_retention_bytes: i64 = Long "log.local.retention.bytes", Some("-2"), AtLeast(-2), ClusterWide,
            "Size of a tiered partition on each disk above which segments that are uploaded are removed, in bytes. Default of `local.retention.bytes`.";
        log_local_retention_ms: i64 = Long "log.local.retention.ms", Some("-2"), AtLeast(-2), ClusterWide,
            "Time after which segments of a tiered topic that are uploaded are removed from the disks, in ms. Default of `local.retention.ms`.";
        log_message_timestamp_after_max_ms: i64 = Long "log.message.timestamp.after.max.ms", Some("3600000"), AtLeast(0), ClusterWide,
            "Maximum time by which a record's timestamp can be later than the broker's clock, in ms.";
        log_message_timestamp_before_max_ms: i64 = Long "log.message.timestamp.before.max.ms", Some("9223372036854775807"), AtLeast(0), ClusterWide,
            "Maximum time by which a record's timestamp can be earlier than the broker's clock, in ms.";
        log_message_timestamp_type: String = String "log.message.timestamp.type", Some("CreateTime"), OneOf(&["CreateTime", "LogAppendTime"]), ClusterWide,
            "Timestamp of records: `CreateTime` is set by the producer, `LogAppendTime` by the broker.";
        log_retention_bytes: i64 = Long "log.retention.bytes", Some("-1"), Any, ClusterWide,
            "Maximum size of a partition before its oldest segments are deleted, in bytes. -1 means no limit.";
        log_retention_check_interval_ms: i64 = Long "log.retention.check.interval.ms", Some("300000"), AtLeast(1), ReadOnly,
            "Interval at which the broker checks for segments to delete, in ms.";
        log_retention_hours: i32 = Int "log.retention.hours", Some("168"), Any, ReadOnly,
            "Time after which old segments are deleted, in hours. Applies if neither `log.retention.ms` nor `log.retention.minutes` is set.";
        log_retention_minutes: Option<i32> = Int "log.retention.minutes", None, Any, ReadOnly,
            "Time after which old segments are deleted, in minutes. Applies if `log.retention.ms` is not set.";
        log_retention_ms: Option<i64> = Long "log.retention.ms", None, Any, ClusterWide,
            "Time after which old segments are deleted, in ms. -1 means no limit.";
        log_roll_hours: i32 = Int "log.roll.hours", Some("168"), AtLeast(1), ReadOnly,
            "Maximum time before a new segment is created, in hours. Applies if `log.roll.ms` is not set.";
        log_roll_jitter_hours: i32 = Int "log.roll.jitter.hours", Some("0"), AtLeast(0), ReadOnly,
            "Maximum time by which a new segment is created before `log.roll.hours`, in hours. Applies if `log.roll.jitter.ms` is not set.";
        log_roll_jitter_ms: Option<i64> = Long "log.roll.jitter.ms", None, Any, ClusterWide,
            "Maximum time by which a new segment is created before `log.roll.ms`, in ms. The time differs between partitions, so that they do not all create a segment at once.";
        log_roll_ms: Option<i64> = Long "log.roll.ms", None, Any, ClusterWide,
            "Maximum time before a new segment is created, in ms.";
        log_segment_bytes: i32 = Int "log.segment.bytes", Some("1073741824"), AtLeast(1_048_576), ClusterWide,
            "Maximum size of a segment, in bytes.";
        log_segment_delete_delay_ms: i64 = Long "log.segment.delete.delay.ms", Some("60000"), AtLeast(0), ClusterWide,
            "Time between the deletion of a segment and the removal of its file, in ms.";
        max_connection_creation_rate: i32 = Int "max.connection.creation.rate", Some("2147483647"), AtLeast(0), ClusterWide,
            "Maximum number of new client connections per second, on all listeners together. Further ones wait in the backlog.";
        max_connections: i32 = Int "max.connections", Some("2147483647"), AtLeast(0), ClusterWide,
            "Maximum number of client connections. With the default, a node [allows](../operate/limits.md) one for each 48 KiB of its memory.";
        max_connections_per_ip: i32 = Int "max.connections.per.ip", Some("2147483647"), AtLeast(0), ClusterWide,
            "Maximum number of client connections from one IP address.";
        max_connections_per_ip_overrides: String = String "max.connections.per.ip.overrides", Some(""), ConnectionOverrides, ClusterWide,
            "Other limits than `max.connections.per.ip` for some hosts, such as `proxy:100,127.0.0.1:200`. Names are resolved at start, and when the setting changes.";
        max_incremental_fetch_session_cache_slots: i32 = Int "max.incremental.fetch.session.cache.slots", Some("1000"), AtLeast(0), ReadOnly,
            "Maximum number of incremental fetch sessions (KIP-227).";
        max_request_partition_size_limit: i32 = Int "max.request.partition.size.limit", Some("2000"), AtLeast(1), ReadOnly,
            "Maximum number of partitions in one DescribeTopicPartitions response.";
        message_max_bytes: i32 = Int "message.max.bytes", Some("1048588"), AtLeast(0), ClusterWide,
            "Maximum size of a record batch, in bytes. Default of `max.message.bytes`.";
        min_insync_replicas: i32 = Int "min.insync.replicas", Some("2"), AtLeast(1), ClusterWide,
            "Minimum number of in-sync replicas for a write with acks=all. Unless it is set, it is 1 with fewer than three replicas.";
        node_id: Option<i32> = Int "node.id", None, AtLeast(0), ReadOnly,
            "Id of this broker. The same as `node_id`.";
        num_io_threads: i32 = Int "num.io.threads", Some("8"), AtLeast(1), ClusterWide,
            "Number of reads for consumers that can wait for the disk at the same time. More than 128 count as 128. If it is not set, the default does not apply: the number follows the machine, from 8 to 32.";
        num_network_threads: i32 = Int "num.network.threads", Some("3"), AtLeast(1), ClusterWide,
            "Number of threads that serve the client connections of all listeners. Unlike Kafka's, they also handle the requests. More than 64 count as 64. A change applies to new connections. If it is not set, the default does not apply: there is one for each core, up to 16.";
        num_partitions: i32 = Int "num.partitions", Some("1"), AtLeast(1), ReadOnly,
            "Number of partitions of topics that are created automatically or without a number of partitions.";
        num_recovery_threads_per_data_dir: i32 = Int "num.recovery.threads.per.data.dir", Some("2"), AtLeast(1), ClusterWide,
            "Number of threads that open and recover the logs of a data directory at the start. More than 64 count as 64. If it is not set, the default does not apply: the number follows the machine, from 8 to 32.";
        num_replica_fetchers: i32 = Int "num.replica.fetchers", Some("1"), AtLeast(1), ClusterWide,
            "Number of connections over which this broker sends new records to each follower. More than 8 count as 8. If it is not set, the default does not apply: the number follows the machine, from 1 to 7.";
        offset_metadata_max_bytes: i32 = Int "offset.metadata.max.bytes", Some("4096"), Any, ReadOnly,
            "Maximum size of the metadata of a committed offset, in bytes.";
        offsets_commit_timeout_ms: i32 = Int "offsets.commit.timeout.ms", Some("5000"), AtLeast(1), ReadOnly,
            "Maximum time that an offset commit waits for the replicas of `__consumer_offsets`, in ms.";
        offsets_retention_check_interval_ms: i64 = Long "offsets.retention.check.interval.ms", Some("600000"), AtLeast(1), ReadOnly,
            "Interval at which the group coordinator checks for expired offsets, in ms.";
        offsets_retention_minutes: i32 = Int "offsets.retention.minutes", Some("10080"), AtLeast(1), ReadOnly,
            "Time for which committed offsets are kept after the group has lost its last member, in minutes.";
        offsets_topic_num_partitions: i32 = Int "offsets.topic.num.partitions", Some("50"), AtLeast(1), ReadOnly,
            "Number of partitions of `__consumer_offsets`. It has no effect once the topic exists.";
        offsets_topic_replication_factor: i16 = Short "offsets.topic.replication.factor", Some("3"), AtLeast(1), ReadOnly,
            "Replication factor of `__consumer_offsets`. Consumer groups are unavailable until there are as many brokers. If this is not set, a smaller cluster uses the number of its brokers.";
        offsets_topic_segment_bytes: i32 = Int "offsets.topic.segment.bytes", Some("104857600"), AtLeast(1), ReadOnly,
            "Segment size of `__consumer_offsets`, used when the topic is created, in bytes. Less than 1 MiB counts as 1 MiB.";
        producer_id_expiration_ms: i32 = Int "producer.id.expiration.ms", Some("86400000"), AtLeast(1), ClusterWide,
            "Time after which a partition forgets the state of an inactive idempotent producer, in ms.";
        queued_max_request_bytes: i64 = Long "queued.max.request.bytes", Some("-1"), Any, ReadOnly,
            "Memory for the requests that are being received or handled, in bytes, from 1 MiB to 4 GiB. Requests above 4 MiB have their own. With 0 or less it follows the machine, from 8 to 512 MiB.";
        quota_window_num: i32 = Int "quota.window.num", Some("11"), AtLeast(1), ReadOnly,
            "Number of samples over which the rates of client quotas are measured.";
        quota_window_size_seconds: i32 = Int "quota.window.size.seconds", Some("1"), AtLeast(1), ReadOnly,
            "Length of a sample of client quotas, in seconds.";
        remote_fetch_max_wait_ms: i32 = Int "remote.fetch.max.wait.ms", Some("500"), AtLeast(1), ClusterWide,
            "Maximum time that a fetch waits for records from the object store, in ms. The download goes on, for the next fetch.";
        remote_list_offsets_request_timeout_ms: i64 = Long "remote.list.offsets.request.timeout.ms", Some("30000"), AtLeast(1), ClusterWide,
            "Maximum time that a lookup by time waits for the object store, in ms, unless the request has a time-out of its own.";
        remote_log_manager_copy_max_bytes_per_second: i64 = Long "remote.log.manager.copy.max.bytes.per.second", Some("9223372036854775807"), AtLeast(1), ClusterWide,
            "Maximum rate at which a broker uploads to the object store, in bytes per second.";
        remote_log_manager_fetch_max_bytes_per_second: i64 = Long "remote.log.manager.fetch.max.bytes.per.second", Some("9223372036854775807"), AtLeast(1), ClusterWide,
            "Maximum rate at which a broker downloads from the object store for consumers, in bytes per second.";
        remote_log_storage_system_enable: bool = Boolean "remote.log.storage.system.enable", Some("false"), Any, ReadOnly,
            "Whether `remote.storage.enable` can be turned on for topics. It needs `chronik.remote.url`.";
        replica_lag_time_max_ms: i64 = Long "replica.lag.time.max.ms", Some("30000"), Any, ReadOnly,
            "Time after which a follower that has not caught up with the leader's log leaves the ISR, in ms.";
        replica_selector_class: Option<String> = String "replica.selector.class", None, Any, ReadOnly,
            "Which replica consumers read from. Chronik supports Kafka's LeaderSelector and RackAwareReplicaSelector, by their class names.";
        share_coordinator_snapshot_update_records_per_snapshot: i32 = Int "share.coordinator.snapshot.update.records.per.snapshot", Some("500"), Between(0, 500), ReadOnly,
            "Number of updates of a share partition between two snapshots.";
        share_coordinator_state_topic_min_isr: i16 = Short "share.coordinator.state.topic.min.isr", Some("2"), AtLeast(1), ReadOnly,
            "`min.insync.replicas` of `__share_group_state`.";
        share_coordinator_state_topic_num_partitions: i32 = Int "share.coordinator.state.topic.num.partitions", Some("50"), AtLeast(1), ReadOnly,
            "Number of partitions of `__share_group_state`. It applies when the topic is created.";
        share_coordinator_state_topic_replication_factor: i16 = Short "share.coordinator.state.topic.replication.factor", Some("3"), AtLeast(1), ReadOnly,
            "Replication factor of `__share_group_state`. If it is not set, a cluster of fewer than three nodes has a replica on each.";
        share_coordinator_state_topic_segment_bytes: i32 = Int "share.coordinator.state.topic.segment.bytes", Some("104857600"), AtLeast(1), ReadOnly,
            "Segment size of `__share_group_state`, used when the topic is created, in bytes. Less than 1 MiB counts as 1 MiB.";
        share_coordinator_write_timeout_ms: i32 = Int "share.coordinator.write.timeout.ms", Some("5000"), AtLeast(1), ReadOnly,
            "How long one attempt to store the state of a share partition waits for the replicas.";
        socket_listen_backlog_size: i32 = Int "socket.listen.backlog.size", Some("1024"), AtLeast(1), ReadOnly,
            "Maximum number of connections that wait to be accepted. With Kafka's default, 50, some clients wait longer when many connect at once.";
        socket_receive_buffer_bytes: i32 = Int "socket.receive.buffer.bytes", Some("-1"), Any, ReadOnly,
            "Receive buffer of client connections (SO_RCVBUF), in bytes. -1 lets the operating system adapt it to each connection. Kafka's default, 102400, makes connections over long distances slow.";
        socket_request_max_bytes: i32 = Int "socket.request.max.bytes", Some("104857600"), AtLeast(1), ReadOnly,
            "Maximum size of a request, in bytes. The broker closes the connection if a request is larger.";
        socket_send_buffer_bytes: i32 = Int "socket.send.buffer.bytes", Some("-1"), Any, ReadOnly,
            "Send buffer of client connections (SO_SNDBUF), in bytes. -1 lets the operating system adapt it to each connection. Kafka's default, 102400, makes connections over long distances slow.";
        transaction_timeout_check_interval_ms: i32 = Int "transaction.abort.timed.out.transaction.cleanup.interval.ms", Some("10000"), AtLeast(1), ReadOnly,
            "Interval at which transactions that have timed out are aborted, in ms.";
        transaction_max_timeout_ms: i32 = Int "transaction.max.timeout.ms", Some("900000"), AtLeast(1), ReadOnly,
            "Maximum transaction timeout that a producer can request, in ms.";
        transaction_partition_verification_enable: bool = Boolean "transaction.partition.verification.enable", Some("true"), Any, ClusterWide,
            "Whether a leader checks with the coordinator that a partition is in the transaction of a batch. Without this, a late batch of transaction version 1 can begin a transaction that never ends.";
        transaction_expiration_check_interval_ms: i32 = Int "transaction.remove.expired.transaction.cleanup.interval.ms", Some("3600000"), AtLeast(1), ReadOnly,
            "Interval at which expired transactional ids are removed, in ms.";
        transaction_state_log_min_isr: i32 = Int "transaction.state.log.min.isr", Some("2"), AtLeast(1), ReadOnly,
            "`min.insync.replicas` of `__transaction_state`, used when the topic is created.";
        transaction_state_log_num_partitions: i32 = Int "transaction.state.log.num.partitions", Some("50"), AtLeast(1), ReadOnly,
            "Number of partitions of `__transaction_state`, used when the topic is created.";
        transaction_state_log_replication_factor: i16 = Short "transaction.state.log.replication.factor", Some("3"), AtLeast(1), ReadOnly,
            "Replication factor of `__transaction_state`. If it is not set, each node has a replica, up to 3.";
        transaction_state_log_segment_bytes: i32 = Int "transaction.state.log.segment.bytes", Some("104857600"), AtLeast(1), ReadOnly,
            "Segment size of `__transaction_state`, used when the topic is created, in bytes. Less than 1 MiB counts as 1 MiB.";
        transactional_id_expiration_ms: i32 = Int "transactional.id.expiration.ms", Some("604800000"), AtLeast(1), ReadOnly,
            "Time after which an unused transactional id is removed, in ms.";
        unclean_leader_election_enable: bool = Boolean "unclean.leader.election.enable", Some("false"), Any, ClusterWide,
            "Whether a replica that is not in the ISR can become leader if no other replica is available. This can lose messages.";
    }
}

static ALL: LazyLock<Vec<ConfigDefinition>> =
    LazyLock::new(|| sorted(&[WITH_EFFECT, SECURITY_DEFINITIONS, WITHOUT_EFFECT]));

/// Returns all broker settings, sorted by name.
pub fn broker_definitions() -> &'static [ConfigDefinition] {
    &ALL
}

pub fn broker_definition(name: &str) -> Option<&'static ConfigDefinition> {
    ALL.binary_search_by_key(&name, |definition| definition.name)
        .ok()
        .map(|index| &ALL[index])
}

/// The settings of replication quotas (KIP-73), which exist only dynamically. As in Kafka, they are
/// not listed until they are set.
const QUOTAS: &[ConfigDefinition] = &[
    quota(
        replication_quota::LEADER_RATE,
        "Rate at which the broker sends throttled replicas, in bytes per second.",
    ),
    quota(
        replication_quota::FOLLOWER_RATE,
        "Rate at which the broker receives throttled replicas, in bytes per second.",
    ),
    quota(
        replication_quota::LOG_DIR_RATE,
        "Rate at which the broker copies replicas between its data directories, in bytes per second.",
    ),
];

const fn quota(name: &'static str, documentation: &'static str) -> ConfigDefinition {
    ConfigDefinition {
        name,
        kind: ConfigType::Long,
        default: Some("9223372036854775807"),
        validator: AtLeast(0),
        update_mode: UpdateMode::ClusterWide,
        documentation,
    }
}

/// Returns the settings that exist only dynamically.
pub(super) fn quota_definitions() -> &'static [ConfigDefinition] {
    QUOTAS
}

/// Returns a setting that AlterConfigs can name.
pub fn dynamic_broker_definition(name: &str) -> Option<&'static ConfigDefinition> {
    broker_definition(name).or_else(|| QUOTAS.iter().find(|definition| definition.name == name))
}

/// Returns the names of the settings that set the same thing in different units, in the order of
/// their priority: the first one that is set applies. Most settings have only their own name.
pub(super) fn names_by_unit(definition: &'static ConfigDefinition) -> &'static [&'static str] {
    match definition.name {
        "log.retention.ms" | "log.retention.minutes" | "log.retention.hours" => &[
            "log.retention.ms",
            "log.retention.minutes",
            "log.retention.hours",
        ],
        "log.roll.ms" | "log.roll.hours" => &["log.roll.ms", "log.roll.hours"],
        "log.roll.jitter.ms" | "log.roll.jitter.hours" => {
            &["log.roll.jitter.ms", "log.roll.jitter.hours"]
        }
        "log.flush.interval.ms" | "log.flush.scheduler.interval.ms" => {
            &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"]
        }
        _ => std::slice::from_ref(&definition.name),
    }
}

/// How the leader chooses the replica that a consumer reads from (`replica.selector.class`,
/// KIP-392).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaSelector {
    Leader,
    /// An up-to-date replica in the consumer's rack, if there is one.
    RackAware,
}

impl ReplicaSelector {
    fn from_class_name(class: Option<&str>) -> Result<Self, String> {
        match class {
            None | Some("" | "org.apache.kafka.common.replica.LeaderSelector") => Ok(Self::Leader),
            Some("org.apache.kafka.common.replica.RackAwareReplicaSelector") => Ok(Self::RackAware),
            Some(other) => Err(format!(
                "replica.selector.class={other} is not supported; it must be \
                 org.apache.kafka.common.replica.LeaderSelector or \
                 org.apache.kafka.common.replica.RackAwareReplicaSelector"
            )),
        }
    }
}

impl BrokerConfig {
    pub fn has_authorizer(&self) -> bool {
        !self.authorizer_class_name.is_empty()
    }

    /// The setting `replica.selector.class`.
    pub fn replica_selector(&self) -> ReplicaSelector {
        ReplicaSelector::from_class_name(self.replica_selector_class.as_deref())
            .expect("the class is supported because `check` rejects all others")
    }

    /// Checks rules that the validators of single settings cannot express.
    pub fn check(&self) -> Result<(), String> {
        let check_retention = |name: &str, age: Option<i64>| match age {
            Some(age) if age == 0 || age < -1 => {
                Err(format!("{name}={age} must be -1 or at least 1"))
            }
            _ => Ok(()),
        };
        check_retention("log.retention.ms", self.log_retention_ms)?;
        check_retention(
            "log.retention.minutes",
            self.log_retention_minutes.map(i64::from),
        )?;
        check_retention(
            "log.retention.hours",
            Some(i64::from(self.log_retention_hours)),
        )?;
        if self.log_roll_ms.is_some_and(|age| age < 1) {
            return Err("log.roll.ms must be at least 1".to_owned());
        }
        let check_range = |min_name: &str, min: i64, max_name: &str, max: i64| {
            if min <= max {
                Ok(())
            } else {
                Err(format!("{min_name}={min} is more than {max_name}={max}"))
            }
        };
        check_range(
            "group.min.session.timeout.ms",
            i64::from(self.group_min_session_timeout_ms),
            "group.max.session.timeout.ms",
            i64::from(self.group_max_session_timeout_ms),
        )?;
        ReplicaSelector::from_class_name(self.replica_selector_class.as_deref())?;
        super::topic_rules::check_rules(self)?;
        check_range(
            "log.cleaner.min.compaction.lag.ms",
            self.log_cleaner_min_compaction_lag_ms,
            "log.cleaner.max.compaction.lag.ms",
            self.log_cleaner_max_compaction_lag_ms,
        )
    }
}
