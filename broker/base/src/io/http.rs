//! A client for occasional HTTP and HTTPS requests. It opens a connection for each request, and
//! follows no redirects. The caller limits the time.

use std::error::Error;
use std::{fmt, io};

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_LENGTH, TRANSFER_ENCODING, USER_AGENT};
use hyper::http::request;
use hyper::{Response, StatusCode};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use rustls::ClientConfig;

/// Its futures are boxed, so that hyper's client is compiled here and not in each crate that uses it.
pub struct HttpClient(Client<HttpsConnector<HttpConnector>, Full<Bytes>>);

impl HttpClient {
    /// `tls` is used for `https` URLs only.
    pub fn new(tls: ClientConfig) -> Self {
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_or_http()
            .enable_http1()
            .build();
        let client = Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(0)
            .build(connector);
        Self(client)
    }

    /// Sends a request, and waits for the head of the response.
    pub fn send(
        &self,
        head: request::Builder,
        body: Bytes,
    ) -> BoxFuture<'_, Result<HttpResponse, HttpError>> {
        Box::pin(async move {
            // The common rules of web application firewalls refuse a request without it.
            let head = head.header(USER_AGENT, concat!("chronik/", env!("CARGO_PKG_VERSION")));
            let request = head.body(Full::new(body));
            let request = request.map_err(|why| HttpError(why.into()))?;
            let response = self.0.request(request).await;
            response
                .map(HttpResponse)
                .map_err(|why| HttpError(why.into()))
        })
    }
}

/// A response whose body has not been read.
pub struct HttpResponse(Response<Incoming>);

impl HttpResponse {
    pub fn status(&self) -> StatusCode {
        self.0.status()
    }

    /// Reads the body. Fails as soon as it is longer than `max_bytes`.
    ///
    /// A body without a length ends with the connection, and many servers close that without TLS's
    /// `close_notify`. So the body may be cut off, which the caller must see from its format, as with JSON.
    pub fn body(self, max_bytes: usize) -> BoxFuture<'static, Result<Bytes, HttpError>> {
        let headers = self.0.headers();
        let has_length =
            headers.contains_key(CONTENT_LENGTH) || headers.contains_key(TRANSFER_ENCODING);
        let mut body = Limited::new(self.0.into_body(), max_bytes);
        Box::pin(async move {
            let mut content = Vec::new();
            while let Some(frame) = body.frame().await {
                match frame.map_err(HttpError) {
                    Ok(frame) => content.extend_from_slice(&frame.into_data().unwrap_or_default()),
                    Err(error) if !has_length && error.is_unexpected_end() => break,
                    Err(error) => return Err(error),
                }
            }
            Ok(content.into())
        })
    }
}

/// A failed request. It is displayed with all its causes, because hyper's outer errors only say at
/// which step it failed.
#[derive(Debug)]
pub struct HttpError(Box<dyn Error + Send + Sync>);

impl HttpError {
    /// Whether the body of the response exceeded its limit.
    pub fn is_too_long(&self) -> bool {
        self.0.is::<LengthLimitError>()
    }

    /// The message of the innermost cause.
    pub fn root_cause(&self) -> String {
        self.messages().pop().unwrap_or_default()
    }

    fn is_unexpected_end(&self) -> bool {
        let mut of_io = self
            .causes()
            .filter_map(|it| it.downcast_ref::<io::Error>());
        of_io.any(|it| it.kind() == io::ErrorKind::UnexpectedEof)
    }

    fn messages(&self) -> Vec<String> {
        self.causes().map(ToString::to_string).collect()
    }

    fn causes(&self) -> impl Iterator<Item = &(dyn Error + 'static)> {
        let outermost: &(dyn Error + 'static) = &*self.0;
        std::iter::successors(Some(outermost), |&error| error.source())
    }
}

impl fmt::Display for HttpError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.messages().join(": "))
    }
}

impl Error for HttpError {}
