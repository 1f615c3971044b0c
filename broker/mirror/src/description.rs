//! Describes mirrors: the metadata, with what leaders, coordinators and the controller report.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_base::ids::{NodeId, Offset, TopicPartition};
use chronik_core::metadata::mirror::{
    Mirror, MirrorPhase, MirrorState, MirrorTopic, PartitionFailure, Promotion, PromotionState,
};
use chronik_core::metadata::{Image, Topic};
use tonic::Status;

use crate::controller::acl_fence::leftovers;
use crate::controller::topics::topics_of;
use crate::findings::{error, fence_remains, line, ranked, silent_node, some_of, warning};
use crate::groups::{LEFT_BEHIND, is_left_behind, settings_findings};
use crate::nodes::{Nodes, led_by};
use crate::proto::{
    self, ControllerReport, DescribeMirrorsRequest, DescribeMirrorsResponse, DescribeNodeRequest,
    Finding, FindingKind, LeaderReport, MirrorGroup, NodeReport, TopicState,
};
use crate::spec;

/// Of a mirror whose partitions were not asked for. A source that is down gives each an error.
const MAX_LISTED_ERRORS: usize = 1000;

pub(crate) fn unknown_mirror(name: &str) -> Status {
    Status::not_found(line(format!(
        "there is no mirror {name}; see: chronik mirror list"
    )))
}

/// `limit` is how long the nodes have for their reports.
pub(crate) async fn describe(
    nodes: &Nodes,
    image: &Image,
    request: &DescribeMirrorsRequest,
    limit: Duration,
) -> Result<DescribeMirrorsResponse, Status> {
    let mirrors: Vec<_> = match request.name.as_str() {
        "" => image.mirrors().collect(),
        name => vec![image.mirror(name).ok_or_else(|| unknown_mirror(name))?],
    };
    let mut reports = NodeReports::default();
    if !mirrors.is_empty() {
        let node_request = DescribeNodeRequest {
            mirror: request.name.clone(),
            groups: request.groups,
            active_groups: false,
        };
        let answers = nodes.reports(image, node_request, limit).await;
        let controller = nodes.local.context.metadata.leader();
        for (node, answer) in answers {
            reports.add(image, node, controller == Some(node), answer);
        }
    }
    Ok(DescribeMirrorsResponse {
        cluster_id: image.cluster_id().to_owned(),
        mirrors: mirrors
            .iter()
            .map(|it| reports.mirror(image, it, request.partitions))
            .collect(),
        fenced_topics: fenced_topics(image).map(|it| it.name.to_string()).collect(),
    })
}

pub(crate) fn fenced_topics(image: &Image) -> impl Iterator<Item = &Topic> {
    let topics = image.topics().map(|it| &**it);
    topics.filter(|topic| topic.partitions.iter().any(|it| it.write_fence().is_some()))
}

/// `obstacles` are the controller's, while it verifies.
pub(crate) fn promotion(promotion: &Promotion, obstacles: Vec<String>) -> proto::Promotion {
    use proto::PromotionState as State;
    let (state, obstacles, notes) = match &promotion.state {
        PromotionState::Verifying => (State::Verifying, obstacles, Vec::new()),
        PromotionState::Promoted { notes } => (State::Promoted, Vec::new(), notes.clone()),
        PromotionState::Refused { obstacles } => (State::Refused, obstacles.clone(), Vec::new()),
        PromotionState::Cancelled => (State::Cancelled, Vec::new(), Vec::new()),
    };
    proto::Promotion {
        id: promotion.id,
        state: state.into(),
        deadline_ms: promotion.deadline_ms,
        obstacles,
        notes,
        lasting_obstacles: Vec::new(),
    }
}

#[derive(Default)]
struct MirrorReports {
    controller: ControllerReport,
    groups: BTreeMap<String, MirrorGroup>,
    group_errors: BTreeSet<String>,
}

#[derive(Default)]
struct NodeReports {
    leaders: BTreeMap<TopicPartition, LeaderReport>,
    mirrors: BTreeMap<String, MirrorReports>,
    silent_nodes: Vec<Finding>,
}

impl NodeReports {
    fn add(
        &mut self,
        image: &Image,
        node: NodeId,
        is_controller: bool,
        answer: Result<NodeReport, Status>,
    ) {
        let report = match answer {
            Ok(report) => report,
            Err(why) => {
                let message = format!("what it knows is missing here: {}", why.message());
                self.silent_nodes.push(silent_node(node, message));
                return;
            }
        };
        for leader in report.partitions {
            let id = led_by(image, node, &leader.topic_id, leader.index);
            self.leaders.extend(id.map(|id| (id, leader)));
        }
        for mirror in report.mirrors {
            let reports = self.mirrors.entry(mirror.name).or_default();
            if let Some(controller) = mirror.controller.filter(|_| is_controller) {
                reports.controller = controller;
            }
            reports
                .groups
                .extend(mirror.groups.into_iter().map(|it| (it.name.clone(), it)));
            reports
                .group_errors
                .extend(Some(mirror.group_error).filter(|it| !it.is_empty()));
        }
    }

    fn mirror(&mut self, image: &Image, mirror: &Mirror, all_partitions: bool) -> proto::Mirror {
        let MirrorReports {
            controller,
            groups,
            group_errors,
        } = self.mirrors.remove(&*mirror.name).unwrap_or_default();
        let late_records: BTreeMap<_, _> = controller
            .late_records
            .into_iter()
            .map(|it| (it.topic, it.records))
            .collect();
        let (mut errors, mut gaps) = (0, 0);
        let topics = topics_of(image, &mirror.name)
            .into_iter()
            .map(|(topic, state)| {
                let mut described = self.topic(image, mirror, topic, state);
                described.late_records = late_records.get(&described.name).copied().unwrap_or(0);
                described.partitions.retain(|it| {
                    let (has_error, has_gap) = (!it.error.is_empty(), it.missed_offsets > 0);
                    errors += usize::from(has_error);
                    gaps += usize::from(has_gap);
                    all_partitions
                        || !it.failure.is_empty()
                        || has_error && errors <= MAX_LISTED_ERRORS
                        || has_gap && gaps <= MAX_LISTED_ERRORS
                });
                described
            });
        let topics = topics.collect();

        let mut findings = controller.findings;
        // The controller's last round may be older than an adoption.
        findings.retain(|finding| {
            let topic = finding.topic().and_then(|name| image.topic(name));
            let state = topic.and_then(|it| image.mirror_topic(it.id));
            !(state.is_some_and(|it| it.mirror == mirror.name)
                && finding.is(FindingKind::TopicNotCopied))
        });
        findings.extend(self.silent_nodes.iter().cloned());
        findings.extend(group_errors.iter().map(|it| error("groups", it)));
        let warnings = groups.values();
        findings.extend(settings_findings(
            warnings.map(|it| (it.name.as_str(), it.settings_warning.as_str())),
        ));
        let left_behind = groups.values().filter(|it| is_left_behind(it));
        findings.extend(left_behind.map(|it| warning(format!("group {}", it.name), LEFT_BEHIND)));
        let fenced = leftovers(image, mirror);
        if !fenced.is_empty() {
            let names = some_of(fenced.iter().map(|it| &it.name));
            let message = format!(
                "the source may still deny everyone Write on {names}; the mirror keeps trying to remove that ACL"
            );
            findings.insert(0, fence_remains(message));
        }
        let phase = match mirror.phase {
            MirrorPhase::Running => proto::MirrorPhase::Running,
            MirrorPhase::Paused => proto::MirrorPhase::Paused,
            MirrorPhase::Ended => proto::MirrorPhase::Ended,
            MirrorPhase::Deleted => proto::MirrorPhase::Deleted,
        };
        proto::Mirror {
            name: mirror.name.to_string(),
            source_cluster_id: mirror.source_cluster_id.to_string(),
            spec: Some(spec::encode(&mirror.spec)),
            phase: phase.into(),
            source_error: controller.source_error,
            topics,
            groups: groups.into_values().collect(),
            acls: mirror.acls.len() as u32,
            quotas: mirror.quotas.len() as u32,
            findings: ranked(findings),
            promotion: mirror.promotion.as_ref().map(|it| {
                promotion(
                    it,
                    if controller.promotion == it.id {
                        controller.obstacles
                    } else {
                        Vec::new()
                    },
                )
            }),
        }
    }

    /// With all its partitions.
    fn topic(
        &self,
        image: &Image,
        mirror: &Mirror,
        topic: &Topic,
        state: &MirrorTopic,
    ) -> proto::MirrorTopic {
        let mut described = proto::MirrorTopic {
            name: topic.name.to_string(),
            partition_count: topic.partitions.len() as u32,
            has_source_id: state.source_id == Some(topic.id),
            lag_records: (!state.is_stopped()).then_some(0),
            lag_ms: (!state.is_stopped()).then_some(0),
            ..Default::default()
        };
        for (id, registration) in topic.indexed() {
            let leader = self.leaders.get(&id).filter(|_| !state.is_stopped());
            let failure = state.failed_partitions.get(&id.partition);
            let diverged_at = match failure {
                Some(PartitionFailure::Diverged(offset)) => Some(*offset),
                _ => None,
            };
            let partition = proto::MirrorPartition {
                index: id.partition.get(),
                leader: registration.leader.map(NodeId::get),
                log_start: leader.map(|it| it.log_start),
                high_watermark: leader.map(|it| it.high_watermark),
                source_end: leader.and_then(|it| it.source_end),
                lag_records: leader.and_then(|it| it.lag_records),
                lag_ms: leader.and_then(|it| it.lag_ms),
                failure: failure.map_or_default(line),
                diverged_at: diverged_at.map(Offset::get),
                has_tiered_divergence: diverged_at
                    .is_some_and(|it| image.has_tiered_records_around(&id, it)),
                error: leader.map_or_default(|it| it.error.clone()),
                missed_offsets: state
                    .missed_offsets
                    .get(&id.partition)
                    .copied()
                    .unwrap_or(0),
            };
            described.lag_records = described
                .lag_records
                .zip(partition.lag_records)
                .map(|(a, b)| a.saturating_add(b));
            described.lag_ms = described
                .lag_ms
                .zip(partition.lag_ms)
                .map(|(a, b)| a.max(b));
            let records = leader.map_or(0, |it| {
                it.high_watermark.saturating_sub(it.log_start).max(0)
            });
            described.records = described.records.saturating_add(records as u64);
            described.partitions.push(partition);
        }
        described.set_state(topic_state(mirror, state));
        if let MirrorState::Stopped { at_ms, ends } = &state.state {
            (described.stopped_at_ms, described.failed_over) = (*at_ms, ends.is_none());
        } else {
            described.reason = reason(state);
        }
        described
    }
}

/// The state that users see.
pub fn topic_state(mirror: &Mirror, topic: &MirrorTopic) -> TopicState {
    match topic.state {
        MirrorState::Stopped { .. } => TopicState::Stopped,
        _ if topic.has_failed() => TopicState::Failed,
        MirrorState::Stopping => TopicState::Stopping,
        MirrorState::Mirroring if mirror.phase == MirrorPhase::Running => TopicState::Mirroring,
        MirrorState::Mirroring | MirrorState::Paused => TopicState::Paused,
    }
}

/// Empty unless the topic has failed.
fn reason(state: &MirrorTopic) -> String {
    match (state.failure, state.failed_partitions.first_key_value()) {
        (Some(failure), _) => failure.to_string(),
        (None, Some((index, failure))) => match state.failed_partitions.len() {
            1 => format!("partition {index}: {failure}"),
            count => format!("{count} partitions have failed; partition {index}: {failure}"),
        },
        (None, None) => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::testing::Cluster;

    use super::*;
    use crate::controller::tests::mirrored;

    #[test]
    fn a_topic_has_no_lag_unless_all_its_leaders_have_answered() {
        let image = mirrored(&[&[0], &[1]]).image();
        let report = |index| {
            let leader = LeaderReport {
                topic_id: Cluster::topic_id(1).to_bytes().to_vec().into(),
                index,
                high_watermark: 7,
                lag_records: Some(2),
                lag_ms: Some(index as u64),
                ..Default::default()
            };
            Ok(NodeReport {
                partitions: vec![leader],
                ..Default::default()
            })
        };
        let lag = |reports: &mut NodeReports| {
            let topic = reports
                .mirror(&image, image.mirror("m").unwrap(), false)
                .topics
                .remove(0);
            assert_eq!(topic.partitions, []);
            (topic.lag_records, topic.lag_ms, topic.records)
        };
        let mut reports = NodeReports::default();
        reports.add(&image, NodeId::new(0), true, report(0));
        // It is not the leader of that one.
        reports.add(&image, NodeId::new(0), true, report(1));
        assert_eq!(lag(&mut reports), (None, None, 7));
        reports.add(&image, NodeId::new(1), false, report(1));
        assert_eq!(lag(&mut reports), (Some(4), Some(1), 14));
    }
}
