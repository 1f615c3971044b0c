//! The reasons of problems that one phase reports and another one acts on.

/// The reason of the problem that a pod can't be scheduled. Kubernetes' events have the same one.
pub(crate) const FAILED_SCHEDULING: &str = "FailedScheduling";

/// The reason of the problem that a pod can't be created, for example because of a quota or a policy.
/// Kubernetes' events have the same one.
pub(crate) const FAILED_CREATE: &str = "FailedCreate";

/// The reason of the problem that an object of an earlier resource still exists.
pub(crate) const FORMER_OBJECT: &str = "FormerObject";

/// The reason of the problem that an object with a needed name belongs to somebody else.
pub(crate) const FOREIGN_OBJECT: &str = "ForeignObject";

/// The reason of the problem that the API server refuses to write or delete an object.
pub(crate) const OBJECT_REFUSED: &str = "ObjectRefused";

/// The reason of the problem that a Secret in the spec can't be used.
pub(crate) const CERTIFICATE_UNUSABLE: &str = "CertificateUnusable";

/// The reason of the condition `Balanced` while nodes have no partitions under `rebalance: Manual`.
pub(crate) const EMPTY_NODES: &str = "EmptyNodes";

/// The reason of the problem that Kubernetes lacks the kind of route that a listener needs, or forbids it.
pub(crate) const ROUTES_UNAVAILABLE: &str = "RoutesUnavailable";

/// The reason of the problem that a pod can't start before a restore has formed the cluster.
pub(crate) const RESTORE_FAILED: &str = "RestoreFailed";

/// The reason of the problem that a cloud's webhook has not given a pod its identity.
pub(crate) const CLOUD_IDENTITY_MISSING: &str = "CloudIdentityMissing";

/// The reason of conditions while a part of the spec waits for a newer cluster version.
pub(crate) const VERSION_TOO_LOW: &str = "ClusterVersionTooLow";

/// The reason of the problem that the brokers refuse `spec.config`.
pub(crate) const CONFIG_REFUSED: &str = "ConfigRefused";
