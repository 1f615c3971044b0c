//! The checkpoint of a node's logs, one file for all of them. It holds the recovery point of each
//! log, below which everything is intact, and what would otherwise have to be read from the log at
//! the next start.

use std::collections::HashMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::ids::{Offset, PartitionIndex, TopicId, TopicPartition};
use chronik_base::io::disk::{Disk, remove_if_there};
use parking_lot::{Mutex, MutexGuard};

use super::codec::{Reader, Writer};
use super::error::LogError;
use super::files::replace_file;
use super::format::{DataFormat, FormatFeature};
use super::leader_epochs::{EPOCH_BYTES, LeaderEpochCache};

const VERSION: u32 = 1;
/// Adds `SegmentCheckpoint::aborted`. Only written if a segment has aborted transactions, so that
/// until then a release without transactions can read the file.
const TRANSACTIONS_VERSION: u32 = 2;
/// Adds `LogCheckpoint::purged_end` and `replay_from`. Only written from cluster version 4 on.
const FORMAT_4_VERSION: u32 = 3;
/// Adds `LogCheckpoint::local_start`. Only written if that is above a log start, which needs cluster
/// version 4.
const LOCAL_START_VERSION: u32 = 4;
/// Adds `LogCheckpoint::unlisted`. Only written from cluster version 6 on.
const UNLISTED_VERSION: u32 = 5;
/// No checkpoint is larger than this: 10,000 partitions take a few MiB.
const MAX_FILE_BYTES: u64 = 1 << 30;
/// Encoded size of a log without epochs and segments.
const LOG_BYTES: usize = 68;
const SEGMENT_BYTES: usize = 40;

/// One segment at the time of a checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentCheckpoint {
    pub base: Offset,
    /// One past the last record.
    pub end: Offset,
    /// In bytes.
    pub size: u32,
    /// In ms; `i64::MIN` if the segment is empty.
    pub max_timestamp: i64,
    /// The largest timestamp of the first batch, ms; `i64::MIN` if the segment is empty.
    pub first_timestamp: i64,
    pub aborted: TransactionIndexCheckpoint,
}

/// What a segment's index of aborted transactions held at the time of a checkpoint.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TransactionIndexCheckpoint {
    pub entries: u32,
    pub checksum: u32,
}

impl TransactionIndexCheckpoint {
    /// No file matches this, so recovery rebuilds the index.
    pub const UNKNOWN: Self = Self {
        entries: u32::MAX,
        checksum: 0,
    };
}

/// One log at the time of a checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogCheckpoint {
    /// The first offset that may be read.
    pub log_start: Offset,
    /// See [`super::LogOffsets::local_start`].
    pub local_start: Offset,
    pub high_watermark: Offset,
    /// Everything below was synced to the segment files, so recovery need not read it.
    pub recovery_point: Offset,
    /// The end of the last compaction. Below it no key occurs twice.
    pub cleaned_end: Offset,
    /// See [`super::PurgeState::end`]. `None` if it is not recorded.
    pub purged_end: Option<Offset>,
    /// Offset of the snapshot that has the producer state at `replay_from`; `None` if there was no
    /// producer state.
    pub producer_snapshot: Option<Offset>,
    /// The batches from here on are not in that snapshot, so retention and compaction must keep
    /// them. At most the recovery point, and before cluster version 4 equal to it.
    pub replay_from: Offset,
    /// The leader epochs that begin below the recovery point.
    pub epochs: LeaderEpochCache,
    /// The segments; the last one as far as the recovery point.
    pub segments: Vec<SegmentCheckpoint>,
    /// Segments that begin at these offsets may be missing from `segments`, because they are being
    /// replaced. Below the recovery point there are no others. `None` if that is not recorded.
    pub unlisted: Option<Range<Offset>>,
}

impl LogCheckpoint {
    /// The listed segment that begins at `base`.
    pub(super) fn segment(&self, base: Offset) -> Option<&SegmentCheckpoint> {
        let at = self.segments.binary_search_by_key(&base, |it| it.base);
        Some(&self.segments[at.ok()?])
    }

    /// Takes segments out of the list.
    fn unlist(&mut self, is_invalid: impl Fn(&SegmentCheckpoint) -> bool) {
        for segment in self.segments.extract_if(.., |it| is_invalid(it)) {
            let (start, end) = (segment.base, segment.end.max(segment.base.plus(1)));
            self.unlisted = self.unlisted.take().map(|others| {
                if others.is_empty() {
                    start..end
                } else {
                    others.start.min(start)..others.end.max(end)
                }
            });
        }
    }

    /// A log without records, epochs and producers that begins at `start`.
    pub fn empty(start: Offset) -> Self {
        Self {
            log_start: start,
            local_start: start,
            high_watermark: start,
            recovery_point: start,
            cleaned_end: start,
            purged_end: None,
            producer_snapshot: None,
            replay_from: start,
            epochs: LeaderEpochCache::default(),
            segments: Vec::new(),
            unlisted: None,
        }
    }
}

/// All logs at the time of a checkpoint.
pub type Checkpoint = HashMap<TopicPartition, LogCheckpoint>;

/// Encodes the checkpoint file.
pub fn encode(checkpoint: &Checkpoint) -> Vec<u8> {
    let mut segments = checkpoint.values().flat_map(|log| &log.segments);
    let has_aborted =
        segments.any(|segment| segment.aborted != TransactionIndexCheckpoint::default());
    let needs_format_4 =
        |log: &LogCheckpoint| log.purged_end.is_some() || log.replay_from < log.recovery_point;
    let version = if checkpoint.values().any(|it| it.unlisted.is_some()) {
        UNLISTED_VERSION
    } else if checkpoint.values().any(|it| it.local_start > it.log_start) {
        LOCAL_START_VERSION
    } else if checkpoint.values().any(needs_format_4) {
        FORMAT_4_VERSION
    } else if has_aborted {
        TRANSACTIONS_VERSION
    } else {
        VERSION
    };
    let mut writer = Writer::new(version);
    let mut logs: Vec<_> = checkpoint.iter().collect();
    logs.sort_by_key(|(id, _)| **id);
    writer.u32(logs.len() as u32);
    for (id, log) in logs {
        writer.raw(id.topic.to_bytes());
        writer.i32(id.partition.get());
        writer.i64(log.log_start.get());
        if version >= LOCAL_START_VERSION {
            writer.i64(log.local_start.get());
        }
        writer.i64(log.high_watermark.get());
        writer.i64(log.recovery_point.get());
        writer.i64(log.cleaned_end.get());
        if version >= FORMAT_4_VERSION {
            writer.i64(log.purged_end.map_or(-1, Offset::get));
            writer.i64(log.replay_from.get());
        }
        writer.i64(log.producer_snapshot.map_or(-1, Offset::get));
        if version >= UNLISTED_VERSION {
            let unlisted = log.unlisted.as_ref();
            writer.i64(unlisted.map_or(-1, |it| it.start.get()));
            writer.i64(unlisted.map_or(-1, |it| it.end.get()));
        }
        log.epochs.encode(&mut writer);
        writer.u32(log.segments.len() as u32);
        for segment in &log.segments {
            writer.i64(segment.base.get());
            writer.i64(segment.end.get());
            writer.i64(i64::from(segment.size));
            writer.i64(segment.max_timestamp);
            writer.i64(segment.first_timestamp);
            if version >= TRANSACTIONS_VERSION {
                writer.u32(segment.aborted.entries);
                writer.u32(segment.aborted.checksum);
            }
        }
    }
    writer.finish()
}

/// Decodes the checkpoint file; `None` if it is damaged.
pub fn decode(file: &[u8]) -> Option<Checkpoint> {
    let (mut reader, version) = Reader::new(file, UNLISTED_VERSION)?;
    let mut checkpoint = Checkpoint::new();
    for _ in 0..reader.count(LOG_BYTES)? {
        let topic = TopicId::from_bytes(reader.raw()?)?;
        let partition = PartitionIndex::try_from(reader.i32()?).ok()?;
        checkpoint.insert(
            TopicPartition { topic, partition },
            decode_log(&mut reader, version)?,
        );
    }
    reader.is_done().then_some(checkpoint)
}

fn decode_log(reader: &mut Reader<'_>, version: u32) -> Option<LogCheckpoint> {
    let log_start = Offset::try_from(reader.i64()?).ok()?;
    let local_start = if version >= LOCAL_START_VERSION {
        Offset::try_from(reader.i64()?).ok()?
    } else {
        log_start
    };
    let high_watermark = Offset::try_from(reader.i64()?).ok()?;
    let recovery_point = Offset::try_from(reader.i64()?).ok()?;
    let cleaned_end = Offset::try_from(reader.i64()?).ok()?;
    let (purged_end, replay_from) = if version >= FORMAT_4_VERSION {
        (
            Offset::try_from(reader.i64()?).ok(),
            Offset::try_from(reader.i64()?).ok()?,
        )
    } else {
        (None, recovery_point)
    };
    let producer_snapshot = Offset::try_from(reader.i64()?).ok();
    let unlisted = if version >= UNLISTED_VERSION {
        let [start, end] = [reader.i64()?, reader.i64()?].map(|it| Offset::try_from(it).ok());
        start.zip(end).map(|(start, end)| start..end)
    } else {
        None
    };
    let epochs = LeaderEpochCache::decode(reader)?;
    let mut segments = Vec::new();
    for _ in 0..reader.count(SEGMENT_BYTES)? {
        segments.push(SegmentCheckpoint {
            base: Offset::try_from(reader.i64()?).ok()?,
            end: Offset::try_from(reader.i64()?).ok()?,
            size: u32::try_from(reader.i64()?).ok()?,
            max_timestamp: reader.i64()?,
            first_timestamp: reader.i64()?,
            aborted: if version >= TRANSACTIONS_VERSION {
                TransactionIndexCheckpoint {
                    entries: reader.u32()?,
                    checksum: reader.u32()?,
                }
            } else {
                TransactionIndexCheckpoint::default()
            },
        });
    }
    let ordered = segments
        .windows(2)
        .all(|pair| pair[0].base < pair[1].base && pair[0].end <= pair[1].base);
    (ordered && log_start <= local_start).then_some(LogCheckpoint {
        log_start,
        local_start,
        high_watermark,
        recovery_point,
        cleaned_end,
        purged_end,
        producer_snapshot,
        replay_from,
        epochs,
        segments,
        unlisted,
    })
}

/// Loads the file. `None` if it is missing or damaged; all logs must then be read completely.
pub fn load(disk: &dyn Disk, path: &Path) -> io::Result<Option<Checkpoint>> {
    let Some(bytes) = super::files::read_small(disk, path, MAX_FILE_BYTES)? else {
        return Ok(None);
    };
    let checkpoint = decode(&bytes);
    if checkpoint.is_none() {
        tracing::warn!(path = %path.display(), "the log checkpoint is damaged");
    }
    Ok(checkpoint)
}

/// The copy is removed whenever the file is replaced, and written afterwards. So it is the same, or missing.
pub(super) fn copy_path(path: &Path) -> PathBuf {
    path.with_extension("copy")
}

/// The checkpoint in memory, which will replace the file.
#[derive(Debug, Default)]
pub struct CurrentCheckpoint {
    logs: Checkpoint,
    /// Counts the changes of `logs`.
    changes: u64,
    /// How many of the changes the file on disk contains.
    saved_changes: u64,
    /// Deleted logs that the file on disk may still contain, each with the number of that change. A
    /// new log with the same id must not be created before the file is replaced.
    deleted: HashMap<TopicPartition, u64>,
}

impl CurrentCheckpoint {
    /// The checkpoint that the file on disk contains.
    pub fn loaded(logs: Checkpoint) -> Self {
        Self {
            logs,
            ..Self::default()
        }
    }

    pub fn get(&self, id: &TopicPartition) -> Option<&LogCheckpoint> {
        self.logs.get(id)
    }

    pub fn ids(&self) -> impl Iterator<Item = TopicPartition> {
        self.logs.keys().copied()
    }

    /// Updates a log's checkpoint in memory; `CheckpointFile::store` writes it.
    pub fn set(&mut self, id: TopicPartition, log: LogCheckpoint) {
        self.logs.insert(id, log);
        self.changes += 1;
    }

    /// Raises the purged end of a log, if it is recorded. It must be saved before the purge.
    pub fn raise_purged_end(&mut self, id: &TopicPartition, end: Offset) {
        let log = self.logs.get_mut(id);
        if let Some(recorded) = log.and_then(|log| log.purged_end.as_mut())
            && *recorded < end
        {
            *recorded = end;
            self.changes += 1;
        }
    }

    /// Adds a segment that has replaced all up to `replaced_end`, unless it reaches beyond the recovery
    /// point.
    fn insert_segment(
        &mut self,
        id: &TopicPartition,
        segment: SegmentCheckpoint,
        replaced_end: Offset,
    ) {
        let fits = |log: &&mut LogCheckpoint| {
            let is_followed = log.segments.last().is_some_and(|it| it.base > segment.base);
            is_followed || segment.end == log.recovery_point
        };
        if let Some(log) = self.logs.get_mut(id).filter(fits)
            && let Err(at) = log
                .segments
                .binary_search_by_key(&segment.base, |it| it.base)
        {
            log.segments.insert(at, segment);
            if let Some(unlisted) = &mut log.unlisted
                && segment.base <= unlisted.start
                && unlisted.end <= replaced_end
            {
                *unlisted = Offset::FIRST..Offset::FIRST;
            }
            self.changes += 1;
        }
    }

    /// Lowers the end of a log's last compaction. It must be saved before keys occur twice above.
    pub fn lower_cleaned_end(&mut self, id: &TopicPartition, end: Offset) {
        if let Some(log) = self.logs.get_mut(id).filter(|log| log.cleaned_end > end) {
            log.cleaned_end = end;
            self.changes += 1;
        }
    }

    /// About the size of the file.
    pub fn encoded_bytes(&self) -> u64 {
        let bytes = |log: &LogCheckpoint| {
            LOG_BYTES
                + log.epochs.entries().len() * EPOCH_BYTES
                + log.segments.len() * SEGMENT_BYTES
        };
        self.logs.values().map(bytes).sum::<usize>() as u64
    }

    /// Whether the file on disk lacks a change.
    pub fn is_unsaved(&self) -> bool {
        self.saved_changes < self.changes
    }

    /// Removes a deleted log from the checkpoint in memory.
    pub fn remove(&mut self, id: &TopicPartition) {
        if self.logs.remove(id).is_some() {
            self.changes += 1;
            self.deleted.insert(*id, self.changes);
        }
    }
}

/// The checkpoint file, and the checkpoint in memory that will replace it.
///
/// Each write contains all logs, and thousands of logs may be truncated after a failover. So the
/// changes that are made during one write share the next one.
#[derive(Debug)]
pub struct CheckpointFile {
    /// Locked while the file is written, and before `current`.
    path: Mutex<PathBuf>,
    current: Mutex<CurrentCheckpoint>,
    format: Arc<DataFormat>,
}

impl CheckpointFile {
    pub(super) fn new(path: PathBuf, format: Arc<DataFormat>) -> Self {
        Self {
            path: Mutex::new(path),
            current: Mutex::default(),
            format,
        }
    }

    /// Locks the checkpoint in memory. The other methods must not be called meanwhile.
    pub fn current(&self) -> MutexGuard<'_, CurrentCheckpoint> {
        self.current.lock()
    }

    /// Replaces the file on disk.
    pub fn store(&self, disk: &dyn Disk) -> Result<(), LogError> {
        self.write(disk, &self.path.lock())
    }

    /// Makes the changes so far durable. Writes nothing if another thread has done that.
    pub fn save_changes(&self, disk: &dyn Disk) -> Result<(), LogError> {
        let changes = self.current().changes;
        let path = self.path.lock();
        if self.current().saved_changes >= changes {
            return Ok(());
        }
        self.write(disk, &path)
    }

    /// The caller holds the lock of `path`.
    fn write(&self, disk: &dyn Disk, path: &Path) -> Result<(), LogError> {
        let (bytes, changes) = {
            let current = self.current();
            (encode(&current.logs), current.changes)
        };
        let copy = self
            .format
            .has(FormatFeature::CheckpointCopy)
            .then(|| copy_path(path));
        if let Some(copy) = &copy {
            remove_if_there(disk, copy).map_err(LogError::io("removing", copy))?;
        }
        replace_file(disk, path, &bytes).map_err(LogError::io("writing", path))?;
        if let Some(copy) = &copy {
            match replace_file(disk, copy, &bytes).map_err(LogError::io("writing", copy)) {
                Err(error) if error.is_retriable() => {
                    tracing::debug!(%error, "the log checkpoint gets no copy");
                }
                written => written?,
            }
        }
        let mut current = self.current();
        current.saved_changes = changes;
        current.deleted.retain(|_, change| *change > changes);
        Ok(())
    }

    /// Removes a log from the file on disk too. Needed before a log with this id is created.
    pub fn remove_durably(&self, disk: &dyn Disk, id: &TopicPartition) -> Result<(), LogError> {
        let is_in_file = {
            let mut current = self.current();
            current.remove(id);
            current.deleted.contains_key(id)
        };
        if is_in_file {
            self.save_changes(disk)
        } else {
            Ok(())
        }
    }

    /// Whether the checkpoint says no more of a log than that it is empty at offset 0. If so, the file on
    /// disk says the same when this returns.
    pub fn save_if_blank(&self, disk: &dyn Disk, id: &TopicPartition) -> Result<bool, LogError> {
        let is_blank = self.current().get(id).is_none_or(|log| {
            log.recovery_point == Offset::FIRST && log.producer_snapshot.is_none()
        });
        if is_blank {
            self.save_changes(disk)?;
        }
        Ok(is_blank)
    }

    /// Stores that a log is empty, and where it begins. The name of its first segment alone does
    /// not prove that, because a power loss may have removed the segments before it.
    pub fn store_empty_log(
        &self,
        disk: &dyn Disk,
        id: TopicPartition,
        log: LogCheckpoint,
    ) -> Result<(), LogError> {
        self.current().set(id, log);
        self.save_changes(disk)
    }

    /// Adds a synced segment that has taken the place of invalidated ones. Until the file has it, its
    /// loss would look like a gap. Does nothing before cluster version 5.
    pub fn add_segment(
        &self,
        disk: &dyn Disk,
        id: &TopicPartition,
        segment: SegmentCheckpoint,
        replaced_end: Offset,
    ) -> Result<(), LogError> {
        if !self.format.has(FormatFeature::CheckpointCopy) {
            return Ok(());
        }
        self.current().insert_segment(id, segment, replaced_end);
        match self.save_changes(disk) {
            Err(error) if error.is_retriable() => {
                tracing::debug!(%error, "the next checkpoint gets the segment");
                Ok(())
            }
            saved => saved,
        }
    }

    /// Removes segments from the file, and everything from `end` on. Needed before segments are
    /// replaced or the log is truncated, so that recovery does not rely on their old content.
    pub fn invalidate(
        &self,
        disk: &dyn Disk,
        id: &TopicPartition,
        is_invalid: impl Fn(&SegmentCheckpoint) -> bool,
        end: Option<Offset>,
    ) -> Result<(), LogError> {
        let mut current = self.current();
        let Some(log) = current.logs.get_mut(id) else {
            return Ok(());
        };
        let before = log.clone();
        log.unlist(is_invalid);
        if let Some(end) = end {
            log.recovery_point = log.recovery_point.min(end);
            log.replay_from = log.replay_from.min(end);
            log.high_watermark = log.high_watermark.min(end);
            log.cleaned_end = log.cleaned_end.min(end);
            log.epochs.truncate_from_end(end);
        }
        if *log != before {
            current.changes += 1;
        }
        drop(current);
        // Also without a change: an earlier attempt may have failed to write it, on a full disk.
        self.save_changes(disk)
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::LeaderEpoch;
    use chronik_base::io::disk::sim::SimDisk;
    use proptest::prelude::*;

    use super::*;

    fn example() -> Checkpoint {
        let id = TopicPartition {
            topic: TopicId::from_bytes([7; 16]).expect("not zero"),
            partition: PartitionIndex::new(3),
        };
        let mut epochs = LeaderEpochCache::default();
        epochs.assign(LeaderEpoch::new(1), Offset::new(4));
        let segment = SegmentCheckpoint {
            base: Offset::new(4),
            end: Offset::new(9),
            size: 700,
            max_timestamp: 55,
            first_timestamp: 44,
            aborted: TransactionIndexCheckpoint::default(),
        };
        let log = LogCheckpoint {
            log_start: Offset::new(4),
            local_start: Offset::new(4),
            high_watermark: Offset::new(8),
            recovery_point: Offset::new(9),
            cleaned_end: Offset::new(4),
            purged_end: None,
            producer_snapshot: Some(Offset::new(9)),
            replay_from: Offset::new(9),
            epochs,
            segments: vec![segment],
            unlisted: None,
        };
        Checkpoint::from([(id, log)])
    }

    #[test]
    fn what_is_encoded_is_decoded() {
        assert_eq!(decode(&encode(&example())), Some(example()));
        let mut purged = example();
        for log in purged.values_mut() {
            log.purged_end = Some(Offset::new(6));
        }
        assert_eq!(decode(&encode(&purged)), Some(purged));
        let mut listed = example();
        for log in listed.values_mut() {
            log.unlisted = Some(Offset::new(1)..Offset::new(4));
        }
        assert_eq!(decode(&encode(&listed)), Some(listed));
        let mut tiered = example();
        for log in tiered.values_mut() {
            log.log_start = Offset::new(1);
        }
        assert_eq!(decode(&encode(&tiered)), Some(tiered));
        let mut lagging = example();
        for log in lagging.values_mut() {
            log.replay_from = Offset::new(5);
        }
        assert_eq!(decode(&encode(&lagging)), Some(lagging));
    }

    #[test]
    fn a_crash_while_writing_leaves_the_old_or_the_new_one() {
        let path = Path::new("d/log-checkpoint");
        for point in 1.. {
            let disk = SimDisk::new();
            disk.create_dir_all(Path::new("d")).expect("made");
            disk.sync_dir(Path::new("")).expect("synced");
            replace_file(&disk, path, &encode(&Checkpoint::new())).expect("stored");
            disk.crash_at(point);
            let stored = replace_file(&disk, path, &encode(&example()));
            for seed in 0..8 {
                let found = load(&disk.crash(seed), path)
                    .expect("readable")
                    .expect("whole");
                assert!(found.is_empty() || found == example());
                assert!(
                    stored.is_err() || found == example(),
                    "what was stored is there"
                );
            }
            if stored.is_ok() {
                break;
            }
        }
    }

    #[test]
    fn changes_that_are_made_during_a_write_share_the_next_one() {
        const LOGS: i32 = 8;
        let (disk, path) = (SimDisk::new(), Path::new("log-checkpoint"));
        let file = CheckpointFile::new(path.to_owned(), Arc::default());
        file.store(&disk).expect("stored");
        let before = disk.fault_points();
        file.store(&disk).expect("stored");
        let points_per_write = disk.fault_points() - before;

        let before = disk.fault_points();
        std::thread::scope(|scope| {
            let _writing = file.path.lock();
            for index in 0..LOGS {
                let id = TopicPartition {
                    topic: TopicId::from_bytes([7; 16]).expect("not zero"),
                    partition: PartitionIndex::new(index),
                };
                let (file, disk) = (&file, &disk);
                scope.spawn(move || {
                    file.store_empty_log(disk, id, LogCheckpoint::empty(Offset::new(5)))
                        .expect("stored");
                    let found = load(disk, path).expect("readable").expect("whole");
                    assert!(found.contains_key(&id));
                });
            }
            while file.current().ids().count() < LOGS as usize {
                std::thread::yield_now();
            }
        });
        assert_eq!(disk.fault_points() - before, points_per_write);
    }

    proptest! {
        #[test]
        fn any_bytes_are_refused_without_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            prop_assert_eq!(decode(&bytes), None);
        }

        #[test]
        fn a_flipped_bit_is_found(at in 0usize..2000) {
            let mut bytes = encode(&example());
            let at = at % (bytes.len() * 8);
            bytes[at / 8] ^= 1 << (at % 8);
            prop_assert_eq!(decode(&bytes), None);
        }
    }
}
