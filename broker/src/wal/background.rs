//! Background jobs: writing back and syncing files whose appends are in the journal, and preparing
//! journal files and the reserve file.

use std::io;
use std::path::Path;
use std::sync::Arc;

use chronik_base::io::disk::is_out_of_descriptors;

use super::context::WalContext;
use super::file::{MAX_FILES_SYNCED_SINGLY, NameState, WalFile, all_folders};
use super::journal::ring;
use super::messages::{BackgroundJob, JobResult, SyncPass};
use super::{IoContext, WalError, writeback};

impl BackgroundJob {
    /// Runs the job. An error is fatal, because the page cache may have lost the data that was to
    /// be synced. The job keeps its waiters until it is dropped, so that `on_fatal` gets the error
    /// before they are notified. Returns the result if the committer waits for one.
    pub(super) fn run(&mut self, context: &WalContext) -> Result<Option<JobResult>, WalError> {
        match self {
            Self::WriteBack(file) => {
                writeback::write_back(context, file).context("write back", file.path())?;
                Ok(None)
            }
            Self::Sync(pass) => {
                pass.sync(context)?;
                Ok(Some(JobResult::Synced(std::mem::take(pass))))
            }
            Self::PrepareJournalFile(path, bytes) => {
                let reserve = context.options.reserve_bytes;
                let prepared = context.cache.with_descriptor(|| {
                    ring::prepare(context.disk.as_ref(), path, *bytes, reserve)
                });
                let file = postpone_without_descriptor(prepared, path)
                    .context("prepare journal file", path)?;
                Ok(Some(JobResult::Prepared(file)))
            }
            Self::CreateReserveFile => {
                let reserve_file = &context.reserve_file;
                let created = context
                    .cache
                    .with_descriptor(|| reserve_file.create(context.options.reserve_bytes));
                postpone_without_descriptor(created, reserve_file.path())
                    .context("create", reserve_file.path())?;
                Ok(Some(JobResult::ReserveFileCreated))
            }
        }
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
    fn sync(&self, context: &WalContext) -> Result<(), WalError> {
        if self.files.len() > MAX_FILES_SYNCED_SINGLY && context.disk.syncfs_reports_errors() {
            self.sync_together(context)
        } else {
            self.sync_singly(context)
        }
    }

    fn sync_together(&self, context: &WalContext) -> Result<(), WalError> {
        let mut before = Vec::with_capacity(self.files.len());
        for file in &self.files {
            let writes = file.write_deferred().context("write", file.path())?;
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

    fn sync_singly(&self, context: &WalContext) -> Result<(), WalError> {
        // The names of a file are the directory entries that lead to it.
        let mut unsynced_names: Vec<(&Arc<WalFile>, NameState)> = Vec::new();
        for file in &self.files {
            let names = file.name_state();
            if !names.durable {
                unsynced_names.push((file, names));
            }
            file.sync().context("sync", file.path())?;
        }
        let paths = unsynced_names.iter().map(|(file, _)| file.path());
        for folder in all_folders(paths, &context.root) {
            match context.cache.sync_dir(folder) {
                // A directory may be deleted after its files were retired (see
                // `GroupCommitWal::retire`). Retiring has synced their names already.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    let mut in_folder = unsynced_names
                        .iter()
                        .filter(|(file, _)| file.path().starts_with(folder));
                    if in_folder
                        .any(|(file, names)| file.name_state().retirements == names.retirements)
                    {
                        return Err(error).context("sync directory", folder);
                    }
                }
                other => other.context("sync directory", folder)?,
            }
        }
        for (file, names) in unsynced_names {
            file.set_names_durable(names.retirements);
        }
        Ok(())
    }
}
