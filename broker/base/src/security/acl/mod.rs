//! Access control lists: which principal may do which operation on which resources.

mod filter;
mod host;
mod kinds;
mod set;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod validation;

use std::fmt;
use std::sync::Arc;

pub use self::filter::{AclBindingFilter, PatternFilter};
pub(super) use self::host::HostPattern;
pub use self::kinds::{AclOperation, AclPermissionType, PatternType, ResourceType};
pub use self::set::Acls;
pub use self::validation::InvalidAcl;
use super::Principal;

/// As a literal resource name, or as a host, this stands for all of them.
pub const WILDCARD: &str = "*";
/// The name of the only resource of the type `Cluster`.
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// The resources that an ACL is about.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ResourcePattern {
    pub resource_type: ResourceType,
    pub pattern_type: PatternType,
    pub name: Arc<str>,
}

impl ResourcePattern {
    /// Whether the pattern includes the resource with this name.
    pub fn matches(&self, name: &str) -> bool {
        match self.pattern_type {
            PatternType::Literal => *self.name == *name || &*self.name == WILDCARD,
            PatternType::Prefixed => name.starts_with(&*self.name),
        }
    }
}

/// What an ACL allows or denies, and for which clients.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AccessControlEntry {
    pub principal: Principal,
    /// An IP address, a network such as `10.0.0.0/8`, or `*`, as it was given.
    pub host: Arc<str>,
    pub operation: AclOperation,
    pub permission_type: AclPermissionType,
}

/// One ACL.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AclBinding {
    pub pattern: ResourcePattern,
    pub entry: AccessControlEntry,
}

impl fmt::Display for AclBinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { pattern, entry } = self;
        write!(
            f,
            "{} {} from {} to {} {}:{}:{}",
            entry.permission_type,
            entry.principal,
            entry.host,
            entry.operation,
            pattern.resource_type,
            pattern.pattern_type,
            pattern.name
        )
    }
}
