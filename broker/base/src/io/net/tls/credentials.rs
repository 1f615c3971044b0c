//! A node's TLS credentials: its certificate, its key and the trusted CAs, in three files
//! of a directory, as Kubernetes mounts a TLS secret.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::ring;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};

use super::ReloadError;
use super::identity::{IdentityError, identity};
use super::trust::{ClientVerifier, ServerVerifier, TrustStore};
use crate::io::net::PeerIdentity;
use crate::io::pem::{certificates, private_key};

/// The CAs that sign the certificates of nodes and operators. There are two
/// while one replaces the other.
const CA: &str = "ca.crt";
/// This node's certificate, followed by the intermediate ones.
const CERTIFICATE: &str = "tls.crt";
/// This node's private key.
const KEY: &str = "tls.key";
/// The protocol name for gRPC in ALPN (RFC 7301).
const ALPN: &[u8] = b"h2";

/// Why the credentials in a directory can't be used.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    #[error("read {}: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    /// The contents of a file are invalid.
    #[error("{}: {why}", path.display())]
    Content { path: PathBuf, why: String },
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
struct OwnCertificate {
    /// The contents of the files, to detect changes.
    pem: [Vec<u8>; 2],
    identity: PeerIdentity,
    key: Arc<SingleCertAndKey>,
}

impl OwnCertificate {
    fn new(dir: &Path, pem: [Vec<u8>; 2]) -> Result<Self, CredentialsError> {
        let [chain, key] = &pem;
        let chain = certificates(chain).map_err(|why| invalid(dir, CERTIFICATE, &why))?;
        let identity = identity(&chain[0]).map_err(|source| CredentialsError::Identity {
            path: dir.join(CERTIFICATE),
            source,
        })?;
        let key = private_key(key).map_err(|why| invalid(dir, KEY, &why))?;
        let key = CertifiedKey::from_der(chain, key, &ring::default_provider())
            .map_err(|why| invalid(dir, KEY, &why))?;
        Ok(Self {
            pem,
            identity,
            key: Arc::new(key.into()),
        })
    }

    /// Returns a newer certificate of the same process, or `None` if the files have not changed.
    async fn renew(&self, dir: &Path) -> Result<Option<Self>, CredentialsError> {
        let pem = read_own(dir).await?;
        if pem == self.pem {
            return Ok(None);
        }
        let renewed = Self::new(dir, pem)?;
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

async fn read_own(dir: &Path) -> Result<[Vec<u8>; 2], CredentialsError> {
    let (chain, key) = tokio::try_join!(read(dir.join(CERTIFICATE)), read(dir.join(KEY)))?;
    Ok([chain, key])
}

async fn read(path: PathBuf) -> Result<Vec<u8>, CredentialsError> {
    tokio::fs::read(&path)
        .await
        .map_err(|source| CredentialsError::Read { path, source })
}

fn invalid(dir: &Path, name: &str, why: &dyn ToString) -> CredentialsError {
    CredentialsError::Content {
        path: dir.join(name),
        why: why.to_string(),
    }
}

/// The TLS configuration for clients and servers.
pub(super) struct Credentials {
    own: Arc<OwnCertificate>,
    trust: Arc<TrustStore>,
    pub(super) client: Arc<ClientConfig>,
    pub(super) server: Arc<ServerConfig>,
}

impl Credentials {
    pub(super) async fn read(dir: &Path) -> Result<Self, CredentialsError> {
        let trust = read(dir.join(CA)).await?;
        let own = OwnCertificate::new(dir, read_own(dir).await?)?;
        let trust = TrustStore::from_pem(&trust).map_err(|why| invalid(dir, CA, &why))?;
        trust.log(&dir.join(CA).display());
        Ok(Self::new(Arc::new(own), Arc::new(trust)))
    }

    /// TLS sessions are never resumed, because the trusted CAs may have changed since.
    fn new(own: Arc<OwnCertificate>, trust: Arc<TrustStore>) -> Self {
        let mut server = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has TLS 1.3")
            .with_client_cert_verifier(Arc::new(ClientVerifier {
                trust: Arc::clone(&trust),
                required: true,
            }))
            .with_cert_resolver(own.key.clone());
        server.alpn_protocols = vec![ALPN.to_vec()];
        server.send_tls13_tickets = 0;

        // The identity in the certificate counts, and the caller compares it with the expected one.
        let verifier = ServerVerifier {
            trust: Arc::clone(&trust),
            checks_host_name: false,
        };
        let mut client = verifier
            .client_builder(&[&TLS13])
            .with_client_cert_resolver(own.key.clone());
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
        let own = error.keep_old_if_invalid(self.own.renew(dir).await);
        let ca = dir.join(CA);
        let trust = read(ca.clone()).await.and_then(|pem| {
            let renewed = self.trust.renew(&pem, &ca.display());
            renewed.map_err(|why| invalid(dir, CA, &why))
        });
        let trust = error.keep_old_if_invalid(trust);
        error.check_not_empty(trust.as_ref().unwrap_or(&self.trust), &ca.display());
        (own.is_some() || trust.is_some()).then(|| {
            Self::new(
                own.map_or_else(|| Arc::clone(&self.own), Arc::new),
                trust.map_or_else(|| Arc::clone(&self.trust), Arc::new),
            )
        })
    }
}
