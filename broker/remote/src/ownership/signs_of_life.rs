//! The empty objects in `alive/`, by which a restore sees whether the owner of a prefix still runs. It
//! watches them change, so it needs neither a clock nor a way to the owner's nodes, and writes nothing.

use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_core::metadata::{ClusterVersion, Timeline};

use super::{Ownership, list_sorted};
use crate::keys;
use crate::store::{Store, StoreError};

/// The time between two signs, unless backups are more frequent.
pub(crate) const MAX_PERIOD: Duration = Duration::from_secs(10);
/// How often a node looks whether it has to begin writing them.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

static FAILURES: RateLimitedLog = RateLimitedLog::new("failed signs of life");

/// Later ones are greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SignOfLife {
    pub timeline: Timeline,
    sequence: u64,
    /// The time until the next one.
    pub period: Duration,
}

impl SignOfLife {
    fn key(&self) -> String {
        let (timeline, period_ms) = (self.timeline.get(), self.period.as_millis());
        format!(
            "{}{timeline:06}-{:016}-{period_ms}",
            keys::ALIVE,
            self.sequence
        )
    }

    fn parse(key: &str) -> Option<Self> {
        let (timeline, rest) = key.strip_prefix(keys::ALIVE)?.split_once('-')?;
        let (sequence, period_ms) = rest.split_once('-')?;
        let sign = Self {
            timeline: Timeline::new(timeline.parse().ok()?)?,
            sequence: sequence.parse().ok()?,
            period: Duration::from_millis(period_ms.parse::<u32>().ok()?.into()),
        };
        (sign.key() == key).then_some(sign)
    }

    /// Oldest first. Usually there is one.
    pub(crate) async fn list(store: &Store) -> Result<Vec<Self>, StoreError> {
        list_sorted(store, keys::ALIVE, Self::parse).await
    }
}

impl Ownership {
    /// Writes the signs while `node` is the controller of the owner. Never returns.
    pub(crate) async fn show_life(&self, node: NodeId) {
        let period = self.options.check_interval.min(MAX_PERIOD);
        let mut last = None;
        loop {
            let is_its_turn = self.metadata.leader() == Some(node)
                && self.metadata.image().cluster_version() >= ClusterVersion::INTEGRITY;
            let Some(timeline) = self.state().ok().filter(|_| is_its_turn) else {
                last = None;
                tokio::time::sleep(period.min(POLL_INTERVAL)).await;
                continue;
            };
            let next = tokio::time::sleep(period);
            match replace(&self.store, last.take(), timeline, period).await {
                Ok(sign) => last = Some(sign),
                Err(error) => {
                    if let Some(line) = FAILURES.line() {
                        tracing::warn!(%error, left_out = line.left_out(), "cannot renew the object that shows a restore that this cluster still runs");
                    }
                }
            }
            next.await;
        }
    }
}

/// Writes the next sign, and deletes the earlier ones. Without `last`, the store is asked for them.
async fn replace(
    store: &Store,
    last: Option<SignOfLife>,
    timeline: Timeline,
    period: Duration,
) -> Result<SignOfLife, StoreError> {
    let mut earlier = match last {
        Some(last) => vec![last],
        None => SignOfLife::list(store).await?,
    };
    // This node may not have noticed yet that the prefix was taken over.
    earlier.retain(|sign| sign.timeline <= timeline);
    let sign = SignOfLife {
        timeline,
        sequence: earlier.last().map_or(0, |it| it.sequence.saturating_add(1)),
        period,
    };
    store.put(&sign.key(), Vec::new()).await?;
    let earlier: Vec<String> = earlier.iter().map(SignOfLife::key).collect();
    store.delete(&earlier).await?;
    Ok(sign)
}
