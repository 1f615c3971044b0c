//! Mutual TLS over another network. The certificate of each peer contains its cluster and node id.
//!
//! Certificates with extended key usages need both server and client authentication.
//! [`acceptor`] has the TLS of the ports for clients, and [`trust`] decides for all
//! connections which certificates are trusted.

pub mod acceptor;
mod algorithms;
mod credentials;
mod identity;
#[cfg(test)]
mod openssl_tests;
mod own_certificate;
mod read_ahead;
mod reload;
mod signing_key;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod trust;

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use credentials::Credentials;
pub use credentials::CredentialsError;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
pub use identity::IdentityError;
pub use own_certificate::{CertificateSource, OwnCertificate};
pub use reload::ReloadError;
use rustls::CommonState;
use rustls::pki_types::ServerName;
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tokio_util::sync::CancellationToken;

use super::{Connection, Listener, Network, NetworkFuture, PeerIdentity};
use crate::io::rate_limited_log::RateLimitedLog;

/// Log lines about failed handshakes.
static FAILED_HANDSHAKES: RateLimitedLog = RateLimitedLog::new("failed TLS handshakes");

/// Interval between two checks for changed files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum duration of a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of concurrent handshakes. Further connections wait.
const MAX_HANDSHAKES: usize = 256;

/// A network whose connections are encrypted and authenticated.
pub struct TlsNetwork {
    inner: Arc<dyn Network>,
    dir: PathBuf,
    credentials: Arc<ArcSwap<Credentials>>,
}

impl TlsNetwork {
    /// Opens a TLS network over `inner`, with the credentials `ca.crt`, `tls.crt` and `tls.key` in
    /// `dir`.
    ///
    /// Fails if the files are missing or don't fit together, or if the certificate has no identity.
    pub async fn open(inner: Arc<dyn Network>, dir: &Path) -> Result<Self, CredentialsError> {
        let credentials = Credentials::read(dir).await?;
        Ok(Self {
            inner,
            dir: dir.to_owned(),
            credentials: Arc::new(ArcSwap::from_pointee(credentials)),
        })
    }

    /// The identity in this process's own certificate, to compare with its settings.
    pub fn identity(&self) -> PeerIdentity {
        self.credentials.load().identity().clone()
    }

    /// Reloads the credentials when the files change, until `stop`. Existing connections are not
    /// affected.
    pub async fn reload_on_change(&self, stop: CancellationToken) {
        while stop
            .run_until_cancelled(tokio::time::sleep(RELOAD_INTERVAL))
            .await
            .is_some()
        {
            match self.reload().await {
                Ok(true) => {
                    tracing::info!(dir = %self.dir.display(), "reloaded the TLS credentials");
                }
                Ok(false) => {}
                Err(why) => tracing::warn!("can't use all TLS credentials: {why}"),
            }
        }
    }

    /// Reloads the credentials if the files have changed. Returns whether they had.
    pub async fn reload(&self) -> Result<bool, ReloadError> {
        let mut error = ReloadError::default();
        let current = self.credentials.load_full();
        let Some(renewed) = current.renew(&self.dir, &mut error).await else {
            return error.or(false);
        };
        self.credentials.store(Arc::new(renewed));
        error.or(true)
    }
}

impl Network for TlsNetwork {
    fn listen<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Box<dyn Listener>> {
        Box::pin(async move {
            let inner = self.inner.listen(address).await?;
            let credentials = Arc::clone(&self.credentials);
            Ok(Box::new(TlsListener {
                inner,
                credentials,
                handshakes: FuturesUnordered::new(),
            }) as Box<dyn Listener>)
        })
    }

    fn dial<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Connection> {
        Box::pin(async move {
            let Connection {
                stream,
                peer,
                packets,
                ..
            } = self.inner.dial(address).await?;
            let connector = TlsConnector::from(Arc::clone(&self.credentials.load().client));
            let unused_name = ServerName::IpAddress(peer.ip().into());
            let stream = connector.connect(unused_name, stream).await?;
            let identity = peer_identity(stream.get_ref().1)?;
            Ok(Connection {
                stream: Box::new(stream),
                peer,
                identity: Some(identity),
                packets,
            })
        })
    }

    fn resolve<'a>(&'a self, address: &'a str) -> NetworkFuture<'a, Vec<String>> {
        self.inner.resolve(address)
    }
}

/// The identity in the peer's certificate.
fn peer_identity(connection: &CommonState) -> io::Result<PeerIdentity> {
    let chain = connection.peer_certificates().unwrap_or_default();
    let certificate = chain
        .first()
        .ok_or_else(|| io::Error::other("the peer has no certificate"))?;
    identity::identity(certificate).map_err(io::Error::other)
}

struct TlsListener {
    inner: Box<dyn Listener>,
    credentials: Arc<ArcSwap<Credentials>>,
    /// Running handshakes. They run concurrently, so that a slow peer does not delay others.
    handshakes: FuturesUnordered<BoxFuture<'static, Result<Connection, (SocketAddr, io::Error)>>>,
}

impl Listener for TlsListener {
    fn local_addr(&self) -> SocketAddr {
        self.inner.local_addr()
    }

    fn accept(&mut self) -> NetworkFuture<'_, Connection> {
        Box::pin(async move {
            loop {
                tokio::select! {
                    biased;
                    Some(proven) = self.handshakes.next() => match proven {
                        Ok(connection) => return Ok(connection),
                        Err((peer, why)) => {
                            if let Some(line) = FAILED_HANDSHAKES.line() {
                                let left_out = line.left_out();
                                tracing::info!(%peer, left_out, "a TLS handshake failed: {why}");
                            }
                        }
                    },
                    accepted = self.inner.accept(), if self.handshakes.len() < MAX_HANDSHAKES => {
                        let acceptor = TlsAcceptor::from(Arc::clone(&self.credentials.load().server));
                        self.handshakes.push(Box::pin(handshake(acceptor, accepted?)));
                    }
                }
            }
        })
    }
}

async fn handshake(
    acceptor: TlsAcceptor,
    connection: Connection,
) -> Result<Connection, (SocketAddr, io::Error)> {
    let Connection {
        stream,
        peer,
        packets,
        ..
    } = connection;
    let handshake = async {
        let stream = acceptor.accept(stream).await?;
        let identity = peer_identity(stream.get_ref().1)?;
        Ok(Connection {
            stream: Box::new(stream),
            peer,
            identity: Some(identity),
            packets,
        })
    };
    let proven = timeout(HANDSHAKE_TIMEOUT, handshake).await;
    proven
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
        .map_err(|why| (peer, why))
}

#[cfg(test)]
mod tests;

/// The cryptography of all TLS connections. It has no post-quantum key exchange, for which rustls needs
/// `aws-lc-rs`, a large C library.
#[expect(
    deprecated,
    reason = "ring is deprecated only for the lack of that key exchange"
)]
pub fn crypto_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
