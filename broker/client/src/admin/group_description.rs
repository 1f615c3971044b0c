//! The state and the members of a group. Each type of group has its own API for this.

use std::sync::Arc;

use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, consumer_group_describe_response,
};
use serde::Serialize;

use super::super::assignor::Assignment;
use super::super::error::check_group;
use super::super::group::decode_assignment;
use super::super::retry::retry_coordinator;
use super::super::{BrokerConnection, ClientError, NetworkClient};
use super::share_groups::describe_share_group;
use super::single;
use super::streams_group::describe_streams_group;

#[derive(Debug, Serialize)]
pub struct GroupDescription {
    #[serde(rename = "type")]
    pub group_type: &'static str,
    pub state: String,
    /// The name of the assignor, or empty.
    pub protocol: String,
    /// `None` for a classic group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch: Option<i32>,
    pub members: Vec<MemberDescription>,
}

/// A member. In a classic group it has none of the optional fields.
#[derive(Debug, Default, Serialize)]
pub struct MemberDescription {
    #[serde(rename = "member")]
    pub id: String,
    pub client: String,
    pub host: String,
    pub assignment: Assignment,
    /// The partitions that it will have when the group is stable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<Assignment>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch: Option<i32>,
    /// The group protocol that it uses.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub member_type: Option<&'static str>,
}

impl MemberDescription {
    /// Its IP address, without the slash that Java puts before it.
    pub fn address(&self) -> &str {
        self.host.strip_prefix('/').unwrap_or(&self.host)
    }
}

/// Describes a group of any type.
pub async fn describe_group(
    client: &Arc<NetworkClient>,
    group: &str,
) -> Result<GroupDescription, ClientError> {
    retry_coordinator(|| async {
        let coordinator = client.coordinator(group).await?;
        let mut described = describe_consumer_group(&coordinator, group).await;
        if described.as_ref().is_err_and(may_have_other_type) {
            described = describe_streams_group(client, &coordinator, group).await;
        }
        if described.as_ref().is_err_and(may_have_other_type) {
            described = describe_share_group(&coordinator, group).await;
        }
        if described.as_ref().is_err_and(may_have_other_type) {
            described = describe_classic_group(&coordinator, group).await;
        }
        described
    })
    .await
}

pub(super) fn may_have_other_type(why: &ClientError) -> bool {
    why.is(ErrorCode::GroupIdNotFound)
        || why.is(ErrorCode::InvalidGroupId)
        || why.is(ErrorCode::UnsupportedVersion)
        || matches!(why, ClientError::Unsupported { .. })
}

async fn describe_classic_group(
    coordinator: &BrokerConnection,
    name: &str,
) -> Result<GroupDescription, ClientError> {
    let request = message!(DescribeGroupsRequest {
        groups: vec![name.into()]
    });
    let attempt = || format!("describe group {name}");
    let group = single(coordinator.send(&request).await?.groups, attempt)?;
    check_group(
        name,
        attempt,
        group.error_code,
        group.error_message.as_deref(),
    )?;
    let members = group.members.into_iter().map(|member| MemberDescription {
        id: member.member_id.to_string(),
        client: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assignment: decode_assignment(member.member_assignment),
        ..MemberDescription::default()
    });
    Ok(GroupDescription {
        group_type: "classic",
        state: group.group_state.to_string(),
        protocol: group.protocol_data.to_string(),
        epoch: None,
        members: members.collect(),
    })
}

async fn describe_consumer_group(
    coordinator: &BrokerConnection,
    name: &str,
) -> Result<GroupDescription, ClientError> {
    let request = message!(ConsumerGroupDescribeRequest {
        group_ids: vec![name.into()]
    });
    let attempt = || format!("describe group {name}");
    let group = single(coordinator.send(&request).await?.groups, attempt)?;
    check_group(
        name,
        attempt,
        group.error_code,
        group.error_message.as_deref(),
    )?;
    let by_name = |assignment: consumer_group_describe_response::Assignment| {
        let topics = assignment.topic_partitions.into_iter();
        topics
            .map(|topic| (topic.topic_name.to_string(), topic.partitions))
            .collect::<Assignment>()
    };
    let members = group.members.into_iter().map(|member| MemberDescription {
        id: member.member_id.to_string(),
        client: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assignment: by_name(member.assignment),
        target: Some(by_name(member.target_assignment)),
        epoch: Some(member.member_epoch),
        member_type: match member.member_type {
            0 => Some("classic"),
            1 => Some("consumer"),
            _ => None,
        },
    });
    Ok(GroupDescription {
        group_type: "consumer",
        state: group.group_state.to_string(),
        protocol: group.assignor_name.to_string(),
        epoch: Some(group.group_epoch),
        members: members.collect(),
    })
}
