//! Encodes and decodes what concerns damaged replicas.

use std::ops::Range;

use chronik_base::ids::{BrokerEpoch, NodeId, Offset, TopicPartition};

use super::command::required_partition;
use super::{DecodeError, topic_partition_to};
use crate::metadata::command::Command;
use crate::metadata::damage::{Damage, DamagedReplica};
use crate::metadata::proto::{self, command::Kind};

pub(super) fn report_to(
    node: NodeId,
    epoch: BrokerEpoch,
    replicas: &[(TopicPartition, Damage)],
) -> Kind {
    let replicas = replicas.iter().map(|(id, damage)| proto::PartitionDamage {
        partition: Some(topic_partition_to(*id)),
        damage: Some(damage_to(damage)),
    });
    Kind::ReportDamage(proto::ReportDamage {
        node: node.get(),
        epoch: epoch.get(),
        replicas: replicas.collect(),
    })
}

pub(super) fn report_from(message: &proto::ReportDamage) -> Result<Command, DecodeError> {
    let replicas = message.replicas.iter().map(|it| {
        let id = required_partition(it.partition.as_ref())?;
        Ok((id, damage_from(it.damage.as_ref())?))
    });
    Ok(Command::ReportDamage {
        node: message.node.try_into()?,
        epoch: message.epoch.try_into()?,
        replicas: replicas.collect::<Result<_, DecodeError>>()?,
    })
}

pub(in crate::metadata) fn damaged_replica_to(replica: &DamagedReplica) -> proto::DamagedReplica {
    proto::DamagedReplica {
        node: replica.node.get(),
        damage: Some(damage_to(&replica.damage)),
        is_loss_accepted: replica.is_loss_accepted,
    }
}

pub(in crate::metadata) fn damaged_replica_from(
    message: &proto::DamagedReplica,
) -> Result<DamagedReplica, DecodeError> {
    Ok(DamagedReplica {
        node: message.node.try_into()?,
        damage: damage_from(message.damage.as_ref())?,
        is_loss_accepted: message.is_loss_accepted,
    })
}

fn damage_to(damage: &Damage) -> proto::Damage {
    let range_to = |range: &Range<Offset>| proto::OffsetRange {
        start: range.start.get(),
        end: range.end.get(),
    };
    proto::Damage {
        holes: damage.holes.iter().map(range_to).collect(),
        is_unrepairable: damage.is_unrepairable,
        may_lack_end: damage.may_lack_end,
        conflict: damage.conflict.as_ref().map(range_to),
    }
}

fn damage_from(message: Option<&proto::Damage>) -> Result<Damage, DecodeError> {
    let message = message.ok_or(DecodeError::Missing("damage"))?;
    let range_from = |range: &proto::OffsetRange| {
        Ok::<_, DecodeError>(range.start.try_into()?..range.end.try_into()?)
    };
    Ok(Damage {
        holes: message
            .holes
            .iter()
            .map(range_from)
            .collect::<Result<_, _>>()?,
        is_unrepairable: message.is_unrepairable,
        may_lack_end: message.may_lack_end,
        conflict: message.conflict.as_ref().map(range_from).transpose()?,
    })
}
