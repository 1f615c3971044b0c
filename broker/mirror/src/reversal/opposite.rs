//! Decides what the mirror in the other direction copies (mirroring rule 24). No I/O.

use chronik_coordinator::name_pattern::NameMatcher;

use crate::findings::line;
use crate::proto::{Mirror, MirrorPhase, MirrorSpec, TopicSelection};

/// So that a pattern stays within the size that nodes compile.
const NAMES_PER_PATTERN: usize = 20;

pub(super) fn is_active(mirror: &Mirror) -> bool {
    matches!(mirror.phase(), MirrorPhase::Running | MirrorPhase::Paused)
}

/// The spec for the old source. `existing` is its mirror of the same name, if it has one.
///
/// While some topics are still mirrored the old way, groups, ACLs, quotas and new topics belong to the
/// old source. So the opposite mirror then only names its topics.
pub(super) fn spec(
    forward: &Mirror,
    existing: Option<&Mirror>,
    topics: &TopicSelection,
) -> MirrorSpec {
    let forward = forward.spec.clone().unwrap_or_default();
    let own = existing.and_then(|it| it.spec.clone()).unwrap_or_default();
    if topics.all {
        // These two describe the cluster that the mirror runs in.
        return MirrorSpec {
            replication_factor: own.replication_factor,
            skipped_principals: own.skipped_principals,
            ..forward
        };
    }
    let mut spec = if existing.is_some_and(is_active) {
        own
    } else {
        MirrorSpec {
            forward_produce: forward.forward_produce,
            min_insync_replicas: forward.min_insync_replicas,
            ..MirrorSpec::default()
        }
    };
    let include = &mut spec.topics.get_or_insert_default().include;
    for names in topics.names.chunks(NAMES_PER_PATTERN) {
        // No other character of a topic's name is special.
        let pattern = names.join("|").replace('.', r"\.");
        if !include.contains(&pattern) {
            include.push(pattern);
        }
    }
    spec
}

/// Those of the topics that a spec includes. The forward mirror may have some that it has excluded since.
pub(super) fn included(spec: &MirrorSpec, topics: &[String]) -> Result<TopicSelection, String> {
    let filter = crate::spec::decode(spec.clone())?.topics;
    let matcher = NameMatcher::new(&filter).map_err(line)?;
    let mut names = topics.to_vec();
    names.retain(|name| matcher.matches(name));
    Ok(TopicSelection { all: false, names })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::NameFilter;

    #[test]
    fn mirror_rule_24_a_partial_reversal_mirrors_back_only_its_topics() {
        let filter = |pattern: &str| {
            Some(NameFilter {
                include: vec![pattern.to_owned()],
                exclude: vec![],
            })
        };
        let mirror = |spec: &MirrorSpec| Mirror {
            spec: Some(spec.clone()),
            phase: MirrorPhase::Running.into(),
            ..Default::default()
        };
        let everything = MirrorSpec {
            topics: filter(".*"),
            groups: filter(".*"),
            acls: true,
            ..Default::default()
        };
        let forward = mirror(&MirrorSpec {
            replication_factor: Some(5),
            ..everything.clone()
        });
        let some = TopicSelection {
            all: false,
            names: vec!["a.b".to_owned(), "c".to_owned()],
        };

        let partial = spec(&forward, None, &some);
        assert_eq!(
            partial,
            MirrorSpec {
                topics: filter(r"a\.b|c"),
                ..Default::default()
            }
        );
        assert_eq!(spec(&forward, Some(&mirror(&partial)), &some), partial);
        let promoted = ["a.b", "other", "c"].map(str::to_owned);
        assert_eq!(included(&partial, &promoted), Ok(some));
        let all = TopicSelection {
            all: true,
            names: vec![],
        };
        assert_eq!(spec(&forward, Some(&mirror(&partial)), &all), everything);
    }
}
