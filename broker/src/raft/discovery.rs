//! Requests to nodes that this node has no Raft connection to yet: which nodes they are, what they
//! know about the cluster, and to let this node join.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::grpc;
use chronik_base::io::net::Network;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use futures::future::join_all;

use super::member_list::MemberList;
use super::peers;
use super::peers::peers_client::PeersClient;
use super::peers::{
    JoinRequest, LocalNode, MemberId, Peer, PeerRefusal, ProbeRequest, exclusion_in, join_response,
    newest_version_from,
};
use super::storage::CatchUp;
use crate::metadata::{ClusterVersion, Image, Member, TargetRole, generation_at};

/// A waiting node probes all addresses several times a second.
static UNEXPECTED_NODES: RateLimitedLog =
    RateLimitedLog::new("nodes that answer at another node's address");

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
/// A seed's name may stand for many nodes. Only this many are probed.
const MAX_PROBED_PER_SEED: usize = 16;

/// How many members a node without a leader probes in a second, on average.
const PROBES_PER_SECOND: usize = 4;

/// How long a node without a leader waits before it probes all members: a second in a small cluster.
///
/// Each probe is a new connection, and all nodes lose their leader together. At a fixed interval the probes
/// would grow with the square of the nodes, until their load kept the voters from electing a leader.
pub(super) fn probe_interval(image: &Image, local: NodeId) -> Duration {
    let others = image.all_members().filter(|it| it.node != local).count();
    let seconds = others.div_ceil(PROBES_PER_SECOND).max(1) as u64;
    // Not all nodes at the same time.
    Duration::from_secs(seconds + u64::from(local.get().unsigned_abs()) % seconds)
}

/// A node's answer to a probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ProbeAnswer {
    /// The node that should be at this address; `None` for a seed's address.
    pub(super) expected: Option<NodeId>,
    pub(super) address: String,
    /// The node that answered.
    pub(super) id: MemberId,
    /// Whether it has no metadata.
    pub(super) is_empty: bool,
    /// The address of the leader that it knows.
    pub(super) leader: Option<String>,
    /// The members that it knows.
    pub(super) members: Option<MemberList>,
    /// Those of them that vote. Empty from an earlier release.
    pub(super) voters: Vec<i32>,
    /// The newest cluster version that it understands.
    pub(super) newest_version: ClusterVersion,
}

impl ProbeAnswer {
    /// How many quorum recoveries its metadata has had.
    pub(super) fn generation(&self) -> u64 {
        generation_at(self.members.as_ref().map_or(0, |it| it.index))
    }
}

/// What a leader gives a node that has lost its log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Readmission {
    /// All members.
    pub(super) members: Vec<Member>,
    pub(super) catch_up: CatchUp,
}

/// A leader's answer to a request to join.
pub(super) enum JoinAnswer {
    /// This node is a member now. These are all members.
    Admitted(Vec<Member>),
    /// The same for a node that has lost its log. A leader of an earlier release answers `Admitted`.
    Readmitted(Readmission),
    /// Another process takes part in the cluster with this node's id.
    NodeIdInUse { heard_ms_ago: u64, address: String },
    /// The member that had this node's id is being removed. This node should ask again, and should
    /// ask to vote if that member was to.
    OldMemberLeaving { was_voter: bool },
    /// There is no leader, or the node that was asked is not the leader any more.
    LeaderChanging,
}

/// A request without a usable answer.
#[derive(Debug, thiserror::Error)]
#[error("{address}: {source}")]
pub(super) struct RequestFailure {
    address: String,
    source: RequestError,
}

#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error("no answer")]
    TimedOut,
    #[error(transparent)]
    Connection(#[from] io::Error),
    #[error("{}", .0.message())]
    Status(Box<tonic::Status>),
    #[error("its answer is {0}")]
    InvalidIdentity(#[from] PeerRefusal),
    #[error("its answer does not say which node it is")]
    NoIdentity,
    #[error("its answer has an invalid list of members")]
    InvalidMembers,
    #[error("its answer is of a kind that this version does not know")]
    UnknownAnswer,
}

impl From<tonic::Status> for RequestError {
    fn from(status: tonic::Status) -> Self {
        Self::Status(Box::new(status))
    }
}

impl RequestFailure {
    /// See [`exclusion_in`].
    pub(super) fn excluded_at(&self) -> Option<u64> {
        match &self.source {
            RequestError::Status(status) => exclusion_in(status),
            _ => None,
        }
    }

    /// Whether the node answered that it belongs to another cluster, or does not accept this node's
    /// certificate.
    pub(super) fn is_refusal(&self) -> bool {
        matches!(&self.source, RequestError::Status(status) if status.code() == tonic::Code::Unauthenticated)
    }
}

pub(super) struct DiscoveryClient<'a> {
    pub(super) local: &'a LocalNode,
    pub(super) network: &'a Arc<dyn Network>,
}

impl DiscoveryClient<'_> {
    fn within<F: Future>(&self, timeout: Duration, future: F) -> tokio::time::Timeout<F> {
        tokio::time::timeout(self.local.timeout_scale.of(timeout), future)
    }

    /// Probes every node that a seed's name stands for. One of them may be this node itself.
    pub(super) async fn probe_seed(&self, seed: &str) -> Vec<Result<ProbeAnswer, RequestFailure>> {
        let resolved = self.within(PROBE_TIMEOUT, self.network.resolve(seed)).await;
        let addresses = match resolved.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(addresses) => addresses,
            Err(why) => {
                return vec![Err(RequestFailure {
                    address: seed.to_owned(),
                    source: why.into(),
                })];
            }
        };
        let probed = addresses.iter().take(MAX_PROBED_PER_SEED);
        join_all(probed.map(|address| self.probe(None, address))).await
    }

    /// Asks the node at `address` which one it is and what it knows.
    pub(super) async fn probe(
        &self,
        expected: Option<NodeId>,
        address: &str,
    ) -> Result<ProbeAnswer, RequestFailure> {
        let answer = self
            .within(PROBE_TIMEOUT, self.try_probe(expected, address))
            .await
            .unwrap_or(Err(RequestError::TimedOut))
            .map_err(|source| RequestFailure {
                address: address.to_owned(),
                source,
            })?;
        if let Some(expected) = expected
            && answer.id.node != expected
            && let Some(line) = UNEXPECTED_NODES.line()
        {
            tracing::warn!(
                address,
                expected = expected.get(),
                found = answer.id.node.get(),
                left_out = line.left_out(),
                "another node than expected answers at this address"
            );
        }
        Ok(answer)
    }

    async fn try_probe(
        &self,
        expected: Option<NodeId>,
        address: &str,
    ) -> Result<ProbeAnswer, RequestError> {
        let grpc::GrpcConnection { channel, identity } = self.dial(address).await?;
        let request = ProbeRequest {
            envelope: Some(self.local.envelope(None)),
        };
        let answer = PeersClient::new(channel).probe(request).await?.into_inner();
        let id = answer.node.as_ref().ok_or(RequestError::NoIdentity)?;
        let id = MemberId::try_from(id)?;
        self.local
            .expected_certificate(Some(id.node))
            .check(address, identity.as_ref())?;
        Ok(ProbeAnswer {
            expected,
            address: address.to_owned(),
            id,
            is_empty: answer.empty,
            leader: answer.leader.map(|leader| leader.address),
            members: answer.roster.and_then(decode_member_list),
            voters: answer.voters,
            newest_version: newest_version_from(answer.newest_version),
        })
    }

    /// Accepts any node of this cluster at the address.
    async fn dial(&self, address: &str) -> io::Result<grpc::GrpcConnection> {
        let expected = self.local.expected_certificate(None);
        grpc::dial(
            self.network.as_ref(),
            address,
            &expected,
            self.local.timeout_scale,
        )
        .await
    }

    /// Asks the leader at `address` to let this node join, as a voter if `vote`.
    pub(super) async fn join(
        &self,
        address: &str,
        vote: bool,
    ) -> Result<JoinAnswer, RequestFailure> {
        self.ask_to_join(address, vote, false).await
    }

    /// Like `join`, for a node that has lost its log.
    pub(super) async fn join_without_log(
        &self,
        address: &str,
        vote: bool,
    ) -> Result<JoinAnswer, RequestFailure> {
        self.ask_to_join(address, vote, true).await
    }

    async fn ask_to_join(
        &self,
        address: &str,
        vote: bool,
        lost_metadata: bool,
    ) -> Result<JoinAnswer, RequestFailure> {
        self.within(JOIN_TIMEOUT, self.try_join(address, vote, lost_metadata))
            .await
            .unwrap_or(Err(RequestError::TimedOut))
            .map_err(|source| RequestFailure {
                address: address.to_owned(),
                source,
            })
    }

    async fn try_join(
        &self,
        address: &str,
        vote: bool,
        lost_metadata: bool,
    ) -> Result<JoinAnswer, RequestError> {
        let channel = self.dial(address).await?.channel;
        let request = JoinRequest {
            envelope: Some(self.local.envelope(None)),
            address: self.local.address.clone(),
            wants_vote: vote,
            newest_version: ClusterVersion::NEWEST.get(),
            lost_metadata,
        };
        let answer = PeersClient::new(channel).join(request).await?.into_inner();
        Ok(match answer.result.ok_or(RequestError::UnknownAnswer)? {
            join_response::Result::Admitted(list) => {
                let members = list
                    .members
                    .iter()
                    .map(decode_member)
                    .collect::<Option<_>>();
                JoinAnswer::Admitted(members.ok_or(RequestError::InvalidMembers)?)
            }
            join_response::Result::Readmitted(peers::Readmitted { roster, term }) => {
                let list = roster.and_then(decode_member_list);
                let MemberList { index, members } = list.ok_or(RequestError::InvalidMembers)?;
                JoinAnswer::Readmitted(Readmission {
                    members: members.into_values().collect(),
                    catch_up: CatchUp { term, index },
                })
            }
            join_response::Result::InUse(in_use) => JoinAnswer::NodeIdInUse {
                heard_ms_ago: in_use.heard_ms_ago,
                address: in_use.address,
            },
            join_response::Result::Leader(_) | join_response::Result::NoLeader(_) => {
                JoinAnswer::LeaderChanging
            }
            join_response::Result::Leaving(leaving) => JoinAnswer::OldMemberLeaving {
                was_voter: leaving.votes,
            },
        })
    }
}

/// `None` if a member is invalid.
fn decode_member_list(list: peers::Roster) -> Option<MemberList> {
    let members = list
        .members
        .iter()
        .map(|peer| decode_member(peer).map(|member| (member.node, member)));
    Some(MemberList {
        index: list.index,
        members: members.collect::<Option<_>>()?,
    })
}

/// The message does not contain the member's target role. It is a learner until the replicated
/// metadata says more.
fn decode_member(peer: &Peer) -> Option<Member> {
    let id = MemberId::try_from(peer.identity.as_ref()?).ok()?;
    Some(Member {
        node: id.node,
        directory: id.directory,
        address: peer.address.clone(),
        target: TargetRole::Learner,
    })
}
