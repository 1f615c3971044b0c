//! The replicas with which a node follows, as `receiver` sees them.

use std::collections::BTreeMap;
use std::sync::Weak;

use chronik_base::ids::{NodeId, Offset, TopicPartition};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::partition;
use crate::stream::replication::{
    AckSink, FollowerOffsets, FollowerReplicas, FollowerState, LeaderOffsets, RejectReason,
    ReplicatedBatch, ResumePoint, SessionId,
};
use crate::wal::Admission;

/// Logs in memory that follow. Appended records are acknowledged at once.
#[derive(Default)]
pub(crate) struct FakeFollowers {
    logs: watch::Sender<BTreeMap<TopicPartition, FollowerLog>>,
    /// Rejects the next append, if set.
    pub(crate) reject_next: Mutex<Option<RejectReason>>,
}

#[derive(Default, Clone)]
pub(crate) struct FollowerLog {
    session: Option<SessionId>,
    pub(crate) leader: Option<NodeId>,
    pub(crate) sessions: Vec<SessionId>,
    pub(crate) records: Vec<ReplicatedBatch>,
    pub(crate) leader_offsets: Option<LeaderOffsets>,
    acks: Option<Weak<dyn AckSink>>,
}

impl FollowerLog {
    pub(crate) fn end(&self) -> Offset {
        self.records.last().map_or(Offset::FIRST, |batch| batch.end)
    }
}

impl FakeFollowers {
    pub(crate) async fn wait_until(&self, index: i32, condition: impl Fn(&FollowerLog) -> bool) {
        let mut logs = self.logs.subscribe();
        logs.wait_for(|logs| logs.get(&partition(index)).is_some_and(&condition))
            .await
            .expect("the sender lives as long as `self`");
    }

    /// Whether no leader has ever opened a session.
    pub(crate) fn is_empty(&self) -> bool {
        self.logs.borrow().is_empty()
    }

    pub(crate) fn log(&self, index: i32) -> FollowerLog {
        self.logs.borrow()[&partition(index)].clone()
    }

    fn with_session<T>(
        &self,
        partition: TopicPartition,
        session: SessionId,
        action: impl FnOnce(&mut FollowerLog) -> Result<T, RejectReason>,
    ) -> Result<T, RejectReason> {
        let mut result = Err(RejectReason::Stale);
        self.logs.send_modify(|logs| {
            if let Some(log) = logs
                .get_mut(&partition)
                .filter(|log| log.session == Some(session))
            {
                result = action(log);
            }
        });
        result
    }
}

impl FollowerReplicas for FakeFollowers {
    fn open_session(
        &self,
        partition: TopicPartition,
        from: NodeId,
        session: SessionId,
        acks: Weak<dyn AckSink>,
    ) -> Result<FollowerState, RejectReason> {
        let mut state = Err(RejectReason::Stale);
        self.logs.send_modify(|logs| {
            let log = logs.entry(partition).or_default();
            if log.session.is_none_or(|newest| newest < session) {
                log.session = Some(session);
                log.sessions.push(session);
                log.leader = Some(from);
                log.acks = Some(acks);
                state = Ok(FollowerState {
                    epochs: vec![],
                    local_start: Offset::FIRST,
                    flushed_end: log.end(),
                    high_watermark: None,
                    starts_at_remote_end: false,
                });
            }
        });
        state
    }

    fn resume_session(
        &self,
        partition: TopicPartition,
        session: SessionId,
        point: &ResumePoint,
    ) -> Result<(), RejectReason> {
        let acks = self.with_session(partition, session, |log| {
            log.records.retain(|batch| batch.end <= point.truncate_to);
            Ok(log.acks.clone())
        })?;
        if let Some(acks) = acks.and_then(|acks| acks.upgrade()) {
            acks.flushed(
                partition,
                session,
                FollowerOffsets::flushed_to(point.start_at),
            );
        }
        Ok(())
    }

    fn until_offline(&self, _: TopicPartition) -> BoxFuture<'_, ()> {
        std::future::pending().boxed()
    }

    fn admit(&self, _: TopicPartition, _: usize, _: Option<Offset>) -> BoxFuture<'_, Admission> {
        std::future::ready(Admission::unbounded()).boxed()
    }

    fn append(
        &self,
        partition: TopicPartition,
        session: SessionId,
        batch: ReplicatedBatch,
        _: Admission,
    ) -> Result<(), RejectReason> {
        if let Some(reason) = self.reject_next.lock().take() {
            return Err(reason);
        }
        let end = batch.end;
        let acks = self.with_session(partition, session, |log| {
            if batch.previous != log.end() {
                return Err(RejectReason::NotContiguous {
                    at: log.end(),
                    got: batch.previous,
                });
            }
            log.records.push(batch);
            Ok(log.acks.clone())
        })?;
        if let Some(acks) = acks.and_then(|acks| acks.upgrade()) {
            acks.flushed(partition, session, FollowerOffsets::flushed_to(end));
        }
        Ok(())
    }

    fn update_leader_offsets(
        &self,
        partition: TopicPartition,
        session: SessionId,
        offsets: LeaderOffsets,
    ) -> Result<(), RejectReason> {
        self.with_session(partition, session, |log| {
            log.leader_offsets = Some(offsets);
            Ok(())
        })
    }
}
