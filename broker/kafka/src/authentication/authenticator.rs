//! Answers the SASL requests of one connection, at its first login and at every later one.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use chronik_base::security::Groups;
use chronik_base::security::sasl::{
    Authenticated, Exchange, FailureCause, LoginFailure, SaslContext, SaslMechanism, Step,
};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::{SaslAuthenticateResponse, SaslHandshakeResponse};
use tokio::time::Instant;

use super::SaslAcceptor;
use super::audit::LoginAttempt;
use crate::common::errors::shortened;

/// The longest lifetime of a session. Java clients convert it to nanoseconds in 64 bits.
const MAX_SESSION_LIFETIME: Duration = Duration::from_hours(24 * 365 * 100);

pub(super) struct Authenticator {
    pub(super) acceptor: Arc<SaslAcceptor>,
    peer: SocketAddr,
    state: State,
    /// The last login that succeeded.
    login: Option<Login>,
}

enum State {
    Idle,
    Exchanging(SaslMechanism, Exchange),
    /// The login has failed. The client gets this error message in answer to its next token.
    Rejected(String),
}

#[derive(Debug)]
pub(super) struct Login {
    pub(super) user: String,
    pub(super) groups: Groups,
    mechanism: SaslMechanism,
    pub(super) expires_at: Option<Instant>,
}

/// What to do about a SASL request.
pub(super) enum Reply<R> {
    Send(R),
    /// The login has failed, and the failure delay has passed.
    SendAndClose(R),
    /// The broker cannot decide yet. Clients retry after a closed connection, but many give up after
    /// an error.
    Close,
}

impl<R> Reply<R> {
    pub(super) fn map<S>(self, convert: impl FnOnce(R) -> S) -> Reply<S> {
        match self {
            Self::Send(response) => Reply::Send(convert(response)),
            Self::SendAndClose(response) => Reply::SendAndClose(convert(response)),
            Self::Close => Reply::Close,
        }
    }
}

impl Authenticator {
    pub(super) fn new(acceptor: Arc<SaslAcceptor>, peer: SocketAddr) -> Self {
        Self {
            acceptor,
            peer,
            state: State::Idle,
            login: None,
        }
    }

    pub(super) fn login(&self) -> Option<&Login> {
        self.login.as_ref()
    }

    /// Whether a handshake was accepted, and the login has not ended yet.
    pub(super) fn expects_token(&self) -> bool {
        !matches!(self.state, State::Idle)
    }

    /// Begins a login with the mechanism of this name.
    pub(super) async fn handshake(&mut self, name: &str) -> Reply<SaslHandshakeResponse> {
        let enabled = self.acceptor.config.mechanisms.iter();
        let enabled = enabled.map(|enabled| enabled.mechanism);
        let mut response = message!(SaslHandshakeResponse {
            mechanisms: enabled.clone().map(|it| it.name().into()).collect()
        });
        let Some(mechanism) = enabled.clone().find(|it| it.name() == name) else {
            let cause = FailureCause::MechanismNotEnabled(name.to_owned());
            self.attempt(None).failed(&cause.into());
            response.error_code = ErrorCode::UnsupportedSaslMechanism.code();
            return self.fail(response).await;
        };
        self.state = match &self.login {
            Some(login) if login.mechanism != mechanism => {
                let cause = FailureCause::MechanismChanged(login.mechanism);
                let failure = LoginFailure::of_user(&login.user, cause);
                State::Rejected(self.reject(mechanism, &failure))
            }
            _ => State::Exchanging(mechanism, Exchange::new(mechanism)),
        };
        Reply::Send(response)
    }

    /// Takes the client's next token. Only called if [`Self::expects_token`].
    pub(super) async fn authenticate(&mut self, token: Bytes) -> Reply<SaslAuthenticateResponse> {
        let (mechanism, exchange) = match std::mem::replace(&mut self.state, State::Idle) {
            State::Exchanging(mechanism, exchange) => (mechanism, exchange),
            State::Rejected(message) => return self.fail(error_response(&message)).await,
            State::Idle => unreachable!("a token is only passed on after a handshake"),
        };
        let failure = match self.acceptor.step(exchange, token, self.peer).await {
            Step::Challenge { challenge, next } => {
                self.state = State::Exchanging(mechanism, next);
                return Reply::Send(token_response(challenge.into()));
            }
            Step::Authenticated(done) => match &self.login {
                Some(login) if login.user != done.user => {
                    LoginFailure::of_user(&done.user, FailureCause::UserChanged(login.user.clone()))
                }
                _ => return Reply::Send(self.succeed(mechanism, done)),
            },
            Step::Failed(failure) => failure,
        };
        let message = self.reject(mechanism, &failure);
        if failure.cause.is_undecided() {
            Reply::Close
        } else if let Some(challenge) = failure.challenge() {
            self.state = State::Rejected(message);
            Reply::Send(token_response(challenge.into()))
        } else {
            self.fail(error_response(&message)).await
        }
    }

    fn succeed(
        &mut self,
        mechanism: SaslMechanism,
        done: Authenticated,
    ) -> SaslAuthenticateResponse {
        self.attempt(Some(mechanism)).succeeded(&done.user);
        let limits = [
            self.acceptor.config.max_session_lifetime(mechanism),
            done.valid_for_ms.map(Duration::from_millis),
        ];
        let lifetime = limits.into_iter().flatten().min();
        let lifetime = lifetime.map(|lifetime| lifetime.min(MAX_SESSION_LIFETIME));
        self.login = Some(Login {
            user: done.user,
            groups: done.groups,
            mechanism,
            expires_at: lifetime.map(|lifetime| Instant::now() + lifetime),
        });
        let mut response = token_response(done.response.into());
        response.session_lifetime_ms = lifetime.map_or(0, |lifetime| lifetime.as_millis() as i64);
        response
    }

    /// Records a failure. Returns the error message for the client.
    fn reject(&self, mechanism: SaslMechanism, failure: &LoginFailure) -> String {
        self.attempt(Some(mechanism)).failed(failure);
        shortened(failure.client_message(mechanism, self.login.is_some()))
    }

    /// The delay comes before the response, as in Kafka. After it, it would not slow down a client
    /// that guesses passwords.
    async fn fail<R>(&self, response: R) -> Reply<R> {
        tokio::time::sleep(self.acceptor.config.failure_delay).await;
        Reply::SendAndClose(response)
    }

    fn attempt(&self, mechanism: Option<SaslMechanism>) -> LoginAttempt<'_> {
        LoginAttempt {
            acceptor: &self.acceptor,
            peer: self.peer,
            mechanism,
            is_reauthentication: self.login.is_some(),
        }
    }
}

fn token_response(auth_bytes: Bytes) -> SaslAuthenticateResponse {
    message!(SaslAuthenticateResponse {
        error_message: Some("".into()),
        auth_bytes
    })
}

fn error_response(message: &str) -> SaslAuthenticateResponse {
    message!(SaslAuthenticateResponse {
        error_code: ErrorCode::SaslAuthenticationFailed.code(),
        error_message: Some(message.into()),
    })
}

impl SaslAcceptor {
    /// Takes a step without blocking the network thread. A token that the known keys don't verify is
    /// checked again after the next download, because the provider may just have changed its key.
    /// Only the current keys can prove it wrong.
    pub(super) async fn step(
        self: &Arc<Self>,
        exchange: Exchange,
        token: Bytes,
        peer: SocketAddr,
    ) -> Step {
        if exchange.hashes_password() {
            let _turn = self.hashing.lock(peer.ip()).await;
            let acceptor = Arc::clone(self);
            let step = move || acceptor.step_now(&exchange, &token);
            return self.broker.offload.passwords.run(step).await;
        }
        match self.step_now(&exchange, &token) {
            Step::Failed(failure) if failure.cause.depends_on_keys() => {
                let has_current_keys = self.keys.request_download().await;
                let mut step = self.step_now(&exchange, &token);
                if let Step::Failed(LoginFailure { cause, .. }) = &mut step
                    && !has_current_keys
                    && cause.depends_on_keys()
                    && let FailureCause::Token(error) = cause.clone()
                {
                    *cause = FailureCause::OutdatedKeySet(error);
                }
                step
            }
            step => step,
        }
    }

    fn step_now(&self, exchange: &Exchange, token: &[u8]) -> Step {
        let (image, keys) = (self.broker.metadata.image(), self.keys.current());
        let context = SaslContext {
            users: image.scram_users(),
            nonce: &URL_SAFE_NO_PAD.encode(rand::random::<[u8; 24]>()),
            keys: keys.as_deref(),
            token_rules: &self.config.token_rules,
            now_ms: self.broker.clock.system_ms(),
        };
        exchange.step(token, &context)
    }
}

/// Removes the session's lifetime from a response of version 0. The session still expires.
pub(super) fn for_version(
    mut response: SaslAuthenticateResponse,
    version: i16,
) -> SaslAuthenticateResponse {
    if version == 0 {
        response.session_lifetime_ms = 0;
    }
    response
}
