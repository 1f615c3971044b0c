//! The interface between connections and APIs. A connection reads requests and keeps the order of
//! responses. An [`ApiRequestHandler`] decides what a request does.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_protocol::{DecodeError, ResponseBody, StrBytes};
use futures::future::BoxFuture;
use tokio::sync::watch;

use crate::api_spec::ApiSpec;
use crate::diagnostics::Diagnostics;
use crate::session::Session;

/// How long a connection or a handler may work before it yields to the others on its thread.
pub(crate) const TURN: Duration = Duration::from_millis(1);

/// A request whose header has been decoded.
#[derive(Debug)]
pub struct ApiRequest {
    /// The requested API.
    pub api: &'static ApiSpec,
    /// A version that `api` supports.
    pub version: i16,
    /// `client.id`, or empty. Does not reference the connection's receive buffer.
    pub client_id: StrBytes,
    /// The client.
    pub session: Arc<Session>,
    /// The encoded body, a slice of the connection's receive buffer.
    pub body: Bytes,
}

/// What a connection does once a request is finished.
#[derive(Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "nearly every response has a body, and boxing it would cost an allocation each time"
)]
pub enum ApiResponse {
    /// Send this response.
    Send(ResponseBody),
    /// Send nothing: a Produce request with acks=0 has no response.
    NoOp,
    /// Close the connection. This is how Kafka reports an error when acks=0.
    CloseConnection,
    /// Send this response to a re-authentication, then close the connection.
    AuthenticationFailed(ResponseBody),
}

/// A response that is not ready yet.
pub type ResponseFuture = BoxFuture<'static, ApiResponse>;

/// A request that a handler has started. The variant determines when the connection may start its
/// next request, and what happens if the client disconnects.
pub enum StartedRequest<P> {
    /// The request has taken effect and waits for its response. The next request may start. Used by
    /// Produce.
    Pipelined(P),
    /// The request becomes `Pipelined` once it has taken effect. The next request starts after
    /// that. The request is completed even if the client disconnects. Used by Produce when the WAL
    /// is full, or when the batches take long to decompress.
    Deferred(BoxFuture<'static, P>),
    /// The request starts after all earlier requests have been answered, and the next request
    /// starts after this one has been answered, as in Kafka. The request is completed even if the
    /// client disconnects.
    Serial(ResponseFuture),
    /// Like `Serial`, but the request is dropped when the client disconnects. Used for long polls,
    /// and for requests that only wait after they have taken effect.
    Cancellable(ResponseFuture),
}

/// Handles the requests of all connections of a listener.
pub trait ApiRequestHandler: Send + Sync + 'static {
    /// The response of a pipelined request.
    type PipelinedResponse: Future<Output = ApiResponse> + Send + Unpin + 'static;

    /// Returns the API with this key, if it is supported.
    fn api(&self, key: i16) -> Option<&'static ApiSpec>;

    /// Resolves when other APIs are supported than at the time of this call.
    fn apis_changed(&self) -> BoxFuture<'static, ()>;

    /// While this is true, all connections are closed at once, and new ones are rejected.
    fn withdrawn(&self) -> watch::Receiver<bool>;

    /// Decodes a request and starts it. A serial request has no effect before its future is polled.
    fn start(
        &self,
        request: ApiRequest,
    ) -> Result<StartedRequest<Self::PipelinedResponse>, DecodeError>;

    /// Counts a new connection against the quota of its address. If that is used up, returns how
    /// long to hold the connection before closing it.
    fn admit_connection(&self, _ip: IpAddr) -> Result<(), Duration> {
        Ok(())
    }

    /// Where clients and refusals are recorded, if anywhere.
    fn diagnostics(&self) -> Option<&Arc<Diagnostics>> {
        None
    }

    /// Called when the connection from this address ends, before another can have the address.
    fn connection_closed(&self, _peer: SocketAddr) {}
}
