//! Checks the logs of a data directory whose node is stopped. Files are only opened for reading.
//!
//! A trial start decides which segments each log has, and where it ends. The check then reads what a
//! start takes on trust.

mod overlay;
mod trial_start;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::ids::{Offset, PartitionIndex, TopicId, TopicPartition};
use chronik_base::io::disk::{Disk, OpenMode};
use trial_start::TrialStart;

use super::checkpoint::{self, Checkpoint, InterruptedAppend, LogCheckpoint, SegmentCheckpoint};
use super::deletion::SetAsideReason;
use super::error::{LogError, is_lost_content};
use super::files::{self, LOCAL_START_FILE, METADATA_FILE};
use super::local_start_file::LocalStartFile;
use super::manager::loading::{differ_in_one_byte, has_segments};
use super::manager::{CHECKPOINT_FILE, is_topic_folder, seal};
use super::producer_state::ProducerStateManager;
use super::segment::survey::survey;
use super::segment::transaction_index::TransactionIndex;
use super::segment::{Boundary, Hole, index};
use super::set_aside::{DAMAGED_DIR, SetAside};

/// Further holes of a segment are reported as one.
const MAX_HOLES: usize = 16;
/// No snapshot or `local-start` file is larger.
const MAX_SMALL_FILE_BYTES: u64 = 1 << 30;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingKind {
    /// No damage, such as a write that a crash has interrupted.
    Note,
    /// A damaged file that the node can make again from its other files.
    Rebuildable,
    /// An error that says nothing about the file's content, such as a missing permission.
    Unchecked,
    /// Only another copy has what is lost.
    Damaged,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub kind: FindingKind,
    pub path: PathBuf,
    /// The records that it concerns, if they are known.
    pub offsets: Option<Range<Offset>>,
    pub what: String,
}

#[derive(Debug, Default)]
pub struct CheckReport {
    pub logs: u64,
    /// The size of their segments.
    pub bytes: u64,
    pub findings: Vec<Finding>,
}

impl CheckReport {
    pub fn add(&mut self, kind: FindingKind, path: &Path, what: impl Into<String>) {
        self.findings.push(Finding {
            kind,
            path: path.to_owned(),
            offsets: None,
            what: what.into(),
        });
    }

    /// Makes a finding of an error.
    fn unless_failed<T>(&mut self, path: &Path, outcome: io::Result<T>) -> Option<T> {
        outcome
            .map_err(|error| self.add(FindingKind::Unchecked, path, error.to_string()))
            .ok()
    }
}

/// Checks the checkpoint and all logs. `is_clean` says whether the node has shut down cleanly.
/// `progress` gets the checked bytes and an estimate of all after each segment. Blocks.
pub fn check_logs(
    disk: &Arc<dyn Disk>,
    data_dir: &Path,
    is_clean: bool,
    progress: &mut dyn FnMut(u64, u64),
) -> CheckReport {
    let start = TrialStart::run(disk, data_dir, is_clean);
    let mut check = Check {
        disk,
        start: start.as_ref().ok(),
        is_clean,
        report: CheckReport::default(),
        total_bytes: 0,
        progress,
    };
    let root = data_dir.join("wal");
    let folders = check.partition_folders(&root);
    let checkpoint = check.checkpoint(&data_dir.join(CHECKPOINT_FILE), !folders.is_empty());
    let segments = checkpoint.values().flat_map(|log| &log.segments);
    check.total_bytes = segments.map(|it| u64::from(it.size)).sum();
    let mut missing: BTreeMap<_, _> = checkpoint.iter().map(|(id, log)| (*id, log)).collect();
    let mut unknown = Vec::new();
    for (partition, folder) in &folders {
        let topic = files::read_topic_id(&**disk, folder);
        let id = topic.as_ref().ok().copied().flatten();
        let id = id.map(|topic| TopicPartition {
            topic,
            partition: *partition,
        });
        match id.and_then(|id| missing.remove(&id)) {
            Some(log) => check.log(folder, Some(log)),
            None => unknown.push((*partition, folder, topic)),
        }
    }
    for (partition, folder, topic) in unknown {
        let log = check.identify(folder, partition, topic, &mut missing);
        check.log(folder, log);
    }
    for (id, log) in missing {
        check.missing_log(&root, id, log);
    }
    match &start {
        Ok(start) => start.set_aside.iter().for_each(|it| check.set_aside(it)),
        Err(error) => {
            let mut findings = check.report.findings.iter();
            if !findings.any(|it| it.kind == FindingKind::Unchecked) {
                let kind = match error {
                    LogError::Unproven(_) => FindingKind::Damaged,
                    _ => FindingKind::Unchecked,
                };
                check
                    .report
                    .add(kind, &root, format!("a start would fail: {error}"));
            }
        }
    }
    check.report
}

struct Check<'a> {
    disk: &'a Arc<dyn Disk>,
    /// `None` if it has failed. Only the segments of the checkpoint are checked then.
    start: Option<&'a TrialStart>,
    is_clean: bool,
    report: CheckReport,
    total_bytes: u64,
    progress: &'a mut dyn FnMut(u64, u64),
}

impl Check<'_> {
    fn set_aside(&mut self, SetAside { path, from, reason }: &SetAside) {
        let (kind, why) = match reason {
            SetAsideReason::InterruptedWrite => {
                (FindingKind::Note, "a write that a crash has interrupted")
            }
            SetAsideReason::Leftover => {
                (FindingKind::Note, "a leftover that is no part of the log")
            }
            SetAsideReason::Unexplained
            | SetAsideReason::Damaged
            | SetAsideReason::Truncated(_) => (
                FindingKind::Damaged,
                "does not continue the log, but may have acknowledged records",
            ),
        };
        let what = format!("from byte {from} on: {why}; a start moves it to {DAMAGED_DIR}");
        self.report.add(kind, path, what);
    }

    /// The names of a directory's subdirectories or files, in order.
    fn list(&mut self, folder: &Path, is_dir: bool) -> BTreeSet<String> {
        let entries = match self.disk.list(folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            other => self.report.unless_failed(folder, other),
        };
        let entries = entries.into_iter().flatten();
        let wanted = entries.filter(|entry| entry.is_dir == is_dir);
        wanted.map(|entry| entry.name).collect()
    }

    fn partition_folders(&mut self, root: &Path) -> Vec<(PartitionIndex, PathBuf)> {
        let mut folders = Vec::new();
        let topics = self.list(root, true);
        for topic in topics.iter().filter(|name| is_topic_folder(name)) {
            let topic = root.join(topic);
            folders.extend(self.list(&topic, true).iter().filter_map(|name| {
                let partition = PartitionIndex::try_from(name.parse::<i32>().ok()?).ok()?;
                Some((partition, topic.join(name)))
            }));
        }
        folders
    }

    fn checkpoint(&mut self, path: &Path, has_logs: bool) -> Checkpoint {
        let copy_path = checkpoint::copy_path(path);
        // An error is reported below.
        let interrupted = checkpoint::find_interrupted_append(&**self.disk, path).unwrap_or(None);
        let path = match interrupted {
            Some((InterruptedAppend::TornFile, _)) if !self.is_clean => &copy_path,
            Some((InterruptedAppend::OutdatedFile, _)) => {
                let what = "older than its copy, which is intact";
                self.report.add(FindingKind::Rebuildable, path, what);
                &copy_path
            }
            _ => path,
        };
        let loaded = checkpoint::load(&**self.disk, path);
        let loaded = self.report.unless_failed(path, loaded);
        if matches!(loaded, Some(None))
            && let Some(Some(copy)) = self
                .report
                .unless_failed(&copy_path, checkpoint::load(&**self.disk, &copy_path))
        {
            self.report.add(
                FindingKind::Rebuildable,
                path,
                "missing or damaged; its copy is intact",
            );
            return copy;
        }
        if matches!(loaded, Some(None)) && (has_logs || self.is_clean) {
            let what = "missing or damaged; without it, lost files and lost ends of segments are not noticed";
            self.report.add(FindingKind::Rebuildable, path, what);
        }
        let Some(loaded) = loaded.flatten() else {
            return Checkpoint::new();
        };
        if self.is_clean {
            let is_outdated = seal::is_outdated(&**self.disk, path, &loaded);
            if self.report.unless_failed(path, is_outdated) == Some(true) {
                let what = "not that of the last shutdown; without it, lost files and lost ends of segments may not be noticed";
                self.report.add(FindingKind::Rebuildable, path, what);
                return Checkpoint::new();
            }
        }
        loaded
    }

    /// Finds the checkpoint of a directory whose `partition.json` names none, as a start does.
    fn identify<'c>(
        &mut self,
        folder: &Path,
        partition: PartitionIndex,
        topic: io::Result<Option<TopicId>>,
        missing: &mut BTreeMap<TopicPartition, &'c LogCheckpoint>,
    ) -> Option<&'c LogCheckpoint> {
        let (disk, path) = (&**self.disk, folder.join(METADATA_FILE));
        let named = topic.as_ref().ok().copied().flatten();
        let fitting = missing.iter().filter(|(id, log)| {
            id.partition == partition
                && match named {
                    Some(topic) => differ_in_one_byte(topic, id.topic),
                    None => has_segments(disk, folder, log),
                }
        });
        let fitting: Vec<TopicPartition> = fitting.map(|it| *it.0).collect();
        let log = match fitting[..] {
            [id] => missing.remove(&id),
            _ => None,
        };
        let (kind, what) = match topic {
            Err(error) if error.kind() != io::ErrorKind::InvalidData => {
                self.report
                    .add(FindingKind::Unchecked, &path, error.to_string());
                return log;
            }
            _ if log.is_some() => (FindingKind::Rebuildable, "missing or damaged"),
            // The log is newer than the checkpoint.
            Ok(Some(_)) => return None,
            Ok(None) if !self.is_clean => (
                FindingKind::Note,
                "missing or incomplete; the journal may have it",
            ),
            _ => {
                let has_records = files::holds_records(disk, folder);
                if !self.report.unless_failed(folder, has_records)? {
                    return None;
                }
                (
                    FindingKind::Damaged,
                    "missing or damaged, and the checkpoint does not tell whose records these are",
                )
            }
        };
        self.report.add(kind, &path, what);
        log
    }

    fn missing_log(&mut self, root: &Path, id: TopicPartition, log: &LogCheckpoint) {
        let offsets = log.local_start..log.recovery_point;
        if offsets.is_empty() {
            return;
        }
        let doubt = if self.is_clean {
            ""
        } else {
            ", unless it was deleted or moved just before the stop"
        };
        self.report.findings.push(Finding {
            kind: FindingKind::Damaged,
            path: root.to_owned(),
            offsets: Some(offsets),
            what: format!(
                "partition {} of the topic with the id {} has lost its directory{doubt}",
                id.partition, id.topic
            ),
        });
    }

    fn log(&mut self, folder: &Path, checkpoint: Option<&LogCheckpoint>) {
        self.report.logs += 1;
        let empty = LogCheckpoint::empty(Offset::FIRST);
        let log = checkpoint.unwrap_or(&empty);
        let names = self.list(folder, false);
        let offsets_of = |suffix: &'static str| {
            let names = names.iter();
            names.filter_map(move |name| files::offset_of(name, suffix))
        };
        let recovered = self
            .start
            .and_then(|it| Some((&it.disk, it.logs.get(folder)?)));
        let (disk, content) = recovered.map_or((self.disk, log), |(disk, it)| (disk, &it.content));
        for segment in &content.segments {
            if segment.size == 0 || segment.end <= content.local_start {
                continue;
            }
            let path = files::segment_path(folder, segment.base);
            let holes = recovered.and_then(|it| it.1.holes.get(&segment.base));
            let holes = holes.map_or(&[][..], Vec::as_slice);
            let checked = self.segment(&**disk, &path, content, segment, holes);
            self.report.unless_failed(&path, checked);
            self.indexes(folder, segment.base, log.segment(segment.base));
        }
        let snapshots = offsets_of(".snapshot").chain(log.producer_snapshot);
        for at in snapshots.collect::<BTreeSet<_>>() {
            // Only the checkpoint's snapshot is synced.
            let kind = if log.producer_snapshot == Some(at) {
                FindingKind::Rebuildable
            } else {
                self.kind_if_unsynced()
            };
            self.small_file(&files::snapshot_path(folder, at), kind, |bytes| {
                ProducerStateManager::decode(bytes, 0).is_some()
            });
        }
        if names.contains(LOCAL_START_FILE) {
            let path = folder.join(LOCAL_START_FILE);
            self.small_file(&path, FindingKind::Rebuildable, |bytes| {
                LocalStartFile::decode(bytes).is_some()
            });
        }
    }

    /// Reads a segment of `log` from `disk`. The trial start has found the holes `at_start` in it.
    fn segment(
        &mut self,
        disk: &dyn Disk,
        path: &Path,
        log: &LogCheckpoint,
        segment: &SegmentCheckpoint,
        at_start: &[Hole],
    ) -> io::Result<()> {
        let size = u64::from(segment.size);
        let whole = [Hole {
            bytes: 0..segment.size,
            offsets: segment.base..segment.end,
        }];
        // A start creates an empty file in the place of a missing one.
        if !self.disk.exists(path)?
            && (!disk.exists(path)? || disk.open(path, OpenMode::Read)?.is_empty()?)
        {
            self.add_holes(path, log, &whole, |_| "the file is missing".to_owned());
            return Ok(());
        }
        let file = disk.open(path, OpenMode::Read)?;
        let length = file.len()?;
        let is_sealed = Some(segment) != log.segments.last();
        if length > size && is_sealed {
            self.add_holes(path, log, &whole, |_| {
                format!("the file has {length} instead of {size} bytes: it is another version")
            });
            return Ok(());
        }
        let [start, end] = [(0, segment.base), (size, segment.end)]
            .map(|(position, offset)| Boundary { position, offset });
        let found = survey(&*file, start, end, &|offset| log.epochs.span_at(offset))?;
        if is_sealed && found.is_other_version(segment.max_timestamp) {
            self.add_holes(path, log, &whole, |_| {
                "the file lacks the segment's last batches: it is another version".to_owned()
            });
            return Ok(());
        }
        let mut holes = found.holes;
        let overlap = |one: &Hole, other: &Hole| {
            one.bytes.start < other.bytes.end && other.bytes.start < one.bytes.end
        };
        holes.retain(|hole| !at_start.iter().any(|it| overlap(it, hole)));
        holes.extend_from_slice(at_start);
        holes.sort_unstable_by_key(|hole| hole.bytes.start);
        self.add_holes(path, log, &holes, |hole| {
            let Range { start, end } = hole.bytes;
            if u64::from(end) > length {
                format!(
                    "the file has {length} of {size} bytes, and no valid batch from byte {start} on"
                )
            } else {
                format!("bytes {start} to {} are not valid", end - 1)
            }
        });
        self.report.bytes += length;
        (self.progress)(self.report.bytes, self.total_bytes.max(self.report.bytes));
        Ok(())
    }

    fn add_holes(
        &mut self,
        path: &Path,
        log: &LogCheckpoint,
        holes: &[Hole],
        describe: impl Fn(&Hole) -> String,
    ) {
        let is_deleted = |hole: &&Hole| {
            hole.offsets.start < log.local_start && hole.offsets.end <= log.local_start
        };
        let holes = &holes[holes.iter().take_while(is_deleted).count()..];
        let (listed, rest) = holes.split_at(holes.len().min(MAX_HOLES));
        let listed = listed.iter().map(|it| (it.offsets.clone(), describe(it)));
        let rest = rest.first().zip(rest.last()).map(|(first, last)| {
            let what = format!("{} more parts are not valid", rest.len());
            (first.offsets.start..last.offsets.end, what)
        });
        for (offsets, what) in listed.chain(rest) {
            let offsets = offsets.start.max(log.local_start)..offsets.end;
            self.report.findings.push(Finding {
                kind: FindingKind::Damaged,
                path: path.to_owned(),
                offsets: Some(offsets).filter(|it| !it.is_empty()),
                what,
            });
        }
    }

    fn indexes(&mut self, folder: &Path, base: Offset, known: Option<&SegmentCheckpoint>) {
        let kind = self.kind_if_unsynced();
        let path = files::index_path(folder, base);
        match index::read_all(self.disk, &path) {
            // It is built when it is needed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) if is_lost_content(&error) => {
                self.report.add(kind, &path, "a page is not valid");
            }
            other => drop(self.report.unless_failed(&path, other)),
        }
        let Some(aborted) = known.map(|it| it.aborted).filter(|it| it.entries > 0) else {
            return;
        };
        let path = files::transaction_index_path(folder, base);
        let loaded = TransactionIndex::load(&**self.disk, &path, aborted);
        let loaded = loaded.map_err(io::Error::other);
        if matches!(self.report.unless_failed(&path, loaded), Some(None)) {
            let what = "missing, or not what the checkpoint says";
            self.report.add(kind, &path, what);
        }
    }

    /// For a file that is not synced, so that a crash may have torn it.
    fn kind_if_unsynced(&self) -> FindingKind {
        if self.is_clean {
            FindingKind::Rebuildable
        } else {
            FindingKind::Note
        }
    }

    fn small_file(&mut self, path: &Path, kind: FindingKind, is_valid: fn(&[u8]) -> bool) {
        let bytes = files::read_small(&**self.disk, path, MAX_SMALL_FILE_BYTES);
        if let Some(bytes) = self.report.unless_failed(path, bytes)
            && !bytes.as_deref().is_some_and(is_valid)
        {
            self.report.add(kind, path, "missing or not valid");
        }
    }
}
