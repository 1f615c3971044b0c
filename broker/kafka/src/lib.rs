//! Serves Kafka clients.
//!
//! A [`listener`] accepts connections and spreads them over the network threads. The
//! [`handshake`] encrypts a connection and authenticates its client. A `connection`
//! cuts its bytes into requests and sends the responses in order. [`api`] has one file for each
//! API; its module doc explains how to add one. [`request_handler`] is the interface between the two.
//! The other modules belong to the connections, or hold what several APIs need.

mod acls;
pub mod api;
mod authentication;
pub mod authorization;
pub mod configs;
mod connection;
pub mod connection_quotas;
mod controller_client;
mod errors;
mod features;
pub mod fenced_brokers;
pub mod fetch_session;
mod group_requests;
pub mod handshake;
pub mod limits;
pub mod listener;
mod listener_context;
mod listener_view;
pub mod metrics;
pub mod offload;
mod open_sockets;
mod partition_reads;
mod pending_connections;
mod replica_lookup;
pub mod request_handler;
mod request_memory;
pub mod session;
pub mod share_partition;
mod share_requests;
#[cfg(test)]
pub(crate) mod test_controller;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod throttling;
pub mod topics;
mod transaction_requests;

use std::io;
use std::sync::Arc;

use chronik_base::ids::NodeId;
use chronik_base::io::clock::Clock;
use chronik_config::Settings;
use chronik_coordinator::producer_ids::ProducerIds;
use chronik_coordinator::{GroupCoordinator, ShareGroups, TransactionCoordinator};
use chronik_core::log::LogManager;
use chronik_core::metadata::MetadataPlane;
use chronik_core::metadata::quorum::QuorumView;
use chronik_core::stream::ReplicaManager;
use chronik_core::wal::GroupCommitWal;
use chronik_protocol::StrBytes;
use chronik_protocol::response_memory::ResponseMemory;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::connection_quotas::ConnectionQuotas;
use self::limits::ConnectionLimits;
use self::listener::Listener;
use self::metrics::ListenerMetrics;
use self::session::Session;
use self::throttling::{RequestThrottle, Throttler};
use crate::share_partition::SharePartitions;

/// The parts of this node that the API handlers use.
pub struct Broker {
    /// The id of this node.
    pub node: NodeId,
    /// The metadata plane.
    pub metadata: Arc<dyn MetadataPlane>,
    /// The state of the metadata plane's Raft group, as reported by its leader.
    pub quorum: Arc<dyn QuorumView>,
    /// The replicas on this node.
    pub partitions: Arc<ReplicaManager>,
    /// The logs on this node.
    pub logs: Arc<LogManager>,
    /// The WAL of the data plane. A Produce request waits until it has room.
    pub wal: Arc<GroupCommitWal>,
    /// True while the node serves no clients, because its disk has stalled and other nodes have taken
    /// over.
    pub withdrawn: watch::Receiver<bool>,
    /// The coordinator of consumer groups.
    pub groups: Arc<GroupCoordinator>,
    /// The coordinator of transactions.
    pub transactions: Arc<TransactionCoordinator>,
    /// The members and offsets of share groups.
    pub share_groups: Arc<ShareGroups>,
    /// The records that this node delivers to share groups.
    pub shares: Arc<SharePartitions>,
    /// Ids for idempotent producers.
    pub producer_ids: ProducerIds,
    /// Static and dynamic settings.
    pub settings: Arc<Settings>,
    /// What the authorizer has denied.
    pub audit: authorization::AuditLog,
    /// Fetch sessions (KIP-227).
    pub fetch_sessions: Arc<fetch_session::FetchSessionCache>,
    /// Threads for work that would block a network thread.
    pub offload: offload::OffloadPools,
    /// The memory for Fetch responses.
    pub response_memory: ResponseMemory,
    /// The fenced brokers that Metadata still lists for some clients.
    pub fenced_brokers: fenced_brokers::FencedBrokers,
    /// Applies client quotas.
    pub throttler: Arc<Throttler>,
    /// The node's clock.
    pub clock: Arc<dyn Clock>,
}

/// Serves the clients of `broker` until `stop` is cancelled. Changes of the dynamic settings apply
/// at once. `max_connections` is the number of connections for which there are file descriptors.
pub async fn serve(
    listeners: Vec<Listener>,
    broker: Arc<Broker>,
    max_connections: usize,
    metrics: Arc<ListenerMetrics>,
    stop: CancellationToken,
) -> io::Result<()> {
    let limits = ConnectionLimits {
        max_descriptors: max_connections,
        ..ConnectionLimits::from_settings(&broker.settings.static_broker_config())
    };
    let quotas = ConnectionQuotas::new(&limits);
    let handshakes: Vec<_> = listeners
        .iter()
        .map(|it| Arc::clone(&it.handshake))
        .collect();
    for handshake in &handshakes {
        handshake.attach(&broker, &metrics);
    }
    let reloads = handshakes
        .iter()
        .map(|it| Box::pin(it.reload_on_change(&metrics)));
    let serving = listener::serve(
        listeners,
        Arc::clone(&broker),
        limits,
        Arc::clone(&quotas),
        Arc::clone(&metrics),
        stop,
    );
    tokio::select! {
        biased;
        never = quotas.follow_settings(&broker, max_connections) => match never {},
        never = broker.fenced_brokers.follow(&*broker.metadata, &*broker.clock) => match never {},
        (never, ..) = futures::future::select_all(reloads) => match never {},
        served = serving => served,
    }
}

/// What a handler needs to know beside the body of the request.
pub struct RequestContext {
    /// This node.
    pub broker: Arc<Broker>,
    /// The requested API.
    pub api: &'static api::Api,
    /// The API version of the request.
    pub version: i16,
    /// `client.id`, or empty. Unlike the strings in the request, it can be stored without keeping
    /// the connection's receive buffer in memory.
    pub client_id: StrBytes,
    /// The client.
    pub session: Arc<Session>,
    /// The quotas of the client.
    pub throttle: RequestThrottle,
}
