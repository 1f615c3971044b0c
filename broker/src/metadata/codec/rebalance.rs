//! Encodes and decodes a rebalance and its commands.

use std::sync::Arc;

use chronik_base::ids::TopicPartition;

use super::command::required_partition;
use super::{DecodeError, replicas_from, replicas_to, topic_partition_from, topic_partition_to};
use crate::metadata::balance::PlannedMove;
use crate::metadata::proto::{self, rebalance_command::Kind};
use crate::metadata::rebalance::{MoveLimits, Rebalance, RebalanceCommand, RebalanceState};

pub(super) fn command_to(command: &RebalanceCommand) -> proto::RebalanceCommand {
    let partitions = |ids: &[TopicPartition]| ids.iter().copied().map(topic_partition_to).collect();
    let kind = match command {
        RebalanceCommand::Begin {
            after,
            moves,
            limits,
            by_operator,
        } => Kind::Begin(proto::BeginRebalance {
            after: *after,
            moves: moves.iter().map(move_to).collect(),
            limits: Some(limits_to(*limits)),
            by_operator: *by_operator,
        }),
        RebalanceCommand::Advance {
            id,
            finish,
            skip,
            begin,
        } => Kind::Advance(proto::AdvanceRebalance {
            id: *id,
            finish: partitions(finish),
            skip: partitions(skip),
            begin: partitions(begin),
        }),
        RebalanceCommand::SetLimits { id, limits } => Kind::SetLimits(proto::SetRebalanceLimits {
            id: *id,
            limits: Some(limits_to(*limits)),
        }),
        RebalanceCommand::Cancel { id, is_expired } => Kind::Cancel(proto::CancelRebalance {
            id: *id,
            is_expired: *is_expired,
        }),
    };
    proto::RebalanceCommand { kind: Some(kind) }
}

pub(super) fn command_from(
    message: proto::RebalanceCommand,
) -> Result<RebalanceCommand, DecodeError> {
    let partitions = |ids: &[proto::TopicPartition]| -> Result<Vec<_>, DecodeError> {
        ids.iter().map(topic_partition_from).collect()
    };
    Ok(match message.kind.ok_or(DecodeError::UnknownKind)? {
        Kind::Begin(message) => RebalanceCommand::Begin {
            after: message.after,
            moves: moves_from(&message.moves)?,
            limits: limits_from(message.limits)?,
            by_operator: message.by_operator,
        },
        Kind::Advance(message) => RebalanceCommand::Advance {
            id: message.id,
            finish: partitions(&message.finish)?,
            skip: partitions(&message.skip)?,
            begin: partitions(&message.begin)?,
        },
        Kind::SetLimits(message) => RebalanceCommand::SetLimits {
            id: message.id,
            limits: limits_from(message.limits)?,
        },
        Kind::Cancel(proto::CancelRebalance { id, is_expired }) => {
            RebalanceCommand::Cancel { id, is_expired }
        }
    })
}

pub(in crate::metadata) fn rebalance_to(rebalance: &Rebalance) -> proto::Rebalance {
    let state = match rebalance.state {
        RebalanceState::Running => proto::rebalance::State::Running,
        RebalanceState::Done => proto::rebalance::State::Done,
        RebalanceState::Cancelled => proto::rebalance::State::Cancelled,
        RebalanceState::Expired => proto::rebalance::State::Expired,
    };
    proto::Rebalance {
        id: rebalance.id,
        state: state.into(),
        limits: Some(limits_to(rebalance.limits)),
        by_operator: rebalance.by_operator,
        pending: rebalance.pending.iter().map(|it| move_to(it)).collect(),
        moving: rebalance.moving.values().map(|it| move_to(it)).collect(),
        total: rebalance.total,
        done: rebalance.done,
        skipped: rebalance.skipped,
        bytes: rebalance.bytes,
    }
}

pub(in crate::metadata) fn rebalance_from(
    message: proto::Rebalance,
) -> Result<Rebalance, DecodeError> {
    let state = match message.state() {
        proto::rebalance::State::Unspecified => return Err(DecodeError::UnknownKind),
        proto::rebalance::State::Running => RebalanceState::Running,
        proto::rebalance::State::Done => RebalanceState::Done,
        proto::rebalance::State::Cancelled => RebalanceState::Cancelled,
        proto::rebalance::State::Expired => RebalanceState::Expired,
    };
    let (pending, moving) = (moves_from(&message.pending)?, moves_from(&message.moving)?);
    Ok(Rebalance {
        id: message.id,
        state,
        limits: limits_from(message.limits)?,
        by_operator: message.by_operator,
        pending: pending.into_iter().map(Arc::new).collect(),
        moving: (moving.into_iter().map(|it| (it.partition, Arc::new(it)))).collect(),
        total: message.total,
        done: message.done,
        skipped: message.skipped,
        bytes: message.bytes,
    })
}

fn limits_to(limits: MoveLimits) -> proto::MoveLimits {
    proto::MoveLimits {
        throttle: limits.throttle,
        max_moves: limits.max_moves,
    }
}

fn limits_from(message: Option<proto::MoveLimits>) -> Result<MoveLimits, DecodeError> {
    let message = message.ok_or(DecodeError::Missing("limits"))?;
    Ok(MoveLimits {
        throttle: message.throttle,
        max_moves: message.max_moves,
    })
}

fn move_to(planned: &PlannedMove) -> proto::PlannedMove {
    proto::PlannedMove {
        partition: Some(topic_partition_to(planned.partition)),
        from: replicas_to(&planned.from),
        to: replicas_to(&planned.to),
        bytes: planned.bytes,
        write_rate: planned.write_rate,
    }
}

fn moves_from(messages: &[proto::PlannedMove]) -> Result<Vec<PlannedMove>, DecodeError> {
    let planned = |message: &proto::PlannedMove| {
        Ok(PlannedMove {
            partition: required_partition(message.partition.as_ref())?,
            from: replicas_from(&message.from)?,
            to: replicas_from(&message.to)?,
            bytes: message.bytes,
            write_rate: message.write_rate,
        })
    };
    messages.iter().map(planned).collect()
}
