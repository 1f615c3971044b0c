//! The checkpoint in memory, and which of its logs the file lacks.

use std::collections::BTreeMap;

use chronik_base::ids::{Offset, TopicPartition};

use super::{Checkpoint, LOG_BYTES, LogCheckpoint, SEGMENT_BYTES, SegmentCheckpoint};
use crate::log::leader_epochs::EPOCH_BYTES;

/// The checkpoint in memory, which the file follows.
#[derive(Debug, Default)]
pub struct CurrentCheckpoint {
    logs: Checkpoint,
    /// Counts the changes of `logs`.
    changes: u64,
    /// How many of the changes the file contains.
    saved_changes: u64,
    /// The logs whose last change the file may lack, each with the number of that change. If it has
    /// removed the log, no new one with this id must be created before it is saved.
    unsaved: BTreeMap<TopicPartition, u64>,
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

    /// Updates a log's checkpoint in memory; `CheckpointFile` writes it.
    pub fn set(&mut self, id: TopicPartition, log: LogCheckpoint) {
        self.logs.insert(id, log);
        self.note_change(id);
    }

    /// Raises the purged end of a log, if it is recorded. It must be saved before the purge.
    pub fn raise_purged_end(&mut self, id: &TopicPartition, end: Offset) {
        let log = self.logs.get_mut(id);
        if let Some(recorded) = log.and_then(|log| log.purged_end.as_mut())
            && *recorded < end
        {
            *recorded = end;
            self.note_change(*id);
        }
    }

    /// Adds a segment that has replaced all up to `replaced_end`, unless it reaches beyond the recovery
    /// point.
    pub(super) fn insert_segment(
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
            self.note_change(*id);
        }
    }

    /// Lowers the end of a log's last compaction. It must be saved before keys occur twice above.
    pub fn lower_cleaned_end(&mut self, id: &TopicPartition, end: Offset) {
        if let Some(log) = self.logs.get_mut(id).filter(|log| log.cleaned_end > end) {
            log.cleaned_end = end;
            self.note_change(*id);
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
        !self.unsaved.is_empty()
    }

    /// Whether the file may lack the last change of a log.
    pub(super) fn is_log_unsaved(&self, id: &TopicPartition) -> bool {
        self.unsaved.contains_key(id)
    }

    /// Whether the file has the first so many changes.
    pub(super) fn has_saved(&self, changes: u64) -> bool {
        self.saved_changes >= changes
    }

    pub fn logs(&self) -> &Checkpoint {
        &self.logs
    }

    pub(super) fn changes(&self) -> u64 {
        self.changes
    }

    /// The changed and the removed logs that the file lacks.
    pub(super) fn unsaved(&self) -> (Checkpoint, Vec<TopicPartition>) {
        let (mut changed, mut removed) = (Checkpoint::new(), Vec::new());
        for id in self.unsaved.keys() {
            match self.logs.get(id) {
                Some(log) => drop(changed.insert(*id, log.clone())),
                None => removed.push(*id),
            }
        }
        (changed, removed)
    }

    /// Notes that the file has the first so many changes.
    pub(super) fn set_saved(&mut self, changes: u64) {
        self.saved_changes = changes;
        self.unsaved.retain(|_, change| *change > changes);
    }

    fn note_change(&mut self, id: TopicPartition) {
        self.changes += 1;
        self.unsaved.insert(id, self.changes);
    }

    /// Removes segments from a log's list, and everything from `end` on. Returns false if the
    /// checkpoint has no such log.
    pub(super) fn invalidate(
        &mut self,
        id: &TopicPartition,
        is_invalid: impl Fn(&SegmentCheckpoint) -> bool,
        end: Option<Offset>,
    ) -> bool {
        let Some(log) = self.logs.get_mut(id) else {
            return false;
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
            self.note_change(*id);
        }
        true
    }

    /// Removes a deleted log from the checkpoint in memory.
    pub fn remove(&mut self, id: &TopicPartition) {
        if self.logs.remove(id).is_some() {
            self.note_change(*id);
        }
    }
}
