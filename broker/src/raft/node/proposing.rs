//! Proposes commands to the leader, which may be this node or another one.
//!
//! Either way, a proposal is decided when this node applies its log entry. If it certainly had no
//! effect, because there was no leader or the leader lost its term, it is proposed again until the
//! timeout.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ids::NodeId;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_base::timeouts::TimeoutScale;
use tokio::sync::{OwnedSemaphorePermit, oneshot, watch};

use super::{RaftNode, units_of};
use crate::metadata::{
    BrokenLinks, Command, FullDisks, Image, MetadataPlane, Outcome, Proposal, ProposeError,
    Refused, codec,
};
use crate::raft::driver::LeaderAndTerm;
use crate::raft::driver_input::{DriverInput, ProposalWaiter};
use crate::raft::peers::peers_client::PeersClient;
use crate::raft::peers::{ProposeRequest, is_refusal, propose_response};
use crate::raft::proposals::ProposalId;

/// The largest encoded command.
const MAX_COMMAND_BYTES: usize = 8 << 20;
/// The largest `ProposeRequest`: a command, and space for the other fields.
pub(in crate::raft) const MAX_REQUEST_BYTES: usize = MAX_COMMAND_BYTES + 4096;
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause before a proposal that had no effect is retried. A change of the leader ends it
/// early.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

static REFUSED_COMMANDS: RateLimitedLog = RateLimitedLog::new("commands that are refused");

enum Attempt {
    Decided(Result<Outcome, ProposeError>),
    /// The proposal had no effect and never will have one, so it can be retried.
    HadNoEffect,
}

impl Attempt {
    fn from_waiter(
        received: Result<Result<Outcome, ProposeError>, oneshot::error::RecvError>,
    ) -> Self {
        match received {
            Ok(Err(ProposeError::LeaderChanged)) => Self::HadNoEffect,
            Ok(decided) => Self::Decided(decided),
            Err(_stopped) => Self::Decided(Err(ProposeError::Stopping)),
        }
    }
}

impl MetadataPlane for RaftNode {
    fn image(&self) -> Arc<Image> {
        Arc::clone(&self.images.borrow())
    }

    fn subscribe(&self) -> watch::Receiver<Arc<Image>> {
        self.images.clone()
    }

    fn propose(&self, command: Command) -> Proposal<'_> {
        Box::pin(self.propose_with_timeout(command, None))
    }

    fn propose_in(&self, term: u64, command: Command) -> Proposal<'_> {
        Box::pin(self.propose_with_timeout(command, Some(term)))
    }

    fn leader(&self) -> Option<NodeId> {
        self.leader.borrow().leader
    }

    fn quorum_silence(&self) -> Duration {
        let image = self.image();
        self.status.lock().quorum_silence(&image)
    }

    fn full_disks(&self) -> Arc<FullDisks> {
        self.full_disks.load_full()
    }

    fn broken_links(&self) -> Arc<BrokenLinks> {
        self.broken_links.load_full()
    }

    fn timeout_scale(&self) -> TimeoutScale {
        self.local.timeout_scale
    }
}

impl RaftNode {
    async fn propose_with_timeout(
        &self,
        command: Command,
        only_in_term: Option<u64>,
    ) -> Result<Outcome, ProposeError> {
        let encoded = codec::encode(&command);
        if encoded.len() > MAX_COMMAND_BYTES {
            return Err(ProposeError::TooLarge {
                bytes: encoded.len(),
                limit: MAX_COMMAND_BYTES,
            });
        }
        let decided = self.propose_until_decided(&command, &encoded, only_in_term);
        tokio::time::timeout(PROPOSE_TIMEOUT, decided)
            .await
            .unwrap_or(Err(ProposeError::TimedOut))
    }

    /// With `only_in_term`, the command is proposed only while this node leads in that term.
    async fn propose_until_decided(
        &self,
        command: &Command,
        encoded: &[u8],
        only_in_term: Option<u64>,
    ) -> Result<Outcome, ProposeError> {
        let permit = Arc::new(self.acquire_proposal_permit(encoded.len()).await?);
        let mut leader = self.leader.clone();
        loop {
            // Checked before each attempt, because a node that has just joined does not know the
            // cluster version yet.
            if !self.image().allows(command) {
                return Ok(Outcome::Refused {
                    why: Refused::ClusterVersionTooOld,
                    index: self.image().index(),
                });
            }
            let known = *leader.borrow_and_update();
            if let Some(term) = only_in_term {
                let leads = LeaderAndTerm {
                    leader: Some(self.local.node),
                    term,
                };
                if known != leads {
                    return Err(ProposeError::LeaderChanged);
                }
            }
            let attempt = match known.leader {
                None => Attempt::HadNoEffect,
                Some(node) if node == self.local.node => {
                    self.propose_as_leader(encoded.to_vec(), permit.clone())
                        .await
                }
                Some(node) => {
                    self.propose_to_leader(node, known.term, encoded, permit.clone())
                        .await
                }
            };
            if let Attempt::Decided(decided) = attempt {
                return decided;
            }
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return Err(ProposeError::Stopping),
                changed = leader.changed() => changed.map_err(|_stopped| ProposeError::Stopping)?,
                () = tokio::time::sleep(RETRY_PAUSE) => {}
            }
        }
    }

    async fn propose_as_leader(
        &self,
        command: Vec<u8>,
        permit: Arc<OwnedSemaphorePermit>,
    ) -> Attempt {
        let (outcome, decided) = oneshot::channel();
        let input = DriverInput::Propose {
            number: self.next_proposal.fetch_add(1, Ordering::Relaxed),
            command,
            waiter: ProposalWaiter { outcome, permit },
        };
        if self.inputs.send(input).is_err() {
            return Attempt::Decided(Err(ProposeError::Stopping));
        }
        Attempt::from_waiter(decided.await)
    }

    async fn propose_to_leader(
        &self,
        leader: NodeId,
        term: u64,
        command: &[u8],
        permit: Arc<OwnedSemaphorePermit>,
    ) -> Attempt {
        let Some((channel, leader_id)) = self.transport.channel(leader) else {
            return Attempt::HadNoEffect;
        };
        let (outcome, mut decided) = oneshot::channel();
        let number = self.next_proposal.fetch_add(1, Ordering::Relaxed);
        // The waiter is registered before the request is sent, because this node may apply the
        // entry before the leader's reply arrives.
        let input = DriverInput::AwaitForwarded {
            number,
            term,
            waiter: ProposalWaiter { outcome, permit },
        };
        if self.inputs.send(input).is_err() {
            return Attempt::Decided(Err(ProposeError::Stopping));
        }
        let _cancel_on_drop = CancelOnDrop { node: self, number };
        let id = ProposalId {
            process: self.process,
            number,
        };
        let request = ProposeRequest {
            envelope: Some(self.local.envelope(Some(leader_id))),
            term,
            id: Bytes::copy_from_slice(&id.to_bytes()),
            command: Bytes::copy_from_slice(command),
        };
        let mut client = PeersClient::new(channel).max_encoding_message_size(MAX_REQUEST_BYTES);
        let reply = tokio::select! {
            biased;
            decided = &mut decided => return Attempt::from_waiter(decided),
            reply = client.propose(request) => reply,
        };
        match reply.map(|reply| reply.into_inner().result) {
            Ok(Some(propose_response::Result::NotLeader(_))) => Attempt::HadNoEffect,
            Err(status) if is_refusal(&status) => {
                if let Some(line) = REFUSED_COMMANDS.line() {
                    let (leader, why) = (leader.get(), status.message());
                    let left_out = line.left_out();
                    tracing::warn!(
                        leader,
                        why,
                        left_out,
                        "the metadata leader refuses a command"
                    );
                }
                Attempt::HadNoEffect
            }
            // The leader has accepted the proposal, or the reply was lost. The entries that this
            // node applies next decide, at the latest the first one of a later term.
            Ok(_) | Err(_) => Attempt::from_waiter(decided.await),
        }
    }

    /// Appends another node's command to the log, if this node leads in `term`. Returns the entry's
    /// index.
    pub(in crate::raft) async fn propose_for_peer(
        &self,
        term: u64,
        id: ProposalId,
        command: Vec<u8>,
    ) -> Result<Option<u64>, ProposeError> {
        let permit = self.acquire_proposal_permit(command.len()).await?;
        let (accepted, answer) = oneshot::channel();
        let input = DriverInput::ProposeForPeer {
            term,
            id,
            command,
            accepted,
            permit,
        };
        self.inputs
            .send(input)
            .map_err(|_stopped| ProposeError::Stopping)?;
        answer.await.map_err(|_stopped| ProposeError::Stopping)
    }

    async fn acquire_proposal_permit(
        &self,
        bytes: usize,
    ) -> Result<OwnedSemaphorePermit, ProposeError> {
        Arc::clone(&self.proposal_budget)
            .acquire_many_owned(units_of(bytes))
            .await
            .map_err(|_closed| ProposeError::Stopping)
    }
}

/// Removes the waiter of a proposal whose caller is done with it.
struct CancelOnDrop<'a> {
    node: &'a RaftNode,
    number: u64,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        // Sending fails only if the driver has stopped.
        let _ = self.node.inputs.send(DriverInput::CancelProposal {
            number: self.number,
        });
    }
}
