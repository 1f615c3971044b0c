//! The format of the commit journal: encodes rounds, and reads the rounds of a journal file.
//!
//! A journal file consists of consecutive rounds, each padded with zeros to a multiple of
//! [`ALIGNMENT`]. So a block with an acknowledged round is never written again, and rounds can be
//! written with direct I/O:
//!
//! ```text
//!  0  crc32c of all that follows          u32   (all numbers little endian)
//!  4  bytes after the header              u32
//!  8  generation of the file              u64   increases each time a file is reused
//! 16  number of the round                 u64   increases with each round, over all files
//! 24  spent: generation, position         u64, u64   rounds before need no replay
//! 40  bytes of the entry table            u32
//! 44  flags                               u32   1: written by an orderly shutdown, everything is synced
//! 48  entries, then the data of all `Appended` entries in the same order
//! ```
//!
//! An entry is a kind (u8), a file id (u64) and: 1 registered: path length u16, path; 2 appended:
//! position u64, length u64; 3 synced directly: position u64, length u64; 4 retired: nothing.

pub(super) mod progress;
pub(super) mod ring;

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use chronik_base::io::disk::BLOCK_BYTES;
use chronik_base::io::disk::aligned::AlignedBuffer;
use crc_fast::CrcAlgorithm;

/// Rounds start at multiples of this number of bytes.
pub const ALIGNMENT: u64 = BLOCK_BYTES;

/// Size of a round's header.
pub const HEADER_BYTES: usize = 48;

/// Size of the largest entry that is not a registration.
pub(super) const ENTRY_BYTES: usize = 25;

/// Size of a registration without its path.
pub(super) const REGISTRATION_BYTES: usize = 11;

/// Maximum length of a path, which is Linux's own limit.
pub(super) const MAX_PATH_BYTES: usize = 4096;

const FLAG_CLEAN: u32 = 1;

const REGISTERED: u8 = 1;
const APPENDED: u8 = 2;
const SYNCED: u8 = 3;
const RETIRED: u8 = 4;

/// Identifies a file in the journal. Never reused among live rounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FileId(pub u64);

/// A position in the journal.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The generation of the journal file.
    pub generation: u64,
    /// Offset in the file.
    pub byte: u64,
}

impl Position {
    /// The position before all rounds.
    pub const START: Self = Self::start_of(0);

    pub(super) const fn start_of(generation: u64) -> Self {
        Self {
            generation,
            byte: 0,
        }
    }
}

/// An entry of a round, about one file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entry<'a> {
    /// The path that the id stands for in this journal file.
    Registered {
        file: FileId,
        /// The path, relative to the directory that contains the journal's directory.
        path: &'a Path,
    },
    /// An append with its data.
    Appended {
        file: FileId,
        position: u64,
        data: &'a [u8],
    },
    /// An append whose data is not in the journal, because the file itself was synced. Only 0.1 and
    /// 0.2 write this entry.
    Synced {
        file: FileId,
        position: u64,
        length: u64,
    },
    /// The file was retired: it is synced, and its earlier entries must never be replayed.
    Retired { file: FileId },
}

impl Entry<'_> {
    pub(super) fn file(&self) -> FileId {
        match *self {
            Self::Registered { file, .. }
            | Self::Appended { file, .. }
            | Self::Synced { file, .. }
            | Self::Retired { file } => file,
        }
    }
}

/// A commit round that was read from a journal file, with a valid checksum.
#[derive(Debug, Clone, Copy)]
pub struct Round<'a> {
    pub position: Position,
    /// Number of the round, counted over all journal files.
    pub number: u64,
    /// Rounds before this position need no replay, because their appends are synced in the files
    /// themselves.
    pub spent: Position,
    /// Whether the round was written by a clean shutdown.
    pub clean: bool,
    /// Size without padding.
    pub bytes: u64,
    table: &'a [u8],
    data: &'a [u8],
}

impl<'a> Round<'a> {
    pub fn entries(&self) -> Entries<'a> {
        Entries {
            table: self.table,
            data: self.data,
        }
    }
}

#[derive(Debug, Clone)]
pub struct Entries<'a> {
    table: &'a [u8],
    data: &'a [u8],
}

fn take<'a>(bytes: &mut &'a [u8], count: u64) -> Option<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(usize::try_from(count).ok()?)?;
    *bytes = rest;
    Some(taken)
}

fn take_u64(bytes: &mut &[u8]) -> Option<u64> {
    take(bytes, 8)
        .map(|taken| u64::from_le_bytes(taken.try_into().expect("8 bytes because 8 were taken")))
}

impl<'a> Entries<'a> {
    /// The entries of the round with which `bytes` begin, and its size, whatever its checksum and the
    /// length in its header say. `None` if they are malformed.
    pub(super) fn unchecked(bytes: &'a [u8]) -> Option<(Self, u64)> {
        let table_bytes = u32::from_le_bytes(*bytes.get(40..)?.first_chunk()?);
        let (table, data) = (bytes.get(HEADER_BYTES..)?).split_at_checked(table_bytes as usize)?;
        let entries = Self { table, data };
        let mut rest = entries.clone();
        while !rest.table.is_empty() {
            rest.parse()?;
        }
        Some((entries, (bytes.len() - rest.data.len()) as u64))
    }

    /// Parses the next entry. `None` if it is malformed.
    fn parse(&mut self) -> Option<Entry<'a>> {
        let kind = take(&mut self.table, 1)?[0];
        let file = FileId(take_u64(&mut self.table)?);
        Some(match kind {
            REGISTERED => {
                let length = take(&mut self.table, 2)?;
                let length = u16::from_le_bytes([length[0], length[1]]);
                let path = Path::new(OsStr::from_bytes(take(&mut self.table, length.into())?));
                Entry::Registered { file, path }
            }
            APPENDED => {
                let position = take_u64(&mut self.table)?;
                let length = take_u64(&mut self.table)?;
                position.checked_add(length)?;
                Entry::Appended {
                    file,
                    position,
                    data: take(&mut self.data, length)?,
                }
            }
            SYNCED => Entry::Synced {
                file,
                position: take_u64(&mut self.table)?,
                length: take_u64(&mut self.table)?,
            },
            RETIRED => Entry::Retired { file },
            _ => return None,
        })
    }

    fn ends_well_formed(mut self) -> bool {
        while !self.table.is_empty() {
            if self.parse().is_none() {
                return false;
            }
        }
        self.data.is_empty()
    }
}

impl<'a> Iterator for Entries<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        if self.table.is_empty() {
            None
        } else {
            self.parse()
        }
    }
}

/// Reads the rounds of a journal file, given all its bytes. Accepts any bytes, and stops at the
/// first round that is incomplete, corrupt, of another generation or out of sequence.
pub fn read(bytes: &[u8]) -> Rounds<'_> {
    read_from(bytes, 0)
}

/// Like [`read`], from the round at the byte `at` on.
pub(super) fn read_from(bytes: &[u8], at: u64) -> Rounds<'_> {
    Rounds {
        bytes,
        at,
        expected_next: None,
    }
}

/// What some bytes say if they are a round's header. No checksum has confirmed it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Claim {
    pub(super) generation: u64,
    pub(super) number: u64,
    /// Size without padding.
    pub(super) bytes: u64,
}

/// `None` if the file ends before the header's fields do.
pub(super) fn claim(bytes: &[u8], at: u64) -> Option<Claim> {
    let mut header = bytes.get(usize::try_from(at).ok()?..)?;
    // The upper half of the first eight bytes is the length.
    let body = take_u64(&mut header)? >> 32;
    Some(Claim {
        generation: take_u64(&mut header)?,
        number: take_u64(&mut header)?,
        bytes: HEADER_BYTES as u64 + body,
    })
}

/// Iterator over the rounds of a journal file; see [`read`].
#[derive(Debug, Clone)]
pub struct Rounds<'a> {
    bytes: &'a [u8],
    at: u64,
    /// The generation and number that the next round must have.
    expected_next: Option<(u64, u64)>,
}

impl Rounds<'_> {
    /// Position of the next round, or of the end.
    pub fn position(&self) -> u64 {
        self.at
    }
}

impl<'a> Iterator for Rounds<'a> {
    type Item = Round<'a>;

    fn next(&mut self) -> Option<Round<'a>> {
        let bytes = self.bytes.get(usize::try_from(self.at).ok()?..)?;
        let round = parse_round(bytes, self.at)?;
        let expected = self
            .expected_next
            .is_none_or(|expected_next| expected_next == (round.position.generation, round.number));
        if !expected {
            return None;
        }
        self.expected_next = Some((round.position.generation, round.number.checked_add(1)?));
        self.at = self
            .at
            .checked_add(round.bytes.checked_next_multiple_of(ALIGNMENT)?)?;
        Some(round)
    }
}

fn parse_round(bytes: &[u8], at: u64) -> Option<Round<'_>> {
    let header = bytes.get(..HEADER_BYTES)?;
    let u32_at =
        |from: usize| u32::from_le_bytes(header[from..from + 4].try_into().expect("4 bytes"));
    let u64_at =
        |from: usize| u64::from_le_bytes(header[from..from + 8].try_into().expect("8 bytes"));
    let body = bytes[HEADER_BYTES..].get(..u32_at(4) as usize)?;
    let (table, data) = body.split_at_checked(u32_at(40) as usize)?;
    let generation = u64_at(8);
    if generation == 0 || checksum(&bytes[4..HEADER_BYTES + body.len()]) != u32_at(0) {
        return None;
    }
    Entries { table, data }.ends_well_formed().then_some(Round {
        position: Position {
            generation,
            byte: at,
        },
        number: u64_at(16),
        spent: Position {
            generation: u64_at(24),
            byte: u64_at(32),
        },
        clean: u32_at(44) & FLAG_CLEAN != 0,
        bytes: (HEADER_BYTES + body.len()) as u64,
        table,
        data,
    })
}

fn checksum(bytes: &[u8]) -> u32 {
    crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, bytes) as u32
}

/// Maximum buffer size that an idle encoder keeps.
const MAX_IDLE_BYTES: usize = 2 << 20;

/// Encodes a round. `finish` puts it into one buffer, so that it can be written with one call.
#[derive(Debug)]
pub(super) struct Encoder {
    head: Vec<u8>,
    /// The length of the data of all entries.
    data_bytes: u64,
    whole: AlignedBuffer,
}

/// The fields of a round's header, except for its lengths.
#[derive(Debug, Clone, Copy)]
pub(super) struct RoundHeader {
    pub(super) generation: u64,
    pub(super) number: u64,
    pub(super) spent: Position,
    pub(super) clean: bool,
}

impl Default for Encoder {
    fn default() -> Self {
        Self {
            head: vec![0; HEADER_BYTES],
            data_bytes: 0,
            whole: AlignedBuffer::default(),
        }
    }
}

impl Encoder {
    pub(super) fn has_entries(&self) -> bool {
        self.head.len() > HEADER_BYTES
    }

    /// The size that the round will have, with padding.
    pub(super) fn round_bytes(&self) -> u64 {
        (self.head.len() as u64 + self.data_bytes).next_multiple_of(ALIGNMENT)
    }

    /// Removes the entries, to begin another round.
    pub(super) fn clear(&mut self) {
        self.head.truncate(HEADER_BYTES);
        self.data_bytes = 0;
    }

    /// Frees the buffer if a large round has made it large.
    pub(super) fn shrink(&mut self) {
        self.whole.free_above(MAX_IDLE_BYTES);
    }

    fn entry(&mut self, kind: u8, file: FileId) {
        self.head.push(kind);
        self.head.extend_from_slice(&file.0.to_le_bytes());
    }

    pub(super) fn registered(&mut self, file: FileId, path: &Path) {
        let path = path.as_os_str().as_bytes();
        assert!(
            path.len() <= MAX_PATH_BYTES,
            "a path that was opened is no longer than the system allows"
        );
        self.entry(REGISTERED, file);
        self.head
            .extend_from_slice(&(path.len() as u16).to_le_bytes());
        self.head.extend_from_slice(path);
    }

    pub(super) fn appended(&mut self, file: FileId, position: u64, length: u64) {
        self.data_bytes += length;
        self.entry(APPENDED, file);
        self.head.extend_from_slice(&position.to_le_bytes());
        self.head.extend_from_slice(&length.to_le_bytes());
    }

    #[cfg(test)]
    fn synced(&mut self, file: FileId, position: u64, length: u64) {
        self.entry(SYNCED, file);
        self.head.extend_from_slice(&position.to_le_bytes());
        self.head.extend_from_slice(&length.to_le_bytes());
    }

    pub(super) fn retired(&mut self, file: FileId) {
        self.entry(RETIRED, file);
    }

    /// Returns the complete round: the entries and their `data`, padded to whole blocks, at an
    /// aligned address.
    pub(super) fn finish<'a>(
        &'a mut self,
        fields: RoundHeader,
        data: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> &'a [u8] {
        let table = self.head.len() - HEADER_BYTES;
        let body = table + data.clone().map(<[u8]>::len).sum::<usize>();
        let body = u32::try_from(body)
            .expect("a round fits in a journal file, because its budget is half of one");
        let header = &mut self.head[..HEADER_BYTES];
        header[4..8].copy_from_slice(&body.to_le_bytes());
        header[8..16].copy_from_slice(&fields.generation.to_le_bytes());
        header[16..24].copy_from_slice(&fields.number.to_le_bytes());
        header[24..32].copy_from_slice(&fields.spent.generation.to_le_bytes());
        header[32..40].copy_from_slice(&fields.spent.byte.to_le_bytes());
        header[40..44].copy_from_slice(&(table as u32).to_le_bytes());
        header[44..48].copy_from_slice(&(u32::from(fields.clean) * FLAG_CLEAN).to_le_bytes());
        let whole = self
            .whole
            .gather(std::iter::once(self.head.as_slice()).chain(data));
        let crc = checksum(&whole[4..HEADER_BYTES + body as usize]);
        whole[..4].copy_from_slice(&crc.to_le_bytes());
        whole
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn fields(generation: u64, number: u64) -> RoundHeader {
        RoundHeader {
            generation,
            number,
            spent: Position {
                generation: 1,
                byte: 8192,
            },
            clean: false,
        }
    }

    fn sample(generation: u64, number: u64, data: &[u8]) -> Vec<u8> {
        let mut encoder = Encoder::default();
        encoder.registered(FileId(7), Path::new("/data/wal/t/0/0.log"));
        encoder.appended(FileId(7), 100, data.len() as u64);
        encoder.synced(FileId(8), 5, 1 << 20);
        encoder.retired(FileId(9));
        encoder
            .finish(fields(generation, number), [data].into_iter())
            .to_vec()
    }

    #[test]
    fn what_was_encoded_is_read() {
        let bytes = [sample(3, 10, b"hello"), sample(3, 11, &[1; 9000])].concat();
        let rounds: Vec<_> = read(&bytes).collect();
        assert_eq!(rounds.len(), 2);
        assert_eq!(
            rounds[1].position,
            Position {
                generation: 3,
                byte: ALIGNMENT
            }
        );
        assert_eq!((rounds[0].number, rounds[0].clean), (10, false));
        assert_eq!(
            rounds[0].spent,
            Position {
                generation: 1,
                byte: 8192
            }
        );
        let entries: Vec<_> = rounds[0].entries().collect();
        assert_eq!(
            entries,
            [
                Entry::Registered {
                    file: FileId(7),
                    path: Path::new("/data/wal/t/0/0.log")
                },
                Entry::Appended {
                    file: FileId(7),
                    position: 100,
                    data: b"hello"
                },
                Entry::Synced {
                    file: FileId(8),
                    position: 5,
                    length: 1 << 20
                },
                Entry::Retired { file: FileId(9) },
            ]
        );
    }

    #[test]
    fn rounds_start_at_block_boundaries_and_a_torn_block_ends_the_replay() {
        let written = [
            sample(2, 1, b"one block"),
            sample(2, 2, &[1; 9000]),
            sample(2, 3, b""),
            sample(2, 4, b"last"),
        ];
        let bytes = written.concat();
        let starts: Vec<u64> = read(&bytes)
            .map(|round| round.position.byte / ALIGNMENT)
            .collect();
        assert_eq!(
            (starts.as_slice(), bytes.len() as u64 / ALIGNMENT),
            ([0, 1, 4, 5].as_slice(), 6)
        );
        for block in 0..6 {
            for part in [0..512, 0..4096] {
                // The torn part contains old bytes of the reused file.
                let mut torn = bytes.clone();
                torn[block * 4096..][part].fill(0xa5);
                let whole = starts
                    .iter()
                    .filter(|start| **start <= block as u64)
                    .count()
                    - 1;
                assert_eq!(read(&torn).count(), whole, "block {block}");
            }
        }
    }

    #[test]
    fn a_recycled_files_old_rounds_are_never_read() {
        let bytes = [sample(4, 10, b"new"), sample(3, 11, b"old generation")].concat();
        assert_eq!(read(&bytes).count(), 1);
        let bytes = [sample(4, 10, b"new"), sample(4, 12, b"out of turn")].concat();
        assert_eq!(read(&bytes).count(), 1);
    }

    #[test]
    fn any_flipped_bit_ends_the_replay() {
        let good = sample(1, 1, b"some data");
        let used = read(&good).next().expect("readable").bytes as usize;
        for bit in 0..used * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(read(&bad).count(), 0, "bit {bit}");
        }
        for cut in 0..used {
            assert_eq!(read(&good[..cut]).count(), 0, "cut at {cut}");
        }
        assert_eq!(read(&vec![0; 20_000]).count(), 0, "zeros are no round");
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(
            body in proptest::collection::vec(any::<u8>(), 0..300),
            table in 0_u32..400,
            generation in 0_u64..3,
        ) {
            // A header with a valid checksum over an arbitrary body, so that the entries are parsed
            // as well.
            let mut bytes = vec![0; HEADER_BYTES];
            bytes.extend_from_slice(&body);
            bytes[4..8].copy_from_slice(&(body.len() as u32).to_le_bytes());
            bytes[8..16].copy_from_slice(&generation.to_le_bytes());
            bytes[40..44].copy_from_slice(&table.to_le_bytes());
            let crc = checksum(&bytes[4..]);
            bytes[..4].copy_from_slice(&crc.to_le_bytes());
            for round in read(&bytes) {
                round.entries().count();
            }
            read(&body).count();
        }
    }
}
