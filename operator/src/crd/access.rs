//! `ChronikAccess`: an application's request for the Secret that connects it to a cluster.

#![allow(unreachable_pub, reason = "what KubeSchema generates is pub")]
#![allow(clippy::duplicated_attributes, reason = "columns have the same type")]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::status::pending_status;
use super::user::UserTemplate;

/// Which user the application connects as, and to which listener.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "chronik.io",
    version = "v1alpha1",
    kind = "ChronikAccess",
    plural = "chronikaccesses",
    shortname = "cha",
    namespaced,
    status = "ChronikAccessStatus",
    derive = "PartialEq",
    doc = "A Secret of the same name with everything that an application needs to connect to a cluster.",
    printcolumn(name = "User", type_ = "string", json_path = ".spec.user.name"),
    printcolumn(name = "Listener", type_ = "string", json_path = ".status.listener"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].message",
        description = "Why the Secret is not delivered"
    )
)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ChronikAccessSpec {
    /// The `ChronikUser` to connect as. It names the cluster.
    pub user: UserRef,

    /// Name of the cluster's listener. Defaults to one with the user's kind of authentication. Internal
    /// listeners are preferred, then those with TLS, then the first in the cluster's spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 15))]
    pub listener: Option<String>,

    /// Additions to the Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<UserTemplate>,
}

/// A `ChronikUser`.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct UserRef {
    /// Name of the resource.
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$")
    )]
    pub name: String,
    /// Its namespace. Defaults to that of this resource. A user in another namespace must list this one
    /// in its `allowedNamespaces`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")
    )]
    pub namespace: Option<String>,
}

const NOT_SEEN: &str = "The operator has not seen the resource yet. It must watch this namespace.";

/// Observed state of the Secret.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[schemars(extend("default" = pending_status(NOT_SEEN)))]
pub struct ChronikAccessStatus {
    /// Generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Conditions of the resource. `Ready`: the Secret is up to date.
    pub conditions: Vec<Condition>,
    /// The Secret, as the Service Binding specification names it. Absent while there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub binding: Option<AccessBinding>,
    /// Name of the listener that the Secret connects to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listener: Option<String>,
}

/// A Secret in the same namespace.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AccessBinding {
    /// Name of the Secret.
    pub name: String,
}
