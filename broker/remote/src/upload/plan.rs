//! Decides what one upload contains. There is no I/O here.

use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_core::log::{LeaderEpochCache, Log, LogOffsets, TieringConfig};
use chronik_core::metadata::topic_names::{SCHEMAS_TOPIC, TRANSACTION_STATE_TOPIC};
use chronik_core::metadata::{ObjectId, RemoteLog};

use super::UploadOptions;
use crate::manifest::Manifest;

/// Whether the records of a topic are uploaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UploadMode {
    On,
    /// `remote.log.copy.disable`: the remote log stays, and gets no new records (rule 16).
    CopyDisabled,
    /// The topic has no remote log. One that it had is dropped.
    Off,
}

impl UploadMode {
    pub fn of(topic: &str, config: &TieringConfig, is_backup_enabled: bool) -> Self {
        match (config.is_tiered, config.is_copy_disabled) {
            (true, true) => Self::CopyDisabled,
            (true, false) => Self::On,
            (false, _) if Self::is_backed_up(is_backup_enabled)(topic) => Self::On,
            (false, _) => Self::Off,
        }
    }

    /// Tells the topics that backups contain besides the tiered ones. A restore has no use for the state of
    /// transactions (rule 20), and can't do without the schemas.
    pub(crate) fn is_backed_up(is_backup_enabled: bool) -> fn(&str) -> bool {
        if is_backup_enabled {
            |topic| topic != TRANSACTION_STATE_TOPIC
        } else {
            |topic| topic == SCHEMAS_TOPIC
        }
    }
}

/// A leader's log, compared with its remote log.
#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct LogFacts {
    pub mode: UploadMode,
    pub offsets: LogOffsets,
    pub is_tiered: bool,
    pub is_compacted: bool,
    /// Local retention has expired records that are not uploaded.
    pub local_retention_waits: bool,
    /// The log does not continue the remote log: it lacks tombstones or markers after the remote end,
    /// or has another leader epoch before it.
    pub has_diverged: bool,
    /// See [`rewritten_from`].
    pub rewritten_from: Option<Offset>,
    /// See [`Log::purged_end`].
    pub purged_end: Offset,
    /// About the size of the local batches below the remote end.
    pub uploaded_bytes: u64,
    /// About the size of those from there to the last stable offset.
    pub stable_bytes: u64,
    /// About the size of those from the remote end to the high watermark; 0 unless the mode is `On`.
    pub pending_bytes: u64,
}

impl LogFacts {
    pub(super) fn of(log: &Log, record: &RemoteLog, is_backup_enabled: bool) -> Self {
        let (config, offsets) = (log.config(), log.offsets());
        #[cfg(any(test, feature = "testing"))]
        let offsets = with_planted_bug(offsets);
        let mode = UploadMode::of(log.topic(), &config.tiering, is_backup_enabled);
        let next = record.next_offset().max(offsets.local_start);
        let from_next = log.bytes_from(next);
        let bytes_until = |end| from_next.saturating_sub(log.bytes_from(end));
        let epochs = record.last_epoch.zip(epoch_before(log, record.end));
        let (is_tiered, purged_end) = (config.tiering.is_tiered, log.purged_end());
        Self {
            mode,
            offsets,
            is_tiered,
            is_compacted: config.cleanup_policy.compact,
            local_retention_waits: is_tiered && log.local_retention_waits(),
            has_diverged: purged_end > next || epochs.is_some_and(|it| it.0 != it.1),
            rewritten_from: rewritten_from(log, record),
            purged_end,
            uploaded_bytes: log
                .bytes_from(offsets.local_start)
                .saturating_sub(from_next),
            stable_bytes: bytes_until(offsets.last_stable),
            pending_bytes: match mode {
                UploadMode::On => bytes_until(offsets.high_watermark),
                UploadMode::CopyDisabled | UploadMode::Off => 0,
            },
        }
    }

    /// The log start that the next commit has.
    pub(super) fn log_start(&self, record: &RemoteLog) -> Offset {
        let log_start = self.offsets.log_start.max(record.log_start);
        // The records in between are nowhere.
        if self.offsets.local_start > record.end {
            return log_start.max(self.offsets.local_start);
        }
        log_start
    }

    /// Whether there are records that may be uploaded now (rule 1).
    pub(super) fn has_new_records(&self, record: &RemoteLog) -> bool {
        self.mode == UploadMode::On
            && self.offsets.last_stable > record.end.max(self.log_start(record))
    }

    /// Whether the local log has all that the remote log has, and so can replace it.
    pub(super) fn can_replace(&self, record: &RemoteLog) -> bool {
        self.mode == UploadMode::On
            && self.offsets.local_start <= self.log_start(record)
            && self.offsets.last_stable >= record.end
    }
}

/// The first record below the remote end that was appended after the upload, if the disk still has any
/// of those (replication rule continue-store).
pub(crate) fn rewritten_from(log: &Log, record: &RemoteLog) -> Option<Offset> {
    let offsets = log.offsets();
    let (end, uploader) = (record.end.min(offsets.log_end), record.uploader_epoch()?);
    if end <= offsets.local_start.max(record.log_start) || epoch_before(log, end)? <= uploader {
        return None;
    }
    let epochs = log.epochs_below(end);
    let first = epochs.entries().iter().find(|it| it.epoch > uploader)?;
    Some(first.start)
}

/// The leader epoch of the record before `end`, if the log has it.
pub(super) fn epoch_before(log: &Log, end: Offset) -> Option<LeaderEpoch> {
    let last = Offset::try_from(end.get() - 1).ok()?;
    log.epoch_at(last)
        .filter(|_| last >= log.offsets().log_start)
}

#[cfg(any(test, feature = "testing"))]
fn with_planted_bug(mut offsets: LogOffsets) -> LogOffsets {
    use chronik_core::planted_bugs::{PlantedBug, is_planted};
    if is_planted(PlantedBug::UploadAboveLastStable) {
        offsets.last_stable = offsets.high_watermark;
    }
    offsets
}

/// What is remembered of a partition's manifest, so that it is only downloaded if there is work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ManifestSummary {
    pub id: ObjectId,
    /// See [`Manifest::first_end`].
    pub first_end: Option<Offset>,
    /// The number of objects, with one for each page.
    pub entries: usize,
    pub created_ms: i64,
    /// When the oldest object that is in a pack was uploaded.
    pub packed_ms: Option<i64>,
}

impl ManifestSummary {
    pub(super) fn of(id: ObjectId, manifest: &Manifest) -> Self {
        Self {
            id,
            first_end: manifest.first_end(),
            entries: manifest.pages.len() + manifest.objects.len(),
            created_ms: manifest.created_ms,
            packed_ms: manifest.packed().next().map(|it| it.uploaded_ms),
        }
    }

    /// Whether objects have to leave their packs, which would otherwise stay for good (rule 27).
    pub(super) fn is_unpacking_due(&self, options: &UploadOptions, now_ms: i64) -> bool {
        let limit_ms = options.rewrite_interval.as_millis() as u64;
        self.packed_ms
            .is_some_and(|it| now_ms.abs_diff(it) >= limit_ms)
    }

    /// Whether a compacted log is to be uploaded anew (rule 15): if the remote log is twice as large,
    /// or after `rewrite_interval` if compaction has removed something or small objects have collected.
    pub(super) fn is_rewrite_due(
        &self,
        facts: &LogFacts,
        record: &RemoteLog,
        options: &UploadOptions,
        now_ms: i64,
    ) -> bool {
        let (local, remote) = (facts.uploaded_bytes, record.bytes);
        let is_wasteful = remote >= options.small_object_bytes as u64 && remote / 2 >= local.max(1);
        let needed_entries = 1 + 2 * remote / options.object_bytes as u64;
        let has_changed = local < remote || self.entries as u64 > needed_entries;
        let is_old =
            now_ms.abs_diff(self.created_ms) >= options.rewrite_interval.as_millis() as u64;
        facts.is_compacted && facts.can_replace(record) && (is_wasteful || (has_changed && is_old))
    }
}

/// What a job is started for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JobKind {
    /// As many records as fill whole objects.
    FullObjects,
    /// All stable records, the log start, and a manifest without expired objects.
    Everything,
    /// Likewise, but a manifest is written in any case: an attempt has left objects behind, which are
    /// only deleted once a manifest has a higher key (rule 14).
    NewManifest,
    /// A full re-upload, if [`ManifestSummary::is_rewrite_due`]. Otherwise a manifest that names no
    /// pack, if [`ManifestSummary::is_unpacking_due`].
    Rewrite,
    /// A full re-upload, because the manifest is lost.
    Repair,
    /// What a check has found lost, if the manifest still names it (rule 26).
    Heal,
    /// The end of the remote log (rule 16).
    Drop,
}

/// What happens to the objects of the previous manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Replacement {
    Nothing,
    /// Those from [`Plan::from`] on.
    LastObjects,
    WholeLog,
}

/// One upload. It drops the objects below the log start, and ends with a manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Plan {
    pub log_start: Offset,
    pub replaces: Replacement,
    /// The batches from here on are uploaded.
    pub from: Offset,
    /// At most up to here, which is `from` if there are none.
    pub upto: Offset,
    /// The upload ends after so many objects with new records.
    pub max_objects: usize,
}

/// Plans the upload of a tiered log that has rewritten uploaded offsets, from `rewritten_from` on. It replaces
/// the objects that differ. `None` if it can't yet, or if the disk lacks a part of the first of them.
pub(super) fn plan_replacement(
    rewritten_from: Offset,
    facts: &LogFacts,
    record: &RemoteLog,
    manifest: &Manifest,
    own_epochs: &LeaderEpochCache,
) -> Option<Plan> {
    let (log_start, offsets) = (facts.log_start(record), facts.offsets);
    // The old copy may also have had records that were never committed.
    let shared_end = own_epochs.common_end(rewritten_from, manifest.epochs.entries(), manifest.end);
    let first_to_go = shared_end.min(rewritten_from).max(log_start);
    let mut objects = manifest.objects.iter();
    let (replaces, from) = match objects.rfind(|it| it.start <= first_to_go) {
        Some(first) if first.start > log_start => (Replacement::LastObjects, first.start),
        _ => (Replacement::WholeLog, log_start),
    };
    (offsets.local_start <= from && offsets.last_stable >= record.end).then_some(Plan {
        log_start,
        replaces,
        from,
        upto: offsets.last_stable,
        max_objects: usize::MAX,
    })
}

/// Plans an upload. `None` if no object has to be written. `manifest` is that of `record`.
pub(super) fn plan(
    kind: JobKind,
    facts: &LogFacts,
    record: &RemoteLog,
    manifest: Option<&Manifest>,
    options: &UploadOptions,
) -> Option<Plan> {
    let log_start = facts.log_start(record);
    let next = record.end.max(log_start);
    let has_new_records = facts.has_new_records(record);
    let mut plan = Plan {
        log_start,
        replaces: Replacement::Nothing,
        from: next,
        upto: if has_new_records {
            facts.offsets.last_stable
        } else {
            next
        },
        max_objects: options.max_objects,
    };
    if kind == JobKind::FullObjects {
        let full_objects = facts.stable_bytes / options.object_bytes as u64;
        plan.max_objects = (full_objects as usize).clamp(1, options.max_objects);
    }
    let is_small = |bytes| bytes < options.small_object_bytes as u64;
    // Compaction may have removed tombstones from the last object's range, and not yet from the remote
    // log what they delete. So a compacted log is only replaced as a whole.
    let wants_whole_log = matches!(kind, JobKind::Rewrite | JobKind::Repair)
        || (has_new_records && facts.has_diverged && !facts.is_tiered)
        || (has_new_records
            && facts.is_compacted
            && is_small(facts.uploaded_bytes + facts.stable_bytes));
    if wants_whole_log && facts.can_replace(record) {
        return Some(Plan {
            replaces: Replacement::WholeLog,
            from: log_start,
            max_objects: usize::MAX,
            ..plan
        });
    }
    if let Some(last) = manifest.and_then(|manifest| manifest.objects.last())
        && has_new_records
        && facts.purged_end <= last.start
        && !facts.is_compacted
        && is_small(last.bytes())
        && last.end > log_start
        && facts.offsets.local_start <= last.start.max(log_start)
    {
        plan.replaces = Replacement::LastObjects;
        plan.from = last.start.max(log_start);
    }
    let first_end = manifest.and_then(Manifest::first_end);
    let has_expired = first_end.is_some_and(|end| end <= log_start);
    (has_new_records || has_expired || kind == JobKind::NewManifest).then_some(plan)
}
