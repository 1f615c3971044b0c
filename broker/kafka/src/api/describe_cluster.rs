//! DescribeCluster (KIP-700, KIP-919, KIP-1073): the brokers and the controller of the cluster.

use chronik_base::ids::NodeId;
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::describe_cluster_response::DescribeClusterBroker;
use kafka_wire::{DescribeClusterRequest, DescribeClusterResponse};

use crate::RequestContext;
use crate::authorization::Access;
use crate::common::errors::ApiError;
use crate::common::listener_view::ListenerView;

/// The endpoint type of this listener.
const BROKER_ENDPOINT: i8 = 1;
/// The endpoint type of Kafka's controllers. Chronik has no such endpoints.
const CONTROLLER_ENDPOINT: i8 = 2;

pub async fn handle(
    context: &RequestContext,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let metadata = &context.broker.metadata;
    respond(
        context.access(),
        ListenerView::new(context, &metadata.image()),
        metadata.leader(),
        &request,
        context.version,
    )
}

fn respond(
    access: Access<'_>,
    view: ListenerView<'_>,
    leader: Option<NodeId>,
    request: &DescribeClusterRequest,
    version: i16,
) -> DescribeClusterResponse {
    if let Err(error) = check_endpoint(request.endpoint_type) {
        return message!(DescribeClusterResponse {
            error_code: error.code.code(),
            error_message: error.message_field()
        });
    }
    let nodes = view
        .nodes()
        .filter(|(node, _)| !node.fenced || request.include_fenced_brokers);
    let brokers = nodes.map(|(node, (host, port))| {
        let mut broker = message!(DescribeClusterBroker {
            broker_id: node.id.get(),
            host: host.into(),
            port: i32::from(port),
            rack: node.rack.as_deref().map(Into::into),
        });
        if version >= 2 {
            broker.is_fenced = node.fenced;
        }
        broker
    });
    let mut response = message!(DescribeClusterResponse {
        cluster_id: view.image.cluster_id().into(),
        controller_id: view.controller_id(leader),
        brokers: brokers.collect(),
    });
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = access.cluster_operations();
    }
    response
}

fn check_endpoint(endpoint_type: i8) -> Result<(), ApiError> {
    match endpoint_type {
        BROKER_ENDPOINT => Ok(()),
        CONTROLLER_ENDPOINT => Err(ApiError::new(
            ErrorCode::MismatchedEndpointType,
            "The request was sent to an endpoint of brokers, but asks for controllers",
        )),
        other => Err(ApiError::new(
            ErrorCode::UnsupportedEndpointType,
            format!("Unsupported endpoint type {other}"),
        )),
    }
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::{Command, MetadataPlane};
    use chronik_protocol::EncodeResponse;

    use super::*;
    use crate::test_controller::TestController;

    #[test]
    fn only_brokers_are_asked_here() {
        let controller = TestController::new(&[]);
        for (endpoint_type, expected) in [
            (1, ErrorCode::None),
            (2, ErrorCode::MismatchedEndpointType),
            (9, ErrorCode::UnsupportedEndpointType),
        ] {
            let request = message!(DescribeClusterRequest { endpoint_type });
            let response = respond(
                Access::UNRESTRICTED,
                ListenerView::unnamed(&controller.image()),
                None,
                &request,
                1,
            );
            assert_eq!(response.error_code, expected.code());
            assert_eq!(response.brokers.len(), usize::from(endpoint_type == 1));
            response.encode(1).expect("can be encoded");
        }
    }

    #[tokio::test]
    async fn fenced_brokers_are_shown_to_those_who_ask() {
        let controller = TestController::new(&[]);
        let epoch = controller
            .image()
            .node(NodeId::FIRST)
            .expect("registered")
            .epoch;
        controller
            .metadata
            .propose(Command::FenceNode {
                node: NodeId::FIRST,
                epoch,
            })
            .await
            .expect("applied");
        for include_fenced_brokers in [false, true] {
            let request = message!(DescribeClusterRequest {
                include_fenced_brokers
            });
            let response = respond(
                Access::UNRESTRICTED,
                ListenerView::unnamed(&controller.image()),
                Some(NodeId::FIRST),
                &request,
                2,
            );
            assert_eq!(
                response.brokers.iter().filter(|it| it.is_fenced).count(),
                usize::from(include_fenced_brokers)
            );
            assert_eq!(response.controller_id, -1);
        }
    }

    #[test]
    fn every_version_can_be_encoded() {
        let controller = TestController::new(&[]);
        for version in 0..=2 {
            let request = message!(DescribeClusterRequest {
                include_cluster_authorized_operations: true
            });
            let response = respond(
                Access::UNRESTRICTED,
                ListenerView::unnamed(&controller.image()),
                Some(NodeId::FIRST),
                &request,
                version,
            );
            assert_eq!(
                (
                    response.controller_id,
                    response.cluster_authorized_operations
                ),
                (0, 0b1_1111_1010_0000)
            );
            response
                .encode(version)
                .unwrap_or_else(|error| panic!("v{version}: {error}"));
        }
    }
}
