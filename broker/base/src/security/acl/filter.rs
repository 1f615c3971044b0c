//! Selects ACLs to describe or to delete.

use super::{
    AclBinding, AclOperation, AclPermissionType, PatternType, ResourcePattern, ResourceType,
};

/// How the name of a filter is compared with the pattern of an ACL.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PatternFilter {
    /// Patterns of any type that have this name.
    #[default]
    Any,
    /// Patterns that include the resource with this name: the name itself, `*`, and its prefixes.
    Match,
    /// Patterns of this type that have this name.
    Exact(PatternType),
}

impl PatternFilter {
    /// The number in Kafka's protocol.
    pub const fn code(self) -> i8 {
        match self {
            Self::Any => 1,
            Self::Match => 2,
            Self::Exact(pattern_type) => pattern_type.code(),
        }
    }

    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            1 => Some(Self::Any),
            2 => Some(Self::Match),
            _ => PatternType::from_code(code).map(Self::Exact),
        }
    }
}

/// A condition on ACLs. A field that is `None` fits every ACL.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclBindingFilter {
    pub resource_type: Option<ResourceType>,
    pub name: Option<String>,
    pub pattern: PatternFilter,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: Option<AclOperation>,
    pub permission_type: Option<AclPermissionType>,
}

impl AclBindingFilter {
    /// The filter that fits this ACL and no other.
    pub fn exactly(AclBinding { pattern, entry }: &AclBinding) -> Self {
        Self {
            resource_type: Some(pattern.resource_type),
            name: Some(pattern.name.to_string()),
            pattern: PatternFilter::Exact(pattern.pattern_type),
            principal: Some(entry.principal.to_string()),
            host: Some(entry.host.to_string()),
            operation: Some(entry.operation),
            permission_type: Some(entry.permission_type),
        }
    }

    pub fn matches(&self, AclBinding { pattern, entry }: &AclBinding) -> bool {
        self.matches_pattern(pattern)
            && fits(self.principal.as_deref(), entry.principal.as_str())
            && fits(self.host.as_deref(), &entry.host)
            && fits(self.operation, entry.operation)
            && fits(self.permission_type, entry.permission_type)
    }

    fn matches_pattern(&self, pattern: &ResourcePattern) -> bool {
        let name = self.name.as_deref();
        fits(self.resource_type, pattern.resource_type)
            && match self.pattern {
                PatternFilter::Any => fits(name, &pattern.name),
                PatternFilter::Match => name.is_none_or(|name| pattern.matches(name)),
                PatternFilter::Exact(pattern_type) => {
                    pattern_type == pattern.pattern_type && fits(name, &pattern.name)
                }
            }
    }
}

fn fits<T: PartialEq>(wanted: Option<T>, value: T) -> bool {
    wanted.is_none_or(|wanted| wanted == value)
}
