//! The messages on a link. `codec` turns them into bytes.
//!
//! ```text
//! leader                                                 follower
//!
//! Once per link, the handshake:
//!   Hello(version, cluster, from, to, lane)        ───►
//!                                                  ◄───  HelloAck(identity)
//!                                                        or HelloRefused(reason)
//! Once per session, that is for each partition:
//!   OpenSession                                    ───►
//!                                                  ◄───  FollowerState(epochs, local start,
//!                                                                      flushed end)
//!   ResumePoint(epochs, truncate to, start at,     ───►
//!               perhaps log start and producers)
//!                                                  ◄───  Ready, once the truncation is on disk
//! Until the session ends:
//!   Append(record batch)                           ───►
//!   Progress(high watermark, log start)            ───►
//!                                                  ◄───  Ack(log start, flushed end)
//!                                                  ◄───  RejectSession(reason), which ends it
//! On an idle link:
//!   Heartbeat                                      ◄──►
//! ```
//!
//! `Progress` and `Ack` are sent once for all partitions that moved.

use std::fmt;

use chronik_base::ids::{BrokerEpoch, NodeId, TopicPartition};
use uuid::Uuid;

use crate::stream::replication::{
    FollowerOffsets, FollowerState, LeaderOffsets, RejectReason, ReplicatedBatch, ResumePoint,
    SessionId,
};

/// The version of the frames in this file. A follower refuses a `Hello` of another version.
pub const PROTOCOL_VERSION: u16 = 1;

/// The most live lanes from a leader to one follower.
pub const MAX_LIVE_LANES: u8 = 8;

/// One of the links from a leader to a follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Carries records as they are appended. Live lanes are numbered from 0. Nodes know the later
    /// ones from cluster version 4 on.
    Live(u8),
    /// Carries records that followers missed, so that a lagging partition never delays a live one.
    CatchUp,
}

impl Lane {
    /// The lane's name in metric labels. All live lanes share it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Live(_) => "live",
            Self::CatchUp => "catch_up",
        }
    }
}

impl fmt::Display for Lane {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Live(number @ 1..) => write!(f, "live_{number}"),
            _ => f.write_str(self.name()),
        }
    }
}

/// A broker process, as it introduces itself in the handshake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerIdentity {
    pub node: NodeId,
    /// The id of its data directory.
    pub directory: Uuid,
    /// The epoch of its current registration.
    pub epoch: BrokerEpoch,
}

/// The first frame on a link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    pub cluster: String,
    /// The leader.
    pub from: BrokerIdentity,
    /// The follower that the leader means to reach. The address may lead to another node.
    pub to: NodeId,
    pub lane: Lane,
}

/// The session of one partition. Every frame after the handshake names the sessions that it
/// belongs to, because one link carries many.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionSession {
    pub partition: TopicPartition,
    pub id: SessionId,
}

/// What a follower has on disk of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionAck {
    pub session: PartitionSession,
    pub offsets: FollowerOffsets,
}

/// The leader's high watermark and log start of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionProgress {
    pub session: PartitionSession,
    pub offsets: LeaderOffsets,
}

/// One message on a link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Frame {
    /// The leader introduces itself.
    Hello(Hello),
    /// The follower accepts the link, and introduces itself.
    HelloAck(BrokerIdentity),
    /// The follower refuses the link for this reason, and closes it.
    HelloRefused(String),
    /// The leader opens a session.
    OpenSession(PartitionSession),
    /// The follower describes its log.
    FollowerState(PartitionSession, FollowerState),
    /// The leader says where the follower truncates its log, and where the records will start.
    ResumePoint(PartitionSession, ResumePoint),
    /// The follower's truncation is on disk.
    Ready(PartitionSession),
    /// One record batch.
    Append(PartitionSession, ReplicatedBatch),
    /// The follower acknowledges what is on its disk.
    Ack(Vec<PartitionAck>),
    /// The leader's high watermark or log start moved.
    Progress(Vec<PartitionProgress>),
    /// Keeps an idle link open.
    Heartbeat,
    /// The follower ends the session.
    RejectSession(PartitionSession, RejectReason),
}

impl Frame {
    /// The frame's name in error messages.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Hello(_) => "Hello",
            Self::HelloAck(_) => "HelloAck",
            Self::HelloRefused(_) => "HelloRefused",
            Self::OpenSession(_) => "OpenSession",
            Self::FollowerState(..) => "FollowerState",
            Self::ResumePoint(..) => "ResumePoint",
            Self::Ready(_) => "Ready",
            Self::Append(..) => "Append",
            Self::Ack(_) => "Ack",
            Self::Progress(_) => "Progress",
            Self::Heartbeat => "Heartbeat",
            Self::RejectSession(..) => "RejectSession",
        }
    }
}
