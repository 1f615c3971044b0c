//! The certificate and the key with which this process proves who it is, as a server or as a client.

use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::algorithms::KeyKind;
use super::signing_key::{self, ClientKey, KeyError};
use crate::io::keystore::{self, StoreError, StoreSource};
use crate::io::pem::PemError;

/// Where a certificate and its key are. Both may be in the same store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateSource {
    /// The certificate, followed by the intermediate ones.
    pub chain: StoreSource,
    pub key: StoreSource,
}

/// A certificate chain with a key that belongs to it.
pub struct OwnCertificate {
    /// The content of the sources, to detect changes.
    content: [Vec<u8>; 2],
    key: Arc<CertifiedKey>,
    pub(super) kind: KeyKind,
    /// When it expires, in seconds since 1970.
    pub(super) not_after: i64,
}

impl CertificateSource {
    /// `tls.crt` and `tls.key`, as Kubernetes mounts a TLS secret.
    pub fn in_dir(dir: &std::path::Path) -> Self {
        Self {
            chain: StoreSource::file(dir.join("tls.crt")),
            key: StoreSource::file(dir.join("tls.key")),
        }
    }

    /// Blocks, also to derive keys from passwords.
    pub fn load(&self) -> Result<OwnCertificate, StoreError> {
        self.parse(self.read()?)
    }

    /// Like [`Self::load`], but returns `None` if the content is still that of `old`.
    pub(super) fn load_if_changed(
        &self,
        old: &OwnCertificate,
    ) -> Result<Option<OwnCertificate>, StoreError> {
        let content = self.read()?;
        (content != old.content)
            .then(|| self.parse(content))
            .transpose()
    }

    fn read(&self) -> Result<[Vec<u8>; 2], StoreError> {
        Ok([self.chain.read()?, self.key.read()?])
    }

    fn parse(&self, content: [Vec<u8>; 2]) -> Result<OwnCertificate, StoreError> {
        let [chain, key] = &content;
        let passwords = self.key.passwords();
        let (key, chain) = if chain == key {
            keystore::key_with_chain(key, &passwords).map_err(|why| self.key.format_error(why))?
        } else {
            let key = keystore::private_key(key, &passwords);
            let key = key.map_err(|why| self.key.format_error(why))?;
            let chain = keystore::chain(chain, &self.chain.passwords());
            (key, chain.map_err(|why| self.chain.format_error(why))?)
        };
        let parsed = x509_parser::parse_x509_certificate(&chain[0]);
        let (_, certificate) = parsed.map_err(|_| self.chain.error(PemError::NotX509(1)))?;
        let key = signing_key::load(&key, certificate.public_key()).map_err(|why| match why {
            KeyError::OfAnotherCertificate => self.key.error(format!("{why} in {}", self.chain)),
            KeyError::Unsupported(_) => self.chain.error(why),
        })?;
        Ok(OwnCertificate {
            kind: KeyKind::of(certificate.public_key()),
            not_after: certificate.validity().not_after.timestamp(),
            key: Arc::new(CertifiedKey::new(chain, key)),
            content,
        })
    }
}

impl OwnCertificate {
    pub(super) fn certificate(&self) -> &CertificateDer<'static> {
        &self.key.cert[0]
    }

    pub fn for_server(&self) -> Arc<SingleCertAndKey> {
        Arc::new(Arc::clone(&self.key).into())
    }

    /// If a server accepts no signature of this key, the handshake fails. rustls would go on without a
    /// certificate, as an anonymous client.
    pub fn for_client(&self) -> Arc<SingleCertAndKey> {
        let key = ClientKey {
            key: Arc::clone(&self.key.key),
            kind: self.kind.clone(),
        };
        Arc::new(CertifiedKey::new(self.key.cert.clone(), Arc::new(key)).into())
    }
}
