//! The settings of a topic that concern its producers.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::record::Compression;
use chronik_base::record::batch::HEADER_BYTES;
use chronik_protocol::ErrorCode;

use crate::admin::topic_configs;
use crate::records::{self, MAX_RECORD_BYTES, ProducerRecord};
use crate::retry::retry;
use crate::units::{LIKELY_SECONDS, format_duration};
use crate::{ClientError, NetworkClient};

/// The message for a record without a key in a compacted topic.
pub(super) const MISSING_KEY: &str = "the topic is compacted, so each record needs a key";

/// Whether a record was refused because it has no key.
pub fn is_missing_key(error: &ClientError) -> bool {
    matches!(error, ClientError::Refused { message, .. } if message == MISSING_KEY)
}

/// What a topic demands of records, and does with them. All of it is unknown to a client that may
/// not describe the topic's settings; then only the broker checks the records.
#[derive(Debug, Clone, Default)]
pub struct TopicRules {
    pub is_known: bool,
    /// The largest size of a batch, after compression.
    pub max_message_bytes: Option<usize>,
    pub needs_keys: bool,
    /// Whether the broker replaces the timestamps of records with its own time.
    pub replaces_timestamps: bool,
    /// The age at which records are deleted.
    pub retention_ms: Option<i64>,
}

impl TopicRules {
    pub(super) async fn fetch(
        client: &Arc<NetworkClient>,
        topic: &str,
    ) -> Result<Self, ClientError> {
        let configs = match retry(client, || topic_configs(client, topic)).await {
            // The right to write does not include the right to see the settings.
            Err(why) if why.is(ErrorCode::TopicAuthorizationFailed) => return Ok(Self::default()),
            configs => configs?,
        };
        let value = |name: &str| {
            let config = configs.iter().find(|config| config.name.as_str() == name);
            config
                .and_then(|it| it.value.as_deref())
                .unwrap_or_default()
        };
        let deletes = value("cleanup.policy").contains("delete");
        Ok(Self {
            is_known: true,
            max_message_bytes: value("max.message.bytes").parse().ok(),
            needs_keys: value("cleanup.policy").contains("compact"),
            replaces_timestamps: value("message.timestamp.type") == "LogAppendTime",
            retention_ms: (value("retention.ms").parse().ok()).filter(|ms| deletes && *ms >= 0),
        })
    }

    /// Refuses a timestamp that retention has passed already. A broker would store the record, and delete it
    /// within minutes.
    pub fn check_timestamp(&self, ms: i64, now_ms: i64) -> Result<(), String> {
        let retention = self.retention_ms.filter(|_| !self.replaces_timestamps);
        let Some(retention) = retention.filter(|it| (0..now_ms - it).contains(&ms)) else {
            return Ok(());
        };
        let hint = if LIKELY_SECONDS.contains(&ms) {
            ", which looks like seconds but counts milliseconds,"
        } else {
            ""
        };
        Err(format!(
            "the timestamp {ms}{hint} is older than the topic's retention.ms ({}), so the record has expired already",
            format_duration(Duration::from_millis(retention.unsigned_abs()))
        ))
    }

    /// The largest size of the records of a batch.
    pub(super) fn batch_bytes(&self, compression: Compression) -> usize {
        let limit = self.max_message_bytes.unwrap_or(MAX_RECORD_BYTES);
        // Compression makes random data a little larger.
        let reserve = match compression {
            Compression::None => 0,
            _ => limit / 16 + 32,
        };
        limit.saturating_sub(HEADER_BYTES + reserve)
    }

    /// Finds what the broker would refuse a record for. Once a record is sent, it is too late to
    /// hold back those after it.
    pub(super) fn check(
        &self,
        record: &ProducerRecord,
        compression: Compression,
    ) -> Result<(), (ErrorCode, String)> {
        if self.needs_keys && record.key.is_none() {
            return Err((ErrorCode::InvalidRecord, MISSING_KEY.to_owned()));
        }
        if record.size() <= self.batch_bytes(compression) {
            return Ok(());
        }
        let size = records::encode(std::slice::from_ref(record), compression, None).len();
        let limit = match self.max_message_bytes {
            Some(limit) if size > limit => format!("the topic's max.message.bytes is {limit}"),
            _ if size > MAX_RECORD_BYTES => format!("a request holds only {MAX_RECORD_BYTES}"),
            _ => return Ok(()),
        };
        Err((
            ErrorCode::MessageTooLarge,
            format!("the record takes {size} bytes, and {limit}"),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_is_refused_only_if_retention_would_delete_its_record() {
        let check = |retention_ms, replaces_timestamps, ms| {
            let rules = TopicRules {
                replaces_timestamps,
                retention_ms,
                ..TopicRules::default()
            };
            rules.check_timestamp(ms, 10_000)
        };
        let expired = check(Some(1000), false, 8_999).unwrap_err();
        assert!(expired.contains("retention.ms (1s)"), "{expired}");
        assert_eq!(check(Some(1000), false, 9_000), Ok(()));
        assert_eq!(check(Some(1000), false, -1), Ok(()));
        assert_eq!(check(Some(1000), true, 0), Ok(()));
        assert_eq!(check(Some(i64::MAX), false, 0), Ok(()));
        assert_eq!(check(None, false, 0), Ok(()));
    }

    #[test]
    fn a_record_is_too_large_exactly_if_its_batch_is() {
        let rules = TopicRules {
            max_message_bytes: Some(1000),
            ..TopicRules::default()
        };
        for length in 850..1100 {
            let record = ProducerRecord {
                value: Some(vec![b'a'; length].into()),
                ..ProducerRecord::default()
            };
            let batch = records::encode(std::slice::from_ref(&record), Compression::None, None);
            let checked = rules.check(&record, Compression::None);
            assert_eq!(checked.is_ok(), batch.len() <= 1000, "{length}");
            assert_eq!(rules.check(&record, Compression::Zstd), Ok(()));
        }
    }
}
