//! A mirror's spec in requests and responses.

use chronik_base::security::Principal;
use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::mirror::{MirrorSpec, NameFilter};
use chronik_core::metadata::{Capability, Image};

use crate::findings::line;
use crate::proto;

/// Every node compiles them, and matches them against each name.
const MAX_PATTERNS: usize = 1000;

/// Checks a spec. The error says what is wrong.
pub(crate) fn decode(spec: proto::MirrorSpec) -> Result<MirrorSpec, String> {
    let filter = |filter: Option<proto::NameFilter>| {
        let proto::NameFilter { include, exclude } = filter.unwrap_or_default();
        NameFilter { include, exclude }
    };
    let replication_factor = spec.replication_factor.map(u16::try_from).transpose();
    let spec = MirrorSpec {
        topics: filter(spec.topics),
        groups: filter(spec.groups),
        copies_acls: spec.acls,
        requires_acls: spec.acls,
        copies_quotas: spec.quotas,
        copies_min_insync_replicas: spec.min_insync_replicas,
        forwards_produce: spec.forward_produce,
        replication_factor: replication_factor
            .map_err(|_| "the replication factor is too large")?,
        skipped_principals: spec.skipped_principals,
    };
    spec.check().map_err(line)?;
    for filter in [&spec.topics, &spec.groups] {
        if filter.include.len() + filter.exclude.len() > MAX_PATTERNS {
            return Err(format!(
                "topics and groups can have {MAX_PATTERNS} patterns each; join them with |"
            ));
        }
        NameMatcher::new(filter).map_err(line)?;
    }
    for principal in &spec.skipped_principals {
        principal.parse::<Principal>().map_err(line)?;
    }
    Ok(spec)
}

/// The spec as the mirror of this name gets it: without what the cluster's version lacks. An existing
/// mirror for which copying ACLs is optional keeps it optional.
pub(crate) fn effective(mut spec: MirrorSpec, image: &Image, name: &str) -> MirrorSpec {
    let running = image.mirror(name).filter(|it| it.is_active());
    if let Some(running) = running.filter(|it| it.spec.copies_acls) {
        spec.requires_acls &= running.spec.requires_acls;
    }
    if !image.supports(Capability::MirrorProtection) {
        (spec.requires_acls, spec.copies_min_insync_replicas) = (false, false);
    }
    spec
}

pub(crate) fn encode(spec: &MirrorSpec) -> proto::MirrorSpec {
    let filter = |filter: &NameFilter| proto::NameFilter {
        include: filter.include.clone(),
        exclude: filter.exclude.clone(),
    };
    proto::MirrorSpec {
        topics: Some(filter(&spec.topics)),
        groups: Some(filter(&spec.groups)),
        acls: spec.copies_acls,
        quotas: spec.copies_quotas,
        min_insync_replicas: spec.copies_min_insync_replicas,
        forward_produce: spec.forwards_produce,
        replication_factor: spec.replication_factor.map(u32::from),
        skipped_principals: spec.skipped_principals.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spec_is_checked_and_comes_back_as_it_was_given() {
        let filter = |pattern: &str| {
            Some(proto::NameFilter {
                include: vec![pattern.to_owned()],
                exclude: vec![],
            })
        };
        let valid = proto::MirrorSpec {
            topics: filter("a.*"),
            groups: filter("g"),
            acls: true,
            min_insync_replicas: true,
            replication_factor: Some(3),
            skipped_principals: vec!["User:alice".to_owned()],
            ..Default::default()
        };
        assert_eq!(encode(&decode(valid.clone()).unwrap()), valid);
        for invalid in [
            proto::MirrorSpec {
                groups: filter("("),
                ..valid.clone()
            },
            proto::MirrorSpec {
                replication_factor: Some(0),
                ..valid.clone()
            },
            proto::MirrorSpec {
                replication_factor: Some(65_539),
                ..valid.clone()
            },
            proto::MirrorSpec {
                skipped_principals: vec!["alice".to_owned()],
                ..valid.clone()
            },
        ] {
            assert!(decode(invalid.clone()).is_err(), "{invalid:?}");
        }
    }
}
