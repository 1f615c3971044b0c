//! Surveys suspect segments, and makes the metadata say what this node knows of its damage (rule 21).

use std::time::Duration;

use chronik_base::ids::TopicPartition;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use tokio::time::{sleep, timeout};

use super::{Repairs, on_disk};
use crate::metadata::{Command, Damage};
use crate::stream::isr_maintenance::REPLY_TIMEOUT;

/// The time between two looks at the damaged replicas.
const INTERVAL: Duration = Duration::from_millis(100);
/// Replicas in one command. The others follow in the next.
const MAX_REPORTS: usize = 1000;

static FAILURES: RateLimitedLog = RateLimitedLog::new("failed searches for damage");

impl Repairs {
    pub(super) async fn report_damage(&self) {
        let damaged = self.manager.logs.damaged_logs();
        let mut additions = damaged.additions();
        let mut waiters = Vec::new();
        loop {
            additions.mark_unchanged();
            waiters.extend(damaged.take_waiters());
            let mut replicas = Vec::new();
            for id in damaged.ids() {
                self.survey(&id).await;
                match self.unreported_damage(&id) {
                    // It stays for the next round, because a repair may overtake the report.
                    Some(damage) => replicas.push((id, damage)),
                    None => damaged.remove_unless(id, || self.needs_attention(&id)),
                }
            }
            replicas.truncate(MAX_REPORTS);
            if replicas.is_empty() {
                for waiter in std::mem::take(&mut waiters) {
                    // It may have stopped waiting.
                    let _ = waiter.send(());
                }
            } else {
                let command = Command::ReportDamage {
                    node: self.manager.node,
                    epoch: self.manager.broker_epoch,
                    replicas,
                };
                // The next image shows whether the command is still needed.
                let reply = timeout(REPLY_TIMEOUT, self.plane.propose(command)).await;
                tracing::debug!(?reply, "reported damage");
            }
            if damaged.ids().is_empty() {
                additions.changed().await.expect("the logs have the sender");
            } else {
                sleep(INTERVAL).await;
            }
        }
    }

    async fn survey(&self, id: &TopicPartition) {
        let Some(partition) = self.manager.get(id).filter(|it| it.log().is_damaged()) else {
            return;
        };
        if let Err(error) = on_disk(&partition, |it| Ok(it.log().survey_suspects()?)).await
            && let Some(line) = FAILURES.line()
        {
            tracing::warn!(topic = %partition.topic(), partition = %partition.index(), %error, left_out = line.left_out(), "cannot find out which records are damaged");
        }
    }

    /// What a replica has to report, if the metadata says something else.
    fn unreported_damage(&self, id: &TopicPartition) -> Option<Damage> {
        let damage = self.manager.get(id)?.damage();
        let image = self.plane.image();
        let registration = image.partition(id)?;
        let reported = registration.damaged_replica(self.manager.node);
        let is_known = reported.map_or(damage.is_none(), |it| it.damage == damage);
        let may_report = self.manager.signals.reports_damage()
            && registration.replicas.contains(&self.manager.node);
        (may_report && !is_known).then_some(damage)
    }

    fn needs_attention(&self, id: &TopicPartition) -> bool {
        let Some(partition) = self.manager.get(id) else {
            // It is opened again when its data directory is back.
            return self.manager.logs.get(id).is_some();
        };
        partition.log().is_damaged()
            || !partition.damage().is_none()
            || self.unreported_damage(id).is_some()
    }
}
