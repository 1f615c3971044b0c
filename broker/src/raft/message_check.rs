//! Checks a peer's Raft message before raft-rs handles it. raft-rs panics on some messages that no
//! correct peer sends, and on those that prove that a data directory was restored from an old copy.

use raft::eraftpb::{Message, MessageType};

/// Why a message is not passed to raft-rs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMessage {
    #[error("its sender or its receiver is wrong")]
    WrongAddress,
    #[error("messages of its kind are never sent between nodes")]
    Kind,
    #[error("a ReadIndex request has no term, every other message has one")]
    Term,
    #[error("a ReadIndex message has exactly one context")]
    ReadContext,
    /// The entries leave a gap, or one has no term or a later term than the leader's.
    #[error("its entries do not form a log")]
    Entries,
    /// The leader believes that this node has entries that it does not have. So this node's data
    /// directory was restored from an old copy.
    #[error("the directory lacks metadata that this node had acknowledged")]
    MissingAcknowledgedEntries,
    /// The leader lacks entries that this node knows to be committed. So the data directories of a
    /// majority were restored from old copies.
    #[error("the leader lacks metadata that this directory knows to be committed")]
    MissingCommittedEntries,
}

impl InvalidMessage {
    /// Whether the message proves that a data directory has lost entries.
    pub fn proves_data_loss(self) -> bool {
        matches!(
            self,
            Self::MissingAcknowledgedEntries | Self::MissingCommittedEntries
        )
    }
}

/// Checks a message to the node with the Raft id `id`, whose log ends at `last_index`.
pub fn check_message(message: &Message, id: u64, last_index: u64) -> Result<(), InvalidMessage> {
    // A request to transfer the leadership is sent in the name of the node that should lead, which
    // may be this node.
    let from_itself =
        message.from == id && message.get_msg_type() != MessageType::MsgTransferLeader;
    if message.to != id || message.from == 0 || from_itself {
        return Err(InvalidMessage::WrongAddress);
    }
    if (message.term == 0) != (message.get_msg_type() == MessageType::MsgReadIndex) {
        return Err(InvalidMessage::Term);
    }
    match message.get_msg_type() {
        MessageType::MsgAppend => {
            let is_next = |(index, entry): (u64, &raft::eraftpb::Entry)| {
                entry.index == index && (1..=message.term).contains(&entry.term)
            };
            if !(message.index..u64::MAX)
                .skip(1)
                .zip(message.entries.iter())
                .all(is_next)
            {
                return Err(InvalidMessage::Entries);
            }
        }
        MessageType::MsgHeartbeat if message.commit > last_index => {
            return Err(InvalidMessage::MissingAcknowledgedEntries);
        }
        MessageType::MsgReadIndex | MessageType::MsgReadIndexResp if message.entries.len() != 1 => {
            return Err(InvalidMessage::ReadContext);
        }
        MessageType::MsgHeartbeat
        | MessageType::MsgReadIndex
        | MessageType::MsgReadIndexResp
        | MessageType::MsgAppendResponse
        | MessageType::MsgRequestVote
        | MessageType::MsgRequestVoteResponse
        | MessageType::MsgRequestPreVote
        | MessageType::MsgRequestPreVoteResponse
        | MessageType::MsgSnapshot
        | MessageType::MsgHeartbeatResponse
        | MessageType::MsgTimeoutNow
        | MessageType::MsgTransferLeader => {}
        // Proposals arrive by the `Propose` rpc. The others are internal to a node.
        MessageType::MsgPropose
        | MessageType::MsgHup
        | MessageType::MsgBeat
        | MessageType::MsgUnreachable
        | MessageType::MsgSnapStatus
        | MessageType::MsgCheckQuorum => return Err(InvalidMessage::Kind),
    }
    Ok(())
}

/// Checks a leader's entries against those that this node, which is in `term`, knows to be
/// committed. An elected leader has all committed entries (the Raft paper, section 5.4).
///
/// `term_of` returns the term of the entry at an index, or 0 if that entry was compacted. A message
/// without a term for the entry before its own ones means that the leader does not have that entry.
pub fn check_committed_entries(
    message: &Message,
    term: u64,
    committed: u64,
    term_of: impl Fn(u64) -> u64,
) -> Result<(), InvalidMessage> {
    if message.get_msg_type() != MessageType::MsgAppend || message.term < term {
        return Ok(());
    }
    let entries = message
        .entries
        .iter()
        .map(|entry| (entry.index, entry.term));
    let mut committed_here = entries
        .chain([(message.index, message.log_term)])
        .filter(|&(index, _)| index <= committed);
    let differs =
        committed_here.any(|(index, leader_term)| ![0, leader_term].contains(&term_of(index)));
    if differs {
        return Err(InvalidMessage::MissingCommittedEntries);
    }
    if message.index > 0 && message.log_term == 0 {
        Err(InvalidMessage::Entries)
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::Entry;

    use super::*;

    fn message(kind: MessageType) -> Message {
        Message {
            msg_type: kind,
            from: 2,
            to: 1,
            term: 1,
            ..Message::default()
        }
    }

    #[test]
    fn messages_that_raft_would_panic_on_are_refused() {
        let cases = [
            (
                Message {
                    to: 3,
                    ..message(MessageType::MsgHeartbeat)
                },
                InvalidMessage::WrongAddress,
            ),
            (
                Message {
                    from: 1,
                    ..message(MessageType::MsgHeartbeat)
                },
                InvalidMessage::WrongAddress,
            ),
            (
                Message {
                    term: 0,
                    ..message(MessageType::MsgRequestVote)
                },
                InvalidMessage::Term,
            ),
            (message(MessageType::MsgHup), InvalidMessage::Kind),
            (message(MessageType::MsgPropose), InvalidMessage::Kind),
            (message(MessageType::MsgReadIndex), InvalidMessage::Term),
            (
                Message {
                    term: 0,
                    ..message(MessageType::MsgReadIndex)
                },
                InvalidMessage::ReadContext,
            ),
            (
                Message {
                    commit: 11,
                    ..message(MessageType::MsgHeartbeat)
                },
                InvalidMessage::MissingAcknowledgedEntries,
            ),
            (append(&[6, 7, 9]), InvalidMessage::Entries),
            (append(&[5]), InvalidMessage::Entries),
            (
                Message {
                    entries: vec![Entry {
                        index: 6,
                        term: 2,
                        ..Entry::default()
                    }]
                    .into(),
                    ..append(&[])
                },
                InvalidMessage::Entries,
            ),
        ];
        for (message, why) in cases {
            assert_eq!(check_message(&message, 1, 10), Err(why), "{message:?}");
        }
    }

    #[test]
    fn messages_of_correct_peers_pass() {
        let heartbeat = Message {
            commit: 10,
            ..message(MessageType::MsgHeartbeat)
        };
        for message in [
            heartbeat,
            append(&[]),
            append(&[6, 7]),
            message(MessageType::MsgSnapshot),
        ] {
            assert_eq!(check_message(&message, 1, 10), Ok(()), "{message:?}");
        }
    }

    #[test]
    fn a_leader_has_all_that_is_committed() {
        // Entry 5 has term 3, entries 6 and 7 have term 4. Entry 7 is not committed.
        let checked = |message: &Message| {
            check_committed_entries(message, 4, 6, |index| [3, 4, 4][index as usize - 5])
        };
        let with_terms = |log_term, terms: &[u64]| {
            let mut message = Message {
                term: 4,
                log_term,
                ..append(&[6, 7][..terms.len()])
            };
            message
                .entries
                .iter_mut()
                .zip(terms)
                .for_each(|(entry, term)| entry.term = *term);
            message
        };
        assert_eq!(checked(&with_terms(3, &[4, 5])), Ok(()));
        assert_eq!(
            checked(&with_terms(2, &[])),
            Err(InvalidMessage::MissingCommittedEntries)
        );
        assert_eq!(
            checked(&with_terms(3, &[3])),
            Err(InvalidMessage::MissingCommittedEntries)
        );
        assert_eq!(
            checked(&with_terms(0, &[])),
            Err(InvalidMessage::MissingCommittedEntries),
            "it does not have entry 5"
        );
        assert_eq!(
            checked(&Message {
                index: 7,
                ..with_terms(0, &[])
            }),
            Err(InvalidMessage::Entries),
            "raft-rs would panic"
        );
        let deposed = Message {
            term: 3,
            ..with_terms(3, &[3])
        };
        assert_eq!(
            checked(&deposed),
            Ok(()),
            "its entries were never committed"
        );
    }

    fn append(entries: &[u64]) -> Message {
        let entries: Vec<Entry> = entries
            .iter()
            .map(|&index| Entry {
                index,
                term: 1,
                ..Entry::default()
            })
            .collect();
        Message {
            index: 5,
            log_term: 1,
            entries: entries.into(),
            ..message(MessageType::MsgAppend)
        }
    }
}
