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
    /// Whether only one of the clusters has an offset for a partition.
    has_other_partitions: bool,
}

/// What the rounds have seen of a promoted group at the source.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Trail {
    /// Its last [`progress`] there.
    progress: Option<i64>,
    /// Whether it would go on there from where it has ended here, and not as a second instance.
    continues: bool,
}

impl Trail {
    /// Of a group that has left the source with these offsets.
    pub(super) fn of_moved(group: &SourceGroup) -> Self {
        Self {
            progress: Some(progress(group)),
            continues: true,
        }
    }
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
fn progress(group: &SourceGroup) -> i64 {
    let offsets = group.offsets.values().flatten();
    offsets.fold(0, |sum, it| sum.wrapping_add(it.offset))
}

impl Differences {
    pub(super) fn of(
        group: &SourceGroup,
        local: &BTreeMap<OffsetKey, i64>,
        topics: Topics<'_>,
    ) -> Self {
        let mut found = Self {
            has_other_partitions: local.keys().any(|it| !group.offsets.contains_key(it)),
            ..Self::default()
        };
        for (key, position) in &group.offsets {
            match (topics.target(key), position) {
                (Ok(None), _) => {}
                (Ok(Some(target)), Some(position)) if target.promoted_at.is_none() => {
                    let (here, source) = (local.get(key).copied(), position.offset);
                    found.has_other_partitions |= here.is_none();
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

    /// Whether a promoted group has gone back to the source: it is empty here, has committed there, and
    /// would lose no progress.
    ///
    /// That may also be an instance that has never stopped there. So the group must have left the source
    /// and not have run in both clusters since, or have been reset there to its offsets here.
    pub(super) fn has_gone_back(
        &self,
        group: &SourceGroup,
        local: LocalGroup,
        trail: &mut Trail,
    ) -> bool {
        if group.is_share || !local.is_promoted || self.is_partial {
            return false;
        }
        let now = progress(group);
        if trail.progress.replace(now).is_none_or(|it| it == now) {
            return false;
        }
        let is_behind = !self.behind.is_empty();
        if self.has_other_partitions || !self.ahead.is_empty() || (is_behind && local.has_members) {
            trail.continues = false;
        } else if !is_behind && !local.has_members {
            trail.continues = true;
        }
        is_behind && trail.continues
    }
}
