//! A commit round: appends to any number of files, which one write to the journal makes durable.

use std::io::IoSlice;
use std::time::{Duration, Instant};

use super::context::WalContext;
use super::direct_sync::SyncedFile;
use super::file_appends::FileAppends;
use super::journal::Encoder;
use super::journal::ring::RoundPlace;
use super::stats::add;
use super::{IoContext, WalError};

/// Reused for later rounds, to keep its buffers.
#[derive(Default)]
pub(super) struct CommitRound {
    /// Counts the rounds of this process, also those that the journal doesn't need.
    pub(super) number: u64,
    /// Their files have the appends already, but are not synced.
    pub(super) files: Vec<FileAppends>,
    /// Files whose earlier entries the round retires.
    pub(super) synced_files: Vec<SyncedFile>,
    /// Whether it is so large that several threads write and report its files.
    pub(super) is_shared: bool,
    pub(super) encoder: Encoder,
    /// `None` if the round has no entries.
    pub(super) place: Option<RoundPlace>,
    /// The time of the write and the sync.
    pub(super) took: Duration,
}

impl CommitRound {
    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty() && self.synced_files.is_empty()
    }

    /// Writes the round to its place in the journal, and syncs it. Other rounds may do the same
    /// meanwhile.
    pub(super) fn commit(&mut self, context: &WalContext) -> Result<(), WalError> {
        let Some(place) = &self.place else {
            return Ok(());
        };
        let accepted = self.files.iter().filter(|appends| !appends.is_refused());
        let bytes = self
            .encoder
            .finish(place.header, accepted.flat_map(FileAppends::data));
        assert_eq!(bytes.len() as u64, place.bytes, "a round fills its place");
        let start = Instant::now();
        // The write is direct, so on a disk without a write cache it takes the time, and the sync takes none.
        let write_and_sync = || {
            let file = &place.handle;
            file.write_all_at(&[IoSlice::new(bytes)], place.position)?;
            context.journal_sync.cover_writes(|| file.sync_data())
        };
        let committed = context.counters.time_fsync(write_and_sync);
        committed.context("write and sync journal", &place.path)?;
        self.took = start.elapsed();
        add(&context.counters.journalled_bytes, place.bytes);
        if place.position == 0 {
            let file_bytes = place
                .handle
                .len()
                .context("read the length of", &place.path)?;
            let begun = place.header.generation;
            let progress = &context.progress;
            progress.update(|it| (it.begun, it.file_bytes) = (begun, file_bytes))?;
        }
        Ok(())
    }
}
