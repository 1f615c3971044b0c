//! A node's TLS credentials: its certificate, its key and the trusted CAs, in three files
//! of a directory, as Kubernetes mounts a TLS secret.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};

use super::identity::{IdentityError, identity};
use super::trust::{ClientVerifier, ServerVerifier, TrustStore};
use super::{CertificateSource, OwnCertificate, ReloadError};
use crate::io::blocking;
use crate::io::keystore::{StoreError, StoreSource};
use crate::io::net::PeerIdentity;

/// The CAs that sign the certificates of nodes and operators. There are two
/// while one replaces the other.
const CA: &str = "ca.crt";
/// This node's certificate, followed by the intermediate ones.
const CERTIFICATE: &str = "tls.crt";
/// The protocol name for gRPC in ALPN (RFC 7301).
const ALPN: &[u8] = b"h2";

/// Why the credentials in a directory can't be used.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A process keeps its identity, because its peers know it by that.
    #[error("{} is the certificate of {new}, but this process is {own}", path.display())]
    OtherIdentity {
        path: PathBuf,
        new: PeerIdentity,
        own: PeerIdentity,
    },
    /// The certificate contains no identity.
    #[error("{}: {source}", path.display())]
    Identity {
        path: PathBuf,
        source: IdentityError,
    },
}

/// This process's own certificate and key.
struct NodeCertificate {
    certificate: OwnCertificate,
    identity: PeerIdentity,
}

impl NodeCertificate {
    fn new(dir: &Path, certificate: OwnCertificate) -> Result<Self, CredentialsError> {
        let identity = identity(certificate.certificate());
        let identity = identity.map_err(|source| CredentialsError::Identity {
            path: dir.join(CERTIFICATE),
            source,
        })?;
        Ok(Self {
            certificate,
            identity,
        })
    }

    /// Returns a newer certificate of the same process, or `None` if the files have not changed. Blocks.
    fn renew(&self, dir: &Path) -> Result<Option<Self>, CredentialsError> {
        let source = CertificateSource::in_dir(dir);
        let Some(renewed) = source.load_if_changed(&self.certificate)? else {
            return Ok(None);
        };
        let renewed = Self::new(dir, renewed)?;
        if renewed.identity == self.identity {
            return Ok(Some(renewed));
        }
        Err(CredentialsError::OtherIdentity {
            path: dir.join(CERTIFICATE),
            new: renewed.identity,
            own: self.identity.clone(),
        })
    }
}

/// The TLS configuration for clients and servers.
pub(super) struct Credentials {
    own: Arc<NodeCertificate>,
    trust: Arc<TrustStore>,
    pub(super) client: Arc<ClientConfig>,
    pub(super) server: Arc<ServerConfig>,
}

impl Credentials {
    pub(super) async fn read(dir: &Path) -> Result<Self, CredentialsError> {
        let dir = dir.to_owned();
        blocking(move || {
            let ca = StoreSource::file(dir.join(CA));
            let trust = TrustStore::load(&ca)?;
            let own = NodeCertificate::new(&dir, CertificateSource::in_dir(&dir).load()?)?;
            trust.log(&ca);
            Ok(Self::new(Arc::new(own), Arc::new(trust)))
        })
        .await
    }

    /// TLS sessions are never resumed, because the trusted CAs may have changed since.
    fn new(own: Arc<NodeCertificate>, trust: Arc<TrustStore>) -> Self {
        let mut server =
            ServerConfig::builder_with_provider(Arc::new(crate::io::net::tls::crypto_provider()))
                .with_protocol_versions(&[&TLS13])
                .expect("the provider has TLS 1.3")
                .with_client_cert_verifier(Arc::new(ClientVerifier {
                    trust: Arc::clone(&trust),
                    required: true,
                }))
                .with_cert_resolver(own.certificate.for_server());
        server.alpn_protocols = vec![ALPN.to_vec()];
        server.send_tls13_tickets = 0;

        // The identity in the certificate counts, and the caller compares it with the expected one.
        let verifier = ServerVerifier {
            trust: Arc::clone(&trust),
            checks_host_name: false,
        };
        let mut client = verifier
            .client_builder(&[&TLS13])
            .with_client_cert_resolver(own.certificate.for_client());
        client.enable_sni = false;
        client.resumption = Resumption::disabled();
        Self {
            own,
            trust,
            client: Arc::new(client),
            server: Arc::new(server),
        }
    }

    pub(super) fn identity(&self) -> &PeerIdentity {
        &self.own.identity
    }

    /// Returns new credentials if files have changed. The certificate and the CAs are taken
    /// independently, so that no fault of the one keeps a removed CA trusted.
    pub(super) async fn renew(&self, dir: &Path, error: &mut ReloadError) -> Option<Self> {
        let (own, trust) = (Arc::clone(&self.own), Arc::clone(&self.trust));
        let (dir, ca) = (dir.to_owned(), StoreSource::file(dir.join(CA)));
        let source = ca.clone();
        let (own, trust) =
            blocking(move || (own.renew(&dir), trust.load_if_changed(&source))).await;
        let own = error.keep_old_if_invalid(own);
        let trust = error.keep_old_if_invalid(trust);
        error.check_not_empty(trust.as_ref().unwrap_or(&self.trust), &ca);
        (own.is_some() || trust.is_some()).then(|| {
            Self::new(
                own.map_or_else(|| Arc::clone(&self.own), Arc::new),
                trust.map_or_else(|| Arc::clone(&self.trust), Arc::new),
            )
        })
    }
}
