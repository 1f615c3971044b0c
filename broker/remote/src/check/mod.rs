//! Checks that the kept backups restore, and records the result in the metadata (rule 25 in
//! `docs/internals/object-storage.md`). Only the controller does this. The leaders then upload again what
//! is lost.
//!
//! - `sample`: which backups and objects have their turn. No I/O.
//! - `scan`: finds the lost objects of one backup
//! - `findings`: the earlier backups, and the result
//! - this file: when to check, and which backups

mod findings;
mod sample;
mod scan;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use chronik_base::ids::TopicPartition;
use chronik_base::io::backoff::Backoff;
use chronik_core::metadata::{BackupCheck, BackupId, Capability, Command, LostObject, ObjectId};
use findings::{Findings, manifest_of};
use parking_lot::Mutex;
use sample::{Budget, Place, Slice, Turns};
use scan::{Scan, Verdict};
use tokio::time::Instant;

use crate::backup::{
    BackupContext, BackupError, BackupFailure, BackupHeader, BackupOptions, Backups, NewBackup,
    while_controller,
};
use crate::manifest::{ObjectEntry, ObjectError};
use crate::ownership::backup_ids;
use crate::store::Store;

/// How many pinned backups a check looks at. Each may be the only one that has a deleted topic.
const PINNED_AT_ONCE: usize = 4;

type Key = (TopicPartition, ObjectId);
type LostObjects = BTreeMap<Key, LostObject>;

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
    /// For each partition with objects that could not be read, one that the next check tries again.
    unread: BTreeMap<TopicPartition, ObjectId>,
    /// The last slice of the objects that was downloaded.
    slice: Option<Slice>,
    /// When the last regular check began. Those that follow it early, after a loss or an error, have no
    /// slice, and only what it has left of the budget.
    began: Option<Instant>,
    budget: Budget,
    regular_checks: u64,
    recorded_checks: usize,
    pinned_turns: Turns,
    other_turns: Turns,
    places: BTreeMap<BackupId, Place>,
    /// How many checks in a row have failed, or have found only losses that were known.
    futile: u32,
}

impl Progress {
    /// Returns the slice of the check that begins, if it is a regular one.
    fn begin(&mut self, total_bytes: u64, options: &BackupOptions, now_ms: i64) -> Option<Slice> {
        let interval = options.deletion_interval;
        if self.began.is_some_and(|it| it.elapsed() < interval) {
            return None;
        }
        self.began = Some(Instant::now());
        self.budget = Budget::new(options.check_bytes / 2);
        self.regular_checks += 1;
        if self.regular_checks.is_multiple_of(options.check_slices) {
            self.places.retain(|_, place| *place != Place::End);
        }
        let number = now_ms.unsigned_abs() / interval.as_millis().max(1) as u64;
        match self.slice {
            Some(last) => last.next(total_bytes, options),
            None => Slice::numbered(number, total_bytes, options),
        }
    }

    /// Looks for the lost objects of the newest backup. Also returns the slice that it has downloaded.
    async fn scan(
        &mut self,
        context: &BackupContext,
        store: &Store,
        new: &NewBackup,
        known: &LostObjects,
    ) -> Result<(Scan, Option<Slice>), ObjectError> {
        let logs = new.backup.image.needed_logs();
        let bytes = logs.iter().map(|(_, log)| log.bytes).sum();
        let slice = self.begin(bytes, &context.options, context.clock.wall_ms());
        let checked = self.checked.as_ref().map(|it| &it.backup.image);
        // A quarter of the budget is for the earlier backups.
        let reserve = context.options.check_bytes / 8;
        let (budget, unread) = (&mut self.budget, &self.unread);
        let mut downloads = |partition: TopicPartition, object: &ObjectEntry| {
            let checked = checked.and_then(|image| manifest_of(image, partition));
            known.contains_key(&(partition, object.id))
                || unread.get(&partition) == Some(&object.id)
                || slice.is_some_and(|it| it.has(partition, object.id))
                || (Some(object.id) > checked && budget.take(object, reserve))
        };
        let mut scan = Scan::default();
        let scanned = scan::run(&mut scan, store, logs, &mut downloads).await;
        // If this check ends without a result, the next one has no slice, and would not come upon these.
        for &(partition, object) in scan.lost.keys().chain(&scan.unread) {
            self.unread.entry(partition).or_insert(object);
        }
        scanned?;
        Ok((scan, slice))
    }

    /// Adds the earlier backups to the findings. `verdict` is that of the newest, and `has_news` says
    /// whether it has losses that were not known.
    async fn scan_earlier(
        &mut self,
        findings: &mut Findings<'_>,
        verdict: Verdict,
        has_news: bool,
    ) -> Result<(), BackupFailure> {
        let header = &findings.newest.header;
        let stored = backup_ids(findings.store).await?;
        let kept = header.kept.iter().map(|it| it.id);
        let (mut earlier, missing): (Vec<_>, Vec<_>) =
            kept.partition(|id| stored.binary_search(id).is_ok());
        findings.damaged.extend(missing);
        // The earlier backups take turns, unless a loss may concern all of them.
        let checks_all = has_news || findings.scan.lacks_earlier_manifest();
        let mut in_turn = self.in_turn(header, &earlier);
        if verdict != Verdict::Whole {
            let before = findings.image.backup_check();
            in_turn.extend(before.and_then(BackupCheck::newest_whole).map(|it| it.id));
        }
        // The pinned ones get the budget first.
        earlier.sort_by_key(|id| header.pinned.contains(id));
        for &id in earlier.iter().rev() {
            if checks_all || in_turn.contains(&id) {
                let place = self.places.entry(id).or_default();
                findings.add_earlier(id, &mut self.budget, place).await?;
            }
        }
        Ok(())
    }

    /// Those of the `earlier` backups of `newest` whose turn it is.
    fn in_turn(&mut self, newest: &BackupHeader, earlier: &[BackupId]) -> Vec<BackupId> {
        self.places
            .retain(|id, _| earlier.binary_search(id).is_ok());
        let ids = earlier.iter().copied();
        let (pinned, others): (Vec<_>, Vec<_>) = ids.partition(|id| newest.pinned.contains(id));
        let mut in_turn = self.pinned_turns.take(&pinned, PINNED_AT_ONCE);
        in_turn.extend(self.other_turns.take(&others, 1));
        in_turn
    }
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
                let pause = backoff.after(progress.futile);
                // After an outage, the status must not show its error for long.
                if result.is_err_and(|it| !is_lasting(&it)) {
                    pause.min(options.interval)
                } else {
                    pause
                }
            };
            // A reclaim may clear the last check's result, so the first backup of a new timeline ends the pause.
            let timeline = new.backup.header.id.timeline;
            let mut backups = self.backups.subscribe();
            let is_later = |it: &Arc<NewBackup>| it.backup.header.id.timeline != timeline;
            let reclaimed = backups.wait_for(|it| it.as_ref().is_some_and(is_later));
            if tokio::time::timeout(pause, reclaimed).await.is_ok() {
                progress = Progress::default();
            }
        }
    }

    /// Waits for a backup after `checked`, in a cluster version that can record its check.
    async fn next_backup(&self, checked: Option<&NewBackup>) -> Arc<NewBackup> {
        let checked = checked.map(|it| it.backup.header.id);
        let is_next = |it: &Arc<NewBackup>| {
            Some(it.backup.header.id) != checked && it.image.supports(Capability::BackupChecks)
        };
        let mut backups = self.backups.subscribe();
        let new = backups.wait_for(|it| it.as_ref().is_some_and(is_next));
        let new = new.await.ok().and_then(|it| it.clone());
        new.expect("`self` keeps the sender alive")
    }

    /// Returns whether the backup restores. If some objects can't be read, it records what the others
    /// show, and then fails.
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

        let (mut scan, slice) = progress.scan(context, store, new, &known).await?;
        let is_stored = findings::read(store, header.id).await?.is_some();
        let verdict = if is_stored {
            scan.verdict()
        } else {
            Verdict::Damaged
        };
        let has_news = scan.lost.keys().any(|key| !known.contains_key(key));
        for (key, lost) in &mut scan.lost {
            *lost = known.get(key).copied().unwrap_or(*lost);
        }

        let mut findings = Findings {
            store,
            image: &image,
            newest: &new.backup,
            known: &known,
            error: scan.error.take().map(BackupFailure::from),
            scan,
            damaged: before.iter().flat_map(|it| &it.damaged).copied().collect(),
            whole: Vec::new(),
        };
        findings.note(header, verdict);
        progress
            .scan_earlier(&mut findings, verdict, has_news)
            .await?;
        // An object that could not be read this time may still be lost, and its records must stay local.
        for (key, lost) in &known {
            if findings.scan.may_have_missed(*key) {
                findings.scan.lost.entry(*key).or_insert(*lost);
            }
        }

        // Objects may have gone with a prefix that was taken over, or with a backup that has expired.
        context.ownership.check().await?;
        let last = self.backups.subscribe().borrow().clone();
        let last = &last.as_ref().unwrap_or(new).backup.header;
        let check = findings.check(last, progress.recorded_checks, context.clock.wall_ms());
        report(&check, &findings.scan, verdict, has_news);
        let command = Command::RecordBackupCheck(check);
        context.propose(term, command).await?;
        progress.slice = slice.or(progress.slice);
        progress.checked = Some(Arc::clone(new));
        progress.recorded_checks += 1;
        let Findings { scan, error, .. } = findings;
        (progress.lost, progress.unread) = (scan.lost, scan.unread.into_iter().collect());
        if has_news {
            progress.futile = 0;
        }
        error.map_or(Ok(verdict == Verdict::Whole), Err)
    }
}

/// Whether the store has answered, and will go on refusing an object until somebody acts.
fn is_lasting(failure: &BackupFailure) -> bool {
    match failure {
        BackupFailure::Object(ObjectError::Store(error))
        | BackupFailure::LastBackup(BackupError::Store(error)) => !error.kind.is_outage(),
        BackupFailure::Object(_) | BackupFailure::LastBackup(_) => true,
        _ => false,
    }
}

fn report(check: &BackupCheck, scan: &Scan, verdict: Verdict, has_news: bool) {
    let (backup, damaged_backups) = (check.backup.to_string(), check.damaged.len());
    if verdict == Verdict::Whole {
        tracing::info!(backup, damaged_backups, "checked a backup, which is whole");
    } else if verdict == Verdict::Damaged {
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
