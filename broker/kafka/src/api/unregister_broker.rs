//! UnregisterBroker (KIP-500): removes a broker from the cluster metadata.

use chronik_base::ids::NodeId;
use chronik_core::metadata::Command;
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::RequestContext;
use crate::common::controller_client::{ControllerClient, RequestDeadline};
use crate::common::errors::{ApiError, error_fields};

/// As in Kafka, partitions keep the replicas that are assigned to the broker.
pub async fn handle(
    context: &RequestContext,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    respond(ControllerClient::new(&context.broker), request.broker_id).await
}

pub(super) fn error_response(
    _: &UnregisterBrokerRequest,
    error: &ApiError,
    _: i16,
) -> UnregisterBrokerResponse {
    message!(UnregisterBrokerResponse {
        error_code: error.code.code(),
        error_message: error.message_field()
    })
}

async fn respond(controller: ControllerClient<'_>, broker: i32) -> UnregisterBrokerResponse {
    let (error_code, error_message) = error_fields(&unregister(controller, broker).await);
    message!(UnregisterBrokerResponse {
        error_code,
        error_message
    })
}

async fn unregister(controller: ControllerClient<'_>, broker: i32) -> Result<(), ApiError> {
    let node = NodeId::try_from(broker)
        .ok()
        .filter(|id| controller.metadata.image().node(*id).is_some());
    let Some(node) = node else {
        let message = format!("Broker ID {broker} is not currently registered");
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
    };
    controller
        .propose(
            Command::UnregisterNode {
                node,
                only_if_empty: false,
            },
            RequestDeadline::default(),
        )
        .await
}

#[cfg(test)]
mod tests {
    use chronik_protocol::EncodeResponse;

    use super::*;
    use crate::test_controller::TestController;

    #[tokio::test]
    async fn a_broker_is_forgotten_once() {
        let controller = TestController::with_nodes(2).await;
        for unknown in [54321, 2, -1] {
            let response = respond(controller.client(), unknown).await;
            assert_eq!(
                response.error_code,
                ErrorCode::BrokerIdNotRegistered.code(),
                "{unknown}"
            );
            response.encode(0).expect("version 0 carries it");
        }
        assert_eq!(respond(controller.client(), 1).await.error_code, 0);
        assert_eq!(controller.image().nodes().count(), 1);
        assert_eq!(
            respond(controller.client(), 1).await.error_code,
            ErrorCode::BrokerIdNotRegistered.code()
        );
    }
}
