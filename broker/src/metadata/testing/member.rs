//! The view that each node has of an [`InMemoryMetadata`]. Node 0 leads until the leadership is
//! transferred.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use parking_lot::Mutex;
use tokio::sync::{broadcast, watch};

use super::InMemoryMetadata;
use crate::metadata::membership::{
    Membership, MembershipFuture, PeerStatus, RaftRole, RaftStatus, TargetRole, VotingRole,
};
use crate::metadata::quorum::{QuorumView, RaftStatusFuture};
use crate::metadata::{Command, Image, MetadataPlane, Proposal, State};

/// One node's view of the metadata plane.
pub struct TestMember {
    node: NodeId,
    plane: Arc<InMemoryMetadata>,
    leader: Arc<Mutex<NodeId>>,
}

impl TestMember {
    pub fn for_nodes(
        plane: &Arc<InMemoryMetadata>,
        nodes: impl Iterator<Item = NodeId>,
    ) -> Vec<Arc<Self>> {
        let leader = Arc::new(Mutex::new(NodeId::FIRST));
        nodes
            .map(|node| {
                Arc::new(Self {
                    node,
                    plane: plane.clone(),
                    leader: leader.clone(),
                })
            })
            .collect()
    }
}

/// Gives all members their target roles at once.
pub(super) fn grant_target_roles(state: &mut State) {
    let image = state.image();
    let voting_roles = image
        .all_members()
        .filter_map(|member| match member.target {
            TargetRole::Learner => Some((member.node, VotingRole::Learner)),
            TargetRole::Voter => Some((member.node, VotingRole::Voter)),
            TargetRole::Removed => None,
        });
    state.set_voting_roles(voting_roles);
}

impl MetadataPlane for TestMember {
    fn image(&self) -> Arc<Image> {
        self.plane.image()
    }

    fn subscribe(&self) -> watch::Receiver<Arc<Image>> {
        self.plane.subscribe()
    }

    fn propose(&self, command: Command) -> Proposal<'_> {
        self.plane.propose(command)
    }

    fn propose_in(&self, _term: u64, command: Command) -> Proposal<'_> {
        self.propose(command)
    }

    fn leader(&self) -> Option<NodeId> {
        Some(*self.leader.lock())
    }
}

impl QuorumView for TestMember {
    fn describe(&self) -> RaftStatusFuture<'_> {
        Box::pin(std::future::ready(self.status()))
    }
}

impl Membership for TestMember {
    fn status(&self) -> RaftStatus {
        let image = self.image();
        let leads = self.leader() == Some(self.node);
        let peer = |node| PeerStatus {
            node,
            matched: image.index(),
            receives_snapshot: false,
            since_contact: Some(Duration::ZERO),
            since_caught_up: Some(Duration::ZERO),
        };
        RaftStatus {
            role: if leads {
                RaftRole::Leader
            } else {
                RaftRole::Follower
            },
            term: 1,
            leader: self.leader(),
            committed: image.index(),
            applied: image.index(),
            last_index: image.index(),
            peers: if leads {
                image.voting_roles().map(|(node, _)| peer(node)).collect()
            } else {
                vec![]
            },
        }
    }

    fn transfer_leadership(&self, to: NodeId) -> MembershipFuture<'_, ()> {
        *self.leader.lock() = to;
        Box::pin(std::future::ready(Ok(())))
    }

    fn barrier(&self) -> MembershipFuture<'_, u64> {
        Box::pin(std::future::ready(Ok(self.image().index())))
    }

    fn leadership(&self) -> watch::Receiver<Option<u64>> {
        watch::channel((self.leader() == Some(self.node)).then_some(1)).1
    }

    fn lost_peers(&self) -> broadcast::Receiver<NodeId> {
        broadcast::channel(1).1
    }

    fn suspect(&self, _node: NodeId) {}
}
