//! Checks an ACL before it is stored.

use super::{AclBinding, CLUSTER_NAME, HostPattern, ResourceType};

/// The longest resource name and principal. Each node keeps all ACLs in memory.
const MAX_NAME_BYTES: usize = 4096;

/// Why an ACL cannot be created.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAcl {
    #[error("the resource name is empty")]
    EmptyName,
    #[error("the {0} is longer than {MAX_NAME_BYTES} bytes")]
    TooLong(&'static str),
    #[error("the only valid name of the CLUSTER resource is {CLUSTER_NAME}")]
    ClusterName,
    /// Kafka stores such an ACL and never applies it, so that a DENY protects nothing.
    #[error("the host {0:?} is not *, an IP address, or a network such as 10.0.0.0/8")]
    Host(String),
}

impl AclBinding {
    /// Checks a new ACL.
    pub fn validate(&self) -> Result<(), InvalidAcl> {
        let Self { pattern, entry } = self;
        if pattern.name.is_empty() {
            Err(InvalidAcl::EmptyName)
        } else if pattern.name.len() > MAX_NAME_BYTES {
            Err(InvalidAcl::TooLong("resource name"))
        } else if entry.principal.as_str().len() > MAX_NAME_BYTES {
            Err(InvalidAcl::TooLong("principal"))
        } else if pattern.resource_type == ResourceType::Cluster && &*pattern.name != CLUSTER_NAME {
            Err(InvalidAcl::ClusterName)
        } else if HostPattern::parse(&entry.host).is_none() {
            Err(InvalidAcl::Host(entry.host.to_string()))
        } else {
            Ok(())
        }
    }
}
