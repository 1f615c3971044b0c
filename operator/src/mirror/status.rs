//! The brokers' description of a mirror as the status of its resource.
//!
//! Lists and texts are cut, because the source decides how long they are. Nothing depends on the time, so an
//! idle mirror causes no writes.

use std::cmp::Reverse;

use serde_json::{Value, json};

use crate::admin::mirror_proto::{
    Finding, GroupState, Mirror, MirrorGroup, MirrorPhase, MirrorTopic, Promotion, PromotionState,
    Severity, TopicState,
};
use crate::crd::{MirrorFinding, MirrorGroupStatus, MirrorTopicStatus, PromotionStatus};

/// The most topics, and the most groups.
const MAX_ITEMS: usize = 100;
/// The most findings, obstacles and notes.
const MAX_TEXTS: usize = 20;
const MAX_TEXT_BYTES: usize = 512;

/// A text that may come from the source, without control characters and of a bounded length.
pub fn plain(text: &str) -> String {
    let end = text.floor_char_boundary(MAX_TEXT_BYTES);
    let ellipsis = if end < text.len() { "…" } else { "" };
    text[..end].replace(char::is_control, " ") + ellipsis
}

fn unless_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| plain(text))
}

fn number(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

/// Rounds up to two digits, so that a steady lag seldom changes the status.
fn rounded(lag: u64) -> i64 {
    let unit = 10_u64.pow(lag.checked_ilog10().unwrap_or(0).saturating_sub(1));
    number(lag.div_ceil(unit).saturating_mul(unit))
}

fn seconds(ms: u64) -> i64 {
    rounded(ms / 1000)
}

/// The fields of the status besides its conditions. `null` removes one.
pub fn fields(mirror: &Mirror) -> Value {
    let copied = || {
        let topics = mirror.topics.iter();
        topics.filter(|it| it.state() != TopicState::Stopped)
    };
    let records = copied().try_fold(0_u64, |sum, it| Some(sum.saturating_add(it.lag_records?)));
    let ms = copied().try_fold(0, |max, it| Some(it.lag_ms?.max(max)));
    // A mirror that has not found its topics yet must not look as if it had caught up.
    let has_topics = !mirror.topics.is_empty();
    let phase = match mirror.phase() {
        MirrorPhase::Running => "Running",
        MirrorPhase::Paused => "Paused",
        MirrorPhase::Ended => "Ended",
        MirrorPhase::Deleted => "Deleted",
        MirrorPhase::Unspecified => "Unknown",
    };
    json!({
        "phase": phase,
        "sourceClusterId": plain(&mirror.source_cluster_id),
        "topicCount": mirror.topics.len(),
        "lagRecords": records.filter(|_| has_topics).map(rounded),
        "lagSeconds": ms.filter(|_| has_topics).map(seconds),
        "topics": first(&mirror.topics, MAX_ITEMS, topic),
        "groupCount": mirror.groups.len(),
        "groups": first(&mirror.groups, MAX_ITEMS, group),
        "acls": mirror.acls,
        "quotas": mirror.quotas,
        "findings": first(&mirror.findings, MAX_TEXTS, finding),
        "promotion": mirror.promotion.as_ref().map(promotion),
    })
}

/// The items with the lowest keys. `None` if there are none.
fn first<T, K: Ord, S>(all: &[T], max: usize, convert: fn(&T) -> (K, S)) -> Option<Vec<S>> {
    let mut all: Vec<(K, S)> = all.iter().map(convert).collect();
    all.sort_by(|a, b| a.0.cmp(&b.0));
    (!all.is_empty()).then(|| all.into_iter().take(max).map(|it| it.1).collect())
}

fn topic(topic: &MirrorTopic) -> ((u8, String), MirrorTopicStatus) {
    let (rank, state) = match topic.state() {
        TopicState::Failed => (0, "Failed"),
        TopicState::Stopping => (1, "Promoting"),
        TopicState::Paused => (2, "Paused"),
        TopicState::Mirroring => (3, "Mirroring"),
        TopicState::Unspecified => (3, "Unknown"),
        TopicState::Stopped if topic.failed_over => (4, "FailedOver"),
        TopicState::Stopped => (4, "Promoted"),
    };
    let is_copied = topic.state() != TopicState::Stopped;
    let is_late = topic.late_records > 0;
    let status = MirrorTopicStatus {
        name: plain(&topic.name),
        state: state.to_owned(),
        reason: unless_empty(&topic.reason),
        lag_records: topic.lag_records.filter(|_| is_copied).map(rounded),
        lag_seconds: topic.lag_ms.filter(|_| is_copied).map(seconds),
        late_records: is_late.then(|| rounded(topic.late_records)),
    };
    ((if is_late { 0 } else { rank }, topic.name.clone()), status)
}

fn group(group: &MirrorGroup) -> ((bool, bool, String), MirrorGroupStatus) {
    let is_promoted = group.state() == GroupState::Promoted;
    let state = match (is_promoted, group.in_sync) {
        (true, _) => "Promoted",
        (false, true) => "InSync",
        (false, false) => "Mirroring",
    };
    let has_waiting = group.waiting_members > 0;
    let status = MirrorGroupStatus {
        name: plain(&group.name),
        state: state.to_owned(),
        waiting_members: has_waiting.then(|| group.waiting_members.into()),
        reason: unless_empty(&group.reason),
    };
    ((is_promoted, !has_waiting, group.name.clone()), status)
}

fn finding(finding: &Finding) -> ((Reverse<Severity>, String), MirrorFinding) {
    let severity = match finding.severity() {
        Severity::Error => "Error",
        Severity::Warning => "Warning",
        Severity::Note | Severity::Unspecified => "Note",
    };
    let status = MirrorFinding {
        severity: severity.to_owned(),
        subject: plain(&finding.subject),
        message: plain(&finding.message),
    };
    let key = (Reverse(finding.severity()), finding.subject.clone());
    (key, status)
}

fn promotion(promotion: &Promotion) -> PromotionStatus {
    let texts = |all: &[String]| all.iter().take(MAX_TEXTS).map(|it| plain(it)).collect();
    let state = match promotion.state() {
        PromotionState::Verifying => "Verifying",
        PromotionState::Promoted => "Promoted",
        PromotionState::Refused => "Refused",
        PromotionState::Cancelled => "Cancelled",
        PromotionState::Unspecified => "Unknown",
    };
    PromotionStatus {
        state: state.to_owned(),
        obstacles: texts(&promotion.obstacles),
        notes: texts(&promotion.notes),
    }
}
