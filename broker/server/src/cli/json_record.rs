//! A record as JSON.

use bytes::Bytes;
use chronik_client::records::ConsumerRecord;
use serde::Serialize;

/// The JSON form of a record. Bytes that are not UTF-8 are replaced.
#[derive(Debug, Serialize)]
pub(super) struct JsonRecord {
    pub(super) offset: i64,
    /// Milliseconds since the Unix epoch.
    pub(super) timestamp: i64,
    pub(super) key: Option<String>,
    pub(super) value: Option<String>,
    headers: Vec<(String, Option<String>)>,
}

impl From<&ConsumerRecord> for JsonRecord {
    fn from(record: &ConsumerRecord) -> Self {
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        Self {
            offset: record.offset,
            timestamp: record.timestamp_ms,
            key: record.key.as_ref().map(text),
            value: record.value.as_ref().map(text),
            headers: record
                .headers
                .iter()
                .map(|(name, value)| (name.clone(), value.as_ref().map(text)))
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn null_and_bytes_that_are_not_text_are_told_apart() {
        let record = ConsumerRecord {
            offset: 1,
            timestamp_ms: 2,
            key: None,
            value: Some(Bytes::from_static(b"a\xff")),
            headers: vec![("h".to_owned(), None)],
        };
        assert_eq!(
            serde_json::to_string(&JsonRecord::from(&record)).expect("strings and numbers"),
            r#"{"offset":1,"timestamp":2,"key":null,"value":"a�","headers":[["h",null]]}"#
        );
    }
}
