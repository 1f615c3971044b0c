//! Encodes and decodes the whole state for Raft snapshots.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ids::{BrokerEpoch, LeaderEpoch, NodeId};
use prost::Message as _;
use uuid::Uuid;

use super::codec::damage::{damaged_replica_from, damaged_replica_to};
use super::codec::degradation::{degraded_from, degraded_to};
use super::codec::mirror::{marks_from, marks_to, mirrors_from, mirrors_to};
use super::codec::rebalance::{rebalance_from, rebalance_to};
use super::codec::rebuild::{rebuild_from, rebuild_to};
use super::codec::remote::{self, recovery_from, recovery_to};
use super::codec::security::{
    acl_from, acl_to, mock_salt_key_from, quota_from, quota_to, scram_from, scram_to,
};
use super::codec::{
    DecodeError, directory_from, directory_to, endpoints_from, endpoints_to, feature_level_from,
    feature_level_to, node_from, node_to, replicas_from, replicas_to, resource_from, resource_to,
    setting_to, settings_from, topic_id_from, topic_id_to, version_from,
};
use super::first_epochs::DeletedName;
use super::image::Image;
use super::membership::{Member, TargetRole};
use super::proto;
use super::quorum_recovery::QuorumRecovery;
use super::topology::{
    ClusterVersion, Drain, OperatorLease, PartitionRegistration, Reassignment, StopGrant, Topic,
};

/// Encodes an image. Equal images have equal bytes.
pub fn encode(image: &Image) -> Vec<u8> {
    let configs = image
        .configs
        .iter()
        .map(|(resource, settings)| proto::ResourceConfigs {
            resource: Some(resource_to(resource)),
            settings: settings
                .iter()
                .map(|(name, value)| setting_to(name, Some(value)))
                .collect(),
        });
    let endpoints = image
        .endpoints
        .iter()
        .map(|(node, endpoints)| proto::NodeEndpoints {
            node: node.get(),
            endpoints: endpoints_to(endpoints),
            awaits_addresses: image.awaits_addresses(*node),
        });
    let users = &image.scram_users;
    let credentials = users
        .iter()
        .map(|(user, mechanism, it)| scram_to(user, mechanism, Some(it)));
    let quotas = image.client_quotas.iter().flat_map(|(entity, quotas)| {
        quotas
            .iter()
            .map(|(&key, &value)| quota_to(entity, key, Some(value)))
    });
    let snapshot = proto::Snapshot {
        index: image.index,
        cluster_id: image.cluster_id.to_string(),
        nodes: image.nodes().map(node_to).collect(),
        topics: image
            .topics_by_id
            .values()
            .map(|topic| topic_to(topic))
            .collect(),
        deleted_topics: image.deleted_topics().map(topic_id_to).collect(),
        deleted_names: (image.deleted_names.iter())
            .map(|(name, it)| proto::DeletedName {
                name: name.to_string(),
                next_epoch: it.next_epoch.get(),
                order: it.order,
            })
            .collect(),
        configs: configs.collect(),
        next_producer_id: image.next_producer_id.get(),
        highest_schema_id: image.highest_schema_id,
        cluster_version: image.cluster_version.get(),
        feature_levels: image
            .feature_levels
            .iter()
            .map(|(&feature, &level)| feature_level_to(feature, level))
            .collect(),
        endpoints: endpoints.collect(),
        acls: image.acls.iter().map(acl_to).collect(),
        scram_credentials: credentials.collect(),
        mock_salt_key: users
            .mock_salt_key
            .map(|key| Bytes::copy_from_slice(&key.0)),
        client_quotas: quotas.collect(),
        drains: image
            .drains()
            .map(|(node, drain)| drain_to(node, drain))
            .collect(),
        degraded: image
            .degraded_nodes()
            .map(|(node, cause)| degraded_to(node, cause))
            .collect(),
        replica_limits: (image.replica_limits.iter())
            .map(|(node, &max)| proto::ReplicaLimit {
                node: node.get(),
                max,
            })
            .collect(),
        stop: image.stop.map(stop_to),
        operator: image.operator.as_ref().map(lease_to),
        throttle: image.throttle,
        rebalance: image.rebalance().map(rebalance_to),
        rebuild: image.rebuild().map(rebuild_to),
        remote: remote::state_to(image),
        mirrors: mirrors_to(&image.mirrors),
        quorum_recoveries: image
            .quorum_recoveries
            .iter()
            .map(quorum_recovery_to)
            .collect(),
        members: image.all_members().map(member_to).collect(),
    };
    snapshot.encode_to_vec()
}

pub fn decode(bytes: Bytes) -> Result<Image, DecodeError> {
    let snapshot = proto::Snapshot::decode(bytes)?;
    let version = version_from(snapshot.cluster_version)?;
    if version > ClusterVersion::NEWEST {
        return Err(DecodeError::NewerClusterVersion(version));
    }
    let mut image = Image::empty_at(&snapshot.cluster_id, version);
    image.index = snapshot.index;
    image.next_producer_id = snapshot.next_producer_id.try_into()?;
    image.highest_schema_id = snapshot.highest_schema_id;
    let levels = snapshot.feature_levels.into_iter().map(feature_level_from);
    image.feature_levels = levels.collect::<Result<_, _>>()?;
    image.stop = snapshot.stop.map(stop_from).transpose()?;
    image.operator = snapshot.operator.map(|lease| OperatorLease {
        epoch: lease.epoch,
        holder: lease.holder,
    });
    image.throttle = snapshot.throttle;
    image.rebalance = snapshot.rebalance.map(rebalance_from).transpose()?;
    image.rebuild = snapshot.rebuild.as_ref().map(rebuild_from).transpose()?;
    remote::load_state(&mut image, snapshot.remote.unwrap_or_default())?;
    image.mirrors = mirrors_from(snapshot.mirrors.unwrap_or_default())?;
    let recoveries = snapshot.quorum_recoveries.iter().map(quorum_recovery_from);
    image.quorum_recoveries = recoveries.collect::<Result<_, _>>()?;
    let degraded = snapshot.degraded.into_iter().map(degraded_from);
    image.degraded = degraded.collect::<Result<_, _>>()?;
    for limit in snapshot.replica_limits {
        image
            .replica_limits
            .insert(limit.node.try_into()?, limit.max);
    }
    for node in snapshot.endpoints {
        let endpoints = Arc::new(endpoints_from(node.endpoints)?);
        let id = node.node.try_into()?;
        image.endpoints.insert(id, endpoints);
        if node.awaits_addresses {
            image.awaiting_addresses.insert(id);
        }
    }
    for acl in snapshot.acls {
        Arc::make_mut(&mut image.acls).insert(acl_from(acl)?);
    }
    for credential in snapshot.scram_credentials {
        image.scram_users.alter(scram_from(credential)?);
    }
    let mock_salt_key = snapshot.mock_salt_key.as_deref().map(mock_salt_key_from);
    image.scram_users.mock_salt_key = mock_salt_key.transpose()?;
    for quota in snapshot.client_quotas {
        Arc::make_mut(&mut image.client_quotas).alter(quota_from(quota)?);
    }
    for drain in snapshot.drains {
        image.drains.insert(
            drain.node.try_into()?,
            Drain {
                partitions: drain.partitions,
            },
        );
    }
    for member in snapshot.members {
        let member = member_from(member)?;
        image.members.insert(member.node, Arc::new(member));
    }
    for node in snapshot.nodes {
        let node = node_from(node)?;
        image.nodes.insert(node.id, Arc::new(node));
    }
    for topic in snapshot.topics {
        let topic = Arc::new(topic_from(topic)?);
        image
            .topics_by_name
            .insert(Arc::clone(&topic.name), Arc::clone(&topic));
        image.topics_by_id.insert(topic.id, topic);
    }
    if image.topics_by_name.len() != image.topics_by_id.len() {
        return Err(DecodeError::Invalid("two topics of one name".to_owned()));
    }
    let deleted = snapshot.deleted_topics.iter().map(|id| topic_id_from(id));
    image.deleted_topics = deleted.collect::<Result<_, _>>()?;
    for it in snapshot.deleted_names {
        let deleted = DeletedName {
            next_epoch: it.next_epoch.try_into()?,
            order: it.order,
        };
        image.deleted_names.insert(it.name.into(), deleted);
    }
    for configs in snapshot.configs {
        let resource = resource_from(configs.resource.ok_or(DecodeError::Missing("resource"))?)?;
        image
            .configs
            .insert(resource, Arc::new(settings_from(configs.settings)?));
    }
    Ok(image)
}

fn member_to(member: &Member) -> proto::Member {
    let target = match member.target {
        TargetRole::Learner => proto::MemberTarget::Learner,
        TargetRole::Voter => proto::MemberTarget::Voter,
        TargetRole::Removed => proto::MemberTarget::Gone,
    };
    proto::Member {
        node: member.node.get(),
        directory: directory_to(member.directory),
        address: member.address.clone(),
        target: target.into(),
    }
}

fn member_from(message: proto::Member) -> Result<Member, DecodeError> {
    let target = match message.target() {
        proto::MemberTarget::Unspecified => return Err(DecodeError::UnknownKind),
        proto::MemberTarget::Learner => TargetRole::Learner,
        proto::MemberTarget::Voter => TargetRole::Voter,
        proto::MemberTarget::Gone => TargetRole::Removed,
    };
    Ok(Member {
        node: message.node.try_into()?,
        directory: directory_from(&message.directory)?,
        address: message.address,
        target,
    })
}

fn quorum_recovery_to(recovery: &QuorumRecovery) -> proto::QuorumRecovery {
    proto::QuorumRecovery {
        id: directory_to(recovery.id),
        index: recovery.index,
        excluded: recovery
            .excluded
            .iter()
            .copied()
            .map(directory_to)
            .collect(),
    }
}

fn quorum_recovery_from(message: &proto::QuorumRecovery) -> Result<QuorumRecovery, DecodeError> {
    let excluded = message.excluded.iter().map(|it| directory_from(it));
    Ok(QuorumRecovery {
        id: directory_from(&message.id)?,
        index: message.index,
        excluded: excluded.collect::<Result<_, _>>()?,
    })
}

fn drain_to(node: NodeId, drain: Drain) -> proto::Drain {
    proto::Drain {
        node: node.get(),
        partitions: drain.partitions,
    }
}

fn stop_to(grant: StopGrant) -> proto::StopGrant {
    proto::StopGrant {
        node: grant.node.get(),
        epoch: grant.epoch.get(),
        granted_at: grant.granted_at,
    }
}

fn stop_from(message: proto::StopGrant) -> Result<StopGrant, DecodeError> {
    let (node, epoch) = (message.node.try_into()?, message.epoch.try_into()?);
    Ok(StopGrant {
        node,
        epoch,
        granted_at: message.granted_at,
    })
}

fn lease_to(lease: &OperatorLease) -> proto::OperatorLease {
    proto::OperatorLease {
        epoch: lease.epoch,
        holder: lease.holder.clone(),
    }
}

fn topic_to(topic: &Topic) -> proto::Topic {
    proto::Topic {
        id: topic_id_to(topic.id),
        name: topic.name.to_string(),
        first_epoch: topic.first_epoch.get(),
        restored_from: topic.restored_from.map(topic_id_to),
        partitions: topic
            .partitions
            .iter()
            .map(|partition| partition_to(partition))
            .collect(),
    }
}

fn topic_from(message: proto::Topic) -> Result<Topic, DecodeError> {
    Ok(Topic {
        id: topic_id_from(&message.id)?,
        name: message.name.into(),
        first_epoch: message.first_epoch.try_into()?,
        restored_from: (message.restored_from.as_deref().map(topic_id_from)).transpose()?,
        partitions: message
            .partitions
            .iter()
            .map(|p| partition_from(p).map(Arc::new))
            .collect::<Result<_, _>>()?,
    })
}

fn partition_to(partition: &PartitionRegistration) -> proto::Partition {
    proto::Partition {
        replicas: replicas_to(&partition.replicas),
        isr: replicas_to(&partition.isr),
        elr: replicas_to(&partition.elr),
        offline: replicas_to(&partition.offline),
        recovery: partition.recovery.map(recovery_to),
        mirror: partition.mirror.as_deref().map(marks_to),
        damaged: partition.damaged.iter().map(damaged_replica_to).collect(),
        unclean_epoch: partition.unclean_epoch.map(LeaderEpoch::get),
        leader: partition.leader.map(NodeId::get),
        leader_broker_epoch: partition.leader_broker_epoch.map(BrokerEpoch::get),
        leader_epoch: partition.leader_epoch.get(),
        partition_epoch: partition.partition_epoch.get(),
        last_leader: partition.last_leader.map(NodeId::get),
        lost_leader: partition
            .lost_leader
            .map(|(node, directory)| proto::LostLeader {
                node: node.get(),
                directory: directory_to(directory),
            }),
        reassignment: partition
            .reassignment
            .as_ref()
            .map(|moving| proto::Reassignment {
                original: replicas_to(&moving.original),
                target: replicas_to(&moving.target),
                is_refill: moving.is_refill,
            }),
    }
}

fn partition_from(message: &proto::Partition) -> Result<PartitionRegistration, DecodeError> {
    Ok(PartitionRegistration {
        replicas: replicas_from(&message.replicas)?,
        isr: replicas_from(&message.isr)?,
        elr: replicas_from(&message.elr)?,
        offline: replicas_from(&message.offline)?,
        recovery: message.recovery.map(recovery_from).transpose()?,
        mirror: message
            .mirror
            .as_ref()
            .map(marks_from)
            .transpose()?
            .map(Box::new),
        damaged: message
            .damaged
            .iter()
            .map(damaged_replica_from)
            .collect::<Result<_, _>>()?,
        unclean_epoch: message.unclean_epoch.map(TryInto::try_into).transpose()?,
        leader: message.leader.map(TryInto::try_into).transpose()?,
        leader_broker_epoch: message
            .leader_broker_epoch
            .map(TryInto::try_into)
            .transpose()?,
        leader_epoch: message.leader_epoch.try_into()?,
        partition_epoch: message.partition_epoch.try_into()?,
        last_leader: message.last_leader.map(TryInto::try_into).transpose()?,
        lost_leader: message
            .lost_leader
            .as_ref()
            .map(lost_leader_from)
            .transpose()?,
        reassignment: message
            .reassignment
            .as_ref()
            .map(reassignment_from)
            .transpose()?
            .map(Box::new),
    })
}

fn lost_leader_from(message: &proto::LostLeader) -> Result<(NodeId, Uuid), DecodeError> {
    Ok((
        message.node.try_into()?,
        directory_from(&message.directory)?,
    ))
}

fn reassignment_from(message: &proto::Reassignment) -> Result<Reassignment, DecodeError> {
    Ok(Reassignment {
        original: replicas_from(&message.original)?,
        target: replicas_from(&message.target)?,
        is_refill: message.is_refill,
    })
}
