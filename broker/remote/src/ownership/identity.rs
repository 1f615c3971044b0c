//! How a node recognises its cluster's store between two checks of the ownership (rule 28).

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use chronik_core::metadata::{ClaimState, Image, Timeline, TimelineClaim};
use parking_lot::Mutex;
use uuid::Uuid;

use super::{NotOwner, Ownership, TimelineError, TimelineObject};
use crate::keys;
use crate::store::{ErrorKind, Failure, Identity, Store};

/// A backup begins with the checksums of all its parts, so these bytes tell it from any other.
const FINGERPRINT_BYTES: u64 = 28;

/// The cluster's store has its timeline, and is not a copy from before its last backup.
struct ClusterIdentity {
    ownership: Arc<Ownership>,
    /// The token of the claim, and the first bytes of a backup that was found together with its timeline.
    /// While that backup is the last one, a verification takes one request.
    known: Mutex<Option<(Uuid, Bytes)>>,
}

impl Ownership {
    /// The store for all of a node's work on its cluster's objects.
    pub fn verified_store(self: &Arc<Self>) -> Store {
        self.store.with_identity(Arc::new(ClusterIdentity {
            ownership: Arc::clone(self),
            known: Mutex::default(),
        }))
    }
}

impl ClusterIdentity {
    async fn find(&self, claim: &TimelineClaim, image: &Image) -> Result<(), NotOwner> {
        let ownership = &self.ownership;
        let fingerprint = self.fingerprint(claim.timeline, image).await?;
        let found = fingerprint.map(|bytes| (claim.token, bytes));
        if found.is_some() && found == *self.known.lock() {
            return Ok(());
        }
        match TimelineObject::read(&ownership.store, claim.timeline).await {
            Err(TimelineError::Store(error)) if error.kind == ErrorKind::NotFound => {
                return Err(ownership.missing(error.key));
            }
            object => ownership.check_object(claim, object?)?,
        }
        *self.known.lock() = found;
        Ok(())
    }

    /// `None` if the timeline has no backup yet, or the last one can't be read.
    async fn fingerprint(
        &self,
        timeline: Timeline,
        image: &Image,
    ) -> Result<Option<Bytes>, NotOwner> {
        let Some(last) = image.last_backup().filter(|it| it.id.timeline == timeline) else {
            return Ok(None);
        };
        let (ownership, key) = (&self.ownership, keys::backup(last.id));
        match ownership.store.get_range(&key, 0..FINGERPRINT_BYTES).await {
            Ok(bytes) => Ok(Some(bytes)),
            // It may have expired, if this node is behind. Then there is a newer one.
            Err(error) if error.kind == ErrorKind::NotFound => {
                ownership.newest_backup(timeline, image).await.map(|_| None)
            }
            Err(error) if error.kind.is_outage() => Err(error.into()),
            // The checks of the backups report this, and the next backup replaces it.
            Err(_) => Ok(None),
        }
    }
}

#[async_trait]
impl Identity for ClusterIdentity {
    async fn verify(&self) -> Result<(), Failure> {
        let image = self.ownership.metadata.image();
        // A cluster with another claim has no object in `timelines/`, and writes nothing.
        let has_object = |claim: &&TimelineClaim| {
            !matches!(claim.state, ClaimState::Pending | ClaimState::ReadOnly)
        };
        let Some(claim) = image.timeline_claim().filter(has_object) else {
            return Ok(());
        };
        match self.find(claim, &image).await {
            Ok(()) => Ok(()),
            Err(NotOwner::Unreachable(reason)) => Err(Failure::new(ErrorKind::Transient, reason)),
            Err(reason) => {
                if self.ownership.state().is_ok() {
                    self.ownership.check_now.notify_one();
                }
                Err(Failure::new(ErrorKind::WrongStore, reason.to_string()))
            }
        }
    }
}
