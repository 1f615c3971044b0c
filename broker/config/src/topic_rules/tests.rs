use chronik_base::ids::NodeId;
use chronik_core::metadata::testing::Cluster;
use chronik_core::metadata::{ClusterVersion, Command, ConfigResource};

use super::*;
use crate::check::{check_broker, check_topic};

/// Parses `name=value name=value`. `@` stands for the beginning of the rules' names.
fn overrides(text: &str) -> ConfigOverrides {
    let pairs = text
        .split_whitespace()
        .map(|it| it.split_once('=').unwrap());
    pairs
        .map(|(name, value)| (name.replace('@', PREFIX), value.to_owned()))
        .collect()
}

fn cluster_at(version: ClusterVersion, defaults: &str) -> (Settings, Arc<Image>) {
    let mut cluster = Cluster::at(version, 1);
    let changes = overrides(defaults).into_iter();
    cluster.done(Command::SetConfigs {
        resource: ConfigResource::BrokerDefault,
        changes: changes.map(|(name, value)| (name, Some(value))).collect(),
    });
    let settings = Settings::new(crate::load(None, [], []).unwrap());
    (settings, cluster.image())
}

fn rules<'a>(defaults: &str, topic: &'a str) -> TopicRules<'a> {
    let (settings, image) = cluster_at(ClusterVersion::NEWEST, defaults);
    settings.topic_rules(&image, topic)
}

fn layers(version: ClusterVersion, defaults: &str) -> Arc<ConfigLayers> {
    let (settings, image) = cluster_at(version, defaults);
    settings.layers(&image)
}

fn topic(partitions: usize, replicas: i32, configs: &str) -> NewTopic {
    NewTopic {
        name: "t".to_owned(),
        id: Cluster::topic_id(1),
        assignment: vec![(0..replicas).map(NodeId::new).collect(); partitions],
        configs: overrides(configs).into_iter().collect(),
    }
}

#[test]
fn a_new_topic_must_meet_each_rule_with_its_own_settings_or_the_defaults() {
    for (rule, good, bad) in [
        ("@min.replicas=3", topic(1, 3, ""), topic(1, 2, "")),
        ("@max.partitions=4", topic(4, 1, ""), topic(5, 1, "")),
        (
            "@min.insync.replicas=2",
            topic(1, 2, "min.insync.replicas=2"),
            topic(1, 3, "min.insync.replicas=1"),
        ),
        ("@min.insync.replicas=2", topic(1, 3, ""), topic(1, 2, "")),
        (
            "@min.insync.replicas=2 min.insync.replicas=2",
            topic(1, 2, ""),
            topic(1, 1, ""),
        ),
        (
            "@min.retention.ms=10",
            topic(1, 1, "retention.ms=10"),
            topic(1, 1, "retention.ms=9"),
        ),
        (
            "@min.retention.ms=10",
            topic(1, 1, "retention.ms=-1"),
            topic(1, 1, "retention.ms=0"),
        ),
        (
            "@max.retention.ms=10",
            topic(1, 1, "retention.ms=10"),
            topic(1, 1, "retention.ms=11"),
        ),
        (
            "@max.retention.ms=604800000",
            topic(1, 1, ""),
            topic(1, 1, "retention.ms=-1"),
        ),
        (
            "@max.retention.ms=604800000",
            topic(1, 1, ""),
            topic(1, 1, "cleanup.policy="),
        ),
        (
            "@max.retention.ms=10",
            topic(1, 1, "cleanup.policy=compact"),
            topic(1, 1, "cleanup.policy=compact,delete"),
        ),
        (
            "@min.retention.bytes=10",
            topic(1, 1, ""),
            topic(1, 1, "retention.bytes=9"),
        ),
        (
            "@max.retention.bytes=10",
            topic(1, 1, "retention.bytes=10"),
            topic(1, 1, "retention.bytes=-7"),
        ),
    ] {
        assert_eq!(rules(rule, "t").check_new(&good), Ok(()), "{rule}");
        let why = rules(rule, "t")
            .check_new(&bad)
            .expect_err(rule)
            .to_string();
        let name = rule.split('=').next().unwrap().replace('@', PREFIX);
        assert!(why.contains(&name), "{why}");
        assert_eq!(
            rules("", "t").check_new(&bad),
            Ok(()),
            "rules are off by default"
        );
    }
}

#[test]
fn a_refusal_has_all_reasons() {
    let rules = rules(
        "@min.replicas=3 @min.insync.replicas=1 @max.retention.ms=5",
        "t",
    );
    assert_eq!(rules.least_replicas(), 3);
    assert_eq!(
        rules
            .check_new(&topic(1, 2, "retention.ms=-1"))
            .unwrap_err()
            .to_string(),
        "Topic t would break the cluster's rules: the replication factor is 2, but must be at least 3 \
         (chronik.topic.rules.min.replicas); retention.ms is unlimited, but must be at most 5 \
         (chronik.topic.rules.max.retention.ms)."
    );
}

#[test]
fn a_topic_that_breaks_a_rule_may_change_unless_it_gets_worse() {
    let rules = rules(
        "@min.replicas=4 @min.insync.replicas=3 @min.retention.ms=100 @max.retention.ms=200",
        "t",
    );
    for (before, after, is_allowed) in [
        ("retention.ms=-1", "retention.ms=-1 segment.ms=5", true),
        ("retention.ms=-1", "retention.ms=900", true),
        ("retention.ms=900", "retention.ms=901", false),
        ("retention.ms=900", "", false),
        ("retention.ms=900", "retention.ms=99", false),
        ("retention.ms=50", "retention.ms=60", true),
        ("retention.ms=50", "retention.ms=49", false),
        ("cleanup.policy=compact", "cleanup.policy=delete", false),
        ("cleanup.policy=compact", "retention.ms=150", true),
        ("", "min.insync.replicas=2", true),
        ("min.insync.replicas=2", "", false),
    ] {
        let checked = rules.check_settings(&overrides(before), &overrides(after));
        assert_eq!(checked.is_ok(), is_allowed, "{before} to {after}");
    }
    for (before, after, is_allowed) in [
        (1, 1, true),
        (1, 2, true),
        (5, 4, true),
        (4, 3, false),
        (2, 1, false),
    ] {
        assert_eq!(rules.check_replicas(before, after).is_ok(), is_allowed);
    }
}

#[test]
fn internal_topics_and_those_on_the_list_are_exempt() {
    let defaults =
        "@max.partitions=1 @exempt=big,tmp.*,*-repartition chronik.schema.registry.enable=true";
    let is_exempt = |topic| rules(defaults, topic).check_partitions(2).is_ok();
    for topic in [
        "__consumer_offsets",
        "_schemas",
        "big",
        "tmp.a",
        "a-repartition",
    ] {
        assert!(is_exempt(topic), "{topic}");
    }
    for topic in ["__mine", "bigger", "a.tmp.b", "a-repartition-2"] {
        assert!(!is_exempt(topic), "{topic}");
    }
}

#[test]
fn the_defaults_of_topics_may_not_move_away_from_the_rules() {
    let check = |before: &str, after: &str, is_default| {
        check_topic_defaults(
            &layers(ClusterVersion::NEWEST, before),
            &overrides(after),
            is_default,
        )
        .is_ok()
    };
    let rule = "@max.retention.ms=100";
    assert!(check("", rule, true), "the default is older than the rule");
    assert!(check(rule, &format!("{rule} log.retention.ms=500"), true));
    assert!(!check(rule, &format!("{rule} log.retention.ms=-1"), true));
    assert!(!check(rule, "log.retention.ms=-1", false));
    assert!(
        check(rule, "log.retention.ms=-1", true),
        "the rule ends too"
    );
}

#[test]
fn rules_must_be_possible_and_the_same_on_all_nodes() {
    let newest = layers(ClusterVersion::NEWEST, "");
    let old = layers(ClusterVersion::INTEGRITY, "");
    let protection = "chronik.topic.deletion.protection=true";
    for (layers, settings, is_default, expected) in [
        (
            &newest,
            "@min.retention.ms=2 @max.retention.ms=1",
            true,
            "is more than",
        ),
        (
            &newest,
            "@min.retention.bytes=2 @max.retention.bytes=1",
            true,
            "is more than",
        ),
        (&newest, "@max.partitions=0", true, "at least 1"),
        (&newest, "@exempt=a*b", true, "\"a*b\""),
        (&newest, "@exempt=*a*", true, "\"*a*\""),
        (
            &newest,
            "@max.partitions=1",
            false,
            "only be set for all brokers",
        ),
        (&newest, protection, false, "only be set for all brokers"),
        (&old, "@max.partitions=1", true, "needs cluster version 6"),
        (&old, protection, true, "needs cluster version 6"),
    ] {
        let why = check_broker(layers, &overrides(settings), is_default).expect_err(settings);
        assert!(why.to_string().contains(expected), "{why}");
    }
    let protected = overrides("chronik.deletion.protection=true");
    let check = |layers| check_topic(layers, "t", &ConfigOverrides::new(), &protected).is_ok();
    assert!(check(&newest) && !check(&old));
}

#[test]
fn the_protection_is_described_only_where_it_is_set() {
    let is_listed = |defaults, own: Option<&'static str>| {
        let layers = layers(ClusterVersion::NEWEST, defaults);
        let entries = crate::describe::topic_entries(&layers, |name| {
            own.filter(|_| name == DELETION_PROTECTION)
        });
        entries
            .iter()
            .any(|it| it.definition.name == DELETION_PROTECTION)
    };
    assert!(!is_listed("", None));
    assert!(is_listed("", Some("false")));
    assert!(is_listed("chronik.topic.deletion.protection=true", None));
}
