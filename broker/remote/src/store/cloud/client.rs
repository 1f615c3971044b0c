//! Sets up the library's client with the credentials that the settings name, and again when their
//! files change.
//!
//! Left to itself, the library would search the environment, and then ask the cloud's metadata
//! address. So it gets each value explicitly, and the gate knows only the one token service.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_base::io::blocking;
use chronik_config::{CloudConfig, CloudCredentials, CloudService, S3Checksum};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{MicrosoftAzureBuilder, split_sas};
use object_store::client::HttpClient;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::{ObjectStore, RetryConfig};
use parking_lot::Mutex;

use super::credentials::{
    self, ACCESS_KEY_ID, ACCOUNT_KEY, Files, GOOGLE_METADATA, GoogleInstanceTokens, SAS_TOKEN,
    SECRET_ACCESS_KEY, SERVICE_ACCOUNT, SESSION_TOKEN,
};
use super::gate::{self, Destination, Gate};
use super::token_service::TokenService;
use super::transport;

/// The metadata service of AWS and of Azure.
const INSTANCE_METADATA: &str = "http://169.254.169.254";

pub(super) trait Client: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> Client for T {}

type Variables = dyn Fn(&str) -> Option<String> + Send + Sync;
type Transports =
    dyn Fn(&str, Option<&Path>, Option<&str>) -> Result<HttpClient, String> + Send + Sync;

/// What is outside of the process. Tests replace it.
pub(super) struct Environment {
    pub(super) variable: Box<Variables>,
    /// Has the parameters of [`transport::new`].
    pub(super) transport: Box<Transports>,
    /// The least time between two looks at the files.
    pub(super) reload_interval: Duration,
}

impl Environment {
    pub(super) fn of_process() -> Self {
        Self {
            variable: Box::new(|name| std::env::var(name).ok()),
            transport: Box::new(transport::new),
            reload_interval: Duration::from_secs(1),
        }
    }
}

/// The client for the newest valid content of the files.
pub(super) struct ClientCache {
    config: CloudConfig,
    environment: Environment,
    current: Mutex<CachedClient>,
}

struct CachedClient {
    client: Arc<dyn Client>,
    /// What the last look at the files has found, valid or not.
    files: Result<Files, String>,
    read_at: Instant,
}

impl ClientCache {
    /// Blocks.
    pub(super) fn new(config: CloudConfig, environment: Environment) -> Result<Self, String> {
        let files = Files::read(&config)?;
        let current = Mutex::new(CachedClient {
            client: build(&config, &environment, &files)?,
            files: Ok(files),
            read_at: Instant::now(),
        });
        Ok(Self {
            config,
            environment,
            current,
        })
    }

    pub(super) async fn current(self: Arc<Self>) -> Arc<dyn Client> {
        {
            let mut current = self.current.lock();
            if current.read_at.elapsed() < self.environment.reload_interval {
                return Arc::clone(&current.client);
            }
            current.read_at = Instant::now();
        }
        blocking(move || {
            self.reload();
            Arc::clone(&self.current.lock().client)
        })
        .await
    }

    /// Files may be incomplete while they are replaced, so the old client stays if they are invalid.
    fn reload(&self) {
        let files = Files::read(&self.config);
        if files == self.current.lock().files {
            return;
        }
        let client = files
            .clone()
            .and_then(|files| build(&self.config, &self.environment, &files));
        let mut current = self.current.lock();
        current.files = files;
        match client {
            Ok(client) => {
                tracing::info!("reloaded the keys and CAs of the store");
                current.client = client;
            }
            Err(why) => tracing::warn!("{why} (the old content stays in use)"),
        }
    }
}

fn build(
    config: &CloudConfig,
    environment: &Environment,
    files: &Files,
) -> Result<Arc<dyn Client>, String> {
    let setup = Setup {
        config,
        environment,
        files,
    };
    match &config.service {
        CloudService::S3 {
            region,
            checksum,
            kms_key,
        } => setup.s3(region, *checksum, kms_key.as_deref()),
        CloudService::Gcs => setup.gcs(),
        CloudService::Azure { account } => setup.azure(account),
    }
}

/// The library would repeat a put, and then take the first attempt's object for somebody else's.
fn no_retries() -> RetryConfig {
    RetryConfig {
        max_retries: 0,
        ..RetryConfig::default()
    }
}

struct Setup<'a> {
    config: &'a CloudConfig,
    environment: &'a Environment,
    files: &'a Files,
}

impl Setup<'_> {
    fn s3(
        &self,
        region: &str,
        checksum: Option<S3Checksum>,
        kms_key: Option<&str>,
    ) -> Result<Arc<dyn Client>, String> {
        use AmazonS3ConfigKey as Key;
        let bucket = &self.config.bucket;
        let domain = if region.starts_with("cn-") {
            "amazonaws.com.cn"
        } else {
            "amazonaws.com"
        };
        // AWS's certificate covers only one label before `s3`.
        let (endpoint, has_bucket) = match &self.config.endpoint {
            Some(endpoint) => (endpoint.clone(), false),
            None if bucket.contains(['.', '_']) => (format!("https://s3.{region}.{domain}"), false),
            None => (format!("https://{bucket}.s3.{region}.{domain}"), true),
        };
        let builder = AmazonS3Builder::new()
            .with_bucket_name(bucket)
            .with_region(region)
            .with_endpoint(&endpoint)
            .with_virtual_hosted_style_request(has_bucket)
            // TLS protects the body already, and hashing it would double the work of an upload.
            .with_unsigned_payload(endpoint.starts_with("https:"))
            // Servers differ in the checksums that they need for it, and single deletes are free.
            .with_disable_bulk_delete(true)
            .with_retry(no_retries());
        let builder = match checksum {
            Some(S3Checksum::Crc64Nvme) => builder.with_checksum_algorithm(Checksum::CRC64NVME),
            Some(S3Checksum::Sha256) => builder.with_checksum_algorithm(Checksum::SHA256),
            None => builder,
        };
        let builder = match kms_key {
            Some(key) => builder.with_sse_kms_encryption(key),
            None => builder,
        };
        let (builder, token_service) = match &self.config.credentials {
            CloudCredentials::Keys(_) => {
                let builder = builder
                    .with_access_key_id(self.files.required_key(ACCESS_KEY_ID)?)
                    .with_secret_access_key(self.files.required_key(SECRET_ACCESS_KEY)?);
                match self.files.key(SESSION_TOKEN) {
                    Some(token) => (builder.with_token(token), None),
                    None => (builder, None),
                }
            }
            CloudCredentials::WebIdentity => {
                let sts = self.variable("AWS_ENDPOINT_URL_STS");
                let sts = sts.unwrap_or_else(|| format!("https://sts.{region}.{domain}"));
                let token_file = self.token_file("AWS_WEB_IDENTITY_TOKEN_FILE")?;
                let builder = builder
                    .with_config(Key::RoleArn, self.required_variable("AWS_ROLE_ARN")?)
                    .with_config(Key::WebIdentityTokenFile, token_file)
                    .with_config(Key::RoleSessionName, "chronik")
                    .with_config(Key::StsEndpoint, &sts);
                (builder, Some(sts))
            }
            CloudCredentials::PodIdentity => {
                let agent = self.required_variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")?;
                let token_file = self.token_file("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")?;
                let builder = builder
                    .with_config(Key::ContainerCredentialsFullUri, &agent)
                    .with_config(Key::ContainerAuthorizationTokenFile, token_file);
                (builder, Some(agent))
            }
            CloudCredentials::Instance => (
                builder.with_metadata_endpoint(INSTANCE_METADATA),
                Some(INSTANCE_METADATA.to_owned()),
            ),
        };
        let gate = self.gate(&endpoint, token_service.as_deref())?;
        let client = builder.with_http_connector(gate).build();
        Ok(Arc::new(client.map_err(|why| why.to_string())?))
    }

    fn gcs(&self) -> Result<Arc<dyn Client>, String> {
        let endpoint = self.config.endpoint.as_deref();
        let endpoint = endpoint.unwrap_or("https://storage.googleapis.com");
        let builder = GoogleCloudStorageBuilder::new()
            .with_bucket_name(&self.config.bucket)
            .with_base_url(endpoint)
            .with_retry(no_retries());
        let client = match &self.config.credentials {
            // The key signs its own tokens. The library's errors may quote it.
            CloudCredentials::Keys(_) => builder
                .with_service_account_key(self.files.required_key(SERVICE_ACCOUNT)?)
                .with_http_connector(self.gate(endpoint, None)?)
                .build()
                .map_err(|_| {
                    let why = "is not the key of a service account, with private_key, \
                               private_key_id and client_email";
                    self.files.invalid(SERVICE_ACCOUNT, why)
                })?,
            CloudCredentials::Instance => {
                let gate = self.gate(endpoint, Some(GOOGLE_METADATA))?;
                let tokens = GoogleInstanceTokens::new(HttpClient::new(gate.clone()));
                let builder = builder.with_credentials(Arc::new(tokens));
                let client = builder.with_http_connector(gate).build();
                client.map_err(|why| why.to_string())?
            }
            other => return Err(format!("GCS has no credentials of the kind {other:?}")),
        };
        Ok(Arc::new(client))
    }

    fn azure(&self, account: &str) -> Result<Arc<dyn Client>, String> {
        let endpoint = self.config.endpoint.clone();
        let endpoint =
            endpoint.unwrap_or_else(|| format!("https://{account}.blob.core.windows.net"));
        let builder = MicrosoftAzureBuilder::new()
            .with_account(account)
            .with_container_name(&self.config.bucket)
            .with_endpoint(endpoint.clone())
            .with_retry(no_retries());
        let (builder, token_service) = match &self.config.credentials {
            CloudCredentials::Keys(_) => (self.with_azure_key(builder)?, None),
            CloudCredentials::WebIdentity => {
                let authority = self.variable("AZURE_AUTHORITY_HOST");
                let authority = authority.as_deref();
                let authority = authority.unwrap_or("https://login.microsoftonline.com");
                let builder = builder
                    .with_credential_type("workload_identity")
                    .with_client_id(self.required_variable("AZURE_CLIENT_ID")?)
                    .with_tenant_id(self.required_variable("AZURE_TENANT_ID")?)
                    .with_federated_token_file(self.token_file("AZURE_FEDERATED_TOKEN_FILE")?)
                    .with_authority_host(authority.trim_end_matches('/'));
                (builder, Some(authority.to_owned()))
            }
            CloudCredentials::Instance => {
                let builder = builder.with_credential_type("managed_identity");
                // It chooses among the identities of a machine.
                let builder = match self.variable("AZURE_CLIENT_ID") {
                    Some(id) => builder.with_client_id(id),
                    None => builder,
                };
                (builder, Some(INSTANCE_METADATA.to_owned()))
            }
            CloudCredentials::PodIdentity => return Err("Azure has no pod-identity".to_owned()),
        };
        let gate = self.gate(&endpoint, token_service.as_deref())?;
        let client = builder.with_http_connector(gate).build();
        Ok(Arc::new(client.map_err(|why| why.to_string())?))
    }

    fn with_azure_key(
        &self,
        builder: MicrosoftAzureBuilder,
    ) -> Result<MicrosoftAzureBuilder, String> {
        let files = self.files;
        match (files.key(ACCOUNT_KEY), files.key(SAS_TOKEN)) {
            (Some(key), None) => {
                object_store::azure::AzureAccessKey::try_new(key)
                    .map_err(|_| files.invalid(ACCOUNT_KEY, "is not a key in base64"))?;
                Ok(builder
                    .with_credential_type("access_key")
                    .with_access_key(key))
            }
            (None, Some(token)) => {
                let pairs = split_sas(token)
                    .map_err(|_| files.invalid(SAS_TOKEN, "is not a shared access signature"))?;
                Ok(builder
                    .with_credential_type("sas_token")
                    .with_sas_authorization(pairs))
            }
            _ => Err(files.invalid(ACCOUNT_KEY, "or sas-token must be there, but not both")),
        }
    }

    fn gate(&self, store: &str, token_service: Option<&str>) -> Result<Gate, String> {
        let destination = |url: &str, ca_file| {
            let origin = url.parse().ok().as_ref().and_then(gate::origin);
            let origin = origin.ok_or_else(|| format!("{url:?} is not an HTTP or HTTPS URL"))?;
            // The services without TLS are those of the machine itself, which no proxy can reach.
            let proxy = self.config.proxy.as_deref();
            let proxy = proxy.filter(|_| origin.starts_with("https:"));
            let transport = (self.environment.transport)(&origin, ca_file, proxy)?;
            Ok::<_, String>(Destination { origin, transport })
        };
        Ok(Gate {
            store: destination(store, self.config.ca_file.as_deref())?,
            token_service: (token_service.map(|it| destination(it, None)).transpose()?)
                .map(TokenService::new),
        })
    }

    fn variable(&self, name: &str) -> Option<String> {
        let value = (self.environment.variable)(name)?;
        Some(value.trim().to_owned()).filter(|it| !it.is_empty())
    }

    fn required_variable(&self, name: &str) -> Result<String, String> {
        match self.variable(name) {
            Some(value) if credentials::is_one_word(&value) => Ok(value),
            Some(_) => Err(format!("the variable {name} must be one word")),
            None => Err(format!(
                "these credentials need the variable {name}; on Kubernetes the cloud sets it in new pods once their \
                 service account has an identity"
            )),
        }
    }

    /// Returns the path in a variable. The library reads the file for each exchange.
    fn token_file(&self, name: &str) -> Result<String, String> {
        let text = self.required_variable(name)?;
        chronik_base::io::path::check(&text).map_err(|why| format!("{name}: {why}"))?;
        let path = Path::new(&text);
        let token = credentials::read(path)
            .map_err(|why| format!("{name}: {}", credentials::unreadable(path, &why)))?;
        if !std::str::from_utf8(&token).is_ok_and(credentials::is_one_word) {
            return Err(format!(
                "{name}: {text} must have only the token, without a line end"
            ));
        }
        Ok(text)
    }
}
