//! Reads a key set from a file, or over HTTP or HTTPS, within a limited time and size.

use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::io::blocking;
use chronik_base::io::http::{HttpClient, HttpError};
use chronik_base::io::net::tls::trust::{ServerVerifier, TrustStore};
use chronik_base::io::text::decode_text;
use chronik_base::security::jwt::{InvalidKeySet, KeySet};
use chronik_config::{JwksEndpoint, JwksTrust};
use hyper::header::ACCEPT;
use hyper::{Request, StatusCode, Uri};
use rustls::ClientConfig;

const TIMEOUT: Duration = Duration::from_secs(10);
/// The longest document.
const MAX_BYTES: usize = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub(in crate::authentication) enum DownloadError {
    #[error("cannot read {0}: {1}")]
    File(String, #[source] std::io::Error),
    #[error("cannot load the trusted certificates: {0}")]
    Trust(String),
    #[error("{0}")]
    Request(String),
    #[error("the server answered {0}")]
    Status(StatusCode),
    #[error("it is longer than {MAX_BYTES} bytes")]
    TooLong,
    #[error("no complete answer within {} s", TIMEOUT.as_secs())]
    TimedOut,
    #[error(transparent)]
    Invalid(#[from] InvalidKeySet),
}

pub(in crate::authentication) async fn download(
    endpoint: &JwksEndpoint,
) -> Result<KeySet, DownloadError> {
    let document = async {
        match endpoint.clone() {
            JwksEndpoint::File(path) => blocking(move || read_file(&path)).await,
            JwksEndpoint::Http { url, trust } => {
                let client = provider_client(&url, trust).await?;
                get(url, &client).await
            }
        }
    };
    let document = tokio::time::timeout(TIMEOUT, document).await;
    let document = document.map_err(|_| DownloadError::TimedOut)??;
    // If it is no text, the parser says what is wrong with it.
    let text = decode_text(&document);
    Ok(KeySet::parse(
        text.as_ref().map_or(&document, |it| it.as_bytes()),
    )?)
}

/// A client for a URL of the identity provider.
pub(in crate::authentication) async fn provider_client(
    url: &Uri,
    trust: JwksTrust,
) -> Result<HttpClient, DownloadError> {
    let is_https = url.scheme_str() == Some("https");
    let tls = blocking(move || tls_config(is_https.then_some(&trust))).await?;
    Ok(HttpClient::new(tls))
}

fn read_file(path: &Path) -> Result<Bytes, DownloadError> {
    let mut content = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(MAX_BYTES as u64 + 1).read_to_end(&mut content))
        .map_err(|error| DownloadError::File(path.display().to_string(), error))?;
    if content.len() > MAX_BYTES {
        return Err(DownloadError::TooLong);
    }
    Ok(content.into())
}

/// Reads the certificates for each download, so that they can be replaced. `trust` is `None` for
/// HTTP, which must also work on a system without certificates.
fn tls_config(trust: Option<&JwksTrust>) -> Result<ClientConfig, DownloadError> {
    let trust = match trust {
        None => TrustStore::default(),
        Some(JwksTrust::System) => system_trust()?,
        Some(JwksTrust::Store(source)) => {
            TrustStore::load(source).map_err(|why| DownloadError::Trust(why.to_string()))?
        }
    };
    let verifier = ServerVerifier {
        trust: Arc::new(trust),
        checks_host_name: true,
    };
    Ok(verifier
        .client_builder(rustls::DEFAULT_VERSIONS)
        .with_no_client_auth())
}

fn system_trust() -> Result<TrustStore, DownloadError> {
    let found = rustls_native_certs::load_native_certs();
    if found.certs.is_empty() {
        let cause = found.errors.first().map(|why| format!(" ({why})"));
        let cause = cause.unwrap_or_default();
        return Err(DownloadError::Trust(format!("the system has none{cause}")));
    }
    Ok(TrustStore::new(found.certs))
}

/// Redirects are not followed: only the configured server decides which keys are trusted.
async fn get(url: Uri, client: &HttpClient) -> Result<Bytes, DownloadError> {
    let request = Request::get(url).header(ACCEPT, "application/jwk-set+json, application/json");
    let response = client.send(request, Bytes::new()).await?;
    if response.status() != StatusCode::OK {
        return Err(DownloadError::Status(response.status()));
    }
    Ok(response.body(MAX_BYTES).await?)
}

impl From<HttpError> for DownloadError {
    fn from(error: HttpError) -> Self {
        if error.is_too_long() {
            Self::TooLong
        } else {
            Self::Request(error.to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::io::keystore::StoreSource;
    use chronik_base::io::net::tls::testing::Authority;
    use chronik_base::io::pem;
    use chronik_base::security::jwt::testing::TestIssuer;
    use rustls::ServerConfig;
    use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    /// With TLS, it ends the connection without `close_notify`, as many servers do.
    async fn answer(stream: impl AsyncRead + AsyncWrite + Unpin, response: String) {
        let mut stream = BufReader::new(stream);
        let mut request = String::new();
        while stream.read_line(&mut request).await.unwrap() > 2 {}
        assert!(
            request.starts_with("GET /keys?a=b HTTP/1.1\r\n"),
            "{request}"
        );
        // The client stops reading a response that is too long.
        let _ = stream.write_all(response.as_bytes()).await;
        let _ = stream.flush().await;
    }

    /// Downloads from a server that answers one request.
    async fn download_from(
        tls: Option<(ServerConfig, JwksTrust)>,
        status: &str,
        body: &str,
    ) -> Result<KeySet, DownloadError> {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}/keys?a=b", socket.local_addr().unwrap());
        let (server, trust) = tls.unzip();
        let endpoint = JwksEndpoint::Http {
            url: url.parse().unwrap(),
            trust: trust.unwrap_or(JwksTrust::System),
        };
        let response = format!("HTTP/1.1 {status}\r\nConnection: close\r\n\r\n{body}");
        let server = tokio::spawn(async move {
            let (stream, _) = socket.accept().await.unwrap();
            let Some(config) = server else {
                return answer(stream, response).await;
            };
            if let Ok(stream) = TlsAcceptor::from(Arc::new(config)).accept(stream).await {
                answer(stream, response).await;
            }
        });
        let keys = download(&endpoint).await;
        server.abort();
        keys
    }

    #[tokio::test]
    async fn only_a_short_key_set_with_status_200_is_accepted() {
        let issuer = TestIssuer::new("k");
        let keys = download_from(None, "200 OK", &issuer.jwks()).await;
        assert_eq!(keys.unwrap(), issuer.key_set());
        let with_mark = download_from(None, "200 OK", &format!("\u{feff}{}", issuer.jwks())).await;
        assert_eq!(with_mark.unwrap(), issuer.key_set());
        for (status, body, error) in [
            ("302 Found", issuer.jwks(), "the server answered 302 Found"),
            (
                "200 OK",
                issuer.jwks()[..30].to_owned(),
                "not a JSON Web Key Set",
            ),
            (
                "200 OK\r\nContent-Length: 9999",
                issuer.jwks(),
                "end of file",
            ),
            ("200 OK", "<html>".to_owned(), "not a JSON Web Key Set"),
            (
                "200 OK",
                " ".repeat(MAX_BYTES) + &issuer.jwks(),
                "longer than",
            ),
        ] {
            let found = download_from(None, status, &body).await.unwrap_err();
            assert!(found.to_string().contains(error), "{found}");
        }
    }

    #[tokio::test]
    async fn https_needs_a_trusted_certificate_for_the_host() {
        let issuer = TestIssuer::new("k");
        let params = |host: &str| rcgen::CertificateParams::new([host.to_owned()]).unwrap();
        let certify = |host: &str| Authority::self_signed(params(host));
        let own = |holder: &Authority| (holder.pem(), holder.key_pem());
        let (right, other_key, other_host) =
            (certify("127.0.0.1"), certify("127.0.0.1"), certify("a"));
        let authority = Authority::new();
        let mut of_openssl = params("127.0.0.1");
        of_openssl.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let of_openssl = Authority::self_signed(of_openssl);
        for ((served, key), trusted, is_accepted) in [
            (own(&right), &right, true),
            (own(&of_openssl), &of_openssl, true),
            (authority.sign(&params("127.0.0.1")), &authority, true),
            (own(&other_key), &right, false),
            (own(&other_host), &other_host, false),
            // It is not a CA, so it can't issue itself this name.
            (other_host.sign(&params("127.0.0.1")), &other_host, false),
        ] {
            let key = pem::private_key(key.as_bytes()).unwrap();
            let provider = Arc::new(chronik_base::io::net::tls::crypto_provider());
            let server = ServerConfig::builder_with_provider(provider)
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_no_client_auth()
                .with_single_cert(pem::certificates(served.as_bytes()).unwrap(), key)
                .unwrap();
            let tls = Some((
                server,
                JwksTrust::Store(StoreSource::text("a", &trusted.pem())),
            ));
            match download_from(tls, "200 OK", &issuer.jwks()).await {
                Ok(keys) => assert!(is_accepted && keys == issuer.key_set()),
                Err(error) => {
                    assert!(
                        !is_accepted && error.to_string().contains("certificate"),
                        "{error}"
                    );
                }
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_that_never_answers_is_given_up() {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = JwksEndpoint::Http {
            url: format!("http://{}/", socket.local_addr().unwrap())
                .parse()
                .unwrap(),
            trust: JwksTrust::System,
        };
        assert!(matches!(
            download(&endpoint).await,
            Err(DownloadError::TimedOut)
        ));
    }
}
