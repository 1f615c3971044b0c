//! SyncGroup: the leader of a group sends the assignments, and each member receives its
//! own.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::security::acl::AclOperation;
use chronik_coordinator::group::{GroupRequest, SyncRequest, SyncResponse};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::{SyncGroupRequest, SyncGroupResponse};

use crate::RequestContext;
use crate::common::group_requests::{joinable_group, owned, owned_option, wire_option};

/// Responds once the assignment is durable.
pub async fn handle(context: &RequestContext, request: SyncGroupRequest) -> SyncGroupResponse {
    let allowed = context
        .access()
        .authorize_group(AclOperation::Read, &request.group_id);
    let accepted = allowed.and_then(|()| accept(context.version, &request));
    // The leader of the group may take minutes. The request's memory is free meanwhile.
    drop(request);
    let answer = match accepted {
        Ok(sync) => {
            let group = Arc::clone(&sync.group);
            let response = context
                .broker
                .groups
                .request_until_shutdown(&group, |reply| {
                    GroupRequest::Sync(sync, reply).limited(context.client())
                });
            response.await.map_err(while_loading)
        }
        Err(error) => Err(error),
    };
    let answer = answer.unwrap_or_else(SyncResponse::with_error);
    message!(SyncGroupResponse {
        error_code: answer.error.code(),
        protocol_type: wire_option(answer.protocol_type.as_ref()),
        protocol_name: wire_option(answer.protocol.as_ref()),
        assignment: answer.assignment,
    })
}

/// The previous coordinator's rebalance is lost, so members must join again. As in Kafka, they get
/// REBALANCE_IN_PROGRESS, because its consumer fails if it gets COORDINATOR_LOAD_IN_PROGRESS here.
fn while_loading(error: ErrorCode) -> ErrorCode {
    if error == ErrorCode::CoordinatorLoadInProgress {
        ErrorCode::RebalanceInProgress
    } else {
        error
    }
}

/// Makes the checks that do not depend on the state of the group. From version 5 on, the protocol
/// is required.
fn accept(version: i16, request: &SyncGroupRequest) -> Result<SyncRequest, ErrorCode> {
    if version >= 5 && (request.protocol_type.is_none() || request.protocol_name.is_none()) {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    let assignments = request.assignments.iter();
    Ok(SyncRequest {
        group: joinable_group(&request.group_id)?,
        generation: request.generation_id,
        member_id: owned(&request.member_id),
        instance_id: owned_option(request.group_instance_id.as_ref()),
        protocol_type: owned_option(request.protocol_type.as_ref()),
        protocol: owned_option(request.protocol_name.as_ref()),
        assignments: assignments
            .map(|a| (owned(&a.member_id), Bytes::copy_from_slice(&a.assignment)))
            .collect(),
    })
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::LeaderEpoch;
    use chronik_coordinator::OFFSETS_TOPIC;
    use chronik_core::stream::Acks;
    use chronik_core::stream::testing::{batch, lead, registration};
    use kafka_wire::HeartbeatRequest;

    use super::*;
    use crate::api::heartbeat;
    use crate::testing::TestBroker;

    #[tokio::test]
    async fn a_member_of_a_group_that_is_being_loaded_begins_anew_and_is_not_missed() {
        let test = TestBroker::start();
        test.node.create(OFFSETS_TOPIC, 1);
        let partition = test
            .node
            .partitions
            .by_name(OFFSETS_TOPIC, 0)
            .expect("it was created");
        chronik_core::stream::testing::append(&partition, batch(1), Acks::Leader)
            .expect("it is taken");
        // The other replica never acknowledges, so the load does not finish.
        lead(&partition, &registration(1, &[0, 1], &[0, 1]));
        test.broker
            .groups
            .runtime
            .elected(&partition, LeaderEpoch::new(1));
        let sync = message!(SyncGroupRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            generation_id: 1
        });
        let synced = handle(&test.context::<SyncGroupRequest>(3), sync).await;
        assert_eq!(synced.error_code, ErrorCode::RebalanceInProgress.code());
        let beat = message!(HeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            generation_id: 1
        });
        let beaten = heartbeat::handle(&test.context::<HeartbeatRequest>(3), beat).await;
        assert_eq!(beaten.error_code, ErrorCode::None.code());
    }

    #[test]
    fn the_protocol_is_asked_for_before_anything_else_since_version_5() {
        let request = message!(SyncGroupRequest {
            group_id: "".into()
        });
        assert_eq!(accept(4, &request).err(), Some(ErrorCode::InvalidGroupId));
        assert_eq!(
            accept(5, &request).err(),
            Some(ErrorCode::InconsistentGroupProtocol)
        );
    }
}
