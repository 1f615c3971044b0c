//! The offsets of the batches that a start drops as interrupted writes. They may have been acknowledged and
//! damaged afterwards, and without another replica nothing can tell (rule skip-discarded).

use chronik_base::ids::Offset;
use chronik_base::io::disk::DiskFile;
use chronik_base::record::batch::{BatchHeader, HEADER_BYTES};

use super::Recovery;
use crate::log::deletion::SetAsideReason;
use crate::log::{files, set_aside};

/// A base offset that is further ahead is taken for damaged.
const MAX_DISTANCE: i64 = 1 << 24;

impl Recovery<'_> {
    /// Notes the batches in these bytes of a segment, which follow `end` and are cut off.
    pub(super) fn note_cut_batches(
        &mut self,
        file: &dyn DiskFile,
        from: u64,
        to: u64,
        end: Offset,
    ) {
        // The caller has reported bytes that cannot be read.
        let read = |buffer: &mut [u8], at| file.read_exact_at(buffer, from + at).is_ok();
        let end = end_of_batches(end, to - from, false, read);
        self.found.discarded_end = self.found.discarded_end.max(Some(end));
    }

    /// Sets aside what the journal's discarded rounds had for this log, which ends at `log_end`. Returns
    /// the end of all offsets that this start has dropped.
    pub(super) fn discarded_end(&self, log_end: Offset) -> Offset {
        let mut rounds = self.context.discarded_rounds.lock();
        let own = (rounds.appends).extract_if(.., |it| it.path.parent() == Some(self.folder));
        let own: Vec<_> = own.collect();
        // No record takes less than a byte, unless it is compressed.
        let unexplained = rounds.unexplained_bytes;
        drop(rounds);
        let mut end = log_end;
        for append in own {
            let name = append.path.file_name().and_then(|it| it.to_str());
            if name.is_none_or(|it| files::offset_of(it, ".log").is_none()) {
                continue;
            }
            let reason = SetAsideReason::InterruptedWrite;
            set_aside::keep_append(self.context, &append, reason);
            end = end_of_batches(end, append.data.len() as u64, true, |buffer, at| {
                buffer.copy_from_slice(&append.data[at as usize..][..buffer.len()]);
                true
            });
        }
        let cut_end = self.found.discarded_end.unwrap_or(log_end);
        end.max(cut_end).plus(unexplained)
    }
}

/// The end of the batches in `length` bytes that follow the offset `end`, of which any may be wrong.
/// `is_whole` says that no bytes are missing. Otherwise a short batch was never written completely.
fn end_of_batches(
    mut end: Offset,
    length: u64,
    is_whole: bool,
    read: impl Fn(&mut [u8], u64) -> bool,
) -> Offset {
    let (mut at, mut bytes) = (0, [0; HEADER_BYTES]);
    while let left @ 1.. = length - at {
        let has_header = left >= HEADER_BYTES as u64 && read(&mut bytes, at);
        let header = BatchHeader::read(&bytes)
            .ok()
            .filter(|it| has_header && it.count > 0 && it.count - 1 == it.last_offset_delta);
        let Some(header) = header.filter(|it| it.size() as u64 <= left) else {
            let is_unwritten = !has_header || header.is_some() || bytes == [0; HEADER_BYTES];
            return if is_unwritten && !is_whole {
                end
            } else {
                end.plus(left)
            };
        };
        if (end.get()..end.get() + MAX_DISTANCE).contains(&header.base_offset) {
            end = header.base();
        }
        end = end.plus(header.count as u64);
        at += header.size() as u64;
    }
    end
}
