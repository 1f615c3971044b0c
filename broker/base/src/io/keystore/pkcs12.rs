//! Reads PKCS#12 stores (RFC 7292) and encrypted PKCS#8 keys, which have the same ciphers.

use p12_keystore::error::Error;
use p12_keystore::{Certificate, CertificateBag, Pkcs12Archive, PrivateKeyBag};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use yasna::models::ObjectIdentifier;
use yasna::{DERWriter, Tag, construct_der};

use super::{
    Certificates, DECRYPT_KEY, FormatError, PKCS12_TO_PEM, Password, Passwords,
    TRUSTSTORE_PASSWORD, only_key,
};

const DATA: &[u64] = &[1, 2, 840, 113_549, 1, 7, 1];
const ENCRYPTED_KEY_BAG: &[u64] = &[1, 2, 840, 113_549, 1, 12, 10, 1, 2];
/// More than any peer accepts.
const MAX_CHAIN_LENGTH: usize = 16;

pub(super) fn key_with_chain(
    bytes: &[u8],
    passwords: &Passwords,
) -> Result<(PrivateKeyDer<'static>, Certificates), FormatError> {
    let archive = open(bytes, passwords.of_store().or(passwords.of_key()))?;
    let alias = |key: &PrivateKeyBag| key.friendly_name.clone().unwrap_or_default();
    let key = only_key(&archive.keys, alias)?;
    let own = certificate_of(key, &archive).or(archive.certs.first());
    // The format has no order, and may have other certificates too.
    let mut chain: Vec<&Certificate> = own.iter().map(|it| &it.cert).collect();
    while let Some(last) = chain.last().filter(|_| chain.len() < MAX_CHAIN_LENGTH) {
        let is_issuer =
            |it: &&CertificateBag| it.cert.subject() == last.issuer() && !chain.contains(&&it.cert);
        let issuers = archive.certs.iter().filter(is_issuer);
        match issuers.min_by_key(|it| it.trusted) {
            Some(issuer) => chain.push(&issuer.cert),
            None => break,
        }
    }
    Ok((private_key(key), chain.into_iter().map(der).collect()))
}

/// keytool marks the trusted certificates. OpenSSL does not, so all count in a store without keys.
pub(super) fn trusted_certificates(
    bytes: &[u8],
    password: Option<&str>,
) -> Result<Certificates, FormatError> {
    let archive = open(bytes, Password::new(TRUSTSTORE_PASSWORD, password))?;
    let has_no_marks = archive.keys.is_empty() && archive.certs.iter().all(|it| !it.trusted);
    let trusted = archive.certs.iter().filter(|it| it.trusted || has_no_marks);
    let keys = archive.keys.iter();
    let own = keys.filter_map(|key| certificate_of(key, &archive));
    Ok(trusted.chain(own).map(|it| der(&it.cert)).collect())
}

/// Decrypts an `EncryptedPrivateKeyInfo`. The library does that only for a key in a store, so the
/// key is put into one.
pub(super) fn decrypt_key(
    encrypted: &[u8],
    passwords: &Passwords,
) -> Result<PrivateKeyDer<'static>, FormatError> {
    let typed = |writer: DERWriter<'_>, kind: &[u64], content: &[u8]| {
        writer.write_sequence(|fields| {
            fields.next().write_oid(&ObjectIdentifier::from_slice(kind));
            let field = fields.next();
            field.write_tagged(Tag::context(0), |it| it.write_der(content));
        });
    };
    // A list of one item, as an octet string.
    let list_of = |kind: &[u64], content: &[u8]| {
        let list = construct_der(|it| it.write_sequence(|it| typed(it.next(), kind, content)));
        construct_der(|it| it.write_bytes(&list))
    };
    let safes = list_of(DATA, &list_of(ENCRYPTED_KEY_BAG, encrypted));
    let store = construct_der(|writer| {
        writer.write_sequence(|fields| {
            fields.next().write_u8(3);
            typed(fields.next(), DATA, &safes);
        });
    });
    let password = passwords.of_key().or(passwords.of_store());
    match Pkcs12Archive::from_pkcs12(&store, password.text()) {
        Ok(archive) => only_key(&archive.keys, |_| String::new()).map(private_key),
        Err(Error::UnsupportedEncryptionScheme | Error::InvalidParameters | Error::DerError(_)) => {
            Err(FormatError::Unsupported {
                what: "the key is encrypted with a cipher that is not supported",
                conversion: DECRYPT_KEY,
            })
        }
        Err(_) => Err(password.refusal(DECRYPT_KEY)),
    }
}

fn open(bytes: &[u8], password: Password<'_>) -> Result<Pkcs12Archive, FormatError> {
    let unsupported = |what| FormatError::Unsupported {
        what,
        conversion: PKCS12_TO_PEM,
    };
    Pkcs12Archive::from_pkcs12(bytes, password.text()).map_err(|error| match error {
        Error::MacError(_) => password.refusal(PKCS12_TO_PEM),
        Error::UnpadError | Error::Pkcs5Error(_) | Error::InvalidPrivateKey => {
            match password.text {
                Some(_) => unsupported(
                    "a part of the PKCS#12 store has another password, or is damaged",
                ),
                None => password.refusal(PKCS12_TO_PEM),
            }
        }
        Error::UnsupportedEncryptionScheme
        | Error::UnsupportedMacAlgorithm
        | Error::InvalidParameters => unsupported(
            "the PKCS#12 store has a cipher or a checksum that is not supported, or more than a million iterations",
        ),
        _ => unsupported("the PKCS#12 store is incomplete, or has an encoding that is not supported"),
    })
}

fn certificate_of<'a>(
    key: &PrivateKeyBag,
    archive: &'a Pkcs12Archive,
) -> Option<&'a CertificateBag> {
    let id: &[u8] = key.local_key_id.as_ref()?.as_ref();
    let mut certificates = archive.certs.iter();
    certificates.find(|it| it.local_key_id.as_deref() == Some(id))
}

fn private_key(bag: &PrivateKeyBag) -> PrivateKeyDer<'static> {
    PrivatePkcs8KeyDer::from(bag.key.as_der().to_vec()).into()
}

fn der(certificate: &Certificate) -> CertificateDer<'static> {
    certificate.as_der().to_vec().into()
}
