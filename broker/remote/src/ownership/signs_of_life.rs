//! The empty objects in `alive/`, by which a restore sees whether the owner of a prefix still runs. It
//! watches them change, so it needs neither a clock nor a way to the owner's nodes, and writes nothing.

use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_core::metadata::{Capability, Timeline};

use super::{NotOwner, Ownership, list_sorted, timelines};
use crate::keys;
use crate::proof::{ObjectReason, delete_proven};
use crate::store::{DELETE_BATCH, Store, StoreError};

/// The time between two signs, unless backups are more frequent.
pub(crate) const MAX_PERIOD: Duration = Duration::from_secs(10);
/// How often a node looks whether it has to begin writing them.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Requests that hang must end before a restore takes the silence for the end of the cluster.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);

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

    /// Whether the store has a later one. It needs one request, however many earlier ones there are.
    pub(crate) async fn any_after(store: &Store, known: Option<Self>) -> Result<bool, StoreError> {
        let key = known.as_ref().map(Self::key);
        let page = store.list_page(keys::ALIVE, key.as_deref()).await?;
        Ok(page.objects.iter().any(|it| Self::parse(&it.key) > known))
    }
}

impl Ownership {
    /// Writes the signs while `node` is the controller of the owner. That includes an owner whose store has
    /// lost objects, because it still reads its tiered topics from there. Never returns.
    pub(crate) async fn show_life(&self, node: NodeId) {
        let period = self.options.check_interval.min(MAX_PERIOD);
        let store = self.store.with_timeout(REQUEST_TIMEOUT);
        let mut last = None;
        loop {
            let is_its_turn = self.metadata.leader() == Some(node)
                && self.metadata.image().supports(Capability::SignsOfLife);
            let state = self.state();
            let timeline = match &state {
                Ok(timeline) => Some(*timeline),
                Err(
                    NotOwner::Missing { .. }
                    | NotOwner::Damaged { .. }
                    | NotOwner::PrefixInUse { .. },
                ) => self.metadata.image().writable_timeline(),
                Err(_) => None,
            };
            let Some(timeline) = timeline.filter(|_| is_its_turn) else {
                last = None;
                tokio::time::sleep(period.min(POLL_INTERVAL)).await;
                continue;
            };
            let next = tokio::time::sleep(period);
            let renew = async {
                if let Err(reason) = &state
                    && !has_written_to(&store, timeline, reason).await?
                {
                    return Ok(());
                }
                replace(&store, &mut last, timeline, period).await
            };
            if let Err(error) = renew.await
                && let Some(line) = FAILURES.line()
            {
                tracing::warn!(%error, left_out = line.left_out(), "cannot replace the object that shows a restore that this cluster still runs");
            }
            next.await;
        }
    }
}

/// Tells a store that has lost objects from a wrong URL, to which nothing may be written.
async fn has_written_to(
    store: &Store,
    timeline: Timeline,
    reason: &NotOwner,
) -> Result<bool, StoreError> {
    // A restored cluster whose timeline is lost finds the earlier one of its source.
    if matches!(reason, NotOwner::PrefixInUse { .. })
        && timelines(store).await?.pop() >= Some(timeline)
    {
        return Ok(false);
    }
    let signs = SignOfLife::list(store).await?;
    Ok(signs.iter().any(|sign| sign.timeline == timeline))
}

/// Writes the next sign, notes it in `last`, and deletes the earlier ones. Without `last`, the store is
/// asked for them. That also finds those whose deletion has failed.
async fn replace(
    store: &Store,
    last: &mut Option<SignOfLife>,
    timeline: Timeline,
    period: Duration,
) -> Result<(), StoreError> {
    let mut earlier = match last.take() {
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
    *last = Some(sign);
    // More of them would delay the next sign.
    let earlier = earlier.iter().take(DELETE_BATCH);
    let keys = earlier.map(|it| (it.key(), 0));
    delete_proven(store, keys, ObjectReason::OldSignOfLife(&sign.key())).await
}
