//! Encodes the records of streams groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::{
    CURRENT_KEY, CurrentTasks, GROUP_KEY, KeyValues, MEMBER_KEY, MemberState, StreamsGroupMetadata,
    StreamsGroupRecord, StreamsMemberMetadata, TARGET_KEY, TARGET_METADATA_KEY, TOPOLOGY_KEY,
    TargetMetadata, TaskId, TaskRole, Tasks, TopicInfo, Topology, by_subtopology,
};
use crate::group::records::modern::write_key;
use crate::record_codec::RecordWriter;

impl StreamsGroupRecord {
    pub fn key(&self, group: &str) -> Bytes {
        let (key_type, member) = match self {
            Self::Group(_) => (GROUP_KEY, None),
            Self::Member(member, _) => (MEMBER_KEY, Some(member)),
            Self::TargetMetadata(_) => (TARGET_METADATA_KEY, None),
            Self::Target(member, _) => (TARGET_KEY, Some(member)),
            Self::Current(member, _) => (CURRENT_KEY, Some(member)),
            Self::Topology(_) => (TOPOLOGY_KEY, None),
        };
        write_key(key_type, group, member)
    }

    /// `None` for a tombstone.
    pub fn value(&self) -> Option<Bytes> {
        let mut out = RecordWriter::flexible(0);
        match self {
            Self::Group(value) => group(&mut out, value.as_ref()?),
            Self::Member(_, value) => member(&mut out, value.as_ref()?),
            Self::TargetMetadata(value) => TargetMetadata::write(&mut out, value.as_ref()?),
            Self::Target(_, value) => tasks(&mut out, value.as_ref()?, None),
            Self::Current(_, value) => current(&mut out, value.as_ref()?),
            Self::Topology(value) => topology(&mut out, value.as_ref()?),
        }
        Some(out.finish())
    }
}

impl CurrentTasks {
    /// An upper bound for the bytes that the tasks take, given their numbers by subtopology. A
    /// subtopology can be in four lists. A task can be in two, and has one epoch.
    pub fn max_task_bytes(tasks: &BTreeMap<Arc<str>, i32>) -> usize {
        const LENGTHS_AND_TAGS: usize = 16;
        let bytes =
            |id: &str, count| 4 * (id.len() + LENGTHS_AND_TAGS) + 3 * size_of::<i32>() * count;
        tasks
            .iter()
            .map(|(id, count)| bytes(id, *count as usize))
            .sum()
    }
}

fn group(out: &mut RecordWriter, group: &StreamsGroupMetadata) {
    out.i32(group.epoch);
    out.i64(group.metadata_hash);
    if let Some(epoch) = group.validated_topology_epoch {
        out.tagged_field(0, |out| out.i32(epoch));
    }
    out.tagged_field(1, |out| key_values(out, &group.assignment_configs));
}

fn member(out: &mut RecordWriter, member: &StreamsMemberMetadata) {
    out.nullable_string(member.instance_id.as_deref());
    out.nullable_string(member.rack_id.as_deref());
    out.string(&member.client_id);
    out.string(&member.client_host);
    out.i32(member.rebalance_timeout_ms);
    out.i32(member.topology_epoch);
    out.string(&member.process_id);
    out.i8(if member.endpoint.is_some() { 1 } else { -1 });
    if let Some(endpoint) = &member.endpoint {
        out.string(&endpoint.host);
        out.i16(endpoint.port as i16);
        out.end_struct();
    }
    key_values(out, &member.client_tags);
}

fn current(out: &mut RecordWriter, current: &CurrentTasks) {
    out.i32(current.epoch);
    out.i32(current.previous_epoch);
    // Consumer groups count from 0.
    out.i8(match current.state {
        MemberState::Stable => 1,
        MemberState::Unrevoked => 2,
        MemberState::Unreleased => 3,
    });
    tasks(out, &current.assigned, Some(&current.active_since));
    tasks(out, &current.revoking, Some(&current.active_since));
}

fn tasks(out: &mut RecordWriter, tasks: &Tasks, active_since: Option<&BTreeMap<TaskId, i32>>) {
    for (role, epochs) in [(TaskRole::Active, active_since), (TaskRole::Standby, None)] {
        out.array(by_subtopology(tasks, role), |out, (id, partitions)| {
            out.string(id);
            out.array(partitions.iter().copied(), RecordWriter::i32);
            if let Some(epochs) = epochs {
                let epoch = |partition| {
                    epochs[&TaskId {
                        subtopology: id.clone(),
                        partition,
                    }]
                };
                out.tagged_field(0, |out| {
                    out.array(partitions.into_iter().map(epoch), RecordWriter::i32);
                });
            }
            out.end_struct();
        });
    }
    empty_array(out); // Warm-up tasks.
}

fn topology(out: &mut RecordWriter, topology: &Topology) {
    out.i32(topology.epoch);
    out.array(&topology.subtopologies, |out, (id, subtopology)| {
        out.string(id);
        names(out, &subtopology.source_topics);
        empty_array(out); // Regular expressions.
        out.array(&subtopology.changelog_topics, topic_info);
        names(out, &subtopology.repartition_sink_topics);
        out.array(&subtopology.repartition_source_topics, topic_info);
        out.array(&subtopology.copartition_groups, |out, group| {
            out.array(group.source_topics.iter().copied(), RecordWriter::i16);
            empty_array(out); // Regular expressions.
            out.array(
                group.repartition_source_topics.iter().copied(),
                RecordWriter::i16,
            );
            out.end_struct();
        });
        out.end_struct();
    });
}

fn topic_info(out: &mut RecordWriter, topic: &TopicInfo) {
    out.string(&topic.name);
    out.i32(topic.partitions);
    out.i16(topic.replication_factor);
    key_values(out, &topic.configs);
    out.end_struct();
}

fn key_values(out: &mut RecordWriter, pairs: &KeyValues) {
    out.array(pairs, |out, (key, value)| {
        out.string(key);
        out.string(value);
        out.end_struct();
    });
}

fn names(out: &mut RecordWriter, names: &[Arc<str>]) {
    out.array(names, |out, name| out.string(name));
}

fn empty_array(out: &mut RecordWriter) {
    names(out, &[]);
}
