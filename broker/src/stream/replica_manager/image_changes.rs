//! Applies what differs between two metadata images to the replicas of this node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, PartitionIndex, TopicId, TopicPartition};

use super::{LeadershipEvent, ReplicaManager, ReplicaMap, TopicReplicas};
use crate::log::{LogConfig, LogError, RemoteBounds, RemovalReason};
use crate::metadata::{
    ConfigResource, Image, MinInsync, PartitionRegistration, RemoteLog, Topic, TopicChange,
};
use crate::stream::Partition;

/// An image that is being applied.
pub(super) struct ImageChanges<'a> {
    manager: &'a ReplicaManager,
    image: &'a Image,
    pub(super) replicas: ReplicaMap,
    pub(super) events: Vec<LeadershipEvent>,
    /// Whether a partition got other replicas, which may be followers of this node, or the prerequisite
    /// of an elected replica has changed.
    pub(super) followers_changed: bool,
}

impl<'a> ImageChanges<'a> {
    pub(super) fn new(manager: &'a ReplicaManager, image: &'a Image) -> Self {
        Self {
            manager,
            image,
            replicas: ReplicaMap::clone(&manager.replicas.load()),
            events: vec![],
            followers_changed: false,
        }
    }

    /// Applies the first image after a start: every topic is new.
    ///
    /// Logs that were taken from this node while it was down are deleted, as they would have been
    /// at the time (rule 15).
    pub(super) fn apply_first(&mut self) -> Result<(), LogError> {
        let logs = &self.manager.logs;
        for id in logs.replicas() {
            // A directory that has lost its `partition.json` is identified by a guess.
            let names = logs.get(&id).zip(self.image.topic_by_id(id.topic));
            if names.is_some_and(|(log, topic)| *log.topic() != topic.name) {
                logs.set_may_lack_end()?;
                logs.set_aside(&id, "it is in the directory of another topic")?;
                continue;
            }
            if !self.image.partition(&id).is_some_and(|it| self.hosts(it)) {
                self.remove_log(id)?;
            }
        }
        // Any other replica may as well begin with an empty log.
        logs.restore_missing(|id| {
            let (registration, node) = (self.image.partition(id)?, self.manager.node);
            let is_relied_on =
                registration.is_eligible(node) || registration.last_leader == Some(node);
            let topic = self.image.topic_by_id(id.topic).filter(|_| is_relied_on)?;
            self.hosts(registration).then(|| Arc::clone(&topic.name))
        })?;
        self.update_topics(self.image.topics().map(|it| (&**it, None)).collect())?;
        logs.finish_start();
        Ok(())
    }

    /// Applies the registration of an open replica that has met a prerequisite.
    pub(super) fn register_again(&mut self, partition: &Arc<Partition>) {
        let id = partition.id();
        let is_open = self
            .manager
            .get(&id)
            .is_some_and(|it| Arc::ptr_eq(&it, partition));
        let Some(registration) = self.image.partition(&id).filter(|_| is_open) else {
            return;
        };
        let min_insync = self
            .manager
            .settings
            .min_insync_replicas(self.image, partition.topic());
        self.register(partition, registration, min_insync);
        if partition.is_closed() {
            let mut replicas = TopicReplicas::clone(&self.replicas.by_id[&id.topic]);
            replicas.set(id.partition, None);
            self.insert_topic(id.topic, Arc::new(replicas));
        }
    }

    /// Applies what changed since the image before.
    pub(super) fn apply_since(&mut self, before: &Image) -> Result<(), LogError> {
        if self.manager.logs.has_offline_dir() {
            self.suspend(|partition| partition.log().is_offline());
        }
        let mut offline_topics: BTreeSet<TopicId> =
            self.replicas.offline.iter().map(|id| id.topic).collect();
        // Deletions come first: a new topic may have the name of a deleted one.
        for change in self.image.changed_topics(before) {
            if let TopicChange::Deleted(topic) = change {
                self.delete_topic(topic)?;
            }
        }
        let mut topics: Vec<(&Topic, Option<&Topic>)> = Vec::new();
        for change in self.image.changed_topics(before) {
            match change {
                TopicChange::Created(topic) => topics.push((topic, None)),
                TopicChange::Changed { before, after } => {
                    offline_topics.remove(&after.id);
                    topics.push((after, Some(before)));
                }
                TopicChange::Deleted(_) => {}
            }
        }
        // Each image tries only once to open a replica that was offline before.
        for topic in offline_topics
            .into_iter()
            .filter_map(|id| self.image.topic_by_id(id))
        {
            topics.push((topic, Some(topic)));
        }
        self.update_topics(topics)?;
        self.apply_changed_settings(before);
        for (id, remote) in self.image.changed_remote_logs(before) {
            let replicas = self.replicas.by_id.get(&id.topic);
            if let Some(partition) = replicas.and_then(|it| it.get(id.partition.get())) {
                partition.set_remote_bounds(remote.map(remote_bounds));
            }
        }
        Ok(())
    }

    /// Closes the selected replicas and keeps their logs. They are offline until they are opened again.
    pub(super) fn suspend(&mut self, selects: impl Fn(&Partition) -> bool) {
        let selected: Vec<_> = self
            .replicas
            .iter()
            .filter(|it| selects(it))
            .cloned()
            .collect();
        for of_topic in selected.chunk_by(|one, next| one.id().topic == next.id().topic) {
            let topic = of_topic[0].id().topic;
            let mut replicas = TopicReplicas::clone(&self.replicas.by_id[&topic]);
            for partition in of_topic {
                let led_epoch = partition.led_epoch();
                partition.suspend();
                self.note_suspension(partition, led_epoch);
                replicas.set(partition.index(), None);
            }
            self.insert_topic(topic, Arc::new(replicas));
        }
    }

    fn note_suspension(&mut self, partition: &Arc<Partition>, led_epoch: Option<LeaderEpoch>) {
        let id = partition.id();
        self.replicas.offline.insert(id);
        self.replicas.suspended.insert(id, Arc::clone(partition));
        if let Some(epoch) = led_epoch {
            self.replicas.ended_epochs.insert(id, epoch);
            self.events
                .push(LeadershipEvent::Resigned(Arc::clone(partition)));
        }
    }

    fn insert_topic(&mut self, id: TopicId, replicas: Arc<TopicReplicas>) {
        self.replicas.by_id.insert(id, Arc::clone(&replicas));
        self.replicas
            .by_name
            .insert(Arc::clone(&replicas.name), replicas);
    }

    fn apply_changed_settings(&self, before: &Image) {
        // A read-only restore has no retention.
        let mut all_topics = self.image.is_read_only_restore() != before.is_read_only_restore();
        // The version decides the default of the minimum ISR.
        all_topics |= self.image.cluster_version() != before.cluster_version();
        for resource in self.image.changed_configs(before) {
            match resource {
                ConfigResource::Topic(name) => self.configure(name),
                ConfigResource::BrokerDefault => all_topics = true,
                ConfigResource::Broker(node) => all_topics |= *node == self.manager.node,
                ConfigResource::Group(_) | ConfigResource::ClientMetrics(_) => {}
            }
        }
        if all_topics {
            for topic in self.image.topics() {
                self.configure(&topic.name);
            }
        } else if !self.image.has_same_mirrors(before) {
            let role =
                |image: &Image, id| (image.is_mirror_topic(id), image.is_copied_entirely(id));
            let ids = self.image.mirror_topics().chain(before.mirror_topics());
            let changed = ids.filter(|(id, _)| role(self.image, *id) != role(before, *id));
            for topic in changed.filter_map(|(id, _)| self.image.topic_by_id(id)) {
                self.configure(&topic.name);
            }
        }
    }

    /// The settings of a topic's logs. Those of a mirror topic may be out of date, and its logs may be
    /// the last ones, so they delete only what the source has deleted (mirroring rule 9).
    fn log_config(&self, topic: &str) -> Arc<LogConfig> {
        let image = self.image;
        let mut config = self.manager.settings.log_config(image, topic);
        #[cfg(any(test, feature = "testing"))]
        if crate::planted_bugs::is_planted(crate::planted_bugs::PlantedBug::MirrorAppliesRetention)
        {
            return config;
        }
        if let Some(topic) = image.topic(topic).filter(|it| image.is_mirror_topic(it.id)) {
            let config = Arc::make_mut(&mut config);
            config.cleanup_policy.delete = false;
            if !image.is_copied_entirely(topic.id) {
                config.min_compaction_lag_ms = u64::MAX;
            }
        }
        config
    }

    /// Whether this node has a replica of the partition.
    fn hosts(&self, registration: &PartitionRegistration) -> bool {
        registration.replicas.contains(&self.manager.node)
    }

    /// Whether this process leads the partition. A leadership that was given to an earlier
    /// registration of this node does not count (rule 1).
    fn leads(&self, registration: &PartitionRegistration) -> bool {
        registration.leader == Some(self.manager.node)
            && registration.leader_broker_epoch == Some(self.manager.broker_epoch)
    }

    /// Updates topics, each with its state in the image before. All new replicas get their data
    /// directories first, so that these are saved once, and not for each topic.
    fn update_topics(&mut self, topics: Vec<(&Topic, Option<&Topic>)>) -> Result<(), LogError> {
        let updates: Vec<_> = topics
            .into_iter()
            .map(|(topic, before)| (topic, before, self.partitions_to_update(topic, before)))
            .collect();
        let logs = &self.manager.logs;
        let is_open = |id: &TopicPartition| {
            let replicas = self.replicas.by_id.get(&id.topic);
            replicas.is_some_and(|replicas| replicas.get(id.partition.get()).is_some())
        };
        // A lost replica gets an empty log only once there is a leader to copy from, or after an
        // unclean election. Until then its directory may come back.
        let new = updates.iter().flat_map(|(_, _, partitions)| partitions);
        let new = new.filter(|(id, registration)| {
            self.hosts(registration)
                && !is_open(id)
                && (registration.leader.is_some() || !logs.is_lost(id))
        });
        logs.place(&new.map(|(id, _)| *id).collect::<Vec<_>>());
        for (topic, before, partitions) in updates {
            self.update_topic(topic, before, partitions)?;
        }
        Ok(())
    }

    /// Opens the replicas of a topic that are new, and applies the registrations that changed. The
    /// list of the topic's replicas is copied only if one is added or removed.
    fn update_topic(
        &mut self,
        topic: &Topic,
        before: Option<&Topic>,
        partitions: BTreeMap<TopicPartition, &Arc<PartitionRegistration>>,
    ) -> Result<(), LogError> {
        let known = self.replicas.by_id.get(&topic.id).cloned();
        let mut replicas = known.unwrap_or_else(|| {
            Arc::new(TopicReplicas {
                name: Arc::clone(&topic.name),
                partitions: Vec::with_capacity(topic.partitions.len()),
            })
        });
        let name = Arc::clone(&replicas.name);
        let config = self.log_config(&name);
        let min_insync = self.manager.settings.min_insync_replicas(self.image, &name);
        for (id, registration) in partitions {
            let existing = replicas.get(id.partition.get()).cloned();
            let was_offline = self.replicas.offline.remove(&id).is_some();
            if !self.hosts(registration) {
                if let Some(existing) = existing {
                    self.delete_replica(&existing)?;
                    Arc::make_mut(&mut replicas).set(id.partition, None);
                } else if was_offline {
                    self.delete_log(id)?;
                }
                continue;
            }
            let partition = if let Some(existing) = existing {
                existing
            } else if let Some(opened) = self.open_replica(id, &name, &config, was_offline)? {
                Arc::make_mut(&mut replicas).set(id.partition, Some(Arc::clone(&opened)));
                opened
            } else {
                continue;
            };
            let before =
                before.and_then(|before| before.partitions.get(id.partition.get() as usize));
            self.followers_changed |=
                before.is_some_and(|before| before.replicas != registration.replicas);
            self.register(&partition, registration, min_insync);
            if partition.is_closed() {
                Arc::make_mut(&mut replicas).set(id.partition, None);
            }
        }
        self.insert_topic(topic.id, replicas);
        Ok(())
    }

    /// The partitions of a topic that are new or have changed, and those whose replica is offline.
    fn partitions_to_update<'t>(
        &self,
        topic: &'t Topic,
        before: Option<&'t Topic>,
    ) -> BTreeMap<TopicPartition, &'t Arc<PartitionRegistration>> {
        let Some(before) = before else {
            return topic.indexed().collect();
        };
        let first = TopicPartition {
            topic: topic.id,
            partition: PartitionIndex::FIRST,
        };
        let offline = self.replicas.offline.range(first..);
        offline
            .take_while(|id| id.topic == topic.id)
            .map(|id| (*id, &topic.partitions[id.partition.get() as usize]))
            .chain(topic.changed_since(before))
            .collect()
    }

    /// Opens a replica's log, or creates it. `None` if that may succeed later: the replica is offline.
    fn open_replica(
        &mut self,
        id: TopicPartition,
        topic: &Arc<str>,
        config: &Arc<LogConfig>,
        was_offline: bool,
    ) -> Result<Option<Arc<Partition>>, LogError> {
        let manager = self.manager;
        let is_busy = self
            .replicas
            .suspended
            .get(&id)
            .is_some_and(|it| !it.is_idle());
        if is_busy || self.replicas.switching == Some(id) {
            self.replicas.offline.insert(id);
            return Ok(None);
        }
        let log = match manager.logs.open_or_create(topic, id, Arc::clone(config)) {
            Err(error) if error.is_retriable() => {
                if !was_offline {
                    tracing::error!(%topic, partition = %id.partition, %error, "a replica is offline, because its log cannot be opened");
                }
                self.replicas.offline.insert(id);
                return Ok(None);
            }
            opened => opened?,
        };
        self.replicas.suspended.remove(&id);
        Ok(Some(Partition::new(
            id,
            Arc::clone(topic),
            manager.node,
            log,
            Arc::clone(&manager.signals),
        )))
    }

    fn register(
        &mut self,
        partition: &Arc<Partition>,
        registration: &PartitionRegistration,
        min_insync: MinInsync,
    ) {
        let (id, led_epoch) = (partition.id(), partition.led_epoch());
        let is_ended = self.replicas.ended_epochs.get(&id) == Some(&registration.leader_epoch);
        if !is_ended && self.replicas.ended_epochs.contains_key(&id) {
            self.replicas.ended_epochs.remove(&id);
        }
        let leads = self.leads(registration) && !is_ended;
        // First, so that a new leader never has an older remote end than its epoch.
        let remote = self.image.remote_log(&id);
        partition.set_remote_bounds(remote.map(remote_bounds));
        let awaited = partition.prerequisite();
        let new_epoch = partition.register(registration, remote, leads, min_insync);
        self.followers_changed |= partition.prerequisite() != awaited;
        if partition.is_closed() {
            return self.note_suspension(partition, led_epoch);
        }
        if led_epoch.is_some() && partition.led_epoch() != led_epoch {
            self.events
                .push(LeadershipEvent::Resigned(Arc::clone(partition)));
        }
        if let Some(epoch) = new_epoch {
            self.events
                .push(LeadershipEvent::Elected(Arc::clone(partition), epoch));
        }
    }

    fn delete_topic(&mut self, topic: &Topic) -> Result<(), LogError> {
        let Some(replicas) = self.replicas.by_id.remove(&topic.id) else {
            return Ok(());
        };
        self.replicas.by_name.remove(&replicas.name);
        for (id, _) in topic.indexed() {
            if self.replicas.offline.remove(&id).is_some() {
                self.delete_log(id)?;
            }
        }
        for partition in replicas.partitions.iter().flatten() {
            self.delete_replica(partition)?;
        }
        Ok(())
    }

    fn delete_replica(&mut self, partition: &Arc<Partition>) -> Result<(), LogError> {
        if partition.led_epoch().is_some() {
            self.events
                .push(LeadershipEvent::Resigned(Arc::clone(partition)));
        }
        partition.close();
        self.delete_log(partition.id())
    }

    fn delete_log(&mut self, id: TopicPartition) -> Result<(), LogError> {
        self.replicas.suspended.remove(&id);
        self.replicas.ended_epochs.remove(&id);
        self.remove_log(id)
    }

    /// Deletes a log that this node should not have, if the metadata remembers that the topic was
    /// deleted, or knows which other nodes have the partition. Any other is set aside, because it may
    /// be the metadata that is lost.
    fn remove_log(&self, id: TopicPartition) -> Result<(), LogError> {
        let logs = &self.manager.logs;
        let removed = match self.image.partition(&id) {
            Some(it) if !self.hosts(it) => logs.delete(&id, RemovalReason::Reassigned),
            None if self.image.was_deleted(id.topic) => {
                logs.delete(&id, RemovalReason::TopicDeleted)
            }
            _ => logs.set_aside(&id, "the metadata knows no such partition"),
        };
        ignore_full_disk(&id, removed)
    }

    fn configure(&self, topic: &str) {
        let Some(replicas) = self.replicas.by_name.get(topic) else {
            return;
        };
        let config = self.log_config(topic);
        let min_insync = self.manager.settings.min_insync_replicas(self.image, topic);
        for partition in replicas.partitions.iter().flatten() {
            let registration = self.image.partition(&partition.id());
            partition.configure(
                Arc::clone(&config),
                registration.map(|it| (&**it, min_insync)),
            );
        }
    }
}

fn remote_bounds(remote: &RemoteLog) -> RemoteBounds {
    RemoteBounds {
        log_start: remote.log_start,
        end: remote.end,
        last_epoch: remote.last_epoch,
    }
}

/// Even deleting a log or setting it aside needs some disk space. If there is none, the closed log
/// stays where it is until the next start.
fn ignore_full_disk(id: &TopicPartition, removed: Result<(), LogError>) -> Result<(), LogError> {
    match removed {
        Err(error) if error.is_retriable() => {
            tracing::warn!(partition = %id, %error, "cannot remove the log of a replica before the next start");
            Ok(())
        }
        removed => removed,
    }
}
