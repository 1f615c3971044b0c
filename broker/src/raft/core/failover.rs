//! The election after the leader's death. It needs no tick if no message is lost, in whichever order
//! the voters notice the death, and whichever voter has the longest log.
//!
//! Nothing here affects Raft's safety: a node only delays a message, starts a pre-vote, or abandons
//! one. A new leader still needs a majority of voters that have lost the old one themselves.

use std::cmp::Ordering;

use chronik_base::ids::NodeId;
use raft::eraftpb::Message;
use raft::{INVALID_ID, StateRole};

use super::RaftCore;
use super::election::{FailoverCampaigns, HEARTBEAT_TICKS};
use crate::metadata::VotingRole;
use crate::raft::raft_id::RaftId;

impl<W> RaftCore<W> {
    /// To be called when a peer is known to be dead. If it was the leader, this node no longer
    /// waits for the leader's lease to expire. With `check_quorum` a node that has a leader ignores
    /// all candidates, so the nodes that know of the leader's death must drop it first.
    pub fn on_peer_death(&mut self, node: NodeId) {
        let raft = &mut self.raw.raft;
        if raft.leader_id != RaftId::of(node).0 || node == self.node {
            return;
        }
        tracing::info!(
            leader = node.get(),
            term = raft.term,
            "the metadata leader is dead: the voters elect another one"
        );
        raft.become_follower(raft.term, INVALID_ID);
        if raft.promotable() {
            let image = self.state.image();
            let earlier_voters: Vec<NodeId> = image
                .voting_roles()
                .filter(|&(other, role)| role == VotingRole::Voter && other != node)
                .map(|(other, _)| other)
                .take_while(|&other| other != self.node)
                .collect();
            self.campaigns = Some(FailoverCampaigns::after(&earlier_voters));
        }
        for (_, request) in std::mem::take(&mut self.early_pre_votes).into_values() {
            self.step_pre_vote(request);
        }
        self.campaign_if_due();
        self.set_election_timeout();
    }

    pub(super) fn tick_failover(&mut self) {
        // By then the candidate has sent another request, if it still wants the vote.
        let oldest = self.ticks.saturating_sub(HEARTBEAT_TICKS as u64);
        self.early_pre_votes.retain(|_, (tick, _)| *tick >= oldest);
        if let Some(campaigns) = &mut self.campaigns {
            campaigns.tick();
        }
        self.campaign_if_due();
    }

    pub(super) fn step_pre_vote(&mut self, request: Message) {
        let raft = &self.raw.raft;
        if raft.leader_id != INVALID_ID {
            // raft-rs ignores it, but this node may be about to notice the leader's death too.
            self.early_pre_votes
                .insert(request.from, (self.ticks, request.clone()));
        } else if request.term > raft.term {
            self.take_turns_with(&request);
        }
        self.step_checked(request);
        self.campaign_if_due();
    }

    /// Leaves the election to a candidate that gets this node's pre-vote, and takes over from one that
    /// does not. Two voters that both won a pre-vote would split the votes, and then wait for the
    /// election timeout.
    fn take_turns_with(&mut self, request: &Message) {
        let (Some(campaigns), Some(candidate)) = (&mut self.campaigns, RaftId(request.from).node())
        else {
            return;
        };
        let raft = &mut self.raw.raft;
        let own_log = (raft.raft_log.last_term(), raft.raft_log.last_index());
        let candidates_log = (request.log_term, request.index).cmp(&own_log);
        if candidates_log == Ordering::Less {
            campaigns.take_over_from(candidate);
            return;
        }
        campaigns.postpone();
        // Of two pre-candidates, exactly one gives up.
        let has_priority = candidates_log == Ordering::Greater || candidate < self.node;
        if has_priority && raft.state == StateRole::PreCandidate {
            raft.become_follower(raft.term, INVALID_ID);
        }
    }

    /// Campaigns if the leader is dead and it is this node's turn.
    fn campaign_if_due(&mut self) {
        let Some(mut campaigns) = self.campaigns.take() else {
            return;
        };
        if self.leader().is_some() || self.is_catching_up() {
            return;
        }
        // `None` after the last campaign: from then on only the election timeout counts.
        let Some(is_due) = campaigns.is_due() else {
            return;
        };
        // A candidate that is already in an election continues with it.
        let may_campaign = matches!(
            self.raw.raft.state,
            StateRole::Follower | StateRole::PreCandidate
        );
        if is_due
            && may_campaign
            && let Err(error) = self.raw.campaign()
        {
            tracing::warn!(%error, "cannot stand for election");
        }
        self.campaigns = Some(campaigns);
    }
}
