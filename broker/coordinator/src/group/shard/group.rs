//! A group of any type.

use std::any::Any;
use std::sync::Arc;

use chronik_protocol::ErrorCode;

use crate::group::classic::{ClassicGroup, ClassicGroupState};
use crate::group::modern::{Committer, GroupType, ModernGroup};
use crate::group::records::{CommittedOffset, CoordinatorRecord, OffsetKey};

#[derive(Debug)]
pub(super) enum Group {
    /// Also a group that has nothing but offsets, and any group while it is being deleted.
    Classic(Box<ClassicGroup>),
    Modern(Box<dyn ModernGroup>),
}

impl From<ClassicGroup> for Group {
    fn from(group: ClassicGroup) -> Self {
        Self::Classic(Box::new(group))
    }
}

impl Group {
    /// The group, if it has the type `G`.
    pub(super) fn downcast_mut<G: ModernGroup>(&mut self) -> Option<&mut G> {
        match self {
            Self::Classic(_) => None,
            Self::Modern(group) => (&mut **group as &mut dyn Any).downcast_mut(),
        }
    }

    pub(super) fn group_type(&self) -> GroupType {
        match self {
            Self::Classic(_) => GroupType::Classic,
            Self::Modern(group) => group.group_type(),
        }
    }

    pub(super) fn protocol_type(&self) -> Arc<str> {
        match self {
            Self::Classic(group) => group.protocol_type().cloned().unwrap_or_default(),
            Self::Modern(group) => group.group_type().name().into(),
        }
    }

    pub(super) fn state_name(&self) -> &'static str {
        match self {
            Self::Classic(group) => group.state().name(),
            Self::Modern(group) => group.state_name(),
        }
    }

    pub(super) fn member_count(&self) -> usize {
        match self {
            Self::Classic(group) => group.member_count(),
            Self::Modern(group) => group.member_count(),
        }
    }

    pub(super) fn is_being_deleted(&self) -> bool {
        matches!(self, Self::Classic(group) if group.state() == ClassicGroupState::Dead)
    }

    /// Whether the group could be removed if it has no offsets. A share group cannot, because its
    /// progress is not stored in offsets.
    pub(super) fn is_unused(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_unused(),
            Self::Modern(group) => {
                group.member_count() == 0 && group.group_type() != GroupType::Share
            }
        }
    }

    /// Whether the log may have a record of the group.
    pub(super) fn may_be_persisted(&self) -> bool {
        match self {
            Self::Classic(group) => group.may_be_persisted(),
            Self::Modern(_) => true,
        }
    }

    /// The records that delete the group, but not its offsets.
    pub(super) fn tombstones(&self) -> Vec<CoordinatorRecord> {
        match self {
            Self::Classic(group) => group.tombstone().into_iter().collect(),
            Self::Modern(group) => group.tombstones(),
        }
    }

    pub(super) fn is_subscribed_to(&self, topic: &str) -> bool {
        match self {
            Self::Classic(group) => group.is_subscribed_to(topic),
            Self::Modern(group) => group.is_subscribed_to(topic),
        }
    }

    /// When the retention time of a committed offset began, in ms since the epoch. `None` while the
    /// group uses the offset.
    pub(super) fn offset_retained_since_ms(
        &self,
        topic: &str,
        offset: &CommittedOffset,
    ) -> Option<i64> {
        match self {
            Self::Classic(group) => group.offset_retained_since_ms(topic, offset),
            Self::Modern(group) => {
                (!group.is_subscribed_to(topic)).then_some(offset.commit_timestamp_ms)
            }
        }
    }

    /// Checks whether a client may commit these offsets (rule offset-fencing).
    pub(super) fn validate_commit(
        &self,
        committer: &Committer<'_>,
        offsets: &[(OffsetKey, CommittedOffset)],
    ) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) => group.validate_commit(committer),
            Self::Modern(group) => group.validate_commit(committer, offsets),
        }
    }

    /// Whether a member may have its position from before the partition has diverged (rule same-records).
    pub(super) fn has_old_position(
        &self,
        committer: &Committer<'_>,
        key: &OffsetKey,
        value: &CommittedOffset,
    ) -> bool {
        match self {
            Self::Classic(group) => group.has_old_positions(committer.epoch),
            Self::Modern(group) => (value.topic_id)
                .is_some_and(|id| group.member_lacks(committer.member_id, id, key.partition)),
        }
    }

    pub(super) fn validate_offset_deletion(&self) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group)
                if group.state() != ClassicGroupState::Empty && !group.uses_consumer_protocol() =>
            {
                Err(ErrorCode::NonEmptyGroup)
            }
            Self::Modern(group) if group.group_type() == GroupType::Share => {
                Err(ErrorCode::GroupIdNotFound)
            }
            _ => Ok(()),
        }
    }

    pub(super) fn validate_deletion(&self) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) if group.state() == ClassicGroupState::Empty => Ok(()),
            Self::Classic(_) => Err(ErrorCode::NonEmptyGroup),
            Self::Modern(group) => group.validate_deletion(),
        }
    }
}
