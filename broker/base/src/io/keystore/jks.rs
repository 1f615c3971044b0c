//! Reads JKS, the key store that Java wrote by default before version 9.
//!
//! The `jks` crate decrypts the key. The entries are read here, because the crate allocates whatever
//! length a damaged file claims, and can't read a trust store without its password, as Java does.

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use yasna::models::ObjectIdentifier;

use super::{
    Certificates, FormatError, JKS_TO_PEM, Password, Passwords, TRUSTSTORE_PASSWORD, only_key,
};

const KEY_ENTRY: u32 = 1;
const TRUSTED_ENTRY: u32 = 2;
/// Java puts this between the password and the content, for the checksum.
const CHECKSUM_SEPARATOR: &[u8] = b"Mighty Aphrodite";
/// The only algorithm for the keys in JKS.
const KEY_PROTECTOR: [u64; 11] = [1, 3, 6, 1, 4, 1, 42, 2, 17, 1, 1];

struct KeyEntry<'a> {
    alias: &'a [u8],
    encrypted_key: &'a [u8],
    chain: Certificates,
}

#[derive(Default)]
struct Store<'a> {
    keys: Vec<KeyEntry<'a>>,
    trusted: Certificates,
}

pub(super) fn key_with_chain(
    bytes: &[u8],
    passwords: &Passwords,
) -> Result<(PrivateKeyDer<'static>, Certificates), FormatError> {
    let store = open(bytes, passwords.of_store())?;
    let entry = only_key(&store.keys, |it| String::from_utf8_lossy(it.alias).into())?;
    // The crate indexes its input without checking the bounds, so it gets only well-formed input.
    if !is_encrypted_key(entry.encrypted_key) {
        return Err(FormatError::DamagedJks);
    }
    let password = passwords.of_key().or(passwords.of_store());
    let key =
        ::jks::keyprotector::decrypt(entry.encrypted_key, &utf16(password.text()), <[u8]>::to_vec);
    let key = key.map_err(|_| match password.text {
        // The store's password was right, so the key has one of its own.
        Some(_) => passwords.of_key().refusal(JKS_TO_PEM),
        None => passwords.of_store().refusal(JKS_TO_PEM),
    })?;
    Ok((PrivatePkcs8KeyDer::from(key).into(), entry.chain.clone()))
}

pub(super) fn trusted_certificates(
    bytes: &[u8],
    password: Option<&str>,
) -> Result<Certificates, FormatError> {
    let Store { keys, mut trusted } = open(bytes, Password::new(TRUSTSTORE_PASSWORD, password))?;
    trusted.extend(keys.iter().filter_map(|it| it.chain.first()).cloned());
    Ok(trusted)
}

/// The store's password protects only a checksum. As in Java, that is not checked without a password.
fn open<'a>(bytes: &'a [u8], password: Password<'_>) -> Result<Store<'a>, FormatError> {
    let mut reader = Reader(bytes);
    let store = reader.store().ok_or(FormatError::DamagedJks)?;
    let content = &bytes[..bytes.len() - reader.0.len()];
    let checksum = reader.take(SHA1_OUTPUT_LEN);
    let checksum = checksum.ok_or(FormatError::DamagedJks)?;
    if let Some(text) = password.text {
        let checked = [&utf16(text), CHECKSUM_SEPARATOR, content].concat();
        if digest(&SHA1_FOR_LEGACY_USE_ONLY, &checked).as_ref() != checksum {
            return Err(FormatError::WrongPassword(password.setting));
        }
    }
    Ok(store)
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

fn is_encrypted_key(der: &[u8]) -> bool {
    let algorithm = yasna::parse_der(der, |reader| {
        reader.read_sequence(|fields| {
            let algorithm = fields.next().read_sequence(|algorithm| {
                let id = algorithm.next().read_oid()?;
                #[allow(
                    clippy::redundant_closure_for_method_calls,
                    reason = "the method fits only one lifetime"
                )]
                algorithm.read_optional(|parameters| parameters.read_null())?;
                Ok(id)
            })?;
            fields.next().read_bytes()?;
            Ok(algorithm)
        })
    });
    algorithm.is_ok_and(|it| it == ObjectIdentifier::from_slice(&KEY_PROTECTOR))
}

/// The rest of a file. Its methods return `None` if that is too short or not valid.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn store(&mut self) -> Option<Store<'a>> {
        let (_magic, version, count) = (self.number()?, self.number()?, self.number()?);
        if !matches!(version, 1 | 2) {
            return None;
        }
        let mut store = Store::default();
        for _ in 0..count {
            let (kind, alias, _created) = (self.number()?, self.text()?, self.take(8)?);
            match kind {
                KEY_ENTRY => {
                    let encrypted_key = self.bytes()?;
                    let chain = (0..self.number()?).map(|_| self.certificate(version));
                    store.keys.push(KeyEntry {
                        alias,
                        encrypted_key,
                        chain: chain.collect::<Option<_>>()?,
                    });
                }
                TRUSTED_ENTRY => store.trusted.push(self.certificate(version)?),
                _ => return None,
            }
        }
        Some(store)
    }

    fn certificate(&mut self, version: u32) -> Option<CertificateDer<'static>> {
        if version == 2 {
            let _type = self.text()?;
        }
        Some(self.bytes()?.to_vec().into())
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let length = u16::from_be_bytes(self.take(2)?.try_into().ok()?);
        self.take(length.into())
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?;
        self.take(length as usize)
    }

    fn number(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }
}
