//! Where a store is: in a file, or in the value of a setting.

use std::fmt;
use std::io::Read as _;
use std::path::PathBuf;

use super::{FormatError, Passwords};

/// The largest store. Those with all public CAs have about 250 KB.
const MAX_BYTES: usize = 16 << 20;

/// Why a store can't be used. The text names the file or the setting.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StoreError(String);

#[derive(Clone, PartialEq, Eq)]
enum Location {
    File(PathBuf),
    Text(String),
}

/// A file or a setting with certificates, a key, or both.
#[derive(Clone, PartialEq, Eq)]
pub struct StoreSource {
    /// What errors call it.
    name: String,
    location: Location,
    /// `None` if there is no setting for passwords.
    passwords: Option<Passwords>,
}

impl StoreSource {
    pub fn file(path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        Self {
            name: path.display().to_string(),
            location: Location::File(path),
            passwords: None,
        }
    }

    /// The value of a setting, which is PEM.
    pub fn text(setting: &str, pem: &str) -> Self {
        Self {
            name: setting.to_owned(),
            location: Location::Text(pem.to_owned()),
            passwords: None,
        }
    }

    /// Makes errors name the setting that has the path of the file.
    #[must_use]
    pub fn named_by(mut self, setting: &str) -> Self {
        self.name = format!("{setting}: {}", self.name);
        self
    }

    /// For a key store: the values of `ssl.keystore.password` and `ssl.key.password`.
    #[must_use]
    pub fn with_key_passwords(mut self, store: Option<&str>, key: Option<&str>) -> Self {
        self.passwords = Some(Passwords {
            store: store.map(str::to_owned),
            key: key.map(str::to_owned),
        });
        self
    }

    /// For a trust store: the value of `ssl.truststore.password`.
    #[must_use]
    pub fn with_password(self, store: Option<&str>) -> Self {
        self.with_key_passwords(store, None)
    }

    pub(in crate::io) fn passwords(&self) -> Passwords {
        self.passwords.clone().unwrap_or_default()
    }

    /// Blocks.
    pub(in crate::io) fn read(&self) -> Result<Vec<u8>, StoreError> {
        let path = match &self.location {
            Location::Text(pem) => return Ok(pem.clone().into_bytes()),
            Location::File(path) => path,
        };
        let mut content = Vec::new();
        std::fs::File::open(path)
            .and_then(|file| file.take(MAX_BYTES as u64 + 1).read_to_end(&mut content))
            .map_err(|why| self.error(format!("it can't be read: {why}")))?;
        if content.len() > MAX_BYTES {
            return Err(self.error(format!("it is larger than {} MiB", MAX_BYTES >> 20)));
        }
        Ok(content)
    }

    pub(in crate::io) fn error(&self, why: impl fmt::Display) -> StoreError {
        StoreError(format!("{self}: {why}"))
    }

    pub(in crate::io) fn format_error(&self, error: FormatError) -> StoreError {
        match error {
            FormatError::NoPassword { conversion, .. } if self.passwords.is_none() => self.error(
                format!("it has a password, which this file must not have; convert it with: {conversion}"),
            ),
            other => self.error(other),
        }
    }
}

impl fmt::Display for StoreSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// Leaves out the passwords, and the text, which may be a private key.
impl fmt::Debug for StoreSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
