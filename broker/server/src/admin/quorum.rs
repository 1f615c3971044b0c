//! The Raft leader's view of the group, available on any node. Followers ask the leader for it.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_core::metadata::quorum::{QuorumView, RaftStatusFuture};
use chronik_core::metadata::{Membership, PeerStatus, RaftStatus};

use super::nodes::OtherNodes;
use super::proto::{RaftGroup, RaftMember};

/// Returns the leader's view of the Raft group.
pub struct LeaderView {
    membership: Arc<dyn Membership>,
    nodes: Arc<dyn OtherNodes>,
}

impl LeaderView {
    /// `membership` is this node's own member of the group.
    pub fn new(membership: Arc<dyn Membership>, nodes: Arc<dyn OtherNodes>) -> Self {
        Self { membership, nodes }
    }
}

impl QuorumView for LeaderView {
    fn describe(&self) -> RaftStatusFuture<'_> {
        Box::pin(async move {
            let own = self.membership.status();
            if !own.peers.is_empty() {
                return own;
            }
            let image = self.membership.image();
            let Some(leader) = own.leader.and_then(|leader| image.member(leader)) else {
                return own;
            };
            match self.nodes.raft(leader.node, &leader.address).await {
                Ok(group) => leader_status(own, &group),
                Err(status) => {
                    tracing::debug!(leader = leader.node.get(), %status, "the progress of the Raft members is unknown, because the leader did not answer");
                    own
                }
            }
        })
    }
}

/// Replaces this node's view with the leader's response, but keeps this node's own role. A node
/// that no longer leads answers without progress; then this node's view remains.
fn leader_status(own: RaftStatus, group: &RaftGroup) -> RaftStatus {
    let peers: Vec<PeerStatus> = group.members.iter().filter_map(peer).collect();
    if peers.is_empty() || group.term < own.term {
        return own;
    }
    let leader = group
        .leader
        .and_then(|leader| NodeId::try_from(leader).ok());
    RaftStatus {
        term: group.term,
        leader,
        committed: group.committed,
        peers,
        ..own
    }
}

fn peer(member: &RaftMember) -> Option<PeerStatus> {
    let progress = member.progress.as_ref()?;
    Some(PeerStatus {
        node: NodeId::try_from(member.node).ok()?,
        matched: progress.matched_index,
        receives_snapshot: progress.receives_snapshot,
        since_contact: progress.last_contact_ms.map(Duration::from_millis),
        since_caught_up: progress.last_caught_up_ms.map(Duration::from_millis),
    })
}
