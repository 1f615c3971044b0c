//! The replication session that a follower obeys, and how far it is (rules 3, 4 and 5 in
//! `docs/internals/replication.md`).

use std::sync::Weak;

use chronik_base::ids::{LeaderEpoch, NodeId, Offset};

use super::replication::{AckSink, RejectReason, SessionId};

/// The leader of a partition by this node's metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct KnownLeader {
    /// The newest leader epoch; `None` before the first `PartitionRegistration` is applied.
    pub(super) epoch: Option<LeaderEpoch>,
    /// The node to follow; `None` if there is no leader, or if it is this node.
    pub(super) leader: Option<NodeId>,
}

impl KnownLeader {
    /// Checks that a session belongs to the newest leader epoch.
    fn check(&self, session: SessionId) -> Result<(), RejectReason> {
        match self.epoch {
            Some(epoch) if session.epoch < epoch => Err(RejectReason::Stale),
            Some(epoch) if session.epoch == epoch => Ok(()),
            _ => Err(RejectReason::NotYetKnown),
        }
    }
}

/// The steps of a session, in their order.
enum Stage {
    /// The leader has asked for the log's state. Acknowledgements will go to this sink.
    Opened(Weak<dyn AckSink>),
    /// The log is being truncated.
    Truncating,
    /// Batches are accepted. The next one has to continue at this offset.
    Streaming(Offset),
    /// Frames of this session are rejected.
    Closed,
}

/// The newest session of a replica.
#[derive(Default)]
pub(super) struct FollowerSession {
    newest: Option<(SessionId, Stage)>,
}

impl FollowerSession {
    /// Opens a session if it comes from the leader and is newer than the one before.
    pub(super) fn open(
        &mut self,
        known: KnownLeader,
        from: NodeId,
        session: SessionId,
        acks: Weak<dyn AckSink>,
    ) -> Result<(), RejectReason> {
        known.check(session)?;
        if known.leader != Some(from) {
            return Err(RejectReason::NotTheLeader);
        }
        if self
            .newest
            .as_ref()
            .is_some_and(|(newest, _)| session <= *newest)
        {
            return Err(RejectReason::Stale);
        }
        self.newest = Some((session, Stage::Opened(acks)));
        Ok(())
    }

    /// Allows the session to truncate the log. A session may do that once, before its first record.
    /// Returns the sink for its acknowledgements.
    pub(super) fn begin_truncation(
        &mut self,
        known: KnownLeader,
        session: SessionId,
    ) -> Result<Weak<dyn AckSink>, RejectReason> {
        known.check(session)?;
        match &mut self.newest {
            Some((newest, stage @ Stage::Opened(_))) if *newest == session => {
                match std::mem::replace(stage, Stage::Truncating) {
                    Stage::Opened(acks) => Ok(acks),
                    _ => unreachable!("the stage was just matched"),
                }
            }
            _ => Err(RejectReason::Stale),
        }
    }

    /// The log was truncated and ends at `log_end`: records may follow.
    pub(super) fn begin_streaming(&mut self, session: SessionId, log_end: Offset) {
        let was_truncating =
            matches!(self.newest, Some((newest, Stage::Truncating)) if newest == session);
        assert!(was_truncating, "records follow a truncation");
        self.newest = Some((session, Stage::Streaming(log_end)));
    }

    /// The offset at which the session's next batch has to continue.
    pub(super) fn next_offset(
        &self,
        known: KnownLeader,
        session: SessionId,
    ) -> Result<Offset, RejectReason> {
        known.check(session)?;
        match self.newest {
            Some((newest, Stage::Streaming(next))) if newest == session => Ok(next),
            _ => Err(RejectReason::Stale),
        }
    }

    /// A batch was appended, and the log now ends at `end`.
    pub(super) fn appended(&mut self, end: Offset) {
        let Some((_, Stage::Streaming(next))) = &mut self.newest else {
            unreachable!("records are appended in a streaming session only");
        };
        assert!(*next < end, "a batch moves the end of the log");
        *next = end;
    }

    /// Rejects all further frames of the newest session.
    pub(super) fn close(&mut self) {
        if let Some((_, stage)) = &mut self.newest {
            *stage = Stage::Closed;
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::TopicPartition;

    use super::*;
    use crate::stream::replication::FollowerOffsets;

    const LEADER: NodeId = NodeId::new(1);

    struct DiscardAcks;

    impl AckSink for DiscardAcks {
        fn flushed(
            &self,
            _partition: TopicPartition,
            _session: SessionId,
            _extent: FollowerOffsets,
        ) {
        }
        fn rejected(&self, _partition: TopicPartition, _session: SessionId, _why: RejectReason) {}
    }

    impl FollowerSession {
        fn open_from(
            &mut self,
            known: KnownLeader,
            from: NodeId,
            session: SessionId,
        ) -> Result<(), RejectReason> {
            self.open(known, from, session, Weak::<DiscardAcks>::new())
        }

        fn truncate(&mut self, known: KnownLeader, session: SessionId) -> Result<(), RejectReason> {
            self.begin_truncation(known, session).map(|_| ())
        }
    }

    fn session(epoch: i32, number: u64) -> SessionId {
        SessionId {
            epoch: LeaderEpoch::new(epoch),
            number,
        }
    }

    fn known(epoch: i32) -> KnownLeader {
        KnownLeader {
            epoch: Some(LeaderEpoch::new(epoch)),
            leader: Some(LEADER),
        }
    }

    fn streaming(next: i64) -> FollowerSession {
        let mut follower = FollowerSession::default();
        follower
            .open_from(known(5), LEADER, session(5, 1))
            .expect("it comes from the leader");
        follower
            .truncate(known(5), session(5, 1))
            .expect("it was opened");
        follower.begin_streaming(session(5, 1), Offset::new(next));
        follower
    }

    #[test]
    fn rule_4_only_the_leader_by_the_image_is_obeyed_and_in_its_epoch() {
        for (known, from, epoch, expected) in [
            (known(5), 1, 5, Ok(())),
            (known(5), 2, 5, Err(RejectReason::NotTheLeader)),
            (known(5), 1, 4, Err(RejectReason::Stale)),
            (known(5), 1, 6, Err(RejectReason::NotYetKnown)),
            (
                KnownLeader {
                    epoch: None,
                    leader: None,
                },
                1,
                0,
                Err(RejectReason::NotYetKnown),
            ),
            (
                KnownLeader {
                    leader: None,
                    ..known(5)
                },
                1,
                5,
                Err(RejectReason::NotTheLeader),
            ),
        ] {
            let opened =
                FollowerSession::default().open_from(known, NodeId::new(from), session(epoch, 1));
            assert_eq!(opened, expected, "{known:?} {from} {epoch}");
        }
    }

    #[test]
    fn rule_4_a_session_ends_with_the_epoch_of_the_image() {
        let follower = streaming(7);
        assert_eq!(
            follower.next_offset(known(5), session(5, 1)),
            Ok(Offset::new(7))
        );
        assert_eq!(
            follower.next_offset(known(6), session(5, 1)),
            Err(RejectReason::Stale)
        );
        assert_eq!(
            follower.next_offset(known(5), session(6, 1)),
            Err(RejectReason::NotYetKnown)
        );
    }

    #[test]
    fn rule_5_only_the_newest_session_is_obeyed() {
        let mut follower = streaming(7);
        for old in [session(5, 0), session(5, 1)] {
            assert_eq!(
                follower.open_from(known(5), LEADER, old),
                Err(RejectReason::Stale)
            );
        }
        follower
            .open_from(known(5), LEADER, session(5, 2))
            .expect("it is newer");
        assert_eq!(
            follower.next_offset(known(5), session(5, 1)),
            Err(RejectReason::Stale),
            "the older session has ended"
        );
        assert_eq!(
            follower.next_offset(known(5), session(5, 2)),
            Err(RejectReason::Stale),
            "the newer session has not truncated the log yet"
        );
        follower
            .open_from(known(6), LEADER, session(6, 0))
            .expect("each leader epoch numbers its sessions from 0");
        assert_eq!(
            follower.open_from(known(6), LEADER, session(5, 9)),
            Err(RejectReason::Stale)
        );
    }

    #[test]
    fn rule_3_a_follower_cuts_its_log_between_open_session_and_ready_only() {
        let mut follower = streaming(7);
        assert_eq!(
            follower.truncate(known(5), session(5, 1)),
            Err(RejectReason::Stale),
            "a delayed frame truncates nothing"
        );
        follower
            .open_from(known(5), LEADER, session(5, 2))
            .expect("it is newer");
        assert_eq!(
            follower.truncate(known(5), session(5, 1)),
            Err(RejectReason::Stale)
        );
        assert_eq!(
            follower.truncate(known(6), session(5, 2)),
            Err(RejectReason::Stale)
        );
        assert_eq!(follower.truncate(known(5), session(5, 2)), Ok(()));
        assert_eq!(
            follower.truncate(known(5), session(5, 2)),
            Err(RejectReason::Stale),
            "a session truncates once"
        );
    }

    #[test]
    fn rule_4_after_a_refusal_nothing_more_is_taken() {
        let mut follower = streaming(7);
        follower.appended(Offset::new(9));
        assert_eq!(
            follower.next_offset(known(5), session(5, 1)),
            Ok(Offset::new(9))
        );
        follower.close();
        assert_eq!(
            follower.next_offset(known(5), session(5, 1)),
            Err(RejectReason::Stale)
        );
    }
}
