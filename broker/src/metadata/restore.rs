//! Makes the first image of a new cluster from the image in a backup (rule 20 in
//! `docs/internals/object-storage.md`).
//!
//! The new cluster has no nodes yet, so its topics begin *unplaced*: they are kept apart from the
//! ordinary ones until the controller has chosen their replicas. No node serves before that.
//!
//! A single topic is restored into a running cluster under a new id. Each of its leaders first copies the
//! objects of its *origin*, the partition in the backup, and then recovers as after any restore (rule 23).

use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, NodeId, ProducerId, TopicId, TopicPartition};
use imbl::{OrdMap, OrdSet};
use uuid::Uuid;

use super::capability::Capability;
use super::command::NewTopic;
use super::image::Image;
use super::remote::{LeaderRecovery, RemoteLog};
use super::timeline::{ClaimState, Timeline, TimelineClaim};
use super::topic_names::TRANSACTION_STATE_TOPIC;
use super::topology::{ClusterVersion, ConfigResource, Topic};

/// How far leader epochs jump for each timeline. The source went on electing after the backup, and
/// its clients ignore metadata with an older epoch than they have seen.
pub(super) const LEADER_EPOCH_JUMP: i32 = 100_000;
/// How far the next producer id jumps for each timeline. Producers of the source keep their ids.
pub(super) const PRODUCER_ID_JUMP: i64 = 1 << 32;

/// The cluster that a restore makes.
#[derive(Debug, Clone)]
pub struct RestoreTarget<'a> {
    pub cluster_id: &'a str,
    pub claim: TimelineClaim,
    /// How many timelines the store has from the backup's on, so at least 1. Each of them may have
    /// used the epochs and ids up to the next jump.
    pub timelines_since: u32,
    pub initial_voters: Vec<NodeId>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestoreCommand {
    /// Creates a topic that begins with the records of one in a backup.
    Topic {
        topic: NewTopic,
        /// The first epoch of all its partitions. No record has a higher one.
        leader_epoch: LeaderEpoch,
        /// The remote logs in the backup, with the ids that the partitions have there.
        logs: Vec<(TopicPartition, RemoteLog)>,
    },
    /// The leader has copied the objects of the partition's origin. Begins a new leader epoch, so that
    /// uploads have higher keys than the copies.
    Copied {
        partition: TopicPartition,
        /// The epoch in which the proposer leads. The command is refused in any other.
        leader_epoch: LeaderEpoch,
        log: RemoteLog,
    },
    /// Lets the restore of a topic leave out the records of objects that are missing or damaged.
    SkipLost(TopicId),
    /// Likewise, and also all records of a partition whose manifest is lost.
    SkipLostManifests(TopicId),
    /// The cluster has created the object of a further timeline, after a restore had taken its prefix,
    /// or after a quorum recovery.
    Reclaim {
        /// The token of the claim that the proposer saw.
        replaces: Uuid,
        timeline: Timeline,
        /// The id of the object, which becomes the token.
        object: Uuid,
        /// Whether objects may have been deleted. The cluster then forgets its backups, and the remote
        /// logs of the topics that are not tiered.
        uploads_anew: bool,
    },
}

/// The partition in a backup whose objects the leader of a restored partition has yet to copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Origin {
    pub partition: TopicPartition,
    pub log: RemoteLog,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("its leader epochs or producer ids are too high to be raised for a new cluster")]
pub struct EpochsExhausted;

/// What remains to be done for a restore.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Restore {
    /// The nodes for which the placement waits.
    pub initial_voters: Vec<NodeId>,
    /// How many nodes the source had. The new cluster is likely to get as many.
    pub source_nodes: u32,
    pub unplaced: OrdMap<TopicId, UnplacedTopic>,
    pub origins: OrdMap<TopicPartition, Origin>,
    /// See [`RestoreCommand::SkipLost`].
    pub skips_lost: OrdSet<TopicId>,
    /// Some of those. See [`RestoreCommand::SkipLostManifests`].
    pub skips_lost_manifests: OrdSet<TopicId>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct UnplacedTopic {
    pub name: Arc<str>,
    pub partitions: u32,
    pub replication_factor: u32,
    /// The first epoch of all its partitions.
    pub leader_epoch: LeaderEpoch,
}

impl UnplacedTopic {
    fn new(topic: &Topic, timelines_since: u32) -> Option<Self> {
        let partitions = || topic.partitions.iter();
        let jump = LEADER_EPOCH_JUMP.checked_mul(i32::try_from(timelines_since).ok()?)?;
        let epoch = partitions().map(|it| it.leader_epoch.get()).max()?;
        // There must be room for the new cluster's own elections.
        let epoch = epoch
            .checked_add(jump)
            .filter(|it| *it <= i32::MAX - LEADER_EPOCH_JUMP)?;
        Some(Self {
            name: Arc::clone(&topic.name),
            partitions: topic.partitions.len() as u32,
            replication_factor: partitions().map(|it| it.target().len()).max()?.max(1) as u32,
            leader_epoch: LeaderEpoch::try_from(epoch).ok()?,
        })
    }
}

impl Image {
    /// The image at index 0 of a cluster that is restored from this one.
    ///
    /// Topics, settings, users, ACLs, quotas and feature levels stay. Whatever concerns the source's
    /// nodes goes, also their own dynamic settings. So do the transactions: a recovering leader ends
    /// those that are open in its log. Mirrors are paused. A read-only restore can't copy objects, so it
    /// lacks the topics that have origins.
    pub fn restored(&self, target: RestoreTarget<'_>) -> Result<Image, EpochsExhausted> {
        let mut image = Image::empty_at(target.cluster_id, ClusterVersion::NEWEST);
        let can_copy = target.claim.state != ClaimState::ReadOnly;
        let can_load = |topic: &Topic| can_copy || !self.is_being_copied(topic);
        for topic in self.topics() {
            if &*topic.name != TRANSACTION_STATE_TOPIC && can_load(topic) {
                let unplaced =
                    UnplacedTopic::new(topic, target.timelines_since).ok_or(EpochsExhausted)?;
                image.restore.unplaced.insert(topic.id, unplaced);
            }
        }
        if can_copy {
            image.restore.origins = self.restore.origins.clone();
        }
        image.restore.initial_voters = target.initial_voters;
        image.restore.source_nodes = self.nodes_for_replicas().count() as u32;
        image.remote_logs = self
            .remote_logs()
            .filter(|(id, _)| image.restore.unplaced.contains_key(&id.topic))
            .map(|(id, log)| (id, *log))
            .collect();
        let stays = |resource: &ConfigResource| match resource {
            ConfigResource::Broker(_) => false,
            ConfigResource::Topic(name) => {
                &**name != TRANSACTION_STATE_TOPIC && self.topic(name).is_none_or(|it| can_load(it))
            }
            _ => true,
        };
        let configs = self.configs.iter().filter(|(resource, _)| stays(resource));
        image.configs = configs
            .map(|(resource, settings)| (resource.clone(), Arc::clone(settings)))
            .collect();
        if !self.supports(Capability::DefaultReplication) {
            image.forget_implied_minimum();
        }
        let next_producer_id = PRODUCER_ID_JUMP
            .checked_mul(i64::from(target.timelines_since))
            .and_then(|jump| self.next_producer_id.get().checked_add(jump));
        image.next_producer_id = ProducerId::new(next_producer_id.ok_or(EpochsExhausted)?);
        image.highest_schema_id = self.highest_schema_id;
        image.deleted_topics.clone_from(&self.deleted_topics);
        image.deleted_names.clone_from(&self.deleted_names);
        image.feature_levels.clone_from(&self.feature_levels);
        image.acls = Arc::clone(&self.acls);
        image.scram_users.clone_from(&self.scram_users);
        image.client_quotas = Arc::clone(&self.client_quotas);
        image.mirrors = self.mirrors.restored();
        image.claim = Some(target.claim);
        Ok(image)
    }

    /// This image without the dynamic settings for which `is_left_out` holds.
    #[must_use]
    pub fn without_configs(&self, is_left_out: impl Fn(&ConfigResource, &str) -> bool) -> Self {
        let mut image = self.clone();
        for (resource, settings) in &self.configs {
            if settings.keys().any(|name| is_left_out(resource, name)) {
                let mut settings = Arc::clone(settings);
                Arc::make_mut(&mut settings).retain(|name, _| !is_left_out(resource, name));
                if settings.is_empty() {
                    image.configs.remove(resource);
                } else {
                    image.configs.insert(resource.clone(), settings);
                }
            }
        }
        image
    }

    /// Gives a topic of a restored image a setting of its own.
    pub fn set_topic_config(&mut self, topic: &Arc<str>, name: &str, value: &str) {
        let resource = ConfigResource::Topic(Arc::clone(topic));
        let settings = self.configs.entry(resource).or_default();
        Arc::make_mut(settings).insert(name.to_owned(), value.to_owned());
    }

    pub fn origin(&self, id: &TopicPartition) -> Option<&Origin> {
        self.restore.origins.get(id)
    }

    pub fn origins(&self) -> impl Iterator<Item = &Origin> {
        self.restore.origins.values()
    }

    /// The remote logs whose objects a restore of this image needs, in the order of their partitions. One
    /// that is also an origin may occur twice.
    pub fn needed_logs(&self) -> Vec<(TopicPartition, RemoteLog)> {
        let own = self.remote_logs().map(|(id, log)| (id, *log));
        let logs = own.chain(self.origins().map(|it| (it.partition, it.log)));
        let mut logs: Vec<_> = logs.filter(|(_, log)| log.manifest.is_some()).collect();
        // Of two with the same manifest, the one with the lower log start needs more.
        logs.sort_by_key(|(id, log)| (*id, log.manifest_object(), log.log_start));
        logs.dedup_by_key(|(id, log)| (*id, log.manifest_object()));
        logs
    }

    /// Whether the restore of a single topic still needs the objects of its backup.
    pub fn has_origins(&self) -> bool {
        !self.restore.origins.is_empty()
    }

    /// Whether a partition is being restored, and may do without objects that are lost. A partition is
    /// restored only once, so the permission never applies to a later recovery.
    pub fn skips_lost_objects(&self, id: &TopicPartition) -> bool {
        self.is_being_restored(id) && self.restore.skips_lost.contains(&id.topic)
    }

    /// Whether it may also do without all its records.
    pub fn skips_lost_manifest(&self, id: &TopicPartition) -> bool {
        self.is_being_restored(id) && self.restore.skips_lost_manifests.contains(&id.topic)
    }

    pub fn is_being_restored(&self, id: &TopicPartition) -> bool {
        self.partition(id)
            .is_some_and(|it| it.recovery == Some(LeaderRecovery::Restore))
    }

    /// Whether a partition of the topic still has an origin.
    pub fn is_being_copied(&self, topic: &Topic) -> bool {
        topic.indexed().any(|(id, _)| self.origin(&id).is_some())
    }

    pub fn is_read_only_restore(&self) -> bool {
        self.claim
            .is_some_and(|it| it.state == ClaimState::ReadOnly)
    }

    /// Whether topics of a restore still wait for their replicas.
    pub fn is_restoring(&self) -> bool {
        !self.restore.unplaced.is_empty()
    }
}
