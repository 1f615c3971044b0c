//! Encodes and decodes why a node is degraded.

use std::time::Duration;

use chronik_base::ids::NodeId;

use super::DecodeError;
use crate::metadata::degradation::Degradation;
use crate::metadata::proto::{self, degraded_node::Cause};

pub(super) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

pub(in crate::metadata) fn degraded_to(node: NodeId, cause: &Degradation) -> proto::DegradedNode {
    let cause = match cause {
        &Degradation::SlowDisk { sync_time, others } => Cause::SlowDisk(proto::SlowDisk {
            sync_micros: micros(sync_time),
            others_micros: micros(others),
        }),
        Degradation::BrokenLinks { peers } => Cause::BrokenLinks(proto::BrokenLinks {
            peers: peers.iter().map(|it| it.get()).collect(),
        }),
        &Degradation::PacketLoss {
            percent,
            others_percent,
        } => Cause::PacketLoss(proto::PacketLoss {
            percent,
            others_percent,
        }),
        &Degradation::Unreliable { outages } => Cause::Unreliable(proto::Unreliable { outages }),
        Degradation::Maintenance => Cause::Maintenance(proto::Maintenance {}),
    };
    proto::DegradedNode {
        node: node.get(),
        cause: Some(cause),
    }
}

pub(in crate::metadata) fn degraded_from(
    message: proto::DegradedNode,
) -> Result<(NodeId, Degradation), DecodeError> {
    let cause = match message.cause.ok_or(DecodeError::UnknownKind)? {
        Cause::SlowDisk(it) => Degradation::SlowDisk {
            sync_time: Duration::from_micros(it.sync_micros),
            others: Duration::from_micros(it.others_micros),
        },
        Cause::BrokenLinks(it) => Degradation::BrokenLinks {
            peers: (it.peers.into_iter().map(NodeId::try_from)).collect::<Result<_, _>>()?,
        },
        Cause::PacketLoss(it) => Degradation::PacketLoss {
            percent: it.percent,
            others_percent: it.others_percent,
        },
        Cause::Unreliable(proto::Unreliable { outages }) => Degradation::Unreliable { outages },
        Cause::Maintenance(proto::Maintenance {}) => Degradation::Maintenance,
    };
    Ok((message.node.try_into()?, cause))
}
