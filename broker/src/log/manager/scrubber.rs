//! Scrubbing: passes over all logs of a data directory, in small steps. The caller sets the pace.

use std::path::PathBuf;
use std::sync::Arc;

use chronik_base::ids::{Offset, PartitionIndex, TopicId, TopicPartition};

use super::LogManager;
use crate::log::codec::{Reader, Writer};
use crate::log::context::LogCounters;
use crate::log::error::LogError;
use crate::log::files::{read_small, replace_file};

/// Beside the checkpoint file. If it is lost, a new pass begins.
const POSITION_FILE: &str = "scrub-position";
const VERSION: u32 = 1;
const MAX_FILE_BYTES: u64 = 4096;
/// What a step counts as at least, because each costs a few small reads.
const MIN_STEP_BYTES: u64 = 64 << 10;

/// The passes over one data directory. All methods but `is_due` block.
pub struct Scrubber {
    logs: Arc<LogManager>,
    /// When the last pass began, ms since the Unix epoch.
    began_ms: Option<i64>,
    /// The rest of the running pass, in reverse order.
    remaining: Vec<TopicPartition>,
    /// Where the next step begins in the last of `remaining`.
    offset: Offset,
    /// That log's end when the pass reached it. A log may grow faster than it is scrubbed.
    end: Option<Offset>,
}

impl Scrubber {
    /// Has no pass yet.
    pub fn new(logs: Arc<LogManager>) -> Self {
        Self {
            logs,
            began_ms: None,
            remaining: Vec::new(),
            offset: Offset::FIRST,
            end: None,
        }
    }

    /// Continues where [`Self::save`] was last called.
    pub fn resume(logs: Arc<LogManager>) -> Result<Self, LogError> {
        let mut this = Self::new(logs);
        let path = this.path();
        let bytes = read_small(&*this.logs.context.disk, &path, MAX_FILE_BYTES);
        let bytes = bytes.map_err(LogError::io("reading", &path))?;
        if let Some((began_ms, position)) = bytes.as_deref().and_then(decode) {
            if let Some((log, offset)) = position {
                this.begin_pass();
                this.remaining.retain(|id| *id >= log);
                if this.remaining.last() == Some(&log) {
                    this.offset = offset;
                }
            }
            this.began_ms = Some(began_ms);
        }
        Ok(this)
    }

    pub fn is_running(&self) -> bool {
        !self.remaining.is_empty()
    }

    /// Whether the last pass began at least `interval_ms` ago, or the clock was set back by as much.
    pub fn is_due(&self, interval_ms: u64) -> bool {
        let now_ms = self.logs.context.clock.wall_ms();
        (self.began_ms).is_none_or(|began_ms| now_ms.abs_diff(began_ms) >= interval_ms)
    }

    pub fn begin_pass(&mut self) {
        self.began_ms = Some(self.logs.context.clock.wall_ms());
        self.remaining = self.logs.logs().iter().rev().map(|it| it.id()).collect();
        (self.offset, self.end) = (Offset::FIRST, None);
    }

    /// Checks about `max_bytes` of the running pass, and returns how many bytes that counts as. After
    /// an error the pass goes on with the next log.
    pub fn step(&mut self, max_bytes: u64) -> Result<u64, LogError> {
        let log = self.remaining.last().and_then(|id| self.logs.get(id));
        let scrubbed = log.map_or(Ok((true, 0)), |log| {
            let flushed_end = log.offsets().flushed_end;
            let end = flushed_end.min(*self.end.get_or_insert(flushed_end));
            let (next, bytes) = log.scrub(self.offset, max_bytes)?;
            self.offset = next;
            if next >= end {
                log.scrub_small_files()?;
            }
            Ok::<_, LogError>((next >= end, bytes))
        });
        if !matches!(scrubbed, Ok((false, _))) {
            self.remaining.pop();
            (self.offset, self.end) = (Offset::FIRST, None);
        }
        let (_, bytes) = scrubbed?;
        LogCounters::add(&self.logs.context.counters.scrubbed_bytes, bytes);
        if !self.is_running() {
            let context = &self.logs.context;
            context.checkpoints.scrub(&*context.disk)?;
        }
        Ok(bytes.max(MIN_STEP_BYTES))
    }

    pub fn save(&self) -> Result<(), LogError> {
        let Some(began_ms) = self.began_ms else {
            return Ok(());
        };
        let mut writer = Writer::new(VERSION);
        writer.i64(began_ms);
        if let Some(log) = self.remaining.last() {
            writer.raw(log.topic.to_bytes());
            writer.i32(log.partition.get());
            writer.i64(self.offset.get());
        }
        let path = self.path();
        replace_file(&*self.logs.context.disk, &path, &writer.finish())
            .map_err(LogError::io("writing", &path))
    }

    fn path(&self) -> PathBuf {
        self.logs.root.with_file_name(POSITION_FILE)
    }
}

fn decode(file: &[u8]) -> Option<(i64, Option<(TopicPartition, Offset)>)> {
    let (mut reader, _) = Reader::new(file, VERSION)?;
    let began_ms = reader.i64()?;
    if reader.is_done() {
        return Some((began_ms, None));
    }
    let log = TopicPartition {
        topic: TopicId::from_bytes(reader.raw()?)?,
        partition: PartitionIndex::try_from(reader.i32()?).ok()?,
    };
    Some((began_ms, Some((log, reader.i64()?.try_into().ok()?))))
}
