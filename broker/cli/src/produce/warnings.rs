//! Notes about records that are written, but probably not as the user expects.

use std::collections::BTreeSet;

use chronik_client::json_record::{ImportedRecord, RecordReader};
use chronik_client::producer::TopicRules;
use chronik_client::units::LIKELY_SECONDS;

use super::input::Input;

/// The default of `retention.ms`.
const DEFAULT_RETENTION_MS: i64 = 7 * 86_400_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Warning {
    Binary,
    Export,
    SeveralTopics,
    ReplacedTimestamp,
    UnknownRetention,
    Seconds,
}

/// Finds each kind of warning once.
pub(super) struct Warnings {
    rules: TopicRules,
    is_lines: bool,
    first_topic: Option<String>,
    given: BTreeSet<Warning>,
}

impl Warnings {
    pub(super) fn new(rules: TopicRules, input: &Input) -> Self {
        Self {
            rules,
            is_lines: matches!(input, Input::Lines { .. }),
            first_topic: None,
            given: BTreeSet::new(),
        }
    }

    /// Lines that are encoded with a schema are JSON on purpose, and binary afterwards.
    pub(super) fn allow_any_lines(&mut self) {
        self.is_lines = false;
    }

    /// The new warnings about a record.
    pub(super) fn check(&mut self, record: &ImportedRecord, now_ms: i64) -> Vec<String> {
        let mut found = Vec::new();
        let mut warn = |warning, text: &dyn Fn() -> String| {
            if self.given.insert(warning) {
                found.push(text());
            }
        };
        let (line, value) = (record.line, record.value.as_deref().unwrap_or_default());
        if self.is_lines && std::str::from_utf8(value).is_err() {
            warn(Warning::Binary, &|| {
                format!(
                    "line {line} is not UTF-8, and is written as it is; binary data needs --file, or it is cut at each line end"
                )
            });
        }
        if self.is_lines && line == 1 && is_exported(value) {
            warn(Warning::Export, &|| {
                "line 1 looks like an exported record, and is written as one value; to import records, use --input json".to_owned()
            });
        }
        if let Some(topic) = &record.topic {
            let first = self.first_topic.get_or_insert_with(|| topic.clone());
            if first != topic {
                warn(Warning::SeveralTopics, &|| {
                    format!(
                        "the input has records of several topics ({first}, {topic}); all go to this one"
                    )
                });
            }
        }
        // It is not refused, because an exported record may really have such a timestamp.
        if let Some(ms) = record.timestamp_ms.filter(|ms| LIKELY_SECONDS.contains(ms)) {
            warn(Warning::Seconds, &|| {
                format!(
                    "line {line}: the timestamp {ms} looks like seconds, but is taken as milliseconds, a time before 1974"
                )
            });
        }
        match record.timestamp_ms {
            Some(_) if self.rules.replaces_timestamps => {
                warn(Warning::ReplacedTimestamp, &|| {
                    "the topic has message.timestamp.type=LogAppendTime, so the timestamps of the records are lost".to_owned()
                });
            }
            Some(ms)
                if !self.rules.is_known && (0..now_ms - DEFAULT_RETENTION_MS).contains(&ms) =>
            {
                warn(Warning::UnknownRetention, &|| {
                    "records are older than the default retention of 7d, and may be deleted within minutes; to check the topic's own, this needs DESCRIBE_CONFIGS on it".to_owned()
                });
            }
            _ => {}
        }
        found
    }
}

fn is_exported(line: &[u8]) -> bool {
    let record = RecordReader::new(line).read();
    matches!(record, Ok(Some(it)) if it.topic.is_some() && it.partition.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The warnings about some exported records, a week after the time 10 000.
    fn warnings(rules: TopicRules, json: &str) -> Vec<String> {
        let mut warnings = Warnings::new(rules, &Input::Json);
        let mut reader = RecordReader::new(json.as_bytes());
        let records = std::iter::from_fn(|| reader.read().unwrap());
        records
            .flat_map(|it| warnings.check(&it, 10_000 + DEFAULT_RETENTION_MS))
            .collect()
    }

    #[test]
    fn timestamps_that_are_replaced_or_in_seconds_are_reported_once() {
        let at = |ms: i64| format!(r#"{{"timestamp":{ms},"value":""}}"#).repeat(2);
        let rules = |replaces_timestamps| TopicRules {
            replaces_timestamps,
            is_known: true,
            ..TopicRules::default()
        };
        assert!(warnings(rules(false), &(at(9_000) + &at(-1))).is_empty());
        let old = warnings(TopicRules::default(), &at(9_999));
        assert!(matches!(&old[..], [it] if it.contains("DESCRIBE_CONFIGS")));
        assert!(warnings(TopicRules::default(), &at(10_000)).is_empty());
        let seconds = warnings(rules(false), &at(1_798_264_800));
        assert!(matches!(&seconds[..], [it] if it.contains("looks like seconds")));
        let replaced = warnings(rules(true), &at(0));
        assert!(matches!(&replaced[..], [it] if it.contains("LogAppendTime")));
    }

    #[test]
    fn records_of_several_topics_are_reported() {
        let of = |topic: &str| format!(r#"{{"topic":"{topic}","value":""}}"#);
        assert!(warnings(TopicRules::default(), &of("a").repeat(2)).is_empty());
        let mixed = warnings(TopicRules::default(), &(of("a") + &of("b")));
        assert!(matches!(&mixed[..], [it] if it.contains("(a, b)")));
    }
}
