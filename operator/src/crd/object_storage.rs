//! The object store of a cluster, its backups, and the restore from one.

#![allow(unreachable_pub, reason = "what KubeSchema generates is pub")]

use kube::KubeSchema;
use kube::core::Rule;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const SECRET_NAME: &str = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$";

/// The object store.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("self.url.startsWith('file:') || has(self.credentials)")
        .message("Set credentials to Keys, WebIdentity, PodIdentity or Instance. They are never guessed."),
    validation = Rule::new("has(self.secretName) == (has(self.credentials) && self.credentials == 'Keys')")
        .message("secretName names the Secret with the keys. Set it with the credentials Keys, and only then."),
    validation = Rule::new("!self.url.startsWith('file:') || !(has(self.credentials) || has(self.endpoint) || has(self.caSecretName))")
        .message("A directory (file://) has no credentials, endpoint or caSecretName. Remove them."),
    validation = Rule::new("!self.url.startsWith('s3:') || has(self.region) || has(self.endpoint)")
        .message("Set the region of the bucket, or the endpoint of a store that is not Amazon's."),
    validation = Rule::new("self.url.startsWith('s3:') || !has(self.region)")
        .message("Only s3:// has a region. Remove it."),
    validation = Rule::new("self.url.startsWith('az:') == has(self.azureAccount)")
        .message("azureAccount is the storage account of an az:// URL. Set it with such a URL, and only then."),
    validation = Rule::new("!has(self.credentials) || self.credentials != 'PodIdentity' || self.url.startsWith('s3:')")
        .message("PodIdentity is EKS Pod Identity, and needs s3://. For Azure's workload identity use WebIdentity, and for that of GKE use Instance."),
    validation = Rule::new("!has(self.credentials) || self.credentials != 'WebIdentity' || !self.url.startsWith('gs:')")
        .message("gs:// has the credentials Keys and Instance. For the workload identity of GKE use Instance."),
)]
pub struct ObjectStorage {
    /// Bucket and prefix: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`. Or
    /// `file:///PATH`, a volume that all pools mount in their `template`. Each cluster needs a prefix of its own.
    #[schemars(length(max = 1024))]
    #[x_kube(validation = url_rule())]
    pub url: String,

    /// Address of the server, as `https://HOST[:PORT]` or `http://HOST[:PORT]`. Defaults to that of the cloud.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 280))]
    #[x_kube(validation = Rule::new("self.matches('^https?://([-.A-Za-z0-9]+|[[][0-9A-Fa-f:.]+[]])(:[1-9][0-9]{0,4})?/?$')")
        .message("endpoint must be https://HOST[:PORT] or http://HOST[:PORT]. The bucket belongs in url."))]
    pub endpoint: Option<String>,

    /// Region of an S3 bucket. Required without an `endpoint`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63), pattern("^[A-Za-z0-9][-A-Za-z0-9]*$"))]
    pub region: Option<String>,

    /// Storage account of an Azure container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 24), pattern("^[a-z0-9]{3,24}$"))]
    pub azure_account: Option<String>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<StoreCredentials>,

    /// Secret with the keys. For S3 it has `access-key-id` and `secret-access-key`, and may have
    /// `session-token`; for GCS `service-account.json`; for Azure `account-key` or `sas-token`. New
    /// keys take effect without a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), pattern(SECRET_NAME))]
    pub secret_name: Option<String>,

    /// Secret with the CA of the server's certificate in `ca.crt`. Defaults to the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), pattern(SECRET_NAME))]
    pub ca_secret_name: Option<String>,
}

/// Where the credentials come from. Required unless `url` is a directory. `Keys`: the Secret
/// `secretName`. `WebIdentity`: IAM roles for service accounts, or Azure's workload identity.
/// `PodIdentity`: EKS Pod Identity. `Instance`: the machine's metadata server, which also serves
/// the workload identity of GKE.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoreCredentials {
    /// From a Secret.
    Keys,
    /// From a token of the pods' ServiceAccount.
    WebIdentity,
    /// From the agent of EKS Pod Identity.
    PodIdentity,
    /// From the machine's metadata server.
    Instance,
}

/// Backups.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Backup {
    /// Whether backups have all topics and the offsets of groups. Defaults to `true`. With `false`
    /// they have only the metadata and the tiered topics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,

    /// Time between two backups, such as `30s` or `1h30m`. A restore loses up to this much. Defaults to `5m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 24))]
    #[x_kube(validation = duration_rule())]
    pub interval: Option<String>,

    /// How long backups are kept, such as `12h` or `7d`. Deleted records stay in the bucket for as
    /// long. Defaults to `7d`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 24))]
    #[x_kube(validation = duration_rule())]
    pub retention: Option<String>,
}

/// The restore of a backup.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("(self.readOnly ? 1 : 0) + (self.?takeOver.orValue(false) ? 1 : 0) + (has(self.url) ? 1 : 0) <= 1")
        .message("Set only one of readOnly, takeOver and url: a restore reads the prefix, takes it over, or copies it."),
)]
pub struct Restore {
    /// `latest`, or the name of a backup from `chronik backup list`.
    #[schemars(length(max = 32))]
    #[x_kube(validation = Rule::new("self.matches('^(latest|[0-9]{1,10}-[0-9]{1,20})$')")
        .message("backup must be latest, or a name that `chronik backup list` shows."))]
    pub backup: String,

    /// Whether the cluster leaves the bucket as it is, for drills. It then takes no backups, and
    /// retention deletes none of its records.
    #[serde(default)]
    pub read_only: bool,

    /// Whether the cluster takes the prefix even from a cluster that still runs, whose backups then
    /// stop. By default the restore fails if another cluster writes to the prefix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub take_over: Option<bool>,

    /// The prefix that has the backup, if it is not `objectStorage.url`. It is only read, with the same
    /// endpoint and credentials. The backup is copied to `objectStorage.url`, which must be empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    #[x_kube(validation = url_rule())]
    pub url: Option<String>,
}

fn url_rule() -> Rule {
    Rule::new("self.matches('^((s3|gs|az)://[A-Za-z0-9][-A-Za-z0-9._]*(/[-A-Za-z0-9._=]+)*/?|file:///[^$?#]+)$')")
        .message("url must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///PATH. A prefix has letters, digits and - . _ = /. The server's address belongs in endpoint.")
}

pub(super) fn duration_rule() -> Rule {
    Rule::new(
        "self.matches('^([0-9]{1,4}d)?([0-9]{1,5}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$') && self.matches('[1-9]')",
    )
    .message("This must be a duration above zero in days, hours, minutes and seconds, such as 30s, 1h30m or 7d.")
}

/// A duration such as `1h30m`, in milliseconds. `None` if it is no such duration.
pub fn duration_ms(text: &str) -> Option<u64> {
    let (mut rest, mut seconds) = (text, 0);
    for (unit, factor) in [('d', 86_400), ('h', 3600), ('m', 60), ('s', 1)] {
        if let Some((number, after)) = rest.split_once(unit) {
            seconds += u64::from(number.parse::<u32>().ok()?) * factor;
            rest = after;
        }
    }
    (rest.is_empty() && seconds > 0).then_some(seconds * 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_days_hours_minutes_and_seconds() {
        for (text, ms) in [
            ("30s", Some(30_000)),
            ("5m0s", Some(300_000)),
            ("1d1h30m", Some(91_800_000)),
            ("0s", None),
            ("", None),
            ("5", None),
            ("5ms", None),
            ("30m1h", None),
        ] {
            assert_eq!(duration_ms(text), ms, "{text}");
        }
    }
}
