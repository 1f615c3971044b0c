//! What the rounds at the end of the journal had that are not replayed. A crash has torn them, so that they
//! were never reported. Or they were damaged afterwards, which looks the same.
//!
//! No checksum confirms any of this, so nothing is written to the files.

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use chronik_base::io::disk::{Disk, OpenMode};

use super::file_scan::{Contents, unless_damaged};
use super::scan::JournalScan;
use crate::wal::disk_load::MAX_ROUNDS;
use crate::wal::journal::{self, ALIGNMENT, Entries, Entry, FileId};
use crate::wal::{IoContext, WalError};

/// An append that its file lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiscardedAppend {
    pub path: PathBuf,
    pub position: u64,
    pub data: Vec<u8>,
}

/// The appends of the discarded rounds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DiscardedRounds {
    pub appends: Vec<DiscardedAppend>,
    /// The size of the rounds whose entries are damaged, so that they may have had appends to any file.
    pub unexplained_bytes: u64,
}

/// To be called after the replay.
pub(super) fn find_discarded(
    scan: &JournalScan,
    disk: &dyn Disk,
    root: &Path,
) -> Result<DiscardedRounds, WalError> {
    let is_live = scan.newest_generation() >= scan.spent.generation;
    let newest = scan.files.last().filter(|_| is_live);
    let newest = newest.filter(|it| it.generation() == scan.newest_generation());
    let replayed = newest.and_then(|it| it.runs.iter().rfind(|run| run.start < scan.torn_from));
    let Some((file, replayed)) = newest.zip(replayed) else {
        return Ok(DiscardedRounds::default());
    };
    let bytes = (Contents::read(disk, &file.path).context("read", &file.path)?).bytes;
    let known = scan.mentions.iter();
    let mut reader = RoundReader {
        disk,
        root,
        paths: (known.filter_map(|(id, it)| Some((*id, it.path.clone()?)))).collect(),
        ends: HashMap::new(),
        found: DiscardedRounds::default(),
    };
    let (mut at, generation) = (replayed.end, replayed.start.generation);
    for ahead in 1..=MAX_ROUNDS as u64 {
        let number = replayed.last_round.wrapping_add(ahead);
        // One of the two fields may be damaged. What an earlier generation has left has lower ones.
        let claim = journal::claim(&bytes, at);
        let Some(claim) = claim.filter(|it| it.generation == generation || it.number == number)
        else {
            let Some(later) = file.runs.iter().find(|run| run.start.byte > at) else {
                break;
            };
            reader.found.unexplained_bytes += later.start.byte - at;
            at = later.start.byte;
            continue;
        };
        let rest = &bytes[at as usize..];
        let (fits, found_bytes) = reader.read(rest)?;
        let claimed_bytes = claim.bytes.min(rest.len() as u64);
        // Either may be the damaged one.
        let round_bytes = claimed_bytes.max(found_bytes.unwrap_or(0));
        if !fits || found_bytes != Some(claimed_bytes) {
            reader.found.unexplained_bytes += round_bytes;
        }
        at += round_bytes.next_multiple_of(ALIGNMENT);
    }
    if at > replayed.end {
        tracing::warn!(path = %file.path.display(), from = replayed.end, to = at, "the end of the commit journal is discarded: a crash has interrupted its write, or it was damaged afterwards");
    }
    Ok(reader.found)
}

struct RoundReader<'a> {
    disk: &'a dyn Disk,
    root: &'a Path,
    paths: HashMap<FileId, PathBuf>,
    /// Where the next append to each file belongs, after one that it lacks.
    ends: HashMap<FileId, u64>,
    found: DiscardedRounds,
}

impl RoundReader<'_> {
    /// Reads the round with which `bytes` begin. Returns whether its appends fit their files, and its size
    /// unless its entries are malformed.
    fn read(&mut self, bytes: &[u8]) -> Result<(bool, Option<u64>), WalError> {
        let Some((entries, round_bytes)) = Entries::unchecked(bytes) else {
            return Ok((false, None));
        };
        let mut fits = true;
        for entry in entries {
            match entry {
                Entry::Registered { file, path } => drop(self.paths.insert(file, path.to_owned())),
                Entry::Appended {
                    file,
                    position,
                    data,
                } => fits &= self.add(file, position, data)?,
                Entry::Synced { .. } | Entry::Retired { .. } => {}
            }
        }
        Ok((fits, Some(round_bytes)))
    }

    /// Notes an append, unless its file has it. Returns whether it fits the file.
    fn add(&mut self, file: FileId, position: u64, data: &[u8]) -> Result<bool, WalError> {
        let Some(path) = self.paths.get(&file).map(|it| self.root.join(it)) else {
            return Ok(false);
        };
        if self.ends.get(&file) != Some(&position) {
            match compare(self.disk, &path, position, data).context("read", &path)? {
                Some(length) if length >= position + data.len() as u64 => return Ok(true),
                Some(_) => {}
                None => return Ok(false),
            }
        }
        self.ends.insert(file, position + data.len() as u64);
        self.found.appends.push(DiscardedAppend {
            path,
            position,
            data: data.to_vec(),
        });
        Ok(true)
    }
}

/// The length of the file, if it reaches `position`, and mostly has the same bytes from there on.
fn compare(disk: &dyn Disk, path: &Path, position: u64, data: &[u8]) -> io::Result<Option<u64>> {
    let file = match disk.open(path, OpenMode::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Ok((position == 0).then_some(0));
        }
        // The path may be damaged in any way.
        Err(_) => return Ok(None),
    };
    let length = file.len()?;
    let Some(overlap) = length.checked_sub(position) else {
        return Ok(None);
    };
    let mut found = vec![0; overlap.min(data.len() as u64) as usize];
    let read = unless_damaged(file.read_exact_at(&mut found, position))?;
    // A power loss leaves zeros.
    let pairs = found.iter().zip(data).filter(|(found, _)| **found != 0);
    let differing = pairs.filter(|(found, byte)| found != byte).count();
    Ok(read.and((differing <= found.len() / 8).then_some(length)))
}
