//! The timers of a shard, which is the group coordinator's state for one partition of
//! `__consumer_offsets`. They do not read a clock: the time is passed in.

use std::sync::Arc;
use std::time::Duration;

use crate::runtime::{Timer, Timers};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupTimer {
    /// Ends the session of a member that sent no heartbeat.
    Session { group: Arc<str>, member: Arc<str> },
    /// Ends the time that members have to join the next generation.
    Join { group: Arc<str> },
    /// Ends the initial delay of a group that was empty. If more members have joined, the group may
    /// wait for another `remaining` at most.
    InitialJoin {
        group: Arc<str>,
        remaining: Duration,
    },
    /// Ends the time that the members of a generation have to send SyncGroup.
    Sync { group: Arc<str>, generation: i32 },
    /// A timer of the modern group with this id.
    Modern(Arc<str>, ModernTimer),
    /// Starts the next search for expired offsets and unused groups.
    OffsetExpiration,
}

/// A timer of a consumer, share or streams group.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum ModernTimer {
    /// Ends the session of a member that sent no heartbeat.
    Session(Arc<str>),
    /// Ends the time that a member has to revoke partitions, or a classic one to join or to sync.
    Rebalance(Arc<str>),
    /// Ends the time that a streams group waits for more members before its first assignment.
    InitialDelay,
}

/// Identifies a timer. A new timer replaces the one with the same key: a group has one join timer,
/// of either kind, and one sync timer, of any generation.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum TimerKey {
    Session { group: Arc<str>, member: Arc<str> },
    Join { group: Arc<str> },
    Sync { group: Arc<str> },
    Modern(Arc<str>, ModernTimer),
    OffsetExpiration,
}

impl GroupTimer {
    /// The group that the timer belongs to, if it belongs to one.
    pub fn group(&self) -> Option<&Arc<str>> {
        match self {
            Self::Session { group, .. }
            | Self::Modern(group, _)
            | Self::Join { group }
            | Self::InitialJoin { group, .. }
            | Self::Sync { group, .. } => Some(group),
            Self::OffsetExpiration => None,
        }
    }
}

impl Timer for GroupTimer {
    type Key = TimerKey;

    fn key(&self) -> TimerKey {
        match self {
            Self::Session { group, member } => TimerKey::Session {
                group: group.clone(),
                member: member.clone(),
            },
            Self::Join { group } | Self::InitialJoin { group, .. } => TimerKey::Join {
                group: group.clone(),
            },
            Self::Sync { group, .. } => TimerKey::Sync {
                group: group.clone(),
            },
            Self::Modern(group, timer) => TimerKey::Modern(group.clone(), timer.clone()),
            Self::OffsetExpiration => TimerKey::OffsetExpiration,
        }
    }
}

pub(crate) type GroupTimers = Timers<GroupTimer>;

impl GroupTimers {
    pub fn cancel_session(&mut self, group: &Arc<str>, member: &Arc<str>) {
        self.cancel(&TimerKey::Session {
            group: group.clone(),
            member: member.clone(),
        });
    }

    pub fn cancel_join(&mut self, group: &Arc<str>) {
        self.cancel(&TimerKey::Join {
            group: group.clone(),
        });
    }

    pub fn cancel_sync(&mut self, group: &Arc<str>) {
        self.cancel(&TimerKey::Sync {
            group: group.clone(),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(n: u64) -> Duration {
        Duration::from_millis(n)
    }

    fn group() -> Arc<str> {
        "g".into()
    }

    #[test]
    fn fires_by_deadline_then_by_the_order_of_setting() {
        let sync = GroupTimer::Sync {
            group: group(),
            generation: 1,
        };
        let join = GroupTimer::Join { group: group() };
        let mut timers = GroupTimers::default();
        timers.set(GroupTimer::OffsetExpiration, ms(30));
        timers.set(sync.clone(), ms(10));
        timers.set(join.clone(), ms(10));
        assert_eq!(timers.next_deadline(), Some(ms(10)));
        assert_eq!(timers.pop_due(ms(9)), None);
        assert_eq!(timers.pop_due(ms(10)), Some(sync));
        assert_eq!(timers.pop_due(ms(10)), Some(join));
        assert_eq!(timers.pop_due(ms(10)), None);
        assert_eq!(timers.pop_due(ms(99)), Some(GroupTimer::OffsetExpiration));
        assert_eq!(timers.next_deadline(), None);
    }

    #[test]
    fn a_new_timer_replaces_the_one_with_the_same_key() {
        let initial_join = GroupTimer::InitialJoin {
            group: group(),
            remaining: ms(5),
        };
        let join = GroupTimer::Join { group: group() };
        let mut timers = GroupTimers::default();
        timers.set(initial_join, ms(10));
        timers.set(join.clone(), ms(20));
        assert_eq!(timers.pop_due(ms(15)), None);
        assert_eq!(timers.pop_due(ms(20)), Some(join));
    }

    #[test]
    fn a_cancelled_timer_does_not_fire() {
        let member: Arc<str> = "m".into();
        let session = GroupTimer::Session {
            group: group(),
            member: member.clone(),
        };
        let mut timers = GroupTimers::default();
        timers.set(session, ms(1));
        timers.cancel_session(&group(), &member);
        assert_eq!(timers.pop_due(ms(99)), None);
    }
}
