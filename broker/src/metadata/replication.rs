//! How many replicas a topic gets, and how many of them acks=all needs, unless settings say so.

use std::sync::Arc;

use super::capability::Capability;
use super::command::{Command, NewTopic};
use super::image::Image;
use super::topology::ConfigResource;

/// The number of replicas of a topic, in a cluster that has so many nodes.
pub const DEFAULT_REPLICAS: usize = 3;

/// The setting for how many in-sync replicas acks=all needs.
pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

/// A topic's `min.insync.replicas`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MinInsync {
    Set(usize),
    /// 2 from three replicas on. With two replicas it is 1, or no node could be restarted.
    Default,
}

impl MinInsync {
    /// The value of the setting, for a partition with so many replicas.
    pub fn value(self, replicas: usize) -> usize {
        match self {
            Self::Set(value) => value,
            Self::Default if replicas >= DEFAULT_REPLICAS => 2,
            Self::Default => 1,
        }
    }

    /// How many of these replicas acks=all needs, which is never more than there are.
    pub fn of(self, replicas: usize) -> usize {
        self.value(replicas).min(replicas).max(1)
    }
}

impl Image {
    /// A topic's `min.insync.replicas`: the topic's dynamic setting, or else the dynamic default of
    /// the brokers. The partition's leader must use the same value.
    pub fn min_insync_replicas(&self, topic: &Arc<str>) -> MinInsync {
        let resource = ConfigResource::Topic(Arc::clone(topic));
        self.min_insync_replicas_with(self.config(&resource, MIN_INSYNC_REPLICAS))
    }

    /// The same for a topic that has this value as its own setting.
    pub fn min_insync_replicas_with(&self, own: Option<&str>) -> MinInsync {
        let parse = |value: &str| value.trim().parse::<usize>().ok();
        let default = || self.config(&ConfigResource::BrokerDefault, MIN_INSYNC_REPLICAS);
        match own.and_then(parse).or_else(|| default().and_then(parse)) {
            Some(value) => MinInsync::Set(value),
            None if self.supports(Capability::DefaultReplication) => MinInsync::Default,
            None => MinInsync::Set(1),
        }
    }

    /// The number of replicas of a new topic. Nodes that are down count, because they will return.
    pub fn default_replicas(&self) -> usize {
        self.nodes_for_replicas()
            .take(DEFAULT_REPLICAS)
            .count()
            .max(1)
    }

    /// The command that creates a topic. If it `has_default_replicas`, and the cluster is too small for
    /// [`DEFAULT_REPLICAS`], it gets the others when nodes join.
    pub fn creation_of(&self, topic: NewTopic, has_default_replicas: bool) -> Command {
        let is_narrow = (topic.assignment.iter()).any(|it| it.len() < DEFAULT_REPLICAS);
        if has_default_replicas && is_narrow && self.supports(Capability::DefaultReplication) {
            Command::CreateNarrowTopic(topic)
        } else {
            Command::CreateTopic(topic)
        }
    }

    /// Clusters before [`Capability::DefaultReplication`] stored a minimum of 1 if none was configured.
    /// This removes it. A node that is configured with it stores it again.
    pub(super) fn forget_implied_minimum(&mut self) {
        let resource = ConfigResource::BrokerDefault;
        if self.config(&resource, MIN_INSYNC_REPLICAS) != Some("1") {
            return;
        }
        let settings = Arc::make_mut(self.configs.entry(resource.clone()).or_default());
        settings.remove(MIN_INSYNC_REPLICAS);
        if settings.is_empty() {
            self.configs.remove(&resource);
        }
    }
}
