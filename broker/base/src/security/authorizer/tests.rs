//! Compares the authorizer, and the lookups of ACLs, with a model that visits all ACLs.

use std::net::Ipv4Addr;

use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::security::acl::testing::acl;
use crate::security::acl::{AclBindingFilter, PatternFilter};

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));
/// The hosts that include `ADDRESS`.
const OWN_HOSTS: [&str; 3] = ["*", "10.0.0.1", "10.0.0.0/24"];
/// Few letters, so that names are often prefixes of each other. Two share their first byte.
const NAME: &str = "[aäö]{1,3}";

fn set_of(bindings: impl IntoIterator<Item = AclBinding>) -> Acls {
    let mut acls = Acls::default();
    bindings.into_iter().for_each(|it| acls.insert(it));
    acls
}

/// Asks about alice, who is in the groups b, d and e.
fn ask<T>(acls: &Acls, allow_everyone: bool, question: impl FnOnce(Authorizer<'_>) -> T) -> T {
    let config = AuthorizerConfig {
        super_users: vec![Principal::user("admin"), Principal::group("admins")],
        allow_everyone_if_no_acl_found: allow_everyone,
    };
    let principal = &Principal::user("alice");
    question(Authorizer {
        config: &config,
        acls,
        principal,
        groups: &Groups::new(&["e", "b", "d", "b"]).unwrap(),
        address: ADDRESS,
    })
}

fn model(
    acls: &[AclBinding],
    allow_everyone: bool,
    operation: AclOperation,
    resource: Resource<'_>,
) -> bool {
    let of_resource = acls.iter().filter(|it| {
        it.pattern.resource_type == resource.resource_type() && it.pattern.matches(resource.name())
    });
    let has = |permission: &str, operations: &[&str]| {
        of_resource.clone().any(|AclBinding { entry, .. }| {
            ["User:alice", "User:*", "Group:b", "Group:d", "Group:e"]
                .contains(&entry.principal.as_str())
                && OWN_HOSTS.contains(&&*entry.host)
                && entry.permission_type.name() == permission
                && operations.contains(&entry.operation.name())
        })
    };
    let own = ["ALL", operation.name()];
    let implying: &[&str] = match operation.name() {
        "DESCRIBE" => &["READ", "WRITE", "DELETE", "ALTER"],
        "DESCRIBE_CONFIGS" => &["ALTER_CONFIGS"],
        _ => &[],
    };
    let is_open = allow_everyone && of_resource.clone().count() == 0;
    !has("DENY", &own) && (has("ALLOW", &own) || has("ALLOW", implying) || is_open)
}

fn any_acl() -> impl Strategy<Value = AclBinding> {
    let parts = (
        "allow|allow|deny",
        "alice|alice|alic|alice2|\\*|@[a-f]|@[a-f]|@[a-f]|@alice|@\\*|b",
        select(&["*", "*", "10.0.0.1", "10.0.0.0/24", "10.0.0.2", "::1"][..]),
        prop_oneof![Just(AclOperation::Write), select(AclOperation::VALUES)],
        "topic|topic|group",
        "[aäö]{1,3}\\*?|[aäö]{1,2}\\*?|[aäö]{1,2}\\*|\\*",
    );
    parts.prop_map(|(permission, user, host, operation, kind, name)| {
        acl(&format!(
            "{permission} {user} {host} {operation} {kind} {name}"
        ))
    })
}

fn any_filter() -> impl Strategy<Value = AclBindingFilter> {
    let parts = (
        prop::option::of(select(&[ResourceType::Topic, ResourceType::Group][..])),
        prop::option::of("[aäö]{0,3}|\\*"),
        1..=4_i8,
        prop::option::of("User:alice|User:\\*|alice"),
        prop::option::weighted(0.2, select(AclOperation::VALUES)),
    );
    parts.prop_map(
        |(resource_type, name, pattern, principal, operation)| AclBindingFilter {
            resource_type,
            name,
            pattern: PatternFilter::from_code(pattern).unwrap(),
            principal,
            operation,
            ..AclBindingFilter::default()
        },
    )
}

proptest! {
    #[test]
    fn decisions_are_those_of_the_model(
        bindings in prop::collection::vec(any_acl(), 0..30),
        allow_everyone: bool,
        name in NAME,
    ) {
        let acls = set_of(bindings.clone());
        for &operation in AclOperation::VALUES {
            for resource in [Resource::Topic(&name), Resource::Group(&name), Resource::Topic("*")] {
                let allows = ask(&acls, allow_everyone, |it| it.decide(operation, resource).allows());
                let expected = model(&bindings, allow_everyone, operation, resource);
                prop_assert_eq!(allows, expected, "{} on {:?}", operation, resource);
            }
        }
    }

    #[test]
    fn any_topic_is_allowed_if_a_name_for_one_exists(
        bindings in prop::collection::vec(any_acl(), 0..10),
        allow_everyone: bool,
    ) {
        let (acls, write) = (set_of(bindings.clone()), AclOperation::Write);
        // No ACL has the letter z, so these names stand for all others.
        let names = bindings.iter().map(|it| it.pattern.name.replace('*', "z"));
        let names = names.flat_map(|name| [format!("{name}z"), name]);
        let expected = (names.chain(["z".to_owned()]))
            .any(|name| model(&bindings, allow_everyone, write, Resource::Topic(&name)));
        let allows = ask(&acls, allow_everyone, |it| it.decide_for_any_topic(write).allows());
        prop_assert_eq!(allows, expected);
    }

    #[test]
    fn a_filter_finds_what_a_scan_finds(
        bindings in prop::collection::vec(any_acl(), 0..60),
        filter in any_filter(),
    ) {
        let mut acls = set_of(bindings.clone());
        bindings.iter().step_by(4).for_each(|it| acls.remove(it));
        let scanned: Vec<_> = acls.iter().filter(|it| filter.matches(it)).collect();
        prop_assert_eq!(acls.matching(&filter).collect::<Vec<_>>(), scanned);
    }
}

#[test]
fn the_rule_names_what_has_decided() {
    let acls = set_of(
        [
            "allow alice * all topic t*",
            "deny * 10.0.0.1 write topic t",
        ]
        .map(acl),
    );
    let rule = |allow_everyone, operation, topic| {
        ask(&acls, allow_everyone, |it| {
            it.decide(operation, Resource::Topic(topic)).to_string()
        })
    };
    let (read, write) = (AclOperation::Read, AclOperation::Write);
    assert_eq!(
        rule(true, read, "t"),
        "ALLOW User:alice from * to ALL TOPIC:PREFIXED:t"
    );
    assert_eq!(
        rule(true, write, "t"),
        "DENY User:* from 10.0.0.1 to WRITE TOPIC:LITERAL:t"
    );
    assert_eq!(rule(true, write, "u"), "allow.everyone.if.no.acl.found");
    assert_eq!(rule(false, write, "u"), "no ACL allows it");
    ask(&acls, false, |alice| {
        let principal = &Principal::user("admin");
        let rule = Authorizer { principal, ..alice }.decide(write, Resource::Topic("t"));
        assert_eq!(rule, Rule::SuperUser);
        for (group, is_super_user) in [("admins", true), ("admin", false)] {
            let groups = &Groups::new(&[group]).unwrap();
            let rule = Authorizer { groups, ..alice }.decide(write, Resource::Topic("t"));
            assert_eq!(rule == Rule::SuperUser, is_super_user);
        }
    });
}

/// With a scan for each question, this would be billions of comparisons.
#[test]
fn a_hundred_thousand_acls_are_not_scanned() {
    let bindings = (0..50_000).flat_map(|index| {
        [
            acl(&format!("allow alice * read topic t{index}-*")),
            acl(&format!("allow user{index} * write topic *")),
        ]
    });
    let acls = set_of(bindings);
    for index in (0..50_000).step_by(5) {
        let name = format!("t{index}-orders");
        let allows = |operation| {
            ask(&acls, false, |it| {
                it.decide(operation, Resource::Topic(&name)).allows()
            })
        };
        assert!(allows(AclOperation::Read) && !allows(AclOperation::Write));
        let filter = AclBindingFilter::exactly(&acl(&format!("allow user{index} * write topic *")));
        assert_eq!(acls.candidates(&filter).count(), 1);
    }
}

#[test]
fn many_groups_are_found_among_the_acls_of_many_others() {
    let bindings = (0..2000).map(|index| acl(&format!("allow @{} * read topic t", index * 3)));
    let acls = set_of(bindings);
    let names: Vec<String> = (0..256).map(|index| (index * 7).to_string()).collect();
    let groups = Groups::new(&names).unwrap();
    let found = acls.groups_with(&acls.iter().next().unwrap().pattern, &groups);
    let mut found: Vec<usize> = found.map(|it| it.name().parse().unwrap()).collect();
    found.sort_unstable();
    assert_eq!(found, (0..256 * 7).step_by(21).collect::<Vec<_>>());
}
