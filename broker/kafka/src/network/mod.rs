//! Client connections, from the socket to the request handler.
//!
//! A [`listener`] accepts connections on a [`port`], within the [`limits`] and [`connection_quotas`],
//! and spreads them over the network threads. The [`handshake`] encrypts a connection and
//! authenticates its client. A `connection` cuts its bytes into requests and sends the responses in
//! order. The `scheduler` of a thread lets its connections take turns. The web console has connections that are [`in_process`].

pub(crate) mod connection;
pub mod connection_quotas;
pub mod handshake;
pub mod in_process;
pub mod limits;
pub mod listener;
pub(crate) mod listener_context;
mod open_sockets;
mod pending_connections;
pub mod pool_sizes;
pub mod port;
pub(crate) mod request_memory;
pub(crate) mod scheduler;

use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::connection_quotas::ConnectionQuotas;
use self::limits::{ConnectionLimits, UNSENT_SOCKET_BYTES};
use self::listener::NetworkThreads;
use self::port::KafkaPort;
use crate::Broker;
use crate::metrics::ListenerMetrics;

/// One of so many bytes of the node's memory may be unsent in well-filled sockets.
const SOCKET_MEMORY_DIVISOR: u64 = 16;

/// Serves the clients of `broker` until `stop` is cancelled. Changes of the dynamic settings apply
/// at once. `max_connections` is the number of connections for which there are file descriptors.
/// `shared_thread` is an event loop that serves as the first network thread.
///
/// The future is boxed, so that the code of connections is compiled with this crate and at its
/// optimisation level. The body of an `async fn` is compiled in the crate that awaits it.
pub fn serve(
    ports: Vec<KafkaPort>,
    broker: Arc<Broker>,
    max_connections: usize,
    shared_thread: Option<Handle>,
    metrics: Arc<ListenerMetrics>,
    stop: CancellationToken,
) -> BoxFuture<'static, io::Result<()>> {
    Box::pin(async move {
        let sizes = broker.settings.pool_sizes(&broker.metadata.image());
        let (thread_count, count) = watch::channel(sizes.network_threads);
        let threads = NetworkThreads {
            count,
            shared: shared_thread,
        };
        let limits = ConnectionLimits {
            max_descriptors: max_connections,
            max_queued_bytes: sizes.request_bytes,
            max_queued_large_bytes: sizes.large_request_bytes,
            max_filled_sockets: (sizes.resources.memory_bytes / SOCKET_MEMORY_DIVISOR) as usize
                / UNSENT_SOCKET_BYTES,
            ..ConnectionLimits::from_settings(&broker.settings.static_broker_config())
        };
        let quotas = ConnectionQuotas::new(&limits);
        let handshakes: Vec<_> = ports.iter().map(|it| Arc::clone(&it.handshake)).collect();
        for handshake in &handshakes {
            handshake.attach(&broker, &metrics);
        }
        let reloads = handshakes
            .iter()
            .map(|it| Box::pin(it.reload_on_change(&metrics)));
        let serving = listener::serve(
            ports,
            Arc::clone(&broker),
            limits,
            Arc::clone(&quotas),
            threads,
            Arc::clone(&metrics),
            stop,
        );
        tokio::select! {
            biased;
            never = quotas.follow_settings(&broker, max_connections, &metrics) => match never {},
            never = pool_sizes::follow_settings(&broker, sizes, thread_count) => match never {},
            never = broker.fenced_brokers.follow(&*broker.metadata, &*broker.clock) => match never {},
            (never, ..) = futures::future::select_all(reloads) => match never {},
            served = serving => served,
        }
    })
}
