//! What a request passes before it reaches a page: the [`guards`] against other sites, the login, and
//! the limits. [`prefix`] serves it all below a path.

mod credentials;
mod guards;
mod login;
mod prefix;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode, header};
use bytes::{Bytes, BytesMut};
use chronik_base::security::{Identity, Principal};
use futures::StreamExt as _;
use maud::Html;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::sync::Semaphore;
use tokio::time::timeout;

pub use self::credentials::from_authorization;
pub use self::guards::is_own_host;
use self::guards::{is_change, text};
pub use self::login::CALLBACK_PATH;
use self::login::PROVIDER_PATH;
pub use self::prefix::is_own_path;
use crate::backend::{Backend, Caller, LoginError};
use crate::params::Params;
use crate::{Viewer, pages, site};

const MAX_BODY_BYTES: usize = 2 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// The requests that pages work on at once. Further ones wait for [`QUEUE_TIMEOUT`].
const MAX_REQUESTS: usize = 32;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for a request, from its headers to its response.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_SEARCH_STEPS: usize = 2;

/// The settings of the console.
#[derive(Debug, Clone, Default)]
pub struct GateOptions {
    /// The origin of `console_url`.
    pub origin: Option<String>,
    /// Its path without a slash at the end.
    pub prefix: String,
    /// `console_read_only`.
    pub read_only: Option<bool>,
    /// Whether the console listens on a loopback address.
    pub is_loopback: bool,
}

/// The other end of a connection.
#[derive(Debug, Clone)]
pub struct Browser {
    pub address: IpAddr,
    pub is_tls: bool,
    /// That of its certificate, or the anonymous one. It counts only if there is no login.
    pub principal: Principal,
}

/// Answers the HTTP requests of the console.
pub struct Gate {
    backend: Arc<dyn Backend>,
    options: GateOptions,
    cookie_name: String,
    requests: Semaphore,
    search_steps: Arc<Semaphore>,
}

/// An error that the gate itself answers with.
struct Rejection(StatusCode, String);

impl Rejection {
    fn new(status: StatusCode, message: impl ToString) -> Self {
        Self(status, message.to_string())
    }
}

type Reply = Result<Response<Bytes>, Rejection>;

impl Gate {
    pub fn new(backend: Arc<dyn Backend>, options: GateOptions) -> Self {
        Self {
            cookie_name: credentials::cookie_name(&backend.about().cluster_id),
            backend,
            options,
            requests: Semaphore::new(MAX_REQUESTS),
            search_steps: Arc::new(Semaphore::new(MAX_SEARCH_STEPS)),
        }
    }

    pub async fn respond(&self, request: Request<Body>, browser: &Browser) -> Response<Bytes> {
        let (mut request, body) = request.into_parts();
        prefix::remove(&self.options.prefix, &mut request.uri);
        let is_api = request.uri.path().starts_with("/api/");
        let reply = timeout(
            REQUEST_TIMEOUT,
            Box::pin(self.route(request, body, browser)),
        )
        .await;
        let reply = reply.unwrap_or_else(|_| {
            let message = "The cluster did not answer in time. A change may still take effect.";
            Err(Rejection::new(StatusCode::GATEWAY_TIMEOUT, message))
        });
        let mut response = reply.unwrap_or_else(|rejection| error_response(&rejection, is_api));
        prefix::add(&self.options.prefix, &mut response);
        guards::protect(response.headers_mut());
        response
    }

    async fn route(&self, mut request: Parts, body: Body, browser: &Browser) -> Reply {
        guards::check(&request, self.options.origin.as_deref(), browser.is_tls)
            .map_err(|violation| Rejection::new(StatusCode::FORBIDDEN, violation))?;
        // The HTTP server leaves the body out.
        if request.method == Method::HEAD {
            request.method = Method::GET;
        }
        let methods = self.backend.login_methods();
        let query = || fields(request.uri.query().unwrap_or_default().as_bytes());
        match (&request.method, request.uri.path()) {
            (_, "/login" | "/logout") if !methods.any() => return Ok(redirect("/")),
            (&Method::GET, "/login") => {
                return Ok(self.login_page(StatusCode::OK, &query()?, None));
            }
            (&Method::GET, PROVIDER_PATH) if methods.provider => {
                return Ok(self.go_to_provider(&query()?).await);
            }
            (&Method::GET, CALLBACK_PATH) if methods.provider => {
                return Ok(self
                    .return_from_provider(&request, &query()?, browser)
                    .await);
            }
            (&Method::POST, "/login") => return self.log_in(&request, body, browser).await,
            (&Method::POST, "/logout") => return Ok(self.log_out(&request, browser).await),
            (&Method::GET, path) => {
                if let Some(asset) = site::asset(path) {
                    return Ok(asset);
                }
            }
            _ => {}
        }
        let Some((identity, has_session)) = self.identify(&request, browser).await? else {
            return Ok(self.ask_for_login(&request));
        };
        let viewer = self.viewer(identity, has_session, browser);
        if viewer.read_only && is_change(&request.method) {
            let message =
                "The console is read-only. To allow changes, set console_read_only=false.";
            return Err(Rejection::new(StatusCode::FORBIDDEN, message));
        }
        let Ok(_turn) = timeout(QUEUE_TIMEOUT, self.requests.acquire()).await else {
            let message = "The console has too many requests. Try again in a moment.";
            return Err(Rejection::new(StatusCode::SERVICE_UNAVAILABLE, message));
        };
        let body = read_body(body, MAX_BODY_BYTES).await?;
        Ok(site::respond(&viewer, Request::from_parts(request, body)).await)
    }

    fn viewer(&self, identity: Identity, has_session: bool, browser: &Browser) -> Viewer {
        let Identity { principal, groups } = identity;
        // With `console_url`, a proxy makes even a loopback address public.
        let is_public = !self.options.is_loopback || self.options.origin.is_some();
        let is_stranger = is_public && principal == Principal::anonymous();
        let caller = Caller {
            principal,
            groups,
            address: browser.address,
        };
        Viewer {
            about: self.backend.about(),
            read_only: self.options.read_only.unwrap_or(is_stranger),
            can_log_out: has_session,
            client: self.backend.client(&caller),
            search_steps: Arc::clone(&self.search_steps),
            caller,
            backend: Arc::clone(&self.backend),
        }
    }

    /// Authenticates a request. Returns its user and whether it has a session; `None` if a login is required.
    async fn identify(
        &self,
        request: &Parts,
        browser: &Browser,
    ) -> Result<Option<(Identity, bool)>, Rejection> {
        if !self.backend.login_methods().any() {
            return Ok(Some((browser.principal.clone().into(), false)));
        }
        // The session comes first, because a proxy may have an Authorization header of its own.
        // If the session's node is down, a login on this one helps.
        if let Some(id) = credentials::cookie(&request.headers, &self.cookie_name)
            && let Ok(identity) = self.backend.find_session(id).await
        {
            return Ok(Some((identity, true)));
        }
        let authorization = text(&request.headers, "authorization");
        let Some(credentials) = authorization.and_then(credentials::from_authorization) else {
            return Ok(None);
        };
        match self
            .backend
            .authenticate(credentials, browser.address)
            .await
        {
            Ok(identity) => Ok(Some((identity, false))),
            Err(LoginError::Refused | LoginError::Invalid(_)) => Ok(None),
            Err(LoginError::Unavailable(why)) => {
                Err(Rejection(StatusCode::SERVICE_UNAVAILABLE, why))
            }
        }
    }

    /// Sends a person to the login form, and tells a script or a program that it needs credentials.
    fn ask_for_login(&self, request: &Parts) -> Response<Bytes> {
        let headers = &request.headers;
        let is_api = request.uri.path().starts_with("/api/");
        let is_script = headers.contains_key("x-requested-with")
            || text(headers, "sec-fetch-mode").is_some_and(|mode| mode != "navigate");
        if !is_api && !is_script {
            let page = request
                .uri
                .path_and_query()
                .filter(|_| !is_change(&request.method));
            let next = utf8_percent_encode(page.map_or("/", |it| it.as_str()), NON_ALPHANUMERIC);
            return redirect(&format!("/login?next={next}"));
        }
        let rejection = Rejection::new(
            StatusCode::UNAUTHORIZED,
            "The credentials are missing or wrong.",
        );
        let mut response = error_response(&rejection, is_api);
        // A browser would answer `Basic` with a dialog, and keep the password after a logout.
        let is_browser =
            is_script || text(headers, "accept").is_some_and(|it| it.contains("text/html"));
        let challenge = if self.backend.login_methods().password && !is_browser {
            r#"Basic realm="Chronik", charset="UTF-8""#
        } else {
            r#"Bearer realm="Chronik""#
        };
        set_header(&mut response, header::WWW_AUTHENTICATE, challenge);
        response
    }
}

/// Parses a query or a form.
fn fields(encoded: &[u8]) -> Result<Params, Rejection> {
    let mut fields = Params::default();
    let added = fields.add_query(encoded);
    added.map_err(|why| Rejection(why.status, why.message))?;
    Ok(fields)
}

async fn read_body(body: Body, max_bytes: usize) -> Result<Bytes, Rejection> {
    let read = async {
        let (mut chunks, mut all) = (body.into_data_stream(), BytesMut::new());
        while let Some(chunk) = chunks.next().await {
            let incomplete = |why| format!("The request is incomplete: {why}.");
            let chunk = chunk.map_err(|why| Rejection(StatusCode::BAD_REQUEST, incomplete(why)))?;
            if all.len() + chunk.len() > max_bytes {
                let message = format!("The request has more than {} KiB.", max_bytes >> 10);
                return Err(Rejection(StatusCode::PAYLOAD_TOO_LARGE, message));
            }
            all.extend_from_slice(&chunk);
        }
        Ok(all.freeze())
    };
    let too_slow = || {
        Rejection::new(
            StatusCode::REQUEST_TIMEOUT,
            "The request did not arrive in time.",
        )
    };
    timeout(BODY_TIMEOUT, read).await.map_err(|_| too_slow())?
}

fn error_response(Rejection(status, message): &Rejection, is_api: bool) -> Response<Bytes> {
    if is_api {
        let json = serde_json::json!({ "error": message });
        response(*status, "application/json", json.to_string())
    } else {
        html_response(*status, pages::error::render(*status, message))
    }
}

fn html_response(status: StatusCode, page: Html) -> Response<Bytes> {
    response(status, "text/html; charset=utf-8", page.into_string())
}

fn response(status: StatusCode, content_type: &str, body: String) -> Response<Bytes> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    set_header(&mut response, header::CONTENT_TYPE, content_type);
    response
}

fn redirect(path: &str) -> Response<Bytes> {
    let mut response = response(StatusCode::SEE_OTHER, "text/plain", String::new());
    set_header(&mut response, header::LOCATION, path);
    response
}

fn set_header(response: &mut Response<Bytes>, name: HeaderName, value: &str) {
    match HeaderValue::from_bytes(value.as_bytes()) {
        Ok(value) => drop(response.headers_mut().insert(name, value)),
        Err(error) => tracing::error!(%name, %error, "the console has built an invalid header"),
    }
}
