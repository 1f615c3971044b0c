//! `ChronikMirror`: a copy of another cluster's topics, groups, ACLs and quotas.

#![allow(unreachable_pub, reason = "what KubeSchema generates is pub")]
#![allow(clippy::duplicated_attributes, reason = "columns have the same type")]
#![allow(
    clippy::struct_excessive_bools,
    reason = "the switches are independent"
)]

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::mirror_source::MirrorSource;
use super::mirror_status::ChronikMirrorStatus;

const TOPIC_NAME: &str = "^[-A-Za-z0-9_.]+$";

/// What is copied, from where, and which topics this cluster takes over.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "chronik.io",
    version = "v1alpha1",
    kind = "ChronikMirror",
    plural = "chronikmirrors",
    shortname = "chm",
    namespaced,
    status = "ChronikMirrorStatus",
    derive = "PartialEq",
    doc = "A mirror, which copies another Kafka-compatible cluster at the same offsets. Deleting it leaves its topics read-only, unless they were promoted.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Topics", type_ = "integer", json_path = ".status.topicCount"),
    printcolumn(name = "Lag", type_ = "integer", json_path = ".status.lagRecords", description = "Records that are not copied yet"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].status"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].message",
        description = "Why the mirror is not ready"
    ),
    validation = Rule::new("size(self.metadata.name) <= 63")
        .message("The name of a mirror may have at most 63 characters."),
    validation = Rule::new("self.spec.cluster == oldSelf.spec.cluster || !has(oldSelf.status) || !has(oldSelf.status.sourceClusterId)")
        .message("cluster can't change once the resource was applied. Create another ChronikMirror."),
)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("!has(self.adopt) || !(has(self.promote) || has(self.failover))")
        .message("adopt makes topics read-only, and promote and failover make them writable. Remove adopt first."),
    validation = Rule::new("!(self.?paused.orValue(false) && has(self.promote))")
        .message("A paused mirror can't verify a promotion. Remove paused or promote, or use failover."),
)]
pub struct ChronikMirrorSpec {
    /// Name of the `ChronikCluster` that gets the copy, in the same namespace. It is fixed once the
    /// resource was applied.
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = "^[a-z]([-a-z0-9]*[a-z0-9])?$")
    )]
    pub cluster: String,

    /// The cluster to copy. All Secrets are in the namespace of this resource. Those with a password or
    /// a key need the label `chronik.io/password-source: "true"`.
    pub source: MirrorSource,

    /// The topics to copy. Those that are no longer included are paused.
    pub topics: NamePatterns,

    /// The groups whose offsets are copied. Defaults to all, or to none for a mirror that an operator up
    /// to 0.4 has begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<GroupPatterns>,

    /// Whether ACLs are copied, except those of principals that have a `ChronikUser`. Topics with ACLs
    /// then need a cluster with `authorization`. Defaults to true, or to false for a mirror that an
    /// operator up to 0.4 has begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acls: Option<bool>,

    /// Whether topics get at least the `min.insync.replicas` that they have at the source. Needs cluster
    /// version 7. Defaults to true, or to false for a mirror that an operator up to 0.4 has begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_insync_replicas: Option<bool>,

    /// Whether quotas are copied, except those of users that have a `ChronikUser`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub quotas: bool,

    /// Whether records that clients send to a mirror topic are passed on to the source. Otherwise they
    /// are refused until the topic is promoted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forward_produce: bool,

    /// Number of replicas of new mirror topics. Defaults to the source's, but at least `default.replication.factor`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 32767))]
    pub replication_factor: Option<i32>,

    /// Whether nothing is copied for now.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,

    /// Makes topics writable once they have all records of the source, whose producers must have
    /// stopped. Removing a name undoes nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promote: Option<MirrorPromote>,

    /// Makes topics writable at once, without the source. Records that were not copied are lost.
    /// Removing a name undoes nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<MirrorTopics>,

    /// For a fail-back: makes topics of this cluster read-only copies of those with the same ids at the
    /// source. Removing a name undoes nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopt: Option<MirrorAdopt>,
}

/// Regular expressions, each of which must match a whole name.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NamePatterns {
    /// The names to copy. `.*` matches all.
    #[schemars(length(min = 1, max = 100), inner(length(min = 1, max = 1024)))]
    pub include: Vec<String>,
    /// The exceptions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100), inner(length(min = 1, max = 1024)))]
    pub exclude: Vec<String>,
}

/// Regular expressions, each of which must match the whole name of a group.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GroupPatterns {
    /// The names to copy. `.*` matches all, and an empty list none.
    #[schemars(length(max = 100), inner(length(min = 1, max = 1024)))]
    pub include: Vec<String>,
    /// The exceptions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100), inner(length(min = 1, max = 1024)))]
    pub exclude: Vec<String>,
}

fn topics_or_all() -> kube::core::Rule {
    kube::core::Rule::new("has(self.topics) != self.?all.orValue(false)")
        .message("Set either topics, or all: true.")
}

/// Some topics of a mirror, or all.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(validation = topics_or_all())]
pub struct MirrorTopics {
    /// Names of the topics.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(min = 1, max = 1000),
        inner(length(min = 1, max = 249), regex(pattern = TOPIC_NAME))
    )]
    pub topics: Vec<String>,
    /// All topics. A failover of all also promotes the groups, and ends the mirror.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
}

/// The topics of a fail-back.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(validation = topics_or_all())]
pub struct MirrorAdopt {
    /// Names of the topics.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(min = 1, max = 1000),
        inner(length(min = 1, max = 249), regex(pattern = TOPIC_NAME))
    )]
    pub topics: Vec<String>,
    /// Each topic that the mirror includes, and that has the same id at the source.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
    /// Whether topics are adopted of which the source keeps less. They lose those records here.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_loss: bool,
}

/// A planned takeover.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(validation = topics_or_all())]
pub struct MirrorPromote {
    /// Names of the topics. They are promoted together, or not at all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(min = 1, max = 1000),
        inner(length(min = 1, max = 249), regex(pattern = TOPIC_NAME))
    )]
    pub topics: Vec<String>,
    /// All topics and groups. This ends the mirror.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
    /// Seconds after which the promotion is refused, and the topics go back to mirroring. Forwarded
    /// producers wait meanwhile. Defaults to 60.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10, max = 3600))]
    pub timeout_seconds: Option<i32>,
    /// Whether an ACL at the source denies writes to the topics first. If unset, it does once the
    /// producers have stopped, where the source allows that, unless an operator up to 0.4 has begun the mirror.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fence_with_acl: Option<bool>,
    /// Whether the topics may lack older records that the source still has, and promoted groups without
    /// members may lack offsets. Needs cluster version 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_loss: bool,
    /// Change this number to repeat a refused promotion at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub attempt: Option<i32>,
}
