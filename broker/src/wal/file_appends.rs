//! Consecutive appends to one file, which are committed or refused together.

use std::sync::Arc;

use smallvec::SmallVec;

use super::backlog::Ticket;
use super::context::WalContext;
use super::file::{WalFile, WriteMode};
use super::stats::add;
use super::{Append, Refusal, WalError};

pub(super) struct FileAppends {
    pub(super) file: Arc<WalFile>,
    pub(super) start: u64,
    pub(super) bytes: u64,
    /// Never empty.
    appends: SmallVec<Append, 2>,
    refusal: Option<Refusal>,
    _ticket: Ticket,
}

impl FileAppends {
    pub(super) fn new(file: Arc<WalFile>, first: Append, ticket: Ticket) -> Self {
        Self {
            file,
            start: first.position,
            bytes: first.data.len() as u64,
            appends: SmallVec::from([first]),
            refusal: None,
            _ticket: ticket,
        }
    }

    pub(super) fn push(&mut self, append: Append) {
        self.assert_contiguous(append.position, self.start + self.bytes);
        assert!(
            self.last_token() < append.token,
            "tokens of {} grow",
            self.file.path().display()
        );
        self.bytes += append.data.len() as u64;
        self.appends.push(append);
    }

    fn assert_contiguous(&self, position: u64, end: u64) {
        assert_eq!(
            position,
            end,
            "an append to {} starts where the one before ended",
            self.file.path().display()
        );
    }

    fn last_token(&self) -> u64 {
        self.appends[self.appends.len() - 1].token
    }

    pub(super) fn is_refused(&self) -> bool {
        self.refusal.is_some()
    }

    /// Whether the appends make the file grow past a multiple of `step`.
    pub(super) fn pass_step(&self, step: u64) -> bool {
        step > 0 && self.start % step + self.bytes >= step
    }

    pub(super) fn data(&self) -> impl Iterator<Item = &[u8]> + Clone {
        self.appends.iter().map(|append| append.data.as_ref())
    }

    /// Writes the appends to the file, through the page cache. Refuses them if the disk is full or
    /// no file descriptor is free.
    pub(super) fn write(&mut self, context: &WalContext, mode: WriteMode) -> Result<(), WalError> {
        self.refusal = if context.check_full()? {
            Some(Refusal::DiskFull(self.file.path().to_owned()))
        } else {
            if let Some(end) = self.file.commit.lock().end {
                self.assert_contiguous(self.start, end);
            }
            if self.start == 0 {
                context.check_in_place()?;
            }
            let range = self.start..self.start + self.bytes;
            self.file.write(&self.appends, range, mode)?
        };
        let mut commit = self.file.commit.lock();
        if self.is_refused() {
            commit.refusing = true;
        } else {
            commit.end = Some(self.start + self.bytes);
            context.count_written(self.bytes);
        }
        Ok(())
    }

    /// Tells the file's listener that the appends are durable, or were refused.
    pub(super) fn report(self, context: &WalContext) {
        let listener = self.file.listener.upgrade();
        if let Some(why) = &self.refusal {
            add(&context.counters.refused, 1);
            if let Some(listener) = listener {
                listener.refused(self.appends[0].token, why);
            }
        } else {
            add(&context.counters.appends, self.appends.len() as u64);
            if let Some(listener) = listener {
                listener.flushed(self.last_token());
            }
        }
    }
}
