//! Starts the requests of a connection, as order, limits, quotas and memory allow.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use chronik_protocol::{RequestHeader, ResponseBody, StrBytes};
use futures::future::BoxFuture;
use tokio::time::{Instant, Sleep};

use super::receive_buffer::NextFrame;
use super::transport::Transport;
use super::{Connection, DeferredRequest, InFlightRequest, SerialRequest};
use crate::api_spec::API_VERSIONS_KEY;
use crate::close_reason::CloseReason;
use crate::common::version_negotiation;
use crate::frame_size::InvalidFrameSize;
use crate::network::request_memory::{RequestReservation, TINY_REQUEST_BYTES};
use crate::request_handler::{ApiRequest, ApiRequestHandler, ApiResponse, StartedRequest};

/// The most requests of a connection that may wait for their responses.
const MAX_PIPELINED: usize = 256;
/// No request starts while the pipelined requests have this many bytes.
const MAX_PIPELINED_BYTES: usize = 8 << 20;
/// No request starts while this many bytes of responses are unsent.
const MAX_UNSENT_BYTES: usize = 64 << 10;
/// A request with lists that is longer than this reserves memory for the decoded lists.
const LARGE_LIST_REQUEST_BYTES: usize = 64 << 10;
/// The memory for each encoded byte of a list.
const DECODED_LIST_FACTOR: usize = 16;
/// Produce and Fetch have hand-written decoders, whose results are not much larger than the
/// request.
const PRODUCE: i16 = 0;
const FETCH: i16 = 1;

/// The memory for the next request.
pub(super) enum MemoryRequest {
    /// Not requested yet.
    None,
    /// Other requests hold the memory.
    Waiting(BoxFuture<'static, RequestReservation>),
    Granted(RequestReservation),
}

/// The memory to reserve for a request, in bytes. A decoded list takes many times its encoded size,
/// except in Produce and Fetch.
fn required_memory(api_key: Option<i16>, len: usize) -> usize {
    let has_lists = !matches!(api_key, Some(PRODUCE | FETCH));
    if has_lists && len > LARGE_LIST_REQUEST_BYTES {
        len * DECODED_LIST_FACTOR
    } else {
        len
    }
}

impl<H: ApiRequestHandler, T: Transport> Connection<H, T> {
    /// Whether another request may start.
    pub(super) fn may_start(&self) -> bool {
        self.closing.is_none()
            && self.throttled.is_none()
            && !self.session.throttle.is_pending()
            && self.serial.is_none()
            && self.deferred.is_none()
            && self.pipelined.len() < MAX_PIPELINED
            && self.pipelined_bytes < MAX_PIPELINED_BYTES
            && self.unsent.len() < MAX_UNSENT_BYTES
    }

    /// Begins the wait that a throttled request asks for, and ends it when its time is over.
    pub(super) fn poll_throttle(&mut self, cx: &mut Context<'_>) {
        if let Some(time) = self.session.throttle.take_pending() {
            self.throttled = Some(Box::pin(tokio::time::sleep(time)));
            if let Some(tracker) = &self.session.tracker {
                tracker.throttled(time);
            }
        }
        let is_over = |timer: &mut Pin<Box<Sleep>>| timer.as_mut().poll(cx).is_ready();
        if self.throttled.take_if(is_over).is_some() {
            // The client was not idle or slow while it had to wait.
            self.last_activity = Instant::now();
        }
    }

    /// Starts the requests that have arrived, as far as limits, order and the turn allow. Returns
    /// whether any was started.
    pub(super) fn start_requests(&mut self, turn_end: Instant, cx: &mut Context<'_>) -> bool {
        if !self.may_start() && matches!(self.memory, MemoryRequest::Waiting(_)) {
            // Nothing polls this request for memory now. It would be granted memory that it cannot
            // use, while other connections wait for it.
            self.memory = MemoryRequest::None;
        }
        let mut progress = false;
        while self.may_start() && self.last_activity < turn_end {
            let frame = match self.next_frame() {
                Ok(Some(frame)) => frame,
                Ok(None) => break,
                Err(error) => {
                    self.closing = Some(error.into());
                    return true;
                }
            };
            if frame.complete || frame.len > TINY_REQUEST_BYTES {
                self.poll_memory(frame, cx);
            }
            if !frame.complete {
                break;
            }
            match std::mem::replace(&mut self.memory, MemoryRequest::None) {
                MemoryRequest::Granted(reservation) => {
                    self.receiving_since = None;
                    let bytes = self.received.take_frame(frame);
                    if let Err(reason) = self.start(bytes, reservation) {
                        self.closing = Some(reason);
                    }
                }
                waiting => {
                    self.memory = waiting;
                    break;
                }
            }
            progress = true;
        }
        progress
    }

    pub(super) fn next_frame(&self) -> Result<Option<NextFrame>, InvalidFrameSize> {
        self.received
            .next_frame(self.listener.limits.max_request_bytes)
    }

    /// Requests the memory for a frame, unless that has been done before.
    fn poll_memory(&mut self, frame: NextFrame, cx: &mut Context<'_>) {
        if let MemoryRequest::None = self.memory {
            let bytes = required_memory(frame.api_key, frame.len);
            self.memory = match self.listener.memory.try_reserve(bytes) {
                Some(reservation) => MemoryRequest::Granted(reservation),
                None => MemoryRequest::Waiting(Box::pin(self.listener.memory.reserve(bytes))),
            };
        }
        if let MemoryRequest::Waiting(reservation) = &mut self.memory
            && let Poll::Ready(reservation) = reservation.as_mut().poll(cx)
        {
            self.memory = MemoryRequest::Granted(reservation);
        }
    }

    fn start(&mut self, frame: Bytes, reservation: RequestReservation) -> Result<(), CloseReason> {
        let mut header = RequestHeader::peek(&frame).map_err(CloseReason::InvalidHeader)?;
        let (api_key, version) = (header.api_key, header.version);
        let api = self
            .listener
            .handler
            .api(api_key)
            .ok_or(CloseReason::UnsupportedApi(api_key))?;
        let len = frame.len();
        // The WAL and the log keep slices of the records after the response. They have limits of
        // their own.
        let (frame, reservation) = if api_key == PRODUCE {
            (frame, Some(reservation))
        } else {
            (reservation.attach_to(frame), None)
        };
        self.last_activity = Instant::now();
        let request = InFlightRequest {
            api,
            version,
            correlation_id: header.correlation_id,
            received_at: self.last_activity,
            len,
            reservation,
        };
        if !api.supports(version) {
            return self.reject_version(request, frame);
        }
        let body = header
            .finish(frame, api.is_flexible(version))
            .map_err(CloseReason::InvalidHeader)?;
        if let Some(reauthentication) = &self.reauthentication
            && let Some(response) = reauthentication.intercept(
                &self.session,
                api,
                version,
                &body,
                request.received_at,
            )?
        {
            self.serial = Some(SerialRequest {
                response,
                cancellable: false,
                request,
            });
            return Ok(());
        }
        self.set_client_id(header.client_id.unwrap_or_default());
        let started = self.listener.handler.start(ApiRequest {
            api,
            version,
            client_id: self.client_id.clone(),
            session: Arc::clone(&self.session),
            body,
        });
        let started = started.map_err(|error| CloseReason::InvalidBody {
            api,
            version,
            error,
        })?;
        let (response, cancellable) = match started {
            StartedRequest::Pipelined(response) => {
                self.push_pipelined(response, request);
                return Ok(());
            }
            StartedRequest::Deferred(effect) => {
                self.deferred = Some(DeferredRequest { effect, request });
                return Ok(());
            }
            StartedRequest::Serial(response) => (response, false),
            StartedRequest::Cancellable(response) => (response, true),
        };
        self.serial = Some(SerialRequest {
            response,
            cancellable,
            request,
        });
        Ok(())
    }

    /// Takes the id by value, because it is a slice of the frame. The log can change a batch in
    /// place only if nothing else refers to its frame.
    fn set_client_id(&mut self, client_id: Bytes) {
        if client_id != self.client_id.as_bytes() {
            self.client_id = StrBytes::try_from(Bytes::copy_from_slice(&client_id))
                .expect("the header is only decoded if the client id is UTF-8");
            if let Some(tracker) = &self.session.tracker {
                tracker.set_client_id(self.client_id.as_str());
            }
        }
    }

    /// Answers an `ApiVersions` request of an unsupported version with the supported versions,
    /// because clients first try the newest version that they know. For any other API the
    /// connection is closed.
    fn reject_version(
        &mut self,
        request: InFlightRequest,
        frame: Bytes,
    ) -> Result<(), CloseReason> {
        let InFlightRequest { api, version, .. } = request;
        if api.key != API_VERSIONS_KEY {
            return Err(CloseReason::unsupported_version(api, version, frame));
        }
        let body = ResponseBody::encode(&version_negotiation::unsupported_version(), 0)
            .expect("the response only has fields of version 0");
        self.serial = Some(SerialRequest {
            response: Box::pin(std::future::ready(ApiResponse::Send(body))),
            cancellable: false,
            request,
        });
        Ok(())
    }
}
