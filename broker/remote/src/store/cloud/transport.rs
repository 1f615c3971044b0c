//! Connections to a server, with HTTP/1.1 and TLS. They are kept for further requests.

use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use chronik_base::io::keystore::StoreSource;
use chronik_base::io::net::tls::trust::{ServerVerifier, TrustStore};
use http_body_util::BodyExt as _;
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connect, HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::client::{
    HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse,
    HttpResponseBody, HttpService,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// S3 closes a connection that is idle for about 20 s, which would fail a put that begins just then.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_IDLE_CONNECTIONS: usize = 32;
/// The most that a connection buffers. This memory is in no pool.
const BUFFER_BYTES: usize = 128 << 10;

#[derive(Debug)]
struct Transport<C>(Client<C, HttpRequestBody>);

/// Returns a client for a server, without connecting yet. Its certificate must be from a CA in
/// `ca_file`, or else from one of the system's. A proxy only passes the TLS connection on. Blocks.
pub(super) fn new(
    origin: &str,
    ca_file: Option<&Path>,
    proxy: Option<&str>,
) -> Result<HttpClient, String> {
    let trust = match ca_file {
        Some(path) => {
            let source = StoreSource::file(path).named_by("chronik.remote.ca.file");
            TrustStore::load_usable(&source).map_err(|why| why.to_string())?
        }
        None if origin.starts_with("https:") => system_trust()?,
        None => TrustStore::default(),
    };
    let verifier = ServerVerifier {
        trust: Arc::new(trust),
        checks_host_name: true,
    };
    let tls = verifier.client_builder(rustls::DEFAULT_VERSIONS);
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
    let connector = HttpsConnectorBuilder::new()
        .with_tls_config(tls.with_no_client_auth())
        .https_or_http()
        .enable_http1();
    Ok(match proxy {
        None => client(connector.wrap_connector(tcp)),
        Some(proxy) => {
            let proxy = proxy
                .parse()
                .map_err(|why| format!("chronik.remote.proxy: {why}"))?;
            client(connector.wrap_connector(Tunnel::new(proxy, tcp)))
        }
    })
}

fn client(connector: impl Connect + Clone + Debug + Send + Sync + 'static) -> HttpClient {
    // It repeats a request only if no byte of it was sent.
    let client = Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(IDLE_TIMEOUT)
        .pool_max_idle_per_host(MAX_IDLE_CONNECTIONS)
        .http1_max_buf_size(BUFFER_BYTES)
        .build(connector);
    HttpClient::new(Transport(client))
}

fn system_trust() -> Result<TrustStore, String> {
    let found = rustls_native_certs::load_native_certs();
    if found.certs.is_empty() {
        let cause = found.errors.first().map(|why| format!(" ({why})"));
        return Err(format!(
            "the system has no trusted certificates{}; install ca-certificates, or set chronik.remote.ca.file",
            cause.unwrap_or_default()
        ));
    }
    Ok(TrustStore::new(found.certs))
}

#[async_trait]
impl<C: Connect + Clone + Debug + Send + Sync + 'static> HttpService for Transport<C> {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.0.request(request).await;
        let response = response.map_err(|why| HttpError::new(HttpErrorKind::Unknown, why))?;
        let interrupted = |why| HttpError::new(HttpErrorKind::Interrupted, why);
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(interrupted))))
    }
}
