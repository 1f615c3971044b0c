//! Logins to the web console and the schema registry. A client sends a password or a token instead of a
//! SASL exchange. They are checked with the mechanisms, limits and audit lines of a listener.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::http::HttpClient;
use chronik_base::security::sasl::{
    Authenticated, Exchange, FailureCause, LoginFailure, SaslContext, SaslMechanism, Step,
};
use chronik_base::security::scram::{ScramAlteration, ScramCredential, ScramMechanism, ScramUsers};
use chronik_base::security::{Identity, Principal};
use chronik_config::{JwksEndpoint, JwksTrust};
use hyper::Uri;

use super::audit::LoginAttempt;
use super::{SaslAcceptor, jwks};

/// The SCRAM credentials of a user, one for each mechanism.
type UserCredentials = [Option<Arc<ScramCredential>>; 2];

/// A login that has succeeded.
#[derive(Clone)]
pub struct WebLogin {
    pub identity: Identity,
    /// For how long the token is valid.
    pub valid_for: Option<Duration>,
    /// The credentials that the user had when the password was checked.
    credentials: Option<UserCredentials>,
}

impl WebLogin {
    /// Whether the user's password has been changed or deleted since.
    pub fn is_revoked(&self, users: &ScramUsers) -> bool {
        let current = || credentials_of(users, self.identity.principal.name());
        self.credentials.as_ref().is_some_and(|it| *it != current())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WebLoginError {
    /// The audit log has the cause.
    Refused,
    /// The keys that sign tokens could not be loaded, so the token may be right.
    Undecided,
}

/// Checks the logins of browsers for a listener with SASL.
#[derive(Clone)]
pub struct WebAuthenticator(pub(crate) Arc<SaslAcceptor>);

impl WebAuthenticator {
    pub fn accepts_passwords(&self) -> bool {
        self.password_mechanism().is_some()
    }

    pub fn accepts_tokens(&self) -> bool {
        self.0.is_enabled(SaslMechanism::OAuthBearer)
    }

    /// The mechanism that logins with a password are counted under.
    fn password_mechanism(&self) -> Option<SaslMechanism> {
        let mut enabled = self.0.config.mechanisms.iter().map(|it| it.mechanism);
        enabled.find(|it| *it != SaslMechanism::OAuthBearer)
    }

    pub async fn check_password(
        &self,
        user: &str,
        password: &str,
        address: IpAddr,
    ) -> Result<WebLogin, WebLoginError> {
        let Some(mechanism) = self.password_mechanism() else {
            return self.not_enabled(SaslMechanism::Plain, address).await;
        };
        let acceptor = Arc::clone(&self.0);
        let (user, message) = (user.to_owned(), format!("\0{user}\0{password}"));
        let check = move || acceptor.check_password_now(&user, &message);
        let (step, credentials) = {
            let _turn = self.0.hashing.lock(address).await;
            self.0.broker.offload.passwords.run(check).await
        };
        self.finish(mechanism, step, Some(credentials), address)
            .await
    }

    pub async fn check_token(
        &self,
        token: &str,
        address: IpAddr,
    ) -> Result<WebLogin, WebLoginError> {
        let mechanism = SaslMechanism::OAuthBearer;
        if !self.accepts_tokens() {
            return self.not_enabled(mechanism, address).await;
        }
        let message = format!("n,,\x01auth=Bearer {token}\x01\x01");
        let step = self
            .0
            .step(Exchange::new(mechanism), message.into(), peer(address));
        self.finish(mechanism, step.await, None, address).await
    }

    /// A client for a URL of the identity provider. It trusts the same CAs as the download of the keys.
    pub async fn provider_client(&self, url: &Uri) -> Result<HttpClient, String> {
        let trust = match self.0.config.jwks.as_ref().map(|it| &it.endpoint) {
            Some(JwksEndpoint::Http { trust, .. }) => trust.clone(),
            _ => JwksTrust::System,
        };
        let client = jwks::provider_client(url, trust).await;
        client.map_err(|why| why.to_string())
    }

    async fn not_enabled(
        &self,
        mechanism: SaslMechanism,
        address: IpAddr,
    ) -> Result<WebLogin, WebLoginError> {
        let cause = FailureCause::MechanismNotEnabled(mechanism.name().to_owned());
        Err(self.refuse(None, cause.into(), address).await)
    }

    async fn finish(
        &self,
        mechanism: SaslMechanism,
        step: Step,
        credentials: Option<UserCredentials>,
        address: IpAddr,
    ) -> Result<WebLogin, WebLoginError> {
        match step {
            Step::Authenticated(done) => Ok(self.accept(mechanism, done, credentials, address)),
            Step::Failed(failure) => Err(self.refuse(Some(mechanism), failure, address).await),
            Step::Challenge { .. } => unreachable!("PLAIN and OAUTHBEARER have one step"),
        }
    }

    pub(super) fn accept(
        &self,
        mechanism: SaslMechanism,
        done: Authenticated,
        credentials: Option<UserCredentials>,
        address: IpAddr,
    ) -> WebLogin {
        self.attempt(Some(mechanism), address).succeeded(&done.user);
        WebLogin {
            identity: Identity {
                principal: Principal::user(&done.user),
                groups: done.groups,
            },
            valid_for: done.valid_for_ms.map(Duration::from_millis),
            credentials,
        }
    }

    pub(super) async fn refuse(
        &self,
        mechanism: Option<SaslMechanism>,
        failure: LoginFailure,
        address: IpAddr,
    ) -> WebLoginError {
        self.attempt(mechanism, address).failed(&failure);
        if failure.cause.is_undecided() {
            return WebLoginError::Undecided;
        }
        tokio::time::sleep(self.0.config.failure_delay).await;
        WebLoginError::Refused
    }

    fn attempt(&self, mechanism: Option<SaslMechanism>, address: IpAddr) -> LoginAttempt<'_> {
        LoginAttempt {
            acceptor: &self.0,
            peer: peer(address),
            mechanism,
            is_reauthentication: false,
        }
    }
}

impl SaslAcceptor {
    fn is_enabled(&self, mechanism: SaslMechanism) -> bool {
        self.config
            .mechanisms
            .iter()
            .any(|it| it.mechanism == mechanism)
    }

    /// PLAIN accepts the password of either SCRAM credential. Without PLAIN, only the credentials of
    /// the enabled mechanisms count, as for Kafka clients.
    fn check_password_now(&self, user: &str, message: &str) -> (Step, UserCredentials) {
        let mut users = self.broker.metadata.image().scram_users().clone();
        let credentials = credentials_of(&users, user);
        for mechanism in ScramMechanism::VALUES {
            if !self.is_enabled(SaslMechanism::Plain)
                && !self.is_enabled(SaslMechanism::Scram(mechanism))
            {
                users.alter(ScramAlteration {
                    user: user.into(),
                    mechanism,
                    credential: None,
                });
            }
        }
        let context = SaslContext {
            users: &users,
            nonce: "",
            keys: None,
            token_rules: &self.config.token_rules,
            now_ms: self.broker.clock.system_ms(),
        };
        let step = Exchange::new(SaslMechanism::Plain).step(message.as_bytes(), &context);
        (step, credentials)
    }
}

fn credentials_of(users: &ScramUsers, user: &str) -> UserCredentials {
    ScramMechanism::VALUES.map(|mechanism| users.credential(user, mechanism).cloned())
}

/// Port 0 marks a login over HTTP in the audit log.
fn peer(address: IpAddr) -> SocketAddr {
    SocketAddr::new(address, 0)
}
