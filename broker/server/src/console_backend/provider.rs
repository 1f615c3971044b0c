//! Single sign-on: OpenID Connect's authorization code flow, with PKCE (RFC 7636), and refreshes.
//!
//! A node keeps nothing between the two halves of a login. The browser has a random secret in a cookie,
//! and the state, the nonce and the code verifier are hashes of that. So any node can finish the login, and
//! only for the browser that began it.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_base::security::Principal;
use chronik_base::security::jwt::{Claims, JwtRules};
use chronik_base::security::scram::ScramMechanism;
use chronik_config::{ConsoleUrl, OidcConfig};
use chronik_console::CALLBACK_PATH;
use chronik_console::backend::{LoginError, ProviderAnswer, ProviderLogin};
use chronik_kafka::{Grant, ProviderTokens, WebAuthenticator, WebLogin};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use hyper::http::request;
use hyper::{Request, StatusCode, Uri};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, timeout};

use super::login_error;
use super::sessions::HeapSize;

/// It includes the wait for a turn.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// Anybody can make a node send these requests.
const MAX_REQUESTS: usize = 4;
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// For how long the provider's metadata is used, and a failure to get it.
const METADATA_LIFETIME: Duration = Duration::from_mins(10);
const FAILURE_LIFETIME: Duration = Duration::from_secs(1);
const SECRET_BYTES: usize = 32;
const MAX_REFRESH_TOKEN_BYTES: usize = 16 << 10;

static FAILED_LOGINS: RateLimitedLog = RateLimitedLog::new("failed logins with single sign-on");
static FAILED_REFRESHES: RateLimitedLog = RateLimitedLog::new("failed refreshes of sessions");

type Discovered = Result<Arc<Metadata>, String>;

pub(crate) struct Provider {
    config: OidcConfig,
    redirect_uri: String,
    authenticator: WebAuthenticator,
    /// With the time at which it expires.
    metadata: Mutex<Option<(Discovered, Instant)>>,
    requests: Semaphore,
}

/// OpenID Connect Discovery 1.0, section 3.
#[derive(Deserialize)]
struct Metadata {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    userinfo_endpoint: Option<String>,
    scopes_supported: Option<Vec<String>>,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
    /// RFC 9207.
    #[serde(default)]
    authorization_response_iss_parameter_supported: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TokenResponse {
    id_token: String,
    access_token: String,
    refresh_token: Option<String>,
    error: String,
}

/// What it takes to get new tokens for a session. It has no `Debug`, so that it can't get into a log.
#[derive(Clone)]
pub(super) struct RefreshGrant {
    token: String,
    /// The claim `sub` of the ID token.
    subject: String,
    principal: Principal,
    /// Whether the login did without claims that neither its token nor UserInfo gave.
    lacked_user_info: bool,
    /// Of the browser at the login, for the audit log.
    address: IpAddr,
    /// The time after which a refresh is due, even if the token is still valid.
    pub(super) max_age: Duration,
}

impl HeapSize for RefreshGrant {
    fn heap_size(&self) -> usize {
        self.token.len() + self.subject.len()
    }
}

impl Provider {
    pub(crate) fn new(
        config: OidcConfig,
        url: &ConsoleUrl,
        authenticator: WebAuthenticator,
    ) -> Self {
        Self {
            config,
            redirect_uri: format!("{url}{CALLBACK_PATH}"),
            authenticator,
            metadata: Mutex::default(),
            requests: Semaphore::new(MAX_REQUESTS),
        }
    }

    pub(super) async fn begin(&self) -> Result<ProviderLogin, String> {
        let metadata = self.metadata().await.inspect_err(|why| log_failure(why))?;
        let secret = URL_SAFE_NO_PAD.encode(rand::random::<[u8; SECRET_BYTES]>());
        let scope = self.config.scope.clone();
        let scope =
            scope.unwrap_or_else(|| default_scope(self.authenticator.token_rules(), &metadata));
        let query = form(&[
            ("response_type", "code"),
            ("client_id", &self.config.client_id),
            ("redirect_uri", &self.redirect_uri),
            ("scope", &scope),
            ("state", &derive(&secret, "state")),
            ("nonce", &derive(&secret, "nonce")),
            ("code_challenge", &hash(&derive(&secret, "verifier"))),
            ("code_challenge_method", "S256"),
        ]);
        let endpoint = &metadata.authorization_endpoint;
        let separator = if endpoint.contains('?') { '&' } else { '?' };
        let more = self.config.parameters.as_ref().map(|it| format!("&{it}"));
        let url = format!("{endpoint}{separator}{query}{}", more.unwrap_or_default());
        Ok(ProviderLogin { url, secret })
    }

    pub(super) async fn finish(
        &self,
        answer: ProviderAnswer<'_>,
        address: IpAddr,
    ) -> Result<(WebLogin, Option<RefreshGrant>), LoginError> {
        let response = self.redeem(answer).await.inspect_err(log_error)?;
        let nonce = &derive(answer.secret, "nonce");
        let checked = self.check(&response, Grant::Login { nonce }, address).await;
        let (login, subject, lacked_user_info) = checked.inspect_err(log_error)?;
        let grant = response.refresh_token.map(|token| RefreshGrant {
            token,
            subject,
            principal: login.identity.principal.clone(),
            lacked_user_info,
            address,
            max_age: self.authenticator.max_token_age().unwrap_or(Duration::MAX),
        });
        Ok((login, grant))
    }

    /// Also after a failure, `grant` may have a new refresh token.
    pub(super) async fn refresh(&self, grant: &mut RefreshGrant) -> Result<WebLogin, LoginError> {
        let refresh = async {
            let metadata = self.metadata().await.map_err(LoginError::Unavailable)?;
            let fields = vec![
                ("grant_type", "refresh_token"),
                ("refresh_token", grant.token.as_str()),
            ];
            let mut response = self.request_tokens(&metadata, fields).await?;
            if let Some(token) = response.refresh_token.take() {
                grant.token = token;
            }
            let subject = &grant.subject;
            let (login, _, lacks_user_info) = self
                .check(&response, Grant::Refresh { subject }, grant.address)
                .await?;
            // Otherwise the session would lose its groups, and with them what ACLs deny it.
            if lacks_user_info && !grant.lacked_user_info {
                return Err(LoginError::Invalid(
                    "The identity provider's UserInfo has refused the new token.".to_owned(),
                ));
            }
            if login.identity.principal != grant.principal {
                return Err(LoginError::Invalid(
                    "The user's name has changed.".to_owned(),
                ));
            }
            Ok(login)
        };
        let result = refresh.await;
        if let Err(LoginError::Invalid(why) | LoginError::Unavailable(why)) = &result
            && let Some(line) = FAILED_REFRESHES.line()
        {
            let (principal, why) = (grant.principal.as_str(), why.as_str());
            tracing::info!(target: "audit", principal, why, left_out = line.left_out(), "a session of the console was not refreshed");
        }
        result
    }

    /// Returns the login, the claim `sub` of its ID token, and whether it needed UserInfo and got none.
    async fn check(
        &self,
        response: &TokenResponse,
        grant: Grant<'_>,
        address: IpAddr,
    ) -> Result<(WebLogin, String, bool), LoginError> {
        let tokens = ProviderTokens {
            id_token: &response.id_token,
            access_token: &response.access_token,
            client_id: &self.config.client_id,
            grant,
        };
        let signed = self
            .authenticator
            .verify_provider_tokens(&tokens, address)
            .await;
        let signed = signed.map_err(login_error)?;
        let subject = signed.subject.clone();
        let user_info = if signed.is_incomplete {
            self.user_info(&response.access_token, &subject).await?
        } else {
            None
        };
        let lacks_user_info = signed.is_incomplete && user_info.is_none();
        let login = self
            .authenticator
            .accept_provider_token(signed, user_info.as_ref(), address);
        Ok((login.await.map_err(login_error)?, subject, lacks_user_info))
    }

    /// Checks the answer, and exchanges its code for tokens.
    async fn redeem(&self, answer: ProviderAnswer<'_>) -> Result<TokenResponse, LoginError> {
        let invalid = |why: &str| Err(LoginError::Invalid(why.to_owned()));
        let has_secret = URL_SAFE_NO_PAD
            .decode(answer.secret)
            .is_ok_and(|it| it.len() == SECRET_BYTES);
        if !has_secret || hash(answer.state) != hash(&derive(answer.secret, "state")) {
            return invalid(
                "This login was not begun in this browser, or it has taken too long. Log in again.",
            );
        }
        let metadata = self.metadata().await.map_err(LoginError::Unavailable)?;
        let must_name_issuer = metadata.authorization_response_iss_parameter_supported;
        if answer
            .issuer
            .map_or(must_name_issuer, |it| it != self.config.issuer)
        {
            return invalid("The answer is not from this cluster's identity provider.");
        }
        if let Some(error) = answer.error {
            return invalid(&format!(
                "The identity provider has refused the login: {}.",
                error_code(error)
            ));
        }
        let verifier = derive(answer.secret, "verifier");
        let fields = vec![
            ("grant_type", "authorization_code"),
            ("code", answer.code),
            ("redirect_uri", &self.redirect_uri),
            ("code_verifier", &verifier),
        ];
        let response = self.request_tokens(&metadata, fields).await?;
        if response.id_token.is_empty() {
            return invalid("The identity provider has issued no ID token.");
        }
        Ok(response)
    }

    async fn request_tokens<'a>(
        &'a self,
        metadata: &Metadata,
        mut fields: Vec<(&'a str, &'a str)>,
    ) -> Result<TokenResponse, LoginError> {
        let mut head = Request::post(&metadata.token_endpoint)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let methods = &metadata.token_endpoint_auth_methods_supported;
        let takes_basic =
            methods.is_empty() || methods.iter().any(|it| it == "client_secret_basic");
        match &self.config.client_secret {
            Some(secret) if takes_basic => {
                let pair = format!("{}:{}", encode(&self.config.client_id), encode(secret));
                head = head.header(AUTHORIZATION, format!("Basic {}", STANDARD.encode(pair)));
            }
            secret => {
                fields.push(("client_id", &self.config.client_id));
                fields.extend(secret.as_deref().map(|it| ("client_secret", it)));
            }
        }
        let (status, body) = self.ask(head, form(&fields).into()).await?;
        // A body that is no JSON has neither tokens nor an error code.
        let response: TokenResponse = serde_json::from_slice(&body).unwrap_or_default();
        let refresh_token = response.refresh_token.as_ref();
        if !status.is_success() {
            Err(LoginError::Invalid(format!(
                "The identity provider has refused to issue a token: {}.",
                error_code(&response.error)
            )))
        } else if refresh_token.is_some_and(|it| it.len() > MAX_REFRESH_TOKEN_BYTES) {
            log_failure(
                "The identity provider's refresh token has more than 16 KiB, so it is not used.",
            );
            Ok(TokenResponse {
                refresh_token: None,
                ..response
            })
        } else {
            let refresh_token = response.refresh_token.filter(|it| !it.is_empty());
            Ok(TokenResponse {
                refresh_token,
                ..response
            })
        }
    }

    /// OpenID Connect Core 1.0, section 5.3. `None` if the provider has no such endpoint, or refuses the access
    /// token there, as some do if that is meant for another service.
    async fn user_info(
        &self,
        access_token: &str,
        subject: &str,
    ) -> Result<Option<Claims>, LoginError> {
        let metadata = self.metadata().await.map_err(LoginError::Unavailable)?;
        let Some(endpoint) = &metadata.userinfo_endpoint else {
            return Ok(None);
        };
        let head = Request::get(endpoint).header(AUTHORIZATION, format!("Bearer {access_token}"));
        let (status, body) = self.ask(head, Bytes::new()).await?;
        if !status.is_success() {
            log_failure(&format!(
                "The identity provider's UserInfo has answered {status}, so only the token's claims count."
            ));
            return Ok(None);
        }
        let invalid =
            |why: &str| LoginError::Invalid(format!("The identity provider's UserInfo {why}."));
        let claims: Claims =
            serde_json::from_slice(&body).map_err(|_| invalid("is no JSON object"))?;
        if claims.get("sub").and_then(|it| it.as_str()) != Some(subject) {
            return Err(invalid("is about another person"));
        }
        Ok(Some(claims))
    }

    async fn metadata(&self) -> Discovered {
        let mut known = self.metadata.lock().await;
        if let Some((result, _)) = known.as_ref().filter(|(_, end)| Instant::now() < *end) {
            return result.clone();
        }
        let result = self.discover().await.map(Arc::new);
        let lifetime = if result.is_ok() {
            METADATA_LIFETIME
        } else {
            FAILURE_LIFETIME
        };
        *known = Some((result.clone(), Instant::now() + lifetime));
        result
    }

    async fn discover(&self) -> Result<Metadata, String> {
        let issuer = &self.config.issuer;
        let url = format!(
            "{}/.well-known/openid-configuration",
            issuer.trim_end_matches('/')
        );
        let (status, body) = self.send(Request::get(&url), Bytes::new()).await?;
        if status != StatusCode::OK {
            return Err(format!("The identity provider answers {status} at {url}."));
        }
        let mut metadata: Metadata = serde_json::from_slice(&body)
            .map_err(|why| format!("{url} does not describe an OpenID provider: {why}."))?;
        if metadata.issuer != *issuer {
            return Err(format!(
                "The identity provider calls itself {:?}, but sasl.oauthbearer.expected.issuer is {issuer}.",
                metadata.issuer
            ));
        }
        let is_safe = |endpoint: &String| {
            let is_https = endpoint.starts_with("https://");
            endpoint.parse::<Uri>().is_ok()
                && (is_https || (endpoint.starts_with("http://") && issuer.starts_with("http://")))
        };
        // Few logins need it.
        metadata.userinfo_endpoint.take_if(|it| !is_safe(it));
        if !is_safe(&metadata.authorization_endpoint) || !is_safe(&metadata.token_endpoint) {
            return Err(format!("{url} has an endpoint that is no HTTPS URL."));
        }
        Ok(metadata)
    }

    /// Like [`Self::send`], but also fails if the provider asks to try again later.
    async fn ask(
        &self,
        head: request::Builder,
        body: Bytes,
    ) -> Result<(StatusCode, Bytes), LoginError> {
        let (status, body) = self
            .send(head, body)
            .await
            .map_err(LoginError::Unavailable)?;
        if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
            return Err(LoginError::Unavailable(format!(
                "The identity provider answers {status}."
            )));
        }
        Ok((status, body))
    }

    async fn send(
        &self,
        head: request::Builder,
        body: Bytes,
    ) -> Result<(StatusCode, Bytes), String> {
        let exchange = async {
            let _turn = self.requests.acquire().await;
            let url = head.uri_ref().cloned().unwrap_or_default();
            let client = self.authenticator.provider_client(&url).await?;
            let response = client
                .send(head.header(ACCEPT, "application/json"), body)
                .await;
            let response = response.map_err(|why| why.root_cause())?;
            let (status, body) = (response.status(), response.body(MAX_RESPONSE_BYTES).await);
            Ok((status, body.map_err(|why| why.root_cause())?))
        };
        let result = timeout(REQUEST_TIMEOUT, exchange).await;
        let result = result
            .unwrap_or_else(|_| Err(format!("no answer within {} s", REQUEST_TIMEOUT.as_secs())));
        result.map_err(|why: String| format!("The identity provider can't be reached: {why}."))
    }
}

/// Providers refuse a login that asks for a scope which they don't have, or don't allow the client. So this asks
/// only for those that the listener's claims need.
fn default_scope(rules: &JwtRules, metadata: &Metadata) -> String {
    let needs = |claims: &[&str]| rules.user_claims().any(|it| claims.contains(&it));
    let mut scope = "openid profile".to_owned();
    // Google's `hd` is the domain of the address.
    if needs(&["email", "email_verified", "hd"]) {
        scope.push_str(" email");
    }
    // Unlike `email`, it is no standard scope.
    if needs(&["groups"])
        && metadata
            .scopes_supported
            .iter()
            .flatten()
            .any(|it| it == "groups")
    {
        scope.push_str(" groups");
    }
    scope
}

fn log_error(error: &LoginError) {
    if let LoginError::Invalid(why) | LoginError::Unavailable(why) = error {
        log_failure(why);
    }
}

fn log_failure(why: &str) {
    if let Some(line) = FAILED_LOGINS.line() {
        tracing::info!(target: "audit", why, left_out = line.left_out(), "single sign-on failed");
    }
}

fn hash(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(ScramMechanism::Sha256.hash(text.as_bytes()))
}

/// A value that shows nothing of the secret, nor of the values for other purposes.
fn derive(secret: &str, purpose: &str) -> String {
    hash(&format!("{purpose} {secret}"))
}

/// The login page shows it, so it must not be a sentence of somebody else's.
fn error_code(code: &str) -> &str {
    let is_code = (1..=40).contains(&code.len())
        && code
            .bytes()
            .all(|it| it.is_ascii_alphabetic() || it == b'_');
    if is_code { code } else { "no reason given" }
}

fn encode(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(text, ESCAPED).to_string()
}

fn form(fields: &[(&str, &str)]) -> String {
    let pairs = fields
        .iter()
        .map(|(name, value)| format!("{name}={}", encode(value)));
    pairs.collect::<Vec<_>>().join("&")
}
