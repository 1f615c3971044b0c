//! Keeps a node whose whole data directory is an old copy from electing a node that lacks committed
//! entries. That could happen after a stop of the cluster, when no leader remembers what the node had
//! acknowledged. Until a node has had a leader, it heeds two signs:
//!
//! - A request for a vote says at which index the receiver has last registered. A node that lacks that
//!   entry is an old copy, or has crashed while it registered.
//! - A copy from the node's last run can't be told from a crash.
//!
//! In both cases a node supports only the most complete log of all voters, which it learns from their
//! requests for pre-votes. It may be intact and its vote needed, so it waits for them only for a while.

use std::collections::BTreeMap;

use chronik_base::io::rate_limited_log::RateLimitedLog;
use raft::eraftpb::{Message, MessageType};

use super::RaftCore;
use crate::raft::raft_id::RaftId;

static ABSTENTIONS: RateLimitedLog = RateLimitedLog::new("votes that an old copy does not give");

/// A node that lacks its last registration waits this long for all voters, and none waits longer: 30 s.
const ABSTENTION_TICKS: u64 = 600;
/// A node that has crashed waits this long for all voters to ask for a vote: 5 s. It waits as long again
/// after each request of one with a more complete log, which may itself be waiting for the others.
const CRASH_GRACE_TICKS: u64 = 100;

/// The term and the index of a log's last entry. Raft compares logs in this order.
type LogEnd = (u64, u64);

/// What a node knows until it has had a leader.
#[derive(Debug, Default)]
pub(super) struct FirstElection {
    has_crashed: bool,
    lacks_registration: bool,
    /// The logs of the voters that have asked for a vote, and the tick of their last request.
    logs: BTreeMap<u64, (LogEnd, u64)>,
}

fn is_vote_request(message: &Message) -> bool {
    matches!(
        message.get_msg_type(),
        MessageType::MsgRequestPreVote | MessageType::MsgRequestVote
    )
}

impl<W> RaftCore<W> {
    /// To be called before the first message, if the last run did not end with a clean shutdown.
    pub fn note_crash(&mut self) {
        if let Some(election) = &mut self.first_election {
            election.has_crashed = true;
        }
    }

    /// Puts the index into a field that raft-rs does not use in such a message.
    pub(super) fn with_registration_index(&self, mut message: Message) -> Message {
        if is_vote_request(&message)
            && let Some(to) = RaftId(message.to).node()
            && let Some(node) = self.state.image().node(to)
        {
            message.reject_hint = node.epoch.get() as u64;
        }
        message
    }

    /// Whether to ignore the message, because this node may be an old copy.
    pub(super) fn abstains_as_old_copy(&mut self, message: &Message) -> bool {
        let Some(election) = &mut self.first_election else {
            return false;
        };
        if is_vote_request(message) {
            let end = (message.log_term, message.index);
            election.logs.insert(message.from, (end, self.ticks));
            election.lacks_registration |=
                message.reject_hint > self.raw.raft.raft_log.last_index();
        }
        let lacks_registration = election.lacks_registration;
        let abstains = self.may_elect_incomplete_log(message);
        if abstains
            && lacks_registration
            && let Some(line) = ABSTENTIONS.line()
        {
            tracing::warn!(
                left_out = line.left_out(),
                "the metadata lacks this node's last registration, so the data directory may be an old copy: for now \
                 it votes only for the most complete log of all voters"
            );
        }
        abstains
    }

    fn may_elect_incomplete_log(&self, message: &Message) -> bool {
        let raft = &self.raw.raft;
        let Some(election) =
            (self.first_election.as_ref()).filter(|_| self.ticks < ABSTENTION_TICKS)
        else {
            return false;
        };
        let patience = if election.lacks_registration {
            ABSTENTION_TICKS
        } else if election.has_crashed {
            CRASH_GRACE_TICKS
        } else {
            return false;
        };
        let candidate = if is_vote_request(message) {
            (message.log_term, message.index)
        } else if message.get_msg_type() == MessageType::MsgRequestPreVoteResponse
            && !message.reject
        {
            // With this pre-vote the node would vote for itself.
            (raft.raft_log.last_term(), raft.raft_log.last_index())
        } else {
            return false;
        };
        let voters = raft.prs().conf().voters().ids();
        let mut others = voters.iter().filter(|id| *id != raft.id);
        others.any(|id| match election.logs.get(&id) {
            Some(&(end, tick)) => end > candidate && self.ticks < tick + patience,
            None => self.ticks < patience,
        })
    }
}
