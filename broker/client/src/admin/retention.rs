//! Works out how many records a change of a topic's settings would delete.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Setting;
use crate::offsets::{OffsetSpec, TopicPartition, list_offsets_of_led};
use crate::{ClientError, NetworkClient, TopicMetadata};

/// The settings of a topic that decide which records stay.
pub const RETENTION_SETTINGS: [&str; 6] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "remote.storage.enable",
    "min.compaction.lag.ms",
    "delete.retention.ms",
];

struct Policy {
    /// `None` stands for no limit, also if the policy lacks `delete`.
    max_age_ms: Option<i64>,
    max_bytes: Option<i64>,
    /// How long compaction spares records and tombstones. `None` without compaction.
    compaction_delays_ms: [Option<i64>; 2],
    is_tiered: bool,
}

impl Policy {
    fn new<'a>(value_of: impl Fn(&str) -> Option<&'a str>) -> Self {
        let [policy, ms, bytes, tiered, lag, tombstones] =
            RETENTION_SETTINGS.map(|name| value_of(name).unwrap_or_default().trim());
        let has = |wanted| policy.split(',').any(|it| it.trim() == wanted);
        let limit = |text: &str| text.parse().ok().filter(|it| *it >= 0 && has("delete"));
        let delay = |text: &str| has("compact").then(|| text.parse().unwrap_or(0));
        Self {
            max_age_ms: limit(ms),
            max_bytes: limit(bytes),
            compaction_delays_ms: [delay(lag), delay(tombstones)],
            is_tiered: tiered.eq_ignore_ascii_case("true"),
        }
    }
}

/// The new limit, if it is lower.
fn tighter(old: Option<i64>, new: Option<i64>) -> Option<i64> {
    new.filter(|new| old.is_none_or(|old| *new < old))
}

/// The ways in which new settings keep less than those before.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct StricterRetention {
    max_age_ms: Option<i64>,
    max_bytes: Option<i64>,
    drops_remote: bool,
    is_uncountable: bool,
}

/// What a change would delete. Both numbers count offsets, some of which may have no record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordLoss {
    /// `None` if it can't be known. Whole segments are deleted, so it may be less at first.
    pub records: Option<i64>,
    pub of_records: i64,
}

impl RecordLoss {
    pub fn is_nothing(self) -> bool {
        self.records == Some(0) || self.of_records == 0
    }

    /// The loss of a whole topic.
    pub async fn of_topic(
        client: &Arc<NetworkClient>,
        topic: &TopicMetadata,
    ) -> Result<Self, ClientError> {
        let nothing_stricter = StricterRetention::default();
        let of_records = nothing_stricter
            .loss(client, topic, &BTreeMap::new(), 0)
            .await?
            .of_records;
        Ok(Self {
            records: Some(of_records),
            of_records,
        })
    }
}

impl StricterRetention {
    /// `None` if a topic with these `settings` keeps as much after the `changes`. A new value that is not
    /// known is `None`, and may delete anything.
    pub fn after(settings: &[Setting], changes: &[(&str, Option<String>)]) -> Option<Self> {
        let current = |name: &str| settings.iter().find(|it| it.name == name)?.value.as_deref();
        let changed = |name: &str| changes.iter().find(|it| it.0 == name)?.1.as_deref();
        let (old, new) = (
            Policy::new(current),
            Policy::new(|it| changed(it).or(current(it))),
        );
        let mut delays = old
            .compaction_delays_ms
            .into_iter()
            .zip(new.compaction_delays_ms);
        let is_unknown = |(name, value): &(&str, Option<String>)| {
            value.is_none() && RETENTION_SETTINGS.contains(name)
        };
        let max_bytes = tighter(old.max_bytes, new.max_bytes);
        let stricter = Self {
            max_age_ms: tighter(old.max_age_ms, new.max_age_ms),
            max_bytes,
            drops_remote: old.is_tiered && !new.is_tiered,
            // How many records a key has is not known, and neither is the size of a tiered partition.
            is_uncountable: delays.any(|(old, new)| tighter(old, new).is_some())
                || (old.is_tiered && max_bytes.is_some())
                || changes.iter().any(is_unknown),
        };
        (stricter != Self::default()).then_some(stricter)
    }

    /// Whether [`Self::loss`] can count only with the sizes of the partitions.
    pub fn needs_sizes(&self) -> bool {
        self.max_bytes.is_some() && !self.is_uncountable
    }

    /// `sizes` has the bytes of each partition, if they are known. All records count as being of one size.
    pub async fn loss(
        &self,
        client: &Arc<NetworkClient>,
        topic: &TopicMetadata,
        sizes: &BTreeMap<i32, u64>,
        now_ms: i64,
    ) -> Result<RecordLoss, ClientError> {
        let partitions = topic
            .partitions
            .iter()
            .map(|it| (topic.name.clone(), it.index));
        let partitions: Vec<TopicPartition> = partitions.collect();
        let list = |spec| list_offsets_of_led(client, &partitions, spec);
        let (starts, ends) = (
            list(OffsetSpec::Earliest).await?,
            list(OffsetSpec::Latest).await?,
        );
        // For each limit, the first offset that stays in each partition.
        let mut new_starts = Vec::new();
        if let Some(ms) = self.max_age_ms {
            new_starts.push(list(OffsetSpec::Timestamp(now_ms.saturating_sub(ms).max(0))).await?);
        }
        if self.drops_remote {
            new_starts.push(list(OffsetSpec::EarliestLocal).await?);
        }
        let (mut records, mut of_records) = ((!self.is_uncountable).then_some(0), 0);
        for partition in &partitions {
            let offset_in = |offsets: &BTreeMap<TopicPartition, i64>| {
                offsets
                    .get(partition)
                    .copied()
                    .ok_or_else(|| ClientError::NoLeader {
                        topic: topic.name.clone(),
                        partition: partition.1,
                    })
            };
            let start = offset_in(&starts)?;
            let count = (offset_in(&ends)? - start).max(0);
            let mut deleted = 0;
            for offsets in &new_starts {
                deleted = match offset_in(offsets)? {
                    // No record is that new.
                    ..0 => count,
                    first => deleted.max(first - start).min(count),
                };
            }
            let by_size = self.max_bytes.map_or(Some(0), |max| {
                let kept_share = max as f64 / (*sizes.get(&partition.1)?).max(1) as f64;
                Some(count - (count as f64 * kept_share.min(1.0)) as i64)
            });
            records = records
                .zip(by_size)
                .map(|(sum, by_size)| sum + deleted.max(by_size));
            of_records += count;
        }
        Ok(RecordLoss {
            records,
            of_records,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::ConfigSource;

    /// Whether the change can delete records, and if so, whether they can be counted.
    fn judge(policy: &str, name: &str, value: Option<&str>) -> Option<bool> {
        let values = [policy, "1000", "-1", "false", "500", "500"];
        let setting = |(name, value): (&str, &str)| Setting {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            source: ConfigSource::Topic,
            read_only: false,
            sensitive: false,
        };
        let settings = Vec::from_iter(RETENTION_SETTINGS.into_iter().zip(values).map(setting));
        let stricter = StricterRetention::after(&settings, &[(name, value.map(str::to_owned))]);
        stricter.map(|it| !it.is_uncountable)
    }

    #[test]
    fn only_a_change_that_keeps_less_is_stricter() {
        for (policy, name, value, expected) in [
            ("delete", "retention.ms", Some("999"), Some(true)),
            ("delete", "retention.ms", Some("1000"), None),
            ("delete", "retention.ms", Some("-1"), None),
            ("delete", "retention.ms", None, Some(false)),
            ("delete", "retention.bytes", Some("5"), Some(true)),
            ("delete", "cleanup.policy", Some("compact"), Some(false)),
            ("delete", "min.compaction.lag.ms", Some("0"), None),
            ("delete", "segment.ms", None, None),
            ("compact", "retention.ms", Some("1"), None),
            (
                "compact",
                "cleanup.policy",
                Some("compact, delete"),
                Some(true),
            ),
            ("compact", "min.compaction.lag.ms", Some("0"), Some(false)),
            ("compact", "delete.retention.ms", Some("501"), None),
        ] {
            assert_eq!(
                judge(policy, name, value),
                expected,
                "{policy} {name} {value:?}"
            );
        }
    }
}
