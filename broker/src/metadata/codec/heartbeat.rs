//! Encodes and decodes heartbeats and their replies.

use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::NodeId;
use prost::Message as _;

use super::degradation::micros;
use super::{DecodeError, directory_from, directory_to};
use crate::metadata::clocks::{ClockConsensus, ClockReport};
use crate::metadata::heartbeat::{
    DiskState, Heartbeat, HeartbeatReply, LinkFault, LinkReport, PacketLoss, SyncReport,
};
use crate::metadata::proto;

pub fn encode_heartbeat(heartbeat: &Heartbeat) -> Vec<u8> {
    let Heartbeat {
        node,
        directory,
        epoch,
        applied,
        disk_full,
        disk,
        time_ms,
        syncs,
        links,
    } = heartbeat;
    let disk = match disk {
        DiskState::Working => proto::DiskState::Working,
        DiskState::Slow => proto::DiskState::Slow,
        DiskState::Stalled => proto::DiskState::Stalled,
        DiskState::Recovering => proto::DiskState::Recovering,
    };
    let directory = directory_to(*directory);
    proto::Heartbeat {
        node: node.get(),
        directory,
        epoch: epoch.get(),
        applied: *applied,
        disk_full: *disk_full,
        disk: disk.into(),
        time_ms: *time_ms,
        syncs: syncs.map(|it| proto::SyncTimes {
            recent_micros: micros(it.recent),
            sustained_micros: it.sustained.map(micros),
            bytes_per_second: it.bytes_per_second,
        }),
        links: links.as_ref().map(links_to),
    }
    .encode_to_vec()
}

fn links_to(links: &LinkReport) -> proto::FailedLinks {
    let with = |fault| {
        let links = links.faults.iter().filter(|(_, it)| **it == fault);
        links.map(|(node, _)| node.get()).collect()
    };
    proto::FailedLinks {
        blocking: with(LinkFault::Blocking),
        unsteady: with(LinkFault::Unsteady),
        losses: (links.losses.iter())
            .map(|(peer, loss)| proto::LossToPeer {
                peer: peer.get(),
                recent: loss.recent,
                sustained: loss.sustained,
            })
            .collect(),
    }
}

fn links_from(links: &proto::FailedLinks) -> Result<LinkReport, DecodeError> {
    let unsteady = links.unsteady.iter().map(|it| (*it, LinkFault::Unsteady));
    let blocking = links.blocking.iter().map(|it| (*it, LinkFault::Blocking));
    let mut report = LinkReport::default();
    for (node, fault) in unsteady.chain(blocking) {
        report.faults.insert(node.try_into()?, fault);
    }
    for it in &links.losses {
        let (recent, sustained) = (it.recent.min(100), it.sustained.min(100));
        report
            .losses
            .insert(it.peer.try_into()?, PacketLoss { recent, sustained });
    }
    Ok(report)
}

pub fn decode_heartbeat(bytes: Bytes) -> Result<Heartbeat, DecodeError> {
    let message = proto::Heartbeat::decode(bytes)?;
    Ok(Heartbeat {
        node: message.node.try_into()?,
        directory: directory_from(&message.directory)?,
        epoch: message.epoch.try_into()?,
        applied: message.applied,
        disk_full: message.disk_full,
        time_ms: message.time_ms,
        syncs: message.syncs.map(|it| SyncReport {
            recent: Duration::from_micros(it.recent_micros),
            sustained: it.sustained_micros.map(Duration::from_micros),
            bytes_per_second: it.bytes_per_second,
        }),
        links: message.links.as_ref().map(links_from).transpose()?,
        disk: match message.disk() {
            proto::DiskState::Working => DiskState::Working,
            proto::DiskState::Slow => DiskState::Slow,
            proto::DiskState::Stalled => DiskState::Stalled,
            proto::DiskState::Recovering => DiskState::Recovering,
        },
    })
}

pub fn encode_reply(reply: &HeartbeatReply) -> Vec<u8> {
    use proto::heartbeat_reply::Kind;
    let kind = match reply {
        HeartbeatReply::Alive {
            fenced,
            degraded,
            full_disks,
            broken_links,
            reads_disk_state,
            clocks,
        } => Kind::Alive(proto::Alive {
            broken_links: (broken_links.iter())
                .map(|(leader, follower)| proto::BrokenLink {
                    leader: leader.get(),
                    follower: follower.get(),
                })
                .collect(),
            fenced: *fenced,
            degraded: *degraded,
            reads_disk_state: *reads_disk_state,
            full_disks: full_disks.iter().map(|node| node.get()).collect(),
            majority_time_ms: match clocks.consensus {
                ClockConsensus::Majority(time_ms) => Some(time_ms),
                ClockConsensus::Alone | ClockConsensus::Disputed => None,
            },
            clock_errors: (clocks.errors_ms.iter())
                .map(|(node, ms)| proto::ClockError {
                    node: node.get(),
                    ahead_ms: *ms,
                })
                .collect(),
        }),
        HeartbeatReply::NotLeader { leader, fenced } => Kind::NotLeader(proto::NotLeader {
            fenced: *fenced,
            leader: leader.map(NodeId::get),
        }),
        HeartbeatReply::Superseded => Kind::Superseded(proto::Superseded {}),
    };
    proto::HeartbeatReply { kind: Some(kind) }.encode_to_vec()
}

pub fn decode_reply(bytes: Bytes) -> Result<HeartbeatReply, DecodeError> {
    use proto::heartbeat_reply::Kind;
    Ok(
        match proto::HeartbeatReply::decode(bytes)?
            .kind
            .ok_or(DecodeError::UnknownKind)?
        {
            Kind::Alive(proto::Alive {
                fenced,
                degraded,
                full_disks,
                reads_disk_state,
                majority_time_ms,
                clock_errors,
                broken_links,
            }) => HeartbeatReply::Alive {
                broken_links: (broken_links.iter())
                    .map(|it| Ok((it.leader.try_into()?, it.follower.try_into()?)))
                    .collect::<Result<_, DecodeError>>()?,
                clocks: clock_report_from(majority_time_ms, &clock_errors)?,
                fenced,
                degraded,
                reads_disk_state,
                full_disks: full_disks
                    .into_iter()
                    .map(TryInto::try_into)
                    .collect::<Result<_, _>>()?,
            },
            Kind::NotLeader(proto::NotLeader { leader, fenced }) => HeartbeatReply::NotLeader {
                fenced,
                leader: leader.map(TryInto::try_into).transpose()?,
            },
            Kind::Superseded(proto::Superseded {}) => HeartbeatReply::Superseded,
        },
    )
}

fn clock_report_from(
    majority_time_ms: Option<i64>,
    errors: &[proto::ClockError],
) -> Result<ClockReport, DecodeError> {
    let error = |it: &proto::ClockError| Ok((it.node.try_into()?, it.ahead_ms));
    Ok(ClockReport {
        consensus: match majority_time_ms {
            Some(time_ms) => ClockConsensus::Majority(time_ms),
            None if errors.is_empty() => ClockConsensus::Alone,
            None => ClockConsensus::Disputed,
        },
        errors_ms: errors
            .iter()
            .map(error)
            .collect::<Result<_, DecodeError>>()?,
    })
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::BrokerEpoch;

    use super::*;

    #[test]
    fn heartbeats_and_replies_survive_their_bytes() {
        let directory = uuid::Uuid::from_u128(5);
        let heartbeat = Heartbeat {
            node: NodeId::new(3),
            directory,
            epoch: BrokerEpoch::new(8),
            applied: 99,
            disk_full: true,
            disk: DiskState::Stalled,
            time_ms: Some(0),
            syncs: Some(SyncReport {
                recent: Duration::from_micros(7),
                sustained: Some(Duration::from_secs(2)),
                bytes_per_second: 9,
            }),
            links: Some(LinkReport {
                faults: [
                    (NodeId::new(1), LinkFault::Blocking),
                    (NodeId::new(2), LinkFault::Unsteady),
                ]
                .into(),
                losses: [(
                    NodeId::new(2),
                    PacketLoss {
                        recent: 30,
                        sustained: 20,
                    },
                )]
                .into(),
            }),
        };
        assert_eq!(
            decode_heartbeat(encode_heartbeat(&heartbeat).into()).expect("what was encoded"),
            heartbeat
        );
        let alive = |consensus, errors: &[(NodeId, i64)]| HeartbeatReply::Alive {
            fenced: true,
            degraded: true,
            reads_disk_state: true,
            full_disks: [NodeId::new(0), NodeId::new(4)].into(),
            broken_links: [(NodeId::new(1), NodeId::new(2))].into(),
            clocks: ClockReport {
                consensus,
                errors_ms: errors.iter().copied().collect(),
            },
        };
        let replies = [
            alive(ClockConsensus::Alone, &[]),
            alive(ClockConsensus::Majority(0), &[(NodeId::new(1), -7)]),
            alive(ClockConsensus::Disputed, &[(NodeId::new(1), 7)]),
            HeartbeatReply::NotLeader {
                leader: None,
                fenced: false,
            },
            HeartbeatReply::NotLeader {
                leader: Some(NodeId::new(2)),
                fenced: true,
            },
            HeartbeatReply::Superseded,
        ];
        for reply in replies {
            assert_eq!(
                decode_reply(encode_reply(&reply).into()).expect("what was encoded"),
                reply
            );
        }
    }
}
