//! The object store: the brokers' settings for it, and its Secrets.
//!
//! The settings are variables of the pod, so that a broker that restarts during a roll finds those that
//! match its volumes. The Secrets are files, which the kubelet updates.

use serde_json::{Value, json};

use super::{DesiredCluster, restore};
use crate::certificates::CA;
use crate::crd::{ChronikClusterSpec, ObjectStorage, StoreCredentials, duration_ms};

/// The first cluster version whose brokers all know an object store. Older ones don't start with its
/// settings.
pub const OBJECT_STORAGE_VERSION: i32 = 4;

pub(super) const URL_VARIABLE: &str = "CHRONIK_REMOTE_URL";

/// The brokers' settings that follow from the spec, each with its field.
pub const STORE_SETTINGS: [(&str, &str); 14] = [
    ("chronik.remote.url", "objectStorage.url"),
    ("chronik.remote.endpoint", "objectStorage.endpoint"),
    ("chronik.remote.region", "objectStorage.region"),
    ("chronik.remote.azure.account", "objectStorage.azureAccount"),
    ("chronik.remote.credentials", "objectStorage.credentials"),
    ("chronik.remote.keys.dir", "objectStorage.secretName"),
    ("chronik.remote.ca.file", "objectStorage.caSecretName"),
    ("chronik.backup.enable", "backup.enabled"),
    ("chronik.backup.interval.ms", "backup.interval"),
    ("chronik.backup.retention.ms", "backup.retention"),
    ("chronik.restore.backup", "restore.backup"),
    ("chronik.restore.read.only", "restore.readOnly"),
    ("chronik.restore.take.over", "restore.takeOver"),
    ("chronik.restore.url", "restore.url"),
];

pub(super) const KEYS_VOLUME: &str = "chronik-store-keys";
const KEYS_PATH: &str = "/etc/chronik/store/keys";
pub(super) const CA_VOLUME: &str = "chronik-store-ca";
const CA_PATH: &str = "/etc/chronik/store/ca";

/// The object store that pods should have now.
pub(super) struct DesiredStore<'a> {
    cluster: &'a ChronikClusterSpec,
    spec: &'a ObjectStorage,
}

impl DesiredCluster {
    /// Whether the spec has an object store that pods don't get yet, because of the cluster version.
    pub fn store_awaits_version(&self) -> bool {
        self.spec.object_storage.is_some() && DesiredStore::of(self).is_none()
    }
}

impl<'a> DesiredStore<'a> {
    pub(super) fn of(desired: &'a DesiredCluster) -> Option<Self> {
        let spec = desired.spec.object_storage.as_ref()?;
        let version = desired.cluster_version;
        let is_too_old = version.is_some_and(|it| it < OBJECT_STORAGE_VERSION);
        if is_too_old && desired.existing.store_urls().is_empty() {
            return None;
        }
        let cluster = &desired.spec;
        Some(Self { cluster, spec })
    }

    /// The names and values of the brokers' environment variables.
    pub(super) fn variables(&self) -> Vec<(&'static str, String)> {
        let store = self.spec;
        let backup = self.cluster.backup.clone().unwrap_or_default();
        let credentials = store.credentials.map(|it| match it {
            StoreCredentials::Keys => "keys",
            StoreCredentials::WebIdentity => "web-identity",
            StoreCredentials::PodIdentity => "pod-identity",
            StoreCredentials::Instance => "instance",
        });
        let keys = store.secret_name.as_ref().map(|_| KEYS_PATH.to_owned());
        let ca = (store.ca_secret_name.as_ref()).map(|_| format!("{CA_PATH}/{CA}"));
        // The schema refuses other durations. So do the brokers, if one gets past it.
        let ms = |text: String| duration_ms(&text).map_or(text, |ms| ms.to_string());
        let on_if = |is_on: bool| is_on.then(|| "true".to_owned());
        let config = &self.cluster.config;
        let all = [
            (URL_VARIABLE, Some(store.url.clone())),
            ("CHRONIK_REMOTE_ENDPOINT", store.endpoint.clone()),
            ("CHRONIK_REMOTE_REGION", store.region.clone()),
            ("CHRONIK_REMOTE_AZURE_ACCOUNT", store.azure_account.clone()),
            ("CHRONIK_REMOTE_CREDENTIALS", credentials.map(str::to_owned)),
            ("CHRONIK_REMOTE_KEYS_DIR", keys),
            ("CHRONIK_REMOTE_CA_FILE", ca),
            // A variable would override the configuration file.
            (
                "CHRONIK_REMOTE_LOG_STORAGE_SYSTEM_ENABLE",
                on_if(!config.contains_key("remote.log.storage.system.enable")),
            ),
            // This one is dynamic, so `spec.config` overrides it without a restart.
            (
                "CHRONIK_FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE",
                on_if(true),
            ),
            (
                "CHRONIK_BACKUP_ENABLE",
                (backup.enabled == Some(false)).then(|| "false".to_owned()),
            ),
            ("CHRONIK_BACKUP_INTERVAL_MS", backup.interval.map(ms)),
            ("CHRONIK_BACKUP_RETENTION_MS", backup.retention.map(ms)),
        ];
        all.into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .chain(self.cluster.restore.iter().flat_map(restore::variables))
            .collect()
    }

    /// The pod's volumes, each with the broker's mount of it.
    pub(super) fn volumes(&self) -> impl Iterator<Item = (Value, Value)> + use<> {
        let volume = |name: &str, path: &str, secret: Value| {
            let mount = json!({ "name": name, "mountPath": path, "readOnly": true });
            (json!({ "name": name, "secret": secret }), mount)
        };
        let keys = self.spec.secret_name.as_ref();
        let keys = keys.map(|name| volume(KEYS_VOLUME, KEYS_PATH, json!({ "secretName": name })));
        // The Secret may also have the server's key, which brokers must not see.
        let ca = self.spec.ca_secret_name.as_ref().map(|name| {
            let secret = json!({ "secretName": name, "items": [{ "key": CA, "path": CA }] });
            volume(CA_VOLUME, CA_PATH, secret)
        });
        keys.into_iter().chain(ca)
    }

    /// The label by which Azure's webhook finds the pods that get a token. Those of EKS go by the
    /// ServiceAccount. All of them mount a token of their own, so pods still have none for the API server.
    pub(super) fn label(&self) -> Option<(String, String)> {
        let is_web_identity = self.spec.credentials == Some(StoreCredentials::WebIdentity);
        (is_web_identity && self.spec.url.starts_with("az:"))
            .then(|| ("azure.workload.identity/use".to_owned(), "true".to_owned()))
    }
}
