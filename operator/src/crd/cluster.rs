//! `ChronikCluster`: one Kafka-compatible cluster.

#![allow(unreachable_pub, reason = "what KubeSchema generates is pub")]

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::balancing::{Balancing, Rebalance};
use super::config::{replicas_rule, retention_rule};
use super::console::Console;
use super::listener::{Authorization, Listener, SecretRef};
use super::metadata::InheritedMetadata;
use super::object_storage::{Backup, ObjectStorage, Restore, duration_rule};
use super::pool::Pool;
use super::schema_registry::SchemaRegistry;
use super::status::ChronikClusterStatus;

/// Desired state of the cluster.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "chronik.io",
    version = "v1alpha1",
    kind = "ChronikCluster",
    plural = "chronikclusters",
    shortname = "chronik",
    category = "all",
    namespaced,
    status = "ChronikClusterStatus",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    derive = "PartialEq",
    doc = "A Kafka-compatible cluster of Chronik brokers.",
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.ready",
        description = "Ready nodes and desired nodes"
    ),
    printcolumn(
        name = "Version",
        type_ = "string",
        json_path = ".status.version",
        description = "Lowest version that a node runs"
    ),
    printcolumn(
        name = "Operation",
        type_ = "string",
        json_path = ".status.operation.kind",
        description = "Operation in progress"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].message",
        description = "Why the cluster is not ready"
    ),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("The cluster's name must consist of lower-case letters, digits and '-', and start with a letter, because it is part of host names."),
    validation = Rule::new("self.spec.pools.all(p, size(self.metadata.name) + size(p.name) + 1 <= 52)")
        .message("The cluster's name and a pool's name together may have 51 characters, because they form the name of the pool's StatefulSet."),
    validation = Rule::new("self.spec.listeners.all(l, l.type == 'Internal' || size(self.metadata.name) + size(l.name) <= 51)")
        .message("The cluster's name and the name of a listener that is not Internal together may have 51 characters, because they form the names of Services."),
)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("self.pools.filter(p, !has(p.replicas)).size() <= 1")
        .message("Only one pool may have no replicas of its own: spec.replicas is its number of nodes. Set replicas in the others."),
    validation = Rule::new("has(self.replicas) || self.pools.all(p, has(p.replicas))")
        .message("A pool has no replicas. Set them in the pool, or set spec.replicas, which kubectl scale and autoscalers can change."),
    validation = Rule::new("!has(self.replicas) || self.pools.exists(p, !has(p.replicas))")
        .message("spec.replicas, which kubectl scale and autoscalers change, is the number of nodes of the pool without replicas of its own, and every pool has its own. Remove replicas from the pool that should scale, and set spec.replicas instead."),
    validation = Rule::new(
        "self.pools.all(a, self.pools.all(b, a.name == b.name \
         || a.firstNodeId + a.?replicas.orValue(self.?replicas.orValue(0)) <= b.firstNodeId \
         || b.firstNodeId + b.?replicas.orValue(self.?replicas.orValue(0)) <= a.firstNodeId))"
    ).message("Two pools would have the same node ids. A pool uses one id per replica, starting at its firstNodeId. Give the pool that was added last a higher firstNodeId."),
    validation = Rule::new("self.pools.all(p, p.firstNodeId + p.?replicas.orValue(self.?replicas.orValue(0)) <= 2147483647)")
        .message("The last node id of a pool would be above 2147483647. Lower its firstNodeId."),
    validation = Rule::new("self.pools.map(p, p.?replicas.orValue(self.?replicas.orValue(0))).sum() >= self.metadataVoters")
        .message("The pools have fewer replicas than metadataVoters. Add replicas, or lower metadataVoters (1, 3 or 5)."),
    validation = replicas_rule("default.replication.factor"),
    validation = replicas_rule("min.insync.replicas"),
    validation = retention_rule(),
    validation = Rule::new("!has(self.console) || self.listeners.exists(l, l.name == self.console.listener)")
        .message("console.listener must be the name of a listener. The default listener is called kafka."),
    validation = Rule::new("!has(self.console) || self.listeners.all(l, l.port != 9591 && l.name != 'console')")
        .message("With a console, no listener can have its port 9591, or be called console."),
    validation = Rule::new(
        "!has(self.console) || !has(self.console.oidc) || has(self.console.url) && self.listeners.exists(l, \
         l.name == self.console.listener && has(l.authentication) && l.authentication.type == 'OAuthBearer')"
    ).message("console.oidc needs console.url, and a console.listener with authentication of type OAuthBearer."),
    validation = Rule::new(
        "!has(self.console) || !has(self.console.oidc) || !has(self.console.oidc.parameters) \
         || !self.console.oidc.parameters.matches('(^|&)(client_id|code_challenge|code_challenge_method|nonce|\
         redirect_uri|response_mode|response_type|scope|state)=')"
    ).message("console.oidc.parameters has a parameter that the console sets itself, such as scope or response_mode. Remove it."),
    validation = Rule::new("!has(self.schemaRegistry) || self.listeners.exists(l, l.name == self.schemaRegistry.listener)")
        .message("schemaRegistry.listener must be the name of a listener. The default listener is called kafka."),
    validation = Rule::new("!has(self.schemaRegistry) || self.listeners.all(l, l.port != 9691 && l.name != 'registry')")
        .message("With a schema registry, no listener can have its port 9691, or be called registry."),
    validation = Rule::new("!has(self.backup) || has(self.objectStorage)")
        .message("backup needs objectStorage, which says where backups are kept."),
    validation = Rule::new("has(self.objectStorage) || !has(self.restore) || oldSelf.hasValue()")
        .optional_old_self(true)
        .message("restore needs objectStorage, with the URL of the cluster that made the backup."),
    validation = Rule::new("!has(self.restore) || (has(oldSelf.restore) && self.restore == oldSelf.restore)")
        .message("restore can't be added or changed, because a restore makes a new cluster. Remove it once it is done. To restore another backup, create another ChronikCluster."),
)]
pub struct ChronikClusterSpec {
    /// Pools of identical nodes. Each pool is one StatefulSet. A pool that is removed from this
    /// list is drained before its nodes are removed.
    #[schemars(length(min = 1, max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_owned()]))]
    pub pools: Vec<Pool>,

    /// Number of nodes of the pool that has no `replicas` of its own. `kubectl scale` and
    /// autoscalers change this field. Absent if every pool has its own `replicas`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    // The scale subresource can't read `null`, which the API server removes if the type has none.
    #[schemars(with = "i32", range(min = 0, max = 1000))]
    #[x_kube(validation = Rule::new("self >= 1").message("A pool has at least one node. To stop all nodes and keep their data, set spec.suspend to true."))]
    pub replicas: Option<i32>,

    /// Whether all nodes are stopped. Volumes, Secrets and Services stay. When it is `false` again,
    /// or absent, all nodes start with the same data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub suspend: bool,

    /// Number of nodes that vote in the Raft group for the cluster's metadata: 1, 3 or 5. Defaults
    /// to 3. All other nodes only replicate the metadata. The metadata stays available while one of
    /// three, or two of five, voters are down.
    #[serde(default = "default_metadata_voters")]
    #[x_kube(validation = Rule::new("self in [1, 3, 5]").message("metadataVoters must be 1, 3 or 5: an even number tolerates no more failures than the odd number below it."))]
    pub metadata_voters: i32,

    /// Broker settings under Kafka's names, such as `min.insync.replicas`. A change of a setting
    /// that Kafka calls dynamic takes effect without a restart. A change of any other setting
    /// restarts the nodes one after the other. A setting that is removed from this map returns to
    /// its default. Dynamic settings that were made with other tools, such as `kafka-configs`, are
    /// kept. If the brokers refuse a setting, nothing of the spec is applied. A value is a string,
    /// a number, a boolean, or a list of these.
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "super::config::read_settings"
    )]
    #[schemars(schema_with = "super::config::settings_schema")]
    pub config: BTreeMap<String, String>,

    /// Listeners for Kafka clients. At least one has the type `Internal`. Defaults to a listener
    /// `kafka` on port 9092, without TLS and without authentication.
    #[serde(default = "default_listeners")]
    #[schemars(length(min = 1, max = 8))]
    #[x_kube(
        merge_strategy = ListMerge::Map(vec!["name".to_owned()]),
        validation = Rule::new("self.exists(l, l.type == 'Internal')")
            .message("At least one listener must have the type Internal, because a node needs an address when it starts. Use allowedPeers to restrict it."),
        validation = Rule::new("self.all(a, self.exists_one(b, a.port == b.port))")
            .message("Two listeners have the same port. The default is 9092: give each listener its own."),
    )]
    pub listeners: Vec<Listener>,

    /// Turns the authorizer on: clients may do only what an ACL allows. Without this field every
    /// client may do everything. A change restarts the nodes one after the other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authorization: Option<Authorization>,

    /// Secret with the authority of client certificates. Listeners trust the first certificate in its
    /// `tls.crt` if that is an authority, and otherwise those in `ca.crt`. With the annotation
    /// `chronik.io/trust: all` on the Secret they trust all. With the private key, as PKCS#8 in `ca.key` or `tls.key`, the
    /// operator also issues the certificates of users. Defaults to an authority that the operator
    /// creates and rotates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clients_ca: Option<SecretRef>,

    /// Secret with the CA that issues the certificates of listeners: its certificate in `tls.crt`
    /// and its private key, as PKCS#8, in `tls.key`, or both in `ca.crt` and `ca.key`. Clients trust the
    /// certificates in `ca.crt`. Defaults to a CA that the operator creates and rotates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listeners_ca: Option<SecretRef>,

    /// Turns the web console on. A change restarts the nodes one after the other. It waits until all
    /// nodes run a release after 0.2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub console: Option<Console>,

    /// Turns the schema registry on, behind the Service `CLUSTER-registry` on port 9691. The Secret of each
    /// `ChronikAccess` gets its URL. A change restarts the nodes one after the other. It waits until all
    /// nodes run release 0.3 or later. Without this field the schemas stay in the topic `_schemas`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema_registry: Option<SchemaRegistry>,

    /// Object store for backups and for tiered topics. With it, backups begin. A change restarts the
    /// nodes one after the other. It waits until all nodes run a release after 0.2. The operator itself
    /// never reads, writes or deletes anything in the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object_storage: Option<ObjectStorage>,

    /// How often backups are taken, and how long they are kept. A change restarts the nodes one after
    /// the other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Backup>,

    /// Makes a new cluster begin with a backup from `objectStorage`. It can't be added or changed later.
    /// Its removal restarts no node. It has no effect if an earlier cluster of this name has left volumes with data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<Restore>,

    /// Container image of the brokers. A change replaces the nodes one after the other. Defaults to
    /// the operator's default image at the time when the cluster is created. That image is kept in
    /// `status.image`, so that an upgrade of the operator does not upgrade the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,

    /// What happens to the volumes when the cluster is deleted, or when nodes are removed from it.
    /// `Retain`, the default, keeps them: a cluster that is created again under the same name uses
    /// their data. The persistent volumes then also outlast their claims and the namespace. `Delete`
    /// deletes the volumes and their data.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,

    /// Whether the operator gives a node empty volumes when the machine with its local volume is gone,
    /// which means that the Kubernetes Node has been deleted for `replaceLostVolumesAfter`.
    /// It replaces the volumes of one
    /// node at a time, none while a third of the nodes are away or there is no Raft leader, and none that
    /// may have the last copy of a partition. Off by default. A change restarts no node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replace_lost_volumes: bool,

    /// How long a machine may be gone before `replaceLostVolumes` gives up its volumes. Defaults to `15m`.
    /// The time begins again after an outage of the cluster. A change restarts no node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    #[x_kube(validation = duration_rule())]
    pub replace_lost_volumes_after: Option<String>,

    /// When existing partitions move to other nodes. `Manual`, the default, moves them only on
    /// request. `OnScale` moves a fair share of the partitions to added nodes, once for each
    /// scale-up, after all of them have joined, and moves replicas that needlessly share a zone.
    /// `Continuous` does the same, and also keeps disk use, traffic and leaders of all nodes even.
    #[serde(default)]
    pub rebalance: Rebalance,

    /// Goals and limits of `rebalance: Continuous`. They have no effect otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balancing: Option<Balancing>,

    /// Labels and annotations to add to the cluster's Services, ConfigMap, Secrets, StatefulSets,
    /// policies and ServiceAccount. Those of the pods are in `pools[].template`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited_metadata: Option<InheritedMetadata>,
}

/// What happens to volumes that are no longer used.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeletionPolicy {
    /// Volumes are kept.
    #[default]
    Retain,
    /// Volumes are deleted with the node or the cluster that used them.
    Delete,
}

impl ChronikClusterSpec {
    /// The desired number of nodes in a pool of this spec.
    pub fn replicas_of(&self, pool: &Pool) -> i32 {
        // A resource in which both are missing is not read: see `ClusterObject`.
        pool.replicas.or(self.replicas).unwrap_or(0)
    }

    /// The desired number of nodes in all pools.
    pub fn total_replicas(&self) -> i32 {
        self.pools.iter().map(|pool| self.replicas_of(pool)).sum()
    }

    /// The pool that `kubectl scale` and autoscalers change. `None` if every pool has its own number of
    /// nodes.
    pub fn scalable_pool(&self) -> Option<&Pool> {
        self.pools.iter().find(|pool| pool.replicas.is_none())
    }
}

fn default_metadata_voters() -> i32 {
    3
}

fn default_listeners() -> Vec<Listener> {
    vec![Listener::default()]
}
