//! The files of keys, and the one kind of token that the library can't be told to use.

use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use chronik_base::io::text::decode_text;
use chronik_config::{CloudConfig, CloudCredentials, CloudService};
use hyper::Request;
use object_store::CredentialProvider;
use object_store::client::{HttpClient, HttpRequestBody};
use object_store::gcp::GcpCredential;
use tokio::sync::Mutex;

pub(super) const ACCESS_KEY_ID: &str = "access-key-id";
pub(super) const SECRET_ACCESS_KEY: &str = "secret-access-key";
pub(super) const SESSION_TOKEN: &str = "session-token";
pub(super) const SERVICE_ACCOUNT: &str = "service-account.json";
pub(super) const ACCOUNT_KEY: &str = "account-key";
pub(super) const SAS_TOKEN: &str = "sas-token";

pub(super) const GOOGLE_METADATA: &str = "http://metadata.google.internal";

/// Far more than a key or the certificates of all public CAs have.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// The content of the files that the settings name. It has secrets, so it is not `Debug`.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Files {
    keys_dir: PathBuf,
    /// By the name of the file, without white space around them. Empty files count as missing.
    keys: BTreeMap<&'static str, String>,
    /// Only to notice a change.
    ca: Vec<u8>,
}

impl Files {
    /// Blocks.
    pub(super) fn read(config: &CloudConfig) -> Result<Self, String> {
        let mut files = Self::default();
        if let Some(path) = &config.ca_file {
            files.ca = read(path)
                .map_err(|why| format!("chronik.remote.ca.file: {}", unreadable(path, &why)))?;
        }
        let CloudCredentials::Keys(dir) = &config.credentials else {
            return Ok(files);
        };
        files.keys_dir.clone_from(dir);
        let names: &[_] = match config.service {
            CloudService::S3 { .. } => &[ACCESS_KEY_ID, SECRET_ACCESS_KEY, SESSION_TOKEN],
            CloudService::Gcs => &[SERVICE_ACCOUNT],
            CloudService::Azure { .. } => &[ACCOUNT_KEY, SAS_TOKEN],
        };
        for &name in names {
            let path = dir.join(name);
            let text = match read(&path).and_then(|bytes| decode_text(&bytes)) {
                Err(why) if why.kind() == io::ErrorKind::NotFound => continue,
                text => text.map_err(|why| unreadable(&path, &why))?,
            };
            let text = text.trim();
            if name != SERVICE_ACCOUNT && !is_one_word(text) {
                return Err(files.invalid(name, "must have only the key, on one line"));
            }
            if !text.is_empty() {
                files.keys.insert(name, text.to_owned());
            }
        }
        Ok(files)
    }

    pub(super) fn key(&self, name: &str) -> Option<&str> {
        self.keys.get(name).map(String::as_str)
    }

    pub(super) fn required_key(&self, name: &str) -> Result<&str, String> {
        self.key(name)
            .ok_or_else(|| self.invalid(name, "is missing or empty"))
    }

    pub(super) fn invalid(&self, name: &str, why: &str) -> String {
        let path = self.keys_dir.join(name);
        format!("chronik.remote.keys.dir: {} {why}", path.display())
    }
}

/// Whether a text can be in a header. The library panics if it can't.
pub(super) fn is_one_word(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic())
}

pub(super) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path)?;
    if file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_FILE_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(bytes)
}

pub(super) fn unreadable(path: &Path, why: &io::Error) -> String {
    format!("cannot read {}: {why}", path.display())
}

/// Tokens from the metadata server of Google's cloud. The library would first look for a person's
/// credentials in the home directory.
pub(super) struct GoogleInstanceTokens {
    client: HttpClient,
    /// With the time at which it is replaced.
    token: Mutex<Option<(Arc<GcpCredential>, Instant)>>,
}

impl GoogleInstanceTokens {
    /// The server gives out a new token five minutes before the old one expires.
    const MARGIN: Duration = Duration::from_mins(4);

    pub(super) fn new(client: HttpClient) -> Self {
        Self {
            client,
            token: Mutex::default(),
        }
    }

    async fn fetch(
        &self,
    ) -> Result<(Arc<GcpCredential>, Instant), Box<dyn std::error::Error + Send + Sync>> {
        #[derive(serde::Deserialize)]
        struct Token {
            access_token: String,
            expires_in: u32,
        }
        let path = "computeMetadata/v1/instance/service-accounts/default/token";
        let request = Request::get(format!("{GOOGLE_METADATA}/{path}"))
            .header("Metadata-Flavor", "Google")
            .body(HttpRequestBody::empty())?;
        let response = self.client.execute(request).await?;
        let token = serde_json::from_slice::<Token>(&response.into_body().bytes().await?);
        let token = token.ok().filter(|it| is_one_word(&it.access_token));
        let token = token.ok_or("the answer of the metadata server is not a token")?;
        let lifetime = Duration::from_secs(token.expires_in.into()).saturating_sub(Self::MARGIN);
        let bearer = token.access_token;
        Ok((
            Arc::new(GcpCredential { bearer }),
            Instant::now() + lifetime,
        ))
    }
}

impl std::fmt::Debug for GoogleInstanceTokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("GoogleInstanceTokens")
    }
}

#[async_trait]
impl CredentialProvider for GoogleInstanceTokens {
    type Credential = GcpCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<GcpCredential>> {
        let mut token = self.token.lock().await;
        if let Some((credential, _)) = token.as_ref().filter(|(_, end)| Instant::now() < *end) {
            return Ok(Arc::clone(credential));
        }
        let store = "GCS";
        let fetched = self.fetch().await;
        let fetched = fetched.map_err(|source| object_store::Error::Generic { store, source })?;
        Ok(Arc::clone(&token.insert(fetched).0))
    }
}
