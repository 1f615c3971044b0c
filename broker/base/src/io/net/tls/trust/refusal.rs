//! Says in words why a peer's certificate is refused.

use std::fmt;
use std::sync::Arc;

use rustls::{CertificateError, OtherError};
use x509_parser::asn1_rs::{FromDer as _, Oid};

use crate::io::net::tls::algorithms::name;

/// A cause for which rustls has no error, or one that shows bytes. It continues "the certificate".
#[derive(thiserror::Error)]
#[error("{0}")]
struct Cause(String);

/// rustls displays such an error with `Debug`.
impl fmt::Debug for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the certificate {self}")
    }
}

pub(super) fn because(cause: String) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(Cause(cause))))
}

pub(super) fn from_webpki(error: webpki::Error) -> CertificateError {
    use webpki::Error;
    match error {
        Error::UnknownIssuer => CertificateError::UnknownIssuer,
        Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        Error::CertExpired { .. } | Error::InvalidCertValidity => CertificateError::Expired,
        Error::CertNotValidYet { .. } => CertificateError::NotValidYet,
        Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        Error::BadDer | Error::BadDerTime | Error::TrailingData(_) => CertificateError::BadEncoding,
        Error::UnsupportedCriticalExtension => CertificateError::UnhandledCriticalExtension,
        Error::UnsupportedSignatureAlgorithmContext(context) => {
            let id = Oid::from_der(&context.signature_algorithm_id);
            let algorithm = match id.map(|(_, id)| name(&id)).as_deref() {
                Ok("RSA-PSS") => "RSA-PSS with these parameters".to_owned(),
                Ok(name) => name.to_owned(),
                Err(_) => "an unknown algorithm".to_owned(),
            };
            because(format!(
                "or one of its issuers is signed with {algorithm}, which is not supported; issue it with RSA, \
                 ECDSA or Ed25519, and SHA-256, SHA-384 or SHA-512"
            ))
        }
        Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => because(
            "names an issuer whose key is not supported, or is not of the kind that has signed it"
                .to_owned(),
        ),
        Error::CaUsedAsEndEntity => because(
            "is that of a CA, and not in the trust store; issue it with basicConstraints=CA:FALSE"
                .to_owned(),
        ),
        Error::PathLenConstraintViolated => {
            because("has more intermediate CAs than one of them allows".to_owned())
        }
        Error::NameConstraintViolation => {
            because("has a name that its CA may not issue".to_owned())
        }
        other => because(format!("is invalid: {other}")),
    }
}

/// Returns the words that follow "the certificate".
pub fn describe_refusal(error: &CertificateError) -> String {
    use CertificateError as Error;
    match error {
        Error::Expired | Error::ExpiredContext { .. } => "has expired".to_owned(),
        Error::NotValidYet | Error::NotValidYetContext { .. } => "is not valid yet".to_owned(),
        Error::UnknownIssuer | Error::BadSignature => "is not signed by a trusted authority".to_owned(),
        Error::InvalidPurpose => {
            "is not for this use: its keyUsage or extendedKeyUsage, or that of an issuer, excludes it".to_owned()
        }
        Error::UnhandledCriticalExtension => {
            "or one of its issuers has a critical extension that is not supported".to_owned()
        }
        Error::BadEncoding => "is not valid X.509".to_owned(),
        Error::Other(OtherError(cause)) if cause.is::<Cause>() => cause.to_string(),
        other => format!("is invalid: {other}"),
    }
}
