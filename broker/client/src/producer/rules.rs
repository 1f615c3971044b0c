//! The settings of a topic that concern its producers.

use std::sync::Arc;

use chronik_base::record::Compression;
use chronik_base::record::batch::HEADER_BYTES;
use chronik_protocol::ErrorCode;

use crate::admin::topic_configs;
use crate::records::{self, MAX_RECORD_BYTES, ProducerRecord};
use crate::retry::retry;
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
            max_message_bytes: value("max.message.bytes").parse().ok(),
            needs_keys: value("cleanup.policy").contains("compact"),
            replaces_timestamps: value("message.timestamp.type") == "LogAppendTime",
            retention_ms: (value("retention.ms").parse().ok()).filter(|ms| deletes && *ms >= 0),
        })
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
