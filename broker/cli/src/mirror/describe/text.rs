//! The description of a mirror, for people.

use chronik_base::io::printable::escape;

use crate::mirror::rows::{
    FindingRow, GroupRow, MirrorRow, PartitionRow, PromotionRow, TopicRow, lag_time, lines,
    topic_table,
};
use crate::output::{cell_or_dash, count_of, format_time, table};

/// Without `--partitions`, so many partitions with a problem are listed.
const MAX_PARTITIONS: usize = 20;

/// Sections with an empty line between them.
pub(super) fn to_text(mirror: &MirrorRow, all_partitions: bool) -> String {
    let topics = if mirror.topics.is_empty() {
        "no topics\n".to_owned()
    } else {
        topic_table(&mirror.topics)
    };
    let problems = mirror.topics.iter().flat_map(topic_problems);
    let findings = mirror.findings.iter().map(FindingRow::line);
    let mut sections = vec![
        heading(mirror),
        topics,
        partition_table(&mirror.topics, all_partitions),
        group_table(&mirror.groups),
        problems.chain(findings).collect(),
        mirror.promotion.iter().map(promotion).collect(),
    ];
    sections.retain(|it| !it.is_empty());
    sections.join("\n")
}

fn heading(mirror: &MirrorRow) -> String {
    let spec = &mirror.spec;
    let filter = |kind: &str, include: &[String], exclude: &[String]| match (include, exclude) {
        ([], _) => None,
        (_, []) => Some(format!("{kind}: {}", include.join(", "))),
        _ => Some(format!(
            "{kind}: {}; except: {}",
            include.join(", "),
            exclude.join(", ")
        )),
    };
    let skipped = &spec.skipped_principals;
    let details = [
        filter("topics", &spec.topics, &spec.exclude_topics),
        filter("groups", &spec.groups, &spec.exclude_groups),
        spec.acls.then(|| format!("ACLs: {} copied", mirror.acls)),
        spec.quotas
            .then(|| format!("quotas: {} copied", mirror.quotas)),
        spec.min_insync_replicas
            .then(|| "min.insync.replicas: at least as at the source".to_owned()),
        filter("skipped principals", skipped, &[]),
        spec.replication_factor
            .map(|factor| format!("replication factor of new topics: {factor}")),
        spec.forward_produce
            .then(|| "records that clients send here are forwarded to the source".to_owned()),
    ];
    let details: Vec<String> = details.into_iter().flatten().collect();
    format!(
        "mirror {} of cluster {}: {}\n{}{}",
        escape(&mirror.name),
        escape(&mirror.source_cluster_id),
        mirror.phase,
        lines("  ", &details),
        lines("CAN'T READ THE SOURCE: ", mirror.source_error.as_slice()),
    )
}

fn topic_problems(topic: &TopicRow) -> Vec<String> {
    let late = (topic.late_records > 0).then(|| {
        format!(
            "the source got {} after the promotion; find that producer, and give it this cluster's address",
            count_of(topic.late_records, "record")
        )
    });
    let other_id = (!topic.has_source_id && topic.stopped_at_ms.is_none())
        .then(|| "its id is not the source's, so some clients need a restart to move".to_owned());
    let problems = [
        ("error", topic.reason.clone()),
        ("error", late),
        ("note", other_id),
    ];
    let line = |(severity, text): (&str, Option<String>)| {
        let line = format!("{severity}: topic {}: {}", topic.name, text?);
        Some(format!("{}\n", escape(&line)))
    };
    problems.into_iter().filter_map(line).collect()
}

fn partition_table(topics: &[TopicRow], all: bool) -> String {
    let total: usize = topics.iter().map(|it| it.partitions.len()).sum();
    if total == 0 {
        return String::new();
    }
    let shown = if all { total } else { MAX_PARTITIONS };
    let headings = [
        "TOPIC",
        "PARTITION",
        "LEADER",
        "START",
        "END",
        "SOURCE-END",
        "LAG",
        "LAG-TIME",
        "",
    ];
    let partitions = topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    let cells = partitions.take(shown).map(|(topic, it)| {
        vec![
            topic.name.clone(),
            it.partition.to_string(),
            cell_or_dash(it.leader),
            cell_or_dash(it.start_offset),
            cell_or_dash(it.end_offset),
            cell_or_dash(it.source_end_offset),
            cell_or_dash(it.lag_records),
            cell_or_dash(it.lag_ms.map(lag_time)),
            partition_problem(it),
        ]
    });
    let rest = (total > shown).then(|| format!("and {} more: --partitions\n", total - shown));
    table(&headings, cells) + &rest.unwrap_or_default()
}

fn partition_problem(partition: &PartitionRow) -> String {
    let missed = (partition.missed_offsets > 0).then(|| {
        let count = count_of(partition.missed_offsets, "offset");
        format!("missed {count}, which the source had deleted")
    });
    let problems = [
        partition.failure.as_ref().map(|it| format!("failed: {it}")),
        partition.error.as_ref().map(|it| format!("retrying: {it}")),
        missed,
    ];
    let problems: Vec<String> = problems.into_iter().flatten().collect();
    problems.join("; ")
}

fn group_table(groups: &[GroupRow]) -> String {
    if groups.is_empty() {
        return String::new();
    }
    let headings = ["GROUP", "STATE", "OFFSETS", "AT-SOURCE", "WAITING", ""];
    let cells = groups.iter().map(|it| {
        let offsets = if it.in_sync { "in-sync" } else { "behind" };
        let at_source = if it.active_at_source {
            "active"
        } else {
            "empty"
        };
        let is_mirrored = it.state == "mirroring";
        vec![
            it.name.clone(),
            it.state.to_owned(),
            cell_or_dash(is_mirrored.then_some(offsets)),
            cell_or_dash((is_mirrored || it.active_at_source).then_some(at_source)),
            cell_or_dash(is_mirrored.then_some(it.waiting_members)),
            it.reason.clone().unwrap_or_default(),
        ]
    });
    table(&headings, cells)
}

fn promotion(promotion: &PromotionRow) -> String {
    let heading = match promotion.state {
        "verifying" => format!(
            "a promotion is running, until {} at most",
            format_time(promotion.deadline_ms)
        ),
        "promoted" => "the last promotion succeeded".to_owned(),
        state => format!("the last promotion was {state}"),
    };
    let (obstacles, notes) = (&promotion.obstacles, &promotion.notes);
    format!(
        "{heading}\n{}{}",
        lines("  ", obstacles),
        lines("  ", notes)
    )
}

#[cfg(test)]
mod tests {
    use chronik_mirror::proto::{self, GroupState, MirrorPhase, PromotionState, TopicState};

    use super::*;

    #[test]
    fn a_description_has_the_reasons_and_keeps_the_sources_text_in_its_line() {
        let topic = proto::MirrorTopic {
            name: "orders".to_owned(),
            state: TopicState::Failed.into(),
            reason: "partition 1 has diverged".to_owned(),
            partition_count: 2,
            records: 70,
            has_source_id: true,
            partitions: vec![proto::MirrorPartition {
                index: 1,
                leader: Some(2),
                log_start: Some(0),
                high_watermark: Some(40),
                failure: "diverged".to_owned(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let mirror = proto::Mirror {
            name: "old".to_owned(),
            source_cluster_id: "a\nb".to_owned(),
            phase: MirrorPhase::Running.into(),
            source_error: "no\n\u{1b}".to_owned(),
            topics: vec![topic],
            groups: vec![proto::MirrorGroup {
                name: "g\n".to_owned(),
                state: GroupState::Mirroring.into(),
                active_at_source: true,
                waiting_members: 2,
                ..Default::default()
            }],
            promotion: Some(proto::Promotion {
                state: PromotionState::Refused.into(),
                obstacles: vec!["orders-0\nis written".to_owned()],
                ..Default::default()
            }),
            ..Default::default()
        };
        let expected = r"mirror old of cluster a\nb: running
CAN'T READ THE SOURCE: no\n\u{1b}

TOPIC   STATE   PARTITIONS  RECORDS  LAG  LAG-TIME
orders  failed  2           70       -    -

TOPIC   PARTITION  LEADER  START  END  SOURCE-END  LAG  LAG-TIME
orders  1          2       0      40   -           -    -         failed: diverged

GROUP  STATE      OFFSETS  AT-SOURCE  WAITING
g\n    mirroring  behind   active     2

error: topic orders: partition 1 has diverged

the last promotion was refused
  orders-0\nis written
";
        assert_eq!(to_text(&mirror.into(), false), expected);
    }
}
