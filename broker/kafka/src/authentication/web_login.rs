//! Logins to the web console and the schema registry. A client sends a password or a token instead of a
//! SASL exchange. They are checked with the mechanisms, limits and audit lines of a listener.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::http::HttpClient;
use chronik_base::security::Principal;
use chronik_base::security::jwt::JwtError;
use chronik_base::security::sasl::{Exchange, FailureCause, SaslContext, SaslMechanism, Step};
use chronik_base::security::scram::{ScramAlteration, ScramCredential, ScramMechanism, ScramUsers};
use chronik_config::{JwksEndpoint, JwksTrust};
use hyper::Uri;

use super::audit::LoginAttempt;
use super::{ProviderTokens, SaslAcceptor, jwks};

/// The SCRAM credentials of a user, one for each mechanism.
type UserCredentials = [Option<Arc<ScramCredential>>; 2];

/// A login that has succeeded.
#[derive(Clone)]
pub struct WebLogin {
    pub principal: Principal,
    /// For how long the token is valid.
    pub valid_for: Option<Duration>,
    /// The credentials that the user had when the password was checked.
    credentials: Option<UserCredentials>,
}

impl WebLogin {
    /// Whether the user's password has been changed or deleted since.
    pub fn is_revoked(&self, users: &ScramUsers) -> bool {
        let current = || credentials_of(users, self.principal.name());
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
        self.finish(Some(mechanism), step, Some(credentials), address)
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
        self.finish(Some(mechanism), step.await, None, address)
            .await
    }

    /// Checks the tokens with which an OpenID provider has answered a login. The listener then checks the
    /// ID token if it accepts that token's audience, because some providers' access tokens are opaque.
    /// Otherwise it checks the access token.
    pub async fn check_provider_tokens(
        &self,
        tokens: &ProviderTokens<'_>,
        address: IpAddr,
    ) -> Result<WebLogin, WebLoginError> {
        let audiences = &self.0.config.token_rules.audiences;
        let token = if audiences.is_empty() || audiences.iter().any(|it| it == tokens.client_id) {
            tokens.id_token
        } else {
            tokens.access_token
        };
        let cause = match self.0.check_id_token(tokens).await {
            Ok(()) if token.split('.').count() == 3 => {
                return self.check_token(token, address).await;
            }
            Ok(()) => FailureCause::Token(JwtError::Malformed(
                "the provider's access tokens are opaque; add console_oidc_client_id to sasl.oauthbearer.expected.audience, so that its ID tokens count",
            )),
            Err(cause) => cause,
        };
        let (mechanism, failed) = (SaslMechanism::OAuthBearer, Step::Failed(cause.into()));
        self.finish(Some(mechanism), failed, None, address).await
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
        self.finish(None, Step::Failed(cause.into()), None, address)
            .await
    }

    async fn finish(
        &self,
        mechanism: Option<SaslMechanism>,
        step: Step,
        credentials: Option<UserCredentials>,
        address: IpAddr,
    ) -> Result<WebLogin, WebLoginError> {
        let attempt = LoginAttempt {
            acceptor: &self.0,
            peer: peer(address),
            mechanism,
            is_reauthentication: false,
        };
        let failure = match step {
            Step::Authenticated(done) => {
                attempt.succeeded(&done.user);
                return Ok(WebLogin {
                    principal: Principal::user(&done.user),
                    valid_for: done.valid_for_ms.map(Duration::from_millis),
                    credentials,
                });
            }
            Step::Failed(failure) => failure,
            Step::Challenge { .. } => unreachable!("PLAIN and OAUTHBEARER have one step"),
        };
        attempt.failed(&failure);
        if failure.cause.is_undecided() {
            return Err(WebLoginError::Undecided);
        }
        tokio::time::sleep(self.0.config.failure_delay).await;
        Err(WebLoginError::Refused)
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
