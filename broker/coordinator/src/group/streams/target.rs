//! Keeps the target assignment up to date with the members, the topics and the settings.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_config::GroupConfig;
use chronik_core::metadata::Image;

use super::assignor::{MemberSpec, TaskSpec, assign};
use super::topology::{ConfiguredTopology, configure};
use super::{
    KeyValues, Record, Status, StatusCode, StreamsGroup, StreamsGroupMetadata, Subtopology, TaskId,
    Topology,
};
use crate::group::modern::{GroupError, ModernContext, is_assignment_due, metadata_hash};
use crate::group::records::TargetMetadata;

/// The configured topology for one metadata image.
#[derive(Debug, Clone)]
pub(super) struct TopologyCache {
    image_revision: u64,
    metadata_hash: i64,
    pub configured: Arc<ConfiguredTopology>,
}

/// The settings whose change causes a new assignment, by the names in Kafka's record.
fn assignment_configs(config: &GroupConfig) -> KeyValues {
    let configs = [
        (
            "num.standby.replicas",
            config.streams_num_standby_replicas.to_string(),
        ),
        (
            "rack.aware.assignment.tags",
            config.streams_rack_aware_assignment_tags.join(","),
        ),
    ];
    let set = configs.into_iter().filter(|(_, value)| !value.is_empty());
    set.map(|(name, value)| (name.into(), value.into()))
        .collect()
}

impl StreamsGroup {
    /// Configures the topology of the group, unless its topics are the same as the last time.
    pub(super) fn configure(
        &self,
        topology: &Topology,
        image: &Image,
    ) -> Result<TopologyCache, GroupError> {
        let image_revision = image.revision();
        if let Some(cache) = self
            .cache
            .as_ref()
            .filter(|it| it.image_revision == image_revision)
        {
            return Ok(cache.clone());
        }
        let names: BTreeSet<_> = topology
            .subtopologies
            .values()
            .flat_map(Subtopology::required_topics)
            .collect();
        let metadata_hash = metadata_hash(image, names.iter().map(|name| &***name));
        let count =
            |name: &Arc<str>| Some((name.clone(), image.topic(name)?.partitions.len() as i32));
        let configured = match &self.cache {
            Some(cache) if cache.metadata_hash == metadata_hash => cache.configured.clone(),
            _ => Arc::new(configure(
                topology,
                &names.into_iter().filter_map(count).collect(),
            )?),
        };
        Ok(TopologyCache {
            image_revision,
            metadata_hash,
            configured,
        })
    }

    /// Raises the epoch of the group if anything has changed that the target depends on.
    pub(super) fn update_epoch(
        &mut self,
        cx: &mut ModernContext<'_>,
        cache: TopologyCache,
        has_member_changed: bool,
    ) {
        let validated = self
            .topology
            .as_ref()
            .filter(|_| cache.configured.problem.is_none());
        let metadata = StreamsGroupMetadata {
            epoch: self.metadata.epoch,
            metadata_hash: cache.metadata_hash,
            validated_topology_epoch: validated.map(|topology| topology.epoch),
            assignment_configs: assignment_configs(cx.config),
        };
        self.cache = Some(cache);
        if metadata.metadata_hash != self.metadata.metadata_hash {
            self.note_endpoints(
                self.members
                    .values()
                    .any(|it| it.metadata.endpoint.is_some()),
            );
        }
        if has_member_changed || metadata != self.metadata {
            self.raise_epoch(cx, metadata);
        }
    }

    /// Comes before the records that cause it. Otherwise a write of several batches could end between
    /// them, and the change would never be assigned.
    pub(super) fn raise_epoch(
        &mut self,
        cx: &mut ModernContext<'_>,
        mut metadata: StreamsGroupMetadata,
    ) {
        metadata.epoch = metadata.epoch.saturating_add(1);
        self.write(cx, Record::Group(Some(metadata)));
    }

    /// Computes the target if it is outdated. Returns the reason if that must wait.
    pub(super) fn update_target(&mut self, cx: &mut ModernContext<'_>) -> Option<Status> {
        let delayed = |setting| {
            Some(StatusCode::AssignmentDelayed.with(format!("The assignment waits for {setting}.")))
        };
        if self.target.epoch >= self.metadata.epoch {
            return None;
        }
        if self.is_delayed {
            return delayed("streams.initial.rebalance.delay.ms");
        }
        if !is_assignment_due(
            self.target.timestamp_ms,
            cx.config.streams_assignment_interval_ms,
            cx.now,
        ) {
            return delayed("streams.assignment.interval.ms");
        }
        let tasks = self.tasks(&self.cache.as_ref()?.configured);
        let members = self.members.values().map(|member| MemberSpec {
            process_id: &member.metadata.process_id,
            assigned: &member.current.assigned,
            offsets: &member.offsets,
        });
        let standbys = cx.config.streams_num_standby_replicas as usize;
        let targets = assign(&tasks, &members.collect::<Vec<_>>(), standbys);
        let changed = self
            .members
            .iter()
            .zip(targets)
            .filter(|((_, member), target)| member.target != *target);
        let records: Vec<_> = changed
            .map(|((id, _), target)| Record::Target(id.clone(), Some(target)))
            .collect();
        for record in records {
            self.write(cx, record);
        }
        let target = TargetMetadata {
            epoch: self.metadata.epoch,
            timestamp_ms: cx.now.wall_ms,
        };
        self.write(cx, Record::TargetMetadata(Some(target)));
        *cx.completed_rebalances += 1;
        None
    }

    fn tasks(&self, configured: &ConfiguredTopology) -> Vec<TaskSpec> {
        let mut tasks = Vec::new();
        for (id, subtopology) in self.subtopologies() {
            let count = configured.tasks.get(id).copied().unwrap_or(0);
            tasks.extend((0..count).map(|partition| TaskSpec {
                id: TaskId {
                    subtopology: id.clone(),
                    partition,
                },
                is_stateful: !subtopology.changelog_topics.is_empty(),
            }));
        }
        tasks
    }
}
