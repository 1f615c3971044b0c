//! The entries of a user's Secret. Their keys are those that Strimzi uses.
//!
//! Each function takes the current entries, and returns the same ones while they are good.

use jiff::Timestamp;
use ring::rand::{SecureRandom, SystemRandom};

use super::login_name;
use crate::certificates::clients::{ClientsCa, ClientsCaError, USER_CERTIFICATE, USER_KEY};
use crate::certificates::keystore::{self, KEYSTORE, KEYSTORE_PASSWORD};
use crate::certificates::{CA, Lifetime, SecretData};
use crate::crd::ChronikUser;

pub const PASSWORD: &str = "password";
/// The value of the Java client's setting with this name.
pub const JAAS_CONFIG: &str = "sasl.jaas.config";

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

/// Whether an entry has a private key, by its name. Such an entry is never copied as a password.
pub fn is_private_key(entry: &str) -> bool {
    let extension = entry.rsplit_once('.').map(|(_, extension)| extension);
    extension == Some("key")
}

/// What a password has that its owner probably can't see, and will not type.
pub fn invisible_part(password: &str) -> Option<&'static str> {
    if password.ends_with(['\n', '\r']) {
        Some("ends with a line break")
    } else if password.starts_with('\u{feff}') {
        Some("begins with a byte order mark")
    } else {
        (password.trim() != password).then_some("begins or ends with white space")
    }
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
pub(crate) fn jaas_string(text: &str) -> String {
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
    let authentication = user.spec.authentication.as_ref();
    let lifetime = Lifetime {
        validity_days: authentication.and_then(|it| it.validity_days),
        renewal_days: authentication.and_then(|it| it.renewal_days),
    };
    let mut entries = authority.user_certificate(&name, lifetime, Some(current), now)?;
    if authentication.is_some_and(|it| it.pkcs12) {
        // The password outlives a renewal, because applications often have it in a variable.
        let password = kept_or_new_password(current, KEYSTORE_PASSWORD);
        keystore::add_keystore(&mut entries, current, &name, &password)?;
    }
    Ok(entries)
}
