//! Checkpoints of all logs.

use std::io;
use std::path::PathBuf;

use chronik_base::io::disk::{DiskFile, OpenMode, PageWrite};

use super::LogManager;
use crate::log::checkpoint_policy::{CheckpointLag, SnapshotPolicy};
use crate::log::error::LogError;
use crate::log::format::FormatFeature;
use crate::wal::{IoClass, MAX_FILES_SYNCED_SINGLY, Waiter};

/// A log's snapshot, index and directory count as so many files of a step.
const FILES_PER_LOG: usize = 2;
/// With less space to spare there are no pauses, because old segments are removed only afterwards.
const SPARE_BYTES_FOR_PAUSES: u64 = 1 << 30;

impl LogManager {
    /// Whether a checkpoint would be worth its cost by now.
    pub(super) fn is_checkpoint_due(&self) -> bool {
        let Some(last_ms) = *self.checkpointed_ms.lock() else {
            return true;
        };
        let mut lag = CheckpointLag {
            elapsed_ms: self.monotonic_ms().saturating_sub(last_ms),
            file_bytes: self.context.checkpoints.current().encoded_bytes(),
            grown_logs: 0,
            appended_bytes: 0,
        };
        for log in self.logs() {
            // A crash would take the log start back, unless the metadata has it.
            if log.has_start_moved_since_checkpoint() {
                return true;
            }
            let bytes = log.bytes_since_checkpoint();
            lag.grown_logs += u64::from(bytes > 0);
            lag.appended_bytes += bytes;
        }
        lag.is_due()
    }

    /// Writes a checkpoint of all logs, if one has changed. Neither it nor a running one pauses.
    pub(in crate::log) fn checkpoint(&self, is_closing: bool) -> Result<(), LogError> {
        let _waiter = self.context.wal.scheduler().waiter();
        self.spread_checkpoint(is_closing)
    }

    /// Prevents pauses if the disk is nearly full.
    fn waiter_for_space(&self) -> Result<Option<Waiter<'_>>, LogError> {
        let wal = &self.context.wal;
        let has_space = wal.has_space_to_spare(SPARE_BYTES_FOR_PAUSES)?;
        Ok((!has_space).then(|| wal.scheduler().waiter()))
    }

    /// Like `checkpoint`, but it pauses unless somebody waits or the disk is nearly full.
    pub(super) fn spread_checkpoint(&self, is_closing: bool) -> Result<(), LogError> {
        let mut checkpointed_ms = self.checkpointed_ms.lock();
        let (logs, now_ms) = (self.logs(), self.monotonic_ms());
        let elapsed_ms = checkpointed_ms.map_or(0, |ms| now_ms.saturating_sub(ms));
        // Releases up to 0.2 expect a snapshot for each recovery point, which are too many to sync.
        let may_replay = self.context.format.has(FormatFeature::PurgedEnds);
        let mut policy =
            (may_replay && !is_closing).then(|| SnapshotPolicy::new(logs.len(), elapsed_ms));
        let captures: Vec<_> = logs
            .into_iter()
            .filter_map(|log| Some((log.capture_checkpoint(policy.as_mut())?, log)))
            .collect();
        if captures.is_empty() && !self.context.checkpoints.current().is_unsaved() {
            return Ok(());
        }
        let _during_pass = self.waiter_for_space()?;
        self.context.wal.sync_all_with_pauses()?;
        // The disk may have filled meanwhile.
        let _during_snapshots = self.waiter_for_space()?;
        let scheduler = self.context.wal.scheduler();
        let total_logs = captures.len();
        let mut captures = captures.into_iter().peekable();
        while captures.peek().is_some() {
            let turn = scheduler.turn(IoClass::Maintenance);
            let max_logs = (turn.step()).map_or(usize::MAX, |it| it.files.div_ceil(FILES_PER_LOG));
            let mut written = Vec::new();
            while written.len() < max_logs
                && let Some((capture, log)) = captures.next()
            {
                let files = log.store_capture(capture, is_closing)?;
                written.extend(files.filter(|files| may_replay && !files.is_empty()));
            }
            self.sync_written(&written)?;
            drop(turn);
            // The file system writes their directories later and in batches, which no step limits.
            if captures.peek().is_some() {
                scheduler.spread(written.len(), total_logs);
            }
        }
        let (checkpoints, disk) = (&self.context.checkpoints, &*self.context.disk);
        if is_closing || checkpointed_ms.is_none() {
            checkpoints.store(disk)?;
        } else {
            checkpoints.save_changes(disk)?;
        }
        *checkpointed_ms = Some(now_ms);
        Ok(())
    }

    /// Syncs the snapshots and indexes that were written, grouped by log. If a power loss took
    /// one, recovery would rebuild it from whole segments.
    fn sync_written(&self, written: &[Vec<PathBuf>]) -> Result<(), LogError> {
        let disk = &*self.context.disk;
        if written.len() > MAX_FILES_SYNCED_SINGLY && disk.syncfs_reports_errors() {
            return disk
                .sync_filesystem(&self.root)
                .map_err(LogError::io("syncing the file system of", &self.root));
        }
        // Compaction, truncation or the deletion of the log may have removed a file meanwhile.
        let unless_removed = |synced: io::Result<()>| match synced {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        };
        let with_file = |path: &PathBuf, work: fn(&dyn DiskFile) -> io::Result<()>| {
            let file = disk.open(path, OpenMode::Write);
            unless_removed(file.and_then(|file| work(&*file)))
                .map_err(LogError::io("syncing", path))
        };
        // First, so that the file system commits its own journal once for all.
        for path in written.iter().flatten() {
            with_file(path, |file| file.write_pages(PageWrite::START_ALL))?;
        }
        for files in written {
            for path in files {
                with_file(path, |file| file.sync_data())?;
            }
            if let Some(folder) = files.first().and_then(|path| path.parent()) {
                unless_removed(disk.sync_dir(folder)).map_err(LogError::io("syncing", folder))?;
            }
        }
        Ok(())
    }
}
