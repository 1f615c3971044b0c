//! The connections whose clients have not authenticated yet.
//!
//! Anyone can open them, so they must not keep other clients out. When there is no room for a new
//! connection, the oldest one from the address that has the most is closed.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// A younger connection is not evicted. Otherwise clients that all connect at once would evict each
/// other before any of them has authenticated.
pub(crate) const MIN_AGE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct PendingConnections {
    max: usize,
    state: Mutex<State>,
    /// Notified when a connection leaves.
    left: Notify,
}

#[derive(Debug, Default)]
struct State {
    count: usize,
    next_id: u64,
    /// The connections of each address by their ids, so the oldest is first.
    by_ip: HashMap<IpAddr, BTreeMap<u64, Entry>>,
}

#[derive(Debug)]
struct Entry {
    since: Instant,
    evicted: CancellationToken,
}

impl PendingConnections {
    pub(crate) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self {
            max,
            state: Mutex::default(),
            left: Notify::new(),
        })
    }

    pub(crate) fn is_full(&self) -> bool {
        self.state.lock().count >= self.max
    }

    /// Counts a connection until the result is dropped.
    pub(crate) fn add(self: &Arc<Self>, ip: IpAddr) -> PendingConnection {
        let evicted = CancellationToken::new();
        let entry = Entry {
            since: Instant::now(),
            evicted: evicted.clone(),
        };
        let mut state = self.state.lock();
        let id = state.next_id;
        state.next_id += 1;
        state.count += 1;
        state.by_ip.entry(ip).or_default().insert(id, entry);
        PendingConnection {
            all: Arc::clone(self),
            ip,
            id,
            evicted,
        }
    }

    /// Evicts a connection once it is old enough. Resolves when any connection has left, or never
    /// if there is none. Only one task may call it.
    pub(crate) async fn make_room(&self) {
        let evict = async {
            if let Some((since, evicted)) = self.next_to_evict() {
                tokio::time::sleep_until(since + MIN_AGE).await;
                evicted.cancel();
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = self.left.notified() => {}
            () = evict => {}
        }
    }

    fn next_to_evict(&self) -> Option<(Instant, CancellationToken)> {
        let state = self.state.lock();
        let oldest_of_each = state.by_ip.values().filter_map(|connections| {
            let (id, oldest) = connections.first_key_value()?;
            Some(((connections.len(), std::cmp::Reverse(id)), oldest))
        });
        let (_, oldest) = oldest_of_each.max_by_key(|(rank, _)| *rank)?;
        Some((oldest.since, oldest.evicted.clone()))
    }
}

/// A connection that `PendingConnections` counts.
#[derive(Debug)]
pub(crate) struct PendingConnection {
    all: Arc<PendingConnections>,
    ip: IpAddr,
    id: u64,
    evicted: CancellationToken,
}

impl PendingConnection {
    /// Resolves when the connection must be closed.
    pub(crate) async fn evicted(&self) {
        self.evicted.cancelled().await;
    }
}

impl Drop for PendingConnection {
    fn drop(&mut self) {
        let mut state = self.all.state.lock();
        state.count -= 1;
        if let Some(connections) = state.by_ip.get_mut(&self.ip) {
            connections.remove(&self.id);
            if connections.is_empty() {
                state.by_ip.remove(&self.ip);
            }
        }
        drop(state);
        self.all.left.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_oldest_connection_of_the_address_with_the_most_is_evicted() {
        let pending = PendingConnections::new(3);
        let (one, other) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([127, 0, 0, 2]));
        let (slow, oldest, newest) = (pending.add(one), pending.add(other), pending.add(other));
        assert!(pending.is_full());
        let since = Instant::now();
        let closed = async {
            oldest.evicted().await;
            drop(oldest);
        };
        tokio::join!(pending.make_room(), closed);
        assert_eq!(since.elapsed(), MIN_AGE);
        assert!(!pending.is_full());
        for kept in [slow, newest] {
            assert!(kept.evicted().now_or_never().is_none());
        }
        assert!(pending.state.lock().by_ip.is_empty());
    }
}
