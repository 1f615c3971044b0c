//! Compares a group that is active here with the one at the source, whose offsets it does not get
//! (mirroring rules 15 and 25). There is no I/O here.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use chronik_coordinator::group::{LocalGroup, OffsetKey};

use super::plan::{SourceGroup, Topics};

/// A partition in which the group would continue elsewhere than at the source.
#[derive(Debug, Clone)]
pub(super) struct Difference {
    pub(super) key: OffsetKey,
    here: Option<i64>,
    source: i64,
}

/// Of the partitions that are still mirrored.
#[derive(Debug, Default)]
pub(super) struct Differences {
    /// Also those without an offset here.
    pub(super) behind: Vec<Difference>,
    pub(super) ahead: Vec<Difference>,
    /// Whether the source has offsets that can't be compared.
    is_partial: bool,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, here, source } = self;
        write!(f, "{}-{}: it has ", key.topic, key.partition)?;
        match here {
            Some(here) => write!(f, "offset {here} here, and {source} at the source"),
            None => write!(f, "no offset here, and {source} at the source"),
        }
    }
}

pub(super) fn topics_of(differences: &[Difference]) -> Vec<String> {
    let topics: BTreeSet<_> = differences.iter().map(|it| &*it.key.topic).collect();
    topics.into_iter().map(str::to_owned).collect()
}

/// A number that changes when the group commits.
pub(super) fn progress(group: &SourceGroup) -> i64 {
    let offsets = group.offsets.values().flatten();
    offsets.fold(0, |sum, it| sum.wrapping_add(it.offset))
}

impl Differences {
    pub(super) fn of(
        group: &SourceGroup,
        local: &BTreeMap<OffsetKey, i64>,
        topics: Topics<'_>,
    ) -> Self {
        let mut found = Self::default();
        for (key, position) in &group.offsets {
            match (topics.target(key), position) {
                (Ok(None), _) => {}
                (Ok(Some(target)), Some(position)) if target.promoted_at.is_none() => {
                    let (here, source) = (local.get(key).copied(), position.offset);
                    let key = key.clone();
                    let difference = Difference { key, here, source };
                    if here < Some(source) {
                        found.behind.push(difference);
                    } else if here > Some(source) {
                        found.ahead.push(difference);
                    }
                }
                _ => found.is_partial = true,
            }
        }
        found
    }

    /// Whether a promoted group has gone back to the source: it is empty here, has committed there since
    /// it left, and would lose no progress.
    ///
    /// `left_at` is its `progress` at the source when it was last known to be only here. That is unknown
    /// until it has been empty there, because a group that is promoted by force may still commit there.
    pub(super) fn has_gone_back(
        &self,
        group: &SourceGroup,
        local: LocalGroup,
        left_at: &mut Option<i64>,
    ) -> bool {
        if group.is_share || !local.is_promoted || self.is_partial {
            return false;
        }
        let (now, is_only_behind) = (
            progress(group),
            self.ahead.is_empty() && !self.behind.is_empty(),
        );
        if left_at.is_some_and(|it| it != now) && is_only_behind && !local.has_members {
            return true;
        }
        if left_at.is_some() || !group.is_active {
            *left_at = Some(now);
        }
        false
    }
}
