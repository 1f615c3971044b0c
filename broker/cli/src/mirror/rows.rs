//! A mirror and its parts as commands print them. The fields are those of the JSON output.

use chronik_base::io::printable::escape;
use chronik_client::units::format_duration;
use chronik_mirror::proto::{
    self, GroupState, MirrorPhase, NameFilter, PromotionState, Severity, TopicState,
};
use serde::Serialize;

use crate::output::{cell_or_dash, count_of, table};

#[derive(Debug, Serialize)]
pub(super) struct MirrorRow {
    pub(super) name: String,
    pub(super) source_cluster_id: String,
    pub(super) phase: &'static str,
    pub(super) source_error: Option<String>,
    pub(super) spec: SpecRow,
    pub(super) topics: Vec<TopicRow>,
    pub(super) groups: Vec<GroupRow>,
    /// How many the mirror has created or claimed.
    pub(super) acls: u32,
    pub(super) quotas: u32,
    pub(super) findings: Vec<FindingRow>,
    /// The running promotion, or else the last one.
    pub(super) promotion: Option<PromotionRow>,
}

impl From<proto::Mirror> for MirrorRow {
    fn from(it: proto::Mirror) -> Self {
        Self {
            phase: phase_name(it.phase()),
            name: it.name,
            source_cluster_id: it.source_cluster_id,
            source_error: non_empty(it.source_error),
            spec: it.spec.unwrap_or_default().into(),
            topics: rows(it.topics),
            groups: rows(it.groups),
            acls: it.acls,
            quotas: it.quotas,
            findings: rows(it.findings),
            promotion: it.promotion.map(Into::into),
        }
    }
}

pub(super) fn phase_name(phase: MirrorPhase) -> &'static str {
    match phase {
        MirrorPhase::Running => "running",
        MirrorPhase::Paused => "paused",
        MirrorPhase::Ended => "ended",
        MirrorPhase::Deleted => "deleted",
        MirrorPhase::Unspecified => "unknown",
    }
}

#[derive(Debug, Serialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are switches")]
pub(super) struct SpecRow {
    pub(super) topics: Vec<String>,
    pub(super) exclude_topics: Vec<String>,
    pub(super) groups: Vec<String>,
    pub(super) exclude_groups: Vec<String>,
    pub(super) acls: bool,
    pub(super) quotas: bool,
    pub(super) min_insync_replicas: bool,
    pub(super) skipped_principals: Vec<String>,
    pub(super) forward_produce: bool,
    pub(super) replication_factor: Option<u32>,
}

impl From<proto::MirrorSpec> for SpecRow {
    fn from(it: proto::MirrorSpec) -> Self {
        let topics: NameFilter = it.topics.unwrap_or_default();
        let groups = it.groups.unwrap_or_default();
        Self {
            topics: topics.include,
            exclude_topics: topics.exclude,
            groups: groups.include,
            exclude_groups: groups.exclude,
            acls: it.acls,
            quotas: it.quotas,
            min_insync_replicas: it.min_insync_replicas,
            skipped_principals: it.skipped_principals,
            forward_produce: it.forward_produce,
            replication_factor: it.replication_factor,
        }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct TopicRow {
    pub(super) name: String,
    pub(super) state: &'static str,
    pub(super) reason: Option<String>,
    pub(super) partition_count: u32,
    pub(super) records: u64,
    pub(super) lag_records: Option<u64>,
    pub(super) lag_ms: Option<u64>,
    pub(super) has_source_id: bool,
    pub(super) stopped_at_ms: Option<i64>,
    /// Written at the source after the promotion.
    pub(super) late_records: u64,
    pub(super) partitions: Vec<PartitionRow>,
}

impl TopicRow {
    pub(super) fn state_of(topic: &proto::MirrorTopic) -> &'static str {
        match topic.state() {
            TopicState::Mirroring => "mirroring",
            TopicState::Paused => "paused",
            TopicState::Stopping => "stopping",
            TopicState::Stopped if topic.failed_over => "failed-over",
            TopicState::Stopped => "promoted",
            TopicState::Failed => "failed",
            TopicState::Unspecified => "unknown",
        }
    }
}

impl From<proto::MirrorTopic> for TopicRow {
    fn from(it: proto::MirrorTopic) -> Self {
        Self {
            state: Self::state_of(&it),
            stopped_at_ms: (it.state() == TopicState::Stopped).then_some(it.stopped_at_ms),
            name: it.name,
            reason: non_empty(it.reason),
            partition_count: it.partition_count,
            records: it.records,
            lag_records: it.lag_records,
            lag_ms: it.lag_ms,
            has_source_id: it.has_source_id,
            late_records: it.late_records,
            partitions: rows(it.partitions),
        }
    }
}

pub(super) fn topic_table(topics: &[TopicRow]) -> String {
    let headings = ["TOPIC", "STATE", "PARTITIONS", "RECORDS", "LAG", "LAG-TIME"];
    let cells = topics.iter().map(|it| {
        vec![
            it.name.clone(),
            it.state.to_owned(),
            it.partition_count.to_string(),
            cell_or_dash(it.stopped_at_ms.is_none().then_some(it.records)),
            cell_or_dash(it.lag_records),
            cell_or_dash(it.lag_ms.map(lag_time)),
        ]
    });
    table(&headings, cells)
}

#[derive(Debug, Serialize)]
pub(super) struct PartitionRow {
    pub(super) partition: i32,
    pub(super) leader: Option<i32>,
    pub(super) start_offset: Option<i64>,
    pub(super) end_offset: Option<i64>,
    pub(super) source_end_offset: Option<i64>,
    pub(super) lag_records: Option<u64>,
    pub(super) lag_ms: Option<u64>,
    pub(super) failure: Option<String>,
    pub(super) diverged_at: Option<i64>,
    /// Of a fetch that is being retried.
    pub(super) error: Option<String>,
    pub(super) missed_offsets: u64,
}

impl From<proto::MirrorPartition> for PartitionRow {
    fn from(it: proto::MirrorPartition) -> Self {
        Self {
            partition: it.index,
            leader: it.leader,
            start_offset: it.log_start,
            end_offset: it.high_watermark,
            source_end_offset: it.source_end,
            lag_records: it.lag_records,
            lag_ms: it.lag_ms,
            failure: non_empty(it.failure),
            diverged_at: it.diverged_at,
            error: non_empty(it.error),
            missed_offsets: it.missed_offsets,
        }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct GroupRow {
    pub(super) name: String,
    pub(super) state: &'static str,
    pub(super) in_sync: bool,
    pub(super) active_at_source: bool,
    pub(super) waiting_members: u32,
    pub(super) reason: Option<String>,
}

impl From<proto::MirrorGroup> for GroupRow {
    fn from(it: proto::MirrorGroup) -> Self {
        Self {
            state: match it.state() {
                GroupState::Mirroring => "mirroring",
                GroupState::Promoted => "promoted",
                GroupState::Unspecified => "unknown",
            },
            name: it.name,
            in_sync: it.in_sync,
            active_at_source: it.active_at_source,
            waiting_members: it.waiting_members,
            reason: non_empty(it.reason),
        }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct FindingRow {
    severity: &'static str,
    subject: String,
    message: String,
}

impl From<proto::Finding> for FindingRow {
    fn from(it: proto::Finding) -> Self {
        Self {
            severity: match it.severity() {
                Severity::Error => "error",
                Severity::Warning => "warning",
                Severity::Note | Severity::Unspecified => "note",
            },
            subject: it.subject,
            message: it.message,
        }
    }
}

impl FindingRow {
    pub(super) fn line(&self) -> String {
        let (subject, message) = (escape(&self.subject), escape(&self.message));
        format!("{}: {subject}: {message}\n", self.severity)
    }
}

#[derive(Debug, Serialize)]
pub(super) struct PromotionRow {
    pub(super) state: &'static str,
    pub(super) deadline_ms: i64,
    pub(super) obstacles: Vec<String>,
    pub(super) notes: Vec<String>,
}

impl From<proto::Promotion> for PromotionRow {
    fn from(it: proto::Promotion) -> Self {
        Self {
            state: match it.state() {
                PromotionState::Verifying => "verifying",
                PromotionState::Promoted => "promoted",
                PromotionState::Refused => "refused",
                PromotionState::Cancelled => "cancelled",
                PromotionState::Unspecified => "unknown",
            },
            deadline_ms: it.deadline_ms,
            obstacles: it.obstacles,
            notes: it.notes,
        }
    }
}

/// The lag of the topics that are not promoted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(super) struct Lag {
    /// The sum over the topics whose lag is known.
    #[serde(rename = "lag_records")]
    pub(super) records: u64,
    /// Their maximum.
    #[serde(rename = "lag_ms")]
    pub(super) ms: u64,
    #[serde(rename = "topics_with_unknown_lag")]
    pub(super) unknown_topics: u64,
}

impl Lag {
    /// `None` if the mirror has ended.
    pub(super) fn of_mirror(mirror: &proto::Mirror) -> Option<Self> {
        (mirror.phase() != MirrorPhase::Ended).then(|| Self::of(&mirror.topics))
    }

    pub(super) fn of(topics: &[proto::MirrorTopic]) -> Self {
        let mut lag = Self::default();
        for topic in topics.iter().filter(|it| it.state() != TopicState::Stopped) {
            let records = topic.lag_records.unwrap_or(0);
            lag.records = lag.records.saturating_add(records);
            lag.ms = lag.ms.max(topic.lag_ms.unwrap_or(0));
            lag.unknown_topics += u64::from(topic.lag_records.is_none());
        }
        lag
    }
}

impl std::fmt::Display for Lag {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let records = count_of(self.records, "record");
        write!(f, "{records}, {}", lag_time(self.ms))?;
        match self.unknown_topics {
            0 => Ok(()),
            unknown => write!(f, ", and unknown in {}", count_of(unknown, "topic")),
        }
    }
}

/// A lag in tenths of a second, or in whole seconds from a minute on: `0.4s`, `1h2m3s`.
pub(super) fn lag_time(ms: u64) -> String {
    if ms < 60_000 {
        format!("{}.{}s", ms / 1000, ms % 1000 / 100)
    } else {
        format_duration(std::time::Duration::from_secs(ms / 1000))
    }
}

/// One line for each item, after `prefix`.
pub(super) fn lines(prefix: &str, items: &[String]) -> String {
    let mut text = String::new();
    for item in items {
        text.extend([prefix, &escape(item), "\n"]);
    }
    text
}

pub(super) fn rows<T, R: From<T>>(items: Vec<T>) -> Vec<R> {
    items.into_iter().map(R::from).collect()
}

fn non_empty(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_lag_is_not_shown_as_none() {
        let topic = |state: TopicState, lag: Option<u64>| proto::MirrorTopic {
            state: state.into(),
            lag_records: lag,
            lag_ms: lag.map(|it| it * 100),
            ..Default::default()
        };
        let topics = [
            topic(TopicState::Mirroring, Some(12)),
            topic(TopicState::Mirroring, Some(3)),
            topic(TopicState::Stopped, None),
            topic(TopicState::Failed, None),
        ];
        assert_eq!(Lag::of(&topics[..3]).to_string(), "15 records, 1.2s");
        assert_eq!(
            Lag::of(&topics).to_string(),
            "15 records, 1.2s, and unknown in 1 topic"
        );
        assert_eq!(lag_time(3_723_900), "1h2m3s");
    }
}
