//! What is known about the client of a connection.

use std::net::SocketAddr;
use std::sync::Arc;

use super::authentication::Reauthentication;
use super::authorization::DecisionCache;
use super::throttling::ConnectionThrottle;
use crate::metadata::ListenerId;
use crate::security::Principal;

/// The client of a connection. It exists from the end of the authentication on, and all requests
/// of the connection share it.
#[derive(Debug)]
pub struct Session {
    /// The listener that accepted the connection.
    pub listener: ListenerId,
    /// The address of the client.
    pub peer: SocketAddr,
    pub principal: Principal,
    /// `None` unless the session expires.
    pub(super) reauthentication: Option<Reauthentication>,
    pub(super) decisions: DecisionCache,
    pub(super) throttle: ConnectionThrottle,
}

impl Session {
    pub fn new(listener: ListenerId, peer: SocketAddr, principal: Principal) -> Self {
        Self {
            listener,
            peer,
            principal,
            reauthentication: None,
            decisions: DecisionCache::default(),
            throttle: ConnectionThrottle::default(),
        }
    }

    /// A client of a node that has one plaintext listener.
    pub fn anonymous(peer: SocketAddr) -> Arc<Self> {
        Arc::new(Self::new(ListenerId::UNNAMED, peer, Principal::anonymous()))
    }
}
