//! The requests that a shard of the transaction coordinator handles.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::ProducerId;
use chronik_base::limit::Client;
use chronik_protocol::ErrorCode;

use super::metadata::TransactionMetadata;
use super::transitions::{Operation, OperationResponse};
use crate::runtime::Reply;

#[derive(Debug)]
pub struct OperationRequest {
    pub transactional_id: Arc<str>,
    pub operation: Operation,
    /// How long to wait for the markers of the previous transaction (rule concurrent-txn).
    pub max_wait: Duration,
    /// The highest epoch of this id's coordinator that the sender has seen in a marker, or −1.
    pub seen_coordinator_epoch: i32,
    pub reply: Reply<Result<OperationResponse, ErrorCode>>,
}

/// Transactional ids with their states.
pub type Transactions = Vec<(Arc<str>, Arc<TransactionMetadata>)>;

#[derive(Debug)]
pub enum TransactionRequest {
    Execute(OperationRequest),
    /// Like `Execute`, unless `chronik.transaction.memory.bytes` refuses it.
    Limited(Client, OperationRequest),
    Describe(Arc<str>, Reply<Option<Arc<TransactionMetadata>>>),
    List(Reply<Transactions>),
    /// From a task of the shard: the id that a request has waited for, if there is one.
    ProducerIdAllocated(OperationRequest, Option<ProducerId>),
    /// From a task of the shard: all markers of this transactional id are committed.
    MarkersWritten(Arc<str>),
}
