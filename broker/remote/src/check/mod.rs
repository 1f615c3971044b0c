//! Checks that the kept backups restore, and records the result in the metadata (rule 25 in
//! `docs/internals/object-storage.md`). Only the controller does this. The leaders then upload again what
//! is lost.
//!
//! - `sample`: which objects a check downloads. No I/O.
//! - `scan`: finds the lost objects of one backup
//! - this file: when to check, and which backups

mod sample;
mod scan;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use chronik_base::ids::TopicPartition;
use chronik_core::metadata::{
    BackupCheck, BackupId, BackupRecord, ClusterVersion, Command, Image, LostObject,
    MAX_REMOTE_COMMITS, ObjectId, RemoteLog,
};
use parking_lot::Mutex;
use sample::{Budget, Slice};
use scan::Scan;
use tokio::time::Instant;

use crate::Backoff;
use crate::backup::{self, Backup, BackupFailure, Backups, NewBackup, while_controller};
use crate::manifest::ObjectEntry;
use crate::ownership::backup_ids;
use crate::store::Store;

/// The most damaged backups that the metadata names.
const MAX_DAMAGED: usize = 1000;

type LostObjects = BTreeMap<(TopicPartition, ObjectId), LostObject>;

/// The checks of a cluster's backups, on one of its nodes.
pub struct Checks {
    backups: Arc<Backups>,
    last_error: Mutex<Option<String>>,
    failures: AtomicU64,
}

/// What a check leaves for the next one of its term.
#[derive(Default)]
struct Progress {
    checked: Option<Arc<NewBackup>>,
    lost: LostObjects,
    /// The last slice of the objects that was downloaded, and when.
    slice: Option<(Slice, Instant)>,
    /// The earlier backup whose turn it was.
    earlier: Option<BackupId>,
    /// How many checks in a row have failed, or have found only losses that were known.
    futile: u32,
}

impl Checks {
    pub fn new(backups: Arc<Backups>) -> Arc<Self> {
        Arc::new(Self {
            backups,
            last_error: Mutex::default(),
            failures: AtomicU64::new(0),
        })
    }

    /// Why the last check could not be finished, if this node is the controller.
    pub fn last_error(&self) -> Option<String> {
        self.last_error.lock().clone()
    }

    /// The number of checks that could not be finished on this node.
    pub fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    /// Never returns.
    pub async fn run(&self) {
        let metadata = &*self.backups.context().metadata;
        loop {
            while_controller(metadata, |term| self.run_in(term)).await;
            self.backups.set_in_check(None);
            *self.last_error.lock() = None;
        }
    }

    /// A term begins with a check, or frequent elections could put them off for ever.
    async fn run_in(&self, term: u64) {
        let options = &self.backups.context().options;
        let backoff = Backoff {
            min: options.retry_delay,
            max: options.deletion_interval,
        };
        let mut progress = Progress::default();
        loop {
            let new = self.next_backup(progress.checked.as_deref()).await;
            self.backups.set_in_check(Some(new.backup.header.id));
            let result = self.check(term, &new, &mut progress).await;
            self.backups.set_in_check(None);
            if let Err(error) = &result {
                self.failures.fetch_add(1, Ordering::Relaxed);
                tracing::warn!(%error, "could not check the backups");
            }
            *self.last_error.lock() = result.as_ref().err().map(ToString::to_string);
            let pause = if result == Ok(true) {
                progress.futile = 0;
                options.deletion_interval
            } else {
                progress.futile = progress.futile.saturating_add(1);
                let pause = backoff.full_delay(progress.futile);
                // After an outage, the status must not show its error for long.
                result.map_or(pause.min(options.interval), |_| pause)
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// Waits for a backup after `checked`, in a cluster version that can record its check.
    async fn next_backup(&self, checked: Option<&NewBackup>) -> Arc<NewBackup> {
        let checked = checked.map(|it| it.backup.header.id);
        let is_next = |it: &Arc<NewBackup>| {
            Some(it.backup.header.id) != checked
                && it.image.cluster_version() >= ClusterVersion::INTEGRITY
        };
        let mut backups = self.backups.subscribe();
        let new = backups.wait_for(|it| it.as_ref().is_some_and(is_next));
        let new = new.await.ok().and_then(|it| it.clone());
        new.expect("`self` keeps the sender alive")
    }

    /// Returns whether the backup restores.
    async fn check(
        &self,
        term: u64,
        new: &Arc<NewBackup>,
        progress: &mut Progress,
    ) -> Result<bool, BackupFailure> {
        let context = self.backups.context();
        context.ownership.check().await?;
        let store = &context.store.without_earlier_downloads();
        let (header, image) = (&new.backup.header, context.metadata.image());
        let before = image.backup_check();
        let mut known = progress.lost.clone();
        let recorded = before.iter().flat_map(|it| &it.lost);
        known.extend(recorded.map(|it| ((it.partition, it.object), *it)));

        let slice = self.next_slice(progress, header.bytes);
        let mut budget = Budget::new(context.options.check_bytes / 2);
        let checked = progress.checked.as_ref().map(|it| &it.backup.image);
        let mut downloads = |partition, object: &ObjectEntry| {
            let checked = checked.and_then(|image| manifest_of(image, partition));
            known.contains_key(&(partition, object.id))
                || slice.is_some_and(|it| it.has(partition, object.id))
                || (Some(object.id) > checked && budget.take(object))
        };
        let mut scan = scan::run(store, logs_of(&new.backup.image), &mut downloads).await?;
        let is_whole = read(store, header.id).await?.is_some() && scan.lost.is_empty();
        let has_news = scan.lost.keys().any(|key| !known.contains_key(key));
        for (key, lost) in &mut scan.lost {
            *lost = known.get(key).copied().unwrap_or(*lost);
        }

        let mut findings = Findings {
            store,
            newest: &new.backup,
            scan,
            damaged: before.iter().flat_map(|it| &it.damaged).copied().collect(),
            whole: Vec::new(),
        };
        findings.note(&new.backup, is_whole);
        let stored = backup_ids(store).await?;
        let kept = header.kept.iter().map(|it| it.id);
        let (earlier, missing): (Vec<_>, Vec<_>) =
            kept.partition(|id| stored.binary_search(id).is_ok());
        findings.damaged.extend(missing);
        // The earlier backups take turns, unless a loss may concern all of them.
        let in_turn = earlier.iter().find(|id| Some(**id) > progress.earlier);
        let in_turn = in_turn.or(earlier.first()).copied();
        let checks_all = has_news || findings.scan.lacks_earlier_manifest();
        for &id in earlier.iter().rev() {
            if checks_all || Some(id) == in_turn {
                findings.add_earlier(id, &mut budget).await?;
            }
        }

        // Objects may have gone with a prefix that was taken over, or with a backup that has expired.
        context.ownership.check().await?;
        let last = self.backups.subscribe().borrow().clone();
        let last = &last.as_ref().unwrap_or(new).backup;
        let check = findings.check(last, before, context.clock.wall_ms());
        report(&check, &findings.scan, has_news);
        let command = Command::RecordBackupCheck(check);
        context.propose(term, command).await?;
        progress.slice = slice.map(|it| (it, Instant::now())).or(progress.slice);
        (progress.checked, progress.earlier) = (Some(Arc::clone(new)), in_turn);
        progress.lost = findings.scan.lost;
        if has_news {
            progress.futile = 0;
        }
        Ok(is_whole)
    }

    /// `None` for a check that follows the last one early, to see whether a loss is repaired.
    fn next_slice(&self, progress: &Progress, total_bytes: u64) -> Option<Slice> {
        let context = self.backups.context();
        let options = &context.options;
        match progress.slice {
            Some((_, time)) if time.elapsed() < options.deletion_interval => None,
            Some((last, _)) => last.next(total_bytes, options),
            None => {
                let interval_ms = options.deletion_interval.as_millis().max(1) as u64;
                let number = context.clock.wall_ms().unsigned_abs() / interval_ms;
                Slice::numbered(number, total_bytes, options)
            }
        }
    }
}

/// What one check has found so far.
struct Findings<'a> {
    store: &'a Store,
    newest: &'a Backup,
    /// That of the newest backup.
    scan: Scan,
    damaged: BTreeSet<BackupId>,
    whole: Vec<BackupRecord>,
}

impl Findings<'_> {
    fn note(&mut self, backup: &Backup, is_whole: bool) {
        if is_whole {
            self.whole.push(backup.header.record());
        } else {
            self.damaged.insert(backup.header.id);
        }
    }

    /// Checks what an earlier backup does not share with the newest. Later ones must come first.
    async fn add_earlier(
        &mut self,
        id: BackupId,
        budget: &mut Budget,
    ) -> Result<(), BackupFailure> {
        let Some(backup) = read(self.store, id).await? else {
            self.damaged.insert(id);
            return Ok(());
        };
        let (newest, scan) = (&self.newest.image, &self.scan);
        let is_shared =
            |partition, log: &RemoteLog| log.manifest_object() == manifest_of(newest, partition);
        let (shared, own): (Vec<_>, Vec<_>) = logs_of(&backup.image)
            .into_iter()
            .partition(|(partition, log)| is_shared(*partition, log));
        let mut downloads = |partition, object: &ObjectEntry| {
            let oldest = scan.oldest_objects.get(&partition);
            let is_own = oldest.is_none_or(|oldest| object.id < *oldest)
                || Some(object.id) == manifest_of(&backup.image, partition);
            scan.lost.contains_key(&(partition, object.id)) || (is_own && budget.take(object))
        };
        let own = scan::run(self.store, own, &mut downloads).await?;
        let lossy: BTreeSet<_> = scan.lost.keys().map(|(partition, _)| *partition).collect();
        let shares_loss = shared
            .iter()
            .any(|(partition, _)| lossy.contains(partition));
        self.note(&backup, own.lost.is_empty() && !shares_loss);

        for (&(partition, object), lost) in &mut self.scan.lost {
            // After the reset of a mirror topic, or a restore, earlier manifests have other records.
            let continues = id.timeline == self.newest.header.id.timeline
                && [newest, &backup.image]
                    .iter()
                    .all(|it| it.mirror_topic(partition.topic).is_none());
            if let Some(log) = backup.image.remote_log(&partition)
                && continues
                && self.scan.lost_manifests.contains(&(partition, object))
                && lost.earlier.is_none()
                && own.oldest_objects.contains_key(&partition)
            {
                (lost.start, lost.earlier) = (log.end, log.manifest);
            }
        }
        Ok(())
    }

    /// The result, for the backups that `last` keeps.
    fn check(&self, last: &Backup, before: Option<&BackupCheck>, time_ms: i64) -> BackupCheck {
        let is_kept = |id| last.header.id == id || last.header.keeps(id);
        let whole = self
            .whole
            .iter()
            .copied()
            .chain(before.and_then(|it| it.verified));
        let whole = whole.filter(|it| is_kept(it.id) && !self.damaged.contains(&it.id));
        let damaged: Vec<_> = self
            .damaged
            .iter()
            .copied()
            .filter(|id| is_kept(*id))
            .collect();
        // If there are too many, those that can't be repaired must not hide the others.
        let mut lost: Vec<_> = self.scan.lost.values().copied().collect();
        lost.sort_by_key(|it| {
            before.is_some_and(|before| before.lost_in(it.partition).contains(it))
        });
        lost.truncate(MAX_REMOTE_COMMITS);
        lost.sort_by_key(|it| (it.partition, it.start));
        BackupCheck {
            backup: self.newest.header.id,
            time_ms,
            verified: whole.max_by_key(|it| it.id),
            damaged: damaged[damaged.len().saturating_sub(MAX_DAMAGED)..].to_vec(),
            lost,
        }
    }
}

/// `None` if the backup's own object is missing or damaged.
async fn read(store: &Store, id: BackupId) -> Result<Option<Backup>, BackupFailure> {
    match backup::read(store, id).await {
        Err(error) if error.is_lost() => {
            tracing::warn!(%error, "a backup is lost, or has just expired");
            Ok(None)
        }
        read => Ok(Some(read?)),
    }
}

fn logs_of(image: &Image) -> Vec<(TopicPartition, RemoteLog)> {
    let logs = image
        .remote_logs()
        .filter(|(_, log)| log.manifest.is_some());
    logs.map(|(partition, log)| (partition, *log)).collect()
}

fn manifest_of(image: &Image, partition: TopicPartition) -> Option<ObjectId> {
    image.remote_log(&partition)?.manifest_object()
}

fn report(check: &BackupCheck, scan: &Scan, has_news: bool) {
    let (backup, damaged_backups) = (check.backup.to_string(), check.damaged.len());
    if check.is_whole() {
        tracing::info!(backup, damaged_backups, "checked a backup, which is whole");
    } else {
        let (objects, first) = (scan.lost.len(), scan.first_reason.as_deref());
        tracing::error!(
            backup,
            objects,
            first,
            is_new = has_news,
            damaged_backups,
            "the store has lost objects; the leaders upload again what they have"
        );
    }
}
