//! `ChronikTopic`: one topic of a cluster. Its fields are those of Strimzi's `KafkaTopic`.

#![allow(unreachable_pub, reason = "what KubeSchema generates is pub")]

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::status::{NOT_SEEN, pending_status};

/// Desired state of the topic.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "chronik.io",
    version = "v1alpha1",
    kind = "ChronikTopic",
    plural = "chroniktopics",
    shortname = "cht",
    namespaced,
    status = "ChronikTopicStatus",
    derive = "PartialEq",
    doc = "A topic of a cluster.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "Partitions", type_ = "integer", json_path = ".status.partitions"),
    printcolumn(name = "Replicas", type_ = "integer", json_path = ".status.replicas"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].status"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].message",
        description = "Why the topic is not ready"
    ),
    validation = Rule::new("has(self.spec.topicName) || size(self.metadata.name) <= 249")
        .message("The name of a topic may have at most 249 characters."),
    // The status counts, so that a number that the brokers have refused can be lowered again.
    validation = Rule::new(
        "!has(self.spec.partitions) || !has(oldSelf.status) || !has(oldSelf.status.partitions) \
         || self.spec.partitions >= oldSelf.status.partitions \
         || (has(oldSelf.spec.partitions) && self.spec.partitions >= oldSelf.spec.partitions)"
    ).message("The number of partitions can only grow. For fewer partitions, create another topic."),
    validation = Rule::new("self.spec.cluster == oldSelf.spec.cluster || !has(oldSelf.status) || !has(oldSelf.status.topicId)")
        .message("cluster can't change once the resource was applied. Create another ChronikTopic."),
)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("has(self.topicName) == has(oldSelf.topicName) && (!has(self.topicName) || self.topicName == oldSelf.topicName)")
        .message("topicName can't change, because a topic can't be renamed. Create another ChronikTopic."),
)]
pub struct ChronikTopicSpec {
    /// Name of the `ChronikCluster`, in the same namespace. It is fixed once the resource was applied.
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = "^[a-z]([-a-z0-9]*[a-z0-9])?$")
    )]
    pub cluster: String,

    /// Name of the topic. Defaults to the name of the resource, which can't have capitals or `_`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 249), regex(pattern = "^[-A-Za-z0-9_.]+$"))]
    pub topic_name: Option<String>,

    /// Number of partitions. Without it a new topic gets the cluster's `num.partitions`, and an
    /// existing one keeps its partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub partitions: Option<i32>,

    /// Number of replicas of each partition. A change adds or removes replicas. Without it a new
    /// topic gets the cluster's `default.replication.factor`, and an existing one keeps its replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 32767))]
    pub replicas: Option<i32>,

    /// Topic settings under Kafka's names, such as `retention.ms`. A value is a string, a number, a
    /// boolean, or a list of these. A setting that is removed from this map returns to its default.
    /// Other settings that were made with tools such as `kafka-configs` are kept.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend(
        "maxProperties" = 100,
        "additionalProperties" = { "x-kubernetes-preserve-unknown-fields": true },
    ))]
    pub config: BTreeMap<String, Value>,

    /// What happens to the topic when this resource is deleted. `Retain`, the default, keeps it.
    /// `Delete` deletes the topic and its records.
    #[serde(default)]
    pub deletion_policy: TopicDeletionPolicy,
}

/// What happens to a topic whose resource is deleted.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopicDeletionPolicy {
    #[default]
    Retain,
    Delete,
}

/// Observed state of the topic.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[schemars(extend("default" = pending_status(NOT_SEEN)))]
pub struct ChronikTopicStatus {
    /// Generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Conditions of the topic. `Ready`: the cluster has the topic as the spec describes it.
    pub conditions: Vec<Condition>,
    /// Name of the topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic_name: Option<String>,
    /// Id of the topic, as Kafka's tools print it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic_id: Option<String>,
    /// Number of partitions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partitions: Option<i32>,
    /// Number of replicas of each partition, after the reassignments in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<i32>,
}
