//! Commands of restores: the replicas of a restored cluster, and the restore of single topics.

use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, PartitionIndex, TopicPartition};

use super::State;
use crate::metadata::capability::Capability;
use crate::metadata::command::{NewTopic, TopicPlacement};
use crate::metadata::outcome::{Outcome, Refused};
use crate::metadata::remote::{LeaderRecovery, RemoteLog};
use crate::metadata::restore::{Origin, RestoreCommand};
use crate::metadata::topology::{PartitionRegistration, Topic};

impl State {
    pub(super) fn execute_for_restores(
        &mut self,
        command: RestoreCommand,
    ) -> Result<Outcome, Refused> {
        match command {
            RestoreCommand::Topic {
                topic,
                leader_epoch,
                logs,
            } => self.restore_topic(topic, leader_epoch, logs)?,
            RestoreCommand::Copied {
                partition,
                leader_epoch,
                log,
            } => self.finish_copy(partition, leader_epoch, log)?,
            RestoreCommand::SkipLost(topic) => {
                self.image.topic_by_id(topic).ok_or(Refused::UnknownTopic)?;
                self.image.restore.skips_lost.insert(topic);
            }
            RestoreCommand::SkipLostManifests(topic) => {
                self.image.topic_by_id(topic).ok_or(Refused::UnknownTopic)?;
                self.image.restore.skips_lost.insert(topic);
                self.image.restore.skips_lost_manifests.insert(topic);
            }
            RestoreCommand::Reclaim {
                replaces,
                timeline,
                object,
                uploads_anew,
            } => self.reclaim(replaces, timeline, object, uploads_anew)?,
        }
        Ok(Outcome::Done)
    }

    fn restore_topic(
        &mut self,
        new: NewTopic,
        leader_epoch: LeaderEpoch,
        logs: Vec<(TopicPartition, RemoteLog)>,
    ) -> Result<(), Refused> {
        let (topic, count) = (new.id, new.assignment.len());
        if logs
            .iter()
            .any(|(id, _)| id.partition.get() as usize >= count)
        {
            return Err(Refused::InvalidAssignment);
        }
        self.image
            .writable_timeline()
            .ok_or(Refused::WrongTimeline)?;
        // The deleted topic may have had elections after the backup.
        let leader_epoch = leader_epoch.max(self.image.first_epoch_for(&new.name));
        self.create_topic(new)?;
        let original = logs.first().map(|(partition, _)| partition.topic);
        for (partition, log) in logs {
            let id = TopicPartition { topic, ..partition };
            // A mark needs a record, and the objects are not this partition's yet.
            let record = RemoteLog::without_objects(log.log_start);
            self.image.remote_logs.insert(id, record);
            if log.manifest.is_some() {
                let origin = Origin { partition, log };
                self.image.restore.origins.insert(id, origin);
            }
        }
        let mut created = Topic::clone(&self.image.topics_by_id[&topic]);
        let partitions = created.indexed().map(|(id, registration)| {
            let mut registration = Arc::clone(registration);
            self.mark_as_restored(id, Arc::make_mut(&mut registration), leader_epoch);
            registration
        });
        let partitions: Vec<_> = partitions.collect();
        created.partitions = partitions.into_iter().collect();
        created.first_epoch = self.first_epoch_of_restored(leader_epoch);
        created.restored_from = original.filter(|_| self.image.supports(Capability::FirstEpochs));
        self.insert_topic(created);
        Ok(())
    }

    /// Nodes of earlier releases must come to the same state.
    fn first_epoch_of_restored(&self, epoch: LeaderEpoch) -> LeaderEpoch {
        if self.image.supports(Capability::FirstEpochs) {
            epoch
        } else {
            LeaderEpoch::FIRST
        }
    }

    fn finish_copy(
        &mut self,
        id: TopicPartition,
        leader_epoch: LeaderEpoch,
        log: RemoteLog,
    ) -> Result<(), Refused> {
        self.update_partition(id, |image, _, partition| {
            if partition.leader_epoch != leader_epoch || image.origin(&id).is_none() {
                return Err(Refused::FencedLeaderEpoch);
            }
            let timeline = log.manifest_object().map(|object| object.timeline);
            if timeline.is_some() && timeline != image.writable_timeline() {
                return Err(Refused::WrongTimeline);
            }
            partition.leader_epoch = leader_epoch.next();
            Ok(())
        })?;
        self.image.restore.origins.remove(&id);
        self.image.remote_logs.insert(id, log);
        Ok(())
    }

    /// A partition with a remote log begins with its leader alone in the ISR. The others are new.
    fn mark_as_restored(
        &self,
        id: TopicPartition,
        partition: &mut PartitionRegistration,
        leader_epoch: LeaderEpoch,
    ) {
        partition.leader_epoch = leader_epoch;
        if self.image.remote_log(&id).is_some() {
            partition.recovery = Some(LeaderRecovery::Restore);
            partition.isr = partition.leader.into_iter().collect();
        }
    }

    /// Places all of the topics or none.
    pub(super) fn place_restored_topics(
        &mut self,
        placements: &[TopicPlacement],
    ) -> Result<Outcome, Refused> {
        let topics = placements.iter().map(|it| self.restored_topic(it));
        for topic in topics.collect::<Result<Vec<_>, _>>()? {
            if let Some(unplaced) = self.image.restore.unplaced.remove(&topic.id) {
                let narrow = &mut self.image.narrow_topics;
                narrow.insert(topic.id, unplaced.replication_factor);
                self.insert_topic(topic);
            }
        }
        // A node may have registered since the proposer read the image.
        self.widen_topics();
        Ok(Outcome::Done)
    }

    fn restored_topic(&self, placement: &TopicPlacement) -> Result<Topic, Refused> {
        let unplaced = self.image.restore.unplaced.get(&placement.topic);
        let unplaced = unplaced.ok_or(Refused::UnknownTopic)?;
        if placement.assignment.len() != unplaced.partitions as usize {
            return Err(Refused::InvalidAssignment);
        }
        let mut partitions =
            self.initial_registrations(&placement.assignment, unplaced.leader_epoch)?;
        for (index, partition) in (0..).zip(&mut partitions) {
            let id = TopicPartition {
                topic: placement.topic,
                partition: PartitionIndex::new(index),
            };
            let partition = Arc::make_mut(partition);
            self.mark_as_restored(id, partition, unplaced.leader_epoch);
            if self.image.is_mirror_topic(placement.topic) {
                partition.change_marks(|marks| marks.is_mirror = true);
            }
        }
        Ok(Topic {
            id: placement.topic,
            name: Arc::clone(&unplaced.name),
            partitions: partitions.into_iter().collect(),
            first_epoch: self.first_epoch_of_restored(unplaced.leader_epoch),
            restored_from: None,
        })
    }
}
