//! The interface to the links: passes each call on to the partition that it is for.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use chronik_base::ids::{BrokerEpoch, NodeId, Offset, TopicPartition};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::watch;

use super::ReplicaManager;
use crate::stream::Partition;
use crate::stream::replication::{
    AckSink, AppendSubscriber, FollowerOffsets, FollowerReplicas, FollowerState, LeaderOffsets,
    LeaderReplicas, LedPartition, LogChunk, NotLeading, RejectReason, ReplicatedBatch, ResumePoint,
    SessionId,
};
use crate::wal::Admission;

impl ReplicaManager {
    fn follower(&self, partition: TopicPartition) -> Result<Arc<Partition>, RejectReason> {
        self.get(&partition).ok_or_else(|| {
            if self.is_offline(&partition) {
                // The replica leaves the ISR, like any other without disk space (rule 16).
                RejectReason::DiskFull
            } else {
                RejectReason::UnknownPartition
            }
        })
    }

    fn leader(&self, led: LedPartition) -> Result<Arc<Partition>, NotLeading> {
        self.get(&led.partition).ok_or(NotLeading)
    }
}

impl FollowerReplicas for ReplicaManager {
    fn open_session(
        &self,
        partition: TopicPartition,
        leader: NodeId,
        session: SessionId,
        acks: Weak<dyn AckSink>,
    ) -> Result<FollowerState, RejectReason> {
        self.follower(partition)?
            .open_session(leader, session, acks)
    }

    fn resume_session(
        &self,
        partition: TopicPartition,
        session: SessionId,
        resume_point: &ResumePoint,
    ) -> Result<(), RejectReason> {
        self.follower(partition)?
            .resume_session(session, resume_point)
    }

    fn until_offline(&self, partition: TopicPartition) -> BoxFuture<'_, ()> {
        let replica = self.get(&partition);
        let offline = async move {
            match replica {
                Some(replica) => replica.log().until_offline().await,
                // The session is rejected at once.
                None => std::future::pending().await,
            }
        };
        offline.boxed()
    }

    fn admit(
        &self,
        partition: TopicPartition,
        bytes: usize,
        catch_up_end: Option<Offset>,
    ) -> BoxFuture<'_, Admission> {
        let replica = self.get(&partition);
        let admission = async move {
            match replica {
                Some(replica)
                    if catch_up_end.is_some_and(|end| replica.has_leader_committed(end)) =>
                {
                    replica.log().admit_catch_up(bytes).await
                }
                Some(replica) => replica.log().admit(bytes).await,
                // The append is rejected.
                None => Admission::unbounded(),
            }
        };
        admission.boxed()
    }

    fn append(
        &self,
        partition: TopicPartition,
        session: SessionId,
        batch: ReplicatedBatch,
        admission: Admission,
    ) -> Result<(), RejectReason> {
        self.follower(partition)?
            .append_from_leader(session, batch, admission)
    }

    fn update_leader_offsets(
        &self,
        partition: TopicPartition,
        session: SessionId,
        offsets: LeaderOffsets,
    ) -> Result<(), RejectReason> {
        self.follower(partition)?
            .update_leader_offsets(session, offsets)
    }
}

impl LeaderReplicas for ReplicaManager {
    fn led_partitions_for(&self, follower: NodeId) -> Vec<LedPartition> {
        self.replicas
            .load()
            .iter()
            .filter_map(|partition| partition.led_partition_for(follower))
            .collect()
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.signals.led_partitions_version()
    }

    fn resume_point(
        &self,
        led: LedPartition,
        follower: NodeId,
        state: &FollowerState,
    ) -> Result<ResumePoint, NotLeading> {
        self.leader(led)?.resume_point(led.epoch, follower, state)
    }

    fn read_producers(&self, led: LedPartition, at: Offset) -> Result<Bytes, NotLeading> {
        self.leader(led)?.read_producers(led.epoch, at)
    }

    fn subscribe(
        &self,
        led: LedPartition,
        follower: NodeId,
        subscriber: Arc<dyn AppendSubscriber>,
    ) -> Result<Offset, NotLeading> {
        self.leader(led)?.subscribe(led.epoch, follower, subscriber)
    }

    fn unsubscribe(&self, led: LedPartition, subscriber: &dyn AppendSubscriber) {
        if let Ok(partition) = self.leader(led) {
            partition.unsubscribe(led.epoch, subscriber);
        }
    }

    fn read(
        &self,
        led: LedPartition,
        follower: NodeId,
        from: Offset,
        max_bytes: usize,
    ) -> Result<LogChunk, NotLeading> {
        self.leader(led)?
            .read_records(led.epoch, follower, from, max_bytes)
    }

    fn bytes_from(&self, led: LedPartition, from: Offset) -> Result<u64, NotLeading> {
        Ok(self.leader(led)?.log().bytes_from(from))
    }

    fn leader_offsets(&self, led: LedPartition) -> Result<LeaderOffsets, NotLeading> {
        self.leader(led)?.leader_offsets(led.epoch)
    }

    fn on_follower_ack(
        &self,
        led: LedPartition,
        follower: NodeId,
        follower_epoch: BrokerEpoch,
        offsets: FollowerOffsets,
    ) {
        if let Ok(partition) = self.leader(led) {
            partition.on_follower_ack(led.epoch, follower, follower_epoch, offsets);
        }
    }

    fn on_session_end(&self, led: LedPartition, follower: NodeId, reason: Option<&RejectReason>) {
        if let Ok(partition) = self.leader(led) {
            partition.on_session_end(led.epoch, follower, reason);
        }
    }

    fn on_link_failure(&self, led: LedPartition, follower: NodeId, follower_epoch: BrokerEpoch) {
        if let Ok(partition) = self.leader(led) {
            partition.on_link_failure(led.epoch, follower, follower_epoch);
        }
    }
}
