//! Decides that a topic was deleted or created again at the source (mirroring rule 12). No I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_base::ids::TopicId;
use chronik_core::metadata::Topic;
use chronik_core::metadata::mirror::{MirrorTopic, TopicFailure};
use tokio::time::Instant;

use super::topics::original;
use crate::source_admin::SourceCluster;

/// What has happened to a topic, according to the brokers that were asked for it by name. A broker may
/// have old metadata, so most of the `brokers` must say so, and none may still have the topic.
pub(crate) fn fate(
    views: &[SourceCluster],
    brokers: usize,
    topic: &Topic,
    state: &MirrorTopic,
) -> Option<TopicFailure> {
    if views
        .iter()
        .any(|view| original(view, topic, state).is_some())
    {
        return None;
    }
    let name = &*topic.name;
    let others = views
        .iter()
        .filter(|view| view.topics.contains_key(name))
        .count();
    let missing = views.iter().filter(|view| view.lacks(name)).count();
    let failure = if others > 0 {
        TopicFailure::Recreated
    } else {
        TopicFailure::Deleted
    };
    (2 * (others + missing) > brokers).then_some(failure)
}

/// Since when topics have seemed to be gone. All brokers of a source that is starting may lack one.
#[derive(Debug, Default)]
pub(super) struct MissingTopics(BTreeMap<TopicId, Instant>);

impl MissingTopics {
    /// Replaces the topics, and returns those that have been missing for at least `delay`.
    pub(super) fn confirm(
        &mut self,
        mut gone: Vec<(TopicId, TopicFailure)>,
        now: Instant,
        delay: Duration,
    ) -> Vec<(TopicId, TopicFailure)> {
        let since = |id: &TopicId| self.0.get(id).copied().unwrap_or(now);
        self.0 = gone.iter().map(|(id, _)| (*id, since(id))).collect();
        gone.retain(|(id, _)| now.duration_since(self.0[id]) >= delay);
        gone
    }
}
