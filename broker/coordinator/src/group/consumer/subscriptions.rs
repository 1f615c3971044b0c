//! What the members of a group ask for, summed up so that no heartbeat has to visit all members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_core::metadata::{Image, Topic};

use super::counts::Counts;
use crate::group::records::consumer::ConsumerMemberMetadata;

#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// The topics that members name, and those that match their regular expressions.
    pub topics: Counts<Arc<str>>,
    pub regexes: Counts<Arc<str>>,
    pub assignors: Counts<Arc<str>>,
    /// The topics of each regular expression.
    pub resolved: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>,
}

impl Subscriptions {
    pub(super) fn add(&mut self, member: &ConsumerMemberMetadata) {
        self.topics.add(&member.topics);
        self.regexes.add(regex_of(member));
        self.assignors.add(&member.assignor);
    }

    pub(super) fn remove(&mut self, member: &ConsumerMemberMetadata) {
        self.topics.remove(&member.topics);
        self.regexes.remove(regex_of(member));
        self.assignors.remove(&member.assignor);
    }

    pub(super) fn set_resolved(&mut self, regex: Arc<str>, topics: Option<BTreeSet<Arc<str>>>) {
        if let Some(former) = self.resolved.remove(&regex) {
            self.topics.remove(&former);
        }
        if let Some(topics) = topics {
            self.topics.add(&topics);
            self.resolved.insert(regex, topics);
        }
    }

    /// The existing topics that a member subscribes to, each once.
    pub(super) fn topics_of<'a>(
        &'a self,
        member: &'a ConsumerMemberMetadata,
        image: &'a Image,
    ) -> impl Iterator<Item = &'a Arc<Topic>> {
        static NO_TOPICS: BTreeSet<Arc<str>> = BTreeSet::new();
        let matching = self.resolved.get(&member.regex).unwrap_or(&NO_TOPICS);
        member
            .topics
            .union(matching)
            .filter_map(|name| image.topic(name))
    }
}

fn regex_of(member: &ConsumerMemberMetadata) -> Option<&Arc<str>> {
    Some(&member.regex).filter(|regex| !regex.is_empty())
}
