//! Gives a copy reasons to delete records that it must keep: a retention that the source no longer has,
//! a default of its own, and a wrong clock (mirroring rule 9). The observer checks the logs.

use std::time::Duration;

use chronik_core::metadata::{Command, ConfigResource};
use tokio::time::sleep;

use super::plan::{ORDERS_TOPIC, SCRATCH_TOPIC, SourceFault};
use super::site::Side;
use super::{POLL_INTERVAL, Run, step};
use crate::trace::note;

/// Nothing expires in a run while the clocks are right.
pub(super) const RETENTION_MS: i64 = 3_600_000;
/// A little more than the interval of the checks of the retention.
const EXPIRY_TIME: Duration = Duration::from_millis(1_200);

impl Run {
    /// Sets the retention that the mirror copies with the topic.
    pub(super) async fn limit_retention(&self) {
        let (topic, retention) = match self.plan.source_fault {
            Some(SourceFault::RaisedRetention | SourceFault::ExpiryAfterFailover) => {
                (ORDERS_TOPIC, Some(RETENTION_MS))
            }
            Some(SourceFault::LoweredDefault) => (ORDERS_TOPIC, None),
            Some(SourceFault::RecreatedTopic | SourceFault::DeletedTopic) => {
                (SCRATCH_TOPIC, Some(RETENTION_MS))
            }
            _ => return,
        };
        let topic = ConfigResource::Topic(topic.into());
        self.set(Side::East, topic, "retention.ms", retention).await;
    }

    /// The source keeps its records for ever, which the mirror may not have heard of.
    pub(super) async fn raise_retention(&self) -> Result<(), String> {
        let raise = async {
            let way = self.below(3);
            match way {
                0 => self.pause_all(Side::West).await,
                1 => self.cut_off(Side::East),
                _ => {}
            }
            let topic = ConfigResource::Topic(ORDERS_TOPIC.into());
            self.set(Side::East, topic, "retention.ms", Some(-1)).await;
            self.move_clocks().await;
            self.site(Side::East).net.heal();
            if way == 0 {
                self.resume_all(Side::West).await;
            }
        };
        step("the retention is not raised", raise).await?;
        self.count("retentions raised");
        Ok(())
    }

    /// The topic has no retention of its own in either cluster.
    pub(super) async fn lower_default(&self) -> Result<(), String> {
        let lower = async {
            let (all, name) = (ConfigResource::BrokerDefault, "log.retention.ms");
            self.set(Side::West, all.clone(), name, Some(1)).await;
            sleep(EXPIRY_TIME).await;
            self.set(Side::West, all, name, None).await;
        };
        step("the default is not changed", lower).await?;
        self.count("defaults lowered");
        Ok(())
    }

    /// The topic has no cleanup policy of its own at the source, which the mirror may not reach.
    pub(super) async fn compact_by_default(&self) -> Result<(), String> {
        let compact = async {
            // The mirror copies some segments first.
            sleep(EXPIRY_TIME).await;
            if self.chance(50) {
                self.cut_off(Side::East);
            }
            let (all, name) = (ConfigResource::BrokerDefault, "log.cleanup.policy");
            let policy = Some("compact".to_owned());
            self.set_text(Side::West, all.clone(), name, policy).await;
            sleep(EXPIRY_TIME).await;
            self.compact(Side::West);
            self.set_text(Side::West, all, name, None).await;
            self.site(Side::East).net.heal();
        };
        step("the default is not changed", compact).await?;
        // Compaction moves no log start, so the replicas are read again.
        for partition in self.partitions.lock().iter_mut() {
            partition.at_mut(Side::West).checked.clear();
        }
        self.observe();
        self.count("policies changed");
        Ok(())
    }

    /// For a while, all records of the first mirror are older than their retention by its clocks.
    pub(super) async fn move_clocks(&self) {
        note!(self.trace, "the clocks of West are ahead");
        for offset_ms in [2 * RETENTION_MS, 0] {
            for machine in &self.cluster(Side::West).machines {
                machine.set_clock_offset(offset_ms);
            }
            if offset_ms > 0 {
                sleep(EXPIRY_TIME).await;
            }
        }
        self.count("clocks moved");
    }

    async fn set(&self, side: Side, resource: ConfigResource, name: &str, value: Option<i64>) {
        let value = value.map(|it| it.to_string());
        self.set_text(side, resource, name, value).await;
    }

    async fn set_text(
        &self,
        side: Side,
        resource: ConfigResource,
        name: &str,
        value: Option<String>,
    ) {
        note!(self.trace, "{side:?}: {resource:?} gets {name}={value:?}");
        let changes = vec![(name.to_owned(), value)];
        let command = Command::SetConfigs { resource, changes };
        while self.cluster(side).propose(command.clone()).await.is_none() {
            sleep(POLL_INTERVAL).await;
        }
    }
}
