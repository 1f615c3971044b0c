//! What a single certificate may be used for.

use rustls::CertificateError;
use rustls::pki_types::UnixTime;
use webpki::{
    ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter, KeyUsage, RequiredEkuNotFoundContext,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

use super::normalized::NormalizedCertificate;
use super::refusal::because;
use crate::io::net::tls::algorithms::{KeyKind, SUPPORTED_KEYS};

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

/// Whether a certificate that a peer has sent may be an intermediate CA. No signature is verified for this,
/// because anyone can send hundreds of certificates with the keys that take longest.
pub(super) fn may_be_intermediate(certificate: &X509Certificate<'_>) -> bool {
    certificate.version() == X509Version::V3
        && matches!(Role::of(certificate), Role::Authority { .. })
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
    let signature = &certificate.signature_value.data;
    NormalizedCertificate::new(certificate.as_raw())
        .is_some_and(|it| it.is_signed_by(key, signature).unwrap_or(true))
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

pub(super) fn check_key(certificate: &X509Certificate<'_>) -> Result<(), CertificateError> {
    let kind = KeyKind::of(certificate.public_key());
    if kind.is_supported() {
        return Ok(());
    }
    Err(because(format!(
        "has a key that is {kind}, which is not supported; it must be {SUPPORTED_KEYS}"
    )))
}

/// A store that brokers and clients share also has certificates that are only for servers, or only for
/// signing others.
pub(super) fn check_client_usage(
    certificate: &X509Certificate<'_>,
) -> Result<(), CertificateError> {
    let is_for_clients = certificate
        .extended_key_usage()
        .is_ok_and(|usage| usage.is_none_or(|it| it.value.client_auth || it.value.any));
    let may_sign = Role::of(certificate) == Role::EndEntity
        || certificate
            .key_usage()
            .is_ok_and(|usage| usage.is_none_or(|it| it.value.digital_signature()));
    (is_for_clients && may_sign)
        .then_some(())
        .ok_or(CertificateError::InvalidPurpose)
}

/// Whether the subject's common name is this host. As in Java and OpenSSL, that counts only in a
/// certificate without alternative names.
pub(super) fn has_only_common_name(certificate: &X509Certificate<'_>, host: &str) -> bool {
    let name = certificate.subject().iter_common_name().last();
    matches!(certificate.subject_alternative_name(), Ok(None))
        && name.is_some_and(|it| it.as_str().is_ok_and(|it| it.eq_ignore_ascii_case(host)))
}

/// The side of a connection that a certificate is presented for.
#[derive(Debug, Clone, Copy)]
pub(super) enum Purpose {
    Client,
    Server,
}

/// Unlike webpki's own check, and as in Java, `anyExtendedKeyUsage` allows each purpose.
impl ExtendedKeyUsageValidator for Purpose {
    fn validate(&self, usages: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        const ANY: KeyPurposeId<'_> = KeyPurposeId::new(&[0x55, 0x1d, 0x25, 0]);
        let (id, required) = match self {
            Self::Client => (&[0x2b, 6, 1, 5, 5, 7, 3, 2], KeyUsage::client_auth()),
            Self::Server => (&[0x2b, 6, 1, 5, 5, 7, 3, 1], KeyUsage::server_auth()),
        };
        let usages: Vec<KeyPurposeId<'_>> = usages.collect::<Result<_, _>>()?;
        if usages.is_empty() || usages.contains(&KeyPurposeId::new(id)) || usages.contains(&ANY) {
            return Ok(());
        }
        let present = usages.iter().map(KeyPurposeId::to_decoded_oid).collect();
        let context = RequiredEkuNotFoundContext { required, present };
        Err(webpki::Error::RequiredEkuNotFoundContext(context))
    }
}
