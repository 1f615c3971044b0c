//! Decodes the records of streams groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::{
    CURRENT_KEY, CopartitionGroup, CurrentTasks, Endpoint, GROUP_KEY, MEMBER_KEY, MemberState,
    StreamsGroupMetadata, StreamsGroupRecord, StreamsMemberMetadata, Subtopology, TARGET_KEY,
    TARGET_METADATA_KEY, TOPOLOGY_KEY, TargetMetadata, TaskId, TaskRole, Tasks, TopicInfo,
    Topology,
};
use crate::group::records::modern::{read_tag_zero, read_value};
use crate::record_codec::{CoordinatorRecordError, ReadResult, RecordReader};

impl StreamsGroupRecord {
    /// `key` is what follows the group id.
    pub fn read(key_type: i16, key: &mut RecordReader, value: Option<Bytes>) -> ReadResult<Self> {
        Ok(match key_type {
            GROUP_KEY => Self::Group(read_value(value, group)?),
            MEMBER_KEY => Self::Member(key.string()?, read_value(value, member)?),
            TARGET_METADATA_KEY => Self::TargetMetadata(read_value(value, TargetMetadata::read)?),
            TARGET_KEY => Self::Target(key.string()?, read_value(value, target)?),
            CURRENT_KEY => Self::Current(key.string()?, read_value(value, current)?),
            TOPOLOGY_KEY => Self::Topology(read_value(value, topology)?.map(Arc::new)),
            _ => return Err(CoordinatorRecordError::UnknownKey(key_type)),
        })
    }
}

fn group(from: &mut RecordReader) -> ReadResult<StreamsGroupMetadata> {
    let mut group = StreamsGroupMetadata {
        epoch: from.i32()?,
        metadata_hash: from.i64()?,
        ..StreamsGroupMetadata::default()
    };
    from.tagged_fields(|tag, field| {
        match tag {
            0 => group.validated_topology_epoch = Some(field.i32()?),
            1 => group.assignment_configs = field.nullable_array(key_value)?.unwrap_or_default(),
            _ => {}
        }
        Ok(())
    })?;
    Ok(group)
}

fn member(from: &mut RecordReader) -> ReadResult<StreamsMemberMetadata> {
    Ok(StreamsMemberMetadata {
        instance_id: from.nullable_string()?,
        rack_id: from.nullable_string()?,
        client_id: from.string()?,
        client_host: from.string()?,
        rebalance_timeout_ms: from.i32()?,
        topology_epoch: from.i32()?,
        process_id: from.string()?,
        endpoint: endpoint(from)?,
        client_tags: from.array(key_value)?,
    })
}

fn endpoint(from: &mut RecordReader) -> ReadResult<Option<Endpoint>> {
    if from.i8()? < 0 {
        return Ok(None);
    }
    let (host, port) = (from.string()?, from.i16()? as u16);
    from.skip_tagged_fields()?;
    Ok(Some(Endpoint { host, port }))
}

fn target(from: &mut RecordReader) -> ReadResult<Tasks> {
    tasks(from, |_, _| {})
}

fn current(from: &mut RecordReader) -> ReadResult<CurrentTasks> {
    let (epoch, previous_epoch) = (from.i32()?, from.i32()?);
    let state = match from.i8()? {
        1 => MemberState::Stable,
        2 => MemberState::Unrevoked,
        3 => MemberState::Unreleased,
        _ => return Err(from.malformed()),
    };
    let mut active_since = BTreeMap::new();
    let mut on_active = |task: &TaskId, since: Option<i32>| {
        active_since.insert(task.clone(), since.unwrap_or(epoch));
    };
    let assigned = tasks(from, &mut on_active)?;
    let revoking = tasks(from, &mut on_active)?;
    Ok(CurrentTasks {
        epoch,
        previous_epoch,
        state,
        assigned,
        revoking,
        active_since,
    })
}

/// Reads the lists of active, standby and warm-up tasks. `on_active` gets each active task with its
/// assignment epoch, if the record has one.
fn tasks(
    from: &mut RecordReader,
    mut on_active: impl FnMut(&TaskId, Option<i32>),
) -> ReadResult<Tasks> {
    let mut tasks = Tasks::new();
    for role in [TaskRole::Active, TaskRole::Standby, TaskRole::Standby] {
        from.array::<(), ()>(|from| {
            let subtopology = from.string()?;
            let partitions: Vec<i32> = from.array(RecordReader::i32)?;
            let epochs = read_tag_zero(from, |field| field.nullable_array(RecordReader::i32))?;
            let epochs: Vec<i32> = epochs.flatten().unwrap_or_default();
            for (position, partition) in partitions.into_iter().enumerate() {
                let task = TaskId {
                    subtopology: subtopology.clone(),
                    partition,
                };
                if role == TaskRole::Active {
                    on_active(&task, epochs.get(position).copied());
                }
                tasks.entry(task).or_insert(role);
            }
            Ok(())
        })?;
    }
    Ok(tasks)
}

fn topology(from: &mut RecordReader) -> ReadResult<Topology> {
    Ok(Topology {
        epoch: from.i32()?,
        subtopologies: from.array(subtopology)?,
    })
}

fn subtopology(from: &mut RecordReader) -> ReadResult<(Arc<str>, Subtopology)> {
    let id = from.string()?;
    let source_topics = from.array(RecordReader::string)?;
    no_regular_expressions(from)?;
    let subtopology = Subtopology {
        source_topics,
        changelog_topics: from.array(topic_info)?,
        repartition_sink_topics: from.array(RecordReader::string)?,
        repartition_source_topics: from.array(topic_info)?,
        copartition_groups: from.array(copartition_group)?,
    };
    from.skip_tagged_fields()?;
    Ok((id, subtopology))
}

fn copartition_group(from: &mut RecordReader) -> ReadResult<CopartitionGroup> {
    let source_topics = from.array(RecordReader::i16)?;
    no_regular_expressions(from)?;
    let repartition_source_topics = from.array(RecordReader::i16)?;
    from.skip_tagged_fields()?;
    Ok(CopartitionGroup {
        source_topics,
        repartition_source_topics,
    })
}

/// Reads an array that must be empty: a topology with regular expressions is never accepted.
fn no_regular_expressions(from: &mut RecordReader) -> ReadResult<()> {
    from.array::<(), ()>(|from| Err(from.malformed()))
}

fn topic_info(from: &mut RecordReader) -> ReadResult<TopicInfo> {
    let topic = TopicInfo {
        name: from.string()?,
        partitions: from.i32()?,
        replication_factor: from.i16()?,
        configs: from.array(key_value)?,
    };
    from.skip_tagged_fields()?;
    Ok(topic)
}

fn key_value(from: &mut RecordReader) -> ReadResult<(Arc<str>, Arc<str>)> {
    let pair = (from.string()?, from.string()?);
    from.skip_tagged_fields()?;
    Ok(pair)
}
