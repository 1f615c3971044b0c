//! Commands for topics, their partitions, and dynamic settings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, NodeId, PartitionIndex, TopicId};

use super::State;
use crate::metadata::capability::Capability;
use crate::metadata::command::{ConfigChange, NewTopic};
use crate::metadata::election;
use crate::metadata::image::MAX_DELETED_TOPICS;
use crate::metadata::outcome::{Outcome, Refused};
use crate::metadata::replication::MIN_INSYNC_REPLICAS;
use crate::metadata::topic_names;
use crate::metadata::topology::{ConfigResource, PartitionRegistration, Topic};

impl State {
    pub(super) fn create_topic(&mut self, new: NewTopic) -> Result<Outcome, Refused> {
        let mut unplaced = self.image.restore.unplaced.iter();
        if self.image.topics_by_name.contains_key(new.name.as_str())
            || unplaced.any(|(id, topic)| *id == new.id || *topic.name == new.name)
            || self.image.topics_by_id.contains_key(&new.id)
        {
            return Err(Refused::TopicExists);
        }
        let first_epoch = self.image.first_epoch_for(&new.name);
        let partitions = self.initial_registrations(&new.assignment, first_epoch)?;
        // A full cluster still needs its coordinators.
        if !topic_names::is_internal(&new.name) {
            self.image.check_room(&new.assignment)?;
        }
        let name: Arc<str> = new.name.into();
        self.image.deleted_names.remove(&name);
        self.insert_topic(Topic {
            id: new.id,
            name: Arc::clone(&name),
            partitions: partitions.into_iter().collect(),
            first_epoch,
            restored_from: None,
        });
        if !new.configs.is_empty() {
            let settings: BTreeMap<String, String> = new.configs.into_iter().collect();
            self.image
                .configs
                .insert(ConfigResource::Topic(name), Arc::new(settings));
        }
        Ok(Outcome::Done)
    }

    pub(super) fn delete_topic(&mut self, id: TopicId) -> Result<Outcome, Refused> {
        let topic = self
            .image
            .topics_by_id
            .remove(&id)
            .ok_or(Refused::UnknownTopic)?;
        self.image.topics_by_name.remove(&topic.name);
        self.image
            .configs
            .remove(&ConfigResource::Topic(Arc::clone(&topic.name)));
        for (partition, _) in topic.indexed() {
            self.image.remote_logs.remove(&partition);
            self.image.restore.origins.remove(&partition);
        }
        self.image.restore.skips_lost.remove(&id);
        self.image.restore.skips_lost_manifests.remove(&id);
        self.image.narrow_topics.remove(&id);
        if self.image.supports(Capability::FirstEpochs) {
            self.image.remember_name(&topic);
        }
        self.forget_mirror_topic(id);
        self.image.deleted_topics.push_back(id);
        if self.image.deleted_topics.len() > MAX_DELETED_TOPICS {
            self.image.deleted_topics.pop_front();
        }
        Ok(Outcome::Done)
    }

    pub(super) fn create_partitions(
        &mut self,
        id: TopicId,
        existing: PartitionIndex,
        assignment: &[Vec<NodeId>],
    ) -> Result<Outcome, Refused> {
        let topic = self
            .image
            .topics_by_id
            .get(&id)
            .ok_or(Refused::UnknownTopic)?;
        if topic.partitions.len() != existing.get() as usize {
            return Err(Refused::PartitionCountChanged);
        }
        let mut added = self.initial_registrations(assignment, topic.first_epoch)?;
        self.image.check_room(assignment)?;
        // Mirroring rule 20: a fence covers the whole topic.
        if let Some(fence) = topic.partitions.first().and_then(|it| it.write_fence()) {
            for partition in &mut added {
                Arc::make_mut(partition).change_marks(|marks| marks.fence = Some(fence));
            }
        }
        let mut partitions = topic.partitions.clone();
        partitions.extend(added);
        self.insert_topic(Topic {
            id,
            name: Arc::clone(&topic.name),
            partitions,
            first_epoch: topic.first_epoch,
            restored_from: topic.restored_from,
        });
        Ok(Outcome::Done)
    }

    pub(super) fn initial_registrations(
        &self,
        assignment: &[Vec<NodeId>],
        leader_epoch: LeaderEpoch,
    ) -> Result<Vec<Arc<PartitionRegistration>>, Refused> {
        if assignment.is_empty() {
            return Err(Refused::InvalidAssignment);
        }
        let registration = |replicas: &Vec<NodeId>| {
            let distinct: BTreeSet<NodeId> = replicas.iter().copied().collect();
            if distinct.len() != replicas.len()
                || replicas.iter().any(|&node| self.image.node(node).is_none())
            {
                return Err(Refused::InvalidAssignment);
            }
            election::initial_registration(replicas, |node| self.image.candidate(node))
                .map(|it| Arc::new(PartitionRegistration { leader_epoch, ..it }))
                .ok_or(Refused::InvalidAssignment)
        };
        assignment.iter().map(registration).collect()
    }

    pub(super) fn set_configs(
        &mut self,
        resource: ConfigResource,
        changes: Vec<ConfigChange>,
    ) -> Result<Outcome, Refused> {
        if let ConfigResource::Topic(name) = &resource
            && !self.image.topics_by_name.contains_key(name)
        {
            return Err(Refused::UnknownTopic);
        }
        let mut settings = self
            .image
            .configs
            .get(&resource)
            .map_or_default(|before| BTreeMap::clone(before));
        let minimum_changes = changes.iter().any(|(name, _)| name == MIN_INSYNC_REPLICAS);
        for (name, value) in changes {
            match value {
                Some(value) => settings.insert(name, value),
                None => settings.remove(&name),
            };
        }
        if settings.is_empty() {
            self.image.configs.remove(&resource);
        } else {
            self.image.configs.insert(resource, Arc::new(settings));
        }
        if minimum_changes {
            // Rule 10: lowering the minimum clears the ELR in the same command.
            self.update_partitions(
                |partition| !partition.elr.is_empty(),
                |_, minimum, partition| election::clear_elr_if_unneeded(partition, minimum),
            );
        }
        Ok(Outcome::Done)
    }
}
