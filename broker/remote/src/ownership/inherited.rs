//! After a quorum recovery the lost voters have the same claim as this cluster. It begins the next timeline,
//! so that they write and delete nothing if they come back (rule 21). Their backups stay for a retention
//! time, like those of the source of a restore.

use chronik_core::metadata::{BackupId, Command, Image, RestoreCommand, TimelineClaim};

use super::{NotOwner, Ownership, TimelineObject, backup_ids, timelines};
use crate::keys;

impl Ownership {
    /// Any node may do this, also again after a crash. Returns once the image has another claim.
    pub(super) async fn leave_inherited_timeline(
        &self,
        claim: &TimelineClaim,
        image: &Image,
    ) -> Result<(), NotOwner> {
        let recovery = image.lineage().last();
        let recovery = recovery.expect("only a quorum recovery inherits a claim");
        let no_backup = BackupId {
            timeline: claim.timeline,
            index: 0,
        };
        let last_backup = image.last_backup().map_or(no_backup, |it| it.id);
        let newest = timelines(&self.store).await?.pop();
        let newest = newest.ok_or_else(|| self.missing(keys::timeline(claim.timeline)))?;
        let mut object = TimelineObject::read(&self.store, newest).await?;
        if object.claim != recovery {
            // An earlier recovery may have created its object, and not have recorded that.
            if !image.lineage().any(|it| it == object.claim) {
                self.check_object(claim, object)?;
            }
            let next = TimelineObject {
                timeline: newest.next(),
                id: self.rng.uuid(),
                claim: recovery,
                cluster_id: image.cluster_id().to_owned(),
                // By this the lost voters know that they were superseded.
                restored_from: Some(last_backup),
            };
            object = next.create(&self.store).await?;
            if object.claim != recovery {
                return Err(self.in_use(Some(object.cluster_id)));
            }
        }
        // The lost voters may have gone on for longer than they keep backups. They delete a backup before its
        // objects (rule 14), so all that this metadata names is there while a backup from its time is.
        let oldest = backup_ids(&self.store).await?.first().copied();
        let command = Command::Restore(RestoreCommand::Reclaim {
            replaces: claim.token,
            timeline: object.timeline,
            object: object.id,
            uploads_anew: oldest.is_some_and(|it| it > last_backup),
        });
        // After a refusal, the image shows what another node has done meanwhile.
        let outcome = self.metadata.propose(command).await;
        outcome
            .map(drop)
            .map_err(|error| NotOwner::Unreachable(error.to_string()))
    }
}
