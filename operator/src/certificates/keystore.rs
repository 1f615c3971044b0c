//! The PKCS#12 files in Secrets, for Java applications. Their entries have the names that Strimzi uses.
//!
//! A file has random salts, so it differs each time that it is written. It is therefore kept while the
//! entries that it was made from stay the same. A checksum shows whether somebody else has changed any of
//! them. Stored files are never parsed, because a high iteration count in one could stall the operator.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};
use ring::digest::{Context, SHA256};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject as _;

use super::certificate::parse_all;
use super::clients::{USER_CERTIFICATE, USER_KEY};
use super::{CA, SecretData};

/// The entries with the certificates of `ca.crt`, and with the password of that file.
pub const TRUSTSTORE: &str = "ca.p12";
pub const TRUSTSTORE_PASSWORD: &str = "ca.password";
/// The entries with `user.crt` and `user.key`, and with the password of that file.
pub const KEYSTORE: &str = "user.p12";
pub const KEYSTORE_PASSWORD: &str = "user.password";

/// Annotation of a Secret: the checksum of its PKCS#12 files, and of what they were made from.
pub const CHECKSUM: &str = "chronik.io/keystores";

/// Each file, and the entries that it is made from.
const TRUSTSTORE_SOURCES: &[&str] = &[CA, TRUSTSTORE_PASSWORD];
const KEYSTORE_SOURCES: &[&str] = &[USER_CERTIFICATE, USER_KEY, KEYSTORE_PASSWORD];

/// OpenSSL's default. More would protect nothing, because the password is stored beside the file.
const ITERATIONS: u32 = 2048;

#[derive(Debug, thiserror::Error)]
pub enum KeystoreError {
    #[error("the entry {0} is missing or damaged")]
    Damaged(&'static str),
    #[error("cannot write a PKCS#12 file: {0}")]
    Encoding(#[from] p12_keystore::error::Error),
}

/// The value of the annotation [`CHECKSUM`]. `None` without any file.
pub fn checksum(entries: &SecretData) -> Option<String> {
    let files = [
        (TRUSTSTORE, TRUSTSTORE_SOURCES),
        (KEYSTORE, KEYSTORE_SOURCES),
    ];
    let mut files = files
        .iter()
        .filter(|it| entries.contains_key(it.0))
        .peekable();
    files.peek()?;
    let mut digest = Context::new(&SHA256);
    for name in files.flat_map(|(file, sources)| sources.iter().chain([file])) {
        let value = entries.get(*name).map_or(&[][..], Vec::as_slice);
        digest.update(&(value.len() as u64).to_be_bytes());
        digest.update(value);
    }
    Some(URL_SAFE_NO_PAD.encode(digest.finish()))
}

/// The entries of a Secret with these annotations, without files that may not match the other entries.
/// Those of release 0.2 have no checksum, and always match.
pub fn without_stale_files(
    mut entries: SecretData,
    annotations: &BTreeMap<String, String>,
) -> SecretData {
    let recorded = annotations.get(CHECKSUM);
    if recorded.is_some_and(|it| Some(it) != checksum(&entries).as_ref()) {
        entries.remove(TRUSTSTORE);
        entries.remove(KEYSTORE);
    }
    entries
}

/// Adds a file with the certificates in `ca.crt`, and its password. `current` has the Secret's entries
/// [without stale files](without_stale_files).
pub fn add_truststore(
    entries: &mut SecretData,
    current: &SecretData,
    password: &str,
) -> Result<(), KeystoreError> {
    entries.insert(TRUSTSTORE_PASSWORD.to_owned(), password.into());
    if keep(entries, current, TRUSTSTORE, TRUSTSTORE_SOURCES) {
        return Ok(());
    }
    let mut store = KeyStore::new();
    for (number, certificate) in certificates(entries, CA)?.into_iter().enumerate() {
        let alias = match number {
            0 => "ca".to_owned(),
            _ => format!("ca-{number}"),
        };
        store.add_entry(&alias, KeyStoreEntry::Certificate(certificate));
    }
    entries.insert(TRUSTSTORE.to_owned(), encode(&store, password)?);
    Ok(())
}

/// Like [`add_truststore`], for a file with `user.crt` and `user.key` under the name `alias`.
pub fn add_keystore(
    entries: &mut SecretData,
    current: &SecretData,
    alias: &str,
    password: &str,
) -> Result<(), KeystoreError> {
    entries.insert(KEYSTORE_PASSWORD.to_owned(), password.into());
    if keep(entries, current, KEYSTORE, KEYSTORE_SOURCES) {
        return Ok(());
    }
    let key = entries.get(USER_KEY);
    let key = key.and_then(|pem| PrivatePkcs8KeyDer::from_pem_slice(pem).ok());
    let key = key.ok_or(KeystoreError::Damaged(USER_KEY))?;
    let key = PrivateKey::from_der(key.secret_pkcs8_der())?;
    let chain = PrivateKeyChain::new(alias, key, certificates(entries, USER_CERTIFICATE)?);
    let mut store = KeyStore::new();
    store.add_entry(alias, KeyStoreEntry::PrivateKeyChain(chain));
    entries.insert(KEYSTORE.to_owned(), encode(&store, password)?);
    Ok(())
}

/// Adds the current file if it was made from the same entries. Returns whether it did.
fn keep(entries: &mut SecretData, current: &SecretData, file: &str, sources: &[&str]) -> bool {
    let is_same = sources
        .iter()
        .all(|it| entries.get(*it) == current.get(*it));
    let Some(kept) = current.get(file).filter(|_| is_same) else {
        return false;
    };
    entries.insert(file.to_owned(), kept.clone());
    true
}

fn certificates(
    entries: &SecretData,
    name: &'static str,
) -> Result<Vec<Certificate>, KeystoreError> {
    let all = entries.get(name).and_then(|pem| parse_all(pem));
    let all = all
        .filter(|it| !it.is_empty())
        .ok_or(KeystoreError::Damaged(name))?;
    all.iter()
        .map(|der| Ok(Certificate::from_der(der)?))
        .collect()
}

/// With the algorithms that Java and OpenSSL use by default: AES-256 with PBKDF2, and HMAC-SHA-256.
fn encode(store: &KeyStore, password: &str) -> Result<Vec<u8>, KeystoreError> {
    let writer = store.writer(password).encryption_iterations(ITERATIONS);
    Ok(writer.mac_iterations(ITERATIONS).write()?)
}
