//! Threads that share the work of a large round with the committer.
//!
//! Most of a round's CPU time is spent on each of its files: to write the appends, and to report
//! them. That would limit a data directory to what one core can do. The committer waits until all
//! shares are done, so the order of its steps is the same with and without these threads.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, Sender};
use std::thread::JoinHandle;

use super::WalError;
use super::context::WalContext;
use super::file::WriteMode;
use super::file_appends::FileAppends;

/// A share has at least the work of so many files, which is about ten times that of waking a thread.
const SHARE_FILES: u64 = 64;
/// So many bytes are as much work as a file.
const BYTES_PER_FILE: u64 = 4 << 10;

/// What is done with each file of a round.
#[derive(Debug, Clone, Copy)]
enum Work {
    Write,
    Report,
}

impl Work {
    /// Reported files are removed.
    fn run(self, context: &WalContext, files: &mut Vec<FileAppends>) -> Result<(), WalError> {
        match self {
            Self::Write => files
                .iter_mut()
                .try_for_each(|it| it.write(context, WriteMode::Deferring)),
            Self::Report => {
                files.drain(..).for_each(|it| it.report(context));
                Ok(())
            }
        }
    }
}

struct Share {
    work: Work,
    files: Vec<FileAppends>,
    done: Sender<(Vec<FileAppends>, Result<(), WalError>)>,
}

/// Its threads end when it is dropped. Without any, the committer does all the work.
#[derive(Default)]
pub(super) struct RoundWorkers {
    threads: Vec<Sender<Share>>,
    /// For the simulation: every round has up to so many shares, which the committer does one after
    /// the other.
    pub(super) simulated_shares: usize,
}

impl RoundWorkers {
    pub(super) fn start_thread(&mut self, context: Arc<WalContext>) -> io::Result<JoinHandle<()>> {
        let (sender, shares) = mpsc::channel();
        let thread = std::thread::Builder::new().name(format!("wal-share-{}", self.threads.len()));
        let thread = thread.spawn(move || {
            for Share {
                work,
                mut files,
                done,
            } in shares
            {
                let result = work.run(&context, &mut files);
                // It fails if a listener has panicked on the committer's thread.
                drop(done.send((files, result)));
            }
        })?;
        self.threads.push(sender);
        Ok(thread)
    }

    /// Whether a round with these files is divided.
    pub(super) fn is_shared(&self, files: &[FileAppends]) -> bool {
        self.shares(files) > 1
    }

    fn shares(&self, files: &[FileAppends]) -> usize {
        if self.threads.is_empty() {
            return self.simulated_shares.min(files.len()).max(1);
        }
        let bytes: u64 = files.iter().map(|it| it.bytes).sum();
        let shares = (files.len() as u64 + bytes / BYTES_PER_FILE) / SHARE_FILES;
        (shares as usize)
            .min(files.len())
            .clamp(1, self.threads.len() + 1)
    }

    /// Writes the appends to their files. May change their order. An error is fatal.
    pub(super) fn write(
        &self,
        context: &WalContext,
        files: &mut Vec<FileAppends>,
    ) -> Result<(), WalError> {
        self.run(context, Work::Write, files)
    }

    /// Reports the appends, and removes them.
    pub(super) fn report(&self, context: &WalContext, files: &mut Vec<FileAppends>) {
        self.run(context, Work::Report, files)
            .expect("only writes fail");
    }

    fn run(
        &self,
        context: &WalContext,
        work: Work,
        files: &mut Vec<FileAppends>,
    ) -> Result<(), WalError> {
        let count = self.shares(files);
        if count == 1 {
            return work.run(context, files);
        }
        let capacity = 2 * files.len() / count;
        let mut shares: Vec<_> = (0..count).map(|_| Vec::with_capacity(capacity)).collect();
        // The files of a directory stay together, so that their log gets one report at a time.
        for appends in files.drain(..) {
            shares[appends.file.directory_hash as usize % count].push(appends);
        }
        if self.threads.is_empty() {
            return shares.into_iter().try_for_each(|mut share| {
                let result = work.run(context, &mut share);
                files.append(&mut share);
                result
            });
        }
        files.append(&mut shares.swap_remove(0));
        shares.retain(|share| !share.is_empty());
        let (given, (done, results)) = (shares.len(), mpsc::channel());
        for (thread, files) in self.threads.iter().zip(shares) {
            let done = done.clone();
            thread
                .send(Share { work, files, done })
                .expect("no listener has panicked");
        }
        drop(done);
        let mut result = work.run(context, files);
        for _ in 0..given {
            let (mut share, outcome) = results.recv().expect("no listener has panicked");
            files.append(&mut share);
            result = result.and(outcome);
        }
        result
    }
}
