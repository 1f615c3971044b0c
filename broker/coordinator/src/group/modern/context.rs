//! The input and output of a modern group's methods, apart from their arguments and results.

use std::sync::Arc;
use std::time::Duration;

use chronik_config::{BrokerConfig, GroupConfig};
use chronik_core::metadata::Image;
use uuid::Uuid;

use crate::group::records::CoordinatorRecord;
use crate::group::timers::{GroupTimer, GroupTimers, ModernTimer, TimerKey};
use crate::runtime::CurrentTime;

pub struct ModernContext<'a> {
    pub group: &'a Arc<str>,
    pub now: CurrentTime,
    pub image: &'a Image,
    pub broker: &'a BrokerConfig,
    pub config: &'a GroupConfig,
    /// The records that the group has applied. They are written in one batch if they fit, and
    /// otherwise in several, in this order.
    pub records: &'a mut Vec<CoordinatorRecord>,
    /// The room in one batch, in the measure of [`CoordinatorRecord::size`]. A group must refuse a
    /// request that needs a larger record.
    pub max_write_bytes: usize,
    pub timers: &'a mut GroupTimers,
    pub new_id: &'a mut (dyn FnMut() -> Uuid + Send),
    pub completed_rebalances: &'a mut u64,
}

impl ModernContext<'_> {
    /// Sets a timer, or moves it if it is set.
    pub fn set_timer(&mut self, timer: ModernTimer, after: Duration) {
        let timer = GroupTimer::Modern(self.group.clone(), timer);
        self.timers.set(timer, self.now.monotonic + after);
    }

    pub fn set_timer_if_absent(&mut self, timer: ModernTimer, after: Duration) {
        if !self
            .timers
            .is_set(&TimerKey::Modern(self.group.clone(), timer.clone()))
        {
            self.set_timer(timer, after);
        }
    }

    pub fn cancel_timer(&mut self, timer: ModernTimer) {
        self.timers
            .cancel(&TimerKey::Modern(self.group.clone(), timer));
    }
}
