//! Decides how many replicas a mirror topic gets, and says where the source has more (mirroring
//! rule 13). No I/O.

use chronik_config::Settings;
use chronik_core::metadata::Image;
use chronik_core::metadata::mirror::MirrorSpec;

use crate::findings::{some_of, warning};
use crate::proto::Finding;
use crate::source_admin::{SourceCluster, SourceTopic};

/// Of a new mirror topic.
pub(crate) fn replication_factor(
    image: &Image,
    settings: &Settings,
    spec: &MirrorSpec,
    name: &str,
    original: &SourceTopic,
) -> usize {
    let like_source = || {
        let default = settings.broker(image).default_replication_factor.max(0) as usize;
        let nodes = image.nodes_for_replicas().count();
        let least = settings.topic_rules(image, name).least_replicas();
        original.replicas.min(nodes).max(default).max(least)
    };
    spec.replication_factor
        .map_or_else(like_source, usize::from)
}

/// Names those of these topics that have fewer replicas here than at the source, or would get fewer.
pub(crate) fn fewer_replicas<'a>(
    image: &Image,
    settings: &Settings,
    spec: &MirrorSpec,
    source: &SourceCluster,
    names: impl IntoIterator<Item = &'a str>,
) -> Option<Finding> {
    let fewer = names.into_iter().filter_map(|name| {
        let original = source.topics.get(name)?;
        let here = match image.topic(name) {
            Some(topic) => topic.partitions.iter().map(|it| it.target().len()).min()?,
            None => replication_factor(image, settings, spec, name, original),
        };
        let there = original.replicas;
        (here < there).then(|| format!("{name} ({here} of {there})"))
    });
    let fewer = some_of(fewer);
    (!fewer.is_empty()).then(|| {
        let message = format!(
            "there are fewer here than at the source for {fewer}; to add some, see: chronik topic reassign"
        );
        warning("replicas", message)
    })
}
