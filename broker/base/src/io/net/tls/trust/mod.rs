//! Which certificates of peers are trusted. Every TLS connection of Chronik decides this here.
//!
//! A trust store often holds the peers' own certificates. rustls takes each certificate that it is
//! given for a CA, so such a peer could issue itself any name. Here a certificate that is not a CA
//! vouches only for itself.

mod certificate;
mod normalized;
mod refusal;
#[cfg(test)]
mod tests;
mod verifiers;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt;
use std::sync::atomic::AtomicUsize;

use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DistinguishedName, Error, RootCertStore};
use webpki::EndEntityCert;

use self::certificate::{
    Purpose, Role, check_client_usage, check_dates, check_key, has_only_common_name,
    may_be_intermediate, parse,
};
use self::normalized::{NormalizedCertificate, OriginalBytesAlgorithm};
pub use self::refusal::describe_refusal;
use self::refusal::from_webpki;
pub use self::verifiers::{ClientVerifier, ServerVerifier};
use super::algorithms::{ALGORITHMS, KeyKind, SUPPORTED_KEYS};
use crate::io::keystore::{self, Certificates, FormatError, StoreError, StoreSource};
use crate::io::pem::PemError;
use crate::io::rate_limited_log::RateLimitedLog;

static CLIENTS_THAT_ARE_CAS: RateLimitedLog =
    RateLimitedLog::new("clients whose certificate is a CA");

/// Java refuses a handshake message of more than 32 KiB.
const MAX_HINT_BYTES: usize = 30 << 10;

/// How many signatures in a peer's chain may be wrong, besides one for each trusted CA, because CAs may
/// have the same name. webpki would try 100, on the event loop, for a peer that is not authenticated.
const MAX_WRONG_SIGNATURES: usize = 8;

/// Trusted certificates. The default trusts no one.
#[derive(Debug, Default)]
pub struct TrustStore {
    certificates: HashSet<CertificateDer<'static>>,
    /// The CAs by the number of intermediate CAs that they allow. webpki ignores this limit in a root.
    authorities: BTreeMap<usize, RootCertStore>,
    /// The issuers by which a client chooses its certificate.
    hints: Vec<DistinguishedName>,
    /// Of the file that it was read from, to detect changes. The file itself may have keys.
    digest: Vec<u8>,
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
            authorities: by_limit,
            digest: Vec::new(),
            hints: hints.into_iter().map(DistinguishedName::from).collect(),
        }
    }

    /// Reads a store in which at least one certificate can vouch for a peer. All must be valid X.509. Blocks.
    pub fn load(source: &StoreSource) -> Result<Self, StoreError> {
        let store = Self::parse(&source.read()?, source).map_err(|why| source.format_error(why))?;
        let parsed = store.certificates.iter().filter_map(|it| parse(it).ok());
        let kinds: Vec<KeyKind> = parsed.map(|it| KeyKind::of(it.public_key())).collect();
        match kinds.first() {
            Some(kind) if !kinds.iter().any(KeyKind::is_supported) => Err(source.error(format!(
                "it can vouch for no one, because its certificate's key is {kind}, which is not supported. It must \
                 be {SUPPORTED_KEYS}"
            ))),
            _ => Ok(store),
        }
    }

    /// Like [`Self::load`], but leaves out the certificates that can't be used, as for those of a system.
    pub fn load_usable(source: &StoreSource) -> Result<Self, StoreError> {
        let certificates = trusted_certificates(&source.read()?, source);
        Ok(Self::new(
            certificates.map_err(|why| source.format_error(why))?,
        ))
    }

    fn parse(content: &[u8], source: &StoreSource) -> Result<Self, FormatError> {
        let certificates = trusted_certificates(content, source)?;
        if let Some(index) = certificates.iter().position(|it| !is_readable(it)) {
            return Err(PemError::NotX509(index + 1).into());
        }
        Ok(Self {
            digest: digest(content),
            ..Self::new(certificates)
        })
    }

    /// Returns the store that replaces this one, or `None` if the file has not changed. A file without
    /// certificates is not an error here: that is how the last CA is removed. Blocks.
    pub(super) fn load_if_changed(&self, source: &StoreSource) -> Result<Option<Self>, StoreError> {
        let content = source.read()?;
        if digest(&content) == self.digest {
            return Ok(None);
        }
        let new = match Self::parse(&content, source) {
            Err(FormatError::Pem(PemError::NoCertificate)) => Self {
                digest: digest(&content),
                ..Self::default()
            },
            other => other.map_err(|why| source.format_error(why))?,
        };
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
            let kind = KeyKind::of(certificate.public_key());
            match Role::of(&certificate) {
                _ if !kind.is_supported() => tracing::warn!(
                    source,
                    subject = certificate.subject().to_string(),
                    "a certificate in the trust store vouches for no one, because its key is {kind}, which is not supported"
                ),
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

    /// A client's own certificate in the store may be a CA, which is what `openssl req -x509` makes. Its
    /// key can issue any name whether it is accepted or not, so the log warns of it.
    fn verify_client(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        self.verify(end_entity, intermediates, now, Purpose::Client)?;
        if self.contains(end_entity) {
            let certificate = parse(end_entity)?;
            check_client_usage(&certificate)?;
            if Role::of(&certificate) != Role::EndEntity
                && let Some(line) = CLIENTS_THAT_ARE_CAS.line()
            {
                tracing::warn!(
                    subject = certificate.subject().to_string(),
                    left_out = line.left_out(),
                    "a client's certificate is a trusted CA, so its key can issue any name; replace it with one that has basicConstraints=CA:FALSE"
                );
            }
        }
        Ok(())
    }

    fn verify_server(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        self.verify(end_entity, intermediates, now, Purpose::Server)
    }

    fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        purpose: Purpose,
    ) -> Result<(), CertificateError> {
        let certificate = parse(end_entity)?;
        check_key(&certificate)?;
        let mut chain = vec![normalize(end_entity)?];
        if self.contains(end_entity) {
            EndEntityCert::try_from(&chain[0].der).map_err(from_webpki)?;
            return check_dates(&certificate, now);
        }
        // Peers often send the root too, which must not use up the limit. And webpki does not check
        // whether an intermediate CA's key may sign certificates.
        let is_intermediate = |der: &&CertificateDer<'_>| {
            !self.contains(der) && parse(der).is_ok_and(|it| may_be_intermediate(&it))
        };
        let intermediates = intermediates.iter().filter(is_intermediate);
        chain.extend(intermediates.filter_map(|it| NormalizedCertificate::new(it)));
        self.verify_chain(&chain, now, purpose)
    }

    /// Succeeds if some CAs vouch for the first certificate, through no more of the others than they allow.
    fn verify_chain(
        &self,
        chain: &[NormalizedCertificate],
        now: UnixTime,
        purpose: Purpose,
    ) -> Result<(), CertificateError> {
        let own = EndEntityCert::try_from(&chain[0].der).map_err(from_webpki)?;
        let intermediates: Vec<_> = chain[1..].iter().map(|it| it.der.clone()).collect();
        let authorities: usize = self.authorities.values().map(RootCertStore::len).sum();
        let failures_left = AtomicUsize::new(authorities + MAX_WRONG_SIGNATURES);
        let for_originals = |&algorithm| OriginalBytesAlgorithm {
            algorithm,
            certificates: chain,
            failures_left: &failures_left,
        };
        let algorithms: Vec<_> = ALGORITHMS.all.iter().map(for_originals).collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            algorithms.iter().map(|it| it as _).collect();
        let mut error = webpki::Error::UnknownIssuer;
        for (max_intermediates, RootCertStore { roots }) in &self.authorities {
            let allowed = &intermediates[..intermediates.len().min(*max_intermediates)];
            match own.verify_for_usage(&algorithms, roots, allowed, now, purpose, None, None) {
                Ok(_) => return Ok(()),
                Err(webpki::Error::UnknownIssuer) => {}
                Err(other) => error = other,
            }
        }
        Err(from_webpki(error))
    }

    /// Checks that a trusted certificate is for this host.
    fn verify_host(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
    ) -> Result<(), Error> {
        // webpki applies name constraints only to alternative names.
        let has_name_constraints = |der: &CertificateDer<'_>| {
            parse(der).is_ok_and(|it| !matches!(it.name_constraints(), Ok(None)))
        };
        if let ServerName::DnsName(host) = host
            && has_only_common_name(&parse(end_entity)?, host.as_ref())
            && !intermediates.iter().any(has_name_constraints)
            && !self.certificates.iter().any(has_name_constraints)
        {
            return Ok(());
        }
        let normalized = normalize(end_entity)?;
        rustls::client::verify_server_name(&ParsedCertificate::try_from(&normalized.der)?, host)
    }

    fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        self.certificates
            .contains(&certificate.clone().into_owned())
    }
}

fn trusted_certificates(content: &[u8], source: &StoreSource) -> Result<Certificates, FormatError> {
    keystore::trusted_certificates(content, source.passwords().store.as_deref())
}

fn digest(content: &[u8]) -> Vec<u8> {
    let digest = ring::digest::digest(&ring::digest::SHA256, content);
    digest.as_ref().to_vec()
}

fn normalize(certificate: &[u8]) -> Result<NormalizedCertificate, CertificateError> {
    NormalizedCertificate::new(certificate).ok_or(CertificateError::BadEncoding)
}

fn is_readable(certificate: &CertificateDer<'_>) -> bool {
    parse(certificate).is_ok() && RootCertStore::empty().add(certificate.clone()).is_ok()
}
