//! A node's TLS credentials: its certificate, its key and the trusted authorities, in three files
//! of a folder, as Kubernetes mounts a TLS secret.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, ring, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{
    ClientConfig, DigitallySignedStruct, Error, PeerMisbehaved, RootCertStore, ServerConfig,
    SignatureScheme,
};

use super::identity::{IdentityError, identity};
use crate::io::net::PeerIdentity;
use crate::io::pem::{certificates, private_key};

/// The certificate authorities that sign the certificates of nodes and operators. There are two
/// while one replaces the other.
const CA: &str = "ca.crt";
/// This node's certificate, followed by the intermediate ones.
const CERTIFICATE: &str = "tls.crt";
/// This node's private key.
const KEY: &str = "tls.key";
/// The protocol name for gRPC in ALPN (RFC 7301).
const ALPN: &[u8] = b"h2";

/// Why the credentials in a folder can't be used.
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

/// The contents of the files, to detect changes.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct CredentialFiles {
    dir: PathBuf,
    ca: Vec<u8>,
    certificate: Vec<u8>,
    key: Vec<u8>,
}

impl CredentialFiles {
    pub(super) async fn read(dir: &Path) -> Result<Self, CredentialsError> {
        let (ca, certificate, key) = tokio::try_join!(
            read(dir.join(CA)),
            read(dir.join(CERTIFICATE)),
            read(dir.join(KEY))
        )?;
        Ok(Self {
            dir: dir.to_owned(),
            ca,
            certificate,
            key,
        })
    }
}

async fn read(path: PathBuf) -> Result<Vec<u8>, CredentialsError> {
    tokio::fs::read(&path)
        .await
        .map_err(|source| CredentialsError::Read { path, source })
}

/// The TLS configuration for clients and servers.
#[derive(Debug)]
pub(super) struct Credentials {
    pub(super) files: CredentialFiles,
    pub(super) identity: PeerIdentity,
    pub(super) client: Arc<ClientConfig>,
    pub(super) server: Arc<ServerConfig>,
}

impl Credentials {
    /// Validates the files and builds the configuration. TLS sessions are never resumed, because
    /// the trusted authorities may have changed since.
    pub(super) fn from_files(files: CredentialFiles) -> Result<Self, CredentialsError> {
        let path = |name| files.dir.join(name);
        let bad = |name| {
            move |why: &dyn ToString| CredentialsError::Content {
                path: path(name),
                why: why.to_string(),
            }
        };
        let chain = certificates(&files.certificate).map_err(|why| bad(CERTIFICATE)(&why))?;
        let identity = identity(&chain[0]).map_err(|source| CredentialsError::Identity {
            path: path(CERTIFICATE),
            source,
        })?;
        let key = private_key(&files.key).map_err(|why| bad(KEY)(&why))?;
        let mut roots = RootCertStore::empty();
        for authority in certificates(&files.ca).map_err(|why| bad(CA)(&why))? {
            roots.add(authority).map_err(|why| bad(CA)(&why))?;
        }
        let (provider, roots) = (Arc::new(ring::default_provider()), Arc::new(roots));

        let clients =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        let clients = clients.build().map_err(|why| bad(CA)(&why))?;
        let server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has TLS 1.3")
            .with_client_cert_verifier(clients)
            .with_single_cert(chain.clone(), key.clone_key());
        let mut server = server.map_err(|why| bad(KEY)(&why))?;
        server.alpn_protocols = vec![ALPN.to_vec()];
        server.send_tls13_tickets = 0;

        let client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(SignedByAuthority { roots, provider }))
            .with_client_auth_cert(chain, key);
        let mut client = client.map_err(|why| bad(KEY)(&why))?;
        client.enable_sni = false;
        client.resumption = Resumption::disabled();
        Ok(Self {
            identity,
            client: Arc::new(client),
            server: Arc::new(server),
            files,
        })
    }
}

impl Credentials {
    /// Returns newer credentials of the same process. Fails if they belong to another one.
    pub(super) fn renew(&self, files: CredentialFiles) -> Result<Self, CredentialsError> {
        let path = files.dir.join(CERTIFICATE);
        let renewed = Self::from_files(files)?;
        if renewed.identity == self.identity {
            return Ok(renewed);
        }
        Err(CredentialsError::OtherIdentity {
            path,
            new: renewed.identity,
            own: self.identity.clone(),
        })
    }
}

/// Verifies that a server's certificate was signed by a trusted authority. Does not check host
/// names: the identity in the certificate counts, and the caller compares it with the expected one.
#[derive(Debug)]
struct SignedByAuthority {
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for SignedByAuthority {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let algorithms = self.provider.signature_verification_algorithms.all;
        let certificate = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(
            &certificate,
            &self.roots,
            intermediates,
            now,
            algorithms,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(
            message,
            certificate,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider
            .signature_verification_algorithms
            .supported_schemes()
    }
}
