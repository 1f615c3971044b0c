//! StreamsGroupTopologyDescriptionUpdate (KIP-1331): a member sends the graph of its processors.
//!
//! Kafka passes the graph to a Java plugin. It has none by default, and then refuses the request in
//! the same way. Members only send it if a heartbeat asks for it, which ours never do.

use chronik_base::security::acl::AclOperation;
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};

use crate::RequestContext;

pub async fn handle(
    context: &RequestContext,
    request: StreamsGroupTopologyDescriptionUpdateRequest,
) -> StreamsGroupTopologyDescriptionUpdateResponse {
    if let Err(error) = context
        .access()
        .authorize_group(AclOperation::Read, &request.group_id)
    {
        return message!(StreamsGroupTopologyDescriptionUpdateResponse {
            error_code: error.code()
        });
    }
    message!(StreamsGroupTopologyDescriptionUpdateResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        error_message: Some("The broker does not store topology descriptions.".into()),
    })
}
