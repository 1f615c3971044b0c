//! The surroundings of a group in tests that need no shard.

use std::sync::Arc;
use std::time::Duration;

use chronik_config::{BrokerConfig, ConfigLayers, GroupConfig};
use chronik_core::metadata::testing::Cluster;
use uuid::Uuid;

use super::{ModernContext, ModernGroup};
use crate::group::records::CoordinatorRecord;
use crate::group::timers::{GroupTimer, GroupTimers};
use crate::runtime::CurrentTime;

pub(crate) struct TestContext {
    /// Provides the image. It has node 0.
    pub cluster: Cluster,
    pub broker: BrokerConfig,
    pub config: GroupConfig,
    pub now: CurrentTime,
    pub timers: GroupTimers,
    /// All records so far.
    pub records: Vec<CoordinatorRecord>,
    id_count: u128,
}

impl TestContext {
    pub(crate) fn new() -> Self {
        let defaults = ConfigLayers::default();
        Self {
            cluster: Cluster::of(1),
            broker: defaults.broker_config(),
            config: defaults.group_config(|_| None),
            now: CurrentTime {
                monotonic: Duration::ZERO,
                wall_ms: 1_700_000_000_000,
                expiry_ms: Some(1_700_000_000_000),
            },
            timers: GroupTimers::default(),
            records: Vec::new(),
            id_count: 0,
        }
    }

    pub(crate) fn call<T>(&mut self, call: impl FnOnce(&mut ModernContext<'_>) -> T) -> T {
        call(&mut ModernContext {
            group: &Arc::from("g"),
            now: self.now,
            image: &self.cluster.image(),
            broker: &self.broker,
            config: &self.config,
            records: &mut self.records,
            max_write_bytes: 1 << 20,
            timers: &mut self.timers,
            new_id: &mut || {
                self.id_count += 1;
                Uuid::from_u128(self.id_count)
            },
            completed_rebalances: &mut 0,
        })
    }

    /// Advances the clock, and then fires the timers that are due.
    pub(crate) fn advance(&mut self, group: &mut impl ModernGroup, time: Duration) {
        self.now.advance(time);
        while let Some(GroupTimer::Modern(_, timer)) = self.timers.pop_due(self.now.monotonic) {
            self.call(|cx| group.on_timer(cx, timer));
        }
    }
}
