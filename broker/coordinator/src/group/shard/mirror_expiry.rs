//! When groups with a mirror's mark expire (mirroring rule 14).
//!
//! While a group is mirrored, no timer deletes it, because its source may only be out of reach. The
//! mirror notes in the mark since when the source lacks it, and asks for the deletion.

use std::sync::Arc;

use chronik_protocol::ErrorCode;

use super::GroupCoordinatorShard;
use super::offset_expiry::{ExpiredOffsets, OffsetExpiry};
use crate::group::modern::GroupError;
use crate::group::records::{MirrorMark, MirrorRole};
use crate::group::share::{HAS_SHARE_STATE, ShareGroup, StateChange, StateRequest};
use crate::runtime::CurrentTime;

/// Whether the source has a mirrored group, as far as the mirror has reported it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    Present,
    Missing,
    /// It has been missing for the retention time, and no other mirror copies it.
    Expired,
}

impl GroupCoordinatorShard {
    fn is_retained(&self, mark: &MirrorMark, now: CurrentTime) -> bool {
        let retention_ms = self.options.offsets_retention.as_millis() as i64;
        (now.known_age_ms(mark.timestamp_ms)).is_none_or(|age_ms| age_ms < retention_ms)
    }

    pub(super) fn presence(&self, mirror: u64, id: &str, now: CurrentTime) -> Option<Presence> {
        let mark = self.mirrored.mark(id)?;
        let is_copied = || {
            let mut mirrors = self.mirrored.holding(id);
            mirrors.any(|it| mark.roles.get(&it.id) == Some(&MirrorRole::Mirrored))
        };
        match mark.roles.get(&mirror)? {
            MirrorRole::Promoted => None,
            MirrorRole::Mirrored => Some(Presence::Present),
            MirrorRole::Missing if self.is_retained(mark, now) || is_copied() => {
                Some(Presence::Missing)
            }
            MirrorRole::Missing => Some(Presence::Expired),
        }
    }

    pub(super) fn set_missing(
        &mut self,
        mirror: u64,
        id: &Arc<str>,
        is_missing: bool,
        now: CurrentTime,
    ) -> Result<(), GroupError> {
        self.check_mirrored(mirror, id)?;
        if self.presence(mirror, id, now).is_some() {
            let role = if is_missing {
                MirrorRole::Missing
            } else {
                MirrorRole::Mirrored
            };
            self.write_roles(id, &[mirror], role, now);
        }
        Ok(())
    }

    /// Does nothing unless the group has expired. If a deletion is not written, the group stays expired.
    pub(super) fn expire_missing(
        &mut self,
        mirror: u64,
        id: &Arc<str>,
        now: CurrentTime,
    ) -> Result<Option<StateChange>, GroupError> {
        self.check_mirrored(mirror, id)?;
        if self.presence(mirror, id, now) != Some(Presence::Expired) {
            return Ok(None);
        }
        let Some(entry) = self.groups.get(id) else {
            let record = self.set_mark(id, None);
            self.write_applied(vec![record], self.max_write_bytes());
            return Ok(None);
        };
        if entry.offsets.has_changes() {
            return Err(ErrorCode::UnstableOffsetCommit.into());
        }
        match entry.group.validate_deletion() {
            Ok(()) => {
                self.expire(
                    id,
                    ExpiredOffsets::Group,
                    OffsetExpiry::MissingAtSource,
                    now,
                );
                Ok(None)
            }
            Err(HAS_SHARE_STATE) => {
                self.with_modern_group(id, false, now, |group: &mut ShareGroup, cx| {
                    let change = group.request_state_change(cx, StateRequest::DeleteAll);
                    change.map(Some)
                })
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Whether a group's mark keeps it from expiring.
    pub(super) fn is_kept_by_mark(&self, id: &str, now: CurrentTime) -> bool {
        let mark = self.mirrored.mark(id);
        mark.is_some_and(|mark| self.is_retained(mark, now) || self.mirrored.is_mirrored(id))
    }

    /// Begins the retention time of the groups that are no longer mirrored, and deletes the old marks
    /// that have no group.
    pub(super) fn expire_marks(&mut self, now: CurrentTime) {
        self.mirrored.expire_waiters(now.monotonic);
        let mut records = Vec::new();
        for id in self.mirrored.marked_groups().cloned().collect::<Vec<_>>() {
            if self.mirrored.is_mirrored(&id) || self.is_being_deleted(&id) {
                continue;
            }
            let mut mark = self.mirrored.mark(&id).cloned().unwrap_or_default();
            let roles_before = mark.roles.len();
            mark.roles.retain(|_, role| *role == MirrorRole::Promoted);
            if mark.roles.len() < roles_before {
                mark.timestamp_ms = now.wall_ms;
                records.push(self.set_mark(&id, Some(mark)));
            } else if !self.groups.contains_key(&id) && !self.is_kept_by_mark(&id, now) {
                records.push(self.set_mark(&id, None));
            }
        }
        if !records.is_empty() {
            self.write_applied(records, self.max_write_bytes());
        }
    }
}
