//! The first requests of a connection, up to its login. The client is unknown, so everything is
//! bounded: the time, the number of requests and their size. Only ApiVersions, SaslHandshake and
//! SaslAuthenticate are decoded, and nothing is taken from the memory for other requests.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::security::{Identity, Principal};
use chronik_core::metadata::ListenerId;
use chronik_protocol::{DecodeRequest, EncodeResponse, RequestHeader};
use kafka_wire::{ApiVersionsRequest, SaslAuthenticateRequest, SaslHandshakeRequest};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::SemaphorePermit;
use tokio::time::Instant;

use super::authenticator::{Authenticator, Reply, for_version};
use super::{Reauthentication, SaslAcceptor};
use crate::api_spec::{self, API_VERSIONS_KEY, ApiSpec, SASL_AUTHENTICATE_KEY, SASL_HANDSHAKE_KEY};
use crate::close_reason::{AuthenticationError, CloseReason};
use crate::common::fenced_brokers::is_librdkafka;
use crate::common::version_negotiation;
use crate::diagnostics::ClientTracker;
use crate::frame_size::frame_len;
use crate::session::Session;

/// The time for a login, without the failure delay.
pub(super) const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The time that a client has to read why its login failed. kafka-python drops a response that
/// arrives together with the end of the connection, and reports a disconnect instead of the error.
pub(super) const TIME_TO_READ_ERROR: Duration = Duration::from_secs(1);
/// The most frames of a login. Clients need up to five.
const MAX_FRAMES: usize = 16;
/// A frame that is longer than this is large. Only unusually long tokens are.
pub(super) const SMALL_FRAME_BYTES: usize = 16 << 10;
/// The most large frames that a listener holds at once. Further ones wait.
pub(super) const MAX_LARGE_FRAMES: usize = 64;

/// The stream of a new connection. The login uses it as a trait object, to be compiled only once.
pub(crate) trait LoginStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> LoginStream for T {}

impl SaslAcceptor {
    /// Authenticates the client of a new connection. Reads nothing beyond the last SASL request.
    pub(crate) async fn login(
        self: &Arc<Self>,
        stream: &mut dyn LoginStream,
        listener: ListenerId,
        peer: SocketAddr,
    ) -> Result<(Session, Option<Reauthentication>), CloseReason> {
        let mut driver = LoginDriver {
            acceptor: self,
            stream,
            authenticator: Authenticator::new(Arc::clone(self), peer),
            has_versions: false,
            is_librdkafka: false,
            software: None,
            has_bare_tokens: false,
        };
        let timeout = LOGIN_TIMEOUT + self.config.failure_delay;
        let Identity { principal, groups } =
            tokio::time::timeout(timeout, driver.run())
                .await
                .map_err(|_| AuthenticationError::TimedOut(LOGIN_TIMEOUT))??;
        let mut session = Session::new(listener, peer, principal);
        session.set_groups(groups);
        session.is_librdkafka = driver.is_librdkafka.into();
        if let (Some(diagnostics), Some(software)) = (&self.broker.diagnostics, driver.software) {
            session.track(diagnostics).set_software(software);
        }
        Ok((session, Reauthentication::if_expiring(driver.authenticator)))
    }
}

struct LoginDriver<'a> {
    acceptor: &'a SaslAcceptor,
    stream: &'a mut dyn LoginStream,
    authenticator: Authenticator,
    /// Whether an ApiVersions request has succeeded. Only a handshake may follow then.
    has_versions: bool,
    is_librdkafka: bool,
    /// The client's library, for the web console.
    software: Option<String>,
    /// After a handshake of version 0, frames are tokens without a request header.
    has_bare_tokens: bool,
}

/// What is needed to answer a request.
#[derive(Clone, Copy)]
struct Request {
    api: &'static ApiSpec,
    version: i16,
    correlation_id: i32,
    received_at: Instant,
}

impl Request {
    fn decode<R: DecodeRequest>(self, frame: Bytes) -> Result<R, CloseReason> {
        let Self { api, version, .. } = self;
        if !api.supports(version) {
            return Err(CloseReason::unsupported_version(api, version, frame));
        }
        let body = RequestHeader::peek(&frame)
            .and_then(|mut header| header.finish(frame, api.is_flexible(version)))
            .map_err(CloseReason::InvalidHeader)?;
        R::decode(body, version).map_err(|error| CloseReason::InvalidBody {
            api,
            version,
            error,
        })
    }
}

impl<'a> LoginDriver<'a> {
    async fn run(&mut self) -> Result<Identity, CloseReason> {
        for _ in 0..MAX_FRAMES {
            let (frame, _permit) = self.read_frame().await?;
            if self.has_bare_tokens {
                self.answer_bare_token(frame).await?;
            } else {
                self.answer_request(frame).await?;
            }
            if let Some(login) = self.authenticator.login() {
                return Ok(Identity {
                    principal: Principal::user(&login.user),
                    groups: login.groups.clone(),
                });
            }
        }
        Err(AuthenticationError::TooManyRequests.into())
    }

    async fn answer_request(&mut self, frame: Bytes) -> Result<(), CloseReason> {
        let header = RequestHeader::peek(&frame).map_err(CloseReason::InvalidHeader)?;
        let api =
            api_spec::find(header.api_key).ok_or(CloseReason::UnsupportedApi(header.api_key))?;
        let request = Request {
            api,
            version: header.version,
            correlation_id: header.correlation_id,
            received_at: Instant::now(),
        };
        match (api.key, self.authenticator.expects_token()) {
            (API_VERSIONS_KEY, false) if !self.has_versions => {
                self.answer_api_versions(request, frame).await
            }
            (SASL_HANDSHAKE_KEY, false) => {
                let handshake: SaslHandshakeRequest = request.decode(frame)?;
                self.has_bare_tokens = request.version == 0;
                let reply = self.authenticator.handshake(&handshake.mechanism).await;
                self.reply(request, reply).await
            }
            (SASL_AUTHENTICATE_KEY, true) => {
                let token = request.decode::<SaslAuthenticateRequest>(frame)?.auth_bytes;
                let reply = self.authenticator.authenticate(token).await;
                let reply = reply.map(|it| for_version(it, request.version));
                self.reply(request, reply).await
            }
            (API_VERSIONS_KEY | SASL_AUTHENTICATE_KEY, _) | (_, true) => {
                Err(AuthenticationError::UnexpectedRequest(api).into())
            }
            _ => Err(AuthenticationError::NotAuthenticated(api).into()),
        }
    }

    async fn answer_api_versions(
        &mut self,
        request: Request,
        frame: Bytes,
    ) -> Result<(), CloseReason> {
        if !request.api.supports(request.version) {
            let request = Request {
                version: 0,
                ..request
            };
            return Ok(self
                .respond(request, version_negotiation::unsupported_version())
                .await?);
        }
        let body: ApiVersionsRequest = request.decode(frame)?;
        let response = version_negotiation::respond(&self.acceptor.broker, &body, request.version);
        self.has_versions = response.error_code == 0;
        self.is_librdkafka = is_librdkafka(&body);
        if self.acceptor.broker.diagnostics.is_some() {
            self.software = ClientTracker::software_of(&body);
        }
        Ok(self.respond(request, response).await?)
    }

    /// A bare token has no room for an error, so a failure only closes the connection.
    async fn answer_bare_token(&mut self, token: Bytes) -> Result<(), CloseReason> {
        match self.authenticator.authenticate(token).await {
            Reply::Send(response) => Ok(self.write_frame(&[&response.auth_bytes[..]]).await?),
            Reply::SendAndClose(_) | Reply::Close => Err(self.close_after_failure().await),
        }
    }

    async fn reply(
        &mut self,
        request: Request,
        reply: Reply<impl EncodeResponse>,
    ) -> Result<(), CloseReason> {
        match reply {
            Reply::Send(response) => return Ok(self.respond(request, response).await?),
            Reply::SendAndClose(response) => {
                self.respond(request, response).await?;
                // The connection ends in any case: if the client closes it, sends more, or waits.
                let _ = tokio::time::timeout(TIME_TO_READ_ERROR, self.stream.read_u8()).await;
            }
            Reply::Close => {}
        }
        Err(self.close_after_failure().await)
    }

    async fn close_after_failure(&mut self) -> CloseReason {
        // This only fails if the client has closed the connection first.
        let _ = self.stream.shutdown().await;
        AuthenticationError::Failed.into()
    }

    async fn respond(&mut self, request: Request, response: impl EncodeResponse) -> io::Result<()> {
        let Request { api, version, .. } = request;
        let body = response.encode(version);
        let body = body.expect("the responses of a login only have the fields of their version");
        let has_tags = api.response_header_version(version) > 0;
        let tags: &[u8] = if has_tags { &[0] } else { &[] };
        let metrics = &self.acceptor.metrics;
        metrics.request_finished(api, request.received_at.elapsed());
        let (id, body) = (request.correlation_id.to_be_bytes(), body.to_bytes());
        self.write_frame(&[&id[..], tags, &body[..]]).await
    }

    /// A large frame comes with a permit, which is held until the frame is answered.
    async fn read_frame(&mut self) -> Result<(Bytes, Option<SemaphorePermit<'a>>), CloseReason> {
        let acceptor = self.acceptor;
        let size = self.stream.read_i32().await.map_err(read_error)?;
        let len = frame_len(size, acceptor.config.max_receive_bytes)?;
        // The buffer grows with the bytes that arrive, not with the size that the client claims.
        let mut frame = Vec::new();
        self.read_up_to(&mut frame, len.min(SMALL_FRAME_BYTES))
            .await?;
        let mut permit = None;
        if len > SMALL_FRAME_BYTES {
            let acquired = acceptor.large_frames.acquire().await;
            permit = Some(acquired.expect("the semaphore is never closed"));
            self.read_up_to(&mut frame, len).await?;
        }
        acceptor.metrics.received_bytes.inc_by(4 + len as u64);
        Ok((frame.into(), permit))
    }

    async fn read_up_to(&mut self, frame: &mut Vec<u8>, len: usize) -> Result<(), CloseReason> {
        let mut missing = (&mut *self.stream).take((len - frame.len()) as u64);
        missing.read_to_end(frame).await.map_err(read_error)?;
        if frame.len() < len {
            return Err(CloseReason::ClosedByClient);
        }
        Ok(())
    }

    async fn write_frame(&mut self, parts: &[&[u8]]) -> io::Result<()> {
        let content = parts.concat();
        let frame = [&(content.len() as i32).to_be_bytes()[..], &content].concat();
        self.stream.write_all(&frame).await?;
        self.acceptor.metrics.sent_bytes.inc_by(frame.len() as u64);
        // TLS may keep the bytes until they are flushed.
        self.stream.flush().await
    }
}

fn read_error(error: io::Error) -> CloseReason {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => CloseReason::ClosedByClient,
        _ => CloseReason::Network(error),
    }
}
