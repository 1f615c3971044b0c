//! Limits for the state that clients make a node hold, such as producers and groups.
//!
//! A limit first refuses the clients that have lately added much. The others can use a reserve above
//! it, so one careless application does not lock them out. `docs/operate/limits.md` has the rules.

mod clients;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

pub use self::clients::Client;
use self::clients::RecentGrowth;
use crate::io::rate_limited_log::RateLimitedLog;

static REFUSED: RateLimitedLog = RateLimitedLog::new("requests that a limit has refused");

/// A client has added much if that is this fraction of the limit.
const HEAVY_FRACTION: u64 = 16;
/// The time between two warnings that a limit is near.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// What a limit counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LimitKind {
    /// Pairs of a producer and a partition.
    ProducerStates,
    GroupBytes,
    TransactionBytes,
}

impl LimitKind {
    /// The name in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::ProducerStates => "producer_states",
            Self::GroupBytes => "group_bytes",
            Self::TransactionBytes => "transaction_bytes",
        }
    }

    pub const fn setting(self) -> &'static str {
        match self {
            Self::ProducerStates => "chronik.max.producer.states",
            Self::GroupBytes => "chronik.group.memory.bytes",
            Self::TransactionBytes => "chronik.transaction.memory.bytes",
        }
    }

    const fn unit(self) -> &'static str {
        match self {
            Self::ProducerStates => "pairs of a producer and a partition",
            Self::GroupBytes => "bytes of groups and offsets",
            Self::TransactionBytes => "bytes of transactional ids",
        }
    }

    const fn advice(self) -> &'static str {
        match self {
            Self::ProducerStates => "reuse producers instead of creating one for each request",
            Self::GroupBytes => "reuse group ids, and delete unused groups",
            Self::TransactionBytes => "reuse transactional ids",
        }
    }
}

/// How a request adds to the state. The more a running application depends on it, the later it is
/// refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Growth {
    /// A new group or transactional id.
    New,
    /// A producer's first batch in a partition. The node can't refuse those of the replicas that it
    /// follows, and they must not use up the reserve.
    Producer,
    /// A new member or offset of an existing group.
    Part,
    /// An existing member, offset or transaction may get larger.
    Change,
}

impl Growth {
    /// The use from which it is refused, in quarters of the limit.
    const fn refused_from(self, is_heavy: bool) -> u64 {
        match (self, is_heavy) {
            (Self::New | Self::Producer | Self::Part, true) => 4,
            (Self::New, false) => 5,
            (Self::Producer, false) | (Self::Change, true) => 8,
            (Self::Part | Self::Change, false) => 16,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the node holds {used} {}, and {} is {max}: {}", kind.unit(), kind.setting(), kind.advice())]
pub struct LimitReached {
    pub kind: LimitKind,
    pub used: u64,
    pub max: u64,
}

/// One limit of a node, and its use.
#[derive(Debug)]
pub struct Limit {
    kind: LimitKind,
    max: AtomicU64,
    used: AtomicU64,
    refusals: AtomicU64,
    recent: Mutex<RecentGrowth>,
    warned_at: Mutex<Option<Duration>>,
}

impl Limit {
    /// It refuses nothing until [`Self::set_max`] is called.
    pub fn new(kind: LimitKind) -> Arc<Self> {
        Arc::new(Self {
            kind,
            max: AtomicU64::new(u64::MAX),
            used: AtomicU64::default(),
            refusals: AtomicU64::default(),
            recent: Mutex::default(),
            warned_at: Mutex::default(),
        })
    }

    pub fn kind(&self) -> LimitKind {
        self.kind
    }

    pub fn max(&self) -> u64 {
        self.max.load(Ordering::Relaxed)
    }

    pub fn set_max(&self, max: u64) {
        self.max.store(max, Ordering::Relaxed);
    }

    pub fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }

    /// The number of refusals since the start.
    pub fn refusals(&self) -> u64 {
        self.refusals.load(Ordering::Relaxed)
    }

    /// Whether at least half of it is used. Below that, nothing is refused or noted.
    pub fn is_watched(&self) -> bool {
        self.used() >= self.max() / 2
    }

    /// Whether at least three quarters of it are used.
    pub fn is_near(&self) -> bool {
        self.used() >= self.max() - self.max() / 4
    }

    /// Decides whether a client may add to the state. `now` is of the monotonic clock.
    pub fn admit(
        &self,
        client: &Client,
        growth: Growth,
        now: Duration,
    ) -> Result<(), LimitReached> {
        let (kind, used, max) = (self.kind, self.used(), self.max());
        if used < max {
            return Ok(());
        }
        let heavy = (max / HEAVY_FRACTION).max(1);
        let mut recent = self.recent.lock();
        let added = recent.add(client, 0, now);
        if used.saturating_mul(4) < max.saturating_mul(growth.refused_from(added >= heavy)) {
            return Ok(());
        }
        if added >= heavy {
            // Keep its score high while it retries, or each decay would admit it to the reserve again.
            recent.add(client, (2 * heavy).saturating_sub(added), now);
        }
        drop(recent);
        self.refusals.fetch_add(1, Ordering::Relaxed);
        let reached = LimitReached { kind, used, max };
        if let Some(line) = REFUSED.line() {
            tracing::warn!(
                principal = client.principal.to_string(),
                address = %client.address,
                client_id = &*client.id,
                left_out = line.left_out(),
                "refused a request, because {reached}"
            );
        }
        Err(reached)
    }

    /// Notes what a client has added, and warns of it if the limit is near.
    pub fn record(&self, client: &Client, amount: u64, now: Duration) {
        if amount == 0 || !self.is_watched() {
            return;
        }
        let mut recent = self.recent.lock();
        let added = recent.add(client, amount, now);
        let mut warned_at = self.warned_at.lock();
        let is_due = warned_at.is_none_or(|at| now.saturating_sub(at) >= WARNING_INTERVAL);
        if self.is_near() && is_due && added >= recent.largest() {
            *warned_at = Some(now);
            let (kind, used, max) = (self.kind, self.used(), self.max());
            tracing::warn!(
                principal = client.principal.to_string(),
                address = %client.address,
                client_id = &*client.id,
                "a limit is near, and this client has lately added the most; {}",
                LimitReached { kind, used, max }
            );
        }
    }
}

/// A part of the use of a limit. It is given back when this is dropped.
#[derive(Debug, Default)]
pub struct Charge {
    /// `None` if it counts towards no limit.
    limit: Option<Arc<Limit>>,
    amount: u64,
}

impl Charge {
    pub fn new(limit: &Arc<Limit>) -> Self {
        Self {
            limit: Some(Arc::clone(limit)),
            amount: 0,
        }
    }

    pub fn limit(&self) -> Option<&Arc<Limit>> {
        self.limit.as_ref()
    }

    pub fn amount(&self) -> u64 {
        self.amount
    }

    /// Never fails: state that exists must be counted, also above the limit.
    pub fn set(&mut self, amount: u64) {
        if amount != self.amount
            && let Some(limit) = &self.limit
        {
            let change = amount.wrapping_sub(self.amount);
            limit.used.fetch_add(change, Ordering::Relaxed);
        }
        self.amount = amount;
    }

    /// Counts that a part of the state has changed its size.
    pub fn replace(&mut self, before: u64, after: u64) {
        self.set((self.amount + after).saturating_sub(before));
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}
