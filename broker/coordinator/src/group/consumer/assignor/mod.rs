//! The assignors of consumer groups: pure functions that give each partition of a subscribed topic
//! to one subscriber.

mod range;
#[cfg(test)]
mod tests;
mod uniform;

use std::collections::BTreeMap;

use chronik_base::ids::TopicId;
use chronik_config::BrokerConfig;

use crate::group::records::Assignment;

/// A topic and the number of its partitions.
type SizedTopic = (TopicId, i32);

/// A member, as an assignor sees it.
#[derive(Debug)]
pub(super) struct MemberSubscription<'a> {
    pub instance_id: Option<&'a str>,
    pub topics: Vec<SizedTopic>,
    /// Its last target. It may have partitions that are gone, or that another member has too.
    pub previous: &'a Assignment,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Assignor {
    Uniform,
    Range,
}

impl Assignor {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// The assignors that `group.consumer.assignors` names, also by Kafka's class names. Other Java
    /// classes are ignored. If none is left, both are enabled.
    pub(super) fn enabled(broker: &BrokerConfig) -> Vec<Self> {
        let named = |name: &String| match name
            .trim_start_matches("org.apache.kafka.coordinator.group.assignor.")
        {
            "uniform" | "UniformAssignor" => Some(Self::Uniform),
            "range" | "RangeAssignor" => Some(Self::Range),
            _ => None,
        };
        let enabled: Vec<_> = broker
            .group_consumer_assignors
            .iter()
            .filter_map(named)
            .collect();
        if enabled.is_empty() {
            vec![Self::Uniform, Self::Range]
        } else {
            enabled
        }
    }

    /// The target assignments, in the order of `members`.
    pub(super) fn assign(self, members: &[MemberSubscription<'_>]) -> Vec<Assignment> {
        match self {
            Self::Uniform => uniform::assign(members),
            Self::Range => range::assign(members),
        }
    }
}

/// The subscribers of each topic, as ascending indexes into `members`.
fn subscribers_by_topic(members: &[MemberSubscription<'_>]) -> BTreeMap<SizedTopic, Vec<usize>> {
    let mut subscribers: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        for topic in &member.topics {
            subscribers.entry(*topic).or_default().push(index);
        }
    }
    subscribers
}
