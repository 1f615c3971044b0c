//! What other tasks send to the [driver](super::driver): requests of this node, and events of the
//! connections to its peers.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use raft::eraftpb::Message;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

use super::core::SnapshotWritten;
use super::error::RaftError;
use super::proposals::ProposalId;
use super::storage::FileList;
use crate::metadata::{Outcome, ProposeError};

/// The channel itself is unbounded. Inputs that can be numerous hold permits of a bounded budget.
pub(super) type DriverInputSender = mpsc::UnboundedSender<DriverInput>;

pub(super) enum DriverInput {
    /// A command of this node, which should lead.
    Propose {
        number: u64,
        command: Vec<u8>,
        waiter: ProposalWaiter,
    },
    /// A command of this node that is about to be sent to the leader of `term`.
    AwaitForwarded {
        number: u64,
        term: u64,
        waiter: ProposalWaiter,
    },
    /// The caller of this proposal has gone, or the leader did not accept it.
    CancelProposal {
        number: u64,
    },
    /// Another node's command, for this node as the leader of `term`.
    ProposeForPeer {
        term: u64,
        id: ProposalId,
        command: Vec<u8>,
        /// Receives the index of the entry, or `None` if this node does not lead in `term`.
        accepted: oneshot::Sender<Option<u64>>,
        permit: OwnedSemaphorePermit,
    },
    /// Answered when this node's image is at least as new as the cluster's state is now.
    ReadIndex(oneshot::Sender<()>),
    /// A peer's Raft message.
    Message {
        message: Message,
        permit: OwnedSemaphorePermit,
    },
    /// A message to this node could not be delivered.
    Unreachable(NodeId),
    /// A snapshot was sent to a node, or could not be.
    SnapshotSent {
        to: NodeId,
        delivered: bool,
    },
    /// This node's process is dead: its connection closed, and it refused a new one.
    PeerDied(NodeId),
    /// A peer says that the quorum recovery at this index has excluded this node.
    Excluded(u64),
    TransferLeadership(NodeId),
    /// Asks how long a node has been silent. The answer is `None` if this node does not lead.
    SilenceOf {
        node: NodeId,
        answer: oneshot::Sender<Option<Duration>>,
    },
    /// A member has lost its log. The answer is the term in which this node leads, if it does.
    ForgetProgress {
        node: NodeId,
        answer: oneshot::Sender<Option<u64>>,
    },
    ListFiles(oneshot::Sender<FileList>),
    /// The files are damaged. The answer is whether they were written again.
    RewriteFiles(oneshot::Sender<bool>),
    /// A snapshot of this node's own state was written, was postponed, or could not be written.
    SnapshotEnded(Result<Option<SnapshotWritten>, RaftError>),
    Stop,
}

/// The caller of `propose`, which waits for the outcome.
pub(super) struct ProposalWaiter {
    pub(super) outcome: oneshot::Sender<Result<Outcome, ProposeError>>,
    /// The proposal's share of the budget, until it is decided.
    pub(super) permit: Arc<OwnedSemaphorePermit>,
}

impl ProposalWaiter {
    pub(super) fn resolve(self, outcome: Result<Outcome, ProposeError>) {
        // The caller may have gone.
        let _ = self.outcome.send(outcome);
        drop(self.permit);
    }
}
