//! Arguments that several mirror commands share.

use std::time::Duration;

use chronik_client::units::parse_duration;
use chronik_mirror::proto::{ImpliedSpec, MirrorSpec, NameFilter, TopicSelection};
use clap::{ArgGroup, Args};

/// The id of the group of all flags in [`SpecArgs`].
pub(super) const SPEC: &str = "spec";

// What a mirror copies.
#[derive(Debug, Default, PartialEq, Eq, Args)]
#[group(id = SPEC)]
pub(super) struct SpecArgs {
    /// Copy the topics whose whole name matches this regular expression, also those that are created
    /// later; may be repeated
    #[arg(long, value_name = "REGEX")]
    topics: Option<Vec<String>>,
    /// Leave out the topics that match this; may be repeated
    #[arg(long, value_name = "REGEX")]
    exclude_topics: Option<Vec<String>>,
    /// Copy the offsets of the groups that match this; may be repeated; '' copies none (default for a new
    /// mirror: all)
    #[arg(long, value_name = "REGEX")]
    groups: Option<Vec<String>>,
    /// Leave out the groups that match this; may be repeated
    #[arg(long, value_name = "REGEX")]
    exclude_groups: Option<Vec<String>>,
    /// Copy the ACLs (default for a new mirror: true)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    acls: Option<bool>,
    /// Copy the quotas
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    quotas: Option<bool>,
    /// Give topics at least the min.insync.replicas that they have at the source (default for a new mirror:
    /// true)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    min_insync_replicas: Option<bool>,
    /// Leave the ACLs and quotas of this principal alone, such as User:alice; may be repeated
    #[arg(long, value_name = "PRINCIPAL")]
    skip_principal: Option<Vec<String>>,
    /// Pass records that clients send to a mirror topic on to the source, so that producers can move before
    /// the promotion
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    forward_produce: Option<bool>,
    /// Replicas of new mirror topics (default: as at the source, within the nodes here, and at least
    /// default.replication.factor)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
}

impl SpecArgs {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The spec of a mirror that is created with these flags, and which of its parts are defaults. If the
    /// mirror is `running`, those stay as it has them, so that its command can be repeated after an upgrade.
    pub(super) fn for_new_mirror(self, running: Option<MirrorSpec>) -> (MirrorSpec, ImpliedSpec) {
        let implied = ImpliedSpec {
            groups: self.groups.is_none(),
            acls: self.acls.is_none(),
        };
        let (include, acls, min_insync_replicas) = match running {
            Some(it) => (
                it.groups.unwrap_or_default().include,
                it.acls,
                it.min_insync_replicas,
            ),
            None => (vec![".*".to_owned()], true, true),
        };
        let defaults = MirrorSpec {
            groups: Some(NameFilter {
                include,
                exclude: Vec::new(),
            }),
            acls,
            min_insync_replicas,
            ..MirrorSpec::default()
        };
        (self.apply_to(defaults), implied)
    }

    /// Replaces the parts of a spec that have a flag. An empty value clears a list.
    pub(super) fn apply_to(self, spec: MirrorSpec) -> MirrorSpec {
        let list = |given: Option<Vec<String>>, old| match given {
            Some(given) => given.into_iter().filter(|it| !it.is_empty()).collect(),
            None => old,
        };
        let filter = |include, exclude, old: Option<NameFilter>| {
            let old = old.unwrap_or_default();
            Some(NameFilter {
                include: list(include, old.include),
                exclude: list(exclude, old.exclude),
            })
        };
        let factor = self.replication_factor.map(u32::from);
        MirrorSpec {
            topics: filter(self.topics, self.exclude_topics, spec.topics),
            groups: filter(self.groups, self.exclude_groups, spec.groups),
            acls: self.acls.unwrap_or(spec.acls),
            quotas: self.quotas.unwrap_or(spec.quotas),
            min_insync_replicas: self.min_insync_replicas.unwrap_or(spec.min_insync_replicas),
            forward_produce: self.forward_produce.unwrap_or(spec.forward_produce),
            replication_factor: factor.or(spec.replication_factor),
            skipped_principals: list(self.skip_principal, spec.skipped_principals),
        }
    }
}

// Some topics of a mirror, or all.
#[derive(Debug, Args)]
pub(super) struct TopicArgs {
    /// Name of a topic; may be repeated
    #[arg(short, long, value_name = "TOPIC", value_delimiter = ',')]
    topic: Vec<String>,
    /// All topics
    #[arg(long, conflicts_with = "topic")]
    all: bool,
}

impl TopicArgs {
    /// For a command that must not mean all topics by default.
    pub(super) fn required() -> ArgGroup {
        ArgGroup::new("which").args(["topic", "all"]).required(true)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.topic.is_empty() && !self.all
    }

    /// All topics, unless some are named.
    pub(super) fn selection(&self) -> TopicSelection {
        TopicSelection {
            all: self.topic.is_empty(),
            names: self.topic.clone(),
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct WaitArgs {
    /// Wait until the records that the source has now are copied; exit code 1 if that takes too long, or
    /// if a topic is paused, has failed or can't be copied
    #[arg(long)]
    wait: bool,
    /// How long to wait
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_duration, requires = "wait")]
    timeout: Duration,
}

impl WaitArgs {
    /// `None` without `--wait`.
    pub(super) fn timeout(&self) -> Option<Duration> {
        self.wait.then_some(self.timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_mirror_copies_groups_acls_and_the_minimum_isr_and_a_running_one_stays() {
        let parts = |(spec, implied): (MirrorSpec, ImpliedSpec)| {
            let groups = spec.groups.unwrap().include.join(" ");
            (
                groups,
                [
                    spec.acls,
                    spec.min_insync_replicas,
                    implied.groups,
                    implied.acls,
                ],
            )
        };
        let plain = SpecArgs::default().for_new_mirror(None);
        assert_eq!(parts(plain), (".*".to_owned(), [true; 4]));
        let without = SpecArgs {
            groups: Some(vec![String::new()]),
            acls: Some(false),
            min_insync_replicas: Some(false),
            ..SpecArgs::default()
        };
        assert_eq!(
            parts(without.for_new_mirror(None)),
            (String::new(), [false; 4])
        );
        let repeated = SpecArgs::default().for_new_mirror(Some(MirrorSpec::default()));
        assert_eq!(parts(repeated), (String::new(), [false, false, true, true]));
    }

    #[test]
    fn only_the_parts_of_a_spec_that_have_a_flag_change() {
        let list = |text: &str| Some(vec![text.to_owned()]);
        let created = SpecArgs {
            topics: list(".*"),
            exclude_topics: list("tmp-.*"),
            groups: list("billing"),
            acls: Some(true),
            quotas: Some(true),
            replication_factor: Some(2),
            ..SpecArgs::default()
        };
        let created = created.apply_to(MirrorSpec::default());
        let altered = SpecArgs {
            exclude_topics: list(""),
            acls: Some(false),
            ..SpecArgs::default()
        };
        let expected = MirrorSpec {
            topics: Some(NameFilter {
                include: vec![".*".to_owned()],
                exclude: Vec::new(),
            }),
            acls: false,
            ..created.clone()
        };
        assert_eq!(altered.apply_to(created), expected);
    }
}
