//! `ChronikUser`: the login, the ACLs and the quotas of one client. Fields and values are those of
//! Strimzi's `KafkaUser`, so that its manifests are easy to convert.

#![allow(unreachable_pub, reason = "what KubeSchema generates is pub")]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::acl::UserAuthorization;
use super::metadata::SecretMetadata;
use super::status::{NOT_SEEN, pending_status};

/// Desired state of the user.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "chronik.io",
    version = "v1alpha1",
    kind = "ChronikUser",
    plural = "chronikusers",
    shortname = "chu",
    namespaced,
    status = "ChronikUserStatus",
    derive = "PartialEq",
    doc = "A user of a cluster, with its credentials, ACLs and quotas.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "Authentication", type_ = "string", json_path = ".spec.authentication.type"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].status"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].message",
        description = "Why the user is not ready"
    ),
    validation = Rule::new(
        "!has(self.spec.authentication) || self.spec.authentication.type == 'scram-sha-512' \
         || (has(self.spec.userName) ? self.spec.userName : self.metadata.name).matches('^[-A-Za-z0-9_.@]{1,64}$')"
    ).message("The name of a user with a certificate may have at most 64 letters, digits, '-', '_', '.' and '@', because it is the certificate's common name."),
    validation = Rule::new("self.spec.cluster == oldSelf.spec.cluster || !has(oldSelf.status) || !has(oldSelf.status.username)")
        .message("cluster can't change once the resource was applied. Create another ChronikUser."),
)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("has(self.userName) == has(oldSelf.userName) && (!has(self.userName) || self.userName == oldSelf.userName)")
        .message("userName can't change. Create another ChronikUser."),
    validation = Rule::new("has(self.groupName) == has(oldSelf.groupName) && (!has(self.groupName) || self.groupName == oldSelf.groupName)")
        .message("groupName can't change. Create another ChronikUser."),
    validation = Rule::new("!has(self.groupName) || !(has(self.userName) || has(self.authentication) || has(self.quotas))")
        .message("A group has only ACLs, and no userName, authentication or quotas."),
)]
pub struct ChronikUserSpec {
    /// Name of the `ChronikCluster`, in the same namespace. It is fixed once the resource was applied.
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = "^[a-z]([-a-z0-9]*[a-z0-9])?$")
    )]
    pub cluster: String,

    /// Name of the user in the cluster. Defaults to the name of the resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 255),
        regex(pattern = "^[A-Za-z0-9][-A-Za-z0-9_.@:/=,+ ]*$")
    )]
    pub user_name: Option<String>,

    /// Makes this resource stand for a group instead of a user. Its ACLs are those of `Group:NAME`, and apply
    /// to all whose tokens have that name in the listener's `groupsClaim`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = "^[^*]"))]
    pub group_name: Option<String>,

    /// How the user logs in. Without it the operator creates no credentials, and the ACLs and
    /// quotas are those of `User:NAME`, for example for a client with an OAuth token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authentication: Option<UserAuthentication>,

    /// What the user may do. All other ACLs of this user are deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authorization: Option<UserAuthorization>,

    /// Limits for all clients of the user together, on each broker. All other quotas of this user
    /// are removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quotas: Option<UserQuotas>,

    /// Other namespaces in which a `ChronikAccess` may get the user's credentials. Whoever can read
    /// Secrets there can then log in as this user.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 100),
        inner(
            length(min = 1, max = 63),
            regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")
        )
    )]
    pub allowed_namespaces: Vec<String>,

    /// Additions to the objects that the operator creates for the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<UserTemplate>,
}

/// How a user logs in.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("!has(self.password) || self.type == 'scram-sha-512'")
        .message("Only the type scram-sha-512 has a password."),
    validation = Rule::new("!self.?pkcs12.orValue(false) || self.type == 'tls'")
        .message("Only the type tls has a PKCS#12 file."),
    validation = Rule::new("!(has(self.validityDays) || has(self.renewalDays)) || self.type == 'tls'")
        .message("Only the type tls has validityDays and renewalDays."),
    validation = Rule::new("!has(self.renewalDays) || self.renewalDays < self.?validityDays.orValue(365)")
        .message("renewalDays must be less than validityDays, which defaults to 365."),
)]
pub struct UserAuthentication {
    /// `scram-sha-512`: with a password, as `User:NAME`. `tls`: with a certificate that the operator
    /// issues, as `User:CN=NAME`. The operator writes both to a Secret with the name of the
    /// resource. `tls-external`: with a certificate from elsewhere, as `User:CN=NAME`.
    #[serde(rename = "type")]
    pub kind: UserAuthenticationType,
    /// The password to use. Without it the operator generates one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<Password>,
    /// Whether the Secret also has the certificate and its key as a PKCS#12 file, `user.p12`, and
    /// the password of that file, `user.password`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pkcs12: bool,
    /// Days for which a certificate is valid. Defaults to 365. A change issues a new certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3650))]
    pub validity_days: Option<i32>,
    /// Days before its expiry at which a certificate is renewed. Defaults to a third of its lifetime.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3650))]
    pub renewal_days: Option<i32>,
}

/// The kind of a user's credentials.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserAuthenticationType {
    #[serde(rename = "scram-sha-512")]
    ScramSha512,
    #[serde(rename = "tls")]
    Tls,
    #[serde(rename = "tls-external")]
    TlsExternal,
}

/// A password that the operator does not generate.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Password {
    /// Where the password is.
    pub value_from: PasswordSource,
}

/// Where a password is.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PasswordSource {
    /// An entry of a Secret in the same namespace. The Secret needs the label
    /// `chronik.io/password-source: "true"`, unless it has the name of this resource.
    pub secret_key_ref: SecretKeyRef,
}

/// An entry of a Secret.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SecretKeyRef {
    /// Name of the Secret.
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$")
    )]
    pub name: String,
    /// Key of the entry.
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

/// Limits of a user. A broker delays its answers to a user that exceeds one.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct UserQuotas {
    /// Bytes per second that the user may produce.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub producer_byte_rate: Option<i64>,
    /// Bytes per second that the user may fetch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub consumer_byte_rate: Option<i64>,
    /// Time that a broker may spend on the user's requests. 100 is the whole time of one thread.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub request_percentage: Option<i64>,
    /// Partitions per second that the user may create and delete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0.001))]
    pub controller_mutation_rate: Option<f64>,
}

/// Additions to the objects that the operator creates.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct UserTemplate {
    /// Additions to the Secret with the credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<SecretTemplate>,
}

/// Additions to a Secret.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SecretTemplate {
    /// Labels and annotations to add, for example for a tool that copies the Secret to other
    /// namespaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<SecretMetadata>,
}

/// Observed state of the user.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[schemars(extend("default" = pending_status(NOT_SEEN)))]
pub struct ChronikUserStatus {
    /// Generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Conditions of the user. `Ready`: the cluster has the user as the spec describes it.
    pub conditions: Vec<Condition>,
    /// Name of the user in ACLs and quotas, without `User:`. For a group it is `(group) NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// Name of the Secret with the credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
}
