//! A client connection: one task that reads requests, starts them, and sends the responses in
//! order.
//!
//! Kafka handles one request of a connection at a time, and clients rely on that order. Here only
//! Produce requests overlap: the next request starts while earlier Produce requests wait for their
//! flush. All responses that are ready at a wake-up are sent in one write, so a commit round of the
//! WAL costs a connection one wake-up and one system call.

mod blocked_socket;
mod progress;
mod receive_buffer;
mod requests;
mod send_buffer;
mod timeouts;
mod transport;

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use chronik_protocol::StrBytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::futures::OwnedNotified;
use tokio::time::{Instant, Sleep};

use self::blocked_socket::BlockedSocket;
use self::receive_buffer::ReceiveBuffer;
use self::requests::MemoryRequest;
use self::send_buffer::{SendBuffer, TURN_BYTES};
use self::transport::Transport;
use super::listener_context::{CloseSignal, ListenerContext};
use super::request_memory::RequestReservation;
use crate::api_spec::ApiSpec;
use crate::authentication::Reauthentication;
use crate::close_reason::{AuthenticationError, CloseReason, ListenerEvent};
use crate::request_handler::{ApiRequestHandler, ApiResponse, ResponseFuture, TURN};
use crate::session::Session;

/// The most bytes to read ahead while no request may start. That is enough to notice that the
/// client has closed the connection.
const MAX_READ_AHEAD_BYTES: usize = 4 << 10;
/// A connection without traffic for this long frees its buffers.
const BUFFER_RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// A request that has been started. Holds what the connection needs to send the response.
#[derive(Debug)]
struct InFlightRequest {
    api: &'static ApiSpec,
    version: i16,
    correlation_id: i32,
    received_at: Instant,
    /// The length of the frame in bytes.
    len: usize,
    /// The memory of a Produce request until its records are appended. That of any other request ends
    /// with its frame.
    reservation: Option<RequestReservation>,
}

struct PipelinedRequest<P> {
    response: P,
    request: InFlightRequest,
}

/// A request that joins the pipelined requests once it has taken effect.
struct DeferredRequest<P> {
    effect: BoxFuture<'static, P>,
    request: InFlightRequest,
}

struct SerialRequest {
    response: ResponseFuture,
    /// Whether to drop the request when the client disconnects.
    cancellable: bool,
    request: InFlightRequest,
}

/// A client connection. `T` is a TCP stream, a TLS stream, or one in memory.
pub(crate) struct Connection<H: ApiRequestHandler, T> {
    listener: Arc<ListenerContext<H>>,
    stream: T,
    session: Arc<Session>,
    /// `None` unless the session expires.
    reauthentication: Option<Reauthentication>,
    /// The `client.id` of the last request. Does not reference the receive buffer.
    client_id: StrBytes,
    received: ReceiveBuffer,
    /// The memory for the request that is being received.
    memory: MemoryRequest,
    /// Answered in this order, before `serial`.
    pipelined: VecDeque<PipelinedRequest<H::PipelinedResponse>>,
    /// The bytes of the requests in `pipelined`.
    pipelined_bytes: usize,
    deferred: Option<DeferredRequest<H::PipelinedResponse>>,
    serial: Option<SerialRequest>,
    unsent: SendBuffer,
    /// While the client has exceeded a quota: the time until which no request starts.
    throttled: Option<Pin<Box<Sleep>>>,
    /// Whether the client has closed its side of the connection.
    eof: bool,
    /// Once set, no request starts, and the connection is closed when all responses have been sent.
    closing: Option<CloseReason>,
    close_signal: Arc<CloseSignal>,
    close_signalled: Pin<Box<OwnedNotified>>,
    timer: Pin<Box<Sleep>>,
    /// The waker that is registered with `close_signalled` and `timer`.
    waker: Option<Waker>,
    /// The last time that the client sent or read something, or that a request was started or
    /// finished. It also tells when a turn is over, without another look at the clock.
    last_activity: Instant,
    /// When the request that is being received began to arrive.
    receiving_since: Option<Instant>,
    /// When the client last read something, while the socket accepts no more responses.
    unread_since: Option<Instant>,
    /// Set together with `unread_since`.
    blocked: Option<BlockedSocket>,
    /// Whether the log has named this client as one that holds memory which others wait for.
    is_reported: bool,
}

impl<H: ApiRequestHandler, T: Transport> Connection<H, T> {
    pub(crate) fn new(listener: Arc<ListenerContext<H>>, stream: T, session: Arc<Session>) -> Self {
        let now = Instant::now();
        let close_signal = listener.close_signal.load_full();
        Self {
            close_signalled: Box::pin(close_signal.notified()),
            close_signal,
            timer: Box::pin(tokio::time::sleep_until(now + BUFFER_RELEASE_TIMEOUT)),
            waker: None,
            listener,
            stream,
            session,
            reauthentication: None,
            client_id: StrBytes::default(),
            received: ReceiveBuffer::new(),
            memory: MemoryRequest::None,
            pipelined: VecDeque::new(),
            pipelined_bytes: 0,
            deferred: None,
            serial: None,
            unsent: SendBuffer::default(),
            throttled: None,
            eof: false,
            closing: None,
            last_activity: now,
            receiving_since: None,
            unread_since: None,
            blocked: None,
            is_reported: false,
        }
    }

    /// Lets the session expire, unless its client logs in again.
    pub(crate) fn with_reauthentication(
        mut self,
        reauthentication: Option<Reauthentication>,
    ) -> Self {
        self.reauthentication = reauthentication;
        self
    }

    /// Serves the client until the connection is closed. If a request is still running that must be
    /// completed without its client, it is returned too.
    pub(crate) async fn serve(mut self) -> (CloseReason, Option<ResponseFuture>) {
        let reason = std::future::poll_fn(|cx| self.poll(cx)).await;
        self.session.has_ended.store(true, Ordering::Relaxed);
        self.listener.handler.connection_closed(self.session.peer);
        // TLS announces the end, if the socket has room for that. The stream is closed anyway.
        drop(self.stream.shutdown().now_or_never());
        let serial = self
            .serial
            .take()
            .filter(|serial| !serial.cancellable)
            .map(|serial| serial.response);
        let deferred = self
            .deferred
            .take()
            .map(|deferred| -> ResponseFuture { Box::pin(deferred.effect.flatten()) });
        (reason, serial.or(deferred))
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<CloseReason> {
        let is_registered = self
            .waker
            .as_ref()
            .is_some_and(|waker| waker.will_wake(cx.waker()));
        if !is_registered {
            // This only registers the waker. Whether either is ready is checked below.
            let _: Poll<()> = self.close_signalled.as_mut().poll(cx);
            let _: Poll<()> = self.timer.as_mut().poll(cx);
            self.waker = Some(cx.waker().clone());
        }
        match self.close_signal.event() {
            Some(event @ ListenerEvent::DiskStalled) => {
                return Poll::Ready(CloseReason::Listener(event));
            }
            Some(event) if self.closing.is_none() => {
                self.closing = Some(CloseReason::Listener(event));
            }
            _ => {}
        }
        let turn_end = Instant::now() + TURN;
        loop {
            self.poll_throttle(cx);
            let progress = self.poll_deferred(cx)
                | self.poll_responses(cx)
                | self.start_requests(turn_end, cx);
            let is_turn_over = self.last_activity >= turn_end;
            if progress && !is_turn_over {
                continue;
            }
            let could_start = self.may_start();
            if let Err(error) = self.poll_send(cx) {
                return Poll::Ready(CloseReason::Network(error));
            }
            if is_turn_over {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            if !could_start && self.may_start() {
                // The next request may have arrived already, and then nothing else would wake this
                // connection to start it.
                continue;
            }
            match self.poll_receive(cx) {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => return Poll::Ready(CloseReason::Network(error)),
            }
        }
        match self.take_close_reason() {
            Some(reason) => Poll::Ready(reason),
            None => self.poll_timeouts(cx),
        }
    }

    /// Moves the deferred request to the pipelined requests if it has taken effect. Returns whether
    /// it did.
    fn poll_deferred(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(deferred) = &mut self.deferred else {
            return false;
        };
        let Poll::Ready(response) = deferred.effect.as_mut().poll(cx) else {
            return false;
        };
        let DeferredRequest { request, .. } = self.deferred.take().expect("it was polled just now");
        self.push_pipelined(response, request);
        true
    }

    fn push_pipelined(&mut self, response: H::PipelinedResponse, mut request: InFlightRequest) {
        // The records are in the WAL now, and the request may wait long for followers.
        request.reservation = None;
        self.pipelined_bytes += request.len;
        self.pipelined
            .push_back(PipelinedRequest { response, request });
    }

    /// Finishes the requests whose responses are ready, in order. Returns whether there were any.
    fn poll_responses(&mut self, cx: &mut Context<'_>) -> bool {
        let mut progress = false;
        while let Some(first) = self.pipelined.front_mut() {
            let Poll::Ready(response) = Pin::new(&mut first.response).poll(cx) else {
                return progress;
            };
            let PipelinedRequest { request, .. } =
                self.pipelined.pop_front().expect("it was polled just now");
            self.pipelined_bytes -= request.len;
            self.finish(&request, response);
            progress = true;
        }
        let Some(serial) = &mut self.serial else {
            return progress;
        };
        if serial.cancellable && (self.eof || self.closing.is_some()) {
            self.serial = None;
            return true;
        }
        if let Poll::Ready(response) = serial.response.as_mut().poll(cx) {
            let SerialRequest { request, .. } = self.serial.take().expect("it was polled just now");
            self.finish(&request, response);
            progress = true;
        }
        progress
    }

    fn finish(&mut self, request: &InFlightRequest, response: ApiResponse) {
        self.last_activity = Instant::now();
        let latency = self.last_activity - request.received_at;
        self.listener.metrics.request_finished(request.api, latency);
        if let Some(tracker) = &self.session.tracker {
            tracker.request_finished(request.api, latency);
        }
        match response {
            ApiResponse::AuthenticationFailed(body) => {
                let header_version = request.api.response_header_version(request.version);
                self.unsent
                    .push_response(request.correlation_id, header_version, body);
                self.closing = Some(AuthenticationError::Failed.into());
            }
            ApiResponse::Send(body) => {
                let header_version = request.api.response_header_version(request.version);
                self.unsent
                    .push_response(request.correlation_id, header_version, body);
            }
            ApiResponse::NoOp => {}
            ApiResponse::CloseConnection => {
                // Earlier responses are still sent. Later requests get no response.
                self.pipelined.clear();
                self.pipelined_bytes = 0;
                self.deferred = None;
                self.serial = None;
                self.closing = Some(CloseReason::RequestFailed(request.api));
            }
        }
    }

    /// Sends responses until all are sent or the socket accepts no more.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if self.unsent.is_empty() {
            return Ok(());
        }
        let mut sent = 0;
        self.unsent.is_sparing = self.has_too_many_blocked_sockets();
        let outcome = self.unsent.poll_send(&mut self.stream, cx, &mut sent);
        self.listener.metrics.sent_bytes.inc_by(sent as u64);
        match outcome {
            Poll::Ready(Ok(())) => {
                if self.unread_since.take().is_some() {
                    self.last_activity = Instant::now();
                }
                self.count_if_unsent(sent)?;
            }
            Poll::Ready(Err(error)) => return Err(error),
            Poll::Pending => {
                if sent > 0 || self.unread_since.is_none() {
                    self.unread_since = Some(Instant::now());
                }
                // After a whole turn, the socket may well take more.
                if sent < TURN_BYTES {
                    self.count_as_blocked();
                }
            }
        }
        Ok(())
    }

    /// Reads from the socket if the connection can use more data. Returns whether there was any, or
    /// the end of the stream.
    fn poll_receive(&mut self, cx: &mut Context<'_>) -> io::Result<bool> {
        if self.eof || self.closing.is_some() {
            return Ok(false);
        }
        let frame = match self.memory {
            MemoryRequest::Granted(_) => self.next_frame().ok().flatten(),
            MemoryRequest::None | MemoryRequest::Waiting(_) => None,
        };
        let waits_for_client =
            self.may_start() && !matches!(self.memory, MemoryRequest::Waiting(_));
        if !waits_for_client {
            self.receiving_since = None;
            if self.received.len() >= MAX_READ_AHEAD_BYTES {
                return Ok(false);
            }
        }
        let buffer = self.received.writable(frame);
        match tokio_util::io::poll_read_buf(Pin::new(&mut self.stream), cx, buffer) {
            Poll::Ready(Ok(0)) => self.eof = true,
            Poll::Ready(Ok(read)) => {
                self.received.note_read(read);
                self.listener.metrics.received_bytes.inc_by(read as u64);
                self.last_activity = Instant::now();
                // Most clients send their next request when they have read the last response.
                if self.unsent.is_empty() {
                    self.count_if_unsent(0)?;
                }
            }
            // Most clients close a TLS connection without announcing it. A frame has its length,
            // so a request that is cut off is never taken for a whole one.
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                self.eof = true;
            }
            Poll::Ready(Err(error)) => return Err(error),
            Poll::Pending => {
                if waits_for_client && !self.received.is_empty() {
                    self.receiving_since.get_or_insert(self.last_activity);
                }
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the reason for closing the connection if everything that it waited for is done.
    fn take_close_reason(&mut self) -> Option<CloseReason> {
        if !self.pipelined.is_empty() || self.deferred.is_some() {
            return None;
        }
        let all_sent = self.unsent.is_empty();
        if self.closing.is_some() {
            return self.closing.take_if(|_| all_sent && self.serial.is_none());
        }
        let has_request = self
            .next_frame()
            .is_ok_and(|frame| frame.is_some_and(|frame| frame.complete));
        // A serial request is completed after the connection is closed.
        let is_done = self.serial.is_some() || (all_sent && !has_request);
        (self.eof && is_done).then_some(CloseReason::ClosedByClient)
    }
}
