//! The custom resource definitions: types, schemas, and the validation rules (CEL) that the API
//! server checks. The doc comments of fields are the descriptions that `kubectl explain` prints.
//!
//! `v1alpha1` has only fields for what the broker implements.

mod access;
mod acl;
mod balancing;
mod bounds;
mod cluster;
mod config;
mod console;
mod endpoint;
mod external;
mod kubernetes_types;
mod listener;
mod metadata;
mod mirror;
mod mirror_source;
mod mirror_status;
mod object;
mod object_storage;
mod pool;
pub mod reference;
mod schema_registry;
mod status;
mod template;
#[cfg(test)]
mod tests;
mod topic;
mod user;
pub mod yaml;

pub use access::{AccessBinding, ChronikAccess, ChronikAccessSpec, ChronikAccessStatus, UserRef};
pub use acl::{
    AclOperation, AclPatternType, AclResource, AclResourceType, AclRule, AclRuleType,
    UserAuthorization, UserAuthorizationType,
};
pub use balancing::{Balancing, Rebalance, RebalanceStatus};
pub use cluster::{ChronikCluster, ChronikClusterSpec, DeletionPolicy};
pub use config::{MIN_RETENTION_MS, setting_text};
pub use console::{Console, Oidc};
pub use endpoint::Endpoint;
pub use external::{
    AddressType, BootstrapOverride, IpFamily, IpFamilyPolicy, NodeOverride, ParentRef,
    TrafficPolicy,
};
pub use listener::{
    Authentication, AuthenticationType, Authorization, Listener, ListenerType, SecretRef,
};
pub use metadata::{InheritedMetadata, SecretMetadata};
pub use mirror::{
    ChronikMirror, ChronikMirrorSpec, MirrorAdopt, MirrorPromote, MirrorTopics, NamePatterns,
};
pub use mirror_source::{
    CertificateAndKey, ClientSecret, MirrorSource, PasswordSecret, SourceAuthentication,
    SourceAuthenticationType, SourceTls, TrustedCertificate,
};
pub use mirror_status::{
    ChronikMirrorStatus, MirrorFinding, MirrorGroupStatus, MirrorTopicStatus, PromotionStatus,
};
pub use object::{ClusterObject, UnreadableCluster};
pub use object_storage::{Backup, ObjectStorage, Restore, StoreCredentials, duration_ms};
pub use pool::{ClaimTemplate, DataVolume, Pool, Storage};
pub use schema_registry::SchemaRegistry;
pub use status::{
    BACKUP_HEALTHY, BALANCED, ChronikClusterStatus, DATA_SAFE, LISTENERS_READY, ListenerStatus,
    MetadataStatus, NodeStatus, OperationStatus, READY, RECONCILING, SINGLE_NODE, SINGLE_REPLICA,
    STALLED, ZONE_REDUNDANT,
};
pub use template::{AdditionalVolume, DnsPolicy, PoolTemplate};
pub use topic::{ChronikTopic, ChronikTopicSpec, ChronikTopicStatus, TopicDeletionPolicy};
pub use user::{
    ChronikUser, ChronikUserSpec, ChronikUserStatus, Password, PasswordSource, SecretKeyRef,
    SecretTemplate, UserAuthentication, UserAuthenticationType, UserQuotas, UserTemplate,
};
