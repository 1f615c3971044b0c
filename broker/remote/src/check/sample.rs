//! Chooses the earlier backups that a check looks at, the objects whose records it downloads, and the
//! losses that it records. There is no I/O here.

use std::cmp::Reverse;

use chronik_base::ids::{Offset, TopicPartition};
use chronik_core::metadata::{BackupId, LostObject, ObjectId};

use super::LostObjects;
use crate::backup::BackupOptions;
use crate::keys;
use crate::manifest::ObjectEntry;

/// The least that an object counts for, so that the number of requests has a limit too. Those of a pack
/// share their requests.
const MIN_BYTES: u64 = 256 << 10;
const MIN_PACKED_BYTES: u64 = 4 << 10;

/// The bytes that may still be downloaded.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Budget(u64);

impl Budget {
    pub(super) fn new(bytes: u64) -> Self {
        Self(bytes)
    }

    /// Whether more than `reserve` was left, which stays. The last object may exceed that, or a large one
    /// would never be read.
    pub(super) fn take(&mut self, object: &ObjectEntry, reserve: u64) -> bool {
        let min = object.id.slot.map_or(MIN_BYTES, |_| MIN_PACKED_BYTES);
        let room = self.0.saturating_sub(reserve);
        self.0 -= object.bytes().max(min).min(room);
        room > 0
    }
}

/// Each object has a fixed place on a ring, and each check downloads the next slice of that. So all are
/// read in turn, although nothing is stored about them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Slice {
    start: u32,
    width: u64,
}

impl Slice {
    /// A slice with at most about half of the bytes of a check. A new controller takes the number from the
    /// clock, so it resumes roughly where the previous controller stopped.
    pub(super) fn numbered(number: u64, total_bytes: u64, options: &BackupOptions) -> Option<Self> {
        let slices = total_bytes
            .checked_div(options.check_bytes / 2)?
            .saturating_add(1)
            .max(options.check_slices);
        let width = (1_u64 << 32).div_ceil(slices);
        Some(Self {
            start: number.wrapping_mul(width) as u32,
            width,
        })
    }

    pub(super) fn next(self, total_bytes: u64, options: &BackupOptions) -> Option<Self> {
        Some(Self {
            start: self.start.wrapping_add(self.width as u32),
            ..Self::numbered(0, total_bytes, options)?
        })
    }

    pub(super) fn has(self, partition: TopicPartition, object: ObjectId) -> bool {
        // The objects of a pack have the same key, so they are read together.
        let place = crc_fast::crc32_iscsi(keys::log_object(partition, object).as_bytes());
        u64::from(place.wrapping_sub(self.start)) < self.width
    }
}

/// How far the objects that only an earlier backup needs have been downloaded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    #[default]
    Start,
    Before(TopicPartition, Offset),
    End,
}

/// Goes through backups from new to old. In the other direction it would only keep up with the new ones.
#[derive(Default)]
pub(super) struct Turns(Option<BackupId>);

impl Turns {
    /// The next of `ids`, which are in order.
    pub(super) fn take(&mut self, ids: &[BackupId], count: usize) -> Vec<BackupId> {
        let waiting = ids.partition_point(|id| self.0.is_none_or(|last| *id < last));
        let (older, newer) = ids.split_at(waiting);
        let in_order = newer.iter().chain(older).rev();
        let taken: Vec<_> = in_order.take(count).copied().collect();
        self.0 = taken.last().copied();
        taken
    }
}

/// At most `limit` losses, ordered by partition and offset. The partitions share the places, and each
/// gives them to its newest losses, which its disks are most likely to have. So those that can't be
/// repaired hide no others. If there are too many partitions, each `turn` has the next ones.
pub(super) fn newest_losses(lost: &LostObjects, limit: usize, turn: usize) -> Vec<LostObject> {
    let mut all: Vec<_> = lost.values().copied().collect();
    all.sort_by_key(|it| (it.partition, Reverse(it.start)));
    let mut partitions: Vec<_> = all.chunk_by(|a, b| a.partition == b.partition).collect();
    let first = turn.wrapping_mul(limit).checked_rem(partitions.len());
    partitions.rotate_left(first.unwrap_or(0));
    let ranked = partitions.into_iter().flat_map(|it| it.iter().enumerate());
    let mut ranked: Vec<_> = ranked.collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    let mut chosen: Vec<_> = ranked.into_iter().take(limit).map(|(_, it)| *it).collect();
    chosen.sort_by_key(|it| (it.partition, it.start));
    chosen
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use chronik_base::ids::{LeaderEpoch, PartitionIndex};
    use chronik_core::metadata::Timeline;
    use chronik_core::metadata::testing::Cluster;

    use super::*;

    /// For each partition, so many lost objects of one record.
    fn losses(counts: &[u64]) -> LostObjects {
        let mut all = LostObjects::new();
        for (index, count) in counts.iter().enumerate() {
            let partition = TopicPartition {
                topic: Cluster::topic_id(1),
                partition: PartitionIndex::new(index as i32),
            };
            for sequence in 0..*count {
                let lost = LostObject {
                    partition,
                    object: ObjectId {
                        timeline: Timeline::FIRST,
                        leader_epoch: LeaderEpoch::FIRST,
                        sequence,
                        slot: None,
                    },
                    start: Offset::new(sequence as i64),
                    earlier: None,
                };
                all.insert((partition, lost.object), lost);
            }
        }
        all
    }

    fn chosen(counts: &[u64], limit: usize, turn: usize) -> Vec<(i32, i64)> {
        let chosen = newest_losses(&losses(counts), limit, turn);
        let place = |it: &LostObject| (it.partition.partition.get(), it.start.get());
        chosen.iter().map(place).collect()
    }

    #[test]
    fn rule_25_many_losses_of_one_partition_hide_neither_its_newest_nor_those_of_others() {
        for turn in 0..3 {
            let expected = [(0, 98), (0, 99), (1, 0), (2, 1), (2, 2)];
            assert_eq!(chosen(&[100, 1, 3], 5, turn), expected);
        }
        assert!(chosen(&[], 5, 1).is_empty());
    }

    #[test]
    fn rule_25_partitions_with_losses_take_turns_if_there_are_too_many() {
        let all: BTreeSet<_> = (0..3).flat_map(|turn| chosen(&[1; 11], 4, turn)).collect();
        assert_eq!(all.len(), 11);
    }

    #[test]
    fn rule_25_turns_go_round_although_each_check_finds_a_new_backup() {
        let (mut turns, timeline) = (Turns::default(), Timeline::FIRST);
        let age_in_turn = |hour: u64| {
            let kept = (hour - 6..hour).map(|index| BackupId { timeline, index });
            hour - turns.take(&kept.collect::<Vec<_>>(), 1)[0].index
        };
        let ages: Vec<_> = (10..16).map(age_in_turn).collect();
        assert_eq!(ages, [1, 3, 5, 1, 3, 5]);
    }
}
