//! Decides whether a client may do an operation, as Kafka's `StandardAuthorizer` does.
//!
//! The first of these rules that applies decides:
//! 1. A super user may do everything.
//! 2. An ACL that denies the operation.
//! 3. An ACL that allows it, or that allows an operation which implies it.
//! 4. If the resource has no ACL for any principal: `allow.everyone.if.no.acl.found`.
//! 5. Everything else is denied.
//!
//! In each rule, a group of the client counts like the client itself.

use std::fmt;
use std::net::IpAddr;

use super::acl::{
    AccessControlEntry, AclBinding, AclOperation, AclPermissionType, Acls, CLUSTER_NAME,
    HostPattern, PatternType, ResourcePattern, ResourceType, WILDCARD,
};
use super::{Groups, Principal};

/// The settings of the authorizer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AuthorizerConfig {
    /// `super.users`.
    pub super_users: Vec<Principal>,
    /// `allow.everyone.if.no.acl.found`.
    pub allow_everyone_if_no_acl_found: bool,
}

/// What a client wants to do an operation on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource<'a> {
    Topic(&'a str),
    Group(&'a str),
    Cluster,
    TransactionalId(&'a str),
}

impl<'a> Resource<'a> {
    pub fn resource_type(self) -> ResourceType {
        match self {
            Self::Topic(_) => ResourceType::Topic,
            Self::Group(_) => ResourceType::Group,
            Self::Cluster => ResourceType::Cluster,
            Self::TransactionalId(_) => ResourceType::TransactionalId,
        }
    }

    pub fn name(self) -> &'a str {
        match self {
            Self::Topic(name) | Self::Group(name) | Self::TransactionalId(name) => name,
            Self::Cluster => CLUSTER_NAME,
        }
    }
}

/// The rule that decides about an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule<'a> {
    SuperUser,
    Acl(&'a AclBinding),
    /// The resource has no ACL, and `allow.everyone.if.no.acl.found` is true.
    NoAclFound,
    DefaultDeny,
}

impl Rule<'_> {
    pub fn allows(self) -> bool {
        match self {
            Self::SuperUser | Self::NoAclFound => true,
            Self::Acl(binding) => binding.entry.permission_type == AclPermissionType::Allow,
            Self::DefaultDeny => false,
        }
    }
}

impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser => f.write_str("super.users"),
            Self::Acl(binding) => binding.fmt(f),
            Self::NoAclFound => f.write_str("allow.everyone.if.no.acl.found"),
            Self::DefaultDeny => f.write_str("no ACL allows it"),
        }
    }
}

/// Decides about the operations of one client.
#[derive(Debug, Clone, Copy)]
pub struct Authorizer<'a> {
    pub config: &'a AuthorizerConfig,
    pub acls: &'a Acls,
    pub principal: &'a Principal,
    pub groups: &'a Groups,
    pub address: IpAddr,
}

impl<'a> Authorizer<'a> {
    pub fn decide(self, operation: AclOperation, resource: Resource<'_>) -> Rule<'a> {
        let is_own = |it: &Principal| it == self.principal || self.groups.contains(it);
        if self.config.super_users.iter().any(is_own) {
            return Rule::SuperUser;
        }
        let mut patterns = (self.acls)
            .patterns_of(resource.resource_type(), resource.name())
            .peekable();
        if patterns.peek().is_none() && self.config.allow_everyone_if_no_acl_found {
            return Rule::NoAclFound;
        }
        self.deciding_acl(operation, patterns)
            .map_or(Rule::DefaultDeny, Rule::Acl)
    }

    /// Decides whether the client may do an operation on at least one topic. The topic need not
    /// exist.
    pub fn decide_for_any_topic(self, operation: AclOperation) -> Rule<'a> {
        // Only the ACLs of all topics apply to the empty name.
        let for_all = self.decide(operation, Resource::Topic(""));
        if for_all != Rule::DefaultDeny {
            return for_all;
        }
        let groups = self.groups.as_slice().iter().cloned();
        let own = self.users().chain(groups).flat_map(|principal| {
            // Topics come first in the order of ACLs.
            let bindings = self.acls.of_principal(principal);
            bindings.take_while(|it| it.pattern.resource_type == ResourceType::Topic)
        });
        let mut rules = own
            .filter(|it| Rule::Acl(it).allows() && self.applies(&it.entry, operation))
            .filter_map(|it| self.deciding_acl(operation, self.covering(&it.pattern)))
            .map(Rule::Acl);
        rules.find(|rule| rule.allows()).unwrap_or(for_all)
    }

    /// The patterns that include all resources of `pattern`.
    fn covering(self, pattern: &'a ResourcePattern) -> impl Iterator<Item = &'a ResourcePattern> {
        let including_name = self.acls.patterns_of(pattern.resource_type, &pattern.name);
        including_name.filter(move |other| {
            pattern.pattern_type == PatternType::Literal
                || other.pattern_type == PatternType::Prefixed
                || &*other.name == WILDCARD
        })
    }

    /// The first ACL of these patterns that denies the operation, or else the first that allows it.
    fn deciding_acl(
        self,
        operation: AclOperation,
        patterns: impl Iterator<Item = &'a ResourcePattern>,
    ) -> Option<&'a AclBinding> {
        let own = patterns.flat_map(|pattern| {
            let groups = self.acls.groups_with(pattern, self.groups).cloned();
            self.users()
                .chain(groups)
                .flat_map(move |it| self.acls.with_pattern(pattern.clone(), Some(it)))
        });
        own.filter(|binding| self.applies(&binding.entry, operation))
            .min_by_key(|binding| Rule::Acl(binding).allows())
    }

    /// The principals whose ACLs apply to the client, besides its groups.
    fn users(self) -> impl Iterator<Item = Principal> {
        [self.principal.clone(), Principal::user(WILDCARD)].into_iter()
    }

    /// Whether an entry of the client's principal is about this operation and the client's address.
    fn applies(self, entry: &AccessControlEntry, operation: AclOperation) -> bool {
        let is_allow = entry.permission_type == AclPermissionType::Allow;
        let has_operation = [operation, AclOperation::All].contains(&entry.operation)
            || (is_allow && implies(entry.operation, operation));
        has_operation && HostPattern::parse(&entry.host).is_some_and(|it| it.contains(self.address))
    }
}

/// Whether an ACL that allows one operation also allows another. One that denies implies nothing.
fn implies(allowed: AclOperation, wanted: AclOperation) -> bool {
    use AclOperation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    matches!(
        (allowed, wanted),
        (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
    )
}

#[cfg(test)]
mod tests;
