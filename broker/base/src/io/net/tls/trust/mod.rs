//! Which certificates of peers are trusted. Every TLS connection of Chronik decides this here.
//!
//! A trust store often holds the peers' own certificates. rustls takes each certificate that it is
//! given for a CA, so such a peer could issue itself any name. Here a certificate that is not a CA
//! vouches only for itself.

mod certificate;
#[cfg(test)]
mod tests;
mod verifiers;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt;
use std::sync::Arc;

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, ring};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DistinguishedName, Error, RootCertStore};

use self::certificate::{Role, check_client_usage, check_dates, parse};
pub use self::verifiers::{ClientVerifier, ServerVerifier};
use crate::io::pem::{self, PemError};

/// Java refuses a handshake message of more than 32 KiB.
const MAX_HINT_BYTES: usize = 30 << 10;

/// Trusted certificates. The default trusts no one.
#[derive(Debug, Default)]
pub struct TrustStore {
    certificates: HashSet<CertificateDer<'static>>,
    authorities: Vec<Authorities>,
    /// The issuers by which a client chooses its certificate.
    hints: Vec<DistinguishedName>,
}

/// The CAs that allow the same number of intermediate CAs. rustls ignores this limit in a root.
#[derive(Debug)]
struct Authorities {
    max_intermediates: usize,
    roots: Arc<RootCertStore>,
    clients: Arc<dyn ClientCertVerifier>,
}

impl TrustStore {
    /// Leaves out certificates that can't be parsed, of which systems have some.
    pub fn new(mut certificates: Vec<CertificateDer<'static>>) -> Self {
        certificates.retain(is_readable);
        let mut by_limit = BTreeMap::new();
        let mut hints = BTreeSet::new();
        for der in &certificates {
            let Ok(certificate) = parse(der) else {
                continue;
            };
            if let Some(limit) = Role::of(&certificate).max_intermediates() {
                let roots = by_limit.entry(limit).or_insert_with(RootCertStore::empty);
                roots.add_parsable_certificates([der.clone()]);
                hints.insert(certificate.subject().as_raw().to_vec());
            } else {
                hints.insert(certificate.issuer().as_raw().to_vec());
            }
        }
        // Without hints a client sends whichever certificate it has.
        if hints.iter().map(|name| name.len() + 2).sum::<usize>() > MAX_HINT_BYTES {
            hints.clear();
        }
        Self {
            certificates: certificates.into_iter().collect(),
            authorities: by_limit.into_iter().map(Authorities::new).collect(),
            hints: hints.into_iter().map(DistinguishedName::from).collect(),
        }
    }

    /// Reads at least one certificate. All must be valid X.509.
    pub fn from_pem(pem: &[u8]) -> Result<Self, PemError> {
        let certificates = pem::certificates(pem)?;
        match certificates.iter().position(|it| !is_readable(it)) {
            Some(index) => Err(PemError::NotX509(index + 1)),
            None => Ok(Self::new(certificates)),
        }
    }

    /// Returns the store that replaces this one, or `None` if `pem` has the same certificates. A file
    /// without certificates is not an error here: that is how the last CA is removed.
    pub(super) fn renew(
        &self,
        pem: &[u8],
        source: &dyn fmt::Display,
    ) -> Result<Option<Self>, PemError> {
        let certificates = match pem::certificates(pem) {
            Err(PemError::NoCertificate) => return Ok((!self.is_empty()).then(Self::default)),
            other => other?,
        };
        if certificates.into_iter().collect::<HashSet<_>>() == self.certificates {
            return Ok(None);
        }
        let new = Self::from_pem(pem)?;
        tracing::info!(source = source.to_string(), "reloaded a trust store");
        new.log(source);
        Ok(Some(new))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.certificates.is_empty()
    }

    /// Logs the certificates that may be trusted more, or less, than an administrator expects.
    pub(super) fn log(&self, source: &dyn fmt::Display) {
        let source = source.to_string();
        let mut end_entities = 0;
        for certificate in self.certificates.iter().filter_map(|it| parse(it).ok()) {
            match Role::of(&certificate) {
                Role::Authority { .. } => {}
                Role::Version1Root => tracing::warn!(
                    source,
                    subject = certificate.subject().to_string(),
                    "a self-signed X.509 version 1 certificate counts as a CA, so its key can issue any name; remove it if it is a client's"
                ),
                Role::EndEntity => end_entities += 1,
            }
        }
        if end_entities > 0 {
            tracing::info!(
                source,
                count = end_entities,
                "the trust store has certificates that are no CA; each vouches only for itself"
            );
        }
    }

    /// A CA's own certificate is refused, so that no one puts a client that can issue any name into
    /// the store and finds that it works.
    fn verify_client(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        ParsedCertificate::try_from(end_entity)?;
        if self.contains(end_entity) {
            let certificate = parse(end_entity)?;
            if Role::of(&certificate) == Role::EndEntity {
                check_dates(&certificate, now)?;
                return Ok(check_client_usage(&certificate)?);
            }
        }
        self.verify_chain(intermediates, |authorities, intermediates| {
            let verifier = &authorities.clients;
            let verified = verifier.verify_client_cert(end_entity, intermediates, now);
            verified.map(drop)
        })
    }

    /// A server's own certificate may be a CA, which is what `openssl req -x509` makes.
    fn verify_server(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(end_entity)?;
        if self.contains(end_entity) {
            return Ok(check_dates(&parse(end_entity)?, now)?);
        }
        self.verify_chain(intermediates, |authorities, intermediates| {
            let (roots, algorithms) = (&authorities.roots, algorithms().all);
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                roots,
                intermediates,
                now,
                algorithms,
            )
        })
    }

    /// Succeeds if `verify` does for some CAs, with no more intermediate ones than those allow.
    fn verify_chain(
        &self,
        intermediates: &[CertificateDer<'_>],
        verify: impl Fn(&Authorities, &[CertificateDer<'_>]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        // Peers often send the root too, which must not use up the limit. And rustls does not check
        // whether an intermediate CA's key may sign certificates.
        let is_intermediate = |der: &&CertificateDer<'_>| {
            !self.contains(der)
                && parse(der).is_ok_and(|it| matches!(Role::of(&it), Role::Authority { .. }))
        };
        let intermediates: Vec<_> = intermediates
            .iter()
            .filter(is_intermediate)
            .cloned()
            .collect();
        let mut error = Error::from(CertificateError::UnknownIssuer);
        for authorities in &self.authorities {
            let count = intermediates.len().min(authorities.max_intermediates);
            match verify(authorities, &intermediates[..count]) {
                Ok(()) => return Ok(()),
                Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {}
                Err(other) => error = other,
            }
        }
        Err(error)
    }

    fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        self.certificates
            .contains(&certificate.clone().into_owned())
    }
}

impl Authorities {
    fn new((max_intermediates, roots): (usize, RootCertStore)) -> Self {
        let (roots, provider) = (Arc::new(roots), Arc::new(ring::default_provider()));
        let clients = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider);
        Self {
            max_intermediates,
            roots,
            clients: clients
                .build()
                .expect("there is a root, and no revocation list"),
        }
    }
}

fn is_readable(certificate: &CertificateDer<'_>) -> bool {
    parse(certificate).is_ok() && RootCertStore::empty().add(certificate.clone()).is_ok()
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    ring::default_provider().signature_verification_algorithms
}
