//! The headers of frames. Nodes of a cluster are upgraded one by one, so these types must keep
//! their bytes: bincode writes a variant as its index, and fields in order without their names.
//!
//! In every version the first variant is `Hello` and its first field is the version, so that a node
//! can name the version that it refuses. `HelloRefused` keeps its place too.

use std::io::Write;

use bincode::config::{Configuration, Fixint, Limit, LittleEndian};
use bincode::{Decode, Encode};
use bytes::Bytes;
use chronik_base::ids::{
    BrokerEpoch, InvalidId, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, TopicPartition,
};
use uuid::Uuid;

use super::error::FrameError;
use crate::log::EpochEntry;
use crate::log::producer_state::MAX_SENT_PRODUCER_BYTES;
use crate::stream::links::frame::{
    BrokerIdentity, Frame, Hello, Lane, MAX_LIVE_LANES, PROTOCOL_VERSION, PartitionAck,
    PartitionProgress, PartitionSession,
};
use crate::stream::replication::{
    FollowerOffsets, FollowerState, LeaderOffsets, LogExtent, RejectReason, RemotePrefix,
    ReplicatedBatch, ResumePoint, SessionId,
};

pub(super) const MAX_HEADER_BYTES: usize = 1 << 20;
/// Entries of an epoch history, which drops its oldest ones beyond this. No log has ever had as
/// many; with a shorter history a follower would only truncate more than it has to.
pub(super) const MAX_EPOCHS: usize = 50_000;
/// Longer reasons are cut.
pub(super) const MAX_REASON_BYTES: usize = 1_024;

const CONFIG: Configuration<LittleEndian, Fixint, Limit<MAX_HEADER_BYTES>> =
    bincode::config::standard()
        .with_fixed_int_encoding()
        .with_limit::<MAX_HEADER_BYTES>();

#[derive(Encode, Decode)]
enum WireFrame {
    Hello {
        version: u16,
        cluster: String,
        from: WireIdentity,
        to: i32,
        lane: WireLane,
    },
    HelloAck(WireIdentity),
    HelloRefused(String),
    OpenSession(WireSession),
    FollowerState(WireSession, WireFollowerState),
    ResumePoint(WireSession, WireResumePoint),
    Ready(WireSession),
    Append {
        session: WireSession,
        previous: i64,
        base: i64,
        end: i64,
    },
    /// Log start and flushed end.
    Ack(Vec<(WireSession, i64, i64)>),
    /// High watermark and log start.
    Progress(Vec<(WireSession, i64, i64)>),
    Heartbeat,
    RejectSession {
        session: WireSession,
        reason: WireReject,
    },
    /// Of a follower that starts at the remote end. Only sent for a partition that has uploads, and so
    /// from cluster version 4 on, like the next one.
    TieredFollowerState(WireSession, WireFollowerState),
    /// With a remote prefix that has this log start.
    TieredResumePoint(WireSession, WireResumePoint, i64),
    /// Only sent for a partition that is or was a mirror, and so from cluster version 4 on.
    MirrorFollowerState {
        session: WireSession,
        state: WireFollowerState,
        starts_at_remote_end: bool,
        high_watermark: i64,
    },
    /// With the leader's purged end and log end. Only sent from cluster version 5 on.
    ResumePointWithExtent(WireSession, WireResumePoint, i64, i64),
}

#[derive(Encode, Decode)]
struct WireFollowerState {
    epochs: Vec<(i32, i64)>,
    local_start: i64,
    flushed_end: i64,
}

#[derive(Encode, Decode)]
struct WireResumePoint {
    epochs: Vec<(i32, i64)>,
    truncate_to: i64,
    start_at: i64,
}

#[derive(Encode, Decode)]
enum WireLane {
    Live,
    CatchUp,
    /// A live lane after the first, with its number.
    FurtherLive(u8),
}

#[derive(Encode, Decode)]
struct WireIdentity {
    node: i32,
    directory: [u8; 16],
    epoch: i64,
}

#[derive(Encode, Decode)]
struct WireSession {
    topic: [u8; 16],
    partition: i32,
    leader_epoch: i32,
    number: u64,
}

#[derive(Encode, Decode)]
enum WireReject {
    UnknownPartition,
    Stale,
    NotYetKnown,
    NotTheLeader,
    NotContiguous { at: i64, got: i64 },
    Corrupt(String),
    DiskFull,
    Storage(String),
}

pub(super) fn write_header(frame: &Frame, out: &mut impl Write) {
    bincode::encode_into_std_write(WireFrame::from(frame), out, CONFIG)
        .expect("a header fits its limit because its lists are bounded");
}

pub(super) fn read_header(header: &[u8], payload: Bytes) -> Result<Frame, FrameError> {
    if let Ok(((0_u32, version), _)) = bincode::decode_from_slice::<(u32, u16), _>(header, CONFIG)
        && version != PROTOCOL_VERSION
    {
        return Err(FrameError::Version(version));
    }
    let (frame, used) = bincode::decode_from_slice::<WireFrame, _>(header, CONFIG)
        .map_err(|error| FrameError::Header(error.to_string()))?;
    if used != header.len() {
        return Err(FrameError::Inconsistent("bytes after the header"));
    }
    match (&frame, payload.len()) {
        (WireFrame::Append { .. }, 0) => Err(FrameError::Inconsistent("Append without a batch")),
        (WireFrame::TieredResumePoint(..), bytes) if bytes > MAX_SENT_PRODUCER_BYTES => {
            let limit = MAX_SENT_PRODUCER_BYTES;
            Err(FrameError::TooLarge { bytes, limit })
        }
        (WireFrame::Append { .. } | WireFrame::TieredResumePoint(..), _) | (_, 0) => {
            frame.into_frame(payload)
        }
        _ => Err(FrameError::Inconsistent("payload without an Append")),
    }
}

impl From<&Frame> for WireFrame {
    fn from(frame: &Frame) -> Self {
        match frame {
            Frame::Hello(hello) => Self::Hello {
                version: PROTOCOL_VERSION,
                cluster: hello.cluster.clone(),
                from: hello.from.into(),
                to: hello.to.get(),
                lane: match hello.lane {
                    Lane::Live(0) => WireLane::Live,
                    Lane::Live(number) => WireLane::FurtherLive(number),
                    Lane::CatchUp => WireLane::CatchUp,
                },
            },
            Frame::HelloAck(identity) => Self::HelloAck((*identity).into()),
            Frame::HelloRefused(reason) => Self::HelloRefused(shortened(reason)),
            Frame::OpenSession(session) => Self::OpenSession((*session).into()),
            Frame::FollowerState(session, state) => match state.high_watermark {
                Some(high_watermark) => Self::MirrorFollowerState {
                    session: (*session).into(),
                    state: state.into(),
                    starts_at_remote_end: state.starts_at_remote_end,
                    high_watermark: high_watermark.get(),
                },
                None if state.starts_at_remote_end => {
                    Self::TieredFollowerState((*session).into(), state.into())
                }
                None => Self::FollowerState((*session).into(), state.into()),
            },
            Frame::ResumePoint(session, point) => match (&point.remote_prefix, point.leader_log) {
                (Some(prefix), _) => {
                    Self::TieredResumePoint((*session).into(), point.into(), prefix.log_start.get())
                }
                (None, Some(log)) => Self::ResumePointWithExtent(
                    (*session).into(),
                    point.into(),
                    log.purged_end.get(),
                    log.end.get(),
                ),
                (None, None) => Self::ResumePoint((*session).into(), point.into()),
            },
            Frame::Ready(session) => Self::Ready((*session).into()),
            Frame::Append(session, batch) => Self::Append {
                session: (*session).into(),
                previous: batch.previous.get(),
                base: batch.base.get(),
                end: batch.end.get(),
            },
            Frame::Ack(acks) => {
                let entry = |ack: &PartitionAck| {
                    let offsets = ack.offsets;
                    let ends = (offsets.log_start.get(), offsets.flushed_end.get());
                    (ack.session.into(), ends.0, ends.1)
                };
                Self::Ack(acks.iter().map(entry).collect())
            }
            Frame::Progress(partitions) => {
                let entry = |progress: &PartitionProgress| {
                    let offsets = progress.offsets;
                    let marks = (offsets.high_watermark.get(), offsets.log_start.get());
                    (progress.session.into(), marks.0, marks.1)
                };
                Self::Progress(partitions.iter().map(entry).collect())
            }
            Frame::Heartbeat => Self::Heartbeat,
            Frame::RejectSession(session, reason) => Self::RejectSession {
                session: (*session).into(),
                reason: reason.into(),
            },
        }
    }
}

impl WireFrame {
    fn into_frame(self, payload: Bytes) -> Result<Frame, FrameError> {
        Ok(match self {
            Self::Hello {
                version: _,
                cluster,
                from,
                to,
                lane,
            } => Frame::Hello(Hello {
                cluster,
                from: from.try_into()?,
                to: NodeId::try_from(to)?,
                lane: match lane {
                    WireLane::Live => Lane::Live(0),
                    WireLane::FurtherLive(number @ 1..MAX_LIVE_LANES) => Lane::Live(number),
                    WireLane::FurtherLive(_) => {
                        return Err(FrameError::Inconsistent("no such lane"));
                    }
                    WireLane::CatchUp => Lane::CatchUp,
                },
            }),
            Self::HelloAck(identity) => Frame::HelloAck(identity.try_into()?),
            Self::HelloRefused(reason) => Frame::HelloRefused(shortened(&reason)),
            Self::OpenSession(session) => Frame::OpenSession(session.try_into()?),
            Self::FollowerState(session, state) => {
                Frame::FollowerState(session.try_into()?, state.into_state(false)?)
            }
            Self::TieredFollowerState(session, state) => {
                Frame::FollowerState(session.try_into()?, state.into_state(true)?)
            }
            Self::MirrorFollowerState {
                session,
                state,
                starts_at_remote_end,
                high_watermark,
            } => {
                let state = FollowerState {
                    high_watermark: Some(Offset::try_from(high_watermark)?),
                    ..state.into_state(starts_at_remote_end)?
                };
                Frame::FollowerState(session.try_into()?, state)
            }
            Self::ResumePoint(session, point) => {
                Frame::ResumePoint(session.try_into()?, point.into_point(None)?)
            }
            Self::ResumePointWithExtent(session, point, purged_end, end) => {
                let mut point = point.into_point(None)?;
                point.leader_log = Some(LogExtent {
                    purged_end: Offset::try_from(purged_end)?,
                    end: Offset::try_from(end)?,
                });
                Frame::ResumePoint(session.try_into()?, point)
            }
            Self::TieredResumePoint(session, point, log_start) => {
                let prefix = RemotePrefix {
                    log_start: Offset::try_from(log_start)?,
                    producers: payload,
                };
                Frame::ResumePoint(session.try_into()?, point.into_point(Some(prefix))?)
            }
            Self::Ready(session) => Frame::Ready(session.try_into()?),
            Self::Append {
                session,
                previous,
                base,
                end,
            } => {
                let batch = ReplicatedBatch {
                    previous: Offset::try_from(previous)?,
                    base: Offset::try_from(base)?,
                    end: Offset::try_from(end)?,
                    bytes: payload,
                };
                if batch.previous > batch.base || batch.base >= batch.end {
                    return Err(FrameError::Inconsistent("offsets out of order"));
                }
                Frame::Append(session.try_into()?, batch)
            }
            Self::Ack(acks) => {
                let ack = |(session, log_start, flushed_end): (WireSession, i64, i64)| {
                    Ok(PartitionAck {
                        session: session.try_into()?,
                        offsets: FollowerOffsets {
                            log_start: Offset::try_from(log_start)?,
                            flushed_end: Offset::try_from(flushed_end)?,
                        },
                    })
                };
                Frame::Ack(
                    acks.into_iter()
                        .map(ack)
                        .collect::<Result<_, FrameError>>()?,
                )
            }
            Self::Progress(partitions) => {
                let progress = |(session, high_watermark, log_start): (WireSession, i64, i64)| {
                    Ok(PartitionProgress {
                        session: session.try_into()?,
                        offsets: LeaderOffsets {
                            high_watermark: Offset::try_from(high_watermark)?,
                            log_start: Offset::try_from(log_start)?,
                        },
                    })
                };
                let partitions = partitions.into_iter().map(progress);
                Frame::Progress(partitions.collect::<Result<_, FrameError>>()?)
            }
            Self::Heartbeat => Frame::Heartbeat,
            Self::RejectSession { session, reason } => {
                Frame::RejectSession(session.try_into()?, reason.try_into()?)
            }
        })
    }
}

/// The first `MAX_REASON_BYTES` of a reason, or a little less to keep its last character whole.
fn shortened(reason: &str) -> String {
    reason[..reason.floor_char_boundary(MAX_REASON_BYTES)].to_owned()
}

fn wire_epochs(epochs: &[EpochEntry]) -> Vec<(i32, i64)> {
    let newest = &epochs[epochs.len().saturating_sub(MAX_EPOCHS)..];
    newest
        .iter()
        .map(|entry| (entry.epoch.get(), entry.start.get()))
        .collect()
}

fn checked_epochs(epochs: Vec<(i32, i64)>) -> Result<Vec<EpochEntry>, FrameError> {
    if epochs.len() > MAX_EPOCHS {
        return Err(FrameError::Inconsistent("too many epochs"));
    }
    let entry = |(epoch, start)| -> Result<EpochEntry, InvalidId> {
        Ok(EpochEntry {
            epoch: LeaderEpoch::try_from(epoch)?,
            start: Offset::try_from(start)?,
        })
    };
    let epochs = epochs
        .into_iter()
        .map(entry)
        .collect::<Result<Vec<_>, _>>()?;
    if !epochs.is_sorted_by(|a, b| a.epoch < b.epoch && a.start <= b.start) {
        return Err(FrameError::Inconsistent("epochs out of order"));
    }
    Ok(epochs)
}

impl From<&FollowerState> for WireFollowerState {
    fn from(state: &FollowerState) -> Self {
        Self {
            epochs: wire_epochs(&state.epochs),
            local_start: state.local_start.get(),
            flushed_end: state.flushed_end.get(),
        }
    }
}

impl WireFollowerState {
    fn into_state(self, starts_at_remote_end: bool) -> Result<FollowerState, FrameError> {
        Ok(FollowerState {
            epochs: checked_epochs(self.epochs)?,
            local_start: Offset::try_from(self.local_start)?,
            flushed_end: Offset::try_from(self.flushed_end)?,
            high_watermark: None,
            starts_at_remote_end,
        })
    }
}

impl From<&ResumePoint> for WireResumePoint {
    fn from(point: &ResumePoint) -> Self {
        Self {
            epochs: wire_epochs(&point.epochs),
            truncate_to: point.truncate_to.get(),
            start_at: point.start_at.get(),
        }
    }
}

impl WireResumePoint {
    fn into_point(self, remote_prefix: Option<RemotePrefix>) -> Result<ResumePoint, FrameError> {
        let start_at = Offset::try_from(self.start_at)?;
        if remote_prefix
            .as_ref()
            .is_some_and(|it| it.log_start >= start_at)
        {
            return Err(FrameError::Inconsistent("offsets out of order"));
        }
        Ok(ResumePoint {
            epochs: checked_epochs(self.epochs)?,
            truncate_to: Offset::try_from(self.truncate_to)?,
            start_at,
            remote_prefix,
            leader_log: None,
        })
    }
}

impl From<BrokerIdentity> for WireIdentity {
    fn from(identity: BrokerIdentity) -> Self {
        Self {
            node: identity.node.get(),
            directory: identity.directory.into_bytes(),
            epoch: identity.epoch.get(),
        }
    }
}

impl TryFrom<WireIdentity> for BrokerIdentity {
    type Error = FrameError;

    fn try_from(identity: WireIdentity) -> Result<Self, FrameError> {
        Ok(Self {
            node: NodeId::try_from(identity.node)?,
            directory: Uuid::from_bytes(identity.directory),
            epoch: BrokerEpoch::try_from(identity.epoch)?,
        })
    }
}

impl From<PartitionSession> for WireSession {
    fn from(session: PartitionSession) -> Self {
        Self {
            topic: session.partition.topic.to_bytes(),
            partition: session.partition.partition.get(),
            leader_epoch: session.id.epoch.get(),
            number: session.id.number,
        }
    }
}

impl TryFrom<WireSession> for PartitionSession {
    type Error = FrameError;

    fn try_from(session: WireSession) -> Result<Self, FrameError> {
        let topic = TopicId::from_bytes(session.topic)
            .ok_or(FrameError::Inconsistent("reserved topic id"))?;
        Ok(Self {
            partition: TopicPartition {
                topic,
                partition: PartitionIndex::try_from(session.partition)?,
            },
            id: SessionId {
                epoch: LeaderEpoch::try_from(session.leader_epoch)?,
                number: session.number,
            },
        })
    }
}

impl From<&RejectReason> for WireReject {
    fn from(reason: &RejectReason) -> Self {
        match reason {
            RejectReason::UnknownPartition => Self::UnknownPartition,
            RejectReason::Stale => Self::Stale,
            RejectReason::NotYetKnown => Self::NotYetKnown,
            RejectReason::NotTheLeader => Self::NotTheLeader,
            RejectReason::NotContiguous { at, got } => Self::NotContiguous {
                at: at.get(),
                got: got.get(),
            },
            RejectReason::Corrupt(how) => Self::Corrupt(shortened(how)),
            RejectReason::DiskFull => Self::DiskFull,
            RejectReason::Storage(how) => Self::Storage(shortened(how)),
        }
    }
}

impl TryFrom<WireReject> for RejectReason {
    type Error = FrameError;

    fn try_from(reason: WireReject) -> Result<Self, FrameError> {
        Ok(match reason {
            WireReject::UnknownPartition => Self::UnknownPartition,
            WireReject::Stale => Self::Stale,
            WireReject::NotYetKnown => Self::NotYetKnown,
            WireReject::NotTheLeader => Self::NotTheLeader,
            WireReject::NotContiguous { at, got } => Self::NotContiguous {
                at: Offset::try_from(at)?,
                got: Offset::try_from(got)?,
            },
            WireReject::Corrupt(how) => Self::Corrupt(shortened(&how)),
            WireReject::DiskFull => Self::DiskFull,
            WireReject::Storage(how) => Self::Storage(shortened(&how)),
        })
    }
}
