//! Reads the whole journal without changing it, and tells the torn end of a crash from damage.
//!
//! A crash can only take rounds that were being written: some of the last [`MAX_ROUNDS`] of the
//! newest generation. Any other round that is missing was durable, so it was damaged. Damage to
//! those last rounds can't be told from a crash, unless they are unreadable or cut off.

use std::collections::BTreeMap;
use std::path::Path;

use chronik_base::io::disk::Disk;

use super::JournalFinding;
use super::file_scan::{Condition, Contents, Mentions, Run, ScannedFile};
use crate::wal::disk_load::MAX_ROUNDS;
use crate::wal::journal::progress::{self, Progress};
use crate::wal::journal::ring::file_number;
use crate::wal::journal::{ALIGNMENT, FileId, Position};
use crate::wal::{IoContext, WalError};

/// The position after all rounds.
const END: Position = Position::start_of(u64::MAX);

pub(super) struct JournalScan {
    /// In the order of their generations.
    pub(super) files: Vec<ScannedFile>,
    /// The number for the next journal file.
    pub(super) next_file: u64,
    /// The default if its file is missing or damaged.
    pub(super) progress: Progress,
    /// Whether the last run ended with a clean shutdown.
    pub(super) is_clean: bool,
    /// The rounds from here on are live.
    pub(super) spent: Position,
    /// The rounds from here on follow a torn one, so they were never reported.
    pub(super) torn_from: Position,
    /// The end of the last live rounds that were lost to damage.
    pub(super) lost_until: Option<Position>,
    /// Of the generations with live rounds.
    pub(super) mentions: BTreeMap<FileId, Mentions>,
    /// The damage.
    pub(super) findings: Vec<JournalFinding>,
    /// Whether that damage may have cost acknowledged appends.
    pub(super) has_loss: bool,
}

impl JournalScan {
    pub(super) fn read(
        disk: &dyn Disk,
        dir: &Path,
        was_clean_shutdown: bool,
    ) -> Result<Self, WalError> {
        let mut scan = Self {
            files: Vec::new(),
            next_file: 1,
            progress: Progress::default(),
            is_clean: false,
            spent: Position::START,
            torn_from: END,
            lost_until: None,
            mentions: BTreeMap::new(),
            findings: Vec::new(),
            has_loss: false,
        };
        scan.read_files(disk, dir)?;
        scan.order_generations();
        scan.find_spent(was_clean_shutdown);
        scan.check_gaps(dir, was_clean_shutdown);
        scan.check_end(dir, was_clean_shutdown);
        scan.check_unreadable();
        scan.check_registrations(dir);
        // The first journal file is created before the first append.
        if scan.files.is_empty() && scan.progress == Progress::default() && has_files(disk, dir)? {
            scan.report(dir, "has no journal files", !scan.is_clean);
        }
        Ok(scan)
    }

    fn read_files(&mut self, disk: &dyn Disk, dir: &Path) -> Result<(), WalError> {
        if !disk.exists(dir).context("look for", dir)? {
            return Ok(());
        }
        for entry in disk.list(dir).context("list", dir)? {
            let path = dir.join(&entry.name);
            if let Some(number) = file_number(&entry.name) {
                let file = ScannedFile::read(disk, &path).context("read", &path)?;
                self.files.push(file);
                self.next_file = self.next_file.max(number + 1);
            } else if entry.name == progress::FILE_NAME {
                let contents = Contents::read(disk, &path).context("read", &path)?;
                match Progress::decode(&contents.bytes) {
                    Some(progress) => self.progress = progress,
                    // Its creation was interrupted.
                    None if contents.is_blank() => {}
                    None => self.report(&path, "is damaged", false),
                }
            }
        }
        Ok(())
    }

    /// Forgets the rounds of a generation that has never begun, and those of a second file with the
    /// same generation.
    fn order_generations(&mut self) {
        let whole = self.files.iter().filter(|file| file.has_first_round());
        let begun = whole.fold(self.progress.begun, |it, file| it.max(file.generation()));
        for file in self.files.iter_mut().filter(|it| it.generation() > begun) {
            if file.last_round() - file.runs[0].first_round + 1 < MAX_ROUNDS as u64 {
                file.runs.clear();
            }
        }
        let order = |file: &ScannedFile| (file.generation(), file.last_round(), file.path.clone());
        self.files.sort_by_key(order);
        for index in 1..self.files.len() {
            let (twin, file) = (&self.files[index - 1], &self.files[index]);
            if twin.generation() != 0 && twin.generation() == file.generation() {
                let what = format!("has the same generation as {}", file.path.display());
                self.report_file(index - 1, &what, false);
                self.files[index - 1].runs.clear();
            }
        }
        self.files.sort_by_key(order);
    }

    fn newest_in_files(&self) -> u64 {
        self.files.last().map_or(0, ScannedFile::generation)
    }

    /// The newest generation that has begun, even if its file is gone. 0 if there is none.
    pub(super) fn newest_generation(&self) -> u64 {
        self.newest_in_files().max(self.progress.begun)
    }

    pub(super) fn next_generation(&self) -> u64 {
        (self.newest_generation() + 1).max(self.progress.spent)
    }

    fn find_spent(&mut self, was_clean_shutdown: bool) {
        let Progress { spent, begun, .. } = self.progress;
        let newest = self.newest_generation();
        // A shutdown notes that its generation is spent. If it has not, the caller's record is that
        // of an earlier shutdown.
        let is_open = begun > 0 && begun == newest && spent <= begun;
        let last = self.files.last().filter(|it| it.generation() == newest);
        let ends_clean = last.is_some_and(|it| !it.runs.is_empty() && it.ends_clean);
        self.is_clean = ends_clean || (was_clean_shutdown && !is_open);
        self.spent = if self.is_clean {
            END
        } else {
            let files = self.files.iter();
            let unspent = files.filter(|it| it.generation() >= spent.max(1));
            unspent.fold(Position::start_of(spent), |it, file| it.max(file.spent))
        };
    }

    /// Checks what is missing before each run of rounds.
    fn check_gaps(&mut self, dir: &Path, was_clean_shutdown: bool) {
        let files = self.files.iter().enumerate();
        let runs: Vec<(usize, Run)> = files
            .flat_map(|(index, file)| file.runs.iter().map(move |run| (index, *run)))
            .collect();
        let mut before: Option<(usize, Run)> = None;
        for (index, run) in runs {
            let is_live = run.start > self.spent;
            let generation = run.start.generation;
            match before.replace((index, run)) {
                Some((_, last)) if run.first_round.wrapping_sub(last.last_round) == 1 => continue,
                Some((same, last)) if same == index => {
                    self.check_gap_in_file(index, &last, &run);
                    continue;
                }
                // A power loss may tear the first round of a spent file that is being reused.
                _ if run.start.byte > 0 && (is_live || was_clean_shutdown) => {
                    let what = format!("has lost its rounds before byte {}", run.start.byte);
                    self.report_file(index, &what, is_live);
                }
                _ if !is_live => {}
                Some((other, last)) if last.start.generation + 1 == generation => {
                    let what = format!("has lost its rounds from byte {} on", last.end);
                    self.report_file(other, &what, true);
                }
                _ => {
                    let what = format!("lacks the file of generation {}", generation - 1);
                    self.report(dir, &what, true);
                }
            }
            if is_live {
                self.lost_until = Some(run.start);
            }
        }
    }

    fn check_gap_in_file(&mut self, index: usize, before: &Run, after: &Run) {
        let (file, gap) = (&self.files[index], before.end..after.start.byte);
        let is_live = after.start > self.spent;
        // All rounds of a file are durable before the next file gets one. But the next run of the
        // node may have begun that, and then the file is spent.
        let was_durable = file.last_round() - before.last_round > MAX_ROUNDS as u64
            || file.is_unreadable_within(&gap)
            || (is_live && file.generation() < self.newest_generation());
        if !was_durable {
            if file.generation() == self.newest_generation() {
                self.torn_from = self.torn_from.min(after.start);
            }
            return;
        }
        // A spent file without its first round may have been wiped in part.
        if is_live || file.has_first_round() {
            let what = format!("has lost its rounds in bytes {} to {}", gap.start, gap.end);
            self.report_file(index, &what, is_live);
        }
        if is_live {
            self.lost_until = Some(after.start);
        }
    }

    /// Checks that the newest generation is there, with the place of the round after its last one.
    fn check_end(&mut self, dir: &Path, was_clean_shutdown: bool) {
        let newest = self.newest_generation();
        let is_live = newest >= self.spent.generation;
        let is_lost = if newest > self.newest_in_files() {
            // The only file is spent before it is reused, and a power loss may tear it then.
            if is_live || was_clean_shutdown {
                let what = format!("lacks the file of generation {newest}");
                self.report(dir, &what, is_live);
            }
            is_live
        } else if let Some(file) = self.files.last()
            && let Some(last) = file.runs.last()
        {
            let full_length = if self.progress.begun == newest {
                self.progress.file_bytes
            } else {
                file.length.next_multiple_of(ALIGNMENT)
            };
            let next_round = last.end..file.end_of_next_round;
            let is_short = file.length < full_length;
            let is_unknown = file.is_unreadable_within(&next_round)
                || (is_short && file.length < next_round.end);
            let what = if is_short {
                format!("has {} of its {full_length} bytes", file.length)
            } else {
                format!("has lost its rounds from byte {} on", last.end)
            };
            if is_short || is_unknown {
                self.report_file(self.files.len() - 1, &what, is_unknown && is_live);
            }
            is_unknown && is_live
        } else {
            false
        };
        if is_lost {
            self.lost_until = Some(END);
        }
    }

    fn check_unreadable(&mut self) {
        for index in 0..self.files.len() {
            let file = &self.files[index];
            let Some(first) = file.unreadable.first() else {
                continue;
            };
            let may_be_newest = file.runs.is_empty() && self.progress.begun == 0;
            let is_lost = may_be_newest && first.start == 0 && !self.is_clean;
            let what = format!("can't be read at byte {}", first.start);
            self.report_file(index, &what, is_lost);
            if is_lost {
                self.lost_until = Some(END);
            }
        }
    }

    /// Collects the entries of the live generations, and checks that each file has a path. Its
    /// registration may have been in a spent round.
    fn check_registrations(&mut self, dir: &Path) {
        let files = self.files.iter();
        for file in files.filter(|it| it.generation() >= self.spent.generation.max(1)) {
            for (id, mentions) in &file.mentions {
                self.mentions
                    .entry(*id)
                    .and_modify(|known| known.add_later(mentions.clone()))
                    .or_insert_with(|| mentions.clone());
            }
        }
        let is_needed =
            |it: &&Mentions| !it.is_retired && it.last >= self.spent && it.first < self.torn_from;
        let mut needed = self.mentions.values().filter(is_needed);
        if let Some(unnamed) = needed.find(|it| it.path.is_none()) {
            let what = "has appends to a file whose path is lost";
            let generation = unnamed.first.generation;
            let mut files = self.files.iter();
            match files.position(|file| file.generation() == generation) {
                Some(index) => self.report_file(index, what, true),
                None => self.report(dir, what, true),
            }
        }
    }

    fn report_file(&mut self, index: usize, what: &str, is_loss: bool) {
        let file = &mut self.files[index];
        file.condition = file.condition.max(if is_loss {
            Condition::Lossy
        } else {
            Condition::Damaged
        });
        let path = file.path.clone();
        self.report(&path, what, is_loss);
    }

    fn report(&mut self, path: &Path, what: &str, is_loss: bool) {
        let effect = if is_loss {
            "; acknowledged appends may be lost"
        } else {
            ""
        };
        self.has_loss |= is_loss;
        let what = format!("{} {what}{effect}", path.display());
        self.findings.push(JournalFinding { what, is_loss });
    }
}

/// Whether the WAL has ever written a file. They are two directories below the one that has the
/// journal's directory.
fn has_files(disk: &dyn Disk, dir: &Path) -> Result<bool, WalError> {
    let Some(root) = dir.parent() else {
        return Ok(false);
    };
    if !disk.exists(root).context("look for", root)? {
        return Ok(false);
    }
    for entry in disk.list(root).context("list", root)? {
        let folder = root.join(&entry.name);
        if entry.is_dir {
            let inside = disk.list(&folder).context("list", &folder)?;
            if inside.iter().any(|it| it.is_dir) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
