//! Encodes and decodes the commands for mirrors.

use super::change::{change_from, change_to};
use super::{
    fence_from, fence_to, partition_failure_from, partition_failure_to, reset_from, reset_to,
    spec_from, spec_to, topic_ids_from, topic_ids_to,
};
use crate::metadata::codec::command::{each_from, required_partition};
use crate::metadata::codec::{DecodeError, topic_partition_to};
use crate::metadata::mirror::{MirrorCommand, PartitionChange, PartitionChangeKind};
use crate::metadata::proto::{self, mirror_command::Kind};

pub(in crate::metadata::codec) fn command_to(command: &MirrorCommand) -> proto::MirrorCommand {
    let kind = match command {
        MirrorCommand::Create {
            name,
            source_cluster_id,
            spec,
            first_producer_id,
        } => Kind::Create(proto::CreateMirror {
            name: name.clone(),
            source_cluster_id: source_cluster_id.clone(),
            spec: Some(spec_to(spec)),
            first_producer_id: first_producer_id.get(),
        }),
        MirrorCommand::Change { name, id, change } => Kind::Change(proto::ChangeMirror {
            name: name.clone(),
            id: *id,
            change: Some(change_to(change)),
        }),
        MirrorCommand::MoveProducerIds(first) => Kind::MoveProducerIds(first.get()),
        MirrorCommand::RaiseLeaderEpochs(epochs) => {
            let partitions = epochs.iter().map(|&(id, epoch)| proto::RaisedLeaderEpoch {
                partition: Some(topic_partition_to(id)),
                leader_epoch: epoch.get(),
            });
            Kind::RaiseLeaderEpochs(proto::RaiseLeaderEpochs {
                partitions: partitions.collect(),
            })
        }
        MirrorCommand::ChangePartitions(changes) => {
            Kind::ChangePartitions(proto::ChangeMirrorPartitions {
                changes: changes.iter().map(partition_change_to).collect(),
            })
        }
        MirrorCommand::Fence { topics, fence } => Kind::Fence(proto::FenceWrites {
            topics: topic_ids_to(topics),
            fence: fence.map(fence_to),
        }),
    };
    proto::MirrorCommand { kind: Some(kind) }
}

pub(in crate::metadata::codec) fn command_from(
    message: proto::MirrorCommand,
) -> Result<MirrorCommand, DecodeError> {
    Ok(match message.kind.ok_or(DecodeError::UnknownKind)? {
        Kind::Create(message) => MirrorCommand::Create {
            name: message.name,
            source_cluster_id: message.source_cluster_id,
            spec: spec_from(message.spec)?,
            first_producer_id: message.first_producer_id.try_into()?,
        },
        Kind::Change(message) => MirrorCommand::Change {
            name: message.name,
            id: message.id,
            change: change_from(message.change.ok_or(DecodeError::UnknownKind)?)?,
        },
        Kind::MoveProducerIds(first) => MirrorCommand::MoveProducerIds(first.try_into()?),
        Kind::RaiseLeaderEpochs(message) => {
            MirrorCommand::RaiseLeaderEpochs(each_from(message.partitions, |raised| {
                let partition = required_partition(raised.partition.as_ref())?;
                Ok((partition, raised.leader_epoch.try_into()?))
            })?)
        }
        Kind::ChangePartitions(message) => {
            MirrorCommand::ChangePartitions(each_from(message.changes, partition_change_from)?)
        }
        Kind::Fence(message) => MirrorCommand::Fence {
            topics: topic_ids_from(&message.topics)?,
            fence: message.fence.map(fence_from).transpose()?,
        },
    })
}

fn partition_change_to(change: &PartitionChange) -> proto::MirrorPartitionChange {
    use proto::mirror_partition_change::Kind;
    let kind = match change.kind {
        PartitionChangeKind::Fail(failure) => Kind::Fail(partition_failure_to(failure)),
        PartitionChangeKind::Reset {
            reset,
            missed_offsets,
        } => Kind::Reset(proto::BeginReset {
            reset: Some(reset_to(reset)),
            missed_offsets,
        }),
        PartitionChangeKind::FinishReset => Kind::FinishReset(proto::FinishReset {}),
    };
    proto::MirrorPartitionChange {
        partition: Some(topic_partition_to(change.partition)),
        leader_epoch: change.leader_epoch.get(),
        kind: Some(kind),
    }
}

fn partition_change_from(
    message: proto::MirrorPartitionChange,
) -> Result<PartitionChange, DecodeError> {
    use proto::mirror_partition_change::Kind;
    let kind = match message.kind.ok_or(DecodeError::UnknownKind)? {
        Kind::Fail(failure) => PartitionChangeKind::Fail(partition_failure_from(failure)?),
        Kind::Reset(begin) => PartitionChangeKind::Reset {
            reset: reset_from(begin.reset.ok_or(DecodeError::Missing("reset"))?)?,
            missed_offsets: begin.missed_offsets,
        },
        Kind::FinishReset(proto::FinishReset {}) => PartitionChangeKind::FinishReset,
    };
    Ok(PartitionChange {
        partition: required_partition(message.partition.as_ref())?,
        leader_epoch: message.leader_epoch.try_into()?,
        kind,
    })
}
