//! Keeps a node whose whole data directory is an old copy out of the first election after a stop of
//! the cluster, when no leader remembers what it had acknowledged. Its vote could elect a node that
//! lacks committed entries.
//!
//! A request for a vote says at which index the receiver has last registered. A node that lacks that
//! entry is an old copy, or has crashed while it registered. In the second case its vote may be
//! needed, so it only abstains for a while.

use chronik_base::io::rate_limited_log::RateLimitedLog;
use raft::eraftpb::{Message, MessageType};

use super::RaftCore;
use crate::raft::raft_id::RaftId;

static ABSTENTIONS: RateLimitedLog = RateLimitedLog::new("votes that an old copy does not give");

/// For this long after its start, such a node leaves the election to the others: 30 s.
pub(super) const ABSTENTION_TICKS: u64 = 600;

fn is_vote_request(message: &Message) -> bool {
    matches!(
        message.get_msg_type(),
        MessageType::MsgRequestPreVote | MessageType::MsgRequestVote
    )
}

impl<W> RaftCore<W> {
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

    pub(super) fn abstains_as_old_copy(&self, message: &Message) -> bool {
        let abstains = is_vote_request(message)
            && self.ticks < self.abstains_until
            && message.reject_hint > self.raw.raft.raft_log.last_index();
        if abstains && let Some(line) = ABSTENTIONS.line() {
            tracing::warn!(
                left_out = line.left_out(),
                "the metadata lacks this node's last registration, so the data directory may be an old copy: leaving \
                 the election to the other voters for now"
            );
        }
        abstains
    }
}
