//! Reads one journal file, also past rounds that are torn, damaged or unreadable.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use chronik_base::io::disk::{Disk, OpenMode, is_out_of_descriptors};

use crate::wal::journal::{self, ALIGNMENT, Entry, FileId, Position, Round};

/// A file is read in pieces of this size, and a piece that fails is read block by block.
const PIECE_BYTES: usize = 1 << 20;

/// After so many unreadable blocks, a piece that fails is given up. Each failure may take seconds.
const MAX_UNREADABLE_BLOCKS: usize = 16;

/// The bytes of a file, with zeros for those that can't be read.
pub(super) struct Contents {
    pub(super) bytes: Vec<u8>,
    pub(super) unreadable: Vec<Range<u64>>,
}

impl Contents {
    pub(super) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        let opened = disk.open(path, OpenMode::Read);
        let (mut bytes, mut unreadable) = (Vec::new(), Vec::new());
        let Some((length, file)) = unless_damaged(opened.and_then(|it| Ok((it.len()?, it))))?
        else {
            unreadable.push(0..u64::MAX);
            return Ok(Self { bytes, unreadable });
        };
        bytes.resize(length as usize, 0);
        let read = |buffer: &mut [u8], at| unless_damaged(file.read_exact_at(buffer, at));
        for (piece, at) in bytes
            .chunks_mut(PIECE_BYTES)
            .zip((0..).step_by(PIECE_BYTES))
        {
            if read(piece, at)?.is_some() {
                continue;
            }
            let block_bytes = ALIGNMENT as usize;
            for (block, at) in piece
                .chunks_mut(block_bytes)
                .zip((at..).step_by(block_bytes))
            {
                if unreadable.len() >= MAX_UNREADABLE_BLOCKS || read(block, at)?.is_none() {
                    block.fill(0);
                    unreadable.push(at..at + ALIGNMENT);
                }
            }
        }
        Ok(Self { bytes, unreadable })
    }

    pub(super) fn is_blank(&self) -> bool {
        self.unreadable.is_empty() && self.bytes.iter().all(|byte| *byte == 0)
    }
}

/// `None` for an error of the device or the file system. Other errors say nothing about the file.
pub(super) fn unless_damaged<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    use io::ErrorKind::{NotFound, OutOfMemory, PermissionDenied};
    match result {
        Err(error)
            if error.raw_os_error().is_some()
                && !is_out_of_descriptors(&error)
                && !matches!(error.kind(), NotFound | OutOfMemory | PermissionDenied) =>
        {
            Ok(None)
        }
        other => other.map(Some),
    }
}

/// Valid rounds that follow each other without a gap.
#[derive(Debug, Clone, Copy)]
pub(super) struct Run {
    pub(super) start: Position,
    /// The byte at which the next round would begin.
    pub(super) end: u64,
    pub(super) first_round: u64,
    pub(super) last_round: u64,
}

/// What the entries say about a file id.
#[derive(Debug, Clone)]
pub(super) struct Mentions {
    /// `None` if no registration was read.
    pub(super) path: Option<PathBuf>,
    /// The first and the last round with an entry.
    pub(super) first: Position,
    pub(super) last: Position,
    pub(super) is_retired: bool,
    /// Whether the file has bytes that the journal only refers to.
    pub(super) was_synced_directly: bool,
}

impl Mentions {
    pub(super) fn add_later(&mut self, later: Self) {
        self.path = self.path.take().or(later.path);
        self.last = later.last;
        self.is_retired |= later.is_retired;
        self.was_synced_directly |= later.was_synced_directly;
    }
}

/// How a journal file has come through, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Condition {
    Intact,
    /// It is damaged where nothing is needed any more.
    Damaged,
    /// It has lost rounds that were needed.
    Lossy,
}

pub(super) struct ScannedFile {
    pub(super) path: PathBuf,
    pub(super) length: u64,
    /// Whether it has only zeros.
    pub(super) is_blank: bool,
    pub(super) unreadable: Vec<Range<u64>>,
    /// The rounds of the file's generation.
    pub(super) runs: Vec<Run>,
    /// The end of the round after the last valid one, as far as its header tells.
    pub(super) end_of_next_round: u64,
    pub(super) mentions: BTreeMap<FileId, Mentions>,
    /// The highest spent position in its rounds.
    pub(super) spent: Position,
    /// Whether its last round was written by a clean shutdown.
    pub(super) ends_clean: bool,
    pub(super) condition: Condition,
}

impl ScannedFile {
    pub(super) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        let contents = Contents::read(disk, path)?;
        let mut file = Self {
            path: path.to_owned(),
            length: contents.bytes.len() as u64,
            is_blank: contents.is_blank(),
            unreadable: contents.unreadable,
            runs: Vec::new(),
            end_of_next_round: 0,
            mentions: BTreeMap::new(),
            spent: Position::START,
            ends_clean: false,
            condition: Condition::Intact,
        };
        let mut at = 0;
        while at < file.length && !file.is_blank {
            let claim = journal::claim(&contents.bytes, at);
            let round = claim
                .filter(|claim| file.may_continue_with(claim, at))
                .and_then(|_| journal::read_from(&contents.bytes, at).next());
            at = round.map_or(at + ALIGNMENT, |round| file.add_round(&round));
        }
        if let Some(last) = file.runs.last() {
            let expected = (last.start.generation, last.last_round.wrapping_add(1));
            let claim = journal::claim(&contents.bytes, last.end);
            let next = claim.filter(|it| (it.generation, it.number) == expected);
            file.end_of_next_round = last.end + next.map_or(ALIGNMENT, |it| it.bytes);
        }
        Ok(file)
    }

    /// Whether a round at `at` would have a generation and a number that fit those before it. Each
    /// round between them takes at least a block. Anything else is left from an older generation,
    /// and may be the data of an append, which can imitate a round.
    fn may_continue_with(&self, claim: &journal::Claim, at: u64) -> bool {
        self.runs.last().is_none_or(|run| {
            let blocks = (at - run.end) / ALIGNMENT;
            let next = run.last_round.saturating_add(1);
            let between = claim.number.checked_sub(next);
            claim.generation == run.start.generation
                && between.is_some_and(|rounds| (blocks.min(1)..=blocks).contains(&rounds))
        })
    }

    /// Returns the round's end.
    fn add_round(&mut self, round: &Round<'_>) -> u64 {
        let end = round.position.byte + round.bytes.next_multiple_of(ALIGNMENT);
        match self.runs.last_mut() {
            Some(run) if run.end == round.position.byte => {
                (run.end, run.last_round) = (end, round.number);
            }
            _ => self.runs.push(Run {
                start: round.position,
                end,
                first_round: round.number,
                last_round: round.number,
            }),
        }
        self.spent = self.spent.max(round.spent);
        self.ends_clean = round.clean;
        for entry in round.entries() {
            let mentions = self.mentions.entry(entry.file()).or_insert(Mentions {
                path: None,
                first: round.position,
                last: round.position,
                is_retired: false,
                was_synced_directly: false,
            });
            mentions.last = round.position;
            match entry {
                Entry::Registered { path, .. } => mentions.path = Some(path.to_owned()),
                Entry::Appended { .. } => {}
                Entry::Synced { .. } => mentions.was_synced_directly = true,
                Entry::Retired { .. } => mentions.is_retired = true,
            }
        }
        end
    }

    /// 0 if the file has no rounds.
    pub(super) fn generation(&self) -> u64 {
        self.runs.first().map_or(0, |run| run.start.generation)
    }

    pub(super) fn last_round(&self) -> u64 {
        self.runs.last().map_or(0, |run| run.last_round)
    }

    pub(super) fn has_first_round(&self) -> bool {
        self.runs.first().is_some_and(|run| run.start.byte == 0)
    }

    pub(super) fn is_unreadable_within(&self, bytes: &Range<u64>) -> bool {
        let mut unreadable = self.unreadable.iter();
        unreadable.any(|it| it.start < bytes.end && bytes.start < it.end)
    }
}
