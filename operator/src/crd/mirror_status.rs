//! The status of a `ChronikMirror`.
//!
//! It is written as a merge patch. So objects outside of lists always have all their fields.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::status::{NOT_SEEN, pending_status};

/// Observed state of the mirror. It is updated every 30 seconds, and numbers of lag are rounded up to two
/// digits.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[schemars(extend("default" = pending_status(NOT_SEEN)))]
pub struct ChronikMirrorStatus {
    /// Generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Conditions of the mirror. `Ready`: it works as the spec describes it, and the topics in `promote`
    /// and `failover` are writable. It may lag.
    pub conditions: Vec<Condition>,
    /// `Running`, `Paused`, `Ended` after all was promoted or failed over, or `Deleted`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// Id of the source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_cluster_id: Option<String>,
    /// Number of topics, promoted ones included.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic_count: Option<i64>,
    /// Records that are not copied yet, in all topics. Absent while the lag of one is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_records: Option<i64>,
    /// Seconds for which the oldest of these records has waited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<i64>,
    /// Up to 100 topics. Failed ones come first, and promoted ones last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topics: Option<Vec<MirrorTopicStatus>>,
    /// Number of groups, promoted ones included.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group_count: Option<i64>,
    /// Up to 100 groups. Those with waiting members come first, and promoted ones last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<MirrorGroupStatus>>,
    /// Number of ACLs that the mirror has created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acls: Option<i64>,
    /// Number of quotas that the mirror has set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quotas: Option<i64>,
    /// What is not copied, and why. The 20 most severe.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub findings: Option<Vec<MirrorFinding>>,
    /// The running promotion, or else the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub promotion: Option<PromotionStatus>,
}

/// A topic of a mirror.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MirrorTopicStatus {
    /// Name of the topic.
    pub name: String,
    /// `Mirroring`, `Paused`, `Promoting`, `Promoted`, `FailedOver` or `Failed`.
    pub state: String,
    /// Why it has failed, and what to do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Records that are not copied yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_records: Option<i64>,
    /// Seconds for which the oldest of these records has waited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<i64>,
    /// Records that were written at the source after the promotion, and are missing here.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub late_records: Option<i64>,
}

/// A group of a mirror.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MirrorGroupStatus {
    /// Name of the group.
    pub name: String,
    /// `InSync` if its offsets are those of the source, otherwise `Mirroring`. `Promoted` once it is
    /// active in this cluster.
    pub state: String,
    /// Clients that wait to join it in this cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting_members: Option<i64>,
    /// What it waits for, or why its offsets are not copied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Something that is not copied, or not as it is.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MirrorFinding {
    /// `Error`, `Warning` or `Note`.
    pub severity: String,
    /// What it is about, such as `topic orders`.
    pub subject: String,
    /// The cause, and what to do.
    pub message: String,
}

/// An attempt to promote topics.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PromotionStatus {
    /// `Verifying`, `Promoted`, `Refused` or `Cancelled`.
    pub state: String,
    /// What it waits for, or why it was refused. Up to 20.
    pub obstacles: Vec<String>,
    /// What to know about the promoted topics. Up to 20.
    pub notes: Vec<String>,
}
