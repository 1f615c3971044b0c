//! Encodes and decodes heartbeats and their replies.

use bytes::Bytes;
use chronik_base::ids::NodeId;
use prost::Message as _;

use super::{DecodeError, directory_from, directory_to};
use crate::metadata::heartbeat::{DiskState, Heartbeat, HeartbeatReply};
use crate::metadata::proto;

pub fn encode_heartbeat(heartbeat: &Heartbeat) -> Vec<u8> {
    let Heartbeat {
        node,
        directory,
        epoch,
        applied,
        disk_full,
        disk,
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
    }
    .encode_to_vec()
}

pub fn decode_heartbeat(bytes: Bytes) -> Result<Heartbeat, DecodeError> {
    let message = proto::Heartbeat::decode(bytes)?;
    Ok(Heartbeat {
        node: message.node.try_into()?,
        directory: directory_from(&message.directory)?,
        epoch: message.epoch.try_into()?,
        applied: message.applied,
        disk_full: message.disk_full,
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
            full_disks,
            reads_disk_state,
        } => Kind::Alive(proto::Alive {
            fenced: *fenced,
            reads_disk_state: *reads_disk_state,
            full_disks: full_disks.iter().map(|node| node.get()).collect(),
        }),
        HeartbeatReply::NotLeader { leader } => Kind::NotLeader(proto::NotLeader {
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
                full_disks,
                reads_disk_state,
            }) => HeartbeatReply::Alive {
                fenced,
                reads_disk_state,
                full_disks: full_disks
                    .into_iter()
                    .map(TryInto::try_into)
                    .collect::<Result<_, _>>()?,
            },
            Kind::NotLeader(proto::NotLeader { leader }) => HeartbeatReply::NotLeader {
                leader: leader.map(TryInto::try_into).transpose()?,
            },
            Kind::Superseded(proto::Superseded {}) => HeartbeatReply::Superseded,
        },
    )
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
        };
        assert_eq!(
            decode_heartbeat(encode_heartbeat(&heartbeat).into()).expect("what was encoded"),
            heartbeat
        );
        let replies = [
            HeartbeatReply::Alive {
                fenced: true,
                reads_disk_state: true,
                full_disks: [NodeId::new(0), NodeId::new(4)].into(),
            },
            HeartbeatReply::NotLeader { leader: None },
            HeartbeatReply::NotLeader {
                leader: Some(NodeId::new(2)),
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
