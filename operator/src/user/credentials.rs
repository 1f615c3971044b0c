//! The entries of a user's Secret. Their keys are those that Strimzi uses.
//!
//! Each function takes the current entries, and returns the same ones while they are good.

use jiff::Timestamp;
use ring::rand::{SecureRandom, SystemRandom};

use super::{keystore, login_name};
use crate::certificates::clients::{ClientsCa, ClientsCaError, USER_CERTIFICATE, USER_KEY};
use crate::certificates::{CA, SecretData};
use crate::crd::ChronikUser;

pub const PASSWORD: &str = "password";
/// The value of the Java client's setting with this name.
pub const JAAS_CONFIG: &str = "sasl.jaas.config";
pub const KEYSTORE: &str = "user.p12";
pub const KEYSTORE_PASSWORD: &str = "user.password";

/// All entries that the operator writes.
pub(super) const ENTRIES: [&str; 7] = [
    PASSWORD,
    JAAS_CONFIG,
    CA,
    USER_CERTIFICATE,
    USER_KEY,
    KEYSTORE,
    KEYSTORE_PASSWORD,
];

/// Characters that need no quotes in any file or shell. Each stands for five random bits.
const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
const PASSWORD_LENGTH: usize = 32;

/// The password in an entry of a Secret. `None` if it is missing, empty or not UTF-8.
pub fn read_password<'a>(secret: &'a SecretData, key: &str) -> Option<&'a str> {
    let password = std::str::from_utf8(secret.get(key)?).ok();
    password.filter(|it| !it.is_empty())
}

/// The password in an entry, or a new one.
pub fn kept_or_new_password(current: &SecretData, key: &str) -> String {
    read_password(current, key).map_or_else(new_password, str::to_owned)
}

fn new_password() -> String {
    let mut bytes = [0; PASSWORD_LENGTH];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.expect("Linux always has random numbers");
    let letter = |byte: u8| char::from(ALPHABET[usize::from(byte) % ALPHABET.len()]);
    bytes.into_iter().map(letter).collect()
}

/// The entries of a user with a password.
pub fn password_entries(user: &ChronikUser, password: &str) -> SecretData {
    let jaas = format!(
        "org.apache.kafka.common.security.scram.ScramLoginModule required username={} password={};",
        jaas_string(&login_name(user)),
        jaas_string(password)
    );
    SecretData::from([
        (PASSWORD.to_owned(), password.into()),
        (JAAS_CONFIG.to_owned(), jaas.into()),
    ])
}

/// A string as Java's `StreamTokenizer` reads it.
fn jaas_string(text: &str) -> String {
    let escapes = [("\\", "\\\\"), ("\"", "\\\""), ("\n", "\\n"), ("\r", "\\r")];
    let escape = |text: String, (from, to): (&str, &str)| text.replace(from, to);
    format!("\"{}\"", escapes.into_iter().fold(text.to_owned(), escape))
}

/// The entries of a user with a certificate.
pub fn certificate_entries(
    user: &ChronikUser,
    authority: &ClientsCa,
    current: &SecretData,
    now: Timestamp,
) -> Result<SecretData, ClientsCaError> {
    let name = login_name(user);
    let mut entries = authority.user_certificate(&name, Some(current), now)?;
    if !user
        .spec
        .authentication
        .as_ref()
        .is_some_and(|it| it.pkcs12)
    {
        return Ok(entries);
    }
    // The password outlives a renewal, because applications often have it in a variable.
    let password = kept_or_new_password(current, KEYSTORE_PASSWORD);
    let keystore = keystore::encode(
        &name,
        &entries[USER_CERTIFICATE],
        &entries[USER_KEY],
        &password,
    );
    let keystore = keystore.expect("the authority returns a certificate and a key as PEM");
    entries.insert(KEYSTORE.to_owned(), keystore);
    entries.insert(KEYSTORE_PASSWORD.to_owned(), password.into());
    Ok(entries)
}
