//! Background jobs: writing back and syncing files whose appends are in the journal, and preparing
//! journal files and the reserve file.

use std::io;
use std::path::Path;

use chronik_base::io::disk::{DiskFile, is_out_of_descriptors};

use super::context::WalContext;
use super::file::MAX_FILES_SYNCED_SINGLY;
use super::job_schedule::FEW_FILES;
use super::journal::ring;
use super::messages::{BackgroundJob, JobResult, Operation, SyncPass, Urgency};
use super::scheduler::{IoClass, IoScheduler, Step, Turn};
use super::stats::add;
use super::writeback::UnsyncedFiles;
use super::{IoContext, WalError, writeback};

/// A sync pass that is late does so many steps at once.
const LATE_STEPS: usize = 4;

impl BackgroundJob {
    /// Does the next step of the job, and returns whether that was the last. The committer then gets
    /// its result.
    ///
    /// An error is fatal, because the page cache may have lost the data that was to be synced. The
    /// job keeps its waiters until it is dropped, so that `on_fatal` gets the error before they are
    /// notified.
    pub(super) fn step(&mut self, context: &WalContext) -> Result<bool, WalError> {
        let write_zeros = |file: &dyn DiskFile, zeros: &[u8], position| {
            let is_in_time = *context.urgency.lock() <= Urgency::InTime;
            let unpaced = IoScheduler::default();
            let scheduler = if is_in_time {
                &context.scheduler
            } else {
                &unpaced
            };
            scheduler.write(IoClass::Writeback, file, zeros, position)
        };
        let result = match self {
            Self::WriteBack(files) => {
                writeback::write_back(context, files)?;
                return Ok(files.is_empty());
            }
            Self::Sync(pass) => {
                pass.step(context)?;
                if !pass.unsynced.is_empty() {
                    return Ok(false);
                }
                JobResult::Synced(std::mem::take(pass))
            }
            Self::PrepareJournalFile(path, bytes) => {
                let reserve = context.options.reserve_bytes;
                let prepared = context.cache.with_descriptor(|| {
                    ring::prepare(context.disk.as_ref(), &write_zeros, path, *bytes, reserve)
                });
                let file = postpone_without_descriptor(prepared, path)
                    .context("prepare journal file", path)?;
                JobResult::Prepared(file)
            }
            Self::CreateReserveFile => {
                let reserve_file = &context.reserve_file;
                let created = context.cache.with_descriptor(|| {
                    reserve_file.create(&write_zeros, context.options.reserve_bytes)
                });
                postpone_without_descriptor(created, reserve_file.path())
                    .context("create", reserve_file.path())?;
                JobResult::ReserveFileCreated
            }
        };
        context.queue.push(Operation::JobFinished(result));
        Ok(true)
    }
}

/// Turns the lack of a file descriptor into the result of a full disk. Nothing relies on the file
/// yet, and its creation is tried again later.
fn postpone_without_descriptor<T: Default>(created: io::Result<T>, path: &Path) -> io::Result<T> {
    match created {
        Err(error) if is_out_of_descriptors(&error) => {
            tracing::warn!(path = %path.display(), %error, "a file is created later, because no file descriptor is free");
            Ok(T::default())
        }
        other => other,
    }
}

impl SyncPass {
    /// Pauses before the next group of files, if the pass has many of them and enough time. Blocks.
    pub(super) fn spread(&self, context: &WalContext) {
        let is_early = *context.urgency.lock() == Urgency::Early;
        if is_early
            && self.total_files > FEW_FILES
            && !self.unsynced.has_begun_group()
            && let Some(step) = context.scheduler.step()
        {
            let count = step.files.min(self.unsynced.files.len());
            context.scheduler.spread(count, self.total_files);
        }
    }

    fn step(&mut self, context: &WalContext) -> Result<(), WalError> {
        if self.unsynced.is_empty() {
            return Ok(());
        }
        let (scheduler, urgency) = (&context.scheduler, *context.urgency.lock());
        let step = scheduler.step();
        if urgency > Urgency::InTime
            && step.is_some()
            && !std::mem::replace(&mut self.was_urgent, true)
        {
            add(&context.counters.urgent_sync_passes, 1);
        }
        let turn = match urgency {
            Urgency::Early | Urgency::InTime => scheduler.turn(IoClass::Writeback),
            Urgency::Late => Turn::out_of_order(step.map(|step| Step {
                bytes: LATE_STEPS as u64 * step.bytes,
                files: LATE_STEPS * step.files,
            })),
            Urgency::Immediate => Turn::out_of_order(None),
        };
        if turn.step().is_some() {
            return self.unsynced.step(context, &turn);
        }
        if self.unsynced.files.len() > MAX_FILES_SYNCED_SINGLY
            && context.disk.syncfs_reports_errors()
        {
            self.sync_together(context)?;
            self.unsynced = UnsyncedFiles::default();
        }
        while !self.unsynced.is_empty() {
            self.unsynced.step(context, &turn)?;
        }
        Ok(())
    }

    fn sync_together(&self, context: &WalContext) -> Result<(), WalError> {
        let mut before = Vec::with_capacity(self.unsynced.files.len());
        for file in &self.unsynced.files {
            let writes = file.write_deferred().context("write", file.path())?;
            file.writeback.clear_dirty();
            before.push((file, writes, file.name_state()));
        }
        context
            .syncfs_handle
            .sync_filesystem()
            .context("sync the file system of", &context.root)?;
        for (file, writes, names) in before {
            file.set_synced(writes);
            file.set_names_durable(names.retirements);
        }
        Ok(())
    }
}
