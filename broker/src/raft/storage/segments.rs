//! The files of the Raft log: numbered segments. Records are appended to the last one, and old
//! segments are removed from the front.
//!
//! Every append is synced before the next one begins, so a crash can only tear the last record of
//! the last segment.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::io::disk::{Disk, DiskFile, OpenMode, remove_if_there};
use prost::Message as _;

use super::leftovers::{numbers_of_log, remove_leftovers};
use super::proto;
use super::record::{self, HEADER_BYTES, LogEnd};
use super::reserve_file::ReserveFile;
use crate::raft::error::RaftError;

const EXTENSION: &str = ".log";

/// A place in the files of the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LogPosition {
    pub(super) segment: u64,
    pub(super) byte: u64,
}

/// The whole records of a segment.
pub(super) struct SegmentContents {
    pub(super) number: u64,
    pub(super) records: Vec<proto::LogRecord>,
    /// Where each record ends.
    pub(super) ends: Vec<u64>,
    /// The length of the file, with a torn record.
    length: u64,
}

impl SegmentContents {
    fn end(&self) -> u64 {
        self.ends.last().copied().unwrap_or(0)
    }

    pub(super) fn is_torn(&self) -> bool {
        self.end() < self.length
    }
}

/// The segments of one directory.
pub struct LogSegments {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// A segment is full when it has this many bytes. Records are never split.
    segment_bytes: u64,
    reserve_file: Arc<ReserveFile>,
    full: VecDeque<FullSegment>,
    active: Option<ActiveSegment>,
    next_number: u64,
}

struct FullSegment {
    number: u64,
    end: u64,
    /// The highest index of its entries; 0 if it has none.
    last_index: u64,
}

/// The segment that records are appended to.
struct ActiveSegment {
    number: u64,
    file: Arc<dyn DiskFile>,
    end: u64,
    last_index: u64,
}

impl LogSegments {
    /// Opens the directory's segments, cuts off a torn last record, and returns all whole records in
    /// order.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        segment_bytes: u64,
        reserve_file: Arc<ReserveFile>,
    ) -> Result<(Self, Vec<proto::LogRecord>), RaftError> {
        remove_leftovers(disk.as_ref(), dir)?;
        let log = read_log(disk.as_ref(), dir)?;
        let next_number = log.last().map_or(0, |last| last.number + 1);
        let mut segments = Self {
            disk,
            dir: dir.to_owned(),
            segment_bytes,
            reserve_file,
            full: VecDeque::new(),
            active: None,
            next_number,
        };
        let mut records = Vec::new();
        for contents in log {
            segments.close_active();
            segments.active = Some(segments.open_segment(&contents)?);
            records.extend(contents.records);
        }
        segments.sync_active()?;
        Ok((segments, records))
    }

    /// Refuses what a clean shutdown cannot have left: a record that is not whole, or a newest
    /// segment without records. Reads only, so a refusal changes nothing.
    pub fn check_clean_shutdown(disk: &dyn Disk, dir: &Path) -> Result<(), RaftError> {
        let numbers = numbers_of_log(disk, dir)?;
        let Some(newest) = numbers.last() else {
            let what = "its log is missing, although the node was shut down cleanly";
            return Err(RaftError::corrupt(dir, what));
        };
        for number in &numbers {
            let path = path(dir, *number);
            let scan = record::scan(*number, &read_file(disk, &path)?);
            if scan.log_end != LogEnd::Clean || (number == newest && scan.payloads.is_empty()) {
                let what = format!(
                    "it has no whole record at byte {}, although the node was shut down cleanly",
                    scan.end
                );
                return Err(RaftError::corrupt(&path, what));
            }
        }
        Ok(())
    }

    /// Makes the records that were found durable, because the next ones depend on them. A killed
    /// process may have left the newest file's last record, and its name, only in the page cache.
    fn sync_active(&self) -> Result<(), RaftError> {
        let Some(active) = &self.active else {
            return Ok(());
        };
        let path = path(&self.dir, active.number);
        active
            .file
            .sync_all()
            .map_err(RaftError::io("sync", &path))?;
        self.disk
            .sync_dir(&self.dir)
            .map_err(RaftError::io("sync", &self.dir))
    }

    /// Appends one record, which is durable when this returns. After an error it may or may not be
    /// durable, so the process must end.
    ///
    /// If the disk is full, the record gets the space of the reserve file. A failed sync is never
    /// retried, because the system may have dropped the data.
    pub fn append(&mut self, mut record: proto::LogRecord) -> Result<(), RaftError> {
        if self
            .active
            .as_ref()
            .is_some_and(|active| active.end >= self.segment_bytes)
        {
            self.close_active();
        }
        let is_new = self.active.is_none();
        if is_new {
            let number = self.next_number;
            let path = path(&self.dir, number);
            let file = self.reserve_file.make_room_for(|| {
                let created = self.disk.open(&path, OpenMode::CreateNew);
                created.map_err(RaftError::io("create", &path))
            })?;
            self.active = Some(ActiveSegment {
                number,
                file,
                end: 0,
                last_index: 0,
            });
            self.next_number += 1;
        }
        let active = self
            .active
            .as_mut()
            .expect("it was created above if there was none");
        let path = path(&self.dir, active.number);
        if active.end == 0 {
            record.previous_segment_bytes = self.full.back().map_or(0, |previous| previous.end);
        }
        let payload = record.encode_to_vec();
        let header = record::header(active.number, active.end, &payload);
        // In one piece, because recovery expects each sector to be written whole or not at all.
        let bytes = [&header[..], &payload].concat();
        let parts = [IoSlice::new(&bytes)];
        self.reserve_file.make_room_for(|| {
            let written = active.file.write_all_at(&parts, active.end);
            written.map_err(RaftError::io("write", &path))
        })?;
        active
            .file
            .sync_data()
            .map_err(RaftError::io("sync", &path))?;
        if is_new {
            self.disk
                .sync_dir(&self.dir)
                .map_err(RaftError::io("sync", &self.dir))?;
        }
        active.end += (HEADER_BYTES + payload.len()) as u64;
        active.last_index = active.last_index.max(last_index(&record));
        Ok(())
    }

    /// Removes the segments whose entries all are at or below `index`. The active segment stays,
    /// because it has the newest hard state.
    ///
    /// Each removal is made durable before the next one. A later segment may replace entries of an
    /// earlier one, so after a crash the earlier one must never exist without the later one.
    pub fn remove_through(&mut self, index: u64) -> Result<(), RaftError> {
        let has_records = self.active.as_ref().is_some_and(|active| active.end > 0);
        while has_records
            && self
                .full
                .front()
                .is_some_and(|segment| segment.last_index <= index)
        {
            let Some(segment) = self.full.pop_front() else {
                break;
            };
            self.remove(segment.number)?;
        }
        Ok(())
    }

    /// Appends a record to a new segment, and then removes all other segments that the directory has.
    pub(super) fn replace_all(&mut self, record: proto::LogRecord) -> Result<(), RaftError> {
        let old = numbers(self.disk.as_ref(), &self.dir)?;
        self.close_active();
        self.next_number = self.next_number.max(old.last().map_or(0, |last| last + 1));
        self.append(record)?;
        self.full.clear();
        old.into_iter().try_for_each(|number| self.remove(number))
    }

    fn remove(&self, number: u64) -> Result<(), RaftError> {
        let path = path(&self.dir, number);
        remove_if_there(self.disk.as_ref(), &path).map_err(RaftError::io("remove", &path))?;
        self.disk
            .sync_dir(&self.dir)
            .map_err(RaftError::io("sync", &self.dir))
    }

    /// The end of each segment, oldest first.
    pub(super) fn ends(&self) -> Vec<LogPosition> {
        self.iter_ends().collect()
    }

    /// The end of the last record.
    pub(super) fn end(&self) -> LogPosition {
        self.iter_ends()
            .rfind(|end| end.byte > 0)
            .unwrap_or_default()
    }

    fn iter_ends(&self) -> impl DoubleEndedIterator<Item = LogPosition> {
        let full = self.full.iter().map(|it| (it.number, it.end));
        full.chain(self.active.iter().map(|it| (it.number, it.end)))
            .map(|(segment, byte)| LogPosition { segment, byte })
    }

    fn close_active(&mut self) {
        if let Some(active) = self.active.take() {
            self.full.push_back(FullSegment {
                number: active.number,
                end: active.end,
                last_index: active.last_index,
            });
        }
    }

    /// Opens a segment for appends, and cuts off a torn record.
    fn open_segment(&self, contents: &SegmentContents) -> Result<ActiveSegment, RaftError> {
        let (number, end) = (contents.number, contents.end());
        let path = path(&self.dir, number);
        let file = self
            .disk
            .open(&path, OpenMode::Write)
            .map_err(RaftError::io("open", &path))?;
        if contents.is_torn() {
            tracing::warn!(path = %path.display(), from = end, to = contents.length, "removed an incomplete write from the end of the metadata log");
            file.set_len(end).map_err(RaftError::io("cut", &path))?;
            file.sync_all().map_err(RaftError::io("sync", &path))?;
        }
        Ok(ActiveSegment {
            number,
            file,
            end,
            last_index: contents.records.iter().map(last_index).max().unwrap_or(0),
        })
    }
}

/// Reads all segments, oldest first. Refuses what no crash can have left. Changes nothing.
pub(super) fn read_log(disk: &dyn Disk, dir: &Path) -> Result<Vec<SegmentContents>, RaftError> {
    let numbers = numbers_of_log(disk, dir)?;
    let mut log: Vec<SegmentContents> = Vec::new();
    for number in &numbers {
        let contents = read_segment(disk, dir, *number, Some(number) == numbers.last())?;
        if let Some(previous) = log.last() {
            if previous.number + 1 != *number {
                let missing = path(dir, previous.number + 1);
                return Err(RaftError::corrupt(&missing, "it is missing"));
            }
            let first = contents.records.first();
            let expected = first.map_or(0, |record| record.previous_segment_bytes);
            if ![0, previous.length].contains(&expected) {
                let what = format!("it has {} bytes instead of {expected}", previous.length);
                return Err(RaftError::corrupt(&path(dir, previous.number), what));
            }
        }
        log.push(contents);
    }
    Ok(log)
}

pub(super) fn read_segment(
    disk: &dyn Disk,
    dir: &Path,
    number: u64,
    is_last: bool,
) -> Result<SegmentContents, RaftError> {
    let path = path(dir, number);
    if is_last {
        // After a failed sync, Linux keeps pages as clean that the disk does not have.
        evict(disk, &path)?;
    }
    let bytes = Bytes::from(read_file(disk, &path)?);
    let scan = record::scan(number, &bytes);
    if scan.log_end == LogEnd::Corrupt || (scan.log_end == LogEnd::Torn && !is_last) {
        let end = scan.end;
        let what = format!("the record at byte {end} is damaged in a way that no crash can cause");
        return Err(RaftError::corrupt(&path, what));
    }
    let ends = scan.payloads.iter().map(|it| it.end as u64).collect();
    let records = scan
        .payloads
        .into_iter()
        .map(|payload| proto::LogRecord::decode(bytes.slice(payload)))
        .collect::<Result<_, _>>()
        .map_err(|error| RaftError::corrupt(&path, error))?;
    Ok(SegmentContents {
        number,
        records,
        ends,
        length: bytes.len() as u64,
    })
}

/// Checks that a segment has whole records up to `end`, and nothing else unless it `may_grow`.
pub(super) fn check_segment(
    disk: &dyn Disk,
    dir: &Path,
    end: LogPosition,
    may_grow: bool,
) -> Result<(), RaftError> {
    let path = path(dir, end.segment);
    let mut bytes = read_file(disk, &path)?;
    if may_grow {
        bytes.truncate(end.byte as usize);
    }
    let found = record::scan(end.segment, &bytes).end;
    if found == bytes.len() && found as u64 == end.byte {
        return Ok(());
    }
    let what = format!("it has no whole record at byte {found}");
    Err(RaftError::corrupt(&path, what))
}

/// Makes the next read of a file go to the disk, where the platform allows that.
pub(super) fn evict(disk: &dyn Disk, path: &Path) -> Result<(), RaftError> {
    disk.open(path, OpenMode::Read)
        .and_then(|file| file.evict_before(file.len()?))
        .map_err(RaftError::io("open", path))
}

fn read_file(disk: &dyn Disk, path: &Path) -> Result<Vec<u8>, RaftError> {
    let file = disk
        .open(path, OpenMode::Read)
        .map_err(RaftError::io("open", path))?;
    read_whole(file.as_ref(), path)
}

/// The numbers of the segments in a directory, oldest first.
pub(super) fn numbers(disk: &dyn Disk, dir: &Path) -> Result<Vec<u64>, RaftError> {
    let entries = disk.list(dir).map_err(RaftError::io("list", dir))?;
    let mut numbers: Vec<u64> = entries
        .iter()
        .filter_map(|entry| entry.name.strip_suffix(EXTENSION)?.parse().ok())
        .collect();
    numbers.sort_unstable();
    Ok(numbers)
}

pub(super) fn read_whole(file: &dyn DiskFile, path: &Path) -> Result<Vec<u8>, RaftError> {
    let length = file.len().map_err(RaftError::io("measure", path))?;
    let mut bytes = vec![0; length as usize];
    file.read_exact_at(&mut bytes, 0)
        .map_err(RaftError::io("read", path))?;
    Ok(bytes)
}

pub(super) fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:020}{EXTENSION}"))
}

fn last_index(record: &proto::LogRecord) -> u64 {
    record.entries.last().map_or(0, |entry| entry.index)
}
