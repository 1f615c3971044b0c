//! Connects the admin service with the handlers of Kafka's APIs.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use chronik_kafka::Broker;
use chronik_kafka::admin_port::{self, RequestError};
use tonic::Status;

use super::Planes;
use crate::admin::KafkaResponder;
use crate::admin::nodes::ResponseFuture;

struct BrokerResponder(Arc<Broker>);

impl KafkaResponder for BrokerResponder {
    fn answer(&self, peer: SocketAddr, frame: Bytes) -> ResponseFuture<'_, Bytes> {
        Box::pin(async move {
            let response = admin_port::answer(&self.0, peer, frame).await;
            response.map_err(|why| match why {
                RequestError::NotServed(_) => Status::permission_denied(why.to_string()),
                RequestError::Failed(_) => Status::internal(why.to_string()),
                RequestError::UnsupportedVersion(..) | RequestError::Malformed(_) => {
                    Status::invalid_argument(why.to_string())
                }
            })
        })
    }
}

impl Planes {
    /// Lets the admin port describe topics and groups, and scrub.
    pub fn attach_to_admin_port(&self, broker: &Arc<Broker>) {
        let responder = BrokerResponder(Arc::clone(broker));
        self.admin.set_kafka_responder(Arc::new(responder));
        self.admin
            .set_storage_to_scrub(Arc::clone(&broker.logs), Arc::clone(&self.raft));
    }
}
