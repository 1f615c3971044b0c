//! What tools and members see of a group: its description, and the endpoint of each partition.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_core::metadata::Image;

use super::topology::ConfiguredTopology;
use super::{
    Endpoint, StreamsGroup, StreamsMember, Subtopology, TaskRole, Tasks, Topology, by_subtopology,
};
use crate::group::modern::ModernGroup;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsGroupDescription {
    pub state: &'static str,
    pub epoch: i32,
    pub assignment_epoch: i32,
    /// With the numbers of partitions of the internal topics, once the tasks can run.
    pub topology: Option<Topology>,
    pub members: Vec<(Arc<str>, StreamsMember)>,
}

/// The input partitions of a member's tasks, by topic. With them, each instance can pass an
/// interactive query on to the instance that has the key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointPartitions {
    pub endpoint: Endpoint,
    pub active: Vec<(Arc<str>, Vec<i32>)>,
    pub standby: Vec<(Arc<str>, Vec<i32>)>,
}

impl StreamsGroup {
    pub fn describe(&self, image: &Image) -> StreamsGroupDescription {
        let mut topology = self.topology.as_deref().cloned();
        // A topology that cannot be configured is shown as it was sent. Heartbeats report why.
        if let Some(topology) = &mut topology
            && let Ok(cache) = self.configure(topology, image)
            && cache.configured.problem.is_none()
        {
            for subtopology in topology.subtopologies.values_mut() {
                let repartitioned = subtopology.repartition_source_topics.iter_mut();
                for topic in repartitioned.chain(&mut subtopology.changelog_topics) {
                    topic.partitions = cache.configured.partitions[&topic.name];
                }
            }
        }
        StreamsGroupDescription {
            state: self.state_name(),
            epoch: self.metadata.epoch,
            assignment_epoch: self.target.epoch,
            topology,
            members: self.members.clone().into_iter().collect(),
        }
    }

    /// One entry for each member that has an endpoint.
    pub(super) fn endpoints(
        &self,
        topology: &Topology,
        configured: &ConfiguredTopology,
    ) -> Vec<EndpointPartitions> {
        let entry = |member: &StreamsMember| {
            let partitions =
                |role| input_partitions(&member.current.assigned, role, topology, configured);
            Some(EndpointPartitions {
                endpoint: member.metadata.endpoint.clone()?,
                active: partitions(TaskRole::Active),
                standby: partitions(TaskRole::Standby),
            })
        };
        self.members.values().filter_map(entry).collect()
    }
}

fn input_partitions(
    tasks: &Tasks,
    role: TaskRole,
    topology: &Topology,
    configured: &ConfiguredTopology,
) -> Vec<(Arc<str>, Vec<i32>)> {
    let mut topics = Vec::new();
    for (id, partitions) in by_subtopology(tasks, role) {
        let subtopology = topology.subtopologies.get(id).into_iter();
        for topic in subtopology
            .flat_map(Subtopology::input_topics)
            .collect::<BTreeSet<_>>()
        {
            // A topic can have fewer partitions than its subtopology has tasks.
            let count = configured.partitions.get(topic).copied().unwrap_or(0);
            let existing = &partitions[..partitions.partition_point(|it| *it < count)];
            if !existing.is_empty() {
                topics.push((topic.clone(), existing.to_vec()));
            }
        }
    }
    topics
}
