//! The ACLs in a `ChronikUser`.

#![allow(unreachable_pub, reason = "what KubeSchema generates is pub")]

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a user may do.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct UserAuthorization {
    /// `simple`, the default and only type: Kafka's ACLs.
    #[serde(rename = "type", default)]
    pub kind: UserAuthorizationType,
    /// The rules. They have an effect only if the cluster has `spec.authorization`.
    #[schemars(length(max = 1000))]
    pub acls: Vec<AclRule>,
}

/// How a user's rights are described.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum UserAuthorizationType {
    #[default]
    Simple,
}

/// Allows or denies operations on a resource.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AclRule {
    /// Whether the operations are allowed or denied. A denial takes precedence.
    #[serde(rename = "type", default)]
    pub kind: AclRuleType,
    /// What the rule is about.
    pub resource: AclResource,
    /// The operations: `Read`, `Write`, `Create`, `Delete`, `Alter`, `Describe`, `ClusterAction`,
    /// `DescribeConfigs`, `AlterConfigs`, `IdempotentWrite`, `TwoPhaseCommit` or `All`.
    #[schemars(length(min = 1, max = 12))]
    pub operations: Vec<AclOperation>,
    /// The client's IP address, or `*` for all.
    #[serde(default = "all_hosts")]
    #[schemars(length(min = 1, max = 64))]
    pub host: String,
}

/// Whether a rule allows or denies.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum AclRuleType {
    #[default]
    Allow,
    Deny,
}

/// The topics, groups or transactional ids that a rule is about, or the cluster.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("self.type == 'cluster' || has(self.name)")
        .message("A topic, a group or a transactionalId needs a name. Use '*' for all."),
    validation = Rule::new("self.type != 'cluster' || (!has(self.name) && self.patternType == 'literal')")
        .message("The cluster has no name and no prefix. Remove name and patternType."),
    validation = Rule::new("self.patternType == 'literal' || !has(self.name) || !self.name.endsWith('*')")
        .message("In a prefix, '*' is no wildcard. Remove it."),
)]
pub struct AclResource {
    /// The kind of the resource.
    #[serde(rename = "type")]
    pub kind: AclResourceType,
    /// The name, its beginning, or `*` for all names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub name: Option<String>,
    /// Whether `name` is the whole name or its beginning.
    #[serde(default)]
    pub pattern_type: AclPatternType,
}

/// The kind of a resource in a rule.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum AclResourceType {
    Topic,
    Group,
    Cluster,
    TransactionalId,
}

/// How the name in a rule is compared with that of a resource.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum AclPatternType {
    #[default]
    Literal,
    Prefix,
}

/// An operation in Kafka's ACLs.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclOperation {
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
    IdempotentWrite,
    TwoPhaseCommit,
    All,
}

fn all_hosts() -> String {
    "*".to_owned()
}
