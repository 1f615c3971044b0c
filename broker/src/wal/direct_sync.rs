//! Direct syncs: bulk data goes only to its own file, which is then synced. Retirements take the
//! same way.
//!
//! Files wait in a line, and are synced in *groups*, beside the commit rounds. A group first writes
//! the pages of all its files, and only then syncs them. So the file system commits its own journal
//! once for the group instead of several times. Decision 25 has the figures.
//!
//! Replicas that catch up have a line of their own, whose groups are written as background I/O.

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_base::io::disk::PageWrite;

use super::backlog::{Backlog, Need, Ticket};
use super::context::WalContext;
use super::disk_load::Pacing;
use super::file::{MAX_FILES_SYNCED_SINGLY, WalFile, WriteMode};
use super::file_appends::FileAppends;
use super::messages::IoTask;
use super::scheduler::IoClass;
use super::stats::add;
use super::writeback::UnsyncedFiles;
use super::{IoContext, WalError, writeback};

/// A group is divided among so many threads at most.
pub(super) const MAX_TASKS: usize = 8;

/// One group writes its pages while the other is synced.
const MAX_GROUPS: usize = 2;

/// Less than this is not worth another thread for copying, or another sync of a file that has more.
const SHARE_BYTES: u64 = 256 << 10;

/// A file in a group.
#[expect(clippy::large_enum_variant, reason = "retirements are rare")]
pub(super) enum SyncedFile {
    Appended(FileAppends),
    Retired {
        file: Arc<WalFile>,
        _tickets: [Ticket; 2],
    },
}

impl SyncedFile {
    pub(super) fn take_retirement(backlog: &mut Backlog, file: Arc<WalFile>) -> Self {
        Self::Retired {
            _tickets: backlog.take_retirement(&file),
            file,
        }
    }

    pub(super) fn file(&self) -> &Arc<WalFile> {
        match self {
            Self::Appended(appends) => &appends.file,
            Self::Retired { file, .. } => file,
        }
    }

    /// The bytes that it appends.
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Appended(appends) if !appends.is_refused() => appends.bytes,
            _ => 0,
        }
    }

    fn is_refused(&self) -> bool {
        matches!(self, Self::Appended(appends) if appends.is_refused())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Write,
    Sync,
    /// For a group of one file, which waits for no other.
    WriteAndSync,
    /// Both in the scheduler's steps, for a whole group of replicas that catch up.
    CatchUp,
}

/// One stage for some files of a group.
pub(super) struct GroupTask {
    group: u64,
    stage: Stage,
    files: Vec<SyncedFile>,
}

impl GroupTask {
    pub(super) fn run(&mut self, context: &WalContext) -> Result<(), WalError> {
        match self.stage {
            Stage::Write => {
                self.files.iter_mut().try_for_each(|file| {
                    write(context, file, WriteMode::Whole)?;
                    file.file().write_pages(PageWrite::START_ALL)
                })?;
                let mut files = self.files.iter();
                files.try_for_each(|file| file.file().write_pages(PageWrite::Wait))
            }
            Stage::Sync => self.files.iter().try_for_each(|file| sync(context, file)),
            Stage::WriteAndSync => self.files.iter_mut().try_for_each(|file| {
                write(context, file, WriteMode::Whole)?;
                sync(context, file)
            }),
            Stage::CatchUp => self.catch_up(context),
        }
    }

    fn catch_up(&mut self, context: &WalContext) -> Result<(), WalError> {
        for file in &mut self.files {
            write(context, file, WriteMode::InPieces)?;
        }
        let accepted = || self.files.iter().filter(|it| !it.is_refused());
        let mut unsynced = UnsyncedFiles::new(accepted().map(|it| it.file().clone()).collect());
        while !unsynced.is_empty() {
            let turn = context.scheduler.turn(IoClass::CatchUp);
            unsynced.step(context, &turn)?;
        }
        for synced in accepted() {
            if let SyncedFile::Appended(appends) = synced {
                note_synced(context, appends);
            }
        }
        Ok(())
    }

    pub(super) fn is_catch_up(&self) -> bool {
        self.stage == Stage::CatchUp
    }

    /// The bytes that the task has made durable, unless nobody waits for them.
    pub(super) fn synced_bytes(&self) -> u64 {
        if matches!(self.stage, Stage::Write | Stage::CatchUp) {
            0
        } else {
            self.files.iter().map(SyncedFile::bytes).sum()
        }
    }
}

fn write(context: &WalContext, file: &mut SyncedFile, mode: WriteMode) -> Result<(), WalError> {
    match file {
        SyncedFile::Appended(appends) => appends.write(context, mode),
        SyncedFile::Retired { .. } => Ok(()),
    }
}

fn sync(context: &WalContext, synced: &SyncedFile) -> Result<(), WalError> {
    if synced.is_refused() {
        return Ok(());
    }
    let file = synced.file();
    let sync = || file.sync_with_names(&context.root);
    let SyncedFile::Appended(appends) = synced else {
        return sync().context("sync", file.path());
    };
    let counters = &context.counters;
    counters.time_fsync(sync).context("sync", file.path())?;
    note_synced(context, appends);
    Ok(())
}

fn note_synced(context: &WalContext, appends: &FileAppends) {
    add(&context.counters.directly_synced_bytes, appends.bytes);
    if appends.pass_step(context.options.writeback_bytes) {
        writeback::evict_old_pages(context, &appends.file, appends.start + appends.bytes);
    }
}

struct Group {
    number: u64,
    running_tasks: usize,
    /// The files that wait for the others to be written.
    written: Vec<SyncedFile>,
}

/// The line and the running groups.
#[derive(Default)]
pub(super) struct DirectSyncs {
    line: VecDeque<Arc<WalFile>>,
    groups: Vec<Group>,
    started_groups: u64,
    /// What will be in the line once the producers that the last group has acknowledged have sent
    /// again.
    expected_bytes: u64,
    /// What was synced since the last group began.
    synced_bytes: u64,
    is_gathering: bool,
    is_for_catch_up: bool,
}

impl DirectSyncs {
    pub(super) fn for_catch_up() -> Self {
        Self {
            is_for_catch_up: true,
            ..Self::default()
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.line.is_empty() && self.groups.is_empty()
    }

    pub(super) fn push(&mut self, file: Arc<WalFile>) {
        self.line.push_back(file);
    }

    /// Whether the line waits for more appends, although a group could begin. That needs a time
    /// limit: see `stop_gathering`.
    pub(super) fn is_gathering(&self) -> bool {
        self.is_gathering
    }

    pub(super) fn stop_gathering(&mut self) {
        self.expected_bytes = 0;
    }

    /// The bytes in the line, counted no further than `enough`.
    fn bytes_in_line(&self, backlog: &Backlog, enough: u64) -> u64 {
        let mut bytes = 0;
        for file in &self.line {
            bytes += backlog.queued_bytes(file);
            if bytes >= enough {
                break;
            }
        }
        bytes
    }

    /// Whether a group should begin. A sync costs the same round trips whatever its size. So while
    /// bandwidth is short, a group waits until it is full, or has as much as can be expected.
    fn is_group_due(&mut self, backlog: &Backlog, pacing: &Pacing) -> bool {
        self.is_gathering = false;
        if self.line.is_empty() || self.groups.len() >= MAX_GROUPS {
            return false;
        }
        if self.is_for_catch_up || !pacing.is_bandwidth_short || backlog.has_waiting_callers() {
            return true;
        }
        let bytes = self.bytes_in_line(backlog, pacing.group_bytes);
        if bytes >= pacing.group_bytes || self.line.len() >= MAX_FILES_SYNCED_SINGLY {
            return true;
        }
        self.is_gathering = self.groups.is_empty() && bytes < self.expected_bytes;
        self.groups.is_empty() && !self.is_gathering
    }

    /// Begins the groups that are due. Leaves out files with appends in a round after
    /// `reported_rounds`, so that a file's appends are reported in order.
    pub(super) fn start(
        &mut self,
        backlog: &mut Backlog,
        pacing: &Pacing,
        reported_rounds: u64,
        tasks: &mut VecDeque<IoTask>,
    ) {
        while self.is_group_due(backlog, pacing) {
            let files = self.take_group(backlog, pacing, reported_rounds);
            if files.is_empty() {
                return;
            }
            let bytes: u64 = files.iter().map(SyncedFile::bytes).sum();
            let (stage, count) = match files.len() {
                _ if self.is_for_catch_up => (Stage::CatchUp, 1),
                1 => (Stage::WriteAndSync, 1),
                _ => (Stage::Write, bytes.div_ceil(SHARE_BYTES) as usize),
            };
            self.started_groups += 1;
            self.synced_bytes = 0;
            self.groups.push(Group {
                number: self.started_groups,
                running_tasks: divide(self.started_groups, stage, files, count, tasks),
                written: Vec::new(),
            });
        }
    }

    fn take_group(
        &mut self,
        backlog: &mut Backlog,
        pacing: &Pacing,
        reported_rounds: u64,
    ) -> Vec<SyncedFile> {
        let share = (pacing.group_bytes / self.line.len() as u64).max(SHARE_BYTES);
        let (mut files, mut bytes, mut at) = (Vec::new(), 0, 0);
        while bytes < pacing.group_bytes
            && files.len() < pacing.group_files
            && let Some(file) = self.line.get(at)
        {
            if file.commit.lock().last_round > reported_rounds {
                at += 1;
                continue;
            }
            let file = self.line.remove(at).expect("it was just looked at");
            let taken = match backlog.need(&file) {
                Need::Commit(_) => SyncedFile::Appended(backlog.take_appends(&file, share)),
                Need::Retirement => SyncedFile::take_retirement(backlog, file),
                Need::Nothing => unreachable!("a file in the line keeps its operations"),
            };
            bytes += taken.bytes();
            files.push(taken);
        }
        files
    }

    /// Handles a task that has run. Returns the files that are durable now.
    pub(super) fn finish(
        &mut self,
        mut task: GroupTask,
        backlog: &Backlog,
        tasks: &mut VecDeque<IoTask>,
    ) -> Vec<SyncedFile> {
        let mut groups = self.groups.iter();
        let at = groups.position(|group| group.number == task.group);
        let at = at.expect("a group runs until its last task has ended");
        let group = &mut self.groups[at];
        group.running_tasks -= 1;
        if task.stage == Stage::Write {
            group.written.append(&mut task.files);
            if group.running_tasks == 0 {
                let files = std::mem::take(&mut group.written);
                group.running_tasks = divide(group.number, Stage::Sync, files, MAX_TASKS, tasks);
            }
            return Vec::new();
        }
        if group.running_tasks == 0 {
            self.groups.remove(at);
        }
        let files = task.files.iter();
        self.synced_bytes += files
            .map(|synced| synced.bytes() + backlog.queued_bytes(synced.file()))
            .sum::<u64>();
        self.expected_bytes = self.synced_bytes - self.synced_bytes / 32;
        task.files
    }
}

/// Divides the files among `count` tasks at most. Returns the number of tasks.
fn divide(
    group: u64,
    stage: Stage,
    files: Vec<SyncedFile>,
    count: usize,
    tasks: &mut VecDeque<IoTask>,
) -> usize {
    let count = count.clamp(1, MAX_TASKS).min(files.len());
    let mut shares: Vec<Vec<SyncedFile>> = (0..count).map(|_| Vec::new()).collect();
    for (index, file) in files.into_iter().enumerate() {
        shares[index % count].push(file);
    }
    tasks.extend(shares.into_iter().map(|files| {
        IoTask::Group(GroupTask {
            group,
            stage,
            files,
        })
    }));
    count
}
