//! Makes the first image of a new cluster from a backup (rules 20 and 21 in
//! `docs/internals/object-storage.md`). The node that forms the Raft group calls this before it has any
//! metadata. The records follow later, as each partition's leader recovers.
//!
//! A restore that is interrupted begins again. It may have left an unused timeline, which does no harm.

#[cfg(test)]
mod tests;

use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::printable::escape;
use chronik_base::io::rng::Rng;
use chronik_config::{BackupChoice, RestoreConfig};
use chronik_core::metadata::restore::{EpochsExhausted, RestoreTarget};
use chronik_core::metadata::timeline::InvalidBackupName;
use chronik_core::metadata::{
    BackupId, ClaimState, ConfigResource, Image, Timeline, TimelineClaim,
};
use tokio::time::Instant;

use crate::backup::{self, Backup, BackupError};
use crate::ownership::{TimelineError, TimelineObject, timelines};
use crate::store::{ErrorKind, Store, StoreError};

/// How long a restore tries again while the store is down. Then the process ends, so that whatever
/// supervises it shows the reason.
const RETRY_TIMEOUT: Duration = Duration::from_mins(2);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The cluster to restore into.
#[derive(Debug, Clone)]
pub struct RestoreRequest {
    pub config: RestoreConfig,
    pub cluster_id: String,
    pub initial_voters: Vec<NodeId>,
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
        "{store} has no backup {id}, or it has expired; the newest is {newest}; see: chronik backup list"
    )]
    NoSuchBackup {
        store: String,
        id: BackupId,
        newest: BackupId,
    },
    #[error(
        "{0}; set chronik.restore.backup to the name of another backup; see: chronik backup list"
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
    let deadline = Instant::now() + RETRY_TIMEOUT;
    let restore = Restore {
        store,
        request,
        rng,
    };
    loop {
        match restore.attempt().await {
            Err(RestoreError::Transient(error)) if Instant::now() < deadline => {
                tracing::warn!(%error, "cannot restore the backup yet; retrying");
                tokio::time::sleep(RETRY_DELAY).await;
            }
            result => return result,
        }
    }
}

struct Restore<'a> {
    store: &'a Store,
    request: &'a RestoreRequest,
    rng: &'a Rng,
}

impl Restore<'_> {
    async fn attempt(&self) -> Result<Image, RestoreError> {
        let kept = backup::kept(self.store).await?;
        let backup = backup::read(self.store, self.choose(&kept)?).await?;
        let id = backup.header.id;
        if backup.header.cluster_id == self.request.cluster_id {
            let cluster_id = backup.header.cluster_id;
            return Err(RestoreError::SameClusterId { id, cluster_id });
        }
        // A copy of the bucket may lack `timelines/`.
        let used = kept
            .iter()
            .map(|it| it.timeline)
            .chain(timelines(self.store).await?);
        let next = used.fold(id.timeline, Timeline::max).next();
        let is_read_only = self.request.config.is_read_only;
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
        let image = image.map_err(|why| RestoreError::EpochsExhausted(id, why))?;
        if !is_read_only {
            self.take_over(&claim, id).await?;
        }
        log(&backup, &claim);
        Ok(image)
    }

    fn choose(&self, kept: &[BackupId]) -> Result<BackupId, RestoreError> {
        let wanted = match &self.request.config.backup {
            BackupChoice::Latest => None,
            BackupChoice::Named(name) => Some(name.parse()?),
        };
        let store = self.store.name().to_owned();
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
        if backup::kept(self.store).await?.contains(&id) {
            Ok(())
        } else {
            Err(RestoreError::Transient(format!(
                "backup {id} has just expired"
            )))
        }
    }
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
    for resource in backup.image.config_resources() {
        if let ConfigResource::Broker(node) = resource {
            let settings = backup.image.configs(resource);
            let names: Vec<&str> = settings.map(|(name, _)| name).collect();
            tracing::warn!(%node, ?names, "the dynamic settings of a single node are not restored");
        }
    }
}
