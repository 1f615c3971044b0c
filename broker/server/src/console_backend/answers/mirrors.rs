//! The state of the mirrors, from the same source as `chronik mirror describe`.

use chronik_base::io::propagate_panic;
use chronik_console::facts::{Mirror, MirrorGroup, MirrorState, MirrorTopic, MirrorTopicState};
use chronik_mirror::proto::{self, GroupState, MirrorPhase, PromotionState, Severity, TopicState};

use crate::console_backend::NodeBackend;

impl NodeBackend {
    pub(super) async fn mirrors(&self) -> Result<Vec<Mirror>, String> {
        let request = proto::DescribeMirrorsRequest {
            groups: true,
            ..Default::default()
        };
        // The connections to other nodes outlast this call, and the coordinators use them, too.
        let mirroring = self.mirroring.clone();
        let described = self
            .node_runtime
            .spawn(async move { mirroring.describe(request).await });
        let described = propagate_panic(described.await).ok_or("This node is stopping.")?;
        let described = described.map_err(|why| why.message().to_owned())?;
        Ok(described.mirrors.into_iter().map(mirror).collect())
    }
}

fn mirror(mirror: proto::Mirror) -> Mirror {
    let phase = mirror.phase();
    let promotion = mirror.promotion.unwrap_or_default();
    let findings = mirror.findings.iter();
    let findings = findings.filter(|it| it.severity() > Severity::Note);
    Mirror {
        state: match phase {
            _ if promotion.state() == PromotionState::Verifying => MirrorState::Promoting,
            MirrorPhase::Running | MirrorPhase::Unspecified => MirrorState::Running,
            MirrorPhase::Paused => MirrorState::Paused,
            MirrorPhase::Ended => MirrorState::Ended,
            MirrorPhase::Deleted => MirrorState::Deleted,
        },
        findings: findings
            .map(|it| format!("{}: {}", it.subject, it.message))
            .collect(),
        name: mirror.name,
        source_cluster_id: mirror.source_cluster_id,
        forwards_produce: mirror.spec.is_some_and(|it| it.forward_produce),
        source_error: mirror.source_error,
        obstacles: promotion.obstacles,
        acls: mirror.acls,
        quotas: mirror.quotas,
        topics: mirror.topics.into_iter().map(topic).collect(),
        groups: mirror.groups.into_iter().map(group).collect(),
    }
}

fn topic(topic: proto::MirrorTopic) -> MirrorTopic {
    let retried = topic.partitions.iter().find(|it| !it.error.is_empty());
    let missed = topic.partitions.iter().map(|it| it.missed_offsets);
    let missed = missed.fold(0, u64::saturating_add);
    MirrorTopic {
        state: match topic.state() {
            TopicState::Mirroring | TopicState::Unspecified => MirrorTopicState::Mirroring,
            TopicState::Paused => MirrorTopicState::Paused,
            TopicState::Stopping => MirrorTopicState::Stopping,
            TopicState::Stopped if topic.failed_over => MirrorTopicState::FailedOver,
            TopicState::Stopped => MirrorTopicState::Promoted,
            TopicState::Failed => MirrorTopicState::Failed,
        },
        reason: match retried {
            _ if topic.late_records > 0 => format!(
                "a producer still writes to the source: {} offsets since the promotion",
                topic.late_records
            ),
            Some(it) if topic.reason.is_empty() => format!("partition {}: {}", it.index, it.error),
            None if topic.reason.is_empty() && missed > 0 => {
                format!("the source deleted {missed} offsets before they were copied")
            }
            _ => topic.reason,
        },
        name: topic.name,
        partitions: topic.partition_count,
        records: topic.records,
        lag_records: topic.lag_records,
        lag_ms: topic.lag_ms,
    }
}

fn group(group: proto::MirrorGroup) -> MirrorGroup {
    MirrorGroup {
        is_promoted: group.state() == GroupState::Promoted,
        name: group.name,
        is_in_sync: group.in_sync,
        is_active_at_source: group.active_at_source,
        waiting_members: group.waiting_members,
        reason: group.reason,
    }
}
