//! Finds records that the source has below the start of their copy (mirroring rule 9). No fetch ever
//! brings them. An adopted topic may lack them, and so may one that an earlier release has copied.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use chronik_base::ids::{Offset, TopicPartition};
use chronik_client::ClientError;
use chronik_core::metadata::Topic;
use chronik_core::metadata::mirror::MirrorTopic;
#[cfg(any(test, feature = "testing"))]
use chronik_core::planted_bugs::{PlantedBug, is_planted};

use super::retention::Retention;
use super::topics::original;
use crate::findings::{explained, some_of};
use crate::proto::LeaderReport;
use crate::source_admin::{Bound, PartitionKey, PartitionResults, SourceAdmin, SourceCluster};

pub(super) const COPY_AGAIN: &str = "to copy the topic again, pause it and delete it here, which drops divergent records and rules out reverse";
pub(crate) const NO_LEADER: &str =
    "it has no leader here that answers; see: chronik cluster status";

/// Offsets of partitions, in words for users.
#[derive(Debug, Default)]
pub(crate) struct OffsetRanges(BTreeMap<String, Vec<String>>);

impl OffsetRanges {
    /// Leaves an empty range out.
    pub(crate) fn add(&mut self, (topic, index): &PartitionKey, offsets: Range<i64>) {
        if !offsets.is_empty() {
            let (first, last) = (offsets.start, offsets.end - 1);
            let ranges = self.0.entry(topic.clone()).or_default();
            ranges.push(format!("{first} to {last} of partition {index}"));
        }
    }

    pub(crate) fn by_topic(&self) -> impl Iterator<Item = (&str, String)> {
        (self.0.iter()).map(|(topic, ranges)| (topic.as_str(), some_of(ranges)))
    }
}

#[derive(Debug, Default)]
pub(super) struct LogStarts {
    pub(super) lacking: OffsetRanges,
    /// The topics that lack records which the source may delete at any time. Each cluster deletes whole
    /// segments, so that is common after a fail-back.
    pub(super) expired: BTreeSet<String>,
    /// The partitions that could not be compared, and why.
    pub(super) unknown: Vec<(PartitionKey, String)>,
}

impl LogStarts {
    /// What is missing, by topic.
    pub(super) fn lacks(&self) -> Vec<(String, String)> {
        let lacks = self.lacking.by_topic().map(|(topic, ranges)| {
            let lack = format!("it lacks offsets that the source still has: {ranges}");
            (topic.to_owned(), lack)
        });
        lacks.collect()
    }
}

/// What the source has below the start of a log.
struct Gap {
    offsets: Range<i64>,
    /// The size of the log here.
    bytes_after: u64,
}

/// `leaders` were asked before the source, so its retention can't look like a loss.
pub(super) async fn compare_log_starts(
    source_admin: &SourceAdmin,
    source: &SourceCluster,
    topics: &[(&Topic, &MirrorTopic)],
    leaders: &BTreeMap<TopicPartition, LeaderReport>,
    now_ms: i64,
) -> LogStarts {
    let mut found = LogStarts::default();
    let mut starts: BTreeMap<PartitionKey, (i64, u64)> = BTreeMap::new();
    for (topic, state) in topics {
        let is_same = original(source, topic, state).is_some();
        for (id, _) in topic.indexed().filter(|_| is_same) {
            let key = (topic.name.to_string(), id.partition.get());
            match leaders.get(&id) {
                Some(leader) if leader.log_start > 0 => {
                    starts.insert(key, (leader.log_start, leader.bytes));
                }
                Some(_) => {}
                None => found.unknown.push((key, NO_LEADER.to_owned())),
            }
        }
    }
    let keys: Vec<_> = starts.keys().cloned().collect();
    let mut gaps = BTreeMap::new();
    for (key, answer) in source_admin.offsets(source, &keys, Bound::LogStart).await {
        let (here, bytes_after) = starts[&key];
        match answer {
            Ok(there) if there.get() < here => {
                let offsets = there.get()..here;
                gaps.insert(
                    key,
                    Gap {
                        offsets,
                        bytes_after,
                    },
                );
            }
            Ok(_) => {}
            Err(why) => {
                let why = format!("its start at the source is unknown: {}", explained(&why));
                found.unknown.push((key, why));
            }
        }
    }
    #[cfg(any(test, feature = "testing"))]
    let now_ms = if is_planted(PlantedBug::ExpiredRecordsAreLoss) {
        0
    } else {
        now_ms
    };
    Box::pin(found.add_gaps(source_admin, source, &gaps, now_ms)).await;
    found
}

impl LogStarts {
    /// Asks the source whether its retention has passed the gaps. The copied settings may be out of date.
    async fn add_gaps(
        &mut self,
        source_admin: &SourceAdmin,
        source: &SourceCluster,
        gaps: &BTreeMap<PartitionKey, Gap>,
        now_ms: i64,
    ) {
        let mut names: Vec<String> = gaps.keys().map(|key| key.0.clone()).collect();
        names.dedup();
        let described = source_admin.settings(&names).await;
        let mut searches = Vec::new();
        for (key, gap) in gaps {
            let settings = described.as_ref().and_then(|it| it[&key.0].as_ref());
            let retention = match settings {
                Ok(settings) => Retention::at_source(settings),
                Err(why) => {
                    let why = format!("its retention at the source is unknown: {}", explained(why));
                    self.unknown.push((key.clone(), why));
                    continue;
                }
            };
            if retention.is_filled_by(gap.bytes_after) {
                self.expired.insert(key.0.clone());
            } else if let Some(oldest_ms) = retention.oldest_ms(now_ms) {
                searches.push((key.clone(), Bound::Time(oldest_ms)));
            } else {
                self.lacking.add(key, gap.offsets.clone());
            }
        }
        let keys: Vec<PartitionKey> = searches.iter().map(|it| it.0.clone()).collect();
        let kept = source_admin.offsets_of_each(source, searches).await;
        // That search also passes the records without timestamps. If the gap has none with one, the
        // source may just have deleted it, so its start is asked for again.
        let timed = source_admin.offsets(source, &keys, Bound::Time(0)).await;
        let starts = source_admin.offsets(source, &keys, Bound::LogStart).await;
        for key in keys {
            let offsets = gaps[&key].offsets.clone();
            let is_in_gap = |found: &PartitionResults<Offset>| {
                found[&key].clone().map(|it| it.get() < offsets.end)
            };
            let is_lacking = || -> Result<bool, ClientError> {
                Ok(is_in_gap(&kept)? || (!is_in_gap(&timed)? && is_in_gap(&starts)?))
            };
            match is_lacking() {
                Ok(true) => self.lacking.add(&key, offsets),
                Ok(false) => {
                    self.expired.insert(key.0);
                }
                Err(why) => {
                    let why = format!("the age of its records is unknown: {}", explained(&why));
                    self.unknown.push((key, why));
                }
            }
        }
    }
}
