//! The only way to delete an object: [`Garbage::new`] checks its reason, and [`delete_objects`] takes
//! nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::deletion::{self, Amount};
use chronik_base::ids::{TopicId, TopicPartition};
use chronik_core::metadata::{BackupId, Image, ObjectId, PackId, RemoteLog, Timeline};

use super::{
    BACKUP_EXPIRED, DAMAGED_COPY, FAILED_UPLOAD, OBJECT_IN_NO_BACKUP, OLD_SIGN_OF_LIFE,
    TOPIC_IN_NO_BACKUP,
};
use crate::keys;
use crate::store::{Store, StoreError};

/// Why an object is deleted, with the evidence.
#[derive(Clone, Copy)]
pub(crate) enum ObjectReason<'a> {
    /// A backup that the newest one does not keep. `kept` is in order.
    BackupExpired {
        newest: BackupId,
        kept: &'a [BackupId],
    },
    /// Neither the cluster nor a kept backup has its topic.
    TopicDeleted(&'a References),
    /// It is older than `manifest`, the oldest of its partition, and is not among the objects that this and
    /// the present manifest name.
    Replaced {
        references: &'a References,
        manifest: ObjectId,
        named: &'a BTreeSet<ObjectId>,
    },
    /// A pack that no manifest can name, now or later.
    PackUnused(&'a References),
    /// It was never committed, and its leader epoch is over.
    FailedUpload(&'a References),
    /// A restore has copied it to a new prefix, and copies it again. `reserved` is the timeline with which
    /// it holds that prefix, so that nothing else uses the object.
    DamagedCopy { reserved: Option<Timeline> },
    /// The store has taken the next one, which has this key.
    OldSignOfLife(&'a str),
}

/// A deletion that its evidence does not bear out. That is a bug.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{key} is kept, because the reason for its deletion does not hold: {reason}")]
pub(crate) struct Unproven {
    key: String,
    reason: &'static str,
}

/// An object that may be deleted.
#[derive(Debug)]
pub(crate) struct Garbage {
    key: String,
    bytes: u64,
    reason: &'static str,
}

impl Garbage {
    /// `bytes` is 0 if the size is not known.
    pub(crate) fn new(key: String, bytes: u64, reason: ObjectReason<'_>) -> Result<Self, Unproven> {
        match reason.check(&key) {
            (reason, true) => Ok(Self { key, bytes, reason }),
            (reason, false) => Err(Unproven { key, reason }),
        }
    }
}

impl ObjectReason<'_> {
    /// Its name, and whether it holds for this key.
    fn check(self, key: &str) -> (&'static str, bool) {
        let object = |references: &References| {
            keys::parse_log_object(key).filter(|(id, _)| !references.origins.contains(id))
        };
        match self {
            Self::BackupExpired { newest, kept } => {
                let is_expired = |id| id < newest && kept.binary_search(&id).is_err();
                (
                    BACKUP_EXPIRED,
                    keys::parse_backup(key).is_some_and(is_expired),
                )
            }
            Self::TopicDeleted(references) => {
                let topic = object(references).map(|(id, _)| id.topic);
                let holds = topic.is_some_and(|it| !references.topics.contains(&it));
                (TOPIC_IN_NO_BACKUP, holds)
            }
            Self::Replaced {
                references,
                manifest,
                named,
            } => {
                let holds = object(references).is_some_and(|(partition, id)| {
                    let oldest = references.manifests.get(&partition).map(|it| it.0);
                    oldest == Some(manifest)
                        && named.contains(&manifest)
                        && id < manifest
                        && !named.contains(&id)
                });
                (OBJECT_IN_NO_BACKUP, holds)
            }
            Self::PackUnused(references) => {
                let pack = keys::parse_pack(key);
                let holds = pack.is_some_and(|it| references.is_unused(it));
                (OBJECT_IN_NO_BACKUP, holds)
            }
            Self::FailedUpload(references) => {
                let holds = object(references).is_some_and(|it| references.is_orphan(it));
                (FAILED_UPLOAD, holds)
            }
            Self::DamagedCopy { reserved } => {
                let holds = reserved.is_some() && key.starts_with(keys::LOGS);
                (DAMAGED_COPY, holds)
            }
            Self::OldSignOfLife(next) => {
                let holds = key.starts_with(keys::ALIVE) && key != next;
                (OLD_SIGN_OF_LIFE, holds)
            }
        }
    }
}

/// Deletes those of these keys, with their sizes, for which the reason holds. It logs the others.
pub(crate) async fn delete_proven(
    store: &Store,
    objects: impl Iterator<Item = (String, u64)>,
    reason: ObjectReason<'_>,
) -> Result<(), StoreError> {
    let mut garbage = Vec::new();
    for (key, bytes) in objects {
        match Garbage::new(key, bytes, reason) {
            Ok(proven) => garbage.push(proven),
            Err(error) => tracing::error!(%error, "an object is not deleted"),
        }
    }
    delete_objects(store, &garbage).await
}

pub(crate) async fn delete_objects(store: &Store, garbage: &[Garbage]) -> Result<(), StoreError> {
    let keys: Vec<_> = garbage.iter().map(|it| it.key.clone()).collect();
    store.delete(&keys).await?;
    let mut totals = BTreeMap::new();
    for it in garbage {
        let (amount, _) = (totals.entry(it.reason)).or_insert((Amount::default(), &it.key));
        amount.items += 1;
        amount.bytes += it.bytes;
    }
    for (reason, (amount, first)) in totals {
        deletion::count(reason, amount);
        let (objects, bytes) = (amount.items, amount.bytes);
        // These are empty, and go every few seconds.
        if reason == OLD_SIGN_OF_LIFE {
            tracing::debug!(reason, objects, first, "deleted objects");
        } else {
            tracing::info!(reason, objects, bytes, first, "deleted objects");
        }
    }
    Ok(())
}

/// What the cluster and its kept backups refer to.
pub(crate) struct References {
    timeline: Timeline,
    present: Arc<Image>,
    topics: BTreeSet<TopicId>,
    /// The oldest and the newest manifest.
    manifests: BTreeMap<TopicPartition, (ObjectId, ObjectId)>,
    /// The partitions from which a topic is restored.
    origins: BTreeSet<TopicPartition>,
    /// The packs with manifests, and the lowest index of the packs that these name.
    packs: BTreeMap<(Timeline, PackId), u64>,
}

impl References {
    /// `present` is the metadata at the end of the newest backup, which is of this timeline.
    pub(crate) fn new(timeline: Timeline, present: Arc<Image>) -> Self {
        let mut references = Self {
            timeline,
            present: Arc::clone(&present),
            topics: BTreeSet::new(),
            manifests: BTreeMap::new(),
            origins: BTreeSet::new(),
            packs: BTreeMap::new(),
        };
        references.add(&present);
        references
    }

    /// Adds the image of a kept backup.
    pub(crate) fn add(&mut self, image: &Image) {
        self.topics.extend(image.topics().map(|it| it.id));
        self.origins.extend(image.origins().map(|it| it.partition));
        for (partition, log) in image.remote_logs() {
            if let Some(at) = log.manifest_object() {
                let (oldest, newest) = self.manifests.entry(partition).or_insert((at, at));
                (*oldest, *newest) = (at.min(*oldest), at.max(*newest));
            }
        }
        for (_, log) in image.needed_logs() {
            if let Some(at) = log.manifest_object()
                && let Some(slot) = at.slot
            {
                let oldest = self.packs.entry((at.timeline, slot.pack));
                let oldest = oldest.or_insert(slot.oldest_index);
                *oldest = slot.oldest_index.min(*oldest);
            }
        }
    }

    /// Raft refuses a pack from before the last backup (rule 27).
    fn is_unused(&self, (timeline, pack): (Timeline, PackId)) -> bool {
        let last_backup = self.present.last_backup().map(|it| it.id);
        let is_too_old = timeline < self.timeline
            || last_backup.is_some_and(|it| (timeline, pack.index) < (it.timeline, it.index));
        let may_name = |(&(its_timeline, other), &oldest): (&(Timeline, PackId), &u64)| {
            let names_others = oldest < other.index && (oldest..=other.index).contains(&pack.index);
            its_timeline == timeline && (other == pack || names_others)
        };
        is_too_old && !self.packs.iter().any(may_name)
    }

    /// A manifest names nothing that is newer than itself, and Raft refuses one of an earlier leader epoch.
    fn is_orphan(&self, (partition, object): (TopicPartition, ObjectId)) -> bool {
        let epoch = self.present.partition(&partition).map(|it| it.leader_epoch);
        let is_fenced = (object.timeline, Some(object.leader_epoch)) < (self.timeline, epoch);
        let present = self.present.remote_log(&partition);
        let present = present.and_then(RemoteLog::manifest_object);
        let newest = self.manifests.get(&partition).map(|it| it.1);
        // The newest backup may have a later manifest of the schemas, which continues the present one.
        let is_later =
            |it: ObjectId| (it.timeline, Some(it.leader_epoch)) >= (self.timeline, epoch);
        let newest = newest.filter(|it| present.is_none() || !is_later(*it));
        is_fenced && Some(object) > present.max(newest)
    }
}
