//! How many replicas each node can hold, and so how large the metadata may get. A node publishes its own limit, because it follows its
//! memory. Commands that create partitions are checked when they are applied, so concurrent ones
//! can't exceed a limit together.

use std::collections::BTreeMap;

use chronik_base::ids::NodeId;
use chronik_base::security::quota::QuotaAlteration;
use chronik_base::security::scram::ScramAlteration;

use super::command::Command;
use super::image::Image;
use super::outcome::Refused;
use super::topology::ConfigResource;

/// Each node holds the metadata of all partitions. So the cluster may have only so many partitions
/// for each replica that the smallest node may hold.
const PARTITIONS_PER_REPLICA: u64 = 8;
/// The same for ACLs, credentials, quotas, and the settings of other things than topics.
const ENTRIES_PER_REPLICA: u64 = 4;

impl Image {
    /// `chronik.max.replicas` of a node. `None` until it has published that.
    pub fn replica_limit(&self, node: NodeId) -> Option<u32> {
        self.replica_limits.get(&node).copied()
    }

    /// The most replicas that a plan may give a node.
    pub(super) fn max_replicas(&self, node: NodeId) -> usize {
        (self.replica_limit(node)).map_or(usize::MAX, |max| max as usize)
    }

    /// The number of replicas on each node that has any.
    pub fn replicas_by_node(&self) -> BTreeMap<NodeId, u64> {
        let mut counts = BTreeMap::new();
        for (_, partition) in self.partitions() {
            for node in &partition.replicas {
                *counts.entry(*node).or_default() += 1;
            }
        }
        counts
    }

    /// The nodes that can't take `count` more replicas.
    pub(super) fn nodes_without_room(&self, count: u64) -> Vec<NodeId> {
        if self.has_room_everywhere(count) {
            return Vec::new();
        }
        let held = self.replicas_by_node();
        let limits = self.replica_limits.iter();
        limits
            .filter(|(node, max)| held.get(*node).unwrap_or(&0) + count > u64::from(**max))
            .map(|(node, _)| *node)
            .collect()
    }

    /// Fails if the nodes can't hold new partitions with these replicas.
    pub fn check_room(&self, assignment: &[Vec<NodeId>]) -> Result<(), Refused> {
        let count = assignment.len() as u64;
        if self.has_room_everywhere(count) {
            return Ok(());
        }
        let mut added: BTreeMap<NodeId, u64> = BTreeMap::new();
        for node in assignment.iter().flatten() {
            *added.entry(*node).or_default() += 1;
        }
        let held = self.replicas_by_node();
        let partitions = self.total_partitions() + count;
        for (&node, &max) in &self.replica_limits {
            let replicas = (added.get(&node)).map(|it| it + held.get(&node).unwrap_or(&0));
            if let Some(replicas) = replicas.filter(|it| *it > u64::from(max)) {
                return Err(Refused::TooManyReplicas {
                    node,
                    replicas,
                    max,
                });
            }
            let max = u64::from(max) * PARTITIONS_PER_REPLICA;
            if partitions > max {
                return Err(Refused::TooManyPartitions { node, max });
            }
        }
        Ok(())
    }

    /// Fails if the command would add ACLs, credentials, quotas or settings beyond what the smallest
    /// node can hold. Changing or removing them is always possible.
    pub(super) fn check_room_for_entries(&self, command: &Command) -> Result<(), Refused> {
        let added = match command {
            Command::AlterAcls { delete, create } => {
                let new = create.iter().filter(|it| !self.acls.contains(it)).count();
                let deleted = delete.iter().map(|it| self.acls.matching(it).count());
                new.saturating_sub(deleted.sum())
            }
            Command::AlterScramCredentials { alterations, .. } => {
                let is_new = |it: &&ScramAlteration| {
                    self.scram_users
                        .credential(&it.user, it.mechanism)
                        .is_none()
                };
                alterations
                    .iter()
                    .filter(is_new)
                    .filter(|it| it.credential.is_some())
                    .count()
            }
            Command::AlterClientQuotas(alterations) => {
                let is_new = |it: &&QuotaAlteration| !self.client_quotas.contains(&it.entity);
                alterations
                    .iter()
                    .filter(is_new)
                    .filter(|it| it.value.is_some())
                    .count()
            }
            Command::SetConfigs {
                resource: resource @ (ConfigResource::Group(_) | ConfigResource::ClientMetrics(_)),
                changes,
            } => {
                let sets = changes.iter().any(|(_, value)| value.is_some());
                usize::from(sets && !self.configs.contains_key(resource))
            }
            _ => 0,
        };
        let smallest = || self.replica_limits.iter().min_by_key(|(_, max)| **max);
        let Some((&node, &max)) = (added > 0).then(smallest).flatten() else {
            return Ok(());
        };
        let settings = self
            .configs
            .range(ConfigResource::Group("".into())..)
            .count();
        let held = self.acls.len()
            + self.scram_users.credential_count()
            + self.client_quotas.entity_count()
            + settings;
        let max = u64::from(max) * ENTRIES_PER_REPLICA;
        if (held + added) as u64 > max {
            return Err(Refused::TooManyEntries { node, max });
        }
        Ok(())
    }

    /// Whether each node could hold all partitions and `count` more. It does not look at them.
    fn has_room_everywhere(&self, count: u64) -> bool {
        let smallest = self.replica_limits.values().min();
        smallest.is_none_or(|max| self.total_partitions() + count <= u64::from(*max))
    }

    fn total_partitions(&self) -> u64 {
        let topics = self.topics_by_id.values();
        topics.map(|topic| topic.partitions.len() as u64).sum()
    }
}
