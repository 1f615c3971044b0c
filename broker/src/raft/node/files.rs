//! Damaged files: the check before a start, and the check while the node runs.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::io::blocking;
use tokio::sync::oneshot;

use super::{RaftNode, RaftOptions};
use crate::metadata::{Image, snapshot};
use crate::raft::discovery::Readmission;
use crate::raft::driver_input::DriverInput;
use crate::raft::error::RaftError;
use crate::raft::storage::{FileList, RaftWalStorage};

/// The result of [`RaftNode::verify_files`].
#[derive(Debug)]
pub enum FileCheck {
    Intact,
    /// The files had this damage, and were written again from memory.
    Repaired(RaftError),
    /// The check or the repair must be repeated later, for example because the disk is full, or a
    /// snapshot is replacing the files. This is what the check found.
    Unfinished(RaftError),
}

impl RaftNode {
    /// Checks the files of a node that was part of a cluster. To be called before `start`. Reads
    /// only. If the error [is damage](RaftError::is_damage), [`crate::raft::bootstrap::recover`] and
    /// [`Self::start_over`] may help.
    pub fn check(options: &RaftOptions, was_clean_shutdown: bool) -> Result<(), RaftError> {
        let disk = options.disk.as_ref();
        RaftWalStorage::check(disk, &options.dir, &options.data_dir, was_clean_shutdown)
    }

    /// Sets damaged metadata aside. The node starts with the group's members, gets the rest from the
    /// leader, and does not vote until then.
    pub fn start_over(options: &RaftOptions, readmission: Readmission) -> Result<(), RaftError> {
        let image = Image::with_members(&options.local.cluster_id, readmission.members);
        RaftWalStorage::start_over(
            options.disk.as_ref(),
            &options.dir,
            &options.data_dir,
            readmission.catch_up,
            Bytes::from(snapshot::encode(&image)),
        )
    }

    /// Reads the snapshot and the log on a blocking thread, and writes them again if they are damaged.
    /// The node ends if that fails. Returns `None` if it has stopped.
    pub async fn verify_files(&self) -> Option<FileCheck> {
        let files = self.file_list().await?;
        let (checked, disk) = (files.clone(), Arc::clone(&self.disk));
        let Err(error) = blocking(move || checked.check(disk.as_ref())).await else {
            return Some(FileCheck::Intact);
        };
        if !error.is_damage() || !files.is_part_of(&self.file_list().await?) {
            return Some(FileCheck::Unfinished(error));
        }
        let (answer, answered) = oneshot::channel();
        self.inputs.send(DriverInput::RewriteFiles(answer)).ok()?;
        if !answered.await.ok()? {
            return Some(FileCheck::Unfinished(error));
        }
        tracing::warn!(%error, "the files of the metadata were damaged, and were written again from memory");
        Some(FileCheck::Repaired(error))
    }

    async fn file_list(&self) -> Option<FileList> {
        let (answer, answered) = oneshot::channel();
        self.inputs.send(DriverInput::ListFiles(answer)).ok()?;
        answered.await.ok()
    }
}
