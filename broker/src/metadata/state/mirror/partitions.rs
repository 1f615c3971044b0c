//! Changes the leader epochs and the marks of partitions.

use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, PartitionIndex, TopicId, TopicPartition};

use crate::metadata::mirror::{
    LogReset, MAX_RAISED_EPOCH, PartitionChange, PartitionChangeKind, WriteFence,
};
use crate::metadata::outcome::Refused;
use crate::metadata::remote::RemoteLog;
use crate::metadata::state::State;
use crate::metadata::topology::{PartitionRegistration, Topic};

impl State {
    /// Calls `update` for each partition of a topic with its index, and increments the partition epoch of
    /// those that it changed.
    pub(super) fn update_partitions_of(
        &mut self,
        id: TopicId,
        update: impl Fn(usize, &mut PartitionRegistration),
    ) -> Result<(), Refused> {
        let topic = self.image.topic_by_id(id).ok_or(Refused::UnknownTopic)?;
        let mut updated = Topic::clone(topic);
        for (index, before) in topic.partitions.iter().enumerate() {
            let mut after = PartitionRegistration::clone(before);
            update(index, &mut after);
            if after != **before {
                after.partition_epoch = before.partition_epoch.next();
                updated.partitions.replace(index, after);
            }
        }
        self.insert_topic(updated);
        Ok(())
    }

    /// Marks the partitions that this command has created, from `first` on, and sets their epochs.
    pub(super) fn begin_mirror_partitions(
        &mut self,
        id: TopicId,
        first: PartitionIndex,
        epochs: &[LeaderEpoch],
    ) -> Result<(), Refused> {
        let first = first.get() as usize;
        let count = self.image.topic_by_id(id).map(|it| it.partitions.len());
        if count != Some(first + epochs.len()) {
            return Err(Refused::InvalidAssignment);
        }
        if epochs.iter().any(|&epoch| epoch > MAX_RAISED_EPOCH) {
            return Err(Refused::LeaderEpochTooHigh);
        }
        self.update_partitions_of(id, |index, partition| {
            if let Some(added) = index.checked_sub(first) {
                partition.leader_epoch = partition.leader_epoch.max(epochs[added]);
                partition.change_marks(|marks| marks.is_mirror = true);
            }
        })
    }

    /// Rule 5. One partition must not hold up the others of the command, so none is a reason to refuse it.
    pub(super) fn raise_leader_epochs(
        &mut self,
        epochs: &[(TopicPartition, LeaderEpoch)],
    ) -> Result<(), Refused> {
        for &(id, epoch) in epochs {
            let is_mirror = self.image.partition(&id).is_some_and(|it| it.is_mirror());
            if is_mirror && epoch <= MAX_RAISED_EPOCH {
                self.update_partition(id, |_, _, partition| {
                    partition.leader_epoch = partition.leader_epoch.max(epoch);
                    Ok(())
                })?;
            }
        }
        Ok(())
    }

    /// Rule 20. A leader that has the new epoch has the fence.
    pub(super) fn fence_writes(
        &mut self,
        topics: &[TopicId],
        fence: Option<WriteFence>,
    ) -> Result<(), Refused> {
        for &id in topics {
            if fence.is_some() {
                self.ordinary_topic(id)?;
            }
            self.update_partitions_of(id, |_, partition| {
                if !partition.meets_fence(fence) {
                    partition.leader_epoch = partition.leader_epoch.next();
                    partition.change_marks(|marks| marks.fence = fence);
                }
            })?;
        }
        Ok(())
    }

    pub(super) fn change_mirror_partition(
        &mut self,
        change: &PartitionChange,
    ) -> Result<(), Refused> {
        let id = change.partition;
        let topic = self.image.topic_by_id(id.topic);
        let name = Arc::clone(&topic.ok_or(Refused::UnknownTopic)?.name);
        let partition = self.image.partition(&id);
        let partition = partition.ok_or(Refused::UnknownPartition)?;
        if partition.leader.is_none() || partition.leader_epoch != change.leader_epoch {
            return Err(Refused::FencedLeaderEpoch);
        }
        match change.kind {
            // A reset outlasts a failover.
            PartitionChangeKind::FinishReset => self.update_partition(id, |_, _, partition| {
                partition.change_marks(|marks| marks.reset = None);
                Ok(())
            }),
            _ if !partition.is_mirror() => Err(Refused::NotMirrorTopic),
            _ if partition.pending_reset().is_some() => Err(Refused::ResetPending),
            _ if partition.recovery.is_some() => Err(Refused::LeaderRecovering),
            PartitionChangeKind::Fail(failure) => {
                self.image.mirrors.change_topic(id.topic, |topic| {
                    topic.failed_partitions.insert(id.partition, failure);
                });
                Ok(())
            }
            PartitionChangeKind::Reset {
                reset,
                missed_offsets,
            } => {
                self.reset_remote_log(id, reset, self.image.is_tiered(&name))?;
                self.reset_partition(id, reset, missed_offsets)
            }
        }
    }

    /// Rule 8.
    fn reset_partition(
        &mut self,
        id: TopicPartition,
        reset: LogReset,
        missed_offsets: u64,
    ) -> Result<(), Refused> {
        self.image.mirrors.change_topic(id.topic, |topic| {
            topic.failed_partitions.remove(&id.partition);
            if missed_offsets > 0 {
                let missed = topic.missed_offsets.entry(id.partition).or_default();
                *missed = missed.saturating_add(missed_offsets);
            }
        });
        self.update_partition(id, |_, _, partition| {
            partition.leader_epoch = partition.leader_epoch.next();
            partition.isr = partition.leader.into_iter().collect();
            partition.elr.clear();
            partition.begin_reset(reset);
            Ok(())
        })
    }

    /// Gives up the partition's objects, so that no recovery brings the dropped records back. This is also
    /// done if they end below the reset, because they have the outcomes of transactions that end above.
    /// Only a tiered topic keeps them, which may have no other copy of the records that stay.
    fn reset_remote_log(
        &mut self,
        id: TopicPartition,
        reset: LogReset,
        is_tiered: bool,
    ) -> Result<(), Refused> {
        let Some(remote) = self.image.remote_log(&id) else {
            return Ok(());
        };
        let log_start = match reset {
            LogReset::RestartAt(offset) => offset,
            LogReset::TruncateTo(end) if self.image.has_tiered_records_around(&id, end) => {
                return Err(Refused::TruncationOfTieredRecords);
            }
            LogReset::TruncateTo(end) if is_tiered && end > remote.log_start => return Ok(()),
            LogReset::TruncateTo(end) => end.min(remote.log_start),
        };
        let log = RemoteLog::without_objects(log_start);
        self.image.remote_logs.insert(id, log);
        Ok(())
    }
}
