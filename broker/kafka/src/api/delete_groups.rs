//! DeleteGroups (KIP-229): deletes groups without members, with their offsets.

use std::sync::Arc;

use chronik_base::security::acl::AclOperation;
use chronik_coordinator::group::GroupRequest;
use chronik_coordinator::group::share::{HAS_SHARE_STATE, StateRequest};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::delete_groups_response::DeletableGroupResult;
use kafka_wire::{DeleteGroupsRequest, DeleteGroupsResponse};

use crate::common::group_requests::owned;
use crate::{Broker, RequestContext};

/// Responds once the deletions are durable. Duplicate groups are deleted, and answered, once.
pub async fn handle(
    context: &RequestContext,
    request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let mut ids = request.groups_names;
    ids.sort_by(|a, b| a.as_str().cmp(b.as_str()));
    ids.dedup();
    let delete = ids.into_iter().map(|id| async move {
        let error = match context.access().authorize_group(AclOperation::Delete, &id) {
            Ok(()) => delete(&context.broker, &owned(&id)).await,
            Err(error) => error,
        };
        message!(DeletableGroupResult {
            group_id: id,
            error_code: error.code()
        })
    });
    message!(DeleteGroupsResponse {
        results: futures::future::join_all(delete).await
    })
}

async fn delete(broker: &Broker, group: &Arc<str>) -> ErrorCode {
    let attempt = || async {
        let ask = |reply| GroupRequest::DeleteGroup(Arc::clone(group), reply);
        let outcome = broker.groups.request_with_timeout(group, ask).await;
        outcome.unwrap_or_else(|error| error)
    };
    let outcome = attempt().await;
    if outcome != HAS_SHARE_STATE {
        return outcome;
    }
    if let Err(error) = broker
        .share_groups
        .change_state(group, StateRequest::DeleteAll)
        .await
    {
        return error.code;
    }
    match attempt().await {
        // The group was used in between.
        HAS_SHARE_STATE => ErrorCode::NonEmptyGroup,
        outcome => outcome,
    }
}
