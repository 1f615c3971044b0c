//! Encodes and decodes a rebuild and its commands.

use chronik_base::ids::TopicPartition;

use super::command::{move_from, move_to};
use super::{DecodeError, topic_partition_from, topic_partition_to};
use crate::metadata::command::Move;
use crate::metadata::proto::{self, rebuild_command::Kind};
use crate::metadata::rebuild::{Rebuild, RebuildCommand, Shortage};

pub(super) fn command_to(command: &RebuildCommand) -> proto::RebuildCommand {
    let (node, kind) = match command {
        RebuildCommand::Begin { node, epoch } => {
            let epoch = epoch.get();
            (node, Kind::Begin(proto::BeginRebuild { epoch }))
        }
        RebuildCommand::Advance {
            node,
            roll_back,
            begin,
            shortage,
        } => {
            let step = proto::AdvanceRebuild {
                roll_back: roll_back.iter().copied().map(topic_partition_to).collect(),
                begin: begin.iter().map(move_to).collect(),
                shortage: shortage_to(*shortage).into(),
            };
            (node, Kind::Advance(step))
        }
        RebuildCommand::End(node) => (node, Kind::End(proto::EndRebuild {})),
    };
    proto::RebuildCommand {
        node: node.get(),
        kind: Some(kind),
    }
}

pub(super) fn command_from(message: proto::RebuildCommand) -> Result<RebuildCommand, DecodeError> {
    let node = message.node.try_into()?;
    Ok(match message.kind.ok_or(DecodeError::UnknownKind)? {
        Kind::Begin(begin) => RebuildCommand::Begin {
            node,
            epoch: begin.epoch.try_into()?,
        },
        Kind::Advance(step) => RebuildCommand::Advance {
            node,
            roll_back: (step.roll_back.iter().map(topic_partition_from))
                .collect::<Result<_, _>>()?,
            begin: step.begin.iter().map(move_from).collect::<Result<_, _>>()?,
            shortage: shortage_from(step.shortage()),
        },
        Kind::End(_) => RebuildCommand::End(node),
    })
}

pub(in crate::metadata) fn rebuild_to(rebuild: &Rebuild) -> proto::Rebuild {
    let planned = |(id, target): (&TopicPartition, &Vec<_>)| {
        move_to(&Move {
            partition: *id,
            target: target.clone(),
            partition_epoch: None,
        })
    };
    proto::Rebuild {
        node: rebuild.node.get(),
        partitions: rebuild.partitions,
        moves: rebuild.moves.iter().map(planned).collect(),
        shortage: shortage_to(rebuild.shortage).into(),
    }
}

pub(in crate::metadata) fn rebuild_from(message: &proto::Rebuild) -> Result<Rebuild, DecodeError> {
    let planned = |message| move_from(message).map(|it| (it.partition, it.target));
    Ok(Rebuild {
        node: message.node.try_into()?,
        partitions: message.partitions,
        moves: (message.moves.iter().map(planned)).collect::<Result<_, _>>()?,
        shortage: shortage_from(message.shortage()),
    })
}

fn shortage_to(shortage: Option<Shortage>) -> proto::Shortage {
    match shortage {
        None => proto::Shortage::Unspecified,
        Some(Shortage::DiskSpace) => proto::Shortage::DiskSpace,
        Some(Shortage::Reports) => proto::Shortage::Reports,
    }
}

fn shortage_from(message: proto::Shortage) -> Option<Shortage> {
    match message {
        proto::Shortage::Unspecified => None,
        proto::Shortage::DiskSpace => Some(Shortage::DiskSpace),
        proto::Shortage::Reports => Some(Shortage::Reports),
    }
}
