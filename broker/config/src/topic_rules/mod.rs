//! The rules that a cluster sets for its topics, and the protection against deletion. They take the
//! place of Kafka's `CreateTopicPolicy` and `AlterConfigPolicy` (KIP-108, KIP-133).
//!
//! A rule refuses a change only if that makes the topic worse. So a topic that is older than a rule
//! stays usable, and can approach the rule in steps.

use std::fmt;
use std::sync::Arc;

use chronik_core::metadata::deletion_protection::{
    DEFAULT_DELETION_PROTECTION, DELETION_PROTECTION,
};
use chronik_core::metadata::topic_names::is_internal;
use chronik_core::metadata::{Capability, Image, MinInsync, NewTopic};

use super::check::ConfigOverrides;
use super::{BrokerConfig, ConfigLayers, Settings, TopicConfig};

/// How the names of the rules begin.
const PREFIX: &str = "chronik.topic.rules.";
/// A retention without a limit, which is more than any other.
const UNLIMITED: i64 = i64::MAX;

/// Why the cluster's rules forbid a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PolicyViolation(String);

/// The rules that apply to one topic.
pub struct TopicRules<'a> {
    topic: &'a str,
    layers: Arc<ConfigLayers>,
    /// The number of replicas that the topic has, and its minimum ISR. `None` if it does not exist.
    replication: Option<(usize, MinInsync)>,
    /// `None` if the topic is exempt.
    rules: Option<Arc<BrokerConfig>>,
}

impl Settings {
    pub fn topic_rules<'a>(&self, image: &Image, topic: &'a str) -> TopicRules<'a> {
        let rules = self.broker(image);
        let mut patterns = rules.chronik_topic_rules_exempt.iter();
        let is_exempt = is_internal(topic)
            || self.is_kept_by_registry(image, topic)
            || patterns.any(|pattern| matches(pattern, topic));
        TopicRules {
            topic,
            layers: self.layers(image),
            replication: (image.topic(topic))
                .map(|it| (it.replication_factor(), image.min_insync_replicas(&it.name))),
            rules: (!is_exempt).then_some(rules),
        }
    }

    /// Fails if the topic is protected against deletion.
    pub fn check_not_protected(&self, image: &Image, topic: &str) -> Result<(), PolicyViolation> {
        if self.topic(image, topic).chronik_deletion_protection {
            return Err(PolicyViolation(format!(
                "Topic {topic} is protected against deletion. To delete it, first set its \
                 {DELETION_PROTECTION} to false."
            )));
        }
        Ok(())
    }
}

impl TopicRules<'_> {
    /// The fewest replicas that a new topic may have.
    pub fn least_replicas(&self) -> usize {
        let bounds = self.rules.iter().flat_map(|rules| replica_bounds(rules));
        let least = bounds.filter_map(|(_, least)| least).max();
        least.map_or(1, |least| least as usize)
    }

    pub fn check_new(&self, topic: &NewTopic) -> Result<(), PolicyViolation> {
        let replicas = topic.assignment.iter().map(Vec::len).min();
        let overrides = topic.configs.iter().cloned().collect();
        self.check(|found, rules| {
            found.partitions(rules, topic.assignment.len());
            found.replicas(rules, None, replicas.unwrap_or(0));
            found.settings(rules, None, &self.config(&overrides, replicas));
        })
    }

    /// Checks the number of partitions after an increase.
    pub fn check_partitions(&self, partitions: usize) -> Result<(), PolicyViolation> {
        self.check(|found, rules| found.partitions(rules, partitions))
    }

    /// Checks a change of the number of a partition's replicas.
    pub fn check_replicas(&self, before: usize, after: usize) -> Result<(), PolicyViolation> {
        self.check(|found, rules| {
            found.replicas(rules, Some(before), after);
            if let Some((_, minimum)) = self.replication {
                let before = Some(minimum.value(before) as i64);
                found.minimum_isr(rules, before, minimum.value(after) as i64);
            }
        })
    }

    /// Checks a change of the settings that are set on the topic.
    pub fn check_settings(
        &self,
        before: &ConfigOverrides,
        after: &ConfigOverrides,
    ) -> Result<(), PolicyViolation> {
        self.check(|found, rules| {
            let replicas = self.replication.map(|(replicas, _)| replicas);
            let (before, after) = (self.config(before, replicas), self.config(after, replicas));
            found.settings(rules, Some(&before), &after);
        })
    }

    fn config(&self, overrides: &ConfigOverrides, replicas: Option<usize>) -> TopicConfig {
        let layers = replicas.map(|it| self.layers.with_replicas(it));
        (layers.as_ref().unwrap_or(&self.layers))
            .topic_config(|name| overrides.get(name).map(String::as_str))
    }

    fn check(
        &self,
        find: impl FnOnce(&mut Violations, &BrokerConfig),
    ) -> Result<(), PolicyViolation> {
        let mut found = Violations::default();
        if let Some(rules) = &self.rules {
            find(&mut found, rules);
        }
        found.into_result(format_args!("Topic {}", self.topic))
    }
}

/// Checks a change of dynamic broker settings, which changes the topics that have no values of their
/// own. With `is_default`, `overrides` are the defaults of all brokers. The rules after the change apply.
pub fn check_topic_defaults(
    layers: &ConfigLayers,
    overrides: &ConfigOverrides,
    is_default: bool,
) -> Result<(), PolicyViolation> {
    let (before, after) = layers.before_and_after(overrides, is_default);
    let mut found = Violations::default();
    found.settings(
        &after.broker_config(),
        Some(&before.topic_config(|_| None)),
        &after.topic_config(|_| None),
    );
    found.into_result("Topics with these defaults")
}

/// Whether this is a broker setting that must be the same on all nodes.
pub fn is_of_cluster(name: &str) -> bool {
    name.starts_with(PREFIX) || name == DEFAULT_DELETION_PROTECTION
}

/// Fails for a setting of this module while nodes of an earlier release may run. They would ignore it.
pub fn check_cluster_knows(layers: &ConfigLayers, name: &str) -> Result<(), String> {
    let needed = Capability::TopicRules.since();
    let is_too_old = layers.cluster_version().is_some_and(|it| it < needed);
    if is_too_old && (is_of_cluster(name) || name == DELETION_PROTECTION) {
        return Err(format!(
            "{name} needs cluster version {needed}; finish the upgrade first"
        ));
    }
    Ok(())
}

/// Fails for rules that no topic could meet, and for a pattern that could match no topic.
pub(super) fn check_rules(rules: &BrokerConfig) -> Result<(), String> {
    for (setting, least, most) in retention_bounds(rules) {
        if let Some((least, most)) = least.zip(most).filter(|(least, most)| least > most) {
            return Err(format!(
                "{PREFIX}min.{setting}={least} is more than {PREFIX}max.{setting}={most}"
            ));
        }
    }
    let is_valid = |pattern: &&String| {
        let name = pattern
            .strip_prefix('*')
            .or_else(|| pattern.strip_suffix('*'));
        let mut bytes = name.unwrap_or(pattern).bytes();
        bytes.all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
    };
    match rules
        .chronik_topic_rules_exempt
        .iter()
        .find(|it| !is_valid(it))
    {
        Some(pattern) => Err(format!(
            "{PREFIX}exempt has {pattern:?}, but needs names of topics, which may begin or end with *"
        )),
        None => Ok(()),
    }
}

fn matches(pattern: &str, topic: &str) -> bool {
    match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(end), _) => topic.ends_with(end),
        (None, Some(beginning)) => topic.starts_with(beginning),
        (None, None) => topic == pattern,
    }
}

/// The rules that need replicas. A partition with fewer replicas than its `min.insync.replicas` takes
/// writes with those that it has.
fn replica_bounds(rules: &BrokerConfig) -> [(&'static str, Option<i32>); 2] {
    [
        ("min.replicas", rules.chronik_topic_rules_min_replicas),
        (
            "min.insync.replicas",
            rules.chronik_topic_rules_min_insync_replicas,
        ),
    ]
}

/// Each setting of the retention, with its least and its highest value.
fn retention_bounds(rules: &BrokerConfig) -> [(&'static str, Option<i64>, Option<i64>); 2] {
    [
        (
            "retention.ms",
            rules.chronik_topic_rules_min_retention_ms,
            rules.chronik_topic_rules_max_retention_ms,
        ),
        (
            "retention.bytes",
            rules.chronik_topic_rules_min_retention_bytes,
            rules.chronik_topic_rules_max_retention_bytes,
        ),
    ]
}

/// What a topic keeps, in the order of `retention_bounds`. `None` if it is only compacted.
fn retention(config: &TopicConfig) -> Option<[i64; 2]> {
    let has = |policy: &str| config.cleanup_policy.iter().any(|it| it == policy);
    if has("delete") {
        let limits = [config.retention_ms, config.retention_bytes];
        Some(limits.map(|limit| if limit < 0 { UNLIMITED } else { limit }))
    } else {
        (!has("compact")).then_some([UNLIMITED; 2])
    }
}

/// A value before and after a change. There is none before if the topic is new.
#[derive(Clone, Copy)]
struct Change<'a> {
    what: &'a str,
    before: Option<i64>,
    after: i64,
}

/// The reasons against a change.
#[derive(Default)]
struct Violations(Vec<String>);

impl Violations {
    fn partitions(&mut self, rules: &BrokerConfig, partitions: usize) {
        let change = Change {
            what: "the number of partitions",
            before: None,
            after: partitions as i64,
        };
        let most = rules.chronik_topic_rules_max_partitions;
        self.at_most(change, "max.partitions", most.map(i64::from));
    }

    fn replicas(&mut self, rules: &BrokerConfig, before: Option<usize>, after: usize) {
        let change = Change {
            what: "the replication factor",
            before: before.map(|it| it as i64),
            after: after as i64,
        };
        let bounds = replica_bounds(rules).into_iter().rev();
        if let Some((rule, least)) = bounds.max_by_key(|(_, least)| *least) {
            self.at_least(change, rule, least.map(i64::from));
        }
    }

    fn minimum_isr(&mut self, rules: &BrokerConfig, before: Option<i64>, after: i64) {
        let change = Change {
            what: "min.insync.replicas",
            before,
            after,
        };
        let least = rules.chronik_topic_rules_min_insync_replicas;
        self.at_least(change, "min.insync.replicas", least.map(i64::from));
    }

    fn settings(
        &mut self,
        rules: &BrokerConfig,
        before: Option<&TopicConfig>,
        after: &TopicConfig,
    ) {
        let minimum = |it: &TopicConfig| i64::from(it.min_insync_replicas);
        self.minimum_isr(rules, before.map(minimum), minimum(after));
        let (before, Some(after)) = (before.and_then(retention), retention(after)) else {
            return;
        };
        for (index, (what, least, most)) in retention_bounds(rules).into_iter().enumerate() {
            let change = Change {
                what,
                before: before.map(|it| it[index]),
                after: after[index],
            };
            self.at_least(change, &format!("min.{what}"), least);
            self.at_most(change, &format!("max.{what}"), most);
        }
    }

    fn at_least(&mut self, change: Change<'_>, rule: &str, least: Option<i64>) {
        if let Some(least) = least.filter(|least| change.after < *least)
            && change.before.is_none_or(|before| change.after < before)
        {
            self.add(change, format_args!("at least {least} ({PREFIX}{rule})"));
        }
    }

    fn at_most(&mut self, change: Change<'_>, rule: &str, most: Option<i64>) {
        if let Some(most) = most.filter(|most| change.after > *most)
            && change.before.is_none_or(|before| change.after > before)
        {
            self.add(change, format_args!("at most {most} ({PREFIX}{rule})"));
        }
    }

    fn add(&mut self, Change { what, after, .. }: Change<'_>, bound: fmt::Arguments<'_>) {
        let value = match after {
            UNLIMITED => "unlimited".to_owned(),
            number => number.to_string(),
        };
        self.0
            .push(format!("{what} is {value}, but must be {bound}"));
    }

    fn into_result(self, subject: impl fmt::Display) -> Result<(), PolicyViolation> {
        if self.0.is_empty() {
            return Ok(());
        }
        let reasons = self.0.join("; ");
        Err(PolicyViolation(format!(
            "{subject} would break the cluster's rules: {reasons}."
        )))
    }
}

#[cfg(test)]
mod tests;
