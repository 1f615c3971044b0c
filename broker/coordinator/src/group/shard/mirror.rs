//! Keeps a mirrored group active in one cluster only, and stores the source's offsets until it is
//! promoted (mirroring rules 14 and 15).
//!
//! The records are applied when they are queued, so the order of the decisions is that of the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_core::metadata::mirror::MirrorPhase;
#[cfg(any(test, feature = "testing"))]
use chronik_core::planted_bugs::{PlantedBug, is_planted};
use chronik_protocol::ErrorCode;

use super::GroupCoordinatorShard;
use super::mirror_expiry::Presence;
use crate::group::modern::{Committer, GroupError, GroupType};
use crate::group::records::{
    CommittedOffset, CoordinatorRecord, MirrorMark, MirrorRole, OffsetKey,
};
use crate::group::share::{ShareGroup, StateChange, StateRequest};
use crate::runtime::{CurrentTime, Reply, respond};

type GroupReply<T> = Reply<Result<T, GroupError>>;

/// A group that a mirror includes, as this cluster knows it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LocalGroup {
    /// Whether it is promoted for the mirror.
    pub is_promoted: bool,
    /// Without a promotion, its members have joined before the mirror began.
    pub has_members: bool,
    /// The clients that have recently tried to join.
    pub waiting_members: usize,
    /// `None` if it is promoted, or the mirror has stored nothing for it.
    pub presence: Option<Presence>,
}

/// The source's offsets of a group, as they are to be stored here.
#[derive(Debug)]
pub struct MirroredOffsets {
    pub mirror: u64,
    pub group: Arc<str>,
    pub offsets: Vec<(OffsetKey, CommittedOffset)>,
    /// Whether these are the final offsets, with which the group is promoted.
    pub promotes: bool,
}

/// A request of the mirror with the id that it names.
#[derive(Debug)]
pub enum MirrorRequest {
    /// The included groups that have a mark, members, or clients that wait.
    List(u64, Reply<BTreeMap<Arc<str>, LocalGroup>>),
    Store(MirroredOffsets, GroupReply<()>),
    /// Begins to set the start offsets of a share group.
    StartShareChange(u64, Arc<str>, StateRequest, GroupReply<StateChange>),
    /// Promotes a group, whatever its state at the source.
    Promote(u64, Arc<str>, GroupReply<()>),
    /// Mirrors a promoted group again, unless it is in use here.
    Demote(u64, Arc<str>, GroupReply<()>),
    /// Notes whether the source lacks a group.
    SetMissing(u64, Arc<str>, bool, GroupReply<()>),
    /// Deletes a group that is [`Presence::Expired`]. For a share group with state, it only begins to
    /// delete that state.
    Expire(u64, Arc<str>, GroupReply<Option<StateChange>>),
}

impl MirrorRequest {
    /// See [`super::GroupRequest::reject_write`].
    pub(super) fn reject_write(self, error: ErrorCode) -> Option<Self> {
        match self {
            Self::List(..) => return Some(self),
            Self::Store(_, reply)
            | Self::Promote(_, _, reply)
            | Self::Demote(_, _, reply)
            | Self::SetMissing(.., reply) => {
                respond(reply, Err(error.into()));
            }
            Self::Expire(.., reply) => respond(reply, Err(error.into())),
            Self::StartShareChange(_, _, _, reply) => respond(reply, Err(error.into())),
        }
        None
    }
}

impl GroupCoordinatorShard {
    pub(super) fn mirror_request(&mut self, request: MirrorRequest, now: CurrentTime) {
        match request {
            MirrorRequest::List(mirror, reply) => respond(reply, self.local_groups(mirror, now)),
            request if self.has_too_many_waiting() => {
                request.reject_write(ErrorCode::CoordinatorNotAvailable);
            }
            MirrorRequest::Store(offsets, reply) => {
                let result = self.store_mirrored(offsets, now);
                self.respond_when_committed(reply, result);
            }
            MirrorRequest::StartShareChange(mirror, id, request, reply) => {
                let result = self.check_mirrored(mirror, &id).and_then(|()| {
                    self.with_modern_group(&id, true, now, |group: &mut ShareGroup, cx| {
                        group.request_state_change(cx, request)
                    })
                });
                if result.is_ok() {
                    self.write_roles(&id, &[mirror], MirrorRole::Mirrored, now);
                }
                self.respond_when_committed(reply, result);
            }
            MirrorRequest::SetMissing(mirror, id, is_missing, reply) => {
                let result = self.set_missing(mirror, &id, is_missing, now);
                self.respond_when_committed(reply, result);
            }
            MirrorRequest::Expire(mirror, id, reply) => {
                let result = self.expire_missing(mirror, &id, now);
                self.respond_when_committed(reply, result);
            }
            MirrorRequest::Promote(mirror, id, reply) => {
                let result = self.check_included(mirror, &id).map(|_| {
                    self.write_roles(&id, &[mirror], MirrorRole::Promoted, now);
                });
                self.respond_when_committed(reply, result);
            }
            MirrorRequest::Demote(mirror, id, reply) => {
                let result = self.demote(mirror, &id, now);
                self.respond_when_committed(reply, result);
            }
        }
    }

    fn demote(&mut self, mirror: u64, id: &Arc<str>, now: CurrentTime) -> Result<(), GroupError> {
        if self.check_included(mirror, id)? != MirrorPhase::Running {
            let message = "The mirror is not running.";
            return Err(GroupError::new(ErrorCode::InvalidRequest, message));
        }
        let entry = self.groups.get(id);
        if self.has_members(id) || entry.is_some_and(|it| it.offsets.has_changes()) {
            let message = "The group is active in this cluster.";
            return Err(GroupError::new(ErrorCode::NonEmptyGroup, message));
        }
        self.write_roles(id, &[mirror], MirrorRole::Mirrored, now);
        Ok(())
    }

    fn has_members(&self, id: &str) -> bool {
        let entry = self.groups.get(id);
        entry.is_some_and(|entry| entry.group.member_count() > 0)
    }

    fn local_groups(&mut self, mirror: u64, now: CurrentTime) -> BTreeMap<Arc<str>, LocalGroup> {
        self.mirrored.expire_waiters(now.monotonic);
        let mirrored = &self.mirrored;
        let ids: BTreeSet<_> = (self.groups.keys().filter(|id| self.has_members(id)))
            .chain(mirrored.marked_groups())
            .chain(mirrored.waiting_groups())
            .collect();
        let describe = |id: &Arc<str>| LocalGroup {
            is_promoted: mirrored.is_promoted(id, mirror),
            has_members: self.has_members(id),
            waiting_members: mirrored.waiting_members(id),
            presence: self.presence(mirror, id, now),
        };
        ids.into_iter()
            .filter(|id| mirrored.including(id).any(|it| it.id == mirror))
            .map(|id| (Arc::clone(id), describe(id)))
            .collect()
    }

    /// Returns the phase of the mirror, if the group can get a mark for it.
    fn check_included(&self, mirror: u64, id: &Arc<str>) -> Result<MirrorPhase, GroupError> {
        if id.is_empty() || i16::try_from(id.len()).is_err() {
            let message = "The group id is empty or too long.";
            return Err(GroupError::new(ErrorCode::InvalidGroupId, message));
        }
        if self.is_being_deleted(id) {
            return Err(ErrorCode::CoordinatorNotAvailable.into());
        }
        let found = self.mirrored.including(id).find(|it| it.id == mirror);
        found.map(|it| it.phase).ok_or_else(|| {
            let message = "The mirror does not include the group.";
            GroupError::new(ErrorCode::InvalidRequest, message)
        })
    }

    pub(super) fn is_being_deleted(&self, id: &str) -> bool {
        let entry = self.groups.get(id);
        entry.is_some_and(|entry| entry.group.is_being_deleted())
    }

    /// Checks that the mirror may overwrite the group's offsets.
    pub(super) fn check_mirrored(&self, mirror: u64, id: &Arc<str>) -> Result<(), GroupError> {
        if self.check_included(mirror, id)? != MirrorPhase::Running {
            let message = "The mirror is not running.";
            return Err(GroupError::new(ErrorCode::InvalidRequest, message));
        }
        #[cfg(any(test, feature = "testing"))]
        if is_planted(PlantedBug::OffsetsOfActiveGroup) {
            return Ok(());
        }
        if self.mirrored.is_promoted(id, mirror) || self.has_members(id) {
            let message = "The group is active in this cluster.";
            return Err(GroupError::new(ErrorCode::NonEmptyGroup, message));
        }
        Ok(())
    }

    fn store_mirrored(
        &mut self,
        request: MirroredOffsets,
        now: CurrentTime,
    ) -> Result<(), GroupError> {
        let MirroredOffsets {
            mirror,
            group: id,
            mut offsets,
            promotes,
        } = request;
        self.check_mirrored(mirror, &id)?;
        let mut records = Vec::new();
        if !offsets.is_empty() {
            self.retain_changed(&id, &mut offsets)?;
            if !promotes {
                records.extend(self.set_roles(&id, &[mirror], MirrorRole::Mirrored, now));
            }
        }
        for (key, value) in offsets {
            records.push(key.record(&id, Some(value.clone())));
            let entry = self.get_or_create(&id, now);
            entry.offsets.replay(key, Some(value));
        }
        // It comes last, so a log with the promotion has the offsets, even if they need several batches.
        if promotes {
            records.extend(self.set_roles(&id, &[mirror], MirrorRole::Promoted, now));
        }
        self.write_applied(records, self.max_write_bytes());
        Ok(())
    }

    /// Checks that the group can take these offsets now, and leaves those that it does not have.
    fn retain_changed(
        &self,
        id: &Arc<str>,
        offsets: &mut Vec<(OffsetKey, CommittedOffset)>,
    ) -> Result<(), GroupError> {
        if let Some(entry) = self.groups.get(id) {
            if entry.group.group_type() == GroupType::Share {
                let message = "This cluster has a share group with the same id. Delete it.";
                return Err(GroupError::new(ErrorCode::InvalidRequest, message));
            }
            if entry.offsets.has_changes() {
                let message = "A commit or a transaction in this cluster has not ended yet.";
                return Err(GroupError::new(ErrorCode::UnstableOffsetCommit, message));
            }
            offsets.retain(|(key, new)| {
                entry.offsets.get(key).is_none_or(|old| {
                    let commit_timestamp_ms = new.commit_timestamp_ms;
                    *new != CommittedOffset {
                        commit_timestamp_ms,
                        ..old.clone()
                    }
                })
            });
        }
        // The topic may have been deleted since the offsets were read.
        offsets.retain(|(key, value)| {
            self.image.topic(&key.topic).map(|topic| topic.id) == value.topic_id
        });
        let limit = self.max_write_bytes();
        let is_too_large = |(key, value): &(OffsetKey, CommittedOffset)| {
            i16::try_from(value.metadata.len()).is_err()
                || key.record(id, Some(value.clone())).size() > limit
        };
        if offsets.iter().any(is_too_large) {
            let message = "The metadata of an offset is too large.";
            return Err(GroupError::new(ErrorCode::OffsetMetadataTooLarge, message));
        }
        Ok(())
    }

    /// Gives the group a role for these mirrors. Returns the record, unless nothing has changed.
    fn set_roles(
        &mut self,
        id: &Arc<str>,
        mirrors: &[u64],
        role: MirrorRole,
        now: CurrentTime,
    ) -> Option<CoordinatorRecord> {
        if (mirrors.iter()).all(|it| self.mirrored.role(id, *it) == Some(role)) {
            return None;
        }
        let mut mark = self.mirrored.mark(id).cloned().unwrap_or_default();
        mark.roles.retain(|mirror, _| self.mirrored.knows(*mirror));
        mark.roles.extend(mirrors.iter().map(|it| (*it, role)));
        mark.timestamp_ms = now.wall_ms;
        let record = self.set_mark(id, Some(mark));
        if self.mirrored.holding(id).next().is_none() {
            self.mirrored.remove_waiters(id);
        }
        Some(record)
    }

    pub(super) fn set_mark(
        &mut self,
        id: &Arc<str>,
        value: Option<MirrorMark>,
    ) -> CoordinatorRecord {
        self.mirrored.set_mark(id, value.clone());
        let group = Arc::clone(id);
        CoordinatorRecord::Mirror { group, value }
    }

    pub(super) fn write_roles(
        &mut self,
        id: &Arc<str>,
        mirrors: &[u64],
        role: MirrorRole,
        now: CurrentTime,
    ) {
        if let Some(record) = self.set_roles(id, mirrors, role, now) {
            self.write_applied(vec![record], self.max_write_bytes());
        }
    }

    /// Promotes a group that is used here, for the mirrors that include it or have stored its offsets.
    /// Members from before a mirror began leave no mark, so it mirrors the group when they are gone.
    pub(super) fn promote_used(&mut self, id: &Arc<str>, now: CurrentTime) {
        if !self.mirrored.may_have_moved(id) || self.has_members(id) || self.is_being_deleted(id) {
            return;
        }
        let marked = self.mirrored.mark(id).into_iter();
        let marked = marked.flat_map(|mark| mark.roles.keys().copied());
        let mirrors: Vec<_> = (self.mirrored.including(id).map(|it| it.id))
            .chain(marked.filter(|it| self.mirrored.knows(*it)))
            .collect();
        self.write_roles(id, &mirrors, MirrorRole::Promoted, now);
    }

    /// Lets a client join, unless the group is active at a source. `identity` tells it from others.
    pub(super) fn admit_join(
        &mut self,
        id: &Arc<str>,
        identity: &[&str],
        now: CurrentTime,
    ) -> Result<(), GroupError> {
        let holder = self.mirrored.holding(id).next();
        let Some(mirror) = holder.filter(|_| !self.has_members(id)) else {
            self.promote_used(id, now);
            return Ok(());
        };
        let message = format!(
            "Mirror {} copies this group. Members can join once the group is empty at the source, \
             and its last offsets have arrived.",
            mirror.name
        );
        self.mirrored.add_waiter(id, identity, now.monotonic);
        Err(GroupError::new(
            ErrorCode::CoordinatorLoadInProgress,
            message,
        ))
    }

    /// Checks a heartbeat for a consumer, share or streams group. A member that has moved from a
    /// source joins again after UNKNOWN_MEMBER_ID, but fails after GROUP_ID_NOT_FOUND.
    pub(super) fn admit_heartbeat(
        &mut self,
        id: &Arc<str>,
        is_join: bool,
        member: &str,
        now: CurrentTime,
    ) -> Result<(), GroupError> {
        if is_join {
            return self.admit_join(id, &[member], now);
        }
        if matches!(self.type_of(id), None | Some(GroupType::Classic))
            && self.mirrored.may_have_moved(id)
        {
            let message = format!("The group has no member {member}.");
            return Err(GroupError::new(ErrorCode::UnknownMemberId, message));
        }
        Ok(())
    }

    /// Whether a commit comes from a member of the group at a source. One that has just lost its
    /// membership has no epoch, but must not promote the group either.
    pub(super) fn is_moved_member(&self, id: &str, committer: &Committer<'_>) -> bool {
        if committer.epoch >= 0 {
            !self.groups.contains_key(id) && self.mirrored.may_have_moved(id)
        } else {
            !committer.member_id.is_empty()
                && !self.has_members(id)
                && self.mirrored.holding(id).next().is_some()
        }
    }
}
