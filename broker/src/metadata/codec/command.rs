//! Encodes and decodes commands for the metadata log.

use bytes::Bytes;
use chronik_base::ids::{
    BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch, PartitionIndex, TopicPartition,
};
use prost::Message as _;

use super::degradation::{degraded_from, degraded_to};
use super::directories::{
    offline_from, offline_to, registration_from, registration_to, renewal_from, renewal_to,
};
use super::security::{
    acl_filter_from, acl_filter_to, acl_from, acl_to, mock_salt_key_from, quota_from, quota_to,
    scram_from, scram_to,
};
use super::{
    DecodeError, directory_from, directory_to, endpoints_from, endpoints_to, feature_level_from,
    feature_level_to, mirror, node_from, node_to, rebalance, rebuild, remote, replicas_from,
    replicas_to, resource_from, resource_to, setting_to, settings_from, topic_id_from, topic_id_to,
    topic_partition_from, topic_partition_to, version_from,
};
use crate::metadata::command::{AlterPartition, Command, ElectionKind, Move, NewTopic};
use crate::metadata::features::FeatureUpdate;
use crate::metadata::proto;

pub fn encode(command: &Command) -> Vec<u8> {
    command_to(command).encode_to_vec()
}

pub fn decode(bytes: Bytes) -> Result<Command, DecodeError> {
    command_from(proto::Command::decode(bytes)?)
}

pub(super) fn each_from<M, T>(
    messages: Vec<M>,
    decode: fn(M) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    messages.into_iter().map(decode).collect()
}

fn command_from(message: proto::Command) -> Result<Command, DecodeError> {
    use proto::command::Kind;
    Ok(match message.kind.ok_or(DecodeError::UnknownKind)? {
        Kind::RegisterNode(message) => Command::RegisterNode {
            node: node_from(message.node.ok_or(DecodeError::Missing("node"))?)?,
            acked_may_be_lost: message.acked_may_be_lost,
        },
        Kind::RegisterWithDirectories(message) => registration_from(message)?,
        Kind::SetOfflineReplicas(message) => offline_from(&message)?,
        Kind::RenewLeaderEpoch(message) => renewal_from(&message)?,
        Kind::ReportDamage(message) => super::damage::report_from(&message)?,
        Kind::HandOver(message) => Command::HandOver {
            partition: required_partition(message.partition.as_ref())?,
            leader_epoch: message.leader_epoch.try_into()?,
            to: message.to.try_into()?,
            to_epoch: message.to_epoch.try_into()?,
        },
        Kind::AcceptLoss(message) => Command::AcceptLoss(
            required_partition(message.partition.as_ref())?,
            message.partition_epoch.map(TryInto::try_into).transpose()?,
        ),
        Kind::FenceNode(message) => Command::FenceNode {
            node: message.node.try_into()?,
            epoch: message.epoch.try_into()?,
        },
        Kind::CreateTopic(message) => Command::CreateTopic(new_topic_from(message)?),
        Kind::CreateNarrowTopic(message) => Command::CreateNarrowTopic(new_topic_from(message)?),
        Kind::DeleteTopic(message) => Command::DeleteTopic(topic_id_from(&message.id)?),
        Kind::CreatePartitions(message) => Command::CreatePartitions {
            topic: topic_id_from(&message.topic)?,
            existing: message.existing.try_into()?,
            assignment: assignment_from(message.assignment)?,
        },
        Kind::AlterPartition(message) => Command::AlterPartition(alter_partition_from(&message)?),
        Kind::SetConfigs(message) => Command::SetConfigs {
            resource: resource_from(message.resource.ok_or(DecodeError::Missing("resource"))?)?,
            changes: message
                .changes
                .into_iter()
                .map(|change| (change.name, change.value))
                .collect(),
        },
        Kind::SetEndpoints(message) => Command::SetEndpoints {
            node: message.node.try_into()?,
            epoch: message.epoch.try_into()?,
            endpoints: endpoints_from(message.endpoints)?,
            awaits_addresses: message.awaits_addresses,
        },
        Kind::AlterAcls(message) => Command::AlterAcls {
            delete: each_from(message.delete, acl_filter_from)?,
            create: each_from(message.create, acl_from)?,
        },
        Kind::AlterScramCredentials(message) => Command::AlterScramCredentials {
            alterations: each_from(message.alterations, scram_from)?,
            mock_salt_key: mock_salt_key_from(&message.mock_salt_key)?,
        },
        Kind::AlterClientQuotas(message) => {
            Command::AlterClientQuotas(each_from(message.alterations, quota_from)?)
        }
        Kind::DegradeNode(message) => {
            let (node, cause) = degraded_from(message)?;
            Command::DegradeNode { node, cause }
        }
        Kind::EndDegradation(message) => Command::EndDegradation {
            node: message.node.try_into()?,
            is_manual: message.is_manual,
        },
        Kind::SetReplicaLimit(message) => Command::SetReplicaLimit {
            node: message.node.try_into()?,
            max: message.max,
        },
        Kind::SetRack(message) => Command::SetRack {
            node: message.node.try_into()?,
            epoch: message.epoch.try_into()?,
            rack: message.rack,
        },
        Kind::ReserveSchemaIds(message) => Command::ReserveSchemaIds(message.highest),
        Kind::AllocateProducerIds(message) => Command::AllocateProducerIds {
            node: message.node.try_into()?,
            epoch: message.epoch.try_into()?,
            skipped: message.skipped,
        },
        Kind::UnfenceNode(message) => Command::UnfenceNode {
            node: message.node.try_into()?,
            epoch: message.epoch.try_into()?,
        },
        Kind::UnregisterNode(message) => Command::UnregisterNode {
            node: message.node.try_into()?,
            only_if_empty: message.only_if_empty,
        },
        Kind::BeginStop(message) => Command::BeginStop {
            node: message.node.try_into()?,
            epoch: message.epoch.try_into()?,
        },
        Kind::PrepareStop(message) => Command::PrepareStop {
            node: message.node.try_into()?,
            epoch: message.epoch.try_into()?,
        },
        Kind::EndStop(proto::EndStop { node, epoch, as_of }) => Command::EndStop {
            node: node.try_into()?,
            epoch: epoch.try_into()?,
            as_of,
        },
        Kind::ElectLeaders(message) => Command::ElectLeaders {
            kind: election_kind_from(message.kind())?,
            partitions: message
                .partitions
                .iter()
                .map(topic_partition_from)
                .collect::<Result<_, _>>()?,
        },
        Kind::BeginReassignment(message) => Command::BeginReassignment(
            message
                .moves
                .iter()
                .map(move_from)
                .collect::<Result<_, _>>()?,
        ),
        Kind::CompleteReassignment(message) => Command::CompleteReassignment {
            partition: required_partition(message.partition.as_ref())?,
            partition_epoch: message.partition_epoch.try_into()?,
        },
        Kind::CancelReassignment(message) => Command::CancelReassignment(
            message
                .partitions
                .iter()
                .map(topic_partition_from)
                .collect::<Result<_, _>>()?,
        ),
        Kind::BeginDrain(message) => Command::BeginDrain(message.node.try_into()?),
        Kind::CancelDrain(message) => Command::CancelDrain(message.node.try_into()?),
        Kind::Rebalance(message) => Command::Rebalance(rebalance::command_from(message)?),
        Kind::Rebuild(message) => Command::Rebuild(rebuild::command_from(message)?),
        Kind::CommitRemoteLogs(message) => {
            Command::CommitRemoteLogs(each_from(message.commits, remote::commit_from)?)
        }
        Kind::RecordBackup(message) => Command::RecordBackup(remote::backup_from(message)?),
        Kind::RecordBackupCheck(check) => Command::RecordBackupCheck(remote::check_from(check)?),
        Kind::Timeline(message) => Command::Timeline(remote::timeline_command_from(message)?),
        Kind::PlaceRestoredTopics(message) => {
            Command::PlaceRestoredTopics(each_from(message.topics, remote::placement_from)?)
        }
        Kind::Restore(message) => Command::Restore(remote::restore_command_from(message)?),
        Kind::Mirror(message) => Command::Mirror(mirror::command_from(message)?),
        Kind::AcquireOperatorLease(message) => Command::AcquireOperatorLease {
            holder: message.holder,
        },
        Kind::SetClusterVersion(message) => {
            Command::SetClusterVersion(version_from(message.version)?)
        }
        Kind::UpdateFeatures(message) => {
            let updates = message.updates.into_iter().map(feature_update_from);
            Command::UpdateFeatures(updates.collect::<Result<_, _>>()?)
        }
        Kind::SetThrottle(message) => Command::SetThrottle(message.bytes_per_second),
        Kind::UnderLease(message) => {
            let command = command_from(*message.command.ok_or(DecodeError::Missing("command"))?)?;
            if matches!(command, Command::UnderLease { .. }) {
                return Err(DecodeError::Invalid("a lease within a lease".to_owned()));
            }
            Command::UnderLease {
                epoch: message.epoch,
                command: Box::new(command),
            }
        }
        Kind::AdmitMember(message) => Command::AdmitMember {
            node: message.node.try_into()?,
            directory: directory_from(&message.directory)?,
            address: message.address,
            vote: message.vote,
        },
        Kind::SetMemberVote(message) => Command::SetMemberVote {
            node: message.node.try_into()?,
            directory: directory_from(&message.directory)?,
            vote: message.vote,
        },
        Kind::RemoveMember(message) => Command::RemoveMember {
            node: message.node.try_into()?,
            directory: directory_from(&message.directory)?,
        },
    })
}

fn command_to(command: &Command) -> proto::Command {
    proto::Command {
        kind: Some(kind_of(command)),
    }
}

fn kind_of(command: &Command) -> proto::command::Kind {
    use proto::command::Kind;
    match command {
        Command::AdmitMember {
            node,
            directory,
            address,
            vote,
        } => Kind::AdmitMember(proto::AdmitMember {
            node: node.get(),
            directory: directory_to(*directory),
            address: address.clone(),
            vote: *vote,
        }),
        Command::SetMemberVote {
            node,
            directory,
            vote,
        } => Kind::SetMemberVote(proto::SetMemberVote {
            node: node.get(),
            directory: directory_to(*directory),
            vote: *vote,
        }),
        Command::RemoveMember { node, directory } => Kind::RemoveMember(proto::RemoveMember {
            node: node.get(),
            directory: directory_to(*directory),
        }),
        Command::RegisterNode {
            node,
            acked_may_be_lost,
        } => Kind::RegisterNode(proto::RegisterNode {
            node: Some(node_to(node)),
            acked_may_be_lost: *acked_may_be_lost,
        }),
        Command::RegisterWithDirectories {
            node,
            acked_may_be_lost,
            directories,
        } => registration_to(node, *acked_may_be_lost, directories),
        Command::SetOfflineReplicas {
            node,
            epoch,
            partitions,
        } => offline_to(*node, *epoch, partitions),
        Command::RenewLeaderEpoch {
            partition,
            leader_epoch,
        } => renewal_to(*partition, *leader_epoch),
        Command::ReportDamage {
            node,
            epoch,
            replicas,
        } => super::damage::report_to(*node, *epoch, replicas),
        Command::HandOver {
            partition,
            leader_epoch,
            to,
            to_epoch,
        } => Kind::HandOver(proto::HandOver {
            partition: Some(topic_partition_to(*partition)),
            leader_epoch: leader_epoch.get(),
            to: to.get(),
            to_epoch: to_epoch.get(),
        }),
        Command::AcceptLoss(partition, epoch) => Kind::AcceptLoss(proto::AcceptLoss {
            partition: Some(topic_partition_to(*partition)),
            partition_epoch: epoch.map(chronik_base::ids::PartitionEpoch::get),
        }),
        Command::FenceNode { node, epoch } => Kind::FenceNode(proto::FenceNode {
            node: node.get(),
            epoch: epoch.get(),
        }),
        Command::CreateTopic(topic) => Kind::CreateTopic(new_topic_to(topic)),
        Command::CreateNarrowTopic(topic) => Kind::CreateNarrowTopic(new_topic_to(topic)),
        Command::DeleteTopic(id) => Kind::DeleteTopic(proto::DeleteTopic {
            id: topic_id_to(*id),
        }),
        Command::CreatePartitions {
            topic,
            existing,
            assignment,
        } => Kind::CreatePartitions(proto::CreatePartitions {
            topic: topic_id_to(*topic),
            existing: existing.get(),
            assignment: assignment_to(assignment),
        }),
        Command::AlterPartition(change) => Kind::AlterPartition(alter_partition_to(change)),
        Command::SetConfigs { resource, changes } => Kind::SetConfigs(proto::SetConfigs {
            resource: Some(resource_to(resource)),
            changes: changes
                .iter()
                .map(|(name, value)| setting_to(name, value.as_ref()))
                .collect(),
        }),
        Command::SetEndpoints {
            node,
            epoch,
            endpoints,
            awaits_addresses,
        } => Kind::SetEndpoints(proto::SetEndpoints {
            node: node.get(),
            epoch: epoch.get(),
            endpoints: endpoints_to(endpoints),
            awaits_addresses: *awaits_addresses,
        }),
        Command::AlterAcls { delete, create } => Kind::AlterAcls(proto::AlterAcls {
            delete: delete.iter().map(acl_filter_to).collect(),
            create: create.iter().map(acl_to).collect(),
        }),
        Command::AlterScramCredentials {
            alterations,
            mock_salt_key,
        } => Kind::AlterScramCredentials(proto::AlterScramCredentials {
            alterations: alterations
                .iter()
                .map(|it| scram_to(&it.user, it.mechanism, it.credential.as_ref()))
                .collect(),
            mock_salt_key: Bytes::copy_from_slice(&mock_salt_key.0),
        }),
        Command::AlterClientQuotas(alterations) => {
            Kind::AlterClientQuotas(proto::AlterClientQuotas {
                alterations: alterations
                    .iter()
                    .map(|it| quota_to(&it.entity, it.key, it.value))
                    .collect(),
            })
        }
        Command::DegradeNode { node, cause } => Kind::DegradeNode(degraded_to(*node, cause)),
        &Command::EndDegradation { node, is_manual } => {
            Kind::EndDegradation(proto::EndDegradation {
                node: node.get(),
                is_manual,
            })
        }
        &Command::SetReplicaLimit { node, max } => Kind::SetReplicaLimit(proto::ReplicaLimit {
            node: node.get(),
            max,
        }),
        Command::SetRack { node, epoch, rack } => Kind::SetRack(proto::SetRack {
            node: node.get(),
            epoch: epoch.get(),
            rack: rack.clone(),
        }),
        &Command::ReserveSchemaIds(highest) => {
            Kind::ReserveSchemaIds(proto::ReserveSchemaIds { highest })
        }
        Command::AllocateProducerIds {
            node,
            epoch,
            skipped,
        } => Kind::AllocateProducerIds(proto::AllocateProducerIds {
            node: node.get(),
            epoch: epoch.get(),
            skipped: *skipped,
        }),
        Command::UnfenceNode { node, epoch } => Kind::UnfenceNode(proto::UnfenceNode {
            node: node.get(),
            epoch: epoch.get(),
        }),
        Command::UnregisterNode {
            node,
            only_if_empty,
        } => Kind::UnregisterNode(proto::UnregisterNode {
            node: node.get(),
            only_if_empty: *only_if_empty,
        }),
        Command::BeginStop { node, epoch } => Kind::BeginStop(proto::BeginStop {
            node: node.get(),
            epoch: epoch.get(),
        }),
        Command::PrepareStop { node, epoch } => Kind::PrepareStop(proto::PrepareStop {
            node: node.get(),
            epoch: epoch.get(),
        }),
        Command::EndStop { node, epoch, as_of } => Kind::EndStop(proto::EndStop {
            node: node.get(),
            epoch: epoch.get(),
            as_of: *as_of,
        }),
        Command::ElectLeaders { kind, partitions } => Kind::ElectLeaders(proto::ElectLeaders {
            kind: election_kind_to(*kind).into(),
            partitions: partitions.iter().copied().map(topic_partition_to).collect(),
        }),
        Command::BeginReassignment(moves) => Kind::BeginReassignment(proto::BeginReassignment {
            moves: moves.iter().map(move_to).collect(),
        }),
        Command::CompleteReassignment {
            partition,
            partition_epoch,
        } => Kind::CompleteReassignment(proto::CompleteReassignment {
            partition: Some(topic_partition_to(*partition)),
            partition_epoch: partition_epoch.get(),
        }),
        Command::CancelReassignment(partitions) => {
            Kind::CancelReassignment(proto::CancelReassignment {
                partitions: partitions.iter().copied().map(topic_partition_to).collect(),
            })
        }
        Command::BeginDrain(node) => Kind::BeginDrain(proto::BeginDrain { node: node.get() }),
        Command::CancelDrain(node) => Kind::CancelDrain(proto::CancelDrain { node: node.get() }),
        Command::Rebalance(command) => Kind::Rebalance(rebalance::command_to(command)),
        Command::Rebuild(command) => Kind::Rebuild(rebuild::command_to(command)),
        Command::CommitRemoteLogs(commits) => Kind::CommitRemoteLogs(proto::CommitRemoteLogs {
            commits: commits.iter().map(remote::commit_to).collect(),
        }),
        Command::RecordBackup(backup) => Kind::RecordBackup(remote::backup_to(*backup)),
        Command::RecordBackupCheck(check) => Kind::RecordBackupCheck(remote::check_to(check)),
        Command::Timeline(command) => Kind::Timeline(remote::timeline_command_to(*command)),
        Command::Restore(command) => Kind::Restore(remote::restore_command_to(command)),
        Command::PlaceRestoredTopics(topics) => {
            Kind::PlaceRestoredTopics(proto::PlaceRestoredTopics {
                topics: topics.iter().map(remote::placement_to).collect(),
            })
        }
        Command::Mirror(command) => Kind::Mirror(mirror::command_to(command)),
        Command::AcquireOperatorLease { holder } => {
            Kind::AcquireOperatorLease(proto::AcquireOperatorLease {
                holder: holder.clone(),
            })
        }
        Command::SetClusterVersion(version) => Kind::SetClusterVersion(proto::SetClusterVersion {
            version: version.get(),
        }),
        Command::UpdateFeatures(updates) => Kind::UpdateFeatures(proto::UpdateFeatures {
            updates: updates.iter().copied().map(feature_update_to).collect(),
        }),
        Command::SetThrottle(bytes_per_second) => Kind::SetThrottle(proto::SetThrottle {
            bytes_per_second: *bytes_per_second,
        }),
        Command::UnderLease { epoch, command } => Kind::UnderLease(Box::new(proto::UnderLease {
            epoch: *epoch,
            command: Some(Box::new(command_to(command))),
        })),
    }
}

pub(super) fn new_topic_to(topic: &NewTopic) -> proto::CreateTopic {
    proto::CreateTopic {
        name: topic.name.clone(),
        id: topic_id_to(topic.id),
        assignment: assignment_to(&topic.assignment),
        configs: topic
            .configs
            .iter()
            .map(|(name, value)| setting_to(name, Some(value)))
            .collect(),
    }
}

pub(super) fn new_topic_from(message: proto::CreateTopic) -> Result<NewTopic, DecodeError> {
    Ok(NewTopic {
        name: message.name,
        id: topic_id_from(&message.id)?,
        assignment: assignment_from(message.assignment)?,
        configs: settings_from(message.configs)?,
    })
}

fn feature_update_to(update: FeatureUpdate) -> proto::FeatureUpdate {
    proto::FeatureUpdate {
        target: Some(feature_level_to(update.feature, update.level)),
        downgrade: update.downgrade,
    }
}

fn feature_update_from(message: proto::FeatureUpdate) -> Result<FeatureUpdate, DecodeError> {
    let target = message.target.ok_or(DecodeError::Missing("feature"))?;
    let (feature, level) = feature_level_from(target)?;
    Ok(FeatureUpdate {
        feature,
        level,
        downgrade: message.downgrade,
    })
}

fn alter_partition_to(change: &AlterPartition) -> proto::AlterPartition {
    let member = |&(node, epoch): &(NodeId, BrokerEpoch)| proto::InSyncReplica {
        node: node.get(),
        epoch: epoch.get(),
    };
    proto::AlterPartition {
        topic: topic_id_to(change.partition.topic),
        partition: change.partition.partition.get(),
        leader: change.leader.get(),
        leader_broker_epoch: change.leader_broker_epoch.get(),
        leader_epoch: change.leader_epoch.get(),
        partition_epoch: change.partition_epoch.get(),
        isr: change.isr.iter().map(member).collect(),
        ends_leader_epoch: change.ends_leader_epoch,
    }
}

fn alter_partition_from(message: &proto::AlterPartition) -> Result<AlterPartition, DecodeError> {
    let member =
        |member: &proto::InSyncReplica| Ok((member.node.try_into()?, member.epoch.try_into()?));
    Ok(AlterPartition {
        partition: TopicPartition {
            topic: topic_id_from(&message.topic)?,
            partition: PartitionIndex::try_from(message.partition)?,
        },
        leader: message.leader.try_into()?,
        leader_broker_epoch: message.leader_broker_epoch.try_into()?,
        leader_epoch: LeaderEpoch::try_from(message.leader_epoch)?,
        partition_epoch: PartitionEpoch::try_from(message.partition_epoch)?,
        isr: message
            .isr
            .iter()
            .map(member)
            .collect::<Result<_, DecodeError>>()?,
        ends_leader_epoch: message.ends_leader_epoch,
    })
}

fn election_kind_to(kind: ElectionKind) -> proto::elect_leaders::Kind {
    match kind {
        ElectionKind::Preferred => proto::elect_leaders::Kind::Preferred,
        ElectionKind::Unclean => proto::elect_leaders::Kind::Unclean,
    }
}

fn election_kind_from(kind: proto::elect_leaders::Kind) -> Result<ElectionKind, DecodeError> {
    match kind {
        proto::elect_leaders::Kind::Preferred => Ok(ElectionKind::Preferred),
        proto::elect_leaders::Kind::Unclean => Ok(ElectionKind::Unclean),
        proto::elect_leaders::Kind::Unspecified => Err(DecodeError::UnknownKind),
    }
}

pub(super) fn move_to(message: &Move) -> proto::Move {
    proto::Move {
        partition: Some(topic_partition_to(message.partition)),
        target: replicas_to(&message.target),
        partition_epoch: message.partition_epoch.map(PartitionEpoch::get),
    }
}

pub(super) fn move_from(message: &proto::Move) -> Result<Move, DecodeError> {
    Ok(Move {
        partition: required_partition(message.partition.as_ref())?,
        target: replicas_from(&message.target)?,
        partition_epoch: message.partition_epoch.map(TryInto::try_into).transpose()?,
    })
}

pub(super) fn required_partition(
    message: Option<&proto::TopicPartition>,
) -> Result<TopicPartition, DecodeError> {
    topic_partition_from(message.ok_or(DecodeError::Missing("partition"))?)
}

pub(super) fn assignment_to(assignment: &[Vec<NodeId>]) -> Vec<proto::Replicas> {
    assignment
        .iter()
        .map(|replicas| proto::Replicas {
            nodes: replicas_to(replicas),
        })
        .collect()
}

pub(super) fn assignment_from(
    assignment: Vec<proto::Replicas>,
) -> Result<Vec<Vec<NodeId>>, DecodeError> {
    assignment
        .iter()
        .map(|replicas| replicas_from(&replicas.nodes))
        .collect()
}
