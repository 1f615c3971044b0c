//! The background jobs that are due, in the order of their deadlines.

use std::collections::VecDeque;
use std::sync::Arc;

use super::context::WalContext;
use super::file::WalFile;
use super::messages::{BackgroundJob, Urgency};

/// A paced sync pass of many files takes seconds, in which dirty pages must not pile up. While it is
/// in time, it lets so many steps of writeback go before each of its own.
const WRITEBACK_STEPS_PER_PASS_STEP: usize = 4;

/// A job that takes several steps comes back after each, so a more pressing one waits for only one.
#[derive(Default)]
pub(super) struct JobQueue {
    /// They go first, because commits stop if the current journal file is full before the next one is
    /// ready.
    new_files: VecDeque<BackgroundJob>,
    passes: VecDeque<BackgroundJob>,
    /// They make one job, so that a step can have several.
    busy_files: VecDeque<Arc<WalFile>>,
    writeback_steps_in_a_row: usize,
}

impl JobQueue {
    pub(super) fn push(&mut self, job: BackgroundJob) {
        match job {
            BackgroundJob::PrepareJournalFile(..) | BackgroundJob::CreateReserveFile => {
                self.new_files.push_back(job);
            }
            BackgroundJob::Sync(_) => self.passes.push_back(job),
            BackgroundJob::WriteBack(files) if self.busy_files.is_empty() => {
                self.busy_files = files;
            }
            BackgroundJob::WriteBack(files) => self.busy_files.extend(files),
        }
    }

    /// Takes the next job. Blocks while a sync pass pauses, which it does only if no other job is due.
    pub(super) fn pop(&mut self, context: &WalContext) -> Option<BackgroundJob> {
        if let Some(job) = self.new_files.pop_front() {
            return Some(job);
        }
        if self.busy_files.is_empty() {
            if let Some(BackgroundJob::Sync(pass)) = self.passes.front() {
                pass.spread(context);
            }
        } else if self.can_pass_wait(context) {
            self.writeback_steps_in_a_row += usize::from(!self.passes.is_empty());
            let files = std::mem::take(&mut self.busy_files);
            return Some(BackgroundJob::WriteBack(files));
        }
        self.writeback_steps_in_a_row = 0;
        self.passes.pop_front()
    }

    fn can_pass_wait(&self, context: &WalContext) -> bool {
        self.passes.is_empty()
            || self.writeback_steps_in_a_row < WRITEBACK_STEPS_PER_PASS_STEP
                && context.scheduler.step().is_some()
                && *context.urgency.lock() <= Urgency::InTime
    }
}

impl Extend<BackgroundJob> for JobQueue {
    fn extend<T: IntoIterator<Item = BackgroundJob>>(&mut self, jobs: T) {
        jobs.into_iter().for_each(|job| self.push(job));
    }
}
