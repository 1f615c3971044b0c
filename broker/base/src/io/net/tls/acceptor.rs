//! The server side of TLS for clients: those of a Kafka listener, and those of the HTTP port.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use rustls::crypto::ring;
use rustls::pki_types::UnixTime;
use rustls::server::NoServerSessionStorage;
use rustls::version::TLS12;
use rustls::{ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::algorithms::KeyKind;
use super::read_ahead::ReadAhead;
use super::trust::{ClientVerifier, TrustStore, describe_refusal};
use super::{CertificateSource, OwnCertificate, ReloadError};
use crate::io::blocking;
use crate::io::keystore::{StoreError, StoreSource};

/// As long as Kafka's clients wait for a connection. A JVM that has just started needs several seconds
/// on a busy machine.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte that a TLS client sends.
const HANDSHAKE_RECORD: u8 = 0x16;
/// Interval between two checks for changed files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);
/// How long a refused client has to read the alert, and how much it may send meanwhile.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_LINGER_BYTES: u64 = 64 << 10;

/// An encrypted connection with a client.
pub type TlsStream = tokio_rustls::server::TlsStream<ReadAhead<TcpStream>>;

/// How a server checks the certificates of clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientAuth {
    /// The CAs that sign them, or the certificates themselves.
    pub truststore: StoreSource,
    /// Whether a client without a certificate is refused. One with a bad certificate always is.
    pub required: bool,
}

/// The TLS settings of a server.
#[derive(Debug, Clone, PartialEq)]
pub struct AcceptorConfig {
    pub certificate: CertificateSource,
    /// `None` if clients are not asked for certificates.
    pub client_auth: Option<ClientAuth>,
    pub protocols: Vec<&'static SupportedProtocolVersion>,
    pub cipher_suites: Vec<SupportedCipherSuite>,
}

impl AcceptorConfig {
    /// All protocols and cipher suites, and no certificates of clients.
    pub fn new(certificate: CertificateSource) -> Self {
        Self {
            certificate,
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

impl From<StoreError> for AcceptorError {
    fn from(error: StoreError) -> Self {
        Self(error.to_string())
    }
}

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
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(NoCertificatesPresented) => "the client sent no certificate".to_owned(),
        Some(InvalidCertificate(why)) => {
            format!("the client's certificate {}", describe_refusal(why))
        }
        Some(AlertReceived(alert)) => {
            format!(
                "the client sent the alert {alert:?}; it may not trust this server's certificate"
            )
        }
        _ => error.to_string(),
    }
}

struct LoadedConfig {
    certificate: Arc<OwnCertificate>,
    /// Empty if clients are not asked for certificates.
    trust: Arc<TrustStore>,
    server: Arc<ServerConfig>,
}

/// Accepts TLS connections with certificates that can be replaced while it runs.
pub struct ReloadingAcceptor {
    config: AcceptorConfig,
    loaded: ArcSwap<LoadedConfig>,
}

impl ReloadingAcceptor {
    /// An expired certificate is only a warning here. The node may have other listeners, and the
    /// certificate can be replaced while it runs.
    pub async fn open(config: AcceptorConfig) -> Result<Self, AcceptorError> {
        let read = config.clone();
        let loaded = blocking(move || LoadedConfig::read(&read)).await?;
        Ok(Self {
            config,
            loaded: ArcSwap::from_pointee(loaded),
        })
    }

    /// Whether clients are asked for a certificate.
    pub fn asks_for_certificates(&self) -> bool {
        self.config.client_auth.is_some()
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
        let (config, current) = (self.config.clone(), Arc::clone(&old));
        let read = move || (current.new_certificate(&config), current.new_trust(&config));
        let (certificate, trust) = blocking(read).await;
        let certificate = error.keep_old_if_invalid(certificate);
        let trust = error.keep_old_if_invalid(trust);
        let has_changed = certificate.is_some() || trust.is_some();
        let trust = trust.map_or_else(|| Arc::clone(&old.trust), Arc::new);
        if let Some(ClientAuth { truststore, .. }) = &self.config.client_auth {
            error.check_not_empty(&trust, truststore);
        }
        if has_changed {
            let certificate = certificate.map_or_else(|| Arc::clone(&old.certificate), Arc::new);
            let loaded = LoadedConfig::new(&self.config, certificate, trust);
            let loaded = loaded.expect("the same protocols and cipher suites worked at the start");
            self.loaded.store(Arc::new(loaded));
        }
        error.or(has_changed)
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

fn check_expiry(certificate: &OwnCertificate, config: &AcceptorConfig) -> Result<(), StoreError> {
    if certificate.not_after < UnixTime::now().as_secs() as i64 {
        return Err(config
            .certificate
            .chain
            .error("the certificate has expired"));
    }
    Ok(())
}

/// rustls can't serve TLS 1.2 with a key that is only for RSA-PSS.
fn check_protocols(
    certificate: &OwnCertificate,
    config: &AcceptorConfig,
) -> Result<(), StoreError> {
    if matches!(certificate.kind, KeyKind::RsaPss { .. }) && config.protocols.contains(&&TLS12) {
        return Err(config.certificate.chain.error(
            "its key is RSA-PSS, which works only on a listener with ssl.enabled.protocols=TLSv1.3",
        ));
    }
    Ok(())
}

/// The methods that read files block.
impl LoadedConfig {
    fn read(config: &AcceptorConfig) -> Result<Self, AcceptorError> {
        let certificate = config.certificate.load()?;
        check_protocols(&certificate, config)?;
        if let Err(why) = check_expiry(&certificate, config) {
            tracing::warn!("clients will refuse the TLS certificate: {why}");
        }
        let mut trust = TrustStore::default();
        if let Some(ClientAuth { truststore, .. }) = &config.client_auth {
            trust = TrustStore::load(truststore)?;
            trust.log(truststore);
        }
        Self::new(config, Arc::new(certificate), Arc::new(trust))
    }

    fn new_certificate(
        &self,
        config: &AcceptorConfig,
    ) -> Result<Option<OwnCertificate>, StoreError> {
        let Some(new) = config.certificate.load_if_changed(&self.certificate)? else {
            return Ok(None);
        };
        check_protocols(&new, config)?;
        if new.not_after < self.certificate.not_after {
            check_expiry(&new, config)?;
        }
        Ok(Some(new))
    }

    fn new_trust(&self, config: &AcceptorConfig) -> Result<Option<TrustStore>, StoreError> {
        match &config.client_auth {
            Some(ClientAuth { truststore, .. }) => self.trust.load_if_changed(truststore),
            None => Ok(None),
        }
    }

    fn new(
        config: &AcceptorConfig,
        certificate: Arc<OwnCertificate>,
        trust: Arc<TrustStore>,
    ) -> Result<Self, AcceptorError> {
        let mut provider = crate::io::net::tls::crypto_provider();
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
        let mut server = builder.with_cert_resolver(certificate.for_server());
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
