//! DescribeGroups (KIP-1043): the state and the members of classic groups.

use std::collections::HashSet;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_coordinator::group::{GroupDescription, GroupError, GroupRequest, MemberDescription};
use chronik_protocol::StrBytes;
use chronik_protocol::message;
use kafka_wire::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_wire::{DescribeGroupsRequest, DescribeGroupsResponse};

use crate::RequestContext;
use crate::common::group_requests::{owned, wire, wire_error, wire_option};

/// The value of `authorized_operations` if they were not requested.
const OPERATIONS_NOT_REQUESTED: i32 = i32::MIN;
/// From this version on, a missing group is an error. Before, it is a group in the state "Dead".
const NOT_FOUND_ERROR_VERSION: i16 = 6;

/// Duplicate groups are only answered once, so that a short request cannot cause a huge response.
pub async fn handle(
    context: &RequestContext,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let mut groups = Vec::with_capacity(request.groups.len());
    let access = context.access();
    let mut seen = HashSet::new();
    for id in request.groups.iter().filter(|id| seen.insert(*id)) {
        let group = owned(id);
        let found = async {
            access.authorize_group(AclOperation::Describe, id)?;
            let describe = |reply| GroupRequest::Describe(group, reply);
            context.broker.groups.request(id, describe).await
        };
        let mut group = match found.await {
            Ok(Ok(group)) => described(id, group),
            Ok(Err(error)) => not_found(id, error, context.version),
            Err(error) => message!(DescribedGroup {
                group_id: id.clone(),
                error_code: error.code(),
                authorized_operations: OPERATIONS_NOT_REQUESTED,
            }),
        };
        if request.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = access.operations(Resource::Group(id));
        }
        groups.push(group);
    }
    message!(DescribeGroupsResponse { groups: groups })
}

fn described(id: &StrBytes, group: GroupDescription) -> DescribedGroup {
    let member = |member: MemberDescription| {
        message!(DescribedGroupMember {
            member_id: wire(&member.member_id),
            group_instance_id: wire_option(member.instance_id.as_ref()),
            client_id: wire(&member.client_id),
            client_host: wire(&member.client_host),
            member_metadata: member.metadata,
            member_assignment: member.assignment,
        })
    };
    message!(DescribedGroup {
        group_id: id.clone(),
        group_state: wire(group.state),
        protocol_type: wire(&group.protocol_type),
        protocol_data: wire(&group.protocol),
        members: group.members.into_iter().map(member).collect(),
        authorized_operations: OPERATIONS_NOT_REQUESTED,
    })
}

fn not_found(id: &StrBytes, error: GroupError, version: i16) -> DescribedGroup {
    let mut group = message!(DescribedGroup {
        group_id: id.clone(),
        group_state: "Dead".into(),
        authorized_operations: OPERATIONS_NOT_REQUESTED
    });
    if version >= NOT_FOUND_ERROR_VERSION {
        (group.error_code, group.error_message) = wire_error(error);
    }
    group
}

#[cfg(test)]
mod tests {
    use chronik_protocol::ErrorCode;

    use super::*;

    #[test]
    fn a_missing_group_is_dead_and_since_version_6_an_error() {
        for version in 0..=6 {
            let group = not_found(&"g".into(), GroupError::not_found("g"), version);
            assert_eq!(group.group_state.as_str(), "Dead");
            let expected = if version < 6 {
                0
            } else {
                ErrorCode::GroupIdNotFound.code()
            };
            assert_eq!(
                (group.error_code, group.error_message.is_some()),
                (expected, version >= 6)
            );
            assert_eq!(group.authorized_operations, OPERATIONS_NOT_REQUESTED);
        }
    }

    #[test]
    fn the_message_about_a_group_with_a_long_id_is_not_longer_than_a_string_can_be() {
        let id = "x".repeat(i16::MAX as usize);
        let message = not_found(
            &id.as_str().into(),
            GroupError::not_found(&id),
            NOT_FOUND_ERROR_VERSION,
        )
        .error_message;
        let length = message.expect("a message").len();
        assert!(i16::try_from(length).is_ok(), "{length}");
    }
}
