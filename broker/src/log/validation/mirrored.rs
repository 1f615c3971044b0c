//! The checks of the batches that a mirror has fetched from its source (mirroring rules 2, 5 and 10).
//!
//! No topic setting refuses a batch, and nothing is decompressed. Neighbouring batches are grouped
//! into runs, which stay slices of the response, and which the log writes in one piece each.

use std::ops::Range;

use bytes::Bytes;
use chronik_base::ids::{LeaderEpoch, Offset};
use chronik_base::record::batch::{
    BYTES_TO_MAGIC, BatchHeader, LENGTH_OVERHEAD, MAGIC, next_batch_size, set_offset_and_epoch,
};

use super::MIN_OLD_LENGTH;
use crate::log::config::LogConfig;
use crate::log::empty_batch::{MAX_GAP, trim_empty_batch};

/// Why a mirror partition did not append all whole batches of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MirrorStop {
    /// The next batch has this leader epoch, which is above the local one (mirroring rule 5).
    NeedsEpoch(LeaderEpoch),
    /// The message at this offset has format 0 or 1 (mirroring rule 10).
    OldFormat(Offset),
    /// The batch for this offset is damaged.
    Corrupt(Offset),
    /// The log ends within a batch that has records, and begins at this offset.
    Overlap(Offset),
}

/// The log that batches are to continue.
#[derive(Debug, Clone, Copy)]
pub struct MirrorRules<'a> {
    /// Only limits the size of a run.
    pub config: &'a LogConfig,
    pub log_end: Offset,
    /// Lower epochs are raised to this one.
    pub last_epoch: LeaderEpoch,
    /// The local one.
    pub leader_epoch: LeaderEpoch,
}

/// Batches of one leader epoch, without gaps between them, that fit into one segment.
#[derive(Debug)]
pub struct BatchRun {
    /// At least one.
    pub headers: Vec<BatchHeader>,
    pub data: Bytes,
}

/// Returns the batches of a Fetch response that may be appended, and why the rest may not. Skips those
/// below the log's end, and an incomplete last one.
pub fn check_mirrored(
    records: &Bytes,
    rules: &MirrorRules<'_>,
) -> (Vec<BatchRun>, Option<MirrorStop>) {
    let mut runs = Runs {
        records,
        rules,
        finished: Vec::new(),
        headers: Vec::new(),
        range: 0..0,
        end: rules.log_end,
        epoch: rules.last_epoch,
    };
    let stop = runs.add_all().err();
    runs.finish_run();
    (runs.finished, stop)
}

struct Runs<'a> {
    records: &'a Bytes,
    rules: &'a MirrorRules<'a>,
    finished: Vec<BatchRun>,
    /// The batches of the unfinished run, and their place in `records`.
    headers: Vec<BatchHeader>,
    range: Range<usize>,
    /// Of the last accepted batch.
    end: Offset,
    epoch: LeaderEpoch,
}

impl Runs<'_> {
    fn add_all(&mut self) -> Result<(), MirrorStop> {
        let mut at = 0;
        while let Some(size) = self.next_size(at)? {
            let range = at..at + size;
            at = range.end;
            let Some(header) = self.read_header(range.clone())? else {
                continue;
            };
            // Limits the empty batches and the segments that one response causes.
            if header.end().since(self.rules.log_end) > MAX_GAP {
                return if self.end == self.rules.log_end {
                    Err(MirrorStop::Corrupt(self.end))
                } else {
                    Ok(())
                };
            }
            self.add(header, range)?;
        }
        Ok(())
    }

    /// The size of the batch or old message at a position. `None` if it is incomplete.
    fn next_size(&self, at: usize) -> Result<Option<usize>, MirrorStop> {
        let rest = &self.records[at..];
        let Some(&[offset @ .., l0, l1, l2, l3, _, _, _, _, magic]) =
            rest.first_chunk::<BYTES_TO_MAGIC>()
        else {
            return Ok(None);
        };
        let length = i32::from_be_bytes([l0, l1, l2, l3]);
        let size = match (magic as i8, next_batch_size(rest)) {
            (MAGIC, Some(Ok(size))) => size,
            (0 | 1, _) if length >= MIN_OLD_LENGTH => {
                // A compressed message has the offset of the last one within it.
                match Offset::try_from(i64::from_be_bytes(offset)) {
                    Ok(offset) if offset < self.end => length as usize + LENGTH_OVERHEAD,
                    Ok(offset) => return Err(MirrorStop::OldFormat(offset)),
                    Err(_) => return Err(MirrorStop::Corrupt(self.end)),
                }
            }
            _ => return Err(MirrorStop::Corrupt(self.end)),
        };
        Ok((size <= rest.len()).then_some(size))
    }

    /// Checks a whole batch. `None` if it lies below the log's end.
    fn read_header(&self, range: Range<usize>) -> Result<Option<BatchHeader>, MirrorStop> {
        let batch = &self.records[range];
        if batch[BYTES_TO_MAGIC - 1] as i8 != MAGIC {
            return Ok(None);
        }
        let corrupt = MirrorStop::Corrupt(self.end);
        let header = BatchHeader::read(batch).map_err(|_| corrupt)?;
        let span = i64::from(header.last_offset_delta) + 1;
        let is_valid = header.base_offset >= 0
            && span > 0
            && header.base_offset.checked_add(span).is_some()
            && (0..=span).contains(&header.count.into())
            && header.check_crc(batch).is_ok();
        // Only the first batch may begin below the end. The CRC does not cover the base offset.
        if !is_valid || (header.base() < self.end && self.end > self.rules.log_end) {
            return Err(corrupt);
        }
        Ok((header.end() > self.end).then_some(header))
    }

    fn add(&mut self, header: BatchHeader, range: Range<usize>) -> Result<(), MirrorStop> {
        let epoch = header.epoch().map_or(self.epoch, |own| own.max(self.epoch));
        if epoch > self.rules.leader_epoch {
            return Err(MirrorStop::NeedsEpoch(epoch));
        }
        if header.base() < self.end || header.leader_epoch != epoch.get() {
            let batch = &self.records[range];
            let mut changed = batch.to_vec();
            set_offset_and_epoch(&mut changed, header.base(), epoch);
            let data = if header.base() < self.end {
                trim_empty_batch(&changed, self.end).ok_or(MirrorStop::Overlap(header.base()))?
            } else {
                changed.into()
            };
            let headers = vec![BatchHeader::read(&data).expect("the header was read before")];
            self.finish_run();
            self.finished.push(BatchRun { headers, data });
        } else {
            if !self.continues_run(&header, &range) {
                self.finish_run();
                self.range.start = range.start;
            }
            self.range.end = range.end;
            self.headers.push(header);
        }
        (self.end, self.epoch) = (header.end(), epoch);
        Ok(())
    }

    fn continues_run(&self, header: &BatchHeader, range: &Range<usize>) -> bool {
        let config = self.rules.config;
        self.headers.first().is_some_and(|first| {
            range.start == self.range.end
                && header.base() == self.end
                && header.leader_epoch == first.leader_epoch
                && range.end - self.range.start <= config.segment_bytes as usize
                && i32::try_from(header.end().since(first.base())).is_ok()
                && header.max_timestamp.saturating_sub(first.max_timestamp)
                    <= config.max_segment_ms()
        })
    }

    fn finish_run(&mut self) {
        if !self.headers.is_empty() {
            self.finished.push(BatchRun {
                headers: std::mem::take(&mut self.headers),
                data: self.records.slice(self.range.clone()),
            });
        }
    }
}
