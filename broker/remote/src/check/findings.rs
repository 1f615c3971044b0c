//! Adds the earlier backups to what a check has found in the newest, and makes its result.

use std::collections::BTreeSet;

use chronik_base::ids::TopicPartition;
use chronik_core::metadata::{
    BackupCheck, BackupId, BackupRecord, Image, MAX_REMOTE_COMMITS, ObjectId,
};

use super::sample::{Budget, Place, newest_losses};
use super::scan::{self, Scan, Verdict};
use super::{LostObjects, is_lasting};
use crate::backup::{self, Backup, BackupFailure, BackupHeader};
use crate::manifest::ObjectEntry;
use crate::store::Store;

/// The most damaged backups that the metadata names, beside the last verified one.
const MAX_DAMAGED: usize = 1000;

/// What one check has found so far.
pub(super) struct Findings<'a> {
    pub(super) store: &'a Store,
    /// The metadata when the check began.
    pub(super) image: &'a Image,
    pub(super) newest: &'a Backup,
    /// The objects that earlier checks have found lost.
    pub(super) known: &'a LostObjects,
    /// That of the newest backup.
    pub(super) scan: Scan,
    pub(super) damaged: BTreeSet<BackupId>,
    pub(super) whole: Vec<BackupRecord>,
    /// Why the first object could not be read that is not known to be lost.
    pub(super) error: Option<BackupFailure>,
}

impl Findings<'_> {
    pub(super) fn note(&mut self, header: &BackupHeader, verdict: Verdict) {
        match verdict {
            Verdict::Whole if self.is_of_this_history(header) => self.whole.push(header.record()),
            Verdict::Whole | Verdict::Unread => {}
            Verdict::Damaged => {
                self.damaged.insert(header.id);
            }
        }
    }

    /// The others are of clusters that went their own way, such as a drill that took the prefix.
    fn is_of_this_history(&self, header: &BackupHeader) -> bool {
        let source = self.image.timeline_claim().and_then(|it| it.restored_from);
        header.cluster_id == self.image.cluster_id()
            || source.is_some_and(|it| it.timeline == header.id.timeline && header.id <= it)
    }

    /// Checks what an earlier backup does not share with the newest. The downloads go on at `place`.
    pub(super) async fn add_earlier(
        &mut self,
        id: BackupId,
        budget: &mut Budget,
        place: &mut Place,
    ) -> Result<(), BackupFailure> {
        let backup = match read(self.store, id).await {
            Ok(Some(backup)) => backup,
            Ok(None) => {
                self.damaged.insert(id);
                return Ok(());
            }
            Err(error) if is_lasting(&error) => {
                self.error.get_or_insert(error);
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        let (newest, known) = (&self.scan, self.known);
        let (mut verdict, mut logs) = (Verdict::Whole, backup.image.needed_logs());
        logs.retain(|(partition, log)| {
            let at = log.manifest_object().expect("each has a manifest");
            let shared = newest.verdicts.get(&(*partition, at)).copied();
            verdict = verdict.max(shared.unwrap_or(Verdict::Whole));
            shared.is_none()
        });
        let (from, mut next) = (*place, Place::End);
        let mut downloads = |partition: TopicPartition, object: &ObjectEntry| {
            let key = (partition, object.id);
            if newest.lost.contains_key(&key) || known.contains_key(&key) {
                return true;
            }
            if newest.unread.contains(&key) {
                verdict = verdict.max(Verdict::Unread);
                return false;
            }
            let oldest = newest.oldest_objects.get(&partition);
            let is_own = oldest.is_none_or(|oldest| object.id < *oldest)
                || Some(object.id) == manifest_of(&backup.image, partition);
            let at = Place::Before(partition, object.start);
            if !is_own || at < from || next != Place::End {
                return false;
            }
            let has_room = budget.take(object, 0);
            if !has_room {
                next = at;
            }
            has_room
        };
        let mut own = Scan::default();
        scan::run(&mut own, self.store, logs, &mut downloads).await?;
        *place = next;
        self.note(&backup.header, verdict.max(own.verdict()));
        self.offer_manifests(&backup, &own);
        if let Some(error) = own.error {
            self.error.get_or_insert(error.into());
        }
        Ok(())
    }

    /// Names the intact manifests of an earlier backup for those that are lost, unless a newer one is known.
    fn offer_manifests(&mut self, backup: &Backup, own: &Scan) {
        for &(partition, object) in &self.scan.lost_manifests {
            // After the reset of a mirror topic, or a restore, earlier manifests have other records.
            let continues = backup.header.id.timeline == self.newest.header.id.timeline
                && [&self.newest.image, &backup.image]
                    .iter()
                    .all(|it| it.mirror_topic(partition.topic).is_none());
            if let Some(lost) = self.scan.lost.get_mut(&(partition, object))
                && let Some(log) = backup.image.remote_log(&partition)
                && let Some(at) = log.manifest
                && continues
                && own.intact_manifests.contains(&(partition, at.object))
                && at.object < object
                && lost.earlier.is_none_or(|it| it.object < at.object)
            {
                (lost.start, lost.earlier) = (log.end, Some(at));
            }
        }
    }

    /// The result, for the backups that `last` keeps. `turn` counts the checks.
    pub(super) fn check(&self, last: &BackupHeader, turn: usize, time_ms: i64) -> BackupCheck {
        let is_kept = |id: BackupId| last.id == id || last.keeps(id);
        let former = self.image.backup_check().and_then(|it| it.verified);
        let former = former.filter(|it| is_kept(it.id));
        let whole = self.whole.iter().copied().chain(former);
        let whole = whole.filter(|it| is_kept(it.id) && !self.damaged.contains(&it.id));
        // If an old object is lost, all backups lack it. The former one still has the best of the rest.
        let verified = whole.max_by_key(|it| it.id).or(former);

        let mut damaged = self.damaged.clone();
        damaged.retain(|id| is_kept(*id));
        if let Some(&first) = damaged.iter().nth_back(MAX_DAMAGED - 1) {
            damaged.retain(|id| *id >= first || verified.is_some_and(|it| it.id == *id));
        }
        BackupCheck {
            backup: self.newest.header.id,
            time_ms,
            verified,
            damaged: damaged.into_iter().collect(),
            lost: newest_losses(&self.scan.lost, MAX_REMOTE_COMMITS, turn),
        }
    }
}

/// `None` if the backup's own object is missing or damaged.
pub(super) async fn read(store: &Store, id: BackupId) -> Result<Option<Backup>, BackupFailure> {
    match backup::read(store, id).await {
        Err(error) if error.is_lost() => {
            tracing::warn!(%error, "a backup is lost, or has just expired");
            Ok(None)
        }
        read => Ok(Some(read?)),
    }
}

pub(super) fn manifest_of(image: &Image, partition: TopicPartition) -> Option<ObjectId> {
    image.remote_log(&partition)?.manifest_object()
}
