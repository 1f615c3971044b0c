//! Encodes and decodes the state of mirrors, for snapshots.

use std::sync::Arc;

use chronik_base::ids::{ProducerId, TopicId};

use super::{
    fence_from, fence_to, numbers_from, partition_failure_from, partition_failure_to, reset_from,
    reset_to, spec_from, spec_to, topic_failure_from, topic_failure_to, topic_ids_from,
};
use crate::metadata::codec::command::each_from;
use crate::metadata::codec::security::{acl_from, acl_to, quota_from, quota_to};
use crate::metadata::codec::{DecodeError, topic_id_from, topic_id_to};
use crate::metadata::mirror::{
    Mirror, MirrorMarks, MirrorPhase, MirrorState, MirrorTopic, Mirrors, Promotion, PromotionState,
    Takeover, check_mirror_name,
};
use crate::metadata::proto;

/// `None` for a cluster that has never had a mirror, and has not moved its producer ids.
pub(in crate::metadata) fn mirrors_to(mirrors: &Mirrors) -> Option<proto::Mirrors> {
    let topics = mirrors.topics.iter();
    let message = proto::Mirrors {
        mirrors: mirrors.by_name.values().map(|it| mirror_to(it)).collect(),
        topics: topics.map(|(&id, topic)| topic_to(id, topic)).collect(),
        producer_ids_moved_from: mirrors.producer_ids_moved_from.map(ProducerId::get),
        last_id: mirrors.last_id,
    };
    (message != proto::Mirrors::default()).then_some(message)
}

pub(in crate::metadata) fn mirrors_from(message: proto::Mirrors) -> Result<Mirrors, DecodeError> {
    let moved_from = message.producer_ids_moved_from.map(ProducerId::try_from);
    let mut mirrors = Mirrors {
        producer_ids_moved_from: moved_from.transpose()?,
        last_id: message.last_id,
        ..Mirrors::default()
    };
    for mirror in message.mirrors {
        let mirror = Arc::new(mirror_from(mirror)?);
        mirrors.by_name.insert(Arc::clone(&mirror.name), mirror);
    }
    for topic in message.topics {
        let mirror = mirrors.by_name.get(topic.mirror.as_str());
        let name = Arc::clone(&mirror.ok_or(DecodeError::Missing("mirror"))?.name);
        let id = topic_id_from(&topic.id)?;
        let topic = topic_from(topic, name)?;
        mirrors.topics.insert(id, Arc::new(topic));
    }
    Ok(mirrors)
}

fn mirror_to(mirror: &Mirror) -> proto::Mirror {
    use proto::mirror::Phase;
    let phase = match mirror.phase {
        MirrorPhase::Running => Phase::Running,
        MirrorPhase::Paused => Phase::Paused,
        MirrorPhase::Ended => Phase::Ended,
        MirrorPhase::Deleted => Phase::Deleted,
    };
    let quotas = mirror.quotas.iter();
    proto::Mirror {
        name: mirror.name.to_string(),
        id: mirror.id,
        source_cluster_id: mirror.source_cluster_id.to_string(),
        spec: Some(spec_to(&mirror.spec)),
        phase: phase.into(),
        acls: mirror.acls.iter().map(acl_to).collect(),
        quotas: quotas.map(|it| quota_to(&it.0, it.1, None)).collect(),
        acl_fences: mirror.acl_fences.iter().copied().map(topic_id_to).collect(),
        has_adopted: mirror.has_adopted,
        promotion: mirror.promotion.as_ref().map(promotion_to),
    }
}

fn mirror_from(message: proto::Mirror) -> Result<Mirror, DecodeError> {
    use proto::mirror::Phase;
    check_mirror_name(&message.name).map_err(|why| DecodeError::Invalid(why.to_string()))?;
    let phase = match message.phase() {
        Phase::Unspecified => return Err(DecodeError::UnknownKind),
        Phase::Running => MirrorPhase::Running,
        Phase::Paused => MirrorPhase::Paused,
        Phase::Ended => MirrorPhase::Ended,
        Phase::Deleted => MirrorPhase::Deleted,
    };
    let acls = each_from(message.acls, acl_from)?.into_iter();
    let quotas = each_from(message.quotas, quota_from)?.into_iter();
    Ok(Mirror {
        name: message.name.into(),
        id: message.id,
        source_cluster_id: message.source_cluster_id.into(),
        spec: spec_from(message.spec)?,
        phase,
        acls: Arc::new(acls.collect()),
        quotas: Arc::new(quotas.map(|quota| (quota.entity, quota.key)).collect()),
        acl_fences: Arc::new(topic_ids_from(&message.acl_fences)?.into_iter().collect()),
        has_adopted: message.has_adopted,
        promotion: message.promotion.map(promotion_from).transpose()?,
    })
}

fn promotion_to(promotion: &Promotion) -> proto::Promotion {
    use proto::promotion::State;
    let (state, texts) = match &promotion.state {
        PromotionState::Verifying => (State::Verifying, Vec::new()),
        PromotionState::Promoted { notes } => (State::Promoted, notes.clone()),
        PromotionState::Refused { obstacles } => (State::Refused, obstacles.clone()),
        PromotionState::Cancelled => (State::Cancelled, Vec::new()),
    };
    proto::Promotion {
        id: promotion.id,
        deadline_ms: promotion.deadline_ms,
        ends_mirror: promotion.ends_mirror,
        fences_with_acl: promotion.fences_with_acl,
        fences_at_end: promotion.fences_at_end,
        accepts_loss: promotion.accepts_loss,
        state: state.into(),
        texts,
    }
}

fn promotion_from(message: proto::Promotion) -> Result<Promotion, DecodeError> {
    use proto::promotion::State;
    let (state, texts) = (message.state(), message.texts);
    Ok(Promotion {
        id: message.id,
        deadline_ms: message.deadline_ms,
        ends_mirror: message.ends_mirror,
        fences_with_acl: message.fences_with_acl,
        fences_at_end: message.fences_at_end,
        accepts_loss: message.accepts_loss,
        state: match state {
            State::Unspecified => return Err(DecodeError::UnknownKind),
            State::Verifying => PromotionState::Verifying,
            State::Promoted => PromotionState::Promoted { notes: texts },
            State::Refused => PromotionState::Refused { obstacles: texts },
            State::Cancelled => PromotionState::Cancelled,
        },
    })
}

fn topic_to(id: TopicId, topic: &MirrorTopic) -> proto::MirrorTopic {
    use proto::mirror_topic::State;
    let (state, stopped_at_ms, ends) = match &topic.state {
        MirrorState::Mirroring => (State::Mirroring, 0, Vec::new()),
        MirrorState::Paused => (State::Paused, 0, Vec::new()),
        MirrorState::Stopping => (State::Stopping, 0, Vec::new()),
        MirrorState::Stopped { at_ms, ends: None } => (State::FailedOver, *at_ms, Vec::new()),
        MirrorState::Stopped {
            at_ms,
            ends: Some(ends),
        } => {
            let ends = ends.iter().map(|end| end.get());
            (State::Promoted, *at_ms, ends.collect())
        }
    };
    let failed = topic.failed_partitions.iter();
    let failed = failed.map(|(partition, &failure)| proto::FailedPartition {
        partition: partition.get(),
        failure: Some(partition_failure_to(failure)),
    });
    let missed = topic.missed_offsets.iter();
    let missed = missed.map(|(partition, &count)| proto::MissedOffsets {
        partition: partition.get(),
        count,
    });
    proto::MirrorTopic {
        id: topic_id_to(id),
        mirror: topic.mirror.to_string(),
        source_id: topic.source_id.map(topic_id_to),
        state: state.into(),
        stopped_at_ms,
        ends,
        failure: topic.failure.map(topic_failure_to),
        failed_partitions: failed.collect(),
        missed_offsets: missed.collect(),
    }
}

fn topic_from(message: proto::MirrorTopic, mirror: Arc<str>) -> Result<MirrorTopic, DecodeError> {
    use proto::mirror_topic::State;
    let at_ms = message.stopped_at_ms;
    let state = match message.state() {
        State::Unspecified => return Err(DecodeError::UnknownKind),
        State::Mirroring => MirrorState::Mirroring,
        State::Paused => MirrorState::Paused,
        State::Stopping => MirrorState::Stopping,
        State::FailedOver => MirrorState::Stopped { at_ms, ends: None },
        State::Promoted => {
            let ends = Some(numbers_from(message.ends)?);
            MirrorState::Stopped { at_ms, ends }
        }
    };
    let failed = each_from(message.failed_partitions, |failed| {
        let failure = failed.failure.ok_or(DecodeError::Missing("failure"))?;
        Ok((
            failed.partition.try_into()?,
            partition_failure_from(failure)?,
        ))
    })?;
    let missed = each_from(message.missed_offsets, |missed| {
        Ok((missed.partition.try_into()?, missed.count))
    })?;
    let source_id = message.source_id.as_deref().map(topic_id_from);
    Ok(MirrorTopic {
        mirror,
        source_id: source_id.transpose()?,
        state,
        failure: message.failure.map(topic_failure_from).transpose()?,
        failed_partitions: failed.into_iter().collect(),
        missed_offsets: missed.into_iter().collect(),
    })
}

pub(in crate::metadata) fn marks_to(marks: &MirrorMarks) -> proto::MirrorMarks {
    let stale = marks.stale_replicas.iter();
    let stale = stale.map(|(node, offset)| proto::StaleReplica {
        node: node.get(),
        offset: offset.get(),
    });
    proto::MirrorMarks {
        is_mirror: marks.is_mirror,
        reset: marks.reset.map(reset_to),
        stale_replicas: stale.collect(),
        takeover: marks.takeover.map(|takeover| proto::Takeover {
            epoch: takeover.epoch.get(),
            clears_producers_below: takeover.clears_producers_below.map(ProducerId::get),
        }),
        fence: marks.fence.map(fence_to),
    }
}

pub(in crate::metadata) fn marks_from(
    message: &proto::MirrorMarks,
) -> Result<MirrorMarks, DecodeError> {
    let stale = message.stale_replicas.iter();
    let stale = stale.map(|it| Ok((it.node.try_into()?, it.offset.try_into()?)));
    Ok(MirrorMarks {
        is_mirror: message.is_mirror,
        reset: message.reset.map(reset_from).transpose()?,
        stale_replicas: stale.collect::<Result<_, DecodeError>>()?,
        takeover: message.takeover.map(takeover_from).transpose()?,
        fence: message.fence.map(fence_from).transpose()?,
    })
}

fn takeover_from(message: proto::Takeover) -> Result<Takeover, DecodeError> {
    let producers = message.clears_producers_below.map(ProducerId::try_from);
    Ok(Takeover {
        epoch: message.epoch.try_into()?,
        clears_producers_below: producers.transpose()?,
    })
}
