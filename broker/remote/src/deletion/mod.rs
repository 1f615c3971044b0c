//! Deletes expired backups, and the objects that nothing needs (rule 14 in
//! `docs/internals/object-storage.md`). Only the controller does this. `plan` decides, [`crate::proof`]
//! checks that, and this file lists, reads and deletes.

mod plan;
#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use chronik_base::ids::{PartitionIndex, TopicId, TopicPartition};
use chronik_base::io::backoff::Backoff;
use chronik_core::metadata::{BackupId, Image, ManifestLocation, MembershipError, ObjectId};
use futures::TryStreamExt as _;
use futures::future::join_all;
use parking_lot::Mutex;
use plan::{DeletionDecision, Plan};

use crate::backup::{self, BackupError, BackupHeader, Backups, NewBackup, while_controller};
use crate::keys;
use crate::manifest::{self, ObjectError};
use crate::ownership::NotOwner;
use crate::proof::{Garbage, ObjectReason, References, Unproven, delete_objects};
use crate::store::{DELETE_BATCH, Store, StoreError};

/// After so many batches in a row have failed, a round ends.
const MAX_FAILED_BATCHES: u32 = 20;
/// How many manifests are read at the same time.
const MAX_MANIFESTS: usize = 8;
/// The most objects that wait for the manifests that decide about them. Each takes 64 bytes.
const MAX_CANDIDATES: usize = 100_000;

#[derive(Debug, thiserror::Error)]
enum DeletionError {
    #[error(transparent)]
    NotOwner(#[from] NotOwner),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Barrier(#[from] MembershipError),
    #[error("cannot tell which objects a backup needs: {0}{advice}", advice = remedy(.0))]
    Backup(#[from] BackupError),
    #[error("cannot tell which objects a partition needs: {0}")]
    Manifest(#[from] ObjectError),
    #[error(transparent)]
    Unproven(#[from] Unproven),
}

fn remedy(error: &BackupError) -> &'static str {
    if matches!(error, BackupError::Damaged { .. }) {
        "; no records are deleted from the store until that backup expires, or you put its object back or delete it"
    } else {
        ""
    }
}

impl DeletionError {
    /// Whether another round may succeed soon.
    fn is_transient(&self) -> bool {
        match self {
            Self::Store(error)
            | Self::Backup(BackupError::Store(error))
            | Self::Manifest(ObjectError::Store(error)) => error.kind.is_outage(),
            Self::NotOwner(reason) => reason.is_undecided(),
            Self::Barrier(_) => true,
            Self::Backup(_) | Self::Manifest(_) | Self::Unproven(_) => false,
        }
    }
}

/// Counts since the node started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DeletionStats {
    pub deleted_objects: u64,
    pub failures: u64,
}

pub struct Deletion {
    backups: Arc<Backups>,
    last_error: Mutex<Option<String>>,
    deleted_objects: AtomicU64,
    failures: AtomicU64,
}

/// For each partition, the last manifest that was read and the number of older objects that it names.
/// While there are no more than that, the manifest isn't read again, so idle partitions cost no request.
type NamedCounts = BTreeMap<TopicPartition, (ObjectId, usize)>;

impl Deletion {
    pub fn new(backups: Arc<Backups>) -> Arc<Self> {
        Arc::new(Self {
            backups,
            last_error: Mutex::default(),
            deleted_objects: AtomicU64::new(0),
            failures: AtomicU64::new(0),
        })
    }

    pub fn stats(&self) -> DeletionStats {
        DeletionStats {
            deleted_objects: self.deleted_objects.load(Ordering::Relaxed),
            failures: self.failures.load(Ordering::Relaxed),
        }
    }

    /// Why the last round failed, if this node is the controller.
    pub fn last_error(&self) -> Option<String> {
        self.last_error.lock().clone()
    }

    /// Never returns.
    pub async fn run(&self) {
        loop {
            while_controller(&*self.backups.context().metadata, |_| self.run_in_term()).await;
            *self.last_error.lock() = None;
        }
    }

    /// A term begins with a round, or frequent elections could put them off for ever.
    async fn run_in_term(&self) {
        let (mut named_counts, mut failures) = (NamedCounts::new(), 0_u32);
        let options = &self.backups.context().options;
        let backoff = Backoff {
            min: options.retry_delay,
            max: options.deletion_interval,
        };
        loop {
            self.backups.until_owner().await;
            let error = self.round(&mut named_counts).await.err();
            if let Some(error) = &error {
                self.failures.fetch_add(1, Ordering::Relaxed);
                tracing::warn!(%error, "could not delete all expired objects");
            }
            *self.last_error.lock() = error.as_ref().map(ToString::to_string);
            let pause = if error.is_some_and(|it| it.is_transient()) {
                failures = failures.saturating_add(1);
                backoff.after(failures)
            } else {
                failures = 0;
                options.deletion_interval
            };
            tokio::time::sleep(pause).await;
        }
    }

    async fn round(&self, named_counts: &mut NamedCounts) -> Result<(), DeletionError> {
        let context = self.backups.context();
        let store = &context.store;
        let listed_topics = list_topics(store).await?;
        let new = self.backup_after(context.metadata.barrier().await?).await;
        let header = &new.backup.header;
        context.ownership.check().await?;

        let kept = self.delete_expired_backups(header).await?;
        // The manifests of the source of a restore went their own way after it.
        if kept.iter().any(|id| id.timeline != header.id.timeline) {
            return Ok(());
        }

        let mut plan = Plan::new(header.id.timeline, listed_topics, new.image.clone());
        let mut references = References::new(header.id.timeline, new.image.clone());
        let mut keep = |image: &Image| {
            plan.keep(image);
            references.add(image);
        };
        keep(&new.backup.image);
        for id in kept {
            keep(&backup::read(store, id).await?.image);
        }
        let mut sweep = Sweep {
            deletion: self,
            present: &new.image,
            references: &references,
            known_counts: std::mem::take(named_counts),
            named_counts,
            candidates: Vec::new(),
            garbage: Vec::new(),
            failed_batches: 0,
            first_error: None,
        };
        sweep.run(&plan).await
    }

    /// Returns the earlier backups that the store still has.
    async fn delete_expired_backups(
        &self,
        newest: &BackupHeader,
    ) -> Result<Vec<BackupId>, DeletionError> {
        let listed: Vec<_> = newest.kept.iter().map(|it| it.id).collect();
        let reason = ObjectReason::BackupExpired {
            newest: newest.id,
            kept: &listed,
        };
        let (mut kept, mut expired) = (Vec::new(), Vec::new());
        let mut objects = self.backups.context().store.list(keys::BACKUPS, None);
        while let Some(object) = objects.try_next().await? {
            match keys::parse_backup(&object.key).filter(|id| *id < newest.id) {
                Some(id) if newest.keeps(id) => kept.push(id),
                Some(_) => expired.push(Garbage::new(object.key, object.size, reason)?),
                None => {}
            }
        }
        for garbage in expired.chunks(DELETE_BATCH) {
            self.delete(garbage).await?;
        }
        Ok(kept)
    }

    /// Waits for a backup whose metadata is newer than this index.
    async fn backup_after(&self, index: u64) -> Arc<NewBackup> {
        let mut backups = self.backups.subscribe();
        let is_newer =
            |it: &Option<Arc<NewBackup>>| it.as_ref().is_some_and(|it| it.image.index() > index);
        let new = backups.wait_for(is_newer).await.ok();
        new.and_then(|it| it.clone())
            .expect("`self` keeps the sender alive")
    }

    async fn delete(&self, garbage: &[Garbage]) -> Result<(), DeletionError> {
        let context = self.backups.context();
        // A round may take long, and another cluster may take the prefix over meanwhile.
        context.ownership.state()?;
        delete_objects(&context.store, garbage).await?;
        self.deleted_objects
            .fetch_add(garbage.len() as u64, Ordering::Relaxed);
        Ok(())
    }
}

/// The topics that have objects. It skips the rest of a topic that fills a page.
async fn list_topics(store: &Store) -> Result<BTreeSet<TopicId>, StoreError> {
    let mut topics = BTreeSet::new();
    let mut after = None;
    loop {
        let page = store.list_page(keys::LOGS, after.as_deref()).await?;
        let topic_of = |key: &str| keys::parse_log_object(key).map(|(id, _)| id.topic);
        topics.extend(page.objects.iter().filter_map(|it| topic_of(&it.key)));
        let Some(last) = page.objects.last().filter(|_| page.has_more) else {
            return Ok(topics);
        };
        after = Some(topic_of(&last.key).map_or_else(
            || last.key.clone(),
            |topic| {
                let partition = PartitionIndex::new(i32::MAX);
                keys::partition_prefix(TopicPartition { topic, partition }) + "z"
            },
        ));
    }
}

/// Objects of one partition that are garbage unless a manifest names them.
struct GarbageCandidates {
    partition: TopicPartition,
    manifest: ManifestLocation,
    /// With their sizes.
    objects: Vec<(ObjectId, u64)>,
}

impl GarbageCandidates {
    /// Leaves only the garbage. Also returns what the manifests name, and the number of older objects that
    /// the oldest one names.
    async fn sift(
        mut self,
        store: &Store,
        present: &Image,
    ) -> Result<(Self, BTreeSet<ObjectId>, usize), ObjectError> {
        let (partition, oldest) = (self.partition, self.manifest);
        let mut named = manifest::load(store, partition, oldest).await?.named();
        let older = named.range(..oldest.object);
        let older = older.filter(|id| id.slot.is_none()).count();
        self.objects.retain(|(id, _)| !named.contains(id));
        // The manifest may have been lost and put back. Those after it then continue an earlier one
        // (rule 26), and may name what it has dropped.
        let newest = present.remote_log(&partition).and_then(|it| it.manifest);
        if let Some(at) = newest.filter(|at| *at != oldest && !self.objects.is_empty()) {
            named.extend(manifest::load(store, partition, at).await?.named());
            self.objects.retain(|(id, _)| !named.contains(id));
        }
        Ok((self, named, older))
    }
}

/// One pass over `logs/`, in bounded memory.
struct Sweep<'a> {
    deletion: &'a Deletion,
    present: &'a Image,
    references: &'a References,
    /// Those of the last round, and of this one.
    known_counts: NamedCounts,
    named_counts: &'a mut NamedCounts,
    candidates: Vec<GarbageCandidates>,
    garbage: Vec<Garbage>,
    /// In a row.
    failed_batches: u32,
    /// The sweep continues after a failed delete request. It skips a partition whose manifest is missing
    /// or damaged, and an object whose reason does not hold.
    first_error: Option<DeletionError>,
}

impl Sweep<'_> {
    async fn run(&mut self, plan: &Plan) -> Result<(), DeletionError> {
        let store = &self.deletion.backups.context().store;
        let mut objects = store.list(keys::LOGS, None);
        while let Some(object) = objects.try_next().await? {
            if let Some((timeline, pack)) = keys::parse_pack(&object.key) {
                if !plan.needs_pack(timeline, pack) {
                    let reason = ObjectReason::PackUnused(self.references);
                    self.discard(object.key, object.size, reason).await?;
                }
                continue;
            }
            // Other files are not ours to delete.
            let Some((partition, id)) = keys::parse_log_object(&object.key) else {
                continue;
            };
            let reason = match plan.decide(partition, id) {
                DeletionDecision::Keep => continue,
                DeletionDecision::DeleteWithTopic => ObjectReason::TopicDeleted(self.references),
                DeletionDecision::DeleteOrphan => ObjectReason::FailedUpload(self.references),
                DeletionDecision::DeleteUnlessNamedBy(manifest) => {
                    self.defer(partition, manifest, (id, object.size)).await?;
                    continue;
                }
            };
            self.discard(object.key, object.size, reason).await?;
        }
        self.decide().await?;
        if !self.garbage.is_empty() {
            self.delete_garbage().await?;
        }
        self.first_error.take().map_or(Ok(()), Err)
    }

    async fn discard(
        &mut self,
        key: String,
        bytes: u64,
        reason: ObjectReason<'_>,
    ) -> Result<(), DeletionError> {
        match Garbage::new(key, bytes, reason) {
            Ok(garbage) => self.garbage.push(garbage),
            Err(error) => {
                self.first_error.get_or_insert(error.into());
            }
        }
        if self.garbage.len() >= DELETE_BATCH {
            self.delete_garbage().await?;
        }
        Ok(())
    }

    async fn delete_garbage(&mut self) -> Result<(), DeletionError> {
        let garbage = std::mem::take(&mut self.garbage);
        match self.deletion.delete(&garbage).await {
            Ok(()) => self.failed_batches = 0,
            Err(error @ DeletionError::Store(_)) if self.failed_batches < MAX_FAILED_BATCHES => {
                self.failed_batches += 1;
                self.first_error.get_or_insert(error);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn defer(
        &mut self,
        partition: TopicPartition,
        manifest: ManifestLocation,
        object: (ObjectId, u64),
    ) -> Result<(), DeletionError> {
        let count: usize = self.candidates.iter().map(|it| it.objects.len()).sum();
        let last = self.candidates.last_mut();
        if let Some(last) = last.filter(|it| it.partition == partition && count < MAX_CANDIDATES) {
            last.objects.push(object);
            return Ok(());
        }
        if count >= MAX_CANDIDATES || self.candidates.len() >= MAX_MANIFESTS {
            self.decide().await?;
        }
        self.candidates.push(GarbageCandidates {
            partition,
            manifest,
            objects: vec![object],
        });
        Ok(())
    }

    /// Reads the manifests, and discards the candidates that they don't name.
    async fn decide(&mut self) -> Result<(), DeletionError> {
        let store = &self.deletion.backups.context().store;
        let mut candidates = std::mem::take(&mut self.candidates);
        candidates.retain(|it| {
            let count = (it.manifest.object, it.objects.len());
            let is_unchanged = self.known_counts.get(&it.partition) == Some(&count);
            if is_unchanged {
                self.named_counts.insert(it.partition, count);
            }
            !is_unchanged
        });
        let mut loads = Vec::new();
        for it in candidates {
            loads.push(it.sift(store, self.present));
        }
        for sifted in join_all(loads).await {
            let (it, named, older) = match sifted {
                Ok(sifted) => sifted,
                Err(error) if error.is_lost() => {
                    self.first_error.get_or_insert(error.into());
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            self.named_counts
                .insert(it.partition, (it.manifest.object, older));
            let reason = ObjectReason::Replaced {
                references: self.references,
                manifest: it.manifest.object,
                named: &named,
            };
            for (object, bytes) in it.objects {
                let key = keys::log_object(it.partition, object);
                self.discard(key, bytes, reason).await?;
            }
        }
        Ok(())
    }
}
