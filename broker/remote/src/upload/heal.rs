//! Uploads again what a check has found missing or damaged, as far as the log still has it (rule 26).

use std::ops::Range;
use std::sync::Arc;

use chronik_base::ids::Offset;
use chronik_core::log::LogOffsets;
use chronik_core::metadata::{LostObject, ManifestLocation, ObjectId, RemoteLog};

use super::error::UploadError;
use super::job::Job;
use super::plan::{LogFacts, Plan, Replacement, epoch_before};
use super::source::LogSource;
use crate::format::OpenTransaction;
use crate::manifest::{self, Manifest, ObjectEntry};

/// Whether a log has all records from `start` on that are not deleted.
pub(super) fn is_local(offsets: &LogOffsets, start: Offset) -> bool {
    start.max(offsets.log_start) >= offsets.local_start
}

/// What has to be uploaded again.
pub(super) enum Healing {
    Nothing,
    WholeLog,
    /// These objects of the manifest, and all after its end. Only it lists them, and no page.
    Objects(Manifest, Vec<ObjectId>),
}

impl Job {
    pub(super) async fn plan_healing(
        &self,
        record: &RemoteLog,
        facts: &LogFacts,
    ) -> Result<Healing, UploadError> {
        let context = &self.resources.context;
        let (id, image) = (self.partition.id(), context.metadata.image());
        let lost = image.lost_objects(id);
        let Some(at) = record.manifest else {
            return Ok(Healing::Nothing);
        };
        let is_local = |start| is_local(&facts.offsets, start);
        let is_lost = |object| lost.iter().any(|it| it.object == object);
        let whole_log = || {
            if facts.can_replace(record) {
                Healing::WholeLog
            } else {
                Healing::Nothing
            }
        };
        // Compaction may have removed tombstones from a range, and not yet what they delete (rule 15).
        let is_replaceable =
            |start| !facts.is_compacted && !facts.has_diverged && facts.purged_end <= start;
        let (mut manifest, is_earlier) = match self.load_manifest(at, record.end).await {
            Ok(manifest) => (manifest, false),
            Err(error) if error.is_lost() => {
                let is_usable = |it: &&LostObject| {
                    it.object == at.object && is_local(it.start) && is_replaceable(it.start)
                };
                let Some(earlier) = lost.iter().find(is_usable).and_then(|it| it.earlier) else {
                    return Ok(whole_log());
                };
                let earlier = manifest::load_first_level(&context.store, id, earlier).await?;
                if !self.continues(&earlier, record) {
                    return Ok(whole_log());
                }
                (earlier, true)
            }
            Err(error) => return Err(error.into()),
        };

        // The objects of the pages that may be local move to the first level. A lost page stands for
        // its objects.
        let stays = |page: &&manifest::PageEntry| {
            !is_local(page.start) && (page.end <= facts.offsets.local_start || is_lost(page.id))
        };
        let kept_pages = manifest.pages.iter().take_while(stays).count();
        let mut objects = Vec::new();
        for page in manifest.pages.split_off(kept_pages) {
            if is_lost(page.id) {
                objects.push(page.as_object());
            } else {
                objects.extend(manifest::load_page(&context.store, id, &page).await?);
            }
        }
        objects.append(&mut manifest.objects);
        manifest.objects = objects;

        let objects = manifest.objects.iter();
        let to_replace: Vec<_> = objects
            .filter(|it| is_lost(it.id) && is_local(it.start))
            .collect();
        if to_replace.iter().any(|it| !is_replaceable(it.start)) {
            return Ok(whole_log());
        }
        let mut to_replace: Vec<_> = to_replace.into_iter().map(|it| it.id).collect();
        // The lost manifest may have replaced a small last object (rule 2). If it is put back, rule 14
        // deletes that object, so the new manifest must not name it.
        let small_bytes = self.resources.options.small_object_bytes as u64;
        if let Some(last) = manifest.objects.last_mut()
            && is_earlier
            && last.bytes() < small_bytes
            && last.end > facts.log_start(record)
        {
            if is_local(last.start) && is_replaceable(last.start) {
                to_replace.push(last.id);
            } else {
                match self.copy_object(last, 1).await {
                    Ok(copy) => *last = copy,
                    // It stays named, so the next check reports it.
                    Err(UploadError::Manifest(error)) if error.is_lost() => {
                        tracing::warn!(%error, "an object is lost, and its records are on no disk");
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        let has_only_manifest = manifest.objects.last().is_none_or(|it| it.id != at.object);
        if to_replace.is_empty() && !is_earlier && !(has_only_manifest && is_lost(at.object)) {
            return Ok(Healing::Nothing);
        }
        Ok(Healing::Objects(manifest, to_replace))
    }

    /// Whether the log continues an earlier manifest. That may be from before the remote log was dropped.
    fn continues(&self, earlier: &Manifest, record: &RemoteLog) -> bool {
        let last = epoch_before(self.partition.log(), earlier.end);
        earlier.start <= record.log_start
            && earlier.end <= record.end
            && (last.is_none() || last == earlier.epochs.newest().map(|it| it.epoch))
    }

    /// Carries out [`Healing::Objects`]. The new manifest ends at or after `remote_end`.
    pub(super) async fn heal(
        self: &Arc<Self>,
        mut manifest: Manifest,
        lost: &[ObjectId],
        log_start: Offset,
        remote_end: Offset,
    ) -> Result<(Manifest, ManifestLocation), UploadError> {
        let (topic, partition) = (self.partition.topic(), self.partition.index());
        tracing::warn!(%topic, %partition, "the store has lost objects, so their records are uploaded again");
        self.expire(&mut manifest, log_start).await?;
        for object in std::mem::take(&mut manifest.objects) {
            if !lost.contains(&object.id) {
                manifest.objects.push(object);
                continue;
            }
            let open = self.open_before(&manifest, object.start).await?;
            let range = object.start.max(log_start)..object.end;
            let (new, _) = self.write_range(range, log_start, open).await?;
            manifest.objects.extend(new);
        }
        let in_page = manifest.pages.first().map(|page| page.start);
        let first = in_page.or(manifest.objects.first().map(|it| it.start));
        manifest.start = first.unwrap_or(manifest.end);
        if manifest.end < remote_end {
            let (range, open) = (manifest.end..remote_end, manifest.open.clone());
            let new;
            (new, manifest.open) = self.write_range(range, log_start, open).await?;
            for object in new {
                manifest.push(object);
            }
        }
        self.write_manifest(manifest, None, true).await
    }

    /// The transactions that are open at `start`, where the entries of `manifest` end for now.
    async fn open_before(
        &self,
        manifest: &Manifest,
        start: Offset,
    ) -> Result<Vec<OpenTransaction>, UploadError> {
        let (store, id) = (&self.resources.context.store, self.partition.id());
        let in_index = async {
            let last = match (manifest.objects.last(), manifest.pages.last()) {
                (None, Some(page)) => manifest::load_page(store, id, page).await?.pop(),
                (last, _) => last.copied(),
            };
            let Some(last) = last else { return Ok(None) };
            let index = manifest::load_index(store, id, &last).await;
            index.map(|it| Some(it.open))
        };
        match in_index.await {
            Ok(Some(open)) => Ok(open),
            Err(error) if !error.is_lost() => Err(error.into()),
            // Those that end before the manifest does are found only if they have batches in the range.
            _ => Ok((manifest.open.iter().filter(|it| it.first < start).copied()).collect()),
        }
    }

    /// Returns the objects with exactly these records, and the transactions that are open after them.
    async fn write_range(
        self: &Arc<Self>,
        range: Range<Offset>,
        log_start: Offset,
        open: Vec<OpenTransaction>,
    ) -> Result<(Vec<ObjectEntry>, Vec<OpenTransaction>), UploadError> {
        let plan = Plan {
            log_start,
            replaces: Replacement::Nothing,
            from: range.start,
            upto: range.end,
            max_objects: usize::MAX,
        };
        let block_bytes = self.resources.options.block_bytes;
        let source = LogSource::new(Arc::clone(self.partition.log()), plan, open, block_bytes);
        let (mut entries, last) = self.write_all_but_last(source, plan, range.end).await?;
        let last = last.filter(|it| it.object.index.end == range.end);
        let last = last.ok_or(UploadError::NoBatch(range.end))?;
        let open = last.object.index.open.clone();
        entries.push(Arc::clone(self).put_data(last).await?);
        Ok((entries, open))
    }
}
