//! The journal's files. One is being written; the others are reused, oldest first, once the appends
//! in them are synced to their own files.
//!
//! Files are reused strictly in the order of their generations. So the journal on disk is always an
//! unbroken sequence of the newest generations, and replaying all of it is harmless: spent rounds
//! only repeat what the files contain already.
//!
//! Replaying only some of a file's old rounds would not be harmless, because a later round may
//! contain a retirement. So the first write to a reused file is a single block with an empty round.
//! Whatever a power loss leaves of this write, either all old rounds are readable or their
//! first one is not, and then none of them is replayed.
//!
//! Several rounds of one file may be written at once. If a crash keeps a later one and loses an
//! earlier one, the later one is never replayed, and the next process begins a new generation.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::io::disk::{
    Disk, DiskFile, OpenMode, create_filled, is_full_error, is_out_of_descriptors, remove_if_there,
    write_zeros,
};

use super::{ALIGNMENT, HEADER_BYTES, MAX_PATH_BYTES, Position, RoundHeader};

/// Size of the first journal file of a new node. It is small so that the first acknowledgement does
/// not wait until a large file is filled with zeros.
pub(crate) const FIRST_FILE_BYTES: u64 = 2 << 20;

/// Size of the buffer from which a new file is filled.
const ZEROS_BYTES: u64 = 1 << 20;

/// Minimum space for a round: header, one entry with the longest path, and a page of data.
const MIN_ROUND_BYTES: u64 = 3 * ALIGNMENT;

/// Space that a round needs in addition to its budget.
const ROUND_OVERHEAD: u64 = 2 * ALIGNMENT;

/// Minimum size of a journal file.
pub(crate) const MIN_FILE_BYTES: u64 = 8 * ALIGNMENT;

const _: () = assert!(HEADER_BYTES + MAX_PATH_BYTES + 64 <= ROUND_OVERHEAD as usize);

/// A journal file, filled with zeros to its capacity and opened for direct writes.
pub(crate) struct JournalFile {
    pub(crate) path: PathBuf,
    pub(crate) handle: Arc<dyn DiskFile>,
    pub(crate) capacity: u64,
    /// 0 if the file has no readable round.
    pub(crate) generation: u64,
}

/// Where a round is written, and with which header.
#[derive(Clone)]
pub(crate) struct RoundPlace {
    pub(crate) path: PathBuf,
    pub(crate) handle: Arc<dyn DiskFile>,
    pub(crate) position: u64,
    /// With padding.
    pub(crate) bytes: u64,
    pub(in crate::wal) header: RoundHeader,
}

pub(crate) fn file_name(number: u64) -> String {
    format!("{number:08}.journal")
}

pub(crate) fn file_number(name: &str) -> Option<u64> {
    name.strip_suffix(".journal")?.parse().ok()
}

/// Writes a buffer of zeros to a position of a new file.
pub(crate) type ZeroWriter<'a> = &'a dyn Fn(&dyn DiskFile, &[u8], u64) -> io::Result<()>;

/// Creates a journal file. `None` if there is no space for it.
pub(crate) fn prepare(
    disk: &dyn Disk,
    write: ZeroWriter<'_>,
    path: &Path,
    bytes: u64,
    min_free_bytes: u64,
) -> io::Result<Option<JournalFile>> {
    if !create_zeroed(disk, write, path, bytes, min_free_bytes)? {
        return Ok(None);
    }
    let handle = disk
        .open(path, OpenMode::Direct)
        .or_else(|error| remove_unfinished(disk, path, error))?;
    Ok(Some(JournalFile {
        path: path.to_owned(),
        handle,
        capacity: bytes,
        generation: 0,
    }))
}

/// Creates a file filled with zeros, and makes it and its name durable. Returns false if the disk
/// is full or would have less than `min_free_bytes` free afterwards. Running out of space is no
/// error here, because nothing relies on the file yet.
pub(crate) fn create_zeroed(
    disk: &dyn Disk,
    write: ZeroWriter<'_>,
    path: &Path,
    bytes: u64,
    min_free_bytes: u64,
) -> io::Result<bool> {
    let dir = path
        .parent()
        .expect("a file of the journal is in a directory");
    if disk.free_bytes(dir)? < bytes.saturating_add(min_free_bytes) {
        return Ok(false);
    }
    let zeros = vec![0; bytes.min(ZEROS_BYTES) as usize];
    let fill = |file: &dyn DiskFile| {
        (0..bytes).step_by(ZEROS_BYTES as usize).try_for_each(|at| {
            let zeros = &zeros[..(bytes - at).min(ZEROS_BYTES) as usize];
            write(file, zeros, at)
        })
    };
    match create_filled(disk, path, dir, fill) {
        Err(error) if is_full_error(&error) => remove_if_there(disk, path).map(|()| false),
        Err(error) => remove_unfinished(disk, path, error),
        Ok(()) => Ok(true),
    }
}

/// Returns the error that interrupted the creation of a file. If no file descriptor was free, the
/// caller may try again later, so the file is removed and takes up no space until then.
fn remove_unfinished<T>(disk: &dyn Disk, path: &Path, error: io::Error) -> io::Result<T> {
    if is_out_of_descriptors(&error) {
        remove_if_there(disk, path)?;
    }
    Err(error)
}

/// Overwrites a journal file without a readable round with zeros, durably. If only its first round
/// was lost, the later ones are still in the file with an unknown generation. After a new round at
/// the start they might be taken for its successors.
pub(crate) fn wipe(disk: &dyn Disk, path: &Path, bytes: u64) -> io::Result<()> {
    let handle = disk.open(path, OpenMode::Write)?;
    write_zeros(handle.as_ref(), bytes)
}

/// The journal files, and the position at which the next round is written.
pub(crate) struct JournalRing {
    dir: PathBuf,
    file_bytes: u64,
    max_files: usize,
    current: JournalFile,
    /// Whether the next round overwrites rounds of an older generation. Then it must be an empty
    /// one, so that the old rounds end all at once.
    overwrites_rounds: bool,
    /// Position of the next round in `current`.
    position: u64,
    /// The other files, oldest generation first. New files (generation 0) come before all others.
    others: VecDeque<JournalFile>,
    next_generation: u64,
    next_round: u64,
    next_file: u64,
    spent: Position,
    durably_spent: Position,
    preparing: bool,
    /// The generation in which there was no space for another file. The next attempt is made in the
    /// next generation.
    disk_full_in: u64,
}

/// The journal files that recovery has found, and the next numbers.
pub(crate) struct ExistingFiles {
    pub(crate) files: Vec<JournalFile>,
    pub(crate) next_generation: u64,
    pub(crate) next_round: u64,
    pub(crate) next_file: u64,
}

impl JournalRing {
    /// Opens the journal with the files that recovery has found. The next round begins a new
    /// generation. Creates the first file of a new node.
    pub(crate) fn open(
        disk: &dyn Disk,
        dir: PathBuf,
        file_bytes: u64,
        max_files: usize,
        mut existing: ExistingFiles,
    ) -> io::Result<Self> {
        let file_bytes = file_bytes.max(MIN_FILE_BYTES).next_multiple_of(ALIGNMENT);
        existing.files.sort_by_key(|file| file.generation);
        let mut others: VecDeque<JournalFile> = existing.files.into();
        let mut current = if let Some(oldest) = others.pop_front() {
            oldest
        } else {
            let path = dir.join(file_name(existing.next_file));
            existing.next_file += 1;
            let write: ZeroWriter<'_> =
                &|file, zeros, at| file.write_all_at(&[IoSlice::new(zeros)], at);
            prepare(disk, write, &path, file_bytes.min(FIRST_FILE_BYTES), 0)?
                .ok_or(io::ErrorKind::StorageFull)?
        };
        let overwrites_rounds = current.generation != 0;
        current.generation = existing.next_generation;
        let here = Position {
            generation: current.generation,
            byte: 0,
        };
        Ok(Self {
            dir,
            file_bytes,
            max_files,
            current,
            overwrites_rounds,
            position: 0,
            others,
            next_generation: existing.next_generation + 1,
            next_round: existing.next_round,
            next_file: existing.next_file,
            spent: here,
            durably_spent: Position::START,
            preparing: false,
            disk_full_in: 0,
        })
    }

    /// Position of the next round.
    pub(crate) fn end(&self) -> Position {
        Position {
            generation: self.current.generation,
            byte: self.position,
        }
    }

    /// The spent position in the last synced round.
    pub(crate) fn durably_spent(&self) -> Position {
        self.durably_spent
    }

    /// Whether the next round must be an empty one.
    pub(crate) fn needs_empty_round(&self) -> bool {
        self.overwrites_rounds
    }

    /// Path of the file that is being written.
    pub(crate) fn path(&self) -> &Path {
        &self.current.path
    }

    /// Marks everything before `upto` as spent: it is synced in the files themselves.
    pub(crate) fn advance_spent(&mut self, upto: Position) {
        assert!(upto <= self.end(), "only written rounds are spent");
        // A switch of files moves the position too, perhaps while a sync pass runs.
        self.spent = self.spent.max(upto);
    }

    /// Maximum size of the next round. Switches to the next file if the current one is nearly full.
    /// `None` if the journal is full until more of it is spent or another file is ready.
    pub(crate) fn budget(&mut self) -> Option<u64> {
        if self.is_nearly_full() && !self.switch_file() && self.is_full() {
            return None;
        }
        Some(self.remaining().min(self.current.capacity / 2) - ROUND_OVERHEAD)
    }

    /// Whether `budget` tries to switch to the next file.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.remaining() < (self.current.capacity / 8).max(MIN_ROUND_BYTES)
    }

    /// Whether one more block leaves the current file almost unused.
    pub(crate) fn is_nearly_empty(&self) -> bool {
        self.position + ALIGNMENT < self.current.capacity / 16
    }

    /// Whether the current file has no room for a round.
    pub(crate) fn is_full(&self) -> bool {
        self.remaining() < MIN_ROUND_BYTES
    }

    fn remaining(&self) -> u64 {
        self.current.capacity - self.position
    }

    fn switch_file(&mut self) -> bool {
        let all_spent = self.spent == self.end();
        match self.others.front() {
            Some(oldest) if oldest.generation < self.spent.generation => {
                let next = self
                    .others
                    .pop_front()
                    .expect("it is not empty, because it has a front");
                let full = std::mem::replace(&mut self.current, next);
                self.others.push_back(full);
            }
            // The only file can be reused once all of it is spent.
            None if all_spent => {}
            _ => return false,
        }
        self.overwrites_rounds = self.current.generation != 0;
        self.current.generation = self.next_generation;
        self.next_generation += 1;
        self.position = 0;
        if all_spent {
            self.spent = self.end();
        }
        true
    }

    /// Gives the next round its place. `bytes` is its size with padding.
    pub(crate) fn reserve(&mut self, bytes: u64, clean: bool) -> RoundPlace {
        assert!(
            bytes <= self.remaining(),
            "a round of {bytes} bytes is within its budget"
        );
        assert!(
            !self.overwrites_rounds || bytes == ALIGNMENT,
            "the first round over older ones is a single block"
        );
        let place = RoundPlace {
            path: self.current.path.clone(),
            handle: self.current.handle.clone(),
            position: self.position,
            bytes,
            header: RoundHeader {
                generation: self.current.generation,
                number: self.next_round,
                spent: if clean { self.end() } else { self.spent },
                clean,
            },
        };
        self.position += bytes;
        self.next_round += 1;
        place
    }

    /// Notes that a round and all before it are durable.
    pub(crate) fn committed(&mut self, place: &RoundPlace) {
        self.overwrites_rounds = false;
        self.durably_spent = place.header.spent;
    }

    /// How many eighths of the journal's largest size are unspent, rounded down.
    pub(crate) fn live_eighths(&self) -> u64 {
        let since = self
            .others
            .iter()
            .filter(|file| file.generation >= self.spent.generation);
        let live = since.map(|file| file.capacity).sum::<u64>() + self.position - self.spent.byte;
        8 * live / (self.file_bytes * self.max_files as u64)
    }

    /// Whether the current file is almost used up, and the next one is still being created.
    pub(crate) fn is_next_file_late(&self) -> bool {
        self.preparing && self.remaining() < self.current.capacity / 4
    }

    /// Whether enough was written to make further files worthwhile.
    pub(crate) fn is_in_use(&self) -> bool {
        self.position >= self.current.capacity / 4
    }

    /// The next file that counts. The small first file of a node lasts too briefly to make another
    /// one ready.
    fn next_large_file(&self) -> Option<&JournalFile> {
        let mut others = self.others.iter();
        others.find(|file| file.capacity >= self.file_bytes)
    }

    /// Whether a sync pass would make the next file ready, and there is still time for that.
    pub(crate) fn can_free_next_file(&self) -> bool {
        let next = self.next_large_file();
        next.is_some_and(|next| next.generation >= self.spent.generation)
            && self.position < self.current.capacity / 2
    }

    /// Path and size of another journal file, if one should be created. The caller reports the
    /// result with [`Self::prepared`].
    pub(crate) fn next_file_to_prepare(&mut self) -> Option<(PathBuf, u64)> {
        let next = self.next_large_file();
        let next_is_ready = next.is_some_and(|next| next.generation < self.spent.generation);
        let due = self.disk_full_in != self.current.generation
            && !self.preparing
            && !next_is_ready
            && self.others.len() + 1 < self.max_files
            && self.is_in_use();
        due.then(|| {
            self.preparing = true;
            self.next_file += 1;
            (
                self.dir.join(file_name(self.next_file - 1)),
                self.file_bytes,
            )
        })
    }

    /// Adds a new file. `None` if the disk is full: then the journal keeps its size for now.
    pub(crate) fn prepared(&mut self, file: Option<JournalFile>) {
        self.preparing = false;
        match file {
            Some(file) => self.others.push_front(file),
            None => self.disk_full_in = self.current.generation,
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::io::disk::sim::{Operation, SimDisk};

    use super::*;
    use crate::wal::scheduler::{IoClass, IoScheduler, Step};

    #[test]
    fn a_sync_pass_may_end_after_a_spent_journal_has_switched_files() {
        let disk = SimDisk::new();
        let dir = Path::new("/data/wal/__commit");
        disk.create_dir_all(dir).expect("created");
        let none = ExistingFiles {
            files: Vec::new(),
            next_generation: 1,
            next_round: 1,
            next_file: 1,
        };
        let mut ring = JournalRing::open(&disk, dir.to_owned(), 0, 1, none).expect("opened");
        while !ring.is_nearly_full() {
            let place = ring.reserve(ALIGNMENT, false);
            ring.committed(&place);
        }
        let end_of_both_passes = ring.end();
        ring.advance_spent(end_of_both_passes);
        assert!(ring.budget().is_some());
        ring.advance_spent(end_of_both_passes);
        assert_eq!(ring.reserve(ALIGNMENT, false).header.spent.generation, 2);
    }

    #[test]
    fn a_journal_file_is_prepared_in_steps_that_hold_nobody_up() {
        const STEP: usize = 256 << 10;
        let (disk, scheduler) = (SimDisk::new(), IoScheduler::default());
        let dir = Path::new("/data/wal/__commit");
        disk.create_dir_all(dir).expect("created");
        let (bytes, files) = (STEP as u64, 1);
        scheduler.set_fixed_step(Some(Step { bytes, files }));
        let path = dir.join(file_name(1));
        let recorded = disk.record(|| {
            let write: ZeroWriter<'_> =
                &|file, zeros, at| scheduler.write(IoClass::Writeback, file, zeros, at);
            let prepared = prepare(&disk, write, &path, 6 * bytes, 0);
            assert!(prepared.expect("nothing fails").is_some());
        });
        let bytes_of = |operation| {
            let all = recorded.iter().filter(|it| it.operation == operation);
            all.map(|it| it.bytes).collect::<Vec<_>>()
        };
        assert_eq!(bytes_of(Operation::WritePages), [STEP; 6]);
        assert_eq!(bytes_of(Operation::Sync), [0]);
    }
}
