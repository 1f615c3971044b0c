//! Deletes the oldest records of partitions (KIP-107): first a plan with the old and the new start
//! offsets, then the change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::{ErrorCode, message};
use kafka_wire::DeleteRecordsRequest;
use kafka_wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use serde::Serialize;

use super::log_range::{LogRange, log_ranges};
use super::{PartitionSelection, select_partitions, topic_configs};
use crate::error::{Needs, check};
use crate::offsets::TopicPartition;
use crate::retry::retry;
use crate::units::Time;
use crate::{ClientError, NetworkClient};

/// How long a leader waits for its followers, in ms. It is less than the timeout of the request.
const TIMEOUT_MS: i32 = 20_000;
/// In Kafka's files, the offset that stands for the end of a partition.
pub(super) const END_OFFSET: i64 = -1;
const COMPACTED: &str =
    "the topic is compacted; records can be deleted only if its cleanup.policy includes delete";
/// Leaders refuse both with the same code, and without a message.
const MIRRORED_OR_COMPACTED: &str = "the topic is a read-only mirror topic, whose records are deleted at its source; or its cleanup.policy lacks delete";

/// Which records to delete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DeletionBound {
    All,
    /// Those before this offset.
    Offset(i64),
    /// Those before the first record that is at least this new.
    Time(Time),
    /// Those before an offset for each partition, or all for −1.
    Offsets(BTreeMap<TopicPartition, i64>),
}

/// The change of one partition's start offset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RecordDeletion {
    pub topic: String,
    pub partition: i32,
    pub from: i64,
    pub to: i64,
    pub end_offset: i64,
}

/// Computes the new start offsets of the selected partitions, and changes nothing. Without a
/// selection they are those of [`DeletionBound::Offsets`].
pub async fn plan_record_deletion(
    client: &Arc<NetworkClient>,
    selections: &[PartitionSelection],
    bound: &DeletionBound,
) -> Result<Vec<RecordDeletion>, ClientError> {
    let selections: Vec<PartitionSelection> = match bound {
        DeletionBound::Offsets(offsets) if selections.is_empty() => {
            offsets.keys().map(Into::into).collect()
        }
        _ => selections.to_vec(),
    };
    let partitions = select_partitions(client, &selections, AclOperation::Delete).await?;
    let topics: BTreeSet<&str> = partitions.iter().map(|it| it.0.as_str()).collect();
    for topic in topics {
        check_deletable(client, topic).await?;
    }
    let time = match bound {
        DeletionBound::Time(time) => Some(*time),
        _ => None,
    };
    let ranges = log_ranges(client, &partitions, time).await?.into_iter();
    ranges
        .map(|(partition, range)| plan_partition(partition, range, bound))
        .collect()
}

/// Refuses what the leaders would refuse, before the records of another topic are gone.
async fn check_deletable(client: &NetworkClient, topic: &str) -> Result<(), ClientError> {
    let attempt = format!("delete records of {topic}");
    if client.topic(topic).await?.internal {
        return Err(ClientError::internal_topic(attempt));
    }
    let settings = match topic_configs(client, topic).await {
        // The deletion does not need this permission. Then only the leaders check the policy.
        Err(why) if why.is(ErrorCode::TopicAuthorizationFailed) => return Ok(()),
        settings => settings?,
    };
    let policy = settings.iter().find(|it| it.name == "cleanup.policy");
    if policy.and_then(|it| it.value.as_deref()) == Some("compact") {
        return Err(ClientError::invalid(attempt, COMPACTED));
    }
    Ok(())
}

fn plan_partition(
    partition: TopicPartition,
    range: LogRange,
    bound: &DeletionBound,
) -> Result<RecordDeletion, ClientError> {
    let refusal = |why: &str| ClientError::invalid(attempt(&partition.0, partition.1), why);
    let wanted = match bound {
        DeletionBound::All => range.end,
        DeletionBound::Offset(offset) => *offset,
        DeletionBound::Time(_) => range.at_time,
        DeletionBound::Offsets(offsets) => match offsets.get(&partition) {
            Some(&END_OFFSET) => range.end,
            Some(offset) => *offset,
            None => return Err(refusal("the file has no offset for it")),
        },
    };
    // It may be a typo, or an offset of another partition.
    if wanted > range.end {
        let why = format!("offset {wanted} is after its end, {}", range.end);
        return Err(refusal(&why));
    }
    Ok(RecordDeletion {
        topic: partition.0,
        partition: partition.1,
        from: range.start,
        to: wanted.max(range.start),
        end_offset: range.end,
    })
}

fn attempt(topic: &str, partition: i32) -> String {
    format!("delete records of {topic}-{partition}")
}

/// Deletes the records of a plan from all replicas that are alive. After an error, some partitions
/// may be done; the same plan can be applied again.
pub async fn delete_records(
    client: &NetworkClient,
    deletions: &[RecordDeletion],
) -> Result<(), ClientError> {
    let mut topics: BTreeMap<&str, Vec<&RecordDeletion>> = BTreeMap::new();
    for deletion in deletions {
        if deletion.to > deletion.from {
            topics.entry(&deletion.topic).or_default().push(deletion);
        }
    }
    for (topic, deletions) in &topics {
        let deleted = retry(client, || delete_in_topic(client, topic, deletions)).await;
        deleted.needs(AclOperation::Delete, ResourceType::Topic, topic)?;
    }
    Ok(())
}

/// Sends one request to each leader.
async fn delete_in_topic(
    client: &NetworkClient,
    topic: &str,
    deletions: &[&RecordDeletion],
) -> Result<(), ClientError> {
    let metadata = client.topic(topic).await?;
    let mut by_leader: BTreeMap<i32, Vec<DeleteRecordsPartition>> = BTreeMap::new();
    for deletion in deletions {
        let partition = metadata.partitions.get(deletion.partition as usize);
        let leader = partition.and_then(|it| it.leader);
        let leader = leader.ok_or_else(|| ClientError::NoLeader {
            topic: topic.to_owned(),
            partition: deletion.partition,
        })?;
        let requested = message!(DeleteRecordsPartition {
            partition_index: deletion.partition,
            offset: deletion.to
        });
        by_leader.entry(leader).or_default().push(requested);
    }
    for (leader, partitions) in by_leader {
        let request = message!(DeleteRecordsRequest {
            topics: vec![message!(DeleteRecordsTopic {
                name: topic.into(),
                partitions
            })],
            timeout_ms: TIMEOUT_MS
        });
        let response = client.broker(leader).await?.send(&request).await?;
        for result in response.topics.iter().flat_map(|it| &it.partitions) {
            let is_forbidden = result.error_code == ErrorCode::PolicyViolation.code();
            check(
                || attempt(topic, result.partition_index),
                result.error_code,
                is_forbidden.then_some(MIRRORED_OR_COMPACTED),
            )?;
        }
    }
    Ok(())
}
