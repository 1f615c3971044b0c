//! Accepts client connections, up to the limits, and closes them when the node shuts down.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::connection::{CloseReason, Connection};
use super::connection_quotas::{ConnectionQuotas, ConnectionSlot, QuotaExceeded};
use super::limits::ConnectionLimits;
use super::listener_context::{ListenerContext, ListenerEvent};
use super::metrics::{ListenerMetrics, ReasonLabel};
use super::network_threads::NetworkThreads;
use super::request_handler::ApiRequestHandler;
use super::request_memory::RequestMemory;
use super::session::Session;
use crate::config::BrokerConfig;
use crate::io::flood::RateLimitedLog;
use crate::io::net::listen::{ListenOptions, listen};
use crate::io::propagate_panic;

static ACCEPT_FAILURES: RateLimitedLog =
    RateLimitedLog::new("connections that could not be accepted");
static DELAYED_CONNECTIONS: RateLimitedLog =
    RateLimitedLog::new("connections that wait because there are too many");
static CLIENT_ERRORS: RateLimitedLog =
    RateLimitedLog::new("connections closed because of client errors");

/// How long to wait before accepting again when the process has no free file descriptor.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The socket options that the settings of the node define. As in Kafka, −1 leaves the size of a
/// buffer to the system, and idle connections are probed.
pub fn listen_options(settings: &BrokerConfig) -> ListenOptions {
    ListenOptions {
        backlog: settings.socket_listen_backlog_size.max(1) as u32,
        receive_buffer_bytes: u32::try_from(settings.socket_receive_buffer_bytes).ok(),
        send_buffer_bytes: u32::try_from(settings.socket_send_buffer_bytes).ok(),
        keepalive: true,
    }
}

/// A socket that is bound and not served yet.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    addr: SocketAddr,
}

impl Listener {
    /// Binds the address. With port 0 the system chooses a free port.
    pub fn bind(addr: SocketAddr, options: &ListenOptions) -> io::Result<Self> {
        let socket = listen(addr, options)?;
        let addr = socket.local_addr()?;
        Ok(Self { socket, addr })
    }

    /// The bound address.
    pub fn local_addr(&self) -> SocketAddr {
        self.addr
    }

    /// Serves clients until `stop` is cancelled. Running requests then have
    /// `ConnectionLimits::shutdown_grace` to finish. Fails if the network threads cannot be
    /// started.
    ///
    /// As in Kafka, a connection beyond `max.connections` waits until another one is closed, and
    /// the clients after it wait in the backlog. A connection beyond `max.connections.per.ip` is
    /// closed.
    pub async fn serve<H: ApiRequestHandler>(
        self,
        handler: H,
        limits: ConnectionLimits,
        quotas: Arc<ConnectionQuotas>,
        metrics: Arc<ListenerMetrics>,
        stop: CancellationToken,
    ) -> io::Result<()> {
        let threads = NetworkThreads::start()?;
        let memory = RequestMemory::new(&limits);
        let context = Arc::new(ListenerContext {
            handler,
            limits,
            memory,
            metrics,
            close_signal: Default::default(),
        });
        let mut apis_changed = context.handler.apis_changed();
        let mut connections = JoinSet::new();
        // The connection that was accepted last, until it is served or closed.
        let mut next: Option<(TcpStream, SocketAddr)> = None;
        loop {
            if let Some((stream, peer)) = next.take() {
                match quotas.acquire(peer.ip()) {
                    Ok(slot) => {
                        serve_connection(&context, slot, &threads, &mut connections, stream, peer);
                    }
                    Err(exceeded @ QuotaExceeded::MaxConnections) => {
                        if let Some(line) = DELAYED_CONNECTIONS.line() {
                            tracing::warn!(%peer, left_out = line.left_out(), "new connections wait: {exceeded}");
                        }
                        next = Some((stream, peer));
                    }
                    Err(exceeded @ QuotaExceeded::MaxConnectionsPerIp) => {
                        tracing::debug!(%peer, "connection rejected: {exceeded}");
                        let reason = ReasonLabel::MaxConnectionsPerIp;
                        context.metrics.connection_rejected(reason);
                    }
                }
            }
            tokio::select! {
                accepted = self.socket.accept(), if next.is_none() => match accepted {
                    // An IPv4 client of an IPv6 socket has a mapped address.
                    Ok((stream, peer)) => {
                        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                        next = Some((stream, peer));
                    }
                    Err(error) => {
                        if let Some(line) = ACCEPT_FAILURES.line() {
                            tracing::warn!(%error, left_out = line.left_out(), "failed to accept a connection");
                        }
                        tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                    }
                },
                () = &mut apis_changed => {
                    apis_changed = context.handler.apis_changed();
                    tracing::info!("closing client connections, so that clients learn the new APIs");
                    context.close_signal.swap(Arc::default()).trigger(ListenerEvent::Upgrade);
                }
                () = quotas.changed(), if next.is_some() => {}
                Some(ended) = connections.join_next() => drop(propagate_panic(ended)),
                () = stop.cancelled() => break,
            }
        }
        drop((self.socket, next));
        context.close_signal.load().trigger(ListenerEvent::Shutdown);
        let finished = async {
            while let Some(ended) = connections.join_next().await {
                propagate_panic(ended);
            }
        };
        if tokio::time::timeout(context.limits.shutdown_grace, finished)
            .await
            .is_err()
        {
            tracing::warn!("some requests did not finish before the shutdown timeout");
            connections.shutdown().await;
        }
        Ok(())
    }
}

fn serve_connection<H: ApiRequestHandler>(
    context: &Arc<ListenerContext<H>>,
    slot: ConnectionSlot,
    threads: &NetworkThreads,
    connections: &mut JoinSet<()>,
    stream: TcpStream,
    peer: SocketAddr,
) {
    // This only fails on a broken socket. The first read reports that.
    let _ = stream.set_nodelay(true);
    context.metrics.accepted.inc();
    context.metrics.connections.inc();
    let context = Arc::clone(context);
    let (thread, assignment) = threads.least_loaded();
    connections.spawn_on(
        async move {
            let metrics = Arc::clone(&context.metrics);
            let (reason, unfinished) = match move_to_this_runtime(stream) {
                Ok(stream) => {
                    Connection::new(context, stream, Session::anonymous(peer))
                        .serve()
                        .await
                }
                Err(error) => (CloseReason::Network(error), None),
            };
            drop((slot, assignment));
            metrics.connections.dec();
            metrics.connection_closed(reason.label());
            log_closed(&reason, peer);
            if let Some(unfinished) = unfinished {
                unfinished.await;
            }
        },
        thread,
    );
}

/// Moves a socket from the runtime that accepted it to the runtime of the caller.
fn move_to_this_runtime(stream: TcpStream) -> io::Result<TcpStream> {
    TcpStream::from_std(stream.into_std()?)
}

/// Logs client errors as warnings, with a rate limit. Other reasons are normal.
fn log_closed(reason: &CloseReason, peer: SocketAddr) {
    if let ReasonLabel::BadRequest | ReasonLabel::Slow = reason.label()
        && let Some(line) = CLIENT_ERRORS.line()
    {
        tracing::warn!(%peer, left_out = line.left_out(), "connection closed: {reason}");
    } else {
        tracing::debug!(%peer, "connection closed: {reason}");
    }
}
