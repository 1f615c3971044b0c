//! Makes the first image of a new cluster from a backup (rules 20 and 21 in
//! `docs/internals/object-storage.md`). The node that forms the Raft group calls this before it has any
//! metadata. The records follow later, as each partition's leader recovers.
//!
//! A restore that is interrupted begins again. It may have left an unused timeline, which does no harm.
//!
//! - `watch`: whether the owner of the prefix still runs
//! - `copy`: a restore into another prefix
//! - `reclaim`: takes a prefix back from a restored cluster
//! - `topic`: a single topic, for a cluster that runs

mod copy;
#[cfg(test)]
mod live_source_tests;
#[cfg(test)]
mod pack_tests;
mod reclaim;
#[cfg(test)]
mod tests;
mod topic;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::printable::escape;
use chronik_base::io::rng::Rng;
use chronik_config::{BackupChoice, ConfigLayers, RestoreConfig, RestoreMode};
use chronik_core::metadata::restore::{EpochsExhausted, RestoreTarget};
use chronik_core::metadata::timeline::InvalidBackupName;
use chronik_core::metadata::topic_names::is_internal;
use chronik_core::metadata::{
    BackupId, ClaimState, ConfigResource, Image, Timeline, TimelineClaim,
};
pub use reclaim::{ReclaimError, ReclaimRequest, reclaim};
use tokio::time::Instant;
pub use topic::{BackedUpTopic, FindTopicError, LastBackup, LongerBackup};
use watch::Watcher;

use crate::backup::{self, Backup, BackupError};
use crate::ownership::{TimelineError, TimelineObject, backup_ids, timelines};
use crate::store::{ErrorKind, Operation, Store, StoreError};

/// How long a restore tries again while the store is down. Then the process ends, so that whatever
/// supervises it shows the reason.
const RETRY_TIMEOUT: Duration = Duration::from_mins(2);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How many times an attempt that made progress resets the retry timeout. It is bounded because each backup
/// may expire at the source before it is copied.
const MAX_EXTENSIONS: u32 = 10;

const LEAVE_IT: &str = "set chronik.restore.read.only=true, or name this prefix in chronik.restore.url and an empty one in chronik.remote.url";

/// The cluster to restore into.
#[derive(Debug, Clone)]
pub struct RestoreRequest {
    pub config: RestoreConfig,
    pub cluster_id: String,
    pub initial_voters: Vec<NodeId>,
    /// The store of [`RestoreMode::CopyFrom`].
    pub source: Option<Store>,
    /// The static settings of the node.
    pub layers: ConfigLayers,
    pub backup_interval: Duration,
    pub now_ms: i64,
}

#[cfg(test)]
impl RestoreRequest {
    /// A node with the default settings, long after the last backup.
    pub(crate) fn of_latest(mode: RestoreMode) -> Self {
        let backup = BackupChoice::Latest;
        Self {
            config: RestoreConfig { backup, mode },
            cluster_id: "restored".to_owned(),
            initial_voters: vec![NodeId::FIRST],
            source: None,
            layers: ConfigLayers::default(),
            backup_interval: Duration::from_mins(5),
            now_ms: i64::MAX,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    #[error("chronik.restore.backup is neither `latest` nor a name: {0}")]
    InvalidName(#[from] InvalidBackupName),
    #[error(
        "{0} has no backup; check chronik.remote.url, or remove chronik.restore.backup to start an empty cluster"
    )]
    NoBackups(String),
    #[error(
        "{store} has no backup {id}, or it has expired; the newest is {newest}; see: chronik backup list --config FILE"
    )]
    NoSuchBackup {
        store: String,
        id: BackupId,
        newest: BackupId,
    },
    #[error(
        "{0}; set chronik.restore.backup to the name of another backup; see: chronik backup list --config FILE"
    )]
    Damaged(BackupError),
    #[error("{0}")]
    Newer(BackupError),
    #[error(
        "backup {id} is of cluster {}, and a restore makes a new cluster: set another cluster_id on all nodes",
        escape(cluster_id)
    )]
    SameClusterId { id: BackupId, cluster_id: String },
    #[error("backup {0} cannot be used: {1}")]
    EpochsExhausted(BackupId, EpochsExhausted),
    #[error("another cluster, {}, is being restored from the same store at this moment", escape(.0))]
    AnotherRestore(String),
    #[error(
        "{store} is in use by a cluster that still runs{}; for a drill, {LEAVE_IT}; to replace that cluster, stop it, or set chronik.restore.take.over=true",
        owner.as_ref().map_or_default(|id| format!(", whose id is {}", escape(id)))
    )]
    InUse {
        store: String,
        owner: Option<String>,
    },
    #[error(
        "the cluster that uses {0} may still run, because its next backup is not due yet; if it is gone, set chronik.restore.take.over=true; for a drill, {LEAVE_IT}"
    )]
    MayBeInUse(String),
    #[error(
        "{0} is not empty; with chronik.restore.url, set chronik.remote.url to an empty prefix; to restore the backups that are there, remove chronik.restore.url"
    )]
    NotEmpty(String),
    #[error("backup {0} is too large to be copied")]
    TooLarge(BackupId),
    /// The store refuses this node, so the settings or the permissions must change.
    #[error("{0}")]
    Denied(StoreError),
    /// Trying again may help.
    #[error("{0}")]
    Transient(String),
}

impl From<StoreError> for RestoreError {
    fn from(error: StoreError) -> Self {
        match error.kind {
            ErrorKind::Denied => Self::Denied(error),
            // Also a backup that has expired since it was listed.
            _ => Self::Transient(error.to_string()),
        }
    }
}

impl From<TimelineError> for RestoreError {
    fn from(error: TimelineError) -> Self {
        match error {
            TimelineError::Store(error) => error.into(),
            // The next attempt takes the timeline after it.
            TimelineError::Damaged { .. } => Self::Transient(error.to_string()),
        }
    }
}

impl From<BackupError> for RestoreError {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Store(error) => error.into(),
            BackupError::Damaged { .. } => Self::Damaged(error),
            BackupError::Newer { .. } => Self::Newer(error),
        }
    }
}

/// Finds and checks the backup, claims the next timeline unless the restore is read-only, and returns
/// the image from which the new cluster begins. An unusable backup changes nothing in the store.
pub async fn first_image(
    store: &Store,
    request: &RestoreRequest,
    rng: &Rng,
) -> Result<Image, RestoreError> {
    let (mut deadline, mut extensions) = (None, 0);
    let restore = Restore {
        store,
        request,
        rng,
    };
    loop {
        let written = store.stats(Operation::Put).bytes;
        let result = restore.attempt().await;
        if store.stats(Operation::Put).bytes > written && extensions < MAX_EXTENSIONS {
            (deadline, extensions) = (None, extensions + 1);
        }
        match result {
            Err(RestoreError::Transient(error)) if may_retry(&mut deadline) => {
                tracing::warn!(%error, "cannot restore the backup yet; retrying");
                tokio::time::sleep(RETRY_DELAY).await;
            }
            result => return result,
        }
    }
}

/// To be called after each failure. The time counts from the first, because an attempt may take long.
fn may_retry(deadline: &mut Option<Instant>) -> bool {
    Instant::now() < *deadline.get_or_insert_with(|| Instant::now() + RETRY_TIMEOUT)
}

struct Restore<'a> {
    store: &'a Store,
    request: &'a RestoreRequest,
    rng: &'a Rng,
}

impl Restore<'_> {
    /// The store that has the backup.
    fn source(&self) -> &Store {
        self.request.source.as_ref().unwrap_or(self.store)
    }

    async fn attempt(&self) -> Result<Image, RestoreError> {
        let kept = backup::kept(self.source()).await?;
        let backup = backup::read(self.source(), self.choose(&kept)?).await?;
        let id = backup.header.id;
        if backup.header.cluster_id == self.request.cluster_id {
            let cluster_id = backup.header.cluster_id;
            return Err(RestoreError::SameClusterId { id, cluster_id });
        }
        let next = self.prepare(&backup).await?;
        let is_read_only = self.request.config.mode == RestoreMode::ReadOnly;
        let claim = TimelineClaim {
            timeline: if is_read_only { id.timeline } else { next },
            token: self.rng.uuid(),
            state: if is_read_only {
                ClaimState::ReadOnly
            } else {
                ClaimState::Confirmed
            },
            restored_from: Some(id),
        };
        let image = backup.image.restored(RestoreTarget {
            cluster_id: &self.request.cluster_id,
            claim,
            timelines_since: (next.get() - id.timeline.get()).max(1),
            initial_voters: self.request.initial_voters.clone(),
        });
        let mut image = image.map_err(|why| RestoreError::EpochsExhausted(id, why))?;
        self.keep_defaults(&backup, &mut image);
        if !is_read_only {
            self.take_over(&claim, id).await?;
        }
        log(&backup, &claim);
        Ok(image)
    }

    /// Makes sure that the prefix may be taken, and has the backup. Returns its next timeline.
    async fn prepare(&self, backup: &Backup) -> Result<Timeline, RestoreError> {
        let (request, own) = (self.request, backup.header.id.timeline);
        // Before any wait, so that of two restores at the same time only one gets it.
        let next = newest_timeline(self.source()).await?.unwrap_or(own).next();
        if let Some(source) = &request.source {
            let reserved = match self.reserved_timeline(source).await? {
                Some(reserved) if reserved > own => reserved,
                Some(_) => return Err(RestoreError::NotEmpty(self.store.name().to_owned())),
                None => self.reserve(source, backup, next).await.map(|()| next)?,
            };
            self.copy(source, backup, reserved).await?;
            // A second process with the same settings may have finished meanwhile.
            self.reserved_timeline(source).await?;
            let newest = newest_timeline(self.store).await?.unwrap_or(reserved);
            return Ok(newest.max(next).next());
        }
        if request.config.mode == RestoreMode::TakeOverIfUnused {
            let watcher = Watcher {
                store: self.store,
                cluster_id: &request.cluster_id,
                backup_interval: request.backup_interval,
                now_ms: request.now_ms,
            };
            watcher.until_unused().await?;
        }
        Ok(next)
    }

    /// Gives the topics those defaults of the source as their own settings that this cluster has not.
    fn keep_defaults(&self, backup: &Backup, image: &mut Image) {
        // The image has no settings of single nodes.
        let layers = self.request.layers.with_image(image, NodeId::FIRST);
        let can_copy = !image.is_read_only_restore();
        let restored: Vec<_> = backup
            .image
            .topics()
            .filter(|it| !is_internal(&it.name) && (can_copy || !backup.image.is_being_copied(it)))
            .collect();
        for (name, value) in layers.defaults_to_keep(&backup.topic_defaults) {
            let mut topics = 0;
            for topic in &restored {
                let resource = ConfigResource::Topic(Arc::clone(&topic.name));
                if image.config(&resource, &name).is_none() {
                    image.set_topic_config(&topic.name, &name, &value);
                    topics += 1;
                }
            }
            let why = if backup.topic_defaults.is_empty() {
                "the backup does not say which default they had, and this node has no log.retention.ms"
            } else {
                "this node has another default than their cluster had"
            };
            if topics > 0 {
                tracing::warn!(
                    topics,
                    "restored topics get the setting {name}={value}, because {why}"
                );
            }
        }
    }

    fn choose(&self, kept: &[BackupId]) -> Result<BackupId, RestoreError> {
        let wanted = match &self.request.config.backup {
            BackupChoice::Latest => None,
            BackupChoice::Named(name) => Some(name.parse()?),
        };
        let store = self.source().name().to_owned();
        let Some(&newest) = kept.last() else {
            return Err(RestoreError::NoBackups(store));
        };
        match wanted.unwrap_or(newest) {
            id if kept.contains(&id) => Ok(id),
            id => Err(RestoreError::NoSuchBackup { store, id, newest }),
        }
    }

    /// Creates the timeline's object.
    ///
    /// A source that still runs lets a backup expire, then checks that it is the owner, and only then
    /// deletes. So a backup that is still kept after the claim loses no object (rule 14).
    async fn take_over(&self, claim: &TimelineClaim, id: BackupId) -> Result<(), RestoreError> {
        let object = TimelineObject {
            timeline: claim.timeline,
            id: claim.token,
            claim: claim.token,
            cluster_id: self.request.cluster_id.clone(),
            restored_from: Some(id),
        };
        let stored = object.create(self.store).await?;
        if stored.id != claim.token {
            // A put that has failed may still take effect.
            return Err(if stored.cluster_id == object.cluster_id {
                RestoreError::Transient("an earlier attempt has taken the timeline".to_owned())
            } else {
                RestoreError::AnotherRestore(stored.cluster_id)
            });
        }
        if self.request.source.is_some() || backup::kept(self.store).await?.contains(&id) {
            Ok(())
        } else {
            Err(RestoreError::Transient(format!(
                "backup {id} has just expired"
            )))
        }
    }
}

/// The newest timeline that a store knows of. A copy of a bucket may lack `timelines/`.
async fn newest_timeline(store: &Store) -> Result<Option<Timeline>, StoreError> {
    let of_backups = backup_ids(store).await?.pop().map(|id| id.timeline);
    Ok(timelines(store).await?.pop().max(of_backups))
}

/// Says what is restored, and what is not.
fn log(backup: &Backup, claim: &TimelineClaim) {
    let header = &backup.header;
    tracing::info!(
        backup = %header.id,
        time_ms = header.time_ms,
        source = header.cluster_id,
        topics = header.topics,
        partitions = header.partitions,
        timeline = %claim.timeline,
        read_only = claim.state == ClaimState::ReadOnly,
        "restoring a backup"
    );
    if let Some(first) = backup.behind.first() {
        tracing::warn!(
            partitions = header.partitions_behind,
            "the backup lacks the newest records of some partitions, such as {}-{}: {}",
            first.topic,
            first.partition,
            first.reason
        );
    }
    if header.group_offsets_time_ms.is_none() {
        tracing::warn!(
            "the backup has no offsets of groups, or only some: no backup had been complete yet, or it was taken with chronik.backup.enable=false and has only the records of tiered topics"
        );
    }
    if let Some(first) = backup.topics_not_copied.first() {
        tracing::warn!(
            topics = backup.topics_not_copied.len(),
            first,
            "the backup lacks the newer records of topics with remote.log.copy.disable"
        );
    }
    for topic in backup.image.topics() {
        if claim.state == ClaimState::ReadOnly && backup.image.is_being_copied(topic) {
            tracing::warn!(
                topic = %topic.name,
                "a read-only restore leaves out a topic that was itself being restored during the backup"
            );
        }
    }
    for resource in backup.image.config_resources() {
        if let ConfigResource::Broker(node) = resource {
            let settings = backup.image.configs(resource);
            let names: Vec<&str> = settings.map(|(name, _)| name).collect();
            tracing::warn!(%node, ?names, "the dynamic settings of a single node are not restored");
        }
    }
}
