//! Kafka requests that describe topics and groups. The admin service passes them on as bytes.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::io::grpc::Link;
use tonic::{Request, Status};

use super::nodes::ResponseFuture;
use super::proto::{DescribeWithKafkaRequest, DescribeWithKafkaResponse};
use super::service::AdminService;

/// The part of a node that answers Kafka requests for the admin port.
pub trait KafkaResponder: Send + Sync + 'static {
    /// The request and the response are frames without their length.
    fn answer(&self, peer: SocketAddr, frame: Bytes) -> ResponseFuture<'_, Bytes>;
}

impl AdminService {
    /// Kafka's APIs start after the admin service. Only the first responder counts.
    pub fn set_kafka_responder(&self, responder: Arc<dyn KafkaResponder>) {
        self.kafka.get_or_init(|| responder);
    }

    pub(super) async fn answer_kafka_request(
        &self,
        request: Request<DescribeWithKafkaRequest>,
    ) -> Result<DescribeWithKafkaResponse, Status> {
        let responder = self.kafka.get();
        let responder = responder.ok_or_else(|| Status::unavailable("this node is starting"))?;
        let link = request.extensions().get::<Link>();
        let peer = link.map_or((Ipv4Addr::UNSPECIFIED, 0).into(), |link| link.peer);
        let frame = responder.answer(peer, request.into_inner().frame).await?;
        Ok(DescribeWithKafkaResponse { frame })
    }
}
