//! Serves the calls of other nodes for transactions.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ids::NodeId;
use chronik_protocol::ErrorCode;
use parking_lot::Mutex;
use tonic::{Request, Response, Status};

use super::TransactionCoordinator;
use super::messages::{VerificationRequest, decode_markers, partition_errors};
use crate::peers::proto::transactions_server::Transactions;
use crate::peers::proto::{AddPartitionsRequest, PartitionErrors, WriteMarkersRequest};

pub struct TransactionService {
    coordinator: Arc<TransactionCoordinator>,
    /// The highest broker epoch and number of abandoned calls that each node has sent.
    newest_calls: Mutex<BTreeMap<NodeId, (i64, u64)>>,
}

impl TransactionService {
    pub fn new(coordinator: Arc<TransactionCoordinator>) -> Self {
        Self {
            coordinator,
            newest_calls: Mutex::default(),
        }
    }

    /// Whether the sender may have given up this call, and sent its markers again. With transaction
    /// version 1, a late marker would end the producer's next transaction (rule marker-fencing).
    fn may_be_late(&self, request: &WriteMarkersRequest) -> bool {
        let image = self.coordinator.context.metadata.image();
        let Some(sender) = request.node.try_into().ok().and_then(|id| image.node(id)) else {
            return true;
        };
        let call = (request.broker_epoch, request.abandoned_calls);
        let mut newest_calls = self.newest_calls.lock();
        let newest = newest_calls.entry(sender.id).or_insert(call);
        *newest = call.max(*newest);
        call < *newest
    }
}

fn malformed() -> Status {
    Status::invalid_argument("the request has an invalid producer or partition")
}

impl Transactions for TransactionService {
    async fn add_partitions(
        &self,
        request: Request<AddPartitionsRequest>,
    ) -> Result<Response<PartitionErrors>, Status> {
        let request = VerificationRequest::decode(request.get_ref()).ok_or_else(malformed)?;
        let errors = self.coordinator.verify_here(request).await;
        Ok(Response::new(partition_errors(&errors)))
    }

    async fn write_markers(
        &self,
        request: Request<WriteMarkersRequest>,
    ) -> Result<Response<PartitionErrors>, Status> {
        let (marker, targets) = decode_markers(request.get_ref()).ok_or_else(malformed)?;
        let errors = if self.may_be_late(request.get_ref()) {
            vec![ErrorCode::RequestTimedOut; targets.len()]
        } else {
            self.coordinator.append_markers(marker, &targets).await
        };
        Ok(Response::new(partition_errors(&errors)))
    }
}
