//! The reasons for closing a connection.

use std::io;

use chronik_base::io::net::tls::acceptor::HandshakeError;
use chronik_protocol::DecodeError;

use super::receive_buffer::InvalidFrameSize;
use crate::api_spec::ApiSpec;
use crate::authentication::AuthenticationError;
use crate::metrics::ReasonLabel;
use crate::network::listener_context::ListenerEvent;

/// Why a connection was closed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CloseReason {
    #[error("closed by the client")]
    ClosedByClient,
    #[error("connection failed: {0}")]
    Network(#[from] io::Error),
    #[error(transparent)]
    Tls(#[from] HandshakeError),
    #[error("no rule in ssl.principal.mapping.rules fits the client's certificate, {0:?}")]
    UnmappedSubject(String),
    #[error(transparent)]
    Sasl(#[from] AuthenticationError),
    #[error("the client had not authenticated when other connections needed room")]
    Evicted,
    /// See `connections.max.idle.ms`.
    #[error("idle for too long")]
    Idle,
    #[error("a request did not arrive in time")]
    SlowRequest,
    #[error("the client did not read its responses")]
    SlowReader,
    #[error(transparent)]
    InvalidFrameSize(#[from] InvalidFrameSize),
    #[error("malformed request header: {0}")]
    InvalidHeader(#[source] DecodeError),
    #[error("API key {0} is not supported")]
    UnsupportedApi(i16),
    #[error("{api:?} version {version} is not supported")]
    UnsupportedVersion { api: &'static ApiSpec, version: i16 },
    #[error("malformed {api:?} request, version {version}: {error}")]
    InvalidBody {
        api: &'static ApiSpec,
        version: i16,
        #[source]
        error: DecodeError,
    },
    /// The request handler asked for it.
    #[error("closed because a {0:?} request failed")]
    RequestFailed(&'static ApiSpec),
    #[error(transparent)]
    Listener(ListenerEvent),
}

impl CloseReason {
    /// Whether the node has turned the client away, for a cause that nothing else records.
    pub(crate) fn is_refusal(&self) -> bool {
        use ReasonLabel::{BadRequest, SessionExpired, Tls};
        matches!(self.label(), BadRequest | SessionExpired | Tls)
    }

    /// The label in the metrics.
    pub(crate) fn label(&self) -> ReasonLabel {
        match self {
            Self::ClosedByClient | Self::Tls(HandshakeError::NoData) => ReasonLabel::Client,
            Self::Network(_) => ReasonLabel::Network,
            Self::Sasl(error) => error.label(),
            Self::Idle => ReasonLabel::Idle,
            Self::SlowRequest
            | Self::SlowReader
            | Self::Evicted
            | Self::Tls(HandshakeError::TimedOut) => ReasonLabel::Slow,
            Self::Tls(_) | Self::UnmappedSubject(_) => ReasonLabel::Tls,
            Self::InvalidFrameSize(_)
            | Self::InvalidHeader(_)
            | Self::UnsupportedApi(_)
            | Self::UnsupportedVersion { .. }
            | Self::InvalidBody { .. } => ReasonLabel::BadRequest,
            Self::RequestFailed(_) => ReasonLabel::Handler,
            Self::Listener(ListenerEvent::Shutdown) => ReasonLabel::Shutdown,
            Self::Listener(ListenerEvent::Upgrade) => ReasonLabel::Upgrade,
            Self::Listener(ListenerEvent::DiskStalled) => ReasonLabel::DiskStalled,
        }
    }
}
