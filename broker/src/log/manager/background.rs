//! Background work on all logs: checkpoints, retention, and delayed deletions.

use std::io;
use std::path::Path;
use std::sync::Arc;

use chronik_base::io::disk::{Disk, remove_if_there};
use chronik_base::io::rate_limited_log::RateLimitedLog;

use super::LogManager;
use crate::log::checkpoint_policy;
use crate::log::config::LogManagerOptions;
use crate::log::context::DelayedDeletion;
use crate::log::error::LogError;
use crate::log::format::FormatFeature;

/// Limits the log lines about postponed work.
static POSTPONED: RateLimitedLog = RateLimitedLog::new("postponed background work");

/// How often idle files are closed. A file is closed after one to two such intervals without use.
const IDLE_FILES_INTERVAL_MS: u64 = 60_000;

/// When each kind of work was done last, ms of the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    checkpoint: Option<u64>,
    retention: Option<u64>,
    idle_files: Option<u64>,
    /// Whether the last check of the retention had no time for expiry. The next is due once there is one.
    awaits_time: bool,
    /// The idle time from which producers were evicted last. `None` unless their limit is near.
    pub(super) eviction_idle_ms: Option<u64>,
}

/// Whether work is due again. If so, notes that it is done now.
pub(super) fn take_turn(last: &mut Option<u64>, now_ms: u64, interval_ms: u64) -> bool {
    let is_due = last.is_none_or(|last| now_ms >= last.saturating_add(interval_ms));
    if is_due {
        *last = Some(now_ms);
    }
    is_due
}

impl LogManager {
    /// Does all background work that is due, except compaction: new segments by age, retention,
    /// checkpoints, deletions, closing idle files, and accepting appends again after a full disk. If the
    /// disk is full, the work is postponed. Blocks. To be called about every second.
    pub fn maintain(&self) -> Result<(), LogError> {
        self.close_idle_files();
        postpone_if_full(self.maintain_now())
    }

    fn close_idle_files(&self) {
        let now_ms = self.monotonic_ms();
        let is_due = take_turn(
            &mut self.schedule.lock().idle_files,
            now_ms,
            IDLE_FILES_INTERVAL_MS,
        );
        if is_due {
            self.context.wal.close_idle_files();
        }
    }

    /// Changes the options. Work that is already running keeps the old ones, except for the
    /// throttle of compaction.
    pub fn set_options(&self, options: LogManagerOptions) {
        self.context
            .set_compaction_rate(options.cleaner_io_bytes_per_second);
        self.context.read_ahead.set_limit(options.read_ahead_bytes);
        (self.context.producer_limit()).set_max(options.max_producer_states);
        *self.options.lock() = options;
    }

    /// Writes files in this data format from now on, unless a later one is in use. Returns whether the
    /// checkpoint needs its first copy.
    pub fn raise_format(&self, number: u32) -> bool {
        let before = self.context.format.raise(number);
        (before + 1..=number).contains(&FormatFeature::CheckpointCopy.since())
    }

    /// To be called when all logs have their topics' settings. A part of the format waits for that.
    pub fn set_has_topic_settings(&self) {
        self.context.format.set_has_topic_settings();
    }

    /// Writes the checkpoint as it is, and its copy. Blocks.
    pub fn store_checkpoint(&self) -> Result<(), LogError> {
        self.context.checkpoints.store(&*self.context.disk)
    }

    pub(super) fn options(&self) -> LogManagerOptions {
        self.options.lock().clone()
    }

    /// Makes a running compaction and other background I/O end soon, because the node stops. To be
    /// called before `close`.
    pub fn stop_background(&self) {
        self.context.shutdown.shut_down();
        self.context.wal.scheduler().stop_pacing();
    }

    /// Writes a checkpoint with everything, after the WAL has synced. The next start need not read
    /// any intact log. Blocks.
    pub fn close(&self) -> Result<(), LogError> {
        for log in self.logs() {
            // The next start removes those that are left.
            postpone_if_full(log.remove_orphans())?;
        }
        self.store_end_state(true)?;
        self.checkpoint(true)?;
        // The checkpoint skips the logs that have not changed since the one before.
        for log in self.logs() {
            postpone_if_full(log.store_index_end())?;
        }
        self.seal_checkpoint()
    }

    pub(super) fn monotonic_ms(&self) -> u64 {
        self.context.clock.monotonic().as_millis() as u64
    }

    fn maintain_now(&self) -> Result<(), LogError> {
        let monotonic_ms = self.monotonic_ms();
        let now_ms = self.context.clock.wall_ms();
        let options = self.options();
        let (retention_is_due, may_checkpoint) = {
            let mut schedule = self.schedule.lock();
            let interval_ms = options.retention_check_interval_ms;
            let has_time = self.context.clock.expiry_ms().is_some();
            if schedule.awaits_time && has_time {
                schedule.retention = None;
            }
            let is_due = take_turn(&mut schedule.retention, monotonic_ms, interval_ms);
            if is_due {
                schedule.awaits_time = !has_time;
            }
            (
                is_due,
                take_turn(
                    &mut schedule.checkpoint,
                    monotonic_ms,
                    checkpoint_policy::MIN_INTERVAL_MS,
                ),
            )
        };
        // First, because the other work may need the disk space.
        self.do_delayed_deletions(monotonic_ms)?;
        self.store_end_state(false)?;
        let logs = self.logs();
        for log in &logs {
            log.remove_orphans()?;
            log.resume_after_full_disk();
            log.forget_idle_readers(monotonic_ms);
        }
        self.limit_producers(&logs, &options);
        let mut logs_with_old_segments = Vec::new();
        if retention_is_due {
            let expiration_ms = self.producer_expiration_ms(&options);
            for log in &logs {
                log.roll_by_age(now_ms);
                log.expire_producers(monotonic_ms, expiration_ms);
                if log.apply_retention() {
                    logs_with_old_segments.push(Arc::clone(log));
                }
            }
        }
        // Each time, because the disk of a tiered topic may have room for only a few segments, and a
        // follower has waited for its leader's check already.
        for log in &logs {
            if log.release_deleted_segments() {
                logs_with_old_segments.push(Arc::clone(log));
            }
            // One by one, because the removals of the other logs may free the disk.
            postpone_if_full(log.apply_local_retention().map(|has_old_segments| {
                logs_with_old_segments.extend(has_old_segments.then(|| Arc::clone(log)));
            }))?;
        }
        if (may_checkpoint && self.is_checkpoint_due()) || !logs_with_old_segments.is_empty() {
            self.spread_checkpoint(false)?;
        }
        for log in logs_with_old_segments {
            log.remove_old_segments()?;
        }
        Ok(())
    }

    /// The idle time after which producers expire now. It runs by the monotonic clock, but for the
    /// producers from before the start it began by the wall clock, which may have been ahead.
    fn producer_expiration_ms(&self, options: &LogManagerOptions) -> u64 {
        let Some(now_ms) = self.context.clock.expiry_ms() else {
            return u64::MAX;
        };
        let (opened_ms, opened_monotonic_ms) = self.opened_at;
        let open_ms = self.monotonic_ms().saturating_sub(opened_monotonic_ms);
        let ahead_ms = (opened_ms.saturating_add_unsigned(open_ms)).saturating_sub(now_ms);
        let expiration_ms = options.producer_id_expiration_ms;
        if open_ms < expiration_ms {
            expiration_ms.saturating_add(ahead_ms.max(0).unsigned_abs())
        } else {
            expiration_ms
        }
    }

    /// Deletes the files and directories whose delay has passed. If the disk is full, deletes all.
    /// After an error the rest is due again next time.
    fn do_delayed_deletions(&self, now_ms: u64) -> Result<(), LogError> {
        let is_full = self.context.wal.is_full();
        let deletions = &self.context.delayed_deletions;
        let mut due: Vec<_> = deletions
            .lock()
            .extract_if(.., |deletion| is_full || deletion.due_ms <= now_ms)
            .collect();
        let done = self.delete_all(&mut due);
        deletions.lock().append(&mut due);
        done
    }

    /// Deletes files and directories until an error occurs. Leaves in `due` what is not deleted.
    fn delete_all(&self, due: &mut Vec<DelayedDeletion>) -> Result<(), LogError> {
        while let Some(DelayedDeletion { path, .. }) = due.last() {
            remove_file_or_folder(&*self.context.disk, path)
                .map_err(LogError::io("removing", path))?;
            if let Some(topic_folder) = path.parent()
                && topic_folder.parent() == Some(self.root.as_path())
            {
                self.remove_unused_topic_folder(topic_folder)?;
            }
            due.pop();
        }
        Ok(())
    }

    /// Removes the directory of a topic, unless it has partitions.
    fn remove_unused_topic_folder(&self, folder: &Path) -> Result<(), LogError> {
        // Held so that no log is created meanwhile, whose files would need the directory.
        let _changing = self.changing.lock();
        if self.logs.read().has_logs_in(folder) {
            return Ok(());
        }
        match self.context.disk.remove_dir(folder) {
            // Other partitions are still to be deleted, or the directory is gone already.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::DirectoryNotEmpty | io::ErrorKind::NotFound
                ) =>
            {
                Ok(())
            }
            removed => removed.map_err(LogError::io("removing", folder)),
        }
    }
}

/// Turns the error of a full disk into success, because the work can be done later. Work that must
/// not be interrupted has ended the node by then (`LogContext::fail_half_done`).
pub(super) fn postpone_if_full(outcome: Result<(), LogError>) -> Result<(), LogError> {
    match outcome {
        Err(error) if error.is_retriable() => {
            if let Some(line) = POSTPONED.line() {
                let left_out = line.left_out();
                tracing::warn!(%error, left_out, "background work is postponed until there is disk space, or a free file descriptor");
            }
            Ok(())
        }
        other => other,
    }
}

/// Removes a file or a directory, which may be gone already.
fn remove_file_or_folder(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match disk.list(path) {
        Ok(entries) => {
            // One by one, because a single operation that takes minutes looks like a stalled disk.
            for file in entries.iter().filter(|entry| !entry.is_dir) {
                remove_if_there(disk, &path.join(&file.name))?;
            }
            disk.remove_dir_all(path)
        }
        Err(error) => match error.kind() {
            io::ErrorKind::NotADirectory => remove_if_there(disk, path),
            io::ErrorKind::NotFound => Ok(()),
            // It may be a directory, for which there was no file descriptor.
            _ => Err(error),
        },
    }
}
