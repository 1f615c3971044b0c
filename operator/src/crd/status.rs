//! The status of a `ChronikCluster`. Its conditions follow kstatus, so that `kubectl wait` and
//! GitOps tools understand them.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::balancing::RebalanceStatus;

/// Condition type: the cluster matches its spec and serves clients.
pub const READY: &str = "Ready";
/// Condition type: the operator is changing the cluster to match its spec.
pub const RECONCILING: &str = "Reconciling";
/// Condition type: the operator can't continue until a person acts. The message says what to do.
pub const STALLED: &str = "Stalled";
/// Condition type: every partition has several replicas, and all are in sync.
pub const DATA_SAFE: &str = "DataSafe";
/// The reason of [`DATA_SAFE`] if all replicas are in sync, but a topic has only one.
pub const SINGLE_REPLICA: &str = "SingleReplica";
/// The same in a cluster of one node, where no topic can have more.
pub const SINGLE_NODE: &str = "SingleNode";
/// Condition type: all nodes have the listeners and the authorization of the spec, with their addresses.
pub const LISTENERS_READY: &str = "ListenersReady";
/// Condition type: the load of the nodes is even.
pub const BALANCED: &str = "Balanced";
/// Condition type: the last backup is recent and complete. It has no effect on [`READY`].
pub const BACKUP_HEALTHY: &str = "BackupHealthy";
/// Condition type: voters and replicas are spread over the zones. It has no effect on [`READY`].
pub const ZONE_REDUNDANT: &str = "ZoneRedundant";

pub(super) const NOT_SEEN: &str = "The operator has not seen the resource yet.";

/// The default of a status, which the API server adds to a new resource. Without it, kstatus takes the
/// resource for complete until the operator has seen it.
pub(super) fn pending_status(message: &str) -> Value {
    json!({
        "observedGeneration": -1,
        "conditions": [{
            "type": READY, "status": "Unknown", "reason": "Pending",
            "message": message,
            "lastTransitionTime": "1970-01-01T00:00:00Z",
        }],
    })
}

/// Observed state of the cluster.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[schemars(extend("default" = pending_status(NOT_SEEN)))]
pub struct ChronikClusterStatus {
    /// Generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Conditions of the cluster. `Ready`: it matches its spec and serves clients. `Reconciling`:
    /// the operator is changing it. `Stalled`: the operator can't continue until a person acts, and
    /// the message says what to do. `DataSafe`: every partition has several replicas, and all are in sync.
    /// `ListenersReady`: all nodes have the listeners and the authorization of the spec. `Balanced`:
    /// the load of the nodes is even. It is present with `rebalance: Continuous`, or while a node has
    /// no partitions. `BackupHealthy`: the last backup is recent and complete. It is present with
    /// `objectStorage`, and has no effect on `Ready`. `ZoneRedundant`: a majority of the voters
    /// survives the loss of any zone, and each partition is in as many zones as possible. It is absent if
    /// zones are unknown, is never `True` for a single voter, and has no effect on `Ready`.
    pub conditions: Vec<Condition>,
    /// Number of ready nodes and of desired nodes, such as `3/3`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready: Option<String>,
    /// Number of pods of the pool whose number of nodes is `spec.replicas`. Absent if every pool has
    /// its own `replicas`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<i32>,
    /// Labels that select these pods, for autoscalers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Id of the cluster. It is part of the nodes' certificates, and a node refuses connections from
    /// other clusters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Address that Kafka clients connect to first, as `host:port`. It is that of the first
    /// listener of type `Internal`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bootstrap_servers: Option<String>,
    /// Listeners and their addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub listeners: Vec<ListenerStatus>,
    /// State of the Raft group that replicates the cluster's metadata.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<MetadataStatus>,
    /// Nodes of the cluster, in the order of their ids.
    pub nodes: Vec<NodeStatus>,
    /// Operation in progress. Absent while the cluster matches its spec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<OperationStatus>,
    /// The rebalance in progress with `rebalance: Continuous`, or else the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebalance: Option<RebalanceStatus>,
    /// When the last complete backup began. A restore has all records that were committed by then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_backup_time: Option<Time>,
    /// Name of the backup from which the cluster was restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<String>,
    /// Number of tiered topics. Absent if there are none. While there are some, `objectStorage` can't
    /// be removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tiered_topics: Option<i32>,
    /// The first 20 partitions without a leader, as `TOPIC:PARTITION`. The condition `DataSafe` has
    /// their number.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub offline_partitions: Vec<String>,
    /// Version of Chronik that the nodes run; the lowest one while they differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Image that the cluster keeps while `spec.image` is absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Ids of the nodes that formed the cluster. This list never changes.
    pub initial_voters: Vec<i32>,
    /// The operator's default image, if the cluster uses another one that is not newer. Set
    /// `spec.image` to it to upgrade. Absent if `spec.image` is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upgrade_available: Option<String>,
}

/// State of the Raft group that replicates the cluster's metadata.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MetadataStatus {
    /// Id of the leader. Absent while there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<i32>,
    /// Raft term. Each election raises it.
    pub term: i64,
    /// Ids of the voters.
    pub voters: Vec<i32>,
    /// Version of the metadata and of the protocol between nodes. The operator raises it after all
    /// nodes were upgraded.
    pub cluster_version: i32,
}

/// Observed state of a listener.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ListenerStatus {
    /// Name of the listener.
    pub name: String,
    /// Value of `bootstrap.servers` for its clients. Absent until Kubernetes has assigned an address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bootstrap_servers: Option<String>,
}

/// Observed state of a node.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeStatus {
    /// Node id.
    pub node_id: i32,
    /// Name of the node's pod.
    pub pod: String,
    /// Whether the pod is ready.
    pub ready: bool,
    /// Whether the node votes in the Raft group.
    pub voter: bool,
    /// Version of Chronik that the node runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Number of partitions that the node leads.
    pub leaders: i32,
    /// Number of the node's replicas that are not in sync.
    pub under_replicated: i32,
}

/// Operation in progress.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct OperationStatus {
    /// Kind of the operation: `Form`, `Restore`, `Recover`, `Roll`, `ScaleUp`, `ScaleDown`, `VoterChange`,
    /// `VolumeGrowth`, `VolumeChange`, `VolumeReplacement`, `Upgrade`, `Configure`, `Suspend` or `Resume`.
    pub kind: String,
    /// Why the operation began, in words.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The current step and the node that it concerns, in words.
    pub step: String,
    /// Number of nodes that are done, and of all nodes that the operation concerns, such as `2/5`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<String>,
    /// Partitions that are unavailable while their node restarts, because they have one replica, or
    /// only as many as `min.insync.replicas`. A roll does not wait for them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unavoidable: Vec<String>,
}
