//! Checks a listener's certificate from a person's Secret before brokers get it. All pods mount the same
//! copy, so a bad one would keep each node from starting, or each client from connecting.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;

use super::authority::CA_KEY;
use super::certificate::{self, CertificateInfo, CertifiedKey, is_ca};
use super::{CA, CERTIFICATE, KEY, SecretData};
use crate::text::first_names;

/// Annotation of a Secret, set by a person to `false`: clients don't verify host names, or use others.
pub const CHECK_NAMES_ANNOTATION: &str = "chronik.io/check-names";

/// A Secret that the spec names.
#[derive(Clone, Default)]
pub struct ProvidedSecret {
    pub data: SecretData,
    pub annotations: BTreeMap<String, String>,
}

impl ProvidedSecret {
    pub(super) fn annotation(&self, name: &str) -> Option<&str> {
        self.annotations.get(name).map(String::as_str)
    }
}

#[derive(Debug, thiserror::Error)]
pub enum CertificateProblem {
    #[error("it has no certificate in tls.crt")]
    NoCertificate,
    #[error("a certificate in tls.crt is damaged")]
    Damaged,
    #[error("it has no unencrypted private key in tls.key")]
    NoKey,
    #[error("the key in tls.key does not belong to the first certificate in tls.crt")]
    WrongKey,
    #[error(
        "brokers need an X.509 version 3 certificate with a key of RSA (2048 to 4096 bits), ECDSA (P-256 or P-384) or Ed25519 ({0})"
    )]
    Unsupported(rustls::Error),
    #[error("its certificate has expired at {0}")]
    Expired(Timestamp),
    #[error("its certificate is not valid before {0}")]
    NotYetValid(Timestamp),
    #[error("the extended key usage of its certificate lacks serverAuth")]
    NotForServers,
    #[error(
        "its certificate is not valid for {} (if no client verifies these names, annotate the Secret with \
         {CHECK_NAMES_ANNOTATION}=false)",
        first_names(.0, .0.len())
    )]
    MissingNames(Vec<String>),
}

impl CertifiedKey {
    /// The certificate and the key in a person's Secret.
    pub(super) fn provided(secret: &ProvidedSecret) -> Result<Self, CertificateProblem> {
        let entry = |name: &str, missing| secret.data.get(name).cloned().ok_or(missing);
        Ok(Self {
            certificate: entry(CERTIFICATE, CertificateProblem::NoCertificate)?,
            key: entry(KEY, CertificateProblem::NoKey)?,
        })
    }

    /// The parsed certificate, if brokers can load the pair as they do it, and clients accept it now.
    pub(super) fn if_usable(&self, now: Timestamp) -> Result<CertificateInfo, CertificateProblem> {
        let parsed =
            certificate::parse(&self.certificate).ok_or(CertificateProblem::NoCertificate)?;
        let chain = certificate::parse_all(&self.certificate).ok_or(CertificateProblem::Damaged)?;
        let is_encrypted = String::from_utf8_lossy(&self.key).contains("ENCRYPTED");
        let key = PrivateKeyDer::from_pem_slice(&self.key).ok();
        let key = key
            .filter(|_| !is_encrypted)
            .ok_or(CertificateProblem::NoKey)?;
        #[expect(deprecated, reason = "the operator shares the broker's choice of ring")]
        let provider = rustls::crypto::ring::default_provider();
        rustls::sign::CertifiedKey::from_der(chain, key, &provider).map_err(|why| match why {
            rustls::Error::InconsistentKeys(_) => CertificateProblem::WrongKey,
            other => CertificateProblem::Unsupported(other),
        })?;
        let time = |second| Timestamp::from_second(second).unwrap_or(Timestamp::MAX);
        if parsed.not_after < now.as_second() {
            return Err(CertificateProblem::Expired(time(parsed.not_after)));
        }
        if parsed.not_before > now.as_second() {
            return Err(CertificateProblem::NotYetValid(time(parsed.not_before)));
        }
        if !parsed.is_for_servers {
            return Err(CertificateProblem::NotForServers);
        }
        Ok(parsed)
    }
}

/// Those of `hosts` that the certificate from this Secret must have, and lacks.
pub(super) fn missing_names(
    secret: &ProvidedSecret,
    certificate: &CertificateInfo,
    hosts: &BTreeSet<String>,
) -> Vec<String> {
    if secret.annotation(CHECK_NAMES_ANNOTATION) == Some("false") {
        return Vec::new();
    }
    let missing = hosts.iter().filter(|it| !certificate.has_name(it));
    missing.cloned().collect()
}

/// The CA in a Secret that also has its private key.
pub(super) fn provided_issuer(secret: &SecretData) -> Option<CertifiedKey> {
    [(CA, CA_KEY), (CERTIFICATE, KEY)]
        .into_iter()
        .filter_map(|(certificate, key)| CertifiedKey::read(secret, certificate, key))
        .find(|it| is_ca(&it.certificate))
}
