//! What the rounds have found out about the groups of a mirror.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ids::PartitionIndex;
use chronik_coordinator::group::{LocalGroup, Presence};
use tokio::time::Instant;

use super::difference::Trail;
use super::error::GroupSyncError;
use crate::proto;
use crate::source::source_text;

/// Why a group that is not promoted gets no offsets.
pub(crate) const WITH_MEMBERS_HERE: &str =
    "it has members here from before the mirror began; it is mirrored once they have left";

/// What [`is_left_behind`] means for users.
pub(crate) const LEFT_BEHIND: &str = "it is promoted, so its offsets are not copied, but it has no members here and has got further at the source; to have them copied again, delete the group here; that also drops its progress here and its offsets in other topics, so first save them with: chronik group reset GROUP --to-current --export";

/// Whether a group may have been promoted by accident, or have gone back without being noticed.
pub(crate) fn is_left_behind(group: &proto::MirrorGroup) -> bool {
    group.state() == proto::GroupState::Promoted
        && !group.has_members
        && !group.behind_topics.is_empty()
}

/// What a round leaves for the next one. A new coordinator begins without it.
#[derive(Debug, Clone, Default)]
pub(super) struct Memory {
    pub(super) trail: Trail,
    /// Since when the source's complete listings have lacked the group.
    pub(super) missing_since: Option<Instant>,
    /// When its settings were last copied.
    pub(super) settings_at: Option<Instant>,
    pub(super) settings_warning: Option<String>,
}

pub(super) type Memories = BTreeMap<Arc<str>, Memory>;

#[derive(Debug, Clone, Default)]
pub(super) struct GroupStatus {
    pub(super) local: LocalGroup,
    pub(super) memory: Memory,
    /// As in [`proto::MirrorGroup`].
    pub(super) topics: Vec<String>,
    pub(super) behind_topics: Vec<String>,
    pub(super) ahead_topics: Vec<String>,
    /// Whether the round has read the group at the source.
    pub(super) is_read: bool,
    pub(super) is_active_at_source: bool,
    /// Why its offsets are not those of the source.
    pub(super) reason: Option<String>,
    /// Like `reason`, if it may concern a topic that is being promoted.
    pub(super) delays_promotion: Option<String>,
}

/// The result of a round.
#[derive(Debug, Clone, Default)]
pub(super) struct Report {
    /// The shards that it has covered.
    pub(super) shards: BTreeSet<PartitionIndex>,
    /// The number of partitions of `__consumer_offsets`.
    pub(super) shard_count: usize,
    pub(super) groups: BTreeMap<Arc<str>, GroupStatus>,
    /// Why groups may be missing.
    pub(super) error: Option<GroupSyncError>,
}

impl GroupStatus {
    pub(super) fn unread(local: LocalGroup, memory: Memory) -> Self {
        Self {
            local,
            memory,
            ..Self::default()
        }
    }

    pub(super) fn set_promoted(&mut self) {
        self.local = LocalGroup {
            is_promoted: true,
            has_members: self.local.has_members,
            ..LocalGroup::default()
        };
        (self.reason, self.delays_promotion) = (None, None);
        self.memory.trail = Trail::default();
    }

    fn reason(&self, is_paused: bool, error: Option<&GroupSyncError>) -> String {
        let text = if self.local.is_promoted {
            self.reason.as_deref().unwrap_or_default()
        } else if self.local.has_members {
            WITH_MEMBERS_HERE
        } else if is_paused {
            "the mirror is paused"
        } else if let Some(reason) = &self.reason {
            reason.as_str()
        } else if !self.is_read {
            match (error, self.local.presence) {
                (Some(error), _) => return error.to_string(),
                (None, Some(Presence::Missing | Presence::Expired)) => {
                    "the source no longer lists it; it expires here after offsets.retention.minutes"
                }
                (None, _) => "the source does not list it",
            }
        } else if self.is_active_at_source && self.local.waiting_members > 0 {
            "its members here wait until those at the source have left"
        } else {
            ""
        };
        text.to_owned()
    }
}

impl Report {
    pub(super) fn add(&mut self, group: &Arc<str>, status: GroupStatus) {
        self.groups.insert(Arc::clone(group), status);
    }

    pub(super) fn memories(&self) -> Memories {
        let groups = self.groups.iter();
        (groups.map(|(id, it)| (Arc::clone(id), it.memory.clone()))).collect()
    }

    pub(super) fn has_waiting_members(&self) -> bool {
        let mut groups = self.groups.values();
        groups.any(|it| it.local.waiting_members > 0 && !it.local.is_promoted)
    }

    /// Adds the result of a round that has read only the groups whose members wait.
    pub(super) fn update(&mut self, partial: Self) {
        for status in self.groups.values_mut() {
            status.local.waiting_members = 0;
        }
        for (group, new) in partial.groups {
            let was_wanted = new.is_read || new.local.waiting_members > 0;
            match self.groups.get_mut(&group) {
                Some(old) if !was_wanted => old.local = new.local,
                _ => self.add(&group, new),
            }
        }
        if partial.error.is_some() {
            self.error = partial.error;
        }
    }

    /// Fails unless the offsets are good enough for the promotion of topics (mirroring rule 21).
    pub(super) fn check_complete(&self) -> Result<(), GroupSyncError> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        let mut groups = self.groups.iter();
        let delayed = groups.find_map(|(id, it)| Some((id, it.delays_promotion.as_ref()?)));
        delayed.map_or(Ok(()), |(group, reason)| {
            Err(GroupSyncError::Group {
                group: source_text(group),
                reason: reason.clone(),
            })
        })
    }

    pub(super) fn describe(&self, is_paused: bool) -> Vec<proto::MirrorGroup> {
        let groups = self.groups.iter().map(|(id, status)| {
            let LocalGroup {
                is_promoted,
                has_members,
                waiting_members,
                ..
            } = status.local;
            let state = if is_promoted {
                proto::GroupState::Promoted
            } else {
                proto::GroupState::Mirroring
            };
            proto::MirrorGroup {
                name: id.to_string(),
                state: state.into(),
                in_sync: status.is_read && status.reason.is_none() && !is_promoted && !has_members,
                active_at_source: status.is_active_at_source,
                waiting_members: waiting_members as u32,
                reason: status.reason(is_paused, self.error.as_ref()),
                topics: status.topics.clone(),
                behind_topics: status.behind_topics.clone(),
                ahead_topics: status.ahead_topics.clone(),
                settings_warning: status.memory.settings_warning.clone().unwrap_or_default(),
                has_members,
            }
        });
        groups.collect()
    }
}
