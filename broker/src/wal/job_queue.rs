//! The background jobs that are due, in the order of their deadlines.

use std::collections::VecDeque;

use super::messages::BackgroundJob;

/// A job that takes several steps comes back after each, so a more pressing one waits for only one.
#[derive(Default)]
pub(super) struct JobQueue {
    by_rank: [VecDeque<BackgroundJob>; 3],
}

impl JobQueue {
    pub(super) fn push(&mut self, job: BackgroundJob) {
        let rank = match job {
            // Commits stop if the current journal file is full before the next one is ready.
            BackgroundJob::PrepareJournalFile(..) | BackgroundJob::CreateReserveFile => 0,
            BackgroundJob::Sync(_) => 1,
            BackgroundJob::WriteBack(_) => 2,
        };
        self.by_rank[rank].push_back(job);
    }

    pub(super) fn pop(&mut self) -> Option<BackgroundJob> {
        self.by_rank.iter_mut().find_map(VecDeque::pop_front)
    }
}

impl Extend<BackgroundJob> for JobQueue {
    fn extend<T: IntoIterator<Item = BackgroundJob>>(&mut self, jobs: T) {
        jobs.into_iter().for_each(|job| self.push(job));
    }
}
