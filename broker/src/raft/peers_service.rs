//! The gRPC service that peers call. It checks each request's sender, then passes the request to
//! the [`RaftNode`].

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::NodeId;
use chronik_base::io::grpc::Link;
use chronik_base::io::net::PeerIdentity;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::discovery::Readmission;
use super::node::RaftNode;
use super::node::admission::JoinDecision;
use super::node::proposing::MAX_REQUEST_BYTES;
use super::peers::peers_server::{Peers, PeersServer};
use super::peers::{
    Accepted, Envelope, HeartbeatRequest, HeartbeatResponse, JoinRequest, JoinResponse, Leaving,
    LocalNode, MemberId, MessageAssembler, NoLeader, NodeIdInUse, NotLeader, Peer, PeerRefusal,
    ProbeRequest, ProbeResponse, ProposeRequest, ProposeResponse, RaftClosed, RaftFrame,
    Readmitted, Roster, check_lineage, check_not_excluded, join_response, newest_version_from,
    propose_response,
};
use super::proposals::ProposalId;
use super::raft_id::RaftId;
use crate::metadata::{ClusterVersion, MetadataPlane as _, Refused, codec};

static OLD_NODES: RateLimitedLog = RateLimitedLog::new("nodes that are too old to join");

const FIRST_FRAME_TIMEOUT: Duration = Duration::from_secs(5);

/// The service runs from the start of the process, before there is a Raft node: peers that are
/// about to form a group ask it whether it has metadata.
pub struct PeersService {
    local: LocalNode,
    node: OnceLock<Arc<RaftNode>>,
    /// Whether this node had no metadata when the process started.
    was_empty: bool,
    stop: CancellationToken,
}

impl PeersService {
    /// `stop` closes the streams.
    pub fn new(local: LocalNode, was_empty: bool, stop: CancellationToken) -> Arc<Self> {
        Arc::new(Self {
            local,
            node: OnceLock::new(),
            was_empty,
            stop,
        })
    }

    /// For the routes of the gRPC port.
    pub fn server(service: Arc<Self>) -> PeersServer<Self> {
        PeersServer::from_arc(service).max_decoding_message_size(MAX_REQUEST_BYTES)
    }

    /// Until this is called, most requests are answered with `UNAVAILABLE`. To be called once.
    pub fn set_node(&self, node: Arc<RaftNode>) {
        assert!(
            self.node.set(node).is_ok(),
            "a process starts one Raft node"
        );
    }

    fn node(&self) -> Result<&Arc<RaftNode>, Status> {
        self.node
            .get()
            .ok_or_else(|| Status::unavailable("this node is starting"))
    }

    /// Refuses a node that is too old for the cluster. As a member it would count for the majority,
    /// and stop at the first command that it does not know.
    fn check_version(&self, node: NodeId, newest: ClusterVersion) -> Result<(), Status> {
        let version = self.node()?.image().cluster_version();
        if newest >= version {
            return Ok(());
        }
        let why = format!(
            "the cluster has version {version}, and node {node} supports up to {newest}: run a newer release on it"
        );
        if let Some(line) = OLD_NODES.line() {
            tracing::warn!(left_out = line.left_out(), "a node can't join: {why}");
        }
        Err(Status::failed_precondition(why))
    }

    /// Returns the sender. One that is excluded learns so first, even if it has asked for another process.
    fn check_envelope(
        &self,
        envelope: Option<&Envelope>,
        certificate: Option<&PeerIdentity>,
    ) -> Result<MemberId, PeerRefusal> {
        if let Some((envelope, node)) = envelope.zip(self.node.get()) {
            check_not_excluded(envelope, &node.image())?;
        }
        self.local.check_envelope(envelope, certificate)
    }

    /// Returns the sender, which must be a member.
    fn check_member(
        &self,
        envelope: Option<&Envelope>,
        certificate: Option<&PeerIdentity>,
    ) -> Result<MemberId, Status> {
        let from = self.check_envelope(envelope, certificate)?;
        self.node()?.known_members.check_sender(from)?;
        Ok(from)
    }
}

/// The identity in the certificate of the connection that a request came from.
fn certificate_of<T>(request: &Request<T>) -> Option<PeerIdentity> {
    request
        .extensions()
        .get::<Link>()
        .and_then(|link| link.identity.clone())
}

impl Peers for PeersService {
    async fn probe(
        &self,
        request: Request<ProbeRequest>,
    ) -> Result<Response<ProbeResponse>, Status> {
        self.check_envelope(
            request.get_ref().envelope.as_ref(),
            certificate_of(&request).as_ref(),
        )?;
        let node = self.node.get();
        let leader = node.and_then(|node| Some(Peer::from(node.image().member(node.leader()?)?)));
        let image = node.map(|node| node.image());
        let voters = image.iter().flat_map(|image| image.members().voters);
        Ok(Response::new(ProbeResponse {
            cluster_id: self.local.cluster_id.clone(),
            node: Some(self.local.member_id().into()),
            empty: self.was_empty && node.is_none(),
            leader,
            newest_version: ClusterVersion::NEWEST.get(),
            voters: voters.map(|voter| voter.node.get()).collect(),
            roster: image.as_ref().map(|image| Roster {
                members: image.all_members().map(Peer::from).collect(),
                index: image.index(),
            }),
        }))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let certificate = certificate_of(&request);
        let JoinRequest {
            envelope,
            address,
            wants_vote,
            newest_version,
            lost_metadata,
        } = request.into_inner();
        let from = self.check_envelope(envelope.as_ref(), certificate.as_ref())?;
        if from.node == self.local.node && from.directory != self.local.directory {
            // This process itself has the sender's node id.
            return respond_to_join(JoinDecision::NodeIdInUse {
                heard_ago: Duration::ZERO,
                address: self.local.address.clone(),
            });
        }
        self.check_version(from.node, newest_version_from(newest_version))?;
        let decision = if lost_metadata {
            self.node()?.readmit(from, address, wants_vote).await
        } else {
            self.node()?.admit(from, address, wants_vote).await
        };
        respond_to_join(decision.map_err(|why| Status::unavailable(why.to_string()))?)
    }

    async fn raft(
        &self,
        request: Request<Streaming<RaftFrame>>,
    ) -> Result<Response<RaftClosed>, Status> {
        let certificate = certificate_of(&request);
        let mut frames = request.into_inner();
        let first = tokio::time::timeout(FIRST_FRAME_TIMEOUT, frames.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("no first frame"))??;
        let envelope = first.and_then(|frame| frame.envelope);
        let from = self.check_member(envelope.as_ref(), certificate.as_ref())?;
        let node = self.node()?;
        let lineage = envelope.map_or_default(|it| it.lineage);
        let mut assembler = MessageAssembler::default();
        loop {
            let frame = tokio::select! {
                biased;
                () = self.stop.cancelled() => return Ok(Response::new(RaftClosed {})),
                frame = frames.message() => frame?,
            };
            let Some(frame) = frame else {
                return Ok(Response::new(RaftClosed {}));
            };
            let Some((message, bytes)) = assembler.add(frame)? else {
                continue;
            };
            // The members may have changed since the stream began.
            node.known_members.check_sender(from)?;
            check_lineage(&lineage, &node.image())?;
            // A request to transfer the leadership is forwarded in the name of the node that should
            // lead.
            let is_transfer =
                message.get_msg_type() == raft::eraftpb::MessageType::MsgTransferLeader;
            if message.from != RaftId::of(from.node).0 && !is_transfer {
                return Err(PeerRefusal::Malformed("a message in another node's name").into());
            }
            node.deliver(message, bytes);
        }
    }

    async fn propose(
        &self,
        request: Request<ProposeRequest>,
    ) -> Result<Response<ProposeResponse>, Status> {
        let certificate = certificate_of(&request);
        let ProposeRequest {
            envelope,
            term,
            id,
            command,
        } = request.into_inner();
        self.check_member(envelope.as_ref(), certificate.as_ref())?;
        let node = self.node()?;
        let id = ProposalId::from_bytes(&id)
            .ok_or(PeerRefusal::Malformed("a proposal's id must have 16 bytes"))?;
        // A command that cannot be decoded would stop every node that applies it.
        let decoded = codec::decode(command.clone())
            .map_err(|why| Status::invalid_argument(why.to_string()))?;
        // The sender checks this too. If it has applied a raise of the version before this node, it
        // retries the request.
        if !node.image().allows(&decoded) {
            let why = Refused::ClusterVersionTooOld;
            return Err(Status::failed_precondition(why.to_string()));
        }
        let accepted = node.propose_for_peer(term, id, command.into()).await;
        let result = match accepted.map_err(|why| Status::unavailable(why.to_string()))? {
            Some(index) => propose_response::Result::Accepted(Accepted { index }),
            None => propose_response::Result::NotLeader(NotLeader {
                leader: node.leader().map(NodeId::get),
            }),
        };
        Ok(Response::new(ProposeResponse {
            result: Some(result),
        }))
    }

    async fn heartbeat(
        &self,
        request: Request<HeartbeatRequest>,
    ) -> Result<Response<HeartbeatResponse>, Status> {
        let certificate = certificate_of(&request);
        let HeartbeatRequest {
            envelope,
            heartbeat,
        } = request.into_inner();
        let from = self.check_member(envelope.as_ref(), certificate.as_ref())?;
        let heartbeat = codec::decode_heartbeat(heartbeat)
            .map_err(|why| Status::invalid_argument(why.to_string()))?;
        if (heartbeat.node, heartbeat.directory) != (from.node, from.directory) {
            return Err(PeerRefusal::Malformed("a heartbeat in another node's name").into());
        }
        let sink = self
            .node()?
            .heartbeat_sink
            .get()
            .ok_or_else(|| Status::unavailable("this node is starting"))?;
        let reply = codec::encode_reply(&sink.heartbeat(&heartbeat));
        Ok(Response::new(HeartbeatResponse {
            reply: Bytes::from(reply),
        }))
    }
}

fn respond_to_join(decision: JoinDecision) -> Result<Response<JoinResponse>, Status> {
    use join_response::Result as Answer;
    let result = match decision {
        JoinDecision::Admitted(members) => Answer::Admitted(Roster {
            members: members.iter().map(Peer::from).collect(),
            index: 0,
        }),
        JoinDecision::Readmitted(Readmission { members, catch_up }) => {
            Answer::Readmitted(Readmitted {
                roster: Some(Roster {
                    members: members.iter().map(Peer::from).collect(),
                    index: catch_up.index,
                }),
                term: catch_up.term,
            })
        }
        JoinDecision::NotLeader(Some(leader)) => Answer::Leader(Peer::from(&leader)),
        JoinDecision::NotLeader(None) => Answer::NoLeader(NoLeader {}),
        JoinDecision::NodeIdInUse { heard_ago, address } => Answer::InUse(NodeIdInUse {
            heard_ms_ago: heard_ago.as_millis() as u64,
            address,
        }),
        JoinDecision::OldMemberLeaving { was_voter } => {
            Answer::Leaving(Leaving { votes: was_voter })
        }
        JoinDecision::Refused(why) => {
            return Err(Status::failed_precondition(format!(
                "the member that had this node id cannot be removed: {why}"
            )));
        }
    };
    Ok(Response::new(JoinResponse {
        result: Some(result),
    }))
}
