//! Accepts client connections on all listeners, up to the limits, and closes them when the node
//! shuts down. The listeners share their threads, limits and memory.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use chronik_base::io::propagate_panic;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_core::wal::EventLoops;
use tokio::net::TcpStream;
use tokio::runtime::{self, Handle};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::connection::Connection;
use super::connection_quotas::{ConnectionQuotas, ConnectionSlot, QuotaExceeded};
use super::handshake::{ClientStream, Handshake};
use super::limits::ConnectionLimits;
use super::listener_context::ListenerContext;
use super::open_sockets::OpenSockets;
use super::pending_connections::{PendingConnection, PendingConnections};
use super::port::KafkaPort;
use super::request_memory::RequestMemory;
use super::scheduler::{Phase, Scheduler};
use crate::close_reason::{CloseReason, ListenerEvent};
use crate::diagnostics::{Diagnostics, Refusal};
use crate::metrics::{ListenerMetrics, ReasonLabel};
use crate::request_handler::{ApiRequestHandler, ResponseFuture};

static ACCEPT_FAILURES: RateLimitedLog =
    RateLimitedLog::new("connections that could not be accepted");
static DELAYED_CONNECTIONS: RateLimitedLog =
    RateLimitedLog::new("connections that wait because there are too many");
static CLIENT_ERRORS: RateLimitedLog =
    RateLimitedLog::new("connections closed because of client errors");
static FAILED_HANDSHAKES: RateLimitedLog =
    RateLimitedLog::new("connections closed because their handshake failed");

/// How long to wait before accepting again when the process has no free file descriptor.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The most connections that are held because their address has exceeded its quota. Further ones
/// are closed at once, so that they do not use up the file descriptors.
const MAX_HELD_CONNECTIONS: usize = 64;

/// The event loops that serve connections.
pub struct NetworkThreads {
    /// Their number, which may change.
    pub count: watch::Receiver<usize>,
    /// An event loop that runs already, and counts as the first of them.
    pub shared: Option<Handle>,
}

/// A connection that was accepted and is not served yet.
struct AcceptedSocket {
    stream: TcpStream,
    peer: SocketAddr,
    handshake: Arc<Handshake>,
}

/// Serves clients until `stop` is cancelled. Running requests then have
/// `ConnectionLimits::shutdown_grace` to finish. The ports must listen already. Fails if the network
/// threads cannot be started, or if a port cannot listen again after a stall of the disk.
///
/// As in Kafka, a connection beyond `max.connections` waits until another one is closed, and the
/// clients after it wait in the backlog. A connection beyond `max.connections.per.ip` is closed.
pub async fn serve<H: ApiRequestHandler>(
    mut ports: Vec<KafkaPort>,
    handler: H,
    limits: ConnectionLimits,
    quotas: Arc<ConnectionQuotas>,
    threads: NetworkThreads,
    metrics: Arc<ListenerMetrics>,
    stop: CancellationToken,
) -> io::Result<()> {
    let (mut threads, shared) = (threads.count, threads.shared);
    let thread_count = *threads.borrow_and_update();
    let event_loops =
        EventLoops::start_sharing("kafka", thread_count, shared).map_err(|error| {
            io::Error::other(format!("cannot start the threads for connections: {error}"))
        })?;
    let memory = RequestMemory::new(&limits);
    metrics.request_memory.get_or_init(|| {
        let memory = memory.clone();
        Box::new(move || memory.usage())
    });
    let mut connections = Connections {
        tasks: JoinSet::new(),
        threads: event_loops,
        schedulers: HashMap::new(),
        pending: PendingConnections::new(limits.max_pending_connections),
        held: Arc::new(Semaphore::new(MAX_HELD_CONNECTIONS)),
        quotas: Arc::clone(&quotas),
        sockets: OpenSockets::new(limits.max_descriptors),
        withdrawn: handler.withdrawn(),
        context: Arc::new(ListenerContext {
            handler,
            memory,
            limits,
            metrics,
            close_signal: Default::default(),
        }),
    };
    let (context, pending) = (
        Arc::clone(&connections.context),
        Arc::clone(&connections.pending),
    );
    let mut apis_changed = context.handler.apis_changed();
    let mut withdrawn = context.handler.withdrawn();
    // The disk may have stalled already.
    withdrawn.mark_changed();
    // The connection that was accepted last, until it is served or closed.
    let mut next: Option<AcceptedSocket> = None;
    let outcome = loop {
        next = next.and_then(|accepted| connections.admit(accepted));
        tokio::select! {
            accepted = accept(&mut ports, &quotas), if next.is_none() => match accepted {
                Ok(accepted) => next = Some(accepted),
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
            Ok(()) = withdrawn.changed() => {
                if *withdrawn.borrow_and_update() {
                    // In this order, because clients connect again at once.
                    ports.iter_mut().for_each(KafkaPort::stop_listening);
                    connections.abandon_all();
                } else if let Err(error) = ports.iter_mut().try_for_each(KafkaPort::listen) {
                    break Err(error);
                }
            }
            Ok(()) = threads.changed() => {
                let count = *threads.borrow_and_update();
                if let Err(error) = connections.threads.resize(count) {
                    tracing::error!(%error, count, "cannot start more network threads");
                }
            }
            () = quotas.changed(), if next.is_some() => {}
            () = pending.make_room(), if next.is_some() => {}
            Some(ended) = connections.tasks.join_next() => drop(propagate_panic(ended)),
            () = stop.cancelled() => break Ok(()),
        }
    };
    drop((ports, next));
    connections.close().await;
    outcome
}

/// Accepts the next connection. The listeners take turns, so that a flood on one of them does not
/// stop the others.
async fn accept(ports: &mut [KafkaPort], quotas: &ConnectionQuotas) -> io::Result<AcceptedSocket> {
    if let Some(until) = quotas.paused_until() {
        if let Some(line) = DELAYED_CONNECTIONS.line() {
            let left_out = line.left_out();
            tracing::warn!(
                left_out,
                "new connections wait: max.connection.creation.rate is reached"
            );
        }
        tokio::time::sleep_until(until).await;
    }
    std::future::poll_fn(|cx| {
        for _ in 0..ports.len() {
            ports.rotate_left(1);
            if let Poll::Ready((stream, peer)) = ports[0].poll_accept(cx)? {
                // An IPv4 client of an IPv6 socket has a mapped address.
                let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                let handshake = Arc::clone(&ports[0].handshake);
                return Poll::Ready(Ok(AcceptedSocket {
                    stream,
                    peer,
                    handshake,
                }));
            }
        }
        Poll::Pending
    })
    .await
}

/// The open connections of all listeners.
struct Connections<H> {
    tasks: JoinSet<()>,
    threads: EventLoops,
    /// One for each of the threads.
    schedulers: HashMap<runtime::Id, Arc<Scheduler>>,
    pending: Arc<PendingConnections>,
    held: Arc<Semaphore>,
    quotas: Arc<ConnectionQuotas>,
    sockets: Arc<OpenSockets>,
    withdrawn: watch::Receiver<bool>,
    context: Arc<ListenerContext<H>>,
}

impl<H: ApiRequestHandler> Connections<H> {
    /// Closes all connections without waiting for their requests.
    fn abandon_all(&self) {
        let close_signal = self.context.close_signal.swap(Arc::default());
        close_signal.trigger(ListenerEvent::DiskStalled);
        self.sockets.shut_down_all();
    }

    /// Serves or closes a connection. Returns it if it has to wait for room.
    fn admit(&mut self, accepted: AcceptedSocket) -> Option<AcceptedSocket> {
        let peer = accepted.peer;
        if *self.withdrawn.borrow() {
            tracing::debug!(%peer, "connection rejected: {}", ListenerEvent::DiskStalled);
            let reason = ReasonLabel::DiskStalled;
            self.context.metrics.connection_rejected(reason);
            // A reset: franz-go takes an orderly end for a wrong TLS setting, and fails its records.
            if let Err(error) = accepted.stream.set_zero_linger() {
                tracing::debug!(%peer, %error, "cannot reset the connection");
            }
            return None;
        }
        if accepted.handshake.is_required() && self.pending.is_full() {
            log_delayed(peer, &"too many clients have not authenticated yet");
            return Some(accepted);
        }
        match self.quotas.acquire(peer.ip()) {
            Ok(slot) => match self.context.handler.admit_connection(peer.ip()) {
                Ok(()) => {
                    self.quotas.record_creation();
                    self.spawn(accepted, slot);
                }
                Err(pause) => self.close_after(pause, accepted),
            },
            Err(exceeded @ QuotaExceeded::MaxConnections) => {
                log_delayed(peer, &exceeded);
                return Some(accepted);
            }
            Err(exceeded @ QuotaExceeded::MaxConnectionsPerIp) => {
                tracing::debug!(%peer, "connection rejected: {exceeded}");
                let diagnostics = self.context.handler.diagnostics();
                record_refusal(diagnostics, peer, &accepted.handshake, &exceeded, None);
                let reason = ReasonLabel::MaxConnectionsPerIp;
                self.context.metrics.connection_rejected(reason);
            }
        }
        None
    }

    /// Closes a connection whose address has exceeded its quota.
    fn close_after(&mut self, pause: Duration, accepted: AcceptedSocket) {
        let (stream, peer) = (accepted.stream, accepted.peer);
        let cause = "connection_creation_rate is reached";
        tracing::debug!(%peer, "connection rejected: {cause}");
        let diagnostics = self.context.handler.diagnostics();
        record_refusal(diagnostics, peer, &accepted.handshake, &cause, None);
        let reason = ReasonLabel::ConnectionCreationRate;
        self.context.metrics.connection_rejected(reason);
        let Ok(permit) = Arc::clone(&self.held).try_acquire_owned() else {
            return;
        };
        let close_signal = self.context.close_signal.load_full();
        self.tasks.spawn(async move {
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                _ = close_signal.triggered() => {}
            }
            drop((stream, permit));
        });
    }

    fn spawn(&mut self, accepted: AcceptedSocket, slot: ConnectionSlot) {
        // This only fails on a broken socket. The first read reports that.
        let _ = accepted.stream.set_nodelay(true);
        let (peer, handshake) = (accepted.peer, Arc::clone(&accepted.handshake));
        let pending = handshake.is_required().then(|| self.pending.add(peer.ip()));
        let context = Arc::clone(&self.context);
        let metrics = Arc::clone(&context.metrics);
        let diagnostics = context.handler.diagnostics().cloned();
        metrics.accepted.inc();
        metrics.connections.inc();
        let socket = self.sockets.add(&accepted.stream);
        let (thread, assignment) = self.threads.least_loaded();
        let scheduler = Arc::clone(self.schedulers.entry(thread.id()).or_default());
        let connection = async move {
            let served = serve_connection(context, &scheduler, accepted, pending, slot).await;
            let (reason, unfinished) = served.unwrap_or_else(|reason| (reason, None));
            drop((socket, assignment));
            metrics.connections.dec();
            metrics.connection_closed(reason.label());
            log_closed(&reason, peer, handshake.listener_name());
            if reason.is_refusal() {
                record_refusal(
                    diagnostics.as_ref(),
                    peer,
                    &handshake,
                    &reason,
                    reason.client_id(),
                );
            }
            if let Some(unfinished) = unfinished {
                scheduler.run(Phase::Requests, unfinished).await;
            }
        };
        self.tasks.spawn_on(connection, thread);
    }

    async fn close(mut self) {
        if *self.withdrawn.borrow() {
            self.abandon_all();
        }
        self.context
            .close_signal
            .load()
            .trigger(ListenerEvent::Shutdown);
        let finished = async {
            while let Some(ended) = self.tasks.join_next().await {
                propagate_panic(ended);
            }
        };
        let grace = self.context.limits.shutdown_grace;
        if tokio::time::timeout(grace, finished).await.is_err() {
            tracing::warn!("some requests did not finish before the shutdown timeout");
            self.sockets.shut_down_all();
            self.tasks.shutdown().await;
        }
        self.threads.stop().await;
    }
}

/// Runs the handshake, then the requests. Returns what `Connection::serve` returns, or the reason
/// for which the handshake ended.
async fn serve_connection<H: ApiRequestHandler>(
    context: Arc<ListenerContext<H>>,
    scheduler: &Arc<Scheduler>,
    AcceptedSocket {
        stream,
        peer,
        handshake,
    }: AcceptedSocket,
    pending: Option<PendingConnection>,
    slot: ConnectionSlot,
) -> Result<(CloseReason, Option<ResponseFuture>), CloseReason> {
    // The socket still belongs to the runtime that accepted it.
    let stream = TcpStream::from_std(stream.into_std()?)?;
    let close_signal = context.close_signal.load_full();
    let evicted = async {
        match &pending {
            Some(pending) => pending.evicted().await,
            None => std::future::pending().await,
        }
    };
    let phase = if handshake.is_required() {
        Phase::Handshake
    } else {
        Phase::Requests
    };
    // The state of a TLS handshake is large, and the task outlasts it.
    let (stream, mut session, reauthentication) = tokio::select! {
        biased;
        done = scheduler.run(phase, Box::pin(handshake.run(stream, peer))) => done?,
        () = evicted => return Err(CloseReason::Evicted),
        event = close_signal.triggered() => return Err(CloseReason::Listener(event)),
    };
    drop(pending);
    if let Some(diagnostics) = context.handler.diagnostics() {
        session.track(diagnostics);
    }
    let session = Arc::new(session);
    let served = match stream {
        ClientStream::Plaintext(stream) => {
            let connection = Connection::new(context, stream, session);
            let serving = pin!(connection.with_reauthentication(reauthentication).serve());
            scheduler.run(Phase::Requests, serving).await
        }
        ClientStream::Tls(stream) => {
            let connection = Connection::new(context, stream, session);
            let serving = pin!(connection.with_reauthentication(reauthentication).serve());
            scheduler.run(Phase::Requests, serving).await
        }
    };
    drop(slot);
    Ok(served)
}

fn record_refusal(
    diagnostics: Option<&Arc<Diagnostics>>,
    peer: SocketAddr,
    handshake: &Handshake,
    cause: &dyn std::fmt::Display,
    client_id: Option<&str>,
) {
    if let Some(diagnostics) = diagnostics {
        let listener = handshake.listener_name();
        diagnostics.refused(Refusal {
            client_id: client_id.map(str::to_owned),
            ..Refusal::of_connection(peer, listener, &cause.to_string())
        });
    }
}

fn log_delayed(peer: SocketAddr, reason: &dyn std::fmt::Display) {
    if let Some(line) = DELAYED_CONNECTIONS.line() {
        tracing::warn!(%peer, left_out = line.left_out(), "new connections wait: {reason}");
    }
}

/// Logs client errors as warnings, with a rate limit. Other reasons are normal.
fn log_closed(reason: &CloseReason, peer: SocketAddr, listener: &str) {
    let line = match reason.label() {
        ReasonLabel::BadRequest | ReasonLabel::Slow => CLIENT_ERRORS.line(),
        ReasonLabel::Tls => FAILED_HANDSHAKES.line(),
        _ => None,
    };
    let client_id = reason.client_id();
    if let Some(line) = line {
        tracing::warn!(%peer, listener, client_id, left_out = line.left_out(), "connection closed: {reason}");
    } else {
        tracing::debug!(%peer, listener, client_id, "connection closed: {reason}");
    }
}
