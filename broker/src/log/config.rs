//! Settings of logs. Names and meanings are Kafka's.

use std::sync::Arc;

use chronik_base::record::{Compression, CompressionLevels, TimestampType};

/// `cleanup.policy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Old segments are removed by age and size.
    pub delete: bool,
    /// Only the newest record of each key is kept.
    pub compact: bool,
}

/// `compression.type` of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicCompression {
    /// Batches keep the codec that their producer chose.
    Producer,
    /// Batches are recompressed with this codec if their producer chose another.
    Always(Compression),
}

/// The settings of tiered storage (KIP-405).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TieringConfig {
    /// `remote.storage.enable`.
    pub is_tiered: bool,
    /// `remote.log.copy.disable`.
    pub is_copy_disabled: bool,
    /// `local.retention.bytes`, or the setting that it refers to; `None` is unlimited.
    pub local_retention_bytes: Option<u64>,
    /// `local.retention.ms`, or the setting that it refers to; `None` is unlimited.
    pub local_retention_ms: Option<u64>,
    /// `follower.fetch.last.tiered.offset.enable`, the same for all topics of a node.
    pub starts_at_remote_end: bool,
}

/// The subject of the schema registry under which the schema of a key or a value must be registered.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum RequiredSubject {
    Named(Arc<str>),
    /// This prefix, followed by the name of the schema's record.
    OfRecord {
        prefix: Arc<str>,
    },
}

/// `confluent.key.schema.validation` and `confluent.value.schema.validation`, with their strategies.
/// The log does not know the registry, so Produce applies them, through a [`super::RecordCheck`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaValidation {
    pub key: Option<RequiredSubject>,
    pub value: Option<RequiredSubject>,
}

/// What the logs of a node may expect of its object store. The default is for a node without one.
#[derive(Debug, Clone, Copy)]
pub struct RemotePolicy {
    /// Whether local retention may rely on the store: only while this cluster owns its prefix.
    pub may_remove: bool,
    /// Tells the topics that are uploaded. Their compaction stays below the remote end.
    pub is_backed_up: fn(&str) -> bool,
    /// How long compaction waits for a remote end that does not move.
    pub max_compaction_delay_ms: u64,
}

impl Default for RemotePolicy {
    fn default() -> Self {
        Self {
            may_remove: false,
            is_backed_up: |_| false,
            max_compaction_delay_ms: 60 * 60 * 1000,
        }
    }
}

/// The settings of a topic that concern its logs, with the broker's defaults applied.
#[derive(Debug, Clone, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`.
    pub segment_bytes: u32,
    /// `segment.ms`.
    pub segment_ms: i64,
    /// `segment.jitter.ms`.
    pub segment_jitter_ms: i64,
    /// `retention.bytes`; `None` is unlimited.
    pub retention_bytes: Option<u64>,
    /// `retention.ms`; `None` is unlimited.
    pub retention_ms: Option<u64>,
    /// `cleanup.policy`.
    pub cleanup_policy: CleanupPolicy,
    /// `max.message.bytes`.
    pub max_message_bytes: u32,
    /// `chronik.max.decompressed.batch.bytes`, the same for all topics of a node.
    pub max_decompressed_batch_bytes: u32,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// `compression.type`.
    pub compression: TopicCompression,
    /// `compression.gzip.level`, `compression.lz4.level`, `compression.zstd.level`.
    pub compression_levels: CompressionLevels,
    /// `index.interval.bytes`.
    pub index_interval_bytes: u32,
    /// `min.cleanable.dirty.ratio`.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`.
    pub min_compaction_lag_ms: u64,
    /// `max.compaction.lag.ms`.
    pub max_compaction_lag_ms: u64,
    /// `delete.retention.ms`.
    pub delete_retention_ms: u64,
    /// `file.delete.delay.ms`.
    pub file_delete_delay_ms: u64,
    pub tiering: TieringConfig,
    /// `None` if neither keys nor values need a schema.
    pub schema_validation: Option<Arc<SchemaValidation>>,
}

impl LogConfig {
    /// The settings of a log from the start of the node until the first metadata image has the
    /// topic's own. Nothing is deleted or compacted meanwhile, because the topic may keep it.
    pub(super) fn before_metadata() -> Self {
        Self {
            cleanup_policy: CleanupPolicy {
                delete: false,
                compact: false,
            },
            ..Self::default()
        }
    }

    /// The age at which the active segment is sealed, without jitter. In a compacted topic
    /// `max.compaction.lag.ms` limits it too, because the active segment is never compacted.
    pub fn max_segment_ms(&self) -> i64 {
        let max_lag_ms = i64::try_from(self.max_compaction_lag_ms).unwrap_or(i64::MAX);
        if self.cleanup_policy.compact {
            self.segment_ms.min(max_lag_ms)
        } else {
            self.segment_ms
        }
    }

    /// How long a record may stay, because only whole segments are deleted. `None` if there is no limit.
    pub fn longest_lifetime_ms(&self) -> Option<i64> {
        let retention_ms = self.retention_ms.filter(|_| self.cleanup_policy.delete)?;
        Some(self.max_segment_ms().saturating_add_unsigned(retention_ms))
    }

    /// The size limit of a produced batch's records after decompression. It grows with
    /// `max.message.bytes`, so that a topic for large batches needs no other setting.
    pub fn decompressed_size_limit(&self) -> usize {
        let usual_limit = 8 * self.max_message_bytes as usize;
        usual_limit.max(self.max_decompressed_batch_bytes as usize)
    }
}

/// Settings that all logs of a node share.
#[derive(Debug, Clone)]
pub struct LogManagerOptions {
    /// `log.retention.check.interval.ms`.
    pub retention_check_interval_ms: u64,
    /// `log.cleaner.backoff.ms`.
    pub cleaner_backoff_ms: u64,
    /// `log.cleaner.dedupe.buffer.size`, bytes.
    pub cleaner_dedupe_bytes: u64,
    /// `log.cleaner.threads`, at least 1.
    pub cleaner_threads: usize,
    /// The number of threads that open the logs at the start, at least 1.
    pub recovery_threads: usize,
    /// The most that is read ahead of all sequential readers together.
    pub read_ahead_bytes: u64,
    /// Tells the topics that are compacted by a thread of their own.
    pub is_internal_topic: fn(&str) -> bool,
    /// `log.cleaner.io.max.bytes.per.second`; `None` is unlimited.
    pub cleaner_io_bytes_per_second: Option<u64>,
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration_ms: u64,
    /// `chronik.max.producer.states`, for the logs of all data directories.
    pub max_producer_states: u64,
    /// `chronik.producer.eviction.idle.ms`.
    pub producer_eviction_idle_ms: u64,
}

impl Default for LogConfig {
    /// Kafka's defaults.
    fn default() -> Self {
        const DAY_MS: u64 = 24 * 60 * 60 * 1000;
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 7 * DAY_MS as i64,
            segment_jitter_ms: 0,
            retention_bytes: None,
            retention_ms: Some(7 * DAY_MS),
            cleanup_policy: CleanupPolicy {
                delete: true,
                compact: false,
            },
            max_message_bytes: 1_048_588,
            max_decompressed_batch_bytes: 64 << 20,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 60 * 60 * 1000,
            compression: TopicCompression::Producer,
            compression_levels: CompressionLevels::default(),
            index_interval_bytes: 4096,
            min_cleanable_dirty_ratio: 0.5,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX as u64,
            delete_retention_ms: DAY_MS,
            file_delete_delay_ms: 60_000,
            tiering: TieringConfig::default(),
            schema_validation: None,
        }
    }
}
