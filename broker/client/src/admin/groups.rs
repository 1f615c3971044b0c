//! Consumer groups and their committed offsets.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::message;
use kafka_wire::list_groups_response::ListedGroup;
use kafka_wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_wire::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_wire::{DeleteGroupsRequest, ListGroupsRequest, OffsetCommitRequest, OffsetFetchRequest};
use kafka_wire_core::StrBytes;

use super::super::assignor::Assignment;
use super::super::error::{Needs, check, check_group};
use super::super::offsets::{Position, Positions, TopicPartition, without_epochs};
use super::super::retry::retry_coordinator;
use super::super::{ClientError, NetworkClient};
use super::single;

/// The newest version of OffsetCommit and OffsetFetch with topic names. Newer versions have topic
/// ids.
pub(super) const NEWEST_VERSION_WITH_NAMES: i16 = 9;

/// Lists the groups of all coordinators, ordered by name.
pub async fn list_groups(client: &Arc<NetworkClient>) -> Result<Vec<ListedGroup>, ClientError> {
    let mut groups = Vec::new();
    for broker in client.metadata(Some(&[])).await?.brokers {
        let listed = retry_coordinator(|| async {
            let response = client
                .broker(broker.node_id)
                .await?
                .send(&ListGroupsRequest::default())
                .await?;
            check(|| "list groups".to_owned(), response.error_code, None)?;
            Ok(response.groups)
        });
        groups.extend(listed.await?);
    }
    groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
    Ok(groups)
}

/// Deletes a group and its offsets.
pub async fn delete_group(client: &Arc<NetworkClient>, group: &str) -> Result<(), ClientError> {
    let request = message!(DeleteGroupsRequest {
        groups_names: vec![StrBytes::from(group)]
    });
    let attempt = || format!("delete group {group}");
    retry_coordinator(|| async {
        let response = client.coordinator(group).await?.send(&request).await?;
        let result = single(response.results, attempt)?;
        check_group(group, attempt, result.error_code, None)
    })
    .await
    .needs(AclOperation::Delete, ResourceType::Group, group)
}

/// Returns the committed offsets of a group, either of `partitions` or of all partitions that have
/// one. The first is for a consumer: it fails while an open transaction has offsets of its
/// partitions.
pub async fn committed_offsets(
    client: &Arc<NetworkClient>,
    group: &str,
    partitions: Option<&Assignment>,
) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
    let positions = committed_positions(client, group, partitions).await?;
    Ok(without_epochs(&positions))
}

/// Like `committed_offsets`, with the leader epochs.
pub(crate) async fn committed_positions(
    client: &Arc<NetworkClient>,
    group: &str,
    partitions: Option<&Assignment>,
) -> Result<Positions, ClientError> {
    let topics = partitions.map(|assignment| {
        let topic = |(name, partitions): (&String, &Vec<i32>)| {
            message!(OffsetFetchRequestTopics {
                name: StrBytes::from(name.as_str()),
                partition_indexes: partitions.clone(),
            })
        };
        assignment.iter().map(topic).collect()
    });
    let requested = message!(OffsetFetchRequestGroup {
        group_id: StrBytes::from(group),
        topics
    });
    let request = message!(OffsetFetchRequest {
        groups: vec![requested],
        require_stable: partitions.is_some()
    });
    let attempt = || format!("fetch the offsets of group {group}");
    retry_coordinator(|| async {
        let response = client
            .coordinator(group)
            .await?
            .send_up_to(NEWEST_VERSION_WITH_NAMES, &request)
            .await?;
        fetched_positions(single(response.groups, attempt)?)
    })
    .await
}

/// The committed offsets in a response.
pub(super) fn fetched_positions(group: OffsetFetchResponseGroup) -> Result<Positions, ClientError> {
    let attempt = || format!("fetch the offsets of group {}", group.group_id);
    check(attempt, group.error_code, None).needs(
        AclOperation::Describe,
        ResourceType::Group,
        &group.group_id,
    )?;
    let mut offsets = BTreeMap::new();
    for topic in &group.topics {
        for partition in &topic.partitions {
            check(attempt, partition.error_code, None).needs(
                AclOperation::Describe,
                ResourceType::Topic,
                &topic.name,
            )?;
            if partition.committed_offset >= 0 {
                let id = (topic.name.as_str().to_owned(), partition.partition_index);
                offsets.insert(
                    id,
                    Position::new(partition.committed_offset, partition.committed_leader_epoch),
                );
            }
        }
    }
    Ok(offsets)
}

/// Commits offsets of a group. `member` has the generation and the member id. Without it, the group
/// must have no members.
pub async fn commit_offsets(
    client: &Arc<NetworkClient>,
    group: &str,
    member: Option<(i32, StrBytes)>,
    offsets: &BTreeMap<TopicPartition, impl Into<Position> + Copy>,
) -> Result<(), ClientError> {
    let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
    for ((topic, partition), position) in offsets {
        let Position { offset, epoch } = (*position).into();
        let commit = message!(OffsetCommitRequestPartition {
            partition_index: *partition,
            committed_offset: offset,
            committed_leader_epoch: epoch.unwrap_or(-1),
            committed_metadata: Some(StrBytes::default()),
        });
        topics.entry(topic).or_default().push(commit);
    }
    let topic = |(name, partitions)| {
        message!(OffsetCommitRequestTopic {
            name: StrBytes::from(name),
            partitions
        })
    };
    let (generation, member_id) = member.unwrap_or((-1, StrBytes::default()));
    let request = message!(OffsetCommitRequest {
        group_id: StrBytes::from(group),
        generation_id_or_member_epoch: generation,
        member_id,
        topics: topics.into_iter().map(topic).collect::<Vec<_>>(),
    });
    retry_coordinator(|| async {
        let response = client
            .coordinator(group)
            .await?
            .send_up_to(NEWEST_VERSION_WITH_NAMES, &request)
            .await?;
        let attempt = || format!("commit the offsets of group {group}");
        for topic in &response.topics {
            for result in &topic.partitions {
                check(attempt, result.error_code, None)
                    .needs(AclOperation::Read, ResourceType::Group, group)
                    .needs(AclOperation::Read, ResourceType::Topic, &topic.name)?;
            }
        }
        Ok(())
    })
    .await
}
