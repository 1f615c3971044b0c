//! The server side of TLS for clients: those of a Kafka listener, and those of the HTTP port.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use rustls::crypto::ring;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::read_ahead::ReadAhead;
use super::trust::{ClientVerifier, TrustStore};
use super::{HANDSHAKE_TIMEOUT, ReloadError};
use crate::io::pem;

/// The first byte that a TLS client sends.
const HANDSHAKE_RECORD: u8 = 0x16;
/// Interval between two checks for changed files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);
/// How long a refused client has to read the alert, and how much it may send meanwhile.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_LINGER_BYTES: u64 = 64 << 10;

/// An encrypted connection with a client.
pub type TlsStream = tokio_rustls::server::TlsStream<ReadAhead<TcpStream>>;

/// Where certificates or a key are.
#[derive(Clone, PartialEq, Eq)]
pub enum PemSource {
    File(PathBuf),
    /// The value of a setting.
    Text {
        setting: &'static str,
        pem: String,
    },
}

impl fmt::Display for PemSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Text { setting, .. } => f.write_str(setting),
        }
    }
}

/// The text may be a private key, so it is left out.
impl fmt::Debug for PemSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl PemSource {
    async fn read(&self) -> Result<Vec<u8>, AcceptorError> {
        match self {
            Self::File(path) => tokio::fs::read(path).await.map_err(|why| self.error(why)),
            Self::Text { pem, .. } => Ok(pem.clone().into_bytes()),
        }
    }

    fn error(&self, why: impl fmt::Display) -> AcceptorError {
        AcceptorError(format!("{self}: {why}"))
    }
}

/// How a server checks the certificates of clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientAuth {
    /// The CAs that sign them, or the certificates themselves.
    pub truststore: PemSource,
    /// Whether a client without a certificate is refused. One with a bad certificate always is.
    pub required: bool,
}

/// The TLS settings of a server.
#[derive(Debug, Clone, PartialEq)]
pub struct AcceptorConfig {
    /// The server's certificate, followed by the intermediate ones.
    pub certificate_chain: PemSource,
    pub key: PemSource,
    /// `None` if clients are not asked for certificates.
    pub client_auth: Option<ClientAuth>,
    pub protocols: Vec<&'static SupportedProtocolVersion>,
    pub cipher_suites: Vec<SupportedCipherSuite>,
}

impl AcceptorConfig {
    /// All protocols and cipher suites, and no certificates of clients.
    pub fn new(certificate_chain: PemSource, key: PemSource) -> Self {
        Self {
            certificate_chain,
            key,
            client_auth: None,
            protocols: rustls::ALL_VERSIONS.to_vec(),
            cipher_suites: ring::DEFAULT_CIPHER_SUITES.to_vec(),
        }
    }
}

/// Why certificates or a key can't be used. The text names the file or the setting.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct AcceptorError(String);

/// Why a client got no TLS connection.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// Health checks of load balancers do this.
    #[error("the client closed the connection without sending anything")]
    NoData,
    #[error("the client does not use TLS")]
    NotTls,
    #[error("the TLS handshake took more than {} s", HANDSHAKE_TIMEOUT.as_secs())]
    TimedOut,
    #[error("the TLS handshake failed: {}", explain(.0))]
    Failed(io::Error),
}

/// Puts the common errors into words that say what to change.
fn explain(error: &io::Error) -> String {
    use rustls::Error::{AlertReceived, InvalidCertificate, NoCertificatesPresented};
    let of_certificate = |why: &str| format!("the client's certificate {why}");
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(NoCertificatesPresented) => "the client sent no certificate".to_owned(),
        Some(InvalidCertificate(
            CertificateError::Expired | CertificateError::ExpiredContext { .. },
        )) => of_certificate("has expired"),
        Some(InvalidCertificate(
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. },
        )) => of_certificate("is not valid yet"),
        Some(InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        )) => of_certificate("is not signed by a trusted authority"),
        Some(InvalidCertificate(other)) if format!("{other:?}").contains("CertVersion") => {
            of_certificate(
                "is X.509 version 1; issue it with an extension, which makes it version 3",
            )
        }
        Some(InvalidCertificate(other)) if format!("{other:?}").contains("CaUsedAsEndEntity") => {
            of_certificate("is that of an authority; issue it with basicConstraints=CA:FALSE")
        }
        Some(InvalidCertificate(other)) => of_certificate(&format!("is invalid: {other}")),
        Some(AlertReceived(alert)) => {
            format!(
                "the client sent the alert {alert:?}; it may not trust this server's certificate"
            )
        }
        _ => error.to_string(),
    }
}

/// The server's own certificate and key.
struct ServerCertificate {
    /// The content of the sources, to detect changes.
    pem: [Vec<u8>; 2],
    key: Arc<SingleCertAndKey>,
    /// When it expires, in seconds since 1970.
    not_after: i64,
}

struct Loaded {
    certificate: Arc<ServerCertificate>,
    /// Empty if clients are not asked for certificates.
    trust: Arc<TrustStore>,
    server: Arc<ServerConfig>,
}

/// Accepts TLS connections with certificates that can be replaced while it runs.
pub struct ReloadingAcceptor {
    config: AcceptorConfig,
    loaded: ArcSwap<Loaded>,
}

impl ReloadingAcceptor {
    /// An expired certificate is only a warning here. The node may have other listeners, and the
    /// certificate can be replaced while it runs.
    pub async fn open(config: AcceptorConfig) -> Result<Self, AcceptorError> {
        let certificate = ServerCertificate::new(&config, read_own(&config).await?)?;
        if let Err(why) = certificate.check_expiry(&config) {
            tracing::warn!("clients will refuse the TLS certificate: {why}");
        }
        let mut trust = TrustStore::default();
        if let Some(ClientAuth { truststore, .. }) = &config.client_auth {
            let pem = truststore.read().await?;
            trust = TrustStore::from_pem(&pem).map_err(|why| truststore.error(why))?;
            trust.log(truststore);
        }
        let loaded = Loaded::new(&config, Arc::new(certificate), Arc::new(trust))?;
        Ok(Self {
            config,
            loaded: ArcSwap::from_pointee(loaded),
        })
    }

    /// When the certificate in use expires, in seconds since 1970.
    pub fn not_after(&self) -> i64 {
        self.loaded.load().certificate.not_after
    }

    /// Takes changed files for new connections. Returns whether any had changed. The certificate and
    /// the trust store are taken independently, so that no fault of the one keeps a removed CA trusted.
    pub async fn reload(&self) -> Result<bool, ReloadError> {
        let old = self.loaded.load_full();
        let mut error = ReloadError::default();
        let certificate = error.keep_old_if_invalid(self.new_certificate(&old.certificate).await);
        let trust = error.keep_old_if_invalid(self.new_trust(&old.trust).await);
        let has_changed = certificate.is_some() || trust.is_some();
        let trust = trust.map_or_else(|| Arc::clone(&old.trust), Arc::new);
        if let Some(ClientAuth { truststore, .. }) = &self.config.client_auth {
            error.check_not_empty(&trust, truststore);
        }
        if has_changed {
            let certificate = certificate.map_or_else(|| Arc::clone(&old.certificate), Arc::new);
            let loaded = Loaded::new(&self.config, certificate, trust);
            let loaded = loaded.expect("the same protocols and cipher suites worked at the start");
            self.loaded.store(Arc::new(loaded));
        }
        error.or(has_changed)
    }

    async fn new_certificate(
        &self,
        old: &ServerCertificate,
    ) -> Result<Option<ServerCertificate>, AcceptorError> {
        let pem = read_own(&self.config).await?;
        if pem == old.pem {
            return Ok(None);
        }
        let new = ServerCertificate::new(&self.config, pem)?;
        if new.not_after < old.not_after {
            new.check_expiry(&self.config)?;
        }
        Ok(Some(new))
    }

    async fn new_trust(&self, old: &TrustStore) -> Result<Option<TrustStore>, AcceptorError> {
        let Some(ClientAuth { truststore, .. }) = &self.config.client_auth else {
            return Ok(None);
        };
        let new = old.renew(&truststore.read().await?, truststore);
        new.map_err(|why| truststore.error(why))
    }

    /// Reloads changed files until it is dropped. `port` names the port in the log.
    pub async fn reload_on_change(&self, port: &str) -> std::convert::Infallible {
        let mut last_error = None;
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            let result = self.reload().await;
            match &result {
                Ok(true) => tracing::info!("reloaded the TLS certificates of {port}"),
                Err(why) if last_error.as_ref() != Some(why) => {
                    tracing::warn!("can't use all TLS files of {port}: {why}");
                }
                _ => {}
            }
            last_error = result.err();
        }
    }

    /// Does the handshake with a client, within a limited time.
    pub async fn accept(&self, stream: TcpStream) -> Result<TlsStream, HandshakeError> {
        let handshake = async {
            // A Kafka client would read an alert as the length of a response of 353 MB, and Java
            // clients run out of memory (KAFKA-4090). So it gets none.
            let mut first = [0];
            match stream.peek(&mut first).await {
                Ok(0) | Err(_) => return Err(HandshakeError::NoData),
                Ok(_) if first[0] != HANDSHAKE_RECORD => return Err(HandshakeError::NotTls),
                Ok(_) => {}
            }
            let acceptor = TlsAcceptor::from(Arc::clone(&self.loaded.load().server));
            Ok(acceptor
                .accept(ReadAhead::new(stream))
                .into_fallible()
                .await)
        };
        match timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Ok(Ok(Ok(stream))) => Ok(stream),
            Ok(Ok(Err((error, stream)))) => {
                linger(stream).await;
                Err(HandshakeError::Failed(error))
            }
            Ok(Err(error)) => Err(error),
            Err(_elapsed) => Err(HandshakeError::TimedOut),
        }
    }
}

/// Keeps a refused connection open until the client has read the alert. With TLS 1.3 the client has
/// already sent its first request. Closing a socket with unread data resets the connection, and the
/// client would lose the alert.
async fn linger(mut stream: ReadAhead<TcpStream>) {
    let drained = async {
        stream.shutdown().await?;
        tokio::io::copy(&mut stream.take(MAX_LINGER_BYTES), &mut tokio::io::sink()).await
    };
    // The connection is closed whatever the result is.
    drop(timeout(LINGER_TIMEOUT, drained).await);
}

async fn read_own(config: &AcceptorConfig) -> Result<[Vec<u8>; 2], AcceptorError> {
    Ok([
        config.certificate_chain.read().await?,
        config.key.read().await?,
    ])
}

impl ServerCertificate {
    fn new(config: &AcceptorConfig, pem: [Vec<u8>; 2]) -> Result<Self, AcceptorError> {
        let (chain_source, key_source) = (&config.certificate_chain, &config.key);
        let [chain, key] = &pem;
        let key = pem::private_key(key).map_err(|why| key_source.error(why))?;
        let chain = pem::certificates(chain).map_err(|why| chain_source.error(why))?;
        let not_after = not_after(&chain[0]).map_err(|why| chain_source.error(why))?;
        let key = CertifiedKey::from_der(chain, key, &ring::default_provider());
        let key = key.map_err(|why| match why {
            rustls::Error::InconsistentKeys(_) => key_source.error(format!(
                "the key does not belong to the first certificate in {chain_source}"
            )),
            rustls::Error::InvalidCertificate(why) => chain_source.error(format!(
                "it must be a valid X.509 version 3 certificate: {why}"
            )),
            other => key_source.error(other),
        })?;
        Ok(Self {
            pem,
            key: Arc::new(key.into()),
            not_after,
        })
    }

    fn check_expiry(&self, config: &AcceptorConfig) -> Result<(), AcceptorError> {
        if self.not_after < UnixTime::now().as_secs() as i64 {
            return Err(config
                .certificate_chain
                .error("the certificate has expired"));
        }
        Ok(())
    }
}

impl Loaded {
    fn new(
        config: &AcceptorConfig,
        certificate: Arc<ServerCertificate>,
        trust: Arc<TrustStore>,
    ) -> Result<Self, AcceptorError> {
        let mut provider = ring::default_provider();
        provider.cipher_suites.clone_from(&config.cipher_suites);
        let builder = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&config.protocols)
            .map_err(|why| AcceptorError(format!("the protocols and cipher suites: {why}")))?;
        let builder = match &config.client_auth {
            None => builder.with_no_client_auth(),
            Some(client_auth) => builder.with_client_cert_verifier(Arc::new(ClientVerifier {
                trust: Arc::clone(&trust),
                required: client_auth.required,
            })),
        };
        let mut server = builder.with_cert_resolver(certificate.key.clone());
        if config.client_auth.is_some() {
            // A resumed session is not checked again, so it would outlast the client's certificate.
            server.session_storage = Arc::new(NoServerSessionStorage {});
            server.send_tls13_tickets = 0;
        }
        Ok(Self {
            certificate,
            trust,
            server: Arc::new(server),
        })
    }
}

fn not_after(certificate: &CertificateDer<'_>) -> Result<i64, String> {
    let (_, parsed) =
        x509_parser::parse_x509_certificate(certificate).map_err(|why| why.to_string())?;
    Ok(parsed.validity().not_after.timestamp())
}
