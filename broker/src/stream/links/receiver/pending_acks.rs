//! Acknowledgements that have not been sent to the leader yet.

use std::collections::BTreeMap;

use chronik_base::ids::TopicPartition;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::stream::links::codec::MAX_ENTRIES;
use crate::stream::links::frame::{Frame, PartitionAck, PartitionSession};
use crate::stream::links::partition_map::PartitionMap;
use crate::stream::replication::{AckSink, FollowerOffsets, RejectReason, SessionId};

/// Collects the acknowledgements of all sessions of one link, so that one frame covers all
/// partitions that a commit round of the WAL has flushed.
///
/// Dropped with its link: then the acknowledgements are void too.
#[derive(Default)]
pub(super) struct PendingAcks {
    pending: Mutex<PendingAnswers>,
    added: Notify,
}

/// The newest answer of each partition.
#[derive(Debug, Default)]
struct PendingAnswers {
    flushed: PartitionMap<(SessionId, FollowerOffsets)>,
    rejected: BTreeMap<TopicPartition, (SessionId, RejectReason)>,
}

impl PendingAcks {
    /// Waits until there is something to send. Cancel safe.
    pub(super) async fn added(&self) {
        self.added.notified().await;
    }

    /// Takes everything: first the acknowledgements, then the rejections, because a session may
    /// have flushed records before it failed.
    pub(super) fn take(&self) -> Vec<Frame> {
        let PendingAnswers { flushed, rejected } = std::mem::take(&mut *self.pending.lock());
        let acks: Vec<_> = flushed
            .into_iter()
            .map(|(partition, (id, offsets))| PartitionAck {
                session: PartitionSession { partition, id },
                offsets,
            })
            .collect();
        let acks = acks
            .chunks(MAX_ENTRIES)
            .map(|chunk| Frame::Ack(chunk.to_vec()));
        let rejections = rejected.into_iter().map(|(partition, (id, reason))| {
            Frame::RejectSession(PartitionSession { partition, id }, reason)
        });
        acks.chain(rejections).collect()
    }
}

impl AckSink for PendingAcks {
    fn flushed(&self, partition: TopicPartition, session: SessionId, offsets: FollowerOffsets) {
        let mut pending = self.pending.lock();
        let newest = pending
            .flushed
            .entry(partition)
            .or_insert((session, offsets));
        if newest.0 < session {
            *newest = (session, offsets);
        } else if newest.0 == session {
            newest.1 = newest.1.newest(offsets);
        }
        drop(pending);
        self.added.notify_one();
    }

    fn rejected(&self, partition: TopicPartition, session: SessionId, reason: RejectReason) {
        let mut pending = self.pending.lock();
        let newest = pending.rejected.get(&partition);
        if newest.is_none_or(|(newest, _)| *newest <= session) {
            pending.rejected.insert(partition, (session, reason));
        }
        drop(pending);
        self.added.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::Offset;

    use super::*;
    use crate::stream::links::testing::session;

    fn offsets(log_start: i64, flushed_end: i64) -> FollowerOffsets {
        FollowerOffsets {
            log_start: Offset::new(log_start),
            flushed_end: Offset::new(flushed_end),
        }
    }

    fn flushed(acks: &PendingAcks, session: PartitionSession, offsets: FollowerOffsets) {
        acks.flushed(session.partition, session.id, offsets);
    }

    #[test]
    fn one_frame_has_the_newest_acknowledgement_of_each_partition() {
        let acks = PendingAcks::default();
        flushed(&acks, session(0, 1), offsets(0, 5));
        flushed(&acks, session(1, 1), offsets(0, 7));
        flushed(&acks, session(0, 1), offsets(0, 6));
        flushed(&acks, session(0, 2), offsets(0, 3));
        flushed(&acks, session(0, 1), offsets(0, 9));
        let first = PartitionAck {
            session: session(0, 2),
            offsets: offsets(0, 3),
        };
        let second = PartitionAck {
            session: session(1, 1),
            offsets: offsets(0, 7),
        };
        assert_eq!(acks.take(), [Frame::Ack(vec![first, second])]);
        assert_eq!(acks.take(), []);
    }

    #[test]
    fn flushed_records_are_acknowledged_before_the_session_is_rejected() {
        let acks = PendingAcks::default();
        let session = session(0, 1);
        acks.rejected(session.partition, session.id, RejectReason::DiskFull);
        flushed(&acks, session, offsets(0, 2));
        let ack = PartitionAck {
            session,
            offsets: offsets(0, 2),
        };
        assert_eq!(
            acks.take(),
            [
                Frame::Ack(vec![ack]),
                Frame::RejectSession(session, RejectReason::DiskFull)
            ]
        );
    }

    #[test]
    fn log_start_and_flushed_end_only_move_forward() {
        let acks = PendingAcks::default();
        let session = session(0, 1);
        flushed(&acks, session, offsets(3, 5));
        flushed(&acks, session, offsets(0, 7));
        let ack = PartitionAck {
            session,
            offsets: offsets(3, 7),
        };
        assert_eq!(acks.take(), [Frame::Ack(vec![ack])]);
    }
}
