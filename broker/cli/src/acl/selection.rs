//! The flags that describe ACLs: those to add, or those to list or to remove.

use std::collections::BTreeSet;

use chronik_base::security::Principal;
use chronik_base::security::acl::{
    AccessControlEntry, AclBinding, AclOperation, AclPermissionType, CLUSTER_NAME, PatternType,
    ResourcePattern, ResourceType, WILDCARD,
};
use clap::Args;

use chronik_server::admin::acls::operation;

#[derive(Debug, Args)]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct AclSelection {
    /// User:NAME, User:* for all users, or Group:NAME for a group in tokens; may be repeated
    #[arg(long, value_name = "PRINCIPAL", value_parser = Principal::parse_typed)]
    principal: Vec<Principal>,
    /// Name of a topic, or * for all; may be repeated
    #[arg(short, long, value_name = "NAME")]
    topic: Vec<String>,
    /// Name of a group, or * for all; may be repeated
    #[arg(short, long, value_name = "NAME")]
    group: Vec<String>,
    /// A transactional id, or * for all; may be repeated
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// The cluster itself
    #[arg(long)]
    cluster: bool,
    /// The names are prefixes
    #[arg(long)]
    prefixed: bool,
    /// Such as read, write, describe or all; may be repeated
    #[arg(long, value_name = "NAME[,…]", value_delimiter = ',', value_parser = operation)]
    operation: Vec<AclOperation>,
    /// What a producer needs: write, describe and create on --topic, write and describe on
    /// --transactional-id
    #[arg(long, requires = "topic", conflicts_with_all = ["operation", "cluster", "deny"])]
    producer: bool,
    /// What a consumer needs: read and describe on --topic, read on --group
    #[arg(long, requires_all = ["topic", "group"], conflicts_with_all = ["operation", "cluster", "deny"])]
    consumer: bool,
    /// The client's IP address or network, or * for all; may be repeated
    #[arg(long, value_name = "ADDRESS")]
    host: Vec<String>,
    /// ACLs that deny, instead of ACLs that allow
    #[arg(long)]
    deny: bool,
}

impl AclSelection {
    /// The ACLs to add: one for each principal, host, resource and operation.
    pub(super) fn bindings(&self) -> Result<BTreeSet<AclBinding>, String> {
        if self.principal.is_empty() {
            return Err("give a principal: --principal User:NAME".to_owned());
        }
        for principal in &self.principal {
            let group = Principal::group(principal.name());
            if principal.as_str().eq_ignore_ascii_case("Group:*") {
                return Err("groups have no wildcard: write User:* for all users".to_owned());
            } else if *principal != group && principal.as_str().eq_ignore_ascii_case(group.as_str())
            {
                return Err(format!("{principal} would match no client: write {group}"));
            }
        }
        if self.patterns().next().is_none() {
            return Err(
                "give a resource: --topic, --group, --transactional-id or --cluster".to_owned(),
            );
        }
        let every_host = [WILDCARD.to_owned()];
        let hosts = if self.host.is_empty() {
            &every_host[..]
        } else {
            &self.host
        };
        let mut bindings = BTreeSet::new();
        for pattern in self.patterns() {
            if pattern.pattern_type == PatternType::Prefixed && pattern.name.ends_with(WILDCARD) {
                return Err(format!("the prefix {} needs no *", pattern.name));
            }
            if pattern.resource_type == ResourceType::Topic
                && pattern.name.len() > 1
                && pattern.name.contains(WILDCARD)
            {
                return Err(format!(
                    "no topic can have the name {}; for a prefix use --prefixed, without *",
                    pattern.name
                ));
            }
            for operation in self.operations_to_add(pattern.resource_type)? {
                for (principal, host) in self
                    .principal
                    .iter()
                    .flat_map(|it| hosts.iter().map(move |host| (it, host)))
                {
                    let entry = AccessControlEntry {
                        principal: principal.clone(),
                        host: host.as_str().into(),
                        operation,
                        permission_type: self.permission_type(),
                    };
                    let binding = AclBinding {
                        pattern: pattern.clone(),
                        entry,
                    };
                    binding.validate().map_err(|why| why.to_string())?;
                    bindings.insert(binding);
                }
            }
        }
        Ok(bindings)
    }

    /// Whether `list` shows the ACL. A name also selects the wildcards and prefixes that include it,
    /// because they decide about the same requests.
    pub(super) fn lists(&self, acl: &AclBinding) -> bool {
        let includes = |it: &ResourcePattern| {
            it.resource_type == acl.pattern.resource_type && acl.pattern.matches(&it.name)
        };
        let is_principal =
            acl.entry.principal.is_wildcard() || fits(&self.principal, &acl.entry.principal);
        (self.fits_pattern(&acl.pattern)
            || !self.prefixed && self.patterns().any(|it| includes(&it)))
            && is_principal
            && self.fits_host_and_operation(acl)
            && (!self.deny || acl.entry.permission_type == AclPermissionType::Deny)
    }

    /// Whether `remove` removes the ACL. It removes an ACL that denies only with `--deny`, because
    /// that gives access.
    pub(super) fn removes(&self, acl: &AclBinding) -> bool {
        self.fits_pattern(&acl.pattern)
            && fits(&self.principal, &acl.entry.principal)
            && self.fits_host_and_operation(acl)
            && acl.entry.permission_type == self.permission_type()
    }

    /// Whether the flags name a principal or a resource.
    pub(super) fn is_specific(&self) -> bool {
        !self.principal.is_empty() || self.patterns().next().is_some()
    }

    fn fits_pattern(&self, pattern: &ResourcePattern) -> bool {
        if self.patterns().next().is_none() {
            return !self.prefixed || pattern.pattern_type == PatternType::Prefixed;
        }
        self.patterns().any(|it| it == *pattern)
    }

    fn fits_host_and_operation(&self, AclBinding { pattern, entry }: &AclBinding) -> bool {
        let is_operation = if self.producer || self.consumer {
            self.shortcut_operations(pattern.resource_type)
                .contains(&entry.operation)
        } else {
            fits(&self.operation, &entry.operation)
        };
        is_operation && fits(&self.host, &entry.host.to_string())
    }

    fn permission_type(&self) -> AclPermissionType {
        if self.deny {
            AclPermissionType::Deny
        } else {
            AclPermissionType::Allow
        }
    }

    fn patterns(&self) -> impl Iterator<Item = ResourcePattern> {
        let pattern_type = if self.prefixed {
            PatternType::Prefixed
        } else {
            PatternType::Literal
        };
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
        ];
        let named = named.into_iter().flat_map(move |(resource_type, names)| {
            names.iter().map(move |name| ResourcePattern {
                resource_type,
                pattern_type,
                name: name.as_str().into(),
            })
        });
        named.chain(self.cluster.then(|| ResourcePattern {
            resource_type: ResourceType::Cluster,
            pattern_type: PatternType::Literal,
            name: CLUSTER_NAME.into(),
        }))
    }

    /// The operations of `--producer` and `--consumer`, as in `kafka-acls`.
    fn shortcut_operations(&self, resource_type: ResourceType) -> Vec<AclOperation> {
        use AclOperation::{Create, Describe, Read, Write};
        let (producer, consumer): (&[_], &[_]) = match resource_type {
            ResourceType::Topic => (&[Write, Describe, Create], &[Read, Describe]),
            ResourceType::Group => (&[], &[Read]),
            ResourceType::TransactionalId => (&[Write, Describe], &[]),
            _ => (&[], &[]),
        };
        let producer = producer.iter().filter(|_| self.producer);
        producer
            .chain(consumer.iter().filter(|_| self.consumer))
            .copied()
            .collect()
    }

    /// Refuses operations that no request asks for on this type, because such an ACL has no effect.
    fn operations_to_add(&self, resource_type: ResourceType) -> Result<Vec<AclOperation>, String> {
        if self.producer || self.consumer {
            let operations = self.shortcut_operations(resource_type);
            return Some(operations).filter(|it| !it.is_empty()).ok_or_else(|| {
                "--group goes with --consumer, and --transactional-id with --producer".to_owned()
            });
        }
        let mut supported = resource_type.operations().to_vec();
        if resource_type == ResourceType::Cluster {
            // DeleteTopics asks for it, although Kafka does not list it.
            supported.push(AclOperation::Delete);
        }
        let is_supported = |it: &AclOperation| *it == AclOperation::All || supported.contains(it);
        if self.operation.is_empty() {
            return Err("give --operation, --producer or --consumer".to_owned());
        }
        if let Some(operation) = self.operation.iter().find(|it| !is_supported(it)) {
            let names: Vec<&str> = supported.iter().map(|it| it.name()).collect();
            return Err(format!(
                "a {resource_type} has no operation {operation}; it has {} and ALL",
                names.join(", ")
            ));
        }
        Ok(self.operation.clone())
    }
}

/// A flag that is not given fits every value.
fn fits<T: PartialEq>(wanted: &[T], value: &T) -> bool {
    wanted.is_empty() || wanted.contains(value)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Flags {
        #[command(flatten)]
        selection: AclSelection,
    }

    fn flags(text: &str) -> AclSelection {
        Flags::parse_from(["acl"].into_iter().chain(text.split_whitespace())).selection
    }

    fn lines<'a>(acls: impl IntoIterator<Item = &'a AclBinding>) -> Vec<String> {
        let line = |it: &AclBinding| {
            format!(
                "{} {} {}",
                it.entry.principal.name(),
                it.pattern.name,
                it.entry.operation
            )
        };
        acls.into_iter().map(line).collect()
    }

    #[test]
    fn the_shortcuts_add_what_kafkas_tool_adds() {
        let producer = flags("--principal User:a --producer --topic t --transactional-id x");
        assert_eq!(
            lines(&producer.bindings().unwrap()),
            [
                "a t WRITE",
                "a t CREATE",
                "a t DESCRIBE",
                "a x WRITE",
                "a x DESCRIBE"
            ]
        );
        let consumer = flags("--principal User:a --consumer --topic t --group g");
        assert_eq!(
            lines(&consumer.bindings().unwrap()),
            ["a t READ", "a t DESCRIBE", "a g READ"]
        );
    }

    #[test]
    fn an_acl_without_an_effect_is_refused() {
        for (text, why) in [
            ("--topic t --operation read", "--principal"),
            ("--principal User:a --operation read", "--topic"),
            ("--principal User:a --topic t", "--operation"),
            ("--principal Group:* --topic t --operation read", "User:*"),
            (
                "--principal group:a --topic t --operation read",
                "write Group:a",
            ),
            (
                "--principal User:a --group g --operation write",
                "no operation WRITE",
            ),
            (
                "--principal User:a --producer --topic t --group g",
                "--consumer",
            ),
            (
                "--principal User:a --topic t* --operation all",
                "--prefixed",
            ),
            (
                "--principal User:a --group * --prefixed --operation all",
                "needs no *",
            ),
            (
                "--principal User:a --cluster --operation all --host 10.0.0.0/99",
                "10.0.0.0/99",
            ),
        ] {
            let error = flags(text).bindings().unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }

    #[test]
    fn list_shows_what_applies_and_remove_takes_only_what_is_named() {
        let added = [
            "--principal User:a --topic orders --operation read,write",
            "--principal User:b --topic ord --prefixed --operation read",
            "--principal User:* --topic * --operation describe",
            "--principal User:a --topic orders --operation delete --deny",
            "--principal User:a --group orders --operation all --host ::1",
        ];
        let acls: Vec<AclBinding> = added
            .iter()
            .flat_map(|it| flags(it).bindings().unwrap())
            .collect();
        let listed = |text: &str| lines(acls.iter().filter(|it| flags(text).lists(it)));
        let removed = |text: &str| lines(acls.iter().filter(|it| flags(text).removes(it)));
        for text in added {
            assert_eq!(
                removed(text),
                lines(&flags(text).bindings().unwrap()),
                "{text}"
            );
        }
        assert_eq!(listed(""), lines(&acls));
        assert_eq!(listed("--topic orders"), lines(&acls[..5]));
        assert_eq!(listed("--principal User:b"), ["b ord READ", "* * DESCRIBE"]);
        assert_eq!(listed("--deny"), ["a orders DELETE"]);
        assert_eq!(
            removed("--topic orders"),
            ["a orders READ", "a orders WRITE"]
        );
        assert_eq!(removed("--principal User:b"), ["b ord READ"]);
        assert_eq!(removed("--topic orders --producer"), ["a orders WRITE"]);
    }
}
