//! The way of all the library's requests. It leads only to the store and to the token service of the
//! chosen credentials, follows no redirect, and limits the size of answers.

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::Uri;
use hyper::body::Body as _;
use hyper::header::{HeaderValue, USER_AGENT};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};

use super::answer::{Refusal, causes};
use super::token_service::TokenService;
use crate::store::Failure;

/// The longest answer that is not an object. A page of a listing has less than 2 MiB.
const MAX_ANSWER_BYTES: u64 = 4 << 20;
/// The longest refusal that is read.
const MAX_REFUSAL_BYTES: u64 = 64 << 10;

/// An extension of a request for an object: the most bytes that its answer may have.
#[derive(Debug, Clone, Copy)]
pub(super) struct BodyLimit(pub(super) u64);

/// A server that requests may reach.
#[derive(Debug, Clone)]
pub(super) struct Destination {
    /// As [`origin`] returns it.
    pub(super) origin: String,
    pub(super) transport: HttpClient,
}

/// Returns the scheme, the host and, unless it is the default, the port.
pub(super) fn origin(url: &Uri) -> Option<String> {
    let (scheme, host) = (url.scheme_str()?, url.host()?.to_ascii_lowercase());
    match (scheme, url.port_u16()) {
        ("http", None | Some(80)) | ("https", None | Some(443)) => {
            Some(format!("{scheme}://{host}"))
        }
        ("http" | "https", Some(port)) => Some(format!("{scheme}://{host}:{port}")),
        _ => None,
    }
}

#[derive(Debug, Clone)]
pub(super) struct Gate {
    pub(super) store: Destination,
    pub(super) token_service: Option<TokenService>,
}

impl Gate {
    async fn send(&self, mut request: HttpRequest) -> Result<HttpResponse, Failure> {
        let origin = origin(request.uri()).unwrap_or_default();
        let agent = HeaderValue::from_static(concat!("chronik/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().insert(USER_AGENT, agent);
        if origin == self.store.origin {
            let method = request.method().clone();
            let judge = |refusal: &Refusal<'_>| refusal.of_store(&method);
            return self.store.exchange(request, &origin, judge).await;
        }
        match &self.token_service {
            Some(service) if service.origin() == origin => service.send(request).await,
            _ => Err(Failure::denied(format!(
                "{origin} is neither the store nor the token service of its credentials"
            ))),
        }
    }
}

impl Destination {
    /// Sends a request once. Errors call the server `name`, and `judge` says what its refusal means.
    pub(super) async fn exchange(
        &self,
        request: HttpRequest,
        name: &str,
        judge: impl FnOnce(&Refusal<'_>) -> Failure,
    ) -> Result<HttpResponse, Failure> {
        let limit = request.extensions().get::<BodyLimit>().map(|it| it.0);
        let response = self.transport.execute(request).await;
        let (head, body) = response.map_err(|it| broken(name, &it))?.into_parts();
        if head.status.is_success() {
            let body = read(body, limit.unwrap_or(MAX_ANSWER_BYTES), name).await?;
            return Ok(HttpResponse::from_parts(head, body.into()));
        }
        // The status says enough if the body can't be read.
        let body = read(body, MAX_REFUSAL_BYTES, name).await;
        let body = body.unwrap_or_default();
        Err(judge(&Refusal {
            head: &head,
            body: &String::from_utf8_lossy(&body),
        }))
    }
}

/// Reads a body into one allocation, which has the body's size if the answer says that.
async fn read(mut body: HttpResponseBody, max_bytes: u64, server: &str) -> Result<Bytes, Failure> {
    let announced = body.size_hint().lower();
    let too_long = || Failure::too_long(max_bytes);
    if announced > max_bytes {
        return Err(too_long());
    }
    let mut bytes = Vec::new();
    // A caller's limit may be more than there is.
    bytes
        .try_reserve_exact(announced as usize)
        .map_err(|_| Failure::invalid(format!("there is no memory for its {announced} bytes")))?;
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| broken(server, &error))?;
        let data = frame.into_data().unwrap_or_default();
        if (bytes.len() + data.len()) as u64 > max_bytes {
            return Err(too_long());
        }
        bytes.extend_from_slice(&data);
    }
    Ok(bytes.into())
}

/// The outer errors only say at which step a request has failed.
fn broken(server: &str, error: &HttpError) -> Failure {
    let messages: Vec<String> = causes(error).skip(1).map(ToString::to_string).collect();
    let cause = messages.join(": ");
    let reason = format!("the request to {server} failed: {cause}");
    if cause.contains("invalid peer certificate") {
        return Failure::denied(format!(
            "{reason}; a private CA needs chronik.remote.ca.file"
        ));
    }
    if cause.contains("tunnel error") {
        return Failure::transient(format!("{reason}; check chronik.remote.proxy"));
    }
    if cause.contains("InvalidContentType") {
        return Failure::transient(format!(
            "{reason}; if the server has no TLS, the endpoint must begin with http://"
        ));
    }
    Failure::transient(reason)
}

#[async_trait]
impl HttpService for Gate {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.send(request).await;
        response.map_err(|failure| HttpError::new(HttpErrorKind::Unknown, failure))
    }
}

impl HttpConnector for Gate {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
