//! The settings of object storage: the store, backups and a restore. None of them is a secret: keys
//! are in files, which only the store reads.

use std::path::PathBuf;
use std::time::Duration;

/// The settings of a node that has `chronik.remote.url`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteConfig {
    pub store: StoreConfig,
    /// The memory for uploads and reads, if it is set. See [`PoolSizes`](crate::PoolSizes).
    pub memory_bytes: Option<usize>,
    /// The bytes of batches in a full object.
    pub object_bytes: u32,
    pub backup: BackupConfig,
    pub restore: Option<RestoreConfig>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupConfig {
    /// Whether all topics are uploaded. Otherwise only the tiered ones are.
    pub is_enabled: bool,
    pub interval: Duration,
    pub retention: Duration,
    /// How often expired backups, and objects that no backup needs, are deleted.
    pub deletion_interval: Duration,
    /// About the most bytes of records that one check of the backups downloads.
    pub check_bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreConfig {
    pub backup: BackupChoice,
    pub mode: RestoreMode,
}

/// What a restore does to the prefix that has the backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestoreMode {
    /// It takes the prefix over, unless a cluster still writes to it.
    TakeOverIfUnused,
    TakeOver,
    /// It leaves the prefix as it is, and the cluster takes no backups.
    ReadOnly,
    /// It only reads this prefix, and copies the backup to the cluster's own.
    CopyFrom(Box<StoreConfig>),
}

/// The backup that a new cluster starts from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupChoice {
    Latest,
    Named(String),
}

/// Where a store is, and how to reach it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreConfig {
    /// Without a slash at its end.
    pub url: String,
    pub location: StoreLocation,
    /// How long one request may take.
    pub timeout: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreLocation {
    /// An absolute path, which leads to the same directory on all nodes.
    Directory(PathBuf),
    Cloud(CloudConfig),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CloudConfig {
    pub service: CloudService,
    /// Azure calls it a container.
    pub bucket: String,
    /// What all keys begin with. It is empty, or ends with a slash.
    pub prefix: String,
    /// Replaces the address of the cloud's own service. Without a slash at its end.
    pub endpoint: Option<String>,
    /// Replaces the system's CAs for the store.
    pub ca_file: Option<PathBuf>,
    /// The HTTP proxy for all requests with TLS, as `http://HOST[:PORT]`.
    pub proxy: Option<String>,
    pub credentials: CloudCredentials,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CloudService {
    S3 {
        region: String,
        checksum: Option<S3Checksum>,
        /// The key with which the store is asked to encrypt objects.
        kms_key: Option<String>,
    },
    Gcs,
    Azure {
        account: String,
    },
}

/// The checksum that each put has. A bucket with Object Lock demands one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum S3Checksum {
    Crc64Nvme,
    Sha256,
}

/// Where the credentials come from. There is no default, and no search through several sources.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CloudCredentials {
    /// Files in this directory.
    Keys(PathBuf),
    /// A token of the pod's service account, which the cloud's token service exchanges.
    WebIdentity,
    /// The agent of EKS Pod Identity.
    PodIdentity,
    /// The metadata service of the machine.
    Instance,
}
