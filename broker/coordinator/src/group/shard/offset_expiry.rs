//! The expiry of committed offsets. Every offset that goes for its age passes `expire`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use chronik_base::deletion::{self, Amount};
use chronik_base::ids::TopicPartition;
use chronik_core::stream::TopicSettings as _;

use super::writes::delete_offsets;
use super::{GroupCoordinatorShard, GroupEntry};
use crate::group::positions::Position;
use crate::group::records::{CommittedOffset, OffsetKey};
use crate::runtime::CurrentTime;

/// The offsets that partitions have, as their leaders have told.
pub(crate) type PartitionRecords = BTreeMap<TopicPartition, Range<i64>>;

/// The names of all reasons, which are the labels of the metrics.
pub const DELETION_REASONS: &[&str] = &[
    OffsetExpiry::Retention.name(),
    OffsetExpiry::MissingAtSource.name(),
];

/// Why committed offsets are deleted although no client has asked for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OffsetExpiry {
    /// No member has needed them for `offsets.retention.minutes`, or for the time that their commit named.
    Retention,
    /// The source of a mirrored group has lacked it for `offsets.retention.minutes`.
    MissingAtSource,
}

impl OffsetExpiry {
    const fn name(self) -> &'static str {
        match self {
            Self::Retention => "offsets_retention",
            Self::MissingAtSource => "group_missing_at_source",
        }
    }
}

/// What has expired of a group.
pub(super) enum ExpiredOffsets {
    Some(Vec<OffsetKey>),
    /// The group itself, with all its offsets.
    Group,
}

impl GroupCoordinatorShard {
    /// The timer's check, which knows nothing of the partitions' records.
    pub(super) fn expire_offsets(&mut self, now: CurrentTime) {
        self.expire_marks(now);
        self.expire_past_retention(&PartitionRecords::new(), now);
        self.schedule_expiration(now);
    }

    /// Deletes the offsets whose retention time is over, unless their group may have records left to read,
    /// and the groups that have neither members nor offsets.
    pub(super) fn expire_past_retention(&mut self, records: &PartitionRecords, now: CurrentTime) {
        let Some(now_ms) = now.expiry_ms else { return };
        let mut found = Vec::new();
        for (id, entry, mut expired) in self.past_retention(now, now_ms) {
            // A group that returns must find all partitions of a topic, also those that were idle.
            let unread = (expired.iter())
                .filter(|key| self.may_have_unread(entry, key, records, now_ms))
                .map(|key| Arc::clone(&key.topic));
            let unread: BTreeSet<_> = unread.collect();
            expired.retain(|key| !unread.contains(&key.topic));
            let all_expired =
                expired.len() == entry.offsets.committed_count() && !entry.offsets.has_changes();
            if entry.group.is_unused() && all_expired {
                found.push((id.clone(), ExpiredOffsets::Group));
            } else if !expired.is_empty() {
                found.push((id.clone(), ExpiredOffsets::Some(expired)));
            }
        }
        for (id, expired) in found {
            self.expire(&id, expired, OffsetExpiry::Retention, now);
        }
    }

    pub(super) fn overdue_partitions(&self, now: CurrentTime) -> Vec<TopicPartition> {
        let groups = now.expiry_ms.map(|now_ms| self.past_retention(now, now_ms));
        let keys = groups.into_iter().flatten().flat_map(|(_, _, keys)| keys);
        keys.filter_map(|key| key.partition_in(&self.image))
            .collect()
    }

    /// Each group that may expire, with its offsets whose retention time is over.
    fn past_retention(
        &self,
        now: CurrentTime,
        now_ms: i64,
    ) -> impl Iterator<Item = (&Arc<str>, &GroupEntry, Vec<OffsetKey>)> {
        let groups = self.groups.iter();
        let groups = groups.filter(move |(id, _)| !self.is_kept_by_mark(id, now));
        groups.map(move |(id, entry)| {
            let retained_since = |key: &OffsetKey, value: &CommittedOffset| {
                entry.group.offset_retained_since_ms(&key.topic, value)
            };
            let retention = self.options.offsets_retention;
            let expired = entry.offsets.expired(now_ms, retention, retained_since);
            (id, entry, expired)
        })
    }

    /// Whether the partition may still have a record that the group had not read when its retention time
    /// ended. Later records don't count, or an abandoned group of a busy topic would stay for ever.
    fn may_have_unread(
        &self,
        entry: &GroupEntry,
        key: &OffsetKey,
        records: &PartitionRecords,
        now_ms: i64,
    ) -> bool {
        let Some((value, id)) = entry.offsets.get(key).zip(key.partition_in(&self.image)) else {
            return false;
        };
        if value.expire_timestamp_ms.is_some() {
            return false;
        }
        let config = self.settings.log_config(&self.image, &key.topic);
        let since_ms = entry.group.offset_retained_since_ms(&key.topic, value);
        if let Some((since_ms, lifetime_ms)) = since_ms.zip(config.longest_lifetime_ms()) {
            let expiry_ms =
                since_ms.saturating_add(self.options.offsets_retention.as_millis() as i64);
            if now_ms.saturating_sub(expiry_ms) >= lifetime_ms {
                return false;
            }
        }
        let is_valid = value.position(&self.image, key) == Position::Valid;
        let next = if is_valid { value.offset } else { 0 };
        records
            .get(&id)
            .is_none_or(|it| next.max(it.start) < it.end)
    }

    /// Writes the tombstones of expired offsets, and logs and counts them.
    pub(super) fn expire(
        &mut self,
        id: &Arc<str>,
        expired: ExpiredOffsets,
        reason: OffsetExpiry,
        now: CurrentTime,
    ) {
        assert!(
            now.expiry_ms.is_some(),
            "nothing expires on a node that does not know the time"
        );
        let offsets = match expired {
            ExpiredOffsets::Some(keys) => {
                let count = keys.len();
                delete_offsets(&mut self.writes, id, keys);
                count
            }
            ExpiredOffsets::Group => {
                let count = self.groups[id].offsets.committed_count();
                self.write_group_deletion(id, None, now);
                count
            }
        };
        if offsets > 0 {
            let (reason, items) = (reason.name(), offsets as u64);
            deletion::count(reason, Amount { items, bytes: 0 });
            tracing::info!(
                group = &**id,
                offsets,
                reason,
                "committed offsets have expired"
            );
        }
    }
}
