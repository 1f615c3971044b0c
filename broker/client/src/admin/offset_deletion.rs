//! Deletes a group's offsets in some topics (KIP-496, KIP-932).

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::message;
use kafka_wire::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_wire::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_wire::{DeleteShareGroupOffsetsRequest, OffsetDeleteRequest};

use super::{GroupOffsets, PartitionSelection, select_partitions};
use crate::error::{Needs, check, check_group};
use crate::offsets::TopicPartition;
use crate::retry::retry_coordinator;
use crate::{ClientError, NetworkClient};

/// Returns the offsets that the group has in the selected partitions, and changes nothing.
pub async fn plan_offset_deletion(
    client: &NetworkClient,
    group: &GroupOffsets,
    selections: &[PartitionSelection],
) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
    if !group.exists {
        return Err(ClientError::no_group(&group.group));
    }
    if group.is_share_group && selections.iter().any(|it| it.partitions.is_some()) {
        let why = "a share group's offsets can be deleted only for whole topics";
        return Err(ClientError::invalid(attempt(&group.group), why));
    }
    let partitions = select_partitions(client, selections, AclOperation::Read).await?;
    let mut offsets = group.offsets.clone();
    offsets.retain(|partition, _| partitions.binary_search(partition).is_ok());
    Ok(offsets)
}

/// Deletes the offsets of a plan. No member may be subscribed to their topics, and a share group must
/// have no members at all.
pub async fn delete_offsets(
    client: &NetworkClient,
    group: &GroupOffsets,
    offsets: &BTreeMap<TopicPartition, i64>,
) -> Result<(), ClientError> {
    if offsets.is_empty() {
        return Ok(());
    }
    let name = group.group.as_str();
    let deleted = if group.is_share_group {
        delete_start_offsets(client, name, offsets).await
    } else {
        delete_committed_offsets(client, name, offsets).await
    };
    deleted.needs(AclOperation::Delete, ResourceType::Group, name)
}

fn attempt(group: &str) -> String {
    format!("delete offsets of group {group}")
}

async fn delete_committed_offsets(
    client: &NetworkClient,
    group: &str,
    offsets: &BTreeMap<TopicPartition, i64>,
) -> Result<(), ClientError> {
    let mut topics: BTreeMap<&str, OffsetDeleteRequestTopic> = BTreeMap::new();
    for (name, index) in offsets.keys() {
        let topic = topics.entry(name).or_default();
        topic.name = name.as_str().into();
        topic
            .partitions
            .push(message!(OffsetDeleteRequestPartition {
                partition_index: *index
            }));
    }
    let request = message!(OffsetDeleteRequest {
        group_id: group.into(),
        topics: topics.into_values().collect()
    });
    retry_coordinator(|| async {
        let response = client.coordinator(group).await?.send(&request).await?;
        check_group(group, || attempt(group), response.error_code, None)?;
        for topic in &response.topics {
            let attempt = || format!("{} in topic {}", attempt(group), topic.name);
            for partition in &topic.partitions {
                check(attempt, partition.error_code, None)?;
            }
        }
        Ok(())
    })
    .await
}

async fn delete_start_offsets(
    client: &NetworkClient,
    group: &str,
    offsets: &BTreeMap<TopicPartition, i64>,
) -> Result<(), ClientError> {
    let names: BTreeSet<&str> = offsets.keys().map(|it| it.0.as_str()).collect();
    let mut request = message!(DeleteShareGroupOffsetsRequest {
        group_id: group.into()
    });
    for name in names {
        request
            .topics
            .push(message!(DeleteShareGroupOffsetsRequestTopic {
                topic_name: name.into()
            }));
    }
    retry_coordinator(|| async {
        let response = client.coordinator(group).await?.send(&request).await?;
        check_group(group, || attempt(group), response.error_code, None)?;
        for topic in &response.responses {
            let attempt = || format!("{} in topic {}", attempt(group), topic.topic_name);
            check(attempt, topic.error_code, topic.error_message.as_deref())?;
        }
        Ok(())
    })
    .await
}
