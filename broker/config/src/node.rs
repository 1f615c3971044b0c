//! Chronik's own settings of a node: addresses, data directory, identity and durability.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::security::authorizer::AuthorizerConfig;
use chronik_base::timeouts::TimeoutScale;
use chronik_core::metadata::Endpoint;
use chronik_core::wal::Durability;

use super::cluster::ClusterConfig;
use super::console::ConsoleConfig;
use super::listeners::{ListenerConfig, SecurityProtocol};
use super::registry::RegistryConfig;
use super::{ConfigLayers, PoolSettings, PoolSizes, RemoteConfig, Resources};

/// An address to listen on or to connect to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPort {
    /// A host name or an IP address. IPv6 addresses are without brackets.
    pub host: String,
    /// To listen on port 0 means to listen on any free port.
    pub port: u16,
}

impl HostPort {
    /// Whether this stands for all addresses of the machine.
    pub fn is_wildcard(&self) -> bool {
        self.host
            .parse::<IpAddr>()
            .is_ok_and(|address| address.is_unspecified())
    }
}

impl From<&HostPort> for Endpoint {
    fn from(address: &HostPort) -> Self {
        Self {
            host: address.host.clone(),
            port: address.port,
        }
    }
}

impl FromStr for HostPort {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || "must be host:port".to_owned();
        let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
        let in_brackets = host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']'));
        let host = match in_brackets {
            Some(address) if !address.is_empty() => address,
            Some(_) => return Err(invalid()),
            None if host.contains([':', '[', ']', '/']) || host.contains(char::is_whitespace) => {
                return Err(invalid());
            }
            // All addresses of the machine, of both families.
            None if host.is_empty() => "::",
            None => host,
        };
        Ok(Self {
            host: host.to_owned(),
            port: port.parse().map_err(|_| invalid())?,
        })
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// The static configuration of a node: what it was started with. [`NODE_SETTINGS`] describes the
/// single settings.
#[derive(Debug, Clone, PartialEq)]
pub struct NodeConfig {
    /// The ports for Kafka clients. There is at least one.
    pub listeners: Vec<ListenerConfig>,
    /// A file with advertised addresses that become known or change while the node runs.
    pub advertised_listeners_file: Option<PathBuf>,
    pub http_addr: HostPort,
    /// The directory with the certificate of the HTTP port. `None` if it is plaintext.
    pub http_tls_dir: Option<PathBuf>,
    /// `None` if the web console is off.
    pub console: Option<ConsoleConfig>,
    /// `None` if the node has no port for the schema registry.
    pub registry: Option<RegistryConfig>,
    /// The data directories, at least one.
    pub data_dirs: Vec<PathBuf>,
    pub node_id: NodeId,
    /// A file that contains the rack. Replaces `broker.rack`.
    pub rack_file: Option<PathBuf>,
    /// By default the node generates a cluster id at its first start.
    pub cluster_id: Option<String>,
    pub cluster: ClusterConfig,
    /// `None` if there is no authorizer, so that every client may do everything.
    pub authorizer: Option<AuthorizerConfig>,
    pub durability: Durability,
    /// How long a disk operation may take before the disk counts as stalled.
    pub disk_stall_timeout: Duration,
    /// How long a degraded node must be well, unless it has had relapses.
    pub health_recovery_time: Duration,
    pub timeout_scale: TimeoutScale,
    /// The time between the starts of two passes of the scrubber.
    pub scrub_interval: Duration,
    /// For each data directory. 0 turns scrubbing off.
    pub scrub_bytes_per_second: u64,
    /// The time over which the traffic of each replica is averaged.
    pub load_window: Duration,
    /// Size limit of a produced batch's records after decompression.
    pub max_decompressed_batch_bytes: u32,
    /// The cores and the memory of the machine, or those that the settings give.
    pub resources: Resources,
    /// The memory for the records in unsent responses, if it is set. See [`PoolSizes`].
    pub response_memory_bytes: Option<usize>,
    /// `None` if the node has no object store.
    pub remote: Option<RemoteConfig>,
    /// The directory with a file `NAME.properties` for each mirror. It need not exist.
    pub mirror_config_dir: Option<PathBuf>,
    /// The values of Kafka's broker settings that were given, by name. They are valid.
    pub broker: BTreeMap<&'static str, String>,
    /// The given settings and variables that have no effect on this node.
    pub without_effect: Vec<String>,
    /// Other surprises in the configuration, for the log.
    pub warnings: Vec<String>,
    /// Whether `cluster` was derived from the controllers in the variables of Kafka's images.
    pub has_quorum_variables: bool,
}

impl NodeConfig {
    /// Returns the sizes of the pools without dynamic settings. Those change only the pools that
    /// Kafka has a dynamic setting for.
    pub fn pool_sizes(&self) -> PoolSizes {
        self.pool_sizes_with(&ConfigLayers::from_static(self))
    }

    pub(super) fn pool_sizes_with(&self, layers: &ConfigLayers) -> PoolSizes {
        let settings = PoolSettings::new(layers, self.response_memory_bytes)
            .with_remote_bytes(self.remote.as_ref().and_then(|it| it.memory_bytes));
        PoolSizes::new(self.resources, &settings)
    }

    /// Whether a client without any settings can use the first listener.
    pub fn is_open(&self) -> bool {
        self.authorizer.is_none() && self.listeners[0].protocol == SecurityProtocol::Plaintext
    }
}

/// The definition of one of Chronik's own settings.
#[derive(Debug, Clone, Copy)]
pub struct NodeSetting {
    /// The name in the YAML file and for `--set`. The environment variable is `CHRONIK_` and this
    /// name in capitals, with `_` instead of `.` and without a leading `chronik.`.
    pub name: &'static str,
    /// Empty if there is no default.
    pub default: &'static str,
    pub documentation: &'static str,
    /// Kafka's names for this setting.
    pub synonyms: &'static [&'static str],
}

/// All of Chronik's own settings.
pub const NODE_SETTINGS: &[NodeSetting] = &[
    NodeSetting {
        name: "kafka_addr",
        default: "0.0.0.0:9092",
        documentation: "Address on which the node accepts Kafka clients, `HOST:PORT`. Port 0 means any free port. Without \
                        a host, all addresses of the machine, IPv6 and IPv4. For TLS, SASL or several listeners: \
                        `NAME://HOST:PORT,…`.",
        synonyms: &["listeners"],
    },
    NodeSetting {
        name: "advertised_addr",
        default: "",
        documentation: "Address that Kafka clients use to connect to this node, `HOST:PORT`. The default is \
                        `kafka_addr`, with the name of the machine instead of 0.0.0.0. For several listeners: \
                        `NAME://HOST:PORT,…`.",
        synonyms: &["advertised.listeners"],
    },
    NodeSetting {
        name: "advertised_listeners_file",
        default: "",
        documentation: "File with advertised addresses, `NAME://HOST:PORT,…`, for all listeners but the first. It is read \
                        every second, and overrides `advertised_addr`. A listener that is in neither has no address.",
        synonyms: &[],
    },
    NodeSetting {
        name: "ssl.certificate.location",
        default: "",
        documentation: "Replaces `ssl.keystore.location`, with `ssl.key.location`: PEM file with a listener's certificate \
                        and the intermediate ones. It is reloaded when it changes.",
        synonyms: &[],
    },
    NodeSetting {
        name: "ssl.key.location",
        default: "",
        documentation: "PEM file with the private key of `ssl.certificate.location`. If it is encrypted, set `ssl.key.password`.",
        synonyms: &[],
    },
    NodeSetting {
        name: "http_addr",
        default: "0.0.0.0:9491",
        documentation: "Address of the HTTP server for `/livez`, `/readyz` and `/metrics`, `HOST:PORT`.",
        synonyms: &[],
    },
    NodeSetting {
        name: "http_tls_dir",
        default: "",
        documentation: "Directory with `tls.crt` and `tls.key`, which makes the HTTP server use TLS. Changed files are \
                        reloaded.",
        synonyms: &[],
    },
    NodeSetting {
        name: "console_addr",
        default: "",
        documentation: "Address of the [web console](../operate/console.md), `HOST:PORT`. Without it the console is off, and \
                        the node neither collects nor gives other nodes anything for it.",
        synonyms: &[],
    },
    NodeSetting {
        name: "console_listener",
        default: "",
        documentation: "Name of the listener whose authentication and TLS settings the console has. Required with \
                        `console_addr` if there are several listeners.",
        synonyms: &[],
    },
    NodeSetting {
        name: "console_url",
        default: "",
        documentation: "URL at which browsers reach the console, `https://HOST[:PORT][/PATH]`. Without it the console \
                        answers only under `localhost` and IP addresses.",
        synonyms: &[],
    },
    NodeSetting {
        name: "console_read_only",
        default: "",
        documentation: "Whether the console refuses all changes. By default it refuses those of anonymous users, unless \
                        `console_addr` is a loopback address and `console_url` is not set.",
        synonyms: &[],
    },
    NodeSetting {
        name: "console_oidc_client_id",
        default: "",
        documentation: "Id of the console as a client of the OpenID provider that its listener expects as the \
                        issuer. It turns [single sign-on](../operate/console.md#single-sign-on) on.",
        synonyms: &[],
    },
    NodeSetting {
        name: "console_oidc_client_secret",
        default: "",
        documentation: "Secret of that client. Without it the console is a public client.",
        synonyms: &[],
    },
    NodeSetting {
        name: "console_oidc_scope",
        default: "",
        documentation: "Scopes that the console asks the OpenID provider for, separated by spaces. By default \
                        `openid profile`, with `email` and `groups` if the listener needs such a claim.",
        synonyms: &[],
    },
    NodeSetting {
        name: "console_oidc_parameters",
        default: "",
        documentation: "Further parameters of the request for a login, as a query: `audience=kafka`.",
        synonyms: &[],
    },
    NodeSetting {
        name: "console_schema_registry_url",
        default: "",
        documentation: "URLs of another schema registry that the console uses instead of the cluster's own, \
                        separated by commas.",
        synonyms: &[],
    },
    NodeSetting {
        name: "console_schema_registry_file",
        default: "",
        documentation: "Properties file with the credentials and certificates for `console_schema_registry_url`, as \
                        for [`chronik schema`](../use/schema-registry.md#the-command-line). It is read when the node \
                        starts.",
        synonyms: &[],
    },
    NodeSetting {
        name: "schema_registry_addr",
        default: "",
        documentation: "Address of the [schema registry](../use/schema-registry.md)'s REST API, `HOST:PORT`. It answers \
                        while `chronik.schema.registry.enable` is true.",
        synonyms: &[],
    },
    NodeSetting {
        name: "schema_registry_listener",
        default: "",
        documentation: "Name of the listener whose authentication and TLS settings the schema registry has. Required \
                        with `schema_registry_addr` if there are several listeners.",
        synonyms: &[],
    },
    NodeSetting {
        name: "data_dir",
        default: "./data",
        documentation: "Directory in which the node stores its data. Under Kafka's names it is a list, separated by \
                        commas, with a directory for each disk. In a container the default may also be the directory of \
                        one of Kafka's images, if that has the node's data or a volume.",
        synonyms: &["log.dirs", "log.dir"],
    },
    NodeSetting {
        name: "node_id",
        default: "0",
        documentation: "Id of this node in its cluster. Required with `initial_voters` or `seeds`.",
        synonyms: &["node.id", "broker.id"],
    },
    NodeSetting {
        name: "pool_first_node_id",
        default: "",
        documentation: "Replaces `node_id` on Kubernetes: id of the first node in the pool. The node id is the sum of \
                        this and `pod_index`.",
        synonyms: &[],
    },
    NodeSetting {
        name: "pod_index",
        default: "",
        documentation: "Ordinal of the node's pod in its StatefulSet. Used with `pool_first_node_id`.",
        synonyms: &[],
    },
    NodeSetting {
        name: "broker_rack_file",
        default: "",
        documentation: "Replaces `broker.rack`: file that contains the name of the rack, or a space if there is none. \
                        If it is missing or empty at the start, the node waits for it for ten seconds, and then keeps \
                        its last rack. From cluster version 6 on, changes take effect without a restart.",
        synonyms: &[],
    },
    NodeSetting {
        name: "cluster_id",
        default: "",
        documentation: "Id of the cluster. It cannot change after the first start. Required with `initial_voters` or \
                        `seeds`; otherwise the default is a random id.",
        synonyms: &[],
    },
    NodeSetting {
        name: "initial_voters",
        default: "",
        documentation: "The 1, 3 or 5 nodes that form the Raft group of a new cluster, `ID@HOST:PORT,…` with the ports \
                        of `grpc_addr`. The value must be the same on all of these nodes. A node without \
                        `initial_voters` and `seeds` forms a cluster by itself.",
        synonyms: &[],
    },
    NodeSetting {
        name: "seeds",
        default: "",
        documentation: "Nodes that a new node contacts to join an existing cluster, `HOST:PORT,…` with the ports of \
                        `grpc_addr`. A host name may resolve to several nodes.",
        synonyms: &[],
    },
    NodeSetting {
        name: "grpc_addr",
        default: "0.0.0.0:9391",
        documentation: "Address on which the node accepts Raft messages of other nodes and requests of administrators, \
                        `HOST:PORT`. The default host is 127.0.0.1 if links are in plaintext (see `tls_dir`).",
        synonyms: &[],
    },
    NodeSetting {
        name: "grpc_advertised_addr",
        default: "",
        documentation: "Address that other nodes use to connect to `grpc_addr`. The default is the address of this node \
                        in `initial_voters`, or else `grpc_addr`.",
        synonyms: &[],
    },
    NodeSetting {
        name: "wal_receiver_addr",
        default: "0.0.0.0:9291",
        documentation: "Address on which the node receives records from partition leaders, `HOST:PORT`. The default host \
                        is 127.0.0.1 if links are in plaintext.",
        synonyms: &[],
    },
    NodeSetting {
        name: "wal_receiver_advertised_addr",
        default: "",
        documentation: "Address that other nodes use to connect to `wal_receiver_addr`. The default is \
                        `wal_receiver_addr`, with the host of `grpc_advertised_addr` instead of 0.0.0.0.",
        synonyms: &[],
    },
    NodeSetting {
        name: "replication_followers",
        default: "",
        documentation: "Addresses of the followers, `HOST:PORT,…`, instead of those in the metadata. The node learns \
                        from the handshake which follower has which address.",
        synonyms: &[],
    },
    NodeSetting {
        name: "tls_dir",
        default: "",
        documentation: "Directory with `ca.crt`, `tls.crt` and `tls.key`, the credentials for mutual TLS between nodes \
                        (`grpc_addr`, `wal_receiver_addr`). Changed files are reloaded. Without this setting, links \
                        are in plaintext and only connect nodes on the same machine.",
        synonyms: &[],
    },
    NodeSetting {
        name: "insecure_links",
        default: "false",
        documentation: "Whether links between nodes on different machines can be in plaintext.",
        synonyms: &[],
    },
    NodeSetting {
        name: "super.users",
        default: "",
        documentation: "Principals that the authorizer allows everything, `User:NAME;Group:NAME;…`.",
        synonyms: &[],
    },
    NodeSetting {
        name: "allow.everyone.if.no.acl.found",
        default: "false",
        documentation: "Whether the authorizer allows everything on a resource for which there is no ACL.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.backup.check.bytes",
        default: "4294967296",
        documentation: "About how many bytes of records each [check of the \
                        backups](../operate/backup.md#checks-and-repairs) downloads to compare their checksums. With \
                        0 it finds only objects that are missing or too short, and damaged manifests.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.backup.deletion.interval.ms",
        default: "3600000",
        documentation: "How often backups are checked, and expired ones deleted with the objects that no backup needs.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.backup.enable",
        default: "true",
        documentation: "Whether all topics are uploaded to the store, for [backups](../operate/backup.md). Otherwise \
                        only tiered topics are, without the offsets of groups.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.backup.interval.ms",
        default: "300000",
        documentation: "Time between two backups. A restore loses the records since the last one.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.backup.retention.ms",
        default: "604800000",
        documentation: "How long backups are [kept](../operate/backup.md#expiry). Only time with backups counts.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.cores",
        default: "",
        documentation: "Number of cores that the node [sizes its pools](../operate/sizing.md) for. The default is the \
                        number that its CPU affinity and the CPU limits of its cgroups allow.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.disk.stall.timeout.ms",
        default: "5000",
        documentation: "How long an operation may wait for the disk, 1000 at least. After that the node is not ready, \
                        and other nodes take over its partitions and clients until the disk answers again.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.durability",
        default: "fsync",
        documentation: "When a write is acknowledged: `fsync` after it is flushed to disk, `os` after it is in the page \
                        cache of the operating system, as in Apache Kafka.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.health.recovery.ms",
        default: "10000",
        documentation: "How long a [degraded](../operate/failures.md#a-degraded-node) node must be well before it returns, \
                        1000 at least. After relapses it is 4, 16 and 64 times as long. The controller's value counts.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.timeout.scale",
        default: "1",
        documentation: "Multiplies the timeouts for fencing, elections and links, from 1 to 5, for \
                        [long round trips](../operate/networks.md#long-round-trips). It takes the place of \
                        `broker.session.timeout.ms`.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.scrub.interval.ms",
        default: "604800000",
        documentation: "The time between the starts of two [passes over all logs](../operate/damage.md#scrubbing) that \
                        look for damage, 1000 at least.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.scrub.bytes.per.second",
        default: "8388608",
        documentation: "How fast such a pass reads each data directory. 0 turns scrubbing off.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.load.window.ms",
        default: "300000",
        documentation: "The time over which the traffic of each partition is averaged for \
                        [balancing](../operate/balancing.md), 1000 at least. It should be the same on all nodes.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.max.decompressed.batch.bytes",
        default: "67108864",
        documentation: "Maximum size of a produced batch after decompression, in bytes. For a topic with a large \
                        `max.message.bytes` the limit is 8 times that value, if this is more.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.memory.bytes",
        default: "",
        documentation: "Memory that the node [sizes its pools](../operate/sizing.md) for, in bytes, if that is less than \
                        the memory of the machine and the limits of its cgroups.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.mirror.config.dir",
        default: "/etc/chronik/mirrors",
        documentation: "Directory with a file `NAME.properties` for each [mirror](../operate/mirroring.md), which has the \
                        address and the credentials of its source. Changed files are reloaded. An empty value means none.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.remote.azure.account",
        default: "",
        documentation: "Name of the storage account. Required for `az://`.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.remote.ca.file",
        default: "",
        documentation: "PEM file with the CAs that the store's certificate is checked against, instead of the \
                        system's. It is reloaded when it changes.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.remote.checksum",
        default: "",
        documentation: "The checksum of uploads to S3: `crc64nvme`, `sha256` or `none`. Object Lock needs one. The \
                        default is `crc64nvme`, or `sha256` if `chronik.remote.endpoint` is set.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.remote.credentials",
        default: "",
        documentation: "Where the store's credentials come from: `keys`, `web-identity`, `pod-identity` or `instance`. \
                        Required except for `file://`.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.remote.endpoint",
        default: "",
        documentation: "Address of the store, `https://HOST[:PORT]` or `http://HOST[:PORT]`, if it is not the cloud's \
                        own.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.remote.keys.dir",
        default: "",
        documentation: "Directory with the [files of the keys](../operate/object-stores.md#keys), for \
                        `chronik.remote.credentials=keys`. Changed files are reloaded.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.remote.kms.key",
        default: "",
        documentation: "Id, alias or ARN of the key with which S3 is asked to encrypt each object (SSE-KMS).",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.remote.memory.bytes",
        default: "",
        documentation: "Memory for the store, in bytes, at least 4 MiB: half for uploads, half for reads. The default \
                        follows the machine, from 16 to 256 MiB.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.remote.object.bytes",
        default: "33554432",
        documentation: "A partition is uploaded as soon as this many bytes are waiting, in objects of at most this \
                        size. With little memory they are smaller.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.remote.proxy",
        default: "",
        documentation: "HTTP proxy for all requests with TLS, to the store and to its token service: \
                        `http://HOST[:PORT]`.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.remote.region",
        default: "",
        documentation: "Region of the bucket. Required for `s3://`, unless `chronik.remote.endpoint` is set: then the \
                        default is `us-east-1`.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.remote.timeout.ms",
        default: "60000",
        documentation: "How long one request to the store may take, such as the upload of an object, 1000 at least.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.remote.url",
        default: "",
        documentation: "The [object store](../operate/object-stores.md) for backups and tiered topics: \
                        `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or `file:///DIRECTORY`. It \
                        must be the same on all nodes.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.response.memory.bytes",
        default: "",
        documentation: "Memory for the records in Fetch and ShareFetch responses that are not sent yet, and for long \
                        responses of Metadata and DescribeConfigs, in bytes, at least 8 MiB. When it runs low, fetches \
                        get fewer records. Records that are sent from their files take none of it. The \
                        default follows the machine, from 8 to 512 MiB.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.restore.backup",
        default: "",
        documentation: "The backup that a new cluster [starts from](../operate/backup.md): `latest` or a name. A node \
                        that has metadata, or joins a cluster, ignores it.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.restore.read.only",
        default: "false",
        documentation: "Whether the restored cluster changes nothing in the store, so that the original cluster can go \
                        on using it. It takes no backups, and retention deletes none of its records. An explicit \
                        `false` counts as `chronik.restore.take.over=true`, unless that is set too.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.restore.take.over",
        default: "false",
        documentation: "Whether a restore takes the prefix at once, even from a cluster that still runs. Otherwise it \
                        first watches the prefix for up to 30 seconds, and refuses if a cluster writes to it.",
        synonyms: &[],
    },
    NodeSetting {
        name: "chronik.restore.url",
        default: "",
        documentation: "The prefix that has the backup, if it is not `chronik.remote.url`. The restore only reads it, and \
                        copies the backup to `chronik.remote.url`, which must be empty.",
        synonyms: &[],
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses() {
        for (text, shown) in [
            ("localhost:1", Some("localhost:1")),
            (":9092", Some("[::]:9092")),
            ("[::1]:9", Some("[::1]:9")),
            ("::1:9", None),
            ("[]:9", None),
            ("host", None),
            ("host:99999", None),
            ("http://host:1", None),
        ] {
            assert_eq!(
                text.parse::<HostPort>()
                    .ok()
                    .map(|it| it.to_string())
                    .as_deref(),
                shown,
                "{text}"
            );
        }
    }

    #[test]
    fn only_unspecified_addresses_are_wildcards() {
        for (host, expected) in [
            ("0.0.0.0", true),
            ("::", true),
            ("127.0.0.1", false),
            ("kafka.example", false),
        ] {
            let address = HostPort {
                host: host.to_owned(),
                port: 9,
            };
            assert_eq!(address.is_wildcard(), expected, "{host}");
        }
    }
}
