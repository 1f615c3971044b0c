//! What only a leader does: it changes Raft's configuration as the metadata demands, and watches
//! how far its members are.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_base::ids::NodeId;
use raft::eraftpb::{ConfChange, ConfChangeType};
use raft::{ProgressState, StateRole};

use super::conf_change::{self, MemberProgress, MembershipChange};
use super::{MAX_APPENDS_IN_FLIGHT, MemberContact, RaftCore, TICK};
use crate::metadata::{PeerStatus, RaftRole, RaftStatus};
use crate::raft::raft_id::RaftId;

/// Committed entries that a learner may still lack when it is promoted.
const MAX_PROMOTION_LAG: u64 = 64;

impl<W> RaftCore<W> {
    /// Proposes the next change of Raft's configuration, if one is needed. Returns whether it did.
    ///
    /// There is one change at a time, because raft-rs turns a change that is proposed before the
    /// previous one was applied into an empty entry.
    pub(super) fn propose_next_conf_change(&mut self) -> bool {
        if self.leading_term().is_none() || self.raw.raft.has_pending_conf() {
            return false;
        }
        let image = self.state.image();
        let members: Vec<_> = image.all_members().collect();
        let roles = image.voting_roles().collect();
        let Some(change) =
            conf_change::next_change(self.node, &members, &roles, &self.member_progress())
        else {
            return false;
        };
        let (kind, node) = match change {
            MembershipChange::MakeLearner(node) => (ConfChangeType::AddLearnerNode, node),
            MembershipChange::MakeVoter(node) => (ConfChangeType::AddNode, node),
            MembershipChange::Remove(node) => (ConfChangeType::RemoveNode, node),
            MembershipChange::TransferLeadership(to) => {
                self.transfer_leadership(to);
                return false;
            }
        };
        let change = ConfChange {
            change_type: kind,
            node_id: RaftId::of(node).0,
            ..ConfChange::default()
        };
        match self.raw.propose_conf_change(Vec::new(), change) {
            Ok(()) => tracing::info!(
                node = node.get(),
                ?kind,
                "changing the members of the metadata plane"
            ),
            Err(error) => {
                tracing::debug!(%error, "a change of the members is deferred");
                return false;
            }
        }
        true
    }

    fn member_progress(&self) -> BTreeMap<NodeId, MemberProgress> {
        let committed = self.raw.raft.raft_log.committed;
        let progress_of = |(&id, progress): (&u64, &raft::Progress)| {
            let node = RaftId(id).node()?;
            let last_heard = self.contacts.get(&node).and_then(|it| it.last_heard);
            let is_active = node == self.node
                || last_heard
                    .is_some_and(|tick| self.ticks - tick <= self.max_silent_ticks() as u64);
            let is_near = progress.matched > 0 && progress.matched + MAX_PROMOTION_LAG >= committed;
            // The state need not be `Replicate`: after a lost message raft-rs probes, and continues
            // to while it has nothing to send.
            let is_caught_up = is_near && progress.state != ProgressState::Snapshot;
            Some((
                node,
                MemberProgress {
                    is_active,
                    is_caught_up,
                    matched: progress.matched,
                },
            ))
        };
        self.raw.raft.prs().iter().filter_map(progress_of).collect()
    }

    /// Remembers which members have all of the leader's entries now.
    pub(super) fn note_caught_up_members(&mut self) {
        if !self.is_leader() {
            // It becomes the leader after this tick at the earliest.
            self.leader_since = self.ticks;
            return;
        }
        let last = self.raw.raft.raft_log.last_index();
        for (&id, progress) in self.raw.raft.prs().iter() {
            let Some(node) = RaftId(id).node() else {
                continue;
            };
            let contact = self.contacts.entry(node).or_default();
            if node == self.node {
                *contact = MemberContact {
                    last_heard: Some(self.ticks),
                    last_caught_up: Some(self.ticks),
                };
            } else if progress.matched >= last {
                contact.last_caught_up = contact.last_heard;
            }
        }
    }

    /// Forgets which entries another member has acknowledged, because it has lost them. Returns the
    /// term in which this node leads.
    pub fn forget_progress(&mut self, node: NodeId) -> Option<u64> {
        let term = self.leading_term().filter(|_| node != self.node)?;
        let next = self.raw.raft.raft_log.last_index() + 1;
        if let Some(progress) = self.raw.raft.mut_prs().get_mut(RaftId::of(node).0) {
            *progress = raft::Progress::new(next, MAX_APPENDS_IN_FLIGHT);
        }
        Some(term)
    }

    /// How long `node` has been silent, but at most how long this node has been the leader. `None`
    /// if it does not lead.
    pub fn silence_of(&self, node: NodeId) -> Option<Duration> {
        let last_heard = self.contacts.get(&node).and_then(|it| it.last_heard);
        let since = last_heard
            .unwrap_or(self.leader_since)
            .max(self.leader_since);
        self.is_leader().then(|| TICK * (self.ticks - since) as u32)
    }

    /// This node's view of the group.
    pub fn status(&self) -> RaftStatus {
        let raft = &self.raw.raft;
        let time_since = |tick: Option<u64>| tick.map(|tick| TICK * (self.ticks - tick) as u32);
        let peer_status = |(&id, progress): (&u64, &raft::Progress)| {
            let node = RaftId(id).node()?;
            let contact = self.contacts.get(&node).copied().unwrap_or_default();
            Some(PeerStatus {
                node,
                matched: progress.matched,
                receives_snapshot: progress.state == ProgressState::Snapshot,
                since_contact: time_since(contact.last_heard),
                since_caught_up: time_since(contact.last_caught_up),
            })
        };
        let mut peers: Vec<PeerStatus> = raft.prs().iter().filter_map(peer_status).collect();
        peers.sort_by_key(|peer| peer.node);
        let role = match raft.state {
            StateRole::Leader => RaftRole::Leader,
            StateRole::Candidate | StateRole::PreCandidate => RaftRole::Candidate,
            StateRole::Follower if raft.promotable() => RaftRole::Follower,
            StateRole::Follower => RaftRole::Learner,
        };
        RaftStatus {
            role,
            term: raft.term,
            leader: self.leader(),
            committed: raft.raft_log.committed,
            applied: self.state.index(),
            last_index: raft.raft_log.last_index(),
            peers: if role == RaftRole::Leader {
                peers
            } else {
                Vec::new()
            },
        }
    }

    /// Proposes a change that the metadata does not demand.
    #[cfg(test)]
    pub(super) fn propose_conf_change_for_test(&mut self, change: ConfChange) {
        self.raw
            .propose_conf_change(Vec::new(), change)
            .expect("it leads");
    }
}
