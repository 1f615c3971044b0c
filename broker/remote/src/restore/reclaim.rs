//! Takes a prefix back from a cluster that was restored from it by mistake (rule 21). That cluster's
//! backups stay for a retention time, like those of the source of a restore.

use chronik_base::io::printable::escape;
use chronik_core::metadata::propose::{CommandError, propose};
use chronik_core::metadata::{
    BackupId, Capability, Command, Image, RestoreCommand, Timeline, TimelineClaim,
};

use super::watch::Watcher;
use super::{RestoreError, newest_timeline};
use crate::backup::{self, BackupContext};
use crate::ownership::{NotOwner, TimelineError, TimelineObject};
use crate::proof::{GivenUp, count_given_up};
use crate::store::{ErrorKind, Store};

/// What the administrator allows.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReclaimRequest {
    /// The other cluster may still run.
    pub force: bool,
    /// Objects of tiered topics may be gone.
    pub accept_loss: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReclaimError {
    #[error("no restore has taken the prefix from this cluster: {0}")]
    NotSuperseded(#[from] NotOwner),
    #[error(
        "this needs cluster version {}; see: chronik cluster upgrade",
        Capability::SignsOfLife.since()
    )]
    ClusterVersionTooOld,
    #[error("{0} is not the store that this cluster has written to; correct chronik.remote.url")]
    OtherStore(String),
    #[error("the other cluster still writes to the prefix, or may; stop it, or add --force")]
    InUse,
    #[error(
        "the other cluster may have deleted objects of this one, and topic {} is tiered; copy what the disks have of the tiered topics, and then add --accept-loss",
        escape(.0)
    )]
    Tiered(String),
    #[error("the metadata has not recorded it, so repeat the command: {0}")]
    NotRecorded(String),
    #[error(transparent)]
    Store(RestoreError),
}

impl<T: Into<RestoreError>> From<T> for ReclaimError {
    fn from(error: T) -> Self {
        match error.into() {
            RestoreError::InUse { .. } | RestoreError::MayBeInUse(_) => Self::InUse,
            error => Self::Store(error),
        }
    }
}

/// Makes the cluster the owner again, and returns its timeline. Does nothing if it is the owner. `latest`
/// means the other cluster's data until the next backup.
pub async fn reclaim(
    context: &BackupContext,
    request: ReclaimRequest,
    object_id: uuid::Uuid,
) -> Result<Timeline, ReclaimError> {
    match context.ownership.check().await {
        Err(NotOwner::Superseded { .. } | NotOwner::LaterBackup { .. }) => {}
        state => return Ok(state?),
    }
    // The other cluster may have deleted all by which this one recognises its store.
    let context = &BackupContext {
        store: context.store.without_identity(),
        ..context.clone()
    };
    let (store, image) = (&context.store, context.metadata.image());
    let claim = *image.timeline_claim().ok_or(NotOwner::Unchecked)?;
    if !image.supports(Capability::SignsOfLife) {
        return Err(ReclaimError::ClusterVersionTooOld);
    }
    if !is_store_of(store, &claim).await? {
        return Err(ReclaimError::OtherStore(store.name().to_owned()));
    }
    may_have_lost_objects(context, &claim, request).await?;
    let newest = newest_timeline(store).await?.unwrap_or(claim.timeline);
    if !request.force {
        let watcher = Watcher {
            store,
            cluster_id: image.cluster_id(),
            backup_interval: context.options.interval,
            now_ms: context.clock.wall_ms(),
        };
        watcher.until_unused().await?;
    }
    let object = TimelineObject {
        timeline: newest.next(),
        id: object_id,
        claim: object_id,
        cluster_id: image.cluster_id().to_owned(),
        // By this the other cluster knows that it was superseded.
        restored_from: Some(last_backup(&image, &claim)),
    };
    if object.create(store).await?.id != object_id {
        return Err(ReclaimError::InUse);
    }
    // Again after the claim, which stops the other cluster's deletions (rule 14).
    let uploads_anew = may_have_lost_objects(context, &claim, request).await?;
    let command = Command::Restore(RestoreCommand::Reclaim {
        replaces: claim.token,
        timeline: object.timeline,
        object: object_id,
        uploads_anew,
    });
    propose(&*context.metadata, command)
        .await
        .map_err(|error| {
            ReclaimError::NotRecorded(match error {
                CommandError::NotCommitted(why) => why.to_string(),
                CommandError::Refused(why) => why.to_string(),
            })
        })?;
    let (before, after) = (&image, &context.metadata.image());
    count_given_up(GivenUp::Prefix { before, after });
    Ok(context.ownership.check().await?)
}

/// Whether the claim was made in this store. If the timeline's object is lost, a backup tells.
async fn is_store_of(store: &Store, claim: &TimelineClaim) -> Result<bool, RestoreError> {
    match TimelineObject::read(store, claim.timeline).await {
        Ok(object) => return Ok(object.id == claim.token),
        Err(TimelineError::Store(error)) if error.kind != ErrorKind::NotFound => {
            return Err(error.into());
        }
        Err(error) => tracing::warn!(%error, "the object of this cluster's timeline is lost"),
    }
    let mut kept = backup::kept(store).await?.into_iter();
    let Some(id) = kept.rfind(|id| id.timeline == claim.timeline) else {
        return Ok(false);
    };
    let image = backup::read(store, id).await?.image;
    Ok(image.timeline_claim().map(|it| it.token) == Some(claim.token))
}

fn last_backup(image: &Image, claim: &TimelineClaim) -> BackupId {
    let none = BackupId {
        timeline: claim.timeline,
        index: 0,
    };
    image.last_backup().map_or(none, |last| last.id)
}

/// A restored cluster deletes no records while it keeps a backup of an earlier timeline (rule 14). A backup
/// that this cluster does not know means that it runs on an old copy of its directories.
async fn may_have_lost_objects(
    context: &BackupContext,
    claim: &TimelineClaim,
    request: ReclaimRequest,
) -> Result<bool, ReclaimError> {
    let mut kept = backup::kept(&context.store).await?.into_iter();
    let newest_own = kept.rfind(|id| id.timeline == claim.timeline);
    let image = context.metadata.image();
    if newest_own.is_some_and(|id| id <= last_backup(&image, claim)) {
        return Ok(false);
    }
    match image.tiered_topics().next() {
        Some(topic) if !request.accept_loss => Err(ReclaimError::Tiered(topic.to_owned())),
        _ => Ok(true),
    }
}
