//! What is known about the client of a connection.

mod decision_cache;
mod idle_partitions;
mod quotas;
mod refused_batches;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use chronik_base::security::{Groups, Principal};
use chronik_core::metadata::ListenerId;

use self::decision_cache::DecisionCache;
pub(crate) use self::idle_partitions::{
    FetchConditions, IdlePartitions, MAX_AGE as MAX_IDLE_AGE, OrderedFetch,
};
use self::quotas::ConnectionThrottle;
pub(crate) use self::quotas::{ClientMeters, MeteredQuota};
use self::refused_batches::RefusedBatches;
use crate::common::missed_records::PendingResets;
use crate::diagnostics::{ClientTracker, Diagnostics};

/// The client of a connection. It exists from the end of the authentication on, and all requests
/// of the connection share it.
#[derive(Debug)]
pub struct Session {
    /// The listener that accepted the connection.
    pub listener: ListenerId,
    /// The address of the client.
    pub peer: SocketAddr,
    pub principal: Principal,
    /// Those of the latest login.
    groups: parking_lot::Mutex<Groups>,
    /// Whether the client is a caller of the admin port. See [`crate::admin_port`].
    pub(super) is_admin_port: bool,
    /// Set by ApiVersions. See [`crate::common::fenced_brokers`].
    pub(super) is_librdkafka: AtomicBool,
    /// Set when the connection is closed, so that pending responses can be skipped.
    pub(super) has_ended: AtomicBool,
    pub(super) decisions: DecisionCache,
    pub(super) throttle: ConnectionThrottle,
    pub(super) refused_batches: RefusedBatches,
    /// Of the Fetch requests without a fetch session.
    pub(super) idle_partitions: parking_lot::Mutex<IdlePartitions>,
    pub(super) pending_resets: parking_lot::Mutex<PendingResets>,
    /// Spares other fetches that lock.
    pub(super) has_pending_resets: AtomicBool,
    /// `None` unless the web console is on.
    pub(super) tracker: Option<ClientTracker>,
}

impl Session {
    pub fn new(listener: ListenerId, peer: SocketAddr, principal: Principal) -> Self {
        Self {
            listener,
            peer,
            principal,
            groups: parking_lot::Mutex::default(),
            is_admin_port: false,
            is_librdkafka: AtomicBool::new(false),
            has_ended: AtomicBool::new(false),
            decisions: DecisionCache::default(),
            throttle: ConnectionThrottle::default(),
            refused_batches: RefusedBatches::default(),
            idle_partitions: parking_lot::Mutex::default(),
            pending_resets: parking_lot::Mutex::default(),
            has_pending_resets: AtomicBool::new(false),
            tracker: None,
        }
    }

    pub(crate) fn groups(&self) -> Groups {
        self.groups.lock().clone()
    }

    /// No other request of the connection may be running, or it could cache a decision for the former groups.
    pub(crate) fn set_groups(&self, groups: Groups) {
        *self.groups.lock() = groups;
        self.decisions.clear();
    }

    pub(crate) fn listener_name(&self) -> &str {
        self.listener.name.as_deref().unwrap_or("PLAINTEXT")
    }

    /// Lists the client among those of the node, unless it is listed already.
    pub(crate) fn track(&mut self, diagnostics: &Arc<Diagnostics>) -> &ClientTracker {
        let tracker = self.tracker.take();
        let tracker = tracker.unwrap_or_else(|| {
            let principal = self.principal.clone();
            ClientTracker::new(diagnostics, principal, self.peer.ip(), self.listener_name())
        });
        self.tracker.insert(tracker)
    }

    /// A client of a node that has one plaintext listener.
    pub fn anonymous(peer: SocketAddr) -> Arc<Self> {
        Arc::new(Self::new(ListenerId::UNNAMED, peer, Principal::anonymous()))
    }
}
