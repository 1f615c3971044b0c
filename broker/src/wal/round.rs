//! The appends of one commit round, grouped by file.

use std::io::IoSlice;
use std::sync::Arc;

use smallvec::SmallVec;

use super::deferred_writes::Slices;
use super::file::WalFile;
use super::messages::Completion;
use super::{Append, Refusal, WalError};

/// The appends of a round to one file.
pub(super) struct FileAppends {
    pub(super) file: Arc<WalFile>,
    pub(super) start: u64,
    pub(super) bytes: u64,
    pub(super) first_token: u64,
    pub(super) last_token: u64,
    /// Whether the file is synced directly instead of being journalled, because it gets many bytes.
    pub(super) synced_directly: bool,
    /// Set if the appends were refused.
    pub(super) refused: Option<Refusal>,
}

impl FileAppends {
    /// Whether the journal must contain the bytes.
    pub(super) fn is_journalled(&self) -> bool {
        !self.synced_directly && self.refused.is_none()
    }
}

struct RoundAppend {
    index: usize,
    append: Append,
}

/// The appends and retirements of a round. Reused for all rounds, to keep its buffers.
#[derive(Default)]
pub(super) struct CommitRound {
    pub(super) files: Vec<FileAppends>,
    pub(super) retiring: Vec<(Arc<WalFile>, Completion)>,
    appends: Vec<RoundAppend>,
}

impl CommitRound {
    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty() && self.retiring.is_empty()
    }

    pub(super) fn appends(&self) -> usize {
        self.appends.len()
    }

    /// Removes everything, which releases the admissions.
    pub(super) fn clear(&mut self) {
        self.files.clear();
        self.retiring.clear();
        self.appends.clear();
    }

    /// Adds an append to round `number`. It must start where the file's last append ended.
    pub(super) fn add(&mut self, number: u64, file: Arc<WalFile>, append: Append) {
        let length = append.data.len() as u64;
        let mut commit = file.commit.lock();
        if let Some(end) = commit.end {
            assert_eq!(
                append.position,
                end,
                "an append to {} starts where the one before ended",
                file.path().display()
            );
        }
        commit.end = Some(append.position + length);
        let index = if commit.round == number {
            let index = commit.index;
            drop(commit);
            let file_appends = &mut self.files[index];
            assert!(
                file_appends.last_token < append.token,
                "tokens of {} grow",
                file.path().display()
            );
            file_appends.bytes += length;
            file_appends.last_token = append.token;
            index
        } else {
            commit.round = number;
            commit.index = self.files.len();
            drop(commit);
            self.files.push(FileAppends {
                file,
                start: append.position,
                bytes: length,
                first_token: append.token,
                last_token: append.token,
                synced_directly: false,
                refused: None,
            });
            self.files.len() - 1
        };
        self.appends.push(RoundAppend { index, append });
    }

    /// Groups the appends by file, and orders those of a file.
    pub(super) fn group_by_file(&mut self) {
        self.appends
            .sort_unstable_by_key(|entry| (entry.index, entry.append.token));
    }

    /// Writes or defers the appends of each file. Appends for which there is no space are marked as
    /// refused.
    pub(super) fn write(&mut self) -> Result<(), WalError> {
        for appends in self.appends.chunk_by(|one, next| one.index == next.index) {
            let file_appends = &mut self.files[appends[0].index];
            let parts: Slices<'_> = appends
                .iter()
                .map(|entry| IoSlice::new(&entry.append.data))
                .collect();
            file_appends.refused = file_appends.file.write(&parts, file_appends.start)?;
        }
        Ok(())
    }

    /// The data of the journalled appends, file by file.
    pub(super) fn journalled_data(&self) -> SmallVec<[&[u8]; 64]> {
        let journalled = self
            .appends
            .iter()
            .filter(|entry| self.files[entry.index].is_journalled());
        journalled.map(|entry| entry.append.data.as_ref()).collect()
    }
}
