//! Builds the settings of object storage.

#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::time::Duration;

use super::store_url::{self, Scheme, StoreUrl};
use super::{EffectiveSettings, optional_setting, parse, setting};
use crate::{
    BackupChoice, BackupConfig, CloudConfig, CloudCredentials, CloudService, ConfigError,
    NodeConfig, RemoteConfig, RestoreConfig, RestoreMode, S3Checksum, StoreConfig, StoreLocation,
};

const URL: &str = "chronik.remote.url";
const ENDPOINT: &str = "chronik.remote.endpoint";
const REGION: &str = "chronik.remote.region";
const ACCOUNT: &str = "chronik.remote.azure.account";
const CA_FILE: &str = "chronik.remote.ca.file";
const CHECKSUM: &str = "chronik.remote.checksum";
const KMS_KEY: &str = "chronik.remote.kms.key";
const PROXY: &str = "chronik.remote.proxy";
const CREDENTIALS: &str = "chronik.remote.credentials";
const KEYS_DIR: &str = "chronik.remote.keys.dir";
const BACKUP_ENABLE: &str = "chronik.backup.enable";
const RESTORE: &str = "chronik.restore.backup";
const READ_ONLY: &str = "chronik.restore.read.only";
const TAKE_OVER: &str = "chronik.restore.take.over";
const RESTORE_URL: &str = "chronik.restore.url";

const CREDENTIAL_KINDS: [&str; 4] = ["keys", "web-identity", "pod-identity", "instance"];

/// Kafka's settings that have an effect only with a store.
const TIERED_STORAGE_SETTINGS: [&str; 8] = [
    "follower.fetch.last.tiered.offset.enable",
    "log.local.retention.bytes",
    "log.local.retention.ms",
    "remote.fetch.max.wait.ms",
    "remote.list.offsets.request.timeout.ms",
    "remote.log.manager.copy.max.bytes.per.second",
    "remote.log.manager.fetch.max.bytes.per.second",
    "remote.log.storage.system.enable",
];

/// Whether a setting is one of Chronik's own for object storage.
pub(super) fn is_remote_setting(name: &str) -> bool {
    ["chronik.remote.", "chronik.backup.", "chronik.restore."]
        .iter()
        .any(|prefix| name.starts_with(prefix))
}

/// Whether somebody may have put a key into this value, so that errors must not quote it.
pub(super) fn may_be_secret(name: &str, value: &str) -> bool {
    match name {
        URL | RESTORE_URL | ENDPOINT | PROXY => store_url::may_have_secret(value.trim()),
        CREDENTIALS => !CREDENTIAL_KINDS.contains(&value.trim()),
        _ => false,
    }
}

/// An empty value counts as none, so that a later source can take a setting back.
fn own_settings(settings: &EffectiveSettings) -> EffectiveSettings {
    let mut settings = settings.clone();
    settings.retain(|name, raw| is_remote_setting(name) && !raw.value.trim().is_empty());
    settings
}

/// Returns the settings of object storage, if `chronik.remote.url` turns it on.
pub(super) fn remote_config(
    all_settings: &EffectiveSettings,
    without_effect: &mut Vec<String>,
) -> Result<Option<RemoteConfig>, ConfigError> {
    let settings = &own_settings(all_settings);
    let restore = restore_config(settings)?;
    let Some(store) = store_config(settings, without_effect)? else {
        // The cluster would start empty.
        if restore.is_some() {
            return Err(missing(URL, &settings[RESTORE].to_string()));
        }
        // An empty URL turns the store off on purpose.
        if !all_settings.contains_key(URL)
            && optional_setting(settings, BACKUP_ENABLE, parse::boolean)? == Some(true)
        {
            return Err(missing(URL, &settings[BACKUP_ENABLE].to_string()));
        }
        let of_kafka = TIERED_STORAGE_SETTINGS.iter();
        let of_kafka = of_kafka.filter(|name| all_settings.contains_key(*name));
        without_effect.extend(settings.keys().chain(of_kafka).map(ToString::to_string));
        return Ok(None);
    };
    Ok(Some(RemoteConfig {
        store,
        memory_bytes: optional_setting(settings, "chronik.remote.memory.bytes", memory)?,
        object_bytes: setting(settings, "chronik.remote.object.bytes", object_bytes)?,
        backup: BackupConfig {
            is_enabled: setting(settings, BACKUP_ENABLE, parse::boolean)?,
            interval: setting(settings, "chronik.backup.interval.ms", interval)?,
            retention: setting(settings, "chronik.backup.retention.ms", interval)?,
            deletion_interval: setting(settings, "chronik.backup.deletion.interval.ms", interval)?,
            check_bytes: setting(settings, "chronik.backup.check.bytes", check_bytes)?,
        },
        restore,
    }))
}

/// Checks the store against the node's other settings, and returns warnings.
pub(super) fn check(config: &NodeConfig) -> Result<Vec<String>, ConfigError> {
    let Some(RemoteConfig { store, .. }) = &config.remote else {
        return Ok(Vec::new());
    };
    match &store.location {
        StoreLocation::Directory(path) => {
            match config.data_dirs.iter().find(|dir| path.starts_with(dir)) {
                None => Ok(Vec::new()),
                Some(dir) => Err(ConfigError::Contradiction(format!(
                    "{URL}={} is in the data directory {}, and would be lost with it",
                    store.url,
                    dir.display()
                ))),
            }
        }
        StoreLocation::Cloud(cloud) => {
            let endpoint = cloud.endpoint.iter();
            let plaintext = endpoint.filter(|it| store_url::is_plaintext_to_others(it));
            let warning = |endpoint| {
                format!(
                    "{ENDPOINT}={endpoint} has no TLS, so records and users' credentials cross the network in plaintext"
                )
            };
            Ok(plaintext.map(warning).collect())
        }
    }
}

fn restore_config(settings: &EffectiveSettings) -> Result<Option<RestoreConfig>, ConfigError> {
    let read_only = optional_setting(settings, READ_ONLY, parse::boolean)?;
    let take_over = optional_setting(settings, TAKE_OVER, parse::boolean)?;
    let source = source_store(settings)?.map(|it| RestoreMode::CopyFrom(Box::new(it)));
    let modes = [
        (
            READ_ONLY,
            (read_only == Some(true)).then_some(RestoreMode::ReadOnly),
        ),
        (
            TAKE_OVER,
            (take_over == Some(true)).then_some(RestoreMode::TakeOver),
        ),
        (RESTORE_URL, source),
    ];
    let mut chosen = modes
        .into_iter()
        .filter_map(|(name, mode)| Some((name, mode?)));
    let mode = match (chosen.next(), chosen.next()) {
        (Some((one, _)), Some((other, _))) => {
            return Err(ConfigError::Contradiction(format!(
                "{} and {} exclude each other: a restore reads the prefix, takes it over, or copies it",
                settings[one], settings[other]
            )));
        }
        // The cluster would start empty, perhaps in a store that it is meant to leave alone.
        (Some((name, _)), None) if name != TAKE_OVER && !settings.contains_key(RESTORE) => {
            return Err(missing(RESTORE, &settings[name].to_string()));
        }
        (Some((_, mode)), None) => mode,
        // Whoever spells this out asks for a takeover.
        (None, _) if read_only == Some(false) && take_over.is_none() => RestoreMode::TakeOver,
        (None, _) => RestoreMode::TakeOverIfUnused,
    };
    let backup = match settings.get(RESTORE).map(|raw| raw.value.trim()) {
        None => return Ok(None),
        Some("latest") => BackupChoice::Latest,
        Some(name) => BackupChoice::Named(name.to_owned()),
    };
    Ok(Some(RestoreConfig { backup, mode }))
}

/// The store of `chronik.restore.url`. Its other settings are those of the cluster's own store.
fn source_store(settings: &EffectiveSettings) -> Result<Option<StoreConfig>, ConfigError> {
    let Some(url) = optional_setting(settings, RESTORE_URL, store_url::store_url)? else {
        return Ok(None);
    };
    let own = optional_setting(settings, URL, store_url::store_url)?;
    if own.as_ref() == Some(&url) {
        return Err(ConfigError::Contradiction(format!(
            "{} is the same as {URL}, which must be an empty prefix for the new cluster's own backups",
            settings[RESTORE_URL]
        )));
    }
    if let (StoreUrl::Bucket { scheme, .. }, Some(StoreUrl::Bucket { scheme: other, .. })) =
        (&url, &own)
        && scheme != other
    {
        return Err(ConfigError::Contradiction(format!(
            "{} is in another cloud than {URL}, but both have the same credentials",
            settings[RESTORE_URL]
        )));
    }
    let mut of_source = settings.clone();
    of_source.insert(URL, settings[RESTORE_URL].clone());
    store_config(&of_source, &mut Vec::new())
}

/// Returns the settings of the store, if there is one. Those that it has no use for are added to
/// `without_effect`.
pub(super) fn store_config(
    settings: &EffectiveSettings,
    without_effect: &mut Vec<String>,
) -> Result<Option<StoreConfig>, ConfigError> {
    let settings = &own_settings(settings);
    let Some(url) = optional_setting(settings, URL, store_url::store_url)? else {
        return Ok(None);
    };
    let location = match url {
        StoreUrl::Directory(path) => StoreLocation::Directory(path),
        StoreUrl::Bucket {
            scheme,
            bucket,
            prefix,
        } => {
            let endpoint = |text: &str| store_url::endpoint(text, scheme);
            let endpoint = optional_setting(settings, ENDPOINT, endpoint)?;
            StoreLocation::Cloud(CloudConfig {
                credentials: credentials(settings, scheme)?,
                service: service(settings, scheme, endpoint.is_some())?,
                bucket,
                prefix,
                endpoint,
                ca_file: optional_setting(settings, CA_FILE, parse::file)?,
                proxy: optional_setting(settings, PROXY, proxy)?,
            })
        }
    };
    let unused = [
        ENDPOINT,
        REGION,
        ACCOUNT,
        CA_FILE,
        CHECKSUM,
        KMS_KEY,
        PROXY,
        CREDENTIALS,
        KEYS_DIR,
    ]
    .into_iter()
    .filter(|name| settings.contains_key(name) && !is_used(name, &location));
    without_effect.extend(unused.map(str::to_owned));
    Ok(Some(StoreConfig {
        url: settings[URL].value.trim().trim_end_matches('/').to_owned(),
        location,
        timeout: setting(settings, "chronik.remote.timeout.ms", parse::timeout)?,
    }))
}

fn is_used(name: &str, location: &StoreLocation) -> bool {
    let StoreLocation::Cloud(cloud) = location else {
        return false;
    };
    match name {
        PROXY => !cloud.endpoint.iter().any(|it| it.starts_with("http:")),
        REGION | CHECKSUM | KMS_KEY => matches!(cloud.service, CloudService::S3 { .. }),
        ACCOUNT => matches!(cloud.service, CloudService::Azure { .. }),
        KEYS_DIR => matches!(cloud.credentials, CloudCredentials::Keys(_)),
        _ => true,
    }
}

fn service(
    settings: &EffectiveSettings,
    scheme: Scheme,
    has_endpoint: bool,
) -> Result<CloudService, ConfigError> {
    let url = settings[URL].to_string();
    Ok(match scheme {
        Scheme::S3 => {
            // Servers that have no regions expect this one in signatures.
            let default = has_endpoint.then(|| "us-east-1".to_owned());
            let region = optional_setting(settings, REGION, host_label)?.or(default);
            // The faster one is too new for many other servers.
            let usual = if has_endpoint {
                S3Checksum::Sha256
            } else {
                S3Checksum::Crc64Nvme
            };
            CloudService::S3 {
                checksum: optional_setting(settings, CHECKSUM, checksum)?.unwrap_or(Some(usual)),
                kms_key: optional_setting(settings, KMS_KEY, kms_key)?,
                region: region.ok_or_else(|| missing(&format!("{REGION} or {ENDPOINT}"), &url))?,
            }
        }
        Scheme::Gcs => CloudService::Gcs,
        Scheme::Azure => CloudService::Azure {
            account: optional_setting(settings, ACCOUNT, host_label)?
                .ok_or_else(|| missing(ACCOUNT, &url))?,
        },
    })
}

fn credentials(
    settings: &EffectiveSettings,
    scheme: Scheme,
) -> Result<CloudCredentials, ConfigError> {
    let kinds = match scheme {
        Scheme::S3 => "keys, web-identity, pod-identity or instance",
        Scheme::Gcs => "keys or instance",
        Scheme::Azure => "keys, web-identity or instance",
    };
    let kind = |text: &str| match (text, scheme) {
        ("keys", _) => Ok(CloudCredentials::Keys(PathBuf::new())),
        ("web-identity", Scheme::S3 | Scheme::Azure) => Ok(CloudCredentials::WebIdentity),
        ("pod-identity", Scheme::S3) => Ok(CloudCredentials::PodIdentity),
        ("instance", _) => Ok(CloudCredentials::Instance),
        _ => Err(format!("must be {kinds} for this store")),
    };
    match optional_setting(settings, CREDENTIALS, kind)? {
        None => Err(missing(
            &format!("{CREDENTIALS}, which is {kinds}"),
            &settings[URL].to_string(),
        )),
        Some(CloudCredentials::Keys(_)) => optional_setting(settings, KEYS_DIR, parse::folder)?
            .map(CloudCredentials::Keys)
            .ok_or_else(|| missing(KEYS_DIR, &settings[CREDENTIALS].to_string())),
        Some(other) => Ok(other),
    }
}

fn missing(what: &str, given: &str) -> ConfigError {
    ConfigError::Contradiction(format!("{given} is given without {what}"))
}

/// Parses a name that becomes a part of a host name.
fn host_label(text: &str) -> Result<String, String> {
    let is_allowed = |it: u8| it.is_ascii_alphanumeric() || it == b'-';
    if text.len() <= 63 && text.bytes().all(is_allowed) {
        Ok(text.to_owned())
    } else {
        Err("must be at most 63 letters, digits and '-'".to_owned())
    }
}

fn checksum(text: &str) -> Result<Option<S3Checksum>, String> {
    match text {
        "crc64nvme" => Ok(Some(S3Checksum::Crc64Nvme)),
        "sha256" => Ok(Some(S3Checksum::Sha256)),
        "none" => Ok(None),
        _ => Err("must be crc64nvme, sha256 or none".to_owned()),
    }
}

fn kms_key(text: &str) -> Result<String, String> {
    if text.len() <= 2048 && text.bytes().all(|it| it.is_ascii_graphic()) {
        Ok(text.to_owned())
    } else {
        Err("must be the id, the alias or the ARN of a key".to_owned())
    }
}

fn proxy(text: &str) -> Result<String, String> {
    let url = store_url::endpoint(text, Scheme::S3).ok();
    url.filter(|it| it.starts_with("http:"))
        .ok_or_else(|| "must be http://HOST[:PORT], without a user or a password".to_owned())
}

fn check_bytes(text: &str) -> Result<u64, String> {
    let bytes = text.parse();
    bytes.map_err(|_| "must be a number of bytes, or 0".to_owned())
}

fn memory(text: &str) -> Result<usize, String> {
    bytes_between(text, 4 << 20, u32::MAX).map(|bytes| bytes as usize)
}

fn object_bytes(text: &str) -> Result<u32, String> {
    bytes_between(text, 1 << 10, 256 << 20)
}

fn bytes_between(text: &str, min: u32, max: u32) -> Result<u32, String> {
    let bytes = text.parse().ok().filter(|it| (min..=max).contains(it));
    bytes.ok_or_else(|| format!("must be a number of bytes from {min} to {max}"))
}

fn interval(text: &str) -> Result<Duration, String> {
    // A hundred years, which can be added to any time.
    const MAX_MS: u64 = 100 * 365 * 86_400_000;
    match text.parse() {
        Ok(ms @ 100..=MAX_MS) => Ok(Duration::from_millis(ms)),
        _ => Err(format!(
            "must be a number of milliseconds from 100 to {MAX_MS}"
        )),
    }
}
