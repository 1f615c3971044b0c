//! The ACLs of a cluster. They are kept in two orders, by resource and by principal, so that a
//! lookup visits only the ACLs that it is about.

use std::sync::Arc;

use imbl::OrdSet;

use super::{
    AccessControlEntry, AclBinding, AclBindingFilter, AclOperation, AclPermissionType,
    PatternFilter, PatternType, ResourcePattern, ResourceType, WILDCARD,
};
use crate::security::{Groups, Principal};

/// A set of ACLs. A clone is cheap, because it shares its data with the original.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Acls {
    bindings: OrdSet<AclBinding>,
    by_principal: OrdSet<(Principal, AclBinding)>,
}

impl Acls {
    /// All ACLs, ordered by their patterns.
    pub fn iter(&self) -> impl Iterator<Item = &AclBinding> {
        self.bindings.iter()
    }

    /// The ACLs that fit a filter, ordered by their patterns.
    pub fn matching(&self, filter: &AclBindingFilter) -> impl Iterator<Item = &AclBinding> {
        self.candidates(filter)
            .filter(|binding| filter.matches(binding))
    }

    /// The ACLs that [`Self::matching`] compares with the filter. These are all of them, unless
    /// the filter has a name or a principal.
    pub fn candidates(
        &self,
        filter: &AclBindingFilter,
    ) -> Box<dyn Iterator<Item = &AclBinding> + Send + '_> {
        let Ok(principal) = filter.principal.as_deref().map(str::parse).transpose() else {
            // No ACL has this principal.
            return Box::new(std::iter::empty());
        };
        let Some(name) = &filter.name else {
            return match principal {
                Some(principal) => Box::new(self.of_principal(principal)),
                None => Box::new(self.iter()),
            };
        };
        let mut patterns = Vec::new();
        for &resource_type in ResourceType::VALUES {
            if filter.resource_type.is_some_and(|it| it != resource_type) {
                continue;
            }
            if filter.pattern == PatternFilter::Match {
                patterns.extend(self.patterns_of(resource_type, name).cloned());
            } else {
                let types = PatternType::VALUES.iter();
                patterns.extend(types.map(|it| pattern(resource_type, *it, name)));
            }
        }
        patterns.sort();
        let patterns = patterns.into_iter();
        Box::new(patterns.flat_map(move |it| self.with_pattern(it, principal.clone())))
    }

    /// The patterns that include a resource: its name, `*`, and its prefixes.
    pub(in crate::security) fn patterns_of(
        &self,
        resource_type: ResourceType,
        name: &str,
    ) -> impl Iterator<Item = &ResourcePattern> {
        let literals = [name].into_iter().filter(|name| *name != WILDCARD);
        let literals = literals.chain([WILDCARD]).filter_map(move |name| {
            let pattern = pattern(resource_type, PatternType::Literal, name);
            Some(&self.with_pattern(pattern, None).next()?.pattern)
        });
        literals.chain(self.prefixes_of(resource_type, name))
    }

    /// The prefixed patterns that include a resource, the longest first. Each step finds the last
    /// pattern up to the name, and cuts the name to what both have in common.
    fn prefixes_of(
        &self,
        resource_type: ResourceType,
        mut name: &str,
    ) -> impl Iterator<Item = &ResourcePattern> {
        std::iter::from_fn(move || {
            while !name.is_empty() {
                let next = pattern(resource_type, PatternType::Prefixed, &format!("{name}\0"));
                let end = lower_bound(next, Principal::lowest());
                let last = &self.bindings.get_prev(&end)?.pattern;
                if (last.resource_type, last.pattern_type) != (resource_type, PatternType::Prefixed)
                {
                    return None;
                }
                let pairs = name.bytes().zip(last.name.bytes());
                let common = pairs.take_while(|(one, other)| one == other).count();
                if common == last.name.len() {
                    name = &name[..name.floor_char_boundary(common.saturating_sub(1))];
                    return Some(last);
                }
                name = &name[..name.floor_char_boundary(common)];
            }
            None
        })
    }

    /// The ACLs with exactly this pattern, and with this principal if there is one.
    pub(in crate::security) fn with_pattern(
        &self,
        pattern: ResourcePattern,
        principal: Option<Principal>,
    ) -> impl Iterator<Item = &AclBinding> {
        let first = principal.clone().unwrap_or_else(Principal::lowest);
        let rest = self.bindings.range(lower_bound(pattern.clone(), first)..);
        rest.take_while(move |binding| {
            binding.pattern == pattern
                && (principal.as_ref()).is_none_or(|it| *it == binding.entry.principal)
        })
    }

    /// Those of the groups that have an ACL with exactly this pattern. Both are sorted, and each step skips
    /// ahead in both, so the shorter one bounds the number of steps.
    pub(in crate::security) fn groups_with<'a>(
        &'a self,
        pattern: &'a ResourcePattern,
        groups: &'a Groups,
    ) -> impl Iterator<Item = &'a Principal> {
        let mut groups = groups.as_slice();
        std::iter::from_fn(move || {
            loop {
                let (group, rest) = groups.split_first()?;
                let start = lower_bound(pattern.clone(), group.clone());
                let next = self.bindings.range(start..).next();
                let next = &next.filter(|it| it.pattern == *pattern)?.entry.principal;
                groups = &rest[rest.partition_point(|it| it < next)..];
                if next == group {
                    return Some(group);
                }
            }
        })
    }

    /// The ACLs with exactly this principal, ordered by their patterns.
    pub(in crate::security) fn of_principal(
        &self,
        principal: Principal,
    ) -> impl Iterator<Item = &AclBinding> {
        let first = pattern(ResourceType::VALUES[0], PatternType::VALUES[0], "");
        let first = (principal.clone(), lower_bound(first, principal.clone()));
        let rest = self.by_principal.range(first..);
        rest.take_while(move |(other, _)| *other == principal)
            .map(|(_, binding)| binding)
    }

    pub fn len(&self) -> usize {
        self.bindings.len()
    }

    pub fn is_empty(&self) -> bool {
        self.bindings.is_empty()
    }

    pub fn contains(&self, binding: &AclBinding) -> bool {
        self.bindings.contains(binding)
    }

    pub fn insert(&mut self, binding: AclBinding) {
        self.by_principal
            .insert((binding.entry.principal.clone(), binding.clone()));
        self.bindings.insert(binding);
    }

    pub fn remove(&mut self, binding: &AclBinding) {
        self.by_principal
            .remove(&(binding.entry.principal.clone(), binding.clone()));
        self.bindings.remove(binding);
    }
}

fn pattern(resource_type: ResourceType, pattern_type: PatternType, name: &str) -> ResourcePattern {
    ResourcePattern {
        resource_type,
        pattern_type,
        name: name.into(),
    }
}

/// A value that sorts right before the ACLs with this pattern and principal.
fn lower_bound(pattern: ResourcePattern, principal: Principal) -> AclBinding {
    let entry = AccessControlEntry {
        principal,
        host: Arc::default(),
        operation: AclOperation::VALUES[0],
        permission_type: AclPermissionType::VALUES[0],
    };
    AclBinding { pattern, entry }
}
