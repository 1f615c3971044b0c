//! Protects topics against deletion.
//!
//! The node that gets a request checks the protection, but its image may be old. So the state refuses
//! the command too.

use std::sync::Arc;

use chronik_base::ids::TopicId;

use super::{Capability, ConfigResource, Image, Refused};

/// The setting of a topic.
pub const DELETION_PROTECTION: &str = "chronik.deletion.protection";
/// The broker setting for topics that don't set it.
pub const DEFAULT_DELETION_PROTECTION: &str = "chronik.topic.deletion.protection";

impl Image {
    /// Fails if the dynamic settings protect the topic.
    pub(super) fn check_not_protected(&self, id: TopicId) -> Result<(), Refused> {
        let topic = self.topic_by_id(id).ok_or(Refused::UnknownTopic)?;
        let resource = ConfigResource::Topic(Arc::clone(&topic.name));
        let is_protected = self
            .config(&resource, DELETION_PROTECTION)
            .or_else(|| self.config(&ConfigResource::BrokerDefault, DEFAULT_DELETION_PROTECTION))
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        if is_protected && self.supports(Capability::TopicRules) {
            return Err(Refused::TopicProtected);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::testing::Cluster;
    use crate::metadata::{ClusterVersion, Command};

    fn refusal(
        version: ClusterVersion,
        own: Option<&str>,
        default: Option<&str>,
    ) -> Option<Refused> {
        let mut cluster = Cluster::at(version, 1);
        cluster.create("t", 1, &[&[0]], 1);
        for (resource, name, value) in [
            (ConfigResource::Topic("t".into()), DELETION_PROTECTION, own),
            (
                ConfigResource::BrokerDefault,
                DEFAULT_DELETION_PROTECTION,
                default,
            ),
        ] {
            let changes = vec![(name.to_owned(), value.map(str::to_owned))];
            cluster.done(Command::SetConfigs { resource, changes });
        }
        let refused = cluster
            .apply(Command::DeleteTopic(Cluster::topic_id(1)))
            .refused();
        assert_eq!(cluster.image().topic("t").is_some(), refused.is_some());
        refused
    }

    #[test]
    fn a_command_from_a_node_with_an_old_image_deletes_no_protected_topic() {
        let protected = Some(Refused::TopicProtected);
        for (own, default, expected) in [
            (None, None, None),
            (Some(" TRUE "), None, protected),
            (Some("true"), Some("false"), protected),
            (None, Some("true"), protected),
            (Some("false"), Some("true"), None),
        ] {
            assert_eq!(refusal(ClusterVersion::NEWEST, own, default), expected);
            // Nodes of earlier releases would delete it.
            assert_eq!(refusal(ClusterVersion::INTEGRITY, own, default), None);
        }
    }
}
