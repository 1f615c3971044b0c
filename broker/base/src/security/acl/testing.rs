//! A short notation for the ACLs of tests.

use super::{
    AccessControlEntry, AclBinding, AclOperation, AclPermissionType, PatternType, ResourcePattern,
    ResourceType,
};
use crate::security::Principal;

/// Parses `PERMISSION USER HOST OPERATION RESOURCE_TYPE NAME`. The name `a*` is the prefix `a`, and the
/// user `@g` is the group `g`.
pub fn acl(text: &str) -> AclBinding {
    let words: Vec<_> = text.split(' ').collect();
    let [permission, user, host, operation, resource_type, name] = words[..] else {
        panic!("{text:?} does not have six words")
    };
    let (pattern_type, name) = match name.strip_suffix('*') {
        None | Some("") => (PatternType::Literal, name),
        Some(prefix) => (PatternType::Prefixed, prefix),
    };
    AclBinding {
        pattern: ResourcePattern {
            resource_type: ResourceType::from_name(resource_type).expect("a resource type"),
            pattern_type,
            name: name.into(),
        },
        entry: AccessControlEntry {
            principal: (user.strip_prefix('@'))
                .map_or_else(|| Principal::user(user), Principal::group),
            host: host.into(),
            operation: AclOperation::from_name(operation).expect("an operation"),
            permission_type: AclPermissionType::from_name(permission).expect("a permission type"),
        },
    }
}
