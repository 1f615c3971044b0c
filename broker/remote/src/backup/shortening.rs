//! Decides whether a backup is pinned because the next one has deleted its records (rule 14). There is
//! no I/O here.
//!
//! Retention, `DeleteRecords` and a wrong clock all look the same: a log start moves. That is an accident
//! or the normal life of a topic with a short retention, and only repetition tells which.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ids::{Offset, TopicId, TopicPartition};
use chronik_core::metadata::Image;

/// How many backups a topic may pin, until it has been left alone for a while. The leaders of its
/// partitions apply retention at different times, and one mistake may follow another.
pub const MAX_PINS_OF_TOPIC: u32 = 4;

/// The partitions of which a backup has records that the next one has deleted.
pub(super) struct DeletedRecords(Vec<DeletedPrefix>);

struct DeletedPrefix {
    partition: TopicPartition,
    /// The next backup's log start.
    end: Offset,
    /// Whether it has all of the backup's records.
    is_everything: bool,
}

impl DeletedRecords {
    pub(super) fn between(backup: &Image, next: &Image) -> Self {
        let logs = backup.remote_logs();
        let deleted = logs.filter_map(|(partition, log)| {
            let end = next.remote_log(&partition)?.log_start.min(log.end);
            (end > log.log_start).then_some(DeletedPrefix {
                partition,
                end,
                is_everything: end == log.end,
            })
        });
        Self(deleted.collect())
    }

    /// Whether [`Self::shortened_topics`] depends on an earlier backup.
    pub(super) fn depend_on_earlier(&self) -> bool {
        self.0.iter().any(|it| !it.is_everything)
    }

    /// The topics with a partition that was emptied, or has lost records that are newer than `earlier`.
    /// That is a backup which will not be thinned out.
    pub(super) fn shortened_topics(&self, earlier: Option<&Image>) -> BTreeSet<TopicId> {
        let is_last_copy = |it: &&DeletedPrefix| {
            let log = earlier.and_then(|image| image.remote_log(&it.partition));
            it.is_everything || log.is_none_or(|log| log.end < it.end)
        };
        let deleted = self.0.iter().filter(is_last_copy);
        deleted.map(|it| it.partition.topic).collect()
    }
}

/// What a backup remembers of a topic that was shortened lately.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Shortening {
    /// How many backups it has pinned.
    pub pins: u32,
    /// The number of backups since it was last shortened.
    pub quiet_backups: u32,
}

/// Advances `history` by one backup, and returns the `shortened` topics that pin the backup before it. A
/// topic is forgotten after `memory` backups in which it was not shortened.
pub(super) fn pinning_topics(
    history: &mut BTreeMap<TopicId, Shortening>,
    shortened: BTreeSet<TopicId>,
    memory: u32,
) -> Vec<TopicId> {
    history.retain(|_, it| {
        it.quiet_backups = it.quiet_backups.saturating_add(1);
        it.quiet_backups <= memory
    });
    let pins = |topic: &TopicId| {
        let it = history.entry(*topic).or_default();
        let pins = it.pins < MAX_PINS_OF_TOPIC;
        (it.pins, it.quiet_backups) = (it.pins + u32::from(pins), 0);
        pins
    };
    shortened.into_iter().filter(pins).collect()
}
