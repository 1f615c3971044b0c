//! ListGroups (KIP-518, KIP-848): lists the groups that this node coordinates, filtered by state
//! and type.

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_coordinator::group;
use chronik_protocol::message;
use kafka_wire::list_groups_response::ListedGroup;
use kafka_wire::{ListGroupsRequest, ListGroupsResponse};

use crate::RequestContext;
use crate::common::group_requests::wire;

pub async fn handle(context: &RequestContext, request: ListGroupsRequest) -> ListGroupsResponse {
    match context.broker.groups.list().await {
        Ok(groups) => {
            let access = context.access();
            let may_describe = |resource| access.allows(AclOperation::Describe, resource);
            let lists_all = may_describe(Resource::Cluster);
            let groups = groups
                .iter()
                .filter(|group| matches_filters(&request, group))
                .filter(|group| lists_all || may_describe(Resource::Group(&group.group)))
                .map(list_entry);
            message!(ListGroupsResponse {
                groups: groups.collect()
            })
        }
        Err(error) => message!(ListGroupsResponse {
            error_code: error.code()
        }),
    }
}

/// Whether a group matches the filters. An empty filter matches all groups. Case is ignored.
fn matches_filters(request: &ListGroupsRequest, group: &group::ListedGroup) -> bool {
    let state = request.states_filter.is_empty()
        || request
            .states_filter
            .iter()
            // Kafka's filter calls the state NotReady `not_ready`.
            .map(|wanted| wanted.trim().to_ascii_lowercase().replace("not_", "not"))
            .any(|wanted| wanted.eq_ignore_ascii_case(group.state));
    let kind = request.types_filter.is_empty()
        || request
            .types_filter
            .iter()
            .any(|wanted| wanted.eq_ignore_ascii_case(group.group_type.name()));
    state && kind
}

fn list_entry(group: &group::ListedGroup) -> ListedGroup {
    message!(ListedGroup {
        group_id: wire(&group.group),
        protocol_type: wire(&group.protocol_type),
        group_state: wire(group.state),
        group_type: group.group_type.name().into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_by_state_and_type_in_any_case() {
        let group = group::ListedGroup {
            group: "g".into(),
            group_type: group::GroupType::Classic,
            protocol_type: "consumer".into(),
            state: "Stable",
        };
        for (states, types, expected) in [
            (vec![], vec![], true),
            (vec!["stable"], vec!["Classic"], true),
            (vec!["Empty", "Stable"], vec![], true),
            (vec!["Empty"], vec![], false),
            (vec!["NoSuchState"], vec![], false),
            (vec![], vec!["consumer"], false),
        ] {
            let request = message!(ListGroupsRequest {
                states_filter: states.iter().map(|s| (*s).into()).collect(),
                types_filter: types.iter().map(|t| (*t).into()).collect(),
            });
            assert_eq!(
                matches_filters(&request, &group),
                expected,
                "{states:?} {types:?}"
            );
        }
    }
}
