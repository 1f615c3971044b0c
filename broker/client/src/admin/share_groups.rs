//! Share groups: their members and their start offsets.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_protocol::message;
use kafka_wire::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_wire::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_wire::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use kafka_wire::{
    AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, ShareGroupDescribeRequest,
};

use super::super::error::{Needs, check, check_group};
use super::super::offsets::TopicPartition;
use super::super::retry::retry_coordinator;
use super::super::{BrokerConnection, ClientError, NetworkClient};
use super::group_description::may_have_other_type;
use super::{GroupDescription, MemberDescription, single};

#[derive(Debug, Default)]
pub struct ShareOffsets {
    pub start_offsets: BTreeMap<TopicPartition, i64>,
    /// Without the records after the start offset that the group is done with.
    pub lags: BTreeMap<TopicPartition, i64>,
}

pub(super) async fn describe_share_group(
    coordinator: &BrokerConnection,
    name: &str,
) -> Result<GroupDescription, ClientError> {
    let request = message!(ShareGroupDescribeRequest {
        group_ids: vec![name.into()]
    });
    let attempt = || format!("describe group {name}");
    let group = single(coordinator.send(&request).await?.groups, attempt)?;
    let message = group.error_message.as_deref();
    check_group(name, attempt, group.error_code, message)?;
    let members = group.members.into_iter().map(|member| MemberDescription {
        id: member.member_id.to_string(),
        client: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assignment: (member.assignment.topic_partitions.into_iter())
            .map(|topic| (topic.topic_name.to_string(), topic.partitions))
            .collect(),
        epoch: Some(member.member_epoch),
        member_type: Some("share"),
        ..MemberDescription::default()
    });
    Ok(GroupDescription {
        group_type: "share",
        state: group.group_state.to_string(),
        protocol: group.assignor_name.to_string(),
        epoch: Some(group.group_epoch),
        members: members.collect(),
    })
}

/// The offsets of a group, or `None` if it is not a share group.
pub async fn share_offsets(
    client: &Arc<NetworkClient>,
    group: &str,
) -> Result<Option<ShareOffsets>, ClientError> {
    let all = message!(DescribeShareGroupOffsetsRequestGroup {
        group_id: group.into(),
        topics: None
    });
    let request = message!(DescribeShareGroupOffsetsRequest { groups: vec![all] });
    let attempt = || format!("fetch the offsets of group {group}");
    retry_coordinator(|| async {
        let coordinator = client.coordinator(group).await?;
        match describe_share_group(&coordinator, group).await {
            Err(why) if may_have_other_type(&why) => return Ok(None),
            described => described?,
        };
        let result = single(coordinator.send(&request).await?.groups, attempt)?;
        described_offsets(result).map(Some)
    })
    .await
}

/// The offsets in a response.
pub(super) fn described_offsets(
    group: DescribeShareGroupOffsetsResponseGroup,
) -> Result<ShareOffsets, ClientError> {
    let attempt = || format!("fetch the offsets of group {}", group.group_id);
    check(attempt, group.error_code, group.error_message.as_deref())?;
    let mut offsets = ShareOffsets::default();
    for topic in &group.topics {
        for partition in &topic.partitions {
            check(attempt, partition.error_code, None)?;
            let id = (topic.topic_name.to_string(), partition.partition_index);
            let known = |number: i64| (number >= 0).then(|| (id.clone(), number));
            offsets.start_offsets.extend(known(partition.start_offset));
            offsets.lags.extend(known(partition.lag));
        }
    }
    Ok(offsets)
}

/// Sets the start offsets of a share group without members.
pub async fn alter_share_offsets(
    client: &Arc<NetworkClient>,
    group: &str,
    offsets: &BTreeMap<TopicPartition, i64>,
) -> Result<(), ClientError> {
    let mut topics: BTreeMap<&str, AlterShareGroupOffsetsRequestTopic> = BTreeMap::new();
    for ((name, index), offset) in offsets {
        let topic = topics.entry(name).or_default();
        topic.topic_name = name.as_str().into();
        let partition = message!(AlterShareGroupOffsetsRequestPartition {
            partition_index: *index,
            start_offset: *offset
        });
        topic.partitions.push(partition);
    }
    let request = message!(AlterShareGroupOffsetsRequest {
        group_id: group.into(),
        topics: topics.into_values().collect()
    });
    let attempt = || format!("reset group {group}");
    retry_coordinator(|| async {
        let response = client.coordinator(group).await?.send(&request).await?;
        check(attempt, response.error_code, None)?;
        let mut results = response.responses.iter().flat_map(|it| &it.partitions);
        results.try_for_each(|result| check(attempt, result.error_code, None))
    })
    .await
    .needs(AclOperation::Read, ResourceType::Group, group)
}
