//! A link that streams one partition from its leader to one follower, one step at a time.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use chronik_base::ids::{BrokerEpoch, NodeId, Offset, TopicPartition};
use parking_lot::Mutex;

use super::node::Member;
use crate::stream::ReplicaManager;
use crate::stream::replication::{
    AckSink, AppendSubscriber, FollowerOffsets, FollowerReplicas, FollowerState, LeaderOffsets,
    LeaderReplicas, LedPartition, NotLeading, RejectReason, ReplicatedBatch, ResumePoint,
    SessionId,
};
use crate::wal::Admission;

/// The next session number. All links share it, so the numbers grow within each leader epoch.
static NEXT_SESSION: AtomicU64 = AtomicU64::new(0);

/// What the follower sends back, until the link delivers it.
#[derive(Default)]
struct AckQueue(Mutex<PendingAcks>);

#[derive(Default)]
struct PendingAcks {
    flushed: VecDeque<(SessionId, FollowerOffsets)>,
    rejected: Option<RejectReason>,
}

impl AckSink for AckQueue {
    fn flushed(&self, _partition: TopicPartition, session: SessionId, offsets: FollowerOffsets) {
        self.0.lock().flushed.push_back((session, offsets));
    }

    fn rejected(&self, _partition: TopicPartition, _session: SessionId, reason: RejectReason) {
        self.0.lock().rejected = Some(reason);
    }
}

/// What the leader appends, until the link delivers it.
#[derive(Default)]
struct RecordQueue(Mutex<VecDeque<ReplicatedBatch>>);

impl AppendSubscriber for RecordQueue {
    fn appended(&self, _led: LedPartition, batch: ReplicatedBatch) {
        self.0.lock().push_back(batch);
    }

    fn moved(&self, _led: LedPartition, _offsets: LeaderOffsets) {}
}

enum Stage {
    New,
    Opened(FollowerState),
    Resuming(ResumePoint),
    Streaming {
        next: Offset,
        /// Records before this offset are read from the leader's log, later ones come from the
        /// subscription. `None` before the link has subscribed.
        subscribed_from: Option<Offset>,
    },
    Ended(Option<RejectReason>),
}

pub(super) struct Link {
    pub(super) led: LedPartition,
    leader: NodeId,
    follower: NodeId,
    leaders: Arc<ReplicaManager>,
    follower_epoch: BrokerEpoch,
    session: SessionId,
    stage: Stage,
    acks: Arc<AckQueue>,
    records: Arc<RecordQueue>,
    /// Counts the steps of a streaming session. They deliver records, acknowledgements and leader
    /// offsets in turn.
    turn: u32,
}

impl Link {
    pub(super) fn new(led: LedPartition, leader: &Member, follower: &Member) -> Self {
        Self {
            led,
            leader: leader.id(),
            follower: follower.id(),
            leaders: Arc::clone(leader.partitions().expect("it leads, so it runs")),
            follower_epoch: follower.epoch,
            session: SessionId {
                epoch: led.epoch,
                number: NEXT_SESSION.fetch_add(1, Ordering::Relaxed),
            },
            stage: Stage::New,
            acks: Arc::default(),
            records: Arc::default(),
            turn: 0,
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        matches!(self.stage, Stage::Ended(_))
    }

    /// Closes the connection.
    pub(super) fn close(self) {
        self.leaders.unsubscribe(self.led, &*self.records);
        let reason = if let Stage::Ended(reason) = &self.stage {
            reason.as_ref()
        } else {
            None
        };
        self.leaders.on_session_end(self.led, self.follower, reason);
    }

    pub(super) fn step(&mut self, members: &[Member]) {
        let follower = &members[self.follower.get() as usize];
        let Some(followers) = follower.partitions() else {
            return;
        };
        if let Some(reason) = self.acks.0.lock().rejected.take() {
            self.stage = Stage::Ended(Some(reason));
            return;
        }
        let partition = self.led.partition;
        let next = match &self.stage {
            Stage::New => {
                let acks: Weak<dyn AckSink> =
                    Arc::downgrade(&(Arc::clone(&self.acks) as Arc<dyn AckSink>));
                match followers.open_session(partition, self.leader, self.session, acks) {
                    Ok(state) => Stage::Opened(state),
                    Err(reason) => Stage::Ended(Some(reason)),
                }
            }
            Stage::Opened(state) => match self.resume_point(state) {
                Ok(resume_point) => Stage::Resuming(resume_point),
                Err(_) => Stage::Ended(None),
            },
            Stage::Resuming(resume_point) => {
                let session = self.session;
                let resumed = follower.blocking(|followers| {
                    followers.resume_session(partition, session, resume_point)
                });
                match resumed {
                    Some(Ok(())) => Stage::Streaming {
                        next: resume_point.start_at,
                        subscribed_from: None,
                    },
                    Some(Err(reason)) => Stage::Ended(Some(reason)),
                    None => Stage::Ended(None),
                }
            }
            Stage::Streaming {
                next,
                subscribed_from,
            } => {
                self.turn += 1;
                match self.turn % 3 {
                    0 => self.deliver_records(followers, *next, *subscribed_from),
                    1 => self.deliver_ack(*next, *subscribed_from),
                    _ => self.deliver_offsets(followers, *next, *subscribed_from),
                }
            }
            Stage::Ended(_) => return,
        };
        self.stage = next;
    }

    fn resume_point(&self, state: &FollowerState) -> Result<ResumePoint, NotLeading> {
        let mut point = self.leaders.resume_point(self.led, self.follower, state)?;
        if let Some(prefix) = &mut point.remote_prefix {
            prefix.producers = self.leaders.read_producers(self.led, point.start_at)?;
        }
        Ok(point)
    }

    fn deliver_records(
        &self,
        followers: &ReplicaManager,
        next: Offset,
        subscribed_from: Option<Offset>,
    ) -> Stage {
        let records = match subscribed_from {
            Some(from) if next >= from => {
                let batch = self.records.0.lock().pop_front();
                batch.into_iter().filter(|it| it.end > next).collect()
            }
            _ => match self.leaders.read(self.led, self.follower, next, 200) {
                Ok(chunk) => chunk.batches,
                Err(_) => return Stage::Ended(None),
            },
        };
        if records.is_empty() && subscribed_from.is_none() {
            let subscriber = Arc::clone(&self.records) as Arc<dyn AppendSubscriber>;
            return match self.leaders.subscribe(self.led, self.follower, subscriber) {
                Ok(from) => Stage::Streaming {
                    next,
                    subscribed_from: Some(from),
                },
                Err(_) => Stage::Ended(None),
            };
        }
        let mut next = next;
        for batch in records {
            next = batch.end;
            let appended = followers.append(
                self.led.partition,
                self.session,
                batch,
                Admission::unbounded(),
            );
            if let Err(reason) = appended {
                return Stage::Ended(Some(reason));
            }
        }
        Stage::Streaming {
            next,
            subscribed_from,
        }
    }

    /// Delivers one acknowledgement. Those of other sessions are dropped (rule 5).
    fn deliver_ack(&self, next: Offset, subscribed_from: Option<Offset>) -> Stage {
        let ack = self.acks.0.lock().flushed.pop_front();
        if let Some((_, offsets)) = ack.filter(|(session, _)| *session == self.session) {
            self.leaders
                .on_follower_ack(self.led, self.follower, self.follower_epoch, offsets);
        }
        Stage::Streaming {
            next,
            subscribed_from,
        }
    }

    fn deliver_offsets(
        &self,
        followers: &ReplicaManager,
        next: Offset,
        subscribed_from: Option<Offset>,
    ) -> Stage {
        let Ok(offsets) = self.leaders.leader_offsets(self.led) else {
            return Stage::Ended(None);
        };
        match followers.update_leader_offsets(self.led.partition, self.session, offsets) {
            Ok(()) => Stage::Streaming {
                next,
                subscribed_from,
            },
            Err(reason) => Stage::Ended(Some(reason)),
        }
    }
}
