//! Gets the tokens for OAUTHBEARER: from a file, or from an OAuth server with the client's
//! credentials (RFC 6749, section 4.4).

use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use chronik_base::io::http::{HttpClient, HttpError};
use chronik_base::io::path;
use chronik_base::io::text::decode_text;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use hyper::{Request, StatusCode, Uri};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::jaas::JAAS_CONFIG;
use super::tls::TlsConfig;
use super::{Properties, PropertyError};

const ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";
/// The time limit of a request to the OAuth server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// The longest time for which a token is used again.
const MAX_REUSE: Duration = Duration::from_hours(1);

/// Why there is no token.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TokenError {
    /// The server did not answer, or has an outage. A later attempt may succeed.
    Unavailable(String),
    Refused(String),
}

pub(crate) enum TokenSource {
    /// It is read for each login, because another program may renew it.
    File(PathBuf),
    Server(Box<OAuthServer>),
}

pub(crate) struct OAuthServer {
    url: Uri,
    client: HttpClient,
    authorization: String,
    form: String,
    /// The last token, and until when it is used.
    cached: Mutex<Option<(String, Instant)>>,
}

impl TokenSource {
    /// `options` are those of `sasl.jaas.config`.
    pub(super) fn new(
        properties: &Properties,
        options: &Properties,
    ) -> Result<Self, PropertyError> {
        let invalid = || {
            PropertyError::new(
                ENDPOINT,
                "it must be file:///PATH of a token, or the http or https URL of an OAuth server",
            )
        };
        let url = properties.get(ENDPOINT).ok_or_else(invalid)?;
        if let Some(file) = url.strip_prefix("file:") {
            let file = file.strip_prefix("//").unwrap_or(file);
            path::check(file).map_err(|why| PropertyError::new(ENDPOINT, why))?;
            return Ok(Self::File(file.into()));
        }
        let url: Uri = url.parse().map_err(|_| invalid())?;
        let tls = match url.scheme_str() {
            Some("https") => TlsConfig::new(&server_tls_properties(properties, options))?,
            Some("http") => TlsConfig::without_trust(),
            _ => return Err(invalid()),
        };
        let credential = |part: &str, option: &str| {
            let java = format!("sasl.oauthbearer.client.credentials.client.{part}");
            let value = properties.get(&java).or(options.get(option));
            let value = value.or(properties.get(&format!("sasl.oauthbearer.client.{part}")));
            value.ok_or_else(|| {
                PropertyError::new(
                    &java,
                    format!("it is missing; set it, or {option}=\"…\" in {JAAS_CONFIG}"),
                )
            })
        };
        let (id, secret) = (
            credential("id", "clientId")?,
            credential("secret", "clientSecret")?,
        );
        // The standard wants both encoded. Kafka's clients do that only on request.
        let encodes = properties.get("sasl.oauthbearer.header.urlencode");
        let pair = if encodes.is_some_and(|it| it.eq_ignore_ascii_case("true")) {
            format!("{}:{}", url_encode(id), url_encode(secret))
        } else {
            format!("{id}:{secret}")
        };
        let scope = properties
            .get("sasl.oauthbearer.scope")
            .or(options.get("scope"));
        let scope = scope.map(|scope| format!("&scope={}", url_encode(scope)));
        Ok(Self::Server(Box::new(OAuthServer {
            url,
            client: HttpClient::new((*tls.0).clone()),
            authorization: format!("Basic {}", STANDARD.encode(pair)),
            form: format!("grant_type=client_credentials{}", scope.unwrap_or_default()),
            cached: Mutex::default(),
        })))
    }

    pub(super) async fn token(&self) -> Result<String, TokenError> {
        match self {
            Self::File(path) => read_token(path).await.map_err(|why| {
                TokenError::Refused(format!("can't read a token from {}: {why}", path.display()))
            }),
            Self::Server(server) => server.token().await,
        }
    }
}

/// The OAuth server has a trust store of its own: in the login module's options for Java, in
/// `https.ca.location` for librdkafka.
fn server_tls_properties(properties: &Properties, options: &Properties) -> Properties {
    let https = properties.iter().filter_map(|(name, value)| {
        Some((
            format!("ssl.{}", name.strip_prefix("https.")?),
            value.to_owned(),
        ))
    });
    let options = options
        .iter()
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
    https.chain(options).collect()
}

async fn read_token(path: &Path) -> Result<String, String> {
    let text = tokio::fs::read(path)
        .await
        .and_then(|bytes| decode_text(&bytes));
    let text = text.map_err(|why| why.to_string())?;
    valid_token(&text).ok_or_else(|| "the file must have one token and nothing else".to_owned())
}

fn valid_token(text: &str) -> Option<String> {
    let token = text.trim();
    (!token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic()))
        .then(|| token.to_owned())
}

impl OAuthServer {
    async fn token(&self) -> Result<String, TokenError> {
        let mut cached = self.cached.lock().await;
        if let Some((token, _)) = cached.as_ref().filter(|(_, until)| Instant::now() < *until) {
            return Ok(token.clone());
        }
        // The URL may have a password before its host, or in its query.
        let server = self.url.authority().map_or("", |it| it.as_str());
        let server = server.rsplit_once('@').map_or(server, |(_, host)| host);
        let (scheme, path) = (self.url.scheme_str().unwrap_or_default(), self.url.path());
        let failure = |why: &str| format!("no token from {scheme}://{server}{path}: {why}");
        let (status, body) = match timeout(REQUEST_TIMEOUT, self.request()).await {
            Ok(Ok(response)) => response,
            Ok(Err(why)) => return Err(TokenError::Unavailable(failure(&why.root_cause()))),
            Err(_) => return Err(TokenError::Unavailable(failure("no answer in time"))),
        };
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        if !status.is_success() {
            let details = ["error", "error_description"].map(|field| body[field].as_str());
            let details: Vec<&str> = [Some(status.as_str())]
                .into_iter()
                .chain(details)
                .flatten()
                .collect();
            let why = failure(&format!("status {}", details.join(", ")));
            return Err(
                if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
                    TokenError::Unavailable(why)
                } else {
                    TokenError::Refused(format!(
                        "{why}; check the URL, and the client's id, secret and scope"
                    ))
                },
            );
        }
        let token = body["access_token"].as_str().and_then(valid_token);
        let token = token
            .ok_or_else(|| TokenError::Refused(failure("the response has no access_token")))?;
        // A session ends with its token, and is renewed before that. The renewal needs a new token.
        let reuse = Duration::from_secs(body["expires_in"].as_u64().unwrap_or(0) / 2);
        *cached = Some((token.clone(), Instant::now() + reuse.min(MAX_REUSE)));
        Ok(token)
    }

    async fn request(&self) -> Result<(StatusCode, Bytes), HttpError> {
        let request = Request::post(&self.url)
            .header(AUTHORIZATION, &self.authorization)
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let response = self.client.send(request, self.form.clone().into()).await?;
        Ok((response.status(), response.body(MAX_RESPONSE_BYTES).await?))
    }
}

fn url_encode(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(text, ESCAPED).to_string()
}
