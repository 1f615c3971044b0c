//! Decides when a partition needs an upload (rules 2 and 17). There is no I/O here.

use chronik_base::ids::Offset;
use chronik_core::metadata::{BackupId, RemoteLog};
use tokio::time::Instant;

use super::UploadOptions;
use super::error::UploadError;
use super::plan::{JobKind, LogFacts, ManifestSummary, UploadMode};

/// After so many attempts in a row have found the manifest missing or damaged, the log is uploaded
/// anew.
const ATTEMPTS_BEFORE_REPAIR: u32 = 3;
/// How often the objects that a check has found lost are tried to be replaced.
const HEALING_ATTEMPTS: u32 = 3;

/// Why a partition's remote log does not have what a backup has asked for.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UploadDelay {
    #[error("the node does not lead it")]
    NotLeader,
    #[error("its leader may not write to the object store")]
    NotOwner,
    #[error("remote.log.copy.disable is set")]
    Disabled,
    #[error("its new leader does not know the high watermark yet")]
    Uncommitted,
    #[error("a transaction is open")]
    OpenTransaction,
    #[error("{0}")]
    Failed(String),
    #[error("its upload has not finished")]
    Slow,
}

/// What a backup has asked for.
#[derive(Debug, Clone, Copy)]
struct Goal {
    end: Offset,
    log_start: Offset,
    since: Instant,
    /// Whether the records before an open transaction were uploaded. That happens once, because
    /// overlapping transactions move the last stable offset all the time.
    is_partly_uploaded: bool,
}

/// Attempts that have failed in a row.
#[derive(Debug)]
struct Failures {
    count: u32,
    /// So many of the last ones have found the manifest lost.
    lost_manifests: u32,
    has_written: bool,
    /// `None` if they were only outdated.
    error: Option<String>,
    retry_at: Instant,
}

/// The reasons for the next upload of a partition, in one leader epoch.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Schedule {
    goal: Option<Goal>,
    /// Whether a backup has come since the last check for a rewrite.
    checks_rewrite: bool,
    is_reassigning: bool,
    /// Whether a reassignment has begun since the last upload.
    has_new_replicas: bool,
    /// The backup of the last check, if that has found objects lost that the log can replace.
    lost_in: Option<BackupId>,
    /// How often that may still be tried before the next check.
    healing_attempts: u32,
    /// Whether the last job was such an attempt.
    is_healing: bool,
    failures: Option<Failures>,
    summary: Option<ManifestSummary>,
}

impl Schedule {
    /// Takes the request of a backup. `is_new` is false if it is repeated.
    pub(super) fn ask(
        &mut self,
        end: Offset,
        is_new: bool,
        facts: &LogFacts,
        record: &RemoteLog,
        now: Instant,
    ) {
        let is_reached_by_goal = self.goal.is_some_and(|goal| goal.end >= end);
        if is_new || !is_reached_by_goal {
            self.goal = Some(Goal {
                end,
                // Otherwise retention could keep a backup waiting.
                log_start: if is_new {
                    facts.offsets.log_start
                } else {
                    Offset::FIRST
                },
                since: now,
                is_partly_uploaded: false,
            });
        }
        let is_packed = record.manifest_object().is_some_and(|it| it.slot.is_some());
        self.checks_rewrite |= is_new && (facts.is_compacted || is_packed);
    }

    /// Takes the backup of the last check, if that has found objects lost that the log can replace.
    pub(super) fn set_lost(&mut self, backup: Option<BackupId>) {
        if self.lost_in != backup {
            (self.lost_in, self.is_healing) = (backup, false);
            self.healing_attempts = backup.map_or(0, |_| HEALING_ATTEMPTS);
        }
    }

    fn needs_healing(&self, facts: &LogFacts) -> bool {
        facts.mode == UploadMode::On && self.healing_attempts > 0
    }

    /// Whether the last attempt has found the manifest missing or damaged.
    pub(super) fn has_lost_manifest(&self) -> bool {
        self.failures
            .as_ref()
            .is_some_and(|it| it.lost_manifests > 0)
    }

    pub(super) fn set_reassigning(&mut self, is_reassigning: bool) {
        self.has_new_replicas |= is_reassigning && !self.is_reassigning;
        self.is_reassigning = is_reassigning;
    }

    /// Why the remote log is not yet what a backup up to `end` needs. `None` if it is.
    pub(super) fn behind(
        &self,
        end: Offset,
        facts: &LogFacts,
        record: &RemoteLog,
    ) -> Option<UploadDelay> {
        let lacks_records = facts.mode != UploadMode::Off && record.next_offset() < end;
        if lacks_records && facts.mode == UploadMode::CopyDisabled {
            return Some(UploadDelay::Disabled);
        }
        if lacks_records || is_short(facts, record) {
            let is_open = facts.offsets.last_stable < end;
            return Some(match self.error() {
                Some(error) => UploadDelay::Failed(error.to_owned()),
                None if is_open => UploadDelay::OpenTransaction,
                None => UploadDelay::Slow,
            });
        }
        // The backup has all records. It waits for the rest only while that works.
        let has_work = self.needs_cleanup(facts, record) || self.needs_healing(facts);
        (self.failures.is_none() && has_work).then_some(UploadDelay::Slow)
    }

    /// Whether the remote log may have records that were deleted.
    fn needs_cleanup(&self, facts: &LogFacts, record: &RemoteLog) -> bool {
        if facts.mode == UploadMode::Off {
            return record.manifest.is_some();
        }
        let may_have_expired = match self.summary(record) {
            Some(summary) => summary.first_end.is_some_and(|end| end <= record.log_start),
            None => record.bytes > 0 && record.log_start > Offset::FIRST,
        };
        may_have_expired || self.goal.is_some_and(|it| it.log_start > record.log_start)
    }

    fn summary(&self, record: &RemoteLog) -> Option<ManifestSummary> {
        let current = record.manifest?.object;
        self.summary.filter(|summary| summary.id == current)
    }

    /// What a job should do now, if anything. `now` is of the monotonic clock and of the wall clock.
    pub(super) fn next_job(
        &mut self,
        facts: &LogFacts,
        record: &RemoteLog,
        options: &UploadOptions,
        may_rewrite: bool,
        (now, now_ms): (Instant, i64),
    ) -> Option<JobKind> {
        if self.failures.as_ref().is_some_and(|it| now < it.retry_at) {
            return None;
        }
        if facts.mode == UploadMode::Off {
            *self = Self::default();
            return record.manifest.map(|_| JobKind::Drop);
        }
        // A healing that fails takes turns with the other uploads, which it must not keep out.
        let has_failed = std::mem::take(&mut self.is_healing);
        if self.needs_healing(facts) && facts.offsets.last_stable >= record.end && !has_failed {
            (self.healing_attempts, self.is_healing) = (self.healing_attempts - 1, true);
            return Some(JobKind::Heal);
        }
        if let Some(failures) = &self.failures {
            let is_lost = failures.lost_manifests >= ATTEMPTS_BEFORE_REPAIR;
            return Some(if is_lost && facts.can_replace(record) {
                JobKind::Repair
            } else if failures.has_written {
                JobKind::NewManifest
            } else {
                JobKind::Everything
            });
        }
        let has_new_records = facts.has_new_records(record);
        // New replicas of other topics copy the whole log anyway.
        let has_new_replicas = std::mem::take(&mut self.has_new_replicas) && facts.is_tiered;
        if self.serves_goal(facts, record, options, now)
            || (has_new_records && (has_new_replicas || facts.local_retention_waits))
        {
            return Some(JobKind::Everything);
        }
        // After the upload for the backup, so that a rewrite has the time until the next one.
        if self.checks_rewrite && self.goal.is_none() {
            let is_due = |it: ManifestSummary| {
                it.is_rewrite_due(facts, record, options, now_ms)
                    || it.is_unpacking_due(options, now_ms)
            };
            let may_be_due = record.bytes > 0 && self.summary(record).is_none_or(is_due);
            self.checks_rewrite = may_be_due && !may_rewrite;
            if may_be_due && may_rewrite {
                return Some(JobKind::Rewrite);
            }
        }
        let has_full_object = has_new_records && facts.stable_bytes >= options.object_bytes as u64;
        has_full_object.then_some(JobKind::FullObjects)
    }

    /// Whether an upload now would serve the backup. Forgets a goal that is reached.
    fn serves_goal(
        &mut self,
        facts: &LogFacts,
        record: &RemoteLog,
        options: &UploadOptions,
        now: Instant,
    ) -> bool {
        let needs_cleanup = self.needs_cleanup(facts, record) || is_short(facts, record);
        let Some(goal) = &mut self.goal else {
            return false;
        };
        if facts.mode != UploadMode::On || record.next_offset() >= goal.end {
            if !needs_cleanup {
                self.goal = None;
            }
            return needs_cleanup;
        }
        if facts.offsets.last_stable.max(facts.log_start(record)) >= goal.end {
            return true;
        }
        // Most transactions end soon, and one upload is enough then.
        now >= goal.since + options.check_interval
            && (needs_cleanup || facts.has_new_records(record))
            && !std::mem::replace(&mut goal.is_partly_uploaded, true)
    }

    /// Whether there will be no job until the high watermark or the settings change, or a backup
    /// asks.
    pub(super) fn is_idle(&self, facts: &LogFacts, record: &RemoteLog) -> bool {
        let is_done = match facts.mode {
            UploadMode::On => facts.offsets.high_watermark <= record.next_offset(),
            UploadMode::CopyDisabled => true,
            UploadMode::Off => record.manifest.is_none(),
        };
        is_done
            && self.goal.is_none()
            && self.failures.is_none()
            && !self.is_reassigning
            && !self.checks_rewrite
            && !self.needs_healing(facts)
    }

    pub(super) fn succeeded(&mut self, summary: Option<ManifestSummary>) {
        let was_healing = std::mem::take(&mut self.is_healing);
        if was_healing {
            self.healing_attempts = 0;
        }
        // A healing that had nothing to do has not made up for earlier failures.
        if !was_healing || summary.is_some() {
            self.failures = None;
        }
        self.summary = summary;
    }

    /// `has_written` says whether the attempt may have left objects in the store.
    pub(super) fn failed(&mut self, error: &UploadError, has_written: bool, retry_at: Instant) {
        let before = self.failures.take();
        let lost_before = before.as_ref().map_or(0, |it| it.lost_manifests);
        self.failures = Some(Failures {
            count: before.as_ref().map_or(1, |it| it.count.saturating_add(1)),
            lost_manifests: if error.is_manifest_lost() {
                lost_before.saturating_add(1)
            } else {
                0
            },
            has_written: has_written || before.is_some_and(|it| it.has_written),
            error: (!error.is_outdated()).then(|| error.to_string()),
            retry_at,
        });
    }

    /// The number of attempts that have failed in a row.
    pub(super) fn failures(&self) -> u32 {
        self.failures.as_ref().map_or(0, |failures| failures.count)
    }

    /// Why the last attempt has failed.
    pub(super) fn error(&self) -> Option<&str> {
        self.failures.as_ref()?.error.as_deref()
    }
}

/// Whether the remote log has records that the leader lacks. Rule 8 prevents that, unless its log has
/// newer records in their place, or the remote log was given up.
pub(super) fn is_short(facts: &LogFacts, record: &RemoteLog) -> bool {
    facts.mode == UploadMode::On && facts.offsets.log_end < record.end
}
