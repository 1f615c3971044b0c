//! Decides which of a group's offsets are stored here, and whether the group is promoted (mirroring
//! rules 14 and 15). There is no I/O here.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, PartitionIndex, TopicId, TopicPartition};
use chronik_coordinator::group::{CommittedOffset, OffsetKey};
use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::Image;
use chronik_core::metadata::mirror::{LogReset, MirrorState, PartitionFailure, TopicFailure};
use chronik_core::metadata::topic_names::{check_name, is_internal};

/// The topics that the source has, with their ids if it has any.
pub(super) type SourceIds = BTreeMap<Arc<str>, Option<TopicId>>;

/// A group at the source. The default is a group that the source does not know.
#[derive(Debug, Clone, Default)]
pub(super) struct SourceGroup {
    pub(super) is_share: bool,
    pub(super) is_active: bool,
    /// `None` while an open transaction may change the offset.
    pub(super) offsets: BTreeMap<OffsetKey, Option<Position>>,
}

#[derive(Debug, Clone)]
pub(super) struct Position {
    pub(super) offset: i64,
    pub(super) leader_epoch: i32,
    pub(super) metadata: Arc<str>,
}

/// Why an offset here is not that of the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum OffsetMismatch {
    #[error("an open transaction at the source may change the offset")]
    Unstable,
    #[error("the partition is not mirrored yet")]
    NotMirrored,
    #[error("the topic was deleted or re-created at the source")]
    Recreated,
    #[error("the partition has diverged from the source")]
    Diverged,
    #[error("the partition's leader has not confirmed that its log matches the source's")]
    NoHighWatermark,
    #[error("the records up to the source's offset are not mirrored yet")]
    Clamped,
}

/// How far a partition has the source's records.
#[derive(Debug, Clone, Copy)]
pub(super) struct Target {
    pub(super) id: TopicPartition,
    leader_epoch: LeaderEpoch,
    /// Its end at its promotion. `None` while it is mirrored.
    pub(super) promoted_at: Option<i64>,
}

/// The topics of a mirror.
#[derive(Clone, Copy)]
pub(super) struct Topics<'a> {
    pub(super) image: &'a Image,
    pub(super) mirror: &'a str,
    pub(super) matcher: &'a NameMatcher,
    /// Read after the offsets, so those of a re-created topic are recognized.
    pub(super) source_ids: &'a SourceIds,
}

#[derive(Debug, Default)]
pub(super) struct GroupPlan {
    pub(super) offsets: Vec<(OffsetKey, CommittedOffset)>,
    pub(super) mismatches: Vec<(OffsetKey, OffsetMismatch)>,
    pub(super) promotes: bool,
}

impl Topics<'_> {
    /// Whether the mirror has a topic of this name, or would create one.
    pub(super) fn includes(self, name: &str) -> bool {
        let topic = self.image.topic(name);
        match topic.and_then(|topic| self.image.mirror_topic(topic.id)) {
            Some(topic) if *topic.mirror == *self.mirror => true,
            _ => check_name(name).is_ok() && !is_internal(name) && self.matcher.matches(name),
        }
    }

    /// `None` if offsets of the source mean nothing for this partition, now and later.
    pub(super) fn target(self, key: &OffsetKey) -> Result<Option<Target>, OffsetMismatch> {
        let partition = PartitionIndex::try_from(key.partition).ok();
        let Some(partition) = partition.filter(|_| self.includes(&key.topic)) else {
            return Ok(None);
        };
        let topic = self
            .image
            .topic(&key.topic)
            .ok_or(OffsetMismatch::NotMirrored)?;
        let source_id = self.source_ids.get(&key.topic).copied();
        let mirrored = self.image.mirror_topic(topic.id);
        let Some(mirrored) = mirrored.filter(|it| *it.mirror == *self.mirror) else {
            // With the source's id, it waits for a fail-back (rule 24). Otherwise it has only the name.
            let is_same = source_id == Some(Some(topic.id));
            return if is_same {
                Err(OffsetMismatch::NotMirrored)
            } else {
                Ok(None)
            };
        };
        let promoted_at = match &mirrored.state {
            MirrorState::Stopped { ends, .. } => {
                let ends = ends.as_deref().unwrap_or_default();
                let Some(end) = ends.get(partition.get() as usize) else {
                    return Ok(None);
                };
                Some(end.get())
            }
            _ => None,
        };
        let is_same = match (source_id, mirrored.source_id) {
            (None, _) => false,
            (Some(Some(now)), Some(before)) => now == before,
            (Some(_), _) => true,
        };
        let has_failed = matches!(
            mirrored.failure,
            Some(TopicFailure::Recreated | TopicFailure::Deleted)
        );
        if !is_same || has_failed {
            return promoted_at.map_or(Err(OffsetMismatch::Recreated), |_| Ok(None));
        }
        let id = TopicPartition {
            topic: topic.id,
            partition,
        };
        let registration = self
            .image
            .partition(&id)
            .ok_or(OffsetMismatch::NotMirrored)?;
        let failure = mirrored.failed_partitions.get(&partition);
        let reset = registration.mirror.as_ref().and_then(|marks| marks.reset);
        if matches!(failure, Some(PartitionFailure::Diverged(_)))
            || matches!(reset, Some(LogReset::TruncateTo(_)))
        {
            return Err(OffsetMismatch::Diverged);
        }
        if reset.is_some() {
            return Err(OffsetMismatch::NotMirrored);
        }
        Ok(Some(Target {
            id,
            leader_epoch: registration.leader_epoch,
            promoted_at,
        }))
    }

    /// Whether a promotion verifies this topic.
    pub(super) fn is_stopping(self, name: &str) -> bool {
        let topic = self.image.topic(name);
        let mirrored = topic.and_then(|topic| self.image.mirror_topic(topic.id));
        mirrored.is_some_and(|it| it.state == MirrorState::Stopping)
    }
}

/// `topics` must be at least as new as `high_watermarks`, which have local records after a takeover.
pub(super) fn plan_group(
    group: &SourceGroup,
    has_waiting_members: bool,
    topics: Topics<'_>,
    high_watermarks: &BTreeMap<TopicPartition, i64>,
    now_ms: i64,
) -> GroupPlan {
    let mut plan = GroupPlan::default();
    for (key, position) in &group.offsets {
        let planned = match topics.target(key) {
            Ok(None) => continue,
            Ok(Some(target)) => plan_offset(target, position.as_ref(), high_watermarks, now_ms),
            Err(mismatch) => Err(mismatch),
        };
        let mismatch = match planned {
            Ok((offset, mismatch)) => {
                plan.offsets.push((key.clone(), offset));
                mismatch
            }
            Err(mismatch) => Some(mismatch),
        };
        plan.mismatches.extend(mismatch.map(|it| (key.clone(), it)));
    }
    plan.promotes = has_waiting_members && !group.is_active && plan.mismatches.is_empty();
    plan
}

/// Returns the offset to store, and why it is not final.
fn plan_offset(
    target: Target,
    position: Option<&Position>,
    high_watermarks: &BTreeMap<TopicPartition, i64>,
    now_ms: i64,
) -> Result<(CommittedOffset, Option<OffsetMismatch>), OffsetMismatch> {
    let position = position.ok_or(OffsetMismatch::Unstable)?;
    let high_watermark = high_watermarks.get(&target.id).copied();
    let end = target.promoted_at.or(high_watermark);
    let end = end.ok_or(OffsetMismatch::NoHighWatermark)?;
    let is_clamped = position.offset > end;
    // Clients ignore all metadata with a lower epoch than that of their offset (rule 5).
    let keeps_epoch =
        !is_clamped && (0..=target.leader_epoch.get()).contains(&position.leader_epoch);
    let offset = CommittedOffset {
        offset: position.offset.min(end),
        leader_epoch: if keeps_epoch {
            position.leader_epoch
        } else {
            -1
        },
        metadata: Arc::clone(&position.metadata),
        commit_timestamp_ms: now_ms,
        expire_timestamp_ms: None,
        topic_id: Some(target.id.topic),
        epochs: None,
    };
    // What was written at the source after the promotion never arrives.
    let may_advance = is_clamped && target.promoted_at.is_none();
    Ok((offset, may_advance.then_some(OffsetMismatch::Clamped)))
}
