//! Sessions that expire (KIP-368). A client renews its session by logging in again on the open
//! connection. If it does not, its first request after the expiry closes the connection.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_protocol::{DecodeRequest, EncodeResponse};
use kafka_wire::{SaslAuthenticateRequest, SaslHandshakeRequest};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::authenticator::{Authenticator, Reply, for_version};
use crate::api_spec::{ApiSpec, SASL_AUTHENTICATE_KEY, SASL_HANDSHAKE_KEY};
use crate::close_reason::{AuthenticationError, CloseReason};
use crate::request_handler::{ApiResponse, ResponseFuture};
use crate::session::Session;

/// The shortest time between two re-authentications. Otherwise a client could keep the broker busy
/// with hashing.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// The time between the responses to earlier requests and the response to a handshake. If the Java
/// client reads them from a TLS connection at once, it overlooks the last one until its next record
/// or its request timeout.
pub(super) const HANDSHAKE_DELAY: Duration = Duration::from_millis(50);

/// The expiry of a session, and the means to renew it.
pub(crate) struct Reauthentication(Arc<Mutex<State>>);

struct State {
    authenticator: Authenticator,
    last_handshake: Option<Instant>,
}

impl Reauthentication {
    /// `None` if the session never expires. It cannot be renewed then, as in Kafka.
    pub(super) fn if_expiring(authenticator: Authenticator) -> Option<Self> {
        authenticator.login()?.expires_at?;
        Some(Self(Arc::new(Mutex::new(State {
            authenticator,
            last_handshake: None,
        }))))
    }

    /// Checks a request before it starts. Returns its response if it is part of a
    /// re-authentication, and `None` if it is for the request handler.
    pub(crate) fn intercept(
        &self,
        session: &Arc<Session>,
        api: &'static ApiSpec,
        version: i16,
        body: &Bytes,
        now: Instant,
    ) -> Result<Option<ResponseFuture>, CloseReason> {
        let mut state = Arc::clone(&self.0)
            .try_lock_owned()
            .expect("no request starts while a serial request runs");
        if state.authenticator.expects_token() {
            if api.key != SASL_AUTHENTICATE_KEY {
                return Err(AuthenticationError::UnexpectedRequest(api).into());
            }
            let request: SaslAuthenticateRequest = state.decode(api, version, body)?;
            let session = Arc::clone(session);
            return Ok(Some(Box::pin(async move {
                let reply = state.authenticator.authenticate(request.auth_bytes).await;
                // All earlier requests were answered before the handshake.
                if let Some(login) = state.authenticator.login() {
                    session.set_groups(login.groups.clone());
                }
                let reply = reply.map(|response| for_version(response, version));
                api_response(reply, version)
            })));
        }
        // Version 0 is followed by bare tokens. Its clients are older than re-authentication.
        if api.key == SASL_HANDSHAKE_KEY
            && version > 0
            && state
                .last_handshake
                .is_none_or(|last| now >= last + MIN_INTERVAL)
        {
            let request: SaslHandshakeRequest = state.decode(api, version, body)?;
            state.last_handshake = Some(now);
            return Ok(Some(Box::pin(async move {
                // The connection polls this only after the earlier requests are answered.
                tokio::time::sleep(HANDSHAKE_DELAY).await;
                api_response(
                    state.authenticator.handshake(&request.mechanism).await,
                    version,
                )
            })));
        }
        let expires_at = state
            .authenticator
            .login()
            .and_then(|login| login.expires_at);
        if expires_at.is_some_and(|expires_at| now >= expires_at) {
            return Err(AuthenticationError::SessionExpired.into());
        }
        Ok(None)
    }
}

impl State {
    fn decode<R: DecodeRequest>(
        &self,
        api: &'static ApiSpec,
        version: i16,
        body: &Bytes,
    ) -> Result<R, CloseReason> {
        if body.len() > self.authenticator.acceptor.config.max_receive_bytes {
            return Err(AuthenticationError::RequestTooLong.into());
        }
        R::decode(body.clone(), version).map_err(|error| CloseReason::InvalidBody {
            api,
            version,
            error,
        })
    }
}

fn api_response(reply: Reply<impl EncodeResponse>, version: i16) -> ApiResponse {
    let reply = reply.map(|response| {
        let body = response.encode(version);
        body.expect("the responses of a login only have the fields of their version")
    });
    match reply {
        Reply::Send(body) => ApiResponse::Send(body),
        Reply::SendAndClose(body) => ApiResponse::AuthenticationFailed(body),
        Reply::Close => ApiResponse::CloseConnection,
    }
}
