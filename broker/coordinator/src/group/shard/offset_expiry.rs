//! The expiry of committed offsets. Every offset that goes for its age passes `expire`.

use std::sync::Arc;

use chronik_base::deletion::{self, Amount};

use super::GroupCoordinatorShard;
use super::writes::delete_offsets;
use crate::group::records::{CommittedOffset, OffsetKey};
use crate::runtime::CurrentTime;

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
    /// Deletes the offsets whose retention time is over, and the groups that have neither members
    /// nor offsets.
    pub(super) fn expire_offsets(&mut self, now: CurrentTime) {
        self.expire_marks(now);
        if let Some(now_ms) = now.expiry_ms {
            for (id, expired) in self.past_retention(now, now_ms) {
                self.expire(&id, expired, OffsetExpiry::Retention, now);
            }
        }
        self.schedule_expiration(now);
    }

    fn past_retention(&self, now: CurrentTime, now_ms: i64) -> Vec<(Arc<str>, ExpiredOffsets)> {
        let retention = self.options.offsets_retention;
        let mut found = Vec::new();
        for (id, entry) in &self.groups {
            if self.is_kept_by_mark(id, now) {
                continue;
            }
            let retained_since = |key: &OffsetKey, value: &CommittedOffset| {
                entry.group.offset_retained_since_ms(&key.topic, value)
            };
            let expired = entry.offsets.expired(now_ms, retention, retained_since);
            let all_expired =
                expired.len() == entry.offsets.committed_count() && !entry.offsets.has_changes();
            if entry.group.is_unused() && all_expired {
                found.push((id.clone(), ExpiredOffsets::Group));
            } else if !expired.is_empty() {
                found.push((id.clone(), ExpiredOffsets::Some(expired)));
            }
        }
        found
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
