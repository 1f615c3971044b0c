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
use chronik_base::io::disk::{Disk, DiskFile, OpenMode};
use prost::Message as _;

use super::proto;
use super::record::{self, HEADER_BYTES, LogEnd};
use super::reserve_file::ReserveFile;
use crate::raft::error::RaftError;

const EXTENSION: &str = ".log";
/// What an operator can do about a damaged log.
const REMEDY: &str = "nothing was changed: restore the directory from a backup";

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
        let numbers = numbers(disk.as_ref(), dir)?;
        let next_number = numbers.last().map_or(0, |last| last + 1);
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
        for number in numbers {
            segments.close_active();
            let (active, segment_records) = segments.read(number, number + 1 == next_number)?;
            segments.active = Some(active);
            records.extend(segment_records);
        }
        segments.sync_active()?;
        Ok((segments, records))
    }

    /// Refuses what a clean shutdown cannot have left: a record that is not whole, or a newest
    /// segment without records. Reads only, so a refusal changes nothing.
    pub fn check_clean_shutdown(disk: &dyn Disk, dir: &Path) -> Result<(), RaftError> {
        let numbers = numbers(disk, dir)?;
        let Some(newest) = numbers.last() else {
            let what = "its log is missing, although the node was shut down cleanly";
            return Err(RaftError::corrupt(dir, format!("{what}; {REMEDY}")));
        };
        for number in &numbers {
            let path = path(dir, *number);
            let file = disk
                .open(&path, OpenMode::Read)
                .map_err(RaftError::io("open", &path))?;
            let scan = record::scan(*number, &read_whole(file.as_ref(), &path)?);
            if scan.log_end != LogEnd::Clean || (number == newest && scan.payloads.is_empty()) {
                let what = format!(
                    "it has no whole record at byte {}, although the node was shut down cleanly",
                    scan.end
                );
                return Err(RaftError::corrupt(&path, format!("{what}; {REMEDY}")));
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
    pub fn append(&mut self, record: &proto::LogRecord) -> Result<(), RaftError> {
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
        let payload = record.encode_to_vec();
        let header = record::header(active.number, active.end, &payload);
        let parts = [IoSlice::new(&header), IoSlice::new(&payload)];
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
        active.last_index = active.last_index.max(last_index(record));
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
            let path = path(&self.dir, segment.number);
            self.disk
                .remove_file(&path)
                .map_err(RaftError::io("remove", &path))?;
            self.disk
                .sync_dir(&self.dir)
                .map_err(RaftError::io("sync", &self.dir))?;
        }
        Ok(())
    }

    fn close_active(&mut self) {
        if let Some(active) = self.active.take() {
            self.full.push_back(FullSegment {
                number: active.number,
                last_index: active.last_index,
            });
        }
    }

    fn read(
        &self,
        number: u64,
        is_last: bool,
    ) -> Result<(ActiveSegment, Vec<proto::LogRecord>), RaftError> {
        let path = path(&self.dir, number);
        let file = self
            .disk
            .open(&path, OpenMode::Write)
            .map_err(RaftError::io("open", &path))?;
        let bytes = read_whole(file.as_ref(), &path)?;
        let scan = record::scan(number, &bytes);
        let (end, length) = (scan.end as u64, bytes.len());
        match scan.log_end {
            LogEnd::Clean => {}
            LogEnd::Torn if is_last => {
                tracing::warn!(path = %path.display(), from = end, to = length, "removed an incomplete write from the end of the metadata log");
                file.set_len(end).map_err(RaftError::io("cut", &path))?;
                file.sync_all().map_err(RaftError::io("sync", &path))?;
            }
            LogEnd::Torn | LogEnd::Corrupt => {
                let what =
                    format!("the record at byte {end} is damaged in a way that no crash can cause");
                return Err(RaftError::corrupt(&path, format!("{what}; {REMEDY}")));
            }
        }
        let bytes = Bytes::from(bytes);
        let decode = |payload| proto::LogRecord::decode(bytes.slice(payload));
        let records: Vec<_> = scan
            .payloads
            .into_iter()
            .map(decode)
            .collect::<Result<_, _>>()
            .map_err(|error| RaftError::corrupt(&path, error))?;
        let last_index = records.iter().map(last_index).max().unwrap_or(0);
        Ok((
            ActiveSegment {
                number,
                file,
                end,
                last_index,
            },
            records,
        ))
    }
}

/// The numbers of the segments in a directory, oldest first.
fn numbers(disk: &dyn Disk, dir: &Path) -> Result<Vec<u64>, RaftError> {
    let entries = disk.list(dir).map_err(RaftError::io("list", dir))?;
    let mut numbers: Vec<u64> = entries
        .iter()
        .filter_map(|entry| entry.name.strip_suffix(EXTENSION)?.parse().ok())
        .collect();
    numbers.sort_unstable();
    Ok(numbers)
}

fn read_whole(file: &dyn DiskFile, path: &Path) -> Result<Vec<u8>, RaftError> {
    let length = file.len().map_err(RaftError::io("measure", path))?;
    let mut bytes = vec![0; length as usize];
    file.read_exact_at(&mut bytes, 0)
        .map_err(RaftError::io("read", path))?;
    Ok(bytes)
}

fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:020}{EXTENSION}"))
}

fn last_index(record: &proto::LogRecord) -> u64 {
    record.entries.last().map_or(0, |entry| entry.index)
}
