//! The checkpoint of a node's logs, one file for all of them. It holds the recovery point of each
//! log, below which everything is intact, and what would otherwise have to be read from the log at
//! the next start.

mod current;
mod file;
mod sections;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::ops::Range;

use chronik_base::ids::{Offset, PartitionIndex, TopicId, TopicPartition};

pub use self::current::CurrentCheckpoint;
pub use self::file::{CheckpointFile, load};
pub(super) use self::file::{copy_path, find_interrupted_append, settle_interrupted_append};
pub(super) use self::sections::InterruptedAppend;
use super::codec::{Reader, Writer};
use super::leader_epochs::LeaderEpochCache;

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
const ID_BYTES: usize = 20;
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

/// Encodes a checkpoint file without sections.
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
        encode_id(&mut writer, id);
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

fn encode_id(writer: &mut Writer, id: &TopicPartition) {
    writer.raw(id.topic.to_bytes());
    writer.i32(id.partition.get());
}

fn decode_id(reader: &mut Reader<'_>) -> Option<TopicPartition> {
    let topic = TopicId::from_bytes(reader.raw()?)?;
    let partition = PartitionIndex::try_from(reader.i32()?).ok()?;
    Some(TopicPartition { topic, partition })
}

/// Decodes the checkpoint file; `None` if it is damaged.
pub fn decode(file: &[u8]) -> Option<Checkpoint> {
    if sections::has_sections(file) {
        sections::decode(file)
    } else {
        decode_logs(file)
    }
}

fn decode_logs(file: &[u8]) -> Option<Checkpoint> {
    let (mut reader, version) = Reader::new(file, UNLISTED_VERSION)?;
    let mut checkpoint = Checkpoint::new();
    for _ in 0..reader.count(LOG_BYTES)? {
        checkpoint.insert(decode_id(&mut reader)?, decode_log(&mut reader, version)?);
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
