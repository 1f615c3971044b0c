//! Encodes and decodes the commands and the state of mirrors. This file has what both contain.

use bytes::Bytes;
use chronik_base::ids::{InvalidId, TopicId};

use super::{DecodeError, topic_id_from, topic_id_to};
use crate::metadata::mirror::{
    LogReset, MirrorSpec, NameFilter, PartitionFailure, TopicFailure, WriteFence,
};
use crate::metadata::proto;

mod change;
mod command;
mod state;

pub(super) use command::{command_from, command_to};
pub(in crate::metadata) use state::{marks_from, marks_to, mirrors_from, mirrors_to};

fn numbers_from<N, T, C>(numbers: Vec<N>) -> Result<C, DecodeError>
where
    T: TryFrom<N, Error = InvalidId>,
    C: FromIterator<T>,
{
    let decoded: Result<C, InvalidId> = numbers.into_iter().map(T::try_from).collect();
    Ok(decoded?)
}

fn topic_ids_to(ids: &[TopicId]) -> Vec<Bytes> {
    ids.iter().copied().map(topic_id_to).collect()
}

fn topic_ids_from(ids: &[Bytes]) -> Result<Vec<TopicId>, DecodeError> {
    ids.iter().map(|id| topic_id_from(id)).collect()
}

fn spec_to(spec: &MirrorSpec) -> proto::MirrorSpec {
    proto::MirrorSpec {
        include_topics: spec.topics.include.clone(),
        exclude_topics: spec.topics.exclude.clone(),
        include_groups: spec.groups.include.clone(),
        exclude_groups: spec.groups.exclude.clone(),
        copies_acls: spec.copies_acls,
        requires_acls: spec.requires_acls,
        copies_quotas: spec.copies_quotas,
        copies_min_insync_replicas: spec.copies_min_insync_replicas,
        forwards_produce: spec.forwards_produce,
        replication_factor: spec.replication_factor.map(u32::from),
        skipped_principals: spec.skipped_principals.clone(),
    }
}

fn spec_from(message: Option<proto::MirrorSpec>) -> Result<MirrorSpec, DecodeError> {
    let message = message.ok_or(DecodeError::Missing("spec"))?;
    let replication_factor = message.replication_factor.map(u16::try_from).transpose();
    Ok(MirrorSpec {
        topics: NameFilter {
            include: message.include_topics,
            exclude: message.exclude_topics,
        },
        groups: NameFilter {
            include: message.include_groups,
            exclude: message.exclude_groups,
        },
        copies_acls: message.copies_acls,
        requires_acls: message.requires_acls,
        copies_quotas: message.copies_quotas,
        copies_min_insync_replicas: message.copies_min_insync_replicas,
        forwards_produce: message.forwards_produce,
        replication_factor: replication_factor
            .map_err(|error| DecodeError::Invalid(format!("replication factor: {error}")))?,
        skipped_principals: message.skipped_principals,
    })
}

fn topic_failure_to(failure: TopicFailure) -> i32 {
    match failure {
        TopicFailure::Deleted => proto::TopicFailure::Deleted.into(),
        TopicFailure::Recreated => proto::TopicFailure::Recreated.into(),
    }
}

fn topic_failure_from(number: i32) -> Result<TopicFailure, DecodeError> {
    match proto::TopicFailure::try_from(number) {
        Ok(proto::TopicFailure::Deleted) => Ok(TopicFailure::Deleted),
        Ok(proto::TopicFailure::Recreated) => Ok(TopicFailure::Recreated),
        Ok(proto::TopicFailure::Unspecified) | Err(_) => Err(DecodeError::UnknownKind),
    }
}

fn partition_failure_to(failure: PartitionFailure) -> proto::PartitionFailure {
    use proto::partition_failure::Kind;
    let kind = match failure {
        PartitionFailure::Diverged(offset) => Kind::Diverged(offset.get()),
        PartitionFailure::OldFormat(offset) => Kind::OldFormat(offset.get()),
        PartitionFailure::Corrupt(offset) => Kind::Corrupt(offset.get()),
        PartitionFailure::MissedTombstones(offset) => Kind::MissedTombstones(offset.get()),
    };
    proto::PartitionFailure { kind: Some(kind) }
}

fn partition_failure_from(
    message: proto::PartitionFailure,
) -> Result<PartitionFailure, DecodeError> {
    use proto::partition_failure::Kind;
    Ok(match message.kind.ok_or(DecodeError::UnknownKind)? {
        Kind::Diverged(offset) => PartitionFailure::Diverged(offset.try_into()?),
        Kind::OldFormat(offset) => PartitionFailure::OldFormat(offset.try_into()?),
        Kind::Corrupt(offset) => PartitionFailure::Corrupt(offset.try_into()?),
        Kind::MissedTombstones(offset) => PartitionFailure::MissedTombstones(offset.try_into()?),
    })
}

fn reset_to(reset: LogReset) -> proto::LogReset {
    use proto::log_reset::Kind;
    let kind = match reset {
        LogReset::TruncateTo(offset) => Kind::TruncateTo(offset.get()),
        LogReset::RestartAt(offset) => Kind::RestartAt(offset.get()),
    };
    proto::LogReset { kind: Some(kind) }
}

fn reset_from(message: proto::LogReset) -> Result<LogReset, DecodeError> {
    use proto::log_reset::Kind;
    Ok(match message.kind.ok_or(DecodeError::UnknownKind)? {
        Kind::TruncateTo(offset) => LogReset::TruncateTo(offset.try_into()?),
        Kind::RestartAt(offset) => LogReset::RestartAt(offset.try_into()?),
    })
}

fn fence_to(fence: WriteFence) -> i32 {
    match fence {
        WriteFence::Draining => proto::WriteFence::Draining.into(),
        WriteFence::Closed => proto::WriteFence::Closed.into(),
    }
}

fn fence_from(number: i32) -> Result<WriteFence, DecodeError> {
    match proto::WriteFence::try_from(number) {
        Ok(proto::WriteFence::Draining) => Ok(WriteFence::Draining),
        Ok(proto::WriteFence::Closed) => Ok(WriteFence::Closed),
        Ok(proto::WriteFence::Unspecified) | Err(_) => Err(DecodeError::UnknownKind),
    }
}
