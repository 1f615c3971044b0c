//! From format 6 on, changes are appended to the checkpoint file, so that their cost does not depend
//! on the number of other logs. The file is then its version and a list of *sections*:
//!
//! ```text
//! the length of the rest                                    u32
//! the version of sections, 1                                u32
//! CRC-64 of the section before, or of the file's version    u64
//! the removed logs                                          u32, and the id of each
//! the changed logs, which are all in the first section      as a file without sections has them
//! CRC-32C of all that follows the length                    u32
//! ```
//!
//! One bad byte makes the whole file damaged, because its last section may have been acted on. Only
//! the copy can show that an append was interrupted: see [`InterruptedAppend`].

use chronik_base::ids::TopicPartition;
use crc_fast::CrcAlgorithm;

use super::{Checkpoint, ID_BYTES, decode_id, decode_logs, encode, encode_id};
use crate::log::codec::{Reader, Writer};

/// Follows the versions of files without sections.
const FILE_VERSION: [u8; 4] = 6_u32.to_le_bytes();
const SECTION_VERSION: u32 = 1;

/// The end of a file, where its next section goes.
#[derive(Debug, Clone, Copy)]
pub(super) struct FileEnd {
    pub(super) position: u64,
    /// The length at which the changes take as much space as the first section.
    limit: u64,
    checksum: u64,
}

/// Not CRC-32C, which is the same for all bytes that end with their own.
fn checksum(bytes: &[u8]) -> u64 {
    crc_fast::checksum(CrcAlgorithm::Crc64Nvme, bytes)
}

impl FileEnd {
    /// Encodes a file whose only section has all logs.
    pub(super) fn new_file(logs: &Checkpoint) -> (Vec<u8>, Self) {
        let start = Self {
            position: FILE_VERSION.len() as u64,
            limit: 0,
            checksum: checksum(&FILE_VERSION),
        };
        let (section, end) = start.section(logs, &[]);
        let limit = 2 * end.position;
        (
            [&FILE_VERSION, &section[..]].concat(),
            Self { limit, ..end },
        )
    }

    /// Encodes the next section, and returns the end after it.
    pub(super) fn section(
        self,
        changed: &Checkpoint,
        removed: &[TopicPartition],
    ) -> (Vec<u8>, Self) {
        let mut writer = Writer::new(SECTION_VERSION);
        writer.raw(self.checksum.to_le_bytes());
        writer.u32(removed.len() as u32);
        for id in removed {
            encode_id(&mut writer, id);
        }
        writer.bytes(&encode(changed));
        let body = writer.finish();
        let section = [&(body.len() as u32).to_le_bytes(), &body[..]].concat();
        let end = Self {
            position: self.position + section.len() as u64,
            checksum: checksum(&body),
            ..self
        };
        (section, end)
    }

    /// Whether the file should be written anew instead of growing to here.
    pub(super) fn is_beyond_limit(self) -> bool {
        self.position > self.limit
    }
}

pub(super) fn has_sections(file: &[u8]) -> bool {
    file.starts_with(&FILE_VERSION)
}

/// Splits off the first section, without its length.
fn split_section(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
}

/// `None` if the file is damaged.
pub(super) fn decode(file: &[u8]) -> Option<Checkpoint> {
    let (mut before, mut rest) = (&FILE_VERSION[..], file.strip_prefix(&FILE_VERSION)?);
    let mut logs = Checkpoint::new();
    loop {
        let (section, after) = split_section(rest)?;
        let (mut reader, _) = Reader::new(section, SECTION_VERSION)?;
        if reader.raw()? != checksum(before).to_le_bytes() {
            return None;
        }
        for _ in 0..reader.count(ID_BYTES)? {
            logs.remove(&decode_id(&mut reader)?);
        }
        logs.extend(decode_logs(reader.rest())?);
        if after.is_empty() {
            return Some(logs);
        }
        (before, rest) = (section, after);
    }
}

/// How a file with sections differs from its copy. A section goes to the file and then to the copy,
/// each with a sync, and nothing relies on it before both have it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InterruptedAppend {
    /// The file has a part of a section after all that the copy has.
    TornFile,
    /// The file is intact, and the copy may lack its last section.
    OutdatedCopy,
    /// The file is an intact beginning of the copy. It has lost sections, or is an older copy itself.
    OutdatedFile,
}

impl InterruptedAppend {
    /// `None` if the two are the same, or differ in another way.
    pub(super) fn find(file: &[u8], copy: &[u8]) -> Option<Self> {
        if file == copy || !has_sections(file) {
            return None;
        }
        if decode(file).is_none() {
            return (file.starts_with(copy) && decode(copy).is_some()).then_some(Self::TornFile);
        }
        if copy.starts_with(file) && decode(copy).is_some() {
            return Some(Self::OutdatedFile);
        }
        let (_, changes) = split_section(&file[FILE_VERSION.len()..])?;
        (!changes.is_empty()).then_some(Self::OutdatedCopy)
    }
}
