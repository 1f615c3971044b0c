//! The requests that a shard handles, and their responses. A shard has the groups of one partition of
//! `__consumer_offsets`.

use std::sync::Arc;

use chronik_base::ids::TopicPartition;
use chronik_base::limit::Client;
use chronik_core::log::Verification;
use chronik_protocol::ErrorCode;

use super::mirror::MirrorRequest;
use super::offset_expiry::PartitionRecords;
use super::share::ShareGroupRequest;
use crate::group::classic::{
    GroupDescription, HeartbeatRequest, JoinRequest, JoinResponse, LeaveRequest, LeaveResponse,
    SyncRequest, SyncResponse,
};
use crate::group::consumer::{
    ConsumerGroupDescription, ConsumerHeartbeatRequest, ConsumerHeartbeatResponse,
};
use crate::group::metrics::{GroupMetrics, OffsetMetrics, OffsetMetricsQuery};
use crate::group::modern::{GroupError, GroupType};
use crate::group::records::{CommittedOffset, OffsetKey};
use crate::group::streams::{StreamsGroupDescription, StreamsHeartbeat, StreamsHeartbeatResult};
use crate::runtime::{Producer, Reply, TransactionMarker, respond};

/// An OffsetCommit request. The Kafka layer has already checked that the partitions exist, and that
/// the metadata of the offsets is not too large.
#[derive(Debug)]
pub struct CommitOffsetsRequest {
    pub group: Arc<str>,
    /// The generation or the member epoch. −1 if the client is not a member.
    pub generation: i32,
    pub member_id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    pub offsets: Vec<(OffsetKey, CommittedOffset)>,
    /// Whether the request is at least OffsetCommit 9 or TxnOffsetCommit 6, which know the errors
    /// of consumer groups (KIP-848).
    pub supports_member_epoch: bool,
}

/// An OffsetFetch request for one group.
#[derive(Debug)]
pub enum FetchOffsetsRequest {
    /// All committed offsets of the group.
    All { group: Arc<str> },
    /// The offsets of these partitions.
    Some {
        group: Arc<str>,
        keys: Vec<OffsetKey>,
    },
}

/// The member that an OffsetFetch request names (KIP-848).
#[derive(Debug)]
pub struct FetchingMember {
    pub group: Arc<str>,
    pub member_id: Option<Arc<str>>,
    pub epoch: i32,
}

/// Each partition of the request, with its committed offset if it has one.
pub(crate) type FetchedOffsets = Vec<(OffsetKey, Option<CommittedOffset>)>;

/// Like [`FetchedOffsets`], with an error for each offset that an open transaction may change.
pub type StableOffsets = Vec<(OffsetKey, Result<Option<CommittedOffset>, ErrorCode>)>;

/// A group in the response to ListGroups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedGroup {
    pub group: Arc<str>,
    pub group_type: GroupType,
    pub protocol_type: Arc<str>,
    pub state: &'static str,
}

/// A request to a shard, with the channel for its response.
#[derive(Debug)]
pub enum GroupRequest {
    /// A request that `chronik.group.memory.bytes` applies to.
    Limited(Client, Box<Self>),
    Join(JoinRequest, Reply<JoinResponse>),
    Sync(SyncRequest, Reply<SyncResponse>),
    Heartbeat(HeartbeatRequest, Reply<ErrorCode>),
    Leave(LeaveRequest, Reply<LeaveResponse>),
    Share(Arc<str>, ShareGroupRequest),
    Mirror(MirrorRequest),
    ConsumerHeartbeat(
        ConsumerHeartbeatRequest,
        Reply<Result<ConsumerHeartbeatResponse, GroupError>>,
    ),
    ConsumerDescribe(
        Arc<str>,
        Reply<Result<ConsumerGroupDescription, GroupError>>,
    ),
    StreamsHeartbeat(
        Box<StreamsHeartbeat>,
        Reply<Result<StreamsHeartbeatResult, GroupError>>,
    ),
    StreamsDescribe(Arc<str>, Reply<Result<StreamsGroupDescription, GroupError>>),
    /// Checks the member of an OffsetFetch request that names one.
    ValidateFetch(FetchingMember, Reply<Result<(), ErrorCode>>),
    CommitOffsets(CommitOffsetsRequest, Reply<Result<(), ErrorCode>>),
    FetchOffsets(FetchOffsetsRequest, Reply<FetchedOffsets>),
    FetchStableOffsets(FetchOffsetsRequest, Reply<StableOffsets>),
    CommitTransactionalOffsets(
        CommitOffsetsRequest,
        (Producer, Verification),
        Reply<Result<(), ErrorCode>>,
    ),
    WriteMarker(TransactionMarker, Reply<Result<(), ErrorCode>>),
    /// The response has an error code for each partition, or one for the whole group.
    DeleteOffsets(
        Arc<str>,
        Vec<OffsetKey>,
        Reply<Result<Vec<ErrorCode>, ErrorCode>>,
    ),
    /// The partitions with offsets that would expire if their groups had read everything.
    OverdueOffsets(Reply<Vec<TopicPartition>>),
    /// Expires them where that is so.
    ExpireOffsets(Arc<PartitionRecords>, Reply<()>),
    Describe(Arc<str>, Reply<Result<GroupDescription, GroupError>>),
    List(Reply<Vec<ListedGroup>>),
    DeleteGroup(Arc<str>, Reply<ErrorCode>),
    /// Responds once all writes so far are committed.
    AwaitWrites(Reply<()>),
    Metrics(Reply<GroupMetrics>),
    OffsetMetrics(Arc<OffsetMetricsQuery>, Reply<OffsetMetrics>),
}

impl GroupRequest {
    /// The same request, but refused if this client may add no more to the node's groups.
    #[must_use]
    pub fn limited(self, client: Client) -> Self {
        Self::Limited(client, Box::new(self))
    }

    /// Responds with `error` if the request queues a write, and returns the request otherwise. Used
    /// while too many records wait to be appended.
    pub fn reject_write(self, error: ErrorCode) -> Option<Self> {
        match self {
            Self::Limited(client, request) => {
                return request.reject_write(error).map(|it| it.limited(client));
            }
            Self::CommitOffsets(_, reply)
            | Self::CommitTransactionalOffsets(_, _, reply)
            | Self::WriteMarker(_, reply) => respond(reply, Err(error)),
            Self::DeleteOffsets(_, _, reply) => respond(reply, Err(error)),
            Self::Share(_, request) => request.reject(error),
            Self::Mirror(request) => return request.reject_write(error).map(Self::Mirror),
            Self::ConsumerHeartbeat(_, reply) => respond(reply, Err(error.into())),
            Self::ConsumerDescribe(_, reply) => respond(reply, Err(error.into())),
            Self::StreamsHeartbeat(_, reply) => respond(reply, Err(error.into())),
            Self::StreamsDescribe(_, reply) => respond(reply, Err(error.into())),
            other => return Some(other),
        }
        None
    }
}
