//! The clients' authority of a cluster, and the certificates that it issues to users. It is the
//! operator's own CA, or the one in the Secret that `spec.clientsCa` names.

use jiff::Timestamp;

use super::authority::{CA_KEY, NEXT_CA, PREVIOUS_CA};
use super::certificate::{self, CertificateError, CertifiedKey, Subject};
use super::{CA, CERTIFICATE, KEY, SecretData};
use crate::crd::ChronikClusterSpec;
use crate::names;

/// The entry of a user's Secret with the certificate.
pub const USER_CERTIFICATE: &str = "user.crt";
/// The entry of a user's Secret with the private key, as PKCS#8.
pub const USER_KEY: &str = "user.key";

/// The longest common name of a certificate (RFC 5280, `ub-common-name`).
const MAX_NAME_LENGTH: usize = 64;

#[derive(Debug, thiserror::Error)]
pub enum ClientsCaError {
    #[error("the clients' authority has no certificate of a CA in ca.crt or tls.crt")]
    NoCertificate,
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
}

/// The name of the Secret with a cluster's clients' authority. The operator creates its own once a
/// listener has authentication of type `Tls`. The Secret that the spec names lacks the operator's
/// labels, so it is in no cache.
pub fn secret_name(cluster: &str, spec: &ChronikClusterSpec) -> String {
    match &spec.clients_ca {
        Some(secret) => secret.secret_name.clone(),
        None => names::clients_authority_secret(cluster),
    }
}

/// The authority of client certificates.
pub struct ClientsCa {
    trusted: Vec<u8>,
    /// `None` if the Secret has no private key.
    issuer: Option<CertifiedKey>,
}

impl ClientsCa {
    /// Reads the data of the Secret that [`secret_name`] names.
    pub fn read(secret: &SecretData) -> Result<Self, ClientsCaError> {
        let is_ca = |pem: &&Vec<u8>| certificate::parse(pem).is_some_and(|it| it.is_ca);
        let mut certificates: Vec<&[u8]> = [CA, CERTIFICATE, NEXT_CA, PREVIOUS_CA]
            .into_iter()
            .filter_map(|entry| Some(secret.get(entry).filter(is_ca)?.trim_ascii()))
            .collect();
        certificates.dedup();
        if certificates.is_empty() {
            return Err(ClientsCaError::NoCertificate);
        }
        let mut trusted = certificates.join(&b'\n');
        trusted.push(b'\n');
        let issuer = [(CA, CA_KEY), (CERTIFICATE, KEY)]
            .into_iter()
            .filter_map(|(certificate, key)| CertifiedKey::read(secret, certificate, key))
            .find(|it| is_ca(&&it.certificate));
        Ok(Self { trusted, issuer })
    }

    /// The certificates of all CAs that listeners trust, as PEM.
    pub fn trust_bundle(&self) -> &[u8] {
        &self.trusted
    }

    /// The entries `ca.crt`, `user.crt` and `user.key` that a user's Secret should have. `secret`
    /// has its current data. The certificate has the subject `CN=NAME`.
    ///
    /// The current certificate is kept until a third of its lifetime is left, or another CA issues
    /// the certificates. So the result differs from `secret` exactly when it must be written. Call
    /// this at least once a minute: a rotation on request drops the previous CA after three.
    pub fn user_certificate(
        &self,
        name: &str,
        secret: Option<&SecretData>,
        now: Timestamp,
    ) -> Result<SecretData, ClientsCaError> {
        if name.chars().count() > MAX_NAME_LENGTH {
            return Err(ClientsCaError::NameTooLong);
        }
        let issuer = self.issuer.as_ref().ok_or(ClientsCaError::NoKey)?;
        let is_usable = |current: &CertifiedKey| {
            let parsed = current.if_current(issuer, now);
            parsed.is_some_and(|it| it.subject == format!("CN={name}"))
        };
        let current = secret.and_then(|it| CertifiedKey::read(it, USER_CERTIFICATE, USER_KEY));
        let issued = match current.filter(is_usable) {
            Some(current) => current,
            None if !issuer.has_matching_key() => return Err(ClientsCaError::UnusableKey),
            None => certificate::issue(issuer, &Subject::User(name), now)?,
        };
        Ok(SecretData::from([
            (CA.to_owned(), self.trusted.clone()),
            (USER_CERTIFICATE.to_owned(), issued.certificate),
            (USER_KEY.to_owned(), issued.key),
        ]))
    }
}
