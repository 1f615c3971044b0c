//! The clients CA of a cluster, and the certificates that it issues to users. It is the
//! operator's own CA, or the one in the Secret that `spec.clientsCa` names.

use jiff::Timestamp;

use super::authority::{CA_KEY, NEXT_CA, PREVIOUS_CA};
use super::certificate::{self, CertificateError, CertifiedKey, Lifetime, Subject, is_ca, pem};
use super::keystore::KeystoreError;
use super::provided::provided_issuer;
use super::{CA, CERTIFICATE, ProvidedSecret, SecretData};
use crate::crd::ChronikClusterSpec;
use crate::names;

/// The entry of a user's Secret with the certificate.
pub const USER_CERTIFICATE: &str = "user.crt";
/// The entry of a user's Secret with the private key, as PKCS#8.
pub const USER_KEY: &str = "user.key";

/// Annotation of the Secret with a clients CA, set by a person: listeners trust `all` its
/// certificates, or only the `issuer`, which is the first one in `tls.crt`.
pub const TRUST_ANNOTATION: &str = "chronik.io/trust";

/// The longest common name of a certificate (RFC 5280, `ub-common-name`).
const MAX_NAME_LENGTH: usize = 64;

#[derive(Debug, thiserror::Error)]
pub enum ClientsCaError {
    #[error("the clients' authority has no certificate of a CA in ca.crt or tls.crt")]
    NoCertificate,
    #[error("a certificate of the clients' authority is damaged")]
    Damaged,
    #[error("the annotation {TRUST_ANNOTATION} must be issuer or all")]
    UnknownTrust,
    #[error("the clients' authority has no private key in ca.key or tls.key")]
    NoKey,
    #[error(
        "the private key of the clients' authority does not belong to its certificate, or is not in the format PKCS#8 \
         (cert-manager: set privateKey.encoding to PKCS8)"
    )]
    UnusableKey,
    #[error("the name in a certificate may have at most {MAX_NAME_LENGTH} characters")]
    NameTooLong,
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    #[error(transparent)]
    Keystore(#[from] KeystoreError),
}

/// The name of the Secret with a cluster's clients CA. The operator creates its own once a
/// listener has authentication of type `Tls`. The Secret that the spec names lacks the operator's
/// labels, so it is in no cache.
pub fn secret_name(cluster: &str, spec: &ChronikClusterSpec) -> String {
    match &spec.clients_ca {
        Some(secret) => secret.secret_name.clone(),
        None => names::clients_authority_secret(cluster),
    }
}

/// The CAs that listeners trust.
pub struct TrustBundle {
    /// Their certificates, as PEM.
    pub(super) bundle: Vec<u8>,
    /// The subjects of those that stay only because they are trusted now, and applications may depend on
    /// that. The annotation [`TRUST_ANNOTATION`] decides about them.
    pub(super) undecided: Vec<String>,
}

/// Chooses the CAs that listeners trust. `current` has those that they trust now.
///
/// If `tls.crt` is a CA, only that one is trusted. cert-manager writes the CAs above it
/// after it and into `ca.crt`, and these issue certificates for any name to others, too.
pub(super) fn trust(
    secret: &ProvidedSecret,
    current: &[u8],
) -> Result<TrustBundle, ClientsCaError> {
    let everything = ClientsCa::read(&secret.data)?.certificates;
    let all = certificate::parse_all(&everything).ok_or(ClientsCaError::Damaged)?;
    let chain = secret.data.get(CERTIFICATE);
    let chain = chain.filter(|it| is_ca(it) && !secret.data.contains_key(CA_KEY));
    let issuer = chain.and_then(|it| certificate::parse_all(it)?.into_iter().next());
    let (issuer, current) = match secret.annotation(TRUST_ANNOTATION) {
        None => (issuer, certificate::parse_all(current).unwrap_or_default()),
        Some("issuer") => (issuer, Vec::new()),
        Some("all") => (None, Vec::new()),
        Some(_) => return Err(ClientsCaError::UnknownTrust),
    };
    let Some(issuer) = issuer else {
        return Ok(TrustBundle {
            bundle: everything,
            undecided: Vec::new(),
        });
    };
    let others = all.iter().filter(|it| **it != issuer);
    let (kept, dropped): (Vec<_>, Vec<_>) = others.partition(|it| current.contains(it));
    let kept: Vec<Vec<u8>> = kept.into_iter().map(|it| pem(it)).collect();
    let subjects = kept.iter().filter_map(|it| certificate::parse(it));
    let mut undecided: Vec<String> = subjects.map(|it| it.subject).collect();
    undecided.sort();
    undecided.dedup();
    let bundle = if dropped.is_empty() {
        everything
    } else {
        [pem(&issuer), kept.concat()].concat()
    };
    Ok(TrustBundle { bundle, undecided })
}

/// The CA of client certificates.
pub struct ClientsCa {
    /// The certificates of all CAs in its Secret, as PEM.
    certificates: Vec<u8>,
    /// `None` if the Secret has no private key.
    issuer: Option<CertifiedKey>,
}

impl ClientsCa {
    /// Reads the data of the Secret that [`secret_name`] names.
    pub fn read(secret: &SecretData) -> Result<Self, ClientsCaError> {
        let mut certificates: Vec<&[u8]> = [CA, CERTIFICATE, NEXT_CA, PREVIOUS_CA]
            .into_iter()
            .filter_map(|entry| Some(secret.get(entry).filter(|it| is_ca(it))?.trim_ascii()))
            .collect();
        certificates.dedup();
        if certificates.is_empty() {
            return Err(ClientsCaError::NoCertificate);
        }
        let mut certificates = certificates.join(&b'\n');
        certificates.push(b'\n');
        Ok(Self {
            certificates,
            issuer: provided_issuer(secret),
        })
    }

    /// The entries `ca.crt`, `user.crt` and `user.key` that a user's Secret should have. `secret`
    /// has its current data. The certificate has the subject `CN=NAME`.
    ///
    /// The current certificate is kept until it is due, `lifetime` changes, or another CA issues
    /// the certificates. So the result differs from `secret` exactly when it must be written. Call
    /// this at least once a minute: a rotation on request drops the previous CA after three.
    pub fn user_certificate(
        &self,
        name: &str,
        lifetime: Lifetime,
        secret: Option<&SecretData>,
        now: Timestamp,
    ) -> Result<SecretData, ClientsCaError> {
        if name.chars().count() > MAX_NAME_LENGTH {
            return Err(ClientsCaError::NameTooLong);
        }
        let issuer = self.issuer.as_ref().ok_or(ClientsCaError::NoKey)?;
        let is_usable = |current: &CertifiedKey| {
            let parsed = current.if_issued_by(issuer);
            parsed.is_some_and(|it| it.subject == format!("CN={name}") && lifetime.allows(&it, now))
        };
        let current = secret.and_then(|it| CertifiedKey::read(it, USER_CERTIFICATE, USER_KEY));
        let issued = match current.filter(is_usable) {
            Some(current) => current,
            None if !issuer.has_matching_key() => return Err(ClientsCaError::UnusableKey),
            None => certificate::issue(issuer, &Subject::User(name, lifetime), now)?,
        };
        Ok(SecretData::from([
            (CA.to_owned(), self.certificates.clone()),
            (USER_CERTIFICATE.to_owned(), issued.certificate),
            (USER_KEY.to_owned(), issued.key),
        ]))
    }
}
