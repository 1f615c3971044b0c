//! What a single certificate may be used for.

use rustls::CertificateError;
use rustls::pki_types::UnixTime;
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

use super::algorithms;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// It has `CA:TRUE`, and `keyCertSign` among its key usages if it lists any.
    Authority {
        path_length: Option<u32>,
    },
    /// Version 1 has no extensions. As in OpenSSL, such a certificate is a CA if it is self-signed.
    /// One that a CA has signed is a client's or a server's.
    Version1Root,
    EndEntity,
}

impl Role {
    pub(super) fn of(certificate: &X509Certificate<'_>) -> Self {
        if certificate.version() == X509Version::V1 && is_self_signed(certificate) {
            return Self::Version1Root;
        }
        match (certificate.basic_constraints(), certificate.key_usage()) {
            (Ok(Some(constraints)), Ok(usage))
                if constraints.value.ca
                    && usage.as_ref().is_none_or(|it| it.value.key_cert_sign()) =>
            {
                Self::Authority {
                    path_length: constraints.value.path_len_constraint,
                }
            }
            _ => Self::EndEntity,
        }
    }

    /// How many intermediate CAs may follow it in a chain. `None` if it may issue nothing.
    pub(super) fn max_intermediates(self) -> Option<usize> {
        match self {
            Self::Authority { path_length } => {
                Some(path_length.map_or(usize::MAX, |it| it as usize))
            }
            Self::Version1Root => Some(usize::MAX),
            Self::EndEntity => None,
        }
    }
}

pub(super) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    let parsed = x509_parser::parse_x509_certificate(der);
    Ok(parsed.map_err(|_| CertificateError::BadEncoding)?.1)
}

/// Equal names are no proof: a client gets its CA's name if both take OpenSSL's defaults. They decide
/// alone only if the signature can't be checked, because old roots use SHA-1.
fn is_self_signed(certificate: &X509Certificate<'_>) -> bool {
    if certificate.subject().as_raw() != certificate.issuer().as_raw() {
        return false;
    }
    let key = &certificate.public_key().subject_public_key.data;
    let signed = certificate.tbs_certificate.as_ref();
    // The parser does not keep the encoding of the signature's algorithm.
    let names = |id: &[u8]| signed.windows(id.len()).any(|it| it == id);
    let known = algorithms().all.iter();
    let mut known = known.filter(|it| names(&it.signature_alg_id())).peekable();
    let signature = &certificate.signature_value.data;
    known.peek().is_none() || known.any(|it| it.verify_signature(key, signed, signature).is_ok())
}

pub(super) fn check_dates(
    certificate: &X509Certificate<'_>,
    now: UnixTime,
) -> Result<(), CertificateError> {
    let (validity, now) = (certificate.validity(), now.as_secs() as i64);
    if now < validity.not_before.timestamp() {
        Err(CertificateError::NotValidYet)
    } else if now > validity.not_after.timestamp() {
        Err(CertificateError::Expired)
    } else {
        Ok(())
    }
}

/// A store that brokers and clients share also has certificates that are only for servers.
pub(super) fn check_client_usage(
    certificate: &X509Certificate<'_>,
) -> Result<(), CertificateError> {
    match certificate.extended_key_usage() {
        Ok(None) => Ok(()),
        Ok(Some(usage)) if usage.value.client_auth => Ok(()),
        _ => Err(CertificateError::InvalidPurpose),
    }
}
