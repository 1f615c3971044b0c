//! Encodes and decodes the commands of nodes with several data directories.

use chronik_base::ids::{BrokerEpoch, LeaderEpoch, NodeId, TopicPartition};

use super::command::required_partition;
use super::{
    DecodeError, directory_from, directory_to, node_from, node_to, topic_partition_from,
    topic_partition_to,
};
use crate::metadata::command::{Command, DirectoryReport};
use crate::metadata::proto::{self, command::Kind};
use crate::metadata::topology::Node;

pub(super) fn registration_to(
    node: &Node,
    acked_may_be_lost: bool,
    report: &DirectoryReport,
) -> Kind {
    let lost = report
        .lost
        .iter()
        .map(|&(partition, directory)| proto::LostReplica {
            partition: Some(topic_partition_to(partition)),
            directory: directory_to(directory),
        });
    Kind::RegisterWithDirectories(proto::RegisterWithDirectories {
        node: Some(node_to(node)),
        acked_may_be_lost,
        online: report.online.iter().copied().map(directory_to).collect(),
        offline: partitions_to(&report.offline),
        lost: lost.collect(),
    })
}

pub(super) fn registration_from(
    message: proto::RegisterWithDirectories,
) -> Result<Command, DecodeError> {
    let online = message.online.iter().map(|id| directory_from(id));
    let lost = message.lost.iter().map(|lost| {
        let partition = required_partition(lost.partition.as_ref())?;
        Ok((partition, directory_from(&lost.directory)?))
    });
    Ok(Command::RegisterWithDirectories {
        directories: DirectoryReport {
            online: online.collect::<Result<_, _>>()?,
            offline: partitions_from(&message.offline)?,
            lost: lost.collect::<Result<_, DecodeError>>()?,
        },
        node: node_from(message.node.ok_or(DecodeError::Missing("node"))?)?,
        acked_may_be_lost: message.acked_may_be_lost,
    })
}

pub(super) fn offline_to(node: NodeId, epoch: BrokerEpoch, partitions: &[TopicPartition]) -> Kind {
    Kind::SetOfflineReplicas(proto::SetOfflineReplicas {
        node: node.get(),
        epoch: epoch.get(),
        partitions: partitions_to(partitions),
    })
}

pub(super) fn offline_from(message: &proto::SetOfflineReplicas) -> Result<Command, DecodeError> {
    Ok(Command::SetOfflineReplicas {
        node: message.node.try_into()?,
        epoch: message.epoch.try_into()?,
        partitions: partitions_from(&message.partitions)?,
    })
}

pub(super) fn renewal_to(partition: TopicPartition, leader_epoch: LeaderEpoch) -> Kind {
    Kind::RenewLeaderEpoch(proto::RenewLeaderEpoch {
        partition: Some(topic_partition_to(partition)),
        leader_epoch: leader_epoch.get(),
    })
}

pub(super) fn renewal_from(message: &proto::RenewLeaderEpoch) -> Result<Command, DecodeError> {
    Ok(Command::RenewLeaderEpoch {
        partition: required_partition(message.partition.as_ref())?,
        leader_epoch: message.leader_epoch.try_into()?,
    })
}

fn partitions_to(partitions: &[TopicPartition]) -> Vec<proto::TopicPartition> {
    partitions.iter().copied().map(topic_partition_to).collect()
}

fn partitions_from(messages: &[proto::TopicPartition]) -> Result<Vec<TopicPartition>, DecodeError> {
    messages.iter().map(topic_partition_from).collect()
}
