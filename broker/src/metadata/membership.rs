//! The members of the metadata plane's Raft group.
//!
//! The state has a list of members, each with the role that it is meant to have ([`TargetRole`]).
//! Commands change this list. The Raft leader then changes Raft's configuration ([`VotingRole`])
//! to match, one member at a time. A new member is a learner first, and becomes a voter once it has
//! caught up.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use tokio::sync::{broadcast, watch};
use uuid::Uuid;

use super::MetadataPlane;
use super::image::Image;
use super::outcome::{Outcome, Refused};
use super::topology::ClusterVersion;

/// The role that a member is meant to have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TargetRole {
    /// It receives the metadata but does not vote.
    Learner,
    Voter,
    /// It leaves the member list once Raft has removed it.
    Removed,
}

/// A node's role in Raft's current configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VotingRole {
    /// It receives the log but does not vote.
    Learner,
    Voter,
}

/// A member of the Raft group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub node: NodeId,
    /// The id of its data directory. A node whose disk was wiped is a new member, because as the old
    /// one it could vote twice in a term.
    pub directory: Uuid,
    /// The address for its peers, `host:port`.
    pub address: String,
    pub target: TargetRole,
}

/// The members by their current role, and then by id.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Members {
    pub voters: Vec<Member>,
    pub learners: Vec<Member>,
    /// Members that are not in Raft's configuration yet.
    pub joining: Vec<Member>,
}

/// The current state of a node in its Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RaftRole {
    Leader,
    Follower,
    Candidate,
    Learner,
}

/// The leader's view of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerStatus {
    pub node: NodeId,
    /// The last log index at which the member's log is known to match the leader's.
    pub matched: u64,
    /// Whether the leader is sending it a snapshot.
    pub receives_snapshot: bool,
    /// The time since the leader last received a message from it. `None` if it never received one.
    /// Zero for the leader itself.
    pub since_contact: Option<Duration>,
    /// The time since it last had the leader's whole log, which may have been in an earlier term of
    /// this leader. `None` if it never had.
    pub since_caught_up: Option<Duration>,
}

/// A node's view of its Raft group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftStatus {
    pub role: RaftRole,
    pub term: u64,
    /// The leader, as far as the node knows.
    pub leader: Option<NodeId>,
    /// The commit index, as far as the node knows.
    pub committed: u64,
    /// The index of the last applied entry.
    pub applied: u64,
    /// The index of the last entry in the node's log.
    pub last_index: u64,
    /// The progress of all members, by id, including the leader. Empty unless this node leads.
    pub peers: Vec<PeerStatus>,
}

impl RaftStatus {
    /// The time since the leader last heard from a majority of the voters. Only the leader's view has an end.
    pub fn quorum_silence(&self, image: &Image) -> Duration {
        let peers = self.peers.iter();
        let voters = peers.filter(|it| image.voting_role(it.node) == Some(VotingRole::Voter));
        let mut silences: Vec<_> = voters
            .map(|it| it.since_contact.unwrap_or(Duration::MAX))
            .collect();
        silences.sort_unstable();
        let median = silences.get(silences.len() / 2);
        median.copied().unwrap_or(Duration::MAX)
    }

    /// The best next leader: of the other voters that are alive, the one with the longest log. A degraded node
    /// is the last choice. Only the leader's view has one.
    pub fn successor(&self, image: &Image) -> Option<NodeId> {
        let can_lead = |node: NodeId| {
            self.leader != Some(node)
                && image.voting_role(node) == Some(VotingRole::Voter)
                && image
                    .node(node)
                    .is_some_and(|node| !node.fenced && !node.stopping)
        };
        self.peers
            .iter()
            .filter(|peer| can_lead(peer.node))
            .max_by_key(|peer| (!image.is_degraded(peer.node), peer.matched))
            .map(|peer| peer.node)
    }
}

/// The reason for which the membership or the leadership did not change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// Only a voter can become the leader.
    #[error("node {0} does not vote in the metadata plane")]
    NotAVoter(NodeId),
    /// The change is still in progress after the caller's timeout. It continues in the background.
    #[error("{0} has not finished yet and continues in the background")]
    Unfinished(String),
    #[error("no metadata leader answered in time")]
    NoLeader,
    #[error("the node is stopping")]
    Stopping,
}

/// The future that the asynchronous methods of `Membership` return.
pub type MembershipFuture<'a, T> =
    Pin<Box<dyn Future<Output = Result<T, MembershipError>> + Send + 'a>>;

/// The interface to the Raft group's members and leadership, on any node. Implemented by
/// `raft::RaftNode`.
pub trait Membership: MetadataPlane {
    /// The members according to this node's image.
    fn members(&self) -> Members {
        self.image().members()
    }

    /// This node's view of its Raft group.
    fn status(&self) -> RaftStatus;

    /// Transfers Raft's leadership to a voter. Resolves once this node sees `to` as the leader.
    fn transfer_leadership(&self, to: NodeId) -> MembershipFuture<'_, ()>;

    /// Waits until this node's image is at least as new as the cluster's was at the time of the
    /// call, and returns the image's index (ReadIndex, Raft's dissertation §6.4).
    fn barrier(&self) -> MembershipFuture<'_, u64>;

    /// The current term while this node leads, otherwise `None`.
    fn leadership(&self) -> watch::Receiver<Option<u64>>;

    /// Receives each member that closed its connection and then refused a new one. Its process is
    /// dead or restarting.
    fn lost_peers(&self) -> broadcast::Receiver<NodeId>;

    /// Reports that a node is dead: it closed its connection and refused a new one. If it is the
    /// Raft leader as far as this node knows, this node starts an election without waiting for the
    /// leader's lease to expire.
    fn suspect(&self, node: NodeId);
}

impl Image {
    /// All members, by id.
    pub fn all_members(&self) -> impl Iterator<Item = &Member> {
        self.members.values().map(Arc::as_ref)
    }

    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.members.get(&node).map(Arc::as_ref)
    }

    /// A node's role in Raft's configuration.
    pub fn voting_role(&self, node: NodeId) -> Option<VotingRole> {
        self.voting_roles.get(&node).copied()
    }

    /// An empty image with these members. An admitted node starts with it until it receives the
    /// state. Until then it must assume that the cluster has the oldest version.
    pub fn with_members(cluster_id: &str, members: impl IntoIterator<Item = Member>) -> Self {
        let members = members
            .into_iter()
            .map(|member| (member.node, Arc::new(member)))
            .collect();
        Self {
            members,
            ..Self::empty_at(cluster_id, ClusterVersion::FIRST)
        }
    }

    /// The voters and learners in Raft's configuration, by id.
    pub fn voting_roles(&self) -> impl Iterator<Item = (NodeId, VotingRole)> {
        self.voting_roles.iter().map(|(&node, &role)| (node, role))
    }

    /// The members by their current role.
    pub fn members(&self) -> Members {
        let mut members = Members::default();
        for member in self.all_members().cloned() {
            match self.voting_role(member.node) {
                Some(VotingRole::Voter) => members.voters.push(member),
                Some(VotingRole::Learner) => members.learners.push(member),
                None if member.target != TargetRole::Removed => members.joining.push(member),
                None => {}
            }
        }
        members
    }

    pub(super) fn admit_member(
        &mut self,
        node: NodeId,
        directory: Uuid,
        address: String,
        vote: bool,
    ) -> Result<Outcome, Refused> {
        let target = match self.member(node) {
            Some(known) if known.directory != directory => return Err(Refused::NodeIdInUse),
            Some(Member {
                target: TargetRole::Removed,
                ..
            }) => return Err(Refused::MemberLeaving),
            Some(known) => known.target,
            None if vote || self.voting_role(node) == Some(VotingRole::Voter) => TargetRole::Voter,
            None => TargetRole::Learner,
        };
        self.members.insert(
            node,
            Arc::new(Member {
                node,
                directory,
                address,
                target,
            }),
        );
        Ok(Outcome::Done)
    }

    pub(super) fn set_member_vote(
        &mut self,
        node: NodeId,
        directory: Uuid,
        vote: bool,
    ) -> Result<Outcome, Refused> {
        let member = self.member_with(node, directory)?;
        if member.target == TargetRole::Removed {
            return Err(Refused::MemberLeaving);
        }
        if !vote && !self.has_majority_without(node) {
            return Err(Refused::VotersDown);
        }
        self.set_target(
            node,
            if vote {
                TargetRole::Voter
            } else {
                TargetRole::Learner
            },
        )
    }

    /// Whether a majority of the other voters is alive, or there are no other voters. Voters that
    /// are about to lose their vote don't count. Nodes that are not registered count as alive.
    fn has_majority_without(&self, node: NodeId) -> bool {
        let stays = |voter| {
            self.member(voter)
                .is_none_or(|member| member.target == TargetRole::Voter)
        };
        let voters = || {
            self.voting_roles()
                .filter(|&(voter, role)| voter != node && role == VotingRole::Voter && stays(voter))
        };
        let alive = voters()
            .filter(|(voter, _)| self.node(*voter).is_none_or(|voter| !voter.fenced))
            .count();
        alive * 2 > voters().count() || voters().next().is_none()
    }

    pub(super) fn remove_member(
        &mut self,
        node: NodeId,
        directory: Uuid,
    ) -> Result<Outcome, Refused> {
        self.member_with(node, directory)?;
        self.set_target(node, TargetRole::Removed)?;
        if self.voting_role(node).is_none() {
            self.members.remove(&node);
        }
        Ok(Outcome::Done)
    }

    /// Stores Raft's current configuration. Removes members that were to be removed and are no
    /// longer part of it.
    pub(super) fn set_voting_roles(
        &mut self,
        voting_roles: impl IntoIterator<Item = (NodeId, VotingRole)>,
    ) {
        self.voting_roles = voting_roles.into_iter().collect();
        let stays = |member: &&Arc<Member>| {
            member.target != TargetRole::Removed || self.voting_roles.contains_key(&member.node)
        };
        self.members = self
            .members
            .values()
            .filter(stays)
            .map(|member| (member.node, Arc::clone(member)))
            .collect();
    }

    fn member_with(&self, node: NodeId, directory: Uuid) -> Result<&Member, Refused> {
        self.member(node)
            .filter(|member| member.directory == directory)
            .ok_or(Refused::UnknownMember)
    }

    /// Refuses to remove the last node that is a voter now and is to stay one. Without it the group
    /// could never elect a leader again.
    fn set_target(&mut self, node: NodeId, target: TargetRole) -> Result<Outcome, Refused> {
        let stays = |member: &&Member| {
            member.target == TargetRole::Voter
                && self.voting_role(member.node) == Some(VotingRole::Voter)
                && member.node != node
        };
        let is_voter = self.voting_role(node) == Some(VotingRole::Voter);
        if target != TargetRole::Voter && is_voter && self.all_members().filter(stays).count() == 0
        {
            return Err(Refused::LastVoter);
        }
        if let Some(member) = self.members.get_mut(&node) {
            Arc::make_mut(member).target = target;
        }
        Ok(Outcome::Done)
    }
}

#[cfg(any(test, feature = "testing"))]
impl Members {
    /// Whether all these nodes are voters.
    pub fn all_vote(&self, nodes: impl IntoIterator<Item = NodeId>) -> bool {
        let votes = |node| self.voters.iter().any(|member| member.node == node);
        nodes.into_iter().all(votes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::testing::Cluster;
    use crate::metadata::{Command, State};

    const ADDRESS: &str = "node.example:9391";

    fn directory(number: u128) -> Uuid {
        Uuid::from_u128(number)
    }

    fn admit(node: i32, directory: u128, vote: bool) -> Command {
        Command::AdmitMember {
            node: NodeId::new(node),
            directory: self::directory(directory),
            address: ADDRESS.to_owned(),
            vote,
        }
    }

    fn remove(node: i32, directory: u128) -> Command {
        Command::RemoveMember {
            node: NodeId::new(node),
            directory: self::directory(directory),
        }
    }

    fn set_vote(node: i32, directory: u128, vote: bool) -> Command {
        Command::SetMemberVote {
            node: NodeId::new(node),
            directory: self::directory(directory),
            vote,
        }
    }

    struct RaftGroup(State);

    impl RaftGroup {
        /// Nodes 0 and 1 are voters, and node 2 is a learner.
        fn new() -> Self {
            let mut group = Self(State::new(Image::empty("cluster")));
            for node in 0..3_i32 {
                assert_eq!(
                    group.apply(admit(node, node as u128, node < 2)),
                    Outcome::Done
                );
            }
            group.set_voting_roles(&[
                (0, VotingRole::Voter),
                (1, VotingRole::Voter),
                (2, VotingRole::Learner),
            ]);
            group
        }

        fn apply(&mut self, command: Command) -> Outcome {
            self.0.apply(self.0.index() + 1, command)
        }

        fn set_voting_roles(&mut self, voting_roles: &[(i32, VotingRole)]) {
            self.0.set_voting_roles(
                voting_roles
                    .iter()
                    .map(|&(node, role)| (NodeId::new(node), role)),
            );
        }

        fn target(&self, node: i32) -> Option<TargetRole> {
            self.0
                .image()
                .member(NodeId::new(node))
                .map(|member| member.target)
        }
    }

    #[test]
    fn a_voter_that_the_majority_needs_keeps_its_vote() {
        let mut cluster = Cluster::of(3);
        (0..3).for_each(|node| cluster.done(admit(node, node as u128, true)));
        cluster.set_voters(&[0, 1, 2]);
        cluster.fence(1);
        assert_eq!(
            cluster.apply(set_vote(2, 2, false)).refused(),
            Some(Refused::VotersDown)
        );
        cluster.done(set_vote(1, 1, false));
        cluster.unfence(1);
        cluster.done(set_vote(2, 2, false));
        cluster.set_voters(&[0]);
        assert_eq!(
            cluster.apply(set_vote(0, 0, false)).refused(),
            Some(Refused::LastVoter)
        );
    }

    #[test]
    fn those_that_are_to_lose_their_vote_are_no_part_of_the_majority() {
        let mut cluster = Cluster::of(5);
        (0..5).for_each(|node| cluster.done(admit(node, node as u128, true)));
        cluster.set_voters(&[0, 1, 2, 3, 4]);
        cluster.fence(4);
        cluster.done(set_vote(2, 2, false));
        cluster.done(set_vote(3, 3, false));
        assert_eq!(
            cluster.apply(set_vote(1, 1, false)).refused(),
            Some(Refused::VotersDown)
        );
    }

    #[test]
    fn a_member_learns_or_votes_as_it_was_admitted_and_waits_for_its_seat() {
        let mut group = RaftGroup::new();
        assert_eq!(group.apply(admit(3, 3, true)), Outcome::Done);
        let members = group.0.image().members();
        let ids = |members: &[Member]| {
            members
                .iter()
                .map(|member| member.node.get())
                .collect::<Vec<_>>()
        };
        assert_eq!(
            (
                ids(&members.voters),
                ids(&members.learners),
                ids(&members.joining)
            ),
            (vec![0, 1], vec![2], vec![3])
        );
        assert!(
            members.all_vote([NodeId::new(1)])
                && !members.all_vote([NodeId::new(1), NodeId::new(2)])
        );
    }

    #[test]
    fn another_data_folder_is_refused_until_the_old_member_is_gone() {
        let mut group = RaftGroup::new();
        assert_eq!(
            group.apply(admit(1, 99, true)).refused(),
            Some(Refused::NodeIdInUse)
        );
        assert_eq!(
            group.apply(remove(1, 99)).refused(),
            Some(Refused::UnknownMember)
        );
        assert_eq!(group.apply(remove(1, 1)), Outcome::Done);
        assert_eq!(
            group.apply(admit(1, 99, true)).refused(),
            Some(Refused::NodeIdInUse),
            "still in Raft's configuration"
        );
        assert_eq!(
            group.apply(admit(1, 1, true)).refused(),
            Some(Refused::MemberLeaving)
        );
        group.set_voting_roles(&[(0, VotingRole::Voter), (2, VotingRole::Learner)]);
        assert_eq!(group.target(1), None);
        assert_eq!(group.apply(admit(1, 99, true)), Outcome::Done);
    }

    #[test]
    fn a_member_that_comes_back_keeps_what_it_is_and_tells_its_address() {
        let mut group = RaftGroup::new();
        let moved = Command::AdmitMember {
            node: NodeId::new(2),
            directory: directory(2),
            address: "elsewhere:1".to_owned(),
            vote: true,
        };
        assert_eq!(group.apply(moved), Outcome::Done);
        let image = group.0.image();
        let member = image.member(NodeId::new(2)).expect("a member");
        assert_eq!(
            (member.address.as_str(), member.target),
            ("elsewhere:1", TargetRole::Learner)
        );
    }

    #[test]
    fn the_last_voter_stays() {
        let mut group = RaftGroup::new();
        assert_eq!(group.apply(set_vote(2, 2, true)), Outcome::Done);
        assert_eq!(group.apply(remove(0, 0)), Outcome::Done);
        assert_eq!(
            group.apply(remove(1, 1)).refused(),
            Some(Refused::LastVoter),
            "node 2 does not vote yet"
        );
        assert_eq!(
            group.apply(set_vote(1, 1, false)).refused(),
            Some(Refused::LastVoter)
        );
        group.set_voting_roles(&[(1, VotingRole::Voter), (2, VotingRole::Voter)]);
        assert_eq!(group.apply(set_vote(1, 1, false)), Outcome::Done);
        assert_eq!(
            group.apply(set_vote(2, 2, false)).refused(),
            Some(Refused::LastVoter)
        );
    }

    #[test]
    fn a_member_that_was_never_seated_goes_at_once() {
        let mut group = RaftGroup::new();
        group.apply(admit(3, 3, false));
        assert_eq!(group.apply(remove(3, 3)), Outcome::Done);
        assert_eq!(group.target(3), None);
        assert_eq!(
            group.apply(set_vote(3, 3, true)).refused(),
            Some(Refused::UnknownMember)
        );
    }

    #[test]
    fn the_roster_survives_a_snapshot() {
        let mut group = RaftGroup::new();
        group.apply(remove(1, 1));
        let image = group.0.image();
        let bytes = crate::metadata::snapshot::encode(&image);
        let decoded = crate::metadata::snapshot::decode(bytes.into()).expect("what was encoded");
        assert!(decoded.all_members().eq(image.all_members()));
    }
}
