//! Finds the holes of a damaged segment: after each bad batch it searches for the next intact one.

use std::io;

use chronik_base::ids::Offset;
use chronik_base::io::disk::{BLOCK_BYTES, ReadAt};
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES, MAGIC, MAGIC_AT};

use super::ReadSource;
use super::damage::Hole;
use super::scan::ScanError;
use super::verify::{BatchVerifier, Boundary, EpochLookup};
use crate::log::error::is_lost_content;

/// Takes the place of bytes that the disk cannot read. Zeros might be what was written.
const FILLER: u8 = 0xa5;

/// What a file has between two boundaries.
pub(crate) struct Survey {
    pub holes: Vec<Hole>,
    /// Whether the last batch is intact, and ends below the expected offset.
    pub ends_early: bool,
    /// Of the intact batches.
    max_timestamp: i64,
}

impl Survey {
    /// Whether the file has other batches than a segment with this largest timestamp, as from before a
    /// compaction. An early end alone is no proof: a truncation can end within a gap.
    pub(crate) fn is_other_version(&self, max_timestamp: i64) -> bool {
        let may_be_in_hole = !self.holes.is_empty() && self.max_timestamp < max_timestamp;
        self.ends_early && self.max_timestamp != max_timestamp && !may_be_in_hole
    }
}

/// Reads all that is between two boundaries of a file. If its bytes end early, the last hole reaches up to
/// `end`. Fails only for reasons that say nothing about the file, such as a lack of descriptors.
pub(crate) fn survey(
    file: &dyn ReadAt,
    from: Boundary,
    end: Boundary,
    epochs: EpochLookup<'_>,
) -> io::Result<Survey> {
    let file = Salvage(file);
    let mut verifier = BatchVerifier::new(&file, ReadSource::Disk, end, epochs);
    let (mut holes, mut at, mut max_timestamp) = (Vec::new(), from, i64::MIN);
    let until = Boundary {
        offset: Offset::new(i64::MAX),
        ..end
    };
    let mut visit = |_, it: &BatchHeader| max_timestamp = max_timestamp.max(it.max_timestamp);
    while intact(verifier.visit(&mut at, until, &mut visit))?.is_none() {
        let next = next_intact_batch(&mut verifier, at, end)?.unwrap_or(end);
        holes.push(Hole {
            bytes: at.position as u32..next.position as u32,
            offsets: at.offset..next.offset,
        });
        at = next;
    }
    Ok(Survey {
        holes,
        ends_early: at != from && at.offset < end.offset,
        max_timestamp,
    })
}

fn intact<T>(outcome: Result<T, ScanError>) -> io::Result<Option<T>> {
    match outcome {
        Ok(value) => Ok(Some(value)),
        Err(ScanError::Batch { .. }) => Ok(None),
        Err(ScanError::Io { source, .. }) => Err(source),
    }
}

/// The boundary before the first intact batch after the bad one at `bad`.
fn next_intact_batch(
    verifier: &mut BatchVerifier<'_>,
    bad: Boundary,
    end: Boundary,
) -> io::Result<Option<Boundary>> {
    // The bad batch has at least one offset.
    let offset = Offset::new(bad.offset.get() + 1);
    let candidate = |verifier: &mut BatchVerifier<'_>, position| {
        let header = intact(verifier.batch_at(Boundary { position, offset }))?;
        Ok::<_, io::Error>(header.map(|header| Boundary {
            position,
            offset: header.base(),
        }))
    };
    let mut position = bad.position + HEADER_BYTES as u64;
    // The batch's length is tried first, because a record's value may look like a batch.
    if let Some(header) = intact(verifier.header_at(bad.position))? {
        let after = bad.position + header.size() as u64;
        let is_whole =
            after <= end.position && intact(verifier.check_crc(bad.position, &header))?.is_some();
        let span = i64::from(header.last_offset_delta) + 1;
        match candidate(verifier, after)? {
            // Two whole batches overlap next to a gap, so either may have the wrong offset.
            Some(next)
                if is_whole
                    && next.offset.get() <= header.last_offset()
                    && header.last_offset() < end.offset.get()
                    && next.offset.get() != bad.offset.get() + span =>
            {
                position = after + HEADER_BYTES as u64;
            }
            Some(next) => return Ok(Some(next)),
            None if is_whole => position = after,
            None => {}
        }
    }
    while position < end.position {
        let bytes = intact(verifier.bytes_at(position, HEADER_BYTES))?.unwrap_or_default();
        if bytes.len() < HEADER_BYTES {
            break;
        }
        let magics = &bytes[MAGIC_AT..];
        let Some(at) = magics.iter().position(|byte| *byte == MAGIC as u8) else {
            position += magics.len() as u64;
            continue;
        };
        position += at as u64;
        if let Some(next) = candidate(verifier, position)? {
            return Ok(Some(next));
        }
        position += 1;
    }
    Ok(None)
}

/// Reads what is left of a file. A missing file is empty, and an unreadable block has [`FILLER`].
struct Salvage<'a>(&'a dyn ReadAt);

impl ReadAt for Salvage<'_> {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        match self.0.read_at(buffer, position) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
            Err(error) if is_lost_content(&error) => {}
            other => return other,
        }
        let in_block = (BLOCK_BYTES - position % BLOCK_BYTES) as usize;
        let bytes = in_block.min(buffer.len());
        match self.0.read_at(&mut buffer[..bytes], position) {
            Err(error) if is_lost_content(&error) => {
                buffer[..bytes].fill(FILLER);
                Ok(bytes)
            }
            other => other,
        }
    }

    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.0.read_cached_at(buffer, position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_that_a_hole_may_hide_is_no_sign_of_another_version() {
        let mut found = Survey {
            holes: Vec::new(),
            ends_early: true,
            max_timestamp: 5,
        };
        assert!(found.is_other_version(6) && !found.is_other_version(5));
        found.holes.push(Hole {
            bytes: 0..1,
            offsets: Offset::FIRST..Offset::new(1),
        });
        assert!(found.is_other_version(4) && !found.is_other_version(6));
    }
}
