//! Compares a topology with the topics of the cluster. This gives the number of tasks, the numbers
//! of partitions of repartition and changelog topics, and what is missing (rule streams-tasks).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_protocol::ErrorCode;

use super::status::{Status, StatusCode, short_list};
use crate::group::modern::GroupError;
use crate::group::records::streams::{CopartitionGroup, Subtopology, TaskId, TopicInfo, Topology};

/// The most tasks of a group. Many subtopologies can read one large topic, so the size of the
/// topology does not bound the assignment.
const MAX_TASKS: i64 = 100_000;

/// Numbers of partitions, by topic or by subtopology.
pub(super) type PartitionCounts = BTreeMap<Arc<str>, i32>;

/// A topology applied to the topics that exist.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ConfiguredTopology {
    /// Why no task can run.
    pub problem: Option<Status>,
    /// The number of tasks of each subtopology. Empty if there is a problem.
    pub tasks: PartitionCounts,
    /// The number of partitions of each topic. Empty if there is a problem.
    pub partitions: PartitionCounts,
    /// The topics to create, with their numbers of partitions.
    pub missing_topics: Arc<[TopicInfo]>,
}

impl ConfiguredTopology {
    pub(super) fn has_task(&self, task: &TaskId) -> bool {
        let count = self.tasks.get(&task.subtopology);
        count.is_some_and(|count| (0..*count).contains(&task.partition))
    }
}

impl From<Status> for ConfiguredTopology {
    fn from(problem: Status) -> Self {
        Self {
            problem: Some(problem),
            ..Self::default()
        }
    }
}

pub fn invalid_topology(message: impl Into<String>) -> GroupError {
    GroupError::new(ErrorCode::StreamsInvalidTopology, message.into())
}

/// Checks what does not depend on the topics of the cluster.
pub(super) fn validate(topology: &Topology) -> Result<(), GroupError> {
    if topology.epoch < 0 {
        return Err(invalid_topology("The topology epoch is negative."));
    }
    for (id, subtopology) in &topology.subtopologies {
        if let Some(topic) = subtopology
            .changelog_topics
            .iter()
            .find(|it| it.partitions != 0)
        {
            return Err(invalid_topology(format!(
                "Changelog topic {} asks for {} partitions, but the broker decides their number.",
                topic.name, topic.partitions
            )));
        }
        if let Some(topic) = subtopology.internal_topics().find(|it| it.partitions < 0) {
            return Err(invalid_topology(format!(
                "Topic {} has a negative number of partitions.",
                topic.name
            )));
        }
        let is_complete = |group: &CopartitionGroup| {
            let (sources, repartitioned) = joined_topics(subtopology, group);
            sources.len() == group.source_topics.len()
                && repartitioned.len() == group.repartition_source_topics.len()
        };
        if !subtopology.copartition_groups.iter().all(is_complete) {
            return Err(invalid_topology(format!(
                "A copartition group of subtopology {id} refers to a topic that it does not read."
            )));
        }
    }
    Ok(())
}

/// `existing` has those required topics of the topology that exist. Fails if no set of topics
/// could make the topology run.
pub(super) fn configure(
    topology: &Topology,
    existing: &PartitionCounts,
) -> Result<ConfiguredTopology, GroupError> {
    let subtopologies = || topology.subtopologies.values();
    let sources = subtopologies().flat_map(|it| &it.source_topics);
    let missing: BTreeSet<_> = sources
        .filter(|name| !existing.contains_key(*name))
        .collect();
    if !missing.is_empty() {
        let detail = format!("Source topics {} are missing.", short_list(missing));
        return Ok(StatusCode::MissingSourceTopics.with(detail).into());
    }
    let mut partitions = input_partitions(topology, existing)?;
    for subtopology in subtopologies() {
        for group in &subtopology.copartition_groups {
            if let Err(problem) = copartition(subtopology, group, existing, &mut partitions) {
                return Ok(problem.into());
            }
        }
    }
    let mut tasks = PartitionCounts::new();
    for (id, subtopology) in &topology.subtopologies {
        let count = widest_input(subtopology, &partitions)
            .ok_or_else(|| invalid_topology(format!("Subtopology {id} reads no topic.")))?;
        tasks.insert(id.clone(), count);
        let changelogs = subtopology.changelog_topics.iter();
        partitions.extend(changelogs.map(|topic| (topic.name.clone(), count)));
    }
    let total: i64 = tasks.values().map(|count| i64::from(*count)).sum();
    if total > MAX_TASKS {
        return Err(invalid_topology(format!(
            "The topology has {total} tasks, more than {MAX_TASKS}."
        )));
    }
    Ok(
        match missing_internal_topics(topology, existing, &partitions) {
            Err(problem) => problem.into(),
            Ok(missing) if missing.is_empty() => ConfiguredTopology {
                tasks,
                partitions,
                ..ConfiguredTopology::default()
            },
            Ok(missing_topics) => {
                let names = short_list(missing_topics.iter().map(|topic| &topic.name));
                let detail = format!("Internal topics are missing: {names}");
                ConfiguredTopology {
                    missing_topics,
                    ..StatusCode::MissingInternalTopics.with(detail).into()
                }
            }
        },
    )
}

/// The most partitions among the input topics whose number is known.
fn widest_input(subtopology: &Subtopology, partitions: &PartitionCounts) -> Option<i32> {
    subtopology
        .input_topics()
        .filter_map(|name| partitions.get(name).copied())
        .max()
}

/// Returns the numbers of partitions of all input topics. A repartition topic without a number of
/// its own gets one partition for each task of the first subtopology that writes to it.
fn input_partitions(
    topology: &Topology,
    existing: &PartitionCounts,
) -> Result<PartitionCounts, GroupError> {
    // Kafka Streams numbers subtopologies along the flow of the data, so "10" must follow "9".
    let mut ordered: Vec<_> = topology.subtopologies.iter().collect();
    ordered.sort_by_key(|(id, _)| id.len());
    let mut partitions = PartitionCounts::new();
    let mut readers: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (position, (_, subtopology)) in ordered.iter().enumerate() {
        let sources = subtopology.source_topics.iter();
        partitions.extend(sources.map(|name| (name.clone(), existing[name])));
        for topic in &subtopology.repartition_source_topics {
            readers.entry(&topic.name).or_default().push(position);
            if topic.partitions > 0 {
                partitions.insert(topic.name.clone(), topic.partitions);
            }
        }
    }
    let mut queue: BTreeSet<usize> = (0..ordered.len()).collect();
    // The subtopologies of which no input is known yet.
    let mut waiting = BTreeSet::new();
    while let Some(position) = queue.pop_first() {
        let (_, subtopology) = ordered[position];
        let Some(count) = widest_input(subtopology, &partitions) else {
            waiting.insert(position);
            continue;
        };
        for sink in &subtopology.repartition_sink_topics {
            partitions.entry(sink.clone()).or_insert(count);
            let woken = readers.remove(&**sink).into_iter().flatten();
            queue.extend(woken.filter(|reader| waiting.remove(reader)));
        }
    }
    match readers.keys().find(|name| !partitions.contains_key(**name)) {
        None => Ok(partitions),
        Some(name) => Err(invalid_topology(format!(
            "The number of partitions of repartition topic {name} cannot be derived: no source topic leads to it."
        ))),
    }
}

/// The source topics and the repartition topics of a copartition group.
fn joined_topics<'a>(
    subtopology: &'a Subtopology,
    group: &CopartitionGroup,
) -> (Vec<&'a Arc<str>>, Vec<&'a TopicInfo>) {
    fn select<'a, T>(items: &'a [T], positions: &[i16]) -> Vec<&'a T> {
        let item = |position: &i16| items.get(usize::try_from(*position).ok()?);
        positions.iter().filter_map(item).collect()
    }
    (
        select(&subtopology.source_topics, &group.source_topics),
        select(
            &subtopology.repartition_source_topics,
            &group.repartition_source_topics,
        ),
    )
}

/// Gives the topics of a copartition group the same number of partitions. Topics with a fixed
/// number decide it. If there is none, the largest topic does.
fn copartition(
    subtopology: &Subtopology,
    group: &CopartitionGroup,
    existing: &PartitionCounts,
    partitions: &mut PartitionCounts,
) -> Result<(), Status> {
    let (sources, repartitioned) = joined_topics(subtopology, group);
    let with_own_number = repartitioned.iter().filter(|topic| topic.partitions > 0);
    let fixed = sources
        .into_iter()
        .chain(with_own_number.map(|topic| &topic.name));
    let fixed: BTreeMap<i32, _> = fixed.map(|name| (partitions[name], name)).collect();
    if fixed.len() > 1 {
        let topics = short_list(
            fixed
                .iter()
                .map(|(count, name)| format!("{name} has {count}")),
        );
        let detail = format!("Joined topics need the same number of partitions: {topics}.");
        return Err(StatusCode::IncorrectlyPartitionedTopics.with(detail));
    }
    let names = || repartitioned.iter().map(|topic| &topic.name);
    let largest = names()
        .map(|name| *existing.get(name).unwrap_or(&partitions[name]))
        .max();
    if let Some(count) = fixed.into_keys().next().or(largest) {
        partitions.extend(names().map(|name| (name.clone(), count)));
    }
    Ok(())
}

/// Fails if an internal topic exists with another number of partitions than it needs.
fn missing_internal_topics(
    topology: &Topology,
    existing: &PartitionCounts,
    needed: &PartitionCounts,
) -> Result<Arc<[TopicInfo]>, Status> {
    let mut missing = BTreeMap::new();
    for topic in topology
        .subtopologies
        .values()
        .flat_map(Subtopology::internal_topics)
    {
        let (name, partitions) = (&topic.name, needed[&topic.name]);
        match existing.get(name) {
            Some(found) if *found == partitions => {}
            Some(found) => {
                let detail = format!(
                    "Internal topic {name} has {found} partitions, but needs {partitions}."
                );
                return Err(StatusCode::IncorrectlyPartitionedTopics.with(detail));
            }
            None => {
                missing.insert(
                    name,
                    TopicInfo {
                        partitions,
                        ..topic.clone()
                    },
                );
            }
        }
    }
    Ok(missing.into_values().collect())
}
