//! Reads key stores and trust stores: PEM, DER, PKCS#12 and JKS. The content decides which of them a
//! file is. What can't be read is refused with the command that converts it.

mod jks;
mod pkcs12;
mod source;
#[cfg(test)]
mod tests;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub use self::source::{StoreError, StoreSource};
use super::pem::{self, PemError};
use super::printable::escape;

const KEY_PASSWORD: &str = "ssl.key.password";
const KEYSTORE_PASSWORD: &str = "ssl.keystore.password";
const TRUSTSTORE_PASSWORD: &str = "ssl.truststore.password";

const JKS_TO_PEM: &str = "keytool -importkeystore -srckeystore FILE -destkeystore store.p12 -deststoretype PKCS12 \
                          && openssl pkcs12 -in store.p12 -nodes -out store.pem";
const PKCS12_TO_PEM: &str = "openssl pkcs12 -legacy -in FILE -nodes -out store.pem";
const DECRYPT_KEY: &str = "openssl pkey -provider default -provider legacy -in FILE -out key.pem";

/// The passwords of a store. There is no `Debug`, because they are secret.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Passwords {
    pub store: Option<String>,
    /// That of the key in it, if it has its own.
    pub key: Option<String>,
}

/// Why the content of a store can't be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    #[error(transparent)]
    Pem(#[from] PemError),
    #[error("it needs a password: set {setting}")]
    NoPassword {
        setting: &'static str,
        /// The command that removes the password.
        conversion: &'static str,
    },
    #[error("{0} is wrong, or the file is damaged")]
    WrongPassword(&'static str),
    #[error("{what}; convert it with: {conversion}")]
    Unsupported {
        what: &'static str,
        conversion: &'static str,
    },
    #[error("the JKS store is damaged or incomplete; check it with: keytool -list -keystore FILE")]
    DamagedJks,
    #[error(
        "it is not a PEM, PKCS#12 or JKS store, nor a certificate or a key in DER, or it is incomplete"
    )]
    Unknown,
    /// Java takes any of them, and with it any identity.
    #[error(
        "it has several keys ({0}); copy the one to use with: keytool -importkeystore -srckeystore FILE \
         -srcalias ALIAS -destkeystore store.p12 -deststoretype PKCS12"
    )]
    SeveralKeys(String),
}

/// Certificates in DER.
pub type Certificates = Vec<CertificateDer<'static>>;

enum Format {
    Pem,
    Der,
    Pkcs12,
    Jks,
}

impl Format {
    fn of(bytes: &[u8]) -> Result<Self, FormatError> {
        let fields = match bytes {
            [0xfe, 0xed, 0xfe, 0xed, ..] => return Ok(Self::Jks),
            [0xce, 0xce, 0xce, 0xce, ..] => {
                return Err(FormatError::Unsupported {
                    what: "JCEKS stores are not supported",
                    conversion: "keytool -importkeystore -srckeystore FILE -srcstoretype JCEKS -destkeystore \
                                 store.p12 -deststoretype PKCS12",
                });
            }
            // An ASN.1 sequence. Text can begin with `0` too, but not with these bytes after it.
            [0x30, length @ 0x80..=0x84, rest @ ..] => {
                rest.get(usize::from(length - 0x80)..).unwrap_or_default()
            }
            [0x30, _, rest @ ..] if rest.starts_with(&[2, 1]) => rest,
            _ => return Ok(Self::Pem),
        };
        // PKCS#12 begins with its version, 3.
        Ok(match fields {
            [2, 1, 3, ..] => Self::Pkcs12,
            _ => Self::Der,
        })
    }
}

/// Returns the private key, and its certificate followed by those of its issuers. There is at least one.
pub fn key_with_chain(
    bytes: &[u8],
    passwords: &Passwords,
) -> Result<(PrivateKeyDer<'static>, Certificates), FormatError> {
    let (key, chain) = match Format::of(bytes)? {
        Format::Jks => jks::key_with_chain(bytes, passwords)?,
        Format::Pkcs12 => pkcs12::key_with_chain(bytes, passwords)?,
        Format::Pem | Format::Der => (private_key(bytes, passwords)?, chain(bytes, passwords)?),
    };
    Ok((key, not_empty(chain)?))
}

/// Like [`key_with_chain`], for a file that need not have certificates.
pub fn private_key(
    bytes: &[u8],
    passwords: &Passwords,
) -> Result<PrivateKeyDer<'static>, FormatError> {
    match Format::of(bytes)? {
        Format::Jks | Format::Pkcs12 => Ok(key_with_chain(bytes, passwords)?.0),
        Format::Der if is_certificate(bytes) => Err(PemError::NoKey.into()),
        Format::Der => PrivateKeyDer::try_from(bytes.to_vec()).map_err(|_| FormatError::Unknown),
        Format::Pem => match pem::private_key(bytes) {
            Err(PemError::EncryptedKey) => match pem::encrypted_pkcs8_key(bytes)? {
                Some(encrypted) => pkcs12::decrypt_key(&encrypted, passwords),
                None => Err(FormatError::Unsupported {
                    what: "the key is encrypted in OpenSSL's old format, which is not supported",
                    conversion: DECRYPT_KEY,
                }),
            },
            other => Ok(other?),
        },
    }
}

/// Like [`key_with_chain`], for a file that need not have a key.
pub fn chain(bytes: &[u8], passwords: &Passwords) -> Result<Certificates, FormatError> {
    match Format::of(bytes)? {
        Format::Jks | Format::Pkcs12 => Ok(key_with_chain(bytes, passwords)?.1),
        Format::Pem | Format::Der => trusted_certificates(bytes, None),
    }
}

/// Returns the certificates that a trust store vouches for. There is at least one. As in Java, the
/// certificate of a key in a JKS or PKCS#12 store is among them, and the rest of its chain is not.
pub fn trusted_certificates(
    bytes: &[u8],
    password: Option<&str>,
) -> Result<Certificates, FormatError> {
    not_empty(match Format::of(bytes)? {
        Format::Pem => pem::certificates(bytes)?,
        Format::Der if is_certificate(bytes) => vec![bytes.to_vec().into()],
        Format::Der if is_pkcs7(bytes) => {
            return Err(FormatError::Unsupported {
                what: "PKCS#7 bundles are not supported",
                conversion: "openssl pkcs7 -inform der -print_certs -in FILE -out store.pem",
            });
        }
        Format::Der => return Err(FormatError::Unknown),
        Format::Pkcs12 => pkcs12::trusted_certificates(bytes, password)?,
        Format::Jks => jks::trusted_certificates(bytes, password)?,
    })
}

fn is_certificate(der: &[u8]) -> bool {
    x509_parser::parse_x509_certificate(der).is_ok_and(|(rest, _)| rest.is_empty())
}

fn is_pkcs7(der: &[u8]) -> bool {
    const SIGNED_DATA: [u8; 9] = [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 2];
    let mut near_the_start = der.windows(SIGNED_DATA.len()).take(8);
    near_the_start.any(|it| it == SIGNED_DATA)
}

fn not_empty(certificates: Certificates) -> Result<Certificates, FormatError> {
    if certificates.is_empty() {
        return Err(PemError::NoCertificate.into());
    }
    Ok(certificates)
}

fn only_key<T>(keys: &[T], alias: impl Fn(&T) -> String) -> Result<&T, FormatError> {
    const MAX_NAMED: usize = 10;
    match keys {
        [] => Err(PemError::NoKey.into()),
        [only] => Ok(only),
        several => {
            let mut aliases: Vec<String> = several.iter().take(MAX_NAMED).map(alias).collect();
            aliases.sort();
            let aliases = escape(&aliases.join(", ")).into_owned();
            Err(FormatError::SeveralKeys(aliases))
        }
    }
}

/// A password with the name of its setting.
#[derive(Clone, Copy)]
struct Password<'a> {
    setting: &'static str,
    text: Option<&'a str>,
}

impl<'a> Password<'a> {
    fn new(setting: &'static str, text: Option<&'a str>) -> Self {
        Self { setting, text }
    }

    /// Takes the other password if only that one is set.
    fn or(self, other: Self) -> Self {
        match (self.text, other.text) {
            (None, Some(_)) => other,
            _ => self,
        }
    }

    /// A store may have the empty password.
    fn text(self) -> &'a str {
        self.text.unwrap_or_default()
    }

    fn refusal(self, conversion: &'static str) -> FormatError {
        let setting = self.setting;
        match self.text {
            Some(_) => FormatError::WrongPassword(setting),
            None => FormatError::NoPassword {
                setting,
                conversion,
            },
        }
    }
}

impl Passwords {
    fn of_store(&self) -> Password<'_> {
        Password::new(KEYSTORE_PASSWORD, self.store.as_deref())
    }

    fn of_key(&self) -> Password<'_> {
        Password::new(KEY_PASSWORD, self.key.as_deref())
    }
}
